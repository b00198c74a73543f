//! Acquires, renews and releases locks. Each request has a session of its own.

use std::collections::HashMap;
use std::future::{poll_fn, ready};
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use lockset_api::{Fence, Name};
use tokio_postgres::error::SqlState;
use tokio_postgres::types::{ToSql, Type};
use tokio_postgres::{Client, Error, Row, Statement};

use super::connection::{KEEP, ONE_AT_A_TIME, Session, one};
use super::error::{described, failed};
use super::wait::{PendingAnswer, Place};
use super::{Postgres, key, status};
use crate::clock::now;
use crate::mutex::Mutex;
use crate::store::{Attempt, Renewed, SlotState, StoreError, Withdrawn};
use crate::transaction::Strength;
use crate::transaction::postgres::suffix;
use crate::{Mode, Request, RequestId};

pub(super) async fn attempt(
    store: &Postgres,
    request: &Request,
    patience: Duration,
) -> Result<Attempt, StoreError> {
    if store.requests.place(request.id).is_some() {
        // An earlier waiter has given up, and has left its place in the server's queue to this
        // request.
        return Ok(Attempt::Queued { held: request.ttl });
    }
    // Closes the session of an earlier attempt, whose outcome is in doubt.
    drop(store.requests.remove(request.id));
    // Do not wait on the server while another session builds an index: a waiting statement would
    // delay `CREATE INDEX CONCURRENTLY`.
    let patience = if store.server.builds_index() { Duration::ZERO } else { patience };
    store.in_session(request.ttl, |session| attempt_in(store, session, request, patience)).await
}

/// Makes one attempt in a session. The session is closed if its state is in doubt afterwards.
async fn attempt_in(
    store: &Postgres,
    session: Arc<Session>,
    request: &Request,
    patience: Duration,
) -> Result<Attempt, StoreError> {
    let (fence, place) = send_attempt(&session, request, patience).await?;
    let held = request.ttl;
    Ok(match (fence, place) {
        (Some(fence), _) => {
            store.requests.insert(request.id, State::Holds(session));
            Attempt::Granted(fence)
        }
        (None, None) => {
            store.server.keep(session);
            Attempt::Busy { held }
        }
        (None, Some(place)) => {
            store.requests.insert(request.id, State::Waits(Arc::new(place)));
            Attempt::Queued { held }
        }
    })
}

/// Returns the fence if the lock was granted. Otherwise returns the pending wait, or nothing if
/// `patience` is zero.
///
/// One statement tries to take the lock, and a second one waits for it. Both statements are sent
/// together. So the server starts the second statement as soon as it has answered the first. If the
/// first statement took the lock, the second detects that and does nothing.
async fn send_attempt(
    session: &Arc<Session>,
    request: &Request,
    patience: Duration,
) -> Result<(Option<Fence>, Option<Place>), StoreError> {
    let statements = session.statements(strength(request)).await?;
    let since = now();
    let parameters = Parameters::of(request);
    let parameters = parameters.for_attempt();
    let mut attempt = pin!(session.client.query(&statements.attempt, &parameters));
    if patience.is_zero() {
        return Ok((granted(attempt.await)?, None));
    }
    let (waiter, wait) = (Arc::clone(session), statements.wait.clone());
    let parameters = Parameters::of(request);
    let mut answer: PendingAnswer =
        Box::pin(async move { waiter.client.query(&wait, &parameters.for_wait()).await });
    let (mut is_sent, mut early) = (false, None);
    let rows = poll_fn(|context| {
        let attempted = attempt.as_mut().poll(context);
        // The first poll of a statement's future sends the statement. The future is ready at once
        // only if the session has just ended.
        if attempted.is_pending() && !is_sent {
            is_sent = true;
            if let Poll::Ready(ended) = answer.as_mut().poll(context) {
                early = Some(ended);
            }
        }
        attempted
    });
    let fence = granted(rows.await)?;
    if let Some(ended) = early {
        answer = Box::pin(ready(ended));
    }
    let place = || Place::new(Arc::clone(session), request.id, since, answer);
    Ok((fence, fence.is_none().then(place)))
}

