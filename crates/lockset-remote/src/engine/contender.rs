//! The exchanges of one request with its server, from the first attempt to the grant.
//!
//! A *round* is one attempt, and the wait that follows if the lock is taken. The contender makes
//! rounds until it has a grant, until an error ends the wait, or until it is told to stop.

use core::mem;
use std::time::{Duration, Instant};

use lockset_api::Fence;
use tokio::time::{sleep, sleep_until};

use super::Engine;
use super::admission::{Kind, Permit};
use super::driver::Runner;
use super::multi_name_backoff::MultiNameBackoff;
use super::order::{Earlier, Turn};
use super::renewal::LeaseConfig;
use super::wait_mode::{Failures, GRACE_PAUSE, Verdict, WaitMode};
use crate::clock::{limited, now};
use crate::mutex::Mutex;
use crate::request::{Request, RequestId};
use crate::store::{Attempt, Grant, HoldBack, HoldBackCause, Passed, Renewed, StoreError, Wake};

/// A try waits for a new server to settle, but not for one that is emptied again and again. The
/// servers of a quorum may settle one after the other.
const MOST_TRY_ROUNDS: u32 = 5;

/// A request that competes for its lock.
pub(super) struct Contender {
    pub(super) engine: Engine,
    pub(super) request: Request,
    pub(super) config: LeaseConfig,
    wait_mode: WaitMode,
    runner: Runner,
    /// Empty after the first attempt.
    turn: Turn,
    rounds: u32,
    on_server: ServerState,
    failures: Failures,
    /// `None` until a request for several names waits for the first time.
    backoff: Option<MultiNameBackoff>,
}

/// A grant that is about to become a lease.
pub(super) struct Won {
    pub(super) fence: Fence,
    /// The lease counts from this instant.
    pub(super) since: Instant,
    /// The value of [`Engine::suspended`], read before `since`.
    pub(super) suspended: Duration,
}

/// What a running contender shares with the code that watches its caller.
pub(super) struct Progress {
    /// Has no permits, and is closed to stop the contender.
    stop: tokio::sync::Semaphore,
    /// The error of the latest attempt, if it failed.
    failure: Mutex<Option<StoreError>>,
    /// The id under which the store knows the request.
    id: Mutex<RequestId>,
    stage: Mutex<Stage>,
    /// Until when the server holds the lock back, if the latest attempt has said so.
    held_back: Mutex<Option<(Instant, HoldBackCause)>>,
}

impl Contender {
    pub(super) fn new(
        engine: Engine,
        request: Request,
        config: LeaseConfig,
        wait_mode: WaitMode,
        runner: Runner,
        turn: Turn,
    ) -> Self {
        let failures = Failures::new(wait_mode, config);
        let on_server = ServerState::None;
        Self {
            engine,
            request,
            config,
            wait_mode,
            runner,
            turn,
            rounds: 0,
            on_server,
            failures,
            backoff: None,
        }
    }

    /// Returns the grant, or `None` if the caller only tries a lock that is taken.
    ///
    /// After [`Progress::stop`], the contender completes the exchange that is in progress, and
    /// returns. The future must not be dropped instead, because the exchange could then reach the
    /// server after [`undo`](Self::undo).
    pub(super) async fn pursue(&mut self, progress: &Progress) -> Result<Option<Won>, StoreError> {
        while !progress.is_stopped() {
            match self.round(progress).await {
                Ok(Round::Won(won)) => return Ok(Some(won)),
                Ok(Round::Taken) => break,
                Ok(Round::Again) => {}
                Err(error) => self.recover(error, progress).await?,
            }
        }
        Ok(None)
    }

    pub(super) fn needs_undo(&self) -> bool {
        self.on_server != ServerState::None
    }

    /// Releases whatever the request may have on the server. `entry` is for [`Engine::withdraw`].
    pub(super) async fn undo(&self, entry: impl Send) {
        if self.needs_undo() {
            // Boxed, so that it does not enlarge the future of every acquisition.
            Box::pin(self.engine.withdraw(&self.request, self.config, entry)).await;
        }
    }

    /// Gives the request a new id. A store may refuse an id that was released, so no attempt uses
    /// such an id.
    pub(super) fn change_id(&mut self) -> Result<(), StoreError> {
        self.request.id = RequestId::random().map_err(StoreError::refused)?;
        self.on_server = ServerState::None;
        Ok(())
    }

