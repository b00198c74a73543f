//! The nodes in a lock's queue, and what a request knows of the nodes ahead of its own.

use crate::request::{Mode, RequestId};
use crate::servers::capacity::{Share, blocking, leave_room};

/// One node in the queue. Its name is `ID.WEIGHT-LIMIT.SEQUENCE`: see the top of `zookeeper.rs`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Node {
    pub(super) name: String,
    pub(super) id: RequestId,
    pub(super) share: Share,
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
        let id = parts.next()?.parse().ok()?;
        let (weight, limit) = parts.next()?.split_once('-')?;
        let share = Share { weight: weight.parse().ok()?, limit: limit.parse().ok()? };
        let sequence = parts.next()?.parse::<i64>().ok().filter(|_| parts.next().is_none())?;
        // Some servers count in 64 bits. The lower 32 bits are enough, because they give the same
        // distance between two nodes.
        #[allow(clippy::cast_possible_truncation, reason = "the lower half is what is wanted")]
        let sequence = sequence as i32;
        Some(Self { name: name.to_owned(), id, share, sequence })
    }

    /// Whether the request holds the lock only when its node is the first. That is true of an
    /// exclusive request, and of a request for all permits.
    pub(super) fn is_writer(&self) -> bool {
        self.share.weight >= self.share.limit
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

/// The nodes that are ahead of a given node in the queue, oldest first. These nodes can only become
/// fewer, because new nodes are added at the end.
///
/// The list may contain nodes that are gone. From its oldest entry on, it lacks no node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Ahead {
    nodes: Vec<Node>,
    /// Whether there is no node before the oldest entry.
    is_complete: bool,
}

impl Ahead {
    pub(super) const UNKNOWN: Self = Self { nodes: Vec::new(), is_complete: false };

    /// Returns those of `names`, a list of the whole queue, that are before `own`.
    pub(super) fn of(own: &Node, names: &[String]) -> Self {
        let mut nodes = in_order(names);
        nodes.retain(|node| node.is_before(own));
        Self { nodes, is_complete: true }
    }

    /// Returns the predecessor of `own`, if its name begins with `prefix` and it is a writer.
    ///
    /// A wrong `prefix` does no harm: no node of the resulting name exists, so the request lists
    /// the queue.
    pub(super) fn guess(own: &Node, prefix: &str) -> Self {
        let predecessor = Node::parse(&format!("{prefix}{:010}", own.sequence.wrapping_sub(1)));
        let nodes = predecessor.filter(|node| node.is_writer());
        Self { nodes: nodes.into_iter().collect(), is_complete: false }
    }

    /// Whether the lock has room for each node ahead, and for `own`. If so, `own` holds the lock.
    pub(super) fn leave_room_for(&self, own: &Node) -> bool {
        self.is_complete && leave_room(self.nodes.iter().map(|node| node.share), own.share)
    }

    /// Returns the node that blocks `own` by itself, if there is one.
    pub(super) fn blocker(&self, own: &Node) -> Option<&Node> {
        match self.blocking(own)[..] {
            [index] => Some(&self.nodes[index]),
            _ => None,
        }
    }

    /// Returns the nodes that `own` has to watch: see `zookeeper.rs`.
    pub(super) fn watched(&self, own: &Node) -> Vec<&Node> {
        if self.are_all_watched(own) {
            return self.nodes.iter().collect();
        }
        let blocking = self.blocking(own);
        let first = blocking.first().filter(|&&first| !self.nodes[first].is_writer());
        let before = first.and_then(|first| first.checked_sub(1));
        before.into_iter().chain(blocking).map(|index| &self.nodes[index]).collect()
    }

    /// Whether `own` is the first writer. It then watches all nodes ahead, and needs no other list.
    pub(super) fn are_all_watched(&self, own: &Node) -> bool {
        self.is_complete && own.is_writer() && !self.nodes.iter().any(Node::is_writer)
    }

    fn blocking(&self, own: &Node) -> Vec<usize> {
        blocking(&self.nodes.iter().map(|node| node.share).collect::<Vec<_>>(), own.share)
    }

    pub(super) fn remove(&mut self, gone: &Node) {
        self.nodes.retain(|node| node.name != gone.name);
    }

    /// Removes a node that was the first in the queue, and so all nodes before it.
    pub(super) fn remove_first(&mut self, first: &Node) {
        self.nodes.retain(|node| first.is_before(node));
        self.is_complete = true;
    }
}
