//! Where the database file is, and whether this process can safely use it there.
//!
//! SQLite keeps a log and shared memory beside the file, as `locks.db-wal` and `locks.db-shm`.
//! Programs exclude each other only if they find the same log. So they must all open the file by
//! the same name in the same folder. SQLite resolves symbolic links first, so such links do no
//! harm. A folder that is mounted in several places is safe too, because the log is in that folder.
//! But a hard link gives the file a second name, and so a second log. And if a container mounts the
//! file without its folder, programs in the container do not find the log that programs outside
//! use.

use std::path::{Path, PathBuf};
use std::{fs, io};

use super::error::Problem;
use crate::mutex::Mutex;
use crate::process::Process;
use system::{entry, target};

/// The place of an open database file.
#[derive(Debug)]
pub(super) struct Place {
    /// The path that the user gave.
    path: PathBuf,
    /// The database file, and then its log and its shared memory. Symbolic links in these paths are
    /// resolved, because SQLite derives the log's name from the resolved path.
    files: Vec<(PathBuf, Identity)>,
}

/// The device and inode numbers of a file. On Windows, the numbers of its volume and its entry.
pub(super) type Identity = (u64, u64);

impl Place {
    /// Finds the file that SQLite has just opened at `path`, and checks that its place is safe.
    /// Call this before the first read from the database.
    ///
    /// A hard link that is created later does no harm: this check then fails in each program that
    /// opens the file by either name.
    pub(super) fn of(path: &Path) -> Result<Self, Problem> {
        let target = canonical(path).map_err(|_| Problem::CannotOpen)?;
        let (file, links) = entry(&target).map_err(|_| Problem::CannotOpen)?;
        if links > 1 {
            return Err(Problem::Linked);
        }
        match problem_of_mount(&target) {
            Some(problem) => Err(problem),
            None => Ok(Self { path: path.into(), files: vec![(target, file)] }),
        }
    }

    /// Finds the log and the shared memory, which SQLite keeps as long as the database is open.
    pub(super) fn find_log(&mut self) -> Result<(), Problem> {
        // On Windows, SQLite opens its files in a way that keeps them from being deleted or
        // renamed.
        if cfg!(windows) {
            return Ok(());
        }
        for end in ["-wal", "-shm"] {
            let mut path = self.files[0].0.clone().into_os_string();
            path.push(end);
            let (file, _) = entry(path.as_ref()).map_err(|_| Problem::CannotOpen)?;
            self.files.push((path.into(), file));
        }
        Ok(())
    }

