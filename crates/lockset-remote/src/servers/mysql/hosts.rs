//! Finds the primary, the server that accepts writes, among the hosts of a URL.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::{Instant, timeout, timeout_at};

use super::config::Config;
use super::login::Logins;
use super::session::Session;
use crate::mutex::Mutex;
use crate::servers::net::addresses::Addresses;
use crate::servers::net::longest_silence;
use crate::store::StoreError;
use crate::url::host_of;

/// How long a host may take to open a session before the other hosts are asked too. Also how long
/// the other hosts have to answer once a primary is found.
const HESITATION: Duration = Duration::from_millis(300);

pub(super) struct Hosts {
    pub(super) config: Arc<Config>,
    /// One for each host.
    logins: Arc<[Logins]>,
    /// One for each host.
    addresses: Arc<[Addresses]>,
    primary: Mutex<Option<Primary>>,
}

/// The latest server that was found to accept writes.
struct Primary {
    /// The index of its host. `None` once the server has been silent, broken or read-only.
    host: Option<usize>,
    identity: String,
    /// Shared with its sessions.
    is_deposed: Arc<AtomicBool>,
}

impl Hosts {
    pub(super) fn new(config: Config) -> Self {
        let logins = config.hosts.iter().map(|_| Logins::default()).collect();
        let addresses = config.hosts.iter().map(|_| Addresses::default()).collect();
        Self { config: Arc::new(config), logins, addresses, primary: Mutex::default() }
    }

    /// Opens a session on the primary. If there is none, returns a session on a server that only
    /// reads. `time_limit` is how long the caller waits for its exchange.
    pub(super) async fn connect(&self, time_limit: Duration) -> Result<Session, StoreError> {
        if self.config.hosts.len() == 1 {
            return Ok(self.adopt(0, self.open(0, time_limit).await?));
        }
        let hesitation = HESITATION.min(time_limit / 4);
        let known = self.primary.lock().as_ref().and_then(|primary| primary.host);
        if let Some(host) = known
            && let Ok(Ok(session)) = timeout(hesitation, self.open(host, time_limit)).await
            && session.is_writable
        {
            return Ok(self.adopt(host, session));
        }
        self.doubt();
        self.search(hesitation, time_limit).await
    }

    /// Makes the next connection ask all hosts.
    pub(super) fn doubt(&self) {
        if let Some(primary) = &mut *self.primary.lock() {
            primary.host = None;
        }
    }

    /// Connects to all hosts at once, so that one that hangs hides no other. The remaining hosts
    /// have `hesitation` to answer after a primary, and longer after a server that only reads.
    async fn search(
        &self,
        hesitation: Duration,
        time_limit: Duration,
    ) -> Result<Session, StoreError> {
        let silence = longest_silence(time_limit);
        let mut opening = JoinSet::new();
        for host in 0..self.config.hosts.len() {
            let open = self.open(host, time_limit);
            opening.spawn(async move { (host, open.await) });
        }
        let mut best: Option<(usize, Session)> = None;
        let mut errors = Vec::new();
        let mut until = None;
        loop {
            let next = match until {
                Some(until) => timeout_at(until, opening.join_next()).await.ok().flatten(),
                None => opening.join_next().await,
            };
            let Some(next) = next else { break };
            let (host, opened) = next.map_err(StoreError::unreachable)?;
            match (opened, &best) {
                (Ok(session), Some((other, found))) if found.is_writable => {
                    if session.is_writable && session.identity != found.identity {
                        return Err(self.two_primaries(*other, host));
                    }
                }
                (Ok(session), _) => {
                    let wait = if session.is_writable { hesitation } else { silence };
                    until = Some(Instant::now() + wait);
                    best = Some((host, session));
                }
                (Err(error), _) => errors.push(error.for_another().at(self.address(host))),
            }
        }
        match best {
            Some((host, session)) => Ok(self.adopt(host, session)),
            None => Err(StoreError::of_many(&errors, 1)),
        }
    }

    fn open(
        &self,
        host: usize,
        time_limit: Duration,
    ) -> impl Future<Output = Result<Session, StoreError>> + use<> {
        let config = Arc::clone(&self.config);
        let logins = Arc::clone(&self.logins);
        let addresses = Arc::clone(&self.addresses);
        async move {
            let open = |ip| {
                let config = Arc::clone(&config);
                let logins = Arc::clone(&logins);
                async move { logins[host].open(config.current(host, ip), &config, time_limit).await }
            };
            if config.hosts[host].socket().is_some() {
                return open(None).await;
            }
            let name = host_of(&config.addresses[host]);
            addresses[host].connect(name, time_limit, open, |session| session.is_writable).await
        }
    }

    /// If the session's server accepts writes, records it as the primary. Sessions on an earlier
    /// primary are then not used again.
    fn adopt(&self, host: usize, mut session: Session) -> Session {
        if !session.is_writable {
            return session;
        }
        let mut primary = self.primary.lock();
        match primary.take() {
            Some(same) if same.identity == session.identity => session.is_deposed = same.is_deposed,
            // Relaxed: the flag guards no other data.
            Some(earlier) => earlier.is_deposed.store(true, Ordering::Relaxed),
            None => {}
        }
        *primary = Some(Primary {
            host: Some(host),
            identity: session.identity.clone(),
            is_deposed: Arc::clone(&session.is_deposed),
        });
        session
    }

    fn two_primaries(&self, one: usize, other: usize) -> StoreError {
        let [one, other] = [one, other].map(|host| self.address(host));
        StoreError::not_now(format!(
            "{one} and {other} both accept writes, so each could grant the same lock; set \
             `read_only` on one of them, or remove it from the URL"
        ))
    }

    fn address(&self, host: usize) -> &str {
        &self.config.addresses[host]
    }
}
