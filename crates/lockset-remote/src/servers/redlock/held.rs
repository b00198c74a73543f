//! A lease after its grant: its renewal, which also wins missing votes, and its release.
//!
//! A lease that was granted by a bare majority, or whose vote has expired while a node was down,
//! would end with the next failure of a node. So a renewal asks for each vote that the lease lacks.
//!
//! # Invariants
//!
//! 1. *Only a holder asks for a missing vote.* Either a majority has just renewed the lease. Or all
//!    nodes have answered or failed, and the lease is *certain*: its latest majority has not
//!    expired.
//! 2. *An added vote completes a majority only while the lease is certain.* So there is no gap in
//!    which another request could have held the lock.
//! 3. *A lease stops being certain when a member lacks a vote that has not expired*, because the
//!    lease may have been revoked. A node that has restarted proves nothing: it does not vote until
//!    its forgotten votes have expired.
//! 4. *A node grants an added vote like any other.* So its counter only rises, and it refuses while
//!    it is rejoining: a rival may still count a vote that it has forgotten. The lease keeps its
//!    fence.
//! 5. *The holder takes no vote away.* It queues behind a waiter that has the vote. That waiter
//!    cannot get a majority, and so returns the vote.

use std::sync::Arc;
use std::time::Instant;

use lockset_api::Fence;

use super::bid::Bid;
use super::node::{Asked, Exchange, Round};
use super::quorum::{Faults, Quorum, finals};
use crate::clock::now;
use crate::holder;
use crate::mutex::Mutex;
use crate::request::Request;
use crate::store::{Attempt, Grant, Renewed, StoreError, Withdrawn};

/// How often a renewal asks a node whose vote another request has.
const MOST_ATTEMPTS: u32 = 10;

pub(super) async fn renew(quorum: &Arc<Quorum>, request: &Request) -> Result<Renewed, StoreError> {
    let held = Held::of(quorum, request);
    Renewal::alone(quorum, held, |store, request| store.renew(request)).decide().await
}

pub(super) async fn resume(quorum: &Arc<Quorum>, request: &Request) -> Result<Renewed, StoreError> {
    let held = Held::new(quorum, request.clone());
    let renewal = Renewal::alone(quorum, Arc::clone(&held), |store, request| store.resume(request));
    let renewed = renewal.decide().await?;
    if renewed == Renewed::Yes {
        quorum.add_lease(held);
    }
    Ok(renewed)
}

/// Releases a lease, or whatever a request has acquired so far.
pub(super) async fn release(
    quorum: &Arc<Quorum>,
    request: &Request,
) -> Result<Withdrawn, StoreError> {
    let own = quorum.remove_lease(request.id);
    let is_own = own.is_some();
    let held = own.unwrap_or_else(|| Held::new(quorum, request.clone()));
    held.state.lock().is_released = true;
    let bid = quorum.forget(request.id);
    let is_waiter = !is_own && bid.is_some();
    let bid = bid.unwrap_or_else(|| {
        // No attempt is in progress. This bid only names the request to release.
        Arc::new(Bid::new(request.clone(), quorum.nodes.len()))
    });
    let mut round = Round::new();
    for (node, release) in quorum.release(&bid, |_| true).0 {
        round.push(node, held.check(quorum, node, release, Withdrawn::Freed));
    }
    let mut tally = Tally::new(quorum);
    let withdrawn = loop {
        if tally.confirms(&held) {
            break Ok(Withdrawn::Freed);
        }
        // A waiter with some votes must not wait for a node that hangs: later requests wait for it.
        if tally.refutes(&held) || (is_waiter && tally.is_answered()) {
            break Ok(Withdrawn::NotHeld);
        }
        match tally.next(&mut round).await {
            Some(_) => {}
            None if tally.missing >= tally.majority => break Ok(Withdrawn::NotHeld),
            // The lock is free now, and its status would have shown this request as the holder.
            None if !is_own && tally.is_answered() => break Ok(Withdrawn::Freed),
            None => break Err(quorum.fault(tally.errors)),
        }
    };
    round.finish_in_background();
    withdrawn
}

/// What this process knows about the votes of one of its leases.
pub(super) struct Held {
    /// The request for missing votes. Its holder's text has the fence of the lease, for the status.
    pub(super) request: Arc<Request>,
    state: Mutex<State>,
}

struct State {
    /// For each node, a point in time before it last granted or renewed its vote.
    votes: Vec<Option<Instant>>,
    /// The same for the latest majority. `None` if the lease may have been revoked.
    majority: Option<Instant>,
    is_released: bool,
}

