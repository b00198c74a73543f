//! Stage 4, **FIFO queue with many permits**: first come, first served.
//!
//! *The flaws of stage 3*: first, newcomers take free permits while others sleep. So a request for
//! two permits may never find two free permits if small requests keep coming. In
//! `examples/semaphore_ladder.rs`, ten thousand small requests overtake a large one. Second, each
//! release wakes all remaining waiters. So if ten threads wait for one permit each, they go to
//! sleep 55 times in all, instead of 10 times.
//!
//! So this stage has a queue. A thread that finds other waiters or too few permits joins the queue
//! at the end, and sleeps on its own `Parker`, so that it can be woken individually. A release
//! passes the permits to the first waiter, then to the next, until it reaches a waiter that
//! requests more permits than are left. When a waiter wakes up, it already has its permits: no
//! other thread can have taken them first.
//!
//! | | |
//! |---|---|
//! | state | the number of free permits and the queue, under a mutex |
//! | read-modify-writes for an uncontended acquire and release | 4: two for each use of the mutex |
//! | system calls for an uncontended acquire and release | 0 |
//! | overtaking | none |
//! | many permits at once | the request keeps its place; all requests behind it wait, even if enough permits are free for them |
//!
//! Invariants of the queue, true whenever the mutex is free:
//! 1. The first waiter requests more permits than are free. So the queue never stalls while its
//!    first waiter could be served.
//! 2. A waiter is removed only when it is granted its permits. From then on, these permits do not
//!    count as free.
//!
//! # Notes about memory ordering
//!
//! What a thread does before a release happens before what the next holder of those permits does,
//! because release and acquisition change the state under the mutex. A waiter that a release has
//! served does not lock the mutex again. For that waiter, the wake-up (`unpark`) provides the
//! happens-before edge.
//!
//! ```
//! use lockset::semaphore::ladder::{FifoQueue, RawSemaphore};
//!
//! let semaphore = FifoQueue::new(1);
//! let held = semaphore.acquire(1);
//! std::thread::scope(|scope| {
//!     scope.spawn(|| drop(semaphore.acquire(1)));
//!     drop(held);
//! });
//! ```

use std::collections::VecDeque;
use std::sync::Arc;

use super::{Held, QueuedSemaphore, RawSemaphore, kernel};
use crate::sync::{Mutex, Parker};

/// A semaphore that serves requests in order.
#[derive(Debug)]
pub struct FifoQueue {
    queue: Mutex<Queue<Arc<Parker>>>,
}

impl RawSemaphore for FifoQueue {
    fn new(permits: u32) -> Self {
        Self { queue: Mutex::new(Queue::new(permits)) }
    }

    fn acquire(&self, n: u32) -> Held<'_, Self> {
        let mut queue = self.queue.lock();
        if !queue.take(n) {
            let parker = Arc::new(Parker::new());
            queue.join(n, Arc::clone(&parker));
            drop(queue);
            kernel::park(&parker, None);
        }
        Held::new(self, n)
    }

    fn try_acquire(&self, n: u32) -> Option<Held<'_, Self>> {
        self.queue.lock().take(n).then(|| Held::new(self, n))
    }

    fn release(&self, n: u32) {
        let served = self.queue.lock().give(n);
        // The mutex is unlocked again, so a woken thread need not wait for it.
        served.iter().for_each(|parker| kernel::unpark(parker));
    }

    fn available(&self) -> u32 {
        self.queue.lock().free()
    }
}

impl QueuedSemaphore for FifoQueue {
    fn waiting(&self) -> usize {
        self.queue.lock().waiting()
    }
}

/// The free permits, and the waiters in order.
///
/// Stages 4 to 6 keep this struct under a mutex. `W` is what a stage needs to find and wake a
/// waiter.
#[derive(Debug)]
pub(super) struct Queue<W> {
    free: u32,
    waiters: VecDeque<Waiter<W>>,
}

#[derive(Debug)]
struct Waiter<W> {
    wants: u32,
    wake: W,
}

impl<W> Queue<W> {
    pub(super) const fn new(permits: u32) -> Self {
        Self { free: permits, waiters: VecDeque::new() }
    }

    pub(super) const fn free(&self) -> u32 {
        self.free
    }

    pub(super) fn waiting(&self) -> usize {
        self.waiters.len()
    }

    /// Takes `n` permits, unless too few permits are free or other requests are waiting.
    pub(super) fn take(&mut self, n: u32) -> bool {
        let is_free = self.waiters.is_empty() && self.free >= n;
        if is_free {
            self.free -= n;
        }
        is_free
    }

    pub(super) fn join(&mut self, n: u32, wake: W) {
        self.waiters.push_back(Waiter { wants: n, wake });
    }

    /// Adds `n` permits. Then serves the waiters in order, until too few permits are free for the
    /// next waiter. Removes the served waiters from the queue and returns them. The caller must
    /// unlock the mutex, and then wake these waiters.
    #[must_use = "the served waiters sleep until they are woken"]
    pub(super) fn give(&mut self, n: u32) -> Vec<W> {
        self.free += n;
        let mut served = Vec::new();
        while let Some(first) = self.waiters.pop_front_if(|first| first.wants <= self.free) {
            self.free -= first.wants;
            served.push(first.wake);
        }
        served
    }

    /// Finds the waiter for which `is` returns `true`.
    pub(super) fn find(&mut self, mut is: impl FnMut(&W) -> bool) -> Option<&mut W> {
        self.waiters.iter_mut().map(|waiter| &mut waiter.wake).find(|wake| is(wake))
    }

    /// Like [`find`](Self::find), and removes the waiter.
    pub(super) fn remove(&mut self, mut is: impl FnMut(&W) -> bool) -> Option<W> {
        let place = self.waiters.iter().position(|waiter| is(&waiter.wake))?;
        self.waiters.remove(place).map(|waiter| waiter.wake)
    }
}
