//! `lockset run`, `lockset once` and `lockset lead`: they take a lock, run a command, and release
//! the lock when the command has ended.
//!
//! This process is called the *wrapper*. [`child`] supervises the command. On Unix, `guard` kills
//! the command if the wrapper is dead or paused.

#[cfg_attr(windows, path = "run/windows/child.rs")]
mod child;
#[cfg(unix)]
pub(crate) mod guard;
mod options;
mod program;
#[cfg_attr(windows, path = "run/windows/signals.rs")]
mod signals;

use std::fs;
use std::io::{self, Read};
use std::path::Path;
use std::process::{Command, ExitStatus};
use std::time::{Duration, Instant};

use jiff::Timestamp;
use lockset::recipes::{Recorded, Slot, SlotFile, SlotRecord, SlotStore};
use lockset::{
    Deadline, Error, ErrorKind, Fence, FileGuard, FileLock, Loss, Released, RemoteLease, RemoteLock,
};
use lockset_cli::error::{CANNOT_RUN, LOST, NOT_FOUND, code_of, tell};
use serde_json::{Value, json};

use crate::lock::{AnyLock, State, holder, refuse, roughly, seconds};
use options::{Job, OnLost};
pub(crate) use options::{Lead, Once, Run};
use signals::{Signal, Signals};

pub(crate) fn run(options: &Run) -> u32 {
    Wrapper::with(&options.job, |wrapper| {
        wrapper
            .acquire(options)
            .map_or_else(|code| Ok(code.into()), |held| wrapper.execute(held, None))
    })
}

pub(crate) fn once(options: &Once) -> u32 {
    Wrapper::with(&options.run.job, |wrapper| {
        // A slot is a period in which the job runs only once. If the job's program is not installed
        // on this machine, the wrapper must leave the slot to other machines.
        if let Err(error) = wrapper.job.find_program() {
            return Ok(wrapper.cannot_run(&error));
        }
        // The time at which `lockset once` was called determines the slot, however long the wait
        // for the lock takes.
        let (number, start) = options.schedule.slot_at(Timestamp::now())?;
        let held = match wrapper.acquire(&options.run) {
            Ok(held) => held,
            Err(code) => return Ok(code.into()),
        };
        if wrapper.record(number)? == Recorded::Now {
            return wrapper.execute(held, Some(&start));
        }
        wrapper.release(held);
        let text = format!("skipped, because the job has already run in the slot of {start}");
        wrapper.note("skipped", &text, json!({ "slot": start }));
        Ok(0)
    })
}

pub(crate) fn lead(options: &Lead) -> u32 {
    Wrapper::with(&options.job, |wrapper| {
        if wrapper.job.on_lost == OnLost::Ignore {
            return Err(refuse(
                "a leader has to stop when it loses the lock: leave out --on-lost ignore",
            ));
        }
        let mut failures = 0;
        loop {
            let interrupted = match wrapper.wait(Share::Whole, Deadline::NEVER) {
                Ok(Waited::Granted(held)) => {
                    failures = 0;
                    match wrapper.supervise(held, None)? {
                        Outcome::Lost { was_asked_to_end: false } => continue,
                        outcome => return Ok(outcome.code()),
                    }
                }
                Ok(Waited::Busy) => None,
                Ok(Waited::Interrupted(signal)) => Some(signal),
                Err(error) if wrapper.is_outage(&error) => {
                    if failures == 0 {
                        wrapper.warn("retrying", &format!("trying again: {error}"), json!({}));
                    }
                    failures += 1;
                    wrapper.signals.pause(Duration::from_millis(250) * failures.min(8)).err()
                }
                Err(error) => return Err(error),
            };
            if let Some(signal) = interrupted {
                return Ok(wrapper.signals.code_of(signal).into());
            }
        }
    })
}

/// How much of a lock the wrapper asks for.
#[derive(Clone, Copy)]
enum Share {
    Whole,
    Shared,
    OnePermitOf(u32),
}

enum Held {
    File(FileGuard),
    Lease(RemoteLease),
}

/// How a wait for the lock has ended.
enum Waited {
    Granted(Held),
    Busy,
    Interrupted(Signal),
}

/// How a command has ended.
struct Ending {
    status: ExitStatus,
    /// Why the lease was lost, if that happened before the command ended.
    loss: Option<Loss>,
    /// Whether the wrapper has received a signal that asks it to end.
    was_asked_to_end: bool,
}

