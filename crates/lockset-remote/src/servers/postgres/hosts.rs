//! Finds the primary among the hosts of a URL, and notices when another server has taken over.

use std::net::IpAddr;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout, timeout_at};
use tokio_postgres::config::Host;
use tokio_postgres::{Client, Config};

use super::config::{self, Settings};
use super::error::{NO_SESSION, ReadOnly};
use super::password::Passwords;
use super::server_checks::{FIRST_ANSWER, Facts, RECOVERED, facts};
use super::transport::{Link, Task, Transport, number, one};
use crate::clock::now;
use crate::mutex::Mutex;
use crate::servers::credentials::Secured;
use crate::servers::net::addresses::Addresses;
use crate::store::StoreError;

/// How often the other hosts are asked whether they have been promoted.
pub(super) const PRIMARY_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// How long the host that worked last may take before the others are asked too.
const HEAD_START: Duration = Duration::from_secs(1);

/// How long the other hosts may take once a primary has answered. One of them may be its successor.
const GRACE: Duration = Duration::from_millis(300);

/// A deposed primary is refused for this long after its successor was last reached. The time is
/// limited because an operator may discard the successor.
const DEPOSED_FOR: Duration = Duration::from_secs(60);

pub(super) struct Hosts {
    /// The settings for each host.
    configs: Vec<Config>,
    /// One for each host.
    addresses: Vec<Addresses>,
    passwords: Passwords,
    transport: Secured<Transport>,
    /// The primary that was reached last. Each session watches this, and ends if it is deposed.
    latest: watch::Sender<Option<Latest>>,
    /// The tasks that ask the other hosts. The sessions own them, so they end with the last one.
    promotion_watch: Mutex<Weak<Vec<Task>>>,
}

/// A new connection to a server that accepts writes.
pub(super) struct Primary {
    /// The position in the URL.
    pub(super) host: usize,
    pub(super) link: Link,
    pub(super) facts: Facts,
    pub(super) lineage: Lineage,
}

/// Which cluster a primary belongs to, and how many promotions came before it. Each is `None` if
/// the server does not tell.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Lineage {
    system: Option<i64>,
    pub(super) timeline: Option<i64>,
}

#[derive(Clone, Copy)]
struct Latest {
    host: usize,
    lineage: Lineage,
    reached: Instant,
}

impl Hosts {
    pub(super) fn new(settings: &Settings) -> Self {
        let configs = settings.hosts();
        let transport = settings.transport.clone();
        Self {
            addresses: configs.iter().map(|_| Addresses::default()).collect(),
            configs,
            passwords: settings.passwords.clone(),
            transport,
            latest: watch::Sender::new(None),
            promotion_watch: Mutex::default(),
        }
    }

    /// Returns the application name with which connections log in.
    pub(super) fn application(&self) -> &str {
        self.configs[0].get_application_name().unwrap_or_default()
    }

    /// Connects to a host, at the address at which a primary has answered last.
    pub(super) async fn connect(&self, host: usize) -> Result<Link, StoreError> {
        let connected = self.connect_at(host, self.addresses[host].chosen()).await;
        connected.map_err(|error| self.named(host, error))
    }

    /// Connects to the primary. If it has succeeded another one, ends the sessions on that one.
    pub(super) async fn primary(self: &Arc<Self>) -> Result<Primary, StoreError> {
        let primary = match self.watched_host() {
            _ if self.configs.len() == 1 => self.dial(0).await?,
            None => self.survey().await?,
            Some(host) => {
                let others = async {
                    sleep(HEAD_START).await;
                    self.survey().await
                };
                let first = tokio::select! {
                    dialed = self.dial(host) => dialed.ok(),
                    surveyed = others => Some(surveyed?),
                };
                match first {
                    Some(primary) => primary,
                    None => self.survey().await?,
                }
            }
        };
        self.adopt(primary.host, primary.lineage)?;
        Ok(primary)
    }

    /// Returns a connection to the primary if its database lacks `table`. A store's ordinary
    /// connections create their tables, which a look at the locks should not do.
    pub(super) async fn primary_without(
        self: &Arc<Self>,
        table: &str,
    ) -> Result<Option<Primary>, StoreError> {
        let primary = self.primary().await?;
        let ask = format!("SELECT 1 WHERE to_regclass('{table}') IS NULL");
        // The ordinary connection explains an error.
        let rows = primary.link.client.query_typed(&ask, &[]).await.unwrap_or_default();
        Ok((!rows.is_empty()).then_some(primary))
    }

