//! std's file lock with the check that `FileLock` makes: the locked file must still be at its path.
//! Without that check, a lock can have two holders once its file is removed or replaced.

use std::fs::{self, File, Metadata};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use crate::rival::{Place, Rival};

pub(super) struct PathChecked {
    file: File,
    /// Read once, so that a check costs one system call.
    identity: (u64, u64),
    path: PathBuf,
}

impl Rival for PathChecked {
    fn open(place: &Place) -> Self {
        Self::at(&place.file())
    }
    fn another(&self) -> Self {
        Self::at(&self.path)
    }
    fn section<T>(&mut self, inside: impl FnOnce() -> T) -> T {
        loop {
            self.file.lock().expect("the kernel locks files");
            if fs::metadata(&self.path).is_ok_and(|found| identity(&found) == self.identity) {
                break;
            }
            *self = self.another();
        }
        let done = inside();
        self.file.unlock().expect("it is locked");
        done
    }
}

impl PathChecked {
    fn at(path: &Path) -> Self {
        let file = super::open(path);
        let identity = identity(&file.metadata().expect("the file is open"));
        Self { file, identity, path: path.to_owned() }
    }
}

fn identity(file: &Metadata) -> (u64, u64) {
    (file.dev(), file.ino())
}

#[cfg(test)]
mod tests {
    use super::{PathChecked, Rival, fs};

    #[test]
    fn it_locks_the_file_that_is_at_the_path_now() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("lock");
        let mut lock = PathChecked::at(&path);
        fs::remove_file(&path).unwrap();
        let replacement = crate::files::open(&path);
        lock.section(|| assert!(replacement.try_lock().is_err()));
    }
}
