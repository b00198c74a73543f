//! `cargo xtask check` runs every check that does not need to run the locks. It also shows that the
//! proofs are ready to run: each of them compiles, and each planted bug fits the code.

use std::process::ExitCode;

use crate::process::{cargo, run as run_command, target_dir};
use crate::report::{Report, Tally};
use crate::{Result, examples, install, models, mutants, orderings, packages, prove, tidy};

pub(crate) fn run() -> Result<ExitCode> {
    packages::ensure(packages::FOR_BUILDS)?;
    let report = Report::default();
    report.stage("format", || Tally::of_command(&mut cargo(&["fmt", "--all", "--check"])));
    report.stage("house rules", tidy::run);
    report.stage("command needs no build tool", install::needs_no_tool);
    report.stage("table of orderings", orderings::page_is_complete);
    report.stage("mutants apply", mutants::all_apply);
    report.stage("lints", lints);
    report.stage("proofs compile", proofs_compile);
    report.stage("documentation", documentation);
    Ok(report.finish())
}

/// `prove --only features` checks other sets of features.
fn lints() -> Result<Tally> {
    let clippy = |targets: &[&str]| {
        let mut clippy = cargo(&["clippy", "--workspace", "--all-features"]);
        Tally::of_command(clippy.args(targets).args(["--", "-D", "warnings"]))
    };
    let mut tally = clippy(&["--all-targets"])?;
    // Cargo builds these test programs only if they are named.
    let named =
        ["stored", "old-and-new", "user", "built", "database"].map(|target| ["--test", target]);
    tally += clippy(named.as_flattened())?;
    // Without the feature `diagnostics`, the locks have other files.
    let locks = ["--package=lockset-mutex", "--package=lockset-semaphore"];
    tally += Tally::of_command(cargo(&["clippy"]).args(locks).args(["--", "-D", "warnings"]))?;
    Ok(tally)
}

/// Compiles the code that only a `cfg` enables.
fn proofs_compile() -> Result<Tally> {
    let locks = models::PACKAGES;
    let with_explorer = prove::shuttle_packages();
    let proofs = [
        ("--cfg lockset_loom", locks, &["--test", "loom"][..]),
        ("--cfg lockset_shuttle", &with_explorer, &["--test", "shuttle"]),
        // These two flags affect different code, so one build serves both.
        ("--cfg lockset_portable --cfg lockset_tsan", locks, &["--test", "all", "--test", "tsan"]),
    ];
    for (flags, packages, targets) in proofs {
        let mut check = cargo(&["check", "--quiet", "--all-features"]);
        check.args(packages.iter().flat_map(|package| ["--package", package]));
        run_command(check.args(targets).env("RUSTFLAGS", flags))?;
    }
    Ok(Tally::new(proofs.len() as u32, 0))
}

fn documentation() -> Result<Tally> {
    let mut doc = cargo(&["doc", "--workspace", "--no-deps", "--all-features", "--lib"]);
    doc.args(["--bin", "xtask", "--bin", "tour", "--bin", "instructions"]);
    // With an example, Cargo enables the same features of all dependencies as for `lints`, and does
    // not compile them again.
    doc.args(["--example", "any_lock"]);
    run_command(doc.env("RUSTDOCFLAGS", "-D warnings"))?;
    examples::check(&target_dir()?.join("doc/lockset"))
}
