//! Reads the holders and waiters of a lock from the nodes in its queue. Also revokes leases.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use lockset_api::{Fence, Name};
use zookeeper_client::Error;

use super::ZooKeeper;
use super::acquire::{Location, find_nodes};
use super::connection::{Session, failed};
use super::queue::{Node, in_order};
use crate::servers::room::Room;
use crate::store::{Party, Status, StoreError, Withdrawn};
use crate::{Request, RequestId};

pub(super) async fn inspect(store: &ZooKeeper, name: &Name) -> Result<Status, StoreError> {
    let session = store.sessions.any().await?;
    read_queue(&session, &store.path(name)).await.map_err(failed)
}

/// Removes the node of a holder.
pub(super) async fn revoke(
    store: &ZooKeeper,
    name: &Name,
    holder: RequestId,
) -> Result<Withdrawn, StoreError> {
    let at = Location { session: store.sessions.any().await?, lock: store.path(name) };
    let Some(node) = find_nodes(&at, holder).await.map_err(failed)?.pop() else {
        return Ok(Withdrawn::NotHeld);
    };
    at.session.remove(&at.path(&node.name)).await.map_err(failed)
}

async fn read_queue(session: &Session, lock: &str) -> Result<Status, Error> {
    let names = match session.retried(|| session.synced_queue(lock)).await {
        Err(Error::NoNode) => return Ok(Status::default()),
        names => names?,
    };
    let nodes = in_order(&names);
    // All requests are sent before the first answer is awaited.
    let paths: Vec<_> = nodes.iter().map(|node| format!("{lock}/{}", node.name)).collect();
    let asked: Vec<_> = paths.iter().map(|path| session.entry(path)).collect();
    let mut status = Status::default();
    let mut room = Room::default();
    let mut is_held = true;
    for (node, entry) in nodes.into_iter().zip(asked) {
        let (data, stat) = match entry.await {
            // The node was removed after the queue was listed.
            Err(Error::NoNode) => continue,
            entry => entry?,
        };
        // The first request for which the lock has no room is a waiter, and so are all requests
        // behind it.
        is_held &= room.has_room_for(node.share);
        // If another program has written the node's content, count the node, but do not report it.
        let Some(party) = party(&node, &data, stat.ctime) else { continue };
        if is_held {
            status.fence = u64::try_from(stat.czxid).ok().map(Fence::new);
            status.holders.push(party);
        } else {
            status.waiters.push(party);
        }
    }
    Ok(status)
}

/// Describes the request that created a node. Returns `None` if Lockset did not write the content.
fn party(node: &Node, data: &[u8], made: i64) -> Option<Party> {
    let text = core::str::from_utf8(data).ok()?;
    let mut lines = text.splitn(3, '\n');
    let (lasts, holder, note) = (lines.next()?, lines.next()?, lines.next()?);
    let remaining = Duration::from_millis(lasts.parse().ok()?);
    let made = UNIX_EPOCH + Duration::from_millis(made.try_into().ok()?);
    // The node's age, which is zero if this machine's clock is behind the server's.
    let since = SystemTime::now().duration_since(made).unwrap_or_default();
    let party = Party::new(node.id, holder.to_owned(), node.share.weight, since, remaining);
    let note = (!note.is_empty()).then(|| note.to_owned());
    Some(party.with_note(note))
}

/// Returns a node's content: its session's timeout in milliseconds, the holder, and the note.
pub(super) fn record(request: &Request, lasts: Duration) -> String {
    let note = request.note.as_deref().unwrap_or_default();
    format!("{}\n{}\n{note}", lasts.as_millis(), request.holder)
}
