//! The clock by which the engine and the backends count time.

use std::time::Instant;

use tokio::time::timeout_at;

use crate::store::{Op, StoreError};

/// Reads the driver's clock. That is the system's monotonic clock, unless the runtime's time is
/// simulated. Code that may run outside the driver uses `Driver::clock` instead.
pub(crate) fn now() -> Instant {
    tokio::time::Instant::now().into_std()
}

/// Returns the result of an exchange, or an error if it has not ended by `until`.
pub(crate) async fn limited<T>(until: Instant, op: Op<'_, T>) -> Result<T, StoreError> {
    match timeout_at(until.into(), op).await {
        Ok(answer) => answer,
        Err(elapsed) => Err(StoreError::interrupted(elapsed)),
    }
}
