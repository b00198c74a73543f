//! `write` for every checked lock that has `read`.

use core::convert::Infallible;
use core::time::Duration;

use lockset_api::{AsyncLock, AsyncSharedLock, Deadline, Error, Lock, SharedLock, TryError};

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
    pub fn try_write(&self) -> <L::Error as LockError>::OrBusy<CheckedGuard<L::Guard<'_>>> {
        L::Error::or_busy(Lock::try_lock(self))
    }

    /// The same as [`Lock::lock_until`].
    #[track_caller]
    #[must_use = "dropping the guard releases the lock"]
    pub fn write_until(
        &self,
        deadline: Deadline,
    ) -> <L::Error as LockError>::OrBusy<CheckedGuard<L::Guard<'_>>> {
        L::Error::or_busy(Lock::lock_until(self, deadline))
    }

    /// Like [`write_until`](Self::write_until), but waits for at most `timeout`.
    #[track_caller]
    #[must_use = "dropping the guard releases the lock"]
    pub fn try_write_for(
        &self,
        timeout: Duration,
    ) -> <L::Error as LockError>::OrBusy<CheckedGuard<L::Guard<'_>>> {
        self.write_until(Deadline::after(timeout))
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
    ) -> impl Future<Output = Result<CheckedGuard<L::Guard<'_>>, TryError<L::Error>>> + Send {
        self.try_lock_async()
    }

    /// The same as [`AsyncLock::lock_until_async`].
    #[track_caller]
    pub fn write_until_async(
        &self,
        deadline: Deadline,
    ) -> impl Future<Output = Result<CheckedGuard<L::Guard<'_>>, TryError<L::Error>>> + Send {
        self.lock_until_async(deadline)
    }

    /// Like [`write_until_async`](Self::write_until_async), but waits for at most `timeout`.
    ///
    /// # Errors
    ///
    /// As [`write_until_async`](Self::write_until_async).
    #[track_caller]
    pub fn try_write_for_async(
        &self,
        timeout: Duration,
    ) -> impl Future<Output = Result<CheckedGuard<L::Guard<'_>>, TryError<L::Error>>> + Send {
        self.write_until_async(Deadline::after(timeout))
    }
}

/// The error of a lock, which decides whether [`Checked::write`] returns a `Result`.
pub trait LockError: Sized {
    /// `T` if the error cannot occur, and `Result<T, Self>` otherwise.
    type Or<T>;
    /// `Option<T>` if the error cannot occur, and `Result<T, TryError<Self>>` otherwise.
    type OrBusy<T>;

    /// Removes the `Result` if the error cannot occur.
    fn or<T>(result: Result<T, Self>) -> Self::Or<T>;

    /// Turns the `Result` of a try into an `Option` if the error cannot occur.
    fn or_busy<T>(result: Result<T, TryError<Self>>) -> Self::OrBusy<T>;
}

impl LockError for Infallible {
    type Or<T> = T;
    type OrBusy<T> = Option<T>;

    fn or<T>(result: Result<T, Self>) -> T {
        let Ok(value) = result;
        value
    }

    fn or_busy<T>(result: Result<T, TryError<Self>>) -> Option<T> {
        result.ok()
    }
}

impl LockError for Error {
    type Or<T> = Result<T, Self>;
    type OrBusy<T> = Result<T, TryError>;

    fn or<T>(result: Result<T, Self>) -> Result<T, Self> {
        result
    }

    fn or_busy<T>(result: Result<T, TryError>) -> Result<T, TryError> {
        result
    }
}
