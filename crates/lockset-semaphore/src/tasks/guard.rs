//! The guards of [`Mutex`] and [`RwLock`]: permits, and a way to the data.
//!
//! Every `unsafe` here rests on one invariant. A [`WriteGuard`] or a [`MappedGuard`] holds all
//! permits of its lock, and a [`ReadGuard`] holds at least one. The permits also keep the lock
//! alive and in its place, by a borrow or an `Arc`. [`Outlives`] keeps a guard from outliving the
//! part to which it was narrowed.

use core::fmt;
use core::marker::PhantomData;
use core::ops::{Deref, DerefMut};
use core::ptr::NonNull;
use std::sync::Arc;

use super::FifoSemaphore;
use super::{Mutex, RwLock};
use crate::permit::sealed::{Seal, Sealed};
use crate::sync::recording::Mode;
use crate::{Fifo, Handle, Permit};

/// How a guard refers to its [`Mutex`] or [`RwLock`]: by a reference or an `Arc`. This trait is
/// sealed, and gives no access to the lock's permits:
///
/// ```compile_fail,E0061
/// use lockset::tasks::{DataHandle, Mutex};
///
/// (&Mutex::new(())).for_part().add_permits(1);
/// ```
pub trait DataHandle: Handle {
    /// What the lock protects.
    type Data: ?Sized;
    /// The handle in a guard for a part of the data. If it is a reference, its type omits the data.
    type ForPart: Handle;

    #[doc(hidden)]
    fn data(&self) -> NonNull<Self::Data>;
    #[doc(hidden)]
    fn for_part(&self, _: Seal) -> Self::ForPart;
}

/// Types that live at least as long as the handle `H`: as long as its borrow, or forever if it is
/// an `Arc`.
///
/// The function that narrows a guard may return anything that lives as long as the old type and the
/// new type. The new guard's type would not show that limit:
///
/// ```compile_fail
/// use lockset::tasks::RwLockReadGuard as Guard;
///
/// fn extend<'a, 'b>(guard: Guard<'a, &'b str>, brief: &'b str) -> Guard<'a, str> {
///     Guard::map(guard, move |_| brief)
/// }
/// ```
///
/// So the old type has to outlive the handle, unless it is the lock's own data. The new type of a
/// [`ReadGuard`] has to do so as well, because that guard is covariant: a lifetime in its type may
/// be replaced later. In generic code, write the bound as `T: 'a`, or `T: 'static` for an `Arc`.
pub trait Outlives<H> {
    /// Rules out `dyn Outlives<H> + 'b`, which would implement this trait for any `'b`.
    #[doc(hidden)]
    const IS_NOT_DYN: () = ();
}

// These two cover every handle of a part, so no other crate can add an implementation for one.
impl<'a, T: ?Sized + 'a> Outlives<&'a FifoSemaphore> for T {}
impl<L: ?Sized, T: ?Sized + 'static> Outlives<Arc<L>> for T {}

/// Holds a lock alone, and gives access to all of its data. Dropping it unlocks.
///
/// Most of its functions take `this` instead of `self`, so that they hide no method of the data.
#[must_use = "a dropped guard unlocks at once"]
pub struct WriteGuard<H: DataHandle>(pub(super) Permit<H>);

// SAFETY: threads that share the guard share the data, so the data must be `Sync`. A mutex is
// `Sync` without that.
unsafe impl<H: DataHandle<Data: Sync> + Sync> Sync for WriteGuard<H> {}

impl<H: DataHandle> WriteGuard<H> {
    /// Narrows the guard to the part of the data that `part` returns.
    pub fn map<U: ?Sized, F>(mut this: Self, part: F) -> MappedGuard<H::ForPart, U>
    where
        F: FnOnce(&mut H::Data) -> &mut U,
    {
        let data = NonNull::from(part(&mut this));
        MappedGuard::new(this.into_permit_for_part(), data)
    }

