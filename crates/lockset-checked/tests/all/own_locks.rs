//! What `Checked` knows about Lockset's own locks without being told, and what it offers beyond the
//! traits: upgrades and condition variables.

use std::sync::Arc;
use std::time::{Duration, Instant};

use lockset_api::{
    AsyncPermits, AsyncSharedLock, Blocking, ByRef, Deadline, Lock, OnThread, Optional, Permits,
    SharedLock, block_on,
};
use lockset_checked::{Checked, CheckedGuard, task};
use lockset_mutex::ladder::{InTurn, Polled, ReadersFirst, WritersFirst};
use lockset_mutex::{Condvar, RwLock};
use lockset_remote::Locks;
use lockset_semaphore::{Semaphore, ladder, tasks};

use crate::{Dir, mutex, report};

#[track_caller]
fn a_second_read_is_reported(lock: impl SharedLock) {
    let lock = Checked::new(lock);
    let _first = SharedLock::read(&lock).unwrap();
    report(|| drop(SharedLock::read(&lock))).expect("a writer may wait in between");
}

#[test]
fn writers_go_first_in_every_reader_writer_lock() {
    let dir = Dir::new();
    let remote = Locks::in_memory().rw_lock("ledger").unwrap();
    a_second_read_is_reported(RwLock::new(()));
    a_second_read_is_reported(ByRef::new(Arc::new(RwLock::new(()))));
    a_second_read_is_reported(Blocking::new(OnThread::new(RwLock::new(()))));
    a_second_read_is_reported(Blocking::new(tasks::RwLock::new(())));
    a_second_read_is_reported(dir.file("lock"));
    a_second_read_is_reported(Blocking::new(dir.file("lock")));
    a_second_read_is_reported(ByRef::new(&remote));
    a_second_read_is_reported(Blocking::new(&remote));

    let lock = Checked::new(tasks::RwLock::new(()));
    let twice = async { drop((lock.read_async().await, lock.read_async().await)) };
    report(|| block_on(task(twice))).expect("a writer may wait in between");
}

#[test]
fn a_teaching_lock_reports_a_second_read_only_if_it_can_deadlock() {
    a_second_read_is_reported(lock_api::RwLock::<Polled<WritersFirst>, _>::new(()));
    a_second_read_is_reported(lock_api::RwLock::<Polled<InTurn>, _>::new(()));

    let lock = Checked::new(lock_api::RwLock::<Polled<ReadersFirst>, _>::new(()));
    let _first = SharedLock::read(&lock).unwrap();
    assert!(report(|| drop(SharedLock::read(&lock))).is_none());
}

#[track_caller]
fn three_permits_are_known(semaphore: impl Permits) {
    let semaphore = Checked::new(semaphore);
    let _one = semaphore.acquire(1).unwrap();
    drop(semaphore.acquire(2).unwrap());
    report(|| drop(semaphore.acquire(3))).expect("only two permits are left");
    assert!(semaphore.acquire(4).is_err(), "this is refused, and cannot deadlock");
}

#[test]
fn every_semaphore_reports_its_permits() {
    let remote = Locks::in_memory().semaphore("exports", 3).unwrap();
    three_permits_are_known(Semaphore::new(3));
    three_permits_are_known(Blocking::new(ByRef::new(Arc::new(Semaphore::new(3)))));
    three_permits_are_known(ladder::Polled::<ladder::FifoQueue>::new(3));
    three_permits_are_known(ByRef::new(&remote));
    three_permits_are_known(Blocking::new(&remote));
}

/// Another task may add permits to it at any time.
#[test]
fn a_semaphore_with_tokios_methods_needs_its_total() {
    let twice = |semaphore: Checked<tasks::Semaphore>| {
        block_on(task(async {
            let _all = semaphore.acquire_async(2).await.unwrap();
            semaphore.inner().add_permits(1);
            drop(semaphore.acquire_async(1).await.unwrap());
        }));
    };
    twice(Checked::new(tasks::Semaphore::new(2)));
    report(|| twice(Checked::new(tasks::Semaphore::new(2)).permits(2))).expect("none is left");
}

#[test]
fn the_permits_follow_the_limit() {
    let semaphore = Checked::new(Semaphore::new(1));
    let _one = semaphore.lock().unwrap();
    report(|| drop(semaphore.lock())).expect("no permit is left");
    semaphore.inner().set_limit(2).unwrap();
    drop(semaphore.lock().unwrap());
    drop(block_on(task(semaphore.acquire_async(1))).unwrap());
}

