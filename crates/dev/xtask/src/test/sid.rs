//! Unpacks packages of Debian's unstable release, sid, without installing them.
//!
//! apt gets a state of its own. It uses the system's mirror, proxy and keys, and changes nothing
//! outside of the given folder.

use std::fs;
use std::path::Path;
use std::process::Command;

use crate::Result;
use crate::process::{is_installed, output_of, run};

/// The mirror for a system whose apt knows none of Debian's.
const USUAL_MIRROR: &str = "http://deb.debian.org/debian";

/// The keys that sign Debian's releases. The package `debian-archive-keyring` has them.
const KEYS: &str = "/usr/share/keyrings/debian-archive-keyring.gpg";

/// Unpacks `package` into `folder`, in place of all that is there. `state` is apt's folder.
pub(super) fn unpack(package: &str, state: &Path, folder: &Path) -> Result<()> {
    if !is_installed("apt-get") || !Path::new(KEYS).exists() {
        return Err("fetching Debian's newest servers needs apt and debian-archive-keyring".into());
    }
    configure(state)?;
    if folder.exists() {
        fs::remove_dir_all(folder)?;
    }
    fs::create_dir_all(folder)?;
    let apt = |args: &[&str]| {
        let mut apt = Command::new("apt-get");
        run(apt.arg("-qq").arg("-c").arg(state.join("apt.conf")).args(args).current_dir(folder))
    };
    apt(&["update", "--error-on=any"])?;
    apt(&["download", package])?;
    let archive = fs::read_dir(folder)?.next().ok_or("apt has downloaded no file")??.path();
    println!("{}", archive.display());
    run(Command::new("dpkg-deb").arg("-x").arg(archive).arg(folder))
}

fn configure(state: &Path) -> Result<()> {
    fs::create_dir_all(state.join("lists/partial"))?;
    let targets = ["indextargets", "--format", "$(REPO_URI)", "Label: Debian"];
    let mirrors = output_of(Command::new("apt-get").args(targets))?;
    let mirror = mirrors.lines().next().unwrap_or(USUAL_MIRROR);
    fs::write(state.join("sid.list"), format!("deb [signed-by={KEYS}] {mirror} sid main\n"))?;
    let folder = state.display();
    // The system's hooks would work on the system's own state.
    let settings = format!(
        r#"Dir::Etc::SourceList "{folder}/sid.list";
Dir::Etc::SourceParts "-";
Dir::State::Lists "{folder}/lists";
Dir::State::Status "/dev/null";
Dir::Cache "{folder}";
Acquire::Languages "none";
#clear Acquire::IndexTargets::deb::DEP-11;
#clear APT::Update;
"#
    );
    Ok(fs::write(state.join("apt.conf"), settings)?)
}