impl Held {
    pub(super) fn granted(
        quorum: &Quorum,
        request: &Request,
        grant: Grant,
        votes: impl Iterator<Item = (usize, Instant)>,
    ) -> Arc<Self> {
        let holder = holder::with_fence(&request.holder, grant.fence);
        let held = Self::new(quorum, Request { holder, ..request.clone() });
        votes.for_each(|(node, since)| held.record_vote(node, since));
        held.record_majority(grant.since);
        held
    }

    /// Returns the lease of this request. If the process has no such lease, it knows of no votes.
    pub(super) fn of(quorum: &Quorum, request: &Request) -> Arc<Self> {
        quorum.lease(request.id).unwrap_or_else(|| Self::new(quorum, request.clone()))
    }

    fn new(quorum: &Quorum, mut request: Request) -> Arc<Self> {
        // A node checks its membership only if the request has a floor.
        request.floor = Some(Fence::new(0));
        let votes = vec![None; quorum.nodes.len()];
        let state = Mutex::new(State { votes, majority: None, is_released: false });
        Arc::new(Self { request: Arc::new(request), state })
    }

    fn record_vote(&self, node: usize, since: Instant) {
        self.state.lock().votes[node] = Some(since);
    }

    fn record_majority(&self, since: Instant) {
        let mut state = self.state.lock();
        state.majority = state.majority.max(Some(since));
    }

    /// Returns when a vote from `since` may expire, unless that time has come.
    fn end_of(&self, since: Option<Instant>) -> Option<Instant> {
        // The clocks of the node and of the holder may each be wrong by 1 %.
        let lasts = self.request.ttl - self.request.ttl / 50;
        Some(since? + lasts).filter(|end| *end > now())
    }

    fn certain_until(&self) -> Option<Instant> {
        self.end_of(self.state.lock().majority)
    }

    /// Runs an exchange whose answer is `present` if the node has its vote. Keeps invariant 3.
    fn check<T: PartialEq + Send + 'static>(
        self: &Arc<Self>,
        quorum: &Quorum,
        node: usize,
        exchange: Exchange<Result<T, StoreError>>,
        present: T,
    ) -> Exchange<Result<Vote, StoreError>> {
        let held = Arc::clone(self);
        let server = Arc::clone(&quorum.nodes[node]);
        // A vote that is recorded later may have been granted after this exchange.
        let since = self.state.lock().votes[node];
        Box::pin(async move {
            if exchange.await? == present {
                return Ok(Vote::Present);
            }
            if held.end_of(since).is_some() && server.is_member().await.unwrap_or(true) {
                held.state.lock().majority = None;
            }
            Ok(Vote::Missing)
        })
    }

    /// Asks a node for its vote, for as long as this process holds the lease.
    async fn add_vote(self: Arc<Self>, quorum: Arc<Quorum>, node: usize, until: Instant) -> Vote {
        let server = &quorum.nodes[node];
        for round in 1..=MOST_ATTEMPTS {
            let asked = now();
            if asked >= until || quorum.lease(self.request.id).is_none() {
                break;
            }
            let answer = server.attempt(&self.request, until - asked).await;
            if self.state.lock().is_released {
                // The release may have overtaken the attempt. `Node::release` deals with a failure.
                drop(server.release(&self.request).await);
                break;
            }
            match answer {
                Ok(Attempt::Granted(_)) => {
                    self.record_vote(node, asked);
                    return Vote::Added;
                }
                // A place in the queue outlasts this loop. The next renewal finds its vote.
                Ok(
                    Attempt::Busy { held }
                    | Attempt::VotedFor { held, .. }
                    | Attempt::Queued { held },
                ) => {
                    quorum.back_off(&self.request, round, held).await;
                }
                Ok(Attempt::Stranger) => {
                    quorum.admit_in_background(self.request.ttl);
                    break;
                }
                _ => break,
            }
        }
        Vote::Unavailable
    }
}

/// What a node has answered about its vote.
#[derive(Clone, Copy)]
enum Vote {
    Present,
    Missing,
    /// The vote was missing, and the node has granted it.
    Added,
    /// The node has failed, or has not granted the missing vote.
    Unavailable,
}

/// One renewal on all nodes.
pub(super) struct Renewal {
    quorum: Arc<Quorum>,
    held: Arc<Held>,
    began: Instant,
    round: Round<Result<Vote, StoreError>>,
    tally: Tally,
    /// The nodes that lack the vote, and have not been asked for it.
    lacking: Vec<usize>,
}

impl Renewal {
    fn alone(quorum: &Arc<Quorum>, held: Arc<Held>, exchange: impl Asked<Renewed> + Copy) -> Self {
        Self::start(quorum, held, |node, request| quorum.nodes[node].ask(request, exchange))
    }

