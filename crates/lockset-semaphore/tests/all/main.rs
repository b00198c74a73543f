//! Tests the semaphore without a model checker.
//!
//! The crate `lockset-conformance` has groups of tests for all kinds of locks. This file runs the
//! groups `lock` and `permits`, with the semaphore's blocking methods and with its async ones.
//! Other tests in this file check the semaphore's methods and counts on a single thread, where
//! every step is known. The last tests check that acquiring permits does not allocate.

mod keys;
mod ladder;
mod locks;
mod miri;
mod wakers;

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;
use std::pin::{Pin, pin};
use std::process::{ExitCode, Termination};
use std::sync::{Arc, Barrier};
use std::task::{Context, Poll, Wake, Waker};
use std::thread;
use std::time::Instant;

use lockset_api::{Blocking, ByRef, Deadline, Optional};
use lockset_checked::Checked;
use lockset_conformance::{PermitsSubject, Subject, Watched, suite};
use lockset_semaphore::{
    Acquire, AcquireError, Barging, Bounded, Fifo, Handle, MAX_PERMITS, Permit, Policy, Semaphore,
    SemaphoreWith, Turns,
};

/// A semaphore with one permit, tested as a lock. All handles from `open` share one semaphore.
struct One<L>(Arc<L>);

impl<L: lockset_api::Lock + Send + Sync + 'static> Subject for One<L> {
    type Lock = ByRef<Arc<L>>;

    fn open(&self) -> Self::Lock {
        ByRef::new(Arc::clone(&self.0))
    }
}

/// Creates semaphores with any number of permits.
struct Any<P>(fn(usize) -> P);

impl<P: lockset_api::Permits + Sync + 'static> PermitsSubject for Any<P> {
    type Permits = P;

    fn with_permits(&self, permits: usize) -> P {
        (self.0)(permits)
    }
}

/// Returns a semaphore for the tests of its async methods. The suites call blocking methods, so
/// [`Blocking`] turns the async methods into blocking methods.
fn blocking(permits: usize) -> Blocking<Semaphore> {
    Blocking::new(Semaphore::new(permits))
}

/// Like [`blocking`], with a semaphore that [`Checked`] watches for deadlocks.
fn watched(permits: usize) -> Blocking<Checked<Semaphore>> {
    Blocking::new(Checked::new(Semaphore::new(permits)).permits(permits))
}

suite!(threads_one_permit: One(Arc::new(Semaphore::new(1))) => lock);
suite!(threads: Any(Semaphore::new) => permits);
suite!(fifo_one_permit: One(Arc::new(SemaphoreWith::<Fifo>::new(1))) => lock);
suite!(fifo: Any(SemaphoreWith::<Fifo>::new) => permits);
suite!(unfair_one_permit: One(Arc::new(SemaphoreWith::<Barging>::new(1))) => lock);
suite!(unfair: Any(SemaphoreWith::<Barging>::new) => permits);
suite!(tasks_one_permit: One(Arc::new(blocking(1))) => lock);
suite!(tasks: Any(blocking) => permits);

suite!(watched_one_permit: One(Arc::new(Checked::new(Semaphore::new(1)))) => lock);
suite!(watched_threads: Watched::new(Any(Semaphore::new)) => permits);
suite!(watched_tasks_one_permit: One(Arc::new(watched(1))) => lock);
suite!(watched_tasks: Any(watched) => permits);

/// Runs each example as a test. The examples contain their own assertions.
macro_rules! examples {
    ($($name:ident: $path:literal,)+) => {$(
        #[path = $path]
        mod $name;

        #[test]
        fn $name() {
            assert_eq!($name::main().report(), ExitCode::SUCCESS);
        }
    )+};
}

examples! {
    gateway: "../../examples/gateway.rs",
    ladder_example: "../../examples/semaphore_ladder.rs",
    philosophers: "../../examples/philosophers.rs",
    readers_writers: "../../examples/readers_writers.rs",
    work_list: "../../examples/work_list.rs",
}

fn poll<S: Handle>(acquire: &mut Pin<&mut Acquire<S>>) -> Poll<Result<Permit<S>, AcquireError>> {
    acquire.as_mut().poll(&mut Context::from_waker(Waker::noop()))
}

fn is_granted<S: Handle>(acquire: &mut Pin<&mut Acquire<S>>) -> bool {
    matches!(poll(acquire), Poll::Ready(Ok(_)))
}

/// Returns a deadline that has passed by the time it is checked.
fn now() -> Deadline {
    Deadline::at(Instant::now())
}

