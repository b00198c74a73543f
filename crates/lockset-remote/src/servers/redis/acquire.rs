//! Acquires, renews and releases locks. Each operation is a script, which the server runs as one
//! atomic step.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use lockset_api::{Fence, Name};
use redis::aio::ConnectionLike;
use redis::{
    Cmd, ErrorKind, FromRedisValue, ParsingError, RedisResult, ServerErrorKind, ToRedisArgs, Value,
};

use super::Redis;
use super::config::Servers;
use super::connection::Answer;
use super::error::is_cross_slot;
use super::keys::Keys;
use super::script::Script;
use super::step::{Action, Step};
use crate::Request;
use crate::holder::{MOVED, UNMOVED};
use crate::servers::net::withdrawn;
use crate::store::{Attempt, Passed, Renewed, StoreError, Withdrawn};

/// How long a waiter keeps its place in the queue without a new attempt.
const PLACE: Duration = Duration::from_secs(30);

/// Like [`PLACE`], for a waiter that polls because it has no channel. It is shorter, because the
/// server has no other way to notice that such a waiter has died.
const POLLED_PLACE: Duration = Duration::from_secs(10);

/// The longest time between two attempts of a waiter. It is short enough for the waiter to keep its
/// place in the queue.
pub(super) const LONGEST_WAIT: Duration = Duration::from_secs(10);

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

