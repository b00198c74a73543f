//! Checks the words of README and of the results against the stored run, and the form of the tables.

use std::fs;
use std::path::Path;

use lockset_compare::internal::{Report, results};

use crate::page::FIGURES;

/// Each claim has a phrase of a page, a table, a part of a row's label, and two columns. The
/// figure in the first column, divided by that in the second, has to lie between the two numbers.
type Claim = (&'static str, &'static str, &'static str, [&'static str; 2], [f64; 2]);

const FAR: f64 = f64::INFINITY;

#[rustfmt::skip]
const CLAIMS: &[Claim] = &[
    ("about as fast as parking_lot's, and up to 1.5", "mutex, time", "50 ns", ["parking_lot 0.13", "Lockset"], [0.95, 1.25]),
    ("up to 1.5 times as fast as std's", "mutex, time", "50 ns", ["std", "Lockset"], [1.35, 1.55]),
    ("close to it, in all but the last two rows", "mutex, time", "µs |", ["std", "Lockset"], [0.95, 1.55]),
    ("close to it, in all but the last two rows", "mutex, time", "µs |", ["parking_lot 0.13", "Lockset"], [0.95, 1.55]),
    ("close to it, in all but the last two rows", "mutex, time", "1 thread", ["parking_lot 0.13", "Lockset"], [0.95, 1.25]),
    ("up to a quarter longer than both", "mutex, time", "payments", ["Lockset", "std"], [1.05, 1.3]),
    ("up to a quarter longer than both", "mutex, time", "payments", ["Lockset", "parking_lot 0.13"], [1.05, 1.3]),
    ("up to a quarter longer than both", "mutex, time", "busy", ["Lockset", "std"], [1.05, 1.3]),
    ("up to a quarter longer than both", "mutex, time", "busy", ["Lockset", "parking_lot 0.13"], [1.05, 1.3]),
    ("under a tenth of that with std or", "mutex, longest wait", "at once", ["std", "Lockset"], [10.0, FAR]),
    ("under a tenth of that with std or", "mutex, longest wait", "at once", ["parking_lot 0.13", "Lockset"], [10.0, FAR]),
    ("up to about twenty times as long", "mutex, longest wait", "s |", ["Lockset", "parking_lot 0.13"], [1.5, 23.0]),
    ("and can be twenty times as long", "mutex, longest wait", "4 threads", ["Lockset", "parking_lot 0.13"], [18.0, 23.0]),
    ("about 70 times as long as parking_lot's", "fair mutex", "50 ns", ["Lockset's `FairMutex`", "parking_lot's `FairMutex`"], [65.0, 75.0]),
    ("`RwLock` is within a tenth", "rwlock", "", ["Lockset", "std"], [0.9, 1.1]),
    ("`RwLock` is within a tenth", "rwlock", "", ["Lockset", "parking_lot 0.13"], [0.9, 1.1]),
    ("`ShardedLock` is faster", "rwlock", "only reads", ["Lockset", "crossbeam"], [1.1, FAR]),
    ("std is clearly faster", "condvar", "50 ns", ["Lockset", "std"], [1.2, 1.85]),
    ("up to about 1.8 times as long as std's", "condvar", "1 µs", ["Lockset", "std"], [1.7, 1.85]),
    ("about 2.5 times as fast as tokio's", "semaphore, tasks", "1 task", ["tokio", "Lockset"], [2.3, 2.7]),
    ("about 2.5 times as fast as tokio's", "async mutex", "no waiting", ["tokio", "Lockset"], [2.3, 2.7]),
    ("and about as fast otherwise", "semaphore, tasks", "100 tasks", ["tokio", "Lockset"], [0.9, 1.1]),
    ("and about as fast otherwise", "async mutex", "100 tasks", ["tokio", "Lockset"], [0.9, 1.1]),
    ("can be twice as fast", "semaphore, tasks", "50 permits", ["Lockset", "async-lock"], [1.75, 2.2]),
    ("far faster than tokio's", "semaphore, threads", "50 ns", ["tokio", "Lockset"], [10.0, FAR]),
    ("keeps up with async-lock", "semaphore, threads", "", ["Lockset", "async-lock"], [0.5, 1.15]),
    ("but has longer waits", "semaphore, longest wait", "8 threads", ["Lockset", "tokio"], [1.5, FAR]),
    ("The stricter the order, the shorter", "semaphore, longest wait", "", ["Lockset, unfair", "Lockset"], [2.0, FAR]),
    ("three times as long as std's", "file, time", "1 thread", ["Lockset", "std"], [2.7, 3.3]),
    ("little if each holder keeps it for 20 µs", "file, time", "20 µs", ["Lockset", "std"], [1.0, 1.15]),
    ("get their turns far sooner", "file, longest wait", "8 threads", ["std", "Lockset"], [3.0, FAR]),
    ("Processes wait longer", "file, longest wait", "processes", ["Lockset", "std"], [1.1, FAR]),
    ("ten times sooner", "file, hand-over", "timeout", ["std, tried every 1 ms", "Lockset"], [9.0, 11.0]),
    ("an eighth longer", "redis, time", "1 thread", ["Lockset", "rslock"], [1.1, 1.15]),
    ("three times as long on a local server", "local redis", "1 thread", ["Lockset", "rslock"], [2.7, 3.3]),
    ("three times as long as rslock's on a local", "local redis", "1 thread", ["Lockset", "rslock"], [2.7, 3.3]),
    ("Lockset is the fastest", "redis, time", "8 threads", ["python-redis-lock", "Lockset"], [1.1, FAR]),
    ("Lockset is the fastest", "redis, time", "8 threads", ["rslock", "Lockset"], [1.1, FAR]),
    ("about twenty times sooner", "redis, hand-over", "", ["rslock", "Lockset"], [17.0, 24.0]),
    ("faster than awaiting rslock's unlock", "dropped lease", "", ["rslock, awaited", "Lockset, dropped"], [1.1, FAR]),
    ("slower than spawning that unlock", "dropped lease", "", ["Lockset, dropped", "rslock, spawned"], [1.05, FAR]),
    ("rslock waits for those servers", "quorum", "hang", ["rslock", "Lockset"], [100.0, FAR]),
    ("takes a fifth longer than rslock", "quorum", "no waiting", ["Lockset", "rslock"], [1.17, 1.23]),
    ("about as much as the usual lock", "other servers, time", "etcd", ["Lockset", "The usual lock"], [0.9, 1.15]),
    ("about as much as the usual lock", "other servers, time", "ZooKeeper", ["Lockset", "The usual lock"], [0.9, 1.15]),
    ("own locks are faster than Lockset's", "other servers, time", "PostgreSQL", ["Lockset", "The usual lock"], [1.1, FAR]),
    ("own locks are faster than Lockset's", "other servers, time", "MariaDB", ["Lockset", "The usual lock"], [1.1, FAR]),
    ("own locks are faster than Lockset's", "other servers, time", "SQLite", ["Lockset", "The usual lock"], [1.1, FAR]),
];

