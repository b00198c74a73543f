//! A file that rejects writes with a stale fence.

use core::fmt;
use std::ffi::OsString;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::path::{self, Path, PathBuf};

use lockset_api::{Deadline, Error, ErrorKind, Fence, StaleFence};

use crate::FileLock;

/// A file that stores the fence of its last writer, and rejects writes with a lower fence. A
/// [`Fence`] is a number that rises with each holder of a lock.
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
/// report.write(Fence::new(34), "by the newer holder")?;
/// // The previous holder was paused, and writes too late.
/// let refused = report.write(Fence::new(33), "too late").unwrap_err();
/// assert_eq!(refused.kind(), ErrorKind::Lost);
///
/// let content = report.read()?.unwrap();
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
/// to disk, renames it to `PATH`, and syncs the directory.
///
/// - **Accepted** means: the content is on disk, with its fence, and no lower fence will be
///   accepted afterwards, even after a crash. On Unix, this guarantee also covers a power cut,
///   provided that the disk has stored what it reported as synced. On macOS, each sync is an
///   `F_FULLFSYNC`, which also empties the disk's cache.
/// - **Rejected** means: nothing was changed.
/// - **A crash during a write** leaves either the complete old file or the complete new file. It
///   may also leave `PATH.new` behind, which the next accepted write removes. The kernel unlocks
///   `PATH.lock`.
/// - **A reader** needs no lock, and sees one complete version. If the write of that version has
///   not returned yet, a power cut may still undo it. To read the file with other tools, skip its
///   first line: `tail -n +2`.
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
/// - Each write syncs to disk twice, and writes the whole content.
#[derive(Clone)]
pub struct FencedFile {
    path: PathBuf,
    lock: FileLock,
}

impl FencedFile {
    /// Opens the file at `path`, and creates `PATH.lock` if necessary. If the file itself does not
    /// exist yet, its first write may have any fence.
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

    /// Returns the last content and its fence; `None` if there is no file.
    ///
    /// # Errors
    ///
    /// [`Config`](ErrorKind::Config) if the first line is not a valid fence line;
    /// [`InvalidName`](ErrorKind::InvalidName) for a directory; [`Denied`](ErrorKind::Denied) and
    /// [`Unavailable`](ErrorKind::Unavailable) if the file cannot be read.
    pub fn read(&self) -> Result<Option<Content>, Error> {
        let Some((fence, mut file)) = self.newest()? else { return Ok(None) };
        let mut bytes = Vec::new();
        file.read_to_end(&mut bytes).map_err(|error| explain(&self.path, "read", error))?;
        Ok(Some(Content { fence, bytes }))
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
    /// - [`Lost`](ErrorKind::Lost) if a newer holder has written. The error's source is the
    ///   [`StaleFence`].
    /// - [`Config`](ErrorKind::Config) if the file has no fence. Such a file is not overwritten.
    /// - [`InvalidName`](ErrorKind::InvalidName) if `PATH` or `PATH.new` is a directory, or if
    ///   `PATH` is a symbolic link or has a hard link.
    /// - [`Denied`](ErrorKind::Denied) if the file may not be read, or may not be replaced.
    /// - [`Unavailable`](ErrorKind::Unavailable) for another reason, for example a full disk.
    pub fn write(&self, fence: Fence, bytes: impl AsRef<[u8]>) -> Result<(), Error> {
        let _guard = self.lock.lock()?;
        self.write_locked(fence, |_| Ok(bytes))
    }

    /// Replaces the content by the result of `change`, which gets the old content, or `None` if
    /// there is no file. No other write can come in between.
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
        self.write_locked(fence, |old| {
            let Some(mut old) = old else { return change(None) };
            let mut bytes = Vec::new();
            let read = old.read_to_end(&mut bytes);
            read.map_err(|error| explain(&self.path, "read", error))?;
            change(Some(&bytes))
        })
    }

    /// Like [`write`](Self::write), but gives up at `deadline` if another writer still has the file
    /// locked. Then it returns `None`, and the file is unchanged.
    ///
    /// # Errors
    ///
    /// As for [`write`](Self::write).
    pub fn write_until(
        &self,
        deadline: Deadline,
        fence: Fence,
        bytes: impl AsRef<[u8]>,
    ) -> Result<Option<()>, Error> {
        match self.lock.lock_until(deadline)? {
            Some(_guard) => self.write_locked(fence, |_| Ok(bytes)).map(Some),
            None => Ok(None),
        }
    }

    /// Calls `content` and writes its result. `content` gets the old file, positioned after the
    /// first line. The caller has locked `PATH.lock`.
    fn write_locked<B: AsRef<[u8]>>(
        &self,
        fence: Fence,
        content: impl FnOnce(Option<&File>) -> Result<B, Error>,
    ) -> Result<(), Error> {
        let old = match self.newest()? {
            Some((newest, _)) if newest > fence => {
                let stale: Error = StaleFence::new(fence, newest).into();
                return Err(stale.with_lock(self.path.display()));
            }
            Some((_, file)) => Some(file),
            None => None,
        };
        if let Some(old) = &old {
            refuse_hard_link(&self.path, old)?;
        }
        let content = content(old.as_ref())?;
        let bytes = content.as_ref();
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

    /// Returns the fence in the file, and the file itself, positioned after its first line. Returns
    /// `None` if there is no file.
    fn newest(&self) -> Result<Option<(Fence, File)>, Error> {
        refuse_symbolic_link(&self.path)?;
        let mut file = match File::open(&self.path) {
            Ok(file) => file,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(explain(&self.path, "read", error)),
        };
        let mut start = Vec::with_capacity(LONGEST_HEADER);
        let read = (&file).take(LONGEST_HEADER as u64).read_to_end(&mut start);
        read.map_err(|error| explain(&self.path, "read", error))?;
        let (fence, length) = parse(&start).ok_or_else(|| {
            let why = "the file does not begin with a fence, so it is damaged, is another program's, \
                       or was saved with a byte order mark; restore it, or move it away to start \
                       without its content";
            Error::new(ErrorKind::Config, why).with_lock(self.path.display())
        })?;
        let found = file.seek(SeekFrom::Start(length));
        found.map_err(|error| explain(&self.path, "read", error))?;
        Ok(Some((fence, file)))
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
    /// The fence of the last writer.
    pub fence: Fence,
    /// What the last writer wrote. The line with the fence is not part of it.
    pub bytes: Vec<u8>,
}

/// The start of the first line: the format's name and version.
const FORM: &[u8] = b"lockset-fence-1 ";
/// The number of digits in the highest possible fence.
const DIGITS: usize = 20;
/// The greatest length of the first line. It allows for the line ends of Windows.
const LONGEST_HEADER: usize = FORM.len() + DIGITS + b"\r\n".len();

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
fn write_new(new: &Path, fence: Fence, bytes: &[u8], old: Option<File>) -> io::Result<()> {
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
    file.write_all(&header(fence))?;
    file.write_all(bytes)?;
    file.sync_all()
}

fn header(fence: Fence) -> Vec<u8> {
    let digits = format!("{:0DIGITS$}\n", fence.value());
    [FORM, digits.as_bytes()].concat()
}

/// Returns the fence in the first line, and the length of that line, including the line end.
fn parse(start: &[u8]) -> Option<(Fence, u64)> {
    let length = start.iter().position(|byte| *byte == b'\n')? + 1;
    let line = &start[..length - 1];
    let digits = line.strip_suffix(b"\r").unwrap_or(line).strip_prefix(FORM)?;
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