fn granted(rows: Result<Vec<Row>, Error>) -> Result<Option<Fence>, StoreError> {
    let row = one(rows.map_err(failed)?)?;
    let got: bool = row.try_get(0).map_err(StoreError::refused)?;
    let fence: Option<i64> = row.try_get(1).map_err(StoreError::refused)?;
    match (got, fence) {
        (false, _) => Ok(None),
        (true, Some(fence)) => Ok(Some(Fence::new(fence.cast_unsigned()))),
        (true, None) => Err(StoreError::refused("it granted a lock without a fence")),
    }
}

pub(super) async fn renew(store: &Postgres, request: &Request) -> Result<Renewed, StoreError> {
    let Some(session) = store.requests.held(request.id) else { return Ok(Renewed::Gone) };
    match session.holder().await {
        Ok(holder) if holder == request.id.to_string() => Ok(Renewed::Yes),
        Ok(_) => Ok(Renewed::Gone),
        // The lock ends with the session.
        Err(_) if session.has_ended() => Ok(Renewed::Gone),
        Err(error) => Err(error),
    }
}

pub(super) async fn release(store: &Postgres, request: &Request) -> Result<Withdrawn, StoreError> {
    store.lines.leave(request, |next| store.requests.pass(request.id, next.id));
    match store.requests.remove(request.id) {
        // If the request had a session, that session has ended, or holds nothing.
        None => Ok(Withdrawn::NotHeld),
        Some(State::Waits(place)) => {
            // `clean` asks the server to cancel the waiting statement. That cancellation may take
            // effect late, on the session's next statement. So this session is not used again.
            place.session.clean(&store.server).await?;
            Ok(Withdrawn::NotHeld)
        }
        Some(State::Holds(session)) => {
            session.unwatch();
            let statement = session.statements(strength(request)).await?.unlock.clone();
            let key = key(&request.names[0]);
            let parameters: [Parameter<'_>; 3] = [&key, &request.id.to_string(), &KEEP];
            let rows = session.client.query(&statement, &parameters).await;
            let rows = rows.map_err(|error| match failed(error) {
                _ if session.has_ended() => StoreError::interrupted("the session has ended"),
                error => error,
            })?;
            let held = rows.first().is_some_and(|row| row.get::<_, Option<bool>>(0) == Some(true));
            if !held {
                return Ok(Withdrawn::NotHeld);
            }
            store.server.keep(session);
            Ok(Withdrawn::Freed)
        }
    }
}

/// The requests of this store that hold or wait for a lock.
#[derive(Default)]
pub(super) struct Requests(Mutex<HashMap<RequestId, State>>);

impl Requests {
    pub(super) fn insert(&self, id: RequestId, state: State) {
        let before = self.0.lock().insert(id, state);
        drop(before);
    }

    pub(super) fn remove(&self, id: RequestId) -> Option<State> {
        self.0.lock().remove(&id)
    }

    /// Returns the session of a request that holds the lock.
    pub(super) fn held(&self, id: RequestId) -> Option<Arc<Session>> {
        match self.0.lock().get(&id) {
            Some(State::Holds(session)) => Some(Arc::clone(session)),
            _ => None,
        }
    }

    /// Returns the place of a request in the server's queue.
    pub(super) fn place(&self, id: RequestId) -> Option<Arc<Place>> {
        match self.0.lock().get(&id) {
            Some(State::Waits(place)) => Some(Arc::clone(place)),
            _ => None,
        }
    }

    /// If the request `id` has a place in the server's queue, passes that place to the request
    /// `next`.
    fn pass(&self, id: RequestId, next: RequestId) {
        let mut states = self.0.lock();
        if let Some(state) = states.remove(&id) {
            let heir = if matches!(state, State::Waits(_)) { next } else { id };
            states.insert(heir, state);
        }
    }

    /// Removes requests whose sessions have ended. This is needed for a lease that was turned into
    /// a ticket, in order to pass it to another holder. If the ticket is never used, nothing else
    /// removes the lease's request.
    pub(super) fn forget_ended(&self) {
        let mut states = self.0.lock();
        let has_ended = |state: &State| match state {
            State::Waits(place) => place.session.has_ended(),
            State::Holds(session) => session.has_ended(),
        };
        let ended: Vec<_> = states.extract_if(|_, state| has_ended(state)).collect();
        drop(states);
        drop(ended);
    }
}

pub(super) enum State {
    Waits(Arc<Place>),
    Holds(Arc<Session>),
}

/// A request as parameters of the statements.
struct Parameters {
    key: i64,
    name: String,
    request: String,
    who: String,
    application: String,
    ttl: String,
}

type Parameter<'a> = &'a (dyn ToSql + Sync);

impl Parameters {
    fn of(request: &Request) -> Self {
        let name = &request.names[0];
        let note = request.note.as_deref().unwrap_or_default();
        Self {
            key: key(name),
            name: name.as_str().to_owned(),
            request: request.id.to_string(),
            who: [&request.holder, "\n", note].concat(),
            application: status::application(request),
            ttl: request.ttl.as_millis().to_string(),
        }
    }

    fn for_attempt(&self) -> [Parameter<'_>; 7] {
        let Self { key, name, request, who, application, ttl } = self;
        [key, name, request, who, application, ttl, &KEEP]
    }

    fn for_wait(&self) -> [Parameter<'_>; 7] {
        let Self { key, name, request, who, application, ttl } = self;
        [key, name, request, who, application, ttl, &LONGEST_WAIT]
    }
}

/// The longest wait in one statement, in milliseconds: ten minutes. After that, the waiter goes to
/// the end of the queue. The wait is limited because, while the statement runs, `VACUUM` cannot
/// remove rows that others delete.
const LONGEST_WAIT: &str = "600000";

fn strength(request: &Request) -> Strength {
    if request.mode == Mode::Shared { Strength::Shared } else { Strength::Exclusive }
}

/// The prepared statements of a session, for exclusive or for shared locks.
pub(super) struct Statements {
    attempt: Statement,
    wait: Statement,
    unlock: Statement,
}

impl Statements {
    pub(super) async fn prepare(client: &Client, strength: Strength) -> Result<Self, Error> {
        let suffix = suffix(strength);
        let (attempt, wait, unlock) = (attempt_sql(suffix), wait_sql(suffix), unlock_sql(suffix));
        // Pipelined: one round trip for all three.
        let (attempt, wait, unlock) = tokio::try_join!(
            client.prepare(&attempt),
            client.prepare(&wait),
            client.prepare(&unlock)
        )?;
        Ok(Self { attempt, wait, unlock })
    }
}

/// Takes the lock if it is free, and gives it the next fence.
///
/// Parameters: `$1` key, `$2` name, `$3` request, `$4` holder and note, `$5` application name, `$6`
/// how long the session may be idle if the lock was granted, `$7` how long it may be idle if the
/// lock was not granted.
///
/// If the session already holds a lock, a connection pooler has given this session to two clients.
/// The server would grant the same lock to both clients, because a session can take a lock more
/// than once. So the statement requests no lock in this case, and returns no row.
///
/// PostgreSQL does not guarantee the order of independent steps, so each step uses data of the
/// previous one. `ON CONFLICT` updates the latest committed row, even if that row is newer than the
/// statement's snapshot. So the new fence also exceeds the fences that were granted while the
/// statement waited.
fn attempt_sql(suffix: &str) -> String {
    format!(
        "WITH locked AS MATERIALIZED (
            SELECT pg_try_advisory_lock{suffix}($1) AS got
            WHERE coalesce(current_setting('lockset.request', true), '') = ''
        ), {COUNT}
        SELECT got, fence,
            set_config('lockset.request', CASE WHEN got THEN $3 ELSE '' END, false),
            set_config('application_name', $5, false),
            set_config('idle_session_timeout', CASE WHEN got THEN $6 ELSE $7 END, false)
        FROM locked LEFT JOIN counted ON true"
    )
}

