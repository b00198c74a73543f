//! Releases a lease, or withdraws a request that has not become one.

use std::sync::Arc;

use lockset_api::{End, Error, Loss};
use tokio::time::sleep;

use super::admission::{Kind, Permit};
use super::driver::{Caller, Job, Runner, Work};
use super::handoff::{Departure, HandoffRequest};
use super::order::Entry;
use super::renewal::{Held, LeaseConfig};
use super::{Engine, telemetry};
use crate::clock::{limited, now};
use crate::process::Unfinished;
use crate::request::Request;
use crate::store::{StoreError, Withdrawn};

/// Passes a lease on or starts its release, and gives the outcome to `report`. Returns the work that
/// is left to the caller.
pub(crate) fn start(
    held: &Arc<Held>,
    caller: Caller,
    report: impl FnOnce(Result<(), Error>) + Send + 'static,
) -> Work {
    let engine = &held.engine;
    let handoff = match held.depart() {
        Departure::Passed => {
            held.stop_renewal();
            telemetry::ended(&*engine.store, &held.request, held.since, held.term.ended());
            report(Ok(()));
            return Work::DONE;
        }
        Departure::Ask(handoff) => Some(Box::new(handoff)),
        Departure::Release => None,
    };
    let runner = engine.runner(caller);
    // A caller that blocks until the answer cannot overtake its release.
    let blocks = caller == Caller::Blocking && !engine.driver.is_only_this_thread();
    // If the lease is lost, the server has ended it or is about to. So the process need not wait for
    // the release before it exits. After a loss, a process should exit promptly.
    let is_lost = held.term.ended().is_some();
    let release = Release {
        held: Scheduled(Arc::clone(held)),
        report: Box::new(report),
        runner,
        handoff,
        entry: (!blocks).then(|| engine.order.release(&held.request)),
        _unfinished: if is_lost { None } else { engine.driver.unfinished() },
    };
    // The driver runs, because it started this lease.
    engine.start(Job::Release(release), runner).unwrap_or(Work::DONE)
}

impl Engine {
    /// Releases `request`. If that fails, tries again until twice the TTL has passed. By then, any
    /// lease that the server granted to the request has expired. The store is called at least once,
    /// however long that takes, because it frees what it keeps for the request only then.
    ///
    /// `entry` holds later requests back. It is dropped after the first try.
    pub(super) async fn withdraw(&self, request: &Request, config: LeaseConfig, entry: impl Send) {
        let until = now() + config.ttl * 2;
        let mut entry = Some(entry);
        let mut was_sent = false;
        while now() < until || !was_sent {
            let permit = self.admit(Kind::Release, request, now(), config.time_limit()).await;
            was_sent |= permit.is_ok();
            let withdrawn = match permit {
                Ok(permit) => self.withdraw_with(permit, request, config).await,
                Err(error) => Err(error),
            };
            match withdrawn {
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
        self.withdraw_with(permit, request, config).await
    }

    async fn withdraw_with(
        &self,
        permit: Permit,
        request: &Request,
        config: LeaseConfig,
    ) -> Result<Withdrawn, StoreError> {
        let withdrawn = limited(now() + config.time_limit(), self.store.release(request)).await;
        permit.finish(&withdrawn);
        withdrawn
    }
}

/// The release of a lease.
pub(super) struct Release {
    held: Scheduled,
    report: Box<dyn FnOnce(Result<(), Error>) + Send>,
    runner: Runner,
    /// Set if other requests of this process want the lock.
    handoff: Option<Box<HandoffRequest>>,
    entry: Option<Entry>,
    _unfinished: Option<Unfinished>,
}

impl Release {
    pub(super) async fn run(self) {
        let held = &*self.held.0;
        let Held { engine, request, config, term, since, .. } = held;
        // The lease is renewed meanwhile, because a burst of releases may take longer than a TTL.
        let permit = engine.admit(Kind::Release, request, now(), config.time_limit()).await;
        held.stop_renewal();
        let lost_before = term.ended();
        let freed = match permit {
            Ok(permit) => send(held, self.runner, self.handoff, permit).await,
            Err(error) => {
                // The local waiters must not wait for the retries below.
                drop(self.handoff);
                Err(error)
            }
        };
        // A failed release is retried, so it needs a place in the order until then.
        let retry = if freed.is_err() {
            Some(self.entry.unwrap_or_else(|| engine.order.release(request)))
        } else {
            drop(self.entry);
            None
        };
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
                Err(held.explain(error, "release the lock"))
            }
        };
        telemetry::ended(&*engine.store, request, *since, term.ended());
        (self.report)(answer.and_then(|end| match end {
            End::Lost(loss) => Err(held.lost_error(loss)),
            _ => Ok(()),
        }));
        if let Some(entry) = retry {
            // Boxed, like the hand-off below, so that it does not enlarge every release.
            Box::pin(engine.withdraw(request, *config, entry)).await;
        }
    }
}

async fn send(
    held: &Held,
    runner: Runner,
    handoff: Option<Box<HandoffRequest>>,
    permit: Permit,
) -> Result<Withdrawn, StoreError> {
    let Held { engine, request, config, .. } = held;
    let until = now() + config.time_limit();
    let freed = match (handoff, engine.direct(runner)) {
        (Some(handoff), _) => Box::pin(handoff.ask(held, until)).await,
        (None, Some(store)) => limited(until, store.release_blocking(request)).await,
        (None, None) => limited(until, engine.store.release(request)).await,
    };
    permit.finish(&freed);
    freed
}

/// A lease that leaves the schedule when this is dropped, even if the driver was shut down.
struct Scheduled(Arc<Held>);

impl Drop for Scheduled {
    fn drop(&mut self) {
        self.0.stop_renewal();
    }
}
