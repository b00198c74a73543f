//! The life of a lease: how long it lasts, and its renewal, loss and release.

use core::fmt;
use core::task::{Context, Waker};
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use lockset_api::{End, Error, ErrorKind, Fence, Loss, Released, Term};
use tokio::sync::Notify;
use tokio::time::sleep_until;

use super::driver::Caller;
use super::{Driver, Engine, telemetry};
use crate::Request;
use crate::clock::{limited, now};
use crate::mutex::Mutex;
use crate::store::{Renewed, StoreError, Withdrawn};

/// Whether a lease is renewed in the background.
///
/// ```
/// use lockset::{Locks, Renewal};
/// use std::time::Duration;
///
/// // A job that is stuck keeps the lock for an hour and one TTL at most.
/// let hour = Renewal::UpTo(Duration::from_secs(60 * 60));
/// let lease = Locks::in_memory().mutex("report")?.with_renewal(hour).lock()?;
/// # Ok::<(), lockset::Error>(())
/// ```
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "snake_case"))]
#[non_exhaustive]
pub enum Renewal {
    /// The lease is renewed for as long as it is held. This is the default.
    #[default]
    WhileHeld,
    /// The lease is renewed while it is held, until this time has passed since the grant. The lease
    /// ends at most one TTL later, unless the holder renews it itself.
    UpTo(Duration),
    /// The lease is not renewed in the background. It lasts for its TTL, unless the holder renews
    /// it itself.
    Never,
}

/// A store's way to tell a holder that its lease was lost.
///
/// A notice does not keep the lease alive, and does nothing once the lease has been dropped.
pub struct LossNotice(Weak<Held>);

impl LossNotice {
    /// Reports the loss, unless the lease has already been released.
    pub fn tell(self) {
        if let Some(held) = self.0.upgrade()
            && !held.is_stopped()
        {
            held.term.end(End::Lost(Loss::Revoked));
        }
    }
}

impl fmt::Debug for LossNotice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LossNotice").finish_non_exhaustive()
    }
}

/// How long a grant lasts, and for how long it is renewed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Terms {
    pub(crate) ttl: Duration,
    pub(crate) renewal: Renewal,
    /// A lease counts as lost this long before its end.
    pub(crate) margin: Duration,
}

impl Default for Terms {
    fn default() -> Self {
        Self { ttl: DEFAULT_TTL, renewal: Renewal::default(), margin: Duration::ZERO }
    }
}

impl Terms {
    pub(crate) fn with_ttl(self, ttl: Duration) -> Result<Self, Error> {
        if !(SHORTEST_TTL..=LONGEST_TTL).contains(&ttl) {
            return Err(Error::new(
                ErrorKind::Config,
                format!("a TTL must be between {SHORTEST_TTL:?} and {LONGEST_TTL:?}, not {ttl:?}"),
            ));
        }
        Self { ttl, ..self }.with_margin(self.margin)
    }

    pub(crate) fn with_margin(self, margin: Duration) -> Result<Self, Error> {
        // The first renewal is due after a third of the TTL. If the margin takes another third, the
        // last third is left for retries.
        let most = self.ttl / 3;
        if margin > most {
            let ttl = self.ttl;
            let why =
                format!("a margin can be at most a third of the TTL, {most:?} of {ttl:?}, not");
            return Err(Error::new(ErrorKind::Config, format!("{why} {margin:?}")));
        }
        Ok(Self { margin, ..self })
    }

    /// Returns the instant until which a lease is certain to last, minus the margin. `asked` is
    /// when the grant or renewal was requested.
    ///
    /// The server started to count after `asked`, so the result is early by up to one round trip.
    /// `drift` allows for a server's clock that runs up to 1 % faster than ours, and for the
    /// resolution of that clock.
    pub(crate) fn deadline(&self, asked: Instant) -> Instant {
        let drift = self.ttl / 100 + Duration::from_millis(2);
        asked + self.ttl.saturating_sub(drift + self.margin)
    }

    /// Returns how long after a grant or renewal the next renewal is due: early enough to leave
    /// time for two retries.
    pub(crate) fn renew_after(&self) -> Duration {
        self.ttl / 3
    }

    /// Returns the age up to which a grant is handed to its caller without a renewal.
    pub(crate) fn fresh_for(&self) -> Duration {
        self.ttl / 4
    }

