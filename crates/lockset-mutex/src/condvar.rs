//! Condition variables: waiting for a change that another thread makes under the same mutex.

use core::marker::PhantomData;
use core::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::time::{Duration, Instant};

use lock_api::{RawCondvarTimed, RawMutex as _};

use crate::mutex::RawMutex;
use crate::policy::{GuardMarker, Policy};
use crate::sync::{Waited, Word};

/// The state behind [`Condvar`](crate::Condvar), in 8 bytes, for mutexes with the policy `P`.
///
/// A waiter reads `sequence`, unlocks the mutex, and sleeps while `sequence` is unchanged. A
/// notification changes `sequence` and wakes sleepers. `waiters` counts the waiters, and how many
/// of them are *due*. A waiter is due if it will wake up without another notification. A
/// notification makes a system call only if some waiter is not due yet. For example, if a producer
/// queues ten items before the only consumer has woken up, only the first notification makes a
/// system call.
///
/// A notifier often holds the mutex. If `notify_all` woke all sleepers at once, they would find the
/// mutex locked, and fall asleep a second time. So on Linux it moves the sleepers to the word
/// `waiters`, and wakes only one. That waiter wakes the others before it locks the mutex.
///
/// # Guarantees
///
/// - `notify_one` wakes one of the threads that are waiting already, and `notify_all` wakes all of
///   them. A thread is waiting once it has unlocked the mutex. A notification is not remembered for
///   later waiters.
/// - A wait may end spuriously, so wait in a loop, as `wait_while` does.
/// - The number of woken threads is not reported: [`notify_one`](lock_api::RawCondvar::notify_one)
///   returns `false`, and [`notify_all`](lock_api::RawCondvar::notify_all) returns 0.
/// - A timed wait reports a timeout only after its deadline has passed. A wait that reports a
///   timeout has not consumed a wake-up that another waiter could have used. A waiter that was
///   woken in time reports no timeout, even if it got the mutex back after the deadline.
/// - A waiter that arrives after a notification does not take the wake-up meant for an earlier
///   waiter, as long as the system wakes threads in the order in which they went to sleep. Linux
///   does so among threads of equal priority. If you notify with the mutex locked, later waiters
///   cannot go to sleep before the wake-up, so the order does not matter.
/// - Waiters may use different mutexes, although that is seldom useful.
///
/// # When not to use it
///
/// If waiters wait for different conditions, one notification may wake the wrong waiter: use one
/// condition variable for each condition, or notify all. To limit how many threads proceed, use a
/// semaphore.
///
/// # Invariants
///
/// 1. A waiter reads `sequence`, then counts itself, then unlocks the mutex, then sleeps. A
///    notifier updates the count, then changes `sequence`, then wakes. So each waiter that the
///    notifier has seen in the count is in one of three states: it is asleep, it is about to see
///    that `sequence` has changed, or it is already awake again.
/// 2. The count of due waiters is never higher than the number of waiters that will leave their
///    wait without another notification. Each increment of that count is followed by a wake-up. The
///    wake-up goes to a waiter that is not yet leaving, if there is one. Every waiter that leaves
///    decrements the count, whether it was due or not. So the count may be too low, which costs a
///    system call.
/// 3. So if all waiters are due, a notification has nothing to do.
/// 4. A notifier moves sleepers, then sets the flag `MOVED`, then wakes one of them. A waiter that
///    leaves clears the flag. If it was set, that waiter then wakes all moved sleepers. So none of
///    them is forgotten, and no later waiter is woken with them.
///
/// `sequence` wraps around. A waiter could miss a notification only if `sequence` changed exactly
/// 2³² times between the waiter's read and its sleep. Each change comes with a system call, so that
/// would take many minutes.
///
/// # Notes about memory ordering
///
/// The mutex alone makes one thread's changes visible to the next. If a notifier locks the mutex
/// after a waiter has unlocked it, the mutex also ensures that the notifier sees that waiter in the
/// count. So nearly everything is Relaxed. The exception is one happens-before edge, which is
/// needed by notifiers that do not hold the mutex. If such a notifier sees a waiter in the count,
/// the waiter's earlier read of `sequence` must not see the notifier's change (invariant 1). The
/// waiter's increment is the Release half, and the notifier's update of the count is the Acquire
/// half.
///
/// # Sources
///
/// Sleeping on a sequence number: U. Drepper, *Futexes Are Tricky* (2005), and Rust's standard
/// library. futex(2) promises that one waiter does not receive both a timeout and a wake-up. The
/// counting of due waiters and its proof are our own.
#[derive(Debug)]
pub struct RawCondvar<P: Policy> {
    sequence: Word,
    /// How many threads wait, and how many of them are due:
    ///
    /// ```text
    ///  31                 10   9    8     0
    /// +---------------------+-----+--------+
    /// |       WAITERS       |MOVED|  DUE   |
    /// +---------------------+-----+--------+
    /// ```
    ///
    /// [`owe_one`], [`owe_all`] and [`leave`] are the transitions of this word: pure functions from
    /// one value to the next, without atomics. They return `None` if there is nothing to do.
    waiters: Word,
    policy: PhantomData<fn(P)>,
}

