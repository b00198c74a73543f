//! Tests of the engine, the part of the crate that is the same for all servers. They check the
//! promises that the conformance suites do not cover. They also check that invalid arguments are
//! refused. The tests use the SQLite store, which needs no server.

use std::cell::Cell;
use std::pin::pin;
use std::sync::{Arc, Barrier, mpsc};
use std::task::{Context, Waker};
use std::thread;
use std::time::Duration;

use lockset_api::{
    ByRef, Deadline, DynLeaseLock, DynLock, End, ErrorKind, Fence, Lock, Loss, Optional, block_on,
};
use lockset_checked::Checked;
use lockset_remote::{Locks, RemoteLock, Renewal, sqlite::Sqlite};

use crate::common::queue::release;
use crate::common::{LONG, loss_of, soon};
use crate::sqlite::{File, job, open};

#[test]
#[cfg_attr(not(feature = "_system-tests"), ignore = "needs timely renewals")]
fn lease_is_renewed_beyond_its_ttl() {
    let (lock, _dir) = lock();
    let ttl = Duration::from_secs(5);
    let lease = lock.with_ttl(ttl).unwrap().lock().unwrap();
    let long = Deadline::after(ttl * 3 / 2);
    assert_eq!(lease.lost().wait(long), None, "the lease was lost");
    release(lease);
}

#[test]
#[cfg_attr(not(feature = "_system-tests"), ignore = "needs timely renewals")]
fn renewal_ends_at_its_ceiling() {
    let (lock, _dir) = lock();
    let ttl = Duration::from_secs(2);
    let ceiling = Renewal::UpTo(ttl * 3 / 2);
    let lease = lock.with_ttl(ttl).unwrap().with_renewal(ceiling).lock().unwrap();
    assert_eq!(lease.lost().wait(Deadline::NEVER), Some(End::Lost(Loss::Expired)));
    assert_eq!(loss_of(lease.release()), Loss::Expired);
}

/// A blocking caller makes its exchanges itself, but must not overtake the driver.
#[test]
fn dropped_lease_is_released_before_next_try() {
    let (lock, _dir) = lock();
    let lock = lock.with_ttl(LONG).unwrap();
    for _ in 0..200 {
        drop(lock.try_lock().expect("the try overtook the release"));
    }
}

#[test]
fn dropped_lease_is_released_before_later_release_of_other_lock() {
    let (outer, file) = lock();
    let inner = outer.locks().mutex("inner").unwrap();
    let database = crate::sqlite::admin(&file);
    for _ in 0..100 {
        let (outer, inner) = (outer.lock().unwrap(), inner.lock().unwrap());
        drop(inner);
        outer.release().unwrap();
        assert!(!database.prepare("SELECT 1 FROM lockset_lease").unwrap().exists([]).unwrap());
    }
}

/// When a thread ends, tokio's thread-local data may be destroyed before the user's.
#[test]
fn lock_is_taken_while_thread_ends() {
    struct Last(RemoteLock, mpsc::Sender<bool>);
    impl Drop for Last {
        fn drop(&mut self) {
            let released = self.0.lock().and_then(|lease| lease.release());
            self.1.send(released.is_ok()).unwrap();
        }
    }
    thread_local!(static LAST: Cell<Option<Last>> = const { Cell::new(None) });
    let ((lock, _dir), (report, reported)) = (lock(), mpsc::channel());
    thread::spawn(move || {
        LAST.set(Some(Last(lock.clone(), report)));
        lock.lock().unwrap().release().unwrap();
    });
    assert!(reported.recv().unwrap());
}

/// tokio's timers and channels stay pending for a task that has used up its budget.
#[test]
fn blocking_wait_ends_in_task_without_budget() {
    let (lock, _dir) = lock();
    let _held = lock.lock().unwrap();
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    runtime.block_on(async {
        while tokio::task::coop::has_budget_remaining() {
            tokio::task::consume_budget().await;
        }
        assert!(
            lock.lock_until(Deadline::after(Duration::from_millis(20)))
                .optional()
                .unwrap()
                .is_none()
        );
    });
}

