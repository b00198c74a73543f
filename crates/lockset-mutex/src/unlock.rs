//! The two ways in which a mutex is released without missing a contender that falls asleep.

use core::fmt::Debug;
use core::sync::atomic::Ordering::{AcqRel, Acquire, Relaxed, Release};

use crate::held::{HELD, PARKED};
use crate::sync::{Address, Word, heavy_fence, light_fence};
use crate::waiters::has_contender;

/// A way to release the lock. The items of an implementation rely on each other.
#[doc(hidden)]
pub trait Unlock: Debug + 'static {
    /// Whether a count of 0 stays 0, until a waiter sets it.
    const STOPS_AT_ZERO: bool;

    /// Releases the lock, counts the section, and wakes the contender if it sleeps. If threads
    /// wait, calls `serve_sleepers` with the value of `waiters`.
    fn release(held: &Word, waiters: &Word, serve_sleepers: impl FnOnce(u32));

    /// Turns the word of a held lock into [`PARKED`], for a contender that is about to sleep.
    /// Returns the old value, or `None` if a release might miss the contender.
    fn mark_parked(held: &Word) -> Option<u32>;
}

/// Serves the sleepers, and then releases the lock by one `fetch_add`.
///
/// The contender writes [`PARKED`] to the same word. So either the addition returns that value, or
/// the contender finds the lock free. The addition is the last access to the lock's memory.
#[derive(Debug)]
pub enum FetchAdd {}

/// Releases the lock by a plain store, and then serves all waiters. This is the way of the policy
/// [`Asymmetric`](crate::Asymmetric).
///
/// The store may overwrite [`PARKED`] unseen, so the holder then looks for a contender in
/// `waiters`. The contender writes that word and then reads `held`. At least one of the two threads
/// must see the other thread's write: Dekker's problem (1965). The contender solves it with a fence
/// that acts on all processors, [`heavy_fence`]. So the holder needs only a compiler fence.
#[derive(Debug)]
pub enum Store {}

impl Unlock for FetchAdd {
    const STOPS_AT_ZERO: bool = false;

    #[inline]
    fn release(held: &Word, waiters: &Word, serve_sleepers: impl FnOnce(u32)) {
        // Relaxed: see the notes on `RawMutex`.
        match waiters.load(Relaxed) {
            0 => Self::add(held),
            state => Self::serve_and_add(held, state, serve_sleepers),
        }
    }

    fn mark_parked(held: &Word) -> Option<u32> {
        // Release: the holder sees the reservation. Acquire: the caller sees a cancellation.
        Some(held.fetch_or(PARKED - HELD, AcqRel))
    }
}

impl FetchAdd {
    #[inline]
    fn add(held: &Word) {
        let address = held.address();
        // Release: the next holder sees what this one did. Acquire: this thread sees the
        // reservation of a parked contender, and does not overtake it again.
        if held.fetch_add(1, AcqRel) == PARKED {
            wake_contender(address);
        }
    }

    #[cold]
    fn serve_and_add(held: &Word, state: u32, serve_sleepers: impl FnOnce(u32)) {
        serve_sleepers(state);
        Self::add(held);
    }
}

impl Unlock for Store {
    // A store that depends on a load of the same word takes most of the time that this way saves.
    const STOPS_AT_ZERO: bool = true;

    #[inline]
    fn release(held: &Word, waiters: &Word, serve_sleepers: impl FnOnce(u32)) {
        // Relaxed: the value only serves to count the section.
        let word = held.load(Relaxed);
        if word == HELD {
            // Release: the next holder sees what this one did.
            held.store(0, Release);
        } else {
            Self::count_and_release(held, word);
        }
        light_fence();
        // Relaxed: the fence keeps this load from moving before the store.
        match waiters.load(Relaxed) {
            0 => {}
            state => Self::serve_waiters(held, state, serve_sleepers),
        }
    }

    fn mark_parked(held: &Word) -> Option<u32> {
        heavy_fence().ok()?;
        // Acquire: the caller sees a cancellation.
        Some(held.fetch_or(PARKED - HELD, Acquire))
    }
}

impl Store {
    /// Releases a lock whose word is `word`. As a function of its own, it keeps the compiler from
    /// merging the two stores of `release` into one that depends on the load.
    #[cold]
    #[inline(never)]
    fn count_and_release(held: &Word, word: u32) {
        // Release: the next holder sees what this one did.
        held.store(word.wrapping_add(1), Release);
    }

    #[cold]
    fn serve_waiters(held: &Word, state: u32, serve_sleepers: impl FnOnce(u32)) {
        if has_contender(state) {
            wake_contender(held.address());
        }
        serve_sleepers(state);
    }
}

#[cold]
fn wake_contender(held: Address) {
    held.wake(1);
}
