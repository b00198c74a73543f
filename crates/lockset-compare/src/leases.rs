//! The leases to measure: Lockset's leases in SQLite, and on any server that is given by a URL. For
//! SQLite and Redis, this module also has rivals (alternative locks) and baselines for comparison.
//!
//! Rivals that need other client libraries are not here. The program that `cargo xtask bench` runs
//! adds them, so that users of this crate do not have to build these clients.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::task::{Context, Waker};
use std::time::Duration;

use lockset::remote::url::encode;
use lockset::{Deadline, Locks, Optional, RemoteLock};
use rusqlite::Connection;
use tokio::runtime::Runtime;

use crate::entry::{Entry, Origin, Primitive};
use crate::rival::{Cancelled, Place, Rival, Tasks, Timed, runtime};
use crate::server::{Server, is_quorum};

/// Returns the entries for leases. The leases are kept on each of `servers`, and in a SQLite
/// database, which needs no server.
#[must_use]
pub fn leases(servers: &[Server]) -> Vec<Entry> {
    let mut all = vec![
        ours("sqlite", Origin::Ours),
        entry::<BusyHandler>("busy handler, sqlite", Origin::Rival),
        entry::<TwoWrites>("two transactions, sqlite", Origin::Bare).without_waiting(),
        pair::<TwoUnsyncedWrites>("two transactions without a sync, sqlite", Origin::Bare),
    ];
    for server in servers {
        all.push(ours(&server.name, Origin::Ours).kept_by(server));
        if server.scheme() == "redis" && !server.is_quorum() {
            let name = format!("bare round trip, {}", server.name);
            all.push(entry::<Ping>(&name, Origin::Bare).without_waiting().kept_by(server));
            if server.one_way_us == 0 {
                let name = format!("async, {}", server.name);
                all.push(pair::<Awaited>(&name, Origin::Ours).kept_by(server));
            }
        }
    }
    // The lease on the first server is measured twice. The difference between the two results is
    // noise.
    if let Some(server) = servers.first() {
        let name = format!("{} (again)", server.name);
        all.push(ours(&name, Origin::Twin).kept_by(server));
    }
    all
}

fn entry<R: Rival>(name: &str, origin: Origin) -> Entry {
    Entry::new::<R>(Primitive::Lease, origin, name)
}

/// Returns an entry that is measured only without contention, and only in full runs.
fn pair<R: Rival>(name: &str, origin: Origin) -> Entry {
    Entry::uncontended::<R>(Primitive::Lease, origin, name).only_in_full_runs()
}

fn ours(name: &str, origin: Origin) -> Entry {
    entry::<Ours>(name, origin).timed::<Ours>().cancelled::<Ours>().tasks::<Ours>()
}

const THERE: &str = "the server should answer";

/// Lockset's lease. Each contender has its own client, as on a separate machine.
struct Ours {
    url: String,
    name: String,
    locks: Locks,
    lock: RemoteLock,
}

impl Ours {
    fn at(url: String, name: String) -> Self {
        let locks = lockset::open_server(&url).unwrap_or_else(|error| panic!("{error}"));
        let lock = lock(&locks, &name);
        Self { url, name, locks, lock }
    }
}

fn lock(locks: &Locks, name: &str) -> RemoteLock {
    locks.mutex(name).unwrap_or_else(|error| panic!("{error}"))
}

/// Returns the URL that Lockset opens. Without a server, the URL names a SQLite database in the
/// directory of `place`.
fn url(place: &Place) -> String {
    match place.url.as_str() {
        "" => format!("sqlite:{}", encode(&database(&place.dir).to_string_lossy())),
        quorum if is_quorum(quorum) => format!("redlock:{quorum}"),
        one => one.to_owned(),
    }
}

fn database(dir: &Path) -> PathBuf {
    dir.join("leases.db")
}

