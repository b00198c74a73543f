//! The first table of the book's results: what each of the four locks gains and loses beside a named
//! rival.
//!
//! A gain is the scenario that the lock was built for. A loss is its worst throughput or longest
//! wait in the whole run; `Mutex` shows both. The rival is the one against which the lock does
//! worst.

use std::cmp::Ordering;

use crate::entry::{Origin, Primitive};
use crate::report::{LockReport, Report, Row};
use crate::scenario::{
    AWAITED, Group, HANDED_OVER, HELD_OVER_IO, Scenario, Short, TIMED_ELSEWHERE,
};
use crate::text::{Table, time};
use crate::verdict::round_trip;

/// Has the rows whose figures the run has.
pub(crate) fn headlines(report: &Report) -> Table {
    let rows = [
        ("`Mutex`", mutex_gain(report)),
        ("", loss(longest_wait_of_mutex(report))),
        ("", loss(worst_of(report, Primitive::Mutex, "Mutex", &[Figure::Time]))),
        ("`Semaphore`", semaphore_gain(report)),
        ("", loss(worst_of(report, Primitive::Semaphore, "Semaphore", BOTH))),
        ("`FileLock`", file_gain(report)),
        ("", loss(worst_of(report, Primitive::File, "FileLock", BOTH))),
        ("lease in Redis", lease_gain(report)),
        ("", lease_loss(report)),
    ];
    let mut table = Table::new(&["lock", "measurement", "Lockset", "best other library"]);
    for (lock, row) in rows {
        if let Some((measurement, case)) = row {
            table.push([lock.to_owned(), measurement].into_iter().chain(case.cells()));
        }
    }
    table
}

/// Returns the scenario and the rival in which the longest wait at `Mutex` compares worst.
pub(crate) fn longest_wait_of_mutex(report: &Report) -> Option<Case<'_>> {
    worst_of(report, Primitive::Mutex, "Mutex", &[Figure::LongestWait])
}

/// One figure of a lock and of a rival, in one scenario.
pub(crate) struct Case<'r> {
    pub(crate) scenario: Scenario,
    figure: Figure,
    ours: &'r Row,
    theirs: &'r Row,
    rival: &'r LockReport,
}

impl<'r> Case<'r> {
    /// Returns the case in which the lock's figure is the greatest multiple of a rival's. A lock
    /// that promises no order is not compared with rivals that do.
    fn worst(
        report: &'r Report,
        lock: &'r LockReport,
        figure: Figure,
        scenarios: &[Scenario],
    ) -> Option<Self> {
        let rivals = report.of(lock.primitive).filter(|rival| {
            rival.origin == Origin::Rival
                && rival.server == lock.server
                && (lock.is_ordered || !rival.is_ordered)
        });
        let cases = rivals.flat_map(|rival| {
            scenarios.iter().filter_map(move |&scenario| {
                let ours = lock.row(&scenario)?;
                Some(Self { scenario, figure, ours, theirs: rival.row(&scenario)?, rival })
            })
        });
        let measured = cases.filter(|case| case.multiple().is_finite());
        measured.max_by(Self::compare)
    }

    fn compare(&self, other: &Self) -> Ordering {
        self.multiple().total_cmp(&other.multiple())
    }

    fn multiple(&self) -> f64 {
        self.figure.ns(self.ours) / self.figure.ns(self.theirs)
    }

    /// Returns the lock's figure and the rival's. The better one is bold.
    fn cells(&self) -> [String; 2] {
        let [ours, theirs] = [self.ours, self.theirs].map(|row| self.figure.text(row));
        let rival = self.rival.label(&self.scenario);
        // The names of these rivals already say that they are written in Python.
        let rival = rival.trim_end_matches(" (python)");
        if self.multiple() < 1.0 {
            [format!("**{ours}**"), format!("{rival}: {theirs}")]
        } else {
            [ours, format!("{rival}: **{theirs}**")]
        }
    }
}

