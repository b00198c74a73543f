//! Implements the lock traits for locks that are built on `lock_api` and support timeouts, such as
//! parking_lot's locks.

use core::any::type_name;
use core::convert::Infallible;
use std::time::Instant;

use lock_api::{Mutex, MutexGuard, RawMutexTimed, RawRwLockTimed};
use lock_api::{RwLock, RwLockReadGuard, RwLockWriteGuard};

use crate::{Admission, Deadline, Fence, Lock, SharedLock, TryError};

impl<R, T: ?Sized> Lock for Mutex<R, T>
where
    R: RawMutexTimed<Instant = Instant>,
{
    type Guard<'a>
        = MutexGuard<'a, R, T>
    where
        Self: 'a;
    type Error = Infallible;

    #[track_caller]
    fn lock(&self) -> Result<Self::Guard<'_>, Infallible> {
        Ok(self.lock())
    }

    #[track_caller]
    fn try_lock(&self) -> Result<Self::Guard<'_>, TryError<Infallible>> {
        self.try_lock().ok_or_else(TryError::busy)
    }

    #[track_caller]
    fn lock_until(&self, deadline: Deadline) -> Result<Self::Guard<'_>, TryError<Infallible>> {
        match deadline.instant() {
            Some(instant) => self.try_lock_until(instant).ok_or_else(TryError::timed_out),
            None => Ok(self.lock()),
        }
    }

    fn fence<'a>(_: &Self::Guard<'a>) -> Option<Fence>
    where
        Self: 'a,
    {
        None
    }

    fn release<'a>(guard: Self::Guard<'a>) -> Result<(), Infallible>
    where
        Self: 'a,
    {
        drop(guard);
        Ok(())
    }
}

impl<R, T: ?Sized> Lock for RwLock<R, T>
where
    R: RawRwLockTimed<Instant = Instant>,
{
    type Guard<'a>
        = RwLockWriteGuard<'a, R, T>
    where
        Self: 'a;
    type Error = Infallible;

    #[track_caller]
    fn lock(&self) -> Result<Self::Guard<'_>, Infallible> {
        Ok(self.write())
    }

    #[track_caller]
    fn try_lock(&self) -> Result<Self::Guard<'_>, TryError<Infallible>> {
        self.try_write().ok_or_else(TryError::busy)
    }

    #[track_caller]
    fn lock_until(&self, deadline: Deadline) -> Result<Self::Guard<'_>, TryError<Infallible>> {
        match deadline.instant() {
            Some(instant) => self.try_write_until(instant).ok_or_else(TryError::timed_out),
            None => Ok(self.write()),
        }
    }

    fn fence<'a>(_: &Self::Guard<'a>) -> Option<Fence>
    where
        Self: 'a,
    {
        None
    }

    fn release<'a>(guard: Self::Guard<'a>) -> Result<(), Infallible>
    where
        Self: 'a,
    {
        drop(guard);
        Ok(())
    }

    fn admission_rules(&self) -> Admission {
        // This one implementation serves all raw locks, and stable Rust cannot specialize it. If
        // the name ever differs, `Checked` only reports less, and one of its tests fails.
        let name = type_name::<R>().trim_start_matches("lockset_mutex::ladder::polled::Polled<");
        if name.starts_with("lockset_mutex::") && !name.contains("::ReadersFirst") {
            Admission::WritersFirst
        } else {
            Admission::Unknown
        }
    }
}

impl<R, T: ?Sized> SharedLock for RwLock<R, T>
where
    R: RawRwLockTimed<Instant = Instant>,
{
    type SharedGuard<'a>
        = RwLockReadGuard<'a, R, T>
    where
        Self: 'a;

    #[track_caller]
    fn read(&self) -> Result<Self::SharedGuard<'_>, Infallible> {
        Ok(self.read())
    }

    #[track_caller]
    fn try_read(&self) -> Result<Self::SharedGuard<'_>, TryError<Infallible>> {
        self.try_read().ok_or_else(TryError::busy)
    }

    #[track_caller]
    fn read_until(
        &self,
        deadline: Deadline,
    ) -> Result<Self::SharedGuard<'_>, TryError<Infallible>> {
        match deadline.instant() {
            Some(instant) => self.try_read_until(instant).ok_or_else(TryError::timed_out),
            None => Ok(self.read()),
        }
    }

    fn release_shared<'a>(guard: Self::SharedGuard<'a>) -> Result<(), Infallible>
    where
        Self: 'a,
    {
        drop(guard);
        Ok(())
    }
}
