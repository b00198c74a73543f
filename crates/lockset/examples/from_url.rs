//! A program that gets the URL of its lock as a setting. By default, the lock is in a SQLite
//! database. This command uses Redis instead:
//!
//! ```text
//! cargo run -p lockset --features redis --example from_url -- redis://127.0.0.1:6379#nightly
//! ```

use std::env;
use std::time::Duration;

pub(crate) fn main() -> Result<(), Box<dyn std::error::Error>> {
    let dir = tempfile::tempdir()?;
    let default = || format!("sqlite:{}#nightly", dir.path().join("locks.db").display());
    // In a test, the arguments are those of the test harness.
    let url = env::args().nth(1).filter(|_| !cfg!(test)).unwrap_or_else(default);

    // The rest of the program does not depend on the kind of lock.
    let lock = lockset::open(&url)?;
    let guard = lock.try_lock_for(Duration::from_secs(2))?;
    // A URL may contain a password, so do not print it.
    println!("this process has the lock, with the fence {:?}", guard.fence());
    let second = lockset::open(&url)?.try_lock();
    assert!(second.is_err_and(|error| error.is_busy()), "a second holder got in");
    guard.release()?;

    // Only a lease has a fence, a number that rises with each grant. If your code needs fences,
    // call `into_lease_lock`, which fails at once if the URL names a file lock.
    let file = format!("file:{}", dir.path().join("lock").display());
    let error = lockset::open(&file)?.into_lease_lock().unwrap_err();
    println!("{error}");
    Ok(())
}
