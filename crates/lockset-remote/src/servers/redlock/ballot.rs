//! One try to win the votes of a majority of the nodes, and the later release of those votes. A
//! node is a server of a quorum, and a vote is a lease that a node grants.
//!
//! A [`Ballot`] asks the nodes and counts their votes. Each ballot has a [`Bid`], which outlives
//! the ballot. The bid stores the request and knows which nodes have not answered yet, so that late
//! votes can be released.

use core::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use lockset_api::{Error, Fence};
use tokio::runtime::Handle;
use tokio::time::{sleep, sleep_until, timeout_at};

use super::bid::Bid;
use super::held::Held;
use super::node::{Exchange, GRACE, Round};
use super::quorum::{Faults, Quorum, finals, rejoining};
use crate::clock::now;
use crate::request::Request;
use crate::store::{Attempt, Grant, HoldBack, Raised, StoreError, Wake, Withdrawn};

#[derive(Clone, Copy)]
enum NodeState {
    /// The node has not answered yet.
    Asked,
    /// The node has queued the request. The vote that blocks the request expires after this time.
    Queued(Duration),
    Voted(Vote),
    /// The node has voted, and was asked to raise the fence of its vote to the ballot's fence.
    Raising(Vote),
    /// Another request has the node's vote, which expires after this time.
    Taken(Duration, Rival),
    /// The node may have forgotten a vote. It has queued the request, if that waits.
    HeldBack(HoldBack),
    /// The node is not a member of the quorum.
    Stranger,
    /// The node has rejected the login, and so has never seen the request.
    Rejected,
    Failed,
}

impl NodeState {
    const fn cannot_vote(self) -> bool {
        matches!(self, Self::Stranger | Self::Rejected | Self::Failed)
    }
}

/// The request that has a node's vote.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Rival {
    /// The node has not named the request, usually because others wait there for the lock. Such a
    /// vote counts for every rival.
    Any,
    /// The request with this hash of its id.
    Named(u64),
}

/// A lease that a node has granted to the bid.
#[derive(Clone, Copy)]
struct Vote {
    fence: Fence,
    /// A point in time before the node granted the vote.
    since: Instant,
}

/// A message from a node, or the end of a pause.
enum News {
    /// The answer to an attempt that was made at this instant.
    Answer(Instant, Result<Attempt, StoreError>),
    /// The end of the wait in the node's queue.
    Wake(Result<Wake, StoreError>),
    /// The answer to the request to raise the fence.
    Raised(Result<Raised, StoreError>),
    /// The pause is over: the node should be asked again.
    Retry,
}

/// How a ballot collects its votes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// All nodes are asked once.
    Asking,
    /// Nodes that have queued the request send their votes when the request's turn comes. Nodes
    /// that fail are asked again.
    Queued,
}

pub(super) enum Outlook {
    Won(Grant),
    /// The ballot can still be won by answers that are on their way.
    Open,
    /// The ballot can still be won, but only if nodes that have queued the request vote for it
    /// later.
    Queued,
    Lost,
}

/// Why a ballot was lost although a majority has answered.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Defeat {
    /// One rival has the votes of a majority.
    Taken,
    /// No rival has a majority among the answers.
    Split,
    /// A majority has voted for the bid, but has not confirmed its fence.
    Unconfirmed,
}

/// One try to win a majority, with its own id.
pub(super) struct Ballot {
    pub(super) bid: Arc<Bid>,
    quorum: Arc<Quorum>,
    states: Vec<NodeState>,
    news: Round<News>,
    /// The fence of the lease: the greatest fence of the votes. `None` until a majority has voted.
    fence: Option<Fence>,
    began: Instant,
    /// For how long after `began` the nodes may keep the request in their queues.
    time_left: Duration,
    stage: Stage,
    faults: Faults,
}

