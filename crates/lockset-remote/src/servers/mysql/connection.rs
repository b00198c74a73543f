//! Opens sessions, each on a connection of its own, runs statements in them, and keeps idle
//! sessions for reuse.

use std::time::Duration;

use lockset_api::Name;
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, DriverError, Error, Opts, Row};
use tokio::runtime::Handle;
use tokio::time::timeout;

use super::acquire::{Taken, first_row_sql};
use super::error::{failed, is_broken, lacks_table, not_connected};
use crate::mutex::Mutex;
use crate::servers::net::{Connection, Idle, longest_silence};
use crate::store::StoreError;

/// How long the server keeps an idle session that holds no lock. Acquiring a lock sets this time
/// limit to the lease's TTL, and releasing the lock restores the limit.
pub(super) const KEPT: Duration = Duration::from_secs(60);

/// An idle session is used again only if the server will keep it for longer than this. The server
/// counts in whole seconds, and a statement needs some time to arrive.
const MARGIN: Duration = Duration::from_secs(5);

/// The table, with one row for each lock. `name` is binary, because text comparison would treat
/// some different names as equal.
const TABLE: &str = "CREATE TABLE IF NOT EXISTS lockset_lease (\
    name VARBINARY(512) NOT NULL PRIMARY KEY, \
    fence BIGINT UNSIGNED NOT NULL, \
    request BINARY(16), \
    holder TEXT, \
    note TEXT, \
    granted DATETIME(6), \
    expires DATETIME(6)) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4";

/// The table with one row for each recorded slot of a job.
const SLOTS: &str = "CREATE TABLE IF NOT EXISTS lockset_slot (\
    name VARBINARY(512), slot BIGINT UNSIGNED, PRIMARY KEY (name, slot)) ENGINE=InnoDB";

pub(super) struct Server {
    opts: Opts,
    pub(super) database: String,
    pub(super) idle: Idle<Session>,
}

pub(super) struct Answer {
    /// The session, for the next exchange. No other request may use the session while it holds or
    /// waits for a lock.
    pub(super) session: Session,
    /// The rows of the last result.
    pub(super) rows: Vec<Row>,
    /// Whether the statements were sent twice, because a connection broke before the answer. The
    /// server may then have run them twice.
    pub(super) repeated: bool,
}

impl Server {
    pub(super) fn new(opts: Opts) -> Self {
        let database = opts.db_name().unwrap_or_default().to_owned();
        Self { opts, database, idle: Idle::default() }
    }

    /// Returns a copy that has the same settings, but no sessions.
    pub(super) fn reopen(&self) -> Self {
        Self::new(self.opts.clone())
    }

    #[cfg(feature = "mysql-tls")]
    pub(super) fn trusting(&self, roots: &[u8]) -> Result<Self, lockset_api::Error> {
        super::config::trust(&self.opts, roots).map(Self::new)
    }

    /// Runs `text` on the request's `own` session, on an idle session, or else on a new session. If
    /// an existing session turns out to be broken, runs the text again on a new session. So the
    /// text must be safe to run twice. The text also must not wait for a lock, because the broken
    /// session could stay in the lock's queue. `patience` is how long the caller waits for the
    /// answer.
    pub(super) async fn exchange(
        &self,
        own: Option<Session>,
        text: &str,
        patience: Duration,
    ) -> Result<Answer, StoreError> {
        let (session, is_new) = self.session(own).await?;
        let answer = self.run(session, text, |_| {});
        if is_new {
            return answer.await.map_err(failed);
        }
        match timeout(longest_silence(patience), answer).await {
            Ok(Err(error)) if is_broken(&error) => {}
            Ok(answer) => return answer.map_err(failed),
            Err(_) => {}
        }
        // The other sessions have probably broken, too.
        self.idle.clear();
        let session = self.connect().await.map_err(StoreError::interrupted)?;
        let again = self.run(session, text, |_| {}).await;
        again.map(|answer| Answer { repeated: true, ..answer }).map_err(failed)
    }

    /// Runs `text`, which takes the lock and may have to wait for the lock. If the session gets its
    /// turn (`GET_LOCK`) but the lock has no row yet, inserts the row and runs the text again.
    /// Writes the session's id to `sent_by` before each run.
    pub(super) async fn take(
        &self,
        own: Option<Session>,
        text: &str,
        name: &Name,
        sent_by: &Mutex<Vec<u32>>,
    ) -> Result<Answer, StoreError> {
        let (session, _) = self.session(own).await?;
        // Only the latest session can be waiting: an earlier session has already failed because the
        // table was missing.
        let note = |id| *sent_by.lock() = vec![id];
        let mut answer = self.run(session, text, note).await.map_err(failed)?;
        if Taken::lacks_row(&answer.rows) {
            let (session, _) = answer.session.run(&first_row_sql(name)).await.map_err(failed)?;
            answer = self.run(session, text, note).await.map_err(failed)?;
        }
        Ok(answer)
    }

