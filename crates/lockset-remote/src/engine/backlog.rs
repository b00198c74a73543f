//! Counts the work that the driver has to do, so that no caller overtakes it.
//!
//! The driver starts its work in the order of the calls. So if a thread drops a lease and then
//! tries the lock, the release comes first. A thread that talks to the server itself ([`Direct`])
//! could break that order. So it does that only while the driver has no release to make on the same
//! server, and no request for the same lock.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::atomic::{AtomicU32, Ordering};

use lockset_api::Name;
use tokio::runtime::Handle;

use super::{Driver, Engine};
use crate::Request;
use crate::process::{COUNTERS, Home};
use crate::store::Direct;

/// Counts as work of the driver until it is dropped.
pub(crate) struct Backlog(Vec<&'static AtomicU32>);

impl Engine {
    /// Returns the store's exchanges for blocking callers. Returns `None` if the driver is a runtime
    /// of the caller, because there the awaiting task does the work anyway.
    pub(crate) fn direct(&self) -> Option<&dyn Direct> {
        self.store.direct().filter(|_| matches!(self.driver, Driver::Process))
    }

    /// Returns whether a caller that blocks may talk to the server about `request` itself.
    pub(crate) fn allows_direct(&self, request: &Request) -> bool {
        // Relaxed: see `count`.
        let is_zero = |name| self.counter(name).load(Ordering::Relaxed) == 0;
        self.direct().is_some()
            && request.names.iter().map(Some).chain([None]).all(is_zero)
            // While the process ends, the driver undoes new requests instead of granting them.
            && !Home::current().is_ending()
            // A thread that is ending cannot enter the driver's runtime, whose timers the work needs.
            && !Handle::try_current().is_err_and(|why| why.is_thread_local_destroyed())
    }

    /// Records that the driver has to make `request`.
    pub(crate) fn backlog_of(&self, request: &Request) -> Backlog {
        self.count(request.names.iter().map(Some))
    }

    /// Records that the driver has to release a lease, or to undo a request.
    pub(crate) fn backlog_of_release(&self) -> Backlog {
        self.count([None].into_iter())
    }

    fn count<'a>(&self, names: impl Iterator<Item = Option<&'a Name>>) -> Backlog {
        let names = names.filter(|_| self.direct().is_some());
        let counters: Vec<_> = names.map(|name| self.counter(name)).collect();
        // Relaxed: the counters guard no memory. A call that happens after this one sees the count.
        counters.iter().for_each(|counter| _ = counter.fetch_add(1, Ordering::Relaxed));
        Backlog(counters)
    }

    /// Returns the counter of a lock's requests, or without a name that of the server's releases.
    /// Two stores for one server have the same counters.
    fn counter(&self, name: Option<&Name>) -> &'static AtomicU32 {
        let mut hasher = DefaultHasher::new();
        (self.store.label(), name).hash(&mut hasher);
        &Home::current().backlog.0[hasher.finish() as usize % COUNTERS]
    }
}

impl Drop for Backlog {
    fn drop(&mut self) {
        // Relaxed: see `Engine::count`.
        self.0.iter().for_each(|counter| _ = counter.fetch_sub(1, Ordering::Relaxed));
    }
}
