//! Waits for a lock, and checks that the server still has the waiter in its queue.

use std::pin::Pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use lockset_api::Fence;
use tokio::sync::Mutex as AsyncMutex;
use tokio::time::timeout;
use tokio_postgres::types::Type;
use tokio_postgres::{Error, Row};

use super::Postgres;
use super::acquire::State;
use super::connection::{SIDE_TIMEOUT, Session, one};
use super::error::{POOLED, failed, is_end_of_wait};
use crate::clock::now;
use crate::store::{Grant, Pauses, StoreError, Wake};
use crate::{Request, RequestId};

/// How often a waiter checks that it is still in the server's queue. Each time, the waiter also
/// checks that its statement does not delay `CREATE INDEX CONCURRENTLY` in another session.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// A place in the server's queue: a session in which a statement waits for the lock.
pub(super) struct Place {
    pub(super) session: Arc<Session>,
    /// The request for which the statement was sent. If the caller of that request has given up, a
    /// later request may have inherited the place.
    id: RequestId,
    /// The server starts to count the lease after this instant.
    since: Instant,
    answer: AsyncMutex<Answer>,
}

pub(super) type PendingAnswer = Pin<Box<dyn Future<Output = Result<Vec<Row>, Error>> + Send>>;

enum Answer {
    Pending(PendingAnswer),
    /// The server has granted the lock, with this fence.
    Granted(Fence),
}

/// Waits until the lock is granted, or until the waiter has lost its place in the queue.
pub(super) async fn wait(
    store: &Postgres,
    request: &Request,
    round: u32,
    held: Duration,
) -> Result<Wake, StoreError> {
    let Some(place) = store.requests.place(request.id) else {
        return Pauses::COMMON.wait(round, held).await;
    };
    let granted = match place.granted(store).await {
        Ok(Some(fence)) => place.grant(fence, request).await.map(Some),
        other => other.map(|_| None),
    };
    drop(store.requests.remove(request.id));
    match granted {
        Ok(Some(grant)) => {
            store.requests.insert(place.id, State::Holds(Arc::clone(&place.session)));
            Ok(Wake::Granted(grant))
        }
        Err(error) if error.is_refusal() => Err(error),
        Ok(None) | Err(_) => Ok(Wake::Retry),
    }
}

impl Place {
    pub(super) fn new(
        session: Arc<Session>,
        id: RequestId,
        since: Instant,
        answer: PendingAnswer,
    ) -> Self {
        Self { session, id, since, answer: AsyncMutex::new(Answer::Pending(answer)) }
    }

    /// Waits until the server grants the lock, and returns the fence. Returns `None` if the place
    /// is lost. Cancel-safe: a later waiter can call this method again.
    async fn granted(&self, store: &Postgres) -> Result<Option<Fence>, StoreError> {
        let mut answer = self.answer.lock().await;
        let mut has_failed = false;
        loop {
            let pending = match &mut *answer {
                Answer::Granted(fence) => return Ok(Some(*fence)),
                Answer::Pending(pending) => pending,
            };
            let until_check = if has_failed { SIDE_TIMEOUT } else { CHECK_INTERVAL };
            match timeout(until_check, pending).await {
                Ok(Ok(rows)) => {
                    let fence: i64 = one(rows)?.try_get(0).map_err(StoreError::refused)?;
                    *answer = Answer::Granted(Fence::new(fence.cast_unsigned()));
                    continue;
                }
                Ok(Err(error)) if is_end_of_wait(&error) => return Ok(None),
                Ok(Err(error)) => return Err(failed(error)),
                Err(_) => {}
            }
            match check(store, &self.session).await {
                Check::Stay => has_failed = false,
                Check::Unknown if !has_failed => has_failed = true,
                Check::Leave | Check::Unknown => return Ok(None),
            }
        }
    }

    /// Returns the grant for `request`. The lock may have been granted soon after the wait began,
    /// so much of the lease may have passed. If more than a quarter of the lease may have passed,
    /// renews the lease first.
    async fn grant(&self, fence: Fence, request: &Request) -> Result<Grant, StoreError> {
        let asked = now();
        let mut grant = Grant::new(fence, self.since);
        if asked.saturating_duration_since(self.since) > request.ttl / 4 {
            // `holder` sends a query in the session, and any query renews the lease.
            if self.session.holder().await? != self.id.to_string() {
                return Err(StoreError::refused(POOLED));
            }
            grant.since = asked;
        }
        Ok(if self.id == request.id { grant } else { grant.held_as(self.id) })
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
async fn check(store: &Postgres, waiter: &Session) -> Check {
    /// Asks two questions. Does the session of process `$1` hold or wait for an advisory lock? Does
    /// any session wait for the end of other transactions, as `CREATE INDEX CONCURRENTLY` does?
    const PLACE: &str = "SELECT
            count(*) FILTER (WHERE pid = $1 AND locktype = 'advisory') > 0 AS is_queued,
            count(*) FILTER (WHERE locktype = 'virtualxid' AND NOT granted) > 0 AS builds_index
        FROM pg_locks";

    let process = [(&waiter.process as _, Type::INT4)];
    let row = match store.server.ask_aside(PLACE, &process).await {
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
        (Ok(false), _) => Check::Leave,
        _ => Check::Unknown,
    }
}
