//! Implements the lock traits for a checked lock, both for threads and for tasks.
//!
//! Each async method records where it was called. The first poll of its future checks whether the
//! request could deadlock. The guard belongs to the task that polls the future.

use core::convert::Infallible;
use core::time::Duration;
use std::panic::Location;

use lockset_api::{
    Admission, AsyncLock, AsyncPermits, AsyncSharedLock, Deadline, Fence, Lock, Permits,
    SharedLock, TryError,
};

use crate::holder::Waiter;
use crate::identity::{Claim, Site};
use crate::{Checked, CheckedGuard};

/// For a lock that cannot fail, these methods return the guard without a `Result`, as the methods
/// of a mutex do.
///
/// A method call resolves to these methods rather than to the trait methods of the same name.
impl<L: Lock<Error = Infallible>> Checked<L> {
    /// Like [`Lock::lock`], for a lock that cannot fail.
    #[track_caller]
    pub fn lock(&self) -> CheckedGuard<L::Guard<'_>> {
        let Ok(guard) = Lock::lock(self);
        guard
    }

    /// Like [`Lock::try_lock`], for a lock that cannot fail.
    #[track_caller]
    #[must_use = "dropping the guard releases the lock"]
    pub fn try_lock(&self) -> Option<CheckedGuard<L::Guard<'_>>> {
        Lock::try_lock(self).ok()
    }

    /// Like [`Lock::lock_until`], for a lock that cannot fail.
    #[track_caller]
    #[must_use = "dropping the guard releases the lock"]
    pub fn lock_until(&self, deadline: Deadline) -> Option<CheckedGuard<L::Guard<'_>>> {
        Lock::lock_until(self, deadline).ok()
    }

    /// Like [`lock_until`](Self::lock_until), but waits for at most `timeout`.
    #[track_caller]
    #[must_use = "dropping the guard releases the lock"]
    pub fn try_lock_for(&self, timeout: Duration) -> Option<CheckedGuard<L::Guard<'_>>> {
        self.lock_until(Deadline::after(timeout))
    }
}

impl<L: SharedLock<Error = Infallible>> Checked<L> {
    /// Like [`SharedLock::read`], for a lock that cannot fail.
    #[track_caller]
    pub fn read(&self) -> CheckedGuard<L::SharedGuard<'_>> {
        let Ok(guard) = SharedLock::read(self);
        guard
    }

    /// Like [`SharedLock::try_read`], for a lock that cannot fail.
    #[track_caller]
    #[must_use = "dropping the guard releases the lock"]
    pub fn try_read(&self) -> Option<CheckedGuard<L::SharedGuard<'_>>> {
        SharedLock::try_read(self).ok()
    }

    /// Like [`SharedLock::read_until`], for a lock that cannot fail.
    #[track_caller]
    #[must_use = "dropping the guard releases the lock"]
    pub fn read_until(&self, deadline: Deadline) -> Option<CheckedGuard<L::SharedGuard<'_>>> {
        SharedLock::read_until(self, deadline).ok()
    }

    /// Like [`read_until`](Self::read_until), but waits for at most `timeout`.
    #[track_caller]
    #[must_use = "dropping the guard releases the lock"]
    pub fn try_read_for(&self, timeout: Duration) -> Option<CheckedGuard<L::SharedGuard<'_>>> {
        self.read_until(Deadline::after(timeout))
    }
}

impl<L: Lock> Lock for Checked<L> {
    type Guard<'a>
        = CheckedGuard<L::Guard<'a>>
    where
        Self: 'a;
    type Error = L::Error;

    #[track_caller]
    fn lock(&self) -> Result<Self::Guard<'_>, L::Error> {
        let request = self.informed_by(Lock::admission_rules).request(Claim::Exclusive).checked();
        Ok(request.granted(self.inner().lock()?))
    }

    #[track_caller]
    fn try_lock(&self) -> Result<Self::Guard<'_>, TryError<L::Error>> {
        let request = self.informed_by(Lock::admission_rules).request(Claim::Exclusive);
        self.inner().try_lock().map(|guard| request.granted(guard))
    }

    #[track_caller]
    fn lock_until(&self, deadline: Deadline) -> Result<Self::Guard<'_>, TryError<L::Error>> {
        let request =
            self.informed_by(Lock::admission_rules).request(Claim::Exclusive).until(deadline);
        self.inner().lock_until(deadline).map(|guard| request.granted(guard))
    }

    fn fence<'a>(guard: &Self::Guard<'a>) -> Option<Fence>
    where
        Self: 'a,
    {
        L::fence(CheckedGuard::inner(guard))
    }

    fn release<'a>(guard: Self::Guard<'a>) -> Result<(), L::Error>
    where
        Self: 'a,
    {
        L::release(CheckedGuard::into_inner(guard))
    }

    fn admission_rules(&self) -> Admission {
        L::admission_rules(self.inner())
    }
}

