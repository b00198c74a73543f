//! The threads and tasks that hold locks. Each of them has a *held set*, which lists its locks.

use core::fmt;
use core::pin::Pin;
use core::task::{Context, Poll};
use std::cell::RefCell;
use std::panic::Location;
use std::slice;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;

use crate::graph::{self, EdgeId};
use crate::identity::{Claim, Identity, Site};

/// Wraps a future as a task. The locks that the future acquires belong to this task, whichever
/// thread polls the future.
///
/// Wrap each future that you spawn. Also wrap each branch of a `join!` or `select!` that acquires
/// locks. While one branch waits for a lock, the other branches continue, so each branch has to
/// count as a task of its own.
///
/// ```
/// use lockset::checked::task;
/// use lockset::{AsyncPermits, Checked, Semaphore, block_on};
///
/// let slots = Checked::new(Semaphore::new(1)).permits(1);
/// block_on(task(async {
///     let _slot = slots.acquire_async(1).await.unwrap();
/// }));
/// ```
#[track_caller]
pub fn task<F: Future>(future: F) -> Task<F> {
    let holder = Holder::new(format!("the task created at {}", Location::caller()));
    Task { holder, future: Some(Box::pin(future)) }
}

/// The future of [`task()`].
#[must_use = "a future does nothing unless it is awaited"]
pub struct Task<F> {
    holder: Arc<Holder>,
    /// `None` once the future is complete. The future is boxed, so that it can be dropped early
    /// without unsafe code.
    future: Option<Pin<Box<F>>>,
}

impl<F: Future> Future for Task<F> {
    type Output = F::Output;

    /// # Panics
    ///
    /// If polled again after completion.
    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<F::Output> {
        let Self { holder, future } = &mut *self;
        holder.enter(|| {
            let running = future.as_mut().expect("a task is not polled after it was ready");
            let polled = running.as_mut().poll(context);
            if polled.is_ready() {
                *future = None;
            }
            polled
        })
    }
}

impl<F> Drop for Task<F> {
    /// Drops the future while this task counts as running. So if the task is cancelled, the guards
    /// in the future count as dropped by this task, and not as sent to another thread.
    fn drop(&mut self) {
        let future = self.future.take();
        self.holder.enter(|| drop(future));
    }
}

impl<F> fmt::Debug for Task<F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Task").field(&self.holder.label()).finish()
    }
}

/// A thread or a task, and the locks that it holds.
///
/// Each thread has a stack of holders. The thread itself is at the bottom. Above it are the tasks
/// that it is polling: each task is polled by the holder below it.
pub(crate) struct Holder {
    label: Arc<str>,
    /// The number of held locks, for a quick check whether there are any.
    count: AtomicUsize,
    held: Mutex<HeldSet>,
}

impl Holder {
    fn new(label: String) -> Arc<Self> {
        Arc::new(Self { label: label.into(), count: AtomicUsize::new(0), held: Mutex::default() })
    }

    fn of_thread() -> Arc<Self> {
        let thread = thread::current();
        Self::new(match thread.name() {
            Some(name) => format!("thread `{name}`"),
            None => format!("thread {:?}", thread.id()),
        })
    }

    /// Calls `then` with the thread or task that is running. Returns `None` in a thread that is
    /// ending. Also returns `None` if a future waits outside of any [`task()`], because it is
    /// unknown which locks this future holds.
    pub(crate) fn current<T>(waiter: Waiter, then: impl FnOnce(&Arc<Self>) -> T) -> Option<T> {
        with_waiting(waiter, |holders| holders.last().map(then)).flatten()
    }

    /// Returns whether this thread or task is the one that is running.
    pub(crate) fn is_current(&self) -> bool {
        let is_last =
            |stack: &[Arc<Self>]| stack.last().is_some_and(|top| &raw const **top == self);
        // A thread that is ending has no stack. The guards that it drops then count as its own.
        with_waiting(Waiter::Thread, is_last).unwrap_or(true)
    }

    pub(crate) fn label(&self) -> Arc<str> {
        Arc::clone(&self.label)
    }

    /// Runs `work` while this task counts as running.
    fn enter<T>(self: &Arc<Self>, work: impl FnOnce() -> T) -> T {
        /// Leaves the task, even if `work` panics.
        struct Leave;
        impl Drop for Leave {
            fn drop(&mut self) {
                // `left` is dropped after the borrow of the stack has ended. If it is the last
                // reference to the task, the task's held set is dropped with it, and that may lock
                // the global graph of lock orders.
                let left = STACK.try_with(|stack| stack.borrow_mut().pop());
                drop(left);
            }
        }
        let entered = STACK.try_with(|stack| stack.borrow_mut().push(Arc::clone(self)));
        let _leave = entered.is_ok().then_some(Leave);
        work()
    }

