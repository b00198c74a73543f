//! Stage 6, **wakers in the queue**: threads and tasks wait in one queue.
//!
//! *The flaw of stage 5*: a waiting task blocks its thread. So no other task of that thread can
//! run, not even the task that holds the permit. In `examples/semaphore_ladder.rs`, a hundred tasks
//! of one thread share three permits. With stage 5, the first task that has to wait would stop them
//! all.
//!
//! Here the queue stores a [`Waker`] for each waiter. A waker can wake a task or a thread, so tasks
//! and threads can wait in one queue. A thread's waker unparks the thread, which then polls its
//! future again.
//!
//! A task gives up by dropping its future. The future then leaves the queue, like a waiter that
//! times out in stage 5. One more thing can go wrong: a task may be polled with a different waker
//! than the last time, and then only the newest waker is sure to wake the task. The mutant
//! `ladder-new-waker-ignored` keeps the old waker. (A mutant is a patch that must make a test
//! fail.)
//!
//! A waker is foreign code, which may use this very semaphore. So no thread clones, calls or drops
//! a waker while it has the mutex locked.
//!
//! | | |
//! |---|---|
//! | state | the number of free permits and the queue, under a mutex |
//! | read-modify-writes for an uncontended acquire and release | 4, as in stage 4 |
//! | system calls for an uncontended acquire and release | 0 |
//! | overtaking | none, not even between threads and tasks |
//! | many permits at once | the request keeps its place; all later requests wait until that request is served or gives up |
//!
//! The invariants of stage 5 hold whenever the mutex is free.
//!
//! *Remaining flaws*: each acquire and release locks a mutex, even without waiters, and each wait
//! allocates memory. [`Semaphore`](crate::Semaphore) avoids both. It first tries an atomic word, as
//! stage 3 does, and it stores each waiter's queue node in that waiter's own future.
//!
//! # Notes about memory ordering
//!
//! As in stage 4, the mutex orders a release before the next acquisition. Waiters lock the mutex,
//! too, at each poll.
//!
//! ```
//! use lockset::semaphore::ladder::{AsyncSemaphore, RawSemaphore, Wakers};
//!
//! let semaphore = Wakers::new(1);
//! let held = semaphore.acquire(1);
//! std::thread::scope(|scope| {
//!     scope.spawn(|| drop(lockset::block_on(semaphore.acquire_async(1))));
//!     drop(held);
//! });
//! ```

use core::mem;
use core::pin::Pin;
use core::task::{Context, Poll, Waker};
use std::sync::Arc;
use std::task::Wake;

use lockset_api::Deadline;

use super::fifo_queue::Queue;
use super::{AsyncSemaphore, Held, QueuedSemaphore, RawSemaphore, TimedSemaphore, kernel};
use crate::sync::{Mutex, Parker, Waited};

/// A semaphore that serves threads and tasks in order of arrival.
#[derive(Debug)]
pub struct Wakers {
    state: Mutex<State>,
}

impl RawSemaphore for Wakers {
    fn new(permits: u32) -> Self {
        Self { state: Mutex::new(State { queue: Queue::new(permits), next_ticket: 0 }) }
    }

    fn acquire(&self, n: u32) -> Held<'_, Self> {
        loop {
            if let Some(held) = self.acquire_until(n, Deadline::NEVER) {
                return held;
            }
        }
    }

    fn try_acquire(&self, n: u32) -> Option<Held<'_, Self>> {
        self.state.lock().queue.take(n).then(|| Held::new(self, n))
    }

    fn release(&self, n: u32) {
        let served = self.state.lock().queue.give(n);
        wake(served);
    }

    fn available(&self) -> u32 {
        self.state.lock().queue.free()
    }
}

impl QueuedSemaphore for Wakers {
    fn waiting(&self) -> usize {
        self.state.lock().queue.waiting()
    }
}

impl TimedSemaphore for Wakers {
    fn acquire_until(&self, n: u32, deadline: Deadline) -> Option<Held<'_, Self>> {
        self.try_acquire(n).or_else(|| block_until(self.acquire_async(n), deadline))
    }
}

impl AsyncSemaphore for Wakers {
    type Acquire<'a> = Acquire<'a>;

