//! Identifies files by their path, on systems other than Unix.
//!
//! On Windows, that is enough: a lock file cannot be removed, renamed or replaced while it is open,
//! so its path leads to it, unless a link or junction in that path is changed. Two hard links count
//! as two files, which the kernel makes exclude each other.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::path::{self, Path, PathBuf};

/// Whether successive files at one path can be distinguished. This module cannot distinguish them,
/// because a new file has the same path as the file that it replaces.
pub(crate) const DISTINGUISHES_FILES: bool = false;

/// A file's absolute path, without symbolic links if its volume can resolve them.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Identity(PathBuf);

pub(crate) fn identity(_file: &File, path: &Path) -> io::Result<Identity> {
    identity_at(path)
}

pub(crate) const fn is_removed(_file: &File) -> bool {
    false
}

pub(crate) fn identity_at(path: &Path) -> io::Result<Identity> {
    match fs::canonicalize(path) {
        // Some volumes of Windows, such as RAM disks, cannot name the final path of a file. There,
        // two spellings of a path count as two files, like hard links.
        Err(_) => fs::metadata(path).and_then(|_| path::absolute(path)).map(Identity),
        Ok(path) => Ok(Identity(path)),
    }
}

#[cfg(windows)]
pub(crate) use super::windows::{is_busy, restrict};

#[cfg(not(windows))]
pub(crate) const fn restrict(_options: &mut OpenOptions) {}

#[cfg(not(windows))]
pub(crate) const fn is_busy(_error: &io::Error) -> bool {
    false
}

/// Creates the file. It gets the permissions that the system gives to any new file.
pub(crate) fn create(path: &Path, _mode: Option<u32>) -> io::Result<File> {
    let mut options = OpenOptions::new();
    restrict(&mut options);
    options.read(true).write(true).create_new(true).open(path)
}

pub(crate) fn open_for_reading(path: &Path) -> io::Result<File> {
    File::open(path)
}

/// Returns false, because these systems cannot tell. A second descriptor then gets all the access
/// that is permitted.
pub(crate) const fn is_only_for_reading(_file: &File) -> bool {
    false
}

pub(crate) const fn link_to(_file: &File) -> Option<PathBuf> {
    None
}

pub(crate) const fn needs_writing(_error: &io::Error) -> bool {
    false
}

pub(crate) const fn is_symbolic_link(_error: &io::Error) -> bool {
    false
}
