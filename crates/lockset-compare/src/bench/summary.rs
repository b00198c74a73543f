//! The tables at the end of a benchmark: a row for each lock, and a column for each load.

use super::estimates::Estimate;
use crate::entry::{Entry, Origin};
use crate::text::{Table, time};

/// Stands above the tables.
const KEY: &str = "\
Time of one lock and unlock, as criterion estimates it. Lower is better.
Competing threads hold the lock for 50 ns, and then work for 50 ns without it.
Their figure is the time of the whole run, divided by the number of locks taken.
A lock that serves in order lets no newcomer overtake a waiter, which costs time.
";

/// Returns the tables of these estimates, or an empty text if there are none.
pub(super) fn tables(summaries: &[Summary], estimates: &[Estimate]) -> String {
    let tables = summaries.iter().filter_map(|summary| summary.table(estimates));
    let tables: String = tables.map(|table| format!("\n{}", table.aligned())).collect();
    if tables.is_empty() { tables } else { format!("{KEY}{tables}\n") }
}

/// The rows and columns that a table has if the run measures all its benchmarks.
pub(super) struct Summary {
    kind: String,
    columns: Vec<Column>,
    rows: Vec<Row>,
}

struct Column {
    group: String,
    /// The load in two lines, so that five columns fit a terminal. The first may be empty.
    heading: [String; 2],
}

struct Row {
    /// The lock's name in criterion.
    name: String,
    serves_in_order: &'static str,
}

impl Summary {
    pub(super) fn new(kind: &str) -> Self {
        Self { kind: kind.to_owned(), columns: Vec::new(), rows: Vec::new() }
    }

    pub(super) fn add_column(&mut self, group: &str, load: &str) {
        let break_at = load.find(", ").map(|comma| comma + 1).or(load.find(" on "));
        let (upper, lower) = load.split_at(break_at.unwrap_or(0));
        let heading = [upper.to_owned(), lower.trim_start().to_owned()];
        self.columns.push(Column { group: group.to_owned(), heading });
    }

    pub(super) fn add_lock(&mut self, name: &str, lock: &Entry) {
        let serves_in_order = match lock.origin {
            _ if lock.is_ordered => "yes",
            Origin::Yours => "not stated",
            _ => "no",
        };
        self.rows.push(Row { name: name.to_owned(), serves_in_order });
    }

    pub(super) fn add_unordered(&mut self, name: &str) {
        self.rows.push(Row { name: name.to_owned(), serves_in_order: "no" });
    }

    /// Returns the rows and columns that have an estimate.
    fn table(&self, estimates: &[Estimate]) -> Option<Table> {
        let figure = |row: &Row, column: &Column| {
            let found = estimates.iter().find(|it| it.group == column.group && it.lock == row.name);
            found.map(|estimate| time(estimate.nanoseconds))
        };
        let is_measured = |it: &&Column| self.rows.iter().any(|row| figure(row, it).is_some());
        let columns: Vec<&Column> = self.columns.iter().filter(is_measured).collect();
        if columns.is_empty() {
            return None;
        }
        let headings = |line: usize| columns.iter().map(move |it| it.right(&it.heading[line]));
        let upper: Vec<_> =
            ["", "serves"].map(String::from).into_iter().chain(headings(0)).collect();
        let mut table = Table::new(&upper.iter().map(String::as_str).collect::<Vec<_>>());
        table.push([self.kind.clone(), "in order".to_owned()].into_iter().chain(headings(1)));
        for row in &self.rows {
            let figures: Vec<_> = columns.iter().map(|column| figure(row, column)).collect();
            if figures.iter().any(Option::is_some) {
                let cells = columns.iter().zip(&figures);
                let cells = cells.map(|(column, it)| column.right(it.as_deref().unwrap_or("-")));
                table.push([row.name.clone(), row.serves_in_order.into()].into_iter().chain(cells));
            }
        }
        Some(table)
    }
}

impl Column {
    /// Aligns a text to the right edge of the column.
    fn right(&self, text: &str) -> String {
        let width = self.heading.iter().map(String::len).fold("1,000 ns".len(), usize::max);
        format!("{text:>width$}")
    }
}
