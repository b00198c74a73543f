//! Tests that `Ok` means that the lock is held: a busy lock is an error, in each way to ask for it.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use lockset::file::{FencedFile, UpgradeError};
use lockset::recipes::Election;
use lockset::{
    AcquireError, AsyncLock, AsyncMutex, AsyncPermits, AsyncRwLock, AsyncSharedLock, Blocking,
    ByRef, Checked, Deadline, DynLeaseLock, DynLock, Error, ErrorKind, Fence, FileLock, Keyed,
    LeaseLock, Lock, Locks, Mutex, OnThread, Opened, Optional, Permits, RemoteLock, RwLock,
    Semaphore, SharedLock, TryError, block_on,
};

const BRIEF: Duration = Duration::from_millis(5);
const LONG: Duration = Duration::from_secs(600);

#[test]
fn each_lock_is_busy_through_the_traits() {
    fn check(lock: &impl Lock) {
        let _held = lock.lock().unwrap();
        assert_busy(lock.try_lock());
        assert_timed_out(lock.try_lock_for(BRIEF));
        assert_timed_out(lock.lock_until(Duration::ZERO.into()));
    }
    fn check_async(lock: &impl AsyncLock) {
        let _held = block_on(lock.lock_async()).unwrap();
        assert_busy(block_on(lock.try_lock_async()));
        assert_timed_out(block_on(lock.try_lock_for_async(BRIEF)));
    }
    fn check_both(lock: impl Lock + AsyncLock) {
        check(&lock);
        check_async(&lock);
    }
    let dir = tempfile::tempdir().unwrap();
    let file = || FileLock::open(dir.path().join("lock")).unwrap();
    check_both(file());
    check_both(remote());
    check_both(Opened::File(file()));
    check_both(Opened::Lease(remote()));
    check_both(Semaphore::new(1));
    check_both(Keyed::new().key(7));
    check_both(Checked::new(ByRef::new(Arc::new(file()))));
    check(&Mutex::new(()));
    check(&RwLock::new(()));
    check(&Blocking::new(AsyncMutex::new(())));
    check(&(Box::new(remote()) as Box<dyn DynLock>));
    check(&(Box::new(remote()) as Box<dyn DynLeaseLock>));
    check_async(&AsyncRwLock::new(()));
    check_async(&OnThread::new(Mutex::new(())));
}

#[test]
fn readers_and_permits_are_busy_through_the_traits() {
    fn check_readers(lock: &impl SharedLock) {
        drop(lock.try_read_for(LONG).unwrap());
        let _writer = lock.lock().unwrap();
        assert_busy(lock.try_read());
        assert_timed_out(lock.try_read_for(BRIEF));
    }
    fn check_async_readers(lock: &impl AsyncSharedLock) {
        let _writer = block_on(lock.lock_async()).unwrap();
        assert_busy(block_on(lock.try_read_async()));
        assert_timed_out(block_on(lock.try_read_for_async(BRIEF)));
    }
    fn check_permits(two: &impl Permits) {
        let _one = two.try_acquire_for(1, LONG).unwrap();
        assert_busy(two.try_acquire(2));
        assert_timed_out(two.try_acquire_for(2, BRIEF));
    }
    fn check_async_permits(two: &impl AsyncPermits) {
        let _one = block_on(two.acquire_async(1)).unwrap();
        assert_timed_out(block_on(two.try_acquire_for_async(2, BRIEF)));
    }
    check_readers(&RwLock::new(()));
    check_readers(&locks().rw_lock("job").unwrap());
    check_async_readers(&AsyncRwLock::new(()));
    check_async_readers(&OnThread::new(RwLock::new(())));
    check_permits(&Semaphore::new(2));
    check_permits(&Blocking::new(Semaphore::new(2)));
    check_permits(&locks().semaphore("job", 2).unwrap());
    check_async_permits(&lockset::tasks::Semaphore::new(2));
}

