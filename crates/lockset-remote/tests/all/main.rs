//! The tests that need no server. They cover the engine (the part of the crate that is the same for
//! all servers), the lock that a majority of servers grants (`Redlock`), the SQLite store, the
//! store in memory, and the SQL that Lockset generates for a caller's own tables.
#![cfg_attr(not(target_os = "linux"), allow(unused, reason = "some tests need Linux"))]

#[cfg(feature = "sqlite")]
#[path = "../common/mod.rs"]
mod common;

mod batches;
mod blocking;
mod deadline;
#[cfg(feature = "sqlite")]
mod engine;
#[cfg(feature = "sqlite")]
mod in_memory;
mod observer;
#[cfg(feature = "redlock")]
mod redlock;
mod relay;
mod simulated;
mod sql;
#[cfg(feature = "sqlite")]
mod sqlite;
#[cfg(all(feature = "tracing", feature = "metrics", feature = "sqlite"))]
mod telemetry;
mod traffic;
