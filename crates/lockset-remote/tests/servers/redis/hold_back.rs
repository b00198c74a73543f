//! A server that may have forgotten a lease holds its lock back until that lease must have ended.

use std::thread;
use std::time::{Duration, Instant, SystemTime};

use lockset_api::{Deadline, ErrorKind, ErrorReason, Optional};
use lockset_remote::{Locks, RemoteLease, RemoteLock, Renewal, SlotState};
use testbed::{Proxy, Redis as Server, RedisCluster, RedisSentinel, eventually};

use super::{admin, server};
use crate::server::{
    BRIEF, HOUR, LONG, Server as _, drain, granted, job, locks, named, refused, release, soon,
    until_waiting,
};

/// The TTL of a request that its own TTL would hardly hold back.
const SHORT: Duration = Duration::from_secs(1);

#[test]
fn new_servers_grant_a_try() {
    let servers = [(); 4].map(|()| Server::start_new(&[]).unwrap());
    let [first, quorum @ ..] = servers.each_ref().map(Server::url);
    let urls = [format!("{first}?keys=plain"), format!("{first}/1"), first, quorum.join(",")];
    thread::scope(|scope| {
        for url in &urls {
            for name in ["one", "other"] {
                scope.spawn(move || release(named(url, name, HOUR).try_lock().unwrap()));
            }
        }
    });
}

#[test]
fn snapshot_holds_back_without_a_report() {
    for query in ["", "?keys=plain"] {
        let mut server = server();
        let url = server.url() + query;
        server.command(&["SAVE"]).unwrap();
        let _held = cut_off(&server, query, LONG);
        server.restart().unwrap();
        let said = assert_held_back(&job(&url, LONG), "has restarted");
        assert!(said.contains("hold_back=off"), "{said}");
        let waited = job(&url, LONG).try_lock_for(Duration::from_secs(2));
        refused(waited.optional(), ErrorKind::Unavailable, "has restarted");
    }
}

#[test]
fn waiters_get_the_lock_in_order_after_the_lease() {
    let mut server = server();
    server.command(&["SAVE"]).unwrap();
    let _other = named(&server.url(), "other", HOUR).lock().unwrap();
    let held = cut_off(&server, "", BRIEF);
    let ends = Instant::now() + held.remaining();
    server.restart().unwrap();
    let first = job(&server.url(), BRIEF).request(Deadline::NEVER);
    until_waiting(&locks(&server.url()), "job", 1);
    let second = job(&server.url(), BRIEF).request(Deadline::NEVER);
    let first = granted(first);
    assert!(Instant::now() >= ends);
    drain(first, [second]);
}

/// Readers, permits, several names and batches have paths of their own on the server.
#[test]
fn each_kind_of_request_is_held_back() {
    let mut server = server();
    let locks = locks(&server.url()).with_ttl(LONG).unwrap();
    server.command(&["SAVE"]).unwrap();
    server.restart().unwrap();
    let many: Vec<_> = (0..40).map(|n| locks.mutex(&n.to_string()).unwrap()).collect();
    let tries: Vec<_> = many.iter().map(|lock| lock.request(Deadline::after(BRIEF))).collect();
    let unavailable = |tried| refused(tried, ErrorKind::Unavailable, "has restarted");
    unavailable(locks.rw_lock("book").unwrap().try_read().optional());
    unavailable(locks.semaphore("pool", 3).unwrap().try_acquire(1).optional());
    unavailable(locks.mutex_of_all(&["a", "b"]).unwrap().try_lock().optional());
    for tried in tries {
        unavailable(lockset_api::block_on(tried).optional());
    }
}

