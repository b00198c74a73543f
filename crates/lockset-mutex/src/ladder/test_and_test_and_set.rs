//! Stage 2, **test and test and set**: read before you write.
//!
//! *The flaw of stage 1*: an exchange writes, even if it writes the old value. So every attempt of
//! every waiter takes the lock's cache line away from all other threads, including the owner, which
//! needs the line in order to unlock. While one owner is in its critical section, the line moves n
//! × k times if n waiters each try k times. In stage 2, a waiter only reads while the lock is held.
//! All waiters can read at once, each from its own copy of the line. So the line moves n times,
//! once to each waiter, after the owner has written to the line.
//!
//! | | |
//! |---|---|
//! | states | `FREE`, `HELD` |
//! | read-modify-writes for one uncontended lock and unlock | 1 |
//! | cache lines that move in a hand-over | the lock's line moves to each of n waiters, and moves again for each attempt to take the lock |
//! | overtaking | without limit |
//! | owner preempted | every waiter wastes its time slice |
//! | size | 4 bytes |
//!
//! # Notes about memory ordering
//!
//! As in stage 1, the exchange that takes the lock is Acquire, and the store that unlocks is
//! Release. A read only decides whether to try the exchange, so the read is Relaxed.
//! `mutants/enters-without-second-try.patch` plants a bug: a waiter relies on the read alone, and
//! two threads hold the lock.
//!
//! # Source
//!
//! L. Rudolph and Z. Segall, *Dynamic Decentralized Cache Schemes for MIMD Parallel Processors*
//! (1984).
//!
//! ```
//! let counter = lockset::lock_api::Mutex::<lockset::mutex::ladder::TestAndTestAndSet, _>::new(0);
//! *counter.lock() += 1;
//! assert_eq!(*counter.lock(), 1);
//! ```

use core::sync::atomic::Ordering::{Acquire, Relaxed, Release};

use lock_api::{GuardNoSend, RawMutex};

use crate::sync::Word;

const FREE: u32 = 0;
const HELD: u32 = 1;

/// A lock that waiters try to take only when it looks free.
#[derive(Debug)]
pub struct TestAndTestAndSet {
    word: Word,
}

// SAFETY: A caller gets a guard only if its exchange found `FREE`. Only `unlock`, which consumes
// that guard, stores `FREE`. The orderings are those of the notes above.
unsafe impl RawMutex for TestAndTestAndSet {
    const INIT: Self = Self { word: Word::new(FREE) };

    type Guard = GuardNoSend;

    #[inline]
    fn lock(&self) -> GuardNoSend {
        while !self.take() {
            while self.is_locked() {
                self.word.pause(HELD, 1);
            }
        }
        GuardNoSend::new()
    }

    #[inline]
    fn try_lock(&self) -> Option<GuardNoSend> {
        // If the lock is held, `try_lock` only reads, and so leaves the cache line to the owner.
        (!self.is_locked() && self.take()).then(GuardNoSend::new)
    }

    // SAFETY: the caller holds the lock, so the word stays `HELD` until this store.
    #[inline]
    unsafe fn unlock(&self, _guard: GuardNoSend) {
        self.word.store(FREE, Release);
    }

    #[inline]
    fn is_locked(&self) -> bool {
        self.word.load(Relaxed) != FREE
    }
}

impl TestAndTestAndSet {
    #[inline]
    fn take(&self) -> bool {
        self.word.swap(HELD, Acquire) == FREE
    }
}
