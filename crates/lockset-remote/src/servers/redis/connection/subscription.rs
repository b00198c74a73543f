//! A connection's subscription to its own channel, and to the channel of all connections.
//!
//! Recent versions of Redis refuse `SUBSCRIBE` while their memory is full. Holders still have to
//! renew and release their leases then. So the connection works without the subscription, and asks
//! for it again until the server accepts it.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use redis::RedisResult;
use redis::aio::MultiplexedConnection;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::servers::redis::error::{is_not_now, not_subscribed};
use crate::servers::redis::protocol::keys::Keys;
use crate::store::StoreError;

/// The pause before a refused subscription is requested again.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

pub(super) struct Subscription {
    /// Set once the server has confirmed the subscription.
    channel: Arc<OnceLock<Arc<str>>>,
    /// The empty text, which stands for no channel.
    none: Arc<str>,
    /// Dropping this ends the retries, which would otherwise keep the connection open.
    _retries: JoinSet<()>,
}

impl Subscription {
    /// Subscribes to `channel`. If the server refuses for now, keeps asking in the background.
    pub(super) async fn start(
        client: MultiplexedConnection,
        channel: &Arc<str>,
        keys: &Keys,
    ) -> Result<Self, StoreError> {
        let confirmed = Arc::new(OnceLock::new());
        let mut retries = JoinSet::new();
        let common = keys.common_channel();
        match subscribe(&client, channel, &common).await {
            Ok(()) => drop(confirmed.set(Arc::clone(channel))),
            Err(error) if is_not_now(&error) => {
                retries.spawn(retry(client, Arc::clone(channel), common, Arc::clone(&confirmed)));
            }
            Err(error) => return Err(not_subscribed(error, keys)),
        }
        Ok(Self { channel: confirmed, none: Arc::default(), _retries: retries })
    }

    /// Returns the channel on which the server can push a grant, or an empty text if there is none
    /// yet. A waiter without a channel polls.
    pub(super) fn channel(&self) -> &Arc<str> {
        self.channel.get().unwrap_or(&self.none)
    }
}

/// Subscribes to both channels in one round trip.
async fn subscribe(client: &MultiplexedConnection, own: &str, common: &str) -> RedisResult<()> {
    let [mut first, mut second] = [client.clone(), client.clone()];
    tokio::try_join!(first.subscribe(own), second.subscribe(common)).map(drop)
}

async fn retry(
    client: MultiplexedConnection,
    channel: Arc<str>,
    common: String,
    confirmed: Arc<OnceLock<Arc<str>>>,
) {
    loop {
        sleep(RETRY_PAUSE).await;
        match subscribe(&client, &channel, &common).await {
            Ok(()) => return drop(confirmed.set(channel)),
            Err(error) if is_not_now(&error) => {}
            // The connection has broken, or the user has lost the permission.
            Err(_) => return,
        }
    }
}
