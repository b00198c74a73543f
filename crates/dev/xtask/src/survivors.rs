//! Finds changes to a lock that no test notices.
//!
//! The patches of [`mutants`](crate::mutants) are bugs that an author thought of. Here, the tool
//! `cargo mutants` makes the changes: it replaces functions by constants, changes operators, and
//! removes match arms. A change that survives all tests is either harmless, or a bug that the tests
//! miss. Reviewers list the harmless changes, with the reason, in
//! `crates/*/mutants/accepted-survivors.txt`.
//!
//! There are some two thousand changes, so the tool only lists them. This module plants each in a
//! copy of the tree, runs the likeliest test first, and stops at the first failure.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fs;
use std::process::Command;
use std::sync::Mutex;
use std::time::Duration;

use serde_json::Value;

use crate::Result;
use crate::copy::Copy;
use crate::models::{self, Code, QUIET};
use crate::orderings::{algorithms_of, may_use};
use crate::process::{Ending, cargo, output_of, run_bounded};
use crate::programs::{self, Program, Selection, processors, side_by_side};
use crate::report::Tally;
use crate::reviews::Reviews;
use crate::tools::ensure_tool;

/// The crates whose code is mutated.
pub(crate) const PACKAGES: &[&str] = &["lockset-mutex", "lockset-semaphore"];

/// Mutates the source files whose path contains `only`. A mutant counts as passed if a test notices
/// it, or if a reviewer has accepted it.
pub(crate) fn run(only: &str) -> Result<Tally> {
    ensure_tool("cargo-mutants")?;
    let copies = (0..processors()).map(Copy::new).collect::<Result<Vec<_>>>()?;
    let reviews = Reviews::read("survivors", PACKAGES, only)?;
    let mut tally = Tally::default();
    let mut survivors = Vec::new();
    for package in PACKAGES {
        let mut files = algorithms_of(package)?;
        files.retain(|file| file.contains(only));
        for file in &files {
            let hunt = Hunt { package, file, failures: Mutex::default() };
            // Otherwise a broken build or test would seem to notice every mutant.
            if hunt.judge(&copies[0], FIRST_ROUNDS)? != Fate::Survived {
                return Err(format!("the tests of {file} fail without any mutant").into());
            }
            let mutants = list(&copies[0], package, file)?;
            let fates = side_by_side(copies.iter().collect(), &mutants, |copy, mutant| {
                let fate = hunt.plant(copy, mutant, &reviews).map_err(|error| error.to_string())?;
                println!("{file}:{}: {} ... {fate:?}", mutant.place, mutant.what);
                Ok::<_, String>((mutant.what.clone(), fate))
            });
            for fate in fates {
                match fate? {
                    (_, Fate::DoesNotCompile) => {}
                    (_, Fate::NoticedBy(_)) => tally += Tally::PASSED,
                    (what, Fate::Survived) => survivors.push((file.clone(), what)),
                }
            }
        }
    }
    tally += reviews.judge(&survivors);
    Ok(tally)
}

/// One change to a file.
struct Mutant {
    /// The line and the column.
    place: String,
    /// The change in the words of cargo-mutants.
    what: String,
    /// The whole file with this change.
    text: String,
}

fn list(copy: &Copy, package: &str, file: &str) -> Result<Vec<Mutant>> {
    let mut list = Command::new("cargo-mutants");
    list.args(["mutants", "--list", "--json", "--package", package, "--file", file]);
    let entries: Vec<Value> = serde_json::from_str(&output_of(list.current_dir(&copy.tree))?)?;
    let healthy = fs::read_to_string(copy.tree.join(file))?;
    let mutants = entries.iter().map(|entry| parse(entry, &healthy)).collect::<Option<_>>();
    Ok(mutants.ok_or("cargo-mutants lists its changes in an unknown form")?)
}

fn parse(entry: &Value, healthy: &str) -> Option<Mutant> {
    // Lines and columns count from 1, and columns count characters.
    let offset = |position: &Value| {
        let index = |name: &str| usize::try_from(position[name].as_u64()?).ok()?.checked_sub(1);
        let line: usize = healthy.split_inclusive('\n').take(index("line")?).map(str::len).sum();
        Some(line + healthy[line..].char_indices().nth(index("column")?)?.0)
    };
    let span = offset(&entry["span"]["start"])?..offset(&entry["span"]["end"])?;
    let mut text = healthy.to_owned();
    text.replace_range(span, entry["replacement"].as_str()?);
    let (_file, name) = entry["name"].as_str()?.split_once(':')?;
    let (place, what) = name.split_once(": ")?;
    Some(Mutant { place: place.into(), what: what.into(), text })
}

#[derive(Debug, PartialEq, Eq)]
enum Fate {
    DoesNotCompile,
    NoticedBy(String),
    Survived,
}

