//! `Mutex`, `RwLock`, `ReadMostlyLock` and `Condvar` beside the locks of std and parking_lot, in
//! small programs, on an idle machine and on a busy one. Also the module `std_sync` beside the
//! locks that it wraps.
//!
//! Which lock wins depends on where the system puts the threads and their data. So each round is a
//! process of its own. Figures for several programs or numbers of threads are geometric means.
//!
//! The tables have the programs in `judging.rs`. To tune a lock, set `LOCKSET_BENCH_TUNING`, which
//! selects those in `tuning.rs`.

mod locks;
pub(crate) mod lookups;
mod race;
pub(crate) mod stalls;

mod condvar {
    pub(super) mod judging;
    mod monitor;
    pub(super) mod queue;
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
use std::{env, thread};

use lockset_compare::internal::{Result, geometric_mean, median};

use crate::measure::{Figures, Value};
use crate::run_apart;
use locks::{Kind, Lockset, ParkingLot, ReadMostly, Std, StdSync, Timed};
use race::Race;

pub(crate) const SPEED_TABLE: &str =
    "Speed, as a multiple of the other library's. Higher is better.";
pub(crate) const WAIT_TABLE: &str =
    "Longest wait, as a multiple of the other library's. Lower is better.";

/// What a set of programs tests.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Subject {
    Mutex,
    RwLock,
    /// The programs of `RwLock`.
    ReadMostly,
    Condvar,
    /// One program with two threads, which a mean over several would hide.
    Queue,
    /// The programs of the three locks. The rival is Lockset's own lock.
    StdSync,
}

const ROUNDS: usize = 9;
/// How long a race lasts on the idle machine. A further race of half that time measures the longest
/// wait.
const IDLE_SPAN: Duration = Duration::from_millis(25);
/// The same for the busy machine, where a race has to cover many time slices of the scheduler.
const BUSY_SPAN: Duration = Duration::from_millis(60);

/// What is measured. Each is a ratio of Lockset's figure to a rival's.
const FIGURES: [&str; 4] = ["speed", "longest wait", "CPU time", "Jain"];

/// Each of the [`FIGURES`] in each round.
type Rounds = [Vec<f64>; FIGURES.len()];

/// The programs of a subject, built with the locks of one library.
struct Library {
    plain: Vec<(&'static str, Race)>,
    timed: Vec<(&'static str, Race)>,
}

impl Subject {
    pub(crate) const fn scenario(self) -> &'static str {
        match self {
            Self::Mutex => "programs, mutex",
            Self::RwLock => "programs, rwlock",
            Self::ReadMostly => "programs, read-mostly",
            Self::Condvar => "programs, condvar",
            Self::Queue => "programs, queue",
            Self::StdSync => "programs, std_sync",
        }
    }

    const fn label(self) -> &'static str {
        match self {
            Self::Mutex => "`Mutex`",
            Self::RwLock => "`RwLock`",
            Self::ReadMostly => "`ReadMostlyLock`",
            Self::Condvar => "`Condvar`",
            Self::Queue => "queue",
            Self::StdSync => "`std_sync`",
        }
    }

