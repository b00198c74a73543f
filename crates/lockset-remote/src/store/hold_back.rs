//! The answer of a server that may have forgotten a lease, and grants its lock only later.

use std::time::Duration;

use super::StoreError;

/// A lock is free as far as the server knows, but a holder may still rely on a forgotten lease.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct HoldBack {
    /// The time until that lease must have ended.
    pub left: Duration,
    /// Why the server may have forgotten a lease.
    pub cause: HoldBackCause,
}

impl HoldBack {
    /// Creates the answer for a lock that can be granted after `left`.
    #[must_use]
    pub const fn new(left: Duration, cause: HoldBackCause) -> Self {
        Self { left, cause }
    }

    /// Returns the error for a caller that waits no longer.
    pub(crate) fn error(self) -> StoreError {
        let seconds = self.left.as_millis().div_ceil(1000);
        let event = match self.cause {
            HoldBackCause::Unsettled => {
                return StoreError::not_now(format!(
                    "it is new or has restarted, and gives earlier holders another {seconds} s to \
                     report their leases"
                ));
            }
            HoldBackCause::Restarted => "has restarted",
            HoldBackCause::Promoted => "has been promoted",
            HoldBackCause::Emptied => "has lost its data",
        };
        StoreError::not_now(format!(
            "it {event}, and holds the lock back, because a forgotten lease may last for another \
             {seconds} s; wait for the lock, or accept a second holder with hold_back=off in the URL"
        ))
    }
}

/// Why a server holds a lock back.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum HoldBackCause {
    /// The server cannot tell yet whether it has forgotten anything, and waits a moment for holders
    /// to report. Even a try waits that out.
    Unsettled,
    /// The server has started from older data.
    Restarted,
    /// The server was a replica, and may have lagged.
    Promoted,
    /// The server was flushed, or has started without its data.
    Emptied,
}
