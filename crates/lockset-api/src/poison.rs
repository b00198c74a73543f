//! Poisoning as a wrapper around the data, for any lock.
//!
//! A panic releases a lock and leaves the data as they were at that moment, perhaps half changed.
//! Whether that matters depends on the data. So here, poisoning is a property of the data, and not
//! of the lock.

use core::fmt;
use core::ops::{Deref, DerefMut};
use std::thread;

/// Data that are marked as poisoned if a panic interrupts a change.
///
/// A `Poison` works with any kind of lock, because it needs only exclusive access to the data. As
/// in `std::sync::Mutex`, poisoning is a warning, which can be ignored and cleared.
///
/// ```
/// use std::panic::{AssertUnwindSafe, catch_unwind};
///
/// use lockset::{Mutex, Poison};
///
/// let account = Mutex::new(Poison::new((70, 30)));
/// let transfer = |cents: i32| {
///     let mut guard = account.lock();
///     let mut sums = guard.enter().map_err(|poisoned| poisoned.to_string())?;
///     sums.0 -= cents;
///     assert!(sums.0 >= 0, "not covered");
///     sums.1 += cents;
///     Ok::<(), String>(())
/// };
/// assert!(catch_unwind(AssertUnwindSafe(|| transfer(100))).is_err());
/// assert_eq!(transfer(1).unwrap_err(), "a thread panicked while it changed the data");
/// ```
///
/// # When not to use it
///
/// Do not use it if each change is a single step, which a panic cannot leave half done. It is also
/// unnecessary if the data are discarded after a panic. A program that is written for std's locks
/// keeps their poisoning with the module `std_sync`.
///
/// A `Poison` does not notice a change that ends early for other reasons, such as an early return
/// or a dropped task.
#[derive(Clone, Copy, Debug, Default)]
pub struct Poison<T: ?Sized> {
    is_poisoned: bool,
    value: T,
}

impl<T> Poison<T> {
    /// Wraps intact data.
    pub const fn new(value: T) -> Self {
        Self { is_poisoned: false, value }
    }

    /// Returns the data.
    ///
    /// # Errors
    ///
    /// [`Poisoned`], with the data, if a panic has interrupted a change.
    pub fn into_inner(self) -> Result<T, Poisoned<T>> {
        if self.is_poisoned { Err(Poisoned { access: self.value }) } else { Ok(self.value) }
    }
}

impl<T: ?Sized> Poison<T> {
    /// Gives access to the data, and watches for a panic until the guard is dropped.
    ///
    /// # Errors
    ///
    /// [`Poisoned`], with access to the data, if a panic has interrupted a change.
    pub fn enter(&mut self) -> Result<PoisonGuard<'_, T>, Poisoned<PoisonGuard<'_, T>>> {
        let is_poisoned = self.is_poisoned;
        let guard = PoisonGuard { poison: self, was_panicking: thread::panicking() };
        if is_poisoned { Err(Poisoned { access: guard }) } else { Ok(guard) }
    }

    /// Returns whether a panic has interrupted a change.
    pub const fn is_poisoned(&self) -> bool {
        self.is_poisoned
    }

    /// Marks the data as intact. Call this after you have repaired them, or if they need no repair.
    pub const fn clear(&mut self) {
        self.is_poisoned = false;
    }
}

impl<T> From<T> for Poison<T> {
    fn from(value: T) -> Self {
        Self::new(value)
    }
}

/// Access to the data in a [`Poison`]. If a panic drops this guard, the data are marked as
/// poisoned.
///
/// A panic that began before the guard was created does not mark the data. In that case, the guard
/// is used by a destructor that runs during unwinding, so the panic does not interrupt the change.
///
/// ```
/// use lockset::{Mutex, Poison};
///
/// let account = Mutex::new(Poison::new(100));
/// let mut guard = account.lock();
/// let mut cents = guard.enter().expect("no holder has panicked");
/// *cents += 5;
/// ```
#[must_use = "a panic marks the data only while this lives"]
#[derive(Debug)]
pub struct PoisonGuard<'a, T: ?Sized> {
    poison: &'a mut Poison<T>,
    was_panicking: bool,
}

impl<T: ?Sized> Deref for PoisonGuard<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.poison.value
    }
}

impl<T: ?Sized> DerefMut for PoisonGuard<'_, T> {
    fn deref_mut(&mut self) -> &mut T {
        &mut self.poison.value
    }
}

impl<T: ?Sized> Drop for PoisonGuard<'_, T> {
    fn drop(&mut self) {
        if !self.was_panicking && thread::panicking() {
            self.poison.is_poisoned = true;
        }
    }
}

/// The error that is returned if a panic has interrupted an earlier change of the data. It contains
/// what the call would have returned otherwise: a guard, or the data.
///
/// ```
/// use lockset::{Mutex, Poison};
///
/// let cache = Mutex::new(Poison::new(vec![1, 2]));
/// let mut guard = cache.lock();
/// let entries = guard.enter().unwrap_or_else(|poisoned| {
///     // A holder has panicked, so start again with an empty cache.
///     let mut entries = poisoned.clear();
///     entries.clear();
///     entries
/// });
/// assert_eq!(*entries, [1, 2]);
/// ```
pub struct Poisoned<A> {
    access: A,
}

impl<A> Poisoned<A> {
    /// Returns the guard or the data in spite of the panic. Data in a [`Poison`] stay marked as
    /// poisoned.
    pub fn into_inner(self) -> A {
        self.access
    }
}

impl<'a, T: ?Sized> Poisoned<PoisonGuard<'a, T>> {
    /// Marks the data as intact, and returns the guard.
    pub fn clear(self) -> PoisonGuard<'a, T> {
        self.access.poison.clear();
        self.access
    }
}

/// Omits the data, which may be half changed, and which need not implement `Debug`.
impl<A> fmt::Debug for Poisoned<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Poisoned").finish_non_exhaustive()
    }
}

impl<A> fmt::Display for Poisoned<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a thread panicked while it changed the data")
    }
}

impl<A> core::error::Error for Poisoned<A> {}
