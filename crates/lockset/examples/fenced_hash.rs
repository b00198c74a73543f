//! Ada's process is stopped for longer than its lease lasts. Then the process writes to a
//! `FencedHash` in Redis, which refuses the write.

#![cfg_attr(not(target_os = "linux"), allow(unused, reason = "the example needs Linux"))]

#[cfg(target_os = "linux")]
mod paused;

use std::error::Error;
use std::time::Duration;

use lockset::remote::fenced::FencedHash;
use lockset::remote::redis::Redis;
use lockset::{ErrorKind, Locks, RemoteLock};

const TTL: Duration = Duration::from_secs(1);

fn lock(url: &str) -> Result<RemoteLock, lockset::Error> {
    Locks::new(Redis::new(url)?).mutex("report")?.with_ttl(TTL)
}

fn connect(url: &str) -> redis::RedisResult<redis::Connection> {
    redis::Client::open(url)?.get_connection()
}

/// Reads as an onlooker, which has no lease. A holder reads with `FencedHash::get`.
fn look(connection: &mut redis::Connection) -> redis::RedisResult<Option<String>> {
    redis::cmd("HGET").arg("report:today").arg("value").query(connection)
}

/// Ada's process, which is stopped right before its write.
#[cfg(target_os = "linux")]
fn ada(url: &str) -> Result<(), Box<dyn Error>> {
    let (lock, mut connection) = (lock(url)?, connect(url)?);
    let report = FencedHash::new("report:today");
    let lease = loop {
        let lease = lock.lock()?;
        // Ada checks that she still has the lock.
        if !lease.lost().is_lost() {
            break lease;
        }
    };
    paused::stop_here()?;
    let written = report.set(&mut connection, lease.fence(), "by Ada");
    paused::say(&written.expect_err("a stale write"));
    assert_eq!(lease.release().map_err(|error| error.kind()), Err(ErrorKind::Lost));
    Ok(())
}

#[cfg(target_os = "linux")]
pub(crate) fn main() -> Result<(), Box<dyn Error>> {
    if let Some(url) = paused::address() {
        return ada(&url);
    }
    let server = testbed::Redis::start()?;
    let (url, report) = (server.url(), FencedHash::new("report:today"));
    let mut connection = connect(&url)?;

    let mut ada = paused::Ada::start("fenced_hash", &url)?;
    ada.until_stopped()?;
    println!("Ada has the lock, and is stopped; the report is {:?}", look(&mut connection)?);

    // Ben waits until Ada's lease has expired.
    let lease = lock(&url)?.lock()?;
    report.set(&mut connection, lease.fence(), "by Ben")?;
    lease.release()?;
    println!("Ben had the lock; the report is {:?}", look(&mut connection)?);

    println!("Ada goes on, and tries to write: {}", ada.resume()?.join("; "));
    assert_eq!(look(&mut connection)?.as_deref(), Some("by Ben"), "Ben's text was overwritten");
    Ok(())
}

#[cfg(not(target_os = "linux"))]
fn main() -> Result<(), &'static str> {
    Err("this example starts a real server, which needs Linux")
}
