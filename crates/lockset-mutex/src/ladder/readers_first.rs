//! Reader-writer stage 1, **readers first**: the lock counts its readers.
//!
//! *The flaw of every mutex*: threads that only read exclude each other, although they cannot
//! disturb each other. Here the word is the number of readers, or `WRITER`. A reader enters unless
//! a writer holds the lock. A writer enters only if the word is 0.
//!
//! So a waiting writer leaves no trace in the word. As long as the sections of readers overlap, the
//! word never reaches 0, and the writer starves.
//!
//! # Notes about memory ordering
//!
//! Entering is an Acquire exchange, and leaving is a Release. A reader needs its Release, too:
//! otherwise it could read what the next writer writes. All changes of the word are
//! read-modify-writes, so a writer synchronizes with every earlier reader, not only with the last.
//!
//! # Source
//!
//! The "first problem" of P. Courtois, F. Heymans and D. Parnas, *Concurrent Control with "Readers"
//! and "Writers"* (1971).

use core::sync::atomic::Ordering::{Acquire, Relaxed, Release};

use lock_api::{GuardNoSend, RawRwLock};

use crate::sync::Word;

const WRITER: u32 = u32::MAX;

/// A reader-writer lock that lets readers in whenever no writer holds it.
#[derive(Debug)]
pub struct ReadersFirst {
    word: Word,
}

// SAFETY: a writer enters only by the exchange from 0, and a reader never changes `WRITER`. The
// number of readers stays below `WRITER`. The orderings are those of the notes above.
unsafe impl RawRwLock for ReadersFirst {
    const INIT: Self = Self { word: Word::new(0) };

    type SharedGuard = GuardNoSend;
    type ExclusiveGuard = GuardNoSend;

    fn lock_shared(&self) -> GuardNoSend {
        self.wait_to_enter(one_more_reader)
    }

    fn try_lock_shared(&self) -> Option<GuardNoSend> {
        self.enter(one_more_reader).ok()
    }

    // SAFETY: the caller is counted as a reader.
    unsafe fn unlock_shared(&self, _guard: GuardNoSend) {
        self.leave(1);
    }

    fn lock_exclusive(&self) -> GuardNoSend {
        self.wait_to_enter(a_writer)
    }

    fn try_lock_exclusive(&self) -> Option<GuardNoSend> {
        self.enter(a_writer).ok()
    }

    // SAFETY: the caller is the writer.
    unsafe fn unlock_exclusive(&self, _guard: GuardNoSend) {
        self.leave(WRITER);
    }

    fn is_locked(&self) -> bool {
        self.word.load(Relaxed) != 0
    }

    fn is_locked_exclusive(&self) -> bool {
        self.word.load(Relaxed) == WRITER
    }
}

fn one_more_reader(word: u32) -> Option<u32> {
    (word < WRITER - 1).then(|| word + 1)
}

fn a_writer(word: u32) -> Option<u32> {
    (word == 0).then_some(WRITER)
}

impl ReadersFirst {
    /// Changes the word by `rule`. If the rule refuses, returns the word that it refused.
    fn enter(&self, rule: fn(u32) -> Option<u32>) -> Result<GuardNoSend, u32> {
        let mut word = self.word.load(Relaxed);
        loop {
            match self.word.compare_exchange(word, rule(word).ok_or(word)?, Acquire, Relaxed) {
                Ok(_) => return Ok(GuardNoSend::new()),
                Err(newer) => word = newer,
            }
        }
    }

    fn wait_to_enter(&self, rule: fn(u32) -> Option<u32>) -> GuardNoSend {
        loop {
            match self.enter(rule) {
                Ok(guard) => return guard,
                Err(refused) => _ = self.word.wait(refused, None),
            }
        }
    }

    /// Takes the caller's `part` out of the word. The last holder wakes all waiters.
    fn leave(&self, part: u32) {
        if self.word.fetch_sub(part, Release) == part {
            self.word.wake(u32::MAX);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{WRITER, one_more_reader};

    #[test]
    fn no_number_of_readers_looks_like_a_writer() {
        assert_eq!(one_more_reader(WRITER - 2), Some(WRITER - 1));
        assert_eq!(one_more_reader(WRITER - 1), None);
    }
}
