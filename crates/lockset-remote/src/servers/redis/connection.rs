//! The shared connections, one for each server. A connection carries commands and their answers. It
//! also subscribes to a channel of its own, on which the server pushes a message when it grants a
//! lock to a waiter. While the server refuses that [`subscription`], the waiters poll. All scripts
//! pass through the connection's [`queue`].

mod address;
mod queue;
pub(super) mod role;
mod subscription;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use redis::aio::{ConnectionLike, MultiplexedConnection};
use redis::{
    AsyncConnectionConfig, Cmd, ConnectionAddr, ErrorKind, FromRedisValue, PushInfo, PushKind,
    RedisResult,
};
use tokio::sync::Mutex as AsyncMutex;
use tokio::task::{JoinSet, yield_now};
use tokio::time::{sleep, sleep_until, timeout};

use super::config::parameters::Options;
use super::error::{
    failed, is_demoted, missing_info, not_connected_with_tls, not_connected_without_tls,
    not_logged_in,
};
use super::ops::wait::{Push, Waiting};
use super::protocol::call::Call;
use crate::RequestId;
use crate::clock::now;
use crate::servers::credentials::failed_login;
use crate::servers::net::{Connection, Shared, Silence, Tries};
use crate::store::StoreError;
use queue::Queue;
use role::{Info, Role};
use subscription::Subscription;

pub(super) use address::{Address, Lister};
pub(super) use queue::SendMode;

/// The time limit for opening a connection. Subscribing to its channel has the same limit.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a connection may answer nothing before the store checks whether another one does better.
/// This is longer than a round trip to the other side of the earth.
const LONGEST_SILENCE: Duration = Duration::from_millis(300);

/// The pause between two tries to replace a silent connection.
const RECONNECT_PAUSE: Duration = Duration::from_millis(200);

/// How often an open connection checks the server's eviction policy again.
const POLICY_PERIOD: Duration = Duration::from_secs(60);

/// The shared connection to one address.
pub(super) struct Server {
    address: Address,
    options: Options,
    waiting: Arc<Waiting>,
    connection: Shared<Arc<Link>>,
}

impl Server {
    pub(super) fn new(address: Address, options: &Options, waiting: &Arc<Waiting>) -> Self {
        let waiting = Arc::clone(waiting);
        Self { address, options: options.clone(), waiting, connection: Shared::default() }
    }

    /// Runs a script.
    ///
    /// An idle connection may have broken unnoticed, a router may have forgotten it, or its server
    /// may not be the master any more. The script is then run again on a new connection, and
    /// [`Answer::repeated`] says whether it may have run twice.
    ///
    /// Rare branches are boxed; otherwise they would enlarge the future of every exchange.
    pub(super) async fn run<'s, T: FromRedisValue>(
        &self,
        mode: SendMode,
        call: &(impl Fn(&Arc<str>) -> Call<'s> + Send + Sync),
    ) -> Result<Answer<T>, StoreError> {
        let (link, had_one) = match self.connection.working() {
            Some(link) => (link, true),
            None => (Box::pin(self.connect()).await?, false),
        };
        let mut tries = Tries::default();
        let first = tokio::select! {
            biased;
            answer = self.run_once(&link, mode, call) => Some(answer),
            () = self.until_dead(&link) => None,
        };
        match first {
            Some(Err(error)) if had_one && (error.may_have_acted() || is_demoted(&error)) => {
                tries.failed(error);
            }
            Some(answer) => return answer,
            None => {
                let silence = StoreError::interrupted("the connection was silent").timed_out();
                tries.failed(self.address.blame(silence));
            }
        }
        let again = async { self.run_once(&*self.connect().await?, mode, call).await };
        match Box::pin(again).await {
            Ok(answer) => Ok(Answer { repeated: tries.may_have_run(), ..answer }),
            Err(error) => Err(tries.error(error)),
        }
    }

    async fn run_once<'s, T: FromRedisValue>(
        &self,
        link: &Link,
        mode: SendMode,
        call: &(impl Fn(&Arc<str>) -> Call<'s> + Send + Sync),
    ) -> Result<Answer<T>, StoreError> {
        let call = call(link.subscription.channel());
        let asked = now();
        let value = self.exchange(&link.state, link.queue.run(&call, mode)).await?;
        Ok(Answer { value, repeated: false, asked })
    }

