//! The graph of lock orders: which locks were held while others were requested, in the whole
//! process.
//!
//! A node is a lock, or a class of locks. An *edge* from one node to another records that a holder
//! of the first lock requested the second lock. There can be several edges between two nodes. Such
//! edges differ in how the locks were held and requested, or in which other locks were held. If a
//! new edge closes a cycle that could deadlock, the cycle is reported, and the edge is not added.

mod gates;
mod ranks;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

pub(crate) use self::gates::{Comparisons, Gates};
use crate::identity::{Claim, NodeId, Rules};
use crate::report::{Cycle, Step};

/// How many edges are kept from one node to another. Further edges are checked, but not kept,
/// because they would add little information.
const MOST_EDGES: usize = 16;

static GRAPH: Mutex<Graph> =
    Mutex::new(Graph { nodes: BTreeMap::new(), reported: BTreeSet::new() });

/// Each thread remembers which requests it has checked. When [`forget_edges`] removes edges, it
/// increases this number, so that the threads check these requests again.
static EPOCH: AtomicU64 = AtomicU64::new(0);

struct Graph {
    nodes: BTreeMap<NodeId, Node>,
    /// Lock orders that closed a cycle, and were reported to a hook that let the program continue.
    /// They are not reported again.
    reported: BTreeSet<(NodeId, NodeId)>,
}

#[derive(Default)]
struct Node {
    rules: Rules,
    edges: BTreeMap<NodeId, Vec<Edge>>,
    /// The nodes that have edges to this node. With this set, removing this node needs no search
    /// for those edges.
    before: BTreeSet<NodeId>,
    /// No edge leads to a node with a lower rank.
    rank: ranks::Rank,
}

/// One way in which a lock was requested while another was held.
#[derive(Clone)]
pub(crate) struct Edge {
    held: Claim,
    wanted: Claim,
    gates: Gates,
    step: Step,
    id: u64,
}

impl Edge {
    pub(crate) fn new(held: Claim, wanted: Claim, gates: Gates, step: Step) -> Self {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        // Relaxed: the number only has to be unique.
        let id = NEXT.fetch_add(1, Ordering::Relaxed);
        Self { held, wanted, gates, step, id }
    }

    /// Returns whether this edge closes every cycle that `other` closes.
    fn covers(&self, other: &Self, comparisons: &mut Comparisons) -> bool {
        (self.held, self.wanted) == (other.held, other.wanted)
            && comparisons.is_subset(&self.gates, &other.gates)
    }
}

/// Identifies an edge in the graph, so that the edge can be removed later.
#[derive(Clone, Copy)]
pub(crate) struct EdgeId {
    from: NodeId,
    to: NodeId,
    id: u64,
}

/// One end of an edge: a node, and its lock's settings.
pub(crate) type End = (NodeId, Rules);

/// The result of adding an edge.
pub(crate) enum Added {
    /// The edge was not added, for one of three reasons: an existing edge covers it, the two nodes
    /// already have enough edges between them, or it closes a cycle that was reported before.
    Known,
    New(EdgeId),
    /// The edge was not added, because it closes this cycle, which could deadlock.
    Closes(Cycle),
}

/// Adds an edge between two nodes, unless it closes a cycle or is not needed: see [`Added`].
pub(crate) fn add(from: End, to: End, edge: Edge, comparisons: &mut Comparisons) -> Added {
    let mut graph = lock();
    let tail = from.0;
    let head = to.0;
    let known = graph.nodes.get(&tail).and_then(|node| node.edges.get(&head));
    if known.is_some_and(|edges| edges.iter().any(|known| known.covers(&edge, comparisons))) {
        return Added::Known;
    }
    for (node, rules) in [from, to] {
        graph.nodes.entry(node).or_default().rules = rules;
    }
    // Nearly always, there is no path at all from `head` back to `tail`.
    let has_path_back = !ranks::put_below(&mut graph.nodes, tail, head);
    if has_path_back && let Some(steps) = find_cycle(&graph, tail, head, &edge) {
        let reported = graph.reported.contains(&(tail, head));
        return if reported { Added::Known } else { Added::Closes(Cycle::new(steps)) };
    }
    graph.nodes.entry(head).or_default().before.insert(tail);
    let edges = graph.nodes.entry(tail).or_default().edges.entry(head).or_default();
    edges.retain(|known| !edge.covers(known, comparisons));
    if edges.len() >= MOST_EDGES {
        return Added::Known;
    }
    let id = EdgeId { from: tail, to: head, id: edge.id };
    edges.push(edge);
    Added::New(id)
}

