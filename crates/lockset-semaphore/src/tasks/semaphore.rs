//! The crate's semaphore, with the methods of tokio's.

use core::fmt;
use core::future::ready;
use std::sync::Arc;

use lockset_api::AsyncPermits;

use super::{OwnedSemaphorePermit, SemaphorePermit};
use crate::limit::Try;
use crate::permit::Reach;
use crate::permit::sealed::{Seal, Sealed};
use crate::semaphore::caller;
use crate::{Acquire, AcquireError, Deadline, Handle, Permit, Turns, acquire};

/// A semaphore with the methods of tokio's: `acquire` is async and takes one permit.
///
/// It is a [`growing`](crate::SemaphoreWith::growing) [`crate::Semaphore`], so a request for more
/// permits than exist waits until they are added. [`as_ref`](AsRef::as_ref) returns that semaphore,
/// which also has deadlines and `set_limit`.
///
/// ```
/// use lockset::tasks::{Semaphore, TryAcquireError};
///
/// # lockset::block_on(async {
/// let downloads = Semaphore::new(3);
/// let _one = downloads.acquire().await.unwrap();
/// let _two = downloads.acquire_many(2).await.unwrap();
/// assert_eq!(downloads.try_acquire().err(), Some(TryAcquireError::NoPermits));
/// # });
/// ```
#[derive(Debug)]
pub struct Semaphore(crate::Semaphore);

#[allow(clippy::missing_errors_doc, reason = "`acquire` and `try_acquire` say it for their forms")]
impl Semaphore {
    /// The most permits that a semaphore can have.
    pub const MAX_PERMITS: usize = crate::MAX_PERMITS;

    /// Creates a semaphore with this many permits.
    ///
    /// # Panics
    ///
    /// If `permits` is more than [`MAX_PERMITS`](Self::MAX_PERMITS).
    #[must_use]
    #[track_caller]
    pub const fn new(permits: usize) -> Self {
        Self(crate::Semaphore::growing(permits))
    }

    /// The same as [`new`](Self::new), under tokio's name for a `const` constructor.
    #[must_use]
    #[track_caller]
    pub const fn const_new(permits: usize) -> Self {
        Self::new(permits)
    }

    /// Waits for a permit. Cancel-safe.
    ///
    /// # Errors
    ///
    /// If the semaphore is closed.
    #[cfg_attr(feature = "diagnostics", track_caller)]
    pub fn acquire(&self) -> impl Future<Output = Result<SemaphorePermit<'_>, AcquireError>> {
        self.acquire_many(1)
    }

    /// Like [`acquire`](Self::acquire), for `n` permits at once.
    #[cfg_attr(feature = "diagnostics", track_caller)]
    pub fn acquire_many(
        &self,
        n: u32,
    ) -> impl Future<Output = Result<SemaphorePermit<'_>, AcquireError>> {
        let caller = caller();
        async move { Acquire::new(self, n as usize, caller).await.map(TaskPermit) }
    }

    /// Like [`acquire`](Self::acquire), with a permit that does not borrow the semaphore.
    #[cfg_attr(feature = "diagnostics", track_caller)]
    pub fn acquire_owned(
        self: Arc<Self>,
    ) -> impl Future<Output = Result<OwnedSemaphorePermit, AcquireError>> {
        self.acquire_many_owned(1)
    }

    /// Like [`acquire_owned`](Self::acquire_owned), for `n` permits at once.
    #[cfg_attr(feature = "diagnostics", track_caller)]
    pub fn acquire_many_owned(
        self: Arc<Self>,
        n: u32,
    ) -> impl Future<Output = Result<OwnedSemaphorePermit, AcquireError>> {
        let caller = caller();
        async move { Acquire::new(self, n as usize, caller).await.map(TaskPermit) }
    }

    /// Takes a permit without waiting.
    ///
    /// # Errors
    ///
    /// If the semaphore is closed, no permit is free, or other requests wait.
    #[cfg_attr(feature = "diagnostics", track_caller)]
    pub fn try_acquire(&self) -> Result<SemaphorePermit<'_>, TryAcquireError> {
        try_acquire(self, 1)
    }

    /// Like [`try_acquire`](Self::try_acquire), for `n` permits at once.
    #[cfg_attr(feature = "diagnostics", track_caller)]
    pub fn try_acquire_many(&self, n: u32) -> Result<SemaphorePermit<'_>, TryAcquireError> {
        try_acquire(self, n)
    }

    /// Like [`try_acquire`](Self::try_acquire), with a permit that does not borrow the semaphore.
    #[cfg_attr(feature = "diagnostics", track_caller)]
    pub fn try_acquire_owned(self: Arc<Self>) -> Result<OwnedSemaphorePermit, TryAcquireError> {
        try_acquire(self, 1)
    }

    /// Like [`try_acquire_owned`](Self::try_acquire_owned), for `n` permits at once.
    #[cfg_attr(feature = "diagnostics", track_caller)]
    pub fn try_acquire_many_owned(
        self: Arc<Self>,
        n: u32,
    ) -> Result<OwnedSemaphorePermit, TryAcquireError> {
        try_acquire(self, n)
    }

    /// Like [`acquire`](Self::acquire), but blocks the thread. Do not call it in a task.
    #[cfg_attr(feature = "diagnostics", track_caller)]
    pub fn blocking_acquire(&self) -> Result<SemaphorePermit<'_>, AcquireError> {
        block(self, 1)
    }

    /// Like [`acquire_many`](Self::acquire_many), but blocks the thread.
    #[cfg_attr(feature = "diagnostics", track_caller)]
    pub fn blocking_acquire_many(&self, n: u32) -> Result<SemaphorePermit<'_>, AcquireError> {
        block(self, n)
    }

    /// Like [`acquire_owned`](Self::acquire_owned), but blocks the thread.
    #[cfg_attr(feature = "diagnostics", track_caller)]
    pub fn blocking_acquire_owned(self: Arc<Self>) -> Result<OwnedSemaphorePermit, AcquireError> {
        block(self, 1)
    }

    /// Like [`acquire_many_owned`](Self::acquire_many_owned), but blocks the thread.
    #[cfg_attr(feature = "diagnostics", track_caller)]
    pub fn blocking_acquire_many_owned(
        self: Arc<Self>,
        n: u32,
    ) -> Result<OwnedSemaphorePermit, AcquireError> {
        block(self, n)
    }

    /// Returns the number of free permits.
    #[must_use]
    pub fn available_permits(&self) -> usize {
        self.0.available()
    }

    /// Adds `n` permits.
    ///
    /// # Panics
    ///
    /// If the semaphore would have more than [`MAX_PERMITS`](Self::MAX_PERMITS), held permits
    /// included.
    #[track_caller]
    pub fn add_permits(&self, n: usize) {
        if let Err(error) = self.0.add_permits(n) {
            panic!("{error}");
        }
    }

    /// Removes up to `n` free permits, and returns how many it removed.
    pub fn forget_permits(&self, n: usize) -> usize {
        self.0.forget_permits(n)
    }

    /// Fails all waiters and all later requests. Permits that are held stay valid.
    pub fn close(&self) {
        self.0.close();
    }

    /// Returns whether the semaphore is closed.
    #[must_use]
    pub fn is_closed(&self) -> bool {
        self.0.is_closed()
    }
}

