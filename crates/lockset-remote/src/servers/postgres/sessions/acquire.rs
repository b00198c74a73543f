//! Acquires, renews and releases locks. Each request has a session of its own.

use std::sync::Arc;
use std::time::Duration;

use lockset_api::Fence;
use tokio::time::timeout;
use tokio_postgres::types::{ToSql, Type};

use super::connection::{SIDE_TIMEOUT, Session};
use super::count::{Count, Counted};
use super::requests::State;
use super::statements::{self, FORGET_TTL};
use super::wait::Place;
use super::{SessionLeases, closed, pipeline, reserved, status, sweep};
use crate::clock::now;
use crate::process::spawn_unfinished;
use crate::request::{Mode, Request};
use crate::servers::pool::{Need, Pooled, unseated};
use crate::servers::postgres::error::{ReadOnly, failed};
use crate::servers::postgres::transport::{one, send};
use crate::store::{Attempt, Renewed, StoreError, Withdrawn};
use crate::transaction::Strength;

/// The release of an exclusive lease with a longer TTL removes that TTL from the lock's row, so that
/// a later failover or crash does not delay the free lock. For shorter TTLs that is not worth its
/// cost: the next grant has to wait for the disk.
const LONG_TTL: Duration = Duration::from_secs(60);

pub(super) async fn attempt(
    store: &SessionLeases,
    request: &Request,
    time_left: Duration,
) -> Result<Attempt, StoreError> {
    let held = request.ttl;
    if store.requests.place(request.id).is_some() {
        // An earlier waiter has given up, and has left its place in the server's queue to this
        // request.
        return Ok(Attempt::Queued { held });
    }
    // If an earlier attempt still has a session, this frees its seat.
    store.requests.abandon(request.id);
    store.start().await?;
    let Some(seat) = store.lines.admit(&store.server.pool, request, time_left).await? else {
        return Ok(unseated(request, time_left));
    };
    // Do not wait on the server while another session builds an index: a waiting statement would
    // delay `CREATE INDEX CONCURRENTLY`.
    let time_left = if store.server.builds_index() { Duration::ZERO } else { time_left };
    let exchange = |session| async move {
        let outcome = attempt_in(store, session, request, time_left).await;
        if !outcome.as_ref().is_err_and(StoreError::may_have_acted) {
            // The server has answered, so there is no doubt.
            store.requests.remove(request.id);
        }
        outcome
    };
    Ok(match store.in_session(Need::Urgent, request.ttl, exchange).await? {
        Outcome::Granted(session, fence) => {
            session.permit().occupy(seat);
            store.requests.insert(request.id, State::Holds(session));
            Attempt::Granted(fence)
        }
        Outcome::Queued(place) => {
            place.session().permit().occupy(seat);
            store.requests.insert(request.id, State::Waits(Arc::new(place)));
            Attempt::Queued { held }
        }
        Outcome::Busy => Attempt::Busy { held },
    })
}

enum Outcome {
    Granted(Arc<Session>, Fence),
    Queued(Place),
    Busy,
}