impl Ballot {
    /// Asks all nodes to vote for `wanted`, with a new id and a new [floor](Request::floor).
    pub(super) fn start(
        quorum: &Arc<Quorum>,
        wanted: &Request,
        time_left: Duration,
    ) -> Result<Self, Error> {
        let id = quorum.draw()?;
        let floor = Some(quorum.floor());
        let request = Request { id, floor, ..wanted.clone() };
        let nodes = quorum.nodes.len();
        let bid = Arc::new(Bid::new(request, nodes));
        let states = vec![NodeState::Asked; nodes];
        let quorum = Arc::clone(quorum);
        let news = Round::new();
        let began = now();
        let fence = None;
        let stage = Stage::Asking;
        let faults = Vec::new();
        let mut ballot = Self { bid, quorum, states, news, fence, began, time_left, stage, faults };
        for node in 0..nodes {
            ballot.ask(node);
        }
        Ok(ballot)
    }

    fn ask(&mut self, node: usize) {
        let time_left = self.time_left.saturating_sub(now() - self.began);
        let node_of = Arc::clone(&self.quorum.nodes[node]);
        let request = Arc::clone(&self.bid.request);
        let exchange: Exchange<News> = Box::pin(async move {
            let asked = now();
            News::Answer(asked, node_of.attempt(&request, time_left).await)
        });
        self.bid.ask(node);
        self.news.push(node, exchange);
    }

    fn listen(&mut self, node: usize, held: Duration) {
        let store = Arc::clone(&self.quorum.nodes[node].store);
        let request = Arc::clone(&self.bid.request);
        let wait = async move { News::Wake(store.wait(&request, 1, held).await) };
        self.news.push(node, Box::pin(wait));
    }

    fn raise(&mut self, node: usize, fence: Fence) {
        let raise = self.quorum.nodes[node]
            .ask(&self.bid.request, move |store, request| store.raise(request, fence));
        self.news.push(node, Box::pin(async move { News::Raised(raise.await) }));
    }

    /// Collects answers until the ballot is won or lost, or can be won only in the nodes' queues.
    /// Once a majority has answered or refused, the other nodes get the time of [`GRACE`] and
    /// `extra`, but no time after `until`.
    pub(super) async fn poll_all(&mut self, extra: Duration, until: Option<Instant>) -> Outlook {
        // When to stop waiting for nodes that have not answered. Set when a majority has answered.
        // Ignored once a majority has voted for the request, because the ballot then only has to
        // raise the lower fences.
        let mut grace: Option<Instant> = None;
        loop {
            match self.outlook() {
                Outlook::Open => {}
                Outlook::Lost if self.is_defeat_unclear() => {}
                outlook => return outlook,
            }
            let next = match grace {
                Some(end) if self.fence.is_none() => timeout_at(end.into(), self.news.next()).await,
                _ => Ok(self.news.next().await),
            };
            match next {
                Ok(Some((node, news))) => self.handle(node, news),
                Ok(None) => return Outlook::Lost,
                Err(_) if self.queued() > 0 => {
                    return Outlook::Queued;
                }
                Err(_) => return Outlook::Lost,
            }
            let is_answered = self.answers() >= self.quorum.majority();
            if grace.is_none() && (is_answered || self.is_refused()) {
                let took = now() - self.began;
                if is_answered {
                    self.quorum.record_round_trip(took);
                }
                let end = now() + took * GRACE + extra;
                grace = Some(until.map_or(end, |until| end.min(until)));
            }
        }
    }

    /// Waits for votes from the nodes that have queued the request. Ends when the ballot is won or
    /// lost, or when its votes have blocked other requests for too long.
    pub(super) async fn wait_in_queues(&mut self) -> Option<Grant> {
        self.stage = Stage::Queued;
        for node in 0..self.states.len() {
            if self.states[node].cannot_vote() {
                self.retry(node);
            }
        }
        let mut held = 0;
        let mut until = None;
        loop {
            match self.outlook() {
                Outlook::Won(grant) => return Some(grant),
                Outlook::Lost => return None,
                Outlook::Open | Outlook::Queued => {}
            }
            let votes =
                self.count(|state| matches!(state, NodeState::Voted(_) | NodeState::Raising(_)));
            if votes != held {
                held = votes;
                until = (votes > 0).then(|| now() + self.hold(votes));
            }
            let out_of_time = async {
                match until {
                    Some(until) => sleep_until(until.into()).await,
                    None => core::future::pending().await,
                }
            };
            tokio::select! {
                biased;
                news = self.news.next() => {
                    let (node, news) = news?;
                    self.handle(node, news);
                }
                () = out_of_time => return None,
            }
        }
    }

