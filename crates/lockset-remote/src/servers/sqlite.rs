//! Leases in a SQLite database, for the processes of one machine. There is no server.
//!
//! | table | one row for |
//! |---|---|
//! | `lockset_lock` | each lock that is in use or was used recently, with its latest `fence` and its `ceiling` (the greatest fence that is reserved for it) |
//! | `lockset_lease` | each holder of a lock |
//! | `lockset_share` | each lock that has several readers or holders of permits, with their total weight |
//! | `lockset_waiter` | each waiter for a lock, with its `place` in the queue |
//! | `lockset_slot` | each [recorded slot](crate::Locks::record_slot); this table is created when the first slot is recorded |
//! | `lockset_slot_note` | each [note on slots](crate::Slots::notes); this table is created for the first note |
//! | `lockset_schema` | the database, with the version of these tables, the id of the machine's latest start, the `base`, and the greatest `forgotten` fence |
//!
//! Each grant of a lock has a *fence*, a number that is greater than the fences of all earlier
//! grants. A lock without a row continues above the greatest `forgotten` fence. A power cut may
//! remove rows that were not synced to disk. The fences of their locks then continue above the
//! `base`, because no lost fence is greater than the `base`. "What is synced to disk" below
//! explains the reserved fences.
//!
//! A holder's row says how much of the lock the holder has ([`Mode`]), when the lease began and
//! when it ends, what its fence is, and who the holder is. A waiter's row says what the waiter asks
//! for. Its column `bell` has the address at which the waiter's process can be woken. A holder's
//! row has the same kind of address, in the column `process`.
//!
//! The tables of an earlier release are upgraded when the database is opened. Those of a later
//! version are refused, and so is a layout that no release has stored. The database may also have
//! tables of other programs.
//!
//! Each attempt and release is one transaction, during which no other connection can write. Up to
//! 500 leases that are due at about the same time are renewed in one transaction. A killed process
//! leaves at most one uncommitted transaction, which the next process rolls back.
//!
//! Each store has a thread for its transactions. But the blocking methods, such as `lock` and
//! `release`, run their transaction on the calling thread if nothing is in the way. Like any write
//! to a file, such a call blocks for as long as the disk does not answer. A wait whose deadline is
//! ahead, but less than 5 s away, uses the store's thread and ends in time even then.
//!
//! # What a store keeps and costs
//!
//! The rows follow the locks that are in use. Once the table has more than 1,500 locks, stores
//! forget the free ones, except for the thousand that were used last. So the table has about 2,500
//! free locks at most, a thousand more for each further store that is busy, and up to one more for
//! each lock that is held. A forgotten lock has no fence in its status, and its next fence may skip
//! numbers. Stores also remove the rows of crashed holders and waiters. They do all this in their
//! first transaction, after every thousand releases, and every minute or two while they are open.
//!
//! The database then takes less than 1 MB, and its log 4 MB. A log that has grown beyond 8 MB, for
//! example during a long read, is emptied. SQLite reuses free pages, but only `VACUUM` makes a
//! database smaller that was once large.
//!
//! A database that a store creates has pages of 2 KB, half of SQLite's default, so that each
//! transaction writes less. A database that exists keeps its pages.
//!
//! A store has one connection, one thread and up to three sockets, whatever the number of its locks
//! and waiters. That is six file descriptors, and one more during a transaction. A hand-over costs
//! the same for any number of holders and waiters. A request for several names costs in proportion
//! to their number, including its wait. Each page of [`list`](crate::Locks::list) is one transaction
//! that only reads, so it blocks no other connection.
//!
//! The tables take no prefix. For a separate set of locks, use another file.
//!
//! # What is synced to disk
//!
//! A power cut ends all processes of the machine, so their leases need not survive it. Renewals and
//! releases do not wait for the disk, except for one commit in several hundred, which checkpoints
//! SQLite's log.
//!
//! But no fence may be granted twice. So a thousand fences of each lock are reserved after the
//! machine has started, and a thousand more are reserved whenever the reserved fences run out. The
//! reservation is synced before any of these fences is granted. Each [`Sqlite`] value also syncs
//! its first grant, because it cannot tell whether the reservations that it finds in the file were
//! synced. Other grants wait for the disk only at a checkpoint. [The timestamp oracle of
//! Percolator] hands out its numbers in the same way.
//!
//! Only Linux gives each start of the machine an id. So on other systems, each grant is synced: on
//! macOS with `F_FULLFSYNC`.
//!
//! [The timestamp oracle of Percolator]: https://research.google/pubs/pub36726/
//!
//! # When a holder's process ends
//!
//! On Linux, the lock is free at once, and a waiter gets it within about 100 ms. The address in the
//! holder's row belongs to a socket, which disappears with its process. In three cases, the socket
//! cannot show that the process has ended, so the lock is free only when the lease expires: the
//! system is neither Linux nor Windows, the processes are in different network namespaces, or a
//! forked child that has inherited the socket still runs. On Windows, the address names the process
//! itself, and the lock is free at once for the processes of the same session that may inspect that
//! process.
//!
//! A lease in a [`Ticket`](crate::Ticket) belongs to no process until it is resumed.
//!
//! # When the machine restarts
//!
//! On Linux, each start of the machine has an id. If a store finds a different id in the database,
//! the machine was probably restarted. But containers of LXC and systemd-nspawn have their own ids,
//! so the id may come from a container in which a holder still runs. The store therefore takes only
//! steps that are correct whether or not the machine has restarted:
//!
//! - It raises the fences above all reserved fences.
//! - It deletes leases whose latest renewal is in the future. The clock restarts at zero when the
//!   machine starts, so these leases are from before the restart. All other leases end with their
//!   processes, or expire.
//!
//! On other systems, a store takes these steps if it finds such a lease when it opens the database.
//!
//! # What bounds its safety
//!
//! A holder can rely on its lease for the TTL. The TTL is counted on the machine's monotonic clock,
//! which cannot be set, and which all processes share. A restart of the machine ends all holders.
//! So the database must be on a disk of this machine, and all processes that open it must run on
//! one kernel. A store allows for the offset of its time namespace.
//!
//! All processes must also find the same SQLite log, which is in the file's folder. So a file with
//! a hard link is refused, and so is a file that is mounted without its folder, for example in a
//! container. Network file systems are refused because they break SQLite's own locks. Of the FUSE
//! file systems, Linux's stores refuse well-known remote ones by their type, such as sshfs,
//! GlusterFS, rclone and virtiofs. Others cannot be told from local ones.
//!
//! **The process must not open the database's files except through this SQLite.** On Unix, closing
//! any descriptor of a file drops SQLite's locks on it, and a lock can then get two holders. So do
//! not read or copy these files, and put no `FileLock` on them. Make a backup with `VACUUM INTO`, or
//! from another process.
//!
//! SQLite before 3.51.3, which comes with rusqlite before 0.39, can lose commits in rare cases (the
//! WAL-reset bug). So [`Sqlite::open`] refuses such a version, except the patches 3.44.6 and
//! 3.50.7. It cannot check the SQLite of other programs that write to the file.
//!
//! Fences rise as long as the file exists. While the machine runs, the file must not lose written
//! data, as it would on a disk that is unplugged, or if a backup were restored. If the file or its
//! log is deleted or replaced while a process has the file open, the process refuses to acquire,
//! renew or release locks there.
//!
//! # Waiting
//!
//! A request that cannot be granted joins the queue, which all processes share. The queue is in the
//! order in which the attempts were committed. The transaction that releases a lock also grants it
//! to the first waiter. The releasing process then wakes the waiter's process, which reads the
//! grant. No other process has to act. On Linux, the release skips a waiter whose process has
//! ended.
//!
//! The signal that wakes a process goes to a datagram socket. Each store has one such socket for
//! all its waiters. `sqlite/wake.rs` lists the advantages of a socket over a file that the waiters
//! watch.
//!
//! A waiter may get no signal if the releasing process was killed before it sent the signal, the
//! waiter is in another network namespace, or the system is macOS. And if a holder dies, no
//! process releases its lock. So while a store has waiters, it also checks the database and the
//! holders' processes itself: on Linux and Windows every 100 ms, elsewhere every 10 ms. One check
//! serves all its waiters, and only reads, so it blocks no other process. So the next waiter gets
//! the lock within about two such intervals after the lease has ended. A store that waits for
//! thousands of names checks less often, so that the checks take a tenth of its time at most.
//!
//! To keep its place in the queue, a waiter repeats its attempt at least every 10 s. After 30 s
//! without an attempt, it loses its place.
//!
//! A frozen process costs one TTL, however many waiters it has. If a lease that it was granted
//! expires unconfirmed, its other waiters for that lock lose their places. They queue again when
//! the process continues. A renewal confirms a grant. Without one, a store that has waiters writes
//! a confirmation after half the TTL. A process that is frozen in the middle of a write blocks the
//! whole database until it continues or ends, like [any open
//! transaction](#transactions-of-other-programs).
//!
//! A waiter's lease starts with the transaction that grants it, not when the waiter learns of the
//! grant.
//!
//! # Closing
//!
//! The database is closed when the last [`Locks`](crate::Locks) or lock of its store is dropped, or
//! when the last lease is released by [`release`](crate::RemoteLease::release). That call waits for
//! the leases that were dropped before, and for the disk: usually for milliseconds, and for 6 s at
//! most. It does not wait for a long transaction of another program. Dropping a lease never blocks,
//! so if a lease is dropped last, the database is closed in the background.
//!
//! # Forks
//!
//! A forked child cannot use a database that its parent had open during the fork, because SQLite
//! does not support that. In the child, all requests fail, and so does opening the database again.
//! So a program that forks to go to the background has to open its store after the fork, or drop
//! the store and its leases before. The child can open other databases.
//!
//! For that, `fork` waits until dropped stores are closed, and until no store is inside a call of
//! SQLite. If a call is stuck for 2 s, the fork goes ahead, and the child refuses all databases.
//!
//! # Transactions of other programs
//!
//! If another program's transaction on the same file is in the way, Lockset retries, first after 50
//! µs and later every 5 ms. It gives up after 4.5 s, or after 90 % of the TTL if that is shorter.
//! Then `try_lock` fails with an error which says that the database is locked, and what the cause
//! may be. But a wait continues until its deadline, and a release is repeated. Waits and releases
//! continue in the same way while the disk is full. No lease can be renewed meanwhile, so a
//! transaction or a `VACUUM` that takes longer than two thirds of a TTL may cost a holder its
//! lease. A transaction that only reads, such as `VACUUM INTO`, is not in the way. A copy of the
//! files [can be unsafe](#what-bounds-its-safety).

