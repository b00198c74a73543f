//! Calls to the operating system: they lock an open file, identify a file, explain errors, and
//! detect that this process is a forked child.

use std::fs::{File, OpenOptions};
use std::io::Read as _;
use std::path::Path;
use std::time::Duration;
use std::{io, thread};

use lockset_api::{Error, ErrorKind};
pub(crate) use lockset_sync::Process;
use once_cell::race::OnceBox;

#[cfg(unix)]
mod unix;
#[cfg(unix)]
use unix as system;

#[cfg(windows)]
#[allow(unsafe_code, reason = "std locks the whole file, and nothing safe locks a part of it")]
mod windows;
#[cfg(windows)]
use windows as system;

#[cfg(not(any(unix, windows)))]
use other as system;

#[cfg(not(unix))]
mod by_path;
#[cfg(not(unix))]
use by_path as naming;
#[cfg(unix)]
use unix as naming;

#[cfg(target_os = "linux")]
mod bytes;

pub(crate) use bytes::Bytes;
pub(crate) use naming::{DISTINGUISHES_FILES, Identity, identity, is_removed};

/// Which part of a file is locked. The kernel has one kind of lock for whole files, and another for
/// byte ranges.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Extent {
    /// The whole file. On Unix, it is locked with `flock`.
    Whole,
    /// A range of bytes. It is locked with an open-file-description lock (`F_OFD_SETLK`).
    Bytes(Bytes),
}

/// How a file is locked.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "snake_case"))]
#[allow(clippy::exhaustive_enums, reason = "flock knows these two")]
pub enum Mode {
    /// One holder at a time.
    Exclusive,
    /// Any number of holders at a time, none of them exclusive.
    Shared,
}

/// How a lock file is opened.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Opening {
    pub(crate) accepts: Accepts,
    /// The permissions of a new file.
    pub(crate) mode: Option<u32>,
}

/// What the path of a lock may lead to.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Accepts {
    #[default]
    RegularFile,
    /// Any kind of file, also through a symbolic link.
    AnyForReading,
    /// The same, but a regular file is also opened for writing, if that is permitted.
    AnyForWriting,
}

/// The kernel's answer to a request that does not wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Answer {
    Granted,
    Busy,
}

/// Sleeps in the kernel's queue until the lock is granted to this descriptor.
pub(crate) fn lock(file: &File, extent: Extent, mode: Mode) -> io::Result<()> {
    match extent {
        Extent::Whole => system::lock(file, mode),
        Extent::Bytes(bytes) => bytes::lock(file, bytes, mode),
    }
}

/// Locks the file through this descriptor if that is possible at once. If not, the descriptor may
/// lose the lock that it had, because `flock` releases a lock before it changes the mode.
#[inline]
pub(crate) fn try_lock(file: &File, extent: Extent, mode: Mode) -> io::Result<Answer> {
    match extent {
        Extent::Whole => system::try_lock(file, mode),
        Extent::Bytes(bytes) => bytes::try_lock(file, bytes, mode),
    }
}

#[inline]
pub(crate) fn unlock(file: &File, extent: Extent) -> io::Result<()> {
    match extent {
        Extent::Whole => system::unlock(file),
        Extent::Bytes(bytes) => bytes::unlock(file, bytes),
    }
}

