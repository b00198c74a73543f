//! Fences, and a resource that checks them. A fence is a number that distinguishes a new holder of
//! a lock from earlier holders.

use core::fmt;
use std::sync::{Mutex, PoisonError};

use crate::{Error, ErrorKind};

/// A fencing token: a number that is greater than the fence of every earlier holder of the same
/// lock.
///
/// Send it with each read and write of the resource that the lock protects, and make the resource
/// refuse the request if it has already seen a higher fence. [`Fenced`] is such a resource.
///
/// The idea is the "sequencer" of Burrows' *The Chubby lock service* (OSDI 2006). The name is from
/// Kleppmann's *How to do distributed locking* (2016).
///
/// ```
/// use lockset::Fence;
/// assert!(Fence::new(34) > Fence::new(33));
/// assert_eq!(Fence::new(34).to_string(), "34");
/// assert_eq!(u64::from(Fence::from(34)), 34);
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(transparent))]
pub struct Fence(u64);

impl Fence {
    /// Creates a fence with this value, for example from a server or a log.
    #[must_use]
    pub const fn new(value: u64) -> Self {
        Self(value)
    }

    /// Returns the number, to be sent with a write.
    #[must_use]
    pub const fn value(self) -> u64 {
        self.0
    }
}

impl From<u64> for Fence {
    fn from(value: u64) -> Self {
        Self(value)
    }
}

impl From<Fence> for u64 {
    fn from(fence: Fence) -> Self {
        fence.0
    }
}

impl fmt::Display for Fence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// A value that refuses a read or a write if it has already accepted a higher fence.
///
/// The check and the write are one step. If they were separate steps, a newer holder could write in
/// between. A database can do the same with `UPDATE … WHERE fence <= ?`.
///
/// `lockset-remote` offers the same check for databases (`FencedTable`) and Redis (`FencedHash`).
/// `lockset-file` offers it for files (`FencedFile`).
///
/// ```
/// use lockset::{Fence, Fenced};
///
/// let account = Fenced::new(100);
/// let balance = account.read(Fence::new(2), |cents| *cents).unwrap();
/// // The previous holder was paused until now, and writes too late.
/// let stale = account.write(Fence::new(1), |cents| *cents = 0).unwrap_err();
/// assert_eq!(stale.refused, Fence::new(1));
/// assert_eq!(stale.newest, Fence::new(2));
///
/// account.write(Fence::new(2), |cents| *cents = balance + 5).unwrap();
/// assert_eq!(account.read_unfenced(|cents| *cents), 105);
/// ```
pub struct Fenced<T> {
    state: Mutex<State<T>>,
}

struct State<T> {
    newest: Option<Fence>,
    value: T,
}

impl<T> Fenced<T> {
    /// Creates a resource that has not seen a fence yet.
    pub const fn new(value: T) -> Self {
        Self { state: Mutex::new(State { newest: None, value }) }
    }

    /// Runs `write` on the value if `fence` is at least as new as every fence accepted so far.
    ///
    /// # Errors
    ///
    /// [`StaleFence`] if a newer fence has been accepted; in that case, `write` is not called.
    pub fn write<R>(&self, fence: Fence, write: impl FnOnce(&mut T) -> R) -> Result<R, StaleFence> {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        match state.newest {
            Some(newest) if newest > fence => Err(StaleFence { refused: fence, newest }),
            _ => {
                state.newest = Some(fence);
                Ok(write(&mut state.value))
            }
        }
    }

    /// Stores `fence`, and runs `read` on the value. From then on, no earlier holder can change the
    /// value.
    ///
    /// # Errors
    ///
    /// [`StaleFence`] if a newer fence has been accepted; in that case, `read` is not called.
    pub fn read<R>(&self, fence: Fence, read: impl FnOnce(&T) -> R) -> Result<R, StaleFence> {
        self.write(fence, |value| read(value))
    }

    /// Runs `read` on the value without a fence, for a caller that does not hold the lock.
    pub fn read_unfenced<R>(&self, read: impl FnOnce(&T) -> R) -> R {
        read(&self.state.lock().unwrap_or_else(PoisonError::into_inner).value)
    }
}

impl<T> fmt::Debug for Fenced<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Fenced").finish_non_exhaustive()
    }
}

/// A read or a write was refused, because the resource had already accepted a newer fence.
///
/// ```
/// use lockset::{Error, ErrorKind, Fence, Fenced};
///
/// let account = Fenced::new(100);
/// account.write(Fence::new(2), |cents| *cents += 5).unwrap();
/// let stale = account.write(Fence::new(1), |cents| *cents = 0).unwrap_err();
/// assert_eq!(stale.newest, Fence::new(2));
/// assert_eq!(Error::from(stale).kind(), ErrorKind::Lost);
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct StaleFence {
    /// The fence that the refused request carried.
    pub refused: Fence,
    /// The highest fence that the resource has accepted.
    pub newest: Fence,
}

impl StaleFence {
    /// Creates the error that your own resource returns when it refuses a request. `refused` is
    /// the request's fence, and `newest` is the highest fence that the resource has accepted.
    #[must_use]
    pub const fn new(refused: Fence, newest: Fence) -> Self {
        Self { refused, newest }
    }
}

impl fmt::Display for StaleFence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { refused, newest } = self;
        write!(f, "stale fence {refused}: a holder with fence {newest} has read or written since")
    }
}

impl core::error::Error for StaleFence {}

impl From<StaleFence> for Error {
    fn from(stale: StaleFence) -> Self {
        Self::new(ErrorKind::Lost, "the resource refused the request").with_source(stale)
    }
}

impl From<StaleFence> for std::io::Error {
    fn from(stale: StaleFence) -> Self {
        Error::from(stale).into()
    }
}
