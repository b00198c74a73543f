//! Compares each lock with its own figures in an earlier run.
//!
//! The machine may be faster or slower than it was. To see that, every run also measures a
//! *control*, std's mutex, whichever locks take part. A change counts only if it goes beyond that of
//! the control.

use std::fmt::Write;

use crate::entry::Origin;
use crate::report::{LockReport, Machine, Report, Row};
use crate::scenario::{ALONE, CROWD, Group, HANDED_OVER, Scenario};
use crate::stats::Ratio;
use crate::text::one_line;

/// What has changed between two runs.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Changes {
    /// How each figure has changed. Only figures that both runs contain are included.
    pub all: Vec<Change>,
    /// Why the runs are hard to compare.
    warning: Option<&'static str>,
}

impl Changes {
    /// Compares an earlier run with a later one.
    #[must_use]
    pub fn between(earlier: &Report, later: &Report) -> Self {
        let scenarios = later.scenarios();
        let controls = earlier.control.as_ref().zip(later.control.as_ref());
        let mut all = Vec::new();
        for lock in &later.locks {
            let Some(before) = earlier.lock(lock.primitive, &lock.name) else { continue };
            for scenario in &scenarios {
                let change = |metric| change((before, lock), controls, scenario, metric);
                all.extend(METRICS.into_iter().filter_map(change));
            }
        }
        let setup = |it: &Machine| (it.processor.clone(), it.processors, it.is_optimised);
        let is_same_setup = setup(&earlier.machine) == setup(&later.machine);
        let warning = match (controls, is_same_setup) {
            _ if all.is_empty() => {
                Some("No figure is in both runs. Repeat the baseline's options.")
            }
            (Some(_), true) => None,
            (Some(_), false) => Some("The baseline is from another machine or kind of build."),
            (None, true) => Some("The baseline's version had another method. Save a new baseline."),
            (None, false) => {
                all.iter_mut().for_each(|change| change.is_significant = false);
                Some(
                    "No verdicts: the baseline is from another version, and another machine or build.",
                )
            }
        };
        Self { all, warning }
    }

    /// Returns the changes that are more than noise.
    pub fn significant(&self) -> impl Iterator<Item = &Change> {
        self.all.iter().filter(|change| change.is_significant)
    }

    /// Returns the changes as text for a terminal.
    #[must_use]
    pub fn in_words(&self) -> String {
        let mut text = String::from("\nAgainst the baseline\n");
        text.extend(self.warning.map(|warning| format!("  {warning}\n")));
        let shown = || self.all.iter().filter(|change| !change.is_twin);
        let significant = || shown().filter(|change| change.is_significant);
        for Change { lock, scenario, metric, ratio, interval, .. } in significant() {
            let word = if *ratio < 1.0 { "WORSE " } else { "better" };
            let _ = writeln!(text, "  {word} {interval}  {}, {scenario}: {metric}", one_line(lock));
        }
        let changed = significant().count();
        let all = shown().count();
        let _ = writeln!(text, "  {changed} of {all} figures changed by more than noise.");
        text
    }
}

/// How one figure of one lock has changed.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Change {
    /// The lock, as `kind/name`.
    pub lock: String,
    /// The scenario, in words.
    pub scenario: String,
    /// Which figure: `rate` or `cpu`.
    pub metric: &'static str,
    /// The new figure as a multiple of the old one, where more is better.
    pub ratio: f64,
    /// Whether the change is more than noise.
    pub is_significant: bool,
    /// `ratio` with its interval.
    pub interval: Ratio,
    /// Whether the lock is a twin, which is not shown.
    is_twin: bool,
}

/// Returns the most similar scenario that the control can run.
pub(crate) fn control_scenario(scenario: &Scenario) -> Scenario {
    let Scenario { threads, section, think, busy, workers, .. } = *scenario;
    match scenario.group {
        Group::Tasks => Scenario { threads: workers.max(1), section, think, busy, ..CROWD },
        Group::Contended | Group::Mixed | Group::ContendedProcesses => {
            Scenario { threads, section, think, busy, ..CROWD }
        }
        Group::Real | Group::MostlyHeld | Group::HeldOverIo => *scenario,
        Group::Handover
        | Group::Processes
        | Group::TimedProcesses
        | Group::Timed
        | Group::Many
        | Group::Hung => HANDED_OVER,
        Group::Uncontended | Group::Reading | Group::Awaited | Group::Cancelled => ALONE,
    }
}

/// Two runs of one program differ by up to this factor, even if the control does not change.
const NOISE: f64 = 1.1;

/// The name of a figure, and its value in each round. More is better.
type Metric = (&'static str, fn(&Row) -> Vec<f64>);

const METRICS: [Metric; 2] = [
    ("rate", |row| row.rate.clone()),
    ("cpu", |row| row.cpu_ns.iter().map(|ns| 1e9 / ns.max(1e-3)).collect()),
];

/// A lock in the earlier run, and in the later one.
type Both<'r> = (&'r LockReport, &'r LockReport);

fn change(
    lock: Both<'_>,
    control: Option<Both<'_>>,
    scenario: &Scenario,
    (metric, figures): Metric,
) -> Option<Change> {
    let rounds = |(old, new): Both<'_>, scenario| {
        Some([old.row(&scenario)?, new.row(&scenario)?].map(figures))
    };
    let [old, new] = rounds(lock, *scenario)?;
    let control = control.and_then(|control| rounds(control, control_scenario(scenario)));
    let [old_control, new_control] =
        control.unwrap_or([vec![1.0; old.len()], vec![1.0; new.len()]]);
    let divided = |own: &[f64], control: &[f64]| -> Vec<f64> {
        // A lock on a server may take part only in every second round.
        let control = control.iter().step_by(if control.len() > own.len() { 2 } else { 1 });
        own.iter().zip(control).map(|(own, control)| own / control).collect()
    };
    let interval = Ratio::between_runs(&new, &old);
    let machine = Ratio::between_runs(&new_control, &old_control);
    let relative = Ratio::between_runs(&divided(&new, &new_control), &divided(&old, &old_control));
    // Each ratio and the near end of its interval, as factors in the direction of the change.
    let [(estimate, at_least), (machine, _), (_, relative_at_least)] =
        [interval, machine, relative].map(|it| {
            if interval.value > 1.0 { (it.value, it.low) } else { (1.0 / it.value, 1.0 / it.high) }
        });
    let explained = machine.max(1.0);
    // The first test is sharper if the control is noisy, and the second if the whole machine is.
    let is_sure = at_least > explained || relative_at_least > 1.0;
    Some(Change {
        lock: lock.1.id(),
        is_twin: lock.1.origin == Origin::Twin,
        scenario: scenario.to_string(),
        metric,
        ratio: interval.value,
        is_significant: interval.is_decided() && is_sure && estimate > explained * NOISE,
        interval,
    })
}