#[test]
fn holder_reports_to_an_empty_server() {
    let mut kinds =
        vec![("", ""), ("", "?hold_back=off"), ("", "?keys=plain"), ("", "?prefix=shop:")];
    kinds.extend(cfg!(feature = "redis-connection-manager").then_some(("manager+", "")));
    let faults: [fn(&mut Server); 2] = [flush, |server| server.restart().unwrap()];
    thread::scope(|scope| {
        for (scheme, query) in kinds {
            for fault in faults {
                scope.spawn(move || {
                    let mut server = server();
                    let url = server.url() + query;
                    let _held = job(&format!("{scheme}{url}"), HOUR).lock().unwrap();
                    fault(&mut server);
                    // Only the holder chooses availability.
                    let url = url.replace("?hold_back=off", "");
                    assert_held_back(&job(&url, SHORT), "has lost its data");
                    release(named(&url, "other", SHORT).lock_until(soon()).unwrap());
                });
            }
        }
    });
}

/// The holder needs time to stop after it is told of the loss.
#[test]
fn lost_lease_is_reported() {
    let mut server = server();
    let held = job(&server.url(), HOUR).lock().unwrap();
    flush(&mut server);
    refused(held.renew(), ErrorKind::Lost, "");
    assert_held_back(&job(&server.url(), SHORT), "has lost its data");
}

#[test]
fn flush_holds_back_for_a_silent_holder() {
    let (mut server, wire, url) = crate::server::wired::<Server>();
    let _held = job(&url, LONG).lock().unwrap();
    wire.delay(HOUR);
    flush(&mut server);
    assert_held_back(&job(&server.url(), LONG), "has lost its data");
}

#[test]
fn flush_of_an_unused_server_costs_no_try() {
    let mut server = server();
    flush(&mut server);
    release(job(&server.url(), HOUR).try_lock().unwrap());
}

#[test]
fn lease_in_a_snapshot_is_held_back_for_its_ttl() {
    let mut server = server();
    let _held = cut_off(&server, "", HOUR);
    // The snapshot is so old that the lease in it has expired.
    let age = "for _, id in ipairs(redis.call('HKEYS', KEYS[1])) do
        local record = string.gsub(redis.call('HGET', KEYS[1], id), '^%d+ ', '1 ')
        redis.call('HSET', KEYS[1], id, record)
    end";
    server.command(&["EVAL", age, "1", "lockset:{job}"]).unwrap();
    server.command(&["SAVE"]).unwrap();
    server.restart().unwrap();
    assert_held_back(&job(&server.url(), SHORT), "has restarted");
}

#[test]
fn survivor_goes_on_and_frees_its_lock() {
    let mut server = Server::start_durable().unwrap();
    let held = job(&server.url(), HOUR).lock().unwrap();
    server.restart().unwrap();
    eventually("the holder has reported", || exists(&server, "lockset:{job}:survived"));
    held.renew().unwrap();
    let next = job(&server.url(), HOUR);
    assert!(next.try_lock().unwrap_err().is_busy());
    release(held);
    release(next.try_lock().unwrap());
}

#[test]
fn survivor_gets_its_lost_renewals_back() {
    let mut server = server();
    let _held = job(&(server.url() + "?keys=plain"), HOUR).lock().unwrap();
    server.command(&["EXPIRE", "job", "600"]).unwrap();
    server.command(&["SAVE"]).unwrap();
    server.restart().unwrap();
    let left = || redis::cmd("TTL").arg("job").query::<u64>(&mut admin(&server)).unwrap();
    eventually("the lease lasts as long as its holder relies on it", || left() > 600);
}

#[test]
fn revoked_lease_is_not_held_back() {
    let server = Server::start_new(&[]).unwrap();
    let locks = locks(&server.url());
    let held = job(&server.url(), HOUR).lock().unwrap();
    locks.revoke("job", locks.inspect("job").unwrap().holders[0].id).unwrap();
    let mut monitor = server.monitor().unwrap();
    refused(held.renew(), ErrorKind::Lost, "");
    let is_report = |command: &String| command.contains(" 3600000 s");
    eventually("the holder has reported", || monitor.commands().unwrap().iter().any(is_report));
    release(job(&server.url(), HOUR).try_lock().unwrap());
}

