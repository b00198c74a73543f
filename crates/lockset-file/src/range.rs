//! Locks on ranges of a file's bytes.

use core::fmt;
use core::future::ready;
use core::time::Duration;
use std::ops::RangeBounds;
use std::path::{self, Path, PathBuf};
use std::sync::Arc;

use lockset_api::{
    Admission, AsyncLock, AsyncSharedLock, Deadline, Error, ErrorKind, Fence, Lock, SharedLock,
    TryError,
};

use crate::guard::FileGuard;
use crate::handle::Handle;
use crate::network::NetworkFs;
use crate::options::Options;
use crate::request::{Request, lock_until, lock_until_async, try_lock, wait};
use crate::sys::{self, Bytes, Extent, Mode, explain};
use crate::waiter::WaitKind;

/// Locks ranges of a file's bytes, so that several holders can work on different parts. On
/// systems other than Linux, [`open`](Self::open) fails with `Unsupported`.
///
/// **This lock and [`FileLock`](crate::FileLock) do not exclude each other**, since the kernel
/// manages `flock` locks and byte-range locks separately. For the same reason, std's `File::lock`
/// and flock(1) ignore this lock. A `RangeLock` does exclude programs that use
/// open-file-description locks (`F_OFD_SETLK`) or traditional POSIX record locks (`F_SETLK`).
///
/// A `RangeLock` excludes threads as well as processes. Unlike a POSIX record lock, it stays locked
/// when the process closes another descriptor of the file. Readers share a range. A range may lie
/// beyond the end of the file. Network file systems are accepted, but the server decides which
/// machines exclude each other. On NFS, unlike on a local disk, this lock and `flock` exclude each
/// other.
///
/// [`range`](Self::range) returns a lock on one range, with all methods of the lock traits. The
/// other locking methods of `RangeLock` are for callers that lock a different range each time.
///
/// ```
/// use lockset::file::{Mode, RangeLock};
/// use lockset::{Deadline, block_on};
/// use std::time::Duration;
///
/// # let dir = tempfile::tempdir().unwrap();
/// # if !cfg!(target_os = "linux") { return Ok(()); }
/// let file = RangeLock::open(dir.path().join("pages"))?;
/// let page = file.lock(0..4096, Mode::Exclusive)?;
/// assert!(file.try_lock(4000..5000, Mode::Shared).is_err());
/// assert!(file.try_lock(4096.., Mode::Exclusive).is_ok());
/// let soon = Deadline::after(Duration::from_millis(20));
/// assert!(file.lock_until(0..1, Mode::Shared, soon).is_err());
///
/// let next = file.range(4096..8192)?;
/// let guard = block_on(next.lock_async())?;
/// assert!(next.try_lock().is_err());
/// # drop((page, guard));
/// # Ok::<(), lockset::Error>(())
/// ```
///
/// # How it waits
///
/// Each range has a queue like that of a [`FileLock`](crate::FileLock). Threads and tasks of this
/// process that want exactly the same range wait in one queue, and hand the range to each other. If
/// the first waiter has a deadline or is a task, a helper thread sleeps in the kernel on its
/// behalf. Ranges that overlap but are not identical have separate queues. The kernel makes
/// overlapping ranges exclude each other, even within one process.
///
/// So ten thousand abandoned waits for one range leave at most two helper threads behind, which end
/// when the range is free. But abandoned waits for ten thousand different ranges leave ten thousand
/// threads, because a wait in the kernel cannot be interrupted.
#[derive(Clone, Debug)]
#[must_use = "this only names the lock; call `lock` on it"]
pub struct RangeLock {
    path: PathBuf,
}

impl RangeLock {
    /// Opens the file at `path`. An empty file is created if there is none.
    ///
    /// If this process may only read the file, it can take only shared locks. A request for an
    /// exclusive range then fails with `Denied`.
    ///
    /// # Errors
    ///
    /// As for [`FileLock::open`](crate::FileLock::open), but network file systems are accepted.
    pub fn open(path: impl Into<PathBuf>) -> Result<Self, Error> {
        let path = path.into();
        if !cfg!(target_os = "linux") {
            let detail = "only Linux can lock ranges of bytes; lock the whole file with `FileLock`";
            return Err(Error::new(ErrorKind::Unsupported, detail).with_lock(path.display()));
        }
        let path =
            path::absolute(&path).map_err(|error| explain(&path, "resolve the path of", error))?;
        sys::open(&path, sys::Opening::default())?;
        Ok(Self { path })
    }

