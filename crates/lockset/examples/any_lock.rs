//! Runs one generic job under five locks, through the trait `Lock`. The lease is in SQLite, or on the
//! server that a URL names:
//!
//! ```text
//! cargo run -p lockset --example any_lock
//! cargo run -p lockset --example any_lock --features redis -- redis://127.0.0.1:6379
//! ```

#![allow(clippy::disallowed_methods, reason = "a sleep stands for work")]

use std::error::Error;
use std::sync::Barrier;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;
use std::{env, thread};

use lockset::mutex::ladder::{Polled, Ticket};
use lockset::mutex::lock_api;
use lockset::remote::sqlite::Sqlite;
use lockset::{FileLock, Lock, Locks, Mutex, Semaphore};

const THREADS: usize = 4;
const DEPOSITS: usize = 100;

/// Lets several threads pay into one account. Fails if a deposit is lost.
pub(crate) fn job<L: Lock + Sync>(name: &str, lock: &L) -> Result<(), Box<dyn Error>> {
    let balance = AtomicUsize::new(0);
    let start = Barrier::new(THREADS);
    let deposit = || -> Result<(), L::Error> {
        start.wait();
        for _ in 0..DEPOSITS / THREADS {
            let guard = lock.lock()?;
            // Only the lock keeps other threads out between these steps. Relaxed: it orders them, too.
            let seen = balance.load(Relaxed);
            thread::sleep(Duration::from_millis(1));
            balance.store(seen + 1, Relaxed);
            L::release(guard)?;
        }
        Ok(())
    };
    thread::scope(|scope| {
        let threads: Vec<_> = (0..THREADS).map(|_| scope.spawn(deposit)).collect();
        threads.into_iter().try_for_each(|thread| thread.join().expect("no deposit panics"))
    })?;

    let balance = balance.into_inner();
    println!("{name:<16} {balance} of {DEPOSITS} deposits arrived");
    if balance != DEPOSITS {
        return Err(format!("{name}: deposits were lost").into());
    }
    Ok(())
}

pub(crate) fn under_each_lock(url: Option<&str>) -> Result<(), Box<dyn Error>> {
    let dir = tempfile::tempdir()?;
    let server = match url {
        Some(url) => lockset::open_server(url)?,
        None => Locks::new(Sqlite::open(dir.path().join("locks.db"))?),
    };
    job("a teaching mutex", &lock_api::Mutex::<Polled<Ticket>, _>::new(()))?;
    job("Mutex", &Mutex::new(()))?;
    job("Semaphore", &Semaphore::new(1))?;
    job("FileLock", &FileLock::open(dir.path().join("account.lock"))?)?;
    job("a lease", &server.mutex("any-lock-example")?)
}

pub(crate) fn main() -> Result<(), Box<dyn Error>> {
    // In a test, the arguments are those of the test harness.
    under_each_lock(env::args().nth(1).filter(|_| !cfg!(test)).as_deref())
}
