//! Checks `cargo bench` as users run it: at the root, and with criterion's options. The samples are
//! far too short for figures.

use std::collections::BTreeSet;
use std::fs;

use crate::Result;
use crate::process::{cargo, output_of, target_dir};
use crate::report::Tally;

const BRIEF: &[&str] = &["--sample-size=10", "--warm-up-time=0.001", "--measurement-time=0.01"];

/// A benchmark of each target, and of each kind of server.
const EXPECTED: &[&str] = &[
    "mutex/uncontended/Lockset Mutex",
    "mutex-ladder/8 threads/Stage 12 asymmetric",
    "rwlock/2 threads, 1 write in 10/parking_lot",
    "rwlock/2 threads, only readers/crossbeam ShardedLock",
    "rwlock/2 threads, only readers/Lockset ReadMostlyLock",
    "own-lock/2 threads/MyLock",
    "condvar/8 threads/parking_lot",
    "async-mutex/100 tasks on 4 threads/tokio",
    "plain/std",
    "semaphore/uncontended, awaited/tokio",
    "semaphore/2 threads/crossbeam channel",
    "file/8 threads/Lockset FileLock",
    "remote-sqlite/2 threads/Lockset sqlite",
    "remote-redis/8 threads/redis-rs",
    "remote-quorum/8 threads/Lockset quorum",
    "all-kinds/uncontended/Lockset 4 RemoteLock in SQLite",
    "all-kinds/8 threads/Lockset 0 teaching Mutex, three_state",
    "all-kinds/8 threads/Lockset 5 RemoteLock in Redis",
    "own-lock/2 threads/Lockset Mutex",
];

/// The benchmark that is compared with its baseline.
const COMPARED: &str = "file/8 threads/Lockset FileLock";

pub(crate) fn prove() -> Result<Tally> {
    let home = target_dir()?.join("criterion-proof");
    if home.exists() {
        fs::remove_dir_all(&home)?;
    }
    let bench = |options: &[&str]| {
        let mut bench = cargo(&["bench", "--quiet", "--"]);
        bench.env("CRITERION_HOME", &home).env_remove("LOCKSET_BENCH_REDIS");
        output_of(bench.args(options).args(BRIEF))
    };
    let mut tally = Tally::default();
    let mut expect = |what: &str, found: Option<()>| {
        if found.is_none() {
            println!("cargo bench: NOT TRUE: {what}");
        }
        tally += found.map_or(Tally::FAILED, |()| Tally::PASSED);
    };

    let list = bench(&["--list"])?;
    let names: Vec<_> = list.lines().filter_map(|line| line.strip_suffix(": benchmark")).collect();
    for name in EXPECTED {
        expect(&format!("it has {name:?}"), names.contains(name).then_some(()));
    }

    let output = bench(&["--save-baseline=proof"])?;
    let index = home.join("report/index.html");
    let last = output.lines().last().unwrap_or_default();
    expect("its last line names the report", last.find(&*index.to_string_lossy()).map(drop));
    let page = fs::read_to_string(&index)?;
    let benchmarks: Vec<_> = names.iter().filter_map(|name| name.rsplit_once('/')).collect();
    for group in benchmarks.iter().map(|(group, _)| *group).collect::<BTreeSet<_>>() {
        let plot = format!("{}/report/violin.svg", group.replace('/', "_"));
        expect(&format!("the report shows {plot}"), page.find(&plot).map(drop));
        let svg = fs::read_to_string(home.join(&plot)).unwrap_or_default();
        let svg = svg.replace("&lt;", "<").replace("&gt;", ">");
        for (_, lock) in benchmarks.iter().filter(|(other, _)| *other == group) {
            let label = svg.lines().find(|line| line.starts_with(&format!("{lock}: ")));
            let label = label.filter(|label| label.ends_with('s'));
            expect(&format!("{plot} has a label with a time for {lock:?}"), label.map(drop));
        }
    }

    let figures = rows(&output)
        .flat_map(str::split_whitespace)
        .filter(|word| ["ns", "µs", "ms"].contains(word))
        .count();
    expect("its tables have a time for each benchmark", (figures == names.len()).then_some(()));

    let output = bench(&["--exact", COMPARED, "--baseline=proof"])?;
    let changes = output.matches("change:").count();
    expect("a filter and a baseline give one change", (changes == 1).then_some(()));
    let rows: Vec<_> = rows(&output).collect();
    let is_alone = matches!(rows[..], [row] if row.starts_with("Lockset FileLock  "));
    expect("a filter leaves one row in the tables", is_alone.then_some(()));
    Ok(tally)
}

/// Returns the rows of the tables in an output. Each says whether its lock serves in order.
fn rows(output: &str) -> impl Iterator<Item = &str> {
    let words = ["  yes  ", "  no  ", "  not stated  "];
    output.lines().filter(move |line| words.iter().any(|word| line.contains(word)))
}
