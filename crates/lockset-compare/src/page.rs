//! Renders a benchmark run as one self-contained HTML page, with plots of the main results and with
//! all tables.
//!
//! The page has no scripts, fonts or separate images, and follows the reader's light or dark theme.

mod plot;

use std::fmt::Write;

use plot::{Line, Plot, Scale, Span, draw_lines};

use crate::entry::{Origin, Primitive};
use crate::report::{LockReport, Report, Row};
use crate::scenario::{CROWD, Group, Scenario, TABLE};
use crate::stats::median;
use crate::table::{cpu, digits, jain, pairs, short, table, time};
use crate::verdict::Yardsticks;

const STYLE: &str = include_str!("../assets/page.css");

/// Returns the page of a run. `against` names the rival lock that is the baseline for the ratios,
/// as in [`table`].
#[must_use]
pub fn page(report: &Report, against: Option<&str>) -> String {
    let mut text = format!(
        "<!DOCTYPE html>\n<html lang=\"en\">\n<head>\n<meta charset=\"utf-8\">\n\
         <meta name=\"viewport\" content=\"width=device-width, initial-scale=1\">\n\
         <meta name=\"color-scheme\" content=\"light dark\">\n\
         <title>Lockset: the comparison</title>\n<style>\n{STYLE}</style>\n</head>\n<body>\n\
         <header>\n<h1>Every lock beside its rivals</h1>\n{}{KEY}</header>\n<main>\n",
        about(report)
    );
    progression(&mut text, report);
    for primitive in report.primitives() {
        let _ = writeln!(text, "<section id=\"{primitive}\">\n<h2>{}</h2>", primitive.plural());
        for lock in report.of(primitive) {
            if let Some(fault) = &lock.fault {
                let (name, fault) = (escaped(&lock.name), escaped(&fault.to_string()));
                let _ = writeln!(text, "<p class=\"fault\"><strong>{name}</strong>: {fault}</p>");
            }
        }
        text += &plots(report, primitive);
        text += "</section>\n";
    }
    let _ = write!(
        text,
        "<section id=\"figures\">\n<h2>The figures</h2>\n<pre>{}</pre>\n</section>\n</main>\n\
         <footer>{}</footer>\n</body>\n</html>\n",
        escaped(&table(report, against)),
        versions(report)
    );
    text
}

const KEY: &str = "\
<p>Each round measured all locks in a process of its own, and in a different order. Each lock was \
also checked: a counter had to be exact, and no two holds were allowed to overlap. \
<span class=\"ours\">This colour</span> is Lockset, <span class=\"stage\">this</span> a simpler \
lock for learners, <span class=\"rival\">this</span> a usual alternative, and \
<span class=\"bare\">this</span> the least that any such lock has to do. One lock of each kind \
was measured twice, the second time as <em>(again)</em>: the difference between the two is \
noise.</p>\n";

const UNOPTIMISED: &str =
    "<p class=\"fault\">Built without optimisations: these figures are meaningless.</p>\n";

fn about(report: &Report) -> String {
    let machine = &report.machine;
    let (kind, warning) = match (machine.is_optimised, report.quick) {
        (false, _) => ("Unoptimised", UNOPTIMISED),
        (true, true) => ("Quick", ""),
        (true, false) => ("Full", ""),
    };
    format!(
        "<p class=\"about\">{kind} run of {} rounds in {:.0} s, seed {}, on {} processors ({}, \
         {}), with a load of {} at the start.</p>\n{warning}",
        report.rounds,
        report.seconds,
        report.seed,
        machine.processors,
        escaped(&machine.processor),
        escaped(&machine.kernel),
        machine.load,
    )
}

/// Draws how long each lock takes without contention, from the fastest lock to the slowest.
fn progression(text: &mut String, report: &Report) {
    let yardsticks = Yardsticks::of(report);
    let rows = pairs(report).into_iter().map(|(lock, ns)| {
        let mutexes = yardsticks.mutexes(ns).map(|n| format!(" · {} mutexes", short(n)));
        let trips = yardsticks.round_trips(lock, ns);
        let trips = trips.map(|n| format!(" · {} RTT", digits(n)));
        let figures = [mutexes, trips].into_iter().flatten().collect::<String>();
        Span {
            label: lock.id(),
            class: class(lock.origin),
            low: ns,
            middle: ns,
            high: ns,
            longest: None,
            words: format!("{}{figures}", time(ns)),
        }
    });
    let plot = Plot {
        id: "progression",
        title: "The progression: an uncontended pair of lock and unlock".to_owned(),
        scale: Scale::Time,
        rows: rows.collect(),
    };
    let _ = writeln!(
        text,
        "<section id=\"all\">\n<h2>From nanoseconds to milliseconds</h2>\n<p>What a lock costs \
         without contention, on a logarithmic scale: each grid line is ten times the one before. \
         <em>RTT</em> is a bare round trip to the same server, or to another at the same \
         distance.</p>\n{}</section>",
        plot.draw()
    );
}

