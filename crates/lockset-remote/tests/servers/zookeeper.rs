//! Leases kept by ZooKeeper. Each lease is a node in the server's tree, and belongs to a session. A
//! session outlives a broken connection. So the tests also check that a client leaves no node
//! behind.

mod access;
mod budget;
mod costs;
mod failovers;
mod list;
mod queue;

use std::fs;
use std::ops::Deref;
use std::thread;
use std::time::Duration;

use lockset_api::{Deadline, End, ErrorKind, Loss, Optional, block_on};
use lockset_remote::Renewal;
use testbed::{Direction, Proxy, ZooKeeper as Server, ZooKeeperCluster, eventually};
use zookeeper_client::{Acls, Client, CreateMode};

use crate::common::loss_of;
use crate::server::{
    BRIEF, LONG, Server as _, brief, drain, hand_over, held_and_waiting, job, locks, named,
    refused, release, runtime, unique, until_some, until_waiting,
};

/// The connection breaks, but not the session: the holder keeps the lock, and the waiter keeps its
/// place.
#[test]
fn reconnection_costs_no_lease_and_no_place() {
    let server = server();
    let proxy = Proxy::start(server.addr()).unwrap();
    let lock = job(&server.behind(&proxy), LONG);
    let first = lock.lock().unwrap();
    let second = lock.request(Deadline::NEVER);
    eventually("the second is queued", || watches(&server) > 0);
    let third = job(&server.url(), LONG).request(Deadline::NEVER);
    eventually("the third is queued", || watches(&server) > 1);
    proxy.cut();
    first.renew().unwrap();
    let second = hand_over(first, second);
    assert_eq!(nodes(&server), 2, "a waiter has left the queue, or is in it twice");
    drain(second, [third]);
}

/// When a session ends, every lease in it is lost. New attempts use a new session.
#[test]
fn ended_session_is_reported_lost() {
    let server = space();
    let proxy = Proxy::start(server.addr()).unwrap();
    let lock = job(&server.behind(&proxy), BRIEF);
    let lease = brief(&lock);
    proxy.sever();
    assert_eq!(lease.lost().wait(Deadline::after(LONG)), Some(End::Lost(Loss::Expired)));
    eventually("the server has ended the session", || nodes(&server) == 0);
    let next = job(&server.url(), LONG).lock().unwrap();
    proxy.heal();
    assert_eq!(loss_of(lease.release()), Loss::Expired);
    release(next);
    release(brief(&lock));
}

/// The server has lost its data, and with it all sessions. A holder learns of that without a
/// renewal.
#[test]
fn holder_is_told_of_ended_session() {
    let mut server = Server::own();
    let lease = job(&server.url(), LONG).with_renewal(Renewal::Never).lock().unwrap();
    server.kill().unwrap();
    fs::remove_dir_all(server.dir().join("data/version-2")).unwrap();
    server.restart().unwrap();
    runtime().block_on(async {
        // The server refuses a client that has seen more transactions than the server itself knows.
        // So add transactions, to let the holder reconnect.
        let client = Client::connect(&server.addr().to_string()).await.unwrap();
        let options = CreateMode::PersistentSequential.with_acls(Acls::anyone_all());
        for _ in 0..20 {
            client.create("/n", b"", &options).await.unwrap();
        }
    });
    assert_eq!(lease.lost().wait(Deadline::NEVER), Some(End::Lost(Loss::Revoked)));
}

/// A user removes a waiter's node by hand. Bug to avoid: the waiter would be granted the lock
/// without a node, so other clients could get the lock as well.
#[test]
fn waiter_without_node_queues_again() {
    let server = server();
    let locks = locks(&server.url());
    let (held, waiting) = held_and_waiting(&server.url(), &job(&server.url(), LONG));
    eventually("both nodes are watched, and the holder's also by the waiter", || {
        data_watches(&server) == 3
    });
    let waiter = locks.inspect("job").unwrap().waiters[0].id.to_string();
    let line = format!("{}/lockset/job", server.chroot);
    administer(&server, async |client| {
        let nodes = client.list_children(&line).await.unwrap();
        let node = nodes.iter().find(|node| node.starts_with(&waiter)).unwrap();
        client.delete(&format!("{line}/{node}"), None).await.unwrap();
    });
    drain(held, [waiting]);
}

