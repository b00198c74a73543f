//! Tests which turns a race counts.

use std::sync::{Condvar, Mutex};
use std::time::{Duration, Instant};

use lockset_compare::internal::{Race, Run};

/// The first thread runs alone for longer than the race is counted. Then all take strict turns.
#[test]
fn counting_starts_when_each_thread_has_had_a_turn() {
    const THREADS: usize = 4;
    let span = Duration::from_millis(5);
    let race = &Race::new(THREADS as u32, 0, span, Duration::from_secs(60));
    // The thread whose turn it is; `None` after the race.
    let next = &Mutex::new(Some(0));
    let changed = &Condvar::new();
    let run = |me: usize| -> Run<'_, ()> {
        Box::new(move || {
            let began = Instant::now();
            let mut turns = 0;
            while race.goes_on(me, turns) {
                let is_other = |next: &mut Option<usize>| next.is_some_and(|next| next != me);
                let mut next = changed.wait_while(next.lock().unwrap(), is_other).unwrap();
                if me != 0 || began.elapsed() > 20 * span {
                    *next = next.and(Some((me + 1) % THREADS));
                    changed.notify_all();
                }
                turns += 1;
            }
        })
    };
    let close = || {
        *next.lock().unwrap() = None;
        changed.notify_all();
    };
    let (sample, _) = race.run((0..THREADS).map(run).collect(), &close).unwrap();
    assert!(sample.jain > 0.9, "Jain's index is {}", sample.jain);
}

#[test]
fn a_contender_that_never_gets_a_turn_counts_as_starved() {
    let race = Race::new(2, 0, Duration::from_millis(5), Duration::from_millis(5));
    let alone = || (0..).take_while(|turns| race.goes_on(0, *turns)).count();
    let (sample, _) = race.run(vec![Box::new(alone)], &|| ()).unwrap();
    assert_eq!(sample.jain, 0.5);
}

#[test]
fn a_panic_ends_the_race() {
    let race = Race::new(1, 1, Duration::ZERO, Duration::from_secs(3_600));
    let fault = race.run::<()>(vec![Box::new(|| panic!("no turn"))], &|| ()).unwrap_err();
    assert_eq!(fault.to_string(), "failed: no turn");
}
