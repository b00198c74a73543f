//! Runs the shipped semaphore on real threads, under ThreadSanitizer.
//!
//! `cargo xtask prove --only tsan` builds this program with the sanitizer, which must report
//! nothing. Then the command builds it again, with a weakened copy of the crate, which has no
//! Release orderings outside the module `sync`. With that copy, the sanitizer must report a race in
//! each case below.
//!
//! Without the sanitizer, this program is only a stress test that checks results. Its output says
//! whether the sanitizer was used.
//!
//! The sanitizer understands atomics and threads, but not the standard library's own locks, because
//! std is not built with the sanitizer. So the threads here must not share any lock of std. The
//! usual test harness would use such locks, so this program has its own `main` instead. The
//! semaphore normally keeps its queue behind std's mutex. In a build with the sanitizer, the
//! semaphore uses the lock `watched_mutex` in `src/sync/system.rs`, which the sanitizer
//! understands.
//!
//! Each case runs only a small number of rounds, because the sanitizer remembers only a limited
//! number of accesses: with more rounds, it finds fewer races.

use std::cell::UnsafeCell;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::task::{Context, Poll, Wake, Waker};
use std::thread;
use std::time::Duration;

use lockset_api::{Deadline, Optional};
use lockset_semaphore::{Barging, Bounded, Fifo, Policy, SemaphoreWith, Turns};

/// How many threads share the semaphore: two, so that each usually has a processor of its own.
/// With more threads, a permit may be granted to a thread that is not running, and the other thread
/// waits for the scheduler.
const THREADS: u64 = 2;
/// How often each thread repeats the work of a case. Cases that start a new thread for each round
/// have a tenth as many rounds.
const ROUNDS: u64 = 500;

/// A semaphore, and a number that is not atomic. Only the semaphore orders the accesses to the
/// number.
struct Guarded<P: Policy> {
    semaphore: SemaphoreWith<P>,
    number: UnsafeCell<u64>,
}

// SAFETY: while other threads run, a thread accesses the number only if the semaphore orders the
// access, through a permit or through `close`.
unsafe impl<P: Policy> Sync for Guarded<P> {}

impl<P: Policy> Guarded<P> {
    fn new(permits: usize) -> Arc<Self> {
        Arc::new(Self { semaphore: SemaphoreWith::new(permits), number: UnsafeCell::new(0) })
    }

    fn add_one(&self) {
        // SAFETY: as above.
        unsafe { *self.number.get() += 1 }
    }

    fn number(&self) -> u64 {
        // SAFETY: as above.
        unsafe { *self.number.get() }
    }
}

/// Like `lockset::block_on`, which waits under a mutex of std.
fn block_on<F: Future>(future: F) -> F::Output {
    struct Unpark(lockset_sync::Thread);

    impl Wake for Unpark {
        fn wake(self: Arc<Self>) {
            self.0.unpark();
        }
    }

    let waker = Waker::from(Arc::new(Unpark(lockset_sync::current())));
    let mut future = pin!(future);
    loop {
        match future.as_mut().poll(&mut Context::from_waker(&waker)) {
            Poll::Ready(output) => return output,
            Poll::Pending => lockset_sync::park(None),
        }
    }
}

/// One way to use a semaphore.
struct Case {
    name: &'static str,
    run: fn(),
}

macro_rules! cases {
    ($($policy:literal: $Policy:ty),*) => {
        /// All cases: for each policy, one case for each way in which the semaphore orders the
        /// memory accesses of two threads.
        const CASES: &[Case] = &[$(
            Case { name: concat!($policy, "_threads"), run: threads::<$Policy> },
            Case { name: concat!($policy, "_tasks"), run: tasks::<$Policy> },
            Case { name: concat!($policy, "_timed"), run: timed::<$Policy> },
            Case { name: concat!($policy, "_all_permits"), run: all_permits::<$Policy> },
            Case { name: concat!($policy, "_closing"), run: closing::<$Policy> },
            Case { name: concat!($policy, "_raised_limit"), run: raised_limit::<$Policy> },
        )*];
    };
}

cases!("turns": Turns, "fifo": Fifo, "bounded": Bounded<1>, "barging": Barging);

