//! The guards and helpers that `locks.rs` needs. You need not change this file.

use std::convert::Infallible;
use std::path::PathBuf;
use std::time::Duration;

use lockset_api::{Deadline, Permits, TryError};
use lockset_mutex::Mutex;
use redis::{Client, Connection, ErrorKind, RedisError, RedisResult, Script};

use crate::Semaphore;
use crate::answers::redis::{Lease, acquire};

/// Permits of a [`Semaphore`], which go back when this guard is dropped.
#[must_use = "dropping the guard releases the permits"]
pub struct Permit<'a> {
    semaphore: &'a Semaphore,
    count: u32,
}

impl Drop for Permit<'_> {
    fn drop(&mut self) {
        self.semaphore.release(self.count);
    }
}

/// The result of a request for permits that may give up.
type Attempt<'a> = Result<Permit<'a>, TryError<Infallible>>;

impl Permits for Semaphore {
    type Permit<'a> = Permit<'a>;
    type Error = Infallible;

    fn acquire(&self, count: usize) -> Result<Permit<'_>, Infallible> {
        let permit = Permits::acquire_until(self, count, Deadline::NEVER);
        Ok(permit.expect("this deadline never passes"))
    }

    fn try_acquire(&self, count: usize) -> Attempt<'_> {
        // A try is a wait whose deadline has passed already.
        let now = Deadline::after(Duration::ZERO);
        Permits::acquire_until(self, count, now).map_err(|_| TryError::busy())
    }

    fn acquire_until(&self, count: usize, deadline: Deadline) -> Attempt<'_> {
        let count = u32::try_from(count).expect("too many permits");
        let is_granted = Semaphore::acquire_until(self, count, deadline);
        is_granted.then(|| Permit { semaphore: self, count }).ok_or(TryError::timed_out())
    }

    fn release_permits<'a>(guard: Permit<'a>) -> Result<(), Infallible>
    where
        Self: 'a,
    {
        drop(guard);
        Ok(())
    }
}

/// The lock of chapter 14 on one file.
pub struct FileLock {
    pub(crate) path: PathBuf,
}

impl FileLock {
    /// Names the file, and does not lock it.
    pub fn new(path: &str) -> Self {
        Self { path: PathBuf::from(path) }
    }
}

/// The lock of chapter 20 on one key. Threads share its connection, under a mutex.
pub struct RedisLock {
    connection: Mutex<Connection>,
    key: String,
}

const TTL: Duration = Duration::from_secs(10);

impl RedisLock {
    /// Connects to the server, and does not lock the key.
    ///
    /// # Errors
    ///
    /// Fails if the server cannot be reached.
    pub fn open(url: &str, key: &str) -> RedisResult<Self> {
        let connection = Client::open(url)?.get_connection()?;
        Ok(Self { connection: Mutex::new(connection), key: key.to_owned() })
    }

    /// Makes one attempt. Returns `None` if the lock is busy.
    pub(crate) fn attempt(&self) -> RedisResult<Option<RedisGuard<'_>>> {
        let lease = acquire(&mut self.connection.lock(), &self.key, TTL)?;
        Ok(lease.map(|lease| RedisGuard { lock: self, lease }))
    }
}

/// A lease together with its lock, whose connection it needs for the release.
#[must_use = "dropping the guard releases the lease"]
pub struct RedisGuard<'a> {
    lock: &'a RedisLock,
    pub(crate) lease: Lease,
}

impl RedisGuard<'_> {
    /// Ends the lease with the script of chapter 17. Fails if the lease was lost.
    pub(crate) fn unlock(&self) -> RedisResult<()> {
        let script = Script::new(
            "if redis.call('GET', KEYS[1]) == ARGV[1] then
                 return redis.call('DEL', KEYS[1])
             end
             return 0",
        );
        let RedisLock { connection, key } = self.lock;
        let was_held: bool = script.key(key).arg(&self.lease.id).invoke(&mut *connection.lock())?;
        if was_held {
            return Ok(());
        }
        Err(RedisError::from((ErrorKind::Client, "the lease was lost", key.clone())))
    }
}

impl Drop for RedisGuard<'_> {
    fn drop(&mut self) {
        // If this fails, the lease expires. After a release, it changes nothing.
        _ = self.unlock();
    }
}

/// Tries again and again, until a try succeeds or the deadline has passed.
#[allow(clippy::disallowed_methods, reason = "these locks cannot wake a waiter")]
pub(crate) fn poll<G, E>(
    deadline: Deadline,
    try_lock: impl Fn() -> Result<G, TryError<E>>,
) -> Result<G, TryError<E>> {
    loop {
        match try_lock() {
            Err(TryError::Busy(_)) if deadline.has_passed() => return Err(TryError::timed_out()),
            Err(TryError::Busy(_)) => {}
            result => return result,
        }
        std::thread::sleep(Duration::from_micros(fastrand::u64(100..1000)));
    }
}
