//! The connection that all locks share, and the sessions (etcd leases) that are kept alive over it.
//! The connection goes to one server at a time.
//!
//! If the connection breaks or the server is silent, the next server is used. If there is only one
//! server, the store reconnects to it, because a router may have forgotten the old connection. The
//! load balancing of `etcd_client` is not used, because it would continue to send requests to a
//! server that has stopped. In a cluster of three, that server would get every third request.

use std::sync::Arc;
use std::time::{Duration, Instant};

use etcd_client::{
    Channel, Client, ConnectOptions, Error, LeaseKeepAliveStream, LeaseKeeper, ResponseHeader,
};
use lockset_api::ErrorKind;
use tokio::sync::{Mutex as AsyncMutex, watch};
use tokio::time::timeout;
use tonic::transport::Endpoint;

use super::config::{Servers, Tls, endpoints};
use super::error::{NOT_FOUND, failed, is_about_connection, is_session_gone, login_failed};
use crate::clock::now;
use crate::mutex::Mutex;
use crate::servers::net::{Connection, Shared, Silence, Tries};
use crate::store::{Op, StoreError};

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

/// The servers of one etcd, and the connection to one of them.
pub(super) struct Cluster {
    user: Option<(String, String)>,
    endpoints: Vec<Endpoint>,
    /// The index of the server for the next connection, modulo the number of servers.
    next: Mutex<usize>,
    link: Shared<Arc<Link>>,
}

/// An open connection.
pub(super) struct Link {
    pub(super) client: Client,
    pub(super) broken: Flag,
    silence: Silence,
}

pub(super) struct Answer<T> {
    pub(super) value: T,
    /// Whether the exchange may have run more than once, because an earlier try was not answered.
    pub(super) repeated: bool,
}

impl Cluster {
    pub(super) fn new(servers: Servers, tls: &Tls) -> Result<Self, lockset_api::Error> {
        let endpoints = endpoints(&servers, tls)?;
        Self::of(servers.user, endpoints)
    }

    /// Returns a copy that has the same servers, but no open connection.
    pub(super) fn reopen(&self) -> Result<Self, lockset_api::Error> {
        Self::of(self.user.clone(), self.endpoints.clone())
    }

    fn of(
        user: Option<(String, String)>,
        endpoints: Vec<Endpoint>,
    ) -> Result<Self, lockset_api::Error> {
        // Start at a random server, so that the clients of a cluster are spread over its servers.
        let mut random = [0];
        getrandom::fill(&mut random).map_err(|error| {
            let why = "the system gives no random numbers";
            lockset_api::Error::new(ErrorKind::Other, why).with_source(error)
        })?;
        let next = Mutex::new(random[0].into());
        Ok(Self { user, endpoints, next, link: Shared::default() })
    }