    /// Connects, unless there is a connection. That takes several round trips, so a caller with a time
    /// limit for one round trip calls this first.
    pub(super) async fn reach(&self) -> Result<(), StoreError> {
        // The limit includes the wait for other callers' tries, which would otherwise pile up.
        let connected = timeout(CONNECT_TIMEOUT * 2, self.connect()).await;
        connected.map_err(StoreError::unreachable)?.map(drop)
    }

    /// Runs a command that changes nothing.
    pub(super) async fn ask<T: FromRedisValue>(&self, command: &Cmd) -> Result<T, StoreError> {
        let Link { client, state, .. } = &*self.connect().await?;
        self.exchange(state, command.query_async(&mut client.clone())).await
    }

    /// Returns how many replicas have all that the server has written so far. Waits up to `limit`
    /// for `wanted` of them.
    pub(super) async fn copies(&self, wanted: u32, limit: Duration) -> Result<u32, StoreError> {
        let Link { client, state, .. } = &*self.connect().await?;
        // `WAIT` waits for the latest write of its own connection. A message counts as a write.
        let mut both = redis::pipe();
        both.cmd("PUBLISH").arg(&*state.channel).arg("").ignore();
        both.cmd("WAIT").arg(wanted).arg(limit.as_millis().to_string());
        let (copies,) = self.exchange(state, both.query_async(&mut client.clone())).await?;
        Ok(copies)
    }

    /// Returns the role that the server had when the connection was opened. Returns `None` without
    /// a connection, or if the user may not call `INFO`.
    pub(super) fn role_at_connect(&self) -> Option<Role> {
        self.connection.read(|link| link.role)?
    }

    /// Asks the server for its role, if there is a connection.
    pub(super) async fn role(&self) -> Option<Role> {
        Role::ask(self.connection.working()?.client.clone()).await.ok()?
    }

    /// Whether a new connection leads to another server than the open one.
    pub(super) async fn is_elsewhere(&self) -> bool {
        let Some(link) = self.connection.working() else { return false };
        let Ok(mut other) = self.address.connect(AsyncConnectionConfig::new()).await else {
            return false;
        };
        let channel = link.subscription.channel();
        if channel.is_empty() {
            let processes = tokio::join!(process_of(link.client.clone()), process_of(other));
            return matches!(processes, (Some(own), Some(other)) if own != other);
        }
        let mut listeners = redis::cmd("PUBSUB");
        listeners.arg("NUMSUB").arg(&**channel);
        // Only the server of the open connection has a listener on that connection's channel.
        matches!(listeners.query_async::<(String, u32)>(&mut other).await, Ok((_, 0)))
    }

    /// Gives the connection up, and tells its waiters to repeat their attempts.
    pub(super) fn close(&self) {
        if let Some(link) = self.connection.working() {
            link.state.close(&self.waiting);
        }
    }

    /// Runs an exchange. Closes the connection if it has broken, or if its server is silent or has
    /// become a replica.
    async fn exchange<T>(
        &self,
        state: &State,
        exchange: impl Future<Output = RedisResult<T>>,
    ) -> Result<T, StoreError> {
        let in_flight = state.silence.begin(|| state.close(&self.waiting));
        let answer = exchange.await;
        in_flight.answered();
        self.checked(state, answer)
    }

    fn checked<T>(&self, state: &State, answer: RedisResult<T>) -> Result<T, StoreError> {
        answer.map_err(|error| {
            let is_broken = error.is_unrecoverable_error() || error.kind() == ErrorKind::Parse;
            let error = failed(error, &self.options.keys);
            if is_broken || is_demoted(&error) {
                state.close(&self.waiting);
            }
            self.address.blame(error)
        })
    }

    /// Tells the requests that wait on this connection to repeat their attempts, because their
    /// locks may have moved to another node of the cluster.
    pub(super) fn wake_waiters(&self) {
        if let Some(link) = self.connection.working() {
            self.waiting.disconnect(&link.state.channel);
        }
    }

