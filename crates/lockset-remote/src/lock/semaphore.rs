//! The counting semaphore on a server.

use core::fmt;
use std::time::Duration;

use lockset_api::{Admission, AsyncPermits, Deadline, Error, ErrorKind, Name, Permits, TryError};

use super::{Acquire, Claim};
#[cfg(doc)]
use crate::RemoteLock;
use crate::engine::renewal::Renewal;
use crate::lease::RemoteLease;
use crate::request::Mode;

/// A counting semaphore that several machines can share. Its permits are leases.
///
/// Requests are served in the order of their arrival, even if a later request asks for fewer
/// permits. The permits of one request are one [`RemoteLease`]: they can be lost, and return to the
/// semaphore if their holder dies. The fence of a permit cannot protect a row: of two valid
/// holders, the row would refuse the earlier one.
///
/// ```
/// use lockset::{Deadline, Locks, block_on};
/// use std::time::Duration;
///
/// let exports = Locks::in_memory().semaphore("exports", 3)?;
/// # let exports = exports.with_ttl(std::time::Duration::from_secs(600))?;
/// let _two = exports.acquire(2)?;
/// let _third = exports.try_acquire(1)?;
/// let soon = Deadline::after(Duration::from_millis(10));
/// assert!(exports.acquire_until(1, soon).is_err());
/// assert!(block_on(exports.request(1, soon)?).is_err());
/// # Ok::<(), lockset::Error>(())
/// ```
#[derive(Clone)]
#[must_use = "this only names the lock; call `acquire` on it"]
pub struct RemoteSemaphore {
    pub(crate) claim: Claim,
    pub(crate) permits: u32,
}

impl RemoteSemaphore {
    /// Sets how long a grant lasts if it is not renewed, like [`RemoteLock::with_ttl`].
    ///
    /// # Errors
    ///
    /// As [`RemoteLock::with_ttl`].
    pub fn with_ttl(self, ttl: Duration) -> Result<Self, Error> {
        Ok(Self { claim: self.claim.with_ttl(ttl)?, ..self })
    }

    /// Sets the margin, like [`RemoteLock::with_margin`].
    ///
    /// # Errors
    ///
    /// As [`RemoteLock::with_margin`].
    pub fn with_margin(self, margin: Duration) -> Result<Self, Error> {
        Ok(Self { claim: self.claim.with_margin(margin)?, ..self })
    }

    /// Sets whether, and for how long, a lease is renewed; by default as long as it is held.
    pub fn with_renewal(self, renewal: Renewal) -> Self {
        Self { claim: self.claim.with_renewal(renewal), ..self }
    }

    /// Adds a note about the semaphore's purpose, which [`inspect`](crate::Locks::inspect) shows.
    pub fn with_note(self, note: &str) -> Self {
        Self { claim: self.claim.with_note(note), ..self }
    }

    /// Returns the semaphore's name.
    #[must_use]
    pub fn name(&self) -> &Name {
        &self.claim.names[0]
    }

    /// Returns how many permits the semaphore has.
    #[must_use]
    pub fn permits(&self) -> usize {
        self.permits as usize
    }

    /// Blocks until `n` permits are granted.
    ///
    /// # Errors
    ///
    /// As [`request`](Self::request) and [`RemoteLock::lock`].
    pub fn acquire(&self, n: usize) -> Result<RemoteLease, Error> {
        self.claim.block(self.mode(n)?)
    }

    /// Takes `n` permits if they are free and no earlier request is waiting.
    ///
    /// # Errors
    ///
    /// [`Busy`](TryError::Busy) if the request would have to wait. Otherwise as
    /// [`acquire`](Self::acquire).
    pub fn try_acquire(&self, n: usize) -> Result<RemoteLease, TryError> {
        self.claim.try_blocking(self.mode(n)?)
    }

    /// Like [`acquire`](Self::acquire), but gives up at `deadline`. If it has passed already, makes
    /// one attempt.
    ///
    /// # Errors
    ///
    /// [`Busy`](TryError::Busy) once `deadline` has passed. Otherwise as
    /// [`acquire`](Self::acquire).
    pub fn acquire_until(&self, n: usize, deadline: Deadline) -> Result<RemoteLease, TryError> {
        self.claim.block_until(self.mode(n)?, deadline)
    }

