//! Tests the testbed itself. This file checks that every server can be paused, killed and
//! restarted. It also checks which data survives a restart, and that a dropped server leaves
//! nothing behind.

mod parent_death;
mod proxy;
mod redis;

use std::io::{self, Read};
use std::net::TcpStream;
use std::path::Path;
use std::time::Duration;

use testbed::{
    Etcd, EtcdCluster, MariaDb, Postgres, Redis, ZooKeeper, ZooKeeperCluster, eventually,
};

macro_rules! faults {
    ($($name:ident: $server:ident, which answers $answers:expr;)+) => { $(
        mod $name {
            use super::*;

            fn start() -> $server {
                $server::start().unwrap_or_else(|error| panic!("{error}"))
            }

            fn answers(server: &$server) -> bool {
                let ask: fn(&$server) -> io::Result<_> = $answers;
                ask(server).is_ok()
            }

            #[test]
            fn paused_server_is_silent() {
                let server = start();
                server.pause().expect("pauses");
                assert!(!answers(&server));
                server.resume().expect("resumes");
                assert!(answers(&server));
            }

            #[test]
            fn restarted_server_keeps_address() {
                let mut server = start();
                let addr = server.addr();
                server.kill().expect("is killed");
                server.kill().expect("stays killed");
                TcpStream::connect(addr).expect_err("the port should be closed");
                server.pause().expect_err("pausing a killed server should fail");
                server.restart().unwrap_or_else(|error| panic!("{error}"));
                assert!(server.addr() == addr && answers(&server));
                server.pause().expect("the restarted server should pause");
                server.restart().expect("restarts from a pause");
                assert!(answers(&server));
            }

            #[test]
            fn dropped_server_leaves_nothing() {
                let server = start();
                let (addr, dir) = (server.addr(), server.dir().to_owned());
                server.pause().expect("pauses");
                assert!(dir.is_dir());
                drop(server);
                TcpStream::connect(addr).expect_err("the port should be closed");
                assert!(!dir.exists());
            }
        }
    )+ };
}

faults! {
    etcd: Etcd, which answers |server| server.post("/v3/kv/range", r#"{"key":"a2V5"}"#);
    mariadb: MariaDb, which answers greeting;
    postgres: Postgres, which answers |server| server.query("SELECT 1");
    redis_server: Redis, which answers |server| server.command(&["PING"]);
    zookeeper: ZooKeeper, which answers |server| server.ask("ruok");
}

#[test]
fn postgres_keeps_committed_data() {
    let mut server = Postgres::start().expect("starts");
    server.query("CREATE TABLE kept AS SELECT 7 AS number").unwrap();
    let before = server.pid();
    server.restart().unwrap();
    assert_ne!(server.pid(), before);
    assert_eq!(server.query("SELECT number FROM kept").unwrap(), [["7"]]);
    server.kill().unwrap();
    assert!(server.query("SELECT 1").is_err());
    server.restart().unwrap();
    assert_eq!(server.query("SELECT number FROM kept").unwrap(), [["7"]]);
}

#[test]
fn postgres_leaves_no_process() {
    let server = Postgres::start().expect("starts");
    server.pause().unwrap();
    let (pid, dir) = (server.pid(), server.dir().to_owned());
    let children = std::fs::read_to_string(format!("/proc/{pid}/task/{pid}/children")).unwrap();
    assert!(!children.is_empty());
    drop(server);
    let is_gone = |pid: &str| !Path::new(&format!("/proc/{pid}/exe")).exists();
    eventually("all processes are gone", || children.split_whitespace().all(is_gone));
    assert!(!dir.exists());
}

/// Shared memory outlives a killed server, and a system has only a limited amount of it.
#[test]
fn postgres_leaves_no_shared_memory() {
    let mut server = Postgres::start().expect("starts");
    server.restart().expect("restarts");
    let pid = server.pid().to_string();
    let maps = std::fs::read_to_string(format!("/proc/{pid}/maps")).unwrap();
    assert!(!maps.contains("/dev/shm/PostgreSQL."), "{maps}");
    let has_segment = || {
        let segments = std::fs::read_to_string("/proc/sysvipc/shm").unwrap();
        // The fifth column is the process that created the segment.
        segments.lines().any(|segment| segment.split_whitespace().nth(4) == Some(&pid))
    };
    assert!(has_segment());
    drop(server);
    eventually("the segment is gone", || !has_segment());
}

#[test]
fn etcd_keeps_data_and_can_require_login() {
    let mut etcd = Etcd::start().expect("starts");
    etcd.post("/v3/kv/put", PUT).expect("puts");
    etcd.restart().expect("restarts");
    assert!(has_value(&etcd));
    etcd.require_login("secret").expect("makes a user");
    assert!(!has_value(&etcd));
}

#[test]
fn etcd_cluster_elects_new_leader() {
    let mut cluster = EtcdCluster::start().expect("starts");
    let leader = cluster.leader().expect("there is a leader");
    cluster.pause(leader).expect("another server should become the leader");
    let next = cluster.leader().expect("there is a leader");
    assert_ne!(next, leader);
    cluster.node(next).post("/v3/kv/put", PUT).expect("puts");

    cluster.node(leader).resume().expect("resumes");
    cluster.wait_complete().expect("all answer");
    eventually("every server has the value", || (0..3).all(|n| has_value(cluster.node(n))));

    cluster.node_mut(next).kill().expect("is killed");
    assert_ne!(cluster.leader().expect("there is a leader"), next);
    cluster.node_mut(next).restart().expect("restarts");
    assert!(has_value(cluster.node(next)));
}

#[test]
fn zookeeper_ensemble_elects_new_leader() {
    let mut cluster = ZooKeeperCluster::start().expect("starts");
    let addrs = cluster.addrs();
    let old = cluster.leader().expect("one leads");
    cluster.node(old).pause().expect("pauses");
    eventually("another leads", || cluster.leader().is_ok_and(|new| new != old));
    cluster.node(old).resume().expect("goes on");
    cluster.wait_complete().expect("is complete");

    let old = cluster.leader().expect("one leads");
    cluster.node_mut(old).kill().expect("is killed");
    eventually("another leads", || cluster.leader().is_ok_and(|new| new != old));
    cluster.node_mut(old).restart().expect("is back");
    cluster.wait_complete().expect("is complete");
    assert_eq!(cluster.addrs(), addrs);
}

/// Returns the start of the server's greeting: the packet's length and sequence number, and the
/// protocol's version.
fn greeting(server: &MariaDb) -> io::Result<[u8; 5]> {
    let mut stream = TcpStream::connect(server.addr())?;
    stream.set_read_timeout(Some(Duration::from_secs(5)))?;
    let mut header = [0; 5];
    stream.read_exact(&mut header)?;
    Ok(header)
}

/// A request that sets `key` to `value`. In JSON, etcd requires keys and values in Base64.
const PUT: &str = r#"{"key":"a2V5","value":"dmFsdWU="}"#;

/// A request that reads `key`.
const RANGE: &str = r#"{"key":"a2V5"}"#;

fn has_value(etcd: &Etcd) -> bool {
    etcd.post("/v3/kv/range", RANGE).is_ok_and(|answer| answer.contains("dmFsdWU="))
}
