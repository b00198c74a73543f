//! Failovers: Redis Sentinel replaces a master by its replica.

use std::net::TcpListener;
use std::time::Duration;

use lockset_api::{Deadline, End, ErrorKind, Loss, Released, block_on};
use lockset_remote::{Locks, redis::Redis};
use testbed::{ClosedPort, Redis as Server, RedisSentinel, eventually};

use super::{figure, server};
use crate::server::{LONG, drain, held_and_waiting, job, refused, release, until_waiting};

#[test]
fn lease_and_waiter_survive_failover() {
    let mut servers = servers();
    let (holder, waiter) = (locks(&servers), locks(&servers));
    let lock = |of: &Locks| of.mutex("job").unwrap().with_ttl(LONG).unwrap();
    let held = lock(&holder).lock().unwrap();
    let waiting = lock(&waiter).request(Deadline::NEVER);
    until_copied(&servers.servers()[1], 1);
    servers.fail_over().unwrap();
    eventually("the lease is renewed", || held.renew().is_ok());
    assert!(!held.lost().is_lost());
    until_waiting(&holder, "job", 1);
    drain(held, [waiting]);
}

/// A failover loses the writes that the master has not replicated. If these writes include a grant,
/// the holder is told that it has lost the lease, and the next holder gets a higher fence.
#[test]
fn unreplicated_grant_is_reported_lost() {
    let mut servers = servers();
    let (holder, other) = (locks(&servers), locks(&servers));
    let lock = holder.mutex("job").unwrap().with_ttl(Duration::from_secs(24)).unwrap();
    let held = lock.lock().unwrap();
    until_copied(&servers.servers()[1], 0);
    servers.fail_over().unwrap();
    // Deletes the lease, as if it had not been replicated.
    assert_eq!(servers.servers()[1].command(&["DEL", "lockset:{job}"]).unwrap(), ":1\r\n");
    let next = other.mutex("job").unwrap().lock().unwrap();
    assert!(next.fence() > held.fence());
    assert_eq!(held.lost().wait(Deadline::after(LONG)), Some(End::Lost(Loss::Revoked)));
    assert_eq!(held.release().unwrap(), Released::AlreadyLost(Loss::Revoked));
    release(next);
}

/// A demoted master still answers, but as a replica. The client must go to the new master.
#[test]
#[ignore = "slow: cargo xtask prove"]
fn client_leaves_demoted_master() {
    let servers = servers();
    let [first, second] = servers.servers();
    let lock = locks(&servers).mutex("job").unwrap();
    let fence = lock.lock().unwrap().fence();
    let mut sentinel = redis::Client::open(servers.url()).unwrap().get_connection().unwrap();
    let mut fail_over = redis::cmd("SENTINEL");
    fail_over.arg("FAILOVER").arg(servers.master_name());
    // A sentinel starts a failover only if it has heard from the replica recently.
    eventually("the sentinel starts a failover", || fail_over.exec(&mut sentinel).is_ok());
    eventually("the other server is the master", || {
        servers.master_addr().is_ok_and(|addr| addr == second.addr())
    });
    let demoted = || first.command(&["ROLE"]).is_ok_and(|role| role.contains("slave"));
    eventually("the old master is a replica", demoted);
    let next = lock.lock().unwrap();
    assert!(next.fence() > fence);
    release(next);
}

/// A stale sentinel or a wrong URL can lead a client to a replica. Here, the client's server
/// becomes a replica.
#[test]
fn replica_is_unavailable() {
    let server = server();
    let held = job(&server.url(), LONG).lock().unwrap();
    let connections = || figure(&server, "stats", "total_connections_received");
    // Makes the server a replica of a master that does not exist.
    let closed = ClosedPort::take().unwrap();
    let port = closed.addr().unwrap().port().to_string();
    for (serves_stale_data, refusal) in [("yes", "ReadOnly"), ("no", "MasterDown")] {
        server.command(&["CONFIG", "SET", "replica-serve-stale-data", serves_stale_data]).unwrap();
        assert_eq!(server.command(&["REPLICAOF", "127.0.0.1", &port]).unwrap(), "+OK\r\n");
        let before = connections();
        refused(held.renew(), ErrorKind::Unavailable, refusal);
        // The retry opens one new connection, and this INFO command opens another.
        assert_eq!(connections() - before, 2, "the client did not open a new connection");
        assert_eq!(server.command(&["REPLICAOF", "NO", "ONE"]).unwrap(), "+OK\r\n");
        held.renew().unwrap();
    }
    release(held);
}

