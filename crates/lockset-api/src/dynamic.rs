//! Locks that are chosen at run time.
//!
//! [`DynLock`] is any lock, and [`DynLeaseLock`] is any lock whose guard is a lease. A `Box` of
//! either is a [`Lock`] itself, so generic code accepts the box just as it accepts the boxed lock.

use core::fmt;
use std::time::Duration;

use crate::{Deadline, Error, Fence, Lease, LeaseLock, Lock, Lost, TryError};

/// Any [`Lock`], as `&dyn DynLock` or in a `Box` or an `Arc`; implemented for every `Lock` that
/// threads can share. The object, its `Box` and a reference to it are `Lock`s themselves.
///
/// The trait implies `Send` and `Sync`. Do not add them: `dyn DynLock + Send` is another type,
/// which has only the `dyn_` methods.
///
/// ```
/// use lockset::{DynLock, Error, Mutex};
///
/// fn job(lock: &dyn DynLock) -> Result<(), Error> {
///     let _guard = lock.lock()?;
///     assert!(lock.try_lock().is_err());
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
    fn dyn_lock_until(&self, deadline: Deadline) -> Result<DynGuard<'_>, TryError>;

    /// Like [`Lock::try_lock`].
    ///
    /// # Errors
    ///
    /// Those of the lock.
    #[track_caller]
    fn dyn_try_lock(&self) -> Result<DynGuard<'_>, TryError>;
}

/// The guard of a [`DynLock`], which releases the lock when dropped.
///
/// ```
/// use lockset::{DynGuard, DynLock, Mutex};
///
/// let chosen: Box<dyn DynLock> = Box::new(Mutex::new(()));
/// let guard: DynGuard<'_> = chosen.lock()?;
/// assert_eq!(guard.fence(), None, "only a lease has a fence");
/// guard.release()?;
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

    /// Returns the fence of a lease, or `None` if the lock cannot be lost.
    #[must_use]
    pub fn fence(&self) -> Option<Fence> {
        self.held.fence()
    }

    /// Releases the lock. If the lock is on a server, waits for the server's answer.
    ///
    /// # Errors
    ///
    /// As [`Lock::release`].
    pub fn release(self) -> Result<(), Error> {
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
    fn fence(&self) -> Option<Fence>;
    fn release(self: Box<Self>) -> Result<(), Error>;
}

/// The guard of a lock of type `L`.
struct Of<'a, L: Lock + 'a>(L::Guard<'a>);

impl<L: Lock> Held for Of<'_, L> {
    fn fence(&self) -> Option<Fence> {
        L::fence(&self.0)
    }

    fn release(self: Box<Self>) -> Result<(), Error> {
        L::release(self.0).map_err(Error::erase)
    }
}