#[test]
fn dropped_wait_holds_nothing() {
    let (lock, _dir) = lock();
    let lock = lock.with_ttl(LONG).unwrap();
    let held = lock.lock().unwrap();
    for _ in 0..20 {
        let mut waiting = pin!(lock.lock_async());
        let mut context = Context::from_waker(Waker::noop());
        assert!(waiting.as_mut().poll(&mut context).is_pending());
    }
    release(held);
    // If one of the twenty waits had left a grant, the lock would be taken for its whole TTL.
    assert!(
        lock.lock_until(soon()).optional().unwrap().is_some(),
        "a dropped waiter holds the lock"
    );
}

/// The lock is free, so an attempt may be granted at the moment when the attempt's future is
/// dropped.
#[test]
fn dropped_attempt_holds_nothing() {
    let (lock, _dir) = lock();
    let lock = lock.with_ttl(LONG).unwrap();
    for _ in 0..50 {
        let mut attempt = pin!(lock.lock_async());
        let mut context = Context::from_waker(Waker::noop());
        let _ = attempt.as_mut().poll(&mut context);
    }
    assert!(
        lock.lock_until(soon()).optional().unwrap().is_some(),
        "a dropped attempt holds the lock"
    );
}

#[test]
fn lease_can_change_threads_and_runtimes() {
    let (lock, _dir) = lock();
    let lease = block_on(lock.lock_async()).unwrap();
    // Acquired on one thread, released on another.
    let released = thread::spawn(move || block_on(lease.release_async())).join().unwrap();
    released.unwrap();

    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    let lease = runtime.block_on(lock.lock_async()).unwrap();
    drop(runtime);
    assert!(lease.remaining() > Duration::ZERO);
    release(lease);
}

/// Lockset does its I/O on a thread of its own. So a thread of a tokio runtime can block on a lock
/// without stopping that I/O.
#[test]
fn runtime_thread_may_block() {
    let (lock, _dir) = lock();
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    runtime.block_on(async {
        let lease = lock.lock().unwrap();
        assert!(lock.try_lock_async().await.optional().unwrap().is_none());
        release(lease);
        // Tokio limits how often a task may continue without yielding, and a blocked thread cannot
        // yield. This loop exceeds the limit.
        for _ in 0..200 {
            release(lock.lock().unwrap());
        }
    });
}

#[test]
fn lock_can_be_a_trait_object() {
    let (lock, _dir) = lock();
    let any: Box<dyn DynLeaseLock> = Box::new(lock);
    let lease = any.dyn_lease().unwrap();
    assert!(any.dyn_try_lease().optional().unwrap().is_none());
    assert!(lease.fence() > Fence::new(0));
    lease.release().unwrap();
}

/// A program that does not know the kind of its lock can still learn that the lock was lost.
#[test]
fn guard_of_trait_object_reports_loss() {
    let (lock, _dir) = lock();
    let erased = |ttl| -> Box<dyn DynLock> {
        let lock = lock.clone().with_ttl(ttl).unwrap().with_renewal(Renewal::Never);
        Box::new(ByRef::new(Arc::new(Checked::new(lock))))
    };
    erased(LONG).lock().unwrap().release().unwrap();
    let any = erased(Duration::from_secs(2));
    // This guard's lease is not renewed, so the call of `lock.lock()` below gets the lock once that
    // lease has expired.
    let guard = any.lock().unwrap();
    let next = lock.lock().unwrap();
    assert_eq!(loss_of(guard.release()), Loss::Expired);
    release(next);
}

