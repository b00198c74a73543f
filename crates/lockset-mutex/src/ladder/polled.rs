//! The adapter that puts the stages behind the traits of Lockset.

use std::time::{Duration, Instant};

use lock_api::{RawMutex, RawMutexTimed, RawRwLock, RawRwLockTimed};
use lockset_api::poll_until;

/// Adds timed waits to a raw lock, such as a stage of the ladder.
///
/// With them, a mutex is a [`Lock`](lockset_api::Lock), and a reader-writer lock is also a
/// [`SharedLock`](lockset_api::SharedLock).
///
/// ```
/// use lockset::Optional;
/// use lockset::mutex::ladder::{InTurn, Polled, Ticket};
/// use lockset::mutex::lock_api::{Mutex, RwLock};
/// use std::time::Duration;
///
/// fn is_free_soon<L: lockset::Lock>(lock: &L) -> Result<bool, L::Error> {
///     Ok(lock.try_lock_for(Duration::from_millis(5)).optional()?.is_some())
/// }
///
/// assert!(is_free_soon(&Mutex::<Polled<Ticket>, _>::new(0))?);
///
/// let prices = RwLock::<Polled<InTurn>, _>::new([3, 4]);
/// let _reader = prices.read();
/// assert!(!is_free_soon(&prices)?);
/// # Ok::<(), lockset::Error>(())
/// ```
///
/// # A timed wait keeps no place in a queue
///
/// A waiter with a deadline tries the lock, sleeps for 100 µs, and tries again. The lock does not
/// know of this waiter. So later threads may overtake it, and a writer keeps no readers out. If the
/// lock is hardly ever free, the wait may time out although many other threads have had a turn.
///
/// A wait without a deadline is that of `R`, and keeps its order.
#[derive(Debug)]
pub struct Polled<R>(R);

// SAFETY: each guard comes from `R`, and goes back to it.
unsafe impl<R: RawMutex> RawMutex for Polled<R> {
    const INIT: Self = Self(R::INIT);

    type Guard = R::Guard;

    fn lock(&self) -> R::Guard {
        self.0.lock()
    }

    fn try_lock(&self) -> Option<R::Guard> {
        self.0.try_lock()
    }

    unsafe fn unlock(&self, guard: R::Guard) {
        // SAFETY: the caller holds this lock, and so holds `R`.
        unsafe { self.0.unlock(guard) }
    }

    fn is_locked(&self) -> bool {
        self.0.is_locked()
    }
}

// SAFETY: each guard comes from `try_lock` or `lock`.
unsafe impl<R: RawMutex> RawMutexTimed for Polled<R> {
    type Duration = Duration;
    type Instant = Instant;

    fn try_lock_for(&self, timeout: Duration) -> Option<R::Guard> {
        poll_until(timeout.into(), || self.try_lock(), || self.lock())
    }

    fn try_lock_until(&self, deadline: Instant) -> Option<R::Guard> {
        poll_until(deadline.into(), || self.try_lock(), || self.lock())
    }
}

// SAFETY: each guard comes from `R`, and goes back to it in the same mode.
unsafe impl<R: RawRwLock> RawRwLock for Polled<R> {
    const INIT: Self = Self(R::INIT);

    type SharedGuard = R::SharedGuard;
    type ExclusiveGuard = R::ExclusiveGuard;

    fn lock_shared(&self) -> R::SharedGuard {
        self.0.lock_shared()
    }

    fn try_lock_shared(&self) -> Option<R::SharedGuard> {
        self.0.try_lock_shared()
    }

    unsafe fn unlock_shared(&self, guard: R::SharedGuard) {
        // SAFETY: the caller is a reader of this lock, and so of `R`.
        unsafe { self.0.unlock_shared(guard) }
    }

    fn lock_exclusive(&self) -> R::ExclusiveGuard {
        self.0.lock_exclusive()
    }

    fn try_lock_exclusive(&self) -> Option<R::ExclusiveGuard> {
        self.0.try_lock_exclusive()
    }

    unsafe fn unlock_exclusive(&self, guard: R::ExclusiveGuard) {
        // SAFETY: the caller is the writer of this lock, and so of `R`.
        unsafe { self.0.unlock_exclusive(guard) }
    }

    fn is_locked(&self) -> bool {
        self.0.is_locked()
    }

    fn is_locked_exclusive(&self) -> bool {
        self.0.is_locked_exclusive()
    }
}

// SAFETY: each guard comes from one of the methods above, for the same mode.
unsafe impl<R: RawRwLock> RawRwLockTimed for Polled<R> {
    type Duration = Duration;
    type Instant = Instant;

    fn try_lock_shared_for(&self, timeout: Duration) -> Option<R::SharedGuard> {
        poll_until(timeout.into(), || self.try_lock_shared(), || self.lock_shared())
    }

    fn try_lock_shared_until(&self, deadline: Instant) -> Option<R::SharedGuard> {
        poll_until(deadline.into(), || self.try_lock_shared(), || self.lock_shared())
    }

    fn try_lock_exclusive_for(&self, timeout: Duration) -> Option<R::ExclusiveGuard> {
        poll_until(timeout.into(), || self.try_lock_exclusive(), || self.lock_exclusive())
    }

    fn try_lock_exclusive_until(&self, deadline: Instant) -> Option<R::ExclusiveGuard> {
        poll_until(deadline.into(), || self.try_lock_exclusive(), || self.lock_exclusive())
    }
}