// SAFETY: A waiter counts itself with the mutex locked. So a notification after the unlock finds
// the waiter in the count, and wakes that waiter or another waiter (invariant 1). `wait` locks the
// mutex again before it returns, and stores the new `Guard` in `guard`. Nothing unwinds between the
// unlock and that store.
unsafe impl<P: Policy> lock_api::RawCondvar for RawCondvar<P> {
    const INIT: Self = Self { sequence: Word::new(0), waiters: Word::new(0), policy: PhantomData };

    type RawMutex = RawMutex<P>;

    // SAFETY: as `sleep`, which has the same contract.
    unsafe fn wait(&self, mutex: &RawMutex<P>, guard: &mut P::Guard) {
        // SAFETY: the caller holds the mutex, and `guard` is its guard.
        unsafe { self.sleep(mutex, guard, None) };
    }

    #[inline]
    fn notify_one(&self) -> bool {
        if self.change(owe_one).is_some() {
            // Relaxed: see the notes above.
            self.sequence.fetch_add(1, Relaxed);
            self.sequence.wake(1);
        }
        false
    }

    #[inline]
    fn notify_all(&self) -> usize {
        if let Some(before) = self.change(owe_all) {
            // Relaxed, both: see the notes above.
            self.sequence.fetch_add(1, Relaxed);
            if waiters(before) > 1 && self.sequence.move_sleepers(&self.waiters) {
                self.waiters.fetch_or(MOVED, Relaxed);
                self.waiters.wake(1);
            } else {
                self.sequence.wake(u32::MAX);
            }
        }
        0
    }
}

// SAFETY: As `RawCondvar` above. A deadline that the clock cannot represent means no deadline.
unsafe impl<P: Policy> RawCondvarTimed for RawCondvar<P> {
    fn checked_duration_to_instant(timeout: &Duration) -> Option<Instant> {
        Instant::now().checked_add(*timeout)
    }

    // SAFETY: as `sleep`, which has the same contract.
    unsafe fn wait_until(
        &self,
        mutex: &RawMutex<P>,
        guard: &mut P::Guard,
        deadline: &Instant,
    ) -> bool {
        // SAFETY: the caller holds the mutex, and `guard` is its guard.
        let waited = unsafe { self.sleep(mutex, guard, Some(*deadline)) };
        waited == Waited::TimedOut
    }
}

impl<P: Policy> RawCondvar<P> {
    /// Unlocks the mutex, sleeps until notified or until the deadline, and locks the mutex.
    ///
    /// # Safety
    ///
    /// The caller holds the mutex, and `guard` is the value that locking the mutex returned. The
    /// caller does not use the protected data before this function returns.
    unsafe fn sleep(
        &self,
        mutex: &RawMutex<P>,
        guard: &mut P::Guard,
        deadline: Option<Instant>,
    ) -> Waited {
        // Relaxed: the Release increment below orders this load.
        let seen = self.sequence.load(Relaxed);
        // Release: see the notes on the type.
        self.waiters.fetch_add(WAITER, Release);
        // SAFETY: the caller holds the mutex, and the caller's `guard` is consumed here.
        unsafe { mutex.unlock(core::mem::replace(guard, P::Guard::NEW)) };
        let waited = self.sequence.wait(seen, deadline);
        if self.change(leave).is_some_and(|before| before & MOVED != 0) {
            self.waiters.wake(u32::MAX);
        }
        *guard = mutex.lock_after_wake_up();
        waited
    }

    /// Applies `step` to `waiters`, and returns the old value; `None` if `step` had nothing to do.
    #[inline]
    fn change(&self, step: impl Fn(u32) -> Option<u32>) -> Option<u32> {
        // Relaxed, here and for a failed exchange: the value is only a starting point.
        let mut state = self.waiters.load(Relaxed);
        while let Some(next) = step(state) {
            // Acquire: needed when a waiter is counted as due; see the notes on the type.
            match self.waiters.compare_exchange_weak(state, next, Acquire, Relaxed) {
                Ok(_) => return Some(state),
                Err(newer) => state = newer,
            }
        }
        None
    }
}

/// What one waiting thread adds to `waiters`. There is room for 2²² - 1 waiters, and Linux cannot
/// have more threads.
const WAITER: u32 = 1 << 10;
/// Set while sleepers may have been moved to `waiters`: see invariant 4.
const MOVED: u32 = 1 << 9;
/// The most waiters that can be counted as due. If more waiters are due, notifications make system
/// calls that are not needed.
const MOST_DUE: u32 = MOVED - 1;

const fn waiters(state: u32) -> u32 {
    state / WAITER
}

