//! Measures the throughput, fairness, waiting time and processor time of Lockset's locks and of the
//! usual alternatives, which are called rivals. The scenarios are the same for all locks.
//!
//! # Measure a lock of your own
//!
//! One line makes an [`Entry`] of a lock:
//!
//! ```
//! use lockset::mutex::ladder::Ticket;
//! use lockset_compare::Entry;
//!
//! let locks = [
//!     // A lock that implements Lockset's trait `Lock`.
//!     Entry::of_lock("one permit", lockset::Semaphore::new(1)),
//!     // A `RawMutex` of lock_api. This one serves its waiters in order.
//!     Entry::of_raw_mutex::<Ticket>("ticket").ordered(),
//!     // Any other lock.
//!     Entry::of_closure("spin", spin::Mutex::new(()), |it, section| section.holding(it.lock())),
//! ];
//! ```
//!
//! The function `bench` measures such entries beside Lockset's `Mutex`, std's and parking_lot's.
//! Add this crate to your dev-dependencies with the feature `criterion`, and declare the benchmark
//! in your `Cargo.toml`:
//!
//! ```toml
//! [[bench]]
//! name = "locks"
//! harness = false
//! ```
//!
//! Save this as `benches/locks.rs`, and run `cargo bench --bench locks`:
//!
//! ```no_run
//! use lockset_compare::Entry;
//!
//! # #[cfg(not(feature = "criterion"))]
//! # fn main() {}
//! # #[cfg(feature = "criterion")]
//! fn main() -> std::process::ExitCode {
//!     lockset_compare::bench([
//!         Entry::of_closure("spin", spin::Mutex::new(()), |it, section| section.holding(it.lock())),
//!     ])
//! }
//! ```
//!
//! # Which function to use
//!
//! | to | use |
//! |---|---|
//! | measure locks of your own with criterion, or rank them | `bench` |
//! | rank any locks, in a program with the options of `lockset compare` | [`main`] |
//!
//! [`mutexes()`] returns the built-in mutexes, and [`everything`] all built-in locks. A lock that
//! needs a handle for each thread implements the three methods of [`Rival`]. [`main`] has an
//! example.
//!
//! # Features
//!
//! | feature | adds |
//! |---|---|
//! | `criterion` | the function `bench` |
//! | `leases` | leases in SQLite, Redis and Redlock, with SQLite and the client of Redis |
//! | `etcd`, `mysql`, `postgres`, `zookeeper` | `leases`, and the client of that server |
//!
//! None of them is on by default.
//!
//! # Limits
//!
//! - In most scenarios, critical sections and the work between them are short, so the lock's own
//!   cost dominates the result. Under contention, throughput is highest if a thread that has just
//!   unlocked may lock again at once, although others are waiting. So the tables also show Jain's
//!   fairness index and the longest wait.
//! - Each critical section changes a counter, which has a cache line of its own. In a program, a
//!   mutex and its data may share a cache line. That makes a hand-over cheaper, but the saving is
//!   the same for every mutex.
//! - Contenders are threads or tasks of one process. Only file locks and leases in SQLite also
//!   have scenarios between processes. Each thread opens the file, or connects to the server, by
//!   itself.
//! - A contender that waits makes no further requests (coordinated omission). So percentiles of
//!   the waits flatter a lock that starves a waiter, and the tables show the longest wait.
//! - A semaphore has one permit unless the scenario says otherwise, so that exclusion can be
//!   checked.
//! - Small changes in a lock's speed are lost in the noise. In a checkout of the sources,
//!   `cargo xtask bench --only instructions` counts instructions, which have no noise.
//!
//! # How it works
//!
//! The scenarios are the same for a mutex and for a quorum of servers. A run has several rounds,
//! and starts the program again for each. A round measures every lock once in every scenario, and
//! each round uses a different order.
//!
//! Every lock is checked while it is measured: a counter loses updates if two contenders hold the
//! lock at once, and no two holds may overlap in time. A lock that fails is reported as
//! broken, without figures.

#![allow(clippy::disallowed_methods, reason = "a round lasts for a fixed time")]
#![warn(clippy::print_stdout, clippy::print_stderr)]
// Windows has clocks without a safe form: `system.rs`.
#![cfg_attr(not(windows), forbid(unsafe_code))]
#![cfg_attr(windows, deny(unsafe_code))]

// What is measured.
mod entry;
mod options;
mod own;
mod rival;
mod scenario;
mod server;
mod workload;

// The built-in locks.
mod condvars;
mod files;
#[cfg(feature = "leases")]
mod leases;
mod mutexes;
mod rwlocks;
mod semaphores;

// Measuring.
#[cfg(feature = "criterion")]
mod bench;
mod command;
mod measure;
mod race;
mod report;
mod run;
mod system;
mod work;

// Judging.
mod agreement;
mod baseline;
mod stats;
mod verdict;

// Showing.
mod book;
mod page;
mod plot;
mod ranking;
mod sweep;
mod table;
mod text;

#[cfg(feature = "criterion")]
pub use bench::bench;
pub use command::main;
pub use entry::{Entry, Origin, Primitive};
pub use mutexes::mutexes;
pub use own::Section;
pub use rival::{Cancelled, Place, Readers, Rival, Spawned, Tasks, Timed};
pub use run::Entries;
pub use server::Server;

use internal::Result;

/// The parts of the engine that Lockset's command, benchmarks and tests use. They may change in any
/// release.
#[doc(hidden)]
pub mod internal {
    pub use crate::agreement::Agreement;
    pub use crate::baseline::Changes;
    #[cfg(feature = "criterion")]
    pub use crate::bench::{Bench, Load, THREADS, with_summary};
    pub use crate::book::results;
    pub use crate::command::compare;
    pub use crate::condvars::condvars;
    pub use crate::files::{Ours as OurFileLock, files};
    #[cfg(feature = "leases")]
    pub use crate::leases::leases;
    pub use crate::mutexes::async_mutexes;
    pub use crate::options::Options;
    pub use crate::page::page;
    pub use crate::plot::plots;
    pub use crate::race::{Apart, Race, Run};
    pub use crate::report::{Fault, Machine, Outcome, Report, Row, Sample};
    pub use crate::run::{round, run};
    pub use crate::rwlocks::rwlocks;
    pub use crate::scenario::{ALONE, CROWD, Group, Scenario, TABLE};
    pub use crate::semaphores::semaphores;
    pub use crate::stats::{Histogram, Ratio, geometric_mean, jain, median};
    pub use crate::table::table;
    pub use crate::text::{Table, block, digits};
    pub use crate::work::{turns, work};

    /// The result of a run. Errors are only shown to people, so any error with a message will do.
    pub type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;
}

/// Returns all locks that this crate can measure by itself. These are the local locks. The feature
/// `leases` adds the leases in SQLite and on `servers`.
#[must_use]
pub fn everything(servers: &[Server]) -> Vec<Entry> {
    use internal::{async_mutexes, condvars, files, rwlocks, semaphores};

    #[cfg(feature = "leases")]
    let leases = leases::leases;
    #[cfg(not(feature = "leases"))]
    let leases = |_| Vec::new();
    [mutexes(), rwlocks(), condvars(), async_mutexes(), semaphores(), files(), leases(servers)]
        .concat()
}
