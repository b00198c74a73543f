//! The adapter that lets threads wait for an async lock.

use std::time::Duration;

use crate::block_on::{block_on, block_on_lock};
use crate::{
    Admission, AsyncLock, AsyncPermits, AsyncSharedLock, Deadline, Fence, Lock, Optional, Permits,
    SharedLock, TryError,
};

/// Turns an async lock into a blocking one: each method runs its future on the calling thread.
///
/// With this adapter, a test suite for the blocking traits can also check async locks.
///
/// ```
/// use lockset::{AsyncMutex, Blocking, Lock};
///
/// let lock = Blocking::new(AsyncMutex::new(0));
/// *lock.lock()? += 1;
/// assert_eq!(*lock.lock()?, 1);
/// # Ok::<(), lockset::Error>(())
/// ```
#[derive(Clone, Debug)]
pub struct Blocking<L>(L);

impl<L> Blocking<L> {
    /// Wraps `lock`.
    pub const fn new(lock: L) -> Self {
        Self(lock)
    }
}

impl<L: AsyncLock> Lock for Blocking<L> {
    type Guard<'a>
        = L::Guard<'a>
    where
        Self: 'a;
    type Error = L::Error;

    #[track_caller]
    fn lock(&self) -> Result<Self::Guard<'_>, Self::Error> {
        block_on_lock(self.0.lock_async())
    }

    #[track_caller]
    fn try_lock(&self) -> Result<Self::Guard<'_>, TryError<Self::Error>> {
        block_on(self.0.try_lock_async())
    }

    #[track_caller]
    fn lock_until(&self, deadline: Deadline) -> Result<Self::Guard<'_>, TryError<Self::Error>> {
        block_on_lock(self.0.lock_until_async(deadline))
    }

    fn fence<'a>(guard: &Self::Guard<'a>) -> Option<Fence>
    where
        Self: 'a,
    {
        L::fence(guard)
    }

    fn release<'a>(guard: Self::Guard<'a>) -> Result<(), Self::Error>
    where
        Self: 'a,
    {
        block_on(L::release_async(guard))
    }

    fn admission_rules(&self) -> Admission {
        L::admission_rules(&self.0)
    }
}

impl<L: AsyncSharedLock> SharedLock for Blocking<L> {
    type SharedGuard<'a>
        = L::SharedGuard<'a>
    where
        Self: 'a;

    #[track_caller]
    fn read(&self) -> Result<Self::SharedGuard<'_>, Self::Error> {
        block_on_lock(self.0.read_async())
    }

    #[track_caller]
    fn try_read(&self) -> Result<Self::SharedGuard<'_>, TryError<Self::Error>> {
        block_on(self.0.try_read_async())
    }

    #[track_caller]
    fn read_until(
        &self,
        deadline: Deadline,
    ) -> Result<Self::SharedGuard<'_>, TryError<Self::Error>> {
        block_on_lock(self.0.read_until_async(deadline))
    }

    fn release_shared<'a>(guard: Self::SharedGuard<'a>) -> Result<(), Self::Error>
    where
        Self: 'a,
    {
        block_on(L::release_shared_async(guard))
    }
}

impl<L: AsyncPermits> Permits for Blocking<L> {
    type Permit<'a>
        = L::Permit<'a>
    where
        Self: 'a;
    type Error = L::Error;

    #[track_caller]
    fn acquire(&self, n: usize) -> Result<Self::Permit<'_>, Self::Error> {
        block_on_lock(self.0.acquire_async(n))
    }

    #[track_caller]
    fn try_acquire(&self, n: usize) -> Result<Self::Permit<'_>, TryError<Self::Error>> {
        let attempt = self.0.try_acquire_for_async(n, Duration::ZERO);
        block_on(attempt).optional()?.ok_or_else(TryError::busy)
    }

    #[track_caller]
    fn acquire_until(
        &self,
        n: usize,
        deadline: Deadline,
    ) -> Result<Self::Permit<'_>, TryError<Self::Error>> {
        block_on_lock(self.0.acquire_until_async(n, deadline))
    }

    fn release_permits<'a>(permits: Self::Permit<'a>) -> Result<(), Self::Error>
    where
        Self: 'a,
    {
        block_on(L::release_permits_async(permits))
    }

    fn admission_rules(&self) -> Admission {
        L::admission_rules(&self.0)
    }
}
