//! Tests the ladder under the model checker loom. The ladder consists of the six simple semaphores
//! in `src/ladder.rs`, which are called *stages*. Each stage repairs a flaw of the stage before it.
//! A test under loom is called a *model*. The first models run for all six stages. The other models
//! test features that only some stages have.
//!
//! With two threads, loom explores all interleavings. With three threads, it explores the
//! interleavings with at most three preemptions.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use lockset_semaphore::ladder::{
    self, AsyncSemaphore, QueuedSemaphore, RawSemaphore, TimedSemaphore,
};
use lockset_semaphore::{for_each_stage, sync::expire_deadlines};
use loom::cell::UnsafeCell;
use loom::future::block_on;
use loom::thread;

use crate::{Guarded, deadline, spawn};

fn guarded<S: RawSemaphore>(permits: u32) -> Arc<Guarded<S>> {
    let semaphore = S::new(permits);
    // Every atomic is used before it is shared, as the model checker requires.
    drop(semaphore.try_acquire(permits).expect("the permits should be free"));
    assert_eq!(semaphore.available(), permits);
    Arc::new(Guarded { semaphore, number: UnsafeCell::new(0) })
}

/// Acquires a permit, and increments the guarded number while holding the permit.
fn add_one<S: RawSemaphore>(guarded: &Guarded<S>) {
    let _held = guarded.semaphore.acquire(1);
    guarded.add_one();
}

fn two_threads_exclude_each_other<S: RawSemaphore + 'static>() {
    let guarded = guarded::<S>(1);
    let other = spawn(&guarded, add_one);
    add_one(&guarded);
    other.join().unwrap();
    assert_eq!(guarded.number(), 2);
    assert_eq!(guarded.semaphore.available(), 1);
}

fn a_try_gets_the_permit_or_leaves_it<S: RawSemaphore + 'static>() {
    let guarded = guarded::<S>(1);
    let other = spawn(&guarded, add_one);
    let mut expected = 1;
    if let Some(_held) = guarded.semaphore.try_acquire(1) {
        guarded.add_one();
        expected += 1;
    }
    other.join().unwrap();
    assert_eq!(guarded.number(), expected);
    assert_eq!(guarded.semaphore.available(), 1);
}

/// A reader takes one permit and a writer takes both permits, so no thread writes while another
/// reads.
fn a_large_request_excludes_small_ones<S: RawSemaphore + 'static>() {
    let guarded = guarded::<S>(2);
    let read = |guarded: &Guarded<S>| {
        let _held = guarded.semaphore.acquire(1);
        guarded.number()
    };
    let readers = [spawn(&guarded, read), spawn(&guarded, read)];
    let held = guarded.semaphore.acquire(2);
    guarded.add_one();
    drop(held);
    for reader in readers {
        assert!(reader.join().unwrap() <= 1);
    }
    assert_eq!(guarded.semaphore.available(), 2);
}

/// One release has to serve both waiters, since no other release follows.
fn a_release_of_two_serves_both<S: RawSemaphore + 'static>() {
    let guarded = guarded::<S>(2);
    let held = guarded.semaphore.acquire(2);
    let keep = |guarded: &Guarded<S>| std::mem::forget(guarded.semaphore.acquire(1));
    let keepers = [spawn(&guarded, keep), spawn(&guarded, keep)];
    drop(held);
    keepers.into_iter().for_each(|keeper| keeper.join().unwrap());
    assert_eq!(guarded.semaphore.available(), 0);
}

/// In stages that do not serve requests in order, a small request gets a free permit even if a
/// large request waits.
fn a_small_request_is_served_beside_a_large_one<S: RawSemaphore + 'static>() {
    let guarded = guarded::<S>(2);
    let one = guarded.semaphore.acquire(1);
    let other = guarded.semaphore.acquire(1);
    let large = spawn(&guarded, |guarded| drop(guarded.semaphore.acquire(2)));
    let small = spawn(&guarded, |guarded| drop(guarded.semaphore.acquire(1)));
    drop(one);
    small.join().unwrap();
    drop(other);
    large.join().unwrap();
    assert_eq!(guarded.semaphore.available(), 2);
}

