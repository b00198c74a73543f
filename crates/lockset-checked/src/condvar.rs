//! Condition variables for checked mutexes.

use std::panic::Location;

use lock_api::{
    Condvar, MutexGuard, RawCondvar, RawCondvarTimed, RawMutexTimed, WaitTimeoutResult,
};

use crate::{Checked, CheckedGuard};

type Guard<'a, R, T> = CheckedGuard<MutexGuard<'a, R, T>>;

impl<C: RawCondvar> Checked<Condvar<C>> {
    /// Like [`Condvar::wait`], with the guard of a checked mutex.
    ///
    /// Every wait ends by locking the mutex again, and that request is checked. So a wait is
    /// reported if the thread holds a lock that it took after the mutex.
    ///
    /// ```
    /// use lockset::{Checked, Condvar, Mutex};
    ///
    /// let ready = Checked::new(Mutex::new(false));
    /// let changed = Checked::new(Condvar::new());
    /// std::thread::scope(|scope| {
    ///     scope.spawn(|| {
    ///         *ready.lock() = true;
    ///         changed.notify_one();
    ///     });
    ///     let mut is_ready = ready.lock();
    ///     while !*is_ready {
    ///         changed.wait(&mut is_ready);
    ///     }
    /// });
    /// ```
    #[track_caller]
    pub fn wait<T: ?Sized>(&self, guard: &mut Guard<'_, C::RawMutex, T>) {
        self.inner().wait(before_waiting(guard));
    }

    /// Like [`Condvar::wait_while`], with the guard of a checked mutex.
    #[track_caller]
    pub fn wait_while<T: ?Sized>(
        &self,
        guard: &mut Guard<'_, C::RawMutex, T>,
        condition: impl FnMut(&mut T) -> bool,
    ) {
        self.inner().wait_while(before_waiting(guard), condition);
    }

    /// Calls [`Condvar::notify_one`].
    pub fn notify_one(&self) -> bool {
        self.inner().notify_one()
    }

    /// Calls [`Condvar::notify_all`].
    pub fn notify_all(&self) -> usize {
        self.inner().notify_all()
    }
}

/// These waits are checked, too, because their limit does not apply to locking the mutex again.
impl<R: RawMutexTimed, C: RawCondvarTimed<RawMutex = R>> Checked<Condvar<C>> {
    /// Like [`Condvar::wait_for`], with the guard of a checked mutex.
    #[track_caller]
    pub fn wait_for<T: ?Sized>(
        &self,
        guard: &mut Guard<'_, R, T>,
        timeout: R::Duration,
    ) -> WaitTimeoutResult {
        self.inner().wait_for(before_waiting(guard), timeout)
    }

    /// Like [`Condvar::wait_until`], with the guard of a checked mutex.
    #[track_caller]
    pub fn wait_until<T: ?Sized>(
        &self,
        guard: &mut Guard<'_, R, T>,
        deadline: R::Instant,
    ) -> WaitTimeoutResult {
        self.inner().wait_until(before_waiting(guard), deadline)
    }

    /// Like [`Condvar::wait_while_for`], with the guard of a checked mutex.
    #[track_caller]
    pub fn wait_while_for<T: ?Sized>(
        &self,
        guard: &mut Guard<'_, R, T>,
        condition: impl FnMut(&mut T) -> bool,
        timeout: R::Duration,
    ) -> WaitTimeoutResult {
        self.inner().wait_while_for(before_waiting(guard), condition, timeout)
    }

    /// Like [`Condvar::wait_while_until`], with the guard of a checked mutex.
    #[track_caller]
    pub fn wait_while_until<T: ?Sized>(
        &self,
        guard: &mut Guard<'_, R, T>,
        condition: impl FnMut(&mut T) -> bool,
        deadline: R::Instant,
    ) -> WaitTimeoutResult {
        self.inner().wait_while_until(before_waiting(guard), condition, deadline)
    }
}

/// Checks the request with which the wait will end, and returns the mutex's own guard.
#[track_caller]
fn before_waiting<G>(guard: &mut CheckedGuard<G>) -> &mut G {
    if let Some(entry) = &guard.entry {
        entry.check_relock(Location::caller());
    }
    &mut guard.guard
}
