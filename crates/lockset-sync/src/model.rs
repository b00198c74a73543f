//! Atomics, a clock and sleeping threads for *models*: tests that run under a model checker, loom
//! or shuttle.
//!
//! If a wake-up is lost, or a thread spins forever, the checker finds a deadlock.
//!
//! A checker runs one thread at a time, and switches threads only at the start of its own
//! operations, such as those of its atomics. So all code between two such operations is one step.
//! That is how this module imitates the kernel, which compares a word and puts the thread to sleep
//! in one step.
//!
//! For the same reason, the lists of sleepers can be plain data in a mutex of std. Do not call an
//! operation of the checker while such a list is locked: the checker might run another thread,
//! which would wait for the mutex forever. Each step that uses a list begins with a
//! read-modify-write of an atomic, which tells loom that the order of these steps matters.

#![allow(missing_docs, reason = "`system.rs` documents the items of the same names")]

#[cfg(lockset_loom)]
#[path = "model/atomic.rs"]
mod atomic;
#[cfg(lockset_loom)]
#[path = "model/freeable.rs"]
mod freeable;
#[cfg(all(lockset_loom, target_os = "linux", target_env = "gnu", target_pointer_width = "64"))]
#[path = "model/stacks.rs"]
mod stacks;
#[path = "model/windows.rs"]
mod windows;

use core::cell::Cell;
use core::fmt;
use core::sync::atomic::Ordering;
use std::collections::VecDeque;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Instant;

use super::checker::sync::atomic::{AtomicBool, AtomicPtr};
use super::{Waited, checker};

#[cfg(lockset_loom)]
pub use atomic::{AtomicU32, AtomicUsize};
pub use checker::sync::atomic::fence;
#[cfg(not(lockset_loom))]
pub use checker::sync::atomic::{AtomicU32, AtomicUsize};
pub use checker::thread::{Thread, current, yield_now};
#[cfg(lockset_loom)]
pub use freeable::Freeable;
pub use windows::imitate_windows;

/// Explores a model with at most this number of preemptions, or without a limit if `preemptions` is
/// `None`. The model has to use each lock once before it shares that lock: see `model/atomic.rs`.
///
/// At first, waiters do not spin, as on a single processor. If one of them would have spun on
/// several processors, the model is explored again with spinning. That multiplies the
/// interleavings, so the limit is then lower by one, or is three instead of `None`.
///
/// `cargo xtask prove --deep` sets the environment variable `LOCKSET_DEEPER`, whose value is added
/// to each limit. A limit of 0 stays: such a model relies on the order in which its threads run.
#[cfg(lockset_loom)]
pub fn explore(preemptions: Option<usize>, model: impl Fn() + Sync + Send + 'static) {
    let deeper = std::env::var("LOCKSET_DEEPER").ok().and_then(|more| more.parse().ok());
    let model = Arc::new(model);
    let check = |preemptions: Option<usize>| {
        let mut builder = loom::model::Builder::new();
        let deepen = |bound| if bound == 0 { 0 } else { bound + deeper.unwrap_or(0) };
        builder.preemption_bound = preemptions.map(deepen);
        let model = Arc::clone(&model);
        builder.check(move || model());
    };
    atomic::CHECKS_ORDERINGS.set(true);
    IS_WINDOWS.set(false);
    MAY_SPIN.set(false);
    WANTS_TO_SPIN.set(false);
    check(preemptions);
    MAY_SPIN.set(true);
    if WANTS_TO_SPIN.get() {
        check(Some(preemptions.map_or(3, |bound| bound.saturating_sub(1))));
    }
}

// A checker runs all threads of a model on one real thread, so they share these values.
thread_local! {
    /// A user's model runs without spinning, which would only multiply its interleavings.
    static MAY_SPIN: Cell<bool> = const { Cell::new(false) };
    /// Whether threads sleep and wake as in `model/windows.rs`, and not as on Linux.
    static IS_WINDOWS: Cell<bool> = const { Cell::new(false) };
    /// Whether a waiter has called [`may_spin`].
    static WANTS_TO_SPIN: Cell<bool> = const { Cell::new(false) };
}

