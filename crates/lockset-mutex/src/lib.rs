//! A mutex of 8 bytes and a reader-writer lock, which let no thread starve.
//!
//! ```
//! use lockset_mutex::Mutex;
//!
//! static BALANCE: Mutex<i64> = Mutex::new(100);
//!
//! std::thread::scope(|scope| {
//!     for _ in 0..4 {
//!         scope.spawn(|| *BALANCE.lock() += 10);
//!     }
//! });
//! assert_eq!(*BALANCE.lock(), 140);
//! ```
//!
//! [`Mutex`] is lock_api's generic mutex over [`RawMutex`], so it has the same methods as every
//! mutex of `lock_api`. It also implements [`lockset_api::Lock`].
//!
//! # The choices
//!
//! | to | use |
//! |---|---|
//! | protect data | [`Mutex`] |
//! | let threads read the data at the same time | [`RwLock`] |
//! | give up after some time | [`Mutex::try_lock_for`](lock_api::Mutex::try_lock_for) |
//! | end a wait from another thread | [`LockUnless`] and [`Cancel`] |
//! | wait for a change of the data | [`Condvar`] |
//! | notice that a holder has panicked | [`Poison`] around the data |
//! | serve threads strictly in order | [`MutexWith`], with the policy [`Fifo`] |
//! | change who may overtake a waiter, or how a mutex is unlocked | [`MutexWith`], with another [`Policy`] |
//! | send a guard to another thread | [`MutexWith`], with the policy [`Sendable`] |
//! | count how often threads wait | [`MutexWith`], with the policy [`Counted`] |
//! | learn how mutexes work | [`ladder`]: twelve simpler mutexes, and three reader-writer locks |
//!
//! # Limits
//!
//! - The mutex works between the threads of one process. Between processes, use `lockset-file`.
//!   Between machines, use `lockset-remote`.
//! - It does not serve waiters in order, because handing the lock to a sleeping thread costs a
//!   thread switch each time. The policy [`Fifo`] serves them in order, at that price.
//! - Do not hold it across an `.await`: another task that waits for the lock blocks its thread.
//!   That stops all tasks of the thread, perhaps including the task that holds the lock.
//! - A panic of the holder releases the lock, and may leave the data half changed.
//!
//! # How it works
//!
//! Locking and unlocking take one atomic exchange each, and no system call unless a thread waits.
//! One waiter at a time stays awake, and the others sleep. For some microseconds, newcomers may
//! overtake the waiter that is awake. Then the lock is reserved for that waiter. [`RawMutex`] has
//! the invariants.
//!
//! Small tests, called models, run the shipped code under the model checker loom. Loom explores
//! every interleaving of two threads that lock once. In larger models, it explores only the
//! interleavings with few preemptions. The models cover deadlines, cancellation and hand-over. For
//! each rule that the mutex relies on, a patch in `mutants/` breaks the rule, and a model must
//! fail. Each memory ordering is weakened in turn, and again a model must fail, unless
//! `mutants/accepted-orderings.txt` explains why no model can fail. The checker shuttle runs eight
//! threads on random schedules, and ThreadSanitizer watches real threads.

#![warn(clippy::print_stdout, clippy::print_stderr)]

mod cancel;
mod condvar;
pub mod ladder;
mod mutex;
mod policy;
mod rwlock;
#[doc(hidden)]
pub mod sync;
mod waiters;

pub use cancel::{Cancel, LockUnless};
pub use condvar::RawCondvar;
pub use lock_api::WaitTimeoutResult;
pub use lockset_api::{Poison, PoisonGuard, Poisoned};
pub use mutex::RawMutex;
pub use policy::{
    Asymmetric, Barging, Bounded, Counted, Counts, Fifo, HasCounts, Policy, Sendable,
};
pub use rwlock::RawRwLock;

/// A mutex of 8 bytes and its data, for threads of one process.
pub type Mutex<T> = MutexWith<Bounded, T>;

/// Holds a [`Mutex`]; dropping it unlocks.
pub type MutexGuard<'a, T> = MutexGuardWith<'a, Bounded, T>;

/// Holds a [`Mutex`], and gives access to a part of its data; dropping it unlocks.
pub type MappedMutexGuard<'a, T> = lock_api::MappedMutexGuard<'a, RawMutex<Bounded>, T>;

/// Holds a [`Mutex`] in an `Arc`, without borrowing it; dropping it unlocks.
pub type ArcMutexGuard<T> = lock_api::ArcMutexGuard<RawMutex<Bounded>, T>;