impl<L: SharedLock> SharedLock for Checked<L> {
    type SharedGuard<'a>
        = CheckedGuard<L::SharedGuard<'a>>
    where
        Self: 'a;

    #[track_caller]
    fn read(&self) -> Result<Self::SharedGuard<'_>, L::Error> {
        let request = self.informed_by(Lock::admission_rules).request(Claim::Shared).checked();
        Ok(request.granted(self.inner().read()?))
    }

    #[track_caller]
    fn try_read(&self) -> Result<Self::SharedGuard<'_>, TryError<L::Error>> {
        let request = self.informed_by(Lock::admission_rules).request(Claim::Shared);
        self.inner().try_read().map(|guard| request.granted(guard))
    }

    #[track_caller]
    fn read_until(&self, deadline: Deadline) -> Result<Self::SharedGuard<'_>, TryError<L::Error>> {
        let request =
            self.informed_by(Lock::admission_rules).request(Claim::Shared).until(deadline);
        self.inner().read_until(deadline).map(|guard| request.granted(guard))
    }

    fn release_shared<'a>(guard: Self::SharedGuard<'a>) -> Result<(), L::Error>
    where
        Self: 'a,
    {
        L::release_shared(CheckedGuard::into_inner(guard))
    }
}

impl<L: Permits> Permits for Checked<L> {
    type Permit<'a>
        = CheckedGuard<L::Permit<'a>>
    where
        Self: 'a;
    type Error = L::Error;

    #[track_caller]
    fn acquire(&self, n: usize) -> Result<Self::Permit<'_>, L::Error> {
        let request =
            self.informed_by(Permits::admission_rules).request(Claim::Permits(n)).checked();
        Ok(request.granted(self.inner().acquire(n)?))
    }

    #[track_caller]
    fn try_acquire(&self, n: usize) -> Result<Self::Permit<'_>, TryError<L::Error>> {
        let request = self.informed_by(Permits::admission_rules).request(Claim::Permits(n));
        self.inner().try_acquire(n).map(|guard| request.granted(guard))
    }

    #[track_caller]
    fn acquire_until(
        &self,
        n: usize,
        deadline: Deadline,
    ) -> Result<Self::Permit<'_>, TryError<L::Error>> {
        let request =
            self.informed_by(Permits::admission_rules).request(Claim::Permits(n)).until(deadline);
        self.inner().acquire_until(n, deadline).map(|guard| request.granted(guard))
    }

    fn release_permits<'a>(permits: Self::Permit<'a>) -> Result<(), L::Error>
    where
        Self: 'a,
    {
        L::release_permits(CheckedGuard::into_inner(permits))
    }

    fn admission_rules(&self) -> Admission {
        L::admission_rules(self.inner())
    }
}

impl<L: AsyncLock> AsyncLock for Checked<L> {
    type Guard<'a>
        = CheckedGuard<L::Guard<'a>>
    where
        Self: 'a;
    type Error = L::Error;

    #[track_caller]
    fn lock_async(&self) -> impl Future<Output = Result<Self::Guard<'_>, L::Error>> + Send {
        self.informed_by(AsyncLock::admission_rules).wait_async(
            Claim::Exclusive,
            Location::caller(),
            self.inner().lock_async(),
        )
    }

    #[track_caller]
    fn try_lock_async(
        &self,
    ) -> impl Future<Output = Result<Self::Guard<'_>, TryError<L::Error>>> + Send {
        let at = (Location::caller(), None);
        self.informed_by(AsyncLock::admission_rules).until_async(
            Claim::Exclusive,
            at,
            self.inner().try_lock_async(),
        )
    }

    #[track_caller]
    fn lock_until_async(
        &self,
        deadline: Deadline,
    ) -> impl Future<Output = Result<Self::Guard<'_>, TryError<L::Error>>> + Send {
        let at = (Location::caller(), Some(deadline));
        self.informed_by(AsyncLock::admission_rules).until_async(
            Claim::Exclusive,
            at,
            self.inner().lock_until_async(deadline),
        )
    }

    fn fence<'a>(guard: &Self::Guard<'a>) -> Option<Fence>
    where
        Self: 'a,
    {
        L::fence(CheckedGuard::inner(guard))
    }

    fn release_async<'a>(
        guard: Self::Guard<'a>,
    ) -> impl Future<Output = Result<(), L::Error>> + Send
    where
        Self: 'a,
    {
        L::release_async(CheckedGuard::into_inner(guard))
    }

    fn admission_rules(&self) -> Admission {
        L::admission_rules(self.inner())
    }
}

impl<L: AsyncSharedLock> AsyncSharedLock for Checked<L> {
    type SharedGuard<'a>
        = CheckedGuard<L::SharedGuard<'a>>
    where
        Self: 'a;

