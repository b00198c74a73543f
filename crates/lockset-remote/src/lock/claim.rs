//! What the three kinds of lock have in common: names, settings, and the way to the engine.

use core::fmt;
use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use lockset_api::{Deadline, Error, ErrorKind, Name, TryError, is_blocking_on_lock};

use super::Acquire;
use crate::engine::acquire::PendingLease;
use crate::engine::driver::{Caller, is_in_async_task};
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
        Ok(Self { locks: locks.clone(), names, config: locks.config, note: None })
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

    pub(crate) fn with_default_margin(self) -> Self {
        Self { config: self.config.with_default_margin(), ..self }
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
        Ok(self.acquire_until(mode, Deadline::NEVER).await?)
    }

    pub(crate) fn try_acquire(&self, mode: Mode) -> Acquire {
        self.request(mode, None, Caller::Async)
    }

    /// Waits until `deadline`. If the deadline has passed, makes one attempt.
    pub(crate) fn acquire_until(&self, mode: Mode, deadline: Deadline) -> Acquire {
        self.request(mode, Some(deadline), Caller::Async)
    }

    /// Like [`acquire`](Self::acquire), but blocks the thread.
    pub(super) fn block(&self, mode: Mode) -> Result<RemoteLease, Error> {
        Ok(self.block_until(mode, Deadline::NEVER)?)
    }

    pub(super) fn try_blocking(&self, mode: Mode) -> Result<RemoteLease, TryError> {
        self.locks.engine.driver.block_on(self.request(mode, None, Caller::Blocking))
    }

    pub(super) fn block_until(
        &self,
        mode: Mode,
        deadline: Deadline,
    ) -> Result<RemoteLease, TryError> {
        self.locks.engine.driver.block_on(self.request(mode, Some(deadline), Caller::Blocking))
    }

    /// Starts a wait until `deadline`, or a try if there is none.
    fn request(&self, mode: Mode, deadline: Option<Deadline>, caller: Caller) -> Acquire {
        let engine = &self.locks.engine;
        let ahead = deadline.and_then(|deadline| engine.driver.ahead(deadline));
        let wait_mode = ahead.map_or(WaitMode::Try, WaitMode::Until);
        let blocks = caller == Caller::Blocking || is_blocking_on_lock();
        let allowed = if blocks { self.check_blocking(wait_mode) } else { Ok(()) };
        let request = allowed.and_then(|()| self.new_request(mode));
        Acquire {
            lease: PendingLease::new(engine, request, self.config, wait_mode, caller),
            names: Arc::clone(&self.names),
            busy: if deadline.is_some() { TryError::timed_out } else { TryError::busy },
        }
    }

    /// Refuses to block this thread if that could hang a runtime.
    ///
    /// A task that waits for a lock keeps its thread. If the holder is another task, the waiters
    /// may take all threads, and the driver then renews the holder's lease forever. The check does
    /// not ask whether the lock is free, so that a test without contention finds the mistake. It
    /// panics, as tokio's `blocking_lock` does: after an error, `let _lease = lock.lock();` would
    /// go on without the lock.
    fn check_blocking(&self, wait_mode: WaitMode) -> Result<(), Error> {
        let names = DisplayNames(&self.names);
        self.locks.engine.driver.check_blocking().map_err(|error| error.with_lock(&names))?;
        assert!(
            wait_mode.is_try() || !is_in_async_task(),
            "lock {:?}: a blocking wait in a task of tokio could keep the lock's holder from \
             running; await the async method, such as `lock_async`, or wait in `spawn_blocking`",
            names.to_string(),
        );
        Ok(())
    }

    fn new_request(&self, mode: Mode) -> Result<Request, Error> {
        let request = Request::of(Arc::clone(&self.names), mode, self.config.ttl)?;
        let mut holder = self.locks.holder.clone().unwrap_or(request.holder);
        if let Mode::Permits { of, .. } = mode {
            holder = crate::holder::with_permits(holder, of);
        }
        Ok(Request { holder, note: self.note.clone(), ..request })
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
