//! Locks that are chosen at run time.
//!
//! [`DynLock`] is any lock, and [`DynLeaseLock`] is any lock whose guard is a lease. A `Box` of
//! either is a [`Lock`] itself, so generic code accepts the box just as it accepts the boxed lock.

use core::fmt;
use std::time::Duration;

use crate::{Deadline, Error, Fence, Lease, LeaseLock, Lock, Lost, Released};

/// Any [`Lock`], as `&dyn DynLock` or in a `Box` or an `Arc`; implemented for every `Lock` that
/// threads can share.
///
/// The trait implies `Send` and `Sync`. Do not add them: `dyn DynLock + Send` is another type,
/// which has only the `dyn_` methods.
///
/// ```
/// use lockset::{DynLock, Error, Mutex};
///
/// fn job(lock: &dyn DynLock) -> Result<(), Error> {
///     let _guard = lock.lock()?;
///     assert!(lock.try_lock()?.is_none());
///     Ok(())
/// }
///
/// let chosen: Box<dyn DynLock> = Box::new(Mutex::new(()));
/// job(&chosen)?;
/// # Ok::<(), Error>(())
/// ```
pub trait DynLock: Send + Sync {
    /// Like [`Lock::lock`], with the same guard and error type for all locks.
    ///
    /// # Errors
    ///
    /// Those of the lock.
    #[track_caller]
    fn dyn_lock(&self) -> Result<DynGuard<'_>, Error>;

    /// Like [`Lock::lock_until`]. With a deadline in the past, it behaves like [`Lock::try_lock`].
    ///
    /// # Errors
    ///
    /// Those of the lock.
    #[track_caller]
    fn dyn_lock_until(&self, deadline: Deadline) -> Result<Option<DynGuard<'_>>, Error>;

    /// Like [`Lock::try_lock`].
    ///
    /// # Errors
    ///
    /// Those of the lock.
    #[track_caller]
    fn dyn_try_lock(&self) -> Result<Option<DynGuard<'_>>, Error>;
}

/// The guard of a [`DynLock`], which releases the lock when dropped.
///
/// ```
/// use lockset::{DynGuard, DynLock, Mutex, Released};
///
/// let chosen: Box<dyn DynLock> = Box::new(Mutex::new(()));
/// let guard: DynGuard<'_> = chosen.lock()?;
/// assert_eq!(guard.release()?, Released::InTime);
/// # Ok::<(), lockset::Error>(())
/// ```
#[must_use = "dropping the guard releases the lock"]
pub struct DynGuard<'a> {
    held: Box<dyn Held + 'a>,
}

impl<'a> DynGuard<'a> {
    fn new<L: Lock + 'a>(guard: L::Guard<'a>) -> Self {
        Self { held: Box::new(Of::<'a, L>(guard)) }
    }

    /// Releases the lock, and says whether it was still held. If the lock is on a server, waits for
    /// the server's answer. See [`Lock::release`].
    ///
    /// ```
    /// use lockset::{DynLock, Mutex, Released};
    ///
    /// let chosen: Box<dyn DynLock> = Box::new(Mutex::new(()));
    /// assert_eq!(chosen.lock()?.release()?, Released::InTime);
    /// # Ok::<(), lockset::Error>(())
    /// ```
    ///
    /// # Errors
    ///
    /// Fails if the release may not have reached the server. In that case, the lock becomes free no
    /// later than when its lease expires.
    pub fn release(self) -> Result<Released, Error> {
        self.held.release()
    }
}

impl fmt::Debug for DynGuard<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DynGuard").finish_non_exhaustive()
    }
}

/// The guard of some lock.
trait Held {
    fn release(self: Box<Self>) -> Result<Released, Error>;
}

/// The guard of a lock of type `L`.
struct Of<'a, L: Lock + 'a>(L::Guard<'a>);

impl<L: Lock> Held for Of<'_, L> {
    fn release(self: Box<Self>) -> Result<Released, Error> {
        L::release(self.0).map_err(Error::erase)
    }
}

impl<L: Lock + Send + Sync> DynLock for L {
    fn dyn_lock(&self) -> Result<DynGuard<'_>, Error> {
        self.lock().map(DynGuard::new::<Self>).map_err(Error::erase)
    }

    fn dyn_lock_until(&self, deadline: Deadline) -> Result<Option<DynGuard<'_>>, Error> {
        let granted = self.lock_until(deadline).map_err(Error::erase)?;
        Ok(granted.map(DynGuard::new::<Self>))
    }

    fn dyn_try_lock(&self) -> Result<Option<DynGuard<'_>>, Error> {
        Ok(self.try_lock().map_err(Error::erase)?.map(DynGuard::new::<Self>))
    }
}

