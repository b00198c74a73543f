//! The thread that checks the locks for `on_report` or `on_stall`.

use core::sync::atomic::{AtomicU64, Ordering::Relaxed};
use core::time::Duration;
use std::panic::{AssertUnwindSafe, catch_unwind};

use crate::system;

/// Returns the pause between two checks for waits that last for `limit`.
pub(crate) fn period(limit: Duration) -> Duration {
    (limit / 4).clamp(Duration::from_millis(5), Duration::from_secs(1))
}

/// Replaces the watcher. The new one passes the findings of `check` to `handler`, and then pauses
/// for the time that `check` has returned.
pub(crate) fn start<T>(
    mut check: impl FnMut() -> (Vec<T>, Duration) + Send + 'static,
    mut handler: impl FnMut(&T) + Send + 'static,
) {
    static CALLS: AtomicU64 = AtomicU64::new(0);
    // Relaxed, both: the count only tells an earlier thread to end.
    let call = CALLS.fetch_add(1, Relaxed) + 1;
    let is_latest = move || CALLS.load(Relaxed) == call;
    let started = system::spawn("lockset-stall", move || {
        while is_latest() {
            let (findings, pause) = check();
            for finding in findings {
                // The panic hook has shown the panic.
                let _ = catch_unwind(AssertUnwindSafe(|| handler(&finding)));
            }
            system::pause(pause);
        }
    });
    if let Err(error) = started {
        system::say(format_args!("stalls are not reported: {error}"));
    }
}
