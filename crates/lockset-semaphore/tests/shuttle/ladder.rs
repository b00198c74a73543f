//! Tests every stage of the ladder with many threads, on random schedules of the model checker
//! shuttle. The ladder consists of six simple semaphores, which are called *stages*. Each stage
//! repairs a flaw of the stage before it.

use std::sync::Arc;
use std::time::Duration;

use lockset_api::Deadline;
use lockset_semaphore::ladder::{AsyncSemaphore, RawSemaphore, TimedSemaphore};
use lockset_semaphore::{for_each_stage, sync::expire_deadlines};
use shuttle::sync::atomic::{AtomicU32, Ordering::SeqCst};
use shuttle::thread::{self, JoinHandle};

use crate::{SCHEDULES, models};

const THREADS: u32 = 8;
const PERMITS: u32 = 3;

/// A semaphore, and the number of its permits in use. Each holder changes the number, and at each
/// change, shuttle may let another thread run.
struct Room<S> {
    semaphore: S,
    in_use: AtomicU32,
}

impl<S: RawSemaphore + 'static> Room<S> {
    fn new() -> Arc<Self> {
        let room = Self { semaphore: S::new(PERMITS), in_use: AtomicU32::new(0) };
        // Under the checker, the semaphore's atomics are created at their first use. The first use
        // must come before the threads share the semaphore.
        drop(room.semaphore.try_acquire(PERMITS));
        Arc::new(room)
    }

    /// Checks that no more permits are in use than exist. The caller holds `n` permits.
    fn visit(&self, n: u32) {
        // SeqCst: shuttle models no other ordering.
        let others = self.in_use.fetch_add(n, SeqCst);
        assert!(others + n <= PERMITS, "{others} and {n} permits of {PERMITS} are in use");
        self.in_use.fetch_sub(n, SeqCst);
    }

    fn spawn(self: &Arc<Self>, work: impl FnOnce(&Self) + Send + 'static) -> JoinHandle<()> {
        let room = Arc::clone(self);
        thread::spawn(move || work(&room))
    }

    /// Waits for the threads, and checks that all permits are free again.
    fn require_idle(&self, threads: Vec<JoinHandle<()>>) {
        threads.into_iter().for_each(|thread| thread.join().unwrap());
        assert_eq!(self.semaphore.available(), PERMITS, "permits got lost");
    }
}

/// Returns how many permits a thread requests: one, two or three.
const fn size(thread: u32) -> u32 {
    1 + thread % PERMITS
}

fn eight_threads_share_three_permits<S: RawSemaphore + 'static>() {
    let room = Room::<S>::new();
    let visit_twice = |n: u32| {
        room.spawn(move |room| {
            for _ in 0..2 {
                let _held = room.semaphore.acquire(n);
                room.visit(n);
            }
        })
    };
    room.require_idle((0..THREADS).map(size).map(visit_twice).collect());
}

/// Half of the eight threads have a deadline, which may pass at any moment.
fn requests_that_give_up_lose_no_permit<S: TimedSemaphore + 'static>() {
    let room = Room::<S>::new();
    let deadline = Deadline::after(Duration::from_secs(1));
    let visit = |thread: u32| {
        let n = size(thread);
        let deadline = if thread % 2 == 0 { deadline } else { Deadline::NEVER };
        room.spawn(move |room| {
            if let Some(_held) = room.semaphore.acquire_until(n, deadline) {
                room.visit(n);
            }
        })
    };
    let mut threads: Vec<_> = (0..THREADS).map(visit).collect();
    threads.push(thread::spawn(expire_deadlines));
    room.require_idle(threads);
    assert_eq!(room.semaphore.waiting(), 0, "a request is still in the queue");
}

fn threads_and_tasks_share_three_permits<S: AsyncSemaphore + 'static>() {
    let room = Room::<S>::new();
    let visit = |thread: u32| {
        let n = size(thread);
        room.spawn(move |room| {
            let held = if thread % 2 == 0 {
                room.semaphore.acquire(n)
            } else {
                shuttle::future::block_on(room.semaphore.acquire_async(n))
            };
            room.visit(n);
            drop(held);
        })
    };
    room.require_idle((0..THREADS).map(visit).collect());
}

macro_rules! model_each {
    ($($name:ident: $Stage:ident),*) => {
        $(models!($name: ladder::$Stage, eight_threads_share_three_permits);)*
    };
}

for_each_stage!(model_each);

models!(giving_up_has_deadlines: ladder::GivingUp, requests_that_give_up_lose_no_permit);
models!(
    wakers_serve_tasks: ladder::Wakers,
    requests_that_give_up_lose_no_permit,
    threads_and_tasks_share_three_permits,
);
