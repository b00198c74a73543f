//! Lockset's goals for speed: what is measured for each goal, and whether several runs meet it.

use std::fmt::Write;

use crate::report::{Report, Row};
use crate::scenario::{ALONE, CELLS, ELSEWHERE, LOADS, Scenario};
use crate::stats::{geometric_mean, median};
use crate::table::{digits, time};

/// How many runs judge the goals.
pub(crate) const RUNS: u64 = 3;

/// If only some runs meet a goal, the runs still agree as long as their results differ by at most
/// this factor. The goal then lies within the noise.
const NOISE: f64 = 1.15;

/// Returns the scenarios in which the goals need the lock with this identifier.
pub(crate) fn scenarios(lock: &str) -> Vec<&'static Scenario> {
    let mut all = Vec::new();
    let needs = |goal: &&Goal| {
        let is_floor = matches!(goal.floor, Floor::Calls(_, calls) if calls == lock);
        goal.ours == lock || goal.others.contains(&lock) || is_floor
    };
    for scenario in GOALS.iter().filter(needs).flat_map(|goal| goal.scenarios) {
        if !all.contains(&scenario) {
            all.push(scenario);
        }
    }
    all
}

/// Returns the table of the goals with a line for each run, and the goals about which the runs
/// disagree. Leaves out goals whose locks were not measured.
pub(crate) fn table(runs: &[Report]) -> (String, Vec<&'static str>) {
    let mut text = String::from(
        "| work | floor | best other | Lockset | result | goal | met |\n\
         |---|---|---|---|---|---|---|\n",
    );
    let mut disputed = Vec::new();
    for goal in GOALS {
        let lines: Option<Vec<Line>> = runs.iter().map(|run| goal.line(run)).collect();
        let Some(lines) = lines else { continue };
        for (nth, line) in lines.iter().enumerate() {
            let (result, bound) = match goal.bound {
                Bound::AtLeast(least) => (digits(line.result), format!("≥ {}", digits(least))),
                Bound::AtMost(most) => (digits(line.result), format!("≤ {}", digits(most))),
                Bound::Within(ns) => (time(line.result), format!("≤ {}", time(ns))),
            };
            let (work, bound) = if nth == 0 { (goal.work, &*bound) } else { ("", "") };
            let cell = line.cell.map_or_else(String::new, |cell| format!(" ({})", cell.load()));
            let [floor, other, ours] = line.figures.map(|figure| goal.figure.show(figure));
            let met = if goal.is_met(line.result) { "yes" } else { "no" };
            let _ = writeln!(
                text,
                "| {work} | {floor} | {other} | {ours} | {result}{cell} | {bound} | {met} |"
            );
        }
        let agree = |one: &Line, other: &Line| {
            goal.is_met(one.result) == goal.is_met(other.result)
                || (one.result / other.result).ln().abs() <= NOISE.ln()
        };
        if !lines.iter().all(|one| lines.iter().all(|other| agree(one, other))) {
            disputed.push(goal.work);
        }
    }
    (text, disputed)
}

/// Returns a table with a line for each of the [`CELLS`]. Each figure is the median of the runs.
pub(crate) fn cells(runs: &[Report]) -> String {
    let mut text = String::from(
        "| threads, section, think | floor | **Mutex** | parking_lot | std | Jain | longest wait \
         | processor time | **Semaphore** | tokio |\n|---|---|---|---|---|---|---|---|---|---|\n",
    );
    for cell in &CELLS {
        let of = |lock, figure: Figure| {
            let rows = runs.iter().filter_map(|run| row(run, lock, cell));
            let of_runs: Vec<f64> = rows.map(|row| median(figure.of(row))).collect();
            // The median of nothing is 0, which would read as a measurement.
            figure.show(if of_runs.is_empty() { f64::NAN } else { median(of_runs) })
        };
        let both = |figure| format!("**{}**, {}", of(MUTEX, figure), of(PARKING_LOT, figure));
        let floor = runs.first().map_or(f64::NAN, |run| least_time(run, cell));
        let mut line = vec![cell.load(), time(floor)];
        line.extend([MUTEX, PARKING_LOT, STD].map(|lock| of(lock, Figure::Time)));
        line.extend([Figure::Jain, Figure::Longest, Figure::Cpu].map(both));
        line.extend([SEMAPHORE, TOKIO].map(|lock| of(lock, Figure::Time)));
        let _ = writeln!(text, "| {} |", line.join(" | "));
    }
    text
}

