//! The life of a lease: how long it lasts, and its renewal and loss.

use std::sync::Arc;
use std::time::{Duration, Instant};

use lockset_api::{End, Error, ErrorKind, Fence, Loss, Term};

use super::handoff::{Departure, ReservedFences};
use super::schedule::Due;
use super::{Engine, telemetry};
use crate::clock::{limited, now};
use crate::mutex::Mutex;
use crate::request::Request;
use crate::store::{LossNotice, Renewed, Revocable, StoreError};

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

/// How long a grant lasts, and for how long it is renewed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LeaseConfig {
    pub(crate) ttl: Duration,
    pub(crate) renewal: Renewal,
    /// A lease counts as lost this long before its end. `None` if no margin was set.
    margin: Option<Duration>,
}

impl Default for LeaseConfig {
    fn default() -> Self {
        Self { ttl: DEFAULT_TTL, renewal: Renewal::default(), margin: None }
    }
}

impl LeaseConfig {
    pub(crate) fn with_ttl(self, ttl: Duration) -> Result<Self, Error> {
        if !(SHORTEST_TTL..=LONGEST_TTL).contains(&ttl) {
            return Err(Error::new(
                ErrorKind::Config,
                format!("a TTL must be between {SHORTEST_TTL:?} and {LONGEST_TTL:?}, not {ttl:?}"),
            ));
        }
        let config = Self { ttl, ..self };
        self.margin.map_or(Ok(config), |margin| config.with_margin(margin))
    }

    pub(crate) fn with_margin(self, margin: Duration) -> Result<Self, Error> {
        // The first renewal is due after a third of the TTL. If the margin takes another third, the
        // last third is left for retries.
        let most = self.ttl / 3;
        if margin > most {
            let ttl = self.ttl;
            let why = format!(
                "a margin can be at most a third of the TTL, {most:?} of {ttl:?}, not {margin:?}"
            );
            return Err(Error::new(ErrorKind::Config, why));
        }
        Ok(Self { margin: Some(margin), ..self })
    }

    /// Sets a margin unless one is set. A fifth of the TTL leaves time for a renewal that times
    /// out, and for most of a second one.
    pub(crate) fn with_default_margin(self) -> Self {
        Self { margin: self.margin.or(Some(self.ttl / 5)), ..self }
    }

