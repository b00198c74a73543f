//! Follows the locks with long waits to their causes.
//!
//! A lock is *behind* another if most of its holders wait for other locks. Following these steps
//! ends at one lock, or in a cycle. That is the cause. It is busy if it changes hands before it is
//! stuck, so the report of a busy lock waits for that change.

use core::mem;
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet, HashMap};

use super::wanted::{View, Wanted, obstacles};
use super::{Finding, Report};
use crate::record::Site;
use crate::{Activity, Holder, LockId, LockState};

/// A report, before it is compared with earlier ones.
pub(super) struct Cause {
    pub(super) report: Report,
    /// The first lock of the cause, and when its trouble began. Both tell one hang from another.
    lock: LockId,
    since: Duration,
    /// The same for all locks of the report.
    pub(super) members: BTreeMap<LockId, Duration>,
    /// The time of the check that has found it.
    pub(super) found: Duration,
}

pub(super) struct Causes {
    limit: Duration,
    /// The causes that will be busy unless they get stuck.
    undecided: BTreeMap<LockId, Cause>,
    /// The locks of the causes so far, and those behind them.
    explained: HashMap<LockId, Explained>,
}

/// The waits for a lock that need no further report, unless the lock is stuck.
struct Explained {
    /// They begin up to this time.
    until: Duration,
    /// The lines of the lock's holders and waiters. A lock that has none of them may be another one
    /// at the same address.
    lines: BTreeSet<Site>,
}

/// A busy lock has no further report for this long, even if its holders have other lines.
const BUSY_PAUSE: Duration = Duration::from_secs(60);

impl Causes {
    pub(super) fn new(limit: Duration) -> Self {
        Self { limit, undecided: BTreeMap::new(), explained: HashMap::new() }
    }

    /// Returns the deadlocks, then the stuck locks, and then the busy ones.
    pub(super) fn find(&mut self, view: &View) -> Vec<Cause> {
        self.explained.retain(|id, it| it.until > view.now || view.locks.contains_key(id));
        let (undecided, mut causes): (Vec<_>, _) =
            self.trace(view).into_iter().partition(|it| it.report.finding == Finding::Busy);
        causes.sort_by_key(|cause| (cause.report.finding != Finding::Deadlock, cause.since));
        for cause in &causes {
            for id in cause.members.keys() {
                self.undecided.remove(id);
            }
            self.explain(cause, view.now);
        }
        for cause in mem::take(&mut self.undecided).into_values() {
            if view.locks.get(&cause.lock).is_some_and(|lock| lock.since == cause.since) {
                self.undecided.insert(cause.lock, cause);
            } else {
                self.explain(&cause, view.now + BUSY_PAUSE);
                causes.push(cause);
            }
        }
        for cause in undecided {
            let is_paused =
                self.explained_until(&view.locks[&cause.lock]).is_some_and(|it| it > view.now);
            let has_stuck_lock = cause.members.keys().any(|id| view.locks[id].stuck.is_some());
            if !is_paused || has_stuck_lock {
                self.undecided.insert(cause.lock, cause);
            }
        }
        causes
    }

    fn explain(&mut self, cause: &Cause, until: Duration) {
        for lock in cause.report.cause.iter().chain(&cause.report.behind) {
            let lines = BTreeSet::new();
            let explained = self.explained.entry(lock.id).or_insert(Explained { until, lines });
            explained.until = until;
            explained.lines.extend(lines_of(lock));
        }
    }

    /// Returns the time up to which a wait for `lock` that begins needs no further report.
    fn explained_until(&self, lock: &Wanted) -> Option<Duration> {
        let explained = self.explained.get(&lock.state.id)?;
        lines_of(&lock.state).any(|line| explained.lines.contains(line)).then_some(explained.until)
    }

