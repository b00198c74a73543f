//! The number of permits: how to read it, how to change it, and the atomic word that counts the
//! free permits.
//!
//! | bits of the word | meaning |
//! |---|---|
//! | 0 and 1 | the *flags*: none, [`GRACE`], [`WAITERS`] or [`CLOSED`] |
//! | the others | the number of free permits, with a sign. A negative number is a *debt*: more permits are held than the limit allows |

use core::fmt;
use core::sync::atomic::Ordering::{Acquire, Relaxed};

use crate::sync::Word;
use crate::{Policy, SemaphoreWith};

/// The most permits that a semaphore can have.
// Besides the flags, the word has a sign bit. The count cannot overflow: it is the limit minus the
// permits in use, and neither is ever more than this.
pub const MAX_PERMITS: usize = usize::MAX >> (FLAGS + 1);

impl<P: Policy> SemaphoreWith<P> {
    /// Returns the total number of permits, including the permits that are held.
    #[must_use]
    pub fn limit(&self) -> usize {
        // Relaxed: the number carries no data.
        self.limit.load(Relaxed)
    }

    /// Changes the total number of permits, and returns the old number.
    ///
    /// If more permits are held than the new limit allows, their holders keep them. The excess is a
    /// debt: released permits first pay off the debt, and only later releases make permits free.
    /// Waiters that want more permits than the new limit allows get
    /// [`AcquireError::TooMany`](crate::AcquireError::TooMany), unless the semaphore is
    /// [`growing`](Self::growing).
    ///
    /// # Errors
    ///
    /// [`LimitError`], without any change, if `permits` is more than [`MAX_PERMITS`].
    ///
    /// ```
    /// use lockset::Semaphore;
    ///
    /// let semaphore = Semaphore::new(3);
    /// let mut held = semaphore.acquire(3).unwrap();
    /// assert_eq!(semaphore.set_limit(2), Ok(3));
    /// drop(held.split(1));
    /// assert_eq!(semaphore.in_use(), 2);
    /// assert_eq!(semaphore.available(), 0);
    /// drop(held);
    /// assert_eq!(semaphore.available(), 2);
    /// ```
    pub fn set_limit(&self, permits: usize) -> Result<usize, LimitError> {
        if permits > MAX_PERMITS {
            return Err(LimitError { asked: permits });
        }
        Ok(self.adjust(|| {
            // Relaxed, both: the limit changes only with the queue locked.
            let old = self.limit.load(Relaxed);
            self.limit.store(permits, Relaxed);
            if permits < old {
                // Relaxed: taking permits away publishes no other data.
                self.word.fetch_sub(units(old - permits), Relaxed);
            } else {
                self.give_back(permits - old);
            }
            old
        }))
    }

    /// Raises the limit by `n`. If more permits are held than the old limit allows, the excess is a
    /// debt. The new permits first pay off that debt, and the remaining new permits become free.
    ///
    /// # Errors
    ///
    /// [`LimitError`], without any change, if the new limit would be more than [`MAX_PERMITS`].
    pub fn add_permits(&self, n: usize) -> Result<(), LimitError> {
        self.adjust(|| {
            // Relaxed: the limit changes only with the queue locked.
            let asked = self.limit.load(Relaxed).saturating_add(n);
            if asked > MAX_PERMITS {
                return Err(LimitError { asked });
            }
            // Relaxed: as above.
            self.limit.store(asked, Relaxed);
            self.give_back(n);
            Ok(())
        })
    }

    /// Removes up to `n` free permits, which lowers the limit. Returns how many were removed.
    ///
    /// ```
    /// use lockset::Semaphore;
    ///
    /// let semaphore = Semaphore::new(3);
    /// let held = semaphore.acquire(1).unwrap();
    /// assert_eq!(semaphore.forget_permits(5), 2);
    /// assert_eq!(semaphore.limit(), 1);
    /// assert_eq!(semaphore.in_use(), 1);
    /// # drop(held);
    /// ```
    pub fn forget_permits(&self, n: usize) -> usize {
        self.adjust(|| {
            let forgotten = self.change_word(|free| {
                let free = usize::try_from(free).unwrap_or(0);
                -free.min(n).cast_signed()
            });
            let forgotten = forgotten.unsigned_abs();
            // Relaxed: the limit changes only with the queue locked.
            self.limit.fetch_sub(forgotten, Relaxed);
            forgotten
        })
    }

    /// Returns how many permits are free.
    #[must_use]
    pub fn available(&self) -> usize {
        // Relaxed: the number carries no data.
        free(self.word.load(Relaxed)).try_into().unwrap_or(0)
    }

