//! `ReadMostlyLock` beside other reader-writer locks: how fast threads look up keys in a small map,
//! and how long a writer waits among many readers.

use std::collections::HashMap;
use std::hint::black_box;
use std::time::{Duration, Instant};

use fastrand::Rng;
use lockset_compare::internal::{Apart, Histogram, Race, Result, Run, median};

use super::locks::{Kind, Lockset, ParkingLot, ReadMostly, Sharded, Std};
use super::race::digest;
use crate::measure::{Figures, Value, interleaved};

pub(crate) const TIME_TABLE: &str = "Time per lookup or write (lower is better)";
pub(crate) const SPEED_TABLE: &str =
    "Speed of `ReadMostlyLock`, as a multiple of the other lock's. Higher is better.";
pub(crate) const WRITER_TABLE: &str = "A writer's wait, 99th percentile, in ms. Lower is better.";

const ROUNDS: usize = 21;
const LOOKUP_SPAN: Duration = Duration::from_millis(30);
/// Long enough for a thousand writes, of which the percentile leaves out ten.
const WRITER_SPAN: Duration = Duration::from_millis(250);
const KEYS: u64 = 512;

/// The number of threads in each row, and the percentage of writes.
const ROWS: [(u32, u64); 9] =
    [(1, 0), (2, 0), (8, 0), (2, 1), (8, 1), (2, 10), (8, 10), (2, 50), (8, 50)];
/// The rows whose times are shown, too. README has that table.
const ROWS_WITH_TIMES: [(u32, u64); 4] = [(1, 0), (2, 0), (2, 1), (2, 50)];

pub(crate) fn run(_: &[String]) -> Result<Vec<Figures>> {
    let mut all = Vec::new();
    for (threads, percent) in ROWS {
        let plural = if threads == 1 { "" } else { "s" };
        let writes = if percent == 0 { "no".to_owned() } else { format!("{percent} %") };
        let name = format!("{threads} thread{plural}, {writes} writes");
        let rounds = measure_speeds(threads, percent)?;
        all.push(ratios(&name, &rounds));
        if ROWS_WITH_TIMES.contains(&(threads, percent)) {
            all.push(times(&name, &rounds));
        }
    }
    for (name, busy) in [("Idle machine", 0), ("Beside 2 busy threads", 2)] {
        all.push(compare_waits(name, busy)?);
    }
    Ok(all)
}

/// Returns the speeds of `ReadMostlyLock`, `RwLock`, std, parking_lot and crossbeam in each round.
fn measure_speeds(threads: u32, percent: u64) -> Result<Vec<[f64; 5]>> {
    let locks = [
        speed::<ReadMostly>,
        speed::<Lockset>,
        speed::<Std>,
        speed::<ParkingLot>,
        speed::<Sharded>,
    ];
    interleaved(ROUNDS, |nth| locks[nth](threads, percent))
}

fn ratios(name: &str, rounds: &[[f64; 5]]) -> Figures {
    let [rwlock, std, parking_lot, sharded] = [1, 2, 3, 4]
        .map(|nth| rounds.iter().map(|round| round[0] / round[nth]).collect::<Vec<_>>());
    let is_std_better = median(std.iter().copied()) < median(parking_lot.iter().copied());
    let better = if is_std_better { std } else { parking_lot };
    let cells = vec![
        ("The better of std and parking_lot", Value::Ratios(better)),
        ("crossbeam's `ShardedLock`", Value::Ratios(sharded)),
        ("Lockset's `RwLock`", Value::Ratios(rwlock)),
    ];
    Figures::new(SPEED_TABLE, name, cells)
}

fn times(name: &str, rounds: &[[f64; 5]]) -> Figures {
    let time = |nth: usize| Value::Nanoseconds(1e9 / median(rounds.iter().map(|round| round[nth])));
    let cells = vec![
        ("`ReadMostlyLock`", time(0)),
        ("Lockset's `RwLock`", time(1)),
        ("std", time(2)),
        ("parking_lot 0.13", time(3)),
        ("crossbeam", time(4)),
    ];
    Figures::new(TIME_TABLE, name, cells)
}

/// Returns how many lookups and writes all threads together make in a second.
fn speed<K: Kind>(threads: u32, percent: u64) -> Result<f64> {
    let Apart(map) = &Apart(K::rwlock((0..KEYS).map(|key| (key, key)).collect::<HashMap<_, _>>()));
    let race = &Race::new(threads, 0, LOOKUP_SPAN, LOOKUP_SPAN);
    let run = |nth: usize| -> Run<'_, ()> {
        Box::new(move || {
            let mut random = Rng::with_seed(nth as u64);
            let mut steps = 0;
            while race.goes_on(nth, steps) {
                let key = random.u64(..KEYS);
                if random.u64(..100) < percent {
                    K::write(map).insert(key, steps);
                } else {
                    black_box(K::read(map)[&key]);
                }
                steps += 1;
            }
        })
    };
    let (sample, _) = race.run((0..threads as usize).map(run).collect(), &|| ())?;
    Ok(sample.rate())
}

fn compare_waits(name: &str, busy: u32) -> Result<Figures> {
    let names = ["`ReadMostlyLock`", "`RwLock`", "std", "parking_lot", "`ShardedLock`"];
    let locks = [
        writers_wait_ms::<ReadMostly>,
        writers_wait_ms::<Lockset>,
        writers_wait_ms::<Std>,
        writers_wait_ms::<ParkingLot>,
        writers_wait_ms::<Sharded>,
    ];
    let rounds = interleaved::<5>(ROUNDS, |nth| locks[nth](busy))?;
    let cell = |nth: usize| Value::Amount(median(rounds.iter().map(|round| round[nth])));
    let cells = names.into_iter().enumerate().map(|(nth, name)| (name, cell(nth)));
    Ok(Figures::new(WRITER_TABLE, name, cells.collect()))
}

/// Lets 16 threads hold the lock for about 2 µs, and work as long without it. One step of 100
/// writes. Returns the 99th percentile of the writers' waits.
fn writers_wait_ms<K: Kind>(busy: u32) -> Result<f64> {
    const THREADS: u32 = 16;
    let work = |value| black_box(digest(value, 1_000));
    let Apart(lock) = &Apart(K::rwlock(1));
    let race = &Race::new(THREADS, busy, WRITER_SPAN, WRITER_SPAN);
    let run = |nth: usize| -> Run<'_, Histogram> {
        Box::new(move || {
            let mut random = Rng::with_seed(nth as u64);
            let mut waits = Histogram::new();
            let mut steps = 0;
            while race.goes_on(nth, steps) {
                if random.u8(..100) == 0 {
                    let asked = Instant::now();
                    let mut value = K::write(lock);
                    waits.add(asked.elapsed().as_nanos() as u64);
                    *value = work(*value);
                } else {
                    work(*K::read(lock));
                }
                work(steps);
                steps += 1;
            }
            waits
        })
    };
    let (_, each) = race.run((0..THREADS as usize).map(run).collect(), &|| ())?;
    let mut all = Histogram::new();
    each.iter().for_each(|waits| all.merge(waits));
    Ok(all.quantile(0.99) as f64 / 1e6)
}
