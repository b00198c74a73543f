//! Replaces `system.rs` under a model checker.

use core::convert::Infallible;
use core::ops::Range;

use crate::waiters::{CONTENDER, RESERVED, SLEEPER, adopt};
use crate::{Policy, RawMutex, held};

/// A waiter checks the lock only once before it sleeps. More checks would add no new case to a
/// model.
pub(crate) const SPINS: Range<u32> = 0..1;
/// A waiter yields only once before it sleeps. More yields would add no new case to a model.
pub(crate) const YIELDS: Range<u32> = 0..1;

/// Does nothing. A yield would make the checker run other threads first, and hide the schedules in
/// which this thread falls asleep at once.
pub(crate) fn step_aside() {}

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

/// Records nothing, since a thread neither spins nor yields in a model.
pub(crate) struct History;

impl History {
    pub(crate) fn goes_unrecorded() -> bool {
        false
    }

    pub(crate) fn recall(_lock: usize) -> Self {
        Self
    }

    pub(crate) fn is_slice_over(&self) -> bool {
        false
    }

    pub(crate) fn end_slice(&mut self) {}

    pub(crate) fn resume(&mut self) {}

    pub(crate) fn measure(&mut self, _held: u32) -> Option<Infallible> {
        None
    }

    pub(crate) fn is_faster(&self, _sections: u32, speed: Infallible) -> bool {
        match speed {}
    }

    pub(crate) fn note_heat(&mut self) {}

    pub(crate) fn keep(self) {}
}

/// The parking table is a hash table of sleeping threads, which stage 10 in the module `ladder`
/// uses. In a model, the table has a single list of sleepers. With more lists, the addresses of the
/// locks would decide which locks share a list, and the addresses differ between runs. Besides, the
/// table is created on the stack, and loom's stacks are small.
pub(crate) const BUCKETS: usize = 1;

/// A static list of locks, made anew for each run. Each lock is used once before threads share it,
/// because its first use creates the checker's atomics.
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
