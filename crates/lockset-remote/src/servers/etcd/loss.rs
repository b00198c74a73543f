//! Detects that a user has deleted a request's key, or ended the key's session. Without this
//! module, a holder would learn of the loss only at its next renewal. By then, another request may
//! have held the lock for a while. Also, a waiter whose key is gone would still be granted the
//! lock.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use etcd_client::{GetOptions, WatchFilterType, WatchOptions, WatchStream};
use tokio::time::{Instant, sleep, timeout_at};

use super::connection::{Flag, Link, Session};
use super::error::{failed, is_about_connection};
use super::requests::Inner;
use crate::clock::now;
use crate::store::StoreError;

/// The watch on a key starts when the key's age is between `PAUSE` and twice `PAUSE`. Most requests
/// have ended by then, and so cost no extra message.
const PAUSE: Duration = Duration::from_millis(500);

/// Watches a session's keys, and sets a key's `gone` flag when the key is deleted. Returns when no
/// request has a key in the session any more.
pub(super) async fn notice(store: &Inner, session: &Arc<Session>) {
    while store.requests.next_due(session, now()).is_some() {
        let keys = store.requests.keys(session);
        sleep(PAUSE).await;
        if keys.iter().all(|(_, gone)| gone.is_set()) {
            continue;
        }
        let Ok(link) = store.cluster.link().await else { continue };
        let watched = tokio::select! {
            () = link.broken.wait() => Ok(()),
            watched = watch(store, session, &link, keys) => watched,
        };
        if watched.is_err_and(|error| is_about_connection(&error)) {
            link.broken.set();
        }
    }
}

/// Watches `keys`, and any keys that the session gets later, until no key is left. One stream
/// serves all keys, because each stream costs the server memory.
async fn watch(
    store: &Inner,
    session: &Arc<Session>,
    link: &Link,
    mut keys: Vec<(String, Arc<Flag>)>,
) -> Result<(), StoreError> {
    let mut stream: Option<WatchStream> = None;
    let mut watched: HashMap<Vec<u8>, Arc<Flag>> = HashMap::new();
    loop {
        for (key, gone) in keys {
            if !gone.is_set() && !watched.contains_key(key.as_bytes()) {
                if add(link, &mut stream, &key).await?.is_some() {
                    watched.insert(key.into_bytes(), gone);
                } else {
                    gone.set();
                }
            }
        }
        // Dropping the stream ends its watches.
        let Some(stream) = stream.as_mut().filter(|_| !watched.is_empty()) else { return Ok(()) };
        keys = store.requests.keys(session);
        let next = Instant::now() + PAUSE;
        while let Ok(message) = timeout_at(next, stream.message()).await {
            let message = message.map_err(failed)?;
            let message =
                message.ok_or_else(|| StoreError::interrupted("etcd has ended the stream"))?;
            // The server also sends a message when this client has cancelled a watch. Such a
            // cancellation is not an error. All other cancellations state a reason.
            if message.compact_revision() > 0 || !message.cancel_reason().is_empty() {
                return Err(StoreError::refused(message.cancel_reason()));
            }
            for event in message.events() {
                if let Some(gone) = event.kv().and_then(|kv| watched.remove(kv.key())) {
                    gone.set();
                }
            }
            if watched.is_empty() {
                return Ok(());
            }
            if !message.events().is_empty() {
                stream.cancel(message.watch_id()).await.map_err(failed)?;
            }
        }
    }
}

/// Adds a watch for the deletion of a key. Returns `None` if the key does not exist.
async fn add(
    link: &Link,
    stream: &mut Option<WatchStream>,
    key: &str,
) -> Result<Option<()>, StoreError> {
    let keys_only = GetOptions::new().with_keys_only();
    let read = link.client.kv_client().get(key, Some(keys_only)).await.map_err(failed)?;
    if read.kvs().is_empty() {
        return Ok(None);
    }
    let next = read.header().map_or(0, |header| header.revision() + 1);
    let deletion = WatchOptions::new().with_filters([WatchFilterType::NoPut]);
    let deletion = Some(deletion.with_start_revision(next));
    match stream {
        Some(stream) => stream.watch(key, deletion).await.map_err(failed)?,
        None => {
            let opened = link.client.watch_client().watch(key, deletion).await;
            *stream = Some(opened.map_err(failed)?);
        }
    }
    Ok(Some(()))
}
