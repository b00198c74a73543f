//! Stage 11, **bounded bypass**: overtaking with a limit.
//!
//! *The flaw of stage 10*: a woken sleeper competes with threads that are awake already, and may
//! lose forever. Handing the lock to the first sleeper each time would be fair, but slow, because
//! the lock is idle while that thread wakes up. So this stage combines the two approaches: other
//! threads may overtake the first sleeper `BYPASSES` times, and then the next unlock hands the lock
//! to that sleeper. The sleepers are in the table of [stage 10](super::parking_table). That table
//! consists of *buckets*. Each bucket is a list of sleepers with its own lock.
//!
//! | | |
//! |---|---|
//! | states | the bits `LOCKED` and `PARKED`; the table also counts how often the first sleeper was overtaken |
//! | read-modify-writes for one uncontended lock and unlock | 2 |
//! | cache lines that move in a hand-over | the lines of the lock, of the bucket, of the sleeper, and of the kernel's data |
//! | overtaking | the sleeper at place n of the queue is overtaken by at most n × `BYPASSES` newcomers |
//! | if the owner is preempted | the waiters sleep; a thread that is preempted with a bucket locked delays the other users of that bucket |
//! | size | 4 bytes, of which two bits are used |
//!
//! Invariants:
//! 1. A thread that has locked the bucket finds `PARKED` set if and only if the bucket has an entry
//!    for this lock.
//! 2. An entry stays in the table until its thread has the lock. A thread that is woken but loses
//!    the race keeps its place.
//! 3. If an unlock hands the lock over, `LOCKED` stays set until the next owner unlocks.
//!
//! By invariant 1, every unlock goes through the table as long as a thread sleeps, so the table
//! counts exactly how often the first sleeper was overtaken.
//!
//! # Notes about memory ordering
//!
//! The lock's one happens-before edge is from the Release in `unlock` to the Acquire exchange of
//! the next owner. The Release is either the exchange of the fast path, or the store that `unlock`
//! makes with the bucket locked. After a hand-over, the next owner makes no Acquire exchange. Then
//! the bucket's lock orders memory: the old owner removes the new owner's entry with the bucket
//! locked, and the new owner locks the bucket afterwards. Setting and clearing `PARKED` is Relaxed,
//! and ordered by the bucket's lock as well.
//!
//! # Source
//!
//! The idea of counting how often a waiter was overtaken comes from M. Burrows's C library nsync.
//! There, a waiter that was woken 30 times in vain sets a bit that keeps newcomers out. WebKit and
//! parking_lot use a clock to decide when to hand the lock over. Counting needs no clock.
//!
//! ```
//! let counter = lockset::lock_api::Mutex::<lockset::mutex::ladder::BoundedBypass, _>::new(0);
//! *counter.lock() += 1;
//! assert_eq!(*counter.lock(), 1);
//! ```

use core::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::sync::Arc;

use lock_api::{GuardNoSend, RawMutex};

use super::parking_table::{Bucket, Entry, lock_bucket};
use crate::sync::{Parker, SPINS, Word, spin_hint};

const LOCKED: u32 = 1;
const PARKED: u32 = 2;

/// A lock whose first sleeper is overtaken at most `BYPASSES` times.
///
/// If `BYPASSES` is 8, at most one unlock in nine hands the lock over. After such a hand-over, the
/// lock is idle until the sleeper runs. If `BYPASSES` is 0, every unlock hands the lock over as
/// long as a thread sleeps.
#[derive(Debug)]
pub struct BoundedBypass<const BYPASSES: u32 = 8> {
    word: Word,
}

// SAFETY: A thread gets a guard in only two cases: its exchange has set `LOCKED`, or `unlock` has
// removed its entry from the table and left `LOCKED` set. Only `unlock`, which consumes the guard,
// clears `LOCKED` or hands the lock over. The notes above explain the orderings. The table
// identifies a lock by its address, but only while a waiter borrows the lock, so that the lock
// cannot move.
unsafe impl<const BYPASSES: u32> RawMutex for BoundedBypass<BYPASSES> {
    const INIT: Self = Self { word: Word::new(0) };