    /// Returns how long a ballot without a majority may keep its `votes` while it waits for more.
    ///
    /// The time grows with the number of votes. If no waiter has a majority, the waiter with the
    /// fewest votes must give way first, so that another waiter can win.
    fn hold(&self, votes: usize) -> Duration {
        let round_trip = self.quorum.round_trip().max(Duration::from_millis(1)).as_secs_f64();
        let votes = u32::try_from(votes).map_or(f64::MAX, f64::from);
        let trips =
            3.0f64.mul_add(votes - 1.0, 1.5) * (0.75 + self.bid.request.id.fraction() / 2.0);
        Duration::try_from_secs_f64(round_trip * trips).unwrap_or(self.bid.request.ttl)
    }

    /// Returns the pause before a node that failed is asked again.
    fn retry_after(&self) -> Duration {
        (self.bid.request.ttl / 20).clamp(Duration::from_millis(5), Duration::from_secs(1))
    }

    fn handle(&mut self, node: usize, news: News) {
        if matches!(news, News::Answer(..)) {
            // `answered` may return a channel for the report of a release. No task waits for that
            // report while the ballot is running.
            drop(self.bid.answered(node));
        }
        match news {
            News::Answer(asked, Ok(Attempt::Granted(fence))) => self.vote(node, fence, asked),
            News::Answer(_, Ok(Attempt::Busy { held })) => {
                self.states[node] = NodeState::Taken(held, Rival::Any);
            }
            News::Answer(_, Ok(Attempt::VotedFor { rival, held })) => {
                self.states[node] = NodeState::Taken(held, Rival::Named(rival));
            }
            News::Answer(_, Ok(Attempt::Queued { held })) => {
                self.states[node] = NodeState::Queued(held);
                self.listen(node, held);
            }
            News::Answer(_, Ok(Attempt::HeldBack(hold_back))) => {
                self.states[node] = NodeState::HeldBack(hold_back);
                if !self.time_left.is_zero() {
                    self.listen(node, hold_back.left);
                }
            }
            News::Answer(_, Ok(Attempt::Stranger)) => {
                self.states[node] = NodeState::Stranger;
                self.quorum.admit_in_background(self.bid.request.ttl);
                self.retry(node);
            }
            News::Answer(_, Ok(Attempt::GrantedAs(..))) => {
                let why = "a quorum cannot be part of a quorum";
                self.fail(node, StoreError::refused(why));
            }
            News::Wake(Ok(Wake::Granted(grant))) => self.vote(node, grant.fence, grant.since),
            News::Wake(Ok(Wake::Retry)) | News::Retry => self.ask(node),
            News::Raised(Ok(Raised::Yes)) => {
                if let (NodeState::Raising(vote), Some(fence)) = (self.states[node], self.fence) {
                    self.states[node] = NodeState::Voted(Vote { fence, ..vote });
                }
            }
            // A vote does not count unless its fence was raised to the ballot's fence.
            News::Raised(Ok(Raised::No)) => self.states[node] = NodeState::Failed,
            News::Raised(Err(error)) => {
                self.states[node] = NodeState::Failed;
                self.faults.push((node, error));
            }
            News::Answer(_, Err(error)) | News::Wake(Err(error)) => self.fail(node, error),
        }
    }

    fn fail(&mut self, node: usize, error: StoreError) {
        let is_untouched = matches!(self.states[node], NodeState::Asked | NodeState::Rejected);
        let is_rejected = is_untouched && error.is_of_login() && !error.may_leave_trace();
        self.states[node] = if is_rejected { NodeState::Rejected } else { NodeState::Failed };
        if self.stage == Stage::Asking {
            self.faults.push((node, error));
        }
        self.retry(node);
    }

