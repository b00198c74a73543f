//! The directory for the tests' temporary files.

use std::path::{Path, PathBuf};
use std::{env, fs, process};

use crate::Result;

/// A directory that is removed at the end. It is in memory if possible, because a write to disk may
/// take a second while the compiler runs.
pub(super) struct Scratch(PathBuf);

impl Scratch {
    pub(super) fn new(name: &str) -> Result<Self> {
        let parent = in_memory().unwrap_or_else(env::temp_dir);
        let folder = parent.join(format!("lockset-{name}-{}", process::id()));
        fs::create_dir_all(&folder)?;
        Ok(Self(folder))
    }

    pub(super) fn path(&self) -> &Path {
        &self.0
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_dir_all(&self.0) {
            eprintln!("xtask: cannot remove {}: {error}", self.0.display());
        }
    }
}

/// Returns the directory in memory, if it has room and if programs can run in it. Docker mounts it
/// with `noexec`.
#[cfg(target_os = "linux")]
fn in_memory() -> Option<PathBuf> {
    use rustix::fs::{StatVfsMountFlags, statvfs};

    const FOLDER: &str = "/dev/shm";
    /// Several times what all servers of a run need.
    const NEEDED: u64 = 2 << 30;
    let mount = statvfs(FOLDER).ok()?;
    let has_room = mount.f_bavail * mount.f_frsize >= NEEDED;
    (has_room && !mount.f_flag.contains(StatVfsMountFlags::NOEXEC)).then(|| FOLDER.into())
}

#[cfg(not(target_os = "linux"))]
fn in_memory() -> Option<PathBuf> {
    None
}
