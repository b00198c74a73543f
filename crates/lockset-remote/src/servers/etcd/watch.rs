//! Asks the server to report the deletion of keys. All watches of a connection share one stream,
//! because each stream costs the server memory and threads.
//!
//! A watch reports only what happens after it has started. etcd could also report earlier events,
//! but it looks for those only ten times a second, which would delay a waiter. So the watcher reads
//! the key, too.
//!
//! A server that lags behind the others starts a watch at its own, older revision. The watch may
//! then report the deletion of an earlier key of the same name. So a deletion counts only if its
//! revision is greater than the revision at which the key was created.

use std::collections::HashMap;

use tokio::sync::mpsc::{
    UnboundedReceiver, UnboundedSender, WeakUnboundedSender, unbounded_channel,
};

use super::client::{Client, Duplex};
use super::connection::Link;
use super::messages::{KeyValue, Range, WatchRequest, WatchResponse, revision};
use crate::mutex::Mutex;
use crate::store::StoreError;

/// Watches that are no longer needed are cancelled when there are this many. Most streams end
/// before that, which ends their watches without a message.
const MOST_SPENT: usize = 32;

/// Waits until the key that was created at the revision `created` no longer exists.
pub(super) async fn until_deleted(link: &Link, key: &[u8], created: i64) -> Result<(), StoreError> {
    let mut watch = Watch::start(link, WatchRequest::deletion_of(key));
    let Some(seen) = last_seen(link, key, created).await? else { return Ok(()) };
    if seen < watch.started().await? && last_seen(link, key, created).await?.is_none() {
        return Ok(());
    }
    loop {
        if watch.deletions().await?.iter().any(|deleted| deleted.mod_revision > created) {
            return Ok(());
        }
    }
}

/// Returns the store's current revision if the key exists.
async fn last_seen(link: &Link, key: &[u8], created: i64) -> Result<Option<i64>, StoreError> {
    let read = link.client.range(Range::key(key).keys_only()).await?;
    let exists = read.kvs.iter().any(|kv| kv.create_revision == created);
    Ok(exists.then(|| revision(read.header)))
}

/// A watch for deletions. It ends when this value is dropped.
pub(super) struct Watch {
    news: UnboundedReceiver<WatchResponse>,
    orders: UnboundedSender<Order>,
}

impl Watch {
    /// Asks the server for a watch, without waiting for its answer.
    pub(super) fn start(link: &Link, request: WatchRequest) -> Self {
        let (watcher, news) = unbounded_channel();
        let orders = link.watches.orders(link);
        // If the stream has just failed, `news` reports that.
        drop(orders.send(Order::Start(request, watcher)));
        Self { news, orders }
    }

    /// Waits until the watch has started, and returns the revision after which it reports.
    pub(super) async fn started(&mut self) -> Result<i64, StoreError> {
        Ok(revision(self.message().await?.header))
    }

    /// Waits for deletions. The `mod_revision` of each key is the revision of its deletion.
    pub(super) async fn deletions(&mut self) -> Result<Vec<KeyValue>, StoreError> {
        loop {
            let message = self.message().await?;
            if !message.events.is_empty() {
                return Ok(message.events.into_iter().filter_map(|event| event.kv).collect());
            }
        }
    }

    async fn message(&mut self) -> Result<WatchResponse, StoreError> {
        self.news.recv().await.ok_or_else(|| StoreError::interrupted("etcd has ended the watch"))
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        self.news.close();
        drop(self.orders.send(Order::End));
    }
}

/// The stream of a connection. It is open as long as a [`Watch`] exists.
#[derive(Default)]
pub(super) struct Watches(Mutex<Option<WeakUnboundedSender<Order>>>);

impl Watches {
    /// Returns the channel to the task that serves the stream, and starts that task if needed.
    fn orders(&self, link: &Link) -> UnboundedSender<Order> {
        let mut latest = self.0.lock();
        let running = latest.as_ref().and_then(WeakUnboundedSender::upgrade);
        running.filter(|orders| !orders.is_closed()).unwrap_or_else(|| {
            let (orders, received) = unbounded_channel();
            *latest = Some(orders.downgrade());
            tokio::spawn(serve(link.client.clone(), received));
            orders
        })
    }
}

enum Order {
    Start(WatchRequest, Watcher),
    End,
}

type Watcher = UnboundedSender<WatchResponse>;

/// Serves one stream until no watch is left. Any failure ends all watches of the stream.
async fn serve(client: Client, mut orders: UnboundedReceiver<Order>) -> Option<()> {
    let Order::Start(request, first) = orders.recv().await? else { return None };
    let Duplex { requests, mut answers } = client.watch(request).await.ok()?;
    let watchers = Mutex::new(Watchers([(0, first)].into()));
    let send = async {
        let mut spent = 0;
        let mut id = 0;
        loop {
            match orders.recv().await? {
                Order::Start(request, watcher) => {
                    id += 1;
                    watchers.lock().0.insert(id, watcher);
                    requests.send(request.with_id(id)).await.ok()?;
                }
                Order::End => spent += 1,
            }
            if spent == MOST_SPENT {
                spent = 0;
                let ids = watchers.lock().remove_spent();
                for id in ids {
                    requests.send(WatchRequest::cancel(id)).await.ok()?;
                }
            }
        }
    };
    let receive = async {
        loop {
            let message = answers.message().await.ok()??;
            watchers.lock().deliver(message)?;
        }
    };
    // The two run side by side: a server whose messages are not read stops reading requests.
    tokio::select! {
        end = send => end,
        end = receive => end,
    }
}

/// The watchers of a stream, by the ids of their watches.
///
/// The ids count from 0 in the order of the requests, as in the versions of etcd's gRPC proxy that
/// ignore a requested id. The proxy confirms new watches in any order.
struct Watchers(HashMap<i64, Watcher>);

impl Watchers {
    /// Passes a message to its watcher. Returns `None` if the server has cancelled a watch.
    ///
    /// The server does so if it has already deleted (compacted) the history that the watch still
    /// has to report. It also does so if the stream's login has expired, but reports only that
    /// access is denied. So a cancellation does not count as a refusal. If the user really lacks a
    /// permission, the server refuses the next attempt.
    fn deliver(&mut self, message: WatchResponse) -> Option<()> {
        let id = message.watch_id;
        if message.canceled {
            let was_requested = !message.created && !self.0.contains_key(&id);
            return was_requested.then_some(());
        }
        if let Some(watcher) = self.0.get(&id) {
            drop(watcher.send(message));
        }
        Some(())
    }

    fn remove_spent(&mut self) -> Vec<i64> {
        self.0.extract_if(|_, watcher| watcher.is_closed()).map(|(id, _)| id).collect()
    }
}
