//! Locks for async tasks, with the names and methods of `tokio::sync`. They work on any runtime, or
//! without one.
//!
//! ```
//! use lockset::tasks::Mutex;
//! use std::sync::Arc;
//!
//! # tokio::runtime::Runtime::new().unwrap().block_on(async {
//! let log = Arc::new(Mutex::new(Vec::new()));
//! let mut entries = Arc::clone(&log).lock_owned().await;
//! tokio::spawn(async move {
//!     // The guard may be held across an `.await`, and sent to another task.
//!     tokio::task::yield_now().await;
//!     entries.push("written");
//! });
//! assert_eq!(*log.lock().await, ["written"]);
//! # });
//! ```
//!
//! | to | use |
//! |---|---|
//! | protect data across an `.await` | [`Mutex`] |
//! | let tasks read the data at the same time | [`RwLock`] |
//! | limit how many tasks do something | [`Semaphore`] |
//!
//! All three are fair, so no waiter starves. Every wait is cancel-safe: a dropped future loses its
//! place in the queue, and nothing else. Threads can wait in the same queue, by the methods whose
//! names begin with `blocking_`. Only at a `Semaphore` may one such thread
//! [overtake another for a moment](crate::Turns).
//!
//! # Differences from tokio
//!
//! `docs/src/coming-from.md` in the sources has those that a port usually meets. These are rare:
//!
//! - A waiting request for several permits sets none aside, so `available_permits` still counts
//!   them, and `forget_permits` may remove them.
//! - A waiter that was granted its permits just before `close` keeps them, where tokio's gets an
//!   error.
//! - Held permits count towards `MAX_PERMITS` in `add_permits`. `with_max_readers` has no upper
//!   limit.
//! - Only a release and `close` publish what a thread did before. tokio also orders failed attempts
//!   and reads of the count.
//! - The part of an owned read guard has to be `'static`, and so does that of an owned guard which
//!   is narrowed again. Otherwise a guard could outlive its part.
//! - `MappedMutexGuard` and `RwLockMappedWriteGuard` are one type, so a trait cannot have an
//!   implementation for each. In a turbofish, the type of the part comes first: `map::<U, _>`.
//! - The errors have other texts, every guard is `#[must_use]`, and write guards are not
//!   `RefUnwindSafe`.
//! - `Mutex` and `Semaphore` take 88 bytes and `RwLock` 184, where tokio's take 40 and 48.
//!
//! # How it works
//!
//! Each lock is a [semaphore](crate::Semaphore), and each guard holds permits of it. A mutex has
//! one permit. Of a reader-writer lock, a reader takes one permit and a writer takes all. So the
//! guards need only three types, [`WriteGuard`], [`MappedGuard`] and [`ReadGuard`]. The names that
//! tokio has for them are aliases.

// An `async fn` cannot learn its caller's line. So each public method that waits is a plain function
// that notes the line, and returns a future.

mod guard;
mod mutex;
mod rwlock;
mod semaphore;

use core::convert::Infallible;
use core::fmt;
use std::sync::Arc;

use lockset_api::Deadline;

pub use guard::{DataHandle, MappedGuard, Outlives, ReadGuard, WriteGuard};
pub use mutex::Mutex;
pub use rwlock::{RwLock, RwLockUpgradableReadGuard};
pub use semaphore::{Semaphore, TaskPermit, TryAcquireError};

pub use crate::AcquireError;
use crate::limit::Try;
use crate::permit::Reach;
use crate::sync::recording::Caller;
use crate::{Acquire, Fifo, Handle, Permit, SemaphoreWith, acquire};

/// Holds a [`Mutex`]; dropping it unlocks.
pub type MutexGuard<'a, T> = WriteGuard<&'a Mutex<T>>;
/// Holds a [`Mutex`] in an `Arc`, without borrowing it.
pub type OwnedMutexGuard<T> = WriteGuard<Arc<Mutex<T>>>;
/// Holds a [`Mutex`], and gives access to a part of its data.
pub type MappedMutexGuard<'a, T> = MappedGuard<&'a SemaphoreWith<Fifo>, T>;
/// Holds a [`Mutex`] in an `Arc`, and gives access to the part `U` of its data.
pub type OwnedMappedMutexGuard<T, U = T> = MappedGuard<Arc<Mutex<T>>, U>;

