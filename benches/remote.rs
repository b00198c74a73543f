//! `cargo bench --bench remote`: leases in SQLite, in Redis and in a quorum of Redis servers. Each
//! thread has a client of its own.
//!
//! The Redis servers are those in the variable [`URLS`]. Without the variable, this program starts
//! its own, on Linux and if `redis-server` is installed.

mod harness;
mod redis_rs;

use std::env;
use std::time::Duration;

use criterion::AxisScale;
use harness::{Bench, THREADS, fail};
use lockset_compare::{Entry, Origin, Primitive, Result, Server, leases};
use redis_rs::{BlockingSetAndEval, SetAndEval};

/// The variable with the URL of a Redis server, or with several URLs and commas between them.
const URLS: &str = "LOCKSET_BENCH_REDIS";

/// The number of servers of the smallest quorum, and of the quorum that this program starts.
const QUORUM: usize = 3;

fn main() {
    // A lease takes a thousand times as long as a mutex, so its samples are longer.
    let mut bench = Bench::with_samples(10, Duration::from_millis(60));
    bench.compare("remote-sqlite", &leases(&[]), THREADS, AxisScale::Linear);

    let (urls, _servers) = servers().unwrap_or_else(|error| fail(&error));
    let given = urls.clone();
    bench.require(move || try_out(&given));
    if let Some(first) = urls.first() {
        bench.compare("remote-redis", &locks("redis", first), THREADS, AxisScale::Linear);
    }
    if urls.len() >= QUORUM {
        let quorum = locks("quorum", &urls.join(","));
        bench.compare("remote-quorum", &quorum, THREADS, AxisScale::Linear);
    } else if urls.is_empty() {
        eprintln!(
            "Redis and the quorum are left out: install redis-server (Linux; on Debian: apt \
             install redis-server), or set {URLS}=redis://HOST:PORT, with {QUORUM} URLs and commas \
             for a quorum"
        );
    } else {
        eprintln!("The quorum is left out: give {URLS} {QUORUM} URLs, with commas between them");
    }
    bench.finish();
}

/// Returns the locks on one Redis server or on a quorum: Lockset's, and those of redis-rs.
fn locks(name: &str, url: &str) -> Vec<Entry> {
    let server = Server::new(name, url, Duration::ZERO);
    let mut all = leases(std::slice::from_ref(&server));
    // The list begins with the leases in SQLite.
    all.drain(..leases(&[]).len());
    let blocking = Entry::new::<BlockingSetAndEval>(Primitive::Lease, Origin::Bare, "redis-rs");
    all.push(blocking.kept_by(&server));
    if !server.is_quorum() {
        let awaited = Entry::new::<SetAndEval>(Primitive::Lease, Origin::Bare, "redis-rs, async");
        all.push(awaited.without_waiting().kept_by(&server));
    }
    all
}

/// Returns the URLs of the Redis servers, and a value that keeps those running that were started.
fn servers() -> Result<(Vec<String>, Option<impl Sized>)> {
    let given = env::var_os(URLS).unwrap_or_default();
    let given = given.to_str().ok_or_else(|| format!("{URLS} is not UTF-8"))?;
    let urls = given.split(',').map(str::trim).filter(|url| !url.is_empty());
    let urls: Vec<String> = urls.map(str::to_owned).collect();
    if urls.is_empty() {
        return start().map(|(urls, servers)| (urls, Some(servers)));
    }
    Ok((urls, None))
}

/// Uses each server and their quorum once, so that a wrong URL is reported in one line.
fn try_out(urls: &[String]) -> Result<()> {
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

fn take_a_lease(url: &str) -> Result<()> {
    lockset::open_server(url)?.mutex("lockset-bench")?.lock()?.release()?;
    Ok(())
}

/// redis-rs reads fewer forms of URLs than Lockset does.
fn ping(url: &str) -> Result<()> {
    let ping = || redis::cmd("PING").exec(&mut redis::Client::open(url)?.get_connection()?);
    Ok(ping().map_err(|error| format!("redis-rs cannot use it: {error}"))?)
}

/// Starts the servers of a quorum, or none if `redis-server` is not installed.
#[cfg(target_os = "linux")]
fn start() -> Result<(Vec<String>, Vec<testbed::Redis>)> {
    let servers: Vec<_> = match (0..QUORUM).map(|_| testbed::Redis::start()).collect() {
        Ok(servers) => servers,
        Err(testbed::Error::Missing { .. }) => Vec::new(),
        Err(error) => return Err(format!("{error}; or name other servers in {URLS}").into()),
    };
    Ok((servers.iter().map(testbed::Redis::url).collect(), servers))
}

/// The testbed starts servers only on Linux.
#[cfg(not(target_os = "linux"))]
fn start() -> Result<(Vec<String>, ())> {
    Ok((Vec::new(), ()))
}
