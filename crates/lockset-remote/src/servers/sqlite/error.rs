//! Errors of SQLite and the file system, with advice.

use core::fmt;
use std::borrow::Cow;
use std::path::Path;

use lockset_api::{Error, ErrorKind, ErrorReason};
use rusqlite::{ErrorCode, ffi};

use crate::store::StoreError;

/// A failed operation on the database: the file, the problem, and the cause.
#[derive(Debug)]
pub(super) struct DatabaseError {
    path: Box<Path>,
    problem: Problem,
    source: Option<rusqlite::Error>,
}

impl DatabaseError {
    pub(super) fn new(path: &Path, problem: Problem) -> Self {
        Self { path: path.into(), problem, source: None }
    }

    pub(super) fn of(path: &Path, error: rusqlite::Error) -> Self {
        Self { path: path.into(), problem: Problem::of(&error), source: Some(error) }
    }

    /// Converts the error of a failed operation that has left the database unchanged.
    pub(super) fn undone(self) -> StoreError {
        match self.problem {
            // The database works, and accepts requests again once the other program has ended its
            // transaction, or once the file system has free space.
            Problem::Busy | Problem::Full => StoreError::not_now(self),
            // These problems persist until a person fixes them.
            Problem::ReadOnly | Problem::Damaged => StoreError::refused(self),
            // An I/O error, for example, may be temporary or permanent. Lockset tolerates such an
            // error for a limited time.
            _ => StoreError::unreachable(self),
        }
    }

    /// Converts the error of a commit. The commit may have taken effect, unless the database was
    /// busy or the file system was full.
    pub(super) fn in_doubt(self) -> StoreError {
        match self.problem {
            Problem::Busy | Problem::Full => self.undone(),
            _ => StoreError::interrupted(self),
        }
    }

    pub(super) fn at_open(self, label: &str) -> Error {
        let kind = match self.problem {
            Problem::ReadOnly => ErrorKind::Denied,
            Problem::Inherited
            | Problem::Interrupted
            | Problem::NoOffset
            | Problem::Newer
            | Problem::Unreleased
            | Problem::Linked
            | Problem::MountedAlone
            | Problem::WalReset
            | Problem::Network => ErrorKind::Unsupported,
            _ => ErrorKind::Unavailable,
        };
        let why = format!("cannot open {label} for leases: {}", self.problem.advice());
        let mut error = Error::new(kind, why);
        if matches!(self.problem, Problem::Busy | Problem::Full) {
            error = error.with_reason(ErrorReason::Temporary);
        }
        match self.source {
            Some(source) => error.with_source(source),
            None => error,
        }
    }

    pub(super) fn is_busy(&self) -> bool {
        self.problem == Problem::Busy
    }
}

impl fmt::Display for DatabaseError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.path.display(), self.problem.advice())
    }
}

impl core::error::Error for DatabaseError {
    fn source(&self) -> Option<&(dyn core::error::Error + 'static)> {
        self.source.as_ref().map(|source| source as _)
    }
}

/// What is wrong with a file: [`advice`](Self::advice) explains each problem.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Problem {
    Busy,
    ReadOnly,
    Damaged,
    Full,
    CannotOpen,
    Inherited,
    Interrupted,
    Replaced,
    Linked,
    #[cfg_attr(not(target_os = "linux"), allow(dead_code, reason = "only Linux reports it"))]
    MountedAlone,
    Network,
    Newer,
    Unreleased,
    NoWal,
    WalReset,
    NoBoot,
    NoOffset,
    Other,
}

impl Problem {
    fn of(error: &rusqlite::Error) -> Self {
        match error.sqlite_error_code() {
            Some(ErrorCode::DatabaseBusy | ErrorCode::DatabaseLocked) => Self::Busy,
            // SQLite has lost a race with other connections many times in a row.
            Some(ErrorCode::FileLockingProtocolFailed | ErrorCode::SchemaChanged) => Self::Busy,
            Some(ErrorCode::ReadOnly | ErrorCode::PermissionDenied) => Self::ReadOnly,
            Some(ErrorCode::DatabaseCorrupt | ErrorCode::NotADatabase) => Self::Damaged,
            Some(ErrorCode::DiskFull) => Self::Full,
            _ if cannot_grow_index(error) => Self::Full,
            Some(ErrorCode::CannotOpen) => Self::CannotOpen,
            _ => Self::Other,
        }
    }