    /// Adds a lock that was granted, and returns a ticket that identifies the hold for `remove`.
    pub(crate) fn add(&self, lock: Arc<Identity>, claim: Claim, site: Site) -> u64 {
        let mut held = self.held();
        let ticket = held.next;
        held.next += 1;
        held.holds.push(Hold { ticket, lock, claim, site, edges: Vec::new() });
        // Relaxed, like every access to `count`: a thread always sees the holds that it has added
        // itself. If another thread removes a hold, this thread may still see the old count. That
        // only causes an unnecessary check.
        self.count.store(held.holds.len(), Ordering::Relaxed);
        ticket
    }

    /// Removes a hold and returns it. The caller must not have a mutex locked when it drops the
    /// hold, because dropping the last reference to a lock's identity locks the graph.
    pub(crate) fn remove(&self, ticket: u64) -> Option<Hold> {
        let mut held = self.held();
        // Locks are usually released in reverse order.
        let at = held.holds.iter().rposition(|hold| hold.ticket == ticket)?;
        let hold = held.holds.remove(at);
        // Relaxed: see `add`.
        self.count.store(held.holds.len(), Ordering::Relaxed);
        Some(hold)
    }

    /// Puts back a hold that [`remove`](Self::remove) has returned.
    pub(crate) fn restore(&self, hold: Hold) {
        let mut held = self.held();
        let at = held.holds.partition_point(|other| other.ticket < hold.ticket);
        held.holds.insert(at, hold);
        // Relaxed: see `add`.
        self.count.store(held.holds.len(), Ordering::Relaxed);
    }

    /// Records that `edge` was added to the graph of lock orders because of the hold with this
    /// ticket. Returns `None` if that hold has ended.
    pub(crate) fn note(&self, ticket: u64, edge: EdgeId) -> Option<()> {
        let mut held = self.held();
        let at = held.holds.binary_search_by_key(&ticket, |hold| hold.ticket).ok()?;
        let edges = &mut held.holds[at].edges;
        // A guard may outlive any number of locks. Half of the room stays free, so that the list is
        // searched only rarely.
        if !edges.is_empty() && edges.len() == edges.capacity() {
            graph::retain_existing(edges);
            edges.reserve(edges.len());
        }
        edges.push(edge);
        Some(())
    }

    fn held(&self) -> MutexGuard<'_, HeldSet> {
        self.held.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[derive(Default)]
struct HeldSet {
    /// Sorted by their tickets.
    holds: Vec<Hold>,
    next: u64,
}

/// One lock that a thread or task holds.
pub(crate) struct Hold {
    pub(crate) ticket: u64,
    pub(crate) lock: Arc<Identity>,
    pub(crate) claim: Claim,
    pub(crate) site: Site,
    /// The edges that were added to the graph of lock orders because of this hold.
    pub(crate) edges: Vec<EdgeId>,
}

impl Hold {
    /// Returns a copy without the edges, of which there may be many.
    pub(crate) fn without_edges(&self) -> Self {
        Self { lock: Arc::clone(&self.lock), edges: Vec::new(), ..*self }
    }
}

/// Says whether a blocked request stops the whole thread or only a task. The request is checked
/// against the locks of every thread or task that it stops.
#[derive(Clone, Copy)]
pub(crate) enum Waiter {
    /// The thread waits, and so do all tasks that it is polling.
    Thread,
    /// The innermost task waits; its thread continues.
    Task,
}

thread_local! {
    static STACK: RefCell<Vec<Arc<Holder>>> = RefCell::new(vec![Holder::of_thread()]);
}

/// Returns whether `waiter` holds no lock, which is nearly always the case.
pub(crate) fn holds_nothing(waiter: Waiter) -> bool {
    // Relaxed: see `add`.
    let is_empty = |holder: &Arc<Holder>| holder.count.load(Ordering::Relaxed) == 0;
    with_waiting(waiter, |holders| holders.iter().all(is_empty)).unwrap_or(true)
}

/// Calls `visit` for each lock that `waiter` holds, and passes the thread or task that owns the
/// guard. `visit` must not lock anything.
pub(crate) fn each_held(waiter: Waiter, mut visit: impl FnMut(&Arc<Holder>, &Hold)) {
    with_waiting(waiter, |holders| {
        for holder in holders {
            holder.held().holds.iter().for_each(|hold| visit(holder, hold));
        }
    });
}

/// Calls `then` with the thread and the tasks that are blocked while `waiter` waits. Returns `None`
/// in a thread that is ending.
fn with_waiting<T>(waiter: Waiter, then: impl FnOnce(&[Arc<Holder>]) -> T) -> Option<T> {
    let then = |stack: &RefCell<Vec<Arc<Holder>>>| {
        let stack = stack.borrow();
        then(match waiter {
            Waiter::Thread => &stack,
            // The first holder is the thread itself, which does not wait.
            Waiter::Task => stack[1..].last().map_or(&[], slice::from_ref),
        })
    };
    STACK.try_with(then).ok()
}
