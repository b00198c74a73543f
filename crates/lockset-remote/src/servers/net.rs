//! Connection handling that is common to several kinds of servers. A connection is shared or kept
//! for reuse, and is replaced if the server is silent. An exchange (a request and its answer) is
//! repeated if the answer was lost.

pub(crate) mod addresses;

use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::Mutex as AsyncMutex;

use crate::clock::now;
use crate::mutex::Mutex;
use crate::process::Close;
use crate::store::{StoreError, Withdrawn};

/// A connection to a server, or a session on one.
pub(crate) trait Connection {
    /// Whether the connection can be used, as far as this process knows.
    fn works(&self) -> bool;
}

impl<C: Connection> Connection for Arc<C> {
    fn works(&self) -> bool {
        (**self).works()
    }
}

/// One connection for all exchanges with a server. It is opened for the first exchange, and is
/// replaced if it breaks.
pub(crate) struct Shared<C> {
    latest: Mutex<Option<C>>,
    /// Held while a connection is opened, so that concurrent callers open only one.
    opening: AsyncMutex<()>,
}

impl<C> Default for Shared<C> {
    fn default() -> Self {
        Self { latest: Mutex::default(), opening: AsyncMutex::default() }
    }
}

impl<C: Connection + Clone> Shared<C> {
    pub(crate) fn working(&self) -> Option<C> {
        self.read(C::clone)
    }

    /// Like [`working`](Self::working), for a caller that needs no clone. `read` runs under a mutex.
    pub(crate) fn read<T>(&self, read: impl FnOnce(&C) -> T) -> Option<T> {
        self.latest.lock().as_ref().filter(|connection| connection.works()).map(read)
    }

    /// Returns the connection. If there is no working connection, calls `open`, and all callers
    /// share the new connection. Cancel-safe.
    pub(crate) async fn get_or_open(
        &self,
        open: impl Future<Output = Result<C, StoreError>>,
    ) -> Result<C, StoreError> {
        if let Some(connection) = self.working() {
            return Ok(connection);
        }
        let _alone = self.opening.lock().await;
        if let Some(connection) = self.working() {
            return Ok(connection);
        }
        let connection = open.await?;
        Ok(self.offer(connection))
    }

    /// Makes this the shared connection, unless there is a working one. Returns the shared one.
    pub(crate) fn offer(&self, connection: C) -> C {
        let mut latest = self.latest.lock();
        let broken = latest.take_if(|latest| !latest.works());
        let shared = latest.get_or_insert_with(|| connection.clone()).clone();
        // Unlock before a connection is dropped.
        drop(latest);
        drop(broken);
        shared
    }
}

/// Sessions that hold no lock, kept for the next exchange.
pub(crate) struct Idle<C> {
    /// Each session, with the instant at which it became idle. The most recent one is at the end.
    sessions: Mutex<Vec<(C, Instant)>>,
}

impl<C> Default for Idle<C> {
    fn default() -> Self {
        Self { sessions: Mutex::default() }
    }
}

impl<C: Connection> Idle<C> {
    /// Takes the most recently used session that still works, if it was used less than `age` ago.
    /// Closes all older sessions, and any broken ones that the search passes.
    pub(crate) fn take(&self, age: Duration) -> Option<C> {
        let mut sessions = self.sessions.lock();
        let old = sessions.partition_point(|(_, since)| since.elapsed() >= age);
        let mut useless: Vec<_> = sessions.drain(..old).collect();
        let found = loop {
            match sessions.pop() {
                Some((session, _)) if session.works() => break Some(session),
                Some(other) => useless.push(other),
                None => break None,
            }
        };
        // Unlock before `useless` is dropped, because that closes connections.
        drop(sessions);
        found
    }

    /// Keeps a session for the next exchange, unless enough sessions are idle already.
    pub(crate) fn keep(&self, session: C) {
        let mut sessions = self.sessions.lock();
        // Remove sessions that have ended: `take` might never reach the oldest ones.
        let ended: Vec<_> = sessions.extract_if(.., |(session, _)| !session.works()).collect();
        if sessions.len() < MOST_IDLE && session.works() {
            sessions.push((session, Instant::now()));
        }
        drop(sessions);
        drop(ended);
    }

    /// Closes the oldest sessions, so that at most `most` are left.
    pub(crate) fn truncate(&self, most: usize) {
        let mut sessions = self.sessions.lock();
        let surplus = sessions.len().saturating_sub(most);
        let closed: Vec<_> = sessions.drain(..surplus).collect();
        drop(sessions);
        drop(closed);
    }

    /// Closes all sessions, because their server may have restarted.
    pub(crate) fn clear(&self) {
        let sessions = core::mem::take(&mut *self.sessions.lock());
        drop(sessions);
    }
}

impl<C: Connection + Send> Close for Idle<C> {
    fn close(&self) {
        self.clear();
    }
}

