//! Waits for a lock, and checks that the server still has the waiter in its queue.

use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::Mutex as AsyncMutex;
use tokio::time::sleep;
use tokio_postgres::types::Type;
use tokio_postgres::{Error, Row};

use super::SessionLeases;
use super::acquire::fence_of;
use super::connection::{SIDE_TIMEOUT, Session};
use super::requests::State;
use crate::request::{Request, RequestId};
use crate::servers::postgres::error::is_end_of_wait;
use crate::servers::postgres::transport::{Pending, one};
use crate::store::{Grant, Pauses, StoreError, Wake};

/// How often a waiter checks that it is still in the server's queue. Each time, the waiter also
/// checks that its statement does not delay `CREATE INDEX CONCURRENTLY` in another session.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// A place in the server's queue: a session in which a statement waits for the lock.
pub(super) struct Place {
    pub(super) session: Arc<Session>,
    /// The request for which the statement was sent. If the caller of that request has given up, a
    /// later request may have inherited the place.
    pub(super) id: RequestId,
    /// The server starts to count the lease after this instant.
    since: Instant,
    answer: AsyncMutex<PendingAnswer>,
}

/// The answer to the statement that computes the fence once the wait is over.
pub(super) type PendingAnswer = Pending<'static, Result<Vec<Row>, Error>>;

/// Waits until the lock is granted, or until the waiter has lost its place in the queue.
pub(super) async fn wait(
    store: &SessionLeases,
    request: &Request,
    round: u32,
    held: Duration,
) -> Result<Wake, StoreError> {
    let Some(place) = store.requests.place(request.id) else {
        return Pauses::COMMON.wait(round, held).await;
    };
    let answer = place.answer(store).await;
    let Some(rows) = answer.filter(|rows| !rows.as_ref().is_err_and(|error| error.is_closed()))
    else {
        store.requests.abandon(request.id);
        return Ok(Wake::Retry);
    };
    drop(store.requests.remove(request.id));
    if rows.as_ref().is_err_and(is_end_of_wait) {
        return Ok(Wake::Retry);
    }
    match one(rows).and_then(|row| fence_of(store, &row)) {
        Ok(fence) => {
            store.requests.insert(place.id, State::Holds(Arc::clone(&place.session)));
            let grant = Grant::new(fence, place.since);
            Ok(Wake::Granted(if place.id == request.id { grant } else { grant.held_as(place.id) }))
        }
        Err(error) if error.is_refusal() => Err(error),
        Err(_) => Ok(Wake::Retry),
    }
}

impl Place {
    pub(super) fn new(
        session: Arc<Session>,
        id: RequestId,
        since: Instant,
        answer: PendingAnswer,
    ) -> Self {
        Self { session, id, since, answer: AsyncMutex::new(answer) }
    }

    /// Waits for the server's answer. Returns `None` if the place is lost. Cancel-safe: a later
    /// waiter can call this method again.
    async fn answer(&self, store: &SessionLeases) -> Option<Result<Vec<Row>, Error>> {
        let mut answer = self.answer.lock().await;
        tokio::select! {
            biased;
            rows = &mut *answer => Some(rows),
            () = self.lost(store) => None,
        }
    }

    /// Checks the place from time to time, and returns once it is lost.
    async fn lost(&self, store: &SessionLeases) {
        let mut has_failed = false;
        loop {
            sleep(if has_failed { SIDE_TIMEOUT } else { CHECK_INTERVAL }).await;
            match check(store, &self.session).await {
                Check::Stay => has_failed = false,
                Check::Unknown if !has_failed => has_failed = true,
                Check::Leave | Check::Unknown => return,
            }
        }
    }
}

/// What a waiter should do about its place in the queue, according to a query in another session.
enum Check {
    /// The waiter is in the queue, or has just been granted the lock.
    Stay,
    /// The server has no such waiter, or the waiter delays the building of an index.
    Leave,
    /// The query failed or gave no usable answer. The waiter stays in the queue, unless two checks
    /// in a row have this result.
    Unknown,
}

/// Asks the server, on another connection, about the place of a waiter.
async fn check(store: &SessionLeases, waiter: &Session) -> Check {
    /// Asks two questions. Does the session of process `$1` hold or wait for an advisory lock? Does
    /// any session wait for the end of other transactions, as `CREATE INDEX CONCURRENTLY` does?
    const PLACE: &str = "SELECT
            count(*) FILTER (WHERE pid = $1 AND locktype = 'advisory') > 0 AS is_queued,
            count(*) FILTER (WHERE locktype = 'virtualxid' AND NOT granted) > 0 AS builds_index
        FROM pg_locks";

    let process = [(&waiter.process as _, Type::INT4)];
    let row = match store.server.ask_aside(waiter, PLACE, &process).await {
        Ok(row) => row,
        // The refusal is temporary, for example for lack of a free connection. The server is
        // running, so its queue still exists.
        Err(error) if error.is_not_now() => return Check::Stay,
        Err(_) => return Check::Unknown,
    };
    match (row.try_get("is_queued"), row.try_get("builds_index")) {
        (Ok(true), Ok(false)) => Check::Stay,
        (Ok(_), Ok(true)) => {
            store.server.note_index();
            Check::Leave
        }
        (Ok(false), _) => {
            // The address may lead to another server by now.
            store.server.pool.clear();
            Check::Leave
        }
        _ => Check::Unknown,
    }
}
