//! Stage 6, **MCS**: a queue in which each waiter reads its own node.
//!
//! *The flaw of stage 5*: a waiter spins on a node that another thread has allocated. On a machine
//! where memory is nearer to some processors than to others (NUMA), that node is often far away.
//! Also, each thread takes over its predecessor's node, so nodes migrate between processors. In
//! this stage, a thread spins on its own node and keeps that node. The price is that the lock's
//! owner must know its successor, so the successor has to link itself to the owner's node, and
//! `unlock` may have to wait for that link.
//!
//! | | |
//! |---|---|
//! | states | the lock is free if `tail` is null; otherwise `tail` points to the last node of a queue whose first node belongs to the owner |
//! | read-modify-writes for one uncontended lock and unlock | 2 |
//! | cache lines that move in a hand-over | the line of the successor's node moves to one waiter; the lock's own line also moves |
//! | overtaking | none: the exchanges of `tail` set the order |
//! | owner preempted | all waiters keep waiting; a preempted waiter also delays all waiters behind it |
//! | size | 8 bytes, and a heap node for each thread that holds the lock or waits for it |
//!
//! `lock` returns a [`Token`], which lock_api 0.5 keeps in the guard and passes to `unlock`. The
//! token has the address of the owner's node. The token cannot contain the node itself, because a
//! guard may move, and other threads use the node's address.
//!
//! # Notes about memory ordering
//!
//! An unlock must happen before the next acquisition. With a successor, this happens-before edge
//! goes from the Release store of `GRANTED` to the Acquire load that reads it. Without a successor,
//! the edge goes from the Release exchange that empties `tail` to the Acquire exchange that finds
//! null. The exchange that puts a node into `tail` is also a Release, so that the successor sees
//! the node initialized before it links itself. The link is a Release store, and `unlock` loads it
//! with Acquire, so that the owner sees the successor's node initialized, too. Initializing a node
//! that no other thread can reach is Relaxed.
//!
//! # Source
//!
//! J. Mellor-Crummey and M. Scott, *Algorithms for Scalable Synchronization on Shared-Memory
//! Multiprocessors* (1991).
//!
//! ```
//! let counter = lockset::lock_api::Mutex::<lockset::mutex::ladder::Mcs, _>::new(0);
//! *counter.lock() += 1;
//! assert_eq!(*counter.lock(), 1);
//! ```

use core::cell::Cell;
use core::ptr::{self, NonNull};
use core::sync::atomic::Ordering::{AcqRel, Acquire, Relaxed, Release};

use lock_api::RawMutex;

use crate::sync::{Pointer, Word, local};

const WAITING: u32 = 0;
const GRANTED: u32 = 1;

/// A lock whose waiters form a queue, each reading its own node.
#[derive(Debug)]
pub struct Mcs {
    tail: Pointer<Node>,
}

/// Stands for one acquisition of an [`Mcs`], and contains the address of that acquisition's node.
///
/// It cannot be sent to another thread.
#[derive(Debug)]
#[must_use = "the lock is unlocked with it"]
pub struct Token(NonNull<Node>);

#[derive(Debug)]
struct Node {
    state: Word,
    next: Pointer<Node>,
}

// SAFETY: Exchanges of `tail` put the threads in a total order. A token goes to the thread that
// found `tail` empty, or whose predecessor has granted it the lock. Only `unlock`, which consumes
// the token, grants the lock or empties `tail`. Once `keep` is called for a node, no other thread
// uses it: the predecessor's last write to the node is `GRANTED`, for which `lock` waits, and the
// successor's last write is the link, for which `unlock` waits. A forgotten token leaks its node.
// The orderings are as above.
unsafe impl RawMutex for Mcs {
    const INIT: Self = Self { tail: Pointer::null() };

    type Guard = Token;

    #[inline]
    fn lock(&self) -> Token {
        let me = Token::fresh();
        let node = me.node();
        if let Some(ahead) = NonNull::new(self.tail.swap(me.0.as_ptr(), AcqRel)) {
            // SAFETY: the predecessor cannot free its node before this link is stored.
            unsafe { ahead.as_ref() }.next.store(me.0.as_ptr(), Release);
            while node.state.load(Acquire) == WAITING {
                node.state.pause(WAITING, 1);
            }
        }
        me
    }

    #[inline]
    fn try_lock(&self) -> Option<Token> {
        if self.is_locked() {
            return None;
        }
        let me = Token::fresh();
        match self.tail.compare_exchange(ptr::null_mut(), me.0.as_ptr(), AcqRel, Relaxed) {
            Ok(_) => Some(me),
            Err(_) => {
                me.keep();
                None
            }
        }
    }

    // SAFETY: the caller owns the acquisition that the token stands for.
    #[inline]
    unsafe fn unlock(&self, me: Token) {
        if let Some(next) = self.successor(&me) {
            // SAFETY: the successor frees its node only after it has been granted the lock.
            unsafe { next.as_ref() }.state.store(GRANTED, Release);
        }
        me.keep();
    }

    fn is_locked(&self) -> bool {
        !self.tail.load(Relaxed).is_null()
    }
}

impl Mcs {
    /// Returns the next node in the queue. If there is none, empties the queue.
    #[inline]
    fn successor(&self, me: &Token) -> Option<NonNull<Node>> {
        loop {
            let next = NonNull::new(me.node().next.load(Acquire));
            let last = me.0.as_ptr();
            if next.is_some()
                || self.tail.compare_exchange(last, ptr::null_mut(), Release, Relaxed).is_ok()
            {
                return next;
            }
            // A thread has joined the queue, and is about to link itself.
            me.node().next.pause(ptr::null_mut(), 1);
        }
    }
}

local!(
    /// One node is kept for the thread's next acquisition, so that most acquisitions do not
    /// allocate.
    static SPARE: Cell<Option<Box<Node>>> = Cell::new(None)
);

impl Token {
    fn fresh() -> Self {
        // A thread that is ending has no thread-locals any more, but may still take a lock.
        let spare = SPARE.try_with(Cell::take).ok().flatten();
        let node = spare
            .unwrap_or_else(|| Box::new(Node { state: Word::new(WAITING), next: Pointer::null() }));
        node.state.store(WAITING, Relaxed);
        node.next.store(ptr::null_mut(), Relaxed);
        Self(NonNull::from(Box::leak(node)))
    }

    fn node(&self) -> &Node {
        // SAFETY: the node lives as long as its token.
        unsafe { self.0.as_ref() }
    }

    /// Keeps the node for a later acquisition. The caller ensures that no other thread can reach
    /// the node any more.
    fn keep(self) {
        // SAFETY: `fresh` gave the node to this token alone, and this call consumes the token.
        let node = unsafe { Box::from_raw(self.0.as_ptr()) };
        let _ = SPARE.try_with(|spare| spare.set(Some(node)));
    }
}
