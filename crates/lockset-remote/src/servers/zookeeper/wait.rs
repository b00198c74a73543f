//! Waits for a lock. Each request has a node in the lock's queue in ZooKeeper. The request holds
//! the lock once the nodes ahead of that node leave room for the request.

use core::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use lockset_api::Fence;
use tokio::task::JoinSet;
use tokio::time::sleep_until;
use zookeeper_client::{Error, EventType};

use super::ZooKeeper;
use super::acquire::{Location, OwnNode, Place, Requests};
use super::connection::failed;
use crate::clock::now;
use crate::store::{Grant, Pauses, StoreError, Wake};
use crate::{Mode, Request, RequestId};

/// After this time, a waiter makes another attempt, even if no watch has reported a change. This is
/// a safety net: normally, a watch reports each change that matters.
pub(super) const RETRY_AFTER: Duration = Duration::from_secs(30);

pub(super) async fn wait(
    store: &ZooKeeper,
    request: &Request,
    round: u32,
    held: Duration,
) -> Result<Wake, StoreError> {
    match store.requests.of(request.id) {
        Some(Place::Waits(own)) => {
            let (watches, watched) = (JoinSet::new(), Vec::new());
            let waiter = Waiter { requests: &store.requests, request, own, watches, watched };
            waiter.wait(round, held).await
        }
        Some(_) => Ok(Wake::Retry),
        // The request has no node: its session has ended, or its attempt could not join the queue.
        None => Pauses::COMMON.wait(round, held).await,
    }
}

struct Waiter<'a> {
    requests: &'a Arc<Requests>,
    request: &'a Request,
    own: OwnNode,
    /// The watches. Each watch is a task that returns what has happened to the watched node.
    /// Dropping the set cancels them.
    watches: JoinSet<News>,
    /// The names of the nodes that are or were watched.
    watched: Vec<String>,
}

/// The result of a watch.
enum News {
    /// The node of this name is gone.
    Gone(String),
    Refused(StoreError),
    /// The session has ended, or the watch reported something other than a deletion.
    Unsure,
}

/// What the waiter does next.
enum Step {
    Continue,
    Retry,
    /// Attempting again is pointless: the server would refuse again.
    GiveUp(StoreError),
}

impl Step {
    fn after(error: Error) -> Self {
        match error {
            // The request's own node or the queue has been removed by hand.
            Error::NoNode => Self::Retry,
            error => match failed(error) {
                refused if refused.is_refusal() => Self::GiveUp(refused),
                _ => Self::Retry,
            },
        }
    }
}

