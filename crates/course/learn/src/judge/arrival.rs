//! Checks that a thread gets its place in line, in a lock that promises an order.
//!
//! The other tests of order begin to count when a thread *waits*. A thread that keeps losing the
//! race for its ticket never waits, so they would not notice that it starves.

use std::cell::Cell;

use crate::model::{self, Rules, UNLUCKY, explore, threads};
use crate::story::{self, fail};

/// How often a running thread may be passed before it has its place. The tasks state this limit.
const MOST_PASSES: usize = 200;

/// Lets a fast thread take turn after turn while a slow thread asks once. Returns the number of
/// interleavings.
///
/// `with_lock` creates a lock, and calls its argument with a function that locks and unlocks it.
pub(super) fn check(
    rules: Rules,
    with_lock: impl Fn(&dyn Fn(&dyn Fn())) + Send + Sync + 'static,
) -> usize {
    let what = "Thread 1 asks once. Thread 2 asks again and again, and runs between each two steps \
                of Thread 1";
    explore(what, Rules { steps: 100 * MOST_PASSES, ..rules.by_chance(1) }, move || {
        model::spoil();
        with_lock(&race);
    })
}

fn race(take_a_turn: &dyn Fn()) {
    let is_served = Cell::new(false);
    threads(2, &|number| {
        if number == UNLUCKY {
            take_a_turn();
            return is_served.set(true);
        }
        let mut passes = 0;
        while !is_served.get() {
            let start = story::with(|story| story.steps.len());
            take_a_turn();
            // No lock can help a thread that the scheduler does not run.
            let has_run = story::with(|it| it.steps[start..].iter().any(|it| it.actor == UNLUCKY));
            passes += usize::from(has_run && model::is_asking(UNLUCKY));
            if passes > MOST_PASSES {
                starves();
            }
        }
    });
}

fn starves() -> ! {
    let lost = model::lost_exchanges(UNLUCKY);
    let cause = match lost.first() {
        Some(step) if lost.len() >= MOST_PASSES / 10 => format!(
            "Its compare-and-swap fails at step {step}, and {} more times, because Thread 2 has \
             changed the value. A compare-and-swap loop can lose every time. Take the place with \
             an operation that cannot fail, such as `fetch_add`.",
            lost.len() - 1
        ),
        _ => "Let it take its place in a way that no other thread can make it repeat.".to_owned(),
    };
    story::with(|story| story.steps.truncate(story::SHOWN / 2));
    fail(format!(
        "Thread 2 has had more than {MOST_PASSES} turns since Thread 1 asked. Thread 1 runs all \
         that time, but has no place in line yet, so it may starve. {cause} The table shows the \
         first steps."
    ))
}
