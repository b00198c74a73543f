//! Passes a lease from its holder to the next waiter of the same process.
//!
//! A holder that is done counts the waiters in its [`local_queue`], and asks the server once
//! whether another process waits ([`Relay`]). If none does, these waiters came before every request
//! that the server may get later. The server reserves a fence for each of them, and they hold the
//! lease in turn, without any exchange. The last of them asks again.
//!
//! Each successor gets a lease of its own, which differs from its predecessor's only in its fence.
//! In particular, it counts from the same instant: the one before the server was asked.
//!
//! [`Relay`]: crate::store::Relay

mod local_queue;
mod queues;

use std::time::{Duration, Instant};

use lockset_api::{End, Fence};

use super::acquire::Waiter;
use super::contender::Won;
use super::renewal::Held;
use crate::clock::{limited, now};
use crate::store::{Relayed, StoreError, Withdrawn};
use local_queue::{Others, Rivals};

pub(super) use local_queue::Waiting;
pub(super) use queues::{LocalQueues, Member};

/// What a holder needs to pass its lease on.
pub(super) struct ReservedFences {
    member: Member,
    /// The fence of the lease on the server. The fences up to this one are reserved for successors.
    top: Fence,
    /// As in [`Won`].
    since: Instant,
    suspended: Duration,
}

/// How a lease leaves its holder.
pub(super) enum Departure {
    /// A successor has the lease.
    Passed,
    /// The holder has to [ask](HandoffRequest::ask) the server.
    Ask(HandoffRequest),
    /// The holder has to release the lease.
    Release,
}

impl ReservedFences {
    /// Creates the value for a grant by the server, which has reserved no fences yet.
    pub(super) fn new(member: Member, won: &Won) -> Self {
        member.granted();
        Self { member, top: won.fence, since: won.since, suspended: won.suspended }
    }

    /// Passes the lease on if that needs no exchange. Never blocks.
    pub(super) fn depart(mut self, held: &Held) -> Departure {
        if held.term.ended().is_some() {
            return Departure::Release;
        }
        if held.fence < self.top
            && let Some(successor) = self.take_successor(held)
        {
            held.term.end(End::Released);
            self.pass(held, successor, Fence::new(held.fence.value() + 1));
            return Departure::Passed;
        }
        match self.member.invite(&held.request) {
            Some(rivals) => Departure::Ask(HandoffRequest { fences: self, rivals }),
            None => Departure::Release,
        }
    }

    /// Returns the next holder, unless the lease is too old to be handed to a caller.
    fn take_successor(&mut self, held: &Held) -> Option<Waiter> {
        let age =
            held.engine.lease_clock()().saturating_duration_since(self.since + self.suspended);
        if age > held.config.fresh_for() { None } else { self.member.take_successor() }
    }

    fn pass(self, held: &Held, successor: Waiter, fence: Fence) {
        let won = Won { fence, since: self.since, suspended: self.suspended };
        successor.inherit(held.request.id, &won, self);
    }
}

/// A holder's question whether its process may keep the lease. The local queue waits until this
/// is dropped.
pub(super) struct HandoffRequest {
    fences: ReservedFences,
    rivals: Rivals,
}

impl HandoffRequest {
    /// Passes the lease on or releases it, and returns what a release would return.
    pub(super) async fn ask(self, held: &Held, until: Instant) -> Result<Withdrawn, StoreError> {
        let release = || held.engine.store.release(&held.request);
        let Self { mut fences, rivals } = self;
        let Some(store) = held.engine.store.relay() else { return limited(until, release()).await };
        let suspended = held.engine.suspended();
        let asked = now();
        match limited(until, store.pass_on(&held.request, fences.top, rivals.successors)).await {
            Ok(Relayed::Kept(top)) => {
                fences = ReservedFences { top, since: asked, suspended, ..fences };
                if let Some(successor) = fences.take_successor(held) {
                    let first = top.value() - u64::from(rivals.successors) + 1;
                    fences.pass(held, successor, Fence::new(first));
                    return Ok(Withdrawn::Freed);
                }
                limited(until, release()).await
            }
            Ok(Relayed::Released { withdrawn, waiters }) => {
                let are_all_ours = waiters <= rivals.at_server;
                fences.member.released(if are_all_ours { Others::Absent } else { Others::Waiting });
                Ok(withdrawn)
            }
            // An earlier copy of the question has reserved fences, but its answer was lost.
            Ok(Relayed::Outdated) => limited(until, release()).await,
            Err(error) if error.may_have_acted() || error.is_unreachable() => Err(error),
            // A server that is full may still release. It may have done that before it refused.
            Err(error) => match limited(until, release()).await? {
                Withdrawn::Freed => Ok(Withdrawn::Freed),
                Withdrawn::NotHeld => Err(error),
            },
        }
    }
}