/// Suppresses further reports of this order. This is called after a report, if the hook has let the
/// program continue.
pub(crate) fn suppress(from: NodeId, to: NodeId) {
    lock().reported.insert((from, to));
}

/// Removes a lock, with all its edges.
pub(crate) fn forget_lock(lock_id: NodeId) {
    let mut graph = lock();
    let Some(node) = graph.nodes.remove(&lock_id) else { return };
    for next in node.edges.keys() {
        if let Some(next) = graph.nodes.get_mut(next) {
            next.before.remove(&lock_id);
        }
    }
    for before in node.before {
        if let Some(before) = graph.nodes.get_mut(&before) {
            before.edges.remove(&lock_id);
        }
    }
    graph.reported.retain(|(from, to)| *from != lock_id && *to != lock_id);
}

/// Removes the edges that were recorded for a guard, after that guard was sent to another thread or
/// task. These edges say that the sender held the lock during its requests. That may be wrong: the
/// sender may have made the requests after it had sent the guard.
pub(crate) fn forget_edges(forgotten: &[EdgeId]) {
    if forgotten.is_empty() {
        return;
    }
    let mut graph = lock();
    for EdgeId { from, to, id } in forgotten {
        let Some(node) = graph.nodes.get_mut(from) else { continue };
        let Some(edges) = node.edges.get_mut(to) else { continue };
        edges.retain(|edge| edge.id != *id);
        if edges.is_empty() {
            node.edges.remove(to);
            if let Some(to) = graph.nodes.get_mut(to) {
                to.before.remove(from);
            }
        }
    }
    // Relaxed: a thread may see the new number late. Until then, it does not repeat the check of
    // requests that it has checked before.
    EPOCH.fetch_add(1, Ordering::Relaxed);
}

/// Removes the ids of edges that are no longer in the graph.
pub(crate) fn retain_existing(ids: &mut Vec<EdgeId>) {
    let graph = lock();
    ids.retain(|EdgeId { from, to, id }| {
        let edges = graph.nodes.get(from).and_then(|node| node.edges.get(to));
        edges.is_some_and(|edges| edges.iter().any(|edge| edge.id == *id))
    });
}

pub(crate) fn epoch() -> u64 {
    // Relaxed: see above.
    EPOCH.load(Ordering::Relaxed)
}

fn lock() -> MutexGuard<'static, Graph> {
    GRAPH.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The longest cycle that a search finds, in edges. The deadlocks that are described in
/// publications have two or three edges.
const LONGEST: usize = 8;

/// The most edges that one [`Search`] tries, so that a large graph does not make requests slow.
const EFFORT: usize = 100_000;

