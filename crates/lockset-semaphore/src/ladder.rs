//! The ladder: six semaphores, each of which repairs a flaw of the one before it.
//!
//! These six *stages* implement the same trait, [`RawSemaphore`], and are used in the same way:
//!
//! ```
//! use lockset::semaphore::ladder::{CountFutex, RawSemaphore};
//!
//! let gateway = CountFutex::new(3);
//! let two = gateway.acquire(2);
//! assert!(gateway.try_acquire(2).is_none());
//! drop(two);
//! assert_eq!(gateway.available(), 3);
//! ```
//!
//! | | stage | idea | remaining flaw |
//! |---|---|---|---|
//! | 1 | [`mutex_condvar`] | a mutex protects the number of free permits | each acquire and release locks the mutex, and each release calls the kernel |
//! | 2 | [`count_futex`] | the number of free permits is an atomic | every release calls the kernel |
//! | 3 | [`waiters_flag`] | the atomic also says whether a thread waits | large requests starve |
//! | 4 | [`fifo_queue`] | waiters are granted permits in order | waiters cannot give up |
//! | 5 | [`giving_up`] | a waiter may leave the queue | only threads can wait, not tasks |
//! | 6 | [`wakers`] | the queue holds wakers | each acquire and release locks a mutex, and each wait allocates |
//!
//! Inside [`Polled`], which adds timed waits, each stage is a [`Permits`](lockset_api::Permits) and a
//! [`Lock`](lockset_api::Lock).
//!
//! Some modules mention *mutants*. These are patches in the crate's folder `mutants/`, each of
//! which plants a typical mistake. A *model*, which is a test that a model checker runs, must find
//! the mistake.
//!
//! # Costs
//!
//! In the table below, each row is a stage. The first two columns of figures show the cost of one
//! acquire and its release, if no other thread uses the semaphore. For the third column, ten
//! threads wait for permits, and are served one by one. That column counts how often the
//! threads go to sleep in total. The last column says how many small requests may overtake a large
//! request.
//!
//! | stage | read-modify-writes | system calls | sleeps of ten threads | requests that may overtake |
//! |---|---|---|---|---|
//! | 1 | 5 | 1 | 55 | any number |
//! | 2 | 2 | 1 | 55 | any number |
//! | 3 | 2 | 0 | 55 | any number |
//! | 4, 5, 6 | 4 | 0 | 10 | none |
//! | [`Semaphore`](crate::Semaphore) | 2 | 0 | 10 | none |
//!
//! The number of read-modify-writes follows from the source code, and each stage's module explains
//! it. `examples/semaphore_ladder.rs`, which also runs as a test, prints and checks the other
//! columns for the six stages.
//!
//! # The result
//!
//! From stage 1 to stage 3, the semaphores get faster but stay unfair. Stages 4 to 6 are fair, but
//! slower than stage 3. [`Semaphore`](crate::Semaphore) is fair and fast. It keeps the permits and
//! stage 3's flag in one word, so it locks the queue only while some request is waiting. A waiter's
//! place in the queue is in its future or on its thread's stack, so waiting does not allocate.
//! Unlike the stages, this semaphore can be closed and resized.
//!
//! The macro [`for_each_stage!`](crate::for_each_stage) lists the stages. Through it, every stage
//! runs the same models (`tests/loom/ladder.rs`, `tests/shuttle/ladder.rs`), the same tests and the
//! same example.

pub mod count_futex;
pub mod fifo_queue;
pub mod giving_up;
pub mod mutex_condvar;
mod polled;
pub mod waiters_flag;
pub mod wakers;

use core::fmt::Debug;

use lockset_api::Deadline;

pub use count_futex::CountFutex;
pub use fifo_queue::FifoQueue;
pub use giving_up::GivingUp;
pub use kernel::Calls;
pub use mutex_condvar::MutexCondvar;
pub use polled::Polled;
pub use waiters_flag::WaitersFlag;
pub use wakers::Wakers;

/// A semaphore of the ladder. All stages implement it.
///
/// No stage knows how many permits exist in total. So if a request asks for more permits than
/// exist, it waits until [`release`](Self::release) has added enough. There may be at most 2³¹ - 1
/// permits.
///
/// ```
/// use lockset::semaphore::ladder::{CountFutex, RawSemaphore};
///
/// fn at_most_two<S: RawSemaphore>() {
///     let semaphore = S::new(1);
///     let one = semaphore.acquire(1);
///     assert!(semaphore.try_acquire(1).is_none());
///     semaphore.release(1);
///     assert!(semaphore.try_acquire(1).is_some());
///     drop(one);
///     assert_eq!(semaphore.available(), 2);
/// }
/// at_most_two::<CountFutex>();
/// ```
pub trait RawSemaphore: Debug + Send + Sync + Sized {
    /// Creates a semaphore with `permits` free permits.
    #[must_use]
    fn new(permits: u32) -> Self;

