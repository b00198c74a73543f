//! The plots that have rows of dots on a logarithmic axis.

use super::{
    Axis, LINE, MARGIN, NARROW, Svg, class_of_origin, class_of_ratio, width, without_decimals,
};
use crate::entry::Primitive;
use crate::ranking::Ranking;
use crate::report::Report;
use crate::scenario::{ALONE, CROWD, MOSTLY_READ};
use crate::sweep::maps;
use crate::text::{digits, rate, time};
use crate::verdict::{Standing, subjects};

const KEY: &str = "Higher is better. Blue: faster. Orange: slower. Hollow: no clear difference. \
    Brackets have the 99 % interval.";

/// Has a row for each lock, with a dot for each scenario.
pub(super) fn ranges(report: &Report) -> Svg {
    let rows = subjects(report).into_iter().filter_map(|lock| {
        let range = Standing::range(report, lock);
        let figure = match &range[..] {
            [] => return None,
            [only] => only.ratio.figures(),
            [worst, .., best] => format!("{} to {}", worst.ratio.figures(), best.ratio.figures()),
        };
        let dots = range.iter().map(|it| (it.ratio.value, class_of_ratio(&it.ratio))).collect();
        Some(Row { label: lock.title(), figure, dots, ..Row::default() })
    });
    let plot = Plot { unit: Unit::Ratio, rows: rows.collect() };
    let title = "Throughput, as a multiple of the fastest other library's";
    let svg = plot.draw(title, &format!("Each dot is a scenario. {KEY}"));
    Svg { is_single_point: plot.rows.iter().all(|row| row.dots.len() == 1), ..svg }
}

/// Has a row for each scenario of each lock, unless a map shows that scenario.
pub(super) fn ratios(report: &Report, kind: Primitive) -> Svg {
    let mut scenarios = report.scenarios();
    if super::map::has_map(report, kind) {
        let mapped = maps(report).concat();
        scenarios.retain(|scenario| !mapped.contains(scenario));
    }
    let mut rows = Vec::new();
    for lock in subjects(report).into_iter().filter(|lock| lock.primitive == kind) {
        let standings = scenarios.iter().filter_map(|it| Standing::of(report, lock, *it));
        let mut standings = standings.peekable();
        rows.extend(standings.peek().map(|_| Row::heading(lock.title())));
        rows.extend(standings.map(|Standing { scenario, rival, ratio }| Row {
            label: scenario.in_words(),
            note: format!("{} of {}", ratio.figures(), rival.plain_label(&scenario)),
            dots: vec![(ratio.value, class_of_ratio(&ratio))],
            interval: Some([ratio.low, ratio.high]),
            ..Row::default()
        }));
    }
    let title = format!("{}: speed, as a multiple of the fastest other library's", kind.plural());
    let mut svg = Plot { unit: Unit::Ratio, rows }.draw(&title, KEY);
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
    for (is_ordered, heading) in
        [(false, "Locks that keep no order"), (true, "Locks that serve in order")]
    {
        let locks = ranking.locks.iter();
        let mut locks = locks.filter(|(it, _)| it.is_ordered == is_ordered).peekable();
        rows.extend(locks.peek().map(|_| Row::heading(heading.to_owned())));
        rows.extend(locks.map(|(lock, row)| {
            let alone = lock.row(&ALONE).map(|row| format!("; alone {}", time(row.time_ns())));
            Row {
                label: lock.plain_label(&ranking.scenario),
                figure: rate(row.median_rate()) + &alone.unwrap_or_default(),
                note: format!(
                    "longest wait {}, CPU {}, fairness {}",
                    row.longest().replace('≥', "over"),
                    time(row.cpu()),
                    digits(row.fairness())
                ),
                dots: vec![(row.median_rate(), class_of_origin(lock.origin))],
                interval: None,
            }
        }));
    }
    Plot { unit: Unit::Rate, rows }.draw(
        &format!("{}: locks taken in a second", kind.plural()),
        &format!(
            "{}. Higher is better. Blue: Lockset. Orange: other libraries. Purple: teaching locks, \
             and your own. \"Alone\" is the time to lock and unlock with one thread. \"CPU\" is the \
             CPU time for each lock taken. Fairness is 1 if all threads get equal turns.",
            ranking.scenario.in_words()
        ),
    )
}

