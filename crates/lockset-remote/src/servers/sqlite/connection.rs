//! The connection to the database file, and its transactions.

use std::cell::Cell;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use rusqlite::config::DbConfig;
use rusqlite::{Connection, ErrorCode, OpenFlags, TransactionBehavior};

use super::acquire::Ledger;
use super::error::{DatabaseError, Problem};
use super::fork::{self, Section};
use super::place::{InUse, Place, is_inherited};
use super::reserve::{Outlives, RESERVE, Reserve};
use super::schema::{self, Layout};
use super::wake::Signals;
use super::{clock, shutdown, tidy};
use crate::store::StoreError;

/// One connection to the database, and its settings.
#[derive(Debug)]
pub(super) struct Database {
    connection: Connection,
    place: Place,
    /// Dropped after the connection.
    _in_use: InUse,
    synchronous: Outlives,
    reserve: Reserve,
    signals: Signals,
    /// How many names this connection has released since its latest sweep.
    unswept: usize,
    /// Set by `drop`, and dropped after the other fields.
    closing: Option<Section>,
}

/// How long opening or reading the database waits for other processes. A process that blocks the
/// database for longer counts as stuck.
const OPENING: Duration = Duration::from_secs(5);

/// The size of the cache for prepared statements. Lockset uses fewer statements than this.
const STATEMENTS: usize = 96;

/// The size of a page in a new database. A transaction writes whole pages, so they should be small.
/// But with half of this size, a lease's row would overflow into a page of its own.
const PAGE: i64 = 2048;

/// After this many bytes, SQLite checkpoints the log and reuses it. This is SQLite's default for its
/// usual pages.
const LOG: i64 = 1000 * 4096;

/// A larger log is emptied. SQLite cannot reuse the log while other connections are in the way, and
/// never makes the file smaller.
const LONGEST_LOG: u64 = 8 << 20;

/// How long emptying the log waits for other connections. No other connection can write meanwhile.
const SHORTENING: Duration = Duration::from_millis(20);

const BASE: &str = "SELECT base FROM lockset_schema";

impl Database {
    pub(super) fn open(path: PathBuf) -> Result<Self, DatabaseError> {
        if has_wal_reset_bug(rusqlite::version_number()) {
            return Err(DatabaseError::new(&path, Problem::WalReset));
        }
        if fork::has_interrupted_sqlite() {
            return Err(DatabaseError::new(&path, Problem::Interrupted));
        }
        let _section = Section::enter();
        let until = Instant::now() + OPENING;
        wait_until(until);
        let failed = |error| DatabaseError::of(&path, error);
        if is_inherited(&path) {
            return Err(DatabaseError::new(&path, Problem::Inherited));
        }
        #[allow(unused_mut, reason = "only recent versions of rusqlite need it")]
        let mut connection = Connection::open(&path).map_err(failed)?;
        let place = Place::of(&path).map_err(|problem| DatabaseError::new(&path, problem))?;
        connection.busy_handler(Some(pause)).map_err(failed)?;
        connection.set_prepared_statement_cache_capacity(STATEMENTS);
        // Otherwise SQLite would parse and plan some statements again for each set of values.
        connection.set_db_config(DbConfig::SQLITE_DBCONFIG_ENABLE_QPSG, true).map_err(failed)?;
        let mut database = Self {
            connection,
            _in_use: InUse::record(place.file()),
            place,
            synchronous: Outlives::PowerCut,
            reserve: Reserve::NONE,
            signals: Signals::default(),
            // Processes that use only a few locks each have to sweep too.
            unswept: tidy::RELEASES,
            closing: None,
        };
        // Changing the journal mode needs an exclusive lock. If another process is in the way,
        // SQLite returns "busy" without calling the busy handler, `pause`. So this loop calls
        // `pause` itself.
        for count in 0.. {
            match database.prepare() {
                Err(failed) if failed.is_busy() && pause(count) => {}
                outcome => return outcome.map(|()| database),
            }
        }
        unreachable!("`pause` returns false after the time limit")
    }