/// A figure that one of Lockset's locks should reach.
struct Goal {
    work: &'static str,
    scenarios: &'static [Scenario],
    /// Whether each scenario has to reach the bound. Otherwise their geometric mean has to.
    is_for_each: bool,
    figure: Figure,
    floor: Floor,
    /// The rivals, of which the best counts. Without rivals, ratios are relative to the floor.
    others: &'static [&'static str],
    ours: &'static str,
    bound: Bound,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Figure {
    /// Like `Time`, but its ratios are those of throughput, so more is better.
    Speed,
    Time,
    Jain,
    Longest,
    Cpu,
}

/// The best figure that any lock could have.
enum Floor {
    /// This many times the figure of these bare calls.
    Calls(f64, &'static str),
    /// See [`least_time`].
    Work,
    /// A fixed figure; NaN if none is known.
    Fixed(f64),
}

enum Bound {
    /// For the ratio of Lockset's figure to the best other figure.
    AtLeast(f64),
    /// As `AtLeast`.
    AtMost(f64),
    /// For Lockset's figure itself, in nanoseconds.
    Within(f64),
}

/// What one run says about one goal.
struct Line {
    /// The floor, the best other figure and Lockset's figure; NaN where there is none.
    figures: [f64; 3],
    /// The number to which the goal's bound applies.
    result: f64,
    /// The worst scenario, if each scenario has to reach the bound.
    cell: Option<&'static Scenario>,
}

const MUTEX: &str = "mutex/Mutex";
const PARKING_LOT: &str = "mutex/parking_lot";
const STD: &str = "mutex/std";
const SEMAPHORE: &str = "semaphore/Semaphore";
const TOKIO: &str = "semaphore/tokio";

const REDIS: Goal = Goal {
    work: "Redis on this machine: a pair, blocking, against redis-rs's blocking client",
    scenarios: &[ALONE],
    is_for_each: false,
    figure: Figure::Time,
    floor: Floor::Calls(2.0, "lease/bare round trip, redis"),
    others: &["lease/redis-rs alone, blocking, redis"],
    ours: "lease/redis",
    bound: Bound::AtMost(1.15),
};

const THROUGHPUT: Goal = Goal {
    work: "`Mutex`: throughput against parking_lot, mean of 36 cells",
    scenarios: &CELLS,
    is_for_each: false,
    figure: Figure::Speed,
    floor: Floor::Work,
    others: &[PARKING_LOT],
    ours: MUTEX,
    bound: Bound::AtLeast(1.15),
};

const FAIRNESS: Goal = Goal {
    work: "`Mutex`, 32 threads: Jain's index, mean",
    scenarios: CELLS.split_at(CELLS.len() - LOADS.len()).1,
    figure: Figure::Jain,
    floor: Floor::Fixed(1.0),
    bound: Bound::AtLeast(1.0),
    ..THROUGHPUT
};

const LONGEST: Goal = Goal {
    work: "`Mutex`: longest wait, mean",
    figure: Figure::Longest,
    floor: Floor::Fixed(f64::NAN),
    bound: Bound::AtMost(1.0),
    ..THROUGHPUT
};

const GOALS: &[Goal] = &[
    REDIS,
    Goal {
        work: "the same in a task, against rslock",
        others: &["lease/rslock, redis"],
        ours: "lease/async, redis",
        bound: Bound::AtMost(1.0),
        ..REDIS
    },
    Goal {
        work: "SQLite: a pair, against two transactions without a sync",
        floor: Floor::Calls(1.0, "lease/two transactions without a sync, sqlite"),
        others: &[],
        ours: "lease/sqlite",
        bound: Bound::AtMost(1.5),
        ..REDIS
    },
    Goal {
        work: "SQLite: hand-over to a process, beside flock and the busy handler",
        scenarios: &[ELSEWHERE],
        floor: Floor::Calls(1.0, "file/bare flock"),
        others: &["lease/busy handler, sqlite"],
        ours: "lease/sqlite",
        bound: Bound::Within(150e3),
        ..REDIS
    },
    THROUGHPUT,
    Goal {
        work: "the worst cell, against the better of std and parking_lot",
        is_for_each: true,
        others: &[PARKING_LOT, STD],
        bound: Bound::AtLeast(0.95),
        ..THROUGHPUT
    },
    FAIRNESS,
    Goal { work: "the cell with the worst index", is_for_each: true, ..FAIRNESS },
    LONGEST,
    Goal { work: "the cell with the worst wait", is_for_each: true, ..LONGEST },
    Goal { work: "`Mutex`: processor time for a section, mean", figure: Figure::Cpu, ..LONGEST },
    Goal {
        work: "`Semaphore`, 2 threads: throughput against tokio, the worst cell",
        scenarios: CELLS.split_at(LOADS.len()).0,
        is_for_each: true,
        others: &[TOKIO],
        ours: SEMAPHORE,
        bound: Bound::AtLeast(1.1),
        ..THROUGHPUT
    },
];

impl Goal {
    fn is_met(&self, result: f64) -> bool {
        match self.bound {
            Bound::AtLeast(least) => result >= least,
            Bound::AtMost(most) | Bound::Within(most) => result <= most,
        }
    }