#[test]
fn counts_report_free_held_and_waiting() {
    let semaphore = Semaphore::new(3);
    let held = semaphore.acquire(2).unwrap();
    let mut waiter = pin!(semaphore.acquire_async(2));
    assert!(poll(&mut waiter).is_pending());
    let counts =
        || (semaphore.limit(), semaphore.available(), semaphore.in_use(), semaphore.waiting());
    assert_eq!(counts(), (3, 1, 2, 1));
    drop(held);
    assert_eq!(counts(), (3, 1, 2, 0), "wrong counts after the grant");
    let Poll::Ready(Ok(permit)) = poll(&mut waiter) else { panic!("the request was not granted") };
    drop(permit);
    assert_eq!(counts(), (3, 3, 0, 0));
}

#[test]
fn owned_permits_keep_the_semaphore_alive() {
    let semaphore = Arc::new(Semaphore::new(2));
    let one = semaphore.acquire_owned(1).unwrap();
    let two = semaphore.try_acquire_owned(1).unwrap();
    assert!(semaphore.acquire_owned_until(1, now()).optional().unwrap().is_none());
    assert_eq!(Arc::strong_count(&semaphore), 3);
    drop((one, two));
    assert_eq!(Arc::strong_count(&semaphore), 1);
    assert_eq!(semaphore.available(), 2);
}

#[test]
fn a_split_permit_is_released_in_parts() {
    let semaphore = Semaphore::new(3);
    let mut all = semaphore.acquire(3).unwrap();
    assert!(all.split(4).is_none());
    assert_eq!(all.count(), 3, "a failed split took permits");
    let nothing = all.split(0).unwrap();
    let mut two = all.split(2).unwrap();
    drop((nothing, all));
    assert_eq!(semaphore.available(), 1);
    two.merge(semaphore.acquire(1).unwrap()).unwrap();
    assert_eq!(two.count(), 3);
    assert_eq!(semaphore.available(), 0);
    drop(two);
    assert_eq!(semaphore.available(), 3);
}

/// Uses the semaphore as a token bucket: each request consumes a token, and more tokens are added
/// over time.
#[test]
fn a_growing_semaphore_lets_requests_wait_for_more_permits_than_exist() {
    let bucket = Semaphore::growing(1);
    bucket.acquire(1).unwrap().forget();
    assert!(
        bucket.try_acquire(2).optional().unwrap().is_none(),
        "two permits were granted too early"
    );
    let mut two = pin!(bucket.acquire_async(2));
    bucket.add_permits(1).unwrap();
    assert!(poll(&mut two).is_pending());
    bucket.set_limit(0).unwrap();
    assert!(poll(&mut two).is_pending(), "a lowered limit failed the request");
    bucket.add_permits(2).unwrap();
    assert!(is_granted(&mut two));
    assert_eq!(
        bucket.acquire(MAX_PERMITS + 1).unwrap_err(),
        AcquireError::TooMany { asked: MAX_PERMITS + 1, limit: 2 }
    );
}

#[test]
fn free_permits_are_granted_even_after_the_deadline() {
    let semaphore = Semaphore::new(1);
    let held = semaphore.acquire_until(1, now()).optional().unwrap();
    assert!(held.is_some());
    assert!(semaphore.acquire_until(1, now()).optional().unwrap().is_none());
    assert_eq!(semaphore.waiting(), 0);
}

#[test]
fn zero_permits_are_granted_at_once() {
    let semaphore = Semaphore::new(1);
    let held = semaphore.acquire(1).unwrap();
    let mut waiter = pin!(semaphore.acquire_async(1));
    assert!(poll(&mut waiter).is_pending());
    semaphore.set_limit(0).unwrap();
    assert_eq!(semaphore.acquire(0).unwrap().count(), 0);
    semaphore.close();
    assert_eq!(semaphore.acquire(0).unwrap_err(), AcquireError::Closed);
    drop(held);
}

fn is_send_and_sync<T: Send + Sync>() {}

#[test]
fn all_types_are_send_and_sync() {
    is_send_and_sync::<Semaphore>();
    is_send_and_sync::<SemaphoreWith<Barging>>();
    is_send_and_sync::<SemaphoreWith<Bounded<3>>>();
    is_send_and_sync::<Permit<&'static Semaphore>>();
    is_send_and_sync::<Permit<Arc<Semaphore>>>();
    is_send_and_sync::<Acquire<&'static Semaphore>>();
    is_send_and_sync::<Acquire<Arc<Semaphore>>>();
}

