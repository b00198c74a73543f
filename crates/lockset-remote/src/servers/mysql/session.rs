//! A session, on a connection of its own. It runs statements, and never writes to a server that is
//! read-only or a replica.

use core::pin::pin;
use core::task::{Context, Waker};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use mysql_async::prelude::Queryable;
use mysql_async::{Conn, DriverError, Error, Opts, Row};
use tokio::task::unconstrained;

use super::config::Replicas;
use super::error::is_broken;
use super::hold_back::{READ_ID, READ_START};
use super::login::{self, HAS_RANDOM_NONCES, Nonces};
use crate::RequestId;
use crate::servers::net::Connection;
use crate::servers::pool::{Permit, Pooled};

/// How long the server keeps an idle session that holds no lock. Acquiring a lock sets this time
/// limit to the lease's TTL, and releasing the lock restores the limit.
pub(super) const KEPT: Duration = Duration::from_secs(60);

/// The user variable that is true if the server must not be written to. Each text can read it.
pub(super) const REFUSES: &str = "@lockset_refuses";

/// The user variable for the number of another session.
pub(super) const SESSION: &str = "@lockset_session";

/// The settings of every session. With them, the server's configuration can neither change what a
/// statement means nor end a wait in `GET_LOCK`.
///
/// A statement waits only a second for a locked table or row, so that statements whose callers have
/// given up do not pile up behind a dump. A binary log of statements needs `REPEATABLE READ`.
const SETUP: &str = "SET NAMES utf8mb4; \
                     SET SESSION autocommit = 1, sql_mode = '', wait_timeout = 60, \
                     lock_wait_timeout = 1, innodb_lock_wait_timeout = 1, \
                     sql_select_limit = 18446744073709551615 \
                     /*M! , max_statement_time = 0 */; \
                     SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ";

/// Whether the server applies another server's writes. Only MariaDB tells that to every user.
const IS_REPLICA: &str = "0 /*M! OR EXISTS (SELECT 1 FROM information_schema.global_status \
                          WHERE variable_name = 'SLAVES_RUNNING' AND variable_value > 0) */";

/// The name of the column that ends the answer to [`Text::body`].
const END: &str = "lockset_end";

/// The statements of one exchange. They must be safe to run twice.
#[derive(Default)]
pub(super) struct Text {
    /// Statements that may wait for long. The server's role is checked again after them.
    pub(super) wait: Option<String>,
    /// Statements whose last result is the answer.
    pub(super) body: String,
    /// Whether the body writes. Its answer then counts only if the server still accepts writes.
    pub(super) writes: bool,
    /// Whether a missing table counts as empty, instead of being created.
    pub(super) only_looks: bool,
    /// Statements whose results and errors are ignored.
    pub(super) chores: Option<String>,
}

impl Text {
    pub(super) fn read(body: String) -> Self {
        Self { body, ..Self::default() }
    }

    pub(super) fn look(body: String) -> Self {
        Self { body, only_looks: true, ..Self::default() }
    }

    pub(super) fn write(body: String) -> Self {
        Self { body, writes: true, ..Self::default() }
    }
}

/// Identifies a session, which holds a named lock of this name for as long as it lasts. A session's
/// number is not enough: after a restart or a failover, another client may have that number.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Token(RequestId);

impl Token {
    /// Returns the name for `GET_LOCK`, as an SQL literal.
    pub(super) fn lock(self) -> String {
        format!("'lockset@{}'", self.0)
    }
}

/// A session. Dropping it closes its connection, even during a statement.
///
/// If an exchange is dropped, the session's state is unknown, so the session has to be dropped too.
pub(super) struct Session {
    conn: Option<Conn>,
    pub(super) permit: Permit,
    pub(super) token: Token,
    /// Tells the session's server from others, even if they have the same address.
    pub(super) identity: String,
    /// How many connections the server allows this user.
    pub(super) allowed: usize,
    pub(super) nonces: Nonces,
    /// Whether the server accepted writes at the end of the latest exchange.
    pub(super) is_writable: bool,
    /// Set when another server has become the primary.
    pub(super) is_deposed: Arc<AtomicBool>,
    replicas: Replicas,
}

impl Session {
    pub(super) async fn open(
        opts: Opts,
        nonces: Nonces,
        replicas: Replicas,
    ) -> Result<Self, Error> {
        let token = Token(RequestId::random().map_err(|error| Error::Other(error.into()))?);
        let mut session = Self {
            conn: Some(login::connect(opts, nonces).await?),
            permit: Permit::default(),
            token,
            identity: String::new(),
            allowed: 0,
            nonces: Nonces::MayBeRandom,
            is_writable: false,
            is_deposed: Arc::default(),
            replicas,
        };
        let facts = session.guarded(&Text::read(format!(
            "SELECT GET_LOCK({}, 0), CONCAT_WS(' ', @@server_id, @@hostname, @@port), \
             IF(@@max_user_connections > 0, LEAST(@@max_user_connections, @@max_connections), \
             @@max_connections), {HAS_RANDOM_NONCES}",
            token.lock()
        )));
        let setup = [SETUP, READ_START, &facts].join("; ");
        if let Some(row) = session.send(&setup).await?.first() {
            session.identity = text(row, 1).unwrap_or_default();
            session.allowed = number(row, 2).unwrap_or(0).try_into().unwrap_or(usize::MAX);
            if number(row, 3) == Some(0) {
                session.nonces = Nonces::Text;
            }
        }
        Ok(session)
    }

