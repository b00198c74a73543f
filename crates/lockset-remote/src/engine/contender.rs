//! The exchanges of one request with its server, from the first attempt to the grant.
//!
//! A *round* is one attempt, and the wait that follows if the lock is taken. The contender makes
//! rounds until it has a grant, until an error ends the wait, or until it is told to stop.

use std::time::{Duration, Instant};

use lockset_api::Fence;
use tokio::time::{sleep, sleep_until};

use super::Engine;
use super::driver::Caller;
use super::multi_name_backoff::MultiNameBackoff;
use super::renewal::LeaseConfig;
use super::wait_mode::{Failures, Verdict, WaitMode};
use crate::clock::{limited, now};
use crate::mutex::Mutex;
use crate::store::{Attempt, Grant, Passed, Renewed, StoreError, Wake};
use crate::{Request, RequestId};

/// A request that competes for its lock.
pub(super) struct Contender {
    pub(super) engine: Engine,
    pub(super) request: Request,
    pub(super) config: LeaseConfig,
    wait_mode: WaitMode,
    caller: Caller,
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
    pub(super) id: Mutex<RequestId>,
}

impl Contender {
    pub(super) fn new(
        engine: Engine,
        request: Request,
        config: LeaseConfig,
        wait_mode: WaitMode,
        caller: Caller,
    ) -> Self {
        let failures = Failures::new(wait_mode, config);
        let on_server = ServerState::None;
        Self {
            engine,
            request,
            config,
            wait_mode,
            caller,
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

    /// Releases whatever the request may have on the server.
    pub(super) async fn undo(&self) {
        if self.on_server != ServerState::None {
            self.engine.withdraw(&self.request, self.config).await;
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
            let until = now() + self.config.time_limit();
            limited(until, self.engine.store.release(&self.request)).await?;
            self.change_id()?;
            *progress.id.lock() = self.request.id;
            return Ok(Round::Again);
        }
        if self.on_server == ServerState::None {
            self.engine.schedule.admit()?;
        }
        let suspended = self.engine.suspended();
        let asked = now();
        let attempt = self.attempt(asked).await?;
        if matches!(attempt, Attempt::Queued { .. }) {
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
            Attempt::Busy { held: retry_after } | Attempt::Queued { held: retry_after } => {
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

    async fn attempt(&self, asked: Instant) -> Result<Attempt, StoreError> {
        // A grant is useless if it arrives after its lease has expired, so stop waiting by then.
        let until = self.config.deadline(asked).min(asked + self.config.time_limit());
        let time_left = self.wait_mode.time_left();
        // With no time left, the store takes the attempt for a try, which may block the caller. But
        // a caller that has reached its deadline must not be blocked.
        let may_block = !time_left.is_zero() || self.wait_mode.is_try();
        let attempt = match self.engine.direct() {
            Some(store) if self.caller == Caller::Blocks && may_block => {
                store.attempt_blocking(&self.request, time_left)
            }
            _ => self.engine.store.attempt(&self.request, time_left),
        };
        limited(until, attempt).await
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
        match self.failures.judge(&error) {
            Verdict::Retry => {}
            Verdict::StartOver => self.on_server = ServerState::UnwantedGrant,
            Verdict::GiveUp => return Err(error),
        }
        *progress.failure.lock() = Some(error);
        progress.unless_stopped(sleep(self.config.backoff())).await;
        Ok(())
    }
}

impl Progress {
    pub(super) const fn new(id: RequestId) -> Self {
        Self {
            stop: tokio::sync::Semaphore::const_new(0),
            failure: Mutex::new(None),
            id: Mutex::new(id),
        }
    }

    pub(super) fn stop(&self) {
        self.stop.close();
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
