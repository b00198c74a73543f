//! Reports each wait that lasts too long, once.

use core::time::Duration;
use std::collections::{BTreeSet, HashMap};

use crate::record::pages::Scope;
use crate::{LockId, LockState, Request, Snapshot, Waiter, snapshot, watcher};

/// Calls `handler` for the waits that last for `limit`, until the program ends.
///
/// Each wait is reported once, and once more if it later becomes part of a deadlock. A report is
/// late by up to a quarter of `limit`, kept between 5 ms and 1 s. A thread that waits on a `Condvar`
/// is not reported, nor is a waiter that gives up early. [`on_report`](crate::on_report) finds
/// stuck locks even then, and has one report for each cause.
///
/// The call replaces an earlier one, `on_report`, and `LOCKSET_STALL`. The handler runs on a thread
/// of its own, and must not need a lock that may be stuck. If it panics, later stalls are still
/// reported. If that thread cannot start, a message on stderr says so.
///
/// ```
/// use std::time::Duration;
///
/// lockset::diagnostics::on_stall(Duration::from_secs(5), |stall| {
///     eprintln!("{stall}");
///     if stall.is_deadlock {
///         std::process::abort();
///     }
/// });
/// ```
pub fn on_stall(limit: Duration, handler: impl FnMut(&Stall) + Send + 'static) {
    let mut watch = Watch { limit, reported: HashMap::new() };
    let check = move || {
        let scope = Scope::Wanted { locks: BTreeSet::new(), permits: usize::MAX };
        (watch.new_stalls(snapshot::take(scope)), watcher::period(limit))
    };
    watcher::start(check, handler);
}

/// Waits that have lasted too long. Its `Display` is a report for people.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Stall {
    /// Whether the waits form a [`Deadlock`](crate::Deadlock).
    pub is_deadlock: bool,
    /// The locks of the deadlock. Otherwise one lock, with all its holders, and with those waiters
    /// that have just reached the limit.
    pub locks: Vec<LockState>,
    /// The limit that was reached.
    pub limit: Duration,
    /// As [`Snapshot::unrecorded`].
    pub unrecorded: u64,
}

struct Watch {
    limit: Duration,
    /// The reported waits that are still going on.
    reported: HashMap<WaitId, Reported>,
}

type WaitId = (LockId, Request, u64);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Reported {
    AsStall,
    AsDeadlock,
}

impl Watch {
    fn new_stalls(&mut self, snapshot: Snapshot) -> Vec<Stall> {
        let Snapshot { locks, deadlocks, unrecorded, .. } = snapshot;
        let limit = self.limit;
        let lasting = waits(&locks).filter_map(|(id, _)| self.reported.remove_entry(&id));
        self.reported = lasting.collect();

        let mut stalls = Vec::new();
        for locks in deadlocks.into_iter().map(|deadlock| deadlock.locks) {
            let is_new = |(id, _)| self.reported.get(&id) != Some(&Reported::AsDeadlock);
            if waits(&locks).any(|(_, waited)| waited >= limit) && waits(&locks).all(is_new) {
                self.reported.extend(waits(&locks).map(|(id, _)| (id, Reported::AsDeadlock)));
                stalls.push(Stall { is_deadlock: true, locks, limit, unrecorded });
            }
        }
        for mut lock in locks {
            let is_new = |waiter: &Waiter| !self.reported.contains_key(&id(lock.id, waiter));
            lock.waiters.retain(|waiter| waiter.waited >= limit && is_new(waiter));
            if !lock.waiters.is_empty() {
                let locks = vec![lock];
                self.reported.extend(waits(&locks).map(|(id, _)| (id, Reported::AsStall)));
                stalls.push(Stall { is_deadlock: false, locks, limit, unrecorded });
            }
        }
        stalls
    }
}

fn waits(locks: &[LockState]) -> impl Iterator<Item = (WaitId, Duration)> {
    locks.iter().flat_map(|lock| lock.waiters.iter().map(|it| (id(lock.id, it), it.waited)))
}

fn id(lock: LockId, waiter: &Waiter) -> WaitId {
    (lock, waiter.request.clone(), waiter.since)
}
