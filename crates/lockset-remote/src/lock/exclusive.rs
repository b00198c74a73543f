//! The lock on a server that has one holder at a time.

use core::fmt;
use std::time::Duration;

use lockset_api::{AsyncLock, Deadline, Error, Fence, Lock, Name, TryError};

use super::{Acquire, Claim};
use crate::engine::renewal::Renewal;
use crate::lease::RemoteLease;
use crate::locks::{Locks, Observer};
use crate::request::Mode;

/// An exclusive lock on a server, with one or more names. All of its names are locked together.
///
/// It is a [`Lock`] and an [`AsyncLock`] whose guard is a [`RemoteLease`]. The lock belongs to the
/// lease, and not to a thread. So the lock is not re-entrant: a second request waits until the
/// first lease ends, even in the same thread.
///
/// The methods of both traits are also inherent, so only generic code has to import the traits:
///
/// ```
/// # #![deny(unused_must_use)]
/// let lock = lockset::Locks::in_memory().mutex("report")?;
/// # let lock = lock.with_ttl(std::time::Duration::from_secs(600))?;
/// let lease = lock.lock()?;
/// assert!(lock.try_lock().is_err());
/// println!("working with fence {}", lease.fence());
/// lease.release()?;
/// # Ok::<(), lockset::Error>(())
/// ```
#[derive(Clone)]
#[must_use = "this only names the lock; call `lock` on it"]
pub struct RemoteLock {
    pub(crate) claim: Claim,
}

impl RemoteLock {
    /// Sets how long a grant lasts if it is not renewed. If a holder dies, its lock stays taken for
    /// up to this time. The default is 10 s, unless [`Locks::with_ttl`] has changed it.
    ///
    /// # Errors
    ///
    /// [`Config`](lockset_api::ErrorKind::Config) if `ttl` is below 20 ms, above a day, or below
    /// three times the margin.
    pub fn with_ttl(self, ttl: Duration) -> Result<Self, Error> {
        Ok(Self { claim: self.claim.with_ttl(ttl)? })
    }

    /// Sets the margin: how much time a holder needs to stop its work after a loss; zero by
    /// default. A lease that is not renewed in time counts as lost early: at least this long before
    /// its TTL ends.
    ///
    /// # Errors
    ///
    /// [`Config`](lockset_api::ErrorKind::Config) if `margin` is more than a third of the TTL.
    pub fn with_margin(self, margin: Duration) -> Result<Self, Error> {
        Ok(Self { claim: self.claim.with_margin(margin)? })
    }

    /// Sets a margin of a fifth of the TTL, unless one is set. This is public only for `Election`.
    #[doc(hidden)]
    pub fn with_default_margin(self) -> Self {
        Self { claim: self.claim.with_default_margin() }
    }

    /// Sets whether, and for how long, a lease is renewed; by default as long as it is held.
    pub fn with_renewal(self, renewal: Renewal) -> Self {
        Self { claim: self.claim.with_renewal(renewal) }
    }

    /// Adds a note about the lock's purpose, which [`inspect`](crate::Locks::inspect) shows.
    pub fn with_note(self, note: &str) -> Self {
        Self { claim: self.claim.with_note(note) }
    }

    /// Returns the lock's name. If the lock has several names, returns the first.
    #[must_use]
    pub fn name(&self) -> &Name {
        &self.claim.names[0]
    }

    /// Returns all names of this lock.
    #[must_use]
    pub fn names(&self) -> &[Name] {
        &self.claim.names
    }

    /// Returns the `Locks` value from which this lock was created. Use it, for example, to
    /// [inspect](Locks::inspect) this lock.
    #[must_use]
    pub fn locks(&self) -> &Locks {
        &self.claim.locks
    }

    /// Returns an observer that reports who holds the lock. It reports immediately, and again after
    /// each change. The observer polls the first of the lock's names, and pauses for `every` after
    /// each poll.
    pub fn observe(&self, every: Duration) -> Observer {
        Observer::new(&self.claim.locks.engine, self.name(), every)
    }

