//! Locks behind one family of traits, from a mutex between threads to a lease on a server.
//!
//! | to exclude | use | more of its kind |
//! |---|---|---|
//! | threads | [`Mutex`], [`RwLock`] | [`Condvar`], [`ReadMostlyLock`], [`ReentrantMutex`], [`FairMutex`], [`std_sync`], [`mutex`] |
//! | threads or tasks beyond a fixed number | [`Semaphore`] | [`UnfairSemaphore`], [`AsyncMutex`], [`AsyncRwLock`], [`Keyed`], [`tasks`], [`semaphore`] |
//! | processes of one machine | [`FileLock`] | [`file`](mod@file) |
//! | machines | [`Locks`] | [`open_server`], [`RemoteLock`], [`recipes`], [`remote`] |
//!
//! ```
//! use lockset::{FileLock, Mutex, Semaphore};
//!
//! # let dir = tempfile::tempdir().unwrap();
//! # std::env::set_current_dir(&dir).unwrap();
//! let visits = Mutex::new(0);
//! *visits.lock() += 1;
//!
//! let downloads = Semaphore::new(3);
//! let _one_of_three = downloads.acquire(1)?;
//!
//! let backup = FileLock::open("backup.lock")?;
//! let _only_process = backup.lock()?;
//!
//! # #[cfg(feature = "sqlite")] {
//! let locks = lockset::open_server("sqlite:locks.db")?; // or "redis://locks.example"
//! let lease = locks.mutex("billing/nightly")?.lock()?;
//! println!("send fencing token {} along with every write", lease.fence());
//! lease.release()?;
//! # }
//! # Ok::<(), lockset::Error>(())
//! ```
//!
//! The page of each lock says what it guarantees. `docs/src/guarantees.md` in the sources compares
//! all locks, servers and systems.
//!
//! # Generic code
//!
//! Generic code asks for a [`Lock`], a [`SharedLock`] or [`Permits`], or for their async
//! counterparts. It gets the fence of a lease from [`Lock::fence`], and learns of a loss from
//! [`Lock::release`].
//!
//! ```
//! fn once<L: lockset::Lock>(lock: &L) -> Result<&'static str, L::Error> {
//!     let guard = lock.lock()?;
//!     L::release(guard)?;
//!     Ok("alone until the release")
//! }
//!
//! # let dir = tempfile::tempdir().unwrap();
//! # std::env::set_current_dir(&dir).unwrap();
//! once(&lockset::Mutex::new(()))?;
//! // With `open`, a setting chooses the lock.
//! once(&lockset::open("file:nightly.lock")?)?;
//! # Ok::<(), lockset::Error>(())
//! ```
//!
//! [`Checked`] wraps a lock that has these traits, and reports a lock order that could deadlock.
//! [`Locks::in_memory`] has leases without a server, for tests. [`remote::backend`] has what a new
//! kind of server needs.
//!
//! # Ways to wait with a limit
//!
//! **`Ok` means that the caller holds the lock.** If a lock that can fail is busy, a try or a wait
//! with a limit returns a [`TryError`]. To go on without the lock, call
//! [`optional`](Optional::optional):
//!
//! ```
//! use lockset::{Locks, Optional};
//! use std::time::Duration;
//!
//! let lock = Locks::in_memory().mutex("report")?;
//! drop(lock.try_lock()?); // Fails if the lock is busy.
//! drop(lock.try_lock_for(Duration::from_secs(5))?); // Fails after five seconds.
//! if let Some(lease) = lock.try_lock().optional()? { // Skips if the lock is busy.
//!     lease.release()?; // Fails if the lease was lost.
//! }
//! # Ok::<(), lockset::Error>(())
//! ```
//!
//! | lock | not at all | for a `Duration` | until a [`Deadline`] | if busy |
//! |---|---|---|---|---|
//! | [`FileLock`], [`RemoteLock`], [`Opened`], any [`Lock`] | `try_lock` | `try_lock_for` | `lock_until` | [`TryError`] |
//! | [`Semaphore`], [`RemoteSemaphore`], any [`Permits`] | `try_acquire` | `try_acquire_for` | `acquire_until` | [`TryError`] |
//! | [`Keyed`] | `try_lock` | `try_lock_for` | `lock_until` | `None` |
//! | [`Mutex`] | `try_lock` | `try_lock_for` | `try_lock_until`, with an `Instant` | `None`, as in parking_lot |
//! | [`AsyncMutex`] | `try_lock` | `try_lock_for` | `lock_until` | `None`; a try returns an error, as in tokio |
//!
//! In the first three rows, the waits of a task end in `_async`. A reader-writer lock has the same
//! forms of `read` and `write`. In the traits, `write` is `lock`.
//!
//! Every async wait is cancel-safe, so your runtime's `timeout` and `select!` work as well.
//!
//! # Features
//!
//! | feature | adds |
//! |---|---|
//! | `sqlite` (default) | leases in a file; needs a C compiler |
//! | `redis` | leases in Redis or Valkey, also behind sentinels or in a cluster |
//! | `postgres`, `mysql` | leases, and locks in a transaction of tokio-postgres or mysql_async |
//! | `etcd` | leases in etcd |
//! | `etcd-client`, `etcd-client-tls` | also `while_held` and the crate etcd-client, for your own data; needs `protoc` |
//! | `zookeeper` | leases in ZooKeeper |
//! | `redlock` | leases that a majority of several servers keeps |
//! | `redis-tls`, `postgres-tls`, `mysql-tls`, `etcd-tls`, `zookeeper-tls` | that server, and TLS to it |
//! | `redis-connection-manager` | leases through your own `ConnectionManager` |
//! | `sqlx-postgres`, `sqlx-mysql` | locks in a transaction of sqlx |
//! | `diagnostics` | the module of that name, which finds the lines that make threads and tasks wait |
//! | `serde` | `Serialize` and `Deserialize` for fences, names, tickets, slots, statuses, and the locks of threads |
//! | `tracing`, `metrics` | spans, events and durations of leases, which [`remote`] lists |
//!
//! With `serde`, values have these forms:
//!
//! | types | form |
//! |---|---|
//! | `Fence`, `Slot` | a number |
//! | `Name`, `Ticket`, `RequestId` | a string, which is checked when it is read |
//! | the `Status` of a lease or a file and its parts, `Listed`, `Leader`, `StaleFence` | a struct with the same fields |
//! | `Loss`, `End`, `ErrorKind`, `Renewal`, `Mode` and other enums | variants in `snake_case` |
//!
//! # Limits
//!
//! - A lock between machines is a lease, which can be lost: it expires if its holder is paused for
//!   too long. When the holder goes on, it may still write. So each lease has a [`Fence`], a number
//!   that rises with each grant. A holder sends the fence with each write, so that the protected
//!   resource can refuse a write with an old fence.
//! - A file lock cannot be lost, but works only between the processes of one machine, and has no
//!   fence.
//!
//! # How it works
//!
//! This crate adds only the functions for URLs, such as [`open`], and the recipes. It re-exports the
//! traits of `lockset-api`, and has the crates `lockset-mutex`, `lockset-semaphore`, `lockset-file`,
//! `lockset-remote` and `lockset-checked` as modules. Each of them can be used alone.