    #[track_caller]
    fn read_async(&self) -> impl Future<Output = Result<Self::SharedGuard<'_>, L::Error>> + Send {
        self.informed_by(AsyncLock::admission_rules).wait_async(
            Claim::Shared,
            Location::caller(),
            self.inner().read_async(),
        )
    }

    #[track_caller]
    fn try_read_async(
        &self,
    ) -> impl Future<Output = Result<Self::SharedGuard<'_>, TryError<L::Error>>> + Send {
        let at = (Location::caller(), None);
        self.informed_by(AsyncLock::admission_rules).until_async(
            Claim::Shared,
            at,
            self.inner().try_read_async(),
        )
    }

    #[track_caller]
    fn read_until_async(
        &self,
        deadline: Deadline,
    ) -> impl Future<Output = Result<Self::SharedGuard<'_>, TryError<L::Error>>> + Send {
        let at = (Location::caller(), Some(deadline));
        self.informed_by(AsyncLock::admission_rules).until_async(
            Claim::Shared,
            at,
            self.inner().read_until_async(deadline),
        )
    }

    fn release_shared_async<'a>(
        guard: Self::SharedGuard<'a>,
    ) -> impl Future<Output = Result<(), L::Error>> + Send
    where
        Self: 'a,
    {
        L::release_shared_async(CheckedGuard::into_inner(guard))
    }
}

impl<L: AsyncPermits> AsyncPermits for Checked<L> {
    type Permit<'a>
        = CheckedGuard<L::Permit<'a>>
    where
        Self: 'a;
    type Error = L::Error;

    #[track_caller]
    fn acquire_async(
        &self,
        n: usize,
    ) -> impl Future<Output = Result<Self::Permit<'_>, L::Error>> + Send {
        self.informed_by(AsyncPermits::admission_rules).wait_async(
            Claim::Permits(n),
            Location::caller(),
            self.inner().acquire_async(n),
        )
    }

    #[track_caller]
    fn acquire_until_async(
        &self,
        n: usize,
        deadline: Deadline,
    ) -> impl Future<Output = Result<Self::Permit<'_>, TryError<L::Error>>> + Send {
        let at = (Location::caller(), Some(deadline));
        let wait = self.inner().acquire_until_async(n, deadline);
        self.informed_by(AsyncPermits::admission_rules).until_async(Claim::Permits(n), at, wait)
    }

    fn release_permits_async<'a>(
        permits: Self::Permit<'a>,
    ) -> impl Future<Output = Result<(), L::Error>> + Send
    where
        Self: 'a,
    {
        L::release_permits_async(CheckedGuard::into_inner(permits))
    }

    fn admission_rules(&self) -> Admission {
        L::admission_rules(self.inner())
    }
}

impl<L> Checked<L> {
    /// Begins a request of this thread. The caller asks the inner lock itself, because a closure
    /// would hide the user's line from that lock.
    #[track_caller]
    pub(crate) fn request(&self, claim: Claim) -> Request<'_, L> {
        Request { lock: self, claim, site: Location::caller() }
    }
}

/// A thread's request. If it does not wait, or gives up at a deadline, it cannot deadlock, and
/// needs no check.
pub(crate) struct Request<'a, L> {
    lock: &'a Checked<L>,
    claim: Claim,
    site: Site,
}

impl<L> Request<'_, L> {
    /// Checks whether the request could deadlock.
    pub(crate) fn checked(self) -> Self {
        self.lock.check(self.claim, self.site, Waiter::Thread);
        self
    }

    /// Checks the request if the deadline is `NEVER`.
    fn until(self, deadline: Deadline) -> Self {
        if deadline == Deadline::NEVER { self.checked() } else { self }
    }

    /// Counts the lock as held.
    pub(crate) fn granted<G>(self, guard: G) -> CheckedGuard<G> {
        self.lock.granted(guard, (self.claim, self.site, Waiter::Thread))
    }
}

impl<L: Sync> Checked<L> {
    /// Waits as a task, without a deadline. First checks whether the request could deadlock.
    pub(crate) async fn wait_async<G, E>(
        &self,
        claim: Claim,
        site: Site,
        wait: impl Future<Output = Result<G, E>> + Send,
    ) -> Result<CheckedGuard<G>, E> {
        self.check(claim, site, Waiter::Task);
        let guard = wait.await?;
        Ok(self.granted(guard, (claim, site, Waiter::Task)))
    }

    /// Like [`wait_async`](Self::wait_async), but checks the request only if the deadline is `NEVER`.
    /// If `deadline` is `None`, the request does not wait at all.
    async fn until_async<G, E>(
        &self,
        claim: Claim,
        (site, deadline): (Site, Option<Deadline>),
        wait: impl Future<Output = Result<G, TryError<E>>> + Send,
    ) -> Result<CheckedGuard<G>, TryError<E>> {
        if deadline == Some(Deadline::NEVER) {
            self.check(claim, site, Waiter::Task);
        }
        let guard = wait.await?;
        Ok(self.granted(guard, (claim, site, Waiter::Task)))
    }
}
