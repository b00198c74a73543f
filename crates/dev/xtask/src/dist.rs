//! `cargo xtask dist` packs the command into an archive, for machines that have no compiler.
//!
//! The archive's one folder is laid out like `/usr/local`. So unpacking it there installs the
//! command, its manual and its completions.

#[cfg(unix)]
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::{env, fs};

use crate::process::{cargo, empty_dir, is_installed, output_of, run as run_command, target_dir};
use crate::{Result, install};

pub(crate) const PROGRAM: &str = "bin/lockset";

pub(crate) const MANUAL: &str = "share/man/man1/lockset.1";

/// Each shell, and the file with its completions. Bash, fish and zsh look in these places.
pub(crate) const COMPLETIONS: &[(&str, &str)] = &[
    ("bash", "share/bash-completion/completions/lockset"),
    ("elvish", "share/elvish/lib/lockset.elv"),
    ("fish", "share/fish/vendor_completions.d/lockset.fish"),
    ("powershell", "share/powershell/lockset.ps1"),
    ("zsh", "share/zsh/site-functions/_lockset"),
];

/// The files of the command's package that go into [`DOCS`].
pub(crate) const TEXTS: &[&str] = &["README.md", "LICENSE-APACHE", "LICENSE-MIT"];

pub(crate) const DOCS: &str = "share/doc/lockset";

pub(crate) fn run() -> Result<ExitCode> {
    if cfg!(windows) {
        return Err("the archive is for Unix; use `cargo install --path crates/lockset-cli`".into());
    }
    let home = empty_dir(target_dir()?.join("dist"))?;
    let root = home.join("installed");
    let mut install = install::cargo_install(&root);
    run_command(install.args(["--path", install::PACKAGE]).arg("--target-dir").arg(target_dir()?))?;
    let archive = pack(&root.join(PROGRAM), &home)?;
    fs::remove_dir_all(root)?;
    println!("\n{}\n{}", archive.display(), checksum_of(&archive).display());
    Ok(ExitCode::SUCCESS)
}

/// Writes the archive with `program` and its checksum into `home`. Returns the archive's path.
pub(crate) fn pack(program: &Path, home: &Path) -> Result<PathBuf> {
    let name = format!("lockset-{}-{}", env!("CARGO_PKG_VERSION"), target()?);
    let folder = empty_dir(home.join(&name))?;
    let mut files = Vec::new();
    for (file, content) in contents(program)? {
        let path = folder.join(&file);
        fs::create_dir_all(path.parent().unwrap_or(&folder))?;
        fs::write(&path, content)?;
        #[cfg(unix)]
        {
            let mode = if file == PROGRAM { 0o755 } else { 0o644 };
            fs::set_permissions(&path, fs::Permissions::from_mode(mode))?;
        }
        files.push(format!("{name}/{file}"));
    }
    // When root unpacks an archive, tar applies the owners and modes in it, also to folders that
    // exist. So the archive has only files, and they belong to root.
    let archive = format!("{name}.tar.gz");
    let mut tar = Command::new("tar");
    tar.args(["--owner=0", "--group=0", "--numeric-owner", "-czf", &archive]);
    output_of(tar.args(files).current_dir(home))?;
    fs::remove_dir_all(folder)?;

    let checksum = output_of(sha256sum().arg(&archive).current_dir(home))?;
    let archive = home.join(archive);
    fs::write(checksum_of(&archive), checksum)?;
    Ok(archive)
}

/// Returns the path of the file that has the checksum of an archive.
pub(crate) fn checksum_of(archive: &Path) -> PathBuf {
    archive.with_added_extension("sha256")
}

/// Returns `sha256sum`, or the program that does the same on macOS.
pub(crate) fn sha256sum() -> Command {
    if is_installed("sha256sum") {
        return Command::new("sha256sum");
    }
    let mut shasum = Command::new("shasum");
    shasum.args(["--algorithm", "256"]);
    shasum
}

/// Returns the path and the content of each file of the archive.
fn contents(program: &Path) -> Result<Vec<(String, Vec<u8>)>> {
    let printed = |words: &[&str]| output_of(Command::new(program).args(words)).map(Vec::from);
    let mut files = vec![(PROGRAM.into(), fs::read(program)?), (MANUAL.into(), printed(&["man"])?)];
    for &(shell, file) in COMPLETIONS {
        files.push((file.into(), printed(&["completions", shell])?));
    }
    for text in TEXTS {
        files.push((format!("{DOCS}/{text}"), fs::read(Path::new(install::PACKAGE).join(text))?));
    }
    Ok(files)
}

/// Returns the target that Cargo builds for, such as `x86_64-unknown-linux-gnu`.
fn target() -> Result<String> {
    if let Ok(target) = env::var("CARGO_BUILD_TARGET") {
        return Ok(target);
    }
    let about = output_of(&mut cargo(&["--version", "--verbose"]))?;
    let host = about.lines().find_map(|line| line.strip_prefix("host: "));
    Ok(host.ok_or("`cargo --version --verbose` names no host")?.to_owned())
}
