//! Tests with a cluster of three real Redis servers, called nodes. In these tests, a server dies or
//! is paused, or a slot (a part of the keys) moves to another server.

use std::net::TcpListener;
use std::time::Duration;

use lockset_api::{Deadline, ErrorKind, Optional, block_on};
use lockset_remote::{Acquire, Locks, RemoteLease, redis::Redis};
use testbed::{RedisCluster, eventually};

use crate::common::queue::in_line;
use crate::failovers::survives;
use crate::server::{HOUR, LONG, Server as _, drain, refused, release, soon};

/// Without a notification, a waiter tries again after ten seconds, or earlier if the holder's lease
/// could have expired. So if that lease is long, a waiter that gets the lock within this time was
/// notified.
const SOON: Duration = Duration::from_secs(8);

#[test]
fn waiters_are_woken_on_every_node() {
    let cluster = RedisCluster::own();
    let (holders, waiters) = (locks(&cluster), locks(&cluster));
    for node in 0..3 {
        let name = name_on(&cluster, node);
        let held = holders.mutex(&name).unwrap().with_ttl(LONG).unwrap().lock().unwrap();
        let lock = waiters.mutex(&name).unwrap();
        let waiting = in_line(&holders, &name, 0, || lock.request(Deadline::NEVER));
        notified(held, waiting);
    }
}

/// Redis chooses the node of a lock by a hash of the lock's name. The client finds the same node,
/// even if a brace in the name makes Redis hash only a part of the name.
#[test]
fn names_with_braces_need_no_redirect() {
    let cluster = RedisCluster::own();
    let locks = locks(&cluster);
    for name in ["plain", "{a}", "{a}/1", "a{b}c", "{", "{{", "{}", "{}{x}", "a}b", "ü{ß}"] {
        release(locks.mutex(name).unwrap().lock().unwrap());
    }
    assert_eq!(refusals(&cluster, "MOVED"), 0);
    assert_eq!(refusals(&cluster, "CROSSSLOT"), 0);
}

#[test]
fn several_names_need_one_slot() {
    let cluster = RedisCluster::own();
    let locks = locks(&cluster);
    for names in [["a", "b"], ["{orders}/1", "{users}/1"], ["x{orders}", "y{orders}"]] {
        // The error gives an example of a valid name.
        refused(locks.mutex_of_all(&names), ErrorKind::InvalidName, "{orders}/1");
    }
    let both = locks.mutex_of_all(&["{orders}/1", "{orders}/2"]).unwrap();
    let held = locks.mutex("{orders}/2").unwrap().lock().unwrap();
    assert!(both.try_lock().optional().unwrap().is_none());
    let waiting = in_line(&locks, "{orders}/1", 0, || both.request(Deadline::NEVER));
    notified(held, waiting);
}

#[test]
fn dead_node_leaves_others_working() {
    let mut cluster = RedisCluster::own();
    // By default, the cluster refuses everything while any slot is unavailable.
    everywhere(&cluster, &["CONFIG", "SET", "cluster-require-full-coverage", "no"]);
    let locks = locks(&cluster);
    let [alive, dead] = [0, 1].map(|node| name_on(&cluster, node));
    let lock = locks.mutex(&alive).unwrap();
    // A lease with this TTL expires within `SOON`, unless it is renewed.
    let short = lock.clone().with_ttl(Duration::from_secs(6)).unwrap();
    let held = short.lock().unwrap();
    let gone = locks.mutex(&dead).unwrap().lock().unwrap();
    cluster.node_mut(1).kill().unwrap();
    let lock_there = locks.mutex(&dead).unwrap();
    // A request on the old connection may fail with an unknown outcome at first.
    eventually("the node is known to be dead", || {
        lock_there.try_lock().optional().unwrap_err().kind() == ErrorKind::Unavailable
    });
    refused(lock_there.try_lock().optional(), ErrorKind::Unavailable, "Connection refused");
    assert_eq!(held.lost().wait(Deadline::after(SOON)), None);
    release(held);
    // This lease outlasts `SOON`, so only a notification can wake the waiter in time.
    let held = lock.lock().unwrap();
    let waiting = in_line(&locks, &alive, 0, || lock.request(Deadline::NEVER));
    notified(held, waiting);
    // A new client works as well, although the dead node cannot tell it about the cluster.
    release(self::locks(&cluster).mutex(&alive).unwrap().lock().unwrap());

    cluster.node_mut(1).restart().unwrap();
    cluster.wait_complete().unwrap();
    let next = locks.mutex(&dead).unwrap().lock_until(Deadline::after(LONG)).unwrap();
    assert!(next.fence() > gone.fence());
    release(next);
}

