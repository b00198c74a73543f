//! How long a request waits, and which failures end its wait.

use std::time::{Duration, Instant};

use lockset_api::Deadline;

use super::renewal::LeaseConfig;
use crate::clock::now;
use crate::store::{Fault, StoreError};

/// Whether the caller waits for a lock that is taken, and until when.
#[derive(Clone, Copy, Debug)]
pub(crate) enum WaitMode {
    Try,
    /// The deadline is on the driver's clock.
    Until(Deadline),
}

impl WaitMode {
    pub(crate) const fn is_try(self) -> bool {
        matches!(self, Self::Try)
    }

    pub(super) fn deadline(self) -> Option<Instant> {
        match self {
            Self::Try => None,
            Self::Until(deadline) => deadline.instant(),
        }
    }

    /// Returns the time until the deadline. The server may keep the request in its queue for that
    /// long.
    pub(super) fn time_left(self) -> Duration {
        match self.deadline() {
            Some(deadline) => deadline.saturating_duration_since(now()),
            None if self.is_try() => Duration::ZERO,
            None => Duration::MAX,
        }
    }
}

/// The failures of one request so far.
pub(super) struct Failures {
    wait_mode: WaitMode,
    /// The time limit of one exchange.
    time_limit: Duration,
    began: Instant,
    contact: Contact,
    /// Whether the request goes on only because the server has not had its full time yet.
    is_in_grace: bool,
    /// The kind of the latest failure, and the end of the first such failure in a row.
    streak: Option<(Fault, Instant)>,
}

/// What a request does after a failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Retry,
    /// A time limit of the store has ended before the request's own. Retry without the usual pause.
    UseRestOfTime,
    /// Release the request, and go on with a new id.
    StartOver,
    GiveUp,
}

/// How long a request without a deadline waits for a server that has never accepted it. A start or
/// a failover takes less. A server that refuses for longer needs an operator, who should be told.
const LONGEST_REFUSAL: Duration = Duration::from_secs(60);

/// The pause before [`Verdict::UseRestOfTime`]. A store that remembers a timeout may fail at once.
pub(super) const GRACE_PAUSE: Duration = Duration::from_millis(50);

impl Failures {
    pub(super) fn new(wait_mode: WaitMode, config: LeaseConfig) -> Self {
        Self {
            wait_mode,
            time_limit: config.time_limit(),
            began: now(),
            contact: Contact::None,
            is_in_grace: false,
            streak: None,
        }
    }

    /// Records that the server has answered an attempt.
    pub(super) const fn accepted(&mut self) {
        self.contact = Contact::Accepted;
        self.is_in_grace = false;
        self.streak = None;
    }

    pub(super) fn was_accepted(&self) -> bool {
        self.contact == Contact::Accepted
    }

    /// Records that the server is expected back, although it has not answered.
    pub(super) fn put_off(&mut self) {
        if self.contact == Contact::None {
            self.contact = Contact::PutOff(now());
        }
    }

    /// Returns when the next attempt has to end, if it only uses the rest of the server's time.
    pub(super) fn end_of_grace(&self) -> Option<Instant> {
        self.is_in_grace.then(|| self.began + self.time_limit)
    }

    /// A silent server gets the same time from every store, although a store may give up a single
    /// connection sooner.
    pub(super) fn judge(&mut self, error: &StoreError) -> Verdict {
        if error.ends_wait() {
            return Verdict::GiveUp;
        }
        let verdict = self.judge_fault(error);
        let has_time_left = now() + GRACE_PAUSE < self.began + self.time_limit;
        self.is_in_grace = verdict == Verdict::GiveUp && error.is_timeout() && has_time_left;
        if self.is_in_grace { Verdict::UseRestOfTime } else { verdict }
    }

    fn judge_fault(&mut self, error: &StoreError) -> Verdict {
        let fault = error.fault();
        let now = now();
        let failing_since = match self.streak {
            Some((before, since)) if before == fault => since,
            _ => now,
        };
        self.streak = Some((fault, failing_since));
        let is_lasting = now - failing_since > self.time_limit;
        if fault == Fault::NotNow && self.contact == Contact::None {
            self.contact = Contact::PutOff(now);
        }
        let has_no_deadline = self.wait_mode.deadline().is_none();
        match (self.contact, fault) {
            _ if self.wait_mode.is_try() => Verdict::GiveUp,
            // The address may be wrong.
            (Contact::None, _) => Verdict::GiveUp,
            (Contact::PutOff(_), _) if error.is_final() => Verdict::GiveUp,
            (Contact::PutOff(first), _) if has_no_deadline && now - first > LONGEST_REFUSAL => {
                Verdict::GiveUp
            }
            (_, Fault::Refused) if is_lasting => Verdict::GiveUp,
            // The server may get the attempts although its answers are lost. Each further attempt
            // would then renew a lease that the caller never receives.
            (_, Fault::Interrupted) if is_lasting => Verdict::StartOver,
            _ => Verdict::Retry,
        }
    }
}

/// The best answer that a request has had from its server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Contact {
    None,
    /// The server has refused for now, first at this instant.
    PutOff(Instant),
    Accepted,
}
