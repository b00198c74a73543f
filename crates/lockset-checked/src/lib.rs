//! A wrapper that reports deadlocks before they happen, for locks with Lockset's traits.
//!
#![doc = include_str!("overview.md")]
#![warn(clippy::print_stdout, clippy::print_stderr)]
#![forbid(unsafe_code)]

mod check;
mod checked;
mod condvar;
mod graph;
mod guard;
mod holder;
mod identity;
mod methods;
mod report;
mod upgradable;
mod write;

pub use checked::Checked;
pub use guard::CheckedGuard;
pub use holder::{Task, task};
#[doc(no_inline)]
pub use lockset_api::{self, Busy, Deadline, Optional, TryError};
pub use report::{Cycle, Step, on_cycle, panic_with};
pub use upgradable::Downgrade;
pub use write::LockError;

// The examples of the README, as documentation tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
mod readme {}
