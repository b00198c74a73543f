//! The file locks to compare. Each lock is used as its documentation recommends. Every contender
//! opens the file itself.

#[cfg(unix)]
mod path_checked;

use std::fs::{File, TryLockError};
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::task::{Context, Waker};
use std::thread;
use std::time::{Duration, Instant};

use lockset::{Deadline, FileLock, Optional};

use crate::entry::{Entry, Origin, Primitive};
use crate::rival::{Cancelled, Place, Rival, Timed};
use crate::system;

/// Returns the built-in file locks.
#[must_use]
pub fn files() -> Vec<Entry> {
    let ours = |name, origin| entry::<Ours>(name, origin).timed::<Ours>().cancelled::<Ours>();
    vec![
        ours("FileLock", Origin::Ours),
        ours("FileLock (again)", Origin::Twin),
        entry::<OursAsync>("FileLock, async", Origin::Ours),
        entry::<Std>("std", Origin::Rival),
        entry::<Polled>("std, polled", Origin::Rival).timed::<Polled>(),
        #[cfg(unix)]
        entry::<path_checked::PathChecked>("std, path checked", Origin::Rival),
        entry::<Fs4>("fs4", Origin::Rival),
        entry::<FdLock>("fd-lock", Origin::Rival),
        entry::<Fslock>("fslock", Origin::Rival),
        entry::<Bare>("bare flock", Origin::Bare),
    ]
}

fn entry<R: Rival>(name: &str, origin: Origin) -> Entry {
    Entry::new::<R>(Primitive::File, origin, name)
}

/// Opens a lock file, and creates it if necessary.
///
/// # Panics
///
/// If the file cannot be opened.
fn open(path: &Path) -> File {
    let mut options = File::options();
    options.read(true).write(true).create(true).truncate(false);
    options.open(path).unwrap_or_else(|error| panic!("cannot open {}: {error}", path.display()))
}

/// Lockset's file lock.
#[derive(Debug)]
pub struct Ours(FileLock);

impl Rival for Ours {
    fn open(place: &Place) -> Self {
        Self(FileLock::open(place.file()).expect("the file can be opened"))
    }
    fn another(&self) -> Self {
        Self(FileLock::open(self.0.path()).expect("the file can be opened"))
    }
    fn section<T>(&mut self, inside: impl FnOnce() -> T) -> T {
        let _guard = self.0.lock().expect("the kernel locks files");
        inside()
    }
}

impl Timed for Ours {
    fn section_within<T>(&mut self, limit: Duration, inside: impl FnOnce() -> T) -> Option<T> {
        let _guard = self
            .0
            .lock_until(Deadline::after(limit))
            .optional()
            .expect("the kernel locks files")?;
        Some(inside())
    }
}

impl Cancelled for Ours {
    fn abandon(&mut self) {
        let wait = pin!(self.0.lock_async());
        assert!(wait.poll(&mut Context::from_waker(Waker::noop())).is_pending());
    }
}

/// Lockset's file lock, used as in async code.
struct OursAsync(FileLock);

impl Rival for OursAsync {
    fn open(place: &Place) -> Self {
        Self(Ours::open(place).0)
    }
    fn another(&self) -> Self {
        Self(FileLock::open(self.0.path()).expect("the file can be opened"))
    }
    fn section<T>(&mut self, inside: impl FnOnce() -> T) -> T {
        let _guard = lockset::block_on(self.0.lock_async()).expect("the kernel locks files");
        inside()
    }
}

/// The system call `flock` without a library.
#[derive(Debug)]
struct Bare(File, PathBuf);

impl Rival for Bare {
    fn open(place: &Place) -> Self {
        Self(open(&place.file()), place.file())
    }
    fn another(&self) -> Self {
        Self(open(&self.1), self.1.clone())
    }
    fn section<T>(&mut self, inside: impl FnOnce() -> T) -> T {
        system::lock(&self.0).expect("the kernel locks files");
        let done = inside();
        system::unlock(&self.0).expect("it is locked");
        done
    }
}

/// std's `File::lock`.
#[derive(Debug)]
struct Std(File, PathBuf);

impl Rival for Std {
    fn open(place: &Place) -> Self {
        Self(open(&place.file()), place.file())
    }
    fn another(&self) -> Self {
        Self(open(&self.1), self.1.clone())
    }
    fn section<T>(&mut self, inside: impl FnOnce() -> T) -> T {
        self.0.lock().expect("the kernel locks files");
        let done = inside();
        self.0.unlock().expect("it is locked");
        done
    }
}

/// std's file lock. A waiter polls it every millisecond, because std has no wait with a deadline.
struct Polled(Std);

impl Rival for Polled {
    fn open(place: &Place) -> Self {
        Self(Std::open(place))
    }
    fn another(&self) -> Self {
        Self(self.0.another())
    }
    fn section<T>(&mut self, inside: impl FnOnce() -> T) -> T {
        self.section_within(Duration::MAX, inside).expect("there is no deadline")
    }
}

impl Timed for Polled {
    fn section_within<T>(&mut self, limit: Duration, inside: impl FnOnce() -> T) -> Option<T> {
        let begin = Instant::now();
        while let Err(error) = self.0.0.try_lock() {
            assert!(matches!(error, TryLockError::WouldBlock), "the kernel locks files");
            if begin.elapsed() >= limit {
                return None;
            }
            thread::sleep(Duration::from_millis(1));
        }
        let done = inside();
        self.0.0.unlock().expect("it is locked");
        Some(done)
    }
}

/// The crate `fs4`.
#[derive(Debug)]
struct Fs4(File, PathBuf);

impl Rival for Fs4 {
    fn open(place: &Place) -> Self {
        Self(open(&place.file()), place.file())
    }
    fn another(&self) -> Self {
        Self(open(&self.1), self.1.clone())
    }
    fn section<T>(&mut self, inside: impl FnOnce() -> T) -> T {
        fs4::FileExt::lock(&self.0).expect("the kernel locks files");
        let done = inside();
        fs4::FileExt::unlock(&self.0).expect("it is locked");
        done
    }
}

/// The crate `fd-lock`.
#[derive(Debug)]
struct FdLock(fd_lock::RwLock<File>, PathBuf);

impl Rival for FdLock {
    fn open(place: &Place) -> Self {
        Self(fd_lock::RwLock::new(open(&place.file())), place.file())
    }
    fn another(&self) -> Self {
        Self(fd_lock::RwLock::new(open(&self.1)), self.1.clone())
    }
    fn section<T>(&mut self, inside: impl FnOnce() -> T) -> T {
        let _guard = self.0.write().expect("the kernel locks files");
        inside()
    }
}

/// The crate `fslock`.
#[derive(Debug)]
struct Fslock(fslock::LockFile, PathBuf);

impl Rival for Fslock {
    fn open(place: &Place) -> Self {
        let path = place.file();
        Self(fslock::LockFile::open(&path).expect("the file can be opened"), path)
    }
    fn another(&self) -> Self {
        Self(fslock::LockFile::open(&self.1).expect("the file can be opened"), self.1.clone())
    }
    fn section<T>(&mut self, inside: impl FnOnce() -> T) -> T {
        self.0.lock().expect("the kernel locks files");
        let done = inside();
        self.0.unlock().expect("it is locked");
        done
    }
}
