//! Checks that a server is suitable, and finds out its role.

use std::time::Duration;

use tokio_postgres::Row;

use super::hold_back::{Age, CLOCK};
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
    /// The id of the server process that runs the session.
    pub(super) process: i32,
    /// How many connections the server, the database and the role allow.
    pub(super) connections: usize,
    /// The value of [`STARTED`].
    pub(super) started: i64,
    /// The time since the server's start or its latest recovery from a crash.
    pub(super) since_crash: Age,
}

impl Facts {
    /// Reads the answer to [`facts`]. `recovered` is the answer to [`RECOVERED`].
    pub(super) fn read(row: &Row, recovered: Option<i64>) -> Result<Self, StoreError> {
        refuse_other_servers(row)?;
        Self::of(row, recovered).map_err(StoreError::refused)
    }

    fn of(row: &Row, recovered: Option<i64>) -> Result<Self, tokio_postgres::Error> {
        let started: i64 = row.try_get("started")?;
        let clock: i64 = row.try_get("clock")?;
        Ok(Self {
            started,
            since_crash: Age::new(clock - started.max(recovered.unwrap_or(0))),
            is_standby: row.try_get("is_standby")?,
            is_read_only: row.try_get("is_read_only")?,
            process: row.try_get("process")?,
            connections: usize::try_from(row.try_get::<_, i32>("connections")?).unwrap_or(0),
        })
    }
}

/// The first version of PostgreSQL that can end idle sessions, and that can detect a lost client
/// during a wait.
const OLDEST: i32 = 140_000;

/// SQL for the start of the server, in microseconds. No two runs of any servers have the same.
pub(super) const STARTED: &str =
    "(extract(epoch FROM pg_postmaster_start_time()) * 1000000)::bigint";

/// Returns a time at or after the latest crash, in microseconds. If only one of its processes has
/// crashed, the server recovers without a new start, but it resets its statistics.
pub(super) const RECOVERED: &str =
    "SELECT (extract(epoch FROM stats_reset) * 1000000)::bigint FROM pg_stat_archiver";

/// Returns the query for what every user may ask.
pub(super) fn facts() -> String {
    format!("{FACTS}, {STARTED} AS started, {CLOCK} AS clock")
}

const FACTS: &str = "SELECT version() AS version,
        current_setting('server_version_num')::int AS number,
        pg_is_in_recovery() AS is_standby,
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