    async fn round(&mut self, progress: &Progress) -> Result<Round, StoreError> {
        self.rounds = self.rounds.saturating_add(1);
        if self.on_server == ServerState::UnwantedGrant {
            self.engine.withdraw_once(&self.request, self.config).await?;
            self.change_id()?;
            *progress.id.lock() = self.request.id;
            return Ok(Round::Again);
        }
        let began = now();
        let Turn { earlier, entry } = mem::take(&mut self.turn);
        let admitted = progress.unless_stopped(self.admit(earlier, began, progress)).await;
        let Some(permit) = admitted.transpose()? else { return Ok(Round::Again) };
        let suspended = self.engine.suspended();
        let asked = now();
        let attempt = self.attempt(permit, began, asked).await?;
        drop(entry);
        let held_back = match attempt {
            Attempt::HeldBack(HoldBack { left, cause }) if !self.wait_mode.is_try() => {
                Some((now() + left, cause))
            }
            _ => None,
        };
        *progress.held_back.lock() = held_back;
        if held_back.is_some() || matches!(attempt, Attempt::Queued { .. }) {
            self.on_server = ServerState::Possible;
        }
        let grant = match attempt {
            Attempt::Granted(fence) => Grant::new(fence, asked),
            Attempt::GrantedAs(fence, id) => Grant::new(fence, asked).held_as(id),
            Attempt::Stranger | Attempt::VotedFor { .. } => {
                return Err(StoreError::refused("it does not know that it is in a quorum"));
            }
            Attempt::Busy { .. } | Attempt::Queued { .. } if self.wait_mode.is_try() => {
                return Ok(Round::Taken);
            }
            Attempt::HeldBack(hold_back) if self.wait_mode.is_try() => {
                if hold_back.cause != HoldBackCause::Unsettled || self.rounds >= MOST_TRY_ROUNDS {
                    return Err(hold_back.error());
                }
                progress.unless_stopped(sleep(hold_back.left)).await;
                return Ok(Round::Again);
            }
            Attempt::Busy { held: retry_after }
            | Attempt::Queued { held: retry_after }
            | Attempt::HeldBack(HoldBack { left: retry_after, .. }) => {
                self.failures.accepted();
                progress.take_failure();
                match progress.unless_stopped(self.wait(retry_after)).await.transpose()? {
                    Some(Wake::Granted(grant)) => grant,
                    Some(Wake::Retry) | None => return Ok(Round::Again),
                }
            }
        };
        self.request.id = grant.held_as.unwrap_or(self.request.id);
        // If no lease comes of this grant, it has to be released.
        self.on_server = ServerState::UnwantedGrant;
        self.freshen(Won { fence: grant.fence, since: grant.since, suspended }).await
    }

    /// Waits for the `earlier` calls about the lock, and then for a permit to attempt.
    async fn admit(
        &self,
        earlier: Earlier,
        began: Instant,
        progress: &Progress,
    ) -> Result<Permit, StoreError> {
        let Self { engine, request, .. } = self;
        let limit = self.config.time_limit();
        if !earlier.is_empty() {
            let server = engine.server_of(request);
            let waited = Box::pin(server.unless_silent(began, limit, earlier.answered())).await;
            // Out of order, a waiter risks only its place. A try could find its own lease in the way.
            if self.wait_mode.is_try() {
                waited?;
            }
        }
        let mut kind = Kind::LaterAttempt;
        if !self.failures.was_accepted() {
            kind = Kind::FirstAttempt;
            *progress.stage.lock() = Stage::Admission;
        }
        let permit = engine.admit(kind, request, began, limit).await?;
        *progress.stage.lock() = Stage::Store;
        if self.on_server == ServerState::None {
            engine.schedule.admit()?;
        }
        Ok(permit)
    }

    async fn attempt(
        &self,
        permit: Permit,
        began: Instant,
        asked: Instant,
    ) -> Result<Attempt, StoreError> {
        // A try waits for a silent server only once, even if it was held back first.
        let since = if self.wait_mode.is_try() { permit.silent_since(began) } else { asked };
        // A grant is useless if it arrives after its lease has expired, so stop waiting by then.
        let until = self.config.deadline(asked).min(since + self.config.time_limit());
        let until = self.failures.end_of_grace().map_or(until, |end| until.min(end));
        let time_left = self.wait_mode.time_left();
        // A caller that has reached its deadline must not be blocked.
        let may_block = !time_left.is_zero() || self.wait_mode.is_try();
        // With no time left, the store would take the attempt for a try. A try may wait long for a
        // clear answer, and the caller's next request would wait behind it.
        let time_left = if may_block { time_left } else { Duration::from_millis(1) };
        let attempt = match self.engine.direct(self.runner) {
            Some(store) if may_block => store.attempt_blocking(&self.request, time_left),
            _ => self.engine.store.attempt(&self.request, time_left),
        };
        let answer = limited(until, attempt).await;
        permit.finish(&answer);
        answer
    }

