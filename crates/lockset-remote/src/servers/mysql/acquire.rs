//! Acquires, renews and releases locks. Each request has a session of its own.

use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::time::timeout;

use super::Mysql;
use super::connection::{Answer, Server};
use super::hold_back;
use super::session::{Session, Text, Token, first_number};
use super::sql::{self, Start, Take, Taken};
use super::wait::{End, PendingWait};
use crate::request::Request;
use crate::servers::net::{longest_silence, withdrawn};
use crate::servers::pool::{Need, Seat, unseated};
use crate::store::{Attempt, Renewed, StoreError, Withdrawn};

/// The longest wait in one statement. After that, the waiter goes to the end of the queue, so this
/// time should be long. But a waiter that has vanished may stay in the queue for this whole time.
const LONGEST_WAIT: Duration = Duration::from_secs(600);

/// The longest time that an attempt waits for its answer, if the request is allowed to join the
/// queue. If the answer arrives in this time, the caller need not call `wait`.
const AT_ONCE: Duration = Duration::from_millis(50);

pub(super) async fn attempt(
    store: &Mysql,
    request: &Request,
    time_left: Duration,
) -> Result<Attempt, StoreError> {
    store.server.start(request.ttl).await.map_err(StoreError::before_requests)?;
    let session = store.requests.get_or_insert(request);
    let mut session = session.lock().await;
    let attempt = session.attempt(store, request, time_left).await;
    if session.session.is_none() && session.pending.is_none() {
        session.seat = None;
    }
    // If the request has anything left on the server, its entry in `store.requests` must stay,
    // because the next attempt or the release needs the entry.
    if session.is_empty() {
        store.requests.remove(request.id);
    }
    attempt
}

pub(super) async fn renew(store: &Mysql, request: &Request) -> Result<Renewed, StoreError> {
    let session = store.requests.get_or_insert(request);
    let mut session = session.lock().await;
    session.renew(&store.server, request).await
}

pub(super) async fn resume(store: &Mysql, request: &Request) -> Result<Renewed, StoreError> {
    let mark = sql::mark_as_moved(store.server.tables(), request);
    store.server.ask(Need::Urgent, &mark, request.ttl).await?;
    renew(store, request).await
}

pub(super) async fn release(store: &Mysql, request: &Request) -> Result<Withdrawn, StoreError> {
    // The next waiter cannot take over this request's place in the server's queue, because the
    // waiting statement ends at this request's deadline.
    let is_in_line = store.lines.leave(request, |_| {});
    let lacks_seat = store.server.pool.leave(request.id);
    if (is_in_line || lacks_seat) && !store.requests.contains(request.id) {
        return Ok(Withdrawn::NotHeld);
    }
    let session = store.requests.get_or_insert(request);
    let mut session = session.lock().await;
    let withdrawn = session.release(store, request).await;
    if session.pending.is_none() {
        session.vacate();
    }
    if withdrawn.is_ok() {
        store.requests.remove(request.id);
    }
    withdrawn
}

/// The session of a request and its pending wait. The request's exchanges run one after another.
#[derive(Default)]
pub(super) struct RequestSession {
    /// The session is `None` during an exchange. Dropping a session closes it.
    pub(super) session: Option<Session>,
    pub(super) pending: Option<PendingWait>,
    /// A request has a session or a pending wait only while it has a seat.
    seat: Option<Seat>,
    /// When the request stops waiting.
    pub(super) until: Option<Instant>,
    /// The sessions that the request has abandoned. The server may not have noticed yet. Such a
    /// session may still have `GET_LOCK` or wait for it, and its statements may still arrive.
    lost: Vec<Token>,
    /// Whether an attempt whose answer was lost may have taken the row.
    pub(super) may_hold: bool,
}

impl RequestSession {
    async fn attempt(
        &mut self,
        store: &Mysql,
        request: &Request,
        mut time_left: Duration,
    ) -> Result<Attempt, StoreError> {
        let server = &store.server;
        let is_try = time_left.is_zero();
        self.until = Instant::now().checked_add(time_left);
        // A pending wait means that the previous attempt was given up before its answer.
        self.abandon_wait().await;
        let mut tries = 0;
        let taken = loop {
            tries += 1;
            // If a repeated try fails, the outcome is unknown: an earlier try may have succeeded.
            let is_first = tries == 1 && self.lost.is_empty();
            let in_doubt = |error| if is_first { error } else { StoreError::interrupted(error) };
            self.end_lost(server, request).await.map_err(in_doubt)?;
            if self.seat.is_none() {
                let seat = store.lines.admit(&server.pool, request, time_left).await;
                self.seat = seat.map_err(in_doubt)?;
            }
            if self.seat.is_none() {
                return Ok(unseated(request, time_left));
            }
            // A late refusal looks like a place in the queue. So after a refusal, the request only
            // tries the lock, until the server has accepted a try.
            if store.lines.failure(request).is_some_and(|error| error.is_not_now()) {
                time_left = Duration::ZERO;
            }
            let pending = self.send(server, request, time_left, Start::AtOnce);
            let answer = if time_left.is_zero() {
                match timeout(longest_silence(request.ttl), pending.answer()).await {
                    Ok(answer) => answer,
                    Err(silence) if tries == 1 && pending.session().is_some() => {
                        pending.cancel().await;
                        Err(StoreError::interrupted(silence))
                    }
                    Err(_) => pending.answer().await,
                }
            } else {
                loop {
                    match timeout(AT_ONCE.min(request.ttl / 8), pending.answer()).await {
                        Ok(answer) => break answer,
                        // The session is not open yet, so the request is in no queue.
                        Err(_) if pending.session().is_none() => {}
                        Err(_) => return Ok(Attempt::Queued { held: request.ttl }),
                    }
                }
            };
            match self.finish(answer) {
                // An idle session may have broken unnoticed, so try again on a new session.
                Err(error) if error.may_have_acted() && tries == 1 => server.doubt(),
                answer => break answer.map_err(in_doubt)?,
            }
        };
        store.lines.hold_back(request, taken.held_back.map(hold_back::error));
        // If the row is ours but the turn is not, an earlier session of this request took the lease.
        // Renewing shows whether the lease still lasts.
        if taken.ours && (taken.turn || self.renew(server, request).await? == Renewed::Yes) {
            return Ok(Attempt::Granted(taken.fence));
        }
        if taken.turn && !time_left.is_zero() {
            return Ok(Attempt::Queued { held: taken.left });
        }
        // A renewal has shortened the session's idle time, so that session is not kept.
        if let Some(session) = self.session.take().filter(|_| !taken.ours) {
            server.pool.keep(session);
        }
        match taken.held_back {
            Some(time) if is_try => Err(hold_back::error(time)),
            held_back => Ok(Attempt::Busy { held: held_back.unwrap_or(taken.left) }),
        }
    }

