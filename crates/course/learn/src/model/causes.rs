//! Finds the cause of a failure in the log of a run, and puts it into words.
//!
//! # Notes about memory ordering
//!
//! The orderings here are those that the reader's code has used.

use std::sync::atomic::Ordering::{self, AcqRel, Acquire, Release, SeqCst};

use super::requests::describe_request;
use super::{At, Operation, State, World, me, name, world};
use crate::story;

/// What has happened in a run. Each entry has the number of its step.
#[derive(Default)]
pub(super) struct Log {
    pub(super) operations: Vec<Done>,
    pub(super) wakes: Vec<Wake>,
    /// The steps at which a thread got what it had asked for.
    pub(super) entries: Vec<usize>,
    /// The ordering of each atomic operation and each fence.
    orderings: Vec<(usize, Ordering)>,
    /// The accesses to plain data, and whether each was a write.
    accesses: Vec<(usize, bool)>,
}

/// An atomic operation that has happened.
pub(super) struct Done {
    pub(super) word: usize,
    pub(super) step: usize,
    pub(super) operation: Operation,
    pub(super) order: Ordering,
    /// The value that the operation saw, the newest one before it, and the one that it left.
    pub(super) seen: u64,
    pub(super) old: u64,
    pub(super) new: u64,
}

/// A wake-up, and a thread that it woke.
pub(super) struct Wake {
    pub(super) word: usize,
    pub(super) step: usize,
    pub(super) woken: Option<usize>,
}

impl Log {
    /// Returns whether this thread's latest write is to another word than `word`, and neither it
    /// nor a later fence is `SeqCst`. A load of `word` may then happen first.
    pub(super) fn can_be_passed(&self, word: usize) -> bool {
        let me = me();
        let is_write = |done: &&Done| actor(done.step) == me && done.old != done.new;
        let Some(write) = self.operations.iter().rfind(is_write) else { return false };
        let is_fence = |step: usize| self.operations.iter().all(|done| done.step != step);
        let is_fenced = self.orderings.iter().any(|&(step, order)| {
            order == SeqCst && step > write.step && actor(step) == me && is_fence(step)
        });
        write.word != word && write.order != SeqCst && !is_fenced
    }
}

fn actor(step: usize) -> usize {
    story::with(|story| story.steps[step - 1].actor)
}

/// Explains why no thread can go on.
pub(super) fn of_deadlock(world: &World) -> String {
    // A thread that waits for a mutex is the cause only if no other thread is stuck.
    let mut stuck: Vec<_> = world.threads.iter().enumerate().collect();
    stuck.sort_by_key(|(id, thread)| match thread.state {
        State::Locking { holder, .. } => (usize::from(holder != *id) * 2, thread.since),
        _ => (1, thread.since),
    });
    let sentence = stuck.into_iter().find_map(|(id, _)| why_stuck(world, id));
    sentence.unwrap_or_default() + &gap(&world.log)
}

fn why_stuck(world: &World, id: usize) -> Option<String> {
    let who = name(id);
    let since = world.threads[id].since;
    Some(match world.threads[id].state {
        State::Ready | State::Settling | State::Joining | State::Done => return None,
        State::Spinning => format!(
            "{who} spins from step {since} on, and no thread will ever change the value that it \
             reads."
        ),
        State::Locking { holder, .. } if holder == id => format!(
            "{who} locks a mutex at step {since} that it holds already, and waits for itself \
             forever. A guard lives until it is dropped."
        ),
        State::Locking { holder, .. } => format!(
            "{who} waits for a mutex from step {since} on, and {} will never unlock it.",
            name(holder)
        ),
        State::Acquiring { name: semaphore, .. } => {
            let is_blocked = |state| matches!(state, State::Locking { holder, .. } if holder == id);
            let blocked = world.threads.iter().position(|other| is_blocked(other.state));
            let cause = blocked.map(|other| {
                format!(" It holds a mutex that {} needs. `acquire` unlocks nothing.", name(other))
            });
            format!(
                "{who} waits for a permit of `{semaphore}` from step {since} on, and no thread \
                 will release one.{}",
                cause.unwrap_or_default()
            )
        }
        State::Asleep { word, value, .. } => {
            let cause = erased_mark(world, id, word, value)
                .or_else(|| stale_load(&world.log, id))
                .unwrap_or_else(|| {
                    missed_wake_up(world, id, word)
                        + &silent_change(world, id, word, value).unwrap_or_default()
                });
            let request = describe_request(world, id);
            format!(
                "{who} fell asleep at step {since} and no thread will wake it. {cause}{request}"
            )
        }
    })
}