    fn retry(&mut self, node: usize) {
        if self.stage == Stage::Queued {
            let pause = sleep(self.retry_after());
            let again = async move {
                pause.await;
                News::Retry
            };
            self.news.push(node, Box::pin(again));
        }
    }

    fn vote(&mut self, node: usize, fence: Fence, since: Instant) {
        self.quorum.record_fence(fence);
        let vote = Vote { fence, since };
        self.states[node] = NodeState::Voted(vote);
        self.agree(node, vote);
    }

    /// Asks a node to raise the fence of its vote if it is less than the ballot's fence.
    fn agree(&mut self, node: usize, vote: Vote) {
        if let Some(fence) = self.fence
            && vote.fence < fence
        {
            self.states[node] = NodeState::Raising(vote);
            self.raise(node, fence);
        }
    }

    /// Returns whether the ballot is won, or can still be won. Chooses the fence when a majority
    /// has voted for the request.
    fn outlook(&mut self) -> Outlook {
        let majority = self.quorum.majority();
        if self.fence.is_none() {
            let votes: Vec<_> = self.votes().collect();
            if votes.len() >= majority {
                self.fence = votes.iter().map(|(_, vote)| vote.fence).max();
                votes.iter().for_each(|&(node, vote)| self.agree(node, vote));
            }
        }
        let agreed = |vote: &Vote| self.fence.is_none_or(|fence| vote.fence == fence);
        let mut since: Vec<_> =
            self.votes().filter(|(_, vote)| agreed(vote)).map(|(_, vote)| vote.since).collect();
        if let (Some(fence), true) = (self.fence, since.len() >= majority) {
            // The lease lasts as long as a majority of its votes. So with five nodes, its time
            // starts at the third-latest vote.
            since.sort_unstable_by(|a, b| b.cmp(a));
            let grant = Grant::new(fence, since[majority - 1]).held_as(self.bid.request.id);
            return Outlook::Won(grant);
        }
        let asked = since.len()
            + self.count(|state| matches!(state, NodeState::Asked | NodeState::Raising(_)));
        match () {
            () if asked >= majority => Outlook::Open,
            () if asked + self.queued() >= majority => Outlook::Queued,
            () => Outlook::Lost,
        }
    }

    fn votes(&self) -> impl Iterator<Item = (usize, Vote)> {
        self.states.iter().enumerate().filter_map(|(node, state)| match state {
            NodeState::Voted(vote) => Some((node, *vote)),
            _ => None,
        })
    }

    fn count(&self, is_counted: impl Fn(&NodeState) -> bool) -> usize {
        self.states.iter().filter(|state| is_counted(state)).count()
    }

    /// Returns how many nodes may send their votes later.
    fn queued(&self) -> usize {
        self.count(|state| match state {
            NodeState::Queued(_) => true,
            NodeState::HeldBack(_) => !self.time_left.is_zero(),
            _ => false,
        })
    }

    /// Returns for how long a majority is held back, if no rival has one.
    pub(super) fn hold_back(&self) -> Option<HoldBack> {
        let majority = self.quorum.majority();
        if self.fence.is_some() || self.votes_of_rival() >= majority {
            return None;
        }
        let mut held_back: Vec<_> = (self.states.iter())
            .filter_map(|state| match state {
                NodeState::HeldBack(hold_back) => Some(*hold_back),
                _ => None,
            })
            .collect();
        held_back.sort_unstable_by_key(|hold_back| hold_back.left);
        held_back.get(majority.saturating_sub(self.votes().count() + 1)).copied()
    }

    /// Whether the ballot was lost because some nodes are not members of the quorum.
    pub(super) fn lacks_members(&self) -> bool {
        self.strangers() > 0 && !self.was_answered()
    }

