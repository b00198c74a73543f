//! The mutex for tasks: a semaphore with one permit, and the data.

use core::cell::UnsafeCell;
use core::convert::Infallible;
use core::fmt;
use core::future::ready;
use core::time::Duration;
use std::sync::Arc;

use lockset_api::{AsyncLock, Deadline, Fence, TryError};

use super::FifoSemaphore;
use super::{
    MutexGuard, OwnedMutexGuard, TryLockError, WriteGuard, take, take_blocking, try_take, until,
};
use crate::sync::recording::{Caller, Kind, Mode};

/// A mutex and its data, for async tasks. Its guard may be held across an `.await`.
///
/// Tasks get the mutex in the order in which they began to wait. A panic releases the mutex, and
/// may leave the data half changed. If no section awaits, a mutex for threads is faster.
///
/// ```
/// use lockset::tasks::Mutex;
///
/// static VISITS: Mutex<u32> = Mutex::new(0);
///
/// lockset::block_on(async {
///     let mut visits = VISITS.lock().await;
///     *visits += 1;
///     assert!(VISITS.try_lock().is_err());
/// });
/// assert_eq!(*VISITS.blocking_lock(), 1);
/// ```
///
/// A guard is `Sync` only if the data are:
///
/// ```compile_fail,E0277
/// fn shared<T: Sync>(_: T) {}
/// shared(lockset::tasks::Mutex::new(std::cell::Cell::new(0)).blocking_lock());
/// ```
pub struct Mutex<T: ?Sized> {
    pub(super) permits: FifoSemaphore,
    pub(super) data: UnsafeCell<T>,
}

// SAFETY: only the holder of the one permit reaches the data, so sharing the mutex only moves the
// data between threads.
unsafe impl<T: ?Sized + Send> Sync for Mutex<T> {}

impl<T> Mutex<T> {
    /// Creates an unlocked mutex.
    pub const fn new(data: T) -> Self {
        Self { permits: FifoSemaphore::new(1), data: UnsafeCell::new(data) }
    }

    /// The same as [`new`](Self::new), under tokio's name for a `const` constructor.
    pub const fn const_new(data: T) -> Self {
        Self::new(data)
    }

    /// Returns the data.
    pub fn into_inner(self) -> T {
        self.data.into_inner()
    }
}

