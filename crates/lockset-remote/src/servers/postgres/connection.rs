//! Opens and prepares sessions, each on a connection of its own, and keeps idle sessions for reuse.

use std::pin::Pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use lockset_api::Error;
use tokio::sync::{OnceCell, oneshot};
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tokio_postgres::tls::{MakeTlsConnect, TlsConnect};
use tokio_postgres::types::{ToSql, Type};
use tokio_postgres::{CancelToken, Client, Config, NoTls, Row, Socket};

use super::Postgres;
use super::acquire::Statements;
use super::config::{KEEPALIVE, TlsSettings, USER_TIMEOUT};
use super::error::{GRANTS, NO_SESSION, POOLED, described, failed, not_connected};
use crate::RequestId;
use crate::clock::now;
use crate::mutex::Mutex;
use crate::servers::net::{Connection, Idle, longest_silence};
use crate::store::{LossNotice, StoreError};
use crate::transaction::Strength;

/// How long the server keeps an idle session that holds no lock: a minute, in milliseconds.
pub(super) const KEEP: &str = "60000";

/// A session that has been idle for longer than this is not used again. This limit is well below
/// `KEEP`, so that the server does not end the session just before its next use.
const MAX_IDLE: Duration = Duration::from_secs(30);

const OPEN_TIMEOUT: Duration = Duration::from_secs(20);

/// The time limit for the first answer in a new session. It is shorter than an attempt's time
/// limit, so that the caller learns why the attempt failed.
const FIRST_ANSWER: Duration = Duration::from_secs(3);

/// The time limit for a second connection to cancel a wait, or to query the state of that wait.
pub(super) const SIDE_TIMEOUT: Duration = Duration::from_secs(2);

/// A statement that waits for a lock delays `CREATE INDEX CONCURRENTLY` in other sessions. Once a
/// waiter has detected such a delay, waiters poll for this long, instead of joining the server's
/// queue. The time is long because a migration often builds several indexes.
const INDEX_TIME: Duration = Duration::from_secs(30);

impl Postgres {
    /// Runs an exchange with the server in a session that holds no lock. If an idle session turns
    /// out to be broken, runs the exchange again in another session. That is safe, because the end
    /// of a session undoes what was done in it. `patience` is how long the caller waits for the
    /// answer.
    pub(super) async fn in_session<T, F>(
        &self,
        patience: Duration,
        exchange: impl Fn(Arc<Session>) -> F,
    ) -> Result<T, StoreError>
    where
        F: Future<Output = Result<T, StoreError>>,
    {
        loop {
            let (session, is_new) = self.session().await?;
            let done = exchange(Arc::clone(&session));
            if is_new {
                return done.await;
            }
            match timeout(longest_silence(patience), done).await {
                Ok(Err(_)) if session.has_ended() => {}
                Ok(done) => return done,
                // The other connections are probably broken, too.
                Err(_) => self.server.idle.clear(),
            }
        }
    }

    /// Returns a session that holds no lock, and whether that session is new.
    async fn session(&self) -> Result<(Arc<Session>, bool), StoreError> {
        if let Some(session) = self.server.idle.take(MAX_IDLE) {
            return Ok((session, false));
        }
        let (reply, answer) = oneshot::channel();
        let (server, requests) = (Arc::clone(&self.server), Arc::clone(&self.requests));
        // This task continues if the caller gives up. So if an attempt times out before the session
        // is open, a later attempt can use the session.
        tokio::spawn(async move {
            requests.forget_ended();
            let opened = timeout(OPEN_TIMEOUT, Session::open(&server)).await;
            let opened = opened.unwrap_or_else(|late| Err(StoreError::unreachable(late)));
            if let Err(Ok(session)) = reply.send(opened.map(Arc::new)) {
                server.keep(session);
            }
        });
        answer.await.map_err(StoreError::unreachable)?.map(|session| (session, true))
    }
}

pub(super) struct Server {
    pub(super) config: Config,
    transport: Transport,
    /// Set once `refuse_poolers` has found that each connection keeps its own session. A connection
    /// pooler may move a connection from one session to another.
    has_no_pooler: OnceCell<()>,
    idle: Idle<Arc<Session>>,
    /// Before this instant, no statement may wait for a lock, because another session is building
    /// an index.
    index_until: Mutex<Option<Instant>>,
}

impl Server {
    pub(super) fn new(config: Config, tls: &TlsSettings) -> Result<Self, Error> {
        Ok(Self::of(config, Transport::new(tls)?))
    }