/// Finds a holder that took the lock by writing another value than the one on which `sleeper`
/// sleeps, and that then woke no thread.
fn erased_mark(world: &World, sleeper: usize, word: usize, value: u64) -> Option<String> {
    let log = &world.log;
    let entry = *log.entries.last()?;
    let holder = actor(entry);
    let taken = log.operations.iter().rfind(|done| {
        done.word == word && done.step < entry && actor(done.step) == holder && done.old != done.new
    })?;
    let has_woken = log.wakes.iter().any(|wake| wake.word == word && wake.step > entry);
    let restores = |done: &Done| done.word == word && done.step >= taken.step && done.new == value;
    if taken.step < world.threads[sleeper].since || log.operations.iter().any(restores) || has_woken
    {
        return None;
    }
    // A newcomer may take the lock that way. It is the woken thread that has to mark it again.
    let woken = log.wakes.iter().rfind(|wake| wake.word == word).and_then(|wake| wake.woken);
    if taken.old != value && woken.is_some_and(|woken| woken != holder) {
        return None;
    }
    let advice = match woken == Some(holder) {
        true => " A woken thread cannot know whether others still sleep, and has to assume it.",
        false => "",
    };
    let holder = name(holder);
    Some(format!(
        "At step {}, {holder} took the lock as {}, not as {}. So the state said that no thread \
         sleeps, and the unlock of {holder} woke none.{advice}",
        taken.step,
        constant(taken.new),
        constant(value),
    ))
}

/// Finds a thread whose last operation was a load that saw an old value.
fn stale_load(log: &Log, sleeper: usize) -> Option<String> {
    let mut others = log.operations.iter().filter(|done| actor(done.step) != sleeper);
    let load = others.next_back().filter(|done| done.seen != done.old)?;
    Some(format!(
        "The load of step {} saw an old value, so {} did not know of the sleeper. A load may pass \
         an earlier write to another atomic, unless both are `SeqCst`.",
        load.step,
        name(actor(load.step))
    ))
}

/// Returns a remark if the value on which `sleeper` sleeps was replaced, and no wake-up followed.
fn silent_change(world: &World, sleeper: usize, word: usize, value: u64) -> Option<String> {
    let mut changes = world.log.operations.iter().filter(|done| done.word == word);
    let change = changes.rfind(|done| done.old == value && done.new != value)?;
    let has_woken = world.log.wakes.iter().any(|it| it.word == word && it.step > change.step);
    (change.step > world.threads[sleeper].since && !has_woken).then(|| {
        format!(
            " At step {}, {} replaced {} by {}, and no wake-up followed.",
            change.step,
            name(actor(change.step)),
            constant(value),
            constant(change.new)
        )
    })
}

/// Returns the value of a futex, by the name that the reader has for it.
fn constant(word: u64) -> String {
    let value = word >> 32;
    let source = story::SOURCE.get().map_or("", |(_, source)| source);
    let ending = format!(": u32 = {value};");
    let line = source.lines().find_map(|line| line.split_once(&ending));
    let name = line.and_then(|(before, _)| Some(before.rsplit_once("const ")?.1));
    name.map_or_else(|| value.to_string(), |name| format!("`{name}` ({value})"))
}

fn missed_wake_up(world: &World, sleeper: usize, word: usize) -> String {
    let Some(last) = world.log.wakes.iter().rfind(|wake| wake.word == word) else {
        return "No thread sends a wake-up to where it sleeps.".to_owned();
    };
    let step = last.step;
    let Some(other) = last.woken.filter(|_| step > world.threads[sleeper].since) else {
        return format!("The last wake-up came before that, at step {step}.");
    };
    let woken = &world.threads[other];
    let other = name(other);
    if matches!(woken.state, State::Asleep { .. }) {
        return format!(
            "The wake-up of step {step} went to {other}, which could not use it, and fell asleep \
             again at step {}.",
            woken.since
        );
    }
    format!(
        "{other} used the wake-up of step {step}. What has changed since then would let {} go on, \
         but no thread sent a wake-up for it.",
        name(sleeper)
    )
}

