//! Draws two kinds of plot as SVG. One kind has a row for each lock, and the other has a line for
//! each lock.

use std::fmt::Write;

use super::escaped;
use crate::table::{digits, rate, time};

/// The width of both kinds of plot.
const WIDTH: f64 = 1000.0;

// In a plot with rows, the axis runs from `LEFT` to `RIGHT`. The labels are to the left of the
// axis.
const ROW: f64 = 22.0;
const LEFT: f64 = 365.0;
const RIGHT: f64 = 730.0;
const TOP: f64 = 36.0;

/// A plot with one row for each lock: a dot at `middle`, a bar from `low` to `high`, and a tick at
/// `longest`.
pub(super) struct Plot {
    pub(super) id: &'static str,
    pub(super) title: String,
    pub(super) scale: Scale,
    pub(super) rows: Vec<Span>,
}

impl Plot {
    /// Draws the plot as a figure; returns an empty string if there is nothing to show.
    pub(super) fn draw(&self) -> String {
        if self.rows.is_empty() {
            return String::new();
        }
        let bottom = TOP + ROW * self.rows.len() as f64;
        let axis = Axis::of(self);
        let title = escaped(&self.title);
        let mut svg = format!(
            "<figure>\n<figcaption>{title}</figcaption>\n<svg class=\"plot\" data-plot=\"{}\" \
             role=\"img\" aria-label=\"{}\" viewBox=\"0 0 {WIDTH} {}\">\n",
            self.id,
            title.replace('"', "&quot;"),
            bottom + 8.0
        );
        for (value, label) in axis.ticks() {
            let x = axis.x(value);
            let _ = writeln!(
                svg,
                "<line class=\"grid\" x1=\"{x:.1}\" y1=\"{:.1}\" x2=\"{x:.1}\" y2=\"{bottom:.1}\"/>\
                 <text class=\"tick\" x=\"{x:.1}\" y=\"{:.1}\" text-anchor=\"middle\">{label}\
                 </text>",
                TOP - 6.0,
                TOP - 12.0
            );
        }
        for (nth, row) in self.rows.iter().enumerate() {
            row.draw(&mut svg, &axis, TOP + ROW * (nth as f64 + 0.5));
        }
        svg + "</svg>\n</figure>\n"
    }
}

/// The row of one lock.
pub(super) struct Span {
    pub(super) label: String,
    pub(super) class: &'static str,
    pub(super) low: f64,
    pub(super) middle: f64,
    pub(super) high: f64,
    pub(super) longest: Option<f64>,
    /// The text at the end of the row.
    pub(super) words: String,
}

impl Span {
    fn draw(&self, svg: &mut String, axis: &Axis, y: f64) {
        let [low, middle, high] = [self.low, self.middle, self.high].map(|value| axis.x(value));
        let _ = writeln!(
            svg,
            "<g class=\"{}\"><text class=\"label\" x=\"{:.1}\" y=\"{:.1}\" text-anchor=\"end\">{}\
             </text>",
            self.class,
            LEFT - 12.0,
            y + 4.0,
            escaped(&self.label)
        );
        if let Some(longest) = self.longest.map(|longest| axis.x(longest)) {
            let (top, bottom) = (y - 5.0, y + 5.0);
            let _ = writeln!(
                svg,
                "<path class=\"thin\" d=\"M{high:.1} {y:.1}H{longest:.1}M{longest:.1} {top:.1}\
                 V{bottom:.1}\"/>"
            );
        }
        let _ = writeln!(
            svg,
            "<path class=\"bar\" d=\"M{low:.1} {y:.1}H{high:.1}\"/>\
             <circle class=\"dot\" cx=\"{middle:.1}\" cy=\"{y:.1}\" r=\"4.5\"/>\
             <text class=\"words\" x=\"{:.1}\" y=\"{:.1}\">{}</text></g>",
            RIGHT + 14.0,
            y + 4.0,
            escaped(&self.words)
        );
    }
}

/// The unit and the scale of a plot's axis.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Scale {
    /// Nanoseconds, logarithmic.
    Time,
    /// From 0 to 1.
    Share,
}

