//! Tests `Redlock`, a lock that must be granted by a majority of servers. The five servers are
//! simulated in memory, with faults. Time is simulated too, so times are exact to the millisecond.
//!
//! Here, a server is called a node, and a lease on a single node is called a vote. Each vote has a
//! fence, a number that rises with each grant. If the votes of a majority have different fences, a
//! second round raises the lower fences to the greatest fence.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use lockset_api::{Deadline, End, ErrorKind, Fence, Loss, Name, Optional};
use lockset_remote::backend::{Attempt, Op, Raised, Renewed, Request, StoreError};
use lockset_remote::holder::hash;
use lockset_remote::{
    LeaseStore, Locks, RemoteLease, RemoteLock, Renewal, RequestId, SlotNotes, Slots, Withdrawn,
    redlock::Redlock,
};
use tokio::runtime::{Builder, Handle};

use crate::simulated::{CERTAIN, TTL, now, pass};

/// A start value for the nodes' fences. A client asks for a fence of at least its clock's time in
/// microseconds. `AHEAD` is greater than any clock's time, so the clock does not affect fences that
/// start at `AHEAD`.
const AHEAD: u64 = 1 << 60;

#[test]
fn healthy_quorum_raises_no_fence() {
    simulate(async |nodes| {
        let mut last = None;
        for _ in 0..20 {
            // Each round uses a new client, which does not know the earlier fences.
            let lease = lock(&nodes).lock_async().await.unwrap();
            assert!(Some(lease.fence()) > last);
            last = Some(lease.fence());
            release(lease).await;
        }
        assert!(nodes.iter().all(|node| node.state().raises == 0));
    });
}

/// An attempt ends as soon as three of the five nodes have voted. The two slow nodes vote after the
/// lock was released, and their votes are released as well.
#[test]
fn slow_minority_delays_nothing() {
    simulate(async |nodes| {
        for (node, delay) in nodes.iter().zip([500, 10, 10, 500, 10]) {
            node.state().delay = Duration::from_millis(delay);
        }
        let began = now();
        let lease = lock(&nodes).lock_async().await.unwrap();
        assert!(now() - began < Duration::from_millis(15), "{:?}", now() - began);
        release(lease).await;
        assert!(now() - began < Duration::from_millis(30), "{:?}", now() - began);
        pass(Duration::from_secs(3)).await;
        assert!(nodes.iter().all(|node| node.holder().is_none()), "a late vote was kept");
    });
}

#[test]
fn silent_minority_hardly_delays_slots_and_their_notes() {
    simulate(async |nodes| {
        nodes.iter().for_each(|node| node.state().delay = Duration::from_millis(10));
        nodes[..2].iter().for_each(|node| node.state().health = Health::Silent);
        let locks = locks(&nodes);
        let began = now();
        locks.note_slots_async("job", &SlotNotes::new("done", &[]).unwrap()).await.unwrap();
        let slots = locks.slots_async("job").await.unwrap();
        assert!(now() - began < Duration::from_millis(150), "{:?}", now() - began);
        assert!(slots.notes.contains("done"), "{slots:?}");
    });
}

#[test]
fn late_vote_is_kept_until_release() {
    simulate(async |nodes| {
        nodes[4].state().delay = Duration::from_millis(500);
        let lease = lock(&nodes).lock_async().await.unwrap();
        pass(Duration::from_secs(3)).await;
        assert!(nodes[4].holder().is_some());
        release(lease).await;
        pass(Duration::from_secs(3)).await;
        assert!(nodes[4].holder().is_none());
    });
}

/// The nodes have different fences, so the attempt needs two rounds. The lease's time counts from
/// the start of the first round.
#[test]
fn lease_counts_from_first_round() {
    simulate(async |nodes| {
        let way = Duration::from_millis(700);
        for (node, count) in nodes.iter().zip([5, 4, 3, 2, 1]) {
            node.state().delay = way;
            node.state().counter = AHEAD + count;
        }
        let began = now();
        let lease = lock(&nodes).with_renewal(Renewal::Never).lock_async().await.unwrap();
        assert!(now() - began >= way * 2, "the attempt took only one round");
        assert_eq!(lease.remaining() + (now() - began), CERTAIN);
    });
}

