//! A few connections that all requests share, one exchange at a time.

use core::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use lockset_api::Name;
use tokio::sync::oneshot;
use tokio::time::timeout;
use tokio_postgres::{Client, SimpleQueryMessage, SimpleQueryRow};

use super::promotion::Known;
use super::setup::{Route, prepare};
use super::wait::Waiters;
use crate::Slots;
use crate::servers::net::{self, Tries, longest_silence};
use crate::servers::pool::{Found, Need, Permit, Pool, Pooled};
use crate::servers::postgres::config::Settings;
use crate::servers::postgres::error::{Missing, ReadOnly, failed};
use crate::servers::postgres::hosts::Hosts;
use crate::servers::postgres::slots;
use crate::servers::postgres::tables::Tables;
use crate::servers::postgres::transport::{Link, Task};
use crate::store::{SlotState, StoreError};

/// A connection that has been idle for longer is not used again. Routers forget such connections.
const MAX_IDLE: Duration = Duration::from_secs(60);

const OPEN_TIMEOUT: Duration = Duration::from_secs(20);

/// The time limit for an answer on a new connection. The engine waits no longer.
const LONGEST_EXCHANGE: Duration = Duration::from_secs(5);

/// The default limit is at most that for a server with this many connections, which is eight.
pub(super) const ENOUGH: usize = 32;

/// What each transaction relies on, whatever the defaults of the database are.
///
/// A function has to see what was committed while it waited for its stripes. Its plans are made
/// once, and have to use the indexes however small the tables are at the time. An index scan also
/// marks the entries of removed rows, so that later scans skip them. `lock_timeout` lets the server
/// refuse during maintenance, before the client takes it for silent.
const SETTINGS: &str = "SET TRANSACTION ISOLATION LEVEL READ COMMITTED; \
    SET LOCAL plan_cache_mode = force_generic_plan; SET LOCAL enable_seqscan = off; \
    SET LOCAL enable_bitmapscan = off; SET LOCAL jit = off; \
    SET LOCAL statement_timeout = 0; SET LOCAL lock_timeout = 1500; ";

/// The connections of a store.
pub(super) struct Server {
    /// Dropped before `hosts`, whose end closes all connections without a goodbye.
    pub(super) pool: Arc<Pool<Connection>>,
    hosts: Arc<Hosts>,
    pub(super) tables: Tables,
    pub(super) waiters: Arc<Waiters>,
    pub(super) known: Known,
    holds_back: bool,
}

/// The rows that a statement has returned.
pub(super) struct Answer {
    pub(super) rows: Vec<SimpleQueryRow>,
    /// Whether the server may have run the statement before.
    pub(super) is_repeated: bool,
}

impl Server {
    pub(super) fn new(settings: &Settings) -> Arc<Self> {
        Arc::new(Self {
            hosts: Arc::new(Hosts::new(settings)),
            tables: settings.tables.clone(),
            pool: Arc::new(Pool::new(settings.connection_limit)),
            waiters: Arc::default(),
            known: Known::default(),
            holds_back: settings.holds_back,
        })
    }

    /// Returns whether the database lacks one of the store's tables, unless the store is connected
    /// already. Creates nothing.
    pub(super) async fn lacks_table(&self, name: &str) -> Result<bool, StoreError> {
        let table = format!("{}{name}", self.tables);
        Ok(!self.pool.has_started() && self.hosts.primary_without(&table).await?.is_some())
    }

    /// Opens the first connection, which tells how many the store may have.
    async fn start(self: &Arc<Self>) -> Result<(), StoreError> {
        let first = || async {
            let (connection, _) = self.connection(Need::Urgent).await?;
            let allowed = connection.allowed_connections;
            self.pool.keep(connection);
            Ok(allowed.min(ENOUGH))
        };
        self.pool.start(first).await
    }

    /// Runs a statement in a transaction of its own. If an idle connection turns out to be useless,
    /// calls `statement` again for another one. `time_limit` is how long the caller waits.
    pub(super) async fn ask(
        self: &Arc<Self>,
        need: Need,
        time_limit: Duration,
        mut statement: impl FnMut() -> String,
    ) -> Result<Answer, StoreError> {
        self.start().await?;
        let mut tries = Tries::default();
        loop {
            let (connection, is_new) = match self.connection(need).await {
                Ok(found) => found,
                Err(error) => return Err(tries.error(error)),
            };
            let limit = if is_new { LONGEST_EXCHANGE } else { longest_silence(time_limit) };
            let pool = Arc::clone(&self.pool);
            let statement = statement();
            // The task goes on if the caller gives up. Otherwise a server that is merely slow would
            // lose its connections, and become slower still.
            let exchange = tokio::spawn(async move {
                let rows = connection.ask(&statement, limit).await;
                match &rows {
                    // The other connections are probably useless, too.
                    Err(error) if spoils_connection(error) => pool.clear(),
                    _ => pool.keep(connection),
                }
                rows
            });
            match exchange.await.map_err(StoreError::interrupted).flatten() {
                Ok(rows) => return Ok(Answer { rows, is_repeated: tries.may_have_run() }),
                Err(error) if !is_new && spoils_connection(&error) => tries.failed(error),
                Err(error) => return Err(tries.error(error)),
            }
        }
    }

