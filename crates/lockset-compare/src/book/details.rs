//! The tables of the page "Results in detail": each lock's worst case, and leases in round trips.

use super::table::Measure;
use crate::entry::{Origin, Primitive};
use crate::report::{LockReport, Report, Row};
use crate::scenario::{ALONE, CROWD, HANDED_OVER, Scenario};
use crate::stats::Ratio;
use crate::text::{Table, digits};
use crate::verdict::{distance, round_trip, subjects};

/// Returns the tables for which the run has figures, each with the name of its block.
pub(super) fn blocks(report: &Report) -> impl Iterator<Item = (&'static str, String)> {
    let blocks = [
        ("worst time", worst_cases(report, Measure::LockAndUnlock)),
        ("worst wait", worst_cases(report, Measure::LongestWait)),
        ("round trips", round_trips(report)),
    ];
    blocks.into_iter().filter_map(|(name, table)| Some((name, table?)))
}

/// The label of each lock whose worst case is shown, and its kind and name in the run.
const LOCKS: [(&str, Primitive, &str); 9] = [
    ("`Mutex`", Primitive::Mutex, "Mutex"),
    ("`RwLock`", Primitive::RwLock, "RwLock"),
    ("`Condvar`", Primitive::Condvar, "Condvar"),
    ("`Semaphore`", Primitive::Semaphore, "Semaphore"),
    ("`AsyncMutex`", Primitive::AsyncMutex, "AsyncMutex"),
    ("`FileLock`", Primitive::File, "FileLock"),
    ("Lock in SQLite", Primitive::Lease, "sqlite"),
    ("Lock on a local Redis", Primitive::Lease, "redis"),
    ("Lock on Redis, at a round trip of 2 ms", Primitive::Lease, "redis, 2 ms round trip"),
];

/// Has the scenario and the other library in which each lock compares worst.
fn worst_cases(report: &Report, measure: Measure) -> Option<String> {
    let heading = format!("{}. Lower is better.", measure.name());
    let mut table = Table::new(&[&heading, "Other library", "Lockset's, as a multiple of theirs"]);
    for (label, kind, name) in LOCKS {
        let Some(case) = report.lock(kind, name).and_then(|it| worst_case(report, it, measure))
        else {
            continue;
        };
        table.push([
            format!("{label}: {}", case.scenario.in_words()),
            case.other.plain_label(&case.scenario),
            case.multiple.to_string(),
        ]);
    }
    (!table.is_empty()).then(|| table.markdown())
}

/// A lock beside that of another library, in one scenario.
struct Case<'r> {
    scenario: Scenario,
    other: &'r LockReport,
    /// The lock's time as a multiple of the other's.
    multiple: Ratio,
}

/// Returns the case with the greatest multiple. A lock that promises no order is not compared with
/// locks that do.
fn worst_case<'r>(report: &'r Report, lock: &LockReport, measure: Measure) -> Option<Case<'r>> {
    let others = report.of(lock.primitive).filter(|other| {
        other.origin == Origin::Rival
            && other.server == lock.server
            && (lock.is_ordered || !other.is_ordered)
    });
    let mut scenarios = report.scenarios();
    scenarios.retain(|scenario| scenario.group.is_throughput());
    let cases = others.flat_map(|other| {
        scenarios.iter().filter_map(move |&scenario| {
            let multiple = multiple(measure, lock.row(&scenario)?, other.row(&scenario)?)?;
            Some(Case { scenario, other, multiple })
        })
    });
    cases.max_by(|one, other| one.multiple.value.total_cmp(&other.multiple.value))
}

/// Returns `None` for the longest wait in a scenario whose waits are not timed.
fn multiple(measure: Measure, ours: &Row, theirs: &Row) -> Option<Ratio> {
    if measure == Measure::LockAndUnlock {
        return Some(Ratio::between(&theirs.rate, &ours.rate));
    }
    let waits = |row: &Row| row.longest_ns.iter().map(|ns| *ns as f64).collect::<Vec<_>>();
    (theirs.median_longest_ns() > 0.0).then(|| Ratio::between(&waits(ours), &waits(theirs)))
}

/// Has the times of Lockset's leases on distant servers, in round trips to those servers.
fn round_trips(report: &Report) -> Option<String> {
    let mut table = Table::new(&[
        "Time, in round trips. Lower is better.",
        "Lock and unlock, 1 thread",
        "Lock and unlock, 8 threads",
        "Passing the lock to a waiter",
    ]);
    for lock in subjects(report) {
        let server = lock.server.as_deref().filter(|server| !distance(server).is_empty());
        let Some((server, trip)) = server.zip(round_trip(report, lock)) else { continue };
        let cells = [ALONE, CROWD, HANDED_OVER]
            .map(|scenario| Some(digits(lock.row(&scenario)?.time_ns() / trip)));
        let name = server.split(',').next().map(str::to_owned);
        table.push([name].into_iter().chain(cells).map(Option::unwrap_or_default));
    }
    (!table.is_empty()).then(|| table.markdown())
}