#[test]
fn down_cluster_is_unavailable() {
    let mut cluster = RedisCluster::own();
    let locks = locks(&cluster);
    let lock = locks.mutex(&name_on(&cluster, 0)).unwrap();
    release(lock.lock().unwrap());
    cluster.node_mut(1).kill().unwrap();
    eventually("the others notice", || {
        let info = cluster.node(0).command(&["CLUSTER", "INFO"]);
        info.is_ok_and(|info| info.contains("cluster_state:fail"))
    });
    refused(lock.try_lock().optional(), ErrorKind::Unavailable, "ClusterDown");
}

#[test]
#[ignore = "slow: cargo xtask prove"]
fn paused_node_leaves_others_working() {
    let cluster = RedisCluster::own();
    everywhere(&cluster, &["CONFIG", "SET", "cluster-require-full-coverage", "no"]);
    let locks = locks(&cluster);
    let [alive, stuck] = [0, 1]
        .map(|node| locks.mutex(&name_on(&cluster, node)).unwrap().with_ttl(LONG / 6).unwrap());
    let held = alive.lock().unwrap();
    // Without a connection, nothing would be sent, and the outcome would be known.
    release(stuck.lock().unwrap());
    cluster.node(1).pause().unwrap();
    let short = Duration::from_secs(3);
    let brief = stuck.clone().with_ttl(short).unwrap();
    refused(brief.try_lock().optional(), ErrorKind::Unknown, "did not answer");
    // Before the next call, the client asks all nodes again where the slots are. The paused node
    // must not delay that.
    for _ in 0..3 {
        let name = name_on(&cluster, 2);
        release(locks.mutex(&name).unwrap().with_ttl(short).unwrap().lock().unwrap());
    }
    assert_eq!(held.lost().wait(Deadline::after(LONG / 5)), None);
    release(held);
    cluster.node(1).resume().unwrap();
    cluster.wait_complete().unwrap();
    release(stuck.lock_until(Deadline::after(LONG)).unwrap());
}

#[test]
fn slots_of_dead_node_are_found() {
    moved_lock_is_found(|node| node.kill().unwrap());
}

/// A paused node does not even refuse connections. So the client has to ask the other nodes where the
/// slot is while its call is unanswered.
#[test]
fn slots_of_paused_node_are_found() {
    moved_lock_is_found(|node| node.pause().unwrap());
}

