//! How a store reports the loss of a lease.

use core::fmt;
use std::sync::Weak;

/// A store's way to tell a holder that its lease was lost.
///
/// A notice does not keep the lease alive, and does nothing once the lease has been dropped.
pub struct LossNotice(pub(crate) Weak<dyn Revocable>);

impl LossNotice {
    /// Reports the loss, unless the lease has already been released.
    pub fn tell(self) {
        if let Some(lease) = self.0.upgrade() {
            lease.revoke();
        }
    }

    /// Returns a function that says whether this process still holds the lease.
    #[cfg(any(feature = "mysql", feature = "postgres"))]
    pub(crate) fn is_held_fn(&self) -> Box<dyn Fn() -> bool + Send> {
        let lease = Weak::clone(&self.0);
        Box::new(move || lease.upgrade().is_some_and(|lease| lease.is_held()))
    }
}

impl fmt::Debug for LossNotice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LossNotice").finish_non_exhaustive()
    }
}

/// A lease, as its notice sees it.
pub(crate) trait Revocable: Send + Sync {
    fn revoke(&self);

    #[cfg(any(feature = "mysql", feature = "postgres"))]
    fn is_held(&self) -> bool;
}
