//! `lockset once` runs a scheduled job once in each time slot, however many machines start it.
//!
//! A call finds its slot ([`schedule`]), and decides from the lock's [history](crate::history)
//! whether it has to run it ([`verdict`]). If so, it waits for the lock, decides again, and runs the
//! command ([`turn`]). Otherwise it [leaves](leave), and fails unless its own job has begun the slot.

mod leave;
mod origin;
mod schedule;
mod turn;
mod verdict;

use std::ffi::OsStr;
use std::future::pending;
use std::hash::{BuildHasher, RandomState};
use std::path::Path;
use std::time::{Duration, Instant, UNIX_EPOCH};

use clap::Args;
use jiff::Timestamp;
use lockset::remote::holder::{hash, host};
use lockset::{Deadline, block_on};
use serde_json::json;

use super::acquire::{Held, Share, Waited};
use super::server::{pause, unless_login_failed, within};
use super::{Stop, Wrapper, leftovers, options};
use crate::history::History;
use crate::history::note::{Job, Run, Stage, abridged};
use crate::history::store::{Store, persist};
use crate::lock::refuse;
use crate::state::{State, User};
use origin::Site;
use schedule::{Schedule, Slot};
use turn::{RETRY_TIMEOUT, Turn};
use verdict::{Others, Settled, Verdict, Wish};

/// The text at the end of `lockset once --help`.
pub(crate) const HELP: &str = "\
A call that comes up to 45 seconds before a slot waits for that slot. LOCKSET_SLOT is the local time
at which the slot began. `lockset status` shows the latest slots.

If this job has begun this slot, the call prints nothing and exits with 0. With -w or --retry, it
first waits for the job's end, and exits with 0 only if the job has succeeded. The exit code is as
for `lockset run`, or:
   78  the job has failed in another call, or it is left out although it may not have run; but with
       --skip-ok and without -w, a call whose retries are used up exits with 0";

/// The most jobs of one lock. Each call reads the notes of all of them.
const MOST_JOBS: usize = 100;

/// How long a call waits for the history before it joins the queue of the lock anyway.
const FIRST_LOOK: Duration = Duration::from_secs(1);

/// A waiting call reads the history again after this pause. Each further pause is twice as long.
const SHORTEST_PAUSE: Duration = Duration::from_millis(50);
const LONGEST_PAUSE: Duration = Duration::from_secs(5);

/// A holder that has just got the lock has this long to claim its slot.
const CLAIMING: Duration = Duration::from_millis(1500);

/// A holder that has claimed a slot has this long to note the start of its command.
const STARTING: Duration = Duration::from_secs(5);

#[derive(Args)]
#[command(override_usage = "lockset once --every TIME [OPTIONS] LOCK [--] COMMAND [ARG]...")]
// Runs of a job exclude each other, and only one of them at a time may claim a slot.
#[command(mut_arg("shared", refused), mut_arg("permits", refused), mut_arg("exclusive", |x| x.hide(true)))]
#[command(mut_arg("skip_ok", |option| option.long_help(None)))]
pub(crate) struct Once {
    #[command(flatten)]
    schedule: Schedule,
    /// A name for the job, if several share the lock
    ///
    /// Give it if the jobs have the same --every, or if the command differs between machines. Under
    /// a new name, a job runs again in the same slot
    #[arg(long = "job", value_name = "NAME", value_parser = job_name)]
    name: Option<String>,
    /// Repeat a failed run up to N times
    ///
    /// If the command has failed in this slot, run it again, unless it was repeated N times already.
    /// Each repetition needs a call of its own
    #[arg(long, value_name = "N", default_value_t = 0, value_parser = clap::value_parser!(u32).range(..=1000))]
    retry: u32,
    #[command(flatten)]
    run: options::Run,
}

pub(crate) fn once(options: &Once) -> u32 {
    Wrapper::with(&options.run.job, options.run.wait_for_opening(), |wrapper| {
        options.schedule.check()?;
        // A machine that lacks the program says so, even if another one runs the job.
        let program = match wrapper.job.find_program() {
            Ok(program) => program,
            Err(error) => return Ok(wrapper.cannot_run(&error)),
        };
        let done = Call::new(wrapper, options, &program).and_then(|call| call.run());
        done.or_else(|stop| match stop {
            Stop::Error(error) => Err(error),
            Stop::Signal(signal) => Ok(wrapper.signals.code_of(signal).into()),
        })
    })
}

