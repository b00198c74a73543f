//! Records that move with their guard or their future.

use core::cell::Cell;
use core::ptr::NonNull;
use core::sync::atomic::{AtomicBool, Ordering::Relaxed};

use super::entry::{Call, Entry, Flags, GRANTED, HOLDS, TASK, WAITS};
use super::{local, pages, progress, quota};
use crate::stacks::{self, NO_STACK, allocator};
use crate::{Kind, Mode};

/// Records a hold or a wait until it is dropped, on any thread. The default records nothing.
#[derive(Debug, Default)]
#[must_use = "dropping it ends the record"]
pub struct Record(pub(super) Option<NonNull<Entry>>);

// SAFETY: the entry consists of atomics, and its page lives while the entry is in use.
unsafe impl Send for Record {}
// SAFETY: as above.
unsafe impl Sync for Record {}

impl Record {
    /// Records that this thread, or its `task`, holds `permits`.
    #[inline]
    pub fn hold(call: Call, permits: usize, task: Option<usize>) -> Self {
        if call.kind == Kind::Semaphore {
            progress::record_change(call.lock);
        }
        // Relaxed: the flag carries no data.
        if IS_EACH_HOLD_CHECKED.load(Relaxed) && !check_hold(call) {
            return Self::default();
        }
        Self(local::fill_movable(|entry| fill(entry, call, permits, task, HOLDS)))
    }

    /// Records that this thread, or its `task`, waits for `permits`.
    pub fn wait(call: Call, permits: usize, task: Option<usize>) -> Self {
        let stack = if stacks::is_on() { stacks::capture(call, task) } else { NO_STACK };
        Self(local::fill_movable(|entry| {
            entry.set_stack(stack);
            entry.start_clock();
            fill(entry, call, permits, task, WAITS);
        }))
    }

    /// Turns a wait into a hold, of which the waiter does not know yet.
    pub fn grant(&mut self) {
        if let Some(entry) = self.entry() {
            entry.site.unmark();
            entry.change_flags(WAITS, HOLDS | GRANTED);
        }
    }

    /// Records that the waiter gives up.
    pub fn give_up(&mut self) {
        if let Some(entry) = self.entry().filter(|entry| entry.has(WAITS)) {
            local::keep_ended(entry);
        }
    }

    pub fn set_mode(&mut self, mode: Mode) {
        if let Some(entry) = self.entry() {
            entry.set_mode(mode);
        }
    }

    /// Keeps `kept` permits, and returns a record for `others` from the same call.
    pub fn split(&mut self, kept: usize, others: usize) -> Self {
        let contents = self.entry().and_then(Entry::read).filter(|_| others > 0);
        let split = contents.map(|it| Self::hold(it.call, others, it.task)).unwrap_or_default();
        self.set_permits(kept);
        split
    }

    /// Takes over the permits of `other`. Both together have `total` permits.
    pub fn merge(&mut self, other: Self, total: usize) {
        if self.0.is_none() {
            *self = other;
        }
        self.set_permits(total);
    }

    fn set_permits(&mut self, permits: usize) {
        match self.entry() {
            Some(entry) if permits > 0 => entry.set_permits(permits),
            _ => *self = Self::default(),
        }
    }

    #[inline]
    pub(super) fn entry(&self) -> Option<&Entry> {
        // SAFETY: the entry is in use until `self` is dropped, so its page is not freed.
        self.0.map(|entry| unsafe { entry.as_ref() })
    }
}

impl Drop for Record {
    #[inline]
    fn drop(&mut self) {
        thread_local!(static DROPS: Cell<u8> = const { Cell::new(0) });
        let Some(entry) = self.entry() else { return };
        entry.free();
        DROPS.set(DROPS.get().wrapping_add(1));
        // 256 drops may have emptied four pages. Paying for 32 gives back the pages of a burst
        // whenever an eighth of them is empty.
        if DROPS.get() == 0 {
            pages::pay_for_sweep(32);
        }
    }
}

/// Makes all later holds call [`check_hold`]. Most programs never need that.
pub(crate) fn check_each_hold() {
    // Relaxed: the flag carries no data.
    IS_EACH_HOLD_CHECKED.store(true, Relaxed);
}

static IS_EACH_HOLD_CHECKED: AtomicBool = AtomicBool::new(false);

/// Returns whether the hold may have a record.
#[cold]
fn check_hold(call: Call) -> bool {
    allocator::notice(call);
    let has_room = !quota::is_over(call.site) && pages::count_lines_if_due();
    if !has_room {
        pages::count_unrecorded();
    }
    has_room
}

#[inline]
fn fill(entry: &Entry, call: Call, permits: usize, task: Option<usize>, flags: Flags) {
    entry.set_permits(permits);
    entry.set_task(task.unwrap_or(0));
    entry.fill(call, if task.is_some() { flags | TASK } else { flags });
}
