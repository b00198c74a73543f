//! The `RwLock` for threads, since 0.1.1.

use std::sync::Arc;
use std::time::{Duration, Instant};

use lockset::mutex::{ArcRwLockReadGuard, ArcRwLockWriteGuard, RawRwLock, ladder};
use lockset::{
    Condvar, MappedMutexGuard, MappedRwLockReadGuard, MappedRwLockWriteGuard, Mutex, MutexGuard,
    RwLock, RwLockReadGuard, RwLockUpgradableReadGuard, RwLockWriteGuard, WaitTimeoutResult,
};

use crate::Result;
use crate::api::shared;

const BRIEFLY: Duration = Duration::from_millis(1);

static PRICES: RwLock<(u32, u32)> = RwLock::new((1, 2));

pub fn run() -> Result {
    shared(&PRICES)?;
    readers_and_writers();
    upgrades();
    parts();
    stage::<ladder::ReadersFirst>();
    stage::<ladder::WritersFirst>();
    stage::<ladder::InTurn>();
    stage::<ladder::readers_first::ReadersFirst>();
    stage::<ladder::writers_first::WritersFirst>();
    stage::<ladder::in_turn::InTurn>();
    stage::<RawRwLock>();
    beside_the_mutex();
    Ok(())
}

fn readers_and_writers() {
    let lock: lockset_mutex::RwLock<u32> = RwLock::new(0);
    std::thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| *lock.write() += 10);
        }
    });
    let reader: RwLockReadGuard<'_, u32> = lock.read();
    assert_eq!(*reader, 40);
    assert!(lock.try_read().is_some());
    assert!(lock.try_write().is_none());
    assert!(lock.try_write_for(BRIEFLY).is_none());
    assert!(!lock.is_locked_exclusive());
    RwLockReadGuard::unlock_fair(reader);

    let writer: RwLockWriteGuard<'_, u32> = lock.write();
    assert!(lock.is_locked_exclusive());
    assert!(lock.try_read_until(Instant::now() + BRIEFLY).is_none());
    RwLockWriteGuard::unlock_fair(writer);
    assert!(!lock.is_locked());

    let lock = Arc::new(lock);
    let mut writer: ArcRwLockWriteGuard<u32> = lock.write_arc();
    *writer += 1;
    drop(writer);
    let reader: ArcRwLockReadGuard<u32> = lock.read_arc();
    assert_eq!(*reader, 41);
}

fn upgrades() {
    let lock = RwLock::new(1);
    let upgradable: RwLockUpgradableReadGuard<'_, u32> = lock.upgradable_read();
    assert!(lock.try_upgradable_read().is_none());
    assert!(lock.try_upgradable_read_for(BRIEFLY).is_none());
    let reader = lock.read();
    let upgradable = RwLockUpgradableReadGuard::try_upgrade(upgradable).expect_err("one reads");
    drop(reader);
    let mut writer = RwLockUpgradableReadGuard::upgrade(upgradable);
    *writer += 1;
    let upgradable = RwLockWriteGuard::downgrade_to_upgradable(writer);
    assert_eq!(*RwLockUpgradableReadGuard::downgrade(upgradable), 2);
    RwLockUpgradableReadGuard::unlock_fair(lock.upgradable_read());

    let reader = RwLockWriteGuard::downgrade(lock.write());
    assert!(lock.try_write().is_none());
    assert_eq!(*reader, 2);
}

fn parts() {
    let mut second: MappedRwLockWriteGuard<'_, u32> =
        RwLockWriteGuard::map(PRICES.write(), |prices| &mut prices.1);
    *second += 1;
    drop(second);
    let second: MappedRwLockReadGuard<'_, u32> =
        RwLockReadGuard::map(PRICES.read(), |prices| &prices.1);
    assert_eq!(*second, 3);
}

/// Works with every raw reader-writer lock.
fn stage<R: lock_api::RawRwLock>() {
    let lock = lock_api::RwLock::<R, _>::new(1);
    *lock.write() += 1;
    let reader = lock.read();
    assert_eq!(*lock.read(), 2);
    assert!(lock.try_write().is_none());
    drop(reader);
    assert!(lock.try_write().is_some());
}

/// Uses the names that `lockset` re-exports for its mutex.
fn beside_the_mutex() {
    let pair = Mutex::new((1, 2));
    let mut guard = pair.lock();
    let waited: WaitTimeoutResult = Condvar::new().wait_for(&mut guard, BRIEFLY);
    assert!(waited.timed_out());
    let second: MappedMutexGuard<'_, u8> = MutexGuard::map(guard, |pair| &mut pair.1);
    assert_eq!(*second, 2);
}