/// Asserts that each of the methods fails for `$lock`, and that the error names the lock.
macro_rules! assert_all_fail {
    ($lock:expr, $name:expr; $($method:ident($($arg:expr),*) $(.$await:tt)? => $kind:ident,)+) => {$(
        let error = block_on(async { $lock.$method($($arg),*)$(.$await)? }).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::$kind, stringify!($method));
        assert!(error.to_string().contains($name), "{}: {error}", stringify!($method));
    )+};
}

/// Asserts that `$lock` refuses writers and readers in all forms.
macro_rules! assert_refuses_all {
    ($lock:expr, $name:expr) => {
        assert_all_fail! { $lock, $name;
            try_lock() => Busy,
            try_lock_async().await => Busy,
            try_lock_for(BRIEF) => TimedOut,
            try_lock_for_async(BRIEF).await => TimedOut,
            try_write() => Busy,
            try_write_async().await => Busy,
            try_write_for(BRIEF) => TimedOut,
            try_write_for_async(BRIEF).await => TimedOut,
            try_read() => Busy,
            try_read_async().await => Busy,
            try_read_for(BRIEF) => TimedOut,
            try_read_for_async(BRIEF).await => TimedOut,
        }
    };
}

#[test]
fn a_busy_file_is_named_by_its_own_methods() -> Result<(), Error> {
    let dir = tempfile::tempdir().unwrap();
    let lock = FileLock::open(dir.path().join("job.lock"))?;
    let _held = lock.lock()?;
    assert_refuses_all!(lock, "job.lock");
    assert!(lock.lock_within(BRIEF).optional()?.is_none());
    assert_eq!(Error::from(lock.lock_within(BRIEF).unwrap_err()).kind(), ErrorKind::TimedOut);

    let file = FencedFile::open(dir.path().join("job"))?;
    assert_timed_out(file.try_write_for(BRIEF, Fence::new(1), "late"));
    Ok(())
}

#[cfg(target_os = "linux")]
#[test]
fn a_busy_range_is_named_by_its_own_methods() -> Result<(), Error> {
    use lockset::file::{Mode, RangeLock};

    let dir = tempfile::tempdir().unwrap();
    let ranges = RangeLock::open(dir.path().join("table"))?;
    let _held = ranges.lock(0..10, Mode::Exclusive)?;
    let region = ranges.range(5..6)?;
    assert_refuses_all!(region, "table");
    assert_all_fail! { ranges, "table";
        try_lock(5..6, Mode::Shared) => Busy,
        try_lock_for(5..6, Mode::Shared, BRIEF) => TimedOut,
        try_lock_for_async(5..6, Mode::Shared, BRIEF).await => TimedOut,
    }
    Ok(())
}

#[test]
fn a_busy_lease_is_named_by_its_own_methods() -> Result<(), Error> {
    let locks = locks();
    let lock = locks.mutex("job")?;
    let _held = lock.lock()?;
    let rw_lock = locks.rw_lock("job")?;
    assert_refuses_all!(rw_lock, "job");
    assert_all_fail! { lock, "job";
        try_lock() => Busy,
        try_lease() => Busy,
        try_lock_for(BRIEF) => TimedOut,
        try_lease_for(BRIEF) => TimedOut,
        request(Deadline::after(BRIEF)).await => TimedOut,
    }
    let semaphore = locks.semaphore("job", 3)?;
    assert_all_fail! { semaphore, "job";
        try_acquire(1) => Busy,
        try_acquire_async(1).await => Busy,
        try_acquire_for(1, BRIEF) => TimedOut,
        try_acquire_for_async(1, BRIEF).await => TimedOut,
    }
    let election = Election::new(lock);
    assert_all_fail! { election, "job";
        try_campaign_for(BRIEF) => TimedOut,
        try_campaign_for_async(BRIEF).await => TimedOut,
    }
    Ok(())
}

#[test]
fn an_upgrade_beside_another_reader_fails() -> Result<(), Error> {
    let dir = tempfile::tempdir().unwrap();
    let lock = FileLock::open(dir.path().join("job.lock"))?;
    let _other = lock.read()?;
    let refused = lock.read()?.try_upgrade().unwrap_err();
    assert!(matches!(refused, UpgradeError::Shared(_)), "{refused}");
    assert_eq!(io::Error::from(refused).kind(), io::ErrorKind::WouldBlock);
    Ok(())
}

