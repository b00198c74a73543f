//! Stage 4, **ticket**: first come, first served.
//!
//! *The flaw of stage 3*: the thread that has failed most often checks the lock least often, and
//! others may overtake it any number of times. The program `examples/ladder.rs` counts how often
//! that happens. Here each newcomer draws a number, and the owner calls the numbers in order, as at
//! a bakery's counter.
//!
//! | | |
//! |---|---|
//! | states | two counters hold the next number to draw and the number being served; the lock is free when they are equal |
//! | read-modify-writes for one uncontended lock and unlock | 1 |
//! | cache lines that move in a hand-over | the lock's line moves to each of the n waiters |
//! | overtaking | none: threads get the lock in the order in which they drew their numbers |
//! | owner preempted | all waiters have to wait; if the *next* thread in the queue is preempted, they have to wait for that thread, too |
//! | size | 8 bytes |
//!
//! # Notes about memory ordering
//!
//! The store to `serving` in `unlock` is the Release end of the lock's one happens-before edge. The
//! Acquire end is the load that finds the thread's own number in `serving`. Drawing a number only
//! settles the order, so it is Relaxed, and so is the load by which `try_lock` chooses its number.
//! `unlock` reads `serving` by a Relaxed load: the previous owner wrote that value, and the edge
//! already orders that write before this load.
//!
//! # Source
//!
//! Reed and Kanodia, *Synchronization with Eventcounts and Sequencers* (1979). The pause that grows
//! with the thread's place in the queue is from J. Mellor-Crummey and M. Scott, *Algorithms for
//! Scalable Synchronization on Shared-Memory Multiprocessors* (1991).
//!
//! ```
//! let counter = lockset::lock_api::Mutex::<lockset::mutex::ladder::Ticket, _>::new(0);
//! *counter.lock() += 1;
//! assert_eq!(*counter.lock(), 1);
//! ```

use core::sync::atomic::Ordering::{Acquire, Relaxed, Release};

use lock_api::{GuardNoSend, RawMutex};

use crate::sync::Word;

/// How long a waiter pauses for each thread that is ahead of it in the queue. The unit is one
/// execution of the processor's spin hint. This pause is about as long as a short critical section
/// and a hand-over.
const TURNS_EACH: u32 = 16;
/// The longest pause. For a thread far back in the queue, the number of threads ahead says little
/// about how long they take.
const MOST_TURNS: u32 = 256;

/// A lock that serves threads in the order of the numbers they drew.
///
/// Numbers wrap around, which is harmless with fewer than 2³² threads in the queue.
#[derive(Debug)]
pub struct Ticket {
    next: Word,
    serving: Word,
}

// SAFETY: Numbers are drawn by read-modify-writes, so no two waiting threads have the same number.
// A thread gets a guard only when its number is being served. Only `unlock`, which consumes that
// guard, serves the next number. The module's documentation explains the memory orderings.
unsafe impl RawMutex for Ticket {
    const INIT: Self = Self { next: Word::new(0), serving: Word::new(0) };

    type Guard = GuardNoSend;

    #[inline]
    fn lock(&self) -> GuardNoSend {
        let mine = self.next.fetch_add(1, Relaxed);
        self.wait_for_turn(mine)
    }

    #[inline]
    fn try_lock(&self) -> Option<GuardNoSend> {
        // A number is drawn only if it is served at once, because a number cannot be handed back.
        self.draw_if_next(self.serving.load(Relaxed))
    }

    // SAFETY: the caller holds the lock, so no other thread writes `serving`.
    #[inline]
    unsafe fn unlock(&self, _guard: GuardNoSend) {
        let next = self.serving.load(Relaxed).wrapping_add(1);
        self.serving.store(next, Release);
    }

    fn is_locked(&self) -> bool {
        self.serving.load(Relaxed) != self.next.load(Relaxed)
    }
}

impl Ticket {
    #[inline]
    fn draw_if_next(&self, serving: u32) -> Option<GuardNoSend> {
        let next = serving.wrapping_add(1);
        let mine = self.next.compare_exchange(serving, next, Relaxed, Relaxed).ok()?;
        // This waits only if both numbers have wrapped all the way around since `serving` was read.
        Some(self.wait_for_turn(mine))
    }

    #[inline]
    fn wait_for_turn(&self, mine: u32) -> GuardNoSend {
        loop {
            let serving = self.serving.load(Acquire);
            if serving == mine {
                return GuardNoSend::new();
            }
            let ahead = mine.wrapping_sub(serving);
            self.serving.pause(serving, MOST_TURNS.min(ahead.saturating_mul(TURNS_EACH)));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::thread;

    use super::*;

    /// The try has read 0. After 2³² turns, 0 is the next number again, but the lock is held.
    #[test]
    fn a_try_that_misses_a_wrap_around_waits_for_the_holder() {
        for _ in 0..100 {
            let last = || Word::new(u32::MAX);
            let lock = Ticket { next: last(), serving: last() };
            let guard = lock.lock();
            thread::scope(|scope| {
                let late = scope.spawn(|| lock.draw_if_next(0).map(|_| lock.serving.load(Relaxed)));
                while lock.next.load(Relaxed) == 0 {
                    thread::yield_now();
                }
                // SAFETY: the guard belongs to this lock.
                unsafe { lock.unlock(guard) };
                assert_eq!(late.join().unwrap(), Some(0), "the try entered before its turn");
            });
        }
    }
}
