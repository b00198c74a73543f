//! How long a thread stalls if threads outnumber the processors, with a mutex and without any lock.
//!
//! A stall is the time between two steps of a thread. Unlike a wait for a lock, it includes the time
//! for which the scheduler runs other threads.

use std::hint::black_box;
use std::thread;
use std::time::{Duration, Instant};

use lockset_compare::internal::{Race, Result, Run, median};

use super::locks::{Kind, Lockset, ParkingLot, Std};
use super::race::digest;
use crate::measure::{Figures, Value, interleaved};

pub(crate) const TABLE: &str = "Longest stall, in ms. Lower is better.";

const ROUNDS: usize = 21;
/// About as long as a race of the comparison, so that the figures can be read beside its waits.
const SPAN: Duration = Duration::from_millis(40);

/// Returns the longest stall of one race, in milliseconds.
type Measure = fn() -> Result<f64>;

pub(crate) fn run(_: &[String]) -> Result<Vec<Figures>> {
    let contestants: [(&str, Measure); 4] = [
        ("No lock", || longest_stall_ms(work)),
        ("`Mutex`", under::<Lockset>),
        ("std", under::<Std>),
        ("parking_lot", under::<ParkingLot>),
    ];
    let rounds = interleaved::<4>(ROUNDS, |nth| contestants[nth].1())?;
    let cells = contestants.iter().enumerate().map(|(nth, (name, _))| {
        (*name, Value::Amount(median(rounds.iter().map(|round| round[nth]))))
    });
    Ok(vec![Figures::new(TABLE, "Two threads for each CPU", cells.collect())])
}

fn under<K: Kind>() -> Result<f64> {
    let mutex = K::mutex(());
    longest_stall_ms(|| {
        let _guard = K::lock(&mutex);
        work();
    })
}

/// Lets each thread alternate between `section` and work of its own.
fn longest_stall_ms(section: impl Fn() + Sync) -> Result<f64> {
    let threads = 2 * thread::available_parallelism()?.get();
    let race = &Race::new(threads.try_into()?, 0, SPAN, SPAN);
    let section = &section;
    let run = |nth: usize| -> Run<'_, Duration> {
        Box::new(move || {
            let mut longest = Duration::ZERO;
            let mut steps = 0;
            let mut last = Instant::now();
            while race.goes_on(nth, steps) {
                work();
                section();
                steps += 1;
                let now = Instant::now();
                longest = longest.max(now - last);
                last = now;
            }
            longest
        })
    };
    let (_, stalls) = race.run((0..threads).map(run).collect(), &|| ())?;
    Ok(stalls.into_iter().max().unwrap_or_default().as_secs_f64() * 1e3)
}

/// Computes for about a microsecond.
fn work() {
    black_box(digest(black_box(1), 500));
}
