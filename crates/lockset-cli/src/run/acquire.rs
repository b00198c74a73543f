//! How the wrapper waits for its lock.

use std::fs;
use std::future::pending;
use std::path::Path;
use std::time::{Duration, Instant};

use lockset::{
    Deadline, Error, ErrorKind, ErrorReason, FileGuard, FileLock, Optional, RemoteLease, RemoteLock,
};
use serde_json::{Value, json};

use super::server::{unless_login_failed, within};
use super::signals::Signal;
use super::timing::OnLost;
use super::{Run, Stop, Wrapper, leftovers};
use crate::exit::BUSY;
use crate::lock::{AnyLock, refuse};
use crate::state::{State, roughly, seconds};

/// How long the library lets a server take to answer an attempt.
const LONGEST_ATTEMPT: Duration = Duration::from_secs(5);

/// How long the try after a wait may take. It may have to wait for the wait's last attempt first.
const LONGEST_LAST_TRY: Duration = Duration::from_millis(5250);

/// How long the wrapper waits to learn the holders, which it needs only for a message.
const LONGEST_LOOK: Duration = Duration::from_secs(2);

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
        let deadline = options.deadline_after(self.opening);
        self.reach(options, deadline).map_err(|stop| match stop {
            Stop::Error(error) => self.report_failure(options, &error),
            Stop::Signal(signal) => self.signals.code_of(signal),
        })?;
        match self.wait(options.share(), deadline) {
            Ok(Waited::Granted(held)) => Ok(held),
            Ok(Waited::Interrupted(signal)) => Err(self.signals.code_of(signal)),
            Ok(Waited::Busy) => Err(self.report_busy(options, began, "")),
            Err(error) => Err(self.report_failure(options, &error)),
        }
    }

    /// Reports that the lock is busy after a wait that started at `began`, and appends `more`.
    /// With `--skip-ok`, says nothing if there is nothing to append and a command is at work.
    /// Returns the exit code.
    pub(super) fn report_busy(&self, options: &Run, began: Instant, more: &str) -> u8 {
        let waited = seconds(began.elapsed());
        let (state, is_left_over) =
            match self.signals.run(within(LONGEST_LOOK, self.ask(leftovers::inspect))) {
                Ok(answer) => answer.and_then(Result::ok).unwrap_or_default(),
                Err(signal) => return self.signals.code_of(signal),
            };
        if options.reports_busy() || is_left_over || !more.is_empty() {
            let (text, fields) = busy(options, state, waited);
            let cause = if is_left_over { leftovers::EXPLANATION } else { "" };
            self.warn("busy", &(text + more + cause), fields);
        }
        // Leftovers may keep the lock for good, and then no later call would run either.
        match options.busy_code() {
            0 if is_left_over => BUSY,
            code => code,
        }
    }

    /// Returns whether the error means that the lock's server does not answer at the moment.
    pub(super) fn is_outage(&self, error: &Error) -> bool {
        self.is_lease()
            && matches!(error.kind(), ErrorKind::Unavailable | ErrorKind::Unknown)
            && error.reason() != Some(ErrorReason::Certificate)
    }

    /// Waits for the lock. Fails if the wait can never end because of an enclosing wrapper, and if
    /// the deadline has passed only because the server does not answer.
    pub(super) fn wait(&self, share: Share, deadline: Deadline) -> Result<Waited, Error> {
        self.wait_unless(share, deadline, pending())
    }

    /// Like [`wait`](Self::wait), but gives up as at the deadline when `needless` resolves.
    pub(super) fn wait_unless(
        &self,
        share: Share,
        deadline: Deadline,
        needless: impl Future<Output = ()>,
    ) -> Result<Waited, Error> {
        let granted = self.signals.run(async {
            if deadline.has_passed() {
                return self.request(share, deadline).await;
            }
            let mut first_failure = None;
            // A short wait may end before the server's first answer. A try waits for that answer.
            if self.is_lease() && deadline.remaining().is_some_and(|left| left <= LONGEST_ATTEMPT) {
                let answer = self.try_once(share).await;
                if deadline.has_passed() || self.is_final(&answer) {
                    return answer;
                }
                first_failure = answer.err();
            }
            let request = async {
                if self.job.is_verbose() {
                    self.announce(deadline).await?;
                }
                if self.is_lease() && deadline.remaining().is_some() {
                    return self.wait_for_lease(share, deadline, first_failure).await;
                }
                self.request(share, deadline).await
            };
            tokio::select! {
                biased;
                granted = request => granted,
                error = self.waits_for_itself(share) => Err(error),
                () = needless => Ok(None),
            }
        });
        match granted {
            Ok(granted) => Ok(granted?.map_or(Waited::Busy, Waited::Granted)),
            Err(signal) => Ok(Waited::Interrupted(signal)),
        }
    }

    /// Waits for a lease until the deadline, even if its server is silent, and then tries once more.
    /// The library's wait does not tell a busy lock from a server that has just fallen silent. If
    /// the last try takes too long, an earlier failure says more about the cause.
    async fn wait_for_lease(
        &self,
        share: Share,
        deadline: Deadline,
        mut first_failure: Option<Error>,
    ) -> Result<Option<Held>, Error> {
        loop {
            let failure = match self.request(share, deadline).await {
                Ok(None) => None,
                Err(error) if error.reason() == Some(ErrorReason::Timeout) => Some(error),
                Err(error) if self.is_outage(&error) && deadline.has_passed() => Some(error),
                answer => return answer,
            };
            let failure = failure.or_else(|| first_failure.take());
            let answer = within(LONGEST_LAST_TRY, self.try_once(share)).await;
            let answer = answer.unwrap_or_else(|| Err(failure.unwrap_or_else(|| self.no_answer())));
            if deadline.has_passed() || self.is_final(&answer) {
                return answer;
            }
        }
    }

    async fn try_once(&self, share: Share) -> Result<Option<Held>, Error> {
        self.request(share, Deadline::after(Duration::ZERO)).await
    }

    /// Returns whether further waiting cannot change the answer to a try.
    fn is_final(&self, answer: &Result<Option<Held>, Error>) -> bool {
        answer.as_ref().map_or_else(|error| !self.is_outage(error), Option::is_some)
    }

    fn no_answer(&self) -> Error {
        let why = "cannot take the lock: its server is too slow to say whether it is free";
        Error::new(ErrorKind::Unavailable, why).with_lock(self.lock.label())
    }

    pub(super) const fn is_lease(&self) -> bool {
        matches!(self.lock, AnyLock::Lease(_))
    }

    /// Reports the holders of the lock, if it has any. Leaves half of the time to the request.
    async fn announce(&self, deadline: Deadline) -> Result<(), Error> {
        let limit = deadline.remaining().map_or(LONGEST_LOOK, |left| LONGEST_LOOK.min(left / 2));
        if let Some(answer) = within(limit, self.look()).await
            && let Some(state) = unless_login_failed(answer)?
            && !state.holders.is_empty()
        {
            self.note("waiting", &format!("waiting; {state}"), json!({ "status": state }));
        }
        Ok(())
    }

    async fn request(&self, share: Share, deadline: Deadline) -> Result<Option<Held>, Error> {
        Ok(match &self.lock {
            AnyLock::File(lock) => self.lock_file(lock, share, deadline).await?.map(Held::File),
            AnyLock::Lease(lock) => self.lease(lock, share, deadline).await?.map(Held::Lease),
        })
    }

    async fn lock_file(
        &self,
        lock: &FileLock,
        share: Share,
        deadline: Deadline,
    ) -> Result<Option<FileGuard>, Error> {
        match (share, &self.job.note) {
            (Share::Whole, None) => lock.lock_until_async(deadline).await.optional(),
            (Share::Whole, Some(_)) => {
                has_room_for_a_note(lock.path())?;
                lock.lock_until_async(deadline).await.optional()
            }
            (Share::Shared, _) => lock.read_until_async(deadline).await.optional(),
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
        let grace = (timing.on_lost != OnLost::Ignore).then(|| timing.grace());
        let holder =
            crate::holder::describe(&self.job.program(), timing.ttl(), grace, self.job.daemons());
        let locks = lock.locks().clone().with_holder(&holder);
        let name = lock.name().as_str();
        // The three kinds of lock have the same methods for these settings, but no common trait.
        macro_rules! with_settings {
            ($lock:expr) => {{
                let lock = $lock?.with_ttl(timing.ttl())?.with_margin(timing.margin())?;
                if let Some(note) = &self.job.note { lock.with_note(note) } else { lock }
            }};
        }
        let request = match share {
            Share::Whole => with_settings!(locks.mutex(name)).request(deadline),
            Share::Shared => with_settings!(locks.rw_lock(name)).request_shared(deadline),
            Share::OnePermitOf(all) => {
                with_settings!(locks.semaphore(name, all as usize)).request(1, deadline)?
            }
        };
        request.await.optional()
    }
}

/// Returns the text and the fields of the event `busy`, after a wait of `waited` seconds.
pub(super) fn busy(options: &Run, state: State, waited: f64) -> (String, Value) {
    let state = state.of_busy_lock();
    let mut text = state.as_ref().map_or("held by another process".into(), State::to_string);
    if !options.is_try() {
        text += &format!("; gave up after {}", roughly(waited));
    }
    (text, json!({ "waited": waited, "status": state }))
}

/// Fails if the lock file contains data, because `--note` would overwrite that data. An earlier
/// note does not count as data. The library refuses such a file too, but only after the wait.
fn has_room_for_a_note(path: &Path) -> Result<(), Error> {
    if !path.is_file() {
        let why = "--note needs a regular file, into which it is written";
        return Err(refuse(why).with_lock(path.display()));
    }
    let has_data = fs::File::open(path).and_then(|file| lockset::file::has_other_data(&file));
    if matches!(has_data, Ok(false)) {
        return Ok(());
    }
    let why = "--note would overwrite the content of this file; lock an empty file instead";
    Err(refuse(why).with_lock(path.display()))
}
