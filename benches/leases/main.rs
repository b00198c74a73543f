//! The comparison of all locks, including rivals that need client libraries or servers.
//!
//! The servers and the simulated network run in a separate process, so that their processor time is
//! not counted as the cost of a lock. Without the feature `servers`, Redis is the only server.

#[cfg(feature = "servers")]
mod others;
#[path = "../redis_rs.rs"]
mod redis_rs;
#[cfg(feature = "servers")]
mod round_trip;
mod rslock;
mod scripts;
mod servers;
mod unlocks;

use std::env;
use std::io::{stdin, stdout};
use std::process::{Command, ExitCode};

use clap::Parser;
use lockset_compare::internal::{Options, Result};
use lockset_compare::{Entry, Origin, Primitive, Rival, Server, everything};

use crate::redis_rs::{BlockingSetAndEval, SetAndEval};
use crate::rslock::{Rslock, SpawnedUnlock};
use crate::unlocks::{Dropped, Released};

#[derive(Parser)]
#[command(name = "compare", about = "Compares every lock with its rivals")]
struct Words {
    #[command(flatten)]
    options: Options,
}

fn main() -> ExitCode {
    let done = match env::args().nth(1).as_deref() {
        Some("round") => lockset_compare::internal::round(stdin(), stdout(), entries),
        Some("servers") => servers::serve(),
        _ => compare(&Words::parse()),
    };
    done.map_or_else(
        |error| {
            eprintln!("compare: {error}");
            ExitCode::FAILURE
        },
        |()| ExitCode::SUCCESS,
    )
}

fn compare(Words { options }: &Words) -> Result<()> {
    let servers = match options.has_leases() {
        true => Some(servers::Servers::start(own("servers")?)?),
        false => None,
    };
    let list = servers.as_ref().map_or(&[][..], |servers| &servers.list);
    lockset_compare::internal::compare(options, entries, list, || own("round"), &mut stdout())
}

fn own(what: &str) -> Result<Command> {
    let mut own = Command::new(env::current_exe()?);
    own.arg(what);
    Ok(own)
}

/// Returns all locks. To compare Lockset's leases with another library, add a line to `of_redis` or
/// `of_others`.
fn entries(all: &[Server]) -> Vec<Entry> {
    let (scripts, servers): (Vec<_>, Vec<_>) = all.iter().cloned().partition(scripts::is_script);
    let (nearby, servers): (Vec<_>, Vec<_>) =
        servers.into_iter().partition(|server| server.name == servers::NEARBY);
    let mut all = everything(&servers);
    all.extend(nearby.iter().flat_map(ways_to_unlock));
    for server in &servers {
        all.extend(match server.scheme() {
            "redis" => of_redis(server, &scripts),
            #[cfg(feature = "servers")]
            scheme => of_others(scheme, server),
            #[cfg(not(feature = "servers"))]
            scheme => unreachable!("no server of {scheme} was started"),
        });
    }
    all
}

/// Returns Lockset's lease and rslock's lock, each with and without a wait for the unlock.
fn ways_to_unlock(server: &Server) -> [Entry; 4] {
    [
        entry::<Dropped>("dropped", Origin::Ours, server),
        entry::<Released>("released", Origin::Ours, server),
        entry::<Rslock>("rslock", Origin::Rival, server),
        entry::<SpawnedUnlock>("rslock with a spawned unlock", Origin::Rival, server),
    ]
    .map(Entry::without_waiting)
}

fn of_redis(server: &Server, scripts: &[Server]) -> Vec<Entry> {
    let rslock = entry::<Rslock>("rslock", Origin::Rival, server).tasks::<Rslock>();
    let mut all = Vec::new();
    if !server.is_quorum() {
        let bare = entry::<SetAndEval>("redis-rs alone", Origin::Bare, server);
        all.push(bare.without_waiting());
    }
    if server.one_way_us == 0 {
        // Under contention, `rslock` mostly pauses between its attempts. So its scenarios with
        // contention run only on the servers that have a simulated network delay.
        all.push(rslock.without_waiting());
        let bare = entry::<BlockingSetAndEval>("redis-rs alone, blocking", Origin::Bare, server);
        all.push(bare.without_waiting().only_in_full_runs());
        return all;
    }
    all.push(rslock);
    #[cfg(feature = "servers")]
    all.push(entry::<others::Redlock>("redlock crate", Origin::Rival, server));
    all.extend(scripts.iter().flat_map(|script| scripts::locks(script, server)));
    all
}

/// Returns two entries to measure: a bare round trip to the server, and the lock that the server or
/// its client library provides.
#[cfg(feature = "servers")]
fn of_others(scheme: &str, server: &Server) -> Vec<Entry> {
    use others::{AdvisoryLock, GetLock, LockRpc, ZooKeeperClient};
    let bare = entry::<round_trip::RoundTrip>("bare round trip", Origin::Bare, server);
    let rival = match scheme {
        "etcd" => entry::<LockRpc>("lock RPC", Origin::Rival, server),
        "zk" => entry::<ZooKeeperClient>("zookeeper-client", Origin::Rival, server),
        "postgres" => entry::<AdvisoryLock>("pg_advisory_lock", Origin::Rival, server),
        _ => entry::<GetLock>("GET_LOCK", Origin::Rival, server),
    };
    vec![bare.without_waiting(), rival]
}

fn entry<R: Rival>(name: &str, origin: Origin, server: &Server) -> Entry {
    let name = format!("{name}, {}", server.name);
    Entry::new::<R>(Primitive::Lease, origin, name).kept_by(server)
}
