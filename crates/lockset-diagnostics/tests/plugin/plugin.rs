//! The plug-in that `tests/all/plugins.rs` builds as a `cdylib`, loads and unloads.

use std::time::Duration;

static CALLS: lockset::Mutex<u32> = lockset::Mutex::new(0);

/// Takes a lock, waits for it in vain, and returns the number of calls since it was loaded.
#[unsafe(no_mangle)]
pub extern "C" fn work() -> u32 {
    let mut calls = CALLS.lock();
    *calls += u32::from(CALLS.try_lock_for(Duration::from_micros(1)).is_none());
    *calls
}
