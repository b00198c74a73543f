//! Runs the models: tests that run the shipped code under a model checker, which decides when each
//! thread runs. The checker loom explores every interleaving of a few threads; some models limit
//! the preemptions. The checker shuttle tries many random interleavings of more threads.
//!
//! Each loom model runs in its own process, because loom aborts the process on a deadlock. The
//! process has a time limit, because a lost wake-up may also make the model hang.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use crate::Result;
use crate::copy::Copy;
use crate::process::{Ending, cargo, run_bounded};
use crate::programs::{self, Program, Selection, processors, side_by_side};
use crate::report::Tally;

/// The crates that have models for loom and shuttle.
pub(crate) const PACKAGES: &[&str] = &["lockset-mutex", "lockset-semaphore", "lockset-file"];

/// The time limit for one model: several times the duration of the slowest model on a slow machine.
/// With additional preemptions, a model may take six times as long. Only on Linux do the models
/// reuse their threads' stacks, so they are several times slower on other systems.
pub(crate) const LIMIT: Duration =
    Duration::from_secs(if cfg!(target_os = "linux") { 300 } else { 1800 });

/// This model keeps its two preemptions in deeper runs. With three, it exceeds the time limit.
const NO_DEEPER: &str = "condvar::a_waiter_that_gives_up_strands_no_moved_sleeper";

/// A successful model is reported only if it took longer than this, in seconds.
const NOTABLE: f64 = 10.0;

/// A run reports its progress after each this many models.
const PROGRESS: usize = 50;

/// The compiler flag that hides warnings. The module [`mutants`](crate::mutants) plants bugs, which
/// may leave code unused. Normal code is built with the same flag, so that builds with and without
/// a bug can share their compiled dependencies.
pub(crate) const QUIET: &str = "-A warnings";

/// The dependencies in which a loom model spends its time.
const BUSY_IN_LOOM: &[&str] = &["loom", "generator", "scoped-tls", "tracing", "tracing-core"];

/// What a model says about the code.
pub(crate) enum Verdict {
    Holds,
    Refuted { output: String },
    TimedOut,
}

/// Runs the selected loom models of every crate. If a model limits the preemptions, `deeper` is
/// added to its limit.
pub(crate) fn run_all(selection: Selection, deeper: usize) -> Result<Tally> {
    // It would take longer to optimize the quick models than to run them.
    let code = if selection == Selection::Quick { Code::Plain } else { Code::Optimized };
    let programs = build(PACKAGES, "loom", code)?;
    let mut models = Vec::new();
    for program in &programs {
        models.extend(program.tests(selection)?.into_iter().map(|name| (program, name)));
    }
    let numbered: Vec<_> = models.iter().enumerate().collect();
    let tallies = side_by_side(vec![(); processors()], &numbered, |(), (nth, (program, name))| {
        if nth % PROGRESS == 0 {
            println!("loom models ... running ({nth} of {})", models.len());
        }
        let start = Instant::now();
        let deeper = if name == NO_DEEPER { 0 } else { deeper };
        let (word, output) = match run(program, name, deeper) {
            Ok(Verdict::Holds) => ("ok", None),
            Ok(Verdict::Refuted { output }) => ("FAILED", Some(output)),
            Ok(Verdict::TimedOut) => ("HANGS", Some(String::new())),
            Err(error) => ("NOT RUN", Some(error.to_string())),
        };
        let (package, seconds) = (&program.package, start.elapsed().as_secs_f64());
        if let Some(output) = output {
            // One call, so that the output of models that end at the same time is not mixed.
            println!("{package} loom {name} ... {word} ({seconds:.1} s)\n{output}");
            return Tally::FAILED.in_package(package);
        }
        if seconds > NOTABLE {
            println!("{package} loom {name} ... {word} ({seconds:.0} s)");
        }
        Tally::PASSED.in_package(package)
    });
    let tally: Tally = tallies.into_iter().sum();
    if tally.failed > 0 {
        println!("The models were built by:\n$ {}", programs[0].built_by);
    }
    Ok(tally)
}

