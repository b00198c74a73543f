//! Formats the figures of a run as tables: [`table`] for a terminal, and [`results`] for the book
//! (the documentation in `docs/`). In the book, each table is a named block that can be replaced
//! separately.

use std::fmt::Write;

use crate::entry::{Origin, Primitive};
use crate::report::{LockReport, Report, Row};
use crate::scenario::{
    ALONE, CROWD, ELSEWHERE, FIFTY, Group, HANDED_OVER, HUNG, LONG, MANY, MOST_TASKS, MOSTLY_READ,
    READING, REAL, SEVERAL, Scenario, TABLE, TASKS, TWO_TASKS, mixed,
};
use crate::stats::median;
use crate::verdict::{Yardsticks, base_of, compare, standings};

/// Returns a table for each kind of lock, followed by a list called the progression. That list
/// orders the locks by their speed without contention, fastest first.
///
/// A rival is a lock of another project. Ratios are relative to the rival that `against` names, or
/// to a default rival if `against` is `None`. Where there is no such rival, ratios are relative to
/// the first of Lockset's locks.
#[must_use]
pub fn table(report: &Report, against: Option<&str>) -> String {
    let (mut text, yardsticks) = (String::new(), Yardsticks::of(report));
    for primitive in report.primitives() {
        let locks: Vec<&LockReport> = report.of(primitive).collect();
        let base = |lock| base_of(report, lock, against);
        let _ = write!(text, "\n{}", primitive.plural());
        if let Some(base) = locks.iter().find_map(|lock| base(lock)) {
            let whose = match (primitive, against) {
                (Primitive::Lease, Some(rival)) => format!("{rival}'s on the same server"),
                (Primitive::Lease, None) => "the first rival's on the same server".to_owned(),
                _ => format!("{}'s", base.name),
            };
            let _ = write!(text, " (x: throughput as a multiple of {whose}");
            if primitive == Primitive::Lease {
                text += ", or of ours if the server has none";
            }
            text += "; + and -: more than noise)";
        }
        text.push('\n');
        let cells = |lock| Cells { report, lock, base: base(lock), yardsticks: &yardsticks };
        let cells: Vec<Cells<'_>> = locks.iter().map(|lock| cells(lock)).collect();
        text += &aligned(&locks, &rows(&cells, COLUMNS));
    }
    text + &progression(report, &yardsticks)
}

/// Returns the book's tables, each with the name of its block. Omits tables for which the run has
/// no figures.
#[must_use]
pub fn results(report: &Report) -> Vec<(&'static str, String)> {
    let yardsticks = Yardsticks::of(report);
    let mut all = Vec::new();
    if Primitive::ALL.iter().all(|primitive| report.of(*primitive).next().is_some()) {
        all.push(("losses", losses(report)));
    }
    for Block { name, primitive, has, columns } in BLOCKS {
        let mut locks: Vec<&LockReport> = report.of(*primitive).filter(|lock| has(lock)).collect();
        // The marks of the ratios already say which differences are more than noise.
        locks.retain(|lock| lock.origin != Origin::Twin);
        // Locks on the same server are listed together.
        locks.sort_by_key(|lock| report.locks.iter().position(|other| other.server == lock.server));
        let cells = |lock| Cells {
            report,
            lock,
            base: base_of(report, lock, None),
            yardsticks: &yardsticks,
        };
        let cells: Vec<Cells<'_>> = locks.iter().map(|lock| cells(lock)).collect();
        let mut rows = rows(&cells, columns);
        if rows[0].is_empty() {
            continue;
        }
        if let Some(base) = cells.iter().find_map(|cells| cells.base) {
            // Appends the name of the reference lock (`base`) to headers such as "pair, of".
            let of = format!(", of {}", base.name);
            rows[0].iter_mut().for_each(|head| *head = head.replace(", of", &of));
        }
        let lines = "|---".repeat(rows[0].len());
        let mut text = format!("| | {} |\n|---{lines}|\n", rows[0].join(" | "));
        for (lock, cells) in locks.iter().zip(&rows[1..]) {
            let cells = match &lock.fault {
                Some(fault) => fault.to_string().replace(['|', '\n'], " "),
                None => cells.iter().map(|cell| cell.trim()).collect::<Vec<_>>().join(" | "),
            };
            let _ = writeln!(text, "| {} | {cells} |", name_of(lock));
        }
        all.push((name, text));
    }
    all
}

