//! The store's operations. Each is a script, which the server runs as one atomic step.

pub(super) mod acquire;
mod group_poller;
mod handoff;
pub(super) mod list;
pub(super) mod member;
pub(super) mod renew;
pub(super) mod reporter;
pub(super) mod slots;
pub(super) mod status;
pub(super) mod unacked;
pub(super) mod wait;

use std::sync::Arc;

use lockset_api::Name;
use redis::FromRedisValue;

use super::Redis;
use super::connection::Answer;
use super::error::is_cross_slot;
use super::protocol::Protocol;
use super::protocol::call::Call;
use super::topology::Topology;
use crate::store::StoreError;

/// Runs a call that was made by [`Call::new`], with the list of recent locks that suits the server.
async fn run<'s, T: FromRedisValue + Send>(
    redis: &Redis,
    names: &[Name],
    call: impl Fn(&Arc<str>) -> Call<'s> + Send + Sync,
) -> Result<Answer<T>, StoreError> {
    run_on(&redis.topology, &redis.protocol, names, call).await
}

/// Like [`run`], for a task that has only these parts of the store.
async fn run_on<'s, T: FromRedisValue + Send>(
    topology: &Topology,
    protocol: &Protocol,
    names: &[Name],
    call: impl Fn(&Arc<str>) -> Call<'s> + Send + Sync,
) -> Result<Answer<T>, StoreError> {
    if protocol.is_cluster {
        protocol.recent.use_slots(&protocol.keys);
    }
    let slot = || protocol.keys.slot(&names[0]);
    match topology.run(slot, &call).await {
        // Some servers have one address, and still divide their keys into slots.
        Err(error) if is_cross_slot(&error) => {}
        answer => return answer,
    }
    protocol.recent.use_slots(&protocol.keys);
    Box::pin(topology.run(slot, &call)).await
}