    /// Returns the problem, and what to do about it.
    fn advice(self) -> Cow<'static, str> {
        Cow::Borrowed(match self {
            Self::Busy => {
                "another program keeps the database locked with an open transaction; end \
                 that transaction (`fuser` lists the processes that have the file open)"
            }
            Self::ReadOnly => {
                "it cannot be written; allow this user to write the file, its directory, and the \
                 files beside it whose names end in `-wal` and `-shm`, on a file system that is \
                 not mounted read-only"
            }
            Self::Damaged => {
                "it is damaged, or not a SQLite database; run `PRAGMA integrity_check`, and \
                 restore it, or use another file"
            }
            Self::Full => "its file system is full; free some space",
            Self::CannotOpen => {
                "it cannot be opened; choose a file in an existing directory that this user \
                 can write, and allow this user to read and write the file and the files beside \
                 it whose names end in `-wal` and `-shm`"
            }
            Self::Inherited => {
                "SQLite cannot use a file in a forked child if its parent had the file open; open \
                 it only after the fork, or start the child as a new program"
            }
            Self::Interrupted => {
                "this process was forked while a call of SQLite was stuck, so SQLite could hang \
                 here; check the disk, and start the child as a new program"
            }
            Self::Replaced => {
                "the file or its log was deleted or replaced while it was open, so programs that \
                 open it now have other locks; end all programs that use it, and start them again; \
                 a likely cause is that this program has read, copied or locked the database's \
                 files, which drops SQLite's own locks: make backups with `VACUUM INTO`"
            }
            Self::Linked => {
                "the file has another name, a hard link, and SQLite would keep a separate log for \
                 that name; remove it (`find -samefile` shows it), or use a symbolic link instead"
            }
            Self::MountedAlone => {
                "only the file is mounted here, without the log that SQLite keeps beside it; mount \
                 the folder that contains the file"
            }
            Self::Network => {
                "it is on a network file system, where SQLite's locks are not reliable; put it on \
                 a disk of this machine, or use a server such as Redis"
            }
            Self::Newer => {
                "its tables were created by a later version of lockset; use that version here too"
            }
            Self::Unreleased => {
                "its tables have a layout that no release of lockset has stored; open it once with \
                 lockset 0.1.6, which upgrades them and keeps the fences, or use another file"
            }
            Self::NoWal => {
                "it cannot have a write-ahead log; put it on a file system of this machine, and \
                 end all programs that have it open in another journal mode"
            }
            Self::WalReset => {
                return Cow::Owned(format!(
                    "this program has SQLite {}, whose WAL-reset bug can lose a grant and so give \
                     a lock two holders; build it with SQLite 3.51.3 or later, which comes with \
                     rusqlite 0.39 (`cargo tree -i libsqlite3-sys` shows the crates that keep it \
                     older), or use a lock file or a server",
                    rusqlite::version()
                ));
            }
            Self::NoBoot => {
                "the system does not report an id of the machine's latest start, so the times in \
                 the file have no meaning; let this process read /proc/sys/kernel/random/boot_id"
            }
            Self::NoOffset => {
                "this process is in a time namespace whose offset the system does not report; \
                 start it in the namespace that it has created, or outside all time namespaces"
            }
            Self::Other => "SQLite failed",
        })
    }
}

/// Whether the first connection has found no room for the index of the log, the file `-shm`.
fn cannot_grow_index(error: &rusqlite::Error) -> bool {
    // The type of the extended code differs between the versions of rusqlite.
    let full = ffi::Error::new(ffi::SQLITE_IOERR_SHMSIZE);
    error.sqlite_error().is_some_and(|error| error.extended_code == full.extended_code)
}
