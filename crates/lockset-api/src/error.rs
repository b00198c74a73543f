//! The common error of all locks that can fail, such as file locks and leases.

use core::fmt::{self, Write};
use core::iter::successors;
use std::error::Error as StdError;
use std::io;
use std::time::Duration;

type Source = Box<dyn StdError + Send + Sync>;

/// Why a lock could not be taken, kept or released.
///
/// Match on [`Error::kind`]. The error's text is a single line, suitable for a log: it names the
/// lock, says how long the caller waited, and ends with the causes, such as the error of the file
/// system or the server. The underlying error is also the [`source`](StdError::source), for
/// programs that check for a certain cause. So print the error with `{}`: a reporter that adds the
/// sources, such as anyhow's `{:#}`, repeats the causes.
///
/// ```
/// use lockset::{Error, ErrorKind};
/// use std::{error::Error as _, io};
///
/// let error = Error::new(ErrorKind::Unavailable, "cannot open the lock file")
///     .with_lock("/run/jobs.lock")
///     .with_source(io::Error::other("no space left on device"));
/// assert_eq!(
///     error.to_string(),
///     "lock \"/run/jobs.lock\": unavailable: cannot open the lock file: no space left on device",
/// );
/// assert!(error.source().is_some_and(|source| source.is::<io::Error>()));
/// ```
pub struct Error(Box<Inner>);

struct Inner {
    kind: ErrorKind,
    reason: Option<ErrorReason>,
    lock: Option<String>,
    waited: Option<Duration>,
    detail: String,
    source: Option<Source>,
}

impl Error {
    /// Creates an error of this kind. `detail` says what happened and, if possible, what to do.
    pub fn new(kind: ErrorKind, detail: impl Into<String>) -> Self {
        Self(Box::new(Inner {
            kind,
            reason: None,
            lock: None,
            waited: None,
            detail: detail.into(),
            source: None,
        }))
    }

    /// Sets the [reason](Self::reason).
    #[must_use]
    pub fn with_reason(mut self, reason: ErrorReason) -> Self {
        self.0.reason = Some(reason);
        self
    }

    /// Names the lock.
    #[must_use]
    pub fn with_lock(mut self, lock: impl fmt::Display) -> Self {
        self.0.lock = Some(lock.to_string());
        self
    }

    /// Says how long the caller had waited.
    #[must_use]
    pub fn with_waited(mut self, waited: Duration) -> Self {
        self.0.waited = Some(waited);
        self
    }

    /// Sets the underlying error, such as that of the file system or the server.
    #[must_use]
    pub fn with_source(mut self, source: impl Into<Source>) -> Self {
        self.0.source = Some(source.into());
        self
    }

    /// Converts any lock's error. An [`Error`] stays unchanged.
    pub(crate) fn erase(error: impl StdError + Send + Sync + 'static) -> Self {
        let error: Source = Box::new(error);
        match error.downcast::<Self>() {
            Ok(ours) => *ours,
            Err(other) => Self::new(ErrorKind::Other, other.to_string()).with_source(other),
        }
    }

    /// Returns the kind of failure.
    #[must_use]
    pub fn kind(&self) -> ErrorKind {
        self.0.kind
    }

    /// Returns what has happened, if the [kind](Self::kind) alone does not tell whether to try again.
    #[must_use]
    pub fn reason(&self) -> Option<ErrorReason> {
        self.0.reason
    }

    /// Returns how long the caller had waited for the lock, if known.
    #[must_use]
    pub fn waited(&self) -> Option<Duration> {
        self.0.waited
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut text = String::new();
        if let Some(lock) = &self.0.lock {
            write!(text, "lock {lock:?}: ")?;
        }
        write!(text, "{}: {}", self.0.kind, in_one_line(&self.0.detail))?;
        if let Some(waited) = self.0.waited {
            write!(text, " (after {waited:.1?})")?;
        }
        for cause in successors(self.source(), |&cause| cause.source()) {
            let cause = in_one_line(&cause.to_string());
            // `detail` or an outer error may already have quoted this cause.
            if !text.contains(&cause) {
                write!(text, ": {cause}")?;
            }
        }
        f.write_str(&text)
    }
}

