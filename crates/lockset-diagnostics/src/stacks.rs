//! Keeps the stacks of waiters, if `LOCKSET_STACKS` asks for them.
//!
//! A waiter captures its stack before it lines up. A task has no stack later, and a sleeping thread
//! that woke up to capture one would lose its place. Unlike other records, a stack needs the global
//! allocator and std's locks. The end of a wait frees nothing, because the waiter may hold the
//! allocator's lock by then. Later captures drop the stacks that no record names any more.

pub(crate) mod allocator;
mod frames;
mod turns;

use core::fmt;
use core::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::backtrace::Backtrace;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

pub(crate) use frames::Frames;

use crate::record::{self, Call, pages};
use crate::system;

/// The number of a stack.
pub(crate) type StackId = u64;

pub(crate) const NO_STACK: StackId = 0;

/// The callers of a waiter.
pub(crate) struct Stack {
    backtrace: Backtrace,
    frames: OnceLock<Frames>,
}

impl Stack {
    /// Looks up the functions and lines. The first call in a process has to read its symbols.
    pub(crate) fn frames(&self) -> &Frames {
        self.frames.get_or_init(|| {
            let look_up = || record::allocating(|| format!("{:#}", self.backtrace));
            Frames::parse(&system::with_large_stack(look_up))
        })
    }

    /// Returns whether [`frames`](Self::frames) needs no lookup.
    pub(crate) fn has_frames(&self) -> bool {
        self.frames.get().is_some()
    }
}

impl fmt::Debug for Stack {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.frames().fmt(f)
    }
}

/// Makes all later waiters capture their stacks.
#[cfg(any(unix, windows))]
pub(crate) fn turn_on() {
    record::check_each_hold();
    record::allocating(|| {
        allocator::probe();
        // The unwinder's first call needs more than a small stack has.
        drop(Backtrace::force_capture());
    });
    // Relaxed: the flag carries no data.
    IS_ON.store(true, Relaxed);
}

/// Ends the use of stacks. After a fork, a thread of the parent may hold their locks forever.
#[cfg(unix)]
pub(crate) fn turn_off() {
    // Relaxed: as above.
    IS_ON.store(false, Relaxed);
}

#[inline]
pub(crate) fn is_on() -> bool {
    // Relaxed: as above.
    IS_ON.load(Relaxed)
}

/// Captures the stack of a thread, or of its `task`, that is about to wait.
#[cold]
pub(crate) fn capture(call: Call, task: Option<usize>) -> StackId {
    if allocator::notice(call) || allocator::is_in_the_way(call) {
        return NO_STACK;
    }
    let capture = || {
        let (id, stored) = table().next_id();
        if task.is_some() && stored >= MOST_FOR_TASKS {
            return NO_STACK;
        }
        let stack = Stack { backtrace: Backtrace::force_capture(), frames: OnceLock::new() };
        table().stacks.insert(id, Arc::new(stack));
        id
    };
    turns::in_order(call.lock, || record::allocating(capture))
}

pub(crate) fn find(id: StackId) -> Option<Arc<Stack>> {
    if id == NO_STACK || !is_on() {
        return None;
    }
    record::allocating(|| table().stacks.get(&id).cloned())
}

/// A task gets no stack while this many are stored. They take about 30 MB.
const MOST_FOR_TASKS: usize = 8_192;
/// A stack is kept for this many further waits, so that its waiter has the time to record it.
const SWEEP_WAITS: u64 = 1_024;

static IS_ON: AtomicBool = AtomicBool::new(false);

struct Table {
    latest: StackId,
    stacks: BTreeMap<StackId, Arc<Stack>>,
}

/// Locks the table. Call it only inside [`record::allocating`], where no capture begins.
fn table() -> MutexGuard<'static, Table> {
    static TABLE: Mutex<Table> = Mutex::new(Table { latest: NO_STACK, stacks: BTreeMap::new() });
    TABLE.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Table {
    /// Returns an unused number, and how many stacks are stored.
    fn next_id(&mut self) -> (StackId, usize) {
        self.latest += 1;
        if self.latest.is_multiple_of(SWEEP_WAITS)
            && let Some(used) = pages::stacks_in_use()
        {
            self.stacks.retain(|id, _| id + SWEEP_WAITS > self.latest || used.contains(id));
        }
        (self.latest, self.stacks.len())
    }
}