    /// Waits until the lock is granted or another attempt is due.
    async fn wait(&mut self, retry_after: Duration) -> Result<Wake, StoreError> {
        let mut news = self.engine.store.wait(&self.request, self.rounds, retry_after);
        if self.request.names.len() == 1 || self.on_server == ServerState::None {
            return news.await;
        }
        let backoff =
            self.backoff.get_or_insert_with(|| MultiNameBackoff::new(&self.request, now()));
        loop {
            let let_pass = async {
                sleep_until(backoff.due.into()).await;
                let until = now() + self.config.time_limit();
                limited(until, self.engine.store.let_pass(&self.request)).await
            };
            tokio::select! {
                biased;
                news = &mut news => return news,
                // If the server has failed, the wait reports that.
                passed = let_pass => backoff.plan_next(passed.unwrap_or(Passed::None), now()),
            }
        }
    }

    /// Renews a grant that is no longer fresh, so that no lease arrives almost expired.
    async fn freshen(&self, won: Won) -> Result<Round, StoreError> {
        let suspended = self.engine.suspended();
        let asked = now();
        let age = (asked + suspended).saturating_duration_since(won.since + won.suspended);
        if age <= self.config.fresh_for() {
            return Ok(Round::Won(won));
        }
        let until = asked + self.config.stale_after().min(self.config.time_limit());
        match limited(until, self.engine.store.renew(&self.request)).await? {
            Renewed::Yes => Ok(Round::Won(Won { since: asked, suspended, ..won })),
            Renewed::Gone if self.wait_mode.is_try() => {
                Err(StoreError::interrupted("the lease had ended when its grant arrived"))
            }
            Renewed::Gone => Ok(Round::Again),
        }
    }

    /// Pauses after a failed round, or returns the error if it ends the wait.
    async fn recover(&mut self, error: StoreError, progress: &Progress) -> Result<(), StoreError> {
        if self.on_server == ServerState::None && error.may_leave_trace() {
            self.on_server = ServerState::Possible;
        }
        if self.engine.store.may_fail_over() {
            self.failures.put_off();
        }
        let was_cut_short = self.failures.end_of_grace().is_some_and(|end| end <= now());
        let mut pause = self.config.backoff();
        match self.failures.judge(&error) {
            Verdict::Retry => {}
            Verdict::UseRestOfTime => pause = GRACE_PAUSE,
            Verdict::StartOver => self.on_server = ServerState::UnwantedGrant,
            // Only the store's own error says what was silent.
            Verdict::GiveUp if was_cut_short => {
                return Err(progress.take_failure().unwrap_or(error));
            }
            Verdict::GiveUp => return Err(error),
        }
        *progress.failure.lock() = Some(error);
        progress.unless_stopped(sleep(pause)).await;
        Ok(())
    }
}

impl Progress {
    pub(super) const fn new(id: RequestId) -> Self {
        Self {
            stop: tokio::sync::Semaphore::const_new(0),
            failure: Mutex::new(None),
            id: Mutex::new(id),
            stage: Mutex::new(Stage::Order),
            held_back: Mutex::new(None),
        }
    }

    pub(super) fn stop(&self) {
        self.stop.close();
    }

    /// Returns what has kept the request from a lock that may be free.
    pub(super) fn obstacle(&self, engine: &Engine, request: &Request) -> Option<StoreError> {
        if let Some((until, cause)) = *self.held_back.lock()
            && until > now()
        {
            return Some(HoldBack::new(until - now(), cause).error());
        }
        let request = Request { id: *self.id.lock(), ..request.clone() };
        let stage = *self.stage.lock();
        let is_held_back = match stage {
            // The earlier request for the lock may be the one that waits for a permit.
            Stage::Order => engine.server_of(&request).is_full(Kind::FirstAttempt),
            Stage::Admission => true,
            Stage::Store => false,
        };
        if is_held_back {
            return engine.limits().overload(&request);
        }
        engine.store.obstacle(&request)
    }

    pub(super) fn take_failure(&self) -> Option<StoreError> {
        self.failure.lock().take()
    }

    fn is_stopped(&self) -> bool {
        self.stop.is_closed()
    }

    /// Returns the result of `work`, or drops it when the contender is stopped.
    async fn unless_stopped<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            _ = self.stop.acquire() => None,
            done = work => Some(done),
        }
    }
}

/// What a request waits for, until the server has answered it.
#[derive(Clone, Copy)]
enum Stage {
    Order,
    Admission,
    Store,
}

enum Round {
    Won(Won),
    /// The lock is taken, and the caller does not wait.
    Taken,
    Again,
}

/// What the server has under the request's id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ServerState {
    None,
    /// Perhaps a place in the queue, or a grant. The next attempt finds it.
    Possible,
    /// Perhaps a grant that the caller will not get. It is released before the next attempt.
    UnwantedGrant,
}