    async fn connect(&self) -> Result<Arc<Link>, StoreError> {
        self.connection.get_or_open(self.open()).await.map_err(|error| self.address.blame(error))
    }

    /// Resolves if `link` answers nothing at all, although the server answers on another connection.
    ///
    /// A router may have forgotten the connection. But a busy connection answers other calls, and a
    /// slow server is slow on a new connection too. Repeating a call would then only run it twice.
    async fn until_dead(&self, link: &Arc<Link>) {
        let mut since = now();
        loop {
            sleep_until((since + LONGEST_SILENCE).into()).await;
            // This process may have stood still, with the answers unread.
            yield_now().await;
            if link.heard_after(since).is_none() && Box::pin(self.is_dead(link, since)).await {
                return;
            }
            since = link.heard_after(since).unwrap_or(since);
        }
    }

    /// Replaces `link` unless it answers after `since`. While the server cannot be reached, tries
    /// again, because its address may come to lead to another server.
    async fn is_dead(&self, link: &Arc<Link>, since: Instant) -> bool {
        let mut is_dead = link.is_dead.lock().await;
        while !*is_dead && link.heard_after(since).is_none() {
            let Some(other) = self.other_than(link).await else {
                sleep(RECONNECT_PAUSE).await;
                continue;
            };
            if link.heard_after(since).is_none() {
                *is_dead = true;
                link.state.close(&self.waiting);
                self.connection.offer(other);
            }
        }
        *is_dead
    }

    /// Returns another connection, on which the server has just answered the call of a script.
    async fn other_than(&self, link: &Arc<Link>) -> Option<Arc<Link>> {
        let other = match self.connection.working().filter(|other| !Arc::ptr_eq(other, link)) {
            Some(other) => other,
            None => self.open().await.ok()?,
        };
        // No script has this hash. A server whose writes are paused holds the call back all the same.
        let mut probe = redis::cmd("EVALSHA");
        probe.arg("0".repeat(40)).arg(0);
        // After such a pause, the second round trip gives `link` the time to answer.
        for _ in 0..2 {
            let mut client = other.client.clone();
            timeout(CONNECT_TIMEOUT, client.req_packed_command(&probe)).await.ok()?.ok()?;
        }
        Some(other)
    }

    async fn open(&self) -> Result<Arc<Link>, StoreError> {
        let id = RequestId::random().map_err(StoreError::unreachable)?;
        let channel: Arc<str> = self.options.keys.channel(id).into();
        let is_broken = AtomicBool::new(false);
        let silence = Arc::new(Silence::new());
        let state = Arc::new(State { channel, is_broken, silence });
        let push = {
            let waiting = Arc::clone(&self.waiting);
            let state = Arc::clone(&state);
            move |info: PushInfo| -> Result<(), core::convert::Infallible> {
                receive(&waiting, &state, &info);
                Ok(())
            }
        };
        let explain = match self.address.settings.addr() {
            ConnectionAddr::Tcp(..) => not_connected_without_tls,
            ConnectionAddr::TcpTls { .. } => not_connected_with_tls,
            _ => not_logged_in,
        };
        let explain = |error| failed_login(error, self.address.last_password(), explain);
        let connecting = self.address.connect(AsyncConnectionConfig::new().set_push_sender(push));
        let client = connecting.await.map_err(explain)?;
        let checked = check_policy(client.clone(), &self.options);
        let role = Role::ask(client.clone());
        let subscribed = Subscription::start(client.clone(), &state.channel, &self.options.keys);
        // The subscription and the questions share one round trip.
        let all = async { tokio::try_join!(subscribed, checked, role) };
        let (subscription, (), role) =
            timeout(CONNECT_TIMEOUT, all).await.map_err(StoreError::unreachable)??;
        let queue = Queue::start(client.clone(), role, Arc::clone(&state.silence));
        let is_dead = AsyncMutex::default();
        let close = {
            let waiting = Arc::clone(&self.waiting);
            let state = Arc::clone(&state);
            move || state.close(&waiting)
        };
        let mut watcher = JoinSet::new();
        watcher.spawn(watch_policy(client.clone(), self.options.clone(), close));
        Ok(Arc::new(Link { client, state, subscription, queue, is_dead, role, _watcher: watcher }))
    }
}