/// Runs a model on `schedules` random schedules, and on the same number of schedules from PCT. PCT
/// is an algorithm that preempts threads only at a few random points. If the environment variable
/// `LOCKSET_SCHEDULE` is set, runs only the schedule that it contains. Waiters spin in half of the
/// schedules. A quarter of them [imitate Windows](imitate_windows).
#[cfg(all(lockset_shuttle, not(lockset_loom)))]
pub fn explore(schedules: usize, model: impl Fn() + Copy + Send + Sync + 'static) {
    use shuttle::rand::{Rng, thread_rng};
    use shuttle::scheduler::{PctScheduler, RandomScheduler, ReplayScheduler, Scheduler};

    /// How often PCT preempts a thread in a schedule. Known bugs in locks appear with two or three
    /// preemptions.
    const PREEMPTIONS: usize = 3;
    /// The stack size of each thread in a model, in bytes. It has room for a whole table of locks,
    /// which some models create on the stack.
    const STACK: usize = 256 * 1024;

    fn run(scheduler: impl Scheduler + 'static, model: impl Fn() + Send + Sync + 'static) {
        let mut config = shuttle::Config::new();
        config.stack_size = STACK;
        // Silences the warning that shuttle treats every ordering as the strongest.
        config.silence_warnings = true;
        shuttle::Runner::new(scheduler, config).run(move || {
            // The schedule records these choices, so a replay makes the same ones.
            MAY_SPIN.set(thread_rng().gen_bool(0.5));
            IS_WINDOWS.set(thread_rng().gen_bool(0.25));
            model();
        });
    }

    if let Ok(schedule) = std::env::var("LOCKSET_SCHEDULE") {
        return run(ReplayScheduler::new_from_encoded(&schedule), model);
    }
    run(RandomScheduler::new(schedules), model);
    // The depth of PCT is one more than the number of its preemptions.
    run(PctScheduler::new(PREEMPTIONS + 1, schedules), model);
}

/// Makes all deadlines of this model pass, including those that are set later.
///
/// The checkers have no clock. A thread of the model can call this at any moment, as real deadlines
/// can pass at any moment.
pub fn expire_deadlines() {
    let mut state = clock().state.lock().unwrap();
    state.has_expired = true;
    let sleepers = core::mem::take(&mut state.sleepers);
    drop(state);
    sleepers.iter().for_each(|sleeper| _ = sleeper.end(Waited::TimedOut));
}

/// Returns whether [`expire_deadlines`] was called.
pub fn has_passed(_deadline: Instant) -> bool {
    clock().has_expired()
}

/// Does nothing. If this function yielded to other threads, the checker would miss schedules in
/// which this thread falls asleep before anything has changed.
pub fn spin_hint() {}

/// Returns 1 at most, since time does not pass in a model.
pub fn turns(_nanoseconds: u32) -> u32 {
    may_spin().into()
}

pub fn may_spin() -> bool {
    WANTS_TO_SPIN.set(true);
    MAY_SPIN.get()
}

/// Sleeps until this thread is unparked or deadlines expire; may also return spuriously.
pub fn park(deadline: Option<Instant>) {
    let has_expired = || !clock().admit(&Arc::new(Sleeper::new()));
    if deadline.is_none() || !has_expired() {
        checker::thread::park();
    }
}

/// The operations of all atomics here. Each change is reported to the threads that spin on the
/// atomic. These threads compare values as `usize`, and `$number` converts a value to that type.
macro_rules! operations {
    ($value:ty, $number:expr) => {
        pub fn load(&self, order: Ordering) -> $value {
            self.atomic().load(order)
        }

        /// Stores a value by an exchange: see the crate's documentation on stores.
        pub fn store(&self, value: $value, order: Ordering) {
            self.swap(value, order);
        }

        pub fn swap(&self, value: $value, order: Ordering) -> $value {
            let old = self.atomic().swap(value, order);
            self.watched.changed_to($number(value));
            old
        }

        pub fn compare_exchange(
            &self,
            current: $value,
            new: $value,
            success: Ordering,
            failure: Ordering,
        ) -> Result<$value, $value> {
            let old = self.atomic().compare_exchange(current, new, success, failure)?;
            self.watched.changed_to($number(new));
            Ok(old)
        }

        /// Waits until the value is not `seen`: see the crate's documentation on spinning.
        pub fn pause(&self, seen: $value, _turns: u32) {
            // Relaxed: this operation only has to read the newest value, which any exchange does.
            let newest =
                self.atomic().compare_exchange(seen, seen, Ordering::Relaxed, Ordering::Relaxed);
            if newest.is_ok() {
                self.watched.sleep_while($number(seen));
            }
        }
    };
}