#[test]
fn lease_and_waiters_follow_slot() {
    let cluster = RedisCluster::own();
    let locks = locks(&cluster);
    let lock = locks.mutex("{job}/1").unwrap().with_ttl(LONG).unwrap();
    let other = locks.mutex("{job}/2").unwrap();
    let held = lock.lock().unwrap();
    let waiting = in_line(&locks, "{job}/1", 0, || lock.request(Deadline::NEVER));
    let place = || locks.inspect("{job}/1").unwrap().waiters[0].clone();
    let before = place();
    let moving = Move::begin(&cluster, "{job}/1");
    moving.move_keys();
    // All keys of the lock are on the other node already. Until the move ends, that node answers
    // only after the command `ASKING`.
    held.renew().unwrap();
    // `other` is a lock in the same slot, but has no keys yet. Until the move ends, neither node
    // can serve it.
    refused(other.try_lock().optional(), ErrorKind::Unavailable, "migrated");
    moving.end();
    // The renewal discovers that the slot has moved, which makes the waiter check its place in the
    // queue on the new node.
    let soon = Deadline::after(SOON / 2);
    held.renew().unwrap();
    // The time from the start of the wait until the server would forget the waiter. Each repeated
    // attempt extends this time.
    let kept_until = |party: &lockset_remote::Party| party.since + party.remaining;
    eventually("the waiter has repeated its attempt", || {
        kept_until(&place()) > kept_until(&before)
    });
    assert!(!soon.has_passed(), "the waiter was not told to check its place");
    assert_eq!(place().id, before.id, "the waiter has lost its place");
    let sent_on = refusals(&cluster, "MOVED");
    held.renew().unwrap();
    assert_eq!(refusals(&cluster, "MOVED"), sent_on, "the client still asks the old node");
    notified(held, waiting);
    release(other.lock().unwrap());
}

/// The release empties the queue, whose keys the old node then refuses to read.
#[test]
fn release_serves_the_last_waiter_during_a_move() {
    let cluster = RedisCluster::own();
    let lock = locks(&cluster).mutex("job").unwrap().with_ttl(LONG).unwrap();
    let other = locks(&cluster).mutex("job").unwrap();
    let held = lock.lock().unwrap();
    let waiting = in_line(lock.locks(), "job", 0, || other.request(soon()));
    let moving = Move::begin(&cluster, "job");
    release(held);
    let next = block_on(waiting).unwrap();
    moving.move_keys();
    moving.end();
    release(next);
}

/// The release and the next attempt share a script, or follow each other closely.
#[test]
fn loop_waits_for_the_end_of_a_move() {
    let cluster = RedisCluster::own();
    let ours = locks(&cluster);
    let theirs = locks(&cluster);
    for name in ["a", "b", "c", "d", "e", "f"] {
        let lock = ours.mutex(name).unwrap().with_ttl(LONG).unwrap();
        let other = theirs.mutex(name).unwrap();
        let held = lock.lock_until(soon()).unwrap();
        let waiting = in_line(&ours, name, 0, || other.request(soon()));
        let moving = Move::begin(&cluster, name);
        let refused = refusals(&cluster, "TRYAGAIN") + refusals(&cluster, "ERR");
        drop(held);
        let again = lock.request(soon());
        let next = block_on(waiting).unwrap();
        eventually("the attempt has met the move", || {
            refusals(&cluster, "TRYAGAIN") + refusals(&cluster, "ERR") > refused
        });
        moving.move_keys();
        moving.end();
        release(next);
        release(block_on(again).unwrap());
    }
}

/// A lock without waiters lacks some of its keys, so no node runs its calls during the move.
#[test]
fn try_outlasts_many_refusals_of_a_move() {
    let cluster = RedisCluster::own();
    let lock = locks(&cluster).mutex("job").unwrap().with_ttl(LONG).unwrap();
    release(lock.lock().unwrap());
    let moving = Move::begin(&cluster, "job");
    let trying = lock.request(Deadline::after(Duration::ZERO));
    eventually("the try has been refused often", || refusals(&cluster, "TRYAGAIN") > 20);
    moving.move_keys();
    moving.end();
    release(block_on(trying).unwrap());
}

/// The node that gets the marker of another must not take that for its own restart, and the other
/// one must not take the lack of it for a flush.
#[test]
fn move_of_a_marker_holds_nothing_back() {
    let cluster = RedisCluster::own();
    everywhere(&cluster, &["FLUSHALL"]);
    // On each node, the first request has to wait for the new marker.
    let stores = [locks(&cluster), locks(&cluster)];
    for store in &stores {
        let first = [0, 1, 2].map(|node| store.mutex(&name_on(&cluster, node)).unwrap());
        for request in first.map(|lock| lock.request(soon())) {
            release(block_on(request).unwrap());
        }
    }
    let moving = Move::of_key(&cluster, "lockset:server").start();
    moving.move_keys();
    moving.end();
    // The slots of these names are unused, and so have no copy of a marker.
    for name in (0..20).map(|n| format!("other-{n}")) {
        release(stores[0].mutex(&name).unwrap().with_ttl(HOUR).unwrap().try_lock().unwrap());
    }
}

