//! Finds the master by asking sentinels. Sentinels are Redis processes that watch the master, and
//! promote a replica if the master fails.

use std::collections::HashMap;
use std::time::Duration;

use redis::{AsyncConnectionConfig, Client, ConnectionInfo};
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::config;
use super::error::not_connected_to_sentinel;
use crate::store::StoreError;

/// How long a sentinel may take to answer. All sentinels are asked at the same time. As soon as
/// more than half of them have given the same address, the client stops waiting for the others.
const PATIENCE: Duration = Duration::from_millis(500);

/// Sentinels that watch over the same master.
#[derive(Clone)]
pub(super) struct Sentinels {
    pub(super) sentinels: Vec<ConnectionInfo>,
    /// The master's connection settings. In place of the host, the settings contain the name by
    /// which the sentinels know the master.
    pub(super) master: ConnectionInfo,
}

/// A sentinel's answer: the master's host and port, or `None` if the sentinel knows no master of
/// that name.
type Place = Option<(String, u16)>;

impl Sentinels {
    /// Returns the master's connection settings. If the sentinels disagree, the client uses the
    /// address that most of them give, because a sentinel that was cut off from the others may
    /// still name the previous master.
    pub(super) async fn master(&self) -> Result<ConnectionInfo, StoreError> {
        let name = config::host(&self.master).to_owned();
        let mut asked = JoinSet::new();
        for sentinel in &self.sentinels {
            asked.spawn(place(sentinel.clone(), name.clone()));
        }
        let (mut named, mut knows_none, mut failure) = (HashMap::new(), false, None);
        while let Some(answer) = asked.join_next().await {
            match answer.map_err(StoreError::unreachable).and_then(|answer| answer) {
                Ok(Some(place)) => {
                    let votes: &mut usize = named.entry(place.clone()).or_default();
                    *votes += 1;
                    if *votes * 2 > self.sentinels.len() {
                        return Ok(self.at(&place));
                    }
                }
                Ok(None) => knows_none = true,
                Err(error) => failure = Some(error),
            }
        }
        if let Some((place, _)) = named.into_iter().max_by_key(|(_, votes)| *votes) {
            return Ok(self.at(&place));
        }
        match failure {
            Some(failure) if !knows_none => Err(failure),
            _ => Err(StoreError::refused(format!("no sentinel reports a master named {name:?}"))),
        }
    }

    fn at(&self, (host, port): &(String, u16)) -> ConnectionInfo {
        config::at(&self.master, host, *port)
    }
}

/// Asks one sentinel for the master's address.
async fn place(sentinel: ConnectionInfo, name: String) -> Result<Place, StoreError> {
    let client = Client::open(sentinel).map_err(StoreError::refused)?;
    let asked = async {
        // The connection has no timeout of its own, because the timeout below limits the whole
        // exchange.
        let config = AsyncConnectionConfig::new().set_response_timeout(None);
        let mut connection = client.get_multiplexed_async_connection_with_config(&config).await?;
        let mut question = redis::cmd("SENTINEL");
        question.arg("get-master-addr-by-name").arg(name);
        question.query_async(&mut connection).await
    };
    let answer = timeout(PATIENCE, asked).await.map_err(StoreError::unreachable)?;
    answer.map_err(not_connected_to_sentinel)
}
