//! A model of a lock that can expire while its holder is paused, and of the storage that the lock
//! protects.
//!
//! A server leases a lock to one client at a time. It counts the leases, and the number of a lease
//! is its *fence*. A lease ends by the server's clock, whatever its holder is doing. So no client
//! can know that it will still hold the lock when its write arrives: before the write arrives, the
//! client may be paused, or its message may be delayed, for any length of time. Here every client
//! is as careful as possible and asks the server right before it writes. That is not enough.
//!
//! Two rules are enough to protect the storage. First, each write carries the fence of its lease,
//! and the storage refuses a write if it has already seen a higher fence. Second, the server never
//! forgets its count.
//!
//! A write is *stale* if the storage has already accepted a write of a later lease. Two *mutants*,
//! deliberately broken variants of the model, show that both rules are needed. Each mutant breaks
//! one rule, and the model checker then finds a stale write that the storage accepts.

use std::fmt::{self, Debug, Formatter};

use protocols::{Extent, explore, refute};
use stateright::{Model, Property};

#[derive(Clone, Debug)]
struct LeaseAndStorage {
    clients: usize,
    /// The most leases that a run grants.
    leases: u8,
    /// Whether the storage refuses a write if it has seen a higher fence. A mutant turns this check
    /// off.
    storage_checks: bool,
    /// Mutant: the server may restart once, and then counts its leases from 1 again.
    server_forgets: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct State {
    /// The client whose lease has not ended, by the server's clock.
    holder: Option<usize>,
    /// How many leases the server has granted.
    given: u8,
    /// The server's own count of these leases, which a forgetful server loses.
    counted: u8,
    restarted: bool,
    clients: Vec<Client>,
    /// The highest fence that the storage has seen.
    highest: u8,
    /// The latest lease under which a write was accepted.
    latest: u8,
    /// Whether the storage has accepted a stale write.
    accepted_stale: bool,
    /// Whether the storage has accepted a write after the write's lease had ended.
    accepted_late: bool,
    refused: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Client {
    Idle,
    /// The client was granted the lock, and has not heard from the server since.
    Holding(Lease),
    /// The server has confirmed the lease, and the write is in flight.
    Writing(Lease),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Lease {
    /// The position of this lease among all leases granted. The fence should equal this number.
    number: u8,
    fence: u8,
}

/// One step. Pauses and delays need no steps of their own: a paused client or a delayed message
/// takes its next step later.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Step {
    /// The server grants the lock to the client.
    Grant { to: usize },
    /// The lease ends: it expires, or its holder releases it.
    LeaseEnds,
    /// The client asks the server whether it still holds the lock, and if so sends its write.
    CheckAndWrite { by: usize },
    /// The write arrives.
    WriteArrives { of: usize },
    /// The server restarts and has forgotten its counter.
    ServerForgets,
}

const NO_STALE_WRITE: &str = "no write is accepted after a write of a later lease";

impl Model for LeaseAndStorage {
    type State = State;
    type Action = Step;

    fn init_states(&self) -> Vec<State> {
        vec![State { clients: vec![Client::Idle; self.clients], ..State::default() }]
    }

    fn actions(&self, state: &State, steps: &mut Vec<Step>) {
        for (index, client) in state.clients.iter().enumerate() {
            match client {
                Client::Idle if state.holder.is_none() && state.given < self.leases => {
                    steps.push(Step::Grant { to: index });
                }
                Client::Idle => {}
                Client::Holding(_) => steps.push(Step::CheckAndWrite { by: index }),
                Client::Writing(_) => steps.push(Step::WriteArrives { of: index }),
            }
        }
        if state.holder.is_some() {
            steps.push(Step::LeaseEnds);
        }
        if self.server_forgets && !state.restarted {
            steps.push(Step::ServerForgets);
        }
    }

    fn next_state(&self, state: &State, step: Step) -> Option<State> {
        let mut next = state.clone();
        match step {
            Step::Grant { to } => {
                next.holder = Some(to);
                next.given += 1;
                next.counted += 1;
                let lease = Lease { number: next.given, fence: next.counted };
                next.clients[to] = Client::Holding(lease);
            }
            Step::LeaseEnds => next.holder = None,
            Step::CheckAndWrite { by } => {
                let Client::Holding(lease) = state.clients[by] else { return None };
                let holds = state.holder == Some(by);
                next.clients[by] = if holds { Client::Writing(lease) } else { Client::Idle };
            }
            Step::WriteArrives { of } => {
                let Client::Writing(lease) = state.clients[of] else { return None };
                next.clients[of] = Client::Idle;
                if self.storage_checks && lease.fence < state.highest {
                    next.refused = true;
                } else {
                    next.highest = state.highest.max(lease.fence);
                    next.latest = state.latest.max(lease.number);
                    next.accepted_stale |= lease.number < state.latest;
                    next.accepted_late |= state.holder != Some(of);
                }
            }
            Step::ServerForgets => {
                next.holder = None;
                next.counted = 0;
                next.restarted = true;
            }
        }
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(NO_STALE_WRITE, |_, state: &State| !state.accepted_stale),
            // Fences do not prevent the next two situations.
            Property::sometimes(
                "two clients believe that they hold the lock",
                |_, state: &State| {
                    let holds = |client: &&Client| !matches!(client, Client::Idle);
                    state.clients.iter().filter(holds).count() > 1
                },
            ),
            Property::sometimes(
                "a write is accepted after its lease has ended, if no later holder has written",
                |_, state: &State| state.accepted_late,
            ),
            Property::sometimes("a stale write is refused", |_, state: &State| state.refused),
        ]
    }
}

impl Debug for Step {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let name = |index: usize| ['A', 'B', 'C', 'D'][index];
        match *self {
            Self::Grant { to } => write!(f, "{} is granted the lock", name(to)),
            Self::LeaseEnds => f.write_str("the lease ends"),
            Self::CheckAndWrite { by } => write!(f, "{} writes if it has the lock", name(by)),
            Self::WriteArrives { of } => write!(f, "the write of {} arrives", name(of)),
            Self::ServerForgets => f.write_str("the server restarts, and counts anew"),
        }
    }
}

const PROTOCOL: LeaseAndStorage =
    LeaseAndStorage { clients: 4, leases: 5, storage_checks: true, server_forgets: false };

#[test]
fn no_stale_write_gets_past_a_fence() {
    let explored = explore(&PROTOCOL, Extent::Exhaustive);
    println!("lease, pause and storage: {explored}");
    explored.expect_all_hold();
}

#[test]
fn mutant_storage_without_a_fence() {
    let found = refute(&LeaseAndStorage { storage_checks: false, ..PROTOCOL }, NO_STALE_WRITE);
    println!("storage that checks no fence: {found}");
}

#[test]
fn mutant_a_server_that_forgets_its_fence() {
    let found = refute(&LeaseAndStorage { server_forgets: true, ..PROTOCOL }, NO_STALE_WRITE);
    println!("a server that forgets its fence: {found}");
}
