//! Hands out the crate of the last chapter, in which the reader puts four locks behind one trait.
//!
//! The original is the package `four-locks`. It has our answers, marked as in an
//! [exercise](crate::course).

use std::path::Path;
use std::{fs, io};

use crate::compile::root;
use crate::course::{EXERCISES, Exercise, Version};

/// The name of the crate's folder, inside the reader's.
pub const FOLDER: &str = "four-locks";

/// The files that the reader gets once, and may change.
const FILES: [&str; 6] = [
    "benches/locks.rs",
    "src/lib.rs",
    "src/locks.rs",
    "src/main.rs",
    "src/parts.rs",
    "tests/conformance.rs",
];

/// The file that has the paths of the answers.
const ANSWERS: &str = "src/answers.rs";

/// Writes the missing files of the crate into `folder`, which has the reader's exercises.
///
/// The crate includes the reader's answer to each exercise that `is_solved`, and ours to the
/// others. Returns the names of those others.
///
/// # Errors
///
/// Fails if a file cannot be read or written.
pub fn hand_out(
    folder: &Path,
    is_solved: impl Fn(&Exercise) -> bool,
) -> io::Result<Vec<&'static str>> {
    let copy = folder.join(FOLDER);
    for file in FILES {
        write_if_missing(&copy.join(file), &Version::Unsolved.of(&original(file)?))?;
    }
    write_if_missing(&copy.join("Cargo.toml"), &manifest())?;
    // With the repository's versions, the crate builds as the original does.
    write_if_missing(&copy.join("Cargo.lock"), &fs::read_to_string(root().join("Cargo.lock"))?)?;

    let learn = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut answers = original(ANSWERS)?;
    let mut redirect = |from: &str, to: &Path| {
        let from = format!("\"../../learn/{from}\"");
        let is_included = answers.contains(&from);
        answers = answers.replace(&from, &format!("{:?}", to.to_string_lossy()));
        is_included
    };
    redirect("src/real_sync.rs", &learn.join("src/real_sync.rs"));
    let mut ours = Vec::new();
    for exercise in EXERCISES {
        let solution = format!("solutions/{}", exercise.file);
        if is_solved(exercise) {
            redirect(&solution, &exercise.path_in(folder));
        } else if redirect(&solution, &learn.join(&solution)) {
            ours.push(exercise.name());
        }
    }
    fs::write(copy.join(ANSWERS), answers)?;
    Ok(ours)
}

/// Returns a file of the original, with the answers and their marks.
///
/// # Errors
///
/// Fails if the file cannot be read.
pub fn original(file: &str) -> io::Result<String> {
    fs::read_to_string(root().join("crates/course").join(FOLDER).join(file))
}

fn write_if_missing(path: &Path, text: &str) -> io::Result<()> {
    if path.exists() {
        return Ok(());
    }
    path.parent().map_or(Ok(()), fs::create_dir_all)?;
    fs::write(path, text)
}

fn manifest() -> String {
    // A string of JSON is one of TOML too.
    let path = |name| serde_json::Value::from(root().join("crates").join(name).to_string_lossy());
    let [api, mutex, sync, compare, conformance] =
        ["lockset-api", "lockset-mutex", "lockset-sync", "lockset-compare", "lockset-conformance"]
            .map(path);
    format!(
        r#"[workspace]

[package]
name = "four-locks"
edition = "2024"

[dependencies]
fastrand = "2"
lockset-api = {{ path = {api} }}
lockset-mutex = {{ path = {mutex} }}
lockset-sync = {{ path = {sync} }}
redis = {{ version = "1", default-features = false, features = ["script"] }}

[dev-dependencies]
lockset-compare = {{ path = {compare}, features = ["criterion"] }}
lockset-conformance = {{ path = {conformance} }}

[[bench]]
name = "locks"
harness = false

[lints.rust]
unused = "allow"
"#
    )
}