/// What the end of a command means for the wrapper.
enum Outcome {
    Code(u32),
    /// The lease was lost. The wrapper may also have received a signal that asks it to end.
    Lost {
        was_asked_to_end: bool,
    },
}

impl Outcome {
    const fn code(&self) -> u32 {
        match self {
            Self::Code(code) => *code,
            Self::Lost { .. } => LOST as u32,
        }
    }
}

struct Wrapper<'j> {
    job: &'j Job,
    lock: AnyLock,
    signals: Signals,
}

impl<'j> Wrapper<'j> {
    /// Opens the job's lock, and calls `verb`. Reports any error, and returns the exit code.
    fn with(job: &'j Job, verb: impl FnOnce(&Self) -> Result<u32, Error>) -> u32 {
        // Signals are blocked first, because opening a lock may start threads, which must not
        // receive signals.
        let signals = Signals::block();
        let opened = job.check().and_then(|()| AnyLock::open(&job.lock));
        let done = opened.and_then(|lock| verb(&Self { job, lock, signals: signals.clone() }));
        done.unwrap_or_else(|error| fail(job, &signals, &error).into())
    }

    /// Acquires the lock. If that fails, reports the reason, and returns the exit code.
    fn acquire(&self, options: &Run) -> Result<Held, u8> {
        let began = Instant::now();
        let waited = self.wait(options.share(), options.deadline());
        match waited.map_err(|error| fail(self.job, &self.signals, &error))? {
            Waited::Granted(held) => Ok(held),
            Waited::Interrupted(signal) => Err(self.signals.code_of(signal)),
            Waited::Busy => {
                let waited = seconds(began.elapsed());
                let state = match self.lock.state() {
                    // The wait may have timed out only because the server does not answer.
                    Err(error) if !options.is_try() && self.is_outage(&error) => {
                        return Err(fail(self.job, &self.signals, &error));
                    }
                    state => state.ok().filter(|state| !state.holders.is_empty()),
                };
                let mut text =
                    state.as_ref().map_or("held by another process".into(), State::to_string);
                if !options.is_try() {
                    text += &format!("; gave up after {}", roughly(waited));
                }
                let report = if options.skip_ok { Self::note } else { Self::warn };
                report(self, "busy", &text, json!({ "waited": waited, "status": state }));
                Err(options.busy_code())
            }
        }
    }

    /// Returns whether the error means that the lock's server does not answer at the moment.
    fn is_outage(&self, error: &Error) -> bool {
        matches!(self.lock, AnyLock::Lease(_))
            && matches!(error.kind(), ErrorKind::Unavailable | ErrorKind::Unknown)
    }

    fn wait(&self, share: Share, deadline: Deadline) -> Result<Waited, Error> {
        if self.job.is_verbose()
            && !deadline.has_passed()
            && let Some(state) = self.lock.state().ok().filter(|state| !state.holders.is_empty())
        {
            self.note("waiting", &format!("waiting; {state}"), json!({ "status": state }));
        }
        let granted = self.signals.run(async {
            Ok::<_, Error>(match &self.lock {
                AnyLock::File(lock) => self.lock_file(lock, share, deadline).await?.map(Held::File),
                AnyLock::Lease(lock) => self.lease(lock, share, deadline).await?.map(Held::Lease),
            })
        });
        match granted {
            Ok(granted) => Ok(granted?.map_or(Waited::Busy, Waited::Granted)),
            Err(signal) => Ok(Waited::Interrupted(signal)),
        }
    }

    async fn lock_file(
        &self,
        lock: &FileLock,
        share: Share,
        deadline: Deadline,
    ) -> Result<Option<FileGuard>, Error> {
        match (share, &self.job.note) {
            (Share::Whole, None) => lock.lock_until_async(deadline).await,
            (Share::Whole, Some(note)) => {
                has_room_for_a_note(lock.path())?;
                let lock = lockset::file::Options::new().record(note).open(lock.path())?;
                lock.lock_until_async(deadline).await
            }
            (Share::Shared, _) => lock.read_until_async(deadline).await,
            (Share::OnePermitOf(_), _) => {
                Err(refuse("a lock file has no permits; on one machine, use sqlite:PATH#NAME"))
            }
        }
    }

