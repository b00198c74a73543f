//! Finds the scenarios of a run that belong into one plot, because they differ only along its axes.

use crate::ranking::{is_candidate, label};
use crate::report::{LockReport, Report};
use crate::scenario::{Extent, Group, Scenario, Short};

/// The throughput of some locks, against the number of contenders.
pub(crate) struct Scaling<'r> {
    pub(crate) title: String,
    /// The label of each point on the axis.
    pub(crate) steps: Vec<String>,
    /// Each lock, with its name and its rate at each step.
    pub(crate) lines: Vec<(&'r LockReport, String, Vec<f64>)>,
}

impl<'r> Scaling<'r> {
    /// Returns the plots of the locks that `is_meant` selects.
    pub(crate) fn all(report: &'r Report, is_meant: impl Fn(&LockReport) -> bool) -> Vec<Self> {
        let locks: Vec<_> =
            report.locks.iter().filter(|it| is_candidate(it) && is_meant(it)).collect();
        let mut scenarios = report.scenarios();
        scenarios
            .retain(|it| it.group.is_race() && locks.iter().any(|lock| lock.row(it).is_some()));
        // The axis is the first of these that varies.
        let mut axes = AXES.iter().map(|(rest, name)| (families(&scenarios, *rest), name));
        let varied = axes.find(|(families, _)| families.len() < scenarios.len());
        let (families, name) = varied.unwrap_or((families(&scenarios, AXES[0].0), &AXES[0].1));
        let scaling = |family: &Vec<Scenario>| {
            let line = |lock: &&'r LockReport| {
                let rates = family.iter().map(|it| Some(lock.row(it)?.median_rate()));
                Some((*lock, label(lock, &locks, &family[0]), rates.collect::<Option<_>>()?))
            };
            Self {
                title: common_name(family),
                steps: family.iter().map(name).collect(),
                lines: locks.iter().filter_map(line).collect(),
            }
        };
        let is_shown = |family: &&Vec<Scenario>| family.len() > 1 || !report.workloads.is_empty();
        families.iter().filter(is_shown).map(scaling).filter(|it| !it.lines.is_empty()).collect()
    }
}

/// A function that erases what varies along an axis, and one that names a point on that axis.
type Axis = (fn(Scenario) -> Scenario, fn(&Scenario) -> String);

const AXES: [Axis; 7] = [
    (|it| Scenario { threads: 0, ..it }, Scenario::contenders),
    (|it| Scenario { workers: 0, ..it }, |it| format!("workers: {}", it.workers)),
    (|it| Scenario { writers: 0, ..it }, |it| format!("{} % writers", it.writers)),
    (|it| Scenario { permits: 0, ..it }, |it| format!("permits: {}", it.permits)),
    (|it| Scenario { busy: 0, ..it }, |it| format!("{} busy", it.busy)),
    (|it| Scenario { think: 0, ..it }, |it| format!("think {}", Short(it.think))),
    (|it| Scenario { section: 0, think: 0, ..it }, |it| format!("section {}", Short(it.section))),
];

/// Returns the scenarios of each map of contenders against sections. In a map, the time between
/// sections is either fixed, or as long as a section.
pub(crate) fn maps(report: &Report) -> Vec<Vec<Scenario>> {
    let mut scenarios = report.scenarios();
    scenarios.retain(|it| matches!(it.group, Group::Contended | Group::Mixed | Group::Tasks));
    let mut all = Vec::new();
    if !report.workloads.is_empty() {
        all = families(&scenarios, |it| Scenario { threads: 0, section: 0, ..it });
    }
    scenarios.retain(|it| it.think == it.section);
    all.extend(families(&scenarios, |it| Scenario { threads: 0, section: 0, think: 0, ..it }));
    all.retain(|family| family.iter().any(|it| it.section != family[0].section));
    all
}

/// Returns the parts of their names that all scenarios have.
pub(crate) fn common_name(family: &[Scenario]) -> String {
    let names: Vec<_> = family.iter().map(|it| it.to_string().replace(" on ", ", on ")).collect();
    let is_common = |part: &&str| names.iter().all(|name| name.split(", ").any(|it| it == *part));
    names[0].split(", ").filter(is_common).collect::<Vec<_>>().join(", ")
}

/// Groups the scenarios that are equal after `erase`.
fn families(scenarios: &[Scenario], erase: fn(Scenario) -> Scenario) -> Vec<Vec<Scenario>> {
    let key = |it: Scenario| erase(Scenario { extent: Extent::Always, ..it });
    let mut all: Vec<Vec<Scenario>> = Vec::new();
    for &scenario in scenarios {
        match all.iter_mut().find(|family| key(family[0]) == key(scenario)) {
            Some(family) => family.push(scenario),
            None => all.push(vec![scenario]),
        }
    }
    all
}
