//! Decides how long a waiter spins, and defines macros for statics. This module is for a real
//! machine, as opposed to a model checker.

use core::ops::Range;
use std::time::Instant;

#[cfg(unix)]
use crate::waiters::GENERATIONS;

/// Returns `times`. A model runs too few steps to repeat something that often.
pub(crate) const fn few(times: u32) -> u32 {
    times
}

pub(crate) fn now() -> Instant {
    Instant::now()
}

/// How often a waiter checks the lock before it sleeps, in stages 9 to 11 of the ladder (this
/// crate's series of mutexes). These checks take no longer than going to sleep and waking up. std's
/// mutex makes the same number of checks.
pub(crate) const SPINS: Range<u32> = 0..100;

/// How often a waiter yields its processor before it sleeps, in stage 7 of the ladder. The number
/// is large enough to let a preempted owner run again.
pub(crate) const YIELDS: Range<u32> = 0..4;

/// Yields the processor.
pub(crate) use lockset_sync::yield_now;

/// How many lists the parking table has (stage 10 of the ladder). With this many lists, if a few
/// dozen locks are contended, most of these locks have a list to themselves.
pub(crate) const BUCKETS: usize = 64;

/// A static list of locks: `global!(static NAME: [Lock; N] = [...])`.
macro_rules! global {
    (static $name:ident: $list:ty = $initial:expr) => {
        static $name: $list = $initial;
    };
}
pub(crate) use global;

/// A thread-local value: `local!(static NAME: Type = initial)`.
macro_rules! local {
    ($(#[$doc:meta])* static $name:ident: $type:ty = $initial:expr) => {
        std::thread_local! {
            $(#[$doc])*
            static $name: $type = const { $initial };
        }
    };
}
pub(crate) use local;

/// Returns the *generation* of this process, a number below [`GENERATIONS`]. If a forked child
/// inherits a lock for which threads waited, the child has another number than those threads had.
#[cfg(unix)]
pub(crate) fn generation() -> u32 {
    use core::sync::atomic::{AtomicU32, Ordering::Relaxed};

    /// The id of the latest process that asked, and its generation in the lowest bits.
    static LATEST: AtomicU32 = AtomicU32::new(0);

    // A handler of `pthread_atfork` would save this system call. But the program's own handlers
    // might lock a mutex before that handler has run.
    let process = std::process::id().wrapping_mul(GENERATIONS);
    let is_inherited = |latest: u32| latest - latest % GENERATIONS != process;
    let next = |latest: u32| process + latest.wrapping_add(1) % GENERATIONS;
    // Relaxed, both: the value changes once in each process, and publishes no other data.
    match LATEST.try_update(Relaxed, Relaxed, |latest| is_inherited(latest).then(|| next(latest))) {
        Ok(inherited) => next(inherited) % GENERATIONS,
        Err(own) => own % GENERATIONS,
    }
}

/// Returns 0, because this system cannot fork.
#[cfg(not(unix))]
pub(crate) fn generation() -> u32 {
    0
}
