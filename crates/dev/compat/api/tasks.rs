//! `lockset::tasks`: the mutex, the reader-writer lock and the semaphore with tokio's API, since
//! 0.1.1.

use std::sync::Arc;
use std::time::Duration;

use lockset::tasks::{
    AcquireError, DataHandle, MappedGuard, MappedMutexGuard, Mutex, MutexGuard, Outlives,
    OwnedMappedMutexGuard, OwnedMutexGuard, OwnedRwLockMappedWriteGuard, OwnedRwLockReadGuard,
    OwnedRwLockWriteGuard, OwnedSemaphorePermit, ReadGuard, RwLock, RwLockMappedWriteGuard,
    RwLockReadGuard, RwLockUpgradableReadGuard, RwLockWriteGuard, Semaphore, SemaphorePermit,
    TaskPermit, TryAcquireError, TryLockError, WriteGuard,
};
use lockset::{AsyncMutex, AsyncRwLock, Deadline};
use lockset_semaphore::Handle;

use crate::Result;
use crate::api::{exclusive_async, shared_async};

type Pair = (u8, u8);

static BALANCE: AsyncMutex<u8> = Mutex::const_new(1);
static PRICE: AsyncRwLock<u8> = RwLock::const_new(1);
static TWO_READERS: RwLock<u8> = RwLock::const_with_max_readers(1, 2);
static GATEWAY: lockset_semaphore::tasks::Semaphore = Semaphore::const_new(3);

pub fn run() -> Result {
    blocking()?;
    let runtime = tokio::runtime::Builder::new_current_thread().build()?;
    // `spawn` needs futures that are `Send`, with the guards that they keep across an await.
    runtime.block_on(runtime.spawn(mutex()))??;
    runtime.block_on(runtime.spawn(rwlock()))??;
    runtime.block_on(runtime.spawn(semaphore()))??;
    runtime.block_on(async {
        exclusive_async(&BALANCE).await?;
        shared_async(&PRICE).await?;
        parts_of_a_mutex().await;
        parts_of_a_rwlock().await;
        owned_parts_of_a_rwlock().await;
        Ok(())
    })
}

fn soon() -> Deadline {
    Deadline::after(Duration::from_millis(1))
}

/// Uses the locks from a thread.
fn blocking() -> Result {
    let mut mutex = Mutex::from(1);
    *mutex.get_mut() += 1;
    *mutex.blocking_lock() += 1;
    assert_eq!(mutex.into_inner(), 3);
    assert_eq!(*Arc::new(Mutex::<u8>::default()).blocking_lock_owned(), 0);

    let mut lock = RwLock::from(1);
    *lock.get_mut() += 1;
    *lock.blocking_write() += 1;
    assert_eq!(*lock.blocking_read(), 3);
    assert_eq!(lock.into_inner(), 3);
    assert_eq!(RwLock::<u8>::default().into_inner(), 0);

    let six = Arc::new(Semaphore::new(6));
    let _one = six.blocking_acquire()?;
    let _two = six.blocking_acquire_many(2)?;
    let _owned_one = Arc::clone(&six).blocking_acquire_owned()?;
    let _owned_two = Arc::clone(&six).blocking_acquire_many_owned(2)?;
    assert_eq!(six.available_permits(), 0);
    Ok(())
}

async fn mutex() -> Result {
    let mutex = Arc::new(Mutex::new(1));
    let mut guard: MutexGuard<'_, u8> = mutex.lock().await;
    *guard += 1;
    assert!(std::ptr::eq(MutexGuard::mutex(&guard), &*mutex));
    assert!(mutex.lock_until(soon()).await.is_none());
    let busy: TryLockError = mutex.try_lock().expect_err("it is held");
    assert!(!busy.to_string().is_empty());
    assert!(Arc::clone(&mutex).try_lock_owned().is_err());
    drop(guard);

    let owned: OwnedMutexGuard<u8> = Arc::clone(&mutex).lock_owned().await;
    assert!(Arc::ptr_eq(OwnedMutexGuard::mutex(&owned), &mutex));
    assert_eq!(owned.to_string(), "2");
    drop(owned);
    assert_eq!(*mutex.try_lock()?, 2);
    assert_eq!(*Arc::clone(&mutex).try_lock_owned()?, 2);
    assert!(format!("{mutex:?}").contains('2'));
    Ok(())
}

async fn rwlock() -> Result {
    let lock = Arc::new(RwLock::new(1));
    let reader: RwLockReadGuard<'_, u8> = lock.read().await;
    assert_eq!(*lock.try_read()?, 1);
    assert_eq!(*Arc::clone(&lock).try_read_owned()?, 1);
    assert!(lock.try_write().is_err());
    assert!(lock.write_until(soon()).await.is_none());
    drop(reader);

    let mut writer: RwLockWriteGuard<'_, u8> = lock.write().await;
    *writer += 1;
    assert!(std::ptr::eq(RwLockWriteGuard::rwlock(&writer), &*lock));
    assert!(lock.read_until(soon()).await.is_none());
    assert!(Arc::clone(&lock).try_write_owned().is_err());
    assert_eq!(*writer.downgrade(), 2);

    let upgradable: RwLockUpgradableReadGuard<'_, u8> = lock.upgradable_read().await;
    assert_eq!(*upgradable, 2);
    assert!(lock.try_read().is_ok());
    *upgradable.upgrade().await += 1;
    assert_eq!(*lock.upgradable_read().await.downgrade(), 3);

    for lock in [&RwLock::with_max_readers(1, 2), &TWO_READERS] {
        let _first = lock.read().await;
        let _second = lock.read().await;
        assert!(lock.try_read().is_err());
    }
    Ok(())
}

