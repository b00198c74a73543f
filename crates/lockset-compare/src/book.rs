//! The tables of the book (the documentation in `docs/`). Each is a named block of Markdown, which
//! can be replaced separately.

use lockset_trace::internal::escaped;

use crate::entry::{Origin, Primitive};
use crate::headlines::{headlines, longest_wait_of_mutex, workload};
use crate::ranking::Ranking;
use crate::readme;
use crate::report::{LockReport, Report};
use crate::scenario::{
    ALONE, CROWD, ELSEWHERE, HANDED_OVER, HELD_OVER_IO, HUNG, MANY_THREADS, MOSTLY_HELD,
    TIMED_ELSEWHERE,
};
use crate::text::{Table, digits, time};
use crate::verdict::{Standing, distance, round_trip, subjects};

/// Returns the book's tables, each with the name of its block. Omits tables for which the run has
/// no figures. The blocks whose names begin with `README` are for that file. The last block,
/// `rankings`, has a table for each scenario, and is not in the book.
#[must_use]
pub fn results(report: &Report) -> Vec<(&'static str, String)> {
    let all = [
        ("headlines", headlines(report)),
        ("leases-far", far_leases(report)),
        ("hung-masters", hung_masters(report)),
        ("stalls", stalls(report)),
        ("file-times", file_times(report)),
    ];
    let measured = all.into_iter().filter(|(_, table)| !table.is_empty());
    let ranking = |it: &Ranking<'_>| {
        format!("\n### {}\n\n{}", escaped(&it.title()), it.table(None).markdown())
    };
    let rankings = ("rankings", Ranking::all(report).iter().map(ranking).collect());
    let tables = measured.map(|(name, table)| (name, table.markdown()));
    tables.chain(readme::blocks(report)).chain([rankings]).collect()
}

/// Has the longest wait at some mutexes: in the median round, and in the worst. The last column is
/// the scenario in which `Mutex` compares worst.
fn stalls(report: &Report) -> Table {
    let worst = longest_wait_of_mutex(report).map_or(MANY_THREADS, |case| case.scenario);
    let mut table = Table::new(&["mutex", "held over I/O", "mostly held", &workload(&worst)]);
    let names = ["Mutex", "Fifo", "std", "parking_lot", "parking_lot 0.12", "usync"];
    for lock in names.iter().filter_map(|name| report.lock(Primitive::Mutex, name)) {
        let cells = [HELD_OVER_IO, MOSTLY_HELD, worst].map(|scenario| {
            let row = lock.row(&scenario)?;
            Some(format!("{} ({})", row.longest(), time(*row.longest_ns.iter().max()? as f64)))
        });
        push_measured(&mut table, lock, cells);
    }
    table
}

/// Has the times of `FileLock`, and of three ways to use std's file lock.
fn file_times(report: &Report) -> Table {
    let mut table =
        Table::new(&["lock", "lock and unlock", "hand-over to a process", "… with a deadline"]);
    let names = ["FileLock", "std", "std, path checked", "std, polled"];
    for lock in names.iter().filter_map(|name| report.lock(Primitive::File, name)) {
        let cells =
            [ALONE, ELSEWHERE, TIMED_ELSEWHERE].map(|it| Some(time(lock.row(&it)?.time_ns())));
        push_measured(&mut table, lock, cells);
    }
    table
}

/// Adds the row of a lock, unless it has no figure.
fn push_measured(table: &mut Table, lock: &LockReport, cells: [Option<String>; 3]) {
    if cells.iter().any(Option::is_some) {
        table.push([lock.title()].into_iter().chain(cells.map(Option::unwrap_or_default)));
    }
}

/// Has the times of Lockset's leases on distant servers and of the best rivals, in round trips.
fn far_leases(report: &Report) -> Table {
    let mut table = Table::new(&["server", "lock and unlock", "hand-over", "section, 8 threads"]);
    for lock in subjects(report) {
        let server = lock.server.as_deref().filter(|server| !distance(server).is_empty());
        let Some((server, trip)) = server.zip(round_trip(report, lock)) else { continue };
        let cells = [ALONE, HANDED_OVER, CROWD].map(|scenario| {
            let trips = |lock: &LockReport| Some(digits(lock.row(&scenario)?.time_ns() / trip));
            let rival = Standing::of(report, lock, scenario)?.rival;
            Some(format!("{} ({})", trips(lock)?, trips(rival)?))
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
