//! Builds the published crates with the lowest versions of the dependencies that they declare.
//!
//! A program outside the workspace depends on the crates. Cargo finds the lowest versions that this
//! program can have, and the program then requires exactly those of Lockset's direct dependencies.
//! All other crates stay on their newest versions, because many declare lower bounds that are
//! wrong.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs;
use std::path::PathBuf;
use std::process::Command;

use serde_json::{Value, json};

use crate::process::{cargo, empty_dir, members, output_of, target_dir};
use crate::releases::{PUBLISHED, USER};
use crate::report::Tally;
use crate::{Result, root};

/// Builds ever more of Lockset. One build would not do: a client library that needs a recent tokio
/// would hide the bound that applies without that library.
pub(crate) fn prove() -> Result<Tally> {
    let members = members()?;
    let published = members.iter().filter(|member| is_published(member));
    let with_all_features = published.map(|member| {
        let features = member["features"].as_object().into_iter().flat_map(|all| all.keys());
        dependency(text(&member["name"]), &features.map(String::as_str).collect::<Vec<_>>())
    });

    let small = dependency("lockset-file", &["serde"]) + &dependency("lockset-mutex", &[]);
    let usual = ["metrics", "redis", "redlock", "serde", "tracing"];
    let builds = [
        ("small", small, &["check", "--package=lockset-file", "--package=lockset-mutex"][..]),
        // The SQLite of the lowest rusqlite has the WAL-reset bug.
        ("usual", dependency("lockset", &usual), &["run", "old-sqlite"]),
        (
            "whole",
            with_all_features.collect(),
            &["check", "--package=user", "--package=lockset-cli"],
        ),
    ];
    let mut tally = Tally::default();
    for (name, dependencies, args) in builds {
        let program = Program::new(name, &dependencies)?;
        program.require(&program.lowest_versions()?)?;
        tally += Tally::of_command(program.cargo(args)?.env("CARGO_TERM_QUIET", "true"))
            .unwrap_or(Tally::FAILED);
    }
    Ok(tally)
}

/// The names of crates, each with a version.
type Versions = BTreeMap<String, String>;

/// The code of [`USER`], with a manifest of its own.
struct Program {
    folder: PathBuf,
    manifest: String,
}

impl Program {
    fn new(name: &str, dependencies: &str) -> Result<Self> {
        let folder = empty_dir(target_dir()?.join("lowest").join(name))?;
        let main = json!(root().join(USER).join("src/main.rs"));
        let manifest = format!(
            "[workspace]\n[package]\nname = 'user'\nedition = '2024'\n\
             [[bin]]\nname = 'user'\npath = {main}\n[profile.dev]\ndebug = false\n\
             [dependencies]\ntempfile = '3'\n{dependencies}"
        );
        fs::write(folder.join("Cargo.toml"), &manifest)?;
        Ok(Self { folder, manifest })
    }

    fn cargo(&self, args: &[&str]) -> Result<Command> {
        let mut cargo = cargo(args);
        cargo.current_dir(&self.folder).env("CARGO_TARGET_DIR", target_dir()?.join("lowest"));
        Ok(cargo)
    }

    /// Returns the lowest possible version of each crate that Lockset uses directly in this
    /// program.
    fn lowest_versions(&self) -> Result<Versions> {
        let mut cargo = self.cargo(&["metadata", "--quiet", "--format-version=1"])?;
        // With `RUSTC_BOOTSTRAP`, the stable Cargo accepts the option.
        let metadata = output_of(cargo.arg("-Zminimal-versions").env("RUSTC_BOOTSTRAP", "1"))?;
        let metadata: Value = serde_json::from_str(&metadata)?;
        let package = |id: &Value| list(&metadata["packages"]).find(|package| package["id"] == *id);
        let versions: Versions = list(&metadata["resolve"]["nodes"])
            .filter(|node| package(&node["id"]).is_some_and(is_published))
            .flat_map(|node| list(&node["dependencies"]).filter_map(package))
            .filter(|used| !is_published(used))
            .map(|used| (text(&used["name"]).into(), text(&used["version"]).into()))
            .collect();
        if versions.is_empty() { Err("found no dependencies".into()) } else { Ok(versions) }
    }

    /// Makes the program require exactly these versions.
    fn require(&self, versions: &Versions) -> Result<()> {
        let mut manifest = format!("{}[dev-dependencies]\n", self.manifest);
        for (name, version) in versions {
            println!("{name} {version}");
            writeln!(manifest, "{name} = {{ version = '={version}', default-features = false }}")?;
        }
        fs::write(self.folder.join("Cargo.toml"), manifest)?;
        Ok(fs::remove_file(self.folder.join("Cargo.lock"))?)
    }
}

/// Returns the line of a manifest that depends on a published crate. JSON's strings and lists are
/// valid in TOML.
fn dependency(name: &str, features: &[&str]) -> String {
    let path = json!(root().join("crates").join(name));
    format!("{name} = {{ path = {path}, features = {} }}\n", json!(features))
}

fn is_published(package: &Value) -> bool {
    PUBLISHED.contains(&text(&package["name"]))
}

fn list(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}