async fn parts_of_a_mutex() {
    let mutex = Arc::new(Mutex::new(((1, 2), 3)));
    let pair: MappedMutexGuard<'_, Pair> = MutexGuard::map(mutex.lock().await, |all| &mut all.0);
    let pair = MappedMutexGuard::try_map(pair, |_| None::<&mut u8>).expect_err("there is no part");
    let mut second = MappedMutexGuard::map(pair, |pair| &mut pair.1);
    *second += 1;
    assert!(mutex.try_lock().is_err());
    drop(second);
    assert!(MutexGuard::try_map(mutex.lock().await, |all| Some(&mut all.1)).is_ok());

    let owned = Arc::clone(&mutex).lock_owned().await;
    let pair: OwnedMappedMutexGuard<(Pair, u8), Pair> =
        OwnedMutexGuard::map(owned, |all| &mut all.0);
    assert_eq!(*OwnedMappedMutexGuard::map(pair, |pair| &mut pair.1), 3);
}

async fn parts_of_a_rwlock() {
    let lock: RwLock<Pair> = RwLock::new((1, 2));
    let mut second: RwLockMappedWriteGuard<'_, u8> =
        RwLockWriteGuard::map(lock.write().await, |pair| &mut pair.1);
    *second += 1;
    drop(second);
    assert_eq!(*whole(lock.write().await), (1, 3));
    assert_eq!(*RwLockWriteGuard::downgrade_map(lock.write().await, |pair| &pair.1), 3);
    let writer = RwLockWriteGuard::try_downgrade_map(lock.write().await, |_| None::<&u8>);
    assert!(lock.try_read().is_err());
    assert_eq!(*writer.expect_err("there is no part"), (1, 3));

    let second: ReadGuard<_, u8> = RwLockReadGuard::map(lock.read().await, |pair| &pair.1);
    assert!(RwLockReadGuard::try_map(second, |second| Some(second)).is_ok());
    outlives::<&lockset::Semaphore, Pair>();
    outlives::<Arc<RwLock<Pair>>, Pair>();
}

async fn owned_parts_of_a_rwlock() {
    let lock: Arc<RwLock<Pair>> = Arc::new(RwLock::new((1, 2)));
    let writer: OwnedRwLockWriteGuard<Pair> = Arc::clone(&lock).write_owned().await;
    assert!(Arc::ptr_eq(OwnedRwLockWriteGuard::rwlock(&writer), &lock));
    let mut second: OwnedRwLockMappedWriteGuard<Pair, u8> =
        OwnedRwLockWriteGuard::map(writer, |pair| &mut pair.1);
    *second += 1;
    assert!(Arc::ptr_eq(OwnedRwLockMappedWriteGuard::rwlock(&second), &lock));
    drop(second);

    let reader: OwnedRwLockReadGuard<Pair> = Arc::clone(&lock).read_owned().await;
    let second: OwnedRwLockReadGuard<Pair, u8> = OwnedRwLockReadGuard::map(reader, |pair| &pair.1);
    assert!(Arc::ptr_eq(OwnedRwLockReadGuard::rwlock(&second), &lock));
    assert_eq!(*second, 3);
}

/// Works with the write guard of every lock.
fn whole<H: DataHandle<Data = Pair>>(guard: WriteGuard<H>) -> MappedGuard<H::ForPart, Pair> {
    WriteGuard::into_mapped(guard)
}

/// Compiles if a guard with the handle `H` can be mapped further from a part of type `T`.
fn outlives<H, T: Outlives<H>>() {}

async fn semaphore() -> Result {
    let mut two: SemaphorePermit<'_> = GATEWAY.acquire_many(2).await?;
    assert_eq!(GATEWAY.try_acquire_many(2).err(), Some(TryAcquireError::NoPermits));
    two.merge(GATEWAY.acquire().await?);
    assert_eq!(count(&two), 3);
    two.split(1).ok_or("there are three")?.forget();
    drop(two);
    GATEWAY.add_permits(3);
    assert_eq!(GATEWAY.forget_permits(2), 2);
    assert_eq!(GATEWAY.available_permits(), 3);
    assert_eq!(GATEWAY.try_acquire()?.num_permits(), 1);
    let inner: &lockset::Semaphore = GATEWAY.as_ref();
    assert_eq!(inner.available(), 3);

    let six = Arc::new(Semaphore::new(6));
    let one: OwnedSemaphorePermit = Arc::clone(&six).acquire_owned().await?;
    assert!(Arc::ptr_eq(one.semaphore(), &six));
    let _two = Arc::clone(&six).acquire_many_owned(2).await?;
    let _tried_one = Arc::clone(&six).try_acquire_owned()?;
    let _tried_two = Arc::clone(&six).try_acquire_many_owned(2)?;
    assert_eq!(six.available_permits(), 0);

    six.close();
    assert!(six.is_closed());
    assert!(matches!(six.acquire().await, Err(AcquireError::Closed)));
    assert_eq!(six.try_acquire().err(), Some(TryAcquireError::Closed));
    let most = Semaphore::new(Semaphore::MAX_PERMITS);
    assert_eq!(most.available_permits(), Semaphore::MAX_PERMITS);
    Ok(())
}

/// Works with borrowed and owned permits.
fn count<H: Handle>(permit: &TaskPermit<H>) -> usize {
    permit.num_permits()
}