mod acquire;
mod clock;
mod connection;
mod error;
mod fork;
mod place;
mod queue;
mod reserve;
mod schema;
mod shutdown;
mod slots;
mod status;
mod tidy;
mod wait;
mod wake;
mod worker;

use std::future::ready;
use std::path::{self, Path, PathBuf};
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::time::{Duration, Instant};

use lockset_api::{Error, ErrorKind, Fence, Name};

use crate::request::{Mode, Request};
use crate::store::{
    Attempt, Cursor, Direct, LeaseStore, Op, Page, Passed, Raised, Relay, Relayed, Renewed,
    SlotState, Status, StoreError, Wake, Withdrawn,
};
use crate::{SlotNotes, Slots};
use acquire::{Claim, Due, Ledger};
use connection::Database;
use error::{DatabaseError, Problem};
use worker::{Reply, State, Worker};

/// A store that keeps leases in one SQLite database file.
#[derive(Debug)]
pub struct Sqlite {
    label: String,
    worker: Worker,
}

/// How long a waiter keeps its place in the queue without a new attempt.
const PLACE: Duration = Duration::from_secs(30);

/// The longest time that the lease engine waits for one operation of the store.
const LONGEST: Duration = Duration::from_secs(5);

/// The most leases that one transaction renews. That takes a few milliseconds, during which no other
/// connection can write.
const RENEWALS: usize = 500;

