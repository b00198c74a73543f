//! The lock traits, for threads and for tasks, and the deadline that every wait takes.

use core::error::Error;
use core::fmt;
use core::hash::{Hash, Hasher};
use core::task::Poll;
use std::future::poll_fn;
use std::pin::pin;
use std::time::{Duration, Instant};

use crate::timer::Sleep;
use crate::{Admission, Released};

/// A lock that has one holder at a time. The lock is held as long as its guard lives.
///
/// Its three methods differ in how long they wait: [`lock`](Lock::lock) waits until the lock is
/// granted, [`try_lock`](Lock::try_lock) does not wait, and [`lock_until`](Lock::lock_until) waits
/// until a deadline. Every implementation promises the following, and the conformance suite checks
/// each promise:
///
/// - at most one guard exists at a time, among all locks that exclude each other (such as two file
///   locks on one file). The exceptions are a semaphore, whose `lock` takes one of its permits, a
///   lease that has been lost, and a lock file that has been deleted;
/// - dropping the guard, even during a panic, releases the lock and lets a waiter have it;
/// - the next holder sees what the holder did before the drop (Release and Acquire ordering);
/// - a waiter that gives up leaves no trace: it takes no wake-up meant for another waiter, and does
///   not get the lock afterwards.
///
/// The trait does not promise an order among waiters, nor that a holder may take the lock again. A
/// thread that locks twice may wait forever.
///
/// Only generic code needs this trait. Name it by its path instead of importing it: with the trait
/// in scope, `lock` on an `Arc<Mutex<T>>` is the trait's method, which returns a `Result`.
///
/// ```
/// use lockset::{Deadline, Locks, Mutex};
/// use std::time::Duration;
///
/// fn three_ways<L: lockset::Lock>(lock: &L) -> Result<(), L::Error> {
///     let guard = lock.lock()?;
///     assert!(lock.try_lock()?.is_none());
///     assert!(lock.lock_until(Deadline::after(Duration::from_millis(10)))?.is_none());
///     L::release(guard)?;
///     Ok(())
/// }
///
/// three_ways(&Mutex::new(()))?;
/// three_ways(&Locks::in_memory().mutex("report")?)?;
/// # Ok::<(), lockset::Error>(())
/// ```
pub trait Lock {
    /// Holds the lock, and releases it when dropped.
    type Guard<'a>
    where
        Self: 'a;
    /// Why the lock could not be taken; [`Infallible`](core::convert::Infallible) for a mutex.
    type Error: Error + Send + Sync + 'static;

    /// Waits until the lock is granted.
    ///
    /// # Errors
    ///
    /// If the lock itself fails: its server is gone, or its file is unreadable.
    fn lock(&self) -> Result<Self::Guard<'_>, Self::Error>;

    /// Takes the lock if it is free; returns `Ok(None)` if it is held.
    ///
    /// # Errors
    ///
    /// As [`Lock::lock`]. It is not an error if the lock is held.
    fn try_lock(&self) -> Result<Option<Self::Guard<'_>>, Self::Error>;

    /// Waits until the lock is granted. Returns `Ok(None)` once `deadline` has passed, and never
    /// earlier.
    ///
    /// A deadline in the past makes this a [`try_lock`](Lock::try_lock).
    ///
    /// # Errors
    ///
    /// As [`Lock::lock`]. It is not an error if the deadline has passed.
    fn lock_until(&self, deadline: Deadline) -> Result<Option<Self::Guard<'_>>, Self::Error>;

    /// Releases the lock, and says whether it was still held. If the guard is a lease, waits for
    /// the server's answer, as [`Lease::release`](crate::Lease::release) does.
    ///
    /// The default implementation drops the guard, which is enough for a lock that cannot be lost.
    /// A lock whose guards are leases overrides this method. So generic code can wait for the
    /// release of any lock.
    ///
    /// # Errors
    ///
    /// As [`Lease::release`](crate::Lease::release).
    fn release<'a>(guard: Self::Guard<'a>) -> Result<Released, Self::Error>
    where
        Self: 'a,
    {
        drop(guard);
        Ok(Released::InTime)
    }

    #[doc(hidden)]
    fn admission_rules(&self) -> Admission {
        Admission::Unknown
    }
}