    async fn lease(
        &self,
        lock: &RemoteLock,
        share: Share,
        deadline: Deadline,
    ) -> Result<Option<RemoteLease>, Error> {
        let locks = lock.locks().clone().with_holder(&holder(&self.job.program()));
        let names: Vec<_> = lock.names().iter().map(lockset::Name::as_str).collect();
        let (ttl, margin, note) = (self.job.ttl(), self.job.margin(), self.job.note.as_deref());
        // The three kinds of lock have the same methods for these settings, but no common trait.
        macro_rules! with_settings {
            ($lock:expr) => {{
                let lock = $lock?.with_ttl(ttl)?.with_margin(margin)?;
                if let Some(note) = note { lock.with_note(note) } else { lock }
            }};
        }
        let request = match share {
            Share::Whole => with_settings!(locks.mutex_of_all(&names)).request(deadline),
            Share::Shared => with_settings!(locks.rw_lock(names[0])).request_shared(deadline),
            Share::OnePermitOf(all) => {
                with_settings!(locks.semaphore(names[0], all)).request(1, deadline)?
            }
        };
        request.await
    }

    /// Records that the job runs in `slot`. The record is kept on the lock's server, or in a file
    /// beside the lock file.
    fn record(&self, slot: u64) -> Result<Recorded, Error> {
        // Neither record needs a fence (fencing token). A file lock cannot be lost, and a server
        // does not check the fence.
        let (slot, fence) = (Slot::new(slot), Fence::new(0));
        match &self.lock {
            AnyLock::Lease(lock) => SlotStore::of(lock).record(slot, fence),
            AnyLock::File(lock) => {
                SlotFile::open(lock.path().with_added_extension("slots"))?.record(slot, fence)
            }
        }
    }

    fn execute(&self, held: Held, slot: Option<&str>) -> Result<u32, Error> {
        self.supervise(held, slot).map(|outcome| outcome.code())
    }

    /// Runs the command to its end, and then releases the lock.
    fn supervise(&self, held: Held, slot: Option<&str>) -> Result<Outcome, Error> {
        let mut command = self.job.command();
        command
            .env("LOCKSET_LOCK", self.lock.label())
            .envs(slot.map(|slot| ("LOCKSET_SLOT", slot)));
        let lease = if let Held::Lease(lease) = &held { Some(lease) } else { None };
        #[cfg(unix)]
        let inherited = match &held {
            Held::File(guard) if !self.job.close => Some(inheritable(guard)?),
            _ => None,
        };
        let fence = lease.map(|lease| lease.fence().value());
        pass_fence(&mut command, fence);
        let text = fence.map_or("acquired".into(), |fence| format!("acquired, with fence {fence}"));
        self.note("acquired", &text, json!({ "fence": fence }));

        let began = Instant::now();
        let on_ignored_loss = |loss| {
            let text = format!("the lease is lost, but the command goes on: {loss}");
            let (line, job) = (self.line("lost", &text, json!({})), self.job.json);
            // The line is printed on another thread. A full pipe would block this thread, which has
            // to forward signals to the command.
            drop(std::thread::Builder::new().spawn(move || print(&line, job)));
        };
        let ending = child::run(command, self.job, lease, &self.signals, on_ignored_loss);
        #[cfg(unix)]
        drop(inherited);
        let Ending { status, loss, was_asked_to_end } = match ending {
            Ok(ending) => ending,
            Err(error) if error.kind() == io::ErrorKind::TimedOut && lease.is_some() => {
                self.warn("lost", "the lease was lost before the command began", json!({}));
                return Ok(Outcome::Lost { was_asked_to_end: false });
            }
            Err(error) => {
                self.release(held);
                return Ok(Outcome::Code(self.cannot_run(&error)));
            }
        };
        // A lost lease is dropped without waiting for its release, because its server may not
        // answer.
        let loss = if loss.is_some() { loss } else { self.release(held) };
        if let Some(loss) = loss.filter(|_| self.job.on_lost != OnLost::Ignore) {
            let why = match loss {
                Loss::Expired => "it could not be renewed in time".into(),
                loss => loss.to_string(),
            };
            let text = format!("the lease was lost, so the command may not have finished: {why}");
            self.warn("lost", &text, json!({}));
            return Ok(Outcome::Lost { was_asked_to_end });
        }
        let (code, signal) = child::code_and_signal(status, &self.signals);
        let ran = seconds(began.elapsed());
        let text = format!("released after {}; the exit code is {code}", roughly(ran));
        self.note("ended", &text, json!({ "code": code, "signal": signal, "seconds": ran }));
        Ok(Outcome::Code(code))
    }

