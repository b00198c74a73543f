//! std's atomics and mutexes, for builds that run on a real machine.

use core::cell::Cell;
use core::hint::spin_loop;
use core::time::Duration;
use std::time::Instant;

pub(crate) use core::sync::atomic::{AtomicUsize as Atomic, AtomicUsize as Word};
pub(crate) use std::sync::{Condvar, Mutex as PlainMutex, MutexGuard as PlainGuard};

pub(crate) use super::grace::Grace;
#[cfg(lockset_tsan)]
pub(crate) use watched_mutex::Mutex;

/// The lock of the queue of waiters: std's mutex, without its poisoning. Poisoning would be of no
/// use, because no foreign code, such as a waker that panics, changes the data.
/// ThreadSanitizer does not understand std's mutex, so builds with the sanitizer use the mutex in
/// `watched_mutex` instead.
#[cfg(not(lockset_tsan))]
#[derive(Debug)]
pub(crate) struct Mutex<T>(PlainMutex<T>);

#[cfg(not(lockset_tsan))]
impl<T> Mutex<T> {
    pub(crate) const fn new(value: T) -> Self {
        Self(PlainMutex::new(value))
    }

    pub(crate) fn lock(&self) -> PlainGuard<'_, T> {
        self.0.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
    }
}

/// Does nothing: only a model checker needs the atomics of a new value to be used before the value
/// is shared.
pub(crate) fn before_sharing(_touch: impl FnOnce()) {}

/// Two lengths of the pause between checks in [`spin`]: the initial length and the maximum length.
/// The unit is one execution of the processor's spin hint. Each pause is twice as long as the
/// previous pause, up to the maximum.
const PAUSES: (u32, u32) = (4, 64);

/// Checks `is_over` repeatedly for up to `time`, and returns whether it became true. With a single
/// processor, returns `false` at once, since no other thread could make `is_over` true meanwhile.
pub(crate) fn spin(time: Duration, mut is_over: impl FnMut() -> bool) -> bool {
    if !lockset_sync::may_spin() {
        return false;
    }
    let end = Instant::now() + time;
    let (mut pause, longest) = PAUSES;
    loop {
        (0..pause).for_each(|_| spin_loop());
        if is_over() {
            return true;
        }
        if Instant::now() >= end {
            return false;
        }
        pause = longest.min(2 * pause);
    }
}

/// Like [`spin`], but returns `false` at once if this thread's latest such spins were in vain.
pub(crate) fn spin_if_it_pays(time: Duration, is_over: impl FnMut() -> bool) -> bool {
    thread_local! {
        static SKIPS: Cell<Skips> = const { Cell::new(Skips::NONE) };
    }
    // A thread that is ending has no thread-locals any more, and does not spin.
    SKIPS.try_with(|skips| Skips::attempt(skips, || spin(time, is_over))).unwrap_or(false)
}

/// How many spins a thread leaves out. Each failure in a row doubles the number, and a success
/// resets it.
#[derive(Clone, Copy)]
struct Skips {
    left: u32,
    after_next_failure: u32,
}

impl Skips {
    const NONE: Self = Self { left: 0, after_next_failure: 0 };
    /// If permits are always held for long, only one wait in 64 wastes a spin.
    const MOST: u32 = 63;

    fn attempt(skips: &Cell<Self>, spin: impl FnOnce() -> bool) -> bool {
        let Self { left, after_next_failure: next } = skips.get();
        if left > 0 {
            skips.set(Self { left: left - 1, after_next_failure: next });
            return false;
        }
        let is_over = spin();
        let failed = Self { left: next, after_next_failure: Self::MOST.min(2 * next + 1) };
        skips.set(if is_over { Self::NONE } else { failed });
        is_over
    }
}

/// The lock of the queue of waiters, in builds with ThreadSanitizer.
///
/// The standard library is built without the sanitizer. So the sanitizer does not notice that std's
/// mutex orders the accesses to its data, and wrongly reports those accesses as races. This lock
/// replaces std's mutex in such builds. It is the simplest possible lock, and is built with the
/// sanitizer.
///
/// The replacement hides no bug of the semaphore, which relies only on what every mutex guarantees.
/// But runs with the sanitizer cannot show whether std's mutex is correct.
#[cfg(lockset_tsan)]
mod watched_mutex {
    use core::cell::UnsafeCell;
    use core::ops::{Deref, DerefMut};
    use core::sync::atomic::{AtomicBool, Ordering};
    use std::thread;

    #[derive(Debug)]
    pub(crate) struct Mutex<T> {
        is_locked: AtomicBool,
        value: UnsafeCell<T>,
    }

    // SAFETY: only one thread at a time has the guard, and only that thread accesses the value.
    unsafe impl<T: Send> Sync for Mutex<T> {}

    impl<T> Mutex<T> {
        pub(crate) const fn new(value: T) -> Self {
            Self { is_locked: AtomicBool::new(false), value: UnsafeCell::new(value) }
        }

        pub(crate) fn lock(&self) -> MutexGuard<'_, T> {
            // Acquire: this thread sees what happened before the lock was released.
            while self.is_locked.swap(true, Ordering::Acquire) {
                thread::yield_now();
            }
            MutexGuard(self)
        }
    }

    /// Unlocks the mutex when it is dropped.
    #[must_use]
    pub(crate) struct MutexGuard<'a, T>(&'a Mutex<T>);

    // SAFETY: threads that share a guard share the value, and `T: Sync` allows that. Without this
    // line, the compiler would make the guard `Sync` for every `T: Send`, which is not enough.
    unsafe impl<T: Sync> Sync for MutexGuard<'_, T> {}

    impl<T> Deref for MutexGuard<'_, T> {
        type Target = T;

        fn deref(&self) -> &T {
            // SAFETY: only one guard exists at a time, and `self` is that guard.
            unsafe { &*self.0.value.get() }
        }
    }

    impl<T> DerefMut for MutexGuard<'_, T> {
        fn deref_mut(&mut self) -> &mut T {
            // SAFETY: as above.
            unsafe { &mut *self.0.value.get() }
        }
    }

    impl<T> Drop for MutexGuard<'_, T> {
        fn drop(&mut self) {
            // Release: pairs with the Acquire in `lock`.
            self.0.is_locked.store(false, Ordering::Release);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Cell, Skips};

    #[test]
    fn failed_spins_become_rare_until_one_succeeds() {
        let skips = Cell::new(Skips::NONE);
        let mut spins = Vec::new();
        for wait in 0..260 {
            let is_over = Skips::attempt(&skips, || {
                spins.push(wait);
                wait > 200
            });
            assert_eq!(is_over, wait >= 255);
        }
        assert_eq!(spins, [0, 1, 3, 7, 15, 31, 63, 127, 191, 255, 256, 257, 258, 259]);
    }
}
