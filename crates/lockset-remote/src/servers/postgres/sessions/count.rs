//! The last step of a grant, in a session that has the advisory lock: it computes the fence, unless
//! the lock is held back.

use std::sync::Arc;
use std::time::Duration;

use lockset_api::Fence;
use tokio::time::sleep;
use tokio_postgres::types::ToSql;
use tokio_postgres::{Error, Row, Statement};

use super::connection::Session;
use super::statements::Statements;
use super::{SessionLeases, pipeline, reserved};
use crate::request::Request;
use crate::servers::postgres::hold_back::{Cause, HeldBack};
use crate::servers::postgres::transport::{Pending, send};
use crate::store::{Pauses, StoreError};

/// The statement of one request, with its parameters.
pub(super) struct Count {
    pub(super) session: Arc<Session>,
    pub(super) key: i64,
    statement: Statement,
    request: Request,
    holds_back: bool,
}

pub(super) type PendingCount = Pending<'static, Result<Vec<Row>, Error>>;

pub(super) enum Counted {
    Granted(Fence),
    HeldBack(HeldBack),
}

impl Count {
    pub(super) fn new(
        store: &SessionLeases,
        session: &Arc<Session>,
        statements: &Statements,
        request: &Request,
        key: i64,
    ) -> Arc<Self> {
        Arc::new(Self {
            session: Arc::clone(session),
            key,
            statement: statements.count.clone(),
            request: request.clone(),
            holds_back: store.holds_back,
        })
    }

    /// Sends the statement, and commits the open transaction.
    pub(super) fn send(self: &Arc<Self>) -> PendingCount {
        let count = Arc::clone(self);
        send(async move {
            let Self { session, key, statement, request, holds_back } = &*count;
            let note = request.note.as_deref().unwrap_or_default();
            let parameters: [&(dyn ToSql + Sync); 8] = [
                key,
                &request.id.to_string(),
                &request.names[0].as_str(),
                &[&request.holder, "\n", note].concat(),
                &reserved::tenths(request.ttl),
                &session.recovery.age(),
                &session.recovery.pause(request.ttl),
                holds_back,
            ];
            let counted = send(session.client.query(statement, &parameters));
            let committed = pipeline::commit(&session.client);
            let rows = counted.await?;
            committed.await.map(|()| rows)
        })
    }

    /// Pauses after the `round`-th answer that the lock is held back, and sends the statement
    /// again. The pause is short, because the earlier holder may still release its lease, and
    /// because the server ends a session that is idle for the TTL.
    pub(super) fn repeat(self: &Arc<Self>, round: u32, held_back: HeldBack) -> PendingCount {
        let count = Arc::clone(self);
        let ttl = self.request.ttl;
        Box::pin(async move {
            sleep(Pauses::COMMON.pause(round).min(held_back.left()).min(ttl / 4)).await;
            pipeline::begin(&count.session.client, ttl);
            count.send().await
        })
    }

    /// Reads the answer.
    pub(super) fn read(&self, store: &SessionLeases, row: &Row) -> Result<Counted, StoreError> {
        let number = |column| row.try_get::<_, i64>(column).map_err(StoreError::refused);
        let (delay, cause) = match (number("forgotten")?, number("unreleased")?) {
            (forgotten, unreleased) if unreleased > forgotten => (unreleased, Cause::Connection),
            (forgotten, _) => (forgotten, self.session.recovery.cause(self.request.ttl)),
        };
        let delay = Duration::from_millis(delay.cast_unsigned());
        if let Some(held_back) = HeldBack::new(cause, delay) {
            return Ok(Counted::HeldBack(held_back));
        }
        if row.try_get("is_new").map_err(StoreError::refused)? {
            store.server.sweeper.row_added();
        }
        Ok(Counted::Granted(Fence::new(number("fence")?.cast_unsigned())))
    }
}
