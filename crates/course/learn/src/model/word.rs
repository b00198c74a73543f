//! The words of shared memory, on which atomics, futexes, mutexes, condition variables and
//! semaphores are built.
//!
//! # Notes about memory ordering
//!
//! See the parent module.

use std::sync::atomic::Ordering::{self, SeqCst};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use loom::sync::atomic::AtomicU64;

use super::causes::{Done, Wake};
use super::chance;
use super::{
    At, State, Wakes, block, fence, has_expired, is_alone, me, name, newest, note, repeats, switch,
    touch, world,
};
use crate::story::{self, Phase, fail};

/// A thread that repeats a read this often, while the value stays the same, would do so forever.
const ENDLESS: usize = 1_100_000;

/// A loop with a long back-off counts as endless earlier: after this time. Where a waiter has to
/// sleep, that refuses the answer. So there it also needs this many repeats, on however slow a
/// machine.
const LONG: Duration = Duration::from_secs(1);
const MANY: usize = 20_000;

/// A read that has been in an endless loop counts as one after this many repeats of another value,
/// and at once for the same value. Otherwise each new ticket would cost all repeats again.
const AGAIN: usize = 64;

/// For how many turns an interrupted spin lets the others run: enough for a holder to unlock.
const INTERRUPTION: usize = 20;

/// The reads that are known to be in endless loops, each with a value that keeps it there. This
/// lasts from one test to the next.
static SPINS: Mutex<Vec<(At, u64)>> = Mutex::new(Vec::new());

/// How sure the model is that a thread spins.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Spin {
    /// The thread does not spin, or it has shown that it would do so forever.
    Certain,
    /// It has repeated a read that was in an endless loop before.
    Guessed,
    /// The run would fail by that guess, so the thread goes on until it is certain.
    Doubted,
}

/// An operation that may end for no reason.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Whim {
    Sleep,
    Exchange,
}

impl Whim {
    /// Returns whether this thread's operation ends for no reason.
    fn strikes(self) -> bool {
        let me = me();
        world(|world| {
            let whims = &mut world.threads[me].whims;
            match &mut world.chance {
                _ if world.rules.wakes != Wakes::Spuriously => false,
                Some(chance) => chance.below(3) > 0,
                None if whims.contains(&self) => false,
                None => {
                    whims.push(self);
                    true
                }
            }
        })
    }
}

/// An operation on a [`Word`].
#[derive(Clone, Copy)]
pub(crate) enum Operation {
    Load,
    Store(u64),
    Swap(u64),
    Exchange { expected: u64, new: u64, failure: Ordering },
    Add(u64),
    Or(u64),
    And(u64),
    Xor(u64),
}

impl Operation {
    fn result(self, old: u64) -> u64 {
        match self {
            Self::Store(new) | Self::Swap(new) => new,
            Self::Exchange { expected, new, .. } if old == expected => new,
            Self::Load | Self::Exchange { .. } => old,
            Self::Add(value) => old.wrapping_add(value),
            Self::Or(value) => old | value,
            Self::And(value) => old & value,
            Self::Xor(value) => old ^ value,
        }
    }
}

/// A place in shared memory: an atomic, or what another type of `sync` waits on.
pub(crate) struct Word {
    pub(crate) id: usize,
    atomic: AtomicU64,
}

impl Word {
    pub(crate) fn new(value: u64) -> Self {
        let id = world(|world| world.values.len());
        let value = world(|world| world.initial.get(id).copied()).unwrap_or(value);
        world(|world| world.values.push(value));
        Self { id, atomic: AtomicU64::new(value) }
    }

    /// Returns the newest value. This is not a step.
    pub(crate) fn value(&self) -> u64 {
        world(|world| world.values[self.id])
    }

    /// Lets other threads run first. Loom tries all orders of the steps that touch this word.
    pub(crate) fn touch(&self) {
        touch(&self.atomic);
    }

