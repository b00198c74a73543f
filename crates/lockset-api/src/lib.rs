//! The traits behind Lockset's mutexes, semaphores, file locks and leases. Use them to write code
//! that is generic over locks, or to implement a new lock.
//!
//! ```
//! fn counted<L: lockset::Lock>(lock: &L, job: impl FnOnce() -> u32) -> Result<u32, L::Error> {
//!     let _guard = lock.lock()?;
//!     Ok(job())
//! }
//!
//! // The mutex of parking_lot 0.13 is a `Lock`, as are other mutexes with timeouts that are built
//! // on `lock_api` 0.5.
//! assert_eq!(counted(&parking_lot::Mutex::new(()), || 7).unwrap(), 7);
//! ```
//!
//! The examples import from the crate `lockset`, which re-exports this crate.
//!
//! # Which trait to ask for
//!
//! Taking a lock returns a **guard**, and dropping the guard releases the lock. [`Lock`],
//! [`SharedLock`] and [`Permits`] return guards to threads, and [`AsyncLock`], [`AsyncSharedLock`]
//! and [`AsyncPermits`] return guards to tasks.
//!
//! Lockset's mutexes, semaphores, file locks and leases implement these traits. The teaching locks
//! get them from their adapter `Polled`. `ReentrantMutex` and the locks of `std_sync` lack them, as
//! do those of std, tokio and parking_lot 0.12.
//!
//! `Ok` always means that the caller holds the lock. A try, or a wait with a limit, fails with a
//! [`TryError`] if the lock is busy. [`Optional::optional`] turns that into `None`.
//!
//! A guard that can be lost is a **lease**. Generic code gets a lease's fence from [`Lock::fence`],
//! and learns of a loss from [`Lock::release`]. A lease also implements [`Lease`], which adds
//! [`Lease::remaining`] and [`Lease::lost`]. Code that needs these asks for a [`LeaseLock`]. A
//! mutex does not implement that trait.
//!
//! ```
//! use lockset::{Error, Fenced, Lease, LeaseLock};
//!
//! fn deposit<L: LeaseLock>(lock: &L, account: &Fenced<i64>, cents: i64) -> Result<(), Error> {
//!     let lease = lock.lease()?;
//!     // The account refuses the write if a later holder has already written.
//!     account.write(lease.fence(), |balance| *balance += cents)?;
//!     // This fails if the lease was lost.
//!     lease.release()
//! }
//! ```
//!
//! For a lock that is chosen at run time, box a [`DynLock`] or a [`DynLeaseLock`]. [`OnThread`]
//! lets tasks wait for a blocking lock, and [`Blocking`] lets threads wait for an async lock.
//! [`ByRef`] makes a lock of a pointer to a lock, such as an `Arc`.
//!
//! # Limits
//!
//! - There is no lock in this crate.
//! - The traits promise no order among waiters. They also do not promise that a holder may take its
//!   lock again.
//! - Unlike the guard of a mutex, a lease does not deref to data. The data are in another resource,
//!   such as a database. Only that resource can protect the data from a holder whose lease was
//!   lost.
//!
//! # Why a lease is not a mutex
//!
//! A thread that holds a mutex may stop for an hour, and the mutex stays locked, so the data that
//! it protects is safe. A server cannot wait for an hour, because a dead holder looks exactly like
//! a slow holder. So the server grants the lock to the next waiter when the lease has expired. The
//! first holder, paused by a page fault or a debugger, wakes up *believing that it still holds the
//! lock*. It does not help if the holder checks its lease before it writes, because the pause can
//! come between the check and the write.
//!
//! What helps is a number that rises with every grant, the [`Fence`]. Send it with each read and
//! write of the *resource*, such as a database. The resource refuses a fence that is lower than one
//! that it has seen. [`Fenced`] is the smallest such resource.

#![warn(clippy::print_stdout, clippy::print_stderr)]
#![forbid(unsafe_code)]

mod admission;
mod async_lock;
mod block_on;
mod blocking;
mod busy;
mod by_ref;
mod deadline;
mod dynamic;
mod error;
mod fence;
mod foreign;
mod lease;
mod lock;
mod name;
mod on_thread;
mod poison;
mod polling;
mod term;
mod timer;

#[doc(hidden)]
pub use admission::Admission;
pub use async_lock::{AsyncLock, AsyncPermits, AsyncSharedLock};
pub use block_on::block_on;
#[doc(hidden)]
pub use block_on::{block_on_lock, is_blocking_on_lock};
pub use blocking::Blocking;
pub use busy::{Busy, Optional, TryError};
pub use by_ref::ByRef;
pub use deadline::Deadline;
#[doc(hidden)]
pub use deadline::until;
pub use dynamic::{DynGuard, DynLease, DynLeaseLock, DynLock};
pub use error::{Error, ErrorKind, ErrorReason};
pub use fence::{Fence, Fenced, StaleFence};
pub use lease::{End, Lease, LeaseLock, Loss};
pub use lock::{Lock, Permits, SharedLock};
pub use name::Name;
pub use on_thread::{OnThread, OnThreadGuard};
pub use poison::{Poison, PoisonGuard, Poisoned};
#[doc(hidden)]
pub use polling::poll_until;
pub use term::{Lost, Term};

// The examples of the README, as documentation tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
mod readme {}