    fn of(config: Config, transport: Transport) -> Self {
        let (has_no_pooler, idle, index_until) = Default::default();
        Self { config, transport, has_no_pooler, idle, index_until }
    }

    /// Returns a copy that has the same settings, but no sessions.
    pub(super) fn reopen(&self) -> Self {
        Self::of(self.config.clone(), self.transport.clone())
    }

    /// Keeps a session for the next request. The session must hold no lock.
    pub(super) fn keep(&self, session: Arc<Session>) {
        session.unwatch();
        self.idle.keep(session);
    }

    /// Connects. Returns the client, and the future that drives the connection.
    async fn connect(&self) -> Result<(Client, Wire), StoreError> {
        self.transport.connect(&self.config).await
    }

    /// Runs a query on a connection of its own. The connection is closed afterwards, because a
    /// server or a pooler may allow only a few connections.
    ///
    /// # Errors
    ///
    /// [`NO_SESSION`] if the connection was accepted, but the query was not answered.
    pub(super) async fn ask_aside(
        &self,
        query: &str,
        parameters: &[(&(dyn ToSql + Sync), Type)],
    ) -> Result<Row, StoreError> {
        let connected = timeout(SIDE_TIMEOUT, self.connect()).await;
        let (client, mut wire) = connected.map_err(StoreError::unreachable)??;
        let rows = tokio::select! {
            rows = timeout(SIDE_TIMEOUT, client.query_typed(query, parameters)) => rows,
            () = &mut wire => return Err(StoreError::interrupted("the connection broke")),
        };
        let rows = rows.map_err(|_| StoreError::not_now(NO_SESSION))?.map_err(failed)?;
        // Dropping the client tells the server that the connection ends.
        drop(client);
        drop(timeout(SIDE_TIMEOUT, wire).await);
        one(rows)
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
    pub(super) client: Client,
    wire: JoinHandle<()>,
    /// The id of the server process that runs the session.
    pub(super) process: i32,
    exclusive: OnceCell<Statements>,
    shared: OnceCell<Statements>,
    end: Arc<Mutex<End>>,
}

/// Whether a session has ended, and the notice that reports it.
#[derive(Default)]
struct End {
    has_ended: bool,
    notice: Option<LossNotice>,
}

impl Session {
    /// Connects, and checks that the connection has a session of its own on a suitable server.
    async fn open(server: &Server) -> Result<Self, StoreError> {
        let (client, wire) = server.connect().await?;
        let end = Arc::<Mutex<End>>::default();
        let to_report = Arc::clone(&end);
        // This drives the connection until it closes.
        let wire = tokio::spawn(async move {
            wire.await;
            report_end(&to_report);
        });
        let (exclusive, shared) = (OnceCell::new(), OnceCell::new());
        let mut session = Self { client, wire, process: 0, exclusive, shared, end };
        session.process = prepare(&session.client, server).await?;
        Ok(session)
    }

    pub(super) fn has_ended(&self) -> bool {
        self.client.is_closed() || self.end.lock().has_ended
    }

    /// Uses `notice` to report the session's end. If the session has ended already, reports that at
    /// once. Replaces an earlier notice.
    pub(super) fn watch(&self, notice: LossNotice) {
        let mut end = self.end.lock();
        if end.has_ended {
            drop(end);
            return notice.tell();
        }
        end.notice = Some(notice);
    }

    pub(super) fn unwatch(&self) {
        self.end.lock().notice = None;
    }

    /// Returns the statements for locks of this strength. The first call prepares them.
    pub(super) async fn statements(&self, strength: Strength) -> Result<&Statements, StoreError> {
        let prepared = match strength {
            Strength::Exclusive => &self.exclusive,
            Strength::Shared => &self.shared,
        };
        let prepare = || Statements::prepare(&self.client, strength);
        prepared.get_or_try_init(prepare).await.map_err(failed)
    }

    /// Returns the id of the request whose lock this session holds, or an empty string if there is
    /// no such request.
    ///
    /// This also renews the lease, because the server then counts the session's idle time anew.
    pub(super) async fn holder(&self) -> Result<String, StoreError> {
        const HOLDER: &str =
            "SELECT coalesce(current_setting('lockset.request', true), '') AS request";
        let row = self.client.query_typed(HOLDER, &[]).await.map_err(failed)?;
        one(row)?.try_get(0).map_err(StoreError::refused)
    }