/// A word on which threads can sleep while it has a certain value.
pub struct Word {
    initial: u32,
    create: fn(u32) -> AtomicU32,
    watched: Watched<Arc<Futex>>,
}

impl Word {
    pub const fn new(value: u32) -> Self {
        Self { initial: value, create: AtomicU32::new, watched: Watched::new() }
    }

    pub const fn for_waiting(value: u32) -> Self {
        #[cfg(lockset_loom)]
        let create = AtomicU32::hidden_from_users;
        #[cfg(not(lockset_loom))]
        let create = AtomicU32::new;
        Self { initial: value, create, watched: Watched::new() }
    }

    fn futex(&self) -> &Arc<Futex> {
        let create = || Futex { atomic: (self.create)(self.initial), sleepers: Sleepers::new() };
        self.watched.atomic.get_or_init(|| Arc::new(create()))
    }

    fn atomic(&self) -> &AtomicU32 {
        #[cfg(lockset_loom)]
        freeable::record_access(self);
        &self.futex().atomic
    }

    operations!(u32, |value: u32| value as usize);

    /// Unlike on a real machine, this never fails spuriously.
    pub fn compare_exchange_weak(
        &self,
        current: u32,
        new: u32,
        success: Ordering,
        failure: Ordering,
    ) -> Result<u32, u32> {
        self.compare_exchange(current, new, success, failure)
    }

    pub fn try_update(
        &self,
        success: Ordering,
        failure: Ordering,
        mut step: impl FnMut(u32) -> Option<u32>,
    ) -> Result<u32, u32> {
        let mut value = self.load(failure);
        loop {
            match self.compare_exchange(value, step(value).ok_or(value)?, success, failure) {
                Ok(old) => return Ok(old),
                Err(newer) => value = newer,
            }
        }
    }

    pub fn fetch_add(&self, value: u32, order: Ordering) -> u32 {
        let old = self.atomic().fetch_add(value, order);
        self.watched.changed_to(old.wrapping_add(value) as usize);
        old
    }

    pub fn fetch_sub(&self, value: u32, order: Ordering) -> u32 {
        self.fetch_add(value.wrapping_neg(), order)
    }

    pub fn fetch_or(&self, value: u32, order: Ordering) -> u32 {
        let old = self.atomic().fetch_or(value, order);
        self.watched.changed_to((old | value) as usize);
        old
    }

    pub fn fetch_and(&self, value: u32, order: Ordering) -> u32 {
        let old = self.atomic().fetch_and(value, order);
        self.watched.changed_to((old & value) as usize);
        old
    }

    pub fn wait(&self, expected: u32, deadline: Option<Instant>) -> Waited {
        let mask = if deadline.is_some() { u32::MAX } else { !TIMED };
        Arc::clone(self.futex()).sleep(mask, expected, deadline).unwrap_or(Waited::Woken)
    }

    /// Sleeps until woken, since time does not pass in a model.
    pub fn doze(&self, expected: u32) {
        self.wait(expected, None);
    }

    pub fn address(&self) -> Address {
        Address(Arc::clone(self.futex()))
    }

    pub fn wake(&self, count: u32) {
        self.address().wake(count);
    }

    pub fn try_wake_one(&self) -> bool {
        !IS_WINDOWS.get() && self.wake_among(u32::MAX, 1)
    }

    pub fn wait_among(&self, mask: u32, expected: u32, deadline: Option<Instant>) -> bool {
        self.futex().sleep(mask, expected, deadline) == Some(Waited::Woken)
    }

    pub fn wake_among(&self, mask: u32, count: u32) -> bool {
        self.futex().wake(mask, count)
    }
}

/// The address of a [`Word`]. Like the kernel's queue, the [`Futex`] outlives the word.
#[derive(Debug)]
pub struct Address(Arc<Futex>);

impl Address {
    pub fn wake(&self, count: u32) {
        self.0.wake(u32::MAX, count);
    }

    pub fn move_sleepers(&self, other: &Self) -> bool {
        if IS_WINDOWS.get() {
            return false;
        }
        // Relaxed, both: they only tell the checker that the order of the steps on each list
        // matters.
        self.0.atomic.fetch_or(0, Ordering::Relaxed);
        let moved = core::mem::take(&mut *self.0.sleepers.queue.lock().unwrap());
        other.0.atomic.fetch_or(0, Ordering::Relaxed);
        other.0.sleepers.queue.lock().unwrap().extend(moved);
        true
    }