impl<T: ?Sized> Mutex<T> {
    /// Waits until the mutex is granted. Cancel-safe.
    #[inline]
    #[cfg_attr(feature = "diagnostics", track_caller)]
    pub fn lock(&self) -> impl Future<Output = MutexGuard<'_, T>> {
        let caller = caller();
        async move { WriteGuard(take(self, 1, caller).await) }
    }

    /// Like [`lock`](Self::lock), with a guard that does not borrow the mutex.
    #[cfg_attr(feature = "diagnostics", track_caller)]
    pub fn lock_owned(self: Arc<Self>) -> impl Future<Output = OwnedMutexGuard<T>> {
        let caller = caller();
        async move { WriteGuard(take(self, 1, caller).await) }
    }

    /// Like [`lock`](Self::lock), but returns `None` once `deadline` has passed.
    ///
    /// ```
    /// use lockset::{AsyncMutex, Deadline, block_on};
    /// use std::time::Duration;
    ///
    /// let log = AsyncMutex::new(());
    /// block_on(async {
    ///     let _held = log.lock().await;
    ///     assert!(log.lock_until(Deadline::after(Duration::from_millis(10))).await.is_none());
    /// });
    /// ```
    #[cfg_attr(feature = "diagnostics", track_caller)]
    pub fn lock_until(&self, deadline: Deadline) -> impl Future<Output = Option<MutexGuard<'_, T>>>
    where
        T: Send,
    {
        let caller = caller();
        async move { until(deadline, || take(self, 1, caller)).await.map(WriteGuard) }
    }

    /// Like [`lock_until`](Self::lock_until), but waits for at most `timeout`.
    #[cfg_attr(feature = "diagnostics", track_caller)]
    pub fn try_lock_for(&self, timeout: Duration) -> impl Future<Output = Option<MutexGuard<'_, T>>>
    where
        T: Send,
    {
        self.lock_until(Deadline::after(timeout))
    }

    /// Takes the mutex if it is free.
    ///
    /// # Errors
    ///
    /// If the mutex is held.
    #[inline]
    #[cfg_attr(feature = "diagnostics", track_caller)]
    pub fn try_lock(&self) -> Result<MutexGuard<'_, T>, TryLockError> {
        try_take(self, 1, caller()).map(WriteGuard)
    }

    /// Like [`try_lock`](Self::try_lock), with a guard that does not borrow the mutex.
    ///
    /// # Errors
    ///
    /// If the mutex is held.
    #[cfg_attr(feature = "diagnostics", track_caller)]
    pub fn try_lock_owned(self: Arc<Self>) -> Result<OwnedMutexGuard<T>, TryLockError> {
        try_take(self, 1, caller()).map(WriteGuard)
    }

    /// Blocks the thread until the mutex is granted. In a task, this would stop the other tasks of
    /// the thread, perhaps including the holder.
    #[cfg_attr(feature = "diagnostics", track_caller)]
    pub fn blocking_lock(&self) -> MutexGuard<'_, T> {
        WriteGuard(take_blocking(self, 1, caller()))
    }

    /// Like [`blocking_lock`](Self::blocking_lock), with a guard that does not borrow the mutex.
    #[cfg_attr(feature = "diagnostics", track_caller)]
    pub fn blocking_lock_owned(self: Arc<Self>) -> OwnedMutexGuard<T> {
        WriteGuard(take_blocking(self, 1, caller()))
    }

    /// Returns the data without locking, since the caller has the only reference to the mutex.
    pub const fn get_mut(&mut self) -> &mut T {
        self.data.get_mut()
    }
}

/// The mutex is not a [`Lock`](lockset_api::Lock): its own `lock` does not block the thread.
/// [`Blocking`](lockset_api::Blocking) makes it one.
impl<T: ?Sized + Send> AsyncLock for Mutex<T> {
    type Guard<'a>
        = MutexGuard<'a, T>
    where
        T: 'a;
    type Error = Infallible;

    #[cfg_attr(feature = "diagnostics", track_caller)]
    fn lock_async(&self) -> impl Future<Output = Result<MutexGuard<'_, T>, Infallible>> + Send {
        let caller = caller();
        async move { Ok(WriteGuard(take(self, 1, caller).await)) }
    }

    #[cfg_attr(feature = "diagnostics", track_caller)]
    fn try_lock_async(
        &self,
    ) -> impl Future<Output = Result<MutexGuard<'_, T>, TryError<Infallible>>> + Send {
        let caller = caller();
        async move { try_take(self, 1, caller).map(WriteGuard).map_err(|_| TryError::busy()) }
    }

    fn fence<'a>(_: &Self::Guard<'a>) -> Option<Fence>
    where
        Self: 'a,
    {
        None
    }

    fn release_async<'a>(
        guard: Self::Guard<'a>,
    ) -> impl Future<Output = Result<(), Infallible>> + Send
    where
        Self: 'a,
    {
        drop(guard);
        ready(Ok(()))
    }
}

impl<T: Default> Default for Mutex<T> {
    fn default() -> Self {
        Self::new(T::default())
    }
}

impl<T> From<T> for Mutex<T> {
    fn from(data: T) -> Self {
        Self::new(data)
    }
}

impl<T: ?Sized + fmt::Debug> fmt::Debug for Mutex<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.try_lock() {
            Ok(data) => f.debug_struct("Mutex").field("data", &data).finish(),
            Err(_) => f.write_str("Mutex { data: <locked> }"),
        }
    }
}

#[inline]
#[cfg_attr(feature = "diagnostics", track_caller)]
fn caller() -> Caller {
    Caller::here(Kind::AsyncMutex, Mode::Exclusive)
}
