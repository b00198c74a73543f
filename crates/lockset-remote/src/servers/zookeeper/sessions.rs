//! The sessions of a store: which session a lease belongs to, and how long a request waits for one.

use core::future::pending;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::Mutex as AsyncMutex;
use tokio::time::{sleep, timeout_at};

use super::config::Ensemble;
use super::connection::{Session, Transport};
use super::probe::{Finding, Probe};
use crate::clock::now;
use crate::mutex::Mutex;
use crate::servers::session_ttls::session_ttl;
use crate::store::StoreError;

/// The TTL of a session that is created only to read, to revoke or to record a slot.
const ANY_TTL: Duration = Duration::from_secs(10);

/// A session that has not been used for this long is closed when another session is needed.
const IDLE: Duration = Duration::from_secs(60);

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
    /// By the TTL for which each session was requested.
    by_ttl: Mutex<HashMap<Duration, Entry>>,
    /// Held while a session is created, so that concurrent requests share that session.
    connecting: AsyncMutex<()>,
    probe: Probe,
}

struct Entry {
    session: Arc<Session>,
    used: Instant,
}

impl Sessions {
    pub(super) fn new(ensemble: Ensemble, transport: Transport) -> Self {
        Self {
            ensemble,
            transport,
            by_ttl: Mutex::default(),
            connecting: AsyncMutex::new(()),
            probe: Probe::default(),
        }
    }

    /// Returns a copy that has the same servers, but no sessions.
    pub(super) fn reopen(&self) -> Self {
        Self::new(self.ensemble.clone(), self.transport.clone())
    }

    /// Returns a connected session for leases of this TTL.
    pub(super) async fn of(
        &self,
        ttl: Duration,
        until: Instant,
    ) -> Result<Arc<Session>, StoreError> {
        self.shared(until, |living| session_ttl(ttl, living), |new| new.check_ttl(ttl)).await
    }

    /// Returns any connected session. Creates one if there is none.
    pub(super) async fn any(&self) -> Result<Arc<Session>, StoreError> {
        let longest = |living: &[Duration]| living.iter().copied().max().unwrap_or(ANY_TTL);
        self.shared(connect_deadline(ANY_TTL), longest, |_| Ok(())).await
    }

    /// Waits until `session` is connected or has ended.
    pub(super) async fn connected(
        &self,
        session: &Session,
        until: Instant,
    ) -> Result<(), StoreError> {
        self.connecting(until, session.connected_or_over()).await
    }

    /// Returns the session whose TTL `choose` picks, given the TTLs of the living sessions. Creates
    /// that session if needed. Fails if the session does not pass `check`.
    async fn shared(
        &self,
        until: Instant,
        choose: impl Fn(&[Duration]) -> Duration,
        check: impl Fn(&Session) -> Result<(), StoreError>,
    ) -> Result<Arc<Session>, StoreError> {
        if let Ok(session) = self.living(&choose) {
            check(&session)?;
            self.connected(&session, until).await?;
            return Ok(session);
        }
        let begun = self.connecting(until, async {
            let _alone = self.connecting.lock().await;
            self.close_unused(IDLE);
            let (session, new_ttl) = match self.living(&choose) {
                Ok(session) => (session, None),
                Err(ttl) => {
                    let session = Session::begin(&self.ensemble, &self.transport, ttl).await?;
                    (Arc::new(session), Some(ttl))
                }
            };
            check(&session)?;
            if let Some(ttl) = new_ttl {
                let entry = Entry { session: Arc::clone(&session), used: now() };
                self.by_ttl.lock().insert(ttl, entry);
            }
            Ok(session)
        });
        // The server may allow no further connection, so make room for the next try.
        begun.await.inspect_err(|_| self.close_unused(Duration::ZERO))?
    }

    /// Returns the chosen session, or its TTL if there is no such session.
    fn living(&self, choose: impl Fn(&[Duration]) -> Duration) -> Result<Arc<Session>, Duration> {
        let mut sessions = self.by_ttl.lock();
        sessions.retain(|_, entry| !entry.session.is_over());
        let ttl = choose(&sessions.keys().copied().collect::<Vec<_>>());
        let entry = sessions.get_mut(&ttl).ok_or(ttl)?;
        entry.used = now();
        Ok(Arc::clone(&entry.session))
    }

    /// Closes the sessions that have no request, and were not asked for within `time`.
    fn close_unused(&self, time: Duration) {
        let is_used = |entry: &Entry| Arc::strong_count(&entry.session) > 1;
        self.by_ttl.lock().retain(|_, entry| is_used(entry) || entry.used + time > now());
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
            self.probe.start(&self.ensemble.hosts);
            pending().await
        };
        let connected = tokio::select! {
            biased;
            connected = timeout_at(until.into(), connection) => connected,
            never = probe => never,
        };
        connected.map_err(|_| match self.probe.finding() {
            // The URL asks for TLS on a port without TLS.
            Some(Finding::Serves) if !matches!(self.transport, Transport::Plain) => {
                StoreError::unreachable(self.transport.no_answer())
            }
            Some(finding) => StoreError::not_now(finding.reason()),
            None => StoreError::unreachable(self.transport.no_answer()),
        })
    }
}