/// Bug to avoid: two holders after a slot has moved. A node grants a waiter the lock by a message,
/// which reaches the subscribers on every node. But the node counts only its own subscribers. If it
/// finds none, it assumes that the waiter is gone, and grants the lock to the next client. If the
/// node had already sent the message by then, a waiter that is still connected to the slot's old
/// node would hold the lock, too.
#[test]
#[ignore = "slow: cargo xtask prove"]
fn waiter_of_moved_slot_is_skipped() {
    let cluster = RedisCluster::own();
    let [holder, waiter, third] = [(); 3].map(|()| locks(&cluster));
    let held = holder.mutex("job").unwrap().with_ttl(LONG).unwrap().lock().unwrap();
    let lock = waiter.mutex("job").unwrap();
    let waiting = in_line(&holder, "job", 0, || lock.request(Deadline::NEVER));
    let moving = Move::begin(&cluster, "job");
    moving.move_keys();
    moving.end();
    release(held);
    let next = third.mutex("job").unwrap().with_ttl(LONG).unwrap().try_lock().optional().unwrap();
    // A waiter follows its slot within a second. If this one has, the lock is its own.
    let Some(next) = next else { return release(block_on(waiting).unwrap()) };
    let fence = next.fence();
    eventually("the waiter is queued on the new node", || {
        third.inspect("job").unwrap().waiters.len() == 1
    });
    release(next);
    assert!(block_on(waiting).unwrap().fence() > fence, "the lock had two holders");
}

#[test]
#[ignore = "slow: cargo xtask prove"]
fn lease_and_waiter_survive_planned_failover() {
    let cluster = RedisCluster::own();
    let replica = cluster.start_replica(0).unwrap();
    let name = name_on(&cluster, 0);
    let [holder, waiter] = [(); 2].map(|()| locks(&cluster));
    let held = holder.mutex(&name).unwrap().with_ttl(LONG).unwrap().lock().unwrap();
    let lock = waiter.mutex(&name).unwrap();
    let waiting = in_line(&holder, &name, 0, || lock.request(Deadline::NEVER));
    let early = Deadline::after(SOON);
    replica.command(&["CLUSTER", "FAILOVER"]).unwrap();
    eventually("the holder and the waiter listen on the new master", || {
        replica.command(&["PUBSUB", "NUMSUB", "lockset:push:all"]).unwrap().ends_with(":2\r\n")
    });
    assert!(!early.has_passed(), "the waiter stayed until its next regular attempt");
    held.renew().unwrap();
    notified(held, waiting);
}

/// A master that comes back runs the scripts that it has received before it learns of its successor.
#[test]
#[ignore = "slow: cargo xtask prove"]
fn paused_master_grants_nothing_after_its_return() {
    let cluster = RedisCluster::own();
    let replica = cluster.start_replica(0).unwrap();
    let name = name_on(&cluster, 0);
    let early = locks(&cluster).mutex(&name).unwrap().with_ttl(LONG).unwrap();
    release(early.lock().unwrap());
    replica.wait_following(cluster.node(0)).unwrap();
    cluster.node(0).pause().unwrap();
    eventually("the replica is promoted", || replica.is_master());
    // No lease was lost, and the test is about the old master.
    eventually("the replica accepts writes", || replica.settle().is_ok());
    let held = locks(&cluster).mutex(&name).unwrap().with_ttl(LONG).unwrap();
    let held = held.lock_until(soon()).unwrap();
    let late = early.request(Deadline::after(Duration::from_secs(2)));
    // Meanwhile, the late attempt reaches the paused master.
    (0..20).for_each(|_| held.renew().unwrap());
    cluster.node(0).resume().unwrap();
    assert!(block_on(late).is_err(), "a second holder");
    release(held);
}

