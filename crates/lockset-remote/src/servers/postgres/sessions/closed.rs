//! Ends the sessions that the client has closed, but that still hold or wait for a lock, and the
//! records of their leases.
//!
//! A waiter gives up by closing its connection. It sends no cancel request, because a pooler may
//! lose that request, or crash at it. Closing also frees a session of a full pooler.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;
use tokio_postgres::types::{ToSql, Type};

use super::connection::{SIDE_TIMEOUT, Session};
use super::requests::Trace;
use super::{SessionLeases, records};
use crate::clock::now;
use crate::servers::pool::Need;
use crate::servers::postgres::error::failed;
use crate::store::{Pauses, StoreError};

/// Returns a row for each session of the request `$1`, and ends those that wait for a lock. If `$2`
/// is true, ends all of them, and waits for their end. The session `$3` counts too: an attempt
/// may still be on its way there, and would leave a record.
///
/// The user may end its own sessions, but a role as which it acts may not. So the statement first
/// leaves that role.
const END_SESSIONS: &str = "SELECT CASE
        WHEN set_config('role', 'none', true) IS NULL THEN NULL
        WHEN $2 THEN pg_terminate_backend(pid, 1000)
        WHEN cardinality(pg_blocking_pids(pid)) > 0 THEN pg_terminate_backend(pid) END
    FROM pg_stat_activity
    WHERE (starts_with(application_name, $1) OR application_name = 'lockset ' || $3)
        AND usename = session_user";

/// How long a session that does not wait has to end by itself. A pooler resets such a session, and
/// gives it to the application, so it must not be ended at that moment.
const GRACE: Duration = Duration::from_millis(200);

/// Most sessions have ended after the first pause.
const PAUSES: Pauses = Pauses { first: Duration::from_millis(1), longest: GRACE };

/// Returns when the server has neither a session nor a record of a request for the lock
/// `key`. If the server does not allow the user to end a session, that session ends after its TTL
/// at the latest.
pub(super) async fn end_from(session: &Session, key: i64, trace: Trace) -> Result<(), StoreError> {
    end_sessions(session, trace).await?;
    // Until its end, the session could be granted the lock.
    records::end(&session.client, &session.tables, key, trace.id).await.map(drop)
}

async fn end_sessions(session: &Session, trace: Trace) -> Result<(), StoreError> {
    let [id, name] = [trace.id, trace.session].map(|it| it.to_string());
    let overdue_at = now() + GRACE;
    for round in 1.. {
        let is_overdue = now() >= overdue_at;
        let parameters: [(&(dyn ToSql + Sync), _); 3] =
            [(&id, Type::TEXT), (&is_overdue, Type::BOOL), (&name, Type::TEXT)];
        match session.client.query_typed(END_SESSIONS, &parameters).await.map_err(failed) {
            Ok(left) if !left.is_empty() && !is_overdue => sleep(PAUSES.pause(round)).await,
            Err(error) if !error.is_refusal() => return Err(error),
            _ => break,
        }
    }
    Ok(())
}

/// Like [`end_from`], in any session. The store keeps that session for the next request.
pub(super) async fn end(store: &SessionLeases, key: i64, trace: Trace) -> Result<(), StoreError> {
    let exchange = |session: Arc<Session>| async move {
        end_from(&session, key, trace).await?;
        store.server.keep(session);
        Ok(())
    };
    let until = now() + SIDE_TIMEOUT / 2;
    loop {
        match store.in_session(Need::Urgent, SIDE_TIMEOUT * 2, exchange).await {
            // A full server has room again once it has noticed the closed connection.
            Err(error) if error.is_not_now() && now() < until => sleep(GRACE / 4).await,
            ended => return ended,
        }
    }
}