/// Joins the lines of a text. Some databases explain their errors in several lines.
///
/// Escapes all other control characters. A text may quote a setting or a file, and goes to a
/// terminal or a log.
fn in_one_line(text: &str) -> String {
    let lines: Vec<_> = text.lines().map(str::trim).collect();
    let mut line = String::with_capacity(text.len());
    for c in lines.join(" ").chars() {
        if c.is_control() {
            line.extend(c.escape_default());
        } else {
            line.push(c);
        }
    }
    line
}

/// Writes the same text as [`Display`](fmt::Display), because `unwrap` and `expect` print the
/// `Debug` text.
impl fmt::Debug for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl StdError for Error {
    fn source(&self) -> Option<&(dyn StdError + 'static)> {
        self.0.source.as_ref().map(|source| &**source as _)
    }
}

impl From<core::convert::Infallible> for Error {
    fn from(never: core::convert::Infallible) -> Self {
        match never {}
    }
}

/// Lets `?` pass the error on in a function that returns [`io::Result`].
///
/// The result has the same text, and [`io::Error::downcast`] returns the original. If an I/O error
/// is among the causes, the result has its kind. But only a busy lock has the kind `WouldBlock`, as
/// with std's `File::try_lock`. The kind is never `Interrupted`, which makes callers retry.
///
/// ```
/// use std::io;
///
/// fn back_up() -> io::Result<()> {
///     let _guard = lockset::FileLock::open("no/such/folder/backup.lock")?.lock()?;
///     Ok(())
/// }
///
/// assert_eq!(back_up().unwrap_err().kind(), io::ErrorKind::NotFound);
/// ```
impl From<Error> for io::Error {
    fn from(error: Error) -> Self {
        let of_cause = successors(error.source(), |&cause| cause.source())
            .find_map(|cause| cause.downcast_ref().map(Self::kind))
            .filter(|kind| !matches!(kind, io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted));
        let kind = of_cause.unwrap_or(match error.kind() {
            ErrorKind::Busy => io::ErrorKind::WouldBlock,
            ErrorKind::TimedOut => io::ErrorKind::TimedOut,
            ErrorKind::Denied => io::ErrorKind::PermissionDenied,
            ErrorKind::InvalidName | ErrorKind::Config => io::ErrorKind::InvalidInput,
            ErrorKind::Unsupported => io::ErrorKind::Unsupported,
            _ => io::ErrorKind::Other,
        });
        Self::new(kind, error)
    }
}

