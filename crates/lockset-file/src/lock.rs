//! The lock, and the error of a wait with a timeout.

use core::fmt;
use core::future::ready;
use std::error::Error as StdError;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use lockset_api::{
    Admission, AsyncLock, AsyncSharedLock, Deadline, Error, ErrorKind, Fence, Lock, Optional,
    SharedLock, TryError,
};

use crate::guard::FileGuard;
use crate::handle::Handle;
use crate::options::Options;
use crate::request::{Request, lock_until, lock_until_async, try_lock, wait};
use crate::status::{self, Status};
use crate::sys::{Extent, Mode};
use crate::waiter::WaitKind;

/// A lock on a file, which excludes threads, tasks and processes alike.
///
/// Within a process, all `FileLock`s for the same file share descriptors and a queue, even if they
/// were opened by different paths. The queue serves threads and tasks in the order of their
/// arrival. But running threads may overtake a sleeping waiter, up to 256 times. Only the first
/// waiter asks the kernel for the lock, either directly or through a helper thread.
///
/// ```
/// # let dir = tempfile::tempdir().unwrap();
/// # std::env::set_current_dir(&dir).unwrap();
/// let lock = lockset::FileLock::open("backup.lock")?;
/// let _guard = lock.lock()?;
/// // No other process or thread of this machine is here. If this process dies, the kernel frees
/// // the lock.
/// # Ok::<(), lockset::Error>(())
/// ```
///
/// Invariants:
/// 1. While a guard exists, the file is locked for this process in the kernel. Two guards of one
///    file can exist in a process only if both are shared.
/// 2. The file is never truncated, written or removed, unless [`Options`] say so. If the file was
///    removed or replaced, the next holder locks the new file at the path. If the path has no file,
///    that holder creates one.
/// 3. A guard unlocks explicitly. Closing the file would not be enough: a child process that is
///    being started at that moment has a copy of the descriptor, and keeps the lock until it
///    executes its program.
/// 4. A guard unlocks only in the process that locked. A forked child opens the file anew. It uses
///    none of its parent's guards, queues or descriptors.
/// 5. No thread polls. A waiter spins for some microseconds at most before it sleeps. The first
///    waiter sleeps in the kernel's queue if it is a thread without a deadline. If the first waiter
///    has a deadline or is a task, a helper thread sleeps there instead. A file has at most one
///    helper. If that helper still asks for a writer that has given up, readers get a second one.
/// 6. The helper ends when no waiter is left. If it sleeps in the kernel at that moment, it cannot
///    be interrupted. The helper then waits until the kernel grants the lock, releases the lock at
///    once, and ends. A waiter that gives up leaves nothing else behind.
///
/// Limits:
/// - On Unix, closing the file drops the `fcntl` locks that this process has on it. SQLite relies on
///   those, so do not lock the files of a database that this process has open.
/// - The lock does not exclude programs that ignore it, or programs that use `fcntl` record locks.
/// - If the file is removed or replaced while the lock is held, another process or another
///   `FileLock` can lock the new file at the same time. So a holder may replace the file only as
///   its last step. [`Options::remove_on_release`] removes the file safely.
/// - If the readers of one process always overlap, writers of other processes wait forever, as with
///   `flock` itself. Writers of the readers' own process do not starve, because new readers queue
///   behind those writers.
/// - If a process dies while it holds the lock, any child that it has forked keeps the lock. A
///   child that has executed another program does not keep it. [`status`](Self::status) finds a
///   child that keeps the lock.
/// - Each lock file takes two descriptors. With them, the lock keeps working after the process has
///   given up its rights or changed its root directory. But the process then cannot follow the path
///   to a new file. If the file was removed or replaced, requests fail. If it was renamed, the
///   process does not notice, and goes on locking that file. A child that it forks cannot open the
///   file anew.
/// - Some volumes of Windows, such as RAM disks of ImDisk and drives of Dokan, cannot report the
///   final path of a file. File locks and SQLite use the absolute path there. Two spellings of one
///   path still exclude each other, but waiters of one process that use both keep no order.
/// - If the process cannot create more threads, a wait that needs a new helper fails with
///   `Unavailable`.
/// - Except on Linux since 4.14, a fork handler tells a child from its parent. It runs after the
///   handlers that the program has registered earlier, which must not use or drop locks. It also
///   misses a fork that bypasses the C library, or that began before the first lock was opened.
/// - A thread that holds the lock and waits for it again may block forever, as with all of
///   Lockset's locks.
#[derive(Clone)]
#[must_use = "this only names the lock; call `lock` on it"]
pub struct FileLock {
    pub(crate) handle: Arc<Handle>,
}