/// The connection breaks before an attempt is answered, or a router has forgotten the connection.
/// In both cases, `lock` does not fail, but repeats the attempt on a new connection.
#[test]
fn attempt_survives_lost_connection() {
    let server = space();
    let proxy = Proxy::start(server.addr()).unwrap();
    let lock = job(&server.behind(&proxy), LONG);
    release(lock.lock().unwrap());
    proxy.cut_once_after(0, Direction::Replies);
    release(lock.lock().unwrap());
    assert!(!proxy.is_cut_pending());
    proxy.silence();
    release(lock.lock().unwrap());
    assert_eq!(nodes(&server), 0);
}

/// A lease that is not renewed expires, although its process still runs and keeps the session
/// alive.
#[test]
fn unrenewed_lease_ends_before_session() {
    let server = space();
    let lock = job(&server.url(), BRIEF).with_renewal(Renewal::Never);
    let lease = brief(&lock);
    assert_eq!(lease.lost().wait(Deadline::NEVER), Some(End::Lost(Loss::Expired)));
    eventually("its node is removed", || nodes(&server) == 0);
    assert_eq!(loss_of(lease.release()), Loss::Expired);
}

/// The server removes an empty queue after a while, and so loses the counter that numbers the
/// queue's nodes. Even so, each grant must have a higher fence than the last.
#[test]
#[ignore = "slow: cargo xtask prove"]
fn fences_rise_after_queue_is_removed() {
    let server = server();
    let lock = job(&server.url(), LONG);
    let mut before = None;
    for _ in 0..2 {
        for _ in 0..3 {
            let lease = lock.lock().unwrap();
            assert!(before.is_none_or(|before| before < lease.fence()), "a fence fell");
            before = Some(lease.fence());
            release(lease);
        }
        eventually("the queue is removed", || all_nodes(&server) == EMPTY);
    }
}

#[test]
fn similar_names_are_separate_locks() {
    let server = server();
    let locks = locks(&format!("{}/apps/billing", server.url()));
    let names =
        ["a/b", "a%2Fb", "a", ".", "..", ".a", "a b", "Größe", "zookeeper", &"x/".repeat(200)];
    let leases = names.map(|name| locks.mutex(name).unwrap().lock().unwrap());
    for (name, lease) in names.iter().zip(&leases) {
        let status = locks.inspect(name).unwrap();
        assert_eq!(status.holders.len(), 1, "{name}");
        assert_eq!(status.fence, Some(lease.fence()), "{name}");
        assert!(status.holders[0].holder.contains("(pid "), "{status:?}");
    }
    drop(leases);
    eventually("the queues and the nodes above them are removed", || all_nodes(&server) == EMPTY);
}

/// Bug to avoid (Curator #1121 and #1018): a client would mistake a leftover node of its earlier
/// session for a node of its new session. The client would believe that it holds the lock, although
/// the server is about to remove that node.
#[test]
#[ignore = "slow: cargo xtask prove"]
fn node_of_earlier_session_does_not_count() {
    let server = server();
    let (lock, other) = (job(&server.url(), BRIEF), job(&server.url(), LONG));
    let clock = named(&server.url(), "clock", LONG).lock().unwrap();
    let mut before = clock.fence();
    for round in 0..4 {
        let lease = brief(&lock);
        assert!(lease.fence() > before, "a fence was granted twice");
        // A paused server ends no sessions, so the client notices the expiry first.
        server.pause().unwrap();
        assert_eq!(lease.lost().wait(Deadline::NEVER), Some(End::Lost(Loss::Expired)));
        let later = Duration::from_millis(300 * round);
        assert_eq!(clock.lost().wait(Deadline::after(later)), None);
        server.resume().unwrap();
        let next = until_some("the lock is granted in a new session", || {
            lock.lock_until(Deadline::after(LONG / 6)).optional().ok().flatten()
        });
        assert!(next.fence() > lease.fence(), "granted by the earlier session's node");
        eventually("the earlier session has no node", || nodes(&server) == 2);
        next.renew().unwrap();
        assert!(other.try_lock().optional().unwrap().is_none(), "granted twice");
        before = next.fence();
        release(next);
    }
}

