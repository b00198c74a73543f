//! The traits of leases, the names of their locks, and the notice that a lease was lost. A lease is
//! a guard that can be lost.

use core::fmt;
use core::pin::Pin;
use core::str::FromStr;
use core::task::{Context, Poll, Waker};
use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use crate::timer::Alarm;
use crate::{Deadline, Error, ErrorKind, Fence, Lock};

/// A guard that can lose its lock before the guard is dropped, for example by expiring.
///
/// Dropping a lease releases it without waiting for the server. [`Lease::release`] waits, and says
/// whether the lock was still held.
///
/// ```
/// use lockset::{Lease, Locks};
/// use std::time::Duration;
///
/// fn has_time(lease: &impl Lease, needed: Duration) -> bool {
///     lease.remaining() > needed
/// }
///
/// let lock = Locks::in_memory().mutex("report")?.with_ttl(Duration::from_secs(600))?;
/// let lease = lock.lock()?;
/// assert!(has_time(&lease, Duration::from_secs(1)));
/// assert!(!has_time(&lease, Duration::from_secs(600)));
/// # Ok::<(), lockset::Error>(())
/// ```
#[must_use = "dropping the lease releases it at once"]
#[diagnostic::on_unimplemented(
    message = "the guard `{Self}` is not a lease",
    note = "only locks that can be lost return leases, which have fences; mutexes and file locks \
           do not"
)]
pub trait Lease {
    /// Why a release failed.
    type Error: core::error::Error + Send + Sync + 'static;

    /// Returns the lease's fence: a number that is greater than the fence of every earlier holder
    /// of this lock.
    fn fence(&self) -> Fence;

    /// Returns how long the lease is certain to last, by this process's monotonic clock; zero once
    /// it is lost.
    ///
    /// The result is pessimistic. The lease's time is counted from a moment before the server
    /// granted or renewed the lease. The result also allows for clocks that run at different
    /// speeds. Even so, only a fence protects a write, because the process may be paused right
    /// before the write.
    fn remaining(&self) -> Duration;

    /// Returns a notice that reports the lease's loss. The caller can check the notice, block on
    /// it, or await it.
    fn lost(&self) -> Lost;

    /// Releases the lock and says whether it was still held.
    ///
    /// # Errors
    ///
    /// If the release may not have reached the server. The lease then ends when it expires, at the
    /// latest.
    fn release(self) -> Result<Released, Self::Error>
    where
        Self: Sized;
}

/// How a release went.
///
/// A caller may ignore this value if a loss needs no action, for example because the resource
/// checks fences. Otherwise, compare it with [`InTime`](Self::InTime).
///
/// ```
/// use lockset::{Locks, Released};
///
/// let lease = Locks::in_memory().mutex("report")?.lock()?;
/// if let Released::AlreadyLost(why) = lease.release()? {
///     eprintln!("another holder may have written the report, too: {why}");
/// }
/// # Ok::<(), lockset::Error>(())
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "snake_case"))]
#[non_exhaustive]
pub enum Released {
    /// The lock was held until now.
    InTime,
    /// The lock had been lost before, and another holder may have had it since.
    AlreadyLost(Loss),
}

/// A [`Lock`] whose guard is a [`Lease`], for code that must know about a loss.
///
/// It is implemented for every such lock whose error type is [`Error`].
///
/// ```
/// use lockset::{Error, Fenced, Lease, LeaseLock, Locks};
///
/// fn pay<L: LeaseLock>(lock: &L, account: &Fenced<i64>) -> Result<(), Error> {
///     let lease = lock.lease()?;
///     account.write(lease.fence(), |cents| *cents += 100)?;
///     lease.release()?;
///     Ok(())
/// }
///
/// let account = Fenced::new(0);
/// pay(&Locks::in_memory().mutex("account")?, &account)?;
/// assert_eq!(account.read(|cents| *cents), 100);
/// # Ok::<(), lockset::Error>(())
/// ```
pub trait LeaseLock: Lock {
    /// The guard, which is a lease.
    type Lease<'a>: Lease<Error = Error>
    where
        Self: 'a;

    /// Like [`Lock::lock`], but returns a lease.
    ///
    /// # Errors
    ///
    /// As [`Lock::lock`].
    fn lease(&self) -> Result<Self::Lease<'_>, Error>;

    /// Like [`Lock::try_lock`], but returns a lease.
    ///
    /// # Errors
    ///
    /// As [`Lock::try_lock`].
    fn try_lease(&self) -> Result<Option<Self::Lease<'_>>, Error>;