    /// Opens the database without changing anything, unless its tables need an update.
    pub(super) fn open_to_read(path: PathBuf) -> Result<Self, DatabaseError> {
        match Self::reader(&path)? {
            Some(database) => Ok(database),
            None => Self::open(path),
        }
    }

    /// Returns `None` if the tables cannot be read as they are.
    fn reader(path: &Path) -> Result<Option<Self>, DatabaseError> {
        let _section = Section::enter();
        wait_until(Instant::now() + OPENING);
        let failed = |error| DatabaseError::of(path, error);
        let place = Place::of(path).map_err(|problem| DatabaseError::new(path, problem))?;
        let boot = clock::boot().ok_or_else(|| DatabaseError::new(path, Problem::NoBoot))?;
        clock::adjust().ok_or_else(|| DatabaseError::new(path, Problem::NoOffset))?;
        // Without a log, no program has the file open. Unless the file is declared immutable,
        // SQLite would create a log, which the file's owner might not be allowed to write.
        let query = if place.log().exists() { "" } else { "?immutable=1" };
        let uri = format!("file:{}{query}", crate::url::of_path(path));
        let flags = OpenFlags::SQLITE_OPEN_READ_ONLY | OpenFlags::SQLITE_OPEN_URI;
        let mut connection = Connection::open_with_flags(uri, flags).map_err(failed)?;
        connection.busy_handler(Some(pause)).map_err(failed)?;
        if schema::is_missing(&connection).map_err(failed)? {
            connection = Connection::open_in_memory().map_err(failed)?;
            let transaction = connection.transaction().map_err(failed)?;
            schema::create_or_upgrade(&transaction, &boot).map_err(failed)?;
            transaction.commit().map_err(failed)?;
        } else if !schema::is_readable(&connection, &boot).map_err(failed)? {
            return Ok(None);
        }
        connection.pragma_update(None, "query_only", true).map_err(failed)?;
        Ok(Some(Self {
            connection,
            _in_use: InUse::record(place.file()),
            place,
            synchronous: Outlives::PowerCut,
            reserve: Reserve::NONE,
            signals: Signals::default(),
            unswept: 0,
            closing: None,
        }))
    }

    fn prepare(&mut self) -> Result<(), DatabaseError> {
        let path = self.place.path();
        let failed = |error| DatabaseError::of(path, error);
        // A database that exists keeps the size of its pages.
        self.connection.pragma_update(None, "page_size", PAGE).map_err(failed)?;
        // With a write-ahead log, readers (such as users of the `sqlite3` shell) never make Lockset
        // wait.
        let mode: String = self
            .connection
            .pragma_update_and_check(None, "journal_mode", "WAL", |row| row.get(0))
            .map_err(failed)?;
        if !mode.eq_ignore_ascii_case("wal") {
            return Err(DatabaseError::new(path, Problem::NoWal));
        }
        let synchronous = self.synchronous.synchronous();
        self.connection.pragma_update(None, "synchronous", synchronous).map_err(failed)?;
        // On macOS, a plain sync leaves the data in the disk's cache, which a power cut loses.
        #[cfg(target_vendor = "apple")]
        self.connection.pragma_update(None, "fullfsync", true).map_err(failed)?;
        let boot = clock::boot().ok_or_else(|| DatabaseError::new(path, Problem::NoBoot))?;
        // An immediate transaction would not show that the file is read-only: on such a file,
        // SQLite begins a transaction that only reads, and reports no error.
        if self.connection.is_readonly(rusqlite::MAIN_DB).map_err(failed)? {
            return Err(DatabaseError::new(path, Problem::ReadOnly));
        }
        clock::adjust().ok_or_else(|| DatabaseError::new(path, Problem::NoOffset))?;
        match schema::layout(&self.connection, &boot).map_err(failed)? {
            Layout::Ready => can_write(&mut self.connection).map_err(failed)?,
            Layout::Newer => return Err(DatabaseError::new(path, Problem::Newer)),
            Layout::Unreleased => return Err(DatabaseError::new(path, Problem::Unreleased)),
            Layout::Outdated => {
                let behavior = TransactionBehavior::Immediate;
                let transaction =
                    self.connection.transaction_with_behavior(behavior).map_err(failed)?;
                schema::create_or_upgrade(&transaction, &boot).map_err(failed)?;
                transaction.commit().map_err(failed)?;
            }
        }
        let page: i64 = self
            .connection
            .pragma_query_value(None, "page_size", |row| row.get(0))
            .map_err(failed)?;
        self.connection.pragma_update(None, "wal_autocheckpoint", LOG / page).map_err(failed)?;
        let base = self.connection.query_row(BASE, [], |row| row.get(0)).map_err(failed)?;
        // If restarts cannot be detected, no fences are reserved, and each fence is synced to disk.
        self.reserve = Reserve::of(base, if boot.is_empty() { 0 } else { RESERVE });
        self.place.find_log().map_err(|problem| DatabaseError::new(self.place.path(), problem))
    }

