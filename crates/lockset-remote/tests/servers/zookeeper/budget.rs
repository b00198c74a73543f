//! Tests that the paths of a session's nodes and watches stay within what the client library and
//! the server can handle. The locks have long names, so that few leases reach the limits.

use std::time::Duration;

use lockset_api::{Deadline, ErrorKind};
use lockset_remote::{Locks, RemoteLease, RemoteLock};
use testbed::{Proxy, eventually};

use super::{Space, data_watches, server, watches};
use crate::server::{LONG, drain, granted, locks, refused, release, until_waiting};

/// Bug to avoid: the client library cannot restore more than 128 KiB of watches on a new
/// connection, so all leases of the session would be lost.
#[test]
fn many_leases_survive_reconnection() {
    let server = server();
    let proxy = Proxy::start(server.addr()).unwrap();
    let leases = hold(&locks(&server.behind(&proxy)), 250);
    eventually("all nodes are watched", || data_watches(&server) == leases.len());
    proxy.cut();
    for lease in leases {
        lease.renew().unwrap();
        release(lease);
    }
}

/// Each waiter also watches the node before its own. None of them has to poll.
#[test]
fn many_waiters_survive_reconnection() {
    let server = server();
    let proxy = Proxy::start(server.addr()).unwrap();
    let far = locks(&server.behind(&proxy));
    let leases = hold(&locks(&server.url()), 100);
    let waiting: Vec<_> = (0..100).map(|n| mutex(&far, n).request(Deadline::NEVER)).collect();
    eventually("all waiters watch", || data_watches(&server) == 300);
    let own = mutex(&far, 100).lock().unwrap();
    proxy.cut();
    own.renew().unwrap();
    for (lease, waiting) in leases.into_iter().zip(waiting) {
        drain(lease, [waiting]);
    }
}

/// The first writer watches all readers ahead of it, unless they are too many.
#[test]
fn writer_behind_many_readers_polls() {
    let server = server();
    let proxy = Proxy::start(server.addr()).unwrap();
    let near = locks(&server.url());
    let far = locks(&server.behind(&proxy));
    let rwlock = |locks: &Locks| locks.rw_lock(&name(0)).unwrap().with_ttl(LONG).unwrap();
    let readers: Vec<_> = (0..120).map(|_| rwlock(&near).read().unwrap()).collect();
    let own = mutex(&far, 1).lock().unwrap();
    let writer = mutex(&far, 0).request(Deadline::NEVER);
    until_waiting(&near, &name(0), 1);
    assert_eq!(own.lost().wait(Deadline::after(Duration::from_secs(1))), None);
    assert_eq!(watches(&server), 0);
    proxy.cut();
    own.renew().unwrap();
    readers.into_iter().for_each(release);
    release(granted(writer));
}

/// Bug to avoid (ZOOKEEPER-4306): the transaction that ends a session lists all its nodes. A server
/// cannot read a transaction of more than 1 MB from its log, and so would not start again.
#[test]
#[ignore = "slow: cargo xtask prove"]
fn server_restarts_after_many_leases_have_ended() {
    let mut server = server();
    let proxy = Proxy::start(server.addr()).unwrap();
    let far = locks(&server.behind(&proxy));
    // The paths have over 2 MB in all, because a server may allow twice its limit.
    let brief = |n| mutex(&far, n).with_ttl(Duration::from_secs(12)).unwrap().lock().unwrap();
    let leases: Vec<_> = (0..1500).map(brief).collect();
    proxy.sever();
    eventually("the sessions have ended", || ephemerals(&server) == 0);
    server.own.as_mut().unwrap().restart().unwrap();
    release(mutex(&locks(&server.url()), 0).lock().unwrap());
    drop(leases);
}

#[test]
#[ignore = "slow: cargo xtask prove"]
fn request_beyond_last_session_is_refused() {
    let server = server();
    let locks = locks(&server.url());
    let mut leases = Vec::new();
    let refusal = (0..2200).find_map(|n| mutex(&locks, n).lock().map(|new| leases.push(new)).err());
    let said = refused(refusal.map_or(Ok(()), Err), ErrorKind::Denied, "32 sessions");
    assert!(said.contains("100 KiB"), "{said}");
    // Only open connections count: a store probes a server that is slow to confirm a session, and
    // replaces a silent connection. The server also counts the connection of this question.
    let open = || super::figure(&server, "mntr", "zk_num_alive_connections") - 1;
    eventually("the store has 32 connections", || open() == 32);
    assert!(leases.len() > 1900, "only {} leases", leases.len());
    assert_eq!(locks.inspect(&name(0)).unwrap().holders.len(), 1);
    release(leases.swap_remove(0));
    release(mutex(&locks, 0).lock().unwrap());
    leases.into_iter().for_each(release);
}

/// Returns a name that takes about 1,500 bytes in a path.
fn name(n: usize) -> String {
    format!("{n:04}{}", "%".repeat(500))
}

fn mutex(locks: &Locks, n: usize) -> RemoteLock {
    locks.mutex(&name(n)).unwrap().with_ttl(LONG).unwrap()
}

fn hold(locks: &Locks, count: usize) -> Vec<RemoteLease> {
    (0..count).map(|n| mutex(locks, n).lock().unwrap()).collect()
}

fn ephemerals(server: &Space) -> usize {
    super::figure(server, "mntr", "zk_ephemerals_count")
}
