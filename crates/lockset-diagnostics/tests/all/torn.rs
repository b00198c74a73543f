//! Snapshots of correct programs have no deadlock and no stuck lock, although the threads run on
//! meanwhile.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread;
use std::time::{Duration, Instant};

use lockset::diagnostics::{Finding, on_report, snapshot};
use lockset::{Condvar, Mutex, RwLock, RwLockUpgradableReadGuard, RwLockWriteGuard, Semaphore};

use crate::child::alone;

#[test]
fn two_seconds_of_heavy_locking_give_no_deadlock() {
    alone(|| watch(Duration::from_secs(2)));
}

#[test]
#[ignore = "slow: cargo xtask prove"]
fn a_minute_of_heavy_locking_gives_no_deadlock() {
    alone(|| watch(Duration::from_secs(60)));
}

fn watch(span: Duration) {
    static IS_OVER: AtomicBool = AtomicBool::new(false);
    let work = |seed| {
        let mut random = fastrand::Rng::with_seed(seed);
        // Relaxed: the flag carries no data.
        while !IS_OVER.load(Relaxed) {
            step(random.u8(..));
        }
    };
    // No holder is preempted for this long. A report on stderr fails the test.
    on_report(Duration::from_secs(1), |report| {
        assert_eq!(report.finding, Finding::Busy, "{report}")
    });
    let workers: Vec<_> = (0..8).map(|seed| thread::spawn(move || work(seed))).collect();
    let end = Instant::now() + span;
    let mut waiters = 0;
    while Instant::now() < end || waiters < 1_000 {
        let snapshot = snapshot();
        assert!(snapshot.deadlocks.is_empty(), "{snapshot}");
        waiters += snapshot.locks.iter().map(|lock| lock.waiters.len()).sum::<usize>();
    }
    // Relaxed: as above.
    IS_OVER.store(true, Relaxed);
    workers.into_iter().for_each(|worker| worker.join().unwrap());
    assert_eq!(snapshot().to_string(), "0 locks in use, with 0 waiters");
}

/// Each step could look like a part of a cycle, if it were combined with a step of another moment.
fn step(choice: u8) {
    static GATE: Semaphore = Semaphore::new(1);
    static A: Mutex<()> = Mutex::new(());
    static B: Mutex<()> = Mutex::new(());
    static BOOK: RwLock<()> = RwLock::new(());
    static REREAD: RwLock<()> = RwLock::new(());
    const BRIEF: Duration = Duration::from_micros(20);
    match choice % 12 {
        0 => drop(A.lock()),
        1 => drop(B.lock()),
        2 => GATE.acquire(1).map(|_alone| drop((A.lock(), B.lock()))).unwrap(),
        3 => GATE.acquire(1).map(|_alone| drop((B.lock(), A.lock()))).unwrap(),
        4 => drop((B.lock(), A.try_lock_for(BRIEF))),
        5 => drop(Condvar::new().wait_for(&mut A.lock(), BRIEF)),
        6 => drop((BOOK.read(), A.lock())),
        7 => drop((RwLockWriteGuard::downgrade(BOOK.write()), B.lock())),
        8 => drop(RwLockUpgradableReadGuard::upgrade(BOOK.upgradable_read())),
        9 => drop((BOOK.upgradable_read(), BOOK.read())),
        10 => drop((REREAD.read(), REREAD.read())),
        _ => drop(REREAD.try_write_for(BRIEF)),
    }
}