impl Once {
    /// Returns a hash that differs between two jobs that the user has not told apart.
    fn digest(&self, slot: &Slot) -> u32 {
        let mut words = vec![slot.instant.to_string()];
        if self.name.is_none() {
            let command = self.run.job.words();
            // Machines may have the program in different folders. `Site` compares those.
            words.extend(command.first().map(|program| exact(name_of(program))));
            words.extend(command.iter().skip(1).map(|word| exact(word)));
        }
        hash(&words.join("\0")) as u32
    }
}

/// One call of `lockset once`.
struct Call<'w> {
    wrapper: &'w Wrapper<'w>,
    options: &'w Once,
    store: Store,
    /// The time of the call. It determines the slot, however long the wait for the lock takes.
    time: Timestamp,
    slot: Slot,
    wish: Wish,
    /// Is `None` if the job has a name.
    site: Option<Site>,
}

impl<'w> Call<'w> {
    /// Finds the slot, and waits until it has begun.
    fn new(wrapper: &'w Wrapper<'w>, options: &'w Once, program: &Path) -> Result<Self, Stop> {
        let now = Timestamp::now();
        let time = options.schedule.meant_time(now)?;
        let slot = options.schedule.slot_at(time)?;
        if time > now {
            let text = format!("waiting for the slot of {}, which is about to begin", slot.start);
            wrapper.inform("waiting", &text, json!({ "slot": slot.start.to_string() }));
        }
        // The wall clock may be set forward or back meanwhile.
        let latest = Instant::now() + time.duration_since(now).unsigned_abs();
        while Timestamp::now() < time && Instant::now() < latest {
            wrapper.signals.pause(SHORTEST_PAUSE)?;
        }
        let job = Job { name: options.name.clone(), every: options.schedule.every };
        let site = options.name.is_none().then(|| Site::of(wrapper.job, program));
        let digest = options.digest(&slot);
        let waits = options.retry > 0 || options.run.has_timeout();
        let wish = Wish { job, slot: slot.number, retries: options.retry, digest, waits };
        Ok(Self { wrapper, options, store: Store::of(&wrapper.lock), time, slot, wish, site })
    }

    /// Runs the slot or leaves it out, and returns the exit code.
    fn run(&self) -> Result<u32, Stop> {
        let began = Instant::now();
        let deadline = self.options.run.deadline_after(self.wrapper.opening);
        self.wrapper.reach(&self.options.run, deadline)?;
        // If the history cannot be read, the wait for the lock deals with the server.
        if let Some(history) = self.look(FIRST_LOOK)?
            && let Verdict::Settled(why) = self.wish.verdict(&history, Others::MayBeAtWork)
        {
            return Ok(self.leave(&history, &why));
        }
        match self.wrapper.wait_unless(Share::Whole, deadline, self.until_settled()) {
            Ok(Waited::Granted(held)) => self.with_lock(held),
            Ok(Waited::Busy) => self.without_lock(began),
            Ok(Waited::Interrupted(signal)) => Err(signal.into()),
            Err(error) => Ok(self.wrapper.report_failure(&self.options.run, &error).into()),
        }
    }

    fn with_lock(&self, held: Held) -> Result<u32, Stop> {
        let history = persist(RETRY_TIMEOUT, || block_on(self.store.read()))?;
        let attempt = match self.wish.verdict(&history, Others::HaveEnded) {
            Verdict::Due(attempt) => attempt,
            Verdict::Settled(why) => {
                self.wrapper.release(held);
                return Ok(self.leave(&history, &why));
            }
            Verdict::Claimed | Verdict::Running(_) => unreachable!("all other runs have ended"),
        };
        let jobs = history.jobs();
        if jobs.len() >= MOST_JOBS && !jobs.contains(&self.wish.job) {
            let why =
                format!("a lock has at most {MOST_JOBS} jobs; keep --job the same in each slot");
            return Err(refuse(why).into());
        }
        let start = UNIX_EPOCH + Duration::from_secs(self.slot.instant.try_into().unwrap_or(0));
        let Some(turn) = Turn::claim(&self.store, &history, self.claim(attempt), start)? else {
            self.wrapper.release(held);
            return Ok(self.leave(&history, &self.wish.foreign(&history)));
        };
        // A signal that has arrived during the claim would end the command before its first step.
        if let Err(signal) = self.wrapper.signals.pause(Duration::from_millis(1)) {
            turn.finish(Stage::Unstarted);
            return Err(signal.into());
        }
        let outcome = self.wrapper.supervise(held, &turn);
        if let Some(error) = turn.failure.take() {
            let text = format!("other calls cannot see how this run has ended: {error}");
            self.wrapper.warn("error", &text, json!({}));
        }
        Ok(outcome?.code())
    }

