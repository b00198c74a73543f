//! `Mutex`, `RwLock` and `Condvar` beside those of std and parking_lot, in small programs, on an
//! idle machine and on a busy one.
//!
//! Which lock wins depends on where the system puts the threads and their data. So five processes
//! each run every program, and a figure is the median of the five. Figures for several programs or
//! numbers of threads are geometric means. The speed of each single program goes to stderr.

mod locks;
mod race;

mod condvar {
    pub(super) mod judging;
    mod monitor;
    pub(super) mod tuning;
}
mod mutex {
    pub(super) mod judging;
    pub(super) mod tuning;
}
mod rwlock {
    pub(super) mod judging;
    pub(super) mod tuning;
}

use std::time::Duration;

use crate::measure::{Figure, Result, median};
use crate::run_apart;
use locks::{Kind, Lockset, ParkingLot, Std, Timed};
use race::{Race, Sample, on_busy_machine};

/// The lock that a set of programs tests.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Subject {
    Mutex,
    RwLock,
    Condvar,
}

const PROCESSES: usize = 5;
const THREADS: [usize; 4] = [2, 4, 8, 16];
/// Lockset, and its two rivals.
const LIBRARIES: usize = 3;
/// How long a race lasts on the idle machine. A further race of half that time measures the longest
/// wait.
const IDLE_SPAN: Duration = Duration::from_millis(25);
/// The same for the busy machine, where a race has to cover many time slices of the scheduler.
const BUSY_SPAN: Duration = Duration::from_millis(80);

/// The samples of one program with one number of threads: one for each process and library.
type Cell = Vec<[Sample; LIBRARIES]>;

impl Subject {
    pub(crate) const fn scenario(self) -> &'static str {
        match self {
            Self::Mutex => "programs, mutex",
            Self::RwLock => "programs, rwlock",
            Self::Condvar => "programs, condvar",
        }
    }

    /// Compares the libraries. With arguments, this is one of the processes.
    pub(crate) fn run(self, arguments: &[String]) -> Result<Vec<Figure>> {
        match arguments {
            [machine, process] if machine == "busy" => {
                on_busy_machine(|| self.measure(process.parse()?, BUSY_SPAN))
            }
            [_, process] => self.measure(process.parse()?, IDLE_SPAN),
            _ => Ok(self.compare("idle")?.into_iter().chain(self.compare("busy")?).collect()),
        }
    }

    /// Returns the tuning half, and then the judging half.
    fn programs<K: Kind>(self) -> Vec<(&'static str, Race)> {
        match self {
            Self::Mutex => {
                [mutex::tuning::programs::<K>(), mutex::judging::programs::<K>()].concat()
            }
            Self::RwLock => {
                [rwlock::tuning::programs::<K>(), rwlock::judging::programs::<K>()].concat()
            }
            Self::Condvar => {
                [condvar::tuning::programs::<K>(), condvar::judging::programs::<K>()].concat()
            }
        }
    }

    fn compare(self, machine: &str) -> Result<Vec<Figure>> {
        let programs = self.programs::<Lockset>();
        let mut cells = vec![Cell::new(); programs.len() * THREADS.len()];
        for process in 0..PROCESSES {
            let samples = self.measure_apart(machine, process)?;
            for (cell, samples) in cells.iter_mut().zip(samples.as_chunks().0) {
                cell.push(*samples);
            }
        }
        let speeds = of_best_rival(&cells, |sample| sample.speed);
        for ((name, _), speeds) in programs.iter().zip(speeds.chunks(THREADS.len())) {
            eprintln!("{self:?}, {machine}, {THREADS:?} threads: {speeds:.2?} in {name}");
        }
        let (tuning, judging) = speeds.split_at(speeds.len() / 2);
        let mean = |merit| geometric_mean(&of_best_rival(&cells, merit));
        let mut rows = vec![
            ("speed in the tuning half", geometric_mean(tuning)),
            ("speed in the judging half", geometric_mean(judging)),
            ("speed in the worst program", least(speeds.chunks(THREADS.len()).map(geometric_mean))),
            ("speed in the worst program and number of threads", least(speeds.iter().copied())),
            ("Jain's index", mean(|sample| sample.fairness)),
            ("longest wait", mean(|sample| sample.longest_wait.recip()).recip()),
        ];
        if cfg!(unix) {
            rows.push(("processor time", mean(|sample| sample.processor_time.recip()).recip()));
        }
        let name = |what| format!("`{self:?}`, {machine}: {what}, of best rival");
        Ok(rows.into_iter().map(|(what, value)| Figure::new(name(what), value)).collect())
    }

    /// Runs each program once with each number of threads and each library. Returns the fields of
    /// the samples, for [`measure_apart`](Self::measure_apart) to read.
    fn measure(self, process: usize, span: Duration) -> Result<Vec<Figure>> {
        let plain =
            [self.programs::<Lockset>(), self.programs::<ParkingLot>(), self.programs::<Std>()];
        let timed = [
            self.programs::<Timed<Lockset>>(),
            self.programs::<Timed<ParkingLot>>(),
            self.programs::<Timed<Std>>(),
        ];
        let mut fields = Vec::new();
        for program in 0..plain[0].len() {
            for (nth, threads) in THREADS.into_iter().enumerate() {
                let mut samples = [Sample::default(); LIBRARIES];
                let order = (0..LIBRARIES).map(|turn| (process + nth + turn) % LIBRARIES);
                for library in order.clone() {
                    let (_, race) = plain[library][program];
                    samples[library] = race(threads, span)?;
                }
                for library in order {
                    let (_, race) = timed[library][program];
                    samples[library].longest_wait = race(threads, span / 2)?.longest_wait;
                }
                fields.extend(samples.into_iter().flat_map(to_fields));
            }
        }
        Ok(fields.into_iter().map(|value| Figure::new("", value)).collect())
    }

    /// Runs [`measure`](Self::measure) in a new process.
    fn measure_apart(self, machine: &str, process: usize) -> Result<Vec<Sample>> {
        let figures = run_apart(self.scenario(), &[machine, &process.to_string()])?;
        let fields: Vec<f64> = figures.iter().map(|figure| figure.value).collect();
        Ok(fields.as_chunks().0.iter().copied().map(from_fields).collect())
    }
}

/// Returns Lockset's `merit` in each cell, as a multiple of the better rival's. More is better.
fn of_best_rival(cells: &[Cell], merit: fn(&Sample) -> f64) -> Vec<f64> {
    let of_cell = |cell: &Cell| {
        let against = |rival| median(cell.iter().map(|all| merit(&all[0]) / merit(&all[rival])));
        least((1..LIBRARIES).map(against))
    };
    cells.iter().map(of_cell).collect()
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