#[test]
fn the_question_mark_keeps_busy_apart_from_failed() {
    let semaphore = Semaphore::new(1);
    let _held = semaphore.acquire(1).unwrap();
    let kinds = |error: TryError<AcquireError>| {
        (Error::from(error.clone()).kind(), io::Error::from(error).kind())
    };
    let busy = semaphore.try_acquire(1).unwrap_err();
    assert_eq!(kinds(busy), (ErrorKind::Busy, io::ErrorKind::WouldBlock));
    let timed_out = semaphore.try_acquire_for(1, BRIEF).unwrap_err();
    assert_eq!(kinds(timed_out), (ErrorKind::TimedOut, io::ErrorKind::TimedOut));
    let failed = semaphore.try_acquire(2).unwrap_err();
    assert_eq!(kinds(failed), (ErrorKind::Config, io::ErrorKind::InvalidInput));
}

#[test]
fn optional_hides_a_busy_lock_but_no_failure() {
    let semaphore = Semaphore::new(1);
    let held = semaphore.try_acquire(1).optional();
    assert!(matches!(held, Ok(Some(_))), "{held:?}");
    assert!(matches!(semaphore.try_acquire(1).optional(), Ok(None)));
    assert!(matches!(semaphore.try_acquire_for(1, BRIEF).optional(), Ok(None)));
    semaphore.close();
    assert!(matches!(semaphore.try_acquire(1).optional(), Err(AcquireError::Closed)));
}

#[test]
fn locks_that_cannot_fail_keep_their_option() {
    let keys = Keyed::new();
    let _held = keys.try_lock_for(7, BRIEF).expect("the key is free");
    assert!(keys.try_lock_for(7, BRIEF).is_none());
    assert!(block_on(keys.try_lock_for_async(7, BRIEF)).is_none());

    let names = AsyncRwLock::new(());
    let _reader = block_on(names.try_read_for(BRIEF)).expect("the lock is free");
    assert!(block_on(names.try_write_for(BRIEF)).is_none());

    let checked = Checked::new(RwLock::new(()));
    let _reader = checked.try_read_for(BRIEF).expect("the lock is free");
    assert!(checked.try_write_for(BRIEF).is_none());
}

/// This file imports all traits of the family. The types below are those of the locks' own methods.
#[test]
fn importing_the_traits_changes_no_call_through_a_pointer() {
    macro_rules! check {
        ($mutex:expr, $rw_lock:expr) => {
            let guard: lockset::MutexGuard<'_, u8> = $mutex.lock();
            let second: Option<_> = $mutex.try_lock();
            assert!(second.is_none());
            assert!($mutex.try_lock_for(BRIEF).is_none());
            drop(guard);
            let _reader: lockset::RwLockReadGuard<'_, u8> = $rw_lock.read();
            assert!($rw_lock.try_read().is_some());
        };
    }
    let mutex = Arc::new(Mutex::new(0));
    let rw_lock = Arc::new(RwLock::new(0));
    check!(mutex, rw_lock);
    let mutex: &&Mutex<u8> = &&*mutex;
    let rw_lock: &&RwLock<u8> = &&*rw_lock;
    check!(mutex, rw_lock);
    let mutex = Box::new(Mutex::new(0));
    let rw_lock = Box::new(RwLock::new(0));
    check!(mutex, rw_lock);
}

fn locks() -> Locks {
    Locks::in_memory().with_ttl(LONG).unwrap()
}

fn remote() -> RemoteLock {
    locks().mutex("job").unwrap()
}

#[track_caller]
fn assert_busy<G, E>(result: Result<G, TryError<E>>) {
    assert!(matches!(result, Err(TryError::Busy(busy)) if !busy.is_timeout()));
}

#[track_caller]
fn assert_timed_out<G, E>(result: Result<G, TryError<E>>) {
    assert!(matches!(result, Err(TryError::Busy(busy)) if busy.is_timeout()));
}
