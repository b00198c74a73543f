//! Records that move with their guard or their future.

use core::cell::Cell;
use core::ptr::NonNull;

use super::entry::{Call, Entry, Flags, GRANTED, HOLDS, TASK, WAITS};
use super::{local, pages};
use crate::Mode;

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
        Self(local::fill_movable(|entry| fill(entry, call, permits, task, HOLDS)))
    }

    /// Records that this thread, or its `task`, waits for `permits`.
    pub fn wait(call: Call, permits: usize, task: Option<usize>) -> Self {
        Self(local::fill_movable(|entry| {
            entry.start_clock();
            fill(entry, call, permits, task, WAITS);
        }))
    }

    /// Turns a wait into a hold, of which the waiter does not know yet.
    pub fn grant(&mut self) {
        if let Some(entry) = self.entry() {
            entry.change_flags(WAITS, HOLDS | GRANTED);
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

#[inline]
fn fill(entry: &Entry, call: Call, permits: usize, task: Option<usize>, flags: Flags) {
    entry.set_permits(permits);
    entry.set_task(task.unwrap_or(0));
    entry.fill(call, if task.is_some() { flags | TASK } else { flags });
}