/// Which sources a model is built from, and whether they are optimized.
pub(crate) enum Code<'a> {
    Optimized,
    /// The tested crates are not optimized, so they compile in a fraction of the time. The checker
    /// is still optimized.
    Plain,
    /// Like `Plain`, from a copy of the workspace.
    Copy(&'a Copy),
    /// Like `Plain`, with a counter for each line. Build scripts write their counts to this folder.
    Counted(&'a Path),
}

/// Compiles one test target of each package. The targets `loom` and `shuttle` are built for the
/// model checker of that name.
pub(crate) fn build(packages: &[&str], target: &str, code: Code) -> Result<Vec<Program>> {
    let mut build = cargo(&["test"]);
    build.args(options(packages, target, &code));
    // The target `seeds` runs a simulation, and needs no checker.
    if ["loom", "shuttle"].contains(&target) {
        build.env("RUSTFLAGS", format!("--cfg lockset_{target} {QUIET}"));
    }
    if let Code::Counted(folder) = code {
        build.env("RUSTFLAGS", format!("--cfg lockset_{target} {QUIET} -C instrument-coverage"));
        build.env("LLVM_PROFILE_FILE", folder.join("build.profraw"));
    }
    if let Code::Copy(Copy { tree, target_dir }) = code {
        build.current_dir(tree).env("CARGO_TARGET_DIR", target_dir);
        // A copy is built again after each small change.
        build.env("CARGO_PROFILE_RELEASE_INCREMENTAL", "true");
    }
    let programs = programs::build(&mut build)?;
    if programs.len() != packages.len() {
        return Err(format!("{packages:?} have {} targets `{target}`", programs.len()).into());
    }
    Ok(programs)
}

/// Returns the options of Cargo that select and optimize what [`build`] compiles.
pub(crate) fn options(packages: &[&str], target: &str, code: &Code) -> Vec<String> {
    let mut options = vec!["--release".into(), format!("--test={target}")];
    options.extend(packages.iter().map(|package| format!("--package={package}")));
    // No other feature has models.
    if packages.contains(&"lockset-mutex") {
        options.push("--features=lockset-mutex/asymmetric".into());
    }
    if target == "loom" {
        // To optimize the other dependencies would take longer than to run the quick models.
        options.extend(["*", "lockset-api"].map(|package| opt_level(package, 0)));
        options.extend(BUSY_IN_LOOM.iter().map(|package| opt_level(package, 3)));
    }
    if !matches!(code, Code::Optimized) {
        let plain = packages.iter().chain(&["lockset-remote"]);
        options.extend(plain.map(|package| opt_level(package, 0)));
    }
    options
}

/// Returns the option of Cargo that sets how much a package is optimized.
fn opt_level(package: &str, level: u8) -> String {
    format!("--config=profile.release.package.\"{package}\".opt-level={level}")
}

/// Runs one model by its full name. If the model limits preemptions, adds `deeper` to the limit.
pub(crate) fn run(program: &Program, name: &str, deeper: usize) -> Result<Verdict> {
    let logs = program.executable.with_extension("logs");
    fs::create_dir_all(&logs)?;
    let log = logs.join(name.replace("::", "-"));
    let mut harness = Command::new(&program.executable);
    harness.args(["--exact", name, "--include-ignored"]).env("LOCKSET_DEEPER", deeper.to_string());
    let limit = if deeper > 0 { 6 * LIMIT } else { LIMIT };
    Ok(match run_bounded(&mut harness, limit, &log)? {
        Ending::Success => Verdict::Holds,
        Ending::Failure => {
            Verdict::Refuted { output: String::from_utf8_lossy(&fs::read(&log)?).into_owned() }
        }
        Ending::TimedOut => Verdict::TimedOut,
    })
}
