//! `cargo xtask platforms` checks the types of the whole workspace for Windows and macOS, and those
//! of the libraries for more targets. It runs the tests, the tour and the loom models under Wine.
//! It works in a small Debian of its own, which `platforms.sh` creates.

use std::fs;
use std::process::Command;
use std::time::Duration;

use crate::Result;
use crate::models::{self, Code};
use crate::process::{Ending, files_of_the_tree, is_installed, run, run_bounded, say, target_dir};
use crate::programs::processors;
use crate::releases::PUBLISHED;
use crate::report::Tally;

/// Checks all targets, Windows and macOS with these features. Fails on a machine that cannot do
/// that.
pub(crate) fn prove(features: &str) -> Result<Tally> {
    let workspace = set_up(features)?;
    let mut tally = check_types(&workspace)?;
    tally += run_under_wine(&workspace)?;
    Ok(tally)
}

/// Does the part of [`prove`] that checks the types.
pub(crate) fn prove_types(features: &str) -> Result<Tally> {
    check_types(&set_up(features)?)
}

/// Does the part of [`prove`] that runs the examples of the docs.
pub(crate) fn prove_snippets(features: &str) -> Result<Tally> {
    run_snippets(&set_up(features)?)
}

/// Creates the small Debian. Returns the options of Cargo that select the workspace.
fn set_up(features: &str) -> Result<[&str; 4]> {
    if let Some(why) = obstacle() {
        return Err(why.into());
    }
    run(&mut debian(&["setup"])?)?;
    Ok(["--workspace", "--no-default-features", "--features", features])
}

/// The script that creates the small Debian.
pub(crate) const SCRIPT: &str = "crates/dev/xtask/platforms.sh";

const WINDOWS: &str = "x86_64-pc-windows-gnu";
const MACOS: &str = "aarch64-apple-darwin";

/// The other rows of the table in `docs/src/platforms.md`: a target, and what builds for it.
const OTHERS: &[(&str, &[&str])] = &[
    ("x86_64-pc-windows-msvc", WITHOUT_C),
    ("aarch64-unknown-linux-musl", WITHOUT_C),
    ("i686-unknown-linux-gnu", WITHOUT_C),
    ("aarch64-linux-android", WITHOUT_C),
    ("x86_64-unknown-freebsd", WITHOUT_C),
    ("wasm32-unknown-unknown", &["--package", "lockset-mutex", "--package", "lockset-semaphore"]),
];

const WITHOUT_C: &[&str] = &["--package", "lockset", "--no-default-features"];

/// The folders of the packages whose tests do not run under Wine.
pub(crate) const NOT_UNDER_WINE: &[&str] = &[
    // Their tests start Cargo, rustc or git, which Wine does not have.
    "crates/course/book",
    "crates/course/learn",
    "crates/dev/xtask",
    // `learn` tests it, in the reader's copy.
    "crates/course/four-locks",
    // They only compute, and take minutes to build.
    "crates/dev/fuzz",
    "crates/dev/protocols",
    "crates/dev/simulation",
];

/// All features except `zookeeper-tls`, which compiles a large C library.
pub(crate) const ALL: &str = "lockset-cli/default,lockset/metrics,lockset/serde,lockset/tracing,\
    lockset/etcd-client-tls,lockset/redis-connection-manager,lockset/sqlx-mysql,\
    lockset/sqlx-postgres";

/// The features that some test needs. TLS and sqlx would add minutes.
pub(crate) const CHEAP: &str = "lockset-cli/etcd,lockset-cli/mysql,lockset-cli/postgres,\
    lockset-cli/zookeeper,lockset/metrics,lockset/serde,lockset/tracing";

/// Begins the comment that says why the next test, module or file is not compiled for Windows.
const REASON: &str = "// Not on Windows: ";

/// The limit against hangs, for one `cargo test` with its build.
const LIMIT: Duration = Duration::from_secs(30 * 60);

/// Returns why this machine cannot create the small Debian.
fn obstacle() -> Option<&'static str> {
    let mut unshare = Command::new("unshare");
    unshare.args(["--mount", "--pid", "--net", "--fork", "true"]);
    let keys = fs::exists("/usr/share/keyrings/debian-archive-keyring.gpg").unwrap_or(false);
    if !(cfg!(target_arch = "x86_64") && keys && is_installed("apt-get")) {
        Some("Windows and macOS are checked only on Debian for x86-64")
    } else if !is_installed("wget") {
        Some("to check Windows and macOS, install wget")
    } else if !unshare.output().is_ok_and(|done| done.status.success()) {
        Some("to check Windows and macOS, run this as root, with permission to use `unshare`")
    } else {
        None
    }
}

fn debian(words: &[&str]) -> Result<Command> {
    let mut command = Command::new("bash");
    command.arg(SCRIPT).arg(target_dir()?.join("platforms")).args(words);
    Ok(command)
}

fn cargo(verb: &str, target: &str) -> Result<Command> {
    debian(&["cargo", verb, "--locked", "--target", target])
}

