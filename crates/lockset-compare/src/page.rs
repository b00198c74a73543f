//! Renders a run as one self-contained HTML page, with its plots and all rankings.
//!
//! The page has no scripts, fonts or separate images, and follows the reader's light or dark theme.

use std::fmt::Write;

use crate::plot::{self, Svg};
use crate::ranking::{Ranking, best};
use crate::report::Report;
use crate::table::{KEY, warnings};
use crate::text::escaped;

const STYLE: &str = include_str!("../assets/page.css");

/// Returns the page of a run. `against` names the rival lock that is the base of the ratios, as in
/// [`table`](crate::table()).
#[must_use]
pub fn page(report: &Report, against: Option<&str>) -> String {
    let Report { rounds, seconds, seed, machine, .. } = report;
    let mut text = format!(
        "<!DOCTYPE html>\n<html lang=\"en\">\n<head>\n<meta charset=\"utf-8\">\n\
         <meta name=\"viewport\" content=\"width=device-width, initial-scale=1\">\n\
         <meta name=\"color-scheme\" content=\"light dark\">\n\
         <title>Lockset: the comparison</title>\n<style>\n{STYLE}</style>\n</head>\n<body>\n\
         <main>\n<h1>Locks beside their rivals</h1>\n\
         <p class=\"about\">{rounds} rounds in {seconds:.0} s, seed {seed}, on {}, with a load of {} \
         at the start.</p>\n",
        escaped(&machine.to_string()),
        machine.load
    );
    for warning in warnings(report) {
        let _ = writeln!(text, "<p class=\"fault\">{}</p>", escaped(&warning));
    }
    if let Some(sentence) = best(report, &report.workloads) {
        let _ = writeln!(text, "<p><strong>{}</strong></p>", escaped(&sentence));
    }
    let rankings = Ranking::all(report);
    let tables = |kind| -> String {
        let table = |ranking: &Ranking<'_>| {
            let title = escaped(&ranking.title());
            let table = ranking.table(against).html();
            format!("<figure>\n<figcaption>{title}</figcaption>\n{table}</figure>\n")
        };
        let tables = rankings.iter().filter(|ranking| ranking.kind == kind).map(table);
        format!("<p class=\"about\">{KEY}</p>\n{}", tables.collect::<String>())
    };
    text += &figures(plot::overview(report));
    for kind in report.primitives() {
        let _ = writeln!(text, "<section id=\"{kind}\">\n<h2>{}</h2>", kind.plural());
        text += &figures(plot::of_kind(report, kind));
        if report.workloads.is_empty() {
            let summary = "<summary>The ranking in each scenario</summary>";
            let _ = writeln!(text, "<details>{summary}\n{}</details>", tables(Some(kind)));
        }
        text += "</section>\n";
    }
    if !report.workloads.is_empty() {
        let _ = write!(text, "<h2>Rankings</h2>\n{}", tables(None));
    }
    let _ = write!(
        text,
        "</main>\n<footer><p>{}</p>\n<p>{}</p></footer>\n</body>\n</html>\n",
        escaped(&machine.rustc),
        escaped(&machine.versions.join(" · "))
    );
    text
}

fn figures(plots: Vec<(&str, Svg)>) -> String {
    let drawn = plots.iter().filter(|(_, svg)| !svg.is_empty());
    drawn.map(|(name, svg)| format!("<figure>\n{}</figure>\n", svg.finish(name))).collect()
}
