//! A lock that was opened by its URL, and its guard.

use lockset_api::{AsyncLock, Deadline, DynLock, Error, ErrorKind, Fence, Lock, Released};
use lockset_file::{FileGuard, FileLock};
use lockset_remote::{RemoteLease, RemoteLock};

/// A lock that was opened by its URL.
///
/// Threads and tasks can lock it as it is. Call [`into_lease_lock`](Self::into_lease_lock) if your
/// code needs a [`Fence`], a number that rises with each grant.
///
/// ```
/// # let dir = tempfile::tempdir().unwrap();
/// # std::env::set_current_dir(&dir).unwrap();
/// let lock = lockset::open("file:nightly.lock")?;
/// let guard = lock.lock()?;
/// assert!(lock.try_lock()?.is_none());
/// guard.release()?;
/// # Ok::<(), lockset::Error>(())
/// ```
#[derive(Debug)]
#[non_exhaustive]
#[must_use = "this only names the lock; call `lock` on it"]
pub enum Opened {
    /// A lock that cannot be lost.
    File(FileLock),
    /// A lock that can be lost.
    Lease(RemoteLock),
}

impl Opened {
    /// Blocks until the lock is granted.
    ///
    /// # Errors
    ///
    /// Those of [`FileLock::lock`] or [`RemoteLock::lock`].
    pub fn lock(&self) -> Result<OpenedGuard, Error> {
        match self {
            Self::File(lock) => lock.lock().map(OpenedGuard::File),
            Self::Lease(lock) => lock.lock().map(OpenedGuard::Lease),
        }
    }

    /// Takes the lock if it is free; returns `Ok(None)` otherwise.
    ///
    /// # Errors
    ///
    /// As [`lock`](Self::lock).
    pub fn try_lock(&self) -> Result<Option<OpenedGuard>, Error> {
        match self {
            Self::File(lock) => Ok(lock.try_lock()?.map(OpenedGuard::File)),
            Self::Lease(lock) => Ok(lock.try_lock()?.map(OpenedGuard::Lease)),
        }
    }

    /// Like [`lock`](Self::lock), but returns `Ok(None)` once `deadline` has passed. If it has
    /// passed already, makes one attempt.
    ///
    /// # Errors
    ///
    /// As [`lock`](Self::lock).
    pub fn lock_until(&self, deadline: Deadline) -> Result<Option<OpenedGuard>, Error> {
        match self {
            Self::File(lock) => Ok(lock.lock_until(deadline)?.map(OpenedGuard::File)),
            Self::Lease(lock) => Ok(lock.lock_until(deadline)?.map(OpenedGuard::Lease)),
        }
    }

    /// Like [`lock`](Self::lock), for async code. Cancel-safe.
    ///
    /// # Errors
    ///
    /// As [`lock`](Self::lock).
    pub async fn lock_async(&self) -> Result<OpenedGuard, Error> {
        match self {
            Self::File(lock) => lock.lock_async().await.map(OpenedGuard::File),
            Self::Lease(lock) => lock.lock_async().await.map(OpenedGuard::Lease),
        }
    }

    /// Like [`try_lock`](Self::try_lock), for async code. Cancel-safe.
    ///
    /// # Errors
    ///
    /// As [`lock`](Self::lock).
    pub async fn try_lock_async(&self) -> Result<Option<OpenedGuard>, Error> {
        match self {
            Self::File(lock) => Ok(lock.try_lock_async().await?.map(OpenedGuard::File)),
            Self::Lease(lock) => Ok(lock.try_lock_async().await?.map(OpenedGuard::Lease)),
        }
    }

    /// Like [`lock_until`](Self::lock_until), for async code. Cancel-safe.
    ///
    /// # Errors
    ///
    /// As [`lock`](Self::lock).
    pub async fn lock_until_async(&self, deadline: Deadline) -> Result<Option<OpenedGuard>, Error> {
        match self {
            Self::File(lock) => Ok(lock.lock_until_async(deadline).await?.map(OpenedGuard::File)),
            Self::Lease(lock) => Ok(lock.lock_until_async(deadline).await?.map(OpenedGuard::Lease)),
        }
    }

