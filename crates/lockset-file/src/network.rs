//! Recognizes network file systems, and applies the caller's policy for them.

use std::path::Path;

use lockset_api::{Error, ErrorKind};

use crate::inode::Files;
use crate::sys::{self, Answer, Extent, Mode, explain};

/// What to do if a lock file is on a network file system.
///
/// A network file system may emulate `flock` or not support it. So a lock there may work across all
/// machines, may work only among local processes (on an NFS mount with `nolock`), or may not work
/// at all. Locking may hang while the server is unreachable. On NFS, `flock` becomes a POSIX lock
/// on the whole file. That POSIX lock does not exclude processes that run on the server itself and
/// use `flock`.
///
/// These file systems are recognized by their magic numbers: NFS, SMB, AFS, Coda, Ceph, 9P, NCP,
/// Lustre, GFS2, OCFS2, GPFS, BeeGFS, and folders that a virtual machine shares with its host by
/// VirtualBox, VMware or Parallels. FUSE is not recognized, since most FUSE file systems are local.
/// Network file systems are recognized only on Linux.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum NetworkFs {
    /// Refuses to open the lock.
    #[default]
    Refuse,
    /// Opens the file twice and tests whether the two descriptors exclude each other. If not,
    /// opening the lock fails. The test does not show whether other machines are excluded.
    Try,
    /// Opens the lock as on any other file system.
    Allow,
}

/// Applies the policy for network file systems to a file that was just opened.
pub(crate) fn admit(files: &Files, path: &Path, policy: NetworkFs) -> Result<(), Error> {
    if policy == NetworkFs::Allow {
        return Ok(());
    }
    let found = network_fs(files).map_err(|error| explain(path, "identify", error))?;
    match found {
        None => Ok(()),
        Some(_) if policy == NetworkFs::Try && excludes_itself(files, path)? == Answer::Busy => {
            Ok(())
        }
        Some(name) => Err(Error::new(
            ErrorKind::Unsupported,
            format!(
                "the lock file is on {name}, where flock is not reliable; put \
                 it on a local disk, use a remote lock, or set `Options::network`"
            ),
        )
        .with_lock(path.display())),
    }
}

/// Returns whether the file is known to be on a network file system.
#[cfg(target_os = "linux")]
pub(crate) fn is_on_network(files: &Files) -> bool {
    matches!(network_fs(files), Ok(Some(_)))
}

/// Tests whether two descriptors of the file exclude each other. Returns [`Answer::Busy`] if they
/// do.
fn excludes_itself(files: &Files, path: &Path) -> Result<Answer, Error> {
    let explained = |error| explain(path, "test", error);
    let one = sys::open_again(&files.main, path).map_err(explained)?;
    let other = sys::open_again(&files.main, path).map_err(explained)?;
    if sys::try_lock(&one, Extent::Whole, Mode::Exclusive).map_err(explained)? == Answer::Busy {
        // Another holder excludes this descriptor, so locks work.
        return Ok(Answer::Busy);
    }
    let answer = sys::try_lock(&other, Extent::Whole, Mode::Exclusive).map_err(explained);
    let unlock = |file| sys::unlock(file, Extent::Whole);
    let unlocked = unlock(&one).and_then(|()| unlock(&other)).map_err(explained);
    unlocked.and(answer)
}

#[cfg(target_os = "linux")]
fn network_fs(files: &Files) -> std::io::Result<Option<&'static str>> {
    if cfg!(miri) {
        return Ok(None);
    }
    let magic = rustix::fs::fstatfs(&files.main)?.f_type;
    // The type of `f_type` differs between architectures, but a magic number always has 32 bits.
    #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "see above")]
    let magic = magic as u32;
    Ok(MAGIC.iter().find(|(number, _)| *number == magic).map(|(_, name)| *name))
}

#[cfg(not(target_os = "linux"))]
fn network_fs(_files: &Files) -> std::io::Result<Option<&'static str>> {
    Ok(None)
}

/// The magic numbers of network file systems, with the names for error messages. Most are from
/// Linux's `magic.h` and `fs/vboxsf`, and the rest from coreutils' `stat`.
#[cfg(target_os = "linux")]
const MAGIC: &[(u32, &str)] = &[
    (0x0000_6969, "NFS"),
    (0x0000_517B, "SMB"),
    (0xFF53_4D42, "SMB (CIFS)"),
    (0xFE53_4D42, "SMB 2"),
    (0x5346_414F, "AFS"),
    (0x6B41_4653, "AFS"),
    (0x7375_7245, "Coda"),
    (0x00C3_6400, "Ceph"),
    (0x0102_1997, "9P"),
    (0x0000_564C, "NCP"),
    (0x786F_4256, "a VirtualBox shared folder"),
    (0x0BD0_0BD0, "Lustre"),
    (0x0116_1970, "GFS2"),
    (0x7461_636F, "OCFS2"),
    (0x4750_4653, "GPFS"),
    (0x1983_0326, "BeeGFS"),
    (0xBACB_ACBC, "a VMware shared folder"),
    (0x7C7C_6673, "a Parallels shared folder"),
];
