//! Checks the words of the page "Results" against the stored run, and the form of its tables.

use std::fs;
use std::path::Path;

use lockset_compare::internal::{Report, results};

use crate::page::FIGURES;

/// Each claim has a phrase of the page, a table, a part of a row's label, and two columns. The
/// figure in the first column, divided by that in the second, has to lie between the two numbers.
type Claim = (&'static str, &'static str, &'static str, [&'static str; 2], [f64; 2]);

const FAR: f64 = f64::INFINITY;

#[rustfmt::skip]
const CLAIMS: &[Claim] = &[
    ("It wins with one thread", "mutex, time", "1 thread", ["std", "Lockset"], [1.1, FAR]),
    ("up to twice as fast if threads hold the lock for 50 ns", "mutex, time", "50 ns", ["std", "Lockset"], [1.4, 2.1]),
    ("or for 20 µs", "mutex, time", "20 µs", ["std", "Lockset"], [1.4, 2.1]),
    ("the two are equal if they hold it for 1 µs", "mutex, time", "1 µs |", ["Lockset", "std"], [0.95, 1.05]),
    ("They are equal with one thread", "mutex, time", "1 thread", ["Lockset", "parking_lot 0.13"], [0.95, 1.05]),
    ("`Mutex` wins the next five rows", "mutex, time", "ns |", ["parking_lot 0.13", "Lockset"], [1.05, 1.5]),
    ("`Mutex` wins the next five rows", "mutex, time", "µs |", ["parking_lot 0.13", "Lockset"], [1.05, 1.5]),
    ("It loses to both if threads book payments", "mutex, time", "payments", ["Lockset", "std"], [1.05, FAR]),
    ("It loses to both if threads book payments", "mutex, time", "payments", ["Lockset", "parking_lot 0.13"], [1.05, FAR]),
    ("it takes up to a third longer", "mutex, time", "busy", ["Lockset", "std"], [1.05, 1.35]),
    ("it takes up to a third longer", "mutex, time", "busy", ["Lockset", "parking_lot 0.13"], [1.05, 1.35]),
    ("`Mutex` has by far the shortest waits", "mutex, longest wait", "at once", ["parking_lot 0.12", "Lockset"], [3.0, FAR]),
    ("`Mutex` has by far the shortest waits", "mutex, longest wait", "at once", ["parking_lot 0.13", "Lockset"], [3.0, FAR]),
    ("`Mutex` has by far the shortest waits", "mutex, longest wait", "at once", ["std", "Lockset"], [3.0, FAR]),
    ("up to seventeen times as long", "mutex, longest wait", "s |", ["Lockset", "parking_lot 0.13"], [1.5, 17.6]),
    ("over a hundred times as long as parking_lot's", "fair mutex", "50 ns", ["Lockset's `FairMutex`", "parking_lot's `FairMutex`"], [100.0, FAR]),
    ("`RwLock` is faster than std's", "rwlock", "", ["std", "Lockset"], [1.05, FAR]),
    ("With several threads, it is faster than parking_lot's", "rwlock", "8 threads", ["parking_lot 0.13", "Lockset"], [1.05, FAR]),
    ("`ShardedLock` is a little faster", "rwlock", "only reads", ["Lockset", "crossbeam"], [1.05, 1.3]),
    ("the fastest if threads hold a resource very briefly", "condvar", "50 ns", ["std", "Lockset"], [1.1, FAR]),
    ("the slowest if they hold it for 1 µs", "condvar", "1 µs", ["Lockset", "parking_lot 0.13"], [1.05, FAR]),
    ("With 20 µs, all three are equal", "condvar", "20 µs", ["Lockset", "std"], [0.95, 1.05]),
    ("`Semaphore` is over twice as fast", "semaphore, tasks", "1 task", ["tokio", "Lockset"], [2.0, 3.0]),
    ("Otherwise the two are about equal", "semaphore, tasks", "100 tasks", ["tokio", "Lockset"], [0.85, 1.2]),
    ("tokio's is slow, too", "semaphore, threads", "", ["tokio", "Lockset"], [0.75, 1.25]),
    ("over a hundred times as long as async-lock's", "semaphore, threads", "50 ns", ["Lockset", "async-lock"], [100.0, FAR]),
    ("the fastest of the four", "semaphore, threads", "", ["async-lock", "Lockset, unfair"], [1.05, FAR]),
    ("serving in order keeps the waits short", "semaphore, longest wait", "", ["Lockset, unfair", "Lockset"], [3.0, FAR]),
    ("`AsyncMutex` is over twice as fast", "async mutex", "no waiting", ["tokio", "Lockset"], [2.0, 3.0]),
    ("Otherwise the two are about equal", "async mutex", "100 tasks", ["tokio", "Lockset"], [0.85, 1.2]),
    ("takes over twice as long as std's", "file, time", "1 thread", ["Lockset", "std"], [2.0, 3.0]),
    ("`FileLock` is mostly slower than", "file, time", "processes", ["Lockset", "std"], [1.05, FAR]),
    ("little if each holder keeps the lock for 20 µs", "file, time", "20 µs", ["Lockset", "std"], [1.0, 1.15]),
    ("get their turns far sooner", "file, longest wait", "8 threads", ["std", "Lockset"], [3.0, FAR]),
    ("has somewhat longer waits", "file, longest wait", "processes", ["Lockset", "std"], [1.0, 2.0]),
    ("about nine times sooner", "file, hand-over", "timeout", ["std, tried every 1 ms", "Lockset"], [8.0, 10.0]),
    ("the lease takes a tenth longer", "redis, time", "1 thread", ["Lockset", "rslock"], [1.05, 1.15]),
    ("it takes about twice as long", "local redis", "", ["Lockset", "rslock"], [1.7, 2.3]),
    ("that loop is faster than one that awaits rslock's unlock", "dropped lease", "", ["rslock, awaited", "Lockset, dropped"], [1.1, FAR]),
    ("rslock is faster still", "dropped lease", "", ["Lockset, dropped", "rslock, spawned"], [1.05, FAR]),
    ("Lockset is the fastest", "redis, time", "8 threads", ["python-redis-lock", "Lockset"], [1.1, FAR]),
    ("reaches a waiter far sooner", "redis, hand-over", "", ["rslock", "Lockset"], [10.0, FAR]),
    ("rslock waits for those servers", "quorum", "hang", ["rslock", "Lockset"], [100.0, FAR]),
    ("takes a sixth longer than rslock", "quorum", "no waiting", ["Lockset", "rslock"], [1.12, 1.21]),
    ("about as much as the usual lock", "other servers, time", "etcd", ["Lockset", "The usual lock"], [0.9, 1.1]),
    ("about as much as the usual lock", "other servers, time", "ZooKeeper", ["Lockset", "The usual lock"], [0.9, 1.1]),
    ("a little on PostgreSQL", "other servers, time", "PostgreSQL", ["Lockset", "The usual lock"], [1.05, 1.25]),
    ("by more than half on MariaDB", "other servers, time", "MariaDB", ["Lockset", "The usual lock"], [1.5, 2.0]),
    ("costs about nine times as much", "other servers, time", "SQLite", ["Lockset", "The usual lock"], [8.0, 10.0]),
];