impl dyn DynLock + '_ {
    /// Blocks until the lock is granted.
    ///
    /// # Errors
    ///
    /// Those of the lock.
    #[track_caller]
    pub fn lock(&self) -> Result<DynGuard<'_>, Error> {
        self.dyn_lock()
    }

    /// Takes the lock if it is free; returns `Ok(None)` otherwise.
    ///
    /// # Errors
    ///
    /// As `lock`.
    #[track_caller]
    pub fn try_lock(&self) -> Result<Option<DynGuard<'_>>, Error> {
        self.dyn_try_lock()
    }

    /// Like `lock`, but returns `Ok(None)` once `deadline` has passed. If it has
    /// passed already, makes one attempt.
    ///
    /// # Errors
    ///
    /// As `lock`.
    #[track_caller]
    pub fn lock_until(&self, deadline: Deadline) -> Result<Option<DynGuard<'_>>, Error> {
        self.dyn_lock_until(deadline)
    }
}

impl Lock for dyn DynLock + '_ {
    type Guard<'a>
        = DynGuard<'a>
    where
        Self: 'a;
    type Error = Error;

    #[track_caller]
    fn lock(&self) -> Result<DynGuard<'_>, Error> {
        self.dyn_lock()
    }

    #[track_caller]
    fn try_lock(&self) -> Result<Option<DynGuard<'_>>, Error> {
        self.dyn_try_lock()
    }

    #[track_caller]
    fn lock_until(&self, deadline: Deadline) -> Result<Option<DynGuard<'_>>, Error> {
        self.dyn_lock_until(deadline)
    }

    fn release<'a>(guard: DynGuard<'a>) -> Result<Released, Error>
    where
        Self: 'a,
    {
        guard.release()
    }
}

/// A [`LeaseLock`] that threads can share, as `&dyn DynLeaseLock` or in a `Box` or an `Arc`.
///
/// To pass a `&dyn DynLeaseLock` to generic code, let that code ask for `L: LeaseLock + ?Sized`.
///
/// ```
/// use lockset::{DynLeaseLock, Locks};
///
/// let lock = Locks::in_memory().mutex("report")?;
/// # let lock = lock.with_ttl(std::time::Duration::from_secs(600))?;
/// let chosen: Box<dyn DynLeaseLock> = Box::new(lock);
/// let lease = chosen.lock()?;
/// assert!(chosen.try_lock()?.is_none());
/// lease.release()?;
/// # Ok::<(), lockset::Error>(())
/// ```
pub trait DynLeaseLock: Send + Sync {
    /// Like [`LeaseLock::lease`], with the same guard type for all locks.
    ///
    /// # Errors
    ///
    /// Those of the lock.
    fn dyn_lease(&self) -> Result<DynLease<'_>, Error>;

    /// Like [`LeaseLock::lease_until`].
    ///
    /// # Errors
    ///
    /// Those of the lock.
    fn dyn_lease_until(&self, deadline: Deadline) -> Result<Option<DynLease<'_>>, Error>;

    /// Like [`LeaseLock::try_lease`].
    ///
    /// # Errors
    ///
    /// Those of the lock.
    fn dyn_try_lease(&self) -> Result<Option<DynLease<'_>>, Error>;
}

/// The lease of a [`DynLeaseLock`].
///
/// ```
/// use lockset::{DynLease, DynLeaseLock, Locks};
///
/// let chosen: Box<dyn DynLeaseLock> = Box::new(Locks::in_memory().mutex("report")?);
/// let lease: DynLease<'_> = chosen.lock()?;
/// println!("fence {}, certain for another {:?}", lease.fence(), lease.remaining());
/// # Ok::<(), lockset::Error>(())
/// ```
#[must_use = "dropping the lease releases it at once"]
pub struct DynLease<'a>(Box<dyn ErasedLease + 'a>);

impl<'a> DynLease<'a> {
    /// Returns the lease's fence: a number that is greater than the fence of every earlier holder
    /// of this lock.
    #[must_use]
    pub fn fence(&self) -> Fence {
        self.0.fence()
    }

