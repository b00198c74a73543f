//! Checks that a server is suitable, and prepares a session on it.

use std::time::Duration;

use tokio::time::timeout;
use tokio_postgres::types::{ToSql, Type};
use tokio_postgres::{Client, Row};

use super::config::{KEEPALIVE, USER_TIMEOUT};
use super::connection::{KEEP, Server};
use super::error::{GRANTS, NO_SESSION, POOLED, described, failed};
use super::hosts::Primary;
use super::transport::one;
use crate::RequestId;
use crate::store::StoreError;

/// The time limit for the first answer in a new session. It is shorter than an attempt's time
/// limit, so that the caller learns why the attempt failed.
pub(super) const FIRST_ANSWER: Duration = Duration::from_secs(3);

/// What a new connection finds on its server.
pub(super) struct Facts {
    pub(super) is_standby: bool,
    /// Whether the server's own settings make transactions read-only, as in a switchover. A default
    /// of the database or the role does not count: the session overrides it.
    pub(super) is_read_only: bool,
    has_schema: bool,
    has_tables: bool,
    /// The id of the server process that runs the session.
    pub(super) process: i32,
    /// How many connections the server, the database and the role allow.
    pub(super) connections: usize,
}

impl Facts {
    pub(super) async fn ask(client: &Client) -> Result<Self, StoreError> {
        let row = one(client.query_typed(FACTS, &[]).await)?;
        refuse_other_servers(&row)?;
        Self::of(&row).map_err(StoreError::refused)
    }

    fn of(row: &Row) -> Result<Self, tokio_postgres::Error> {
        Ok(Self {
            is_standby: row.try_get("is_standby")?,
            is_read_only: row.try_get("is_read_only")?,
            has_schema: row.try_get("has_schema")?,
            has_tables: row.try_get("has_tables")?,
            process: row.try_get("process")?,
            connections: usize::try_from(row.try_get::<_, i32>("connections")?).unwrap_or(0),
        })
    }
}

/// Prepares a session, and checks that the connection keeps that session.
pub(super) async fn prepare(primary: &Primary, server: &Server) -> Result<(), StoreError> {
    let client = &primary.link.client;
    let name = RequestId::random().map_err(StoreError::refused)?.to_string();
    let texts = [&*name, KEEP];
    client.query_typed(SETTINGS, &typed(&texts)).await.map_err(failed)?;
    detect_lost_clients(client).await?;
    if !primary.facts.has_tables {
        create_tables(client, primary.facts.has_schema).await?;
    }
    server.has_no_pooler.get_or_try_init(|| refuse_poolers(primary, &name, server)).await?;
    if session_name(client).await? != name {
        return Err(StoreError::refused(POOLED));
    }
    Ok(())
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
        pg_backend_pid() AS process,
        CASE WHEN current_setting('transaction_read_only')::bool THEN (
            SELECT source NOT IN ('database', 'user', 'database user', 'client')
            FROM pg_settings WHERE name = 'default_transaction_read_only'
        ) ELSE false END AS is_read_only,
        least(
            current_setting('max_connections')::int
                - current_setting('superuser_reserved_connections')::int
                - coalesce(current_setting('reserved_connections', true)::int, 0),
            (SELECT rolconnlimit FROM pg_roles WHERE rolname = session_user AND rolconnlimit >= 0),
            (SELECT datconnlimit FROM pg_database
                WHERE datname = current_database() AND datconnlimit >= 0)
        ) AS connections";

/// Gives the session the unique name `$1`, and sets everything that a lock relies on, because the
/// database's defaults may differ. `$2` is how long the session may be idle.
///
/// `synchronous_commit`: each grant has a fence, a number that must rise from grant to grant.
/// Fences are reserved in advance, and the reservation must be on disk before the first of these
/// fences is granted. Otherwise the same fences could be granted again after a crash.
/// `plan_cache_mode`: planning a statement takes longer than executing it. So a session plans each
/// statement once, instead of at each of the first five executions. Such a plan has
/// to use the indexes, however small the tables are at the time (`enable_seqscan`). A scan that
/// cannot be avoided then looks so costly that the server would compile it (`jit`).
/// `lock_timeout`: maintenance may lock the tables. The server then has to refuse before the client
/// takes it for silent.
/// `default_transaction_read_only`: only a default of the database or the role is overridden. A
/// session that sets this parameter does not notice when the whole server becomes read-only.
const SETTINGS: &str = "SELECT set_config('lockset.session', $1, false),
        set_config('lockset.request', '', false),
        set_config('application_name', 'lockset', false),
        set_config('idle_session_timeout', $2, false),
        set_config('statement_timeout', '0', false),
        set_config('lock_timeout', '1500', false),
        set_config('default_transaction_isolation', 'read committed', false),
        CASE WHEN current_setting('transaction_read_only')::bool THEN (
            SELECT set_config(name, 'off', false) FROM pg_settings
            WHERE name = 'default_transaction_read_only'
                AND source IN ('database', 'user', 'database user', 'client')
        ) END,
        set_config('enable_seqscan', 'off', false),
        set_config('jit', 'off', false),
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
    let idle = idle.as_secs().to_string();
    let interval = interval.as_secs().to_string();
    let count = count.to_string();
    let user = USER_TIMEOUT.as_millis().to_string();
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
/// fences that were granted are less than `below`. The table has further uses: see `reserved.rs`.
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
async fn refuse_poolers(primary: &Primary, name: &str, server: &Server) -> Result<(), StoreError> {
    let client = &primary.link.client;
    // This needs no permit: the store has no other session yet, and may have at least two.
    let second = server.hosts.connect(primary.host).await?;
    let other = &second.client;
    let begun = timeout(FIRST_ANSWER, other.batch_execute("BEGIN")).await;
    begun.map_err(|_| StoreError::not_now(NO_SESSION))?.map_err(no_transaction)?;
    // Ask `other` first: if it has the session of `client`, a query of `client` could wait for
    // the end of the transaction.
    let keep_their_sessions =
        session_name(other).await? != name && session_name(client).await? == name;
    keep_their_sessions.then_some(()).ok_or_else(|| StoreError::refused(POOLED))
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
    one(client.query_typed(NAME, &[]).await)?.try_get(0).map_err(StoreError::refused)
}

fn typed<'a>(texts: &'a [&str]) -> Vec<(&'a (dyn ToSql + Sync), Type)> {
    texts.iter().map(|text| (text as _, Type::TEXT)).collect()
}