    /// Cancels a wait, if there is one, and releases all locks of the session.
    pub(super) async fn clean(&self, server: &Server) -> Result<(), StoreError> {
        // The server answers the query below only after the waiting statement has ended. If the
        // cancel request fails, the query takes longer, or fails as well.
        let cancelled = server.transport.cancel(self.client.cancel_token());
        drop(timeout(SIDE_TIMEOUT, cancelled).await);
        let unlock = "SELECT pg_advisory_unlock_all()";
        self.client.query_typed(unlock, &[]).await.map(drop).map_err(failed)
    }
}

impl Connection for Session {
    fn works(&self) -> bool {
        !self.has_ended()
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        // Otherwise the connection would stay open until all pending answers have arrived.
        self.wire.abort();
    }
}

fn report_end(end: &Mutex<End>) {
    let mut end = end.lock();
    end.has_ended = true;
    let notice = end.notice.take();
    drop(end);
    if let Some(notice) = notice {
        notice.tell();
    }
}

/// Returns the only row of an answer. A statement that takes a lock returns no row if its session
/// already holds a lock. Only a pooler can cause that, by giving the session to two clients.
pub(super) fn one(rows: Vec<Row>) -> Result<Row, StoreError> {
    rows.into_iter().next().ok_or_else(|| StoreError::refused(POOLED))
}

/// Prepares a session, and returns the id of the server process that runs the session.
async fn prepare(client: &Client, server: &Server) -> Result<i32, StoreError> {
    let facts = timeout(FIRST_ANSWER, client.query_typed(FACTS, &[])).await;
    let facts = facts.map_err(|_| StoreError::not_now(NO_SESSION))?;
    let facts = one(facts.map_err(failed)?)?;
    let fact = |name| facts.try_get::<_, bool>(name).map_err(StoreError::refused);
    refuse_other_servers(&facts)?;
    if fact("is_standby")? {
        let why = "it is a standby, whose locks are independent of the primary's; connect to \
                   the primary";
        return Err(match server.has_no_pooler.initialized() {
            // An earlier connection found a primary here, so this is probably a failover.
            true => StoreError::not_now(why),
            false => StoreError::refused(why),
        });
    }
    let name = RequestId::random().map_err(StoreError::refused)?.to_string();
    let texts = [&*name, KEEP];
    client.query_typed(SETTINGS, &typed(&texts)).await.map_err(failed)?;
    detect_lost_clients(client).await?;
    if !fact("has_tables")? {
        create_tables(client, fact("has_schema")?).await?;
    }
    server.has_no_pooler.get_or_try_init(|| refuse_poolers(client, &name, server)).await?;
    if session_name(client).await? != name {
        return Err(StoreError::refused(POOLED));
    }
    facts.try_get("process").map_err(StoreError::refused)
}

/// The first version of PostgreSQL that can end idle sessions, and that can detect a lost client
/// during a wait.
const OLDEST: i32 = 140_000;

const FACTS: &str = "SELECT version() AS version,
        current_setting('server_version_num')::int AS number,
        pg_is_in_recovery() AS is_standby,
        to_regnamespace('lockset') IS NOT NULL AS has_schema,
        to_regclass('lockset.granted') IS NOT NULL
            AND to_regclass('lockset.reserved') IS NOT NULL AS has_tables,
        pg_backend_pid() AS process";

/// Gives the session the unique name `$1`, and sets everything that a lock relies on, because the
/// database's defaults may differ. `$2` is how long the session may be idle.
///
/// `synchronous_commit`: each grant has a fence, a number that must rise from grant to grant.
/// Fences are reserved in advance, and the reservation must be on disk before the first of these
/// fences is granted. Otherwise the same fences could be granted again after a crash.
/// `plan_cache_mode`: planning a statement takes longer than executing it. So a session plans each
/// statement once, instead of at each of the first five executions.
const SETTINGS: &str = "SELECT set_config('lockset.session', $1, false),
        set_config('lockset.request', '', false),
        set_config('application_name', 'lockset', false),
        set_config('idle_session_timeout', $2, false),
        set_config('statement_timeout', '0', false),
        set_config('lock_timeout', '0', false),
        set_config('default_transaction_isolation', 'read committed', false),
        set_config('default_transaction_read_only', 'off', false),
        set_config('plan_cache_mode', 'force_generic_plan', false),
        set_config('synchronous_commit', CASE current_setting('synchronous_commit')
            WHEN 'off' THEN 'on' ELSE current_setting('synchronous_commit') END, false)";

/// Refuses versions that are too old, and servers other than PostgreSQL. Some other servers speak
/// PostgreSQL's protocol and report success for advisory locks, but lock nothing.
fn refuse_other_servers(facts: &Row) -> Result<(), StoreError> {
    let version: &str = facts.try_get("version").map_err(StoreError::refused)?;
    let number: i32 = facts.try_get("number").map_err(StoreError::refused)?;
    if !version.starts_with("PostgreSQL ") {
        let why = format!("{version:?} is not PostgreSQL, whose advisory locks are needed");
        return Err(StoreError::refused(why));
    }
    if number < OLDEST {
        let why = format!(
            "{version:?} is too old: version 14 is the first that can end the session of a silent \
             holder (idle_session_timeout)"
        );
        return Err(StoreError::refused(why));
    }
    Ok(())
}

/// Lets the server detect a lost client, if the server's operating system supports that.
async fn detect_lost_clients(client: &Client) -> Result<(), StoreError> {
    const SETTINGS: &str = "SELECT set_config('client_connection_check_interval', $1, false),
        set_config('tcp_keepalives_idle', $2, false),
        set_config('tcp_keepalives_interval', $3, false),
        set_config('tcp_keepalives_count', $4, false),
        set_config('tcp_user_timeout', $5, false)";
    /// How often a backend that waits for a lock checks its client's connection, in milliseconds.
    const CHECK_INTERVAL: &str = "500";

    let (idle, interval, count) = KEEPALIVE;
    let (idle, interval) = (idle.as_secs().to_string(), interval.as_secs().to_string());
    let (count, user) = (count.to_string(), USER_TIMEOUT.as_millis().to_string());
    let texts = [CHECK_INTERVAL, &idle, &interval, &count, &user];
    match client.query_typed(SETTINGS, &typed(&texts)).await {
        // The server's operating system rejects at least one of these settings. In that case, no
        // setting is changed.
        Err(error) if error.code().is_some_and(|state| state.code() == "22023") => Ok(()),
        set => set.map(drop).map_err(failed),
    }
}

/// The last grant of each lock. The table is unlogged, so a crash empties it. `before` is the
/// previous fence. The columns after `before` are only for display.
const GRANTED: &str = "CREATE UNLOGGED TABLE IF NOT EXISTS lockset.granted (
        key bigint PRIMARY KEY,
        fence bigint NOT NULL,
        before bigint,
        name text NOT NULL,
        request text NOT NULL,
        who text NOT NULL,
        granted timestamptz NOT NULL
    ) WITH (fillfactor = 50)";

