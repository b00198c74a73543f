//! Stage 8, **two-state futex**: the kernel keeps the list of sleeping waiters.
//!
//! *The flaw of stage 7*: the list of sleepers and the list's own lock take ten times the space of
//! the lock's word. Linux has such lists already, one for each address on which a thread sleeps,
//! and the system call futex(2) uses them. The futex operation `wait` puts the thread to sleep, but
//! only if the word still has the value that the thread saw. The kernel compares the value while it
//! has the list locked. This comparison replaces the last try that a waiter in stage 7 makes before
//! it sleeps. The operation `wake` wakes the first thread on the list. Without the comparison, a
//! waiter could go to sleep after the last wake-up.
//! `mutants/two-state-sleeps-without-comparing.patch` plants this bug.
//!
//! | | |
//! |---|---|
//! | states | `FREE`, `HELD` |
//! | read-modify-writes for one uncontended lock and unlock | 1, **and a system call** |
//! | cache lines that move in a hand-over | the lock's line and the kernel's lines |
//! | overtaking | without limit |
//! | owner preempted | the waiters sleep |
//! | size | 4 bytes |
//!
//! # Notes about memory ordering
//!
//! The lock's one happens-before edge is from the Release store in `unlock` to the Acquire exchange
//! of the next owner. Sleeping and waking need no memory ordering of their own, because a woken
//! thread repeats that exchange. The kernel guarantees that the store is visible before the kernel
//! looks for sleepers (futex(2)).
//!
//! # Source
//!
//! H. Franke, R. Russell and M. Kirkwood, *Fuss, Futexes and Furwocks: Fast Userlevel Locking in
//! Linux* (2002).
//!
//! ```
//! let counter = lockset::lock_api::Mutex::<lockset::mutex::ladder::TwoState, _>::new(0);
//! *counter.lock() += 1;
//! assert_eq!(*counter.lock(), 1);
//! ```

use core::sync::atomic::Ordering::{Acquire, Relaxed, Release};

use lock_api::{GuardNoSend, RawMutex};

use crate::sync::Word;

const FREE: u32 = 0;
const HELD: u32 = 1;

/// A lock whose waiters sleep in the kernel, and which calls the kernel at every unlock.
#[derive(Debug)]
pub struct TwoState {
    word: Word,
}

// SAFETY: A `Guard` is returned only after an exchange that found `FREE`. Only `unlock` stores
// `FREE`, and `unlock` consumes that `Guard`. The orderings are those of the notes above.
unsafe impl RawMutex for TwoState {
    const INIT: Self = Self { word: Word::new(FREE) };

    type Guard = GuardNoSend;

    #[inline]
    fn lock(&self) -> GuardNoSend {
        while !self.take() {
            self.word.wait(HELD, None);
        }
        GuardNoSend::new()
    }

    #[inline]
    fn try_lock(&self) -> Option<GuardNoSend> {
        self.take().then(GuardNoSend::new)
    }

    // SAFETY: the caller holds the lock, so no other thread changes the word from `HELD`.
    #[inline]
    unsafe fn unlock(&self, _guard: GuardNoSend) {
        self.word.store(FREE, Release);
        // The word does not say whether a thread sleeps, so the kernel has to check.
        self.word.wake(1);
    }

    fn is_locked(&self) -> bool {
        self.word.load(Relaxed) != FREE
    }
}

impl TwoState {
    #[inline]
    fn take(&self) -> bool {
        self.word.swap(HELD, Acquire) == FREE
    }
}
