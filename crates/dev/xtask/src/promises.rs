//! Checks that the stored data of every release opens, and that the command of the last release
//! and its scripts work beside today's.
//!
//! `crates/dev/compat/README.md` says what is checked, and what to do at a release.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::process::{cargo, empty_dir, run as run_command, target_dir};
use crate::programs::Program;
use crate::releases::{LAST_RELEASE, unpack_last_release};
use crate::report::Tally;
use crate::{Result, test};

const COMPAT: &str = "crates/dev/compat";

/// Checks the flags, exit codes and JSON of the command, and the data that each release has stored.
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

/// Lets the command of the last release and today's command use the same locks.
pub(crate) fn upgrade() -> Result<Tally> {
    let old = released_command()?;
    let (programs, new) = build()?;
    check(Program::named(&programs, "old-and-new")?.command().arg(old).arg(new))
}

/// Runs ordinary scripts on the command of the last release and on today's, and compares them.
pub(crate) fn scripts() -> Result<Tally> {
    let old = released_command()?;
    let (_, new) = build()?;
    let script = Path::new(COMPAT).join("scripts/compare.py");
    check(Command::new("python3").arg(script).arg(old).arg(new))
}

/// Builds the command of the last release, and returns its path.
fn released_command() -> Result<PathBuf> {
    let target = target_dir()?;
    let home = target.join("releases").join(LAST_RELEASE);
    let old = home.join("lockset");
    if !old.exists() {
        let source = empty_dir(home.join("source"))?;
        unpack_last_release(&["."], &source)?;
        // Both trees share their compiled dependencies.
        let mut build = cargo(&["build", "--quiet", "--locked", "--package", "lockset-cli"]);
        // Inside `source`, Cargo would have to merge both trees' settings, which may not fit.
        build.arg("--manifest-path").arg(source.join("Cargo.toml"));
        run_command(build.env("CARGO_TARGET_DIR", &target))?;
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
