//! Measures the four locks with criterion, beside the mutexes of Lockset, std and parking_lot.

use four_locks::{FileLock, Mutex, RedisLock, Semaphore};
use lockset_compare::Entry;

fn main() -> std::process::ExitCode {
    let mut locks = vec![
        Entry::of_lock("my mutex", Mutex::new(())),
        Entry::of_lock("my semaphore", Semaphore::new(1)).ordered(),
        Entry::of_lock("my file lock", FileLock::new("bench.lock")),
    ];
    if let Ok(url) = std::env::var("REDIS_URL") {
        locks.push(Entry::of_lock("my Redis lock", RedisLock::open(&url, "bench").unwrap()));
    }
    lockset_compare::bench(locks)
}
