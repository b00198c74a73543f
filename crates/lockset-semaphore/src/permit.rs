//! Permits held by a caller, and how they refer to their semaphore.

use core::fmt;
use core::mem::{self, ManuallyDrop};
use core::task::Waker;
use std::sync::Arc;

use self::sealed::Seal;
use crate::sync::recording::{Caller, Mode, Record};
use crate::{Policy, SemaphoreWith};

/// Permits of a semaphore, released when dropped.
///
/// `Permit<&Semaphore>` borrows the semaphore. `Permit<Arc<Semaphore>>` owns an `Arc` of the
/// semaphore, so such a permit can be stored anywhere. Both kinds may be sent to another thread,
/// and dropped there.
///
/// ```
/// let gateway = lockset::Semaphore::new(3);
/// let mut permits = gateway.acquire(3)?;
/// drop(permits.split(1));
/// assert_eq!(permits.count(), 2);
/// assert_eq!(gateway.available(), 1);
/// # Ok::<(), lockset::AcquireError>(())
/// ```
#[must_use = "dropped permits are released at once"]
pub struct Permit<S: Handle> {
    semaphore: S,
    count: usize,
    /// Empty if `count` is 0. It ends before the release, and so needs no second drop after it.
    record: ManuallyDrop<Record>,
}

impl<S: Handle> Permit<S> {
    /// Wraps permits that were taken from the semaphore's atomic state.
    #[inline]
    pub(crate) fn new(semaphore: S, count: usize, caller: Caller) -> Self {
        Self::for_waiter(semaphore, count, caller, None)
    }

    /// Like [`new`](Self::new), for the task that `waker` wakes, if there is one.
    #[inline]
    pub(crate) fn for_waiter(
        semaphore: S,
        count: usize,
        caller: Caller,
        waker: Option<&Waker>,
    ) -> Self {
        let record = ManuallyDrop::new(caller.record_hold(semaphore.semaphore(), count, waker));
        Self { semaphore, count, record }
    }

    /// Tells diagnostics of an upgrade or a downgrade.
    #[inline]
    pub(crate) fn held_as(mut self, mode: Mode) -> Self {
        self.record.set_mode(mode);
        self
    }

    #[inline]
    pub(crate) const fn handle(&self) -> &S {
        &self.semaphore
    }

    /// Replaces the handle with another handle of the same semaphore.
    #[inline]
    pub(crate) fn move_to<T: Handle>(mut self, handle: T) -> Permit<T> {
        let count = mem::take(&mut self.count);
        Permit { semaphore: handle, count, record: mem::take(&mut self.record) }
    }

    /// Releases `other`, and returns `self`. The release may call a waker that panics. At the end
    /// of a function, such a panic would leak the value that the function is about to return.
    #[inline]
    pub(crate) fn releasing<T: Handle>(self, other: Permit<T>) -> Self {
        drop(other);
        self
    }

    /// Returns the number of permits.
    #[must_use]
    pub const fn count(&self) -> usize {
        self.count
    }

    /// Returns the semaphore that granted these permits.
    #[must_use]
    pub fn semaphore(&self) -> &SemaphoreWith<S::Policy> {
        self.semaphore.semaphore()
    }

    /// Splits off `n` permits, to be released separately. Returns `None`, without any change, if
    /// `self` has fewer than `n` permits.
    ///
    /// ```
    /// use lockset::Semaphore;
    ///
    /// let semaphore = Semaphore::new(3);
    /// let mut all = semaphore.acquire(3)?;
    /// let one = all.split(1).unwrap();
    /// drop(all);
    /// assert_eq!(one.count(), 1);
    /// assert_eq!(semaphore.available(), 2);
    /// # Ok::<(), lockset::AcquireError>(())
    /// ```
    pub fn split(&mut self, n: usize) -> Option<Self> {
        self.count = self.count.checked_sub(n)?;
        let record = ManuallyDrop::new(self.record.split(self.count, n));
        Some(Self { semaphore: self.semaphore.clone(), count: n, record })
    }

