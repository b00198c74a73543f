//! Lists the held locks.
//!
//! ZooKeeper returns the children of a node only all at once. So the first page reads the names of
//! all queues, and the cursor keeps them. Each page then reads the nodes of some queues.

use std::sync::Arc;

use lockset_api::Name;
use zookeeper_client::Error;

use super::connection::{Session, failed};
use super::status::read_queues;
use super::{ZooKeeper, encoded};
use crate::store::{Cursor, Listed, Page, StoreError};
use crate::url::decode;

/// The names of a listing, and how many of them have been read.
#[derive(Clone)]
struct Position {
    names: Arc<[Name]>,
    done: usize,
}

pub(super) async fn list(
    store: &ZooKeeper,
    prefix: &str,
    cursor: Option<&Cursor>,
) -> Result<Page, StoreError> {
    let session = store.sessions.any().await?;
    let Position { names, done } = match cursor.and_then(Cursor::get::<Position>) {
        Some(position) => position.clone(),
        None => Position { names: names(&session, &store.root, prefix).await?, done: 0 },
    };
    let end = names.len().min(done + Page::SIZE);
    let page = &names[done..end];
    let paths: Vec<_> = page.iter().map(|name| store.path(name)).collect();
    let statuses = session.retried(|| read_queues(&session, &paths)).await.map_err(failed)?;
    let locks = page.iter().zip(statuses).map(|(name, status)| Listed::new(name.clone(), status));
    let locks = locks.collect();
    Ok(Page::new(locks, (end < names.len()).then(|| Cursor::new(Position { names, done: end }))))
}

/// Returns the sorted names that begin with `prefix`, of all locks that have a queue.
async fn names(session: &Session, root: &str, prefix: &str) -> Result<Arc<[Name]>, StoreError> {
    let queues = match session.retried(|| session.synced_queue(root)).await {
        Err(Error::NoNode) => Vec::new(),
        queues => queues.map_err(failed)?,
    };
    let name_of = |queue: String| {
        let text = decode(&queue).ok().filter(|text| text.starts_with(prefix))?;
        // Another program may have created the node.
        Name::new(&text).ok().filter(|name| encoded(name) == queue)
    };
    let mut names: Vec<_> = queues.into_iter().filter_map(name_of).collect();
    names.sort_unstable();
    Ok(names.into())
}
