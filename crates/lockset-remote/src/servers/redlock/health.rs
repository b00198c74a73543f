//! Which nodes of a quorum fail. Reports each change, and keeps most calls from a failing minority.
//!
//! A node that keeps failing *rests*: only one call in a while, the *probe*, reaches it. The other
//! calls wait for the next probe, and go on if it succeeds. They must not fail at once, because the
//! node may be back, and the majority may need it. A majority without the node does not wait for them.

use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::Notify;
use tokio::time::timeout_at;

use crate::clock::now;
use crate::mutex::Mutex;
use crate::store::{LeaseStore, StoreError};

/// A node rests after this many failed calls in a row. Fewer failures may be one broken connection.
const FAILURES: u32 = 3;

/// The time between two probes, unless a call has less than twice this time.
const REST: Duration = Duration::from_millis(100);

/// The health of one node.
pub(super) struct Health {
    quorum: Arc<str>,
    /// The states of all nodes, because only a minority may rest.
    states: Arc<Mutex<Vec<State>>>,
    /// Wakes the waiting calls when any node has failed or recovered.
    changed: Arc<Notify>,
    node: usize,
}

#[derive(Default)]
struct State {
    /// Whether the node votes. `None` until it has been asked to.
    is_up: Option<bool>,
    answered: Option<Instant>,
    /// The failed calls since that answer.
    failures: Option<Failures>,
}

struct Failures {
    count: u32,
    latest: StoreError,
    /// When the latest call has failed.
    failed: Instant,
    /// When a call was last admitted.
    called: Instant,
}

impl Health {
    /// Returns the health of each node of the quorum with this label.
    pub(super) fn of_all(quorum: &str, nodes: usize) -> impl Iterator<Item = Self> {
        let quorum = Arc::from(quorum);
        let states = Arc::new(Mutex::new((0..nodes).map(|_| State::default()).collect()));
        let changed = Arc::default();
        (0..nodes).map(move |node| Self {
            quorum: Arc::clone(&quorum),
            states: Arc::clone(&states),
            changed: Arc::clone(&changed),
            node,
        })
    }

    /// Waits until a call may reach the node. Returns the node's error if it fails again instead.
    pub(super) async fn admit(&self, until: Instant) -> Result<(), StoreError> {
        let mut probe_due = None;
        loop {
            let changed = self.changed.notified();
            let now = now();
            let wake_at = {
                let mut states = self.states.lock();
                let failing = states.iter().filter(|state| state.failures.is_some()).count();
                let is_minority = failing <= states.len() / 2;
                let Some(failures) = &mut states[self.node].failures else { return Ok(()) };
                let rest = REST.min(until.saturating_duration_since(now) / 2);
                let due = *probe_due.get_or_insert(failures.called + rest);
                let is_probe = now >= due && failures.called < due;
                if is_probe || !is_minority || failures.count < FAILURES {
                    failures.called = now;
                    return Ok(());
                }
                if failures.failed >= due || now >= until {
                    return Err(failures.latest.for_another().before_requests());
                }
                if now < due { due } else { until }
            };
            drop(timeout_at(wake_at.into(), changed).await);
        }
    }

    /// Records the end of a call that began at `asked`.
    pub(super) fn record_call(&self, asked: Instant, error: Option<&StoreError>) {
        let error = error.map(StoreError::copy);
        let now = now();
        let mut states = self.states.lock();
        let state = &mut states[self.node];
        match (error, &mut state.failures) {
            (None, _) => {
                state.answered = Some(now);
                if state.failures.take().is_none() {
                    return;
                }
            }
            (Some(_), _) if state.answered > Some(asked) => return,
            (Some(latest), Some(failures)) => {
                failures.count = failures.count.saturating_add(1);
                failures.latest = latest;
                failures.failed = now;
            }
            (Some(latest), None) => {
                state.failures = Some(Failures { count: 1, latest, failed: now, called: now });
            }
        }
        drop(states);
        self.changed.notify_waiters();
    }

    /// Records whether the node can vote, and reports a change. Other answers say too little: a
    /// server that is out of memory still releases, and a user may only lack the right to list.
    pub(super) fn record_vote(&self, store: &dyn LeaseStore, error: Option<&StoreError>) {
        let mut states = self.states.lock();
        let state = &mut states[self.node];
        // A call from before the node's recovery may time out after it.
        if state.failures.is_none() && error.is_some_and(StoreError::may_have_acted) {
            return;
        }
        let was_up = state.is_up.replace(error.is_none());
        drop(states);
        if was_up != Some(error.is_none()) {
            report(&self.quorum, store, was_up, error);
        }
    }
}

#[allow(unused_variables, reason = "each feature needs only some of them")]
fn report(store: &str, node: &dyn LeaseStore, was_up: Option<bool>, error: Option<&StoreError>) {
    let server = node.label();
    #[cfg(feature = "metrics")]
    metrics::gauge!("lockset_server_up", "store" => store.to_owned(), "server" => server.to_owned())
        .set(u8::from(error.is_none()));
    #[cfg(feature = "tracing")]
    if let Some(error) = error {
        let error = error.copy().explain(node, "vote").to_string();
        tracing::warn!(target: "lockset", what = "server", outcome = "down", store, server, error);
    } else if was_up.is_some() {
        tracing::info!(target: "lockset", what = "server", outcome = "up", store, server);
    }
}
