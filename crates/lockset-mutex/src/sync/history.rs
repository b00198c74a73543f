//! What a thread remembers of its latest waits for a mutex. It decides when the thread yields its
//! processor, and when the thread tests whether a lock gets more done without it.

use core::cell::Cell;
use std::time::{Duration, Instant};

use crate::held;

/// What a thread has learned from its latest waits. A lock has no room for this, so it is kept in a
/// thread-local.
#[derive(Clone, Copy)]
pub(crate) struct History {
    /// The address of the lock that the thread last waited for. It is only compared.
    lock: usize,
    /// When the thread last had to wait.
    last: Instant,
    /// Since when the thread has used the contended lock without yielding its processor.
    slice_began: Instant,
    /// How many waits go unrecorded after the latest recorded one.
    unrecorded: u32,
    trial: Trial,
}

/// How far a thread is on the way to its next *trial*, in which it stays away from a lock and
/// compares the lock's speed with the speed before.
#[derive(Clone, Copy)]
enum Trial {
    /// The thread begins to measure after this many more waits.
    After(u32),
    /// The thread measures the speed of a lock for which it competes.
    Measuring { lock: usize, word: u32, began: Instant, waits: u32 },
}

/// How many sections all threads together have completed in a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Speed {
    sections: u32,
    time: Duration,
}

/// How long a thread uses a contended lock before it yields its processor.
///
/// If threads outnumber processors, the running threads can pass the lock between themselves until
/// the scheduler's next tick, milliseconds later. The other threads, and even a waiter that was
/// woken, do not run until then. A yield takes about a microsecond, a small part of this time.
const SLICE: Duration = Duration::from_micros(30);
/// The longest time between two waits of a thread that uses a contended lock. A thread that waits
/// less often has no slices, since a yield may lose the processor for a whole tick. Nor does it
/// make trials, since it loses little by competing.
const STREAK: Duration = Duration::from_micros(100);
/// Recording a wait reads the clock, and takes longer than a wait for a short section. So while
/// recorded waits are closer than this, more and more waits between them go unrecorded. The number
/// grows slowly, because a thread that skipped rare waits would miss that it is in a streak.
const CLOSE: Duration = Duration::from_micros(12);
/// The most waits in a row that go unrecorded.
const UNRECORDED: u32 = 7;
/// For how many recorded waits a thread measures a lock's speed before a trial.
const MEASURED: u32 = 8;
/// How many recorded waits follow a trial in which the lock was slower without the thread. They
/// take so long that such trials cost about 1 % of the time.
const REST: u32 = 256;

thread_local! {
    static HISTORY: Cell<Option<History>> = const { Cell::new(None) };
    /// How many of the next waits need not be recorded.
    static UNRECORDED_LEFT: Cell<u32> = const { Cell::new(0) };
}

impl History {
    /// Returns whether the wait that begins now may go unrecorded.
    #[inline]
    pub(crate) fn goes_unrecorded() -> bool {
        let count_down = |left: &Cell<u32>| left.replace(left.get().saturating_sub(1)) > 0;
        UNRECORDED_LEFT.try_with(count_down).unwrap_or(false)
    }

    /// Returns the thread's history, for a wait that begins now for the lock at this address.
    pub(crate) fn recall(lock: usize) -> Self {
        let now = Instant::now();
        let Ok(Some(before)) = HISTORY.try_with(Cell::get) else { return Self::new(lock, now) };
        before.continued(lock, now)
    }

    fn new(lock: usize, now: Instant) -> Self {
        Self { lock, last: now, slice_began: now, unrecorded: 0, trial: Trial::After(0) }
    }

    fn continued(self, lock: usize, now: Instant) -> Self {
        let gap = now - self.last;
        let is_streak = gap < STREAK;
        let unrecorded = if gap < CLOSE { UNRECORDED.min(self.unrecorded + 1) } else { 0 };
        // A thread that waits for several locks may hold one of them, and then should not yield.
        let slice_began = if is_streak && lock == self.lock { self.slice_began } else { now };
        let trial = match self.trial {
            // The lock may have been idle, and would seem slow.
            Trial::Measuring { .. } if !is_streak => Trial::After(0),
            trial => trial,
        };
        Self { lock, last: now, slice_began, unrecorded, trial }
    }

    /// Returns whether the thread has used the contended lock for a whole [`SLICE`].
    pub(crate) fn is_slice_over(&self) -> bool {
        self.last - self.slice_began > SLICE
    }

    /// Yields the processor, and begins a new slice.
    pub(crate) fn end_slice(&mut self) {
        super::step_aside();
        self.resume();
        self.slice_began = self.last;
    }

    /// Records that a long wait ends now. Its time does not count as a time without waits.
    pub(crate) fn resume(&mut self) {
        self.last = Instant::now();
    }

