//! Stage 7, **yield and park**: why spinning in user space is wrong, and what to do instead.
//!
//! *The flaw of stage 6*: it works well only while every thread has a processor of its own, and a
//! program cannot rely on that. When the owner is preempted, its waiters spin until their time
//! slices end, and may themselves keep the owner off its processor. The program
//! `examples/preempted_owner.rs` puts an owner and a waiter on one processor, and counts how often
//! the waiter checks the lock before acquiring it. A spin lock with a queue is even worse: the
//! owner may hand the lock to a preempted waiter. A kernel can switch preemption off while it holds
//! a spin lock; a program cannot.
//!
//! So a waiter gives its processor away. First it yields a few times, which is enough if the owner
//! is merely waiting for a processor. Then it parks: it puts itself on a list, and sleeps until it
//! is woken.
//!
//! | | |
//! |---|---|
//! | states | the lock's word is `FREE` or `HELD`; a separate list has the sleepers |
//! | read-modify-writes for one uncontended lock and unlock | 2: one on the lock's word, and one to lock the list |
//! | cache lines that move in a hand-over | the lines of the lock, of the list, of the sleeper, and of the kernel's data |
//! | overtaking | without limit: a woken thread competes with newcomers |
//! | owner preempted | the waiters sleep, and leave the processor to the owner |
//! | size | 48 bytes, the list included, plus the list's heap memory |
//!
//! An unlock cannot see from the word whether a thread sleeps, so each unlock checks the list. The
//! list needs a lock of its own: a spin lock ([stage 3](super::back_off)), which is held only
//! briefly.
//!
//! # Notes about memory ordering
//!
//! The lock's one happens-before edge is from the Release store in `unlock` to the Acquire exchange
//! of the next owner. The list's lock ensures that no sleeper is forgotten: a waiter locks the
//! list, and then tries once more to acquire the lock. If `unlock` locked the list before the
//! waiter did, that try either succeeds or finds a new owner, which has yet to unlock. If `unlock`
//! locks the list after the waiter, it finds the waiter on the list.
//!
//! # Source
//!
//! J. Ousterhout, *Scheduling Techniques for Concurrent Systems* (1982): spin a little, then sleep.
//!
//! ```
//! let counter = lockset::lock_api::Mutex::<lockset::mutex::ladder::YieldAndPark, _>::new(0);
//! *counter.lock() += 1;
//! assert_eq!(*counter.lock(), 1);
//! ```

use core::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::collections::VecDeque;
use std::sync::Arc;

use lock_api::{GuardNoSend, RawMutex};

use super::BackOff;
use crate::sync::{Parker, Word, YIELDS, yield_now};

const FREE: u32 = 0;
const HELD: u32 = 1;

/// A lock that keeps its own list of sleeping waiters.
#[derive(Debug)]
pub struct YieldAndPark {
    word: Word,
    sleepers: lock_api::Mutex<BackOff, VecDeque<Arc<Parker>>>,
}

// SAFETY: Only the exchange that found `FREE` yields a `Guard` value, and only `unlock`, which
// consumes that value, stores `FREE`. The orderings are those of the notes above.
unsafe impl RawMutex for YieldAndPark {
    const INIT: Self =
        Self { word: Word::new(FREE), sleepers: lock_api::Mutex::new(VecDeque::new()) };

    type Guard = GuardNoSend;

    #[inline]
    fn lock(&self) -> GuardNoSend {
        while !self.take_or_yield() {
            if self.park() {
                break;
            }
        }
        GuardNoSend::new()
    }

    #[inline]
    fn try_lock(&self) -> Option<GuardNoSend> {
        self.take().then(GuardNoSend::new)
    }

    // SAFETY: the caller owns the acquisition, so no other thread changes `HELD`.
    #[inline]
    unsafe fn unlock(&self, _guard: GuardNoSend) {
        self.word.store(FREE, Release);
        let first = self.sleepers.lock().pop_front();
        if let Some(sleeper) = first {
            sleeper.unpark();
        }
    }

    fn is_locked(&self) -> bool {
        self.word.load(Relaxed) != FREE
    }
}

impl YieldAndPark {
    #[inline]
    fn take(&self) -> bool {
        self.word.swap(HELD, Acquire) == FREE
    }

    #[inline]
    fn take_or_yield(&self) -> bool {
        self.take()
            || YIELDS.into_iter().any(|_| {
                yield_now();
                !self.is_locked() && self.take()
            })
    }

    /// Takes the lock and returns `true` if the lock is free by now. Otherwise sleeps until woken,
    /// and returns `false`.
    #[cold]
    fn park(&self) -> bool {
        let me = Arc::new(Parker::new());
        let mut sleepers = self.sleepers.lock();
        if self.take() {
            return true;
        }
        sleepers.push_back(Arc::clone(&me));
        drop(sleepers);
        me.park(None);
        false
    }
}
