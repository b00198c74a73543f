//! The server as a member of a quorum.

use std::time::Duration;

use lockset_api::Fence;

use super::run;
use crate::request::Request;
use crate::servers::redis::Redis;
use crate::servers::redis::protocol::call::Call;
use crate::servers::redis::protocol::millis;
use crate::servers::redis::protocol::script::Script;
use crate::store::{Enrolled, Memory, Raised, StoreError};

/// The id of a server's process and the time on its clock, in milliseconds.
pub(crate) type Moment = (String, u64);

pub(crate) async fn raise(
    redis: &Redis,
    request: &Request,
    fence: Fence,
) -> Result<Raised, StoreError> {
    let answer = run(redis, &request.names, |_| {
        let mut call = Call::of_request(&redis.protocol, &redis.protocol.scripts.raise, request);
        call.arg(fence.value());
        call
    });
    let raised: bool = answer.await?.value;
    Ok(if raised { Raised::Yes } else { Raised::No })
}

pub(crate) async fn recall(redis: &Redis) -> Result<Option<Memory>, StoreError> {
    let call = |_: &_| call_of(redis, &redis.protocol.scripts.recall);
    let (process, time, known): (String, u64, Vec<u64>) =
        redis.topology.run_on_single_server(call).await?.value;
    *redis.recalled.lock() = Some((process, time));
    let [is_member, top, longest] = known[..] else { return Ok(None) };
    let memory = Memory::new(Fence::new(top), Duration::from_millis(longest));
    Ok(Some(if is_member == 1 { memory } else { memory.outdated() }))
}

/// A quorum recalls from all its servers at once, and then enrolls. So the moment of the latest
/// [`recall`] tells the server how old `memory` is.
pub(crate) async fn enroll(
    redis: &Redis,
    abstinence: Duration,
    memory: Memory,
) -> Result<Enrolled, StoreError> {
    let recalled = redis.recalled.lock().take();
    let answer = redis.topology.run_on_single_server(|_| {
        let mut call = call_of(redis, &redis.protocol.scripts.enroll);
        call.arg(millis(abstinence)).arg(memory.top.value()).arg(millis(memory.longest));
        call.arg(&recalled);
        call
    });
    let left: u64 = answer.await?.value;
    Ok(if left > 0 { Enrolled::In(Duration::from_millis(left)) } else { Enrolled::Yes })
}

/// Prepares a call with the key of the membership. Some servers refuse a script without keys.
fn call_of<'a>(redis: &Redis, script: &'a Script) -> Call<'a> {
    Call::of_keys(&redis.protocol, script, &[&redis.keys().prefixed("lockset:member")])
}
