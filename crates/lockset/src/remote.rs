//! Leases with fences: locks that a server keeps for a limited time.
//!
#![doc = include_str!("remote.md")]

// This module has all of `lockset-remote`. It lists the items to show, which leaves out the second
// paths of the items in `backend`.
#[cfg(feature = "etcd")]
#[doc(inline)]
pub use lockset_remote::etcd;
#[cfg(feature = "mysql")]
#[doc(inline)]
pub use lockset_remote::mysql;
#[cfg(feature = "postgres")]
#[doc(inline)]
pub use lockset_remote::postgres;
#[cfg(feature = "redis")]
#[doc(inline)]
pub use lockset_remote::redis;
#[cfg(feature = "redlock")]
#[doc(inline)]
pub use lockset_remote::redlock;
#[cfg(feature = "sqlite")]
#[doc(inline)]
pub use lockset_remote::sqlite;
#[cfg(any(feature = "sqlx-mysql", feature = "sqlx-postgres"))]
#[doc(inline)]
pub use lockset_remote::sqlx;
#[cfg(feature = "zookeeper")]
#[doc(inline)]
pub use lockset_remote::zookeeper;
#[doc(hidden)]
pub use lockset_remote::*;
#[doc(inline)]
pub use lockset_remote::{
    Acquire, LeaseStore, Listed, Listing, Locks, Observer, Party, RemoteLease, RemoteLock,
    RemoteRwLock, RemoteSemaphore, Renewal, RequestId, SlotNotes, SlotState, Slots, Status, Ticket,
    Withdrawn, backend, fenced, in_memory, transaction,
};
