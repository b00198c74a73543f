//! A model of a Redis that forgets leases, and of the rule by which it holds their locks back.
//!
//! The server may go back to a snapshot, as in a restart or in the promotion of a lagging replica.
//! It may also lose all its data. Three rules keep a second holder out:
//!
//! 1. A server whose marker is from another process grants nothing for the request's own TTL.
//! 2. A server without a marker of its own grants nothing for a moment, the *grace*.
//! 3. A holder that can reach the server reports its lease within the grace. The server then holds
//!    the lock back until that lease ends. If it still has the lease, the lock has no other holder,
//!    and the server makes the lease last as long as the holder relies on it.
//!
//! Time passes in ticks, and all clocks are exact. Calls and their answers take no time: the model
//! `redis_queue` has those delays.

use protocols::{Extent, explore, refute};
use stateright::{Model, Property};

const GRACE: u8 = 1;
/// The last tick of a run.
const END: u8 = 8;
const MOST_FAULTS: u8 = 2;
/// The most leases of one client.
const MOST_GRANTS: u8 = 2;

#[derive(Clone, Debug)]
struct HoldBack {
    ttls: [u8; 2],
    /// Whether holders reach the server within the grace.
    reports: bool,
    may_lose_all: bool,
    /// Rule 1.
    checks_process: bool,
    /// Rule 2.
    has_grace: bool,
    /// The end of rule 3.
    extends_survivor: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct State {
    now: u8,
    data: Data,
    snapshot: Data,
    /// Counts the faults, and so names the server's process.
    faults: u8,
    holders: [Option<Holder>; 2],
    /// How many leases each client has had.
    grants: [u8; 2],
    /// Whether the lock was granted after a fault, before a whole TTL had passed.
    was_free_early: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct Data {
    lease: Option<Lease>,
    marker: Option<Marker>,
    /// The end of a lease that a holder has reported.
    forgotten: u8,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct Marker {
    process: u8,
    ready: u8,
    /// When the server noticed that it may have forgotten leases.
    since: Option<u8>,
    has_survivor: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Holder {
    relies_until: u8,
    /// The process that has granted the lease, or has had its report.
    known_to: u8,
    id: Id,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Lease {
    id: Id,
    ends: u8,
}

/// A request: the server's process that has granted it, its client, and its number for that client.
type Id = (u8, usize, u8);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Tick,
    Attempt(usize),
    Renew(usize),
    Release(usize),
    Report(usize),
    Save,
    LoadSnapshot,
    LoseAll,
}

const ONE_HOLDER: &str = "no two clients rely on their leases at once";

impl State {
    /// Returns the marker, after writing a new one if it is missing or from another process.
    fn marker(&mut self) -> &mut Marker {
        let since = self.data.marker.map(|_| self.now);
        let new =
            Marker { process: self.faults, ready: self.now + GRACE, since, has_survivor: false };
        self.data.marker.take_if(|marker| marker.process != self.faults);
        self.data.marker.get_or_insert(new)
    }

    /// Returns whether the server has the lease on which this client relies.
    fn has_lease_of(&self, client: usize) -> bool {
        let id = self.holders[client].map(|holder| holder.id);
        self.data.lease.is_some_and(|lease| Some(lease.id) == id && lease.ends > self.now)
    }

    fn has_unreported_holder(&self) -> bool {
        self.holders.iter().flatten().any(|holder| holder.known_to != self.faults)
    }
}

impl HoldBack {
    fn attempt(&self, state: &mut State, client: usize) {
        let now = state.now;
        let ttl = self.ttls[client];
        let marker = *state.marker();
        let is_in_grace = self.has_grace && now < marker.ready;
        let is_early = marker.since.is_some_and(|since| now < since + ttl);
        let is_held_back = !marker.has_survivor && (is_in_grace || self.checks_process && is_early);
        let is_taken = state.data.lease.is_some_and(|lease| lease.ends > now);
        if is_taken || is_held_back || now < state.data.forgotten {
            return;
        }
        let id = (state.faults, client, state.grants[client]);
        state.grants[client] += 1;
        state.data.lease = Some(Lease { id, ends: now + ttl });
        state.holders[client] =
            Some(Holder { relies_until: now + ttl, known_to: state.faults, id });
        state.was_free_early |= is_early;
    }
}

impl Model for HoldBack {
    type State = State;
    type Action = Step;

    fn init_states(&self) -> Vec<State> {
        let data = Data { marker: Some(Marker::default()), ..Data::default() };
        vec![State { data, snapshot: data, ..State::default() }]
    }

    fn actions(&self, state: &State, steps: &mut Vec<Step>) {
        let has_noticed = state.data.marker.is_some_and(|marker| marker.process == state.faults);
        let awaits_report = self.reports && has_noticed && state.has_unreported_holder();
        if state.now < END && !awaits_report {
            steps.push(Step::Tick);
        }
        for (client, holder) in state.holders.iter().enumerate() {
            let Some(holder) = holder else {
                steps.extend((state.grants[client] < MOST_GRANTS).then_some(Step::Attempt(client)));
                continue;
            };
            steps.extend([Step::Renew(client), Step::Release(client)]);
            if self.reports && holder.known_to != state.faults {
                steps.push(Step::Report(client));
            }
        }
        if state.faults < MOST_FAULTS {
            steps.extend([Step::Save, Step::LoadSnapshot]);
            steps.extend(self.may_lose_all.then_some(Step::LoseAll));
        }
    }

    fn next_state(&self, state: &State, step: Step) -> Option<State> {
        let mut next = state.clone();
        let now = state.now;
        match step {
            Step::Tick => {
                next.now += 1;
                for holder in &mut next.holders {
                    holder.take_if(|holder| holder.relies_until <= now + 1);
                }
            }
            Step::Attempt(client) => self.attempt(&mut next, client),
            Step::Renew(client) if state.has_lease_of(client) => {
                let ends = now + self.ttls[client];
                next.data.lease = Some(Lease { ends, ..state.data.lease? });
                next.holders[client].as_mut()?.relies_until = ends;
            }
            // The holder is told of the loss, but may need the rest of its lease to stop.
            Step::Renew(_) => return None,
            Step::Release(client) => {
                next.data.lease.take_if(|_| state.has_lease_of(client));
                next.holders[client] = None;
            }
            Step::Report(client) => {
                let holder = next.holders[client].as_mut()?;
                holder.known_to = state.faults;
                let ends = holder.relies_until;
                let marker = next.marker();
                if state.has_lease_of(client) {
                    marker.has_survivor = true;
                    let lease = next.data.lease.as_mut()?;
                    lease.ends = lease.ends.max(if self.extends_survivor { ends } else { 0 });
                } else {
                    marker.since.get_or_insert(now);
                    next.data.forgotten = state.data.forgotten.max(ends);
                }
            }
            Step::Save => next.snapshot = state.data,
            Step::LoadSnapshot | Step::LoseAll => {
                next.data = if step == Step::LoseAll { Data::default() } else { state.snapshot };
                next.faults += 1;
            }
        }
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(ONE_HOLDER, |_, state: &State| state.holders.contains(&None)),
            Property::sometimes("the lock is granted after two faults", |_, state: &State| {
                state.holders.iter().flatten().any(|holder| holder.id.0 == MOST_FAULTS)
            }),
            Property::sometimes("a survivor frees the lock", |model: &Self, state: &State| {
                state.was_free_early || !model.reports
            }),
        ]
    }
}

/// Holders with different TTLs, which can reach the server.
const REACHABLE: HoldBack = HoldBack {
    ttls: [4, 2],
    reports: true,
    may_lose_all: true,
    checks_process: true,
    has_grace: true,
    extends_survivor: true,
};

/// Holders with the same TTL, which cannot report to a server that has kept some data.
const CUT_OFF: HoldBack =
    HoldBack { ttls: [3, 3], reports: false, may_lose_all: false, ..REACHABLE };

#[test]
fn holders_that_report_are_alone() {
    let explored = explore(&REACHABLE, Extent::Exhaustive);
    println!("hold-back, with reports: {explored}");
    explored.expect_all_hold();
}

#[test]
fn holders_that_are_cut_off_are_alone_after_a_snapshot() {
    let explored = explore(&CUT_OFF, Extent::Exhaustive);
    println!("hold-back, without reports: {explored}");
    explored.expect_all_hold();
}

/// No rule can help if neither the server nor the holder can tell.
#[test]
fn limit_holder_is_cut_off_from_an_empty_server() {
    let found = refute(&HoldBack { may_lose_all: true, ..CUT_OFF }, ONE_HOLDER);
    println!("an empty server, and no report: {found}");
}

/// These are the rules of Lockset 0.1.6.
#[test]
fn mutant_server_grants_at_once() {
    let found =
        refute(&HoldBack { checks_process: false, has_grace: false, ..CUT_OFF }, ONE_HOLDER);
    println!("a server that grants at once: {found}");
}

#[test]
fn mutant_server_trusts_its_snapshot() {
    let found = refute(&HoldBack { checks_process: false, ..CUT_OFF }, ONE_HOLDER);
    println!("a server that only waits for reports: {found}");
}

#[test]
fn mutant_empty_server_waits_for_no_report() {
    let found = refute(&HoldBack { has_grace: false, ..REACHABLE }, ONE_HOLDER);
    println!("a server without a grace: {found}");
}

#[test]
fn mutant_survivor_loses_its_renewals() {
    let found = refute(&HoldBack { extends_survivor: false, ..REACHABLE }, ONE_HOLDER);
    println!("a report that extends no lease: {found}");
}