/// Refuses a server that may evict held locks, or that cannot be checked, unless the user allows
/// that.
///
/// Every policy except `noeviction` may evict locks, because the keys of locks have an expiry
/// time. Without a memory limit, the server evicts nothing.
pub(super) async fn check_policy(
    client: impl ConnectionLike,
    options: &Options,
) -> Result<(), StoreError> {
    if options.allows_eviction && !options.holds_back {
        return Ok(());
    }
    let info = Info::ask(client, "memory").await?.ok_or_else(missing_info)?;
    if options.allows_eviction || info.get("maxmemory") == Some("0") {
        return Ok(());
    }
    let risk = match info.get("maxmemory_policy") {
        Some("noeviction") => return Ok(()),
        Some(policy) => {
            format!("its maxmemory-policy {policy} may evict held locks: set it to noeviction")
        }
        None => "it does not show its maxmemory-policy: if it is a sentinel, write \
                 redis+sentinel://HOST:PORT/MASTER"
            .to_owned(),
    };
    Err(StoreError::refused(format!(
        "{risk}, or accept that a lock may have two holders, with ?eviction=allow in the URL or \
         with Redis::allow_eviction"
    )))
}

/// Closes a connection if its server has come to evict locks. The next one is then refused.
async fn watch_policy(client: MultiplexedConnection, options: Options, close: impl FnOnce()) {
    loop {
        sleep(POLICY_PERIOD).await;
        if check_policy(client.clone(), &options).await.is_err_and(|error| error.is_refusal()) {
            return close();
        }
    }
}

/// Returns the random id that the server's process has drawn at its start.
async fn process_of(client: MultiplexedConnection) -> Option<String> {
    Info::ask(client, "server").await.ok()??.get("run_id").map(str::to_owned)
}

/// An open connection.
struct Link {
    client: MultiplexedConnection,
    state: Arc<State>,
    subscription: Subscription,
    queue: Queue,
    /// Locked while a call finds that out, so that all calls together open one further connection.
    is_dead: AsyncMutex<bool>,
    /// The server's role when the connection was opened. `None` if the user may not call `INFO`.
    role: Option<Role>,
    /// Dropping this ends [`watch_policy`], which would otherwise keep the connection open.
    _watcher: JoinSet<()>,
}

impl Link {
    /// Returns the time of the latest answer, if that was after `since`.
    fn heard_after(&self, since: Instant) -> Option<Instant> {
        self.state.silence.latest_answer().filter(|answer| *answer > since)
    }
}

impl Connection for Link {
    fn works(&self) -> bool {
        // Relaxed: the flag guards no other data.
        !self.state.is_broken.load(Ordering::Relaxed)
    }
}

/// The state that a connection shares with the handler of its pushes.
struct State {
    /// The channel to which the connection subscribes. No other connection uses it.
    channel: Arc<str>,
    is_broken: AtomicBool,
    silence: Arc<Silence>,
}

impl State {
    /// Marks the connection as broken, and tells the requests that wait on it to make a new
    /// attempt.
    fn close(&self, waiting: &Waiting) {
        // Relaxed: see `Link::works`.
        self.is_broken.store(true, Ordering::Relaxed);
        waiting.disconnect(&self.channel);
    }
}

pub(super) struct Answer<T> {
    pub(super) value: T,
    /// Whether the script may have run before, in a try whose answer was lost.
    pub(super) repeated: bool,
    /// A point in time before the server ran the script for this answer.
    pub(super) asked: Instant,
}

/// Handles a push. This runs in the task that reads the connection, so it must not block.
fn receive(waiting: &Waiting, state: &State, info: &PushInfo) {
    match info.kind {
        PushKind::Message => {
            if let Some((id, push)) = Push::parse(info) {
                waiting.hand_over(id, &state.channel, push, now());
            } else if let Some(id) = Push::parse_skipped(info) {
                // This ends the wait, so the request queues again.
                waiting.forget(id);
            } else if Push::asks_for_reports(info) {
                waiting.raise_alarm();
            }
        }
        PushKind::Disconnection => state.close(waiting),
        _ => {}
    }
}