/// The table that stores, for each lock, the number at which the fences continue after a crash. All
/// fences that were granted are less than `below`.
const RESERVED: &str = "CREATE TABLE IF NOT EXISTS lockset.reserved (
        key bigint PRIMARY KEY,
        below bigint NOT NULL
    ) WITH (fillfactor = 50)";

/// Without this lock, two clients that create a table at once would conflict.
pub(super) const ONE_AT_A_TIME: &str = "SELECT pg_advisory_xact_lock(hashtext('lockset'))";

#[expect(clippy::fn_params_excessive_bools, reason = "not a public function")]
async fn create_tables(client: &Client, has_schema: bool) -> Result<(), StoreError> {
    let schema = if has_schema { "" } else { "CREATE SCHEMA IF NOT EXISTS lockset;" };
    let create = format!("BEGIN; {ONE_AT_A_TIME}; {schema} {GRANTED}; {RESERVED}; COMMIT");
    client.batch_execute(&create).await.map_err(|error| {
        let on_one_line = |text: &str| text.split_whitespace().collect::<Vec<_>>().join(" ");
        let why = format!(
            "the tables for fences are missing and cannot be created: {}; the database's owner \
             has to run: CREATE SCHEMA IF NOT EXISTS lockset; {}; {}; {GRANTS}",
            described(&error),
            on_one_line(GRANTED),
            on_one_line(RESERVED),
        );
        match failed(error) {
            refusal if refusal.is_refusal() => StoreError::refused(why),
            other => other,
        }
    })
}

