//! The atomics of the standard library, and a way to sleep on an atomic word. This module is used
//! unless the code runs under a model checker.

use core::sync::atomic::{AtomicBool, AtomicPtr, AtomicU32, Ordering};
use std::time::{Duration, Instant};

use super::Waited;

pub use core::hint::spin_loop as spin_hint;
pub use core::sync::atomic::fence;
pub use pace::{may_spin, turns};
pub use std::thread::yield_now;
pub use thread::{Thread, current, park};

#[path = "system/pace.rs"]
mod pace;
#[path = "system/thread.rs"]
mod thread;

#[cfg(all(target_os = "linux", not(lockset_portable)))]
#[path = "system/linux.rs"]
mod sleep;

#[cfg(all(windows, not(lockset_portable)))]
#[path = "system/windows.rs"]
mod sleep;

#[cfg(all(target_os = "macos", not(lockset_portable)))]
#[path = "system/macos.rs"]
mod sleep;

#[cfg(all(target_os = "macos", not(lockset_portable)))]
#[path = "system/portable.rs"]
mod portable;

#[cfg(any(not(any(target_os = "linux", target_os = "macos", windows)), lockset_portable))]
#[path = "system/portable.rs"]
mod sleep;

#[cfg(all(target_os = "linux", not(lockset_portable)))]
use sleep as futex;

/// Stands in for the calls that only the futex of Linux has.
#[cfg(any(not(target_os = "linux"), lockset_portable))]
mod futex {
    use super::{AtomicU32, Instant, Waited, sleep};

    pub(super) const fn try_wake_one(_word: &AtomicU32) -> bool {
        false
    }

    pub(super) const fn requeue(_from: *const AtomicU32, _to: *const AtomicU32) -> bool {
        false
    }

    pub(super) fn wake_timed(word: *const AtomicU32) {
        sleep::wake(word, u32::MAX);
    }

    /// There are no masks, so each sleeper has to assume that a wake-up was meant for it.
    pub(super) fn wait_among(
        word: &AtomicU32,
        _mask: u32,
        expected: u32,
        deadline: Option<Instant>,
    ) -> bool {
        sleep::wait(word, expected, deadline) == Waited::Woken
    }

    /// Wakes all sleepers of the word, because the system cannot choose among them.
    pub(super) fn wake_among(word: &AtomicU32, _mask: u32, _count: u32) -> bool {
        sleep::wake(word, u32::MAX);
        false
    }
}

/// Returns whether a deadline has passed.
#[must_use]
pub fn has_passed(deadline: Instant) -> bool {
    Instant::now() >= deadline
}

/// Ends a wait whose deadline has passed. A change of the word counts as a wake-up.
#[cfg(all(any(windows, target_os = "macos"), not(lockset_portable)))]
fn expired(word: &AtomicU32, expected: u32) -> Waited {
    // Relaxed: a wait orders no memory.
    if word.load(Ordering::Relaxed) == expected { Waited::TimedOut } else { Waited::Woken }
}

/// The operations that all atomics here have: those of the standard library, and `pause`.
macro_rules! operations {
    ($value:ty) => {
        /// Loads the value.
        #[inline]
        pub fn load(&self, order: Ordering) -> $value {
            self.0.load(order)
        }

        /// Stores a value.
        #[inline]
        pub fn store(&self, value: $value, order: Ordering) {
            self.0.store(value, order);
        }

        /// Stores a value, and returns the old one.
        #[inline]
        pub fn swap(&self, value: $value, order: Ordering) -> $value {
            self.0.swap(value, order)
        }

        /// Stores `new` if the value is `current`.
        ///
        /// # Errors
        ///
        /// Returns the actual value if it was not `current`.
        #[inline]
        pub fn compare_exchange(
            &self,
            current: $value,
            new: $value,
            success: Ordering,
            failure: Ordering,
        ) -> Result<$value, $value> {
            self.0.compare_exchange(current, new, success, failure)
        }

        /// Executes the processor's spin hint `turns` times. A spinning waiter calls this between
        /// two reads, and passes the value that it has `seen`. That value is used only under a
        /// model checker.
        #[inline]
        pub fn pause(&self, _seen: $value, turns: u32) {
            (0..turns).for_each(|_| spin_hint());
        }
    };
}

