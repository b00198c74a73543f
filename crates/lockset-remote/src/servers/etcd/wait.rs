//! Waits in the queue until it is the request's turn.
//!
//! A waiter watches a small set of keys that together block it: as long as all of them exist, it
//! cannot get the lock. So it misses no release. For a writer or a reader, that set is one key.
//!
//! The waiter also watches the key just before the set. When that key is deleted, the waiter reads
//! the queue again, usually while its predecessor holds the lock. So when the predecessor's key is
//! deleted too, the waiter knows without another read that it is first.

use std::collections::HashMap;
use std::sync::Arc;

use tokio::task::{AbortHandle, JoinSet};

use super::acquire;
use super::connection::Link;
use super::error::is_about_connection;
use super::messages::WatchRequest;
use super::queue::{Earlier, Queue};
use super::requests::Inner;
use super::watch::{Watch, until_deleted};
use crate::clock::now;
use crate::request::Request;
use crate::store::{Grant, Pauses, Renewed, StoreError, Wake};

/// The most keys that a waiter watches one by one. A waiter for a semaphore with more holders
/// watches the whole queue instead, which takes one watch, but reports every release.
const MOST_WATCHED: usize = 33;

/// Waits until the request holds the lock, or has to attempt again.
pub(super) async fn wait(
    store: &Arc<Inner>,
    request: &Request,
    round: u32,
) -> Result<Wake, StoreError> {
    let Some((claim, queue, revision, waiting)) = store.requests.wait(request.id) else {
        return Pauses::COMMON.wait(round, request.ttl).await;
    };
    let watching = async {
        let link = store.cluster.link().await?;
        let turn = tokio::select! {
            biased;
            () = link.broken.wait() => Err(StoreError::interrupted("the connection broke")),
            turn = until_turn(&link, revision, queue) => turn,
        };
        if turn.as_ref().is_err_and(is_about_connection) {
            link.broken.set();
        }
        turn
    };
    let turn = tokio::select! {
        biased;
        () = claim.session.lost.wait() => return Ok(Wake::Retry),
        () = claim.gone.wait() => return Ok(Wake::Retry),
        turn = watching => turn,
    };
    drop(waiting);
    match turn {
        Ok(()) => {}
        Err(error) if error.is_refusal() => return Err(error),
        // The next attempt uses another server, or returns the error.
        Err(_) => return Pauses::COMMON.wait(round, request.ttl).await,
    }
    // The request's key belongs to a session. From `since` on, the server keeps the key and the
    // session for at least a TTL, unless a user deletes the key.
    let since = claim.session.proven();
    let since = if since + request.ttl / 2 > now() {
        since
    } else {
        // At least half of the TTL has passed, because keep-alives were late: for example, this
        // process was stopped. So renew the lease first.
        let asked = now();
        match acquire::renew(store, request).await? {
            Renewed::Yes => asked,
            Renewed::Gone => return Ok(Wake::Retry),
        }
    };
    store.requests.renewed(request.id, since + request.ttl);
    Ok(Wake::Granted(Grant::new(acquire::fence(revision), since)))
}

/// Waits until the requests in `queue` leave room for the request, whose key has the revision `own`.
async fn until_turn(link: &Arc<Link>, own: i64, mut queue: Queue) -> Result<(), StoreError> {
    let mut deletions = Deletions::default();
    while !queue.is_its_turn() {
        let watched = queue.watched();
        if watched.len() > MOST_WATCHED {
            drop(deletions);
            return watch_all(link, own, queue).await;
        }
        deletions.watch(link, &watched);
        queue.deleted(link, deletions.next().await?).await?;
    }
    Ok(())
}

/// Like [`until_turn`], with one watch for all keys of the queue.
async fn watch_all(link: &Link, own: i64, mut queue: Queue) -> Result<(), StoreError> {
    let mut watch =
        Watch::start(link, WatchRequest::deletions_with_prefix(queue.prefix.as_bytes()));
    watch.started().await?;
    queue.complete(link, own).await?;
    while !queue.is_its_turn() {
        for deleted in watch.deletions().await? {
            queue.remove(&deleted);
        }
    }
    Ok(())
}

/// A waiter's watches on single keys. A key is known by the revision at which it was created.
#[derive(Default)]
struct Deletions {
    tasks: JoinSet<Result<i64, StoreError>>,
    watched: HashMap<i64, AbortHandle>,
}

impl Deletions {
    /// Watches these keys, and no others.
    fn watch(&mut self, link: &Arc<Link>, keys: &[&Earlier]) {
        let is_wanted = |created: i64| keys.iter().any(|earlier| earlier.created == created);
        for (_, task) in self.watched.extract_if(|created, _| !is_wanted(*created)) {
            task.abort();
        }
        for earlier in keys {
            self.watched.entry(earlier.created).or_insert_with(|| {
                let link = Arc::clone(link);
                let Earlier { key, created, .. } = (*earlier).clone();
                self.tasks.spawn(async move {
                    until_deleted(&link, &key, created).await?;
                    Ok(created)
                })
            });
        }
    }

    /// Waits for the deletion of a key, and returns that key's revision.
    async fn next(&mut self) -> Result<i64, StoreError> {
        loop {
            match self.tasks.join_next().await {
                Some(Ok(deleted)) => {
                    // Another key may have the same revision, and needs a new watch.
                    return deleted.inspect(|created| drop(self.watched.remove(created)));
                }
                Some(Err(ended)) if ended.is_cancelled() => {}
                _ => return Err(StoreError::interrupted("a watch has ended without a report")),
            }
        }
    }
}
