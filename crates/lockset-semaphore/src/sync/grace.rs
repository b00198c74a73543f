//! The clock of a grace period: the time in which running threads may overtake the first waiter.

use core::cell::Cell;
use core::sync::atomic::AtomicU32;
use core::sync::atomic::Ordering::Relaxed;
use std::sync::LazyLock;
use std::time::Instant;

/// How long a grace period lasts. With less, the threads switch more often. With more, the last
/// waiter of a long queue waits longer: each waiter ahead of it may use up a period.
const GRACE_MICROS: u32 = 500;

/// The most checks in a row for which a thread does not read the clock. A read takes as long as
/// acquiring and releasing a permit several times.
const MAX_SKIPS: u32 = 7;

/// The grace period of a semaphore's first waiter.
#[derive(Debug)]
pub(crate) struct Grace {
    /// A value of [`now`]. It changes only with the queue locked.
    began: AtomicU32,
}

impl Grace {
    pub(crate) const fn new() -> Self {
        Self { began: AtomicU32::new(0) }
    }

    pub(crate) fn begin(&self) {
        // Relaxed: see `began`.
        self.began.store(now(), Relaxed);
    }

    pub(crate) fn is_running(&self) -> bool {
        is_running(self.began(), now())
    }

    /// Like [`is_running`](Self::is_running), but a thread that calls this often may notice the end
    /// up to [`MAX_SKIPS`] calls late.
    #[inline]
    pub(crate) fn seems_to_run(&self) -> bool {
        let mut checks = CHECKS.get();
        let seems_to_run = checks.check(self.began(), now);
        CHECKS.set(checks);
        seems_to_run
    }

    /// Yields if this thread has used permits during the period, and returns whether it did so.
    ///
    /// The waiter has not run in its whole grace period, so it may be waiting for this processor.
    /// If the thread slept instead, a busy machine would soon have all threads asleep but one.
    pub(crate) fn yield_after_overtaking(&self) -> bool {
        let checks = CHECKS.replace(Checks::NONE);
        let has_overtaken = checks.began == self.began() && checks.count > 0;
        if has_overtaken {
            lockset_sync::yield_now();
        }
        has_overtaken
    }

    #[inline]
    fn began(&self) -> u32 {
        // Relaxed: the time publishes no data. A stale value is that of an earlier period, which
        // only makes a thread join the queue too early.
        self.began.load(Relaxed)
    }
}

/// Returns the microseconds since the first call. The number wraps around after 71 minutes. So a
/// waiter that has been first for just that long may get a second grace period.
fn now() -> u32 {
    static START: LazyLock<Instant> = LazyLock::new(Instant::now);
    START.elapsed().as_micros() as u32
}

const fn is_running(began: u32, now: u32) -> bool {
    now.wrapping_sub(began) < GRACE_MICROS
}

thread_local! {
    /// The value has no destructor, so a thread that is ending can still use it.
    static CHECKS: Cell<Checks> = const { Cell::new(Checks::NONE) };
}

/// How often a thread has found the latest grace period running.
#[derive(Clone, Copy)]
struct Checks {
    began: u32,
    count: u32,
    /// The count at which the thread reads the clock again.
    due: u32,
}

impl Checks {
    const NONE: Self = Self { began: 0, count: 0, due: 0 };

    /// Skips one read of the clock for every eight earlier checks. So a thread with long holds skips
    /// none. If all its holds are alike, a thread is late by at most an eighth of the period.
    #[inline]
    fn check(&mut self, began: u32, now: impl FnOnce() -> u32) -> bool {
        if self.began != began {
            *self = Self { began, ..Self::NONE };
        }
        if self.count == self.due {
            if !is_running(began, now()) {
                return false;
            }
            self.due += 1 + MAX_SKIPS.min(self.count / 8);
        }
        self.count += 1;
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns how often a thread overtakes, if its `nth` attempt is at the time `at(nth)` of the
    /// grace period.
    fn overtakings(checks: &mut Checks, began: u32, at: impl Fn(u32) -> u32) -> u32 {
        let is_refused = |nth: &u32| !checks.check(began, || began.wrapping_add(at(*nth)));
        (0..100_000).find(is_refused).expect("the grace period ends")
    }

    #[test]
    fn a_thread_with_even_holds_is_late_by_at_most_an_eighth() {
        let mut checks = Checks::NONE;
        for hold in 1..2 * GRACE_MICROS {
            // In some of these periods, the clock wraps around.
            let began = u32::MAX - hold;
            let count = overtakings(&mut checks, began, |nth| nth * hold);
            let last = (count - 1) * hold;
            assert!(count * hold >= GRACE_MICROS, "holds of {hold}: refused after {last}");
            assert!(last <= GRACE_MICROS + GRACE_MICROS / 8, "holds of {hold}: until {last}");
        }
    }

    #[test]
    fn a_thread_whose_holds_become_long_overtakes_at_most_seven_more_times() {
        let mut checks = Checks::NONE;
        for quick in 0..300 {
            let at = |nth| if nth < quick { 0 } else { GRACE_MICROS };
            let late = overtakings(&mut checks, quick, at) - quick;
            assert!(late <= (quick / 8).min(7), "{late} times after {quick} quick ones");
            assert!(!checks.check(quick, || quick + GRACE_MICROS), "the period has begun again");
        }
    }

    #[test]
    fn a_thread_with_short_holds_rarely_reads_the_clock() {
        let mut checks = Checks::NONE;
        let reads = Cell::new(0);
        let count = overtakings(&mut checks, 1, |nth| {
            reads.set(reads.get() + 1);
            nth / 10
        });
        assert!(reads.get() < count / 7, "{reads:?} reads in {count} checks");
    }
}