/// Bug to avoid (Curator #566 and #524): a request creates a node, but the answer is lost. No
/// client would know that the node is its own, and all clients would wait until the node is gone.
#[test]
fn lost_answer_leaves_no_node() {
    let server = server();
    let proxy = Proxy::start(server.addr()).unwrap();
    let far = locks(&server.behind(&proxy));
    // This lease keeps the session alive, so the server does not clean up any node that the client
    // leaves behind.
    let other = far.mutex("other").unwrap().with_ttl(LONG).unwrap().lock().unwrap();
    let held = job(&server.url(), LONG).lock().unwrap();
    server.pause().unwrap();
    let lock = far.mutex("job").unwrap().with_ttl(LONG).unwrap();
    let attempt = lock.lock_until(Deadline::after(Duration::from_millis(300))).optional();
    assert!(!matches!(attempt, Ok(Some(_))), "a paused server answered");
    proxy.sever();
    server.resume().unwrap();
    eventually("the server has made the node", || nodes(&server) == 3);
    proxy.heal();
    eventually("the node is removed", || nodes(&server) == 2);
    release(other);
    release(held);
}

/// The server creates a request's node, and then cannot be reached for a while. Bug to avoid: the
/// attempt would report that nothing was sent, so the node would stay as long as its session lives.
#[test]
#[ignore = "slow: cargo xtask prove"]
fn node_of_failed_attempt_is_removed() {
    let server = space();
    let proxy = Proxy::start(server.addr()).unwrap();
    let client = locks(&server.behind(&proxy));
    let pool = client.semaphore("job", 2).unwrap().with_ttl(LONG).unwrap();
    // This permit keeps the session and the queue in use.
    let first = pool.acquire(1).unwrap();
    proxy.hold_message(0, Direction::Replies);
    thread::scope(|scope| {
        let attempt = scope.spawn(|| pool.try_acquire(1).optional());
        eventually("the server has made the node", || nodes(&server) == 2);
        proxy.sever();
        assert!(attempt.join().unwrap().is_err());
    });
    assert_eq!(nodes(&server), 2);
    proxy.heal();
    eventually("the node is removed", || nodes(&server) == 1);
    release(first);
}

/// Bug to avoid (Curator #1006 and #1193): after a release has failed on a broken connection, the
/// client would forget the node. The node would live as long as its session, so the lock could
/// never be acquired again.
#[test]
fn failed_release_is_repeated() {
    let server = space();
    let proxy = Proxy::start(server.addr()).unwrap();
    let far = locks(&server.behind(&proxy));
    let other = far.mutex("other").unwrap().with_ttl(LONG).unwrap().lock().unwrap();
    let lock = far.mutex("job").unwrap().with_ttl(LONG).unwrap();
    let lease = lock.lock().unwrap();
    // The release is sent, and lost with the connection. New connections break as well.
    proxy.cut_after(0, Direction::Requests);
    proxy.silence();
    let kind = lease.release().unwrap_err().kind();
    assert!(matches!(kind, ErrorKind::Unavailable | ErrorKind::Unknown), "{kind:?}");
    assert_eq!(nodes(&server), 2);
    proxy.heal();
    release(until_some("the lock is free", || {
        // An attempt on a connection that breaks returns an error.
        lock.lock_until(Deadline::after(LONG / 6)).optional().ok().flatten()
    }));
    release(other);
}