    /// Returns the age at which a lease is too old for a caller to receive it. The time between
    /// [`fresh_for`](Self::fresh_for) and this age is for the caller to wake up.
    pub(crate) fn stale_after(&self) -> Duration {
        self.ttl / 2
    }

    /// Returns the time limit of one exchange with the server.
    ///
    /// A healthy server answers within milliseconds. A server that has not answered in this time
    /// has probably been stopped or cut off, and the caller should learn of it.
    pub(crate) fn patience(&self) -> Duration {
        self.ttl.min(LONGEST_EXCHANGE)
    }

    /// Returns the time limit of one renewal. If the first try times out, there is still time for a
    /// second try and part of a third try before the lease expires.
    pub(crate) fn renewal_patience(&self) -> Duration {
        self.ttl / 4
    }

    /// Returns the pause before a failed exchange is repeated.
    pub(crate) fn retry_after(&self) -> Duration {
        (self.ttl / 20).clamp(Duration::from_millis(5), Duration::from_secs(1))
    }

    /// Whether a lease granted at `granted` may still be renewed in the background at `due`.
    pub(crate) fn is_renewed_at(&self, due: Instant, granted: Instant) -> bool {
        match self.renewal {
            Renewal::WhileHeld => true,
            Renewal::UpTo(length) => due.saturating_duration_since(granted) < length,
            Renewal::Never => false,
        }
    }
}

/// The default TTL of a lock. It is long enough for a lease to survive a pause of a few seconds,
/// such as a page fault storm or a slow garbage collection. It is also short enough that a crashed
/// holder does not block others for long.
const DEFAULT_TTL: Duration = Duration::from_secs(10);
/// With a shorter TTL, the allowance for drift and one round trip would use up much of the lease.
const SHORTEST_TTL: Duration = Duration::from_millis(20);
/// A longer TTL is usually a mistake in units, and a dead holder would keep the lock that long.
const LONGEST_TTL: Duration = Duration::from_secs(24 * 60 * 60);

/// The longest time limit of one exchange, whatever the TTL: see [`Terms::patience`].
const LONGEST_EXCHANGE: Duration = Duration::from_secs(5);

/// The state of one lease, shared by its holder and the driver, which runs renewals in the
/// background.
pub(crate) struct Held {
    pub(crate) engine: Engine,
    pub(crate) request: Request,
    pub(crate) terms: Terms,
    pub(crate) term: Term,
    pub(crate) fence: Fence,
    /// An instant that was certainly before the server started to count the lease's time.
    since: Instant,
    next: Mutex<Next>,
    _span: telemetry::Span,
}

impl Held {
    /// Starts a lease that was granted to `request` after `since`. `suspended` is the value of
    /// [`Engine::suspended`], read before `since`.
    pub(crate) fn start(
        engine: Engine,
        request: Request,
        terms: Terms,
        fence: Fence,
        since: Instant,
        suspended: Duration,
    ) -> Arc<Self> {
        let term = Term::until_by(engine.lease_clock(), terms.deadline(since + suspended));
        let next = Mutex::new(Next::New);
        let _span = telemetry::Span::lease(&*engine.store, &request, fence);
        let held = Arc::new(Self { engine, request, terms, term, fence, since, next, _span });
        held.engine.store.watch(&held.request, LossNotice(Arc::downgrade(&held)));
        held
    }

    /// Returns whether the lease still lasts, but should be renewed before its caller receives it.
    pub(crate) fn is_stale(&self) -> bool {
        let whole = self.terms.deadline(self.since) - self.since;
        let left = self.term.remaining();
        !left.is_zero() && left + self.terms.stale_after() < whole
    }

    /// Starts the background renewals, once the lease has been handed to the caller that requested
    /// it. If renewals began earlier, a future that is never polled again would keep the lock
    /// forever.
    pub(crate) fn keep(self: &Arc<Self>) {
        self.schedule_at(self.since + self.terms.renew_after());
    }

    /// Schedules a renewal at `due`. If the terms allow no renewal at that time, or the lease's
    /// deadline is earlier, schedules its expiry at the deadline instead.
    fn schedule_at(self: &Arc<Self>, due: Instant) {
        // Convert the deadline to the driver's clock, on which the timer runs. `term` uses the
        // lease's clock, which may also count the time for which the machine was suspended.
        let deadline = self.engine.driver.clock()() + self.term.remaining();
        let is_renewed = self.terms.is_renewed_at(due, self.since);
        let at = if is_renewed { due.min(deadline) } else { deadline };
        let mut next = self.next.lock();
        if !matches!(*next, Next::Stopped) {
            *next = Next::Due(self.engine.timer.add(Arc::clone(self), at));
        }
    }

