//! The traits of leases, and the ways in which a lease ends. A lease is a guard that can be lost.

use core::fmt;
use std::time::Duration;

use crate::{Deadline, Error, ErrorKind, Fence, Lock, Lost, TryError};

/// A guard that can lose its lock before the guard is dropped, for example by expiring.
///
/// Dropping a lease releases it without waiting for the server. [`Lease::release`] waits, and fails
/// if the lock was lost.
///
/// ```
/// use lockset::{Lease, Locks};
/// use std::time::Duration;
///
/// fn has_time(lease: &impl Lease, needed: Duration) -> bool {
///     lease.remaining() > needed
/// }
///
/// let lock = Locks::in_memory().mutex("report")?.with_ttl(Duration::from_secs(600))?;
/// let lease = lock.lock()?;
/// assert!(has_time(&lease, Duration::from_secs(1)));
/// assert!(!has_time(&lease, Duration::from_secs(600)));
/// # Ok::<(), lockset::Error>(())
/// ```
#[must_use = "dropping the lease releases it at once"]
#[diagnostic::on_unimplemented(
    message = "the guard `{Self}` is not a lease",
    note = "only locks that can be lost return leases, which have fences; mutexes and file locks \
           do not"
)]
pub trait Lease {
    /// Why a release failed.
    type Error: core::error::Error + Send + Sync + 'static;

    /// Returns the lease's fence: a number that is greater than the fence of every earlier holder
    /// of this lock.
    fn fence(&self) -> Fence;

    /// Returns how long the lease is certain to last, by this process's monotonic clock; zero once
    /// it is lost.
    ///
    /// The result is pessimistic. The lease's time is counted from a moment before the server
    /// granted or renewed the lease. The result also allows for clocks that run at different
    /// speeds. Even so, only a fence protects a write, because the process may be paused right
    /// before the write.
    fn remaining(&self) -> Duration;

    /// Returns a notice that reports the lease's loss. The caller can check the notice, block on
    /// it, or await it.
    fn lost(&self) -> Lost;

    /// Releases the lock, and waits for the server's answer. `Ok` means that the lock was held
    /// until now.
    ///
    /// # Errors
    ///
    /// - [`Lost`](ErrorKind::Lost) if the lease was lost before, so that another holder may have
    ///   had the lock. The error's source is the [`Loss`].
    /// - Another kind if the release may not have reached the server. The lease then ends when it
    ///   expires, at the latest.
    fn release(self) -> Result<(), Self::Error>
    where
        Self: Sized;
}

/// A [`Lock`] whose guard is a [`Lease`], for code that refuses a lock without a fence.
///
/// It is implemented for every such lock whose error type is [`Error`].
///
/// ```
/// use lockset::{Error, Fenced, Lease, LeaseLock, Locks};
///
/// fn pay<L: LeaseLock>(lock: &L, account: &Fenced<i64>) -> Result<(), Error> {
///     let lease = lock.lease()?;
///     account.write(lease.fence(), |cents| *cents += 100)?;
///     lease.release()?;
///     Ok(())
/// }
///
/// let account = Fenced::new(0);
/// pay(&Locks::in_memory().mutex("account")?, &account)?;
/// assert_eq!(account.read_unfenced(|cents| *cents), 100);
/// # Ok::<(), lockset::Error>(())
/// ```
pub trait LeaseLock: Lock {
    /// The guard, which is a lease.
    type Lease<'a>: Lease<Error = Error>
    where
        Self: 'a;

    /// Like [`Lock::lock`], but returns a lease.
    ///
    /// # Errors
    ///
    /// As [`Lock::lock`].
    fn lease(&self) -> Result<Self::Lease<'_>, Error>;

    /// Like [`Lock::try_lock`], but returns a lease.
    ///
    /// # Errors
    ///
    /// As [`Lock::try_lock`].
    fn try_lease(&self) -> Result<Self::Lease<'_>, TryError>;

    /// Like [`Lock::lock_until`], but returns a lease.
    ///
    /// # Errors
    ///
    /// As [`Lock::lock_until`].
    fn lease_until(&self, deadline: Deadline) -> Result<Self::Lease<'_>, TryError>;

    /// Like [`Lock::try_lock_for`], but returns a lease.
    ///
    /// # Errors
    ///
    /// As [`Lock::lock_until`].
    fn try_lease_for(&self, timeout: Duration) -> Result<Self::Lease<'_>, TryError> {
        self.lease_until(Deadline::after(timeout))
    }
}

impl<L> LeaseLock for L
where
    L: Lock<Error = Error> + 'static,
    for<'a> L::Guard<'a>: Lease<Error = Error>,
{
    type Lease<'a> = L::Guard<'a>;

    fn lease(&self) -> Result<Self::Lease<'_>, Error> {
        self.lock()
    }

    fn try_lease(&self) -> Result<Self::Lease<'_>, TryError> {
        self.try_lock()
    }

    fn lease_until(&self, deadline: Deadline) -> Result<Self::Lease<'_>, TryError> {
        self.lock_until(deadline)
    }
}

/// Why a lease was lost.
///
/// It converts into an [`Error`] of kind [`Lost`](ErrorKind::Lost), so `?` works on it:
///
/// ```
/// use lockset::{Error, ErrorKind, Loss};
///
/// fn report(outcome: Result<u32, Loss>) -> Result<u32, Error> {
///     Ok(outcome? + 1)
/// }
///
/// let error = report(Err(Loss::Expired)).unwrap_err();
/// assert_eq!(error.kind(), ErrorKind::Lost);
/// assert_eq!(error.to_string(), "lease lost: it expired before it was renewed");
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "snake_case"))]
#[non_exhaustive]
pub enum Loss {
    /// The lease expired, according to this process's clock, before a renewal succeeded.
    Expired,
    /// The server reported that this holder does not have the lease any more.
    Revoked,
}

impl fmt::Display for Loss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Expired => "it expired before it was renewed",
            Self::Revoked => "the server reports that it is no longer held",
        })
    }
}

impl core::error::Error for Loss {}

/// The error has the kind [`Lost`](ErrorKind::Lost), and the loss is its source.
impl From<Loss> for Error {
    fn from(loss: Loss) -> Self {
        Self::new(ErrorKind::Lost, loss.to_string()).with_source(loss)
    }
}

impl From<Loss> for std::io::Error {
    fn from(loss: Loss) -> Self {
        Error::from(loss).into()
    }
}

/// How a lease ended.
///
/// ```
/// use lockset::{Deadline, End, Locks};
///
/// let lock = Locks::in_memory().mutex("report")?;
/// # let lock = lock.with_ttl(std::time::Duration::from_secs(600))?;
/// let lease = lock.lock()?;
/// let notice = lease.lost();
/// lease.release()?;
/// assert_eq!(notice.wait(Deadline::NEVER), Some(End::Released));
/// # Ok::<(), lockset::Error>(())
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "snake_case"))]
#[non_exhaustive]
pub enum End {
    /// Its holder released it.
    Released,
    /// It was lost.
    Lost(Loss),
}
