//! Atomics, a futex, a mutex, a condition variable and a semaphore whose steps the judge controls.
//!
//! The atomics have the methods of std's. [`Mutex`] and [`Condvar`] have those of Lockset's, so
//! `lock` returns the guard without a `Result`. No constructor is `const`.
//!
//! # Notes about memory ordering
//!
//! The caller chooses each ordering. This module only refuses those that std refuses.

use std::cell::UnsafeCell;
use std::fmt::{self, Debug};
use std::marker::PhantomData;
use std::ops::{Deref, DerefMut};
use std::panic::Location;
use std::sync::atomic::Ordering::{AcqRel, Acquire, Relaxed, Release};

pub use std::sync::atomic::Ordering;

pub use lockset_api::{Fence, TryError};

use crate::model::{self, At, Operation, Word};
pub use crate::shadow::hint::spin_loop;
use crate::story::{self, fail};

/// A `bool` that threads may share.
pub type AtomicBool = Atomic<bool>;
/// A `u8` that threads may share.
pub type AtomicU8 = Atomic<u8>;
/// A `u16` that threads may share.
pub type AtomicU16 = Atomic<u16>;
/// A `u32` that threads may share, and sleep on.
pub type AtomicU32 = Atomic<u32>;
/// A `u64` that threads may share.
pub type AtomicU64 = Atomic<u64>;
/// A `usize` that threads may share.
pub type AtomicUsize = Atomic<usize>;
/// An `i32` that threads may share.
pub type AtomicI32 = Atomic<i32>;
/// An `i64` that threads may share.
pub type AtomicI64 = Atomic<i64>;
/// An `isize` that threads may share.
pub type AtomicIsize = Atomic<isize>;

/// A type that an [`Atomic`] can hold.
pub trait Value: Copy + Debug + Ord {
    /// Returns the value in the highest bits of a word, where additions wrap as they should.
    fn to_word(self) -> u64;
    /// Undoes [`to_word`](Self::to_word).
    fn from_word(word: u64) -> Self;
}

impl Value for bool {
    fn to_word(self) -> u64 {
        u64::from(self) << 63
    }

    fn from_word(word: u64) -> Self {
        word != 0
    }
}

macro_rules! numbers {
    ($($number:ty),*) => {$(
        impl Value for $number {
            fn to_word(self) -> u64 {
                (self as u64) << (64 - Self::BITS)
            }

            fn from_word(word: u64) -> Self {
                (word >> (64 - Self::BITS)) as Self
            }
        }
    )*};
}

numbers!(u8, u16, u32, u64, usize, i32, i64, isize);

/// A value that threads may share. Each method is one step.
pub struct Atomic<T> {
    word: Word,
    name: &'static str,
    value: PhantomData<T>,
}

impl<T: Value> Atomic<T> {
    /// Creates an atomic.
    #[track_caller]
    pub fn new(value: T) -> Self {
        Self { word: Word::new(value.to_word()), name: name_or("atomic"), value: PhantomData }
    }

    pub(crate) fn named(self, name: &'static str) -> Self {
        Self { name, ..self }
    }

    /// Returns the value.
    #[track_caller]
    pub fn load(&self, order: Ordering) -> T {
        refuse("A load writes nothing, so it", order, Release);
        self.apply("load", &[], Operation::Load, order)
    }

    /// Replaces the value.
    #[track_caller]
    pub fn store(&self, value: T, order: Ordering) {
        refuse("A store reads nothing, so it", order, Acquire);
        self.apply("store", &[value], Operation::Store(value.to_word()), order);
    }

    /// Replaces the value, and returns the old one.
    #[track_caller]
    pub fn swap(&self, value: T, order: Ordering) -> T {
        self.apply("swap", &[value], Operation::Swap(value.to_word()), order)
    }

    /// Replaces the value if it is `expected`, and returns the old one.
    ///
    /// # Errors
    ///
    /// Returns the value if it is not `expected`.
    #[track_caller]
    pub fn compare_exchange(
        &self,
        expected: T,
        new: T,
        success: Ordering,
        failure: Ordering,
    ) -> Result<T, T> {
        refuse("An exchange that fails writes nothing, so its second ordering", failure, Release);
        let exchange =
            Operation::Exchange { expected: expected.to_word(), new: new.to_word(), failure };
        let seen = self.apply("compare_exchange", &[expected, new], exchange, success);
        if seen == expected { Ok(seen) } else { Err(seen) }
    }

