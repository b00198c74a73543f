//! Waiters give up because their deadline passes or their future is dropped. A waiter that gives up
//! must not take a grant or a wake-up away from another waiter, and must not leave the file locked.
//!
//! The *helper* is a thread that sleeps in the kernel on behalf of waiters that may give up.

use std::task::{Context, Poll, Waker};

use lockset_file::sync::{Outsider, expire_deadlines, join_helpers, refuse_the_helper};
use lockset_file::{Mode, Optional, Options};

use crate::{deadline, dropped, endless, model, start, task, timed, visit};

/// If a waiter is granted the lock while it gives up, the lock goes to the next waiter, or back to
/// the kernel.
#[test]
fn a_grant_during_a_timeout_is_not_lost() {
    model(Some(4), Options::new(), |guarded| {
        let held = guarded.lock.lock().expect("locks");
        let timed = timed(&guarded);
        let clock = loom::thread::spawn(expire_deadlines);
        guarded.add_one();
        drop(held);
        let served = timed.join().unwrap();
        clock.join().unwrap();
        assert_eq!(guarded.number(), 1 + usize::from(served));
    });
}

#[test]
fn a_grant_to_a_dropped_future_is_not_lost() {
    model(None, Options::new(), |guarded| {
        let held = guarded.lock.lock().expect("locks");
        let task = dropped(&guarded);
        guarded.add_one();
        drop(held);
        let served = task.join().unwrap();
        assert_eq!(guarded.number(), 1 + usize::from(served));
    });
}

/// The helper requests the lock on behalf of a task. The request fails, and the task gives up. The
/// next waiter requests the lock from the kernel itself.
#[test]
fn an_error_for_a_dropped_future_does_not_reach_the_next_waiter() {
    model(Some(2), Options::new(), |guarded| {
        let process = Outsider::lock(Mode::Exclusive);
        refuse_the_helper();
        let mut task = Box::pin(guarded.lock.lock_async());
        let polled = task.as_mut().poll(&mut Context::from_waker(Waker::noop()));
        // The task waits, or has already received the helper's error.
        let is_granted = matches!(polled, Poll::Ready(Ok(_)));
        assert!(!is_granted, "the task was granted the lock of another process");
        let next = endless(&guarded, 1);
        loom::thread::yield_now();
        drop(task);
        visit(&guarded, process);
        next.join().unwrap();
        assert_eq!(guarded.number(), 2);
    });
}

/// The helper sleeps in the kernel on behalf of a waiter that gives up.
#[test]
#[ignore = "slow: cargo xtask prove"]
fn a_grant_of_the_kernel_during_a_timeout_is_not_lost() {
    model(Some(3), Options::new(), |guarded| {
        let process = Outsider::lock(Mode::Exclusive);
        let timed = timed(&guarded);
        let clock = loom::thread::spawn(expire_deadlines);
        visit(&guarded, process);
        let served = timed.join().unwrap();
        clock.join().unwrap();
        assert!(join_helpers() <= 1, "more than one helper");
        assert_eq!(guarded.number(), 1 + usize::from(served));
    });
}

#[test]
fn a_grant_of_the_kernel_to_a_dropped_future_is_not_lost() {
    model(None, Options::new(), |guarded| {
        let process = Outsider::lock(Mode::Exclusive);
        let task = dropped(&guarded);
        visit(&guarded, process);
        let served = task.join().unwrap();
        assert!(join_helpers() <= 1, "more than one helper");
        assert_eq!(guarded.number(), 1 + usize::from(served));
    });
}

/// The lock stays held until the waiter has ended. So if the waiter missed its deadline, it would
/// wait forever, and the checker would report a deadlock.
#[test]
fn a_waiter_gives_up_at_its_deadline() {
    model(None, Options::new(), |guarded| {
        let _held = guarded.lock.lock().expect("locks");
        let timed = timed(&guarded);
        expire_deadlines();
        assert!(!timed.join().unwrap());
    });
}

#[test]
fn a_waiter_gives_up_while_another_process_holds_the_lock() {
    model(None, Options::new(), |guarded| {
        let _process = Outsider::lock(Mode::Exclusive);
        let timed = timed(&guarded);
        expire_deadlines();
        assert!(!timed.join().unwrap());
    });
}

