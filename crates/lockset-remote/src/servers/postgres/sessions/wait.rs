//! Waits for a lock, and checks that the server still has the waiter in its queue.
//!
//! If the lock is held back, the first waiter keeps the advisory lock meanwhile. So the waiters
//! stay in order, and only one of them asks the server.

use std::sync::Arc;
use std::time::{Duration, Instant};

use lockset_api::Fence;
use tokio::sync::Mutex as AsyncMutex;
use tokio::time::sleep;
use tokio_postgres::types::Type;

use super::SessionLeases;
use super::connection::{SIDE_TIMEOUT, Session};
use super::count::{Count, Counted, PendingCount};
use super::requests::State;
use crate::mutex::Mutex;
use crate::request::{Request, RequestId};
use crate::servers::postgres::error::is_end_of_wait;
use crate::servers::postgres::hold_back::HeldBack;
use crate::servers::postgres::transport::one;
use crate::store::{Grant, Pauses, StoreError, Wake};

/// How often a waiter checks that it is still in the server's queue. Each time, the waiter also
/// checks that its statement does not delay `CREATE INDEX CONCURRENTLY` in another session.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// A place in the server's queue: a session that waits for the lock.
pub(super) struct Place {
    count: Arc<Count>,
    /// The request for which the statement was sent. If the caller of that request has given up, a
    /// later request may have inherited the place.
    pub(super) id: RequestId,
    /// The server starts to count the lease after this instant.
    since: Instant,
    answer: AsyncMutex<PendingCount>,
    held_back: Mutex<Option<HeldBack>>,
}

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
    match place.answer(store).await {
        Ok(Some(fence)) => {
            drop(store.requests.remove(request.id));
            store.requests.insert(place.id, State::Holds(Arc::clone(place.session())));
            let grant = Grant::new(fence, place.since);
            Ok(Wake::Granted(if place.id == request.id { grant } else { grant.held_as(place.id) }))
        }
        Err(error) if error.may_have_acted() => {
            store.requests.abandon(request.id);
            Ok(Wake::Retry)
        }
        ended => {
            drop(store.requests.remove(request.id));
            ended.err().filter(StoreError::is_refusal).map_or(Ok(Wake::Retry), Err)
        }
    }
}

impl Place {
    /// `answer` is the next answer to `count`.
    pub(super) fn new(
        count: Arc<Count>,
        id: RequestId,
        since: Instant,
        answer: PendingCount,
        held_back: Option<HeldBack>,
    ) -> Self {
        Self { count, id, since, answer: AsyncMutex::new(answer), held_back: Mutex::new(held_back) }
    }

    pub(super) fn session(&self) -> &Arc<Session> {
        &self.count.session
    }

    /// Returns why the lock is held back, if this is a place for the lock `key`.
    pub(super) fn held_back(&self, key: i64) -> Option<HeldBack> {
        self.held_back.lock().filter(|_| self.count.key == key)
    }

    /// Waits for the grant. Returns `None` if the server has ended the wait. Cancel-safe: a later
    /// waiter can call this method again.
    async fn answer(&self, store: &SessionLeases) -> Result<Option<Fence>, StoreError> {
        tokio::select! {
            biased;
            granted = self.granted(store) => granted,
            () = self.lost(store) => Err(StoreError::interrupted("the waiter has lost its place")),
        }
    }

    async fn granted(&self, store: &SessionLeases) -> Result<Option<Fence>, StoreError> {
        let mut answer = self.answer.lock().await;
        let mut round = 0_u32;
        loop {
            let rows = (&mut *answer).await;
            if rows.as_ref().is_err_and(is_end_of_wait) {
                return Ok(None);
            }
            let held_back = match self.count.read(store, &one(rows)?)? {
                Counted::Granted(fence) => return Ok(Some(fence)),
                Counted::HeldBack(held_back) => held_back,
            };
            *self.held_back.lock() = Some(held_back);
            round = round.saturating_add(1);
            *answer = self.count.repeat(round, held_back);
        }
    }

    /// Checks the place from time to time, and returns once it is lost.
    async fn lost(&self, store: &SessionLeases) {
        let mut has_failed = false;
        loop {
            sleep(if has_failed { SIDE_TIMEOUT } else { CHECK_INTERVAL }).await;
            match check(store, self.session()).await {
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