    /// Like [`compare_exchange`](Self::compare_exchange). It may also fail for no reason.
    ///
    /// # Errors
    ///
    /// Returns the value if it has not replaced it.
    #[track_caller]
    pub fn compare_exchange_weak(
        &self,
        expected: T,
        new: T,
        success: Ordering,
        failure: Ordering,
    ) -> Result<T, T> {
        if self.word.fails_weakly(expected.to_word()) {
            let call = format!("{}.compare_exchange_weak({expected:?}, {new:?})", self.name);
            let text = format!("{call} sees {expected:?} and fails all the same, which it may");
            story::step(text, Some(Location::caller()));
            return Err(expected);
        }
        self.compare_exchange(expected, new, success, failure)
    }

    /// Replaces the value by what `change` makes of it, and returns the old one. Like std's, it
    /// loads the value, and then tries to exchange it.
    ///
    /// # Errors
    ///
    /// Returns the value if `change` returns `None` for it.
    #[track_caller]
    pub fn fetch_update(
        &self,
        success: Ordering,
        failure: Ordering,
        mut change: impl FnMut(T) -> Option<T>,
    ) -> Result<T, T> {
        let mut seen = self.load(failure);
        while let Some(new) = change(seen) {
            match self.compare_exchange(seen, new, success, failure) {
                Ok(old) => return Ok(old),
                Err(other) => seen = other,
            }
        }
        Err(seen)
    }

    /// Keeps the greater of the two values, and returns the old one.
    #[track_caller]
    pub fn fetch_max(&self, value: T, order: Ordering) -> T {
        let (Ok(old) | Err(old)) = self.fetch_update(order, Relaxed, |old| Some(old.max(value)));
        old
    }

    /// Keeps the lesser of the two values, and returns the old one.
    #[track_caller]
    pub fn fetch_min(&self, value: T, order: Ordering) -> T {
        let (Ok(old) | Err(old)) = self.fetch_update(order, Relaxed, |old| Some(old.min(value)));
        old
    }

    /// Adds to the value, wrapping around, and returns the old one.
    #[track_caller]
    pub fn fetch_add(&self, value: T, order: Ordering) -> T {
        self.apply("fetch_add", &[value], Operation::Add(value.to_word()), order)
    }

    /// Subtracts from the value, wrapping around, and returns the old one.
    #[track_caller]
    pub fn fetch_sub(&self, value: T, order: Ordering) -> T {
        self.apply("fetch_sub", &[value], Operation::Add(value.to_word().wrapping_neg()), order)
    }

    /// Sets the bits of `value`, and returns the old value.
    #[track_caller]
    pub fn fetch_or(&self, value: T, order: Ordering) -> T {
        self.apply("fetch_or", &[value], Operation::Or(value.to_word()), order)
    }

    /// Keeps only the bits of `value`, and returns the old value.
    #[track_caller]
    pub fn fetch_and(&self, value: T, order: Ordering) -> T {
        self.apply("fetch_and", &[value], Operation::And(value.to_word()), order)
    }

    /// Flips the bits of `value`, and returns the old value.
    #[track_caller]
    pub fn fetch_xor(&self, value: T, order: Ordering) -> T {
        self.apply("fetch_xor", &[value], Operation::Xor(value.to_word()), order)
    }

    #[track_caller]
    fn apply(&self, method: &str, values: &[T], operation: Operation, order: Ordering) -> T {
        let describe = |seen: u64, new: u64| {
            let values: String = values.iter().map(|value| format!("{value:?}, ")).collect();
            let call = format!("{}.{method}({values}{order:?})", self.name);
            let (old, left) = (T::from_word(seen), T::from_word(new));
            match operation {
                Operation::Store(_) => call,
                Operation::Load | Operation::Swap(_) => format!("{call} sees {old:?}"),
                _ => format!("{call} sees {old:?}, leaves {left:?}"),
            }
        };
        T::from_word(self.word.apply(operation, order, Location::caller(), &describe))
    }
}

impl Atomic<u32> {
    /// Sleeps if the value is `expected`: the futex's *wait*. It may return without a wake-up.
    #[track_caller]
    pub fn wait(&self, expected: u32) {
        self.wait_until(expected, Deadline::NEVER);
    }

    /// Like [`wait`](Self::wait), but the sleep also ends at the deadline.
    #[track_caller]
    pub fn wait_until(&self, expected: u32, deadline: Deadline) -> Waited {
        let at = Location::caller();
        let method = if deadline.can_pass { "wait_until" } else { "wait" };
        let call = format!("{}.{method}({expected})", self.name);
        if deadline.can_pass {
            model::interruption();
        }
        self.word.touch();
        model::note_wait();
        let value = u32::from_word(self.word.value());
        if value != expected {
            story::step(format!("{call} sees {value}, and returns"), Some(at));
            return Waited(false);
        }
        let timed_out = self.word.sleep(&call, deadline.can_pass, at);
        if timed_out {
            story::step("has timed out".to_owned(), Some(at));
        }
        Waited(timed_out)
    }

