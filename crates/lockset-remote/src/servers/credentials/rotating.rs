//! Values from files that may change while a store is open, such as passwords and certificates.

use std::panic::{RefUnwindSafe, UnwindSafe};
use std::path::{self, Path, PathBuf};
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard};

/// The last usable value of some files. Clones share it.
#[derive(Clone)]
pub(crate) struct Rotating<T> {
    values: Arc<RwLock<Values<T>>>,
    next: Arc<Next<T>>,
}

// The public stores inherit these traits. `next` only reads, so a panic leaves nothing half changed.
impl<T> UnwindSafe for Rotating<T> {}
impl<T> RefUnwindSafe for Rotating<T> {}

/// Takes the last value, and returns its successor if the files have another one that is usable.
type Next<T> = dyn Fn(&T) -> Option<T> + Send + Sync;

struct Values<T> {
    first: T,
    previous: Option<T>,
    last: T,
}

impl<T: Clone> Rotating<T> {
    pub(crate) fn new(first: T, next: impl Fn(&T) -> Option<T> + Send + Sync + 'static) -> Self {
        let values = Values { last: first.clone(), previous: None, first };
        Self { values: Arc::new(RwLock::new(values)), next: Arc::new(next) }
    }

    pub(crate) fn fixed(value: T) -> Self {
        Self::new(value, |_| None)
    }

    /// Reads the files, and returns the value for a new connection.
    pub(crate) fn current(&self) -> T {
        let last = self.last();
        let Some(next) = (self.next)(&last) else { return last };
        // A forked child must not wait for a reader of its parent. The next call tries again.
        if let Ok(mut values) = self.values.try_write() {
            values.previous = Some(last);
            values.last = next.clone();
        }
        next
    }

    pub(crate) fn first(&self) -> T {
        self.values().first.clone()
    }

    pub(crate) fn last(&self) -> T {
        self.values().last.clone()
    }

    /// Returns the values that a server may still quote in an error.
    pub(crate) fn recent(&self) -> Vec<T> {
        let Values { first, previous, last } = &*self.values();
        [first, last].into_iter().chain(previous).cloned().collect()
    }

    fn values(&self) -> RwLockReadGuard<'_, Values<T>> {
        self.values.read().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<T: Clone + PartialEq> Rotating<T> {
    /// Follows the file at `path`, whose value is `first` now. `read` also gets the last value.
    pub(crate) fn of_file(
        first: T,
        path: &Path,
        read: impl Fn(&Path, &T) -> Option<T> + Send + Sync + 'static,
    ) -> Self {
        let source = Source::new(path);
        Self::new(first, move |last| read(source.path()?, last).filter(|next| next != last))
    }
}

/// Where a value can be read again, if anywhere.
#[derive(Clone, Default, PartialEq)]
pub(crate) struct Source(Option<PathBuf>);

impl Source {
    /// The path becomes absolute, because the process may change its directory. It keeps its links,
    /// because Kubernetes rotates a secret by replacing one.
    pub(crate) fn new(path: &Path) -> Self {
        // The number of a descriptor may later stand for another file, which must not be sent.
        let is_descriptor =
            |path: &Path| ["/dev/fd", "/dev/stdin", "/proc"].iter().any(|it| path.starts_with(it));
        Self(path::absolute(path).ok().filter(|path| !is_descriptor(path)))
    }

    /// Returns the path if it leads to a regular file now. To open a pipe could block for ever.
    pub(crate) fn path(&self) -> Option<&Path> {
        self.0.as_deref().filter(|path| path.is_file())
    }
}

// Not on Windows: the tests need symbolic links, descriptors and named pipes.
#[cfg(all(test, unix))]
mod tests {
    use std::fs::{self, File};
    use std::os::fd::AsRawFd;
    use std::os::unix::fs::symlink;
    use std::process::Command;

    use super::*;

    fn following(path: &Path) -> Rotating<String> {
        Rotating::of_file("first".into(), path, |path, _| fs::read_to_string(path).ok())
    }

    #[test]
    fn replaced_link_is_followed_and_its_last_value_stays() {
        let dir = tempfile::tempdir().unwrap();
        let link = dir.path().join("link");
        let value = following(&link);
        for text in ["second", "third"] {
            fs::write(dir.path().join(text), text).unwrap();
            symlink(text, &link).unwrap();
            assert_eq!(value.current(), text);
            fs::remove_file(&link).unwrap();
            assert_eq!(value.current(), text);
        }
        assert_eq!(value.recent(), ["first", "third", "second"]);
    }

    #[test]
    fn pipes_and_descriptors_are_not_read_again() {
        let dir = tempfile::tempdir().unwrap();
        let pipe = dir.path().join("pipe");
        assert!(Command::new("mkfifo").arg(&pipe).status().unwrap().success());
        assert_eq!(Source::new(&pipe).path(), None);
        let other = File::create(dir.path().join("other")).unwrap();
        assert_eq!(following(format!("/dev/fd/{}", other.as_raw_fd()).as_ref()).current(), "first");
    }
}