    fn acquire_async(&self, n: u32) -> Acquire<'_> {
        Acquire::new(self, n)
    }
}

impl Wakers {
    /// Leaves the queue, or releases the permits if they were granted meanwhile. Then serves the
    /// waiters that were behind this waiter.
    fn leave(&self, n: u32, ticket: u64) {
        let mut state = self.state.lock();
        let gone = state.queue.remove(|waiter| waiter.ticket == ticket);
        let served = state.queue.give(if gone.is_some() { 0 } else { n });
        drop(state);
        drop(gone);
        wake(served);
    }
}

/// The future of [`Wakers::acquire_async`](crate::ladder::AsyncSemaphore::acquire_async).
#[derive(Debug)]
#[must_use = "a future does nothing unless it is awaited"]
pub struct Acquire<'a> {
    semaphore: &'a Wakers,
    wants: u32,
    progress: Progress,
}

impl<'a> Acquire<'a> {
    const fn new(semaphore: &'a Wakers, wants: u32) -> Self {
        Self { semaphore, wants, progress: Progress::New }
    }
}

impl<'a> Future for Acquire<'a> {
    type Output = Held<'a, Wakers>;

    /// # Panics
    ///
    /// If polled again after completion.
    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let semaphore = self.semaphore;
        let wants = self.wants;
        assert!(!matches!(self.progress, Progress::Done), "polled again after it was ready");
        let waker = context.waker().clone();
        let (progress, _spare) = semaphore.state.lock().advance(self.progress, wants, waker);
        self.progress = progress;
        match progress {
            Progress::Done => Poll::Ready(Held::new(semaphore, wants)),
            _ => Poll::Pending,
        }
    }
}

impl Drop for Acquire<'_> {
    fn drop(&mut self) {
        if let Progress::Queued(ticket) = self.progress {
            self.semaphore.leave(self.wants, ticket);
        }
    }
}

#[derive(Debug)]
struct State {
    queue: Queue<Waiter>,
    next_ticket: u64,
}

impl State {
    /// Advances a request for `n` permits by one step, and returns its new progress. Also returns
    /// the waker that is not needed any more, if there is one. The caller must unlock the mutex
    /// before dropping that waker.
    fn advance(&mut self, progress: Progress, n: u32, waker: Waker) -> (Progress, Option<Waker>) {
        if let Progress::Queued(ticket) = progress {
            return match self.queue.find(|waiter| waiter.ticket == ticket) {
                Some(waiter) => (progress, Some(mem::replace(&mut waiter.waker, waker))),
                None => (Progress::Done, Some(waker)),
            };
        }
        if self.queue.take(n) {
            return (Progress::Done, Some(waker));
        }
        let ticket = self.next_ticket;
        self.next_ticket += 1;
        self.queue.join(n, Waiter { ticket, waker });
        (Progress::Queued(ticket), None)
    }
}

#[derive(Debug)]
struct Waiter {
    ticket: u64,
    waker: Waker,
}

fn wake(served: Vec<Waiter>) {
    served.into_iter().for_each(|waiter| waiter.waker.wake());
}

#[derive(Clone, Copy, Debug)]
enum Progress {
    /// Not polled yet.
    New,
    /// The request joined the queue with this ticket. It may have been granted since then.
    Queued(u64),
    Done,
}

/// The waker of a waiting thread.
struct Unpark(Parker);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        kernel::unpark(&self.0);
    }
}

/// Polls `acquire` whenever this thread is woken, until that future is ready. Returns `None` if
/// `deadline` passes first.
fn block_until(mut acquire: Acquire<'_>, deadline: Deadline) -> Option<Held<'_, Wakers>> {
    let unpark = Arc::new(Unpark(Parker::new()));
    let waker = Waker::from(Arc::clone(&unpark));
    loop {
        let polled = Pin::new(&mut acquire).poll(&mut Context::from_waker(&waker));
        if let Poll::Ready(held) = polled {
            return Some(held);
        }
        if kernel::park(&unpark.0, deadline.instant()) == Waited::TimedOut {
            // Dropping the future removes the request from the queue.
            return None;
        }
    }
}
