//! Build: one job that is right under each of the four locks.
//!
//! # Notes about memory ordering
//!
//! The lock orders the additions. `SeqCst` is only the simplest choice, as in chapter 1.

use std::sync::atomic::{AtomicU32, Ordering::SeqCst};
use std::{env, thread};

use four_locks::{FileLock, Mutex, RedisLock, Semaphore};
use lockset_api::Lock;

/// Adds 1 to the counter by a separate load and store, under the lock.
fn add_one<L: Lock>(lock: &L, counter: &AtomicU32) -> Result<(), L::Error> {
    //<
    let guard = lock.lock()?;
    let seen = counter.load(SeqCst);
    thread::yield_now(); // Invites another thread to come in between.
    counter.store(seen + 1, SeqCst);
    // This fails if the lock was lost.
    L::release(guard)
    //=
    // todo!()
    //>
}

fn main() {
    count_under("mutex", &Mutex::new(()));
    count_under("semaphore", &Semaphore::new(1));
    count_under("file lock", &FileLock::new("job.lock"));
    match env::var("REDIS_URL") {
        Ok(url) => count_under("Redis lock", &RedisLock::open(&url, "job").unwrap()),
        Err(_) => println!("Redis lock: left out, because REDIS_URL is not set"),
    }
}

/// Lets four threads add 250 each to a counter.
fn count_under(name: &str, lock: &(impl Lock + Sync)) {
    let counter = AtomicU32::new(0);
    thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| (0..250).for_each(|_| add_one(lock, &counter).unwrap()));
        }
    });
    println!("{name}: {} of 1000", counter.into_inner());
}