impl Waiter<'_> {
    /// Waits until the request holds the lock, or until another attempt is needed. The wait takes
    /// at most `longest`. Pauses briefly before it returns [`Wake::Retry`]. The pause grows with
    /// `round`, the number of attempts so far.
    async fn wait(mut self, round: u32, longest: Duration) -> Result<Wake, StoreError> {
        let until = now() + longest;
        let (session, path) = (Arc::clone(&self.own.at.session), self.own.path());
        let mut lost = pin!(session.lost(&path));
        while !self.own.is_its_turn() {
            self.watch();
            // The lease will count from the latest confirmation of the node. So confirm the node
            // often enough that a new holder has most of the TTL left.
            let confirmation_due = self.own.confirmed + self.request.ttl / 3;
            let step = tokio::select! {
                biased;
                // Check for the loss of the request's own node first. A user may have removed the
                // nodes ahead as well, and their removal would look like a grant.
                () = &mut lost => Step::Retry,
                news = self.watches.join_next() => match news {
                    Some(Ok(News::Gone(name))) => self.node_removed(&name).await,
                    Some(Ok(News::Refused(error))) => Step::GiveUp(error),
                    _ => Step::Retry,
                },
                () = sleep_until(confirmation_due.into()) => self.confirm().await,
                () = sleep_until(until.into()) => Step::Retry,
            };
            match step {
                Step::Continue => {}
                Step::Retry => return Pauses::COMMON.wait(round, longest).await,
                Step::GiveUp(error) => return Err(error),
            }
        }
        // If the latest confirmation is old, too little of the lease is left, so confirm again.
        let is_fresh = now() < self.own.confirmed + self.request.ttl / 2;
        match if is_fresh { Step::Continue } else { self.confirm().await } {
            Step::Continue => {}
            Step::Retry => return Pauses::COMMON.wait(round, longest).await,
            Step::GiveUp(error) => return Err(error),
        }
        let (fence, since) = (Fence::new(self.own.zxid), self.own.confirmed);
        self.requests.hold(self.own, since, self.request.ttl);
        Ok(Wake::Granted(Grant::new(fence, since)))
    }

    /// Watches the nodes that block this request, and the node just before the first of them: see
    /// `zookeeper.rs`.
    fn watch(&mut self) {
        let OwnNode { ahead, node, .. } = &self.own;
        let blocking = ahead.blocking(node);
        let before = ahead.before(&blocking);
        for node in blocking.into_iter().chain(before) {
            if !self.watched.contains(&node.name) {
                self.watched.push(node.name.clone());
                self.watches.spawn(news(self.own.at.clone(), node.name.clone()));
            }
        }
    }

    /// Handles the removal of a node ahead. If only that node blocked this request, the request now
    /// holds the lock. Otherwise other nodes may be gone as well, so this lists the queue again.
    async fn node_removed(&mut self, name: &str) -> Step {
        self.own.ahead.remove(name);
        if self.own.is_its_turn() {
            return Step::Continue;
        }
        let at = &self.own.at;
        match at.session.retried(|| at.session.queue(&at.lock)).await {
            Ok(names) if names.contains(&self.own.node.name) => {
                self.own.ahead = Ahead::of(&self.own.node, &names);
                Step::Continue
            }
            Ok(_) => Step::Retry,
            Err(error) => Step::after(error),
        }
    }

    /// Checks that the request's node exists, which also renews the session.
    async fn confirm(&mut self) -> Step {
        let (asked, at) = (now(), &self.own.at);
        let path = self.own.path();
        match at.session.retried(|| at.session.confirm(&path)).await {
            Ok(()) => {
                self.own.confirmed = asked;
                Step::Continue
            }
            Err(error) => Step::after(error),
        }
    }
}

/// Waits for the removal of a node.
async fn news(at: Location, name: String) -> News {
    let path = at.path(&name);
    match at.session.retried(|| at.session.watch(&path)).await {
        Ok(watcher) => match watcher.changed().await.event_type {
            EventType::NodeDeleted => News::Gone(name),
            _ => News::Unsure,
        },
        Err(Error::NoNode) => News::Gone(name),
        Err(error) => match failed(error) {
            refused if refused.is_refusal() => News::Refused(refused),
            _ => News::Unsure,
        },
    }
}

/// One node in the queue. Its name is `ID.WEIGHT-LIMIT.SEQUENCE`: see the top of `zookeeper.rs`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Node {
    pub(super) name: String,
    pub(super) id: RequestId,
    pub(super) weight: u32,
    limit: u32,
    /// The server's number for the node, from a signed 32-bit counter. After 2^31 nodes, ZooKeeper
    /// 3.5 continues with negative numbers. So only the distance between two numbers shows which
    /// node was first.
    sequence: i32,
}

impl Node {
    /// Returns the name of a request's node without the sequence number, which the server appends.
    pub(super) fn prefix(id: RequestId, mode: Mode) -> String {
        format!("{id}.{}-{}.", mode.weight(), mode.limit())
    }

    /// Parses a node's name; `None` if it is not one of Lockset's. Such a node blocks no request.
    pub(super) fn parse(name: &str) -> Option<Self> {
        let mut parts = name.split('.');
        let (id, mode, sequence) = (parts.next()?, parts.next()?, parts.next()?);
        let sequence = sequence.parse::<i64>().ok().filter(|_| parts.next().is_none())?;
        let (weight, limit) = mode.split_once('-')?;
        let (id, weight, limit) = (id.parse().ok()?, weight.parse().ok()?, limit.parse().ok()?);
        // Some servers count in 64 bits. The lower 32 bits are enough, because they give the same
        // distance between two nodes.
        #[allow(clippy::cast_possible_truncation, reason = "the lower half is what is wanted")]
        let sequence = sequence as i32;
        Some(Self { name: name.to_owned(), id, weight, limit, sequence })
    }