    /// Blocks until the lock is granted.
    ///
    /// # Errors
    ///
    /// If the server fails or refuses: see [`request`](Self::request).
    ///
    /// # Panics
    ///
    /// In a spawned task of tokio, where the wait could keep the holder from running. So do all
    /// other blocking waits for a lease. Call [`lock_async`](Self::lock_async) there. An async
    /// `main` and `spawn_blocking` may block.
    pub fn lock(&self) -> Result<RemoteLease, Error> {
        self.claim.block(Mode::Exclusive)
    }

    /// Takes the lock if it is free.
    ///
    /// ```
    /// use lockset::{Locks, Optional};
    ///
    /// let nightly = Locks::in_memory().mutex("report")?;
    /// match nightly.try_lock().optional()? {
    ///     Some(lease) => println!("reporting, with fence {}", lease.fence()),
    ///     None => println!("another machine writes the report"),
    /// }
    /// # Ok::<(), lockset::Error>(())
    /// ```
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
    /// The time to connect counts. So with a short deadline or a silent server, a timeout does not
    /// prove that the lock is taken. [`try_lock`](Self::try_lock) waits for the server's answer.
    ///
    /// ```
    /// use lockset::{Deadline, Locks};
    /// use std::time::Duration;
    ///
    /// let nightly = Locks::in_memory().mutex("report")?;
    /// # let nightly = nightly.with_ttl(std::time::Duration::from_secs(600))?;
    /// let _held = nightly.lock()?;
    /// assert!(nightly.lock_until(Deadline::after(Duration::from_millis(10))).is_err());
    /// # Ok::<(), lockset::Error>(())
    /// ```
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
    /// ```
    /// use lockset::{Deadline, Locks, block_on};
    /// use std::time::Duration;
    ///
    /// let nightly = Locks::in_memory().mutex("report")?;
    /// # let nightly = nightly.with_ttl(std::time::Duration::from_secs(600))?;
    /// block_on(async {
    ///     let lease = nightly.lock_async().await?;
    ///     assert!(nightly.try_lock_async().await.is_err());
    ///     let soon = Deadline::after(Duration::from_millis(10));
    ///     assert!(nightly.lock_until_async(soon).await.is_err());
    ///     lease.release_async().await
    /// })?;
    /// # Ok::<(), lockset::Error>(())
    /// ```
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

    /// Starts to wait for the lock until `deadline`. If the deadline has passed, makes one attempt.
    ///
    /// If the first attempt fails to get an answer, the wait ends with an error at once, because the
    /// address may be wrong. Once the server has answered, the wait outlasts failovers, outages and
    /// temporary refusals, such as "starting up" or "too many connections". If the latest attempt
    /// before the deadline has failed, the wait ends with that error instead of a timeout. It also
    /// ends with an error if a limit of the store, such as `connection_limit`, has kept the request
    /// from a lock that may be free.
    ///
    /// An attempt on a silent server takes up to 5 s to fail. If the deadline comes first, the wait
    /// times out. So a timeout does not prove that the lock is taken; a try does.
    ///
    /// Two kinds of refusal end a wait earlier. A refusal for good, such as a missing permission,
    /// ends it at once, or after 5 s at most if the request was already waiting. And a wait without
    /// a deadline ends if the server refuses all its attempts for the first minute.
    ///
    /// ```
    /// use lockset::{Deadline, Locks, block_on};
    /// use std::time::Duration;
    ///
    /// let nightly = Locks::in_memory().mutex("report")?;
    /// let request = nightly.request(Deadline::after(Duration::from_secs(60)));
    /// assert!(block_on(request).is_ok());
    /// # Ok::<(), lockset::Error>(())
    /// ```
    pub fn request(&self, deadline: Deadline) -> Acquire {
        self.claim.acquire_until(Mode::Exclusive, deadline)
    }
}

impl Lock for RemoteLock {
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
}

impl AsyncLock for RemoteLock {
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
}

impl fmt::Debug for RemoteLock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.claim.debug(f, "RemoteLock")
    }
}
