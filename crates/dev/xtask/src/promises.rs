//! Checks what users rely on: programs, scripts and data of earlier releases still work.
//!
//! `crates/dev/compat/README.md` says what is checked, and what to do at a release.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::process::{cargo, run as run_command, target_dir};
use crate::programs::Program;
use crate::releases::{RELEASES, unpack_release};
use crate::report::Tally;
use crate::{Result, test};

const COMPAT: &str = "crates/dev/compat";

/// Runs the programs and scripts of earlier releases, and checks that this version can use the data
/// that those releases stored.
pub(crate) fn run() -> Result<Tally> {
    let (programs, command) = build()?;
    let mut tally = Tally::default();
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
    let targets = ["stored", "old-and-new", "all"].map(|target| ["--test", target]);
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

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}