    /// Like [`map`](Self::map), for a part that may be missing.
    ///
    /// # Errors
    ///
    /// Returns the guard if `part` returns `None`.
    pub fn try_map<U: ?Sized, F>(
        mut this: Self,
        part: F,
    ) -> Result<MappedGuard<H::ForPart, U>, Self>
    where
        F: FnOnce(&mut H::Data) -> Option<&mut U>,
    {
        match part(&mut this).map(NonNull::from) {
            Some(data) => Ok(MappedGuard::new(this.into_permit_for_part(), data)),
            None => Err(this),
        }
    }

    /// Turns this guard into a mapped guard for all of the data.
    pub fn into_mapped(this: Self) -> MappedGuard<H::ForPart, H::Data> {
        let data = this.0.handle().data();
        MappedGuard::new(this.into_permit_for_part(), data)
    }

    fn into_permit_for_part(self) -> Permit<H::ForPart> {
        let handle = self.0.handle().for_part(Seal(()));
        self.0.move_to(handle)
    }
}

impl<'a, T: ?Sized> WriteGuard<&'a Mutex<T>> {
    /// Returns the lock that this guard holds.
    #[must_use]
    pub fn mutex(this: &Self) -> &'a Mutex<T> {
        this.0.handle()
    }
}

impl<T: ?Sized> WriteGuard<Arc<Mutex<T>>> {
    /// Returns the lock that this guard holds.
    #[must_use]
    pub fn mutex(this: &Self) -> &Arc<Mutex<T>> {
        this.0.handle()
    }
}

impl<'a, T: ?Sized> WriteGuard<&'a RwLock<T>> {
    /// Returns the lock that this guard holds.
    #[must_use]
    pub fn rwlock(this: &Self) -> &'a RwLock<T> {
        this.0.handle()
    }
}

impl<T: ?Sized> WriteGuard<Arc<RwLock<T>>> {
    /// Returns the lock that this guard holds.
    #[must_use]
    pub fn rwlock(this: &Self) -> &Arc<RwLock<T>> {
        this.0.handle()
    }
}

impl<T: ?Sized, H: DataHandle<Data = T> + Deref<Target = RwLock<T>>> WriteGuard<H> {
    /// Lets other readers in. No writer gets the lock in between.
    pub fn downgrade(self) -> ReadGuard<H::ForPart, T> {
        let Self(mut all) = self;
        let Some(one) = all.split(1) else { unreachable!("a writer holds at least one permit") };
        ReadGuard::of(one.held_as(Mode::Shared).releasing(all))
    }

    /// Like [`downgrade`](Self::downgrade), and narrows the guard to a part of the data.
    pub fn downgrade_map<U, F>(this: Self, part: F) -> ReadGuard<H::ForPart, U>
    where
        U: ?Sized + Outlives<H::ForPart>,
        F: FnOnce(&T) -> &U,
    {
        let data = NonNull::from(part(&this));
        ReadGuard { permit: this.downgrade().permit, data }
    }

    /// Like [`downgrade_map`](Self::downgrade_map), for a part that may be missing.
    ///
    /// # Errors
    ///
    /// Returns the guard, which still excludes readers, if `part` returns `None`.
    pub fn try_downgrade_map<U, F>(this: Self, part: F) -> Result<ReadGuard<H::ForPart, U>, Self>
    where
        U: ?Sized + Outlives<H::ForPart>,
        F: FnOnce(&T) -> Option<&U>,
    {
        match part(&this).map(NonNull::from) {
            Some(data) => Ok(ReadGuard { permit: this.downgrade().permit, data }),
            None => Err(this),
        }
    }
}

impl<H: DataHandle> Deref for WriteGuard<H> {
    type Target = H::Data;

    #[inline]
    fn deref(&self) -> &H::Data {
        // SAFETY: this guard holds all permits.
        unsafe { self.0.handle().data().as_ref() }
    }
}

