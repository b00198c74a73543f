//! Tests the semaphore with async tasks. The tasks run in a runtime, wait in the same queue as
//! threads, or have wakers that misbehave.
//!
//! Wakers are foreign code. They may panic, both when they are called and when they are dropped,
//! and they may use the semaphore. Even then, the semaphore must not lose a permit or a wake-up,
//! whatever happens to the future afterwards.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicU32, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, RawWaker, RawWakerVTable, Wake, Waker};
use std::thread;
use std::time::Duration;

use lockset_api::{Deadline, Optional};
use lockset_conformance::{Check, PATIENCE, run};
use lockset_semaphore::{
    Acquire, AcquireError, Barging, Bounded, Fifo, Handle, Permit, Policy, Semaphore,
    SemaphoreWith, Turns,
};
use tokio::runtime::{Builder, Runtime};
use tokio::task::yield_now;

fn runtime_with_one_thread() -> Runtime {
    Builder::new_current_thread().enable_time().build().unwrap()
}

fn runtime_with_two_threads() -> Runtime {
    Builder::new_multi_thread().worker_threads(2).enable_time().build().unwrap()
}

fn wait_for_waiting(semaphore: &Semaphore, count: usize) {
    while semaphore.waiting() != count {
        thread::yield_now();
    }
}

#[test]
fn tasks_never_hold_more_permits_than_exist() {
    for runtime in [runtime_with_one_thread(), runtime_with_two_threads()] {
        let semaphore = Arc::new(Semaphore::new(3));
        let inside = Arc::new(AtomicUsize::new(0));
        let task = |semaphore: Arc<Semaphore>, inside: Arc<AtomicUsize>| async move {
            for _ in 0..100 {
                let _permit = semaphore.acquire_async(1).await.unwrap();
                // SeqCst: speed does not matter here.
                assert!(inside.fetch_add(1, Ordering::SeqCst) < 3);
                yield_now().await;
                inside.fetch_sub(1, Ordering::SeqCst);
            }
        };
        runtime.block_on(async {
            let start = |_| tokio::spawn(task(Arc::clone(&semaphore), Arc::clone(&inside)));
            for task in (0..20).map(start).collect::<Vec<_>>() {
                task.await.unwrap();
            }
        });
        assert_eq!(semaphore.available(), 3);
        assert_eq!(semaphore.waiting(), 0);
    }
}

#[test]
fn a_task_that_the_runtime_times_out_leaves_the_queue() {
    let semaphore = Semaphore::new(1);
    let held = semaphore.acquire(1).unwrap();
    runtime_with_one_thread().block_on(async {
        let wait = tokio::time::timeout(Duration::from_millis(1), semaphore.acquire_async(1));
        assert!(wait.await.is_err());
    });
    assert_eq!(semaphore.waiting(), 0);
    drop(held);
    assert_eq!(semaphore.available(), 1);
}

#[test]
fn tasks_leave_the_queue_when_their_runtime_is_dropped() {
    let semaphore = Arc::new(Semaphore::new(1));
    let held = semaphore.acquire(1).unwrap();
    let runtime = runtime_with_two_threads();
    for _ in 0..5 {
        let semaphore = Arc::clone(&semaphore);
        runtime.spawn(async move { semaphore.acquire_async(1).await.map(drop) });
    }
    wait_for_waiting(&semaphore, 5);
    drop(runtime);
    assert_eq!(semaphore.waiting(), 0);
    drop(held);
    assert_eq!(semaphore.available(), 1);
}

#[test]
fn threads_and_tasks_are_served_in_order_of_arrival() {
    let semaphore = Arc::new(Semaphore::new(1));
    let held = semaphore.acquire(1).unwrap();
    let order = Arc::new(Mutex::new(Vec::new()));
    let runtime = runtime_with_one_thread();
    let mut threads = Vec::new();
    let mut tasks = Vec::new();
    for number in 0..6 {
        let semaphore = Arc::clone(&semaphore);
        let order = Arc::clone(&order);
        let queue = Arc::clone(&semaphore);
        if number % 2 == 0 {
            threads.push(thread::spawn(move || {
                let _permit = semaphore.acquire(1).unwrap();
                order.lock().unwrap().push(number);
            }));
            wait_for_waiting(&queue, number + 1);
        } else {
            tasks.push(runtime.spawn(async move {
                let _permit = semaphore.acquire_async(1).await.unwrap();
                order.lock().unwrap().push(number);
            }));
            runtime.block_on(async {
                while queue.waiting() != number + 1 {
                    yield_now().await;
                }
            });
        }
    }
    drop(held);
    runtime.block_on(async {
        for task in tasks {
            task.await.unwrap();
        }
    });
    threads.into_iter().for_each(|thread| thread.join().unwrap());
    assert_eq!(*order.lock().unwrap(), [0, 1, 2, 3, 4, 5]);
}

