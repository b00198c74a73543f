//! Runs Lockset's real lease engine and quorum in a simulated, faulty network. A quorum is a group
//! of servers, of which a majority must grant each lock. A seed determines all that happens in a
//! run.
//!
//! ```
//! let run = simulation::run(17);
//! assert_eq!(run.violation, None, "{}", run.history);
//! assert!(run.reached.grants > 0);
//! ```
//!
//! # Which seeds
//!
//! In the first seeds, each process has one task and uses a quorum. From [`CROWDED`] on, several
//! tasks share the `Locks` of each process, and most runs have a single server. In those seeds,
//! leases are renewed in batches, and are passed on inside a process. In every second seed, a waiter
//! may overtake the release of its own process. From [`FLEETS`] on, only a
//! minority of a quorum fails at a time, and no process may notice that (`script/fleet.rs`). From
//! [`FORGETFUL`] on, a single master goes back to a snapshot, and has to hold its locks back. The
//! reports of holders belong to the Redis store, and are not simulated.
//!
//! `cargo test -p simulation` runs a few hundred seeds. With `LOCKSET_SEEDS=10000`, it
//! runs 10,000 of each kind. The following command prints the history of seed 17, which lists all events in
//! order:
//!
//! ```console
//! LOCKSET_SEED=17 cargo test -p simulation --test seeds one_seed -- --ignored --nocapture
//! ```
//!
//! # What is left out
//!
//! Time advances in steps of a millisecond, and all events within one step count as simultaneous,
//! if they are on different machines. A process has one thread. Only the servers' clocks run fast
//! or slow, or jump. The clients measure the duration of leases with an exact clock, but their time
//! of day may be wrong.
//!
//! The process's own runtime is the driver. Requests take the same way as on the default driver, but
//! forks, the end of a process and SQLite's direct calls are not simulated.
//!
//! # How it works
//!
//! The simulation runs the shipped code of [`Locks`](lockset_remote::Locks), including the whole
//! engine, and of [`Redlock`](lockset_remote::redlock::Redlock), including the whole quorum. The
//! time, the network ([turmoil]), the servers, and the storage that the locks protect
//! (`servers.rs`) are simulated. Each server that keeps locks is called a *master*. It has a clock
//! of its own, and a table of leases that follows the rules of
//! [`LeaseStore`](lockset_remote::LeaseStore). Several processes (`process.rs`) take locks, write
//! to the storage, and release the locks or lose them (`script.rs`). Meanwhile, faults happen
//! (`plan.rs`): for example, questions and answers are lost, are late, or arrive twice.
//! Each grant of a lock has a number, the *fence*, which is greater than the fence of
//! the previous grant. A process sends the fence with each write. The storage refuses the write if
//! it has seen a greater fence.
//!
//! All random decisions come from the seed, so a seed gives the same history each time, byte for
//! byte. `history.rs` says what must hold for each history.

#![allow(clippy::disallowed_methods, reason = "time is simulated")]
#![warn(clippy::print_stdout, clippy::print_stderr)]

mod history;
mod network;
mod plan;
mod process;
mod script;
mod servers;
mod store;
mod world;

use core::fmt;

/// The first seed whose processes have several tasks.
pub const CROWDED: u64 = 1_000_000;
/// The first seed in which a majority of the masters is always healthy.
pub const FLEETS: u64 = 2_000_000;
/// The first seed in which a single master goes back to a snapshot.
pub const FORGETFUL: u64 = 3_000_000;

/// The result of one seed.
#[derive(Debug)]
#[non_exhaustive]
pub struct Run {
    /// The events in order, one per line.
    pub history: String,
    /// How a rule was violated, if one was.
    pub violation: Option<String>,
    /// How often the interesting cases have occurred.
    pub reached: Reached,
}

/// Counts of the cases that the simulation is meant to test.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Reached {
    /// Leases that were granted.
    pub grants: usize,
    /// Grants that a master pushed to a waiter.
    pub pushed: usize,
    /// Leases that were lost while their holders used them.
    pub losses: usize,
    /// Attempts and waits that ended without a lease, and without an error.
    pub given_up: usize,
    /// Fences that a master raised at a client's request, because the masters that granted the lock
    /// had answered with different fences.
    pub raised: usize,
    /// Answers from masters that had restarted, and were still waiting to rejoin the quorum.
    pub strangers: usize,
    /// Attempts that a master held back, because it may have forgotten a lease.
    pub held_back: usize,
    /// Writes that the storage refused because it had seen a greater fence.
    pub refused: usize,
    /// Steps in which two leases of one lock were valid at once. That is allowed after a master's
    /// clock has been set forward.
    pub excused: usize,
    /// Leases that a task received from another task of its process, with a reserved fence.
    pub passed_on: usize,
    /// Late or repeated calls to pass a lease on, which the master ignored.
    pub outdated: usize,
    /// Calls that renewed several leases.
    pub batches: usize,
    /// Attempts of a lock's only user that reached the master before that user's release.
    pub overtaken: usize,
}

impl core::ops::AddAssign for Reached {
    fn add_assign(&mut self, other: Self) {
        self.grants += other.grants;
        self.pushed += other.pushed;
        self.losses += other.losses;
        self.given_up += other.given_up;
        self.raised += other.raised;
        self.strangers += other.strangers;
        self.held_back += other.held_back;
        self.refused += other.refused;
        self.excused += other.excused;
        self.passed_on += other.passed_on;
        self.outdated += other.outdated;
        self.batches += other.batches;
        self.overtaken += other.overtaken;
    }
}

/// Runs the simulation with this seed.
#[must_use]
pub fn run(seed: u64) -> Run {
    world::World::new(plan::Plan::of(seed)).run()
}

impl Run {
    /// Returns a report of the violation, if there is one: how to reproduce it, and the history.
    #[must_use]
    pub fn report(&self, seed: u64) -> Option<impl fmt::Display> {
        let violation = self.violation.as_ref()?;
        Some(format!(
            "{}\nseed {seed}: {violation}\nto reproduce it: LOCKSET_SEED={seed} cargo test \
             --package simulation --test seeds one_seed -- --ignored --nocapture",
            self.history
        ))
    }
}