    /// Records a wait for a cold lock whose word `held` has this value. If a trial is due, returns
    /// the speed that the lock has had while this thread competed.
    pub(crate) fn measure(&mut self, held: u32) -> Option<Speed> {
        match &mut self.trial {
            Trial::After(waits @ 1..) => *waits -= 1,
            Trial::Measuring { lock, word, began, waits: MEASURED.. } if *lock == self.lock => {
                let sections = held::sections(*word, held);
                let speed = Speed { sections, time: self.last - *began };
                self.trial = Trial::After(REST);
                return Some(speed);
            }
            Trial::Measuring { waits, .. } if *waits < 4 * MEASURED => *waits += 1,
            // The rest is over, or the thread does not return to the lock that it has measured.
            _ => {
                let lock = self.lock;
                self.trial = Trial::Measuring { lock, word: held, began: self.last, waits: 1 };
            }
        }
        None
    }

    /// Returns whether `sections` since the beginning of this wait are faster than `speed`.
    pub(crate) fn is_faster(&self, sections: u32, speed: Speed) -> bool {
        Speed { sections, time: self.last.elapsed() }.exceeds(speed)
    }

    /// Records that the lock is hot. The next trial follows soon after the lock has cooled.
    pub(crate) fn note_heat(&mut self) {
        self.trial = Trial::After(0);
    }

    /// Stores the history for the thread's next wait.
    pub(crate) fn keep(self) {
        // A thread that is ending has no thread-locals any more, but may still wait.
        let _ = HISTORY.try_with(|history| history.set(Some(self)));
        let _ = UNRECORDED_LEFT.try_with(|left| left.set(self.unrecorded));
    }
}

impl Speed {
    fn exceeds(self, other: Self) -> bool {
        u128::from(self.sections) * other.time.as_nanos()
            > u128::from(other.sections) * self.time.as_nanos()
    }
}

#[cfg(test)]
mod tests {
    use std::iter;

    use super::*;

    const LOCK: usize = 8;
    const OTHER: usize = 16;
    const GAP: Duration = Duration::from_micros(3);

    fn first_wait() -> History {
        History::new(LOCK, Instant::now())
    }

    /// Plays 600 waits at intervals of `gap`, between which 10 sections end. `lock` gets the number
    /// of a wait. Returns the numbers of the waits with a trial, and the speeds before them.
    fn trials(
        mut history: History,
        gap: Duration,
        lock: impl Fn(u32) -> usize,
    ) -> Vec<(u32, Speed)> {
        let wait = |nth| {
            history = history.continued(lock(nth), history.last + gap);
            Some((nth, history.measure(20 * nth)?))
        };
        (0..600).filter_map(wait).collect()
    }

    #[test]
    fn only_a_thread_that_waits_often_for_one_lock_has_to_yield() {
        let first_yield = |gap, other| {
            let next = |before: &History| {
                let lock = if before.lock == LOCK { other } else { LOCK };
                Some(before.continued(lock, before.last + gap))
            };
            let waits = iter::successors(Some(first_wait()), next);
            waits.take(1_000).position(|wait| wait.is_slice_over())
        };
        assert_eq!(first_yield(SLICE / 10, LOCK), Some(11));
        assert_eq!(first_yield(STREAK, LOCK), None);
        assert_eq!(first_yield(SLICE / 10, OTHER), None);
    }

    #[test]
    fn only_close_waits_go_unrecorded() {
        let after = |before: History, gap| before.continued(LOCK, before.last + gap);
        let close = |waits| (0..waits).fold(first_wait(), |before, _| after(before, GAP));
        assert_eq!(close(100).unrecorded, UNRECORDED);
        assert_eq!(after(close(100), CLOSE).unrecorded, 0);
        close(2).keep();
        assert_eq!([(); 4].map(|()| History::goes_unrecorded()), [true, true, false, false]);
    }

    #[test]
    fn a_thread_measures_before_a_trial_and_rests_after_it() {
        let speed = Speed { sections: 10 * MEASURED, time: GAP * MEASURED };
        let period = MEASURED + REST + 1;
        let expected = [0, 1, 2].map(|nth| (MEASURED + nth * period, speed));
        assert_eq!(trials(first_wait(), GAP, |_| LOCK), expected);
    }

    #[test]
    fn a_thread_does_not_rest_after_it_has_seen_a_hot_lock() {
        let mut history = History { trial: Trial::After(REST), ..first_wait() };
        history.note_heat();
        assert_eq!(trials(history, GAP, |_| LOCK)[0].0, MEASURED);
    }

    #[test]
    fn a_thread_that_waits_rarely_makes_no_trial() {
        assert_eq!(trials(first_wait(), STREAK, |_| LOCK), []);
    }

    #[test]
    fn a_trial_is_for_the_lock_that_was_measured() {
        let first_trial = |lock: fn(u32) -> usize| trials(first_wait(), GAP, lock)[0].0;
        assert_eq!(first_trial(|nth| if nth % 11 == 0 { LOCK } else { OTHER }), 11);
        assert_eq!(first_trial(|nth| if nth == 0 { LOCK } else { OTHER }), 5 * MEASURED);
    }

    #[test]
    fn speeds_are_compared_by_sections_in_equal_times() {
        let speed = |sections, micros| Speed { sections, time: Duration::from_micros(micros) };
        assert!(speed(11, 1).exceeds(speed(100, 10)));
        assert!(!speed(10, 1).exceeds(speed(100, 10)));
        assert!(!speed(0, 1).exceeds(speed(0, 10)));
    }
}
