//! No operation may cost more as the queue grows. Each test measures with 1,000 waiters and with
//! 100,000. Run them with `--include-ignored --nocapture` to see the figures.

use std::pin::Pin;
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

use lockset::semaphore::{Barging, Bounded, Fifo, Policy, SemaphoreWith, Turns};
use lockset::{AsyncMutex, AsyncRwLock, Deadline, FileLock, Keyed, Optional};

const SHORT: usize = 1_000;
const LONG: usize = 100_000;
/// A search makes an operation a hundred times as slow. Cache misses and a deeper tree stay below
/// this factor.
const TOLERATED: u32 = 12;
/// How often each operation is measured. The median counts, so a busy machine does not matter.
const TIMES: usize = 101;

/// Futures that have been polled once, and wait. A waiter that has left is `None`.
struct Queue<F>(Vec<Option<Pin<Box<F>>>>);

impl<F: Future> Queue<F> {
    fn of(waiters: usize, wait: impl Fn(usize) -> F) -> Self {
        Self((0..waiters).map(|place| Some(waiting(wait(place)))).collect())
    }

    /// Returns what a waiter was granted.
    fn take(&mut self, place: usize) -> F::Output {
        let Poll::Ready(granted) = poll(self.0[place].take().unwrap().as_mut()) else {
            panic!("waiter {place} still waits");
        };
        granted
    }

    /// Measures what every lock can do. `join` makes one more waiter, and `hand_over` releases the
    /// lock and takes the grant of the waiter at the given place.
    fn measure(
        &mut self,
        join: impl Fn() -> F,
        mut hand_over: impl FnMut(&mut Self, usize),
    ) -> Costs {
        let middle = self.0.len() / 2;
        vec![
            ("join and leave", median(|_| drop(waiting(join())))),
            ("poll again", median(|n| _ = poll(self.0[middle + n].as_mut().unwrap().as_mut()))),
            ("leave the middle", median(|n| self.0[middle + n] = None)),
            ("hand over", median(|n| hand_over(self, n))),
        ]
    }
}

fn poll<F: Future>(future: Pin<&mut F>) -> Poll<F::Output> {
    future.poll(&mut Context::from_waker(Waker::noop()))
}

fn waiting<F: Future>(future: F) -> Pin<Box<F>> {
    let mut future = Box::pin(future);
    assert!(poll(future.as_mut()).is_pending());
    future
}

/// Operations, and how long each takes.
type Costs = Vec<(&'static str, Duration)>;

fn median(mut operation: impl FnMut(usize)) -> Duration {
    let time = |n| {
        let start = Instant::now();
        operation(n);
        start.elapsed()
    };
    let mut times: Vec<_> = (0..TIMES).map(time).collect();
    times.sort();
    times[TIMES / 2]
}

fn compare(lock: &str, costs: impl Fn(usize) -> Costs) {
    let mut growing = Vec::new();
    for ((operation, short), (_, long)) in costs(SHORT).into_iter().zip(costs(LONG)) {
        println!("{lock}, {operation}: {short:.1?} and {long:.1?}");
        // Some clocks count in steps of 100 ns.
        if long > TOLERATED * short.max(Duration::from_nanos(100)) {
            growing.push(operation);
        }
    }
    assert!(growing.is_empty(), "in a long queue of {lock}, these cost more: {growing:?}");
}

/// Returns the costs of a lock whose waiters are served one at a time.
fn one_at_a_time<F: Future>(waiters: usize, held: F::Output, wait: impl Fn() -> F) -> Costs {
    let mut held = Some(held);
    Queue::of(waiters, |_| wait()).measure(&wait, |queue, place| {
        held = None;
        held = Some(queue.take(place));
    })
}

fn semaphore<P: Policy>(waiters: usize) -> Costs {
    let semaphore = SemaphoreWith::<P>::new(1);
    let mut costs = one_at_a_time(waiters, semaphore.acquire(1), || semaphore.acquire_async(1));

    let bucket = SemaphoreWith::<P>::growing(0);
    let mut queue = Queue::of(waiters, |_| bucket.acquire_async(1));
    let use_token = |place| {
        bucket.add_permits(1).unwrap();
        queue.take(place).unwrap().forget();
    };
    costs.push(("add_permits and forget", median(use_token)));

    // The requests have all sizes, out of order. Each lowering of the limit refuses one of them.
    let shrinking = SemaphoreWith::<P>::new(waiters);
    let mut all = shrinking.acquire(waiters).unwrap();
    let _queue = Queue::of(waiters, |place| shrinking.acquire_async(1 + place * 7_919 % waiters));
    costs.extend([
        (
            "try_acquire",
            median(|_| assert!(shrinking.try_acquire(1).optional().unwrap().is_none())),
        ),
        ("forget_permits", median(|_| assert_eq!(shrinking.forget_permits(1), 0))),
        ("forget that refuses", median(|_| all.split(1).unwrap().forget())),
        ("set_limit that refuses", median(|_| _ = shrinking.set_limit(shrinking.limit() - 1))),
        ("waiting", median(|_| assert_eq!(shrinking.waiting(), waiters - 2 * TIMES))),
    ]);
    costs
}

#[test]
#[ignore = "slow: cargo xtask prove"]
fn semaphores() {
    compare("Semaphore", semaphore::<Turns>);
    compare("Fifo", semaphore::<Fifo>);
    compare("Bounded", semaphore::<Bounded>);
    compare("Barging", semaphore::<Barging>);
}

#[test]
#[ignore = "slow: cargo xtask prove"]
fn locks_of_tasks() {
    compare("AsyncMutex", |waiters| {
        let mutex = AsyncMutex::new(());
        one_at_a_time(waiters, mutex.blocking_lock(), || mutex.lock())
    });
    compare("AsyncMutex with deadlines", |waiters| {
        let mutex = AsyncMutex::new(());
        let wait = || mutex.lock_until(Deadline::after(Duration::from_secs(3600)));
        one_at_a_time(waiters, Some(mutex.blocking_lock()), wait)
    });
    compare("AsyncRwLock, writers", |waiters| {
        let lock = AsyncRwLock::new(());
        one_at_a_time(waiters, lock.blocking_write(), || lock.write())
    });
    compare("AsyncRwLock, readers", |waiters| {
        let lock = AsyncRwLock::with_max_readers((), 1);
        one_at_a_time(waiters, lock.blocking_read(), || lock.read())
    });
    compare("AsyncRwLock, upgradable readers", |waiters| {
        let lock = AsyncRwLock::new(());
        let held = lockset::block_on(lock.upgradable_read());
        one_at_a_time(waiters, held, || lock.upgradable_read())
    });
}

#[test]
#[ignore = "slow: cargo xtask prove"]
fn keyed() {
    compare("Keyed", |waiters| {
        let keys = Keyed::new();
        let mut costs = one_at_a_time(waiters, keys.lock(0), || keys.lock_async(0));
        let _others: Vec<_> = (0..waiters).map(|key| keys.lock(key)).collect();
        costs.push(("one more key", median(|n| drop(keys.lock(waiters + n)))));
        costs
    });
}

#[test]
#[ignore = "slow: cargo xtask prove"]
fn file_lock() {
    compare("FileLock", |waiters| {
        let dir = tempfile::tempdir().unwrap();
        // The lock stays in this process, so that no hand-over waits for the helper thread.
        let options =
            lockset::file::Options::new().hand_overs(u32::MAX).hand_over_for(Duration::MAX);
        let lock: FileLock = options.open(dir.path().join("lock")).unwrap();
        one_at_a_time(waiters, lock.lock(), || lock.lock_async())
    });
}