    /// Returns the file's absolute path.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns a lock on one range.
    ///
    /// The kernel tells holders apart by their descriptors, so this method and the locking methods
    /// below open the file anew. A process that is going to give up its right to do so has to get
    /// its ranges from this method first.
    ///
    /// # Errors
    ///
    /// `Config` for a range that is empty or exceeds the 2⁶³ - 1 bytes that a file can have;
    /// otherwise as for [`open`](Self::open).
    pub fn range(&self, range: impl RangeBounds<u64>) -> Result<Region, Error> {
        let region = self.open_range(range)?;
        // If this fails, the helper tries again when it is needed, and reports the error.
        let _ = region.handle.first.files.open_for_helper();
        Ok(region)
    }

    fn open_range(&self, range: impl RangeBounds<u64>) -> Result<Region, Error> {
        let bytes = Bytes::of(&range).ok_or_else(|| {
            let detail = "the range is empty, or exceeds the largest possible file";
            Error::new(ErrorKind::Config, detail).with_lock(self.path.display())
        })?;
        let options = Options::new().network(NetworkFs::Allow);
        let handle = Handle::open(options, &self.path, Extent::Bytes(bytes))?;
        Ok(Region { handle, bytes })
    }

    /// Waits until the whole range can be locked in this mode, and locks it.
    ///
    /// # Errors
    ///
    /// As for [`range`](Self::range) and [`Lock::lock`].
    pub fn lock(&self, range: impl RangeBounds<u64>, mode: Mode) -> Result<RangeGuard, Error> {
        let region = self.open_range(range)?;
        match mode {
            Mode::Exclusive => region.lock(),
            Mode::Shared => region.read(),
        }
    }

    /// Takes the range if that is possible at once.
    ///
    /// # Errors
    ///
    /// [`Busy`](TryError::Busy) if the caller would have to wait. Otherwise as for
    /// [`lock`](Self::lock).
    pub fn try_lock(
        &self,
        range: impl RangeBounds<u64>,
        mode: Mode,
    ) -> Result<RangeGuard, TryError> {
        self.open_range(range)?.try_mode(mode)
    }

    /// Like [`lock`](Self::lock), but gives up at `deadline`.
    ///
    /// # Errors
    ///
    /// [`Busy`](TryError::Busy) once `deadline` has passed. Otherwise as for [`lock`](Self::lock).
    pub fn lock_until(
        &self,
        range: impl RangeBounds<u64>,
        mode: Mode,
        deadline: Deadline,
    ) -> Result<RangeGuard, TryError> {
        self.open_range(range)?.wait(mode, deadline)
    }

    /// Like [`lock_until`](Self::lock_until), but waits for at most `timeout`.
    ///
    /// # Errors
    ///
    /// As [`lock_until`](Self::lock_until).
    pub fn try_lock_for(
        &self,
        range: impl RangeBounds<u64>,
        mode: Mode,
        timeout: Duration,
    ) -> Result<RangeGuard, TryError> {
        self.lock_until(range, mode, Deadline::after(timeout))
    }

    /// Like [`lock`](Self::lock), for tasks. Cancel-safe: a dropped future leaves nothing locked.
    ///
    /// # Errors
    ///
    /// As for [`lock`](Self::lock).
    pub fn lock_async<R: RangeBounds<u64>>(
        &self,
        range: R,
        mode: Mode,
    ) -> impl Future<Output = Result<RangeGuard, Error>> + Send + use<R> {
        let region = self.open_range(range);
        async move { region?.wait_async(mode).await }
    }

    /// Like [`lock_until`](Self::lock_until), for tasks. Cancel-safe: a dropped future leaves
    /// nothing locked.
    ///
    /// # Errors
    ///
    /// As [`lock_until`](Self::lock_until).
    pub fn lock_until_async<R: RangeBounds<u64>>(
        &self,
        range: R,
        mode: Mode,
        deadline: Deadline,
    ) -> impl Future<Output = Result<RangeGuard, TryError>> + Send + use<R> {
        let region = self.open_range(range);
        async move { region?.wait_until_async(mode, deadline).await }
    }