/// A script on the server grants a waiter the lock and then tells the waiter. If the server does
/// not accept writes, the grant fails, and the script must not tell the waiter that it has the
/// lock.
#[test]
fn refused_write_wakes_no_waiter() {
    let servers = servers();
    let [master, _] = servers.servers();
    let locks = Locks::new(Redis::new(&master.url()).unwrap());
    let lock = locks.mutex("job").unwrap().with_ttl(LONG).unwrap();
    let (held, waiting) = held_and_waiting(&master.url(), &lock);
    // Removes the holder, as if its lease had expired. The lock is then free, but has a waiter.
    let status = locks.inspect("job").unwrap();
    let id = status.holders[0].id.to_string();
    assert_eq!(master.command(&["HDEL", "lockset:{job}", &id]).unwrap(), ":1\r\n");
    let need_replicas = |count| {
        let set = master.command(&["CONFIG", "SET", "min-replicas-to-write", count]);
        assert_eq!(set.unwrap(), "+OK\r\n");
    };
    need_replicas("5");
    let error = lock.try_lock().unwrap_err();
    assert!(error.to_string().contains("replicas"), "{error}");
    need_replicas("0");
    // The release lets the waiter have the lock.
    drop(held);
    let next = block_on(waiting).unwrap().unwrap();
    // A message to the waiter is not enough: the server must also list the waiter as the holder.
    assert_eq!(locks.inspect("job").unwrap().holders.len(), 1);
    release(next);
}

#[test]
fn unreachable_sentinels_are_skipped() {
    let servers = servers();
    let closed = ClosedPort::take().unwrap();
    let down = format!("redis://{}", closed.addr().unwrap());
    let name = servers.master_name();
    let redis = |urls: &[String], name: &str| Locks::new(Redis::sentinel(urls, name).unwrap());
    let kind = |locks: Locks| locks.mutex("job").unwrap().lock().unwrap_err().kind();
    let some = redis(&[down.clone(), servers.url()], name);
    release(some.mutex("job").unwrap().lock().unwrap());
    // This listener accepts connections, but never answers.
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let silent = format!("redis://{}", listener.local_addr().unwrap());
    let some = redis(&[silent, servers.url()], name).mutex("job").unwrap();
    // The TTL limits the whole attempt, so the client must soon stop waiting for the silent
    // sentinel.
    let some = some.with_ttl(Duration::from_secs(5)).unwrap();
    release(some.lock().unwrap());
    assert_eq!(kind(redis(&[down], name)), ErrorKind::Unavailable);
    assert_eq!(kind(redis(&[servers.url()], "unheard-of")), ErrorKind::Denied);
    let none: [&str; 0] = [];
    assert_eq!(Redis::sentinel(&none, name).unwrap_err().kind(), ErrorKind::Config);
}

#[test]
fn sentinels_may_have_their_own_password() {
    let servers = servers();
    let mut sentinel = redis::Client::open(servers.url()).unwrap().get_connection().unwrap();
    let mut protect = redis::cmd("ACL");
    protect.arg(&["SETUSER", "default", "resetpass", ">hunter2"]).exec(&mut sentinel).unwrap();
    let url = format!("redis+sentinel://{}/{}", servers.addr(), servers.master_name());
    let lock = |url: &str| Locks::new(Redis::new(url).unwrap()).mutex("job").unwrap();
    for parameter in ["", "?sentinel_password=hunter"] {
        let lock = lock(&format!("{url}{parameter}"));
        refused(lock.lock(), ErrorKind::Denied, "?sentinel_password=PASSWORD");
    }
    release(lock(&format!("{url}?sentinel_password=hunter2")).lock().unwrap());
}

/// One of three sentinels reports the wrong master, like a sentinel that was cut off before the
/// others chose a new master.
#[test]
fn majority_of_sentinels_decides() {
    let [servers, stale] = [servers(), servers()];
    let urls = [stale.url(), servers.url(), servers.url()];
    for _ in 0..20 {
        // Each client discovers the master again.
        let locks = Locks::new(Redis::sentinel(&urls, servers.master_name()).unwrap());
        release(locks.mutex("job").unwrap().lock().unwrap());
    }
    let keys = |of: &RedisSentinel| of.servers()[0].command(&["DBSIZE"]).unwrap();
    assert_eq!([keys(&servers), keys(&stale)], [":1\r\n", ":0\r\n"]);
}

/// The user in the URL logs in to the master only. The sentinels do not know that user.
#[test]
fn credentials_are_for_master() {
    let servers = servers();
    let [master, _] = servers.servers();
    master.add_user("me", "secret", &["~*", "&*", "+@all"]).unwrap();
    master.command(&["ACL", "SETUSER", "default", "off"]).ok();
    let url = format!("redis+sentinel://me:secret@{}/{}/0", servers.addr(), servers.master_name());
    release(job(&url, LONG).lock().unwrap());
}

fn servers() -> RedisSentinel {
    RedisSentinel::start().unwrap_or_else(|error| panic!("{error}"))
}

/// The master's locks, with connections of their own, as in another process.
fn locks(servers: &RedisSentinel) -> Locks {
    Locks::new(Redis::sentinel(&[servers.url()], servers.master_name()).unwrap())
}

/// Waits until the replica has a holder and this many waiters.
fn until_copied(replica: &Server, waiters: usize) {
    eventually("the replica has the holder and the waiters", || {
        let reply = replica.command(&["ZCARD", "lockset:{job}:queue"]);
        // The hash has two fields: the holder and the latest fence.
        let holders = replica.command(&["HLEN", "lockset:{job}"]);
        reply.is_ok_and(|reply| reply == format!(":{waiters}\r\n"))
            && holders.is_ok_and(|reply| reply == ":2\r\n")
    });
}
