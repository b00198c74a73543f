//! Locks behind one family of traits, from a mutex between threads to a lease on a server.
//!
//! ```
//! use lockset::{Lock, Mutex};
//!
//! fn once<L: Lock>(lock: &L) -> Result<&'static str, L::Error> {
//!     let _guard = lock.lock()?;
//!     Ok("alone in here")
//! }
//!
//! assert_eq!(once(&Mutex::new(())).unwrap(), "alone in here");
//! ```
//!
//! # Which lock to use
//!
//! | to exclude | use | waiters are served | the lock is released |
//! |---|---|---|---|
//! | threads | [`Mutex`], [`RwLock`] | in no fixed order, but none starves | when the guard is dropped |
//! | tasks | [`AsyncMutex`], [`AsyncRwLock`] | in order of arrival | when the guard is dropped |
//! | threads or tasks with the same key | [`Keyed`] | in order of arrival | when the guard is dropped |
//! | all but N threads or tasks | [`Semaphore`] | in order of arrival | when the permit is dropped |
//! | processes of a machine | [`FileLock`] | as the kernel decides | when the guard is dropped, or the process dies |
//! | machines | [`Locks`], [`RemoteLock`] | usually in order | when the lease is dropped, or expires |
//!
//! To let your program's configuration choose the lock, [`open`] the lock by its URL:
//!
//! ```
//! # let dir = tempfile::tempdir().unwrap();
//! # let url = format!("sqlite:{}#nightly", dir.path().join("locks.db").display());
//! let lock = lockset::open(&url)?;
//! let guard = lock.lock()?;
//! # drop(guard);
//! # Ok::<(), lockset::Error>(())
//! ```
//!
//! [`Checked`] wraps any of these locks. It reports a lock order that could deadlock, before a
//! deadlock happens. [`recipes`] has patterns for leases: an election, a scheduled job and a list
//! of jobs.
//!
//! [`Locks::in_memory`] has leases without a server, for tests.
//!
//! # Features
//!
//! Each kind of server has a feature of its name. The other features are:
//!
//! | feature | adds |
//! |---|---|
//! | `serde` | `Serialize` and `Deserialize` for fences, names, tickets, slots and statuses |
//! | `tracing` | spans and events of leases, which `lockset-remote` lists |
//! | `metrics` | durations of waits, holds and renewals of leases, also listed there |
//!
//! ```
//! # #[cfg(feature = "serde")] {
//! use lockset::{Fence, Name};
//!
//! let message = (Name::new("billing").unwrap(), Fence::new(34));
//! assert_eq!(serde_json::to_string(&message).unwrap(), r#"["billing",34]"#);
//! assert!(serde_json::from_str::<Name>(r#""""#).is_err(), "a name cannot be empty");
//! # }
//! ```
//!
//! # Limits
//!
//! - A lock between machines is a lease, which can be lost: it expires if its holder is paused for
//!   too long. When the holder goes on, it may still write. So each lease has a [`Fence`], a number
//!   that rises with each grant. A holder sends the fence with each write, so that the protected
//!   resource can refuse a write with an old fence.
//! - A file lock cannot be lost, but works only between the processes of one machine, and has no
//!   fence.
//! - By default, only SQLite is built in. To use a server, enable the Cargo feature that is named
//!   after the server, such as `redis`.
//!
//! # How it works
//!
//! This crate re-exports the crates of the locks, and adds only [`open`], [`open_server`] and the
//! recipes. Each kind of lock has a crate of its own, whose documentation says how it works:
//! `lockset-mutex`, `lockset-semaphore`, `lockset-file` and `lockset-remote`. The traits are in
//! `lockset-api`.

#![warn(clippy::print_stdout, clippy::print_stderr)]
#![forbid(unsafe_code)]
// On docs.rs, each item names the feature that it needs.
#![cfg_attr(docsrs, feature(doc_cfg))]

mod open;
mod opened;

pub use lockset_api::*;
pub use lockset_checked::Checked;
pub use lockset_file as file;
pub use lockset_file::{FileGuard, FileLock};
pub use lockset_mutex as mutex;
pub use lockset_mutex::{
    Condvar, MappedMutexGuard, MappedRwLockReadGuard, MappedRwLockWriteGuard, Mutex, MutexGuard,
    RwLock, RwLockReadGuard, RwLockUpgradableReadGuard, RwLockWriteGuard, WaitTimeoutResult,
};
pub use lockset_remote::{Locks, RemoteLease, RemoteLock, RemoteRwLock, RemoteSemaphore, Renewal};
pub use lockset_semaphore as semaphore;
pub use lockset_semaphore::tasks::{self, Mutex as AsyncMutex, RwLock as AsyncRwLock};
pub use lockset_semaphore::{AcquireError, Keyed, KeyedGuard, Permit, Semaphore};
pub use open::{open, open_server};
pub use opened::{Opened, OpenedGuard};

/// Leases: all of `lockset-remote`, including what a new backend needs.
pub mod remote {
    pub use lockset_remote::*;
}

pub mod recipes {
    //! Common patterns built on a lease, for any server.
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
    //! fence. Each pattern provides the fence.

    mod claims;
    mod election;
    mod once;

    pub use claims::{Claim, Claims, JobState};
    pub use election::{Election, Leader, Leaders, Leadership};
    pub use once::{
        AsyncSlotRecord, OncePerSlot, Recorded, Slot, SlotFile, SlotRecord, SlotStore, Turn,
    };
}

/// Deadlock detection: all of `lockset-checked`.
pub mod checked {
    pub use lockset_checked::*;
}

// The examples of the README, as documentation tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
mod readme {}
