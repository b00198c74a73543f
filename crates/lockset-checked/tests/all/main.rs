//! Tests `Checked`, a wrapper that detects possible deadlocks: what a checked lock reports, what it
//! does not report, and which traits it implements.
//!
//! The tests share one graph of lock orders, but do not affect each other, since each test has its
//! own locks.

mod not_reported;
mod own_locks;
mod reported;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::process;
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::thread;
use std::time::Duration;

use lockset_api::{AsyncLock, DynLock, Error, Fence, Lease, LeaseLock, Lock, Optional, block_on};
use lockset_checked::{Checked, CheckedGuard, task};
use lockset_file::FileLock;
use lockset_mutex::Mutex;
use lockset_remote::sqlite::Sqlite;
use lockset_remote::{Locks, RemoteLock};
use lockset_semaphore::Semaphore;
use tempfile::TempDir;

/// Runs `work`, and returns the text of the report if a checked lock reports a cycle.
fn report(work: impl FnOnce()) -> Option<String> {
    let _watchdog = Watchdog::start();
    let panic = catch_unwind(AssertUnwindSafe(work)).err()?;
    Some(*panic.downcast::<String>().expect("a report is a text"))
}

/// Aborts the process unless this value is dropped within a minute. If the checker misses a cycle,
/// the test may really deadlock.
struct Watchdog {
    _ends: Sender<()>,
}

impl Watchdog {
    fn start() -> Self {
        let (ends, ended) = mpsc::channel::<()>();
        let test = thread::current().name().unwrap_or("a test").to_owned();
        thread::spawn(move || {
            if ended.recv_timeout(Duration::from_secs(60)) == Err(RecvTimeoutError::Timeout) {
                eprintln!("{test} hangs: a deadlock that was not reported");
                process::abort();
            }
        });
        Self { _ends: ends }
    }
}

/// Takes the first lock, and then takes the second lock while still holding the first.
fn in_order<A: Lock, B: Lock>(first: &A, second: &B) {
    let first = first.lock().expect("the lock works");
    let second = second.lock().expect("the lock works");
    drop((second, first));
}

#[track_caller]
fn mutex() -> Checked<Mutex<i32>> {
    Checked::new(Mutex::new(0))
}

/// A directory for locks that are kept in files.
struct Dir(TempDir);

impl Dir {
    fn new() -> Self {
        Self(tempfile::tempdir().expect("a temporary folder"))
    }

    fn file(&self, name: &str) -> FileLock {
        FileLock::open(self.0.path().join(name)).expect("the lock file opens")
    }

    fn lease(&self, name: &str) -> RemoteLock {
        let store = Sqlite::open(self.0.path().join("locks.db")).expect("the database opens");
        Locks::new(store).mutex(name).expect("a good name")
    }
}

static TOTAL: Checked<Mutex<u64>> = Checked::new(Mutex::new(0));

#[test]
fn a_checked_mutex_can_be_static() {
    std::thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| *TOTAL.lock() += 1);
        }
    });
    assert_eq!(*TOTAL.lock(), 4);
    let mut guard = TOTAL.try_lock().expect("a free lock was refused");
    *guard = 0;
    assert!(TOTAL.try_lock().is_none());
}

#[test]
fn a_guard_is_send_if_the_inner_guard_is() {
    fn sent<T: Send>(guard: T) -> T {
        guard
    }
    let dir = Dir::new();
    let slots = Checked::new(Semaphore::new(1));
    drop(sent(slots.lock().unwrap()));
    drop(sent(Checked::new(dir.file("lock")).lock().unwrap()));
    drop(sent(Checked::new(dir.lease("job")).lock().unwrap()));
    // A future that holds a guard across an await is `Send`, too.
    let holds = async {
        let guard = slots.lock_async().await.unwrap();
        std::future::ready(()).await;
        drop(guard);
    };
    block_on(sent(task(sent(holds))));
}

#[test]
fn the_lease_of_a_checked_lock_is_a_lease() {
    fn fence<L: LeaseLock>(lock: &L) -> Result<Fence, Error> {
        let lease = lock.lease()?;
        assert!(!lease.lost().is_lost());
        assert!(!lease.remaining().is_zero());
        let fence = lease.fence();
        lease.release()?;
        Ok(fence)
    }
    let dir = Dir::new();
    let lock = Checked::new(dir.lease("job"));
    assert!(fence(&lock).unwrap() < fence(&lock).unwrap());
    let lease = lock.lock().unwrap();
    assert_eq!(CheckedGuard::inner(&lease).name().as_str(), "job");
}

#[test]
fn errors_of_the_wrapped_lock_are_returned() {
    let slots = Checked::new(Semaphore::new(1));
    slots.inner().close();
    slots.lock().expect_err("a closed semaphore was acquired");
    slots.try_lock().optional().expect_err("a closed semaphore was acquired");
    block_on(slots.lock_async()).expect_err("a closed semaphore was acquired");
}

#[test]
fn a_lock_that_is_chosen_at_run_time_can_be_checked() {
    let chosen: Box<dyn DynLock> = Box::new(mutex());
    let lock = Checked::new(chosen);
    let guard = lock.lock().unwrap();
    assert!(lock.try_lock().optional().unwrap().is_none());
    drop(guard);
    let bare = lock.into_inner();
    assert!(bare.try_lock().optional().unwrap().is_some());
}