/// Returns a remark if a thread has loaded and stored a word, and another wrote to it in between.
pub(crate) fn explain_gap() -> String {
    world(|world| gap(&world.log))
}

fn gap(log: &Log) -> String {
    let remark = log.operations.iter().enumerate().rev().find_map(|(index, store)| {
        let earlier = log.operations[..index].iter().rev().filter(|done| done.word == store.word);
        let load = earlier.clone().find(|done| actor(done.step) == actor(store.step))?;
        let between = earlier
            .take_while(|done| done.step > load.step)
            .find(|done| !matches!(done.operation, Operation::Load))?;
        matches!((load.operation, store.operation), (Operation::Load, Operation::Store(_))).then(
            || {
                format!(
                    " The load of step {} and the store of step {} are two steps, and {} came in \
                 between, at step {}.",
                    load.step,
                    store.step,
                    name(actor(between.step)),
                    between.step
                )
            },
        )
    });
    remark.unwrap_or_default()
}

/// Returns the steps at which a compare-and-swap of `thread` has found another value than it
/// expected.
pub(crate) fn lost_exchanges(thread: usize) -> Vec<usize> {
    let is_lost = |done: &&Done| match done.operation {
        Operation::Exchange { expected, .. } => done.seen != expected && actor(done.step) == thread,
        _ => false,
    };
    world(|world| world.log.operations.iter().filter(is_lost).map(|done| done.step).collect())
}

/// Records the ordering of the latest step.
pub(crate) fn note(order: Ordering) {
    let step = story::with(|story| story.steps.len());
    world(|world| world.log.orderings.push((step, order)));
}

/// Records an access to plain data, and returns whether loom has to check it.
#[expect(clippy::fn_params_excessive_bools, reason = "not a public function")]
pub(crate) fn access(is_write: bool, text: String, at: At) -> bool {
    let step = story::step(text, Some(at));
    world(|world| {
        world.threads[me()].fences.clear();
        world.log.accesses.push((step, is_write));
        world.rules.orderings
    })
}

/// Explains why the latest access to plain data is a data race.
pub(crate) fn explain_race() -> String {
    world(|world| {
        let log = &world.log;
        let &(now, is_write) = log.accesses.last()?;
        let conflicts =
            |(step, wrote): &&(usize, bool)| actor(*step) != actor(now) && (*wrote || is_write);
        let after = |half: Ordering, start: usize, thread: usize| {
            let fits = |&&(step, order): &&(usize, Ordering)| {
                [half, AcqRel, SeqCst].contains(&order) && step > start && actor(step) == thread
            };
            log.orderings.iter().find(fits).map(|(step, _)| *step)
        };
        // A write conflicts with all reads since the previous write, and any of those readers may
        // lack its `Release`.
        let reads = log.accesses.iter().rev().skip(1).take_while(|(_, wrote)| !wrote);
        let unreleased =
            reads.filter(conflicts).find(|(step, _)| after(Release, *step, actor(*step)).is_none());
        let &(then, wrote) = unreleased.or_else(|| log.accesses.iter().rfind(conflicts))?;
        let first = name(actor(then));
        let second = name(actor(now));
        let cause = match after(Release, then, actor(then)) {
            None => format!("{first} has used no `Release` since then"),
            Some(release) if after(Acquire, release, actor(now)).is_none() => {
                format!("{second} has used no `Acquire` since the `Release` of step {release}")
            }
            Some(_) => format!(
                "No `Acquire` of {second} saw what a `Release` of {first} stored. Both have to \
                 use the same atomic. And a load may see an older store of the same value, so the \
                 `Acquire` belongs on the operation that decides"
            ),
        };
        let effect = if wrote { "may see stale data" } else { "may write during another's read" };
        Some(format!(
            "{second} {effect} at step {now}: nothing makes step {then} of {first} happen before \
             it. {cause}."
        ))
    })
    .unwrap_or_else(|| "A thread uses a value whose creation it may not have seen.".to_owned())
}
