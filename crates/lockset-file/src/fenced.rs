//! A file that rejects writes with a stale fence.

use core::fmt;
use std::ffi::OsString;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::path::{self, Path, PathBuf};
use std::time::Duration;

use lockset_api::{Deadline, Error, ErrorKind, Fence, StaleFence, TryError};

use crate::FileLock;

/// A file that stores the highest fence that it has seen, and rejects reads and writes with a lower
/// fence. A [`Fence`] is a number that rises with each holder of a lock.
///
/// The content begins after the first line, which contains the fence and is always 37 bytes long:
///
/// ```text
/// lockset-fence-1 00000000000000000034
/// ```
///
/// A write replaces the whole file. Use this type together with a remote lock, which can expire.
/// Between processes of one machine, a [`FileLock`] alone is enough, since it cannot be lost.
///
/// ```
/// use lockset::file::FencedFile;
/// use lockset::{ErrorKind, Fence};
///
/// # let dir = tempfile::tempdir().unwrap();
/// # let path = dir.path().join("report");
/// let report = FencedFile::open(&path)?;
/// assert_eq!(report.read(Fence::new(34))?, None);
/// // The previous holder was paused, and writes too late.
/// let refused = report.write(Fence::new(33), "too late").unwrap_err();
/// assert_eq!(refused.kind(), ErrorKind::Lost);
///
/// report.write(Fence::new(34), "by the newer holder")?;
/// let content = report.read_unfenced()?.unwrap();
/// assert_eq!(content.fence, Fence::new(34));
/// assert_eq!(content.bytes, b"by the newer holder");
/// # Ok::<(), lockset::Error>(())
/// ```
///
/// # How it works, and what it guarantees
///
/// `PATH` is the path of the file. A write takes the [`FileLock`] on `PATH.lock`, which is never
/// removed, and reads the fence in `PATH`. If that fence is higher than the writer's, the write is
/// rejected. Otherwise, the writer puts the new fence and content into `PATH.new`, syncs that file
/// to disk, renames it to `PATH`, and syncs the directory. A holder's [`read`](Self::read) does the
/// same with the old content.
///
/// - **Accepted** means: the content is on disk, with its fence, and no lower fence will be
///   accepted afterwards, even after a crash. On Unix, this guarantee also covers a power cut,
///   provided that the disk has stored what it reported as synced. On macOS, each sync is an
///   `F_FULLFSYNC`, which also empties the disk's cache.
/// - **Rejected** means: nothing was changed.
/// - **A crash during a write** leaves either the complete old file or the complete new file. It
///   may also leave `PATH.new` behind, which the next accepted write removes. The kernel unlocks
///   `PATH.lock`.
/// - **[`read_unfenced`](Self::read_unfenced)** needs no lock, and sees one complete version. If
///   the write of that version has not returned yet, a power cut may still undo it. To read the
///   file with other tools, skip its first line: `tail -n +2`.
/// - **A writer that is paused during a write** blocks all other writers until it continues or is
///   killed. Use [`write_until`](Self::write_until) to limit the wait.
///
/// # Limits
///
/// - Only writes through this type are checked. Other programs can write the file without a fence.
/// - If the file is removed, or replaced by an older copy, the fence is forgotten.
/// - All writers must run on one machine, because [`FileLock::open`] rejects a `PATH.lock` on a
///   network file system.
/// - A write replaces the file with a new file. The new file has the permissions of the old file,
///   but its owner and group are set as for any file that the writer creates. The directory has to
///   be writable.
/// - The file must have only one name, because a write would leave the old fence under the others.
///   So a symbolic link is refused, and a file with a hard link is not replaced. The directories in
///   the path may be links.
/// - Each write, and each read with a fence, syncs to disk twice and writes the whole content.
/// - A file that was read but never written has only a first line, which begins with
///   `lockset-empty-1`. Lockset 0.1 fails with [`Config`](ErrorKind::Config) on such a file, until
///   a later version has written it.
#[derive(Clone)]
pub struct FencedFile {
    path: PathBuf,
    lock: FileLock,
}

impl FencedFile {
    /// Opens the file at `path`, and creates `PATH.lock` if necessary. If the file itself does not
    /// exist yet, it accepts any fence.
    ///
    /// # Errors
    ///
    /// [`InvalidName`](ErrorKind::InvalidName) for a symbolic link. The errors of
    /// [`FileLock::open`], if `PATH.lock` cannot be opened.
    pub fn open(path: impl AsRef<Path>) -> Result<Self, Error> {
        let path = path.as_ref();
        let found =
            path::absolute(path).map_err(|error| explain(path, "resolve the path of", error))?;
        refuse_symbolic_link(&found)?;
        let lock = FileLock::open(beside(&found, ".lock"))?;
        Ok(Self { path: found, lock })
    }

