//! Tells waiters apart by their line, and by their stack if `LOCKSET_STACKS` is set.

use core::hash::{BuildHasher, BuildHasherDefault};
use std::hash::DefaultHasher;

use crate::Waiter;
use crate::record::Site;

/// The code that waits. All callers of a helper function have the same line, but not the same
/// stack.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Caller {
    line: Site,
    /// A hash of the stack's frames.
    stack: Option<u64>,
}

impl Caller {
    /// Returns the caller of `waiter`. The first call for a stack looks up its symbols.
    pub(super) fn of(waiter: &Waiter) -> Self {
        let hasher = BuildHasherDefault::<DefaultHasher>::new();
        let stack = waiter.stack.as_ref().map(|stack| hasher.hash_one(stack.frames()));
        Self { line: waiter.request.location, stack }
    }
}

/// Limits how many stacks one check looks up, so that thousands of waiters do not delay a report.
pub(super) struct Lookups {
    left: usize,
}

impl Lookups {
    pub(super) fn new() -> Self {
        Self { left: 256 }
    }

    /// Like [`Caller::of`], but returns `None` if the lookup has to wait for a later check.
    pub(super) fn caller_of(&mut self, waiter: &Waiter) -> Option<Caller> {
        if waiter.stack.as_ref().is_some_and(|stack| !stack.has_frames()) {
            self.left = self.left.checked_sub(1)?;
        }
        Some(Caller::of(waiter))
    }
}

#[cfg(test)]
impl Caller {
    pub(super) fn with_stack(stack: u64) -> Self {
        Self { line: core::panic::Location::caller(), stack: Some(stack) }
    }
}
