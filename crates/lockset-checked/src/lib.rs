//! A wrapper for any lock. The wrapper reports deadlocks before they happen.
//!
//! Two threads that take two locks in opposite orders may run well for years. They deadlock only if
//! both hold their first lock at the same moment. [`Checked`] finds such orders even if only one
//! thread runs. It reports the first request that could deadlock, before that request waits.
//!
//! ```
//! use lockset::checked::on_cycle;
//! use lockset::{Checked, FileLock, Lock, Mutex};
//!
//! # let dir = tempfile::tempdir().unwrap();
//! # let path = dir.path().join("journal.lock");
//! on_cycle(|cycle| eprintln!("{cycle}")); // print reports; by default, they are panics
//! let balance = Checked::new(Mutex::new(100)).named("balance");
//! let journal = Checked::new(FileLock::open(&path)?).named("journal");
//!
//! let mut cents = balance.lock();
//! let entry = journal.lock()?;
//! *cents += 5;
//! # drop((cents, entry));
//! # on_cycle(lockset::checked::panic_with);
//! # Ok::<(), lockset::Error>(())
//! ```
//!
//! The examples import from the crate `lockset`, which has `lockset-checked` as `lockset::checked`.
//!
//! # When to use it
//!
//! Use it in all tests: a single run that takes two locks in both orders is enough to get a report.
//! If the cost of the checks does not matter, use it in production too, and log the reports with
//! [`on_cycle`]. To be able to switch the checks off, mention `Checked` in only one place of your
//! program.
//!
//! - Wrap each spawned future in [`task`], so that [`Checked`] knows which task holds which locks.
//! - [Detach](CheckedGuard::detach) a guard before you send it to another thread or task.
//! - Tell [`Checked`] what it cannot find out by itself: the number of permits, which short-lived
//!   locks belong to one [class](Checked::class), and whether a waiting writer blocks new readers.
//!
//! # Limits
//!
//! - Some lock orders that could deadlock are not reported. [`Checked`] lists these orders.
//! - Each process checks only its own lock orders.
//! - A check costs far more than locking an uncontended mutex. The documentation of [`Checked`] says
//!   how to measure it.
//!
//! # How it works
//!
//! The whole process shares one graph of locks. When a thread or task requests a lock, the graph
//! gets an edge from each lock that this thread or task holds to the requested lock. A request that
//! closes a cycle in this graph is reported, if the cycle can deadlock. Mutexes, permits, file
//! locks and leases are in one graph, whether threads or tasks take them.
//!
//! There is a test for each kind of report, and for each kind of cycle that must not be reported.
//! The conformance suites of mutexes, semaphores, file locks and leases also run with the locks in
//! a `Checked`, and fail if there is a report.

#![warn(clippy::print_stdout, clippy::print_stderr)]
#![forbid(unsafe_code)]

mod check;
mod checked;
mod graph;
mod guard;
mod holder;
mod identity;
mod methods;
mod report;

pub use checked::Checked;
pub use guard::CheckedGuard;
pub use holder::{Task, task};
pub use report::{Cycle, Step, on_cycle, panic_with};

// The examples of the README, as documentation tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
mod readme {}