#[test]
fn first_replica_holds_nothing_back() {
    let master = server();
    let replica = server();
    replica.follow(&master).unwrap();
    release(job(&master.url(), HOUR).try_lock().unwrap());
}

#[test]
fn lagging_replica_holds_back() {
    for has_marker in [true, false] {
        let master = Server::start_new(&[]).unwrap();
        let replica = Server::start_new(&[]).unwrap();
        if has_marker {
            master.settle().unwrap();
        }
        replica.follow(&master).unwrap();
        replica.command(&["REPLICAOF", "NO", "ONE"]).unwrap();
        assert_held_back(&job(&replica.url(), LONG), "has been promoted");
    }
}

#[test]
fn holder_reports_to_the_master_of_the_sentinels() {
    let mut servers = RedisSentinel::start().unwrap();
    let url = format!("redis+sentinel://{}/{}", servers.addr(), servers.master_name());
    let [old, new] = servers.servers();
    new.wait_following(old).unwrap();
    let _held = job(&url, HOUR).lock().unwrap();
    lose_lease(old, new);
    servers.fail_over().unwrap();
    let new = &servers.servers()[1];
    eventually("the holder has reported", || exists(new, "lockset:{job}:forgotten"));
    assert_held_back(&job(&url, SHORT), "has been promoted");
}

/// The old master runs on, and keeps the holder's connection open.
#[test]
fn holder_reports_to_the_new_master_of_a_cluster() {
    let cluster = RedisCluster::own();
    let url = RedisCluster::url_at(&cluster.addrs());
    let node = cluster.node_of("lockset:{job}").unwrap();
    let replica = cluster.start_replica(node).unwrap();
    let _held = job(&url, HOUR).lock().unwrap();
    lose_lease(cluster.node(node), &replica);
    replica.command(&["CLUSTER", "FAILOVER", "TAKEOVER"]).unwrap();
    eventually("the holder has reported", || exists(&replica, "lockset:{job}:forgotten"));
    assert_held_back(&job(&replica.url(), SHORT), "has been promoted");
    // The node has one marker, so the time runs for all its hash slots at once.
    let markers = replica.command(&["KEYS", "lockset:{*}:recent:server"]).unwrap();
    assert!(markers.starts_with("*0\r"), "{markers}");
}

#[test]
fn holder_reports_to_an_empty_quorum() {
    let mut servers = [server(), server(), server()];
    let url = servers.each_ref().map(Server::url).join(",");
    let _held = job(&url, HOUR).lock().unwrap();
    servers.iter_mut().for_each(|server| server.restart().unwrap());
    assert_held_back(&job(&url, BRIEF), "has lost its data");
}

#[test]
fn quorum_holds_each_lock_back_for_its_own_ttl() {
    let mut servers = [server(), server(), server()];
    let url = servers.each_ref().map(Server::url).join(",");
    release(job(&url, HOUR).lock().unwrap());
    for server in &mut servers {
        eventually("the server is a member", || exists(server, "lockset:member"));
        server.command(&["SAVE"]).unwrap();
        server.restart().unwrap();
    }
    release(named(&url, "other", BRIEF).lock_until(soon()).unwrap());
    assert_held_back(&job(&url, HOUR), "has restarted");
}

#[test]
fn availability_can_be_chosen() {
    let mut server = server();
    server.command(&["SAVE"]).unwrap();
    let _held = job(&server.url(), HOUR).lock().unwrap();
    server.restart().unwrap();
    eventually("the holder has reported", || exists(&server, "lockset:{job}:forgotten"));
    let url = server.url() + "?hold_back=off";
    let eager = job(&url, HOUR).try_lock().unwrap();
    // Its release does not hand the lock to a waiter that is held back.
    let _careful = job(&server.url(), HOUR).request(Deadline::NEVER);
    until_waiting(&locks(&url), "job", 1);
    release(eager);
    assert_eq!(locks(&url).inspect("job").unwrap().holders, []);
    assert_eq!(locks(&url).record_slot("job", 1).unwrap(), SlotState::New);
}