    /// Whether each node has failed or has not answered yet.
    fn has_only_failures(&self) -> bool {
        self.fence.is_none() && self.answers() + self.strangers() == 0
    }

    /// Whether a majority has failed for good.
    fn is_refused(&self) -> bool {
        finals(&self.faults) >= self.quorum.majority()
    }

    fn strangers(&self) -> usize {
        self.count(|state| matches!(state, NodeState::Stranger))
    }

    /// Returns how many nodes have voted, or have reported that another request has their vote.
    fn answers(&self) -> usize {
        self.count(|state| !matches!(state, NodeState::Asked) && !state.cannot_vote())
    }

    fn was_answered(&self) -> bool {
        self.answers() >= self.quorum.majority() || self.fence.is_some()
    }

    /// Returns the greatest number of votes that one rival has.
    fn votes_of_rival(&self) -> usize {
        let rivals = || {
            self.states.iter().filter_map(|state| match state {
                NodeState::Taken(_, rival) => Some(*rival),
                NodeState::Queued(_) => Some(Rival::Any),
                _ => None,
            })
        };
        let votes = |of| rivals().filter(|rival| [of, Rival::Any].contains(rival)).count();
        rivals().map(votes).max().unwrap_or(0)
    }

    /// Whether further answers may change what the caller of a lost ballot is told.
    fn is_defeat_unclear(&self) -> bool {
        let asked = self.count(|state| matches!(state, NodeState::Asked));
        let may_become_majority = |count| self.quorum.may_become_majority(count, asked);
        // A waiter bids again in any case, so it need not know whether the lock has a holder.
        let is_try = self.time_left.is_zero();
        (self.has_only_failures() && asked > 0)
            || may_become_majority(self.answers())
            || may_become_majority(finals(&self.faults))
            || (is_try && may_become_majority(self.votes_of_rival()))
    }

    /// Returns how long it takes until enough votes for other requests have expired, so that a
    /// majority of the nodes may be free. The other requests may release their votes earlier.
    pub(super) fn held(&self) -> Duration {
        let mut held: Vec<_> = (self.states.iter())
            .filter_map(|state| match state {
                NodeState::Taken(held, _) | NodeState::Queued(held) => Some(*held),
                NodeState::HeldBack(hold_back) => Some(hold_back.left),
                _ => None,
            })
            .collect();
        held.sort_unstable();
        let lacking = self.quorum.majority().saturating_sub(self.votes().count());
        let last = held.len().checked_sub(1);
        last.map_or(Duration::ZERO, |last| held[lacking.saturating_sub(1).min(last)])
    }

    /// Returns why the ballot was lost, or an error if no majority has answered.
    pub(super) fn defeat(&mut self) -> Result<Defeat, StoreError> {
        if !self.was_answered() {
            return Err(self.failure());
        }
        Ok(if self.fence.is_some() {
            Defeat::Unconfirmed
        } else if self.votes_of_rival() < self.quorum.majority() {
            Defeat::Split
        } else {
            Defeat::Taken
        })
    }

    /// Returns the error for a missing majority. It is temporary if any node has answered.
    fn failure(&mut self) -> StoreError {
        let is_refused = self.is_refused();
        let faults = core::mem::take(&mut self.faults);
        let has_answer = !self.has_only_failures() || faults.iter().any(|(_, it)| it.is_not_now());
        // If a majority refuses for good, or the client reaches no node, waiting does not help.
        if is_refused || !has_answer {
            // The ballot releases its own votes. A release by the engine would log in once more.
            return self.quorum.fault(faults).before_requests();
        }
        if faults.is_empty() {
            return rejoining(None);
        }
        let strangers = match self.strangers() {
            0 => String::new(),
            1 => "1 server is new or has restarted, and does not vote yet; ".to_owned(),
            count => format!("{count} servers are new or have restarted, and do not vote yet; "),
        };
        let fault = self.quorum.fault(faults);
        StoreError::not_now(format!("no majority: {strangers}{}", fault.text())).caused_by([&fault])
    }

