//! Checks under loom that holders of the file lock exclude each other, and no waiter sleeps
//! forever. While another process waits, the threads of this process hand the lock to each other
//! only a limited number of times. Running threads also overtake a sleeping waiter only a limited
//! number of times.
//!
//! These tests run the real code of the waiters, their queue, and the helper. The *helper* is a
//! thread that sleeps in the kernel on behalf of tasks and of other waiters that may give up.
//! `src/sync/model.rs` simulates the kernel's lock and the other processes.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::task::{Context, Poll, Waker};

use lockset_file::sync::{Outsider, is_awaited};
use lockset_file::{Mode, Optional, Options, UpgradeError};

use crate::{Guarded, endless, model, start, task, visit};

#[test]
fn two_threads_exclude_each_other() {
    model(None, Options::new(), |guarded| {
        let other = endless(&guarded, 1);
        guarded.lock_and_add();
        other.join().unwrap();
        assert_eq!(guarded.number(), 2);
    });
}

#[test]
#[ignore = "slow: cargo xtask prove"]
fn two_threads_that_lock_twice_exclude_each_other() {
    model(Some(5), Options::new(), |guarded| {
        let other = endless(&guarded, 2);
        (0..2).for_each(|_| guarded.lock_and_add());
        other.join().unwrap();
        assert_eq!(guarded.number(), 4);
    });
}

#[test]
fn three_threads_exclude_each_other() {
    model(Some(3), Options::new(), |guarded| {
        let others = [endless(&guarded, 1), endless(&guarded, 1)];
        guarded.lock_and_add();
        others.into_iter().for_each(|other| other.join().unwrap());
        assert_eq!(guarded.number(), 3);
    });
}

#[test]
fn a_thread_and_a_task_exclude_each_other() {
    model(None, Options::new(), |guarded| {
        let task = task(&guarded);
        guarded.lock_and_add();
        task.join().unwrap();
        assert_eq!(guarded.number(), 2);
    });
}

#[test]
fn a_thread_and_another_process_exclude_each_other() {
    model(None, Options::new(), |guarded| {
        let thread = endless(&guarded, 1);
        visit(&guarded, Outsider::lock(Mode::Exclusive));
        thread.join().unwrap();
        assert_eq!(guarded.number(), 2);
    });
}

/// Here the helper requests the lock from the kernel on behalf of the task.
#[test]
fn a_task_and_another_process_exclude_each_other() {
    model(None, Options::new(), |guarded| {
        let process = Outsider::lock(Mode::Exclusive);
        let task = task(&guarded);
        visit(&guarded, process);
        task.join().unwrap();
        assert_eq!(guarded.number(), 2);
    });
}

/// A task that has moved to another thread brings another waker to its next poll. The lock must use
/// the latest waker.
#[test]
fn a_task_that_moves_is_served() {
    model(None, Options::new(), |guarded| {
        let held = guarded.lock.lock().expect("should lock");
        let task = start(&guarded, |guarded| {
            let mut lock = Box::pin(guarded.lock.lock_async());
            let mut elsewhere = Context::from_waker(Waker::noop());
            let _guard = match lock.as_mut().poll(&mut elsewhere) {
                Poll::Ready(guard) => guard.expect("should lock"),
                Poll::Pending => loom::future::block_on(lock).expect("should lock"),
            };
            guarded.add_one();
        });
        guarded.add_one();
        drop(held);
        task.join().unwrap();
        assert_eq!(guarded.number(), 2);
    });
}

/// Only the first waiter requests the lock from the kernel. If the thread is first, it makes the
/// request itself. If the task is first, the helper makes the request.
#[test]
#[ignore = "slow: cargo xtask prove"]
fn a_thread_and_a_task_wait_for_another_process() {
    model(Some(3), Options::new(), |guarded| {
        let process = Outsider::lock(Mode::Exclusive);
        let thread = endless(&guarded, 1);
        let task = task(&guarded);
        visit(&guarded, process);
        thread.join().unwrap();
        task.join().unwrap();
        assert_eq!(guarded.number(), 3);
    });
}

#[test]
fn readers_and_a_writer_exclude_each_other() {
    model(Some(3), Options::new(), |guarded| {
        let reader = start(&guarded, |guarded| {
            let _guard = guarded.lock.read().expect("should lock");
            guarded.number()
        });
        let writer = endless(&guarded, 1);
        {
            let _guard = guarded.lock.read().expect("should lock");
            assert!(guarded.number() < 2);
        }
        writer.join().unwrap();
        assert!(reader.join().unwrap() < 2);
        assert_eq!(guarded.number(), 1);
    });
}

