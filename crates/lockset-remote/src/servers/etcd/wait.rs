//! Waits in the queue until it is the request's turn.
//!
//! A waiter uses an etcd watch, which reports only what happens after the watch has started. etcd
//! could also report earlier events, but it looks for those only ten times a second, which would
//! delay the waiter. So while the watch starts, the waiter reads the queue again. If the data has
//! changed between that read and the start of the watch, the waiter reads the queue once more.
//!
//! A waiter for an exclusive lock watches the keys of the two requests directly ahead of it in the
//! queue. When the older key is deleted, the waiter reads the queue again, usually while the newer
//! request holds the lock. So when the newer key is deleted too, the waiter knows without another
//! read that it is first. A waiter for a shared lock or for permits watches all keys of the queue.
//! So it learns of every deletion, and needs no further reads.

use std::sync::Arc;

use etcd_client::{
    EventType, GetOptions, WatchFilterType, WatchOptions, WatchResponse, WatchStream,
};

use super::acquire::{self, read_queue};
use super::connection::Link;
use super::error::failed;
use super::requests::{Inner, queue_prefix};
use crate::clock::now;
use crate::store::{Grant, Pauses, Renewed, StoreError, Wake};
use crate::{Mode, Request};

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
        let mut watch = Watch { link: &link, request, revision, queue };
        tokio::select! {
            biased;
            () = link.broken.wait() => Ok(News::Over),
            news = watch.run() => news.inspect_err(|_| link.broken.set()),
        }
    };
    let news = tokio::select! {
        biased;
        () = claim.session.lost.wait() => return Ok(Wake::Retry),
        () = claim.gone.wait() => return Ok(Wake::Retry),
        news = watching => news,
    };
    drop(waiting);
    match news {
        Ok(News::ItsTurn) => {}
        Ok(News::Over) => return Ok(Wake::Retry),
        Err(error) if error.is_refusal() => return Err(error),
        // The next attempt uses another server, or returns the error.
        Err(_) => return Ok(Wake::Retry),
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

/// What ends a wait.
#[derive(Clone, Copy, PartialEq, Eq)]
enum News {
    ItsTurn,
    /// The request has lost its place, or the watch cannot report anything more.
    Over,
}

/// What a message of the watch means for the waiter.
enum Event {
    Nothing,
    /// The queue has to be read again.
    Change,
    News(News),
}

/// A waiter that watches the queue on one connection.
struct Watch<'a> {
    link: &'a Arc<Link>,
    request: &'a Request,
    /// The revision at which the request's own key was created.
    revision: i64,
    queue: Queue,
}

impl Watch<'_> {
    async fn run(&mut self) -> Result<News, StoreError> {
        let first = match self.queue.watched() {
            Watched::Keys(predecessor, _) => predecessor.to_owned(),
            Watched::All => String::new(),
        };
        let (key, options) = self.options(&first);
        let mut client = self.link.client.watch_client();
        let opening = async { client.watch(key, Some(options)).await.map_err(failed) };
        let (mut stream, read) = tokio::try_join!(opening, self.read())?;
        let mut asked = vec![first];
        let mut news = self.seen(read);
        loop {
            if let Some(news) = news {
                return Ok(news);
            }
            self.add_missing_watches(&mut stream, &mut asked).await?;
            let Some(message) = stream.message().await.map_err(failed)? else {
                return Ok(News::Over);
            };
            news = match self.receive(&message)? {
                Event::Nothing => None,
                Event::News(news) => Some(news),
                Event::Change => {
                    let read = self.read().await?;
                    self.seen(read)
                }
            };
        }
    }

    async fn add_missing_watches(
        &mut self,
        stream: &mut WatchStream,
        asked: &mut Vec<String>,
    ) -> Result<(), StoreError> {
        let Watched::Keys(predecessor, before) = self.queue.watched() else { return Ok(()) };
        let matter = [Some(predecessor), before].into_iter().flatten();
        let missing: Vec<_> = matter
            .filter(|key| !asked.iter().any(|asked| asked == key))
            .map(str::to_owned)
            .collect();
        for key in missing {
            let (watched, options) = self.options(&key);
            stream.watch(watched, Some(options)).await.map_err(failed)?;
            asked.push(key);
        }
        Ok(())
    }

    /// Returns the key and the options for a watch that reports the deletion of `key`. If `key` is
    /// empty, the watch reports every deletion in the queue.
    fn options(&self, key: &str) -> (String, WatchOptions) {
        let options = WatchOptions::new().with_filters([WatchFilterType::NoPut]);
        if key.is_empty() {
            (queue_prefix(&self.request.names[0]), options.with_prefix())
        } else {
            (key.to_owned(), options)
        }
    }

    fn receive(&mut self, message: &WatchResponse) -> Result<Event, StoreError> {
        if message.canceled() {
            // The server cancels a watch if it has already deleted (compacted) the history that the
            // watch still has to report. It also cancels a watch if the login has expired, but
            // reports only that access is denied. So a cancelled watch does not count as a refusal.
            // If the user really lacks a permission, the server refuses the next attempt.
            return match message.compact_revision() {
                0 => Err(StoreError::interrupted(message.cancel_reason())),
                _ => Ok(Event::News(News::Over)),
            };
        }
        if message.created() {
            // The watch does not report changes that happened after the last read but before the
            // watch started.
            let from = message.header().map_or(i64::MAX, |header| header.revision());
            return Ok(if self.queue.seen < from { Event::Change } else { Event::Nothing });
        }
        let mut has_changed = false;
        for event in message.events() {
            if let (EventType::Delete, Some(kv)) = (event.event_type(), event.kv()) {
                has_changed |= self.queue.remove(kv.key());
            }
        }
        Ok(match (has_changed, self.queue.watched()) {
            _ if self.queue.is_its_turn() => Event::News(News::ItsTurn),
            (true, Watched::Keys(..)) => Event::Change,
            _ => Event::Nothing,
        })
    }

    /// Reads the queue up to the waiter's own request. Returns `None` if that request is gone.
    async fn read(&self) -> Result<Option<Queue>, StoreError> {
        let prefix = queue_prefix(&self.request.names[0]);
        let up_to_own = GetOptions::new().with_prefix().with_keys_only();
        let up_to_own = up_to_own.with_max_create_revision(self.revision);
        let mut client = self.link.client.kv_client();
        let read = client.get(prefix, Some(up_to_own)).await.map_err(failed)?;
        let seen = read.header().map_or(0, |header| header.revision());
        let (own, queue) = read_queue(self.request, &read, seen)?;
        Ok((own == Some(self.revision)).then_some(queue))
    }

    /// Updates the queue after a read. Returns the news if the update ends the wait.
    fn seen(&mut self, read: Option<Queue>) -> Option<News> {
        let Some(now) = read else { return Some(News::Over) };
        self.queue.keep_only(&now);
        self.queue.is_its_turn().then_some(News::ItsTurn)
    }
}