fn plots(report: &Report, primitive: Primitive) -> String {
    let locks: Vec<&LockReport> = report.of(primitive).collect();
    let plurals = primitive.plural();
    let crowd = "8 threads, section 50 ns, think 50 ns";
    let mut text = threads(&locks, plurals);
    text +=
        &plot("waits", format!("{plurals}: waiting for the lock, {crowd}"), &locks, &CROWD, waits);
    text += &plot("fairness", format!("{plurals}: Jain's index, {crowd}"), &locks, &CROWD, shares);
    text += &plot(
        "cpu",
        format!("{plurals}: processor time for a section, {crowd}"),
        &locks,
        &CROWD,
        costs,
    );
    for scenario in TABLE {
        let (id, title, span): (_, _, fn(&Row) -> Span) = match scenario.group {
            Group::Uncontended | Group::Contended => continue,
            Group::Handover => {
                ("handover", format!("from a release to the next holder ({scenario})"), waits)
            }
            Group::Processes => {
                ("processes", "from a release to a waiter in another process".into(), waits)
            }
            Group::Timed => ("timed", "how long after its deadline a wait ends".into(), waits),
            Group::Cancelled => ("cancelled", "the time to begin a wait and drop it".into(), times),
            Group::Tasks | Group::Many => {
                ("tasks", format!("time for a section ({scenario})"), times)
            }
            Group::Reading => ("reading", "an uncontended pair of a reader".into(), times),
            Group::Mixed => ("mixed", format!("time for a section ({scenario})"), times),
            Group::Hung => ("hung", "a pair while 2 of 5 servers hang".into(), times),
            Group::Real => ("real", "time for a payment of the ledger, 8 threads".into(), times),
        };
        text += &plot(id, format!("{plurals}: {title}"), &locks, scenario, span);
    }
    text
}

/// Plots throughput against the number of threads.
fn threads(locks: &[&LockReport], plurals: &str) -> String {
    let is_like = |scenario: &&Scenario| {
        scenario.group == Group::Contended
            && scenario.section == CROWD.section
            && scenario.permits == 1
    };
    let is_shown = |lock: &&&LockReport| ![Origin::Stage, Origin::Twin].contains(&lock.origin);
    let lines = locks.iter().filter(is_shown).map(|lock| Line {
        label: lock.name.clone(),
        class: class(lock.origin),
        points: TABLE
            .iter()
            .filter(is_like)
            .filter_map(|scenario| {
                let row = lock.row(scenario)?;
                Some((scenario.threads, median(row.rate.iter().copied())))
            })
            .collect(),
    });
    let lines: Vec<Line> = lines.filter(|line| !line.points.is_empty()).collect();
    draw_lines(&format!("{plurals}: throughput by threads, section 50 ns, think 50 ns"), &lines)
}

/// Draws a row for each lock that was measured in the scenario, from the best to the worst.
fn plot(
    id: &'static str,
    title: String,
    locks: &[&LockReport],
    scenario: &Scenario,
    span: fn(&Row) -> Span,
) -> String {
    let mut rows: Vec<Span> = locks
        .iter()
        .filter_map(|lock| {
            let span = span(lock.row(scenario)?);
            Some(Span { label: lock.name.clone(), class: class(lock.origin), ..span })
        })
        .collect();
    let scale = if id == "fairness" { Scale::Share } else { Scale::Time };
    rows.sort_by(|one, other| one.middle.total_cmp(&other.middle));
    if scale == Scale::Share {
        rows.reverse();
    }
    Plot { id, title, scale, rows }.draw()
}

/// Shows the median wait, the range from the 5th to the 99th percentile, and the longest wait. Each
/// round has its own longest wait, so the plot shows the median of these longest waits.
fn waits(row: &Row) -> Span {
    let at = |share| row.waits.quantile(share) as f64;
    let (middle, high, longest) = (at(0.5), at(0.99), row.longest());
    let words = format!("{}, p99 {}, longest {}", time(middle), time(high), time(longest));
    Span { low: at(0.05), middle, high, longest: Some(longest.max(high)), words, ..nothing() }
}

/// Shows the median of the rounds, and the range from the lowest figure to the highest figure.
fn of_rounds(figures: &[f64], middle: f64, words: String) -> Span {
    let low = figures.iter().copied().fold(f64::MAX, f64::min);
    let high = figures.iter().copied().fold(0.0, f64::max);
    Span { low, middle, high, words, ..nothing() }
}

fn shares(row: &Row) -> Span {
    let index = jain(row);
    let worst = row.jain.iter().copied().fold(1.0, f64::min);
    of_rounds(&row.jain, index, format!("{}, worst {}", digits(index), digits(worst)))
}

fn costs(row: &Row) -> Span {
    of_rounds(&row.cpu_ns, cpu(row), time(cpu(row)))
}

fn times(row: &Row) -> Span {
    // A round without any operation has no finite time. Such a round is drawn as if one operation
    // had taken 1,000 s.
    let times: Vec<f64> = row.rate.iter().map(|rate| 1e9 / rate.max(1e-3)).collect();
    of_rounds(&times, row.time_ns(), time(row.time_ns()))
}

fn nothing() -> Span {
    let (label, words) = (String::new(), String::new());
    Span { label, class: "", low: 0.0, middle: 0.0, high: 0.0, longest: None, words }
}

fn class(origin: Origin) -> &'static str {
    match origin {
        Origin::Ours | Origin::Twin => "ours",
        Origin::Stage => "stage",
        Origin::Rival => "rival",
        Origin::Bare => "bare",
    }
}

fn versions(report: &Report) -> String {
    let machine = &report.machine;
    let versions = escaped(&machine.versions.join(" · "));
    format!("<p>{}</p>\n<p>{versions}</p>\n", escaped(&machine.rustc))
}

/// Escapes text for the content of an element.
pub(crate) fn escaped(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")
}
