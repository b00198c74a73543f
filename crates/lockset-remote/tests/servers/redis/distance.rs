//! Servers so far away that connecting takes longer than an answer may.
//!
//! The proxy does not delay TCP's own handshake, so the distances here are greater than real ones.

use std::net::SocketAddr;
use std::time::Duration;

use lockset_api::Optional;
use testbed::{Proxy, RedisEndpoint, RedisSentinel, eventually};

use super::hosted::cluster_of_one;
use super::server;
use crate::server::{LONG, job, locks, release};

#[test]
fn cluster_is_reached() {
    let node = cluster_of_one();
    let wire = far(node.addr(), 260);
    let port = wire.addr().port().to_string();
    node.command(&["CONFIG", "SET", "cluster-announce-port", &port]).unwrap();
    // With a host name, the listed address needs a connection of its own.
    release(job(&format!("redis+cluster://localhost:{port}"), LONG).try_lock().unwrap());
}

/// Two round trips at this distance take as long as five with TLS at 200 ms.
#[test]
fn sentinel_is_reached() {
    let servers = RedisSentinel::start().unwrap();
    let wire = far(servers.addr(), 520);
    let url = format!("redis+sentinel://{}/{}", wire.addr(), servers.master_name());
    std::thread::scope(|scope| {
        let locking = scope.spawn(|| job(&url, LONG).try_lock().optional());
        eventually("the master is found", || {
            let channels = servers.servers()[0].command(&["PUBSUB", "CHANNELS", "lockset:*"]);
            locking.is_finished() || channels.unwrap().contains("lockset")
        });
        wire.delay(Duration::ZERO);
        release(locking.join().unwrap().unwrap().unwrap());
    });
}

#[test]
fn quorum_is_reached() {
    let servers = [server(), server(), server()];
    let wires = servers.each_ref().map(|server| far(server.addr(), 220));
    let url = wires.each_ref().map(|wire| format!("redis://{}", wire.addr())).join(",");
    assert_eq!(locks(&url).inspect("job").unwrap().holders, []);
    release(job(&url, LONG).try_lock().unwrap());
}

/// A fifth of the TTL, which a node has for an answer, is less than the first five round trips.
#[test]
fn quorum_is_reached_with_short_ttl() {
    let servers = [server(), server(), server()];
    let near = servers.each_ref().map(testbed::Redis::url).join(",");
    release(crate::server::named(&near, "first", LONG).lock().unwrap());
    let wires = servers.each_ref().map(|server| {
        server.command(&["SCRIPT", "FLUSH"]).unwrap();
        far(server.addr(), 220)
    });
    let url = wires.each_ref().map(|wire| format!("redis://{}", wire.addr())).join(",");
    assert!(job(&url, Duration::from_secs(5)).try_lock().optional().unwrap().is_some());
}

#[test]
fn address_that_has_moved_is_followed() {
    let old = server();
    let new = server();
    new.follow(&old).unwrap();
    let endpoint = RedisEndpoint::start(old.addr()).unwrap();
    let wire = far(endpoint.url().trim_start_matches("redis://").parse().unwrap(), 200);
    let locks = locks(&format!("redis://{}", wire.addr()));
    locks.inspect("job").unwrap();
    new.command(&["REPLICAOF", "NO", "ONE"]).unwrap();
    // No lease was lost, and the test is about the old master.
    new.settle().unwrap();
    endpoint.move_to(new.addr());
    let held = job(&new.url(), LONG).lock().unwrap();
    eventually("the store asks the new master", || {
        locks.inspect("job").is_ok_and(|status| status.holders.len() == 1)
    });
    release(held);
}

/// Returns a proxy with a round trip of this many milliseconds.
fn far(server: SocketAddr, round_trip: u64) -> Proxy {
    Proxy::with_delay(server, Duration::from_millis(round_trip / 2)).unwrap()
}
