//! Lets the threads of a model sleep and wake as `WaitOnAddress` does, on Windows and under Wine.
//!
//! The system lists a thread before it compares the word, and the thread stays listed until it runs
//! again. Only a single wake-up takes its thread off the list. So a single wake-up may be *wasted*:
//! it may go to a thread that has seen the word change, has timed out, or was woken together with
//! all others. The system also has no masks, moves no sleepers, and reports no wake-ups.

use core::sync::atomic::Ordering::Relaxed;
use std::sync::Arc;

use super::{Clock, Entry, Futex, IS_WINDOWS, Sleeper};
use crate::Waited;

/// Makes the threads of this model sleep and wake as on Windows, which may waste a wake-up. A model
/// calls this before it starts a thread.
pub fn imitate_windows() {
    IS_WINDOWS.set(true);
}

/// Lists the thread, and sleeps if the word had the expected value.
#[expect(clippy::fn_params_excessive_bools, reason = "not a public function")]
pub(super) fn sleep(futex: &Futex, is_expected: bool, clock: Option<&Clock>) -> Waited {
    let sleeper = Arc::new(Sleeper::new());
    if !is_expected {
        let _ = sleeper.ended.set(Waited::Woken);
    } else if clock.is_some_and(|clock| !clock.admit(&sleeper)) {
        let _ = sleeper.ended.set(Waited::TimedOut);
    }
    let entry = Entry { sleeper: Arc::clone(&sleeper), mask: u32::MAX, is_timed: clock.is_some() };
    futex.sleepers.queue.lock().unwrap().push_back(entry);
    let waited = sleeper.sleep();

    // Relaxed: this only makes leaving the list a step of its own.
    futex.atomic.fetch_or(0, Relaxed);
    let mut queue = futex.sleepers.queue.lock().unwrap();
    let Some(place) = queue.iter().position(|entry| Arc::ptr_eq(&entry.sleeper, &sleeper)) else {
        // As in `system/windows.rs`, a thread that has consumed a wake-up reports no timeout.
        return Waited::Woken;
    };
    queue.remove(place);
    waited
}

/// Wakes the first thread of the list if `count` is 1, and otherwise all of them.
pub(super) fn wake(futex: &Futex, count: u32) {
    let mut queue = futex.sleepers.queue.lock().unwrap();
    let woken: Vec<_> = match count {
        1 => queue.pop_front().map(|entry| entry.sleeper).into_iter().collect(),
        _ => queue.iter().map(|entry| Arc::clone(&entry.sleeper)).collect(),
    };
    drop(queue);
    woken.iter().for_each(|sleeper| _ = sleeper.end(Waited::Woken));
}
