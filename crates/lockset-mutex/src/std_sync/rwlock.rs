//! The reader-writer lock with std's signatures, and its guards.

use core::mem::ManuallyDrop;
use core::ops::{Deref, DerefMut};
use core::panic::{RefUnwindSafe, UnwindSafe};
use core::{fmt, ptr};
use std::sync::{LockResult, TryLockError, TryLockResult};

use super::flag::{Flag, PanicWatch};

/// Lockset's [`RwLock`](crate::RwLock), with the signatures and the poisoning of
/// [`std::sync::RwLock`].
///
/// If a writer panics, the lock is *poisoned*. Later calls still get the lock, but return its guard
/// inside an error. The panic of a reader poisons nothing.
///
/// A waiting writer keeps new readers out. So a thread that holds a read guard must neither read
/// again nor wait for another reader, as with std's lock.
///
/// ```
/// use lockset::std_sync::RwLock;
///
/// static NAMES: RwLock<Vec<&str>> = RwLock::new(Vec::new());
///
/// NAMES.write().unwrap().push("ada");
/// let names = NAMES.read().unwrap();
/// assert!(NAMES.try_write().is_err());
/// assert_eq!(*names, ["ada"]);
/// ```
pub struct RwLock<T: ?Sized> {
    poison: Flag,
    inner: crate::RwLock<T>,
}

/// Shares an [`RwLock`]; dropping it unlocks.
///
/// ```
/// use lockset::std_sync::{RwLock, RwLockReadGuard};
///
/// let names = RwLock::new(vec!["ada"]);
/// let reader: RwLockReadGuard<'_, _> = names.read().unwrap();
/// assert_eq!(reader.len(), 1);
/// ```
#[must_use = "if unused, the lock is unlocked at once"]
#[clippy::has_significant_drop]
pub struct RwLockReadGuard<'a, T: ?Sized + 'a> {
    // Of lock_api's read guards, only the mapped one is covariant in `T`, as std's guard is.
    inner: crate::MappedRwLockReadGuard<'a, T>,
}

/// Holds an [`RwLock`] alone; dropping it unlocks. If a panic drops it, the lock is poisoned.
///
/// ```
/// use lockset::std_sync::{RwLock, RwLockWriteGuard};
///
/// let names = RwLock::new(vec!["ada"]);
/// let mut writer = names.write().unwrap();
/// writer.push("bob");
/// let reader = RwLockWriteGuard::downgrade(writer);
/// assert_eq!(*reader, ["ada", "bob"]);
/// ```
#[must_use = "if unused, the lock is unlocked at once"]
#[clippy::has_significant_drop]
pub struct RwLockWriteGuard<'a, T: ?Sized + 'a> {
    watch: PanicWatch<'a>,
    inner: crate::RwLockWriteGuard<'a, T>,
}

impl<T> RwLock<T> {
    /// Creates a free lock.
    #[inline]
    pub const fn new(value: T) -> Self {
        Self { poison: Flag::new(), inner: crate::RwLock::new(value) }
    }

    /// Consumes the lock, and returns its data.
    ///
    /// # Errors
    ///
    /// If the lock is poisoned. The error contains the data.
    pub fn into_inner(self) -> LockResult<T> {
        self.poison.check(self.inner.into_inner())
    }
}

impl<T: ?Sized> RwLock<T> {
    /// Blocks until this thread shares the lock with other readers.
    ///
    /// # Errors
    ///
    /// If the lock is poisoned. The error contains the guard.
    ///
    /// # Panics
    ///
    /// If the lock has 2²⁴ readers, which takes leaked guards.
    #[inline]
    #[cfg_attr(feature = "diagnostics", track_caller)]
    pub fn read(&self) -> LockResult<RwLockReadGuard<'_, T>> {
        self.poison.check(RwLockReadGuard::new(self.inner.read()))
    }

    /// Shares the lock if that needs no waiting.
    ///
    /// # Errors
    ///
    /// - [`TryLockError::WouldBlock`] if a writer holds the lock, or has reserved it.
    /// - [`TryLockError::Poisoned`], with the guard, if the lock is poisoned.
    #[inline]
    #[cfg_attr(feature = "diagnostics", track_caller)]
    pub fn try_read(&self) -> TryLockResult<RwLockReadGuard<'_, T>> {
        let inner = self.inner.try_read().ok_or(TryLockError::WouldBlock)?;
        Ok(self.poison.check(RwLockReadGuard::new(inner))?)
    }

    /// Blocks until this thread holds the lock alone.
    ///
    /// # Errors
    ///
    /// If the lock is poisoned. The error contains the guard.
    #[inline]
    #[cfg_attr(feature = "diagnostics", track_caller)]
    pub fn write(&self) -> LockResult<RwLockWriteGuard<'_, T>> {
        self.write_guard(self.inner.write())
    }

    /// Takes the lock alone if that needs no waiting.
    ///
    /// # Errors
    ///
    /// - [`TryLockError::WouldBlock`] if the lock is held, or reserved for a waiter.
    /// - [`TryLockError::Poisoned`], with the guard, if the lock is poisoned.
    #[inline]
    #[cfg_attr(feature = "diagnostics", track_caller)]
    pub fn try_write(&self) -> TryLockResult<RwLockWriteGuard<'_, T>> {
        let inner = self.inner.try_write().ok_or(TryLockError::WouldBlock)?;
        Ok(self.write_guard(inner)?)
    }

    /// Returns whether the lock is poisoned. Another thread may change that at any time.
    #[inline]
    pub fn is_poisoned(&self) -> bool {
        self.poison.is_set()
    }

    /// Marks the data as intact.
    #[inline]
    pub fn clear_poison(&self) {
        self.poison.clear();
    }

    /// Returns the data without locking, since the caller has the only reference to the lock.
    ///
    /// # Errors
    ///
    /// If the lock is poisoned. The error contains the reference.
    pub fn get_mut(&mut self) -> LockResult<&mut T> {
        self.poison.check(self.inner.get_mut())
    }

    #[inline]
    fn write_guard<'a>(
        &'a self,
        inner: crate::RwLockWriteGuard<'a, T>,
    ) -> LockResult<RwLockWriteGuard<'a, T>> {
        self.poison.check(RwLockWriteGuard { watch: self.poison.watch(), inner })
    }
}

