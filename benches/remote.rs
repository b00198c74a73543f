//! `cargo bench --bench remote`: leases in SQLite, in Redis and in a quorum of Redis servers. Each
//! thread has a client of its own.

mod redis_rs;
#[path = "harness/redis_servers.rs"]
mod redis_servers;

use std::process::ExitCode;
use std::time::Duration;

use lockset_compare::internal::{Bench, THREADS, leases};
use lockset_compare::{Entry, Origin, Primitive, Server};
use redis_rs::{BlockingSetAndEval, SetAndEval};
use redis_servers::{QUORUM, URLS};

fn main() -> ExitCode {
    // A lease takes a thousand times as long as a mutex, so its samples are longer.
    let mut bench = Bench::with_samples(10, Duration::from_millis(60));
    bench.compare("remote-sqlite", &ours_ordered(leases(&[])), THREADS);

    let (urls, _servers) = match redis_servers::find(QUORUM) {
        Ok(found) => found,
        Err(error) => return bench.fail(&error),
    };
    let given = urls.clone();
    bench.require(move || redis_servers::try_out(&given));
    if let Some(first) = urls.first() {
        bench.compare("remote-redis", &locks("redis", first), THREADS);
    }
    if urls.len() >= QUORUM {
        let quorum = locks("quorum", &urls.join(","));
        bench.compare("remote-quorum", &quorum, THREADS);
    } else if urls.is_empty() {
        eprintln!(
            "Redis and the quorum are left out: {}, with {QUORUM} URLs and commas for a quorum",
            redis_servers::advice()
        );
    } else {
        eprintln!("The quorum is left out: give {URLS} {QUORUM} URLs, with commas between them");
    }
    bench.finish()
}

/// Returns the locks on one Redis server or on a quorum: Lockset's, and those of redis-rs.
fn locks(name: &str, url: &str) -> Vec<Entry> {
    let server = Server::new(name, url, Duration::ZERO);
    let mut all = leases(std::slice::from_ref(&server));
    // The list begins with the leases in SQLite.
    all.drain(..leases(&[]).len());
    if redis_servers::serves_in_order(&server) {
        all = ours_ordered(all);
    }
    let blocking = Entry::new::<BlockingSetAndEval>(Primitive::Lease, Origin::Bare, "redis-rs");
    all.push(blocking.kept_by(&server));
    if !server.is_quorum() {
        let awaited = Entry::new::<SetAndEval>(Primitive::Lease, Origin::Bare, "redis-rs, async");
        all.push(awaited.without_waiting().kept_by(&server));
    }
    all
}

/// Declares that Lockset's leases serve in order. `leases` leaves that out, so that a ranking sets
/// them against all other locks on their server.
fn ours_ordered(locks: Vec<Entry>) -> Vec<Entry> {
    let declare = |lock: Entry| if lock.origin() == Origin::Ours { lock.ordered() } else { lock };
    locks.into_iter().map(declare).collect()
}
