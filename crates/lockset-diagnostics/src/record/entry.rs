//! The record of a wait, or of a guard that may move. One thread at a time writes it, and any thread
//! may read it: a sequence lock.
//!
//! # Notes about memory ordering
//!
//! A writer fills the fields of a free entry, and then stores `state`. Freeing the entry raises the
//! version in `state`. A reader loads `state`, the fields, and `state` again. All stores are Release
//! and the reader's loads are Acquire. So a reader that sees a field of a later use also sees the
//! higher version, and discards its copy. The writer reads its own stores with Relaxed.

use core::panic::Location;
use core::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use core::sync::atomic::{AtomicU64, AtomicUsize};
use std::sync::OnceLock;
use std::time::Instant;

use super::mark::MarkedSite;
use crate::stacks::{NO_STACK, StackId};
use crate::{Kind, Mode};

/// A place in the source code.
pub type Site = &'static Location<'static>;

/// A call that asks for a lock.
#[derive(Clone, Copy, Debug)]
#[allow(clippy::exhaustive_structs, reason = "only crates of the same version use it")]
pub struct Call {
    /// The address of the lock.
    pub lock: usize,
    pub kind: Kind,
    pub mode: Mode,
    pub site: Site,
}

/// Flags for what an entry stands for.
pub(crate) type Flags = u16;

pub(crate) const HOLDS: Flags = 1;
pub(crate) const WAITS: Flags = 1 << 1;
/// The thread waits on a `Condvar`.
pub(crate) const IDLE: Flags = 1 << 2;
/// With `HOLDS`: the guard cannot leave its thread.
pub(crate) const BOUND: Flags = 1 << 3;
/// With `HOLDS`: the waiter was granted the lock, and has not run since.
pub(crate) const GRANTED: Flags = 1 << 4;
/// With `WAITS`: only a grant ends the wait.
pub(crate) const ENDLESS: Flags = 1 << 5;
/// With `WAITS`: the waiter has certainly not acquired the lock yet.
pub(crate) const BLOCKED: Flags = 1 << 6;
/// With `WAITS`: no blocked reader acquires the lock before this wait ends.
pub(crate) const BARS_READERS: Flags = 1 << 7;
/// The call came from a task.
pub(crate) const TASK: Flags = 1 << 8;

// From the lowest bit, `state` has the flags, the mode, the kind and the version.
const MODE_SHIFT: u32 = 16;
const KIND_SHIFT: u32 = 24;
const VERSION: u64 = 1 << 32;

#[derive(Debug)]
pub(crate) struct Entry {
    state: AtomicU64,
    lock: AtomicUsize,
    pub(super) site: MarkedSite,
    since: AtomicU64,
    stack: AtomicU64,
    permits: AtomicUsize,
    task: AtomicUsize,
}

/// A copy of an entry that is in use.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Contents {
    state: u64,
    pub(crate) call: Call,
    /// With `WAITS` or `IDLE`: the value of [`now`] when the wait began.
    pub(crate) since: u64,
    /// With `WAITS`, `IDLE` or `GRANTED`: the waiter's stack.
    pub(crate) stack: StackId,
    pub(crate) permits: usize,
    pub(crate) task: Option<usize>,
}

impl Contents {
    /// Returns the contents for a guard that cannot leave its thread.
    pub(super) fn bound(call: Call) -> Self {
        let state = (HOLDS | BOUND).into();
        Self { state, call, since: 0, stack: NO_STACK, permits: 1, task: None }
    }

    pub(crate) fn has(&self, flags: Flags) -> bool {
        self.state as Flags & flags == flags
    }
}

// For the writer.
impl Entry {
    /// Puts a free entry to use. The caller has set the other fields that it needs.
    #[inline]
    pub(super) fn fill(&self, call: Call, flags: Flags) {
        let label = (call.kind as u64) << KIND_SHIFT | (call.mode as u64) << MODE_SHIFT;
        self.lock.store(call.lock, Release);
        self.site.set(call.site);
        self.state.store(self.state.load(Relaxed) | label | u64::from(flags), Release);
    }

    #[inline]
    pub(super) fn free(&self) {
        self.change(VERSION - 1, 0);
    }

    pub(super) fn start_clock(&self) {
        self.since.store(now(), Release);
    }

    pub(super) fn set_stack(&self, stack: StackId) {
        self.stack.store(stack, Release);
    }

    #[inline]
    pub(super) fn set_permits(&self, permits: usize) {
        self.permits.store(permits, Release);
    }

    #[inline]
    pub(super) fn set_task(&self, task: usize) {
        self.task.store(task, Release);
    }

    pub(super) fn set_mode(&self, mode: Mode) {
        self.change(0xFF << MODE_SHIFT, (mode as u64) << MODE_SHIFT);
    }

    pub(super) fn change_flags(&self, clear: Flags, set: Flags) {
        self.change(clear.into(), set.into());
    }

    #[inline]
    fn change(&self, clear: u64, set: u64) {
        self.state.store((self.state.load(Relaxed) & !clear | set).wrapping_add(VERSION), Release);
    }
}

// For any thread.
impl Entry {
    #[inline]
    pub(super) fn is_free(&self) -> bool {
        self.state.load(Acquire) as Flags == 0
    }

    #[inline]
    pub(super) fn has(&self, flags: Flags) -> bool {
        self.state.load(Acquire) as Flags & flags == flags
    }

    /// Returns the stack of the latest wait, even if the entry is free.
    pub(super) fn stack(&self) -> StackId {
        self.stack.load(Acquire)
    }

    /// Copies the entry. Returns `None` if it is free, or keeps changing.
    pub(super) fn read(&self) -> Option<Contents> {
        // A long wait changes its flags twice in a row at most, so it is not missed.
        (0..4).map_while(|_| self.read_once()).find(|contents| self.is_still(contents))
    }

    /// Returns a copy that may be torn.
    fn read_once(&self) -> Option<Contents> {
        let state = self.state.load(Acquire);
        if state as Flags == 0 {
            return None;
        }
        let call = Call {
            lock: self.lock.load(Acquire),
            kind: Kind::ALL[usize::from((state >> KIND_SHIFT) as u8)],
            mode: Mode::ALL[usize::from((state >> MODE_SHIFT) as u8)],
            site: self.site.get()?,
        };
        Some(Contents {
            state,
            call,
            since: self.since.load(Acquire),
            stack: self.stack(),
            permits: self.permits.load(Acquire),
            task: (state as Flags & TASK != 0).then(|| self.task.load(Acquire)),
        })
    }

    /// Returns whether the entry has not changed since it was copied.
    pub(super) fn is_still(&self, contents: &Contents) -> bool {
        self.state.load(Acquire) == contents.state
    }
}

/// Returns the nanoseconds since the first call. That call is before `main`, so that no later one
/// waits for the cell.
pub(crate) fn now() -> u64 {
    static START: OnceLock<Instant> = OnceLock::new();
    // A browser gives std no clock, and tasks wait there all the same.
    if cfg!(all(target_family = "wasm", target_os = "unknown")) {
        return 0;
    }
    START.get_or_init(Instant::now).elapsed().as_nanos() as u64
}