    /// Reports that the lock is busy, unless its holder begins this call's slot. When several
    /// machines start at once, that takes a moment to show.
    fn without_lock(&self, began: Instant) -> Result<u32, Stop> {
        let answer =
            self.wrapper.signals.run(within(FIRST_LOOK, self.wrapper.ask(leftovers::inspect)))?;
        let (state, is_left_over) = answer.and_then(Result::ok).unwrap_or_default();
        // The holder's age cannot shorten this wait: in ZooKeeper, it compares two machines' clocks.
        let claimed_by = Instant::now() + CLAIMING;
        while let Some(history) = self.look(STARTING)? {
            let until = match self.wish.verdict(&history, Others::MayBeAtWork) {
                Verdict::Settled(why) => return Ok(self.leave(&history, &why)),
                // A run has no noted end, and something else has the lock.
                Verdict::Running(Settled::Begun(run)) if has_left(&run, &state) => claimed_by,
                Verdict::Running(why) if self.other_job(&why).is_some() => {
                    return Ok(self.leave(&history, &why));
                }
                Verdict::Running(_) if self.options.run.has_timeout() || is_left_over => {
                    return Ok(self.wrapper.report_busy(&self.options.run, began, "").into());
                }
                Verdict::Running(why) => return Ok(self.leave(&history, &why)),
                Verdict::Claimed => claimed_by + STARTING,
                Verdict::Due(_) => claimed_by,
            };
            if Instant::now() >= until {
                break;
            }
            self.wrapper.signals.pause(SHORTEST_PAUSE)?;
        }
        // The holder has claimed nothing, and may have left meanwhile.
        match self.wrapper.wait(Share::Whole, Deadline::after(Duration::ZERO))? {
            Waited::Granted(held) => return self.with_lock(held),
            Waited::Interrupted(signal) => return Err(signal.into()),
            Waited::Busy => {}
        }
        let consequence = format!("; this call leaves out the slot of {}", self.slot.start);
        Ok(self.wrapper.report_busy(&self.options.run, began, &consequence).into())
    }

    /// Returns the history, if it can be read in time.
    fn look(&self, timeout: Duration) -> Result<Option<History>, Stop> {
        let read = self.wrapper.signals.run(within(timeout, self.store.read()))?;
        Ok(read.map_or(Ok(None), unless_login_failed)?)
    }

    /// Returns when the call has no more reason to wait for the lock.
    async fn until_settled(&self) {
        let mut time = SHORTEST_PAUSE;
        loop {
            pause(time).await;
            // The wait reports a rejected login when it needs one.
            let Ok(history) = unless_login_failed(self.store.read().await) else {
                return pending().await;
            };
            if let Some(history) = history
                && let Verdict::Settled(_) = self.wish.verdict(&history, Others::MayBeAtWork)
            {
                return;
            }
            time = LONGEST_PAUSE.min(time * 2);
        }
    }

    fn claim(&self, attempt: u32) -> Run {
        Run {
            job: self.wish.job.clone(),
            slot: self.wish.slot,
            start: self.slot.start.to_string(),
            next: self.slot.end,
            attempt,
            id: RandomState::new().hash_one(()) as u32,
            stage: Stage::Claimed,
            called: self.time.as_second(),
            began: Timestamp::now().as_second(),
            ended: None,
            host: abridged(&host(), Run::LONGEST_HOST),
            pid: std::process::id(),
            program: abridged(&file_name(&self.wrapper.job.program()), Run::LONGEST_PROGRAM),
            digest: self.wish.digest,
            origin: self.site.as_ref().map(|site| site.origin),
        }
    }
}

/// Returns whether the lock has holders, and the wrapper of `run` is certainly none of them.
fn has_left(run: &Run, state: &State) -> bool {
    let is_other = |holder: &User| holder.pid.is_some_and(|pid| pid != run.pid);
    !state.holders.is_empty() && state.holders.iter().all(is_other)
}

fn file_name(program: &OsStr) -> String {
    name_of(program).to_string_lossy().into_owned()
}

fn name_of(program: &OsStr) -> &OsStr {
    Path::new(program).file_name().unwrap_or(program)
}

/// Returns a text that differs for different words, even if they are not Unicode.
fn exact(word: &OsStr) -> String {
    word.to_str().map_or_else(|| word.as_encoded_bytes().escape_ascii().to_string(), str::to_owned)
}

fn refused(option: clap::Arg) -> clap::Arg {
    option.hide(true).conflicts_with("every")
}

fn job_name(text: &str) -> Result<String, String> {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "._-/".contains(c);
    if (1..=Job::LONGEST_NAME).contains(&text.len()) && text.chars().all(is_plain) {
        return Ok(text.into());
    }
    Err(format!("write 1 to {} of these: A to Z, a to z, digits and . _ - /", Job::LONGEST_NAME))
}