    /// Like [`lock_until_async`](Self::lock_until_async), but waits for at most `timeout`.
    ///
    /// # Errors
    ///
    /// As [`lock_until_async`](Self::lock_until_async).
    pub fn try_lock_for_async<R: RangeBounds<u64>>(
        &self,
        range: R,
        mode: Mode,
        timeout: Duration,
    ) -> impl Future<Output = Result<RangeGuard, TryError>> + Send + use<R> {
        self.lock_until_async(range, mode, Deadline::after(timeout))
    }
}

/// A lock on one range of a file's bytes, returned by [`RangeLock::range`].
///
/// It implements the blocking and async lock traits, for both exclusive and shared access.
/// [`RangeLock`] explains how waiting works.
///
/// ```
/// use lockset::file::RangeLock;
/// use lockset::block_on;
///
/// # let dir = tempfile::tempdir().unwrap();
/// # if !cfg!(target_os = "linux") { return Ok(()); }
/// let header = RangeLock::open(dir.path().join("pages"))?.range(..64)?;
/// let reader = block_on(header.read_async())?;
/// assert!(header.try_lock().is_err());
/// # drop(reader);
/// # Ok::<(), lockset::Error>(())
/// ```
#[derive(Clone)]
#[must_use = "this only names the lock; call `lock` on it"]
pub struct Region {
    handle: Arc<Handle>,
    bytes: Bytes,
}

impl Region {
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
    pub fn lock(&self) -> Result<RangeGuard, Error> {
        self.forever(Mode::Exclusive)
    }

    /// Takes the lock exclusively if it is free.
    ///
    /// # Errors
    ///
    /// [`Busy`](TryError::Busy) if the caller would have to wait. Otherwise as
    /// [`lock`](Self::lock).
    pub fn try_lock(&self) -> Result<RangeGuard, TryError> {
        self.try_mode(Mode::Exclusive)
    }

    /// Like [`lock`](Self::lock), but gives up at `deadline`. If it has passed already, makes
    /// one attempt.
    ///
    /// # Errors
    ///
    /// [`Busy`](TryError::Busy) once `deadline` has passed. Otherwise as [`lock`](Self::lock).
    pub fn lock_until(&self, deadline: Deadline) -> Result<RangeGuard, TryError> {
        self.wait(Mode::Exclusive, deadline)
    }

    /// Like [`lock_until`](Self::lock_until), but waits for at most `timeout`.
    ///
    /// # Errors
    ///
    /// As [`lock_until`](Self::lock_until).
    pub fn try_lock_for(&self, timeout: Duration) -> Result<RangeGuard, TryError> {
        self.lock_until(Deadline::after(timeout))
    }

    /// Like [`lock`](Self::lock), for async code. Cancel-safe.
    ///
    /// # Errors
    ///
    /// As [`lock`](Self::lock).
    pub async fn lock_async(&self) -> Result<RangeGuard, Error> {
        self.wait_async(Mode::Exclusive).await
    }