/// Checks whether the new `edge` from `tail` to `head` closes a cycle that can deadlock. Returns
/// the steps of the shortest such cycle.
///
/// A cycle deadlocks only if several threads or tasks can make the requests of its edges at the
/// same time, and each of them has to wait for the next one. So a reported cycle follows two rules:
///
/// - At each lock in the cycle, the request has to wait for the holder. Two readers do not exclude
///   each other, unless waiting writers block new readers of that lock.
/// - No two edges have a common gate. A gate is held exclusively, so two threads or tasks cannot
///   hold it at once.
///
/// The second rule is that of "Good Lock" (K. Havelund, *Using Runtime Analysis to Guide Model
/// Checking of Java Programs*, SPIN 2000; R. Agarwal et al., *Detecting Potential Deadlocks with
/// Static Analysis and Run-Time Monitoring*, PADTAD 2005).
fn find_cycle(graph: &Graph, tail: NodeId, head: NodeId, edge: &Edge) -> Option<Vec<Step>> {
    let mut search = Search { graph, tail, path: vec![edge], nodes: vec![tail], effort: EFFORT };
    let found = (2..=LONGEST).any(|length| search.closes(head, edge.wanted, length));
    found.then(|| search.path.iter().map(|edge| edge.step.clone()).collect())
}

struct Search<'g> {
    graph: &'g Graph,
    tail: NodeId,
    path: Vec<&'g Edge>,
    nodes: Vec<NodeId>,
    effort: usize,
}

impl<'g> Search<'g> {
    /// Returns whether the path can be extended from `node` to a cycle of `length` edges. The
    /// path's last edge requests `node` with the claim `wanted`. If the result is `true`, `path` is
    /// the complete cycle; otherwise it is unchanged.
    fn closes(&mut self, node: NodeId, wanted: Claim, length: usize) -> bool {
        let Some(here) = self.graph.nodes.get(&node) else { return false };
        // All nodes of a cycle have the same rank.
        if here.rank != self.graph.nodes[&self.tail].rank {
            return false;
        }
        self.nodes.push(node);
        for (next, edges) in &here.edges {
            let is_end = *next == self.tail;
            let is_last = self.path.len() + 1 == length;
            if is_end != is_last || (!is_end && self.nodes.contains(next)) {
                continue;
            }
            for edge in edges {
                self.effort = self.effort.saturating_sub(1);
                if self.effort == 0 {
                    break;
                }
                if !here.rules.excludes(edge.held, wanted) || !self.shares_no_gate(edge) {
                    continue;
                }
                self.path.push(edge);
                if if is_end {
                    self.is_closed_by(edge)
                } else {
                    self.closes(*next, edge.wanted, length)
                } {
                    return true;
                }
                self.path.pop();
            }
        }
        self.nodes.pop();
        false
    }

    /// The first edge of the path holds `tail`, and the edge `last` requests `tail`. Returns
    /// whether that request has to wait for that holder.
    fn is_closed_by(&self, last: &Edge) -> bool {
        let rules = self.graph.nodes.get(&self.tail).map(|node| node.rules);
        rules.is_some_and(|rules| rules.excludes(self.path[0].held, last.wanted))
    }

    fn shares_no_gate(&self, edge: &Edge) -> bool {
        self.path.iter().all(|other| other.gates.is_disjoint(&edge.gates))
    }
}

/// Counts steps of work for the tests, and does nothing in other builds.
fn count_steps(_steps: usize) {
    #[cfg(test)]
    tests::STEPS.set(tests::STEPS.get() + _steps);
}

#[cfg(test)]
mod tests {
    //! Only tests in this module can see what is left in the graph, and how much work it does.

    use std::cell::Cell;

    use lockset_mutex::Mutex;

    use super::{NodeId, lock};
    use crate::Checked;
    use crate::holder::{Waiter, each_held};

    thread_local! {
        /// The edges that this thread has followed, and the gates that it has compared.
        pub(super) static STEPS: Cell<usize> = const { Cell::new(0) };
    }

    fn mutexes(count: usize) -> Vec<Checked<Mutex<()>>> {
        (0..count).map(|_| Checked::new(Mutex::new(()))).collect()
    }

    fn steps_in(work: impl FnOnce()) -> usize {
        STEPS.set(0);
        work();
        STEPS.get()
    }

