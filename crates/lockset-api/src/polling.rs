//! A timed wait for locks that have none. The adapters `Polled` of both ladders use it.

use std::thread;
use std::time::Duration;

use crate::Deadline;

/// The pause between two tries. Linux may extend each sleep by 50 µs, so a shorter one gains little.
const INTERVAL: Duration = Duration::from_micros(100);

/// Calls `try_lock` until it returns a guard, or until `deadline` has passed. Tries at least once.
///
/// For [`Deadline::NEVER`], calls `lock` instead, so that the waiter has its place in the queue.
pub fn poll_until<G>(
    deadline: Deadline,
    try_lock: impl Fn() -> Option<G>,
    lock: impl FnOnce() -> G,
) -> Option<G> {
    if deadline == Deadline::NEVER {
        return Some(lock());
    }
    loop {
        let guard = try_lock();
        if guard.is_some() || deadline.has_passed() {
            return guard;
        }
        #[expect(clippy::disallowed_methods, reason = "the lock cannot wake this waiter")]
        thread::sleep(deadline.left(INTERVAL));
    }
}
