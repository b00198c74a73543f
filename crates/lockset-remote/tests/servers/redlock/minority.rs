//! While a minority of the masters is dead, hanging or rejoining, every call answers as usual.

use std::sync::Barrier;
use std::thread;
use std::time::Duration;

use lockset_api::{Deadline, Optional};
use lockset_remote::{RemoteLease, SlotState, Withdrawn};
use testbed::eventually;

use super::Masters;
use crate::common::list::names;
use crate::server::{HOUR, LONG, job, locks, named, release};

/// What is wrong with a master.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Outage {
    Dead,
    Hanging,
    /// It has restarted without its data, and abstains for the longest TTL.
    Rejoining,
}

impl Outage {
    pub(crate) fn strike(self, master: &mut testbed::Redis) {
        match self {
            Self::Dead => master.kill().unwrap(),
            Self::Hanging => master.pause().unwrap(),
            Self::Rejoining => master.restart().unwrap(),
        }
    }
}

/// The parameters of a URL for each kind of keys.
pub(crate) const OWN: &str = "";
pub(crate) const PLAIN: &str = "?keys=plain";

#[test]
fn dead_minority_changes_no_answer() {
    with_both_keys(|keys| answers_as_usual(Outage::Dead, keys));
}

#[test]
#[ignore = "slow: cargo xtask prove"]
fn hanging_minority_changes_no_answer() {
    with_both_keys(|keys| answers_as_usual(Outage::Hanging, keys));
}

#[test]
fn rejoining_minority_changes_no_answer() {
    with_both_keys(|keys| answers_as_usual(Outage::Rejoining, keys));
}

/// The lease has a bare majority, and two of its three masters fail.
fn answers_as_usual(outage: Outage, keys: &str) {
    let masters = Masters::enrolled(HOUR);
    let lease = masters.bare_lease(keys);
    let other = locks(&masters.url_with(keys));
    assert_eq!(other.record_slot("job", 7).unwrap(), SlotState::New);
    masters.suffer(outage, &[0, 1]);
    let lock = other.mutex("job").unwrap();
    // An emptied master cannot show that it had voted for the lease.
    if !matches!(outage, Outage::Rejoining) {
        assert!(lock.try_lock().optional().unwrap().is_none());
    }
    lease.renew().unwrap();

    (0..20).for_each(|_| assert!(lock.try_lock().optional().unwrap().is_none()));
    assert!(
        lock.lock_until(Deadline::after(Duration::from_millis(200))).optional().unwrap().is_none()
    );
    let status = other.inspect("job").unwrap();
    assert_eq!(status.holders.len(), 1, "{status:?}");
    assert_eq!(status.fence, Some(lease.fence()));
    assert_eq!(names(&other, "job"), ["job"]);
    assert_eq!(other.record_slot("job", 7).unwrap(), SlotState::Old);
    assert_eq!(other.record_slot("job", 8).unwrap(), SlotState::New);
    assert!(other.slots("job").unwrap().recorded.iter().eq(&[7, 8]));

    let next = crate::server::hand_over(lease, lock.request(Deadline::NEVER));
    let id = other.inspect("job").unwrap().holders[0].id;
    assert_eq!(other.revoke("job", id).unwrap(), Withdrawn::Freed);
    assert!(next.renew().is_err());
    assert!(next.lost().is_lost());
}

/// Each step of the try waits for the hanging masters, and the longer the more distant the others
/// are. All steps together must fit into the time limit of one call.
#[test]
#[ignore = "slow: cargo xtask prove"]
fn distant_try_sees_a_bare_lease_past_hanging_masters() {
    let masters = Masters::enrolled(LONG);
    let _lease = masters.bare_lease(OWN);
    masters.suffer(Outage::Hanging, &[0, 1]);
    let way = masters.behind([Duration::from_millis(60); 5]);
    assert!(way.locks().mutex("job").unwrap().try_lock().optional().unwrap().is_none());
}

#[test]
fn slot_of_a_bare_majority_outlives_a_minority() {
    let masters = Masters::enrolled(LONG);
    let way = masters.behind([Duration::ZERO; 5]);
    [3, 4].into_iter().for_each(|node| way.wires[node].sever());
    assert_eq!(way.locks().record_slot("job", 7).unwrap(), SlotState::New);
    masters.suffer(Outage::Dead, &[0, 1]);
    // Without this key, the record counts as old.
    assert_eq!(masters.ask(2, &["DEL", &format!("lockset:{{job}}:slots:{:020}", 7)]), ":1\r\n");
    assert!(masters.locks().slots("job").unwrap().recorded.contains(&7));
    assert_eq!(masters.locks().record_slot("job", 7).unwrap(), SlotState::Old);
}

