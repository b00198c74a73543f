//! Lists the holders and waiters of a lock by reading the keys in its queue. Also revokes leases.

use std::collections::{HashMap, HashSet};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use lockset_api::Name;
use tokio::task::JoinSet;

use super::acquire::fence;
use super::connection::Link;
use super::keys::parse_key;
use super::messages::{Compare, Delete, KeyValue, Range, Txn};
use super::requests::Inner;
use crate::request::{Mode, RequestId};
use crate::servers::capacity::Room;
use crate::servers::net::withdrawn;
use crate::store::{Party, Status, StoreError, Withdrawn};

pub(super) async fn inspect(store: &Inner, name: &Name) -> Result<Status, StoreError> {
    let queue = &store.keys().queue(name);
    let answer = store.cluster.run(|link| {
        Box::pin(async move {
            let mut kvs = link.client.large_range(Range::prefix(queue)).await?.kvs;
            let sessions = Sessions::of(&link, &kvs).await?;
            Ok(status(queue, &mut kvs, &sessions))
        })
    });
    Ok(answer.await?.value)
}

/// Deletes the key of a holder, whatever its mode.
pub(super) async fn revoke(
    store: &Inner,
    name: &Name,
    holder: RequestId,
) -> Result<Withdrawn, StoreError> {
    let queue = &store.keys().queue(name);
    let deleted = store.cluster.run(|link| {
        Box::pin(async move {
            if let Some(created) = holder.revision() {
                return delete_foreign(&link, queue, created).await;
            }
            let all = Delete::prefix(format!("{queue}{holder}/"));
            Ok(link.client.delete(all).await?.deleted > 0)
        })
    });
    let deleted = deleted.await?;
    withdrawn(deleted.value, deleted.repeated)
}

/// Returns the status of the lock whose queue has the keys `kvs`.
pub(super) fn status(queue: &str, kvs: &mut [KeyValue], sessions: &Sessions) -> Status {
    kvs.sort_by_key(|kv| kv.create_revision);
    let mut status = Status::default();
    let mut room = Room::default();
    let mut is_held = true;
    for kv in kvs {
        let (mode, party) = party(queue, kv, sessions.remaining(kv));
        is_held &= room.has_room_for(mode.into());
        if is_held {
            status.fence = Some(fence(kv.create_revision));
            status.holders.push(party);
        } else {
            status.waiters.push(party);
        }
    }
    status
}

/// The remaining time of some sessions, by their ids.
pub(super) struct Sessions(HashMap<i64, Duration>);

impl Sessions {
    /// Asks for the sessions of these keys, all at once.
    pub(super) async fn of(link: &Link, kvs: &[KeyValue]) -> Result<Self, StoreError> {
        let ids: HashSet<_> = kvs.iter().map(|kv| kv.lease).filter(|&id| id != 0).collect();
        let mut asked = JoinSet::new();
        for id in ids {
            let client = link.client.clone();
            asked.spawn(async move { (id, client.time_to_live(id).await) });
        }
        let mut remaining = HashMap::new();
        while let Some(answer) = asked.join_next().await {
            let (id, answer) = answer.map_err(StoreError::interrupted)?;
            // The TTL is negative if the session has ended since the keys were read.
            let seconds = u64::try_from(answer?.ttl).unwrap_or(0);
            remaining.insert(id, Duration::from_secs(seconds));
        }
        Ok(Self(remaining))
    }

    /// Another program's key may have no session, and then never expires.
    fn remaining(&self, kv: &KeyValue) -> Duration {
        self.0.get(&kv.lease).copied().unwrap_or(Duration::MAX)
    }
}

/// Describes the request that has this key.
fn party(queue: &str, kv: &KeyValue, remaining: Duration) -> (Mode, Party) {
    let Some((id, mode)) = parse_key(&kv.key, queue) else {
        let id = RequestId::of_revision(kv.create_revision);
        let holder = format!("another program (key {:?})", String::from_utf8_lossy(&kv.key));
        let mode = Mode::Exclusive;
        return (mode, Party::new(id, holder, mode.weight(), Duration::ZERO, remaining));
    };
    let (holder, note, since) = notes(&kv.value);
    (mode, Party::new(id, holder, mode.weight(), since, remaining).with_note(note))
}

/// Parses the value of a key into the holder, the note, and the time since the first attempt.
fn notes(value: &[u8]) -> (String, Option<String>, Duration) {
    let text = String::from_utf8_lossy(value);
    let mut lines = text.split('\n');
    let mut line = || lines.next().unwrap_or_default();
    let holder = line();
    let note = line();
    let began = line();
    let note = (!note.is_empty()).then(|| note.to_owned());
    let began = UNIX_EPOCH + Duration::from_millis(began.parse().unwrap_or(0));
    let since = SystemTime::now().duration_since(began).unwrap_or_default();
    (holder.to_owned(), note, since)
}

/// Deletes the key that another program has created at this revision. Returns whether it existed.
async fn delete_foreign(link: &Link, queue: &str, created: i64) -> Result<bool, StoreError> {
    let all = link.client.large_range(Range::prefix(queue).keys_only()).await?;
    let is_meant =
        |kv: &&KeyValue| kv.create_revision == created && parse_key(&kv.key, queue).is_none();
    let Some(key) = all.kvs.iter().find(is_meant).map(|kv| &kv.key) else { return Ok(false) };
    // The program may create the same key again. A late copy must not delete that key.
    let is_same = Compare::created_at(key, created);
    let txn = Txn::when([is_same], [Delete::key(key).into()]);
    Ok(link.client.txn(txn).await?.succeeded)
}
