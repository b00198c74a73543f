//! Decides how long a waiter spins, and defines macros for statics. This module is for a real
//! machine, as opposed to a model checker.

use core::cell::Cell;
use core::ops::Range;
use std::time::{Duration, Instant};

#[cfg(unix)]
use crate::waiters::GENERATIONS;

/// How often a waiter checks the lock before it sleeps, in stages 9 to 11 of the ladder (this
/// crate's series of mutexes). These checks take no longer than going to sleep and waking up. std's
/// mutex makes the same number of checks.
pub(crate) const SPINS: Range<u32> = 0..100;

/// How often a waiter yields its processor before it sleeps, in stage 7 of the ladder and in the
/// reader-writer lock. The number is large enough to let a preempted owner run again.
pub(crate) const YIELDS: Range<u32> = 0..4;

/// Yields the processor: see [`YIELDS`].
pub(crate) use lockset_sync::yield_now as step_aside;

/// How many lists the parking table has (stage 10 of the ladder). With this many lists, if a few
/// dozen locks are contended, most of these locks have a list to themselves.
pub(crate) const BUCKETS: usize = 64;

/// A static list of locks: `global!(static NAME: [Lock; N] = [...])`.
macro_rules! global {
    (static $name:ident: $list:ty = $initial:expr) => {
        static $name: $list = $initial;
    };
}
pub(crate) use global;

/// A thread-local value: `local!(static NAME: Type = initial)`.
macro_rules! local {
    ($(#[$doc:meta])* static $name:ident: $type:ty = $initial:expr) => {
        std::thread_local! {
            $(#[$doc])*
            static $name: $type = const { $initial };
        }
    };
}
pub(crate) use local;

/// Returns the *generation* of this process, a number below [`GENERATIONS`]. If a forked child
/// inherits a lock for which threads waited, the child has another number than those threads had.
#[cfg(unix)]
pub(crate) fn generation() -> u32 {
    use core::sync::atomic::{AtomicU32, Ordering::Relaxed};

    /// The id of the latest process that asked, and its generation in the lowest bits.
    static LATEST: AtomicU32 = AtomicU32::new(0);

    // A handler of `pthread_atfork` would save this system call. But the program's own handlers
    // might lock a mutex before that handler has run.
    let process = std::process::id().wrapping_mul(GENERATIONS);
    let is_inherited = |latest: u32| latest - latest % GENERATIONS != process;
    let next = |latest: u32| process + latest.wrapping_add(1) % GENERATIONS;
    // Relaxed, both: the value changes once in each process, and publishes no other data.
    match LATEST.try_update(Relaxed, Relaxed, |latest| is_inherited(latest).then(|| next(latest))) {
        Ok(inherited) => next(inherited) % GENERATIONS,
        Err(own) => own % GENERATIONS,
    }
}

/// Returns 0, because this system cannot fork.
#[cfg(not(unix))]
pub(crate) fn generation() -> u32 {
    0
}

/// What a thread has learned from its latest waits for one lock. A lock has no room for this, so it
/// is kept in a thread-local. The thread forgets it when it waits for another lock, or has not had
/// to wait for [`STREAK`].
#[derive(Clone, Copy)]
pub(crate) struct History {
    /// The address of the lock. It is only compared.
    lock: usize,
    /// When the thread last had to wait.
    last: Instant,
    /// Since when the thread has used the contended lock without yielding its processor.
    slice_began: Instant,
    /// For how many more waits the lock counts as hot.
    hot_waits: u32,
}

/// How long a thread uses a contended lock before it yields its processor.
///
/// If threads outnumber processors, the running threads can pass the lock between themselves until
/// the scheduler's next tick, milliseconds later. The other threads, and even a waiter that was
/// woken, do not run until then. A yield takes about a microsecond, a small part of this time.
const SLICE: Duration = Duration::from_micros(40);
/// The longest time between two waits of a thread that uses a contended lock. A thread that waits
/// less often has no slices, since a yield may lose the processor for a whole tick.
const STREAK: Duration = Duration::from_micros(100);
/// For how many waits a lock counts as hot. A thread that stays away from a hot lock rarely sees
/// new evidence, so the old evidence has to last.
const HOT_WAITS: u32 = 32;

local!(
    static HISTORY: Cell<Option<History>> = Cell::new(None)
);

impl History {
    /// Returns the thread's history with the lock at this address, for a wait that begins now.
    pub(crate) fn recall(lock: usize) -> Self {
        Self::continued(HISTORY.try_with(Cell::get).unwrap_or(None), lock, Instant::now())
    }

    fn continued(before: Option<Self>, lock: usize, now: Instant) -> Self {
        match before {
            Some(before) if before.lock == lock && now - before.last < STREAK => {
                Self { last: now, hot_waits: before.hot_waits.saturating_sub(1), ..before }
            }
            _ => Self { lock, last: now, slice_began: now, hot_waits: 0 },
        }
    }

    /// Returns whether the thread has used the contended lock for a whole [`SLICE`].
    pub(crate) fn is_slice_over(&self) -> bool {
        self.last - self.slice_began > SLICE
    }

    /// Yields the processor, and begins a new slice.
    pub(crate) fn end_slice(&mut self) {
        step_aside();
        self.resume();
        self.slice_began = self.last;
    }

    /// Records that a long wait ends now. Its time does not count as a time without waits.
    pub(crate) fn resume(&mut self) {
        self.last = Instant::now();
    }

    /// Returns whether other threads take the lock again as soon as they have unlocked it.
    pub(crate) fn is_hot(&self) -> bool {
        self.hot_waits > 0
    }

    pub(crate) fn heat(&mut self) {
        self.hot_waits = HOT_WAITS;
    }

    pub(crate) fn cool(&mut self) {
        self.hot_waits = 0;
    }

    /// Stores the history for the thread's next wait.
    pub(crate) fn keep(self) {
        // A thread that is ending has no thread-locals any more, but may still wait.
        let _ = HISTORY.try_with(|history| history.set(Some(self)));
    }
}

#[cfg(test)]
mod tests {
    use std::iter;

    use super::*;

    const LOCK: usize = 8;

    /// Returns the histories of the waits that follow `first`, at intervals of `gap`.
    fn waits(first: History, gap: Duration) -> impl Iterator<Item = History> {
        let next =
            move |before: &History| History::continued(Some(*before), LOCK, before.last + gap);
        iter::successors(Some(first), move |before| Some(next(before))).take(1_000)
    }

    fn first_wait() -> History {
        History::continued(None, LOCK, Instant::now())
    }

    #[test]
    fn only_a_thread_that_waits_often_has_to_yield() {
        let first_yield = |gap| waits(first_wait(), gap).position(|wait| wait.is_slice_over());
        assert_eq!(first_yield(SLICE / 10), Some(11));
        assert_eq!(first_yield(STREAK), None);
    }

    #[test]
    fn a_lock_is_hot_for_a_limited_number_of_close_waits() {
        let mut hot = first_wait();
        assert!(!hot.is_hot());
        hot.heat();
        let hot_waits = |gap| waits(hot, gap).filter(History::is_hot).count();
        assert_eq!(hot_waits(SLICE), HOT_WAITS as usize);
        assert_eq!(hot_waits(STREAK), 1);
        assert!(!History::continued(Some(hot), 2 * LOCK, hot.last).is_hot(), "another lock is hot");
    }
}
