//! The lock traits for tasks.

use core::error::Error;

use crate::{Admission, Deadline, until};

/// [`Lock`](crate::Lock) for tasks: a waiting task does not block its thread.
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

/// [`SharedLock`](crate::SharedLock) for tasks.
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

/// [`Permits`](crate::Permits) for tasks. It has no `try_` method: for a single attempt, pass a
/// deadline that has passed.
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