/// A column, with a function that returns a lock's cell.
struct Column {
    head: &'static str,
    cell: fn(&Cells<'_>) -> Option<String>,
}

/// The data for the cells of a row.
struct Cells<'r> {
    report: &'r Report,
    lock: &'r LockReport,
    /// The lock to which the ratios in this row are relative.
    base: Option<&'r LockReport>,
    yardsticks: &'r Yardsticks,
}

impl Cells<'_> {
    fn row(&self, scenario: &Scenario) -> Option<&Row> {
        self.lock.row(scenario)
    }

    fn time(&self, scenario: &Scenario) -> Option<String> {
        self.row(scenario).map(|row| time(row.time_ns()))
    }

    fn longest(&self, scenario: &Scenario) -> Option<String> {
        self.row(scenario).map(|row| time(row.longest()))
    }

    /// Formats the lock's throughput as a multiple of the throughput of `base`. The figure is the
    /// median of that ratio over the rounds. A `+` or `-` follows if the difference is more than
    /// noise.
    fn ratio(&self, scenario: &Scenario) -> Option<String> {
        let base = self.base?;
        let compared = compare(self.report, self.lock, base, scenario)?;
        let mark = match compared.is_significant {
            true if compared.log_ratio > 0.0 => "+",
            true => "-",
            false => " ",
        };
        Some(format!("{}{mark}", digits(compared.log_ratio.exp())))
    }

    /// Formats a time as a number of round trips to the lock's server.
    fn trips(&self, ns: f64) -> Option<String> {
        self.yardsticks.round_trips(self.lock, ns).map(digits)
    }

    /// Formats the time that was measured in the first scenario of `group`.
    fn time_of(&self, group: Group) -> Option<String> {
        self.time(TABLE.iter().find(|scenario| scenario.group == group)?)
    }
}

/// Returns the header and a row for each lock, without empty columns.
fn rows(locks: &[Cells<'_>], columns: &[Column]) -> Vec<Vec<String>> {
    let mut rows = vec![Vec::new(); locks.len() + 1];
    for column in columns {
        let cells: Vec<Option<String>> = locks.iter().map(column.cell).collect();
        if cells.iter().any(Option::is_some) {
            rows[0].push(column.head.to_owned());
            for (row, cell) in rows[1..].iter_mut().zip(cells) {
                row.push(cell.unwrap_or_else(|| "-".to_owned()));
            }
        }
    }
    rows
}

const fn column(head: &'static str, cell: fn(&Cells<'_>) -> Option<String>) -> Column {
    Column { head, cell }
}

/// The columns for a terminal. A table shows only the columns that apply to its kind of lock.
const COLUMNS: &[Column] = &[
    column("pair", |cells| cells.time(&ALONE)),
    column("x", |cells| cells.ratio(&ALONE)),
    column("read pair", |cells| cells.time(&READING)),
    column("x", |cells| cells.ratio(&READING)),
    column("8 thr, 10 % write x", |cells| cells.ratio(&MOSTLY_READ)),
    column("writer's longest", |cells| cells.longest(&MOSTLY_READ)),
    column("2 thr x", |cells| cells.ratio(&TABLE[1])),
    column("8 thr x", |cells| cells.ratio(&CROWD)),
    column("8 at 20 µs x", |cells| cells.ratio(&LONG)),
    column("Jain", |cells| Some(digits(jain(cells.row(&CROWD)?)))),
    column("p99 wait", |cells| Some(time(cells.row(&CROWD)?.waits.quantile(0.99) as f64))),
    column("longest", |cells| cells.longest(&CROWD)),
    column("cpu/op", |cells| Some(time(cpu(cells.row(&CROWD)?)))),
    column("handed over", |cells| cells.time(&HANDED_OVER)),
    column("to a process", |cells| cells.time(&ELSEWHERE)),
    column("late by", |cells| cells.time_of(Group::Timed)),
    column("cancelled", |cells| cells.time_of(Group::Cancelled)),
    column("ledger x", |cells| cells.ratio(&REAL)),
    column("4 permits x", |cells| cells.ratio(&SEVERAL)),
    column("100 tasks x", |cells| cells.ratio(&TASKS)),
    column("50 permits x", |cells| cells.ratio(&FIFTY)),
    column("64 locks", |cells| Some(rate(1e9 / cells.row(&MANY)?.time_ns()))),
    column("2 of 5 hung", |cells| cells.time(&HUNG)),
];