    /// Returns the file's absolute path.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Stores `fence`, and returns the content; `None` if nothing has been written yet. From then
    /// on, no earlier holder can change the file.
    ///
    /// # Errors
    ///
    /// As for [`write`](Self::write).
    pub fn read(&self, fence: Fence) -> Result<Option<Content>, Error> {
        let _guard = self.lock.lock()?;
        let old = self.admit(fence)?;
        let bytes = self.content_of(old.as_ref())?;
        self.replace(old, fence, bytes.as_deref())?;
        Ok(bytes.map(|bytes| Content { fence, bytes }))
    }

    /// Returns the content without a fence, for a caller that does not hold the lock; `None` if
    /// nothing has been written yet.
    ///
    /// # Errors
    ///
    /// [`Config`](ErrorKind::Config) if the first line is not a valid fence line;
    /// [`InvalidName`](ErrorKind::InvalidName) for a directory or a symbolic link;
    /// [`Denied`](ErrorKind::Denied) and [`Unavailable`](ErrorKind::Unavailable) if the file cannot
    /// be read.
    pub fn read_unfenced(&self) -> Result<Option<Content>, Error> {
        let Some(version) = self.newest()? else { return Ok(None) };
        let bytes = self.content_of(Some(&version))?;
        Ok(bytes.map(|bytes| Content { fence: version.fence, bytes }))
    }

    /// Replaces the content, as the holder of `fence`.
    ///
    /// # Errors
    ///
    /// - [`Unknown`](ErrorKind::Unknown) if the content was written, but may not survive a power
    ///   cut. The write may be repeated.
    ///
    /// After any other error, the file is unchanged:
    ///
    /// - [`Lost`](ErrorKind::Lost) if a newer holder has read or written. The error's source is
    ///   the [`StaleFence`].
    /// - [`Config`](ErrorKind::Config) if the file has no fence. Such a file is not overwritten.
    /// - [`InvalidName`](ErrorKind::InvalidName) if `PATH` or `PATH.new` is a directory, or if
    ///   `PATH` is a symbolic link or has a hard link.
    /// - [`Denied`](ErrorKind::Denied) if the file may not be read, or may not be replaced.
    /// - [`Unavailable`](ErrorKind::Unavailable) for another reason, for example a full disk.
    pub fn write(&self, fence: Fence, bytes: impl AsRef<[u8]>) -> Result<(), Error> {
        let _guard = self.lock.lock()?;
        self.write_locked(fence, bytes.as_ref())
    }

    /// Replaces the content by the result of `change`, which gets the old content, or `None` if
    /// nothing has been written yet. No other write can come in between.
    ///
    /// # Errors
    ///
    /// The same errors as for [`write`](Self::write). If `change` fails, its error is returned, and
    /// the file is unchanged.
    pub fn update(
        &self,
        fence: Fence,
        change: impl FnOnce(Option<&[u8]>) -> Result<Vec<u8>, Error>,
    ) -> Result<(), Error> {
        let _guard = self.lock.lock()?;
        let old = self.admit(fence)?;
        let bytes = change(self.content_of(old.as_ref())?.as_deref())?;
        self.replace(old, fence, Some(&bytes))
    }

    /// Like [`write`](Self::write), but gives up at `deadline` if another writer still has the file
    /// locked. The file is then unchanged.
    ///
    /// # Errors
    ///
    /// [`Busy`](TryError::Busy) once `deadline` has passed. Otherwise as for
    /// [`write`](Self::write).
    pub fn write_until(
        &self,
        deadline: Deadline,
        fence: Fence,
        bytes: impl AsRef<[u8]>,
    ) -> Result<(), TryError> {
        let _guard = self.lock.lock_until(deadline)?;
        Ok(self.write_locked(fence, bytes.as_ref())?)
    }

    /// Like [`write_until`](Self::write_until), but waits for at most `timeout`.
    ///
    /// # Errors
    ///
    /// As for [`write_until`](Self::write_until).
    pub fn try_write_for(
        &self,
        timeout: Duration,
        fence: Fence,
        bytes: impl AsRef<[u8]>,
    ) -> Result<(), TryError> {
        self.write_until(Deadline::after(timeout), fence, bytes)
    }

