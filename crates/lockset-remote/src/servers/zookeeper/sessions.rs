//! The sessions of a store: which session a lease belongs to, and how long a request waits for one.

use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::Mutex as AsyncMutex;
use tokio::time::{sleep, timeout_at};

use super::budget::{self, Reservation};
use super::config::Ensemble;
use super::connection::{Session, Transport};
use super::probe::{Finding, Probe};
use crate::clock::now;
use crate::mutex::Mutex;
use crate::process::{Close, close_at_exit};
use crate::servers::session_ttls::session_ttl;
use crate::store::StoreError;

/// The TTL of a session that is created only to read, to revoke or to record a slot.
const ANY_TTL: Duration = Duration::from_secs(10);

/// A session that has not been used for this long is closed when another session is needed.
const IDLE: Duration = Duration::from_secs(60);

/// The most sessions of a store. Each has a connection, and by default a server accepts 60
/// connections from one address (`maxClientCnxns`).
const MOST_SESSIONS: usize = 32;

/// Returns how long the engine lets one exchange take.
pub(super) fn time_limit(ttl: Duration) -> Duration {
    ttl.min(Duration::from_secs(5))
}

/// Returns until when a request waits for a connection. Most elections of a ZooKeeper leader take
/// less time. This wait ends before the whole exchange times out. So the caller gets an error which
/// says that nothing was sent, and which is more precise than a timeout.
pub(super) fn connect_deadline(ttl: Duration) -> Instant {
    now() + time_limit(ttl) * 3 / 4
}

/// The sessions with one ensemble (a group of ZooKeeper servers).
pub(super) struct Sessions {
    pub(super) ensemble: Ensemble,
    transport: Transport,
    entries: Arc<Entries>,
    /// Held while a session is created, so that concurrent requests share that session.
    connecting: AsyncMutex<()>,
    probe: Probe,
}

/// Oldest first. A request takes the first that suits it, so later sessions fall idle first.
#[derive(Default)]
struct Entries(Mutex<Vec<Entry>>);

struct Entry {
    session: Arc<Session>,
    /// The TTL for which the session was requested.
    ttl: Duration,
    used: Instant,
}

/// The result of the search for a session.
enum Found<R> {
    /// A session, and the room that the caller has in it.
    Session(Arc<Session>, R),
    /// A session with this TTL has to be created.
    Missing(Duration),
}

impl Sessions {
    pub(super) fn new(ensemble: Ensemble, transport: Transport) -> Self {
        Self {
            ensemble,
            transport,
            entries: Arc::default(),
            connecting: AsyncMutex::new(()),
            probe: Probe::default(),
        }
    }

    /// Returns a copy that has the same servers, but no sessions.
    pub(super) fn reopen(&self) -> Self {
        Self::new(self.ensemble.clone(), self.transport.clone())
    }

    /// Returns a connected session for leases of this TTL, and room in it for a request for `lock`.
    pub(super) async fn of(
        &self,
        ttl: Duration,
        lock: &str,
        until: Instant,
    ) -> Result<(Arc<Session>, Reservation), StoreError> {
        let admit = |session: &Session| {
            session.check_ttl(ttl)?;
            Ok(session.budget.reserve(lock))
        };
        self.shared(until, |living| session_ttl(ttl, living), admit).await
    }

    /// Returns any connected session. Creates one if there is none.
    pub(super) async fn any(&self) -> Result<Arc<Session>, StoreError> {
        let longest = |living: &[Duration]| living.iter().copied().max().unwrap_or(ANY_TTL);
        let (session, ()) =
            self.shared(connect_deadline(ANY_TTL), longest, |_| Ok(Some(()))).await?;
        Ok(session)
    }

    /// Returns a session that has a connection, if there is one.
    pub(super) fn connected_now(&self) -> Option<Arc<Session>> {
        let entries = self.entries.0.lock();
        let connected = entries.iter().find(|entry| entry.session.is_connected());
        connected.map(|entry| Arc::clone(&entry.session))
    }

    /// Waits until `session` is connected or has ended.
    pub(super) async fn connected(
        &self,
        session: &Session,
        until: Instant,
    ) -> Result<(), StoreError> {
        self.connecting(until, session.connected_or_over()).await
    }