/// Has a row for each lock, with its time without contention.
pub(super) fn progression(report: &Report) -> Svg {
    let rows = subjects(report).into_iter().filter_map(|lock| {
        let ns = lock.row(&ALONE)?.time_ns();
        let dots = vec![(ns, class_of_origin(lock.origin))];
        Some(Row { label: lock.title(), figure: time(ns), dots, ..Row::default() })
    });
    let mut rows: Vec<Row> = rows.collect();
    rows.sort_by(|one, other| one.dots[0].0.total_cmp(&other.dots[0].0));
    Plot { unit: Unit::Time, rows }
        .draw("Time to lock and unlock a free lock", "Lower is better. The axis is logarithmic.")
}

struct Plot {
    unit: Unit,
    rows: Vec<Row>,
}

#[derive(PartialEq, Eq)]
enum Unit {
    Ratio,
    Rate,
    Time,
}

/// Some lines of text, and below them a track with dots.
#[derive(Default)]
struct Row {
    label: String,
    /// Stands to the right of the label if there is room, and otherwise below it.
    figure: String,
    /// Stands below the label.
    note: String,
    /// The value and the class of each dot. A heading has none.
    dots: Vec<(f64, &'static str)>,
    interval: Option<[f64; 2]>,
}

impl Row {
    fn heading(label: String) -> Self {
        Self { label, ..Self::default() }
    }
}

/// Where the axis begins and ends. Half a label of the axis fits beyond each end.
const AXIS: [f64; 2] = [MARGIN + 18.0, NARROW - MARGIN - 18.0];
/// The least distance between the middles of two labels of the axis.
const TICK_DISTANCE: f64 = 46.0;
/// The height of a track, with the space below it.
const TRACK: f64 = 17.0;

impl Plot {
    fn draw(&self, title: &str, note: &str) -> Svg {
        let mut svg = Svg::default();
        if self.rows.is_empty() {
            return svg;
        }
        svg.heading(title, note);
        let values = self.rows.iter().flat_map(|row| &row.dots).map(|dot| dot.0);
        svg.is_single_point = values.clone().count() == 1;
        let axis = Axis::around(values.chain((self.unit == Unit::Ratio).then_some(1.0)), AXIS);
        for (nth, row) in self.rows.iter().enumerate() {
            let is_heading = row.dots.is_empty();
            if is_heading {
                svg.y += 6.0;
                svg.paragraph("strong", &row.label);
            }
            if is_heading || nth == 0 {
                self.label_axis(&mut svg, &axis);
            }
            if !is_heading {
                write_texts(&mut svg, row);
                self.draw_track(&mut svg, &axis, row);
            }
        }
        svg
    }

    fn label_axis(&self, svg: &mut Svg, axis: &Axis) {
        for tick in axis.ticks(TICK_DISTANCE) {
            let label = match self.unit {
                Unit::Ratio => format!("{tick}×"),
                Unit::Rate => rate(tick).replace("/s", ""),
                Unit::Time => time(tick),
            };
            svg.text(axis.at(tick), svg.y + LINE / 2.0, "dim middle", &without_decimals(&label));
        }
        svg.y += LINE + 3.0;
    }

    fn draw_track(&self, svg: &mut Svg, axis: &Axis, row: &Row) {
        let y = svg.y + 6.0;
        svg.line("grid", &AXIS.map(|x| (x, y)));
        for tick in axis.ticks(TICK_DISTANCE) {
            let class = if self.unit == Unit::Ratio && tick == 1.0 { "one" } else { "grid" };
            svg.line(class, &[(axis.at(tick), y - 5.0), (axis.at(tick), y + 5.0)]);
        }
        if let Some(ends) = row.interval {
            svg.line(row.dots[0].1, &ends.map(|end| (axis.at(end), y)));
        }
        for (value, class) in &row.dots {
            svg.dot(axis.at(*value), y, class);
        }
        svg.y += TRACK;
    }
}

fn write_texts(svg: &mut Svg, row: &Row) {
    let both = width("", &row.label) + MARGIN + width("dim", &row.figure);
    if both <= NARROW - 2.0 * MARGIN {
        svg.text(NARROW - MARGIN, svg.y + LINE / 2.0, "dim end", &row.figure);
        svg.paragraph("", &row.label);
    } else {
        svg.paragraph("", &row.label);
        svg.paragraph("dim", &row.figure);
    }
    svg.paragraph("dim", &row.note);
}