impl Options {
    /// Opens a lock on the file at `path`. An empty file is created if there is none.
    ///
    /// # Errors
    ///
    /// `Unsupported` for an option that the system does not support; `Config` for a
    /// [`mode`](Self::mode) above `0o777`, and for options that exclude each other; otherwise as for
    /// [`FileLock::open`].
    pub fn open(self, path: impl Into<PathBuf>) -> Result<FileLock, Error> {
        Ok(FileLock::of(Handle::open(self, &path.into(), Extent::Whole)?))
    }
}

impl FileLock {
    pub(crate) const fn of(handle: Arc<Handle>) -> Self {
        Self { handle }
    }

    /// Opens a lock on the file at `path`. An empty file is created if there is none.
    ///
    /// # Errors
    ///
    /// - `Denied` if this process may not read the file, or may not create it. An existing file can
    ///   be locked without permission to write it.
    /// - `InvalidName` for a directory, a symbolic link, a pipe or a device, and for a name that
    ///   the file system does not accept: see [`Options::any_file`].
    /// - `Unsupported` on a network file system: see [`Options::network`].
    /// - `Unavailable` if the file cannot be opened for another reason.
    pub fn open(path: impl Into<PathBuf>) -> Result<Self, Error> {
        Options::new().open(path)
    }

