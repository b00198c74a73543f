//! The servers (nodes) of a quorum, and the state that all requests to them share. A *vote* is a
//! lease that one node grants, and a *bid* is one try to win the votes of a majority.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use lockset_api::{Error, Fence};
use tokio::time::sleep;

use super::Surroundings;
use super::ballot::Ballot;
use super::bid::Bid;
use super::held::Held;
use super::node::{Exchange, Node, Released, Round, limit};
use crate::clock::{limited, now};
use crate::mutex::Mutex;
use crate::request::{Request, RequestId};
use crate::store::{Enrolled, Memory, StoreError};

/// The state that all requests to a quorum share.
///
/// # Notes about memory ordering
///
/// The atomics are two numbers that may be slightly out of date, and a flag that prevents needless
/// tasks. They guard no other data, so all orderings here are Relaxed.
pub(super) struct Quorum {
    pub(super) nodes: Vec<Arc<Node>>,
    surroundings: Arc<dyn Surroundings>,
    /// The greatest fence among all votes that this process has received. A fence is a number that
    /// must rise with each grant of a lock.
    seen: AtomicU64,
    /// About how long a majority takes to answer, in nanoseconds; 0 before the first answer.
    round_trip: AtomicU64,
    /// The bids in progress. Each bid has its own id. The map's key is a different id: that of the
    /// request for which the bid is made.
    running: Mutex<HashMap<RequestId, Entry>>,
    /// The leases of this process, until they are released or put into tickets.
    leases: Mutex<HashMap<RequestId, Arc<Held>>>,
    /// Whether a task is enrolling strangers: nodes that are not members of the quorum.
    is_admitting: AtomicBool,
}

impl Quorum {
    pub(super) fn new(nodes: Vec<Arc<Node>>, surroundings: Arc<dyn Surroundings>) -> Self {
        Self {
            nodes,
            surroundings,
            seen: Default::default(),
            round_trip: Default::default(),
            running: Default::default(),
            leases: Default::default(),
            is_admitting: Default::default(),
        }
    }

    /// Returns the same quorum for a forked child, as `LeaseStore::reopen` does.
    pub(super) fn reopen(&self, label: &str) -> Result<Option<Self>, Error> {
        let mut stores = Vec::new();
        for node in &self.nodes {
            let Some(store) = node.store.reopen()? else { return Ok(None) };
            stores.push(store);
        }
        Ok(Some(Self::new(Node::all(label, stores), Arc::clone(&self.surroundings))))
    }

    pub(super) fn majority(&self) -> usize {
        self.nodes.len() / 2 + 1
    }

    /// Whether `count` nodes are no majority, but would be one with `open` more.
    pub(super) fn may_become_majority(&self, count: usize, open: usize) -> bool {
        count < self.majority() && count + open >= self.majority()
    }

    /// Returns a new id, which no other bid has ever had.
    pub(super) fn draw(&self) -> Result<RequestId, Error> {
        self.surroundings.random().map(RequestId::of_bits)
    }

    /// Returns the lowest allowed value for the next fence. The value comes from the clock, so it
    /// is usually greater than every earlier fence. In that case, all nodes grant exactly this
    /// value as the fence.
    pub(super) fn floor(&self) -> Fence {
        let clock = u64::try_from(self.surroundings.time_of_day().as_micros()).unwrap_or(0);
        // Relaxed: see the type.
        Fence::new(clock.max(self.seen.load(Ordering::Relaxed) + 1))
    }

    pub(super) fn record_fence(&self, fence: Fence) {
        // Relaxed: see the type.
        self.seen.fetch_max(fence.value(), Ordering::Relaxed);
    }

    pub(super) fn round_trip(&self) -> Duration {
        // Relaxed: see the type.
        match self.round_trip.load(Ordering::Relaxed) {
            0 => FIRST_GUESS,
            nanos => Duration::from_nanos(nanos),
        }
    }