/// Makes one attempt in a session. The session is closed if its state is in doubt afterwards.
///
/// One statement tries to take the lock, a second one waits for it unless `time_left` is zero, and
/// a third one computes the fence. All are sent together, so the server starts each as soon as it
/// has answered the one before.
async fn attempt_in(
    store: &SessionLeases,
    session: Arc<Session>,
    request: &Request,
    time_left: Duration,
) -> Result<Outcome, StoreError> {
    let key = store.key(&request.names[0])?;
    if let Some(trace) = store.requests.abandon(request.id) {
        closed::end_from(&session, key, trace).await?;
    }
    let statements = session.statements(strength(request)).await?;
    store.requests.doubt(request.id, session.trace(request.id));
    let since = now();
    let id = request.id.to_string();
    let application = status::application(request);
    let ttl = request.ttl.as_millis().to_string();
    let parameters: [Parameter<'_>; 4] = [&key, &id, &application, &ttl];
    pipeline::begin(&session.client, request.ttl);
    let tried = send(session.client.query(&statements.attempt, &parameters));
    let waited = (!time_left.is_zero()).then(|| {
        let session = Arc::clone(&session);
        let wait = statements.wait.clone();
        let texts = [id.clone(), application.clone(), ttl.clone()];
        send(async move {
            let [id, application, ttl] = &texts;
            session.client.query(&wait, &[&key, id, application, ttl]).await
        })
    });
    if waited.is_some() {
        // Only a new transaction notices that the server has become read-only during the wait.
        drop(pipeline::separate(&session.client, request.ttl));
    }
    let count = Count::new(store, &session, statements, request, key);
    let counted = count.send();
    let got: Option<bool> = one(tried.await)?.try_get(0).map_err(StoreError::refused)?;
    match (got, waited) {
        (None, _) => Err(StoreError::not_now(ReadOnly)),
        (Some(false), None) => {
            // The session cannot say goodbye before its last answers have arrived.
            spawn_unfinished(async { drop(timeout(SIDE_TIMEOUT, counted).await) });
            store.server.keep(session);
            Ok(Outcome::Busy)
        }
        (Some(false), Some(waited)) => {
            let answer = Box::pin(async { waited.await.and(counted.await) });
            Ok(Outcome::Queued(Place::new(count, request.id, since, answer, None)))
        }
        (Some(true), waited) => {
            drop(waited);
            match count.read(store, &one(counted.await)?)? {
                Counted::Granted(fence) => Ok(Outcome::Granted(session, fence)),
                Counted::HeldBack(held_back) if time_left.is_zero() => {
                    if unlock(store, &session, request).await? == Withdrawn::Freed {
                        store.server.keep(session);
                    }
                    Err(held_back.error())
                }
                Counted::HeldBack(held_back) => {
                    let answer = count.repeat(0, held_back);
                    let place = Place::new(count, request.id, since, answer, Some(held_back));
                    Ok(Outcome::Queued(place))
                }
            }
        }
    }
}

pub(super) async fn renew(store: &SessionLeases, request: &Request) -> Result<Renewed, StoreError> {
    let Some(session) = store.requests.held(request.id) else { return Ok(Renewed::Gone) };
    let renew = session.tables.qualify(&statements::renew());
    let parameters: [(Parameter<'_>, _); 3] = [
        (&store.key(&request.names[0])?, Type::INT8),
        (&request.id.to_string(), Type::TEXT),
        (&reserved::tenths(request.ttl), Type::INT8),
    ];
    match session.client.query_typed(&renew, &parameters).await.map_err(failed) {
        // The lock ends with the session.
        _ if session.has_ended() => Ok(Renewed::Gone),
        Ok(rows) => Ok(if rows.is_empty() { Renewed::Gone } else { Renewed::Yes }),
        // Another server may have taken over already, so the lease must not last until it expires.
        Err(error) if ReadOnly::is_cause_of(&error) => Ok(Renewed::Gone),
        Err(error) => Err(error),
    }
}

pub(super) async fn release(
    store: &SessionLeases,
    request: &Request,
) -> Result<Withdrawn, StoreError> {
    store.server.pool.leave(request.id);
    store.lines.leave(request, |next| store.requests.pass(request.id, next.id));
    // If the request had a session, that session has ended, or holds nothing.
    let Some(state) = store.requests.remove(request.id) else { return Ok(Withdrawn::NotHeld) };
    let key = store.key(&request.names[0])?;
    let trace = state.trace(request.id);
    // A server that is gone must not delay an exit for long.
    let end_briefly = async || {
        let ended = timeout(SIDE_TIMEOUT, closed::end(store, key, trace)).await;
        ended.map_err(StoreError::interrupted)?.map(|()| Withdrawn::NotHeld)
    };
    let withdrawn = match state {
        State::Waits(place) => {
            store.requests.doubt(request.id, trace);
            let _watch = store.server.hosts.keep_watching();
            // This closes the waiter's connection.
            drop(place);
            closed::end(store, key, trace).await?;
            Withdrawn::NotHeld
        }
        State::Holds(session) if !session.has_ended() => {
            store.requests.insert(request.id, State::Unreleased(trace, now()));
            session.unwatch();
            match unlock_and_tidy(store, &session, request).await {
                Ok(Withdrawn::Freed) => {
                    store.server.keep(session);
                    Withdrawn::Freed
                }
                // The record cannot be ended, but closing the session frees the advisory lock.
                Err(error) if ReadOnly::is_cause_of(&error) => Withdrawn::Freed,
                other => other?,
            }
        }
        State::Holds(_) | State::Unreleased(..) => {
            drop(state);
            store.requests.insert(request.id, State::Unreleased(trace, now()));
            end_briefly().await?
        }
        // This is tried only once, because the request has most likely left nothing.
        State::InDoubt(..) => end_briefly().await?,
    };
    store.requests.remove(request.id);
    Ok(withdrawn)
}

/// Like [`unlock`]. In the same round trip, forgets a long TTL, and sweeps if that is due.
async fn unlock_and_tidy(
    store: &SessionLeases,
    session: &Arc<Session>,
    request: &Request,
) -> Result<Withdrawn, StoreError> {
    let forgets = request.ttl > LONG_TTL && request.mode == Mode::Exclusive;
    let sweeps = session.rights.may_delete && store.server.sweeper.take_turn();
    if !forgets && !sweeps {
        return unlock(store, session, request).await;
    }
    let key = store.key(&request.names[0])?;
    pipeline::begin(&session.client, request.ttl);
    if forgets {
        forget_ttl(session, request, key);
        drop(pipeline::separate(&session.client, request.ttl));
    }
    let unlocked = send(unlock(store, session, request));
    let committed = if sweeps {
        let committed = pipeline::separate(&session.client, request.ttl);
        sweep::and_commit(&store.server, session);
        committed
    } else {
        pipeline::commit(&session.client)
    };
    let withdrawn = unlocked.await?;
    committed.await.map(|()| withdrawn).map_err(failed)
}

/// Releases the lock that `session` holds. If it was freed, the caller can keep the session.
async fn unlock(
    store: &SessionLeases,
    session: &Arc<Session>,
    request: &Request,
) -> Result<Withdrawn, StoreError> {
    let statement = &session.statements(strength(request)).await?.unlock;
    let key = store.key(&request.names[0])?;
    let id = request.id.to_string();
    let rows = session.client.query(statement, &[&key, &id]).await;
    let rows = rows.map_err(|error| match failed(error) {
        _ if session.has_ended() => StoreError::interrupted("the session has ended"),
        error => error,
    })?;
    if rows.first().and_then(|row| row.try_get(0).ok()) != Some(true) {
        return Ok(Withdrawn::NotHeld);
    }
    Ok(Withdrawn::Freed)
}

/// Sends [`FORGET_TTL`], and does not wait for the answer.
fn forget_ttl(session: &Session, request: &Request, key: i64) {
    let id = request.id.to_string();
    let forget = session.tables.qualify(FORGET_TTL);
    drop(send(session.client.query_typed(&forget, &[(&key, Type::INT8), (&id, Type::TEXT)])));
}

type Parameter<'a> = &'a (dyn ToSql + Sync);

fn strength(request: &Request) -> Strength {
    if request.mode == Mode::Shared { Strength::Shared } else { Strength::Exclusive }
}