    #[test]
    fn locking_all_shards_takes_a_few_steps_for_each_pair() {
        let shards = mutexes(100);
        // A harmless cycle: both orders are taken behind the same gate.
        let [gate, other] = [(); 2].map(|()| Checked::new(Mutex::new(())));
        drop((gate.lock(), shards[0].lock(), other.lock()));
        drop((gate.lock(), other.lock(), shards[0].lock()));
        let steps = steps_in(|| {
            for first in [0, 1, 2] {
                drop(shards[first..].iter().map(|shard| shard.lock()).collect::<Vec<_>>());
            }
        });
        assert!(steps < 10 * (100 * 99 / 2), "{steps} steps");
    }

    #[test]
    fn a_new_lock_above_a_registry_does_not_walk_its_entries() {
        let [outer, registry] = [(); 2].map(|()| Checked::new(Mutex::new(())));
        let entries = mutexes(1000);
        entries.iter().for_each(|entry| drop((registry.lock(), entry.lock())));
        let steps = steps_in(|| {
            for cart in mutexes(100) {
                drop((outer.lock(), cart.lock(), registry.lock()));
            }
        });
        assert!(steps < 100 * 100, "{steps} steps");
    }

    #[test]
    fn transfers_between_many_accounts_take_few_steps_each() {
        let accounts = mutexes(300);
        let mut random = fastrand::Rng::with_seed(1);
        let steps = steps_in(|| {
            for _ in 0..20_000 {
                let second = random.usize(1..accounts.len());
                drop((accounts[random.usize(..second)].lock(), accounts[second].lock()));
            }
        });
        assert!(steps < 20_000 * 20, "{steps} steps");
    }

    /// Each new node goes between the two latest ones, which uses up the room between their ranks.
    #[test]
    fn insertions_into_a_list_take_few_steps_each() {
        let nodes = mutexes(4000);
        let (before, after) = nodes.split_at(2000);
        let mut next = &after[0];
        before.windows(2).for_each(|pair| drop((pair[0].lock(), pair[1].lock())));
        let steps = steps_in(|| {
            let mut last = &before[1999];
            for (nth, new) in after[1..].iter().enumerate() {
                drop((last.lock(), new.lock()));
                drop((new.lock(), next.lock()));
                *(if nth % 2 == 0 { &mut last } else { &mut next }) = new;
            }
        });
        assert!(steps < 2000 * 50, "{steps} steps");
    }

    #[test]
    fn a_guard_that_is_kept_forgets_the_edges_to_dropped_locks() {
        let instance = Checked::new(Mutex::new(()));
        let _only_one = instance.lock();
        let kept = mutexes(10);
        kept.iter().for_each(|lock| drop(lock.lock()));
        for job in mutexes(1000) {
            drop(job.lock());
        }
        let mut edges = 0;
        each_held(Waiter::Thread, |_, hold| edges += hold.edges.len());
        assert!((10..50).contains(&edges), "{edges} edges");
    }

    /// Returns which of these locks are still in the graph.
    fn known(ids: [u64; 3]) -> Vec<u64> {
        let graph = lock();
        let is_known = |id: &u64| {
            let node = NodeId::Lock(*id);
            let mut all = graph.nodes.values();
            let named =
                all.any(|other| other.edges.contains_key(&node) || other.before.contains(&node));
            named || graph.nodes.contains_key(&node)
        };
        ids.into_iter().filter(is_known).collect()
    }

    #[test]
    fn dropped_locks_are_removed_from_the_graph() {
        let [a, b, c] = [(); 3].map(|()| Checked::new(lockset_mutex::Mutex::new(())));
        let ids = [&a, &b, &c].map(|lock| lock.identity().id);
        assert_eq!(known(ids), []);
        drop((a.lock(), b.lock(), c.lock()));
        assert_eq!(known(ids), ids);
        drop(b);
        assert_eq!(known(ids), [ids[0], ids[2]]);
        drop((a, c));
        assert_eq!(known(ids), []);
    }
}
