//! The shared connections, one for each server. A connection carries commands and their answers. It
//! also subscribes to a channel of its own, on which the server pushes a message when it grants a
//! lock to a waiter. A busy store uses a second connection: see `direct.rs`.

use core::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, Ordering};
use std::time::{Duration, Instant};

use redis::aio::{ConnectionLike, MultiplexedConnection};
use redis::{
    AsyncConnectionConfig, Client, Cmd, ConnectionAddr, ConnectionInfo, ErrorKind, FromRedisValue,
    PushInfo, PushKind, RedisResult,
};
use tokio::time::{sleep, timeout};

use super::acquire::{Call, SendMode};
use super::cluster::Cluster;
use super::config::{Config, Servers, Target};
use super::direct::{Lender, SharedConnection};
use super::endpoint::Endpoint;
use super::error::{
    failed, from_single_server, is_demoted, not_connected, not_connected_with_tls,
    not_connected_without_tls, not_subscribed,
};
#[cfg(feature = "redis-connection-manager")]
use super::manager::Managed;
use super::master::Master;
use super::parameters::Options;
use super::role::{Info, Role, on_master};
use super::wait::{Push, Waiting};
use crate::RequestId;
use crate::clock::now;
use crate::servers::net::{Connection, Shared, Silence, Tries, unless_silent};
use crate::store::{StoreError, Wake};

/// The time limit for opening a connection. Subscribing to its channel has the same limit.
pub(super) const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// How often a store with waiters checks whether their server is still the master.
pub(super) const FOLLOW: Duration = Duration::from_secs(1);

/// The pause between two tries to replace a silent connection.
const RECONNECT_PAUSE: Duration = Duration::from_millis(200);

pub(super) enum Connections {
    One(Box<Endpoint>),
    Master(Box<Master>),
    Cluster(Box<Cluster>),
    #[cfg(feature = "redis-connection-manager")]
    Managed(Managed),
}

impl Connections {
    pub(super) fn new(config: &Config, waiting: &Arc<Waiting>) -> Self {
        let options = &config.options;
        match &config.servers {
            Servers::One(target) => match (**target).clone() {
                Target::Address(settings) => {
                    let server = Server::new(settings, options, waiting);
                    Self::One(Box::new(Endpoint::new(server)))
                }
                Target::Master(sentinels) => {
                    Self::Master(Box::new(Master::new(sentinels, options, waiting)))
                }
            },
            Servers::Cluster(nodes) => {
                Self::Cluster(Box::new(Cluster::new(nodes.clone(), options, waiting)))
            }
            #[cfg(feature = "redis-connection-manager")]
            Servers::Managed(manager) => Self::Managed(Managed::new(manager.clone(), options)),
        }
    }

