//! Acquires a lease for a request. If that fails or the caller gives up, undoes whatever the
//! request has done on the server.

use core::fmt;
use core::future::pending;
use core::mem;
use core::pin::{Pin, pin};
use core::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use lockset_api::{Deadline, Error, Fence};
use tokio::sync::oneshot;
use tokio::time::{sleep, sleep_until};

use super::backlog::Backlog;
use super::driver::{Caller, Outcome, answer};
use super::renewal::{Held, Terms};
use super::{Engine, telemetry};
use crate::clock::{limited, now};
use crate::lease::RemoteLease;
use crate::process::Unfinished;
use crate::store::{Attempt, StoreError, Wake};
use crate::{Request, RequestId};

type Answer = Result<Option<RemoteLease>, Error>;

/// A wait for a lease, as a future. It resolves to `Ok(None)` if the lock was not granted in time.
///
/// The wait starts at once, not at the first poll, and any executor can poll the future.
/// Cancel-safe: dropping the future ends the wait. If the lock has been granted by then, or is
/// granted later, it is released.
///
/// The lease is renewed from the moment when the future returns it. If the future is not polled for
/// so long that the lease expires, the future's next poll requests the lock again.
#[must_use = "dropping the future gives up the wait"]
pub struct Acquire {
    state: State,
    patience: Patience,
}

impl Acquire {
    /// Starts an acquisition.
    pub(crate) fn new(
        engine: &Engine,
        request: Result<Request, Error>,
        terms: Terms,
        patience: Patience,
        caller: Caller,
    ) -> Self {
        let started = request.and_then(|request| {
            let engine = engine.here()?;
            let caller = match caller {
                Caller::Blocks => Caller::blocking(&engine, &request),
                other => other,
            };
            let backlog = (caller != Caller::Blocks).then(|| engine.backlog_of(&request));
            let (reply, answer) = answer();
            let unfinished = engine.driver.unfinished();
            let driver = engine.driver.clone();
            let began = driver.clock()();
            let task =
                Task { engine, request, terms, patience, began, caller, backlog, unfinished };
            let span = telemetry::Span::acquire(&*task.engine.store, &task.request);
            let work = Box::pin(telemetry::waiting(span, task.run(reply)));
            Ok(Outcome::of(driver.start(work, caller)?, answer))
        });
        let state = match started {
            Ok(outcome) => State::Waiting(outcome),
            Err(error) => State::Failed(Some(error)),
        };
        Self { state, patience }
    }

    /// Requests the lock again, because the previous lease ended before the caller received it.
    fn again(lost: &Held, patience: Patience) -> Self {
        let request = RequestId::random().map(|id| Request { id, ..lost.request.clone() });
        Self::new(&lost.engine, request, lost.terms, patience, Caller::GoesOn)
    }
}

impl Future for Acquire {
    type Output = Answer;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Answer> {
        loop {
            let answer = match &mut self.state {
                State::Waiting(outcome) => ready!(Pin::new(outcome).poll(context)).flatten(),
                State::Failed(error) => {
                    Err(error.take().expect("`Acquire` was polled again after its error"))
                }
            };
            let Ok(Some(lease)) = answer else { return Poll::Ready(answer) };
            match lease.received() {
                Ok(lease) => return Poll::Ready(Ok(Some(lease))),
                Err(lost) => *self = Self::again(&lost, self.patience),
            }
        }
    }
}

impl fmt::Debug for Acquire {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Acquire").finish_non_exhaustive()
    }
}

