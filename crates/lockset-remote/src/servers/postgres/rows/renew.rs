//! Renews leases. Those that are due together share one transaction, because each transaction waits
//! for the disk.

use std::collections::{HashSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::oneshot;
use tokio::time::timeout;

use super::connection::{Server, column};
use super::{array, interval, literal};
use crate::holder::{MOVED, UNMOVED};
use crate::mutex::Mutex;
use crate::servers::pool::Need;
use crate::store::{Renewed, StoreError};
use crate::{Request, RequestId};

/// The most leases in one transaction. It takes some milliseconds, and their stripes are locked
/// meanwhile.
const BATCH: usize = 200;

/// How long a batch holds up the next one at most. A lease with a short TTL cannot wait for a batch
/// whose connection is silent.
const LONGEST_HOLD_UP: Duration = Duration::from_millis(25);

/// The renewals that have not been sent yet.
#[derive(Default)]
pub(super) struct Renewals(Mutex<Queue>);

#[derive(Default)]
struct Queue {
    due: VecDeque<Due>,
    /// Whether a task sends the renewals.
    has_sender: bool,
}

struct Due {
    request: Request,
    reply: oneshot::Sender<Result<Renewed, StoreError>>,
}

pub(super) async fn renew(server: &Arc<Server>, request: &Request) -> Result<Renewed, StoreError> {
    let (reply, answer) = oneshot::channel();
    let had_sender = {
        let mut queue = server.renewals.0.lock();
        queue.due.push_back(Due { request: request.clone(), reply });
        core::mem::replace(&mut queue.has_sender, true)
    };
    if !had_sender {
        tokio::spawn(send_all(Arc::clone(server)));
    }
    answer.await.map_err(StoreError::interrupted)?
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

async fn send_all(server: Arc<Server>) {
    while let Some(batch) = server.renewals.next_batch() {
        drop(timeout(LONGEST_HOLD_UP, tokio::spawn(send(Arc::clone(&server), batch))).await);
    }
}

impl Renewals {
    /// Returns `None` if the queue is empty. The next renewal then starts another sender.
    fn next_batch(&self) -> Option<Vec<Due>> {
        let mut queue = self.0.lock();
        let count = queue.due.len().min(BATCH);
        queue.has_sender = count > 0;
        queue.has_sender.then(|| queue.due.drain(..count).collect())
    }
}

async fn send(server: Arc<Server>, mut batch: Vec<Due>) {
    let requests = || batch.iter().map(|due| &due.request);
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
    let given_up = async {
        for due in &mut batch {
            due.reply.closed().await;
        }
    };
    let answer = tokio::select! {
        answer = server.ask(Need::Urgent, time_limit, || call.clone()) => answer,
        () = given_up => return,
    };
    let ids = |rows: &[_]| rows.iter().filter_map(|row| column(row, 0).transpose()).collect();
    let renewed: Result<HashSet<RequestId>, _> = answer.and_then(|answer| ids(&answer.rows));
    for Due { request, reply } in batch {
        drop(reply.send(match &renewed {
            Ok(ids) if ids.contains(&request.id) => Ok(Renewed::Yes),
            Ok(_) => Ok(Renewed::Gone),
            Err(error) => Err(StoreError::copy(error)),
        }));
    }
}
