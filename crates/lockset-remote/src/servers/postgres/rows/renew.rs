//! Renews leases. Those that are due together share one transaction, because each transaction waits
//! for the disk.

use std::collections::HashSet;
use std::sync::Arc;

use super::connection::{Server, column};
use super::{array, interval, literal};
use crate::holder::{MOVED, UNMOVED};
use crate::request::{Request, RequestId};
use crate::servers::pool::Need;
use crate::store::{Renewed, StoreError};

/// The most leases in one transaction. It takes some milliseconds, and their stripes are locked
/// meanwhile.
pub(super) const BATCH: usize = 200;

pub(super) async fn renew(server: &Arc<Server>, request: &Request) -> Result<Renewed, StoreError> {
    Ok(many(server, &[request]).await?[0])
}

/// Marks the holder's text of a lease from a ticket, and renews the lease.
pub(super) async fn resume(server: &Arc<Server>, request: &Request) -> Result<Renewed, StoreError> {
    // `SKIP LOCKED` avoids a deadlock with a statement that locks the same rows in another order.
    let mark = format!(
        "UPDATE {0}leases SET holder = replace(holder, '{UNMOVED}', '{MOVED}')
        WHERE request = '{1}' AND name IN (
            SELECT name FROM {0}leases WHERE name = ANY({2}) AND request = '{1}' FOR UPDATE SKIP LOCKED
        )",
        server.tables,
        request.id,
        array(request.names.iter().map(|name| literal(name.as_str()))),
    );
    server.ask(Need::Urgent, request.ttl, || mark.clone()).await?;
    renew(server, request).await
}

/// Returns an answer for each request of the batch.
pub(super) async fn many(
    server: &Arc<Server>,
    batch: &[&Request],
) -> Result<Vec<Renewed>, StoreError> {
    if batch.is_empty() {
        return Ok(Vec::new());
    }
    let requests = || batch.iter();
    let call = format!(
        "SELECT * FROM {}lease_renew({}, {}, {}, {}::interval[], {})",
        server.tables,
        array(requests().map(|request| format!("'{}'", request.id))),
        array(requests().map(|request| literal(request.names[0].as_str()))),
        array(requests().map(|request| request.names.len().to_string())),
        array(requests().map(|request| interval(request.ttl))),
        array(requests().flat_map(|it| it.names.iter()).map(|name| literal(name.as_str()))),
    );
    // A silent connection has to be noticed before the engine gives a renewal up, after a quarter of
    // the TTL.
    let time_limit = requests().map(|request| request.ttl * 2 / 5).min().unwrap_or_default();
    let answer = server.ask(Need::Urgent, time_limit, || call.clone()).await?;
    let ids = answer.rows.iter().filter_map(|row| column(row, 0).transpose());
    let renewed: HashSet<RequestId> = ids.collect::<Result<_, _>>()?;
    let answer_for = |id| if renewed.contains(id) { Renewed::Yes } else { Renewed::Gone };
    Ok(requests().map(|request| answer_for(&request.id)).collect())
}