impl Rival for Ours {
    fn open(place: &Place) -> Self {
        Self::at(url(place), place.name.clone())
    }
    fn another(&self) -> Self {
        Self::at(self.url.clone(), self.name.clone())
    }
    fn section<T>(&mut self, inside: impl FnOnce() -> T) -> T {
        let lease = self.lock.lock().unwrap_or_else(|error| panic!("{error}"));
        let done = inside();
        // A dropped lease would be released in the background, and the release would not be timed.
        lease.release().expect(THERE);
        done
    }
}

impl Timed for Ours {
    fn section_within<T>(&mut self, limit: Duration, inside: impl FnOnce() -> T) -> Option<T> {
        let lease = self.lock.lock_until(Deadline::after(limit)).optional().expect(THERE)?;
        let done = inside();
        lease.release().expect(THERE);
        Some(done)
    }
}

impl Cancelled for Ours {
    fn abandon(&mut self) {
        let wait = pin!(self.lock.lock_async());
        assert!(wait.poll(&mut Context::from_waker(Waker::noop())).is_pending());
    }
}

impl Tasks for Ours {
    fn for_task(&self, nth: usize) -> Self {
        let name = format!("{}-{nth}", self.name);
        let lock = lock(&self.locks, &name);
        Self { url: self.url.clone(), name, locks: self.locks.clone(), lock }
    }
    async fn section_async(&self, inside: impl Future<Output = ()> + Send) {
        let lease = self.lock.lock_async().await.unwrap_or_else(|error| panic!("{error}"));
        inside.await;
        lease.release_async().await.expect(THERE);
    }
}

/// Lockset's lease, acquired and released by a task.
struct Awaited(Ours, Runtime);

impl Rival for Awaited {
    fn open(place: &Place) -> Self {
        Self(Ours::open(place), runtime())
    }
    fn another(&self) -> Self {
        Self(self.0.another(), runtime())
    }
    fn section<T>(&mut self, inside: impl FnOnce() -> T) -> T {
        self.1.block_on(async {
            let lease = self.0.lock.lock_async().await.unwrap_or_else(|error| panic!("{error}"));
            let done = inside();
            lease.release_async().await.expect(THERE);
            done
        })
    }
}

/// A SQLite database for the rivals. It is set up like the database of Lockset's leases.
struct Database(Connection, PathBuf);

const WRITTEN: &str = "the database can be written";

impl Database {
    fn at(path: PathBuf) -> Self {
        let database = Connection::open(&path).expect("the database can be opened");
        // The timeout is so long that no waiter gives up. Like Lockset's database, this database
        // has a write-ahead log (WAL).
        database.busy_timeout(Duration::from_secs(60)).expect(WRITTEN);
        database.pragma_update(None, "journal_mode", "WAL").expect(WRITTEN);
        database.execute_batch("CREATE TABLE IF NOT EXISTS lease (held INTEGER)").expect(WRITTEN);
        Self(database, path)
    }

    fn run(&self, sql: &str) {
        self.0.execute_batch(sql).expect(WRITTEN);
    }
}

/// A lock made of a write transaction. Waiters wait in SQLite's busy handler, which tries again
/// until the transaction has ended. The holder locks the whole database for writing, so every other
/// write waits, too.
struct BusyHandler(Database);

impl Rival for BusyHandler {
    fn open(place: &Place) -> Self {
        Self(Database::at(place.file()))
    }
    fn another(&self) -> Self {
        Self(Database::at(self.0.1.clone()))
    }
    fn section<T>(&mut self, inside: impl FnOnce() -> T) -> T {
        self.0.run("BEGIN IMMEDIATE");
        let done = inside();
        self.0.run("COMMIT");
        done
    }
}

/// A baseline that makes only the two writes that any simple lease in SQLite needs. The first write
/// tells other processes that the lock is held, and the second tells them that it is released. The
/// first write is synced to disk, as if it stored a fence (the number of the grant), which must
/// survive a power cut. Lockset's lease reserves many fences in advance, and so rarely waits for
/// the disk.
struct TwoWrites(Database);