#[test]
#[ignore = "slow: cargo xtask prove"]
fn first_attempt_outlasts_failover() {
    let mut cluster = RedisCluster::own();
    let _replica = cluster.start_replica(0).unwrap();
    let name = name_on(&cluster, 0);
    cluster.node_mut(0).kill().unwrap();
    release(locks(&cluster).mutex(&name).unwrap().lock_until(soon()).unwrap());
}

/// First the master hangs until its replica takes over. Then `CLUSTER FAILOVER` gives it its slots
/// back.
#[test]
#[ignore = "slow: cargo xtask prove"]
fn workers_survive_failovers() {
    let cluster = RedisCluster::own();
    let node = cluster.node_of(&key("job")).unwrap();
    let master = cluster.node(node);
    let replica = cluster.start_replica(node).unwrap();
    survives(&RedisCluster::url_at(&cluster.addrs()), Duration::from_secs(3), 2, |round| {
        if round == 0 {
            master.pause().unwrap();
            eventually("the replica is promoted", || replica.is_master());
            master.resume().unwrap();
            cluster.wait_replica_known(master).unwrap();
            master.wait_following(&replica).unwrap();
        } else {
            master.command(&["CLUSTER", "FAILOVER"]).unwrap();
            eventually("the first master is back", || master.is_master());
        }
    });
}

#[test]
fn silent_seed_is_skipped() {
    // This listener accepts connections, but never answers.
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let addrs = [listener.local_addr().unwrap(), RedisCluster::shared().addrs()[0]];
    let lock = crate::server::named(&RedisCluster::url_at(&addrs), &crate::server::unique(), LONG);
    release(lock.try_lock().unwrap());
}

#[test]
fn cluster_and_server_are_not_confused() {
    refused(Redis::new("redis+cluster://"), ErrorKind::Config, "");
    refused(Redis::new("redis+cluster://host/1"), ErrorKind::Config, "");
    let alone = testbed::Redis::own();
    let locks = Locks::new(Redis::new(&RedisCluster::url_at(&[alone.addr()])).unwrap());
    refused(locks.mutex("job").unwrap().lock(), ErrorKind::Denied, "cluster support disabled");
    let cluster = RedisCluster::own();
    let name = name_on(&cluster, 0);
    let lost = Locks::new(Redis::new(&cluster.urls()[1]).unwrap());
    refused(lost.mutex(&name).unwrap().lock(), ErrorKind::Denied, "redis+cluster://");
}

/// The cluster's locks, with connections of their own, as in another process.
fn locks(cluster: &RedisCluster) -> Locks {
    Locks::new(Redis::new(&RedisCluster::url_at(&cluster.addrs())).unwrap())
}

/// A lock name whose keys are on this node.
fn name_on(cluster: &RedisCluster, node: usize) -> String {
    let mut names = (0..).map(|n| format!("job-{n}"));
    names.find(|name| cluster.node_of(&key(name)).unwrap() == node).unwrap()
}

fn key(name: &str) -> String {
    format!("lockset:{{{name}}}")
}

/// Releases `held`, and then the waiter's lease. Fails if the waiter got no notification and had to
/// discover the release by itself.
fn notified(held: RemoteLease, waiting: Acquire) {
    let soon = Deadline::after(SOON);
    drain(held, [waiting]);
    assert!(!soon.has_passed(), "the waiter was not notified, and had to check");
}

/// Sends the same command to all nodes.
fn everywhere(cluster: &RedisCluster, words: &[&str]) {
    (0..3).for_each(|n| drop(cluster.node(n).command(words).unwrap()));
}

