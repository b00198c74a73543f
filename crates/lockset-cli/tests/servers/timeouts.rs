//! One table of `lockset run -w`: waits from 0 to 7 seconds, against each store in each kind of
//! trouble. All locks are free, so a call fails only because of its server.

use std::cell::RefCell;
use std::hash::{BuildHasher, RandomState};
use std::thread;
use std::time::{Duration, Instant};

use testbed::{
    Etcd, EtcdCluster, MariaDb, Postgres, Proxy, Redis, RedisCluster, RedisSentinel, ZooKeeper,
    ZooKeeperCluster, eventually,
};

use super::common::lockset;
use super::{PROCESSORS, quorum};

const WAITS: [u64; 8] = [0, 1, 2, 3, 4, 5, 6, 7];

/// How long the manual lets a server take for an answer, whatever the wait.
const TIME_TO_ANSWER: Duration = Duration::from_secs(5);

/// How long a call waits at least for a silent server. It begins no attempt in its last moment.
const LEAST_FOR_SERVER: Duration = Duration::from_millis(4_900);

/// The same for a locked SQLite database.
const LEAST_FOR_SQLITE: Duration = Duration::from_millis(4_500);

/// The time that a call needs to start and to exit on a busy machine.
const SLACK: Duration = Duration::from_secs(2);

/// For how many milliseconds a server stalls, and the shortest wait that has to outlast the stall.
const STALLS: [(u64, u64); 2] = [(4_000, 0), (5_700, 6)];

/// A call of the command, and its end.
#[derive(Debug)]
struct Call {
    wait: u64,
    code: Option<i32>,
    took: Duration,
    #[expect(dead_code, reason = "a failed test prints it")]
    said: String,
}

/// In the second locking mode, the other program also keeps the command from opening the database.
#[test]
#[ignore = "slow: cargo xtask prove"]
fn sqlite_that_another_program_locks() {
    let _shared = PROCESSORS.acquire(1).unwrap();
    for mode in ["NORMAL", "EXCLUSIVE"] {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("locks.db");
        let other = RefCell::new(None);
        let lock = || {
            let connection = rusqlite::Connection::open(&path).unwrap();
            let begin = format!("PRAGMA locking_mode = {mode}; BEGIN IMMEDIATE");
            connection.execute_batch(&begin).unwrap();
            other.replace(Some(connection));
        };
        stall(&format!("sqlite:{}", path.display()), lock, || drop(other.take()));
    }
}

/// Defines the rows of a store with one server. `$parameters` is appended to the URL.
macro_rules! single_servers {
    ($($kind:ident: $server:ty, $parameters:literal;)+) => { $(
        mod $kind {
            use super::*;

            #[test]
            #[ignore = "slow: cargo xtask prove"]
            fn is_distant() {
                let _shared = PROCESSORS.acquire(1).unwrap();
                let server = <$server>::start().unwrap();
                let url = server.url() + $parameters;
                assert!(lockset(&["run", &format!("{url}#first"), "true"]).status.success());
                let wire = Proxy::with_delay(server.addr(), Duration::from_millis(75)).unwrap();
                let far = url.replace(&server.addr().to_string(), &wire.addr().to_string());
                check(&call_all(&far, || ()), Some(0));
            }

            #[test]
            #[ignore = "slow: cargo xtask prove"]
            fn stalls_and_falls_silent() {
                let _shared = PROCESSORS.acquire(1).unwrap();
                let server = <$server>::start().unwrap();
                let url = server.url() + $parameters;
                stall(&url, || server.pause().unwrap(), || server.resume().unwrap());
            }
        }
    )+ };
}

single_servers! {
    redis: Redis, "";
    etcd: Etcd, "";
    zookeeper: ZooKeeper, "";
    postgres: Postgres, "";
    rows_of_postgres: Postgres, "?leases=rows";
    mariadb: MariaDb, "";
}

mod redlock {
    use super::*;

    #[test]
    #[ignore = "slow: cargo xtask prove"]
    fn stalls_and_falls_silent() {
        let _shared = PROCESSORS.acquire(1).unwrap();
        let servers = [(); 3].map(|()| Redis::start().unwrap());
        let url = quorum(&servers);
        for stalling in [&servers[..2], &servers] {
            let pause = || stalling.iter().for_each(|server| server.pause().unwrap());
            stall(&url, pause, || stalling.iter().for_each(|server| server.resume().unwrap()));
        }
    }
}

/// By default, a promoted server holds its locks back for longer than any of [`WAITS`].
mod failover_of_redis {
    use super::*;

    #[test]
    #[ignore = "slow: cargo xtask prove"]
    fn behind_a_sentinel() {
        let _shared = PROCESSORS.acquire(1).unwrap();
        let servers = RedisSentinel::start().unwrap();
        let url =
            format!("redis+sentinel://{}/{}?hold_back=off", servers.addr(), servers.master_name());
        servers.servers()[0].pause().unwrap();
        check(&call_all(&url, || ()), Some(5));
    }

