//! The connection to the database file, and the thread that runs its transactions.

use std::cell::Cell;
use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, Receiver, Sender, TryRecvError};
use std::sync::{Arc, MutexGuard, Weak};
use std::time::{Duration, Instant};
use std::{io, thread};

use rusqlite::config::DbConfig;
use rusqlite::{
    Connection, ErrorCode, OptionalExtension, Transaction, TransactionBehavior, params,
};
use tokio::sync::oneshot;

use super::acquire::{Ledger, Outlives, Reserve};
use super::error::{DatabaseError, Problem};
use super::place::{InUse, Place, is_inherited};
use super::wake::{Listener, POLL, Signal, Socket};
use super::{PLACE, clock};
use crate::RequestId;
use crate::mutex::Mutex;
use crate::store::{StoreError, Wake};

/// Runs jobs on one connection, in the order in which they were sent.
///
/// SQLite's calls block, and the thread that renews all leases must not block. So a separate worker
/// thread runs the jobs. The worker thread sleeps until a signal (a datagram) arrives on its
/// socket. A signal means that there is a new job, or that another process has granted a lock to a
/// waiter in this process. The worker thread ends when this value is dropped.
///
/// A caller that blocks anyway may borrow the connection while the worker thread does not need it.
#[derive(Debug)]
pub(super) struct Worker {
    /// `None` only during `drop`.
    jobs: Option<Sender<Job>>,
    signal: Signal,
    /// Weak, so that the worker thread closes the database: closing may wait for the disk.
    shared: Weak<Shared>,
    /// Keeps the socket open if the worker thread panics. Otherwise other processes would conclude
    /// that this process is dead, and take over its leases, although the holders still rely on
    /// them.
    _socket: Arc<Socket>,
}

type Job = Box<dyn FnOnce(&mut State) + Send>;

/// The state of the worker thread.
pub(super) struct State {
    pub(super) shared: Arc<Shared>,
    listener: Listener,
    pub(super) waiting: HashMap<RequestId, oneshot::Sender<Wake>>,
    /// When the thread last checked for expired leases and dead holders.
    last_check: Instant,
}

/// What the worker thread shares with blocking callers.
#[derive(Debug)]
pub(super) struct Shared {
    database: Mutex<Database>,
    /// Set while the worker thread waits for `database`. The mutex is not fair, so without this
    /// flag, a busy caller could keep the worker thread from renewing leases.
    is_wanted: AtomicBool,
    /// The address at which the worker thread listens.
    pub(super) address: String,
}

impl Shared {
    /// Returns the database for the worker thread.
    pub(super) fn database(&self) -> MutexGuard<'_, Database> {
        // Relaxed: the flag is only a hint. The mutex guards the data.
        self.is_wanted.store(true, Ordering::Relaxed);
        let database = self.database.lock();
        self.is_wanted.store(false, Ordering::Relaxed);
        database
    }
}

/// How long a caller that has borrowed the connection waits for the transactions of others. A longer
/// wait is left to the worker thread, so that the caller notices its deadline and the process's end.
const BORROWED: Duration = Duration::from_millis(2);

impl Worker {
    pub(super) fn start(database: Database) -> io::Result<Self> {
        let (jobs, queue) = mpsc::channel();
        let (listener, signal) = Listener::create()?;
        let socket = Arc::clone(&listener.socket);
        let (database, address) = (Mutex::new(database), listener.address.clone());
        let shared = Arc::new(Shared { database, is_wanted: AtomicBool::new(false), address });
        let state = State { shared, listener, waiting: HashMap::new(), last_check: Instant::now() };
        let shared = Arc::downgrade(&state.shared);
        thread::Builder::new().name("lockset-sqlite".into()).spawn(move || state.work(&queue))?;
        Ok(Self { jobs: Some(jobs), signal, shared, _socket: socket })
    }

    /// Like [`Database::write`], on the calling thread. Changes nothing and returns `None` if the
    /// connection is in use, or if the database refuses the transaction for now.
    pub(super) fn write_here<T>(
        &self,
        work: impl Fn(&mut Ledger<'_>) -> rusqlite::Result<T>,
    ) -> Option<Result<T, StoreError>> {
        // Relaxed: see `Shared::database`.
        let shared = self.shared.upgrade().filter(|it| !it.is_wanted.load(Ordering::Relaxed))?;
        let mut database = shared.database.try_lock()?;
        let work = |ledger: &mut Ledger<'_>| {
            Ok((work(ledger)?, ledger.signals.is_left_to_poll(&shared.address)))
        };
        match database.write(Instant::now() + BORROWED, &shared.address, work) {
            Err(error) => (!error.is_not_now()).then_some(Err(error)),
            Ok((answer, has_own_waiter)) => {
                // Where the address does not reach the worker thread, its own signal still does.
                if has_own_waiter {
                    self.signal.send();
                }
                Some(Ok(answer))
            }
        }
    }

