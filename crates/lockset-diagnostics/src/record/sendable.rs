//! Keeps the records of held mutexes whose guard may move, but has no room for a record.
//!
//! # Notes about memory ordering
//!
//! Only the holder of a mutex uses that mutex's row. Giving up a row is Release, and claiming it
//! is Acquire. The other accesses are Relaxed, because the move of the guard orders them.

use core::mem::ManuallyDrop;
use core::ptr::{self, NonNull};
use core::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use core::sync::atomic::{AtomicPtr, AtomicUsize};

use super::entry::{Call, Entry, Site};
use super::{Record, pages, row_of};

/// Records that a mutex is held, by a guard that any thread may drop.
pub fn hold_sendable(call: Call) {
    // An earlier mutex at this address may have leaked its guard.
    release_sendable(call.lock);
    let claim = |row: &&Row| row.lock.compare_exchange(0, call.lock, Acquire, Relaxed).is_ok();
    let Some(row) = bucket(call.lock).iter().find(claim) else { return pages::count_unrecorded() };
    match ManuallyDrop::new(Record::hold(call, 1, None)).0 {
        Some(entry) => row.entry.store(entry.as_ptr(), Relaxed),
        None => row.lock.store(0, Release),
    }
}

/// Undoes [`hold_sendable`], and returns where the mutex was taken.
pub fn release_sendable(lock: usize) -> Option<Site> {
    let row = bucket(lock).iter().find(|row| row.lock.load(Relaxed) == lock)?;
    let record = Record(NonNull::new(row.entry.swap(ptr::null_mut(), Relaxed)));
    row.lock.store(0, Release);
    record.entry()?.site.get()
}

struct Row {
    /// The address of the mutex, or 0.
    lock: AtomicUsize,
    entry: AtomicPtr<Entry>,
}

const BUCKETS: usize = 1024;
const ROWS: usize = 8;

fn bucket(lock: usize) -> &'static [Row; ROWS] {
    const fn free() -> Row {
        Row { lock: AtomicUsize::new(0), entry: AtomicPtr::new(ptr::null_mut()) }
    }
    static TABLE: [[Row; ROWS]; BUCKETS] = [const { [const { free() }; ROWS] }; BUCKETS];
    row_of(&TABLE, lock)
}
