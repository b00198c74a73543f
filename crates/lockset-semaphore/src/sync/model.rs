//! Atomics and mutexes for builds that run under a model checker: loom or shuttle.

use core::sync::atomic::{AtomicBool, Ordering};
use core::time::Duration;
use std::sync::OnceLock;
use std::time::Instant;

use lockset_sync::AtomicUsize;

use super::checker;
use checker::sync::MutexGuard;

pub(crate) use checker::sync::atomic::AtomicUsize as Atomic;
pub(crate) use checker::sync::{Condvar, Mutex as PlainMutex, MutexGuard as PlainGuard};

/// An atomic with a const constructor. The constructors of the checker's types are not const, so
/// this type creates its atomic only at the first use.
#[derive(Debug)]
pub(crate) struct Word {
    initial: usize,
    made: OnceLock<AtomicUsize>,
}

impl Word {
    pub(crate) const fn new(value: usize) -> Self {
        Self { initial: value, made: OnceLock::new() }
    }

    fn atomic(&self) -> &AtomicUsize {
        self.made.get_or_init(|| AtomicUsize::new(self.initial))
    }

    pub(crate) fn load(&self, order: Ordering) -> usize {
        self.atomic().load(order)
    }

    pub(crate) fn store(&self, value: usize, order: Ordering) {
        self.atomic().swap(value, order);
    }

    /// Unlike on a real machine, this never fails spuriously.
    pub(crate) fn compare_exchange_weak(
        &self,
        current: usize,
        new: usize,
        success: Ordering,
        failure: Ordering,
    ) -> Result<usize, usize> {
        self.atomic().compare_exchange(current, new, success, failure)
    }

    pub(crate) fn fetch_add(&self, value: usize, order: Ordering) -> usize {
        self.atomic().fetch_add(value, order)
    }

    pub(crate) fn fetch_sub(&self, value: usize, order: Ordering) -> usize {
        self.atomic().fetch_sub(value, order)
    }

    pub(crate) fn fetch_or(&self, value: usize, order: Ordering) -> usize {
        self.atomic().fetch_or(value, order)
    }
}

/// The checker's mutex, created at its first use like the atomic in [`Word`].
#[derive(Debug)]
pub(crate) struct Mutex<T> {
    initial: std::sync::Mutex<Option<T>>,
    made: OnceLock<checker::sync::Mutex<T>>,
}

impl<T> Mutex<T> {
    pub(crate) const fn new(value: T) -> Self {
        Self { initial: std::sync::Mutex::new(Some(value)), made: OnceLock::new() }
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, T> {
        let made = self.made.get_or_init(|| {
            let value = self.initial.lock().unwrap().take();
            checker::sync::Mutex::new(value.expect("made once"))
        });
        made.lock().unwrap()
    }
}

/// A grace period that ends when the model calls `expire_deadlines`. A period that begins after that
/// call never ends.
#[derive(Debug)]
pub(crate) struct Grace {
    began_late: AtomicBool,
}

impl Grace {
    pub(crate) const fn new() -> Self {
        Self { began_late: AtomicBool::new(false) }
    }

    pub(crate) fn begin(&self) {
        // Relaxed: a checker runs all threads of a model on one real thread.
        self.began_late.store(lockset_sync::has_passed(Instant::now()), Ordering::Relaxed);
    }

    pub(crate) fn is_running(&self) -> bool {
        // Relaxed: as above.
        !lockset_sync::has_passed(Instant::now()) || self.began_late.load(Ordering::Relaxed)
    }

    pub(crate) fn seems_to_run(&self) -> bool {
        self.is_running()
    }

    /// Does not yield, since a checker runs the other threads anyway.
    pub(crate) fn yield_after_overtaking(&self) -> bool {
        false
    }
}

/// Calls `is_over` only once. Time does not pass under a model checker, and more calls of `is_over`
/// would only add equivalent interleavings.
pub(crate) fn spin(_time: Duration, mut is_over: impl FnMut() -> bool) -> bool {
    is_over()
}

/// Calls `is_over` once, in the explorations in which waiters may spin.
pub(crate) fn spin_if_it_pays(_time: Duration, mut is_over: impl FnMut() -> bool) -> bool {
    lockset_sync::may_spin() && is_over()
}

/// Runs `touch`, which uses the atomics of a new value once, as `explore` requires.
pub(crate) fn before_sharing(touch: impl FnOnce()) {
    touch();
}