    /// Runs a job and returns its answer. If the caller gives up before the job starts, the job is
    /// skipped.
    pub(super) async fn run<T: Send + 'static>(
        &self,
        job: impl FnOnce(&mut State) -> Result<T, StoreError> + Send + 'static,
    ) -> Result<T, StoreError> {
        let (reply, answer) = oneshot::channel();
        self.send(Box::new(move |state| {
            if !reply.is_closed() {
                drop(reply.send(job(state)));
            }
        }))?;
        answer.await.map_err(StoreError::interrupted)?
    }

    /// Returns a receiver for this request's news: a grant, or a reason to make a new attempt.
    pub(super) fn listen(&self, id: RequestId) -> Result<oneshot::Receiver<Wake>, StoreError> {
        let (news, listener) = oneshot::channel();
        // If the lock has been granted already, `State::work` finds the grant after this job.
        self.send(Box::new(move |state| drop(state.waiting.insert(id, news))))?;
        Ok(listener)
    }

    pub(super) fn send(&self, job: Job) -> Result<(), StoreError> {
        let gone = || StoreError::unreachable("the thread of the connection has ended");
        self.jobs.as_ref().and_then(|jobs| jobs.send(job).ok()).ok_or_else(gone)?;
        self.signal.send();
        Ok(())
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        self.jobs = None;
        self.signal.send();
    }
}

impl State {
    fn work(mut self, queue: &Receiver<Job>) {
        loop {
            loop {
                match queue.try_recv() {
                    Ok(job) => job(&mut self),
                    Err(TryRecvError::Empty) => break,
                    Err(TryRecvError::Disconnected) => return,
                }
            }
            self.waiting.retain(|_, news| !news.is_closed());
            let has_waiters = !self.waiting.is_empty();
            if has_waiters {
                self.report_grants();
                if self.last_check.elapsed() >= POLL {
                    self.last_check = Instant::now();
                    self.report_dead();
                }
            }
            // If a job has been added meanwhile, its signal ends this sleep at once.
            self.listener.listen(has_waiters.then_some(POLL));
        }
    }
}

/// One connection to the database, and its settings.
#[derive(Debug)]
pub(super) struct Database {
    connection: Connection,
    place: Place,
    /// Dropped after the connection.
    _in_use: InUse,
    synchronous: Outlives,
    reserve: Reserve,
}

/// How long opening or reading the database waits for other processes. A process that blocks the
/// database for longer counts as stuck.
const OPENING: Duration = Duration::from_secs(5);

/// How many fences (fencing tokens) of a lock are reserved at once. After a restart of the machine,
/// a lock skips at most this many fences. In a quorum of stores, a thousand times as many are
/// reserved, because the fences of a quorum count microseconds.
const RESERVE: i64 = 1000;

/// The size of the cache for prepared statements. Lockset uses fewer statements than this.
const STATEMENTS: usize = 64;

const SCHEMA: &str = include_str!("schema.sql");
const VERSION: i64 = 3;