/// With `Locks::on`, the caller's runtime does the I/O instead of Lockset's own thread. That
/// runtime also completes the work of calls that are dropped.
#[test]
fn callers_runtime_can_replace_driver_thread() {
    let (store, _file) = open();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let lock = Locks::on(runtime.handle(), store).mutex("job").unwrap();
    runtime.block_on(async {
        let lease = lock.lock_async().await.unwrap();
        assert!(lock.try_lock_async().await.optional().unwrap().is_none());
        // Each call is dropped after its first poll.
        for _ in 0..20 {
            let mut given_up = pin!(lock.lock_async());
            assert!(given_up.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
        }
        drop(lease);
        let lease = lock.lock_async().await.unwrap();
        // These calls would block the only thread that can do their work, so they are refused.
        assert_eq!(lock.lock().unwrap_err().kind(), ErrorKind::Config);
        assert_eq!(lock.try_lock().optional().unwrap_err().kind(), ErrorKind::Config);
        assert_eq!(lease.renew().unwrap_err().kind(), ErrorKind::Config);
        lease.release_async().await.unwrap();
        // The blocking call `release` is refused too, but the lock is still released.
        let lease = lock.lock_async().await.unwrap();
        assert_eq!(lease.release().unwrap_err().kind(), ErrorKind::Config);
        drop(lock.lock_async().await.unwrap());
    });
    // Another thread blocks until it has the lock, so this thread has to run the runtime.
    let waiting = thread::spawn({
        let lock = lock.clone();
        move || lock.lock().unwrap()
    });
    let lease = runtime.block_on(async move {
        while !waiting.is_finished() {
            tokio::task::yield_now().await;
        }
        waiting.join().unwrap()
    });
    drop(lease);
}

#[test]
fn ticket_moves_lease() {
    let file = File::new();
    let (one, other) = (file.locks(), file.locks());
    let lease = one.mutex("job").unwrap().lock().unwrap();
    let (fence, watcher) = (lease.fence(), lease.lost());
    let ticket = lease.into_ticket();
    assert_eq!(watcher.wait(Deadline::NEVER), Some(End::Released), "should not count as a loss");
    let is_taken = one.mutex("job").unwrap().try_lock().optional().unwrap().is_none();
    assert!(is_taken, "the ticket should keep the lock taken");
    let text = ticket.to_string();
    let resumed = other.resume(text.parse().unwrap()).unwrap();
    assert_eq!(resumed.fence(), fence);
    release(resumed);
    let late = other.resume(text.parse().unwrap()).unwrap_err();
    assert_eq!(late.kind(), ErrorKind::Lost);
    assert!(late.to_string().contains("\"job\""), "{late}");
}

/// SQLite returns "busy" to some of the connections that create a database at the same time. The
/// store has to retry.
#[test]
fn new_database_can_be_opened_concurrently() {
    for _ in 0..20 {
        let file = File::new();
        let start = Barrier::new(8);
        thread::scope(|scope| {
            for _ in 0..8 {
                scope.spawn(|| {
                    start.wait();
                    assert!(job(&file).try_lock().optional().is_ok());
                });
            }
        });
    }
}

#[test]
fn invalid_arguments_are_refused() {
    let file = File::new();
    let locks = file.locks();
    assert_eq!(locks.mutex("").unwrap_err().kind(), ErrorKind::InvalidName);
    assert_eq!(locks.mutex("a\0b").unwrap_err().kind(), ErrorKind::InvalidName);
    let ttl = |millis| locks.mutex("job").unwrap().with_ttl(Duration::from_millis(millis));
    assert_eq!(ttl(0).unwrap_err().kind(), ErrorKind::Config);
    assert_eq!(ttl(u64::MAX).unwrap_err().kind(), ErrorKind::Config);

    for nowhere in ["", ":memory:"] {
        assert_eq!(Sqlite::open(nowhere).unwrap_err().kind(), ErrorKind::Config, "{nowhere:?}");
    }
    // On Windows, no file has a name like the one below.
    if cfg!(windows) {
        return;
    }
    // The store must treat this text as the name of a file. If SQLite read the text as a URI, the
    // URI's options could turn off locking.
    let odd = format!("file:lockset-odd-{}?mode=memory", std::process::id());
    drop(Sqlite::open(&odd).unwrap());
    std::fs::remove_file(&odd).expect("a file of that name should exist");
    for rest in ["-wal", "-shm"] {
        // SQLite itself removes these files when it closes the last connection, but that may happen
        // later.
        let _ = std::fs::remove_file(format!("{odd}{rest}"));
    }
}

/// Bug to avoid: if an id consisted of the time and the machine's address, another process could
/// guess the id, and release a lock that it does not hold.
#[test]
fn request_ids_are_random() {
    let name = lockset_api::Name::new("job").unwrap();
    let mut seen = [0_u128, 0];
    for _ in 0..200 {
        let request =
            lockset_remote::backend::Request::new(name.clone(), Duration::from_secs(1)).unwrap();
        let bits = u128::from_str_radix(&request.id.to_string(), 16).unwrap();
        seen = [seen[0] | !bits, seen[1] | bits];
    }
    assert_eq!(seen, [u128::MAX; 2], "some bit is the same in all ids");
}

fn lock() -> (RemoteLock, File) {
    let file = File::new();
    (job(&file), file)
}