    /// Runs `work` in a transaction, during which no other connection can write. If the changes
    /// must survive a power cut, this method rolls the transaction back, runs `work` again, and
    /// syncs that commit to disk.
    pub(super) fn write<T>(
        &mut self,
        until: Instant,
        address: &str,
        work: impl Fn(&mut Ledger<'_>) -> rusqlite::Result<T>,
    ) -> Result<T, StoreError> {
        let _section = Section::enter();
        wait_until(until);
        let path = self.place.path();
        self.place.check().map_err(|problem| DatabaseError::new(path, problem).undone())?;
        for outlives in [Outlives::Process, Outlives::PowerCut] {
            let undone = |error| DatabaseError::of(path, error).undone();
            if self.synchronous != outlives {
                let synchronous = outlives.synchronous();
                self.connection.pragma_update(None, "synchronous", synchronous).map_err(undone)?;
                self.synchronous = outlives;
            }
            let transaction = Open::begin(&self.connection, "BEGIN IMMEDIATE").map_err(undone)?;
            let mut ledger =
                Ledger::new(&self.connection, address, self.reserve, &mut self.signals);
            let answer = work(&mut ledger).map_err(undone)?;
            if ledger.must_outlive > outlives {
                continue;
            }
            let unswept = self.unswept + ledger.released;
            let sweeps = unswept >= tidy::RELEASES;
            // If the sweep fails, the repetition of `work` does without it.
            self.unswept = if sweeps { 0 } else { unswept };
            if sweeps {
                ledger.sweep_after(unswept).map_err(undone)?;
            }
            // SQLite syncs only a commit that has changed something, as a reservation always has.
            let synced_base =
                if ledger.has_reserved { ledger.value(BASE, []).map_err(undone)? } else { None };
            transaction.commit().map_err(|error| DatabaseError::of(path, error).in_doubt())?;
            if let Some(base) = synced_base {
                self.reserve.mark_synced(base);
            }
            ledger.signals.send();
            if sweeps {
                self.shorten_log();
            }
            return Ok(answer);
        }
        unreachable!("nothing must outlive more than a power cut")
    }

    /// Runs `work` in a transaction that only reads, so it does not wait for writers.
    pub(super) fn read<T>(
        &mut self,
        work: impl Fn(&mut Ledger<'_>) -> rusqlite::Result<T>,
    ) -> Result<T, StoreError> {
        let _section = Section::enter();
        wait_until(Instant::now() + OPENING);
        let path = self.place.path();
        let undone = |error| DatabaseError::of(path, error).undone();
        let _transaction = Open::begin(&self.connection, "BEGIN").map_err(undone)?;
        work(&mut Ledger::new(&self.connection, "", self.reserve, &mut self.signals))
            .map_err(undone)
    }

    /// Empties the log if it has grown large, and if no other connection is in the way for long.
    pub(super) fn shorten_log(&self) {
        if self.place.size_of_log() > LONGEST_LOG {
            let _section = Section::enter();
            wait_until(Instant::now() + SHORTENING);
            drop(self.connection.query_row("PRAGMA wal_checkpoint(TRUNCATE)", [], |_| Ok(())));
        }
    }
}

impl Drop for Database {
    fn drop(&mut self) {
        self.closing = Some(Section::enter());
    }
}

/// An open transaction, which is rolled back unless it is committed. Unlike rusqlite's
/// `Transaction`, it does not parse `BEGIN` and `COMMIT` anew each time.
struct Open<'c>(&'c Connection);

impl<'c> Open<'c> {
    fn begin(connection: &'c Connection, begin: &str) -> rusqlite::Result<Self> {
        connection.prepare_cached(begin)?.execute([])?;
        Ok(Self(connection))
    }

