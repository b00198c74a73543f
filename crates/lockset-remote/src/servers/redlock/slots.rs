//! How the nodes of a quorum decide whether a job's slot is new.
//!
//! Each node answers `New` only once for a slot, so only one call can get that answer from a
//! majority. But a node that has restarted may have forgotten the slot, and unlike a vote, a slot
//! never expires. So if any node remembers the slot, another node's `New` counts only if that node
//! has forgotten nothing since the slot was recorded. So the record of a call that
//! comes at the same time spoils no other node's vote, because it is younger than any restart.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use lockset_api::Name;
use tokio::time::{sleep, timeout_at};

use super::READ_TIME_LIMIT;
use super::node::{GRACE, Round};
use super::quorum::{Faults, Quorum, Verdict, rejoining};
use crate::clock::{limited, now};
use crate::store::{LeaseStore, Op, SlotState, SlotVote, StoreError};
use crate::{SlotNotes, Slots};

/// How long the nodes have for all exchanges of one call. So the records of one call are at most
/// this far apart in time.
const CALL_TIME_LIMIT: Duration = Duration::from_secs(4);

/// The TTL that a restarted node assumes for the votes that it may have forgotten, if a slot is the
/// first request after the restart. It is the default TTL of locks.
const USUAL_TTL: Duration = Duration::from_secs(10);

/// If the nodes become members within this time, the call waits for them.
const SOON: Duration = Duration::from_millis(100);

/// Once a majority has answered about notes, the other nodes have this long, and the time of
/// [`GRACE`]. A majority is enough unless one of its nodes has lost its data.
const STRAGGLING: Duration = Duration::from_millis(20);

pub(super) async fn record(
    quorum: &Arc<Quorum>,
    name: &Name,
    slot: u64,
    start: Option<SystemTime>,
) -> Result<SlotState, StoreError> {
    let until = now() + CALL_TIME_LIMIT;
    // A call that cannot succeed must leave no record, or its repetition would find the slot old.
    let checked =
        async { tokio::try_join!(gather_members(quorum), check(quorum, name, slot, start)) };
    limited(until, Box::pin(checked)).await?;
    let mut round = Round::new();
    for (number, node) in quorum.nodes.iter().enumerate() {
        let node = Arc::clone(node);
        let name = name.clone();
        let vote = async move { node.call(until, |store| store.vote_on_slot(&name, slot)).await };
        round.push(number, Box::pin(vote));
    }
    let mut tally = Tally::default();
    while let Some((node, vote)) = round.next().await {
        tally.add(node, vote);
        if let Some(state) = tally.certain(quorum.majority()) {
            round.finish_in_background();
            return Ok(state);
        }
    }
    tally.verdict(quorum)
}

/// Returns the notes of all nodes, and the slots that a majority may have. If fewer nodes have a
/// slot, only [`record`] can tell whether it counts.
pub(super) async fn read(quorum: &Quorum, name: &Name) -> Result<Slots, StoreError> {
    let answers = ask_all(quorum, |store| {
        let name = name.clone();
        Box::pin(async move { store.slots(&name).await })
    });
    let answers = answers.await?;
    let mut counts = BTreeMap::new();
    for slot in answers.iter().flat_map(|answer| &answer.recorded) {
        *counts.entry(*slot).or_insert(0) += 1;
    }
    let silent = quorum.nodes.len() - answers.len();
    counts.retain(|_, count| *count + silent >= quorum.majority());
    Ok(Slots::new(counts.into_keys(), answers.into_iter().flat_map(|answer| answer.notes)))
}

pub(super) async fn note(
    quorum: &Quorum,
    name: &Name,
    notes: &SlotNotes,
) -> Result<(), StoreError> {
    let answers = ask_all(quorum, |store| {
        let name = name.clone();
        let notes = notes.clone();
        Box::pin(async move { store.note_slots(&name, &notes).await })
    });
    answers.await.map(drop)
}

/// Returns the answers of a majority, and of the nodes that are not much slower.
async fn ask_all<T: Send + 'static>(
    quorum: &Quorum,
    ask: impl Fn(Arc<dyn LeaseStore>) -> Op<'static, T>,
) -> Result<Vec<T>, StoreError> {
    let began = now();
    let until = began + CALL_TIME_LIMIT;
    let mut round = Round::new();
    for (number, node) in quorum.nodes.iter().enumerate() {
        let node = Arc::clone(node);
        let exchange = ask(Arc::clone(&node.store));
        round.push(number, Box::pin(async move { node.call(until, |_| exchange).await }));
    }
    let mut answers = Vec::new();
    let mut errors = Vec::new();
    while answers.len() < quorum.majority() {
        match round.next().await {
            Some((_, Ok(answer))) => answers.push(answer),
            Some((node, Err(error))) => errors.push((node, error)),
            None => return Err(quorum.fault(errors)),
        }
    }
    let grace = now() + (now() - began) * GRACE + STRAGGLING;
    while let Ok(Some((_, answer))) = timeout_at(grace.into(), round.next()).await {
        answers.extend(answer.ok());
    }
    round.finish_in_background();
    Ok(answers)
}

