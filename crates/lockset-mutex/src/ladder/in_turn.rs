//! Reader-writer stage 3, **in turn**: readers and writers are served in the order of their arrival.
//!
//! *The flaw of stages 1 and 2*: one side can starve the other. Here every thread draws a number,
//! as in the [ticket lock](super::ticket). A writer enters when all earlier threads have left. A
//! reader enters when all earlier writers have left, and at once calls the next number. So readers
//! with consecutive numbers share the lock.
//!
//! The flaw that remains is that of every strict order: if the next thread has no processor, all
//! threads behind it wait. And a thread cannot give up, because it cannot hand its number back.
//!
//! # Notes about memory ordering
//!
//! A thread that leaves counts itself by Release additions, and a waiter reads the count with
//! Acquire. A reader calls the next number by a Relaxed addition: it has written nothing, and an
//! addition passes on the Release of the earlier writer. Drawing a number only settles the order.
//!
//! # Source
//!
//! The fair lock of J. Mellor-Crummey and M. Scott, *Scalable Reader-Writer Synchronization for
//! Shared-Memory Multiprocessors* (1991), with one series of numbers for both sides.

use core::sync::atomic::Ordering::{Acquire, Relaxed, Release};

use lock_api::{GuardNoSend, RawRwLock};

use crate::sync::Word;

/// A reader-writer lock that serves threads in the order of the numbers they drew.
#[derive(Debug)]
pub struct InTurn {
    next: Word,
    /// The number with which a reader may enter: the readers that have entered, plus the writers
    /// that have left.
    may_read: Word,
    /// The number with which a writer may enter: all threads that have left.
    may_write: Word,
}

// SAFETY: no two threads have the same number, and `admit_reader` keeps the numbers in use from
// wrapping around. No later thread enters before a writer has left, so `may_write` equals a
// writer's number only when all earlier threads have left. The notes above explain the orderings.
unsafe impl RawRwLock for InTurn {
    const INIT: Self = Self { next: Word::new(0), may_read: Word::new(0), may_write: Word::new(0) };

    type SharedGuard = GuardNoSend;
    type ExclusiveGuard = GuardNoSend;

    fn lock_shared(&self) -> GuardNoSend {
        self.wait_for_turn(&self.may_read);
        self.admit_reader()
    }

    fn try_lock_shared(&self) -> Option<GuardNoSend> {
        self.draw_if_called(&self.may_read).map(|_| self.admit_reader())
    }

    // SAFETY: the caller has entered as a reader.
    unsafe fn unlock_shared(&self, _guard: GuardNoSend) {
        call_next(&self.may_write);
    }

    fn lock_exclusive(&self) -> GuardNoSend {
        self.wait_for_turn(&self.may_write);
        GuardNoSend::new()
    }

    fn try_lock_exclusive(&self) -> Option<GuardNoSend> {
        self.draw_if_called(&self.may_write)
    }

    // SAFETY: the caller is the writer.
    unsafe fn unlock_exclusive(&self, _guard: GuardNoSend) {
        call_next(&self.may_read);
        call_next(&self.may_write);
    }

    fn is_locked(&self) -> bool {
        self.may_write.load(Relaxed) != self.next.load(Relaxed)
    }

    fn is_locked_exclusive(&self) -> bool {
        self.may_read.load(Relaxed) == self.may_write.load(Relaxed) && self.is_locked()
    }
}

impl InTurn {
    fn wait_for_turn(&self, called: &Word) {
        wait_until_called(called, self.next.fetch_add(1, Relaxed));
    }

    /// Draws a number only if that number is called already.
    fn draw_if_called(&self, called: &Word) -> Option<GuardNoSend> {
        // Relaxed: the load in `wait_until_called` follows.
        self.draw_if_next(called, called.load(Relaxed))
    }

    fn draw_if_next(&self, called: &Word, number: u32) -> Option<GuardNoSend> {
        let drawn = self.next.compare_exchange(number, number.wrapping_add(1), Relaxed, Relaxed);
        // This waits only if both numbers have wrapped all the way around since `number` was read.
        wait_until_called(called, drawn.ok()?);
        Some(GuardNoSend::new())
    }

    fn admit_reader(&self) -> GuardNoSend {
        let left = self.may_write.load(Relaxed);
        let readers = self.may_read.load(Relaxed).wrapping_sub(left);
        // After this panic, no thread enters again.
        assert!(readers < 1 << 31, "too many readers; are guards being leaked?");
        self.may_read.fetch_add(1, Relaxed);
        self.may_read.wake(u32::MAX);
        GuardNoSend::new()
    }
}

fn wait_until_called(called: &Word, mine: u32) {
    loop {
        match called.load(Acquire) {
            number if number == mine => return,
            number => _ = called.wait(number, None),
        }
    }
}

fn call_next(called: &Word) {
    called.fetch_add(1, Release);
    called.wake(u32::MAX);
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
            let lock = InTurn { next: last(), may_read: last(), may_write: last() };
            let guard = lock.lock_exclusive();
            thread::scope(|scope| {
                let late = scope.spawn(|| {
                    lock.draw_if_next(&lock.may_write, 0).map(|_| lock.may_write.load(Relaxed))
                });
                while lock.next.load(Relaxed) == 0 {
                    thread::yield_now();
                }
                // SAFETY: the guard belongs to this lock.
                unsafe { lock.unlock_exclusive(guard) };
                assert_eq!(late.join().unwrap(), Some(0), "the try entered before its turn");
            });
        }
    }
}
