//! The description of a server on which leases are measured.

use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// A server that keeps leases, or the servers of a quorum.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Server {
    /// The server's name in the tables, such as `redis, 2 ms round trip`.
    pub name: String,
    /// The URL for [`lockset::open_server`]; for a quorum, all URLs with commas between them.
    pub url: String,
    /// The least time that a message takes in one direction, in microseconds: 0 for a server on
    /// this machine.
    pub one_way_us: u64,
    /// The ids of the server's processes that the benchmark may pause, to measure locks while
    /// servers hang. List only processes that you have started.
    #[serde(default)]
    pub processes: Vec<u32>,
}

impl Server {
    /// Describes a running server for which Lockset has a backend. For a quorum, `url` has all URLs
    /// with commas between them.
    #[must_use]
    pub fn new(name: impl Into<String>, url: impl Into<String>, one_way: Duration) -> Self {
        let one_way_us = one_way.as_micros() as u64;
        Self { name: name.into(), url: url.into(), one_way_us, processes: Vec::new() }
    }

    /// Returns the kind of server from its URL, such as `redis` or `postgres`.
    #[must_use]
    pub fn scheme(&self) -> &str {
        self.url.split_once(':').map_or("", |(scheme, _)| scheme)
    }

    /// Returns the part `HOST:PORT` of a single server's URL.
    #[doc(hidden)]
    #[must_use]
    pub fn address(url: &str) -> &str {
        let address = url.split_once("://").map_or(url, |(_, address)| address);
        let address = address.rsplit('@').next().unwrap_or(address);
        address.split(['/', '?']).next().unwrap_or(address)
    }

    /// Returns whether this is a quorum of several servers.
    ///
    /// ```
    /// use lockset_compare::Server;
    /// use std::time::Duration;
    ///
    /// let server = |url: &str| Server::new("mine", url, Duration::ZERO);
    /// assert!(server("redis://a,redis://b,redis://c").is_quorum());
    /// assert!(!server("redis+cluster://a,b,c").is_quorum());
    /// ```
    #[must_use]
    pub fn is_quorum(&self) -> bool {
        is_quorum(&self.url)
    }

    /// Returns the minimum round-trip time.
    pub(crate) fn least_round_trip(&self) -> Duration {
        Duration::from_micros(2 * self.one_way_us)
    }
}

impl fmt::Debug for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Omits the URL, which may contain a password.
        f.debug_struct("Server").field("name", &self.name).finish_non_exhaustive()
    }
}

/// Returns whether `url` lists the URLs of several servers. A single URL with several hosts does
/// not count.
pub(crate) fn is_quorum(url: &str) -> bool {
    let is_url = |text: &str| text.contains("://") || text.starts_with("sqlite:");
    url.split(',').filter(|part| is_url(part)).count() > 1
}