    /// Returns the lock as a trait object. Its guards have no fence. Dropping a guard releases the
    /// lock. To wait until the lock is released, call
    /// [`DynGuard::release`](lockset_api::DynGuard::release).
    #[must_use]
    pub fn into_lock(self) -> Box<dyn DynLock> {
        match self {
            Self::File(lock) => Box::new(lock),
            Self::Lease(lock) => Box::new(lock),
        }
    }

    /// Returns the lock if its guards are leases.
    ///
    /// # Errors
    ///
    /// [`ErrorKind::Unsupported`] for a file lock, which has no fence.
    pub fn into_lease_lock(self) -> Result<RemoteLock, Error> {
        match self {
            Self::Lease(lock) => Ok(lock),
            Self::File(lock) => Err(no_fence().with_lock(lock.path().display())),
        }
    }
}

impl Lock for Opened {
    type Guard<'a> = OpenedGuard;
    type Error = Error;

    fn lock(&self) -> Result<OpenedGuard, Error> {
        Self::lock(self)
    }

    fn try_lock(&self) -> Result<Option<OpenedGuard>, Error> {
        Self::try_lock(self)
    }

    fn lock_until(&self, deadline: Deadline) -> Result<Option<OpenedGuard>, Error> {
        Self::lock_until(self, deadline)
    }

    fn release<'a>(guard: OpenedGuard) -> Result<Released, Error>
    where
        Self: 'a,
    {
        guard.release()
    }
}

impl AsyncLock for Opened {
    type Guard<'a> = OpenedGuard;
    type Error = Error;

    fn lock_async(&self) -> impl Future<Output = Result<OpenedGuard, Error>> + Send {
        Self::lock_async(self)
    }

    fn try_lock_async(&self) -> impl Future<Output = Result<Option<OpenedGuard>, Error>> + Send {
        Self::try_lock_async(self)
    }

    fn lock_until_async(
        &self,
        deadline: Deadline,
    ) -> impl Future<Output = Result<Option<OpenedGuard>, Error>> + Send {
        Self::lock_until_async(self, deadline)
    }
}

/// Holds an [`Opened`] lock, and releases it when dropped. It borrows nothing, and may be sent to
/// another thread or task.
///
/// ```
/// # let dir = tempfile::tempdir().unwrap();
/// # std::env::set_current_dir(&dir).unwrap();
/// let guard = lockset::open("file:nightly.lock")?.lock()?;
/// assert_eq!(guard.fence(), None, "only a lease has a fence");
/// guard.release()?;
/// # Ok::<(), lockset::Error>(())
/// ```
#[derive(Debug)]
#[must_use = "dropping the guard releases the lock"]
#[non_exhaustive]
pub enum OpenedGuard {
    /// The guard of a lock that cannot be lost.
    File(FileGuard),
    /// The guard of a lock that can be lost.
    Lease(RemoteLease),
}

impl OpenedGuard {
    /// Returns the fence of a lease, or `None` for a file lock.
    #[must_use]
    pub fn fence(&self) -> Option<Fence> {
        match self {
            Self::File(_) => None,
            Self::Lease(lease) => Some(lease.fence()),
        }
    }

    /// Releases the lock, and says whether it was still held. If the lock is on a server, waits for
    /// the server's answer.
    ///
    /// # Errors
    ///
    /// Those of [`RemoteLease::release`].
    pub fn release(self) -> Result<Released, Error> {
        match self {
            Self::File(guard) => <FileLock as Lock>::release(guard),
            Self::Lease(lease) => lease.release(),
        }
    }

    /// Like [`release`](Self::release), for async code. Cancel-safe: the lock is released even if
    /// the future is dropped.
    ///
    /// # Errors
    ///
    /// As [`release`](Self::release).
    pub async fn release_async(self) -> Result<Released, Error> {
        match self {
            Self::File(guard) => <FileLock as Lock>::release(guard),
            Self::Lease(lease) => lease.release_async().await,
        }
    }
}

pub(crate) fn no_fence() -> Error {
    Error::new(
        ErrorKind::Unsupported,
        "a file lock has no fence; use a lease instead, such as sqlite: or redis:",
    )
}
