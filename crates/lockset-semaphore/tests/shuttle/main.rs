//! Many threads and tasks use the semaphore that this crate ships, on random schedules.
//!
//! The model checker loom (`tests/loom`) explores interleavings systematically, but can handle only
//! a few threads. The checker used here, shuttle, can run eight threads and more, but tries only
//! some of their schedules. Half of these schedules are random. The other half come from PCT, an
//! algorithm that preempts threads only at a few random points. Shuttle does not model memory
//! orderings.
//!
//! `cargo xtask prove` runs all these tests, which are called models. To run them by hand:
//!
//! ```console
//! $ RUSTFLAGS="--cfg lockset_shuttle" cargo test --release -p lockset-semaphore --test shuttle
//! ```
//!
//! A failure prints its schedule. To replay only that schedule, set `LOCKSET_SCHEDULE` to the
//! printed schedule, and run only the test that failed.

#![cfg(lockset_shuttle)]

mod ladder;

use std::sync::Arc;
use std::task::{Context, Waker};
use std::time::Duration;

use lockset_api::{Deadline, Optional};
use lockset_semaphore::sync::expire_deadlines;
use lockset_semaphore::{AcquireError, Permit, Policy, SemaphoreWith};
use shuttle::future::{self, block_on};
use shuttle::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use shuttle::thread::{self, JoinHandle};

/// Most models start this many threads and as many tasks, which all compete for permits.
const EACH: usize = 5;

/// Each model runs on this many random schedules, and on the same number of schedules from PCT.
const SCHEDULES: usize = 5_000;

/// The semaphore, and a count of the held permits. Each holder changes the count, and at each
/// change, shuttle may let another thread run.
struct Room<P: Policy> {
    semaphore: SemaphoreWith<P>,
    in_use: AtomicUsize,
    /// The greatest number of permits that exist at any time during the model.
    most: usize,
}

/// The result of a worker (a thread or a task): how often the worker was served, or why a request
/// failed.
type Served = Result<usize, AcquireError>;

impl<P: Policy> Room<P> {
    fn new(permits: usize, most: usize) -> Arc<Self> {
        let semaphore = SemaphoreWith::new(permits);
        // Uses every atomic and mutex before it is shared, as the model checker requires.
        assert_eq!(semaphore.available(), permits);
        assert_eq!(semaphore.limit(), permits);
        assert_eq!(semaphore.waiting(), 0);
        Arc::new(Self { semaphore, in_use: AtomicUsize::new(0), most })
    }

    /// Checks that no more permits are held than exist, while the caller holds `permit`. Checks
    /// again after other workers have had a chance to run.
    fn visit(&self, permit: Permit<&SemaphoreWith<P>>) {
        let n = permit.count();
        // SeqCst: shuttle models no other ordering.
        assert!(self.in_use.fetch_add(n, SeqCst) + n <= self.most, "too many permits are held");
        assert!(self.in_use.fetch_sub(n, SeqCst) <= self.most, "too many permits were granted");
    }

    fn start(self: &Arc<Self>, work: impl Fn(&Self) -> Served + Send + 'static) -> Worker {
        let room = Arc::clone(self);
        Worker::Thread(thread::spawn(move || work(&room)))
    }

    fn thread(self: &Arc<Self>, n: usize, times: usize) -> Worker {
        self.start(move |room| {
            for _ in 0..times {
                room.visit(room.semaphore.acquire(n)?);
            }
            Ok(times)
        })
    }

    fn task(self: &Arc<Self>, n: usize, times: usize) -> Worker {
        let room = Arc::clone(self);
        Worker::Task(future::spawn(async move {
            for _ in 0..times {
                room.visit(room.semaphore.acquire_async(n).await?);
            }
            Ok(times)
        }))
    }

    /// Starts [`EACH`] threads and as many tasks. Each makes `times` requests, for one or two
    /// permits.
    fn waiters(self: &Arc<Self>, times: usize) -> Vec<Worker> {
        let both = |i| [self.thread(1 + i % 2, times), self.task(1 + (i + 1) % 2, times)];
        (0..EACH).flat_map(both).collect()
    }

    fn require_idle(&self, permits: usize) {
        let semaphore = &self.semaphore;
        assert_eq!(semaphore.available(), permits, "permits got lost");
        assert_eq!(semaphore.in_use(), 0, "a permit is held");
        assert_eq!(semaphore.limit(), permits);
        assert_eq!(semaphore.waiting(), 0);
        if !semaphore.is_closed() {
            let all = semaphore.try_acquire(permits).optional().unwrap();
            assert!(all.is_some(), "free permits cannot be acquired");
        }
    }
}

enum Worker {
    Thread(JoinHandle<Served>),
    Task(future::JoinHandle<Served>),
}

impl Worker {
    fn join(self) -> Served {
        match self {
            Self::Thread(thread) => thread.join().unwrap(),
            Self::Task(task) => block_on(task).unwrap(),
        }
    }
}

