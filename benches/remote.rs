//! `cargo bench --bench remote`: leases in SQLite, in Redis and in a quorum of Redis servers. Each
//! thread has a client of its own.
//!
//! The Redis servers are those in the variable [`URLS`]. Without the variable, this program starts
//! its own, on Linux and if `redis-server` is installed.

mod harness;
mod redis_rs;

use std::env;
use std::process::ExitCode;
use std::time::Duration;

use criterion::AxisScale;
use harness::{Bench, THREADS};
use lockset_compare::{Entry, Origin, Primitive, Result, Server, leases};
use redis_rs::{BlockingSetAndEval, SetAndEval};

/// The variable with the URL of a Redis server, or with several URLs and commas between them.
const URLS: &str = "LOCKSET_BENCH_REDIS";

/// The number of servers of the smallest quorum, and of the quorum that this program starts.
const QUORUM: usize = 3;

fn main() -> ExitCode {
    // A lease takes a thousand times as long as a mutex, so its samples are longer.
    let mut bench = Bench::with_samples(10, Duration::from_millis(60));
    let (urls, _servers) = match servers() {
        Ok(servers) => servers,
        Err(error) => {
            eprintln!("error: {error}");
            return ExitCode::FAILURE;
        }
    };
    bench.compare("remote-sqlite", &leases(&[]), THREADS, AxisScale::Linear);
    if let Some(first) = urls.first() {
        bench.compare("remote-redis", &locks("redis", first), THREADS, AxisScale::Linear);
    }
    if urls.len() >= QUORUM {
        bench.compare(
            "remote-quorum",
            &locks("quorum", &urls.join(",")),
            THREADS,
            AxisScale::Linear,
        );
    } else if urls.is_empty() {
        eprintln!(
            "Redis and the quorum are left out: install redis-server (Linux; on Debian: apt install \
             redis-server), or set {URLS}=redis://HOST:PORT, with {QUORUM} URLs and commas for a quorum"
        );
    } else {
        eprintln!("The quorum is left out: give {URLS} {QUORUM} URLs, with commas between them");
    }
    bench.finish();
    ExitCode::SUCCESS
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
    for (url, nth) in urls.iter().zip(1..) {
        if !url.starts_with("redis://") {
            let why = "has to begin with redis://; in a password, write a comma as %2C";
            return Err(format!("URL {nth} of {URLS} {why}").into());
        }
    }
    for (url, nth) in urls.iter().zip(1..) {
        try_out(url).map_err(|error| format!("URL {nth} of {URLS}: {error}"))?;
    }
    if urls.len() >= QUORUM {
        let quorum = format!("redlock:{}", urls.join(","));
        try_out(&quorum).map_err(|error| format!("the quorum of {URLS}: {error}"))?;
    }
    Ok((urls, None))
}

/// Takes a lease on the server, so that a wrong URL is reported in one line and before any
/// measurement.
fn try_out(url: &str) -> Result<()> {
    lockset::open_server(url)?.lock("lockset-bench")?.lock()?.release()?;
    Ok(())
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