/// `Semaphore::new` is a const function, so a `static` needs no lazy initialization. The future's
/// type has a name, so a struct can hold it.
#[test]
fn a_static_can_hold_a_semaphore_and_a_struct_its_future() {
    static PERMITS: Semaphore = Semaphore::new(2);
    struct Call {
        permit: Acquire<&'static Semaphore>,
    }
    let call = Call { permit: PERMITS.acquire_async(1) };
    assert_eq!(format!("{:?}", call.permit), "Acquire { wants: 1, .. }");
}

/// These sizes were measured with std's futex-based mutex. The crate does not guarantee them. This
/// test only makes sure that a change is noticed.
// Not on Windows: the sizes are those of Linux.
#[cfg(all(target_os = "linux", target_pointer_width = "64"))]
#[test]
fn the_semaphore_and_its_future_are_small() {
    assert_eq!(size_of::<Semaphore>(), 88);
    assert!(size_of::<Acquire<&Semaphore>>() <= 96, "{}", size_of::<Acquire<&Semaphore>>());
}

// The next tests are for bugs that tokio fixed in its own semaphore in 2026. The numbers are those
// of the pull requests. `wakers.rs` tests for two more of these bugs: wakers that are called with
// the queue locked (#8529), and permits that are lost if foreign code panics (#8542).

/// tokio #8021: `forget_permits` also cleared the flag that marks the semaphore as closed.
#[test]
fn a_closed_semaphore_is_not_reopened_by_forgotten_permits() {
    let semaphore = Semaphore::new(3);
    let held = semaphore.acquire(2).unwrap();
    semaphore.close();
    held.forget();
    assert!(semaphore.is_closed());
    assert_eq!(semaphore.try_acquire(1).optional().unwrap_err(), AcquireError::Closed);
    semaphore.set_limit(0).unwrap();
    semaphore.set_limit(5).unwrap();
    assert!(semaphore.is_closed(), "reopened by another limit");
    assert_eq!(semaphore.acquire(1).unwrap_err(), AcquireError::Closed);
}

/// tokio #8371: in tokio, a task may do only a limited number of operations before it has to yield.
/// A task that had reached this limit did not join the queue when it was polled, so later requests
/// overtook it.
#[test]
fn polling_a_waiter_again_does_not_change_the_order() {
    struct Idle;
    impl Wake for Idle {
        fn wake(self: Arc<Self>) {}
    }
    let semaphore = Semaphore::new(1);
    let held = semaphore.acquire(1).unwrap();
    let mut first = pin!(semaphore.acquire_async(1));
    let mut second = pin!(semaphore.acquire_async(1));
    for _ in 0..1_000 {
        // Each poll uses a new waker, as if the task moved between runtimes.
        let waker = Waker::from(Arc::new(Idle));
        assert!(first.as_mut().poll(&mut Context::from_waker(&waker)).is_pending());
        assert!(poll(&mut second).is_pending());
    }
    drop(held);
    assert!(poll(&mut second).is_pending(), "the second was served first");
    assert!(is_granted(&mut first), "the first was not served");
    assert!(is_granted(&mut second));
}

/// tokio #8548: a request for more permits than a semaphore can have was accepted, and the
/// requested number overflowed.
#[test]
fn requests_beyond_the_maximum_are_refused() {
    let semaphore = Semaphore::new(MAX_PERMITS);
    for asked in [MAX_PERMITS + 1, 1 << (usize::BITS - 2), usize::MAX] {
        let error = AcquireError::TooMany { asked, limit: MAX_PERMITS };
        assert_eq!(semaphore.acquire(asked).unwrap_err(), error);
        assert_eq!(semaphore.try_acquire(asked).optional().unwrap_err(), error);
        let mut acquire = pin!(semaphore.acquire_async(asked));
        assert!(matches!(poll(&mut acquire), Poll::Ready(Err(e)) if e == error));
        assert_eq!(semaphore.set_limit(asked).unwrap_err().asked, asked);
    }
    let all = semaphore.acquire(MAX_PERMITS).unwrap();
    assert_eq!(semaphore.set_limit(0), Ok(MAX_PERMITS));
    assert_eq!(semaphore.available(), 0);
    assert_eq!(semaphore.in_use(), MAX_PERMITS);
    assert_eq!(semaphore.set_limit(MAX_PERMITS), Ok(0));
    drop(all);
    assert_eq!(semaphore.available(), MAX_PERMITS);
    assert_eq!(semaphore.in_use(), 0);
}