/// A lock that many readers or one writer can hold.
///
/// The methods of [`Lock`] take the lock exclusively, and the methods of this trait share it. Each
/// lock documents whether a waiting writer keeps new readers out.
///
/// The trait has no `write`, which is [`lock`](Lock::lock) here. With the trait in scope, such a
/// method would replace the `write` of an `Arc<RwLock<T>>`.
///
/// ```
/// use lockset::{Deadline, RwLock};
/// use std::time::Duration;
///
/// fn share<L: lockset::SharedLock>(lock: &L) -> Result<(), L::Error> {
///     let _first = lock.read()?;
///     assert!(lock.try_read()?.is_some());
///     assert!(lock.read_until(Deadline::after(Duration::from_secs(1)))?.is_some());
///     assert!(lock.try_lock()?.is_none(), "a writer has to wait");
///     Ok(())
/// }
///
/// share(&RwLock::new(()))?;
/// # Ok::<(), lockset::Error>(())
/// ```
pub trait SharedLock: Lock {
    /// Holds a share of the lock, and releases it when dropped.
    type SharedGuard<'a>
    where
        Self: 'a;

    /// Waits until no writer holds the lock.
    ///
    /// # Errors
    ///
    /// As [`Lock::lock`].
    fn read(&self) -> Result<Self::SharedGuard<'_>, Self::Error>;

    /// Shares the lock if no writer holds it; returns `Ok(None)` if a writer holds it.
    ///
    /// # Errors
    ///
    /// As [`Lock::lock`].
    fn try_read(&self) -> Result<Option<Self::SharedGuard<'_>>, Self::Error>;

    /// Waits until no writer holds the lock. Returns `Ok(None)` once `deadline` has passed.
    ///
    /// # Errors
    ///
    /// As [`Lock::lock`].
    fn read_until(&self, deadline: Deadline) -> Result<Option<Self::SharedGuard<'_>>, Self::Error>;
}

/// A lock with a number of permits. A holder takes `n` of them at once, or none.
///
/// ```
/// use lockset::{Deadline, Semaphore};
/// use std::time::Duration;
///
/// fn use_up<P: lockset::Permits>(three: &P) -> Result<(), P::Error> {
///     let _two = three.acquire(2)?;
///     let _third = three.try_acquire(1)?.expect("one permit is left");
///     assert!(three.acquire_until(1, Deadline::after(Duration::from_millis(10)))?.is_none());
///     Ok(())
/// }
///
/// use_up(&Semaphore::new(3))?;
/// # Ok::<(), lockset::AcquireError>(())
/// ```
pub trait Permits {
    /// Holds the permits, and releases them when dropped.
    type Permit<'a>
    where
        Self: 'a;
    /// Why permits could not be taken.
    type Error: Error + Send + Sync + 'static;

    /// Waits until `n` permits are granted.
    ///
    /// # Errors
    ///
    /// If `n` permits can never be granted, or the lock itself fails.
    fn acquire(&self, n: usize) -> Result<Self::Permit<'_>, Self::Error>;

    /// Takes `n` permits if they are free; returns `Ok(None)` otherwise. A semaphore that serves in
    /// order also returns `Ok(None)` while an earlier request is waiting.
    ///
    /// # Errors
    ///
    /// As [`Permits::acquire`].
    fn try_acquire(&self, n: usize) -> Result<Option<Self::Permit<'_>>, Self::Error>;

    /// Waits until `n` permits are granted. Returns `Ok(None)` once `deadline` has passed.
    ///
    /// # Errors
    ///
    /// As [`Permits::acquire`].
    fn acquire_until(
        &self,
        n: usize,
        deadline: Deadline,
    ) -> Result<Option<Self::Permit<'_>>, Self::Error>;