fn page() -> String {
    fs::read_to_string(Path::new(FIGURES).with_file_name("../src/results.md")).unwrap()
}

fn cells(line: &str) -> Vec<&str> {
    line.trim_matches('|').split('|').map(str::trim).collect()
}

/// If a new run fails this test, rewrite the words on the page, and then the claim.
#[test]
fn the_stored_figures_bear_out_each_verdict() {
    let blocks = results(&Report::load(Path::new(FIGURES)).unwrap());
    let words = page().split_whitespace().collect::<Vec<_>>().join(" ");
    for &(phrase, block, label, columns, [least, most]) in CLAIMS {
        assert!(words.contains(phrase), "the page no longer says {phrase:?}");
        let (_, table) = blocks.iter().find(|(name, _)| *name == block).expect(block);
        let headings = cells(table.lines().next().unwrap());
        let rows = table.lines().skip(2).map(cells);
        // In a label, `|` stands for its end.
        let rows: Vec<_> = rows.filter(|row| format!("{} |", row[0]).contains(label)).collect();
        assert!(!rows.is_empty(), "{block} has no row with {label:?}");
        for row in rows {
            let [one, other] = columns.map(|column| {
                let cell = row[headings.iter().position(|it| *it == column).expect(column)];
                cell.replace(|c: char| !c.is_ascii_digit() && c != '.', "").parse::<f64>().unwrap()
            });
            assert!((least..=most).contains(&(one / other)), "{phrase:?} is wrong for {row:?}");
        }
    }
}

#[test]
fn each_table_names_its_unit_and_direction_and_has_a_best_figure_in_each_row() {
    let page = page();
    let tables: Vec<_> = page.split("-->\n").filter(|text| text.starts_with('|')).collect();
    assert!(tables.len() > 10);
    for table in tables {
        let mut lines = table.lines().take_while(|line| line.starts_with('|'));
        let heading = cells(lines.next().unwrap())[0];
        let has_unit = |unit| heading.ends_with(&format!(", in {unit}. Lower is better."));
        assert!(["ns", "µs", "ms"].into_iter().any(has_unit), "{heading}");
        for row in lines.skip(1) {
            assert!(row.contains("**"), "{row}");
            assert!(!row.contains('('), "brackets are for the intervals of the other page: {row}");
        }
    }
}