impl Database {
    pub(super) fn open(path: PathBuf) -> Result<Self, DatabaseError> {
        let until = Instant::now() + OPENING;
        wait_until(until);
        let failed = |error| DatabaseError::of(&path, error);
        if is_inherited(&path) {
            return Err(DatabaseError::new(&path, Problem::Inherited));
        }
        let mut connection = Connection::open(&path).map_err(failed)?;
        let place = Place::of(&path).map_err(|problem| DatabaseError::new(&path, problem))?;
        connection.busy_handler(Some(pause)).map_err(failed)?;
        connection.set_prepared_statement_cache_capacity(STATEMENTS);
        // Otherwise SQLite would parse and plan some statements again for each set of values.
        connection.set_db_config(DbConfig::SQLITE_DBCONFIG_ENABLE_QPSG, true).map_err(failed)?;
        let (synchronous, reserve) = (Outlives::PowerCut, Reserve::NONE);
        let in_use = InUse::record(place.file());
        let mut database = Self { connection, place, _in_use: in_use, synchronous, reserve };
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

    fn prepare(&mut self) -> Result<(), DatabaseError> {
        let path = self.place.path();
        let failed = |error| DatabaseError::of(path, error);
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
        if self.connection.is_readonly("main").map_err(failed)? {
            return Err(DatabaseError::new(path, Problem::ReadOnly));
        }
        match state(&self.connection).map_err(failed)? {
            Some((VERSION, of, true))
                if of == boot && !clock::has_restarted(&self.connection, &boot) =>
            {
                can_write(&mut self.connection).map_err(failed)?;
            }
            Some((version, ..)) if version > VERSION => {
                return Err(DatabaseError::new(path, Problem::Newer));
            }
            _ => {
                let behavior = TransactionBehavior::Immediate;
                let transaction =
                    self.connection.transaction_with_behavior(behavior).map_err(failed)?;
                create_or_upgrade(&transaction, &boot).map_err(failed)?;
                transaction.commit().map_err(failed)?;
            }
        }
        let base = "SELECT base FROM lockset_schema";
        let base = self.connection.query_row(base, [], |row| row.get(0)).map_err(failed)?;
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
            let mut ledger = Ledger::new(&self.connection, address, self.reserve);
            let answer = work(&mut ledger).map_err(undone)?;
            let must_outlive = ledger.must_outlive;
            if must_outlive > outlives {
                continue;
            }
            let signals = ledger.signals.into_due();
            transaction.commit().map_err(|error| DatabaseError::of(path, error).in_doubt())?;
            if must_outlive == Outlives::PowerCut {
                self.reserve.mark_synced();
            }
            signals.iter().for_each(Signal::send);
            return Ok(answer);
        }
        unreachable!("nothing must outlive more than a power cut")
    }