#[test]
fn renewal_needs_majority_of_all_servers() {
    simulate(async |nodes| {
        [3, 4].into_iter().for_each(|node| nodes[node].state().health = Health::Silent);
        let lease = lock(&nodes).lock_async().await.unwrap();
        pass(TTL * 2).await;
        assert!(!lease.lost().is_lost());
        nodes[2].state().health = Health::Silent;
        let silent = now();
        assert_eq!(lease.lost().await, End::Lost(Loss::Expired));
        assert!(now() - silent <= TTL, "lasted {:?} with two of five nodes", now() - silent);
    });
}

#[test]
fn majority_decides_on_loss() {
    simulate(async |nodes| {
        let lease = lock(&nodes).lock_async().await.unwrap();
        // Lets the late votes arrive.
        pass(TTL).await;
        [0, 1].into_iter().for_each(|node| nodes[node].take(TTL * 100));
        pass(TTL * 3).await;
        assert!(!lease.lost().is_lost(), "two of five nodes ended the lease");
        // If a third node fails, no majority confirms the lease, and no majority reports it as
        // gone. The renewal then fails with an error, and is repeated until the lease expires.
        nodes[2].state().health = Health::Down;
        pass(TTL / 2).await;
        assert!(!lease.lost().is_lost(), "a fault counted as a loss");
        nodes[2].state().health = Health::Well;
        pass(TTL * 3).await;
        assert!(!lease.lost().is_lost());
        nodes[2].state().holder = None;
        let gone = now();
        assert_eq!(lease.lost().await, End::Lost(Loss::Revoked));
        assert!(now() - gone <= TTL / 2);
    });
}

#[test]
fn lost_release_is_repeated() {
    simulate(async |nodes| {
        let lease = lock(&nodes).lock_async().await.unwrap();
        pass(Duration::from_secs(1)).await;
        nodes[1].state().health = Health::Deaf;
        nodes[4].state().health = Health::Down;
        release(lease).await;
        pass(Duration::from_secs(3)).await;
        assert!(nodes[1].holder().is_some() && nodes[4].holder().is_some());
        [1, 4].into_iter().for_each(|node| nodes[node].state().health = Health::Well);
        pass(Duration::from_secs(3)).await;
        assert!(nodes.iter().all(|node| node.holder().is_none()), "a vote was kept");
    });
}

/// While the nodes hang, each caller that gives up leaves a release for each node. Only the first of
/// these releases frees a vote.
#[test]
fn release_is_repeated_after_thousands_of_later_ones() {
    simulate(async |nodes| {
        let lock = lock(&nodes).with_ttl(TTL * 10).unwrap();
        let lease = lock.lock_async().await.unwrap();
        pass(Duration::from_secs(1)).await;
        nodes[4].state().health = Health::Deaf;
        release(lease).await;
        pass(Duration::from_secs(3)).await;
        nodes.iter().for_each(|node| node.state().health = Health::Deaf);
        let soon = Deadline::at(now() + Duration::from_millis(100));
        let waiters: Vec<_> = (0..3000).map(|_| lock.request(soon)).collect();
        pass(Duration::from_secs(10)).await;
        drop(waiters);
        assert!(nodes[4].holder().is_some());
        nodes.iter().for_each(|node| node.state().health = Health::Well);
        pass(Duration::from_secs(3)).await;
        assert!(nodes.iter().all(|node| node.holder().is_none()), "a vote was kept");
    });
}

#[test]
fn minority_votes_are_released() {
    simulate(async |nodes| {
        [2, 3, 4].into_iter().for_each(|node| nodes[node].take(TTL * 100));
        let lock = lock(&nodes);
        assert!(lock.try_lock_async().await.optional().unwrap().is_none());
        pass(Duration::from_millis(1)).await;
        assert!([0, 1].iter().all(|&node| nodes[node].holder().is_none()), "a vote was kept");
        let patient = lock.request(Deadline::at(now() + TTL));
        assert!(patient.await.optional().unwrap().is_none());
        pass(Duration::from_millis(1)).await;
        assert!([0, 1].iter().all(|&node| nodes[node].holder().is_none()), "a vote was kept");
        nodes[3].state().holder = None;
        release(lock.lock_async().await.unwrap()).await;
    });
}