#[test]
fn slot_that_began_before_a_loss_is_unknown() {
    for count in [1, 3] {
        let mut servers: Vec<_> = (0..count).map(|_| server()).collect();
        let url = servers.iter().map(Server::url).collect::<Vec<_>>().join(",");
        let earlier = Some(SystemTime::now() - LONG);
        let record = |slot, start| locks(&url).record_slot_since("job", slot, start);
        assert_eq!(record(1, earlier).unwrap(), SlotState::New);
        for server in &servers {
            eventually("the server has the slot", || exists(server, "lockset:{job}:slots"));
            server.command(&["SAVE"]).unwrap();
        }
        assert_eq!(record(2, earlier).unwrap(), SlotState::New);
        servers.iter_mut().for_each(|server| server.restart().unwrap());
        release(job(&url, SHORT).lock_until(soon()).unwrap());
        assert_eq!(record(1, earlier).unwrap(), SlotState::Old);
        // A call that fails leaves no record.
        for _ in 0..2 {
            let error = record(2, earlier).unwrap_err();
            assert_eq!(error.reason(), Some(ErrorReason::Forgotten), "{error}");
            refused(Err::<(), _>(error), ErrorKind::Unknown, "hold_back=off");
        }
        assert_eq!(record(3, Some(SystemTime::now() + LONG)).unwrap(), SlotState::New);
    }
}

#[test]
fn first_slot_without_a_start_is_unknown() {
    let mut server = server();
    server.command(&["SAVE"]).unwrap();
    server.restart().unwrap();
    let locks = locks(&server.url());
    for slot in [7, 7, 6] {
        assert_unknown(&locks, slot);
    }
    assert_eq!(locks.record_slot("job", 8).unwrap(), SlotState::New);
}

#[test]
fn store_notices_that_its_slots_are_gone() {
    let mut server = server();
    let locks = locks(&server.url());
    let lease = locks.mutex("job").unwrap().with_ttl(LONG).unwrap().lock().unwrap();
    assert_eq!(locks.record_slot("job", 7).unwrap(), SlotState::New);
    release(lease);
    flush(&mut server);
    assert_unknown(&locks, 7);
}

#[test]
fn restart_with_a_log_loses_no_slot() {
    let mut server = Server::start_durable().unwrap();
    server.restart().unwrap();
    assert_eq!(locks(&server.url()).record_slot("job", 7).unwrap(), SlotState::New);
}

/// Checks that a try fails because of `event`, and says for how long. Returns the error's text.
#[track_caller]
fn assert_held_back(lock: &RemoteLock, event: &str) -> String {
    let error = lock.try_lock().optional().expect_err("the lock is granted, or is taken");
    assert_eq!(error.reason(), Some(ErrorReason::Temporary), "{error}");
    let said = refused(Err::<(), _>(error), ErrorKind::Unavailable, event);
    assert!(said.contains("may last for another"), "{said}");
    said
}

#[track_caller]
fn assert_unknown(locks: &Locks, slot: u64) {
    refused(locks.record_slot("job", slot), ErrorKind::Unknown, "may have lost its writes");
}

/// Returns a lease whose holder cannot reach the server any more.
fn cut_off(server: &Server, query: &str, ttl: Duration) -> RemoteLease {
    let wire = Proxy::start(server.addr()).unwrap();
    let lock = job(&(Server::url_at(&[wire.addr()]) + query), ttl);
    lock.with_renewal(Renewal::Never).lock().unwrap()
}

/// Leaves the replica as if it had not received the lease. The holder does not notice that.
fn lose_lease(master: &Server, replica: &Server) {
    master.command(&["DEL", "lockset:{job}"]).unwrap();
    replica.wait_following(master).unwrap();
}

fn flush(server: &mut Server) {
    server.command(&["FLUSHDB"]).unwrap();
}

fn exists(server: &Server, key: &str) -> bool {
    server.command(&["EXISTS", key]).is_ok_and(|answer| answer == ":1\r\n")
}