    /// Runs `text`, and returns the rows of its body's last result.
    pub(super) async fn run(&mut self, text: &Text) -> Result<Vec<Row>, Error> {
        let statements = self.guarded(text);
        self.send(&statements).await
    }

    /// Closes the connection, and returns its permit for a new one.
    pub(super) fn close(mut self) -> Permit {
        core::mem::take(&mut self.permit)
    }

    /// Returns the statements of `text`, between checks of the server's role.
    ///
    /// `read_only` does not stop a user with the privilege `SUPER`, but a read-only session does.
    /// The server may also become read-only between the check and the write. So the check is
    /// repeated after the body: if it passes then, the write was logged before the switchover began.
    fn guarded(&self, text: &Text) -> String {
        let version = self.conn.as_ref().map_or((0, 0, 0), Conn::server_version);
        let has_old_name = version < (5, 7, 20) || ((10, 0, 0)..(11, 1, 0)).contains(&version);
        let read_only = if has_old_name { "tx_read_only" } else { "transaction_read_only" };
        // Since MariaDB 12, `read_only` is a word.
        let refuses = format!(
            "(@lockset_replica OR CONCAT(@@global.read_only) NOT IN ('0', 'OFF') \
             OR @@global.innodb_read_only OR @@global.{read_only})"
        );
        let guard = format!("SET {REFUSES} = {refuses}; SET SESSION {read_only} = {REFUSES}");
        let is_replica = if self.replicas == Replicas::Allowed { "0" } else { IS_REPLICA };
        let role = format!("{READ_ID}, @lockset_replica = {is_replica}");
        let mut statements = vec![&role];
        if let Some(wait) = &text.wait {
            statements.extend([&guard, wait, &role]);
        }
        let end = format!("SELECT {REFUSES} OR {refuses} AS {END}");
        statements.extend([&guard, &text.body, &end]);
        if let Some(chores) = &text.chores {
            statements.extend([&guard, chores]);
        }
        statements.into_iter().map(String::as_str).collect::<Vec<_>>().join("; ")
    }

    /// Sends [guarded](Self::guarded) statements, and returns the result before [`END`].
    async fn send(&mut self, statements: &str) -> Result<Vec<Row>, Error> {
        // The connection is `None` only during `drop`.
        let conn = self.conn.as_mut().ok_or(Error::Driver(DriverError::ConnectionClosed))?;
        let mut answer = conn.query_iter(statements).await?;
        let mut rows = Vec::new();
        let refuses = loop {
            let next: Vec<Row> = answer.collect().await?;
            match next.first() {
                Some(row) if row.columns_ref()[0].name_str() == END => break number(row, 0),
                _ => rows = next,
            }
            if answer.is_empty() {
                // The error of a later statement looks like the end of the answer.
                answer.drop_result().await?;
                return Err(Error::Other("the server's answer is incomplete".into()));
            }
        };
        self.is_writable = refuses == Some(0);
        match answer.drop_result().await {
            Err(error) if is_broken(&error) => Err(error),
            Ok(()) | Err(_) => Ok(rows),
        }
    }
}

/// Only the next exchange can show that a connection is broken.
impl Connection for Session {
    fn works(&self) -> bool {
        // Relaxed: the flag guards no other data.
        self.is_writable && !self.is_deposed.load(Ordering::Relaxed)
    }
}

impl Pooled for Session {
    fn permit(&self) -> &Permit {
        &self.permit
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        let Some(conn) = self.conn.take() else { return };
        // If `conn` were only dropped, the client would first wait for the rest of an answer, which
        // can take as long as a wait for a lock. One poll of `disconnect` says goodbye if that needs
        // no waiting, and dropping it closes the socket. So it is closed before its permit is free.
        let goodbye = pin!(unconstrained(conn.disconnect()));
        drop(goodbye.poll(&mut Context::from_waker(Waker::noop())));
    }
}

/// Returns the number in a column of a row; `None` for NULL and for anything that is not a number.
pub(super) fn number(row: &Row, column: usize) -> Option<u64> {
    row.get_opt::<Option<u64>, _>(column)?.ok()?
}

/// Like [`number`], for the first of `rows`.
pub(super) fn first_number(rows: &[Row], column: usize) -> Option<u64> {
    number(rows.first()?, column)
}

pub(super) fn text(row: &Row, column: usize) -> Option<String> {
    row.get_opt::<Option<String>, _>(column)?.ok()?
}