/// Maps values to positions.
struct Axis {
    scale: Scale,
    from: f64,
    to: f64,
}

impl Axis {
    fn of(plot: &Plot) -> Self {
        if plot.scale == Scale::Share {
            return Self { scale: Scale::Share, from: 0.0, to: 1.0 };
        }
        let lows = plot.rows.iter().map(|row| row.low.max(1.0));
        let highs = plot.rows.iter().map(|row| row.longest.unwrap_or(row.high).max(1.0));
        let from = lows.fold(f64::MAX, f64::min).log10().floor();
        let to = highs.fold(1.0, f64::max).log10().ceil();
        Self { scale: Scale::Time, from, to: to.max(from + 1.0) }
    }

    fn x(&self, value: f64) -> f64 {
        let value = match self.scale {
            Scale::Time => value.max(1.0).log10(),
            Scale::Share => value,
        };
        let share = (value - self.from) / (self.to - self.from);
        LEFT + share.clamp(0.0, 1.0) * (RIGHT - LEFT)
    }

    fn ticks(&self) -> Vec<(f64, String)> {
        match self.scale {
            Scale::Share => (0..=4).map(|n| f64::from(n) / 4.0).map(|v| (v, digits(v))).collect(),
            Scale::Time => {
                let powers = self.from as i32..=self.to as i32;
                powers
                    .map(|power| 10_f64.powi(power))
                    .map(|v| (v, without_decimals(&time(v))))
                    .collect()
            }
        }
    }
}

/// Removes the decimal zeros from a formatted power of ten: `1.00 ms` becomes `1 ms`.
fn without_decimals(figure: &str) -> String {
    figure.replace(".00", "").replace(".0 ", " ")
}

const LINES_HEIGHT: f64 = 380.0;
const LINES_LEFT: f64 = 90.0;
const LINES_RIGHT: f64 = 624.0;
const LINES_TOP: f64 = 16.0;
const LINES_BOTTOM: f64 = 336.0;
/// The smallest readable distance between two labels.
const LABEL: f64 = 17.0;

/// Draws the lines as a figure; returns an empty string if there is nothing to show.
pub(super) fn draw_lines(title: &str, lines: &[Line]) -> String {
    let points = || lines.iter().flat_map(|line| &line.points);
    let mut threads: Vec<u32> = points().map(|(threads, _)| *threads).collect();
    threads.sort_unstable();
    threads.dedup();
    if threads.is_empty() {
        return String::new();
    }
    let rates = || points().map(|(_, rate)| rate.max(1e-3).log10());
    let (from, to) = (rates().fold(f64::MAX, f64::min), rates().fold(f64::MIN, f64::max));
    let (from, to) = (from.floor(), to.ceil().max(from.floor() + 1.0));
    let y = |rate: f64| {
        LINES_BOTTOM - (rate.max(1e-3).log10() - from) / (to - from) * (LINES_BOTTOM - LINES_TOP)
    };
    let step = (LINES_RIGHT - LINES_LEFT) / (threads.len().max(2) - 1) as f64;
    let x = |of: u32| LINES_LEFT + step * threads.iter().position(|n| *n == of).unwrap_or(0) as f64;

    let title = escaped(title);
    let mut svg = format!(
        "<figure>\n<figcaption>{title}</figcaption>\n<svg class=\"plot\" data-plot=\"threads\" \
         role=\"img\" aria-label=\"{title}\" viewBox=\"0 0 {WIDTH} {LINES_HEIGHT}\">\n"
    );
    for power in from as i32..=to as i32 {
        let (y, label) = (y(10_f64.powi(power)), without_decimals(&rate(10_f64.powi(power))));
        let _ = writeln!(
            svg,
            "<line class=\"grid\" x1=\"{LINES_LEFT}\" y1=\"{y:.1}\" x2=\"{LINES_RIGHT}\" y2=\"{y:.1}\"/>\
             <text class=\"tick\" x=\"{}\" y=\"{:.1}\" text-anchor=\"end\">{label}</text>",
            LINES_LEFT - 10.0,
            y + 4.0
        );
    }
    for threads in &threads {
        let _ = writeln!(
            svg,
            "<text class=\"tick\" x=\"{:.1}\" y=\"{}\" text-anchor=\"middle\">{threads} threads\
             </text>",
            x(*threads),
            LINES_BOTTOM + 24.0
        );
    }
    let ends: Vec<f64> = lines
        .iter()
        .map(|line| line.points.last().map_or(LINES_BOTTOM, |(_, rate)| y(*rate)))
        .collect();
    let labels = apart(&ends);
    for (nth, (line, (end, label))) in lines.iter().zip(ends.iter().zip(&labels)).enumerate() {
        let points: Vec<(f64, f64)> = line.points.iter().map(|(n, r)| (x(*n), y(*r))).collect();
        line.draw(&mut svg, nth, &points, (*end, *label));
    }
    svg + "</svg>\n</figure>\n"
}