    /// Returns the file's absolute path.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.handle.path
    }

    /// Blocks until the lock is granted exclusively.
    ///
    /// # Errors
    ///
    /// If the system refuses the lock, or if the file has to be opened again and that fails.
    /// `Config` if a [record](Options::record) would overwrite other data.
    #[inline]
    pub fn lock(&self) -> Result<FileGuard, Error> {
        self.forever(Mode::Exclusive)
    }

    /// Takes the lock exclusively if it is free.
    ///
    /// ```
    /// # let dir = tempfile::tempdir().unwrap();
    /// # std::env::set_current_dir(&dir).unwrap();
    /// let lock = lockset::FileLock::open("backup.lock")?;
    /// let _guard = lock.try_lock()?;
    /// assert!(lock.try_lock().is_err(), "a second backup stops here");
    /// # Ok::<(), lockset::Error>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`Busy`](TryError::Busy) if the caller would have to wait. Otherwise as
    /// [`lock`](Self::lock).
    #[inline]
    pub fn try_lock(&self) -> Result<FileGuard, TryError> {
        try_lock(&self.handle, Mode::Exclusive)
    }

    /// Like [`lock`](Self::lock), but gives up at `deadline`. If it has passed already, makes
    /// one attempt.
    ///
    /// ```
    /// use lockset::{Deadline, FileLock};
    /// use std::time::Duration;
    ///
    /// # let dir = tempfile::tempdir().unwrap();
    /// # std::env::set_current_dir(&dir).unwrap();
    /// let lock = FileLock::open("backup.lock")?;
    /// let _held = lock.lock()?;
    /// assert!(lock.lock_until(Deadline::after(Duration::from_millis(10))).is_err());
    /// # Ok::<(), lockset::Error>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`Busy`](TryError::Busy) once `deadline` has passed. Otherwise as [`lock`](Self::lock).
    #[inline]
    pub fn lock_until(&self, deadline: Deadline) -> Result<FileGuard, TryError> {
        lock_until(&self.handle, Mode::Exclusive, deadline)
    }

    /// Like [`lock_until`](Self::lock_until), but waits for at most `timeout`.
    ///
    /// # Errors
    ///
    /// As [`lock_until`](Self::lock_until).
    #[inline]
    pub fn try_lock_for(&self, timeout: Duration) -> Result<FileGuard, TryError> {
        self.lock_until(Deadline::after(timeout))
    }

    /// Like [`lock`](Self::lock), for async code. Cancel-safe.
    ///
    /// ```
    /// use lockset::{Deadline, FileLock, block_on};
    /// use std::time::Duration;
    ///
    /// # let dir = tempfile::tempdir().unwrap();
    /// # std::env::set_current_dir(&dir).unwrap();
    /// let lock = FileLock::open("backup.lock")?;
    /// block_on(async {
    ///     let _held = lock.lock_async().await?;
    ///     assert!(lock.try_lock_async().await.is_err());
    ///     let soon = Deadline::after(Duration::from_millis(10));
    ///     assert!(lock.lock_until_async(soon).await.is_err());
    ///     Ok::<(), lockset::Error>(())
    /// })?;
    /// # Ok::<(), lockset::Error>(())
    /// ```
    ///
    /// # Errors
    ///
    /// As [`lock`](Self::lock).
    pub fn lock_async(&self) -> impl Future<Output = Result<FileGuard, Error>> + Send {
        self.request(Mode::Exclusive)
    }

    /// Like [`try_lock`](Self::try_lock), for async code. Cancel-safe.
    ///
    /// # Errors
    ///
    /// As [`try_lock`](Self::try_lock).
    pub async fn try_lock_async(&self) -> Result<FileGuard, TryError> {
        try_lock(&self.handle, Mode::Exclusive)
    }

    /// Like [`lock_until`](Self::lock_until), for async code. Cancel-safe.
    ///
    /// # Errors
    ///
    /// As [`lock_until`](Self::lock_until).
    ///
    /// # Panics
    ///
    /// As [`AsyncLock::lock_until_async`].
    pub fn lock_until_async(
        &self,
        deadline: Deadline,
    ) -> impl Future<Output = Result<FileGuard, TryError>> + Send {
        lock_until_async(&self.handle, Mode::Exclusive, deadline)
    }

    /// Like [`lock_until_async`](Self::lock_until_async), but waits for at most `timeout`.
    ///
    /// # Errors
    ///
    /// As [`lock_until_async`](Self::lock_until_async).
    pub fn try_lock_for_async(
        &self,
        timeout: Duration,
    ) -> impl Future<Output = Result<FileGuard, TryError>> + Send {
        self.lock_until_async(Deadline::after(timeout))
    }

    /// Blocks until the lock can be shared with other readers.
    ///
    /// ```
    /// # let dir = tempfile::tempdir().unwrap();
    /// # std::env::set_current_dir(&dir).unwrap();
    /// let lock = lockset::FileLock::open("ledger.lock")?;
    /// let _reader = lock.read()?;
    /// assert!(lock.try_read().is_ok(), "readers share the lock");
    /// assert!(lock.try_lock().is_err(), "a writer has to wait");
    /// # Ok::<(), lockset::Error>(())
    /// ```
    ///
    /// # Errors
    ///
    /// As [`lock`](Self::lock).
    #[inline]
    pub fn read(&self) -> Result<FileGuard, Error> {
        self.forever(Mode::Shared)
    }

    /// Shares the lock if that is possible at once.
    ///
    /// # Errors
    ///
    /// [`Busy`](TryError::Busy) if the caller would have to wait. Otherwise as
    /// [`read`](Self::read).
    #[inline]
    pub fn try_read(&self) -> Result<FileGuard, TryError> {
        try_lock(&self.handle, Mode::Shared)
    }

    /// Like [`read`](Self::read), but gives up at `deadline`. If it has passed already, makes
    /// one attempt.
    ///
    /// # Errors
    ///
    /// [`Busy`](TryError::Busy) once `deadline` has passed. Otherwise as [`read`](Self::read).
    #[inline]
    pub fn read_until(&self, deadline: Deadline) -> Result<FileGuard, TryError> {
        lock_until(&self.handle, Mode::Shared, deadline)
    }

    /// Like [`read_until`](Self::read_until), but waits for at most `timeout`.
    ///
    /// # Errors
    ///
    /// As [`read_until`](Self::read_until).
    #[inline]
    pub fn try_read_for(&self, timeout: Duration) -> Result<FileGuard, TryError> {
        self.read_until(Deadline::after(timeout))
    }

    /// Like [`read`](Self::read), for async code. Cancel-safe.
    ///
    /// # Errors
    ///
    /// As [`read`](Self::read).
    pub fn read_async(&self) -> impl Future<Output = Result<FileGuard, Error>> + Send {
        self.request(Mode::Shared)
    }

    /// Like [`try_read`](Self::try_read), for async code. Cancel-safe.
    ///
    /// # Errors
    ///
    /// As [`try_read`](Self::try_read).
    pub async fn try_read_async(&self) -> Result<FileGuard, TryError> {
        try_lock(&self.handle, Mode::Shared)
    }

    /// Like [`read_until`](Self::read_until), for async code. Cancel-safe.
    ///
    /// # Errors
    ///
    /// As [`read_until`](Self::read_until).
    ///
    /// # Panics
    ///
    /// As [`AsyncLock::lock_until_async`].
    pub fn read_until_async(
        &self,
        deadline: Deadline,
    ) -> impl Future<Output = Result<FileGuard, TryError>> + Send {
        lock_until_async(&self.handle, Mode::Shared, deadline)
    }

    /// Like [`read_until_async`](Self::read_until_async), but waits for at most `timeout`.
    ///
    /// # Errors
    ///
    /// As [`read_until_async`](Self::read_until_async).
    pub fn try_read_for_async(
        &self,
        timeout: Duration,
    ) -> impl Future<Output = Result<FileGuard, TryError>> + Send {
        self.read_until_async(Deadline::after(timeout))
    }

    /// Locks exclusively, and waits for at most `timeout`. On a timeout, returns an error that says
    /// who holds the lock. Finding that out makes it slower than
    /// [`try_lock_for`](Self::try_lock_for).
    ///
    /// ```
    /// use lockset::file::WaitError;
    /// use lockset::FileLock;
    /// use std::time::Duration;
    ///
    /// # let dir = tempfile::tempdir().unwrap();
    /// # std::env::set_current_dir(&dir).unwrap();
    /// let lock = FileLock::open("backup.lock")?;
    /// let guard = lock.lock()?;
    /// let Err(WaitError::TimedOut(why)) = lock.lock_within(Duration::from_millis(20)) else {
    ///     panic!("it is held")
    /// };
    /// assert_eq!(why.status.unwrap().holders[0].pid, std::process::id());
    /// # drop(guard);
    /// # Ok::<(), lockset::Error>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`WaitError::TimedOut`], or [`WaitError::Failed`] as for [`lock`](Self::lock).
    pub fn lock_within(&self, timeout: Duration) -> Result<FileGuard, WaitError> {
        self.within(Mode::Exclusive, timeout)
    }

    /// Like [`lock_within`](Self::lock_within), but takes a shared lock.
    ///
    /// # Errors
    ///
    /// As for [`lock_within`](Self::lock_within).
    pub fn read_within(&self, timeout: Duration) -> Result<FileGuard, WaitError> {
        self.within(Mode::Shared, timeout)
    }

    fn within(&self, mode: Mode, timeout: Duration) -> Result<FileGuard, WaitError> {
        let start = Instant::now();
        if let Some(guard) = wait(&self.handle, mode, Deadline::after(timeout))? {
            return Ok(guard);
        }
        let path = self.path().into();
        let waited = start.elapsed();
        Err(WaitError::TimedOut(TimedOut { path, waited, status: self.status().ok() }))
    }

    /// Returns who holds the lock, and who waits for it, without locking anything. If the file was
    /// removed or replaced, the status describes the old file until this `FileLock` is taken again.
    /// So a program that only watches has to open the lock for each status.
    ///
    /// # Errors
    ///
    /// On Linux, fails if `/proc/locks` cannot be read. A forked child opens the file anew,
    /// so it may also get the errors of [`open`](Self::open).
    pub fn status(&self) -> Result<Status, Error> {
        let later = self.handle.inode()?;
        status::of(later.as_ref().unwrap_or(&self.handle.first), self.path())
    }

    #[inline]
    fn forever(&self, mode: Mode) -> Result<FileGuard, Error> {
        let granted = wait(&self.handle, mode, Deadline::NEVER);
        granted.map(|granted| granted.expect("there is no deadline"))
    }

    fn request(&self, mode: Mode) -> Request {
        Request::new(Arc::clone(&self.handle), mode, WaitKind::Async)
    }
}

