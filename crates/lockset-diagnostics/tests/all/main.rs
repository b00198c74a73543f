//! Tests the feature `diagnostics` through the locks, as programs use it.

mod anywhere;
mod child;
mod hangs;
mod lines;
mod news;
mod plugins;
mod profiles;
mod read_mostly;
mod reports;
mod settings;
mod short_lived;
mod stacks;
mod torn;

use std::ptr;
use std::thread;
use std::time::{Duration, Instant};

use lockset::diagnostics::{LockState, snapshot};

/// A limit against hangs, and a timeout that no test reaches.
const LONG: Duration = Duration::from_secs(120);

/// Returns what a snapshot says about `lock`. Other tests use other locks meanwhile.
fn state_of<L>(lock: &L) -> Option<LockState> {
    let start = ptr::from_ref(lock).addr();
    let mut locks = snapshot().locks;
    locks.retain(|state| (start..start + size_of::<L>()).contains(&state.id.address));
    assert!(locks.len() <= 1, "one lock appears as several: {locks:?}");
    locks.pop()
}

fn until_waiters<L>(lock: &L, count: usize) -> LockState {
    until(|| state_of(lock).filter(|state| state.waiters.len() == count))
}

#[track_caller]
fn until<T>(mut found: impl FnMut() -> Option<T>) -> T {
    let end = Instant::now() + LONG;
    loop {
        if let Some(value) = found() {
            return value;
        }
        assert!(Instant::now() < end, "it never happened");
        nap(1);
    }
}

/// Repeats `step` on a new thread, until the process ends.
fn forever(step: impl Fn() + Send + 'static) {
    thread::spawn(move || {
        loop {
            step();
        }
    });
}

#[allow(clippy::disallowed_methods, reason = "stands for slow work, or spaces out a poll")]
fn nap(milliseconds: u64) {
    thread::sleep(Duration::from_millis(milliseconds));
}
