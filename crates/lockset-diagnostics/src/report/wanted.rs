//! Follows each lock that has waiters from one check to the next, and tells whether it is stuck.
//!
//! A lock is *stuck* if it has a waiter now, and had one behind the same holders at least the limit
//! ago. A waiter that has given up since the previous check counts too.

use core::mem;
use core::time::Duration;
use std::collections::{BTreeMap, HashMap};

use crate::record::ended::{self, Ended};
use crate::record::entry::now;
use crate::record::pages::Scope;
use crate::record::progress;
use crate::snapshot::{self, Snapshot};
use crate::{Deadlock, Holder, Kind, LockId, LockState, Mode, Waiter};

/// What one check has found. Its times are values of [`now`], as durations.
pub(super) struct View {
    pub(super) now: Duration,
    pub(super) locks: BTreeMap<LockId, Wanted>,
    pub(super) deadlocks: Vec<Deadlock>,
    pub(super) idle: Vec<Waiter>,
    pub(super) unrecorded: u64,
}

/// A lock that has waiters.
pub(super) struct Wanted {
    pub(super) state: LockState,
    /// Since when its present holders have kept waiters out.
    pub(super) since: Duration,
    /// If the lock is stuck, for how long these holders have not changed.
    pub(super) stuck: Option<Duration>,
}

pub(super) struct History {
    limit: Duration,
    locks: HashMap<LockId, Earlier>,
}

/// What the checks so far have seen of a lock.
struct Earlier {
    /// As in [`Wanted`].
    since: Duration,
    /// When the lock had its latest waiter.
    latest: Duration,
    holders: usize,
}

/// A lock that had no waiter for this long is forgotten. It may not exist any more.
const MEMORY: Duration = Duration::from_secs(600);

/// Further holders of a semaphore at one line would tell nothing new.
const MOST_PERMITS: usize = 4_096;

impl History {
    pub(super) fn new(limit: Duration) -> Self {
        Self { limit, locks: HashMap::new() }
    }

    pub(super) fn look(&mut self) -> View {
        let ended = ended::take_all();
        let known = ended.iter().map(|it| it.wait.lock()).chain(self.locks.keys().copied());
        let locks = known.clone().map(|id| id.address).collect();
        let scope = Scope::Wanted { locks, permits: MOST_PERMITS };
        let now = now();
        let Snapshot { locks, deadlocks, idle, unrecorded } = snapshot::take(scope, now);
        // A semaphore whose permits are forgotten has no record between two waits.
        let mut states: BTreeMap<_, _> = known.map(|id| (id, LockState::unused(id))).collect();
        states.extend(locks.into_iter().map(|lock| (lock.id, lock)));
        for ended in ended {
            states.entry(ended.wait.lock()).and_modify(|lock| add_if_given_up(lock, &ended));
        }
        let now = Duration::from_nanos(now);
        let mut before = mem::take(&mut self.locks);
        let judged = states.into_values().filter_map(|state| {
            let earlier = before.remove(&state.id);
            Some((state.id, self.judge(state, earlier, now)?))
        });
        View { now, locks: judged.collect(), deadlocks, idle, unrecorded }
    }

    /// Returns whether the holders of a lock are still those that have kept waiters out `since`.
    pub(super) fn is_unchanged(&self, lock: LockId, since: Duration) -> bool {
        self.locks.get(&lock).is_some_and(|earlier| earlier.since == since)
    }

    /// Remembers the lock, and returns it if it has waiters.
    fn judge(
        &mut self,
        mut state: LockState,
        earlier: Option<Earlier>,
        now: Duration,
    ) -> Option<Wanted> {
        let id = state.id;
        let holders = state.holders.len();
        if id.kind == Kind::Semaphore && earlier.as_ref().is_some_and(|it| it.holders != holders) {
            progress::record_change(id.address);
        }
        let Some(unchanged_since) = unchanged_since(&state).map(Duration::from_nanos) else {
            // Without a holder on record, nothing shows that the lock stays in the same hands.
            return (!state.waiters.is_empty()).then_some(Wanted {
                state,
                since: now,
                stuck: None,
            });
        };
        let earlier = earlier.filter(|it| unchanged_since <= it.since);
        let Some(began) = state.waiters.iter().map(|waiter| waiter.since).min() else {
            let recent = earlier.filter(|it| now - it.latest < MEMORY);
            self.locks.extend(recent.map(|it| (id, it)));
            return None;
        };
        let since = earlier.map_or(unchanged_since.max(Duration::from_nanos(began)), |it| it.since);
        self.locks.insert(id, Earlier { since, latest: now, holders });
        let is_old = |time| now.checked_sub(time).is_some_and(|age| age >= self.limit);
        if is_old(since) && id.kind != Kind::Semaphore {
            // Readers that come and go are not the cause.
            state.holders.retain(|holder| is_old(Duration::from_nanos(holder.since)));
            state.holders.sort_by_key(|holder| holder.since);
        }
        Some(Wanted { state, since, stuck: is_old(since).then(|| now - unchanged_since) })
    }
}

/// Returns the holders that keep the waiters of `lock` out. For a semaphore, these are all of them.
pub(crate) fn obstacles(lock: &LockState) -> Vec<&Holder> {
    let holders = lock.holders.iter();
    if lock.id.kind == Kind::Semaphore || lock.waiters.is_empty() {
        return holders.collect();
    }
    if holders.clone().any(|holder| holder.request.mode == Mode::Exclusive) {
        // An older holder has just left, or is a leaked guard of an earlier lock at this address.
        return holders.max_by_key(|holder| holder.since).into_iter().collect();
    }
    let is_wanted = |mode: &Mode| lock.waiters.iter().any(|waiter| waiter.request.mode == *mode);
    let wanted: Vec<_> = Mode::ALL.into_iter().filter(is_wanted).collect();
    holders.filter(|it| wanted.iter().any(|mode| mode.waits_for(it.request.mode))).collect()
}

/// Returns since when a waiter could not have acquired `lock`. One reader that stays is enough to
/// keep a writer out.
fn unchanged_since(lock: &LockState) -> Option<u64> {
    match lock.id.kind {
        Kind::Semaphore => Some(progress::unchanged_since(lock.id.address)),
        _ => obstacles(lock).iter().map(|holder| holder.since).min(),
    }
}

/// Adds the waiter of an ended wait, unless it may have acquired the lock, or its line still waits.
fn add_if_given_up(lock: &mut LockState, ended: &Ended) {
    let waiter = Waiter { has_given_up: true, ..ended.wait.waiter(ended.at) };
    let kept_out = |holder: &Holder| {
        holder.since <= ended.at && waiter.request.mode.waits_for(holder.request.mode)
    };
    // The waiter of a semaphore leaves a copy only if it gives up.
    let has_given_up = lock.id.kind == Kind::Semaphore || lock.holders.iter().any(kept_out);
    let has_own_line = lock.waiters.iter().all(|it| it.request.location != waiter.request.location);
    if has_given_up && has_own_line {
        lock.waiters.push(waiter);
    }
}
