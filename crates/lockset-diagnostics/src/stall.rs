//! Reports each wait that lasts too long, once.

use core::sync::atomic::{AtomicU64, Ordering::Relaxed};
use core::time::Duration;
use std::collections::HashMap;
use std::panic::{AssertUnwindSafe, catch_unwind};

use crate::{LockId, LockState, Request, Snapshot, Waiter, snapshot, system};

/// Reports on stderr each wait for a lock that lasts for `limit`, as `LOCKSET_STALL` does.
///
/// ```
/// lockset::diagnostics::report_stalls(std::time::Duration::from_secs(5));
/// ```
///
/// [`on_stall`] has the details.
pub fn report_stalls(limit: Duration) {
    on_stall(limit, |stall| system::say(stall));
}

/// Calls `handler` for the waits that last for `limit`, until the program ends.
///
/// Each wait is reported once, and once more if it later becomes part of a deadlock. A report is
/// late by up to a quarter of `limit`, kept between 5 ms and 1 s. A thread that waits on a `Condvar`
/// is not reported.
///
/// The call replaces an earlier one, and `LOCKSET_STALL`. The handler runs on a thread of its own,
/// and must not need a lock that may be stuck. If it panics, later stalls are still reported. If
/// that thread cannot start, a message on stderr says so.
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
pub fn on_stall(limit: Duration, mut handler: impl FnMut(&Stall) + Send + 'static) {
    static CALLS: AtomicU64 = AtomicU64::new(0);
    // Relaxed, both: the count only tells an earlier thread to end.
    let call = CALLS.fetch_add(1, Relaxed) + 1;
    let is_latest = move || CALLS.load(Relaxed) == call;
    let period = (limit / 4).clamp(Duration::from_millis(5), Duration::from_secs(1));
    let started = system::spawn("lockset-stall", move || {
        let mut watch = Watch { limit, reported: HashMap::new() };
        while is_latest() {
            for stall in watch.new_stalls(snapshot()) {
                // The panic hook has shown the panic.
                let _ = catch_unwind(AssertUnwindSafe(|| handler(&stall)));
            }
            system::pause(period);
        }
    });
    if let Err(error) = started {
        system::say(format_args!("stalls are not reported: {error}"));
    }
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
        let Snapshot { locks, deadlocks, unrecorded } = snapshot;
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