#[test]
fn write_is_checked() {
    let lock = Checked::new(RwLock::new(0));
    *lock.write() += 1;
    *lock.write_until(Deadline::NEVER).unwrap() += 1;
    let writer = lock.try_write().unwrap();
    assert_eq!(*writer, 2);
    let text = report(|| drop(lock.write())).expect("the thread is the writer already");
    assert!(text.contains(file!()), "{text}");

    let dir = Dir::new();
    let file = Checked::new(dir.file("lock"));
    let _writer = file.write().unwrap();
    assert!(file.try_write().optional().unwrap().is_none());
    report(|| drop(file.write())).expect("the thread is the writer already");

    let lock = Checked::<tasks::RwLock<u8>>::default();
    let twice = async {
        let writer = lock.write_until_async(Deadline::NEVER).await.unwrap();
        assert_eq!(writer.to_string(), "0");
        assert!(lock.try_write_async().await.optional().unwrap().is_none());
        drop(lock.write_async().await);
    };
    report(|| block_on(task(twice))).expect("the task is the writer already");
}

#[test]
fn an_upgradable_reader_may_read_but_not_write() {
    let lock = Checked::new(RwLock::new(0));
    let upgradable = lock.upgradable_read();
    assert!(lock.try_upgradable_read().is_none());
    report(|| drop(lock.write())).expect("the writer waits for the upgradable reader");
    report(|| drop(lock.upgradable_read())).expect("there is only one upgradable reader");
    let reader = lock.read();
    drop(lock.read());
    let upgradable = CheckedGuard::try_upgrade(upgradable).expect_err("there is a reader");
    report(|| drop(CheckedGuard::upgrade(upgradable))).expect("the upgrade waits for the reader");
    drop(reader);
}

#[test]
fn a_guard_counts_as_what_it_has_become() {
    let lock = Checked::new(RwLock::new(0));
    let writer = CheckedGuard::upgrade(lock.upgradable_read());
    report(|| drop(lock.read())).expect("the thread is the writer now");
    drop(writer);

    // As a plain reader of parking_lot's lock, which is not declared, the thread may read again.
    let lock = Checked::new(parking_lot::RwLock::new(0));
    let _reader = CheckedGuard::downgrade(lock.write());
    drop(lock.read());
}

#[test]
fn an_upgrade_under_another_lock_deadlocks_only_with_plain_readers() {
    let lock = Checked::new(RwLock::new(0));
    let other = mutex();
    let upgrade_under_other = || {
        let upgradable = lock.upgradable_read();
        let _other = other.lock();
        drop(CheckedGuard::upgrade(upgradable));
    };
    upgrade_under_other();
    report(|| drop((lock.read(), other.lock()))).expect("the upgrade may wait for this reader");
}

#[test]
fn a_task_upgrades_and_downgrades() {
    let lock = Checked::new(tasks::RwLock::new(0));
    block_on(task(async {
        let mut writer = CheckedGuard::upgrade_async(lock.upgradable_read_async().await).await;
        *writer += 1;
        assert_eq!(*CheckedGuard::downgrade(writer), 1);
    }));
    let beside_a_reader = async {
        let upgradable = lock.upgradable_read_async().await;
        let _reader = lock.read_async().await;
        drop(CheckedGuard::upgrade_async(upgradable).await);
    };
    report(|| block_on(task(beside_a_reader))).expect("the upgrade waits for the reader");
}

#[test]
fn a_wait_is_reported_if_a_later_lock_is_held() {
    let changed = Checked::new(Condvar::new());
    let [earlier, waited, later] = [(); 3].map(|()| mutex());
    let gate = earlier.lock();
    let mut guard = waited.lock();
    assert!(changed.wait_for(&mut guard, Duration::ZERO).timed_out());
    assert!(changed.wait_while_until(&mut guard, |_| true, Instant::now()).timed_out());
    report(|| drop(waited.lock())).expect("the mutex is held again after a wait");
    drop((guard, gate));

    let mut guard = waited.lock();
    let _later = later.lock();
    let text = report(|| changed.wait(&mut guard)).expect("the wait locks against the order");
    assert!(text.contains(file!()), "{text}");
}