/// How many idle sessions are kept at most. The number is enough for the threads of a busy process.
/// It is kept small, because each session costs the server memory or even a process.
const MOST_IDLE: usize = 16;

/// Returns how long a reused idle session may take to answer before it counts as broken. A limit is
/// needed because a router may have forgotten the connection without reporting an error.
/// `time_limit` is how long the caller waits in total. At least half of that time is left to repeat
/// the exchange in a new session.
pub(crate) fn longest_silence(time_limit: Duration) -> Duration {
    (time_limit / 2).min(Duration::from_secs(2))
}

/// TCP keep-alive: when the system probes an idle connection, and when it closes the connection.
///
/// The probes also prevent routers and load balancers from forgetting the connection. Most of these
/// devices forget a connection after a minute or more without traffic.
pub(crate) const KEEPALIVE: Keepalive =
    Keepalive { idle: Duration::from_secs(20), interval: Duration::from_secs(5), probes: 3 };

pub(crate) struct Keepalive {
    /// The time without traffic before the first probe.
    pub(crate) idle: Duration,
    /// The time between two probes.
    pub(crate) interval: Duration,
    /// How many unanswered probes close the connection.
    pub(crate) probes: u32,
}

/// How long a server has left exchanges on a connection unanswered.
///
/// This is the total since the last answer, over all exchanges. Timing a single exchange is not
/// enough: with a short TTL, the exchange is given up before it can show that the server is silent.
pub(crate) struct Silence(Mutex<Unanswered>);

impl Silence {
    pub(crate) fn new() -> Self {
        Self(Mutex::new(Unanswered { answered: None, until: None, lasted: Duration::ZERO }))
    }

    /// Records an answer, even if its exchange was given up.
    pub(crate) fn end(&self) {
        *self.0.lock() = Unanswered::none();
    }

    pub(crate) fn latest_answer(&self) -> Option<Instant> {
        self.0.lock().answered
    }

    /// Records the start of an exchange. If the returned value is dropped before the
    /// [answer](InFlight::answered) arrives, the exchange counts as given up. If the server has
    /// been silent for too long by then, the drop calls `close`.
    pub(crate) fn begin<F: FnOnce()>(&self, close: F) -> InFlight<'_, F> {
        InFlight { silence: self, since: now(), close: Some(close) }
    }
}

/// If an exchange is given up after the server has been silent for longer than this, the connection
/// counts as broken. A working server answers faster. Waiting for an error is not enough: a router
/// that has forgotten the connection reports no error.
const LONGEST_SILENCE: Duration = Duration::from_millis(100);

struct Unanswered {
    answered: Option<Instant>,
    /// `lasted` includes the unanswered time up to this instant.
    until: Option<Instant>,
    lasted: Duration,
}

impl Unanswered {
    fn none() -> Self {
        let answered = Some(now());
        Self { answered, until: answered, lasted: Duration::ZERO }
    }

    /// Adds the time of an exchange that began at `since` and is dropped without an answer. If
    /// several exchanges overlap, adds the common time only once. Returns the total.
    fn add(&mut self, since: Instant) -> Duration {
        let now = now();
        self.lasted += now.saturating_duration_since(since.max(self.until.unwrap_or(since)));
        self.until = Some(now);
        self.lasted
    }
}

/// An exchange that has not been answered yet.
#[must_use = "an exchange that is dropped counts as unanswered"]
pub(crate) struct InFlight<'a, F: FnOnce()> {
    silence: &'a Silence,
    since: Instant,
    /// `None` once the answer has arrived.
    close: Option<F>,
}

impl<F: FnOnce()> InFlight<'_, F> {
    /// Records that the server has answered, whatever it said.
    pub(crate) fn answered(mut self) {
        self.close = None;
        self.silence.end();
    }
}

impl<F: FnOnce()> Drop for InFlight<'_, F> {
    fn drop(&mut self) {
        let Some(close) = self.close.take() else { return };
        let lasted = self.silence.0.lock().add(self.since);
        if lasted > LONGEST_SILENCE {
            close();
        }
    }
}

/// The earlier tries of an exchange that is repeated after a connection broke.
///
/// The server may have run a try whose answer was lost, so the exchange may run twice. That changes
/// what the next answer means: a repeated release may get the answer "not held" because the first
/// try has released the lock.
#[derive(Debug, Default)]
pub(crate) struct Tries {
    /// The error of the first try that the server may have run.
    in_doubt: Option<StoreError>,
}

impl Tries {
    pub(crate) fn failed(&mut self, error: StoreError) {
        if error.may_have_acted() {
            self.in_doubt.get_or_insert(error);
        }
    }

    /// Whether the server may have run one of the failed tries.
    pub(crate) fn may_have_run(&self) -> bool {
        self.in_doubt.is_some()
    }

