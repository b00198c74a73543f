//! Which reports a program gets: stuck or busy, one for each cause, and none for a healthy lock.
//!
//! To show that no further report comes, a test plants a last hang, whose report has to be the
//! next.

use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::mpsc::{self, Receiver};
use std::task::{Context, Waker};
use std::time::{Duration, Instant};
use std::{mem, thread};

use lockset::diagnostics::{Finding, Kind, Report, Snapshot, on_report, snapshot};
use lockset::mutex::{Bounded, MutexWith, Sendable};
use lockset::{
    AsyncMutex, AsyncRwLock, Condvar, FairMutex, Keyed, Mutex, Optional, RwLock, Semaphore,
};

use crate::child::alone;
use crate::{LONG, forever, nap, until, until_waiters};

pub(crate) const LIMIT: Duration = Duration::from_millis(200);
/// No thread of a healthy program loses its processor for this long.
pub(crate) const GENEROUS: Duration = Duration::from_secs(1);
/// A snapshot hardly ever sees a wait with this timeout.
pub(crate) const BRIEF: Duration = Duration::from_micros(1);

pub(crate) struct Reports(Receiver<Report>, Duration);

impl Reports {
    pub(crate) fn after(limit: Duration) -> Self {
        let (send, reports) = mpsc::channel();
        on_report(limit, move |report| drop(send.send(report.clone())));
        Self(reports, limit)
    }

    pub(crate) fn next(&self) -> Report {
        self.0.recv_timeout(LONG).unwrap()
    }

    /// Returns the next report that `is_wanted`. It has to come before any report repeats.
    #[track_caller]
    pub(crate) fn news(&self, is_wanted: impl Fn(&Report) -> bool) -> Report {
        loop {
            let report = self.0.recv_timeout(Duration::from_secs(45)).expect("no report has come");
            if is_wanted(&report) {
                return report;
            }
        }
    }

    /// Returns the next report, which has to be for a stuck lock with holders from `line`.
    #[track_caller]
    pub(crate) fn stuck_at(&self, line: u32) -> Report {
        let report = self.next();
        let Finding::Stuck { unchanged, .. } = report.finding else { panic!("{report}") };
        assert!(unchanged >= self.1, "{report}");
        let is_named = report.cause[0].holders.iter().any(|it| it.request.location.line() == line);
        assert!(is_named, "{report}");
        report
    }

    /// Checks that no report comes within three times the limit. A second report for the same lines
    /// is due after twice the limit, so with a shorter time it would race with the planted hang.
    #[track_caller]
    pub(crate) fn has_no_more(self) {
        let limit = self.1;
        thread::spawn(move || {
            nap(2 * limit.as_millis() as u64);
            deadlock();
        });
        let report = self.next();
        assert_eq!(report.finding, Finding::Deadlock, "{report}");
    }
}

fn deadlock() {
    let mutex = Mutex::new(());
    let _twice = (mutex.lock(), mutex.lock());
}

/// Keeps sending requests, each on a thread of its own.
pub(crate) fn requests(request: impl Fn() + Send + Sync + 'static) {
    forever(move || {
        thread::scope(|scope| drop(scope.spawn(&request)));
        nap(30);
    });
}

pub(crate) fn keep<G>(_guard: G, milliseconds: u64) {
    nap(milliseconds);
}

pub(crate) fn poll_once(future: impl Future) {
    let _ = pin!(future).poll(&mut Context::from_waker(Waker::noop()));
}

