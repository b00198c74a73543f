//! Tests that the locks and their errors fit the signatures of ordinary functions.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use lockset::{
    AsyncLock, AsyncMutex, AsyncPermits, AsyncRwLock, AsyncSharedLock, DynLeaseLock, DynLock,
    Error, ErrorKind, Fence, Fenced, FileLock, LeaseLock, Locks, Loss, Mutex, Optional, Semaphore,
};
use tokio::task::{JoinHandle, yield_now};

fn is_free(lock: &impl lockset::Lock) -> bool {
    lock.try_lock().optional().unwrap().is_some()
}

#[test]
fn a_borrowed_dyn_lock_locks() {
    fn job(lock: &dyn DynLock) {
        let guard = lock.lock().unwrap();
        assert!(!is_free(&lock));
        drop(guard);
        assert!(is_free(&lock));
    }
    let mut borrowed = 0;
    job(&Mutex::new(&mut borrowed));
    job(&Semaphore::new(1));
}

#[test]
fn a_borrowed_dyn_lease_lock_grants_leases() {
    fn generic<L: LeaseLock + ?Sized>(lock: &L) {
        let _lease = lock.lease().unwrap();
        assert!(lock.try_lease().optional().unwrap().is_none());
        assert!(lock.lease_until(Duration::ZERO.into()).optional().unwrap().is_none());
    }
    fn job(lock: &dyn DynLeaseLock) {
        let lease = lock.lock().unwrap();
        assert!(!is_free(&lock));
        lease.release().unwrap();
        generic(lock);
    }
    job(&Locks::in_memory().mutex("job").unwrap());
}

#[test]
fn an_io_error_keeps_the_text_and_the_original() {
    let error = |kind| Error::new(kind, "no");
    let caused_by = |kind| error(ErrorKind::Unavailable).with_source(io::Error::from(kind));
    let refused = io::ErrorKind::ConnectionRefused;
    for (error, expected) in [
        (error(ErrorKind::Denied), io::ErrorKind::PermissionDenied),
        (error(ErrorKind::Config), io::ErrorKind::InvalidInput),
        (error(ErrorKind::Unsupported), io::ErrorKind::Unsupported),
        (error(ErrorKind::Lost), io::ErrorKind::Other),
        (error(ErrorKind::Other).with_source(caused_by(refused)), refused),
        (caused_by(io::ErrorKind::WouldBlock), io::ErrorKind::Other),
        (caused_by(io::ErrorKind::Interrupted), io::ErrorKind::Other),
    ] {
        let text = error.to_string();
        let kind = error.kind();
        let converted = io::Error::from(error);
        assert_eq!(converted.kind(), expected, "{text}");
        assert_eq!(converted.to_string(), text);
        assert_eq!(converted.downcast::<Error>().unwrap().kind(), kind);
    }
}

#[test]
fn what_converts_into_our_error_also_converts_into_an_io_error() {
    let kind = |error: io::Error| error.downcast::<Error>().unwrap().kind();
    assert_eq!(kind(Loss::Expired.into()), ErrorKind::Lost);
    assert_eq!(kind(Semaphore::new(1).acquire(2).unwrap_err().into()), ErrorKind::Config);
    let account = Fenced::new(());
    account.write(Fence::new(2), |()| ()).unwrap();
    assert_eq!(kind(account.write(Fence::new(1), |()| ()).unwrap_err().into()), ErrorKind::Lost);
}

#[test]
fn a_held_file_lock_is_a_timeout_also_by_way_of_our_error() -> io::Result<()> {
    let dir = tempfile::tempdir()?;
    let lock = FileLock::open(dir.path().join("file"))?;
    let _guard = lock.lock_within(Duration::ZERO)?;
    let refused = || lock.read_within(Duration::ZERO).unwrap_err();
    for error in [io::Error::from(refused()), Error::from(refused()).into()] {
        assert_eq!(error.kind(), io::ErrorKind::TimedOut);
        assert_eq!(error.to_string().matches("gave up").count(), 1, "{error}");
    }
    Ok(())
}

#[tokio::test]
async fn generic_code_is_spawned_with_the_documented_bounds() -> io::Result<()> {
    fn write<L>(lock: Arc<L>) -> JoinHandle<()>
    where
        L: AsyncLock + Send + 'static,
        for<'a> L::Guard<'a>: Send,
    {
        tokio::spawn(async move {
            let _guard = lock.lock_async().await.unwrap();
            assert!(lock.try_lock_async().await.optional().unwrap().is_none());
        })
    }
    fn read<L>(lock: Arc<L>) -> JoinHandle<()>
    where
        L: AsyncSharedLock + Send + 'static,
        for<'a> L::SharedGuard<'a>: Send,
    {
        tokio::spawn(async move {
            let _guard = lock.read_async().await.unwrap();
            assert!(lock.try_read_async().await.optional().unwrap().is_some());
        })
    }
    fn acquire<P>(permits: Arc<P>) -> JoinHandle<()>
    where
        P: AsyncPermits + Send + 'static,
        for<'a> P::Permit<'a>: Send,
    {
        tokio::spawn(async move {
            let _permit = permits.acquire_async(1).await.unwrap();
            yield_now().await;
        })
    }

    let dir = tempfile::tempdir()?;
    let file = Arc::new(FileLock::open(dir.path().join("file"))?);
    let locks = Locks::in_memory();
    write(Arc::new(AsyncMutex::<Box<dyn Send>>::new(Box::new(())))).await?;
    write(Arc::clone(&file)).await?;
    write(Arc::new(locks.mutex("job")?)).await?;
    read(Arc::new(AsyncRwLock::new("borrowed"))).await?;
    read(file).await?;
    read(Arc::new(locks.rw_lock("book")?)).await?;
    acquire(Arc::new(Semaphore::new(1))).await?;
    acquire(Arc::new(locks.semaphore("pool", 2)?)).await?;
    Ok(())
}
