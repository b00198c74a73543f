//! Replaces `system.rs` under a model checker.

use core::cell::Cell;
use core::ops::Range;
use std::time::{Duration, Instant};

use crate::waiters::{CONTENDER, RESERVED, SLEEPER, adopt};
use crate::{Policy, RawMutex, held};

/// A waiter checks the lock only once before it sleeps. More checks would add no new case to a
/// model.
pub(crate) const SPINS: Range<u32> = 0..1;
/// A waiter yields only once before it sleeps. More yields would add no new case to a model.
pub(crate) const YIELDS: Range<u32> = 0..1;

/// Only counts the call. A yield would make the checker run other threads first, and hide the
/// schedules in which this thread falls asleep at once.
pub(crate) fn yield_now() {
    // A thread that is ending may have no thread-locals any more.
    let _ = YIELDED.try_with(|count| count.set(count.get() + 1));
}

/// Returns how often the calling thread would have yielded its processor.
pub fn yields() -> u32 {
    YIELDED.with(Cell::get)
}

super::checker::thread_local! {
    static YIELDED: Cell<u32> = Cell::new(0);
}

/// Returns 0: a model does not fork.
pub(crate) fn generation() -> u32 {
    0
}

/// Returns a free mutex as a forked child may inherit it: reserved for a thread of the parent, with
/// another thread of the parent asleep.
pub fn inherited<P: Policy>() -> RawMutex<P> {
    RawMutex::with_words(0, adopt(0, 1) | CONTENDER | RESERVED | SLEEPER)
}

/// Returns a free mutex that is hot for two more sections. A waiter that stays away from it and
/// sees no section end sets the count.
pub fn hot<P: Policy>() -> RawMutex<P> {
    RawMutex::with_words(held::with_heat(2) - held::HELD, 0)
}

/// Returns 1. Further repetitions would add no new case to a model.
pub(crate) const fn few(_times: u32) -> u32 {
    1
}

/// Reads a clock that advances by a nanosecond with each read. So a schedule measures the same
/// times whenever the checker repeats it.
pub(crate) fn now() -> Instant {
    std::thread_local! {
        /// A checker runs all threads of a model on one real thread.
        static NOW: Cell<Instant> = Cell::new(Instant::now());
    }
    NOW.replace(NOW.get() + Duration::from_nanos(1))
}

/// The parking table is a hash table of sleeping threads, which stage 10 in the module `ladder`
/// uses. In a model, the table has a single list of sleepers. With more lists, the addresses of the
/// locks would decide which locks share a list, and the addresses differ between runs. Besides, the
/// table is created on the stack, and loom's stacks are small.
pub(crate) const BUCKETS: usize = 1;

/// A static list of locks, made anew for each run. Each lock is used once before threads share it,
/// as `explore` requires.
macro_rules! global {
    (static $name:ident: $list:ty = $initial:expr) => {
        $crate::sync::checker::lazy_static! {
            static ref $name: $list = {
                let made = $initial;
                made.iter().for_each(|lock| _ = lock.is_locked());
                made
            };
        }
    };
}
pub(crate) use global;

/// A thread-local value, made anew for each run.
macro_rules! local {
    ($(#[$doc:meta])* static $name:ident: $type:ty = $initial:expr) => {
        $crate::sync::checker::thread_local! {
            $(#[$doc])*
            static $name: $type = $initial;
        }
    };
}
pub(crate) use local;