    /// Runs a script. In a cluster, `slot` returns the slot of the script's keys. `call` prepares
    /// the call of the script. Its argument is the channel on which the server can push messages,
    /// or an empty text if the connection receives none. A cluster and a manager ignore `mode`.
    pub(super) async fn run<'s, T: FromRedisValue>(
        &self,
        slot: impl FnOnce() -> u16 + Send,
        mode: SendMode,
        call: impl Fn(&Arc<str>) -> Call<'s> + Send + Sync,
    ) -> Result<Answer<T>, StoreError> {
        match self {
            Self::One(server) => server.run(mode, &call).await.map_err(from_single_server),
            // Boxed, so that these large futures do not enlarge the future for a single server.
            Self::Master(master) => Box::pin(master.run(mode, &call)).await,
            Self::Cluster(cluster) => Box::pin(cluster.run(slot(), &call)).await,
            #[cfg(feature = "redis-connection-manager")]
            Self::Managed(managed) => {
                Box::pin(managed.run(&call)).await.map_err(from_single_server)
            }
        }
    }

    /// Runs a script that reads or changes the server's membership of a quorum (`redlock.rs`). Such
    /// a script concerns no particular lock. Fails for a cluster, which cannot be a member.
    pub(super) async fn run_on_single_server<'s, T: FromRedisValue>(
        &self,
        call: impl Fn(&Arc<str>) -> Call<'s> + Send + Sync,
    ) -> Result<Answer<T>, StoreError> {
        match self {
            Self::One(server) => server.run(SendMode::Plain, &call).await,
            Self::Master(master) => Box::pin(master.run(SendMode::Plain, &call)).await,
            Self::Cluster(_) => Err(StoreError::refused("a cluster cannot belong to a quorum")),
            #[cfg(feature = "redis-connection-manager")]
            Self::Managed(managed) => Box::pin(managed.run(&call)).await,
        }
    }

    /// Waits for the `news` of a waiter. Ends the wait if its locks move to another
    /// server, and rejects a grant by a master that is deposed.
    pub(super) async fn wait(
        &self,
        slot: impl FnOnce() -> u16 + Send,
        news: impl Future<Output = Result<Wake, StoreError>>,
    ) -> Result<Wake, StoreError> {
        match self {
            Self::One(endpoint) => endpoint.wait(news).await,
            Self::Master(master) => Box::pin(master.wait(news)).await,
            Self::Cluster(cluster) => Box::pin(cluster.wait(slot(), news)).await,
            #[cfg(feature = "redis-connection-manager")]
            Self::Managed(_) => news.await,
        }
    }

    /// Whether the next call would be sent at its first poll, on the second connection.
    pub(super) fn has_pipe(&self) -> bool {
        match self {
            Self::One(endpoint) => endpoint.server().has_pipe(),
            Self::Master(master) => master.trusted().is_some_and(|server| server.has_pipe()),
            Self::Cluster(_) => false,
            #[cfg(feature = "redis-connection-manager")]
            Self::Managed(_) => false,
        }
    }

    /// Whether sentinels or other nodes have answered lately, and can replace a failed master.
    pub(super) fn may_fail_over(&self) -> bool {
        match self {
            Self::One(_) => false,
            Self::Master(master) => master.is_watched(),
            Self::Cluster(cluster) => cluster.is_alive(),
            #[cfg(feature = "redis-connection-manager")]
            Self::Managed(_) => false,
        }
    }
}

/// The shared connection to one address.
pub(super) struct Server {
    settings: ConnectionInfo,
    options: Options,
    waiting: Arc<Waiting>,
    connection: Shared<Link>,
}

impl Server {
    pub(super) fn new(settings: ConnectionInfo, options: &Options, waiting: &Arc<Waiting>) -> Self {
        let waiting = Arc::clone(waiting);
        Self { settings, options: options.clone(), waiting, connection: Shared::default() }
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
        let shared = if mode == SendMode::Direct { SendMode::Plain } else { mode };
        // A call that has waited for a connection may run on the driver by now, and must not block.
        let mode = if had_one { mode } else { shared };
        let mut tries = Tries::default();
        let progress = Progress::default();
        let first = {
            let once = pin!(self.run_once(link.clone(), mode, call, &progress));
            unless_silent(once, || self.replace(&link, &progress)).await
        };
        match first {
            Some(Err(error)) if had_one && (error.may_have_acted() || is_demoted(&error)) => {
                tries.failed(error);
            }
            Some(answer) => return answer,
            None => tries.failed(StoreError::interrupted("the connection was silent")),
        }
        let again = async { self.run_once(self.connect().await?, shared, call, &progress).await };
        match Box::pin(again).await {
            Ok(answer) => Ok(Answer { repeated: tries.may_have_run(), ..answer }),
            Err(error) => Err(tries.error(error)),
        }
    }

    async fn run_once<'s, T: FromRedisValue>(
        &self,
        Link { mut client, state, lender, role }: Link,
        mode: SendMode,
        call: &(impl Fn(&Arc<str>) -> Call<'s> + Send + Sync),
        progress: &Progress,
    ) -> Result<Answer<T>, StoreError> {
        let call = call(&state.channel);
        let step = || progress.step();
        let asked = now();
        let value = match lender.and_then(|lender| lender.lend(call.step())) {
            Some(lent) => self.exchange(&state, lent.run(&call, mode, step)).await?,
            None if role.is_none() => {
                let checked = on_master(client.clone(), call.run(&mut client, mode, step));
                self.exchange(&state, Box::pin(checked)).await?
            }
            None => self.exchange(&state, call.run(&mut client, mode, step)).await?,
        };
        Ok(Answer { value, repeated: false, asked })
    }

