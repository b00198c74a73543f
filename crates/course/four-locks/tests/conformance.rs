//! Runs Lockset's conformance suite on the four locks.
//!
//! Each line with `suite!` has a name, a *subject*, and the groups of checks. A subject tells the
//! suite how each thread gets at the lock. For the group `process`, the suite starts this program
//! again as a *peer*: a second process, which finds the lock by its address.

use std::{env, sync::Arc};

use four_locks::{FileLock, Mutex, RedisLock, Semaphore};
use lockset_api::{ByRef, Lock};
use lockset_conformance::{PermitsSubject, ProcessSubject, Subject, process, suite};

suite!(mutex: InMemory(Arc::new(Mutex::new(()))) => lock);
suite!(semaphore: InMemory(Arc::new(Semaphore::new(1))) => lock, permits);
suite!(file: OnFile(format!("{}/{}", env!("CARGO_TARGET_TMPDIR"), new_name())) => lock, process);
suite!(#[ignore = "needs REDIS_URL"] server: OnRedis(new_name()) => lock, process);

#[test]
#[ignore = "needs REDIS_URL"]
fn server_lets_a_lease_expire() {
    let lock = OnRedis::connect(&new_name());
    let first = lock.lock().unwrap();
    let second = lock.lock().unwrap(); // Waits until the first lease has expired.
    assert!(RedisLock::fence(&second) > RedisLock::fence(&first));
    assert!(RedisLock::release(first).is_err());
    assert!(RedisLock::release(second).is_ok());
}

/// The checks run side by side, so each needs a lock of its own.
fn new_name() -> String {
    format!("lock-{}", fastrand::u64(..))
}

struct InMemory<L>(Arc<L>);

impl<L: Lock + Send + Sync + 'static> Subject for InMemory<L> {
    type Lock = ByRef<Arc<L>>;

    fn open(&self) -> Self::Lock {
        ByRef::new(self.0.clone())
    }
}

impl PermitsSubject for InMemory<Semaphore> {
    type Permits = Semaphore;

    fn with_permits(&self, permits: usize) -> Semaphore {
        Semaphore::new(permits.try_into().unwrap())
    }
}

struct OnFile(String);

impl Subject for OnFile {
    type Lock = FileLock;

    fn open(&self) -> FileLock {
        Self::connect(&self.0)
    }
}

impl ProcessSubject for OnFile {
    const PEER: &str = "file_entry_point";

    fn address(&self) -> String {
        self.0.clone()
    }

    fn connect(path: &str) -> FileLock {
        FileLock::new(path)
    }
}

#[test]
#[ignore = "the suite starts it"]
fn file_entry_point() {
    process::serve::<OnFile>();
}

struct OnRedis(String);

impl Subject for OnRedis {
    type Lock = RedisLock;

    fn open(&self) -> RedisLock {
        Self::connect(&self.0)
    }
}

impl ProcessSubject for OnRedis {
    const PEER: &str = "redis_entry_point";

    fn address(&self) -> String {
        self.0.clone()
    }

    fn connect(key: &str) -> RedisLock {
        RedisLock::open(&env::var("REDIS_URL").expect("set REDIS_URL"), key).unwrap()
    }
}

#[test]
#[ignore = "the suite starts it"]
fn redis_entry_point() {
    process::serve::<OnRedis>();
}
