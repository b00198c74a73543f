//! The crate's interface to the system: items of `lockset-sync`, an atomic word of the machine's
//! size, the lock of the queue, and the clock of the grace period.
//!
//! Only this module knows whether the code runs on a real machine or under a model checker. There
//! are two checkers: loom and shuttle. Loom explores all interleavings of a few threads, including
//! the effects of weak memory orderings. Shuttle runs random interleavings of many threads, and
//! treats all atomic operations as sequentially consistent.

#[cfg(not(any(lockset_loom, lockset_shuttle)))]
#[path = "sync/system.rs"]
mod imp;

#[cfg(not(any(lockset_loom, lockset_shuttle)))]
mod grace;

#[cfg(any(lockset_loom, lockset_shuttle))]
#[path = "sync/model.rs"]
mod imp;

// The threads of a model share one real thread, so they would share its records.
#[cfg(all(feature = "diagnostics", not(any(lockset_loom, lockset_shuttle))))]
pub(crate) mod recording;

#[cfg(any(not(feature = "diagnostics"), lockset_loom, lockset_shuttle))]
#[path = "sync/no_recording.rs"]
pub(crate) mod recording;

#[cfg(not(lockset_loom))]
use core::cell::UnsafeCell;

use lockset_api::Deadline;

#[cfg(any(lockset_loom, lockset_shuttle))]
pub(crate) use lockset_sync::checker;
#[cfg(any(lockset_loom, lockset_shuttle))]
pub use lockset_sync::expire_deadlines;

#[cfg(lockset_loom)]
pub(crate) use checker::cell::UnsafeCell as Cell;
pub(crate) use imp::{
    Atomic, Condvar, Grace, Mutex, PlainGuard, PlainMutex, Word, before_sharing, spin,
    spin_if_it_pays,
};
pub(crate) use lockset_sync::{Parker, Thread, Waited, Word as Word32, current};

pub(crate) fn has_passed(deadline: Deadline) -> bool {
    deadline.instant().is_some_and(lockset_sync::has_passed)
}

/// Sleeps until this thread is woken or `deadline` has passed. May also return spuriously. If the
/// thread was woken before the call, the call returns at once, so no wake-up is missed.
pub(crate) fn park(deadline: Deadline) {
    lockset_sync::park(deadline.instant());
}

/// A cell whose users must follow a rule that the compiler cannot check: no thread may access the
/// value while another thread writes to it. Loom's own cell checks the rule.
#[cfg(not(lockset_loom))]
#[derive(Debug)]
pub(crate) struct Cell<T>(UnsafeCell<T>);

#[cfg(not(lockset_loom))]
impl<T> Cell<T> {
    pub(crate) fn new(value: T) -> Self {
        Self(UnsafeCell::new(value))
    }

    /// Calls `f` with a pointer to the value. No other thread may access the value while `f` writes
    /// to it.
    pub(crate) fn with_mut<R>(&self, f: impl FnOnce(*mut T) -> R) -> R {
        f(self.0.get())
    }
}
