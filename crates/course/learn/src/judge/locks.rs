//! The judges of bare locks: those that spin, and those whose waiters sleep.

use std::sync::{Arc, Mutex};

use super::{ALL_WAKES, MANY_TURNS, Runs, SAMPLES, arrival, explore_or_advise, nested, retell};
use crate::model::{self, Rules, Wakes, explore, scope, threads};
use crate::planted::Data;
use crate::story::{self, Story, fail};

/// The reader's `new`, `lock` and `unlock`.
pub type RawLock<L> = (fn() -> L, fn(&L), fn(&L));

/// A lock under test.
pub(crate) trait Subject {
    fn lock(&self);
    fn unlock(&self);
}

/// Creates a lock for each run of a test.
pub(crate) type New = &'static (dyn Fn() -> Box<dyn Subject> + Sync);

struct Bare<L>(L, RawLock<L>);

impl<L> Subject for Bare<L> {
    fn lock(&self) {
        let Self(subject, (_, lock, _)) = self;
        lock(subject);
    }

    fn unlock(&self) {
        let Self(subject, (.., unlock)) = self;
        unlock(subject);
    }
}

pub(crate) fn bare<L: 'static>(functions: RawLock<L>) -> New {
    Box::leak(Box::new(move || Box::new(Bare(functions.0(), functions)) as Box<dyn Subject>))
}

/// The tests of a lock: how often each thread locks it.
const ALONE: (&str, &[usize]) = ("one thread locks twice, one time after the other", &[2]);
pub(crate) const TWO: (&str, &[usize]) = ("two threads lock once each", &[1, 1]);
const AGAIN: (&str, &[usize]) = ("two threads lock, one of them twice", &[2, 1]);
pub(crate) const THREE: (&str, &[usize]) = ("three threads lock once each", &[1, 1, 1]);

pub(crate) const SPINNING: Rules = Rules { may_spin: true, ..Rules::PLAIN };

/// Judges a spin lock, without regard to its orderings.
pub fn swap<L: Sync + 'static>(lock: RawLock<L>) -> String {
    let new = bare(lock);
    let mut runs = Runs::default();
    spin_lock(new, SPINNING, &mut runs);
    // A mistake that only a waiter makes takes one more preemption: the one that makes it wait.
    runs.add(contend(new, THREE, SPINNING));
    when_old(new, SPINNING, &mut runs);
    runs.praise("one thread at most is inside, and every thread gets in.")
}

/// Judges a spin lock and its orderings.
pub fn orderings<L: Sync + 'static>(lock: RawLock<L>) -> String {
    let new = bare(lock);
    let mut runs = Runs::default();
    spin_lock(new, SPINNING, &mut runs);
    runs.add(contend(new, THREE, SPINNING));
    spin_lock(new, Rules { orderings: true, ..SPINNING }, &mut runs);
    when_old(new, SPINNING, &mut runs);
    runs.praise(
        "each holder sees all that the holder before it wrote. One `Acquire` and one `Release` are \
         enough for that. If you have used more, try to do without.",
    )
}

/// Judges a spin lock that has to serve its waiters in order.
pub fn ticket<L: Sync + 'static>(lock: RawLock<L>) -> String {
    let new = bare(lock);
    let in_order = Rules { in_order: true, ..SPINNING };
    let mut runs = Runs::default();
    spin_lock(new, SPINNING, &mut runs);
    spin_lock(new, Rules { orderings: true, ..SPINNING }, &mut runs);
    spin_lock(new, in_order, &mut runs);
    let refusal = "Your lock uses a `Mutex`, which serves its waiters in no order. So a thread can \
                   starve while it waits for that.";
    expect_only_atomics(new, refusal);
    runs.add(arrival::check(in_order, move |test| {
        let subject = new();
        test(&|| take_a_turn(&*subject));
    }));
    when_old(new, in_order, &mut runs);
    runs.praise(
        "a thread that asks gets its place in line, and no later thread passes it. So from that \
         moment, it waits for at most one turn of each other thread.",
    )
}

