//! Builds test programs with `cargo test --no-run`, runs them, and adds up their results.

use std::iter::Sum;
use std::num::NonZero;
use std::ops::AddAssign;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::sync::Mutex;
use std::time::{Duration, Instant};
use std::{env, fmt, fs, thread};

use serde_json::Value;

use crate::Result;
use crate::process::{Ending, output_of, run_bounded, say, target_dir};

/// Which tests of a program run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Selection {
    /// All tests except those marked `#[ignore = "slow: cargo xtask prove"]`.
    Quick,
    /// Only the tests that `Quick` leaves out.
    Slow,
    All,
}

impl Selection {
    fn args(self) -> &'static [&'static str] {
        match self {
            Self::Quick => &[],
            Self::Slow => &["--ignored"],
            Self::All => &["--include-ignored"],
        }
    }
}

/// Builds test programs with this `cargo test` command.
pub(crate) fn build(cargo: &mut Command) -> Result<Vec<Program>> {
    cargo.args(["--no-run", "--quiet", "--message-format", "json-render-diagnostics"]);
    // Builds in a copy of the workspace are not announced: there is one for each planted bug.
    if cargo.get_current_dir().is_none() {
        say(cargo);
    }
    let messages = output_of(cargo)?;
    let messages = messages.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    let programs = messages.filter_map(|message| {
        let folder = Path::new(message["manifest_path"].as_str()?).parent()?;
        Some(Program {
            package: folder.file_name()?.to_string_lossy().into_owned(),
            folder: folder.to_owned(),
            target: message["target"]["name"].as_str()?.to_owned(),
            executable: message["executable"].as_str()?.into(),
        })
    });
    // Only test programs are in `deps`. Cargo also lists the command `lockset` and the helpers that
    // tests start.
    Ok(programs.filter(|program| program.executable.parent().is_some_and(is_deps)).collect())
}

fn is_deps(folder: &Path) -> bool {
    folder.ends_with("deps")
}

/// A test program, as cargo has built it.
#[derive(Clone, Debug)]
pub(crate) struct Program {
    pub(crate) package: String,
    /// The package's directory, in which its tests run.
    folder: PathBuf,
    pub(crate) target: String,
    pub(crate) executable: PathBuf,
}

impl Program {
    pub(crate) fn tests(&self, selection: Selection) -> Result<Vec<String>> {
        let names = |more: &[&str]| -> Result<Vec<String>> {
            let mut list = Command::new(&self.executable);
            let list = output_of(list.args(["--list", "--format", "terse"]).args(more))?;
            Ok(list
                .lines()
                .filter_map(|line| line.strip_suffix(": test"))
                .map(Into::into)
                .collect())
        };
        // Without `--ignored`, the harness lists all tests, including the ignored ones.
        let (mut tests, slow) = (names(&[])?, names(&["--ignored"])?);
        match selection {
            Selection::Quick => tests.retain(|name| !slow.contains(name)),
            Selection::Slow => tests = slow,
            Selection::All => {}
        }
        Ok(tests)
    }

    /// Runs the selected tests in one process, `threads` of them at once. The tests keep their
    /// temporary files in `scratch`.
    pub(crate) fn run(
        &self,
        selection: Selection,
        threads: usize,
        scratch: &Path,
        limit: Duration,
    ) -> Result<Tally> {
        self.run_with(selection.args(), threads, scratch, limit)
    }

    /// Runs the tests whose name contains `part`.
    pub(crate) fn run_named(&self, part: &str, limit: Duration) -> Result<Tally> {
        self.run_with(&[part, "--include-ignored"], processors(), &env::temp_dir(), limit)
    }

    /// Runs the program. If there was no test to run, prints nothing. Otherwise prints one line
    /// about the run. If a test failed, also prints the program's output.
    fn run_with(
        &self,
        args: &[&str],
        threads: usize,
        scratch: &Path,
        limit: Duration,
    ) -> Result<Tally> {
        let Self { package, folder, target, executable } = self;
        let logs = target_dir()?.join("test-logs");
        fs::create_dir_all(&logs)?;
        let log = logs.join(format!("{package}-{target}"));
        let mut run = Command::new(executable);
        run.args(args).env("RUST_TEST_THREADS", threads.to_string()).env("TMPDIR", scratch);
        run.current_dir(folder).env("CARGO_MANIFEST_DIR", folder);
        let start = Instant::now();
        let ending = run_bounded(&mut run, limit, &log)?;
        let seconds = start.elapsed().as_secs_f64();
        let output = String::from_utf8_lossy(&fs::read(&log)?).into_owned();
        let mut tally: Tally = output.lines().filter_map(Tally::from_line).sum();
        let word = match ending {
            Ending::Success => "ok",
            Ending::Failure => "FAILED",
            Ending::TimedOut => "HANGS",
        };
        // A process that aborts or hangs prints no count of failures.
        if !matches!(ending, Ending::Success) && tally.failed == 0 {
            tally += Tally::FAILED;
        }
        if tally == Tally::default() {
            return Ok(tally);
        }
        println!("{package} {target} ... {word} ({tally}; {seconds:.0} s)");
        if tally.failed > 0 {
            // The lines before `failures:` only name the tests. An aborted process prints no
            // `failures:`, so all its output is shown.
            println!("{}", output.find("\nfailures:\n").map_or(&*output, |start| &output[start..]));
        }
        Ok(tally)
    }
}

