//! The mutex with std's signatures, and its guard.

use core::fmt;
use core::ops::{Deref, DerefMut};
use core::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::{LockResult, TryLockError, TryLockResult};

use super::flag::{Flag, PanicWatch};

/// Lockset's [`Mutex`](crate::Mutex), with the signatures and the poisoning of
/// [`std::sync::Mutex`].
///
/// If a thread panics while it holds the mutex, the mutex is *poisoned*. Later calls still get the
/// lock, but return its guard inside an error.
///
/// ```
/// use lockset::std_sync::Mutex;
///
/// static BALANCE: Mutex<i64> = Mutex::new(100);
///
/// let failed = std::thread::spawn(|| {
///     let _balance = BALANCE.lock().unwrap();
///     panic!("not covered");
/// });
/// assert!(failed.join().is_err());
/// assert_eq!(*BALANCE.lock().unwrap_err().into_inner(), 100);
///
/// BALANCE.clear_poison();
/// assert!(BALANCE.lock().is_ok());
/// ```
pub struct Mutex<T: ?Sized> {
    poison: Flag,
    inner: crate::Mutex<T>,
}

/// Holds a [`Mutex`]; dropping it unlocks. If a panic drops it, the mutex is poisoned.
///
/// ```
/// use lockset::std_sync::{Mutex, MutexGuard};
///
/// let names = Mutex::new(vec!["ada"]);
/// let mut guard: MutexGuard<'_, _> = names.lock().unwrap();
/// guard.push("bob");
/// ```
#[must_use = "if unused, the mutex is unlocked at once"]
#[clippy::has_significant_drop]
pub struct MutexGuard<'a, T: ?Sized + 'a> {
    pub(super) watch: PanicWatch<'a>,
    pub(super) inner: crate::MutexGuard<'a, T>,
}

impl<T> Mutex<T> {
    /// Creates an unlocked mutex.
    #[inline]
    pub const fn new(value: T) -> Self {
        Self { poison: Flag::new(), inner: crate::Mutex::new(value) }
    }

    /// Consumes the mutex, and returns its data.
    ///
    /// # Errors
    ///
    /// If the mutex is poisoned. The error contains the data.
    pub fn into_inner(self) -> LockResult<T> {
        self.poison.check(self.inner.into_inner())
    }
}

impl<T: ?Sized> Mutex<T> {
    /// Blocks until this thread holds the mutex. A thread that locks it twice waits forever.
    ///
    /// # Errors
    ///
    /// If the mutex is poisoned. The error contains the guard.
    #[inline]
    #[cfg_attr(feature = "diagnostics", track_caller)]
    pub fn lock(&self) -> LockResult<MutexGuard<'_, T>> {
        self.guard(self.inner.lock())
    }

    /// Locks the mutex if that needs no waiting.
    ///
    /// # Errors
    ///
    /// - [`TryLockError::WouldBlock`] if the mutex is held, or reserved for a waiter.
    /// - [`TryLockError::Poisoned`], with the guard, if the mutex is poisoned.
    #[inline]
    #[cfg_attr(feature = "diagnostics", track_caller)]
    pub fn try_lock(&self) -> TryLockResult<MutexGuard<'_, T>> {
        let inner = self.inner.try_lock().ok_or(TryLockError::WouldBlock)?;
        Ok(self.guard(inner)?)
    }

    /// Returns whether the mutex is poisoned. Another thread may change that at any time.
    #[inline]
    pub fn is_poisoned(&self) -> bool {
        self.poison.is_set()
    }

    /// Marks the data as intact.
    #[inline]
    pub fn clear_poison(&self) {
        self.poison.clear();
    }

    /// Returns the data without locking, since the caller has the only reference to the mutex.
    ///
    /// # Errors
    ///
    /// If the mutex is poisoned. The error contains the reference.
    pub fn get_mut(&mut self) -> LockResult<&mut T> {
        self.poison.check(self.inner.get_mut())
    }

    #[inline]
    fn guard<'a>(&'a self, inner: crate::MutexGuard<'a, T>) -> LockResult<MutexGuard<'a, T>> {
        self.poison.check(MutexGuard { watch: self.poison.watch(), inner })
    }
}

// Poisoning reports the broken invariants against which these traits warn.
impl<T: ?Sized> UnwindSafe for Mutex<T> {}
impl<T: ?Sized> RefUnwindSafe for Mutex<T> {}
impl<T: ?Sized> UnwindSafe for MutexGuard<'_, T> {}
impl<T: ?Sized> RefUnwindSafe for MutexGuard<'_, T> {}

// SAFETY: a shared guard gives access only to `&T`. lock_api's guard also leads to its mutex, and
// so needs `T: Send`, but no method of this guard does.
unsafe impl<T: ?Sized + Sync> Sync for MutexGuard<'_, T> {}

impl<T: Default> Default for Mutex<T> {
    fn default() -> Self {
        Self::new(T::default())
    }
}

impl<T> From<T> for Mutex<T> {
    fn from(value: T) -> Self {
        Self::new(value)
    }
}

impl<T: ?Sized + fmt::Debug> fmt::Debug for Mutex<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut fields = f.debug_struct("Mutex");
        match self.try_lock() {
            Ok(guard) => fields.field("data", &guard),
            Err(TryLockError::Poisoned(error)) => fields.field("data", error.get_ref()),
            // std prints these quotes for a `Mutex`, but not for an `RwLock`.
            Err(TryLockError::WouldBlock) => fields.field("data", &"<locked>"),
        };
        fields.field("poisoned", &self.is_poisoned()).finish_non_exhaustive()
    }
}

impl<T: ?Sized> Drop for MutexGuard<'_, T> {
    // The field `inner` is dropped afterwards, so the mutex is poisoned before it is unlocked.
    #[inline]
    fn drop(&mut self) {
        self.watch.end();
    }
}

impl<T: ?Sized> Deref for MutexGuard<'_, T> {
    type Target = T;

    #[inline]
    fn deref(&self) -> &T {
        &self.inner
    }
}

impl<T: ?Sized> DerefMut for MutexGuard<'_, T> {
    #[inline]
    fn deref_mut(&mut self) -> &mut T {
        &mut self.inner
    }
}

impl<T: ?Sized + fmt::Debug> fmt::Debug for MutexGuard<'_, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        T::fmt(self, f)
    }
}

impl<T: ?Sized + fmt::Display> fmt::Display for MutexGuard<'_, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        T::fmt(self, f)
    }
}
