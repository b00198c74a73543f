//! Makes the reader's folder a package, so that rust-analyzer finds the crate `learn` there.
//!
//! `cargo learn` does not use that package. Each exercise is a target of its own, so an error in
//! one hides nothing in the others.

use std::fmt::Write as _;
use std::path::Path;
use std::{fs, io};

use crate::compile::root;
use crate::course::EXERCISES;

const MARK: &str =
    "# Written by `cargo learn`, for rust-analyzer. Open this folder in your editor.\n";

/// Lets the repository's commands work inside `exercises/`, which is a workspace of its own.
const ALIASES: &str = r#"[alias]
book = "run --quiet --manifest-path ../Cargo.toml --package book --"
learn = "run --manifest-path ../Cargo.toml --package learn --"
"#;

/// Writes the files of the package. A `Cargo.toml` of the reader's own stays as it is.
///
/// # Errors
///
/// Fails if a file cannot be written.
pub fn prepare(folder: &Path) -> io::Result<()> {
    let path = folder.join("Cargo.toml");
    let manifest = manifest(folder);
    if fs::read(&path)
        .is_ok_and(|old| old == manifest.as_bytes() || !old.starts_with(MARK.as_bytes()))
    {
        return Ok(());
    }
    // With the repository's versions, cargo has nothing to download.
    fs::write(folder.join("Cargo.lock"), fs::read(root().join("Cargo.lock"))?)?;
    if folder == root().join("exercises") {
        fs::create_dir_all(folder.join(".cargo"))?;
        fs::write(folder.join(".cargo/config.toml"), ALIASES)?;
    }
    fs::write(path, manifest)
}

fn manifest(folder: &Path) -> String {
    // A string of JSON is one of TOML too.
    let learn = serde_json::Value::from(env!("CARGO_MANIFEST_DIR"));
    let mut manifest = format!(
        "{MARK}\n[workspace]\n\n[package]\nname = \"exercises\"\nedition = \"2024\"\n\n\
         [dependencies]\nlearn = {{ path = {learn}, features = [\"redis\"] }}\n\n\
         [lints.rust]\nunused = \"allow\"\n"
    );
    for exercise in EXERCISES.iter().filter(|exercise| exercise.file.ends_with(".rs")) {
        _ = write!(
            manifest,
            "\n[[example]]\nname = \"exercise-{}\"\npath = \"{}\"\ncrate-type = [\"lib\"]\n",
            exercise.name(),
            exercise.path_in(folder).file_name().unwrap_or_default().display()
        );
    }
    manifest
}
