//! Lists the holders and waiters of a lock by reading the keys in its queue. Also revokes leases.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use etcd_client::{DeleteOptions, GetOptions, KeyValue};
use lockset_api::Name;

use super::acquire::fence;
use super::connection::Link;
use super::error::failed;
use super::requests::{Inner, parse_key, queue_prefix};
use crate::RequestId;
use crate::servers::net::withdrawn;
use crate::servers::room::Room;
use crate::store::{Party, Status, StoreError, Withdrawn};

pub(super) async fn inspect(store: &Inner, name: &Name) -> Result<Status, StoreError> {
    let answer = store.cluster.run(|link| Box::pin(read(link, name)));
    let (kvs, left) = answer.await?.value;
    let prefix = queue_prefix(name);
    let mut status = Status::default();
    let mut room = Room::default();
    let mut is_held = true;
    for kv in &kvs {
        let Some((id, mode)) = parse_key(kv.key(), &prefix) else { continue };
        let (holder, note, since) = notes(kv.value());
        let remaining = left.get(&kv.lease()).copied().unwrap_or_default();
        let party = Party::new(id, holder, mode.weight(), since, remaining).with_note(note);
        is_held &= room.has_room_for(mode.into());
        if is_held {
            status.fence = Some(fence(kv.create_revision()));
            status.holders.push(party);
        } else {
            status.waiters.push(party);
        }
    }
    Ok(status)
}

/// Deletes the key of a holder, whatever its mode.
pub(super) async fn revoke(
    store: &Inner,
    name: &Name,
    holder: RequestId,
) -> Result<Withdrawn, StoreError> {
    let prefix = &format!("{}{holder}/", queue_prefix(name));
    let deleted = store.cluster.run(|link| {
        Box::pin(async move {
            let (mut keys, all) = (link.client.kv_client(), DeleteOptions::new().with_prefix());
            Ok(keys.delete(prefix.as_str(), Some(all)).await.map_err(failed)?.deleted() > 0)
        })
    });
    let deleted = deleted.await?;
    withdrawn(deleted.value, deleted.repeated)
}

/// Reads all keys of the queue, and the remaining time of their sessions.
async fn read(
    link: Arc<Link>,
    name: &Name,
) -> Result<(Vec<KeyValue>, HashMap<i64, Duration>), StoreError> {
    let (mut keys, mut sessions) = (link.client.kv_client(), link.client.lease_client());
    let queue = GetOptions::new().with_prefix();
    let mut read = keys.get(queue_prefix(name), Some(queue)).await.map_err(failed)?;
    let mut kvs = read.take_kvs();
    kvs.sort_by_key(KeyValue::create_revision);
    let mut left = HashMap::new();
    for kv in &kvs {
        if let Entry::Vacant(unknown) = left.entry(kv.lease()) {
            let ttl = sessions.time_to_live(kv.lease(), None).await.map_err(failed)?.ttl();
            // The TTL is negative if the session has ended since the keys were read.
            unknown.insert(Duration::from_secs(u64::try_from(ttl).unwrap_or(0)));
        }
    }
    Ok((kvs, left))
}

/// Parses the value of a key into the holder, the note, and the time since the first attempt.
fn notes(value: &[u8]) -> (String, Option<String>, Duration) {
    let text = String::from_utf8_lossy(value);
    let mut lines = text.split('\n');
    let mut line = || lines.next().unwrap_or_default();
    let (holder, note, began) = (line(), line(), line());
    let note = (!note.is_empty()).then(|| note.to_owned());
    let began = UNIX_EPOCH + Duration::from_millis(began.parse().unwrap_or(0));
    let since = SystemTime::now().duration_since(began).unwrap_or_default();
    (holder.to_owned(), note, since)
}
