//! Draws the two plots that sum up a run in the book. Each is an SVG file of its own.

use std::fmt::Write;

use crate::entry::{Origin, Primitive};
use crate::page::escaped;
use crate::report::Report;
use crate::table::{digits, pairs, time};
use crate::verdict::{Comparison, Yardsticks, standings};

/// Returns the book's plots, each with the name of its file: Lockset's wins and losses against each
/// rival, and the time that each kind of lock takes.
#[must_use]
pub fn plots(report: &Report) -> Vec<(&'static str, String)> {
    vec![("rivals.svg", rivals(report).draw()), ("progression.svg", progression(report).draw())]
}

/// Has a row for each lock and rival, and in each row a dot for each scenario.
fn rivals(report: &Report) -> Plot {
    let mut all = standings(report);
    let place = |id: &str| report.locks.iter().position(|lock| lock.id() == id);
    all.sort_by_key(|compared| (place(&compared.ours), place(&compared.rival)));
    let name = |id: &str| id.split_once('/').map_or(id, |(_, name)| name).to_owned();
    let row = |scenarios: &[Comparison]| {
        let class = |compared: &Comparison| match compared.is_significant {
            true if compared.log_ratio > 0.0 => "ahead",
            true => "behind",
            false => "level",
        };
        let dots: Vec<_> = scenarios.iter().map(|it| (it.log_ratio.exp(), class(it))).collect();
        let count = |class| dots.iter().filter(|dot| dot.1 == class).count();
        let words = format!("{} : {} : {}", count("behind"), count("level"), count("ahead"));
        let ours = name(&scenarios[0].ours);
        let rival = name(&scenarios[0].rival);
        // The name of a rival on a server ends with the name of that server, which ours has too.
        let server = ours.trim_start_matches("async, ");
        let rival = rival.trim_end_matches(&format!(", {server}"));
        Row { label: format!("{ours} against {rival}"), dots, words }
    };
    let is_same_pair = |a: &Comparison, b: &Comparison| a.ours == b.ours && a.rival == b.rival;
    Plot {
        title: "Lockset's speed as a multiple of the rival's, with a dot for each scenario",
        key: "behind : level : ahead",
        powers: -2..=2,
        tick: |ratio| format!("{ratio}×"),
        rows: all.chunk_by(is_same_pair).map(row).collect(),
    }
}

/// Has a row for each lock that Lockset recommends.
fn progression(report: &Report) -> Plot {
    let yardsticks = Yardsticks::of(report);
    let mut locks = pairs(report);
    locks.retain(|(lock, _)| lock.origin == Origin::Ours && lock.is_recommended());
    let rows = locks.into_iter().map(|(lock, ns)| Row {
        label: match lock.primitive {
            Primitive::Lease => format!("lease: {}", lock.name),
            _ => lock.name.clone(),
        },
        dots: vec![(ns, "ahead")],
        words: yardsticks.mutexes(ns).map(digits).unwrap_or_default(),
    });
    Plot {
        title: "The time to lock and unlock, without contention",
        key: "times a Mutex",
        powers: 0..=7,
        tick: |ns| time(ns).replace(".00", "").replace(".0 ", " "),
        rows: rows.collect(),
    }
}

/// A plot with rows of dots on a logarithmic axis.
struct Plot {
    title: &'static str,
    /// The heading of the rows' words.
    key: &'static str,
    /// The powers of ten on the axis. A dot beyond them is drawn at the edge.
    powers: std::ops::RangeInclusive<i32>,
    tick: fn(f64) -> String,
    rows: Vec<Row>,
}

struct Row {
    label: String,
    /// The value and the class of each dot.
    dots: Vec<(f64, &'static str)>,
    words: String,
}

const WIDTH: f64 = 800.0;
const LEFT: f64 = 350.0;
const RIGHT: f64 = 700.0;
const TOP: f64 = 70.0;
const ROW: f64 = 19.0;

/// The plot has a background of its own, so that it is legible in a light and in a dark page.
const STYLE: &str = "text{font:12px system-ui,'Liberation Sans',Arial,sans-serif;fill:#1f2328}\
    .title{font-size:15px;font-weight:600}.dim{fill:#59636e;font-size:11px}\
    line{stroke:#d8dde3}circle{fill-opacity:.75}\
    .ahead{fill:#0b62d6}.level{fill:#9198a1}.behind{fill:#d9480f}";

impl Plot {
    fn draw(&self) -> String {
        let bottom = TOP + ROW * self.rows.len() as f64;
        let height = bottom + 12.0;
        let edge = WIDTH - 12.0;
        let mut svg = format!(
            "<svg xmlns=\"http://www.w3.org/2000/svg\" width=\"{WIDTH}\" height=\"{height}\" \
             viewBox=\"0 0 {WIDTH} {height}\">\n<style>{STYLE}</style>\n\
             <rect width=\"100%\" height=\"100%\" rx=\"6\" fill=\"#fff\"/>\n\
             <text class=\"title\" x=\"12\" y=\"24\">{}</text>\n\
             <text class=\"dim\" x=\"{edge}\" y=\"46\" text-anchor=\"end\">{}</text>\n",
            self.title, self.key
        );
        for value in self.powers.clone().map(|power| 10_f64.powi(power)) {
            let x = self.x(value);
            let _ = writeln!(
                svg,
                "<line x1=\"{x:.1}\" y1=\"{TOP}\" x2=\"{x:.1}\" y2=\"{bottom}\"/>\
                 <text class=\"dim\" x=\"{x:.1}\" y=\"{}\" text-anchor=\"middle\">{}</text>",
                TOP - 6.0,
                (self.tick)(value)
            );
        }
        for (nth, row) in self.rows.iter().enumerate() {
            let y = TOP + ROW * (nth as f64 + 0.5);
            let _ = write!(
                svg,
                "<text x=\"{}\" y=\"{y}\" dy=\"4\" text-anchor=\"end\">{}</text>\
                 <text class=\"dim\" x=\"{edge}\" y=\"{y}\" dy=\"4\" text-anchor=\"end\">{}</text>",
                LEFT - 14.0,
                escaped(&row.label),
                row.words
            );
            for (value, class) in &row.dots {
                let x = self.x(*value);
                let _ =
                    write!(svg, "<circle class=\"{class}\" cx=\"{x:.1}\" cy=\"{y}\" r=\"4.5\"/>");
            }
            svg.push('\n');
        }
        svg + "</svg>\n"
    }

    fn x(&self, value: f64) -> f64 {
        let from = f64::from(*self.powers.start());
        let share = (value.log10() - from) / (f64::from(*self.powers.end()) - from);
        LEFT + share.clamp(0.0, 1.0) * (RIGHT - LEFT)
    }
}
