//! The 32-bit word that records which threads wait for a mutex. This module defines the meaning of
//! the word's bits, and the transitions between its values.
//!
//! ```text
//!  31    12 11       5   4      3       2       1        0
//! +--------+----------+------+------+--------+------+---------+
//! |SLEEPERS|GENERATION|TOGGLE|MISSED|RESERVED|WAKING|CONTENDER|
//! +--------+----------+------+------+--------+------+---------+
//! ```
//!
//! | `CONTENDER` | `WAKING` | `MISSED` | `RESERVED` | `SLEEPERS` | meaning |
//! |---|---|---|---|---|---|
//! | 0 | 0 | 0 | 0 | 0 | No thread waits. |
//! | 1 | 0 | 0 | any | any | A thread acts as the contender. |
//! | 0 | 0 | 0 | 0 | 1 or more | The last contender holds the lock. Its unlock wakes a sleeper. |
//! | 1 | 1 | 0 | any | any | No thread acts as the contender yet. The woken sleeper will take over. |
//! | 1 | 1 | 1 | any | any | The same, but any sleeper may take over. |
//!
//! No other combination occurs. `TOGGLE` and `GENERATION` do not change the meaning of a row.
//!
//! The whole word is 0 exactly while no thread waits. The transitions are pure functions from one
//! value to the next, without atomics, so that they can be read and tested as a table.

/// The place of the *contender*, the first waiter, is taken: by a thread that acts as the
/// contender, or by a wake-up that is under way.
pub(crate) const CONTENDER: u32 = 1;
/// A sleeper is being woken to become the contender, and has not taken over yet.
pub(crate) const WAKING: u32 = 1 << 1;
/// Only the contender may take the lock. The contender or a fair unlock has reserved it.
pub(crate) const RESERVED: u32 = 1 << 2;
/// The wake-up is not known to have reached a thread, so any sleeper may take over.
const MISSED: u32 = 1 << 3;
/// Flipped by a cancellation, so that a thread that is about to fall asleep checks once more.
const TOGGLE: u32 = 1 << 4;
/// The unit of the *generation* of the process whose threads wait. A forked child has another
/// generation than its parent, and none of the parent's threads.
const GENERATION: u32 = 1 << 5;
/// How many generations the word can tell apart.
pub(crate) const GENERATIONS: u32 = SLEEPER / GENERATION;
/// One *sleeper*: a waiter behind the contender. While `WAKING` is set, the sleeper that will take
/// over is not counted. There is room for 2²⁰ - 1 sleepers.
pub(crate) const SLEEPER: u32 = 1 << 12;

/// Whether the word describes the threads of another process, from which this one was forked.
pub(crate) const fn is_inherited(state: u32, generation: u32) -> bool {
    state != 0 && state / GENERATION % GENERATIONS != generation
}

/// Returns the value in which a thread of this `generation` announces itself: `state`, or a value
/// without waiters if `state` has none of this process.
pub(crate) const fn adopt(state: u32, generation: u32) -> u32 {
    if state == 0 || is_inherited(state, generation) { generation * GENERATION } else { state }
}

/// Whether a thread acts as the contender.
#[inline]
pub(crate) const fn has_contender(state: u32) -> bool {
    state & (CONTENDER | WAKING) == CONTENDER
}

/// Whether there are sleepers, but neither a contender nor a wake-up under way.
pub(crate) const fn needs_contender(state: u32) -> bool {
    state & CONTENDER == 0 && state >= SLEEPER
}

/// Whether threads wait, but none of them acts as the contender yet.
pub(crate) const fn all_sleep(state: u32) -> bool {
    state != 0 && !has_contender(state)
}

/// What a newcomer becomes when it begins to wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    Contender,
    Sleeper,
}

/// Announces a newcomer. It becomes the contender if no other thread waits.
pub(crate) const fn announce(state: u32) -> (u32, Role) {
    if state & CONTENDER != 0 || state >= SLEEPER {
        (state + SLEEPER, Role::Sleeper)
    } else {
        (state | CONTENDER, Role::Contender)
    }
}

/// Begins the wake-up of a sleeper, if the lock [needs a contender](needs_contender). The caller
/// then has to wake one.
pub(crate) const fn begin_wake_up(state: u32) -> u32 {
    if needs_contender(state) { (state | CONTENDER | WAKING) - SLEEPER } else { state }
}

