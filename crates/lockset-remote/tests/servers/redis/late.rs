//! A request reaches the server after the client has repeated it on another connection, or has
//! given it up. TCP still delivers what was sent before a connection was closed.

use std::time::Duration;

use lockset_api::{Deadline, Fence, Optional};
use lockset_remote::backend::{Attempt, Enrolled, Memory};
use lockset_remote::{LeaseStore as _, Locks, SlotState, redis::Redis};
use testbed::{Direction, Proxy, Redis as Server};
use tokio::time::timeout;

use super::server;
use crate::common::store::request;
use crate::server::{LONG, Server as _, drain, locks, release, runtime, until_waiting, wired};

#[test]
fn late_attempt_takes_nothing_after_release() {
    let (_server, proxy, locks) = behind_proxy();
    let lock = locks.mutex("job").unwrap();
    proxy.hold_message(0, Direction::Requests);
    release(lock.lock().unwrap());
    assert!(proxy.let_go());
    assert_unused(&locks);
}

#[test]
fn late_attempt_takes_nothing_after_busy_answer() {
    let (server, proxy, far) = behind_proxy();
    let held = locks(&server.url()).mutex("job").unwrap().lock().unwrap();
    proxy.hold_message(0, Direction::Requests);
    assert!(far.mutex("job").unwrap().try_lock().optional().unwrap().is_none());
    release(held);
    assert!(proxy.let_go());
    assert_unused(&far);
}

#[test]
fn late_attempt_takes_nothing_after_release_by_ticket() {
    let (server, proxy, far) = behind_proxy();
    proxy.hold_message(0, Direction::Requests);
    let ticket = far.mutex("job").unwrap().lock().unwrap().into_ticket();
    release(locks(&server.url()).resume(ticket).unwrap());
    assert!(proxy.let_go());
    assert_unused(&far);
}

#[test]
fn abandoned_attempt_takes_no_place() {
    let (server, proxy, near) = behind_proxy();
    let store = Redis::new(&Server::url_at(&[proxy.addr()])).unwrap();
    let runtime = runtime();
    runtime.block_on(store.release(&request(LONG))).unwrap();
    let held = locks(&server.url()).mutex("job").unwrap().lock().unwrap();
    proxy.hold_message(0, Direction::Requests);
    let request = request(LONG);
    let attempt = async { timeout(Duration::from_millis(20), store.attempt(&request, LONG)).await };
    runtime.block_on(attempt).unwrap_err();
    // The first release is stuck behind the attempt, and has to be repeated. So its answer is an error.
    drop(runtime.block_on(store.release(&request)));
    assert!(proxy.let_go());
    assert_eq!(near.inspect("job").unwrap().waiters, []);
    release(held);
}

/// The late copy names the channel of the closed connection.
#[test]
fn late_attempt_leaves_waiter_its_channel() {
    let (server, proxy, far) = behind_proxy();
    let near = locks(&server.url());
    let held = near.mutex("job").unwrap().lock().unwrap();
    proxy.hold_message(0, Direction::Requests);
    let waiting = far.mutex("job").unwrap().request(Deadline::NEVER);
    until_waiting(&near, "job", 1);
    let record = || server.command(&["HVALS", "lockset:{job}:waiters"]).unwrap();
    let before = record();
    assert!(proxy.let_go());
    assert_eq!(record(), before);
    drain(held, [waiting]);
}

#[test]
fn repeated_record_of_slot_is_new() {
    let (_server, proxy, url) = wired::<Server>();
    let locks = locks(&url);
    assert_eq!(locks.record_slot("job", 1).unwrap(), SlotState::New);
    proxy.cut_once_after(0, Direction::Replies);
    assert_eq!(locks.record_slot("job", 2).unwrap(), SlotState::New);
    assert!(!proxy.is_cut_pending());
    assert_eq!(locks.record_slot("job", 2).unwrap(), SlotState::Old);
}

/// The quorum has granted more since the client collected the memory of its servers.
#[test]
fn late_enrolment_makes_no_member() {
    let server = server();
    let store = Redis::new(&server.url()).unwrap();
    let runtime = runtime();
    let time = Duration::from_millis(50);
    let enroll = || runtime.block_on(store.enroll(time, Memory::new(Fence::new(7), time))).unwrap();
    assert_ne!(enroll(), Enrolled::Yes);
    // However long the test has taken, the waiting time begins now.
    let set_since =
        "redis.call('HSET', 'lockset:member', 'since', redis.call('TIME')[1] .. ARGV[1])";
    runtime.block_on(store.recall()).unwrap();
    server.command(&["EVAL", set_since, "0", "999"]).unwrap();
    let is_over = "return redis.call('TIME')[1] * 1000 > redis.call('HGET', 'lockset:member', \
                   'since') + 50 and 1 or 0";
    testbed::eventually("the waiting time is over", || {
        server.command(&["EVAL", is_over, "0"]).unwrap() == ":1\r\n"
    });
    assert_ne!(enroll(), Enrolled::Yes);
    let mut vote = request(LONG);
    vote.floor = Some(Fence::new(1));
    assert_eq!(runtime.block_on(store.attempt(&vote, Duration::ZERO)).unwrap(), Attempt::Stranger);
    runtime.block_on(store.recall()).unwrap();
    assert_eq!(enroll(), Enrolled::Yes);
}

#[track_caller]
fn assert_unused(locks: &Locks) {
    let status = locks.inspect("job").unwrap();
    assert_eq!(status.holders, []);
    assert_eq!(status.waiters, []);
}

/// Returns a server that knows the scripts, a proxy to it, and locks that are connected to the proxy.
fn behind_proxy() -> (Server, Proxy, Locks) {
    let (server, proxy, url) = wired::<Server>();
    let locks = locks(&url);
    release(locks.mutex("other").unwrap().lock().unwrap());
    (server, proxy, locks)
}
