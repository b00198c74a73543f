//! Tests faults in a quorum of five servers, which are also called *masters*. If two servers fail,
//! clients notice nothing. If three fail, the holder is told in time that it has lost the lock.
//!
//! A *vote* is one server's grant of the lock, and a *fence* is a number that rises with each
//! grant. A server that restarts empty has lost its votes and fences, but must not cause a second
//! holder or a lower fence. By default, Redis restarts with an old snapshot. Such a server
//! remembers that it belongs to a quorum, but has forgotten its latest votes. That server must not
//! cause such faults either.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use lockset_api::{Deadline, End, ErrorKind, Fence, Loss, Optional};
use lockset_remote::backend::{Attempt, Enrolled, Memory, Request};
use lockset_remote::{LeaseStore as _, RemoteLease, Renewal, SlotState, redis::Redis};
use testbed::{Redis as Server, eventually};

use super::{History, Masters, TTL, answered, contend};
use crate::common::store::request;
use crate::server::{LONG, brief, refused, release, runtime};

/// A TTL that is short enough for a test to wait until a lease expires, and long enough for the
/// lease to be renewed in time on a busy machine.
const BRIEF: Duration = Duration::from_secs(6);

/// The TTL for tests in which servers restart with a snapshot. It is short enough for a test to
/// wait until a lease expires, and long enough for a few restarts.
const RESTARTS: Duration = Duration::from_secs(4);

#[test]
fn two_killed_servers_go_unnoticed() {
    let masters = Masters::five();
    masters.server(1).kill().unwrap();
    masters.server(3).kill().unwrap();
    works_as_ever(&masters);
}

#[test]
fn two_hanging_servers_go_unnoticed() {
    let masters = Masters::five();
    let before = masters.lock();
    release(before.lock().unwrap());
    masters.server(0).pause().unwrap();
    masters.server(4).pause().unwrap();
    works_as_ever(&masters);
    release(before.lock().unwrap());
    // When the servers resume, they run the requests that have arrived meanwhile, and so vote late.
    // These votes have to be released, too.
    masters.server(0).resume().unwrap();
    masters.server(4).resume().unwrap();
    masters.nothing_is_left_on(&[0, 1, 2, 3, 4]);
}

#[test]
fn two_cut_off_servers_go_unnoticed() {
    let masters = Masters::five();
    let before = masters.lock();
    release(before.lock().unwrap());
    masters.wires[2].sever();
    masters.wires[3].silence();
    works_as_ever(&masters);
    release(before.lock().unwrap());
    masters.wires[2].heal();
    masters.nothing_is_left_on(&[0, 1, 2, 3, 4]);
}

#[test]
fn two_distant_servers_go_unnoticed() {
    // This delay applies in each direction, so a round trip takes longer than `works_as_ever`
    // allows.
    let far = Duration::from_millis(400);
    let near = Duration::ZERO;
    let masters = Masters::with_delays([near, far, near, near, far]);
    works_as_ever(&masters);
    masters.nothing_is_left_on(&[0, 1, 2, 3, 4]);
}

/// First, two masters restart empty, but the holder still has the votes of the other three. Later,
/// only three masters vote for a holder, and two of these restart empty. If the restarted masters
/// voted again at once, they would form a majority with the two masters that have not voted.
#[test]
#[ignore = "slow: cargo xtask prove"]
fn two_emptied_servers_do_no_harm() {
    let masters = Masters::five();
    let (history, ttl) = (History::default(), BRIEF);
    let restart = |nodes: [usize; 2]| {
        nodes.into_iter().for_each(|node| masters.server(node).restart().unwrap());
    };
    let lease = history.take(&masters.lock_for(ttl));
    restart([1, 2]);
    lease.renew().unwrap();
    history.release(lease);
    for node in [1, 2] {
        eventually("the server is a member again", || {
            history.release(history.take(&masters.lock_for(ttl)));
            masters.is_member(node)
        });
    }
    masters.nothing_is_left_on(&[0, 1, 2, 3, 4]);

    [3, 4].into_iter().for_each(|node| masters.wires[node].sever());
    let lease = history.take(&masters.lock_for(ttl).with_renewal(Renewal::Never));
    [3, 4].into_iter().for_each(|node| masters.wires[node].heal());
    restart([1, 2]);
    let next = history.take(&masters.lock_for(ttl));
    assert!(lease.lost().is_lost());
    history.release(next);
    works_as_ever(&masters);
}