/// Waits for the lock and gives it the next fence, unless the preceding attempt has taken the lock.
/// The parameters `$1` to `$6` are the same as in the attempt; `$7` limits the wait.
fn wait_sql(suffix: &str) -> String {
    format!(
        "WITH ours AS MATERIALIZED (
            SELECT set_config('lock_timeout', $7, false) AS a,
                set_config('application_name', $5, false) AS b,
                set_config('idle_session_timeout', $6, false) AS c
            WHERE coalesce(current_setting('lockset.request', true), '') = ''
        ), locked AS MATERIALIZED (
            SELECT pg_advisory_lock{suffix}($1)::text IS NOT NULL AS got
            FROM ours WHERE a || b || c IS NOT NULL
        ), {COUNT}
        SELECT fence, set_config('lockset.request', $3, false) FROM counted"
    )
}

/// Computes and stores the next fence: see "Fences" in `postgres.rs`.
///
/// All statements lock the rows in the same order. Otherwise two readers that get the lock at once
/// could deadlock.
const COUNT: &str = "counted AS (
        INSERT INTO lockset.granted AS g (key, fence, before, name, request, who, granted)
        SELECT $1::bigint, greatest((extract(epoch FROM now) * 1000000)::bigint,
                (SELECT below FROM lockset.reserved WHERE key = $1::bigint)),
            NULL, $2::text, $3::text, $4::text, now
        FROM (SELECT clock_timestamp() AS now FROM locked WHERE got) AS granted
        ON CONFLICT (key) DO UPDATE SET before = g.fence,
            fence = greatest(g.fence + 1, (extract(epoch FROM excluded.granted) * 1000000)::bigint),
            name = excluded.name, request = excluded.request, who = excluded.who,
            granted = excluded.granted
        RETURNING fence, before
    ), reserved AS (
        INSERT INTO lockset.reserved AS r (key, below)
        SELECT $1::bigint, (fence / 1000000 + 1) * 1000000 FROM counted
        WHERE before IS NULL OR before / 1000000 < fence / 1000000
        ON CONFLICT (key) DO UPDATE SET below = greatest(r.below, excluded.below)
    )";