    /// Returns the cause of each lock that is stuck or has a long wait, with all locks behind it.
    fn trace(&self, view: &View) -> Vec<Cause> {
        if !view.locks.values().any(|lock| self.has_trouble(lock)) {
            return Vec::new();
        }
        let mut causes: Vec<_> =
            view.deadlocks.iter().map(|it| self.deadlock(view, &it.locks)).collect();
        let mut reached = BTreeSet::new();
        // For each lock so far, the index of its cause.
        let mut indices = HashMap::new();
        for (index, cause) in causes.iter().enumerate() {
            indices.extend(cause.report.cause.iter().map(|lock| (lock.id, index)));
        }
        for start in view.locks.values() {
            let mut path: Vec<&Wanted> = Vec::new();
            let mut lock = start;
            let index = loop {
                if let Some(index) = indices.get(&lock.state.id) {
                    break *index;
                }
                // A lock of this path has the index of the cause that the path is about to add.
                indices.insert(lock.state.id, causes.len());
                path.push(lock);
                lock = self.next(view, lock).unwrap_or(lock);
            };
            indices.extend(path.iter().map(|lock| (lock.state.id, index)));
            if let Some(end) = path.iter().position(|it| it.state.id == lock.state.id) {
                causes.push(self.stall(view, &path.split_off(end)));
            }
            causes[index].members.extend(path.iter().map(|lock| (lock.state.id, lock.since)));
            causes[index].report.behind.extend(path.iter().rev().map(|lock| lock.state.clone()));
            if self.has_trouble(start) {
                reached.insert(index);
            }
        }
        let causes = causes.into_iter().enumerate();
        causes.filter(|(index, _)| reached.contains(index)).map(|(_, cause)| cause).collect()
    }

    fn has_trouble(&self, lock: &Wanted) -> bool {
        let explained = self.explained_until(lock);
        let mut long = lock.state.waiters.iter().filter(|waiter| waiter.waited >= self.limit);
        lock.stuck.is_some()
            || long.any(|it| explained.is_none_or(|until| Duration::from_nanos(it.since) > until))
    }

    /// Returns the lock that `lock` is behind.
    fn next<'a>(&self, view: &'a View, lock: &Wanted) -> Option<&'a Wanted> {
        let next_of = |holder: &Holder| {
            let Activity::Waits(id, _) = holder.activity else { return None };
            let next = view.locks.get(&id).filter(|_| id != lock.state.id)?;
            // A short wait for a lock that changes hands does not explain why a holder stays.
            let explains = holder.waited >= self.limit / 2 || next.stuck.is_some();
            let is_slow = || next.state.waiters.first().is_some_and(|it| it.waited >= self.limit);
            (explains || (lock.stuck.is_none() && is_slow())).then_some(next)
        };
        let holders = obstacles(&lock.state);
        let waiting: Vec<_> = holders.iter().copied().filter_map(next_of).collect();
        waiting.first().copied().filter(|_| waiting.len() * 2 > holders.len())
    }

    /// Returns the cause for the locks of a deadlock, with their other waiters behind it.
    fn deadlock(&self, view: &View, cycle: &[LockState]) -> Cause {
        let mut report = Report::new(Finding::Deadlock, self.limit, view.unrecorded);
        let mut members = BTreeMap::new();
        for lock in cycle {
            let Some(wanted) = view.locks.get(&lock.id) else { continue };
            members.insert(lock.id, wanted.since);
            let mut rest = LockState { holders: lock.holders.clone(), ..wanted.state.clone() };
            rest.waiters
                .retain(|waiter| lock.waiters.iter().all(|it| it.request != waiter.request));
            if !rest.waiters.is_empty() {
                report.behind.push(rest);
            }
        }
        report.cause = cycle.to_vec();
        Cause::new(report, members, view.now)
    }

    /// Returns the cause for one lock, or for a cycle that proves no deadlock.
    fn stall(&self, view: &View, locks: &[&Wanted]) -> Cause {
        let unchanged = locks.iter().filter_map(|lock| lock.stuck).min();
        let finding = unchanged.map_or(Finding::Busy, |unchanged| Finding::Stuck { unchanged });
        let mut report = Report::new(finding, self.limit, view.unrecorded);
        report.cause = locks.iter().map(|lock| lock.state.clone()).collect();
        let members = locks.iter().map(|lock| (lock.state.id, lock.since)).collect();
        Cause::new(report, members, view.now)
    }
}

impl Cause {
    fn new(report: Report, members: BTreeMap<LockId, Duration>, found: Duration) -> Self {
        let first =
            members.iter().map(|(lock, since)| (*lock, *since)).min_by_key(|(_, since)| *since);
        let (lock, since) = first.unwrap_or((report.cause[0].id, Duration::ZERO));
        Self { report, lock, since, members, found }
    }
}

fn lines_of(lock: &LockState) -> impl Iterator<Item = Site> {
    let holders = lock.holders.iter().map(|holder| holder.request.location);
    holders.chain(lock.waiters.iter().map(|waiter| waiter.request.location))
}
