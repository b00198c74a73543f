//! The options with which a file lock is opened.

use std::time::Duration;

use crate::network::NetworkFs;
use crate::state::Limits;
use crate::sys::{Accepts, Opening};

/// Options for opening a [`FileLock`](crate::FileLock). [`FileLock::open`](crate::FileLock::open)
/// uses the defaults.
///
/// ```
/// use lockset::file::Options;
///
/// # let dir = tempfile::tempdir().unwrap();
/// # let path = dir.path().join("nightly.lock");
/// # if cfg!(unix) {
/// let lock = Options::new().record("the nightly report").remove_on_release().open(&path)?;
/// let guard = lock.lock()?;
/// assert_eq!(lock.status()?.holders[0].note.as_deref(), Some("the nightly report"));
/// drop(guard);
/// assert!(!path.exists());
/// # }
/// # Ok::<(), lockset::Error>(())
/// ```
#[derive(Clone, Debug, Default)]
#[must_use = "options do nothing until a lock is opened with them"]
pub struct Options {
    pub(crate) limits: Limits,
    pub(crate) network: NetworkFs,
    pub(crate) removes: bool,
    pub(crate) mode: Option<u32>,
    pub(crate) accepts_any: bool,
    note: Option<String>,
}

impl Options {
    /// Returns the defaults.
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets how many times in a row the lock may go to the next waiter of this process before
    /// waiters of other processes get a turn. The default is 4096.
    ///
    /// A hand-over between writers of one process leaves the file locked in the kernel, and so
    /// saves system calls. So threads that contend for the lock get much more done in the same
    /// time. In return, other processes wait longer.
    ///
    /// [`hand_over_for`](Self::hand_over_for) also limits the time, to a millisecond by default.
    /// The limit that is reached first applies. If `times` is 0, every hand-over goes through the
    /// kernel, whose queue is roughly first come, first served.
    pub const fn hand_overs(mut self, times: u32) -> Self {
        self.limits.times = times;
        self
    }

    /// Sets how long the lock may go from waiter to waiter of this process before waiters of other
    /// processes get a turn. The default is a millisecond.
    pub const fn hand_over_for(mut self, span: Duration) -> Self {
        self.limits.span = span;
        self
    }

    /// Sets what to do if the file is on a network file system. The default is
    /// [`NetworkFs::Refuse`].
    pub const fn network(mut self, policy: NetworkFs) -> Self {
        self.network = policy;
        self
    }

    /// Sets the permissions that the file gets if this lock creates it. With `0o666`, all users can
    /// lock the file. With `0o660`, the file's owner and group can lock it. With `0o600`, only the
    /// owner can lock it. The umask does not apply. An existing file keeps its permissions.
    ///
    /// By default, a new file is readable by all users, unless the umask says otherwise. Read
    /// permission is enough to lock a file on a local file system. A user needs write permission to
    /// lock a file on a network file system, or to leave a [record](Self::record).
    ///
    /// On systems other than Unix, this has no effect.
    ///
    /// ```
    /// use lockset::file::Options;
    ///
    /// # let dir = tempfile::tempdir().unwrap();
    /// # let path = dir.path().join("team.lock");
    /// let lock = Options::new().mode(0o660).open(&path)?;
    /// # #[cfg(unix)]
    /// # assert_eq!(std::os::unix::fs::MetadataExt::mode(&path.metadata().unwrap()) & 0o777, 0o660);
    /// # Ok::<(), lockset::Error>(())
    /// ```
    pub const fn mode(mut self, mode: u32) -> Self {
        self.mode = Some(mode);
        self
    }

    /// On Unix, also accepts a directory, a device or a symbolic link, as flock(1) does.
    ///
    /// The file is opened only for reading, so a script that is locked can still be started. A
    /// [`record`](Self::record) and a [network file system](Self::network) need more, so with those
    /// options a regular file is opened for writing, too. All locks of a process on one file share
    /// the descriptor of the first.
    ///
    /// In a directory that all users can write, another user may have placed a symbolic link. The
    /// lock then opens or creates the link's target, unless the system forbids that, as Linux does
    /// with `fs.protected_symlinks`.
    ///
    /// This cannot be combined with [`remove_on_release`](Self::remove_on_release). On systems other
    /// than Unix, it has no effect.
    ///
    /// ```
    /// use lockset::file::Options;
    ///
    /// # let dir = tempfile::tempdir().unwrap();
    /// # let spool = dir.path();
    /// # if cfg!(unix) {
    /// let guard = Options::new().any_file().open(spool)?.lock()?;
    /// assert!(guard.path().is_dir());
    /// # }
    /// # Ok::<(), lockset::Error>(())
    /// ```
    pub const fn any_file(mut self) -> Self {
        self.accepts_any = true;
        self
    }

    /// Removes the file when it is unlocked and no thread or task of this process waits for it.
    ///
    /// **Every program that locks this file must use this option**, or make the check that this
    /// option makes: once the program has the lock, it checks that the path still leads to the
    /// locked file. If not, the program starts again, and locks the file that is at the path by
    /// then. A program without this check, such as flock(1), may lock a file that was removed,
    /// while another program locks the new file at the path.
    ///
    /// Only an exclusive guard removes the file. The process also needs permission to remove the
    /// file. For example, in a directory such as `/tmp`, a file that belongs to another user is not
    /// removed.
    ///
    /// On systems other than Unix, opening the lock fails with `Unsupported`. On some file systems
    /// of Windows, a removed file keeps its name until the last waiter has closed it, and no
    /// process can open or create the file meanwhile.
    pub const fn remove_on_release(mut self) -> Self {
        self.removes = true;
        self
    }

    /// Makes each exclusive holder write a record into the file, for
    /// [`FileLock::status`](crate::FileLock::status). The record contains the holder's process, the
    /// time at which it got the lock, and the first line of `note`. Unlocking clears the record.
    ///
    /// The record needs a file of its own. If the file has other content than an earlier record,
    /// locking it exclusively fails with `Config`, and changes nothing. Data that is written into
    /// the file while it is locked stays there, even with
    /// [`remove_on_release`](Self::remove_on_release).
    ///
    /// Without a record, `status` reports the holder's process and command, but not when or why the
    /// holder took the lock. A record costs about six system calls each time the file is locked. A
    /// record that cannot be written is omitted. That happens, for example, on a full disk, or if
    /// this process may only read the file.
    ///
    /// On systems other than Linux, `status` reports a holder in another process only if that
    /// holder has a record.
    pub fn record(mut self, note: impl Into<String>) -> Self {
        self.note = Some(note.into());
        self
    }

    pub(crate) fn note(&self) -> Option<&str> {
        self.note.as_deref()
    }

    pub(crate) fn opening(&self) -> Opening {
        let accepts = if !self.accepts_any || !cfg!(unix) {
            Accepts::RegularFile
        } else if self.note.is_some() || self.network != NetworkFs::Refuse {
            Accepts::AnyForWriting
        } else {
            Accepts::AnyForReading
        };
        Opening { accepts, mode: self.mode }
    }
}
