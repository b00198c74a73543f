//! Holds new requests back while many abandoned requests are still being undone.
//!
//! A caller that waits for each answer sends no more than the server can handle. A caller that gives
//! up early and tries again has no such limit, because each try leaves work behind. That work would
//! pile up in front of the renewals, until held leases were lost.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::timeout;

use crate::store::StoreError;

/// The number of abandoned requests at which the gate closes.
const MOST_ABANDONED: usize = 256;

/// How long a request waits at the gate. The abandoned requests may hang for a reason that does not
/// concern it.
const LONGEST_WAIT: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct Gate {
    abandoned: AtomicUsize,
    opened: Notify,
}

impl Gate {
    pub(super) fn is_closed(&self) -> bool {
        // Relaxed: the count guards no other data.
        self.abandoned.load(Ordering::Relaxed) >= MOST_ABANDONED
    }

    /// Resolves when the gate opens, or after [`LONGEST_WAIT`].
    pub(super) async fn wait(&self) {
        // This future is created before the check, so that it cannot miss the opening.
        let opened = self.opened.notified();
        if self.is_closed() {
            _ = timeout(LONGEST_WAIT, opened).await;
        }
    }

    /// Records that an exchange runs for a request whose caller has gone.
    pub(super) fn abandon(self: &Arc<Self>) -> Abandoned {
        // Relaxed: the count guards no other data.
        self.abandoned.fetch_add(1, Ordering::Relaxed);
        Abandoned(Arc::clone(self))
    }
}

/// Returns the error of a request whose deadline has passed at the gate.
pub(super) fn refusal() -> StoreError {
    StoreError::not_now(format!(
        "the lock was not tried: {MOST_ABANDONED} requests of this store were given up and still \
         await an answer; use longer deadlines"
    ))
}

/// Counts as an abandoned request until it is dropped.
pub(super) struct Abandoned(Arc<Gate>);

impl Drop for Abandoned {
    fn drop(&mut self) {
        // Relaxed: a waiter that comes too late for the notification has synchronized with it, and
        // so sees the lower count.
        if self.0.abandoned.fetch_sub(1, Ordering::Relaxed) == MOST_ABANDONED {
            self.0.opened.notify_waiters();
        }
    }
}