fn aligned(locks: &[&LockReport], rows: &[Vec<String>]) -> String {
    let name = |lock: &LockReport| match lock.origin {
        Origin::Ours | Origin::Twin => format!("* {}", lock.name),
        _ => format!("  {}", lock.name),
    };
    let width = locks.iter().map(|lock| name(lock).chars().count()).max().unwrap_or(0);
    let cell_width = |at: usize| rows.iter().map(|row| row[at].chars().count()).max().unwrap_or(0);
    let widths: Vec<usize> = (0..rows[0].len()).map(cell_width).collect();
    let line = |cells: &[String]| -> String {
        cells.iter().zip(&widths).map(|(cell, width)| format!("  {cell:>width$}")).collect()
    };
    let mut text = format!("{:width$}{}\n", "", line(&rows[0]));
    for (lock, cells) in locks.iter().zip(&rows[1..]) {
        let _ = match &lock.fault {
            Some(fault) => writeln!(text, "{:width$}  {fault}", name(lock)),
            None => writeln!(text, "{:width$}{}", name(lock), line(cells)),
        };
    }
    text
}

/// Lists the locks from the fastest to the slowest, with the time to lock and unlock without
/// contention. For comparison, also says how many mutexes could be locked in that time, or how many
/// round trips to the lock's server could be made.
fn progression(report: &Report, yardsticks: &Yardsticks) -> String {
    let mut text = String::from("\nThe progression: an uncontended pair\n");
    for (lock, ns) in pairs(report) {
        let multiple = |figure: Option<f64>, unit| {
            figure.map_or_else(String::new, |figure| format!("{} {unit}", digits(figure)))
        };
        let mutexes = multiple(yardsticks.mutexes(ns), "mutexes");
        let trips = multiple(yardsticks.round_trips(lock, ns), "round trips");
        let (id, time) = (lock.id(), time(ns));
        let _ = writeln!(text, "  {id:<44} {time:>10} {mutexes:>20} {trips:>18}");
    }
    text
}

/// A table of the book: which locks it lists, and which of their figures it shows.
struct Block {
    name: &'static str,
    primitive: Primitive,
    has: fn(&LockReport) -> bool,
    columns: &'static [Column],
}

const PAIR: Column = column("pair", |cells| cells.time(&ALONE));
const PAIR_X: Column = column("pair, of", |cells| cells.ratio(&ALONE));
const TWO: Column = column("2 threads, of", |cells| cells.ratio(&TABLE[1]));
const EIGHT: Column = column("8 threads, of", |cells| cells.ratio(&CROWD));
const EIGHT_LONG: Column = column("8 threads, 20 µs, of", |cells| cells.ratio(&LONG));
const MOST: Column = column("32 threads, of", |cells| cells.ratio(&TABLE[4]));
const LEDGER: Column = column("ledger, of", |cells| cells.ratio(&REAL));
const JAIN: Column = column("Jain", |cells| Some(digits(jain(cells.row(&CROWD)?))));
const LONGEST: Column = column("longest wait", |cells| cells.longest(&CROWD));
const CPU: Column = column("processor time", |cells| Some(time(cpu(cells.row(&CROWD)?))));
const HANDED: Column = column("hand-over", |cells| cells.time(&HANDED_OVER));
const TO_PROCESS: Column = column("hand-over to a process", |cells| cells.time(&ELSEWHERE));
const LATE: Column = column("late by", |cells| cells.time_of(Group::Timed));
const CANCELLED: Column = column("cancelled wait", |cells| cells.time_of(Group::Cancelled));

