//! Build: a lock on Redis that hands out fences, and storage that checks them.
//!
//! This storage accepts any write, and this lock counts its fences too late. The storage is a
//! second Redis server, which knows nothing of the lock. Here, leases end only by expiring.
//!
//! The judge runs your code in two processes, and stops or kills them between any two commands.
//! Each function makes one attempt: it does not wait, sets no timeout, and sends at most 200
//! commands. A `ttl` is a whole number of seconds. No fence may be above 10^12. A `key` has only
//! letters, so you can derive further keys from it. If Redis fails, return the error. The judge
//! cannot see whether an id would repeat on another machine.

use std::hash::{BuildHasher, RandomState};
use std::time::Duration;

use learn::redis::{self, Connection, RedisResult, Script};

/// One grant of a lock.
#[must_use = "the lock stays taken until the lease expires"]
pub struct Lease {
    /// The value of the lock's `key`, so that `release` and `renew` of chapter 17 fit.
    pub id: String,
    /// Higher than the fence of each earlier grant of this lock.
    pub fence: u64,
}

/// Takes the lock `key` for `ttl`, or returns `None` if it is held.
pub fn acquire(redis: &mut Connection, key: &str, ttl: Duration) -> RedisResult<Option<Lease>> {
    let id = random_id();
    let counter = format!("{key}:fence");
    //<
    let script = Script::new(
        "if redis.call('SET', KEYS[1], ARGV[1], 'NX', 'EX', ARGV[2]) then
             return redis.call('INCR', KEYS[2])
         end
         return false",
    );
    let fence: Option<u64> =
        script.key(key).key(counter).arg(&id).arg(ttl.as_secs()).invoke(redis)?;
    Ok(fence.map(|fence| Lease { id, fence }))
    //=
    // let mut set = redis::cmd("SET");
    // set.arg(key).arg(&id).arg("NX").arg("EX").arg(ttl.as_secs());
    // if !set.query::<bool>(redis)? {
    //     return Ok(None);
    // }
    // let fence = redis::cmd("INCR").arg(counter).query(redis)?;
    // Ok(Some(Lease { id, fence }))
    //>
}

/// Stores `text` under `key`, unless a write to that key has had a higher fence. Returns whether it
/// did.
pub fn write(store: &mut Connection, key: &str, fence: u64, text: &str) -> RedisResult<bool> {
    //<
    let script = Script::new(
        "local highest = redis.call('GET', KEYS[2])
         if highest and tonumber(ARGV[1]) < tonumber(highest) then
             return 0
         end
         redis.call('SET', KEYS[2], ARGV[1])
         redis.call('SET', KEYS[1], ARGV[2])
         return 1",
    );
    script.key(key).key(format!("{key}:highest")).arg(fence).arg(text).invoke(store)
    //=
    // redis::cmd("SET").arg(key).arg(text).query(store)
    //>
}

/// Returns the latest text that was stored under `key`.
pub fn read(store: &mut Connection, key: &str) -> RedisResult<Option<String>> {
    redis::cmd("GET").arg(key).query(store)
}

/// Returns 128 bits that no other call returns, on any machine. Each `RandomState` has new keys,
/// which stem from the system's random numbers.
fn random_id() -> String {
    let random = || RandomState::new().hash_one(0);
    format!("{:016x}{:016x}", random(), random())
}