/// How often the nodes have answered with this error.
fn refusals(cluster: &RedisCluster, error: &str) -> u32 {
    let of = |n| {
        let stats = cluster.node(n).command(&["INFO", "errorstats"]).unwrap();
        let prefix = format!("errorstat_{error}:count=");
        let count = stats.lines().find_map(|line| line.strip_prefix(&prefix)?.parse().ok());
        count.unwrap_or(0)
    };
    (0..3).map(of).sum()
}

/// Moves a lock's slot to another node while the old node has a fault, as in a failover to a
/// replica. The client must find the lock on the new node.
fn moved_lock_is_found(fault: impl FnOnce(&mut testbed::Redis)) {
    let mut cluster = RedisCluster::own();
    everywhere(&cluster, &["CONFIG", "SET", "cluster-require-full-coverage", "no"]);
    let name = name_on(&cluster, 1);
    let lock = locks(&cluster).mutex(&name).unwrap().with_ttl(Duration::from_secs(5)).unwrap();
    let first = lock.lock().unwrap();
    let fence = first.fence();
    release(first);
    let moving = Move::of(&cluster, &name, 0);
    let (slot, id) = (moving.slot, moving.ids[0].clone());
    fault(cluster.node_mut(1));
    for node in [0, 2] {
        cluster.node(node).command(&["CLUSTER", "SETSLOT", &slot, "NODE", &id]).unwrap();
    }
    let next = lock.try_lock().unwrap();
    assert!(next.fence() > fence);
    release(next);
}

/// A slot that is moved from one node to another.
struct Move<'a> {
    cluster: &'a RedisCluster,
    slot: String,
    ids: [String; 3],
    from: usize,
    to: usize,
}

impl<'a> Move<'a> {
    fn begin(cluster: &'a RedisCluster, name: &str) -> Self {
        Self::of_key(cluster, &key(name)).start()
    }

    fn start(self) -> Self {
        self.set(self.to, &["IMPORTING", &self.ids[self.from]]);
        self.set(self.from, &["MIGRATING", &self.ids[self.to]]);
        self
    }

    /// A move that has not begun.
    fn of(cluster: &'a RedisCluster, name: &str, to: usize) -> Self {
        Self { to, ..Self::of_key(cluster, &key(name)) }
    }

    /// A move of a key's slot to the next node, which has not begun.
    fn of_key(cluster: &'a RedisCluster, key: &str) -> Self {
        let from = cluster.node_of(key).unwrap();
        let to = (from + 1) % 3;
        let reply = cluster.node(0).command(&["CLUSTER", "KEYSLOT", key]).unwrap();
        let slot = reply.trim().trim_start_matches(':').to_owned();
        let ids = [0, 1, 2].map(|n| {
            let reply = cluster.node(n).command(&["CLUSTER", "MYID"]).unwrap();
            reply.lines().nth(1).unwrap().to_owned()
        });
        Self { cluster, slot, ids, from, to }
    }

    fn set(&self, node: usize, words: &[&str]) {
        let command = [&["CLUSTER", "SETSLOT", &self.slot], words].concat();
        assert_eq!(self.cluster.node(node).command(&command).unwrap(), "+OK\r\n");
    }

    fn move_keys(&self) {
        let from = self.cluster.node(self.from);
        let port = self.cluster.addrs()[self.to].port().to_string();
        let reply = from.command(&["CLUSTER", "GETKEYSINSLOT", &self.slot, "100"]).unwrap();
        let keys: Vec<_> = reply.lines().filter(|line| line.starts_with("lockset:")).collect();
        assert!(!keys.is_empty(), "{reply}");
        let migrate = ["MIGRATE", "127.0.0.1", &port, "", "0", "5000", "KEYS"];
        assert_eq!(from.command(&[&migrate, &keys[..]].concat()).unwrap(), "+OK\r\n");
    }

    fn end(self) {
        for node in [self.to, self.from, (self.to + 1) % 3] {
            self.set(node, &["NODE", &self.ids[self.to]]);
        }
    }
}
