//! Models of the policy `Turns`: running threads may overtake a thread during its grace period, and
//! no longer.
//!
//! In a model, a grace period ends when the model calls [`expire_deadlines`]. Most models here have
//! no preemptions. So a woken waiter gets no processor until the main thread yields or waits.

use std::mem;
use std::sync::Arc;
use std::task::Poll;

use lockset_semaphore::sync::expire_deadlines;
use lockset_semaphore::{Optional, Semaphore, Turns};
use lockset_sync::explore as model;
use loom::thread::{self, JoinHandle};

use crate::{Guarded, acquire, deadline, guarded, poll, require_idle, shared, spawn};

/// Starts a thread that adds one to the number, and lets it run until it sleeps.
fn sleeper(guarded: &Arc<Guarded<Semaphore>>) -> JoinHandle<()> {
    let waiter = spawn(guarded, Guarded::add_as_thread);
    thread::yield_now();
    waiter
}

/// Acquires a permit, and returns how many other threads have had it before.
fn earlier_turns(guarded: &Guarded<Semaphore>) -> usize {
    let _permit = guarded.semaphore.acquire(1).unwrap();
    guarded.number()
}

#[test]
fn a_running_thread_overtakes_a_waiter_until_its_grace_period_ends() {
    model(Some(0), || {
        let guarded = guarded::<Turns>(1);
        let held = guarded.semaphore.acquire(1).unwrap();
        let waiter = sleeper(&guarded);
        drop(held);
        for _ in 0..3 {
            assert_eq!(earlier_turns(&guarded), 0, "the permit was unused meanwhile");
        }
        expire_deadlines();
        assert_eq!(earlier_turns(&guarded), 1, "the waiter was overtaken for too long");
        waiter.join().unwrap();
        require_idle(&guarded.semaphore, 1);
    });
}

/// Another waiter comes and goes, which must not begin a new grace period.
#[test]
fn a_waiter_is_granted_its_permit_after_its_grace_period() {
    model(Some(0), || {
        let guarded = guarded::<Turns>(1);
        let held = guarded.semaphore.acquire(1).unwrap();
        let waiter = sleeper(&guarded);
        expire_deadlines();
        assert!(guarded.semaphore.acquire_until(1, deadline()).is_err());
        drop(held);
        assert_eq!(guarded.semaphore.available(), 0, "the waiter was only called");
        waiter.join().unwrap();
        require_idle(&guarded.semaphore, 1);
    });
}

#[test]
fn a_waiter_that_was_called_in_vain_is_not_overtaken_again() {
    model(Some(0), || {
        let guarded = guarded::<Turns>(1);
        let held = guarded.semaphore.acquire(1).unwrap();
        let waiter = sleeper(&guarded);
        drop(held);
        let overtaken = guarded.semaphore.acquire(1).unwrap();
        thread::yield_now();
        drop(overtaken);
        assert_eq!(earlier_turns(&guarded), 1, "the waiter was overtaken again");
        waiter.join().unwrap();
        require_idle(&guarded.semaphore, 1);
    });
}

/// The thread has waited behind a task for long. Its grace period begins when the task has left.
#[test]
fn a_grace_period_begins_at_the_front_of_the_queue() {
    model(Some(0), || {
        let guarded = guarded::<Turns>(1);
        let held = guarded.semaphore.acquire(1).unwrap();
        let mut task = Box::pin(guarded.semaphore.acquire_async(1));
        assert!(poll(&mut task).is_pending());
        let waiter = sleeper(&guarded);
        expire_deadlines();
        drop(held);
        assert_eq!(poll(&mut task), Poll::Ready(Ok(())));
        assert_eq!(earlier_turns(&guarded), 0, "the waiter had no grace period");
        waiter.join().unwrap();
        require_idle(&guarded.semaphore, 1);
    });
}

/// The task joins the queue before or after the thread ahead of it is called.
#[test]
fn no_thread_overtakes_while_a_task_waits() {
    for is_called_first in [false, true] {
        model(Some(0), move || {
            let guarded = guarded::<Turns>(1);
            let mut held = Some(guarded.semaphore.acquire(1).unwrap());
            let waiter = sleeper(&guarded);
            held.take_if(|_| is_called_first);
            let mut task = Box::pin(guarded.semaphore.acquire_async(1));
            assert!(poll(&mut task).is_pending(), "the task overtook the thread");
            drop(held);
            assert_eq!(guarded.semaphore.available(), 0, "the permit is left to running threads");
            waiter.join().unwrap();
            assert_eq!(poll(&mut task), Poll::Ready(Ok(())));
            require_idle(&guarded.semaphore, 1);
        });
    }
}

/// A thread becomes the first waiter while a task waits behind it.
#[test]
fn a_thread_ahead_of_a_task_has_no_grace_period() {
    model(Some(0), || {
        let guarded = guarded::<Turns>(1);
        let held = guarded.semaphore.acquire(1).unwrap();
        let [mut first, mut last] = [(); 2].map(|()| Box::pin(guarded.semaphore.acquire_async(1)));
        assert!(poll(&mut first).is_pending());
        let waiter = sleeper(&guarded);
        assert!(poll(&mut last).is_pending());
        drop(first);
        drop(held);
        assert_eq!(guarded.semaphore.available(), 0, "the permit is left to running threads");
        waiter.join().unwrap();
        assert_eq!(poll(&mut last), Poll::Ready(Ok(())));
    });
}

