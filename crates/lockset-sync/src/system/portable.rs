//! Lets threads sleep on a word without a futex. This module is used on systems that have none,
//! such as macOS before 14.4, and in builds with `--cfg lockset_portable`.
//!
//! A fixed table of condition variables replaces the kernel's queues, and the word's address
//! selects the entry. While threads sleep on two words that share an entry, each wake-up wakes them
//! all. That does no harm, because a woken thread checks its word again.

use core::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use crossbeam_utils::CachePadded;

use crate::Waited;

/// The size of the table: enough entries that a few contended words seldom share an entry.
const ENTRIES: usize = 64;

struct Entry {
    sleepers: Mutex<Sleepers>,
    woken: Condvar,
}

/// The threads that sleep in an entry.
struct Sleepers {
    count: u32,
    /// How many wake-ups no thread has received yet. At most `count`.
    wake_ups: u32,
    /// The address of their word, if they all sleep on the same word.
    word: Option<usize>,
}

static TABLE: [CachePadded<Entry>; ENTRIES] = [const {
    let sleepers = Mutex::new(Sleepers { count: 0, wake_ups: 0, word: None });
    CachePadded::new(Entry { sleepers, woken: Condvar::new() })
}; ENTRIES];

/// Compares the word with `expected` while the entry is locked. A waker (a thread that calls
/// `wake`) locks the entry, too, so no wake-up can come between the comparison and the sleep.
pub(super) fn wait(word: &AtomicU32, expected: u32, deadline: Option<Instant>) -> Waited {
    let address = word.as_ptr().addr();
    let (mut sleepers, woken) = lock_entry(address);
    // Relaxed: a waker changes the word before it locks the entry. If the waker locked the entry
    // before this thread did, the mutex makes the change visible here. Otherwise, the waker wakes
    // this thread.
    if word.load(Ordering::Relaxed) != expected {
        return Waited::Woken;
    }
    let left = deadline.map(|deadline| deadline.saturating_duration_since(Instant::now()));
    if left.is_some_and(|left| left.is_zero()) {
        return Waited::TimedOut;
    }
    sleepers.word = (sleepers.count == 0 || sleepers.word == Some(address)).then_some(address);
    sleepers.count += 1;
    let (mut sleepers, has_timed_out) = match left {
        None => (woken.wait(sleepers).unwrap_or_else(PoisonError::into_inner), false),
        Some(left) => {
            let slept = woken.wait_timeout(sleepers, left).unwrap_or_else(PoisonError::into_inner);
            (slept.0, slept.1.timed_out())
        }
    };
    sleepers.count -= 1;
    // A thread that times out may have consumed the notification of an open wake-up.
    if sleepers.wake_ups > 0 {
        sleepers.wake_ups -= 1;
        return Waited::Woken;
    }
    if has_timed_out { Waited::TimedOut } else { Waited::Woken }
}

pub(super) fn wake(word: *const AtomicU32, count: u32) {
    // A thread holds the entry's lock from its comparison until it falls asleep. So taking the lock
    // here waits until any such thread is asleep. Holding it keeps the sleepers of other words out.
    let (mut sleepers, woken) = lock_entry(word.addr());
    match sleepers.word {
        _ if sleepers.count == 0 => {}
        Some(other) if other != word.addr() => {}
        Some(_) if count == 1 => {
            sleepers.wake_ups = sleepers.count.min(sleepers.wake_ups + 1);
            woken.notify_one();
        }
        _ => {
            sleepers.wake_ups = sleepers.count;
            woken.notify_all();
        }
    }
}

fn lock_entry(address: usize) -> (MutexGuard<'static, Sleepers>, &'static Condvar) {
    let index = address / align_of::<AtomicU32>();
    // Fibonacci hashing, which spreads neighbouring addresses over the table.
    let hash = (index as u64).wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 32;
    let entry = &TABLE[hash as usize % ENTRIES];
    (entry.sleepers.lock().unwrap_or_else(PoisonError::into_inner), &entry.woken)
}
