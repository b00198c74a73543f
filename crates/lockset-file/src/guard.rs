//! The guard of a file lock.

use core::fmt;
use std::error::Error as StdError;
use std::fs;
use std::io;
use std::path::Path;
use std::sync::Arc;

use lockset_api::{Error, ErrorKind, TryError};

use crate::handle::{Handle, Place};
use crate::inode::Inode;
use crate::state::{Deferred, Held};
use crate::status::{Found, clear_record, write_record};
use crate::sys::{Answer, Mode, explain};

/// Holds a [`FileLock`](crate::FileLock), exclusively or shared; dropping it unlocks.
///
/// The guard borrows nothing and may be sent to another thread or task. A forked child gets a copy
/// of the guard, but that copy has no effect: the lock belongs to the parent, and dropping the copy
/// does not unlock.
///
/// ```
/// # let dir = tempfile::tempdir().unwrap();
/// # std::env::set_current_dir(&dir).unwrap();
/// let lock = lockset::FileLock::open("backup.lock")?;
/// let guard = lock.lock()?;
/// std::thread::spawn(move || drop(guard)).join().unwrap();
/// assert!(lock.try_lock().is_ok());
/// # Ok::<(), lockset::Error>(())
/// ```
#[must_use = "dropping the guard unlocks the file at once; keep it in a variable"]
pub struct FileGuard {
    handle: Arc<Handle>,
    /// The locked file; `None` means `handle.first`. The guard uses another file if `handle.first`
    /// was replaced at its path. A guard in a forked child also uses another file, because the
    /// child opens the path anew.
    later: Option<Arc<Inode>>,
    mode: Mode,
    on_drop: OnDrop,
}

impl FileGuard {
    pub(crate) const fn new(handle: Arc<Handle>, later: Option<Arc<Inode>>, mode: Mode) -> Self {
        Self { handle, later, mode, on_drop: OnDrop::Unlock }
    }

    /// Returns the guard if the path still leads to the locked file. Otherwise unlocks that file
    /// and returns `None`; the next request then locks the file that is at the path. Every guard
    /// passes this check before a caller gets it.
    pub(crate) fn at_its_path(mut self) -> Result<Option<Self>, Error> {
        let place = if self.mode == Mode::Shared && !self.handle.options.removes {
            self.follow_as_reader()?
        } else {
            self.handle.follow(self.inode())?
        };
        if place == Place::Lost {
            // `prepare` has not run yet, so dropping the guard unlocks and does nothing else.
            return Ok(None);
        }
        self.prepare()?;
        Ok(Some(self))
    }

    /// Checks the path, unless one of the readers that hold the lock in this process has done so.
    /// Otherwise a later reader could switch to a new file, and a writer of this process could lock
    /// that file while the other readers still hold the old one.
    fn follow_as_reader(&self) -> Result<Place, Error> {
        // The state stays locked, so that readers that were granted together get the same answer.
        let mut state = self.inode().lock();
        if state.checked_paths.contains(&self.handle.path) {
            return Ok(Place::Kept);
        }
        let place = self.handle.follow(self.inode())?;
        if place == Place::Kept {
            state.checked_paths.push(Arc::clone(&self.handle.path));
        }
        Ok(place)
    }

    /// Decides what dropping the guard does. If the options ask for a record of who holds the lock,
    /// also writes that record into the file. After an error, dropping the guard only unlocks.
    #[inline]
    fn prepare(&mut self) -> Result<(), Error> {
        if self.mode == Mode::Exclusive {
            if let Some(note) = self.handle.options.note() {
                write_record(&self.inode().files.main, &self.handle.path, note)?;
                self.on_drop = OnDrop::CleanUp;
            } else if self.handle.options.removes {
                self.on_drop = OnDrop::CleanUp;
            }
        }
        Ok(())
    }

    /// Returns whether the lock is exclusive or shared.
    #[must_use]
    pub const fn mode(&self) -> Mode {
        self.mode
    }