#![warn(clippy::print_stdout, clippy::print_stderr)]
#![forbid(unsafe_code)]
// On docs.rs, each item names the feature that it needs.
#![cfg_attr(docsrs, feature(doc_cfg))]

mod open;
mod opened;
mod raw;

#[doc(inline)]
pub use lockset_api::{
    AsyncLock, AsyncPermits, AsyncSharedLock, Blocking, Busy, ByRef, Deadline, DynGuard, DynLease,
    DynLeaseLock, DynLock, End, Error, ErrorKind, ErrorReason, Fence, Fenced, Lease, LeaseLock,
    Lock, Loss, Lost, Name, OnThread, OnThreadGuard, Optional, Permits, Poison, PoisonGuard,
    Poisoned, SharedLock, StaleFence, TryError, block_on,
};
#[doc(inline)]
pub use lockset_checked::{self as checked, Checked};
#[doc(inline)]
pub use lockset_file::{self as file, FileGuard, FileLock};
/// The result of a wait on a [`Condvar`] with a limit.
///
/// ```
/// use lockset::{Condvar, Mutex};
/// use std::time::Duration;
///
/// let queue = Mutex::new(Vec::<u32>::new());
/// let filled = Condvar::new();
/// let limit = Duration::from_millis(10);
/// let result = filled.wait_while_for(&mut queue.lock(), |queue| queue.is_empty(), limit);
/// assert!(result.timed_out());
/// ```
///
#[doc(inline)]
pub use lockset_mutex::WaitTimeoutResult;
#[cfg(feature = "diagnostics")]
#[doc(inline)]
pub use lockset_mutex::diagnostics;
#[doc(inline)]
pub use lockset_mutex::{
    self as mutex, Condvar, FairMutex, FairMutexGuard, MappedFairMutexGuard, MappedMutexGuard,
    MappedReentrantMutexGuard, MappedRwLockReadGuard, MappedRwLockWriteGuard, Mutex, MutexGuard,
    RawFairMutex, RawReadMostlyLock, RawRwLock, RawThreadId, ReadMostlyLock, ReadMostlyReadGuard,
    ReadMostlyWriteGuard, ReentrantMutex, ReentrantMutexGuard, RwLock, RwLockReadGuard,
    RwLockUpgradableReadGuard, RwLockWriteGuard, std_sync,
};
// The rest of parking_lot's names.
#[doc(no_inline)]
pub use lockset_mutex::{
    ArcMutexGuard, ArcReentrantMutexGuard, ArcRwLockReadGuard, ArcRwLockUpgradableReadGuard,
    ArcRwLockWriteGuard, lock_api,
};
#[doc(inline)]
pub use lockset_remote::{
    self as remote, Locks, RemoteLease, RemoteLock, RemoteRwLock, RemoteSemaphore, Renewal,
};
#[doc(inline)]
pub use lockset_semaphore::tasks::{self, Mutex as AsyncMutex, RwLock as AsyncRwLock};
#[doc(inline)]
pub use lockset_semaphore::{
    self as semaphore, AcquireError, Keyed, KeyedGuard, Permit, Semaphore, UnfairSemaphore,
};
pub use open::{open, open_server};
#[doc(hidden)]
pub use open::{open_server_to_read, path_of};
pub use opened::{Opened, OpenedGuard};
pub use raw::{RawCondvar, RawMutex};

pub mod recipes {
    //! Common patterns built on a lease.
    //!
    //! | to have | use | it is correct because |
    //! |---|---|---|
    //! | one leader among many | [`Election`] | a leader stops before its lease can end |
    //! | a scheduled job run once by a fleet | [`OncePerSlot`] | a record says which runs have begun |
    //! | each job of a list done by one worker | [`Claims`] | a worker checks whether a job is done *after* it has claimed the job |
    //!
    //! But a process can be paused, and go on after its lease has expired. Then there are two
    //! holders for a moment. If that would do harm, send the lease's fence with each write. A fence
    //! is a number that rises with each grant, so the resource can refuse a write with an old
    //! fence. Each pattern provides the fence, and its release fails after a loss.

    mod claims;
    mod election;
    mod once;
    mod slot;

    pub use claims::{Claim, Claims, JobState};
    pub use election::{Election, Leader, Leaders, Leadership};
    pub use once::{AsyncSlotRecord, OncePerSlot, Recorded, SlotFile, SlotRecord, SlotStore, Turn};
    pub use slot::Slot;
}

#[cfg(doctest)]
mod refused;

// The examples of the README, as documentation tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
mod readme {}
