//! Condition variables: waiting for a change that another thread makes under the same mutex.

use core::marker::PhantomData;
use core::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::time::{Duration, Instant};

use lock_api::RawCondvarTimed;

use crate::mutex::RawMutex;
use crate::policy::{Bounded, Policy};
use crate::sync::{Address, Waited, Word, recording};

/// The state behind [`Condvar`](crate::Condvar), in 8 bytes, for mutexes with the policy `P`.
///
/// A waiter reads `sequence`, counts itself in `waiters`, unlocks the mutex, and sleeps while
/// `sequence` is unchanged. A notification takes one waiter or all of them from the count, changes
/// `sequence`, and wakes as many sleepers. If the count is 0, it makes no system call. For example,
/// if a producer queues ten items before the only consumer has woken up, only the first
/// notification makes a system call.
///
/// A notifier often holds the mutex. If `notify_all` woke all sleepers at once, they would find the
/// mutex locked, and fall asleep a second time. So on Linux it moves the sleepers to the address of
/// `waiters`, and wakes only one. That waiter wakes the others before it locks the mutex. If it has
/// a low priority, it may delay them. So the notifier itself also wakes those that have a deadline.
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
/// - A notified waiter that finds the mutex locked sleeps once before it reserves the mutex, so
///   that the notifier can go on. From then on, the policy treats it like any other waiter. So on
///   Linux, it does not starve at a [`Mutex`](crate::Mutex).
/// - Waiters may use different mutexes, although that is seldom useful.
/// - A waiter writes nothing to the condition variable after it has unlocked the mutex. Even so, as
///   with std's, unsafe code must not free a condition variable before each wait on it has ended: a
///   waiter that is not asleep yet still compares `sequence`, and might sleep forever. A waiter may
///   free it, if all notifiers hold the mutex.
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
///    notifier lowers the count, then changes `sequence`, then wakes. So each waiter that the
///    notifier has seen in the count is in one of three states: it is asleep, it is about to see
///    that `sequence` has changed, or it is already awake again.
/// 2. Only notifiers lower the count, and they send a wake-up for each waiter that they remove.
///    Windows may waste such a wake-up on a waiter that is leaving anyway, and then the count is
///    too low. So the notifier that lowers the count to 0 wakes all sleepers, and the count is
///    never 0 while a waiter needs a notification.
/// 3. A waiter that times out or wakes spuriously stays in the count. So each wait may cost one
///    later notification a system call.
/// 4. A notifier that moves sleepers wakes one of them, and every waiter wakes all moved sleepers
///    after its sleep. So none of them is forgotten.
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
/// counting of waiters and its proof are our own.
#[derive(Debug)]
pub struct RawCondvar<P: Policy = Bounded> {
    sequence: Word,
    /// How many waiters no notification has taken from this count yet.
    waiters: Word,
    policy: PhantomData<fn(P)>,
}

// SAFETY: A waiter counts itself with the mutex locked. So a notification after the unlock finds
// the waiter in the count, and wakes that waiter or another waiter (invariant 1). `wait` locks the
// mutex again before it returns, and stores the new `Guard` in `guard`. Nothing unwinds between the
// unlock and that store.
unsafe impl<P: Policy> lock_api::RawCondvar for RawCondvar<P> {
    const INIT: Self =
        Self { sequence: Word::for_waiting(0), waiters: Word::new(0), policy: PhantomData };

    type RawMutex = RawMutex<P>;

    // SAFETY: as `sleep`, which has the same contract.
    unsafe fn wait(&self, mutex: &RawMutex<P>, guard: &mut P::Guard) {
        // SAFETY: the caller holds the mutex, and `guard` is its guard.
        unsafe { self.sleep(mutex, guard, None) };
    }

    #[inline]
    fn notify_one(&self) -> bool {
        if let Some(count) = self.remove_waiters(1) {
            // See invariant 2.
            let sleepers = if count == 1 { u32::MAX } else { 1 };
            self.advance().wake(sleepers);
        }
        false
    }

    #[inline]
    fn notify_all(&self) -> usize {
        if let Some(count) = self.remove_waiters(u32::MAX) {
            let moved = self.waiters.address();
            let sleepers = self.advance();
            if count > 1 && sleepers.move_sleepers(&moved) {
                moved.wake(1);
                moved.wake_timed_sleepers();
            } else {
                sleepers.wake(u32::MAX);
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
        let caller = recording::suspend_hold(mutex);
        // Relaxed: the Release increment below orders this load.
        let seen = self.sequence.load(Relaxed);
        // Release: see the notes on the type.
        if self.waiters.fetch_add(1, Release) >= MOST {
            // Relaxed, both: this only removes waiters that have left.
            let _ = self.waiters.try_update(Relaxed, Relaxed, |count| Some(count.min(MOST)));
        }
        let moved = self.waiters.address();
        // SAFETY: the caller holds the mutex, and its `guard` is replaced below.
        unsafe { mutex.unlock_unrecorded() };
        let waited = caller.record_idle(mutex, || self.sequence.wait(seen, deadline));
        moved.wake_moved_sleepers();
        *guard = mutex.lock_after_wake_up(caller);
        waited
    }

    /// Takes up to `most` waiters from the count. Returns the old count, or `None` if that is 0.
    #[inline]
    fn remove_waiters(&self, most: u32) -> Option<u32> {
        let remove = |count: u32| (count > 0).then(|| count.saturating_sub(most));
        // Acquire: see the notes on the type. Relaxed: a failed attempt learns only the value.
        self.waiters.try_update(Acquire, Relaxed, remove).ok()
    }

    /// Changes `sequence`, and returns the address of its sleepers.
    fn advance(&self) -> Address {
        let address = self.sequence.address();
        // Relaxed: see the notes on the type.
        self.sequence.fetch_add(1, Relaxed);
        address
    }
}

/// The limit of the count, which would otherwise overflow if waits keep timing out. No system has
/// that many threads.
const MOST: u32 = 1 << 30;

#[cfg(test)]
mod tests {
    use lock_api::{RawCondvar as _, RawMutex as _};

    use super::*;
    use crate::Bounded;

    #[test]
    fn the_count_does_not_overflow_however_many_waits_time_out() {
        let mutex = RawMutex::<Bounded>::INIT;
        let condvar = RawCondvar { waiters: Word::new(MOST - 1), ..RawCondvar::INIT };
        let mut guard = mutex.lock();
        for _ in 0..3 {
            // SAFETY: this thread holds the mutex, and `guard` is its guard.
            unsafe { condvar.wait_until(&mutex, &mut guard, &Instant::now()) };
            // Relaxed: there is one thread.
            assert_eq!(condvar.waiters.load(Relaxed), MOST);
        }
    }
}
