//! Planned and unplanned changes of ZooKeeper's leader, and an ensemble that has none.

use std::time::Duration;

use lockset_api::{Deadline, ErrorKind, Optional, block_on};
use rustix::process::{Pid, Signal, kill_process};
use testbed::{ZooKeeperCluster, eventually};

use crate::failovers::survives;
use crate::server::{LONG, Server as _, job, refused, release, until_some};

/// ZooKeeper has no command that moves the leader, so a planned failover is a restart. The leader
/// is killed during short turns. The other failovers happen while a worker holds the lock.
#[test]
#[ignore = "slow: cargo xtask prove"]
fn failovers_cost_no_lease() {
    let mut cluster = ZooKeeperCluster::own();
    // The servers notice a silent leader after four seconds, and then need an election.
    let seen = survives(&cluster.url(), Duration::from_secs(20), 5, |number| {
        let leader = until_some("a server leads", || cluster.leader().ok());
        let is_replaced = |cluster: &ZooKeeperCluster| {
            eventually("another server leads", || cluster.leader().is_ok_and(|new| new != leader));
        };
        match number {
            0 => {
                let pid = Pid::from_raw(cluster.node(leader).pid().cast_signed()).unwrap();
                kill_process(pid, Signal::TERM).unwrap();
                is_replaced(&cluster);
                cluster.node_mut(leader).restart().unwrap();
            }
            1 | 3 => {
                cluster.node_mut(leader).kill().unwrap();
                is_replaced(&cluster);
                cluster.node_mut(leader).restart().unwrap();
            }
            2 => {
                cluster.node(leader).pause().unwrap();
                is_replaced(&cluster);
                cluster.node(leader).resume().unwrap();
            }
            _ => {
                // The clients still reach the leader, but the leader hears from no follower.
                let followers = [1, 2].map(|n| cluster.node((leader + n) % 3));
                followers.iter().for_each(|node| node.pause().unwrap());
                eventually("the leader has stepped down", || {
                    cluster.node(leader).ask("srvr").is_ok_and(|said| !said.contains("leader"))
                });
                followers.iter().for_each(|node| node.resume().unwrap());
            }
        }
        cluster.wait_complete().unwrap();
    });
    println!("{seen:?}");
    assert_eq!(seen.losses, 0);
}

/// A server without a majority does not serve. A caller waits for the majority to return.
#[test]
#[ignore = "slow: cargo xtask prove"]
fn first_attempt_waits_for_majority() {
    let mut cluster = ZooKeeperCluster::own();
    let url = cluster.url();
    for n in [0, 1] {
        cluster.node_mut(n).kill().unwrap();
    }
    let waiting = job(&url, LONG).request(Deadline::after(LONG));
    let impatient = job(&url, LONG).lock_until(Deadline::after(Duration::from_secs(9))).optional();
    refused(impatient, ErrorKind::Unavailable, "is not serving");
    cluster.node_mut(0).restart().unwrap();
    release(block_on(waiting).unwrap());
}
