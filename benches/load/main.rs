//! Locks under load: many leases, many tasks, hot locks, and small threaded programs.
//!
//! `load DIR [WORD]` runs each scenario whose name contains the word, prints the tables, and writes
//! them and the raw figures into the directory. Each scenario is a process of its own,
//! `load once NAME`. The statistics and the tables are those of `lockset-compare`.

mod burst;
mod held;
mod hot;
mod measure;
mod programs;
mod tasks;

use std::path::Path;
use std::process::{Command, ExitCode, Stdio};
use std::{env, fs};

use lockset_compare::internal::{Machine, Result, Table, block};
use measure::{Figures, Value};
use programs::{Subject, lookups, stalls};

/// Measures once. The arguments are for scenarios that start further processes of their own.
type Scenario = fn(&[String]) -> Result<Vec<Figures>>;

const SCENARIOS: &[(&str, Scenario)] = &[
    ("held leases, Redis", held::in_redis),
    ("held leases, SQLite", held::in_sqlite),
    ("burst", burst::run),
    ("64 tasks, Redis", tasks::many),
    ("a pair, Redis", tasks::one),
    ("across a network, Redis", tasks::far),
    (Subject::Mutex.scenario(), |arguments| Subject::Mutex.run(arguments)),
    (Subject::RwLock.scenario(), |arguments| Subject::RwLock.run(arguments)),
    (Subject::ReadMostly.scenario(), |arguments| Subject::ReadMostly.run(arguments)),
    (Subject::Condvar.scenario(), |arguments| Subject::Condvar.run(arguments)),
    (Subject::Queue.scenario(), |arguments| Subject::Queue.run(arguments)),
    (Subject::StdSync.scenario(), |arguments| Subject::StdSync.run(arguments)),
    ("lookups, read-mostly", lookups::run),
    ("stalls", stalls::run),
    ("hot lock, Redis", hot::in_redis),
    ("hot lock, SQLite", hot::in_sqlite),
];

/// The tables that the book shows: the name of each block, and the table's heading.
const IN_THE_BOOK: [(&str, &str); 6] = [
    ("held leases", held::TABLE),
    ("tasks on redis", tasks::TABLE),
    ("shared lease, speed", hot::SPEED_TABLE),
    ("small programs, speed", programs::SPEED_TABLE),
    ("lookups", lookups::SPEED_TABLE),
    ("lookups, writer", lookups::WRITER_TABLE),
];

fn main() -> ExitCode {
    let words: Vec<String> = env::args().skip(1).collect();
    let done = match &words[..] {
        [once, name, arguments @ ..] if once == "once" => run_here(name, arguments),
        [out] => compare(out.as_ref(), ""),
        [out, word] => compare(out.as_ref(), word),
        _ => Err("usage: load DIR [WORD], or load once SCENARIO".into()),
    };
    if let Err(error) = done {
        eprintln!("load: {error}");
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}

fn compare(out: &Path, word: &str) -> Result<()> {
    let names = || SCENARIOS.iter().map(|(name, _)| *name);
    let chosen: Vec<&str> = names().filter(|name| name.contains(word)).collect();
    if chosen.is_empty() {
        let all = names().collect::<Vec<_>>().join("; ");
        return Err(format!("no scenario has {word:?} in its name; there are: {all}").into());
    }
    fs::create_dir_all(out)?;
    let mut all = Vec::new();
    for name in chosen {
        eprintln!("measuring {name}");
        all.extend(run_apart(name, &[])?);
    }
    all.sort_by(|one, other| one.table.cmp(&other.table));
    let mut blocks = block("load", &format!("The machine had {}.\n", Machine::this()));
    for rows in all.chunk_by(|one, other| one.table == other.table) {
        let table = table(rows);
        print!("\n{}", table.aligned());
        if let Some((name, _)) = IN_THE_BOOK.iter().find(|(_, heading)| *heading == rows[0].table) {
            blocks += &block(name, &table.markdown());
        }
    }
    fs::write(out.join("load.md"), blocks)?;
    Ok(fs::write(out.join("load.json"), serde_json::to_string(&all)?)?)
}

fn table(rows: &[Figures]) -> Table {
    let headings = [&rows[0].table].into_iter().chain(&rows[0].columns);
    let mut table = Table::new(&headings.map(String::as_str).collect::<Vec<_>>());
    for row in rows {
        table.push([row.name.clone()].into_iter().chain(row.values.iter().map(Value::to_string)));
    }
    table
}

fn run_here(name: &str, arguments: &[String]) -> Result<()> {
    let found = SCENARIOS.iter().find(|(known, _)| *known == name);
    let (_, scenario) = found.ok_or_else(|| format!("there is no scenario {name:?}"))?;
    println!("{}", serde_json::to_string(&scenario(arguments)?)?);
    Ok(())
}

fn run_apart(name: &str, arguments: &[&str]) -> Result<Vec<Figures>> {
    let mut command = Command::new(env::current_exe()?);
    let output = command.args(["once", name]).args(arguments).stderr(Stdio::inherit()).output()?;
    if !output.status.success() {
        return Err(format!("the scenario {name} has failed: {}", output.status).into());
    }
    Ok(serde_json::from_slice(&output.stdout)?)
}