/// Lets any sleeper take over. Returns `None` if one has done so, or if `MISSED` is set already.
pub(crate) fn mark_missed(state: u32) -> Option<u32> {
    (state & (WAKING | MISSED) == WAKING).then_some(state | MISSED)
}

/// Whether a sleeper that has read `state` may take over as the contender.
///
/// Only the woken sleeper may, so that the sleepers keep their order. But any sleeper may if
/// `MISSED` is set, or if it is the only one.
#[expect(clippy::fn_params_excessive_bools, reason = "not a public function")]
pub(crate) const fn may_take_over(state: u32, was_woken: bool) -> bool {
    let is_for_all = state & MISSED != 0 || state < SLEEPER;
    state & WAKING != 0 && (was_woken || is_for_all)
}

/// Makes a sleeper the contender.
pub(crate) const fn take_over(state: u32) -> u32 {
    state & !(WAKING | MISSED)
}

/// Removes the contender, which has got the lock or gives up.
pub(crate) const fn leave(state: u32) -> u32 {
    let left = state & !(CONTENDER | RESERVED);
    if left >= SLEEPER { left } else { 0 }
}

/// Removes a sleeper that gives up.
pub(crate) const fn withdraw(state: u32) -> u32 {
    let left = state - SLEEPER;
    if left < SLEEPER && left & CONTENDER == 0 { 0 } else { left }
}

