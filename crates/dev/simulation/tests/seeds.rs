//! Runs the simulation with a few hundred seeds, and checks the history of each run.
//!
//! The crate's documentation says how to choose the seeds.

use std::ops::Range;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;

use simulation::{CROWDED, FLEETS, FORGETFUL, Reached, run};

/// How many seeds run if `LOCKSET_SEEDS` is not set.
const USUAL: u64 = 300;
/// The same for the crowded seeds, each of which has several times as many grants.
const USUAL_CROWDED: u64 = 150;
/// The same for the seeds of fleets, which last longer.
const USUAL_FLEETS: u64 = 60;

fn number(variable: &str) -> Option<u64> {
    let text = std::env::var(variable).ok()?;
    Some(text.parse().unwrap_or_else(|_| panic!("{variable} must be a number, not {text:?}")))
}

/// Runs the seeds, and returns how often the interesting cases occurred. If any seed
/// fails, panics with the report of the lowest failing seed.
fn run_all(seeds: Range<u64>) -> Reached {
    let (next, sum) = (AtomicU64::new(seeds.start), Mutex::new(Reached::default()));
    let failures = Mutex::new(Vec::new());
    let work = || {
        loop {
            // Relaxed: the numbers only have to be unique.
            let seed = next.fetch_add(1, Ordering::Relaxed);
            if seed >= seeds.end || !failures.lock().unwrap().is_empty() {
                break;
            }
            let run = run(seed);
            *sum.lock().unwrap() += run.reached;
            if let Some(report) = run.report(seed) {
                failures.lock().unwrap().push((seed, report.to_string()));
            }
        }
    };
    thread::scope(|scope| {
        let threads = thread::available_parallelism().map_or(1, usize::from);
        (0..threads).for_each(|_| drop(scope.spawn(work)));
    });
    if let Some((_, report)) = failures.into_inner().unwrap().into_iter().min() {
        panic!("{report}");
    }
    sum.into_inner().unwrap()
}

#[test]
fn all_seeds_keep_the_rules() {
    let count = number("LOCKSET_SEEDS").unwrap_or(USUAL);
    println!("{count} seeds: {:?}", run_all(0..count));
}

#[test]
fn crowded_seeds_keep_the_rules() {
    let count = number("LOCKSET_SEEDS").unwrap_or(USUAL_CROWDED);
    let reached = run_all(CROWDED..CROWDED + count);
    println!("{count} crowded seeds: {reached:?}");
    // A single seed may lack these cases.
    if count >= USUAL_CROWDED {
        assert!(reached.passed_on as u64 > 5 * count, "too few leases were passed on");
        assert!(reached.batches as u64 > count, "too few leases were renewed in batches");
        assert!(reached.outdated > 0, "no call to pass a lease on came late");
        assert!(reached.overtaken as u64 > count, "too few waiters have overtaken a release");
    }
}

#[test]
fn fleets_do_not_notice_a_minority() {
    let count = number("LOCKSET_SEEDS").unwrap_or(USUAL_FLEETS);
    let reached = run_all(FLEETS..FLEETS + count);
    println!("{count} seeds of fleets: {reached:?}");
    assert!(reached.grants as u64 > 3 * count, "too few jobs were done");
}

#[test]
fn forgetful_master_makes_no_second_holder() {
    let count = number("LOCKSET_SEEDS").unwrap_or(USUAL_FLEETS);
    let reached = run_all(FORGETFUL..FORGETFUL + count);
    println!("{count} forgetful seeds: {reached:?}");
    assert!(reached.held_back as u64 > count, "too few attempts were held back");
}

/// Some known bugs are so rare that the usual seeds miss them. For each such bug, this test runs a
/// seed that would find it.
#[test]
fn seeds_of_rare_bugs_keep_the_rules() {
    const RARE: [u64; 2] = [
        // Fails if a lease's TTL is counted from the server's answer, instead of from the request.
        753,
        // Fails if a latecomer gets the fence that was reserved for a waiter that has gone.
        CROWDED + 346,
    ];
    for seed in RARE {
        if let Some(report) = run(seed).report(seed) {
            panic!("{report}");
        }
    }
}

#[test]
#[ignore = "repeats the run of LOCKSET_SEED"]
fn one_seed() {
    let Some(seed) = number("LOCKSET_SEED") else { return };
    let run = run(seed);
    println!("{}{:?}", run.history, run.reached);
    if let Some(violation) = run.violation {
        panic!("seed {seed}: {violation}");
    }
}

#[test]
fn the_same_seed_gives_the_same_history() {
    for seed in (0..60).chain(CROWDED..CROWDED + 20).chain(FLEETS..FLEETS + 4) {
        assert!(run(seed).history == run(seed).history, "seed {seed} has two histories");
    }
}