#[test]
#[ignore = "slow: cargo xtask prove"]
fn a_waiter_that_gives_up_takes_no_wake_up_with_it() {
    model(Some(3), Options::new(), |guarded| {
        let held = guarded.lock.lock().expect("locks");
        let timed = timed(&guarded);
        let endless = endless(&guarded, 1);
        expire_deadlines();
        drop(held);
        let served = timed.join().unwrap();
        endless.join().unwrap();
        assert_eq!(guarded.number(), 1 + usize::from(served));
    });
}

#[test]
fn a_dropped_future_takes_no_wake_up_with_it() {
    model(Some(3), Options::new(), |guarded| {
        let held = guarded.lock.lock().expect("locks");
        let dropped = dropped(&guarded);
        let task = task(&guarded);
        drop(held);
        let served = dropped.join().unwrap();
        task.join().unwrap();
        assert_eq!(guarded.number(), 1 + usize::from(served));
    });
}

/// The thread without a deadline requests the lock from the kernel itself. Meanwhile, the helper
/// may still sleep in the kernel on behalf of the waiter that gave up.
#[test]
fn a_thread_is_served_after_the_waiter_before_it_gave_up() {
    // Explores schedules with at most two preemptions. With three preemptions, this test takes two
    // minutes.
    model(Some(2), Options::new(), |guarded| {
        let process = Outsider::lock(Mode::Exclusive);
        let timed = timed(&guarded);
        let endless = endless(&guarded, 1);
        expire_deadlines();
        visit(&guarded, process);
        let served = timed.join().unwrap();
        endless.join().unwrap();
        assert_eq!(guarded.number(), 2 + usize::from(served));
    });
}

/// The helper may still sleep in the kernel on behalf of the dropped future. If the kernel then
/// grants the lock to the helper, the lock goes to the next waiter.
#[test]
#[ignore = "slow: cargo xtask prove"]
fn a_task_is_served_after_the_waiter_before_it_gave_up() {
    model(Some(3), Options::new(), |guarded| {
        let process = Outsider::lock(Mode::Exclusive);
        let dropped = dropped(&guarded);
        let task = task(&guarded);
        visit(&guarded, process);
        let served = dropped.join().unwrap();
        task.join().unwrap();
        assert_eq!(guarded.number(), 2 + usize::from(served));
    });
}

/// Another process holds a shared lock during the whole test. So the helper may sleep in the kernel
/// on behalf of a writer that has given up. That sleep cannot be interrupted. The reader of this
/// process gets the lock anyway.
#[test]
fn a_reader_is_admitted_after_the_writer_before_it_gave_up() {
    model(Some(3), Options::new(), |guarded| {
        let _process = Outsider::lock(Mode::Shared);
        let writer = dropped(&guarded);
        let reader = start(&guarded, |guarded| {
            let _guard = loom::future::block_on(guarded.lock.read_async()).expect("locks");
            guarded.number()
        });
        assert!(!writer.join().unwrap());
        assert_eq!(reader.join().unwrap(), 0);
    });
}

/// The helper sleeps in the kernel on behalf of a writer that has given up, so a second helper
/// waits for the reader. That reader gives up, too, and the next writer has to get past both
/// helpers.
#[test]
fn a_writer_is_served_after_a_writer_and_a_reader_gave_up() {
    model(Some(2), Options::new(), |guarded| {
        let process = Outsider::lock(Mode::Exclusive);
        let mut context = Context::from_waker(Waker::noop());
        let mut writer = Box::pin(guarded.lock.lock_async());
        assert!(writer.as_mut().poll(&mut context).is_pending());
        loom::thread::yield_now();
        drop(writer);
        assert!(Box::pin(guarded.lock.read_async()).as_mut().poll(&mut context).is_pending());
        visit(&guarded, process);
        let _guard = guarded.lock.lock().expect("locks");
        assert!(Outsider::try_lock(Mode::Shared).is_none(), "the writer shares the file");
        assert_eq!(guarded.number(), 1);
    });
}

/// If the reader is granted the lock while it gives up, the lock is released.
#[test]
#[ignore = "slow: cargo xtask prove"]
fn a_reader_that_gives_up_does_not_block_a_writer() {
    model(Some(3), Options::new(), |guarded| {
        let held = guarded.lock.lock().expect("locks");
        let reader = start(&guarded, |guarded| {
            let guard = guarded.lock.read_until(deadline()).optional().expect("locks");
            guard.map(|_guard| guarded.number())
        });
        let writer = endless(&guarded, 1);
        expire_deadlines();
        drop(held);
        reader.join().unwrap();
        writer.join().unwrap();
        assert_eq!(guarded.number(), 1);
    });
}
