//! Tells since when a semaphore has granted no permit.
//!
//! The holders on record cannot tell that. A permit may come and go between two snapshots, or be
//! forgotten. So the watcher stores the time in the semaphore's row of a table, and each
//! acquisition clears that row. If two semaphores share a row, a stuck one may seem busy, but never
//! the reverse. The first wait for a semaphore clears the row too, because the time in it may be
//! that of an earlier semaphore at the same address.
//!
//! # Notes about memory ordering
//!
//! All accesses are Relaxed, because they guard no data.

use core::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

use super::entry::{Call, now};
use super::row_of;
use crate::Kind;

/// With a hundred busy semaphores, one of them hides a stuck one in less than 1 % of the programs.
const ROWS: usize = 16_384;
const CLEAR: u64 = 0;

static TABLE: [AtomicU64; ROWS] = [const { AtomicU64::new(CLEAR) }; ROWS];

/// The part of a semaphore that tells it from an earlier one at its address.
#[derive(Debug, Default)]
pub struct FirstWait {
    has_begun: AtomicBool,
}

impl FirstWait {
    #[must_use]
    pub const fn new() -> Self {
        Self { has_begun: AtomicBool::new(false) }
    }

    /// Notes that a wait for the lock of `call` is about to be recorded.
    pub fn note(&self, call: Call) {
        if call.kind == Kind::Semaphore && !self.has_begun.load(Relaxed) {
            record_change(call.lock);
            self.has_begun.store(true, Relaxed);
        }
    }
}

/// Records that the holders of a semaphore have changed.
#[inline]
pub(crate) fn record_change(semaphore: usize) {
    let row = row_of(&TABLE, semaphore);
    // A store alone would take the cache line from the other processors each time.
    if row.load(Relaxed) != CLEAR {
        row.store(CLEAR, Relaxed);
    }
}

/// Returns the time of the first call since the semaphore's holders have changed.
pub(crate) fn unchanged_since(semaphore: usize) -> u64 {
    let now = now();
    row_of(&TABLE, semaphore).compare_exchange(CLEAR, now, Relaxed, Relaxed).err().unwrap_or(now)
}
