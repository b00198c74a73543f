//! The error of a try, and of a wait with a limit.

use core::fmt;
use std::error::Error as StdError;
use std::io;

use crate::{Error, ErrorKind};

/// Why a try, or a wait with a limit, has not got the lock.
///
/// `?` converts it into an [`Error`] or an [`io::Error`]. To go on without a busy lock, call
/// [`optional`](Optional::optional), or match on this type.
///
/// ```
/// use lockset::{Locks, TryError};
///
/// let report = Locks::in_memory().mutex("report")?;
/// match report.try_lock() {
///     Ok(lease) => println!("reporting, with fence {}", lease.fence()),
///     Err(TryError::Busy(_)) => println!("another machine writes the report"),
///     Err(TryError::Failed(error)) => return Err(error),
/// }
/// # Ok::<(), lockset::Error>(())
/// ```
#[derive(Clone, PartialEq, Eq)]
#[allow(clippy::exhaustive_enums, reason = "there is no third answer")]
pub enum TryError<E = Error> {
    /// The lock was not granted at once, or not in time.
    Busy(Busy),
    /// The lock itself has failed: for example, its server is gone.
    Failed(E),
}

impl<E> TryError<E> {
    /// Creates the error of a try that has found the lock busy.
    #[must_use]
    pub const fn busy() -> Self {
        Self::Busy(Busy { is_timeout: false, lock: None })
    }

    /// Creates the error of a wait that has reached its limit.
    #[must_use]
    pub const fn timed_out() -> Self {
        Self::Busy(Busy { is_timeout: true, lock: None })
    }

    /// Names the lock that is busy. A failure stays unchanged.
    #[must_use]
    pub fn with_lock(mut self, lock: impl fmt::Display) -> Self {
        if let Self::Busy(busy) = &mut self {
            busy.lock = Some(Box::new(LockName(lock.to_string())));
        }
        self
    }

    /// Returns whether this is [`Busy`](Self::Busy), and not a failure.
    #[must_use]
    pub const fn is_busy(&self) -> bool {
        matches!(self, Self::Busy(_))
    }

    /// Converts the error of a failure with `convert`.
    pub fn map<F>(self, convert: impl FnOnce(E) -> F) -> TryError<F> {
        match self {
            Self::Busy(busy) => TryError::Busy(busy),
            Self::Failed(error) => TryError::Failed(convert(error)),
        }
    }
}

impl TryError {
    /// Returns the kind of the [`Error`] into which this converts.
    #[must_use]
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::Busy(busy) => busy.kind(),
            Self::Failed(error) => error.kind(),
        }
    }
}

impl<E: fmt::Display> fmt::Display for TryError<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Busy(busy) => busy.fmt(f),
            Self::Failed(error) => error.fmt(f),
        }
    }
}

/// Leaves out the variant's name, because `main` and `unwrap` print this text.
impl<E: fmt::Debug> fmt::Debug for TryError<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Busy(busy) => busy.fmt(f),
            Self::Failed(error) => error.fmt(f),
        }
    }
}

impl<E: StdError> StdError for TryError<E> {
    fn source(&self) -> Option<&(dyn StdError + 'static)> {
        match self {
            Self::Busy(_) => None,
            Self::Failed(error) => error.source(),
        }
    }
}

impl<E> From<E> for TryError<E> {
    fn from(error: E) -> Self {
        Self::Failed(error)
    }
}

/// A busy lock gives the kind [`Busy`](ErrorKind::Busy) or [`TimedOut`](ErrorKind::TimedOut).
impl<E> From<TryError<E>> for Error
where
    Self: From<E>,
{
    fn from(error: TryError<E>) -> Self {
        match error {
            TryError::Busy(busy) => busy.to_error(),
            TryError::Failed(error) => Self::from(error),
        }
    }
}

/// A busy lock gives the kind [`WouldBlock`](io::ErrorKind::WouldBlock), as with std's
/// `File::try_lock`, or [`TimedOut`](io::ErrorKind::TimedOut).
impl<E> From<TryError<E>> for io::Error
where
    Error: From<E>,
{
    fn from(error: TryError<E>) -> Self {
        <Error as From<TryError<E>>>::from(error).into()
    }
}

/// A lock was not granted at once, or not in time. The text says which, and names the lock if it
/// has a name.
///
/// ```
/// use lockset::{Semaphore, TryError};
/// use std::time::Duration;
///
/// let gateway = Semaphore::new(1);
/// let _held = gateway.acquire(1)?;
/// let Err(TryError::Busy(busy)) = gateway.try_acquire_for(1, Duration::from_millis(10)) else {
///     panic!("the only permit is held")
/// };
/// assert!(busy.is_timeout());
/// # Ok::<(), lockset::Error>(())
/// ```
#[derive(Clone, PartialEq, Eq)]
pub struct Busy {
    is_timeout: bool,
    lock: Option<Box<LockName>>,
}

/// A name behind one word, which keeps the result of a try small.
#[derive(Clone, PartialEq, Eq)]
struct LockName(String);

impl Busy {
    /// Returns `true` after a wait with a limit, and `false` after a try.
    #[must_use]
    pub const fn is_timeout(&self) -> bool {
        self.is_timeout
    }

    const fn kind(&self) -> ErrorKind {
        if self.is_timeout { ErrorKind::TimedOut } else { ErrorKind::Busy }
    }

    fn to_error(&self) -> Error {
        let detail = if self.is_timeout {
            "the lock was not granted before the deadline"
        } else {
            "the lock is held, or others wait for it"
        };
        let error = Error::new(self.kind(), detail);
        match &self.lock {
            Some(lock) => error.with_lock(&lock.0),
            None => error,
        }
    }
}

impl fmt::Display for Busy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.to_error(), f)
    }
}

/// Writes the same text as [`Display`](fmt::Display), as [`Error`] does.
impl fmt::Debug for Busy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl StdError for Busy {}

/// Turns a busy lock into `None`, for a caller that has something else to do then.
///
/// ```
/// use lockset::{Error, Locks, Optional};
///
/// fn report(locks: &Locks) -> Result<(), Error> {
///     let Some(lease) = locks.mutex("report")?.try_lock().optional()? else {
///         println!("another machine writes the report");
///         return Ok(());
///     };
///     println!("reporting");
///     lease.release()
/// }
/// # report(&Locks::in_memory()).unwrap();
/// ```
pub trait Optional<G, E> {
    /// Returns `Ok(None)` if the lock was busy, or the wait has timed out.
    ///
    /// # Errors
    ///
    /// If the lock itself has failed.
    fn optional(self) -> Result<Option<G>, E>;
}

impl<G, E> Optional<G, E> for Result<G, TryError<E>> {
    #[inline]
    fn optional(self) -> Result<Option<G>, E> {
        match self {
            Ok(guard) => Ok(Some(guard)),
            Err(TryError::Busy(_)) => Ok(None),
            Err(TryError::Failed(error)) => Err(error),
        }
    }
}
