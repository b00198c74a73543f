//! Stage 5, **CLH**: a queue in which each waiter reads the node of the thread ahead.
//!
//! *The flaw of stage 4*: all n waiters read the same word, so each hand-over sends its cache line
//! to all n waiters, and all but one of them learn that it is not yet their turn. Here each waiter
//! reads a different word, in its predecessor's node, and a hand-over reaches one waiter.
//!
//! | | |
//! |---|---|
//! | states | if `tail` is null, the lock is free; otherwise `tail` points to the last node of the queue, and the first node is the owner's |
//! | read-modify-writes for one uncontended lock and unlock | 2 |
//! | cache lines that move in a hand-over | the line of the owner's node moves to one waiter, and the lock's own line moves too |
//! | overtaking | none: the exchanges of `tail` set the order |
//! | owner preempted | all waiters have to wait; a preempted waiter also blocks all waiters behind it |
//! | size | 16 bytes, and a heap node for each thread that holds or waits |
//!
//! The published algorithm unlocks by a plain store, and its tail always points to a node. So a
//! `try_lock` would have to read that node to learn whether the lock is free, while another thread
//! may be freeing the node. Here `unlock` removes the node from `tail` if no thread waits, which
//! costs one read-modify-write. So `tail` is null while the lock is free, and `try_lock` reads no
//! node. Besides, a new lock needs no node, and can be a `static`.
//!
//! # The owner's node
//!
//! A thread frees its predecessor's node, and leaves its own node to its successor. `unlock` writes
//! to the thread's own node, so the node's address has to be kept between `lock` and `unlock`. Here
//! the lock keeps that address in `owner`. lock_api 0.5 also lets `lock` return state that is
//! passed to `unlock`, as [stage 6](super::mcs) does. If this lock returned the address that way,
//! it would need neither the field `owner` nor the store to that field.
//!
//! # Notes about memory ordering
//!
//! The lock's one happens-before edge is from `unlock` to the next owner. If the next owner is in
//! the queue already, the two ends of the edge are the Release store of `PASSED_ON` and the Acquire
//! load that reads it. Otherwise the two ends are the Release exchange that removes the node from
//! `tail` and the Acquire exchange that finds null. Each exchange that puts a node into `tail` is
//! also a Release, so that the successor sees the node initialized. Only the thread that holds the
//! lock uses the field `owner`. The lock itself orders these accesses, so they are Relaxed.
//!
//! # Source
//!
//! T. Craig, *Building FIFO and Priority-Queuing Spin Locks from Atomic Swap* (1993); A. Landin and
//! E. Hagersten, *Queue Locks on Cache Coherent Multiprocessors* (1994). The variant with `owner`
//! in the lock is from M. Scott, *Shared-Memory Synchronization* (2013), section 4.3.
//!
//! ```
//! let counter = lockset::lock_api::Mutex::<lockset::mutex::ladder::Clh, _>::new(0);
//! *counter.lock() += 1;
//! assert_eq!(*counter.lock(), 1);
//! ```

use core::cell::Cell;
use core::ptr::{self, NonNull};
use core::sync::atomic::Ordering::{AcqRel, Acquire, Relaxed, Release};

use lock_api::{GuardNoSend, RawMutex};

use crate::sync::{Pointer, Word, local};

const HELD: u32 = 0;
const PASSED_ON: u32 = 1;

/// A lock whose waiters form a queue, each reading its predecessor's node.
#[derive(Debug)]
pub struct Clh {
    tail: Pointer<Node>,
    owner: Pointer<Node>,
}

#[derive(Debug)]
struct Node {
    state: Word,
}

// SAFETY: Exchanges of `tail` put the threads in a queue. A thread gets a guard only if it found
// `tail` empty, or if its predecessor has passed the lock on. Only `unlock`, which consumes that
// guard, passes the lock on or empties `tail`. A thread's last write to its node is `PASSED_ON`,
// and the successor frees the node only after that write. If there is no successor, `unlock`
// removes the node and frees it. A forgotten guard leaks its node. The module's documentation
// explains the memory orderings.
unsafe impl RawMutex for Clh {
    const INIT: Self = Self { tail: Pointer::null(), owner: Pointer::null() };

    type Guard = GuardNoSend;

    #[inline]
    fn lock(&self) -> GuardNoSend {
        let me = Node::fresh();
        if let Some(ahead) = NonNull::new(self.tail.swap(me, AcqRel)) {
            // SAFETY: the exchange gave the predecessor's node to this thread alone, which frees
            // the node after the predecessor has unlocked.
            unsafe { Node::wait_and_keep(ahead) };
        }
        self.owner.store(me, Relaxed);
        GuardNoSend::new()
    }

    #[inline]
    fn try_lock(&self) -> Option<GuardNoSend> {
        if self.is_locked() {
            return None;
        }
        let me = Node::fresh();
        if self.tail.compare_exchange(ptr::null_mut(), me, AcqRel, Relaxed).is_err() {
            // SAFETY: no other thread has seen the node.
            unsafe { Node::keep(me) };
            return None;
        }
        self.owner.store(me, Relaxed);
        Some(GuardNoSend::new())
    }

    // SAFETY: the caller holds the lock, so `owner` is the node that the caller made.
    #[inline]
    unsafe fn unlock(&self, _guard: GuardNoSend) {
        let me = self.owner.load(Relaxed);
        if self.tail.compare_exchange(me, ptr::null_mut(), Release, Relaxed).is_ok() {
            // SAFETY: the node was still the last, so no other thread has its address or can get
            // it.
            unsafe { Node::keep(me) };
        } else {
            // SAFETY: the successor frees the node, but only after this store.
            unsafe { &*me }.state.store(PASSED_ON, Release);
        }
    }

    fn is_locked(&self) -> bool {
        !self.tail.load(Relaxed).is_null()
    }
}

local!(
    /// One node is kept for the thread's next acquisition, so that most acquisitions do not
    /// allocate.
    static SPARE: Cell<Option<Box<Node>>> = Cell::new(None)
);

impl Node {
    fn fresh() -> *mut Self {
        // A thread that is ending has no thread-locals any more, but may still take a lock.
        let spare = SPARE.try_with(Cell::take).ok().flatten();
        let node = spare.unwrap_or_else(|| Box::new(Self { state: Word::new(HELD) }));
        node.state.store(HELD, Relaxed);
        Box::into_raw(node)
    }

    /// Keeps a node for this thread's next acquisition.
    ///
    /// # Safety
    /// `node` is from `fresh`, and no other thread can reach it any more.
    unsafe fn keep(node: *mut Self) {
        // SAFETY: as the caller promises.
        let node = unsafe { Box::from_raw(node) };
        let _ = SPARE.try_with(|spare| spare.set(Some(node)));
    }

    /// Waits until the predecessor has unlocked, and keeps its node.
    ///
    /// # Safety
    /// `node` is from `fresh`, and this thread alone will free it.
    #[inline]
    unsafe fn wait_and_keep(node: NonNull<Self>) {
        // SAFETY: no other thread frees it.
        let state = &unsafe { node.as_ref() }.state;
        while state.load(Acquire) == HELD {
            state.pause(HELD, 1);
        }
        // SAFETY: after `PASSED_ON`, the thread that made the node does not touch it any more.
        unsafe { Self::keep(node.as_ptr()) };
    }
}