    /// Like [`try_lock`](Self::try_lock), for async code. Cancel-safe.
    ///
    /// # Errors
    ///
    /// As [`try_lock`](Self::try_lock).
    pub async fn try_lock_async(&self) -> Result<RangeGuard, TryError> {
        self.try_mode(Mode::Exclusive)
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
    pub async fn lock_until_async(&self, deadline: Deadline) -> Result<RangeGuard, TryError> {
        self.wait_until_async(Mode::Exclusive, deadline).await
    }

    /// Like [`lock_until_async`](Self::lock_until_async), but waits for at most `timeout`.
    ///
    /// # Errors
    ///
    /// As [`lock_until_async`](Self::lock_until_async).
    pub async fn try_lock_for_async(&self, timeout: Duration) -> Result<RangeGuard, TryError> {
        self.lock_until_async(Deadline::after(timeout)).await
    }

    /// Blocks until the lock can be shared with other readers.
    ///
    /// # Errors
    ///
    /// As [`lock`](Self::lock).
    pub fn read(&self) -> Result<RangeGuard, Error> {
        self.forever(Mode::Shared)
    }

    /// Shares the lock if that is possible at once.
    ///
    /// # Errors
    ///
    /// [`Busy`](TryError::Busy) if the caller would have to wait. Otherwise as
    /// [`read`](Self::read).
    pub fn try_read(&self) -> Result<RangeGuard, TryError> {
        self.try_mode(Mode::Shared)
    }

    /// Like [`read`](Self::read), but gives up at `deadline`. If it has passed already, makes
    /// one attempt.
    ///
    /// # Errors
    ///
    /// [`Busy`](TryError::Busy) once `deadline` has passed. Otherwise as [`read`](Self::read).
    pub fn read_until(&self, deadline: Deadline) -> Result<RangeGuard, TryError> {
        self.wait(Mode::Shared, deadline)
    }

    /// Like [`read_until`](Self::read_until), but waits for at most `timeout`.
    ///
    /// # Errors
    ///
    /// As [`read_until`](Self::read_until).
    pub fn try_read_for(&self, timeout: Duration) -> Result<RangeGuard, TryError> {
        self.read_until(Deadline::after(timeout))
    }

    /// Like [`read`](Self::read), for async code. Cancel-safe.
    ///
    /// # Errors
    ///
    /// As [`read`](Self::read).
    pub async fn read_async(&self) -> Result<RangeGuard, Error> {
        self.wait_async(Mode::Shared).await
    }

    /// Like [`try_read`](Self::try_read), for async code. Cancel-safe.
    ///
    /// # Errors
    ///
    /// As [`try_read`](Self::try_read).
    pub async fn try_read_async(&self) -> Result<RangeGuard, TryError> {
        self.try_mode(Mode::Shared)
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
    pub async fn read_until_async(&self, deadline: Deadline) -> Result<RangeGuard, TryError> {
        self.wait_until_async(Mode::Shared, deadline).await
    }

    /// Like [`read_until_async`](Self::read_until_async), but waits for at most `timeout`.
    ///
    /// # Errors
    ///
    /// As [`read_until_async`](Self::read_until_async).
    pub async fn try_read_for_async(&self, timeout: Duration) -> Result<RangeGuard, TryError> {
        self.read_until_async(Deadline::after(timeout)).await
    }

    fn guard(&self, guard: FileGuard) -> RangeGuard {
        RangeGuard { guard, bytes: self.bytes }
    }

    fn forever(&self, mode: Mode) -> Result<RangeGuard, Error> {
        let granted = wait(&self.handle, mode, Deadline::NEVER)?;
        Ok(self.guard(granted.expect("there is no deadline")))
    }

    fn try_mode(&self, mode: Mode) -> Result<RangeGuard, TryError> {
        try_lock(&self.handle, mode).map(|guard| self.guard(guard))
    }

    fn wait(&self, mode: Mode, deadline: Deadline) -> Result<RangeGuard, TryError> {
        lock_until(&self.handle, mode, deadline).map(|guard| self.guard(guard))
    }

    async fn wait_until_async(
        &self,
        mode: Mode,
        deadline: Deadline,
    ) -> Result<RangeGuard, TryError> {
        lock_until_async(&self.handle, mode, deadline).await.map(|guard| self.guard(guard))
    }

    async fn wait_async(&self, mode: Mode) -> Result<RangeGuard, Error> {
        let request = Request::new(Arc::clone(&self.handle), mode, WaitKind::Async);
        Ok(self.guard(request.await?))
    }
}

/// The exclusive methods, under the names that other reader-writer locks have for them.
impl Region {
    /// The same as [`lock`](Self::lock).
    ///
    /// # Errors
    ///
    /// As [`lock`](Self::lock).
    pub fn write(&self) -> Result<RangeGuard, Error> {
        self.lock()
    }

    /// The same as [`lock_async`](Self::lock_async).
    ///
    /// # Errors
    ///
    /// As [`lock`](Self::lock).
    pub async fn write_async(&self) -> Result<RangeGuard, Error> {
        self.lock_async().await
    }

    /// The same as [`try_lock`](Self::try_lock).
    ///
    /// # Errors
    ///
    /// As [`try_lock`](Self::try_lock).
    pub fn try_write(&self) -> Result<RangeGuard, TryError> {
        self.try_lock()
    }

    /// The same as [`try_lock_async`](Self::try_lock_async).
    ///
    /// # Errors
    ///
    /// As [`try_lock_async`](Self::try_lock_async).
    pub async fn try_write_async(&self) -> Result<RangeGuard, TryError> {
        self.try_lock_async().await
    }

    /// The same as [`lock_until`](Self::lock_until).
    ///
    /// # Errors
    ///
    /// As [`lock_until`](Self::lock_until).
    pub fn write_until(&self, deadline: Deadline) -> Result<RangeGuard, TryError> {
        self.lock_until(deadline)
    }

    /// Like [`write_until`](Self::write_until), but waits for at most `timeout`.
    ///
    /// # Errors
    ///
    /// As [`write_until`](Self::write_until).
    pub fn try_write_for(&self, timeout: Duration) -> Result<RangeGuard, TryError> {
        self.write_until(Deadline::after(timeout))
    }

    /// The same as [`lock_until_async`](Self::lock_until_async).
    ///
    /// # Errors
    ///
    /// As [`lock_until_async`](Self::lock_until_async).
    pub async fn write_until_async(&self, deadline: Deadline) -> Result<RangeGuard, TryError> {
        self.lock_until_async(deadline).await
    }

    /// Like [`write_until_async`](Self::write_until_async), but waits for at most `timeout`.
    ///
    /// # Errors
    ///
    /// As [`write_until_async`](Self::write_until_async).
    pub async fn try_write_for_async(&self, timeout: Duration) -> Result<RangeGuard, TryError> {
        self.write_until_async(Deadline::after(timeout)).await
    }
}

impl Lock for Region {
    type Guard<'a> = RangeGuard;
    type Error = Error;

    fn lock(&self) -> Result<RangeGuard, Error> {
        Self::lock(self)
    }

    fn try_lock(&self) -> Result<RangeGuard, TryError> {
        Self::try_lock(self)
    }

    fn lock_until(&self, deadline: Deadline) -> Result<RangeGuard, TryError> {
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

impl SharedLock for Region {
    type SharedGuard<'a> = RangeGuard;

    fn read(&self) -> Result<RangeGuard, Error> {
        Self::read(self)
    }

    fn try_read(&self) -> Result<RangeGuard, TryError> {
        Self::try_read(self)
    }

    fn read_until(&self, deadline: Deadline) -> Result<RangeGuard, TryError> {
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

impl AsyncLock for Region {
    type Guard<'a> = RangeGuard;
    type Error = Error;

    fn lock_async(&self) -> impl Future<Output = Result<RangeGuard, Error>> + Send {
        Self::lock_async(self)
    }

    fn try_lock_async(&self) -> impl Future<Output = Result<RangeGuard, TryError>> + Send {
        Self::try_lock_async(self)
    }

    fn lock_until_async(
        &self,
        deadline: Deadline,
    ) -> impl Future<Output = Result<RangeGuard, TryError>> + Send {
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

impl AsyncSharedLock for Region {
    type SharedGuard<'a> = RangeGuard;

    fn read_async(&self) -> impl Future<Output = Result<RangeGuard, Error>> + Send {
        Self::read_async(self)
    }

    fn try_read_async(&self) -> impl Future<Output = Result<RangeGuard, TryError>> + Send {
        Self::try_read_async(self)
    }

    fn read_until_async(
        &self,
        deadline: Deadline,
    ) -> impl Future<Output = Result<RangeGuard, TryError>> + Send {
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

impl fmt::Debug for Region {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut shown = f.debug_struct("Region");
        shown.field("path", &self.handle.path).field("start", &self.bytes.start);
        shown.field("length", &self.bytes.length).finish_non_exhaustive()
    }
}

/// Holds a range of a file, exclusively or shared; dropping it unlocks the range.
///
/// It borrows nothing and may be sent to another thread or task. A forked child gets a copy of the
/// guard, but the copy has no effect: the lock belongs to the parent, and dropping the copy does
/// not unlock.
#[must_use = "dropping the guard unlocks the range"]
pub struct RangeGuard {
    guard: FileGuard,
    bytes: Bytes,
}

impl RangeGuard {
    /// Returns whether the lock is exclusive or shared.
    #[must_use]
    pub const fn mode(&self) -> Mode {
        self.guard.mode()
    }
}

impl fmt::Debug for RangeGuard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut shown = f.debug_struct("RangeGuard");
        shown.field("start", &self.bytes.start).field("length", &self.bytes.length);
        shown.field("mode", &self.mode()).finish_non_exhaustive()
    }
}
