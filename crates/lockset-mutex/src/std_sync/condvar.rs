//! The condition variable with std's signatures.

use core::fmt;
use std::sync::{LockResult, PoisonError};
use std::time::{Duration, Instant};

use super::MutexGuard;

/// Lockset's [`Condvar`](crate::Condvar), with the signatures of [`std::sync::Condvar`].
///
/// ```
/// use lockset::std_sync::{Condvar, Mutex};
///
/// let queue = Mutex::new(vec![]);
/// let filled = Condvar::new();
/// std::thread::scope(|scope| {
///     scope.spawn(|| {
///         queue.lock().unwrap().push(7);
///         filled.notify_one();
///     });
///     let mut queue = filled.wait_while(queue.lock().unwrap(), |all| all.is_empty()).unwrap();
///     assert_eq!(queue.pop(), Some(7));
/// });
/// ```
#[derive(Default)]
pub struct Condvar {
    inner: crate::Condvar,
}

/// The result of a wait on a [`Condvar`] with a timeout.
///
/// ```
/// use lockset::std_sync::{Condvar, Mutex};
/// use std::time::Duration;
///
/// let is_ready = Mutex::new(false);
/// let guard = is_ready.lock().unwrap();
/// let timeout = Duration::from_millis(10);
/// let (_guard, result) = Condvar::new().wait_timeout_while(guard, timeout, |it| !*it).unwrap();
/// assert!(result.timed_out());
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WaitTimeoutResult(bool);

impl Condvar {
    /// Creates a condition variable without waiters.
    #[inline]
    #[must_use]
    pub const fn new() -> Self {
        Self { inner: crate::Condvar::new() }
    }

    /// Unlocks the mutex, blocks until a notification, and locks the mutex again. The wait may also
    /// end spuriously, so call this in a loop.
    ///
    /// # Errors
    ///
    /// If the mutex is poisoned when the wait ends. The error contains the guard.
    pub fn wait<'a, T>(&self, mut guard: MutexGuard<'a, T>) -> LockResult<MutexGuard<'a, T>> {
        self.inner.wait(&mut guard.inner);
        guard.watch.flag.check(guard)
    }

    /// Waits for as long as `condition` returns `true`. The mutex is locked during each check.
    ///
    /// # Errors
    ///
    /// If the mutex is poisoned when one of the waits ends. The error contains the guard.
    pub fn wait_while<'a, T, F>(
        &self,
        mut guard: MutexGuard<'a, T>,
        mut condition: F,
    ) -> LockResult<MutexGuard<'a, T>>
    where
        F: FnMut(&mut T) -> bool,
    {
        while condition(&mut guard) {
            guard = self.wait(guard)?;
        }
        Ok(guard)
    }

    /// Like [`wait`](Self::wait), but also ends after `timeout`.
    ///
    /// # Errors
    ///
    /// If the mutex is poisoned when the wait ends. The error contains the guard and the result.
    pub fn wait_timeout<'a, T>(
        &self,
        mut guard: MutexGuard<'a, T>,
        timeout: Duration,
    ) -> LockResult<(MutexGuard<'a, T>, WaitTimeoutResult)> {
        let has_timed_out = self.inner.wait_for(&mut guard.inner, timeout).timed_out();
        guard.watch.flag.check((guard, WaitTimeoutResult(has_timed_out)))
    }

    /// Like [`wait_while`](Self::wait_while), but also ends after `timeout`. The result is a
    /// timeout only if `condition` still returns `true`.
    ///
    /// # Errors
    ///
    /// Like [`wait_timeout`](Self::wait_timeout).
    pub fn wait_timeout_while<'a, T, F>(
        &self,
        mut guard: MutexGuard<'a, T>,
        timeout: Duration,
        mut condition: F,
    ) -> LockResult<(MutexGuard<'a, T>, WaitTimeoutResult)>
    where
        F: FnMut(&mut T) -> bool,
    {
        let start = Instant::now();
        while condition(&mut guard) {
            let Some(left) = timeout.checked_sub(start.elapsed()) else {
                return Ok((guard, WaitTimeoutResult(true)));
            };
            (guard, _) = self.wait_timeout(guard, left)?;
        }
        Ok((guard, WaitTimeoutResult(false)))
    }

    /// Like [`wait_timeout`](Self::wait_timeout), in milliseconds. Returns `false` for a timeout.
    ///
    /// # Errors
    ///
    /// Like [`wait_timeout`](Self::wait_timeout).
    #[deprecated(note = "use `wait_timeout`, as with std")]
    pub fn wait_timeout_ms<'a, T>(
        &self,
        guard: MutexGuard<'a, T>,
        milliseconds: u32,
    ) -> LockResult<(MutexGuard<'a, T>, bool)> {
        let convert = |(guard, result): (_, WaitTimeoutResult)| (guard, !result.timed_out());
        self.wait_timeout(guard, Duration::from_millis(milliseconds.into()))
            .map(convert)
            .map_err(|error| PoisonError::new(convert(error.into_inner())))
    }

    /// Wakes one of the threads that wait. A notification is not remembered for later waiters.
    #[inline]
    pub fn notify_one(&self) {
        self.inner.notify_one();
    }

    /// Wakes all threads that wait.
    #[inline]
    pub fn notify_all(&self) {
        self.inner.notify_all();
    }
}

impl fmt::Debug for Condvar {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Condvar").finish_non_exhaustive()
    }
}

impl WaitTimeoutResult {
    /// Returns whether the wait ended because its timeout had passed.
    #[must_use]
    pub fn timed_out(&self) -> bool {
        self.0
    }
}