const fn due(state: u32) -> u32 {
    state % MOVED
}

/// Counts one more waiter as due to wake; `None` if all are due, or if there are none.
fn owe_one(state: u32) -> Option<u32> {
    let is_counted = u32::from(due(state) < MOST_DUE);
    (due(state) < waiters(state)).then(|| state + is_counted)
}

/// Counts all waiters as due to wake; `None` if they are due already.
fn owe_all(state: u32) -> Option<u32> {
    let all = waiters(state);
    (due(state) < all).then(|| state - due(state) + all.min(MOST_DUE))
}

/// Decrements the count of waiters, regardless of why the wait ended. Also decrements the count of
/// due waiters, unless that count is zero, and clears `MOVED`.
fn leave(state: u32) -> Option<u32> {
    Some((state & !MOVED) - WAITER - u32::from(due(state) > 0))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    /// The most threads that wait at once.
    const THREADS: u32 = 4;

    /// The word `waiters`, together with the actual state of the threads that it counts.
    #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
    struct Situation {
        state: u32,
        waiting: u32,
        /// How many of the waiting threads will leave without another notification.
        certain: u32,
    }

    impl Situation {
        fn next(self) -> Vec<Self> {
            let Self { state, waiting, certain } = self;
            let mut next = Vec::new();
            if waiting < THREADS {
                next.push(Self { state: state + WAITER, waiting: waiting + 1, ..self });
            }
            // On `None`, a notifier does nothing, so every waiter must be certain to leave.
            match owe_one(state) {
                Some(state) => next.push(Self { state, certain: waiting.min(certain + 1), ..self }),
                None => assert_eq!(certain, waiting, "a notification is lost: {self:?}"),
            }
            match owe_all(state) {
                Some(state) => next.push(Self { state, certain: waiting, ..self }),
                None => assert_eq!(certain, waiting, "a notification is lost: {self:?}"),
            }
            let left =
                |certain| leave(state).map(|state| Self { state, waiting: waiting - 1, certain });
            if certain > 0 {
                next.extend(left(certain - 1));
            }
            // Any other waiter may leave too, after a timeout or a spurious wake-up.
            if certain < waiting {
                next.extend(left(certain));
            }
            next
        }
    }

    /// Walks through every state that a few waiters can reach.
    #[test]
    fn due_waiters_are_certain_to_leave() {
        let mut seen = BTreeSet::new();
        let mut new = vec![Situation { state: 0, waiting: 0, certain: 0 }];
        while let Some(situation) = new.pop() {
            if seen.insert(situation) {
                assert_eq!(waiters(situation.state), situation.waiting, "{situation:?}");
                assert!(due(situation.state) <= situation.certain, "{situation:?}");
                new.extend(situation.next());
            }
        }
        // The walk has reached every number of due waiters.
        let is_seen = |due| seen.iter().any(|situation| situation.state == THREADS * WAITER + due);
        assert!((0..=THREADS).all(is_seen));
    }

    #[test]
    fn due_waiters_are_not_notified_again() {
        assert_eq!(owe_one(0), None);
        assert_eq!(owe_all(0), None);
        let three = 3 * WAITER;
        assert_eq!([0, 1, 2, 3].map(|due| owe_one(three + due)), {
            [Some(three + 1), Some(three + 2), Some(three + 3), None]
        });
        assert_eq!([0, 1, 2, 3].map(|due| owe_all(three + due)), {
            [Some(three + 3), Some(three + 3), Some(three + 3), None]
        });
    }

    #[test]
    fn a_waiter_that_leaves_lowers_the_count_of_due_waiters() {
        assert_eq!(leave(3 * WAITER + 2), Some(2 * WAITER + 1));
        assert_eq!(leave(3 * WAITER), Some(2 * WAITER));
    }

    #[test]
    fn only_a_waiter_that_leaves_clears_the_flag_of_moved_sleepers() {
        let state = 3 * WAITER + MOVED + 1;
        assert_eq!(owe_one(state), Some(state + 1));
        assert_eq!(owe_all(state), Some(state + 2));
        assert_eq!(leave(state), Some(2 * WAITER));
    }

    #[test]
    fn waiters_beyond_the_largest_count_are_notified() {
        let many = (MOST_DUE + 2) * WAITER;
        assert_eq!(owe_all(many), Some(many + MOST_DUE));
        assert_eq!(owe_one(many + MOST_DUE - 1), Some(many + MOST_DUE));
        assert_eq!(owe_one(many + MOST_DUE), Some(many + MOST_DUE));
        assert_eq!(owe_all(many + MOST_DUE), Some(many + MOST_DUE));
    }

    #[test]
    fn there_is_room_for_all_threads() {
        let full = u32::MAX / WAITER * WAITER;
        assert_eq!(waiters(full) + 1, 1 << 22);
        assert_eq!(leave(full), Some(full - WAITER));
    }
}
