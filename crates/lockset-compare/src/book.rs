//! The tables of the book (the documentation in `docs/`). Each is a named block of Markdown, which
//! can be replaced separately.

use crate::entry::{Origin, Primitive};
use crate::ranking::Ranking;
use crate::report::{LockReport, Report};
use crate::scenario::{ALONE, CROWD, HANDED_OVER, HUNG};
use crate::text::{Table, digits, escaped, time};
use crate::verdict::{Standing, distance, round_trip, subjects};

/// Returns the book's tables, each with the name of its block. Omits tables for which the run has
/// no figures. The last block, `rankings`, has a table for each scenario, and is not in the book.
#[must_use]
pub fn results(report: &Report) -> Vec<(&'static str, String)> {
    let all = [
        ("headlines", headlines(report)),
        ("leases-far", far_leases(report)),
        ("hung-masters", hung_masters(report)),
    ];
    let measured = all.into_iter().filter(|(_, table)| !table.is_empty());
    let ranking = |it: &Ranking<'_>| {
        format!("\n### {}\n\n{}", escaped(&it.title()), it.table(None).markdown())
    };
    let rankings = ("rankings", Ranking::all(report).iter().map(ranking).collect());
    measured.map(|(name, table)| (name, table.markdown())).chain([rankings]).collect()
}

/// Has the range of each of the four locks against the best rival of its kind.
fn headlines(report: &Report) -> Table {
    let mut table = Table::new(&["lock", "worst scenario", "best scenario"]);
    for lock in subjects(report) {
        let name = match (lock.primitive, lock.name.as_str()) {
            (Primitive::Mutex, "Mutex") => "`Mutex`",
            (Primitive::Semaphore, "Semaphore") => "`Semaphore`, with `.await`",
            (Primitive::File, "FileLock") => "`FileLock`",
            (Primitive::Lease, "redis, 1 ms away") => "a lease in Redis, 1 ms away",
            (Primitive::Lease, "redis") => "a lease in Redis, on the same machine",
            _ => continue,
        };
        let range = Standing::range(report, lock);
        if let Some((worst, best)) = range.first().zip(range.last()) {
            table.push([name.to_owned(), worst.in_words(), best.in_words()]);
        }
    }
    table
}

/// Counts the round trips of Lockset's leases on distant servers, and those of the best rivals.
fn far_leases(report: &Report) -> Table {
    let mut table = Table::new(&["server", "pair", "hand-over", "section, 8 threads"]);
    for lock in subjects(report) {
        let server = lock.server.as_deref().filter(|server| !distance(server).is_empty());
        let Some((server, trip)) = server.zip(round_trip(report, lock)) else { continue };
        let cells = [ALONE, HANDED_OVER, CROWD].map(|scenario| {
            let trips = |lock: &LockReport| Some(digits(lock.row(&scenario)?.time_ns() / trip));
            let rival = Standing::of(report, lock, scenario)?.rival;
            Some(format!("**{}**, {}", trips(lock)?, trips(rival)?))
        });
        let name = server.split(',').next().map(str::to_owned);
        table.push([name].into_iter().chain(cells).map(Option::unwrap_or_default));
    }
    table
}

fn hung_masters(report: &Report) -> Table {
    let mut table = Table::new(&["lock", "all run", "two hang"]);
    for lock in report.of(Primitive::Lease) {
        let Some((healthy, hung)) = lock.row(&ALONE).zip(lock.row(&HUNG)) else { continue };
        table.push([
            if lock.origin == Origin::Ours { "**Lockset**".into() } else { lock.label(&HUNG) },
            time(healthy.time_ns()),
            // The hung servers are resumed after a second. A lock that takes about as long has
            // waited for them.
            if hung.time_ns() > 0.9e9 { "waits for them".into() } else { time(hung.time_ns()) },
        ]);
    }
    table
}
