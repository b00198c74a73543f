//! Waits for events that send no notification.

#![allow(clippy::disallowed_methods, reason = "these events send no notification")]

use std::thread;
use std::time::{Duration, Instant};

/// Waits until `happened` returns true.
///
/// Use this only for events that send no notification, such as the end of another process. For an
/// event within this process, wait for its notification instead.
///
/// Never sleep in a test instead: a test that sleeps "to make sure" is slow on a fast machine and
/// fails on a slow one.
///
/// # Panics
///
/// If `happened` still returns false after 30 seconds. The message contains `what`.
#[track_caller]
pub fn eventually(what: &str, happened: impl FnMut() -> bool) {
    assert!(poll(happened), "did not happen within {LONGEST_WAIT:?}: {what}");
}

/// Waits until `happened` returns true. Returns false after 30 seconds.
pub(crate) fn poll(happened: impl FnMut() -> bool) -> bool {
    poll_for(LONGEST_WAIT, happened)
}

/// Waits until `happened` returns true. Returns false after `limit`.
pub(crate) fn poll_for(limit: Duration, mut happened: impl FnMut() -> bool) -> bool {
    let deadline = Instant::now() + limit;
    loop {
        if happened() {
            return true;
        }
        if Instant::now() >= deadline {
            return false;
        }
        thread::sleep(INTERVAL);
    }
}

/// The time limit of [`poll`]: only a real failure takes this long, even on a busy machine.
const LONGEST_WAIT: Duration = Duration::from_secs(30);

/// The pause between two checks of [`poll`]: short compared with the start of a server, long
/// compared with the cost of one check.
const INTERVAL: Duration = Duration::from_millis(5);
