//! Limits the bytes of the paths that one session has as nodes or watches.
//!
//! Two messages list these paths, and neither may be large:
//!
//! - On a new connection, the client sets all watches again. Above 128 KiB of paths,
//!   `zookeeper-client` 0.11 splits that message wrongly, and the session loses all its leases.
//! - The transaction that ends a session lists the session's nodes. Above `jute.maxbuffer` (1 MB by
//!   default), a server cannot read that transaction from its log, and so cannot start again
//!   (ZOOKEEPER-4306).
//!
//! A request's node and the watch on that node count once, because they are in different messages.

use std::sync::Arc;

use crate::mutex::Mutex;

/// The budget of a session. The rest up to 128 KiB is for watches whose removal is under way.
pub(super) const BYTES: usize = 100 << 10;

/// The most bytes that a node adds to its lock's path in a message: a slash, the longest
/// `ID.WEIGHT-LIMIT.SEQUENCE`, and the path's length.
const NODE: usize = 1 + (32 + 1 + 10 + 1 + 10 + 1 + 11) + 4;

/// How many watches on other nodes a request has room for until it holds the lock. That is enough
/// to wait for a writer, so such a waiter never has to poll.
const USUAL_WATCHES: usize = 2;

/// The bytes that the requests of a session have reserved.
#[derive(Default)]
pub(super) struct Budget(Arc<Mutex<usize>>);

impl Budget {
    /// Reserves room for a new request for the lock at this path. Returns `None` if there is none.
    pub(super) fn reserve(&self, lock: &str) -> Option<Reservation> {
        let used = Arc::clone(&self.0);
        let reservation = Reservation { used, path: lock.len() + NODE, own: Mutex::new(0) };
        reservation.resize(1 + USUAL_WATCHES).then_some(reservation)
    }
}

/// A request's part of its session's budget. Dropping this value returns the part.
pub(super) struct Reservation {
    used: Arc<Mutex<usize>>,
    /// The bytes of one path in the request's queue.
    path: usize,
    /// The bytes that this request has reserved.
    own: Mutex<usize>,
}

impl Reservation {
    /// Makes room for this many watches on other nodes. Returns whether they fit. If they do not,
    /// the waiter must drop the watches that it has.
    pub(super) fn fit_watches(&self, watches: usize) -> bool {
        let fits = self.resize(1 + watches.max(USUAL_WATCHES));
        if !fits {
            self.resize(1 + USUAL_WATCHES);
        }
        fits
    }

    /// Keeps only the room for the request's own node, because a holder watches no other.
    pub(super) fn shrink_to_node(&self) {
        self.resize(1);
    }

    /// Reserves room for this many paths in all, unless that exceeds the budget.
    fn resize(&self, paths: usize) -> bool {
        let mut used = self.used.lock();
        let mut own = self.own.lock();
        let wanted = paths * self.path;
        let total = *used - *own + wanted;
        if total > BYTES {
            return false;
        }
        *used = total;
        *own = wanted;
        true
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.resize(0);
    }
}
