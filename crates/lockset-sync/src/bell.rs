//! A word on which a thread sleeps until another thread rings it.

use core::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::time::Instant;

use crate::Word;

/// Counts how often it was rung, and lets threads sleep until that count changes.
///
/// Several threads may share a bell. A ring wakes all of them, so a woken thread has to check
/// whether the ring was meant for it.
///
/// # Notes about memory ordering
///
/// A thread rings after it has changed what a sleeper waits for. The ring is a Release, and each
/// read that returns a count is an Acquire. So a thread that has seen a ring also sees the change.
/// The flag `ASLEEP` publishes no data.
#[derive(Debug)]
pub struct Bell(Word);

/// Set while a thread may sleep. Without this flag, a ring makes no system call.
const ASLEEP: u32 = 1;
const RING: u32 = 2;

impl Bell {
    /// Creates a bell that was never rung.
    #[must_use]
    pub const fn new() -> Self {
        Self(Word::new(0))
    }

    /// Returns a number that changes with each ring.
    #[must_use]
    pub fn rings(&self) -> u32 {
        self.0.load(Acquire) & !ASLEEP
    }

    /// Sleeps until [`rings`](Self::rings) differs from `heard`, or until the deadline. May also
    /// return spuriously. Returns the rings, for the next call.
    #[must_use]
    pub fn wait(&self, heard: u32, deadline: Option<Instant>) -> u32 {
        match self.0.compare_exchange(heard, heard | ASLEEP, Relaxed, Relaxed) {
            Err(word) if word & !ASLEEP != heard => {}
            _ => _ = self.0.wait(heard | ASLEEP, deadline),
        }
        self.rings()
    }

    /// Ends the waits of all threads that have not heard this ring.
    pub fn ring(&self) {
        if self.0.fetch_add(RING, Release) & ASLEEP != 0 {
            self.0.fetch_and(!ASLEEP, Relaxed);
            self.0.wake(u32::MAX);
        }
    }
}

impl Default for Bell {
    fn default() -> Self {
        Self::new()
    }
}
