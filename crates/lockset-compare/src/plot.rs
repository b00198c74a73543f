//! Draws a run as SVG. The same pictures serve as files, in the HTML page and in the book.

mod lines;
mod map;
mod rows;

use std::fmt::Write;

use lockset_trace::internal::{BOLD, escaped, text_width};

use crate::entry::{Origin, Primitive};
use crate::report::Report;
use crate::stats::Ratio;
use crate::sweep::Scaling;

/// Returns the plots for which the run has figures, each with the name of its file: Lockset against
/// the fastest other libraries, the time that each kind of lock takes, maps of who wins where, and
/// scaling.
#[must_use]
pub fn plots(report: &Report) -> Vec<(&'static str, String)> {
    let mut all = overview(report);
    all.extend(report.primitives().flat_map(|kind| of_kind(report, kind)));
    // Programs rely on these two files, even if they show nothing.
    all.retain(|(name, svg)| !svg.is_empty() || ["rivals.svg", "progression.svg"].contains(name));
    all.into_iter().map(|(name, svg)| (name, svg.finish(name))).collect()
}

/// Returns the plots that have all kinds of lock. Some may be empty.
pub(crate) fn overview(report: &Report) -> Vec<(&'static str, Svg)> {
    let workloads = Scaling::all(report, |_| !report.workloads.is_empty());
    vec![
        ("scaling.svg", lines::draw(&workloads)),
        ("rivals.svg", rows::ranges(report)),
        ("progression.svg", rows::progression(report)),
    ]
}

/// Returns the plots of one kind of lock. Some may be empty.
pub(crate) fn of_kind(report: &Report, kind: Primitive) -> Vec<(&'static str, Svg)> {
    // `plots` promises static names.
    macro_rules! names {
        ($kind:literal) => {
            [
                concat!($kind, "-map.svg"),
                concat!($kind, "-ratios.svg"),
                concat!($kind, "-crowd.svg"),
                concat!($kind, "-scaling.svg"),
            ]
        };
    }
    let names = match kind {
        Primitive::Mutex => names!("mutex"),
        Primitive::RwLock => names!("rwlock"),
        Primitive::Condvar => names!("condvar"),
        Primitive::AsyncMutex => names!("async-mutex"),
        Primitive::Semaphore => names!("semaphore"),
        Primitive::File => names!("file"),
        Primitive::Lease => names!("lease"),
    };
    let scaling = Scaling::all(report, |it| it.primitive == kind && report.workloads.is_empty());
    let plots = [
        map::draw(report, kind),
        rows::ratios(report, kind),
        rows::crowd(report, kind),
        lines::draw(&scaling),
    ];
    names.into_iter().zip(plots).collect()
}

/// The width of most plots: that of the book's text on a phone.
const NARROW: f64 = 350.0;
/// The width of the plots of scaling, which the book does not show.
const WIDE: f64 = 760.0;
const MARGIN: f64 = 10.0;
/// The height of a line of text.
const LINE: f64 = 15.0;

/// A picture that grows downwards.
#[derive(Default)]
pub(crate) struct Svg {
    body: String,
    is_wide: bool,
    /// The bottom of what has been drawn.
    y: f64,
    /// Whether each series has only one point. The page leaves such a plot out, since a table says
    /// the same. Its file is still written, for scripts that expect it.
    pub(crate) is_single_point: bool,
}

impl Svg {
    pub(crate) fn is_empty(&self) -> bool {
        self.body.is_empty()
    }

    pub(crate) fn finish(&self, file: &str) -> String {
        format!(
            "<svg xmlns=\"http://www.w3.org/2000/svg\" data-plot=\"{}\" width=\"{width}\" \
             height=\"{height}\" viewBox=\"0 0 {width} {height}\">\n<style>\n{}</style>\n\
             <rect class=\"ground\" width=\"100%\" height=\"100%\" rx=\"6\"/>\n{}</svg>\n",
            file.trim_end_matches(".svg"),
            include_str!("../assets/plot.css"),
            self.body,
            width = self.width(),
            height = self.y + MARGIN,
        )
    }

    fn width(&self) -> f64 {
        if self.is_wide { WIDE } else { NARROW }
    }

    fn heading(&mut self, title: &str, note: &str) {
        self.y += MARGIN;
        self.paragraph("title", title);
        self.y += 3.0;
        self.paragraph("dim", note);
        self.y += 6.0;
    }

    /// Writes a text in lines that fit the picture, below what has been drawn.
    fn paragraph(&mut self, class: &str, text: &str) {
        let height = if class == "title" { LINE + 3.0 } else { LINE };
        for line in wrapped(class, text, self.width() - 2.0 * MARGIN) {
            self.text(MARGIN, self.y + height / 2.0, class, &line);
            self.y += height;
        }
    }

