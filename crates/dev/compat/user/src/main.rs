//! Uses a mutex, a semaphore, a file lock and a lease in SQLite. It is built with Lockset's packages,
//! as a user's program is.
//!
//! With the argument `old-sqlite`, SQLite has to be refused, and the lease is in memory.

use lockset::{Error, ErrorKind, FileLock, Locks, Mutex, Optional, Semaphore, open_server};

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

    let database = dir.path().join("locks.db");
    let opened = open_server(&format!("sqlite:{}", database.display()));
    let locks = if std::env::args().any(|argument| argument == "old-sqlite") {
        let error = opened.expect_err("this SQLite can lose commits");
        assert_eq!(error.kind(), ErrorKind::Unsupported, "{error}");
        assert!(error.to_string().contains("3.51.3"), "{error}");
        assert!(!database.exists());
        println!("{error}");
        Locks::in_memory()
    } else {
        opened?
    };
    let lease = locks.mutex("billing/nightly")?.lock()?;
    assert!(lease.fence().value() > 0);
    lease.release()?;
    println!("a mutex, a semaphore, a file lock and a lease work");
    Ok(())
}
