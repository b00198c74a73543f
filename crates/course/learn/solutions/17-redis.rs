//! Build: a lock on a real Redis server, in six steps.
//!
//! This one has every mistake of the chapter. The verdict shows one at a time.
//!
//! The judge runs your code in two processes, and stops or kills them between any two commands.
//! Each function makes one attempt: it does not wait, sets no timeout, and sends at most 200
//! commands. A `ttl` is a whole number of seconds, and Redis has to expire the lease. If Redis
//! fails, return the error. The judge cannot see whether an id would repeat on another machine.

use std::hash::{BuildHasher, RandomState};
use std::time::Duration;

use learn::redis::{self, Connection, RedisResult, Script};

/// One grant of a lock.
#[must_use = "the lock stays taken until the lease is released or expires"]
pub struct Lease {
    key: String,
    //<
    id: String,
    //=
    //>
}

/// Takes the lock `key` for `ttl`, or returns `None` if it is held.
pub fn acquire(redis: &mut Connection, key: &str, ttl: Duration) -> RedisResult<Option<Lease>> {
    //<
    let id = random_id();
    let mut set = redis::cmd("SET");
    set.arg(key).arg(&id).arg("NX").arg("EX").arg(ttl.as_secs());
    let is_set: bool = set.query(redis)?;
    Ok(is_set.then(|| Lease { key: key.to_owned(), id }))
    //=
    // let holder: Option<String> = redis::cmd("GET").arg(key).query(redis)?;
    // if holder.is_some() {
    //     return Ok(None);
    // }
    // redis::cmd("SET").arg(key).arg("locked").exec(redis)?;
    // Ok(Some(Lease { key: key.to_owned() }))
    //>
}

/// Ends the lease if it is still running, and returns whether it was.
pub fn release(redis: &mut Connection, lease: &Lease) -> RedisResult<bool> {
    //<
    let script = Script::new(
        "if redis.call('GET', KEYS[1]) == ARGV[1] then
             return redis.call('DEL', KEYS[1])
         end
         return 0",
    );
    script.key(&lease.key).arg(&lease.id).invoke(redis)
    //=
    // redis::cmd("DEL").arg(&lease.key).query(redis)
    //>
}

/// Makes the lease last for `ttl` from now on if it is still running, and returns whether it was.
pub fn renew(redis: &mut Connection, lease: &Lease, ttl: Duration) -> RedisResult<bool> {
    //<
    let script = Script::new(
        "if redis.call('GET', KEYS[1]) == ARGV[1] then
             return redis.call('EXPIRE', KEYS[1], ARGV[2])
         end
         return 0",
    );
    script.key(&lease.key).arg(&lease.id).arg(ttl.as_secs()).invoke(redis)
    //=
    // Ok(redis::cmd("EXPIRE").arg(&lease.key).arg(ttl.as_secs()).query(redis).unwrap_or(false))
    //>
}

/// Returns 128 bits that no other call returns, on any machine. Each `RandomState` has new keys,
/// which stem from the system's random numbers.
fn random_id() -> String {
    let random = || RandomState::new().hash_one(0);
    format!("{:016x}{:016x}", random(), random())
}