/// A set of tests. It runs on the mutants that have survived the earlier rounds.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Round {
    /// The first interleavings of each loom model.
    LoomSample,
    /// Tests on real threads, in the target that this option of Cargo selects.
    Threads(&'static str),
    Checker(&'static str, Selection),
}

/// These rounds are fast, and notice nearly all mutants.
const FIRST_ROUNDS: &[Round] =
    &[Round::LoomSample, Round::Threads("--lib"), Round::Threads("--test=all")];
/// Accepted mutants are known to survive, and skip these rounds.
const LAST_ROUNDS: &[Round] = &[
    Round::Checker("loom", Selection::Quick),
    Round::Checker("shuttle", Selection::All),
    Round::Checker("loom", Selection::Slow),
];

/// The time limit for a test of the first rounds. The slowest takes a few seconds.
const LIMIT: Duration = Duration::from_secs(20);

impl Round {
    fn build(self, copy: &Copy, package: &str) -> Result<Vec<Program>> {
        match self {
            Self::LoomSample => models::build(&[package], "loom", Code::Copy(copy)),
            Self::Checker(target, _) => models::build(&[package], target, Code::Copy(copy)),
            Self::Threads(target) => {
                let mut build = cargo(&["test", "--all-features", "--package", package, target]);
                build.current_dir(&copy.tree).env("CARGO_TARGET_DIR", &copy.target_dir);
                programs::build(build.env("RUSTFLAGS", QUIET).env("CARGO_INCREMENTAL", "1"))
            }
        }
    }

    const fn selection(self) -> Selection {
        match self {
            Self::LoomSample => Selection::All,
            Self::Threads(_) => Selection::Quick,
            Self::Checker(_, selection) => selection,
        }
    }

    fn run(self, program: &Program, test: &str) -> Result<Ending> {
        let mut run = program.command();
        run.args(["--exact", test, "--include-ignored"]).env("RUST_BACKTRACE", "0");
        if self == Self::LoomSample {
            run.env("LOOM_MAX_PERMUTATIONS", "200").env("LOOM_CHECKPOINT_INTERVAL", "200");
        }
        let limit = if matches!(self, Self::Checker(..)) { models::LIMIT } else { LIMIT };
        run_bounded(&mut run, limit, &program.executable.with_extension("log"))
    }
}

/// The search for the survivors in one file.
struct Hunt<'a> {
    package: &'a str,
    file: &'a str,
    /// How many mutants each test has noticed.
    failures: Mutex<BTreeMap<String, usize>>,
}

impl Hunt<'_> {
    fn plant(&self, copy: &Copy, mutant: &Mutant, reviews: &Reviews) -> Result<Fate> {
        let path = copy.tree.join(self.file);
        let healthy = fs::read_to_string(&path)?;
        fs::write(&path, &mutant.text)?;
        let is_accepted = reviews.reason(self.file, &mutant.what).is_some();
        let last_rounds = if is_accepted { &[] } else { LAST_ROUNDS };
        let fate = self.judge(copy, &[FIRST_ROUNDS, last_rounds].concat());
        fs::write(&path, healthy)?;
        fate
    }

    /// Tests the copy as it is.
    fn judge(&self, copy: &Copy, rounds: &[Round]) -> Result<Fate> {
        let failures = || self.failures.lock().expect("no thread panics while it holds the lock");
        for round in rounds {
            let programs = match round.build(copy, self.package) {
                Err(_) if FIRST_ROUNDS.contains(round) => return Ok(Fate::DoesNotCompile),
                built => built?,
            };
            let mut tests = programs[0].tests(round.selection())?;
            tests.retain(|test| may_use(test, self.file));
            tests.sort_by_cached_key(|test| Reverse(failures().get(test).copied()));
            for test in tests {
                match round.run(&programs[0], &test)? {
                    Ending::Success => {}
                    // On real threads, a lost wake-up shows only as a hang. A checker reports it
                    // instead, so a model that runs out of time has noticed nothing.
                    Ending::TimedOut if !matches!(round, Round::Threads(_)) => break,
                    Ending::TimedOut | Ending::Failure => {
                        *failures().entry(test.clone()).or_default() += 1;
                        return Ok(Fate::NoticedBy(test));
                    }
                }
            }
        }
        Ok(Fate::Survived)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    #[test]
    fn a_mutant_replaces_exactly_its_span() {
        let entry = json!({
            "name": "src/a.rs:2:5: replace && with || in B::c",
            "replacement": "||",
            "span": { "start": { "line": 2, "column": 5 }, "end": { "line": 2, "column": 7 } },
        });
        let mutant = super::parse(&entry, "// µs\n'µ' && b\n").unwrap();
        assert_eq!(mutant.text, "// µs\n'µ' || b\n");
        assert_eq!(mutant.place, "2:5");
        assert_eq!(mutant.what, "replace && with || in B::c");
    }
}