/// Once a majority has answered, `try_lock` waits only briefly for silent nodes.
#[test]
fn try_does_not_wait_for_silent_servers() {
    simulate(async |nodes| {
        nodes[4].state().health = Health::Silent;
        [0, 1].into_iter().for_each(|node| nodes[node].take(Duration::from_millis(2)));
        // In the first bid, two nodes vote for this request, two refuse, and one does not answer.
        let began = now();
        assert!(lock(&nodes).try_lock_async().await.optional().unwrap().is_some());
        assert!(now() - began < Duration::from_millis(20), "{:?}", now() - began);
    });
}

#[test]
fn votes_that_stay_split_are_an_error() {
    simulate(async |nodes| {
        nodes.iter().zip([1, 1, 2, 2, 3]).for_each(|(node, rival)| node.vote_for(rival, TTL));
        let began = now();
        let error = lock(&nodes).try_lock_async().await.optional().unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Unavailable, "{error}");
        assert!(error.to_string().contains("the votes stay split"), "{error}");
        assert!(now() - began < Duration::from_secs(1), "{:?}", now() - began);
    });
}

/// A dead process has left a vote on one of the three near nodes.
#[test]
fn try_gets_free_lock_from_distant_servers() {
    simulate(async |nodes| {
        nodes[0].take(TTL);
        [3, 4].into_iter().for_each(|node| nodes[node].state().delay = Duration::from_millis(80));
        assert!(lock(&nodes).try_lock_async().await.optional().unwrap().is_some());
    });
}

/// Two of the three nodes that have granted the lease fail before its first renewal.
#[test]
fn bare_majority_outlives_a_minority_at_once() {
    for health in [Health::Down, Health::Deaf] {
        for time in [Duration::ZERO, TTL * 3] {
            simulate(async |nodes| {
                [3, 4].into_iter().for_each(|node| nodes[node].take(Duration::from_millis(1)));
                let lease = lock(&nodes).lock_async().await.unwrap();
                [0, 1].into_iter().for_each(|node| nodes[node].state().health = health);
                pass(time).await;
                let began = now();
                release(lease).await;
                assert!(now() - began < Duration::from_millis(20), "{:?}", now() - began);
            });
        }
    }
}

/// The revocation has reached three nodes, one of which then fails.
#[test]
fn revoked_votes_are_not_won_back() {
    simulate(async |nodes| {
        let lease = lock(&nodes).lock_async().await.unwrap();
        pass(TTL).await;
        (0..3).for_each(|node| nodes[node].state().holder = None);
        nodes[2].state().health = Health::Down;
        pass(TTL).await;
        assert!(lease.lost().is_lost());
    });
}

#[test]
fn vote_that_is_added_after_the_release_is_returned() {
    simulate(async |nodes| {
        nodes[4].take(Duration::from_millis(1));
        let lease = lock(&nodes).lock_async().await.unwrap();
        pass(Duration::from_millis(10)).await;
        nodes[4].state().delay = Duration::from_millis(400);
        lease.renew_async().await.unwrap();
        pass(Duration::from_millis(500)).await;
        // The release overtakes the request for the vote.
        nodes[4].state().delay = Duration::ZERO;
        release(lease).await;
        assert_eq!(nodes[4].state().counter, 0);
        pass(Duration::from_secs(1)).await;
        assert!(nodes[4].state().counter > 0, "the node has not voted");
        assert_eq!(nodes[4].holder(), None);
    });
}

#[test]
fn missing_majority_is_an_error() {
    simulate(async |nodes| {
        [1, 2, 3].into_iter().for_each(|node| nodes[node].state().health = Health::Silent);
        let error = lock(&nodes).try_lock_async().await.optional().unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Unavailable, "{error}");
        assert!(error.to_string().contains("redlock:"), "{error}");
        assert!(error.to_string().contains("no majority"), "{error}");
        pass(Duration::from_millis(10)).await;
        assert!([0, 4].iter().all(|&node| nodes[node].holder().is_none()));
        // The silent nodes did receive the attempt. The release is repeated until they answer.
        [1, 2, 3].into_iter().for_each(|node| nodes[node].state().health = Health::Well);
        pass(TTL / 2).await;
        assert!(nodes.iter().all(|node| node.holder().is_none()), "a vote was kept");
    });
}