    #[doc(hidden)]
    fn admission_rules(&self) -> Admission {
        Admission::Unknown
    }
}

/// [`Lock`] for tasks: a waiting task does not block its thread.
///
/// Method names end in `_async`, because most locks also have the blocking methods. Every future is
/// `Send` and cancel-safe: dropping the future gives up the wait, and releases the lock if it was
/// granted meanwhile.
///
/// ```
/// use lockset::{AsyncLock, AsyncMutex, Deadline, block_on};
/// use std::time::Duration;
///
/// async fn three_ways<L: AsyncLock>(lock: &L) -> Result<(), L::Error> {
///     let _guard = lock.lock_async().await?;
///     assert!(lock.try_lock_async().await?.is_none());
///     let soon = Deadline::after(Duration::from_millis(10));
///     assert!(lock.lock_until_async(soon).await?.is_none());
///     Ok(())
/// }
///
/// block_on(three_ways(&AsyncMutex::new(())))?;
/// # Ok::<(), lockset::Error>(())
/// ```
///
/// # Spawning generic code
///
/// A guard need not be `Send`. So generic code that spawns a task, and holds the guard across an
/// `.await`, needs the bound `for<'a> L::Guard<'a>: Send`. The same goes for
/// [`SharedGuard`](AsyncSharedLock::SharedGuard) and [`Permit`](AsyncPermits::Permit).
///
/// ```
/// use lockset::{AsyncLock, AsyncMutex};
/// use std::sync::Arc;
/// # fn spawn(task: impl Future<Output: Send> + Send + 'static) { lockset::block_on(task); }
///
/// fn spawn_alone<L>(lock: Arc<L>, job: impl Future<Output = ()> + Send + 'static)
/// where
///     L: AsyncLock + Send + 'static,
///     for<'a> L::Guard<'a>: Send,
/// {
///     // Such as `tokio::spawn`.
///     spawn(async move {
///         let _guard = lock.lock_async().await?;
///         job.await;
///         Ok::<(), L::Error>(())
///     });
/// }
///
/// spawn_alone(Arc::new(AsyncMutex::new(())), async { println!("alone") });
/// ```
///
/// Spawn inside the generic function, as here. If a caller spawns a generic `async fn`, and the
/// lock's type contains a reference or a `dyn`, the compiler may refuse it as "not general enough".
pub trait AsyncLock: Sync {
    /// Holds the lock, and releases it when dropped.
    type Guard<'a>
    where
        Self: 'a;
    /// Why the lock could not be taken.
    type Error: Error + Send + Sync + 'static;

    /// Waits until the lock is granted. Cancel-safe.
    fn lock_async(&self) -> impl Future<Output = Result<Self::Guard<'_>, Self::Error>> + Send;

    /// Takes the lock if it is free. Cancel-safe.
    fn try_lock_async(
        &self,
    ) -> impl Future<Output = Result<Option<Self::Guard<'_>>, Self::Error>> + Send;

    /// Waits until the lock is granted. Returns `Ok(None)` once `deadline` has passed. Cancel-safe.
    ///
    /// # Panics
    ///
    /// If the thread that wakes tasks at their deadlines has to be started, and starting it fails.
    #[track_caller]
    fn lock_until_async(
        &self,
        deadline: Deadline,
    ) -> impl Future<Output = Result<Option<Self::Guard<'_>>, Self::Error>> + Send {
        until(deadline, self.lock_async())
    }

    #[doc(hidden)]
    fn admission_rules(&self) -> Admission {
        Admission::Unknown
    }
}

