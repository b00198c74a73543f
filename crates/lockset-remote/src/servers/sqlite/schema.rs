//! Creates the tables, and updates them after an upgrade or a restart of the machine.

use std::time::Duration;

use rusqlite::{Connection, OptionalExtension, Transaction, params};

use super::reserve::RESERVE;
use super::{PLACE, clock};

const SCHEMA: &str = include_str!("schema.sql");
const ADDITIONS: &str = include_str!("additions.sql");
const VERSION: i64 = 3;

/// How long no lock is forgotten after the tables were upgraded. Processes of the earlier version
/// may still be running, and their grants prolong this time.
const AFTER_UPGRADE: Duration = Duration::from_secs(60);

/// Whether the tables can be used as they are.
pub(super) enum Layout {
    Ready,
    Outdated,
    Newer,
}

/// Examines the tables, for a process with this boot id whose clock is shifted by `offset`.
pub(super) fn layout(connection: &Connection, boot: &str, offset: i64) -> rusqlite::Result<Layout> {
    let admitted = "SELECT 1 FROM lockset_schema WHERE shifted = boot";
    Ok(match state(connection)? {
        Some((VERSION, of, true))
            if of == boot
                && !clock::has_restarted(connection, boot)
                && has_additions(connection)?
                && (offset == 0 || connection.prepare(admitted)?.exists([])?) =>
        {
            Layout::Ready
        }
        Some((version, ..)) if version > VERSION => Layout::Newer,
        _ => Layout::Outdated,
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
    let was_in_use = transaction.prepare(TABLE)?.exists(["lockset_schema"])?;
    match state(transaction)? {
        Some((version, _, has_all_columns)) => {
            if version < VERSION {
                transaction.execute_batch(FROM_SECOND)?;
            }
            if !has_all_columns {
                transaction.execute_batch(NEW_COLUMNS)?;
            }
        }
        None => {
            // The first layout of the database had only the table `lockset_lease`, and no version.
            let is_older = transaction.prepare(TABLE)?.exists(["lockset_lease"])?;
            if is_older {
                transaction.execute_batch("ALTER TABLE lockset_lease RENAME TO lockset_lease_1")?;
            }
            transaction.execute_batch(SCHEMA)?;
            transaction.execute("UPDATE lockset_schema SET boot = ?1", [boot])?;
            if is_older {
                from_first(transaction, boot)?;
            }
        }
    }
    if !has_additions(transaction)? {
        transaction.execute_batch(ADDITIONS)?;
        let until = was_in_use.then(|| clock::now() + clock::nanos(AFTER_UPGRADE));
        transaction.execute("UPDATE lockset_schema SET keeps_until = ?1", [until])?;
    }
    let other_boot =
        transaction.execute("UPDATE lockset_schema SET boot = ?1 WHERE boot <> ?1", [boot])?;
    if other_boot > 0 || clock::has_restarted(transaction, boot) {
        after_restart(transaction)?;
    }
    Ok(())
}

/// Records that a process whose clock is shifted by `offset` uses the database. Returns `false` if
/// an earlier version holds a lease.
///
/// Earlier versions write the times of their own time namespace, which the tables do not name. So
/// they must not run beside this process, and a trigger refuses their grants from now on.
pub(super) fn admit_offset(transaction: &Transaction<'_>, offset: i64) -> rusqlite::Result<bool> {
    let earlier = "SELECT 1 FROM lockset_lease WHERE edition IS NULL AND ends > ?1";
    if transaction.prepare(earlier)?.exists([clock::now() + offset.min(0)])? {
        return Ok(false);
    }
    transaction.execute("UPDATE lockset_schema SET shifted = boot", []).map(|_| true)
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

/// Adds the columns that Lockset 0.1.0 does not know. The version number of the tables stays the
/// same, so that Lockset 0.1.0 and this version can share a database.
const NEW_COLUMNS: &str = "
    ALTER TABLE lockset_lease ADD COLUMN ttl INTEGER;
    ALTER TABLE lockset_lease ADD COLUMN process TEXT";

/// Upgrades from the second layout, which reserved no fences. Programs that use the second layout
/// sync every fence.
const FROM_SECOND: &str = "
    ALTER TABLE lockset_lock ADD COLUMN ceiling INTEGER NOT NULL DEFAULT 0;
    ALTER TABLE lockset_schema ADD COLUMN base INTEGER NOT NULL DEFAULT 0;
    UPDATE lockset_schema SET version = 3";

/// Upgrades from the first layout. Keeps the fences, and the leases that were granted since the
/// latest boot. A program that still uses the first layout fails, because the new table has the
/// same name but different columns.
fn from_first(transaction: &Transaction<'_>, boot: &str) -> rusqlite::Result<()> {
    let exclusive = crate::request::Mode::Exclusive.weight();
    let now = clock::now();
    transaction
        .execute_batch("INSERT INTO lockset_lock SELECT name, fence, 0 FROM lockset_lease_1")?;
    transaction.execute(
        "INSERT INTO lockset_lease (name, request, weight, fence, since, ends, holder)
         SELECT name, request, ?2, fence, ?3, expires_ms * 1000000, coalesce(holder, '')
         FROM lockset_lease_1 WHERE request IS NOT NULL AND boot = ?1",
        params![boot, exclusive, now],
    )?;
    transaction.execute_batch("DROP TABLE lockset_lease_1")
}
