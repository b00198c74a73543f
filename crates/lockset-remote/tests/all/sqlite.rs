//! Tests of leases in a SQLite database: the rules that every store must follow, and recovery after
//! a failure of the database or of a process.

mod access;
mod child;
mod closing;
mod conformance;
mod crowds;
mod growth;
mod list;
mod maintenance;
mod processes;
mod queue;
mod relay;
mod renewals;

use std::collections::BTreeSet;
use std::env;
use std::path::PathBuf;
use std::thread;
use std::time::{Duration, Instant};

use lockset_api::{Deadline, Optional, block_on};
use lockset_remote::backend::{Op, Renewed};
use lockset_remote::{LeaseStore as _, Locks, RemoteLock, Renewal, Withdrawn, sqlite::Sqlite};
use rusqlite::Connection;
use tempfile::TempDir;
use testbed::eventually;

use crate::common::queue::release;
use crate::common::store::{self, granted, request, runtime, votes};
use crate::common::{LONG, soon};
use child::Child;

store::tests!(open());

#[test]
fn notes_on_slots_are_a_set() {
    let file = File::new();
    store::notes_on_slots_are_a_set(&file.locks(), "job");
}

#[test]
#[ignore = "slow: cargo xtask prove"]
fn slots_are_recorded_once() {
    let file = File::new();
    store::slots_are_recorded_once(&file.locks(), "job");
}

#[tokio::test(start_paused = true)]
async fn callers_simulated_clock_is_ignored() {
    let file = File::new();
    let locks = file.locks();
    let lock = locks.mutex("job").unwrap().with_ttl(LONG).unwrap();
    let lease = lock.lock_async().await.unwrap();
    tokio::time::advance(LONG * 1000).await;
    assert!(!lease.lost().is_lost() && lease.remaining() > Duration::ZERO);

    // By the caller's clock, this deadline has passed, and the new lease has expired.
    let next =
        crate::common::queue::in_line(&locks, "job", 0, || lock.request(Deadline::after(LONG)));
    crate::common::queue::release(lease);
    crate::common::queue::release(next.await.unwrap());
}

#[test]
fn store_can_join_quorum() {
    let (store, _file) = open();
    votes(&runtime(), &store);
}

#[test]
fn expired_lease_is_neither_renewed_nor_released() {
    let (store, database) = open();
    let (runtime, late) = (runtime(), request(LONG));
    granted(runtime.block_on(store.attempt(&late, Duration::ZERO)).unwrap());
    // Times count from the machine's start, so a lease with `ends = 1` has expired.
    admin(&database).execute("UPDATE lockset_lease SET ends = 1", []).unwrap();
    assert_eq!(runtime.block_on(store.renew(&late)).unwrap(), Renewed::Gone);
    assert_eq!(runtime.block_on(store.release(&late)).unwrap(), Withdrawn::NotHeld);
}

/// Bug to avoid: one database error would end the thread that renews leases. After that, no lease
/// would be renewed.
#[test]
#[cfg_attr(not(feature = "_system-tests"), ignore = "needs timely renewals")]
fn failed_renewals_are_repeated() {
    let file = File::new();
    let ttl = Duration::from_secs(8);
    let lease = job(&file).with_ttl(ttl).unwrap().lock().unwrap();
    let (locks, admin) = (file.locks(), admin(&file));
    admin.busy_timeout(ttl).unwrap();
    // How long the lease lasts in total, counted from its grant. Only renewals change this total.
    let total = || {
        let holder = &locks.inspect("job").unwrap().holders[0];
        holder.since + holder.remaining
    };
    for _ in 0..2 {
        admin.execute_batch("BEGIN IMMEDIATE").unwrap();
        // This wait is so long that at least one renewal fails.
        assert_eq!(lease.lost().wait(Deadline::after(ttl * 6 / 10)), None);
        eventually("the failure is reported", || lease.renewal_error().is_some());
        let before = total();
        admin.execute_batch("ROLLBACK").unwrap();
        eventually("the lease is renewed", || total() > before + ttl / 4);
        eventually("the failure is forgotten", || lease.renewal_error().is_none());
    }
    release(lease);
}

