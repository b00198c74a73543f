//! Stage 1, **mutex and condition variable**: a number, and a notification for each release.
//!
//! This stage builds a semaphore from two primitives that every system has. A mutex protects the
//! number of free permits. If a thread finds too few permits, it waits on the condition variable,
//! which unlocks the mutex while the thread sleeps.
//!
//! There is one trap. It may seem that a release of one permit has to wake only one waiter. But
//! that waiter may need two permits and go back to sleep, while a waiter that needs only one permit
//! is not woken. So each release wakes all waiters, although most of them have to go back to sleep.
//! The mutant `condvar-notifies-one-waiter` wakes only one waiter. (A mutant is a patch that must
//! make a test fail.)
//!
//! | | |
//! |---|---|
//! | state | a number under a mutex, and a condition variable |
//! | read-modify-writes for an uncontended acquire and release | 5: two for each of the two uses of the mutex, and one for the notification |
//! | system calls for an uncontended acquire and release | 1 |
//! | overtaking | without limit |
//! | many permits at once | the permits are granted together; smaller requests may starve a large request |
//!
//! # Notes about memory ordering
//!
//! Both a release and an acquisition change the number under the mutex. So everything that a thread
//! did before it released permits is visible to the next holder of those permits.
//!
//! # Source
//!
//! E. W. Dijkstra describes the semaphore in *Cooperating Sequential Processes* (1965). C. A. R.
//! Hoare builds a semaphore from a mutex and a condition variable in *Monitors: An Operating System
//! Structuring Concept* (1974).
//!
//! ```
//! use lockset::semaphore::ladder::{MutexCondvar, RawSemaphore};
//!
//! let semaphore = MutexCondvar::new(1);
//! let held = semaphore.acquire(1);
//! std::thread::scope(|scope| {
//!     scope.spawn(|| drop(semaphore.acquire(1)));
//!     drop(held);
//! });
//! ```

use std::sync::PoisonError;

use super::{Held, RawSemaphore, kernel};
use crate::sync::{Condvar, PlainGuard, PlainMutex};

/// A semaphore made of a mutex and a condition variable.
#[derive(Debug)]
pub struct MutexCondvar {
    free: PlainMutex<u32>,
    freed: Condvar,
}

impl RawSemaphore for MutexCondvar {
    fn new(permits: u32) -> Self {
        Self { free: PlainMutex::new(permits), freed: Condvar::new() }
    }

    fn acquire(&self, n: u32) -> Held<'_, Self> {
        let mut free = self.lock();
        while *free < n {
            free = kernel::wait(&self.freed, free);
        }
        *free -= n;
        Held::new(self, n)
    }

    fn try_acquire(&self, n: u32) -> Option<Held<'_, Self>> {
        let mut free = self.lock();
        *free = free.checked_sub(n)?;
        Some(Held::new(self, n))
    }

    fn release(&self, n: u32) {
        *self.lock() += n;
        // The mutex is unlocked again, so a woken thread need not wait for it.
        kernel::notify_all(&self.freed);
    }

    fn available(&self) -> u32 {
        *self.lock()
    }
}

impl MutexCondvar {
    fn lock(&self) -> PlainGuard<'_, u32> {
        self.free.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
