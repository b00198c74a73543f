//! Stage 2, **count and futex**: the number of permits is an atomic, and threads sleep on it.
//!
//! *The flaw of stage 1*: changing a number takes one instruction, but stage 1 needs five
//! read-modify-writes, and all threads queue for its mutex, even those that only release.
//!
//! Here the number is an atomic. An acquire is a compare-and-swap that subtracts, and a release is
//! an addition. A thread that finds too few permits sleeps on the number itself. Before the thread
//! falls asleep, the kernel checks that the number still has the value that the thread has read. So
//! a thread cannot miss permits that are released just before it falls asleep. A *mutant* is a
//! patch that must make a test fail. The mutant `count-futex-sleeps-without-comparing` skips the
//! kernel's check.
//!
//! As in stage 1, a release has to wake all sleepers. If it woke only one thread, that thread might
//! need more permits than are free, while another thread that needs fewer permits stays asleep. The
//! mutant `one-permit-one-waiter` has this bug: it wakes only one thread for each released permit.
//!
//! | | |
//! |---|---|
//! | state | the number of free permits |
//! | read-modify-writes for an uncontended acquire and release | 2 |
//! | system calls for an uncontended acquire and release | 1: a release cannot see whether a thread sleeps |
//! | overtaking | without limit: free permits go to the first thread that tries |
//! | many permits at once | the permits are granted together; smaller requests may starve such a request |
//!
//! # Notes about memory ordering
//!
//! A thread's work before it releases permits *happens before* the work of the next holder of those
//! permits. The reason is that the Release addition in `release` synchronizes with the Acquire
//! exchange that takes the permits. Other changes of the number may come between the addition and
//! the exchange. Those changes do not prevent the synchronization, because they are
//! read-modify-writes. A read that finds too few permits orders nothing, so it is Relaxed. The
//! kernel guarantees that the addition is visible before the kernel looks for sleepers (futex(2)).
//!
//! # Source
//!
//! U. Drepper, *Futexes Are Tricky* (2005). glibc keeps such a semaphore for programs that were
//! linked with glibc 2.0 (`__old_sem_post` in `nptl/sem_post.c`).
//!
//! ```
//! use lockset::semaphore::ladder::{CountFutex, RawSemaphore};
//!
//! let semaphore = CountFutex::new(1);
//! let held = semaphore.acquire(1);
//! std::thread::scope(|scope| {
//!     scope.spawn(|| drop(semaphore.acquire(1)));
//!     drop(held);
//! });
//! ```

use core::sync::atomic::Ordering::{Acquire, Relaxed, Release};

use super::{Held, RawSemaphore, kernel};
use crate::sync::Word32;

/// How many sleepers a release wakes: all, since the permits may be enough for any of them.
const ALL: u32 = u32::MAX;

/// A semaphore of one word, which calls the kernel at every release.
#[derive(Debug)]
pub struct CountFutex {
    free: Word32,
}

impl RawSemaphore for CountFutex {
    fn new(permits: u32) -> Self {
        Self { free: Word32::new(permits) }
    }

    fn acquire(&self, n: u32) -> Held<'_, Self> {
        loop {
            match self.take(n) {
                Ok(held) => return held,
                Err(seen) => kernel::sleep(&self.free, seen),
            }
        }
    }

    fn try_acquire(&self, n: u32) -> Option<Held<'_, Self>> {
        self.take(n).ok()
    }

    fn release(&self, n: u32) {
        self.free.fetch_add(n, Release);
        kernel::wake(&self.free, ALL);
    }

    fn available(&self) -> u32 {
        self.free.load(Relaxed)
    }
}

impl CountFutex {
    /// Takes `n` permits. If too few permits are free, the error is the number of free permits.
    fn take(&self, n: u32) -> Result<Held<'_, Self>, u32> {
        let mut free = self.free.load(Relaxed);
        while free >= n {
            match self.free.compare_exchange_weak(free, free - n, Acquire, Relaxed) {
                Ok(_) => return Ok(Held::new(self, n)),
                Err(newer) => free = newer,
            }
        }
        Err(free)
    }
}