/// Returns who locks in a scenario, and how, in plain words.
pub(crate) fn workload(scenario: &Scenario) -> String {
    let contenders = scenario.contenders();
    let time = |ns| Short(ns).to_string().replace("us", "µs");
    let mut words = match scenario.group {
        Group::Uncontended => "1 thread".to_owned(),
        Group::Awaited => "1 task".to_owned(),
        Group::Real => format!("{contenders} book payments"),
        Group::Many => format!("{contenders} have a lock each"),
        Group::HeldOverIo => format!("{contenders} hold it over I/O"),
        _ if scenario.section == 0 => contenders,
        _ => format!("{contenders} hold it for {}", time(scenario.section)),
    };
    if scenario.think > scenario.section {
        words += &format!(", {} apart", time(scenario.think));
    }
    if scenario.permits > 1 {
        words += &format!(", {} permits", scenario.permits);
    }
    if scenario.busy > 0 {
        words += ", busy machine";
    }
    words
}

/// What a row compares. Less is better.
#[derive(Clone, Copy)]
enum Figure {
    Time,
    LongestWait,
}

const BOTH: &[Figure] = &[Figure::Time, Figure::LongestWait];

impl Figure {
    fn ns(self, row: &Row) -> f64 {
        match self {
            Self::Time => row.time_ns(),
            Self::LongestWait => row.median_longest_ns(),
        }
    }

    fn text(self, row: &Row) -> String {
        match self {
            Self::Time => time(row.time_ns()),
            Self::LongestWait => row.longest().replace('≥', "over"),
        }
    }
}

/// What was measured, in words, and the figures.
type Headline<'r> = Option<(String, Case<'r>)>;

fn mutex_gain(report: &Report) -> Headline<'_> {
    let lock = report.lock(Primitive::Mutex, "Mutex")?;
    let case = Case::worst(report, lock, Figure::LongestWait, &[HELD_OVER_IO])?;
    Some((format!("longest wait; {}", workload(&HELD_OVER_IO)), case))
}

fn semaphore_gain(report: &Report) -> Headline<'_> {
    let lock = report.lock(Primitive::Semaphore, "Semaphore")?;
    let case = Case::worst(report, lock, Figure::Time, &[AWAITED])?;
    Some((format!("lock and unlock; {}", workload(&AWAITED)), case))
}

fn file_gain(report: &Report) -> Headline<'_> {
    let lock = report.lock(Primitive::File, "FileLock")?;
    let case = Case::worst(report, lock, Figure::Time, &[TIMED_ELSEWHERE])?;
    Some(("hand-over to a waiter with a deadline".to_owned(), case))
}

fn lease_gain(report: &Report) -> Headline<'_> {
    let lock = report.lock(Primitive::Lease, "redis, 1 ms away")?;
    let case = Case::worst(report, lock, Figure::Time, &[HANDED_OVER])?;
    let trip_ms = round_trip(report, lock)? / 1e6;
    Some((format!("hand-over to a waiter; round trip of {trip_ms:.1} ms"), case))
}

fn lease_loss(report: &Report) -> Headline<'_> {
    let servers = [("redis", "local server"), ("redis, 1 ms away", "distant server")];
    let cases = servers
        .into_iter()
        .filter_map(|(name, place)| Some((worst_of(report, Primitive::Lease, name, BOTH)?, place)));
    let (case, place) = cases.max_by(|one, other| one.0.compare(&other.0))?;
    loss(Some(case)).map(|(words, case)| (format!("{words}, {place}"), case))
}

fn loss(case: Option<Case<'_>>) -> Headline<'_> {
    let case = case?;
    let figure = match case.figure {
        Figure::LongestWait => "longest wait",
        Figure::Time if case.scenario.group.is_race() => "time per acquisition",
        Figure::Time => "lock and unlock",
    };
    Some((format!("at worst: {figure}; {}", workload(&case.scenario)), case))
}

/// Returns the figure, the scenario and the rival in which a lock compares worst.
fn worst_of<'r>(
    report: &'r Report,
    kind: Primitive,
    name: &str,
    figures: &[Figure],
) -> Option<Case<'r>> {
    let lock = report.lock(kind, name)?;
    let mut scenarios = report.scenarios();
    scenarios.retain(|scenario| scenario.group.is_throughput());
    let cases = figures.iter().filter_map(|figure| Case::worst(report, lock, *figure, &scenarios));
    cases.max_by(Case::compare)
}