/// Each node of a majority adopts the greatest fence in the majority's replies. Otherwise the next
/// majority could grant a smaller fence, because two majorities may have only one node in common.
#[test]
fn fences_rise_across_majorities() {
    simulate(async |nodes| {
        nodes[0].state().counter = AHEAD + 100;
        (1..5).for_each(|node| nodes[node].state().counter = AHEAD);
        let mut last = None;
        for silent in [[3, 4], [0, 1], [0, 4], [1, 2], [2, 3], [0, 3]] {
            silent.into_iter().for_each(|node| nodes[node].state().health = Health::Silent);
            // A new client, which does not know the earlier fences.
            let lease = lock(&nodes).lock_async().await.unwrap();
            assert!(Some(lease.fence()) > last, "{} after {last:?}", lease.fence());
            last = Some(lease.fence());
            let agreed = |node: &&Node| node.state().counter == lease.fence().value();
            assert!(nodes.iter().filter(agreed).count() >= 3, "no majority has this fence");
            release(lease).await;
            silent.into_iter().for_each(|node| nodes[node].state().health = Health::Well);
            pass(TTL * 3).await;
        }
    });
}

/// A vote that expires between the two rounds does not count.
#[test]
fn unconfirmed_fence_is_not_granted() {
    simulate(async |nodes| {
        nodes[0].state().counter = AHEAD + 100;
        (1..3).for_each(|node| nodes[node].state().counter = AHEAD);
        [3, 4].into_iter().for_each(|node| nodes[node].take(TTL * 100));
        // Two nodes refuse to raise their counters, as they do if their votes have expired.
        [1, 2].into_iter().for_each(|node| nodes[node].state().refusals = usize::MAX);
        nodes[0].state().step = 100;
        let error = lock(&nodes).try_lock_async().await.optional().unwrap_err();
        assert!(error.to_string().contains("have not confirmed the fence"), "{error}");
        let error = lock(&nodes).request(Deadline::at(now() + TTL)).await.optional().unwrap_err();
        assert!(error.to_string().contains("have not confirmed the fence"), "{error}");
        [1, 2].into_iter().for_each(|node| nodes[node].state().refusals = 1);
        pass(Duration::from_millis(1)).await;
        assert!((0..3).all(|node| nodes[node].holder().is_none()), "a vote was kept");
        release(lock(&nodes).lock_async().await.unwrap()).await;
    });
}

/// These nodes have no queues, so each client attempts again after random pauses.
#[test]
fn polling_contenders_all_succeed() {
    simulate(async |nodes| {
        (0..5).for_each(|node| nodes[node].state().delay = Duration::from_millis(2));
        let mut turns = Vec::new();
        let began = now();
        for _ in 0..8 {
            let lock = lock(&nodes);
            turns.push(tokio::spawn(async move {
                for _ in 0..10 {
                    release(lock.lock_async().await.unwrap()).await;
                }
            }));
        }
        for turn in turns {
            turn.await.unwrap();
        }
        assert!(now() - began < Duration::from_secs(20), "{:?} for 80 turns", now() - began);
        pass(Duration::from_secs(1)).await;
        assert!(nodes.iter().all(|node| node.holder().is_none()));
    });
}

/// Runs a test on five nodes in simulated time.
fn simulate<F: Future<Output = ()>>(test: impl FnOnce([Node; 5]) -> F) {
    let runtime = Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
    runtime.block_on(async { test([0, 1, 2, 3, 4].map(Node::new)).await });
}

/// Opens the lock with a new client, as another process would.
fn lock(nodes: &[Node]) -> RemoteLock {
    locks(nodes).mutex("job").and_then(|lock| lock.with_ttl(TTL)).unwrap()
}

fn locks(nodes: &[Node]) -> Locks {
    let store = |node: &Node| Arc::new(node.clone()) as Arc<dyn LeaseStore>;
    let quorum = Redlock::new(nodes.iter().map(store).collect()).unwrap();
    Locks::on(&Handle::current(), quorum)
}

async fn release(lease: RemoteLease) {
    lease.release_async().await.unwrap();
}

