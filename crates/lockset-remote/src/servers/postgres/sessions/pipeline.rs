//! Keeps a transaction open around statements that are sent together.
//!
//! After any answer outside of a transaction, PgBouncer takes a session for idle. If the client is
//! gone by then, the application gets that session, with the answers that are still to come.

use std::time::Duration;

use tokio_postgres::{Client, Error};

use crate::servers::postgres::transport::{Pending, send};

/// Comes before the first statement. The server ends the session if the next one takes `ttl` to
/// arrive, as it does outside of a transaction.
pub(super) fn begin(client: &Client, ttl: Duration) {
    drop(send(client.batch_execute(&beginning(ttl))));
}

/// Comes between two statements that need transactions of their own.
pub(super) fn separate(client: &Client, ttl: Duration) -> Pending<'_, Result<(), Error>> {
    send(async move { client.batch_execute(&format!("COMMIT; {}", beginning(ttl))).await })
}

/// Comes after the last statement.
pub(super) fn commit(client: &Client) -> Pending<'_, Result<(), Error>> {
    send(client.batch_execute("COMMIT"))
}

fn beginning(ttl: Duration) -> String {
    format!("BEGIN; SET LOCAL idle_in_transaction_session_timeout = {}", ttl.as_millis())
}
