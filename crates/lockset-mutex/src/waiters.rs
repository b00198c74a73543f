//! The 32-bit word that records which threads wait for a mutex. This module defines the meaning of
//! the word's bits, and the transitions between its values.
//!
//! ```text
//!  31    13 12       6  5     4       3        2      1       0
//! +--------+----------+----+-----+--------+-------+-----+---------+
//! |SLEEPERS|GENERATION|STIR|STRAY|RESERVED|NAPPING|TOKEN|CONTENDER|
//! +--------+----------+----+-----+--------+-------+-----+---------+
//! ```
//!
//! The whole word is 0 exactly while no thread waits. The transitions are pure functions from one
//! value to the next, without atomics, so that they can be read and tested as a table.

/// Set while a thread is the *contender*, the one waiter that stays awake. Also set while `TOKEN`
/// offers that role to the sleeping waiters (the sleepers).
pub(crate) const CONTENDER: u32 = 1;
/// The contender's role is offered to the sleepers. A thread was woken to take the role, but has
/// not picked up this token yet.
pub(crate) const TOKEN: u32 = 1 << 1;
/// The contender sleeps as well, or is about to, and the next unlock has to wake it.
pub(crate) const NAPPING: u32 = 1 << 2;
/// Only the contender may take the lock. Either the contender has reserved it, or the last owner has
/// handed the lock over to it.
pub(crate) const RESERVED: u32 = 1 << 3;
/// The call that was meant to wake a sleeper for the token reported that it woke no thread. Perhaps
/// no sleeper has actually fallen asleep yet. So the next sleeper that reads the word may pick up
/// the token.
const STRAY: u32 = 1 << 4;
/// Flipped to change the word, so that a waiter that is about to fall asleep checks once more.
const STIR: u32 = 1 << 5;
/// The unit of the *generation* of the process whose threads wait. A forked child has another
/// generation than its parent, and none of the parent's threads.
const GENERATION: u32 = 1 << 6;
/// How many generations the word can tell apart.
pub(crate) const GENERATIONS: u32 = SLEEPER / GENERATION;
/// One *sleeper*: a thread that sleeps, or is about to, and is not the contender. While `TOKEN` is
/// set, the sleeper that will pick it up is not counted. There is room for 2¹⁹ - 1 sleepers.
pub(crate) const SLEEPER: u32 = 1 << 13;

/// Whether the word describes the threads of another process, from which this one was forked.
pub(crate) const fn is_inherited(state: u32, generation: u32) -> bool {
    state != 0 && state / GENERATION % GENERATIONS != generation
}

/// Returns the value in which a thread of this `generation` announces itself: `state`, or a value
/// without waiters if `state` has none of this process.
pub(crate) const fn adopt(state: u32, generation: u32) -> u32 {
    if state == 0 || is_inherited(state, generation) { generation * GENERATION } else { state }
}

/// Whether an unlock has to attend to the waiters. It has nothing to do if no thread waits, or if
/// the contender is awake or being woken, and will find the free lock by itself.
#[inline]
pub(crate) const fn needs_attention(state: u32) -> bool {
    if state == 0 {
        return false;
    }
    // Without this hint, an uncontended unlock would compute the second condition, too.
    core::hint::cold_path();
    state & (CONTENDER | NAPPING) != CONTENDER
}

/// Whether there are sleepers but no contender.
pub(crate) const fn role_is_vacant(state: u32) -> bool {
    state & CONTENDER == 0 && state >= SLEEPER
}

/// Whether threads wait, but none of them acts as the contender yet.
pub(crate) const fn all_sleep(state: u32) -> bool {
    state & TOKEN != 0 || role_is_vacant(state)
}

/// What a newcomer becomes when it begins to wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Place {
    Contender,
    Sleeper,
}

