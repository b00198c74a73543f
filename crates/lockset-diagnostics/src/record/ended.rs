//! Keeps waits that may have given up, until the watcher takes them.
//!
//! A short wait begins and ends between two snapshots. Without this table, the watcher would miss a
//! stuck lock whose waiters all time out. For each lock and mode, a row keeps the first wait since
//! the watcher's last visit. Each visit changes the rows that a lock may use, so that no lock keeps
//! losing to the same others.
//!
//! # Notes about memory ordering
//!
//! A thread uses a row's wait only while it has made the row `TAKEN`. Taking a row is Acquire, and
//! giving it up is Release. The other accesses are Relaxed, because they only choose a row.

use core::cell::UnsafeCell;
use core::sync::atomic::AtomicUsize;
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

/// Keeps a wait that has just ended, unless the table has one like it or has no room.
#[cold]
pub(super) fn keep(contents: Contents, owner: Owner) {
    // A lock has at least four bytes, so this tells all locks and modes apart.
    let key = contents.call.lock + contents.call.mode as usize;
    let visits = VISITS.load(Relaxed);
    let store = |wait: &mut Kept| *wait = Some((contents, owner, now()));
    for attempt in 0..ATTEMPTS {
        // Each odd factor gives another hash of the key.
        let factor = visits.wrapping_add(attempt).wrapping_mul(2) | 1;
        let row = row_of(&TABLE, key.wrapping_mul(factor));
        if row.state() == key || row.change(EMPTY, key, store).is_some() {
            return;
        }
    }
}

/// Empties the table.
pub(crate) fn take_all() -> Vec<Ended> {
    VISITS.fetch_add(ATTEMPTS, Relaxed);
    let waits = full_rows().filter_map(|(row, key)| row.change(key, EMPTY, Option::take)?);
    waits.map(|(contents, owner, at)| Ended { wait: Seen::new(contents, owner), at }).collect()
}

/// Returns copies of the waits in the table.
pub(super) fn contents() -> impl Iterator<Item = Contents> {
    full_rows().filter_map(|(row, key)| row.change(key, key, |wait| Some(wait.as_ref()?.0))?)
}

fn full_rows() -> impl Iterator<Item = (&'static Row, usize)> {
    TABLE.iter().map(|row| (row, row.state())).filter(|(_, state)| !matches!(*state, EMPTY | TAKEN))
}

const ROWS: usize = 1_024;
/// A wait tries this many rows.
const ATTEMPTS: usize = 8;

static VISITS: AtomicUsize = AtomicUsize::new(0);
static TABLE: [Row; ROWS] =
    [const { Row { state: AtomicUsize::new(EMPTY), wait: UnsafeCell::new(None) } }; ROWS];

struct Row {
    state: AtomicUsize,
    wait: UnsafeCell<Kept>,
}

type Kept = Option<(Contents, Owner, u64)>;

// Any other value of `state` is the key of the row's wait.
const EMPTY: usize = 0;
const TAKEN: usize = 1;

// SAFETY: `change` lets one thread at a time use `wait`, which is plain data.
unsafe impl Sync for Row {}

impl Row {
    fn state(&self) -> usize {
        self.state.load(Relaxed)
    }

    /// If the row is in the state `from`, calls `work`, and leaves the row in the state `to`.
    fn change<T>(&self, from: usize, to: usize, work: impl FnOnce(&mut Kept) -> T) -> Option<T> {
        if self.state() != from {
            return None;
        }
        self.state.compare_exchange(from, TAKEN, Acquire, Relaxed).ok()?;
        // SAFETY: this thread has taken the row.
        let result = work(unsafe { &mut *self.wait.get() });
        self.state.store(to, Release);
        Some(result)
    }
}
