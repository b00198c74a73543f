//! `cargo xtask prove --only asan` runs the tests of the locks that use raw pointers under
//! AddressSanitizer, which needs a nightly compiler.
//!
//! A run without reports proves nothing by itself. So a bug is planted in a copy of each crate, and
//! the sanitizer has to report it.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use crate::copy::Copy;
use crate::models::QUIET;
use crate::process::{Ending, run_bounded, target_dir};
use crate::programs::{self, Program};
use crate::report::Tally;
use crate::test::WITH_DIAGNOSTICS;
use crate::{Result, tsan};

pub(crate) const PACKAGES: &[&str] = &["lockset-mutex", "lockset-semaphore"];

/// The planted bugs. In the first, the queue keeps a pointer into a future that was dropped. In the
/// second, an unlock reads a mutex that the next holder may have freed.
pub(crate) const MUTANTS: &[&str] = &[
    "crates/lockset-semaphore/mutants/dropped-future-leaves-its-node.patch",
    "crates/lockset-mutex/mutants/unlock-reads-after-release.patch",
];

/// Some tests leak on purpose. The nodes of waiting threads are on their stacks.
const OPTIONS: &str = "detect_leaks=0:detect_stack_use_after_return=1";

/// The time limit for a test program, which normally takes some seconds.
const LIMIT: Duration = Duration::from_secs(600);

/// The sanitizer prints this for each error.
const REPORT: &str = "ERROR: AddressSanitizer";

pub(crate) fn run() -> Result<Tally> {
    // All builds are in the copy, so that they share their dependencies.
    let copy = Copy::new(0)?;
    let mut tally = Tally::default();
    let builds = [
        ("as shipped, is clean", &[][..]),
        ("with diagnostics, is clean", &[WITH_DIAGNOSTICS, &["--lib"]].concat()),
    ];
    for (claim, options) in builds {
        for program in build(&copy, options)? {
            let (ending, output) = watch(&program)?;
            let is_clean = matches!(ending, Ending::Success) && !output.contains(" 0 passed");
            tally += judge(&program, claim, is_clean.then_some(()), &output);
        }
    }
    // The two crates do not use each other, so one build serves for both bugs.
    MUTANTS.iter().try_for_each(|mutant| copy.apply(Path::new(mutant)))?;
    for program in build(&copy, &[])? {
        let (_, output) = watch(&program)?;
        tally += judge(&program, "with a planted bug, is reported", output.find(REPORT), &output);
    }
    Ok(tally)
}

/// Builds for an explicit target, so that build scripts are built without the sanitizer.
fn build(copy: &Copy, options: &[&str]) -> Result<Vec<Program>> {
    let mut cargo = Command::new("rustup");
    cargo.args(["run", "nightly", "cargo", "test", "--test", "all"]).args(options);
    cargo.args(PACKAGES.iter().flat_map(|package| ["--package", package]));
    cargo.args(["--target", &tsan::nightly_host()?]);
    cargo.env("RUSTFLAGS", format!("-Zsanitizer=address {QUIET}"));
    programs::build(cargo.current_dir(&copy.tree).env("CARGO_TARGET_DIR", &copy.target_dir))
}

fn watch(program: &Program) -> Result<(Ending, String)> {
    let log = target_dir()?.join("asan.log");
    let ending = run_bounded(program.command().env("ASAN_OPTIONS", OPTIONS), LIMIT, &log)?;
    Ok((ending, String::from_utf8_lossy(&fs::read(&log)?).into_owned()))
}

fn judge<T>(program: &Program, claim: &str, evidence: Option<T>, output: &str) -> Tally {
    if evidence.is_none() {
        println!("asan {}, {claim} ... FAILED\n{output}", program.package);
        return Tally::FAILED;
    }
    println!("asan {}, {claim} ... ok", program.package);
    Tally::PASSED
}