/// Bug to avoid: a client would delete its lease when a renewal fails. After a single error,
/// another client would then get the lock.
#[test]
fn failed_renewal_keeps_lock() {
    let file = File::new();
    let ttl = Duration::from_secs(2);
    let lease = job(&file).with_ttl(ttl).unwrap().with_renewal(Renewal::Never).lock().unwrap();
    let admin = admin(&file);
    admin.execute_batch("BEGIN IMMEDIATE").unwrap();
    assert!(lease.renew().is_err());
    admin.execute_batch("ROLLBACK").unwrap();
    // The lease may expire at any moment, so the test asks for the loss after the try.
    if job(&file).try_lock().optional().unwrap().is_some() {
        assert!(lease.lost().is_lost(), "the failed renewal has freed the lock");
    }
}

/// Bug to avoid: a client that has seen its rows once would assume that they still exist. After a
/// clean-up of the tables, that client could never acquire the lock again.
#[test]
fn deleted_rows_are_recreated() {
    let file = File::new();
    let lock = job(&file);
    drop(lock.lock().unwrap());
    admin(&file).execute_batch("DELETE FROM lockset_lock; DELETE FROM lockset_lease").unwrap();
    release(lock.lock().unwrap());
}

/// Bug to avoid: all readers would share one expiry time, which each of them renews. A crashed
/// reader would then keep the lock as long as any other reader lives.
#[test]
fn crashed_reader_expires_alone() {
    let file = File::new();
    let locks = file.locks();
    let book = locks.rw_lock("book").unwrap();
    let brief = book.clone().with_ttl(Duration::from_secs(2)).unwrap();
    let crashed = brief.with_renewal(Renewal::Never).read().unwrap();
    let lives = book.clone().with_ttl(LONG).unwrap().read().unwrap();
    lives.renew().unwrap();
    eventually("one reader is left", || locks.inspect("book").unwrap().holders.len() == 1);
    assert!(crashed.lost().is_lost());
    let writer = book.request(Deadline::NEVER);
    release(lives);
    release(block_on(writer).unwrap());
}

/// Bug to avoid: a waiter that gives up during its transaction would be granted the lock
/// afterwards, and would keep the lock for the TTL.
#[test]
fn cancelled_waiter_holds_nothing() {
    let file = File::new();
    let lock = job(&file).with_ttl(LONG).unwrap();
    let admin = admin(&file);
    for _ in 0..5 {
        admin.execute_batch("BEGIN IMMEDIATE").unwrap();
        drop(lock.request(Deadline::NEVER));
        assert!(
            lock.lock_until(Deadline::after(Duration::from_millis(30)))
                .optional()
                .unwrap()
                .is_none()
        );
        admin.execute_batch("ROLLBACK").unwrap();
        release(lock.lock_until(soon()).expect("a cancelled request holds the lock"));
    }
}

/// The number of rounds, each of which kills `AT_ONCE` processes. With `LOCKSET_DEEPER` set, there
/// are ten times as many rounds. Under Wine, a round takes seconds.
const ROUNDS: u64 = if cfg!(windows) { 3 } else { 40 };
const AT_ONCE: u64 = 6;