    /// Like [`acquire_until`](Self::acquire_until), but waits for at most `timeout`.
    ///
    /// # Errors
    ///
    /// As [`acquire_until`](Self::acquire_until).
    pub fn try_acquire_for(&self, n: usize, timeout: Duration) -> Result<RemoteLease, TryError> {
        self.acquire_until(n, Deadline::after(timeout))
    }

    /// Like [`acquire`](Self::acquire), for async code. Cancel-safe.
    ///
    /// # Errors
    ///
    /// As [`acquire`](Self::acquire).
    pub async fn acquire_async(&self, n: usize) -> Result<RemoteLease, Error> {
        self.claim.acquire(self.mode(n)?).await
    }

    /// Like [`try_acquire`](Self::try_acquire), for async code. Cancel-safe.
    ///
    /// # Errors
    ///
    /// As [`try_acquire`](Self::try_acquire).
    pub async fn try_acquire_async(&self, n: usize) -> Result<RemoteLease, TryError> {
        self.claim.try_acquire(self.mode(n)?).await
    }

    /// Like [`acquire_until`](Self::acquire_until), for async code. Cancel-safe.
    ///
    /// # Errors
    ///
    /// As [`acquire_until`](Self::acquire_until).
    pub async fn acquire_until_async(
        &self,
        n: usize,
        deadline: Deadline,
    ) -> Result<RemoteLease, TryError> {
        self.claim.acquire_until(self.mode(n)?, deadline).await
    }

    /// Like [`acquire_until_async`](Self::acquire_until_async), but waits for at most `timeout`.
    ///
    /// # Errors
    ///
    /// As [`acquire_until_async`](Self::acquire_until_async).
    pub async fn try_acquire_for_async(
        &self,
        n: usize,
        timeout: Duration,
    ) -> Result<RemoteLease, TryError> {
        self.acquire_until_async(n, Deadline::after(timeout)).await
    }

    /// Starts to wait for `n` permits until `deadline`. If the deadline has passed, makes one
    /// attempt.
    ///
    /// # Errors
    ///
    /// [`Config`](ErrorKind::Config) if `n` is zero, or more than the semaphore's number of
    /// permits.
    pub fn request(&self, n: usize, deadline: Deadline) -> Result<Acquire, Error> {
        Ok(self.claim.acquire_until(self.mode(n)?, deadline))
    }

    fn mode(&self, n: usize) -> Result<Mode, Error> {
        match u32::try_from(n) {
            Ok(n) if (1..=self.permits).contains(&n) => Ok(Mode::Permits { n, of: self.permits }),
            _ => {
                let why = format!("{n} permits of {} can never be granted", self.permits);
                Err(Error::new(ErrorKind::Config, why).with_lock(self.name()))
            }
        }
    }
}

impl Permits for RemoteSemaphore {
    type Permit<'a> = RemoteLease;
    type Error = Error;

    fn acquire(&self, n: usize) -> Result<RemoteLease, Error> {
        Self::acquire(self, n)
    }

    fn try_acquire(&self, n: usize) -> Result<RemoteLease, TryError> {
        Self::try_acquire(self, n)
    }

    fn acquire_until(&self, n: usize, deadline: Deadline) -> Result<RemoteLease, TryError> {
        Self::acquire_until(self, n, deadline)
    }

    fn release_permits<'a>(lease: RemoteLease) -> Result<(), Error>
    where
        Self: 'a,
    {
        lease.release()
    }

    fn admission_rules(&self) -> Admission {
        Admission::Permits(self.permits())
    }
}

impl AsyncPermits for RemoteSemaphore {
    type Permit<'a> = RemoteLease;
    type Error = Error;

    fn acquire_async(&self, n: usize) -> impl Future<Output = Result<RemoteLease, Error>> + Send {
        Self::acquire_async(self, n)
    }

    fn acquire_until_async(
        &self,
        n: usize,
        deadline: Deadline,
    ) -> impl Future<Output = Result<RemoteLease, TryError>> + Send {
        Self::acquire_until_async(self, n, deadline)
    }

    fn release_permits_async<'a>(
        lease: RemoteLease,
    ) -> impl Future<Output = Result<(), Error>> + Send
    where
        Self: 'a,
    {
        lease.release_async()
    }

    fn admission_rules(&self) -> Admission {
        Admission::Permits(self.permits())
    }
}

impl fmt::Debug for RemoteSemaphore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.claim.debug(f, "RemoteSemaphore")
    }
}
