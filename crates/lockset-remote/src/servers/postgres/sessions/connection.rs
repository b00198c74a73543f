//! Opens sessions, each on a connection of its own, and keeps idle sessions for reuse.

use core::future::pending;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use tokio::sync::{OnceCell, oneshot};
use tokio::time::timeout;
use tokio_postgres::types::{ToSql, Type};
use tokio_postgres::{Client, Row};

use super::recovery::Recovery;
use super::requests::Trace;
use super::setup::prepare;
use super::statements::Statements;
use super::sweep::{Rights, Sweeper};
use super::{SessionLeases, records};
use crate::RequestId;
use crate::clock::now;
use crate::mutex::Mutex;
use crate::process::Unfinished;
use crate::servers::net::{Connection, longest_silence};
use crate::servers::pool::{Found, Need, Permit, Pool, Pooled};
use crate::servers::postgres::config::Settings;
use crate::servers::postgres::error::{NO_SESSION, ReadOnly, failed};
use crate::servers::postgres::hosts::Hosts;
use crate::servers::postgres::tables::Tables;
use crate::servers::postgres::transport::{Link, Task, one};
use crate::store::{LossNotice, StoreError};
use crate::transaction::Strength;

/// How long the server keeps an idle session that holds no lock: a minute, in milliseconds.
pub(super) const KEEP: &str = "60000";

/// A session that has been idle for longer than this is not used again. This limit is well below
/// `KEEP`, so that the server does not end the session just before its next use.
const MAX_IDLE: Duration = Duration::from_secs(30);

pub(super) const OPEN_TIMEOUT: Duration = Duration::from_secs(20);

/// The time limit for a second connection to end a session, or to query the state of a wait.
pub(super) const SIDE_TIMEOUT: Duration = Duration::from_secs(2);

/// A statement that waits for a lock delays `CREATE INDEX CONCURRENTLY` in other sessions. Once a
/// waiter has detected such a delay, waiters poll for this long, instead of joining the server's
/// queue. The time is long because a migration often builds several indexes.
const INDEX_TIME: Duration = Duration::from_secs(30);

impl SessionLeases {
    /// Opens the store's first session, which tells how many connections the store may have.
    pub(super) async fn start(&self) -> Result<(), StoreError> {
        let first = || async {
            let (session, _) = self.server.session(Need::Urgent).await?;
            let allowed = session.allowed_connections;
            self.server.keep(session);
            Ok(allowed)
        };
        self.server.pool.start(first).await
    }

    /// Runs an exchange with the server in a session that holds no lock. If an idle session turns
    /// out to be broken, or its server has become read-only, runs the exchange again in another
    /// session. So the exchange must recognise what an earlier run has done. `time_limit` is how
    /// long the caller waits for the answer.
    pub(super) async fn in_session<T, F>(
        &self,
        need: Need,
        time_limit: Duration,
        mut exchange: impl FnMut(Arc<Session>) -> F,
    ) -> Result<T, StoreError>
    where
        F: Future<Output = Result<T, StoreError>>,
    {
        self.start().await?;
        loop {
            let (session, is_new) = self.server.session(need).await?;
            let done = exchange(Arc::clone(&session));
            if is_new {
                self.requests.forget_ended();
                return done.await;
            }
            match timeout(longest_silence(time_limit), done).await {
                Ok(Err(_)) if session.has_ended() => {}
                Ok(Err(error)) if ReadOnly::is_cause_of(&error) => self.server.pool.clear(),
                Ok(done) => return done,
                // The other connections are probably broken, too.
                Err(_) => self.server.pool.clear(),
            }
        }
    }
}

/// The connections of a store, and what they have found out about the server.
pub(super) struct Server {
    pub(super) tables: Tables,
    /// Dropped before `hosts`, whose end closes all connections without a goodbye.
    pub(super) pool: Pool<Arc<Session>>,
    pub(super) hosts: Arc<Hosts>,
    pub(super) sweeper: Sweeper,
    /// Set once `refuse_poolers` has found that each connection keeps its own session. A connection
    /// pooler may move a connection from one session to another.
    pub(super) has_no_pooler: OnceCell<()>,
    /// Before this instant, no statement may wait for a lock, because another session is building
    /// an index.
    index_until: Mutex<Option<Instant>>,
}