impl<L: Lock + Send + Sync> DynLock for L {
    fn dyn_lock(&self) -> Result<DynGuard<'_>, Error> {
        self.lock().map(DynGuard::new::<Self>).map_err(Error::erase)
    }

    fn dyn_lock_until(&self, deadline: Deadline) -> Result<DynGuard<'_>, TryError> {
        self.lock_until(deadline)
            .map(DynGuard::new::<Self>)
            .map_err(|error| error.map(Error::erase))
    }

    fn dyn_try_lock(&self) -> Result<DynGuard<'_>, TryError> {
        self.try_lock().map(DynGuard::new::<Self>).map_err(|error| error.map(Error::erase))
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

    /// Takes the lock if it is free.
    ///
    /// # Errors
    ///
    /// As [`Lock::try_lock`].
    #[track_caller]
    pub fn try_lock(&self) -> Result<DynGuard<'_>, TryError> {
        self.dyn_try_lock()
    }

    /// Like `lock`, but gives up at `deadline`. If it has passed already, makes one attempt.
    ///
    /// # Errors
    ///
    /// As [`Lock::lock_until`].
    #[track_caller]
    pub fn lock_until(&self, deadline: Deadline) -> Result<DynGuard<'_>, TryError> {
        self.dyn_lock_until(deadline)
    }

    /// Like `lock`, but waits for at most `timeout`.
    ///
    /// # Errors
    ///
    /// As [`Lock::lock_until`].
    #[track_caller]
    pub fn try_lock_for(&self, timeout: Duration) -> Result<DynGuard<'_>, TryError> {
        self.dyn_lock_until(Deadline::after(timeout))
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
    fn try_lock(&self) -> Result<DynGuard<'_>, TryError> {
        self.dyn_try_lock()
    }

    #[track_caller]
    fn lock_until(&self, deadline: Deadline) -> Result<DynGuard<'_>, TryError> {
        self.dyn_lock_until(deadline)
    }

    fn fence<'a>(guard: &DynGuard<'a>) -> Option<Fence>
    where
        Self: 'a,
    {
        guard.fence()
    }

    fn release<'a>(guard: DynGuard<'a>) -> Result<(), Error>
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
/// assert!(chosen.try_lock().is_err());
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
    fn dyn_lease_until(&self, deadline: Deadline) -> Result<DynLease<'_>, TryError>;

    /// Like [`LeaseLock::try_lease`].
    ///
    /// # Errors
    ///
    /// Those of the lock.
    fn dyn_try_lease(&self) -> Result<DynLease<'_>, TryError>;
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

    /// Releases the lock, and waits for the server's answer.
    ///
    /// # Errors
    ///
    /// As [`Lease::release`].
    pub fn release(self) -> Result<(), Error> {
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

    fn release(self) -> Result<(), Error> {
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
    fn release_boxed(self: Box<Self>) -> Result<(), Error>;
}

impl<T: Lease<Error = Error>> ErasedLease for T {
    fn release_boxed(self: Box<Self>) -> Result<(), Error> {
        Lease::release(*self)
    }
}

impl<L: LeaseLock + Send + Sync> DynLeaseLock for L {
    fn dyn_lease(&self) -> Result<DynLease<'_>, Error> {
        self.lease().map(DynLease::new)
    }

    fn dyn_lease_until(&self, deadline: Deadline) -> Result<DynLease<'_>, TryError> {
        self.lease_until(deadline).map(DynLease::new)
    }

    fn dyn_try_lease(&self) -> Result<DynLease<'_>, TryError> {
        self.try_lease().map(DynLease::new)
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

    /// Takes the lock if it is free.
    ///
    /// # Errors
    ///
    /// As [`Lock::try_lock`].
    pub fn try_lock(&self) -> Result<DynLease<'_>, TryError> {
        self.dyn_try_lease()
    }

    /// Like `lock`, but gives up at `deadline`. If it has passed already, makes one attempt.
    ///
    /// # Errors
    ///
    /// As [`Lock::lock_until`].
    pub fn lock_until(&self, deadline: Deadline) -> Result<DynLease<'_>, TryError> {
        self.dyn_lease_until(deadline)
    }

    /// Like `lock`, but waits for at most `timeout`.
    ///
    /// # Errors
    ///
    /// As [`Lock::lock_until`].
    pub fn try_lock_for(&self, timeout: Duration) -> Result<DynLease<'_>, TryError> {
        self.dyn_lease_until(Deadline::after(timeout))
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

    fn try_lock(&self) -> Result<DynLease<'_>, TryError> {
        self.dyn_try_lease()
    }

    fn lock_until(&self, deadline: Deadline) -> Result<DynLease<'_>, TryError> {
        self.dyn_lease_until(deadline)
    }

    fn fence<'a>(lease: &DynLease<'a>) -> Option<Fence>
    where
        Self: 'a,
    {
        Some(lease.fence())
    }

    fn release<'a>(lease: DynLease<'a>) -> Result<(), Error>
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

    fn try_lease(&self) -> Result<DynLease<'_>, TryError> {
        self.dyn_try_lease()
    }

    fn lease_until(&self, deadline: Deadline) -> Result<DynLease<'_>, TryError> {
        self.dyn_lease_until(deadline)
    }
}
