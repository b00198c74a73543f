//! Counts the reports of a holder's line, and tells when it needs another one.
//!
//! A wait that no report has named is news once it has lasted for a *delay*. The delay starts at
//! the limit, and doubles with each report of a wait like it. So a line that often holds its lock a
//! little too long has few reports. Each caller has its own delay, and the reports of one lock
//! double the delay of other locks only once. So an idle pool does not delay the report of a real
//! hang.

use core::time::Duration;
use std::collections::{HashMap, HashSet};

use super::callers::Caller;
use super::doubled;
use crate::LockId;

/// The reports so far that name a holder's line.
pub(super) struct Line {
    reports: usize,
    latest: Duration,
    /// When a check last found a cause with this line.
    pub(super) seen: Duration,
    /// How many reports have named a caller for the first time.
    reports_of_new_callers: usize,
    callers: HashMap<(Role, Caller), Named>,
}

/// A caller that waits for a lock of a report.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Wait {
    pub(super) role: Role,
    pub(super) caller: Caller,
    pub(super) lock: LockId,
}

/// Where a report has a lock.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Role {
    Cause,
    Behind,
}

/// The reports that have named new waits of one caller.
#[derive(Default)]
struct Named {
    reports: usize,
    /// How many of them have named a lock for the first time.
    reports_of_new_locks: usize,
    locks: HashSet<LockId>,
}

/// The pause before the first repetition, and the longest delay of a cause.
const PAUSE: Duration = Duration::from_secs(60);
/// The pause doubles this often, to 64 minutes.
const DOUBLINGS: usize = 6;
/// After this many reports of new callers, each further one doubles the delay of new callers.
const PROMPT_REPORTS: usize = 8;
/// A caller's further locks count as new each time, so that short-lived ones do not fill the
/// memory.
const MOST_LOCKS: usize = 1_024;

impl Line {
    pub(super) fn new(now: Duration) -> Self {
        Self {
            reports: 0,
            latest: now,
            seen: now,
            reports_of_new_callers: 0,
            callers: HashMap::new(),
        }
    }

    /// Returns whether the line needs its first report or a repetition.
    pub(super) fn is_due(&self, now: Duration) -> bool {
        let Some(repetitions) = self.reports.checked_sub(1) else { return true };
        now - self.latest >= doubled(PAUSE, repetitions.min(DOUBLINGS))
    }

    /// Returns how long `wait` has to last to be news.
    pub(super) fn delay(&self, wait: Wait, limit: Duration) -> Duration {
        let doublings = match self.callers.get(&(wait.role, wait.caller)) {
            None => self.reports_of_new_callers.saturating_sub(PROMPT_REPORTS),
            Some(named) if named.locks.contains(&wait.lock) => named.reports,
            Some(named) if wait.role == Role::Cause => named.reports_of_new_locks,
            // Each request to a stuck server may add a lock, so this delay has no upper bound.
            Some(named) => return doubled(limit, named.locks.len()),
        };
        doubled(limit, doublings).min(PAUSE.max(limit))
    }

    /// Counts a report, which is the first to name `waits`.
    pub(super) fn count_report(&mut self, waits: &[Wait], now: Duration) {
        self.reports += 1;
        self.latest = now;
        let mut by_caller = HashMap::<_, Vec<_>>::new();
        for wait in waits {
            by_caller.entry((wait.role, wait.caller)).or_default().push(wait.lock);
        }
        if by_caller.keys().any(|caller| !self.callers.contains_key(caller)) {
            self.reports_of_new_callers += 1;
        }
        for (caller, locks) in by_caller {
            let named = self.callers.entry(caller).or_default();
            named.reports += 1;
            if locks.iter().any(|lock| !named.locks.contains(lock)) {
                named.reports_of_new_locks += 1;
            }
            let room = MOST_LOCKS - named.locks.len();
            named.locks.extend(locks.into_iter().take(room));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Kind;

    const LIMIT: Duration = Duration::from_secs(1);

    fn wait(role: Role, stack: u64, address: usize) -> Wait {
        Wait {
            role,
            caller: Caller::with_stack(stack),
            lock: LockId { kind: Kind::Mutex, address },
        }
    }

    /// Reports `count` waits in turn, and returns the delay of each in seconds.
    fn delays(line: &mut Line, count: usize, nth: impl Fn(usize) -> Wait) -> Vec<u64> {
        let report = |wait| {
            let delay = line.delay(wait, LIMIT);
            line.count_report(&[wait], Duration::ZERO);
            delay.as_secs()
        };
        (0..count).map(nth).map(report).collect()
    }

    #[test]
    fn a_report_repeats_ever_more_rarely() {
        let mut line = Line::new(Duration::ZERO);
        let is_reported = |minute: &u64| {
            let now = Duration::from_secs(minute * 60);
            let is_due = line.is_due(now);
            if is_due {
                line.count_report(&[], now);
            }
            is_due
        };
        let minutes: Vec<_> = (0..200).filter(is_reported).collect();
        assert_eq!(minutes, [0, 1, 3, 7, 15, 31, 63, 127, 191]);
    }

    #[test]
    fn a_further_hang_has_to_last_ever_longer_but_at_most_a_minute() {
        for step in [0, 1] {
            let mut line = Line::new(Duration::ZERO);
            let delays = delays(&mut line, 8, |nth| wait(Role::Cause, 0, nth * step));
            assert_eq!(delays, [1, 2, 4, 8, 16, 32, 60, 60]);
        }
    }

    #[test]
    fn a_further_lock_behind_a_cause_has_to_last_ever_longer() {
        let delays = delays(&mut Line::new(Duration::ZERO), 8, |nth| wait(Role::Behind, 0, nth));
        assert_eq!(delays, [1, 2, 4, 8, 16, 32, 64, 128]);
    }

    #[test]
    fn only_the_first_new_callers_are_reported_at_the_limit() {
        let mut line = Line::new(Duration::ZERO);
        let delays = delays(&mut line, 12, |nth| wait(Role::Cause, nth as u64, 0));
        assert_eq!(delays, [1, 1, 1, 1, 1, 1, 1, 1, 1, 2, 4, 8]);
    }

    #[test]
    fn a_pool_that_is_often_idle_hardly_delays_other_waits() {
        let mut line = Line::new(Duration::ZERO);
        delays(&mut line, 100, |_| wait(Role::Cause, 0, 0));
        assert_eq!(line.delay(wait(Role::Cause, 1, 0), LIMIT), LIMIT);
        assert_eq!(line.delay(wait(Role::Behind, 0, 1), LIMIT), LIMIT);
        assert_eq!(line.delay(wait(Role::Cause, 0, 1), LIMIT), LIMIT * 2);
    }
}
