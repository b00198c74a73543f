//! Tests that are small enough for Miri, and use no call that it lacks. The nightly workflow runs
//! them there.

use std::task::{Context, Poll, Waker};
use std::thread;
use std::time::Duration;

use lockset_semaphore::lockset_api::block_on;
use lockset_semaphore::{Optional, Semaphore, tasks};

const MOMENT: Duration = Duration::from_millis(10);

#[test]
fn a_thread_and_a_task_time_out() {
    let semaphore = Semaphore::new(1);
    let held = semaphore.acquire(1).unwrap();
    thread::scope(|scope| {
        scope.spawn(|| {
            assert!(semaphore.acquire_until(1, MOMENT.into()).optional().unwrap().is_none())
        });
        // Under Miri, the timer's thread may end between the two waits.
        for _ in 0..2 {
            assert!(
                block_on(semaphore.acquire_until_async(1, MOMENT.into()))
                    .optional()
                    .unwrap()
                    .is_none()
            );
        }
    });
    drop(held);
    assert_eq!(semaphore.available(), 1);
}

#[test]
fn a_future_leaves_each_place_of_the_queue() {
    let context = &mut Context::from_waker(Waker::noop());
    for place in 0..3 {
        let semaphore = Semaphore::new(1);
        let held = semaphore.acquire(1).unwrap();
        let mut waiters: Vec<_> = (0..3).map(|_| Box::pin(semaphore.acquire_async(1))).collect();
        for waiter in &mut waiters {
            assert!(waiter.as_mut().poll(context).is_pending());
        }
        drop(waiters.remove(place));
        drop(held);
        for waiter in &mut waiters {
            assert!(matches!(waiter.as_mut().poll(context), Poll::Ready(Ok(_))));
        }
    }
}

#[test]
fn threads_and_tasks_take_turns() {
    let count = tasks::Mutex::new(0);
    let add_one = |count: &mut u32| {
        let seen = *count;
        thread::yield_now();
        *count = seen + 1;
    };
    thread::scope(|scope| {
        for _ in 0..2 {
            scope.spawn(|| add_one(&mut count.blocking_lock()));
            scope.spawn(|| add_one(&mut block_on(count.lock())));
        }
    });
    assert_eq!(count.into_inner(), 4);
}
