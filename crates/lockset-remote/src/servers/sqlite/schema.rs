//! Creates the tables, and updates them after an upgrade or a restart of the machine.

use std::time::Duration;

use rusqlite::{Connection, OptionalExtension, Transaction};

use super::reserve::RESERVE;
use super::{PLACE, clock};

const SCHEMA: &str = include_str!("schema.sql");
const ADDITIONS: &str = include_str!("additions.sql");

/// The version of the tables in every release. Lockset 0.1.6 refuses a greater one.
const VERSION: i64 = 3;

/// Whether the tables can be used as they are.
pub(super) enum Layout {
    Ready,
    Outdated,
    Newer,
    /// No release has stored such tables.
    Unreleased,
}

/// Examines the tables, for a process with this boot id.
pub(super) fn layout(connection: &Connection, boot: &str) -> rusqlite::Result<Layout> {
    // This comes first, because another process may create all tables between the two reads.
    let is_missing = is_missing(connection)?;
    Ok(match state(connection)? {
        Some((VERSION, of, true))
            if of == boot
                && !clock::has_restarted(connection, boot)
                && has_additions(connection)? =>
        {
            Layout::Ready
        }
        Some((VERSION, ..)) => Layout::Outdated,
        Some((version, ..)) if version > VERSION => Layout::Newer,
        None if is_missing => Layout::Outdated,
        _ => Layout::Unreleased,
    })
}

/// Returns whether the database has never been used for leases.
pub(super) fn is_missing(connection: &Connection) -> rusqlite::Result<bool> {
    Ok(!connection.prepare(TABLE)?.exists(["lockset_lease"])?)
}

/// Returns whether the tables show the right holders and waiters without an update. They may lack
/// the additions. Times from before a restart do no harm if no request has any.
pub(super) fn is_readable(connection: &Connection, boot: &str) -> rusqlite::Result<bool> {
    let Some((VERSION, of, true)) = state(connection)? else { return Ok(false) };
    let requests = "SELECT 1 FROM lockset_lease UNION ALL SELECT 1 FROM lockset_waiter";
    let is_current = of == boot && !clock::has_restarted(connection, boot);
    Ok(is_current || !connection.prepare(requests)?.exists([])?)
}

/// Brings the tables up to date, with this version and with the machine's latest start.
pub(super) fn create_or_upgrade(transaction: &Transaction<'_>, boot: &str) -> rusqlite::Result<()> {
    match state(transaction)? {
        Some((.., true)) => {}
        Some((.., false)) => transaction.execute_batch(NEW_COLUMNS)?,
        None => {
            transaction.execute_batch(SCHEMA)?;
            transaction.execute("UPDATE lockset_schema SET boot = ?1", [boot])?;
        }
    }
    if !has_additions(transaction)? {
        transaction.execute_batch(ADDITIONS)?;
    }
    let other_boot =
        transaction.execute("UPDATE lockset_schema SET boot = ?1 WHERE boot <> ?1", [boot])?;
    if other_boot > 0 || clock::has_restarted(transaction, boot) {
        after_restart(transaction)?;
    }
    Ok(())
}

const TABLE: &str = "SELECT 1 FROM sqlite_schema WHERE type = 'table' AND name = ?1";

/// Returns three values: the version of the tables, the id of the boot during which the times in
/// the tables were taken, and whether the table of leases has all its columns. Returns `None` if
/// the tables have no version or do not exist.
fn state(connection: &Connection) -> rusqlite::Result<Option<(i64, String, bool)>> {
    if !connection.prepare(TABLE)?.exists(["lockset_schema"])? {
        return Ok(None);
    }
    let state = "SELECT version, boot, EXISTS (
                     SELECT 1 FROM pragma_table_info('lockset_lease') WHERE name = 'process')
                 FROM lockset_schema";
    connection.query_row(state, [], |row| Ok((row.get(0)?, row.get(1)?, row.get(2)?))).optional()
}

fn has_additions(connection: &Connection) -> rusqlite::Result<bool> {
    let column = "SELECT 1 FROM pragma_table_info('lockset_schema') WHERE name = 'forgotten'";
    connection.prepare(column)?.exists([])
}

/// Updates the tables after the boot id has changed. Some holders may still be running despite the
/// new boot id, so the update must not end their leases: see "When the machine restarts" in
/// `sqlite.rs`.
fn after_restart(transaction: &Transaction<'_>) -> rusqlite::Result<()> {
    let now = clock::now();
    let ttl = clock::nanos(UNKNOWN_TTL);
    let place = clock::nanos(PLACE);
    transaction
        .execute("DELETE FROM lockset_lease WHERE ends - coalesce(ttl, ?2) > ?1", [now, ttl])?;
    transaction.execute("DELETE FROM lockset_waiter WHERE ends - ?2 > ?1", [now, place])?;
    transaction.execute("UPDATE lockset_lock SET fence = ceiling WHERE fence < ceiling", [])?;
    transaction.execute("UPDATE lockset_schema SET base = base + ?1", [RESERVE])?;
    Ok(())
}

/// The longest TTL that is assumed for a lease written by Lockset 0.1.0, which does not record
/// TTLs. After a restart, a stale lease can keep its lock for the assumed time. That is why this
/// constant is small.
const UNKNOWN_TTL: Duration = Duration::from_secs(60);

/// Adds the columns that a database of Lockset 0.1.0 lacks.
const NEW_COLUMNS: &str = "
    ALTER TABLE lockset_lease ADD COLUMN ttl INTEGER;
    ALTER TABLE lockset_lease ADD COLUMN process TEXT";
