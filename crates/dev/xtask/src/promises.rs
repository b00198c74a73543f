//! Checks what users rely on: programs, scripts and data of earlier releases still work, every
//! public item is kept, and a program can be built with the packages.
//!
//! `crates/dev/compat/README.md` says what is checked, and what to do at a release.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use crate::process::{cargo, empty_dir, output_of, run as run_command, say, target_dir};
use crate::programs::Program;
use crate::report::Tally;
use crate::tools::ensure_tool;
use crate::{Result, test};

/// The commits of the releases with which the API and the command are compared. 0.1.0 has no
/// `lockset run`, and 0.1.1 has all its public items.
const RELEASES: &[&str] = &[
    "0602151066469e134c6460a395c220fda4549a2f", // 0.1.1
    "ccab69f1f34eac94c437d55e6d742044968a750e", // 0.1.2
    "a4693cf4e508c046bec46ac643a0a38bca693395", // 0.1.3
    "f93ea46ccf294bd019a4ebc99e7dd0218c311ec0", // 0.1.4
];

/// The packages that users get: the libraries, and the command.
pub(crate) const PUBLISHED: &[&str] = &[
    "lockset",
    "lockset-api",
    "lockset-checked",
    "lockset-compare",
    "lockset-conformance",
    "lockset-file",
    "lockset-mutex",
    "lockset-remote",
    "lockset-semaphore",
    "lockset-sync",
    "lockset-trace",
    "lockset-diagnostics",
    "lockset-cli",
];

/// The published packages without the command.
pub(crate) const LIBRARIES: &[&str] = PUBLISHED.split_at(PUBLISHED.len() - 1).0;

/// The features of [`RELEASES`] whose public items are compared. `zookeeper-tls` is left out,
/// because it would build another cryptography library. It adds only one public method, which
/// `compat` calls.
const FEATURES: &str = "asymmetric,etcd-tls,metrics,mysql-tls,postgres-tls,\
    redis-connection-manager,redis-tls,redlock,serde,sqlx-mysql,sqlx-postgres,tracing,zookeeper";

/// A program that depends on Lockset's packages, as a user's program does. Its manifest expects the
/// packages' directories next to the program's directory.
pub(crate) const USER: &str = "crates/dev/compat/user";

const COMPAT: &str = "crates/dev/compat";

/// Crates that only Lockset's own tests need. Users must not have to build them.
const CHECKERS: &[&str] = &["loom", "shuttle"];

/// Runs the programs and scripts of earlier releases, and checks that this version can use the data
/// that those releases stored.
pub(crate) fn run() -> Result<Tally> {
    let (programs, command) = build()?;
    let mut tally = check(&mut Program::named(&programs, "api")?.command())?;
    for script in ["cli.sh", "cli-locks.sh"] {
        tally += check(Command::new(Path::new(COMPAT).join(script)).arg(&command))?;
    }
    for release in fs::read_dir(fs::canonicalize(COMPAT)?.join("data"))? {
        let mut stored = Program::named(&programs, "stored")?.command();
        tally += check(stored.arg("check").arg(release?.path()))?;
    }
    Ok(tally)
}

/// Lets the command of each of [`RELEASES`] and today's command use the same locks.
pub(crate) fn upgrade() -> Result<Tally> {
    RELEASES.iter().map(|release| upgrade_from(release)).sum()
}

/// Runs ordinary scripts on the command of each of [`RELEASES`] and on today's, and compares them.
pub(crate) fn scripts() -> Result<Tally> {
    let earlier = RELEASES.iter().copied().map(command_of).collect::<Result<Vec<_>>>()?;
    let (_, today) = build()?;
    let script = Path::new(COMPAT).join("scripts/compare.py");
    check(Command::new("python3").arg(script).arg(today).args(earlier))
}

fn upgrade_from(release: &str) -> Result<Tally> {
    let old = command_of(release)?;
    let (programs, new) = build()?;
    check(Program::named(&programs, "old-and-new")?.command().arg(old).arg(new))
}

/// Builds the command of a release, and returns its path.
fn command_of(release: &str) -> Result<PathBuf> {
    let target = target_dir()?;
    let home = target.join("releases").join(release);
    let old = home.join("lockset");
    if !old.exists() {
        let source = home.join("source");
        unpack_release(release, &source)?;
        // Both trees share their compiled dependencies.
        let mut build = cargo(&["build", "--quiet", "--locked", "--package", "lockset-cli"]);
        run_command(build.current_dir(source).env("CARGO_TARGET_DIR", &target))?;
        fs::rename(target.join("debug/lockset"), &old)?;
    }
    Ok(old)
}

