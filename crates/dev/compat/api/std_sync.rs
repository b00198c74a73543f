//! The locks with std's signatures, since 0.1.5.

use std::fmt::{Debug, Display};
use std::panic::{RefUnwindSafe, UnwindSafe, catch_unwind, resume_unwind};
use std::thread;
use std::time::Duration;

use lockset::std_sync::atomic::AtomicBool;
use lockset::std_sync::{
    Arc, Barrier, Condvar, LockResult, Mutex, MutexGuard, OnceLock, PoisonError, RwLock,
    RwLockReadGuard, RwLockWriteGuard, TryLockError, TryLockResult, WaitTimeoutResult, mpsc,
};

use crate::Result;

const BRIEFLY: Duration = Duration::from_millis(1);

static VISITS: lockset_mutex::std_sync::Mutex<u32> = Mutex::new(0);
static PRICE: lockset_mutex::std_sync::RwLock<u32> = RwLock::new(5);
static CHANGED: lockset_mutex::std_sync::Condvar = Condvar::new();

pub fn run() -> Result {
    mutex();
    rw_lock();
    poisoning();
    condvar();
    traits()
}

fn mutex() {
    // With the trait in scope, `lock` on an `Arc` still has std's result.
    use lockset::Lock;
    let shared = Arc::new(Mutex::new(1));
    let guard: LockResult<MutexGuard<'_, u32>> = shared.lock();
    let second: TryLockResult<MutexGuard<'_, u32>> = shared.try_lock();
    assert!(matches!(second, Err(TryLockError::WouldBlock)));
    *guard.unwrap() += 1;
    drop(second);

    let mut owned = Arc::into_inner(shared).unwrap();
    *owned.get_mut().unwrap() += 1;
    assert_eq!(owned.into_inner().unwrap(), 3);

    let slice: &Mutex<[u8]> = &Mutex::new([1, 2]);
    assert_eq!(slice.lock().unwrap().len(), 2);
}

fn rw_lock() {
    let reader: RwLockReadGuard<'_, u32> = PRICE.read().unwrap();
    assert_eq!(*PRICE.try_read().unwrap(), 5);
    assert!(matches!(PRICE.try_write(), Err(TryLockError::WouldBlock)));
    drop(reader);

    let mut writer: RwLockWriteGuard<'_, u32> = PRICE.write().unwrap();
    *writer += 1;
    assert!(matches!(PRICE.try_read(), Err(TryLockError::WouldBlock)));
    let reader = RwLockWriteGuard::downgrade(writer);
    assert_eq!(*PRICE.try_read().unwrap(), *reader);

    let mut owned = RwLock::new(1);
    *owned.get_mut().unwrap() += 1;
    assert_eq!(owned.into_inner().unwrap(), 2);
}

fn poisoning() {
    let mutex = Mutex::new(1);
    panic_with(|| mutex.lock());
    assert!(mutex.is_poisoned());
    let error: std::sync::PoisonError<_> = mutex.lock().unwrap_err();
    assert_eq!(*PoisonError::into_inner(error), 1);
    assert!(matches!(mutex.try_lock(), Err(std::sync::TryLockError::Poisoned(_))));
    mutex.clear_poison();
    assert!(mutex.lock().is_ok());

    let lock = RwLock::new(1);
    panic_with(|| lock.read());
    assert!(!lock.is_poisoned());
    panic_with(|| lock.write());
    assert!(lock.read().is_err());
    lock.clear_poison();
    assert!(lock.write().is_ok());
}

/// Unwinds with the guard that `lock` returns, and prints nothing.
fn panic_with<G>(lock: impl FnOnce() -> G + UnwindSafe) {
    let _ = catch_unwind(|| {
        let _guard = lock();
        resume_unwind(Box::new(()))
    });
}

fn condvar() {
    let visit = || {
        *VISITS.lock().unwrap() += 1;
        CHANGED.notify_one();
        CHANGED.notify_all();
    };
    let mut visits = VISITS.lock().unwrap();
    thread::spawn(visit);
    while *visits == 0 {
        visits = CHANGED.wait(visits).unwrap();
    }
    thread::spawn(visit);
    let visits = CHANGED.wait_while(visits, |visits| *visits < 2).unwrap();

    let (visits, _): (_, WaitTimeoutResult) = CHANGED.wait_timeout(visits, BRIEFLY).unwrap();
    let (visits, _): (_, bool) = CHANGED.wait_timeout_ms(visits, 1).unwrap();
    let (visits, result) = CHANGED.wait_timeout_while(visits, BRIEFLY, |_| true).unwrap();
    assert!(result.timed_out());
    assert_eq!(*visits, 2);
}

fn traits() -> Result {
    fn lock<T: Send + Sync + Debug + Default + UnwindSafe + RefUnwindSafe>() {}
    lock::<Mutex<u32>>();
    lock::<RwLock<u32>>();
    lock::<Condvar>();

    fn guard<T: Sync + Debug + Display>() {}
    guard::<MutexGuard<'_, u32>>();
    guard::<RwLockReadGuard<'_, u32>>();
    guard::<RwLockWriteGuard<'_, u32>>();

    fn value<T: Copy + Debug + Eq>() {}
    value::<WaitTimeoutResult>();

    // The rest of the module is std's own.
    let _: std::sync::Barrier = Barrier::new(1);
    let _: std::sync::OnceLock<u32> = OnceLock::new();
    let _: std::sync::atomic::AtomicBool = AtomicBool::new(false);
    let _: (std::sync::mpsc::Sender<u32>, _) = mpsc::channel();

    let text = serde_json::to_string(&(Mutex::from(1), RwLock::from(2)))?;
    assert_eq!(text, "[1,2]");
    let (mutex, lock): (Mutex<u32>, RwLock<u32>) = serde_json::from_str(&text)?;
    assert_eq!(mutex.into_inner().unwrap(), 1);
    assert_eq!(lock.into_inner().unwrap(), 2);
    Ok(())
}