    pub fn wake_timed_sleepers(&self) {
        self.0.wake(TIMED, u32::MAX);
    }

    pub fn wake_moved_sleepers(&self) {
        self.wake(u32::MAX);
    }
}

/// The bit that the mask of a plain wait has only if the wait has a deadline.
const TIMED: u32 = 1 << 31;

/// A word as the kernel sees it: its value, and the threads that sleep on it.
#[derive(Debug)]
struct Futex {
    atomic: AtomicU32,
    sleepers: Sleepers,
}

impl Futex {
    /// Sleeps if the word is `expected`, until this thread is woken or the deadline passes. A
    /// wake-up reaches this thread only if the wake-up's mask has a bit in common with `mask`.
    /// Returns how the sleep ended, or `None` if the word had another value.
    fn sleep(&self, mask: u32, expected: u32, deadline: Option<Instant>) -> Option<Waited> {
        let timed = deadline.map(|_| clock());
        // Relaxed: the real kernel does not promise an order here, either. An exchange reads the
        // newest value.
        let order = Ordering::Relaxed;
        let is_expected = self.atomic.compare_exchange(expected, expected, order, order).is_ok();
        if IS_WINDOWS.get() {
            return Some(windows::sleep(self, is_expected, timed));
        }
        is_expected.then(|| self.sleepers.sleep(mask, timed))
    }

    fn wake(&self, mask: u32, count: u32) -> bool {
        if self.sleepers.any_timed() {
            clock();
        }
        // Relaxed: this only tells the checker that the order of waking and falling asleep matters.
        self.atomic.fetch_or(0, Ordering::Relaxed);
        if IS_WINDOWS.get() {
            windows::wake(self, count);
            return false;
        }
        self.sleepers.wake(mask, count) > 0
    }
}

/// Prints the value, as on the real machine. Printing counts as a use for [`explore`].
impl fmt::Debug for Word {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Relaxed: as when std's atomics are printed.
        f.debug_tuple("Word").field(&self.load(Ordering::Relaxed)).finish()
    }
}

/// A pointer shared by threads, null at first.
pub struct Pointer<T> {
    watched: Watched<AtomicPtr<T>>,
}

impl<T> Pointer<T> {
    pub const fn null() -> Self {
        Self { watched: Watched::new() }
    }

    fn atomic(&self) -> &AtomicPtr<T> {
        self.watched.atomic.get_or_init(|| AtomicPtr::new(core::ptr::null_mut()))
    }

    operations!(*mut T, |value: *mut T| value.addr());
}

/// Like that of [`Word`].
impl<T> fmt::Debug for Pointer<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Relaxed: as when std's atomics are printed.
        f.debug_tuple("Pointer").field(&self.load(Ordering::Relaxed)).finish()
    }
}

#[derive(Debug)]
pub struct Parker {
    unparked: Word,
}

impl Parker {
    pub fn new() -> Self {
        let parker = Self { unparked: Word::new(0) };
        parker.unparked.atomic();
        parker
    }

    pub fn park(&self, deadline: Option<Instant>) -> Waited {
        // Acquire, with the Release below, as std's parking guarantees.
        while self.unparked.load(Ordering::Acquire) == 0 {
            if self.unparked.wait(0, deadline) == Waited::TimedOut {
                return Waited::TimedOut;
            }
        }
        Waited::Woken
    }

    pub fn unpark(&self) {
        // Release, with the Acquire above.
        self.unparked.store(1, Ordering::Release);
        self.unparked.wake(1);
    }
}

/// An atomic that is created at its first use, and the threads that wait for it to change.
#[derive(Debug)]
struct Watched<A> {
    atomic: OnceLock<A>,
    /// Each spinning thread, with the value that it has read.
    spinning: Mutex<Vec<(usize, Arc<Sleeper>)>>,
}

impl<A> Watched<A> {
    const fn new() -> Self {
        Self { atomic: OnceLock::new(), spinning: Mutex::new(Vec::new()) }
    }

    /// Wakes each spinning thread whose last read value differs from the new value, `now`. This
    /// method is called in the same step as the change.
    fn changed_to(&self, now: usize) {
        let mut spinning = self.spinning.lock().unwrap();
        let ended: Vec<_> = spinning.extract_if(.., |(seen, _)| *seen != now).collect();
        drop(spinning);
        ended.iter().for_each(|(_, sleeper)| _ = sleeper.end(Waited::Woken));
    }

