//! How the wrapper waits for its lock.

use std::fs;
use std::io::Read;
use std::path::Path;
use std::time::Instant;

use lockset::{Deadline, Error, ErrorKind, FileGuard, FileLock, RemoteLease, RemoteLock};
use serde_json::json;

use super::signals::Signal;
use super::{Run, Wrapper, fail};
use crate::lock::{AnyLock, refuse};
use crate::state::{State, roughly, seconds};

/// How much of a lock the wrapper asks for.
#[derive(Clone, Copy)]
pub(super) enum Share {
    Whole,
    Shared,
    OnePermitOf(u32),
}

pub(super) enum Held {
    File(FileGuard),
    Lease(RemoteLease),
}

/// How a wait for the lock has ended.
pub(super) enum Waited {
    Granted(Held),
    Busy,
    Interrupted(Signal),
}

impl Wrapper<'_> {
    /// Acquires the lock. If that fails, reports the reason, and returns the exit code.
    pub(super) fn acquire(&self, options: &Run) -> Result<Held, u8> {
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
                    state => state.ok().and_then(State::of_busy_lock),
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
    pub(super) fn is_outage(&self, error: &Error) -> bool {
        matches!(self.lock, AnyLock::Lease(_))
            && matches!(error.kind(), ErrorKind::Unavailable | ErrorKind::Unknown)
    }

    pub(super) fn wait(&self, share: Share, deadline: Deadline) -> Result<Waited, Error> {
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
        let timing = &self.job.timing;
        let grace = (timing.on_lost != super::timing::OnLost::Ignore).then(|| timing.grace());
        let holder = crate::holder::describe(&self.job.program(), timing.ttl(), grace);
        let locks = lock.locks().clone().with_holder(&holder);
        let names: Vec<_> = lock.names().iter().map(lockset::Name::as_str).collect();
        let (ttl, margin, note) =
            (self.job.timing.ttl(), self.job.timing.margin(), self.job.note.as_deref());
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
