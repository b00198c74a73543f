//! The lock traits for threads.

use core::error::Error;
use core::time::Duration;

use crate::{Admission, Deadline, Fence, TryError};

/// A lock that is held as long as its guard lives. `Ok` always means that the caller holds it.
///
/// Most such locks have one holder at a time. **A `Semaphore` is a `Lock` too**: its `lock` takes
/// one permit, so it has as many holders as permits.
///
/// [`lock`](Lock::lock) waits until the lock is granted, and [`try_lock`](Lock::try_lock) does not
/// wait. [`try_lock_for`](Lock::try_lock_for) and [`lock_until`](Lock::lock_until) wait with a
/// limit. Every implementation promises the following, and the conformance suite checks each
/// promise:
///
/// - at most one guard exists at a time, among all locks that exclude each other (such as two file
///   locks on one file). The exceptions are a semaphore with several permits, a lease that has been
///   lost, and a lock file that has been deleted;
/// - dropping the guard, even during a panic, releases the lock and lets a waiter have it;
/// - the next holder sees what the holder did before the drop (Release and Acquire ordering);
/// - a waiter that gives up leaves no trace: it takes no wake-up meant for another waiter, and does
///   not get the lock afterwards;
/// - a lock that can be lost has a [`fence`](Lock::fence), and its [`release`](Lock::release) fails
///   after a loss.
///
/// The trait does not promise an order among waiters, nor that a holder may take the lock again. A
/// thread that locks twice may wait forever.
///
/// Only generic code needs this trait. This function is safe under a lock that can be lost, too:
///
/// ```
/// use lockset::{Error, Fence, Fenced, Lock, Locks, Mutex};
///
/// fn deposit<L: Lock>(lock: &L, account: &Fenced<i64>, cents: i64) -> Result<(), Error>
/// where
///     Error: From<L::Error>,
/// {
///     let guard = lock.lock()?;
///     // The holders of a lock that cannot be lost never overlap, so they can share one fence.
///     let fence = L::fence(&guard).unwrap_or(Fence::new(0));
///     account.write(fence, |balance| *balance += cents)?;
///     Ok(L::release(guard)?)
/// }
///
/// deposit(&Mutex::new(()), &Fenced::new(0), 100)?;
/// deposit(&Locks::in_memory().mutex("account")?, &Fenced::new(0), 100)?;
/// # Ok::<(), Error>(())
/// ```
#[diagnostic::on_unimplemented(
    note = "a pointer to a lock is not a `Lock`: pass the lock as `&*pointer`, or wrap the pointer \
            in `ByRef`"
)]
pub trait Lock {
    /// Holds the lock, and releases it when dropped.
    type Guard<'a>
    where
        Self: 'a;
    /// Why the lock itself has failed; [`Infallible`](core::convert::Infallible) for a mutex.
    type Error: Error + Send + Sync + 'static;

    /// Waits until the lock is granted.
    ///
    /// # Errors
    ///
    /// If the lock itself fails: its server is gone, or its file is unreadable.
    fn lock(&self) -> Result<Self::Guard<'_>, Self::Error>;

    /// Takes the lock if it is free.
    ///
    /// # Errors
    ///
    /// [`Busy`](TryError::Busy) if the lock is held. Otherwise as [`Lock::lock`].
    fn try_lock(&self) -> Result<Self::Guard<'_>, TryError<Self::Error>>;

    /// Waits until the lock is granted or `deadline` has passed. If it has passed already, makes
    /// one attempt.
    ///
    /// # Errors
    ///
    /// [`Busy`](TryError::Busy) once `deadline` has passed, and never earlier. Otherwise as
    /// [`Lock::lock`].
    fn lock_until(&self, deadline: Deadline) -> Result<Self::Guard<'_>, TryError<Self::Error>>;

    /// Waits for the lock for at most `timeout`.
    ///
    /// # Errors
    ///
    /// As [`Lock::lock_until`].
    #[track_caller]
    fn try_lock_for(&self, timeout: Duration) -> Result<Self::Guard<'_>, TryError<Self::Error>> {
        self.lock_until(Deadline::after(timeout))
    }

    /// Returns the fence of a guard that is a lease, or `None` if the lock cannot be lost.
    fn fence<'a>(guard: &Self::Guard<'a>) -> Option<Fence>
    where
        Self: 'a;

    /// Releases the lock. If the guard is a lease, waits for the server's answer. A lock that
    /// cannot be lost only drops the guard.
    ///
    /// # Errors
    ///
    /// If the lock was lost, or the release may not have reached the server: see
    /// [`Lease::release`](crate::Lease::release).
    fn release<'a>(guard: Self::Guard<'a>) -> Result<(), Self::Error>
    where
        Self: 'a;

    #[doc(hidden)]
    fn admission_rules(&self) -> Admission {
        Admission::Unknown
    }
}

