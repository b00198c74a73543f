//! Tests the ladder on real threads. The ladder consists of six simple semaphores, its *stages*,
//! each of which repairs a flaw of the previous stage. The first tests in this file run for every
//! stage. The other tests are for the later stages, which have a queue, deadlines or tasks.
//!
//! The documentation of the module `ladder` says how many system calls and sleeps each stage needs.
//! `examples/semaphore_ladder.rs`, which also runs as a test, checks these numbers.

mod polled;

use std::future::poll_fn;
use std::panic;
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Mutex, mpsc};
use std::task::Poll;
use std::thread;
use std::time::Duration;

use lockset_api::{Deadline, block_on};
use lockset_semaphore::for_each_stage;
use lockset_semaphore::ladder::{
    self, AsyncSemaphore, Calls, QueuedSemaphore, RawSemaphore, TimedSemaphore, Wakers,
};

const THREADS: u32 = 8;
const ROUNDS: u32 = 50;
const PERMITS: u32 = 3;

fn held_permits_never_exceed_the_total<S: RawSemaphore>() {
    let semaphore = S::new(PERMITS);
    let held = AtomicU32::new(0);
    let work = &|n| {
        for _ in 0..ROUNDS {
            let _permits = semaphore.acquire(n);
            // Relaxed: ordering the changes of the count is the semaphore's job.
            let others = held.fetch_add(n, Ordering::Relaxed);
            assert!(others + n <= PERMITS, "{others} and {n} of {PERMITS} are held");
            held.fetch_sub(n, Ordering::Relaxed);
        }
    };
    thread::scope(|scope| {
        for thread in 0..THREADS {
            scope.spawn(move || work(1 + thread % PERMITS));
        }
    });
    assert_eq!(semaphore.available(), PERMITS);
}

fn a_try_acquire_takes_all_or_nothing<S: RawSemaphore>() {
    let semaphore = S::new(PERMITS);
    let two = semaphore.try_acquire(2).expect("two of three free permits must be granted");
    assert!(semaphore.try_acquire(2).is_none());
    assert_eq!(two.count(), 2);
    assert_eq!(semaphore.available(), 1);
    drop(two);
    assert!(semaphore.try_acquire(PERMITS).is_some());
    assert!(semaphore.try_acquire(PERMITS + 1).is_none());
}

fn an_acquire_waits_for_enough_permits<S: RawSemaphore>() {
    let semaphore = S::new(0);
    let released = AtomicU32::new(0);
    thread::scope(|scope| {
        let (started, starts) = mpsc::channel();
        let semaphore = &semaphore;
        let released = &released;
        let waiter = scope.spawn(move || {
            started.send(()).unwrap();
            let _held = semaphore.acquire(2);
            // Relaxed: the semaphore has to order both additions before this load.
            released.load(Ordering::Relaxed)
        });
        starts.recv().unwrap();
        for _ in 0..2 {
            // Relaxed: as above.
            released.fetch_add(1, Ordering::Relaxed);
            semaphore.release(1);
        }
        assert_eq!(waiter.join().unwrap(), 2);
    });
}

fn a_panic_releases_the_permits<S: RawSemaphore>() {
    let semaphore = S::new(1);
    let caught = panic::catch_unwind(panic::AssertUnwindSafe(|| {
        let _held = semaphore.acquire(1);
        panic::resume_unwind(Box::new("on purpose"));
    }));
    assert!(caught.is_err());
    assert_eq!(semaphore.available(), 1);
}

/// Returns the text of the row `name` in the table of a module's documentation. `page` is the
/// source code of the module.
fn row<'a>(page: &'a str, name: &str) -> &'a str {
    let row = |line: &'a str| line.strip_prefix("//! | ")?.strip_prefix(name)?.strip_prefix(" | ");
    let rows: Vec<_> = page.lines().filter_map(row).collect();
    assert_eq!(rows.len(), 1, "wrong number of rows `{name}` on the page");
    rows[0]
}

fn the_system_calls_are_as_documented<S: RawSemaphore>(page: &str) {
    let semaphore = S::new(1);
    let calls = Calls::of_this_thread();
    let before = calls.wakes() + calls.sleeps();
    drop(semaphore.acquire(1));
    let row = row(page, "system calls for an uncontended acquire and release");
    let (documented, _) = row.split_at(1);
    assert_eq!(documented.parse(), Ok(calls.wakes() + calls.sleeps() - before));
}

/// While a large request waits, a small request tries to take a free permit.
fn the_overtaking_is_as_documented<S: RawSemaphore>(page: &str) {
    let semaphore = S::new(2);
    let held = semaphore.acquire(1);
    let passed = thread::scope(|scope| {
        let (asleep, sleeps) = mpsc::channel();
        let semaphore = &semaphore;
        scope.spawn(move || {
            let calls = Calls::of_this_thread();
            assert_eq!(calls.sleeps(), 0, "a new thread must have no calls");
            assert_eq!(calls.wakes(), 0, "a new thread must have no calls");
            asleep.send(calls).unwrap();
            drop(semaphore.acquire(2));
        });
        let large = sleeps.recv().unwrap();
        while large.sleeps() == 0 {
            thread::yield_now();
        }
        let passed = semaphore.try_acquire(1).is_some();
        drop(held);
        passed
    });
    assert_eq!(passed, row(page, "overtaking").starts_with("without limit"));
    assert_eq!(passed, !row(page, "overtaking").starts_with("none"));
}