#[test]
fn a_try_does_not_overtake_a_called_waiter() {
    model(Some(0), || {
        let guarded = guarded::<Turns>(1);
        let held = guarded.semaphore.acquire(1).unwrap();
        let waiter = sleeper(&guarded);
        drop(held);
        assert_eq!(guarded.semaphore.available(), 1);
        assert!(guarded.semaphore.try_acquire(1).optional().unwrap().is_none());
        waiter.join().unwrap();
        require_idle(&guarded.semaphore, 1);
    });
}

/// Otherwise small requests would keep the free permits below what the large one needs.
#[test]
fn no_thread_overtakes_a_large_request_whose_permits_are_not_free() {
    model(Some(0), || {
        let semaphore = shared::<Turns>(2);
        let held = semaphore.acquire(1).unwrap();
        let waiters = [2, 1].map(|n| {
            let waiter = acquire(&semaphore, n);
            thread::yield_now();
            waiter
        });
        assert_eq!(semaphore.waiting(), 2, "the small request overtook the large one");
        drop(held);
        waiters.into_iter().for_each(|waiter| waiter.join().unwrap().unwrap());
        require_idle(&semaphore, 2);
    });
}

/// The called waiter gets no processor. After its grace period, the next release or request grants
/// it its permit, so that it no longer holds up the queue.
#[test]
fn a_called_waiter_that_does_not_run_holds_up_no_other() {
    for is_release in [false, true] {
        model(Some(0), move || {
            let guarded = guarded::<Turns>(2);
            let mut held = guarded.semaphore.acquire(2).unwrap();
            let waiter = sleeper(&guarded);
            drop(held.split(1));
            assert_eq!(guarded.semaphore.waiting(), 1);
            expire_deadlines();
            if is_release {
                drop(held.split(1));
            } else {
                let mut task = Box::pin(guarded.semaphore.acquire_async(1));
                assert!(poll(&mut task).is_pending());
                assert_eq!(guarded.semaphore.available(), 0);
            }
            assert_eq!(guarded.semaphore.waiting(), 0);
            waiter.join().unwrap();
        });
    }
}

#[test]
fn a_change_of_the_semaphore_takes_no_permit_from_a_called_waiter() {
    let changes: [fn(&Semaphore); 3] = [
        Semaphore::close,
        |semaphore| _ = semaphore.set_limit(0),
        |semaphore| assert_eq!(semaphore.forget_permits(1), 0),
    ];
    for change in changes {
        model(Some(0), move || {
            let guarded = guarded::<Turns>(1);
            let held = guarded.semaphore.acquire(1).unwrap();
            let waiter = sleeper(&guarded);
            drop(held);
            change(&guarded.semaphore);
            waiter.join().unwrap();
            assert_eq!(guarded.number(), 1);
        });
    }
}

/// Two permits are released for two waiters. The called one may be about to serve the other.
#[test]
fn closing_takes_no_permit_from_the_waiter_behind_a_called_one() {
    model(Some(2), || {
        let semaphore = shared::<Turns>(2);
        let mut held = semaphore.acquire(2).unwrap();
        // One way for the waiters to line up is enough.
        loom::stop_exploring();
        let waiters = [(); 2].map(|()| {
            let waiter = spawn(&semaphore, |semaphore| semaphore.acquire(1).map(mem::forget));
            thread::yield_now();
            waiter
        });
        assert_eq!(semaphore.waiting(), 2);
        loom::explore();
        drop(held.split(1));
        drop(held);
        semaphore.close();
        let are_served = waiters.map(|waiter| waiter.join().unwrap().is_ok());
        assert_eq!(are_served, [true; 2], "a waiter lost its permit");
    });
}

/// The grace period ends at any moment, while this thread overtakes and the waiter wakes up.
#[test]
fn an_overtaking_thread_and_a_called_waiter_exclude_each_other() {
    model(Some(3), || {
        let guarded = guarded::<Turns>(1);
        let held = guarded.semaphore.acquire(1).unwrap();
        let waiter = sleeper(&guarded);
        let clock = thread::spawn(expire_deadlines);
        drop(held);
        guarded.add_as_thread();
        waiter.join().unwrap();
        clock.join().unwrap();
        assert_eq!(guarded.number(), 2);
        require_idle(&guarded.semaphore, 1);
    });
}

/// A task joins the queue while the called waiter answers, and a release follows.
#[test]
fn a_task_behind_a_called_waiter_is_served() {
    model(Some(3), || {
        let guarded = guarded::<Turns>(1);
        let held = guarded.semaphore.acquire(1).unwrap();
        let waiter = sleeper(&guarded);
        drop(held);
        guarded.add_as_task();
        waiter.join().unwrap();
        assert_eq!(guarded.number(), 2);
        require_idle(&guarded.semaphore, 1);
    });
}