enum State {
    Waiting(Outcome<Answer>),
    /// The wait could not be started.
    Failed(Option<Error>),
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Patience {
    Try,
    /// The deadline is on the driver's clock.
    Until(Deadline),
}

impl Patience {
    /// Returns the time until the deadline. The server may keep the request in its queue for that
    /// long.
    fn left(self) -> Duration {
        match self {
            Self::Try => Duration::ZERO,
            Self::Until(deadline) => deadline
                .instant()
                .map_or(Duration::MAX, |instant| instant.saturating_duration_since(now())),
        }
    }
}

/// One acquisition, as the driver or the caller runs it.
struct Task {
    engine: Engine,
    request: Request,
    terms: Terms,
    patience: Patience,
    began: Instant,
    caller: Caller,
    /// Dropped before the last answer is sent, so that the caller's next call finds no backlog.
    backlog: Option<Backlog>,
    /// Delays the exit of the process until the request is answered or undone.
    unfinished: Option<Unfinished>,
}

type Reply = oneshot::Sender<Answer>;

impl Task {
    async fn run(mut self, mut reply: Reply) {
        // The time at which attempts began to fail. If the very first attempt fails, the wait ends.
        // Later failures are tolerated for a limited period. That period starts at the end of the
        // first failed attempt, because a single attempt on a silent server may last the whole
        // period.
        let mut trouble = None;
        // Whether the server may have queued or granted the request.
        let mut queued = false;
        for round in 1.. {
            let (suspended, asked) = (self.engine.suspended(), now());
            let Some((back, attempt)) = self.attempt(reply, asked).await else { return };
            reply = back;
            let held = match attempt {
                Ok(Attempt::Granted(fence)) => return self.grant(reply, fence, asked, suspended),
                Ok(Attempt::GrantedAs(fence, id)) => {
                    self.request.id = id;
                    return self.grant(reply, fence, asked, suspended);
                }
                Ok(Attempt::Stranger) => {
                    let why = StoreError::refused("it does not know that it is in a quorum");
                    return self.fail(reply, why, queued).await;
                }
                Ok(Attempt::Busy { .. }) if matches!(self.patience, Patience::Try) => {
                    self.backlog = None;
                    return self.refuse(reply);
                }
                Ok(Attempt::Busy { held }) => held,
                Ok(Attempt::Queued { held }) => {
                    queued = true;
                    held
                }
                Err(error) => {
                    queued |= error.may_have_acted();
                    // A temporary refusal shows that the server works, so the wait continues.
                    trouble = if error.is_not_now() { None } else { trouble.or(Some(now())) };
                    let is_over =
                        trouble.is_some_and(|since| since + self.terms.patience() < now());
                    if round == 1 || is_over {
                        return self.fail(reply, error, queued).await;
                    }
                    let Some(back) = self.pause(reply).await else { return };
                    reply = back;
                    continue;
                }
            };
            trouble = None;
            let Some((back, news)) = self.wait(reply, round, held, queued).await else { return };
            reply = back;
            match news {
                Ok(Wake::Retry) => {}
                Ok(Wake::Granted(grant)) => {
                    self.request.id = grant.held_as.unwrap_or(self.request.id);
                    let until = self.terms.deadline(grant.since + suspended);
                    if until > now() + self.engine.suspended() {
                        return self.grant(reply, grant.fence, grant.since, suspended);
                    }
                    // The lease has expired already. Release it before the next attempt.
                    let Some(back) = self.undo(reply).await else { return };
                    reply = back;
                }
                Err(error) => return self.fail(reply, error, queued).await,
            }
        }
    }

    /// Makes one attempt. If the caller gives up, this method completes the attempt, undoes it, and
    /// returns `None`.
    async fn attempt(
        &self,
        reply: Reply,
        asked: Instant,
    ) -> Option<(Reply, Result<Attempt, StoreError>)> {
        // A grant is useless if it arrives after its lease has expired, so stop waiting by then.
        let until = self.terms.deadline(asked).min(asked + self.terms.patience());
        let (request, patience) = (&self.request, self.patience.left());
        // Zero `patience` tells the store that the caller only tries, and may be blocked. But it is
        // also zero at the deadline, and then the caller must not be blocked.
        let may_block = !patience.is_zero() || matches!(self.patience, Patience::Try);
        let attempt = match self.engine.direct() {
            Some(store) if self.caller == Caller::Blocks && may_block => {
                store.attempt_blocking(request, patience)
            }
            _ => self.engine.store.attempt(request, patience),
        };
        let mut attempt = pin!(limited(until, attempt));
        if let Some(answer) = self.unless_given_up(reply, &mut attempt).await {
            return Some(answer);
        }
        let _backlog = self.engine.backlog_of(request);
        let id = match attempt.await {
            Ok(Attempt::GrantedAs(_, id)) => id,
            _ => self.request.id,
        };
        let request = Request { id, ..self.request.clone() };
        self.engine.withdraw(&request, self.terms).await;
        None
    }