    /// Wakes one of the threads that sleep in [`wait`](Self::wait), if there is one.
    #[track_caller]
    pub fn wake_one(&self) {
        self.word.touch();
        self.word.wake(&format!("{}.wake_one()", self.name), 1, Location::caller());
    }

    /// Wakes all threads that sleep in [`wait`](Self::wait).
    #[track_caller]
    pub fn wake_all(&self) {
        self.word.touch();
        self.word.wake(&format!("{}.wake_all()", self.name), usize::MAX, Location::caller());
    }
}

impl<T: Value + Default> Default for Atomic<T> {
    #[track_caller]
    fn default() -> Self {
        Self::new(T::default())
    }
}

impl<T: Value> Debug for Atomic<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        T::from_word(self.word.value()).fmt(f)
    }
}

/// Gives this ordering to the atomic operations around it, like std's `fence`.
#[track_caller]
pub fn fence(order: Ordering) {
    refuse("A fence", order, Relaxed);
    if model::is_repeated_fence(Location::caller()) {
        return;
    }
    story::step(format!("fence({order:?})"), Some(Location::caller()));
    model::note(order);
    model::fence(order);
}

/// A lock around a value. At most one thread has its guard.
pub struct Mutex<T> {
    word: Word,
    name: &'static str,
    value: UnsafeCell<T>,
}

// SAFETY: only a guard gives access to the value, and `Word::lock` admits one guard at a time.
unsafe impl<T: Send> Sync for Mutex<T> {}

impl<T> Mutex<T> {
    /// Creates an unlocked mutex.
    #[track_caller]
    pub fn new(value: T) -> Self {
        Self { word: Word::new(0), name: name_or("the mutex"), value: UnsafeCell::new(value) }
    }

    pub(crate) fn named(self, name: &'static str) -> Self {
        Self { name, ..self }
    }

    /// Waits until no other thread holds the mutex, and locks it.
    #[track_caller]
    pub fn lock(&self) -> MutexGuard<'_, T> {
        self.acquire("locks", Location::caller());
        MutexGuard { mutex: self, stays_in_its_thread: PhantomData }
    }

    fn acquire(&self, verb: &str, at: At) {
        self.word.lock(self.name, at);
        story::step(format!("{verb} {}", self.name), Some(at));
    }
}

impl<T: Default> Default for Mutex<T> {
    #[track_caller]
    fn default() -> Self {
        Self::new(T::default())
    }
}

impl<T> Debug for Mutex<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Mutex")
    }
}

/// Gives access to the value of a [`Mutex`], and unlocks the mutex when dropped.
#[must_use = "the mutex is unlocked as soon as the guard is dropped"]
pub struct MutexGuard<'a, T> {
    mutex: &'a Mutex<T>,
    stays_in_its_thread: PhantomData<*const ()>,
}

impl<T> Deref for MutexGuard<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        // SAFETY: this guard holds the mutex, except in a wait, which borrows the guard mutably.
        unsafe { &*self.mutex.value.get() }
    }
}

impl<T> DerefMut for MutexGuard<'_, T> {
    fn deref_mut(&mut self) -> &mut T {
        // SAFETY: as in `deref`.
        unsafe { &mut *self.mutex.value.get() }
    }
}

impl<T: Debug> Debug for MutexGuard<'_, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        T::fmt(self, f)
    }
}

impl<T> Drop for MutexGuard<'_, T> {
    fn drop(&mut self) {
        self.mutex.word.unlock();
        story::step(format!("unlocks {}", self.mutex.name), None);
    }
}

/// Lets threads sleep until another thread has changed the value of a [`Mutex`].
pub struct Condvar {
    word: Word,
    name: &'static str,
}

impl Condvar {
    /// Creates a condition variable.
    #[track_caller]
    pub fn new() -> Self {
        Self { word: Word::new(0), name: name_or("condvar") }
    }

    /// Unlocks the mutex and falls asleep in one step, and locks it again before returning. It may
    /// return without a notification.
    #[track_caller]
    pub fn wait<T>(&self, guard: &mut MutexGuard<'_, T>) {
        self.sleep(guard.mutex, None);
    }

    /// Waits for as long as `condition` returns `true`.
    #[track_caller]
    pub fn wait_while<T>(
        &self,
        guard: &mut MutexGuard<'_, T>,
        mut condition: impl FnMut(&mut T) -> bool,
    ) {
        while condition(guard) {
            self.wait(guard);
        }
    }