/// Accepts some arguments of the usual test harness: `--list`, a test's name with `--exact`, or a
/// part of a name.
fn main() {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let has = |flag: &str| arguments.iter().any(|argument| argument == flag);
    if has("--list") {
        CASES.iter().for_each(|case| println!("{}: test", case.name));
        return;
    }
    let only = arguments.iter().find(|argument| !argument.starts_with('-'));
    let is_chosen = |case: &&Case| {
        only.is_none_or(|only| case.name == only || !has("--exact") && case.name.contains(only))
    };
    // Snapshots read and free the records of the cases' threads meanwhile.
    #[cfg(feature = "diagnostics")]
    thread::spawn(|| {
        loop {
            drop(lockset_semaphore::diagnostics::snapshot());
            thread::yield_now();
        }
    });
    let how = if cfg!(lockset_tsan) { "under ThreadSanitizer" } else { "without a sanitizer" };
    let mut count = 0;
    for Case { name, run } in CASES.iter().filter(is_chosen) {
        run();
        println!("tsan {name} ... ok, {how}");
        count += 1;
    }
    println!("\ntest result: ok. {count} passed; 0 failed; 0 ignored");
}

fn threads<P: Policy>() {
    counts::<P>(1, |guarded| {
        let permit = guarded.semaphore.acquire(1).expect("open");
        guarded.add_one();
        drop(permit);
        // A `try_acquire` that succeeds orders the threads as `acquire` does. A `try_acquire` that
        // fails orders nothing, so the thread then calls `acquire`.
        let tried = guarded.semaphore.try_acquire(1).optional().expect("open");
        let _permit = tried.unwrap_or_else(|| guarded.semaphore.acquire(1).expect("open"));
        guarded.add_one();
    });
}

fn tasks<P: Policy>() {
    counts::<P>(1, |guarded| {
        for _ in 0..2 {
            let _permit = block_on(guarded.semaphore.acquire_async(1)).expect("open");
            guarded.add_one();
        }
    });
}

fn timed<P: Policy>() {
    counts::<P>(1, |guarded| {
        for timeout in [Duration::ZERO, Duration::MAX] {
            let deadline = Deadline::after(timeout);
            let timed = guarded.semaphore.acquire_until(1, deadline).optional().expect("open");
            let _permit = timed.unwrap_or_else(|| guarded.semaphore.acquire(1).expect("open"));
            guarded.add_one();
        }
    });
}

/// A thread that holds both permits excludes all other threads, even if the permits were released
/// one by one.
fn all_permits<P: Policy>() {
    counts::<P>(2, |guarded| {
        for _ in 0..2 {
            let mut both = guarded.semaphore.acquire(2).expect("open");
            guarded.add_one();
            drop(both.split(1));
        }
    });
}

/// If a waiter fails because the semaphore is closed, it must see the writes that were made before
/// `close`.
fn closing<P: Policy>() {
    for _ in 0..ROUNDS / 10 {
        let guarded = Guarded::<P>::new(1);
        let permit = guarded.semaphore.acquire(1).expect("open");
        let other = Arc::clone(&guarded);
        let waiter = thread::spawn(move || {
            other.semaphore.acquire(1).map(drop).expect_err("no permit is released");
            other.number()
        });
        guarded.add_one();
        guarded.semaphore.close();
        drop(permit);
        assert_eq!(waiter.join().expect("no thread panics"), 1);
    }
}

/// Raising the limit creates a permit. The thread that gets this permit must see the writes that
/// were made before `set_limit`.
fn raised_limit<P: Policy>() {
    for _ in 0..ROUNDS / 10 {
        let guarded = Guarded::<P>::new(1);
        let permit = guarded.semaphore.acquire(1).expect("open");
        let other = Arc::clone(&guarded);
        let waiter = thread::spawn(move || {
            let _permit = other.semaphore.acquire(1).expect("open");
            other.number()
        });
        guarded.add_one();
        guarded.semaphore.set_limit(2).expect("the limit is allowed");
        assert_eq!(waiter.join().expect("no thread panics"), 1);
        drop(permit);
    }
}

/// Calls `add_two` many times on all threads at once, and then checks the sum. Each call adds two
/// to the number.
fn counts<P: Policy>(permits: usize, add_two: fn(&Guarded<P>)) {
    let guarded = Guarded::<P>::new(permits);
    let arrived = Arc::new(AtomicU64::new(0));
    let start = |_| {
        let guarded = Arc::clone(&guarded);
        let arrived = Arc::clone(&arrived);
        thread::spawn(move || {
            // Waits for all threads. Relaxed, so that only the semaphore orders accesses.
            arrived.fetch_add(1, Relaxed);
            while arrived.load(Relaxed) < THREADS {
                thread::yield_now();
            }
            (0..ROUNDS).for_each(|_| add_two(&guarded));
        })
    };
    let threads: Vec<_> = (0..THREADS).map(start).collect();
    threads.into_iter().for_each(|thread| thread.join().expect("no thread panics"));
    assert_eq!(guarded.number(), THREADS * ROUNDS * 2);
    assert_eq!(guarded.semaphore.available(), permits);
    assert_eq!(guarded.semaphore.waiting(), 0);
}
