//! The readers-writer lock on a server.

use core::fmt;
use std::time::Duration;

use lockset_api::{
    Admission, AsyncLock, AsyncSharedLock, Deadline, Error, Fence, Lock, Name, SharedLock, TryError,
};

use super::{Acquire, Claim};
#[cfg(doc)]
use crate::RemoteLock;
use crate::engine::renewal::Renewal;
use crate::lease::RemoteLease;
use crate::request::Mode;

/// A readers-writer lock on a server: readers share it, and a writer has it alone.
///
/// Requests are served in the order of their arrival. A waiting writer blocks the readers that come
/// after it, so neither writers nor readers starve. Every lease has a fence, a number that rises
/// with each grant. Readers get fences too, but a resource need only check the fences of writers.
///
/// ```
/// let ledger = lockset::Locks::in_memory().rw_lock("ledger")?;
/// # let ledger = ledger.with_ttl(std::time::Duration::from_secs(600))?;
/// let _reader = ledger.read()?;
/// let _other = ledger.try_read()?; // Readers share the lock.
/// assert!(ledger.try_lock().is_err(), "a writer has to wait");
/// # Ok::<(), lockset::Error>(())
/// ```
#[derive(Clone)]
#[must_use = "this only names the lock; call `read` or `write` on it"]
pub struct RemoteRwLock {
    pub(crate) claim: Claim,
}

impl RemoteRwLock {
    /// Sets how long a grant lasts if it is not renewed, like [`RemoteLock::with_ttl`].
    ///
    /// # Errors
    ///
    /// As [`RemoteLock::with_ttl`].
    pub fn with_ttl(self, ttl: Duration) -> Result<Self, Error> {
        Ok(Self { claim: self.claim.with_ttl(ttl)? })
    }

    /// Sets the margin, like [`RemoteLock::with_margin`].
    ///
    /// # Errors
    ///
    /// As [`RemoteLock::with_margin`].
    pub fn with_margin(self, margin: Duration) -> Result<Self, Error> {
        Ok(Self { claim: self.claim.with_margin(margin)? })
    }

    /// Sets whether, and for how long, a lease is renewed; by default as long as it is held.
    pub fn with_renewal(self, renewal: Renewal) -> Self {
        Self { claim: self.claim.with_renewal(renewal) }
    }

    /// Adds a note about the lock's purpose, which [`inspect`](crate::Locks::inspect) shows.
    pub fn with_note(self, note: &str) -> Self {
        Self { claim: self.claim.with_note(note) }
    }

    /// Returns the lock's name.
    #[must_use]
    pub fn name(&self) -> &Name {
        &self.claim.names[0]
    }

    /// Blocks until the lock is granted exclusively.
    ///
    /// # Errors
    ///
    /// As [`RemoteLock::lock`].
    pub fn lock(&self) -> Result<RemoteLease, Error> {
        self.claim.block(Mode::Exclusive)
    }

    /// Takes the lock exclusively if it is free.
    ///
    /// # Errors
    ///
    /// [`Busy`](TryError::Busy) if the caller would have to wait. Otherwise as
    /// [`lock`](Self::lock).
    pub fn try_lock(&self) -> Result<RemoteLease, TryError> {
        self.claim.try_blocking(Mode::Exclusive)
    }

    /// Like [`lock`](Self::lock), but gives up at `deadline`. If it has passed already, makes
    /// one attempt.
    ///
    /// # Errors
    ///
    /// [`Busy`](TryError::Busy) once `deadline` has passed. Otherwise as [`lock`](Self::lock).
    pub fn lock_until(&self, deadline: Deadline) -> Result<RemoteLease, TryError> {
        self.claim.block_until(Mode::Exclusive, deadline)
    }

    /// Like [`lock_until`](Self::lock_until), but waits for at most `timeout`.
    ///
    /// # Errors
    ///
    /// As [`lock_until`](Self::lock_until).
    pub fn try_lock_for(&self, timeout: Duration) -> Result<RemoteLease, TryError> {
        self.lock_until(Deadline::after(timeout))
    }

    /// Like [`lock`](Self::lock), for async code. Cancel-safe.
    ///
    /// # Errors
    ///
    /// As [`lock`](Self::lock).
    pub async fn lock_async(&self) -> Result<RemoteLease, Error> {
        self.claim.acquire(Mode::Exclusive).await
    }

    /// Like [`try_lock`](Self::try_lock), for async code. Cancel-safe.
    ///
    /// # Errors
    ///
    /// As [`try_lock`](Self::try_lock).
    pub async fn try_lock_async(&self) -> Result<RemoteLease, TryError> {
        self.claim.try_acquire(Mode::Exclusive).await
    }

