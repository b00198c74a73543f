//! `cargo xtask platforms` builds the crates for Windows and tests them under Wine, and checks
//! their types for macOS. It works in a small Debian of its own, which `platforms.sh` creates.

use std::fs;
use std::process::Command;
use std::time::Duration;

use crate::Result;
use crate::process::{Ending, files_of_the_tree, is_installed, run_bounded, say, target_dir};
use crate::report::Tally;

/// Checks both systems with these features. Fails on a machine that cannot do that.
pub(crate) fn prove(features: &str) -> Result<Tally> {
    if let Some(why) = obstacle() {
        return Err(why.into());
    }
    let cargo = |words, target| cargo(words, target, features);
    let mut tally = Tally::of_command(&mut debian(&["setup"])?)?;
    // Windows is tested even if the check for macOS fails.
    tally += Tally::of_command(&mut cargo(&["check", "--bins"], MACOS)?).unwrap_or(Tally::FAILED);
    tally += Tally::of_command(&mut cargo(&["test", "--no-run"], WINDOWS)?)?;
    tally += test(cargo(&["test", "--no-fail-fast"], WINDOWS)?)?.unless_empty()?;
    Ok(tally)
}

const WINDOWS: &str = "x86_64-pc-windows-gnu";
const MACOS: &str = "aarch64-apple-darwin";

/// The crates whose tests run under Wine. They depend on all other published crates.
pub(crate) const TESTED: &[&str] = &[
    "lockset-sync",
    "lockset-mutex",
    "lockset-semaphore",
    "lockset-file",
    "lockset-remote",
    "lockset-cli",
];

/// All features except `zookeeper-tls`, which compiles a large C library.
pub(crate) const ALL: &str = "lockset-cli/default,lockset/metrics,lockset/serde,lockset/tracing,\
    lockset/etcd-tls,lockset/redis-connection-manager,lockset/sqlx-mysql,lockset/sqlx-postgres";

/// The features whose libraries the tests need anyway. The others would add minutes.
pub(crate) const CHEAP: &str =
    "lockset-cli/mysql,lockset-cli/postgres,lockset/metrics,lockset/serde,lockset/tracing";

/// Begins the comment that says why the next test, module or file is not compiled for Windows.
const REASON: &str = "// Not on Windows: ";

/// The limit against hangs, for all tests together.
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
    command.arg("crates/dev/xtask/platforms.sh").arg(target_dir()?.join("platforms")).args(words);
    Ok(command)
}

/// All commands for a target select the same packages and features, so nothing is built twice.
fn cargo(words: &[&str], target: &str, features: &str) -> Result<Command> {
    let mut cargo = debian(&["cargo"])?;
    cargo.args(words).args(["--locked", "--target", target, "--lib", "--test", "all"]);
    cargo.args(TESTED.iter().flat_map(|package| ["--package", package]));
    cargo.args(["--no-default-features", "--features", features]);
    Ok(cargo)
}

fn test(mut cargo: Command) -> Result<Tally> {
    // Many tests mostly wait.
    say(cargo.args(["--", "--test-threads", "4"]));
    let log = target_dir()?.join("platforms/wine.log");
    let ending = run_bounded(&mut cargo, LIMIT, &log)?;
    let output = String::from_utf8_lossy(&fs::read(&log)?).into_owned();
    let says_much = |line: &&str| !line.is_empty() && !line.ends_with("... ok");
    output.lines().filter(says_much).for_each(|line| println!("{line}"));
    let mut tally: Tally = output.lines().filter_map(Tally::from_line).sum();
    if !matches!(ending, Ending::Success) {
        // A program that aborts or hangs prints no count of failures.
        tally.failed = tally.failed.max(1);
        return Ok(tally);
    }
    println!("\nThese tests are not compiled for Windows:");
    for file in files_of_the_tree()? {
        if TESTED.iter().any(|package| file.starts_with(format!("crates/{package}/tests/all"))) {
            for (name, reason) in left_out(&fs::read_to_string(&file)?, &output) {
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