    /// Stops renewing the lease, because it is being released, or turned into a ticket from which
    /// it can be resumed later.
    pub(crate) fn stop_renewal(&self) {
        let before = core::mem::replace(&mut *self.next.lock(), Next::Stopped);
        if let Next::Due(due) = before {
            self.engine.timer.remove(due);
        }
    }

    /// Renews the lease or lets it expire, at the scheduled time.
    pub(crate) async fn on_due(self: Arc<Self>) {
        // `ended` also checks the deadline, so a lease that has just expired is not renewed.
        if self.is_stopped() || self.term.ended().is_some() {
            return;
        }
        let asked = now();
        if !self.terms.is_renewed_at(asked, self.since) {
            // The terms allow no renewal any more, but the lease has not ended. Schedule its end.
            return self.schedule_at(asked);
        }
        // An answer after the deadline would be useless.
        let until = asked + self.term.remaining().min(self.terms.renewal_patience());
        match self.renew_once(until).await {
            Ok(Renewed::Yes) => self.schedule_at(asked + self.terms.renew_after()),
            // A connection error does not mean that the lease is lost, and a failed renewal never
            // releases the lease.
            Err(_) => self.schedule_at(now() + self.terms.retry_after()),
            Ok(Renewed::Gone) => {}
        }
    }

    pub(crate) fn is_stopped(&self) -> bool {
        matches!(*self.next.lock(), Next::Stopped)
    }

    /// Makes one renewal, and updates the deadline.
    async fn renew_once(&self, until: Instant) -> Result<Renewed, StoreError> {
        let (suspended, asked) = (self.engine.suspended(), now());
        let answer = limited(until, self.engine.store.renew(&self.request)).await;
        telemetry::renewed(&*self.engine.store, &self.request, asked, &answer);
        match answer {
            // The lease was put into a ticket, or is being released. The release may be why the
            // server answers `Gone`, so that answer is not reported as a loss.
            Ok(_) if self.is_stopped() => Ok(Renewed::Gone),
            Ok(Renewed::Yes)
                if self.term.extend(self.terms.deadline(asked + suspended)).is_err() =>
            {
                Ok(Renewed::Gone)
            }
            Ok(Renewed::Gone) => {
                self.term.end(End::Lost(Loss::Revoked));
                Ok(Renewed::Gone)
            }
            answer => answer,
        }
    }

    /// Renews the lease at the holder's request.
    pub(crate) async fn renew(&self) -> Result<(), Error> {
        match self.renew_once(now() + self.terms.patience()).await {
            Ok(Renewed::Yes) => Ok(()),
            Ok(_) => {
                let why = "the lease was lost before it was renewed";
                Err(Error::new(ErrorKind::Lost, why).with_lock(self.request.display_names()))
            }
            Err(error) => Err(self.explain(error, "renew the lease")),
        }
    }

    /// Releases the lock, and reports the outcome to `told` as soon as it is known.
    pub(crate) async fn release(&self, caller: Caller, told: impl FnOnce(Result<Released, Error>)) {
        let lost_before = self.term.ended();
        let until = now() + self.terms.patience();
        let release = match self.engine.direct() {
            Some(store) if caller == Caller::Blocks => store.release_blocking(&self.request),
            _ => self.engine.store.release(&self.request),
        };
        let freed = limited(until, release).await;
        let again = freed.is_err();
        let answer = match (lost_before, freed) {
            (Some(_), _) => Ok(self.term.end(End::Released)),
            (None, Ok(Withdrawn::NotHeld)) => Ok(self.term.end(End::Lost(Loss::Revoked))),
            // The server still had the lease. So the release was in time, even if the deadline has
            // passed meanwhile.
            (None, Ok(Withdrawn::Freed)) => {
                self.term.end(End::Released);
                Ok(End::Released)
            }
            (None, Err(error)) => {
                self.term.end(End::Released);
                Err(self.explain(error, "release the lock"))
            }
        };
        telemetry::ended(&*self.engine.store, &self.request, self.since, self.term.ended());
        told(answer.map(|end| match end {
            End::Lost(loss) => Released::AlreadyLost(loss),
            _ => Released::InTime,
        }));
        if again {
            self.engine.withdraw(&self.request, self.terms).await;
        }
    }

