//! The two ways in which a mutex is freed without missing a waiter.

use core::fmt::Debug;
use core::sync::atomic::Ordering::{AcqRel, Relaxed, Release};

use crate::held::HELD;
use crate::sync::{Word, heavy_fence, light_fence};

/// A way to free the lock and then reliably see the waiters.
///
/// An unlock clears `HELD` in one word and then reads another, in which waiters announce
/// themselves. A contender that goes to sleep announces that in the second word and then reads the
/// first. At least one of the two threads must see the other thread's write. But processors and
/// compilers may move a read before an earlier store, so both sides have to prevent that: Dekker's
/// problem (1965).
///
/// The two methods of an implementation rely on each other.
#[doc(hidden)]
pub trait Unlock: Debug + 'static {
    /// Whether a count of 0 stays 0, until a waiter sets it.
    const STOPS_AT_ZERO: bool;

    /// Frees the lock and counts the section. Later reads of another word cannot move before this
    /// write.
    fn open(held: &Word);

    /// Returns the lock's word. Earlier stores and exchanges cannot move after this read.
    ///
    /// Returns `None` if that order cannot be guaranteed. Then an unlock may miss the caller.
    fn look(held: &Word) -> Option<u32>;
}

/// Solves Dekker's problem by an exchange of the lock's word on both sides.
///
/// # Notes about memory ordering
///
/// The two exchanges are ordered in the word's history. If the holder's exchange comes later, its
/// Acquire half reads what the waiter's Release half wrote, so the holder sees the announcement. If
/// the waiter's exchange comes later, the waiter reads that the lock is free.
#[derive(Debug)]
pub enum Exchange {}

/// Solves Dekker's problem with a fence that acts on all processors. The waiter executes this
/// fence: see [`heavy_fence`]. So the holder needs only a plain store and a compiler fence.
#[derive(Debug)]
pub enum Store {}

impl Unlock for Exchange {
    const STOPS_AT_ZERO: bool = false;

    #[inline]
    fn open(held: &Word) {
        // Release: the next holder sees what this one did. Acquire: see the notes above.
        held.fetch_add(1, AcqRel);
    }

    fn look(held: &Word) -> Option<u32> {
        // Release: a holder that exchanges later sees the announcement. A plain load would not
        // guarantee that. Acquire is not needed, since no later read depends on this one.
        Some(held.fetch_or(0, Release))
    }
}

impl Unlock for Store {
    // A store that depends on a load of the same word takes most of the time that this way saves.
    const STOPS_AT_ZERO: bool = true;

    #[inline]
    fn open(held: &Word) {
        // Relaxed: no other thread changes the value while the lock is held.
        let word = held.load(Relaxed);
        if word == HELD {
            // Release: the next holder sees what this one did.
            held.store(0, Release);
        } else {
            count_and_open(held, word);
        }
        light_fence();
    }

    fn look(held: &Word) -> Option<u32> {
        heavy_fence().ok()?;
        // Relaxed: the fence has already ordered this read, and the read acquires nothing.
        Some(held.load(Relaxed))
    }
}

/// Frees a lock whose word is `word`. As a function of its own, it keeps the compiler from merging
/// the two stores of `Store::open` into one that depends on the load.
#[cold]
#[inline(never)]
fn count_and_open(held: &Word, word: u32) {
    // Release: the next holder sees what this one did.
    held.store(word.wrapping_add(1), Release);
}