/// Fails if a node has lost writes since the slot began, and the others cannot vouch for the slot.
///
/// A recorded slot was on a majority. So it is new if a majority lacks it and has lost nothing.
pub(super) async fn check(
    quorum: &Quorum,
    name: &Name,
    slot: u64,
    start: Option<SystemTime>,
) -> Result<SlotState, StoreError> {
    let until = now() + READ_TIME_LIMIT;
    let mut round = Round::new();
    for (number, node) in quorum.nodes.iter().enumerate() {
        let node = Arc::clone(node);
        let name = name.clone();
        let check =
            async move { node.call(until, |store| store.check_slot(&name, slot, start)).await };
        round.push(number, Box::pin(check));
    }
    let mut new = 0;
    let mut unknown = None;
    while let Some((_, answer)) = round.next().await {
        match answer {
            Ok(SlotState::New) if new + 1 < quorum.majority() => new += 1,
            Ok(state) => {
                round.finish_in_background();
                return Ok(state);
            }
            Err(error) if error.is_unknown_slot() => unknown = Some(error),
            // The votes report any other failure.
            Err(_) => {}
        }
    }
    unknown.map_or(Ok(SlotState::New), Err)
}

/// Checks that a majority of the nodes are members, and enrolls nodes if that is needed.
async fn gather_members(quorum: &Arc<Quorum>) -> Result<(), StoreError> {
    if matches!(has_members(quorum).await, Ok(Verdict::Yes)) {
        return Ok(());
    }
    let mut left = quorum.admit(USUAL_TTL).await;
    while let Some(time) = left.filter(|time| !time.is_zero() && *time < SOON) {
        sleep(time).await;
        left = quorum.admit(USUAL_TTL).await;
    }
    match (has_members(quorum).await, left) {
        (Ok(Verdict::Yes), _) => Ok(()),
        (Err(error), None) => Err(error),
        (_, left) => Err(rejoining(left)),
    }
}

async fn has_members(quorum: &Quorum) -> Result<Verdict, StoreError> {
    let mut round = Round::new();
    for (number, node) in quorum.nodes.iter().enumerate() {
        let node = Arc::clone(node);
        round.push(number, Box::pin(async move { node.is_member().await }));
    }
    quorum.decide(round, |is_member| *is_member).await
}

/// The answers so far.
#[derive(Default)]
struct Tally {
    /// For each node that has answered `New`, for how long it has forgotten nothing.
    intact: Vec<Duration>,
    /// For each node that has answered `Old`, the age of its record.
    ages: Vec<Duration>,
    errors: Faults,
}

impl Tally {
    fn add(&mut self, node: usize, vote: Result<SlotVote, StoreError>) {
        match vote {
            Ok(SlotVote::New { intact }) => self.intact.push(intact),
            Ok(SlotVote::Old { age }) => self.ages.push(age),
            Ok(SlotVote::Stranger) => {}
            Err(error) => self.errors.push((node, error)),
        }
    }

    /// Returns the slot's state if no further answer can change it.
    fn certain(&self, majority: usize) -> Option<SlotState> {
        if self.ages.len() >= majority {
            return Some(SlotState::Old);
        }
        (self.intact_for(Duration::MAX) >= majority).then_some(SlotState::New)
    }

    /// Returns the slot's state after all nodes have answered or failed.
    fn verdict(self, quorum: &Quorum) -> Result<SlotState, StoreError> {
        let oldest = self.ages.iter().max();
        let new = self
            .intact_for(oldest.map_or(Duration::ZERO, |age| age.saturating_add(CALL_TIME_LIMIT)));
        if new >= quorum.majority() {
            return Ok(SlotState::New);
        }
        if oldest.is_some() && new + self.errors.len() < quorum.majority() {
            return Ok(SlotState::Old);
        }
        // The call that made the record has ended, so it does not compete with this one.
        let is_earlier = oldest.is_some_and(|age| *age > CALL_TIME_LIMIT);
        if is_earlier && self.errors.len() < quorum.majority() {
            return Ok(SlotState::Old);
        }
        if self.errors.is_empty() {
            return Err(StoreError::interrupted("a server has restarted meanwhile"));
        }
        Err(quorum.fault(self.errors))
    }

    fn intact_for(&self, time: Duration) -> usize {
        self.intact.iter().filter(|intact| **intact >= time).count()
    }
}