impl<H: DataHandle> DerefMut for WriteGuard<H> {
    #[inline]
    fn deref_mut(&mut self) -> &mut H::Data {
        // SAFETY: this guard holds all permits, and is borrowed exclusively.
        unsafe { self.0.handle().data().as_mut() }
    }
}

/// Holds a lock alone, and gives access to a part of its data. Dropping it unlocks.
#[must_use = "a dropped guard unlocks at once"]
pub struct MappedGuard<H: Handle, T: ?Sized> {
    permit: Permit<H>,
    data: NonNull<T>,
    /// Makes the guard invariant in `T`, like `&mut T`. So the guard cannot be used after a
    /// lifetime in `T` has ended, and `T` need not outlive the handle.
    invariant: PhantomData<*mut T>,
}

// SAFETY: the guard is a handle and a `&mut T`.
unsafe impl<H: Handle + Send, T: ?Sized + Send> Send for MappedGuard<H, T> {}
// SAFETY: as above.
unsafe impl<H: Handle + Sync, T: ?Sized + Sync> Sync for MappedGuard<H, T> {}

impl<H: Handle, T: ?Sized> MappedGuard<H, T> {
    /// Narrows the guard to the part of the data that `part` returns.
    pub fn map<U: ?Sized, F>(mut this: Self, part: F) -> MappedGuard<H, U>
    where
        T: Outlives<H>,
        F: FnOnce(&mut T) -> &mut U,
    {
        let data = NonNull::from(part(&mut this));
        MappedGuard::new(this.permit, data)
    }

    /// Like [`map`](Self::map), for a part that may be missing.
    ///
    /// # Errors
    ///
    /// Returns the guard if `part` returns `None`.
    pub fn try_map<U: ?Sized, F>(mut this: Self, part: F) -> Result<MappedGuard<H, U>, Self>
    where
        T: Outlives<H>,
        F: FnOnce(&mut T) -> Option<&mut U>,
    {
        match part(&mut this).map(NonNull::from) {
            Some(data) => Ok(MappedGuard::new(this.permit, data)),
            None => Err(this),
        }
    }

    fn new(permit: Permit<H>, data: NonNull<T>) -> Self {
        Self { permit, data, invariant: PhantomData }
    }
}

impl<T: ?Sized, U: ?Sized> MappedGuard<Arc<RwLock<T>>, U> {
    /// Returns the lock that this guard holds.
    pub fn rwlock(this: &Self) -> &Arc<RwLock<T>> {
        this.permit.handle()
    }
}

impl<H: Handle, T: ?Sized> Deref for MappedGuard<H, T> {
    type Target = T;

    fn deref(&self) -> &T {
        // SAFETY: this guard holds all permits, and `data` comes from a borrow of the lock's data.
        unsafe { self.data.as_ref() }
    }
}

impl<H: Handle, T: ?Sized> DerefMut for MappedGuard<H, T> {
    fn deref_mut(&mut self) -> &mut T {
        // SAFETY: as above; that borrow was exclusive, and so is the borrow of this guard.
        unsafe { self.data.as_mut() }
    }
}

/// Shares a lock, and gives access to its data or to a part of them. Dropping it unlocks.
#[must_use = "a dropped guard unlocks at once"]
pub struct ReadGuard<H: Handle, T: ?Sized> {
    permit: Permit<H>,
    data: NonNull<T>,
}

// SAFETY: the guard is a handle and a `&T`.
unsafe impl<H: Handle + Send, T: ?Sized + Sync> Send for ReadGuard<H, T> {}
// SAFETY: as above.
unsafe impl<H: Handle + Sync, T: ?Sized + Sync> Sync for ReadGuard<H, T> {}

