//! Builds test programs with `cargo test --no-run`, and runs them.

use std::ffi::OsString;
use std::iter::once;
use std::num::NonZero;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Mutex;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::{Duration, Instant};
use std::{env, fs, thread};

use serde_json::Value;

use crate::process::{
    Ending, as_typed, output_of, run_bounded, target_dir, without_settings_of_clients,
};
use crate::report::Tally;
use crate::{Result, stalls};

/// Is in the name of each ignored function that tests run as a child process. By itself, such a
/// function checks nothing.
const ENTRY_POINT: &str = "entry_point";

/// The packages whose tests would read the caller's files of libpq, such as `~/.pgpass`.
const CLIENTS: &[&str] = &["compat", "lockset", "lockset-remote"];

/// If this variable is set, as in the gate, a test fails if the system refuses it a namespace.
const NAMESPACES_REQUIRED: &str = "LOCKSET_NAMESPACES_REQUIRED";

/// Which tests of a program run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Selection {
    /// All tests except those marked `#[ignore = "slow: cargo xtask prove"]`.
    Quick,
    /// Like `Quick`, in a build with the tests that need root or namespaces. If the system lacks
    /// those, such tests count as not run.
    System,
    /// Only the tests that `Quick` leaves out.
    Slow,
    All,
}

impl Selection {
    fn args(self) -> &'static [&'static str] {
        match self {
            Self::Quick | Self::System => &[],
            Self::Slow => &["--ignored"],
            Self::All => &["--include-ignored"],
        }
    }
}

/// Builds test programs with this `cargo test` command.
pub(crate) fn build(cargo: &mut Command) -> Result<Vec<Program>> {
    let built_by = as_typed(cargo);
    cargo.arg("--no-run");
    // Builds in a copy of the workspace print nothing: there is one for each planted bug, and
    // hundreds of generated bugs do not compile.
    if cargo.get_current_dir().is_none() {
        cargo.arg("--message-format=json-render-diagnostics");
        // Cargo prints a line for each crate. The progress bars of two builds would mix.
        cargo.env("CARGO_TERM_PROGRESS_WHEN", "never");
    } else {
        cargo.args(["--quiet", "--message-format=json"]);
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
            built_by: built_by.clone(),
            variables: Vec::new(),
            left_out: &[],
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
    /// The `cargo test` command, to show after a failure.
    pub(crate) built_by: String,
    /// Environment variables for its runs.
    pub(crate) variables: Vec<(&'static str, OsString)>,
    /// Tests that [`tests`](Self::tests) does not list, and that a run in parts so leaves out.
    pub(crate) left_out: &'static [&'static str],
}

impl Program {
    /// Returns the program of this test target.
    pub(crate) fn named<'a>(programs: &'a [Self], target: &str) -> Result<&'a Self> {
        let program = programs.iter().find(|program| program.target == target);
        Ok(program.ok_or_else(|| format!("cargo built no program `{target}`"))?)
    }

    /// Returns a command that starts the program as `cargo test` would.
    pub(crate) fn command(&self) -> Command {
        let mut command = Command::new(&self.executable);
        command.current_dir(&self.folder).env("CARGO_MANIFEST_DIR", &self.folder);
        without_settings_of_clients(&mut command);
        command.envs(self.variables.iter().cloned());
        if CLIENTS.contains(&self.package.as_str()) {
            command.env("HOME", &self.folder);
        }
        command
    }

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
            Selection::Quick | Selection::System => tests.retain(|name| !slow.contains(name)),
            Selection::Slow => tests = slow,
            Selection::All => {}
        }
        tests.retain(|name| !self.left_out.contains(&name.as_str()));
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
        self.run_with(selection, &[], threads, scratch, limit)
    }

    /// Like [`run`](Self::run), but deals the tests out to `count` processes, which run one after
    /// another.
    pub(crate) fn run_in_parts(
        &self,
        count: usize,
        selection: Selection,
        threads: usize,
        scratch: &Path,
        limit: Duration,
    ) -> Result<Tally> {
        let tests = self.tests(Selection::All)?;
        let mut tally = Tally::default();
        for (number, filters) in (1..).zip(deal(&tests, count)) {
            let target = format!("{}-{number}-of-{count}", self.target);
            let part = Self { target, ..self.clone() };
            tally += part.run_with(selection, &filters, threads, scratch, limit)?;
        }
        Ok(tally)
    }

    /// Runs the tests whose name contains `part`. Fails if there is none.
    pub(crate) fn run_named(&self, part: &str, limit: Duration) -> Result<Tally> {
        self.run_with(Selection::All, &[part], processors(), &env::temp_dir(), limit)?
            .unless_empty()
    }

    /// Runs the program. If there was no test to run, prints nothing. Otherwise prints one line
    /// about the run. If a test failed, also prints the program's output.
    fn run_with(
        &self,
        selection: Selection,
        filters: &[&str],
        threads: usize,
        scratch: &Path,
        limit: Duration,
    ) -> Result<Tally> {
        let Self { package, target, .. } = self;
        let logs = target_dir()?.join("test-logs");
        fs::create_dir_all(&logs)?;
        let log = logs.join(format!("{package}-{target}"));
        let mut run = self.command();
        run.args(selection.args()).args(filters).args(["--skip", ENTRY_POINT]);
        run.env("RUST_TEST_THREADS", threads.to_string()).env("TMPDIR", scratch);
        let start = Instant::now();
        let (ending, stall) =
            stalls::watch(|| self.show_progress(&log, || run_bounded(&mut run, limit, &log)));
        let ending = ending?;
        let seconds = start.elapsed().as_secs_f64();
        let output = String::from_utf8_lossy(&fs::read(&log)?).into_owned();
        let mut tally: Tally = output.lines().filter_map(Tally::from_line).sum();
        if selection != Selection::Quick {
            tally += not_run(&output, env::var_os(NAMESPACES_REQUIRED).map(|_| "namespaces"));
        }
        let word = match ending {
            Ending::Success if tally.failed == 0 => "ok",
            Ending::Success | Ending::Failure => "FAILED",
            Ending::TimedOut => "HANGS",
        };
        // A process that aborts or hangs prints no count of failures.
        if !matches!(ending, Ending::Success) && tally.failed == 0 {
            tally += Tally::FAILED;
        }
        if tally == Tally::default() {
            return Ok(tally);
        }
        println!("{} ... {word} ({tally}; {seconds:.0} s)", self.title());
        if tally.failed > 0 {
            // The lines before `failures:` only name the tests. An aborted process prints no
            // `failures:`, so all its output is shown.
            println!("{}", output.find("\nfailures:\n").map_or(&*output, |start| &output[start..]));
            println!("{}", stalls::describe(stall));
            println!("The program was built by:\n$ {}", self.built_by);
        }
        Ok(tally.in_package(package))
    }

    fn title(&self) -> String {
        let Self { package, target, .. } = self;
        match target.as_str() {
            "all" => format!("{package} tests"),
            _ if target.replace('_', "-") == *package => format!("{package} unit tests"),
            _ => format!("{package} {target}"),
        }
    }

    /// Runs `work`, and meanwhile says at intervals how many tests have passed according to `log`.
    fn show_progress<T>(&self, log: &Path, work: impl FnOnce() -> T) -> T {
        let (working, ended) = channel::<()>();
        thread::scope(|scope| {
            scope.spawn(move || {
                while ended.recv_timeout(PROGRESS) == Err(RecvTimeoutError::Timeout) {
                    let output = fs::read(log).unwrap_or_default();
                    let passed = String::from_utf8_lossy(&output).matches(" ... ok\n").count();
                    println!("{} ... running ({passed} passed)", self.title());
                }
            });
            let result = work();
            drop(working);
            result
        })
    }
}