    fn line(&self, run: &Report) -> Option<Line> {
        let lines = self.scenarios.iter().map(|scenario| self.line_in(run, scenario));
        let lines: Vec<Line> = lines.collect::<Option<_>>()?;
        if self.is_for_each {
            return self.worst(lines);
        }
        let mean =
            |of: &dyn Fn(&Line) -> f64| geometric_mean(&Vec::from_iter(lines.iter().map(of)));
        let figures = [0, 1, 2].map(|at| mean(&|line| line.figures[at]));
        Some(Line { figures, result: mean(&|line| line.result), cell: None })
    }

    fn line_in(&self, run: &Report, scenario: &'static Scenario) -> Option<Line> {
        let rounds = |lock| Some(self.figure.of(row(run, lock, scenario)?));
        let ours = rounds(self.ours)?;
        let floors = match self.floor {
            Floor::Calls(times, calls) => rounds(calls)?.iter().map(|one| one * times).collect(),
            Floor::Work => vec![least_time(run, scenario)],
            Floor::Fixed(figure) => vec![figure],
        };
        let against = |base: &[f64], other: f64| {
            let ratio = median(ours.iter().zip(base).map(|(ours, base)| ours / base));
            let (floor, ours) = (median(floors.iter().copied()), median(ours.iter().copied()));
            let result = match (&self.bound, self.figure) {
                (Bound::Within(_), _) => ours,
                (_, Figure::Speed) => 1.0 / ratio,
                _ => ratio,
            };
            Line { figures: [floor, other, ours], result, cell: Some(scenario) }
        };
        let others: Vec<Vec<f64>> =
            self.others.iter().map(|lock| rounds(lock)).collect::<Option<_>>()?;
        let lines = others.iter().map(|other| against(other, median(other.iter().copied())));
        self.worst(lines).or_else(|| Some(against(&floors, f64::NAN)))
    }

