//! Ranks the nodes, so that most new edges need no search for a cycle.
//!
//! No edge leads to a lower rank. So all nodes of a cycle have the same rank, and an edge to a
//! higher rank closes no cycle. For any other edge, one of its two ends moves past the other, and
//! takes the nodes along that would be out of order. The smaller of these two groups moves.
//!
//! The idea is from B. Haeupler et al., *Incremental Cycle Detection, Topological Ordering, and
//! Strong Component Maintenance* (2012). Here, ranks may be equal, so harmless cycles can stay. A
//! group makes room as in P. Dietz and D. Sleator, *Two Algorithms for Maintaining Order in a List*
//! (1987).

use std::collections::{BTreeMap, BTreeSet};

use super::{Node, count_steps};
use crate::identity::NodeId;

/// This cannot overflow: one move extends the range by at most [`SPACING`] for each moved node.
pub(super) type Rank = i128;

/// The distance between moved nodes if there is room. It leaves room for later moves in between.
const SPACING: Rank = 1 << 56;

type Nodes = BTreeMap<NodeId, Node>;

/// Gives `tail` a lower rank than `head`, and returns `true`. If a path leads from `head` to `tail`,
/// gives them the same rank instead, and returns `false`.
pub(super) fn put_below(nodes: &mut Nodes, tail: NodeId, head: NodeId) -> bool {
    if nodes[&tail].rank < nodes[&head].rank {
        return true;
    }
    let mut budget = 1;
    loop {
        let group = Group::find(nodes, Direction::Up, head, tail, budget)
            .or_else(|| Group::find(nodes, Direction::Down, tail, head, budget));
        if let Some(group) = group {
            return group.move_past(nodes);
        }
        budget *= 2;
    }
}

#[derive(Clone, Copy)]
enum Direction {
    /// Along the edges, to higher ranks.
    Up,
    Down,
}

impl Direction {
    /// Converts a rank to a *position*, which grows in this direction, or back.
    const fn orient(self, rank: Rank) -> Rank {
        match self {
            Self::Up => rank,
            Self::Down => -rank,
        }
    }

    fn neighbours(self, node: &Node) -> impl Iterator<Item = &NodeId> {
        let (up, down) = match self {
            Self::Up => (Some(node.edges.keys()), None),
            Self::Down => (None, Some(&node.before)),
        };
        up.into_iter().flatten().chain(down.into_iter().flatten())
    }
}

/// The nodes that have to move past another node.
struct Group {
    direction: Direction,
    /// Each member's position, and the member, sorted by the positions.
    members: Vec<(Rank, NodeId)>,
    /// The position of the node to move past.
    past: Rank,
    /// Whether a member leads to that node, so that the group can only move to its position.
    has_cycle: bool,
    /// The position of the nearest neighbour outside the group. The group must not reach it.
    bound: Rank,
}

impl Group {
    /// Finds `start`, and all nodes that it leads to and that are not past `other`. If those would
    /// have too little room, adds the next nodes. Returns `None` if that takes more than `budget`
    /// edges.
    fn find(
        nodes: &Nodes,
        direction: Direction,
        start: NodeId,
        other: NodeId,
        mut budget: usize,
    ) -> Option<Self> {
        let position = |node| direction.orient(nodes[&node].rank);
        let past = position(other);
        let mut members = Vec::new();
        let mut seen = BTreeSet::from([start]);
        let mut nearest = BTreeSet::from([(position(start), start)]);
        loop {
            let has_cycle = seen.contains(&other);
            let needed = if has_cycle { past } else { past + 1 + (members.len() as Rank).pow(2) };
            let (at, node) = nearest.pop_first().unwrap_or((Rank::MAX / 2, other));
            if at > needed || has_cycle && at == needed {
                return Some(Self { direction, members, past, has_cycle, bound: at });
            }
            members.push((at, node));
            for &next in direction.neighbours(&nodes[&node]) {
                budget = budget.checked_sub(1)?;
                count_steps(1);
                if seen.insert(next) {
                    nearest.insert((position(next), next));
                }
            }
        }
    }

    /// Moves the members, and keeps their order. Returns `false` if the group has a cycle.
    fn move_past(self, nodes: &mut Nodes) -> bool {
        let Self { direction, members, past, has_cycle, bound } = self;
        let room = (bound - past) / (members.len() as Rank + 1);
        let gap = if has_cycle { 0 } else { room.min(SPACING) };
        let mut new = past;
        // Members with the same rank may have edges in both directions, so they keep one rank.
        for equals in members.chunk_by(|one, next| one.0 == next.0) {
            new += gap;
            for &(old, member) in equals {
                nodes.entry(member).or_default().rank = direction.orient(new.max(old));
            }
        }
        !has_cycle
    }
}

#[cfg(test)]
mod tests {
    use super::{NodeId, Nodes, put_below};

    fn has_path(nodes: &Nodes, from: NodeId, to: NodeId) -> bool {
        let mut found = vec![from];
        let mut visited = 0;
        while let Some(node) = found.get(visited) {
            let new: Vec<_> = nodes[node].edges.keys().filter(|it| !found.contains(it)).collect();
            found.extend(new);
            visited += 1;
        }
        found.contains(&to)
    }

    #[test]
    fn ranks_find_exactly_the_paths_back_in_random_graphs() {
        for seed in 0..200 {
            let mut random = fastrand::Rng::with_seed(seed);
            let mut nodes = Nodes::new();
            // In half of the graphs, the ranks leave no room between them.
            for id in 0..12 {
                nodes.entry(NodeId::Lock(id)).or_default().rank = (id * (seed % 2)).into();
            }
            for _ in 0..40 {
                let tail = random.u64(..12);
                let head = NodeId::Lock((tail + random.u64(1..12)) % 12);
                let tail = NodeId::Lock(tail);
                let has_path_back = has_path(&nodes, head, tail);
                assert_eq!(put_below(&mut nodes, tail, head), !has_path_back, "seed {seed}");
                assert_eq!(nodes[&tail].rank < nodes[&head].rank, !has_path_back, "seed {seed}");
                if !has_path_back || random.usize(..8) == 0 {
                    nodes.entry(tail).or_default().edges.insert(head, Vec::new());
                    nodes.entry(head).or_default().before.insert(tail);
                }
                for node in nodes.values() {
                    let rises = node.edges.keys().all(|next| node.rank <= nodes[next].rank);
                    assert!(rises, "seed {seed}: an edge leads to a lower rank");
                }
            }
        }
    }
}