impl Sqlite {
    /// Opens the database at `path`, and creates it and its tables if needed.
    ///
    /// # Errors
    ///
    /// - `Config` for an empty path and `:memory:`, which other programs could not open.
    /// - `Unavailable` for most problems with the file: it cannot be opened, is not a database, is
    ///   locked by another program for 5 s, cannot have a write-ahead log, or its disk is full.
    /// - `Denied` if the file can be read but not written.
    /// - `Unsupported` if a later version of this crate has created the tables, or if they have a
    ///   layout that no release has stored. `Unsupported` is also returned if programs could use
    ///   the file without excluding each other, that is, if the file has a hard link, is mounted
    ///   without its folder, or is on a network file system. Finally, `Unsupported` is returned in
    ///   a [forked child](self#forks) whose parent had the database open, and in a program whose
    ///   SQLite has the [WAL-reset bug](self#what-bounds-its-safety).
    /// - `Other` if the thread for the database cannot be started.
    ///
    /// Most errors say what to do.
    pub fn open(path: impl Into<PathBuf>) -> Result<Self, Error> {
        Self::open_by(path.into(), Database::open)
    }

    /// Opens an existing database only to inspect and list its locks. Creates no files and no
    /// tables, and needs no permission to write. The store may miss later changes of the file, and
    /// the process must open the file in no other way meanwhile.
    ///
    /// This is public only for the crate `lockset`.
    ///
    /// # Errors
    ///
    /// As [`open`](Self::open), which is used for tables that need an update.
    #[doc(hidden)]
    pub fn open_to_read(path: impl Into<PathBuf>) -> Result<Self, Error> {
        Self::open_by(path.into(), Database::open_to_read)
    }

