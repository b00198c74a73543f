//! The judges of a barrier, and of a rendezvous, which is a barrier for two.

use std::cell::Cell;

use super::{MANY_TURNS, Runs, SAMPLES, expect_wait_for_permit};
use crate::model::{self, Rules, explore, scope, threads};
use crate::story::{self, fail};

const FEW: Rules = Rules { preemptions: Some(2), ..Rules::PLAIN };

const PRAISE: &str = "no thread goes on too early, and none waits forever.";

/// Judges a rendezvous.
pub fn rendezvous<R: Sync + 'static>(new: fn() -> R, left: fn(&R), right: fn(&R)) -> String {
    let mut runs = Runs::default();
    let wait = move |shared: &R, number| if number == 1 { left(shared) } else { right(shared) };
    judge(&mut runs, "Thread 1 calls `left`, and Thread 2 `right`", 2, new, wait);
    runs.praise(PRAISE)
}

/// Judges a reusable barrier.
pub fn barrier<B: Sync + 'static>(new: fn(usize) -> B, wait: fn(&B)) -> String {
    let mut runs = Runs::default();
    for count in 2..=4 {
        let who = format!("{count} threads call `wait`");
        judge(&mut runs, &who, count, move || new(count), move |shared, _| wait(shared));
    }
    model::alone(Rules::PLAIN, move || {
        let barrier = new(1);
        for round in 1..=MANY_TURNS {
            model::next_turn(format!("one thread uses a barrier for one; this is round {round}"));
            wait(&barrier);
        }
    });
    runs.praise(PRAISE)
}

/// Lets `count` threads meet. `wait` gets the thread's number, counted from 1.
fn judge<B>(
    runs: &mut Runs,
    who: &str,
    count: usize,
    new: impl Fn() -> B + Copy + Send + Sync + 'static,
    wait: impl Fn(&B, usize) + Copy + Send + Sync + 'static,
) {
    let by_chance = FEW.by_chance(SAMPLES);
    for (rounds, how_often) in [(1, "once"), (2, "twice"), (3, "three times"), (10, "ten times")] {
        let rules = if count == 2 && rounds <= 3 { FEW } else { by_chance };
        runs.add(explore(&format!("{who}, {how_often} each"), rules, move || {
            let shared = new();
            meet(count, rounds, &|number| wait(&shared, number));
        }));
    }
    runs.add(explore(&format!("{who}, one after another"), FEW.by_chance(1), move || {
        let shared = &new();
        scope(|scope| {
            scope.spawn(|| wait(shared, 1));
            expect_wait_for_permit(scope);
            (2..=count).for_each(|number| scope.spawn(move || wait(shared, number)));
        });
    }));
}

/// Fails if a thread leaves a round in which another has not arrived.
fn meet(count: usize, rounds: usize, wait: &dyn Fn(usize)) {
    let arrivals = vec![Cell::new(0); count];
    threads(count, &|number| {
        for round in 1..=rounds {
            // A thread may work for any length of time before it arrives.
            model::interruption();
            arrivals[number - 1].set(round);
            story::step(format!("arrives in round {round}"), None);
            wait(number);
            let step = story::step(format!("leaves round {round}"), None);
            if let Some(late) = arrivals.iter().position(|latest| latest.get() < round) {
                fail(format!(
                    "Thread {number} leaves round {round} at step {step}, before Thread {} has \
                     arrived in it. If it has taken a permit: for which thread and round was that \
                     one meant?",
                    late + 1
                ));
            }
        }
    });
}