/// Like [`cargo`], for the loom models.
fn cargo_loom(verb: &str, target: &str) -> Result<Command> {
    let mut cargo = cargo(verb, target)?;
    cargo.arg(r#"--config=build.rustflags=["--cfg=lockset_loom"]"#);
    cargo.args(models::options(models::PACKAGES, "loom", &Code::Plain));
    Ok(cargo)
}

/// Runs one check. A failure does not stop the later checks.
fn check(command: &mut Command) -> Tally {
    Tally::of_command(command).unwrap_or(Tally::FAILED)
}

fn check_types(workspace: &[&str]) -> Result<Tally> {
    run(&mut debian(&["types", MACOS])?)?;
    let mut tally = check(&mut cargo_loom("check", MACOS)?);
    for target in [MACOS, WINDOWS] {
        tally +=
            check(cargo("check", target)?.args(workspace).args(["--all-targets", "--keep-going"]));
    }
    for &(target, packages) in OTHERS {
        run(&mut debian(&["types", target])?)?;
        tally += check(cargo("check", target)?.args(packages));
    }
    Ok(tally)
}

fn run_under_wine(workspace: &[&str]) -> Result<Tally> {
    // A test loads this library, and cannot build it under Wine.
    let plugin = ["--package=lockset-diagnostics", "--example=plugin", "--crate-type=cdylib"];
    run(cargo("rustc", WINDOWS)?.args(plugin))?;
    // Many tests mostly wait.
    let (mut tally, output) = test(cargo_test(workspace, "--tests")?, "tests", 4)?;
    if tally.failed == 0 {
        tally += list_left_out(&output)?;
    }
    tally += run_snippets(workspace)?;
    // The tour.
    tally += check(&mut cargo("run", WINDOWS)?);
    tally += test(cargo_loom("test", WINDOWS)?, "loom", processors())?.0;
    Ok(tally)
}

fn run_snippets(workspace: &[&str]) -> Result<Tally> {
    // For another target, rustdoc runs all examples in one process, and some change its directory.
    Ok(test(cargo_test(workspace, "--doc")?, "docs", 1)?.0)
}

fn cargo_test(workspace: &[&str], selection: &str) -> Result<Command> {
    let mut tests = cargo("test", WINDOWS)?;
    tests.args(workspace).arg(selection);
    tests.args(["--features", "lockset/_system-tests,lockset-remote/_system-tests"]);
    let left_out = NOT_UNDER_WINE.iter().filter_map(|folder| folder.rsplit('/').next());
    tests.args(left_out.flat_map(|package| ["--exclude", package]));
    Ok(tests)
}

/// Runs `cargo test`. Returns its result and its output, which it also keeps in `NAME.log`.
fn test(mut cargo: Command, name: &str, threads: usize) -> Result<(Tally, String)> {
    say(cargo.args(["--no-fail-fast", "--", "--test-threads", &threads.to_string()]));
    let log = target_dir()?.join(format!("platforms/{name}.log"));
    let ending = run_bounded(&mut cargo, LIMIT, &log)?;
    let output = String::from_utf8_lossy(&fs::read(&log)?).into_owned();
    let says_much = |line: &&str| !line.is_empty() && !line.ends_with("... ok");
    output.lines().filter(says_much).for_each(|line| println!("{line}"));
    let mut tally: Tally = output.lines().filter_map(Tally::from_line).sum();
    if !matches!(ending, Ending::Success) {
        // A program that aborts or hangs prints no count of failures.
        tally.failed = tally.failed.max(1);
    }
    Ok((tally.unless_empty()?, output))
}

/// Prints the tests of the published crates that `output` lacks. Each without a reason is a
/// failure.
fn list_left_out(output: &str) -> Result<Tally> {
    let mut tally = Tally::default();
    println!("\nThese tests are not compiled for Windows:");
    for file in files_of_the_tree()? {
        if PUBLISHED.iter().any(|package| file.starts_with(format!("crates/{package}/tests/all"))) {
            for (name, reason) in left_out(&fs::read_to_string(&file)?, output) {
                let missing = format!("FAILED: say why, in a comment `{REASON}...`");
                println!("{}: {name}: {}", file.display(), reason.unwrap_or(&missing));
                tally.failed += u32::from(reason.is_none());
            }
        }
    }
    Ok(tally)
}

/// Returns the tests and suites of a file that the output does not mention, each with its reason.
fn left_out<'s>(source: &'s str, output: &str) -> Vec<(&'s str, Option<&'s str>)> {
    let (mut found, mut reason, mut of_file, mut is_test) = (Vec::new(), None, None, false);
    for line in source.lines() {
        let code = line.trim_start();
        reason = code.strip_prefix(REASON).or(reason);
        of_file = of_file.or(reason.filter(|_| code.starts_with("#![cfg(")));
        is_test |= code == "#[test]";
        let name = match code.split_once(['(', ' ']) {
            Some(("fn", rest)) if std::mem::take(&mut is_test) => rest.split('(').next(),
            Some(("suite!", rest)) => rest.split(':').next(),
            _ => None,
        };
        let has_run = |name: &&str| {
            let around = [(" ", " "), (":", " "), (" ", ":"), (":", ":")];
            around.iter().any(|(before, after)| output.contains(&format!("{before}{name}{after}")))
        };
        let is_name = |name: &&str| name.chars().all(|c| c.is_alphanumeric() || c == '_');
        let name = name.filter(is_name).filter(|name| !has_run(name));
        found.extend(name.map(|name| (name, of_file.or(reason))));
        // A reason ends with its item.
        if line == code && (line.ends_with('}') || line.ends_with(");")) {
            reason = None;
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::left_out;

    #[test]
    fn a_test_that_has_not_run_is_listed_with_the_reason_of_its_item() {
        let source = "// Not on Windows: it forks.\nmod m {\n    #[test]\n    fn a() {}\n}\n\
            #[test]\nfn b() {\n}\nfn helper() {}\n#[test]\nfn c() {\n}\nsuite!(d: D => lock);\n";
        let expected = [("a", Some("it forks.")), ("b", None), ("d", None)];
        assert_eq!(left_out(source, "test file::c ... ok\ntest ab ... ok"), expected);
    }
}