    fn open_by(
        path: PathBuf,
        open: fn(PathBuf) -> Result<Database, DatabaseError>,
    ) -> Result<Self, Error> {
        if path.as_os_str().is_empty() || path.as_os_str() == ":memory:" {
            let why = format!("{path:?} is not a file: other programs must be able to open it");
            return Err(Error::new(ErrorKind::Config, why));
        }
        let label = format!("sqlite:{}", path.display());
        // SQLite reads a path that starts with `file:` as a URI, whose options could turn locking
        // off. An absolute path never starts like that. If the path cannot be made absolute,
        // because the current directory was deleted, opening the file fails anyway.
        let path = path::absolute(&path).unwrap_or(path);
        let database = open(path.clone()).map_err(|error| error.at_open(&label))?;
        // The label uses the canonical path, so that a quorum can refuse a file that is listed
        // twice.
        let path = place::canonical(&path).unwrap_or(path);
        let label = format!("sqlite:{}", crate::url::of_path(&path));
        let worker = Worker::start(database).map_err(|error| {
            let why = format!("cannot start the thread for {label}");
            Error::new(ErrorKind::Other, why).with_source(error)
        })?;
        Ok(Self { label, worker })
    }

    /// Runs `work` in a transaction that excludes other writers. Fails if another program's
    /// transaction is still in the way after `time_limit`. This time counts from the call, so it
    /// includes the time of the store's earlier jobs.
    fn write<'a, T: Send + 'static>(
        &'a self,
        time_limit: Duration,
        work: impl Fn(&mut Ledger<'_>) -> rusqlite::Result<T> + Send + 'static,
    ) -> Op<'a, T> {
        let until = Instant::now() + time_limit;
        Box::pin(self.worker.run(move |shared| shared.write(until, work)))
    }
}

impl LeaseStore for Sqlite {
    fn label(&self) -> &str {
        &self.label
    }

    fn check(&self, _: &[Name], _: Mode) -> Result<(), Error> {
        Ok(())
    }

    fn attempt<'a>(&'a self, request: &'a Request, time_left: Duration) -> Op<'a, Attempt> {
        let claim = Claim::from(request);
        let stay = time_left.min(PLACE);
        let until = Instant::now() + time_limit_of(request);
        Box::pin(self.worker.ask(move |shared, reply| {
            // If the caller has given up, a blocking call may have released the request already.
            let attempt =
                shared.write(until, |it| unless_given_up(&reply, it.attempt(&claim, stay)?));
            drop(reply.send(attempt));
        }))
    }

