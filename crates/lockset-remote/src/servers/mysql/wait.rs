//! Waits for `GET_LOCK`, a named lock for which the server queues the waiters. During the wait,
//! checks that the waiter is still in the server's queue.

use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::task::JoinHandle;
use tokio::time::timeout;

use super::Mysql;
use super::acquire::RequestSession;
use super::connection::{Answer, Server};
use super::hold_back;
use super::session::{REFUSES, SESSION, Session, Text, Token, first_number};
use super::sql::{Start, Take, Taken, mark};
use crate::mutex::Mutex;
use crate::request::{Request, RequestId};
use crate::servers::pool::Need;
use crate::store::{Grant, Pauses, StoreError, Wake};

/// The connection counts as dead if the answer is this much later than the wait's time limit.
/// Shorter delays are normal: the server may be busy, and a waiter that holds `GET_LOCK` pauses
/// before it checks the lock's row again.
const SLACK: Duration = Duration::from_secs(10);

/// A working server answers within this time, unless the statement waits for a lock.
const PROMPT: Duration = Duration::from_secs(5);

/// The time until the first check of a waiter's place in the queue. The time is short, because a
/// router may have forgotten the connection on which the statement was sent.
const FIRST_CHECK: Duration = Duration::from_secs(1);

/// The longest interval between two checks of a waiter's place. It is long, because each check costs
/// a round trip to the server. A waiter with a shorter TTL checks once in each TTL.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// How long to wait for a cancelled statement to end, before its whole session is ended. The
/// statement may not have reached the server yet.
const CANCELLATION: Duration = Duration::from_millis(200);

/// How long a wait may outlast its deadline before it is cancelled. MySQL would go on for up to a
/// second, which is longer than an exiting process waits.
const LATENESS: Duration = Duration::from_millis(100);

/// How long to wait for the answer to a try that was given up.
const TRY: Duration = Duration::from_millis(1200);

/// The least time limit of a wait. A limit of zero would make it a try.
const SHORTEST_WAIT: Duration = Duration::from_millis(50);

pub(super) async fn wait(
    store: &Mysql,
    request: &Request,
    round: u32,
    held: Duration,
) -> Result<Wake, StoreError> {
    let session = store.requests.get_or_insert(request);
    let mut session = session.lock().await;
    if session.is_queued() {
        return session.wait(store, request).await;
    }
    Pauses::COMMON.wait(round, held).await
}

impl RequestSession {
    fn is_queued(&self) -> bool {
        self.pending.is_some() || self.session.is_some()
    }

