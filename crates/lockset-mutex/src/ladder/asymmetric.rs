//! Stage 12, **asymmetric**, an experiment: the waiter, instead of the lock's owner, pays for the
//! memory fence.
//!
//! *The flaw of the other stages*: in stages 9 to 11, each unlock is a read-modify-write, since the
//! unlock has to free the lock and *then* look for waiters. It would cost less to free the lock
//! with a plain store, and then to load another word that counts the waiters. But a processor may
//! reorder the store and the load, and then the owner may see no waiter, while the waiter still
//! sees the lock as held. A fence between the store and the load prevents that
//! (`mutants/asymmetric-stage-without-fence.patch` omits the fence). But the fence costs as much as
//! the plain store saves. The fence is only needed if a thread waits. So before a waiter goes to
//! sleep, it calls membarrier(2). That system call forces a fence on every processor that is
//! running the program. The owner only tells the compiler to keep the store before the load.
//!
//! | | |
//! |---|---|
//! | states | `FREE` and `HELD`; a second word counts the waiters |
//! | read-modify-writes for one uncontended lock and unlock | 1 |
//! | cache lines that move in a hand-over | the lock's line and the kernel's lines; also, every processor is interrupted |
//! | overtaking | without limit |
//! | owner preempted | the waiters sleep |
//! | size | 8 bytes |
//!
//! # When not to use it
//!
//! Do not use this lock where locks are contended: every wait interrupts every processor that runs
//! this program, and takes a kernel lock that the whole system shares. HotSpot, a Java virtual
//! machine, omitted the owner's fence from its locks for twenty years. Instead, a waiter woke up
//! from time to time, in case an unlock had missed it. In 2024, HotSpot restored the fence and
//! dropped these wake-ups. That change made its locks faster on all systems but one (JDK-8320318).
//! If the kernel refuses the first call of membarrier(2), both the owner and the waiter execute
//! ordinary fences from then on. These fences cost more than stage 9's exchange.
//!
//! An uncontended lock and unlock need one atomic operation less than in stage 9. What that saves
//! depends on the processor. In return, the system call of each waiter takes as long as several
//! empty system calls, and even longer while other threads of the program run. The first use of
//! such a lock registers the process with the kernel, which takes some milliseconds if the process
//! has several threads.
//!
//! The tests under a model checker do not check the code as it ships, because neither programming
//! languages nor model checkers have a fence that acts on other threads. In those tests, both the
//! owner and the waiter execute ordinary fences.
//!
//! # Notes about memory ordering
//!
//! The lock's one happens-before edge is from the Release store in `unlock` to the Acquire exchange
//! of the next owner. Besides, at least one of two reads must see the other thread's store: the
//! owner's read of `waiting`, or the waiter's last read of the lock before it sleeps. Each thread
//! stores before its fence and reads after it, and each waiter has a fence of its own. That is
//! enough, so `waiting` itself is Relaxed: it carries no data.
//!
//! # Source
//!
//! D. Dice, H. Huang and M. Yang, *Asymmetric Dekker Synchronization* (2001); M. Desnoyers and
//! others, *User-Level Implementations of Read-Copy Update* (2012), for the system call.
//!
//! ```
//! let counter = lockset::lock_api::Mutex::<lockset::mutex::ladder::Asymmetric, _>::new(0);
//! *counter.lock() += 1;
//! assert_eq!(*counter.lock(), 1);
//! ```

use core::sync::atomic::Ordering::{Acquire, Relaxed, Release};

use lock_api::{GuardNoSend, RawMutex};

use crate::sync::{Refused, Word, heavy_fence, light_fence};

const FREE: u32 = 0;
const HELD: u32 = 1;

/// A lock whose unlock needs only a store and a load.
#[derive(Debug)]
pub struct Asymmetric {
    word: Word,
    waiting: Word,
}

// SAFETY: A `Guard` is returned only after an exchange that found `FREE`. Only `unlock` stores
// `FREE`, and `unlock` consumes that `Guard`. The orderings are those of the notes above. After it
// has stored `FREE`, `unlock` still reads `waiting`. That is sound, because the caller borrows the
// lock until `unlock` returns.
unsafe impl RawMutex for Asymmetric {
    const INIT: Self = Self { word: Word::new(FREE), waiting: Word::new(0) };

    type Guard = GuardNoSend;

    #[inline]
    fn lock(&self) -> GuardNoSend {
        if !self.take() {
            self.lock_contended();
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
        light_fence();
        if self.waiting.load(Relaxed) != 0 {
            self.wake();
        }
    }

    fn is_locked(&self) -> bool {
        self.word.load(Relaxed) != FREE
    }
}

impl Asymmetric {
    #[inline]
    fn take(&self) -> bool {
        self.word.compare_exchange(FREE, HELD, Acquire, Relaxed).is_ok()
    }

    #[cold]
    fn lock_contended(&self) {
        self.waiting.fetch_add(1, Relaxed);
        let fence = heavy_fence();
        while !self.take() {
            match fence {
                Ok(()) => _ = self.word.wait(HELD, None),
                // Without the fence, an unlock may miss this thread, which would then sleep
                // forever.
                Err(Refused) => lockset_sync::yield_now(),
            }
        }
        self.waiting.fetch_sub(1, Relaxed);
    }

    #[cold]
    fn wake(&self) {
        self.word.wake(1);
    }
}
