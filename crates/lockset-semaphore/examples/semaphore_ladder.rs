//! Runs the ladder: six semaphores, each of which repairs a flaw of the one before it. The six are
//! called *stages*. This program shows in numbers what each stage improves.
//!
//! ```console
//! cargo run --release -p lockset-semaphore --example semaphore_ladder
//! ```
//!
//! All numbers here are counts, which do not depend on the machine or its load. So the program can
//! check them against expected values. Only the numbers in the column `sleeps` may be higher than
//! expected, because a system may wake a thread without a reason.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use lockset_api::Deadline;
use lockset_semaphore::for_each_stage;
use lockset_semaphore::ladder::{
    self, AsyncSemaphore, Calls, GivingUp, RawSemaphore, TimedSemaphore, Wakers,
};

/// How many permits are acquired and released without a waiter.
const PAIRS: u64 = 1_000;
const WAITERS: u32 = 10;
/// How many permits each waiter asks for. A release adds one permit more than that, and so leaves a
/// new number of free permits behind, which is still too small for a second waiter.
///
/// With equal numbers, a waiter could be paused just before its sleep, miss a whole release, and find
/// the number unchanged. It would then sleep once less than expected.
const SHARE: u32 = WAITERS;
/// How many small requests may overtake a large request before the program stops trying. In some
/// stages, small requests could overtake the large request forever.
const PASSES: u32 = 10_000;
const TASKS: u32 = 100;

/// The behavior that a stage's documentation promises.
struct Claims {
    /// The number of system calls for acquiring and releasing [`PAIRS`] permits, one after the
    /// other.
    calls: u64,
    wakes: Wakes,
}

/// Which threads a release wakes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Wakes {
    /// All sleepers. Each then tries to take its permits, but newcomers may be faster.
    All,
    /// Only the waiters to which the release has granted permits.
    Served,
}

fn claims(stage: &str) -> Claims {
    match stage {
        "mutex_condvar" | "count_futex" => Claims { calls: PAIRS, wakes: Wakes::All },
        "waiters_flag" => Claims { calls: 0, wakes: Wakes::All },
        _ => Claims { calls: 0, wakes: Wakes::Served },
    }
}

/// Counts the system calls for acquiring and releasing [`PAIRS`] permits while no thread waits.
fn calls_of_pairs<S: RawSemaphore>() -> u64 {
    let semaphore = S::new(1);
    let calls = Calls::of_this_thread();
    let before = calls.sleeps() + calls.wakes();
    (0..PAIRS).for_each(|_| drop(semaphore.acquire(1)));
    calls.sleeps() + calls.wakes() - before
}

/// Lets ten threads wait for permits, and counts how often they go to sleep. Each release serves one
/// thread.
fn sleeps_of_waiters<S: RawSemaphore>(wakes: Wakes) -> u64 {
    let semaphore = S::new(0);
    let served = AtomicU32::new(0);
    thread::scope(|scope| {
        let (came, comers) = mpsc::channel();
        for _ in 0..WAITERS {
            let came = came.clone();
            let semaphore = &semaphore;
            let served = &served;
            scope.spawn(move || {
                came.send(Calls::of_this_thread()).expect("the receiver waits");
                // These permits are never released: the loop below adds new ones for each thread.
                std::mem::forget(semaphore.acquire(SHARE));
                // Relaxed, here and below: the count orders nothing.
                served.fetch_add(1, Ordering::Relaxed);
            });
        }
        let waiters: Vec<Calls> = comers.iter().take(WAITERS as usize).collect();
        let sleeps = || waiters.iter().map(Calls::sleeps).sum::<u64>();
        // Once the threads have gone to sleep this many times in total, all remaining waiters are
        // asleep.
        let mut asleep = u64::from(WAITERS);
        for left in (0..WAITERS).rev() {
            // Relaxed: as above.
            while sleeps() < asleep || served.load(Ordering::Relaxed) + left + 1 < WAITERS {
                thread::yield_now();
            }
            semaphore.release(SHARE + 1);
            if wakes == Wakes::All {
                asleep += u64::from(left);
            }
        }
        // Relaxed: as above.
        while served.load(Ordering::Relaxed) < WAITERS {
            thread::yield_now();
        }
        sleeps()
    })
}

