//! Ranks the locks that ran one scenario, and names the best of them.

use crate::entry::{Origin, Primitive, is_called};
use crate::report::{LockReport, Report, Row};
use crate::scenario::{Group, Scenario};
use crate::stats::{Ratio, geometric_mean, median};
use crate::text::{Table, digits, one_line, rate, time};

/// The locks of one table, fastest first.
pub(crate) struct Ranking<'r> {
    pub(crate) scenario: Scenario,
    /// The kind of all locks; `None` for a workload, where all kinds stand in one table.
    pub(crate) kind: Option<Primitive>,
    pub(crate) locks: Vec<(&'r LockReport, &'r Row)>,
}

impl<'r> Ranking<'r> {
    /// Returns rankings that have each measured row once, except for those of twins.
    pub(crate) fn all(report: &'r Report) -> Vec<Self> {
        let key = |lock: &'r LockReport| {
            report.workloads.is_empty().then_some((lock.primitive, &lock.server))
        };
        let mut keys = Vec::new();
        for key in report.locks.iter().map(key) {
            if !keys.contains(&key) {
                keys.push(key);
            }
        }
        let mut all = Vec::new();
        for wanted in keys {
            for scenario in report.scenarios() {
                let locks = report
                    .locks
                    .iter()
                    .filter(|lock| key(lock) == wanted && lock.origin != Origin::Twin);
                let mut locks: Vec<_> =
                    locks.filter_map(|it| Some((it, it.row(&scenario)?))).collect();
                locks.sort_by(|one, other| other.1.median_rate().total_cmp(&one.1.median_rate()));
                if !locks.is_empty() {
                    all.push(Self { scenario, kind: wanted.map(|(kind, _)| kind), locks });
                }
            }
        }
        all
    }

    pub(crate) fn title(&self) -> String {
        let locks = match (self.kind, &self.locks[0].0.server) {
            (None, _) => "Workload".to_owned(),
            (Some(kind), None) => kind.plural().to_owned(),
            (Some(kind), Some(server)) => {
                format!("{} on {}", kind.plural(), one_line(server))
            }
        };
        format!("{locks}: {}", self.scenario)
    }

    /// Explains a built-in scenario, whose name in the title is the one that `--scenario` takes.
    pub(crate) fn description(&self) -> Option<String> {
        self.kind.map(|_| format!("{}.", self.scenario.in_words()))
    }

    /// Names the fastest locks of this table.
    pub(crate) fn verdict(&self) -> Option<String> {
        best(self.locks.iter().map(|(lock, _)| *lock), &[self.scenario])
    }

    /// Returns the table. The locks that serve in order come last, and have a base of their own.
    pub(crate) fn table(&self, against: Option<&str>) -> Table {
        let group = self.scenario.group;
        let figure = match group {
            _ if group.is_race() => "throughput",
            Group::Timed => "late by",
            _ => "time",
        };
        let mut table =
            Table::new(&["", figure, "speed (99 % interval)", "longest wait", "CPU time", "Jain"]);
        let everyone: Vec<_> = self.locks.iter().map(|(lock, _)| *lock).collect();
        for is_ordered in [false, true] {
            let locks = || self.locks.iter().filter(|(lock, _)| lock.is_ordered == is_ordered);
            let base = locks().min_by_key(|(lock, _)| match (against, lock.origin) {
                (Some(name), _) if lock.name == name => 0,
                (Some(name), _) if is_called(&lock.name, name) => 1,
                (_, Origin::Rival) => 2,
                (_, Origin::Ours | Origin::Yours) => 3,
                _ => 4,
            });
            let Some((base, base_row)) = base else { continue };
            if is_ordered {
                table.push(["serving in order:".to_owned()]);
            }
            for (lock, row) in locks() {
                let is_own = lock.origin == Origin::Ours;
                let name = label(lock, &everyone, &self.scenario);
                let mut cells = vec![
                    format!("{} {name}", if is_own { '*' } else { ' ' }),
                    if group.is_race() { rate(row.median_rate()) } else { time(row.time_ns()) },
                    if lock.id() == base.id() {
                        "1 (base)".to_owned()
                    } else {
                        Ratio::between(&row.rate, &base_row.rate).to_string()
                    },
                    row.longest(),
                ];
                if group.is_race() {
                    cells.extend([time(row.cpu()), digits(row.fairness())]);
                }
                table.push(cells);
            }
        }
        table
    }
}

/// Returns the name of a lock. If `all` has several kinds, it includes the kind, unless the name
/// is a type of Lockset.
pub(crate) fn label(lock: &LockReport, all: &[&LockReport], scenario: &Scenario) -> String {
    let is_type = lock.origin == Origin::Ours && lock.primitive != Primitive::Lease;
    if is_type || all.iter().all(|other| other.primitive == lock.primitive) {
        return lock.label(scenario);
    }
    format!("{} ({})", lock.label(scenario), lock.primitive)
}

/// Returns whether a program would use this lock.
pub(crate) fn is_candidate(lock: &LockReport) -> bool {
    matches!(lock.origin, Origin::Ours | Origin::Rival | Origin::Yours)
}

/// Names the fastest locks over all workloads, if the run has several.
pub(crate) fn overall_verdict(report: &Report) -> Option<String> {
    best(report.locks.iter(), &report.workloads).filter(|_| report.workloads.len() > 1)
}

/// Names the locks with the highest throughput, and the first lock that is clearly slower. Several
/// scenarios count by the geometric mean of each round.
fn best<'r>(locks: impl Iterator<Item = &'r LockReport>, scenarios: &[Scenario]) -> Option<String> {
    let rates = |lock: &LockReport| -> Option<Vec<f64>> {
        let rows: Vec<&Row> = scenarios.iter().map(|it| lock.row(it)).collect::<Option<_>>()?;
        let rounds = rows.iter().map(|row| row.rate.len()).min()?;
        let of_round = |nth| rows.iter().map(|row| row.rate[nth]).collect::<Vec<f64>>();
        Some((0..rounds).map(|nth: usize| geometric_mean(&of_round(nth))).collect())
    };
    let everyone: Vec<_> = locks.filter(|lock| is_candidate(lock)).collect();
    let mut locks: Vec<_> =
        everyone.iter().filter_map(|lock| Some((*lock, rates(lock)?))).collect();
    locks.sort_by(|one, other| median(other.1.clone()).total_cmp(&median(one.1.clone())));
    let name = |lock: &LockReport| one_line(&label(lock, &everyone, &scenarios[0]));
    let ((first, highest), others) = locks.split_first()?;
    let scope = match scenarios.len() {
        1 => String::new(),
        count => format!(" over all {count} workloads"),
    };
    if others.is_empty() {
        return Some(format!("{} is the only lock{scope}.", name(first)));
    }
    let mut fastest = vec![name(first)];
    let mut next = String::new();
    for (lock, rates) in others {
        let ratio = Ratio::between(rates, highest);
        if ratio.is_decided() && ratio.value < 1.0 {
            next = format!(" Next: {}, at {} of {}.", name(lock), digits(ratio.value), name(first));
            break;
        }
        fastest.push(name(lock));
    }
    let tie = if fastest.len() > 1 { ", with no clear difference" } else { "" };
    let separator = if fastest.iter().any(|name| name.contains(',')) { "; " } else { ", " };
    Some(format!("Fastest{scope}{tie}: {}.{next}", fastest.join(separator)))
}