const BLOCKS: &[Block] = &[
    Block {
        name: "mutexes",
        primitive: Primitive::Mutex,
        has: |lock| lock.origin != Origin::Stage,
        columns: &[
            PAIR, PAIR_X, TWO, EIGHT, MOST, EIGHT_LONG, LEDGER, JAIN, LONGEST, CPU, HANDED, LATE,
        ],
    },
    Block {
        name: "mutex-ladder",
        primitive: Primitive::Mutex,
        has: |lock| lock.origin == Origin::Stage,
        columns: &[PAIR, PAIR_X, EIGHT, JAIN, LONGEST, CPU],
    },
    Block {
        name: "rwlocks",
        primitive: Primitive::RwLock,
        has: |_| true,
        columns: &[
            PAIR,
            PAIR_X,
            column("read pair", |cells| cells.time(&READING)),
            column("read pair, of", |cells| cells.ratio(&READING)),
            column("2 threads, 0 %, of", |cells| cells.ratio(&mixed(2, 0))),
            column("2 threads, 10 %, of", |cells| cells.ratio(&mixed(2, 10))),
            column("2 threads, 50 %, of", |cells| cells.ratio(&mixed(2, 50))),
            column("8 threads, 0 %, of", |cells| cells.ratio(&mixed(8, 0))),
            column("8 threads, 10 %, of", |cells| cells.ratio(&mixed(8, 10))),
            column("8 threads, 50 %, of", |cells| cells.ratio(&mixed(8, 50))),
            column("32 threads, 0 %, of", |cells| cells.ratio(&mixed(32, 0))),
            column("32 threads, 10 %, of", |cells| cells.ratio(&mixed(32, 10))),
            column("32 threads, 50 %, of", |cells| cells.ratio(&mixed(32, 50))),
        ],
    },
    Block {
        name: "writers-waits",
        primitive: Primitive::RwLock,
        has: |_| true,
        columns: &[
            column("2 threads, 10 %", |cells| cells.longest(&mixed(2, 10))),
            column("2 threads, 50 %", |cells| cells.longest(&mixed(2, 50))),
            column("8 threads, 10 %", |cells| cells.longest(&mixed(8, 10))),
            column("8 threads, 50 %", |cells| cells.longest(&mixed(8, 50))),
            column("32 threads, 10 %", |cells| cells.longest(&mixed(32, 10))),
            column("32 threads, 50 %", |cells| cells.longest(&mixed(32, 50))),
        ],
    },
    Block {
        name: "async-mutexes",
        primitive: Primitive::AsyncMutex,
        has: |_| true,
        columns: &[
            PAIR,
            PAIR_X,
            column("2 tasks, of", |cells| cells.ratio(&TWO_TASKS)),
            column("100 tasks, of", |cells| cells.ratio(&TASKS)),
            column("10,000 tasks, of", |cells| cells.ratio(&MOST_TASKS)),
            column("Jain, 100 tasks", |cells| Some(digits(jain(cells.row(&TASKS)?)))),
        ],
    },
    Block {
        name: "semaphores",
        primitive: Primitive::Semaphore,
        has: |lock| lock.origin != Origin::Stage,
        columns: &[
            PAIR, PAIR_X, TWO, EIGHT, MOST, EIGHT_LONG, JAIN, LONGEST, CPU, HANDED, LATE, CANCELLED,
        ],
    },
    Block {
        name: "permits",
        primitive: Primitive::Semaphore,
        has: |lock| lock.origin != Origin::Stage,
        columns: &[
            column("8 threads, 4 permits, of", |cells| cells.ratio(&SEVERAL)),
            column("Jain", |cells| Some(digits(jain(cells.row(&SEVERAL)?)))),
            column("100 tasks, 1 permit, of", |cells| cells.ratio(&TASKS)),
            column("Jain", |cells| Some(digits(jain(cells.row(&TASKS)?)))),
            column("100 tasks, 50 permits, of", |cells| cells.ratio(&FIFTY)),
            column("Jain", |cells| Some(digits(jain(cells.row(&FIFTY)?)))),
        ],
    },
    Block {
        name: "semaphore-ladder",
        primitive: Primitive::Semaphore,
        has: |lock| lock.origin == Origin::Stage,
        columns: &[PAIR, PAIR_X, EIGHT, JAIN, LONGEST, CPU],
    },
    Block {
        name: "files",
        primitive: Primitive::File,
        has: |_| true,
        columns: &[
            PAIR, PAIR_X, TWO, EIGHT, EIGHT_LONG, JAIN, LONGEST, CPU, HANDED, TO_PROCESS, LATE,
        ],
    },
    Block {
        name: "leases-here",
        primitive: Primitive::Lease,
        has: |lock| !is_far(lock),
        columns: &[
            PAIR,
            column("per section, 8 threads", |cells| cells.time(&CROWD)),
            LONGEST,
            HANDED,
            TO_PROCESS,
            column("64 tasks, a lock each", |cells| Some(rate(1e9 / cells.row(&MANY)?.time_ns()))),
        ],
    },
    Block {
        name: "leases-far",
        primitive: Primitive::Lease,
        has: is_far,
        columns: &[
            column("pair, RTT", |cells| cells.trips(cells.row(&ALONE)?.time_ns())),
            column("hand-over, RTT", |cells| cells.trips(cells.row(&HANDED_OVER)?.time_ns())),
            column("per section, 8 threads, RTT", |cells| {
                cells.trips(cells.row(&CROWD)?.time_ns())
            }),
            JAIN,
            column("longest wait, RTT", |cells| cells.trips(cells.row(&CROWD)?.longest())),
        ],
    },
    Block {
        name: "hung-masters",
        primitive: Primitive::Lease,
        has: |lock| lock.row(&HUNG).is_some(),
        columns: &[
            PAIR,
            column("2 of 5 servers hang", |cells| match cells.row(&HUNG)?.time_ns() {
                // The hung servers are resumed after a second. A lock that takes about as long has
                // waited for them.
                ns if ns > 0.9e9 => Some("waits until they continue".to_owned()),
                ns => Some(time(ns)),
            }),
        ],
    },
];