/// One of the five servers.
#[derive(Clone)]
struct Node {
    label: String,
    state: Arc<Mutex<State>>,
}

impl Node {
    fn new(number: usize) -> Self {
        Self { label: format!("node {number}"), state: Arc::default() }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    fn holder(&self) -> Option<RequestId> {
        self.state().holder().map(|(id, _)| id)
    }

    /// Gives the vote to another request, which is the same on all nodes.
    fn take(&self, time: Duration) {
        self.vote_for(1, time);
    }

    fn vote_for(&self, rival: u8, time: Duration) {
        self.state().holder = Some((format!("{rival:032x}").parse().unwrap(), now() + time));
    }

    fn exchange<'a, T: Send + 'a>(
        &'a self,
        act: impl FnOnce(&mut State) -> T + Send + 'a,
    ) -> Op<'a, T> {
        Box::pin(async move {
            let delay = self.state().delay;
            pass(delay / 2).await;
            let health = self.state().health;
            let answer = match health {
                Health::Well => act(&mut self.state()),
                Health::Silent => {
                    act(&mut self.state());
                    core::future::pending().await
                }
                Health::Deaf => core::future::pending().await,
                Health::Down => return Err(StoreError::unreachable("down")),
            };
            pass(delay / 2).await;
            Ok(answer)
        })
    }
}

#[derive(Default)]
struct State {
    counter: u64,
    /// By how much each vote raises the counter beyond what is needed.
    step: u64,
    holder: Option<(RequestId, Instant)>,
    /// How long an exchange takes, half of it in each direction.
    delay: Duration,
    health: Health,
    raises: usize,
    /// How many of the next calls of `raise` are refused.
    refusals: usize,
    notes: BTreeSet<String>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Health {
    #[default]
    Well,
    /// It handles requests, but its answers are lost.
    Silent,
    /// Requests to it are lost.
    Deaf,
    /// It refuses connections.
    Down,
}

impl State {
    fn holder(&self) -> Option<(RequestId, Instant)> {
        self.holder.filter(|(_, until)| *until > now())
    }

    fn is_held_by(&self, id: RequestId) -> bool {
        self.holder().is_some_and(|(holder, _)| holder == id)
    }
}

impl LeaseStore for Node {
    fn label(&self) -> &str {
        &self.label
    }

    fn attempt<'a>(&'a self, request: &'a Request, _: Duration) -> Op<'a, Attempt> {
        self.exchange(|state| {
            if let Some((id, until)) = state.holder().filter(|(id, _)| *id != request.id) {
                return Attempt::VotedFor { rival: hash(&id.to_string()), held: until - now() };
            }
            let floor = request.floor.expect("a quorum sets a floor").value();
            state.counter = floor.max(state.counter + 1) + state.step;
            state.holder = Some((request.id, now() + request.ttl));
            Attempt::Granted(Fence::new(state.counter))
        })
    }

    fn renew<'a>(&'a self, request: &'a Request) -> Op<'a, Renewed> {
        self.exchange(|state| {
            if !state.is_held_by(request.id) {
                return Renewed::Gone;
            }
            state.holder = Some((request.id, now() + request.ttl));
            Renewed::Yes
        })
    }

    fn release<'a>(&'a self, request: &'a Request) -> Op<'a, Withdrawn> {
        self.exchange(|state| {
            if !state.is_held_by(request.id) {
                return Withdrawn::NotHeld;
            }
            state.holder = None;
            Withdrawn::Freed
        })
    }

    fn raise<'a>(&'a self, request: &'a Request, fence: Fence) -> Op<'a, Raised> {
        self.exchange(move |state| {
            state.raises += 1;
            if state.refusals > 0 {
                state.refusals -= 1;
                return Raised::No;
            }
            if !state.is_held_by(request.id) || state.counter > fence.value() {
                return Raised::No;
            }
            state.counter = fence.value();
            Raised::Yes
        })
    }

    fn slots<'a>(&'a self, _: &'a Name) -> Op<'a, Slots> {
        self.exchange(|state| Slots::new([], state.notes.clone()))
    }

    fn note_slots<'a>(&'a self, _: &'a Name, notes: &'a SlotNotes) -> Op<'a, ()> {
        self.exchange(|state| notes.apply(&mut state.notes))
    }
}