impl AsyncPermits for Semaphore {
    type Permit<'a> = SemaphorePermit<'a>;
    type Error = AcquireError;

    #[cfg_attr(feature = "diagnostics", track_caller)]
    fn acquire_async(
        &self,
        n: usize,
    ) -> impl Future<Output = Result<SemaphorePermit<'_>, AcquireError>> + Send {
        let caller = caller();
        async move { Acquire::new(self, n, caller).await.map(TaskPermit) }
    }

    fn release_permits_async<'a>(
        permits: Self::Permit<'a>,
    ) -> impl Future<Output = Result<(), AcquireError>> + Send
    where
        Self: 'a,
    {
        drop(permits);
        ready(Ok(()))
    }
}

impl AsRef<crate::Semaphore> for Semaphore {
    fn as_ref(&self) -> &crate::Semaphore {
        &self.0
    }
}

/// Permits of a [`Semaphore`], released when dropped.
#[derive(Debug)]
#[must_use = "dropped permits are released at once"]
pub struct TaskPermit<H: Handle>(Permit<H>);

impl<H: Handle> TaskPermit<H> {
    /// Removes the permits from the semaphore instead of releasing them.
    pub fn forget(self) {
        self.0.forget();
    }

    /// Takes over the permits of `other`.
    ///
    /// # Panics
    ///
    /// If they belong to another semaphore.
    #[track_caller]
    pub fn merge(&mut self, other: Self) {
        assert!(self.0.merge(other.0).is_ok(), "cannot merge permits of different semaphores");
    }

    /// Splits off `n` permits. Returns `None`, without any change, if there are fewer.
    pub fn split(&mut self, n: usize) -> Option<Self> {
        self.0.split(n).map(Self)
    }

    /// Returns the number of permits.
    #[must_use]
    pub fn num_permits(&self) -> usize {
        self.0.count()
    }

    /// Returns the semaphore that granted these permits.
    #[must_use]
    pub fn semaphore(&self) -> &H {
        self.0.handle()
    }
}

/// Why permits cannot be taken without waiting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(clippy::exhaustive_enums, reason = "programs for tokio match on both variants")]
pub enum TryAcquireError {
    /// The semaphore is closed.
    Closed,
    /// Too few permits are free, or other requests wait.
    NoPermits,
}

impl fmt::Display for TryAcquireError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Closed => "the semaphore is closed",
            Self::NoPermits => "too few permits are free",
        })
    }
}

impl core::error::Error for TryAcquireError {}

#[cfg_attr(feature = "diagnostics", track_caller)]
fn try_acquire<H: Handle>(semaphore: H, n: u32) -> Result<TaskPermit<H>, TryAcquireError> {
    match semaphore.semaphore().take_now(n as usize) {
        Try::Taken => Ok(TaskPermit(Permit::new(semaphore, n as usize, caller()))),
        Try::Busy => Err(TryAcquireError::NoPermits),
        Try::Closed => Err(TryAcquireError::Closed),
    }
}

#[cfg_attr(feature = "diagnostics", track_caller)]
fn block<H: Handle>(semaphore: H, n: u32) -> Result<TaskPermit<H>, AcquireError> {
    let permit = acquire::acquire_until(semaphore, n as usize, Deadline::NEVER, caller())?;
    Ok(TaskPermit(permit.expect("there is no deadline")))
}

impl Sealed for &Semaphore {}
impl Sealed for Arc<Semaphore> {}

impl Handle for &Semaphore {
    type Policy = Turns;

    fn semaphore_with(&self, _: Seal) -> &crate::Semaphore {
        &self.0
    }
}

impl Handle for Arc<Semaphore> {
    type Policy = Turns;

    fn semaphore_with(&self, _: Seal) -> &crate::Semaphore {
        &self.0
    }
}