fn page(name: &str) -> String {
    fs::read_to_string(Path::new(FIGURES).with_file_name("../src").join(name)).unwrap()
}

fn words() -> String {
    let pages = ["../../README.md", "results.md", "results-in-detail.md"].map(page).concat();
    pages.split_whitespace().collect::<Vec<_>>().join(" ")
}

fn cells(line: &str) -> Vec<&str> {
    line.trim_matches('|').split('|').map(str::trim).collect()
}

/// If a new run fails this test, rewrite the words on the page, and then the claim.
#[test]
fn the_stored_figures_bear_out_each_verdict() {
    let blocks = results(&Report::load(Path::new(FIGURES)).unwrap());
    let words = words();
    for &(phrase, block, label, columns, [least, most]) in CLAIMS {
        assert!(words.contains(phrase), "no page says {phrase:?}");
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

/// The lookups are not a part of the stored run, so this test reads the page's own table.
#[test]
fn the_table_of_lookups_bears_out_the_words_of_the_readme() {
    let details = page("results-in-detail.md");
    for (phrase, label, range) in [
        ("reads about three times as fast", "| 2 threads, no writes |", 2.7..3.3),
        ("a quarter longer than parking_lot's", "| 2 threads, 50 % writes |", 0.77..0.83),
    ] {
        assert!(words().contains(phrase), "no page says {phrase:?}");
        let row = details.lines().find_map(|line| line.strip_prefix(label)).expect(label);
        let speed: f64 = row.split_whitespace().next().unwrap().parse().unwrap();
        assert!(range.contains(&speed), "{phrase:?} is wrong for {row:?}");
    }
}

#[test]
fn each_table_names_its_unit_and_direction_and_has_a_best_figure_in_each_row() {
    let page = page("results.md");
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