    fn commit(self) -> rusqlite::Result<()> {
        self.0.prepare_cached("COMMIT")?.execute([]).map(drop)
    }
}

impl Drop for Open<'_> {
    fn drop(&mut self) {
        // After some errors, SQLite has rolled the transaction back by itself.
        if !self.0.is_autocommit() {
            drop(self.0.prepare_cached("ROLLBACK").and_then(|mut undo| undo.execute([])));
        }
    }
}

/// Returns whether this version of SQLite can lose a commit that coincides with another
/// connection's checkpoint. The fix is in 3.51.3, and in patches of two older branches:
/// <https://sqlite.org/wal.html#walresetbug>.
const fn has_wal_reset_bug(version: i32) -> bool {
    !matches!(version, 3_044_006..3_045_000 | 3_050_007..3_051_000 | 3_051_003..)
}

/// Fails if the database's write-ahead log is read-only. If another connection is writing, the log
/// counts as writable, so that this check never waits.
fn can_write(connection: &mut Connection) -> rusqlite::Result<()> {
    let until = UNTIL.replace(None);
    let outcome = connection.transaction_with_behavior(TransactionBehavior::Immediate).map(drop);
    UNTIL.set(until);
    match outcome {
        Err(error) if error.sqlite_error_code() == Some(ErrorCode::DatabaseBusy) => Ok(()),
        outcome => outcome,
    }
}

/// The first pause before another try. Each further pause is twice as long as the previous one.
///
/// Most transactions take no longer than a disk sync, which is a tenth of a millisecond on a good
/// disk. SQLite's own handler pauses for longer: 1 ms at first, and 25 ms after six tries.
const FIRST_PAUSE: Duration = Duration::from_micros(50);

const LONGEST_PAUSE: Duration = Duration::from_millis(5);

/// After this many pauses, about 100 ms, the transaction in the way is not one of Lockset's.
const MANY_PAUSES: i32 = 25;

thread_local! {
    /// When this thread stops retrying. This is a thread-local because SQLite passes only the
    /// number of tries to its busy handler.
    static UNTIL: Cell<Option<Instant>> = const { Cell::new(None) };
}

/// Sets the time limit for this thread's next statements.
fn wait_until(until: Instant) {
    UNTIL.set(Some(until));
}

/// SQLite's busy handler: pauses while another transaction is in the way. Returns whether to retry.
fn pause(count: i32) -> bool {
    let now = Instant::now();
    let left = UNTIL.get().and_then(|until| until.checked_duration_since(now));
    let Some(left) = left.filter(|left| !left.is_zero()) else { return false };
    if count >= MANY_PAUSES && !shutdown::is_blocked_usefully() {
        return false;
    }
    let pause = FIRST_PAUSE * 2_u32.pow(u32::try_from(count).unwrap_or(0).min(7));
    fork::sleep(pause.min(LONGEST_PAUSE).min(left));
    true
}

#[cfg(test)]
mod tests;