/// The exclusive methods, under the names that other reader-writer locks have for them.
impl FileLock {
    /// The same as [`lock`](Self::lock).
    ///
    /// # Errors
    ///
    /// As [`lock`](Self::lock).
    pub fn write(&self) -> Result<FileGuard, Error> {
        self.lock()
    }

    /// The same as [`lock_async`](Self::lock_async).
    ///
    /// # Errors
    ///
    /// As [`lock`](Self::lock).
    pub async fn write_async(&self) -> Result<FileGuard, Error> {
        self.lock_async().await
    }

    /// The same as [`try_lock`](Self::try_lock).
    ///
    /// # Errors
    ///
    /// As [`try_lock`](Self::try_lock).
    pub fn try_write(&self) -> Result<FileGuard, TryError> {
        self.try_lock()
    }

    /// The same as [`try_lock_async`](Self::try_lock_async).
    ///
    /// # Errors
    ///
    /// As [`try_lock_async`](Self::try_lock_async).
    pub async fn try_write_async(&self) -> Result<FileGuard, TryError> {
        self.try_lock_async().await
    }

    /// The same as [`lock_until`](Self::lock_until).
    ///
    /// # Errors
    ///
    /// As [`lock_until`](Self::lock_until).
    pub fn write_until(&self, deadline: Deadline) -> Result<FileGuard, TryError> {
        self.lock_until(deadline)
    }