    /// Writes a text whose middle is at the height `y`.
    fn text(&mut self, x: f64, y: f64, class: &str, text: &str) {
        if text.is_empty() {
            return;
        }
        let text = escaped(text);
        let _ = writeln!(
            self.body,
            r#"<text class="{class}" x="{x:.1}" y="{y:.1}" dy="4">{text}</text>"#
        );
    }

    fn line(&mut self, class: &str, points: &[(f64, f64)]) {
        let points: Vec<_> = points.iter().map(|(x, y)| format!("{x:.1} {y:.1}")).collect();
        let _ = writeln!(self.body, r#"<path class="{class}" d="M{}"/>"#, points.join("L"));
    }

    fn dot(&mut self, x: f64, y: f64, class: &str) {
        let _ = writeln!(self.body, r#"<circle class="{class}" cx="{x:.1}" cy="{y:.1}" r="3.5"/>"#);
    }
}

/// Returns the most pixels that a text of this class needs. The sizes are those of `plot.css`.
fn width(class: &str, text: &str) -> f64 {
    match class {
        "title" => text_width(text, 14.0 * BOLD),
        "strong" => text_width(text, 12.0 * BOLD),
        "dim" => text_width(text, 11.0),
        _ => text_width(text, 12.0),
    }
}

/// Breaks a text into lines of at most `most` pixels. A number stays on the line of its unit, and a
/// word is split only if it fits no line.
fn wrapped(class: &str, text: &str, most: f64) -> Vec<String> {
    let fits = |line: &str| width(class, line) <= most;
    let mut pieces: Vec<String> = Vec::new();
    for word in text.split_whitespace() {
        let is_unit = matches!(word.trim_end_matches([',', '.']), "ns" | "µs" | "ms" | "%");
        match pieces.last_mut() {
            Some(number) if is_unit => *number += &format!(" {word}"),
            _ if fits(word) => pieces.push(format!(" {word}")),
            _ => pieces.extend(format!(" {word}").chars().map(String::from)),
        }
    }
    lockset_trace::internal::lines(pieces, fits)
}

/// A logarithmic axis.
struct Axis {
    /// The least and the greatest value.
    values: [f64; 2],
    /// Their coordinates.
    places: [f64; 2],
}

impl Axis {
    /// Returns an axis with round ends that has all of `values`.
    fn around(values: impl Iterator<Item = f64> + Clone, places: [f64; 2]) -> Self {
        let least = values.clone().fold(f64::MAX, f64::min);
        let most = values.fold(0.0, f64::max);
        let first = round_values(&[1.0, 2.0, 5.0]).take_while(|it| *it <= least).last();
        let last = round_values(&[1.0, 2.0, 5.0]).find(|it| *it > most);
        Self { values: [first.unwrap_or(1e-4), last.unwrap_or(1e12)], places }
    }

    /// Returns the coordinate of a value. A value beyond the axis is drawn at its end.
    fn at(&self, value: f64) -> f64 {
        let [least, most] = self.values;
        let share = (value.max(least).min(most) / least).ln() / (most / least).ln();
        self.places[0] + share * (self.places[1] - self.places[0])
    }

    /// Returns round values that are at least `distance` apart.
    fn ticks(&self, distance: f64) -> Vec<f64> {
        let [least, most] = self.values;
        let has_room = |factor: f64| {
            let length = (self.places[1] - self.places[0]).abs();
            length * factor.ln() / (most / least).ln() >= distance
        };
        let all: Vec<f64> = if has_room(2.0) {
            round_values(&[1.0, 2.0, 5.0]).collect()
        } else if has_room(10.0) {
            round_values(&[1.0]).collect()
        } else {
            // The powers of a hundred, which include 1.
            round_values(&[1.0]).skip(1).step_by(2).collect()
        };
        all.into_iter().filter(|it| (least..=most).contains(it)).collect()
    }
}

fn round_values(factors: &[f64]) -> impl Iterator<Item = f64> {
    // Whole numbers are exact, so the values are the same on every system.
    (0..15).flat_map(move |power| factors.iter().map(move |it| it * 10_u64.pow(power) as f64 / 1e3))
}

/// Removes the decimal zeros from a round figure: `1.00 ms` becomes `1 ms`.
fn without_decimals(figure: &str) -> String {
    figure.replace(".00 ", " ").replace(".0 ", " ")
}

fn class_of_ratio(ratio: &Ratio) -> &'static str {
    match ratio.is_decided() {
        true if ratio.value > 1.0 => "ours",
        true => "rival",
        false => "undecided",
    }
}

fn class_of_origin(origin: Origin) -> &'static str {
    match origin {
        Origin::Ours | Origin::Twin => "ours",
        Origin::Stage | Origin::Yours => "other",
        Origin::Rival | Origin::Bare => "rival",
    }
}
