//! `write` for every checked lock that has `read`.

use core::convert::Infallible;

use lockset_api::{AsyncLock, AsyncSharedLock, Deadline, Error, Lock, SharedLock};

use crate::{Checked, CheckedGuard};

/// These methods return what `read` returns: a `Result` only if the lock can fail.
impl<L: SharedLock<Error: LockError>> Checked<L> {
    /// The same as [`Lock::lock`].
    #[track_caller]
    pub fn write(&self) -> <L::Error as LockError>::Or<CheckedGuard<L::Guard<'_>>> {
        L::Error::or(Lock::lock(self))
    }

    /// The same as [`Lock::try_lock`].
    #[track_caller]
    #[must_use = "dropping the guard releases the lock"]
    pub fn try_write(&self) -> <L::Error as LockError>::Or<Option<CheckedGuard<L::Guard<'_>>>> {
        L::Error::or(Lock::try_lock(self))
    }

    /// The same as [`Lock::lock_until`].
    #[track_caller]
    #[must_use = "dropping the guard releases the lock"]
    pub fn write_until(
        &self,
        deadline: Deadline,
    ) -> <L::Error as LockError>::Or<Option<CheckedGuard<L::Guard<'_>>>> {
        L::Error::or(Lock::lock_until(self, deadline))
    }
}

impl<L: AsyncSharedLock> Checked<L> {
    /// The same as [`AsyncLock::lock_async`].
    #[track_caller]
    pub fn write_async(
        &self,
    ) -> impl Future<Output = Result<CheckedGuard<L::Guard<'_>>, L::Error>> + Send {
        self.lock_async()
    }

    /// The same as [`AsyncLock::try_lock_async`].
    #[track_caller]
    pub fn try_write_async(
        &self,
    ) -> impl Future<Output = Result<Option<CheckedGuard<L::Guard<'_>>>, L::Error>> + Send {
        self.try_lock_async()
    }

    /// The same as [`AsyncLock::lock_until_async`].
    #[track_caller]
    pub fn write_until_async(
        &self,
        deadline: Deadline,
    ) -> impl Future<Output = Result<Option<CheckedGuard<L::Guard<'_>>>, L::Error>> + Send {
        self.lock_until_async(deadline)
    }
}

/// The error of a lock, which decides whether [`Checked::write`] returns a `Result`.
pub trait LockError: Sized {
    /// `T` if the error cannot occur, and `Result<T, Self>` otherwise.
    type Or<T>;

    /// Removes the `Result` if the error cannot occur.
    fn or<T>(result: Result<T, Self>) -> Self::Or<T>;
}

impl LockError for Infallible {
    type Or<T> = T;

    fn or<T>(result: Result<T, Self>) -> T {
        let Ok(value) = result;
        value
    }
}

impl LockError for Error {
    type Or<T> = Result<T, Self>;

    fn or<T>(result: Result<T, Self>) -> Result<T, Self> {
        result
    }
}