    /// Like [`wait`](Self::wait), but the sleep also ends at the deadline.
    #[track_caller]
    pub fn wait_until<T>(&self, guard: &mut MutexGuard<'_, T>, deadline: Deadline) -> Waited {
        Waited(self.sleep(guard.mutex, Some(deadline)))
    }

    /// Wakes one of the threads that wait, if there is one.
    #[track_caller]
    pub fn notify_one(&self) {
        model::interruption();
        self.word.wake(&format!("{}.notify_one()", self.name), 1, Location::caller());
    }

    /// Wakes all threads that wait.
    #[track_caller]
    pub fn notify_all(&self) {
        model::interruption();
        self.word.wake(&format!("{}.notify_all()", self.name), usize::MAX, Location::caller());
    }

    #[track_caller]
    fn sleep<T>(&self, mutex: &Mutex<T>, deadline: Option<Deadline>) -> bool {
        model::interruption();
        mutex.word.unlock();
        let has_deadline = deadline.is_some_and(|deadline| deadline.can_pass);
        let call = format!("{}.wait() unlocks {} and", self.name, mutex.name);
        let timed_out = self.word.sleep(&call, has_deadline, Location::caller());
        let verb = if timed_out { "has timed out, and locks" } else { "is awake, and locks" };
        mutex.acquire(verb, Location::caller());
        timed_out
    }
}

impl Default for Condvar {
    #[track_caller]
    fn default() -> Self {
        Self::new()
    }
}

impl Debug for Condvar {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Condvar")
    }
}

/// A number of permits. Its waiters are served in no order, and a newcomer may pass them.
pub struct Semaphore {
    word: Word,
    name: &'static str,
}

impl Semaphore {
    /// Creates a semaphore with this many free permits.
    #[track_caller]
    pub fn new(permits: usize) -> Self {
        let word = Word::new(permits as u64);
        // The semaphores of an array have no names, and a verdict has to tell them apart.
        let name = story::name_at(Location::caller());
        Self { name: name.unwrap_or_else(|| format!("semaphore{}", word.id).leak()), word }
    }

    /// Waits until a permit is free, and takes it.
    #[track_caller]
    pub fn acquire(&self) {
        self.word.acquire(self.name, Location::caller());
    }

    /// Adds a permit. The caller need not have acquired one.
    #[track_caller]
    pub fn release(&self) {
        self.word.release(self.name, Location::caller());
    }
}

impl Debug for Semaphore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Semaphore")
    }
}

/// A moment at which a waiter gives up. The judge decides when it passes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Deadline {
    can_pass: bool,
}

impl Deadline {
    /// A deadline that never passes.
    pub const NEVER: Self = Self { can_pass: false };
    pub(crate) const SOON: Self = Self { can_pass: true };

    /// Returns whether the deadline has passed.
    pub fn has_passed(self) -> bool {
        self.can_pass && {
            model::interruption();
            model::has_expired()
        }
    }
}

/// How a `wait_until` ended.
#[derive(Clone, Copy, Debug)]
pub struct Waited(pub(crate) bool);

impl Waited {
    /// Returns whether the deadline ended the sleep.
    pub fn timed_out(self) -> bool {
        self.0
    }
}

/// Lockset's trait of that name, with the judge's [`Deadline`].
#[allow(clippy::missing_errors_doc, reason = "the reader chooses the errors")]
pub trait Lock {
    /// Holds the lock until it is dropped.
    type Guard<'a>
    where
        Self: 'a;
    /// Why the lock cannot be used.
    type Error: std::error::Error + Send + Sync + 'static;

    /// Waits until the lock is free, and takes it.
    fn lock(&self) -> Result<Self::Guard<'_>, Self::Error>;

    /// Takes the lock if it is free.
    fn try_lock(&self) -> Result<Self::Guard<'_>, TryError<Self::Error>>;

    /// Like [`lock`](Self::lock), but gives up at the deadline.
    fn lock_until(&self, deadline: Deadline) -> Result<Self::Guard<'_>, TryError<Self::Error>>;

    /// Returns the guard's fence, or `None` if the lock cannot be lost.
    fn fence<'a>(guard: &Self::Guard<'a>) -> Option<Fence>
    where
        Self: 'a;

    /// Like dropping the guard, but fails if the lock was lost.
    fn release<'a>(guard: Self::Guard<'a>) -> Result<(), Self::Error>
    where
        Self: 'a;
}

#[track_caller]
fn name_or(default: &'static str) -> &'static str {
    story::name_at(Location::caller()).unwrap_or(default)
}

#[track_caller]
fn refuse(subject: &str, order: Ordering, refused: Ordering) {
    if order == refused || (order == AcqRel && refused != Relaxed) {
        fail(format!("{subject} cannot be `{order:?}`, as in line {}.", Location::caller().line()));
    }
}
