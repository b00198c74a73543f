//! `Mutex` beside the mutexes of std and parking_lot, in twelve small programs.
//!
//! Which mutex wins depends on where the system puts the threads and their data. So five processes
//! each run every program, and a figure is the median of the five. Figures for several programs or
//! numbers of threads are geometric means.

mod judging;
mod locks;
mod race;
mod tuning;

use std::time::Duration;

use crate::measure::{Figure, Result, median};
use crate::run_apart;
use locks::{Kind, Lockset, ParkingLot, Std, Timed};
use race::{Race, Sample};

pub(crate) const NAME: &str = "programs, mutex";

const PROCESSES: usize = 5;
const THREADS: [usize; 4] = [2, 4, 8, 16];
const MUTEXES: [&str; 3] = ["`Mutex`", "parking_lot", "std"];
/// How long a race lasts.
const SPAN: Duration = Duration::from_millis(22);
/// How long the further race lasts that measures the longest wait.
const TIMED_SPAN: Duration = Duration::from_millis(12);

/// The samples of one program with one number of threads: one for each process and mutex.
type Cell = Vec<[Sample; MUTEXES.len()]>;

/// Compares the mutexes. With a number as its argument, this is one of the processes.
pub(crate) fn run(arguments: &[String]) -> Result<Vec<Figure>> {
    if let [process] = arguments {
        return measure(process.parse()?);
    }
    let names: Vec<&str> = programs::<Lockset>().into_iter().map(|(name, _)| name).collect();
    let mut cells = vec![Cell::new(); names.len() * THREADS.len()];
    for process in 0..PROCESSES {
        let samples = measure_apart(process)?;
        for (cell, samples) in cells.iter_mut().zip(samples.as_chunks().0) {
            cell.push(*samples);
        }
    }
    let mut figures = speeds(&names, &cells);
    let mut compare = |what: &str, of: fn(&Sample) -> f64| {
        for (nth, mutex) in MUTEXES.iter().enumerate() {
            let of_cell = |cell: &Cell| median(cell.iter().map(|samples| of(&samples[nth])));
            let mean = geometric_mean(&Vec::from_iter(cells.iter().map(of_cell)));
            figures.push(Figure::new(format!("{mutex} in all programs: {what}"), mean));
        }
    };
    compare("Jain's index", |sample| sample.fairness);
    compare("longest wait, µs", |sample| sample.longest_wait * 1e6);
    if cfg!(unix) {
        compare("processor time for a step, ns", |sample| sample.processor_time * 1e9);
    }
    Ok(figures)
}

/// Returns the tuning half, and then the judging half.
fn programs<K: Kind>() -> Vec<(&'static str, Race)> {
    [tuning::programs::<K>(), judging::programs::<K>()].concat()
}

/// Returns the speeds of `Mutex`: for each program, for each half, and at worst.
fn speeds(names: &[&str], cells: &[Cell]) -> Vec<Figure> {
    let of_cells: Vec<f64> = cells.iter().map(relative_speed).collect();
    let of_programs: Vec<f64> = of_cells.chunks(THREADS.len()).map(geometric_mean).collect();
    let (tuning, judging) = of_programs.split_at(names.len() / 2);
    let summary = [
        ("the tuning half", geometric_mean(tuning)),
        ("the judging half", geometric_mean(judging)),
        ("the worst program", least(of_programs.iter().copied())),
        ("the worst program and number of threads", least(of_cells.iter().copied())),
    ];
    let rows = names.iter().copied().zip(of_programs.iter().copied()).chain(summary);
    rows.map(|(name, speed)| Figure::new(format!("`Mutex`, {name}: speed of best rival"), speed))
        .collect()
}

/// Returns the speed of `Mutex` as a multiple of the speed of the faster rival.
fn relative_speed(cell: &Cell) -> f64 {
    let against = |rival: usize| median(cell.iter().map(|all| all[0].speed / all[rival].speed));
    least((1..MUTEXES.len()).map(against))
}

/// Runs each program once with each number of threads and each mutex. Returns the fields of the
/// samples, for [`measure_apart`] to read.
fn measure(process: usize) -> Result<Vec<Figure>> {
    let plain = [programs::<Lockset>(), programs::<ParkingLot>(), programs::<Std>()];
    let timed =
        [programs::<Timed<Lockset>>(), programs::<Timed<ParkingLot>>(), programs::<Timed<Std>>()];
    let mut fields = Vec::new();
    for program in 0..plain[0].len() {
        for (nth, threads) in THREADS.into_iter().enumerate() {
            let mut samples = [Sample::default(); MUTEXES.len()];
            let order = (0..MUTEXES.len()).map(|turn| (process + nth + turn) % MUTEXES.len());
            for mutex in order.clone() {
                let (_, race) = plain[mutex][program];
                samples[mutex] = race(threads, SPAN)?;
            }
            for mutex in order {
                let (_, race) = timed[mutex][program];
                samples[mutex].longest_wait = race(threads, TIMED_SPAN)?.longest_wait;
            }
            fields.extend(samples.into_iter().flat_map(to_fields));
        }
    }
    Ok(fields.into_iter().map(|value| Figure::new("", value)).collect())
}

/// Runs [`measure`] in a new process.
fn measure_apart(process: usize) -> Result<Vec<Sample>> {
    let figures = run_apart(NAME, &[&process.to_string()])?;
    let fields: Vec<f64> = figures.iter().map(|figure| figure.value).collect();
    Ok(fields.as_chunks().0.iter().copied().map(from_fields).collect())
}

/// Times become nanoseconds, since a figure is printed with four decimals.
fn to_fields(sample: Sample) -> [f64; 4] {
    [sample.speed, sample.fairness, sample.processor_time * 1e9, sample.longest_wait * 1e9]
}

fn from_fields([speed, fairness, processor_time, longest_wait]: [f64; 4]) -> Sample {
    Sample {
        speed,
        fairness,
        processor_time: processor_time / 1e9,
        longest_wait: longest_wait / 1e9,
    }
}

fn geometric_mean(values: &[f64]) -> f64 {
    (values.iter().map(|value| value.ln()).sum::<f64>() / values.len() as f64).exp()
}

fn least(values: impl Iterator<Item = f64>) -> f64 {
    values.fold(f64::INFINITY, f64::min)
}