    type Guard = GuardNoSend;

    #[inline]
    fn lock(&self) -> GuardNoSend {
        if self.word.compare_exchange_weak(0, LOCKED, Acquire, Relaxed).is_err() {
            self.lock_contended();
        }
        GuardNoSend::new()
    }

    #[inline]
    fn try_lock(&self) -> Option<GuardNoSend> {
        self.take(self.word.load(Relaxed)).then(GuardNoSend::new)
    }

    // SAFETY: the caller holds the lock, so no other thread clears `LOCKED`.
    #[inline]
    unsafe fn unlock(&self, _guard: GuardNoSend) {
        if self.word.compare_exchange(LOCKED, 0, Release, Relaxed).is_err() {
            self.unlock_contended();
        }
    }

    fn is_locked(&self) -> bool {
        self.word.load(Relaxed) & LOCKED != 0
    }
}

impl<const BYPASSES: u32> BoundedBypass<BYPASSES> {
    /// Returns whether any thread is in the queue of sleepers. The answer may be outdated at once,
    /// so it is for tests only.
    pub fn has_sleepers(&self) -> bool {
        self.word.load(Relaxed) & PARKED != 0
    }

    /// Takes the lock if `seen` shows a free lock, and the word still equals `seen`.
    #[inline]
    fn take(&self, seen: u32) -> bool {
        let free = seen & LOCKED == 0;
        free && self.word.compare_exchange(seen, seen | LOCKED, Acquire, Relaxed).is_ok()
    }

    #[cold]
    fn lock_contended(&self) {
        for _ in SPINS {
            if self.take(self.word.load(Relaxed)) {
                return;
            }
            spin_hint();
        }
        let Some(mut parker) = self.enqueue() else { return };
        loop {
            parker.park(None);
            let mut bucket = lock_bucket(&self.word);
            let Some(entry) = bucket.first(&self.word).filter(|entry| entry.is_of(&parker)) else {
                return; // `unlock` has handed the lock to this thread.
            };
            if self.take(self.word.load(Relaxed)) {
                self.leave(&mut bucket);
                return;
            }
            parker = Arc::new(Parker::new());
            entry.parker = Arc::clone(&parker);
        }
    }

    /// Appends this thread to the queue. If the lock has become free, takes the lock instead and
    /// returns `None`.
    fn enqueue(&self) -> Option<Arc<Parker>> {
        let mut bucket = lock_bucket(&self.word);
        loop {
            let seen = self.word.load(Relaxed);
            if self.take(seen) {
                return None;
            }
            let parked = LOCKED | PARKED;
            if seen == parked
                || self.word.compare_exchange(LOCKED, parked, Relaxed, Relaxed).is_ok()
            {
                let parker = Arc::new(Parker::new());
                bucket.entries.push_back(Entry::new(&self.word, &parker));
                return Some(parker);
            }
        }
    }

    /// Removes the first entry from the queue, because its thread has the lock or is about to get
    /// it.
    fn leave(&self, bucket: &mut Bucket) -> Option<Entry> {
        let first = bucket.remove_first(&self.word);
        if bucket.first(&self.word).is_none() {
            self.word.fetch_and(!PARKED, Relaxed);
        }
        first
    }

    #[cold]
    fn unlock_contended(&self) {
        let mut bucket = lock_bucket(&self.word);
        let first = bucket.first(&self.word);
        let woken = match first {
            Some(entry) if entry.overtaken < BYPASSES => {
                entry.overtaken += 1;
                let parker = Arc::clone(&entry.parker);
                self.word.store(PARKED, Release);
                Some(parker)
            }
            _ => self.leave(&mut bucket).map(|entry| entry.parker),
        };
        drop(bucket);
        if let Some(parker) = woken {
            parker.unpark();
        }
    }
}
