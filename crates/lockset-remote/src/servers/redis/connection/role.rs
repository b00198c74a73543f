//! Whether a server is a master, and how many replicas it has.

use std::collections::HashMap;
use std::time::Instant;

use redis::aio::ConnectionLike;
use redis::{RedisResult, ServerErrorKind, Value, from_redis_value_ref};

use crate::clock::now;
use crate::servers::redis::error::not_connected;
use crate::store::StoreError;

/// What a server has said about its replication.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Role {
    pub(crate) is_master: bool,
    /// How many replicas are connected.
    pub(crate) replicas: u32,
    /// A point in time before the server answered.
    pub(crate) asked: Instant,
}

impl Role {
    /// Returns `None` if the user may not call `INFO`.
    pub(crate) async fn ask(client: impl ConnectionLike) -> Result<Option<Self>, StoreError> {
        let asked = now();
        Ok(Info::ask(client, "replication").await?.map(|info| Self {
            is_master: info.get("role") != Some("slave"),
            replicas: info.get("connected_slaves").and_then(|n| n.parse().ok()).unwrap_or(0),
            asked,
        }))
    }
}

/// A section of the answer to `INFO`.
pub(crate) struct Info(String);

impl Info {
    /// Returns `None` if the user may not call `INFO`.
    pub(crate) async fn ask(
        mut client: impl ConnectionLike,
        section: &str,
    ) -> Result<Option<Self>, StoreError> {
        let info = redis::cmd("INFO").arg(section).query_async(&mut client).await;
        match info.map_err(not_connected) {
            Err(error) if error.is_refusal() => Ok(None),
            info => info.map(Self).map(Some),
        }
    }

    pub(crate) fn get(&self, field: &str) -> Option<&str> {
        self.0.lines().find_map(|line| line.strip_prefix(field)?.strip_prefix(':'))
    }
}

/// Runs a script's `exchange`, and rejects the answer of a replica.
///
/// This is for a user who may not call `INFO`, so that the script cannot check the role itself.
/// `HELLO` needs no permission, and shares the script's round trip.
pub(crate) async fn on_master<T>(
    mut client: impl ConnectionLike,
    exchange: impl Future<Output = RedisResult<T>>,
) -> RedisResult<T> {
    let hello = redis::cmd("HELLO");
    let hello = hello.query_async::<HashMap<String, Value>>(&mut client);
    let (hello, answer) = tokio::join!(hello, exchange);
    let role = hello.ok().and_then(|it| from_redis_value_ref::<String>(it.get("role")?).ok());
    if answer.is_ok() && role.as_deref() == Some("replica") {
        let why = "the server is a replica, and locks need its master".to_owned();
        return Err((ServerErrorKind::ReadOnly.into(), "not a master", why).into());
    }
    answer
}
