//! Stage 1, **test and set**: one word, one exchange.
//!
//! *Without a lock*, a counter loses updates: two threads read it, both add one, and both write the
//! same sum. Checking a flag and then setting it is no better, since both threads may check before
//! either sets it: `mutants/test-then-set.patch` plants this bug, which lets two threads hold the
//! lock at once. The exchange checks and sets in one step.
//!
//! | | |
//! |---|---|
//! | states | `FREE`, `HELD` |
//! | read-modify-writes for one uncontended lock and unlock | 1 |
//! | cache lines that move in a hand-over | the lock's line moves once, and moves again for each attempt of each waiter |
//! | overtaking | without limit: the first thread to do an exchange after the unlock gets the lock |
//! | owner preempted | every waiter wastes its time slice |
//! | size | 4 bytes |
//!
//! # Notes about memory ordering
//!
//! A lock promises one happens-before edge: what a holder did happens before what the next holder
//! does. The store in `unlock` is the Release end of this edge, and the exchange that reads the
//! stored value is the Acquire end.
//!
//! # Source
//!
//! The test-and-set instruction comes from the IBM System/360 (1964). This lock is the baseline in
//! T. Anderson, *The Performance of Spin Lock Alternatives for Shared-Memory Multiprocessors*
//! (1990).
//!
//! ```
//! let counter = lockset::lock_api::Mutex::<lockset::mutex::ladder::TestAndSet, _>::new(0);
//! *counter.lock() += 1;
//! assert_eq!(*counter.lock(), 1);
//! ```

use core::sync::atomic::Ordering::{Acquire, Relaxed, Release};

use lock_api::{GuardNoSend, RawMutex};

use crate::sync::Word;

const FREE: u32 = 0;
const HELD: u32 = 1;

/// A lock whose waiters store `HELD` again and again, until the old value is `FREE`.
#[derive(Debug)]
pub struct TestAndSet {
    word: Word,
}

// SAFETY: A thread gets a guard only if its exchange found `FREE`. Only `unlock`, which consumes
// that guard, stores `FREE`. The module's documentation explains the memory orderings.
unsafe impl RawMutex for TestAndSet {
    const INIT: Self = Self { word: Word::new(FREE) };

    type Guard = GuardNoSend;

    #[inline]
    fn lock(&self) -> GuardNoSend {
        while !self.take() {
            self.word.pause(HELD, 1);
        }
        GuardNoSend::new()
    }

    #[inline]
    fn try_lock(&self) -> Option<GuardNoSend> {
        self.take().then(GuardNoSend::new)
    }

    // SAFETY: the caller holds the lock, so the word stays `HELD` until this store.
    #[inline]
    unsafe fn unlock(&self, _guard: GuardNoSend) {
        self.word.store(FREE, Release);
    }

    fn is_locked(&self) -> bool {
        self.word.load(Relaxed) != FREE
    }
}

impl TestAndSet {
    #[inline]
    fn take(&self) -> bool {
        self.word.swap(HELD, Acquire) == FREE
    }
}