/// Releases the lock `$1` if the request `$2` still holds it, and returns whether it did. The
/// session may then be idle for `$3`.
fn unlock_sql(suffix: &str) -> String {
    format!(
        "WITH ours AS MATERIALIZED (
            SELECT pg_advisory_unlock{suffix}($1) AS held
            WHERE current_setting('lockset.request', true) = $2::text
        )
        SELECT held, set_config('lockset.request', '', false),
            set_config('application_name', 'lockset', false),
            set_config('lock_timeout', '0', false),
            set_config('idle_session_timeout', $3::text, false)
        FROM ours"
    )
}

const SLOTS: &str =
    "CREATE TABLE IF NOT EXISTS lockset.slots (name text, slot bigint, PRIMARY KEY (name, slot))";

/// Records that the job `name` has run in the time slot `slot`. If the job then has too many
/// recorded slots, removes those with the lowest numbers.
pub(super) async fn record_slot(
    store: &Postgres,
    name: &Name,
    slot: u64,
) -> Result<SlotState, StoreError> {
    const ADD: &str =
        "INSERT INTO lockset.slots VALUES ($1, $2) ON CONFLICT DO NOTHING RETURNING 1";
    // Returns the lowest slot that is kept, if the name has reached the maximum number of slots.
    const TRIM: &str = "WITH kept AS (
            SELECT slot FROM lockset.slots WHERE name = $1 ORDER BY slot DESC OFFSET $2 LIMIT 1
        ), removed AS (
            DELETE FROM lockset.slots WHERE name = $1 AND slot < (SELECT slot FROM kept)
        ) SELECT slot FROM kept";
    let (name, slot, others) = (name.as_str(), slot.cast_signed(), SlotState::KEPT as i64 - 1);
    let record = async |client: &Client| {
        let name = (&name as Parameter<'_>, Type::TEXT);
        let added = client.query_typed(ADD, &[name.clone(), (&slot, Type::INT8)]).await?;
        let least = client.query_typed(TRIM, &[name, (&others, Type::INT8)]).await?;
        let least: i64 = least.first().map_or(Ok(0), |row| row.try_get(0))?;
        Ok::<_, Error>(SlotState::new_if(!added.is_empty() && slot >= least))
    };
    let exchange = |session: Arc<Session>| async move {
        let client = &session.client;
        let mut state = record(client).await;
        if state.as_ref().is_err_and(|error| error.code() == Some(&SqlState::UNDEFINED_TABLE)) {
            state = match client.batch_execute(&format!("{ONE_AT_A_TIME}; {SLOTS}")).await {
                Ok(()) => record(client).await,
                Err(error) => Err(error),
            };
        }
        let state = state.map_err(|error| match error.code() {
            Some(&SqlState::INSUFFICIENT_PRIVILEGE) => StoreError::refused(format!(
                "{}; the database's owner has to run: {SLOTS}; GRANT SELECT, INSERT, DELETE ON \
                 lockset.slots TO the user",
                described(&error)
            )),
            _ => failed(error),
        })?;
        store.server.keep(session);
        Ok(state)
    };
    store.in_session(Duration::MAX, exchange).await
}
