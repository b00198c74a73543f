//! What Lockset publishes, and its last release.

use std::path::Path;
use std::process::{Command, Stdio};

use crate::Result;
use crate::process::output_of;

/// The commit of 0.1.6, whose command and user docs are tried with today's code.
pub(crate) const LAST_RELEASE: &str = "f96d86dac443c693fb4cac2778cc65376606844d";

/// The packages that users get: the libraries, and the command.
pub(crate) const PUBLISHED: &[&str] = &[
    "lockset",
    "lockset-api",
    "lockset-checked",
    "lockset-compare",
    "lockset-conformance",
    "lockset-file",
    "lockset-mutex",
    "lockset-remote",
    "lockset-semaphore",
    "lockset-sync",
    "lockset-trace",
    "lockset-diagnostics",
    "lockset-cli",
];

/// A program that depends on Lockset's packages, as a user's program does. Its manifest expects the
/// packages' directories next to the program's directory.
pub(crate) const USER: &str = "crates/dev/compat/user";

/// Writes these files and folders of the last release into `folder`, over those that are there.
/// Fails in a clone that lacks that commit.
pub(crate) fn unpack_last_release(paths: &[&str], folder: &Path) -> Result<()> {
    let mut find = Command::new("git");
    if !find.args(["cat-file", "-e", LAST_RELEASE]).stderr(Stdio::null()).status()?.success() {
        return Err(format!(
            "this clone lacks the last release, commit {LAST_RELEASE}; run `git fetch --unshallow`"
        )
        .into());
    }
    let archive = folder.with_extension("tar");
    let mut git = Command::new("git");
    output_of(git.args(["archive", "--output"]).arg(&archive).arg(LAST_RELEASE).args(paths))?;
    // Without `-m`, the files would have the commit's date, and Cargo would reuse an earlier build.
    output_of(Command::new("tar").arg("-xmf").arg(&archive).arg("-C").arg(folder)).map(drop)
}