/// A word on which threads can sleep while it has a certain value.
#[derive(Debug)]
#[repr(transparent)]
pub struct Word(AtomicU32);

impl Word {
    /// Creates a word with this value.
    #[must_use]
    pub const fn new(value: u32) -> Self {
        Self(AtomicU32::new(value))
    }

    /// Like [`new`](Self::new), for a word that only organizes the waiting. A user's loom model
    /// does not switch threads at its operations, which would multiply the interleavings.
    #[must_use]
    pub const fn for_waiting(value: u32) -> Self {
        Self::new(value)
    }

    operations!(u32);

    /// Stores `new` if the value is `current`; may fail spuriously.
    ///
    /// # Errors
    ///
    /// Returns the actual value. After a spurious failure, that value equals `current`.
    #[inline]
    pub fn compare_exchange_weak(
        &self,
        current: u32,
        new: u32,
        success: Ordering,
        failure: Ordering,
    ) -> Result<u32, u32> {
        self.0.compare_exchange_weak(current, new, success, failure)
    }

    /// Replaces the value with the result of `step`, by a loop of compare-and-swaps. Returns the
    /// old value.
    ///
    /// # Errors
    ///
    /// Returns the value for which `step` has returned `None`.
    #[inline]
    pub fn try_update(
        &self,
        success: Ordering,
        failure: Ordering,
        step: impl FnMut(u32) -> Option<u32>,
    ) -> Result<u32, u32> {
        self.0.try_update(success, failure, step)
    }

    /// Adds to the value, wrapping around, and returns the old one.
    #[inline]
    pub fn fetch_add(&self, value: u32, order: Ordering) -> u32 {
        self.0.fetch_add(value, order)
    }

    /// Subtracts from the value, wrapping around, and returns the old one.
    #[inline]
    pub fn fetch_sub(&self, value: u32, order: Ordering) -> u32 {
        self.0.fetch_sub(value, order)
    }

    /// Sets the bits of `value`, and returns the old value.
    #[inline]
    pub fn fetch_or(&self, value: u32, order: Ordering) -> u32 {
        self.0.fetch_or(value, order)
    }

    /// Keeps only the bits of `value`, and returns the old value.
    #[inline]
    pub fn fetch_and(&self, value: u32, order: Ordering) -> u32 {
        self.0.fetch_and(value, order)
    }

    /// Sleeps until woken or until the deadline. Returns at once if the word differs from
    /// `expected`; the comparison and falling asleep are one step.
    pub fn wait(&self, expected: u32, deadline: Option<Instant>) -> Waited {
        sleep::wait(&self.0, expected, deadline)
    }

    /// Like [`wait`](Self::wait), for a thread whose wake-up may fail to come: sleeps for a
    /// millisecond at most. Unlike spinning or yielding, that lets threads of a lower priority run.
    pub fn doze(&self, expected: u32) {
        self.wait(expected, Some(Instant::now() + Duration::from_millis(1)));
    }

    /// Returns the word's address, by which threads can be woken after the word is freed.
    #[inline]
    #[must_use]
    pub const fn address(&self) -> Address {
        Address(&raw const self.0)
    }

    /// Wakes up to `count` threads that sleep on this word: see [`Address::wake`].
    pub fn wake(&self, count: u32) {
        self.address().wake(count);
    }

    /// Wakes the thread that has slept longest on this word, and returns `true`.
    ///
    /// Returns `false`, and wakes no thread, if none sleeps or if the system would not report the
    /// outcome. Only the futex of Linux reports it.
    #[must_use]
    pub fn try_wake_one(&self) -> bool {
        futex::try_wake_one(&self.0)
    }

    /// Lets the threads that sleep on this word sleep on `other` instead: see
    /// [`Address::move_sleepers`].
    #[must_use]
    pub fn move_sleepers(&self, other: &Self) -> bool {
        self.address().move_sleepers(&other.address())
    }

    /// Like [`wait`](Self::wait), but a call of [`wake_among`](Self::wake_among) ends the sleep
    /// only if the `mask` arguments of the two calls have a bit in common.
    ///
    /// Returns `true` if a wake-up ended the sleep. May also return `true` without a wake-up:
    /// seldom on Linux, often elsewhere.
    pub fn wait_among(&self, mask: u32, expected: u32, deadline: Option<Instant>) -> bool {
        futex::wait_among(&self.0, mask, expected, deadline)
    }

