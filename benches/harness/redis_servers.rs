//! Finds Redis servers for the targets `remote` and `traits`.
//!
//! The servers are those in the variable [`URLS`]. Without the variable, the program starts its
//! own, on Linux and if `redis-server` is installed.

use std::env;

use lockset_compare::Server;
use lockset_compare::internal::Result;

/// The variable with the URL of a Redis server, or with several URLs and commas between them.
pub(crate) const URLS: &str = "LOCKSET_BENCH_REDIS";

/// The number of servers of the smallest quorum.
pub(crate) const QUORUM: usize = 3;

/// Says how to get a server, if [`find`] has found none.
pub(crate) fn advice() -> String {
    format!(
        "install redis-server (Linux; on Debian: apt install redis-server), or set \
         {URLS}=redis://HOST:PORT"
    )
}

/// Returns the URLs of the Redis servers, and a value that keeps those running that were started.
/// If the user has named no server, this starts `count` of them.
pub(crate) fn find(count: usize) -> Result<(Vec<String>, Option<impl Sized>)> {
    let given = env::var_os(URLS).unwrap_or_default();
    let given = given.to_str().ok_or_else(|| format!("{URLS} is not UTF-8"))?;
    let urls = given.split(',').map(str::trim).filter(|url| !url.is_empty());
    let urls: Vec<String> = urls.map(str::to_owned).collect();
    if urls.is_empty() {
        return start(count).map(|(urls, servers)| (urls, Some(servers)));
    }
    Ok((urls, None))
}

/// Uses each server and their quorum once, so that a wrong URL is reported in one line.
pub(crate) fn try_out(urls: &[String]) -> Result<()> {
    let is_plain = |url: &String| url.starts_with("redis://") && !url.contains([' ', ';', '#']);
    if !urls.iter().all(is_plain) {
        return Err(format!(
            "{URLS} takes URLs like redis://:PASSWORD@HOST:PORT, without TLS and #NAME, and with \
             commas between them; percent-encode the password"
        )
        .into());
    }
    for (url, nth) in urls.iter().zip(1..) {
        let works = take_a_lease(url).and_then(|()| ping(url));
        works.map_err(|error| format!("URL {nth} of {URLS}: {error}"))?;
    }
    if urls.len() >= QUORUM {
        let quorum = format!("redlock:{}", urls.join(","));
        take_a_lease(&quorum).map_err(|error| format!("the quorum of {URLS}: {error}"))?;
    }
    Ok(())
}

/// Returns whether Lockset's leases at this URL serve their waiters in order.
pub(crate) fn serves_in_order(server: &Server) -> bool {
    !server.is_quorum() && !server.url.contains("keys=plain")
}

fn take_a_lease(url: &str) -> Result<()> {
    lockset::open_server(url)?.mutex("lockset-bench")?.lock()?.release()?;
    Ok(())
}

/// redis-rs reads fewer forms of URLs than Lockset does.
fn ping(url: &str) -> Result<()> {
    let ping = || redis::cmd("PING").exec(&mut redis::Client::open(url)?.get_connection()?);
    Ok(ping().map_err(|error| format!("redis-rs cannot use it: {error}"))?)
}

/// Starts `count` servers, or none if `redis-server` is not installed.
#[cfg(target_os = "linux")]
fn start(count: usize) -> Result<(Vec<String>, Vec<testbed::Redis>)> {
    let servers: Vec<_> = match (0..count).map(|_| testbed::Redis::start()).collect() {
        Ok(servers) => servers,
        Err(testbed::Error::Missing { .. }) => Vec::new(),
        Err(error) => return Err(format!("{error}; or name other servers in {URLS}").into()),
    };
    Ok((servers.iter().map(testbed::Redis::url).collect(), servers))
}

/// The testbed starts servers only on Linux.
#[cfg(not(target_os = "linux"))]
fn start(_: usize) -> Result<(Vec<String>, ())> {
    Ok((Vec::new(), ()))
}