impl<H: Handle, T: ?Sized> ReadGuard<H, T> {
    /// Narrows the guard to the part of the data that `part` returns.
    pub fn map<U, F>(this: Self, part: F) -> ReadGuard<H, U>
    where
        T: Outlives<H>,
        U: ?Sized + Outlives<H>,
        F: FnOnce(&T) -> &U,
    {
        let data = NonNull::from(part(&this));
        ReadGuard { permit: this.permit, data }
    }

    /// Like [`map`](Self::map), for a part that may be missing.
    ///
    /// # Errors
    ///
    /// Returns the guard if `part` returns `None`.
    pub fn try_map<U, F>(this: Self, part: F) -> Result<ReadGuard<H, U>, Self>
    where
        T: Outlives<H>,
        U: ?Sized + Outlives<H>,
        F: FnOnce(&T) -> Option<&U>,
    {
        match part(&this).map(NonNull::from) {
            Some(data) => Ok(ReadGuard { permit: this.permit, data }),
            None => Err(this),
        }
    }

    /// Wraps a permit of a reader-writer lock.
    #[inline]
    pub(super) fn of<L: DataHandle<Data = T, ForPart = H>>(permit: Permit<L>) -> Self {
        let data = permit.handle().data();
        let handle = permit.handle().for_part(Seal(()));
        Self { permit: permit.move_to(handle), data }
    }
}

impl<T: ?Sized, U: ?Sized> ReadGuard<Arc<RwLock<T>>, U> {
    /// Returns the lock that this guard shares.
    pub fn rwlock(this: &Self) -> &Arc<RwLock<T>> {
        this.permit.handle()
    }
}

impl<H: Handle, T: ?Sized> Deref for ReadGuard<H, T> {
    type Target = T;

    #[inline]
    fn deref(&self) -> &T {
        // SAFETY: this guard holds a permit, so there is no writer.
        unsafe { self.data.as_ref() }
    }
}

/// Makes each guard print like its data.
macro_rules! print_as_data {
    ($($Format:ident),*) => {$(
        impl<H: DataHandle<Data: fmt::$Format>> fmt::$Format for WriteGuard<H> {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::$Format::fmt(&**self, f)
            }
        }

        impl<H: Handle, T: ?Sized + fmt::$Format> fmt::$Format for MappedGuard<H, T> {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::$Format::fmt(&**self, f)
            }
        }

        impl<H: Handle, T: ?Sized + fmt::$Format> fmt::$Format for ReadGuard<H, T> {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::$Format::fmt(&**self, f)
            }
        }
    )*};
}

print_as_data!(Debug, Display);

/// Makes a pointer to a lock a handle. `$part` makes the handle for a part of the data from `$lock`.
macro_rules! handle {
    (<$($life:lifetime)?> $Pointer:ty, $ForPart:ty, |$lock:ident| $part:expr) => {
        impl<$($life,)? T: ?Sized> Sealed for $Pointer {}

        impl<$($life,)? T: ?Sized> Handle for $Pointer {
            type Policy = Fifo;

            #[inline]
            fn semaphore_with(&self, _: Seal) -> &FifoSemaphore {
                &self.permits
            }
        }

        impl<$($life,)? T: ?Sized> DataHandle for $Pointer {
            type Data = T;
            type ForPart = $ForPart;

            #[inline]
            fn data(&self) -> NonNull<T> {
                // SAFETY: the pointer to a field is not null.
                unsafe { NonNull::new_unchecked(self.data.get()) }
            }

            #[inline]
            fn for_part(&self, _: Seal) -> $ForPart {
                let $lock = self;
                $part
            }
        }
    };
}

handle!(<'a> &'a Mutex<T>, &'a FifoSemaphore, |lock| &lock.permits);
handle!(<'a> &'a RwLock<T>, &'a FifoSemaphore, |lock| &lock.permits);
handle!(<> Arc<Mutex<T>>, Self, |lock| Arc::clone(lock));
handle!(<> Arc<RwLock<T>>, Self, |lock| Arc::clone(lock));
