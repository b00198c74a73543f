//! Names and behaviour that programs for parking_lot and tokio rely on, and `write` beside `read`.

use std::cell::Cell;
use std::sync::Arc;
use std::thread;

use lockset::{
    ArcReentrantMutexGuard, ArcRwLockUpgradableReadGuard, Deadline, FileLock, Locks, Optional,
    RawMutex, RawRwLock, RawThreadId, ReentrantMutex, RwLock, block_on, tasks,
};

#[test]
fn a_reentrant_mutex_excludes_other_threads_until_its_last_guard_is_dropped() {
    let lock = Arc::new(ReentrantMutex::new(Cell::new(0)));
    let is_free = || thread::scope(|scope| scope.spawn(|| lock.try_lock().is_some()).join());
    let outer: ArcReentrantMutexGuard<RawMutex, RawThreadId, _> = lock.lock_arc();
    lock.lock().set(1);
    assert_eq!(outer.get(), 1);
    assert!(!is_free().unwrap());
    drop(outer);
    assert!(is_free().unwrap());
}

/// A new thread often gets the stack and the thread-locals of one that has ended.
#[test]
fn a_new_thread_does_not_inherit_a_leaked_reentrant_guard() {
    static LOCK: ReentrantMutex<()> = ReentrantMutex::new(());
    thread::spawn(|| std::mem::forget(LOCK.lock())).join().unwrap();
    assert!(thread::spawn(|| LOCK.try_lock().is_none()).join().unwrap());
}

#[test]
fn guards_in_an_arc_have_the_parameters_of_parking_lots() {
    let lock = Arc::new(RwLock::new(1));
    let reader: ArcRwLockUpgradableReadGuard<RawRwLock, u8> = lock.upgradable_read_arc();
    *ArcRwLockUpgradableReadGuard::upgrade(reader) += 1;
    assert_eq!(*lock.read(), 2);
}

#[cfg(feature = "serde")]
#[test]
fn a_lock_is_serialized_as_its_data() {
    type Three = (lockset::Mutex<u8>, RwLock<u8>, ReentrantMutex<u8>);
    let locks: Three = serde_json::from_str("[1,2,3]").unwrap();
    assert_eq!(serde_json::to_string(&locks).unwrap(), "[1,2,3]");
}

#[cfg(feature = "serde")]
#[test]
fn a_lock_of_std_sync_is_serialized_as_that_of_std() {
    macro_rules! texts {
        ($($sync:ident)::+) => {{
            use $($sync)::+::{Mutex, RwLock};

            let (mutex, lock): (Mutex<u8>, RwLock<u8>) = serde_json::from_str("[1,2]").unwrap();
            let intact = serde_json::to_string(&(&mutex, &lock)).unwrap();
            let _ = std::panic::catch_unwind(|| {
                let _guards = (mutex.lock(), lock.write());
                std::panic::resume_unwind(Box::new(()))
            });
            let poisoned = [serde_json::to_string(&mutex), serde_json::to_string(&lock)];
            (intact, poisoned.map(|result| result.unwrap_err().to_string()))
        }};
    }
    assert_eq!(texts!(lockset::std_sync), texts!(std::sync));
}

#[test]
fn the_crate_of_the_mutex_has_the_aliases_of_parking_lot() {
    use lockset::mutex::{
        ArcReentrantMutexGuard, Condvar, FairMutex, RawCondvar, RawFairMutex, RawMutex,
        RawThreadId, lock_api,
    };

    let _: FairMutex<u8> = lock_api::Mutex::<RawFairMutex, _>::new(1);
    let _: Condvar = lock_api::Condvar::<RawCondvar>::new();
    let guard: ArcReentrantMutexGuard<RawMutex, RawThreadId, u8> =
        Arc::new(ReentrantMutex::new(1)).lock_arc();
    assert_eq!(*guard, 1);
}

#[test]
fn a_thread_can_block_for_an_owned_guard_as_with_tokio() {
    let lock = Arc::new(tasks::RwLock::new(1));
    let mut writer: tasks::OwnedRwLockWriteGuard<u8> = Arc::clone(&lock).blocking_write_owned();
    assert!(lock.try_read().is_err());
    let shared = Arc::clone(&lock);
    let reader = thread::spawn(move || shared.blocking_read_owned());
    *writer += 1;
    drop(writer);

    let reader: tasks::OwnedRwLockReadGuard<u8> = reader.join().unwrap();
    assert_eq!(*reader, 2);
    assert!(lock.try_read().is_ok());
    assert!(lock.try_write().is_err());
    drop(reader);
    assert!(lock.try_write().is_ok());
}

#[test]
fn a_semaphore_has_as_many_permits_as_tokios() {
    const MOST: usize = tokio::sync::Semaphore::MAX_PERMITS;
    assert_eq!(tasks::Semaphore::MAX_PERMITS, MOST);
    // The count has to reach both of its ends.
    let semaphore = lockset::Semaphore::new(MOST);
    let all = semaphore.acquire(MOST).unwrap();
    semaphore.set_limit(0).unwrap();
    assert_eq!(semaphore.in_use(), MOST);
    semaphore.set_limit(MOST).unwrap();
    assert_eq!(semaphore.available(), 0);
    drop(all);
    assert_eq!(semaphore.available(), MOST);
    semaphore.add_permits(1).unwrap_err();
}

/// Takes `$lock` in each form of `write`. Each form must exclude readers, and give up beside one.
macro_rules! writes {
    ($lock:expr) => {{
        let lock = $lock;
        let now = Deadline::after(std::time::Duration::ZERO);
        let forms: [&dyn Fn() -> Option<_>; 6] = [
            &|| lock.try_write().optional().unwrap(),
            &|| lock.write_until(now).optional().unwrap(),
            &|| block_on(lock.try_write_async()).optional().unwrap(),
            &|| block_on(lock.write_until_async(now)).optional().unwrap(),
            &|| lock.write().ok(),
            &|| block_on(lock.write_async()).ok(),
        ];
        for write in forms {
            let _writer = write().expect("the lock is free");
            assert!(lock.try_read().optional().unwrap().is_none());
        }
        let _reader = lock.read().unwrap();
        assert!(forms[..4].iter().all(|write| write().is_none()));
    }};
}

#[test]
fn every_lock_with_read_has_write() {
    let dir = tempfile::tempdir().unwrap();
    let file = FileLock::open(dir.path().join("lock")).unwrap();
    writes!(&file);
    let _writer = file.write_within(std::time::Duration::ZERO).unwrap();
    assert!(file.try_read().optional().unwrap().is_none());
    writes!(Locks::in_memory().rw_lock("ledger").unwrap());
    #[cfg(target_os = "linux")]
    writes!(lockset::file::RangeLock::open(dir.path().join("pages")).unwrap().range(..8).unwrap());
}
