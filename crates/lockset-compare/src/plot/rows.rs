//! The plots that have rows of dots on a logarithmic axis.

use super::{Axis, MARGIN, Svg, class_of_origin, class_of_ratio, without_decimals};
use crate::entry::Primitive;
use crate::ranking::Ranking;
use crate::report::Report;
use crate::scenario::{ALONE, CROWD, Group, MOSTLY_READ};
use crate::sweep::{common_name, maps};
use crate::text::{digits, rate, time};
use crate::verdict::{Standing, round_trip, subjects};

const KEY: &str = "Blue: faster. Orange: slower. Hollow: undecided.";

/// Has a row for each lock, with a dot for each scenario.
pub(super) fn ranges(report: &Report) -> Svg {
    let rows = subjects(report).into_iter().filter_map(|lock| {
        let range = Standing::range(report, lock);
        let words = match &range[..] {
            [] => return None,
            [only] => only.ratio.figures(),
            [worst, .., best] => format!("{} to {}", worst.ratio.figures(), best.ratio.figures()),
        };
        let dots = range.iter().map(|it| (it.ratio.value, class_of_ratio(&it.ratio))).collect();
        Some(Row { label: lock.title(), dots, interval: None, cells: vec![words] })
    });
    let plot = Plot {
        axis: [240.0, 490.0],
        unit: Unit::Ratio,
        columns: &["worst and best, with intervals"],
        rows: rows.collect(),
    };
    let note = format!("Each dot is a scenario. {KEY}");
    let svg = plot.draw("Throughput, as a multiple of the best rival of the same kind", &note);
    Svg { is_single_point: plot.rows.iter().all(|row| row.dots.len() == 1), ..svg }
}

/// Has a row for each scenario of each lock, unless a map shows that scenario.
pub(super) fn ratios(report: &Report, kind: Primitive) -> Svg {
    let mut scenarios = report.scenarios();
    if super::map::has_map(report, kind) {
        let mapped = maps(report).concat();
        scenarios.retain(|scenario| !mapped.contains(scenario));
    }
    let common =
        if report.workloads.len() > 1 { common_name(&report.workloads) } else { String::new() };
    let mut rows = Vec::new();
    for lock in subjects(report).into_iter().filter(|lock| lock.primitive == kind) {
        let standings = scenarios.iter().filter_map(|it| Standing::of(report, lock, *it));
        let mut standings = standings.peekable();
        rows.extend(standings.peek().map(|_| Row::heading(lock.title())));
        for Standing { scenario, rival, ratio } in standings {
            let name = scenario.to_string();
            // The rest of these names shows their group.
            let is_evident = matches!(
                scenario.group,
                Group::Contended | Group::ContendedProcesses | Group::Mixed | Group::Tasks
            );
            let parts = name.split(", ").skip(is_evident.into());
            let parts: Vec<_> =
                parts.filter(|part| !common.split(", ").any(|it| it == *part)).collect();
            rows.push(Row {
                label: parts.join(", "),
                dots: vec![(ratio.value, class_of_ratio(&ratio))],
                interval: Some([ratio.low, ratio.high]),
                cells: vec![format!("{} of {}", ratio.figures(), rival.label(&scenario))],
            });
        }
    }
    let longest = rows.iter().map(|row| row.label.chars().count()).max().unwrap_or(0);
    let left = (34.0 + 5.75 * longest as f64).min(420.0);
    let right = if matches!(kind, Primitive::Lease | Primitive::RwLock) { 470.0 } else { 515.0 };
    let plot = Plot { axis: [left, right], unit: Unit::Ratio, columns: &[""], rows };
    let title = format!("{}: speed, as a multiple of the best rival's", kind.plural());
    let mut svg = plot.draw(&title, &format!("Lines are intervals of 99 %. {KEY}"));
    svg.is_single_point |= scenarios.len() == 1;
    svg
}