    /// Blocks this thread until it has `n` permits. Dropping the result releases them.
    fn acquire(&self, n: u32) -> Held<'_, Self>;

    /// Takes `n` permits if the stage grants them at once; returns `None` otherwise.
    fn try_acquire(&self, n: u32) -> Option<Held<'_, Self>>;

    /// Adds `n` free permits. They may come from a dropped [`Held`], or be new permits.
    fn release(&self, n: u32);

    /// Returns the number of free permits.
    fn available(&self) -> u32;
}

/// A semaphore with a queue: stage 4 and later. It serves requests in the order of arrival.
///
/// ```
/// use lockset::semaphore::ladder::{FifoQueue, QueuedSemaphore, RawSemaphore};
///
/// let semaphore = FifoQueue::new(1);
/// std::thread::scope(|scope| {
///     scope.spawn(|| drop(semaphore.acquire(2)));
///     while semaphore.waiting() == 0 {
///         std::thread::yield_now();
///     }
///     assert!(semaphore.try_acquire(1).is_none(), "another request came first");
///     semaphore.release(1);
/// });
/// ```
pub trait QueuedSemaphore: RawSemaphore {
    /// Returns how many threads and tasks wait.
    fn waiting(&self) -> usize;
}

/// A semaphore whose waiters may give up: stage 5 and later.
pub trait TimedSemaphore: QueuedSemaphore {
    /// Blocks this thread until it has `n` permits, or returns `None` when `deadline` has passed.
    ///
    /// ```
    /// use lockset::semaphore::ladder::{GivingUp, QueuedSemaphore, RawSemaphore, TimedSemaphore};
    /// use lockset::Deadline;
    /// use std::time::Duration;
    ///
    /// let semaphore = GivingUp::new(1);
    /// let soon = Deadline::after(Duration::from_millis(1));
    /// assert!(semaphore.acquire_until(2, soon).is_none());
    /// assert_eq!(semaphore.waiting(), 0);
    /// assert_eq!(semaphore.available(), 1);
    /// ```
    fn acquire_until(&self, n: u32, deadline: Deadline) -> Option<Held<'_, Self>>;
}

/// A semaphore that both threads and tasks can wait for: stage 6.
pub trait AsyncSemaphore: TimedSemaphore {
    /// The future of a task's request.
    ///
    /// Cancel-safe: if the future is dropped, the request leaves the queue, and permits that were
    /// already granted to it are released.
    type Acquire<'a>: Future<Output = Held<'a, Self>> + Send
    where
        Self: 'a;

    /// Waits for `n` permits. Nothing happens before the future is first polled.
    ///
    /// ```
    /// use lockset::semaphore::ladder::{AsyncSemaphore, RawSemaphore, Wakers};
    ///
    /// let semaphore = Wakers::new(2);
    /// let held = lockset::block_on(semaphore.acquire_async(2));
    /// assert_eq!(held.count(), 2);
    /// assert_eq!(semaphore.available(), 0);
    /// ```
    fn acquire_async(&self, n: u32) -> Self::Acquire<'_>;
}

/// Permits of a stage of the ladder, released when dropped.
///
/// ```
/// use lockset::semaphore::ladder::{MutexCondvar, RawSemaphore};
///
/// let semaphore = MutexCondvar::new(2);
/// let held = semaphore.acquire(2);
/// assert_eq!(held.count(), 2);
/// assert_eq!(semaphore.available(), 0);
/// // Permits that are forgotten are never released.
/// std::mem::forget(held);
/// assert!(semaphore.try_acquire(1).is_none());
/// ```
#[derive(Debug)]
#[must_use = "dropped permits are released at once"]
pub struct Held<'a, S: RawSemaphore> {
    semaphore: &'a S,
    count: u32,
}

impl<'a, S: RawSemaphore> Held<'a, S> {
    /// Wraps `count` permits that were taken from `semaphore`. Only semaphores should call this.
    pub const fn new(semaphore: &'a S, count: u32) -> Self {
        Self { semaphore, count }
    }

