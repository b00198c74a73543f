//! Measures how long the machine keeps a thread from running.
//!
//! A lease expires if its holder gets no processor in time. So a failed test prints the longest
//! stall, which helps to tell a bug from an overloaded machine. The test fails in both cases.

use std::panic::resume_unwind;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::thread;
use std::time::{Duration, Instant};

/// The watching thread wakes at this interval: short compared with a lease, and too rarely to
/// disturb a test.
const INTERVAL: Duration = Duration::from_millis(10);

/// Runs `work`, and returns its result and the longest stall meanwhile. A stall is the time by
/// which a sleeping thread wakes up too late.
pub(crate) fn watch<T>(work: impl FnOnce() -> T) -> (T, Duration) {
    let (working, ended) = channel::<()>();
    let watcher = thread::spawn(move || {
        let mut longest = Duration::ZERO;
        let mut awake = Instant::now();
        loop {
            let woken = ended.recv_timeout(INTERVAL);
            let now = Instant::now();
            longest = longest.max((now - awake).saturating_sub(INTERVAL));
            awake = now;
            if woken != Err(RecvTimeoutError::Timeout) {
                return longest;
            }
        }
    });
    let result = work();
    drop(working);
    (result, watcher.join().unwrap_or_else(|panic| resume_unwind(panic)))
}

/// Returns the sentence that follows a failure.
pub(crate) fn describe(longest: Duration) -> String {
    format!("The longest stall of this machine meanwhile: {} ms", longest.as_millis())
}