    /// Returns the file's absolute path.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.handle.path
    }

    /// Returns a copy of the descriptor that has the lock, for a child process to inherit.
    ///
    /// The kernel keeps the lock as long as any process has such a copy, even if this process is
    /// killed. Dropping the guard unlocks the file for all copies.
    ///
    /// # Errors
    ///
    /// `Unavailable` if this process cannot open any more descriptors, and `Unsupported` in a
    /// forked child, where the guard has no effect.
    #[cfg(unix)]
    pub fn descriptor(&self) -> Result<std::os::fd::OwnedFd, Error> {
        let inode = self.inode();
        let path = self.path();
        let grant = if inode.is_foreign() { None } else { inode.lock().kernel };
        let Some(grant) = grant else {
            let why = "the lock belongs to the parent of this forked process";
            return Err(Error::new(ErrorKind::Unsupported, why).with_lock(path.display()));
        };
        let copy = inode.files.of(grant.by).try_clone();
        copy.map(Into::into).map_err(|error| explain(path, "copy the descriptor of", error))
    }

    /// Makes a shared lock exclusive, if that is possible at once. An exclusive guard is returned
    /// unchanged.
    ///
    /// The kernel releases the shared lock before it grants the exclusive lock, so **another
    /// process may write in between**. Read again what you read before, or take the lock
    /// exclusively from the start.
    ///
    /// ```
    /// use lockset::file::{Mode, UpgradeError};
    /// use lockset::FileLock;
    ///
    /// # let dir = tempfile::tempdir().unwrap();
    /// # std::env::set_current_dir(&dir).unwrap();
    /// let lock = FileLock::open("ledger.lock")?;
    /// let one = lock.read()?;
    /// let other = lock.read()?;
    /// let Err(UpgradeError::Shared(one)) = one.try_upgrade() else { panic!("there are two") };
    /// drop(other);
    /// let writer = one.try_upgrade()?;
    /// assert_eq!(writer.mode(), Mode::Exclusive);
    /// # Ok::<(), lockset::Error>(())
    /// ```
    ///
    /// # Errors
    ///
    /// If the lock is not exclusive afterwards. The [`UpgradeError`] says whether it is still
    /// shared.
    pub fn try_upgrade(mut self) -> Result<Self, UpgradeError> {
        let inode = Arc::clone(self.inode());
        if inode.is_foreign() {
            return Err(UpgradeError::Lost(self.lost()));
        }
        if self.mode == Mode::Exclusive {
            return Ok(self);
        }
        let converted = inode.change(|state| {
            if state.held != Held::Readers(1) {
                return None;
            }
            let converted = state.convert(&inode.files, Mode::Exclusive);
            // The new state must be set before `change` wakes waiters: if a waker panics, this
            // guard is dropped, and its drop needs the new state.
            if matches!(converted, Ok(Answer::Granted)) {
                state.held = Held::Writer;
                self.mode = Mode::Exclusive;
            } else {
                state.held = Held::Free;
                self.on_drop = OnDrop::Nothing;
            }
            Some(converted)
        });
        match converted {
            None => Err(UpgradeError::Shared(self)),
            // Another process may have held the lock during the conversion, and removed the file.
            Some(Ok(Answer::Granted)) if self.place()? != Place::Lost => {
                self.prepare()?;
                Ok(self)
            }
            Some(Ok(_)) => Err(UpgradeError::Lost(self.lost())),
            Some(Err(error)) => Err(explain(&inode.files.path, "lock", error).into()),
        }
    }

    /// Makes an exclusive lock shared. A shared guard is returned unchanged.
    ///
    /// Linux first releases the exclusive lock. A waiting process may acquire the lock at that
    /// moment, and then the caller has lost it.
    ///
    /// # Errors
    ///
    /// [`Busy`](TryError::Busy) if the lock was lost in that way, or for another of the
    /// [reasons of an upgrade](UpgradeError::Lost). After a failed system call, the lock is lost
    /// too.
    pub fn downgrade(mut self) -> Result<Self, TryError> {
        let inode = Arc::clone(self.inode());
        let busy = || TryError::busy().with_lock(inode.files.path.display());
        if inode.is_foreign() {
            return Err(busy());
        }
        if self.mode == Mode::Shared {
            return Ok(self);
        }
        if self.handle.options.note().is_some() {
            // Only exclusive holders have a record.
            let _ = clear_record(&inode.files.main);
        }
        let mut place = Ok(Place::Lost);
        let converted = inode.change(|state| {
            let converted = state.convert(&inode.files, Mode::Shared);
            // The new state is set here for the same reason as in `try_upgrade`.
            if matches!(converted, Ok(Answer::Granted)) {
                state.held = Held::Readers(1);
                // Another process may have held the lock during the conversion, and removed the file.
                place = self.place();
                let is_kept = matches!(place, Ok(Place::Kept | Place::Unknown));
                state.checked_paths.clear();
                state.checked_paths.extend(is_kept.then(|| Arc::clone(&self.handle.path)));
                self.mode = Mode::Shared;
                self.on_drop = OnDrop::Unlock;
            } else {
                state.held = Held::Free;
                self.on_drop = OnDrop::Nothing;
            }
            converted
        });
        match converted {
            Ok(Answer::Granted) if place? != Place::Lost => Ok(self),
            Ok(_) => Err(busy()),
            Err(error) => Err(explain(&inode.files.path, "lock", error).into()),
        }
    }

    #[inline]
    pub(crate) fn inode(&self) -> &Arc<Inode> {
        self.later.as_ref().unwrap_or(&self.handle.first)
    }

    fn lost(&self) -> Error {
        let why = "the shared lock was released for the upgrade, and the exclusive one not granted";
        Error::new(ErrorKind::Busy, why).with_lock(self.handle.path.display())
    }

    /// Returns whether the path still leads to this file.
    fn place(&self) -> Result<Place, Error> {
        self.handle.place_of(self.inode())
    }

    /// Clears the holder's record and removes the file, each only if the options say so. Runs while
    /// the file is still locked.
    #[cold]
    fn clean_up(&self) {
        let inode = self.inode();
        if self.handle.options.note().is_some()
            && matches!(clear_record(&inode.files.main), Ok(Found::OtherData))
        {
            // The holder has written data into the file, which must not be removed either.
            return;
        }
        // The file stays if threads or tasks of this process wait for the lock. If the file were
        // removed, those waiters would have to start again with a new file.
        let is_wanted = || !inode.lock().queue.is_empty();
        if self.handle.options.removes && !is_wanted() && matches!(self.place(), Ok(Place::Kept)) {
            // No other process removes the file after the check: only the holder of the lock
            // removes it.
            let _ = fs::remove_file(&self.handle.path);
        }
    }
}