#[test]
fn each_stuck_lock_has_one_report_although_its_waiters_give_up_at_once() {
    static MUTEX: Mutex<()> = Mutex::new(());
    static FAIR: FairMutex<()> = FairMutex::new(());
    static SENDABLE: MutexWith<Sendable<Bounded>, ()> = MutexWith::new(());
    static BOOK: RwLock<()> = RwLock::new(());
    static POOL: Semaphore = Semaphore::new(1);
    static LOG: AsyncMutex<()> = AsyncMutex::new(());
    static INDEX: AsyncRwLock<()> = AsyncRwLock::new(());
    alone(|| {
        let reports = Reports::after(LIMIT);
        let _held = MUTEX.lock();
        requests(|| drop(MUTEX.try_lock_for(BRIEF)));
        let text = reports.stuck_at(line!() - 2).to_string();
        assert!(text.starts_with("stall: stuck: no holder has changed for "), "{text}");

        let _held = FAIR.lock();
        requests(|| drop(FAIR.try_lock_for(BRIEF)));
        reports.stuck_at(line!() - 2);

        let _held = SENDABLE.lock();
        requests(|| drop(SENDABLE.try_lock_for(BRIEF)));
        reports.stuck_at(line!() - 2);

        let _held = BOOK.write();
        requests(|| drop(BOOK.try_read_for(BRIEF)));
        reports.stuck_at(line!() - 2);

        let _held = POOL.acquire(1);
        requests(|| drop(POOL.acquire_until(1, BRIEF.into()).optional()));
        reports.stuck_at(line!() - 2);

        let _held = LOG.try_lock();
        requests(|| poll_once(LOG.lock()));
        reports.stuck_at(line!() - 2);

        let _held = INDEX.try_read();
        requests(|| poll_once(INDEX.write()));
        reports.stuck_at(line!() - 2);

        let users = Keyed::new();
        let same = users.clone();
        let _held = users.lock("ada");
        requests(move || drop(same.lock_until("ada", BRIEF.into())));
        reports.stuck_at(line!() - 2);
        reports.has_no_more();
    });
}

#[test]
fn one_reader_that_stays_is_stuck_while_others_come_and_go() {
    static BOOK: RwLock<()> = RwLock::new(());
    alone(|| {
        let reports = Reports::after(LIMIT);
        forever(|| keep(BOOK.read(), 1));
        let _held = BOOK.read();
        requests(|| drop(BOOK.try_write_for(BRIEF)));
        let report = reports.stuck_at(line!() - 2);
        assert_eq!(report.cause[0].holders.len(), 1, "{report}");
        reports.has_no_more();
    });
}

#[test]
fn many_stuck_locks_do_not_hide_each_other() {
    static SHARDS: [AsyncMutex<()>; 300] = [const { AsyncMutex::new(()) }; 300];
    alone(|| {
        let reports = Reports::after(LIMIT);
        let _held: Vec<_> = SHARDS.iter().map(AsyncMutex::try_lock).collect();
        requests(|| SHARDS.iter().for_each(|shard| poll_once(shard.lock())));
        let mut named = BTreeSet::new();
        while named.len() < SHARDS.len() {
            let report = reports.next();
            named.extend(report.cause.iter().chain(&report.alike).map(|lock| lock.id));
        }
    });
}

#[test]
fn a_pool_whose_forgotten_permits_never_return_is_stuck() {
    static POOL: Semaphore = Semaphore::growing(1);
    alone(|| {
        let reports = Reports::after(LIMIT);
        POOL.acquire(1).unwrap().forget();
        requests(|| drop(POOL.acquire_until(1, BRIEF.into()).optional()));
        let report = reports.next();
        assert!(matches!(report.finding, Finding::Stuck { .. }), "{report}");
        assert!(report.to_string().contains("permits were forgotten"), "{report}");
    });
}

#[test]
fn locks_that_change_hands_are_not_stuck_although_waiters_give_up() {
    static MUTEX: Mutex<()> = Mutex::new(());
    static LOG: AsyncMutex<()> = AsyncMutex::new(());
    static POOL: Semaphore = Semaphore::new(2);
    static TOKENS: Semaphore = Semaphore::growing(0);
    static BOOK: RwLock<()> = RwLock::new(());
    alone(|| {
        let reports = Reports::after(GENEROUS);
        // Each snapshot finds the same thread at the same line.
        forever(|| {
            let _held = (MUTEX.lock(), LOG.try_lock());
            assert!(MUTEX.try_lock_for(BRIEF).is_none());
            poll_once(LOG.lock());
            nap(20);
        });
        // Snapshots find only the permit that stays, or only leaked ones.
        let _stays = POOL.acquire(1);
        requests(|| drop((POOL.acquire(1), POOL.acquire_until(1, BRIEF.into()).optional())));
        requests(|| {
            TOKENS.add_permits(1).unwrap();
            mem::forget(TOKENS.acquire(1));
            assert!(TOKENS.acquire_until(1, BRIEF.into()).optional().unwrap().is_none());
        });
        // A reader that stays keeps no upgradable reader out.
        let _stays = BOOK.read();
        requests(|| drop((BOOK.upgradable_read(), BOOK.try_upgradable_read_for(BRIEF))));
        reports.has_no_more();
    });
}

