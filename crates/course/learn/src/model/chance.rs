//! Chooses interleavings by chance, for tests that are too long to run in all of them.
//!
//! Loom cannot be told which thread to run. So one thread has the *turn*, and all others yield. A
//! yield orders no memory, so loom still finds data races. The numbers come from a seed, and an
//! answer gets the same verdict in each run.

use std::hash::{DefaultHasher, Hash, Hasher};

use super::{State, Thread, world};

pub(super) struct Chance {
    seed: u64,
    draws: u64,
    turn: usize,
    /// How many more steps the thread with the turn may take.
    left: usize,
    /// Set if the other threads work against the unlucky one. See [`spoil`].
    spoiling: Option<Spoiling>,
}

/// When the turn of a thread that works against the unlucky one ends early.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Spoiling {
    /// When it has changed a value that the unlucky thread has read.
    UntilChange,
    /// Never, because the unlucky thread relies on no atomic.
    WholeTurn,
}

/// This thread gets one step at a time. So the others often come between its steps, and it loses
/// race after race.
pub(crate) const UNLUCKY: usize = 1;

/// The most steps in the turn of a spoiling thread. They are enough to lock and unlock.
const SPOILING_STEPS: usize = 40;

impl Chance {
    /// Creates the chance for one run of a test.
    pub(super) fn new(test: &str, run: usize) -> Self {
        Self { seed: hash((test, run)), draws: 0, turn: 0, left: 0, spoiling: None }
    }

    pub(super) fn below(&mut self, limit: usize) -> usize {
        self.draws += 1;
        (hash((self.seed, self.draws)) % limit as u64) as usize
    }

    /// Returns whether the thread `me` may take a step.
    fn admits(&mut self, me: usize, threads: &[Thread]) -> bool {
        let is_ready = |id: &usize| threads[*id].state == State::Ready;
        // A thread forgets its reads when one of the values changes.
        let has_reads = threads.get(UNLUCKY).is_some_and(|thread| !thread.reads.is_empty());
        let has_spoiled = self.spoiling == Some(Spoiling::UntilChange) && !has_reads;
        if self.left == 0 || !is_ready(&self.turn) || has_spoiled {
            let ready: Vec<_> = (0..threads.len()).filter(is_ready).collect();
            if self.spoiling.is_some() {
                self.turn = ready.iter().copied().find(|id| *id > self.turn).unwrap_or(ready[0]);
                self.left = if self.turn == UNLUCKY { 1 } else { SPOILING_STEPS };
                self.spoiling =
                    Some(if has_reads { Spoiling::UntilChange } else { Spoiling::WholeTurn });
            } else {
                self.turn = ready[self.below(ready.len())];
                let longest = [1, 3, 6, 12][(self.seed % 4) as usize];
                self.left = if self.turn == UNLUCKY { 1 } else { 1 + self.below(longest) };
            }
        }
        self.left -= usize::from(self.turn == me);
        self.turn == me
    }
}

fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

/// Returns when the thread `me` may take a step.
pub(super) fn wait_for_turn(me: usize) {
    let may_go = || {
        world(|world| match &mut world.chance {
            Some(chance) if world.threads[me].state == State::Ready && !world.is_alone => {
                chance.admits(me, &world.threads)
            }
            _ => true,
        })
    };
    while !may_go() {
        loom::thread::yield_now();
    }
}

/// Returns whether the others get to run when a thread has repeated its reads this often. Repeats
/// are no steps, so otherwise no lock would become free late in a spin of limited length.
pub(super) fn interrupts_spin(repeats: usize) -> bool {
    world(|world| {
        // The number is below 2¹⁵, and as likely to be small as large.
        let late = |chance: &Chance| ((1 << 14) | (chance.seed >> 50)) >> ((chance.seed >> 8) % 14);
        !world.is_alone && world.chance.as_ref().map(late) == Some(repeats as u64)
    })
}

/// Replaces chance by the worst luck, in a test that runs [by chance](super::Rules::by_chance).
/// After each step of the unlucky thread, the others run until what it has read is out of date.
pub(crate) fn spoil() {
    world(|world| world.chance.iter_mut().for_each(|it| it.spoiling = Some(Spoiling::WholeTurn)));
}

/// Returns one of `choices`, in a test that runs [by chance](super::Rules::by_chance).
pub(crate) fn pick<T: Copy>(choices: &[T]) -> T {
    world(|world| choices[world.chance.as_mut().map_or(0, |chance| chance.below(choices.len()))])
}