impl<'a, T: ?Sized> RwLockReadGuard<'a, T> {
    #[inline]
    fn new(inner: crate::RwLockReadGuard<'a, T>) -> Self {
        Self { inner: crate::RwLockReadGuard::map(inner, |all| all) }
    }
}

impl<'a, T: ?Sized> RwLockWriteGuard<'a, T> {
    /// Turns the writer into a reader. No other writer can get in between.
    pub fn downgrade(guard: Self) -> RwLockReadGuard<'a, T> {
        // As with std, a downgrade does not poison the lock, even during a panic.
        let guard = ManuallyDrop::new(guard);
        // SAFETY: `guard` is neither dropped nor used again, so this moves its field out.
        let writer = unsafe { ptr::read(&guard.inner) };
        RwLockReadGuard::new(crate::RwLockWriteGuard::downgrade(writer))
    }
}

// Poisoning reports the broken invariants against which these traits warn. A reader does not poison
// the lock, so its guard is like a `&T`.
impl<T: ?Sized> UnwindSafe for RwLock<T> {}
impl<T: ?Sized> RefUnwindSafe for RwLock<T> {}
impl<T: ?Sized> UnwindSafe for RwLockWriteGuard<'_, T> {}
impl<T: ?Sized> RefUnwindSafe for RwLockWriteGuard<'_, T> {}

// SAFETY: a shared guard gives access only to `&T`. lock_api's guard also leads to its lock, and so
// needs `T: Send`, but no method of this guard does.
unsafe impl<T: ?Sized + Sync> Sync for RwLockWriteGuard<'_, T> {}

impl<T: Default> Default for RwLock<T> {
    fn default() -> Self {
        Self::new(T::default())
    }
}

impl<T> From<T> for RwLock<T> {
    fn from(value: T) -> Self {
        Self::new(value)
    }
}

impl<T: ?Sized + fmt::Debug> fmt::Debug for RwLock<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut fields = f.debug_struct("RwLock");
        match self.inner.try_read() {
            Some(guard) => fields.field("data", &guard),
            None => fields.field("data", &format_args!("<locked>")),
        };
        fields.field("poisoned", &self.is_poisoned()).finish_non_exhaustive()
    }
}

// The field `inner` unlocks. This is for programs that return a guard as `impl Drop`.
impl<T: ?Sized> Drop for RwLockReadGuard<'_, T> {
    #[inline]
    fn drop(&mut self) {}
}

impl<T: ?Sized> Drop for RwLockWriteGuard<'_, T> {
    // The field `inner` is dropped afterwards, so the lock is poisoned before it is unlocked.
    #[inline]
    fn drop(&mut self) {
        self.watch.end();
    }
}

impl<T: ?Sized> Deref for RwLockReadGuard<'_, T> {
    type Target = T;

    #[inline]
    fn deref(&self) -> &T {
        &self.inner
    }
}

impl<T: ?Sized> Deref for RwLockWriteGuard<'_, T> {
    type Target = T;

    #[inline]
    fn deref(&self) -> &T {
        &self.inner
    }
}

impl<T: ?Sized> DerefMut for RwLockWriteGuard<'_, T> {
    #[inline]
    fn deref_mut(&mut self) -> &mut T {
        &mut self.inner
    }
}

impl<T: ?Sized + fmt::Debug> fmt::Debug for RwLockReadGuard<'_, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        T::fmt(self, f)
    }
}

impl<T: ?Sized + fmt::Display> fmt::Display for RwLockReadGuard<'_, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        T::fmt(self, f)
    }
}

impl<T: ?Sized + fmt::Debug> fmt::Debug for RwLockWriteGuard<'_, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        T::fmt(self, f)
    }
}

impl<T: ?Sized + fmt::Display> fmt::Display for RwLockWriteGuard<'_, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        T::fmt(self, f)
    }
}
