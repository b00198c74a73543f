//! Runs the mutants: known bugs, which prove that the [`models`] can fail.
//!
//! A model may pass because it checks nothing. So each file `mutants/*.patch` of a crate contains a
//! well-known bug, and names at least one model. The bug is planted in a copy of the shipped code,
//! and each named model must refute the bug, that is, fail. A model that only runs out of time has
//! refuted nothing: it might do so on a slow machine without any bug.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::time::Instant;

use crate::Result;
use crate::copy::Copy;
use crate::inputs::{Changes, Inputs};
use crate::models::{self, Code, Verdict};
use crate::process::{files_of_the_tree, output_of};
use crate::programs::{processors, side_by_side};
use crate::report::Tally;

/// In a patch, each line with this prefix names a model that refutes the bug: first the model's
/// test target, then the model's name.
const REFUTED_BY: &str = "Refuted by: ";

/// One bug, and the name of a model that refutes it. A patch may name several models.
struct Mutant {
    patch: PathBuf,
    test: String,
}

/// The mutants, grouped by the package and test target of the model that must refute them.
type Refuted = BTreeMap<(String, String), Vec<Mutant>>;

/// Checks that every patch of the tree fits the code, and that every mutant names a model that
/// exists.
pub(crate) fn all_apply() -> Result<Tally> {
    let mut tally = Tally::default();
    for Mutant { patch, test } in mutants("")?.values().flatten() {
        let package = patch.ancestors().nth(2).unwrap_or(patch);
        // A macro may give a model its module, so only the last part of the name is searched.
        let name = test.rsplit("::").next().unwrap_or(test);
        let mut grep = Command::new("git");
        grep.args(["grep", "--quiet", "--untracked", "--word-regexp", "--fixed-strings", name]);
        if !grep.arg("--").arg(package.join("tests")).status()?.success() {
            println!("{}: there is no model `{test}`", patch.display());
            tally += Tally::FAILED;
        }
    }
    for patch in patches()? {
        if Command::new("git").args(["apply", "--check"]).arg(&patch).status()?.success() {
            tally += Tally::PASSED;
        } else {
            println!("{}: the patch does not fit the code; plant its bug anew", patch.display());
            tally += Tally::FAILED;
        }
    }
    Ok(tally)
}

/// Returns the inputs of all crates that have mutants.
pub(crate) fn inputs() -> Result<Inputs> {
    let mutants = mutants("")?;
    let packages: Vec<_> = mutants.keys().map(|(package, _)| package.as_str()).collect();
    let targets: Vec<_> = mutants.keys().map(|(_, target)| target.as_str()).collect();
    inputs_of(&packages, &targets)
}

/// Returns the inputs of the mutants that these test targets of these packages refute.
fn inputs_of(packages: &[&str], targets: &[&str]) -> Result<Inputs> {
    let folders: Vec<_> = targets.iter().map(|target| format!("tests/{target}")).collect();
    let folders: Vec<_> = folders.iter().map(String::as_str).collect();
    Inputs::new(packages, &[])?.using(&folders).with_mutants().run_by(&["mutants"])
}

/// Runs the mutants whose path contains `only`. With `changes`, leaves out the mutants of the
/// crates that those changes cannot affect.
pub(crate) fn run(only: &str, changes: Option<&Changes>) -> Result<Tally> {
    let mut chosen = Vec::new();
    for ((package, target), mutants) in mutants(only)? {
        if let Some(changes) = changes
            && changes.first_in(&inputs_of(&[&package], &[&target])?).is_none()
        {
            println!("mutants of {package} {target} ... left out: their inputs have not changed");
            continue;
        }
        chosen.push(((package, target), mutants));
    }
    // One copy runs all mutants of a target, so only that copy compiles the target's dependencies.
    // The largest targets come first, so that all copies finish at about the same time.
    chosen.sort_by_key(|(_, mutants)| Reverse(mutants.len()));
    let copies = (0..processors()).map(Copy::new).collect::<Result<Vec<_>>>()?;
    let tallies = side_by_side(copies, &chosen, |copy, ((package, target), mutants)| {
        if let Err(error) = require_healthy(copy, package, target, mutants) {
            println!("{package} {target} ... FAILED without any mutant: {error}");
            return Tally::FAILED;
        }
        mutants.iter().map(|mutant| plant(copy, package, target, mutant)).sum()
    });
    Ok(tallies.into_iter().sum())
}

fn patches() -> Result<Vec<PathBuf>> {
    let mut files = files_of_the_tree()?;
    files.retain(|file| file.extension().is_some_and(|extension| extension == "patch"));
    Ok(files)
}

fn mutants(only: &str) -> Result<Refuted> {
    let is_asked = |path: &PathBuf| {
        let path = path.to_string_lossy();
        path.contains("/mutants/") && path.contains(only)
    };
    let mut mutants = Refuted::new();
    for patch in patches()?.into_iter().filter(is_asked) {
        let text = fs::read_to_string(&patch)?;
        // The path ends with `PACKAGE/mutants/NAME.patch`.
        let package = patch.iter().nth_back(2).unwrap_or_default().to_string_lossy();
        let mut refuted_by =
            text.lines().filter_map(|line| line.strip_prefix(REFUTED_BY)).peekable();
        if refuted_by.peek().is_none() {
            return Err(format!("{}: no line `{REFUTED_BY}TARGET TEST`", patch.display()).into());
        }
        for model in refuted_by {
            let (target, test) = model.split_once(' ').unwrap_or((model, ""));
            let mutant = Mutant { patch: patch.clone(), test: test.into() };
            mutants.entry((package.clone().into(), target.into())).or_default().push(mutant);
        }
    }
    if mutants.is_empty() {
        return Err(format!("no mutant has `{only}` in its path").into());
    }
    Ok(mutants)
}

/// Checks that the models pass without a bug, because a model that always fails proves nothing. A
/// sample of the interleavings is enough here: `cargo xtask test` and the other parts of `prove`
/// run the models in full.
fn require_healthy(copy: &Copy, package: &str, target: &str, mutants: &[Mutant]) -> Result<()> {
    let programs = models::build(&[package], target, Code::Copy(copy))?;
    let mut healthy = Command::new(&programs[0].executable);
    healthy.args(["--include-ignored", "--quiet", "--exact"]);
    healthy.args(mutants.iter().map(|mutant| &mutant.test)).env("RUST_TEST_THREADS", "1");
    healthy.env("LOOM_MAX_PERMUTATIONS", "1000").env("LOOM_CHECKPOINT_INTERVAL", "1000");
    output_of(healthy.env("LOCKSET_SEEDS", "10")).map(drop)
}

/// Plants one bug, and runs the model. The mutant counts as passed if the model fails.
fn plant(copy: &Copy, package: &str, target: &str, Mutant { patch, test }: &Mutant) -> Tally {
    let start = Instant::now();
    let verdict = || -> Result<Verdict> {
        let build = || models::build(&[package], target, Code::Copy(copy));
        models::run(&copy.with_patch(patch, build)?[0], test, 0)
    };
    let (word, tally) = match verdict() {
        Ok(Verdict::Holds) => ("SURVIVED".into(), Tally::FAILED),
        Ok(Verdict::Refuted { .. }) => ("refuted".into(), Tally::PASSED),
        Ok(Verdict::TimedOut) => ("NOT REFUTED: the model timed out".into(), Tally::FAILED),
        // A bug that could not be planted does not count as refuted.
        Err(error) => (format!("ERROR: {error}"), Tally::FAILED),
    };
    println!("{} ... {word} ({test}, {} s)", patch.display(), start.elapsed().as_secs());
    tally
}