    /// Sleeps until the value is not `seen`. This method is called in the same step as the
    /// operation that read `seen`, so the value cannot change in between.
    fn sleep_while(&self, seen: usize) {
        let me = Arc::new(Sleeper::new());
        self.spinning.lock().unwrap().push((seen, Arc::clone(&me)));
        me.sleep();
    }
}

/// One sleep of one thread. Either a wake-up or a deadline ends it, never both.
#[derive(Debug)]
struct Sleeper {
    thread: Thread,
    ended: OnceLock<Waited>,
}

impl Sleeper {
    fn new() -> Self {
        Self { thread: current(), ended: OnceLock::new() }
    }

    fn sleep(&self) -> Waited {
        loop {
            match self.ended.get() {
                Some(how) => return *how,
                None => checker::thread::park(),
            }
        }
    }

    /// Ends the sleep; returns `false` if it had ended already.
    fn end(&self, how: Waited) -> bool {
        let is_first = self.ended.set(how).is_ok();
        if is_first {
            self.thread.unpark();
        }
        is_first
    }
}

/// The threads that sleep on one word, in order of arrival.
#[derive(Debug)]
struct Sleepers {
    queue: Mutex<VecDeque<Entry>>,
}

#[derive(Debug)]
struct Entry {
    sleeper: Arc<Sleeper>,
    mask: u32,
    is_timed: bool,
}

impl Sleepers {
    const fn new() -> Self {
        Self { queue: Mutex::new(VecDeque::new()) }
    }

    /// Sleeps until woken, or until the deadlines of `clock` expire.
    fn sleep(&self, mask: u32, clock: Option<&Clock>) -> Waited {
        let sleeper = Arc::new(Sleeper::new());
        if clock.is_some_and(|clock| !clock.admit(&sleeper)) {
            return Waited::TimedOut;
        }
        let entry = Entry { sleeper: Arc::clone(&sleeper), mask, is_timed: clock.is_some() };
        self.queue.lock().unwrap().push_back(entry);
        sleeper.sleep()
    }

    fn any_timed(&self) -> bool {
        self.queue.lock().unwrap().iter().any(|entry| entry.is_timed)
    }

    /// Wakes the first `count` sleepers whose mask has a bit in common with `mask`. Returns how
    /// many it woke.
    fn wake(&self, mask: u32, count: u32) -> u32 {
        let next = || {
            let mut queue = self.queue.lock().unwrap();
            let first = queue.iter().position(|entry| entry.mask & mask != 0)?;
            queue.remove(first)
        };
        let mut left = count;
        while left > 0 {
            let Some(entry) = next() else { break };
            // A sleeper whose deadline has passed is skipped, and uses up no wake-up.
            left -= u32::from(entry.sleeper.end(Waited::Woken));
        }
        count - left
    }
}

checker::lazy_static! {
    static ref CLOCK: Clock = Clock {
        looked_at: AtomicBool::new(false),
        state: Mutex::new(Deadlines { has_expired: false, sleepers: Vec::new() }),
    };
}

/// The time in a model, in which deadlines pass when [`expire_deadlines`] is called.
struct Clock {
    /// Four kinds of step update this flag: expiring the deadlines, checking a deadline, falling
    /// asleep until a deadline, and waking a thread that sleeps until a deadline. The updates tell
    /// the checker that the order of these steps matters.
    looked_at: AtomicBool,
    state: Mutex<Deadlines>,
}

struct Deadlines {
    has_expired: bool,
    /// The threads that sleep until a deadline.
    sleepers: Vec<Arc<Sleeper>>,
}

/// Returns the clock. Each call is a step of its own, which the checker can place before or after
/// the steps of other threads.
fn clock() -> &'static Clock {
    // Relaxed: the flag carries no data, not even the time.
    CLOCK.looked_at.fetch_or(true, Ordering::Relaxed);
    &CLOCK
}

impl Clock {
    fn has_expired(&self) -> bool {
        self.state.lock().unwrap().has_expired
    }

    /// Registers a sleeper; returns `false` if the deadlines have expired already.
    fn admit(&self, sleeper: &Arc<Sleeper>) -> bool {
        let mut state = self.state.lock().unwrap();
        if !state.has_expired {
            state.sleepers.push(Arc::clone(sleeper));
        }
        !state.has_expired
    }
}