    /// Waits until the lock is granted or another attempt is due. Returns `None` if the caller
    /// gives up meanwhile. In that case, first withdraws the request if the server may have queued
    /// it.
    #[expect(clippy::fn_params_excessive_bools, reason = "not a public function")]
    async fn wait(
        &self,
        reply: Reply,
        round: u32,
        held: Duration,
        queued: bool,
    ) -> Option<(Reply, Result<Wake, StoreError>)> {
        let news = self.engine.store.wait(&self.request, round, held);
        let news = self.unless_given_up(reply, news).await;
        if news.is_none() && queued {
            self.withdraw().await;
        }
        news
    }

    /// Pauses before the next attempt. Returns `None` if the caller has given up.
    async fn pause(&self, reply: Reply) -> Option<Reply> {
        let waited = self.unless_given_up(reply, sleep(self.terms.retry_after())).await;
        if waited.is_none() {
            self.withdraw().await;
        }
        waited.map(|(reply, ())| reply)
    }

    /// Withdraws the request before the next attempt. Returns `None` if the caller has given up.
    async fn undo(&self, reply: Reply) -> Option<Reply> {
        let mut withdrawn = pin!(self.withdraw());
        let undone = self.unless_given_up(reply, &mut withdrawn).await;
        if undone.is_none() {
            withdrawn.await;
        }
        undone.map(|(reply, ())| reply)
    }

    /// Returns the result of `work`. If the caller gives up first, this method replies that the
    /// lock was not granted, and returns `None`.
    ///
    /// The work also ends when the process begins to exit. In that case, waiting threads get no
    /// answer, because they are about to end too.
    async fn unless_given_up<T>(
        &self,
        mut reply: Reply,
        work: impl Future<Output = T>,
    ) -> Option<(Reply, T)> {
        tokio::select! {
            biased;
            done = work => return Some((reply, done)),
            () = self.given_up(&mut reply) => self.refuse(reply),
            () = self.process_ends() => mem::forget(reply),
        }
        None
    }

    async fn process_ends(&self) {
        match &self.unfinished {
            Some(unfinished) => unfinished.process_ends().await,
            None => pending().await,
        }
    }

    /// Resolves when the caller has gone or its deadline has passed.
    async fn given_up(&self, reply: &mut Reply) {
        let Patience::Until(deadline) = self.patience else { return reply.closed().await };
        let Some(instant) = deadline.instant() else { return reply.closed().await };
        tokio::select! {
            () = reply.closed() => {}
            () = sleep_until(instant.into()) => {}
        }
    }

    /// Sends a lease to the caller. The lease's time counts from `since`. `suspended` is the value
    /// that [`Engine::suspended`] returned before the instant `since`.
    fn grant(self, reply: Reply, fence: Fence, since: Instant, suspended: Duration) {
        telemetry::acquired(&*self.engine.store, &self.request, "granted", self.began);
        drop(self.backlog);
        let lease = Held::start(self.engine, self.request, self.terms, fence, since, suspended);
        let lease = RemoteLease::of(lease);
        // If the caller has gone, `send` returns the lease, and dropping the lease releases the
        // lock.
        drop(reply.send(Ok(Some(lease))));
    }

    fn refuse(&self, reply: Reply) {
        telemetry::acquired(&*self.engine.store, &self.request, "refused", self.began);
        drop(reply.send(Ok(None)));
    }

    #[expect(clippy::fn_params_excessive_bools, reason = "not a public function")]
    async fn fail(&self, reply: Reply, error: StoreError, queued: bool) {
        telemetry::acquired(&*self.engine.store, &self.request, "failed", self.began);
        // The request is undone even after a refusal: the server may have done part of the work
        // before it refused.
        let undo = queued || !(error.is_unreachable() || error.is_not_now());
        let error = error
            .explain(&*self.engine.store, "take the lock")
            .with_lock(self.request.display_names())
            .with_waited(now() - self.began);
        drop(reply.send(Err(error)));
        if undo {
            self.withdraw().await;
        }
    }

    async fn withdraw(&self) {
        self.engine.withdraw(&self.request, self.terms).await;
    }
}