/// A lock that many readers or one writer can hold.
///
/// The methods of [`Lock`] take the lock exclusively, and the methods of this trait share it. Each
/// lock documents whether a waiting writer keeps new readers out.
///
/// ```
/// use lockset::{RwLock, SharedLock, TryError};
/// use std::time::Duration;
///
/// fn share<L: SharedLock>(lock: &L) -> Result<(), TryError<L::Error>> {
///     let first = lock.read()?;
///     let _second = lock.try_read()?;
///     let _third = lock.try_read_for(Duration::from_secs(1))?;
///     assert!(lock.try_lock().is_err(), "a writer has to wait");
///     Ok(L::release_shared(first)?)
/// }
///
/// share(&RwLock::new(()))?;
/// # Ok::<(), lockset::Error>(())
/// ```
pub trait SharedLock: Lock {
    /// Holds a share of the lock, and releases it when dropped.
    type SharedGuard<'a>
    where
        Self: 'a;

    /// Waits until no writer holds the lock.
    ///
    /// # Errors
    ///
    /// As [`Lock::lock`].
    fn read(&self) -> Result<Self::SharedGuard<'_>, Self::Error>;

    /// Shares the lock if no writer holds it.
    ///
    /// # Errors
    ///
    /// As [`Lock::try_lock`].
    fn try_read(&self) -> Result<Self::SharedGuard<'_>, TryError<Self::Error>>;

    /// Waits until no writer holds the lock, or `deadline` has passed.
    ///
    /// # Errors
    ///
    /// As [`Lock::lock_until`].
    fn read_until(
        &self,
        deadline: Deadline,
    ) -> Result<Self::SharedGuard<'_>, TryError<Self::Error>>;

    /// Waits for a share of the lock for at most `timeout`.
    ///
    /// # Errors
    ///
    /// As [`Lock::lock_until`].
    #[track_caller]
    fn try_read_for(
        &self,
        timeout: Duration,
    ) -> Result<Self::SharedGuard<'_>, TryError<Self::Error>> {
        self.read_until(Deadline::after(timeout))
    }

    /// Like [`Lock::release`], for a reader.
    ///
    /// # Errors
    ///
    /// As [`Lock::release`].
    fn release_shared<'a>(guard: Self::SharedGuard<'a>) -> Result<(), Self::Error>
    where
        Self: 'a;
}

/// A lock with a number of permits. A holder takes `n` of them at once, or none.
///
/// ```
/// use lockset::{Permits, Semaphore, TryError};
/// use std::time::Duration;
///
/// fn use_up<P: Permits>(three: &P) -> Result<(), TryError<P::Error>> {
///     let two = three.acquire(2)?;
///     let _third = three.try_acquire(1)?;
///     assert!(three.try_acquire_for(1, Duration::from_millis(10)).is_err());
///     Ok(P::release_permits(two)?)
/// }
///
/// use_up(&Semaphore::new(3))?;
/// # Ok::<(), lockset::Error>(())
/// ```
#[diagnostic::on_unimplemented(
    note = "a pointer to a semaphore is not a `Permits`: pass the semaphore as `&*pointer`, or wrap \
            the pointer in `ByRef`"
)]
pub trait Permits {
    /// Holds the permits, and releases them when dropped.
    type Permit<'a>
    where
        Self: 'a;
    /// Why permits cannot be granted.
    type Error: Error + Send + Sync + 'static;

    /// Waits until `n` permits are granted.
    ///
    /// # Errors
    ///
    /// If `n` permits can never be granted, or the lock itself fails.
    fn acquire(&self, n: usize) -> Result<Self::Permit<'_>, Self::Error>;

    /// Takes `n` permits if they are free.
    ///
    /// # Errors
    ///
    /// [`Busy`](TryError::Busy) if they are not free. A semaphore that serves in order is also busy
    /// while an earlier request is waiting. Otherwise as [`Permits::acquire`].
    fn try_acquire(&self, n: usize) -> Result<Self::Permit<'_>, TryError<Self::Error>>;

    /// Waits until `n` permits are granted, or `deadline` has passed.
    ///
    /// # Errors
    ///
    /// [`Busy`](TryError::Busy) once `deadline` has passed. Otherwise as [`Permits::acquire`].
    fn acquire_until(
        &self,
        n: usize,
        deadline: Deadline,
    ) -> Result<Self::Permit<'_>, TryError<Self::Error>>;

    /// Waits for `n` permits for at most `timeout`.
    ///
    /// # Errors
    ///
    /// As [`Permits::acquire_until`].
    #[track_caller]
    fn try_acquire_for(
        &self,
        n: usize,
        timeout: Duration,
    ) -> Result<Self::Permit<'_>, TryError<Self::Error>> {
        self.acquire_until(n, Deadline::after(timeout))
    }

    /// Like [`Lock::release`], for permits.
    ///
    /// # Errors
    ///
    /// As [`Lock::release`].
    fn release_permits<'a>(permits: Self::Permit<'a>) -> Result<(), Self::Error>
    where
        Self: 'a;

    #[doc(hidden)]
    fn admission_rules(&self) -> Admission {
        Admission::Unknown
    }
}