    /// Returns the number of permits.
    #[must_use]
    pub const fn count(&self) -> u32 {
        self.count
    }
}

impl<S: RawSemaphore> Drop for Held<'_, S> {
    fn drop(&mut self) {
        self.semaphore.release(self.count);
    }
}

/// Calls a macro with a list of the ladder's stages, in order. The list has the form
/// `name: Type, ...`.
///
/// ```
/// use lockset::semaphore::ladder;
///
/// macro_rules! print_sizes {
///     ($($name:ident: $Stage:ident),*) => {
///         $(println!("{}: {}", stringify!($name), size_of::<ladder::$Stage>());)*
///     };
/// }
/// lockset::semaphore::for_each_stage!(print_sizes);
/// ```
#[macro_export]
macro_rules! for_each_stage {
    ($macro:ident) => {
        $macro! {
            mutex_condvar: MutexCondvar,
            count_futex: CountFutex,
            waiters_flag: WaitersFlag,
            fifo_queue: FifoQueue,
            giving_up: GivingUp,
            wakers: Wakers
        }
    };
}

/// Makes the system calls of the stages, and counts them.
///
/// Also counts calls without an effect, such as a request to sleep on a word that has just changed.
mod kernel {
    use core::sync::atomic::AtomicU64;
    use core::sync::atomic::Ordering::Relaxed;
    use std::sync::{Arc, PoisonError};
    use std::time::Instant;

    use crate::sync::{Condvar, Parker, PlainGuard, Waited, Word32};

    /// Counts the system calls that one thread made for semaphores of the ladder.
    ///
    /// ```
    /// use lockset::semaphore::ladder::{Calls, CountFutex, RawSemaphore};
    ///
    /// let calls = Calls::of_this_thread();
    /// drop(CountFutex::new(1).acquire(1));
    /// // No thread waited, but the release called the kernel anyway.
    /// assert_eq!(calls.sleeps(), 0);
    /// assert_eq!(calls.wakes(), 1);
    /// ```
    #[derive(Clone, Debug)]
    pub struct Calls(Arc<Counts>);

    #[derive(Debug, Default)]
    struct Counts {
        sleeps: AtomicU64,
        wakes: AtomicU64,
    }

    std::thread_local! {
        static CALLS: Calls = Calls(Arc::default());
    }

    impl Calls {
        /// Returns the counts of the calling thread. The counts continue to rise with that thread's
        /// later calls, and any thread may read them.
        #[must_use]
        pub fn of_this_thread() -> Self {
            CALLS.with(Clone::clone)
        }

        /// Returns how often the thread went to sleep, or was about to sleep.
        #[must_use]
        pub fn sleeps(&self) -> u64 {
            // Relaxed, here and below: the counts do not order any other memory access.
            self.0.sleeps.load(Relaxed)
        }

        /// Returns how often the thread asked the kernel to wake other threads, whether or not any
        /// were asleep.
        #[must_use]
        pub fn wakes(&self) -> u64 {
            // Relaxed: as above.
            self.0.wakes.load(Relaxed)
        }
    }

    fn count(which: fn(&Counts) -> &AtomicU64) {
        // Relaxed: as above. A thread that is ending has no thread-locals any more, and is not
        // counted.
        let _ = CALLS.try_with(|calls| which(&calls.0).fetch_add(1, Relaxed));
    }

    fn count_sleep() {
        count(|counts| &counts.sleeps);
    }

    fn count_wake() {
        count(|counts| &counts.wakes);
    }

    /// Sleeps until woken, if the word still has the value `seen`. May also return spuriously.
    pub(super) fn sleep(word: &Word32, seen: u32) {
        count_sleep();
        word.wait(seen, None);
    }

    pub(super) fn wake(word: &Word32, count: u32) {
        count_wake();
        word.wake(count);
    }

    pub(super) fn wait<'a, T>(condvar: &Condvar, guard: PlainGuard<'a, T>) -> PlainGuard<'a, T> {
        count_sleep();
        condvar.wait(guard).unwrap_or_else(PoisonError::into_inner)
    }

    /// Wakes all waiters. On Linux, std's condition variable calls the kernel even if no thread
    /// waits.
    pub(super) fn notify_all(condvar: &Condvar) {
        count_wake();
        condvar.notify_all();
    }

    pub(super) fn park(parker: &Parker, deadline: Option<Instant>) -> Waited {
        count_sleep();
        parker.park(deadline)
    }

    pub(super) fn unpark(parker: &Parker) {
        count_wake();
        parker.unpark();
    }
}