/// Counts how many requests for one permit are served while another request waits for two permits.
fn passes_of_a_large_request<S: RawSemaphore>() -> u32 {
    let semaphore = S::new(2);
    let mut held = semaphore.acquire(1);
    thread::scope(|scope| {
        let (came, comers) = mpsc::channel();
        let large = &semaphore;
        scope.spawn(move || {
            came.send(Calls::of_this_thread()).expect("the receiver waits");
            drop(large.acquire(2));
        });
        let large = comers.recv().expect("the thread reports");
        while large.sleeps() == 0 {
            thread::yield_now();
        }
        let mut passes = 0;
        // Each permit is released only after the next one is taken, so there are never two free
        // permits.
        while passes < PASSES
            && let Some(next) = semaphore.try_acquire(1)
        {
            held = next;
            passes += 1;
        }
        drop(held);
        passes
    })
}

fn walk<S: RawSemaphore>(name: &str) {
    let Claims { calls: wanted_calls, wakes } = claims(name);
    let calls = calls_of_pairs::<S>();
    let sleeps = sleeps_of_waiters::<S>(wakes);
    let passes = passes_of_a_large_request::<S>();
    println!("{name:<14} {calls:>14} {sleeps:>14} {passes:>14}");
    let (wanted_sleeps, wanted_passes) = match wakes {
        Wakes::All => (u64::from(WAITERS * (WAITERS + 1) / 2), PASSES),
        Wakes::Served => (u64::from(WAITERS), 0),
    };
    assert_eq!(calls, wanted_calls);
    assert_eq!(passes, wanted_passes);
    // A system may wake a thread spuriously.
    assert!(sleeps >= wanted_sleeps);
}

macro_rules! walk_each {
    ($($name:ident: $Stage:ident),*) => {
        $(walk::<ladder::$Stage>(stringify!($name));)*
    };
}

/// Lets a large request time out. Checks that this request leaves the queue, that a small request
/// is served, and that no permit is lost.
fn a_deadline<S: TimedSemaphore>(name: &str) {
    let semaphore = S::new(2);
    let held = semaphore.acquire(1);
    let soon = Deadline::after(Duration::from_millis(1));
    thread::scope(|scope| {
        let small = scope.spawn(|| semaphore.acquire(1).count());
        assert!(semaphore.acquire_until(2, soon).is_none());
        assert_eq!(small.join().expect("the small request is served"), 1);
    });
    drop(held);
    let waiting = semaphore.waiting();
    let free = semaphore.available();
    println!("{name:<14} {waiting} waiters and {free} free permits after a waiter has given up");
    assert_eq!(waiting, 0);
    assert_eq!(free, 2);
}

/// Runs many tasks on one thread. If a waiting task blocked the thread, the tasks that hold the
/// permits could not go on.
fn many_tasks<S: AsyncSemaphore + 'static>(name: &str) {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .build()
        .expect("a runtime without drivers starts");
    let semaphore = Arc::new(S::new(3));
    let most = Arc::new(AtomicU32::new(0));
    let calls = Calls::of_this_thread();
    let before = calls.sleeps();
    let served = runtime.block_on(async {
        let mut tasks = Vec::new();
        for _ in 0..TASKS {
            let semaphore = Arc::clone(&semaphore);
            let most = Arc::clone(&most);
            tasks.push(tokio::spawn(async move {
                let held = semaphore.acquire_async(1).await;
                // Relaxed: all tasks run on one thread.
                most.fetch_max(3 - semaphore.available(), Ordering::Relaxed);
                tokio::task::yield_now().await;
                held.count()
            }));
        }
        let mut served = 0;
        for task in tasks {
            served += task.await.expect("no task panics");
        }
        served
    });
    // Relaxed: as above.
    let most = most.load(Ordering::Relaxed);
    let sleeps = calls.sleeps() - before;
    println!("{name:<14} one thread ran {served} tasks, {most} at once, and slept {sleeps} times");
    assert_eq!(served, TASKS);
    assert_eq!(most, 3);
    assert_eq!(sleeps, 0);
}

pub(crate) fn main() {
    println!("calls:  system calls for {PAIRS} permits without waiters");
    println!("sleeps: how often {WAITERS} threads went to sleep until each had its permits");
    println!("passes: small requests served while a large one waits, at most {PASSES}\n");
    println!("{:<14} {:>14} {:>14} {:>14}", "", "calls", "sleeps", "passes");
    for_each_stage!(walk_each);
    println!();
    a_deadline::<GivingUp>("giving_up");
    a_deadline::<Wakers>("wakers");
    println!();
    many_tasks::<Wakers>("wakers");
}
