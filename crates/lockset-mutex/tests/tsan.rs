//! Runs the shipped locks under ThreadSanitizer, with the real futex system call.
//!
//! `cargo xtask prove --only tsan` builds this program with the sanitizer, which must report
//! nothing. Then that command builds the locks without any Release ordering, and the sanitizer must
//! report a race in every test case.
//!
//! If this program is built without the sanitizer, it is only a stress test that checks a count.
//!
//! The sanitizer understands atomics and threads, but not the standard library's own locks, because
//! std is not built with the sanitizer. So the threads here use none of those locks. The test
//! harness would use those locks, so this program runs without the harness. Each case runs few
//! rounds, because the sanitizer's memory is limited: with more rounds, it finds fewer races.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::thread;
use std::time::Duration;

use lock_api::{RawMutex, RawMutexTimed};
use lockset_mutex::{
    Asymmetric, Barging, Bounded, Condvar, Fifo, Mutex, RawMutex as Raw, ReadMostlyLock, RwLock,
    for_each_stage, ladder,
};

/// There are only two threads, so that each thread usually has a processor of its own. Otherwise,
/// in a queue of spinning waiters, an unlock may hand the lock to a thread that is not running, and
/// then all threads wait until the scheduler runs that thread.
const THREADS: u64 = 2;
const ROUNDS: u64 = 500;

struct Case {
    name: &'static str,
    run: fn(),
}

macro_rules! cases {
    ($($name:ident: $Stage:ident),*) => {
        /// Each stage of the ladder (the series of mutexes in `src/ladder.rs`), the shipped mutex
        /// with its main policies, the condition variable, and the reader-writer locks.
        const CASES: &[Case] = &[
            $(Case { name: stringify!($name), run: excludes::<ladder::$Stage> },)*
            Case { name: "three_state_timed", run: excludes_timed::<ladder::ThreeState> },
            Case { name: "bounded", run: excludes::<Raw<Bounded>> },
            Case { name: "bounded_timed", run: excludes_timed::<Raw<Bounded>> },
            Case { name: "barging", run: excludes::<Raw<Barging>> },
            Case { name: "barging_timed", run: excludes_timed::<Raw<Barging>> },
            Case { name: "fifo", run: excludes::<Raw<Fifo>> },
            Case { name: "fifo_timed", run: excludes_timed::<Raw<Fifo>> },
            Case { name: "asymmetric_policy", run: excludes::<Raw<Asymmetric<Bounded>>> },
            Case { name: "condvar", run: takes_turns },
            Case { name: "rwlock", run: shares },
            Case { name: "read_mostly", run: shares_with_members },
        ];
    };
}

for_each_stage!(cases);

/// Accepts these arguments of the test harness: `--list`, a test's name with `--exact`, or a part
/// of a name.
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
            drop(lockset_mutex::diagnostics::snapshot());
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

/// The counter is not atomic, so only the lock orders its accesses.
fn excludes<R: RawMutex + Send + Sync + 'static>() {
    counts::<R>(|counter| {
        *counter.lock() += 1;
        // A failed `try_lock` must leave nothing behind, and a successful `try_lock` must order
        // memory as `lock` does.
        match counter.try_lock() {
            Some(mut count) => *count += 1,
            None => *counter.lock() += 1,
        }
    });
}

fn excludes_timed<R>()
where
    R: RawMutexTimed<Duration = Duration> + Send + Sync + 'static,
{
    counts::<R>(|counter| {
        for timeout in [Duration::ZERO, Duration::MAX] {
            match counter.try_lock_for(timeout) {
                Some(mut count) => *count += 1,
                None => *counter.lock() += 1,
            }
        }
    });
}

fn takes_turns() {
    let turns = Arc::new((Mutex::new(0), Condvar::new()));
    let start = |mine: u64| {
        let turns = Arc::clone(&turns);
        thread::spawn(move || {
            let (turn, changed) = &*turns;
            for round in 0..ROUNDS {
                let mut turn = turn.lock();
                changed.wait_while(&mut turn, |turn| *turn != round * THREADS + mine);
                *turn += 1;
                drop(turn);
                changed.notify_all();
            }
        })
    };
    let threads: Vec<_> = (0..THREADS).map(start).collect();
    threads.into_iter().for_each(|thread| thread.join().expect("no thread panics"));
    assert_eq!(*turns.0.lock(), THREADS * ROUNDS);
}

fn shares() {
    let counter = Arc::new(RwLock::new(0));
    let start = |_| {
        let counter = Arc::clone(&counter);
        thread::spawn(move || {
            for round in 0..ROUNDS {
                assert!(*counter.read() >= 2 * round);
                *counter.write() += 1;
                counter.upgradable_read().with_upgraded(|count| *count += 1);
            }
        })
    };
    let threads: Vec<_> = (0..THREADS).map(start).collect();
    threads.into_iter().for_each(|thread| thread.join().expect("no thread panics"));
    assert_eq!(*counter.read(), THREADS * ROUNDS * 2);
}

/// Most reads are those of members, which only a slot orders before the next write.
fn shares_with_members() {
    let counter = Arc::new(ReadMostlyLock::new(0));
    let start = |_| {
        let counter = Arc::clone(&counter);
        thread::spawn(move || {
            for round in 0..ROUNDS {
                (0..20).for_each(|_| assert!(*counter.read() >= round));
                *counter.write() += 1;
            }
        })
    };
    let threads: Vec<_> = (0..THREADS).map(start).collect();
    threads.into_iter().for_each(|thread| thread.join().expect("no thread panics"));
    assert_eq!(*counter.read(), THREADS * ROUNDS);
}

/// Runs `add_two` on all threads at once, and checks the sum.
fn counts<R: RawMutex + Send + Sync + 'static>(add_two: fn(&lock_api::Mutex<R, u64>)) {
    let counter = Arc::new(lock_api::Mutex::<R, u64>::new(0));
    let arrived = Arc::new(AtomicU64::new(0));
    let start = |_| {
        let counter = Arc::clone(&counter);
        let arrived = Arc::clone(&arrived);
        thread::spawn(move || {
            // All start at once. Relaxed: only the lock may order the accesses to the counter.
            arrived.fetch_add(1, Relaxed);
            while arrived.load(Relaxed) < THREADS {
                thread::yield_now();
            }
            (0..ROUNDS).for_each(|_| add_two(&counter));
        })
    };
    let threads: Vec<_> = (0..THREADS).map(start).collect();
    threads.into_iter().for_each(|thread| thread.join().expect("no thread panics"));
    assert_eq!(*counter.lock(), THREADS * ROUNDS * 2);
}