    /// Returns how long the lease is certain to last; zero once it is lost. Only a fence protects a
    /// write: see [`Lease::remaining`].
    #[must_use]
    pub fn remaining(&self) -> Duration {
        self.0.remaining()
    }

    /// Returns a notice that reports the lease's loss. The caller can check the notice, block on
    /// it, or await it.
    pub fn lost(&self) -> Lost {
        self.0.lost()
    }

    /// Releases the lock, waits for the server's answer, and says whether the lock was still held.
    ///
    /// # Errors
    ///
    /// If the release may not have reached the server. The lease then ends when it expires, at the
    /// latest.
    pub fn release(self) -> Result<Released, Error> {
        self.0.release_boxed()
    }

    fn new(lease: impl Lease<Error = Error> + 'a) -> Self {
        Self(Box::new(lease))
    }
}

impl Lease for DynLease<'_> {
    type Error = Error;

    fn fence(&self) -> Fence {
        Self::fence(self)
    }

    fn remaining(&self) -> Duration {
        Self::remaining(self)
    }

    fn lost(&self) -> Lost {
        Self::lost(self)
    }

    fn release(self) -> Result<Released, Error> {
        Self::release(self)
    }
}

impl fmt::Debug for DynLease<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let fence = self.0.fence();
        let remaining = self.0.remaining();
        f.debug_struct("DynLease").field("fence", &fence).field("remaining", &remaining).finish()
    }
}

/// A [`Lease`] that can be released as a trait object.
trait ErasedLease: Lease<Error = Error> {
    fn release_boxed(self: Box<Self>) -> Result<Released, Error>;
}

impl<T: Lease<Error = Error>> ErasedLease for T {
    fn release_boxed(self: Box<Self>) -> Result<Released, Error> {
        Lease::release(*self)
    }
}

impl<L: LeaseLock + Send + Sync> DynLeaseLock for L {
    fn dyn_lease(&self) -> Result<DynLease<'_>, Error> {
        self.lease().map(DynLease::new)
    }

    fn dyn_lease_until(&self, deadline: Deadline) -> Result<Option<DynLease<'_>>, Error> {
        Ok(self.lease_until(deadline)?.map(DynLease::new))
    }

    fn dyn_try_lease(&self) -> Result<Option<DynLease<'_>>, Error> {
        Ok(self.try_lease()?.map(DynLease::new))
    }
}

impl dyn DynLeaseLock + '_ {
    /// Blocks until the lock is granted.
    ///
    /// # Errors
    ///
    /// Those of the lock.
    pub fn lock(&self) -> Result<DynLease<'_>, Error> {
        self.dyn_lease()
    }

    /// Takes the lock if it is free; returns `Ok(None)` otherwise.
    ///
    /// # Errors
    ///
    /// As `lock`.
    pub fn try_lock(&self) -> Result<Option<DynLease<'_>>, Error> {
        self.dyn_try_lease()
    }

    /// Like `lock`, but returns `Ok(None)` once `deadline` has passed. If it has
    /// passed already, makes one attempt.
    ///
    /// # Errors
    ///
    /// As `lock`.
    pub fn lock_until(&self, deadline: Deadline) -> Result<Option<DynLease<'_>>, Error> {
        self.dyn_lease_until(deadline)
    }
}

impl Lock for dyn DynLeaseLock + '_ {
    type Guard<'a>
        = DynLease<'a>
    where
        Self: 'a;
    type Error = Error;

    fn lock(&self) -> Result<DynLease<'_>, Error> {
        self.dyn_lease()
    }

    fn try_lock(&self) -> Result<Option<DynLease<'_>>, Error> {
        self.dyn_try_lease()
    }

    fn lock_until(&self, deadline: Deadline) -> Result<Option<DynLease<'_>>, Error> {
        self.dyn_lease_until(deadline)
    }

    fn release<'a>(lease: DynLease<'a>) -> Result<Released, Error>
    where
        Self: 'a,
    {
        Lease::release(lease)
    }
}

impl LeaseLock for dyn DynLeaseLock + '_ {
    type Lease<'a>
        = DynLease<'a>
    where
        Self: 'a;

    fn lease(&self) -> Result<DynLease<'_>, Error> {
        self.dyn_lease()
    }

    fn try_lease(&self) -> Result<Option<DynLease<'_>>, Error> {
        self.dyn_try_lease()
    }

    fn lease_until(&self, deadline: Deadline) -> Result<Option<DynLease<'_>>, Error> {
        self.dyn_lease_until(deadline)
    }
}
