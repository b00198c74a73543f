//! Waits for a lock. Each request has a node in the lock's queue in ZooKeeper. The request holds
//! the lock once the nodes ahead of that node leave room for the request.

use core::pin::pin;
use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use lockset_api::Fence;
use tokio::task::JoinSet;
use tokio::time::sleep_until;
use zookeeper_client::{Error, EventType};

use super::ZooKeeper;
use super::acquire::{Location, OwnNode, Place, Requests};
use super::connection::failed;
use super::queue::{Ahead, Node};
use crate::clock::now;
use crate::request::Request;
use crate::store::{Grant, Pauses, StoreError, Wake};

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
            let watches = JoinSet::new();
            let watched = HashSet::new();
            let waiter =
                Waiter { requests: &store.requests, request, own, watches, watched, active: 0 };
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
    watched: HashSet<String>,
    /// How many watches the tasks in `watches` have on the server.
    active: usize,
}

/// The result of a watch.
enum News {
    /// The node is gone.
    Gone(Node),
    /// The node is gone, and was the first in the queue.
    FirstGone(Node),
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
        let session = Arc::clone(&self.own.at.session);
        let path = self.own.path();
        let mut lost = pin!(session.lost(&path));
        while !self.own.is_its_turn() {
            if !self.watch() {
                // The session has no room for the watches, so poll.
                self.watches.abort_all();
                return Pauses::COMMON.wait(round, longest).await;
            }
            let step = tokio::select! {
                biased;
                // Check for the loss of the request's own node first. A user may have removed the
                // nodes ahead as well, and their removal would look like a grant.
                () = &mut lost => Step::Retry,
                news = self.watches.join_next() => match news {
                    Some(Ok(News::Gone(node))) => {
                        self.active -= watches_on(&node);
                        self.node_removed(&node).await
                    }
                    Some(Ok(News::FirstGone(node))) => {
                        self.active -= watches_on(&node);
                        self.own.ahead.remove_first(&node);
                        Step::Continue
                    }
                    Some(Ok(News::Refused(error))) => Step::GiveUp(error),
                    _ => Step::Retry,
                },
                () = sleep_until(until.into()) => Step::Retry,
            };
            match step {
                Step::Continue => {}
                Step::Retry => return Pauses::COMMON.wait(round, longest).await,
                Step::GiveUp(error) => return Err(error),
            }
        }
        // The lease counts from the latest confirmation of the node. If that is old, too little of
        // the lease is left, so confirm again.
        let is_fresh = now() < self.own.confirmed + self.request.ttl / 4;
        match if is_fresh { Step::Continue } else { self.confirm().await } {
            Step::Continue => {}
            Step::Retry => return Pauses::COMMON.wait(round, longest).await,
            Step::GiveUp(error) => return Err(error),
        }
        let fence = Fence::new(self.own.zxid);
        let since = self.own.confirmed;
        self.requests.hold(self.own, since, self.request.ttl);
        Ok(Wake::Granted(Grant::new(fence, since)))
    }

    /// Starts the watches that are missing. Returns false, and starts none, if they do not fit in
    /// the session's budget.
    fn watch(&mut self) -> bool {
        let mut missing = self.own.ahead.watched(&self.own.node);
        missing.retain(|node| !self.watched.contains(&node.name));
        let active = self.active + missing.iter().copied().map(watches_on).sum::<usize>();
        if !self.own.at.reservation.fit_watches(active) {
            return false;
        }
        self.active = active;
        for node in missing {
            self.watched.insert(node.name.clone());
            self.watches.spawn(news(self.own.at.clone(), node.clone()));
        }
        true
    }

    /// Handles the removal of a node ahead. If only that node blocked this request, the request now
    /// holds the lock. Otherwise nodes that are not watched may be gone as well, so this lists the
    /// queue again.
    async fn node_removed(&mut self, node: &Node) -> Step {
        let knows_all = self.own.ahead.are_all_watched(&self.own.node);
        self.own.ahead.remove(node);
        if knows_all || self.own.is_its_turn() {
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
        let asked = now();
        let at = &self.own.at;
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

/// Returns how many watches [`news`] sets on a node.
fn watches_on(node: &Node) -> usize {
    if node.is_writer() { 2 } else { 1 }
}

/// Waits for the removal of a node.
async fn news(at: Location, node: Node) -> News {
    let path = at.path(&node.name);
    let watches = at.session.retried(|| async {
        // Both requests are sent at once.
        let write = node.is_writer().then(|| at.session.client.check_and_watch_stat(&path));
        let removal = at.session.watch(&path).await?;
        let Some(write) = write else { return Ok((None, removal)) };
        Ok((Some(write.await?.1), removal))
    });
    let (write, removal) = match watches.await {
        Ok(watches) => watches,
        Err(Error::NoNode) => return News::Gone(node),
        Err(error) => {
            return match failed(error) {
                refused if refused.is_refusal() => News::Refused(refused),
                _ => News::Unsure,
            };
        }
    };
    let is_written = match write {
        Some(write) => write.changed().await.event_type == EventType::NodeDataChanged,
        None => false,
    };
    let mut removal = pin!(removal.changed());
    // A release writes to the node and removes it in one transaction, so both reports arrive
    // together. If the node still exists, a user has written to it, which means nothing.
    let (event, was_first) = tokio::select! {
        biased;
        event = &mut removal => (event, is_written),
        zxid = at.session.zxid(&path), if is_written => (removal.await, matches!(zxid, Ok(None))),
    };
    match event.event_type {
        EventType::NodeDeleted if was_first => News::FirstGone(node),
        EventType::NodeDeleted => News::Gone(node),
        _ => News::Unsure,
    }
}