fn waiters_are_counted<S: QueuedSemaphore + 'static>() {
    let guarded = guarded::<S>(1);
    let held = guarded.semaphore.acquire(1);
    let waiter = spawn(&guarded, |guarded| drop(guarded.semaphore.acquire(1)));
    while guarded.semaphore.waiting() == 0 {
        thread::yield_now();
    }
    assert_eq!(guarded.semaphore.available(), 0);
    assert_eq!(guarded.semaphore.waiting(), 1);
    drop(held);
    assert_eq!(guarded.semaphore.waiting(), 0);
    waiter.join().unwrap();
    assert_eq!(guarded.semaphore.available(), 1);
}

fn no_request_passes_a_large_one<S: QueuedSemaphore + 'static>() {
    let guarded = guarded::<S>(2);
    let held = guarded.semaphore.acquire(1);
    let large = spawn(&guarded, |guarded| drop(guarded.semaphore.acquire(2)));
    if guarded.semaphore.waiting() == 1 {
        assert!(guarded.semaphore.try_acquire(1).is_none(), "overtook a waiter");
    }
    drop(held);
    large.join().unwrap();
    assert_eq!(guarded.semaphore.available(), 2);
    assert_eq!(guarded.semaphore.waiting(), 0);
}

/// A release races with a deadline. Either the waiter gets the permit, or the permit stays free.
fn a_grant_at_the_deadline_is_not_lost<S: TimedSemaphore + 'static>() {
    let guarded = guarded::<S>(1);
    let held = guarded.semaphore.acquire(1);
    let timed = spawn(&guarded, |guarded| {
        if let Some(_held) = guarded.semaphore.acquire_until(1, deadline()) {
            guarded.add_one();
        }
    });
    let clock = thread::spawn(expire_deadlines);
    guarded.add_one();
    drop(held);
    timed.join().unwrap();
    clock.join().unwrap();
    assert_eq!(guarded.semaphore.available(), 1);
    assert_eq!(guarded.semaphore.waiting(), 0);
}

/// The large request cannot be served, and gives up. Then the small request is served, even if it
/// is behind the large one in the queue.
fn a_waiter_that_gives_up_takes_no_wake_up_with_it<S: TimedSemaphore + 'static>() {
    let guarded = guarded::<S>(2);
    let held = guarded.semaphore.acquire(1);
    let large = spawn(&guarded, |guarded| {
        assert!(guarded.semaphore.acquire_until(2, deadline()).is_none());
    });
    let small = spawn(&guarded, |guarded| drop(guarded.semaphore.acquire(1)));
    expire_deadlines();
    large.join().unwrap();
    small.join().unwrap();
    drop(held);
    assert_eq!(guarded.semaphore.available(), 2);
    assert_eq!(guarded.semaphore.waiting(), 0);
}

/// One of two waiters gives up. The other waiter still has to wait until the holder releases the
/// permit. Either waiter may be the first in the queue.
fn a_waiter_that_gives_up_releases_nothing<S: TimedSemaphore + 'static>() {
    let guarded = guarded::<S>(1);
    expire_deadlines();
    let held = guarded.semaphore.acquire(1);
    let staying = spawn(&guarded, add_one);
    assert!(guarded.semaphore.acquire_until(1, deadline()).is_none());
    guarded.add_one();
    drop(held);
    staying.join().unwrap();
    assert_eq!(guarded.number(), 2);
    assert_eq!(guarded.semaphore.available(), 1);
    assert_eq!(guarded.semaphore.waiting(), 0);
}

fn a_thread_and_a_task_exclude_each_other<S: AsyncSemaphore + 'static>() {
    let guarded = guarded::<S>(1);
    let thread = spawn(&guarded, add_one);
    block_on(async {
        let _held = guarded.semaphore.acquire_async(1).await;
        guarded.add_one();
    });
    thread.join().unwrap();
    assert_eq!(guarded.number(), 2);
    assert_eq!(guarded.semaphore.available(), 1);
}