/// Kills processes at random moments, even in the middle of an operation. Then checks that no lock
/// stays taken, that fences (fencing tokens) still rise, and that the file is not damaged.
#[test]
fn killed_processes_leave_nothing_locked() {
    let database = File::new();
    let path = database.path();
    let both = database.locks().mutex_of_all(&["a", "b"]).unwrap();
    let deeper = env::var_os("LOCKSET_DEEPER").map_or(1, |_| 10);
    let mut random = fastrand::Rng::with_seed(1);
    let mut seen: [BTreeSet<u64>; 2] = Default::default();
    let mut kills = 0;
    for round in 0..ROUNDS * deeper {
        let mut children: Vec<_> = (0..AT_ONCE).map(|_| Child::start(&path)).collect();
        for (number, child) in (round * AT_ONCE..).zip(&mut children) {
            child.tell(&format!("churn {number}"));
        }
        // Wait for a grant, so that the children are killed while they work.
        let first = children[0].answer().expect("a grant");
        record(&mut seen, &first);
        for mut child in children {
            // Kill the child at a random moment within the next 33 ms.
            let moment = Instant::now() + Duration::from_micros(random.u64(..33_000));
            while Instant::now() < moment {
                thread::yield_now();
            }
            child.kill();
            kills += 1;
            while let Some(grant) = child.answer() {
                record(&mut seen, &grant);
            }
        }
        let lease = block_on(both.request(soon())).optional().unwrap();
        let lease = lease.expect("a killed process still holds a lock");
        let fence = lease.fence().value();
        for seen in &mut seen {
            assert!(seen.last().is_none_or(|latest| *latest < fence), "a fence fell");
            seen.insert(fence);
        }
        release(lease);
        let check = "PRAGMA integrity_check";
        let verdict: String = admin(&database).query_row(check, [], |row| row.get(0)).unwrap();
        assert_eq!(verdict, "ok");
    }
    println!("{kills} killed; {} and {} grants", seen[0].len(), seen[1].len());
}

/// Records a grant that a child has reported. For example, `ab 12` means that the child got the
/// locks `a` and `b` with the fence 12. Fails if a lock was granted with the same fence before.
fn record(seen: &mut [BTreeSet<u64>; 2], grant: &str) {
    let (names, fence) = grant.split_once(' ').unwrap();
    let fence: u64 = fence.parse().unwrap();
    for (name, seen) in ["a", "b"].iter().zip(seen) {
        let is_new = !names.contains(name) || seen.insert(fence);
        assert!(is_new, "{name}'s fence {fence} was granted twice");
    }
}

/// A shell on macOS allows 256 open files, which is too few for several of these tests at once.
#[cfg(unix)]
fn raise_limit_of_open_files() {
    use rustix::process::{Resource, getrlimit, setrlimit};

    /// The most that every version of macOS accepts.
    const WANTED: u64 = 10_240;
    let mut limit = getrlimit(Resource::Nofile);
    if limit.current.is_some_and(|current| current < WANTED) {
        limit.current = Some(limit.maximum.unwrap_or(WANTED).min(WANTED));
        setrlimit(Resource::Nofile, limit).unwrap();
    }
}

/// A database for one test.
pub(crate) struct File(TempDir);

impl File {
    pub(crate) fn new() -> Self {
        #[cfg(unix)]
        raise_limit_of_open_files();
        Self(tempfile::tempdir().unwrap())
    }

    pub(crate) fn path(&self) -> PathBuf {
        self.0.path().join("locks.db")
    }

    /// Opens the database as another process would: with a new connection, and a new socket for
    /// wake-ups.
    pub(crate) fn locks(&self) -> Locks {
        Locks::new(Sqlite::open(self.path()).unwrap())
    }
}

pub(crate) fn open() -> (Sqlite, File) {
    let file = File::new();
    (Sqlite::open(file.path()).unwrap(), file)
}

/// Waits for an exchange with a store, which has to succeed.
#[track_caller]
fn answer<T>(exchange: Op<'_, T>) -> T {
    runtime().block_on(exchange).unwrap()
}

pub(crate) fn job(file: &File) -> RemoteLock {
    file.locks().mutex("job").unwrap()
}

/// A connection to read and change the tables directly.
pub(crate) fn admin(file: &File) -> Connection {
    Connection::open(file.path()).unwrap()
}
