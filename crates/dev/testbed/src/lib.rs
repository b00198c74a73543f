//! Real servers for tests, and the faults that real servers have.
//!
//! A remote lock must cope with a server that pauses, dies or cannot be reached, and a mock shows
//! none of that. So tests start real servers, as processes in private directories on free loopback
//! ports. Each server can be paused, killed and restarted. The single servers are [`Etcd`],
//! [`MariaDb`], [`Postgres`], [`Redis`] and [`ZooKeeper`]. The groups of servers are
//! [`EtcdCluster`], [`RedisCluster`], [`ZooKeeperCluster`] and [`RedisSentinel`]. A [`Proxy`] cuts
//! connections.
//!
//! When the value that represents a server is dropped, or when the test process ends, the server is
//! killed and its directory is removed. This works even if the test process gets SIGKILL
//! (`supervised.rs` explains how). If a server is not installed, the error names the package to
//! install. A test that needs the missing server fails instead of being skipped.
//!
//! The servers exist only on Linux, because the crate reads their state from `/proc`. On other
//! systems, the crate has only [`eventually`], and [`Chromium`] for the tests of pages.
//!
//! ```no_run
//! # #[cfg(target_os = "linux")] {
//! let mut redis = testbed::Redis::start()?;
//! assert!(redis.url().starts_with("redis://127.0.0.1:"));
//! redis.pause()?;
//! redis.resume()?;
//! redis.restart()?;
//! # }
//! # Ok::<(), testbed::Error>(())
//! ```
//!
//! To add a server, write one file like `mariadb.rs`, with the command line and a check that the
//! server answers.

#![warn(clippy::print_stdout, clippy::print_stderr)]

mod chromium;
#[cfg(target_os = "linux")]
mod etcd;
#[cfg(target_os = "linux")]
mod files;
#[cfg(target_os = "linux")]
mod mariadb;
#[cfg(target_os = "linux")]
mod port;
#[cfg(target_os = "linux")]
mod postgres;
#[cfg(target_os = "linux")]
mod proxy;
#[cfg(target_os = "linux")]
mod redis;
#[cfg(target_os = "linux")]
mod supervised;
mod wait;
#[cfg(target_os = "linux")]
mod zookeeper;

use std::{error, fmt, io};

pub use chromium::Chromium;
#[cfg(target_os = "linux")]
pub use etcd::{Etcd, EtcdCluster, EtcdProxy, EtcdTls};
#[cfg(target_os = "linux")]
pub use files::Tls;
#[cfg(target_os = "linux")]
pub use mariadb::{MariaDb, MariaDbTls};
#[cfg(target_os = "linux")]
pub use port::ClosedPort;
#[cfg(target_os = "linux")]
pub use postgres::{PgBouncer, Postgres, PostgresTls};
#[cfg(target_os = "linux")]
pub use proxy::{Direction, Proxy, Traffic};
#[cfg(target_os = "linux")]
pub use redis::{Redis, RedisCluster, RedisEndpoint, RedisMonitor, RedisSentinel, RedisTls};
#[cfg(target_os = "linux")]
pub use supervised::stop;
pub use wait::eventually;
#[cfg(target_os = "linux")]
pub use zookeeper::{ZooKeeper, ZooKeeperCluster, ZooKeeperTls};

/// Why a server could not be started or controlled.
#[derive(Debug)]
#[non_exhaustive]
pub enum Error {
    /// The server's program, or one of its files, is neither in `PATH` nor where its package
    /// installs it.
    Missing {
        /// The missing program or file.
        program: &'static str,
        /// The Debian package that provides it.
        package: &'static str,
    },
    /// Input or output failed: for example, the operating system refused a directory, a process or
    /// a port.
    Io(io::Error),
    /// The program ran but failed, or the server was not ready in time.
    NotReady {
        /// The program that was started.
        program: &'static str,
        /// What the program reported, such as the last lines of its log.
        log: String,
    },
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Missing { program, package } => {
                write!(f, "{program} is not installed; to install it: apt-get install {package}")
            }
            Self::Io(source) => write!(f, "a server cannot be started or controlled: {source}"),
            Self::NotReady { program, log } => {
                write!(f, "{program} did not become ready; the end of its log:\n{log}")
            }
        }
    }
}

impl error::Error for Error {
    fn source(&self) -> Option<&(dyn error::Error + 'static)> {
        match self {
            Self::Io(source) => Some(source),
            Self::Missing { .. } | Self::NotReady { .. } => None,
        }
    }
}

impl From<io::Error> for Error {
    fn from(source: io::Error) -> Self {
        Self::Io(source)
    }
}
