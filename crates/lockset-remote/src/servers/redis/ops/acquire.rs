//! Acquires and releases locks.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use lockset_api::Fence;
use redis::{FromRedisValue, ParsingError, Value};

use super::run;
use crate::request::Request;
use crate::servers::net::withdrawn;
use crate::servers::redis::Redis;
use crate::servers::redis::connection::Answer;
use crate::servers::redis::protocol::call::Call;
use crate::servers::redis::protocol::millis;
use crate::servers::redis::protocol::step::{Action, Step};
use crate::store::{Attempt, HoldBack, HoldBackCause, Passed, StoreError, Withdrawn};

/// How long a waiter keeps its place in the queue without a new attempt.
const PLACE: Duration = Duration::from_secs(30);

/// Like [`PLACE`], for a waiter that polls because it has no channel. It is shorter, because the
/// server has no other way to notice that such a waiter has died.
const POLLED_PLACE: Duration = Duration::from_secs(10);

/// The longest time between two attempts of a waiter. It is short enough for the waiter to keep its
/// place in the queue.
pub(crate) const LONGEST_WAIT: Duration = Duration::from_secs(10);

/// The farthest deadline that the server is told. Its JSON has only 14 digits for a time.
const MOST_TIME_LEFT: Duration = Duration::from_secs(10 * 365 * 24 * 60 * 60);

/// The delay between the retries of two adjacent waiters in the queue. With this delay, the waiters
/// do not all check for a dead holder at once.
const STAGGER: Duration = Duration::from_millis(10);

/// The outcomes of an attempt, as its script returns them. The outcome 2 means that the
/// server is not a member of its quorum ([`Attempt::Stranger`]).
const BUSY: u8 = 0;
const GRANTED: u8 = 1;
/// With this outcome, the answer has a hash of the holder's id in place of the time.
const VOTED_FOR: u8 = 3;
const UNSETTLED: u8 = 4;
const RESTARTED: u8 = 5;
const PROMOTED: u8 = 6;
const EMPTIED: u8 = 7;

/// Takes the lock if it is free. Otherwise joins the lock's queue, unless `time_left` is zero. A
/// plain key has no queue.
pub(crate) async fn attempt(
    redis: &Redis,
    request: &Request,
    time_left: Duration,
) -> Result<Attempt, StoreError> {
    let stays = !time_left.is_zero() && !redis.keys().are_plain;
    let group = stays.then(|| redis.waiting.take_group(request.id)).flatten();
    let first_copy = OnceLock::new();
    let before = redis.reporter.before_call();
    let answer = run(redis, &request.names, |channel| {
        let serial = redis.unacked.send(request.id, connection(channel));
        first_copy.get_or_init(|| serial);
        let polls = channel.is_empty();
        if stays && !polls {
            redis.waiting.expect(request.id, channel);
        }
        let stay = time_left.min(if polls { POLLED_PLACE } else { PLACE });
        // To the script, 0 means that the request does not wait. So if the request waits, send at
        // least 1 ms.
        let stay = stay.max(Duration::from_millis(u64::from(stays)));
        let action = Action::Attempt {
            channel: Arc::clone(channel),
            serial,
            stay: millis(stay),
            time_left: millis(time_left.min(MOST_TIME_LEFT)),
            is_for_group: group.is_some(),
        };
        Call::of_step(&redis.protocol.scripts.attempt, step(redis, request, action))
    });
    let answer: Result<Answer<Attempted>, _> = answer.await;
    let was_in_doubt = first_copy.get().is_none_or(|serial| serial.voids_earlier);
    if !answer.as_ref().is_err_and(|error| was_in_doubt || error.may_have_acted()) {
        redis.unacked.settle(request.id);
    }
    if let Some(group) = &group {
        match answer.as_ref().map(|answer| &answer.value) {
            Ok(Attempted { was_known: true, place: 1.., .. }) => {}
            Ok(Attempted { was_known: true, .. }) => redis.waiting.groups.relieve(group),
            _ => redis.waiting.groups.rouse(group),
        }
    }
    let answer = answer.map_err(|error| {
        redis.waiting.forget(request.id);
        if first_copy.get().is_none() { error.before_requests() } else { error }
    })?;
    let Attempted { outcome, number, place, micros, .. } = answer.value;
    let held = Duration::from_millis(number);
    if place == 0 {
        redis.waiting.forget(request.id);
    } else {
        redis.waiting.mark(request.id, answer.asked, micros);
    }
    let held_back = |cause| Attempt::HeldBack(HoldBack::new(held, cause));
    Ok(match outcome {
        BUSY if place == 0 => Attempt::Busy { held },
        BUSY => Attempt::Queued { held: LONGEST_WAIT.min(held + STAGGER * place.min(100)) },
        GRANTED => {
            redis.reporter.granted(request, before);
            Attempt::Granted(Fence::new(number))
        }
        VOTED_FOR => Attempt::VotedFor { rival: micros, held },
        UNSETTLED => held_back(HoldBackCause::Unsettled),
        RESTARTED => held_back(HoldBackCause::Restarted),
        PROMOTED => held_back(HoldBackCause::Promoted),
        EMPTIED => held_back(HoldBackCause::Emptied),
        _ => Attempt::Stranger,
    })
}

/// The answer of the script of an attempt: see `attempt.lua`. The fast path,
/// `attempt_quick.lua`, answers with the fence alone.
#[derive(Default)]
struct Attempted {
    outcome: u8,
    number: u64,
    place: u32,
    micros: u64,
    /// Whether the request had a lease or a place before this attempt.
    was_known: bool,
}

impl FromRedisValue for Attempted {
    fn from_redis_value(value: Value) -> Result<Self, ParsingError> {
        if matches!(value, Value::Int(_)) {
            let number = u64::from_redis_value(value)?;
            return Ok(Self { outcome: GRANTED, number, ..Self::default() });
        }
        let (outcome, number, place, micros, was_known) = FromRedisValue::from_redis_value(value)?;
        Ok(Self { outcome, number, place, micros, was_known })
    }
}

pub(crate) async fn release(redis: &Redis, request: &Request) -> Result<Withdrawn, StoreError> {
    redis.waiting.forget(request.id);
    redis.reporter.forget(request.id);
    let has_voided = AtomicBool::new(false);
    let answer = run(redis, &request.names, |channel| {
        let void = redis.unacked.void(request.id, connection(channel));
        // Relaxed: a single task uses the flag.
        has_voided.store(void.is_some(), Ordering::Relaxed);
        Call::of_step(
            &redis.protocol.scripts.release,
            step(redis, request, Action::Release { void }),
        )
    });
    let answer = answer.await?;
    if has_voided.into_inner() {
        redis.unacked.settle(request.id);
    }
    withdrawn(answer.value, answer.repeated)
}

pub(crate) async fn let_pass(redis: &Redis, request: &Request) -> Result<Passed, StoreError> {
    let call = |_: &_| Call::of_request(&redis.protocol, &redis.protocol.scripts.pass, request);
    let has_passed: bool = run(redis, &request.names, call).await?.value;
    Ok(if has_passed { Passed::Some } else { Passed::None })
}

/// Returns `channel` if the calls with that channel reach the server in their order. A connection
/// manager has no channel, and neither has a connection whose subscription is refused.
fn connection(channel: &Arc<str>) -> Option<&Arc<str>> {
    (!channel.is_empty()).then_some(channel)
}

fn step(redis: &Redis, request: &Request, action: Action) -> Step {
    Step { protocol: Arc::clone(&redis.protocol), request: request.clone(), action }
}
