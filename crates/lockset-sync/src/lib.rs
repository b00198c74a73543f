//! Atomics, sleeping and deadlines for locks between threads, both on the real machine and under
//! model checkers.
//!
//! Chapter 21 of the course builds on [`Word`] and [`Waited`], so releases keep these two types.
//! **The rest is internal**: the other crates of Lockset share it, and it changes whenever they need
//! a change. For a ready-made lock, use `lockset`.
//!
//! ```
//! # #[cfg(not(any(lockset_loom, lockset_shuttle)))] {
//! use lockset_sync::Word;
//! use std::sync::atomic::Ordering::{Acquire, Release};
//!
//! static IS_OPEN: Word = Word::new(0);
//!
//! std::thread::scope(|scope| {
//!     scope.spawn(|| {
//!         while IS_OPEN.load(Acquire) == 0 {
//!             IS_OPEN.wait(0, None);
//!         }
//!     });
//!     IS_OPEN.store(1, Release);
//!     IS_OPEN.wake(1);
//! });
//! # }
//! ```
//!
//! # The choices
//!
//! The locks decide *when* to spin, sleep and wake. The build of this crate decides *how* that is
//! done, so the code of the locks is the same in every build:
//!
//! | when the crate is built | a thread sleeps on |
//! |---|---|
//! | for Linux | the [`Word`], by a system call: futex(2) |
//! | for Windows | the `Word`, by `WaitOnAddress` |
//! | for macOS | the `Word`, by `os_sync_wait_on_address`; before macOS 14.4, as in the next row |
//! | for another system, or with `--cfg lockset_portable` | a condition variable in a fixed table |
//! | with `--cfg lockset_loom` | a queue in the `Word`, by loom's `park` |
//! | with `--cfg lockset_shuttle` | a queue in the `Word`, by shuttle's `park` |
//!
//! Loom explores all interleavings of a few threads, including weak memory orderings. Shuttle runs
//! random interleavings of many threads, and assumes sequential consistency.
//!
//! # Limits of the models
//!
//! A *model* is a test that runs under a model checker. A model has one clock for all its locks,
//! and `expire_deadlines` makes all its deadlines pass at once.
//!
//! There are two operations that loom 0.7 cannot model as the machine executes them. So these
//! operations work differently in a model, under either checker:
//!
//! - In loom, a read-modify-write is not atomic if a plain **store** races with it
//!   (tokio-rs/loom#254). So in a model, `store` is implemented as an atomic swap.
//! - **Spinning** has infinitely many interleavings. So a waiter that spins for a limited time
//!   checks only once in a model. A waiter that spins without a limit calls `pause` between two
//!   reads of the word, and in a model `pause` sleeps until the word has another value. That
//!   wake-up orders memory, which could hide a missing ordering. But a waiter that finds the
//!   awaited value at its first read does not pause, so loom tests the orderings in that case.
//!
//! # How it works
//!
//! `system.rs` has the real atomics, and `model.rs` has the same items for the checkers. On the
//! real machine, a parked thread sleeps on a [`Bell`], which has a model of its own.
//! [`Process`] detects forks, and is the same in every build.

#![warn(clippy::print_stdout, clippy::print_stderr)]

mod bell;
mod process;

#[cfg(not(any(lockset_loom, lockset_shuttle)))]
#[path = "system.rs"]
mod imp;

#[cfg(any(lockset_loom, lockset_shuttle))]
#[path = "model.rs"]
mod imp;

#[cfg(all(lockset_loom, not(feature = "loom")))]
compile_error!(
    "`--cfg lockset_loom` needs the feature `loom` of lockset-mutex or lockset-semaphore"
);
// Loom would not see the locks, so a model with a bug could pass.
#[cfg(all(loom, feature = "loom", not(lockset_loom)))]
compile_error!("to let loom check Lockset's locks, add `--cfg lockset_loom` to `--cfg loom`");
#[cfg(all(lockset_shuttle, not(feature = "shuttle")))]
compile_error!("`--cfg lockset_shuttle` needs the feature `shuttle` of lockset-sync");

#[cfg(lockset_loom)]
pub use loom as checker;
#[cfg(all(lockset_shuttle, not(lockset_loom)))]
pub use shuttle as checker;

pub use bell::Bell;
#[cfg(lockset_loom)]
pub use imp::Freeable;
pub use imp::{
    Address, Parker, Pointer, Thread, Word, current, fence, has_passed, may_spin, park, spin_hint,
    turns, yield_now,
};
#[cfg(any(lockset_loom, lockset_shuttle))]
pub use imp::{AtomicU32, AtomicUsize, expire_deadlines, explore, imitate_windows};
pub use process::Process;

/// How a wait ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(clippy::exhaustive_enums, reason = "these are the only two ways")]
pub enum Waited {
    /// The thread was woken, did not have to sleep, or woke spuriously. After [`Word::wait`], the
    /// caller must check the word again.
    Woken,
    /// The deadline has passed. The thread has not consumed a wake-up, so no other thread misses a
    /// wake-up.
    TimedOut,
}