/// Changes the value, but not its meaning. If no thread waits, the value stays 0.
pub(crate) const fn toggle(state: u32) -> u32 {
    if state == 0 { 0 } else { state ^ TOGGLE }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    /// The most threads that wait at once.
    const THREADS: u32 = 4;
    /// The generation that has all bits set.
    const LAST: u32 = GENERATIONS - 1;

    /// The word, together with the actual state of the threads whose steps changed it.
    #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
    struct Situation {
        state: u32,
        /// Threads that sleep or are about to.
        sleepers: u32,
        /// Whether a thread acts as the contender.
        contends: bool,
        /// Whether a contender has got the lock but has not yet unlocked and woken a sleeper.
        owes_an_unlock: bool,
    }

    impl Situation {
        const IDLE: Self = Self { state: 0, sleepers: 0, contends: false, owes_an_unlock: false };

        /// The states after each possible next step. Every step is at most one atomic operation
        /// on the word.
        fn next(self) -> Vec<Self> {
            let mut next = Vec::new();
            if self.sleepers + u32::from(self.contends) < THREADS {
                next.push(match announce(adopt(self.state, LAST)) {
                    (state, Role::Contender) => Self { state, contends: true, ..self },
                    (state, Role::Sleeper) => Self { state, sleepers: self.sleepers + 1, ..self },
                });
            }
            if self.contends {
                next.push(Self { state: self.state | RESERVED, ..self });
                let left = Self { contends: false, ..self };
                let state = leave(self.state);
                next.push(Self { state, owes_an_unlock: state != 0, ..left });
                next.push(Self { state: begin_wake_up(state), ..left });
            }
            if self.sleepers > 0 {
                let one_less = Self { sleepers: self.sleepers - 1, ..self };
                for was_woken in [false, true] {
                    if may_take_over(self.state, was_woken) {
                        let state = take_over(self.state);
                        next.push(Self { state, contends: true, ..one_less });
                    } else {
                        next.push(Self { state: withdraw(self.state), ..one_less });
                    }
                }
            }
            next.extend(mark_missed(self.state).map(|state| Self { state, ..self }));
            next.push(Self { state: toggle(self.state), ..self });
            if needs_contender(self.state) {
                next.push(Self { state: begin_wake_up(self.state), owes_an_unlock: false, ..self });
                let state = begin_wake_up(self.state) | RESERVED;
                next.push(Self { state, owes_an_unlock: false, ..self });
            } else {
                next.push(Self { owes_an_unlock: false, ..self });
            }
            next
        }

        fn require_the_invariants(self) {
            let Self { state, sleepers, contends, owes_an_unlock, .. } = self;
            let has = |bit| state & bit != 0;
            assert_eq!(state == 0, !contends && sleepers == 0, "must be 0 iff no thread waits");
            assert!(!is_inherited(state, LAST), "the generation is lost");
            assert_eq!(state / SLEEPER + u32::from(has(WAKING)), sleepers, "wrong count");
            assert_eq!(has(CONTENDER), contends || has(WAKING), "wrong flag `CONTENDER`");
            assert_eq!(all_sleep(state), sleepers > 0 && !contends);
            assert!(!(contends && has(WAKING)), "a wake-up beside a contender");
            assert_eq!(has_contender(state), contends);
            assert!(!has(RESERVED) || has(CONTENDER), "reserved without a contender");
            assert!(!has(MISSED) || has(WAKING), "missed without a wake-up");
            assert!(!needs_contender(state) || owes_an_unlock, "no thread will serve the sleepers");
            assert!(
                !(has(WAKING) && sleepers == 1) || may_take_over(state, false),
                "the last sleeper must be allowed to take over"
            );
        }
    }

    /// Walks through every state that a few threads can reach.
    #[test]
    fn every_step_keeps_the_invariants() {
        let mut seen = BTreeSet::new();
        let mut new = vec![Situation::IDLE];
        while let Some(situation) = new.pop() {
            if seen.insert(situation) {
                situation.require_the_invariants();
                new.extend(situation.next());
            }
        }
        // The walk has set every flag.
        let flags = seen.iter().fold(0, |flags, situation| flags | situation.state);
        assert_eq!(flags % SLEEPER, SLEEPER - 1);
    }

    #[test]
    fn no_newcomer_becomes_the_contender_before_a_sleeper() {
        assert_eq!(announce(0), (CONTENDER, Role::Contender));
        assert_eq!(announce(SLEEPER), (2 * SLEEPER, Role::Sleeper));
    }

    #[test]
    fn sleepers_need_a_contender_unless_one_is_there_or_being_woken() {
        let needy = [SLEEPER, SLEEPER | TOGGLE, 2 * SLEEPER];
        assert!(needy.into_iter().all(needs_contender));
        let others =
            [0, CONTENDER, CONTENDER + SLEEPER, CONTENDER | WAKING, (CONTENDER | WAKING) + SLEEPER];
        assert!(!others.into_iter().any(needs_contender));
    }

    #[test]
    fn only_the_woken_sleeper_takes_over_unless_the_wake_up_was_missed() {
        let waking = (CONTENDER | WAKING) + SLEEPER;
        assert!(may_take_over(waking, true));
        assert!(!may_take_over(waking, false));
        assert!(may_take_over(waking | MISSED, false), "any sleeper may follow a missed wake-up");
        assert!(may_take_over(waking - SLEEPER, false), "the last sleeper must take over");
        assert!(!may_take_over(CONTENDER + SLEEPER, true), "took over without a wake-up");
    }

    #[test]
    fn a_wake_up_is_marked_as_missed_only_once() {
        let waking = (CONTENDER | WAKING) + SLEEPER;
        assert_eq!(mark_missed(waking), Some(waking | MISSED));
        assert_eq!(mark_missed(waking | MISSED), None);
        assert_eq!(mark_missed(CONTENDER + SLEEPER), None);
    }

    #[test]
    fn only_the_waiters_of_another_generation_are_forgotten() {
        let parents = announce(adopt(0, 1)).0 | RESERVED | (3 * SLEEPER);
        assert_eq!(adopt(parents, 1), parents);
        for child in (0..GENERATIONS).filter(|generation| *generation != 1) {
            assert_eq!(adopt(parents, child), adopt(0, child));
        }
    }

    #[test]
    fn a_sleeper_that_gives_up_leaves_the_other_one_counted() {
        assert_eq!(withdraw(2 * SLEEPER), SLEEPER);
    }

    #[test]
    fn a_cancellation_changes_the_value_but_not_its_meaning() {
        for state in [CONTENDER, SLEEPER, CONTENDER | WAKING | RESERVED | TOGGLE] {
            assert_ne!(toggle(state), state);
            assert_eq!(toggle(state) & !TOGGLE, state & !TOGGLE);
        }
        assert_eq!(toggle(0), 0);
    }

    #[test]
    fn there_is_room_for_a_million_threads() {
        let full = u32::MAX / SLEEPER * SLEEPER;
        assert_eq!(full / SLEEPER + 1, 1 << 20);
        assert_eq!(withdraw(full) + SLEEPER, full);
    }
}
