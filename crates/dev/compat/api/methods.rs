//! The methods that locks and leases have without any trait, and small additions to older types,
//! since 0.1.1. This file must not import `Lock`, `Lease` or their siblings.

use std::fs::File;
use std::os::fd::OwnedFd;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::{Duration, Instant};

use lockset::file::{Options, RangeLock};
use lockset::{
    Deadline, DynLeaseLock, DynLock, Error, ErrorKind, Fence, FileLock, Locks, Loss, Mutex, Name,
    OpenedGuard, Released, block_on, open,
};
use lockset_trace::{History, SvgOptions};

use crate::Result;
use crate::api::{exclusive, exclusive_async};

/// Calls the six methods for exclusive access. The locks have no common type without a trait.
macro_rules! lock {
    ($lock:expr) => {{
        let guard = $lock.lock()?;
        assert!($lock.try_lock()?.is_none());
        assert!($lock.lock_until(soon())?.is_none());
        drop(guard);
        let guard = block_on($lock.lock_async())?;
        assert!(block_on($lock.try_lock_async())?.is_none());
        assert!(block_on($lock.lock_until_async(soon()))?.is_none());
        drop(guard);
    }};
}

/// Calls the six methods for shared access.
macro_rules! read {
    ($lock:expr) => {{
        let _reader = $lock.read()?;
        assert!($lock.try_read()?.is_some());
        assert!($lock.read_until(Deadline::NEVER)?.is_some());
        let _other = block_on($lock.read_async())?;
        assert!(block_on($lock.try_read_async())?.is_some());
        assert!(block_on($lock.read_until_async(Deadline::NEVER))?.is_some());
        assert!($lock.try_lock()?.is_none());
    }};
}

pub fn run() -> Result {
    let dir = tempfile::tempdir()?;
    files(dir.path())?;
    opened(dir.path())?;
    leases()?;
    dynamic()?;
    conversions()
}

fn soon() -> Deadline {
    Duration::from_millis(1).into()
}

fn files(dir: &Path) -> Result {
    let path = dir.join("team.lock");
    let file: FileLock = Options::new().mode(0o660).open(&path)?;
    assert_eq!(path.metadata()?.mode() & 0o777, 0o660);
    lock!(file);
    read!(file);
    let guard = file.lock()?;
    let descriptor: OwnedFd = guard.descriptor()?;
    assert_eq!(File::from(descriptor).metadata()?.ino(), path.metadata()?.ino());
    assert_eq!(<FileLock as lockset::Lock>::release(guard)?, Released::InTime);

    let region = RangeLock::open(dir.join("records"))?.range(0..100)?;
    lock!(region);
    read!(region);
    Ok(())
}

fn opened(dir: &Path) -> Result {
    let file = open(&format!("file:{}/opened.lock", dir.display()))?;
    let lease = open(&format!("sqlite:{}/locks.db#opened", dir.display()))?;
    for opened in [&file, &lease] {
        lock!(opened);
        exclusive(opened)?;
        block_on(exclusive_async(opened))?;
        assert_eq!(opened.lock()?.release()?, Released::InTime);
        assert_eq!(block_on(opened.lock()?.release_async())?, Released::InTime);
    }
    let guard = file.lock()?;
    assert!(matches!(guard, OpenedGuard::File(_)));
    assert_eq!(guard.fence(), None);
    let guard = lease.lock()?;
    assert!(matches!(guard, OpenedGuard::Lease(_)));
    assert!(guard.fence().is_some());
    Ok(())
}

fn leases() -> Result {
    let locks = Locks::in_memory();
    let nightly = locks.lock("nightly")?;
    lock!(nightly);
    let lease = nightly.lock()?;
    assert!(lease.fence() > Fence::new(0));
    assert!(!lease.remaining().is_zero());
    assert!(!lease.lost().is_lost());
    assert_eq!(lease.release()?, Released::InTime);

    let catalogue = locks.rw_lock("catalogue")?;
    lock!(catalogue);
    read!(catalogue);

    let three = locks.semaphore("gateway", 3)?;
    let _two = three.acquire(2)?;
    assert!(three.try_acquire(2)?.is_none());
    assert!(three.acquire_until(2, soon())?.is_none());
    let _third = block_on(three.acquire_async(1))?;
    assert!(block_on(three.try_acquire_async(1))?.is_none());
    assert!(block_on(three.acquire_until_async(1, soon()))?.is_none());
    Ok(())
}

fn dynamic() -> Result {
    let lock: Box<dyn DynLock> = Box::new(Mutex::new(()));
    let guard = lock.lock()?;
    assert!(lock.try_lock()?.is_none());
    assert!(lock.lock_until(soon())?.is_none());
    assert_eq!(guard.release()?, Released::InTime);

    let lock: Box<dyn DynLeaseLock> = Box::new(Locks::in_memory().lock("nightly")?);
    let lease = lock.lock()?;
    assert!(lock.try_lock()?.is_none());
    assert!(lock.lock_until(soon())?.is_none());
    assert!(lease.fence() > Fence::new(0));
    assert!(!lease.remaining().is_zero());
    assert!(!lease.lost().is_lost());
    assert_eq!(lease.release()?, Released::InTime);
    Ok(())
}

fn conversions() -> Result {
    let second = Duration::from_secs(1);
    assert_eq!(Deadline::from(second).timeout(), Some(second));
    let now = Instant::now();
    assert_eq!(Deadline::from(now).instant(), Some(now));
    assert_eq!(Deadline::from(now).timeout(), None);

    assert_eq!(u64::from(Fence::from(34)), 34);
    assert_eq!("billing/nightly".parse::<Name>()?.as_str(), "billing/nightly");
    assert_eq!(Error::from(Loss::Expired).kind(), ErrorKind::Lost);
    let loss: Box<dyn std::error::Error> = Loss::Revoked.into();
    assert!(loss.is::<Loss>());

    let picture = History::from_iter([]).to_svg(&SvgOptions::new(1).good("Sound"));
    assert!(picture.contains("Sound"));
    Ok(())
}