    /// Returns a future that resolves once a successor of this primary is known. While the future
    /// exists, the other hosts are watched.
    pub(super) fn deposed(self: &Arc<Self>, lineage: Lineage) -> impl Future<Output = ()> + use<> {
        let promotion_watch = (self.configs.len() > 1).then(|| self.promotion_watch());
        let mut latest = self.latest.subscribe();
        async move {
            let is_deposed =
                |latest: &Option<Latest>| latest.is_some_and(|it| it.lineage.succeeds(lineage));
            drop(latest.wait_for(is_deposed).await);
            drop(promotion_watch);
        }
    }

    /// Keeps watching the other hosts while the last session is replaced. The new session then need
    /// not wait for a host that hangs.
    pub(super) fn keep_watching(&self) -> Option<Arc<Vec<Task>>> {
        self.promotion_watch.lock().upgrade()
    }

    /// Returns the host that worked last, if a promotion of another host would have been noticed.
    fn watched_host(&self) -> Option<usize> {
        let is_watched = self.promotion_watch.lock().strong_count() > 0;
        self.latest.borrow().filter(|_| is_watched).map(|latest| latest.host)
    }

    async fn connect_at(&self, host: usize, ip: Option<IpAddr>) -> Result<Link, StoreError> {
        let connected = self.log_in(host, ip);
        match self.configs[host].get_connect_timeout() {
            // The client's own limit does not include the login.
            Some(limit) if self.configs.len() > 1 => {
                timeout(*limit, connected).await.unwrap_or_else(|_| {
                    Err(StoreError::unreachable(format!("no login within {limit:?}")).timed_out())
                })
            }
            _ => connected.await,
        }
    }

    /// Connects with the current password and certificates.
    async fn log_in(&self, host: usize, ip: Option<IpAddr>) -> Result<Link, StoreError> {
        let mut config = self.configs[host].clone();
        if let Some(ip) = ip {
            config.hostaddr(ip);
        }
        if let Some(password) = self.passwords.current(host) {
            config.password(password);
        }
        self.transport.current().connect(&config).await
    }

    /// Connects to a primary at any address of a host.
    async fn dial(self: &Arc<Self>, host: usize) -> Result<Primary, StoreError> {
        let config = &self.configs[host];
        let dial = |ip| Arc::clone(self).dial_at(host, ip);
        match (config.get_hosts(), config.get_hostaddrs()) {
            ([Host::Tcp(name)], []) => {
                let limit = config.get_connect_timeout().copied().unwrap_or(Duration::MAX);
                self.addresses[host].connect(name, limit, dial, |_| true).await
            }
            _ => dial(None).await,
        }
    }

    async fn dial_at(
        self: Arc<Self>,
        host: usize,
        ip: Option<IpAddr>,
    ) -> Result<Primary, StoreError> {
        let link = self.connect_at(host, ip).await?;
        let answered = timeout(FIRST_ANSWER, examine(&link.client)).await;
        let (facts, lineage) = answered.map_err(|_| StoreError::not_now(NO_SESSION))??;
        if facts.is_standby || facts.is_read_only {
            return Err(StoreError::not_now(ReadOnly));
        }
        Ok(Primary { host, link, facts, lineage })
    }

    /// Dials all hosts at once. Of several primaries, returns the one that was promoted last, or
    /// else the first in the URL.
    async fn survey(self: &Arc<Self>) -> Result<Primary, StoreError> {
        let mut dialing = JoinSet::new();
        for host in 0..self.configs.len() {
            let hosts = Arc::clone(self);
            dialing.spawn(async move { hosts.dial(host).await.map_err(|error| (host, error)) });
        }
        let mut primaries = Vec::new();
        let mut errors = Vec::new();
        let mut until = None::<Instant>;
        loop {
            let next = match until {
                Some(until) => timeout_at(until.into(), dialing.join_next()).await.ok().flatten(),
                None => dialing.join_next().await,
            };
            match next.transpose().map_err(StoreError::unreachable)? {
                Some(Ok(primary)) => {
                    until.get_or_insert(now() + GRACE);
                    primaries.push(primary);
                }
                Some(Err((host, error))) => errors.push(self.named(host, error.for_another())),
                None => break,
            }
        }
        primaries.sort_by_key(|primary| primary.host);
        let later = |one: Primary, other: Primary| {
            if other.lineage.succeeds(one.lineage) { other } else { one }
        };
        primaries.into_iter().reduce(later).ok_or_else(|| StoreError::of_many(&errors, 1))
    }