    /// Like [`Lock::lock_until`], but returns a lease.
    ///
    /// # Errors
    ///
    /// As [`Lock::lock_until`].
    fn lease_until(&self, deadline: Deadline) -> Result<Option<Self::Lease<'_>>, Error>;
}

impl<L> LeaseLock for L
where
    L: Lock<Error = Error> + 'static,
    for<'a> L::Guard<'a>: Lease<Error = Error>,
{
    type Lease<'a> = L::Guard<'a>;

    fn lease(&self) -> Result<Self::Lease<'_>, Error> {
        self.lock()
    }

    fn try_lease(&self) -> Result<Option<Self::Lease<'_>>, Error> {
        self.try_lock()
    }

    fn lease_until(&self, deadline: Deadline) -> Result<Option<Self::Lease<'_>>, Error> {
        self.lock_until(deadline)
    }
}

/// Why a lease was lost.
///
/// It converts into an [`Error`] of kind [`Lost`](ErrorKind::Lost), so `?` works on it:
///
/// ```
/// use lockset::{Error, ErrorKind, Loss};
///
/// fn report(outcome: Result<u32, Loss>) -> Result<u32, Error> {
///     Ok(outcome? + 1)
/// }
///
/// let error = report(Err(Loss::Expired)).unwrap_err();
/// assert_eq!(error.kind(), ErrorKind::Lost);
/// assert_eq!(error.to_string(), "lease lost: it expired before it was renewed");
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "snake_case"))]
#[non_exhaustive]
pub enum Loss {
    /// The lease expired, according to this process's clock, before a renewal succeeded.
    Expired,
    /// The server reported that this holder does not have the lease any more.
    Revoked,
}

impl fmt::Display for Loss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Expired => "it expired before it was renewed",
            Self::Revoked => "the server reports that it is no longer held",
        })
    }
}

impl core::error::Error for Loss {}

/// The error has the kind [`Lost`](ErrorKind::Lost), and the loss is its source.
impl From<Loss> for Error {
    fn from(loss: Loss) -> Self {
        Self::new(ErrorKind::Lost, loss.to_string()).with_source(loss)
    }
}

impl From<Loss> for std::io::Error {
    fn from(loss: Loss) -> Self {
        Error::from(loss).into()
    }
}

/// How a lease ended.
///
/// ```
/// use lockset::{Deadline, End, Locks};
///
/// let lease = Locks::in_memory().mutex("report")?.lock()?;
/// let notice = lease.lost();
/// lease.release()?;
/// assert_eq!(notice.wait(Deadline::NEVER), Some(End::Released));
/// # Ok::<(), lockset::Error>(())
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "snake_case"))]
#[non_exhaustive]
pub enum End {
    /// Its holder released it.
    Released,
    /// It was lost.
    Lost(Loss),
}

/// The time for which one lease lasts. The lock's implementation extends and ends this term, and
/// [`Lost`] observes the term.
///
/// Use it to write your own lock whose guards are leases. A term ends only once: a later attempt to
/// end it changes nothing. A term whose time has passed *has* ended, even if nothing has called
/// [`end`](Self::end). So if a process was stopped for a minute, its first check afterwards shows
/// that its lease is lost.
///
/// ```
/// use lockset::remote::backend::Term;
/// use lockset::{Deadline, End, Loss};
/// use std::time::{Duration, Instant};
///
/// let term = Term::until(Instant::now() + Duration::from_secs(3600));
/// assert!(!term.lost().is_lost());
///
/// let term = Term::until(Instant::now() + Duration::from_millis(20));
/// assert_eq!(term.lost().wait(Deadline::NEVER), Some(End::Lost(Loss::Expired)));
/// assert_eq!(term.end(End::Released), End::Lost(Loss::Expired));
/// ```
#[derive(Clone, Debug)]
pub struct Term(Arc<Shared>);

impl Term {
    /// Creates a term that ends at `until` unless it is extended.
    #[must_use]
    pub fn until(until: Instant) -> Self {
        Self::until_by(Instant::now, until)
    }

