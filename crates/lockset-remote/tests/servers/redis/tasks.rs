//! Tasks on runtimes that cannot be relied on.

use std::pin::{Pin, pin};
use std::task::{Context, Waker};
use std::thread;

use lockset_api::{Deadline, Optional, block_on};
use lockset_remote::{Locks, RemoteLock};
use testbed::{Redis as Server, eventually};
use tokio::runtime::Builder;
use tokio::task::JoinSet;

use super::server;
use crate::server::{BRIEF, HOUR, locks, release, soon, until_waiting};

#[test]
fn runtime_needs_neither_io_nor_timers() {
    let server = server();
    let locks = connected(&server);
    Builder::new_current_thread().build().unwrap().block_on(crowd(&locks, "job"));
}

#[test]
fn runtime_may_simulate_time() {
    let server = server();
    let locks = connected(&server);
    let runtime = Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
    runtime.block_on(crowd(&locks, "job"));
}

#[test]
fn runtimes_and_threads_share_a_store() {
    let server = server();
    let locks = &connected(&server);
    thread::scope(|scope| {
        for name in ["a", "b"] {
            let runtime = Builder::new_current_thread().build().unwrap();
            scope.spawn(move || runtime.block_on(crowd(locks, name)));
        }
        scope.spawn(|| block_on(pairs(lock(locks, "c"))));
        for name in ["d", "e"] {
            scope.spawn(|| (0..50).for_each(|_| release(lock(locks, name).lock().unwrap())));
        }
    });
}

/// tokio gives no turn back to a task that blocks.
#[test]
fn task_may_block_on_its_futures() {
    let server = server();
    let locks = connected(&server);
    let runtime = Builder::new_current_thread().build().unwrap();
    runtime.block_on(async {
        block_on(pairs(lock(&locks, "job")));
    });
}

#[test]
fn stuck_task_holds_up_no_other_call() {
    let server = server();
    let locks = connected(&server);
    let held = lock(&locks, "held").lock().unwrap();
    let stuck = ["a", "b", "c"].map(|name| lock(&locks, name));
    let mut stuck = stuck.each_ref().map(|lock| Box::pin(lock.lock_async()));
    server.pause().unwrap();
    stuck.iter_mut().for_each(|attempt| begin(attempt.as_mut()));
    server.resume().unwrap();
    held.renew().unwrap();
    block_on(pairs(lock(&locks, "job")));
    for attempt in stuck {
        release(block_on(attempt).unwrap());
    }
}

/// Only the driver can end this wait, because the server would keep the waiter for longer.
#[test]
fn stuck_task_leaves_queue_at_its_deadline() {
    let server = server();
    let other = locks(&server.url());
    let held = lock(&other, "job").lock().unwrap();
    let lock = lock(&connected(&server), "job");
    let mut waiting = pin!(lock.lock_until_async(Deadline::after(BRIEF / 2)));
    begin(waiting.as_mut());
    let queue = || server.command(&["EXISTS", "lockset:{job}:queue"]).unwrap();
    eventually("the waiter is queued", || queue() == ":1\r\n");
    eventually("the waiter has left", || queue() == ":0\r\n");
    assert!(block_on(waiting).optional().unwrap().is_none());
    release(held);
}

#[test]
fn attempts_of_a_runtime_that_is_shut_down_are_undone() {
    let server = server();
    let locks = connected(&server);
    let runtime = Builder::new_current_thread().build().unwrap();
    for task in 0..40 {
        let lock = lock(&locks, &task.to_string());
        runtime.spawn(async move { drop(lock.lock_async().await) });
    }
    server.pause().unwrap();
    runtime.block_on(tokio::task::yield_now());
    drop(runtime);
    server.resume().unwrap();
    for task in 0..40 {
        let lease = lock(&locks, &task.to_string()).lock_until(soon()).optional().unwrap();
        release(lease.expect("the late grant must be released"));
    }
}

#[test]
fn no_call_overtakes_a_release() {
    let server = server();
    let locks = connected(&server);
    let job = lock(&locks, "job");
    let both = locks.mutex_of_all(&["job", "other"]).unwrap();
    let take = |lock: &RemoteLock| block_on(lock.try_lock_async()).expect("overtaken");
    for _ in 0..100 {
        drop(take(&job));
        let unpolled = take(&job).release_async();
        drop(take(&both));
        drop(job.try_lock().expect("overtaken"));
        assert_eq!(locks.inspect("job").unwrap().holders, []);
        block_on(unpolled).unwrap();
    }
}

#[test]
fn no_call_overtakes_a_withdrawal() {
    let server = server();
    let locks = connected(&server);
    // Permits never wait inside the process.
    let pool = locks.semaphore("pool", 1).unwrap();
    for round in 0..100 {
        let held = pool.acquire(1).unwrap();
        let mut waiting = Box::pin(pool.acquire_async(1));
        begin(waiting.as_mut());
        until_waiting(&locks, "pool", 1);
        if round % 2 == 0 {
            begin(waiting.as_mut());
        }
        drop(waiting);
        release(held);
        release(pool.try_acquire(1).expect("the lock went to a waiter that had left"));
    }
}

/// Returns the locks of a store that has its connection.
fn connected(server: &Server) -> Locks {
    let locks = locks(&server.url());
    release(lock(&locks, "warm").lock().unwrap());
    locks
}

fn lock(locks: &Locks, name: &str) -> RemoteLock {
    locks.mutex(name).unwrap().with_ttl(HOUR).unwrap()
}

/// Polls a future with a waker that wakes nothing.
fn begin(future: Pin<&mut impl Future>) {
    assert!(future.poll(&mut Context::from_waker(Waker::noop())).is_pending());
}

async fn crowd(locks: &Locks, beginning: &str) {
    let task = |task| pairs(lock(locks, &format!("{beginning}/{task}")));
    (0..40).map(task).collect::<JoinSet<_>>().join_all().await;
}

async fn pairs(lock: RemoteLock) {
    for _ in 0..20 {
        let lease = lock.try_lock_async().await.expect("the lock is free");
        lease.release_async().await.unwrap();
    }
}