    /// Returns the number of threads in each race of a round.
    const fn threads(self) -> &'static [u32] {
        match self {
            // The speed of one race varies fourfold with the placement of its threads.
            Self::Queue => &[2; 12],
            _ => &[2, 4, 16],
        }
    }

    /// Compares the libraries. With arguments, this is one of the processes.
    pub(crate) fn run(self, arguments: &[String]) -> Result<Vec<Figures>> {
        match arguments {
            [machine, round] if machine == "busy" => {
                let processors = thread::available_parallelism()?.get().try_into()?;
                self.round(round.parse()?, processors, BUSY_SPAN)
            }
            [_, round] => self.round(round.parse()?, 0, IDLE_SPAN),
            _ => Ok(self.compare("idle")?.into_iter().chain(self.compare("busy")?).collect()),
        }
    }

    fn programs<K: Kind>(self) -> Vec<(&'static str, Race)> {
        match (self, env::var_os("LOCKSET_BENCH_TUNING")) {
            (Self::Mutex, None) => mutex::judging::programs::<K>().into(),
            (Self::Mutex, Some(_)) => mutex::tuning::programs::<K>().into(),
            (Self::RwLock | Self::ReadMostly, None) => rwlock::judging::programs::<K>().into(),
            (Self::RwLock | Self::ReadMostly, Some(_)) => rwlock::tuning::programs::<K>().into(),
            (Self::Condvar, None) => condvar::judging::programs::<K>().into(),
            (Self::Condvar, Some(_)) => condvar::tuning::programs::<K>().into(),
            (Self::Queue, _) => condvar::queue::programs::<K>().into(),
            (Self::StdSync, _) => {
                [Self::Mutex, Self::RwLock, Self::Condvar].map(Self::programs::<K>).concat()
            }
        }
    }

    /// Returns the library that is judged, and then its rivals.
    fn libraries(self) -> Vec<Library> {
        let judged = match self {
            Self::StdSync => return vec![self.library::<StdSync>(), self.library::<Lockset>()],
            Self::ReadMostly => self.library::<ReadMostly>(),
            _ => self.library::<Lockset>(),
        };
        vec![judged, self.library::<ParkingLot>(), self.library::<Std>()]
    }

    fn library<K: Kind>(self) -> Library {
        Library { plain: self.programs::<K>(), timed: self.programs::<Timed<K>>() }
    }

    /// Compares Lockset with the faster rival of each program.
    fn compare(self, machine: &str) -> Result<Vec<Figures>> {
        let programs = self.programs::<Lockset>();
        let rivals = self.libraries().len() - 1;
        let mut all = vec![Rounds::default(); programs.len() * rivals];
        for round in 0..ROUNDS {
            let rows = run_apart(self.scenario(), &[machine, &round.to_string()])?;
            let values = rows.into_iter().flat_map(|row| row.values);
            for (rounds, value) in all.iter_mut().flatten().zip(values) {
                let Value::Amount(ratio) = value else { unreachable!("a round returns amounts") };
                rounds.push(ratio);
            }
        }
        let chosen: Vec<Rounds> = all.chunks(rivals).map(slowest).cloned().collect();
        let mean = |figure: usize| {
            let of_round =
                |round: usize| chosen.iter().map(|it| it[figure][round]).collect::<Vec<_>>();
            Value::Ratios((0..ROUNDS).map(|round| geometric_mean(&of_round(round))).collect())
        };
        let worst = Value::Ratios(slowest(&chosen)[0].clone());
        let name = format!("{}, {machine} machine", self.label());
        let of_all = "Mean of all programs";
        let mut rows = vec![
            Figures::new(SPEED_TABLE, &name, vec![(of_all, mean(0)), ("Worst program", worst)]),
            Figures::new(WAIT_TABLE, &name, vec![(of_all, mean(1))]),
        ];
        for ((program, _), rounds) in programs.iter().zip(chosen) {
            let cells = FIGURES.into_iter().zip(rounds.map(Value::Ratios)).collect();
            rows.push(Figures::new("each program", format!("{name}: {program}"), cells));
        }
        Ok(rows)
    }

    /// Runs each program once with each number of threads and each library. Returns a row for each
    /// program and rival.
    fn round(self, round: usize, busy: u32, span: Duration) -> Result<Vec<Figures>> {
        let libraries = self.libraries();
        let count = libraries.len();
        let mut rows = Vec::new();
        for (program, (name, _)) in libraries[0].plain.iter().enumerate() {
            let mut measured = vec![<[Vec<f64>; FIGURES.len()]>::default(); count];
            for (nth, &threads) in self.threads().iter().enumerate() {
                for library in (0..count).map(|turn| (round + nth + turn) % count) {
                    let Library { plain, timed } = &libraries[library];
                    let sample = plain[program].1(threads, busy, span)?;
                    let waits = timed[program].1(threads, busy, span / 2)?.waits;
                    let figures = [
                        sample.rate(),
                        waits.longest() as f64,
                        sample.cpu_ns().max(1.0),
                        sample.jain,
                    ];
                    measured[library].iter_mut().zip(figures).for_each(|(all, it)| all.push(it));
                }
            }
            let mut means = measured.into_iter().map(|it| it.map(|all| geometric_mean(&all)));
            let ours = means.next().expect("there are libraries");
            for rival in means {
                let cell = |nth: usize| (FIGURES[nth], Value::Amount(ours[nth] / rival[nth]));
                rows.push(Figures::new("one round", *name, (0..FIGURES.len()).map(cell).collect()));
            }
        }
        Ok(rows)
    }
}

/// Returns the comparison in which Lockset's speed is lowest.
fn slowest(all: &[Rounds]) -> &Rounds {
    let speed = |[speed, ..]: &Rounds| median(speed.iter().copied());
    all.iter().min_by(|one, other| speed(one).total_cmp(&speed(other))).expect("there are programs")
}