/// The line of one lock: a point for each number of threads, from the fewest to the most.
pub(super) struct Line {
    pub(super) label: String,
    pub(super) class: &'static str,
    /// The number of threads, and operations per second.
    pub(super) points: Vec<(u32, f64)>,
}

impl Line {
    /// Draws the lock's line through `points`, and a thin connector from the line's end to its
    /// label. `nth` selects the style. `end` is the y coordinate of the line's end, and `label` is
    /// the y coordinate of the label.
    fn draw(&self, svg: &mut String, nth: usize, points: &[(f64, f64)], (end, label): (f64, f64)) {
        let path: Vec<String> = points.iter().map(|(x, y)| format!("{x:.1} {y:.1}")).collect();
        let last = points.last().map_or(LINES_RIGHT, |(x, _)| *x);
        let (class, path, kind) = (self.class, path.join("L"), nth % 8);
        let to = LINES_RIGHT + 38.0;
        let _ = writeln!(
            svg,
            "<g class=\"{class} line{kind}\"><path class=\"line\" d=\"M{path}\"/>\
             <path class=\"thin\" d=\"M{last:.1} {end:.1}L{to:.1} {label:.1}\"/>"
        );
        for (x, y) in points {
            let _ = write!(svg, "<circle class=\"dot\" cx=\"{x:.1}\" cy=\"{y:.1}\" r=\"3.5\"/>");
        }
        let words = self.points.last().map_or_else(String::new, |(_, value)| rate(*value));
        let (x, y, name) = (LINES_RIGHT + 44.0, label + 4.0, escaped(&self.label));
        let _ = writeln!(
            svg,
            "<text class=\"label\" x=\"{x:.1}\" y=\"{y:.1}\">{name} \
             <tspan class=\"words\">{words}</tspan></text></g>"
        );
    }
}

/// Moves labels from their `wanted` positions so that none covers another.
fn apart(wanted: &[f64]) -> Vec<f64> {
    let mut order: Vec<usize> = (0..wanted.len()).collect();
    order.sort_by(|one, other| wanted[*one].total_cmp(&wanted[*other]));
    let mut places = wanted.to_vec();
    let mut least = LINES_TOP - 4.0;
    for nth in &order {
        places[*nth] = places[*nth].max(least);
        least = places[*nth] + LABEL;
    }
    // Labels below the bottom move up, and push the others up.
    let mut most = LINES_HEIGHT - 8.0;
    for nth in order.iter().rev() {
        places[*nth] = places[*nth].min(most);
        most = places[*nth] - LABEL;
    }
    places
}

#[cfg(test)]
mod tests {
    use super::{LABEL, apart};

    #[test]
    fn no_label_covers_another() {
        let mut places = apart(&[300.0, 100.0, 101.0, 370.0, 371.0, 372.0, 102.0]);
        places.sort_by(f64::total_cmp);
        assert!(places.windows(2).all(|two| two[1] - two[0] > LABEL - 0.01), "{places:?}");
        assert!(places.iter().all(|place| (0.0..380.0).contains(place)), "{places:?}");
    }
}