#[test]
fn holder_without_majority_is_told_in_time() {
    let masters = Masters::five();
    let ttl = Duration::from_secs(8);
    let history = History::default();
    let lease = history.take(&masters.lock_for(ttl));
    masters.server(0).kill().unwrap();
    masters.server(1).pause().unwrap();
    lease.renew().unwrap();
    masters.server(2).kill().unwrap();
    let third_lost = Instant::now();
    // Renewals fail from here on, but the lease has not expired yet.
    assert_eq!(lease.lost().wait(Deadline::after(ttl / 4)), None);
    let other = masters.lock_for(ttl);
    let error = other.try_lock().optional().unwrap_err();
    assert!(matches!(error.kind(), ErrorKind::Unavailable | ErrorKind::Unknown), "{error}");
    let told = lease.lost().wait(Deadline::at(third_lost + ttl));
    assert_eq!(told, Some(End::Lost(Loss::Expired)), "should be told before its votes can expire");
    masters.server(1).resume().unwrap();
    history.release(history.take(&other));
}

/// The test causes faults of several kinds, at two masters at a time. Even so, no two clients hold
/// the lock at once, no client waits for long, and fences rise with each grant.
#[test]
#[ignore = "slow: cargo xtask prove"]
fn fences_rise_through_faults() {
    let masters = Masters::five();
    let (history, stop) = (History::default(), AtomicBool::new(false));
    let more = || {
        let before = history.len();
        eventually("ten more grants", || history.len() >= before + 10);
    };
    thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| {
                let lock = masters.lock_for(BRIEF);
                // Relaxed: the flag publishes no other data.
                while !stop.load(Ordering::Relaxed) {
                    history.end(&history.take(&lock));
                }
            });
        }
        more();
        for round in 0..3 {
            let (one, other) = (round, round + 2);
            masters.server(one).pause().unwrap();
            masters.wires[other].sever();
            more();
            masters.server(one).resume().unwrap();
            masters.wires[other].heal();
            more();
            masters.wires[one].cut();
            masters.server(other).kill().unwrap();
            more();
            masters.server(other).restart().unwrap();
            more();
            eventually("the server is a member again", || masters.is_member(other));
            more();
        }
        // Relaxed: as above.
        stop.store(true, Ordering::Relaxed);
    });
}

/// A holder neither renews nor releases its lease. After the lease has expired, the next holder
/// gets a greater fence.
#[test]
fn fence_rises_after_expiry() {
    let masters = Masters::five();
    let lease = brief(&masters.lock_for(Duration::from_secs(1)).with_renewal(Renewal::Never));
    let next = masters.lock().lock().unwrap();
    assert!(lease.lost().is_lost(), "the first lease should be lost");
    assert!(next.fence() > lease.fence());
    release(next);
}

#[test]
fn new_quorum_works_at_once() {
    let masters = Masters::five();
    release(masters.lock().lock().unwrap());
    for node in 0..5 {
        eventually("the server is a member", || masters.is_member(node));
    }
}

#[test]
fn emptied_server_does_not_vote_again() {
    let masters = Masters::members(BRIEF);
    let next = forgotten_vote_is_not_repeated(&masters, BRIEF);
    eventually("the server is a member again", || masters.is_member(2));
    release(next);
}

