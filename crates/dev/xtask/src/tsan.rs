//! `cargo xtask prove --only tsan` runs the shipped locks on real threads, under ThreadSanitizer.
//!
//! A run without reports proves nothing by itself: perhaps the sanitizer would miss a race. So the
//! shipped code must cause no report, with the feature `diagnostics` or without it. And a further
//! build removes the Release orderings, and must cause a report in every test case.
//!
//! The sanitizer needs a nightly compiler. It does not understand std's own locks, since std is
//! built without the sanitizer. So the test target `tsan` of each package avoids std's locks.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use crate::Result;
use crate::copy::Copy;
use crate::models::QUIET;
use crate::orderings::{algorithms_of, without_releases};
use crate::process::{Ending, output_of, run_bounded, target_dir};
use crate::programs::{self, Program, Selection};
use crate::report::Tally;

pub(crate) const PACKAGES: &[&str] = &["lockset-mutex", "lockset-semaphore"];

/// The second flag permits linking to std, which is built without the sanitizer.
const FLAGS: &str = "-Zsanitizer=thread -Cunsafe-allow-abi-mismatch=sanitizer --cfg lockset_tsan";

/// The time limit for a case, which normally takes less than a second.
const LIMIT: Duration = Duration::from_secs(60);

/// The maximum number of runs of a case to find a race. On a busy machine, the case's threads may
/// run one after the other, and then there is no race to see.
const TRIES: usize = 50;

/// Suppresses reports about freeing an `Arc`. There, std uses a fence, which the sanitizer does not
/// understand. The second line is for a thread's handle, which is freed inside std.
const SUPPRESSIONS: &str = "race:alloc::sync::Arc*drop_slow\n\
    race:alloc::sync::Arc<std::thread::thread::Inner*Drop>::drop\n";

/// The test program prints this for a case that gave the right result.
const SAID: &str = "ok, under ThreadSanitizer";
/// The sanitizer prints this for each race.
const REPORT: &str = "WARNING: ThreadSanitizer: data race";

pub(crate) fn run() -> Result<Tally> {
    let host = nightly_host()?;
    let mut tally = Tally::default();
    for package in PACKAGES {
        for (what, features) in [("as shipped", ""), ("with diagnostics", "diagnostics")] {
            let shipped = build(package, features, &host, Path::new("."), &target_dir()?)?;
            tally += judge(package, &shipped, what, |verdict| matches!(verdict, Verdict::Clean))?;
        }
        let copy = Copy::new(0)?;
        take_out_releases(package, &copy)?;
        let planted = build(package, "", &host, &copy.tree, &copy.target_dir)?;
        tally += judge(package, &planted, "without any Release", |verdict| {
            matches!(verdict, Verdict::Race)
        })?;
    }
    Ok(tally)
}

/// Returns the platform of the nightly compiler.
pub(crate) fn nightly_host() -> Result<String> {
    let version = output_of(Command::new("rustup").args(["run", "nightly", "rustc", "-vV"]));
    let version = version.map_err(|error| {
        format!("the sanitizers need a nightly compiler: rustup toolchain add nightly ({error})")
    })?;
    let host = version.lines().find_map(|line| line.strip_prefix("host: "));
    Ok(host.ok_or("rustc names no host")?.to_owned())
}

/// Builds for an explicit target, so that build scripts are built without the sanitizer.
fn build(package: &str, features: &str, host: &str, tree: &Path, dir: &Path) -> Result<Program> {
    let mut cargo = Command::new("rustup");
    cargo.args(["run", "nightly", "cargo", "test", "--package", package, "--test", "tsan"]);
    cargo
        .args(["--features", features, "--target", host])
        .env("RUSTFLAGS", format!("{FLAGS} {QUIET}"));
    let mut programs = programs::build(cargo.current_dir(tree).env("CARGO_TARGET_DIR", dir))?;
    Ok(programs.pop().ok_or_else(|| format!("cargo built no `tsan` of {package}"))?)
}

/// Removes every Release from the package's algorithms. Leaves `sync`, the interface to the system,
/// unchanged: a race there would be reported first, and would say nothing about the algorithms.
fn take_out_releases(package: &str, copy: &Copy) -> Result<()> {
    for path in algorithms_of(package)? {
        let weak = without_releases(&path, &fs::read_to_string(copy.tree.join(&path))?);
        fs::write(copy.tree.join(path), weak)?;
    }
    Ok(())
}

enum Verdict {
    Clean,
    Race,
    /// Any other result: a wrong count, a crash, or a hang.
    Other,
}

fn judge(
    package: &str,
    program: &Program,
    what: &str,
    is_right: fn(&Verdict) -> bool,
) -> Result<Tally> {
    let cases = program.tests(Selection::All)?;
    if cases.is_empty() {
        return Err(format!("{package} has no tests for ThreadSanitizer").into());
    }
    let mut tally = Tally::default();
    for case in cases {
        let (mut verdict, mut output) = watch(program, &case)?;
        for _ in 1..TRIES {
            if is_right(&verdict) || !matches!(verdict, Verdict::Clean) {
                break;
            }
            (verdict, output) = watch(program, &case)?;
        }
        let word = match verdict {
            Verdict::Clean => "clean",
            Verdict::Race => "data race",
            Verdict::Other => "neither clean nor a race",
        };
        let (mark, count) =
            if is_right(&verdict) { ("ok", Tally::PASSED) } else { ("FAILED", Tally::FAILED) };
        println!("tsan {package} {case}, {what} ... {word}: {mark}");
        if count.failed > 0 {
            println!("{output}");
        }
        tally += count;
    }
    Ok(tally)
}

fn watch(program: &Program, case: &str) -> Result<(Verdict, String)> {
    let dir = target_dir()?;
    let (log, suppressions) = (dir.join("tsan.log"), dir.join("tsan.suppressions"));
    fs::write(&suppressions, SUPPRESSIONS)?;
    let mut run = Command::new(&program.executable);
    run.args(["--exact", case]);
    run.env("TSAN_OPTIONS", format!("suppressions={}", suppressions.display()));
    let ending = run_bounded(&mut run, LIMIT, &log)?;
    let output = String::from_utf8_lossy(&fs::read(&log)?).into_owned();
    let verdict = match ending {
        Ending::Success if output.contains(SAID) => Verdict::Clean,
        Ending::Failure if output.contains(REPORT) => Verdict::Race,
        _ => Verdict::Other,
    };
    Ok((verdict, output))
}