#[test]
fn a_long_hold_is_not_stuck_for_its_first_waiter() {
    static MUTEX: Mutex<()> = Mutex::new(());
    alone(|| {
        let reports = Reports::after(GENEROUS);
        let _held = MUTEX.lock();
        nap(1_500);
        assert!(MUTEX.try_lock_for(GENEROUS / 3).is_none());
        reports.has_no_more();
    });
}

#[test]
fn the_cause_comes_first_and_locks_with_equal_lines_share_their_text() {
    static ROOT: AsyncMutex<()> = AsyncMutex::new(());
    static CLIENTS: [AsyncMutex<()>; 500] = [const { AsyncMutex::new(()) }; 500];
    alone(|| {
        let runtime = tokio::runtime::Runtime::new().unwrap();
        let _held = ROOT.try_lock();
        let line = line!() - 1;
        let serve = |client: &'static AsyncMutex<()>| async {
            let _both = (client.lock().await, ROOT.lock().await);
        };
        CLIENTS[..499].iter().chain(&CLIENTS[..499]).for_each(|it| drop(runtime.spawn(serve(it))));
        until(|| snapshot().to_string().find("with 998 waiters"));
        let reports = Reports::after(LIMIT);
        let report = reports.stuck_at(line);
        assert_eq!(report.behind.len(), 499);
        let text = report.to_string();
        assert!(text.contains("Behind it:\nAsyncMutex"), "{text}");
        assert!(text.contains("and 498 more locks like it"), "{text}");
        assert_eq!(text.lines().count(), 9, "{text}");

        // Further waiters and locks behind the same cause are no news.
        runtime.spawn(serve(&CLIENTS[499]));
        forever(move || keep(runtime.spawn(serve(&CLIENTS[499])), 10));
        reports.has_no_more();
    });
}

#[test]
fn a_deadlock_has_one_report_with_the_threads_behind_it() {
    static OUTER: Mutex<()> = Mutex::new(());
    static INNER: Mutex<()> = Mutex::new(());
    alone(|| {
        thread::spawn(|| drop((INNER.lock(), INNER.lock())));
        until_waiters(&INNER, 1);
        (0..2).for_each(|_| drop(thread::spawn(|| drop((OUTER.lock(), INNER.lock())))));
        until_waiters(&INNER, 2);
        until_waiters(&OUTER, 1);
        let reports = Reports::after(LIMIT);
        let report = reports.next();
        assert_eq!(report.finding, Finding::Deadlock);
        assert_eq!(report.cause[0].waiters.len(), 1, "{report}");
        assert_eq!(report.behind.len(), 2, "{report}");
        reports.has_no_more();
    });
}

#[test]
fn a_busy_lock_has_one_report_and_another_when_it_gets_stuck() {
    static POOL: Semaphore = Semaphore::new(2);
    static IS_BROKEN: AtomicBool = AtomicBool::new(false);
    alone(|| {
        let reports = Reports::after(GENEROUS);
        let line = line!() + 3;
        for _ in 0..80 {
            forever(|| {
                let _permit = POOL.acquire(1);
                // Relaxed: the flag carries no data.
                nap(if IS_BROKEN.load(Relaxed) { LONG.as_millis() as u64 } else { 40 });
            });
        }
        let report = reports.next();
        assert_eq!(report.finding, Finding::Busy, "{report}");
        assert!(report.to_string().starts_with("stall: busy: "), "{report}");
        nap(2_000);
        // Relaxed: as above.
        IS_BROKEN.store(true, Relaxed);
        reports.stuck_at(line);
    });
}

