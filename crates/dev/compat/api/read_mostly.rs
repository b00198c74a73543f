//! `ReadMostlyLock`, since 0.1.6.

use std::fmt::Debug;
use std::sync::Arc;
use std::time::{Duration, Instant};

use lockset::lock_api::{MappedRwLockReadGuard, RawRwLockDowngrade, RawRwLockTimed};
use lockset::{RawReadMostlyLock, ReadMostlyLock, ReadMostlyReadGuard, ReadMostlyWriteGuard};

use crate::Result;
use crate::api::shared;

const BRIEFLY: Duration = Duration::from_millis(1);

static PORTS: ReadMostlyLock<(u16, u16)> = ReadMostlyLock::new((80, 443));

pub fn run() -> Result {
    shared(&PORTS)?;
    readers_and_writers();

    let secure: MappedRwLockReadGuard<'_, RawReadMostlyLock, u16> =
        ReadMostlyReadGuard::map(PORTS.read(), |ports| &ports.1);
    assert_eq!(*secure, 443);

    fn raw<R: RawRwLockDowngrade + RawRwLockTimed + Send + Sync>() {}
    raw::<lockset_mutex::RawReadMostlyLock>();
    fn token<T: Debug>() {}
    token::<lockset_mutex::ReadMostlyToken>();
    Ok(())
}

fn readers_and_writers() {
    let lock: Arc<lockset_mutex::ReadMostlyLock<u32>> = Arc::default();
    std::thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| *lock.write() += 10);
        }
    });
    let reader: ReadMostlyReadGuard<'_, u32> = lock.read();
    assert!(lock.try_read_for(BRIEFLY).is_some());
    assert!(lock.try_write_until(Instant::now() + BRIEFLY).is_none());
    drop(reader);

    let mut writer: ReadMostlyWriteGuard<'_, u32> = lock.write();
    *writer += 1;
    assert!(lock.is_locked_exclusive());
    assert!(lock.try_read().is_none());
    assert_eq!(*ReadMostlyWriteGuard::downgrade(writer), 41);

    *lock.write_arc() += 1;
    assert_eq!(*lock.read_arc(), 42);
    assert!(!lock.is_locked());
}
