//! Leases with fences: locks that a server keeps for a limited time.
//!
#![doc = include_str!("overview.md")]
#![allow(clippy::disallowed_methods, reason = "renewals and retries wait for a time")]
#![warn(clippy::print_stdout, clippy::print_stderr)]
#![deny(unsafe_code)]
// On docs.rs, each item names the feature that it needs.
#![cfg_attr(docsrs, feature(doc_cfg))]

mod clock;
mod engine;
pub mod fenced;
#[doc(hidden)]
pub mod holder;
mod lease;
mod list;
mod lock;
mod locks;
mod process;
mod request;
#[allow(dead_code, reason = "only servers with a login need it")]
mod secrets;
mod servers;
mod slots;
#[cfg(any(feature = "sqlx-mysql", feature = "sqlx-postgres"))]
pub mod sqlx;
mod store;
pub mod transaction;
#[doc(hidden)]
#[allow(dead_code, reason = "no server needs all of it")]
pub mod url;

pub use engine::renewal::Renewal;
pub use lease::{RemoteLease, Ticket};
pub use list::Listing;
pub use lock::{Acquire, RemoteLock, RemoteRwLock, RemoteSemaphore};
pub use locks::{Locks, Observer};
#[doc(no_inline)]
pub use lockset_api::{
    self, Busy, Deadline, End, Error, ErrorKind, Fence, Loss, Lost, Name, Optional, StaleFence,
    TryError,
};
pub use request::RequestId;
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
#[doc(hidden)]
pub use slots::SlotNotes;
pub use slots::Slots;
pub use store::{LeaseStore, Listed, Party, SlotState, Status, Withdrawn};

pub mod backend {
    //! What the author of a backend needs. A program that only takes locks needs none of it.
    //!
    //! A backend is a type that implements [`LeaseStore`] for one kind of server. It answers each
    //! [`Request`] with an [`Attempt`], and renews and releases the request by its id. Give it to
    //! [`Locks::new`](crate::Locks::new), and test it with the crate `lockset-conformance`. The
    //! example `new_backend` of the crate `lockset` is a complete backend.
    //!
    //! [`Term`] is for a lock that implements [`Lease`](lockset_api::Lease) without this crate.

    #[doc(inline)]
    pub use lockset_api::Term;

    pub use crate::request::{Mode, Request};
    pub use crate::store::{
        Attempt, Cursor, Grant, Limits, LossNotice, Op, Page, Raised, Renewed, StoreError, Wake,
    };
    // Only this crate's stores implement these. The simulation and the tests wrap those stores.
    #[doc(hidden)]
    pub use crate::store::{
        Direct, Enrolled, HoldBack, HoldBackCause, Memory, Passed, Relay, Relayed, SlotVote,
    };
    #[doc(no_inline)]
    pub use crate::{LeaseStore, Listed, Party, RequestId, SlotState, Slots, Status, Withdrawn};
}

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
