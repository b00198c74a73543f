//! Keeps waits that may have given up, until the watcher takes them.
//!
//! A short wait begins and ends between two snapshots. Without this table, the watcher would miss a
//! stuck lock whose waiters all time out. A row keeps the first wait since the watcher's last
//! visit.
//!
//! # Notes about memory ordering
//!
//! A thread uses a row's wait only while it has made the row `TAKEN`. Taking a row is Acquire, and
//! giving it up is Release. The load before that is Relaxed, because it only saves a write.

use core::cell::UnsafeCell;
use core::sync::atomic::AtomicU8;
use core::sync::atomic::Ordering::{Acquire, Relaxed, Release};

use super::entry::{Contents, now};
use super::pages::{Owner, Seen};
use super::row_of;

/// A copy of a wait that has ended.
pub(crate) struct Ended {
    pub(crate) wait: Seen,
    /// The value of [`now`] at its end.
    pub(crate) at: u64,
}

/// Keeps a wait that has just ended, if its lock's row is empty.
#[cold]
pub(super) fn keep(contents: Contents, owner: Owner) {
    let row = row_of(&TABLE, contents.call.lock);
    row.change(EMPTY, FULL, |wait| *wait = Some((contents, owner, now())));
}

/// Empties the table.
pub(crate) fn take_all() -> Vec<Ended> {
    let waits = TABLE.iter().filter_map(|row| row.change(FULL, EMPTY, Option::take)?);
    waits.map(|(contents, owner, at)| Ended { wait: Seen::new(contents, owner), at }).collect()
}

/// Returns copies of the waits in the table.
pub(super) fn contents() -> impl Iterator<Item = Contents> {
    TABLE.iter().filter_map(|row| row.change(FULL, FULL, |wait| Some(wait.as_ref()?.0))?)
}

const ROWS: usize = 256;

static TABLE: [Row; ROWS] =
    [const { Row { state: AtomicU8::new(EMPTY), wait: UnsafeCell::new(None) } }; ROWS];

struct Row {
    state: AtomicU8,
    wait: UnsafeCell<Kept>,
}

type Kept = Option<(Contents, Owner, u64)>;

// The values of `state`.
const EMPTY: u8 = 0;
const FULL: u8 = 1;
const TAKEN: u8 = 2;

// SAFETY: `change` lets one thread at a time use `wait`, which is plain data.
unsafe impl Sync for Row {}

impl Row {
    /// If the row is in the state `from`, calls `work`, and leaves the row in the state `to`.
    fn change<T>(&self, from: u8, to: u8, work: impl FnOnce(&mut Kept) -> T) -> Option<T> {
        if self.state.load(Relaxed) != from {
            return None;
        }
        self.state.compare_exchange(from, TAKEN, Acquire, Relaxed).ok()?;
        // SAFETY: this thread has taken the row.
        let result = work(unsafe { &mut *self.wait.get() });
        self.state.store(to, Release);
        Some(result)
    }
}
