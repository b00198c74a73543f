//! Renders a run as one self-contained HTML page, with its plots and all rankings.
//!
//! The page has no scripts, fonts or separate images, and follows the reader's light or dark theme.

use std::fmt::Write;

use lockset_trace::internal::escaped;

use crate::plot::{self, Svg};
use crate::ranking::{Ranking, overall_verdict};
use crate::report::Report;
use crate::table::{KEY, RANGES, ranges, warnings};
use crate::text::Table;

const STYLE: &str = include_str!("../assets/page.css");

/// Returns the page of a run. `against` names the rival lock that is the base of the ratios, as in
/// [`table`](crate::table::table).
#[must_use]
pub fn page(report: &Report, against: Option<&str>) -> String {
    let Report { rounds, seconds, seed, machine, .. } = report;
    let mut text = format!(
        "<!DOCTYPE html>\n<html lang=\"en\">\n<head>\n<meta charset=\"utf-8\">\n\
         <meta name=\"viewport\" content=\"width=device-width, initial-scale=1\">\n\
         <meta name=\"color-scheme\" content=\"light dark\">\n\
         <title>Lockset: the comparison</title>\n<style>\n{STYLE}</style>\n</head>\n<body>\n\
         <main>\n<h1>Locks beside those of other libraries</h1>\n\
         <p class=\"about\">Medians of {rounds} rounds in {seconds:.0} s, seed {seed}, on {}.</p>\n",
        escaped(&machine.to_string()),
    );
    for warning in warnings(report) {
        let _ = writeln!(text, "<p class=\"fault\">{}</p>", escaped(&warning));
    }
    let rankings = Ranking::all(report);
    let tables = |kind| -> String {
        let rankings = rankings.iter().filter(|ranking| ranking.kind == kind);
        rankings
            .map(|ranking| {
                titled(&ranking.title(), ranking.description(), &ranking.table(against))
                    + &bold(ranking.verdict())
            })
            .collect()
    };
    let key = format!("<p class=\"about\">{}</p>\n", KEY.replace('\n', "<br>\n"));
    if report.workloads.is_empty() {
        text += &titled(RANGES, None, &ranges(report));
    } else {
        text += &tables(None);
        text += &bold(overall_verdict(report));
        text += &key;
    }
    text += &figures(plot::overview(report));
    for kind in report.primitives() {
        let mut body = figures(plot::of_kind(report, kind));
        if report.workloads.is_empty() {
            let open = if report.scenarios().len() == 1 { " open" } else { "" };
            let summary = "<summary>The ranking in each scenario</summary>";
            body =
                format!("<details{open}>{summary}\n{}{key}</details>\n{body}", tables(Some(kind)));
        }
        if !body.is_empty() {
            let heading = kind.plural();
            let _ = writeln!(text, "<section id=\"{kind}\">\n<h2>{heading}</h2>\n{body}</section>");
        }
    }
    let _ = write!(
        text,
        "</main>\n<footer><p>{}</p>\n<p>{}</p></footer>\n</body>\n</html>\n",
        escaped(&machine.rustc),
        escaped(&machine.versions.join(" · "))
    );
    text
}

fn titled(title: &str, description: Option<String>, table: &Table) -> String {
    if table.is_empty() {
        return String::new();
    }
    let description = description.map(|it| format!("<p class=\"about\">{}</p>\n", escaped(&it)));
    format!(
        "<figure>\n<figcaption>{}</figcaption>\n{}{}</figure>\n",
        escaped(title),
        description.unwrap_or_default(),
        table.html()
    )
}

fn bold(verdict: Option<String>) -> String {
    verdict.map(|it| format!("<p><strong>{}</strong></p>\n", escaped(&it))).unwrap_or_default()
}

fn figures(plots: Vec<(&str, Svg)>) -> String {
    let drawn = plots.iter().filter(|(_, svg)| !svg.is_empty() && !svg.is_single_point);
    drawn.map(|(name, svg)| format!("<figure>\n{}</figure>\n", svg.finish(name))).collect()
}
