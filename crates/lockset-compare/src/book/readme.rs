//! The figures of the README: two tables for `Mutex`, and a few sentences for each other lock.
//!
//! The scenarios and the other libraries are fixed, so that each figure can have a label in plain
//! words. The book has each lock's worst case, which [`details`](super::details) computes.

use lockset_trace::internal::lines;

use crate::entry::Primitive;
use crate::report::{Report, Row};
use crate::scenario::{
    ALONE, AWAITED, CROWD, HANDED_OVER, HELD_OVER_IO, MANY_THREADS, Scenario, TIMED_ELSEWHERE,
};
use crate::text::{Table, digits, time};
use crate::verdict::round_trip;

/// Returns the README's blocks, each with its name. Omits a block if the run lacks one of its
/// figures.
pub(super) fn blocks(report: &Report) -> impl Iterator<Item = (&'static str, String)> {
    let blocks = [
        ("README, time of a mutex", times(report)),
        ("README, latency of a mutex", longest_waits(report)),
        ("README, other locks", other_locks(report)),
    ];
    blocks.into_iter().filter_map(|(name, text)| Some((name, text?)))
}

/// The heading of each column, and the name of its mutex in the run.
const MUTEXES: [(&str, &str); 4] = [
    ("Lockset", "Mutex"),
    ("std", "std"),
    ("parking_lot 0.13", "parking_lot"),
    ("parking_lot 0.12", "parking_lot 0.12"),
];

/// Eight threads, each of which holds the lock for a microsecond.
const MICROSECOND: Scenario = Scenario { threads: 8, ..MANY_THREADS };

/// The most characters in a line of text.
const LINE_WIDTH: usize = 100;

fn times(report: &Report) -> Option<String> {
    let rows = [
        ("1 thread, with no work and no waiting", ALONE),
        ("8 threads, each holds it for 50 ns", CROWD),
        ("8 threads, each holds it for 1 µs", MICROSECOND),
        ("The same, while 2 other threads keep the CPUs busy", Scenario { busy: 2, ..MICROSECOND }),
    ];
    let cell = |row: &Row| format!("{} ns", digits(row.time_ns()));
    mutex_table(report, "Time per lock and unlock (lower is better)", &rows, cell)
}

fn longest_waits(report: &Report) -> Option<String> {
    let rows = [
        ("8 threads, each holds it for 100 µs of I/O and locks again at once", HELD_OVER_IO),
        ("8 threads, each holds it for 1 µs and locks again 1 µs later", MICROSECOND),
    ];
    let cell = |row: &Row| {
        let bound = if row.is_longest_cut() { "over " } else { "" };
        format!("{bound}{} ms", digits(row.median_longest_ns() / 1e6))
    };
    mutex_table(report, "Longest wait for the lock (lower is better)", &rows, cell)
}

fn mutex_table(
    report: &Report,
    measure: &str,
    rows: &[(&str, Scenario)],
    cell: impl Fn(&Row) -> String,
) -> Option<String> {
    let mut table = Table::new(&[&[measure][..], &MUTEXES.map(|(heading, _)| heading)].concat());
    for (label, scenario) in rows {
        let mut cells = vec![(*label).to_owned()];
        for (_, name) in MUTEXES {
            cells.push(cell(report.lock(Primitive::Mutex, name)?.row(scenario)?));
        }
        table.push(cells);
    }
    Some(table.markdown())
}

fn other_locks(report: &Report) -> Option<String> {
    let items = [semaphore(report)?, file_lock(report)?, lease(report)?, dropped_lease(report)?];
    Some(items.map(list_item).concat())
}

fn semaphore(report: &Report) -> Option<String> {
    let time = |name, scenario| time_of(report, Primitive::Semaphore, name, scenario);
    Some(format!(
        "**`Semaphore`** is fast if no task has to wait: acquiring and releasing takes {}, against \
         {} with tokio and {} with the crate async-lock. If 8 threads compete for one permit and \
         hold it for 50 ns, a strict order is slow: {} per acquisition with the policy `Fifo`, and \
         {} with tokio. So by default, running threads may overtake for a moment. Without any order, \
         async-lock takes {}, and Lockset's own `UnfairSemaphore` {}.",
        time("Semaphore", AWAITED)?,
        time("tokio", AWAITED)?,
        time("async-lock", AWAITED)?,
        time("Semaphore", CROWD)?,
        time("tokio", CROWD)?,
        time("async-lock", CROWD)?,
        time("UnfairSemaphore", CROWD)?,
    ))
}

fn file_lock(report: &Report) -> Option<String> {
    let time = |name, scenario| time_of(report, Primitive::File, name, scenario);
    Some(format!(
        "**`FileLock`** is fast for a process that waits with a timeout: the process has the lock \
         {} after the unlock, against {} if it tries std's file lock every millisecond. But locking \
         and unlocking a free file takes {}, against {} with std.",
        time("FileLock", TIMED_ELSEWHERE)?,
        time("std, polled", TIMED_ELSEWHERE)?,
        time("FileLock", ALONE)?,
        time("std", ALONE)?,
    ))
}

fn lease(report: &Report) -> Option<String> {
    let distant = "redis, 2 ms round trip";
    let trip_ms = round_trip(report, report.lock(Primitive::Lease, distant)?)? / 1e6;
    let time = |name, scenario| time_of(report, Primitive::Lease, name, scenario);
    Some(format!(
        "**A lease on Redis** is fast for a waiter: over a network with a round trip of \
         {trip_ms:.1} ms, the waiter has the lock {} after the unlock, against {} with the library \
         python-redis-lock and {} with the crate rslock. But locking and unlocking a free lock on a \
         local Redis takes {}, against {} with rslock.",
        time(distant, HANDED_OVER)?,
        time("python-redis-lock (python), redis, 2 ms round trip", HANDED_OVER)?,
        time("rslock, redis, 2 ms round trip", HANDED_OVER)?,
        time("redis", ALONE)?,
        time("rslock, redis", ALONE)?,
    ))
}

fn dropped_lease(report: &Report) -> Option<String> {
    let time = |name| time_of(report, Primitive::Lease, name, ALONE);
    Some(format!(
        "**Dropping a lease** on Redis sends the release at once, and does not wait for the \
         answer. So a loop that locks again pays one round trip for a turn, not two: with a round \
         trip of about 0.7 ms, a turn takes {}, against {} with rslock. But rslock takes only {} if \
         you run each unlock in a task of its own, and set the socket option `TCP_NODELAY`, as \
         Lockset does.",
        time("dropped, redis, 0.2 ms away")?,
        time("rslock, redis, 0.2 ms away")?,
        time("rslock with a spawned unlock, redis, 0.2 ms away")?,
    ))
}

fn time_of(report: &Report, kind: Primitive, name: &str, scenario: Scenario) -> Option<String> {
    Some(time(report.lock(kind, name)?.row(&scenario)?.time_ns()))
}

/// Formats a text as an item of a list in Markdown.
fn list_item(text: String) -> String {
    let words = text.split(' ').map(|word| format!(" {word}"));
    let fits = |line: &str| "- ".len() + line.chars().count() <= LINE_WIDTH;
    format!("- {}\n", lines(words, fits).join("\n  "))
}