    /// Like [`write_until`](Self::write_until), but waits for at most `timeout`.
    ///
    /// # Errors
    ///
    /// As [`write_until`](Self::write_until).
    pub fn try_write_for(&self, timeout: Duration) -> Result<FileGuard, TryError> {
        self.write_until(Deadline::after(timeout))
    }

    /// The same as [`lock_until_async`](Self::lock_until_async).
    ///
    /// # Errors
    ///
    /// As [`lock_until_async`](Self::lock_until_async).
    pub async fn write_until_async(&self, deadline: Deadline) -> Result<FileGuard, TryError> {
        self.lock_until_async(deadline).await
    }

    /// Like [`write_until_async`](Self::write_until_async), but waits for at most `timeout`.
    ///
    /// # Errors
    ///
    /// As [`write_until_async`](Self::write_until_async).
    pub async fn try_write_for_async(&self, timeout: Duration) -> Result<FileGuard, TryError> {
        self.write_until_async(Deadline::after(timeout)).await
    }

    /// The same as [`lock_within`](Self::lock_within).
    ///
    /// # Errors
    ///
    /// As [`lock_within`](Self::lock_within).
    pub fn write_within(&self, timeout: Duration) -> Result<FileGuard, WaitError> {
        self.lock_within(timeout)
    }
}

impl Lock for FileLock {
    type Guard<'a> = FileGuard;
    type Error = Error;

    #[inline]
    fn lock(&self) -> Result<FileGuard, Error> {
        Self::lock(self)
    }

    #[inline]
    fn try_lock(&self) -> Result<FileGuard, TryError> {
        Self::try_lock(self)
    }

    #[inline]
    fn lock_until(&self, deadline: Deadline) -> Result<FileGuard, TryError> {
        Self::lock_until(self, deadline)
    }

    fn fence<'a>(_: &Self::Guard<'a>) -> Option<Fence>
    where
        Self: 'a,
    {
        None
    }

    fn release<'a>(guard: Self::Guard<'a>) -> Result<(), Error>
    where
        Self: 'a,
    {
        drop(guard);
        Ok(())
    }

    fn admission_rules(&self) -> Admission {
        Admission::WritersFirst
    }
}

impl SharedLock for FileLock {
    type SharedGuard<'a> = FileGuard;

    #[inline]
    fn read(&self) -> Result<FileGuard, Error> {
        Self::read(self)
    }

    #[inline]
    fn try_read(&self) -> Result<FileGuard, TryError> {
        Self::try_read(self)
    }

    #[inline]
    fn read_until(&self, deadline: Deadline) -> Result<FileGuard, TryError> {
        Self::read_until(self, deadline)
    }

    fn release_shared<'a>(guard: Self::SharedGuard<'a>) -> Result<(), Error>
    where
        Self: 'a,
    {
        drop(guard);
        Ok(())
    }
}

impl AsyncLock for FileLock {
    type Guard<'a> = FileGuard;
    type Error = Error;

    fn lock_async(&self) -> impl Future<Output = Result<FileGuard, Error>> + Send {
        Self::lock_async(self)
    }

    fn try_lock_async(&self) -> impl Future<Output = Result<FileGuard, TryError>> + Send {
        Self::try_lock_async(self)
    }

    fn lock_until_async(
        &self,
        deadline: Deadline,
    ) -> impl Future<Output = Result<FileGuard, TryError>> + Send {
        Self::lock_until_async(self, deadline)
    }

