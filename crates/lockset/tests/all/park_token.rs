//! The token of `std::thread::park` belongs to the program. No blocking call of Lockset may consume
//! it, or rely on it.

#![allow(clippy::disallowed_methods, reason = "these tests are about `park`")]

use std::future::poll_fn;
use std::sync::mpsc;
use std::task::Poll;
use std::thread;
use std::time::{Duration, Instant};

use lockset::{
    AsyncLock, AsyncMutex, AsyncRwLock, Condvar, Deadline, FileLock, Keyed, Locks, Mutex, OnThread,
    Optional, RwLock, Semaphore, block_on,
};

const LONG: Duration = Duration::from_secs(60);
/// Long enough for a waiter to stop spinning.
const BRIEF: Duration = Duration::from_millis(20);

fn soon() -> Deadline {
    Deadline::after(BRIEF)
}

#[track_caller]
fn keeps_the_token(call: impl FnOnce()) {
    thread::current().unpark();
    call();
    let start = Instant::now();
    thread::park_timeout(LONG);
    assert!(start.elapsed() < LONG, "the token is gone");
}

#[test]
fn waits_of_threads_and_tasks_keep_the_token() {
    let mutex = Mutex::new(());
    let mut held = mutex.lock();
    keeps_the_token(|| assert!(mutex.try_lock_for(BRIEF).is_none()));
    keeps_the_token(|| _ = Condvar::new().wait_for(&mut held, BRIEF));

    let lock = RwLock::new(());
    let _held = lock.write();
    keeps_the_token(|| assert!(lock.try_read_for(BRIEF).is_none()));

    let semaphore = Semaphore::growing(0);
    keeps_the_token(|| assert!(semaphore.acquire_until(1, soon()).optional().unwrap().is_none()));

    let keys = Keyed::new();
    let _held = keys.lock(1);
    keeps_the_token(|| assert!(keys.lock_until(1, soon()).is_none()));

    let mutex = AsyncMutex::new(());
    let _held = mutex.blocking_lock();
    keeps_the_token(|| assert!(block_on(mutex.lock_until(soon())).is_none()));

    let lock = AsyncRwLock::new(());
    let _held = lock.blocking_write();
    keeps_the_token(|| assert!(block_on(lock.read_until(soon())).is_none()));

    let on_thread = OnThread::new(Mutex::new(()));
    keeps_the_token(|| drop(block_on(on_thread.lock_async())));
}

#[test]
fn waits_for_files_and_leases_keep_the_token() {
    let dir = tempfile::tempdir().unwrap();
    let file = FileLock::open(dir.path().join("lock")).unwrap();
    let _held = file.lock().unwrap();
    keeps_the_token(|| assert!(file.lock_until(soon()).optional().unwrap().is_none()));

    let mut servers = vec![Locks::in_memory()];
    if cfg!(feature = "sqlite") {
        let url = format!("sqlite:{}", dir.path().join("locks.db").display());
        servers.push(lockset::open_server(&url).unwrap());
    }
    for locks in servers {
        let lock = locks.mutex("job").unwrap();
        let lease = lock.lock().unwrap();
        keeps_the_token(|| assert!(lock.lock_until(soon()).optional().unwrap().is_none()));
        keeps_the_token(|| drop(lease.into_ticket()));
    }
}

#[test]
fn block_on_keeps_a_wake_up_that_comes_before_a_blocking_call() {
    let (done, is_done) = mpsc::channel();
    thread::spawn(move || {
        let mut is_first_poll = true;
        block_on(poll_fn(|context| {
            if !std::mem::take(&mut is_first_poll) {
                return Poll::Ready(());
            }
            context.waker().wake_by_ref();
            thread::park_timeout(Duration::ZERO);
            assert!(Semaphore::growing(0).acquire_until(1, soon()).optional().unwrap().is_none());
            Poll::Pending
        }));
        done.send(())
    });
    is_done.recv_timeout(LONG).expect("the wake-up is lost");
}