impl Rival for TwoWrites {
    fn open(place: &Place) -> Self {
        let database = Database::at(place.file());
        database.run("PRAGMA synchronous = OFF; INSERT INTO lease VALUES (0)");
        // Fills SQLite's write-ahead log. After a thousand pages, SQLite overwrites the log instead
        // of extending it, as in a program that has run for a while. Syncing a growing log takes
        // many times as long as syncing a log that is overwritten. Each update changes the row,
        // because SQLite writes nothing otherwise.
        (0..1_100).for_each(|_| database.run("UPDATE lease SET held = 1 - held"));
        Self(database)
    }
    fn another(&self) -> Self {
        Self(Database::at(self.0.1.clone()))
    }
    fn section<T>(&mut self, inside: impl FnOnce() -> T) -> T {
        self.0.run("PRAGMA synchronous = FULL; UPDATE lease SET held = 1");
        let done = inside();
        self.0.run("PRAGMA synchronous = NORMAL; UPDATE lease SET held = 0");
        done
    }
}

/// Like [`TwoWrites`], but with prepared statements, and neither write is synced. No lease in SQLite
/// can cost less.
struct TwoUnsyncedWrites(Database);

impl TwoUnsyncedWrites {
    fn new(TwoWrites(database): TwoWrites) -> Self {
        database.run("PRAGMA synchronous = NORMAL");
        Self(database)
    }

    fn write(&self, held: u8) {
        let mut update = self.0.0.prepare_cached("UPDATE lease SET held = ?1").expect(WRITTEN);
        assert_eq!(update.execute([held]).expect(WRITTEN), 1);
    }
}

impl Rival for TwoUnsyncedWrites {
    fn open(place: &Place) -> Self {
        Self::new(TwoWrites::open(place))
    }
    fn another(&self) -> Self {
        Self::new(TwoWrites(Database::at(self.0.1.clone())))
    }
    fn section<T>(&mut self, inside: impl FnOnce() -> T) -> T {
        self.write(1);
        let done = inside();
        self.write(0);
        done
    }
}

/// A baseline that takes no lock. It only sends one request to the server and reads the reply, over
/// a socket without a client library.
struct Ping(TcpStream, String);

impl Ping {
    fn at(address: &str) -> Self {
        let stream = TcpStream::connect(address).expect(THERE);
        stream.set_nodelay(true).expect("it is a TCP socket");
        Self(stream, address.to_owned())
    }
}

impl Rival for Ping {
    fn open(place: &Place) -> Self {
        Self::at(&redis_address(&place.url))
    }
    fn another(&self) -> Self {
        Self::at(&self.1)
    }
    fn section<T>(&mut self, inside: impl FnOnce() -> T) -> T {
        self.0.write_all(b"PING\r\n").expect(THERE);
        // If the server requires a password, it replies with an error, which takes the same time.
        let mut answer = [0; 64];
        assert!(self.0.read(&mut answer).expect(THERE) > 0, "the server hung up");
        inside()
    }
}

/// Returns `HOST:PORT` of a Redis URL, which need not name its port.
fn redis_address(url: &str) -> String {
    let address = Server::address(url);
    let has_port = address.rsplit_once(':').is_some_and(|(_, port)| !port.ends_with(']'));
    if has_port { address.to_owned() } else { format!("{address}:6379") }
}

#[cfg(test)]
mod tests {
    use super::redis_address;

    #[test]
    fn a_url_without_a_port_has_that_of_redis() {
        assert_eq!(redis_address("redis://:secret@cache.example/1"), "cache.example:6379");
        assert_eq!(redis_address("redis://cache.example:7000"), "cache.example:7000");
        assert_eq!(redis_address("redis://[::1]"), "[::1]:6379");
        assert_eq!(redis_address("redis://[::1]:7000?eviction=allow"), "[::1]:7000");
    }
}