    /// Names the host that has failed, if the URL has several.
    fn named(&self, host: usize, error: StoreError) -> StoreError {
        if self.configs.len() > 1 { error.at(config::label(&self.configs[host])) } else { error }
    }

    /// Records that `host` is the primary, unless its successor is known.
    fn adopt(&self, host: usize, lineage: Lineage) -> Result<(), StoreError> {
        let reached = now();
        let mut is_deposed = false;
        self.latest.send_if_modified(|latest| {
            is_deposed = latest.is_some_and(|it| {
                it.lineage.succeeds(lineage) && reached < it.reached + DEPOSED_FOR
            });
            // The sessions are woken only if the primary has changed.
            !is_deposed
                && latest
                    .replace(Latest { host, lineage, reached })
                    .is_none_or(|before| before.lineage != lineage)
        });
        if is_deposed {
            return Err(StoreError::not_now("a standby has been promoted in this server's place"));
        }
        Ok(())
    }

    fn promotion_watch(self: &Arc<Self>) -> Arc<Vec<Task>> {
        let mut promotion_watch = self.promotion_watch.lock();
        promotion_watch.upgrade().unwrap_or_else(|| {
            let watch = |host| Task::spawn(Arc::clone(self).watch(host));
            let tasks = Arc::new((0..self.configs.len()).map(watch).collect());
            *promotion_watch = Arc::downgrade(&tasks);
            tasks
        })
    }

    /// Adopts `host` as soon as it has succeeded the latest primary. An old primary may still accept
    /// writes, and then has no way to tell its clients.
    async fn watch(self: Arc<Self>, host: usize) {
        let mut kept = None::<Link>;
        loop {
            sleep(PRIMARY_CHECK_INTERVAL).await;
            let link = kept.take().filter(|link| !link.client.is_closed());
            let Some(latest) = self.latest.borrow().filter(|latest| latest.host != host) else {
                continue;
            };
            let asked = async {
                let link = match link {
                    Some(link) => link,
                    None => self.log_in(host, self.addresses[host].chosen()).await?,
                };
                Ok::<_, StoreError>((Lineage::ask(&link.client).await?, link))
            };
            let Ok(Ok((lineage, link))) = timeout(FIRST_ANSWER, asked).await else { continue };
            kept = Some(link);
            if lineage.succeeds(latest.lineage) {
                drop(self.adopt(host, lineage));
            }
        }
    }
}

const SYSTEM: &str = "SELECT system_identifier FROM pg_control_system()";

/// The control file has the new timeline only after the next checkpoint.
const TIMELINE: &str =
    "SELECT ('x' || left(pg_walfile_name(pg_current_wal_lsn()), 8))::bit(32)::bigint
    WHERE NOT pg_is_in_recovery()";

/// Asks a new connection about its server. A pooler may allow no transaction, and without one,
/// statements must not be sent together: see `sessions/pipeline.rs`.
async fn examine(client: &Client) -> Result<(Facts, Lineage), StoreError> {
    let facts = facts();
    let all = format!(
        "{facts}, ({SYSTEM}) AS system, ({TIMELINE}) AS timeline, ({RECOVERED}) AS recovered"
    );
    match one(client.query_typed(&all, &[]).await) {
        Ok(row) => {
            let [system, timeline, recovered] =
                ["system", "timeline", "recovered"].map(|it| row.try_get(it).ok());
            Ok((Facts::read(&row, recovered)?, Lineage { system, timeline }))
        }
        // Managed servers lack some of these functions, or forbid them.
        Err(error) if error.is_refusal() => {
            let recovered = number(client, RECOVERED).await?;
            let facts = Facts::read(&one(client.query_typed(&facts, &[]).await)?, recovered)?;
            Ok((facts, Lineage::ask(client).await?))
        }
        Err(error) => Err(error),
    }
}

impl Lineage {
    async fn ask(client: &Client) -> Result<Self, StoreError> {
        Ok(Self {
            system: number(client, SYSTEM).await?,
            timeline: number(client, TIMELINE).await?,
        })
    }

    fn succeeds(self, other: Self) -> bool {
        self.system == other.system && other.timeline.is_some() && self.timeline > other.timeline
    }
}
