//! Finds criterion's folder, and reads the estimates that criterion has saved there.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::SystemTime;
use std::{env, fs};

use serde_json::Value;

/// The latest result of one benchmark.
#[derive(PartialEq)]
pub(super) struct Estimate {
    pub(super) group: String,
    pub(super) lock: String,
    /// The time that criterion has printed.
    pub(super) nanoseconds: f64,
    /// The benchmark's folder, inside that of its group. Criterion alters the names of both.
    pub(super) folder: PathBuf,
    /// Tells this result from an equal one of another run.
    written: SystemTime,
}

impl Estimate {
    /// Returns all estimates in criterion's folder `home`, also those of earlier runs.
    pub(super) fn all(home: &Path) -> Vec<Self> {
        children(home).flat_map(|group| children(&group)).filter_map(Self::read).collect()
    }

    fn read(folder: PathBuf) -> Option<Self> {
        let names = json(&folder.join("new/benchmark.json"))?;
        let file = folder.join("new/estimates.json");
        let estimates = json(&file)?;
        // Criterion prints the slope if its samples have different lengths, and else the mean.
        let time = ["slope", "mean"].iter().find_map(|it| estimates[it]["point_estimate"].as_f64());
        Some(Self {
            group: names["group_id"].as_str()?.to_owned(),
            lock: names["function_id"].as_str()?.to_owned(),
            nanoseconds: time?,
            written: written(&file)?,
            folder,
        })
    }
}

/// Returns Cargo's target directory, which has criterion's folder by default.
pub(super) fn target_dir() -> PathBuf {
    let from_cargo = || {
        let mut cargo = Command::new(env::var_os("CARGO")?);
        let output = cargo.args(["metadata", "--no-deps", "--format-version=1"]).output().ok()?;
        let metadata: Value = serde_json::from_slice(&output.stdout).ok()?;
        metadata["target_directory"].as_str().map(PathBuf::from)
    };
    let given = env::var_os("CARGO_TARGET_DIR").map(PathBuf::from);
    given.or_else(from_cargo).unwrap_or_else(|| "target".into())
}

/// Returns when a file was last written; `None` if it does not exist.
pub(super) fn written(path: &Path) -> Option<SystemTime> {
    fs::metadata(path).and_then(|file| file.modified()).ok()
}

/// Returns the paths in a folder. A file or a missing folder has none.
fn children(folder: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path())
}

fn json(path: &Path) -> Option<Value> {
    serde_json::from_slice(&fs::read(path).ok()?).ok()
}
