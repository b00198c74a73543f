//! The connection that all locks share. It goes to one server at a time.
//!
//! If the connection breaks or the server is silent, the next server is used. If there is only one
//! server, the store reconnects to it, because a router may have forgotten the old connection. The
//! load balancing of tonic is not used, because it would continue to send requests to a
//! server that has stopped. In a cluster of three, that server would get every third request.

use core::error::Error as _;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use http::Uri;
use hyper_util::client::legacy::connect::HttpConnector;
use lockset_api::ErrorKind;
use tokio::sync::watch;
use tokio::time::error::Elapsed;
use tokio::time::{sleep, timeout};
use tonic::transport::{Channel, Endpoint};
use tower::ServiceExt as _;

use super::client::{Client, ping};
use super::config::Config;
use super::error::{
    advised, after_write, has_no_leader, is_about_connection, login_failed, not_connected,
    turned_away,
};
use super::watch::Watches;
use crate::clock::now;
use crate::mutex::Mutex;
use crate::servers::credentials::Secured;
use crate::servers::net::addresses::Addresses;
use crate::servers::net::{Connection, KEEPALIVE, Shared, Silence, Tries};
use crate::store::{Op, StoreError, with_causes};
use crate::url::host_of;

/// How long a server may take to accept a connection and the login before it counts as unreachable.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// The time limit of an exchange that can be repeated on another connection. The limit is several
/// times as long as a write to a slow disk takes. A cluster that has just lost its leader is silent
/// for longer, but then it does not matter which server is asked.
const ASK_ANOTHER: Duration = Duration::from_secs(1);

/// How many tries an exchange gets if the URL names only one server. If that server's cluster has
/// just lost the leader, no exchange gets an answer until the server notices that the leader is
/// gone. The server needs up to two seconds to notice that.
const LEAST_TRIES: usize = 3;

/// How long an exchange is repeated while the servers have no leader. By default, an election takes
/// up to two seconds.
const ELECTION: Duration = Duration::from_secs(3);

/// The pause before the servers are asked again whether they have a leader.
const ELECTION_PAUSE: Duration = Duration::from_millis(100);

/// The servers of one etcd, and the connection to one of them.
pub(super) struct Cluster {
    pub(super) config: Config,
    endpoints: Secured<Vec<Endpoint>>,
    /// One for each server.
    addresses: Vec<Addresses>,
    /// The index of the server for the next connection, modulo the number of servers.
    next: Mutex<usize>,
    link: Shared<Arc<Link>>,
    /// Whether a server has [accepted](Self::confirm_tls) this store's TLS.
    is_accepted: AtomicBool,
}

/// An open connection.
pub(super) struct Link {
    pub(super) client: Client,
    pub(super) broken: Flag,
    pub(super) watches: Watches,
    endpoint: Endpoint,
    silence: Silence,
}

pub(super) struct Answer<T> {
    pub(super) value: T,
    /// Whether the exchange may have run more than once, because an earlier try was not answered.
    pub(super) repeated: bool,
}

impl Cluster {
    pub(super) fn new(config: Config) -> Result<Self, lockset_api::Error> {
        let endpoints = config.endpoints()?;
        Self::of(config, endpoints)
    }

    /// Returns a copy that has the same servers, but no open connection.
    pub(super) fn reopen(&self) -> Result<Self, lockset_api::Error> {
        Self::of(self.config.clone(), self.endpoints.clone())
    }

    fn of(config: Config, endpoints: Secured<Vec<Endpoint>>) -> Result<Self, lockset_api::Error> {
        // Start at a random server, so that the clients of a cluster are spread over its servers.
        let mut random = [0];
        getrandom::fill(&mut random).map_err(|error| {
            let why = "the system gives no random numbers";
            lockset_api::Error::new(ErrorKind::Other, why).with_source(error)
        })?;
        let next = Mutex::new(random[0].into());
        Ok(Self {
            addresses: config.hosts.iter().map(|_| Addresses::default()).collect(),
            config,
            endpoints,
            next,
            link: Shared::default(),
            is_accepted: AtomicBool::new(false),
        })
    }