/// Bug to avoid (Curator #692): a holder's node is deleted, and the next client is granted the
/// lock. The first holder would learn of its loss only at its next renewal, or when it releases the
/// lock.
#[test]
fn deleted_node_is_reported_lost() {
    let server = space();
    let lease = job(&server.url(), LONG).with_renewal(Renewal::Never).lock().unwrap();
    let line = format!("{}/lockset/job", server.chroot);
    administer(&server, async |client| {
        for node in client.list_children(&line).await.unwrap() {
            client.delete(&format!("{line}/{node}"), None).await.unwrap();
        }
    });
    assert_eq!(lease.lost().wait(Deadline::NEVER), Some(End::Lost(Loss::Revoked)));
    assert_eq!(loss_of(lease.release()), Loss::Revoked);
}

/// Bug to avoid (Curator #1112): a permit whose session has ended would never become free again.
#[test]
fn permit_ends_with_session() {
    let server = space();
    let proxy = Proxy::start(server.addr()).unwrap();
    let pool = |url: &str, ttl| locks(url).semaphore("pool", 2).unwrap().with_ttl(ttl).unwrap();
    let dead = pool(&server.behind(&proxy), BRIEF).acquire(1).unwrap();
    let lives = pool(&server.url(), LONG).acquire(1).unwrap();
    proxy.sever();
    let next = pool(&server.url(), LONG).acquire(1).unwrap();
    assert!(dead.lost().is_lost());
    release(lives);
    release(next);
}

/// With a ticket, a lease can be resumed later, but only by the client that has the lease's
/// session. Bug to avoid: another client that tries to resume the lease would be told that the
/// lease is lost, although the lease is still valid.
#[test]
fn ticket_needs_its_session() {
    let server = space();
    let (ours, other) = (locks(&server.url()), locks(&server.url()));
    let ticket = ours.mutex("job").unwrap().lock().unwrap().into_ticket();
    let told = "only by the `ZooKeeper` value that acquired it";
    refused(other.resume(ticket.clone()), ErrorKind::Denied, told);
    release(ours.resume(ticket.clone()).unwrap());
    for locks in [ours, other] {
        refused(locks.resume(ticket.clone()), ErrorKind::Lost, "");
    }
}

/// An *ensemble* is a cluster of ZooKeeper servers. Here one of its three servers is paused, and
/// later killed. The holder keeps its lease, the lock is not granted twice, and the waiter gets the
/// lock after the release.
#[test]
#[ignore = "slow: cargo xtask prove"]
fn lost_servers_cost_no_lease() {
    let mut cluster = ZooKeeperCluster::own();
    // A client notices a paused server after three seconds, and may try the same server once more.
    // The rest of the TTL must be enough for an election, even on a busy machine.
    let ttl = Duration::from_secs(24);
    let (lock, other) = (job(&cluster.url(), ttl), job(&cluster.url(), ttl));
    let locks = locks(&cluster.url());
    let mut before = None;
    for round in 0..2 {
        // A new session may need a second try while the ensemble is still forming.
        let lease = until_some("the lock is granted", || lock.lock().ok());
        assert!(before.is_none_or(|before| before < lease.fence()), "a fence fell");
        let waiting = other.request(Deadline::NEVER);
        until_waiting(&locks, "job", 1);
        let leader = cluster.leader().unwrap();
        // The first round disturbs the leader, and the second round disturbs another server.
        let hurt = (leader + round) % 3;
        cluster.node(hurt).pause().unwrap();
        eventually("two servers serve", || cluster.leader().is_ok_and(|new| new != hurt));
        eventually("the lease is renewed", || lease.renew().is_ok());
        cluster.node(hurt).resume().unwrap();
        cluster.wait_complete().unwrap();
        cluster.node_mut(hurt).kill().unwrap();
        eventually("two servers serve", || cluster.leader().is_ok());
        eventually("the lease is renewed", || lease.renew().is_ok());
        let second = until_some("another client can ask", || other.try_lock().optional().ok());
        assert!(second.is_none(), "granted twice");
        let next = hand_over(lease, waiting);
        before = Some(next.fence());
        release(next);
        cluster.node_mut(hurt).restart().unwrap();
        cluster.wait_complete().unwrap();
    }
}

