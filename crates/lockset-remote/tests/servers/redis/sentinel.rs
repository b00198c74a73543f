//! Failovers: Redis Sentinel replaces a master by its replica.

use std::net::{SocketAddr, TcpListener};
use std::time::Duration;

use lockset_api::{Deadline, End, ErrorKind, Loss, Optional, block_on};
use lockset_remote::{Locks, redis::Redis};
use testbed::{ClosedPort, Proxy, Redis as Server, RedisSentinel, eventually};

use super::{figure, server};
use crate::common::loss_of;
use crate::failovers::survives;
use crate::server::{
    LONG, drain, granted, held_and_waiting, job, refused, release, release_all, soon, until_waiting,
};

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
    assert_eq!(loss_of(held.release()), Loss::Revoked);
    release(next);
}

/// After `SENTINEL FAILOVER`, the old master runs on as a master, and for up to a second the sentinel
/// still names it.
#[test]
fn planned_failover_makes_no_second_holder() {
    let servers = servers();
    no_second_holder(&servers, servers.addr());
}

/// Only the sentinel that leads a failover knows of it before the promotion.
#[test]
#[ignore = "slow: cargo xtask prove"]
fn unlisted_sentinel_may_lead_failover() {
    let mut servers = servers();
    let leader = servers.add_sentinel().unwrap();
    no_second_holder(&servers, leader);
}

#[test]
#[ignore = "slow: cargo xtask prove"]
fn lease_and_waiter_survive_planned_failover() {
    let servers = servers();
    let [old, new] = servers.servers();
    new.wait_following(old).unwrap();
    let ttl = Duration::from_secs(4);
    let lock = |locks: Locks| locks.mutex("job").unwrap().with_ttl(ttl).unwrap();
    let held = lock(locks(&servers)).lock().unwrap();
    let waiting = lock(locks(&servers)).request(Deadline::NEVER);
    until_copied(new, 1);
    servers.promote(servers.addr()).unwrap();
    // Renewals on the old master would let the lease expire on the new one.
    assert_eq!(held.lost().wait(Deadline::after(ttl * 5 / 4)), None);
    assert!(job(&new.url(), LONG).try_lock().optional().unwrap().is_none(), "a second holder");
    assert_eq!(old.command(&["PUBSUB", "CHANNELS", "lockset:*"]).unwrap(), "*0\r\n");
    drain(held, [waiting]);
}

/// Nothing wakes this waiter: its lock's lease is long, and the old master stays connected.
#[test]
#[ignore = "slow: cargo xtask prove"]
fn idle_waiter_leaves_old_master() {
    let servers = servers();
    let [old, new] = servers.servers();
    new.wait_following(old).unwrap();
    let (_held, _waiting) = held_and_waiting(&old.url(), &locks(&servers).mutex("job").unwrap());
    servers.promote(servers.addr()).unwrap();
    let early = Deadline::after(Duration::from_secs(6));
    eventually("the waiter listens on the new master", || {
        new.command(&["PUBSUB", "NUMSUB", "lockset:push:all"]).unwrap().ends_with(":1\r\n")
    });
    assert!(!early.has_passed(), "the waiter stayed until its next regular attempt");
}

/// A master that comes back believes that it is still the master.
#[test]
#[ignore = "slow: cargo xtask prove"]
fn paused_master_grants_nothing_after_its_return() {
    let servers = servers();
    let [old, new] = servers.servers();
    new.wait_following(old).unwrap();
    let [idle, busy] = [(); 2].map(|()| locks(&servers));
    let held =
        busy.mutex("held").unwrap().with_ttl(Duration::from_secs(9)).unwrap().lock().unwrap();
    release(idle.mutex("warm").unwrap().lock().unwrap());
    new.wait_following(old).unwrap();
    old.pause().unwrap();
    let during = busy.mutex("job").unwrap().request(soon());
    servers.wait_named(1).unwrap();
    let during = block_on(during).unwrap();
    old.resume().unwrap();
    assert!(idle.mutex("job").unwrap().try_lock().optional().unwrap().is_none(), "a second holder");
    held.renew().unwrap();
    release(held);
    release(during);
}

/// The sentinels name a dead master for seconds before they replace it.
#[test]
#[ignore = "slow: cargo xtask prove"]
fn first_attempt_outlasts_failover() {
    let mut servers = servers();
    servers.servers_mut()[0].kill().unwrap();
    release(locks(&servers).mutex("job").unwrap().lock_until(soon()).unwrap());
}

/// Most of the failovers are planned. In the others, the master is killed, or hangs and comes back.
#[test]
#[ignore = "slow: cargo xtask prove"]
fn workers_survive_ten_failovers() {
    let mut servers = servers();
    let url = format!("redis+sentinel://{}/{}", servers.addr(), servers.master_name());
    survives(&url, Duration::from_secs(3), 10, |round| {
        // The server that is promoted.
        let next = (round + 1) % 2;
        let old = &servers.servers()[1 - next];
        servers.servers()[next].wait_following(old).unwrap();
        match round {
            0 | 1 => {
                old.pause().unwrap();
                servers.wait_named(next).unwrap();
                old.resume().unwrap();
            }
            2 => {
                servers.fail_over().unwrap();
                return servers.rejoin().unwrap();
            }
            _ => {
                servers.promote(servers.addr()).unwrap();
                servers.wait_named(next).unwrap();
            }
        }
        // The sentinel would do this after ten seconds.
        old.follow(&servers.servers()[next]).unwrap();
    });
}

