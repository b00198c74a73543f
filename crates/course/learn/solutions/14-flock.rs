//! Build: a lock between processes that is free again when its holder is killed.
//!
//! This one counts as held while its file exists. Let the kernel keep the lock instead, with
//! `File::try_lock`.
//!
//! Lock the file at `path` itself, so that other programs can share the lock, and never remove it.
//! Return each error, except the one that says that the lock is held. A path need not be UTF-8.

use std::fs::{self, File, TryLockError};
use std::io;
//<
use std::path::Path;
//=
// use std::path::{Path, PathBuf};
//>

/// Holds the lock until it is dropped.
#[must_use]
pub struct Guard {
    //<
    /// Closing the file releases the lock.
    file: File,
    //=
    // path: PathBuf,
    //>
}

/// Takes the lock, or returns `None` at once if it is held. The file may be missing.
pub fn try_lock(path: &Path) -> io::Result<Option<Guard>> {
    //<
    let file = File::options().write(true).create(true).truncate(false).open(path)?;
    match file.try_lock() {
        Ok(()) => Ok(Some(Guard { file })),
        Err(TryLockError::WouldBlock) => Ok(None),
        Err(TryLockError::Error(error)) => Err(error),
    }
}
//=
//     match File::create_new(path) {
//         Ok(_) => Ok(Some(Guard { path: path.to_owned() })),
//         Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(None),
//         Err(error) => Err(error),
//     }
// }
//
// impl Drop for Guard {
//     fn drop(&mut self) {
//         _ = fs::remove_file(&self.path);
//     }
// }
//>
