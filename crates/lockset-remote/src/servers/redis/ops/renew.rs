//! Renews a lease, or many leases with one script.

use crate::clock::now;
use crate::holder::{MOVED, UNMOVED};
use crate::request::Request;
use crate::servers::redis::Redis;
use crate::servers::redis::protocol::call::Call;
use crate::servers::redis::protocol::millis;
use crate::store::{Renewed, StoreError};

/// So many renewals keep the server busy for about a millisecond.
pub(super) const BATCH: usize = 128;

pub(crate) async fn renew(redis: &Redis, request: &Request) -> Result<Renewed, StoreError> {
    renew_with(redis, request, &[]).await
}

pub(crate) async fn resume(redis: &Redis, request: &Request) -> Result<Renewed, StoreError> {
    let before = redis.reporter.before_call();
    let renewed = renew_with(redis, request, &[UNMOVED, MOVED]).await?;
    if renewed == Renewed::Yes {
        redis.reporter.granted(request, before);
    }
    Ok(renewed)
}

/// Renews the lease. `edit` is empty, or has a part of the holder's text and its replacement.
async fn renew_with(
    redis: &Redis,
    request: &Request,
    edit: &[&str],
) -> Result<Renewed, StoreError> {
    let slot = || redis.keys().slot(&request.names[0]);
    let answer = redis.topology.run(slot, |_| {
        let mut call =
            Call::of_holders(&redis.protocol, &redis.protocol.scripts.renew, &request.names);
        call.arg(&request.id.digits()[..]).arg(millis(request.ttl));
        for text in edit {
            call.arg(*text);
        }
        call
    });
    let answer = answer.await?;
    let renewed = if answer.value { Renewed::Yes } else { Renewed::Gone };
    redis.reporter.renewed(request.id, renewed, answer.asked);
    Ok(renewed)
}

/// Returns how many leases one call may renew. The keys of a call have to be in one slot.
pub(crate) fn per_call(redis: &Redis) -> usize {
    if redis.protocol.has_slots() { 1 } else { BATCH }
}

pub(crate) async fn many(
    redis: &Redis,
    requests: &[&Request],
) -> Result<Vec<Result<Renewed, StoreError>>, StoreError> {
    let asked = now();
    let outcomes = match together(redis, requests).await {
        Ok(outcomes) => outcomes,
        // The server may object to a single key, or to keys of several slots.
        Err(error) if error.is_refusal() => Vec::new(),
        Err(error) => return Err(error),
    };
    let mut answers = Vec::with_capacity(requests.len());
    for (nth, request) in requests.iter().enumerate() {
        let answered = |renewed| {
            redis.reporter.renewed(request.id, renewed, asked);
            Ok(renewed)
        };
        answers.push(match outcomes.get(nth) {
            Some(b'1') => answered(Renewed::Yes),
            Some(b'0') => answered(Renewed::Gone),
            _ => renew(redis, request).await,
        });
    }
    Ok(answers)
}

/// Returns a character for each request, as `renew_many.lua` does. Returns none if the store cannot
/// renew in batches.
async fn together(redis: &Redis, requests: &[&Request]) -> Result<Vec<u8>, StoreError> {
    if requests.is_empty() || per_call(redis) == 1 {
        return Ok(Vec::new());
    }
    let names = requests.iter().flat_map(|request| request.names.iter().cloned());
    let names: Vec<_> = names.collect();
    let slot = || redis.keys().slot(&names[0]);
    let answer = redis.topology.run(slot, |_| {
        let mut call =
            Call::of_holders(&redis.protocol, &redis.protocol.scripts.renew_many, &names);
        let mut terms = None;
        for Request { id, ttl, names, .. } in requests {
            if terms.replace((ttl, names.len())) != terms {
                call.arg(format!("{} {}", millis(*ttl), names.len()));
            }
            call.arg(&id.digits()[..]);
        }
        call
    });
    Ok(answer.await?.value)
}