    #[test]
    #[ignore = "slow: cargo xtask prove"]
    fn that_a_sentinel_cannot_make() {
        let _shared = PROCESSORS.acquire(1).unwrap();
        let servers = RedisSentinel::start().unwrap();
        servers.command(&["SENTINEL", "SET", servers.master_name(), "quorum", "2"]).unwrap();
        let url = format!("redis+sentinel://{}/{}", servers.addr(), servers.master_name());
        let master = &servers.servers()[0];
        let about = || servers.command(&["SENTINEL", "MASTER", servers.master_name()]).unwrap();
        let pause = || {
            eventually("the sentinel sees the master", || !about().contains("s_down"));
            master.pause().unwrap();
            eventually("the sentinel misses the master", || about().contains("s_down"));
        };
        stall(&url, pause, || master.resume().unwrap());
    }

    #[test]
    #[ignore = "slow: cargo xtask prove"]
    fn in_a_cluster() {
        let _shared = PROCESSORS.acquire(1).unwrap();
        let cluster = RedisCluster::start().unwrap();
        let master = cluster.node_of("{one}").unwrap();
        let _replica = cluster.start_replica(master).unwrap();
        let nodes = cluster.addrs().map(|address| address.to_string()).join(",");
        let url = format!("redis+cluster://{nodes}?prefix={{one}}&hold_back=off");
        cluster.node(master).pause().unwrap();
        check(&call_all(&url, || ()), Some(7));
    }
}

mod failover_of_etcd {
    use super::*;

    #[test]
    #[ignore = "slow: cargo xtask prove"]
    fn whose_leader_hangs() {
        let _shared = PROCESSORS.acquire(1).unwrap();
        let cluster = EtcdCluster::start().unwrap();
        let leader = cluster.leader().unwrap();
        cluster.pause(leader).unwrap();
        check(&call_all(&cluster.url(), || ()), Some(7));
    }
}

mod failover_of_zookeeper {
    use super::*;

    #[test]
    #[ignore = "slow: cargo xtask prove"]
    fn whose_leader_dies() {
        let _shared = PROCESSORS.acquire(1).unwrap();
        let mut cluster = ZooKeeperCluster::start().unwrap();
        let leader = cluster.leader().unwrap();
        cluster.node_mut(leader).kill().unwrap();
        check(&call_all(&cluster.url(), || ()), Some(7));
    }
}

/// Lets the servers stall for each time of [`STALLS`], and then for good.
fn stall(url: &str, pause: impl Fn(), resume: impl Fn()) {
    assert!(lockset(&["run", &format!("{url}#first"), "true"]).status.success());
    for (millis, enough) in STALLS {
        pause();
        check(&call_all(url, || end_after(millis, &resume)), Some(enough));
    }
    pause();
    let calls = call_all(url, || ());
    resume();
    check(&calls, None);
    let least = if url.starts_with("sqlite:") { LEAST_FOR_SQLITE } else { LEAST_FOR_SERVER };
    let are_patient = calls.iter().all(|call| call.took >= least);
    assert!(are_patient, "a silent server did not get its time: {calls:#?}");
}

#[expect(clippy::disallowed_methods, reason = "the length of the fault is what is tested")]
fn end_after(millis: u64, end: impl FnOnce()) {
    thread::sleep(Duration::from_millis(millis));
    end();
}

/// Makes one call for each of [`WAITS`], all at once and each with a lock of its own.
fn call_all(url: &str, meanwhile: impl FnOnce()) -> [Call; WAITS.len()] {
    thread::scope(|scope| {
        let calls = WAITS.map(|wait| {
            scope.spawn(move || {
                let began = Instant::now();
                let lock = format!("{url}#{}", RandomState::new().hash_one(()));
                let done = lockset(&["run", "-w", &wait.to_string(), &lock, "true"]);
                let said = String::from_utf8_lossy(&done.stderr).into_owned();
                Call { wait, code: done.status.code(), took: began.elapsed(), said }
            })
        });
        meanwhile();
        calls.map(|call| call.join().unwrap())
    })
}

/// Checks the rules for all waits. Waits of `enough` seconds or more must have run their job.
fn check(calls: &[Call], enough: Option<u64>) {
    let has_run = |call: &Call| call.code == Some(0);
    assert!(calls.is_sorted_by_key(has_run), "a longer wait did worse: {calls:#?}");
    for call in calls {
        let wait = Duration::from_secs(call.wait);
        assert!(call.took < wait + TIME_TO_ANSWER + SLACK, "it ended late: {call:#?}");
        if has_run(call) {
            assert!(enough.is_some(), "it ran without a server: {call:#?}");
        } else {
            assert_eq!(call.code, Some(69), "{call:#?}");
            assert!(call.took >= wait, "it ended early: {call:#?}");
            assert!(enough.is_none_or(|enough| call.wait < enough), "it failed: {call:#?}");
        }
    }
}
