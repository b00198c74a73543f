//! The lock traits for tasks.

use core::error::Error;
use core::time::Duration;

use crate::{Admission, Deadline, Fence, TryError, until};

/// [`Lock`](crate::Lock) for tasks: a waiting task does not block its thread.
///
/// Method names end in `_async`, because most locks also have the blocking methods. Every future is
/// `Send` and cancel-safe: dropping the future gives up the wait, and releases the lock if it was
/// granted meanwhile.
///
/// ```
/// use lockset::{AsyncLock, AsyncMutex, Error, Fence, Fenced, Locks, block_on};
///
/// async fn deposit<L: AsyncLock>(lock: &L, account: &Fenced<i64>, cents: i64) -> Result<(), Error>
/// where
///     Error: From<L::Error>,
/// {
///     let guard = lock.lock_async().await?;
///     // The holders of a lock that cannot be lost never overlap, so they can share one fence.
///     let fence = L::fence(&guard).unwrap_or(Fence::new(0));
///     account.write(fence, |balance| *balance += cents)?;
///     Ok(L::release_async(guard).await?)
/// }
///
/// block_on(deposit(&AsyncMutex::new(()), &Fenced::new(0), 100))?;
/// block_on(deposit(&Locks::in_memory().mutex("account")?, &Fenced::new(0), 100))?;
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
///         let guard = lock.lock_async().await?;
///         job.await;
///         L::release_async(guard).await
///     });
/// }
///
/// spawn_alone(Arc::new(AsyncMutex::new(())), async { println!("alone") });
/// ```
///
/// Spawn inside the generic function, as here. If a caller spawns a generic `async fn`, and the
/// lock's type contains a reference or a `dyn`, the compiler may refuse it as "not general enough".
#[diagnostic::on_unimplemented(
    note = "an `Arc` of a lock is not an `AsyncLock`: pass the lock as `&*arc`, or wrap the `Arc` in \
            `ByRef`"
)]
pub trait AsyncLock: Sync {
    /// Holds the lock, and releases it when dropped.
    type Guard<'a>
    where
        Self: 'a;
    /// Why the lock itself has failed.
    type Error: Error + Send + Sync + 'static;

    /// Waits until the lock is granted. Cancel-safe.
    fn lock_async(&self) -> impl Future<Output = Result<Self::Guard<'_>, Self::Error>> + Send;

    /// Takes the lock if it is free, and fails with [`Busy`](TryError::Busy) otherwise.
    /// Cancel-safe.
    fn try_lock_async(
        &self,
    ) -> impl Future<Output = Result<Self::Guard<'_>, TryError<Self::Error>>> + Send;

    /// Waits until the lock is granted. Fails with [`Busy`](TryError::Busy) once
    /// `deadline` has passed. Cancel-safe.
    ///
    /// # Panics
    ///
    /// If the thread that wakes tasks at their deadlines has to be started, and starting it fails.
    #[track_caller]
    fn lock_until_async(
        &self,
        deadline: Deadline,
    ) -> impl Future<Output = Result<Self::Guard<'_>, TryError<Self::Error>>> + Send {
        until(deadline, self.lock_async())
    }

    /// Like [`lock_until_async`](Self::lock_until_async), but waits for at most `timeout`.
    #[track_caller]
    fn try_lock_for_async(
        &self,
        timeout: Duration,
    ) -> impl Future<Output = Result<Self::Guard<'_>, TryError<Self::Error>>> + Send {
        self.lock_until_async(Deadline::after(timeout))
    }

    /// Returns the fence of a guard that is a lease, or `None` if the lock cannot be lost.
    fn fence<'a>(guard: &Self::Guard<'a>) -> Option<Fence>
    where
        Self: 'a;

    /// Releases the lock, and fails if it was lost: see [`Lock::release`](crate::Lock::release).
    /// Cancel-safe: the lock is released even if the future is dropped.
    fn release_async<'a>(
        guard: Self::Guard<'a>,
    ) -> impl Future<Output = Result<(), Self::Error>> + Send
    where
        Self: 'a;

    #[doc(hidden)]
    fn admission_rules(&self) -> Admission {
        Admission::Unknown
    }
}

