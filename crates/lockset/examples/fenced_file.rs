//! Ada's process is stopped for longer than its lease lasts. Then the process writes to a
//! `FencedFile`, which refuses the write.

#![cfg_attr(not(unix), allow(unused, reason = "the example needs Unix"))]

#[cfg(unix)]
mod paused;

use std::error::Error;
use std::path::Path;
use std::time::Duration;

use lockset::file::FencedFile;
use lockset::remote::sqlite::Sqlite;
use lockset::{ErrorKind, Locks, RemoteLock};

const TTL: Duration = Duration::from_secs(1);

fn lock(dir: &Path) -> Result<RemoteLock, lockset::Error> {
    Locks::new(Sqlite::open(dir.join("locks.db"))?).mutex("report")?.with_ttl(TTL)
}

/// Ada's process, which is stopped right before its write.
#[cfg(unix)]
fn ada(dir: &Path) -> Result<(), Box<dyn Error>> {
    let (lock, report) = (lock(dir)?, FencedFile::open(dir.join("report"))?);
    let lease = loop {
        let lease = lock.lock()?;
        // Ada checks that she still has the lock.
        if !lease.lost().is_lost() {
            break lease;
        }
    };
    paused::stop_here()?;
    let written = report.write(lease.fence(), "by Ada\n");
    paused::say(&written.expect_err("the stale write must be refused"));
    assert_eq!(lease.release().map_err(|error| error.kind()), Err(ErrorKind::Lost));
    Ok(())
}

#[cfg(unix)]
pub(crate) fn main() -> Result<(), Box<dyn Error>> {
    if let Some(dir) = paused::address() {
        return ada(Path::new(&dir));
    }
    let dir = tempfile::tempdir()?;
    let report = FencedFile::open(dir.path().join("report"))?;

    let mut ada = paused::Ada::start("fenced_file", &dir.path().to_string_lossy())?;
    ada.until_stopped()?;
    println!("Ada has the lock, and is stopped; the file is {:?}", report.read_unfenced()?);

    // Ben waits until Ada's lease has expired.
    let lease = lock(dir.path())?.lock()?;
    report.write(lease.fence(), "by Ben\n")?;
    lease.release()?;
    let whole = std::fs::read_to_string(report.path())?;
    println!("Ben had the lock; the file is\n{whole}");

    println!("Ada goes on, and tries to write: {}", ada.resume()?.join("; "));
    let kept = report.read_unfenced()?.ok_or("the file is gone")?;
    assert_eq!(kept.bytes, b"by Ben\n", "Ben's text was overwritten");
    Ok(())
}

#[cfg(not(unix))]
fn main() -> Result<(), &'static str> {
    Err("this example stops a process by a signal, which needs Unix")
}