    /// `ask` returns the answer of the node with an index. Nothing may be sent before this returns.
    pub(super) fn start(
        quorum: &Arc<Quorum>,
        held: Arc<Held>,
        mut ask: impl FnMut(usize, &Arc<Request>) -> Exchange<Result<Renewed, StoreError>>,
    ) -> Self {
        let mut round = Round::new();
        for (number, node) in quorum.nodes.iter().enumerate() {
            let node = Arc::clone(node);
            let answer = ask(number, &held.request);
            let renewal = Box::pin(async move {
                let answer = answer.await;
                // A node that lacks the vote is asked for it next.
                if !matches!(answer, Ok(Renewed::Gone)) {
                    node.record_vote(answer.as_ref().err());
                }
                answer
            });
            round.push(number, held.check(quorum, number, renewal, Renewed::Yes));
        }
        let tally = Tally::new(quorum);
        Self { quorum: Arc::clone(quorum), held, began: now(), round, tally, lacking: Vec::new() }
    }

    /// Returns as soon as the outcome is known. The other nodes are handled in the background.
    pub(super) async fn decide(mut self) -> Result<Renewed, StoreError> {
        while self.step().await.is_some() && !self.tally.refutes(&self.held) {
            let votes = self.tally.present + self.tally.added;
            if votes >= self.tally.majority && self.tally.confirms(&self.held) {
                self.held.record_majority(self.began);
                tokio::spawn(async move { while self.step().await.is_some() {} });
                return Ok(Renewed::Yes);
            }
        }
        self.round.finish_in_background();
        if self.tally.missing >= self.tally.majority && !self.tally.confirms(&self.held) {
            return Ok(Renewed::Gone);
        }
        if self.tally.errors.is_empty() {
            return Err(StoreError::not_now(
                "no majority: servers are rejoining, or have voted for other requests",
            ));
        }
        Err(self.quorum.fault(self.tally.errors))
    }

    /// Asks for the missing votes if that is allowed, and handles the next answer.
    async fn step(&mut self) -> Option<()> {
        let Tally { majority, present, missing, errors, .. } = &self.tally;
        let is_complete = present + missing + errors.len() == self.quorum.nodes.len();
        if (present >= majority || is_complete)
            && self.tally.confirms(&self.held)
            && let Some(until) = self.held.certain_until().or(self.held.end_of(Some(self.began)))
        {
            for node in self.lacking.drain(..) {
                // A task of its own, because an attempt must not be dropped with the renewal.
                let add = Arc::clone(&self.held).add_vote(Arc::clone(&self.quorum), node, until);
                let task = tokio::spawn(add);
                self.round
                    .push(node, Box::pin(async { Ok(task.await.unwrap_or(Vote::Unavailable)) }));
            }
        }
        match self.tally.next(&mut self.round).await? {
            (node, Vote::Present) => self.held.record_vote(node, self.began),
            (node, Vote::Missing) => self.lacking.push(node),
            (_, Vote::Added | Vote::Unavailable) => {}
        }
        Some(())
    }
}

/// The answers to a renewal or a release so far.
struct Tally {
    majority: usize,
    present: usize,
    missing: usize,
    added: usize,
    errors: Faults,
}

impl Tally {
    fn new(quorum: &Quorum) -> Self {
        Self { majority: quorum.majority(), present: 0, missing: 0, added: 0, errors: Vec::new() }
    }

    /// Counts and returns the next answer. Returns `None` after the last answer, or once a majority
    /// has failed and no further answer can make that final.
    async fn next(&mut self, round: &mut Round<Result<Vote, StoreError>>) -> Option<(usize, Vote)> {
        let finals = finals(&self.errors);
        let may_become_final = finals < self.majority && finals + round.0.len() >= self.majority;
        if self.errors.len() >= self.majority && !may_become_final {
            return None;
        }
        let (node, answer) = round.next().await?;
        let vote = answer.unwrap_or_else(|error| {
            self.errors.push((node, error));
            Vote::Unavailable
        });
        match vote {
            Vote::Present => self.present += 1,
            Vote::Missing => self.missing += 1,
            Vote::Added => self.added += 1,
            Vote::Unavailable => {}
        }
        Some((node, vote))
    }

    const fn is_answered(&self) -> bool {
        self.present + self.missing >= self.majority
    }

    /// Whether the request has held the lock until now.
    fn confirms(&self, held: &Held) -> bool {
        // The answers include a node of the lease's latest majority, which would show a revocation.
        let is_checked = self.is_answered() && self.present > 0;
        self.present >= self.majority || (is_checked && held.certain_until().is_some())
    }

    /// Whether the request does not hold the lock, whatever the other nodes answer.
    fn refutes(&self, held: &Held) -> bool {
        self.missing >= self.majority && held.certain_until().is_none()
    }
}