    /// Runs an exchange on the current connection. If the server does not answer, refuses
    /// temporarily or requires a new login, repeats the exchange on new connections until all
    /// servers have been asked. So the exchange must be safe to repeat.
    pub(super) async fn run<'a, T>(
        &self,
        exchange: impl Fn(Arc<Link>) -> Op<'a, T>,
    ) -> Result<Answer<T>, StoreError> {
        let mut tries = Tries::default();
        // An idle connection may have broken unnoticed, so a try on it does not count towards the
        // number of tries.
        let servers = self.endpoints.len();
        let most = (servers + usize::from(self.link.working().is_some())).max(LEAST_TRIES);
        let mut limit = ASK_ANOTHER;
        for _ in 1..most {
            match self.run_once(&exchange, limit).await {
                Err(error) if is_about_connection(&error) => tries.failed(error),
                answer => {
                    let repeated = tries.may_have_run();
                    return answer.map(|value| Answer { value, repeated });
                }
            }
            if servers == 1 {
                // The server may only be slow, so it gets more time for the next try.
                limit *= 2;
            }
        }
        // If there is only one server, the last try lasts as long as the caller waits.
        let limit = if servers == 1 { Duration::MAX } else { ASK_ANOTHER };
        match self.run_once(&exchange, limit).await {
            Ok(value) => Ok(Answer { value, repeated: tries.may_have_run() }),
            Err(last) => Err(tries.error(last)),
        }
    }

    async fn run_once<'a, T>(
        &self,
        exchange: impl Fn(Arc<Link>) -> Op<'a, T>,
        limit: Duration,
    ) -> Result<T, StoreError> {
        let link = self.link().await?;
        let in_flight = link.silence.begin(|| link.broken.set());
        let in_time = timeout(limit, exchange(Arc::clone(&link))).await;
        let answer = in_time.unwrap_or_else(|silent| Err(StoreError::interrupted(silent)));
        in_flight.answered();
        if answer.as_ref().is_err_and(is_about_connection) {
            link.broken.set();
        }
        answer
    }

    /// Returns the connection, and opens it if needed.
    pub(super) async fn link(&self) -> Result<Arc<Link>, StoreError> {
        let open = async {
            let link = timeout(CONNECT_TIMEOUT, self.connect(self.next_endpoint())).await;
            link.map_err(StoreError::unreachable)?.map(Arc::new)
        };
        self.link.get_or_open(open).await
    }

    /// Returns the server for the next connection. The servers take turns, so if one fails, the
    /// next call returns another.
    fn next_endpoint(&self) -> &Endpoint {
        let mut next = self.next.lock();
        let turn = *next % self.endpoints.len();
        *next = turn + 1;
        &self.endpoints[turn]
    }

    async fn connect(&self, endpoint: &Endpoint) -> Result<Link, StoreError> {
        let channel = endpoint.connect().await.map_err(StoreError::unreachable)?;
        let mut options = ConnectOptions::new();
        if let Some((user, password)) = &self.user {
            options = options.with_user(user, password).with_auto_token_refresh(true);
        }
        let client = Client::from_channel(Channel::Tonic(channel), Some(options)).await;
        let client = client.map_err(login_failed)?;
        Ok(Link { client, broken: Flag::default(), silence: Silence::new() })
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

/// A lease of etcd. The lease and its keys exist as long as this process keeps the lease alive.
///
/// Only the leader answers a keep-alive, from its memory. A leader that was replaced without
/// noticing may answer as well (etcd before 3.4.31 and 3.5.13, issue 15247), but its answer means
/// nothing. So with each keep-alive, the client sends a read that a majority has to confirm. Both
/// answers contain the term of their leader (`raft_term`). If the keep-alive's term is at least as
/// high as the read's term, the current leader has answered. The holders then count the TTL from a
/// point in time before both requests were sent.
///
/// The server counts the TTL from a later point in time. If the leader that answered is still the
/// leader, it started the TTL anew when it answered. If that leader has been replaced since, the
/// new leader started the TTL anew when it took over.
pub(super) struct Session {
    /// The id of etcd's lease.
    pub(super) id: i64,
    /// The TTL that holders rely on. The server gets this TTL rounded up to whole seconds.
    pub(super) ttl: Duration,
    /// Set when the session has ended on the server, or was given up.
    pub(super) lost: Flag,
    state: Mutex<State>,
    /// Only one keep-alive is sent at a time. A caller that waits for this mutex can often use the
    /// answer that the previous caller received.
    stream: AsyncMutex<Option<Stream>>,
}

struct State {
    /// The latest keep-alive that was answered.
    kept: KeepAlive,
    /// A point in time before the session was created, or before its latest valid keep-alive was
    /// sent. The server started to count the TTL later than that.
    proven: Instant,
    /// The number of times that the session's unanswered attempts were cancelled (*recalled*), as
    /// far as this process knows: see `acquire.rs`.
    recalls: i64,
}

#[derive(Clone, Copy)]
struct KeepAlive {
    /// An instant just before the keep-alive was sent.
    asked: Instant,
    /// The Raft term of the leader that answered it.
    term: u64,
}

/// A stream of keep-alives and their answers, in the same order.
struct Stream {
    link: Arc<Link>,
    requests: LeaseKeeper,
    answers: LeaseKeepAliveStream,
}

impl Session {
    pub(super) async fn begin(link: Arc<Link>, ttl: Duration) -> Result<Self, StoreError> {
        let asked = now();
        // etcd counts in whole seconds.
        let seconds = ttl.as_secs() + u64::from(ttl.subsec_nanos() > 0);
        let seconds = i64::try_from(seconds).map_err(StoreError::refused)?;
        let granted = link.client.lease_client().grant(seconds, None).await.map_err(failed)?;
        if granted.ttl() < seconds {
            let why = format!("it refused a TTL of {seconds} s, and offered {} s", granted.ttl());
            return Err(StoreError::refused(why));
        }
        // The creation of the session counts as a valid keep-alive under any leader, because a
        // majority has confirmed the creation.
        let kept = KeepAlive { asked, term: u64::MAX };
        let state = Mutex::new(State { kept, proven: asked, recalls: 0 });
        let (lost, stream) = (Flag::default(), AsyncMutex::default());
        Ok(Self { id: granted.id(), ttl, lost, state, stream })
    }

    /// Ends a session that was given up, which deletes all its keys. Does nothing for `None`.
    pub(super) async fn end(link: Arc<Link>, session: Option<Arc<Self>>) -> Result<(), StoreError> {
        let Some(session) = session else { return Ok(()) };
        match link.client.lease_client().revoke(session.id).await.map_err(failed) {
            Err(error) if !is_session_gone(&error) => Err(error),
            _ => Ok(()),
        }
    }

    /// Whether new requests can use this session.
    pub(super) fn is_good(&self) -> bool {
        !self.lost.is_set() && self.proven() + self.ttl > now()
    }

    /// Gives the session up and returns true if its TTL is over, as far as this process knows.
    ///
    /// All its holders have lost their leases by then, and no later keep-alive is accepted. So the
    /// session can be ended on the server without harm.
    pub(super) fn give_up(&self) -> bool {
        let state = self.state.lock();
        let is_over = state.proven + self.ttl <= now();
        if is_over {
            // Set while the state is locked, so that no keep-alive is accepted in between.
            self.lost.set();
        }
        is_over
    }

    /// Marks the session as lost if `error` says that the session is gone. Returns whether the
    /// session is lost.
    pub(super) fn is_lost_after(&self, error: &StoreError) -> bool {
        if is_session_gone(error) {
            self.lost.set();
        }
        self.lost.is_set()
    }

    /// Returns an instant that is certainly before the server last started to count the TTL.
    pub(super) fn proven(&self) -> Instant {
        self.state.lock().proven
    }

    pub(super) fn recalls(&self) -> i64 {
        self.state.lock().recalls
    }

    pub(super) fn were_recalled(&self, recalls: i64) {
        self.state.lock().recalls = recalls;
    }

    /// Runs an exchange together with a keep-alive. `exchange` returns its value and the Raft term
    /// of the leader that answered the exchange. This function returns the value and an instant:
    /// the server keeps the session for at least its TTL from that instant on.
    pub(super) fn with_keep_alive<'a, T: Send + 'a>(
        &'a self,
        link: Arc<Link>,
        exchange: impl Future<Output = Result<(T, u64), StoreError>> + Send + 'a,
    ) -> Op<'a, (T, Instant)> {
        Box::pin(async move { self.run_with_keep_alive(&link, exchange).await })
    }

    async fn run_with_keep_alive<T>(
        &self,
        link: &Arc<Link>,
        exchange: impl Future<Output = Result<(T, u64), StoreError>>,
    ) -> Result<(T, Instant), StoreError> {
        let asked = now();
        let ((value, term), mut kept) = tokio::try_join!(exchange, self.keep_alive(link, asked))?;
        if kept.term < term {
            // The leader that answered the keep-alive has been replaced, perhaps before the
            // keep-alive was sent. This server knows the new leader by now, so ask again.
            kept = self.keep_alive(link, now()).await?;
        }
        if kept.term < term {
            return Err(StoreError::interrupted("the leader was replaced meanwhile"));
        }
        let mut state = self.state.lock();
        if self.lost.is_set() {
            // The error is a refusal, because the connection is not at fault.
            return Err(StoreError::refused("the session was given up meanwhile"));
        }
        state.proven = state.proven.max(asked);
        Ok((value, asked))
    }

    /// Returns a keep-alive that was sent at `asked` or later, and sends one if needed.
    async fn keep_alive(&self, link: &Arc<Link>, asked: Instant) -> Result<KeepAlive, StoreError> {
        if let Some(kept) = self.keep_alive_since(asked) {
            return Ok(kept);
        }
        let mut stream = self.stream.lock().await;
        if let Some(kept) = self.keep_alive_since(asked) {
            return Ok(kept);
        }
        // Take the stream out until the answer has arrived, so that dropping this call drops the
        // stream, too. Otherwise, the next call would mistake the late answer for its own.
        let open = stream.take().filter(|stream| Arc::ptr_eq(&stream.link, link));
        let mut open = match open {
            Some(open) => open,
            None => {
                let (requests, answers) =
                    link.client.lease_client().keep_alive(self.id).await.map_err(failed)?;
                Stream { link: Arc::clone(link), requests, answers }
            }
        };
        let sent = now();
        open.requests.keep_alive().await.map_err(failed)?;
        let answer = open.answers.message().await.map_err(failed)?;
        let answer = answer.ok_or_else(|| StoreError::interrupted("etcd ended the keep-alives"))?;
        if answer.ttl() <= 0 {
            return Err(failed(Error::LeaseKeepAliveError(NOT_FOUND.into())));
        }
        let kept = KeepAlive { asked: sent, term: term(answer.header()) };
        *stream = Some(open);
        self.state.lock().kept = kept;
        Ok(kept)
    }

    fn keep_alive_since(&self, asked: Instant) -> Option<KeepAlive> {
        Some(self.state.lock().kept).filter(|kept| kept.asked >= asked)
    }
}

/// Returns the Raft term of the leader that gave an answer. The term rises with each election.
pub(super) fn term(header: Option<&ResponseHeader>) -> u64 {
    header.map_or(0, ResponseHeader::raft_term)
}
