//! The attempts and waits of a request, each of which makes one or more [ballots](super::ballot).

use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::time::timeout;

use super::ballot::{Ballot, Defeat, Outlook};
use super::node::limit;
use super::quorum::{Quorum, rejoining};
use super::{READ_TIME_LIMIT, status};
use crate::clock::now;
use crate::request::Request;
use crate::store::{Attempt, StoreError, Wake};

/// How many bids a try makes at most. Two or three usually decide, but the votes of a lock that
/// changes hands all the time are often split.
const MOST_BIDS: u32 = 10;

/// The least time for which a ballot waits for the slower nodes.
const BRIEFLY: Duration = Duration::from_millis(2);

const SPLIT: &str =
    "no majority: the votes stay split between several requests; try again, or wait for the lock";
const UNCONFIRMED: &str =
    "no majority: the servers have voted, but have not confirmed the fence; try again";

pub(super) async fn attempt(
    quorum: &Arc<Quorum>,
    wanted: &Request,
    time_left: Duration,
) -> Result<Attempt, StoreError> {
    // If an earlier attempt was dropped before its end, return its votes.
    if let Some(bid) = quorum.forget(wanted.id) {
        quorum.release(&bid, |_| true).finish_in_background();
    }
    if time_left.is_zero() {
        return bid_until_decided(quorum, wanted).await;
    }
    match bid(quorum, wanted, time_left, BRIEFLY, None).await? {
        Outcome::Answer(attempt) => Ok(attempt),
        Outcome::Lost(Defeat::Unconfirmed, _) => Err(StoreError::not_now(UNCONFIRMED)),
        Outcome::Lost(_, held) => Ok(Attempt::Busy { held }),
    }
}

pub(super) async fn wait(quorum: &Quorum, request: &Request, round: u32, held: Duration) -> Wake {
    let Some(mut ballot) = quorum.resume(request.id) else {
        quorum.back_off(request, round, held).await;
        return Wake::Retry;
    };
    let grant = ballot.wait_in_queues().await;
    drop(quorum.forget(request.id));
    if let Some(grant) = grant {
        ballot.close(grant);
        return Wake::Granted(grant);
    }
    ballot.release();
    quorum.back_off(request, 1, held).await;
    Wake::Retry
}

/// Repeats the bid of a try until the request or a rival has the lock.
///
/// The repeated bids, the last bid and the search for a holder may each wait for nodes that hang.
/// Each of these steps has the same time, and a pause has half of it, so that the try ends within
/// the engine's time limit.
async fn bid_until_decided(quorum: &Arc<Quorum>, wanted: &Request) -> Result<Attempt, StoreError> {
    let patience = limit(wanted.ttl).min(READ_TIME_LIMIT / 2);
    let last_bid_at = now() + patience;
    let mut round = 0;
    let (defeat, held) = loop {
        round += 1;
        let is_last = round == MOST_BIDS || now() >= last_bid_at;
        // The last bid also waits for distant nodes, whose votes may make a majority.
        let extra = if is_last { patience } else { BRIEFLY };
        let until = if is_last { now() + patience } else { last_bid_at };
        match bid(quorum, wanted, Duration::ZERO, extra, Some(until)).await? {
            Outcome::Answer(attempt) => return Ok(attempt),
            Outcome::Lost(Defeat::Taken, held) => return Ok(Attempt::Busy { held }),
            Outcome::Lost(defeat, held) => {
                let _ = timeout(patience / 2, quorum.back_off(wanted, round, held)).await;
                if is_last {
                    break (defeat, held);
                }
            }
        }
    };
    // A rival may hold the lock with the votes of missing nodes. This try has returned its own
    // votes, so two tries cannot each take the other for that holder.
    for name in wanted.names.iter() {
        let status = status::inspect(quorum, name, patience).await;
        if status.is_ok_and(|status| !status.holders.is_empty()) {
            return Ok(Attempt::Busy { held });
        }
    }
    Err(StoreError::not_now(if defeat == Defeat::Split { SPLIT } else { UNCONFIRMED }))
}

enum Outcome {
    /// The answer for the engine.
    Answer(Attempt),
    /// The bid has returned its votes. The duration is that of [`Ballot::held`].
    Lost(Defeat, Duration),
}

/// Makes one bid. If it fails because nodes are not members of the quorum, enrolls these nodes and
/// makes a second bid. `extra` and `until` are for [`Ballot::poll_all`].
async fn bid(
    quorum: &Arc<Quorum>,
    wanted: &Request,
    time_left: Duration,
    extra: Duration,
    until: Option<Instant>,
) -> Result<Outcome, StoreError> {
    let start = || {
        let ballot = Ballot::start(quorum, wanted, time_left).map_err(StoreError::refused);
        ballot.inspect(|ballot| quorum.remember(wanted.id, &ballot.bid))
    };
    let mut ballot = start()?;
    let mut outlook = ballot.poll_all(extra, until).await;
    let mut admitted = None;
    if matches!(outlook, Outlook::Lost) && ballot.lacks_members() {
        ballot.release();
        admitted = quorum.admit(wanted.ttl).await;
        ballot = start()?;
        outlook = ballot.poll_all(extra, until).await;
    }
    match outlook {
        Outlook::Won(grant) => {
            drop(quorum.forget(wanted.id));
            let id = ballot.bid.request.id;
            ballot.close(grant);
            Ok(Outcome::Answer(Attempt::GrantedAs(grant.fence, id)))
        }
        Outlook::Queued | Outlook::Open => {
            let queued = Attempt::Queued { held: ballot.held() };
            let answer = ballot.hold_back().map_or(queued, Attempt::HeldBack);
            quorum.suspend(wanted.id, ballot);
            Ok(Outcome::Answer(answer))
        }
        Outlook::Lost => {
            drop(quorum.forget(wanted.id));
            let outcome = match admitted.filter(|_| ballot.lacks_members()) {
                // The nodes will vote later. A waiter without a deadline outlasts any TTL.
                Some(held) if time_left == Duration::MAX => {
                    Ok(Outcome::Answer(Attempt::Busy { held }))
                }
                Some(_) => Err(rejoining(admitted)),
                None => match ballot.hold_back() {
                    Some(hold_back) => Ok(Outcome::Answer(Attempt::HeldBack(hold_back))),
                    None => ballot.defeat().map(|defeat| Outcome::Lost(defeat, ballot.held())),
                },
            };
            ballot.release();
            outcome
        }
    }
}