    fn wait<'a>(&'a self, request: &'a Request, _: u32, held: Duration) -> Op<'a, Wake> {
        Box::pin(wait::wait(self, request, held))
    }

    fn let_pass<'a>(&'a self, request: &'a Request) -> Op<'a, Passed> {
        let id = request.id.to_string();
        let until = Instant::now() + time_limit_of(request) / 4;
        Box::pin(self.worker.run(move |shared| {
            if shared.database().read(|ledger| ledger.queues_led_by(&id))?.is_empty() {
                return Ok(Passed::None);
            }
            shared.write(until, |ledger| ledger.let_pass(&id))
        }))
    }

    fn renew<'a>(&'a self, request: &'a Request) -> Op<'a, Renewed> {
        let claim = Claim::from(request);
        let until = Instant::now() + renewal_time_limit(request);
        Box::pin(self.worker.renew(until, move |ledger| ledger.renew(&claim)))
    }

    fn renew_many<'a>(
        &'a self,
        requests: &'a [&'a Request],
    ) -> Op<'a, Vec<Result<Renewed, StoreError>>> {
        let Some(time_limit) = requests.iter().copied().map(renewal_time_limit).min() else {
            return Box::pin(ready(Ok(Vec::new())));
        };
        let batch: Vec<_> = requests.iter().copied().map(Due::from).collect();
        let until = Instant::now() + time_limit;
        Box::pin(self.worker.renew(until, move |ledger| {
            Ok(ledger.renew_many(&batch)?.into_iter().map(Ok).collect())
        }))
    }

    fn renewals_per_call(&self) -> usize {
        RENEWALS
    }

    fn detach(&self, request: &Request) {
        // Wait only a quarter of the usual time, because a quorum of several databases calls
        // `detach` on one database after another.
        let claim = Claim::from(request);
        let time_limit = time_limit_of(request) / 4;
        let until = Instant::now() + time_limit;
        // Unlike the `recv` of a channel, a condition variable leaves the token of the caller's
        // `thread::park` alone.
        let written = Arc::new((Mutex::new(false), Condvar::new()));
        let done = Arc::clone(&written);
        let sent = self.worker.send(Box::new(move |State { shared, .. }| {
            drop(shared.write(until, |ledger| ledger.attach(&claim, None)));
            *done.0.lock().unwrap_or_else(PoisonError::into_inner) = true;
            done.1.notify_one();
        }));
        // If the write fails or is late, the lease stays tied to this process. A later `resume`
        // reports the loss.
        if sent.is_ok() {
            let is_written = written.0.lock().unwrap_or_else(PoisonError::into_inner);
            drop(written.1.wait_timeout_while(is_written, time_limit, |is_written| !*is_written));
        }
    }

    fn resume<'a>(&'a self, request: &'a Request) -> Op<'a, Renewed> {
        let claim = Claim::from(request);
        self.write(time_limit_of(request), move |ledger| ledger.resume(&claim))
    }

    fn release<'a>(&'a self, request: &'a Request) -> Op<'a, Withdrawn> {
        self.worker.releases_in_background();
        let claim = Claim::from(request);
        self.write(time_limit_of(request), move |ledger| ledger.release(&claim))
    }

    fn direct(&self) -> Option<&dyn Direct> {
        Some(self)
    }

    fn relay(&self) -> Option<&dyn Relay> {
        Some(self)
    }

    fn wind_down(&self) {
        self.worker.wind_down();
    }

    fn reopen(&self) -> Result<Option<Arc<dyn LeaseStore>>, Error> {
        Err(DatabaseError::new(Path::new(&self.label), Problem::Inherited).at_open(&self.label))
    }

    fn is_suspended_with_client(&self) -> bool {
        clock::AGREES_WITH_INSTANT
    }

    fn record_slot<'a>(&'a self, name: &'a Name, slot: u64) -> Op<'a, SlotState> {
        let name = name.as_str().to_owned();
        let until = Instant::now() + LONGEST * 9 / 10;
        Box::pin(self.worker.ask(move |shared, reply| {
            slots::record(shared, until, &name, slot.cast_signed(), reply);
        }))
    }

    fn slots<'a>(&'a self, name: &'a Name) -> Op<'a, Slots> {
        let name = name.as_str().to_owned();
        Box::pin(self.worker.run(move |shared| shared.database().read(|it| it.slots(&name))))
    }

    fn note_slots<'a>(&'a self, name: &'a Name, notes: &'a SlotNotes) -> Op<'a, ()> {
        let name = name.as_str().to_owned();
        let notes = notes.clone();
        self.write(LONGEST * 9 / 10, move |ledger| ledger.note_slots(&name, &notes))
    }

    fn inspect<'a>(&'a self, name: &'a Name) -> Op<'a, Status> {
        let name = name.as_str().to_owned();
        Box::pin(self.worker.run(move |shared| shared.database().read(|it| it.status(&name))))
    }

    fn list<'a>(&'a self, prefix: &'a str, cursor: Option<&'a Cursor>) -> Op<'a, Page> {
        let prefix = prefix.to_owned();
        let from = cursor.and_then(Cursor::get::<String>).unwrap_or(&prefix).clone();
        Box::pin(
            self.worker.run(move |shared| shared.database().read(|it| it.page(&prefix, &from))),
        )
    }

    /// In a quorum, a file needs no `recall` and no `enroll`: those methods are for servers that
    /// can lose their data.
    fn raise<'a>(&'a self, request: &'a Request, fence: Fence) -> Op<'a, Raised> {
        let claim = Claim::from(request);
        let fence = i64::try_from(fence.value()).unwrap_or(-1);
        self.write(time_limit_of(request), move |ledger| ledger.raise(&claim, fence))
    }
}