    /// Does an atomic operation, and returns the value that it saw. `describe` gets that value and
    /// the value that the operation left.
    pub(crate) fn apply(
        &self,
        operation: Operation,
        order: Ordering,
        at: At,
        describe: &dyn Fn(u64, u64) -> String,
    ) -> u64 {
        let me = me();
        let is_repeat = world(|world| {
            world.threads[me].reads.iter().any(|(place, id, _)| *id == self.id && *place == at)
        });
        if is_repeat && let Some(value) = self.repeat(operation, at) {
            return value;
        }
        let may_be_old = !is_repeat && self.may_be_old(order);
        let atomic = &self.atomic;
        let seen = switch(|| match operation {
            _ if is_alone() => self.value(),
            Operation::Load if may_be_old => atomic.load(order),
            Operation::Load => newest(atomic, order),
            Operation::Store(new) | Operation::Swap(new) => atomic.swap(new, order),
            Operation::Exchange { expected, new, failure } => {
                atomic.compare_exchange(expected, new, order, failure).unwrap_or_else(|seen| seen)
            }
            Operation::Add(value) => atomic.fetch_add(value, order),
            Operation::Or(value) => atomic.fetch_or(value, order),
            Operation::And(value) => atomic.fetch_and(value, order),
            Operation::Xor(value) => atomic.fetch_xor(value, order),
        });
        let old = self.value();
        let new = operation.result(old);
        let remark = if seen == old { "" } else { ", an old value" };
        let step = story::step(describe(seen, new) + remark, Some(at));
        world(|world| {
            world.log.operations.push(Done {
                word: self.id,
                step,
                operation,
                order,
                seen,
                old,
                new,
            })
        });
        match operation {
            Operation::Exchange { expected, failure, .. } if seen != expected => note(failure),
            _ => note(order),
        }
        world(|world| {
            if new == old {
                world.threads[me].last_repeated = None;
                let reads = &mut world.threads[me].reads;
                reads.retain(|(place, id, _)| *id != self.id || *place != at);
                return reads.push((at, self.id, seen));
            }
            world.values[self.id] = new;
            for (id, thread) in world.threads.iter_mut().enumerate() {
                let reads_it = thread.reads.iter().any(|(_, word, _)| *word == self.id);
                if reads_it && thread.state == State::Spinning {
                    thread.resume(id);
                } else if reads_it || id == me {
                    thread.forget_reads();
                }
            }
        });
        seen
    }

    /// Returns whether a load may see an old value.
    ///
    /// Loom lets even a `SeqCst` load do that, and so would reject some correct locks. Here it does
    /// so only if it could pass the thread's latest write, because that is not `SeqCst`.
    fn may_be_old(&self, order: Ordering) -> bool {
        world(|world| {
            world.rules.orderings && (order != SeqCst || world.log.can_be_passed(self.id))
        })
    }

    /// Returns whether a `compare_exchange_weak` that would succeed fails for no reason.
    pub(crate) fn fails_weakly(&self, expected: u64) -> bool {
        let fails = self.value() == expected && Whim::Exchange.strikes();
        if fails {
            // The thread will read the same value again, and that is no spinning.
            let me = me();
            world(|world| world.threads[me].forget_reads());
        }
        fails
    }

    /// Answers a repeated read without a step, if nothing has changed. If the loop is endless, this
    /// waits for a change instead, and returns `None`.
    fn repeat(&self, operation: Operation, at: At) -> Option<u64> {
        let me = me();
        let value = self.value();
        let (is_endless, is_all_new, begins_round) = world(|world| {
            let thread = &mut world.threads[me];
            let nth = thread.reads.iter().position(|read| *read == (at, self.id, value));
            let nth = nth.filter(|_| operation.result(value) == value)?;
            let begins_round = thread.last_repeated.replace(nth).is_some_and(|last| nth <= last);
            thread.repeats += 1;
            // Reading the clock would take most of a repeat's time.
            let looks = thread.repeats < 1000 || thread.repeats.is_multiple_of(100);
            let is_long = looks
                && thread.repeats_since.get_or_insert_with(Instant::now).elapsed() > LONG
                && (world.rules.may_spin || thread.repeats >= MANY);
            let is_new = |(_, id, seen): &(At, usize, u64)| world.values[*id] == *seen;
            let is_all_new = thread.reads.iter().all(is_new);
            Some((is_long || thread.repeats >= ENDLESS, is_all_new, begins_round))
        })?;
        story::make_progress();
        if chance::interrupts_spin(repeats()) {
            (0..INTERRUPTION).for_each(|_| self.touch());
            return None;
        }
        // A loop with several reads is suspended only after a whole round without news: earlier, it
        // may have read what ends it. That is also the same read in each run, as loom requires.
        if !begins_round {
            return Some(value);
        }
        let spin = world(|world| world.threads[me].spin);
        let mut spins = SPINS.lock().unwrap_or_else(PoisonError::into_inner);
        let is_known = spins.contains(&(at, value));
        let is_likely = is_known || (repeats() >= AGAIN && spins.iter().any(|spin| spin.0 == at));
        if !is_endless && (spin == Spin::Doubted || !is_all_new || !is_likely) {
            return Some(value);
        }
        spins.extend((!is_known).then_some((at, value)));
        drop(spins);
        story::with(|story| story.set_phase(me, Phase::Spinning));
        if spin != Spin::Doubted {
            let step =
                story::step("spins: it repeats that until the value changes".into(), Some(at));
            if !world(|world| world.rules.may_spin) {
                fail(format!(
                    "{} spins from step {step} on, and keeps looking for as long as it has to wait. \
                     In this exercise, a waiter has to sleep until another thread wakes it.",
                    name(me)
                ));
            }
        }
        if !is_endless {
            world(|world| world.threads[me].spin = Spin::Guessed);
        }
        block(State::Spinning);
        world(|world| world.threads[me].spin == Spin::Doubted).then_some(value)
    }