    /// Updates the estimate of a round trip. A single slow answer counts for little, unless it is
    /// the first.
    pub(super) fn record_round_trip(&self, took: Duration) {
        let took = u64::try_from(took.as_nanos()).unwrap_or(u64::MAX);
        // Relaxed: see the type.
        let mean = match self.round_trip.load(Ordering::Relaxed) {
            0 => took,
            last => last - last / 8 + took.min(last.saturating_mul(4)) / 8,
        };
        // Relaxed: see the type.
        self.round_trip.store(mean.max(1), Ordering::Relaxed);
    }

    /// Pauses for a random time, which grows with each round, so that requests that have failed
    /// together do not collide again.
    pub(super) async fn back_off(&self, request: &Request, round: u32, held: Duration) {
        let first = self.round_trip().max(Duration::from_millis(1));
        // Pauses that are shorter than a round trip would not keep the requests apart.
        let longest = (first * 2_u32.pow(round.clamp(1, 7))).min(LONGEST_PAUSE.max(first * 4));
        let fraction = self.draw().unwrap_or(request.id).fraction();
        let pause = longest.mul_f64(0.25 + 0.75 * fraction);
        // After `held`, the votes of other requests will have expired. But if the votes are split,
        // these requests return them much earlier. So `held` is only an upper limit for the pause.
        sleep(pause.min(held.max(first))).await;
    }

    pub(super) fn add_lease(&self, held: Arc<Held>) {
        self.leases.lock().insert(held.request.id, held);
    }

    pub(super) fn lease(&self, id: RequestId) -> Option<Arc<Held>> {
        self.leases.lock().get(&id).cloned()
    }

    pub(super) fn remove_lease(&self, id: RequestId) -> Option<Arc<Held>> {
        self.leases.lock().remove(&id)
    }

    /// Registers the bid of the request `id`, so that a release finds the bid's votes.
    pub(super) fn remember(&self, id: RequestId, bid: &Arc<Bid>) {
        self.running.lock().insert(id, Entry { bid: Arc::clone(bid), ballot: None });
    }

    /// Stores a ballot, which collects the votes of a bid, until the engine starts to wait for
    /// those votes.
    pub(super) fn suspend(&self, id: RequestId, ballot: Ballot) {
        if let Some(entry) = self.running.lock().get_mut(&id) {
            entry.ballot = Some(ballot);
        }
    }

    pub(super) fn bid_of(&self, id: RequestId) -> Option<Arc<Bid>> {
        self.running.lock().get(&id).map(|entry| Arc::clone(&entry.bid))
    }

    pub(super) fn resume(&self, id: RequestId) -> Option<Ballot> {
        self.running.lock().get_mut(&id)?.ballot.take()
    }

    pub(super) fn forget(&self, id: RequestId) -> Option<Arc<Bid>> {
        // The entry must not be dropped while the mutex is locked: the entry may contain unfinished
        // exchanges with nodes, and dropping such an exchange runs code of the node's store.
        let entry = self.running.lock().remove(&id);
        entry.map(|entry| entry.bid)
    }