    /// Runs an exchange on the current connection. If the server does not answer, refuses
    /// temporarily or requires a new login, repeats the exchange on new connections until all
    /// servers have been asked. So the exchange must be safe to repeat.
    pub(super) async fn run<'a, T>(
        &self,
        exchange: impl Fn(Arc<Link>) -> Op<'a, T>,
    ) -> Result<Answer<T>, StoreError> {
        self.run_within(Duration::MAX, exchange).await
    }

    /// Like [`run`](Self::run), for a caller that waits for only `time`. If that time is short, a
    /// silent server is given up sooner, so that another server is asked in time.
    pub(super) async fn run_within<'a, T>(
        &self,
        time: Duration,
        exchange: impl Fn(Arc<Link>) -> Op<'a, T>,
    ) -> Result<Answer<T>, StoreError> {
        let until = now() + ELECTION.min(time / 2);
        let mut failures = Failures::default();
        loop {
            let began = now();
            let error = match self.ask_all(time, &exchange, &mut failures).await {
                Ok(value) => return Ok(Answer { value, repeated: failures.tries.may_have_run() }),
                Err(error) => error,
            };
            let asks_again = if error.is_not_now() {
                // The caller must get this refusal before its own time is over.
                has_no_leader(&error) && now() + (now() - began) < until
            } else {
                // A server is silent until it notices the loss of its leader.
                !error.is_refusal() && failures.was_silent && now() < until
            };
            if !asks_again {
                return Err(advised(failures.error(error), &self.config));
            }
            failures.tries.failed(error);
            sleep(ELECTION_PAUSE).await;
        }
    }

    /// Asks each server until one answers. If none does, prefers a temporary refusal to other
    /// errors, because the refusal shows that the cluster is alive.
    async fn ask_all<'a, T>(
        &self,
        time: Duration,
        exchange: impl Fn(Arc<Link>) -> Op<'a, T>,
        failures: &mut Failures,
    ) -> Result<T, StoreError> {
        // The first server is asked twice, because its connection may have broken unnoticed.
        let servers = self.config.hosts.len();
        let most = (servers + 1).max(LEAST_TRIES);
        let mut refusal = None;
        let mut unreached = Vec::new();
        let mut tried = 0;
        loop {
            let is_last = tried + 1 == most;
            // No server gets more than a third of the time, unless there is no other to ask.
            let share = if servers == 1 || is_last { Duration::MAX } else { time / 3 };
            let limit = match servers {
                // The last try at a single server lasts as long as the caller waits.
                1 if is_last => Duration::MAX,
                // The server may only be slow, so it gets more time for each try.
                1 => ASK_ANOTHER * (1 << tried),
                _ => ASK_ANOTHER.min(share),
            };
            let error = match self.run_once(&exchange, CONNECT_TIMEOUT.min(share), limit).await {
                Err(error) if is_about_connection(&error) => error,
                answer => return answer,
            };
            failures.was_silent |= error.source().is_some_and(|source| source.is::<Elapsed>());
            if error.is_not_now() {
                refusal = Some(error);
            } else if is_last && refusal.is_none() && (servers == 1 || error.may_have_acted()) {
                return Err(error);
            } else if error.is_unreachable() {
                unreached.push(error);
            } else {
                failures.tries.failed(error);
            }
            if is_last {
                return Err(refusal.unwrap_or_else(|| StoreError::of_many(&unreached, 1)));
            }
            tried += 1;
        }
    }

    async fn run_once<'a, T>(
        &self,
        exchange: impl Fn(Arc<Link>) -> Op<'a, T>,
        connect_limit: Duration,
        limit: Duration,
    ) -> Result<T, StoreError> {
        let link = self.link_within(connect_limit).await?;
        let in_flight = link.silence.begin(|| link.broken.set());
        let in_time = timeout(limit, exchange(Arc::clone(&link))).await;
        let answer = in_time.unwrap_or_else(|silent| Err(StoreError::interrupted(silent)));
        in_flight.answered();
        if answer.as_ref().is_err_and(is_about_connection) {
            link.broken.set();
        }
        answer.map_err(|error| self.named(&link.endpoint, error))
    }

    /// Names the server that has failed, if the URL has several.
    fn named(&self, endpoint: &Endpoint, error: StoreError) -> StoreError {
        match endpoint.uri().authority() {
            Some(address) if self.config.hosts.len() > 1 => error.at(address),
            _ => error,
        }
    }

    /// Returns the connection, and opens it if needed.
    pub(super) async fn link(&self) -> Result<Arc<Link>, StoreError> {
        self.link_within(CONNECT_TIMEOUT).await
    }

    async fn link_within(&self, limit: Duration) -> Result<Arc<Link>, StoreError> {
        let open = async {
            let (host, endpoint) = self.next_endpoint();
            let link = timeout(limit, self.connect(host, &endpoint, limit)).await;
            let link = link.unwrap_or_else(|silent| Err(StoreError::unreachable(silent)));
            link.map(Arc::new).map_err(|error| self.named(&endpoint, error))
        };
        self.link.get_or_open(open).await
    }

    /// Returns the server for the next connection. The servers take turns, so if one fails, the
    /// next call returns another.
    fn next_endpoint(&self) -> (usize, Endpoint) {
        let mut endpoints = self.endpoints.current();
        let mut next = self.next.lock();
        let turn = *next % self.config.hosts.len();
        *next = turn + 1;
        (turn, endpoints.swap_remove(turn))
    }

    async fn connect(
        &self,
        host: usize,
        endpoint: &Endpoint,
        limit: Duration,
    ) -> Result<Link, StoreError> {
        let login = self.config.login.complete().map_err(StoreError::refused)?;
        let open = |ip| open_channel(endpoint.clone(), ip, self.config.clone());
        let addresses = &self.addresses[host];
        let name = host_of(&self.config.hosts[host]);
        let channel = addresses.connect(name, limit, open, |_| true).await?;
        // There is another connection only if this one fails.
        addresses.avoid_chosen();
        // Relaxed: the flag guards no other data, and a stale value costs one round trip.
        if self.config.is_tls && !self.is_accepted.load(Ordering::Relaxed) {
            self.confirm_tls(endpoint, &channel).await?;
            // Relaxed: as above.
            self.is_accepted.store(true, Ordering::Relaxed);
        }
        let client = Client::new(channel, login).await.map_err(login_failed)?;
        let watches = Watches::default();
        let endpoint = endpoint.clone();
        Ok(Link { client, broken: Flag::default(), watches, endpoint, silence: Silence::new() })
    }

    /// Fails unless the server answers a question that changes nothing.
    ///
    /// With TLS 1.3, the handshake succeeds for the client even if the server wants another client
    /// certificate. The server then closes the connection, and the first request fails or hangs.
    /// If that request were an attempt, its outcome would count as unknown.
    async fn confirm_tls(&self, endpoint: &Endpoint, channel: &Channel) -> Result<(), StoreError> {
        let why = "there is no answer after the TLS handshake";
        match timeout(ASK_ANOTHER, ping(channel)).await {
            Ok(Ok(())) => Ok(()),
            Ok(Err(status)) => {
                let said = with_causes(why.into(), status.source());
                Err(turned_away(&self.with_alert(endpoint, said).await, &self.config))
            }
            Err(_) => Err(turned_away(why, &self.config).timed_out()),
        }
    }

    /// Adds the server's alert to the text of an error that has missed it.
    #[cfg_attr(
        not(feature = "etcd-tls"),
        allow(unused_variables, clippy::unused_async, reason = "only for TLS")
    )]
    async fn with_alert(&self, endpoint: &Endpoint, said: String) -> String {
        #[cfg(feature = "etcd-tls")]
        if let Some(host) = endpoint.uri().authority()
            && !crate::servers::credentials::is_client_rejected(&said)
            && let Some(alert) =
                crate::servers::handshake::failure(host.as_str(), self.endpoints.certificates())
                    .await
        {
            return format!("{said}: {alert}");
        }
        said
    }
}

