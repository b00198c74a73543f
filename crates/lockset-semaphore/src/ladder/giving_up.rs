//! Stage 5, **giving up**: a waiter may leave the queue.
//!
//! *The flaw of stage 4*: a waiter cannot leave the queue. It sleeps until it is served, which may
//! be never.
//!
//! Here a waiter wakes up at its deadline. Then it has to take care of three things:
//!
//! - Its **place** in the queue. The waiter removes itself, since permits would otherwise be
//!   granted to a thread that has left.
//! - A **grant** that came between the deadline and the removal. In that case the waiter does not
//!   find itself in the queue, which tells it that it was granted the permits. It then releases
//!   them. In the mutant `ladder-grant-lost-on-timeout`, the waiter does not release them. (A
//!   mutant is a patch that plants a bug, and must make a test fail.)
//! - The **waiters behind it**. If the leaving waiter was the first and requested many permits, the
//!   free permits may be enough for the next waiters. There may be no later release that would
//!   serve those waiters. So the leaving waiter serves them, as a release does. In the mutant
//!   `ladder-timeout-serves-no-waiter`, the leaving waiter does not serve them, and they stay
//!   asleep.
//!
//! | | |
//! |---|---|
//! | state | the number of free permits and the queue, under a mutex |
//! | read-modify-writes for an uncontended acquire and release | 4, as in stage 4 |
//! | system calls for an uncontended acquire and release | 0 |
//! | overtaking | none |
//! | many permits at once | the request keeps its place; all requests behind it wait until it is served or gives up |
//!
//! The invariants of stage 4 hold whenever the mutex is free, except that a waiter may also remove
//! itself. So if a waiter is still in the queue at its deadline, it has been granted nothing.
//! Otherwise it has been granted all that it requested.
//!
//! # Notes about memory ordering
//!
//! As in stage 4, the mutex orders a release before the next acquisition. If a release serves a
//! waiter, the call that unparks the waiter provides this order.
//!
//! ```
//! use lockset::semaphore::ladder::{GivingUp, RawSemaphore, TimedSemaphore};
//! use lockset::Deadline;
//! use std::time::Duration;
//!
//! let semaphore = GivingUp::new(1);
//! let held = semaphore.acquire(1);
//! assert!(semaphore.acquire_until(1, Deadline::after(Duration::from_millis(1))).is_none());
//! drop(held);
//! assert!(semaphore.try_acquire(1).is_some());
//! ```

use std::sync::Arc;

use lockset_api::Deadline;

use super::fifo_queue::Queue;
use super::{Held, QueuedSemaphore, RawSemaphore, TimedSemaphore, kernel};
use crate::sync::{Mutex, Parker, Waited};

/// A semaphore that serves requests in order, and lets waiters give up at a deadline.
#[derive(Debug)]
pub struct GivingUp {
    /// A waiter is identified by its parker.
    queue: Mutex<Queue<Arc<Parker>>>,
}

impl RawSemaphore for GivingUp {
    fn new(permits: u32) -> Self {
        Self { queue: Mutex::new(Queue::new(permits)) }
    }

    fn acquire(&self, n: u32) -> Held<'_, Self> {
        loop {
            if let Some(held) = self.acquire_until(n, Deadline::NEVER) {
                return held;
            }
        }
    }

    fn try_acquire(&self, n: u32) -> Option<Held<'_, Self>> {
        self.queue.lock().take(n).then(|| Held::new(self, n))
    }

    fn release(&self, n: u32) {
        let served = self.queue.lock().give(n);
        wake(&served);
    }

    fn available(&self) -> u32 {
        self.queue.lock().free()
    }
}

impl QueuedSemaphore for GivingUp {
    fn waiting(&self) -> usize {
        self.queue.lock().waiting()
    }
}

impl TimedSemaphore for GivingUp {
    fn acquire_until(&self, n: u32, deadline: Deadline) -> Option<Held<'_, Self>> {
        let mut queue = self.queue.lock();
        if !queue.take(n) {
            let parker = Arc::new(Parker::new());
            queue.join(n, Arc::clone(&parker));
            drop(queue);
            if kernel::park(&parker, deadline.instant()) == Waited::TimedOut {
                self.leave(n, &parker);
                return None;
            }
        }
        Some(Held::new(self, n))
    }
}

impl GivingUp {
    /// Leaves the queue, or releases the permits if they were granted meanwhile. Then serves the
    /// waiters that were behind this waiter.
    fn leave(&self, n: u32, parker: &Arc<Parker>) {
        let mut queue = self.queue.lock();
        let served = match queue.remove(|other| Arc::ptr_eq(other, parker)) {
            Some(_) => queue.give(0),
            None => queue.give(n),
        };
        drop(queue);
        wake(&served);
    }
}

fn wake(served: &[Arc<Parker>]) {
    served.iter().for_each(|parker| kernel::unpark(parker));
}
