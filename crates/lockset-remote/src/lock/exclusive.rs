//! The lock on a server that has one holder at a time.

use core::fmt;
use std::time::Duration;

use lockset_api::{AsyncLock, Deadline, Error, Lock, Name, Released};

use super::Claim;
use crate::engine::acquire::Acquire;
use crate::engine::renewal::Renewal;
use crate::engine::wait_mode::WaitMode;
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
/// assert!(lock.try_lock()?.is_none());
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
    /// Sets how long a grant lasts if it is not renewed; 10 s by default. If a holder dies, its
    /// lock stays taken for up to this time.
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
    /// If the server fails or refuses: see [`request`](Self::request). It is not an error if the
    /// lock is held.
    pub fn lock(&self) -> Result<RemoteLease, Error> {
        self.claim.block(Mode::Exclusive)
    }

    /// Takes the lock if it is free; returns `Ok(None)` otherwise.
    ///
    /// ```
    /// let nightly = lockset::Locks::in_memory().mutex("report")?;
    /// match nightly.try_lock()? {
    ///     Some(lease) => println!("reporting, with fence {}", lease.fence()),
    ///     None => println!("another machine writes the report"),
    /// }
    /// # Ok::<(), lockset::Error>(())
    /// ```
    ///
    /// # Errors
    ///
    /// As [`lock`](Self::lock).
    pub fn try_lock(&self) -> Result<Option<RemoteLease>, Error> {
        self.claim.block_for(Mode::Exclusive, WaitMode::Try)
    }

    /// Like [`lock`](Self::lock), but returns `Ok(None)` once `deadline` has passed. If it has
    /// passed already, makes one attempt.
    ///
    /// The time to connect counts. So with a short deadline or a silent server, `Ok(None)` does not
    /// prove that the lock is taken. [`try_lock`](Self::try_lock) waits for the server's answer.
    ///
    /// ```
    /// use lockset::{Deadline, Locks};
    /// use std::time::Duration;
    ///
    /// let nightly = Locks::in_memory().mutex("report")?;
    /// # let nightly = nightly.with_ttl(std::time::Duration::from_secs(600))?;
    /// let _held = nightly.lock()?;
    /// assert!(nightly.lock_until(Deadline::after(Duration::from_millis(10)))?.is_none());
    /// # Ok::<(), lockset::Error>(())
    /// ```
    ///
    /// # Errors
    ///
    /// As [`lock`](Self::lock).
    pub fn lock_until(&self, deadline: Deadline) -> Result<Option<RemoteLease>, Error> {
        self.claim.block_for(Mode::Exclusive, self.claim.wait_mode(deadline))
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
    ///     assert!(nightly.try_lock_async().await?.is_none());
    ///     let soon = Deadline::after(Duration::from_millis(10));
    ///     assert!(nightly.lock_until_async(soon).await?.is_none());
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
    /// As [`lock`](Self::lock).
    pub async fn try_lock_async(&self) -> Result<Option<RemoteLease>, Error> {
        self.claim.try_acquire(Mode::Exclusive).await
    }

    /// Like [`lock_until`](Self::lock_until), for async code. Cancel-safe.
    ///
    /// # Errors
    ///
    /// As [`lock`](Self::lock).
    pub async fn lock_until_async(&self, deadline: Deadline) -> Result<Option<RemoteLease>, Error> {
        self.claim.acquire_until(Mode::Exclusive, deadline).await
    }

    /// Starts to wait for the lock until `deadline`. If the deadline has passed, makes one attempt.
    ///
    /// If the first attempt fails to get an answer, the wait ends with an error at once, because the
    /// address may be wrong. Once the server has answered, the wait outlasts failovers, outages and
    /// temporary refusals, such as "starting up" or "too many connections". If the latest attempt
    /// before the deadline has failed, the wait ends with that error instead of `Ok(None)`. It also
    /// ends with an error if a limit of the store, such as `connection_limit`, has kept the request
    /// from a lock that may be free.
    ///
    /// An attempt on a silent server takes up to 5 s to fail. If the deadline comes first, the wait
    /// ends with `Ok(None)`. So `Ok(None)` does not prove that the lock is taken; a try does.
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
    /// assert!(block_on(request)?.is_some());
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

    fn try_lock(&self) -> Result<Option<RemoteLease>, Error> {
        Self::try_lock(self)
    }

    fn lock_until(&self, deadline: Deadline) -> Result<Option<RemoteLease>, Error> {
        Self::lock_until(self, deadline)
    }

    fn release<'a>(lease: RemoteLease) -> Result<Released, Error>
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

    fn try_lock_async(&self) -> impl Future<Output = Result<Option<RemoteLease>, Error>> + Send {
        Self::try_lock_async(self)
    }

    fn lock_until_async(
        &self,
        deadline: Deadline,
    ) -> impl Future<Output = Result<Option<RemoteLease>, Error>> + Send {
        Self::lock_until_async(self, deadline)
    }
}

impl fmt::Debug for RemoteLock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.claim.debug(f, "RemoteLock")
    }
}