/// The requests that are ahead of a waiter in a lock's queue, as the waiter last saw them.
///
/// The queue is ordered by the creation of the keys. New keys are always last, so the number of
/// requests ahead of a waiter can only fall. An outdated list may contain requests that are gone,
/// but it contains every request that is still ahead. So if the listed requests leave room for the
/// waiter's own request, the waiter holds the lock.
#[derive(Clone, Debug)]
pub(super) struct Queue {
    mode: Mode,
    /// Oldest first.
    earlier: Vec<Earlier>,
    /// The store's revision at which the earlier requests were read.
    pub(super) seen: i64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Earlier {
    pub(super) key: String,
    pub(super) mode: Mode,
}

/// The keys whose deletion a waiter has to notice.
#[derive(Debug, PartialEq, Eq)]
enum Watched<'a> {
    /// The predecessor, and the request before that, if there is one.
    Keys(&'a str, Option<&'a str>),
    /// All keys, because the end of any earlier request may leave room.
    All,
}

impl Queue {
    /// Creates the list for a waiter whose request has this `mode`. `earlier` contains the requests
    /// that were ahead of the waiter at the revision `seen`.
    pub(super) fn new(mode: Mode, earlier: Vec<Earlier>, seen: i64) -> Self {
        Self { mode, earlier, seen }
    }

    /// Whether the request holds the lock: there is room for it, and for each request before it.
    ///
    /// So the holders are always the first requests in the queue. The users of a semaphore may
    /// request different limits. If only this request were checked, it could overtake an earlier
    /// one with a lower limit.
    pub(super) fn is_its_turn(&self) -> bool {
        let mut taken = 0_u64;
        self.earlier.iter().map(|earlier| earlier.mode).chain([self.mode]).all(|mode| {
            taken += u64::from(mode.weight());
            taken <= u64::from(mode.limit())
        })
    }

    /// Removes the request with this key. Returns whether it was in the list.
    fn remove(&mut self, key: &[u8]) -> bool {
        let before = self.earlier.len();
        self.earlier.retain(|earlier| earlier.key.as_bytes() != key);
        self.earlier.len() < before
    }

    /// Keeps only the requests that are also in `there`, another read of the queue.
    ///
    /// A request that is missing in either list is gone.
    fn keep_only(&mut self, there: &Self) {
        self.earlier.retain(|earlier| there.earlier.contains(earlier));
        self.seen = self.seen.max(there.seen);
    }

    fn watched(&self) -> Watched<'_> {
        let key = |nth: usize| {
            let index = self.earlier.len().checked_sub(nth)?;
            self.earlier.get(index).map(|earlier| earlier.key.as_str())
        };
        match (self.mode, key(1)) {
            (Mode::Exclusive, Some(predecessor)) => Watched::Keys(predecessor, key(2)),
            _ => Watched::All,
        }
    }
}
