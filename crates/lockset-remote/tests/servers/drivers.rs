//! Chooses the thread that does the I/O of a test's clients.
//!
//! The library has one such thread for each process. The slow tests together have more work for it
//! than it can do, so the load of one test would let the leases of another expire. In a run of the
//! slow tests, each thread of a test therefore gets a runtime of its own. The quick tests and all
//! child processes use the library's thread.

use std::collections::VecDeque;
use std::future::pending;
use std::sync::{LazyLock, Mutex};
use std::{env, thread};

use lockset_remote::{LeaseStore, Locks};
use tokio::runtime::Handle;

use crate::common::store::runtime;

/// Returns the locks of `store`.
pub(crate) fn driven(store: impl LeaseStore) -> Locks {
    if *RUNS_SLOW_TESTS {
        DRIVER.with(|driver| Locks::on(&driver.0, store))
    } else {
        Locks::new(store)
    }
}

static RUNS_SLOW_TESTS: LazyLock<bool> = LazyLock::new(|| {
    let args: Vec<_> = env::args().collect();
    let is_child =
        args.windows(2).any(|pair| pair[0] == "--exact" && pair[1].ends_with("entry_point"));
    !is_child && args.iter().any(|arg| arg == "--ignored")
});

/// The runtimes of threads that have ended. They keep running, because a lease may outlive the
/// thread that opened its store.
static SPARE: Mutex<VecDeque<Handle>> = Mutex::new(VecDeque::new());

thread_local! {
    static DRIVER: Driver = Driver::take();
}

/// A runtime like the library's, which returns to [`SPARE`] when this value is dropped.
struct Driver(Handle);

impl Driver {
    fn take() -> Self {
        let spare = SPARE.lock().unwrap().pop_front();
        Self(spare.unwrap_or_else(|| {
            let runtime = runtime();
            let handle = runtime.handle().clone();
            thread::spawn(move || runtime.block_on(pending::<()>()));
            handle
        }))
    }
}

impl Drop for Driver {
    fn drop(&mut self) {
        SPARE.lock().unwrap().push_back(self.0.clone());
    }
}