#[test]
fn reloaded_server_does_not_vote_again() {
    release(forgotten_vote_is_not_repeated(&Masters::with_snapshots(RESTARTS), RESTARTS));
}

/// Three masters have voted, and one of them restarts without its vote. If that master voted again
/// at once, it would form a majority with the two masters that have not voted. Returns the next
/// lease.
fn forgotten_vote_is_not_repeated(masters: &Masters, ttl: Duration) -> RemoteLease {
    [3, 4].into_iter().for_each(|node| masters.wires[node].sever());
    let lease = answered(|| masters.lock_for(ttl).with_renewal(Renewal::Never).lock());
    masters.server(2).restart().unwrap();
    [3, 4].into_iter().for_each(|node| masters.wires[node].heal());
    granted_after(&lease, masters, ttl)
}

/// Takes the lock, which must not be granted before `lease` has ended.
fn granted_after(lease: &RemoteLease, masters: &Masters, ttl: Duration) -> RemoteLease {
    let next = answered(|| masters.lock_for(ttl).lock());
    assert!(lease.remaining().is_zero(), "granted twice: {:?} were left", lease.remaining());
    assert!(next.fence() > lease.fence());
    next
}

/// Fences start from the client's clock, which may be behind. So a master that restarts empty must
/// go on to issue fences that are greater than any fence that the other masters remember.
#[test]
#[ignore = "slow: cargo xtask prove"]
fn emptied_server_learns_fences() {
    let masters = Masters::five();
    let lock = masters.lock_for(BRIEF);
    release(answered(|| lock.lock()));
    masters.nothing_is_left_on(&[0, 1, 2, 3, 4]);
    // A fence as high as this one would come from a client whose clock is far ahead.
    let ahead = 8_000_000_000_000_000;
    for node in 0..5 {
        let fence = ahead.to_string();
        let server = masters.server(node);
        server.command(&["HSET", "lockset:{job}", "fence", &fence]).unwrap();
        server.command(&["HSET", "lockset:member", "top", &fence]).unwrap();
    }
    let history = History::default();
    history.release(history.take(&lock));
    for node in [1, 4, 0] {
        masters.server(node).restart().unwrap();
        eventually("the server is a member again", || {
            // Uses another lock, so that the master does not vote for the lock `job` meanwhile.
            let other = masters.locks().mutex("other").unwrap().with_ttl(BRIEF).unwrap();
            drop(other.lock());
            masters.is_member(node)
        });
    }
    // The three masters that can still be reached have all restarted, one after the other, and
    // forgotten the lock.
    [2, 3].into_iter().for_each(|node| masters.wires[node].sever());
    history.release(history.take(&masters.lock_for(BRIEF)));
    assert!([0, 1, 4].iter().all(|&node| masters.counter(node) > ahead));
}

/// All masters have restarted. They must not act as a new quorum, because a new quorum would grant
/// the lock at once.
#[test]
fn reloaded_servers_are_no_new_quorum() {
    let masters = Masters::with_snapshots(RESTARTS);
    let lease = answered(|| masters.lock_for(RESTARTS).with_renewal(Renewal::Never).lock());
    (0..5).for_each(|node| masters.server(node).restart().unwrap());
    assert!(masters.lock_for(RESTARTS).try_lock().optional().is_err());
    release(granted_after(&lease, &masters, RESTARTS));
}

/// The masters have saved their votes before they restart. At first, they do not vote for other
/// clients, but they still renew the holder's lease.
#[test]
fn lease_outlives_restarts_that_keep_its_votes() {
    let masters = Masters::with_snapshots(LONG);
    let lease = masters.lock_for(LONG).lock().unwrap();
    for node in 0..5 {
        masters.ask(node, &["SAVE"]);
        masters.server(node).restart().unwrap();
    }
    refused(masters.lock_for(LONG).try_lock().optional(), ErrorKind::Unavailable, "rejoining");
    lease.renew().unwrap();
    release(lease);
}

