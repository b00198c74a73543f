//! Lets the waiters of a lock line up in the order in which they came, although each first captures
//! a stack.
//!
//! A capture may block on std's lock for stacks or in the allocator, and neither keeps the order.
//! So a waiter draws a ticket before its capture, and afterwards waits for the earlier tickets.
//!
//! # Notes about memory ordering
//!
//! All accesses are Relaxed, because the tickets guard no data.

use core::sync::atomic::{AtomicU32, Ordering::Relaxed};
use core::time::Duration;
use std::thread;
use std::time::Instant;

use crate::record::row_of;
use crate::system;

/// Waiters that came within this time of each other have no certain order anyway.
const CLOSE: Duration = Duration::from_millis(1);

/// Locks that share a row share their tickets.
static TABLE: [Row; 256] = [const { Row { drawn: AtomicU32::new(0), done: AtomicU32::new(0) } }; _];

struct Row {
    drawn: AtomicU32,
    done: AtomicU32,
}

/// Runs `capture`, and returns after all earlier calls for `lock`.
pub(super) fn in_order<T>(lock: usize, capture: impl FnOnce() -> T) -> T {
    let row = row_of(&TABLE, lock);
    let began = Instant::now();
    let ticket = row.drawn.fetch_add(1, Relaxed);
    let is_next = || row.done.load(Relaxed) == ticket;
    let has_predecessor = !is_next();
    let result = capture();
    while !is_next() {
        if began.elapsed() < CLOSE { thread::yield_now() } else { system::pause(CLOSE / 10) }
    }
    if has_predecessor && began.elapsed() >= CLOSE {
        // The predecessor has only just returned, and still has to line up.
        system::pause(CLOSE / 10);
    }
    row.done.fetch_add(1, Relaxed);
    result
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;
    use crate::record::Call;
    use crate::{Kind, Mode, stacks};

    #[test]
    fn a_capture_takes_its_turn() {
        let site = core::panic::Location::caller();
        let call = Call { lock: 16, kind: Kind::Mutex, mode: Mode::Exclusive, site };
        let done = || row_of(&TABLE, call.lock).done.load(Relaxed);
        let before = done();
        stacks::capture(call, None);
        assert_eq!(done(), before + 1);
    }

    #[test]
    fn no_waiter_overtakes_a_capture_that_blocks() {
        let (send, events) = mpsc::channel();
        thread::scope(|scope| {
            let capture = || {
                for _ in 0..20 {
                    scope.spawn(|| {
                        in_order(8, || send.send("captured")).unwrap();
                        send.send("returned").unwrap();
                    });
                    assert_eq!(events.recv(), Ok("captured"));
                }
            };
            in_order(8, capture);
        });
        assert_eq!(events.try_iter().collect::<Vec<_>>(), ["returned"; 20]);
    }
}
