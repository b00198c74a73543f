//! Locks under load: many leases, many tasks, hot locks, and small threaded programs.
//!
//! `load [WORD]` runs each scenario whose name contains the word, three times. Each run is a process
//! of its own, `load once NAME`, which prints its figures. The result is a table with a column for
//! each run.

#[cfg(feature = "burst")]
mod burst;
#[cfg(any(feature = "redis", feature = "sqlite"))]
mod held;
#[cfg(any(feature = "redis", feature = "sqlite"))]
mod hot;
mod measure;
#[cfg(feature = "mutex")]
mod programs;
#[cfg(feature = "sqlite")]
mod sqlite;
#[cfg(feature = "redis")]
mod tasks;

use std::env;
use std::fmt::Write as _;
use std::process::{Command, ExitCode, Stdio};

use measure::{Figure, Result};
#[cfg(feature = "mutex")]
use programs::Subject;

/// Measures once. The arguments are for scenarios that start further processes of their own.
type Scenario = fn(&[String]) -> Result<Vec<Figure>>;

const SCENARIOS: &[(&str, Scenario)] = &[
    // Held leases.
    #[cfg(feature = "redis")]
    ("held leases, Redis", held::in_redis),
    #[cfg(feature = "sqlite")]
    ("held leases, SQLite", held::in_sqlite),
    #[cfg(feature = "burst")]
    ("burst", burst::run),
    // Tasks and pairs in Redis.
    #[cfg(feature = "redis")]
    ("64 tasks, Redis", tasks::near),
    #[cfg(feature = "redis")]
    ("across a network, Redis", tasks::far),
    #[cfg(feature = "redis")]
    ("64 tasks, quorum", tasks::quorum),
    #[cfg(feature = "redis")]
    ("a pair, Redis", tasks::pairs),
    // The locks of threads.
    #[cfg(feature = "mutex")]
    (Subject::Mutex.scenario(), |arguments| Subject::Mutex.run(arguments)),
    #[cfg(feature = "mutex")]
    (Subject::RwLock.scenario(), |arguments| Subject::RwLock.run(arguments)),
    #[cfg(feature = "mutex")]
    (Subject::Condvar.scenario(), |arguments| Subject::Condvar.run(arguments)),
    // One lock, many threads.
    #[cfg(feature = "redis")]
    ("hot lock, Redis", hot::in_redis),
    #[cfg(feature = "sqlite")]
    ("hot lock, SQLite", hot::in_sqlite),
    // SQLite.
    #[cfg(feature = "sqlite")]
    ("a pair, SQLite", sqlite::pair),
    #[cfg(feature = "sqlite")]
    (sqlite::HAND_OVER, sqlite::hand_over),
];

const RUNS: usize = 3;

/// Runs agree if their figures differ by at most this factor.
const NOISE: f64 = 1.2;

fn main() -> ExitCode {
    let words: Vec<String> = env::args().skip(1).collect();
    let done = match &words[..] {
        [] => compare(""),
        [word] => compare(word),
        [once, name, arguments @ ..] if once == "once" => run_here(name, arguments),
        _ => Err("usage: load [WORD], or load once SCENARIO".into()),
    };
    if let Err(error) = done {
        eprintln!("load: {error}");
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}

fn compare(word: &str) -> Result<()> {
    let names = || SCENARIOS.iter().map(|(name, _)| *name);
    let chosen: Vec<&str> = names().filter(|name| name.contains(word)).collect();
    if chosen.is_empty() {
        let all = names().collect::<Vec<_>>().join(", ");
        return Err(format!("no scenario has {word:?} in its name; there are: {all}").into());
    }
    let mut runs = Vec::new();
    for run in 1..=RUNS {
        let mut figures = Vec::new();
        for name in &chosen {
            eprintln!("run {run} of {RUNS}: {name}");
            figures.extend(run_apart(name, &[])?);
        }
        runs.push(figures);
    }
    print!("{}", table(&runs));
    Ok(())
}

fn run_here(name: &str, arguments: &[String]) -> Result<()> {
    let found = SCENARIOS.iter().find(|(known, _)| *known == name);
    let (_, scenario) = found.ok_or_else(|| format!("there is no scenario {name:?}"))?;
    for Figure { what, value } in scenario(arguments)? {
        println!("{value:.4}\t{what}");
    }
    Ok(())
}

fn run_apart(name: &str, arguments: &[&str]) -> Result<Vec<Figure>> {
    let mut command = Command::new(env::current_exe()?);
    let output = command.args(["once", name]).args(arguments).stderr(Stdio::inherit()).output()?;
    if !output.status.success() {
        return Err(format!("the scenario {name} has failed: {}", output.status).into());
    }
    let parse = |line: &str| {
        let (value, what) =
            line.split_once('\t').ok_or_else(|| format!("{line:?} is no figure"))?;
        Ok(Figure::new(what, value.parse()?))
    };
    String::from_utf8(output.stdout)?.lines().map(parse).collect()
}

/// Returns a row for each figure. All runs have the same figures in the same order.
fn table(runs: &[Vec<Figure>]) -> String {
    let mut text = String::from("| figure | three runs | agree |\n|---|---|---|\n");
    for (row, Figure { what, .. }) in runs[0].iter().enumerate() {
        let values: Vec<f64> = runs.iter().map(|run| run[row].value).collect();
        let least = values.iter().copied().fold(f64::INFINITY, f64::min);
        let agree = if values.iter().all(|value| *value <= least * NOISE) { "yes" } else { "no" };
        let shown: Vec<String> = values.into_iter().map(digits).collect();
        // Writing to a string cannot fail.
        let _ = writeln!(text, "| {what} | {} | {agree} |", shown.join("; "));
    }
    text
}

fn digits(value: f64) -> String {
    let decimals = match value {
        0.0 | 100.0.. => 0,
        10.0.. => 1,
        _ => 2,
    };
    format!("{value:.decimals$}")
}