/// Opens the file without changing its content, and creates it if necessary.
///
/// By default, a symbolic link at the end of the path is not followed, because in a shared
/// directory another user may have placed the link. As always with std, programs that this process
/// starts do not inherit the descriptor.
///
/// The first attempt opens the file without the flag that creates a missing one. In a shared
/// directory such as `/tmp`, Linux can refuse that flag for an existing file of another user
/// (`fs.protected_regular`). If the file is missing, the second attempt creates it. If another
/// process creates or removes the file in between, both attempts are repeated.
pub(crate) fn open(path: &Path, opening: Opening) -> Result<File, Error> {
    let Opening { accepts, mode } = opening;
    let mut refusals = 0;
    loop {
        match open_existing(path, accepts) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            // Another process may have just created the file, and not have set its permissions yet.
            // So retry a few times.
            Err(error)
                if error.kind() == io::ErrorKind::PermissionDenied
                    && mode.is_some()
                    && refusals < 5 =>
            {
                refusals += 1;
                #[expect(clippy::disallowed_methods, reason = "a change of mode sends no event")]
                thread::sleep(Duration::from_millis(1));
                continue;
            }
            opened => return opened.map_err(|error| refuse(path, accepts, "open", error)),
        }
        let created = match naming::create(path, mode) {
            #[cfg(unix)]
            Err(_) if accepts != Accepts::RegularFile && path.is_symlink() => {
                unix::create_target(path, mode)
            }
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => continue,
            created => created,
        };
        return created.map_err(|error| refuse(path, accepts, "create", error));
    }
}

fn open_existing(path: &Path, accepts: Accepts) -> io::Result<File> {
    let mut options = OpenOptions::new();
    match accepts {
        Accepts::RegularFile => naming::restrict(&mut options),
        Accepts::AnyForWriting if path.is_file() => return open_as_permitted(&mut options, path),
        Accepts::AnyForWriting | Accepts::AnyForReading => return naming::open_for_reading(path),
    }
    let file = open_as_permitted(&mut options, path)?;
    if file.metadata()?.is_file() {
        Ok(file)
    } else {
        Err(io::Error::new(io::ErrorKind::InvalidInput, "not a regular file"))
    }
}

/// Opens the file for reading and writing, because network file systems grant exclusive locks only
/// to files open for writing. If this process may only read the file, opens it only for reading. On
/// other file systems, that is enough to lock the file.
fn open_as_permitted(options: &mut OpenOptions, path: &Path) -> io::Result<File> {
    // Linux refuses to open a running program for writing. macOS permits it, but then discards the
    // program's signature and refuses to start it. The unit tests apply this rule on all systems.
    if cfg!(any(target_vendor = "apple", test))
        && path.is_file()
        && let Ok(file) = options.read(true).open(path)
        && is_mach_o(&file)
    {
        // A new descriptor is at the start of the file.
        return options.open(path);
    }
    match options.read(true).write(true).open(path) {
        // Opening a pipe only for reading could block forever.
        Err(error) if forbids_writing(&error) && path.is_file() => options.write(false).open(path),
        opened => opened,
    }
}

/// Returns whether the file is a program or a library for Apple's systems.
fn is_mach_o(mut file: &File) -> bool {
    /// The first bytes of 64-bit code, and of both kinds of universal binary.
    const MAGIC: [u32; 3] = [0xCFFA_EDFE, 0xCAFE_BABE, 0xCAFE_BABF];
    let mut start = [0; 4];
    file.read_exact(&mut start).is_ok() && MAGIC.contains(&u32::from_be_bytes(start))
}

fn forbids_writing(error: &io::Error) -> bool {
    // The system refuses to open a running program for writing.
    is_denied(error) || naming::is_busy(error)
}

fn is_denied(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::PermissionDenied | io::ErrorKind::ReadOnlyFilesystem)
}

/// Opens the same file again. The kernel treats the two descriptors as different lock owners.
pub(crate) fn open_again(file: &File, path: &Path) -> io::Result<File> {
    let open = |path: &Path| {
        if naming::is_only_for_reading(file) {
            naming::open_for_reading(path)
        } else {
            open_as_permitted(&mut OpenOptions::new(), path)
        }
    };
    // On Linux, this works even if the file was removed or renamed.
    if let Some(link) = naming::link_to(file)
        && let Ok(again) = open(&link)
    {
        return Ok(again);
    }
    let again = open(path)?;
    if identity(&again, path)? == identity(file, path)? {
        Ok(again)
    } else {
        Err(io::Error::new(io::ErrorKind::NotFound, "another file has taken its place"))
    }
}

