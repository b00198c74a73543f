//! Connects a caller with the [`Contender`] that acquires its lease. If the acquisition fails or
//! the caller gives up, undoes whatever the request has done on the server.

use core::fmt;
use core::future::pending;
use core::pin::{Pin, pin};
use core::task::{Context, Poll, ready};
use std::sync::Arc;
use std::time::{Duration, Instant};

use lockset_api::{End, Error, Loss};
use tokio::sync::oneshot;
use tokio::time::{sleep, sleep_until};

use super::backlog::{Backlog, Route, Unanswered};
use super::contender::{Contender, Progress, Won};
use super::driver::{Caller, Outcome, Work, answer};
use super::handoff::ReservedFences;
use super::local_queue::Seat;
use super::renewal::{Held, LeaseConfig};
use super::wait_mode::WaitMode;
use super::{Engine, gate, telemetry};
use crate::clock::now;
use crate::lease::RemoteLease;
use crate::process::Unfinished;
use crate::store::StoreError;
use crate::{Request, RequestId};

/// How a wait ends: with a lease, without one, or with an error.
type Acquired = Result<Option<RemoteLease>, Error>;

/// A wait for a lease, as a future. It resolves to `Ok(None)` if the lock was not granted in time.
///
/// The wait starts at once, not at the first poll, and any executor can poll the future.
/// Cancel-safe: dropping the future ends the wait. If the lock has been granted by then, or is
/// granted later, it is released.
///
/// The lease is renewed from the moment when the future returns it. If the future is not polled for
/// half a TTL after the grant, its next poll first renews the lease. If the lease has expired by
/// then, that poll requests the lock again.
#[must_use = "dropping the future gives up the wait"]
pub struct Acquire {
    state: State,
    wait_mode: WaitMode,
    /// Dropped after `state`, whose end tells the driver that the caller has gone.
    unanswered: Unanswered,
}

impl Acquire {
    /// Starts an acquisition.
    pub(crate) fn new(
        engine: &Engine,
        request: Result<Request, Error>,
        config: LeaseConfig,
        wait_mode: WaitMode,
        caller: Caller,
    ) -> Self {
        let mut unanswered = Unanswered::default();
        let started = request.and_then(|request| {
            let engine = engine.for_this_process()?;
            unanswered = Unanswered::new(&engine);
            let (reply, answer) = answer();
            let waiter = Waiter {
                span: telemetry::Wait::begin(&*engine.store, &request),
                began: engine.driver.clock()(),
                engine: engine.clone(),
                request,
                config,
                wait_mode,
                reply,
            };
            let work = match engine.enter(waiter) {
                None => Work::DONE,
                Some((waiter, seat)) => waiter.start(caller, seat)?,
            };
            Ok(Outcome::of(work, answer))
        });
        let state = started.map_or_else(|error| State::Failed(Some(error)), State::Waiting);
        Self { state, wait_mode, unanswered }
    }

    /// Requests the lock again, because the previous lease ended before the caller received it.
    fn again(lost: &Held, wait_mode: WaitMode) -> Self {
        let request = RequestId::random().map(|id| Request { id, ..lost.request.clone() });
        Self::new(&lost.engine, request, lost.config, wait_mode, Caller::GoesOn)
    }
}

