//! Leases with fences: locks that a server keeps for a limited time.
//!
//! A fence (fencing token) is a number that rises with each grant of a lock. With it, a resource
//! can refuse a late write of an earlier holder.
//!
//! ```
//! use lockset_api::Released;
//! use lockset_remote::{Locks, sqlite::Sqlite};
//!
//! # let dir = tempfile::tempdir().unwrap();
//! # let path = dir.path().join("locks.db");
//! let locks = Locks::new(Sqlite::open(&path)?);
//! let nightly = locks.lock("billing/nightly")?;
//!
//! let lease = nightly.lock()?;
//! // Send this number along with every write, and let the resource refuse a lower one.
//! println!("billing with fence {}", lease.fence());
//! assert_eq!(lease.release()?, Released::InTime);
//! # Ok::<(), lockset_api::Error>(())
//! ```
//!
//! # Which server
//!
//! Each kind of server has a module, which the Cargo feature of the same name enables. Only
//! `in_memory` needs no feature.
//!
//! | module | the locks are kept by | kinds of locks |
//! |---|---|---|
//! | [`in_memory`] | this process, for tests: see [`Locks::in_memory`] | all |
//! | `sqlite` | a file, for the processes of one machine; no server | all |
//! | `redis` | a single Redis server, a server that sentinels monitor, or a cluster | all |
//! | `postgres` | the sessions of a PostgreSQL server | exclusive and shared, one name |
//! | `mysql` | a table in MySQL or MariaDB | exclusive, one name |
//! | `etcd`, `zookeeper` | a cluster, a minority of which may fail | all kinds, one name |
//! | `redlock` | several independent servers, a minority of which may fail | exclusive |
//!
//! "All" means [exclusive](RemoteLock) locks, locks that [readers share](RemoteRwLock), and
//! [semaphores](RemoteSemaphore). "One name" means that a lock has a single name. In the modules
//! without this limit, a lock may have several names, which are taken together or not at all.
//!
//! If the work is done in one database, a lock in that database's [`transaction`] is simpler than a
//! lease. The features `sqlx-postgres` and `sqlx-mysql` add such locks to the transactions of sqlx.
//!
//! For another server, implement [`LeaseStore`]. This crate then does the rest: it waits for locks,
//! renews leases, and reports lost leases.
//!
//! Between threads, use a mutex instead. Between processes of one machine, a file lock costs less
//! and cannot be lost.
//!
//! # Promises and limits
//!
//! - While [`remaining`](lockset_api::Lease::remaining) is more than zero, no other holder has the
//!   lock. This promise requires that the server does not forget the lease. Also, the server's
//!   clock may run at most 1 % faster than this machine's. But the program may be paused after it
//!   has read `remaining`. And on systems other than Linux, macOS and Windows, `remaining` may not
//!   count the time for which the machine was suspended. In both cases, only the fence protects
//!   you.
//! - The lease is renewed in the background as long as it is held, or for a [limited
//!   time](Renewal::UpTo). The lease is lost when no renewal succeeds in time, and
//!   [`lost`](lockset_api::Lease::lost) reports the loss *before* the server can grant the lock to
//!   another holder. If the machine was suspended meanwhile, a task that awaits `lost` learns of
//!   the loss only when the next renewal is due.
//! - No lock stays taken for ever. Dropping a lease releases the lock, and dropping a waiting
//!   future withdraws the request. A process that exits normally first waits up to half a second
//!   for these releases and withdrawals. If the process is killed, the lease expires.
//!
//! If a write after the loss of a lease would do harm, a lease is not enough: the resource itself
//! has to check the fence. [`fenced`] does that for a table and for Redis, and `FencedFile` of the
//! crate `lockset-file` does it for a file.
//!
//! # How it works
//!
//! A request has a random id, and whatever it acquires belongs to that id. One thread of this crate
//! serves all locks of the process: it sends each request, waits in the server's queue if there is
//! one, renews the lease, and releases it. So a lease needs no runtime, and it is renewed while the
//! program's own threads are busy. [`Locks::on`] uses a tokio runtime of yours instead. A
//! [forked child](Locks) gets a thread of its own.
//!
//! With the feature `tracing`, each acquisition is a span `acquire` and each lease is a span
//! `lease`, with the store and the lock as fields. Events report the outcome and duration of
//! acquisitions, renewals and leases. With the feature `metrics`, the installed recorder receives
//! these metrics:
//!
//! | metric | kind | labels |
//! |---|---|---|
//! | `lockset_acquire_seconds` | histogram | `store`, `outcome`: granted, refused, failed |
//! | `lockset_waiting` | gauge | |
//! | `lockset_renew_seconds` | histogram | `store`, `outcome`: renewed, gone, failed |
//! | `lockset_hold_seconds` | histogram | `store`, `outcome`: released, lost |
//!
//! The lock's name is not a label: a recorder keeps separate data for each value of a label, and a
//! program may use any number of locks.

#![allow(clippy::disallowed_methods, reason = "renewals and retries wait for a time")]
#![warn(clippy::print_stdout, clippy::print_stderr)]
#![deny(unsafe_code)]
// On docs.rs, each item names the feature that it needs.
#![cfg_attr(docsrs, feature(doc_cfg))]

mod clock;
mod engine;
pub mod fenced;
mod lease;
mod lock;
mod locks;
mod process;
mod request;
mod servers;
#[cfg(any(feature = "sqlx-mysql", feature = "sqlx-postgres"))]
pub mod sqlx;
mod store;
pub mod transaction;
#[doc(hidden)]
#[allow(dead_code, reason = "no server needs all of it")]
pub mod url;

pub use engine::acquire::Acquire;
pub use engine::renewal::Renewal;
pub use lease::{RemoteLease, Ticket};
pub use lock::{RemoteLock, RemoteRwLock, RemoteSemaphore};
pub use locks::{Locks, Observer};
pub use request::{Mode, Request, RequestId};
#[cfg(feature = "etcd")]
pub use servers::etcd;
pub use servers::in_memory;
#[cfg(feature = "mysql")]
pub use servers::mysql;
#[cfg(feature = "postgres")]
pub use servers::postgres;
#[cfg(feature = "redis")]
pub use servers::redis;
#[cfg(feature = "redlock")]
pub use servers::redlock;
#[cfg(feature = "sqlite")]
pub use servers::sqlite;
#[cfg(feature = "zookeeper")]
pub use servers::zookeeper;
pub use store::{
    Attempt, Direct, Enrolled, Grant, LeaseStore, LossNotice, Memory, Op, Party, Raised, Renewed,
    SlotState, Status, StoreError, Wake, Withdrawn,
};

mod mutex {
    use std::sync::{MutexGuard, PoisonError};

    /// A mutex that stays usable after a thread has panicked while holding it.
    ///
    /// That is sound: no user code runs while the mutex is locked, and a panic cannot leave its
    /// data half changed.
    #[derive(Debug, Default)]
    pub(crate) struct Mutex<T>(std::sync::Mutex<T>);

    impl<T> Mutex<T> {
        pub(crate) const fn new(value: T) -> Self {
            Self(std::sync::Mutex::new(value))
        }

        pub(crate) fn lock(&self) -> MutexGuard<'_, T> {
            self.0.lock().unwrap_or_else(PoisonError::into_inner)
        }

        /// Returns `None` if the mutex is locked, or if a thread has panicked while holding it.
        #[cfg(feature = "sqlite")]
        pub(crate) fn try_lock(&self) -> Option<MutexGuard<'_, T>> {
            self.0.try_lock().ok()
        }
    }
}

// The examples of the README, as documentation tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
mod readme {}
