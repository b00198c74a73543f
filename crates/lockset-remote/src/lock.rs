//! The three kinds of locks on a server, and [`Claim`], the part that they have in common.

use core::fmt;
use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use lockset_api::{
    Admission, AsyncLock, AsyncPermits, AsyncSharedLock, Deadline, Error, ErrorKind, Lock, Name,
    Permits, Released, SharedLock,
};

use crate::engine::acquire::Acquire;
use crate::engine::driver::Caller;
use crate::engine::renewal::{LeaseConfig, Renewal};
use crate::engine::wait_mode::WaitMode;
use crate::lease::RemoteLease;
use crate::locks::{Locks, Observer};
use crate::request::DisplayNames;
use crate::{Mode, Request};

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
    /// [`Config`](ErrorKind::Config) if `ttl` is below 20 ms, above a day, or below three times the
    /// margin.
    pub fn with_ttl(self, ttl: Duration) -> Result<Self, Error> {
        Ok(Self { claim: self.claim.with_ttl(ttl)? })
    }

    /// Sets the margin: how much time a holder needs to stop its work after a loss; zero by
    /// default. A lease that is not renewed in time counts as lost early: at least this long before
    /// its TTL ends.
    ///
    /// # Errors
    ///
    /// [`Config`](ErrorKind::Config) if `margin` is more than a third of the TTL.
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

    /// The former name of [`request`](Self::request).
    #[deprecated(since = "0.1.2", note = "it returns a future, not a lease; use `request`")]
    pub fn acquire(&self, deadline: Deadline) -> Acquire {
        self.request(deadline)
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

/// A readers-writer lock on a server: readers share it, and a writer has it alone.
///
/// Requests are served in the order of their arrival. A waiting writer blocks the readers that come
/// after it, so neither writers nor readers starve. Every lease has a fence, a number that rises
/// with each grant. Readers get fences too, but a resource need only check the fences of writers.
///
/// ```
/// let ledger = lockset::Locks::in_memory().rw_lock("ledger")?;
/// let _reader = ledger.read()?;
/// let _other = ledger.try_read()?.expect("readers share the lock");
/// assert!(ledger.try_lock()?.is_none(), "a writer has to wait");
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

    /// Takes the lock exclusively if it is free; returns `Ok(None)` otherwise.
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
    /// # Errors
    ///
    /// As [`lock`](Self::lock).
    pub fn lock_until(&self, deadline: Deadline) -> Result<Option<RemoteLease>, Error> {
        self.claim.block_for(Mode::Exclusive, self.claim.wait_mode(deadline))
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

    /// Blocks until the lock can be shared with other readers.
    ///
    /// # Errors
    ///
    /// As [`lock`](Self::lock).
    pub fn read(&self) -> Result<RemoteLease, Error> {
        self.claim.block(Mode::Shared)
    }

    /// Shares the lock if that is possible at once; returns `Ok(None)` otherwise.
    ///
    /// # Errors
    ///
    /// As [`read`](Self::read).
    pub fn try_read(&self) -> Result<Option<RemoteLease>, Error> {
        self.claim.block_for(Mode::Shared, WaitMode::Try)
    }

    /// Like [`read`](Self::read), but returns `Ok(None)` once `deadline` has passed. If it has
    /// passed already, makes one attempt.
    ///
    /// # Errors
    ///
    /// As [`read`](Self::read).
    pub fn read_until(&self, deadline: Deadline) -> Result<Option<RemoteLease>, Error> {
        self.claim.block_for(Mode::Shared, self.claim.wait_mode(deadline))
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
    /// As [`read`](Self::read).
    pub async fn try_read_async(&self) -> Result<Option<RemoteLease>, Error> {
        self.claim.try_acquire(Mode::Shared).await
    }

    /// Like [`read_until`](Self::read_until), for async code. Cancel-safe.
    ///
    /// # Errors
    ///
    /// As [`read`](Self::read).
    pub async fn read_until_async(&self, deadline: Deadline) -> Result<Option<RemoteLease>, Error> {
        self.claim.acquire_until(Mode::Shared, deadline).await
    }

    /// Starts to wait as a writer until `deadline`. If the deadline has passed, makes one attempt.
    pub fn request(&self, deadline: Deadline) -> Acquire {
        self.claim.acquire_until(Mode::Exclusive, deadline)
    }

    /// The former name of [`request`](Self::request).
    #[deprecated(since = "0.1.2", note = "it returns a future, not a lease; use `request`")]
    pub fn acquire(&self, deadline: Deadline) -> Acquire {
        self.request(deadline)
    }

    /// Like [`request`](Self::request), as a reader.
    pub fn request_shared(&self, deadline: Deadline) -> Acquire {
        self.claim.acquire_until(Mode::Shared, deadline)
    }

    /// The former name of [`request_shared`](Self::request_shared).
    #[deprecated(since = "0.1.2", note = "it returns a future, not a lease; use `request_shared`")]
    pub fn acquire_shared(&self, deadline: Deadline) -> Acquire {
        self.request_shared(deadline)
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
    /// As [`lock`](Self::lock).
    pub fn try_write(&self) -> Result<Option<RemoteLease>, Error> {
        self.try_lock()
    }

    /// The same as [`try_lock_async`](Self::try_lock_async).
    ///
    /// # Errors
    ///
    /// As [`lock`](Self::lock).
    pub async fn try_write_async(&self) -> Result<Option<RemoteLease>, Error> {
        self.try_lock_async().await
    }

    /// The same as [`lock_until`](Self::lock_until).
    ///
    /// # Errors
    ///
    /// As [`lock`](Self::lock).
    pub fn write_until(&self, deadline: Deadline) -> Result<Option<RemoteLease>, Error> {
        self.lock_until(deadline)
    }

    /// The same as [`lock_until_async`](Self::lock_until_async).
    ///
    /// # Errors
    ///
    /// As [`lock`](Self::lock).
    pub async fn write_until_async(
        &self,
        deadline: Deadline,
    ) -> Result<Option<RemoteLease>, Error> {
        self.lock_until_async(deadline).await
    }
}

impl Lock for RemoteRwLock {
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

    fn try_lock_async(&self) -> impl Future<Output = Result<Option<RemoteLease>, Error>> + Send {
        Self::try_lock_async(self)
    }

    fn lock_until_async(
        &self,
        deadline: Deadline,
    ) -> impl Future<Output = Result<Option<RemoteLease>, Error>> + Send {
        Self::lock_until_async(self, deadline)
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

    fn try_read(&self) -> Result<Option<RemoteLease>, Error> {
        Self::try_read(self)
    }

    fn read_until(&self, deadline: Deadline) -> Result<Option<RemoteLease>, Error> {
        Self::read_until(self, deadline)
    }
}

impl AsyncSharedLock for RemoteRwLock {
    type SharedGuard<'a> = RemoteLease;

    fn read_async(&self) -> impl Future<Output = Result<RemoteLease, Error>> + Send {
        Self::read_async(self)
    }

    fn try_read_async(&self) -> impl Future<Output = Result<Option<RemoteLease>, Error>> + Send {
        Self::try_read_async(self)
    }

    fn read_until_async(
        &self,
        deadline: Deadline,
    ) -> impl Future<Output = Result<Option<RemoteLease>, Error>> + Send {
        Self::read_until_async(self, deadline)
    }
}

impl fmt::Debug for RemoteRwLock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.claim.debug(f, "RemoteRwLock")
    }
}

/// A counting semaphore that several machines can share. Its permits are leases.
///
/// Requests are served in the order of their arrival, even if a later request asks for fewer
/// permits. The permits of one request are one [`RemoteLease`]: they can be lost, and return to the
/// semaphore if their holder dies.
///
/// ```
/// use lockset::{Deadline, Locks, block_on};
/// use std::time::Duration;
///
/// let exports = Locks::in_memory().semaphore("exports", 3)?;
/// let _two = exports.acquire(2)?;
/// let _third = exports.try_acquire(1)?.expect("one permit is left");
/// let soon = Deadline::after(Duration::from_millis(10));
/// assert!(exports.acquire_until(1, soon)?.is_none());
/// assert!(block_on(exports.request(1, soon)?)?.is_none());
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
    pub fn permits(&self) -> u32 {
        self.permits
    }

    /// Blocks until `n` permits are granted.
    ///
    /// # Errors
    ///
    /// As [`request`](Self::request) and [`RemoteLock::lock`].
    pub fn acquire(&self, n: usize) -> Result<RemoteLease, Error> {
        self.claim.block(self.mode(n)?)
    }

    /// Takes `n` permits if they are free and no earlier request is waiting; returns `Ok(None)`
    /// otherwise.
    ///
    /// # Errors
    ///
    /// As [`acquire`](Self::acquire).
    pub fn try_acquire(&self, n: usize) -> Result<Option<RemoteLease>, Error> {
        self.claim.block_for(self.mode(n)?, WaitMode::Try)
    }

    /// Like [`acquire`](Self::acquire), but returns `Ok(None)` once `deadline` has passed. If it
    /// has passed already, makes one attempt.
    ///
    /// # Errors
    ///
    /// As [`acquire`](Self::acquire).
    pub fn acquire_until(
        &self,
        n: usize,
        deadline: Deadline,
    ) -> Result<Option<RemoteLease>, Error> {
        self.claim.block_for(self.mode(n)?, self.claim.wait_mode(deadline))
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
    /// As [`acquire`](Self::acquire).
    pub async fn try_acquire_async(&self, n: usize) -> Result<Option<RemoteLease>, Error> {
        self.claim.try_acquire(self.mode(n)?).await
    }

    /// Like [`acquire_until`](Self::acquire_until), for async code. Cancel-safe.
    ///
    /// # Errors
    ///
    /// As [`acquire`](Self::acquire).
    pub async fn acquire_until_async(
        &self,
        n: usize,
        deadline: Deadline,
    ) -> Result<Option<RemoteLease>, Error> {
        self.claim.acquire_until(self.mode(n)?, deadline).await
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

    /// The former name of [`request`](Self::request).
    ///
    /// # Errors
    ///
    /// As [`request`](Self::request).
    #[deprecated(since = "0.1.2", note = "it returns a future, not a lease; use `request`")]
    pub fn acquire_by(&self, n: usize, deadline: Deadline) -> Result<Acquire, Error> {
        self.request(n, deadline)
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

    fn try_acquire(&self, n: usize) -> Result<Option<RemoteLease>, Error> {
        Self::try_acquire(self, n)
    }

    fn acquire_until(&self, n: usize, deadline: Deadline) -> Result<Option<RemoteLease>, Error> {
        Self::acquire_until(self, n, deadline)
    }

    fn admission_rules(&self) -> Admission {
        Admission::Permits(self.permits as usize)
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
    ) -> impl Future<Output = Result<Option<RemoteLease>, Error>> + Send {
        Self::acquire_until_async(self, n, deadline)
    }

    fn admission_rules(&self) -> Admission {
        Admission::Permits(self.permits as usize)
    }
}

impl fmt::Debug for RemoteSemaphore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.claim.debug(f, "RemoteSemaphore")
    }
}

/// A lock of any kind with its settings, ready to be requested.
#[derive(Clone)]
pub(crate) struct Claim {
    locks: Locks,
    /// The names of the lock. The list is never empty.
    pub(crate) names: Arc<[Name]>,
    config: LeaseConfig,
    note: Option<Arc<str>>,
}

impl Claim {
    /// Creates a claim to all of `names`. Fails if `names` is empty or contains a name twice, or if
    /// the store does not support all of `modes`.
    pub(crate) fn new(locks: &Locks, names: Arc<[Name]>, modes: &[Mode]) -> Result<Self, Error> {
        if names.is_empty() {
            return Err(Error::new(ErrorKind::Config, "a lock needs at least one name"));
        }
        if let Some(twice) = listed_twice(&names) {
            let why = "the name is listed twice";
            return Err(Error::new(ErrorKind::Config, why).with_lock(twice));
        }
        for &mode in modes {
            let refused = locks.engine.store.check(&names, mode);
            refused.map_err(|error| error.with_lock(DisplayNames(&names)))?;
        }
        Ok(Self { locks: locks.clone(), names, config: LeaseConfig::default(), note: None })
    }

    pub(crate) fn with_ttl(self, ttl: Duration) -> Result<Self, Error> {
        let config = self.config.with_ttl(ttl);
        let config = config.map_err(|error| error.with_lock(DisplayNames(&self.names)))?;
        Ok(Self { config, ..self })
    }

    pub(crate) fn with_margin(self, margin: Duration) -> Result<Self, Error> {
        let config = self.config.with_margin(margin);
        let config = config.map_err(|error| error.with_lock(DisplayNames(&self.names)))?;
        Ok(Self { config, ..self })
    }

    pub(crate) fn with_renewal(mut self, renewal: Renewal) -> Self {
        self.config.renewal = renewal;
        self
    }

    pub(crate) fn with_note(self, note: &str) -> Self {
        let note = Some(note.replace(char::is_control, " ").into());
        Self { note, ..self }
    }

    /// Waits for the lock without a time limit.
    pub(crate) async fn acquire(&self, mode: Mode) -> Result<RemoteLease, Error> {
        self.acquire_until(mode, Deadline::NEVER).await?.ok_or_else(timed_out)
    }

    pub(crate) fn try_acquire(&self, mode: Mode) -> Acquire {
        self.request(mode, WaitMode::Try, Caller::Async)
    }

    /// Waits until `deadline`. If the deadline has passed, makes one attempt.
    pub(crate) fn acquire_until(&self, mode: Mode, deadline: Deadline) -> Acquire {
        self.request(mode, self.wait_mode(deadline), Caller::Async)
    }

    fn wait_mode(&self, deadline: Deadline) -> WaitMode {
        self.locks.engine.driver.ahead(deadline).map_or(WaitMode::Try, WaitMode::Until)
    }

    fn request(&self, mode: Mode, wait_mode: WaitMode, caller: Caller) -> Acquire {
        let request = Request::of(Arc::clone(&self.names), mode, self.config.ttl);
        let request = request.map(|request| {
            let mut holder = self.locks.holder.clone().unwrap_or(request.holder);
            if let Mode::Permits { of, .. } = mode {
                holder = crate::holder::with_permits(holder, of);
            }
            Request { holder, note: self.note.clone(), ..request }
        });
        Acquire::new(&self.locks.engine, request, self.config, wait_mode, caller)
    }

    /// Like [`acquire`](Self::acquire), but blocks the thread.
    fn block(&self, mode: Mode) -> Result<RemoteLease, Error> {
        self.block_for(mode, WaitMode::Until(Deadline::NEVER))?.ok_or_else(timed_out)
    }

    fn block_for(&self, mode: Mode, wait_mode: WaitMode) -> Result<Option<RemoteLease>, Error> {
        // Nothing is requested if `block_on` refuses to block.
        let acquisition = async { self.request(mode, wait_mode, Caller::Blocking).await };
        self.locks.engine.driver.block_on(acquisition)
    }

    /// Formats the claim as the lock of type `what`.
    pub(crate) fn debug(&self, f: &mut fmt::Formatter<'_>, what: &str) -> fmt::Result {
        let mut lock = f.debug_struct(what);
        lock.field("store", &self.locks.engine.store.label());
        lock.field("name", &DisplayNames(&self.names).to_string());
        lock.field("ttl", &self.config.ttl).field("renewal", &self.config.renewal).finish()
    }
}

fn listed_twice(names: &[Name]) -> Option<&Name> {
    if names.len() == 1 {
        return None;
    }
    let mut seen = HashSet::with_capacity(names.len());
    names.iter().find(|name| !seen.insert(*name))
}

fn timed_out() -> Error {
    Error::new(ErrorKind::Other, "a wait without a deadline has timed out")
}
