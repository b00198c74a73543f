//! Formats a run for a terminal.

use std::fmt::Write;

use crate::ranking::{Ranking, overall_verdict};
use crate::report::Report;
use crate::sweep::Scaling;
use crate::text::{Table, one_line, rate};
use crate::verdict::{Standing, subjects};

/// Returns a ranking for each scenario that was measured, and a summary. For the user's workloads,
/// the summary names the fastest locks, and a sweep also gets a plot. Otherwise, it has the range of
/// each lock against its best rival.
///
/// A rival is a lock of another project. Ratios are relative to the rival that `against` names, or
/// else to the fastest rival. Where there is no rival, they are relative to the fastest of Lockset's
/// locks.
#[must_use]
pub fn table(report: &Report, against: Option<&str>) -> String {
    let Report { rounds, machine, .. } = report;
    let mut text = format!("\nMedians of {rounds} rounds on {machine}.\n");
    for ranking in Ranking::all(report) {
        let _ = writeln!(text, "\n{}", ranking.title());
        text.extend(ranking.description().map(|description| description + "\n"));
        text += &ranking.table(against).aligned();
        text.extend(ranking.verdict().map(|verdict| format!("\n{verdict}\n")));
    }
    if report.workloads.is_empty() {
        let ranges = ranges(report);
        if !ranges.is_empty() {
            let _ = write!(text, "\n{RANGES}\n{}", ranges.aligned());
        }
    } else {
        text.extend(
            Scaling::all(report, |_| true).iter().filter(|it| it.steps.len() > 1).map(bars),
        );
        text.extend(overall_verdict(report).map(|sentence| format!("\n{sentence}\n")));
    }
    let _ = write!(text, "\n{KEY}\n");
    text.extend(warnings(report).iter().map(|warning| format!("\n{warning}\n")));
    text
}

/// Explains the rankings.
pub(crate) const KEY: &str = "\
* marks Lockset's locks; MutexWith<...> is its Mutex with another policy.
  The other names are libraries, or locks of your own.
serving in order: these locks let no newcomer overtake a waiter, which costs time.
throughput: the locks taken in a second. Higher is better.
speed: a multiple of the base's speed in the same round. Higher is better.
  Each part of the table has its own base: its fastest other library, or --against.
  undecided: the interval comes within 2 % of 1, so there is no clear difference.
longest wait: the median of the rounds' longest waits, so some were longer.
  With ≥, it lasted about as long as a round, and may grow with --duration.
CPU time: that of one lock and unlock, with the work under and after the lock.
Jain: fairness; 1 if all threads get equal turns. Short rounds lower it; see --duration.";

/// The title of [`ranges`].
pub(crate) const RANGES: &str = "Throughput against the fastest other library that took part";

/// Returns the faults of locks, and what else makes figures useless.
pub(crate) fn warnings(report: &Report) -> Vec<String> {
    let faults = report.locks.iter().filter_map(|lock| {
        Some(one_line(&format!("{} has no figures: {}", lock.id(), lock.fault.as_ref()?)))
    });
    let unoptimised = "Built without optimisations: these figures are meaningless. Use --release.";
    let unoptimised = (!report.machine.is_optimised).then(|| unoptimised.to_owned());
    faults.chain(unoptimised).chain(load_warning(report)).collect()
}

/// Warns if other programs wanted at least half of the processors.
fn load_warning(report: &Report) -> Option<String> {
    let load = report.other_load.unwrap_or(report.machine.load);
    let processors = report.machine.processors;
    (2.0 * load >= processors as f64).then(|| {
        format!(
            "Warning: other programs put a load of {load:.0} on the {processors} processors. On an \
             idle machine, the ranking may differ."
        )
    })
}

/// Has the worst and the best scenario of each lock, if the run has several.
pub(crate) fn ranges(report: &Report) -> Table {
    let mut table = Table::new(&["", "worst scenario", "best scenario"]);
    if report.scenarios().len() == 1 {
        return table;
    }
    for lock in subjects(report) {
        let range = Standing::range(report, lock);
        if let Some((worst, best)) = range.first().zip(range.last()) {
            table.push([lock.title(), worst.in_words(), best.in_words()]);
        }
    }
    table
}

/// Draws a plot of scaling in characters, with a bar for each lock and step.
fn bars(scaling: &Scaling<'_>) -> String {
    const STEPS_IN_A_LINE: usize = 4;

    let most = scaling.lines.iter().flat_map(|line| &line.2).copied().fold(0.0, f64::max);
    let width = 48 / scaling.steps.len().min(STEPS_IN_A_LINE);
    let bar = |rate: &f64| {
        let eighths = ((rate / most * 8.0 * width as f64).round() as usize).max(1);
        "█".repeat(eighths / 8) + ["", "▏", "▎", "▍", "▌", "▋", "▊", "▉"][eighths % 8]
    };
    let mut text = format!("\nScaling: {} (longest bar: {})\n", scaling.title, rate(most));
    for (nth, steps) in scaling.steps.chunks(STEPS_IN_A_LINE).enumerate() {
        let headings: Vec<_> = [""].into_iter().chain(steps.iter().map(String::as_str)).collect();
        let mut table = Table::new(&headings);
        for (_, name, rates) in &scaling.lines {
            let bars = rates[nth * STEPS_IN_A_LINE..].iter().take(steps.len()).map(bar);
            table.push([format!("  {name}")].into_iter().chain(bars));
        }
        text += &table.aligned();
    }
    text
}
