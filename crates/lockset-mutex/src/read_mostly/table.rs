//! The table in which the frequent readers of all `ReadMostlyLock`s show themselves.
//!
//! Each thread has a row, and each lock uses one column. So a reader writes only to its own row,
//! and a writer finds the readers of its lock in one column.
//!
//! # Notes about memory ordering
//!
//! Every change of a slot is a read-modify-write, and so is a writer's first look at it. So these
//! operations have one order, and each sees the one before it:
//!
//! - If a reader enters first, the writer finds it. The reader leaves with Release and the writer
//!   looks with Acquire, so the read happens before the write.
//! - If the writer looks first, it does so with Release, and the reader enters with Acquire. So the
//!   reader sees that the writer has taken the lock.
//! - A reader that leaves sees whether the writer has set `ASLEEP`. So no wake-up is lost.

use core::array;
use core::sync::atomic::Ordering::{AcqRel, Acquire, Relaxed, Release};
use std::time::Instant;

use crate::backoff::Spin;
use crate::policy::NoCounters;
use crate::sync::readers::{AtomicUsize, COLUMNS, ROWS};
use crate::sync::{Bell, has_passed};

/// The slots of all threads. All its bytes are 0 at first.
#[derive(Debug)]
pub(crate) struct Table {
    rows: [Row; ROWS],
    /// The last id that the table has given out. A model checker need not see it.
    last_id: core::sync::atomic::AtomicUsize,
}

/// Some processors fetch cache lines in pairs, so no two rows share 128 bytes.
#[derive(Debug)]
#[repr(align(128))]
struct Row([Slot; COLUMNS]);

/// The place where one thread shows that it reads one lock.
#[derive(Debug)]
pub(super) struct Slot {
    /// `EMPTY`, or the id of the lock that is being read, perhaps with `ASLEEP`.
    lock: AtomicUsize,
    /// The writer of that lock sleeps here.
    bell: Bell,
}

const EMPTY: usize = 0;
/// The writer may be asleep until this read ends.
const ASLEEP: usize = 1;
/// The distance between two ids, which leaves room for `ASLEEP`.
const ID_STEP: usize = 2;

impl Default for Table {
    fn default() -> Self {
        let slot = |_| Slot { lock: AtomicUsize::new(EMPTY), bell: Bell::new() };
        Self { rows: array::from_fn(|_| Row(array::from_fn(slot))), last_id: 0.into() }
    }
}

impl Table {
    /// Returns an id that no other lock gets from this table, or `None` if all are used up.
    pub(super) fn new_id(&self) -> Option<usize> {
        // Relaxed, both: the id only has to be unique.
        let last = self.last_id.try_update(Relaxed, Relaxed, |last| last.checked_add(ID_STEP));
        Some(last.ok()? + ID_STEP)
    }

    #[inline]
    pub(super) fn slot(&self, row: usize, id: usize) -> &Slot {
        &self.rows[row % ROWS].0[id / ID_STEP % COLUMNS]
    }
}

impl Slot {
    /// Puts the id of a lock into the slot. Returns `false` if the slot is taken.
    #[inline]
    pub(super) fn enter(&self, id: usize) -> bool {
        self.lock.compare_exchange(EMPTY, id, Acquire, Relaxed).is_ok()
    }

    /// Empties the slot, and wakes the writer if it sleeps.
    #[inline]
    pub(super) fn leave(&self) {
        if self.lock.swap(EMPTY, Release) & ASLEEP != 0 {
            self.wake_writer();
        }
    }

    #[cold]
    fn wake_writer(&self) {
        self.bell.ring();
    }

    /// Returns whether the slot has a reader of this lock. If not, each thread that enters later
    /// sees what the caller has done so far.
    pub(super) fn check_as_writer(&self, id: usize) -> bool {
        self.lock.fetch_or(0, AcqRel) & !ASLEEP == id
    }

    /// Returns whether the slot has a reader of this lock.
    pub(super) fn has_reader(&self, id: usize) -> bool {
        self.lock.load(Acquire) & !ASLEEP == id
    }

    /// Waits until the reader of this lock has left. Returns `false` if the deadline passes first.
    pub(super) fn wait_for_reader(&self, id: usize, deadline: Option<Instant>) -> bool {
        let mut spin = Spin::LONG;
        while self.has_reader(id) {
            if deadline.is_some_and(has_passed) {
                return false;
            }
            if !spin.pause(&NoCounters) {
                self.sleep(id, deadline);
            }
        }
        true
    }

    /// Sleeps until the reader leaves or the deadline passes. May also return spuriously.
    fn sleep(&self, id: usize, deadline: Option<Instant>) {
        // The bell is read first, so that a ring for the flag below counts as a new one.
        let heard = self.bell.rings();
        // Relaxed, both: the flag publishes no data, and the caller reads the slot again.
        let (Ok(found) | Err(found)) =
            self.lock.compare_exchange(id, id | ASLEEP, Relaxed, Relaxed);
        if found & !ASLEEP == id {
            let _ = self.bell.wait(heard, deadline);
        }
    }
}