    /// Checks the fence, and writes. The caller has locked `PATH.lock`.
    fn write_locked(&self, fence: Fence, bytes: &[u8]) -> Result<(), Error> {
        self.replace(self.admit(fence)?, fence, Some(bytes))
    }

    /// Returns the newest version, if the holder of `fence` may replace it. The caller has locked
    /// `PATH.lock`.
    fn admit(&self, fence: Fence) -> Result<Option<Version>, Error> {
        let Some(old) = self.newest()? else { return Ok(None) };
        if old.fence > fence {
            let stale: Error = StaleFence::new(fence, old.fence).into();
            return Err(stale.with_lock(self.path.display()));
        }
        refuse_hard_link(&self.path, &old.file)?;
        Ok(Some(old))
    }

    /// Replaces the version that [`admit`](Self::admit) has returned. Without `bytes`, the new
    /// version has only a fence.
    fn replace(
        &self,
        old: Option<Version>,
        fence: Fence,
        bytes: Option<&[u8]>,
    ) -> Result<(), Error> {
        let old = old.map(|old| old.file);
        let new = beside(&self.path, ".new");
        let replaced = write_new(&new, fence, bytes, old).and_then(|()| {
            // The new file is complete on disk.
            fs::rename(&new, &self.path)
        });
        replaced.map_err(|error| explain(&self.path, "write", error))?;
        sync_directory_of(&self.path).map_err(|error| {
            let why = "the file was written, but may not survive a power cut";
            let unknown = Error::new(ErrorKind::Unknown, why);
            unknown.with_lock(self.path.display()).with_source(error)
        })
    }

    fn content_of(&self, version: Option<&Version>) -> Result<Option<Vec<u8>>, Error> {
        let Some(version) = version.filter(|version| version.has_content) else { return Ok(None) };
        let mut bytes = Vec::new();
        let read = (&version.file).read_to_end(&mut bytes);
        read.map_err(|error| explain(&self.path, "read", error))?;
        Ok(Some(bytes))
    }

    /// Opens the file, and reads its first line. Returns `None` if there is no file.
    fn newest(&self) -> Result<Option<Version>, Error> {
        refuse_symbolic_link(&self.path)?;
        let mut file = match File::open(&self.path) {
            Ok(file) => file,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(explain(&self.path, "read", error)),
        };
        let mut start = Vec::with_capacity(START_LENGTH);
        let read = (&file).take(START_LENGTH as u64).read_to_end(&mut start);
        read.map_err(|error| explain(&self.path, "read", error))?;
        let (fence, length) = parse(&start).ok_or_else(|| {
            let why = "the file does not begin with a fence, so it is damaged, is another program's, \
                       or was saved with a byte order mark; restore it, or move it away to start \
                       without its content";
            Error::new(ErrorKind::Config, why).with_lock(self.path.display())
        })?;
        let found = file.seek(SeekFrom::Start(length));
        found.map_err(|error| explain(&self.path, "read", error))?;
        Ok(Some(Version { fence, has_content: start.starts_with(FORM), file }))
    }
}

impl fmt::Debug for FencedFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FencedFile").field("path", &self.path).finish_non_exhaustive()
    }
}

/// The content of a [`FencedFile`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Content {
    /// The fence of the last holder that has read or written.
    pub fence: Fence,
    /// What the last writer wrote. The line with the fence is not part of it.
    pub bytes: Vec<u8>,
}

/// The file as one read or write has left it.
struct Version {
    fence: Fence,
    has_content: bool,
    /// The open file, positioned after its first line.
    file: File,
}

/// The start of the first line: the format's name and version.
const FORM: &[u8] = b"lockset-fence-1 ";
/// Replaces [`FORM`] in a file that has a fence, but no content yet. With `FORM`, such a file could
/// not be told from one whose content is empty. Lockset 0.1 refuses this line, so it neither
/// overwrites the fence nor finds content that was never written.
const EMPTY_FORM: &[u8; FORM.len()] = b"lockset-empty-1 ";
/// The number of digits in the highest possible fence.
const DIGITS: usize = 20;
/// How many bytes are read to parse the first line: that line, with the line end of Windows, and
/// one more byte, which shows whether anything follows.
const START_LENGTH: usize = FORM.len() + DIGITS + b"\r\n".len() + 1;

fn refuse_symbolic_link(path: &Path) -> Result<(), Error> {
    if path.is_symlink() {
        let why = "a write would replace this symbolic link; use the path that it leads to";
        return Err(Error::new(ErrorKind::InvalidName, why).with_lock(path.display()));
    }
    Ok(())
}