/// Returns the arguments that select every `count`th test, for each part that gets a test.
fn deal(tests: &[String], count: usize) -> Vec<Vec<&str>> {
    // After `--exact`, `--skip` matches only whole names. So the entry points are left out here.
    let tests = tests.iter().map(String::as_str).filter(|name| !name.contains(ENTRY_POINT));
    let part = |first| once("--exact").chain(tests.clone().skip(first).step_by(count)).collect();
    // Without a name, the program would run all its tests.
    (0..count.min(tests.clone().count())).map(part).collect()
}

/// The interval at which a running program reports its progress.
const PROGRESS: Duration = Duration::from_secs(30);

/// Counts the tests in `output` that the system could not run. Those that lack what is `required`
/// count as failed.
fn not_run(output: &str, required: Option<&str>) -> Tally {
    let mut tally = Tally::default();
    for need in ["namespaces", "root"] {
        let count = output.matches(&format!("ignored, needs {need}")).count() as u32;
        if count > 0 && required == Some(need) {
            println!("{count} tests have to run here, but need {need}, which this system refuses");
            tally.failed += count;
        } else {
            tally.not_run += count;
        }
    }
    tally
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

#[cfg(test)]
mod tests {
    use std::sync::Barrier;

    use super::{Tally, deal, not_run, side_by_side};

    #[test]
    fn each_test_is_in_exactly_one_part() {
        let tests = ["a", "b::entry_point", "c", "d"].map(String::from);
        assert_eq!(deal(&tests, 2), [vec!["--exact", "a", "d"], vec!["--exact", "c"]]);
        assert_eq!(deal(&tests, 4), [["--exact", "a"], ["--exact", "c"], ["--exact", "d"]]);
    }

    #[test]
    fn a_test_without_its_namespace_never_counts_as_passed() {
        let output = "test a ... ignored, needs namespaces
test b ... ignored, slow: cargo xtask prove
case c on file ... ignored, needs root
case d on file ... ignored, needs namespaces
";
        assert_eq!(not_run(output, None).to_string(), "0 passed, 0 failed, 3 not run");
        assert_eq!(
            not_run(output, Some("namespaces")).to_string(),
            "0 passed, 2 failed, 1 not run"
        );
        assert_eq!(not_run("test a ... ok", Some("namespaces")), Tally::default());
    }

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
}