/// Judges a mutex whose waiters sleep.
pub fn sleeping<L: Sync + 'static>(lock: RawLock<L>) -> String {
    let mut runs = Runs::default();
    sleeping_lock(bare(lock), &mut runs);
    runs.praise("no sleeper is forgotten, and a lock without waiters never calls the kernel.")
}

/// Runs one test of a lock, and returns how many interleavings it had.
pub(crate) fn contend(new: New, (what, turns): (&str, &'static [usize]), rules: Rules) -> usize {
    explore(what, rules, move || take_turns(new, turns, rules))
}

/// Lets threads lock so often that one of them loses many races in a row.
fn for_long(new: New, rules: Rules) -> usize {
    explore("up to four threads lock many times", rules.by_chance(SAMPLES), move || {
        take_turns(new, model::pick(&[&[2, 12][..], &[2, 8, 8], &[1, 1, 8], &[2, 1, 6, 6]]), rules);
    })
}

fn take_turns(new: New, turns: &[usize], rules: Rules) {
    let subject = new();
    let data = Data::new(0);
    threads(turns.len(), &|number| {
        for _ in 0..turns[number - 1] {
            acquire(&*subject);
            if rules.orderings {
                data.set(data.get() + 1);
            }
            release(&*subject);
        }
    });
}

pub(super) fn acquire(subject: &dyn Subject) {
    model::ask(1);
    subject.lock();
    model::enter();
    model::interruption();
}

pub(super) fn release(subject: &dyn Subject) {
    model::leave(None, 1);
    subject.unlock();
}

fn take_a_turn(subject: &dyn Subject) {
    acquire(subject);
    release(subject);
}

fn spin_lock(new: New, rules: Rules, runs: &mut Runs) {
    for test in [ALONE, TWO, AGAIN] {
        runs.add(contend(new, test, rules));
    }
    runs.add(contend(new, TWO, Rules { wakes: Wakes::Spuriously, ..rules }));
    runs.add(contend(new, THREE, Rules { preemptions: Some(2), ..rules }));
    runs.add(explore(IN_LINE, rules.by_chance(20), move || line_up(&*new())));
    for wakes in [Wakes::Oldest, Wakes::Spuriously] {
        runs.add(for_long(new, Rules { wakes, ..rules }));
    }
}

pub(super) fn sleeping_lock(new: New, runs: &mut Runs) {
    for test in [ALONE, TWO, AGAIN] {
        runs.add(contend(new, test, Rules::PLAIN));
    }
    let spuriously = Rules { wakes: Wakes::Spuriously, ..Rules::PLAIN };
    runs.add(contend(new, TWO, spuriously));
    for rules in [Rules::PLAIN, spuriously] {
        runs.add(contend(new, TWO, Rules { orderings: true, ..rules }));
    }
    let what = "one thread locks and unlocks, and no other is there";
    runs.add(explore(what, Rules::PLAIN, move || {
        let subject = new();
        threads(1, &|_| stay_out_of_the_kernel(&*subject, "no thread has ever waited"));
    }));
    let few = Rules { preemptions: Some(2), ..Rules::PLAIN };
    for rules in [few, Rules { wakes: Wakes::Newest, ..few }, Rules { orderings: true, ..few }] {
        match nested(move || contend(new, THREE, rules)) {
            Ok(count) => runs.add(count),
            Err(story) => {
                retell(story, "It needs three threads; that is why the tests with two passed.")
            }
        }
    }
    let what = "two threads lock once each, and when they are gone, one locks alone";
    runs.add(explore(what, Rules::PLAIN, move || {
        let subject = new();
        threads(2, &|_| take_a_turn(&*subject));
        // The lock may need one turn to learn that no thread sleeps.
        take_a_turn(&*subject);
        stay_out_of_the_kernel(&*subject, "all waiters are gone");
    }));
    for wakes in ALL_WAKES {
        runs.add(for_long(new, Rules { wakes, orderings: true, ..few }));
        runs.add(explore(IN_LINE, Rules { wakes, ..few }.by_chance(20), move || line_up(&*new())));
    }
    when_old(new, Rules::PLAIN, runs);
}

/// Fails with `refusal` if the lock uses a mutex while threads wait for it.
pub(super) fn expect_only_atomics(new: New, refusal: &'static str) {
    explore(IN_LINE, SPINNING.by_chance(1), move || {
        line_up(&*new());
        if model::has_mutex() {
            story::with(|story| *story = Story::default());
            fail(format!("{refusal} In this exercise, share only atomics."));
        }
    });
}

fn stay_out_of_the_kernel(subject: &dyn Subject, reason: &str) {
    let before = model::system_calls();
    take_a_turn(subject);
    if model::system_calls() > before {
        fail(format!(
            "The lock calls the kernel although {reason}. That is safe, but slow: wait only if the \
             lock is held, and wake only if the state says that a thread may sleep."
        ));
    }
}

const IN_LINE: &str =
    "the test holds the lock until four threads, one after the other, wait for it";

fn line_up(subject: &dyn Subject) {
    acquire(subject);
    scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| take_a_turn(subject));
            scope.settle();
        }
        release(subject);
        // The line is at its longest when the holder comes back.
        take_a_turn(subject);
    });
    take_a_turn(subject);
}

