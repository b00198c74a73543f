//! The adapter that puts the stages behind the traits of Lockset.

use lockset_api::{Admission, Deadline, Fence, Lock, Permits, TryError, poll_until};

use super::{Held, QueuedSemaphore, RawSemaphore};
use crate::AcquireError;

/// Adds timed waits to a stage of the ladder, and so makes it a [`Permits`].
///
/// Like [`Semaphore`](crate::Semaphore), it is also a [`Lock`], whose `lock` takes one permit. Its
/// number of permits is fixed, and a request for more fails with [`AcquireError::TooMany`]. A request
/// for no permit returns at once, even if others wait.
///
/// ```
/// use lockset::Permits;
/// use lockset::semaphore::ladder::{FifoQueue, Polled};
/// use std::time::Duration;
///
/// let gateway = Polled::<FifoQueue>::new(3);
/// let _two = gateway.acquire(2)?;
/// assert!(gateway.acquire_until(2, Duration::from_millis(5).into()).is_err());
/// assert!(gateway.acquire(4).is_err());
/// # Ok::<(), lockset::AcquireError>(())
/// ```
///
/// # A timed wait keeps no place in a queue
///
/// A waiter with a deadline tries to take its permits, sleeps for 100 µs, and tries again. The stage
/// does not know of this waiter, so later requests may overtake it until it times out. That also
/// holds for stages 5 and 6. Their own [timed waits](super::TimedSemaphore) do keep a place.
///
/// A wait without a deadline is that of `S`, and keeps its order.
#[derive(Debug)]
pub struct Polled<S> {
    stage: S,
    total: usize,
}

impl<S: RawSemaphore> Polled<S> {
    /// Creates a semaphore with `permits` free permits.
    ///
    /// # Panics
    ///
    /// If `permits` is more than 2³¹ - 1.
    #[must_use]
    pub fn new(permits: usize) -> Self {
        assert!(permits < 1 << 31, "a stage has at most 2^31 - 1 permits, not {permits}");
        Self { stage: S::new(permits as u32), total: permits }
    }

    /// Converts a request for the stage, which would wait forever for more than the total.
    fn count(&self, asked: usize) -> Result<u32, AcquireError> {
        if asked > self.total {
            return Err(AcquireError::TooMany { asked, limit: self.total });
        }
        Ok(asked as u32)
    }

    fn take(&self, n: u32) -> Held<'_, S> {
        if n == 0 { Held::new(&self.stage, 0) } else { self.stage.acquire(n) }
    }

    fn try_take(&self, n: u32) -> Option<Held<'_, S>> {
        if n == 0 { Some(self.take(0)) } else { self.stage.try_acquire(n) }
    }
}

impl<S: QueuedSemaphore> Polled<S> {
    /// Returns how many threads are in the stage's queue. A waiter with a deadline is not.
    #[must_use]
    pub fn waiting(&self) -> usize {
        self.stage.waiting()
    }
}

impl<S: RawSemaphore> Permits for Polled<S> {
    type Permit<'a>
        = Held<'a, S>
    where
        Self: 'a;
    type Error = AcquireError;

    fn acquire(&self, n: usize) -> Result<Held<'_, S>, AcquireError> {
        Ok(self.take(self.count(n)?))
    }

    fn try_acquire(&self, n: usize) -> Result<Held<'_, S>, TryError<AcquireError>> {
        self.try_take(self.count(n)?).ok_or_else(TryError::busy)
    }

    fn acquire_until(
        &self,
        n: usize,
        deadline: Deadline,
    ) -> Result<Held<'_, S>, TryError<AcquireError>> {
        let n = self.count(n)?;
        poll_until(deadline, || self.try_take(n), || self.take(n)).ok_or_else(TryError::timed_out)
    }

    fn release_permits<'a>(permits: Self::Permit<'a>) -> Result<(), AcquireError>
    where
        Self: 'a,
    {
        drop(permits);
        Ok(())
    }

    fn admission_rules(&self) -> Admission {
        Admission::Permits(self.total)
    }
}

/// Locking takes one permit.
impl<S: RawSemaphore> Lock for Polled<S> {
    type Guard<'a>
        = Held<'a, S>
    where
        Self: 'a;
    type Error = AcquireError;

    fn lock(&self) -> Result<Held<'_, S>, AcquireError> {
        self.acquire(1)
    }

    fn try_lock(&self) -> Result<Held<'_, S>, TryError<AcquireError>> {
        self.try_acquire(1)
    }

    fn lock_until(&self, deadline: Deadline) -> Result<Held<'_, S>, TryError<AcquireError>> {
        self.acquire_until(1, deadline)
    }

    fn fence<'a>(_: &Self::Guard<'a>) -> Option<Fence>
    where
        Self: 'a,
    {
        None
    }

    fn release<'a>(guard: Self::Guard<'a>) -> Result<(), AcquireError>
    where
        Self: 'a,
    {
        drop(guard);
        Ok(())
    }

    fn admission_rules(&self) -> Admission {
        Admission::Permits(self.total)
    }
}