#[test]
fn slots_are_read_without_a_hanging_master() {
    let masters = Masters::enrolled(LONG);
    assert_eq!(masters.locks().record_slot("job", 7).unwrap(), SlotState::New);
    masters.suffer(Outage::Hanging, &[0]);
    assert!(masters.locks().slots("job").unwrap().recorded.contains(&7));
}

#[test]
fn stray_vote_is_neither_holder_nor_waiter() {
    let masters = Masters::enrolled(LONG);
    let _vote = job(&masters.server(0).url(), LONG).lock().unwrap();
    let slow = Duration::from_millis(20);
    let way = masters.behind([Duration::ZERO, slow, slow, slow, slow]);
    let status = way.locks().inspect("job").unwrap();
    assert_eq!(status.holders, []);
    assert_eq!(status.waiters, []);
}

#[test]
fn resumed_lease_wins_votes_and_keeps_its_fence() {
    let masters = Masters::enrolled(LONG);
    let locks = masters.locks();
    let lease = locks.resume(masters.bare_lease(OWN).into_ticket()).unwrap();
    masters.suffer(Outage::Dead, &[0, 1]);
    lease.renew().unwrap();
    assert_eq!(locks.inspect("job").unwrap().fence, Some(lease.fence()));
    release(lease);
    masters.nothing_is_left_on(&[2, 3, 4]);
}

/// The masters stand in three regions, and each region has one of the clients.
#[test]
fn one_of_simultaneous_tries_gets_the_lock() {
    with_both_keys(|keys| {
        let masters = Masters::enrolled(LONG);
        let delays = [[0, 0, 15, 15, 15], [15, 15, 0, 0, 15], [15, 15, 15, 15, 0]];
        let ways = delays.map(|delays| masters.behind(delays.map(Duration::from_millis)));
        let clients = ways.each_ref().map(|way| locks(&way.url_with(keys)));
        // On a busy machine, a try could spend its time on connecting and on loading scripts.
        for locks in &clients {
            release(locks.mutex("warm").unwrap().lock().unwrap());
        }
        for round in 0..6 {
            if round == 3 {
                masters.suffer(Outage::Dead, &[4]);
            }
            let start = &Barrier::new(clients.len());
            let leases = thread::scope(|scope| {
                let tries = clients.each_ref().map(|locks| {
                    let lock = locks.mutex(&format!("job/{round}")).unwrap();
                    scope.spawn(move || {
                        start.wait();
                        lock.try_lock().optional().unwrap()
                    })
                });
                tries.map(|thread| thread.join().unwrap())
            });
            assert_eq!(leases.iter().flatten().count(), 1, "round {round}");
        }
    });
}

pub(super) fn with_both_keys(test: impl Fn(&str) + Sync) {
    thread::scope(|scope| {
        scope.spawn(|| test(OWN));
        test(PLAIN);
    });
}

impl Masters {
    /// Five members of a quorum that has granted this TTL.
    pub(crate) fn enrolled(ttl: Duration) -> Self {
        let masters = Self::five();
        let lock = named(&masters.url(), "first", ttl);
        eventually("all servers are members", || {
            release(lock.lock().unwrap());
            (0..5).all(|node| masters.is_member(node))
        });
        masters
    }

    pub(crate) fn suffer(&self, outage: Outage, nodes: &[usize]) {
        nodes.iter().for_each(|&node| outage.strike(&mut self.server(node)));
    }

    fn url_with(&self, keys: &str) -> String {
        self.url().replace(',', &format!("{keys},")) + keys
    }

    /// Returns a lease that has only the votes of the first three masters.
    fn bare_lease(&self, keys: &str) -> RemoteLease {
        let rivals =
            [3, 4].map(|node| job(&(self.server(node).url() + keys), LONG).lock().unwrap());
        // The delay lets the other two masters refuse before the lease is granted.
        (0..3).for_each(|node| self.wires[node].delay(Duration::from_millis(50)));
        let lease = job(&self.url_with(keys), LONG).try_lock().unwrap();
        (0..3).for_each(|node| self.wires[node].delay(Duration::ZERO));
        rivals.into_iter().for_each(release);
        lease
    }
}
