//! The flag that says whether a lock is poisoned.
//!
//! [`Poison`](crate::Poison) keeps its flag among the data, where only a holder can reach it. std's
//! `is_poisoned` and `clear_poison` do not take the lock, so this flag is an atomic beside it.
//!
//! # Notes about memory ordering
//!
//! All accesses are Relaxed. A holder sets the flag before it unlocks, so the lock makes the flag
//! visible to the next holder. Without the lock, the flag promises no order, as with std.

use core::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{LockResult, PoisonError};
use std::thread;

pub(super) struct Flag(AtomicBool);

impl Flag {
    pub(super) const fn new() -> Self {
        Self(AtomicBool::new(false))
    }

    #[inline]
    pub(super) fn is_set(&self) -> bool {
        self.0.load(Relaxed)
    }

    #[inline]
    pub(super) fn clear(&self) {
        self.0.store(false, Relaxed);
    }

    /// Returns `access`, as an error if the flag is set.
    #[inline]
    pub(super) fn check<A>(&self, access: A) -> LockResult<A> {
        if self.is_set() { Err(PoisonError::new(access)) } else { Ok(access) }
    }

    /// Begins to watch for a panic, for a holder that can change the data.
    #[inline]
    pub(super) fn watch(&self) -> PanicWatch<'_> {
        PanicWatch { flag: self, was_panicking: thread::panicking() }
    }
}

/// Notices a panic that begins while a holder can change the data.
pub(super) struct PanicWatch<'a> {
    pub(super) flag: &'a Flag,
    was_panicking: bool,
}

impl PanicWatch<'_> {
    /// Sets the flag if the thread is panicking. A panic that began before the watch does not
    /// count, because it has interrupted no change.
    #[inline]
    pub(super) fn end(&self) {
        if !self.was_panicking && thread::panicking() {
            self.flag.0.store(true, Relaxed);
        }
    }
}
