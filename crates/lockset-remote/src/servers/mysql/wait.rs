//! Waits for `GET_LOCK`, a named lock for which the server queues the waiters. During the wait,
//! checks that the waiter is still in the server's queue.

use std::sync::Arc;
use std::time::{Duration, Instant};

use lockset_api::Name;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use super::Mysql;
use super::acquire::{CANCEL_RETRY, RequestSession, Taken, take_later_sql};
use super::connection::{Answer, Server, Session, number};
use crate::mutex::Mutex;
use crate::store::{Grant, Pauses, Renewed, StoreError, Wake};
use crate::{Request, RequestId};

/// The connection counts as dead if the answer is this much later than the wait's time limit.
/// Shorter delays are normal: the server may be busy, and a waiter that holds `GET_LOCK` pauses
/// before it checks the lock's row again.
const SLACK: Duration = Duration::from_secs(10);

/// A working server answers within this time, unless the statement waits for a lock.
const PROMPT: Duration = Duration::from_secs(5);

/// The time until the first check of a waiter's place in the queue. The time is short, because a
/// router may have forgotten the connection on which the statement was sent.
const FIRST_CHECK: Duration = Duration::from_secs(1);

/// The interval between two checks of a waiter's place. It is long, because each check costs a
/// round trip to the server.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);

pub(super) async fn wait(
    store: &Mysql,
    request: &Request,
    round: u32,
    held: Duration,
) -> Result<Wake, StoreError> {
    let session = store.requests.get_or_insert(request);
    let mut session = session.lock().await;
    if session.is_queued() {
        return session.wait(&store.server, request).await;
    }
    Pauses::COMMON.wait(round, held).await
}

impl RequestSession {
    fn is_queued(&self) -> bool {
        self.pending.is_some() || self.session.is_some()
    }

    /// Waits for the answer to the attempt. Makes another attempt if the request has acquired
    /// `GET_LOCK` while another request still holds the lease.
    async fn wait(&mut self, server: &Arc<Server>, request: &Request) -> Result<Wake, StoreError> {
        loop {
            let pending = match &mut self.pending {
                Some(pending) => pending,
                None if self.session.is_some() => {
                    let until = self.until.map(|until| until - Instant::now().min(until));
                    let patience = until.unwrap_or(Duration::MAX).max(CANCEL_RETRY);
                    self.send(server, request, patience, take_later_sql)
                }
                None => return Ok(Wake::Retry),
            };
            let Ok(answer) = timeout(pending.next_check(request.ttl), pending.answer()).await
            else {
                match self.check(server, request).await? {
                    InQueue::Yes => continue,
                    _ => return Ok(Wake::Retry),
                }
            };
            let sent = pending.sent;
            match self.finish(answer) {
                Ok(taken) if taken.ours && taken.turn => {
                    if let Some(grant) = self.grant(server, request, taken, sent).await {
                        return Ok(Wake::Granted(grant));
                    }
                    return Ok(Wake::Retry);
                }
                Ok(taken) if taken.turn => {}
                Ok(_) => return Ok(Wake::Retry),
                Err(error) if error.is_refusal() => return Err(error),
                // If the error persists, the next attempt returns it.
                Err(_) => return Ok(Wake::Retry),
            }
        }
    }

    /// Asks on another session whether the server still has this waiter in its queue, because the
    /// waiter's own connection may have died silently. Abandons the wait after two checks in a row
    /// have failed.
    async fn check(
        &mut self,
        server: &Arc<Server>,
        request: &Request,
    ) -> Result<InQueue, StoreError> {
        let Some(pending) = &mut self.pending else { return Ok(InQueue::No) };
        let sessions = pending.sessions();
        if sessions.is_empty() {
            // The statement has not been sent yet, because there is no connection.
            return Err(StoreError::unreachable("the connection could not be opened"));
        }
        let check = timeout(request.ttl.min(PROMPT), server.waiting(request.id, &sessions));
        let in_queue = match check.await {
            Ok(Ok(waiting)) if !waiting.is_empty() => InQueue::Yes,
            // The server has refused the check temporarily, for example because it has no free
            // connection. The server is running, so its queue still exists.
            Ok(Err(error)) if error.is_not_now() => InQueue::Yes,
            Ok(Ok(_)) => InQueue::No,
            _ => InQueue::Unknown,
        };
        if pending.is_lost(in_queue) {
            pending.cancel().await;
            self.lost.extend(sessions);
            self.pending = None;
            return Ok(InQueue::No);
        }
        Ok(InQueue::Yes)
    }

    /// Returns the grant. The lease began at an unknown time after `sent`, so the holder has to
    /// count it from `sent`. If that would use up more than a quarter of the TTL, renews the lease
    /// first. Returns `None` if the renewal fails.
    async fn grant(
        &mut self,
        server: &Arc<Server>,
        request: &Request,
        taken: Taken,
        sent: Instant,
    ) -> Option<Grant> {
        if sent.elapsed() <= request.ttl / 4 {
            return Some(Grant::new(taken.fence, sent));
        }
        let since = Instant::now();
        let renewed = self.renew(server, request).await;
        matches!(renewed, Ok(Renewed::Yes)).then(|| Grant::new(taken.fence, since))
    }

