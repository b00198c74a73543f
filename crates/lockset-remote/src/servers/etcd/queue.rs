//! What a request knows of the requests that are ahead of it in a lock's queue.
//!
//! A request reads only the nearest of them, as many as it usually needs to see that it is blocked.
//! So the answers are equally short in a short and in a long queue.
//!
//! Another program's key in the queue counts as an exclusive request.

use super::connection::Link;
use super::keys::{Keys, parse_key};
use super::messages::{KeyValue, Range, RangeResponse};
use crate::request::{Mode, Request};
use crate::servers::capacity::{Share, blocking, leave_room};
use crate::store::StoreError;

/// How many keys a reader reads at first. If none of them blocks it, it reads the rest.
const READERS_PAGE: usize = 16;

/// The requests that are ahead of a waiter, as the waiter last saw them.
///
/// The queue is ordered by the creation of the keys. New keys are always last, so the number of
/// requests ahead of a waiter can only fall. An outdated list may contain requests that are gone,
/// but from its oldest entry on, it contains every request that is still ahead. So if a complete
/// list leaves room for the waiter's own request, the waiter holds the lock.
#[derive(Clone, Debug)]
pub(super) struct Queue {
    pub(super) prefix: String,
    mode: Mode,
    /// Oldest first.
    earlier: Vec<Earlier>,
    /// Keys that were created before this revision may be missing. `None` if the list is complete.
    unknown_before: Option<i64>,
}

#[derive(Clone, Debug)]
pub(super) struct Earlier {
    pub(super) key: Vec<u8>,
    /// The revision at which the key was created.
    pub(super) created: i64,
    share: Share,
    /// Whether another program has created the key.
    is_foreign: bool,
}

impl Queue {
    /// Creates the list from the answer to the read [`nearest`]. `own` is the
    /// revision at which the request has joined the queue, if it has.
    pub(super) fn new(
        keys: Keys<'_>,
        request: &Request,
        own: Option<i64>,
        read: &RangeResponse,
    ) -> Self {
        let prefix = keys.queue(&request.names[0]);
        let mut queue =
            Self { prefix, mode: request.mode, earlier: Vec::new(), unknown_before: None };
        queue.replace_before(own.unwrap_or(i64::MAX), read);
        queue
    }

    /// Whether the request holds the lock.
    pub(super) fn is_its_turn(&self) -> bool {
        self.unknown_before.is_none() && !self.is_blocked()
    }

    fn is_blocked(&self) -> bool {
        !leave_room(self.earlier.iter().map(|earlier| earlier.share), self.mode.into())
    }

    /// Reads further until the list is complete, or shows that the request is blocked.
    pub(super) async fn settle(&mut self, link: &Link) -> Result<(), StoreError> {
        while let Some(before) = self.unknown_before.filter(|_| !self.is_blocked()) {
            let is_short = self.earlier.len() + 1 < page(self.mode);
            let range = if is_short { nearest(&self.prefix, self.mode) } else { all(&self.prefix) };
            self.read_before(link, before, range).await?;
        }
        Ok(())
    }

    /// Records that the key of the revision `created` is gone. If the request is still blocked,
    /// reads which of the keys before that key are left.
    pub(super) async fn deleted(&mut self, link: &Link, created: i64) -> Result<(), StoreError> {
        // Another program may have created several keys in one transaction, and so at one revision.
        let is_foreign = |earlier: &Earlier| earlier.is_foreign && earlier.created == created;
        let may_have_twin = self.earlier.iter().any(is_foreign);
        self.earlier.retain(|earlier| earlier.created != created);
        if may_have_twin || !self.is_its_turn() {
            let before = if may_have_twin { created + 1 } else { created };
            // A read may have passed the key, so do not skip the keys that are unknown since then.
            let before = before.max(self.unknown_before.unwrap_or(0));
            self.read_before(link, before, nearest(&self.prefix, self.mode)).await?;
        }
        self.settle(link).await
    }

    /// Reads all keys that were created before the revision `own`.
    pub(super) async fn complete(&mut self, link: &Link, own: i64) -> Result<(), StoreError> {
        self.read_before(link, own, all(&self.prefix)).await
    }

    /// Removes a key whose deletion a watch has reported, unless the key was created again later.
    pub(super) fn remove(&mut self, deleted: &KeyValue) {
        self.earlier.retain(|earlier| {
            earlier.key != deleted.key || earlier.created >= deleted.mod_revision
        });
    }

    /// Returns the requests that together block this request, and the request just before them.
    pub(super) fn watched(&self) -> Vec<&Earlier> {
        let shares: Vec<_> = self.earlier.iter().map(|earlier| earlier.share).collect();
        let blocking = blocking(&shares, self.mode.into());
        let before = blocking.first().and_then(|first| first.checked_sub(1));
        before.into_iter().chain(blocking).map(|index| &self.earlier[index]).collect()
    }

    async fn read_before(
        &mut self,
        link: &Link,
        before: i64,
        range: Range,
    ) -> Result<(), StoreError> {
        let read = link.client.range(range.created_before(before)).await?;
        self.replace_before(before, &read);
        Ok(())
    }

    /// Replaces the entries that are older than the revision `before` with those of a read.
    fn replace_before(&mut self, before: i64, read: &RangeResponse) {
        let older = read.kvs.iter().rev().filter(|kv| kv.create_revision < before);
        let mut earlier: Vec<_> = older.map(|kv| self.entry(kv)).collect();
        let oldest = earlier.first().map_or(before, |oldest| oldest.created);
        self.unknown_before = read.more.then_some(oldest);
        earlier.extend(self.earlier.drain(..).filter(|nearer| nearer.created >= before));
        self.earlier = earlier;
    }

    fn entry(&self, kv: &KeyValue) -> Earlier {
        let mode = parse_key(&kv.key, &self.prefix).map(|(_, mode)| mode);
        Earlier {
            key: kv.key.clone(),
            created: kv.create_revision,
            share: mode.unwrap_or(Mode::Exclusive).into(),
            is_foreign: mode.is_none(),
        }
    }
}

/// Returns the read of the newest keys of a queue, newest first.
pub(super) fn nearest(queue: &str, mode: Mode) -> Range {
    all(queue).limit(page(mode))
}

fn all(queue: &str) -> Range {
    Range::prefix(queue).keys_only().newest_first()
}

/// Returns how many keys a request reads at once: its own key, the keys that block it, and one more.
fn page(mode: Mode) -> usize {
    match mode {
        Mode::Exclusive => 3,
        Mode::Shared => READERS_PAGE,
        Mode::Permits { of, .. } => of as usize + 2,
    }
}