    pub(super) fn has_pipe(&self) -> bool {
        self.connection.read(|link| link.lender.as_ref().is_some_and(|it| it.has_pipe()))
            == Some(true)
    }

    /// Runs a command that changes nothing.
    pub(super) async fn ask<T: FromRedisValue>(&self, command: &Cmd) -> Result<T, StoreError> {
        let Link { mut client, state, .. } = self.connect().await?;
        self.exchange(&state, command.query_async(&mut client)).await
    }

    /// Returns how many replicas have all that the server has written so far. Waits up to `limit`
    /// for `wanted` of them.
    pub(super) async fn copies(&self, wanted: u32, limit: Duration) -> Result<u32, StoreError> {
        let Link { mut client, state, .. } = self.connect().await?;
        // `WAIT` waits for the latest write of its own connection. A message counts as a write.
        let mut both = redis::pipe();
        both.cmd("PUBLISH").arg(&*state.channel).arg("").ignore();
        both.cmd("WAIT").arg(wanted).arg(limit.as_millis().to_string());
        let (copies,) = self.exchange(&state, both.query_async(&mut client)).await?;
        Ok(copies)
    }

    /// Returns the role that the server had when the connection was opened. Returns `None` without
    /// a connection, or if the user may not call `INFO`.
    pub(super) fn role_at_connect(&self) -> Option<Role> {
        self.connection.read(|link| link.role)?
    }

    /// Asks the server for its role, if there is a connection.
    pub(super) async fn role(&self) -> Option<Role> {
        Role::ask(self.connection.working()?.client).await.ok()?
    }

    /// Whether a new connection leads to another server than the open one.
    pub(super) async fn is_elsewhere(&self) -> bool {
        let Some(Link { state, .. }) = self.connection.working() else { return false };
        let listeners = async {
            let config = AsyncConnectionConfig::new().set_response_timeout(None);
            let server = Client::open(self.settings.clone())?;
            let mut client = server.get_multiplexed_async_connection_with_config(&config).await?;
            let mut question = redis::cmd("PUBSUB");
            question.arg("NUMSUB").arg(&*state.channel);
            question.query_async::<(String, u32)>(&mut client).await
        };
        // Only the server of the open connection has a listener on that connection's channel.
        matches!(listeners.await, Ok((_, 0)))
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
            error
        })
    }

    /// Tells the requests that wait on this connection to repeat their attempts, because their
    /// locks may have moved to another node of the cluster.
    pub(super) fn wake_waiters(&self) {
        if let Some(link) = self.connection.working() {
            self.waiting.disconnect(&link.state.channel);
        }
    }

    async fn connect(&self) -> Result<Link, StoreError> {
        self.connection.get_or_open(self.open()).await
    }

    /// Opens a connection in place of `silent`, on which the server has not finished a call.
    ///
    /// Fails if the call makes progress meanwhile. Such a call is only slow, and repeating it would
    /// run its script twice. While the server cannot be reached, tries again, because its address
    /// may come to lead to another server.
    async fn replace(&self, silent: &Link, progress: &Progress) -> Result<(), StoreError> {
        let before = progress.steps();
        loop {
            let open = async {
                let link = self.open().await?;
                if progress.steps() != before {
                    return Err(StoreError::refused("the old connection still works"));
                }
                silent.state.close(&self.waiting);
                Ok(link)
            };
            match self.connection.replace(silent, open).await {
                Err(error) if error.is_unreachable() => sleep(RECONNECT_PAUSE).await,
                replaced => return replaced,
            }
        }
    }

    async fn open(&self) -> Result<Link, StoreError> {
        let id = RequestId::random().map_err(StoreError::unreachable)?;
        let channel: Arc<str> = self.options.keys.channel(id).into();
        let is_broken = AtomicBool::new(false);
        let silence = Silence::new();
        let state = Arc::new(State { channel, is_broken, silence });
        let push = {
            let waiting = Arc::clone(&self.waiting);
            let state = Arc::clone(&state);
            move |info: PushInfo| -> Result<(), core::convert::Infallible> {
                receive(&waiting, &state, &info);
                Ok(())
            }
        };
        // The engine (`engine.rs`) limits the time of each exchange. A shorter limit in the `redis`
        // crate would discard answers that are merely late.
        let config = AsyncConnectionConfig::new()
            .set_connection_timeout(Some(CONNECT_TIMEOUT))
            .set_response_timeout(None)
            .set_push_sender(push);
        let server = self.settings.clone();
        let explain = match server.addr() {
            ConnectionAddr::Tcp(..) => not_connected_without_tls,
            ConnectionAddr::TcpTls { .. } => not_connected_with_tls,
            _ => not_connected,
        };
        let server = Client::open(server).map_err(StoreError::refused)?;
        let connecting = server.get_multiplexed_async_connection_with_config(&config);
        let mut client = connecting.await.map_err(explain)?;
        let checked = check_policy(client.clone(), &self.options);
        let role = Role::ask(client.clone());
        let subscribed = async {
            let subscribed = client.subscribe(&*state.channel).await;
            subscribed.map_err(|error| not_subscribed(error, &self.options.keys))
        };
        // The subscription and the questions share one round trip.
        let all = async { tokio::try_join!(subscribed, checked, role) };
        let ((), (), role) =
            timeout(CONNECT_TIMEOUT, all).await.map_err(StoreError::unreachable)??;
        let close = {
            let waiting = Arc::clone(&self.waiting);
            let state = Arc::clone(&state);
            Box::new(move || state.close(&waiting))
        };
        let channel = Arc::clone(&state.channel);
        let shared = SharedConnection { client: client.clone(), channel, close };
        // Without `INFO`, each script needs a second command: see `on_master`.
        let lender = role.and_then(|_| Lender::new(&self.settings, shared));
        Ok(Link { client, state, lender, role })
    }
}