/// Takes the lock if it is free. Otherwise joins the lock's queue, unless `time_left` is zero. A
/// plain key has no queue.
pub(super) async fn attempt(
    redis: &Redis,
    request: &Request,
    time_left: Duration,
    mode: SendMode,
) -> Result<Attempt, StoreError> {
    let stays = !time_left.is_zero() && !redis.keys().are_plain;
    let group = stays.then(|| redis.waiting.take_group(request.id)).flatten();
    let first_copy = OnceLock::new();
    let answer = run(redis, &request.names, mode, |channel| {
        let serial = redis.unacked.send(request.id, connection(channel, mode));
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
        Call::of_step(Step { redis, request, action })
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
    let answer = answer.inspect_err(|_| redis.waiting.forget(request.id))?;
    let Attempted { outcome, number, place, micros, .. } = answer.value;
    let held = Duration::from_millis(number);
    if outcome != BUSY {
        redis.waiting.forget(request.id);
        return Ok(match outcome {
            GRANTED => Attempt::Granted(Fence::new(number)),
            VOTED_FOR => Attempt::VotedFor { rival: micros, held },
            _ => Attempt::Stranger,
        });
    }
    if place == 0 {
        redis.waiting.forget(request.id);
        return Ok(Attempt::Busy { held });
    }
    redis.waiting.mark(request.id, answer.asked, micros);
    let held = held + STAGGER * place.min(100);
    Ok(Attempt::Queued { held: held.min(LONGEST_WAIT) })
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

pub(super) async fn renew(redis: &Redis, request: &Request) -> Result<Renewed, StoreError> {
    renew_with(redis, request, &[]).await
}

pub(super) async fn resume(redis: &Redis, request: &Request) -> Result<Renewed, StoreError> {
    renew_with(redis, request, &[UNMOVED, MOVED]).await
}

/// Renews the lease. `edit` is empty, or has a part of the holder's text and its replacement.
async fn renew_with(
    redis: &Redis,
    request: &Request,
    edit: &[&str],
) -> Result<Renewed, StoreError> {
    let slot = || redis.keys().slot(&request.names[0]);
    let answer = redis.connections.run(slot, SendMode::Plain, |_| {
        let mut call = Call::of_holders(redis, &redis.scripts.renew, &request.names);
        call.arg(&request.id.digits()[..]).arg(millis(request.ttl));
        for text in edit {
            call.arg(*text);
        }
        call
    });
    let renewed: bool = answer.await?.value;
    Ok(if renewed { Renewed::Yes } else { Renewed::Gone })
}

pub(super) async fn release(
    redis: &Redis,
    request: &Request,
    mode: SendMode,
) -> Result<Withdrawn, StoreError> {
    redis.waiting.forget(request.id);
    let has_voided = AtomicBool::new(false);
    let answer = run(redis, &request.names, mode, |channel| {
        let void = redis.unacked.void(request.id, connection(channel, mode));
        // Relaxed: a single task uses the flag.
        has_voided.store(void.is_some(), Ordering::Relaxed);
        Call::of_step(Step { redis, request, action: Action::Release { void } })
    });
    let answer = answer.await?;
    if has_voided.into_inner() {
        redis.unacked.settle(request.id);
    }
    withdrawn(answer.value, answer.repeated)
}

pub(super) async fn let_pass(redis: &Redis, request: &Request) -> Result<Passed, StoreError> {
    let call = |_: &_| Call::of_request(redis, &redis.scripts.pass, request);
    let has_passed: bool = run(redis, &request.names, SendMode::Plain, call).await?.value;
    Ok(if has_passed { Passed::Some } else { Passed::None })
}

/// Runs a call that was made by [`Call::new`], with the list of recent locks that suits the server.
pub(super) async fn run<'s, T: FromRedisValue + Send>(
    redis: &Redis,
    names: &[Name],
    mode: SendMode,
    call: impl Fn(&Arc<str>) -> Call<'s> + Send + Sync,
) -> Result<Answer<T>, StoreError> {
    if matches!(redis.config.servers, Servers::Cluster(_)) {
        redis.recent.use_slots(redis.keys());
    }
    let slot = || redis.keys().slot(&names[0]);
    match redis.connections.run(slot, mode, &call).await {
        // Some servers have one address, and still divide their keys into slots.
        Err(error) if is_cross_slot(&error) => {}
        answer => return answer,
    }
    redis.recent.use_slots(redis.keys());
    Box::pin(redis.connections.run(slot, SendMode::Plain, &call)).await
}

/// Returns `channel` if the calls with that channel reach the server in their order. A connection
/// manager has no channel, and a blocking caller does not wait for its turn on the driver.
fn connection(channel: &Arc<str>, mode: SendMode) -> Option<&Arc<str>> {
    (mode == SendMode::Plain && !channel.is_empty()).then_some(channel)
}

pub(super) fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// The scripts. Each is loaded into a server once, and called by its hash.
pub(super) struct Scripts {
    pub(super) attempt: Script,
    pub(super) renew: Script,
    pub(super) renew_many: Script,
    pub(super) release: Script,
    pub(super) relay: Script,
    pub(super) inspect: Script,
    pub(super) list: Script,
    pub(super) raise: Script,
    pub(super) recall: Script,
    pub(super) enroll: Script,
    pub(super) slot: Script,
    pub(super) slot_notes: Script,
    pub(super) members: Script,
    pass: Script,
}

impl Scripts {
    pub(super) fn new(of: &Keys) -> Self {
        let prefix = of.prefix_in_script();
        let script = |parts: &[&str]| Script::new(&[prefix, &parts.join("\n")].concat());
        let keys = include_str!("scripts/keys.lua");
        let basics = include_str!("scripts/basics.lua");
        let member = include_str!("scripts/member.lua");
        let holders = include_str!("scripts/holders.lua");
        let queue = include_str!("scripts/queue.lua");
        let inspect = "return status_of(KEYS[1])";
        let list = include_str!("scripts/list.lua");
        let of_member = |main| script(&[keys, basics, member, main]);
        let recall = of_member(include_str!("scripts/recall.lua"));
        let enroll = of_member(include_str!("scripts/enroll.lua"));
        let slot = of_member(include_str!("scripts/slot.lua"));
        let slot_notes = script(&[include_str!("scripts/slot_notes.lua")]);
        let members = script(&["return redis.call('ZRANGE', KEYS[1], 0, -1)"]);
        let renew_many = script(&[keys, basics, include_str!("scripts/renew_many.lua")]);
        if of.are_plain {
            let key = include_str!("scripts/plain/key.lua");
            let status = include_str!("scripts/plain/status.lua");
            let of_key = |main| script(&[keys, basics, member, key, main]);
            return Self {
                attempt: of_key(include_str!("scripts/plain/attempt.lua")),
                renew: of_key(include_str!("scripts/plain/renew.lua")),
                release: of_key(include_str!("scripts/plain/release.lua")),
                // There is no queue in which a waiter could pass.
                pass: script(&["return 0"]),
                // Nor is there a queue that shows whether another process waits.
                relay: script(&["return { 3, 0 }"]),
                inspect: script(&[keys, basics, key, status, inspect]),
                list: script(&[keys, basics, member, key, status, list]),
                raise: of_key(include_str!("scripts/plain/raise.lua")),
                renew_many,
                recall,
                enroll,
                slot,
                slot_notes,
                members,
            };
        }
        let status = include_str!("scripts/status.lua");
        let of_queue = |quick, main| script(&[keys, quick, basics, member, holders, queue, main]);
        let release = include_str!("scripts/release.lua");
        let relay = ["local function release()", release, "end", include_str!("scripts/relay.lua")];
        let relay = relay.join("\n");
        let of_status = |main| script(&[keys, basics, member, holders, queue, status, main]);
        Self {
            attempt: of_queue(
                include_str!("scripts/attempt_quick.lua"),
                include_str!("scripts/attempt.lua"),
            ),
            renew: script(&[keys, basics, include_str!("scripts/renew.lua")]),
            release: of_queue(include_str!("scripts/release_quick.lua"), release),
            relay: of_queue("", &relay),
            pass: of_queue("", include_str!("scripts/pass.lua")),
            inspect: of_status(inspect),
            list: of_status(list),
            raise: of_member(include_str!("scripts/raise.lua")),
            renew_many,
            recall,
            enroll,
            slot,
            slot_notes,
            members,
        }
    }
}

pub(super) struct Call<'a> {
    script: &'a Script,
    /// Empty for a step, which needs a command of its own only if it is not sent in a batch.
    command: Cmd,
    step: Option<Step<'a>>,
}

impl<'a> Call<'a> {
    /// Prepares an attempt or a release, with all its arguments.
    fn of_step(step: Step<'a>) -> Self {
        Self { script: step.script(), command: Cmd::new(), step: Some(step) }
    }

    pub(super) const fn step(&self) -> Option<&Step<'a>> {
        self.step.as_ref()
    }

    pub(super) fn into_command(self) -> Cmd {
        self.command
    }

    /// Prepares a call that needs only the keys with the holders of these locks.
    pub(super) fn of_holders(redis: &Redis, script: &'a Script, names: &[Name]) -> Self {
        let keys = redis.keys();
        if keys.are_plain {
            let name = &names[0];
            let record = keys.holders(name);
            return Self::of_keys(redis, script, &[&record, &keys.prefixed(name.as_str())]);
        }
        let mut command = Cmd::with_capacity(6, 256);
        command.arg("EVALSHA").arg(script.hash()).arg(names.len());
        names.iter().for_each(|name| _ = command.arg(keys.holders(name)));
        Self::after_keys(keys, script, command)
    }

    /// Prepares a call with these keys.
    pub(super) fn of_keys(redis: &Redis, script: &'a Script, keys: &[&str]) -> Self {
        let mut command = redis::cmd("EVALSHA");
        command.arg(script.hash()).arg(keys.len()).arg(keys);
        Self::after_keys(redis.keys(), script, command)
    }

    /// Prepares a call for a request, with its keys and its id.
    pub(super) fn of_request(redis: &Redis, script: &'a Script, request: &Request) -> Self {
        let mut call = Self::new(redis, script, &request.names);
        call.arg(&request.id.digits()[..]);
        call
    }

    /// Prepares a call that needs all keys of these locks, and the list of recent locks.
    pub(super) fn new(redis: &Redis, script: &'a Script, names: &[Name]) -> Self {
        let keys = redis.keys();
        let recent = redis.recent.key(keys, &names[0]);
        if keys.are_plain {
            let name = &names[0];
            let record = keys.holders(name);
            return Self::of_keys(
                redis,
                script,
                &[&record, &keys.prefixed(name.as_str()), &recent],
            );
        }
        // This capacity is enough for the longest call with one name of usual length. Longer calls
        // reallocate.
        let mut command = Cmd::with_capacity(20, 512);
        command.arg("EVALSHA").arg(script.hash()).arg(names.len() * 3 + 1);
        for name in names {
            let mut key = keys.holders(name);
            let lock = key.len();
            command.arg(&key);
            for part in [":queue", ":waiters"] {
                key.truncate(lock);
                key.push_str(part);
                command.arg(&key);
            }
        }
        command.arg(&*recent);
        Self::after_keys(keys, script, command)
    }

    /// Completes a command that has all its keys. A prefix is the script's first argument.
    fn after_keys(keys: &Keys, script: &'a Script, mut command: Cmd) -> Self {
        if !keys.prefix().is_empty() {
            command.arg(keys.prefix());
        }
        Self { script, command, step: None }
    }

    pub(super) fn arg(&mut self, arg: impl ToRedisArgs) -> &mut Self {
        self.command.arg(arg);
        self
    }

    /// Runs the script. Loads it first if the server does not know it yet. That takes two more
    /// round trips, and `progress` is called for each answer but the last.
    pub(super) async fn run<T: FromRedisValue>(
        &self,
        connection: &mut impl ConnectionLike,
        mode: SendMode,
        progress: impl Fn(),
    ) -> RedisResult<T> {
        let of_step = self.step.as_ref().map(Step::command);
        let command = of_step.as_ref().unwrap_or(&self.command);
        match Self::send(command, connection, mode).await {
            Err(error) if error.kind() == ErrorKind::Server(ServerErrorKind::NoScript) => {
                progress();
                // Loading is rare. Its future is boxed, because it would otherwise enlarge the
                // future of every call.
                let command = Box::pin(self.script.load(connection, command)).await?;
                progress();
                Self::send(&command, connection, mode).await
            }
            answer => answer,
        }
    }

    async fn send<T: FromRedisValue>(
        command: &Cmd,
        connection: &mut impl ConnectionLike,
        mode: SendMode,
    ) -> RedisResult<T> {
        match mode {
            SendMode::Plain | SendMode::Direct => command.query_async(connection).await,
            SendMode::Asking => {
                // Both commands are sent in one pipeline, because `ASKING` applies only to the next
                // command, and other callers share the connection.
                let mut both = redis::pipe();
                both.cmd("ASKING").ignore().add_command(command.clone());
                let (answer,) = Box::pin(both.query_async(connection)).await?;
                Ok(answer)
            }
        }
    }
}

/// How a call is sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SendMode {
    Plain,
    /// The caller blocks, so it may send the call itself: see `direct.rs`.
    Direct,
    /// The call follows the command `ASKING`, and goes to a cluster node that is importing the
    /// keys' hash slot. Without `ASKING`, the node would redirect the call.
    Asking,
}