    /// Waits for the answer to the attempt. Makes another attempt if the request has acquired
    /// `GET_LOCK` while another request still holds the lease.
    async fn wait(&mut self, store: &Mysql, request: &Request) -> Result<Wake, StoreError> {
        let server = &store.server;
        loop {
            let pending = match &mut self.pending {
                Some(pending) => pending,
                None if self.session.is_some() => {
                    let until = self.until.map(|until| until - Instant::now().min(until));
                    let time_left = until.unwrap_or(Duration::MAX).max(SHORTEST_WAIT);
                    self.send(server, request, time_left, Start::AfterPause)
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
            let was_queued = pending.checked == Some(InQueue::Yes);
            let taken = self.finish(answer);
            if let Ok(taken) = &taken {
                store.lines.hold_back(request, taken.held_back.map(hold_back::error));
            }
            match taken {
                Ok(taken) if taken.ours && taken.turn => {
                    // The lease began at an unknown time after `sent`.
                    return Ok(Wake::Granted(Grant::new(taken.fence, sent)));
                }
                Ok(taken) if taken.turn => {}
                Ok(Taken { held_back: Some(time), .. }) => {
                    return Pauses::COMMON.wait(u32::MAX, time).await;
                }
                Ok(_) => return Ok(Wake::Retry),
                // The attempt was only slow, and the server has never accepted it.
                Err(error) if error.is_refusal() && !was_queued => return Err(error.ending_wait()),
                Err(error) if error.is_refusal() || error.is_not_now() => return Err(error),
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
        let Some(token) = pending.session() else {
            // The statement has not been sent yet, because there is no connection.
            return Err(StoreError::unreachable("the connection could not be opened"));
        };
        let time_limit = request.ttl.min(PROMPT);
        let in_queue =
            match timeout(time_limit, server.in_queue(request.id, token, time_limit)).await {
                Ok(Ok(in_queue)) => in_queue,
                // The server has refused the check temporarily, for example because it has no free
                // connection. The server is running, so its queue still exists.
                Ok(Err(error)) if error.is_not_now() => InQueue::Yes,
                _ => InQueue::Unknown,
            };
        if pending.is_lost(in_queue) {
            self.abandon_wait().await;
            return Ok(InQueue::No);
        }
        Ok(InQueue::Yes)
    }

    /// Ends a wait in progress, if there is one. The release that follows also frees what the wait
    /// has acquired.
    pub(super) async fn end_pending(
        &mut self,
        server: &Arc<Server>,
        request: &Request,
    ) -> Result<End, StoreError> {
        let Some(pending) = &mut self.pending else { return Ok(End::Natural) };
        let mut end = End::Natural;
        let mut answer = None;
        if let Some(soon) = pending.ends_in() {
            answer = timeout(soon, pending.answer()).await.ok();
        }
        if let Some(token) = pending.session().filter(|_| answer.is_none()) {
            let in_queue = server.in_queue(request.id, token, request.ttl).await?;
            let mut has_session = in_queue != InQueue::Gone;
            if in_queue == InQueue::Yes {
                end = End::Forced;
                has_session = server.cancel(request, token).await?;
            }
            if has_session {
                answer = timeout(CANCELLATION, pending.answer()).await.ok();
            }
        }
        match answer {
            Some(answer) => drop(self.finish(answer)),
            None => self.abandon_wait().await,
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
    sent_by: Arc<Mutex<Option<Token>>>,
    sent: Instant,
    /// The wait's time limit on the server.
    time_left: Duration,
    /// The result of the latest check of the waiter's place.
    checked: Option<InQueue>,
}

/// Whether a waiter is still in the queue, according to another connection.
#[derive(Clone, Copy, PartialEq, Eq)]
enum InQueue {
    Yes,
    /// The waiter's session does not wait. Its statement or its answer may be on its way.
    No,
    /// The primary has no such session, or there is no primary.
    Gone,
    /// The server did not say.
    Unknown,
}

impl PendingWait {
    pub(super) fn start(server: &Arc<Server>, own: Option<Session>, take: Take) -> Self {
        let time_left = take.time_left;
        // Read the clock before the task starts, because the server can start to count the TTL as
        // soon as the task runs.
        let sent = Instant::now();
        let sent_by = Arc::new(Mutex::default());
        let noted = Arc::clone(&sent_by);
        let server = Arc::clone(server);
        let task = tokio::spawn(async move {
            let exchange = server.take(own, &take, &noted);
            let answer = timeout(time_left + SLACK, exchange).await;
            answer.unwrap_or_else(|elapsed| Err(StoreError::interrupted(elapsed)))
        });
        Self { task, sent_by, sent, time_left, checked: None }
    }

    /// Returns the answer. Cancel-safe: the exchange continues.
    pub(super) async fn answer(&mut self) -> Result<Answer, StoreError> {
        (&mut self.task).await.unwrap_or_else(|error| Err(StoreError::interrupted(error)))
    }

    /// Returns how long to wait for the answer before the exchange is cancelled, if it may end by
    /// itself now. That saves its session.
    fn ends_in(&self) -> Option<Duration> {
        if self.time_left.is_zero() {
            // A try does not wait on the server, so a cancellation would not end it sooner.
            return Some(TRY);
        }
        (self.time_left < self.sent.elapsed() + LATENESS).then_some(LATENESS)
    }

    fn next_check(&self, ttl: Duration) -> Duration {
        match self.checked {
            None | Some(InQueue::No | InQueue::Gone) => ttl.min(FIRST_CHECK),
            Some(InQueue::Unknown) => ttl.min(PROMPT),
            Some(InQueue::Yes) => ttl.clamp(FIRST_CHECK, CHECK_INTERVAL),
        }
    }

    /// Records the result of a check. Returns whether the waiter counts as lost. That is the case
    /// if its session is gone, or two checks in a row have failed. After a single failure, the
    /// answer may be on its way, or the server may have been unreachable for a moment.
    fn is_lost(&mut self, in_queue: InQueue) -> bool {
        let has_failed = |checked| matches!(checked, Some(InQueue::No | InQueue::Unknown));
        let before = self.checked.replace(in_queue);
        in_queue == InQueue::Gone || (has_failed(before) && has_failed(self.checked))
    }

    /// Returns the session in which the exchange runs, or `None` if nothing has been sent yet.
    pub(super) fn session(&self) -> Option<Token> {
        *self.sent_by.lock()
    }

    /// Stops the exchange's task, which closes its session.
    pub(super) async fn cancel(&mut self) {
        self.task.abort();
        drop((&mut self.task).await);
    }
}

impl Server {
    /// Ends the waiting statement of `request` in the session of `token`. Returns whether that
    /// session still exists.
    async fn cancel(self: &Arc<Self>, request: &Request, token: Token) -> Result<bool, StoreError> {
        let lock = token.lock();
        let kill = format!("SET {SESSION} = IS_USED_LOCK({lock}); KILL QUERY {SESSION}");
        match self.ask(Need::Urgent, &Text::read(kill), request.ttl).await {
            Ok(_) => Ok(true),
            // The server refuses `KILL` if the session has ended meanwhile.
            Err(error) if error.is_refusal() => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Returns whether the session of `token` waits on behalf of the request `id`, according to the
    /// server.
    async fn in_queue(
        self: &Arc<Self>,
        id: RequestId,
        token: Token,
        time_limit: Duration,
    ) -> Result<InQueue, StoreError> {
        let lock = token.lock();
        let mark = mark(id);
        let text = Text::read(format!(
            "SET {SESSION} = IS_USED_LOCK({lock}); \
             SELECT {REFUSES} OR {SESSION} IS NULL, COUNT(*) FROM information_schema.processlist \
             WHERE id = {SESSION} AND INSTR(info, '{mark}') > 0"
        ));
        let rows = self.ask(Need::Urgent, &text, time_limit).await?;
        Ok(match [0, 1].map(|column| first_number(&rows, column)) {
            [Some(0), Some(0)] => InQueue::No,
            [Some(0), _] => InQueue::Yes,
            _ => InQueue::Gone,
        })
    }
}
