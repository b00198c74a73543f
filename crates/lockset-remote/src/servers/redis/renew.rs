//! Renews many leases with one script.

use super::Redis;
use super::acquire::{self, Call, SendMode, millis};
use super::config::Servers;
use crate::Request;
use crate::store::{Renewed, StoreError};

/// So many renewals keep the server busy for about a millisecond.
const BATCH: usize = 128;

/// Returns how many leases one call may renew. The keys of a call have to be in one slot, and plain
/// keys have no script for batches.
pub(super) fn per_call(redis: &Redis) -> usize {
    let keys = redis.keys();
    let is_cluster = matches!(redis.config.servers, Servers::Cluster(_));
    let has_slots = is_cluster || redis.recent.has_slots();
    if keys.are_plain || has_slots { 1 } else { BATCH }
}

pub(super) async fn many(
    redis: &Redis,
    requests: &[&Request],
) -> Result<Vec<Result<Renewed, StoreError>>, StoreError> {
    let outcomes = match together(redis, requests).await {
        Ok(outcomes) => outcomes,
        // The server may object to a single key, or to keys of several slots.
        Err(error) if error.is_refusal() => Vec::new(),
        Err(error) => return Err(error),
    };
    let mut answers = Vec::with_capacity(requests.len());
    for (nth, request) in requests.iter().enumerate() {
        answers.push(match outcomes.get(nth) {
            Some(b'1') => Ok(Renewed::Yes),
            Some(b'0') => Ok(Renewed::Gone),
            _ => acquire::renew(redis, request).await,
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
    let answer = redis.connections.run(slot, SendMode::Plain, |_| {
        let mut call = Call::of_holders(redis, &redis.scripts.renew_many, &names);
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