/// Announces a newcomer. It becomes the contender if no other thread waits.
pub(crate) const fn announce(state: u32) -> (u32, Place) {
    if state & CONTENDER != 0 || state >= SLEEPER {
        (state + SLEEPER, Place::Sleeper)
    } else {
        (state | CONTENDER, Place::Contender)
    }
}

/// Offers the role to the sleepers. `state` has sleepers and no contender.
pub(crate) const fn appoint(state: u32) -> u32 {
    (state | CONTENDER | TOKEN) - SLEEPER
}

/// Whether a sleeper that has read `state` may pick up the token. `is_called` means that a wake-up
/// ended its sleep.
///
/// A token is for the sleeper that was woken for it. The other sleepers leave the token alone, and
/// may sleep while `TOKEN` is set. But any sleeper may pick up the token if `STRAY` is set, or if
/// only one sleeper is left.
#[expect(clippy::fn_params_excessive_bools, reason = "not a public function")]
pub(crate) const fn may_pick_up(state: u32, is_called: bool) -> bool {
    let is_for_all = state & STRAY != 0 || state < SLEEPER;
    state & TOKEN != 0 && (is_called || is_for_all)
}

/// Lets a sleeper pick up the token, and so become the contender.
pub(crate) const fn pick_up(state: u32) -> u32 {
    state & !(TOKEN | STRAY)
}

/// Marks the token as stray after a wake-up call has woken no thread, so that any sleeper may pick
/// up the token. Returns `None` if the token is gone or already marked.
pub(crate) fn stray(state: u32) -> Option<u32> {
    (state & (TOKEN | STRAY) == TOKEN).then_some(state | STRAY)
}

/// Ends the role of a contender that got the lock.
pub(crate) const fn leave(state: u32) -> u32 {
    let left = state & !(CONTENDER | NAPPING | RESERVED);
    if left >= SLEEPER { left } else { 0 }
}

/// Removes a sleeper that gives up.
pub(crate) const fn withdraw(state: u32) -> u32 {
    let left = state - SLEEPER;
    if left < SLEEPER && left & CONTENDER == 0 { 0 } else { left }
}

/// Removes a contender that gives up, and offers the role to the sleepers, if there are any.
pub(crate) const fn resign(state: u32) -> u32 {
    let left = leave(state);
    if left >= SLEEPER { appoint(left) } else { left }
}