    /// Returns a session whose TTL `choose` picks, given the TTLs of the living sessions, and the
    /// room that `admit` has found in it. Creates a session if none of that TTL has room.
    async fn shared<R>(
        &self,
        until: Instant,
        choose: impl Fn(&[Duration]) -> Duration,
        admit: impl Fn(&Session) -> Result<Option<R>, StoreError>,
    ) -> Result<(Arc<Session>, R), StoreError> {
        if let Found::Session(session, room) = self.living(&choose, &admit)? {
            self.connected(&session, until).await?;
            session.refresh_login();
            return Ok((session, room));
        }
        let begun = self.connecting(until, async {
            let _alone = self.connecting.lock().await;
            self.entries.close_unused(IDLE);
            match self.living(&choose, &admit)? {
                Found::Session(session, room) => Ok((session, room)),
                Found::Missing(ttl) => self.begin(ttl, &admit).await,
            }
        });
        // The server may allow no further connection, so make room for the next try.
        begun.await.inspect_err(|_| self.entries.close_unused(Duration::ZERO))?
    }

    /// Looks for a session of the chosen TTL that has room.
    fn living<R>(
        &self,
        choose: impl Fn(&[Duration]) -> Duration,
        admit: impl Fn(&Session) -> Result<Option<R>, StoreError>,
    ) -> Result<Found<R>, StoreError> {
        let mut entries = self.entries.0.lock();
        entries.retain(|entry| !entry.session.is_over());
        let mut ttls: Vec<_> = entries.iter().map(|entry| entry.ttl).collect();
        ttls.sort_unstable();
        ttls.dedup();
        let ttl = choose(&ttls);
        for entry in entries.iter_mut().filter(|entry| entry.ttl == ttl) {
            if let Some(room) = admit(&entry.session)? {
                entry.used = now();
                return Ok(Found::Session(Arc::clone(&entry.session), room));
            }
        }
        Ok(Found::Missing(ttl))
    }

    /// Creates a session, unless [`MOST_SESSIONS`] are in use. The caller holds `connecting`.
    async fn begin<R>(
        &self,
        ttl: Duration,
        admit: impl Fn(&Session) -> Result<Option<R>, StoreError>,
    ) -> Result<(Arc<Session>, R), StoreError> {
        let kib = budget::BYTES >> 10;
        let is_at_limit = || self.entries.0.lock().len() >= MOST_SESSIONS;
        if is_at_limit() {
            self.entries.close_unused(Duration::ZERO);
        }
        if is_at_limit() {
            return Err(StoreError::refused(format!(
                "this store has too many holders and waiters: it opens at most {MOST_SESSIONS} \
                 sessions, each for {kib} KiB of paths; release some locks, use shorter names, or \
                 open a second store"
            )));
        }
        let session = Arc::new(Session::begin(&self.ensemble, &self.transport, ttl).await?);
        let room = admit(&session)?.ok_or_else(|| {
            let why = format!("the lock's path is too long for a session's {kib} KiB of paths");
            StoreError::refused(why)
        })?;
        self.entries.0.lock().push(Entry { session: Arc::clone(&session), ttl, used: now() });
        close_at_exit(&self.entries);
        Ok((session, room))
    }

    /// Awaits a connection, but only until the given time. The error then says whether the servers
    /// refuse temporarily, or cannot be reached.
    async fn connecting<T>(
        &self,
        until: Instant,
        connection: impl Future<Output = T>,
    ) -> Result<T, StoreError> {
        let probe = async {
            sleep(until.saturating_duration_since(now()) / 3).await;
            self.probe.start(&self.ensemble.hosts, until.saturating_duration_since(now()));
            self.transport.rejection(&self.ensemble.hosts).await
        };
        let connected = tokio::select! {
            biased;
            connected = timeout_at(until.into(), connection) => connected,
            rejection = probe => return Err(rejection),
        };
        let no_answer = || self.probe.explain(&self.transport.no_answer());
        let reason = |finding: Finding| self.probe.explain(finding.reason());
        connected.map_err(|_| match self.probe.finding() {
            // The URL asks for TLS on a port without TLS.
            Some(Finding::Serves) if !matches!(self.transport, Transport::Plain) => {
                StoreError::unreachable(no_answer())
            }
            Some(finding @ Finding::Serves) => StoreError::not_now(reason(finding)).timed_out(),
            Some(finding) => StoreError::not_now(reason(finding)),
            None if self.probe.has_met_silence() => {
                StoreError::unreachable(no_answer()).timed_out()
            }
            None => StoreError::unreachable(no_answer()),
        })
    }
}

impl Entries {
    /// Closes the sessions that have no request, and were not asked for within `time`.
    fn close_unused(&self, time: Duration) {
        let is_used = |entry: &Entry| Arc::strong_count(&entry.session) > 1;
        self.0.lock().retain(|entry| is_used(entry) || entry.used + time > now());
    }
}

impl Close for Entries {
    fn close(&self) {
        self.close_unused(Duration::ZERO);
    }
}