/// tokio #8405: a permit stored its count in a narrower type than the semaphore, so the count of
/// merged permits could overflow.
#[test]
fn a_request_may_be_as_large_as_the_semaphore() {
    let large = u32::MAX as usize + 2;
    let semaphore = Semaphore::new(large);
    let permit = semaphore.acquire(large).unwrap();
    assert_eq!(permit.count(), large);
    assert_eq!(semaphore.available(), 0);
}

// The remaining tests check that acquiring permits does not allocate, with or without waiting.

thread_local! {
    static ALLOCATIONS: Cell<u64> = const { Cell::new(0) };
}

struct Counting;

// SAFETY: this forwards to the system's allocator, and counting does not allocate.
unsafe impl GlobalAlloc for Counting {
    // SAFETY: the caller keeps the contract of `GlobalAlloc`, which is also the system allocator's.
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        // A thread that is exiting may already have lost its thread-locals. Then the allocation is
        // not counted.
        let _ = ALLOCATIONS.try_with(|count| count.set(count.get() + 1));
        // SAFETY: as the caller promises.
        unsafe { System.alloc(layout) }
    }

    // SAFETY: as above.
    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        // SAFETY: as the caller promises.
        unsafe { System.dealloc(pointer, layout) }
    }
}

#[global_allocator]
static ALLOCATOR: Counting = Counting;

fn allocations_in(work: impl FnOnce()) -> u64 {
    let before = ALLOCATIONS.get();
    work();
    ALLOCATIONS.get() - before
}

#[test]
fn allocations_are_counted() {
    assert_eq!(allocations_in(|| drop(Box::new(1))), 1);
}

#[test]
fn taking_free_permits_allocates_nothing() {
    let semaphore = SemaphoreWith::<Fifo>::new(2);
    let mut context = Context::from_waker(Waker::noop());
    let count = allocations_in(|| {
        drop(semaphore.acquire(1).unwrap());
        drop(semaphore.try_acquire(2).optional().unwrap());
        assert!(pin!(semaphore.acquire_async(1)).poll(&mut context).is_ready());
    });
    assert_eq!(count, 0);
}

#[test]
fn a_task_that_waits_allocates_nothing() {
    let semaphore = SemaphoreWith::<Fifo>::new(1);
    let mut context = Context::from_waker(Waker::noop());
    let count = allocations_in(|| {
        let held = semaphore.acquire(1).unwrap();
        let mut first = pin!(semaphore.acquire_async(1));
        let mut second = pin!(semaphore.acquire_async(1));
        assert!(first.as_mut().poll(&mut context).is_pending());
        assert!(second.as_mut().poll(&mut context).is_pending());
        drop(held);
        let Poll::Ready(Ok(permit)) = first.poll(&mut context) else {
            panic!("the first waiter was not served")
        };
        drop(permit);
        assert!(second.poll(&mut context).is_ready());
    });
    assert_eq!(count, 0);
}

#[test]
fn the_locks_of_tasks_allocate_nothing() {
    fn wait<G>(held: G, waiter: impl Future) {
        let mut context = Context::from_waker(Waker::noop());
        let mut waiter = pin!(waiter);
        assert!(waiter.as_mut().poll(&mut context).is_pending());
        drop(held);
        assert!(waiter.poll(&mut context).is_ready());
    }
    let mutex = lockset_semaphore::tasks::Mutex::new(());
    let lock = lockset_semaphore::tasks::RwLock::new(());
    let count = allocations_in(|| {
        wait(mutex.blocking_lock(), mutex.lock());
        wait(lock.blocking_write(), lock.read());
        wait(lock.blocking_read(), lock.write());
    });
    assert_eq!(count, 0);
}

#[test]
fn threads_that_wait_allocate_nothing() {
    fn case<P: Policy>() -> u64 {
        let semaphore = SemaphoreWith::<P>::new(1);
        let start = Barrier::new(4);
        let work = || {
            start.wait();
            allocations_in(|| (0..5_000).for_each(|_| drop(semaphore.acquire(1).unwrap())))
        };
        thread::scope(|scope| {
            let workers: Vec<_> = (0..4).map(|_| scope.spawn(work)).collect();
            workers.into_iter().map(|worker| worker.join().unwrap()).sum()
        })
    }
    assert_eq!(case::<Turns>(), 0);
    assert_eq!(case::<Fifo>(), 0);
    assert_eq!(case::<Barging>(), 0);
}

#[test]
fn a_busy_semaphore_allocates_nothing() {
    let semaphore = SemaphoreWith::<Fifo>::new(1);
    let _held = semaphore.acquire(1).unwrap();
    assert_eq!(allocations_in(|| assert!(semaphore.try_acquire(1).is_err())), 0);
}