/// Tests a lock that counts its turns, when its numbers are about to wrap around.
pub(super) fn when_old(new: New, rules: Rules, runs: &mut Runs) {
    let life = life_of(new);
    for bits in [7, 8, 15, 16, 31, 32] {
        for age in (1 << bits) - 3..1 << bits {
            let Some(values) = at_age(&life, age).filter(|values| *values != life[0]) else {
                continue;
            };
            let what = format!("the lock has had {age} turns; {IN_LINE}");
            let advice = "A number that counts the turns wraps around here, from its largest \
                          value to its smallest. Compare such numbers only for equality, and add \
                          to them with `fetch_add` or `wrapping_add`. If you pack two numbers into \
                          one atomic, or use `%`, check those at that moment too.";
            runs.add(explore_or_advise(&what, rules.by_chance(4), ("", advice), move || {
                model::start_with(&values);
                line_up(&*new());
            }));
        }
    }
}

/// Lets one thread use a lock many times, and returns the values of its atomics before each turn.
fn life_of(new: New) -> Vec<Vec<u64>> {
    let life = Arc::new(Mutex::new(Vec::new()));
    let shared = Arc::clone(&life);
    model::alone(Rules::PLAIN, move || {
        let subject = new();
        let mut life = Vec::new();
        for turn in 1..=MANY_TURNS {
            life.extend(model::values());
            model::next_turn(format!("one thread locks again and again; this is turn {turn}"));
            take_a_turn(&*subject);
        }
        if model::values().is_some() {
            *shared.lock().expect("a failure does not unwind") = life;
        }
    });
    std::mem::take(&mut life.lock().expect("a failure does not unwind"))
}

/// Returns the values of the atomics after `age` turns. Beyond the end of `life`, they are known
/// only if each few turns have added the same amounts.
fn at_age(life: &[Vec<u64>], age: u64) -> Option<Vec<u64>> {
    /// The most turns after which the amounts repeat. The first turns of that many may differ.
    const LONGEST: usize = 64;
    if let Some(values) = usize::try_from(age).ok().and_then(|age| life.get(age)) {
        return Some(values.clone());
    }
    let life = life.get(LONGEST..)?;
    let predict = |period: usize, age: u64| {
        let rounds = age / period as u64;
        let phase = (age % period as u64) as usize;
        let grow =
            move |(a, b): (&u64, &u64)| a.wrapping_add(b.wrapping_sub(*a).wrapping_mul(rounds));
        life[phase].iter().zip(&life[phase + period]).map(grow)
    };
    let fits = |period: &usize| {
        (0..).zip(life).all(|(age, values)| predict(*period, age).eq(values.iter().copied()))
    };
    Some(predict((1..=LONGEST).find(fits)?, age - LONGEST as u64).collect())
}