    /// Like [`lock_until`](Self::lock_until), for async code. Cancel-safe.
    ///
    /// # Errors
    ///
    /// As [`lock_until`](Self::lock_until).
    pub async fn lock_until_async(&self, deadline: Deadline) -> Result<RemoteLease, TryError> {
        self.claim.acquire_until(Mode::Exclusive, deadline).await
    }

    /// Like [`lock_until_async`](Self::lock_until_async), but waits for at most `timeout`.
    ///
    /// # Errors
    ///
    /// As [`lock_until_async`](Self::lock_until_async).
    pub async fn try_lock_for_async(&self, timeout: Duration) -> Result<RemoteLease, TryError> {
        self.lock_until_async(Deadline::after(timeout)).await
    }

    /// Blocks until the lock can be shared with other readers.
    ///
    /// # Errors
    ///
    /// As [`lock`](Self::lock).
    pub fn read(&self) -> Result<RemoteLease, Error> {
        self.claim.block(Mode::Shared)
    }

    /// Shares the lock if that is possible at once.
    ///
    /// # Errors
    ///
    /// [`Busy`](TryError::Busy) if the caller would have to wait. Otherwise as
    /// [`read`](Self::read).
    pub fn try_read(&self) -> Result<RemoteLease, TryError> {
        self.claim.try_blocking(Mode::Shared)
    }

    /// Like [`read`](Self::read), but gives up at `deadline`. If it has passed already, makes
    /// one attempt.
    ///
    /// # Errors
    ///
    /// [`Busy`](TryError::Busy) once `deadline` has passed. Otherwise as [`read`](Self::read).
    pub fn read_until(&self, deadline: Deadline) -> Result<RemoteLease, TryError> {
        self.claim.block_until(Mode::Shared, deadline)
    }

    /// Like [`read_until`](Self::read_until), but waits for at most `timeout`.
    ///
    /// # Errors
    ///
    /// As [`read_until`](Self::read_until).
    pub fn try_read_for(&self, timeout: Duration) -> Result<RemoteLease, TryError> {
        self.read_until(Deadline::after(timeout))
    }

    /// Like [`read`](Self::read), for async code. Cancel-safe.
    ///
    /// # Errors
    ///
    /// As [`read`](Self::read).
    pub async fn read_async(&self) -> Result<RemoteLease, Error> {
        self.claim.acquire(Mode::Shared).await
    }

    /// Like [`try_read`](Self::try_read), for async code. Cancel-safe.
    ///
    /// # Errors
    ///
    /// As [`try_read`](Self::try_read).
    pub async fn try_read_async(&self) -> Result<RemoteLease, TryError> {
        self.claim.try_acquire(Mode::Shared).await
    }

    /// Like [`read_until`](Self::read_until), for async code. Cancel-safe.
    ///
    /// # Errors
    ///
    /// As [`read_until`](Self::read_until).
    pub async fn read_until_async(&self, deadline: Deadline) -> Result<RemoteLease, TryError> {
        self.claim.acquire_until(Mode::Shared, deadline).await
    }

    /// Like [`read_until_async`](Self::read_until_async), but waits for at most `timeout`.
    ///
    /// # Errors
    ///
    /// As [`read_until_async`](Self::read_until_async).
    pub async fn try_read_for_async(&self, timeout: Duration) -> Result<RemoteLease, TryError> {
        self.read_until_async(Deadline::after(timeout)).await
    }

    /// Starts to wait as a writer until `deadline`. If the deadline has passed, makes one attempt.
    pub fn request(&self, deadline: Deadline) -> Acquire {
        self.claim.acquire_until(Mode::Exclusive, deadline)
    }

    /// Like [`request`](Self::request), as a reader.
    pub fn request_shared(&self, deadline: Deadline) -> Acquire {
        self.claim.acquire_until(Mode::Shared, deadline)
    }
}

/// The exclusive methods, under the names that other reader-writer locks have for them.
impl RemoteRwLock {
    /// The same as [`lock`](Self::lock).
    ///
    /// # Errors
    ///
    /// As [`lock`](Self::lock).
    pub fn write(&self) -> Result<RemoteLease, Error> {
        self.lock()
    }

    /// The same as [`lock_async`](Self::lock_async).
    ///
    /// # Errors
    ///
    /// As [`lock`](Self::lock).
    pub async fn write_async(&self) -> Result<RemoteLease, Error> {
        self.lock_async().await
    }

    /// The same as [`try_lock`](Self::try_lock).
    ///
    /// # Errors
    ///
    /// As [`try_lock`](Self::try_lock).
    pub fn try_write(&self) -> Result<RemoteLease, TryError> {
        self.try_lock()
    }

    /// The same as [`try_lock_async`](Self::try_lock_async).
    ///
    /// # Errors
    ///
    /// As [`try_lock_async`](Self::try_lock_async).
    pub async fn try_write_async(&self) -> Result<RemoteLease, TryError> {
        self.try_lock_async().await
    }