/// A mutex with a [`Policy`] of your choice.
pub type MutexWith<P, T> = lock_api::Mutex<RawMutex<P>, T>;

/// Holds a [`MutexWith`]; dropping it unlocks.
pub type MutexGuardWith<'a, P, T> = lock_api::MutexGuard<'a, RawMutex<P>, T>;

/// A condition variable: waits for a change that another thread makes under a [`Mutex`].
///
/// Wait in a loop, or use `wait_while`. Notify after the change; the mutex may be locked or
/// unlocked at that time. A notification without waiters is nearly free. [`RawCondvar`] has the
/// details.
///
/// ```
/// use lockset_mutex::{Condvar, Mutex};
///
/// let (queue, filled) = (Mutex::new(vec![]), Condvar::new());
/// std::thread::scope(|scope| {
///     let consumer = scope.spawn(|| {
///         let mut queue = queue.lock();
///         filled.wait_while(&mut queue, |queue| queue.is_empty());
///         queue.pop()
///     });
///     queue.lock().push(7);
///     filled.notify_one();
///     assert_eq!(consumer.join().unwrap(), Some(7));
/// });
/// ```
pub type Condvar = CondvarWith<Bounded>;

/// A condition variable for mutexes with the policy `P`.
pub type CondvarWith<P> = lock_api::Condvar<RawCondvar<P>>;

/// A lock and its data, which many threads may read at once, or one thread may change.
///
/// Neither side starves: a waiting writer keeps new readers out, and a waiting reader keeps new
/// writers out. So a thread that holds a read guard must not read again: if a writer arrives in
/// between, each of the two threads waits for the other. A panic releases the lock.
///
/// This is lock_api's generic lock over [`RawRwLock`], so it has the methods of parking_lot's
/// `RwLock`. It also implements [`SharedLock`](lockset_api::SharedLock).
///
/// ```
/// use lockset_mutex::{RwLock, RwLockUpgradableReadGuard};
/// use std::time::Duration;
///
/// static NAMES: RwLock<Vec<&str>> = RwLock::new(Vec::new());
///
/// // An upgradable reader shares the lock with plain readers. No writer can get in between its
/// // check and its change.
/// let names = NAMES.upgradable_read();
/// assert!(NAMES.try_read().is_some());
/// assert!(NAMES.try_write_for(Duration::from_millis(1)).is_none());
/// if !names.contains(&"ada") {
///     RwLockUpgradableReadGuard::upgrade(names).push("ada");
/// }
/// assert_eq!(*NAMES.read(), ["ada"]);
/// ```
///
/// # Panics
///
/// Reading panics if the lock has 2²⁶ readers, which takes leaked guards.
pub type RwLock<T> = lock_api::RwLock<RawRwLock, T>;

/// Shares an [`RwLock`]; dropping it unlocks.
pub type RwLockReadGuard<'a, T> = lock_api::RwLockReadGuard<'a, RawRwLock, T>;

/// Holds an [`RwLock`] alone; dropping it unlocks.
pub type RwLockWriteGuard<'a, T> = lock_api::RwLockWriteGuard<'a, RawRwLock, T>;

/// Shares an [`RwLock`] with plain readers, and can become its writer; dropping it unlocks.
pub type RwLockUpgradableReadGuard<'a, T> = lock_api::RwLockUpgradableReadGuard<'a, RawRwLock, T>;

/// Shares an [`RwLock`], and gives access to a part of its data; dropping it unlocks.
pub type MappedRwLockReadGuard<'a, T> = lock_api::MappedRwLockReadGuard<'a, RawRwLock, T>;

/// Holds an [`RwLock`] alone, and gives access to a part of its data; dropping it unlocks.
pub type MappedRwLockWriteGuard<'a, T> = lock_api::MappedRwLockWriteGuard<'a, RawRwLock, T>;

/// Shares an [`RwLock`] in an `Arc`, without borrowing it; dropping it unlocks.
pub type ArcRwLockReadGuard<T> = lock_api::ArcRwLockReadGuard<RawRwLock, T>;

/// Holds an [`RwLock`] in an `Arc` alone, without borrowing it; dropping it unlocks.
pub type ArcRwLockWriteGuard<T> = lock_api::ArcRwLockWriteGuard<RawRwLock, T>;

// The examples of the README, as documentation tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
mod readme {}