#[test]
fn a_queue_behind_a_holder_that_hangs_is_never_called_busy() {
    // This mutex serves its waiters in order on every system.
    static MUTEX: AsyncMutex<()> = AsyncMutex::new(());
    alone(|| {
        let reports = Reports::after(GENEROUS);
        (0..8).for_each(|_| forever(|| keep(MUTEX.blocking_lock(), 40)));
        nap(500);
        let held = MUTEX.blocking_lock();
        reports.stuck_at(line!() - 1);
        // The waits that the hang has made long need no report of their own.
        drop(held);
        reports.has_no_more();
    });
}

#[test]
fn a_further_hang_at_the_same_lines_is_reported() {
    static SHARDS: [Mutex<()>; 3] = [const { Mutex::new(()) }; 3];
    alone(|| {
        let reports = Reports::after(LIMIT);
        for (earlier, shard) in SHARDS.iter().enumerate() {
            mem::forget(shard.lock());
            thread::spawn(|| drop(shard.lock()));
            let report = reports.stuck_at(line!() - 2);
            assert_eq!(report.cause[0].id, until_waiters(shard, 1).id);
            assert_eq!(report.alike.len(), earlier);
        }
        reports.has_no_more();
    });
}

#[test]
fn a_holder_that_keeps_using_a_busy_lock_is_its_own_cause() {
    static KEPT: Mutex<()> = Mutex::new(());
    static BUSY: AsyncMutex<()> = AsyncMutex::new(());
    alone(|| {
        let reports = Reports::after(GENEROUS);
        (0..4).for_each(|_| forever(|| keep(BUSY.blocking_lock(), 10)));
        thread::spawn(|| {
            let _kept = KEPT.lock();
            loop {
                drop(BUSY.blocking_lock());
            }
        });
        until(|| KEPT.is_locked().then_some(()));
        thread::spawn(|| drop(KEPT.lock()));
        reports.stuck_at(line!() - 7);
    });
}

#[test]
fn leaked_guards_do_not_crowd_out_a_later_hang() {
    static TOKENS: Semaphore = Semaphore::growing(1);
    static LOG: AsyncMutex<()> = AsyncMutex::new(());
    alone(|| {
        let reports = Reports::after(LIMIT);
        for _ in 0..400_000 {
            mem::forget(TOKENS.acquire(1));
            TOKENS.add_permits(1).unwrap();
            drop(LOG.try_lock());
        }
        let snapshot = snapshot();
        let tokens = snapshot.locks.iter().find(|lock| lock.id.kind == Kind::Semaphore).unwrap();
        assert!(tokens.holders.len() < 150_000);
        assert!(snapshot.unrecorded >= 250_000);
        let _held = LOG.try_lock();
        requests(|| poll_once(LOG.lock()));
        reports.stuck_at(line!() - 2);

        let _last = TOKENS.acquire(1);
        thread::spawn(|| drop(TOKENS.acquire(1)));
        let report = reports.stuck_at(line!() - 2);
        assert_eq!(report.cause[0].holders.len(), 4_097);

        let leaked = [const { Mutex::new(()) }; 100];
        leaked.iter().for_each(|mutex| mem::forget(mutex.lock()));
        let mutex = Mutex::new(());
        let held = mutex.lock();
        thread::scope(|scope| {
            scope.spawn(|| drop(mutex.lock()));
            reports.stuck_at(line!() - 3);
            drop(held);
        });
    });
}

#[test]
fn idle_workers_are_in_a_snapshot_but_raise_no_alarm() {
    static JOBS: Mutex<()> = Mutex::new(());
    static FILLED: Condvar = Condvar::new();
    alone(|| {
        let reports = Reports::after(LIMIT);
        let began = Instant::now();
        (0..3).for_each(|_| forever(|| FILLED.wait(&mut JOBS.lock())));
        let line = line!() - 1;
        let is_settled = |it: &Snapshot| it.idle.len() == 3 && it.locks.is_empty();
        let snapshot = until(|| Some(snapshot()).filter(is_settled));
        assert_eq!(snapshot.idle[0].request.location.line(), line);
        assert!(snapshot.idle[0].waited <= began.elapsed());
        let text = snapshot.to_string();
        assert!(text.contains("0 waiters\n3 threads on a Condvar\n  after locking at"), "{text}");
        assert_eq!(text.lines().count(), 3, "{text}");
        reports.has_no_more();
    });
}