    /// Whether no other node of the queue can have the same number.
    ///
    /// Since ZooKeeper 3.6, the counter stops at its maximum. All further nodes get that maximum,
    /// or a negative number. The names of these nodes do not show which node was first, so two
    /// requests with such nodes could both hold the lock.
    pub(super) fn has_own_number(&self) -> bool {
        (0..i32::MAX).contains(&self.sequence)
    }

    fn is_before(&self, other: &Self) -> bool {
        self.sequence.wrapping_sub(other.sequence) < 0
    }
}

pub(super) fn in_order(names: &[String]) -> Vec<Node> {
    let mut nodes: Vec<_> = names.iter().filter_map(|name| Node::parse(name)).collect();
    // Two nodes in a queue are never 2^31 apart, so the order is well defined.
    nodes.sort_by(|one, other| one.sequence.wrapping_sub(other.sequence).cmp(&0));
    nodes
}

/// The nodes that are ahead of a given node in the queue. These nodes can only become fewer,
/// because new nodes are added at the end.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Ahead(Vec<Node>);

impl Ahead {
    /// Returns those of `names` that are before `own`.
    pub(super) fn of(own: &Node, names: &[String]) -> Self {
        let mut nodes = in_order(names);
        nodes.retain(|node| node.is_before(own));
        Self(nodes)
    }

    /// Whether the lock has room for each of these nodes, and for `own`, which is behind them.
    ///
    /// This counts holders and waiters alike. So the holders are always the first nodes of the
    /// queue, and grants are in the order of the nodes. If only `own` were checked, `own` could
    /// overtake a node that has a lower limit.
    pub(super) fn leave_room_for(&self, own: &Node) -> bool {
        self.nearest_without_room(own).is_none()
    }

    /// Returns a set of nodes that blocks `own`: as long as all of them exist, `own` cannot get the
    /// lock.
    ///
    /// To keep the set small, this function picks the heaviest nodes first. Among nodes of equal
    /// weight, it picks those nearest to `own` first.
    ///
    /// There may be room for `own` itself, but not for an earlier node. The set then consists of
    /// the nearest such node and the nodes that block that node.
    fn blocking(&self, own: &Node) -> Vec<&Node> {
        let Some(at) = self.nearest_without_room(own) else { return Vec::new() };
        let another = self.0.get(at);
        let node = another.unwrap_or(own);
        let mut nearest: Vec<_> = self.0[..at].iter().rev().collect();
        // The sort is stable: among nodes of equal weight, the nearest stay first.
        nearest.sort_by_key(|node| core::cmp::Reverse(node.weight));
        let mut taken = u64::from(node.weight);
        let room = |other: &&&Node| {
            let is_needed = taken <= u64::from(node.limit);
            taken += u64::from(other.weight);
            is_needed
        };
        let needed = nearest.iter().take_while(room).count();
        nearest.truncate(needed);
        nearest.extend(another);
        nearest
    }

    /// Returns the index of the last node for which there is no room. There is no room for a node
    /// if its weight and the weights of all earlier nodes together exceed the node's limit. `own`
    /// is checked too: its index is the number of nodes before it.
    fn nearest_without_room(&self, own: &Node) -> Option<usize> {
        let mut room = Room::default();
        let all = self.0.iter().chain([own]).enumerate();
        all.filter(|(_, node)| !room.has_room_for(node)).last().map(|(at, _)| at)
    }

    /// Returns the node just before the first of `nodes`.
    fn before(&self, nodes: &[&Node]) -> Option<&Node> {
        let first = self.0.iter().position(|node| nodes.contains(&node))?;
        self.0[..first].last()
    }

    fn remove(&mut self, name: &str) {
        self.0.retain(|node| node.name != name);
    }
}

/// Adds up the weights of a queue's nodes, in the order of the queue.
#[derive(Debug, Default)]
pub(super) struct Room {
    taken: u64,
}

impl Room {
    /// Adds the next node, and returns whether there is room for it beside those before it.
    pub(super) fn has_room_for(&mut self, next: &Node) -> bool {
        self.taken += u64::from(next.weight);
        self.taken <= u64::from(next.limit)
    }
}