    /// The same as [`lock_until`](Self::lock_until).
    ///
    /// # Errors
    ///
    /// As [`lock_until`](Self::lock_until).
    pub fn write_until(&self, deadline: Deadline) -> Result<RemoteLease, TryError> {
        self.lock_until(deadline)
    }

    /// Like [`write_until`](Self::write_until), but waits for at most `timeout`.
    ///
    /// # Errors
    ///
    /// As [`write_until`](Self::write_until).
    pub fn try_write_for(&self, timeout: Duration) -> Result<RemoteLease, TryError> {
        self.write_until(Deadline::after(timeout))
    }

    /// The same as [`lock_until_async`](Self::lock_until_async).
    ///
    /// # Errors
    ///
    /// As [`lock_until_async`](Self::lock_until_async).
    pub async fn write_until_async(&self, deadline: Deadline) -> Result<RemoteLease, TryError> {
        self.lock_until_async(deadline).await
    }

    /// Like [`write_until_async`](Self::write_until_async), but waits for at most `timeout`.
    ///
    /// # Errors
    ///
    /// As [`write_until_async`](Self::write_until_async).
    pub async fn try_write_for_async(&self, timeout: Duration) -> Result<RemoteLease, TryError> {
        self.write_until_async(Deadline::after(timeout)).await
    }
}

impl Lock for RemoteRwLock {
    type Guard<'a> = RemoteLease;
    type Error = Error;

    fn lock(&self) -> Result<RemoteLease, Error> {
        Self::lock(self)
    }

    fn try_lock(&self) -> Result<RemoteLease, TryError> {
        Self::try_lock(self)
    }

    fn lock_until(&self, deadline: Deadline) -> Result<RemoteLease, TryError> {
        Self::lock_until(self, deadline)
    }

    fn fence<'a>(lease: &RemoteLease) -> Option<Fence>
    where
        Self: 'a,
    {
        Some(lease.fence())
    }

    fn release<'a>(lease: RemoteLease) -> Result<(), Error>
    where
        Self: 'a,
    {
        lease.release()
    }

    fn admission_rules(&self) -> Admission {
        Admission::WritersFirst
    }
}

impl AsyncLock for RemoteRwLock {
    type Guard<'a> = RemoteLease;
    type Error = Error;

    fn lock_async(&self) -> impl Future<Output = Result<RemoteLease, Error>> + Send {
        Self::lock_async(self)
    }

    fn try_lock_async(&self) -> impl Future<Output = Result<RemoteLease, TryError>> + Send {
        Self::try_lock_async(self)
    }

    fn lock_until_async(
        &self,
        deadline: Deadline,
    ) -> impl Future<Output = Result<RemoteLease, TryError>> + Send {
        Self::lock_until_async(self, deadline)
    }

    fn fence<'a>(lease: &RemoteLease) -> Option<Fence>
    where
        Self: 'a,
    {
        Some(lease.fence())
    }

    fn release_async<'a>(lease: RemoteLease) -> impl Future<Output = Result<(), Error>> + Send
    where
        Self: 'a,
    {
        lease.release_async()
    }

    fn admission_rules(&self) -> Admission {
        Admission::WritersFirst
    }
}

impl SharedLock for RemoteRwLock {
    type SharedGuard<'a> = RemoteLease;

    fn read(&self) -> Result<RemoteLease, Error> {
        Self::read(self)
    }

    fn try_read(&self) -> Result<RemoteLease, TryError> {
        Self::try_read(self)
    }

    fn read_until(&self, deadline: Deadline) -> Result<RemoteLease, TryError> {
        Self::read_until(self, deadline)
    }

    fn release_shared<'a>(lease: RemoteLease) -> Result<(), Error>
    where
        Self: 'a,
    {
        lease.release()
    }
}

impl AsyncSharedLock for RemoteRwLock {
    type SharedGuard<'a> = RemoteLease;

    fn read_async(&self) -> impl Future<Output = Result<RemoteLease, Error>> + Send {
        Self::read_async(self)
    }

    fn try_read_async(&self) -> impl Future<Output = Result<RemoteLease, TryError>> + Send {
        Self::try_read_async(self)
    }

    fn read_until_async(
        &self,
        deadline: Deadline,
    ) -> impl Future<Output = Result<RemoteLease, TryError>> + Send {
        Self::read_until_async(self, deadline)
    }

    fn release_shared_async<'a>(
        lease: RemoteLease,
    ) -> impl Future<Output = Result<(), Error>> + Send
    where
        Self: 'a,
    {
        lease.release_async()
    }
}

impl fmt::Debug for RemoteRwLock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.claim.debug(f, "RemoteRwLock")
    }
}
