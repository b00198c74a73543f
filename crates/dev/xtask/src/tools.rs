//! Installs the tools that Debian does not have, and runs those that check the configuration.

use std::env::consts::EXE_EXTENSION;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::Result;
use crate::process::{cargo, is_installed, output_of, run, target_dir};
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
    from_conda_forge("actionlint", "actionlint", "put it into PATH")
}

/// Returns a program of the LLVM version that the compiler has. No other reads its profiles.
pub(crate) fn llvm(program: &str) -> Result<PathBuf> {
    let libraries = output_of(Command::new("rustc").args(["--print", "target-libdir"]))?;
    let of_rustup = Path::new(libraries.trim_end()).with_file_name("bin").join(program);
    if of_rustup.with_extension(EXE_EXTENSION).exists() {
        return Ok(of_rustup);
    }
    let about = output_of(Command::new("rustc").arg("-vV"))?;
    let version = about.split_once("LLVM version: ").and_then(|(_, rest)| rest.split_once('.'));
    let (major, _) = version.ok_or("`rustc -vV` names no version of LLVM")?;
    from_conda_forge(
        &format!("llvm-tools={major}"),
        program,
        "run `rustup component add llvm-tools`",
    )
}

/// Returns a program of a package, which it installs into the build directory. `advice` names
/// another way to get the program.
fn from_conda_forge(package: &str, name: &str, advice: &str) -> Result<PathBuf> {
    let folder = target_dir()?.join(package.replace('=', "-"));
    let program = folder.join("bin").join(name);
    if program.exists() {
        return Ok(program);
    }
    if !is_installed("micromamba") {
        return Err(
            format!("{name} is missing; {advice}, or install micromamba to fetch it").into()
        );
    }
    install_from_conda_forge(package, &folder)?;
    Ok(program)
}

/// Installs the newest version of a package into `folder`, in place of all that is there.
pub(crate) fn install_from_conda_forge(package: &str, folder: &Path) -> Result<()> {
    let mut create = Command::new("micromamba");
    create.args(["create", "--yes", "--quiet", "--channel", "conda-forge", package]);
    run(create.arg("--prefix").arg(folder))
}
