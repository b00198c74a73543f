//! What an answer gets as `learn::sync` on real threads: a real futex, std's other atomics, and
//! Lockset's own mutex, condition variable and deadline, and its trait `Lock`.
//!
//! The reader of the last chapter copies this file into a new crate. So it uses nothing of `learn`.
//!
//! # Notes about memory ordering
//!
//! The caller chooses each ordering. A failed exchange uses no data, and is `Relaxed`.

pub use std::hint::spin_loop;
use std::ops::Deref;
pub use std::sync::atomic::{
    AtomicBool, AtomicI32, AtomicI64, AtomicIsize, AtomicU8, AtomicU16, AtomicU64, AtomicUsize,
    Ordering, fence,
};

pub use lockset_api::{Deadline, Fence, Lock, TryError};
pub use lockset_mutex::{Mutex, MutexGuard};
use lockset_sync::Word;

/// A `u32` that threads may share, and sleep on. It has the methods of the judge's.
#[derive(Debug)]
pub struct AtomicU32(Word);

#[allow(missing_docs, clippy::missing_errors_doc, reason = "see the judge's type")]
impl AtomicU32 {
    pub const fn new(value: u32) -> Self {
        Self(Word::new(value))
    }

    pub fn wait(&self, expected: u32) {
        self.0.wait(expected, None);
    }

    pub fn wait_until(&self, expected: u32, deadline: Deadline) -> Waited {
        Waited(self.0.wait(expected, deadline.instant()) == lockset_sync::Waited::TimedOut)
    }

    pub fn wake_one(&self) {
        self.0.wake(1);
    }

    pub fn wake_all(&self) {
        self.0.wake(i32::MAX.unsigned_abs());
    }

    pub fn fetch_update(
        &self,
        success: Ordering,
        failure: Ordering,
        mut change: impl FnMut(u32) -> Option<u32>,
    ) -> Result<u32, u32> {
        let mut seen = self.load(failure);
        while let Some(new) = change(seen) {
            match self.compare_exchange(seen, new, success, failure) {
                Ok(old) => return Ok(old),
                Err(other) => seen = other,
            }
        }
        Err(seen)
    }

    pub fn fetch_max(&self, value: u32, order: Ordering) -> u32 {
        self.replace(order, |old| old.max(value))
    }

    pub fn fetch_min(&self, value: u32, order: Ordering) -> u32 {
        self.replace(order, |old| old.min(value))
    }

    pub fn fetch_xor(&self, value: u32, order: Ordering) -> u32 {
        self.replace(order, |old| old ^ value)
    }

    fn replace(&self, order: Ordering, change: impl Fn(u32) -> u32) -> u32 {
        let result = self.fetch_update(order, Ordering::Relaxed, |old| Some(change(old)));
        result.unwrap_or_else(|old| old)
    }
}

impl Default for AtomicU32 {
    fn default() -> Self {
        Self::new(0)
    }
}

impl Deref for AtomicU32 {
    type Target = Word;

    #[inline]
    fn deref(&self) -> &Word {
        &self.0
    }
}

/// A condition variable with the methods of the judge's.
#[derive(Debug, Default)]
pub struct Condvar(lockset_mutex::Condvar);

#[allow(missing_docs, reason = "see the judge's type")]
impl Condvar {
    pub fn new() -> Self {
        Self::default()
    }

    pub fn wait_until<T>(&self, guard: &mut MutexGuard<'_, T>, deadline: Deadline) -> Waited {
        let Some(instant) = deadline.instant() else {
            self.0.wait(guard);
            return Waited(false);
        };
        Waited(self.0.wait_until(guard, instant).timed_out())
    }

    pub fn notify_one(&self) {
        self.0.notify_one();
    }

    pub fn notify_all(&self) {
        self.0.notify_all();
    }
}

impl Deref for Condvar {
    type Target = lockset_mutex::Condvar;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

/// How a `wait_until` ended.
#[derive(Clone, Copy, Debug)]
pub struct Waited(bool);

impl Waited {
    /// Returns whether the deadline ended the sleep.
    pub fn timed_out(self) -> bool {
        self.0
    }
}