/// Connects to `endpoint`, at the address `ip` if there is one. TLS checks the endpoint's name.
async fn open_channel(
    endpoint: Endpoint,
    ip: Option<IpAddr>,
    config: Config,
) -> Result<Channel, StoreError> {
    let target = match ip.zip(endpoint.uri().port_u16()) {
        Some(address) => {
            let uri = format!("http://{}", SocketAddr::from(address));
            uri.parse().map_err(StoreError::unreachable)?
        }
        None => endpoint.uri().clone(),
    };
    let mut tcp = HttpConnector::new();
    tcp.enforce_http(false);
    tcp.set_nodelay(true);
    tcp.set_keepalive(Some(KEEPALIVE.idle));
    tcp.set_keepalive_interval(Some(KEEPALIVE.interval));
    tcp.set_keepalive_retries(Some(KEEPALIVE.probes));
    let connecting = endpoint.connect_with_connector(tcp.map_request(move |_| Uri::clone(&target)));
    connecting.await.map_err(|error| not_connected(error, &config))
}

/// The failed tries of an exchange.
#[derive(Default)]
struct Failures {
    tries: Tries,
    /// Whether a try has timed out.
    was_silent: bool,
}

impl Failures {
    /// Returns the error of the whole exchange, whose tries have ended with `last`.
    fn error(self, last: StoreError) -> StoreError {
        if last.is_refusal() {
            last
        } else if last.is_not_now() && self.tries.may_have_run() {
            after_write(last)
        } else {
            self.tries.error(last)
        }
    }
}

impl Connection for Link {
    fn works(&self) -> bool {
        !self.broken.is_set()
    }
}

/// An event that happens once, and that any number of tasks can wait for.
#[derive(Debug)]
pub(super) struct Flag(watch::Sender<bool>);

impl Default for Flag {
    fn default() -> Self {
        Self(watch::Sender::new(false))
    }
}

impl Flag {
    pub(super) fn set(&self) {
        self.0.send_replace(true);
    }

    pub(super) fn is_set(&self) -> bool {
        *self.0.borrow()
    }

    /// Resolves once the flag is set. Cancel-safe.
    pub(super) async fn wait(&self) {
        // `self` keeps the sender alive, so the wait ends only when the flag is set.
        drop(self.0.subscribe().wait_for(|set| *set).await);
    }
}