    /// Returns the error of the whole exchange, whose last try failed with `last`. If the server
    /// may have run an earlier try, returns that try's error, because the outcome is unknown.
    pub(crate) fn error(self, last: StoreError) -> StoreError {
        self.in_doubt.unwrap_or(last)
    }
}

/// Returns the outcome of a release. If the release was repeated, the first try may have released
/// the lock, although its answer was lost.
#[expect(clippy::fn_params_excessive_bools, reason = "not a public function")]
pub(crate) fn withdrawn(is_freed: bool, is_repeated: bool) -> Result<Withdrawn, StoreError> {
    match (is_freed, is_repeated) {
        (true, _) => Ok(Withdrawn::Freed),
        (false, false) => Ok(Withdrawn::NotHeld),
        (false, true) => Err(StoreError::interrupted("the connection broke")),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

    use tokio::runtime::Builder;
    use tokio::time::advance;

    use super::*;

    const SHORT: Duration = Duration::from_millis(60);

    /// A connection with a number, which works until the test breaks it.
    #[derive(Clone)]
    struct Numbered(u32, Arc<AtomicBool>);

    impl Numbered {
        fn new(number: u32) -> Self {
            Self(number, Arc::default())
        }

        fn break_off(&self) {
            // Relaxed: one thread.
            self.1.store(true, Ordering::Relaxed);
        }
    }

    impl Connection for Numbered {
        fn works(&self) -> bool {
            // Relaxed: one thread.
            !self.1.load(Ordering::Relaxed)
        }
    }

    fn in_simulated_time<T>(test: impl Future<Output = T>) -> T {
        let mut runtime = Builder::new_current_thread();
        runtime.enable_time().start_paused(true).build().unwrap().block_on(test)
    }

    #[test]
    fn callers_share_connection_until_it_breaks() {
        let shared = Shared::default();
        let opened = AtomicU32::new(0);
        let open = || async {
            tokio::task::yield_now().await;
            // Relaxed: one thread.
            Ok(Numbered::new(opened.fetch_add(1, Ordering::Relaxed)))
        };
        in_simulated_time(async {
            let (one, other) = tokio::join!(shared.get_or_open(open()), shared.get_or_open(open()));
            assert_eq!(one.unwrap().0, 0);
            assert_eq!(other.unwrap().0, 0);
            shared.working().unwrap().break_off();
            assert!(shared.working().is_none());
            assert_eq!(shared.get_or_open(open()).await.unwrap().0, 1);
        });
    }

    #[test]
    fn offer_replaces_only_a_broken_connection() {
        let shared = Shared::default();
        let first = shared.offer(Numbered::new(0));
        assert_eq!(shared.offer(Numbered::new(1)).0, 0);
        first.break_off();
        assert_eq!(shared.offer(Numbered::new(2)).0, 2);
    }

    #[test]
    fn latest_working_session_is_taken_first() {
        let idle = Idle::default();
        let sessions: Vec<_> = (0..20).map(Numbered::new).collect();
        sessions.iter().cloned().for_each(|session| idle.keep(session));
        let last = MOST_IDLE - 1;
        sessions[last].break_off();
        let taken: Vec<_> = core::iter::from_fn(|| idle.take(Duration::MAX)).collect();
        let numbers: Vec<_> = taken.iter().map(|session| session.0 as usize).collect();
        assert_eq!(numbers, (0..last).rev().collect::<Vec<_>>());
        idle.keep(sessions[0].clone());
        assert!(idle.take(Duration::ZERO).is_none(), "a session that is too old was taken");
    }

    #[test]
    fn silence_adds_up_over_exchanges() {
        let silence = Silence::new();
        let closed = AtomicBool::new(false);
        // Relaxed: one thread.
        let begin = || silence.begin(|| closed.store(true, Ordering::Relaxed));
        // Relaxed: one thread.
        let is_closed = || closed.load(Ordering::Relaxed);
        in_simulated_time(async {
            let one = begin();
            let same_time = begin();
            advance(SHORT).await;
            drop((one, same_time));
            assert!(!is_closed(), "the time of two parallel exchanges was added twice");
            begin().answered();
            let next = begin();
            advance(SHORT).await;
            drop(next);
            assert!(!is_closed(), "the answer did not end the silence");
            let last = begin();
            advance(SHORT).await;
            drop(last);
            assert!(is_closed());
        });
    }

    #[test]
    fn lost_answer_leaves_outcome_unknown() {
        let mut tries = Tries::default();
        tries.failed(StoreError::unreachable("refused the connection"));
        assert!(!tries.may_have_run());
        tries.failed(StoreError::interrupted("the answer was lost"));
        assert!(tries.may_have_run());
        let error = tries.error(StoreError::unreachable("refused the connection"));
        assert!(error.may_have_acted(), "{error}");
    }
}
