//! Checks that every public item of the earlier releases is kept.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use crate::Result;
use crate::process::{cargo, run as run_command, say, target_dir};
use crate::releases::{LIBRARIES, RELEASES, unpack_release};
use crate::report::Tally;
use crate::tools::ensure_tool;

/// The features of [`RELEASES`] whose public items are compared. `zookeeper-tls` is left out,
/// because it would build another cryptography library. It adds only one public method, which
/// `compat` calls.
const FEATURES: &str = "asymmetric,etcd-tls,metrics,mysql-tls,postgres-tls,\
    redis-connection-manager,redis-tls,redlock,serde,sqlx-mysql,sqlx-postgres,tracing,zookeeper";

/// Compares the public API of the libraries with their API at each of [`RELEASES`].
pub(crate) fn run() -> Result<Tally> {
    let home = target_dir()?.join("semver");
    ensure_tool("cargo-semver-checks@0.51.0")?;
    let current = describe(Path::new("."), &home)?;
    let mut tally = Tally::default();
    for release in RELEASES {
        let source = home.join(release);
        unpack_release(release, &source)?;
        // With the same `Cargo.lock`, the baseline and this tree share their compiled dependencies.
        fs::copy("Cargo.lock", source.join("Cargo.lock"))?;
        tally += compare(&libraries_in(&source), &describe(&source, &home)?, &current)?;
    }
    Ok(tally)
}

/// Returns the [`LIBRARIES`] that the workspace at `tree` has. An early release lacks some.
fn libraries_in(tree: &Path) -> Vec<&'static str> {
    LIBRARIES.iter().copied().filter(|name| tree.join("crates").join(name).is_dir()).collect()
}

/// Compares these libraries in two results of [`describe`].
fn compare(libraries: &[&str], earlier: &Path, current: &Path) -> Result<Tally> {
    let mut tally = Tally::default();
    for library in libraries {
        let file = format!("{}.json", library.replace('-', "_"));
        let mut check = cargo(&["semver-checks", "--release-type", "minor"]);
        check.arg("--baseline-rustdoc").arg(earlier.join(&file));
        check.arg("--current-rustdoc").arg(current.join(&file));
        say(&check);
        let ended = check.args(["--color", "never"]).stderr(Stdio::inherit()).output()?;
        let report = String::from_utf8_lossy(&ended.stdout);
        print!("{report}");
        let is_kept = ended.status.success() || breaks_only_unsound_programs(&report);
        tally += if is_kept { Tally::PASSED } else { Tally::FAILED };
    }
    Ok(tally)
}

/// Changes that refuse unsound programs, which is no break. Each has the lint of
/// cargo-semver-checks, and the item that the lint names.
const SOUNDNESS_FIXES: &[(&str, &str)] = &[("trait_no_longer_dyn_compatible", "trait Outlives")];

/// Returns whether `report` has failures, and all of them are [`SOUNDNESS_FIXES`].
fn breaks_only_unsound_programs(report: &str) -> bool {
    let is_fix = |failure: &str| {
        let Some((about, items)) = failure.split_once("Failed in:") else { return false };
        items.trim().lines().all(|line| {
            let found = (about.split(':').next(), line.trim().split(" in file ").next());
            SOUNDNESS_FIXES.iter().any(|(lint, item)| found == (Some(lint), Some(item)))
        })
    };
    let failures: Vec<_> = report.split("--- failure ").skip(1).collect();
    !failures.is_empty() && failures.into_iter().all(is_fix)
}

/// Makes rustdoc describe the libraries of the workspace at `tree` as JSON, and returns the
/// directory with these files. cargo-semver-checks can also do this, but would build all
/// dependencies again for each library.
fn describe(tree: &Path, home: &Path) -> Result<PathBuf> {
    let mut doc = cargo(&["doc", "--quiet", "--no-deps", "--lib", "--features", FEATURES]);
    doc.args(libraries_in(tree).into_iter().flat_map(|library| ["--package", library]));
    doc.current_dir(tree).env("CARGO_TARGET_DIR", home);
    // The JSON format is unstable. With `RUSTC_BOOTSTRAP`, the stable compiler writes it, too.
    doc.env("RUSTC_BOOTSTRAP", "1").env(
        "RUSTDOCFLAGS",
        "-Z unstable-options --output-format=json --document-private-items \
         --document-hidden-items --cap-lints=allow",
    );
    run_command(&mut doc)?;
    let described = home.join(if tree == Path::new(".") { "current" } else { "earlier" });
    if described.exists() {
        fs::remove_dir_all(&described)?;
    }
    fs::rename(home.join("doc"), &described)?;
    Ok(described)
}

#[cfg(test)]
mod tests {
    use super::breaks_only_unsound_programs as is_accepted;

    #[test]
    fn only_the_listed_changes_are_accepted() {
        let report = |lint: &str, items: &[&str]| {
            let lines = items.iter().map(|item| format!("  trait {item} in file a.rs:1\n"));
            format!("--- failure {lint}: why ---\n\nFailed in:\n{}\n", lines.collect::<String>())
        };
        let listed = report("trait_no_longer_dyn_compatible", &["Outlives"]);
        assert!(is_accepted(&listed));
        assert!(!is_accepted(""));
        assert!(!is_accepted(&report("trait_no_longer_dyn_compatible", &["Outlives", "DynLock"])));
        assert!(!is_accepted(&(listed + &report("trait_missing", &["Outlives"]))));
    }
}