impl Drop for FileGuard {
    #[inline]
    fn drop(&mut self) {
        if self.on_drop == OnDrop::Nothing || self.inode().is_foreign() {
            return;
        }
        if self.on_drop == OnDrop::CleanUp {
            self.clean_up();
        }
        let inode = self.inode();
        let mut deferred = Deferred::default();
        inode.lock().release(&inode.files, self.handle.options.limits, &mut deferred);
        inode.run(deferred);
    }
}

impl fmt::Debug for FileGuard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut shown = f.debug_struct("FileGuard");
        shown.field("path", &self.handle.path).field("mode", &self.mode).finish_non_exhaustive()
    }
}

/// Why [`FileGuard::try_upgrade`] has not made a shared lock exclusive.
///
/// `?` converts it into an [`Error`] or an [`io::Error`], and releases the shared lock. Except for
/// [`Failed`](Self::Failed), that error has the kind [`Busy`](ErrorKind::Busy).
#[non_exhaustive]
pub enum UpgradeError {
    /// Other guards in this process share the lock. The caller's guard has kept its shared lock
    /// throughout.
    Shared(FileGuard),
    /// The lock is lost, for one of these reasons:
    ///
    /// - Another process holds or shares the lock. That can happen because the kernel releases a
    ///   lock before it changes the mode.
    /// - The path leads to another file, or to none.
    /// - This is a forked child, and the lock belongs to its parent.
    Lost(Error),
    /// A system call has failed, or a [record](crate::Options::record) would overwrite other data.
    /// The lock is lost.
    Failed(Error),
}

impl fmt::Display for UpgradeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Shared(guard) => shared(guard).fmt(f),
            Self::Lost(error) | Self::Failed(error) => error.fmt(f),
        }
    }
}

/// Shows the message, because `main` and `unwrap` print an error in this way.
impl fmt::Debug for UpgradeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl StdError for UpgradeError {
    fn source(&self) -> Option<&(dyn StdError + 'static)> {
        match self {
            Self::Shared(_) => None,
            Self::Lost(error) | Self::Failed(error) => error.source(),
        }
    }
}

impl From<Error> for UpgradeError {
    fn from(error: Error) -> Self {
        Self::Failed(error)
    }
}

impl From<UpgradeError> for Error {
    fn from(error: UpgradeError) -> Self {
        match error {
            UpgradeError::Shared(guard) => shared(&guard),
            UpgradeError::Lost(error) | UpgradeError::Failed(error) => error,
        }
    }
}

impl From<UpgradeError> for io::Error {
    fn from(error: UpgradeError) -> Self {
        Error::from(error).into()
    }
}

fn shared(guard: &FileGuard) -> Error {
    let why = "other guards of this process share the lock";
    Error::new(ErrorKind::Busy, why).with_lock(guard.handle.path.display())
}

/// What dropping a guard does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum OnDrop {
    /// Unlocks.
    Unlock,
    /// Clears the record, removes the file if the options say so, and unlocks.
    CleanUp,
    /// Does nothing: the lock is lost.
    Nothing,
}
