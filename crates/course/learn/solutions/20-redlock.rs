//! Build: a lock on a majority of five Redis servers.
//!
//! This one wants every vote, waits forever for a server, and never gives a vote back. Bring the
//! script of your `release` from chapter 17.
//!
//! The judge passes one to five servers. It kills them, stops them, lets them answer with errors,
//! and breaks a connection after the server has voted. Wait at most `timeout` for a connection or
//! for an answer; the judge notices only waits that are seconds longer. Its `timeout` may be nearly
//! as long as `ttl`, so make no margin of it. A `ttl` is a whole number of seconds, and counts from
//! before the first request. Each function makes one attempt, with at most 200 commands. It may
//! start threads, if they end before it returns. The judge cannot see whether an id would repeat on
//! another machine.

use std::hash::{BuildHasher, RandomState};
use std::time::{Duration, Instant};

use learn::redis::{self, Client, Connection, RedisResult, Script};

/// One grant of a lock.
#[must_use = "the lock stays taken until the lease is released or expires"]
pub struct Lease {
    key: String,
    id: String,
}

/// Takes the lock `key` for `ttl`, or returns `None` without a timely majority.
pub fn acquire(servers: &[Client], key: &str, ttl: Duration, timeout: Duration) -> Option<Lease> {
    let lease = Lease { key: key.to_owned(), id: random_id() };
    //<
    let started = Instant::now();
    let mut votes = 0;
    for server in servers {
        if ask(server, &lease, ttl, timeout).unwrap_or(false) {
            votes += 1;
        }
    }
    if votes > servers.len() / 2 && started.elapsed() < ttl {
        return Some(lease);
    }
    release(servers, &lease, timeout);
    None
    //=
    // for server in servers {
    //     if !ask(server, &lease, ttl, timeout).ok()? {
    //         return None;
    //     }
    // }
    // Some(lease)
    //>
}

/// Gives back the lease's vote on each server that can be reached.
pub fn release(servers: &[Client], lease: &Lease, timeout: Duration) {
    //<
    let script = Script::new(
        "if redis.call('GET', KEYS[1]) == ARGV[1] then
             redis.call('DEL', KEYS[1])
         end",
    );
    for server in servers {
        if let Ok(mut redis) = connect(server, timeout) {
            // If this fails, the vote expires.
            _ = script.key(&lease.key).arg(&lease.id).invoke::<()>(&mut redis);
        }
    }
    //=
    // todo!()
    //>
}

/// Asks one server for its vote.
fn ask(server: &Client, lease: &Lease, ttl: Duration, timeout: Duration) -> RedisResult<bool> {
    let mut set = redis::cmd("SET");
    set.arg(&lease.key).arg(&lease.id).arg("NX").arg("EX").arg(ttl.as_secs());
    set.query(&mut connect(server, timeout)?)
}

fn connect(server: &Client, timeout: Duration) -> RedisResult<Connection> {
    //<
    let redis = server.get_connection_with_timeout(timeout)?;
    redis.set_read_timeout(Some(timeout))?;
    Ok(redis)
    //=
    // server.get_connection()
    //>
}

/// Returns 128 bits that no other call returns, on any machine. Each `RandomState` has new keys,
/// which stem from the system's random numbers.
fn random_id() -> String {
    let random = || RandomState::new().hash_one(0);
    format!("{:016x}{:016x}", random(), random())
}