impl Direct for Sqlite {
    fn attempt_blocking<'a>(
        &'a self,
        request: &'a Request,
        time_left: Duration,
    ) -> Op<'a, Attempt> {
        // A commit may wait for a slow disk, and a near deadline has to be kept even then.
        if !time_left.is_zero() && time_left < LONGEST {
            return self.attempt(request, time_left);
        }
        let claim = Claim::from(request);
        match self.worker.write_here(|ledger| ledger.attempt(&claim, time_left.min(PLACE))) {
            Some(answer) => Box::pin(ready(answer)),
            None => self.attempt(request, time_left),
        }
    }

    fn release_blocking<'a>(&'a self, request: &'a Request) -> Op<'a, Withdrawn> {
        let claim = Claim::from(request);
        match self.worker.write_here(|ledger| ledger.release(&claim)) {
            Some(answer) => Box::pin(ready(answer)),
            None => self.write(time_limit_of(request), move |ledger| ledger.release(&claim)),
        }
    }
}

impl Relay for Sqlite {
    fn pass_on<'a>(
        &'a self,
        request: &'a Request,
        latest: Fence,
        successors: u32,
    ) -> Op<'a, Relayed> {
        self.worker.releases_in_background();
        let claim = Claim::from(request);
        self.write(time_limit_of(request), move |ledger| ledger.pass_on(&claim, latest, successors))
    }
}

/// Returns how long an exchange may wait for other programs. It is a bit less than the engine's own
/// limit, so that the error can name the cause.
fn time_limit_of(request: &Request) -> Duration {
    request.ttl.min(LONGEST) * 9 / 10
}

/// Like [`time_limit_of`], for one try of a renewal. The engine allows it a quarter of the TTL.
fn renewal_time_limit(request: &Request) -> Duration {
    time_limit_of(request) / 4
}

/// Returns `answer`, or an error that rolls the transaction back if the caller has given up.
fn unless_given_up<T>(reply: &Reply<T>, answer: T) -> rusqlite::Result<T> {
    if reply.is_closed() {
        let interrupt = rusqlite::ffi::Error::new(rusqlite::ffi::SQLITE_INTERRUPT);
        return Err(rusqlite::Error::SqliteFailure(interrupt, None));
    }
    Ok(answer)
}