/// The client and the master are cut off from the sentinels, which may fail over.
#[test]
fn without_sentinels_replicas_confirm_master() {
    let servers = servers();
    let [old, new] = servers.servers();
    new.wait_following(old).unwrap();
    let proxy = Proxy::start(servers.addr()).unwrap();
    let url = format!("redis+sentinel://{}/{}", proxy.addr(), servers.master_name());
    let held = job(&url, LONG).lock().unwrap();
    proxy.sever();
    eventually("the replica confirms a renewal", || {
        let is_renewed = held.renew().is_ok();
        is_renewed && old.command(&["INFO", "commandstats"]).unwrap().contains("cmdstat_wait")
    });
    new.command(&["REPLICAOF", "NO", "ONE"]).unwrap();
    let error = held.renew().unwrap_err();
    assert!(error.to_string().contains("may be deposed"), "{error}");
    refused(held.renew(), ErrorKind::Unavailable, "may be deposed");
}

#[test]
fn sentinel_without_master_is_unavailable() {
    let servers = servers();
    servers.command(&["SENTINEL", "REMOVE", servers.master_name()]).unwrap();
    refused(
        locks(&servers).mutex("job").unwrap().try_lock().optional(),
        ErrorKind::Unavailable,
        "yet",
    );
}

#[test]
fn address_of_master_is_the_only_needed_permission() {
    let servers = servers();
    let rules = ["on", ">hunter2", "+sentinel|get-master-addr-by-name"];
    servers.command(&[&["ACL", "SETUSER", "me"], &rules[..]].concat()).unwrap();
    let url = format!("redis://me:hunter2@{}", servers.addr());
    let locks = Locks::new(Redis::sentinel(&[url], servers.master_name()).unwrap());
    crate::server::use_every_operation(&locks);
}

#[test]
fn store_keeps_one_connection_to_sentinel() {
    let servers = servers();
    let proxy = Proxy::start(servers.addr()).unwrap();
    let locks = locks_at(&[proxy.addr()], servers.master_name());
    let lock = |n| locks.mutex(&format!("job/{n}")).unwrap().with_ttl(LONG).unwrap();
    let requests: Vec<_> = (0..300).map(|n| lock(n).request(soon())).collect();
    release_all(requests.into_iter().map(granted).collect());
    assert_eq!(proxy.traffic().len(), 1);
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
    let error = lock.try_lock().optional().unwrap_err();
    assert!(error.to_string().contains("replicas"), "{error}");
    need_replicas("0");
    // The release lets the waiter have the lock.
    drop(held);
    let next = block_on(waiting).unwrap();
    // A message to the waiter is not enough: the server must also list the waiter as the holder.
    assert_eq!(locks.inspect("job").unwrap().holders.len(), 1);
    release(next);
}

#[test]
fn unreachable_sentinels_are_skipped() {
    let servers = servers();
    let closed = ClosedPort::take().unwrap();
    let down = closed.addr().unwrap();
    let name = servers.master_name();
    let kind = |locks: Locks| locks.mutex("job").unwrap().lock().unwrap_err().kind();
    let some = locks_at(&[down, servers.addr()], name);
    release(some.mutex("job").unwrap().lock().unwrap());
    // This listener accepts connections, but never answers.
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let silent = listener.local_addr().unwrap();
    let some = locks_at(&[silent, servers.addr()], name).mutex("job").unwrap();
    // The TTL limits the whole attempt, so the client must soon stop waiting for the silent
    // sentinel.
    let some = some.with_ttl(Duration::from_secs(5)).unwrap();
    release(some.lock().unwrap());
    assert_eq!(kind(locks_at(&[down], name)), ErrorKind::Unavailable);
    assert_eq!(kind(locks_at(&[servers.addr()], "unheard-of")), ErrorKind::Denied);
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
    let sentinels = [stale.addr(), servers.addr(), servers.addr()];
    for _ in 0..20 {
        // Each client discovers the master again.
        let locks = locks_at(&sentinels, servers.master_name());
        release(locks.mutex("job").unwrap().lock().unwrap());
    }
    let keys = |of: &RedisSentinel| of.servers()[0].command(&["EXISTS", "lockset:{job}"]).unwrap();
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

/// Lets `leader` fail over, and tries a lock that a client of the new master holds.
fn no_second_holder(servers: &RedisSentinel, leader: SocketAddr) {
    let [old, new] = servers.servers();
    new.wait_following(old).unwrap();
    let lock = locks(servers).mutex("job").unwrap();
    release(lock.lock().unwrap());
    servers.promote(leader).unwrap();
    // No lease was lost, and the test is about the old master.
    new.settle().unwrap();
    let held = job(&new.url(), LONG).lock_until(soon()).unwrap();
    eventually("the failover is over", || match lock.try_lock().optional() {
        Ok(second) => {
            assert!(second.is_none(), "the old master has granted the lock");
            true
        }
        Err(_) => false,
    });
    release(held);
    release(lock.lock_until(soon()).unwrap());
}

fn servers() -> RedisSentinel {
    RedisSentinel::start().unwrap_or_else(|error| panic!("{error}"))
}

/// The master's locks, with connections of their own, as in another process.
fn locks(servers: &RedisSentinel) -> Locks {
    locks_at(&[servers.addr()], servers.master_name())
}

fn locks_at(sentinels: &[SocketAddr], master: &str) -> Locks {
    let hosts: Vec<_> = sentinels.iter().map(ToString::to_string).collect();
    Locks::new(Redis::new(&format!("redis+sentinel://{}/{master}", hosts.join(","))).unwrap())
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