    /// Returns the answer of a majority as soon as there is one, or an error if too many nodes have
    /// failed. The other answers are awaited in the background.
    pub(super) async fn decide<T: Send + 'static>(
        &self,
        mut round: Round<Result<T, StoreError>>,
        is_yes: impl Fn(&T) -> bool,
    ) -> Result<Verdict, StoreError> {
        let mut yes = 0;
        let mut no = 0;
        let mut errors = Vec::new();
        let all = self.nodes.len();
        let decision = loop {
            if yes >= self.majority() {
                break Ok(Verdict::Yes);
            }
            if no > all - self.majority() {
                break Ok(Verdict::No);
            }
            // If too many nodes have failed, the other answers cannot decide.
            let open = all - yes - no - errors.len();
            if yes + open < self.majority() && no + open <= all - self.majority() {
                break Err(self.fault(errors));
            }
            match round.next().await {
                Some((_, Ok(answer))) if is_yes(&answer) => yes += 1,
                Some((_, Ok(_))) => no += 1,
                Some((node, Err(error))) => errors.push((node, error)),
                None => break Err(self.fault(errors)),
            }
        };
        round.finish_in_background();
        decision
    }

    /// Ends a bid, and releases its votes on the nodes that `is_included` selects. If a node has
    /// not answered yet, the task that waits for that node's answer releases the vote.
    pub(super) fn release(
        &self,
        bid: &Bid,
        is_included: impl Fn(usize) -> bool,
    ) -> Round<Released> {
        let nodes = self.nodes.iter().zip(bid.end()).enumerate();
        let giving =
            nodes.filter(|(number, _)| is_included(*number)).map(|(number, (node, late))| {
                let given: Exchange<Released> = match late {
                    None => node.release(&bid.request),
                    Some(told) => Box::pin(async move {
                        told.await.unwrap_or_else(|gone| Err(StoreError::interrupted(gone)))
                    }),
                };
                (number, given)
            });
        Round(giving.collect())
    }

    /// Combines the errors of the nodes that failed.
    pub(super) fn fault(&self, faults: Faults) -> StoreError {
        let name = |(node, error): (usize, StoreError)| error.at(self.nodes[node].store.label());
        let errors: Vec<_> = faults.into_iter().map(name).collect();
        let summary = format!("{} of {} servers failed", errors.len(), self.nodes.len());
        StoreError::of_many(&errors, self.majority()).reworded(|all| format!("{summary}: {all}"))
    }

    /// Enrolls strangers in the background, unless a task is doing that already.
    pub(super) fn admit_in_background(self: &Arc<Self>, ttl: Duration) {
        // Relaxed: see the type. If two tasks enrolled strangers at once, that would do no harm.
        if self.is_admitting.swap(true, Ordering::Relaxed) {
            return;
        }
        let quorum = Arc::clone(self);
        tokio::spawn(async move {
            // If a stranger cannot be enrolled, the next request that finds that stranger starts a
            // new task.
            while let Some(left) = quorum.admit(ttl).await.filter(|left| !left.is_zero()) {
                sleep(left).await;
            }
            // Relaxed: as above.
            quorum.is_admitting.store(false, Ordering::Relaxed);
        });
    }

    /// Enrolls strangers (nodes that are not members) if they have abstained from voting for long
    /// enough. Returns the longest time that a stranger still has to abstain, or `None` if no
    /// stranger can be enrolled. `ttl` is the TTL of the request that has found a stranger.
    ///
    /// # A stranger in an old quorum
    ///
    /// The stranger has restarted with an older state, or without data. So the stranger may have
    /// forgotten a vote, and a holder may rely on that vote until its TTL ends. Therefore the
    /// stranger first abstains from voting. It abstains for the longest TTL that any node
    /// remembers, as measured by the stranger's own clock.
    ///
    /// The stranger has also forgotten fences. But each fence was granted by a majority, and any
    /// two majorities have a node in common. So it is enough to ask a majority of the nodes for the
    /// greatest fence that they remember. The stranger then grants only greater fences. The
    /// stranger itself does not count towards this majority.
    ///
    /// There is one exception: a stranger that still has an older state does count towards this
    /// majority. Otherwise, while one node is down permanently, a restarted node might never vote
    /// again. But a majority that includes the stranger may have forgotten the latest fence and the
    /// longest TTL. In that case, only the clients' clocks keep the fences rising. To cover a
    /// forgotten TTL, the stranger abstains for at least `ttl`, because most requests for a lock
    /// have the same TTL.
    ///
    /// While the members are too few for a majority, the abstinence stops all locks. It then lasts
    /// only for `ttl`. As a member, the node still holds back each lock with a longer TTL.
    ///
    /// # A new quorum
    ///
    /// If no node remembers anything, the strangers are a new quorum. All of them become members at
    /// once. Like any Redis without data, each of them first gives holders a moment to report.
    pub(super) async fn admit(&self, ttl: Duration) -> Option<Duration> {
        let answers = self.recall_all(limit(ttl)).await;
        let answered = answers.iter().flatten().count();
        let memories = || answers.iter().flatten().flatten();
        let is_new = memories().next().is_none();
        let memory = memories().fold(Memory::new(Fence::new(0), Duration::ZERO), |sum, one| {
            let least = if one.is_outdated { ttl } else { Duration::ZERO };
            Memory::new(sum.top.max(one.top), sum.longest.max(one.longest).max(least))
        });
        let members = memories().filter(|memory| !memory.is_outdated).count();
        let longest =
            if members < self.majority() { memory.longest.min(ttl) } else { memory.longest };
        // The clocks of the stranger and of a holder may each be wrong by 1 %.
        let abstinence = longest + longest / 50;
        let mut enrolling = Round::new();
        for (number, node) in self.nodes.iter().enumerate() {
            let witnesses = match answers[number] {
                Some(None) if !is_new => answered - 1,
                Some(None) => answered,
                Some(Some(own)) if own.is_outdated => answered,
                // The node is a member, or does not answer.
                _ => continue,
            };
            if witnesses >= self.majority() {
                let store = Arc::clone(&node.store);
                let until = now() + limit(ttl);
                let enroll = async move { limited(until, store.enroll(abstinence, memory)).await };
                enrolling.push(number, Box::pin(enroll));
            }
        }
        let mut left = None;
        while let Some((node, answer)) = enrolling.next().await {
            match &answer {
                Ok(Enrolled::In(_)) => {
                    let why = StoreError::not_now("it is rejoining the quorum after a restart");
                    self.nodes[node].record_vote(Some(&why));
                }
                answer => self.nodes[node].record_vote(answer.as_ref().err()),
            }
            left = left.max(match answer {
                Ok(Enrolled::Yes) => Some(Duration::ZERO),
                Ok(Enrolled::In(time)) => Some(time),
                Err(_) => None,
            });
        }
        left
    }

    /// Returns what each node remembers: `None` if it does not answer, `Some(None)` if it remembers
    /// nothing. Waits for all nodes: if even one node remembers something, this is not a new
    /// quorum.
    async fn recall_all(&self, limit: Duration) -> Vec<Option<Option<Memory>>> {
        let mut answers = vec![None; self.nodes.len()];
        let mut asking = Round::new();
        for (number, node) in self.nodes.iter().enumerate() {
            let store = Arc::clone(&node.store);
            let recall = async move { limited(now() + limit, store.recall()).await };
            asking.push(number, Box::pin(recall));
        }
        while let Some((number, answer)) = asking.next().await {
            answers[number] = answer.ok();
        }
        answers
    }
}

/// Returns the error for a quorum that has too few members, because nodes have restarted. `left` is
/// the time for which these nodes still abstain, if it is known.
pub(super) fn rejoining(left: Option<Duration>) -> StoreError {
    let when = match left {
        Some(left) => format!("in about {} s", left.as_secs() + 1),
        None => "once a majority of the other servers answers".to_owned(),
    };
    StoreError::not_now(format!(
        "no majority: servers are rejoining the quorum after a restart, and vote again {when}"
    ))
}

/// The errors of nodes, each with the index of its node.
pub(super) type Faults = Vec<(usize, StoreError)>;

/// Returns how many of these errors are final.
pub(super) fn finals(faults: &Faults) -> usize {
    faults.iter().filter(|(_, error)| error.is_final()).count()
}

/// A bid in progress. Its ballot is stored here while no call uses the ballot.
struct Entry {
    bid: Arc<Bid>,
    ballot: Option<Ballot>,
}

pub(super) enum Verdict {
    Yes,
    No,
}

/// The estimate of a round trip before the first measurement.
const FIRST_GUESS: Duration = Duration::from_millis(2);

/// The longest pause between two bids, unless the nodes are far away.
const LONGEST_PAUSE: Duration = Duration::from_millis(100);
