//! Acquires, renews and releases locks. Each operation is a script, which the server runs as one
//! atomic step.

use std::time::Duration;

use lockset_api::{Fence, Name};
use redis::aio::ConnectionLike;
use redis::{
    Cmd, ErrorKind, FromRedisValue, ParsingError, RedisResult, ServerErrorKind, ToRedisArgs, Value,
};

use super::Redis;
use super::script::Script;
use crate::Request;
use crate::servers::net::withdrawn;
use crate::store::{Attempt, Enrolled, Memory, Raised, Renewed, SlotState, StoreError, Withdrawn};

/// How long a waiter keeps its place in the queue without a new attempt.
const PLACE: Duration = Duration::from_secs(30);

/// Like [`PLACE`], for a waiter that polls because it has no channel. It is shorter, because the
/// server has no other way to notice that such a waiter has died.
const POLLED_PLACE: Duration = Duration::from_secs(10);

/// The longest time between two attempts of a waiter. It is short enough for the waiter to keep its
/// place in the queue.
const LONGEST_WAIT: Duration = Duration::from_secs(10);

/// The delay between the retries of two adjacent waiters in the queue. With this delay, the waiters
/// do not all check for a dead holder at once.
const STAGGER: Duration = Duration::from_millis(10);

/// The outcomes of an attempt, as its script returns them. A third outcome, 2, means that the
/// server is not a member of its quorum ([`Attempt::Stranger`]).
const BUSY: u8 = 0;
const GRANTED: u8 = 1;

/// Takes the lock if it is free. Otherwise joins the lock's queue, unless `patience` is zero.
pub(super) async fn attempt(
    redis: &Redis,
    request: &Request,
    patience: Duration,
    manner: Manner,
) -> Result<Attempt, StoreError> {
    let stays = !patience.is_zero();
    let note = request.note.as_deref().unwrap_or_default();
    let answer = redis.connections.run(&request.names, manner, |channel| {
        let polls = channel.is_empty();
        if stays && !polls {
            redis.waiting.expect(request.id, channel);
        }
        let stay = patience.min(if polls { POLLED_PLACE } else { PLACE });
        // To the script, 0 means that the request does not wait. So if the request waits, send at
        // least 1 ms.
        let stay = stay.max(Duration::from_millis(u64::from(stays)));
        let mut call = Call::of_request(&redis.scripts.attempt, request);
        call.arg(request.mode.weight()).arg(request.mode.limit());
        call.arg(millis(request.ttl)).arg(millis(stay)).arg(&**channel);
        call.arg([&request.holder, "\n", note].concat());
        call.arg(request.floor.map(|floor| floor.to_string()).unwrap_or_default());
        call
    });
    let answer = answer.await.inspect_err(|_| redis.waiting.forget(request.id))?;
    let Attempted(outcome, number, place, micros) = answer.value;
    if outcome != BUSY {
        redis.waiting.forget(request.id);
        let fence = Fence::new(number);
        let granted = outcome == GRANTED;
        return Ok(if granted { Attempt::Granted(fence) } else { Attempt::Stranger });
    }
    let held = Duration::from_millis(number);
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
struct Attempted(u8, u64, u32, u64);

impl FromRedisValue for Attempted {
    fn from_redis_value(value: Value) -> Result<Self, ParsingError> {
        if matches!(value, Value::Int(_)) {
            return Ok(Self(GRANTED, u64::from_redis_value(value)?, 0, 0));
        }
        let (outcome, number, place, micros) = FromRedisValue::from_redis_value(value)?;
        Ok(Self(outcome, number, place, micros))
    }
}

pub(super) async fn renew(redis: &Redis, request: &Request) -> Result<Renewed, StoreError> {
    let answer = redis.connections.run(&request.names, Manner::Plain, |_| {
        let mut call = Call::of_holders(&redis.scripts.renew, &request.names);
        call.arg(&request.id.digits()[..]).arg(millis(request.ttl));
        call
    });
    let renewed: bool = answer.await?.value;
    Ok(if renewed { Renewed::Yes } else { Renewed::Gone })
}

pub(super) async fn release(
    redis: &Redis,
    request: &Request,
    manner: Manner,
) -> Result<Withdrawn, StoreError> {
    redis.waiting.forget(request.id);
    let call = |_: &_| Call::of_request(&redis.scripts.release, request);
    let answer = redis.connections.run(&request.names, manner, call).await?;
    withdrawn(answer.value, answer.repeated)
}

pub(super) async fn raise(
    redis: &Redis,
    request: &Request,
    fence: Fence,
) -> Result<Raised, StoreError> {
    let answer = redis.connections.run(&request.names, Manner::Plain, |_| {
        let mut call = Call::of_request(&redis.scripts.raise, request);
        call.arg(fence.value());
        call
    });
    let raised: bool = answer.await?.value;
    Ok(if raised { Raised::Yes } else { Raised::No })
}

pub(super) async fn recall(redis: &Redis) -> Result<Option<Memory>, StoreError> {
    let call = |_: &_| Call::new(&redis.scripts.recall, &[]);
    let known: Vec<u64> = redis.connections.run_on_single_server(call).await?.value;
    let [is_member, top, longest] = known[..] else { return Ok(None) };
    let memory = Memory::new(Fence::new(top), Duration::from_millis(longest));
    Ok(Some(if is_member == 1 { memory } else { memory.outdated() }))
}

pub(super) async fn enroll(
    redis: &Redis,
    abstinence: Duration,
    memory: Memory,
) -> Result<Enrolled, StoreError> {
    let answer = redis.connections.run_on_single_server(|_| {
        let mut call = Call::new(&redis.scripts.enroll, &[]);
        call.arg(millis(abstinence)).arg(memory.top.value()).arg(millis(memory.longest));
        call
    });
    let left: u64 = answer.await?.value;
    Ok(if left > 0 { Enrolled::In(Duration::from_millis(left)) } else { Enrolled::Yes })
}

pub(super) async fn record_slot(
    redis: &Redis,
    name: &Name,
    slot: u64,
) -> Result<SlotState, StoreError> {
    let answer = redis.connections.run(std::slice::from_ref(name), Manner::Plain, |_| {
        let (script, mut command) = (&redis.scripts.slot, redis::cmd("EVALSHA"));
        command.arg(script.get_hash()).arg(1).arg(key(name) + ":slots");
        command.arg(format!("{slot:020}")).arg(SlotState::KEPT);
        Call { script, command }
    });
    Ok(SlotState::new_if(answer.await?.value))
}

/// Adds the number of a time slot to a sorted set, and removes the lowest slots if there are too
/// many. Returns 1 if the slot is new and was kept. All slots have the same score, so Redis sorts
/// them by their digits.
const SLOT: &str = "local added = redis.call('ZADD', KEYS[1], 0, ARGV[1])
redis.call('ZREMRANGEBYRANK', KEYS[1], 0, -1 - ARGV[2])
return redis.call('ZRANK', KEYS[1], ARGV[1]) and added or 0";

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// The scripts. Each is loaded into a server once, and called by its hash.
pub(super) struct Scripts {
    pub(super) attempt: Script,
    pub(super) renew: Script,
    pub(super) release: Script,
    pub(super) inspect: Script,
    pub(super) raise: Script,
    pub(super) recall: Script,
    pub(super) enroll: Script,
    slot: Script,
}

impl Scripts {
    pub(super) fn new() -> Self {
        let script = |parts: &[&str]| Script::new(&parts.join("\n"));
        let (basics, queue) =
            (include_str!("scripts/basics.lua"), include_str!("scripts/queue.lua"));
        let member = include_str!("scripts/member.lua");
        Self {
            attempt: script(&[
                include_str!("scripts/attempt_quick.lua"),
                basics,
                member,
                queue,
                include_str!("scripts/attempt.lua"),
            ]),
            renew: script(&[basics, include_str!("scripts/renew.lua")]),
            release: script(&[
                include_str!("scripts/release_quick.lua"),
                basics,
                member,
                queue,
                include_str!("scripts/release.lua"),
            ]),
            inspect: script(&[basics, queue, include_str!("scripts/inspect.lua")]),
            raise: script(&[basics, member, include_str!("scripts/raise.lua")]),
            recall: script(&[member, include_str!("scripts/recall.lua")]),
            enroll: script(&[basics, member, include_str!("scripts/enroll.lua")]),
            slot: Script::new(SLOT),
        }
    }
}

pub(super) struct Call<'a> {
    script: &'a Script,
    command: Cmd,
}

