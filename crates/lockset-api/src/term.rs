//! The time for which a lease lasts, and the notice that it has ended.

use core::pin::Pin;
use core::task::{Context, Poll, Waker};
use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use crate::timer::Alarm;
use crate::{Deadline, End, Loss};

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
/// let lock = locks.mutex("report")?;
/// # let lock = lock.with_ttl(std::time::Duration::from_secs(600))?;
/// let lease = lock.lock()?;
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
