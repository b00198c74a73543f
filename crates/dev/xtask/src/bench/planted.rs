//! `cargo xtask bench --planted` checks that the comparison finds a lock that is slower on purpose,
//! and reports no difference between equal locks.

use std::fs;
use std::path::Path;
use std::process::Command;

use super::build;
use crate::Result;
use crate::copy::Copy;
use crate::process::{cargo, output_of, say};
use crate::report::Tally;

pub(super) fn run() -> Result<Tally> {
    [calibrate(), detect_a_regression()].into_iter().sum()
}

/// Checks the verdicts within one run.
fn calibrate() -> Result<Tally> {
    let run = ["run", "--release", "--package=lockset-compare", "--example=calibration"];
    Tally::of_command(&mut cargo(&run))
}

/// Checks that `--baseline` detects a regression.
///
/// In a copy of the tree, the unlock of `Mutex` gets an unnecessary memory fence. Three short runs
/// follow: without the fence, with it, and without it again. The second run must be reported as
/// worse than the first, and the third as unchanged.
///
/// Only the uncontended scenario is checked, because the fence dominates the time there.
fn detect_a_regression() -> Result<Tally> {
    let copy = Copy::new(0)?;
    let home = copy.target_dir.join("bench");
    fs::create_dir_all(&home)?;
    let program = |name| -> Result<_> {
        let kept = home.join(name);
        fs::copy(
            build(&copy.tree, &copy.target_dir, "lockset-compare", "lockset-compare")?,
            &kept,
        )?;
        Ok(kept)
    };
    let healthy = program("healthy")?;
    let planted = copy.with_patch(Path::new(FENCE), || program("planted"))?;

    let first = home.join("first");
    measure(&healthy, &first, None)?;
    let worse = measure(&planted, &home.join("second"), Some(&first))?;
    let same = measure(&healthy, &home.join("third"), Some(&first))?;
    let is_it = |line: &&String| line.starts_with("WORSE") && line.contains(FIGURE);
    let found = worse.iter().find(is_it);
    println!("\n{FENCE} ... {}", found.map_or("NOT REPORTED", String::as_str));
    let mut tally = if found.is_some() { Tally::PASSED } else { Tally::FAILED };
    println!("the unchanged program again ... figures reported as changed: {}", same.len());
    same.iter().for_each(|line| println!("  {line}"));
    tally += if same.is_empty() { Tally::PASSED } else { Tally::FAILED };
    Ok(tally)
}

/// Measures with this program, and returns the significant changes from the baseline.
fn measure(program: &Path, out: &Path, baseline: Option<&Path>) -> Result<Vec<String>> {
    let mut command = Command::new(program);
    command.args(WORDS).arg("--out").arg(out);
    if let Some(baseline) = baseline {
        command.arg("--baseline").arg(baseline.join("figures.json"));
    }
    say(&command);
    let text = output_of(&mut command)?;
    let changes = text.lines().map(str::trim);
    let changes = changes.filter(|line| line.starts_with("WORSE") || line.starts_with("better"));
    Ok(changes.map(str::to_owned).collect())
}

const FENCE: &str = "benches/instructions/regressions/unlock-with-fence.patch";

/// The arguments for a short run, which measures only our mutexes and one rival. With so few locks,
/// a round is short, and a disturbance of the machine slows all locks equally.
const WORDS: &[&str] =
    &["--full", "--only=mutex", "--against=parking_lot", "--scenario=uncontended"];

/// The figure that must be reported as worse.
const FIGURE: &str = "mutex/Mutex, uncontended: rate";
