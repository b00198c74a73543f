//! `cargo bench --bench traits`: the whole progression on one plot, from a teaching mutex to a
//! lease in Redis. The same generic code takes each lock, through the trait [`Lock`].

#[path = "harness/redis_servers.rs"]
mod redis_servers;

use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use lockset::mutex::ladder::{Polled, ThreeState};
use lockset::remote::sqlite::Sqlite;
use lockset::{FileLock, Lock, Locks, Mutex, RemoteLock, Semaphore, lock_api};
use lockset_compare::internal::{Bench, THREADS};
use lockset_compare::{Entry, Origin, Place, Primitive, Rival, Server};

/// The mutex that the course builds: its word says whether threads may be asleep.
type TeachingMutex = lock_api::Mutex<Polled<ThreeState>, ()>;

fn main() -> ExitCode {
    let mut bench = Bench::new();
    let mut locks = vec![
        entry::<TeachingMutex>(Primitive::Mutex, "0 teaching Mutex, three_state"),
        entry::<Mutex<()>>(Primitive::Mutex, "1 Mutex"),
        entry::<Semaphore>(Primitive::Semaphore, "2 Semaphore").ordered(),
        entry::<FileLock>(Primitive::File, "3 FileLock"),
        entry::<RemoteLock>(Primitive::Lease, "4 RemoteLock in SQLite").ordered(),
    ];
    let (urls, _servers) = match redis_servers::find(1) {
        Ok(found) => found,
        Err(error) => return bench.fail(&error),
    };
    if let Some(url) = urls.first() {
        let server = Server::new("redis", url, Duration::ZERO);
        let lease = entry::<RemoteLock>(Primitive::Lease, "5 RemoteLock in Redis").kept_by(&server);
        locks.push(if redis_servers::serves_in_order(&server) { lease.ordered() } else { lease });
        bench.require(move || redis_servers::try_out(&urls[..1]));
    } else {
        eprintln!("The lease in Redis is left out: {}", redis_servers::advice());
    }
    bench.compare("all-kinds", &locks, THREADS);
    bench.finish()
}

fn entry<L: Open>(kind: Primitive, name: &str) -> Entry {
    Entry::new::<Generic<L>>(kind, Origin::Ours, name)
}

/// Any lock, shared by all threads.
struct Generic<L>(Arc<L>);

impl<L: Open> Rival for Generic<L> {
    fn open(place: &Place) -> Self {
        Self(Arc::new(L::at(place)))
    }
    fn another(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
    fn section<T>(&mut self, inside: impl FnOnce() -> T) -> T {
        let guard = L::lock(&self.0).expect("the lock works");
        let done = inside();
        // A dropped lease would be released in the background, and the release would not be timed.
        L::release(guard).expect("the lock works");
        done
    }
}

/// Creates a lock: the only step that differs between the kinds.
trait Open: Lock + Send + Sync + 'static {
    fn at(place: &Place) -> Self;
}

impl Open for TeachingMutex {
    fn at(_: &Place) -> Self {
        Self::new(())
    }
}

impl Open for Mutex<()> {
    fn at(_: &Place) -> Self {
        Self::new(())
    }
}

impl Open for Semaphore {
    fn at(_: &Place) -> Self {
        Self::new(1)
    }
}

impl Open for FileLock {
    fn at(place: &Place) -> Self {
        Self::open(place.file()).expect("the file can be opened")
    }
}

impl Open for RemoteLock {
    fn at(place: &Place) -> Self {
        let locks = match place.url.as_str() {
            "" => Sqlite::open(place.dir.join("leases.db")).map(Locks::new),
            url => lockset::open_server(url),
        };
        locks.expect("the store can be opened").mutex(&place.name).expect("the name is valid")
    }
}
