//! Starts servers for the programs of this package. A server ends when its value is dropped.

#![cfg(target_os = "linux")]

use std::any::Any;
use std::fs;
use std::path::{Path, PathBuf};

pub use testbed::Error;

/// A running server.
pub struct Server {
    /// The URL that Lockset opens.
    pub url: String,
    /// `HOST:PORT`.
    pub address: String,
    /// Its private directory.
    pub dir: PathBuf,
    _runs: Box<dyn Any>,
}

macro_rules! server {
    ($server:expr) => {{
        let server = $server;
        let url = server.url();
        let address = server.addr().to_string();
        let dir = server.dir().into();
        Ok(Server { url, address, dir, _runs: Box::new(server) })
    }};
}

/// Starts a Redis server.
///
/// # Errors
///
/// If the server is not installed, or does not start.
pub fn redis() -> Result<Server, Error> {
    server!(testbed::Redis::start()?)
}

/// Starts a Redis server with the data of an RDB file.
///
/// # Errors
///
/// If the file cannot be copied, or the server does not start.
pub fn redis_with(rdb: &Path) -> Result<Server, Error> {
    let mut server = testbed::Redis::start()?;
    fs::copy(rdb, server.dir().join("dump.rdb"))?;
    server.restart()?;
    server!(server)
}

/// Starts a MariaDB server.
///
/// # Errors
///
/// If the server is not installed, or does not start.
pub fn mariadb() -> Result<Server, Error> {
    server!(testbed::MariaDb::start()?)
}

/// Starts a PostgreSQL server.
///
/// # Errors
///
/// If the server is not installed, or does not start.
pub fn postgres() -> Result<Server, Error> {
    server!(testbed::Postgres::start()?)
}

/// Starts an etcd server.
///
/// # Errors
///
/// If the server is not installed, or does not start.
pub fn etcd() -> Result<Server, Error> {
    server!(testbed::Etcd::start()?)
}

/// Starts a ZooKeeper server.
///
/// # Errors
///
/// If the server is not installed, or does not start.
pub fn zookeeper() -> Result<Server, Error> {
    server!(testbed::ZooKeeper::start()?)
}