    fn worst(&self, lines: impl IntoIterator<Item = Line>) -> Option<Line> {
        let sign = if matches!(self.bound, Bound::AtLeast(_)) { 1.0 } else { -1.0 };
        lines.into_iter().min_by(|one, other| (sign * one.result).total_cmp(&(sign * other.result)))
    }
}

impl Figure {
    /// Returns the figure of each round.
    fn of(self, row: &Row) -> Vec<f64> {
        match self {
            Self::Speed | Self::Time => row.rate.iter().map(|rate| 1e9 / rate).collect(),
            Self::Jain => row.jain.clone(),
            Self::Longest => row.longest_ns.iter().map(|ns| *ns as f64).collect(),
            Self::Cpu => row.cpu_ns.clone(),
        }
    }

    fn show(self, figure: f64) -> String {
        if self == Self::Jain { digits(figure) } else { time(figure) }
    }
}

fn row<'r>(run: &'r Report, lock: &str, scenario: &Scenario) -> Option<&'r Row> {
    run.locks.iter().find(|other| other.id() == lock)?.row(scenario)
}

/// The time of the two atomic operations that lock and unlock, in nanoseconds, on a fast processor.
const PAIR: f64 = 5.0;

/// Returns the time per section with a perfect lock, in nanoseconds. Sections run one at a time,
/// and the processors share all the work.
fn least_time(run: &Report, scenario: &Scenario) -> f64 {
    let processors = run.machine.processors.min(scenario.threads as usize) as f64;
    let section = f64::from(scenario.section).max(PAIR);
    section.max((section + f64::from(scenario.think)) / processors)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{MUTEX, STD, cells, scenarios, table};
    use crate::report::{Report, Sample};
    use crate::scenario::{CELLS, Scenario};

    /// Returns an invented run of the mutexes, with these times for a section.
    fn run(nanoseconds: impl Fn(&str, &Scenario) -> u64) -> Report {
        let mut run = Report::new(false, 0, 1, &crate::mutexes());
        run.machine.processors = 2;
        for lock in &mut run.locks {
            for scenario in scenarios(&lock.id()) {
                let time = Duration::from_nanos(nanoseconds(&lock.id(), scenario));
                let mut sample = Sample::plain(1, time, time);
                sample.waits.add(1_000);
                lock.add(&scenario.to_string(), Ok(sample));
            }
        }
        run
    }

    /// Returns a run in which `Mutex` takes this long for a section, and its rivals take 1,000 ns.
    fn even(ours: u64) -> Report {
        run(|lock, _| if lock == MUTEX { ours } else { 1_000 })
    }

    #[test]
    fn the_worst_cell_is_judged_against_the_best_rival() {
        let runs = [run(|lock, cell| match lock {
            MUTEX => 500,
            STD if *cell == CELLS[14] => 400,
            _ => 2_000,
        })];
        let text = table(&runs).0;
        for line in [
            "| 2.00 µs | 500 ns | 4.00 | ≥ 1.15 | yes |",
            "| 1.00 µs | 400 ns | 500 ns | 0.80 (4, 1 us, 1 us) | ≥ 0.95 | no |",
            "| - | 2.00 µs | 500 ns | 0.25 | ≤ 1.00 | yes |",
        ] {
            assert!(text.contains(line), "no {line} in\n{text}");
        }
        assert!(!text.contains("Redis"), "a goal without figures is listed:\n{text}");
        let text = cells(&runs);
        assert!(text.contains("| 8, 50 ns, 500 ns | 275 ns | 500 ns | 2.00 µs |"), "{text}");
    }

    #[test]
    fn runs_disagree_if_their_verdicts_differ_by_more_than_noise() {
        let disputed = |times: [u64; 3]| table(&times.map(even)).1;
        assert_eq!(disputed([200, 400, 800]), [""; 0], "all runs meet the goals");
        assert_eq!(disputed([850, 880, 900]), [""; 0], "the goal is within the noise");
        let throughput = "`Mutex`: throughput against parking_lot, mean of 36 cells";
        assert_eq!(disputed([700, 700, 900]), [throughput]);
    }
}