/// Refuses a pooler that assigns each transaction to any free session.
///
/// To detect such a pooler, a second connection opens a transaction. Behind such a pooler, either
/// the second connection gets the first connection's session, or the first connection gets another
/// session for its next query.
///
/// If the pool has other users at the same time, this test may fail to detect the pooler. So each
/// statement that takes, renews or releases a lock also checks that it runs in its own session.
async fn refuse_poolers(client: &Client, name: &str, server: &Server) -> Result<(), StoreError> {
    let (other, wire) = server.connect().await?;
    let wire = tokio::spawn(wire);
    let probed = async {
        let begun = timeout(FIRST_ANSWER, other.batch_execute("BEGIN")).await;
        begun.map_err(|_| StoreError::not_now(NO_SESSION))?.map_err(no_transaction)?;
        // Ask `other` first: if it has the session of `client`, a query of `client` could wait for
        // the end of the transaction.
        let keep_their_sessions =
            session_name(&other).await? != name && session_name(client).await? == name;
        keep_their_sessions.then_some(()).ok_or_else(|| StoreError::refused(POOLED))
    };
    let probed = probed.await;
    wire.abort();
    probed
}

/// Converts an error of `BEGIN`. Some poolers allow only single statements.
fn no_transaction(error: tokio_postgres::Error) -> StoreError {
    let is_forbidden =
        error.as_db_error().is_some_and(|said| said.message().contains("not allowed"));
    if is_forbidden { StoreError::refused(POOLED) } else { failed(error) }
}

/// Returns the name of the session that answers.
async fn session_name(client: &Client) -> Result<String, StoreError> {
    const NAME: &str = "SELECT coalesce(current_setting('lockset.session', true), '') AS session";
    let rows = client.query_typed(NAME, &[]).await.map_err(failed)?;
    one(rows)?.try_get(0).map_err(StoreError::refused)
}

fn typed<'a>(texts: &'a [&str]) -> Vec<(&'a (dyn ToSql + Sync), Type)> {
    texts.iter().map(|text| (text as _, Type::TEXT)).collect()
}

/// Makes all connections to a server, including those that cancel statements.
#[derive(Clone)]
enum Transport {
    Plain,
    #[cfg(feature = "postgres-tls")]
    Tls(tokio_postgres_rustls::MakeRustlsConnect),
    /// TLS was requested, but cannot be used, for example because the system has no root
    /// certificates. Each attempt to connect fails with this reason.
    #[cfg(feature = "postgres-tls")]
    NoRoots(String),
}

/// The future that drives a connection.
type Wire = Pin<Box<dyn Future<Output = ()> + Send>>;

impl Transport {
    #[cfg(feature = "postgres-tls")]
    fn new(tls: &TlsSettings) -> Result<Self, Error> {
        use super::config::{Roots, TlsMode};

        if tls.mode == TlsMode::Disable {
            return Ok(Self::Plain);
        }
        match (super::tls::connector(tls), &tls.roots) {
            (Ok(connector), _) => Ok(Self::Tls(connector)),
            (Err(error), Roots::Given(_)) => Err(error),
            (Err(error), Roots::Unspecified | Roots::System) => {
                Ok(Self::NoRoots(format!("{error:?}")))
            }
        }
    }

    /// Returns a transport without TLS. A URL that needs TLS has been refused before this call.
    #[cfg(not(feature = "postgres-tls"))]
    fn new(_: &TlsSettings) -> Result<Self, Error> {
        Ok(Self::Plain)
    }

    async fn connect(&self, config: &Config) -> Result<(Client, Wire), StoreError> {
        let connected = match self {
            Self::Plain => connect_by(NoTls, config).await,
            #[cfg(feature = "postgres-tls")]
            Self::Tls(tls) => connect_by(tls.clone(), config).await,
            #[cfg(feature = "postgres-tls")]
            Self::NoRoots(why) => return Err(StoreError::refused(why.clone())),
        };
        connected.map_err(not_connected)
    }

    /// Asks the server to cancel what a session is doing. The server may do so after this returns.
    async fn cancel(&self, token: CancelToken) {
        match self {
            Self::Plain => drop(token.cancel_query(NoTls).await),
            #[cfg(feature = "postgres-tls")]
            Self::Tls(tls) => drop(token.cancel_query(tls.clone()).await),
            #[cfg(feature = "postgres-tls")]
            Self::NoRoots(_) => {}
        }
    }
}

async fn connect_by<T>(tls: T, config: &Config) -> Result<(Client, Wire), tokio_postgres::Error>
where
    T: MakeTlsConnect<Socket, TlsConnect: Send, Stream: Send + 'static> + Send,
    <T::TlsConnect as TlsConnect<Socket>>::Future: Send,
{
    let (client, connection) = config.connect(tls).await?;
    Ok((client, Box::pin(async move { drop(connection.await) })))
}
