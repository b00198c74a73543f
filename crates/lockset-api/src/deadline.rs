//! The deadline that a timed wait takes.

use core::fmt;
use core::hash::{Hash, Hasher};
use core::task::Poll;
use std::future::poll_fn;
use std::pin::pin;
use std::time::{Duration, Instant};

use crate::TryError;
use crate::timer::Sleep;

/// The instant at which a waiter gives up, or [`Deadline::NEVER`].
///
/// It is a point in time, not a duration. To limit the total wait of several calls, pass the same
/// deadline to each. A deadline is on the monotonic clock, so setting the time of day does not move
/// it.
///
/// ```
/// use lockset::Deadline;
/// use std::time::Duration;
///
/// let deadline = Deadline::after(Duration::from_secs(3600));
/// assert!(!deadline.has_passed());
/// assert!(Deadline::NEVER.remaining().is_none());
/// // A timeout beyond the range of the clock never expires.
/// assert_eq!(Deadline::after(Duration::MAX), Deadline::NEVER);
///
/// // A duration converts as with `after`, and an instant as with `at`.
/// let later: Deadline = Duration::from_secs(7200).into();
/// assert!(later.instant() > deadline.instant());
/// assert_eq!(Deadline::from(later.instant().unwrap()), later);
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Deadline(Option<Limit>);

impl Deadline {
    /// Waits until the lock is granted, however long that takes.
    pub const NEVER: Self = Self(None);

    /// Gives up at `instant`.
    #[must_use]
    pub const fn at(instant: Instant) -> Self {
        Self(Some(Limit { instant, timeout: None }))
    }

    /// Gives up once `timeout` has passed from now.
    #[must_use]
    pub fn after(timeout: Duration) -> Self {
        let instant = Instant::now().checked_add(timeout);
        Self(instant.map(|instant| Limit { instant, timeout: Some(timeout) }))
    }

    /// Returns the instant, or `None` for [`Deadline::NEVER`].
    #[must_use]
    pub const fn instant(self) -> Option<Instant> {
        match self.0 {
            Some(limit) => Some(limit.instant),
            None => None,
        }
    }

    /// Returns the timeout that was given to [`after`](Self::after). Returns `None` for a deadline
    /// that was created from an instant, and for [`Deadline::NEVER`].
    ///
    /// A lock that runs in simulated time waits for this long, because an instant of the system's
    /// clock has no meaning there. Other locks use [`instant`](Self::instant).
    #[must_use]
    pub fn timeout(self) -> Option<Duration> {
        self.0?.timeout
    }

    /// Returns the time that is left: zero once the deadline has passed, `None` if it never will.
    #[must_use]
    pub fn remaining(self) -> Option<Duration> {
        self.instant().map(|at| at.saturating_duration_since(Instant::now()))
    }

    /// Returns whether the deadline has passed.
    #[must_use]
    pub fn has_passed(self) -> bool {
        self.instant().is_some_and(|at| at <= Instant::now())
    }

    /// Returns the time until the deadline, but at most `longest`.
    pub(crate) fn left(self, longest: Duration) -> Duration {
        self.remaining().map_or(longest, |left| left.min(longest))
    }
}

/// Like [`Deadline::after`]: the time counts from the conversion.
impl From<Duration> for Deadline {
    fn from(timeout: Duration) -> Self {
        Self::after(timeout)
    }
}

/// Like [`Deadline::at`].
impl From<Instant> for Deadline {
    fn from(instant: Instant) -> Self {
        Self::at(instant)
    }
}

/// Returns the result of `wait`, unless `deadline` passes first.
///
/// # Errors
///
/// A timeout, or those of `wait`.
pub async fn until<G, E>(
    deadline: Deadline,
    wait: impl Future<Output = Result<G, E>>,
) -> Result<G, TryError<E>> {
    let mut wait = pin!(wait);
    let mut sleep = pin!(deadline.instant().map(Sleep::until));
    poll_fn(|context| {
        if let Poll::Ready(granted) = wait.as_mut().poll(context) {
            return Poll::Ready(granted.map_err(TryError::Failed));
        }
        match sleep.as_mut().as_pin_mut().map(|sleep| sleep.poll(context)) {
            Some(Poll::Ready(())) => Poll::Ready(Err(TryError::timed_out())),
            _ => Poll::Pending,
        }
    })
    .await
}

/// A deadline other than [`Deadline::NEVER`]. Only its instant is compared, hashed and printed.
///
/// It is a separate type so that `Deadline` can derive `PartialEq`, which allows `Deadline::NEVER`
/// in patterns.
#[derive(Clone, Copy, Eq)]
struct Limit {
    instant: Instant,
    timeout: Option<Duration>,
}

impl PartialEq for Limit {
    fn eq(&self, other: &Self) -> bool {
        self.instant == other.instant
    }
}

impl Hash for Limit {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.instant.hash(state);
    }
}

impl fmt::Debug for Limit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.instant.fmt(f)
    }
}
