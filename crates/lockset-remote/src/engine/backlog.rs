//! Decides whether the caller or the driver makes a call's exchanges, so that no call overtakes
//! another.
//!
//! The driver starts its work in the order of the calls ([`starts`](super::starts)). So if a thread
//! drops a lease and then tries the lock, the release comes first. A caller that talks to the server
//! itself ([`Direct`]) could break that order. So it does that only while the driver has no
//! *backlog*: no release to make on the same server, and no request for the same lock.

use core::task::Waker;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Weak};

use lockset_api::{Error, Name};
use tokio::runtime::Handle;

use super::driver::{BoxedWork, Caller, Work};
use super::errand::poll_once;
use super::{Driver, Engine, Inner};
use crate::Request;
use crate::process::{COUNTERS, ProcessState};
use crate::store::Direct;

/// Who makes the exchanges of a call.
pub(crate) enum Route {
    /// The caller begins, and the driver finishes what the caller leaves.
    Own(Caller),
    /// The driver does all. The backlog, if there is one, lasts until the work has begun.
    Driver(Caller, Option<Backlog>),
}

impl Route {
    /// The work begins at once, on the driver.
    pub(crate) const BACKGROUND: Self = Self::Driver(Caller::GoesOn, None);

    /// Returns what the work may assume of the thread that polls it first.
    pub(crate) const fn caller(&self) -> Caller {
        match self {
            Self::Own(caller) | Self::Driver(caller, _) => *caller,
        }
    }
}

/// Counts as work of the driver until it is dropped.
pub(crate) struct Backlog(Vec<&'static AtomicU32>);

impl Engine {
    /// Returns the store's exchanges for callers. Returns `None` if the driver is a runtime
    /// of the caller, because there the awaiting task does the work anyway.
    pub(crate) fn direct(&self) -> Option<&dyn Direct> {
        self.store.direct().filter(|_| matches!(self.driver, Driver::Process))
    }

    /// Chooses the route of a call about `request`. If the work has to count as backlog until it has
    /// its answer, also returns what `count` returns.
    pub(crate) fn route(
        &self,
        caller: Caller,
        request: &Request,
        count: impl FnOnce() -> Backlog,
    ) -> (Route, Option<Backlog>) {
        let keeps_order = self.direct().is_some_and(Direct::is_open_to_tasks);
        if (keeps_order || caller == Caller::Blocks) && self.allows_direct(request) {
            return (Route::Own(caller), None);
        }
        let caller = if caller == Caller::Blocks { Caller::Awaits } else { caller };
        // Under load, some answer is always outstanding. A backlog that waited for answers would
        // send each call to the driver, and so would never end.
        match keeps_order {
            true => (Route::Driver(caller, Some(count())), None),
            false => (Route::Driver(caller, None), Some(count())),
        }
    }

    /// Starts `work`, and returns what the caller has to poll.
    pub(crate) fn start(&self, mut work: BoxedWork, route: Route) -> Result<Work, Error> {
        let driver = self.driver.handle()?;
        match route {
            Route::Own(Caller::Blocks) => return Ok(Work::of(driver, work)),
            Route::Own(Caller::Awaits) => {
                return Ok(Work::of(driver, self.errands.begin(driver, work)));
            }
            Route::Own(Caller::GoesOn) => {
                let _entered = driver.enter();
                if poll_once(&mut work, Waker::noop()).is_pending() {
                    driver.spawn(work);
                }
            }
            // The user keeps this runtime running, so the task is as good as the driver.
            Route::Driver(Caller::Awaits, _) if matches!(self.driver, Driver::Given(_)) => {
                return Ok(Work::of(driver, work));
            }
            Route::Driver(_, backlog) => self.starts.spawn(driver, work, backlog),
        }
        Ok(Work::DONE)
    }

    /// Returns whether a caller may talk to the server about `request` itself.
    fn allows_direct(&self, request: &Request) -> bool {
        // Relaxed: see `count`.
        let is_idle = |kind| self.counter(kind).load(Ordering::Relaxed) == 0;
        self.direct().is_some()
            && is_idle(Kind::Releases)
            && request.names.iter().map(Kind::Requests).all(is_idle)
            // While the process ends, the driver undoes new requests instead of granting them.
            && !ProcessState::current().is_ending()
            // A thread that is ending cannot enter the driver's runtime, whose timers the work needs.
            && !Handle::try_current().is_err_and(|why| why.is_thread_local_destroyed())
    }

    /// Records that the driver has to make `request`.
    pub(crate) fn backlog_of(&self, request: &Request) -> Backlog {
        self.count(request.names.iter().map(Kind::Requests))
    }

    /// Records that the driver has to release a lease, or to undo a request.
    pub(crate) fn backlog_of_release(&self) -> Backlog {
        self.count([Kind::Releases])
    }

    fn count<'a>(&self, kinds: impl IntoIterator<Item = Kind<'a>>) -> Backlog {
        if self.direct().is_none() {
            return Backlog(Vec::new());
        }
        let counters: Vec<_> = kinds.into_iter().map(|kind| self.counter(kind)).collect();
        for counter in &counters {
            // Relaxed: the counters guard no memory. A call that happens after this one sees the
            // count.
            counter.fetch_add(1, Ordering::Relaxed);
        }
        Backlog(counters)
    }

    /// Returns the counter of this kind of work. Two stores for one server have the same counters.
    fn counter(&self, kind: Kind<'_>) -> &'static AtomicU32 {
        let mut hasher = DefaultHasher::new();
        (self.store.label(), kind).hash(&mut hasher);
        &ProcessState::current().backlog.0[hasher.finish() as usize % COUNTERS]
    }
}

/// The work that one counter counts.
#[derive(Clone, Copy, Hash)]
enum Kind<'a> {
    /// The requests for one lock.
    Requests(&'a Name),
    /// The releases of all locks of a server.
    Releases,
}

/// A request whose caller has no answer yet. If this is dropped, the caller has given up, and its
/// next call must not overtake the withdrawal.
#[derive(Default)]
pub(super) struct Unanswered(Weak<Inner>);

impl Unanswered {
    pub(super) fn new(engine: &Engine) -> Self {
        Self(Arc::downgrade(&engine.inner))
    }

    pub(super) fn answered(&mut self) {
        self.0 = Weak::new();
    }
}

impl Drop for Unanswered {
    fn drop(&mut self) {
        let Some(inner) = self.0.upgrade() else { return };
        let engine = Engine { inner, _owner: None };
        if !engine.process.is_gone() && engine.direct().is_some() {
            // The driver has been told of the withdrawal, so it begins that before this.
            let route = Route::Driver(Caller::GoesOn, Some(engine.backlog_of_release()));
            drop(engine.start(Box::pin(async {}), route));
        }
    }
}

impl Drop for Backlog {
    fn drop(&mut self) {
        for counter in &self.0 {
            // Relaxed: see `Engine::count`.
            counter.fetch_sub(1, Ordering::Relaxed);
        }
    }
}