impl Future for Acquire {
    type Output = Acquired;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Acquired> {
        loop {
            let answer = match &mut self.state {
                State::Waiting(outcome) | State::Renewing(outcome) => {
                    ready!(Pin::new(outcome).poll(context)).flatten()
                }
                State::Failed(error) => {
                    Err(error.take().expect("`Acquire` was polled again after its error"))
                }
            };
            self.unanswered.answered();
            let Ok(Some(lease)) = answer else { return Poll::Ready(answer) };
            if matches!(self.state, State::Waiting(_)) && lease.held().is_stale() {
                self.state = State::Renewing(renew(lease)?);
                continue;
            }
            match lease.received() {
                Ok(lease) => return Poll::Ready(Ok(Some(lease))),
                Err(lost) => *self = Self::again(&lost, self.wait_mode),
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
    Waiting(Outcome<Acquired>),
    /// The caller came late for its lease.
    Renewing(Outcome<Acquired>),
    /// The wait could not be started.
    Failed(Option<Error>),
}

/// Renews a lease that the caller has not received yet. If that fails, the lease counts as lost.
fn renew(lease: RemoteLease) -> Result<Outcome<Acquired>, Error> {
    let (reply, answer) = answer();
    let engine = lease.held().engine.clone();
    let work = Box::pin(async move {
        if lease.held().renew().await.is_err() {
            lease.held().term.end(End::Lost(Loss::Expired));
        }
        drop(reply.send(Ok(Some(lease))));
    });
    Ok(Outcome::of(engine.start(work, Route::BACKGROUND)?, answer))
}

/// An acquisition that has sent nothing yet.
pub(super) struct Waiter {
    engine: Engine,
    pub(super) request: Request,
    config: LeaseConfig,
    pub(super) wait_mode: WaitMode,
    pub(super) began: Instant,
    reply: oneshot::Sender<Acquired>,
    span: telemetry::Wait,
}

impl Waiter {
    /// Returns whether the caller has given up.
    pub(super) fn is_gone(&self) -> bool {
        self.reply.is_closed()
    }

    /// Requests the lock from the server.
    pub(super) fn start(self, caller: Caller, seat: Option<Seat>) -> Result<Work, Error> {
        let Self { engine, request, config, wait_mode, began, reply, span } = self;
        let (route, backlog) = engine.route(caller, &request, || engine.backlog_of(&request));
        let deadline = wait_mode.deadline();
        let client =
            Client { reply, deadline, began, engine: engine.clone(), request: request.clone() };
        let contender = Contender::new(engine.clone(), request, config, wait_mode, route.caller());
        let task = Task { contender, seat, backlog, unfinished: engine.driver.unfinished() };
        engine.start(Box::pin(span.around(task.run(client))), route)
    }

    /// Answers with a lease that the server keeps under the id of an earlier holder.
    pub(super) fn inherit(self, id: RequestId, won: &Won, fences: ReservedFences) {
        let Self { engine, request, config, began, reply, span, .. } = self;
        span.end_with(|| telemetry::acquired(&*engine.store, &request, "granted", began));
        let request = Request { id, ..request };
        let held = Held::start(engine, request, config, won.fence, won.since, won.suspended);
        held.carry(fences);
        // If the caller has gone, the lease is dropped, which passes it on or releases it.
        drop(reply.send(Ok(Some(RemoteLease::of(held)))));
    }
}

/// One acquisition, as the driver or the caller runs it.
struct Task {
    contender: Contender,
    seat: Option<Seat>,
    /// Dropped before the last answer is sent, so that the caller's next call finds no backlog.
    backlog: Option<Backlog>,
    /// Delays the exit of the process until the request is answered or undone.
    unfinished: Option<Unfinished>,
}

/// How long a waiter pauses once its process has begun to exit. Normally the process is gone by
/// then. If not, an exit handler may be waiting for the waiter's thread.
const EXIT_PAUSE: Duration = Duration::from_secs(1);

impl Task {
    async fn run(mut self, mut client: Client) {
        // A driver that is behind catches up only if it skips the callers that have gone.
        if client.reply.is_closed() {
            return client.refuse(None);
        }
        // Boxed, because it is rare and would enlarge the future of every acquisition.
        if client.engine.gate.is_closed() && !Box::pin(client.passes_gate()).await {
            let error = (!client.reply.is_closed()).then(gate::refusal);
            return client.refuse(error);
        }
        loop {
            match self.contend(client).await {
                Ending::Won(client, won) => return self.grant(client, &won),
                Ending::Answered => return self.contender.undo().await,
                Ending::Exiting(unanswered) => client = unanswered,
            }
            // Boxed, because it is rare and would enlarge the future of every acquisition.
            tokio::select! {
                biased;
                () = Box::pin(self.pause_for_exit()) => {}
                () = client.gives_up() => {
                    client.refuse(None);
                    return self.contender.undo().await;
                }
            }
            if let Err(error) = self.contender.change_id() {
                return client.refuse(Some(error));
            }
        }
    }

    /// Runs the contender until it has a result, the caller gives up, or the process begins to exit.
    async fn contend(&mut self, mut client: Client) -> Ending {
        let progress = Progress::new(self.contender.request.id);
        let mut pursuit = pin!(self.contender.pursue(&progress));
        let _abandoned;
        let ending = tokio::select! {
            biased;
            result = &mut pursuit => {
                let error = match result {
                    Ok(Some(won)) => return Ending::Won(client, won),
                    Ok(None) => {
                        self.backlog = None;
                        None
                    }
                    Err(error) => Some(error),
                };
                client.refuse(error);
                return Ending::Answered;
            }
            () = client.gives_up() => {
                // The driver takes over from a caller that has made the exchanges itself.
                self.backlog.get_or_insert_with(|| client.engine.backlog_of(&client.request));
                _abandoned = client.engine.gate.abandon();
                let error = progress.take_failure().or_else(|| client.obstacle(&progress));
                client.refuse(error);
                Ending::Answered
            }
            () = process_ends(self.unfinished.as_ref()) => Ending::Exiting(client),
        };
        progress.stop();
        drop(pursuit.await);
        ending
    }

    /// Undoes the request, lets the process exit, and returns if the process still runs later.
    async fn pause_for_exit(&mut self) {
        self.contender.undo().await;
        self.unfinished = None;
        sleep(EXIT_PAUSE).await;
    }

    fn grant(self, client: Client, won: &Won) {
        drop(self.backlog);
        let Contender { engine, request, config, .. } = self.contender;
        let held = Held::start(engine, request, config, won.fence, won.since, won.suspended);
        if let Some(seat) = self.seat {
            held.carry(ReservedFences::new(seat, won));
        }
        // If the caller has gone, the lease is dropped, which releases the lock.
        client.answer("granted", Ok(Some(RemoteLease::of(held))));
    }
}

enum Ending {
    Won(Client, Won),
    /// The caller has been told that it gets no lease.
    Answered,
    /// The process has begun to exit. The caller has no answer yet.
    Exiting(Client),
}

async fn process_ends(unfinished: Option<&Unfinished>) {
    match unfinished {
        Some(unfinished) => unfinished.process_ends().await,
        None => pending().await,
    }
}

/// The caller of an acquisition, as its task sees it.
struct Client {
    reply: oneshot::Sender<Acquired>,
    deadline: Option<Instant>,
    began: Instant,
    engine: Engine,
    request: Request,
}

impl Client {
    /// Resolves when the caller has gone or its deadline has passed.
    async fn gives_up(&mut self) {
        let Some(deadline) = self.deadline else { return self.reply.closed().await };
        tokio::select! {
            biased;
            () = self.reply.closed() => {}
            () = sleep_until(deadline.into()) => {}
        }
    }

    /// Waits at the [gate]. Returns `false` if the caller gives up first.
    async fn passes_gate(&mut self) -> bool {
        let gate = Arc::clone(&self.engine.gate);
        tokio::select! {
            biased;
            () = self.gives_up() => false,
            () = gate.wait() => true,
        }
    }

    /// Asks the store what has kept the request from the lock, unless the caller has gone.
    fn obstacle(&self, progress: &Progress) -> Option<StoreError> {
        if self.reply.is_closed() {
            return None;
        }
        let id = *progress.id.lock();
        self.engine.store.obstacle(&Request { id, ..self.request.clone() })
    }

    /// Answers that there is no lease, because of `error` or because the lock is taken.
    fn refuse(self, error: Option<StoreError>) {
        let Some(error) = error else { return self.answer("refused", Ok(None)) };
        let error = error
            .explain(&*self.engine.store, "take the lock")
            .with_lock(self.request.display_names())
            .with_waited(now() - self.began);
        self.answer("failed", Err(error));
    }

    fn answer(self, outcome: &str, answer: Acquired) {
        telemetry::acquired(&*self.engine.store, &self.request, outcome, self.began);
        // The caller may drop the store as soon as it has the answer.
        drop(self.engine);
        drop(self.reply.send(answer));
    }
}