fn poll_once<F: Future + Unpin>(future: &mut F) -> Poll<F::Output> {
    Pin::new(future).poll(&mut Context::from_waker(Waker::noop()))
}

/// A future is dropped while another thread grants it a permit. A thread that also waits gets that
/// permit instead.
fn a_grant_to_a_dropped_future_is_not_lost<S: AsyncSemaphore + 'static>()
where
    for<'a> S::Acquire<'a>: Unpin,
{
    let guarded = guarded::<S>(1);
    let held = guarded.semaphore.acquire(1);
    let mut dropped = guarded.semaphore.acquire_async(1);
    assert!(poll_once(&mut dropped).is_pending());
    std::mem::forget(held);
    let giver = spawn(&guarded, |guarded| guarded.semaphore.release(1));
    let staying = spawn(&guarded, |guarded| drop(guarded.semaphore.acquire(1)));
    drop(dropped);
    giver.join().unwrap();
    staying.join().unwrap();
    assert_eq!(guarded.semaphore.available(), 1);
    assert_eq!(guarded.semaphore.waiting(), 0);
}

/// A task is polled again with another waker. The grant has to call the new waker.
fn a_grant_wakes_the_newest_waker<S: AsyncSemaphore + 'static>()
where
    for<'a> S::Acquire<'a>: Unpin,
{
    let guarded = guarded::<S>(1);
    std::mem::forget(guarded.semaphore.acquire(1));
    let mut moved = guarded.semaphore.acquire_async(1);
    assert!(poll_once(&mut moved).is_pending());
    let giver = spawn(&guarded, |guarded| {
        guarded.add_one();
        guarded.semaphore.release(1);
    });
    let held = block_on(moved);
    assert_eq!(guarded.number(), 1);
    assert_eq!(held.count(), 1);
    giver.join().unwrap();
}

macro_rules! model_stages {
    ($($module:ident: $Stage:ident { $($models:tt)* })*) => {$(
        mod $module {
            crate::models! { super::ladder::$Stage; $($models)* }
        }
    )*};
}

macro_rules! model_each {
    ($($name:ident: $Stage:ident),*) => {
        model_stages! {$(
            $name: $Stage {
                two_threads_exclude_each_other(None),
                a_try_gets_the_permit_or_leaves_it(None),
                a_large_request_excludes_small_ones(Some(3)),
                a_release_of_two_serves_both(Some(3)),
            }
        )*}
    };
}

for_each_stage!(model_each);

model_stages! {
    mutex_condvar_has_no_order: MutexCondvar {
        a_small_request_is_served_beside_a_large_one(Some(3)),
    }
    count_futex_has_no_order: CountFutex {
        a_small_request_is_served_beside_a_large_one(Some(3)),
    }
    waiters_flag_has_no_order: WaitersFlag {
        a_small_request_is_served_beside_a_large_one(Some(3)),
    }
    fifo_queue_serves_in_order: FifoQueue {
        waiters_are_counted(None),
        no_request_passes_a_large_one(None),
    }
    giving_up_has_deadlines: GivingUp {
        waiters_are_counted(None),
        no_request_passes_a_large_one(None),
        a_grant_at_the_deadline_is_not_lost(Some(3)),
        a_waiter_that_gives_up_takes_no_wake_up_with_it(Some(3)),
        a_waiter_that_gives_up_releases_nothing(None),
    }
    wakers_serve_tasks: Wakers {
        waiters_are_counted(None),
        no_request_passes_a_large_one(None),
        a_grant_at_the_deadline_is_not_lost(Some(3)),
        a_waiter_that_gives_up_takes_no_wake_up_with_it(Some(3)),
        a_waiter_that_gives_up_releases_nothing(None),
        a_thread_and_a_task_exclude_each_other(None),
        a_grant_to_a_dropped_future_is_not_lost(Some(3)),
        a_grant_wakes_the_newest_waker(None),
    }
}
