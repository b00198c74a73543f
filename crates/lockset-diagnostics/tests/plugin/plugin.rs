//! The plug-in that `tests/all/plugins.rs` builds as a `cdylib`, loads and unloads.

use std::time::Duration;

use lockset::ReadMostlyLock;

static CALLS: lockset::Mutex<u32> = lockset::Mutex::new(0);

/// Takes a lock, waits for it in vain, and returns the number of calls since it was loaded.
#[unsafe(no_mangle)]
pub extern "C" fn work() -> u32 {
    let mut calls = CALLS.lock();
    *calls += u32::from(CALLS.try_lock_for(Duration::from_micros(1)).is_none());
    *calls
}

/// Becomes a frequent reader of the host's lock, and calls `inside` while it reads.
#[unsafe(no_mangle)]
pub extern "C" fn read_often(lock: &ReadMostlyLock<u32>, inside: extern "C" fn()) {
    (0..20).for_each(|_| drop(lock.read()));
    let _reader = lock.read();
    inside();
}

/// Returns whether it could write to the host's lock.
#[unsafe(no_mangle)]
pub extern "C" fn can_write(lock: &ReadMostlyLock<u32>) -> bool {
    lock.try_write().is_some()
}