    /// Takes over the permits of `other`.
    ///
    /// # Errors
    ///
    /// Returns `other` if its permits belong to another semaphore.
    ///
    /// ```
    /// use lockset::Semaphore;
    ///
    /// let semaphore = Semaphore::new(3);
    /// let other = Semaphore::new(1);
    /// let mut one = semaphore.acquire(1)?;
    /// let two = semaphore.acquire(2)?;
    /// one.merge(two).unwrap();
    /// assert_eq!(one.count(), 3);
    /// assert!(one.merge(other.acquire(1)?).is_err());
    /// # Ok::<(), lockset::AcquireError>(())
    /// ```
    pub fn merge(&mut self, mut other: Self) -> Result<(), Self> {
        if !core::ptr::eq(self.semaphore.semaphore(), other.semaphore.semaphore()) {
            return Err(other);
        }
        // This cannot overflow: the sum is at most the number of permits in use.
        self.count += mem::take(&mut other.count);
        self.record.merge(mem::take(&mut other.record), self.count);
        Ok(())
    }

    /// Removes the permits from the semaphore instead of releasing them. If more permits are held
    /// than the limit allows, the removed permits first cancel out that excess. Each further
    /// removed permit lowers the limit by one. Waiters that want more permits than the new limit
    /// allows get [`TooMany`](crate::AcquireError::TooMany), unless the semaphore is
    /// [`growing`](SemaphoreWith::growing).
    ///
    /// ```
    /// use lockset::Semaphore;
    ///
    /// let semaphore = Semaphore::new(3);
    /// semaphore.acquire(1)?.forget();
    /// assert_eq!(semaphore.limit(), 2);
    /// assert_eq!(semaphore.available(), 2);
    /// # Ok::<(), lockset::AcquireError>(())
    /// ```
    pub fn forget(mut self) {
        let count = mem::take(&mut self.count);
        *self.record = Record::default();
        self.semaphore.semaphore().forget(count);
    }
}

impl<S: Handle> Drop for Permit<S> {
    #[inline]
    fn drop(&mut self) {
        if self.count > 0 {
            *self.record = Record::default();
            self.semaphore.semaphore().release(self.count);
        }
    }
}

impl<S: Handle> fmt::Debug for Permit<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Permit").field("count", &self.count).finish_non_exhaustive()
    }
}

/// How permits refer to their semaphore: by `&Semaphore` or `Arc<Semaphore>`.
///
/// This trait is sealed, because a handle must always refer to the same semaphore. Otherwise a
/// waiter could join the queue of one semaphore, and then try to leave the queue of another.
pub trait Handle: Clone + sealed::Sealed {
    /// The semaphore's policy.
    type Policy: Policy;

    #[doc(hidden)]
    fn semaphore_with(&self, _: Seal) -> &SemaphoreWith<Self::Policy>;
}

/// Gives this crate the semaphore of a handle.
pub(crate) trait Reach: Handle {
    #[inline]
    fn semaphore(&self) -> &SemaphoreWith<Self::Policy> {
        self.semaphore_with(Seal(()))
    }
}

impl<H: Handle> Reach for H {}

impl<P: Policy> Handle for &SemaphoreWith<P> {
    type Policy = P;

    #[inline]
    fn semaphore_with(&self, _: Seal) -> &SemaphoreWith<P> {
        self
    }
}

impl<P: Policy> Handle for Arc<SemaphoreWith<P>> {
    type Policy = P;

    #[inline]
    fn semaphore_with(&self, _: Seal) -> &SemaphoreWith<P> {
        self
    }
}

pub(crate) mod sealed {
    use super::{Arc, Policy, SemaphoreWith};

    pub trait Sealed {}

    /// An argument that only this crate can create. Other crates must not reach the semaphore of a
    /// mutex, because a permit that they added would admit a second holder.
    pub struct Seal(pub(crate) ());

    impl<P: Policy> Sealed for &SemaphoreWith<P> {}
    impl<P: Policy> Sealed for Arc<SemaphoreWith<P>> {}
}
