//! File locking on Unix. This module calls `flock` through the crate rustix.
//!
//! The lock belongs to the open file description, not to the process. So if a process opens a file
//! twice, each descriptor has a lock of its own, and closing one descriptor does not release the
//! other descriptor's lock. Copies of a descriptor share its lock. A call that a signal interrupts
//! is repeated.

use std::fs::{self, File, OpenOptions, Permissions};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

use rustix::fs::{FlockOperation, OFlags, fcntl_getfl, flock};
use rustix::io::{Errno, retry_on_intr};

use super::{Answer, Mode};

/// Whether a file can be distinguished from an earlier file that had the same path.
pub(crate) const DISTINGUISHES_FILES: bool = true;

/// The identity of a file, whatever path leads to it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Identity {
    pub(crate) device: u64,
    pub(crate) inode: u64,
}

pub(super) fn lock(file: &File, mode: Mode) -> io::Result<()> {
    let operation = match mode {
        Mode::Exclusive => FlockOperation::LockExclusive,
        Mode::Shared => FlockOperation::LockShared,
    };
    Ok(retry_on_intr(|| flock(file, operation))?)
}

#[inline]
pub(super) fn try_lock(file: &File, mode: Mode) -> io::Result<Answer> {
    let operation = match mode {
        Mode::Exclusive => FlockOperation::NonBlockingLockExclusive,
        Mode::Shared => FlockOperation::NonBlockingLockShared,
    };
    match retry_on_intr(|| flock(file, operation)) {
        Ok(()) => Ok(Answer::Granted),
        Err(Errno::WOULDBLOCK) => Ok(Answer::Busy),
        Err(error) => Err(error.into()),
    }
}

#[inline]
pub(super) fn unlock(file: &File) -> io::Result<()> {
    Ok(retry_on_intr(|| flock(file, FlockOperation::Unlock))?)
}

pub(crate) fn identity(file: &File, _path: &Path) -> io::Result<Identity> {
    file.metadata().map(|found| Identity { device: found.dev(), inode: found.ino() })
}

/// Returns whether no path leads to the file any more.
pub(crate) fn is_removed(file: &File) -> bool {
    !file.metadata().is_ok_and(|found| found.nlink() > 0)
}

pub(super) fn identity_at(path: &Path) -> io::Result<Identity> {
    fs::symlink_metadata(path).map(|found| Identity { device: found.dev(), inode: found.ino() })
}

/// Like [`identity_at`], but follows a symbolic link.
pub(super) fn identity_of_target(path: &Path) -> io::Result<Identity> {
    fs::metadata(path).map(|found| Identity { device: found.dev(), inode: found.ino() })
}

/// Opens any kind of file. It does not wait for the other end of a pipe or of a serial line, and a
/// terminal does not become the terminal of this process.
pub(super) fn open_for_reading(path: &Path) -> io::Result<File> {
    // With `NONBLOCK`, opening a regular file would fail while a file server has a lease on it.
    let flags = if path.is_file() { OFlags::NOCTTY } else { OFlags::NOCTTY | OFlags::NONBLOCK };
    OpenOptions::new().read(true).custom_flags(flags.bits().cast_signed()).open(path)
}

pub(super) fn is_only_for_reading(file: &File) -> bool {
    !cfg!(miri)
        && fcntl_getfl(file).is_ok_and(|flags| !flags.intersects(OFlags::WRONLY | OFlags::RDWR))
}

/// Makes opening fail for a symbolic link.
pub(super) fn restrict(options: &mut OpenOptions) {
    // `custom_flags` takes a signed C int, but rustix's flags are unsigned.
    options.custom_flags(OFlags::NOFOLLOW.bits().cast_signed());
}

/// Creates the file. It gets the permissions `mode`, or the default permissions if `mode` is
/// `None`.
pub(super) fn create(path: &Path, mode: Option<u32>) -> io::Result<File> {
    create_with(OpenOptions::new().create_new(true), path, mode)
}

/// Like [`create`], for the missing target of a symbolic link. The kernel follows the link, so that
/// its rules for links in shared directories apply.
pub(super) fn create_target(link: &Path, mode: Option<u32>) -> io::Result<File> {
    create_with(OpenOptions::new().create(true), link, mode)
}

fn create_with(options: &mut OpenOptions, path: &Path, mode: Option<u32>) -> io::Result<File> {
    options.read(true).write(true);
    let Some(mode) = mode else { return options.open(path) };
    let file = options.mode(mode).open(path)?;
    // Set the permissions again, because the umask may have removed some. An error is ignored: the
    // call fails on a file system without permissions, such as FAT. There, the mount options decide
    // who may use the file.
    let _ = file.set_permissions(Permissions::from_mode(mode));
    Ok(file)
}

/// Returns a path that leads to the open file itself, on Linux. Miri's descriptors are not those of
/// the kernel, so there the path would lead to another file.
pub(super) fn link_to(file: &File) -> Option<PathBuf> {
    (!cfg!(miri)).then(|| format!("/proc/self/fd/{}", file.as_raw_fd()).into())
}

/// Returns whether the file cannot be opened for writing, because it is a running program.
pub(super) fn is_busy(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::ExecutableFileBusy
}

/// Returns whether an exclusive lock failed because the file is open only for reading. Byte-range
/// locks fail in this way on every file system. Whole-file locks fail in this way on NFS.
pub(super) fn needs_writing(error: &io::Error) -> bool {
    Errno::from_io_error(error) == Some(Errno::BADF)
}

/// Returns whether `O_NOFOLLOW` rejected the path, or the path's symbolic links form a loop.
pub(crate) fn is_symbolic_link(error: &io::Error) -> bool {
    Errno::from_io_error(error) == Some(Errno::LOOP)
}
