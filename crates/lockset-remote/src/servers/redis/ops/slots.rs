//! Records the time slots in which a job has begun.

use std::time::{Duration, SystemTime};

use lockset_api::Name;

use crate::clock::now;
use crate::servers::redis::Redis;
use crate::servers::redis::protocol::call::Call;
use crate::servers::redis::protocol::hash_slots::slot_of;
use crate::servers::redis::protocol::millis;
use crate::store::{SlotState, SlotVote, StoreError};
use crate::{RequestId, SlotNotes, Slots};

pub(crate) async fn record(
    redis: &Redis,
    name: &Name,
    slot: u64,
    start: Option<SystemTime>,
) -> Result<SlotState, StoreError> {
    ask(redis, name, slot, start, "record").await.map(state_of)
}

pub(crate) async fn check(
    redis: &Redis,
    name: &Name,
    slot: u64,
    start: Option<SystemTime>,
) -> Result<SlotState, StoreError> {
    ask(redis, name, slot, start, "check").await.map(state_of)
}

pub(crate) async fn vote(redis: &Redis, name: &Name, slot: u64) -> Result<SlotVote, StoreError> {
    ask(redis, name, slot, None, "vote").await
}

pub(crate) async fn read(redis: &Redis, name: &Name) -> Result<Slots, StoreError> {
    // A call with both keys would fail while a cluster migrates them, if one of them is missing.
    // The slots come first. Then the answer has each note that was written before a slot in it.
    let recorded = members(redis, &redis.keys().time_slots(name)).await?;
    let notes = members(redis, &redis.keys().slot_notes(name)).await?;
    Ok(Slots::new(recorded.iter().filter_map(|slot| slot.parse().ok()), notes))
}

pub(crate) async fn note(redis: &Redis, name: &Name, notes: &SlotNotes) -> Result<(), StoreError> {
    let key = redis.keys().slot_notes(name);
    let removed: Vec<_> = notes.removed().collect();
    let answer = redis.topology.run(
        || slot_of(&key),
        |_| {
            let mut call =
                Call::of_keys(&redis.protocol, &redis.protocol.scripts.slot_notes, &[&key]);
            call.arg(notes.added()).arg(&removed);
            call
        },
    );
    let _: u8 = answer.await?.value;
    Ok(())
}

async fn members(redis: &Redis, key: &str) -> Result<Vec<String>, StoreError> {
    let script = &redis.protocol.scripts.members;
    let answer =
        redis.topology.run(|| slot_of(key), |_| Call::of_keys(&redis.protocol, script, &[key]));
    Ok(answer.await?.value)
}

const fn state_of(vote: SlotVote) -> SlotState {
    SlotState::new_if(matches!(vote, SlotVote::New { .. }))
}

/// Calls `slot.lua`, which describes the actions.
async fn ask(
    redis: &Redis,
    name: &Name,
    slot: u64,
    start: Option<SystemTime>,
    action: &str,
) -> Result<SlotVote, StoreError> {
    // A repetition of the call recognises its own record by this id.
    let id = RequestId::random().map_err(StoreError::unreachable)?;
    let digits = format!("{slot:020}");
    let slots = redis.keys().time_slots(name);
    let recorder = format!("{slots}:{digits}");
    // The first lease from a cluster may have come from another node.
    let first_grant = redis.reporter.first_grant().filter(|_| !redis.protocol.has_slots());
    let text = |age: Option<Duration>| age.map(|age| millis(age).to_string()).unwrap_or_default();
    let answer = redis.topology.run(
        || slot_of(&slots),
        |_| {
            let mut call =
                Call::of_keys(&redis.protocol, &redis.protocol.scripts.slot, &[&slots, &recorder]);
            call.arg(&digits).arg(SlotState::KEPT).arg(&id.digits()[..]).arg(action);
            call.arg(text(start.map(|start| start.elapsed().unwrap_or_default())));
            call.arg(text(first_grant.map(|first| now().saturating_duration_since(first))));
            call
        },
    );
    let (outcome, time): (u8, i64) = answer.await?.value;
    let time = u64::try_from(time).map_or(Duration::MAX, Duration::from_millis);
    Ok(match outcome {
        0 => SlotVote::Old { age: time },
        1 => SlotVote::New { intact: time },
        2 => SlotVote::Stranger,
        _ => return Err(StoreError::unknown_slot()),
    })
}
