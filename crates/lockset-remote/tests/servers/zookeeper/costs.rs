//! Tests that what a store costs ZooKeeper is bounded, whatever the number of names and TTLs.

use std::time::Duration;

use lockset_api::{Deadline, ErrorKind, Optional, block_on};
use lockset_remote::Locks;
use testbed::{Proxy, ZooKeeper as Server, eventually};

use super::{EMPTY, all_nodes, server, space};
use crate::coordinators::{use_names_once, with_many_ttls};
use crate::server::{LONG, job, locks, refused, release};

#[test]
fn many_ttls_share_few_sessions() {
    let server = space();
    let proxy = Proxy::start(server.addr()).unwrap();
    with_many_ttls(&locks(&server.behind(&proxy)), || {
        let connections = proxy.traffic().len();
        assert!(connections <= 7, "{connections} connections");
    });
}

/// The server alone removes only 10,000 empty queues a minute.
#[test]
#[ignore = "slow: cargo xtask prove"]
fn names_used_once_leave_nothing() {
    let server = server();
    use_names_once(&locks(&server.url()), crate::common::many_names(50_000) as usize);
    let left = all_nodes(&server) - EMPTY;
    println!("{left} nodes are left at once");
    assert!(left <= 1100, "{left} nodes are left");
    eventually("the server has removed the rest", || all_nodes(&server) == EMPTY);
}

#[test]
#[ignore = "slow: cargo xtask prove"]
fn caller_waits_for_free_connection() {
    let server = Server::start_with("maxClientCnxns=2").unwrap();
    let others = use_both_connections(&server);
    let waiting = job(&server.url(), LONG).request(Deadline::after(LONG));
    let impatient =
        job(&server.url(), LONG).lock_until(Deadline::after(Duration::from_secs(5))).optional();
    refused(impatient, ErrorKind::Unavailable, "maxClientCnxns");
    drop(others);
    release(block_on(waiting).unwrap());
}

#[test]
#[ignore = "slow: cargo xtask prove"]
fn slow_refusal_of_connection_is_recognised() {
    let server = Server::start_with("maxClientCnxns=2").unwrap();
    let proxy = Proxy::with_delay(server.addr(), Duration::from_millis(350)).unwrap();
    let _others = use_both_connections(&server);
    let url = format!("zk://{}", proxy.addr());
    let impatient = job(&url, LONG).lock_until(Deadline::after(Duration::from_secs(5))).optional();
    refused(impatient, ErrorKind::Unavailable, "maxClientCnxns");
}

fn use_both_connections(server: &Server) -> [Locks; 2] {
    let connect = || {
        let client = locks(&server.url());
        client.inspect("job").unwrap();
        client
    };
    [connect(), connect()]
}
