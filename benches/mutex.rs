//! `cargo bench --bench mutex`: the mutexes and reader-writer locks of threads and tasks, with the
//! stages of their ladders. Also condition variables, a lock of your own, and the cost of deadlock
//! detection.

#[expect(dead_code, reason = "its `main` runs the comparison")]
#[path = "../crates/lockset-compare/examples/own_lock.rs"]
mod own_lock;

use std::process::ExitCode;
use std::sync::Arc;

use lockset::{Checked, Mutex};
use lockset_compare::internal::{Bench, Load, async_mutexes, condvars, rwlocks};
use lockset_compare::{Entry, Origin, Place, Primitive, Rival, mutexes};
use tracing_mutex::stdsync::tracing::Mutex as TracingMutex;

fn main() -> ExitCode {
    let mut bench = Bench::new();
    let beside = ["mutex/Mutex", "mutex/std", "mutex/parking_lot"];
    bench.compare_with_ladder("mutex", &mutexes(), &beside);
    let mut own = own_lock::locks(&[]);
    own.retain(|lock| lock.origin() == Origin::Yours);
    bench.compare_own(own);
    bench.compare("condvar", &condvars(), &[Load::Threads(8)]);
    let shared = [
        Load::Uncontended,
        Load::Reading,
        Load::Readers(2),
        Load::MostlyRead(2),
        Load::MostlyRead(8),
    ];
    bench.compare("rwlock", &rwlocks(), &shared);
    let tasks = [Load::Uncontended, Load::Tasks(2), Load::Tasks(8), Load::Spawned(100)];
    bench.compare("async-mutex", &async_mutexes(), &tasks);
    bench.compare("checked", &checked(), &[Load::Uncontended]);
    bench.finish()
}

/// Returns the locks that show the cost of deadlock detection: a bare mutex, a mutex in a
/// `Checked`, and a std mutex wrapped by tracing-mutex. The crate tracing-mutex records the order
/// in which threads take std's locks.
///
/// The entries with "nested" in their names lock a second mutex while they hold the first. Only
/// then does a detector have to check the order of the two locks.
fn checked() -> Vec<Entry> {
    let locks = [
        two::<Shared<Mutex<()>>>("Mutex, not watched", Origin::Ours),
        two::<Shared<Checked<Mutex<()>>>>("Checked", Origin::Ours),
        two::<Shared<TracingMutex<()>>>("tracing-mutex", Origin::Rival),
    ];
    locks.concat()
}

fn two<R: Rival>(name: &str, origin: Origin) -> [Entry; 2] {
    [
        Entry::new::<R>(Primitive::Mutex, origin, name),
        Entry::new::<Nested<R>>(Primitive::Mutex, origin, format!("{name}, nested")),
    ]
}

/// A lock that its contenders share.
struct Shared<L>(Arc<L>);

macro_rules! rival {
    ($Lock:ty, $lock:ident => $guard:expr) => {
        impl Rival for Shared<$Lock> {
            fn open(_: &Place) -> Self {
                Self(Arc::new(<$Lock>::new(Default::default())))
            }
            fn another(&self) -> Self {
                Self(Arc::clone(&self.0))
            }
            fn section<T>(&mut self, inside: impl FnOnce() -> T) -> T {
                let $lock = &self.0;
                let _guard = $guard;
                inside()
            }
        }
    };
}

rival!(Mutex<()>, mutex => mutex.lock());
rival!(Checked<Mutex<()>>, mutex => mutex.lock());
rival!(TracingMutex<()>, mutex => mutex.lock().expect("no section panics"));

/// Acquires the second lock while it holds the first.
struct Nested<R>(R, R);

impl<R: Rival> Rival for Nested<R> {
    fn open(place: &Place) -> Self {
        Self(R::open(place), R::open(place))
    }
    fn another(&self) -> Self {
        Self(self.0.another(), self.1.another())
    }
    fn section<T>(&mut self, inside: impl FnOnce() -> T) -> T {
        self.0.section(|| self.1.section(inside))
    }
}
