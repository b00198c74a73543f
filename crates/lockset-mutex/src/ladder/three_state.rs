//! Stage 9, **three-state futex**: call the kernel only if a thread may be asleep.
//!
//! *The flaw of stage 8*: every unlock calls the kernel, although there is hardly ever a waiter. So
//! in this stage, the lock's word says whether a thread may be asleep. That is easy to get wrong:
//! the patches in `mutants/` plant the well-known bugs. Start with `forgotten-waiter.patch`.
//!
//! | | |
//! |---|---|
//! | states | `UNLOCKED`, `LOCKED`, `CONTENDED` |
//! | read-modify-writes for one uncontended lock and unlock | 2 |
//! | cache lines that move in a hand-over | the lock's line and the kernel's lines |
//! | overtaking | without limit: a newcomer may overtake a sleeper that is waking up |
//! | owner preempted | the waiters sleep, after a short while of spinning |
//! | size | 4 bytes |
//!
//! # Source
//!
//! U. Drepper, *Futexes Are Tricky* (2005), "mutex, take 2". std's mutex on Linux is of the same
//! kind.
//!
//! ```
//! let counter = lockset::lock_api::Mutex::<lockset::mutex::ladder::ThreeState, _>::new(0);
//! *counter.lock() += 1;
//! assert_eq!(*counter.lock(), 1);
//! ```

use core::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::time::{Duration, Instant};

use lock_api::{GuardNoSend, RawMutex, RawMutexTimed};

use crate::sync::{SPINS, Waited, Word, spin_hint};

/// The lock is free. Threads that were woken, and others that sleep, may still want it.
const UNLOCKED: u32 = 0;
/// The lock is held, and its unlock need not wake a thread.
const LOCKED: u32 = 1;
/// The lock is held, and threads may be asleep: the unlock has to wake one.
const CONTENDED: u32 = 2;

/// A lock whose waiters sleep in the kernel, and which knows whether any thread may be asleep.
///
/// Invariants:
/// 1. The word is `UNLOCKED` exactly while no thread holds the lock.
/// 2. A thread sleeps only after it has set the word to `CONTENDED`, and the kernel compares the
///    word before it puts the thread to sleep. So the next unlock finds `CONTENDED`.
/// 3. An unlock from `CONTENDED` wakes one sleeper, and a thread that takes the lock after sleeping
///    sets the word to `CONTENDED`, since others may still be asleep. So as long as a thread
///    sleeps, the word is `CONTENDED`, or another thread is being woken and will set it to
///    `CONTENDED`: no wake-up is lost. The price is one useless system call, when the last of the
///    sleepers has got the lock and unlocks it.
/// 4. The kernel reports a timeout only to a thread that it has not woken, so a waiter that gives
///    up does not consume a wake-up. The waiter may leave `CONTENDED` behind although no thread
///    sleeps. That costs one useless system call, too.
///
/// # Notes about memory ordering
///
/// The lock promises one happens-before edge: what a holder did before it unlocked happens before
/// what the next holder does. `unlock`'s swap is the Release half. The Acquire half is either the
/// successful compare-and-swap in `take`, or the swap to `CONTENDED`. A failed attempt learns
/// nothing about the data, and a load while spinning only decides whether to make an attempt. So
/// both are Relaxed. Sleeping and waking need no memory ordering of their own: a woken thread takes
/// the lock by the same Acquire swap.
#[derive(Debug)]
pub struct ThreeState {
    state: Word,
}

// SAFETY: Invariant 1 is mutual exclusion. A thread gets a `Guard` only if its read-modify-write
// changed `UNLOCKED` to something else. Only `unlock` stores `UNLOCKED` again, and `unlock`
// consumes that `Guard`. The orderings are those of the notes above. A locked mutex may be moved or
// dropped, since the word owns nothing. No method unwinds between taking the lock and returning the
// `Guard`.
unsafe impl RawMutex for ThreeState {
    const INIT: Self = Self { state: Word::new(UNLOCKED) };

    type Guard = GuardNoSend;

    #[inline]
    fn lock(&self) -> GuardNoSend {
        if !self.take() {
            self.lock_contended(None);
        }
        GuardNoSend::new()
    }

    #[inline]
    fn try_lock(&self) -> Option<GuardNoSend> {
        self.take().then(GuardNoSend::new)
    }

    // SAFETY: the caller holds the lock, as `_guard` shows. So the word is not `UNLOCKED`, and no
    // other thread stores `UNLOCKED` before this method does.
    #[inline]
    unsafe fn unlock(&self, _guard: GuardNoSend) {
        // The lock is free from here on, before any thread is woken.
        if self.state.swap(UNLOCKED, Release) == CONTENDED {
            self.wake();
        }
    }

    fn is_locked(&self) -> bool {
        self.state.load(Relaxed) != UNLOCKED
    }
}

// SAFETY: Both methods return a `Guard` under the same conditions as `RawMutex::lock` above.
unsafe impl RawMutexTimed for ThreeState {
    type Duration = Duration;
    type Instant = Instant;

    fn try_lock_for(&self, timeout: Duration) -> Option<GuardNoSend> {
        match Instant::now().checked_add(timeout) {
            Some(deadline) => self.try_lock_until(deadline),
            // A timeout beyond the range of the clock never expires.
            None => Some(self.lock()),
        }
    }

    fn try_lock_until(&self, deadline: Instant) -> Option<GuardNoSend> {
        (self.take() || self.lock_contended(Some(deadline))).then(GuardNoSend::new)
    }
}

impl ThreeState {
    /// Takes the lock if it is free.
    #[inline]
    fn take(&self) -> bool {
        self.state.compare_exchange(UNLOCKED, LOCKED, Acquire, Relaxed).is_ok()
    }

    /// Waits for the lock; returns `false` if `deadline` passed first.
    #[cold]
    fn lock_contended(&self, deadline: Option<Instant>) -> bool {
        if self.spin() {
            return true;
        }
        loop {
            if self.state.swap(CONTENDED, Acquire) == UNLOCKED {
                return true;
            }
            match self.state.wait(CONTENDED, deadline) {
                Waited::Woken => {}
                Waited::TimedOut => return false,
            }
        }
    }

    /// Tries to take the lock for a short while, without sleeping: a short critical section takes
    /// less time than going to sleep and waking up.
    ///
    /// The spinning stops when the word is `CONTENDED`: other threads wait, too, so the lock is
    /// unlikely to be free soon.
    fn spin(&self) -> bool {
        for _ in SPINS {
            match self.state.load(Relaxed) {
                UNLOCKED if self.take() => return true,
                CONTENDED => return false,
                _ => spin_hint(),
            }
        }
        false
    }

    #[cold]
    fn wake(&self) {
        self.state.wake(1);
    }
}
