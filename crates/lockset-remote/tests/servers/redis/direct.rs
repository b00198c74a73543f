//! The second connection, on which a blocking caller talks to the server itself.
//!
//! A store stops using that connection after a short pause. So on a busy machine, a test may take
//! the other way, and must get the same results.

use std::time::Duration;

use lockset_api::Deadline;
use lockset_remote::RemoteLock;
use testbed::{Direction, Redis as Server, eventually};

use super::server;
use crate::server::{LONG, job, locks, release, soon, until_waiting, wired};

#[test]
fn second_connection_has_same_user_and_database() {
    let server = server();
    server.add_user("me", "secret", &["~*", "&*", "+@all"]).unwrap();
    let url = format!("redis://me:secret@{}/3", server.addr());
    let lease = busy(&server, &url).lock().unwrap();
    let clients = server.command(&["CLIENT", "LIST"]).unwrap();
    for client in clients.lines().filter(|client| client.contains("cmd=evalsha")) {
        assert!(client.contains("user=me") && client.contains("db=3"), "{client}");
    }
    assert!(job(&url, LONG).try_lock().unwrap().is_none());
    release(lease);
}

#[test]
fn idle_store_closes_second_connection() {
    let server = server();
    let _lock = busy(&server, &server.url());
    eventually("the second connection is closed", || !has_second(&server));
}

#[test]
fn unix_socket_has_second_connection() {
    let server = server();
    let lock = busy(&server, &format!("redis+unix://{}/socket", server.dir().display()));
    let lease = lock.lock().unwrap();
    assert!(job(&server.url(), LONG).try_lock().unwrap().is_none());
    release(lease);
}

#[test]
fn full_server_is_used_without_second_connection() {
    let server = server();
    let lock = job(&server.url(), LONG);
    release(lock.lock().unwrap());
    let mut admin = super::admin(&server);
    redis::cmd("CONFIG").arg(&["SET", "maxclients", "1"]).exec(&mut admin).unwrap();
    eventually("the server has refused the second connection", || {
        (0..40).for_each(|_| release(lock.lock().unwrap()));
        let stats: String = redis::cmd("INFO").arg("stats").query(&mut admin).unwrap();
        !stats.contains("rejected_connections:0")
    });
    (0..40).for_each(|_| release(lock.lock().unwrap()));
}

/// The caller stops blocking long before these answers arrive. It must not repeat a release, whose
/// second answer would be "not held".
#[test]
fn late_answers_count() {
    let (server, proxy, url) = wired::<Server>();
    let lock = busy(&server, &url);
    proxy.delay(Duration::from_millis(20));
    (0..5).for_each(|_| release(lock.lock().unwrap()));
}

#[test]
fn forgotten_scripts_are_reloaded() {
    let server = server();
    let lock = busy(&server, &server.url());
    server.command(&["SCRIPT", "FLUSH"]).unwrap();
    release(lock.lock().unwrap());
}

#[test]
fn broken_or_silent_connection_is_replaced_within_call() {
    let (server, proxy, url) = wired::<Server>();
    let lock = busy(&server, &url);
    proxy.cut();
    release(lock.lock().unwrap());
    keep_busy(&server, &lock);
    proxy.silence();
    release(lock.lock().unwrap());
}

/// The server grants the lock, and the answer is cut off at its start or in its middle.
#[test]
fn lost_grant_is_found_again() {
    for bytes in [0, 5] {
        let (server, proxy, url) = wired::<Server>();
        let lock = busy(&server, &url);
        proxy.cut_once_after(bytes, Direction::Replies);
        let lease = lock.try_lock().unwrap().expect("the request holds the lock already");
        assert_eq!(locks(&server.url()).inspect("job").unwrap().holders.len(), 1);
        release(lease);
    }
}

#[test]
fn attempt_that_outlasts_its_deadline_is_undone() {
    let server = server();
    let lock = busy(&server, &server.url());
    server.pause().unwrap();
    assert!(lock.lock_until(Deadline::after(Duration::from_secs(2))).unwrap().is_none());
    server.resume().unwrap();
    release(lock.lock_until(soon()).unwrap().expect("the late grant must be released"));
}

#[test]
fn blocked_waiter_gets_its_grant() {
    let server = server();
    let other = job(&server.url(), LONG);
    release(other.lock().unwrap());
    let lock = busy(&server, &server.url());
    let held = other.lock().unwrap();
    std::thread::scope(|scope| {
        let waiter = scope.spawn(|| lock.lock().unwrap());
        until_waiting(other.locks(), "job", 1);
        let before = held.fence();
        release(held);
        let lease = waiter.join().unwrap();
        assert!(lease.fence() > before);
    });
}

#[test]
fn dropped_lease_is_released_before_next_try() {
    let server = server();
    let lock = busy(&server, &server.url());
    for _ in 0..200 {
        drop(lock.try_lock().unwrap().expect("the try overtook the release"));
    }
}

/// Returns the lock `job` of a store that uses its second connection.
fn busy(server: &Server, url: &str) -> RemoteLock {
    let lock = job(url, LONG);
    keep_busy(server, &lock);
    lock
}

/// Uses the lock until the store has a second connection.
fn keep_busy(server: &Server, lock: &RemoteLock) {
    eventually("the store uses a second connection", || {
        (0..40).for_each(|_| release(lock.lock().unwrap()));
        has_second(server)
    });
}

/// Whether the server has run a script for a client without a channel.
pub(super) fn has_second(server: &Server) -> bool {
    let clients = server.command(&["CLIENT", "LIST"]).unwrap();
    clients.lines().any(|client| client.contains(" sub=0") && client.contains("cmd=evalsha"))
}