/// [`SharedLock`](crate::SharedLock) for tasks.
///
/// ```
/// use lockset::{AsyncRwLock, AsyncSharedLock, TryError, block_on};
/// use std::time::Duration;
///
/// async fn share<L: AsyncSharedLock>(lock: &L) -> Result<(), TryError<L::Error>> {
///     let first = lock.read_async().await?;
///     let _second = lock.try_read_async().await?;
///     let _third = lock.try_read_for_async(Duration::from_secs(1)).await?;
///     Ok(L::release_shared_async(first).await?)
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

    /// Shares the lock if no writer holds it, and fails with [`Busy`](TryError::Busy) otherwise.
    /// Cancel-safe.
    fn try_read_async(
        &self,
    ) -> impl Future<Output = Result<Self::SharedGuard<'_>, TryError<Self::Error>>> + Send;

    /// Waits until no writer holds the lock. Fails with [`Busy`](TryError::Busy) once
    /// `deadline` has passed. Cancel-safe.
    ///
    /// # Panics
    ///
    /// As [`lock_until_async`](AsyncLock::lock_until_async).
    #[track_caller]
    fn read_until_async(
        &self,
        deadline: Deadline,
    ) -> impl Future<Output = Result<Self::SharedGuard<'_>, TryError<Self::Error>>> + Send {
        until(deadline, self.read_async())
    }

    /// Like [`read_until_async`](Self::read_until_async), but waits for at most `timeout`.
    #[track_caller]
    fn try_read_for_async(
        &self,
        timeout: Duration,
    ) -> impl Future<Output = Result<Self::SharedGuard<'_>, TryError<Self::Error>>> + Send {
        self.read_until_async(Deadline::after(timeout))
    }

    /// Like [`AsyncLock::release_async`], for a reader.
    fn release_shared_async<'a>(
        guard: Self::SharedGuard<'a>,
    ) -> impl Future<Output = Result<(), Self::Error>> + Send
    where
        Self: 'a;
}

/// [`Permits`](crate::Permits) for tasks. For a single attempt, pass a timeout of zero.
///
/// ```
/// use lockset::{AsyncPermits, Semaphore, block_on};
/// use std::time::Duration;
///
/// async fn use_up<P: AsyncPermits>(three: &P) -> Result<(), P::Error> {
///     let all = three.acquire_async(3).await?;
///     assert!(three.try_acquire_for_async(1, Duration::from_millis(10)).await.is_err());
///     P::release_permits_async(all).await
/// }
///
/// block_on(use_up(&Semaphore::new(3)))?;
/// # Ok::<(), lockset::AcquireError>(())
/// ```
#[diagnostic::on_unimplemented(
    note = "an `Arc` of a lock is not an `AsyncPermits`: pass the lock as `&*arc`, or wrap the `Arc` in \
            `ByRef`"
)]
pub trait AsyncPermits: Sync {
    /// Holds the permits, and releases them when dropped.
    type Permit<'a>
    where
        Self: 'a;
    /// Why permits cannot be granted.
    type Error: Error + Send + Sync + 'static;

    /// Waits until `n` permits are granted. Cancel-safe.
    fn acquire_async(
        &self,
        n: usize,
    ) -> impl Future<Output = Result<Self::Permit<'_>, Self::Error>> + Send;

    /// Waits until `n` permits are granted. Fails with [`Busy`](TryError::Busy) once
    /// `deadline` has passed. Cancel-safe.
    ///
    /// # Panics
    ///
    /// As [`AsyncLock::lock_until_async`].
    #[track_caller]
    fn acquire_until_async(
        &self,
        n: usize,
        deadline: Deadline,
    ) -> impl Future<Output = Result<Self::Permit<'_>, TryError<Self::Error>>> + Send {
        until(deadline, self.acquire_async(n))
    }

    /// Like [`acquire_until_async`](Self::acquire_until_async), but waits for at most `timeout`.
    #[track_caller]
    fn try_acquire_for_async(
        &self,
        n: usize,
        timeout: Duration,
    ) -> impl Future<Output = Result<Self::Permit<'_>, TryError<Self::Error>>> + Send {
        self.acquire_until_async(n, Deadline::after(timeout))
    }

    /// Like [`AsyncLock::release_async`], for permits.
    fn release_permits_async<'a>(
        permits: Self::Permit<'a>,
    ) -> impl Future<Output = Result<(), Self::Error>> + Send
    where
        Self: 'a;

    #[doc(hidden)]
    fn admission_rules(&self) -> Admission {
        Admission::Unknown
    }
}
