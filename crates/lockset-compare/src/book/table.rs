//! A table with one measure: a row for each scenario, and a column for each library.

use crate::entry::Primitive;
use crate::report::{Report, Row};
use crate::scenario::Scenario;
use crate::text::{Table, digits};

/// What a table shows.
pub(super) struct Layout {
    /// The name of the table's block in the book.
    pub(super) block: &'static str,
    pub(super) measure: Measure,
    pub(super) unit: Unit,
    pub(super) kind: Primitive,
    /// The heading of each column, and the name of its lock in the run. Lockset's lock comes first.
    pub(super) columns: &'static [(&'static str, &'static str)],
    pub(super) scenarios: &'static [Scenario],
}

impl Layout {
    /// Returns the table as Markdown; `None` if the run lacks a lock, or a figure of Lockset's.
    pub(super) fn fill(&self, report: &Report) -> Option<String> {
        let locks = self.columns.iter().map(|(_, name)| report.lock(self.kind, name));
        let locks: Vec<_> = locks.collect::<Option<_>>()?;
        let headings: Vec<_> = self.columns.iter().map(|(heading, _)| *heading).collect();
        let mut table = Figures::new(self.measure, self.unit, &headings);
        for scenario in self.scenarios {
            let rows: Vec<_> = locks.iter().map(|lock| lock.row(scenario)).collect();
            rows[0]?;
            table.push(scenario.in_words(), &rows);
        }
        Some(table.markdown())
    }
}

/// What a table compares. Each is a time, so lower is better.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Measure {
    LockAndUnlock,
    /// The time from an unlock until a waiter has the lock.
    HandOver,
    /// The median of the rounds' longest waits.
    LongestWait,
}

impl Measure {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::LockAndUnlock => "Time per lock and unlock",
            Self::HandOver => "Time from the unlock until the waiter has the lock",
            Self::LongestWait => "Longest wait for the lock",
        }
    }

    fn nanoseconds(self, row: &Row) -> f64 {
        match self {
            Self::LockAndUnlock | Self::HandOver => row.time_ns(),
            Self::LongestWait => row.median_longest_ns(),
        }
    }

    /// Returns whether the measurement ended before the wait did, so that the figure is only a
    /// lower bound.
    fn is_cut(self, row: &Row) -> bool {
        match self {
            Self::LockAndUnlock => row.time_ns() > HUNG_NS,
            Self::HandOver => false,
            Self::LongestWait => row.is_longest_cut(),
        }
    }
}

/// Servers that hang are resumed after a second. A lock that takes about as long has waited for
/// them.
const HUNG_NS: f64 = 0.9e9;

/// The symbol of a unit of time, and its nanoseconds.
#[derive(Clone, Copy)]
pub(super) struct Unit(&'static str, f64);

pub(super) const NS: Unit = Unit("ns", 1.0);
pub(super) const US: Unit = Unit("µs", 1e3);
pub(super) const MS: Unit = Unit("ms", 1e6);

/// A figure is bold if it is at most this multiple of the best in its row. The page says so, too.
const AS_GOOD: f64 = 1.05;

/// A table that is being filled.
pub(super) struct Figures {
    measure: Measure,
    unit: Unit,
    table: Table,
}

impl Figures {
    pub(super) fn new(measure: Measure, unit: Unit, libraries: &[&str]) -> Self {
        let heading = format!("{}, in {}. Lower is better.", measure.name(), unit.0);
        Self { measure, unit, table: Table::new(&[&[heading.as_str()], libraries].concat()) }
    }

    /// Adds a row with the figures of each library. A library has none if it lacks the operation,
    /// or has failed in the run.
    pub(super) fn push(&mut self, label: String, rows: &[Option<&Row>]) {
        let value = |row: &Row| self.measure.nanoseconds(row) / self.unit.1;
        let best = rows.iter().flatten().map(|row| value(row)).fold(f64::MAX, f64::min);
        let cell = |row: &Option<&Row>| match row {
            None => "no figure".to_owned(),
            Some(row) if self.measure.is_cut(row) => format!("over {}", digits(value(row))),
            Some(row) if value(row) <= AS_GOOD * best => format!("**{}**", digits(value(row))),
            Some(row) => digits(value(row)),
        };
        let cells: Vec<_> = rows.iter().map(cell).collect();
        self.table.push([label].into_iter().chain(cells));
    }

    pub(super) fn markdown(&self) -> String {
        self.table.markdown()
    }
}