/// Two masters are down for good, and a third one restarts. The restarted master must be able to
/// vote again, although the two dead masters cannot answer.
#[test]
fn reloaded_server_votes_again_without_minority() {
    let masters = Masters::with_snapshots(RESTARTS);
    [0, 1].into_iter().for_each(|node| masters.server(node).kill().unwrap());
    masters.server(2).restart().unwrap();
    release(answered(|| masters.lock_for(RESTARTS).lock()));
}

/// No client uses the quorum while the server waits.
#[test]
fn waiting_time_begins_with_restart() {
    let mut server = Server::start().unwrap();
    let store = Redis::new(&server.url()).unwrap();
    let runtime = runtime();
    let enroll = |time| {
        runtime.block_on(store.recall()).unwrap();
        runtime.block_on(store.enroll(time, Memory::new(Fence::new(7), time))).unwrap()
    };
    assert_eq!(enroll(Duration::ZERO), Enrolled::Yes);
    server.command(&["SAVE"]).unwrap();
    server.restart().unwrap();
    // The uptime is counted in whole seconds, so it may be a second too long.
    eventually("the waiting time is over", || {
        let info = server.command(&["INFO", "server"]).unwrap();
        let uptime = info.lines().find_map(|line| line.strip_prefix("uptime_in_seconds:"));
        uptime.unwrap().parse::<u32>().unwrap() >= 2
    });
    let second = Duration::from_secs(1);
    assert_eq!(enroll(second), Enrolled::Yes);
    // The uptime does not say when a server was emptied.
    server.command(&["FLUSHALL"]).unwrap();
    assert_eq!(enroll(second), Enrolled::In(second));
}

#[test]
fn waiter_outlasts_missing_majority_at_first_attempt() {
    let masters = Masters::members(TTL);
    (0..3).for_each(|node| masters.wires[node].sever());
    let lock = masters.lock();
    refused(lock.try_lock().optional(), ErrorKind::Unavailable, "no majority");
    let votes = masters.counter(4);
    let waiting = lock.request(Deadline::after(LONG));
    eventually("the waiter has made an attempt", || masters.counter(4) > votes);
    (0..3).for_each(|node| masters.wires[node].heal());
    release(crate::common::queue::granted(waiting));
}

/// Three servers record a slot. One of them forgets it, and so forms a majority with the two servers
/// that have missed it.
#[test]
fn restart_does_not_make_slot_new() {
    let masters = Masters::with_snapshots(RESTARTS);
    [3, 4].into_iter().for_each(|node| masters.wires[node].sever());
    assert_eq!(masters.locks().record_slot("job", 7).unwrap(), SlotState::New);
    masters.server(2).restart().unwrap();
    [3, 4].into_iter().for_each(|node| masters.wires[node].heal());

    let far = masters.behind([Duration::ZERO; 5]);
    [0, 1].into_iter().for_each(|node| far.wires[node].sever());
    refused(far.locks().record_slot("job", 7), ErrorKind::Unknown, "may have lost its writes");

    release(answered(|| far.lock_for(RESTARTS).lock()));
    let slow = Duration::from_millis(50);
    let far = masters.behind([slow, slow, Duration::ZERO, Duration::ZERO, Duration::ZERO]);
    assert_eq!(far.locks().record_slot("job", 7).unwrap(), SlotState::Old);
    assert_eq!(far.locks().record_slot("job", 8).unwrap(), SlotState::New);
}

#[test]
fn rolling_restarts_make_no_second_holder() {
    restart_in_turn(2);
}

#[test]
#[ignore = "slow: cargo xtask prove"]
fn hundred_rolling_restarts_make_no_second_holder() {
    // A round spends most of its time waiting for the TTL, so the test runs four quorums in
    // parallel.
    thread::scope(|scope| (0..4).for_each(|_| drop(scope.spawn(|| restart_in_turn(25)))));
}

