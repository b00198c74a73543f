//! Uses a mutex, a semaphore, a file lock and a lease in SQLite. It is built with Lockset's packages,
//! as a user's program is.

use lockset::{Error, FileLock, Mutex, Optional, Semaphore, open_server};

static BALANCE: Mutex<i64> = Mutex::new(100);

fn main() -> Result<(), Error> {
    std::thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| *BALANCE.lock() += 10);
        }
    });
    assert_eq!(*BALANCE.lock(), 140);

    let gateway = Semaphore::new(3);
    let _two = gateway.acquire(2).expect("it is open");
    assert_eq!(gateway.available(), 1);

    let dir = tempfile::tempdir().expect("a writable folder");
    let file = FileLock::open(dir.path().join("ledger.lock"))?;
    let guard = file.lock()?;
    assert!(FileLock::open(dir.path().join("ledger.lock"))?.try_lock().optional()?.is_none());
    drop(guard);

    let locks = open_server(&format!("sqlite:{}", dir.path().join("locks.db").display()))?;
    let lease = locks.mutex("billing/nightly")?.lock()?;
    assert!(lease.fence().value() > 0);
    lease.release()?;
    println!("a mutex, a semaphore, a file lock and a lease work");
    Ok(())
}
