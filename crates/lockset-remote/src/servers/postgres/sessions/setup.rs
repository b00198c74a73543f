//! Prepares a session, and creates the tables.

use tokio::time::timeout;
use tokio_postgres::types::{ToSql, Type};
use tokio_postgres::{Client, SimpleQueryMessage};

use super::connection::{KEEP, Server};
use crate::RequestId;
use crate::servers::postgres::config::{KEEPALIVE, USER_TIMEOUT};
use crate::servers::postgres::error::{Forbidden, NO_SESSION, POOLED, described, failed};
use crate::servers::postgres::hosts::Primary;
use crate::servers::postgres::server_checks::FIRST_ANSWER;
use crate::servers::postgres::slots::ONE_AT_A_TIME;
use crate::servers::postgres::tables::Tables;
use crate::servers::postgres::transport::one;
use crate::store::StoreError;

/// Prepares a session, and checks that the connection keeps that session. Returns its name.
pub(super) async fn prepare(primary: &Primary, server: &Server) -> Result<RequestId, StoreError> {
    let client = &primary.link.client;
    let id = RequestId::random().map_err(StoreError::refused)?;
    let name = id.to_string();
    let texts = [&*name, KEEP];
    let tables = &server.tables;
    let set_and_find = format!(
        "{SETTINGS}, to_regnamespace('{}') IS NOT NULL AS schema,
            to_regclass('{tables}slots') IS NOT NULL AS slots,
            num_nulls(to_regclass('{tables}granted'), to_regclass('{tables}reserved')) = 0 AS tables",
        tables.schema(),
    );
    let found = one(client.query_typed(&set_and_find, &typed(&texts)).await)?;
    let has = |column: &str| found.try_get::<_, bool>(column).map_err(StoreError::refused);
    if has("slots")? {
        tables.note_slots();
    }
    detect_lost_clients(client).await?;
    if !has("tables")? {
        create_tables(client, tables, has("schema")?).await?;
    }
    server.has_no_pooler.get_or_try_init(|| refuse_poolers(primary, &name, server)).await?;
    if session_name(client).await? != name {
        return Err(StoreError::refused(POOLED));
    }
    Ok(id)
}

/// Gives the session the unique name `$1`, and sets everything that a lock relies on, because the
/// database's defaults may differ. `$2` is how long the session may be idle.
///
/// `synchronous_commit`: each grant has a fence, a number that must rise from grant to grant.
/// Fences are reserved in advance, and the reservation must be on disk before the first of these
/// fences is granted. Otherwise the same fences could be granted again after a crash. A
/// synchronous standby needs the reservation and the longest TTL, too.
/// `plan_cache_mode`: planning a statement takes longer than executing it. So a session plans each
/// statement once, instead of at each of the first five executions. Such a plan has
/// to use the indexes, however small the tables are at the time (`enable_seqscan`). A scan that
/// cannot be avoided then looks so costly that the server would compile it (`jit`).
/// `transaction_timeout`, since PostgreSQL 17, would end the session of a waiter.
/// `lock_timeout`: maintenance may lock the tables. The server then has to refuse before the client
/// takes it for silent.
/// `default_transaction_read_only`: only a default of the database or the role is overridden. A
/// session that sets this parameter does not notice when the whole server becomes read-only.
const SETTINGS: &str = "SELECT set_config('lockset.session', $1, false),
        set_config('lockset.request', '', false),
        set_config('application_name', 'lockset ' || $1, false),
        set_config('idle_session_timeout', $2, false),
        set_config('statement_timeout', '0', false),
        CASE WHEN current_setting('transaction_timeout', true) IS NOT NULL
            THEN set_config('transaction_timeout', '0', false) END,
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
            WHEN 'off' THEN 'on' WHEN 'local' THEN 'on'
            ELSE current_setting('synchronous_commit') END, false)";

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
/// previous fence. The columns after `before` are only for display. The table also has the rows
/// that `records.rs` describes.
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

#[expect(clippy::fn_params_excessive_bools, reason = "not a public function")]
async fn create_tables(
    client: &Client,
    tables: &Tables,
    has_schema: bool,
) -> Result<(), StoreError> {
    let schema = match has_schema {
        true => String::new(),
        false => format!("CREATE SCHEMA IF NOT EXISTS {};", tables.schema()),
    };
    let statements = format!("{schema} {}; {}", tables.qualify(GRANTED), tables.qualify(RESERVED));
    let create = format!("BEGIN; {ONE_AT_A_TIME}; {statements}; COMMIT");
    client.batch_execute(&create).await.map_err(|error| {
        let why = format!(
            "the tables for fences are missing and cannot be created: {}; the database's owner \
             has to run: {};",
            described(&error),
            statements.split_whitespace().collect::<Vec<_>>().join(" "),
        );
        match failed(error) {
            refusal if refusal.is_refusal() => StoreError::refused(Forbidden::Leases(why)),
            other => other,
        }
    })
}

/// Returns the statement that lets `user` use the tables. Without `DELETE`, locks work, but this user
/// does not remove the rows of unused names.
pub(in crate::servers::postgres) fn grants(tables: &Tables, user: &str) -> String {
    format!("GRANT SELECT, INSERT, UPDATE, DELETE ON {tables}granted, {tables}reserved TO {user}")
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
    let begun = timeout(FIRST_ANSWER, other.simple_query(&format!("BEGIN; {NAME}"))).await;
    let answer = begun.map_err(|_| StoreError::not_now(NO_SESSION))?.map_err(no_transaction)?;
    let has_same_session = answer.iter().any(|message| {
        matches!(message, SimpleQueryMessage::Row(row) if row.try_get(0).ok() == Some(Some(name)))
    });
    // If `other` has the session of `client`, a query of `client` could wait for the end of the
    // transaction.
    let keep_their_sessions = !has_same_session && session_name(client).await? == name;
    // Without this, the server would log an error, and a pooler would discard the session. A
    // failure changes nothing else, because the connection closes anyway.
    drop(other.batch_execute("ROLLBACK").await);
    keep_their_sessions.then_some(()).ok_or_else(|| StoreError::refused(POOLED))
}

/// Converts an error of `BEGIN`. Some poolers allow only single statements.
fn no_transaction(error: tokio_postgres::Error) -> StoreError {
    let is_forbidden =
        error.as_db_error().is_some_and(|said| said.message().contains("not allowed"));
    if is_forbidden { StoreError::refused(POOLED) } else { failed(error) }
}

const NAME: &str = "SELECT coalesce(current_setting('lockset.session', true), '') AS session";

/// Returns the name of the session that answers.
async fn session_name(client: &Client) -> Result<String, StoreError> {
    one(client.query_typed(NAME, &[]).await)?.try_get(0).map_err(StoreError::refused)
}

fn typed<'a>(texts: &'a [&str]) -> Vec<(&'a (dyn ToSql + Sync), Type)> {
    texts.iter().map(|text| (text as _, Type::TEXT)).collect()
}
