//! Adds a request's node to a lock's queue. Creates the queue if needed, and removes old queues.

use std::collections::VecDeque;

use zookeeper_client::{CreateMode, Error, MultiWriteResult};

use super::acquire::Location;
use super::parents::{self, parent};
use super::queue::{Ahead, Node};
use crate::mutex::Mutex;

/// How many of the queues that a store has created are left for the server to remove.
const RECENT: usize = 1000;

/// The paths of the queues that a store has created most recently, oldest first.
///
/// The server removes empty queues, but by default only 10,000 a minute. A store can create more
/// than that. So for each queue that it creates, it removes an old one. It does not remove a queue
/// at the release, because the next request would then need another round trip.
#[derive(Default)]
pub(super) struct Queues(Mutex<VecDeque<String>>);

pub(super) struct Joined {
    pub(super) node: Node,
    /// The number of the transaction that created the node.
    pub(super) zxid: u64,
    /// What the answer shows of the nodes ahead.
    pub(super) ahead: Ahead,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Queue {
    Exists,
    IsMissing,
}

impl Queues {
    /// Adds a node whose name begins with `prefix`: see `zookeeper.rs`.
    pub(super) async fn join(
        &self,
        at: &Location,
        prefix: &str,
        data: &[u8],
    ) -> Result<Joined, Error> {
        let client = &at.session.client;
        let mut queue = Queue::Exists;
        // Other clients may create or remove the queue between two tries.
        loop {
            queue = match (create(at, queue, prefix, data).await, queue) {
                (Err(Error::NoNode), Queue::Exists) => Queue::IsMissing,
                (Err(Error::NodeExists), Queue::IsMissing) => Queue::Exists,
                (Err(Error::NoNode), Queue::IsMissing) => {
                    parents::create(&at.session, parent(&at.lock), CreateMode::Container).await?;
                    Queue::IsMissing
                }
                (Ok(joined), Queue::IsMissing) => {
                    if let Some(old) = self.created(&at.lock) {
                        // The call sends the request. The server refuses it if the queue is in use.
                        drop(client.delete(&old, None));
                    }
                    return Ok(joined);
                }
                (answer, _) => return answer,
            };
        }
    }

    /// Records a new queue, and returns the queue that is no longer recent.
    fn created(&self, path: &str) -> Option<String> {
        let mut recent = self.0.lock();
        recent.push_back(path.to_owned());
        if recent.len() > RECENT { recent.pop_front() } else { None }
    }
}

async fn create(at: &Location, queue: Queue, prefix: &str, data: &[u8]) -> Result<Joined, Error> {
    let client = &at.session.client;
    let mut writer = client.new_multi_writer();
    if queue == Queue::IsMissing {
        // In the same transaction: the server never removes a container that has not had a child.
        writer.add_create(&at.lock, &[], &CreateMode::Container.with_acls(at.session.acls))?;
    }
    let options = CreateMode::EphemeralSequential.with_acls(at.session.acls);
    writer.add_create(&at.path(prefix), data, &options)?;
    writer.add_set_data(&at.lock, prefix.as_bytes(), None)?;
    // Both requests are sent at once, and are answered in this order.
    let previous = client.get_data(&at.lock);
    let results = writer.commit().await?;
    let [.., MultiWriteResult::Create { path, .. }, MultiWriteResult::SetData { stat: queue }] =
        &results[..]
    else {
        return Err(Error::UnexpectedError(format!("the answer to two writes is {results:?}")));
    };
    let name = path.rsplit('/').next().unwrap_or_default();
    let (Some(node), Ok(zxid)) = (Node::parse(name), u64::try_from(queue.mzxid)) else {
        return Err(Error::UnexpectedError(format!("the server named a node {path:?}")));
    };
    let ahead = match previous.await {
        _ if queue.num_children == 1 => Ahead::of(&node, &[]),
        Ok((prefix, _)) => Ahead::guess(&node, &String::from_utf8_lossy(&prefix)),
        Err(_) => Ahead::UNKNOWN,
    };
    Ok(Joined { node, zxid, ahead })
}