/// Has a row for each lock of a kind, with its throughput for eight threads, and what that costs.
pub(super) fn crowd(report: &Report, kind: Primitive) -> Svg {
    let is_it =
        |it: &Ranking<'_>| it.kind == Some(kind) && [CROWD, MOSTLY_READ].contains(&it.scenario);
    let ranking = Ranking::all(report).into_iter().find(is_it);
    let Some(ranking) = ranking.filter(|_| kind != Primitive::Lease) else { return Svg::default() };
    let mut rows = Vec::new();
    for (is_ordered, heading) in [(false, "barging"), (true, "in order")] {
        let locks = ranking.locks.iter();
        let mut locks = locks.filter(|(it, _)| it.is_ordered == is_ordered).peekable();
        rows.extend(locks.peek().map(|_| Row::heading(heading.to_owned())));
        rows.extend(locks.map(|(lock, row)| Row {
            label: lock.label(&ranking.scenario),
            dots: vec![(row.median_rate(), class_of_origin(lock.origin))],
            interval: None,
            cells: vec![
                rate(row.median_rate()),
                row.longest(),
                time(row.cpu()),
                digits(row.fairness()),
                lock.row(&ALONE).map(|row| time(row.time_ns())).unwrap_or_default(),
            ],
        }));
    }
    let columns = &["throughput", "longest wait", "CPU time", "Jain", "uncontended"];
    let plot = Plot { axis: [170.0, 370.0], unit: Unit::Rate, columns, rows };
    plot.draw(
        &ranking.title(),
        "Medians of the rounds. Blue: Lockset. Orange: rivals. Purple: stages of the ladder, and others.",
    )
}

/// Has a row for each lock, with its time without contention.
pub(super) fn progression(report: &Report) -> Svg {
    let rows = subjects(report).into_iter().filter_map(|lock| {
        let ns = lock.row(&ALONE)?.time_ns();
        let trips = round_trip(report, lock).map(|trip| digits(ns / trip));
        let dots = vec![(ns, class_of_origin(lock.origin))];
        Some(Row {
            label: lock.title(),
            dots,
            interval: None,
            cells: vec![time(ns), trips.unwrap_or_default()],
        })
    });
    let mut rows: Vec<Row> = rows.collect();
    rows.sort_by(|one, other| one.dots[0].0.total_cmp(&other.dots[0].0));
    let plot =
        Plot { axis: [240.0, 560.0], unit: Unit::Time, columns: &["time", "in round trips"], rows };
    plot.draw(
        "The time to lock and unlock",
        "One thread, without contention. The axis is logarithmic.",
    )
}

struct Plot {
    /// Where the axis begins and ends. The labels are to its left, and the columns to its right.
    axis: [f64; 2],
    unit: Unit,
    columns: &'static [&'static str],
    rows: Vec<Row>,
}

#[derive(PartialEq, Eq)]
enum Unit {
    Ratio,
    Rate,
    Time,
}

#[derive(Default)]
struct Row {
    label: String,
    /// The value and the class of each dot. A heading has none.
    dots: Vec<(f64, &'static str)>,
    interval: Option<[f64; 2]>,
    cells: Vec<String>,
}

impl Row {
    fn heading(label: String) -> Self {
        Self { label, ..Self::default() }
    }
}

const ROW: f64 = 19.0;
const COLUMN: f64 = 75.0;

impl Plot {
    fn draw(&self, title: &str, note: &str) -> Svg {
        let mut svg = Svg::default();
        if self.rows.is_empty() {
            return svg;
        }
        svg.heading(title, note);
        let values = self.rows.iter().flat_map(|row| &row.dots).map(|dot| dot.0);
        svg.is_single_point = values.clone().count() == 1;
        let axis = Axis::around(values.chain((self.unit == Unit::Ratio).then_some(1.0)), self.axis);
        let column = |nth: usize| self.axis[1] + 20.0 + COLUMN * nth as f64;
        for (nth, heading) in self.columns.iter().enumerate() {
            svg.text(column(nth), svg.y + 8.0, "dim", heading);
        }
        svg.y += ROW;
        let bottom = svg.y + ROW * self.rows.len() as f64;
        for tick in axis.ticks(if self.unit == Unit::Ratio { 30.0 } else { 48.0 }) {
            let x = axis.at(tick);
            let label = match self.unit {
                Unit::Ratio => format!("{tick}×"),
                Unit::Rate => rate(tick).replace("/s", ""),
                Unit::Time => time(tick),
            };
            svg.text(x, svg.y - 11.0, "dim middle", &without_decimals(&label));
            svg.line(if label == "1×" { "one" } else { "grid" }, &[(x, svg.y), (x, bottom)]);
        }
        for row in &self.rows {
            let y = svg.y + ROW / 2.0;
            svg.y += ROW;
            let Some((_, class)) = row.dots.first() else {
                svg.text(MARGIN, y, "strong", &row.label);
                continue;
            };
            svg.text(self.axis[0] - MARGIN, y, "end", &row.label);
            if let Some(ends) = row.interval {
                svg.line(class, &ends.map(|end| (axis.at(end), y)));
            }
            for (value, class) in &row.dots {
                svg.dot(axis.at(*value), y, class);
            }
            for (nth, cell) in row.cells.iter().enumerate() {
                svg.text(column(nth), y, "dim", cell);
            }
        }
        svg
    }
}
