//! `cargo bench --bench traits`: the four kinds of lock on one plot. The same generic code takes
//! each of them, through the trait [`Lock`].

mod harness;

use std::sync::Arc;

use criterion::AxisScale;
use harness::{Bench, THREADS};
use lockset::remote::sqlite::Sqlite;
use lockset::{FileLock, Lock, Locks, Mutex, Released, RemoteLock, Semaphore};
use lockset_compare::{Entry, Origin, Place, Primitive, Rival};

fn main() {
    let mut bench = Bench::new();
    let four = [
        entry::<Mutex<()>>(Primitive::Mutex, "1 Mutex"),
        entry::<Semaphore>(Primitive::Semaphore, "2 Semaphore"),
        entry::<FileLock>(Primitive::File, "3 FileLock"),
        entry::<RemoteLock>(Primitive::Lease, "4 RemoteLock in SQLite"),
    ];
    bench.compare("all-kinds", &four, THREADS, AxisScale::Logarithmic);
    bench.finish();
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
        assert_eq!(L::release(guard).expect("the lock works"), Released::InTime);
        done
    }
}

/// Creates a lock: the only step that differs between the kinds.
trait Open: Lock + Send + Sync + 'static {
    fn at(place: &Place) -> Self;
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
        let database = Sqlite::open(place.dir.join("leases.db")).expect("the file can be opened");
        Locks::new(database).mutex(&place.name).expect("the name is valid")
    }
}