    /// Runs `work` in a transaction that only reads, so it does not wait for writers.
    pub(super) fn read<T>(
        &mut self,
        work: impl Fn(&mut Ledger<'_>) -> rusqlite::Result<T>,
    ) -> Result<T, StoreError> {
        wait_until(Instant::now() + OPENING);
        let path = self.place.path();
        let undone = |error| DatabaseError::of(path, error).undone();
        let _transaction = Open::begin(&self.connection, "BEGIN").map_err(undone)?;
        work(&mut Ledger::new(&self.connection, "", self.reserve)).map_err(undone)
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

/// Fails if the database's write-ahead log is read-only. If another connection is writing, the log
/// counts as writable, so that this check never waits.
fn can_write(connection: &mut Connection) -> rusqlite::Result<()> {
    wait_until(Instant::now());
    match connection.transaction_with_behavior(TransactionBehavior::Immediate) {
        Err(error) if error.sqlite_error_code() == Some(ErrorCode::DatabaseBusy) => Ok(()),
        outcome => outcome.map(drop),
    }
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

fn create_or_upgrade(transaction: &Transaction<'_>, boot: &str) -> rusqlite::Result<()> {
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
    let other_boot =
        transaction.execute("UPDATE lockset_schema SET boot = ?1 WHERE boot <> ?1", [boot])?;
    if other_boot > 0 || clock::has_restarted(transaction, boot) {
        after_restart(transaction)?;
    }
    Ok(())
}

/// Updates the tables after the boot id has changed. Some holders may still be running despite the
/// new boot id, so the update must not end their leases: see "When the machine restarts" in
/// `sqlite.rs`.
fn after_restart(transaction: &Transaction<'_>) -> rusqlite::Result<()> {
    let (now, ttl, place) = (clock::now(), clock::nanos(UNKNOWN_TTL), clock::nanos(PLACE));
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
    let (exclusive, now) = (crate::Mode::Exclusive.weight(), clock::now());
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

/// The first pause before another try. Each further pause is twice as long as the previous one.
///
/// Most transactions take no longer than a disk sync, which is a tenth of a millisecond on a good
/// disk. SQLite's own handler pauses for longer: 1 ms at first, and 25 ms after six tries.
const FIRST_PAUSE: Duration = Duration::from_micros(50);

const LONGEST_PAUSE: Duration = Duration::from_millis(5);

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
    let pause = FIRST_PAUSE * 2_u32.pow(u32::try_from(count).unwrap_or(0).min(7));
    thread::sleep(pause.min(LONGEST_PAUSE).min(left));
    true
}

/// Simulates power cuts, and counts SQLite's work. After a power cut, only data that SQLite has
/// synced is certain to be on disk.
#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::Path;
    use std::sync::atomic::AtomicU32;

    use lockset_api::Name;
    use rusqlite::hooks::{AuthContext, Authorization};
    use tempfile::TempDir;

    use super::*;
    use crate::sqlite::acquire::Claim;
    use crate::store::Attempt;
    use crate::{Mode, Request};

    /// A database, and a copy of what is certain to be on disk.
    struct Machine {
        database: Database,
        disk: TempDir,
        left: TempDir,
        syncs: u32,
    }

    const FILE: &str = "locks.db";
    const MINUTE: Duration = Duration::from_secs(60);

    impl Machine {
        fn on() -> Self {
            let [disk, left] = [(); 2].map(|()| tempfile::tempdir().unwrap());
            let database = Database::open(disk.path().join(FILE)).unwrap();
            let machine = Self { database, disk, left, syncs: 0 };
            machine.sync();
            machine
        }

        fn sync(&self) {
            for rest in ["", "-wal"] {
                let file = format!("{FILE}{rest}");
                fs::copy(self.disk.path().join(&file), self.left.path().join(&file)).unwrap();
            }
        }

        /// Runs a transaction. If its commit was synced, this transaction and all earlier ones are
        /// on disk.
        fn write<T>(&mut self, work: impl Fn(&mut Ledger<'_>) -> rusqlite::Result<T>) -> T {
            let answer = self.database.write(Instant::now() + MINUTE, "none/here", work).unwrap();
            if self.database.synchronous == Outlives::PowerCut {
                self.sync();
                self.syncs += 1;
            }
            answer
        }

        fn attempt(&mut self, claim: &Claim) -> Option<u64> {
            match self.write(|ledger| ledger.attempt(claim, MINUTE)) {
                Attempt::Granted(fence) => Some(fence.value()),
                _ => None,
            }
        }

        fn fence_after_a_power_cut(&self, name: &str) -> u64 {
            let dir = tempfile::tempdir().unwrap();
            for file in fs::read_dir(self.left.path()).unwrap() {
                let file = file.unwrap();
                fs::copy(file.path(), dir.path().join(file.file_name())).unwrap();
            }
            let path = dir.path().join(FILE);
            start_anew(&path);
            let mut database = Database::open(path).unwrap();
            let (wanted, soon) = (claim(name), Instant::now() + MINUTE);
            let answer =
                database.write(soon, "", |ledger| ledger.attempt(&wanted, MINUTE)).unwrap();
            let Attempt::Granted(fence) = answer else { panic!("it is still locked: {answer:?}") };
            fence.value()
        }
    }

    /// Changes the file as if the machine had been restarted. Moves all expiry times a day ahead,
    /// as if the clock had shown a day more before the restart.
    fn start_anew(path: &Path) {
        let file = Connection::open(path).unwrap();
        let day = clock::nanos(MINUTE * 60 * 24);
        file.execute_batch(&format!(
            "UPDATE lockset_schema SET boot = 'earlier';
             UPDATE lockset_lease SET ends = ends + {day};
             UPDATE lockset_waiter SET ends = ends + {day}"
        ))
        .unwrap();
    }

    fn claim(name: &str) -> Claim {
        Claim::from(&Request::new(Name::new(name).unwrap(), MINUTE).unwrap())
    }

    #[test]
    #[cfg_attr(not(target_os = "linux"), ignore = "only Linux reserves fences")]
    fn no_fence_is_granted_again_after_a_power_cut() {
        let mut machine = Machine::on();
        for grant in 0..5 * u64::try_from(RESERVE).unwrap() / 2 {
            let syncs = machine.syncs;
            let (holder, next) = (claim("job"), claim("job"));
            let fence = machine.attempt(&holder).unwrap();
            // Copying is slow, so check only the grants that were synced, and a few others.
            if grant % 250 == 0 || machine.syncs > syncs {
                assert!(
                    machine.fence_after_a_power_cut("job") > fence,
                    "{fence} was granted again"
                );
            }
            assert_eq!(machine.attempt(&next), None);
            // The release grants the lock to `next`.
            machine.write(|ledger| ledger.release(&holder));
            let handed_over = machine.attempt(&next).unwrap();
            assert_eq!(handed_over, fence + 1);
            if grant % 250 == 249 {
                assert!(machine.fence_after_a_power_cut("job") > handed_over);
            }
            machine.write(|ledger| ledger.release(&next));
        }
        // The loop made five thousand grants, which need one sync for each thousand.
        assert_eq!(machine.syncs, 5);
        // A quorum may raise a fence above all reserved fences.
        let holder = claim("job");
        machine.attempt(&holder).unwrap();
        machine.write(|ledger| ledger.raise(&holder, 1 << 40));
        assert!(machine.fence_after_a_power_cut("job") > 1 << 40);
    }

    /// The first grants of a lock are not synced, so a power cut may lose the lock's whole row.
    #[test]
    #[cfg_attr(not(target_os = "linux"), ignore = "only Linux reserves fences")]
    fn fences_rise_even_if_a_power_cut_loses_a_new_lock() {
        let mut machine = Machine::on();
        machine.attempt(&claim("job")).unwrap();
        for name in ["a", "b", "c"] {
            for fence in 1..=3 {
                let holder = claim(name);
                assert_eq!(machine.attempt(&holder), Some(fence));
                machine.write(|ledger| ledger.release(&holder));
            }
            assert!(machine.fence_after_a_power_cut(name) > 3);
        }
        assert_eq!(machine.syncs, 1);
    }

    /// After a process was killed, other processes may see changes that it had not synced yet.
    #[test]
    fn fences_that_a_killed_process_reserved_are_synced_before_use() {
        let mut machine = Machine::on();
        let mut killed = Database::open(machine.disk.path().join(FILE)).unwrap();
        let (first, soon) = (claim("job"), Instant::now() + MINUTE);
        killed.write(soon, "", |ledger| ledger.attempt(&first, MINUTE)).unwrap();
        killed.write(soon, "", |ledger| ledger.release(&first)).unwrap();
        assert_eq!(machine.attempt(&claim("job")), Some(2));
        assert_eq!(machine.syncs, 1);
        assert!(machine.fence_after_a_power_cut("job") > 2);
    }

    /// Returns a counter, and a function that increments it.
    fn counter() -> (impl Fn() -> u32, impl Fn() + Send + 'static) {
        let count = Arc::new(AtomicU32::new(0));
        let same = Arc::clone(&count);
        // Relaxed: one thread.
        let increment = move || _ = same.fetch_add(1, Ordering::Relaxed);
        (move || count.swap(0, Ordering::Relaxed), increment)
    }

    #[test]
    #[cfg_attr(not(target_os = "linux"), ignore = "only Linux reserves fences")]
    fn statements_are_parsed_once() {
        let mut machine = Machine::on();
        let (parsed, count) = counter();
        // SQLite calls the authorizer while it parses a statement.
        let authorizer = move |_: AuthContext<'_>| (count(), Authorization::Allow).1;
        machine.database.connection.authorizer(Some(authorizer)).unwrap();
        let mut hand_over = || {
            let claims = [claim("job"), claim("job")];
            claims.iter().for_each(|claim| _ = machine.attempt(claim));
            claims.iter().for_each(|claim| _ = machine.write(|ledger| ledger.release(claim)));
            parsed()
        };
        // The first grant changes a setting, after which SQLite parses all statements again.
        assert!(hand_over() + hand_over() > 0);
        assert_eq!(hand_over(), 0);
    }

    /// Counts the steps of SQLite's virtual machine. If each reader's steps grew with the number of
    /// readers, a crowd would keep the store busy until their requests time out.
    #[test]
    fn steps_for_each_reader_do_not_grow_with_their_number() {
        let steps_for = |number: u32| {
            let mut machine = Machine::on();
            let (steps, count) = counter();
            machine
                .database
                .connection
                .progress_handler(1, Some(move || (count(), false).1))
                .unwrap();
            let ttl = clock::nanos(MINUTE * 60);
            let reader = || Claim { weight: Mode::Shared.weight().into(), ttl, ..claim("book") };
            let (writer, last) = (Claim { ttl, ..claim("book") }, reader());
            machine.attempt(&writer).unwrap();
            let mut queue = |claim| machine.write(|ledger| ledger.attempt(&claim, MINUTE * 60));
            (1..number).for_each(|_| _ = queue(reader()));
            steps();
            queue(last.clone());
            let queued = steps();
            machine.write(|ledger| ledger.release(&writer));
            let admitted = steps() / number;
            machine.attempt(&last).unwrap();
            [queued, admitted, steps()]
        };
        let (few, many) = (steps_for(120), steps_for(240));
        assert!(few.iter().zip(many).all(|(few, many)| many <= few + few / 10), "{few:?} {many:?}");
    }

    #[test]
    fn each_grant_is_synced_if_restarts_cannot_be_detected() {
        let mut machine = Machine::on();
        machine.database.reserve = Reserve::NONE;
        for grants in 1..10 {
            let holder = claim("job");
            machine.attempt(&holder).unwrap();
            assert_eq!(machine.syncs, grants);
            machine.write(|ledger| ledger.release(&holder));
            assert_eq!(machine.syncs, grants, "a release was synced");
        }
    }
}