    fn explain(&self, error: StoreError, doing: &str) -> Error {
        error.explain(&*self.engine.store, doing).with_lock(self.request.display_names())
    }
}

/// When the timer renews or ends a lease.
enum Next {
    /// Not scheduled yet.
    New,
    /// Renewal or expiry is scheduled for this time.
    Due(Due),
    /// The lease was released, or put into a ticket.
    Stopped,
}

/// One timer for the renewals and expiries of all leases of a store.
///
/// A task and a timer for each lease would be simpler, but would cost more than all the other steps
/// of acquiring and releasing a lock together.
#[derive(Default)]
pub(crate) struct Timer {
    state: Mutex<Schedule>,
    /// Notified when the timer's task has to wake earlier than planned, because a lease is due.
    woken_earlier: Notify,
}

impl Timer {
    /// Schedules the lease's renewal or expiry for `at`.
    pub(crate) fn add(self: &Arc<Self>, held: Arc<Held>, at: Instant) -> Due {
        let mut state = self.state.lock();
        let due = (at, state.next);
        state.next += 1;
        match state.wakes_at {
            Some(wakes_at) if wakes_at <= at => {}
            Some(_) => {
                state.wakes_at = Some(at);
                self.woken_earlier.notify_one();
            }
            None => {
                state.wakes_at = Some(at);
                // The driver must be running, because it started this lease.
                if let Ok(driver) = held.engine.driver.handle() {
                    driver.spawn(Arc::clone(self).run(at));
                }
            }
        }
        state.due.insert(due, held);
        due
    }

    /// Removes a lease from the schedule, so that this timer stops renewing it.
    pub(crate) fn remove(&self, due: Due) {
        // The mutex is unlocked at the end of this statement, before the lease is dropped.
        let held = self.state.lock().due.remove(&due);
        drop(held);
    }

    /// Wakes at each due time. Ends when nothing is scheduled.
    async fn run(self: Arc<Self>, mut wakes_at: Instant) {
        loop {
            tokio::select! {
                () = sleep_until(wakes_at.into()) => {}
                () = self.woken_earlier.notified() => {}
            }
            let Some(next) = self.start_due(wakes_at) else { return };
            wakes_at = next;
        }
    }

    /// Starts the renewals and expiries that are due. Returns when to wake next, or `None` if
    /// nothing is scheduled. If a wake-up before `planned` was requested meanwhile, starts nothing
    /// and returns the time of that wake-up.
    fn start_due(self: &Arc<Self>, planned: Instant) -> Option<Instant> {
        let mut state = self.state.lock();
        if let Some(earlier) = state.wakes_at.filter(|at| *at < planned) {
            return Some(earlier);
        }
        let later = state.due.split_off(&(now(), u64::MAX));
        let mut due = core::mem::replace(&mut state.due, later);
        if due.values().next().is_some_and(|held| matches!(held.engine.driver, Driver::Paused(_))) {
            drop(state);
            Self::run_here(core::mem::take(&mut due));
            state = self.state.lock();
        }
        state.wakes_at = state.due.first_key_value().map(|((at, _), _)| *at);
        let wakes_at = state.wakes_at;
        drop(state);
        for held in due.into_values() {
            // One task for each lease, so that a slow answer for one lease does not delay the other
            // leases.
            tokio::spawn(held.on_due());
        }
        wakes_at
    }

    /// Runs renewals and expiries in the timer's task, unless they have to wait. A simulated day
    /// has some 26,000 renewals of each lease, and tasks for them would be much of its cost.
    fn run_here(due: BTreeMap<Due, Arc<Held>>) {
        for held in due.into_values() {
            let mut work = Box::pin(held.on_due());
            if work.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending() {
                tokio::spawn(work);
            }
        }
    }
}

#[derive(Default)]
struct Schedule {
    due: BTreeMap<Due, Arc<Held>>,
    /// Distinguishes leases that are due at the same instant.
    next: u64,
    /// When the timer's task wakes next; `None` if the task is not running.
    ///
    /// A release does not change this time, so the task does not wake for each of many short
    /// leases.
    wakes_at: Option<Instant>,
}

/// The key of a lease in the schedule.
pub(crate) type Due = (Instant, u64);