    /// Creates a term that gets the time from the function `now`, not from the system's monotonic
    /// clock. For example, the clock behind `now` may be simulated, or may keep running while the
    /// machine is suspended.
    ///
    /// No waiter is woken when such a clock jumps ahead. So the lock's implementation has to
    /// [`end`](Self::end) the term when its time is over. [`Lost::is_lost`] and
    /// [`remaining`](Self::remaining) are correct even without that call, because they read the
    /// clock.
    #[must_use]
    pub fn until_by(now: fn() -> Instant, until: Instant) -> Self {
        let watchers = BTreeMap::new();
        let state = State { until, end: None, watchers, next_watcher: 0, waiting: 0 };
        Self(Arc::new(Shared { now, state: Mutex::new(state), changed: Condvar::new() }))
    }

    /// Moves the end to `until`, after a renewal.
    ///
    /// # Errors
    ///
    /// If the term has already ended, returns how it ended. A lease that was lost or released
    /// cannot be extended.
    pub fn extend(&self, until: Instant) -> Result<(), End> {
        let mut state = self.settled();
        match state.end {
            Some(end) => Err(end),
            None => {
                state.until = until;
                Ok(())
            }
        }
    }

    /// Ends the term and notifies its observers. If the term had ended before, changes nothing, and
    /// returns how the term ended then.
    pub fn end(&self, end: End) -> End {
        let mut state = self.settled();
        let first = *state.end.get_or_insert(end);
        self.announce(state);
        first
    }

    /// Returns how the term ended, or `None` while it runs.
    #[must_use]
    pub fn ended(&self) -> Option<End> {
        self.settled().end
    }

    /// Returns when the term ends unless it is extended.
    #[must_use]
    pub fn deadline(&self) -> Instant {
        self.lock().until
    }

    /// Returns the time that is left; zero once the term has ended.
    #[must_use]
    pub fn remaining(&self) -> Duration {
        let state = self.settled();
        if state.end.is_some() {
            return Duration::ZERO;
        }
        self.0.left(&state)
    }

    /// Returns an observer of this term.
    pub fn lost(&self) -> Lost {
        Lost { term: self.clone(), alarm: Alarm::new(), watcher: None }
    }