/// Builds the programs of `compat` and the command. Returns those programs and the command's path.
fn build() -> Result<(Vec<Program>, PathBuf)> {
    // Cargo builds the command for its tests `all`. In the gate, `test --servers` has built them.
    let targets = ["api", "stored", "old-and-new", "all"].map(|target| ["--test", target]);
    Ok((test::servers::build(targets.as_flattened())?, target_dir()?.join("debug/lockset")))
}

/// Runs a program that prints a line `ok ...` or `FAILED ...` for each of its checks.
fn check(program: &mut Command) -> Result<Tally> {
    let output = program.env("RUST_BACKTRACE", "0").output()?;
    let text = text(&output.stdout) + &text(&output.stderr);
    print!("{text}");
    let count = |word| text.lines().filter(|line| line.starts_with(word)).count() as u32;
    let tally = Tally::new(count("ok "), count("FAILED "));
    if output.status.success() || tally.failed > 0 {
        tally.unless_empty()
    } else {
        Ok(Tally::FAILED)
    }
}

/// Writes the files of a release into `folder`. Fails in a clone that lacks that commit.
fn unpack_release(release: &str, folder: &Path) -> Result<()> {
    empty_dir(folder.to_owned())?;
    let archive = folder.with_extension("tar");
    let mut git = Command::new("git");
    git.args(["archive", "--output"]).arg(&archive).arg(release).stderr(Stdio::null());
    if !git.status()?.success() {
        return Err(format!(
            "this clone lacks an earlier release, commit {release}; run `git fetch --unshallow`"
        )
        .into());
    }
    output_of(Command::new("tar").arg("-xf").arg(&archive).arg("-C").arg(folder)).map(drop)
}

/// Compares the public API of the libraries with their API at each of [`RELEASES`].
pub(crate) fn semver() -> Result<Tally> {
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

/// Packages the published crates, and builds and runs a program that depends on the packages as
/// users get them: unpacked, and outside the workspace.
pub(crate) fn packages() -> Result<Tally> {
    let target = target_dir()?;
    let packages = target.join("package");
    if packages.exists() {
        fs::remove_dir_all(&packages)?;
    }
    // Cargo would verify each package by building it, which takes many minutes. The program below
    // builds only the packages that it needs, and each of them once.
    let mut package = cargo(&["package", "--allow-dirty", "--no-verify", "--quiet"]);
    run_command(package.args(PUBLISHED.iter().flat_map(|package| ["--package", package])))?;

    let home = empty_dir(target.join("user"))?;
    for file in fs::read_dir(packages)? {
        unpack(&file?.path(), &home)?;
    }
    run_command(Command::new("cp").args(["-R", USER]).arg(&home))?;
    let user = home.join("user");
    // The program uses the versions that the workspace is tested with. Cargo removes unneeded
    // packages from this copy of `Cargo.lock`.
    fs::copy("Cargo.lock", user.join("Cargo.lock"))?;
    run_command(cargo(&["run"]).current_dir(&user).env("CARGO_TARGET_DIR", &target))?;

    let lock = fs::read_to_string(user.join("Cargo.lock"))?;
    for name in CHECKERS {
        if lock.contains(&format!("name = \"{name}\"\n")) {
            return Err(format!("users have to build `{name}`: see {}", user.display()).into());
        }
    }
    Ok(Tally::PASSED)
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

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// Unpacks `NAME-VERSION.crate` into the directory `NAME`, and ignores other files.
fn unpack(file: &Path, home: &Path) -> Result<()> {
    let stem = file.file_stem().unwrap_or_default().to_string_lossy();
    let (Some("crate"), Some((name, _))) =
        (file.extension().and_then(|extension| extension.to_str()), stem.rsplit_once('-'))
    else {
        return Ok(());
    };
    let folder = home.join(name);
    fs::create_dir_all(&folder)?;
    let mut tar = Command::new("tar");
    // All files of a package have the same old date. Without `-m`, Cargo would take them for
    // unchanged, and reuse an earlier build.
    tar.arg("-xmf").arg(file).arg("-C").arg(folder).arg("--strip-components=1");
    output_of(&mut tar).map(drop)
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
