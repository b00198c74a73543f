//! Stage 3, **back off**: a waiter waits longer after each failed attempt.
//!
//! *The flaw of stage 2*: when the owner unlocks, all n waiters see `FREE` at once, and all n try
//! to acquire the lock with an atomic exchange. One exchange succeeds. The other n - 1 are wasted,
//! and each of them moves the cache line once more, away from the new owner. Here each failure
//! doubles the pause before the next check. So the waiters spread out in time, and few check the
//! lock at the same moment.
//!
//! | | |
//! |---|---|
//! | states | `FREE`, `HELD` |
//! | read-modify-writes for one uncontended lock and unlock | 1 |
//! | cache lines that move in a hand-over | the lock's cache line moves to the few waiters that check the lock at that moment |
//! | overtaking | without limit, and worse than in stage 2: the thread that has waited longest checks least often |
//! | owner preempted | every waiter wastes its time slice |
//! | size | 4 bytes |
//!
//! # Notes about memory ordering
//!
//! The orderings are those of stage 1. Plain reads are Relaxed, as in stage 2.
//!
//! # Source
//!
//! T. Anderson, *The Performance of Spin Lock Alternatives for Shared-Memory Multiprocessors*
//! (1990). In this paper the pause is also random, which keeps two waiters from trying at the same
//! moments.
//!
//! ```
//! let counter = lockset::lock_api::Mutex::<lockset::mutex::ladder::BackOff, _>::new(0);
//! *counter.lock() += 1;
//! assert_eq!(*counter.lock(), 1);
//! ```

use core::sync::atomic::Ordering::{Acquire, Relaxed, Release};

use lock_api::{GuardNoSend, RawMutex};

use crate::sync::Word;

const FREE: u32 = 0;
const HELD: u32 = 1;

/// The longest pause, in executions of the processor's spin hint. This pause takes about 1 to 12
/// microseconds, depending on the processor. A waiter checks the lock at least once in that time.
const MOST_TURNS: u32 = 256;

/// A lock whose waiters check it less and less often.
#[derive(Debug)]
pub struct BackOff {
    word: Word,
}

// SAFETY: A thread gets a `GuardNoSend` only if its exchange found `FREE`. Only `unlock` stores
// `FREE`, and it consumes that guard. The orderings are those of the notes above.
unsafe impl RawMutex for BackOff {
    const INIT: Self = Self { word: Word::new(FREE) };

    type Guard = GuardNoSend;

    #[inline]
    fn lock(&self) -> GuardNoSend {
        let mut turns = 1;
        while self.is_locked() || !self.take() {
            self.word.pause(HELD, turns);
            turns = MOST_TURNS.min(turns * 2);
        }
        GuardNoSend::new()
    }

    #[inline]
    fn try_lock(&self) -> Option<GuardNoSend> {
        (!self.is_locked() && self.take()).then(GuardNoSend::new)
    }

    // SAFETY: the caller holds the lock, so no other thread changes `HELD`.
    #[inline]
    unsafe fn unlock(&self, _guard: GuardNoSend) {
        self.word.store(FREE, Release);
    }

    #[inline]
    fn is_locked(&self) -> bool {
        self.word.load(Relaxed) != FREE
    }
}

impl BackOff {
    #[inline]
    fn take(&self) -> bool {
        self.word.swap(HELD, Acquire) == FREE
    }
}