/// Like [`open`], but also returns a second descriptor of the file, for the helper thread. By the
/// time that the helper needs it, the process may have given up its right to open the file.
///
/// Some devices can be opened only once. The second descriptor is then missing, and only the waits
/// that need the helper fail.
pub(crate) fn open_twice(path: &Path, opening: Opening) -> Result<(File, Option<File>), Error> {
    /// A try fails only if the file is removed within microseconds after it was opened.
    const TRIES: usize = 100;
    let mut file = open(path, opening)?;
    for _ in 0..TRIES {
        match open_again(&file, path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => file = open(path, opening)?,
            again => return Ok((file, again.ok())),
        }
    }
    Ok((file, None))
}

pub(crate) fn identity_at(path: &Path, accepts: Accepts) -> io::Result<Option<Identity>> {
    let found = match accepts {
        #[cfg(unix)]
        Accepts::AnyForReading | Accepts::AnyForWriting => unix::identity_of_target(path),
        _ => naming::identity_at(path),
    };
    match found {
        Ok(identity) => Ok(Some(identity)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

/// Converts an I/O error to a lock error that says which operation failed on which file.
pub(crate) fn explain(path: &Path, doing: &str, error: io::Error) -> Error {
    let why = if naming::needs_writing(&error) {
        "this user may only read it, and an exclusive lock here needs permission to write it"
    } else {
        ""
    };
    explain_why(path, doing, why, error)
}

/// Like [`explain`], for a file that cannot be opened or created. Adds advice, because the system's
/// own error does not tell the user what to do.
fn refuse(path: &Path, accepts: Accepts, doing: &str, error: io::Error) -> Error {
    let is_denied = is_denied(&error);
    let is_directory = error.kind() == io::ErrorKind::IsADirectory || path.is_dir();
    // Windows reports a directory as a lack of permission.
    let error =
        if cfg!(windows) && is_directory { io::ErrorKind::IsADirectory.into() } else { error };
    let why = match path.symlink_metadata().map(|found| found.file_type()) {
        Ok(found) if accepts != Accepts::RegularFile && !found.is_file() => "",
        _ if is_directory => "it is a directory, not a file",
        Ok(found) if found.is_symlink() => {
            "it is a symbolic link, which another user may have placed; use the path of the file \
             that it leads to"
        }
        Ok(found) if !found.is_file() => "it is a pipe, a socket or a device, not a file",
        Ok(_) if cfg!(windows) && naming::is_busy(&error) => {
            "another program has it open, and does not share it; lock a file of its own"
        }
        Ok(_) if cfg!(windows) && is_denied => "this user may not read it",
        Ok(_) if is_denied => {
            "this user may not read it; its owner can allow that by `chmod a+r`, or create it with \
             `Options::mode`"
        }
        Err(_) if is_denied => {
            "use a directory in which this user may create files, or let another user create the \
             file"
        }
        Err(_) if error.kind() == io::ErrorKind::NotFound => "create its directory first",
        _ => "",
    };
    explain_why(path, doing, why, error)
}

fn explain_why(path: &Path, doing: &str, why: &str, error: io::Error) -> Error {
    let kind = match error.kind() {
        _ if is_denied(&error) || naming::needs_writing(&error) => ErrorKind::Denied,
        io::ErrorKind::InvalidFilename | io::ErrorKind::InvalidInput => ErrorKind::InvalidName,
        io::ErrorKind::IsADirectory => ErrorKind::InvalidName,
        io::ErrorKind::Unsupported => ErrorKind::Unsupported,
        _ if naming::is_symbolic_link(&error) => ErrorKind::InvalidName,
        _ => ErrorKind::Unavailable,
    };
    let colon = if why.is_empty() { "" } else { ": " };
    Error::new(kind, format!("cannot {doing} the lock file{colon}{why}"))
        .with_lock(path.display())
        .with_source(error)
}

/// A value of which each process has its own instance, even after a fork.
///
/// A forked child has a copy of its parent's memory, but not the parent's threads, and must not
/// release the parent's file locks. So the child gets a value of its own, which is appended to a
/// linked list. The child never uses the parent's value: another thread of the parent may have held
/// a mutex in that value at the time of the fork, and no thread of the child would unlock that
/// mutex.
#[derive(Debug)]
pub(crate) struct PerProcess<T> {
    process: Process,
    value: T,
    next: OnceBox<Self>,
}

impl<T: Default> PerProcess<T> {
    pub(crate) fn new() -> Self {
        Self { process: Process::current(), value: T::default(), next: OnceBox::new() }
    }

    pub(crate) fn get(&self) -> &T {
        let mut own = self;
        while own.process.is_gone() {
            own = own.next.get_or_init(|| Box::new(Self::new()));
        }
        &own.value
    }
}

/// Stands for `bytes.rs` on systems other than Linux, where `RangeLock::open` fails. Windows would
/// keep other programs from reading a locked range. On macOS, a locked range would also exclude a
/// `FileLock`.
#[cfg(not(target_os = "linux"))]
mod bytes {
    use std::fs::File;
    use std::io;
    use std::ops::RangeBounds;

    use super::{Answer, Mode};

    #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
    pub(crate) struct Bytes {
        pub(crate) start: i64,
        pub(crate) length: i64,
    }

    impl Bytes {
        pub(crate) fn of(_: &impl RangeBounds<u64>) -> Option<Self> {
            None
        }
    }

    pub(super) fn lock(_: &File, _: Bytes, _: Mode) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    pub(super) fn try_lock(_: &File, _: Bytes, _: Mode) -> io::Result<Answer> {
        Err(io::ErrorKind::Unsupported.into())
    }

    pub(super) fn unlock(_: &File, _: Bytes) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

/// Locks files with std's `File::lock`, on systems that are neither Unix nor Windows. The tests of
/// this workspace do not run this code.
#[cfg(not(any(unix, windows)))]
mod other {
    use std::fs::{File, TryLockError};
    use std::io;

    use super::{Answer, Mode};

    pub(super) fn lock(file: &File, mode: Mode) -> io::Result<()> {
        match mode {
            Mode::Exclusive => file.lock(),
            Mode::Shared => file.lock_shared(),
        }
    }

    pub(super) fn try_lock(file: &File, mode: Mode) -> io::Result<Answer> {
        let tried = match mode {
            Mode::Exclusive => file.try_lock(),
            Mode::Shared => file.try_lock_shared(),
        };
        match tried {
            Ok(()) => Ok(Answer::Granted),
            Err(TryLockError::WouldBlock) => Ok(Answer::Busy),
            Err(TryLockError::Error(error)) => Err(error),
        }
    }

    pub(super) fn unlock(file: &File) -> io::Result<()> {
        file.unlock()
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::io::Write as _;

    use super::{Accepts, Opening, open_twice};

    #[test]
    fn a_program_for_macos_is_not_opened_for_writing() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("file");
        let files: [(&[u8], bool); 4] = [
            (b"\xCF\xFA\xED\xFE\x0C\0\0\x01", false),
            (b"\xCA\xFE\xBA\xBE\0\0\0\x02", false),
            (b"#!/bin/sh", true),
            (b"", true),
        ];
        for accepts in [Accepts::RegularFile, Accepts::AnyForWriting] {
            for (content, is_writable) in files {
                fs::write(&path, content).unwrap();
                let (first, second) = open_twice(&path, Opening { accepts, mode: None }).unwrap();
                for mut file in [first, second.unwrap()] {
                    assert_eq!(file.write_all(b"x").is_ok(), is_writable, "{content:?}");
                }
            }
        }
    }
}
