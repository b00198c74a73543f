//! Who holds a lock of a quorum, and who waits for it. Also which nodes cannot vote.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use lockset_api::{Error, ErrorKind, Fence, Name};

use super::READ_TIME_LIMIT;
use super::node::Round;
use super::quorum::Quorum;
use crate::clock::{limited, now};
use crate::store::{Memory, Party, Status, StoreError};
use crate::{RequestId, holder};

/// Asks all nodes. Does not wait for the others once a majority agrees on the holder and its fence.
pub(super) async fn inspect(
    quorum: &Quorum,
    name: &Name,
    limit: Duration,
) -> Result<Status, StoreError> {
    let mut asking = Round::new();
    for (number, node) in quorum.nodes.iter().enumerate() {
        let node = Arc::clone(node);
        let name = name.clone();
        let until = now() + limit;
        let status = async move { node.call(until, |store| store.inspect(&name)).await };
        asking.push(number, Box::pin(status));
    }
    let mut answers = Answers::default();
    let mut errors = Vec::new();
    while !answers.agree(quorum.majority()) {
        match asking.next().await {
            Some((_, Ok(status))) => answers.add(status),
            Some((node, Err(error))) => errors.push((node, error)),
            None if answers.votes.len() < quorum.majority() => return Err(quorum.fault(errors)),
            None => break,
        }
    }
    tokio::spawn(asking.all());
    Ok(answers.merge(quorum))
}

/// Waits for all nodes, and returns for each whether it answers and is a member. Changes nothing.
pub(super) async fn check_nodes(quorum: &Quorum, name: &Name) -> Vec<Result<(), Error>> {
    let until = now() + READ_TIME_LIMIT;
    let mut asking = Round::new();
    for (number, node) in quorum.nodes.iter().enumerate() {
        let store = Arc::clone(&node.store);
        let name = name.clone();
        let memory = async move {
            limited(until, store.inspect(&name)).await?;
            // A node that cannot lose its data has no membership.
            Ok(limited(until, store.recall()).await.ok())
        };
        asking.push(number, Box::pin(memory));
    }
    let mut answers = BTreeMap::new();
    while let Some((node, answer)) = asking.next().await {
        answers.insert(node, answer);
    }
    let is_new = !answers.values().any(|answer| matches!(answer, Ok(Some(Some(_)))));
    let verdict = |(node, answer): (usize, Result<Option<Option<Memory>>, _>)| {
        let store = &*quorum.nodes[node].store;
        let memory = answer.map_err(|error: StoreError| error.explain(store, "vote"))?;
        if memory.is_none_or(|memory| memory.map_or(is_new, |it| !it.is_outdated)) {
            return Ok(());
        }
        let why =
            "has not rejoined since its restart; it does so at a request, after a waiting time";
        Err(Error::new(ErrorKind::Unavailable, format!("{} {why}", store.label())))
    };
    answers.into_iter().map(verdict).collect()
}

/// What some nodes have answered about one lock.
#[derive(Clone, Default)]
pub(super) struct Answers {
    /// The vote of each node, or `None` if the lock is free there.
    votes: Vec<Option<Vote>>,
    parties: BTreeMap<RequestId, Party>,
    /// The parties that are in the queue of some node.
    queued: BTreeSet<RequestId>,
    /// The greatest fence of any node.
    latest: Option<Fence>,
}

#[derive(Clone, Copy, PartialEq)]
struct Vote {
    id: RequestId,
    fence: Option<Fence>,
}

impl Answers {
    pub(super) fn add(&mut self, mut status: Status) {
        self.latest = self.latest.max(status.fence);
        self.votes.push(status.holders.first_mut().map(|party| {
            // If the holder has added this vote, the node's counter is not the fence of the lease.
            let fence = holder::take_fence(&mut party.details).or(status.fence);
            Vote { id: party.id, fence }
        }));
        self.queued.extend(status.waiters.iter().map(|party| party.id));
        for party in status.holders.into_iter().chain(status.waiters) {
            let known = self.parties.entry(party.id).or_insert_with(|| party.clone());
            let remaining = known.remaining.max(party.remaining);
            // Only a majority is sure to know that the lease has left its first process.
            let names_process = holder::detail(&known.details, holder::SPACE).is_some();
            let details = if names_process { &party.details } else { &known.details }.clone();
            if party.since > known.since {
                *known = party;
            }
            known.details = details;
            known.remaining = remaining;
        }
    }

    pub(super) fn merge(mut self, quorum: &Quorum) -> Status {
        // Nodes that have not answered may have voted for the request.
        let silent = quorum.nodes.len() - self.votes.len();
        let votes = || self.votes.iter().flatten();
        let votes_for = |id| votes().filter(|vote| vote.id == id).count();
        // A vote that came after the grant may have another fence, so the most frequent one counts.
        let rank = |vote: &&Vote| (votes_for(vote.id), self.count(Some(**vote)), vote.fence);
        let leading = votes().max_by_key(rank).copied();
        let winning = leading.filter(|vote| votes_for(vote.id) + silent >= quorum.majority());
        let holders = winning.and_then(|vote| self.parties.remove(&vote.id)).into_iter().collect();
        let mut waiters: Vec<_> =
            self.queued.iter().filter_map(|id| self.parties.remove(id)).collect();
        // Sorted by waiting time, because the queues of the nodes may differ.
        waiters.sort_by_key(|waiter| core::cmp::Reverse(waiter.since));
        Status { fence: winning.map_or(self.latest, |vote| vote.fence), holders, waiters }
    }

    fn agree(&self, majority: usize) -> bool {
        self.votes.iter().any(|vote| self.count(*vote) >= majority)
    }

    fn count(&self, vote: Option<Vote>) -> usize {
        self.votes.iter().filter(|other| **other == vote).count()
    }
}

#[cfg(test)]
mod tests {
    use super::{Answers, Duration, Party, RequestId, Status, holder};

    /// Bug to avoid: `lockset unlock` would free the lease once its first process has ended.
    #[test]
    fn one_node_shows_that_a_lease_was_resumed() {
        let id = RequestId::random().unwrap();
        let status = |mark, seconds| {
            let age = Duration::from_secs(seconds);
            let party = Party::new(id, format!("job{mark}7]"), 1, age, Duration::MAX);
            Status { fence: None, holders: vec![party], waiters: Vec::new() }
        };
        for marks in [[holder::UNMOVED, holder::MOVED], [holder::MOVED, holder::UNMOVED]] {
            for ages in [[1, 2], [2, 1]] {
                let mut answers = Answers::default();
                answers.add(status(marks[0], ages[0]));
                answers.add(status(marks[1], ages[1]));
                assert_eq!(answers.parties[&id].details, "moved=7", "{marks:?} {ages:?}");
            }
        }
    }
}