/// In each round, three of five masters restart during a lease, one after the other, so that at
/// most one is down at any time. Afterwards, a majority of the masters has forgotten its votes for
/// the lease.
fn restart_in_turn(rounds: usize) {
    let (masters, history) = (Masters::with_snapshots(RESTARTS), History::default());
    for round in 0..rounds {
        let lease = history.take(&masters.lock_for(RESTARTS).with_renewal(Renewal::Never));
        for node in round..round + 3 {
            masters.server(node % 5).restart().unwrap();
        }
        history.release(history.take(&masters.lock_for(RESTARTS)));
        drop(lease);
        masters.save();
    }
}

/// A server notices its own restart because its process id has changed. It stores that id when it
/// becomes a member of a quorum. The stored data of Lockset 0.1.0 lacks the id. Even so, such a
/// quorum must keep voting without a pause. A server is a member if it has the field `base`, so a
/// restart must remove that field.
#[test]
fn members_of_first_version_stay_members() {
    let mut server = Server::start().unwrap();
    let (store, runtime, vote) = (Redis::new(&server.url()).unwrap(), runtime(), vote());
    let old = ["HSET", "lockset:member", "base", "7", "top", "7", "longest", "5000"];
    server.command(&old).unwrap();
    let attempt = || runtime.block_on(store.attempt(&vote, Duration::ZERO)).unwrap();
    let recall = || runtime.block_on(store.recall()).unwrap();
    assert_eq!(recall(), Some(Memory::new(Fence::new(7), Duration::from_secs(5))));
    assert_eq!(attempt(), Attempt::Granted(Fence::new(8)));

    server.command(&["SAVE"]).unwrap();
    server.restart().unwrap();
    assert_eq!(attempt(), Attempt::Stranger);
    assert_eq!(recall(), Some(Memory::new(Fence::new(8), LONG).outdated()));
    assert_eq!(server.command(&["HEXISTS", "lockset:member", "base"]).unwrap(), ":0\r\n");
}

/// The time limit in `works_as_ever`: shorter than a round trip to a distant server, and far
/// shorter than the time limit for a server that does not answer.
const SOON: Duration = Duration::from_millis(500);

/// The lock is taken, renewed and released as if nothing were wrong.
fn works_as_ever(masters: &Masters) {
    let history = History::default();
    let lock = masters.lock();
    history.release(history.take(&lock));
    // Some rounds are slow on a busy machine. All rounds would be slow if the client waited for the
    // faulty servers.
    eventually("the lock is taken, renewed and released soon", || {
        let began = Instant::now();
        let lease = history.take(&lock);
        lease.renew().unwrap();
        history.release(lease);
        began.elapsed() < SOON
    });
    contend(masters, TTL, 4, 5, &history);
}

/// A request for a vote in a quorum.
fn vote() -> Request {
    let mut vote = request(LONG);
    vote.floor = Some(Fence::new(1));
    vote
}

impl Masters {
    /// Starts five masters, and waits until all are members of the quorum and the lock is free. The
    /// longest TTL that they have seen is `ttl`.
    fn members(ttl: Duration) -> Self {
        let masters = Self::five();
        let lock = masters.lock_for(ttl);
        eventually("all servers are members", || {
            release(answered(|| lock.lock()));
            (0..5).all(|node| masters.is_member(node))
        });
        masters.nothing_is_left_on(&[0, 1, 2, 3, 4]);
        masters
    }

    /// Like `members`, but each master also saves a snapshot.
    fn with_snapshots(ttl: Duration) -> Self {
        let masters = Self::members(ttl);
        masters.save();
        masters
    }

    /// Saves a snapshot on each master while the lock is free. A master loads its snapshot when it
    /// restarts.
    fn save(&self) {
        self.nothing_is_left_on(&[0, 1, 2, 3, 4]);
        (0..5).for_each(|node| drop(self.ask(node, &["SAVE"])));
    }
}