pub(crate) fn processors() -> usize {
    thread::available_parallelism().map_or(1, NonZero::get)
}

/// Processes all items. Whenever a worker is free, it takes the next item. The results are in the
/// order in which they are ready.
pub(crate) fn side_by_side<W: Send, T: Sync, R: Send>(
    workers: Vec<W>,
    items: &[T],
    work: impl Fn(&W, &T) -> R + Sync,
) -> Vec<R> {
    let left = Mutex::new(items.iter());
    // This is a separate closure, so that it unlocks the queue at once. If this code were in the
    // loop's condition below, the queue would stay locked during the work.
    let next = || left.lock().ok()?.next();
    let results = Mutex::new(Vec::new());
    thread::scope(|scope| {
        for worker in workers {
            let (next, results, work) = (&next, &results, &work);
            scope.spawn(move || {
                while let Some(item) = next() {
                    let result = work(&worker, item);
                    results.lock().expect("no worker panics while it holds the lock").push(result);
                }
            });
        }
    });
    results.into_inner().expect("no worker panics while it holds the lock")
}

/// The result of each stage of a run, and a summary for people and CI. Stages may run in parallel.
#[derive(Default)]
pub(crate) struct Report(Mutex<Vec<Stage>>);

struct Stage {
    name: String,
    tally: Tally,
    took: Duration,
}

impl Report {
    /// Runs a stage. An error counts as one failure, so that the other stages still run.
    pub(crate) fn stage(&self, name: &str, work: impl FnOnce() -> Result<Tally>) -> Tally {
        let start = Instant::now();
        let tally = work().unwrap_or_else(|error| {
            eprintln!("xtask: {name}: {error}");
            Tally::FAILED
        });
        let stage = Stage { name: name.to_owned(), tally, took: start.elapsed() };
        self.0.lock().expect("no stage panics while it holds the lock").push(stage);
        tally
    }

    /// Prints a line for each stage, and at the end the line that CI reads: `N passed, N failed`.
    pub(crate) fn finish(self) -> ExitCode {
        println!();
        let stages = self.0.into_inner().expect("no stage panics while it holds the lock");
        for Stage { name, tally, took } in &stages {
            let word = if tally.failed == 0 { "ok" } else { "FAILED" };
            println!("{name} ... {word} ({tally}; {} s)", took.as_secs());
        }
        let total: Tally = stages.iter().map(|stage| stage.tally).sum();
        println!("{total}");
        if total.failed == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
    }
}

/// How many tests passed and failed, for tests of every kind.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Tally {
    pub(crate) passed: u32,
    pub(crate) failed: u32,
}

impl Tally {
    pub(crate) const PASSED: Self = Self { passed: 1, failed: 0 };
    pub(crate) const FAILED: Self = Self { passed: 0, failed: 1 };

    /// Reads a line like `test result: ok. 3 passed; 0 failed; 0 ignored; ...`.
    pub(crate) fn from_line(line: &str) -> Option<Self> {
        let (_, counts) = line.strip_prefix("test result: ")?.split_once(". ")?;
        let count = |name: &str| {
            let part = counts.split(';').find(|part| part.ends_with(name))?;
            part.trim().strip_suffix(name)?.trim().parse().ok()
        };
        Some(Self { passed: count("passed")?, failed: count("failed")? })
    }
}

impl AddAssign for Tally {
    fn add_assign(&mut self, more: Self) {
        self.passed += more.passed;
        self.failed += more.failed;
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
        write!(f, "{} passed, {} failed", self.passed, self.failed)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Barrier;

    use super::{Tally, side_by_side};

    #[test]
    fn two_workers_process_each_item_once_and_in_parallel() {
        // A single worker would wait at this barrier forever.
        let both = Barrier::new(2);
        let mut done = side_by_side(vec!["one", "another"], &[1, 2, 3, 4], |_, item| {
            both.wait();
            *item
        });
        done.sort_unstable();
        assert_eq!(done, [1, 2, 3, 4]);
    }

    #[test]
    fn a_tally_is_read_from_the_output_of_a_test_program() {
        let line = "test result: FAILED. 12 passed; 3 failed; 0 ignored; 0 measured; 0 filtered";
        assert_eq!(Tally::from_line(line), Some(Tally { passed: 12, failed: 3 }));
        assert_eq!(Tally::from_line("test result of mine ... ok"), None);
    }
}
