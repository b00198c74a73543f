//! When a queued request for several names lets other waiters pass.
//!
//! Such a request keeps its free names while it waits for the others. But a holder of another name
//! may be waiting for one of these free names, so the request has to let waiters pass. If it always
//! did that at once, its names might never be free together. The request cannot tell the two cases
//! apart. So it keeps its names for a pause after each pass:
//!
//! - Most pauses are short, because a pause is wasted if a holder waits for it.
//! - Every second pause is twice as long, every fourth four times, and so on. So some pause outlasts
//!   the holders, and the request does not starve. If each pause were twice as long as the one
//!   before, several such requests would stall each other for minutes.
//! - All pauses grow while passes are rare, which shows that the holders keep their names for long.
//!   They shrink again while waiters pass at the first chance.

use std::time::{Duration, Instant};

use crate::request::Request;
use crate::store::Passed;

/// The shortest pause. Most locks are held for less, so most requests are served in order.
const SHORTEST: Duration = Duration::from_millis(20);

/// The server's work for a pass grows with the names, and so does the shortest pause.
const PER_NAME: Duration = Duration::from_micros(100);

/// While no waiter passes, the request asks ever less often, but at least this often.
const LONGEST_IDLE: Duration = Duration::from_secs(1);

pub(super) struct MultiNameBackoff {
    /// When to let waiters pass next.
    pub(super) due: Instant,
    shortest: Duration,
    /// The upper limit of `unit`.
    ttl: Duration,
    passes: u32,
    /// The end of the latest pause.
    open_since: Instant,
    /// The length of a short pause. It follows the time from the end of a pause to the next pass.
    unit: Duration,
}

impl MultiNameBackoff {
    pub(super) fn new(request: &Request, now: Instant) -> Self {
        let shortest = SHORTEST.max(PER_NAME * request.names.len() as u32);
        let due = now + shortest;
        Self { due, shortest, ttl: request.ttl, passes: 0, open_since: due, unit: shortest }
    }

    pub(super) fn plan_next(&mut self, passed: Passed, now: Instant) {
        let open_for = now.saturating_duration_since(self.open_since);
        if passed == Passed::None {
            self.due = now + (open_for / 4).min(LONGEST_IDLE).max(self.shortest);
            return;
        }
        let unit = open_for.clamp(self.unit / 2, self.unit * 2);
        self.unit = unit.min(self.ttl).max(self.shortest);
        self.passes = self.passes.saturating_add(1);
        self.due = now + self.unit * (1 << self.passes.trailing_zeros());
        self.open_since = self.due;
    }
}
