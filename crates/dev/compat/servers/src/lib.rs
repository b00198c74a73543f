//! Starts servers for the programs in `compat/`. A server ends when its value is dropped.
//!
//! Only this file uses the crate `testbed`, whose API may change.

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
        let (url, address, dir) = (server.url(), server.addr().to_string(), server.dir().into());
        Ok(Server { url, address, dir, _runs: Box::new(server) })
    }};
}

pub fn redis() -> Result<Server, Error> {
    server!(testbed::Redis::start()?)
}

/// Starts a Redis server with the data of an RDB file.
pub fn redis_with(rdb: &Path) -> Result<Server, Error> {
    let mut server = testbed::Redis::start()?;
    fs::copy(rdb, server.dir().join("dump.rdb"))?;
    server.restart()?;
    server!(server)
}

pub fn mariadb() -> Result<Server, Error> {
    server!(testbed::MariaDb::start()?)
}

pub fn postgres() -> Result<Server, Error> {
    server!(testbed::Postgres::start()?)
}

pub fn etcd() -> Result<Server, Error> {
    server!(testbed::Etcd::start()?)
}

pub fn zookeeper() -> Result<Server, Error> {
    server!(testbed::ZooKeeper::start()?)
}
