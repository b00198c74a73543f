//! Releases a lease, or withdraws a request that has not become one.

use std::sync::Arc;

use lockset_api::{End, Error, Loss, Released};
use tokio::time::sleep;

use super::admission::{Kind, Permit};
use super::driver::{Caller, Runner, Work};
use super::handoff::{Departure, HandoffRequest};
use super::order::Entry;
use super::renewal::{Held, LeaseConfig};
use super::{Engine, telemetry};
use crate::Request;
use crate::clock::{limited, now};
use crate::process::Unfinished;
use crate::store::{StoreError, Withdrawn};

/// Passes a lease on or starts its release, and gives the outcome to `report`. Returns the work that
/// is left to the caller.
pub(crate) fn start(
    held: &Arc<Held>,
    caller: Caller,
    report: impl FnOnce(Result<Released, Error>) + Send + 'static,
) -> Work {
    let engine = &held.engine;
    let handoff = match held.depart() {
        Departure::Passed => {
            held.stop_renewal();
            telemetry::ended(&*engine.store, &held.request, held.since, held.term.ended());
            report(Ok(Released::InTime));
            return Work::DONE;
        }
        Departure::Ask(handoff) => Some(handoff),
        Departure::Release => None,
    };
    let runner = engine.runner(caller);
    // A caller that blocks until the answer cannot overtake its release.
    let blocks = caller == Caller::Blocking && !engine.driver.is_only_this_thread();
    // If the lease is lost, the server has ended it or is about to. So the process need not wait for
    // the release before it exits. After a loss, a process should exit promptly.
    let is_lost = held.term.ended().is_some();
    let release = Release {
        held: Arc::clone(held),
        runner,
        handoff,
        entry: (!blocks).then(|| engine.order.release(&held.request)),
        _unfinished: if is_lost { None } else { engine.driver.unfinished() },
    };
    // The driver runs, because it started this lease.
    engine.start(Box::pin(release.run(report)), runner).unwrap_or(Work::DONE)
}

impl Engine {
    /// Releases `request`. If that fails, tries again until twice the TTL has passed. By then, any
    /// lease that the server granted to the request has expired.
    ///
    /// `entry` holds later requests back. It is dropped after the first try.
    pub(super) async fn withdraw(&self, request: &Request, config: LeaseConfig, entry: impl Send) {
        let until = now() + config.ttl * 2;
        let mut entry = Some(entry);
        while now() < until {
            match self.withdraw_once(request, config).await {
                Ok(_) => return,
                // The server would only refuse again.
                Err(error) if error.is_refusal() => return,
                Err(_) => drop(entry.take()),
            }
            sleep(config.backoff()).await;
        }
    }

    pub(super) async fn withdraw_once(
        &self,
        request: &Request,
        config: LeaseConfig,
    ) -> Result<Withdrawn, StoreError> {
        let permit = self.admit(Kind::Release, request, now(), config.time_limit()).await?;
        let withdrawn = limited(now() + config.time_limit(), self.store.release(request)).await;
        permit.finish(&withdrawn);
        withdrawn
    }
}

/// The release of a lease.
struct Release {
    held: Arc<Held>,
    runner: Runner,
    /// Set if other requests of this process want the lock.
    handoff: Option<HandoffRequest>,
    entry: Option<Entry>,
    _unfinished: Option<Unfinished>,
}

impl Release {
    async fn run(mut self, report: impl FnOnce(Result<Released, Error>)) {
        let handoff = self.handoff.take();
        let Held { engine, request, config, term, since, .. } = &*self.held;
        // The lease is renewed meanwhile, because a burst of releases may take longer than a TTL.
        let permit = engine.admit(Kind::Release, request, now(), config.time_limit()).await;
        self.held.stop_renewal();
        let lost_before = term.ended();
        let freed = async { self.send(permit?, handoff).await }.await;
        let entry = self.entry.take().filter(|_| freed.is_err());
        let retry = freed.is_err().then(|| entry.unwrap_or_else(|| engine.order.release(request)));
        let answer = match (lost_before, freed) {
            (Some(_), _) => Ok(term.end(End::Released)),
            (None, Ok(Withdrawn::NotHeld)) => Ok(term.end(End::Lost(Loss::Revoked))),
            // The server still had the lease. So the release was in time, even if the deadline has
            // passed meanwhile.
            (None, Ok(Withdrawn::Freed)) => {
                term.end(End::Released);
                Ok(End::Released)
            }
            (None, Err(error)) => {
                term.end(End::Released);
                Err(self.held.explain(error, "release the lock"))
            }
        };
        telemetry::ended(&*engine.store, request, *since, term.ended());
        report(answer.map(|end| match end {
            End::Lost(loss) => Released::AlreadyLost(loss),
            _ => Released::InTime,
        }));
        if let Some(entry) = retry {
            // Boxed, like the hand-off below, so that it does not enlarge every release.
            Box::pin(engine.withdraw(request, *config, entry)).await;
        }
    }

    async fn send(
        &self,
        permit: Permit,
        handoff: Option<HandoffRequest>,
    ) -> Result<Withdrawn, StoreError> {
        let Held { engine, request, config, .. } = &*self.held;
        let until = now() + config.time_limit();
        let freed = match (handoff, engine.direct(self.runner)) {
            (Some(handoff), _) => Box::pin(handoff.ask(&self.held, until)).await,
            (None, Some(store)) => limited(until, store.release_blocking(request)).await,
            (None, None) => limited(until, engine.store.release(request)).await,
        };
        permit.finish(&freed);
        freed
    }
}

impl Drop for Release {
    /// Takes the lease out of the schedule even if the driver's runtime was shut down.
    fn drop(&mut self) {
        self.held.stop_renewal();
    }
}