    /// Locks the state, after ending the term if its time has passed.
    fn settled(&self) -> MutexGuard<'_, State> {
        let mut state = self.lock();
        if state.end.is_none() && state.until <= (self.0.now)() {
            state.end = Some(End::Lost(Loss::Expired));
            self.announce(state);
            state = self.lock();
        }
        state
    }

    /// Unlocks the state, and then wakes all observers. The order matters, because a waker may use
    /// this term.
    fn announce(&self, mut state: MutexGuard<'_, State>) {
        let watchers = core::mem::take(&mut state.watchers);
        let has_waiters = state.waiting > 0;
        drop(state);
        if has_waiters {
            self.0.changed.notify_all();
        }
        // Wakers run foreign code, which may panic. The remaining wakers are still called then.
        let wake = |watcher: Waker| catch_unwind(AssertUnwindSafe(|| watcher.wake())).err();
        let panics: Vec<_> = watchers.into_values().filter_map(wake).collect();
        if let Some(first) = panics.into_iter().next() {
            resume_unwind(first);
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A notice that reports the loss of a lease. The caller can check the notice, block on it, or
/// await it.
///
/// As a future, it resolves to the lease's [`End`]. It also resolves if the lease is released, so
/// no task waits forever for a lease that is gone. Cancel-safe: dropping it loses nothing.
///
/// ```
/// use lockset::{Deadline, End, Locks, Loss, block_on};
///
/// let locks = Locks::in_memory();
/// let lease = locks.mutex("report")?.lock()?;
/// let notice = lease.lost();
/// assert!(!notice.is_lost());
///
/// // An operator frees the lock. The holder learns of that at its next renewal at the latest.
/// locks.revoke("report", locks.inspect("report")?.holders[0].id)?;
/// assert!(lease.renew().is_err());
/// assert_eq!(notice.wait(Deadline::NEVER), Some(End::Lost(Loss::Revoked)));
/// assert_eq!(block_on(notice), End::Lost(Loss::Revoked));
/// # Ok::<(), lockset::Error>(())
/// ```
#[derive(Debug)]
#[must_use = "a notice has to be checked, waited for or awaited"]
pub struct Lost {
    term: Term,
    alarm: Alarm,
    watcher: Option<u64>,
}

impl Lost {
    /// Returns whether the lease was lost. A released lease does not count as lost.
    #[must_use]
    pub fn is_lost(&self) -> bool {
        matches!(self.term.ended(), Some(End::Lost(_)))
    }

    /// Waits until the lease ends. Returns `None` if `deadline` passes first.
    #[must_use]
    pub fn wait(&self, deadline: Deadline) -> Option<End> {
        let mut state = self.term.settled();
        loop {
            if state.end.is_some() || deadline.has_passed() {
                return state.end;
            }
            let timeout = deadline.left(self.term.0.left(&state));
            state.waiting += 1;
            let waited = self.term.0.changed.wait_timeout(state, timeout);
            (state, _) = waited.unwrap_or_else(PoisonError::into_inner);
            state.waiting -= 1;
            drop(state);
            state = self.term.settled();
        }
    }
}

impl Future for Lost {
    type Output = End;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<End> {
        let term = self.term.clone();
        // Wakers are cloned and dropped while the state is unlocked, because they run foreign code.
        let waker = context.waker().clone();
        let mut state = term.settled();
        if let Some(end) = state.end {
            return Poll::Ready(end);
        }
        let watcher = self.watcher.unwrap_or(state.next_watcher);
        if self.watcher.is_none() {
            self.watcher = Some(watcher);
            state.next_watcher += 1;
        }
        let before = state.watchers.insert(watcher, waker);
        let left = term.0.left(&state);
        drop(state);
        drop(before);
        // A renewal moves `until` without a wake-up. When the alarm goes off, this future is polled
        // again, and finds the later instant.
        self.alarm.set(Instant::now() + left, context.waker());
        Poll::Pending
    }
}

impl Clone for Lost {
    fn clone(&self) -> Self {
        self.term.lost()
    }
}

impl Drop for Lost {
    fn drop(&mut self) {
        if let Some(watcher) = self.watcher {
            // The state is unlocked at the end of this statement, before the waker is dropped.
            let waker = self.term.lock().watchers.remove(&watcher);
            drop(waker);
        }
    }
}

/// The name of a lock that a server keeps: 1 to 512 bytes without control characters.
///
/// All servers accept names of this length. If a server has further restrictions, its locks refuse
/// the name with the same error, [`ErrorKind::InvalidName`].
///
/// ```
/// use lockset::{ErrorKind, Name};
///
/// assert_eq!(Name::new("billing/nightly").unwrap().as_str(), "billing/nightly");
/// assert_eq!(Name::new("two\nlines").unwrap_err().kind(), ErrorKind::InvalidName);
/// assert_eq!("billing".parse::<Name>().unwrap().as_str(), "billing");
/// ```
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Name(Arc<str>);

impl Name {
    /// The longest name, in bytes.
    pub const MAX_LEN: usize = 512;

    /// Creates a name after checking it.
    ///
    /// # Errors
    ///
    /// [`ErrorKind::InvalidName`] if it is empty, longer than [`Name::MAX_LEN`] bytes, or contains
    /// a control character.
    pub fn new(name: impl Into<String>) -> Result<Self, Error> {
        let name = name.into();
        let refuse = |why: String| Err(Error::new(ErrorKind::InvalidName, why));
        if name.is_empty() {
            return refuse("a lock's name cannot be empty".into());
        }
        if name.len() > Self::MAX_LEN {
            let has = name.len();
            let most = Self::MAX_LEN;
            return refuse(format!("a lock's name has at most {most} bytes, this one has {has}"));
        }
        if let Some(at) = name.find(char::is_control) {
            return refuse(format!("{name:?} has a control character at byte {at}"));
        }
        Ok(Self(name.into()))
    }

    /// Returns the name.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl FromStr for Name {
    type Err = Error;

    fn from_str(name: &str) -> Result<Self, Error> {
        Self::new(name)
    }
}

/// Writes the name as a string.
#[cfg(feature = "serde")]
impl serde::Serialize for Name {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

/// Refuses the same texts as [`FromStr`].
#[cfg(feature = "serde")]
impl<'de> serde::Deserialize<'de> for Name {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(serde::de::Error::custom)
    }
}

#[derive(Debug)]
struct Shared {
    /// The clock of `State::until`. It may differ from the system's clock, which sleeping threads
    /// and alarms use.
    now: fn() -> Instant,
    state: Mutex<State>,
    changed: Condvar,
}

impl Shared {
    /// Returns the time until the term ends unless it is extended.
    fn left(&self, state: &State) -> Duration {
        state.until.saturating_duration_since((self.now)())
    }
}

#[derive(Debug)]
struct State {
    until: Instant,
    end: Option<End>,
    watchers: BTreeMap<u64, Waker>,
    next_watcher: u64,
    /// How many threads wait for `changed`. If there are none, `changed` is not notified, which
    /// saves a system call.
    waiting: usize,
}
