//! Stage 10, **parking table**: as in stage 7, the program keeps track of the sleeping waiters, but
//! it uses one table for all locks.
//!
//! *The flaw of stage 9*: the kernel keeps the list of sleepers, so `unlock` cannot see whether the
//! list is empty. A woken thread must assume that another thread still sleeps. So after the last
//! sleeper has got the lock, that thread's unlock makes a useless system call.
//! (`mutants/forgotten-waiter.patch` assumes that no thread is left, which is a bug.) Here the
//! program has one table for all its locks, just as the kernel has one table for all futexes. The
//! lock's address selects a *bucket* of the table: a list of sleepers, which is protected by its
//! own lock. Stage 7 needs space for a list in every lock. Here a lock needs two bits, on any
//! system. And since `unlock` sees the list, it can choose which thread to wake. [Stage
//! 11](super::bounded_bypass) makes use of that.
//!
//! | | |
//! |---|---|
//! | states | two bits, `LOCKED` and `PARKED`; each can be set or clear |
//! | read-modify-writes for one uncontended lock and unlock | 2 |
//! | cache lines that move in a hand-over | the lines of the lock, the bucket, the sleeper and the kernel |
//! | overtaking | without limit |
//! | owner preempted | the waiters sleep; a thread that has a bucket locked delays others |
//! | size | 4 bytes, of which two bits are used |
//!
//! Invariant: a lock with an entry in the table has `PARKED` set. A waiter first sets the bit. Then
//! it locks the bucket, and goes to sleep only if the lock is still held and the bit is still set.
//!
//! # Notes about memory ordering
//!
//! The lock's one happens-before edge is from the Release in `unlock` to the Acquire exchange of
//! the next owner. The Release is either the exchange on the fast path, or the store that `unlock`
//! makes while the bucket is locked. `PARKED` is set by a Relaxed exchange: the bit carries no
//! data. A waiter's last check before it sleeps is ordered by the bucket's lock.
//!
//! # Source
//!
//! F. Pizlo, *Locking in WebKit* (2016), which follows `futex`; in Rust, A. d'Antras's parking_lot.
//! Both have more features than this stage: tables that grow, timeouts, and an occasional fair
//! unlock.
//!
//! ```
//! let counter = lockset::lock_api::Mutex::<lockset::mutex::ladder::ParkingTable, _>::new(0);
//! *counter.lock() += 1;
//! assert_eq!(*counter.lock(), 1);
//! ```

use core::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::collections::VecDeque;
use std::sync::Arc;

use lock_api::{GuardNoSend, MutexGuard, RawMutex};

use super::ThreeState;
use crate::sync::{BUCKETS, Parker, SPINS, Word, global, spin_hint};

const LOCKED: u32 = 1;
const PARKED: u32 = 2;

/// A lock whose waiters sleep in a table that all such locks share.
#[derive(Debug)]
pub struct ParkingTable {
    word: Word,
}

// SAFETY: A `Guard` is returned only after an exchange that set `LOCKED`. Only `unlock` clears
// `LOCKED`, and `unlock` consumes that `Guard`. The orderings are those of the notes above. The
// table identifies a lock by its address. The address is in the table only while a waiter borrows
// the lock, so the lock cannot move meanwhile.
unsafe impl RawMutex for ParkingTable {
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

impl ParkingTable {
    /// Takes the lock if `seen`, an earlier value of the word, shows a free lock. Fails if the word
    /// has changed since.
    #[inline]
    fn take(&self, seen: u32) -> bool {
        let free = seen & LOCKED == 0;
        free && self.word.compare_exchange(seen, seen | LOCKED, Acquire, Relaxed).is_ok()
    }

    #[cold]
    fn lock_contended(&self) {
        let mut spins = SPINS;
        loop {
            let seen = self.word.load(Relaxed);
            if self.take(seen) {
                return;
            }
            if seen == LOCKED && spins.next().is_some() {
                spin_hint();
            } else if seen & LOCKED != 0 && self.announce(seen) {
                self.park();
            }
        }
    }

    /// Sets `PARKED`, which makes the owner's unlock use the table. Returns `false` if it could not
    /// set the bit, because the word has changed.
    fn announce(&self, seen: u32) -> bool {
        seen & PARKED != 0
            || self.word.compare_exchange(LOCKED, LOCKED | PARKED, Relaxed, Relaxed).is_ok()
    }

    fn park(&self) {
        let mut bucket = lock_bucket(&self.word);
        if self.word.load(Relaxed) != LOCKED | PARKED {
            return;
        }
        let parker = Arc::new(Parker::new());
        bucket.entries.push_back(Entry::new(&self.word, &parker));
        drop(bucket);
        parker.park(None);
    }

    /// Unlocks, and wakes the first sleeper. The bucket is unlocked before the wake-up, so that no
    /// thread has to wait for the bucket during the system call.
    #[cold]
    fn unlock_contended(&self) {
        let mut bucket = lock_bucket(&self.word);
        let first = bucket.remove_first(&self.word);
        let others = bucket.first(&self.word).is_some();
        // While the word is `LOCKED | PARKED`, only the owner changes it, so a store is enough.
        self.word.store(if others { PARKED } else { 0 }, Release);
        drop(bucket);
        if let Some(entry) = first {
            entry.parker.unpark();
        }
    }
}

// The table of sleepers. Stage 11 uses the same table.
global!(
    static TABLE: [lock_api::Mutex<ThreeState, Bucket>; BUCKETS] =
        [const { lock_api::Mutex::new(Bucket { entries: VecDeque::new() }) }; BUCKETS]
);

/// Locks the bucket that the address of `word` selects. `word` is the state of a lock.
pub(super) fn lock_bucket(word: &Word) -> MutexGuard<'static, ThreeState, Bucket> {
    // Fibonacci hashing: the product's upper half depends on all bits in the address's lower half.
    let hash = (address(word) as u64).wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 32;
    TABLE[hash as usize % BUCKETS].lock()
}

/// The threads that sleep on the locks of one bucket, in order of arrival.
///
/// Aligned so that no two buckets share a cache line.
#[derive(Debug)]
#[repr(align(128))]
pub(super) struct Bucket {
    pub(super) entries: VecDeque<Entry>,
}

impl Bucket {
    pub(super) fn first(&mut self, word: &Word) -> Option<&mut Entry> {
        self.entries.iter_mut().find(|entry| entry.address == address(word))
    }

    pub(super) fn remove_first(&mut self, word: &Word) -> Option<Entry> {
        let at = self.entries.iter().position(|entry| entry.address == address(word))?;
        self.entries.remove(at)
    }
}

/// One sleeper.
#[derive(Debug)]
pub(super) struct Entry {
    address: usize,
    pub(super) parker: Arc<Parker>,
    /// For stage 11: how many unlocks have let other threads compete for the lock since this entry
    /// became the first of its queue.
    pub(super) overtaken: u32,
}

impl Entry {
    pub(super) fn new(word: &Word, parker: &Arc<Parker>) -> Self {
        Self { address: address(word), parker: Arc::clone(parker), overtaken: 0 }
    }

    pub(super) fn is_of(&self, parker: &Arc<Parker>) -> bool {
        Arc::ptr_eq(&self.parker, parker)
    }
}

fn address(word: &Word) -> usize {
    (&raw const *word).addr()
}