    /// Returns the instant until which a lease is certain to last, minus the margin. `asked` is
    /// when the grant or renewal was requested.
    ///
    /// The server started to count after `asked`, so the result is early by up to one round trip.
    /// `drift` allows for a server's clock that runs up to 1 % faster than ours, and for the
    /// resolution of that clock.
    pub(crate) fn deadline(&self, asked: Instant) -> Instant {
        let drift = self.ttl / 100 + Duration::from_millis(2);
        asked + self.ttl.saturating_sub(drift + self.margin.unwrap_or_default())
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
    pub(crate) fn time_limit(&self) -> Duration {
        self.ttl.min(LONGEST_EXCHANGE)
    }

    /// Returns the time limit of one renewal. If the first try times out, there is still time for a
    /// second try and part of a third try before the lease expires.
    pub(crate) fn renewal_time_limit(&self) -> Duration {
        self.ttl / 4
    }

    /// Returns the pause before a failed exchange is repeated.
    pub(crate) fn backoff(&self) -> Duration {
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

/// The longest time limit of one exchange, whatever the TTL: see [`LeaseConfig::time_limit`].
const LONGEST_EXCHANGE: Duration = Duration::from_secs(5);

/// The state of one lease, shared by its holder and the driver, which runs renewals in the
/// background.
pub(crate) struct Held {
    pub(crate) engine: Engine,
    pub(crate) request: Request,
    pub(crate) config: LeaseConfig,
    pub(crate) term: Term,
    pub(crate) fence: Fence,
    /// An instant that was certainly before the server started to count the lease's time.
    pub(super) since: Instant,
    next: Mutex<Next>,
    /// `None` if the lease cannot be passed on.
    fences: Mutex<Option<ReservedFences>>,
    /// Why the renewals in the background fail, since the last renewal that has succeeded.
    renewal_error: Mutex<Option<StoreError>>,
    _span: telemetry::Span,
}

impl Held {
    /// Starts a lease that was granted to `request` after `since`. `suspended` is the value of
    /// [`Engine::suspended`], read before `since`.
    pub(crate) fn start(
        engine: Engine,
        request: Request,
        config: LeaseConfig,
        fence: Fence,
        since: Instant,
        suspended: Duration,
    ) -> Arc<Self> {
        let term = Term::until_by(engine.lease_clock(), config.deadline(since + suspended));
        let next = Mutex::new(Next::New);
        let _span = telemetry::Span::lease(&*engine.store, &request, fence);
        let fences = Mutex::new(None);
        let held = Arc::new(Self {
            engine,
            request,
            config,
            term,
            fence,
            since,
            next,
            fences,
            renewal_error: Mutex::new(None),
            _span,
        });
        held.engine.store.watch(&held.request, LossNotice(Arc::<Self>::downgrade(&held)));
        held
    }

    /// Lets the lease be passed on when its holder is done.
    pub(super) fn carry(&self, fences: ReservedFences) {
        *self.fences.lock() = Some(fences);
    }

    /// Returns whether the lease still lasts, but should be renewed before its caller receives it.
    pub(crate) fn is_stale(&self) -> bool {
        let whole = self.config.deadline(self.since) - self.since;
        let left = self.term.remaining();
        !left.is_zero() && left + self.config.stale_after() < whole
    }

    /// Starts the background renewals, once the lease has been handed to the caller that requested
    /// it. If renewals began earlier, a future that is never polled again would keep the lock
    /// forever.
    pub(crate) fn keep(self: &Arc<Self>) {
        self.schedule_after(self.since);
    }

    /// Schedules the renewal that follows a grant or renewal which was requested at `asked`.
    fn schedule_after(self: &Arc<Self>, asked: Instant) {
        let period = self.config.renew_after();
        self.schedule_at(self.engine.schedule.gather(&*self.engine.store, asked, period));
    }

    /// Schedules a renewal at `due`. If the settings allow no renewal at that time, or the lease's
    /// deadline is earlier, schedules its expiry at the deadline instead.
    fn schedule_at(self: &Arc<Self>, due: Instant) {
        let deadline = self.deadline();
        let is_renewed = self.config.is_renewed_at(due, self.since);
        self.replace_due(if is_renewed { due.min(deadline) } else { deadline });
    }

    /// Returns the lease's deadline on the driver's clock, on which the schedule runs. `term` uses
    /// the lease's clock, which may also count the time for which the machine was suspended.
    fn deadline(&self) -> Instant {
        self.engine.driver.clock()() + self.term.remaining()
    }

    fn replace_due(self: &Arc<Self>, at: Instant) {
        let schedule = &self.engine.schedule;
        let mut next = self.next.lock();
        match *next {
            Next::Stopped => return,
            Next::Due(before) => schedule.remove(before),
            Next::New => {}
        }
        *next = Next::Due(schedule.add(Arc::clone(self), at));
    }

    /// Stops renewing the lease, because it is being released, or turned into a ticket from which
    /// it can be resumed later.
    pub(crate) fn stop_renewal(&self) {
        let before = core::mem::replace(&mut *self.next.lock(), Next::Stopped);
        if let Next::Due(due) = before {
            self.engine.schedule.remove(due);
        }
    }

    /// Lets the lease expire if its time has come, and otherwise schedules its expiry. So the holder
    /// learns of a loss in time, however long a renewal takes. Returns the deadline if the lease
    /// should be renewed now.
    pub(super) fn on_due(self: &Arc<Self>) -> Option<Instant> {
        if !self.is_kept() {
            return None;
        }
        let deadline = self.deadline();
        self.replace_due(deadline);
        self.config.is_renewed_at(now(), self.since).then_some(deadline)
    }

    /// Returns whether the lease still lasts, and is neither released nor in a ticket.
    pub(super) fn is_kept(&self) -> bool {
        // `ended` also checks the deadline, so a lease that has just expired is not renewed.
        !self.is_stopped() && self.term.ended().is_none()
    }

    fn is_stopped(&self) -> bool {
        matches!(*self.next.lock(), Next::Stopped)
    }

    /// Renews leases of one store in one call, and schedules their next renewals. The leases are in
    /// the order of their deadlines. Returns whether the first that was renewed was stale by then,
    /// or `None` if none was renewed.
    pub(super) async fn renew_together(leases: &[Arc<Self>]) -> Option<bool> {
        let engine = &leases.first()?.engine;
        let suspended = engine.suspended();
        let asked = now();
        // An answer after the last deadline would be useless.
        let useful = leases.last().map(|held| held.term.remaining());
        let time_limit = leases.iter().map(|held| held.config.renewal_time_limit()).min();
        let until = asked + useful.min(time_limit).unwrap_or_default();
        let answers = if let [held] = leases {
            vec![limited(until, engine.store.renew(&held.request)).await]
        } else {
            let requests: Vec<&Request> = leases.iter().map(|held| &held.request).collect();
            let answers = limited(until, engine.store.renew_many(&requests)).await;
            answers.unwrap_or_else(|error| leases.iter().map(|_| Err(error.copy())).collect())
        };
        let mut answers = answers.into_iter();
        let mut was_late = None;
        for held in leases {
            let answer = answers.next().and_then(|answer| held.record_renewal(asked, answer));
            if answer == Some(Renewed::Yes) {
                was_late.get_or_insert_with(|| held.is_stale());
            }
            match answer.map(|answer| held.apply(answer, asked + suspended)) {
                Some(Renewed::Yes) => held.schedule_after(asked),
                Some(Renewed::Gone) => held.unschedule(),
                // A connection error does not mean that the lease is lost, and a failed renewal
                // never releases the lease.
                None => held.schedule_at(now() + held.config.backoff()),
            }
        }
        was_late
    }

    /// Reports a renewal in the background, and keeps its error for the holder.
    fn record_renewal(
        &self,
        asked: Instant,
        answer: Result<Renewed, StoreError>,
    ) -> Option<Renewed> {
        telemetry::renewed(&*self.engine.store, &self.request, asked, &answer);
        let error = match answer {
            Ok(answer) => return Some(answer),
            Err(error) => error,
        };
        let mut kept = self.renewal_error.lock();
        // The lease's deadline may cut the last renewal short. That must not hide a refusal.
        if kept.is_none() || !error.may_have_acted() {
            *kept = Some(error);
        }
        None
    }

    pub(crate) fn renewal_error(&self) -> Option<Error> {
        // In a forked child, the mutex may be locked forever.
        let store = &*self.engine.own().ok()?.store;
        let error = self.renewal_error.lock().as_ref()?.copy();
        Some(error.explain(store, "renew the lease"))
    }

    fn unschedule(&self) {
        if let Next::Due(due) = *self.next.lock() {
            self.engine.schedule.remove(due);
        }
    }

    /// Moves the deadline or reports a loss, as the server's answer to a renewal demands. `asked` is
    /// on the lease's clock. Returns whether the holder still has the lease.
    fn apply(&self, answer: Renewed, asked: Instant) -> Renewed {
        match answer {
            // The lease was put into a ticket, or is being released. The release may be why the
            // server answers `Gone`, so that answer is not reported as a loss.
            _ if self.is_stopped() => Renewed::Gone,
            Renewed::Yes if self.term.extend(self.config.deadline(asked)).is_ok() => {
                *self.renewal_error.lock() = None;
                Renewed::Yes
            }
            Renewed::Yes => Renewed::Gone,
            Renewed::Gone => {
                self.term.end(End::Lost(Loss::Revoked));
                Renewed::Gone
            }
        }
    }

    /// Renews the lease at the holder's request.
    pub(crate) async fn renew(&self) -> Result<(), Error> {
        let store = &*self.engine.store;
        let suspended = self.engine.suspended();
        let asked = now();
        let answer = limited(asked + self.config.time_limit(), store.renew(&self.request)).await;
        telemetry::renewed(store, &self.request, asked, &answer);
        let answer = answer.map_err(|error| self.explain(error, "renew the lease"))?;
        if self.apply(answer, asked + suspended) == Renewed::Yes {
            return Ok(());
        }
        let lost = Error::new(ErrorKind::Lost, "the lease was lost before it was renewed")
            .with_lock(self.request.display_names());
        Err(match self.renewal_error() {
            Some(cause) => lost.with_source(cause),
            None => lost,
        })
    }

    /// Passes the lease on if that needs no exchange, and otherwise says what the holder has to do.
    pub(super) fn depart(&self) -> Departure {
        let fences = self.fences.lock().take();
        fences.map_or(Departure::Release, |fences| fences.depart(self))
    }

    /// Returns the error for the loss of this lease. If renewals have failed, the text says why.
    pub(crate) fn lost_error(&self, loss: Loss) -> Error {
        let mut detail = loss.to_string();
        let margin = self.config.margin.unwrap_or_default();
        if loss == Loss::Expired && !margin.is_zero() {
            detail += &format!(", allowing for its margin of {margin:?}");
        }
        if let Some(cause) = self.renewal_error() {
            detail += &format!(" ({cause})");
        }
        Error::new(ErrorKind::Lost, detail)
            .with_lock(self.request.display_names())
            .with_source(loss)
    }

    pub(super) fn explain(&self, error: StoreError, doing: &str) -> Error {
        error.explain(&*self.engine.store, doing).with_lock(self.request.display_names())
    }
}

impl Revocable for Held {
    fn revoke(&self) {
        if !self.is_stopped() {
            self.term.end(End::Lost(Loss::Revoked));
        }
    }

    #[cfg(any(feature = "mysql", feature = "postgres"))]
    fn is_held(&self) -> bool {
        !self.is_stopped() && !self.term.remaining().is_zero()
    }
}

/// When the schedule renews or ends a lease.
enum Next {
    /// Not scheduled yet.
    New,
    /// Renewal or expiry is scheduled for this time.
    Due(Due),
    /// The lease was released, or put into a ticket.
    Stopped,
}
