//! Measures what each feature of `lockset` adds to a build.

use std::collections::BTreeSet;
use std::fs;

use super::pages::block;
use crate::Result;
use crate::process::{cargo, output_of, run as run_command, target_dir};

/// Measures a clean build of `lockset` with each feature alone: its crates, and its processor time.
pub(super) fn measure() -> Result<String> {
    let mut table = String::from(
        "| CPU time of a clean build, in seconds. Lower is better. | `lockset` with this feature |\n\
         |---|---|\n",
    );
    let others =
        ["etcd-client", "redis-tls", "sqlx-postgres", "sqlx-mysql", "serde", "tracing", "metrics"];
    for feature in [""].into_iter().chain(CLIENTS.iter().map(|client| client.0)).chain(others) {
        let name = if feature.is_empty() { "No feature".into() } else { format!("`{feature}`") };
        let seconds = processor_time_of_a_build(feature)?;
        table += &format!("| {name}: {} crates | {seconds:.0} |\n", crates(feature)?.len());
    }
    print!("\n{table}");
    Ok(block("build-cost", &format!("The builds use the profile `dev`.\n\n{table}")))
}

/// Each feature that adds the client library of a server, and the crate of that library.
const CLIENTS: &[(&str, &str)] = &[
    ("sqlite", "rusqlite"),
    ("redis", "redis"),
    ("etcd", "tonic"),
    ("zookeeper", "zookeeper-client"),
    ("postgres", "tokio-postgres"),
    ("mysql", "mysql_async"),
];

fn lockset_with(feature: &str) -> [&str; 5] {
    ["--package", "lockset", "--no-default-features", "--features", feature]
}

fn crates(feature: &str) -> Result<Vec<String>> {
    let tree = ["tree", "--edges", "normal", "--prefix", "none", "--format", "{p}"];
    let tree = output_of(cargo(&tree).args(lockset_with(feature)))?;
    // A line begins with `name vVERSION`. It ends with ` (*)` if the crate's dependencies are
    // listed above. Two versions of a crate count as two crates.
    let crates: BTreeSet<_> = tree.lines().map(|line| line.trim_end_matches(" (*)")).collect();
    let name = |line: &str| line.split(' ').next().unwrap_or_default().to_owned();
    Ok(crates.into_iter().map(name).collect())
}

/// Returns the processor time of a clean build, in seconds. Linux counts 100 ticks a second.
fn processor_time_of_a_build(feature: &str) -> Result<f64> {
    let home = target_dir()?.join("lockset-features");
    if home.exists() {
        fs::remove_dir_all(&home)?;
    }
    let before = ticks_of_children()?;
    let mut build = cargo(&["build", "--quiet"]);
    run_command(build.args(lockset_with(feature)).env("CARGO_TARGET_DIR", &home))?;
    let after = ticks_of_children()?;
    fs::remove_dir_all(&home)?;
    Ok((after - before) / 100.0)
}

/// Returns the processor time of all child processes that have ended, and of their children, in
/// clock ticks.
fn ticks_of_children() -> Result<f64> {
    let stat = fs::read_to_string("/proc/self/stat")?;
    // The second field, the program's name, may contain spaces, so only the fields after it are
    // split. So `cutime` and `cstime` (fields 16 and 17) are words 14 and 15 of the split.
    let words = stat.rsplit_once(") ").map_or("", |(_, words)| words).split(' ');
    let ticks = words.skip(13).take(2).map(str::parse::<f64>).sum::<std::result::Result<f64, _>>();
    Ok(ticks?)
}

#[cfg(test)]
mod tests {
    use super::{CLIENTS, crates};

    #[test]
    fn each_feature_adds_only_its_own_client() {
        for feature in CLIENTS.iter().map(|(feature, _)| *feature).chain([""]) {
            let crates = crates(feature).unwrap();
            let is_brought = |client: &str| crates.iter().any(|name| name == client);
            let brought = CLIENTS.iter().filter(|(_, client)| is_brought(client));
            let brought: Vec<&str> = brought.map(|(feature, _)| *feature).collect();
            let right: Vec<&str> = [feature].into_iter().filter(|name| !name.is_empty()).collect();
            assert_eq!(brought, right);
        }
    }
}