/// Inside a runtime, `blocking_acquire` of tokio's semaphore panics. This semaphore's `acquire`
/// blocks the runtime's thread, like every blocking call.
#[test]
fn a_blocking_acquire_inside_a_runtime_blocks() {
    let semaphore = Arc::new(Semaphore::new(1));
    let held = semaphore.acquire_owned(1).unwrap();
    let waiter = Arc::clone(&semaphore);
    let blocked = thread::spawn(move || {
        runtime_with_one_thread().block_on(async { waiter.acquire(1).unwrap().count() })
    });
    wait_for_waiting(&semaphore, 1);
    drop(held);
    assert_eq!(blocked.join().unwrap(), 1);
}

fn poll<S: Handle>(
    acquire: &mut Pin<&mut Acquire<S>>,
    waker: &Waker,
) -> Poll<Result<Permit<S>, AcquireError>> {
    acquire.as_mut().poll(&mut Context::from_waker(waker))
}

fn panics<T>(work: impl FnOnce() -> T) -> bool {
    catch_unwind(AssertUnwindSafe(work)).is_err()
}

/// Returns a waker that panics when it is called.
fn panicking_waker() -> Waker {
    struct Panics;
    impl Wake for Panics {
        fn wake(self: Arc<Self>) {
            panic!("a waker that panics");
        }
    }
    Waker::from(Arc::new(Panics))
}

/// Returns a waker whose clones panic when they are dropped.
fn waker_whose_clones_panic() -> Waker {
    const NONE: *const () = std::ptr::null();
    static ORIGINAL: RawWakerVTable = RawWakerVTable::new(clone, nothing, nothing, nothing);
    static CLONE: RawWakerVTable = RawWakerVTable::new(clone, nothing, nothing, panic);
    fn clone(_: *const ()) -> RawWaker {
        RawWaker::new(NONE, &CLONE)
    }
    fn nothing(_: *const ()) {}
    fn panic(_: *const ()) {
        panic!("a waker that panics when it is dropped");
    }
    // SAFETY: the functions use no pointer, and may be called on any thread.
    unsafe { Waker::new(NONE, &ORIGINAL) }
}

/// Checks that all permits are free, and that no request waits.
fn assert_idle<P: Policy>(semaphore: &SemaphoreWith<P>, permits: usize) {
    let counts = (semaphore.available(), semaphore.in_use(), semaphore.waiting());
    assert_eq!(counts, (permits, 0, 0));
    assert_eq!(semaphore.acquire(permits).unwrap().count(), permits);
}

/// There are three waiters, and the second waiter's waker panics when it is called. Then the other
/// two waiters are polled again. Finally, all three futures are dropped, in every possible order.
#[test]
fn a_waker_that_panics_loses_no_permit() {
    fn case<P: Policy>(order: [usize; 3]) {
        let semaphore = SemaphoreWith::<P>::new(2);
        let held = semaphore.acquire(2).unwrap();
        let mut waiters = [(); 3].map(|()| Some(Box::pin(semaphore.acquire_async(1))));
        for (index, waiter) in waiters.iter_mut().enumerate() {
            let waker = if index == 1 { panicking_waker() } else { Waker::noop().clone() };
            let mut waiter = waiter.as_mut().unwrap().as_mut();
            assert!(poll(&mut waiter, &waker).is_pending());
        }
        let mut count = u32::from(panics(|| drop(held)));
        for index in [0, 2] {
            let mut waiter = waiters[index].as_mut().unwrap().as_mut();
            count += u32::from(panics(|| drop(poll(&mut waiter, Waker::noop()))));
        }
        for index in order {
            count += u32::from(panics(|| waiters[index] = None));
        }
        assert_eq!(count, 1, "wrong number of panics");
        assert_idle(&semaphore, 2);
    }
    for order in [[0, 1, 2], [0, 2, 1], [1, 0, 2], [1, 2, 0], [2, 0, 1], [2, 1, 0]] {
        case::<Turns>(order);
        case::<Fifo>(order);
        case::<Bounded>(order);
        case::<Barging>(order);
    }
}

/// The first waiter's waker drops that waiter's future before the second waiter has been served.
/// The drop itself then serves the second waiter, whose waker panics.
#[test]
fn a_waker_that_panics_inside_another_waker_loses_no_permit() {
    type Owned<P> = Pin<Box<Acquire<Arc<SemaphoreWith<P>>>>>;
    struct Drops<P: Policy>(Mutex<Option<Owned<P>>>);
    impl<P: Policy> Wake for Drops<P> {
        fn wake(self: Arc<Self>) {
            let first = self.0.lock().unwrap().take();
            drop(first);
        }
    }
    fn case<P: Policy>() {
        let semaphore = Arc::new(SemaphoreWith::<P>::new(2));
        let held = semaphore.acquire(2).unwrap();
        let mut first = Box::pin(semaphore.acquire_owned_async(1));
        let drops = Arc::new(Drops(Mutex::new(None)));
        let waker = Waker::from(Arc::clone(&drops));
        assert!(poll(&mut first.as_mut(), &waker).is_pending());
        *drops.0.lock().unwrap() = Some(first);
        let mut second = pin!(semaphore.acquire_async(1));
        assert!(poll(&mut second, &panicking_waker()).is_pending());
        assert!(panics(|| drop(held)));
        assert!(poll(&mut second, Waker::noop()).is_ready());
        assert_idle(&semaphore, 2);
    }
    case::<Turns>();
    case::<Fifo>();
    case::<Bounded>();
    case::<Barging>();
}

