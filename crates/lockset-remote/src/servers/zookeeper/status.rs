//! Reads the holders and waiters of locks from the nodes in their queues. Also revokes leases.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use lockset_api::{Fence, Name};
use zookeeper_client::{Error, Stat};

use super::ZooKeeper;
use super::acquire::find_nodes;
use super::connection::{Session, failed};
use super::queue::{Node, in_order};
use crate::request::{Request, RequestId};
use crate::servers::capacity::Room;
use crate::store::{Party, Status, StoreError, Withdrawn};

pub(super) async fn inspect(store: &ZooKeeper, name: &Name) -> Result<Status, StoreError> {
    let session = store.sessions.any().await?;
    let locks = [store.path(name)];
    let statuses = session.retried(|| read_queues(&session, &locks)).await;
    Ok(statuses.map_err(failed)?.pop().unwrap_or_default())
}

/// Removes the node of a holder.
pub(super) async fn revoke(
    store: &ZooKeeper,
    name: &Name,
    holder: RequestId,
) -> Result<Withdrawn, StoreError> {
    let session = store.sessions.any().await?;
    let lock = store.path(name);
    let Some(node) = find_nodes(&session, &lock, holder).await.map_err(failed)?.pop() else {
        return Ok(Withdrawn::NotHeld);
    };
    session.remove(&format!("{lock}/{}", node.name)).await.map_err(failed)
}

/// Returns the status of the lock at each of these paths, in two round trips.
pub(super) async fn read_queues(session: &Session, locks: &[String]) -> Result<Vec<Status>, Error> {
    // A call of the client sends its request. The server answers in the same order.
    let synced = session.client.sync("/");
    let listed: Vec<_> = locks.iter().map(|lock| session.client.list_children(lock)).collect();
    synced.await?;
    let mut queues = Vec::with_capacity(locks.len());
    for (lock, names) in locks.iter().zip(listed) {
        let nodes = match names.await {
            Err(Error::NoNode) => Vec::new(),
            names => in_order(&names?),
        };
        let ask = |node: Node| {
            let entry = session.client.get_data(&format!("{lock}/{}", node.name));
            (node, entry)
        };
        queues.push(nodes.into_iter().map(ask).collect::<Vec<_>>());
    }
    let mut statuses = Vec::with_capacity(locks.len());
    for queue in queues {
        statuses.push(status(queue).await?);
    }
    Ok(statuses)
}

/// Returns the status of a lock, given its nodes in order and the pending reads of their content.
async fn status(
    queue: Vec<(Node, impl Future<Output = Result<(Vec<u8>, Stat), Error>>)>,
) -> Result<Status, Error> {
    let mut status = Status::default();
    let mut room = Room::default();
    let mut is_held = true;
    for (node, entry) in queue {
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
    let lasts = lines.next()?;
    let holder = lines.next()?;
    let note = lines.next()?;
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