    /// Like [`wake`](Self::wake), but only for threads whose mask has a bit in common with this
    /// `mask`.
    ///
    /// Returns whether a thread was woken. Only the futex of Linux reports that. Without the futex,
    /// the result is always `false`.
    pub fn wake_among(&self, mask: u32, count: u32) -> bool {
        futex::wake_among(&self.0, mask, count)
    }
}

/// The address of a [`Word`], under which the system finds the word's sleepers.
///
/// No method accesses the word. So an unlock can take the address, release the lock, and wake a
/// waiter, although the next holder may have freed the lock by then. If another word has taken that
/// place, its sleepers wake spuriously.
#[derive(Debug)]
pub struct Address(*const AtomicU32);

impl Address {
    /// Wakes up to `count` threads that sleep on the word. Unless `count` is 1, systems other than
    /// Linux wake them all.
    ///
    /// Those systems may waste a single wake-up on a thread whose wait is ending anyway. So the
    /// caller must not conclude that one thread fewer sleeps.
    #[inline]
    pub fn wake(&self, count: u32) {
        sleep::wake(self.0, count);
    }

    /// Lets the threads that sleep on the word sleep on `other` instead. Returns `false` if the
    /// system cannot do that.
    #[must_use]
    pub fn move_sleepers(&self, other: &Self) -> bool {
        futex::requeue(self.0, other.0)
    }

    /// Wakes the threads that sleep in [`Word::wait`] with a deadline. Systems other than Linux
    /// wake all sleepers.
    pub fn wake_timed_sleepers(&self) {
        futex::wake_timed(self.0);
    }

    /// Wakes all sleepers that were moved to the word. Costs nothing if the system cannot move any.
    pub fn wake_moved_sleepers(&self) {
        if cfg!(all(target_os = "linux", not(lockset_portable))) {
            self.wake(u32::MAX);
        }
    }
}

/// A pointer shared by threads, null at first.
#[derive(Debug)]
#[repr(transparent)]
pub struct Pointer<T>(AtomicPtr<T>);

impl<T> Pointer<T> {
    /// Creates a null pointer.
    #[must_use]
    pub const fn null() -> Self {
        Self(AtomicPtr::new(core::ptr::null_mut()))
    }

    operations!(*mut T);
}

/// Lets one thread sleep until another thread wakes it. The thread that will sleep creates a new
/// parker for each sleep.
///
/// ```
/// # #[cfg(not(any(lockset_loom, lockset_shuttle)))] {
/// use lockset_sync::{Parker, Waited};
///
/// let parker = Parker::new();
/// std::thread::scope(|scope| {
///     scope.spawn(|| parker.unpark());
///     assert_eq!(parker.park(None), Waited::Woken);
/// });
/// # }
/// ```
#[derive(Debug)]
pub struct Parker {
    thread: Thread,
    unparked: AtomicBool,
}

impl Parker {
    /// Creates a parker for the calling thread.
    #[must_use]
    #[allow(clippy::new_without_default, reason = "it belongs to the thread that creates it")]
    pub fn new() -> Self {
        Self { thread: current(), unparked: AtomicBool::new(false) }
    }

    /// Sleeps until [`unpark`](Self::unpark) is called or the deadline has passed. Returns at once
    /// if `unpark` was called before.
    ///
    /// If this returns [`TimedOut`](Waited::TimedOut), a later `unpark` wakes no thread.
    pub fn park(&self, deadline: Option<Instant>) -> Waited {
        // Acquire: pairs with the Release in `unpark`, so the waiter sees the waker's writes. The
        // flag is needed because a wake-up may be spurious, or meant for another parker.
        while !self.unparked.load(Ordering::Acquire) {
            if deadline.is_some_and(has_passed) {
                return Waited::TimedOut;
            }
            park(deadline);
        }
        Waited::Woken
    }

    /// Ends the thread's sleep. If the thread does not sleep yet, its next sleep ends at once.
    pub fn unpark(&self) {
        // Release: pairs with the Acquire in `park`.
        self.unparked.store(true, Ordering::Release);
        self.thread.unpark();
    }
}