/// Each worker acquires twice. So a worker that has just released the permit competes with the
/// workers that still wait.
fn threads_and_tasks_exclude_each_other<P: Policy>() {
    let room = Room::<P>::new(1, 1);
    let both = |_| [room.thread(1, 2), room.task(1, 2)];
    let workers: Vec<_> = (0..EACH).flat_map(both).collect();
    workers.into_iter().for_each(|worker| assert_eq!(worker.join(), Ok(2)));
    room.require_idle(1);
}

fn threads_and_tasks_share_three_permits<P: Policy>() {
    let room = Room::<P>::new(3, 3);
    room.waiters(2).into_iter().for_each(|worker| assert_eq!(worker.join(), Ok(2)));
    room.require_idle(3);
}

/// Some requests do not wait, some give up at a deadline, and some are dropped. All others must be
/// served.
fn requests_that_give_up_lose_no_permit<P: Policy>() {
    let room = Room::<P>::new(2, 2);
    let clock = room.start(|_| {
        expire_deadlines();
        Ok(0)
    });
    let mut workers = vec![clock];
    for n in [1, 2] {
        workers.push(room.thread(n, 2));
        workers.push(room.task(3 - n, 2));
        workers.push(room.start(move |room| {
            let permit = room.semaphore.try_acquire(n).optional()?;
            Ok(permit.map(|permit| room.visit(permit)).into_iter().count())
        }));
        workers.push(room.start(move |room| {
            let deadline = Deadline::after(Duration::from_secs(1));
            let permit = room.semaphore.acquire_until(n, deadline).optional()?;
            Ok(permit.map(|permit| room.visit(permit)).into_iter().count())
        }));
        workers.push(room.start(move |room| {
            let mut acquire = Box::pin(room.semaphore.acquire_async(n));
            for _ in 0..2 {
                let mut context = Context::from_waker(Waker::noop());
                if let std::task::Poll::Ready(permit) = acquire.as_mut().poll(&mut context) {
                    room.visit(permit?);
                    return Ok(1);
                }
                thread::yield_now();
            }
            Ok(0)
        }));
    }
    workers.into_iter().for_each(|worker| assert!(worker.join().is_ok()));
    room.require_idle(2);
}

/// Every request is either served or fails. No request waits forever.
fn closing_reaches_all_waiters<P: Policy>() {
    let room = Room::<P>::new(2, 2);
    let mut workers = room.waiters(2);
    workers.push(room.start(|room| {
        room.semaphore.close();
        Ok(0)
    }));
    for worker in workers {
        let answer = worker.join();
        assert!(matches!(answer, Ok(_) | Err(AcquireError::Closed)), "{answer:?}");
    }
    room.require_idle(2);
}

/// One thread lowers the limit, and then raises it again. The low limit is less than the size of
/// some requests, and less than the number of held permits. Meanwhile, another thread forgets a
/// permit, which removes it from the semaphore.
fn every_request_is_answered_when_the_limit_changes<P: Policy>() {
    let room = Room::<P>::new(3, 4);
    let mut workers = room.waiters(1);
    workers.push(room.start(|room| {
        for limit in [1, 4, 2] {
            room.semaphore.set_limit(limit).unwrap();
        }
        Ok(0)
    }));
    workers.push(room.start(|room| {
        if let Some(permit) = room.semaphore.try_acquire(1).optional()? {
            permit.forget();
            room.semaphore.set_limit(3).unwrap();
        }
        Ok(0)
    }));
    for worker in workers {
        let answer = worker.join();
        assert!(
            matches!(answer, Ok(_) | Err(AcquireError::TooMany { asked: 1 | 2, .. })),
            "{answer:?}"
        );
    }
    room.require_idle(room.semaphore.limit());
}

/// Defines a module of tests, either for one policy of the shipped semaphore or for one of the
/// simple semaphores in `lockset_semaphore::ladder`.
macro_rules! models {
    ($name:ident: $Type:ty, $($model:ident),* $(,)?) => {
        mod $name {
            #[allow(unused_imports, reason = "each module uses only one of them")]
            use lockset_semaphore::{Barging, Bounded, Fifo, Turns, ladder};

            $(
                #[test]
                fn $model() {
                    lockset_sync::explore(super::SCHEDULES, super::$model::<$Type>);
                }
            )*
        }
    };
}
pub(crate) use models;

macro_rules! model_each_policy {
    ($($model:ident),* $(,)?) => {
        models!(turns: Turns, $($model),*);
        models!(fifo: Fifo, $($model),*);
        models!(bounded: Bounded<2>, $($model),*);
        models!(barging: Barging, $($model),*);
    };
}

model_each_policy!(
    threads_and_tasks_exclude_each_other,
    threads_and_tasks_share_three_permits,
    requests_that_give_up_lose_no_permit,
    closing_reaches_all_waiters,
    every_request_is_answered_when_the_limit_changes,
);
