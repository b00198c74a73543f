//! The lock traits for threads.

use core::error::Error;

use crate::{Admission, Deadline, Released};

/// A lock that has one holder at a time. The lock is held as long as its guard lives.
///
/// Its three methods differ in how long they wait: [`lock`](Lock::lock) waits until the lock is
/// granted, [`try_lock`](Lock::try_lock) does not wait, and [`lock_until`](Lock::lock_until) waits
/// until a deadline. Every implementation promises the following, and the conformance suite checks
/// each promise:
///
/// - at most one guard exists at a time, among all locks that exclude each other (such as two file
///   locks on one file). The exceptions are a semaphore, whose `lock` takes one of its permits, a
///   lease that has been lost, and a lock file that has been deleted;
/// - dropping the guard, even during a panic, releases the lock and lets a waiter have it;
/// - the next holder sees what the holder did before the drop (Release and Acquire ordering);
/// - a waiter that gives up leaves no trace: it takes no wake-up meant for another waiter, and does
///   not get the lock afterwards.
///
/// The trait does not promise an order among waiters, nor that a holder may take the lock again. A
/// thread that locks twice may wait forever.
///
/// Only generic code needs this trait. Name it by its path instead of importing it: with the trait
/// in scope, `lock` on an `Arc<Mutex<T>>` is the trait's method, which returns a `Result`.
///
/// ```
/// use lockset::{Deadline, Locks, Mutex};
/// use std::time::Duration;
///
/// fn three_ways<L: lockset::Lock>(lock: &L) -> Result<(), L::Error> {
///     let guard = lock.lock()?;
///     assert!(lock.try_lock()?.is_none());
///     assert!(lock.lock_until(Deadline::after(Duration::from_millis(10)))?.is_none());
///     L::release(guard)?;
///     Ok(())
/// }
///
/// three_ways(&Mutex::new(()))?;
/// three_ways(&Locks::in_memory().mutex("report")?.with_ttl(Duration::from_secs(600))?)?;
/// # Ok::<(), lockset::Error>(())
/// ```
pub trait Lock {
    /// Holds the lock, and releases it when dropped.
    type Guard<'a>
    where
        Self: 'a;
    /// Why the lock could not be taken; [`Infallible`](core::convert::Infallible) for a mutex.
    type Error: Error + Send + Sync + 'static;

    /// Waits until the lock is granted.
    ///
    /// # Errors
    ///
    /// If the lock itself fails: its server is gone, or its file is unreadable.
    fn lock(&self) -> Result<Self::Guard<'_>, Self::Error>;

    /// Takes the lock if it is free; returns `Ok(None)` if it is held.
    ///
    /// # Errors
    ///
    /// As [`Lock::lock`]. It is not an error if the lock is held.
    fn try_lock(&self) -> Result<Option<Self::Guard<'_>>, Self::Error>;

    /// Waits until the lock is granted. Returns `Ok(None)` once `deadline` has passed, and never
    /// earlier.
    ///
    /// A deadline in the past makes this a [`try_lock`](Lock::try_lock).
    ///
    /// # Errors
    ///
    /// As [`Lock::lock`]. It is not an error if the deadline has passed.
    fn lock_until(&self, deadline: Deadline) -> Result<Option<Self::Guard<'_>>, Self::Error>;

    /// Releases the lock, and says whether it was still held. If the guard is a lease, waits for
    /// the server's answer, as [`Lease::release`](crate::Lease::release) does.
    ///
    /// The default implementation drops the guard, which is enough for a lock that cannot be lost.
    /// A lock whose guards are leases overrides this method. So generic code can wait for the
    /// release of any lock.
    ///
    /// # Errors
    ///
    /// As [`Lease::release`](crate::Lease::release).
    fn release<'a>(guard: Self::Guard<'a>) -> Result<Released, Self::Error>
    where
        Self: 'a,
    {
        drop(guard);
        Ok(Released::InTime)
    }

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
/// The trait has no `write`, which is [`lock`](Lock::lock) here. With the trait in scope, such a
/// method would replace the `write` of an `Arc<RwLock<T>>`.
///
/// ```
/// use lockset::{Deadline, RwLock};
/// use std::time::Duration;
///
/// fn share<L: lockset::SharedLock>(lock: &L) -> Result<(), L::Error> {
///     let _first = lock.read()?;
///     assert!(lock.try_read()?.is_some());
///     assert!(lock.read_until(Deadline::after(Duration::from_secs(1)))?.is_some());
///     assert!(lock.try_lock()?.is_none(), "a writer has to wait");
///     Ok(())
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

    /// Shares the lock if no writer holds it; returns `Ok(None)` if a writer holds it.
    ///
    /// # Errors
    ///
    /// As [`Lock::lock`].
    fn try_read(&self) -> Result<Option<Self::SharedGuard<'_>>, Self::Error>;

    /// Waits until no writer holds the lock. Returns `Ok(None)` once `deadline` has passed.
    ///
    /// # Errors
    ///
    /// As [`Lock::lock`].
    fn read_until(&self, deadline: Deadline) -> Result<Option<Self::SharedGuard<'_>>, Self::Error>;
}

/// A lock with a number of permits. A holder takes `n` of them at once, or none.
///
/// ```
/// use lockset::{Deadline, Semaphore};
/// use std::time::Duration;
///
/// fn use_up<P: lockset::Permits>(three: &P) -> Result<(), P::Error> {
///     let _two = three.acquire(2)?;
///     let _third = three.try_acquire(1)?.expect("one permit is left");
///     assert!(three.acquire_until(1, Deadline::after(Duration::from_millis(10)))?.is_none());
///     Ok(())
/// }
///
/// use_up(&Semaphore::new(3))?;
/// # Ok::<(), lockset::AcquireError>(())
/// ```
pub trait Permits {
    /// Holds the permits, and releases them when dropped.
    type Permit<'a>
    where
        Self: 'a;
    /// Why permits could not be taken.
    type Error: Error + Send + Sync + 'static;

    /// Waits until `n` permits are granted.
    ///
    /// # Errors
    ///
    /// If `n` permits can never be granted, or the lock itself fails.
    fn acquire(&self, n: usize) -> Result<Self::Permit<'_>, Self::Error>;

    /// Takes `n` permits if they are free; returns `Ok(None)` otherwise. A semaphore that serves in
    /// order also returns `Ok(None)` while an earlier request is waiting.
    ///
    /// # Errors
    ///
    /// As [`Permits::acquire`].
    fn try_acquire(&self, n: usize) -> Result<Option<Self::Permit<'_>>, Self::Error>;

    /// Waits until `n` permits are granted. Returns `Ok(None)` once `deadline` has passed.
    ///
    /// # Errors
    ///
    /// As [`Permits::acquire`].
    fn acquire_until(
        &self,
        n: usize,
        deadline: Deadline,
    ) -> Result<Option<Self::Permit<'_>>, Self::Error>;

    #[doc(hidden)]
    fn admission_rules(&self) -> Admission {
        Admission::Unknown
    }
}