/// [`SharedLock`] for tasks.
///
/// ```
/// use lockset::{AsyncRwLock, AsyncSharedLock, Deadline, block_on};
/// use std::time::Duration;
///
/// async fn share<L: AsyncSharedLock>(lock: &L) -> Result<(), L::Error> {
///     let _first = lock.read_async().await?;
///     assert!(lock.try_read_async().await?.is_some());
///     let soon = Deadline::after(Duration::from_secs(1));
///     assert!(lock.read_until_async(soon).await?.is_some());
///     Ok(())
/// }
///
/// block_on(share(&AsyncRwLock::new(())))?;
/// # Ok::<(), lockset::Error>(())
/// ```
pub trait AsyncSharedLock: AsyncLock {
    /// Holds a share of the lock, and releases it when dropped.
    type SharedGuard<'a>
    where
        Self: 'a;

    /// Waits until no writer holds the lock. Cancel-safe.
    fn read_async(&self)
    -> impl Future<Output = Result<Self::SharedGuard<'_>, Self::Error>> + Send;

    /// Shares the lock if no writer holds it. Cancel-safe.
    fn try_read_async(
        &self,
    ) -> impl Future<Output = Result<Option<Self::SharedGuard<'_>>, Self::Error>> + Send;

    /// Waits until no writer holds the lock. Returns `Ok(None)` once `deadline` has passed.
    /// Cancel-safe.
    ///
    /// # Panics
    ///
    /// As [`lock_until_async`](AsyncLock::lock_until_async).
    #[track_caller]
    fn read_until_async(
        &self,
        deadline: Deadline,
    ) -> impl Future<Output = Result<Option<Self::SharedGuard<'_>>, Self::Error>> + Send {
        until(deadline, self.read_async())
    }
}

/// [`Permits`] for tasks. It has no `try_` method: for a single attempt, pass a deadline that has
/// passed.
///
/// ```
/// use lockset::{AsyncPermits, Deadline, Semaphore, block_on};
/// use std::time::Duration;
///
/// async fn use_up<P: AsyncPermits>(three: &P) -> Result<(), P::Error> {
///     let _all = three.acquire_async(3).await?;
///     let soon = Deadline::after(Duration::from_millis(10));
///     assert!(three.acquire_until_async(1, soon).await?.is_none());
///     Ok(())
/// }
///
/// block_on(use_up(&Semaphore::new(3)))?;
/// # Ok::<(), lockset::AcquireError>(())
/// ```
pub trait AsyncPermits: Sync {
    /// Holds the permits, and releases them when dropped.
    type Permit<'a>
    where
        Self: 'a;
    /// Why permits could not be taken.
    type Error: Error + Send + Sync + 'static;

    /// Waits until `n` permits are granted. Cancel-safe.
    fn acquire_async(
        &self,
        n: usize,
    ) -> impl Future<Output = Result<Self::Permit<'_>, Self::Error>> + Send;

    /// Waits until `n` permits are granted. Returns `Ok(None)` once `deadline` has passed.
    /// Cancel-safe.
    ///
    /// # Panics
    ///
    /// As [`AsyncLock::lock_until_async`].
    #[track_caller]
    fn acquire_until_async(
        &self,
        n: usize,
        deadline: Deadline,
    ) -> impl Future<Output = Result<Option<Self::Permit<'_>>, Self::Error>> + Send {
        until(deadline, self.acquire_async(n))
    }

    #[doc(hidden)]
    fn admission_rules(&self) -> Admission {
        Admission::Unknown
    }
}

/// The instant at which a waiter gives up, or [`Deadline::NEVER`].
///
/// It is a point in time, not a duration. To limit the total wait of several calls, pass the same
/// deadline to each. A deadline is on the monotonic clock, so setting the time of day does not move
/// it.
///
/// ```
/// use lockset::Deadline;
/// use std::time::Duration;
///
/// let deadline = Deadline::after(Duration::from_secs(5));
/// assert!(!deadline.has_passed());
/// assert!(Deadline::NEVER.remaining().is_none());
/// // A timeout beyond the range of the clock never expires.
/// assert_eq!(Deadline::after(Duration::MAX), Deadline::NEVER);
///
/// // A duration converts as with `after`, and an instant as with `at`.
/// let later: Deadline = Duration::from_secs(60).into();
/// assert!(later.instant() > deadline.instant());
/// assert_eq!(Deadline::from(later.instant().unwrap()), later);
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Deadline(Option<Limit>);