    /// Returns a session, and whether it is new.
    async fn session(&self, own: Option<Session>) -> Result<(Session, bool), StoreError> {
        match own.or_else(|| self.idle.take(KEPT - MARGIN)) {
            Some(session) => Ok((session, false)),
            None => Ok((self.connect().await?, true)),
        }
    }

    /// Runs `text`. If the table is missing, creates it and runs the text again. Calls `note` with
    /// the session's id before each run.
    async fn run(&self, session: Session, text: &str, note: impl Fn(u32)) -> Result<Answer, Error> {
        note(session.id());
        let ran = match session.run(text).await {
            Err(error) if lacks_table(&error) => {
                let session = self.create_table(error).await?;
                note(session.id());
                session.run(text).await
            }
            ran => ran,
        };
        ran.map(|(session, rows)| Answer { session, rows, repeated: false })
    }

    /// Like [`exchange`](Self::exchange), for callers that need no session of their own.
    pub(super) async fn ask(&self, text: &str) -> Result<Vec<Row>, StoreError> {
        let answer = self.exchange(None, text, Duration::MAX).await?;
        self.idle.keep(answer.session);
        Ok(answer.rows)
    }

    async fn connect(&self) -> Result<Session, StoreError> {
        let has_tls = self.opts.ssl_opts().is_some();
        Session::connect(&self.opts).await.map_err(|error| not_connected(error, has_tls))
    }

    /// Creates the table in a new session, and returns that session. `missing` is the server's
    /// error that reports the missing table.
    async fn create_table(&self, missing: Error) -> Result<Session, Error> {
        let table = if missing.to_string().contains(".lockset_slot'") { SLOTS } else { TABLE };
        let created = Session::connect(&self.opts).await?.run(table).await;
        created.map(|(session, _)| session).map_err(|error| {
            if is_broken(&error) {
                return error;
            }
            let run = format!("have an administrator run: {table}");
            Error::Other(format!("{missing}; and it cannot be created: {error}; {run}").into())
        })
    }
}

/// Returns the number in a column of a row; `None` for NULL and for anything that is not a number.
pub(super) fn number(row: &Row, column: usize) -> Option<u64> {
    row.get_opt::<Option<u64>, _>(column)?.ok()?
}

/// A session between two exchanges, on a connection of its own.
///
/// An exchange consumes the session, and returns it with the complete answer. If the exchange fails
/// or is dropped, the session's state is unknown, so the session is closed.
pub(super) struct Session(Option<Conn>);

/// The settings of every session. With them, the server's configuration can neither change what a
/// statement means nor end a wait for a lock.
const SETUP: &str = "SET SESSION autocommit = 1, sql_mode = '', wait_timeout = 60 \
                     /*M! , max_statement_time = 0 */";

impl Session {
    async fn connect(opts: &Opts) -> Result<Self, Error> {
        let mut session = Self(Some(Conn::new(opts.clone()).await?));
        session.conn()?.query_drop(SETUP).await?;
        Ok(session)
    }

    fn id(&self) -> u32 {
        self.0.as_ref().map_or(0, Conn::id)
    }

    /// Runs the statements in `text`. Returns the session and the rows of the last result.
    async fn run(mut self, text: &str) -> Result<(Self, Vec<Row>), Error> {
        let mut answer = self.conn()?.query_iter(text).await?;
        let mut rows = answer.collect().await?;
        while !answer.is_empty() {
            rows = answer.collect().await?;
        }
        // Without this call, an error of a later statement would look like the end of the answer.
        answer.drop_result().await?;
        Ok((self, rows))
    }

    fn conn(&mut self) -> Result<&mut Conn, Error> {
        // The connection is `None` only during `drop`.
        self.0.as_mut().ok_or(Error::Driver(DriverError::ConnectionClosed))
    }
}

/// Always reports that a session works, because only the next exchange can show that the session is
/// broken.
impl Connection for Session {
    fn works(&self) -> bool {
        true
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        let Some(conn) = self.0.take() else { return };
        // If `conn` were dropped in a runtime, the client would first wait for the rest of the
        // answer, which can take as long as a wait for a lock. So disconnect `conn` instead.
        // Outside a runtime, dropping `conn` only closes the socket, which also ends the session.
        if let Ok(runtime) = Handle::try_current() {
            runtime.spawn(async move { drop(conn.disconnect().await) });
        }
    }
}