fn is_far(lock: &LockReport) -> bool {
    lock.name.ends_with("away")
}

/// Returns the lock's name, in bold for Lockset's locks.
fn name_of(lock: &LockReport) -> String {
    match lock.origin {
        Origin::Ours | Origin::Twin => format!("**{}**", lock.name),
        _ => lock.name.clone(),
    }
}

/// Compares the locks that Lockset recommends with their rivals. Counts the wins and losses, and
/// lists the losses.
fn losses(report: &Report) -> String {
    let compared = standings(report);
    let count = |is_meant: fn(f64) -> bool| {
        compared.iter().filter(|c| c.is_significant && is_meant(c.log_ratio)).count()
    };
    let (ahead, behind) = (count(|ratio| ratio > 0.0), count(|ratio| ratio < 0.0));
    let mut text = format!(
        "Of {} comparisons with rivals, Lockset is ahead in {ahead} and behind in {behind}; the \
         other {} are within the noise. It is behind in these:\n\n\
         | lock | scenario | faster rivals, and how many times as fast they are |\n|---|---|---|\n",
        compared.len(),
        compared.len() - ahead - behind,
    );
    let mut before = (String::new(), String::new());
    for lost in compared.iter().filter(|c| c.is_significant && c.log_ratio < 0.0) {
        let key = (lost.ours.clone(), lost.scenario.to_string());
        let rival = lost.rival.split_once('/').map_or("", |(_, name)| name);
        let ratio = digits((-lost.log_ratio).exp());
        if key == before {
            let _ = write!(text, "; {rival} {ratio}");
            continue;
        }
        let end = if before.0.is_empty() { "" } else { " |\n" };
        let _ = write!(text, "{end}| {} | {} | {rival} {ratio}", key.0, key.1);
        before = key;
    }
    if behind > 0 { text + " |\n" } else { text }
}

