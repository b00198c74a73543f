//! Tests the reader-writer locks with real threads: `RwLock`, and the three stages of the ladder.
//! `ReadMostlyLock` has further tests in `read_mostly.rs`.

use std::thread;
use std::time::{Duration, Instant};

use lock_api::RawRwLock as Raw;
use lockset_conformance::suite;
use lockset_mutex::ladder::{InTurn, ReadersFirst, WritersFirst};
use lockset_mutex::{
    RawReadMostlyLock, RawRwLock, RwLock, RwLockUpgradableReadGuard, RwLockWriteGuard,
};

use crate::Shared;

suite!(conformance: Shared::new(RwLock::new(())) => lock, shared);

const BRIEF: Duration = Duration::from_millis(5);

/// Waits until a writer, which another thread has started, keeps readers out.
pub(crate) fn until_readers_are_refused<R: Raw, T>(lock: &lock_api::RwLock<R, T>) {
    let end = Instant::now() + Duration::from_secs(60);
    while lock.try_read().is_some() {
        assert!(Instant::now() < end, "readers still pass the waiting writer");
        thread::yield_now();
    }
}

fn readers_never_see_half_a_write<R: Raw + Sync>() {
    let pair = lock_api::RwLock::<R, _>::new((0, 0));
    thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| {
                for _ in 0..100 {
                    let mut written = pair.write();
                    written.0 += 1;
                    assert!(pair.is_locked_exclusive());
                    assert!(pair.try_read().is_none());
                    written.1 += 1;
                    drop(written);
                    let read = pair.read();
                    assert_eq!(read.0, read.1);
                    assert!(pair.is_locked());
                    assert!(pair.try_write().is_none());
                }
            });
        }
    });
    assert!(!pair.is_locked());
    assert!(!pair.is_locked_exclusive());
    let first_reader = pair.read();
    let second_reader = pair.read();
    assert_eq!(*first_reader, (400, 400));
    assert_eq!(*second_reader, (400, 400));
}

fn a_waiting_writer_keeps_new_readers_out<R: Raw + Sync>() {
    let lock = lock_api::RwLock::<R, _>::new(0);
    thread::scope(|scope| {
        let reader = lock.read();
        scope.spawn(|| *lock.write() += 1);
        until_readers_are_refused(&lock);
        drop(reader);
        assert_eq!(*lock.read(), 1);
    });
}

mod shipped {
    tests!(super::RawRwLock; readers_never_see_half_a_write a_waiting_writer_keeps_new_readers_out);
}
mod read_mostly {
    tests!(super::RawReadMostlyLock; readers_never_see_half_a_write a_waiting_writer_keeps_new_readers_out);
}
mod readers_first {
    tests!(super::ReadersFirst; readers_never_see_half_a_write);
}
mod writers_first {
    tests!(super::WritersFirst; readers_never_see_half_a_write a_waiting_writer_keeps_new_readers_out);
}
mod in_turn {
    tests!(super::InTurn; readers_never_see_half_a_write a_waiting_writer_keeps_new_readers_out);
}

#[test]
fn a_writer_that_gives_up_lets_readers_in_again() {
    let lock = RwLock::new(());
    let _reader = lock.read();
    assert!(lock.try_write_for(BRIEF).is_none());
    assert!(lock.try_read().is_some());
}

#[test]
fn a_failed_upgrade_keeps_the_lock_and_lets_readers_in_again() {
    let lock = RwLock::new(());
    let reader = lock.read();
    let upgradable = lock.upgradable_read();
    let upgradable = RwLockUpgradableReadGuard::try_upgrade(upgradable).unwrap_err();
    let upgradable = RwLockUpgradableReadGuard::try_upgrade_for(upgradable, BRIEF).unwrap_err();
    assert!(lock.try_read().is_some());
    assert!(lock.try_upgradable_read_for(BRIEF).is_none());
    drop(reader);
    let writer = RwLockUpgradableReadGuard::try_upgrade(upgradable).unwrap();
    assert!(lock.try_read().is_none());
    let upgradable = RwLockWriteGuard::downgrade_to_upgradable(writer);
    assert!(lock.try_read().is_some());
    assert!(lock.try_upgradable_read().is_none());
    let _reader = RwLockUpgradableReadGuard::downgrade(upgradable);
    assert!(lock.try_upgradable_read().is_some());
    assert!(lock.try_write().is_none());
}

#[test]
fn a_waiting_upgradable_reader_does_not_hold_up_plain_readers() {
    let lock = RwLock::new(());
    let _first = lock.upgradable_read();
    thread::scope(|scope| {
        let second = scope.spawn(|| lock.try_upgradable_read_for(20 * BRIEF).is_none());
        while !second.is_finished() {
            assert!(lock.try_read().is_some());
            thread::yield_now();
        }
        assert!(second.join().unwrap());
    });
}

// Not on Windows: only Linux shows whether threads sleep, and only its futex wakes them in order.
#[cfg(all(target_os = "linux", not(lockset_portable)))]
#[test]
fn a_new_reader_lines_up_behind_all_waiting_writers() {
    use std::sync::mpsc;
    use std::{fs, path::PathBuf};

    let until_asleep = |status: &PathBuf| {
        while !fs::read_to_string(status).unwrap().contains("(sleeping)") {
            thread::yield_now();
        }
    };
    static LOCK: RwLock<u32> = RwLock::new(0);
    static GATE: std::sync::Mutex<()> = std::sync::Mutex::new(());
    let (enter, has_entered) = mpsc::channel();
    thread::scope(|scope| {
        let start_waiting = |wait: Box<dyn FnOnce() -> u32 + Send>| {
            let (send, receive) = mpsc::channel();
            let waiter = scope.spawn(move || {
                send.send(fs::canonicalize("/proc/thread-self/status").unwrap()).unwrap();
                wait()
            });
            let status = receive.recv().unwrap();
            until_asleep(&status);
            (waiter, status)
        };
        let write = move || {
            let mut count = LOCK.write();
            enter.send(()).unwrap();
            drop(GATE.lock());
            *count += 1;
            *count
        };
        let closed = GATE.lock();
        let first_reader = LOCK.read();
        let writers = [(); 3].map(|()| start_waiting(Box::new(write.clone())));
        drop(first_reader);
        has_entered.recv().unwrap();
        // The first writer stays inside, the second is the head, and the third sleeps behind it.
        until_asleep(&writers[1].1);
        let (reader, _) = start_waiting(Box::new(|| *LOCK.read()));
        drop(closed);
        assert_eq!(reader.join().unwrap(), 3);
    });
}
