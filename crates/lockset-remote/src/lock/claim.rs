//! What the three kinds of lock have in common: names, settings, and the way to the engine.

use core::fmt;
use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use lockset_api::{Deadline, Error, ErrorKind, Name};

use crate::engine::acquire::Acquire;
use crate::engine::driver::Caller;
use crate::engine::renewal::{LeaseConfig, Renewal};
use crate::engine::wait_mode::WaitMode;
use crate::lease::RemoteLease;
use crate::locks::Locks;
use crate::request::{DisplayNames, Mode, Request};

/// A lock of any kind with its settings, ready to be requested.
#[derive(Clone)]
pub(crate) struct Claim {
    pub(super) locks: Locks,
    /// The names of the lock. The list is never empty.
    pub(crate) names: Arc<[Name]>,
    config: LeaseConfig,
    note: Option<Arc<str>>,
}

impl Claim {
    /// Creates a claim to all of `names`. Fails if `names` is empty or contains a name twice, or if
    /// the store does not support all of `modes`.
    pub(crate) fn new(locks: &Locks, names: Arc<[Name]>, modes: &[Mode]) -> Result<Self, Error> {
        if names.is_empty() {
            return Err(Error::new(ErrorKind::Config, "a lock needs at least one name"));
        }
        if let Some(twice) = listed_twice(&names) {
            let why = "the name is listed twice";
            return Err(Error::new(ErrorKind::Config, why).with_lock(twice));
        }
        for &mode in modes {
            let refused = locks.engine.store.check(&names, mode);
            refused.map_err(|error| error.with_lock(DisplayNames(&names)))?;
        }
        Ok(Self { locks: locks.clone(), names, config: LeaseConfig::default(), note: None })
    }

    pub(crate) fn with_ttl(self, ttl: Duration) -> Result<Self, Error> {
        let config = self.config.with_ttl(ttl);
        let config = config.map_err(|error| error.with_lock(DisplayNames(&self.names)))?;
        Ok(Self { config, ..self })
    }

    pub(crate) fn with_margin(self, margin: Duration) -> Result<Self, Error> {
        let config = self.config.with_margin(margin);
        let config = config.map_err(|error| error.with_lock(DisplayNames(&self.names)))?;
        Ok(Self { config, ..self })
    }

    pub(crate) fn with_renewal(mut self, renewal: Renewal) -> Self {
        self.config.renewal = renewal;
        self
    }

    pub(crate) fn with_note(self, note: &str) -> Self {
        let note = Some(note.replace(char::is_control, " ").into());
        Self { note, ..self }
    }

    /// Waits for the lock without a time limit.
    pub(crate) async fn acquire(&self, mode: Mode) -> Result<RemoteLease, Error> {
        self.acquire_until(mode, Deadline::NEVER).await?.ok_or_else(timed_out)
    }

    pub(crate) fn try_acquire(&self, mode: Mode) -> Acquire {
        self.request(mode, WaitMode::Try, Caller::Async)
    }

    /// Waits until `deadline`. If the deadline has passed, makes one attempt.
    pub(crate) fn acquire_until(&self, mode: Mode, deadline: Deadline) -> Acquire {
        self.request(mode, self.wait_mode(deadline), Caller::Async)
    }

    pub(super) fn wait_mode(&self, deadline: Deadline) -> WaitMode {
        self.locks.engine.driver.ahead(deadline).map_or(WaitMode::Try, WaitMode::Until)
    }

    fn request(&self, mode: Mode, wait_mode: WaitMode, caller: Caller) -> Acquire {
        let request = Request::of(Arc::clone(&self.names), mode, self.config.ttl);
        let request = request.map(|request| {
            let mut holder = self.locks.holder.clone().unwrap_or(request.holder);
            if let Mode::Permits { of, .. } = mode {
                holder = crate::holder::with_permits(holder, of);
            }
            Request { holder, note: self.note.clone(), ..request }
        });
        Acquire::new(&self.locks.engine, request, self.config, wait_mode, caller)
    }

    /// Like [`acquire`](Self::acquire), but blocks the thread.
    pub(super) fn block(&self, mode: Mode) -> Result<RemoteLease, Error> {
        self.block_for(mode, WaitMode::Until(Deadline::NEVER))?.ok_or_else(timed_out)
    }

    pub(super) fn block_for(
        &self,
        mode: Mode,
        wait_mode: WaitMode,
    ) -> Result<Option<RemoteLease>, Error> {
        // Nothing is requested if `block_on` refuses to block.
        let acquisition = async { self.request(mode, wait_mode, Caller::Blocking).await };
        self.locks.engine.driver.block_on(acquisition)
    }

    /// Formats the claim as the lock of type `what`.
    pub(crate) fn debug(&self, f: &mut fmt::Formatter<'_>, what: &str) -> fmt::Result {
        let mut lock = f.debug_struct(what);
        lock.field("store", &self.locks.engine.store.label());
        lock.field("name", &DisplayNames(&self.names).to_string());
        lock.field("ttl", &self.config.ttl).field("renewal", &self.config.renewal).finish()
    }
}

fn listed_twice(names: &[Name]) -> Option<&Name> {
    if names.len() == 1 {
        return None;
    }
    let mut seen = HashSet::with_capacity(names.len());
    names.iter().find(|name| !seen.insert(*name))
}

fn timed_out() -> Error {
    Error::new(ErrorKind::Other, "a wait without a deadline has timed out")
}
