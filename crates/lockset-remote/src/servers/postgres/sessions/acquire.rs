//! Acquires, renews and releases locks. Each request has a session of its own.

use std::sync::Arc;
use std::time::Duration;

use lockset_api::Fence;
use tokio::time::timeout;
use tokio_postgres::types::{ToSql, Type};
use tokio_postgres::{Error, Row};

use super::connection::{SIDE_TIMEOUT, Session};
use super::promotion::held_back;
use super::requests::State;
use super::statements::{FORGET_TTL, RENEW, Statements};
use super::wait::Place;
use super::{SessionLeases, closed, pipeline, reserved, status, sweep};
use crate::clock::now;
use crate::request::{Mode, Request};
use crate::servers::pool::{Need, Pooled, unseated};
use crate::servers::postgres::error::{ReadOnly, failed};
use crate::servers::postgres::transport::{Pending, one, send};
use crate::store::{Attempt, Renewed, StoreError, Withdrawn};
use crate::transaction::Strength;

/// The release of an exclusive lease with a longer TTL removes that TTL from the lock's row, so that
/// a later failover does not delay the free lock. For shorter TTLs that is not worth its cost: the
/// next grant has to wait for the disk.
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
            place.session.permit().occupy(seat);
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
    if let Some(known_as) = store.requests.abandon(request.id) {
        closed::end_from(&session, known_as).await?;
    }
    if let Err(error) = session.promotion.check() {
        store.server.keep(session);
        return Err(error);
    }
    let statements = session.statements(strength(request)).await?;
    store.requests.doubt(request.id, request.id);
    let since = now();
    let key = store.key(&request.names[0])?;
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
        pipeline::separate(&session.client, request.ttl);
    }
    let counted = count(&session, statements, request, key);
    let got: Option<bool> = one(tried.await)?.try_get(0).map_err(StoreError::refused)?;
    match (got, waited) {
        (None, _) => Err(StoreError::not_now(ReadOnly)),
        (Some(false), None) => {
            store.server.keep(session);
            Ok(Outcome::Busy)
        }
        (Some(false), Some(waited)) => {
            let answer = Box::pin(async { waited.await.and(counted.await) });
            Ok(Outcome::Queued(Place::new(session, request.id, since, answer)))
        }
        (Some(true), waited) => {
            drop(waited);
            match fence_of(store, &one(counted.await)?) {
                Ok(fence) => Ok(Outcome::Granted(session, fence)),
                Err(error) => {
                    // The request is repeated until the lock can be granted, so keep the session.
                    if unlock(store, &session, request).await? == Withdrawn::Freed {
                        store.server.keep(session);
                    }
                    Err(error)
                }
            }
        }
    }
}

/// Sends the statement that computes the fence, and commits the attempt.
fn count(
    session: &Arc<Session>,
    statements: &Statements,
    request: &Request,
    key: i64,
) -> Pending<'static, Result<Vec<Row>, Error>> {
    let session = Arc::clone(session);
    let statement = statements.count.clone();
    let id = request.id.to_string();
    let name = request.names[0].as_str().to_owned();
    let who = [&request.holder, "\n", request.note.as_deref().unwrap_or_default()].concat();
    let ttl = reserved::tenths(request.ttl);
    let age = session.promotion.age();
    send(async move {
        let parameters: [Parameter<'_>; 6] = [&key, &id, &name, &who, &ttl, &age];
        let counted = send(session.client.query(&statement, &parameters));
        let committed = pipeline::commit(&session.client);
        let rows = counted.await?;
        committed.await.map(|()| rows)
    })
}

/// Reads the answer to the statement that computes the fence.
pub(super) fn fence_of(store: &SessionLeases, row: &Row) -> Result<Fence, StoreError> {
    let fence: Option<i64> = row.try_get("fence").map_err(StoreError::refused)?;
    let Some(fence) = fence else {
        return Err(held_back(row.try_get("delay").map_err(StoreError::refused)?));
    };
    if row.try_get("is_new").map_err(StoreError::refused)? {
        store.server.sweeper.row_added();
    }
    Ok(Fence::new(fence.cast_unsigned()))
}

pub(super) async fn renew(store: &SessionLeases, request: &Request) -> Result<Renewed, StoreError> {
    let Some(session) = store.requests.held(request.id) else { return Ok(Renewed::Gone) };
    let answer = one(session.client.query_typed(RENEW, &[]).await);
    // The lock ends with the session.
    if session.has_ended() {
        return Ok(Renewed::Gone);
    }
    let row = answer?;
    let holder: &str = row.try_get(0).map_err(StoreError::refused)?;
    // Another server may have taken over already, so the lease must not even last until it expires.
    let is_read_only: bool = row.try_get(1).map_err(StoreError::refused)?;
    Ok(if holder == request.id.to_string() && !is_read_only { Renewed::Yes } else { Renewed::Gone })
}

pub(super) async fn release(
    store: &SessionLeases,
    request: &Request,
) -> Result<Withdrawn, StoreError> {
    store.server.pool.leave(request.id);
    store.lines.leave(request, |next| store.requests.pass(request.id, next.id));
    let withdrawn = match store.requests.remove(request.id) {
        // If the request had a session, that session has ended, or holds nothing.
        None => return Ok(Withdrawn::NotHeld),
        Some(State::Waits(place)) => {
            let known_as = place.id;
            store.requests.doubt(request.id, known_as);
            let _watch = store.server.hosts.keep_watching();
            // This closes the waiter's connection.
            drop(place);
            closed::end(store, known_as).await?;
            Withdrawn::NotHeld
        }
        Some(State::Holds(session)) => {
            store.requests.doubt(request.id, request.id);
            session.unwatch();
            let withdrawn = unlock_and_tidy(store, &session, request).await?;
            if withdrawn == Withdrawn::Freed {
                store.server.keep(session);
            }
            withdrawn
        }
        // This is tried only once, and briefly, so that a server that is gone delays no exit.
        Some(State::InDoubt(known_as, _)) => {
            let ended = closed::end(store, known_as);
            timeout(SIDE_TIMEOUT, ended).await.map_err(StoreError::interrupted)??;
            Withdrawn::NotHeld
        }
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
        pipeline::separate(&session.client, request.ttl);
    }
    let unlocked = send(unlock(store, session, request));
    if sweeps {
        pipeline::separate(&session.client, request.ttl);
        sweep::and_commit(&store.server, session);
    } else {
        drop(pipeline::commit(&session.client));
    }
    unlocked.await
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
