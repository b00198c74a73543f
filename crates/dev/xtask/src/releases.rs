//! What Lockset publishes, and its earlier releases.

use std::path::Path;
use std::process::{Command, Stdio};

use crate::Result;
use crate::process::{empty_dir, output_of};

/// The commits of the releases with which the API and the command are compared. 0.1.0 has no
/// `lockset run`, and 0.1.1 has all its public items.
pub(crate) const RELEASES: &[&str] = &[
    "0602151066469e134c6460a395c220fda4549a2f", // 0.1.1
    "ccab69f1f34eac94c437d55e6d742044968a750e", // 0.1.2
    "a4693cf4e508c046bec46ac643a0a38bca693395", // 0.1.3
    "f93ea46ccf294bd019a4ebc99e7dd0218c311ec0", // 0.1.4
    "ae7588b1ceea5fc4566314409dd1a1ab34a3410b", // 0.1.5
];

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

/// Writes the files of a release into `folder`. Fails in a clone that lacks that commit.
pub(crate) fn unpack_release(release: &str, folder: &Path) -> Result<()> {
    empty_dir(folder.to_owned())?;
    let archive = folder.with_extension("tar");
    let mut git = Command::new("git");
    git.args(["archive", "--output"]).arg(&archive).arg(release).stderr(Stdio::null());
    if !git.status()?.success() {
        return Err(format!(
            "this clone lacks an earlier release, commit {release}; run `git fetch --unshallow`"
        )
        .into());
    }
    output_of(Command::new("tar").arg("-xf").arg(&archive).arg("-C").arg(folder)).map(drop)
}
