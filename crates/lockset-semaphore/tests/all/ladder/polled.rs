//! Runs the conformance suite on each stage inside `Polled`.

use std::sync::Arc;
use std::thread;

use lockset_api::{Deadline, Optional, Permits};
use lockset_conformance::{QueueSubject, suite};
use lockset_semaphore::ladder::{self, Polled, QueuedSemaphore, RawSemaphore};
use lockset_semaphore::{AcquireError, for_each_stage};

use crate::{Any, One};

fn one<S: RawSemaphore>() -> One<Polled<S>> {
    One(Arc::new(Polled::new(1)))
}

impl<S: QueuedSemaphore + 'static> QueueSubject for One<Polled<S>> {
    fn waiting(&self) -> usize {
        self.0.waiting()
    }
}

macro_rules! check_each {
    ($($name:ident: $Stage:ident),*) => {$(
        mod $name {
            use super::*;

            suite!(one_permit: one::<ladder::$Stage>() => lock);
            suite!(any_number: Any(Polled::<ladder::$Stage>::new) => permits);
        }
    )*};
}

for_each_stage!(check_each);

suite!(order_of_fifo_queue: one::<ladder::FifoQueue>() => fifo);
suite!(order_of_giving_up: one::<ladder::GivingUp>() => fifo);
suite!(order_of_wakers: one::<ladder::Wakers>() => fifo);

#[test]
fn a_request_for_more_than_the_total_fails() {
    let semaphore = Polled::<ladder::FifoQueue>::new(3);
    // With 64 bits, the second number would become 0 as a `u32`.
    for asked in [4, usize::MAX / 2 + 1] {
        let refused = Some(AcquireError::TooMany { asked, limit: 3 });
        assert_eq!(semaphore.try_acquire(asked).optional().err(), refused);
        assert_eq!(semaphore.acquire(asked).err(), refused);
        assert_eq!(semaphore.acquire_until(asked, Deadline::NEVER).optional().err(), refused);
    }
}

#[test]
fn a_request_for_no_permit_does_not_wait() {
    let semaphore = Polled::<ladder::FifoQueue>::new(1);
    thread::scope(|scope| {
        let _held = semaphore.acquire(1).unwrap();
        scope.spawn(|| drop(semaphore.acquire(1).unwrap()));
        while semaphore.waiting() == 0 {
            thread::yield_now();
        }
        assert!(semaphore.try_acquire(0).optional().unwrap().is_some());
        assert!(semaphore.acquire_until(0, Deadline::NEVER).optional().unwrap().is_some());
        assert_eq!(semaphore.acquire(0).unwrap().count(), 0);
        assert_eq!(semaphore.waiting(), 1);
    });
}

#[test]
#[should_panic = "at most 2^31 - 1 permits"]
fn a_total_that_a_stage_cannot_count_is_refused() {
    let _ = Polled::<ladder::CountFutex>::new(1 << 31);
}