    /// Sleeps until a wake-up for this word, or until the deadline if there is one. Returns whether
    /// the deadline ended the sleep.
    #[expect(clippy::fn_params_excessive_bools, reason = "not a public function")]
    pub(crate) fn sleep(&self, text: &str, has_deadline: bool, at: At) -> bool {
        let me = me();
        if has_deadline && has_expired() {
            story::step(format!("{text} times out at once"), Some(at));
            return true;
        }
        if Whim::Sleep.strikes() {
            story::step(format!("{text} returns without a wake-up, which it may"), Some(at));
            return false;
        }
        story::with(|story| story.set_phase(me, Phase::Asleep));
        story::step(format!("{text} falls asleep"), Some(at));
        block(State::Asleep { word: self.id, value: self.value(), has_deadline });
        world(|world| std::mem::take(&mut world.threads[me].has_timed_out))
    }

    /// Wakes up to `count` threads that sleep on this word.
    pub(crate) fn wake(&self, text: &str, count: usize, at: At) {
        world(|world| {
            let sleeps_here =
                |state| matches!(state, State::Asleep { word, .. } if word == self.id);
            let mut woken: Vec<_> = (0..world.threads.len())
                .filter(|id| sleeps_here(world.threads[*id].state))
                .collect();
            woken.sort_by_key(|id| world.threads[*id].since);
            if world.rules.wakes == Wakes::Newest {
                woken.reverse();
            }
            woken.truncate(count);
            woken.iter().for_each(|id| world.threads[*id].resume(*id));
            let names: Vec<_> = woken.iter().map(|id| name(*id)).collect();
            let whom = if names.is_empty() { "no thread".to_owned() } else { names.join(" and ") };
            let step = story::step(format!("{text} wakes {whom}"), Some(at));
            world.log.wakes.push(Wake { word: self.id, step, woken: woken.first().copied() });
        });
    }

    /// Uses the word as a mutex. Its value is the holder's number plus one, or 0.
    pub(crate) fn lock(&self, name: &str, at: At) {
        let me = me();
        loop {
            self.touch();
            let Some(holder) = (self.value() as usize).checked_sub(1) else { break };
            story::step(format!("waits for {name}"), Some(at));
            block(State::Locking { word: self.id, holder });
        }
        fence(SeqCst);
        world(|world| {
            world.values[self.id] = me as u64 + 1;
            world.has_mutex = true;
            world.threads[me].forget_reads();
        });
    }

    pub(crate) fn unlock(&self) {
        fence(SeqCst);
        world(|world| {
            world.values[self.id] = 0;
            for (id, thread) in world.threads.iter_mut().enumerate() {
                if matches!(thread.state, State::Locking { word, .. } if word == self.id) {
                    thread.resume(id);
                }
            }
        });
    }

    /// Uses the word as a semaphore. Its value is the number of free permits.
    pub(crate) fn acquire(&self, name: &'static str, at: At) {
        let me = me();
        self.touch();
        while self.value() == 0 {
            story::with(|story| story.set_phase(me, Phase::Asleep));
            story::step(format!("{name}.acquire() waits for a permit"), Some(at));
            block(State::Acquiring { word: self.id, name });
            self.touch();
        }
        fence(SeqCst);
        world(|world| {
            world.values[self.id] -= 1;
            world.threads[me].forget_reads();
        });
        story::step(format!("{name}.acquire() takes a permit: {} free", self.value()), Some(at));
    }

    /// Adds a permit. All waiters compete for it, so each of them gets it in some interleaving.
    pub(crate) fn release(&self, name: &str, at: At) {
        self.touch();
        fence(SeqCst);
        world(|world| {
            world.values[self.id] = world.values[self.id].saturating_add(1);
            for (id, thread) in world.threads.iter_mut().enumerate() {
                if matches!(thread.state, State::Acquiring { word, .. } if word == self.id) {
                    thread.resume(id);
                }
            }
        });
        story::step(format!("{name}.release() adds a permit: {} free", self.value()), Some(at));
    }
}
