//! The handle: the path of an opened lock, and the file that is at that path.

use std::io;
use std::path::{self, Path};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use lockset_api::{Error, ErrorKind};

use crate::inode::{self, Inode};
use crate::network::admit;
use crate::options::Options;
use crate::sys::{self, Accepts, Extent, Identity, PerProcess, explain};

/// The state that is shared by all clones and guards of one [`FileLock`](crate::FileLock), or of
/// one lock on a byte range.
#[derive(Debug)]
pub(crate) struct Handle {
    pub(crate) path: Arc<Path>,
    pub(crate) first: Arc<Inode>,
    /// The file to use instead of `first`. It is set in a forked child, and after another file has
    /// replaced `first` at the path.
    later: PerProcess<Mutex<Option<Arc<Inode>>>>,
    /// Whether another file has replaced `first` at the path.
    is_replaced: AtomicBool,
    /// The process's root directory at the time of opening.
    root: Option<Identity>,
    pub(crate) options: Options,
}

impl Handle {
    pub(crate) fn open(options: Options, path: &Path, extent: Extent) -> Result<Arc<Self>, Error> {
        if options.removes && !sys::DISTINGUISHES_FILES {
            let detail = "only Unix can remove a lock file that other processes have open; leave \
                          out `remove_on_release`";
            return Err(Error::new(ErrorKind::Unsupported, detail).with_lock(path.display()));
        }
        if options.removes && options.accepts_any {
            let detail = "only a regular file can be removed on release; leave out `any_file`";
            return Err(Error::new(ErrorKind::Config, detail).with_lock(path.display()));
        }
        if let Some(mode) = options.mode.filter(|&mode| mode > 0o777) {
            let detail = format!(
                "{mode} is not a file's mode; write it as an octal number, such as `0o666`"
            );
            return Err(Error::new(ErrorKind::Config, detail).with_lock(path.display()));
        }
        // An absolute path keeps its meaning if the process changes its directory.
        let path =
            path::absolute(path).map_err(|error| explain(path, "resolve the path of", error))?;
        let first = admitted(&options, &path, extent)?;
        Ok(Arc::new(Self {
            path: path.into(),
            first,
            later: PerProcess::new(),
            is_replaced: AtomicBool::new(false),
            root: root(),
            options,
        }))
    }

    /// Returns the file to lock; `None` means `first`. The result differs from `first` in only two
    /// cases: a forked child has opened the file anew, or [`follow`](Self::follow) has found
    /// another file at the path.
    #[inline]
    pub(crate) fn inode(&self) -> Result<Option<Arc<Inode>>, Error> {
        // Relaxed: a thread that misses the change locks `first`, and then checks the path.
        if !self.first.is_foreign() && !self.is_replaced.load(Ordering::Relaxed) {
            return Ok(None);
        }
        self.later_inode().map(Some)
    }

    #[cold]
    fn later_inode(&self) -> Result<Arc<Inode>, Error> {
        let mut later = self.later.get().lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(inode) = &*later {
            return Ok(Arc::clone(inode));
        }
        if !self.first.is_foreign() {
            return Ok(Arc::clone(&self.first));
        }
        let inode = admitted(&self.options, &self.path, self.first.files.extent)?;
        Ok(Arc::clone(later.insert(inode)))
    }

    /// Returns whether the path still leads to this file. If the system cannot distinguish files,
    /// returns `Place::Kept`.
    pub(crate) fn place_of(&self, inode: &Inode) -> Result<Place, Error> {
        if !sys::DISTINGUISHES_FILES {
            return Ok(Place::Kept);
        }
        let error = match sys::identity_at(&self.path, self.options.opening().accepts) {
            Ok(found) if found.as_ref() == Some(&inode.identity) => return Ok(Place::Kept),
            Ok(_) if root() == self.root => return Ok(Place::Lost),
            Ok(_) => io::Error::other("the process has changed its root directory"),
            Err(error) => error,
        };
        // Many services drop their privileges after opening their files, and then cannot look up
        // the path. They keep using the open file, unless the other holders have left it.
        if sys::is_removed(&inode.files.main) {
            return Err(explain(&self.path, "find what has replaced", error));
        }
        Ok(Place::Unknown)
    }

    /// Returns whether the path still leads to this file. If not, the next request locks the file
    /// that is at the path by then. If there is no such file, it is created.
    #[inline]
    pub(crate) fn follow(&self, inode: &Arc<Inode>) -> Result<Place, Error> {
        match self.place_of(inode)? {
            Place::Kept | Place::Unknown => Ok(Place::Kept),
            Place::Lost => self.reopen(inode),
        }
    }

    #[cold]
    fn reopen(&self, old: &Arc<Inode>) -> Result<Place, Error> {
        let inode = admitted(&self.options, &self.path, self.first.files.extent)?;
        // A file system may report different inode numbers for a path and for the open file. The
        // file then looks replaced at every check. Without this comparison, a request would retry
        // forever.
        if Arc::ptr_eq(&inode, old) {
            return Ok(Place::Kept);
        }
        let mut later = self.later.get().lock().unwrap_or_else(PoisonError::into_inner);
        // Relaxed: a thread that gets the new file locks this mutex, and then sees the flag.
        self.is_replaced.store(true, Ordering::Relaxed);
        let before = later.replace(inode);
        drop(later);
        drop(before);
        Ok(Place::Lost)
    }
}

/// Whether a path still leads to the same file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Place {
    Kept,
    /// The path leads to another file, or to none.
    Lost,
    /// This process cannot look the path up any more.
    Unknown,
}

/// Opens the file at `path`, unless the options refuse its file system.
fn admitted(options: &Options, path: &Path, extent: Extent) -> Result<Arc<Inode>, Error> {
    let inode = inode::open(path, options.opening(), extent)?;
    admit(&inode.files, path, options.network)?;
    Ok(inode)
}

/// Identifies the root directory. After chroot(2), a path does not mean what it meant before.
fn root() -> Option<Identity> {
    let identify = || sys::identity_at(Path::new("/"), Accepts::default());
    sys::DISTINGUISHES_FILES.then(identify)?.ok()?
}