macro_rules! tests {
    ($Stage:ty; $($test:ident($($page:expr)?))*) => {$(
        #[test]
        fn $test() {
            super::$test::<$Stage>($($page)?);
        }
    )*};
}

macro_rules! test_each {
    ($($name:ident: $Stage:ident),*) => {$(
        mod $name {
            const PAGE: &str = include_str!(concat!("../../src/ladder/", stringify!($name), ".rs"));

            tests! { super::ladder::$Stage;
                held_permits_never_exceed_the_total()
                a_try_acquire_takes_all_or_nothing()
                an_acquire_waits_for_enough_permits()
                a_panic_releases_the_permits()
                the_system_calls_are_as_documented(PAGE)
                the_overtaking_is_as_documented(PAGE)
            }
        }
    )*};
}

for_each_stage!(test_each);

fn wait_for_waiting<S: QueuedSemaphore>(semaphore: &S, count: usize) {
    while semaphore.waiting() != count {
        thread::yield_now();
    }
}

fn requests_are_served_in_order<S: QueuedSemaphore>() {
    let semaphore = S::new(0);
    let order = Mutex::new(Vec::new());
    thread::scope(|scope| {
        for n in [2, 1, 3] {
            let before = semaphore.waiting();
            let semaphore = &semaphore;
            let order = &order;
            scope.spawn(move || {
                std::mem::forget(semaphore.acquire(n));
                order.lock().unwrap().push(n);
            });
            wait_for_waiting(semaphore, before + 1);
        }
        for (served, waiting) in [(2, 2), (1, 1), (3, 0)] {
            semaphore.release(served);
            assert_eq!(semaphore.waiting(), waiting);
            while order.lock().unwrap().last() != Some(&served) {
                thread::yield_now();
            }
        }
    });
    assert_eq!(order.into_inner().unwrap(), [2, 1, 3]);
}

#[test]
fn stages_with_a_queue_serve_in_order() {
    requests_are_served_in_order::<ladder::FifoQueue>();
    requests_are_served_in_order::<ladder::GivingUp>();
    requests_are_served_in_order::<Wakers>();
}

/// One permit is held all the time, so the large request cannot be served. If the large request is
/// ahead of the small request in the queue, the small request is served once the large request has
/// given up.
fn a_waiter_that_gives_up_leaves_the_queue<S: TimedSemaphore>() {
    let semaphore = S::new(2);
    let held = semaphore.acquire(1);
    let soon = Deadline::after(Duration::from_millis(5));
    thread::scope(|scope| {
        let large = scope.spawn(|| semaphore.acquire_until(2, soon).is_none());
        let small = scope.spawn(|| semaphore.acquire(1).count());
        assert!(large.join().unwrap());
        assert_eq!(small.join().unwrap(), 1);
    });
    drop(held);
    assert_eq!(semaphore.available(), 2);
    assert_eq!(semaphore.waiting(), 0);
}

#[test]
fn waiters_that_give_up_leave_the_queue() {
    a_waiter_that_gives_up_leaves_the_queue::<ladder::GivingUp>();
    a_waiter_that_gives_up_leaves_the_queue::<Wakers>();
}

#[test]
fn a_thread_behind_a_task_waits_for_its_turn() {
    let semaphore = Wakers::new(1);
    let held = semaphore.acquire(1);
    let mut task = pin!(semaphore.acquire_async(1));
    thread::scope(|scope| {
        block_on(poll_fn(|context| Poll::Ready(task.as_mut().poll(context).is_pending())));
        let thread = scope.spawn(|| semaphore.acquire(1).count());
        wait_for_waiting(&semaphore, 2);
        drop(held);
        assert_eq!(semaphore.waiting(), 1, "the release did not serve one waiter");
        drop(block_on(task));
        assert_eq!(thread.join().unwrap(), 1);
    });
}

#[test]
fn a_dropped_future_releases_its_permit() {
    let semaphore = Wakers::new(1);
    let held = semaphore.acquire(1);
    let mut dropped = Box::pin(semaphore.acquire_async(1));
    let is_pending = |future: Pin<&mut ladder::wakers::Acquire<'_>>| {
        let mut future = future;
        block_on(poll_fn(|context| Poll::Ready(future.as_mut().poll(context).is_pending())))
    };
    assert!(is_pending(dropped.as_mut()));
    drop(held);
    assert_eq!(semaphore.available(), 0, "the permit was not granted to the future");
    assert_eq!(semaphore.waiting(), 0, "the future still waits");
    drop(dropped);
    assert!(semaphore.try_acquire(1).is_some());
}

#[test]
fn a_waker_may_use_its_semaphore() {
    struct UsesIt(Wakers);
    impl std::task::Wake for UsesIt {
        fn wake(self: std::sync::Arc<Self>) {
            // If the semaphore called `wake` with its mutex locked, this line would block forever.
            assert_eq!(self.0.available(), 0);
            self.0.release(1);
        }
    }
    let shared = std::sync::Arc::new(UsesIt(Wakers::new(0)));
    let waker = std::task::Waker::from(std::sync::Arc::clone(&shared));
    let mut future = shared.0.acquire_async(1);
    let mut context = std::task::Context::from_waker(&waker);
    assert!(Pin::new(&mut future).poll(&mut context).is_pending());
    shared.0.release(1);
    assert_eq!(shared.0.available(), 1);
    drop(future);
    assert_eq!(shared.0.available(), 2, "the dropped future kept its permit");
}
