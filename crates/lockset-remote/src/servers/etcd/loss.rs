//! Detects that a user has deleted a request's key, or ended the key's session. Without this
//! module, a holder would learn of the loss only at its next renewal. By then, another request may
//! have held the lock for a while. Also, a waiter whose key is gone would still be granted the
//! lock.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::sleep;

use super::connection::Link;
use super::error::is_about_connection;
use super::requests::{Inner, OwnKey};
use super::session::Session;
use super::watch::until_deleted;
use crate::clock::now;

/// The watch on a key starts when the key's age is between `PAUSE` and twice `PAUSE`. Most requests
/// have ended by then, and so cost no extra message.
const PAUSE: Duration = Duration::from_millis(500);

/// Watches a session's keys, and sets a key's `gone` flag when the key is deleted. Returns when no
/// request has a key in the session any more.
pub(super) async fn notice(store: &Inner, session: &Arc<Session>) {
    let mut watches = JoinSet::new();
    // The revisions at which the watched keys were created.
    let mut watched = HashSet::new();
    while store.requests.next_due(session, now()).is_some() {
        let mut keys = store.requests.keys(session);
        sleep(PAUSE).await;
        while let Some(Ok(ended)) = watches.try_join_next() {
            watched.remove(&ended);
        }
        keys.retain(|own| !own.gone.is_set() && !watched.contains(&own.created));
        if keys.is_empty() {
            continue;
        }
        let Ok(link) = store.cluster.link().await else { continue };
        for own in keys {
            watched.insert(own.created);
            watches.spawn(watch(Arc::clone(&link), own));
        }
    }
}

/// Watches a key until it is gone or the watch fails. Returns the revision of the key.
async fn watch(link: Arc<Link>, own: OwnKey) -> i64 {
    tokio::select! {
        () = own.gone.wait() => {}
        () = link.broken.wait() => {}
        deleted = until_deleted(&link, own.key.as_bytes(), own.created) => match deleted {
            Ok(()) => own.gone.set(),
            Err(error) if is_about_connection(&error) => link.broken.set(),
            Err(_) => {}
        },
    }
    own.created
}