/// Refuses a server that may evict held locks, unless the user allows that.
///
/// Every policy except `noeviction` may evict locks, because the keys of locks have an expiry
/// time. Without a memory limit, the server evicts nothing.
pub(super) async fn check_policy(
    client: impl ConnectionLike,
    options: &Options,
) -> Result<(), StoreError> {
    if options.allows_eviction {
        return Ok(());
    }
    let Some(info) = Info::ask(client, "memory").await? else { return Ok(()) };
    match info.get("maxmemory_policy") {
        Some(policy) if policy != "noeviction" && info.get("maxmemory") != Some("0") => {
            Err(StoreError::refused(format!(
                "its maxmemory-policy {policy} may evict held locks: set it to noeviction, or \
                 accept that a lock may have two holders, with ?eviction=allow in the URL or with \
                 Redis::allow_eviction"
            )))
        }
        _ => Ok(()),
    }
}

/// Counts the answers that a call gets before its last one, while it loads its script.
#[derive(Default)]
struct Progress(AtomicU8);

impl Progress {
    fn step(&self) {
        // Relaxed: a single task uses the counter.
        self.0.fetch_add(1, Ordering::Relaxed);
    }

    fn steps(&self) -> u8 {
        // Relaxed: see `step`.
        self.0.load(Ordering::Relaxed)
    }
}

/// An open connection.
#[derive(Clone)]
struct Link {
    client: MultiplexedConnection,
    state: Arc<State>,
    /// Has the second connection to the same server, which is closed together with this one.
    lender: Option<Arc<Lender>>,
    /// The server's role when the connection was opened. `None` if the user may not call `INFO`.
    role: Option<Role>,
}

impl Connection for Link {
    fn works(&self) -> bool {
        // Relaxed: the flag guards no other data.
        !self.state.is_broken.load(Ordering::Relaxed)
    }
}

/// The state that a connection shares with the handler of its pushes.
struct State {
    /// The channel to which the connection is subscribed. No other connection uses it.
    channel: Arc<str>,
    is_broken: AtomicBool,
    silence: Silence,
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
            }
        }
        PushKind::Disconnection => state.close(waiting),
        _ => {}
    }
}
