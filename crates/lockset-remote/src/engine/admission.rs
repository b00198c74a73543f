//! The rule of overload: only a bounded number of calls is under way for each server.
//!
//! Further calls wait here, in order of arrival. Each [`Kind`] of call has its own permits, so a
//! release never waits for an attempt. A new request also waits for the releases that are queued
//! before it. Renewals need no permit, so only the calls under way can delay them.
//!
//! A call waits for as long as the server answers other calls. So it outlasts a burst of any size,
//! but fails in the usual time if the server is silent.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::Semaphore;
use tokio::time::sleep_until;

use super::Engine;
use crate::clock::now;
use crate::mutex::Mutex;
use crate::request::Request;
use crate::store::{Limits, StoreError};

/// The servers of a store, by the numbers of [`Limits::server_of`].
#[derive(Default)]
pub(super) struct Admission(Mutex<BTreeMap<u64, Arc<Server>>>);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// An attempt of a request that the server has not answered yet.
    FirstAttempt,
    /// An attempt of a waiter. Behind a burst of new requests, the waiter would lose its place.
    LaterAttempt,
    Release,
}

/// The right to make one call.
#[must_use = "the call counts as under way until this is dropped"]
pub(super) struct Permit {
    server: Arc<Server>,
    kind: Kind,
}

impl Engine {
    /// Waits for a permit. The caller has waited since `began`.
    ///
    /// # Errors
    ///
    /// If the server answers no call for `limit`.
    pub(super) async fn admit(
        &self,
        kind: Kind,
        request: &Request,
        began: Instant,
        limit: Duration,
    ) -> Result<Permit, StoreError> {
        loop {
            let server = self.server_of(request);
            if let Some(permit) = server.try_acquire(kind) {
                return Ok(permit);
            }
            // Boxed, so that it does not enlarge the future of every call.
            let permit = Box::pin(server.unless_silent(began, limit, server.acquire(kind))).await;
            // The store may have learnt meanwhile that another server keeps the lock.
            if Arc::ptr_eq(&server, &self.server_of(request)) {
                return permit;
            }
        }
    }

    pub(super) fn server_of(&self, request: &Request) -> Arc<Server> {
        let limits = self.limits();
        let number = limits.server_of(request);
        let most = limits.calls_at_once().clamp(1, Semaphore::MAX_PERMITS);
        let mut servers = self.admission.0.lock();
        Arc::clone(servers.entry(number).or_insert_with(|| Arc::new(Server::new(most))))
    }

    pub(super) fn limits(&self) -> &dyn Limits {
        struct Defaults;
        impl Limits for Defaults {}
        self.store.limits().unwrap_or(&Defaults)
    }
}

impl Permit {
    /// See [`Server::silent_since`].
    pub(super) fn silent_since(&self, began: Instant) -> Instant {
        self.server.silent_since(began)
    }

    /// Ends the call, and records whether the server has answered it.
    pub(super) fn finish<T>(self, result: &Result<T, StoreError>) {
        if !result.as_ref().is_err_and(|error| error.may_have_acted() || error.is_unreachable()) {
            *self.server.answered.lock() = Some(now());
        }
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.server.permits(self.kind).add_permits(1);
    }
}

/// The calls to one server.
pub(super) struct Server {
    /// By [`Kind`].
    permits: [Semaphore; 3],
    /// When the server last answered a call.
    answered: Mutex<Option<Instant>>,
}

impl Server {
    fn new(most: usize) -> Self {
        Self { permits: [most; 3].map(Semaphore::new), answered: Mutex::default() }
    }

    pub(super) fn is_full(&self, kind: Kind) -> bool {
        self.permits(kind).available_permits() == 0
    }

    /// Returns the result of `wait`, or an error if the server answers no call for `limit`.
    pub(super) async fn unless_silent<T>(
        &self,
        began: Instant,
        limit: Duration,
        wait: impl Future<Output = T>,
    ) -> Result<T, StoreError> {
        let silence = async {
            while self.silent_since(began) + limit > now() {
                sleep_until((self.silent_since(began) + limit).into()).await;
            }
        };
        tokio::select! {
            biased;
            () = silence => Err(StoreError::unreachable(format!(
                "nothing was sent, because earlier calls have had no answer for {limit:?}"
            )).timed_out()),
            done = wait => Ok(done),
        }
    }

    /// Returns since when a caller that has waited since `began` has seen no answer.
    fn silent_since(&self, began: Instant) -> Instant {
        self.answered.lock().map_or(began, |answered| answered.max(began))
    }

    fn try_acquire(self: &Arc<Self>, kind: Kind) -> Option<Permit> {
        if kind == Kind::FirstAttempt && self.is_full(Kind::Release) {
            return None;
        }
        self.permits(kind).try_acquire().ok()?.forget();
        Some(Permit { server: Arc::clone(self), kind })
    }

    async fn acquire(self: &Arc<Self>, kind: Kind) -> Permit {
        self.permits(kind).acquire().await.expect("the semaphore is never closed").forget();
        let permit = Permit { server: Arc::clone(self), kind };
        if kind == Kind::FirstAttempt {
            // The semaphore is fair. So callers that give up, or drop their leases, cannot leave
            // releases behind faster than the server makes them.
            drop(self.permits(Kind::Release).acquire().await);
        }
        permit
    }

    const fn permits(&self, kind: Kind) -> &Semaphore {
        &self.permits[kind as usize]
    }
}