    pub(super) fn file(&self) -> Identity {
        self.files[0].1
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the size of the log in bytes, or zero if it is unknown.
    pub(super) fn size_of_log(&self) -> u64 {
        fs::metadata(self.log()).map_or(0, |log| log.len())
    }

    /// Returns the path of the log.
    pub(super) fn log(&self) -> PathBuf {
        let mut path = self.files[0].0.clone().into_os_string();
        path.push("-wal");
        path.into()
    }

    /// Fails if a program that opens the path now would use another file or another log.
    pub(super) fn check(&self) -> Result<(), Problem> {
        let is_kept =
            |(path, file): &(PathBuf, _)| entry(path).is_ok_and(|(found, _)| found == *file);
        let (resolved, file) = &self.files[0];
        let is_kept = self.files.iter().all(is_kept)
            && (self.path == *resolved || target(&self.path).is_ok_and(|found| found == *file));
        if is_kept { Ok(()) } else { Err(Problem::Replaced) }
    }
}

/// Returns the absolute path without symbolic links, in the form that users write. On Windows, std
/// would put `\\?\` before the drive.
pub(super) fn canonical(path: &Path) -> io::Result<PathBuf> {
    let path = match fs::canonicalize(path) {
        // Some volumes of Windows, such as RAM disks, cannot name the final path of a file.
        Err(_) if cfg!(windows) && path.exists() => std::path::absolute(path)?,
        path => path?,
    };
    let plain = path.to_str().and_then(|path| path.strip_prefix(r"\\?\")).map(Path::new);
    Ok(plain.filter(|plain| plain.is_absolute()).unwrap_or(&path).into())
}

#[cfg(unix)]
mod system {
    use std::os::unix::fs::MetadataExt;
    use std::path::Path;
    use std::{fs, io};

    use super::Identity;

    /// Returns the identity of the file or symbolic link at `path`, and how many names it has.
    pub(super) fn entry(path: &Path) -> io::Result<(Identity, u64)> {
        // std also asks for the file's times. Linux then gives the next write an exact time, and so
        // has to update the inode in each transaction. If this call fails, std finds the reason.
        #[cfg(target_os = "linux")]
        {
            use rustix::fs::{AtFlags, CWD, StatxFlags, makedev, statx};

            let wanted = StatxFlags::INO | StatxFlags::NLINK;
            if let Ok(file) = statx(CWD, path, AtFlags::SYMLINK_NOFOLLOW, wanted) {
                let device = makedev(file.stx_dev_major, file.stx_dev_minor);
                return Ok(((device, file.stx_ino), file.stx_nlink.into()));
            }
        }
        fs::symlink_metadata(path).map(|file| ((file.dev(), file.ino()), file.nlink()))
    }

    /// Returns the identity of the file that `path` leads to.
    pub(super) fn target(path: &Path) -> io::Result<Identity> {
        fs::metadata(path).map(|file| (file.dev(), file.ino()))
    }
}

#[cfg(windows)]
mod system {
    use std::fs::File;
    use std::io;
    use std::os::windows::fs::OpenOptionsExt;
    use std::path::Path;

    use super::Identity;

    /// Follows a symbolic link. That does no harm, because no link can take the place of an open
    /// database.
    pub(super) fn entry(path: &Path) -> io::Result<(Identity, u64)> {
        // A handle without access gets in no other program's way.
        let file = winapi_util::file::information(File::options().access_mode(0).open(path)?)?;
        Ok(((file.volume_serial_number(), file.file_index()), file.number_of_links()))
    }

    pub(super) fn target(path: &Path) -> io::Result<Identity> {
        entry(path).map(|(identity, _)| identity)
    }
}

/// The database files that this process has open. In a forked child, the list also contains the
/// files that the parent had open at the time of the fork.
///
/// SQLite remembers in the process's memory which locks it has on its files. A forked child has a
/// copy of that memory, but not the locks. If the child opened one of its parent's files again,
/// SQLite would assume that it still held the locks, and could damage the database.
static FILES: Mutex<Vec<(Process, Identity)>> = Mutex::new(Vec::new());

/// Records that this process has a file open, until the record is dropped.
#[derive(Debug)]
pub(super) struct InUse(Identity);

impl InUse {
    pub(super) fn record(file: Identity) -> Self {
        FILES.lock().push((Process::current(), file));
        Self(file)
    }
}

impl Drop for InUse {
    fn drop(&mut self) {
        let mut files = FILES.lock();
        let own = |(process, file): &(Process, Identity)| *file == self.0 && !process.is_gone();
        if let Some(at) = files.iter().position(own) {
            files.swap_remove(at);
        }
    }
}

/// Whether this is a forked child, and its parent had the file open during the fork.
pub(super) fn is_inherited(path: &Path) -> bool {
    let Ok(file) = target(path) else { return false };
    FILES.lock().iter().any(|(process, other)| *other == file && process.is_gone())
}

/// Checks the mount that contains `path`. Returns the problem if programs cannot share a file
/// there.
#[cfg(any(target_os = "linux", target_os = "android"))]
fn problem_of_mount(path: &Path) -> Option<Problem> {
    use rustix::fs::{AtFlags, CWD, StatxAttributes, StatxFlags, statfs, statx};

    // Linux reports this attribute since version 5.8.
    let is_mounted_alone = statx(CWD, path, AtFlags::empty(), StatxFlags::empty())
        .is_ok_and(|file| file.stx_attributes.contains(StatxAttributes::MOUNT_ROOT));
    if is_mounted_alone {
        return Some(Problem::MountedAlone);
    }
    // The type of `f_type` differs between architectures, but its value always fits in 32 bits.
    #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "see above")]
    let magic = statfs(path).ok()?.f_type as u32;
    let is_remote_fuse = || {
        let device = statx(CWD, path, AtFlags::empty(), StatxFlags::empty()).ok()?;
        let device = format!("{}:{}", device.stx_dev_major, device.stx_dev_minor);
        let mounts = fs::read("/proc/self/mountinfo").ok()?;
        Some(is_remote_fuse(&String::from_utf8_lossy(&mounts), &device))
    };
    let is_remote = NETWORK.contains(&magic) || (magic == FUSE && is_remote_fuse() == Some(true));
    is_remote.then_some(Problem::Network)
}

/// Whether `mounts`, in the format of `/proc/self/mountinfo`, gives `device` a type of
/// [`REMOTE_FUSE`].
#[cfg(any(target_os = "linux", target_os = "android"))]
fn is_remote_fuse(mounts: &str, device: &str) -> bool {
    let mount = mounts.lines().find(|line| line.split(' ').nth(2) == Some(device));
    let kind = mount.and_then(|line| line.split_once(" - ")?.1.split(' ').next());
    kind.is_some_and(|kind| REMOTE_FUSE.contains(&kind.trim_start_matches("fuse.")))
}

/// The canonical path of a file on a share begins with the server's name, even if the share has a
/// drive letter.
#[cfg(windows)]
fn problem_of_mount(path: &Path) -> Option<Problem> {
    use std::path::{Component, Prefix};

    let Component::Prefix(prefix) = path.components().next()? else { return None };
    matches!(prefix.kind(), Prefix::UNC(..) | Prefix::VerbatimUNC(..)).then_some(Problem::Network)
}

#[cfg(target_os = "macos")]
fn problem_of_mount(path: &Path) -> Option<Problem> {
    let flags = rustix::fs::statfs(path).ok()?.f_flags;
    (flags & libc::MNT_LOCAL.cast_unsigned() == 0).then_some(Problem::Network)
}

/// Finds no problem, because other systems do not report these details of a mount.
#[cfg(not(any(target_os = "linux", target_os = "android", target_os = "macos", windows)))]
fn problem_of_mount(_: &Path) -> Option<Problem> {
    None
}

/// The magic numbers of network file systems. `lockset-file` refuses the same file systems.
#[cfg(any(target_os = "linux", target_os = "android"))]
const NETWORK: [u32; 18] = [
    0x0000_6969, // NFS
    0x0000_517B, // SMB
    0xFF53_4D42, // SMB (CIFS)
    0xFE53_4D42, // SMB 2
    0x5346_414F, // AFS
    0x6B41_4653, // AFS
    0x7375_7245, // Coda
    0x00C3_6400, // Ceph
    0x0102_1997, // 9P
    0x0000_564C, // NCP
    0x786F_4256, // VirtualBox
    0x0BD0_0BD0, // Lustre
    0x0116_1970, // GFS2
    0x7461_636F, // OCFS2
    0x4750_4653, // GPFS
    0x1983_0326, // BeeGFS
    0xBACB_ACBC, // VMware
    0x7C7C_6673, // Parallels
];

/// The magic number of all FUSE file systems, many of which are local.
#[cfg(any(target_os = "linux", target_os = "android"))]
const FUSE: u32 = 0x6573_5546;

/// The types of FUSE file systems whose files are on another machine, or on the host of this one.
#[cfg(any(target_os = "linux", target_os = "android"))]
const REMOTE_FUSE: [&str; 11] = [
    "ceph-fuse",
    "gcsfuse",
    "glusterfs",
    "grpcfuse",
    "gvfsd-fuse",
    "juicefs",
    "rclone",
    "s3fs",
    "sshfs",
    "virtiofs",
    "vmhgfs-fuse",
];

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[test]
    fn only_remote_kinds_of_fuse_are_refused() {
        let mounts = "\
            40 22 0:41 / /mnt/far rw shared:7 - fuse.sshfs me@far:/ rw\n\
            41 22 0:42 / /mnt/host rw - virtiofs share rw\n\
            42 22 0:4 / /mnt/sshfs rw - fuse.fuse-overlayfs fuse-overlayfs rw\n";
        assert!(is_remote_fuse(mounts, "0:41"));
        assert!(is_remote_fuse(mounts, "0:42"));
        assert!(!is_remote_fuse(mounts, "0:4"));
        assert!(!is_remote_fuse(mounts, "0:43"));
    }
}