/// Changes the value, but not its meaning. If no thread waits, the value stays 0.
pub(crate) const fn stir(state: u32) -> u32 {
    if state == 0 { 0 } else { state ^ STIR }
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
        /// Whether a contender has got the lock and left the role, but has not yet unlocked and
        /// served the sleepers.
        owes_an_unlock: bool,
    }

    impl Situation {
        const IDLE: Self = Self { state: 0, sleepers: 0, contends: false, owes_an_unlock: false };

        /// The states after each possible next step. Every step is at most one exchange of the
        /// word.
        fn next(self) -> Vec<Self> {
            let mut next = Vec::new();
            if self.sleepers + u32::from(self.contends) < THREADS {
                next.push(match announce(adopt(self.state, LAST)) {
                    (state, Place::Contender) => Self { state, contends: true, ..self },
                    (state, Place::Sleeper) => Self { state, sleepers: self.sleepers + 1, ..self },
                });
            }
            if self.contends {
                next.push(Self { state: self.state | NAPPING, ..self });
                next.push(Self { state: self.state | RESERVED, ..self });
                let left = Self { contends: false, ..self };
                let state = leave(self.state);
                next.push(Self { state, owes_an_unlock: state != 0, ..left });
                next.push(Self { state: resign(self.state), ..left });
            }
            if self.sleepers > 0 {
                let one_less = Self { sleepers: self.sleepers - 1, ..self };
                for is_called in [false, true] {
                    if may_pick_up(self.state, is_called) {
                        let state = pick_up(self.state);
                        next.push(Self { state, contends: true, ..one_less });
                    } else {
                        next.push(Self { state: withdraw(self.state), ..one_less });
                    }
                }
            }
            next.extend(stray(self.state).map(|state| Self { state, ..self }));
            next.push(Self { state: self.state & !NAPPING, ..self });
            next.push(Self { state: stir(self.state), ..self });
            if role_is_vacant(self.state) {
                next.push(Self { state: appoint(self.state), owes_an_unlock: false, ..self });
                let state = appoint(self.state) | RESERVED;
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
            assert_eq!(state / SLEEPER + u32::from(has(TOKEN)), sleepers, "wrong count");
            assert_eq!(has(CONTENDER), contends || has(TOKEN), "wrong flag `CONTENDER`");
            assert_eq!(all_sleep(state), sleepers > 0 && !contends);
            assert!(!(contends && has(TOKEN)), "a token beside a contender");
            assert!(!has(NAPPING) || contends, "napping without a contender");
            assert!(!has(RESERVED) || has(CONTENDER), "reserved without a contender");
            assert!(!has(STRAY) || has(TOKEN), "stray without a token");
            assert!(!role_is_vacant(state) || owes_an_unlock, "no thread will serve the sleepers");
            assert!(
                !(has(TOKEN) && sleepers == 1) || may_pick_up(state, false),
                "the last sleeper must be allowed to pick up the token"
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
    fn no_newcomer_gets_the_role_before_a_sleeper() {
        assert_eq!(announce(0), (CONTENDER, Place::Contender));
        assert_eq!(announce(SLEEPER), (2 * SLEEPER, Place::Sleeper));
    }

    #[test]
    fn an_unlock_has_to_act_unless_the_contender_is_awake() {
        let idle = [0, CONTENDER, CONTENDER | RESERVED, CONTENDER + SLEEPER, CONTENDER | TOKEN];
        let urgent = [SLEEPER, CONTENDER | NAPPING];
        assert!(idle.into_iter().all(|state| !needs_attention(state)));
        assert!(urgent.into_iter().all(needs_attention));
    }

    #[test]
    fn the_role_is_vacant_if_sleepers_have_no_contender() {
        let vacant = [SLEEPER, SLEEPER | STIR, 2 * SLEEPER];
        assert!(vacant.into_iter().all(role_is_vacant));
        let others =
            [0, CONTENDER, CONTENDER + SLEEPER, CONTENDER | TOKEN, (CONTENDER | TOKEN) + SLEEPER];
        assert!(!others.into_iter().any(role_is_vacant));
    }

    #[test]
    fn a_token_is_for_the_woken_sleeper_unless_none_was_woken() {
        let token = (CONTENDER | TOKEN) + SLEEPER;
        assert!(may_pick_up(token, true));
        assert!(!may_pick_up(token, false));
        assert!(may_pick_up(token | STRAY, false), "any sleeper must get a stray token");
        assert!(may_pick_up(token - SLEEPER, false), "the last sleeper must get the token");
        assert!(!may_pick_up(CONTENDER + SLEEPER, true), "picked up without a token");
    }

    #[test]
    fn a_token_is_marked_as_stray_only_once() {
        let token = (CONTENDER | TOKEN) + SLEEPER;
        assert_eq!(stray(token), Some(token | STRAY));
        assert_eq!(stray(token | STRAY), None);
        assert_eq!(stray(CONTENDER + SLEEPER), None);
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
    fn a_stir_changes_the_value_but_not_its_meaning() {
        for state in [CONTENDER, SLEEPER, CONTENDER | TOKEN | RESERVED | STIR] {
            assert_ne!(stir(state), state);
            assert_eq!(stir(state) & !STIR, state & !STIR);
        }
        assert_eq!(stir(0), 0);
    }

    #[test]
    fn there_is_room_for_half_a_million_threads() {
        let full = u32::MAX / SLEEPER * SLEEPER;
        assert_eq!(full / SLEEPER + 1, 1 << 19);
        assert_eq!(withdraw(full) + SLEEPER, full);
    }
}