    pub(super) async fn record_slot(
        self: &Arc<Self>,
        name: &Name,
        slot: u64,
    ) -> Result<SlotState, StoreError> {
        let call = &slots::Call::new(&self.tables, name, slot)?;
        let record = |connection: Connection| async move {
            let state = call.run(&connection.client, connection.route.access()).await?;
            Ok((state, connection))
        };
        call.until_known(|| self.on_connection(record)).await
    }

    pub(super) async fn run(
        self: &Arc<Self>,
        statement: slots::Statement<'_>,
    ) -> Result<Slots, StoreError> {
        let statement = &statement;
        let run = |connection: Connection| async move {
            let slots = statement.run(&connection.client, connection.route.access()).await?;
            Ok((slots, connection))
        };
        self.on_connection(run).await
    }

    /// Lends a connection to `exchange`, and another one if an idle connection turns out useless.
    async fn on_connection<T, F>(
        self: &Arc<Self>,
        exchange: impl Fn(Connection) -> F,
    ) -> Result<T, StoreError>
    where
        F: Future<Output = Result<(T, Connection), StoreError>>,
    {
        self.start().await?;
        loop {
            let (connection, is_new) = self.connection(Need::Ordinary).await?;
            let limit = if is_new { Duration::MAX } else { longest_silence(Duration::MAX) };
            match timeout(limit, exchange(connection))
                .await
                .map_err(StoreError::interrupted)
                .flatten()
            {
                Ok((answer, connection)) => {
                    self.pool.keep(connection);
                    return Ok(answer);
                }
                Err(error) if !is_new && spoils_connection(&error) => self.pool.clear(),
                Err(error) => return Err(error),
            }
        }
    }

    /// Returns a connection, and whether it is new.
    pub(super) async fn connection(
        self: &Arc<Self>,
        need: Need,
    ) -> Result<(Connection, bool), StoreError> {
        let permit = match self.pool.get(need, MAX_IDLE).await {
            Found::Idle(connection) => return Ok((connection, false)),
            Found::Room(permit) => permit,
        };
        let (reply, answer) = oneshot::channel();
        let server = Arc::clone(self);
        // If the caller gives up, a later one can use the connection.
        tokio::spawn(async move {
            let opened = timeout(OPEN_TIMEOUT, Connection::open(&server, permit)).await;
            let opened = opened.map_err(StoreError::unreachable).flatten();
            if let Err(Ok(connection)) = reply.send(opened) {
                server.pool.keep(connection);
            }
        });
        answer.await.map_err(StoreError::unreachable)?.map(|connection| (connection, true))
    }
}

impl Answer {
    pub(super) fn row(&self) -> Result<&SimpleQueryRow, StoreError> {
        self.rows.first().ok_or_else(|| StoreError::refused("its answer is empty"))
    }

    pub(super) fn is_true(&self) -> Result<bool, StoreError> {
        Ok(column(self.row()?, 0)? == Some('t'))
    }
}

/// Parses a column. Returns `None` for NULL.
pub(super) fn column<T: FromStr>(
    row: &SimpleQueryRow,
    index: usize,
) -> Result<Option<T>, StoreError> {
    let text = row.try_get(index).map_err(StoreError::refused)?;
    let nonsense = |_| StoreError::refused(format!("column {index} of its answer makes no sense"));
    text.map(str::parse).transpose().map_err(nonsense)
}

/// A connection. Dropping it closes the connection, even during a statement.
pub(super) struct Connection {
    client: Client,
    /// Owns the connection, and passes its notifications on.
    _wire: Task,
    permit: Permit,
    pub(super) route: Route,
    allowed_connections: usize,
}

impl Connection {
    async fn open(server: &Server, permit: Permit) -> Result<Self, StoreError> {
        let primary = server.hosts.primary().await?;
        let deposed = server.hosts.deposed(primary.lineage);
        let route = prepare(&primary, &server.tables, server.hosts.application()).await?;
        if server.holds_back {
            server.known.learn(&primary, &server.tables, route).await?;
        }
        let Link { client, wire, mut notifications } = primary.link;
        let waiters = Arc::clone(&server.waiters);
        let wire = Task::spawn(async move {
            let pass_on = async {
                while let Some(id) = notifications.recv().await {
                    waiters.call(&id);
                }
            };
            tokio::select! {
                () = pass_on => {}
                () = deposed => {}
            }
            drop(wire);
        });
        let allowed_connections = primary.facts.connections;
        Ok(Self { client, _wire: wire, permit, route, allowed_connections })
    }

    pub(super) async fn ask(
        &self,
        statement: &str,
        limit: Duration,
    ) -> Result<Vec<SimpleQueryRow>, StoreError> {
        let message = [self.route.access(), SETTINGS, statement].concat();
        let answer = timeout(limit, self.client.simple_query(&message)).await;
        let messages = answer.map_err(StoreError::interrupted)?.map_err(failed)?;
        let row = |message| match message {
            SimpleQueryMessage::Row(row) => Some(row),
            _ => None,
        };
        Ok(messages.into_iter().filter_map(row).collect())
    }
}

impl net::Connection for Connection {
    fn works(&self) -> bool {
        !self.client.is_closed()
    }
}

impl Pooled for Connection {
    fn permit(&self) -> &Permit {
        &self.permit
    }
}

/// Whether a new connection could do better. It finds the primary, and creates missing tables.
fn spoils_connection(error: &StoreError) -> bool {
    error.may_have_acted() || ReadOnly::is_cause_of(error) || Missing::is_cause_of(error)
}