    /// Returns how many permits are in use: held, or granted to a waiter that has not woken up yet.
    #[must_use]
    pub fn in_use(&self) -> usize {
        let queue = self.queue.lock();
        // Relaxed: as above. The limit does not change while the queue is locked.
        let free = free(self.word.load(Relaxed));
        let in_use = self.limit().saturating_add_signed(free.saturating_neg());
        drop(queue);
        in_use
    }

    /// Returns how many threads and tasks wait.
    #[must_use]
    pub fn waiting(&self) -> usize {
        self.queue.lock().len()
    }

    /// Removes `n` held permits. They first pay off the debt, if there is one. Each of the `n`
    /// permits that the debt does not use up lowers the limit by one.
    pub(crate) fn forget(&self, n: usize) {
        self.adjust(|| {
            let paid = self.change_word(|free| {
                let debt = free.min(0).unsigned_abs();
                debt.min(n).cast_signed()
            });
            // Relaxed: the limit changes only with the queue locked. It does not fall below zero,
            // since the number of permits in use is at most the limit plus the debt.
            self.limit.fetch_sub(n - paid.unsigned_abs(), Relaxed);
        });
    }

    /// Adds `change(free)` to the number of free permits, and returns what was added. The caller
    /// has locked the queue.
    fn change_word(&self, change: impl Fn(isize) -> isize) -> isize {
        // Relaxed: the exchange below detects a stale value.
        let mut seen = self.word.load(Relaxed);
        loop {
            let more = change(free(seen));
            let next = seen.wrapping_add(units(more.cast_unsigned()));
            // Relaxed, both: nothing is released or acquired, so no other data has to be ordered.
            match self.word.compare_exchange_weak(seen, next, Relaxed, Relaxed) {
                Ok(_) => return more,
                Err(newer) => seen = newer,
            }
        }
    }
}

/// The requested limit is more than a semaphore supports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LimitError {
    /// The requested total number of permits.
    pub asked: usize,
}

impl fmt::Display for LimitError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let asked = self.asked;
        write!(f, "a limit of {asked} permits is too high: the maximum is {MAX_PERMITS}")
    }
}

impl core::error::Error for LimitError {}

/// The first waiter is a thread that has been called, and running threads may overtake it until its
/// grace period ends. Only the policy [`Turns`](crate::Turns) sets this flag.
pub(crate) const GRACE: usize = 1;
/// The queue has to be served when permits are released.
pub(crate) const WAITERS: usize = 2;
/// No more permits are granted. This has the bits of both other flags, so a test for either of them
/// also notices a closed semaphore.
pub(crate) const CLOSED: usize = GRACE | WAITERS;
/// How many bits of the word are flags.
const FLAGS: u32 = 2;

/// Converts `n` permits to the word's unit, for adding and subtracting.
pub(crate) const fn units(n: usize) -> usize {
    n << FLAGS
}

/// Returns the number of free permits. The number is negative if more permits are held than the
/// limit allows.
pub(crate) const fn free(word: usize) -> isize {
    // The shift keeps the sign.
    word.cast_signed() >> FLAGS
}

/// Returns whether `n` permits are free.
pub(crate) const fn has(word: usize, n: usize) -> bool {
    let free = free(word);
    free >= 0 && free.cast_unsigned() >= n
}

pub(crate) const fn is_closed(word: usize) -> bool {
    flags(word) == CLOSED
}

pub(crate) const fn flags(word: usize) -> usize {
    word & CLOSED
}

/// Returns `word` with `flags` in place of its own.
pub(crate) const fn with_flags(word: usize, flags: usize) -> usize {
    word & !CLOSED | flags
}

/// The result of an attempt to take permits without queueing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Try {
    Taken,
    /// Too few permits are free, or other requests wait for them.
    Busy,
    Closed,
}

/// Takes `n` permits. Fails if fewer than `n` permits are free, or if the word has one of the bits
/// in `obstacles`. With any obstacle, it fails if the semaphore is closed. A request for zero
/// permits fails only then.
#[inline]
pub(crate) fn take(word: &Word, n: usize, obstacles: usize) -> Try {
    // Acquire: a thread that finds the semaphore closed sees what happened before the closing.
    let mut seen = word.load(Acquire);
    loop {
        // One test covers all flags, which keeps the usual case short.
        if seen & obstacles != 0 || n == 0 || !has(seen, n) {
            return match n {
                _ if is_closed(seen) => Try::Closed,
                0 => Try::Taken,
                _ => Try::Busy,
            };
        }
        // Acquire on success: the thread sees what happened before the permits were released. On
        // failure: as for the load above.
        match word.compare_exchange_weak(seen, seen - units(n), Acquire, Acquire) {
            Ok(_) => return Try::Taken,
            Err(newer) => seen = newer,
        }
    }
}