impl Deadline {
    /// Waits until the lock is granted, however long that takes.
    pub const NEVER: Self = Self(None);

    /// Gives up at `instant`.
    #[must_use]
    pub const fn at(instant: Instant) -> Self {
        Self(Some(Limit { instant, timeout: None }))
    }

    /// Gives up once `timeout` has passed from now.
    #[must_use]
    pub fn after(timeout: Duration) -> Self {
        let instant = Instant::now().checked_add(timeout);
        Self(instant.map(|instant| Limit { instant, timeout: Some(timeout) }))
    }

    /// Returns the instant, or `None` for [`Deadline::NEVER`].
    #[must_use]
    pub const fn instant(self) -> Option<Instant> {
        match self.0 {
            Some(limit) => Some(limit.instant),
            None => None,
        }
    }

    /// Returns the timeout that was given to [`after`](Self::after). Returns `None` for a deadline
    /// that was created from an instant, and for [`Deadline::NEVER`].
    ///
    /// A lock that runs in simulated time waits for this long, because an instant of the system's
    /// clock has no meaning there. Other locks use [`instant`](Self::instant).
    #[must_use]
    pub fn timeout(self) -> Option<Duration> {
        self.0?.timeout
    }

    /// Returns the time that is left: zero once the deadline has passed, `None` if it never will.
    #[must_use]
    pub fn remaining(self) -> Option<Duration> {
        self.instant().map(|at| at.saturating_duration_since(Instant::now()))
    }

    /// Returns whether the deadline has passed.
    #[must_use]
    pub fn has_passed(self) -> bool {
        self.instant().is_some_and(|at| at <= Instant::now())
    }

    /// Returns the time until the deadline, but at most `longest`.
    pub(crate) fn left(self, longest: Duration) -> Duration {
        self.remaining().map_or(longest, |left| left.min(longest))
    }
}

/// Like [`Deadline::after`]: the time counts from the conversion.
impl From<Duration> for Deadline {
    fn from(timeout: Duration) -> Self {
        Self::after(timeout)
    }
}

/// Like [`Deadline::at`].
impl From<Instant> for Deadline {
    fn from(instant: Instant) -> Self {
        Self::at(instant)
    }
}

/// A deadline other than [`Deadline::NEVER`]. Only its instant is compared, hashed and printed.
///
/// It is a separate type so that `Deadline` can derive `PartialEq`, which allows `Deadline::NEVER`
/// in patterns.
#[derive(Clone, Copy, Eq)]
struct Limit {
    instant: Instant,
    timeout: Option<Duration>,
}

impl PartialEq for Limit {
    fn eq(&self, other: &Self) -> bool {
        self.instant == other.instant
    }
}

impl Hash for Limit {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.instant.hash(state);
    }
}

impl fmt::Debug for Limit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.instant.fmt(f)
    }
}

/// Returns the result of `wait`, or `None` if `deadline` passes first.
///
/// # Errors
///
/// Those of `wait`.
pub async fn until<G, E>(
    deadline: Deadline,
    wait: impl Future<Output = Result<G, E>>,
) -> Result<Option<G>, E> {
    let mut wait = pin!(wait);
    let mut sleep = pin!(deadline.instant().map(Sleep::until));
    poll_fn(|context| {
        if let Poll::Ready(granted) = wait.as_mut().poll(context) {
            return Poll::Ready(granted.map(Some));
        }
        match sleep.as_mut().as_pin_mut().map(|sleep| sleep.poll(context)) {
            Some(Poll::Ready(())) => Poll::Ready(Ok(None)),
            _ => Poll::Pending,
        }
    })
    .await
}