/// Shares an [`RwLock`]; dropping it unlocks.
pub type RwLockReadGuard<'a, T> = ReadGuard<&'a SemaphoreWith<Fifo>, T>;
/// Shares an [`RwLock`] in an `Arc`, and gives access to its data or to their part `U`.
pub type OwnedRwLockReadGuard<T, U = T> = ReadGuard<Arc<RwLock<T>>, U>;
/// Holds an [`RwLock`] alone; dropping it unlocks.
pub type RwLockWriteGuard<'a, T> = WriteGuard<&'a RwLock<T>>;
/// Holds an [`RwLock`] in an `Arc` alone, without borrowing it.
pub type OwnedRwLockWriteGuard<T> = WriteGuard<Arc<RwLock<T>>>;
/// Holds an [`RwLock`] alone, and gives access to a part of its data.
pub type RwLockMappedWriteGuard<'a, T> = MappedGuard<&'a SemaphoreWith<Fifo>, T>;
/// Holds an [`RwLock`] in an `Arc` alone, and gives access to the part `U` of its data.
pub type OwnedRwLockMappedWriteGuard<T, U = T> = MappedGuard<Arc<RwLock<T>>, U>;

/// Permits of a [`Semaphore`], released when dropped.
pub type SemaphorePermit<'a> = TaskPermit<&'a Semaphore>;
/// Permits of a [`Semaphore`] in an `Arc`, which do not borrow it.
pub type OwnedSemaphorePermit = TaskPermit<Arc<Semaphore>>;

/// The lock cannot be taken without waiting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TryLockError;

impl fmt::Display for TryLockError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the lock is held, or others wait for it")
    }
}

impl core::error::Error for TryLockError {}

/// The semaphore inside a [`Mutex`] or an [`RwLock`]. As with tokio's locks, not even a thread
/// overtakes a waiter.
type FifoSemaphore = SemaphoreWith<Fifo>;

/// Why a request to a lock's own semaphore cannot fail.
const OPEN: &str = "a lock never closes its semaphore, and asks for no more permits than exist";

/// Waits as a task for `n` permits of a lock's own semaphore.
#[inline]
pub(crate) async fn take<H: Handle>(lock: H, n: usize, caller: Caller) -> Permit<H> {
    Acquire::new(lock, n, caller).await.expect(OPEN)
}

/// Awaits the future that `begin` returns, or returns `None` once `deadline` has passed.
pub(crate) async fn until<F: Future>(
    deadline: Deadline,
    begin: impl FnOnce() -> F,
) -> Option<F::Output> {
    lockset_api::until(deadline, async { Ok::<_, Infallible>(begin().await) }).await.ok()
}

/// Like [`take`], but blocks the thread, and gives up at the deadline.
#[inline]
pub(crate) fn take_until<H: Handle>(
    lock: H,
    n: usize,
    deadline: Deadline,
    caller: Caller,
) -> Option<Permit<H>> {
    acquire::acquire_until(lock, n, deadline, caller).expect(OPEN)
}

/// Like [`take`], but blocks the thread.
#[inline]
pub(crate) fn take_blocking<H: Handle>(lock: H, n: usize, caller: Caller) -> Permit<H> {
    take_until(lock, n, Deadline::NEVER, caller).expect("there is no deadline")
}

/// Like [`take`], but does not wait.
#[inline]
pub(crate) fn try_take<H: Handle>(
    lock: H,
    n: usize,
    caller: Caller,
) -> Result<Permit<H>, TryLockError> {
    match lock.semaphore().take_now(n) {
        Try::Taken => Ok(Permit::new(lock, n, caller)),
        Try::Busy | Try::Closed => Err(TryLockError),
    }
}