/// The small request may overtake the large request. The small request takes its permit without
/// queueing, and then drops its clone of the waker. That drop panics.
#[test]
fn a_waker_that_panics_when_dropped_loses_no_permit() {
    let semaphore = SemaphoreWith::<Bounded>::new(2);
    let held = semaphore.acquire(1).unwrap();
    {
        let mut large = pin!(semaphore.acquire_async(2));
        assert!(poll(&mut large, Waker::noop()).is_pending());
        let mut small = pin!(semaphore.acquire_async(1));
        assert!(panics(|| poll(&mut small, &waker_whose_clones_panic())));
    }
    drop(held);
    assert_idle(&semaphore, 2);
}

/// While the first waiter's waker runs, the queue is unlocked, and the permit for the second waiter
/// is still free. A new request that arrives at this moment must not take that permit.
#[test]
fn a_newcomer_cannot_take_the_permit_of_the_next_waiter() {
    struct Greedy(Arc<SemaphoreWith<Bounded>>);
    impl Wake for Greedy {
        fn wake(self: Arc<Self>) {
            let now = Deadline::at(std::time::Instant::now());
            assert!(
                self.0.acquire_until(1, now).optional().unwrap().is_none(),
                "the newcomer overtook the second waiter"
            );
        }
    }
    let semaphore = Arc::new(SemaphoreWith::<Bounded>::new(2));
    let held = semaphore.acquire(2).unwrap();
    let mut first = pin!(semaphore.acquire_async(1));
    let mut second = pin!(semaphore.acquire_async(1));
    let greedy = Waker::from(Arc::new(Greedy(Arc::clone(&semaphore))));
    assert!(poll(&mut first, &greedy).is_pending());
    assert!(poll(&mut second, Waker::noop()).is_pending());
    drop(held);
    assert!(poll(&mut first, Waker::noop()).is_ready());
    assert!(poll(&mut second, Waker::noop()).is_ready());
}

/// How often [`Nosy`] wakers have used their semaphore.
static CALLED: AtomicU32 = AtomicU32::new(0);

/// A waker that uses the semaphore when it is called, and again when it is dropped.
struct Nosy(Arc<Semaphore>);

impl Nosy {
    fn use_semaphore(&self) {
        // This locks the queue.
        let _ = self.0.waiting();
        // Relaxed: only one thread changes the number.
        CALLED.fetch_add(1, Ordering::Relaxed);
    }
}

impl Wake for Nosy {
    fn wake(self: Arc<Self>) {
        self.use_semaphore();
    }
}

impl Drop for Nosy {
    fn drop(&mut self) {
        self.use_semaphore();
    }
}

/// The wakers lock the queue. If the semaphore called or dropped a waker with the queue locked, the
/// thread would block forever, and the check would time out.
#[test]
fn a_waker_may_use_its_semaphore() {
    let check = Check::new("a_waker_may_use_its_semaphore", |()| {
        call_and_drop_wakers();
        Ok(())
    });
    run(check, (), PATIENCE).unwrap();
}

fn call_and_drop_wakers() {
    let semaphore = Arc::new(Semaphore::new(1));
    let nosy = || Waker::from(Arc::new(Nosy(Arc::clone(&semaphore))));
    let held = semaphore.acquire(1).unwrap();
    {
        let mut first = pin!(semaphore.acquire_async(1));
        let mut second = pin!(semaphore.acquire_async(1));
        assert!(poll(&mut first, &nosy()).is_pending());
        assert!(poll(&mut second, &nosy()).is_pending());
        // The future is polled with another waker, as if it had moved to another task. The new
        // waker replaces the old waker, which is dropped.
        assert!(poll(&mut second, &nosy()).is_pending());
        // This wakes the first waiter. Then both futures are dropped, one with a permit and one
        // without.
        drop(held);
    }
    let held = semaphore.acquire(1).unwrap();
    let mut third = pin!(semaphore.acquire_async(1));
    assert!(poll(&mut third, &nosy()).is_pending());
    semaphore.close();
    drop(held);
    // Relaxed: all calls were on this thread.
    assert!(CALLED.load(Ordering::Relaxed) >= 6, "a waker was not called, or not dropped");
}