fn refuse_hard_link(path: &Path, file: &File) -> Result<(), Error> {
    if count_names(file).map_err(|error| explain(path, "read", error))? > 1 {
        let why = "the file has a hard link, which would keep the old fence; remove the link, or \
                   replace it by a copy";
        return Err(Error::new(ErrorKind::InvalidName, why).with_lock(path.display()));
    }
    Ok(())
}

#[cfg(unix)]
fn count_names(file: &File) -> io::Result<u64> {
    Ok(std::os::unix::fs::MetadataExt::nlink(&file.metadata()?))
}

#[cfg(windows)]
fn count_names(file: &File) -> io::Result<u64> {
    Ok(winapi_util::file::information(file)?.number_of_links())
}

/// On other systems, std does not count a file's names.
#[cfg(not(any(unix, windows)))]
fn count_names(_: &File) -> io::Result<u64> {
    Ok(1)
}

/// Writes the file that will replace the old file, and returns once the new file is on disk.
fn write_new(new: &Path, fence: Fence, bytes: Option<&[u8]>, old: Option<File>) -> io::Result<()> {
    // A crash may have left a file here, and another user may have placed a link. So nothing is
    // written to an existing file.
    match fs::remove_file(new) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let mut options = OpenOptions::new();
    options.write(true).create_new(true);
    let mut file = match old {
        // At first, only the owner may access the new file. Then it gets the old file's
        // permissions.
        Some(old) => {
            let file = for_its_owner(&mut options).open(new)?;
            file.set_permissions(old.metadata()?.permissions())?;
            file
        }
        None => options.open(new)?,
    };
    let form = if bytes.is_some() { FORM } else { EMPTY_FORM };
    file.write_all(&header(form, fence))?;
    file.write_all(bytes.unwrap_or_default())?;
    file.sync_all()
}

fn header(form: &[u8], fence: Fence) -> Vec<u8> {
    let digits = format!("{:0DIGITS$}\n", fence.value());
    [form, digits.as_bytes()].concat()
}

/// Returns the fence in the first line, and the length of that line, including the line end.
fn parse(start: &[u8]) -> Option<(Fence, u64)> {
    let length = start.iter().position(|byte| *byte == b'\n')? + 1;
    let line = &start[..length - 1];
    let line = line.strip_suffix(b"\r").unwrap_or(line);
    let digits = match line.strip_prefix(EMPTY_FORM) {
        // Another program has appended content.
        Some(_) if start.len() > length => return None,
        Some(digits) => digits,
        None => line.strip_prefix(FORM)?,
    };
    let is_whole = digits.len() == DIGITS && digits.iter().all(u8::is_ascii_digit);
    let number = str::from_utf8(digits).ok()?.parse().ok()?;
    is_whole.then_some((Fence::new(number), length as u64))
}

/// Sets the options to create a file that only its owner may access.
#[cfg(unix)]
fn for_its_owner(options: &mut OpenOptions) -> &mut OpenOptions {
    std::os::unix::fs::OpenOptionsExt::mode(options, 0o600)
}

/// On other systems, the permissions of the directory apply.
#[cfg(not(unix))]
fn for_its_owner(options: &mut OpenOptions) -> &mut OpenOptions {
    options
}

/// Syncs the directory of the file, which makes the rename durable.
#[cfg(unix)]
fn sync_directory_of(path: &Path) -> io::Result<()> {
    File::open(path.parent().unwrap_or(path))?.sync_all()
}

/// Syncs the file under its new name, because Windows documents no way to sync a directory.
#[cfg(not(unix))]
fn sync_directory_of(path: &Path) -> io::Result<()> {
    OpenOptions::new().write(true).open(path)?.sync_all()
}

/// Returns the path with `ending` appended.
fn beside(path: &Path, ending: &str) -> PathBuf {
    let mut beside: OsString = path.into();
    beside.push(ending);
    beside.into()
}

fn explain(path: &Path, doing: &str, error: io::Error) -> Error {
    let kind = match error.kind() {
        io::ErrorKind::PermissionDenied | io::ErrorKind::ReadOnlyFilesystem => ErrorKind::Denied,
        io::ErrorKind::InvalidFilename
        | io::ErrorKind::InvalidInput
        | io::ErrorKind::IsADirectory => ErrorKind::InvalidName,
        _ => ErrorKind::Unavailable,
    };
    let error_of = Error::new(kind, format!("cannot {doing} the file"));
    error_of.with_lock(path.display()).with_source(error)
}
