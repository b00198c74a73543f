//! Compares the locks of one run. A verdict about two locks follows from their own rounds alone.

use crate::entry::{Origin, Primitive};
use crate::report::{LockReport, Report};
use crate::scenario::{ALONE, Scenario};
use crate::stats::Ratio;

/// Returns the speed of `lock` as a multiple of `other`'s; `None` if either lacks the scenario.
pub(crate) fn ratio(lock: &LockReport, other: &LockReport, scenario: &Scenario) -> Option<Ratio> {
    Some(Ratio::between(&lock.row(scenario)?.rate, &other.row(scenario)?.rate))
}

/// Returns the locks that summaries are about: the user's, and one of Lockset's for each kind, order
/// and server. That is the first one, not the fastest, since the best of several tries would
/// flatter Lockset.
pub(crate) fn subjects(report: &Report) -> Vec<&LockReport> {
    let mut all: Vec<&LockReport> = Vec::new();
    for lock in &report.locks {
        let is_first =
            !all.iter().any(|other| other.origin == Origin::Ours && is_alike(lock, other));
        if lock.origin == Origin::Yours || lock.origin == Origin::Ours && is_first {
            all.push(lock);
        }
    }
    all
}

/// A lock beside the best rival of its kind, in one scenario.
pub(crate) struct Standing<'r> {
    pub(crate) scenario: Scenario,
    pub(crate) rival: &'r LockReport,
    pub(crate) ratio: Ratio,
}

impl<'r> Standing<'r> {
    /// Returns `None` if the lock has no rival in this scenario. A lock for tasks is no rival where
    /// threads block on it.
    pub(crate) fn of(report: &'r Report, lock: &LockReport, scenario: Scenario) -> Option<Self> {
        let rivals = report.locks.iter().filter(|other| {
            let is_rival = other.origin == Origin::Rival
                || other.origin == Origin::Ours && lock.origin == Origin::Yours;
            is_rival && is_alike(lock, other) && !other.blocks_in(&scenario)
        });
        let rates = rivals.filter_map(|rival| Some((rival, rival.row(&scenario)?.median_rate())));
        let (rival, _) = rates.max_by(|one, other| one.1.total_cmp(&other.1))?;
        Some(Self { scenario, rival, ratio: ratio(lock, rival, &scenario)? })
    }

    /// Returns the standings in all scenarios that measure throughput, from the worst to the best.
    pub(crate) fn range(report: &'r Report, lock: &LockReport) -> Vec<Self> {
        let all = report.scenarios().into_iter().filter_map(|it| Self::of(report, lock, it));
        let mut all: Vec<Self> = all.filter(|it| it.scenario.group.is_throughput()).collect();
        all.sort_by(|one, other| one.ratio.value.total_cmp(&other.ratio.value));
        all
    }

    pub(crate) fn in_words(&self) -> String {
        format!("{} of {}", self.ratio.figures(), self.rival.label(&self.scenario))
            + if self.ratio.is_decided() { "" } else { ", undecided" }
    }
}

fn is_alike(one: &LockReport, other: &LockReport) -> bool {
    one.primitive == other.primitive
        && one.is_ordered == other.is_ordered
        && one.server == other.server
}

/// Returns the nanoseconds of a bare round trip to the lock's server. If none was measured, as for a
/// quorum, this function uses another server at the same distance.
pub(crate) fn round_trip(report: &Report, lock: &LockReport) -> Option<f64> {
    let server = lock.server.as_deref()?;
    let bare = || report.of(Primitive::Lease).filter(|other| other.origin == Origin::Bare);
    let exact = bare().find(|other| other.server == lock.server);
    let as_far =
        bare().find(|other| other.server.as_deref().map(distance) == Some(distance(server)));
    Some(exact.or(as_far)?.row(&ALONE)?.time_ns())
}

/// Returns the distance in a server's name: `2 ms round trip` for `redis, 2 ms round trip`.
pub(crate) fn distance(server: &str) -> &str {
    server.split_once(", ").map_or("", |(_, way)| way)
}