/// The kinds of [`Error`] that a caller may want to handle differently. Each kind lists its usual
/// causes, and what to do about them.
///
/// Each description below begins with words in italics. An error's text contains those words,
/// followed by the actual cause.
///
/// ```
/// use lockset::ErrorKind;
///
/// let error = lockset::open("ftp://example.org/lock").unwrap_err();
/// assert_eq!(error.kind(), ErrorKind::Config);
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "snake_case"))]
#[non_exhaustive]
pub enum ErrorKind {
    /// *unavailable*: The lock cannot be used at the moment. The operation has taken no lock.
    ///
    /// - The server is down, or cannot be reached: check its address, or try again later.
    /// - The server refuses temporarily, for example because its memory is full or it is still
    ///   starting.
    /// - The directory of a lock file is missing: create it.
    /// - The process cannot start another thread or open another file: raise its limits.
    Unavailable,
    /// *outcome unknown*: The reply was lost, so it is unknown whether the operation had an effect.
    /// If the operation took the lock, the lock is released in the background. If that release
    /// fails too, the lock is free when the lease expires.
    ///
    /// The connection broke, or the server was too slow. Repeat the operation.
    Unknown,
    /// *lease lost*: The lease was lost before the operation, so another holder may have the lock.
    ///
    /// The server could not be reached for longer than the TTL, the process was paused, or the
    /// server has lost its data. Stop the work that the lock protects, and take the lock again. If
    /// such pauses are common, choose a longer TTL.
    Lost,
    /// *denied*: The server or file system refused the operation. Repeating it does not help.
    ///
    /// - The user lacks a permission, or the password is wrong: the text says what is missing.
    /// - Another program uses the key or table of the lock: choose another name or database.
    /// - The process is not permitted to read or create a lock file: see `Options::mode` of the
    ///   crate `lockset-file`.
    Denied,
    /// *invalid name*: The lock cannot have this name.
    ///
    /// The name is empty or too long, or contains a character that the server does not accept. For
    /// a file lock, the path leads to something other than a file, such as a directory.
    InvalidName,
    /// *unsupported*: The lock does not support the operation.
    ///
    /// - The server does not have this kind of lock, such as a reader-writer lock: choose another
    ///   server.
    /// - The program was built without a feature of Lockset: enable the feature that the text
    ///   names.
    /// - The file is on a network file system, where locks are not reliable: use a local disk.
    Unsupported,
    /// *closed*: The lock was closed for good, usually because the program is shutting down. Stop
    /// the work that needs it.
    Closed,
    /// *bad configuration*: A setting is wrong, such as a URL, a duration or a number of permits.
    /// The text names the setting, and says what is valid.
    ///
    /// A blocking call also has this kind if it could hang an async runtime: await the async
    /// method.
    Config,
    /// *failed*: None of the above. The cause is in the text, and is the error's
    /// [`source`](StdError::source).
    ///
    /// A [`DynLock`](crate::DynLock) returns this kind if the lock inside has an error type of its
    /// own.
    Other,
    /// *busy*: A try has found that the lock is held, or that others wait for it.
    ///
    /// Try again later, or wait for the lock. To go on without the lock, call
    /// [`optional`](crate::Optional::optional) on the result of the try.
    Busy,
    /// *timed out*: The lock was not granted before the deadline.
    ///
    /// Usually, another holder has the lock. But the deadline may also pass before a slow server
    /// has answered.
    TimedOut,
}

impl fmt::Display for ErrorKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Unavailable => "unavailable",
            Self::Unknown => "outcome unknown",
            Self::Lost => "lease lost",
            Self::Denied => "denied",
            Self::InvalidName => "invalid name",
            Self::Unsupported => "unsupported",
            Self::Closed => "closed",
            Self::Config => "bad configuration",
            Self::Other => "failed",
            Self::Busy => "busy",
            Self::TimedOut => "timed out",
        })
    }
}

/// A cause of an [`Error`] that decides whether to try again. [`Error::reason`] returns it.
///
/// ```
/// use lockset::{Error, ErrorReason};
///
/// /// A server that hangs may come back. After a refused connection, the address may be wrong.
/// fn is_worth_waiting_for(error: &Error) -> bool {
///     error.reason() == Some(ErrorReason::Timeout)
/// }
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "snake_case"))]
#[non_exhaustive]
pub enum ErrorReason {
    /// The server has not answered in time. The kind is [`Unavailable`](ErrorKind::Unavailable) or
    /// [`Unknown`](ErrorKind::Unknown).
    Timeout,
    /// The server refuses for now: it starts, fails over, is full, or is blocked by another program.
    /// The kind is [`Unavailable`](ErrorKind::Unavailable).
    Temporary,
    /// The server has rejected the login, as for a wrong password, or wants one. It may block the
    /// account after a few more tries. The kind is [`Denied`](ErrorKind::Denied).
    Login,
    /// The server has lost writes, and so does not know whether a job has run in its time slot.
    /// Another try does not help. The kind is [`Unknown`](ErrorKind::Unknown).
    Forgotten,
    /// The client has rejected the server's certificate for TLS, or the server the client's. Waiting
    /// does not help. A certificate that is not valid yet does not count, because a machine that has
    /// just started may not have set its clock.
    ///
    /// The kind is [`Unavailable`](ErrorKind::Unavailable), or [`Denied`](ErrorKind::Denied) if the
    /// server has said so after the handshake.
    Certificate,
}
