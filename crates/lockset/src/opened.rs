//! A lock that was opened by its URL, and its guard.

use core::time::Duration;
use lockset_api::{AsyncLock, Deadline, DynLock, Error, ErrorKind, Fence, Lock, Lost, TryError};
use lockset_file::{FileGuard, FileLock};
use lockset_remote::{RemoteLease, RemoteLock};

/// A lock that was opened by its URL.
///
/// Threads and tasks can lock it as it is, and its clones name the same lock. If the lock can be
/// lost, its [guard](OpenedGuard) has a [`Fence`] and tells of a loss.
///
/// ```
/// # let dir = tempfile::tempdir().unwrap();
/// # std::env::set_current_dir(&dir).unwrap();
/// let lock = lockset::open("file:nightly.lock")?;
/// let guard = lock.lock()?;
/// assert!(lock.try_lock().is_err());
/// guard.release()?;
/// # Ok::<(), lockset::Error>(())
/// ```
#[derive(Clone, Debug)]
#[non_exhaustive]
#[must_use = "this only names the lock; call `lock` on it"]
pub enum Opened {
    /// A lock that cannot be lost.
    File(FileLock),
    /// A lock that can be lost.
    Lease(RemoteLock),
}

impl Opened {
    /// Sets the TTL of a lease, as [`RemoteLock::with_ttl`] does. A file lock needs none, because
    /// it ends with its holder's process. So it stays unchanged.
    ///
    /// # Errors
    ///
    /// Those of [`RemoteLock::with_ttl`].
    pub fn with_ttl(self, ttl: Duration) -> Result<Self, Error> {
        match self {
            Self::File(_) => Ok(self),
            Self::Lease(lock) => lock.with_ttl(ttl).map(Self::Lease),
        }
    }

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

    /// Takes the lock if it is free.
    ///
    /// # Errors
    ///
    /// [`Busy`](TryError::Busy) if the caller would have to wait. Otherwise as
    /// [`lock`](Self::lock).
    pub fn try_lock(&self) -> Result<OpenedGuard, TryError> {
        match self {
            Self::File(lock) => lock.try_lock().map(OpenedGuard::File),
            Self::Lease(lock) => lock.try_lock().map(OpenedGuard::Lease),
        }
    }

    /// Like [`lock`](Self::lock), but gives up at `deadline`. If it has passed already, makes
    /// one attempt.
    ///
    /// # Errors
    ///
    /// [`Busy`](TryError::Busy) once `deadline` has passed. Otherwise as [`lock`](Self::lock).
    pub fn lock_until(&self, deadline: Deadline) -> Result<OpenedGuard, TryError> {
        match self {
            Self::File(lock) => lock.lock_until(deadline).map(OpenedGuard::File),
            Self::Lease(lock) => lock.lock_until(deadline).map(OpenedGuard::Lease),
        }
    }

    /// Like [`lock_until`](Self::lock_until), but waits for at most `timeout`.
    ///
    /// # Errors
    ///
    /// As [`lock_until`](Self::lock_until).
    pub fn try_lock_for(&self, timeout: Duration) -> Result<OpenedGuard, TryError> {
        self.lock_until(Deadline::after(timeout))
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
    /// As [`try_lock`](Self::try_lock).
    pub async fn try_lock_async(&self) -> Result<OpenedGuard, TryError> {
        match self {
            Self::File(lock) => lock.try_lock_async().await.map(OpenedGuard::File),
            Self::Lease(lock) => lock.try_lock_async().await.map(OpenedGuard::Lease),
        }
    }

    /// Like [`lock_until`](Self::lock_until), for async code. Cancel-safe.
    ///
    /// # Errors
    ///
    /// As [`lock_until`](Self::lock_until).
    pub async fn lock_until_async(&self, deadline: Deadline) -> Result<OpenedGuard, TryError> {
        match self {
            Self::File(lock) => lock.lock_until_async(deadline).await.map(OpenedGuard::File),
            Self::Lease(lock) => lock.lock_until_async(deadline).await.map(OpenedGuard::Lease),
        }
    }

    /// Like [`lock_until_async`](Self::lock_until_async), but waits for at most `timeout`.
    ///
    /// # Errors
    ///
    /// As [`lock_until_async`](Self::lock_until_async).
    pub async fn try_lock_for_async(&self, timeout: Duration) -> Result<OpenedGuard, TryError> {
        self.lock_until_async(Deadline::after(timeout)).await
    }

    /// Returns the lock as a trait object. Only threads can lock that, and its guards cannot be
    /// sent to another thread.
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

    fn try_lock(&self) -> Result<OpenedGuard, TryError> {
        Self::try_lock(self)
    }

    fn lock_until(&self, deadline: Deadline) -> Result<OpenedGuard, TryError> {
        Self::lock_until(self, deadline)
    }

    fn fence<'a>(guard: &OpenedGuard) -> Option<Fence>
    where
        Self: 'a,
    {
        guard.fence()
    }

    fn release<'a>(guard: OpenedGuard) -> Result<(), Error>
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

    fn try_lock_async(&self) -> impl Future<Output = Result<OpenedGuard, TryError>> + Send {
        Self::try_lock_async(self)
    }

    fn lock_until_async(
        &self,
        deadline: Deadline,
    ) -> impl Future<Output = Result<OpenedGuard, TryError>> + Send {
        Self::lock_until_async(self, deadline)
    }

    fn fence<'a>(guard: &OpenedGuard) -> Option<Fence>
    where
        Self: 'a,
    {
        guard.fence()
    }

    fn release_async<'a>(guard: OpenedGuard) -> impl Future<Output = Result<(), Error>> + Send
    where
        Self: 'a,
    {
        guard.release_async()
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

    /// Returns a notice that reports the loss of a lease, or `None` for a file lock.
    #[must_use]
    pub fn lost(&self) -> Option<Lost> {
        match self {
            Self::File(_) => None,
            Self::Lease(lease) => Some(lease.lost()),
        }
    }

    /// Runs `work` as long as the lock is held, as [`RemoteLease::run`] does.
    ///
    /// # Errors
    ///
    /// [`Lost`](ErrorKind::Lost) if a lease was lost before the work ended. The work is dropped
    /// then.
    pub async fn run<T>(&self, work: impl Future<Output = T>) -> Result<T, Error> {
        match self {
            Self::File(_) => Ok(work.await),
            Self::Lease(lease) => lease.run(work).await,
        }
    }

    /// Releases the lock. If the lock is on a server, waits for the server's answer.
    ///
    /// # Errors
    ///
    /// Those of [`RemoteLease::release`], such as [`Lost`](ErrorKind::Lost).
    pub fn release(self) -> Result<(), Error> {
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
    pub async fn release_async(self) -> Result<(), Error> {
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