#[test]
fn try_lock_does_not_admit_a_second_holder() {
    model(None, Options::new(), |guarded| {
        let other = endless(&guarded, 1);
        let mut expected = 1;
        if let Some(_guard) = guarded.lock.try_lock().optional().expect("should not fail") {
            guarded.add_one();
            expected += 1;
        }
        other.join().unwrap();
        assert_eq!(guarded.number(), expected);
    });
}

/// How many critical sections of this process began while another process waited in the kernel.
static PASSED: AtomicUsize = AtomicUsize::new(0);

/// Two threads lock twice each, so without a limit they could run four critical sections in a row.
/// But while another process waits, the threads may begin only `hand_overs + 1` critical sections.
fn another_process_gets_its_turn(hand_overs: u32) {
    let options = Options::new().hand_overs(hand_overs);
    model(Some(3), options, move |guarded| {
        // Relaxed: the checker runs one thread at a time, so the changes have one order.
        PASSED.store(0, Relaxed);
        let lock_twice = |guarded: &Guarded| {
            for _ in 0..2 {
                let _guard = guarded.lock.lock().expect("should lock");
                PASSED.fetch_add(usize::from(is_awaited()), Relaxed); // Relaxed: as above.
                guarded.add_one();
            }
        };
        let first = start(&guarded, lock_twice);
        let second = start(&guarded, lock_twice);
        let process = Outsider::lock(Mode::Exclusive);
        let passed = PASSED.load(Relaxed); // Relaxed: as above.
        assert!(passed <= hand_overs as usize + 1, "{passed} critical sections went first");
        visit(&guarded, process);
        first.join().unwrap();
        second.join().unwrap();
        assert_eq!(guarded.number(), 5);
    });
}

#[test]
#[ignore = "slow: cargo xtask prove"]
fn another_process_waits_for_one_section() {
    another_process_gets_its_turn(0);
}

#[test]
#[ignore = "slow: cargo xtask prove"]
fn another_process_waits_for_two_sections() {
    another_process_gets_its_turn(1);
}

/// In a model, running threads may overtake a sleeping waiter only once. In a normal build, the
/// limit is higher.
#[test]
fn a_sleeping_task_is_overtaken_only_once() {
    model(None, Options::new(), |guarded| {
        let held = guarded.lock.lock().expect("should lock");
        let mut task = Box::pin(guarded.lock.lock_async());
        let mut context = Context::from_waker(Waker::noop());
        assert!(task.as_mut().poll(&mut context).is_pending());
        drop(held);
        let others = [0, 1].map(|_| {
            start(&guarded, |guarded| {
                let guard = guarded.lock.try_lock().optional().expect("should not fail");
                guard.map(|_guard| guarded.add_one()).is_some()
            })
        });
        let passed = others.map(|other| other.join().unwrap()).into_iter().filter(|p| *p).count();
        assert_eq!(passed, 1);
        let polled = task.as_mut().poll(&mut context);
        assert!(polled.is_ready(), "the task was overtaken, and then not served");
    });
}

#[test]
fn a_change_of_mode_keeps_a_waiter_excluded() {
    model(Some(3), Options::new(), |guarded| {
        let other = endless(&guarded, 1);
        let reader = guarded.lock.read().expect("should lock");
        let before = guarded.number();
        let mut expected = 1;
        if let Ok(writer) = reader.try_upgrade() {
            guarded.add_one();
            expected += 1;
            if let Some(reader) = writer.downgrade().optional().expect("should not fail") {
                assert!(guarded.number() > before);
                drop(reader);
            }
        }
        other.join().unwrap();
        assert_eq!(guarded.number(), expected);
    });
}

#[test]
fn a_change_of_mode_keeps_another_process_excluded() {
    model(Some(3), Options::new(), |guarded| {
        let process = start(&guarded, |guarded| visit(guarded, Outsider::lock(Mode::Exclusive)));
        let reader = guarded.lock.read().expect("should lock");
        let before = guarded.number();
        match reader.try_upgrade() {
            Ok(writer) => {
                guarded.add_one();
                drop(writer.downgrade().optional().expect("should not fail"));
            }
            Err(UpgradeError::Shared(reader)) => assert_eq!(guarded.number(), before, "{reader:?}"),
            Err(error) => assert!(matches!(error, UpgradeError::Lost(_)), "{error}"),
        }
        process.join().unwrap();
    });
}