/// While servers elect a leader, they close every connection. A client that connects meanwhile
/// tries the servers again, and does not report at once that none can be reached. The client does
/// so even if it has a single address for all servers. This test imitates an election with a single
/// server behind proxies, which close every connection.
#[test]
fn electing_ensemble_is_asked_again() {
    let server = space();
    for addresses in [1, 2] {
        let wires: Vec<_> = (0..addresses).map(|_| Proxy::start(server.addr()).unwrap()).collect();
        wires.iter().for_each(|wire| wire.cut_after(0, Direction::Replies));
        let hosts: Vec<_> = wires.iter().map(|wire| wire.addr().to_string()).collect();
        let url = format!("zk://{}", hosts.join(","));
        let waiting = job(&url, LONG).request(Deadline::after(LONG));
        eventually("all are asked again", || wires.iter().all(|wire| wire.traffic().len() > 1));
        wires.iter().for_each(Proxy::heal);
        match block_on(waiting) {
            Ok(lease) => release(lease),
            // The client retries for almost four seconds. On a busy machine, the proxies may be
            // healed too late.
            Err(error) => assert_eq!(error.kind(), ErrorKind::Unavailable, "{error}"),
        }
    }
}

/// A part of the shared server that no other test uses, or a separate server.
struct Space {
    own: Option<Server>,
    chroot: String,
}

fn space() -> Space {
    // The path has a single level. If the paths of several tests had a common parent node, the
    // first ZooKeeper user to connect would own that node and keep all other users out.
    Space { own: None, chroot: format!("/{}", unique().replace('/', "-")) }
}

/// A separate server, for tests that cause faults or count all data on the server.
fn server() -> Space {
    Space { own: Some(Server::own()), chroot: String::new() }
}

impl Deref for Space {
    type Target = Server;

    fn deref(&self) -> &Server {
        self.own.as_ref().unwrap_or_else(|| Server::shared())
    }
}

impl Space {
    fn url(&self) -> String {
        format!("zk://{}{}", self.addr(), self.chroot)
    }

    fn url_of(&self, user: &str) -> String {
        format!("zk://{user}@{}{}", self.addr(), self.chroot)
    }

    fn behind(&self, proxy: &Proxy) -> String {
        format!("zk://{}{}", proxy.addr(), self.chroot)
    }
}

/// How many watches the waiters have set on nodes ahead of their own. A session has at most one
/// watch for each node.
fn watches(server: &Server) -> usize {
    figure(server, "mntr", "zk_watch_count").saturating_sub(data_watches(server))
}

/// How many watches are on a node itself, not on its children. Each request has such a watch on its
/// own node, and a waiter has a second one on the writer ahead of it.
fn data_watches(server: &Server) -> usize {
    figure(server, "wchs", "Total watches:")
}

/// Sends one of ZooKeeper's four-letter commands, and returns the number that follows `start` in
/// the answer.
fn figure(server: &Server, command: &str, start: &str) -> usize {
    let said = server.ask(command).unwrap();
    let figure = said.lines().find_map(|line| line.strip_prefix(start));
    figure.and_then(|figure| figure.trim().parse().ok()).unwrap()
}

/// How many ephemeral nodes there are: one for each holder and each waiter.
fn nodes(space: &Space) -> usize {
    let node = format!("\t{}/lockset/", space.chroot);
    space.ask("dump").unwrap().lines().filter(|line| line.starts_with(&node)).count()
}

/// Runs `work` with a plain ZooKeeper client, as an administrator would.
fn administer(space: &Space, work: impl AsyncFnOnce(Client)) {
    runtime().block_on(async {
        let client = Client::connect(&space.addr().to_string()).await.unwrap();
        work(client).await;
    });
}

/// The result of `all_nodes` on a server without locks: the server's own three nodes, and the root,
/// which the server counts twice.
const EMPTY: usize = 5;

/// How many nodes there are, of any kind.
fn all_nodes(server: &Server) -> usize {
    figure(server, "srvr", "Node count: ")
}