    /// Whether the request has nothing left on the server.
    pub(super) fn is_empty(&self) -> bool {
        self.seat.is_none() && self.lost.is_empty() && !self.may_hold
    }

    /// Closes the request's session, and frees its seat.
    pub(super) fn vacate(&mut self) {
        self.session = None;
        self.seat = None;
    }

    async fn renew(
        &mut self,
        server: &Arc<Server>,
        request: &Request,
    ) -> Result<Renewed, StoreError> {
        // A lease from a ticket has no seat yet, and can do without one.
        self.seat = self.seat.take().or_else(|| server.pool.free_seat());
        let text = sql::renew(server.tables(), request, self.seat.is_some());
        // The caller (this crate's engine) allows a quarter of the TTL for a renewal.
        let answer = self.exchange(server, &text, request.ttl / 4).await?;
        match self.seat {
            Some(_) => self.session = Some(answer.session),
            None => server.pool.keep(answer.session),
        }
        Ok(if first_number(&answer.rows, 0) == Some(1) { Renewed::Yes } else { Renewed::Gone })
    }

    async fn release(&mut self, store: &Mysql, request: &Request) -> Result<Withdrawn, StoreError> {
        let server = &store.server;
        let end = self.end_pending(server, request).await?;
        if self.may_hold {
            // A late attempt must not take the row after the release.
            self.end_lost(server, request).await?;
        }
        let text = Text {
            chores: store.sweeps.due(server.tables()),
            ..sql::release(server.tables(), request)
        };
        let Answer { session, rows, repeated } = self.exchange(server, &text, request.ttl).await?;
        match end {
            End::Natural => server.pool.keep(session),
            // A late `KILL QUERY` could end the session's next statement.
            End::Forced => drop(session),
        }
        // A lost session may still have `GET_LOCK`. If it cannot be ended, it ends within a TTL.
        drop(self.end_lost(server, request).await);
        withdrawn(first_number(&rows, 0) > Some(0), repeated)
    }

    /// Runs `text`, in the request's session if possible. That session counts as lost unless it
    /// gives the answer.
    async fn exchange(
        &mut self,
        server: &Arc<Server>,
        text: &Text,
        time_limit: Duration,
    ) -> Result<Answer, StoreError> {
        let own = self.session.take();
        self.lost.extend(own.as_ref().map(|session| session.token));
        let answer = server.exchange(own, Need::Urgent, text, time_limit).await?;
        self.lost.pop_if(|token| *token == answer.session.token);
        Ok(answer)
    }

    async fn end_lost(
        &mut self,
        server: &Arc<Server>,
        request: &Request,
    ) -> Result<(), StoreError> {
        while let Some(token) = self.lost.last() {
            server.end(*token, request.ttl).await?;
            self.lost.pop();
        }
        Ok(())
    }

    /// Starts the exchange that waits for the lock, at most for `time_left`.
    pub(super) fn send(
        &mut self,
        server: &Arc<Server>,
        request: &Request,
        time_left: Duration,
        start: Start,
    ) -> &mut PendingWait {
        let take = Take { request: request.clone(), time_left: time_left.min(LONGEST_WAIT), start };
        self.pending.insert(PendingWait::start(server, self.session.take(), take))
    }

    /// Handles the end of an exchange: keeps the exchange's session, or notes that the session
    /// broke.
    pub(super) fn finish(
        &mut self,
        answer: Result<Answer, StoreError>,
    ) -> Result<Taken, StoreError> {
        if answer.as_ref().is_err_and(StoreError::may_have_acted) {
            self.lose_pending();
        }
        self.pending = None;
        let answer = answer?;
        self.session = Some(answer.session);
        self.may_hold = false;
        Ok(Taken::of(&answer.rows))
    }

    /// Stops a wait in progress, if there is one, and closes its connection.
    pub(super) async fn abandon_wait(&mut self) {
        if let Some(pending) = &mut self.pending {
            pending.cancel().await;
        }
        self.lose_pending();
    }

    fn lose_pending(&mut self) {
        if let Some(token) = self.pending.take().and_then(|pending| pending.session()) {
            self.lost.push(token);
            self.may_hold = true;
        }
    }
}
