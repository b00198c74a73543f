//! Runs the conformance suites on leases in a SQLite database. They cover exclusive locks, shared
//! locks, permits, and a lock that is held in a majority of three files. One suite runs while
//! another program blocks the database.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use lockset_conformance::{
    FaultSubject, LeaseSubject, PermitsLeaseSubject, PermitsSubject, ProcessSubject, QueueSubject,
    Subject, Watched, process, process_shared, suite,
};
use lockset_remote::{Locks, RemoteLock, RemoteRwLock, RemoteSemaphore, Renewal, sqlite::Sqlite};
use rusqlite::Connection;

use super::File;
use crate::common::{Kept, LONG, Store, TTL, Tasks, WatchedTasks, slow};

suite!(sqlite: file() => lock, process, lease, fifo);
suite!(sqlite_shared: Book(File::new()) => lock, shared, lease, shared_lease, process_shared);
suite!(sqlite_permits: Pool(File::new()) => permits, permits_lease);
suite!(
    #[cfg_attr(not(feature = "_system-tests"), ignore = "needs timely renewals")]
    sqlite_hurt: Hurt::new() => faults
);
slow!(sqlite_async: Tasks(file()) => lock);
slow!(sqlite_watched: Watched::new(file()) => lock, process, lease);
slow!(sqlite_watched_async: WatchedTasks(file()) => lock);

impl Store for File {
    const PEER: &'static str = "sqlite::conformance::peer_entry_point";

    fn address(&self) -> String {
        format!("{}#job", self.path().display())
    }

    fn locks(address: &str) -> Locks {
        Locks::new(Sqlite::open(address).expect("the database opens"))
    }
}

fn file() -> Kept<File> {
    Kept(File::new())
}

/// This is not a real test. Tests that share a lock between processes run it as their second
/// process.
#[test]
#[ignore = "the entry point of a child process"]
fn peer_entry_point() {
    process::serve::<Kept<File>>();
}

/// Like [`peer_entry_point`], for the read-write lock.
#[test]
#[ignore = "the entry point of a child process"]
fn shared_peer_entry_point() {
    process_shared::serve::<Book>();
}

impl QueueSubject for Kept<File> {
    fn waiting(&self) -> usize {
        self.0.locks().inspect("job").expect("the database tells").waiters.len()
    }
}

/// A read-write lock.
struct Book(File);

impl Subject for Book {
    type Lock = RemoteRwLock;
    const ROUNDS: usize = 10;

    fn open(&self) -> RemoteRwLock {
        Self::connect(&self.address()).with_ttl(LONG).expect("a TTL")
    }
}

impl ProcessSubject for Book {
    const PEER: &'static str = "sqlite::conformance::shared_peer_entry_point";

    fn address(&self) -> String {
        self.0.address()
    }

    fn connect(address: &str) -> RemoteRwLock {
        let (file, name) = address.rsplit_once('#').expect("an address names its lock");
        <File as Store>::locks(file)
            .rw_lock(name)
            .and_then(|lock| lock.with_ttl(TTL))
            .expect("a lock")
    }
}

impl LeaseSubject for Book {
    fn open_brief(&self, ttl: Duration) -> RemoteRwLock {
        self.open().with_renewal(Renewal::Never).with_ttl(ttl).expect("a TTL")
    }
}

struct Pool(File);

impl PermitsSubject for Pool {
    type Permits = RemoteSemaphore;
    const ROUNDS: usize = 20;

    fn with_permits(&self, permits: usize) -> RemoteSemaphore {
        self.long_and_brief(permits, TTL).0
    }
}

impl PermitsLeaseSubject for Pool {
    fn long_and_brief(&self, permits: usize, ttl: Duration) -> (RemoteSemaphore, RemoteSemaphore) {
        let open = || self.0.locks().semaphore("pool", permits).expect("a semaphore");
        let long = open().with_ttl(LONG).expect("a TTL");
        (long, open().with_renewal(Renewal::Never).with_ttl(ttl).expect("a TTL"))
    }
}

/// A database, and the connection of a program that blocks it.
struct Hurt {
    file: File,
    other: Mutex<Connection>,
}

impl Hurt {
    fn new() -> Self {
        let file = File::new();
        // Create the tables in advance. While the other program blocks the database, clients can
        // open the database, but cannot create its tables.
        drop(file.locks());
        let other = Connection::open(file.path()).expect("the database opens");
        // The other program waits for Lockset's transactions to end, like any well-behaved program.
        other.busy_timeout(Duration::from_secs(20)).expect("a timeout");
        Self { file, other: Mutex::new(other) }
    }

    fn other(&self) -> MutexGuard<'_, Connection> {
        self.other.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn run(&self, statements: &str) {
        self.other().execute_batch(statements).expect("the other program's statements");
    }
}

impl Subject for Hurt {
    type Lock = RemoteLock;
    const ROUNDS: usize = 10;

    fn open(&self) -> RemoteLock {
        self.open_renewed(TTL)
    }
}

impl LeaseSubject for Hurt {
    fn open_brief(&self, ttl: Duration) -> RemoteLock {
        self.open_renewed(ttl).with_renewal(Renewal::Never)
    }
}

impl FaultSubject for Hurt {
    fn open_renewed(&self, ttl: Duration) -> RemoteLock {
        self.file.locks().mutex("job").and_then(|lock| lock.with_ttl(ttl)).expect("a lock")
    }

    fn cut(&self) {
        self.run("BEGIN IMMEDIATE; ROLLBACK");
    }

    fn sever(&self) {
        self.run("BEGIN IMMEDIATE");
    }

    fn heal(&self) {
        if !self.other().is_autocommit() {
            self.run("ROLLBACK");
        }
    }

    fn pause(&self) {
        self.run("BEGIN EXCLUSIVE");
    }

    fn resume(&self) {
        self.heal();
    }

    /// There is no server to restart. The nearest equivalent is to rewrite the whole file and its
    /// log.
    fn restart(&self) {
        self.run("PRAGMA wal_checkpoint(TRUNCATE); VACUUM");
    }
}

/// A lock that is held in a majority of three database files.
#[cfg(feature = "redlock")]
mod quorum {
    use std::sync::Arc;

    use lockset_remote::{LeaseStore, redlock::Redlock};

    use super::*;

    suite!(redlock_of_files: Kept(Files(File::new())) => lock, process, lease);

    struct Files(File);

    impl Store for Files {
        const PEER: &'static str = "sqlite::conformance::quorum::peer_entry_point";

        fn address(&self) -> String {
            let path = self.0.path().display().to_string();
            format!("{path}.1,{path}.2,{path}.3#job")
        }

        fn locks(address: &str) -> Locks {
            let store = |path| {
                Arc::new(Sqlite::open(path).expect("the database opens")) as Arc<dyn LeaseStore>
            };
            Locks::new(Redlock::new(address.split(',').map(store).collect()).expect("a quorum"))
        }
    }

    /// Like the entry point above, for the lock in three files.
    #[test]
    #[ignore = "the entry point of a child process"]
    fn peer_entry_point() {
        process::serve::<Kept<Files>>();
    }
}
