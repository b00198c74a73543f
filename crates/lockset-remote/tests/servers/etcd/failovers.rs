//! Planned and unplanned changes of etcd's leader, and a cluster that has none.

use std::time::Duration;

use lockset_api::{Deadline, ErrorKind, Optional, block_on};
use rustix::process::{Pid, Signal, kill_process};
use testbed::{EtcdCluster, Proxy, eventually};

use super::figure;
use crate::failovers::survives;
use crate::server::{LONG, Server as _, held_and_waiting, job, refused, release, soon};

/// Each kind of failover happens once while a worker holds the lock, and once during short turns.
#[test]
#[ignore = "slow: cargo xtask prove"]
fn failovers_cost_no_lease() {
    let mut cluster = EtcdCluster::start_wired().unwrap_or_else(|error| panic!("{error}"));
    let seen = survives(&cluster.url(), Duration::from_secs(10), 10, |number| {
        let leader = cluster.leader().unwrap();
        match number / 2 {
            0 => cluster.move_leader((leader + 1) % 3).unwrap(),
            1 => {
                let node = cluster.node_mut(leader);
                let pid = Pid::from_raw(node.pid().cast_signed()).unwrap();
                kill_process(pid, Signal::TERM).unwrap();
                eventually("the leader has stopped", || node.metrics().is_err());
                node.restart().unwrap();
            }
            2 => {
                cluster.node_mut(leader).kill().unwrap();
                cluster.leader().unwrap();
                cluster.node_mut(leader).restart().unwrap();
            }
            3 => {
                cluster.pause(leader).unwrap();
                cluster.node(leader).resume().unwrap();
            }
            _ => {
                cluster.wires().iter().for_each(Proxy::sever);
                eventually("the leader has stepped down", || !has_leader(&cluster, leader));
                cluster.wires().iter().for_each(Proxy::heal);
            }
        }
        cluster.wait_complete().unwrap();
    });
    println!("{seen:?}");
    assert_eq!(seen.losses, 0);
}

/// A server without a majority refuses temporarily, so a caller waits for the majority to return.
#[test]
#[ignore = "slow: cargo xtask prove"]
fn first_attempt_waits_for_majority() {
    let mut cluster = EtcdCluster::own();
    let url = cluster.url();
    let lock = job(&url, LONG);
    for n in [0, 1] {
        cluster.node_mut(n).kill().unwrap();
    }
    // This attempt begins before the last server has noticed the loss.
    let waiting = lock.request(Deadline::after(LONG));
    let impatient = job(&url, LONG).lock_until(Deadline::after(Duration::from_secs(8))).optional();
    refused(impatient, ErrorKind::Unavailable, "no leader");
    cluster.node_mut(0).restart().unwrap();
    release(block_on(waiting).unwrap());
}

/// A waiter's server is cut off from the others, but keeps the waiter's connection. The waiter must
/// not wait for that server's report until its next keep-alive is due.
#[test]
#[ignore = "slow: cargo xtask prove"]
fn waiter_leaves_server_without_leader() {
    let cluster = EtcdCluster::start_wired().unwrap_or_else(|error| panic!("{error}"));
    let (held, waiting) = held_and_waiting(&cluster.url(), &job(&cluster.url(), 60 * LONG));
    let streams = || {
        let of = |n| figure(cluster.node(n), "etcd_debugging_mvcc_watch_stream_total ");
        (0..3).map(of).sum::<u64>()
    };
    eventually("both clients watch", || streams() >= 2);
    cluster.wires().iter().for_each(Proxy::sever);
    eventually("the watches have ended", || streams() == 0);
    cluster.wires().iter().for_each(Proxy::heal);
    cluster.wait_complete().unwrap();
    assert!(job(&cluster.url(), LONG).try_lock().optional().unwrap().is_none());
    release(held);
    release(block_on(waiting).unwrap());
    release(job(&cluster.url(), LONG).lock_until(soon()).unwrap());
}

fn has_leader(cluster: &EtcdCluster, node: usize) -> bool {
    figure(cluster.node(node), "etcd_server_has_leader ") == 1
}
