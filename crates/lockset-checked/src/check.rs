//! The check before a wait: the request is compared with everything that the waiter holds.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::sync::Arc;

use crate::graph::{self, Added, Comparisons, Edge, Gates};
use crate::holder::{self, Hold, Holder, Waiter};
use crate::identity::{Claim, Identity, Site};
use crate::report::{self, Cycle, Step};

/// Reports a wait that may never end, before the wait begins.
///
/// # Panics
///
/// If the wait is reported and the hook panics, as the default hook does. The hook is the function
/// that receives the reports; [`on_cycle`](crate::on_cycle) sets it.
pub(crate) fn check(lock: &Arc<Identity>, claim: Claim, site: Site, waiter: Waiter) {
    if !holder::holds_nothing(waiter) {
        check_against_held(&Wanted { lock, claim, site }, waiter);
    }
}

fn check_against_held(wanted: &Wanted<'_>, waiter: Waiter) {
    // The epoch is a number that increases when the graph forgets lock orders. It is read before
    // the check. So if the graph forgets an order during the check, the result counts as outdated.
    let epoch = graph::epoch();
    let is_seen = |seen: &RefCell<Seen>| seen.borrow_mut().knows(epoch, wanted, waiter);
    if SEEN.try_with(is_seen).unwrap_or(false) {
        return;
    }
    let mut held = Vec::new();
    holder::each_held(waiter, |holder, hold| held.push((Arc::clone(holder), hold.without_edges())));
    let alone = held.iter().filter(|(_, hold)| hold.lock.rules().is_alone(hold.claim));
    let gates = Gates::new(alone.map(|(_, hold)| hold.lock.id).collect());
    let mut comparisons = Comparisons::default();
    for (holder, hold) in &held {
        check_order(holder, hold, wanted, &gates, &mut comparisons);
    }
    let request = held.iter().map(|(_, hold)| item(hold)).chain([wanted.item()]).collect();
    // This fails if the thread is ending and has dropped its thread-locals. Such a thread need not
    // remember anything.
    let _ = SEEN.try_with(|seen| seen.borrow_mut().remember(epoch, request));
}

/// Records in the graph that the lock of `hold` was held while `wanted` was requested. If this
/// order closes a cycle, reports the cycle instead. `gates` are the locks that the waiter holds
/// exclusively.
fn check_order(
    holder: &Arc<Holder>,
    hold: &Hold,
    wanted: &Wanted<'_>,
    gates: &Gates,
    comparisons: &mut Comparisons,
) {
    let step = || Step {
        holder: holder.label(),
        held: hold.lock.to_string().into(),
        held_at: hold.site,
        wanted: wanted.lock.to_string().into(),
        wanted_at: wanted.site,
    };
    let from = hold.lock.node();
    let to = wanted.lock.node();
    if hold.lock.id == wanted.lock.id {
        // A reader that is also the upgradable reader has no waiting writer ahead of it.
        let reads_again = hold.claim == Claim::Shared && wanted.claim == Claim::Shared;
        let is_harmless = reads_again && gates.contains(hold.lock.id);
        if !is_harmless && hold.lock.rules().excludes(hold.claim, wanted.claim) {
            report::report(&Cycle::new(vec![step()]));
        }
        return;
    }
    // The order of two locks of the same class is not checked.
    if from == to {
        return;
    }
    let edge = Edge::new(hold.claim, wanted.claim, gates.clone(), step());
    match graph::add((from, hold.lock.rules()), (to, wanted.lock.rules()), edge, comparisons) {
        Added::Known => {}
        Added::New(edge) => {
            // `note` fails if another thread has dropped the guard of `hold` during this call, or
            // has become the guard's owner. In that case the guard was sent to that thread, perhaps
            // before this request. So the new edge may be wrong, and is removed.
            if holder.note(hold.ticket, edge).is_none() {
                graph::forget_edges(&[edge]);
            }
        }
        Added::Closes(cycle) => {
            report::report(&cycle);
            graph::suppress(from, to);
        }
    }
}

/// A request for a lock.
struct Wanted<'a> {
    lock: &'a Arc<Identity>,
    claim: Claim,
    site: Site,
}

impl Wanted<'_> {
    fn item(&self) -> Item {
        (self.lock.id, self.claim)
    }
}

fn item(hold: &Hold) -> Item {
    (hold.lock.id, hold.claim)
}

/// A lock, and how it is held or requested.
type Item = (u64, Claim);

/// The maximum number of requests that a thread remembers. When a further request exceeds the
/// limit, the thread first forgets all earlier requests.
const MOST_SEEN: usize = 1024;

/// The requests of one thread that the graph has checked already.
#[derive(Default)]
struct Seen {
    epoch: u64,
    /// Each entry lists the locks that were held, followed by the lock that was requested.
    requests: BTreeSet<Box<[Item]>>,
    /// A reusable buffer for the current request, so that looking up a known request allocates
    /// nothing.
    request: Vec<Item>,
}

impl Seen {
    fn knows(&mut self, epoch: u64, wanted: &Wanted<'_>, waiter: Waiter) -> bool {
        let Self { epoch: seen, requests, request } = self;
        request.clear();
        holder::each_held(waiter, |_, hold| request.push(item(hold)));
        request.push(wanted.item());
        *seen == epoch && requests.contains(request.as_slice())
    }

    fn remember(&mut self, epoch: u64, request: Box<[Item]>) {
        if self.epoch != epoch || self.requests.len() >= MOST_SEEN {
            self.requests.clear();
            self.epoch = epoch;
        }
        self.requests.insert(request);
    }
}

thread_local! {
    static SEEN: RefCell<Seen> = RefCell::default();
}
