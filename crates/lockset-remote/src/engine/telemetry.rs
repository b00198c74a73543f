//! Reports spans and measurements to the crates `tracing` and `metrics`, if the features of the
//! same names are enabled.
//!
//! The crate's documentation lists the spans and metrics.

use std::time::Instant;

use lockset_api::{End, Fence};

#[cfg(any(feature = "tracing", feature = "metrics"))]
use crate::clock::now;
use crate::request::Request;
use crate::store::{LeaseStore, Renewed, StoreError};

/// A `tracing` span; empty without the feature `tracing`.
pub(super) struct Span {
    #[cfg(feature = "tracing")]
    _span: tracing::Span,
}

impl Span {
    /// Creates the span of a lease. The span ends when the returned value is dropped.
    pub(super) fn lease(store: &dyn LeaseStore, request: &Request, fence: Fence) -> Self {
        #[cfg(not(feature = "tracing"))]
        let _ = (store, request, fence);
        Self {
            #[cfg(feature = "tracing")]
            _span: tracing::debug_span!(
                target: "lockset",
                "lease",
                store = store.label(),
                lock = %request.display_names(),
                fence = fence.value(),
            ),
        }
    }
}

/// The span of an acquisition. The gauge `lockset_waiting` counts these values.
pub(super) struct Wait {
    #[cfg(feature = "tracing")]
    span: tracing::Span,
}

impl Wait {
    pub(super) fn begin(store: &dyn LeaseStore, request: &Request) -> Self {
        #[cfg(not(feature = "tracing"))]
        let _ = (store, request);
        #[cfg(feature = "metrics")]
        metrics::gauge!("lockset_waiting").increment(1);
        Self {
            #[cfg(feature = "tracing")]
            span: tracing::debug_span!(
                target: "lockset",
                "acquire",
                store = store.label(),
                lock = %request.display_names(),
            ),
        }
    }

    /// Runs an acquisition in this span.
    #[cfg(any(feature = "tracing", feature = "metrics"))]
    pub(super) async fn around(self, acquisition: impl Future<Output = ()>) {
        #[cfg(feature = "tracing")]
        let acquisition = tracing::Instrument::instrument(acquisition, self.span.clone());
        acquisition.await;
    }

    #[cfg(not(any(feature = "tracing", feature = "metrics")))]
    pub(super) fn around<F: Future<Output = ()>>(self, acquisition: F) -> F {
        acquisition
    }

    /// Runs `report` in this span, and ends the span.
    pub(super) fn end_with(self, report: impl FnOnce()) {
        #[cfg(feature = "tracing")]
        let _entered = self.span.enter();
        report();
    }
}

#[cfg(feature = "metrics")]
impl Drop for Wait {
    fn drop(&mut self) {
        metrics::gauge!("lockset_waiting").decrement(1);
    }
}

pub(super) fn acquired(store: &dyn LeaseStore, request: &Request, outcome: &str, began: Instant) {
    report("acquire", "lockset_acquire_seconds", store, request, outcome, None, began);
}

pub(super) fn renewed(
    store: &dyn LeaseStore,
    request: &Request,
    asked: Instant,
    answer: &Result<Renewed, StoreError>,
) {
    let outcome = match answer {
        Ok(Renewed::Yes) => "renewed",
        Ok(Renewed::Gone) => "gone",
        Err(_) => "failed",
    };
    report("renew", "lockset_renew_seconds", store, request, outcome, answer.as_ref().err(), asked);
}

/// Reports the release of a lease, and whether the lease had been lost before.
pub(super) fn ended(store: &dyn LeaseStore, request: &Request, since: Instant, end: Option<End>) {
    let outcome = if matches!(end, Some(End::Lost(_))) { "lost" } else { "released" };
    report("end", "lockset_hold_seconds", store, request, outcome, None, since);
}

#[cfg(any(feature = "tracing", feature = "metrics"))]
fn report(
    what: &'static str,
    metric: &'static str,
    store: &dyn LeaseStore,
    request: &Request,
    outcome: &str,
    error: Option<&StoreError>,
    began: Instant,
) {
    let took = (now() - began).as_secs_f64();
    let outcome = outcome.to_owned();
    #[cfg(feature = "tracing")]
    tracing::event!(
        target: "lockset",
        tracing::Level::DEBUG,
        what,
        outcome,
        took,
        store = store.label(),
        lock = %request.display_names(),
        error = error.map(|error| tracing::field::display(error.copy().explain(store, what))),
    );
    #[cfg(not(feature = "tracing"))]
    let _ = (what, request, error);
    #[cfg(feature = "metrics")]
    metrics::histogram!(metric, "store" => store.label().to_owned(), "outcome" => outcome)
        .record(took);
    #[cfg(not(feature = "metrics"))]
    let _ = metric;
}

#[cfg(not(any(feature = "tracing", feature = "metrics")))]
fn report(
    _: &'static str,
    _: &'static str,
    _: &dyn LeaseStore,
    _: &Request,
    _: &str,
    _: Option<&StoreError>,
    _: Instant,
) {
}
