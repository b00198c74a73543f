//! Tells waiters when the server has called them: it has granted the lock, or their turn is near.
//!
//! One task, the *poller*, does that for all waiters of a store. It listens for notifications if
//! its connection allows that, and otherwise polls. A waiter that is called attempts again.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::{sleep, timeout};
use tokio_postgres::SimpleQueryRow;

use super::RowLeases;
use super::connection::Server;
use crate::mutex::Mutex;
use crate::process::{Close, Unfinished, close_at_exit};
use crate::request::{Request, RequestId};
use crate::servers::net::longest_silence;
use crate::servers::pool::Need;
use crate::servers::postgres::transport::Task;
use crate::store::{Pauses, StoreError, Wake};

/// How often a poller that listens polls all the same. Its connection may have silently broken,
/// and the server sends no notification when a call expires.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// How long a poller keeps its connection without waiters.
const LINGER: Duration = Duration::from_secs(10);

/// The pause after a failure. The waiters learn of a lasting failure by their own attempts.
const RECOVERY: Duration = Duration::from_millis(250);

pub(super) async fn wait(
    store: &RowLeases,
    request: &Request,
    round: u32,
    held: Duration,
) -> Result<Wake, StoreError> {
    let bell = store.server.waiters.state.lock().bells.get(&request.id).cloned();
    let Some(bell) = bell else { return Pauses::COMMON.wait(round, held).await };
    store.group_poller.0.lock().get_or_insert_with(|| {
        close_at_exit(&store.group_poller);
        Task::spawn(poll_for_group(Arc::clone(&store.server)))
    });
    // `Notify` keeps a call that came between the attempt and this wait.
    let _ = timeout(held, bell.notified()).await;
    Ok(Wake::Retry)
}

/// The poller's task, from the store's first wait until the store is dropped.
#[derive(Default)]
pub(super) struct GroupPoller(Mutex<Option<Task>>);

impl Close for GroupPoller {
    fn close(&self) {
        let task = self.0.lock().take();
        drop(task);
    }
}

/// The requests of a store that are queued on the server, or may be soon.
#[derive(Default)]
pub(super) struct Waiters {
    state: Mutex<State>,
    /// Tells the poller that a request has begun to wait.
    arrival: Notify,
}

#[derive(Default)]
struct State {
    bells: HashMap<RequestId, Arc<Notify>>,
    /// The store's name on the server, and its channel for notifications.
    channel: Option<Arc<str>>,
}

/// A request during its attempt. Dropping this value forgets the request.
pub(super) struct Waiter<'a> {
    waiters: Option<&'a Waiters>,
    id: RequestId,
    is_new: bool,
    pub(super) channel: Arc<str>,
}

impl Waiters {
    pub(super) fn add(&self, id: RequestId) -> Result<Waiter<'_>, StoreError> {
        let channel = self.channel()?;
        let mut state = self.state.lock();
        let is_new = !state.bells.contains_key(&id);
        state.bells.entry(id).or_default();
        Ok(Waiter { waiters: Some(self), id, is_new, channel })
    }

    pub(super) fn remove(&self, id: RequestId) {
        self.state.lock().bells.remove(&id);
    }

    /// Wakes the waiter with this id. Returns whether there is one.
    pub(super) fn call(&self, id: &str) -> bool {
        let bell = id.parse().ok().and_then(|id| self.state.lock().bells.get(&id).cloned());
        bell.inspect(|bell| bell.notify_one()).is_some()
    }

    fn channel(&self) -> Result<Arc<str>, StoreError> {
        let mut state = self.state.lock();
        if let Some(channel) = &state.channel {
            return Ok(Arc::clone(channel));
        }
        let random = RequestId::random().map_err(StoreError::refused)?;
        Ok(Arc::clone(state.channel.insert(format!("lockset_{random}").into())))
    }

    fn is_empty(&self) -> bool {
        self.state.lock().bells.is_empty()
    }

    /// Wakes the waiters whose ids a poll has returned. Returns whether there are any.
    fn call_all(&self, rows: &[SimpleQueryRow]) -> bool {
        let ids = rows.iter().filter_map(|row| row.try_get(0).ok().flatten());
        ids.filter(|id| self.call(id)).count() > 0
    }
}

impl Waiter<'_> {
    /// Remembers the request, because it is queued.
    pub(super) fn keep(mut self) {
        if let Some(waiters) = self.waiters.take().filter(|_| self.is_new) {
            waiters.arrival.notify_one();
        }
    }
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        if let Some(waiters) = self.waiters {
            waiters.remove(self.id);
        }
    }
}

async fn poll_for_group(server: Arc<Server>) {
    loop {
        // A waiter that arrives after this check leaves its notification in `arrival`.
        while server.waiters.is_empty() {
            server.waiters.arrival.notified().await;
        }
        if watch(&server).await.is_err() {
            sleep(RECOVERY).await;
        }
    }
}

/// Calls the waiters for as long as there are any.
async fn watch(server: &Arc<Server>) -> Result<(), StoreError> {
    let waiters = &server.waiters;
    let channel = waiters.channel()?;
    let tables = &server.tables;
    // Only the first waiter of a queue watches the lease ahead of it, and that waiter may be dead,
    // too. So the poll also finds this store's first waiter behind each call that has expired.
    let poll = format!(
        "SELECT request FROM {tables}leases WHERE client = '{channel}' AND is_called
        UNION SELECT request FROM (
            SELECT DISTINCT name FROM (
                SELECT name, place, expires FROM {tables}leases WHERE is_called OFFSET 0
            ) AS called WHERE place >= 0 AND expires <= now()
        ) AS stuck, LATERAL (
            SELECT request FROM {tables}leases
            WHERE name = stuck.name AND place > 0 AND client = '{channel}' ORDER BY place LIMIT 1
        ) AS own"
    );
    // Only an idle connection says goodbye, so an exit waits for the next pause.
    let mut busy = Unfinished::on_driver();
    let (connection, _) = server.connection(Need::Urgent).await?;
    if connection.route.is_direct {
        let limit = longest_silence(Duration::MAX);
        // The server must not end the session between two polls.
        let listen = format!("SET idle_session_timeout = 0; LISTEN {channel}");
        connection.ask(&listen, limit).await?;
        let mut idle = Duration::ZERO;
        while idle < LINGER {
            // The first poll finds the calls that came before `LISTEN`.
            if waiters.is_empty() {
                idle += CHECK_INTERVAL;
            } else {
                idle = Duration::ZERO;
                waiters.call_all(&connection.ask(&poll, limit).await?);
            }
            drop(busy);
            sleep(CHECK_INTERVAL).await;
            busy = Unfinished::on_driver();
        }
        return Ok(());
    }
    server.pool.keep(connection);
    drop(busy);
    let mut round = 0;
    while !waiters.is_empty() {
        round += 1;
        if timeout(Pauses::COMMON.pause(round), waiters.arrival.notified()).await.is_ok() {
            // The pause begins anew, but arrivals must not put the poll off for ever.
            round = 1;
            sleep(Pauses::COMMON.first).await;
        }
        let _busy = Unfinished::on_driver();
        let answer = server.ask(Need::Urgent, Duration::MAX, || poll.clone()).await?;
        if waiters.call_all(&answer.rows) {
            round = 0;
        }
    }
    Ok(())
}