    fn fence<'a>(_: &Self::Guard<'a>) -> Option<Fence>
    where
        Self: 'a,
    {
        None
    }

    fn release_async<'a>(guard: Self::Guard<'a>) -> impl Future<Output = Result<(), Error>> + Send
    where
        Self: 'a,
    {
        drop(guard);
        ready(Ok(()))
    }

    fn admission_rules(&self) -> Admission {
        Admission::WritersFirst
    }
}

impl AsyncSharedLock for FileLock {
    type SharedGuard<'a> = FileGuard;

    fn read_async(&self) -> impl Future<Output = Result<FileGuard, Error>> + Send {
        Self::read_async(self)
    }

    fn try_read_async(&self) -> impl Future<Output = Result<FileGuard, TryError>> + Send {
        Self::try_read_async(self)
    }

    fn read_until_async(
        &self,
        deadline: Deadline,
    ) -> impl Future<Output = Result<FileGuard, TryError>> + Send {
        Self::read_until_async(self, deadline)
    }

    fn release_shared_async<'a>(
        guard: Self::SharedGuard<'a>,
    ) -> impl Future<Output = Result<(), Error>> + Send
    where
        Self: 'a,
    {
        drop(guard);
        ready(Ok(()))
    }
}

impl fmt::Debug for FileLock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut shown = f.debug_struct("FileLock");
        shown.field("path", &self.handle.path);
        // In a forked child the state belongs to the parent, and must not be read.
        let is_ours = !self.handle.first.is_foreign();
        if let Some(state) = is_ours.then(|| self.handle.first.try_lock()).flatten() {
            shown.field("held", &state.held).field("waiting", &state.queue.len());
        }
        shown.finish_non_exhaustive()
    }
}

/// Why [`FileLock::lock_within`] or [`FileLock::read_within`] did not get the lock.
#[non_exhaustive]
pub enum WaitError {
    /// The lock was not granted before the timeout.
    TimedOut(TimedOut),
    /// Locking failed for another reason.
    Failed(Error),
}

/// Shows the message, because `main` and `unwrap` print an error in this way.
impl fmt::Debug for WaitError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl fmt::Display for WaitError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::TimedOut(timed_out) => write!(f, "{timed_out}"),
            Self::Failed(error) => write!(f, "{error}"),
        }
    }
}

impl StdError for WaitError {
    fn source(&self) -> Option<&(dyn StdError + 'static)> {
        match self {
            Self::TimedOut(_) => None,
            Self::Failed(error) => error.source(),
        }
    }
}

impl From<Error> for WaitError {
    fn from(error: Error) -> Self {
        Self::Failed(error)
    }
}

/// A timeout has the kind [`TimedOut`](ErrorKind::TimedOut).
impl From<WaitError> for Error {
    fn from(error: WaitError) -> Self {
        match error {
            WaitError::TimedOut(timed_out) => {
                Self::new(ErrorKind::TimedOut, timed_out.to_string()).with_waited(timed_out.waited)
            }
            WaitError::Failed(error) => error,
        }
    }
}

/// A timeout has the kind [`TimedOut`](io::ErrorKind::TimedOut).
impl From<WaitError> for io::Error {
    fn from(error: WaitError) -> Self {
        match error {
            WaitError::TimedOut(_) => Self::new(io::ErrorKind::TimedOut, error),
            WaitError::Failed(error) => error.into(),
        }
    }
}

impl Optional<FileGuard, Error> for Result<FileGuard, WaitError> {
    fn optional(self) -> Result<Option<FileGuard>, Error> {
        match self {
            Ok(guard) => Ok(Some(guard)),
            Err(WaitError::TimedOut(_)) => Ok(None),
            Err(WaitError::Failed(error)) => Err(error),
        }
    }
}

/// A wait for a file lock that timed out.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TimedOut {
    /// The lock file.
    pub path: PathBuf,
    /// How long the caller waited.
    pub waited: Duration,
    /// The holders and waiters after the timeout; `None` if the system does not report them. The
    /// list of holders may be empty: a holder may have just released the lock, or may be running in
    /// another container.
    pub status: Option<Status>,
}

impl fmt::Display for TimedOut {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: ", self.path.display())?;
        match &self.status {
            Some(status) if !status.holders.is_empty() => write!(f, "{status}")?,
            // The wait timed out, so there was a holder.
            _ => f.write_str("held by an unknown process")?,
        }
        write!(f, "; gave up after {:.1?}", self.waited)
    }
}
