//! The 32-bit word that says whether a mutex is held, and counts its critical sections.
//!
//! ```text
//!  31                 1   0
//! +--------------------+----+
//! |      SECTIONS      |HELD|
//! +--------------------+----+
//! ```
//!
//! Locking sets `HELD`. Unlocking adds 1, which clears `HELD` and carries into the count. So the
//! count costs no instruction, and a waiter can see how fast the other threads use the lock.
//!
//! The lock is *hot* while the count is about to wrap around. Its *heat* is the number of sections
//! until then. So a holder makes the lock hot by setting the count, and the lock cools by itself.
//! A lock that counts all the way up is hot for no reason, until the next waiter cools it.
//!
//! The contender sleeps on this word, after it has set all bits: [`PARKED`]. The addition that
//! unlocks returns that value and clears it, so an unlock needs no further access to the word.

/// Set while a thread holds the lock.
pub(crate) const HELD: u32 = 1;
/// The word of a held lock whose unlock has to wake the contender. A count that gets here by itself
/// costs one system call.
pub(crate) const PARKED: u32 = u32::MAX;
/// The unit of the count.
const SECTION: u32 = 2;
/// The highest heat. At 4 ns for a section, it lasts for two milliseconds.
const HOTTEST: u32 = 1 << 19;
/// The word of a held lock whose count reaches 0 after some tens of milliseconds at the earliest.
pub(crate) const COUNTING: u32 = (32 * HOTTEST * SECTION).wrapping_neg() | HELD;

#[inline]
pub(crate) const fn is_free(word: u32) -> bool {
    word & HELD == 0
}

/// Returns how many sections have ended between two values of the word. The result means nothing
/// if a thread has set the count in between.
pub(crate) const fn sections(before: u32, after: u32) -> u32 {
    (after & !HELD).wrapping_sub(before & !HELD) / SECTION
}

/// Returns for how many more sections the lock is hot; 0 if it is not hot.
#[inline]
pub(crate) const fn heat(word: u32) -> u32 {
    let left = sections(word, 0);
    // The last count is that of `PARKED`.
    if left > 1 && left <= HOTTEST { left } else { 0 }
}

/// Returns the word of a held lock with this heat, or with the highest possible heat.
pub(crate) const fn with_heat(heat: u32) -> u32 {
    let heat = if heat < HOTTEST { heat } else { HOTTEST };
    (heat * SECTION).wrapping_neg() | HELD
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the word after an unlock and the next lock.
    fn next(word: u32) -> u32 {
        let unlocked = word.wrapping_add(1);
        assert!(is_free(unlocked));
        unlocked | HELD
    }

    #[test]
    fn each_unlock_counts_a_section_even_if_the_count_wraps_around() {
        for first in [HELD, with_heat(1), with_heat(2)] {
            assert!(!is_free(first));
            assert_eq!(sections(first - HELD, first), 0);
            assert_eq!(sections(first, first.wrapping_add(1)), 1);
            assert_eq!(sections(first, next(next(next(first)))), 3);
        }
    }

    #[test]
    fn a_lock_cools_with_each_section_and_then_stays_cold() {
        let words = std::iter::successors(Some(with_heat(3)), |word| Some(next(*word)));
        assert_eq!(words.map(heat).take(6).collect::<Vec<_>>(), [3, 2, 0, 0, 0, 0]);
    }

    #[test]
    fn a_lock_with_a_parked_contender_is_held_and_cold_and_its_unlock_clears_the_mark() {
        assert!(!is_free(PARKED));
        assert_eq!(heat(PARKED), 0);
        assert_eq!(next(PARKED), HELD);
    }

    #[test]
    fn heat_is_limited() {
        assert_eq!(with_heat(0), HELD);
        assert_eq!(heat(COUNTING), 0);
        assert_eq!(heat(with_heat(u32::MAX)), HOTTEST);
        assert_eq!(heat(with_heat(HOTTEST) - SECTION), 0);
    }
}