    /// Ends a won ballot. Later votes are kept, unless the lock has been released by then.
    pub(super) fn close(mut self, grant: Grant) {
        let votes = self.votes().map(|(node, vote)| (node, vote.since));
        self.quorum.add_lease(Held::granted(&self.quorum, &self.bid.request, grant, votes));
        if let Some(late) = self.late() {
            let quorum = Arc::clone(&self.quorum);
            let id = self.bid.request.id;
            quorum.remember(id, &self.bid);
            tokio::spawn(async move {
                late.all().await;
                drop(quorum.forget(id));
            });
        }
    }

    /// Gives up all votes, including the votes that arrive later, and the places in the nodes'
    /// queues.
    pub(super) fn release(self) {
        let may_hold = |node: usize| {
            !matches!(
                self.states[node],
                NodeState::Taken(..) | NodeState::Stranger | NodeState::Rejected
            )
        };
        self.quorum.release(&self.bid, may_hold).finish_in_background();
    }

    /// Removes the unanswered attempts from the ballot, if there are any. Returns futures that
    /// handle the late answers to those attempts.
    fn late(&mut self) -> Option<Round<()>> {
        let news = core::mem::replace(&mut self.news, Round::new());
        let heard = |(node, attempt): (usize, Exchange<News>)| {
            let quorum = Arc::clone(&self.quorum);
            let bid = Arc::clone(&self.bid);
            let heard: Exchange<()> = Box::pin(await_late_answer(quorum, bid, node, attempt));
            (node, heard)
        };
        let late = news.0.into_iter().filter(|(node, _)| self.bid.awaits(*node));
        let late = Round(late.map(heard).collect());
        (!late.is_empty()).then_some(late)
    }
}

/// A ballot may be dropped at any time, with the future that uses it. Attempts that were sent are
/// then awaited in the background, because only their answers show what has to be released.
impl Drop for Ballot {
    fn drop(&mut self) {
        if let (Some(late), Ok(runtime)) = (self.late(), Handle::try_current()) {
            runtime.spawn(late.all());
        }
    }
}

/// Waits for an answer that no caller needs any more. If the bid has been released, releases what
/// the node has granted.
async fn await_late_answer(
    quorum: Arc<Quorum>,
    bid: Arc<Bid>,
    node: usize,
    attempt: Exchange<News>,
) {
    let mut attempt = pin!(may_leave_something(&quorum, &bid, attempt));
    let left = tokio::select! {
        biased;
        left = &mut attempt => Some(left),
        () = bid.over() => None,
    };
    let Some(told) = bid.answered(node) else { return };
    let release = || quorum.nodes[node].release(&bid.request);
    if let Some(left) = left {
        let released = if left { release().await } else { Ok(Withdrawn::NotHeld) };
        drop(told.send(released));
        return;
    }
    // The bid is over, but the node has not answered. Release at once, so that the node's vote does
    // not block other requests. The release may overtake the attempt, and must then be repeated.
    let mut releasing = release();
    let again = tokio::select! {
        biased;
        left = &mut attempt => {
            let released = releasing.await;
            let has_overtaken = left && matches!(released, Ok(Withdrawn::NotHeld));
            drop(told.send(released));
            has_overtaken
        }
        released = &mut releasing => {
            drop(told.send(released));
            attempt.await
        }
    };
    if again {
        // If this fails, `Node::release` repeats it.
        drop(release().await);
    }
}

/// Waits for an attempt's answer. Returns whether the attempt may have left a vote or a place in
/// the queue.
async fn may_leave_something(quorum: &Arc<Quorum>, bid: &Bid, attempt: Exchange<News>) -> bool {
    let news = attempt.await;
    if matches!(news, News::Answer(_, Ok(Attempt::Stranger))) {
        quorum.admit_in_background(bid.request.ttl);
    }
    !matches!(
        news,
        News::Answer(_, Ok(Attempt::Busy { .. } | Attempt::VotedFor { .. } | Attempt::Stranger))
    )
}