impl<'a> Call<'a> {
    /// Prepares a call that needs only one key of each lock: the key that stores the lock's
    /// holders.
    pub(super) fn of_holders(script: &'a Script, names: &[Name]) -> Self {
        let mut command = Cmd::with_capacity(6, 256);
        command.arg("EVALSHA").arg(script.get_hash()).arg(names.len());
        names.iter().for_each(|name| _ = command.arg(key(name)));
        Self { script, command }
    }

    /// Prepares a call for a request, with its keys and its id.
    pub(super) fn of_request(script: &'a Script, request: &Request) -> Self {
        let mut call = Self::new(script, &request.names);
        call.arg(&request.id.digits()[..]);
        call
    }

    /// Prepares a call that needs all keys of these locks.
    pub(super) fn new(script: &'a Script, names: &[Name]) -> Self {
        // This capacity is enough for the longest call with one name of usual length. Longer calls
        // reallocate.
        let mut command = Cmd::with_capacity(13, 512);
        command.arg("EVALSHA").arg(script.get_hash()).arg(names.len() * 3);
        for name in names {
            let mut key = key(name);
            let lock = key.len();
            command.arg(&key);
            for part in [":queue", ":waiters"] {
                key.truncate(lock);
                key.push_str(part);
                command.arg(&key);
            }
        }
        Self { script, command }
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
        manner: Manner,
        progress: impl Fn(),
    ) -> RedisResult<T> {
        match Self::send(&self.command, connection, manner).await {
            Err(error) if error.kind() == ErrorKind::Server(ServerErrorKind::NoScript) => {
                progress();
                // Loading is rare. Its future is boxed, because it would otherwise enlarge the
                // future of every call.
                let command = Box::pin(self.script.load(connection, &self.command)).await?;
                progress();
                Self::send(&command, connection, manner).await
            }
            answer => answer,
        }
    }

    async fn send<T: FromRedisValue>(
        command: &Cmd,
        connection: &mut impl ConnectionLike,
        manner: Manner,
    ) -> RedisResult<T> {
        match manner {
            Manner::Plain | Manner::Direct => command.query_async(connection).await,
            Manner::Asking => {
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
pub(super) enum Manner {
    Plain,
    /// The caller blocks, so it may send the call itself: see `direct.rs`.
    Direct,
    /// The call follows the command `ASKING`, and goes to a cluster node that is importing the
    /// keys' hash slot. Without `ASKING`, the node would redirect the call.
    Asking,
}

/// Returns the key of a lock. The text in braces decides the key's hash slot in a cluster.
pub(super) fn key(name: &Name) -> String {
    // This allocates only once and avoids `format!`, because it runs for every call to the server.
    let mut key = String::with_capacity(name.as_str().len() + "lockset:{}:waiters".len());
    key.push_str("lockset:{");
    key.push_str(name.as_str());
    key.push('}');
    key
}