/// Returns each lock with the time that it takes to lock and unlock without contention, fastest
/// first. Leaves out stages (simpler locks for teaching) and twins (second measurements of a lock).
pub(crate) fn pairs(report: &Report) -> Vec<(&LockReport, f64)> {
    let is_shown = |lock: &&LockReport| ![Origin::Stage, Origin::Twin].contains(&lock.origin);
    let shown = report.locks.iter().filter(is_shown);
    let mut pairs: Vec<_> =
        shown.filter_map(|lock| Some((lock, lock.row(&ALONE)?.time_ns()))).collect();
    pairs.sort_by(|one, other| one.1.total_cmp(&other.1));
    pairs
}

pub(crate) fn jain(row: &Row) -> f64 {
    median(row.jain.iter().copied())
}

pub(crate) fn cpu(row: &Row) -> f64 {
    median(row.cpu_ns.iter().copied())
}

/// Formats a number with at least three digits.
pub(crate) fn digits(figure: f64) -> String {
    match figure {
        _ if !figure.is_finite() => "-".to_owned(),
        _ if figure >= 100.0 => grouped(figure.round() as u64),
        _ if figure >= 10.0 => format!("{figure:.1}"),
        _ if figure >= 0.1 || figure == 0.0 => format!("{figure:.2}"),
        _ => format!("{figure:.3}"),
    }
}

/// Converts a time from nanoseconds to a suitable unit, and formats it.
pub(crate) fn time(ns: f64) -> String {
    match ns {
        _ if !ns.is_finite() => "-".to_owned(),
        _ if ns < 1e3 => format!("{} ns", digits(ns)),
        _ if ns < 1e6 => format!("{} µs", digits(ns / 1e3)),
        _ if ns < 1e9 => format!("{} ms", digits(ns / 1e6)),
        _ => format!("{} s", digits(ns / 1e9)),
    }
}

/// Formats a number, with a letter for thousands or millions.
pub(crate) fn short(number: f64) -> String {
    match number {
        _ if number >= 1e6 => format!("{} M", digits(number / 1e6)),
        _ if number >= 1e4 => format!("{} k", digits(number / 1e3)),
        _ => digits(number),
    }
}

/// Formats a rate, with a letter for thousands or millions.
pub(crate) fn rate(a_second: f64) -> String {
    match a_second {
        _ if a_second >= 1e6 => format!("{} M/s", digits(a_second / 1e6)),
        _ if a_second >= 1e3 => format!("{} k/s", digits(a_second / 1e3)),
        _ => format!("{} /s", digits(a_second)),
    }
}

/// Formats an integer with commas as thousands separators.
fn grouped(number: u64) -> String {
    let plain = number.to_string();
    let mut text = String::new();
    for (nth, digit) in plain.chars().enumerate() {
        if nth > 0 && (plain.len() - nth).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::{digits, rate, time};

    #[test]
    fn figures_have_three_digits_and_a_unit() {
        assert_eq!([9.876, 98.76, 1_234.4, 0.01].map(digits), ["9.88", "98.8", "1,234", "0.010"]);
        assert_eq!(
            [12.3, 4_560.0, 7.0e6, 2.0e9].map(time),
            ["12.3 ns", "4.56 µs", "7.00 ms", "2.00 s"]
        );
        assert_eq!([12.0, 4_560.0, 7.0e6].map(rate), ["12.0 /s", "4.56 k/s", "7.00 M/s"]);
    }
}
