//! Stage 3, **waiters flag**: call the kernel only if a thread waits.
//!
//! *The flaw of stage 2*: even if no thread waits, a thousand releases make a thousand system
//! calls.
//!
//! Here one atomic word contains the number of free permits, and a flag that says whether a thread
//! sleeps, or is about to. A thread that finds too few permits sets the flag, and sleeps only if
//! the word has not changed since. A release adds its permits with one `fetch_add`, which also
//! returns the flag. If the flag is set, the release clears it and wakes all sleepers. A woken
//! thread that still finds too few permits sets the flag again.
//!
//! No wake-up is lost, because the permits and the flag are in *one* word, so all threads see that
//! word's changes in the same order. If permits are added before the flag is set, the exchange that
//! sets
//! the flag sees those permits. If permits are added afterwards, the release sees the flag. With
//! two words, a release could miss the flag while the waiter misses the permits.
//!
//! The flag has to be cleared before the wake-up. If it were cleared afterwards, a thread could
//! arrive just after the wake-up, find the flag still set, and go to sleep. The clearing would then
//! hide that thread from later releases. The mutant `flag-cleared-after-wake` clears the flag too
//! late. (A mutant is a patch that must make a test fail.)
//!
//! | | |
//! |---|---|
//! | state | the number of free permits, and a flag |
//! | read-modify-writes for an uncontended acquire and release | 2 |
//! | system calls for an uncontended acquire and release | 0 |
//! | overtaking | without limit, as in stage 2 |
//! | many permits at once | the permits are granted together; smaller requests may starve a large request |
//!
//! # Notes about memory ordering
//!
//! As in stage 2, the addition of permits (Release) synchronizes with the exchange that takes them
//! (Acquire), even if other exchanges come in between. Setting and clearing the flag is Relaxed:
//! the flag carries no data, and the single order of the word's changes is enough.
//!
//! # Source
//!
//! POSIX semaphores in glibc 2.21 and later keep the number of waiters and the number of permits in
//! one word (`nptl/sem_waitcommon.c`).
//!
//! ```
//! use lockset::semaphore::ladder::{Calls, RawSemaphore, WaitersFlag};
//!
//! let semaphore = WaitersFlag::new(1);
//! let calls = Calls::of_this_thread();
//! drop(semaphore.acquire(1));
//! assert_eq!(calls.sleeps(), 0);
//! assert_eq!(calls.wakes(), 0);
//! ```

use core::sync::atomic::Ordering::{Acquire, Relaxed, Release};

use super::{Held, RawSemaphore, kernel};
use crate::sync::Word32;

/// The flag: a thread sleeps, or is about to, so a release has to wake all sleepers.
const WAITERS: u32 = 1;
/// One permit, in the word's other bits.
const PERMIT: u32 = 2;

/// How many sleepers a release wakes: all, as in stage 2.
const ALL: u32 = u32::MAX;

/// A semaphore of one word, which knows whether a thread waits.
#[derive(Debug)]
pub struct WaitersFlag {
    word: Word32,
}

impl RawSemaphore for WaitersFlag {
    fn new(permits: u32) -> Self {
        Self { word: Word32::new(permits * PERMIT) }
    }

    fn acquire(&self, n: u32) -> Held<'_, Self> {
        loop {
            let seen = match self.take(n) {
                Ok(held) => return held,
                Err(seen) => seen,
            };
            if seen & WAITERS != 0 || self.raise_flag(seen) {
                kernel::sleep(&self.word, seen | WAITERS);
            }
        }
    }

    fn try_acquire(&self, n: u32) -> Option<Held<'_, Self>> {
        self.take(n).ok()
    }

    fn release(&self, n: u32) {
        if self.word.fetch_add(n * PERMIT, Release) & WAITERS != 0 {
            self.wake();
        }
    }

    fn available(&self) -> u32 {
        self.word.load(Relaxed) / PERMIT
    }
}

impl WaitersFlag {
    /// Takes `n` permits, or returns the word's value if there are too few.
    fn take(&self, n: u32) -> Result<Held<'_, Self>, u32> {
        let mut seen = self.word.load(Relaxed);
        while seen / PERMIT >= n {
            match self.word.compare_exchange_weak(seen, seen - n * PERMIT, Acquire, Relaxed) {
                Ok(_) => return Ok(Held::new(self, n)),
                Err(newer) => seen = newer,
            }
        }
        Err(seen)
    }

    /// Sets the flag if the word still has the value `seen`, and returns whether it did. If the
    /// word has changed, there may be enough permits.
    fn raise_flag(&self, seen: u32) -> bool {
        self.word.compare_exchange(seen, seen | WAITERS, Relaxed, Relaxed).is_ok()
    }

    #[cold]
    fn wake(&self) {
        self.word.fetch_and(!WAITERS, Relaxed);
        kernel::wake(&self.word, ALL);
    }
}