impl Server {
    pub(super) fn new(settings: &Settings) -> Arc<Self> {
        Arc::new(Self {
            hosts: Arc::new(Hosts::new(settings)),
            tables: settings.tables.clone(),
            pool: Pool::new(settings.connection_limit),
            sweeper: Sweeper::default(),
            has_no_pooler: OnceCell::new(),
            index_until: Mutex::default(),
        })
    }

    /// Returns a session that holds no lock, and whether that session is new.
    pub(super) async fn session(
        self: &Arc<Self>,
        need: Need,
    ) -> Result<(Arc<Session>, bool), StoreError> {
        let permit = match self.pool.get(need, MAX_IDLE).await {
            Found::Idle(session) => return Ok((session, false)),
            Found::Room(permit) => permit,
        };
        let (reply, answer) = oneshot::channel();
        let server = Arc::clone(self);
        // This task continues if the caller gives up. So if an attempt times out before the session
        // is open, a later attempt can use the session.
        tokio::spawn(async move {
            let opened = timeout(OPEN_TIMEOUT, Session::open(&server, permit)).await;
            let opened = opened.unwrap_or_else(|late| Err(StoreError::unreachable(late)));
            if let Err(Ok(session)) = reply.send(opened.map(Arc::new)) {
                server.keep(session);
            }
        });
        answer.await.map_err(StoreError::unreachable)?.map(|session| (session, true))
    }

    /// Keeps a session for the next request. The session must hold no lock.
    pub(super) fn keep(&self, session: Arc<Session>) {
        session.unwatch();
        self.pool.keep(session);
    }

    /// Runs a query on a new connection to the host of `session`. The connection is closed
    /// afterwards, because a server or a pooler may allow only a few connections.
    ///
    /// # Errors
    ///
    /// [`NO_SESSION`] if the connection was accepted, but the query was not answered.
    pub(super) async fn ask_aside(
        &self,
        session: &Session,
        query: &str,
        parameters: &[(&(dyn ToSql + Sync), Type)],
    ) -> Result<Row, StoreError> {
        let _permit = self.pool.room(Need::Ordinary).await;
        let connected = timeout(SIDE_TIMEOUT, self.hosts.connect(session.host)).await;
        let Link { client, mut wire, .. } = connected.map_err(StoreError::unreachable)??;
        let rows = timeout(SIDE_TIMEOUT, client.query_typed(query, parameters)).await;
        let row = one(rows.map_err(|_| StoreError::not_now(NO_SESSION))?)?;
        // Dropping the client tells the server that the connection ends.
        drop(client);
        drop(timeout(SIDE_TIMEOUT, wire.ended()).await);
        Ok(row)
    }

    /// Whether a statement that waits for a lock could delay the building of an index.
    pub(super) fn builds_index(&self) -> bool {
        self.index_until.lock().is_some_and(|until| now() < until)
    }

    pub(super) fn note_index(&self) {
        *self.index_until.lock() = Some(now() + INDEX_TIME);
    }
}

/// A session. Dropping it closes its connection, even during a statement. The server then ends the
/// session.
pub(super) struct Session {
    pub(super) client: Arc<Client>,
    /// Owns the connection, and reports its end.
    _wire: Task,
    life: Arc<Life>,
    /// Unique. The server shows it in the application name while the session has no request.
    name: RequestId,
    /// The position of the server in the URL.
    host: usize,
    /// The id of the server process that runs the session.
    pub(super) process: i32,
    allowed_connections: usize,
    pub(super) recovery: Recovery,
    pub(super) rights: Rights,
    pub(super) tables: Tables,
    exclusive: OnceCell<Statements>,
    shared: OnceCell<Statements>,
}

/// What a session shares with the task of its connection.
struct Life {
    permit: Permit,
    end: Mutex<End>,
}

/// Whether a session has ended, and the lease that ends with it.
#[derive(Default)]
struct End {
    has_ended: bool,
    lease: Option<Watched>,
}

