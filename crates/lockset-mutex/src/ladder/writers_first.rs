//! Reader-writer stage 2, **writers first**: a waiting writer keeps new readers out.
//!
//! *The flaw of stage 1*: readers can starve a writer. Here a writer announces itself before it
//! waits, and a reader enters only if no writer has announced itself. The readers that hold the
//! lock leave one after the other, and then the writer enters.
//!
//! This turns the flaw around: as long as the waits of writers overlap, the readers starve. And a
//! thread must not read twice, since a writer may arrive between the two reads.
//!
//! # Notes about memory ordering
//!
//! As in stage 1, entering is an Acquire exchange, and leaving is a Release. An announcement
//! publishes no data, so it is Relaxed.
//!
//! # Source
//!
//! The "second problem" of P. Courtois, F. Heymans and D. Parnas, *Concurrent Control with
//! "Readers" and "Writers"* (1971).

use core::sync::atomic::Ordering::{Acquire, Relaxed, Release};

use lock_api::{GuardNoSend, RawRwLock};

use crate::sync::Word;

/// The bits that count the readers. If all are set, a writer holds the lock.
const HOLDERS: u32 = 0x3FF;
/// The unit of the other bits, which count the waiting writers. Linux has no more threads than that
/// count has values. If it overflowed, readers could pass the writers, but not join a holder.
const WAITING: u32 = HOLDERS + 1;

/// A reader-writer lock that lets readers in only if no writer holds it or waits for it. It admits
/// 1,022 readers at once.
#[derive(Debug)]
pub struct WritersFirst {
    word: Word,
}

// SAFETY: a writer enters only if there is no holder, and sets all bits of `HOLDERS`. Readers never
// reach that value, and never change it. The orderings are those of the notes above.
unsafe impl RawRwLock for WritersFirst {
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
        self.word.fetch_add(WAITING, Relaxed);
        self.wait_to_enter(|word| Some(a_writer(word)?.wrapping_sub(WAITING)))
    }

    fn try_lock_exclusive(&self) -> Option<GuardNoSend> {
        self.enter(a_writer).ok()
    }

    // SAFETY: the caller is the writer.
    unsafe fn unlock_exclusive(&self, _guard: GuardNoSend) {
        self.leave(HOLDERS);
    }

    fn is_locked(&self) -> bool {
        self.word.load(Relaxed) & HOLDERS != 0
    }

    fn is_locked_exclusive(&self) -> bool {
        self.word.load(Relaxed) & HOLDERS == HOLDERS
    }
}

/// A waiting writer makes the word larger than any number of readers.
fn one_more_reader(word: u32) -> Option<u32> {
    (word < HOLDERS - 1).then(|| word + 1)
}

fn a_writer(word: u32) -> Option<u32> {
    (word & HOLDERS == 0).then_some(word | HOLDERS)
}

impl WritersFirst {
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
        if self.word.fetch_sub(part, Release) & HOLDERS == part {
            self.word.wake(u32::MAX);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{HOLDERS, one_more_reader};

    #[test]
    fn no_number_of_readers_looks_like_a_writer() {
        assert_eq!(one_more_reader(HOLDERS - 2), Some(HOLDERS - 1));
        assert_eq!(one_more_reader(HOLDERS - 1), None);
    }
}
