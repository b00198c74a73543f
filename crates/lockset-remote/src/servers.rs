//! The backends: one module for each kind of server, and what several of them share.
//!
//! A backend implements [`LeaseStore`](crate::LeaseStore), and does not import the engine. The
//! crate's root re-exports each backend.

#[cfg(feature = "etcd")]
pub mod etcd;
pub mod in_memory;
#[cfg(feature = "mysql")]
pub mod mysql;
#[cfg(feature = "postgres")]
pub mod postgres;
#[cfg(feature = "redis")]
pub mod redis;
#[cfg(feature = "redlock")]
pub mod redlock;
#[cfg(feature = "sqlite")]
pub mod sqlite;
#[cfg(feature = "zookeeper")]
pub mod zookeeper;

#[cfg(any(feature = "etcd", feature = "zookeeper"))]
mod capacity;
#[cfg(any(
    feature = "etcd",
    feature = "mysql",
    feature = "postgres",
    feature = "redis",
    feature = "zookeeper"
))]
#[allow(dead_code, reason = "no server needs all of it")]
mod credentials;
#[cfg(any(feature = "etcd-tls", feature = "redis-tls", feature = "zookeeper-tls"))]
mod handshake;
#[cfg(any(feature = "mysql", feature = "postgres"))]
mod holdings;
#[cfg(any(feature = "etcd", feature = "zookeeper"))]
mod login;
#[cfg(any(
    feature = "etcd",
    feature = "mysql",
    feature = "postgres",
    feature = "redis",
    feature = "zookeeper"
))]
#[allow(dead_code, reason = "no server needs all of it")]
mod net;
#[cfg(any(feature = "mysql", feature = "postgres"))]
#[allow(dead_code, reason = "no server needs all of it")]
mod pool;
#[cfg(any(feature = "etcd", feature = "mysql", feature = "postgres", feature = "redis"))]
#[allow(dead_code, reason = "no server needs all of it")]
mod prefix;
#[cfg(any(feature = "etcd", feature = "zookeeper"))]
mod session_ttls;
#[cfg(any(feature = "mysql", feature = "postgres"))]
mod shared_wait;
#[cfg(any(
    feature = "etcd-tls",
    feature = "mysql-tls",
    feature = "postgres-tls",
    feature = "redis-tls",
    feature = "zookeeper-tls"
))]
mod tls;
