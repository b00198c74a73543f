//! Installs the tools that Debian does not have, and runs those that check the configuration.

use std::path::PathBuf;
use std::process::Command;

use crate::Result;
use crate::process::{cargo, is_installed, run, target_dir};
use crate::report::Tally;

/// Installs a program from crates.io if it is missing. `package` is `NAME` or `NAME@VERSION`.
pub(crate) fn ensure_tool(package: &str) -> Result<()> {
    let name = package.split('@').next().unwrap_or(package);
    if is_installed(name) {
        return Ok(());
    }
    println!("{name} is missing; installing it takes some minutes");
    let mut install = cargo(&["install", package, "--locked"]);
    // Optimization would add minutes to the build, and save only seconds when the tool runs.
    install.env("CARGO_PROFILE_RELEASE_LTO", "off").env("CARGO_PROFILE_RELEASE_OPT_LEVEL", "0");
    run(install.env("CARGO_PROFILE_RELEASE_CODEGEN_UNITS", "16"))
}

/// Checks the licences, names and sources of all dependencies against `deny.toml`.
pub(crate) fn dependencies() -> Result<Tally> {
    ensure_tool("cargo-deny@0.19.0")?;
    Tally::of_command(&mut cargo(&["deny", "check", "licenses", "bans", "sources"]))
}

/// Checks the workflows in `.github/`.
pub(crate) fn workflows() -> Result<Tally> {
    Tally::of_command(&mut Command::new(actionlint()?))
}

/// Returns the program actionlint. Installs it into the build directory if it is missing.
fn actionlint() -> Result<PathBuf> {
    if is_installed("actionlint") {
        return Ok("actionlint".into());
    }
    let folder = target_dir()?.join("actionlint");
    let program = folder.join("bin/actionlint");
    if program.exists() {
        return Ok(program);
    }
    if !is_installed("micromamba") {
        return Err(
            "actionlint is missing; put it into PATH, or install micromamba to fetch it".into()
        );
    }
    let mut create = Command::new("micromamba");
    create.args(["create", "--yes", "--quiet", "--channel", "conda-forge", "actionlint"]);
    run(create.arg("--prefix").arg(folder))?;
    Ok(program)
}
