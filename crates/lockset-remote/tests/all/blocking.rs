//! Tests where a thread of tokio may block while it waits for a lease.

use std::fmt::Debug;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use lockset_api::{Blocking, Error, Lock};
use lockset_remote::{Locks, RemoteLock};
use tokio::runtime::{Builder, Runtime};
use tokio::task::{self, LocalSet, coop};

use crate::common::LONG;

#[test]
fn a_blocking_wait_in_a_task_panics_even_for_a_free_lock() {
    fn wait_in_all_ways() {
        let locks = Locks::in_memory();
        let lock = locks.mutex("job").unwrap();
        assert_refused(|| lock.lock());
        assert_refused(|| lock.try_lock_for(LONG));
        assert_refused(|| locks.rw_lock("job").unwrap().read());
        assert_refused(|| locks.semaphore("job", 2).unwrap().acquire(1));
        assert_refused(|| Blocking::new(lock).lock());
    }
    for runtime in runtimes() {
        runtime.block_on(runtime.spawn(async { wait_in_all_ways() })).unwrap();
        let local = async { task::spawn_local(async { wait_in_all_ways() }).await };
        LocalSet::new().block_on(&runtime, local).unwrap();
    }
}

#[test]
fn a_task_whose_budget_is_used_up_is_refused_too() {
    let task = async {
        while coop::has_budget_remaining() {
            coop::consume_budget().await;
        }
        assert_refused(|| lock().lock());
    };
    let [runtime, _] = runtimes();
    runtime.block_on(runtime.spawn(task)).unwrap();
}

#[test]
fn a_task_keeps_its_budget_and_its_async_waits_after_a_refusal() {
    let task = async {
        let lock = lock();
        assert_refused(|| Blocking::new(lock.clone()).lock());
        assert!(coop::has_budget_remaining());
        lock.lock_async().await?.release_async().await
    };
    let [runtime, _] = runtimes();
    runtime.block_on(runtime.spawn(task)).unwrap().unwrap();
}

#[test]
fn a_task_may_try_and_release() {
    for runtime in runtimes() {
        let task = async {
            let lock = lock();
            lock.try_lock()?.release()?;
            lock.try_lock_for(Duration::ZERO)?.release()
        };
        runtime.block_on(runtime.spawn(task)).unwrap().unwrap();
    }
}

#[test]
fn an_async_main_and_the_threads_for_blocking_may_wait() {
    fn wait() -> Result<(), Error> {
        lock().lock()?.release()?;
        Blocking::new(lock()).lock()?.release()
    }
    for runtime in runtimes() {
        runtime.block_on(async { wait() }).unwrap();
        runtime.block_on(runtime.spawn_blocking(wait)).unwrap().unwrap();
    }
    let [_, runtime] = runtimes();
    runtime.block_on(runtime.spawn(async { task::block_in_place(wait) })).unwrap().unwrap();
}

/// Returns a runtime with one thread, and a runtime with several.
fn runtimes() -> [Runtime; 2] {
    [Builder::new_current_thread().build(), Builder::new_multi_thread().worker_threads(2).build()]
        .map(Result::unwrap)
}

fn lock() -> RemoteLock {
    Locks::in_memory().mutex("job").unwrap().with_ttl(LONG).unwrap()
}

#[track_caller]
fn assert_refused<T: Debug>(wait: impl FnOnce() -> T) {
    let panic = catch_unwind(AssertUnwindSafe(wait)).unwrap_err();
    let text = panic.downcast::<String>().unwrap();
    assert!(text.contains("lock \"job\""), "{text}");
    assert!(text.contains("lock_async"), "{text}");
}
