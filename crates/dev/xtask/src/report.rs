//! Counts passed and failed checks, and prints the summary of a run.

mod kinds;

use std::fmt;
use std::iter::Sum;
use std::ops::AddAssign;
use std::process::{Command, ExitCode};
use std::sync::{Mutex, OnceLock};
use std::time::{Duration, Instant};

pub(crate) use self::kinds::Kinds;
use crate::{Result, process, stalls};

/// The result of each stage of a run, and a summary for people and CI. Stages may run in parallel.
#[derive(Default)]
pub(crate) struct Report {
    stages: Mutex<Vec<Stage>>,
    note: OnceLock<&'static str>,
    shows_kinds: bool,
}

struct Stage {
    name: String,
    tally: Tally,
    took: Duration,
    /// The longest stall of the machine during the stage.
    stall: Duration,
}

impl Report {
    /// Returns a report whose summary also counts the tests by their kind of lock.
    pub(crate) fn by_kind() -> Self {
        Self { shows_kinds: true, ..Self::default() }
    }

    /// Runs a stage of checks. An error counts as one failure, so that the other stages still run.
    /// So does a stage that has checked nothing.
    pub(crate) fn stage(&self, name: &str, work: impl FnOnce() -> Result<Tally>) {
        self.record(name, || work()?.unless_empty());
    }

    /// Runs a stage that only prepares others, such as a build. Returns `None` if it has failed.
    pub(crate) fn prepare<T>(&self, name: &str, work: impl FnOnce() -> Result<T>) -> Option<T> {
        let mut prepared = None;
        self.record(name, || {
            prepared = Some(work()?);
            Ok(Tally::default())
        });
        prepared
    }

    /// Sets the text that the summary has before its last line.
    pub(crate) fn note(&self, text: &'static str) {
        self.note.get_or_init(|| text);
    }

    fn record(&self, name: &str, work: impl FnOnce() -> Result<Tally>) {
        let start = Instant::now();
        let (result, stall) = stalls::watch(work);
        let tally = result.unwrap_or_else(|error| {
            eprintln!("xtask: {name}: {error}");
            Tally::FAILED
        });
        let stage = Stage { name: name.to_owned(), tally, took: start.elapsed(), stall };
        self.stages.lock().expect("no stage panics while it holds the lock").push(stage);
    }

    /// Prints a line for each stage, and at the end the line that CI reads: `N passed, N failed`.
    pub(crate) fn finish(self) -> ExitCode {
        println!();
        let stages = self.stages.into_inner().expect("no stage panics while it holds the lock");
        for Stage { name, tally, took, stall } in &stages {
            let word = if tally.failed == 0 { "ok" } else { "FAILED" };
            let counts = if tally.is_empty() { String::new() } else { format!("{tally}; ") };
            println!("{name} ... {word} ({counts}{} s)", took.as_secs());
            if tally.failed > 0 {
                println!("    {}", stalls::describe(*stall));
            }
        }
        let total: Tally = stages.iter().map(|stage| stage.tally).sum();
        if self.shows_kinds {
            println!("\n{}", kinds::table(total));
        }
        if let Some(note) = self.note.get() {
            println!("\n{note}\n");
        }
        if total.not_run > 0 {
            println!(
                "Some tests need root or namespaces; `target/test-logs` names each as ignored."
            );
        }
        println!("{total}");
        if total.failed == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
    }
}

/// How many tests passed and failed, for tests of every kind.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Tally {
    pub(crate) passed: u32,
    pub(crate) failed: u32,
    /// The tests that the command would have run, if the system had root or namespaces for them.
    pub(crate) not_run: u32,
    /// Those of the tests that belong to one kind of lock.
    pub(crate) kinds: Kinds,
}

impl Tally {
    pub(crate) const PASSED: Self = Self::new(1, 0);
    pub(crate) const FAILED: Self = Self::new(0, 1);

    pub(crate) const fn new(passed: u32, failed: u32) -> Self {
        Self { passed, failed, not_run: 0, kinds: Kinds::NONE }
    }

    /// Assigns these tests to the kind of lock that `package` has.
    pub(crate) fn in_package(self, package: &str) -> Self {
        Self { kinds: Kinds::of(package, self), ..self }
    }

    /// Returns whether no test has run.
    pub(crate) fn is_empty(self) -> bool {
        self.passed + self.failed == 0
    }

    /// Runs a command that is one check.
    pub(crate) fn of_command(command: &mut Command) -> Result<Self> {
        process::run(command).map(|()| Self::PASSED)
    }

    /// Returns an error if nothing was checked, for example because a filter matches no test.
    pub(crate) fn unless_empty(self) -> Result<Self> {
        if self.is_empty() { Err("nothing was checked".into()) } else { Ok(self) }
    }

    /// Reads a line like `test result: ok. 3 passed; 0 failed; 0 ignored; ...`.
    pub(crate) fn from_line(line: &str) -> Option<Self> {
        let (_, counts) = line.strip_prefix("test result: ")?.split_once(". ")?;
        let count = |name: &str| {
            let part = counts.split(';').find(|part| part.ends_with(name))?;
            part.trim().strip_suffix(name)?.trim().parse().ok()
        };
        Some(Self::new(count("passed")?, count("failed")?))
    }
}

impl AddAssign for Tally {
    fn add_assign(&mut self, more: Self) {
        self.passed += more.passed;
        self.failed += more.failed;
        self.not_run += more.not_run;
        self.kinds += more.kinds;
    }
}

impl Sum for Tally {
    fn sum<I: Iterator<Item = Self>>(tallies: I) -> Self {
        tallies.fold(Self::default(), |mut total, tally| {
            total += tally;
            total
        })
    }
}

impl fmt::Display for Tally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} passed, {} failed", self.passed, self.failed)?;
        if self.not_run > 0 {
            write!(f, ", {} not run", self.not_run)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::{ExitCode, Report, Tally};

    #[test]
    fn a_stage_that_checks_nothing_fails() {
        let report = Report::default();
        assert!(report.prepare("build", || Ok(())).is_some());
        report.stage("one check", || Ok(Tally::PASSED));
        assert_eq!(report.finish(), ExitCode::SUCCESS);

        let report = Report::default();
        report.stage("no check", || Ok(Tally::default()));
        assert_eq!(report.finish(), ExitCode::FAILURE);
    }

    #[test]
    fn a_tally_is_read_from_the_output_of_a_test_program() {
        let line = "test result: FAILED. 12 passed; 3 failed; 0 ignored; 0 measured; 0 filtered";
        assert_eq!(Tally::from_line(line), Some(Tally::new(12, 3)));
        assert_eq!(Tally::from_line("test result of mine ... ok"), None);
    }
}
