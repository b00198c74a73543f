//! The future of a wait for a lease.

use core::fmt;
use core::pin::Pin;
use core::task::{Context, Poll, ready};
use std::sync::Arc;

use lockset_api::{Name, TryError};

use crate::engine::acquire::PendingLease;
use crate::lease::RemoteLease;
use crate::request::DisplayNames;

/// A wait for a lease, as a future. It fails with [`Busy`](TryError::Busy) if the lock was not
/// granted in time.
///
/// The wait starts at once, not at the first poll, and any executor can poll the future.
/// Cancel-safe: dropping the future ends the wait. If the lock has been granted by then, or is
/// granted later, it is released.
///
/// The lease is renewed from the moment when the future returns it. If the future is not polled for
/// half a TTL after the grant, its next poll first renews the lease. If the lease has expired by
/// then, that poll requests the lock again.
#[must_use = "dropping the future gives up the wait"]
pub struct Acquire {
    pub(super) lease: PendingLease,
    pub(super) names: Arc<[Name]>,
    /// Creates the error for a lock that was not granted.
    pub(super) busy: fn() -> TryError,
}

impl Future for Acquire {
    type Output = Result<RemoteLease, TryError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let granted = ready!(Pin::new(&mut self.lease).poll(context))?;
        Poll::Ready(granted.ok_or_else(|| (self.busy)().with_lock(DisplayNames(&self.names))))
    }
}

impl fmt::Debug for Acquire {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Acquire").finish_non_exhaustive()
    }
}