    /// Ends a wait in progress, if there is one.
    pub(super) async fn end_pending(
        &mut self,
        server: &Arc<Server>,
        request: &Request,
    ) -> Result<End, StoreError> {
        let mut end = End::Natural;
        while let Some(pending) = &mut self.pending {
            let mut answer = None;
            if let Some(soon) = pending.ends_in() {
                answer = timeout(soon, pending.answer()).await.ok();
            }
            if answer.is_none() && pending.sessions().is_empty() {
                pending.cancel().await;
                self.lost.extend(pending.sessions());
                self.pending = None;
                break;
            }
            if answer.is_none() {
                end = End::Forced;
                server.end_waiting(request.id, &pending.sessions()).await?;
                answer = timeout(CANCEL_RETRY, pending.answer()).await.ok();
            }
            if let Some(answer) = answer {
                // The release that follows also frees what the wait has acquired.
                drop(self.finish(answer));
            }
        }
        Ok(end)
    }
}

/// How a wait ended.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum End {
    /// The wait ended by itself, or there was no wait.
    Natural,
    /// The wait was ended by `KILL QUERY`, which may arrive late and end the session's next
    /// statement.
    Forced,
}

/// An exchange with the server that may take a long time. It runs in its own task. So if the caller
/// stops waiting, neither the answer nor the session is lost.
pub(super) struct PendingWait {
    task: JoinHandle<Result<Answer, StoreError>>,
    sent_by: Arc<Mutex<Vec<u32>>>,
    sent: Instant,
    /// The wait's time limit on the server.
    patience: Duration,
    /// The result of the latest check of the waiter's place.
    checked: Option<InQueue>,
}

/// Whether a waiter is still in the queue, according to another connection.
#[derive(Clone, Copy, PartialEq, Eq)]
enum InQueue {
    Yes,
    No,
    /// The server did not say.
    Unknown,
}

impl PendingWait {
    pub(super) fn start(
        server: &Arc<Server>,
        own: Option<Session>,
        text: String,
        name: Name,
        patience: Duration,
    ) -> Self {
        // Read the clock before the task starts, because the server can start to count the TTL as
        // soon as the task runs.
        let sent = Instant::now();
        let sent_by = Arc::new(Mutex::default());
        let (noted, server) = (Arc::clone(&sent_by), Arc::clone(server));
        let task = tokio::spawn(async move {
            let exchange = server.take(own, &text, &name, &noted);
            let answer = timeout(patience + SLACK, exchange).await;
            answer.unwrap_or_else(|elapsed| Err(StoreError::interrupted(elapsed)))
        });
        Self { task, sent_by, sent, patience, checked: None }
    }

    /// Returns the answer. Cancel-safe: the exchange continues.
    pub(super) async fn answer(&mut self) -> Result<Answer, StoreError> {
        (&mut self.task).await.unwrap_or_else(|error| Err(StoreError::interrupted(error)))
    }

    /// If the exchange is about to end by itself, returns how long to wait for its end. MySQL's
    /// time limits are whole seconds, so the end may come up to a second late.
    fn ends_in(&self) -> Option<Duration> {
        let left = (self.sent + self.patience).saturating_duration_since(Instant::now());
        (left < Duration::from_secs(1)).then(|| left + Duration::from_millis(1200))
    }

    fn next_check(&self, ttl: Duration) -> Duration {
        match self.checked {
            None | Some(InQueue::No) => ttl.min(FIRST_CHECK),
            Some(InQueue::Unknown) => ttl.min(PROMPT),
            Some(InQueue::Yes) => CHECK_INTERVAL,
        }
    }

    /// Records the result of a check. Returns whether the waiter counts as lost. That is the case
    /// after two checks in a row have failed. After a single failure, the answer may be on its way,
    /// or the server may have been unreachable for a moment.
    fn is_lost(&mut self, in_queue: InQueue) -> bool {
        let has_failed = |checked| matches!(checked, Some(InQueue::No | InQueue::Unknown));
        let before = self.checked.replace(in_queue);
        has_failed(before) && has_failed(self.checked)
    }

    /// Returns the ids of the sessions in which the exchange may still run.
    pub(super) fn sessions(&self) -> Vec<u32> {
        self.sent_by.lock().clone()
    }

    /// Stops the exchange's task, which closes its session.
    pub(super) async fn cancel(&mut self) {
        self.task.abort();
        drop((&mut self.task).await);
    }
}

impl Server {
    /// Ends the waiting statements that the request `id` is running in `sessions`.
    ///
    /// After a restart, the server may have given a session's id to another client. So a statement
    /// is ended only if it contains the request's id.
    pub(super) async fn end_waiting(
        &self,
        id: RequestId,
        sessions: &[u32],
    ) -> Result<(), StoreError> {
        for session in self.waiting(id, sessions).await? {
            match self.ask(&format!("KILL QUERY {session}")).await {
                Err(error) if !error.is_refusal() => return Err(error),
                // The server refuses `KILL` if the session has ended meanwhile.
                _ => {}
            }
        }
        Ok(())
    }

    /// Returns which of `sessions` are waiting on behalf of the request `id`, according to the
    /// server.
    async fn waiting(&self, id: RequestId, sessions: &[u32]) -> Result<Vec<u32>, StoreError> {
        if sessions.is_empty() {
            return Ok(Vec::new());
        }
        let rows = self.ask(&waiting_for_sql(id, sessions)).await?;
        let numbers = rows.iter().filter_map(|row| number(row, 0));
        Ok(numbers.filter_map(|number| number.try_into().ok()).collect())
    }
}

/// Returns the text by which a waiter's statement is found in the server's process list.
pub(super) fn mark(id: RequestId) -> String {
    format!("lockset {id}")
}

fn waiting_for_sql(id: RequestId, sessions: &[u32]) -> String {
    let list: Vec<_> = sessions.iter().map(u32::to_string).collect();
    let list = list.join(", ");
    let mark = mark(id);
    format!(
        "SELECT id FROM information_schema.processlist \
         WHERE id IN ({list}) AND INSTR(info, '{mark}') > 0"
    )
}
