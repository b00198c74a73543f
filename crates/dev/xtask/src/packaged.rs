//! Checks that a user's program can be built with the packaged crates.

use std::fs;
use std::path::Path;
use std::process::Command;

use crate::Result;
use crate::process::{cargo, empty_dir, output_of, run as run_command, target_dir};
use crate::releases::{PUBLISHED, USER};
use crate::report::Tally;

/// Crates that only Lockset's own tests need. Users must not have to build them.
const CHECKERS: &[&str] = &["loom", "shuttle"];

/// Packages the published crates, and builds and runs a program that depends on the packages as
/// users get them: unpacked, and outside the workspace.
pub(crate) fn run() -> Result<Tally> {
    let target = target_dir()?;
    let packages = target.join("package");
    if packages.exists() {
        fs::remove_dir_all(&packages)?;
    }
    // Cargo would verify each package by building it, which takes many minutes. The program below
    // builds only the packages that it needs, and each of them once.
    let mut package = cargo(&["package", "--allow-dirty", "--no-verify", "--quiet"]);
    run_command(package.args(PUBLISHED.iter().flat_map(|package| ["--package", package])))?;

    let home = empty_dir(target.join("user"))?;
    for file in fs::read_dir(packages)? {
        unpack(&file?.path(), &home)?;
    }
    run_command(Command::new("cp").args(["-R", USER]).arg(&home))?;
    let user = home.join("user");
    // The program uses the versions that the workspace is tested with. Cargo removes unneeded
    // packages from this copy of `Cargo.lock`.
    fs::copy("Cargo.lock", user.join("Cargo.lock"))?;
    run_command(cargo(&["run"]).current_dir(&user).env("CARGO_TARGET_DIR", &target))?;

    let lock = fs::read_to_string(user.join("Cargo.lock"))?;
    for name in CHECKERS {
        if lock.contains(&format!("name = \"{name}\"\n")) {
            return Err(format!("users have to build `{name}`: see {}", user.display()).into());
        }
    }
    Ok(Tally::PASSED)
}

/// Unpacks `NAME-VERSION.crate` into the directory `NAME`, and ignores other files.
fn unpack(file: &Path, home: &Path) -> Result<()> {
    let stem = file.file_stem().unwrap_or_default().to_string_lossy();
    let (Some("crate"), Some((name, _))) =
        (file.extension().and_then(|extension| extension.to_str()), stem.rsplit_once('-'))
    else {
        return Ok(());
    };
    let folder = home.join(name);
    fs::create_dir_all(&folder)?;
    let mut tar = Command::new("tar");
    // All files of a package have the same old date. Without `-m`, Cargo would take them for
    // unchanged, and reuse an earlier build.
    tar.arg("-xmf").arg(file).arg("-C").arg(folder).arg("--strip-components=1");
    output_of(&mut tar).map(drop)
}
