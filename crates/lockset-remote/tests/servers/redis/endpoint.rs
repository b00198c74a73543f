//! Failovers of a managed Redis: its address leads to the new master, but open connections stay with
//! the old one.

use std::time::Duration;

use lockset_api::{Deadline, Optional};
use testbed::{Proxy, Redis as Server, RedisEndpoint, eventually};

use super::server;
use crate::failovers::survives;
use crate::server::{LONG, drain, granted, held_and_waiting, job, locks, release, release_all};

#[test]
fn lease_and_waiter_leave_demoted_master() {
    let (old, new, endpoint) = managed();
    let (held, waiting) = held_and_waiting(&endpoint.url(), &job(&endpoint.url(), LONG));
    switch_over(&old, &new, &endpoint);
    let early = Deadline::after(Duration::from_secs(8));
    eventually("the holder and the waiter listen on the new master", || {
        new.command(&["PUBSUB", "NUMSUB", "lockset:push:all"]).unwrap().ends_with(":2\r\n")
    });
    assert!(!early.has_passed(), "the waiter stayed until its next regular attempt");
    held.renew().unwrap();
    drain(held, [waiting]);
}

#[cfg(feature = "redis-connection-manager")]
#[test]
fn connection_manager_leaves_demoted_master() {
    let (old, new, endpoint) = managed();
    let held = job(&format!("manager+{}", endpoint.url()), LONG).lock().unwrap();
    switch_over(&old, &new, &endpoint);
    // Only one of these calls closes the connection.
    std::thread::scope(|scope| (0..8).for_each(|_| drop(scope.spawn(|| held.renew().unwrap()))));
    release(held);
}

/// The replica is promoted, and nothing tells the old master.
#[test]
fn master_that_runs_on_is_left() {
    let (old, new, endpoint) = managed();
    let lock = job(&endpoint.url(), LONG);
    release(lock.lock().unwrap());
    new.wait_following(&old).unwrap();
    new.command(&["REPLICAOF", "NO", "ONE"]).unwrap();
    // No lease was lost, and the test is about the old master.
    new.settle().unwrap();
    endpoint.move_to(new.addr());
    let held = job(&endpoint.url(), LONG).lock().unwrap();
    // The store checks its master 20 times a second.
    assert_eq!(held.lost().wait(Deadline::after(Duration::from_millis(100))), None);
    assert!(lock.try_lock().optional().unwrap().is_none(), "a second holder");
}

/// The address moves some time after the master has begun to hang.
#[test]
#[ignore = "slow: cargo xtask prove"]
fn call_leaves_hanging_master() {
    let (old, new, endpoint) = managed();
    let held = job(&endpoint.url(), LONG).lock().unwrap();
    new.wait_following(&old).unwrap();
    old.pause().unwrap();
    std::thread::scope(|scope| {
        let renewal = scope.spawn(|| held.renew());
        assert_eq!(held.lost().wait(Deadline::after(Duration::from_secs(1))), None);
        new.command(&["REPLICAOF", "NO", "ONE"]).unwrap();
        endpoint.move_to(new.addr());
        renewal.join().unwrap().unwrap();
    });
    release(held);
}

#[test]
#[ignore = "slow: cargo xtask prove"]
fn workers_survive_switchovers() {
    let (first, second, endpoint) = managed();
    let mut servers = [&first, &second];
    survives(&endpoint.url(), Duration::from_secs(3), 4, |_| {
        let [old, new] = servers;
        new.wait_following(old).unwrap();
        switch_over(old, new, &endpoint);
        servers.reverse();
    });
}

#[test]
fn master_that_loses_its_replica_is_kept() {
    let (_old, mut new, endpoint) = managed();
    let lock = job(&endpoint.url(), LONG);
    let held = lock.lock().unwrap();
    new.kill().unwrap();
    assert_eq!(held.lost().wait(Deadline::after(Duration::from_millis(100))), None);
    held.renew().unwrap();
    release(held);
}

/// A check of the master takes longer than the time between two checks.
#[test]
fn calls_share_checks_on_slow_line() {
    let (master, _replica, _endpoint) = managed();
    let proxy = Proxy::with_delay(master.addr(), Duration::from_millis(40)).unwrap();
    let locks = locks(&format!("redis://{}", proxy.addr()));
    release(locks.mutex("warm").unwrap().lock().unwrap());
    let mut monitor = master.monitor().unwrap();
    let request = |n| locks.mutex(&format!("job/{n}")).unwrap().request(Deadline::NEVER);
    let requests: Vec<_> = (0..100).map(request).collect();
    let leases: Vec<_> = requests.into_iter().map(granted).collect();
    let checks = monitor.commands().unwrap().iter().filter(|it| it.contains("INFO")).count();
    assert!(checks < 20, "{checks}");
    release_all(leases);
}

/// Returns a master, its replica, and the address of the master.
fn managed() -> (Server, Server, RedisEndpoint) {
    let [master, replica] = [server(), server()];
    replica.follow(&master).unwrap();
    let endpoint = RedisEndpoint::start(master.addr()).unwrap();
    (master, replica, endpoint)
}

/// Lets the servers swap their roles, without a loss of data.
fn switch_over(old: &Server, new: &Server, endpoint: &RedisEndpoint) {
    old.command(&["FAILOVER"]).unwrap();
    eventually("the replica is promoted", || new.is_master());
    endpoint.move_to(new.addr());
}