/// The lease that a session holds.
pub(super) struct Watched {
    pub(super) key: i64,
    pub(super) id: RequestId,
    pub(super) notice: LossNotice,
}

impl Session {
    /// Connects, and checks that the connection has a session of its own on a suitable server.
    async fn open(server: &Server, permit: Permit) -> Result<Self, StoreError> {
        let primary = server.hosts.primary().await?;
        let deposed = server.hosts.deposed(primary.lineage);
        let name = prepare(&primary, server).await?;
        let recovery = Recovery::of(&primary, &server.tables).await?;
        let Link { client, mut wire, .. } = primary.link;
        let client = Arc::new(client);
        let rights = Rights::ask(&client, &server.tables).await?;
        let life = Arc::new(Life { permit, end: Mutex::default() });
        let to_end = Arc::clone(&life);
        let at_exit = end_record_at_exit(Arc::downgrade(&client), server.tables.clone(), &life);
        let wire = Task::spawn(async move {
            tokio::select! {
                () = wire.ended() => {}
                () = deposed => {}
                () = at_exit => {}
            }
            // The holder is told before the connection closes.
            to_end.end();
        });
        Ok(Self {
            client,
            _wire: wire,
            life,
            name,
            host: primary.host,
            process: primary.facts.process,
            allowed_connections: primary.facts.connections,
            recovery,
            rights,
            tables: server.tables.clone(),
            exclusive: OnceCell::new(),
            shared: OnceCell::new(),
        })
    }

    /// Returns the trace of the request `id` in this session.
    pub(super) const fn trace(&self, id: RequestId) -> Trace {
        Trace { id, session: self.name }
    }

    pub(super) fn has_ended(&self) -> bool {
        self.client.is_closed() || self.life.end.lock().has_ended
    }

    /// Uses the lease's notice to report the session's end. If the session has ended already,
    /// reports that at once. Replaces an earlier notice.
    pub(super) fn watch(&self, lease: Watched) {
        let mut end = self.life.end.lock();
        if end.has_ended {
            drop(end);
            return lease.notice.tell();
        }
        end.lease = Some(lease);
    }

    pub(super) fn unwatch(&self) {
        self.life.end.lock().lease = None;
    }

    /// Returns the statements for locks of this strength. The first call prepares them.
    pub(super) async fn statements(&self, strength: Strength) -> Result<&Statements, StoreError> {
        let prepared = match strength {
            Strength::Exclusive => &self.exclusive,
            Strength::Shared => &self.shared,
        };
        let prepare = || Statements::prepare(&self.client, &self.tables, strength);
        prepared.get_or_try_init(prepare).await.map_err(failed)
    }
}

impl Connection for Session {
    fn works(&self) -> bool {
        !self.has_ended()
    }
}

impl Pooled for Session {
    const ADVICE: &'static str = "raise `connection_limit` in the URL, or switch all users of \
        these locks to `leases=rows`, where a lease takes no connection";

    fn permit(&self) -> &Permit {
        &self.life.permit
    }
}

impl Life {
    fn end(&self) {
        let mut end = self.end.lock();
        end.has_ended = true;
        let lease = end.lease.take();
        drop(end);
        if let Some(lease) = lease {
            lease.notice.tell();
        }
        // The session may never be dropped, for example if its lease has become a ticket.
        self.permit.give_back();
    }
}

/// When the process exits with a lease that it has not dropped, ends the lease's record. The
/// session keeps the advisory lock for the other threads, so the lock is free as soon as the
/// process is gone. The future never resolves.
fn end_record_at_exit(
    client: Weak<Client>,
    tables: Tables,
    life: &Arc<Life>,
) -> impl Future<Output = ()> + use<> {
    let unfinished = Unfinished::on_driver();
    let life = Arc::clone(life);
    async move {
        if let Some(unfinished) = unfinished {
            unfinished.process_ends().await;
            let lease = life.end.lock().lease.as_ref().map(|lease| (lease.key, lease.id));
            if let Some(((key, id), client)) = lease.zip(client.upgrade()) {
                drop(records::end(&client, &tables, key, id).await);
            }
        }
        pending().await
    }
}