    /// Reports that the command cannot be started, and returns the exit code.
    fn cannot_run(&self, error: &io::Error) -> u32 {
        self.warn("error", &format!("cannot run {:?}: {error}", self.job.program()), json!({}));
        if error.kind() == io::ErrorKind::NotFound { NOT_FOUND.into() } else { CANNOT_RUN.into() }
    }

    /// Releases the lock. If the lease had been lost, returns the reason.
    fn release(&self, held: Held) -> Option<Loss> {
        match held {
            // If a child of the command outlives the command, the child keeps the lock, as with
            // flock(1). Dropping the guard would unlock the file for that child, too. So the
            // wrapper leaks the guard, and the kernel closes the wrapper's descriptor when the
            // wrapper ends. On Windows, no child has the lock.
            Held::File(guard) if cfg!(unix) => std::mem::forget(guard),
            Held::File(guard) => drop(guard),
            Held::Lease(lease) => match lease.release() {
                Ok(Released::AlreadyLost(loss)) => return Some(loss),
                Ok(_) => {}
                Err(error) => {
                    self.warn(
                        "error",
                        &format!("taken until the lease expires: {error}"),
                        json!({}),
                    );
                }
            },
        }
        None
    }

    /// Reports an event, but only with `--verbose` or `--json`.
    fn note(&self, event: &str, text: &str, fields: Value) {
        if self.job.is_verbose() {
            self.warn(event, text, fields);
        }
    }

    /// Reports an event. Call this only while no command is running: see [`Signals::unblocked`].
    fn warn(&self, event: &str, text: &str, fields: Value) {
        self.signals.unblocked(|| print(&self.line(event, text, fields), self.job.json));
    }

    fn line(&self, event: &str, text: &str, mut fields: Value) -> String {
        let label = self.lock.label();
        if !self.job.json {
            return format!("{label}: {text}");
        }
        for (key, value) in [("event", event), ("lock", &label), ("message", text)] {
            fields[key] = value.into();
        }
        fields.to_string()
    }
}

/// Reports an error, and returns its exit code.
fn fail(job: &Job, signals: &Signals, error: &Error) -> u8 {
    let text = error.to_string();
    let line =
        if job.json { json!({ "event": "error", "message": text }).to_string() } else { text };
    signals.unblocked(|| print(&line, job.json));
    code_of(error)
}

#[expect(clippy::fn_params_excessive_bools, reason = "not a public function")]
fn print(line: &str, is_json: bool) {
    use io::Write;
    if is_json { drop(io::stderr().write_all(format!("{line}\n").as_bytes())) } else { tell(line) }
}

/// Sets the fence in the command's environment. If there is no fence, removes the variable: an
/// outer wrapper may have set it to the fence of another lock.
fn pass_fence(command: &mut Command, fence: Option<u64>) {
    match fence {
        Some(fence) => command.env("LOCKSET_FENCE", fence.to_string()),
        None => command.env_remove("LOCKSET_FENCE"),
    };
}

/// Returns an inheritable descriptor of the locked file. Through this descriptor, the command keeps
/// the lock if the wrapper is killed.
#[cfg(unix)]
fn inheritable(guard: &FileGuard) -> Result<std::os::fd::OwnedFd, Error> {
    use rustix::io::{FdFlags, fcntl_setfd};

    let descriptor = guard.descriptor()?;
    fcntl_setfd(&descriptor, FdFlags::empty()).map_err(|error| {
        Error::new(ErrorKind::Other, "cannot pass the lock to the command").with_source(error)
    })?;
    Ok(descriptor)
}

/// Fails if the lock file contains data, because `--note` would overwrite that data. An earlier
/// note does not count as data.
fn has_room_for_a_note(path: &Path) -> Result<(), Error> {
    const RECORD: &[u8] = b"lockset-file ";
    let mut start = Vec::new();
    let read = fs::File::open(path)
        .and_then(|file| file.take(RECORD.len() as u64).read_to_end(&mut start));
    if read.is_ok() && (start.is_empty() || start == RECORD) {
        return Ok(());
    }
    let why = "--note would overwrite the content of this file; lock an empty file instead";
    Err(refuse(why).with_lock(path.display()))
}
