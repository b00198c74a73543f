//! The connection to one sentinel, and what that sentinel says about the master.

use core::convert::Infallible;
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use redis::aio::MultiplexedConnection;
use redis::{
    AsyncConnectionConfig, ConnectionAddr, FromRedisValue, PushInfo, PushKind, RedisResult,
};
use tokio::sync::Mutex as AsyncMutex;
use tokio::time::timeout;

use super::Place;
use crate::mutex::Mutex;
use crate::servers::credentials::failed_login;
use crate::servers::redis::connection::Address;
use crate::servers::redis::error::{lacks_permission, not_connected_to_sentinel};
use crate::store::StoreError;

/// How long a sentinel may take to answer on an open connection.
const TIME_LIMIT: Duration = Duration::from_millis(500);

/// How long a sentinel may take to accept a connection and answer on it. With TLS, that takes about
/// six round trips.
const CONNECTING: Duration = Duration::from_secs(3);

/// The same right after its connection has failed. The sentinel may hang, and renewals wait for it.
/// If it is only far away, the next question has the full time.
const RECONNECTING: Duration = Duration::from_secs(1);

/// The steps of a failover in which the old master is still named, but no longer safe. Before them,
/// the sentinel waits to be elected, perhaps in vain. After them, it names the new master.
const PROMOTING: [&str; 3] = ["select_slave", "send_slaveof_noone", "wait_promotion"];

/// What a sentinel says about the master. A user who may only ask for the address gets defaults for
/// the rest.
pub(super) struct Report {
    /// The sentinel's id, or else its address.
    pub(super) id: String,
    pub(super) place: Place,
    /// The number of the failover that made this server the master.
    pub(super) epoch: u64,
    pub(super) is_promoting: bool,
    /// Whether the sentinel cannot reach the master.
    pub(super) is_down: bool,
    pub(super) replicas: Option<u32>,
    /// How many sentinels watch the master.
    pub(super) sentinels: Option<usize>,
    /// The other sentinels, if there are more than the URL lists.
    pub(super) others: Vec<Place>,
}

/// # Notes about memory ordering
///
/// The flags guard no other data, so all their accesses are relaxed.
pub(super) struct Sentinel {
    address: Address,
    /// Locked while the sentinel is asked.
    line: Arc<AsyncMutex<Option<Line>>>,
    /// Whether the latest question has failed.
    has_failed: AtomicBool,
    /// Set when the sentinel announces a new master.
    has_news: Arc<AtomicBool>,
}

/// An open connection.
struct Line {
    client: MultiplexedConnection,
    /// Whether the latest report has shown sentinels that the URL does not list.
    knows_more: bool,
    /// The questions for which the user lacks the permission.
    denied: Mutex<Vec<&'static str>>,
}

impl Line {
    /// Asks a question that a report can do without. Does not repeat one that was denied, because the
    /// sentinel logs each denial.
    async fn ask_if_allowed<T: FromRedisValue>(
        &self,
        question: &'static str,
        about: &[&str],
    ) -> Option<T> {
        if self.denied.lock().contains(&question) {
            return None;
        }
        let answer = ask(&self.client, &[&[question], about].concat()).await;
        if answer.as_ref().is_err_and(lacks_permission) {
            self.denied.lock().push(question);
        }
        answer.ok()
    }
}

type Fields = HashMap<String, String>;

impl Sentinel {
    pub(super) fn new(address: Address, has_news: &Arc<AtomicBool>) -> Arc<Self> {
        Arc::new(Self {
            address,
            line: Arc::default(),
            has_failed: AtomicBool::new(false),
            has_news: Arc::clone(has_news),
        })
    }

    pub(super) fn is_at(&self, (host, port): &Place) -> bool {
        match self.address.settings.addr() {
            ConnectionAddr::Tcp(own, at) | ConnectionAddr::TcpTls { host: own, port: at, .. } => {
                own == host && at == port
            }
            _ => false,
        }
    }

    /// Whether the sentinel has answered its latest question, or has not been asked yet.
    pub(super) fn has_answered(&self) -> bool {
        !self.has_failed.load(Ordering::Relaxed)
    }

    /// Returns the question about the master `name`, or `None` if the sentinel still owes the answer
    /// to the previous one. The URL lists `listed` sentinels.
    pub(super) fn ask(
        self: &Arc<Self>,
        name: &str,
        listed: usize,
    ) -> Option<impl Future<Output = Result<Report, StoreError>> + use<>> {
        let mut line = Arc::clone(&self.line).try_lock_owned().ok()?;
        let sentinel = Arc::clone(self);
        let name = name.to_owned();
        Some(async move {
            let report = sentinel.ask_on(&mut line, &name, listed).await;
            sentinel.has_failed.store(report.is_err(), Ordering::Relaxed);
            report.map_err(|error| error.at(sentinel.address.settings.addr()))
        })
    }

    /// Asks on the open connection. If that has broken, or a router has forgotten it, asks again on
    /// a new one.
    async fn ask_on(
        &self,
        line: &mut Option<Line>,
        name: &str,
        listed: usize,
    ) -> Result<Report, StoreError> {
        if let Some(open) = line {
            match timeout(TIME_LIMIT, self.report(open, name, listed)).await {
                Ok(Err(error)) if error.is_unreachable() => {}
                Ok(report) => return report,
                Err(_) => {}
            }
        }
        let limit = if line.take().is_some() { RECONNECTING } else { CONNECTING };
        let anew = async {
            let mut new =
                Line { client: self.connect().await?, knows_more: false, denied: Mutex::default() };
            let mut subscriber = new.client.clone();
            // The announcement only saves a call to the old master, so the user may lack the
            // permission.
            let subscribed = subscriber.subscribe("+switch-master");
            let (report, _) = tokio::join!(self.report(&mut new, name, listed), subscribed);
            *line = Some(new);
            report
        };
        timeout(limit, anew).await.map_err(StoreError::unreachable)?
    }

    async fn connect(&self) -> Result<MultiplexedConnection, StoreError> {
        let has_news = Arc::clone(&self.has_news);
        let push = move |info: PushInfo| -> Result<(), Infallible> {
            if matches!(info.kind, PushKind::Message | PushKind::Disconnection) {
                has_news.store(true, Ordering::Relaxed);
            }
            Ok(())
        };
        let connecting = self.address.connect(AsyncConnectionConfig::new().set_push_sender(push));
        connecting.await.map_err(|error| {
            failed_login(error, self.address.last_password(), not_connected_to_sentinel)
        })
    }

    async fn report(
        &self,
        line: &mut Line,
        name: &str,
        listed: usize,
    ) -> Result<Report, StoreError> {
        let client = &line.client;
        let master = [name];
        let others = || line.ask_if_allowed::<Vec<Fields>>("SENTINELS", &master);
        let address = ["get-master-addr-by-name", name];
        // The questions share one round trip, and are sent in this order. So if a promotion ends
        // between them, the state shows it, or the address is the new one.
        let (fields, place, id, mut known) = tokio::join!(
            line.ask_if_allowed::<Fields>("MASTER", &master),
            ask::<Option<Place>>(client, &address),
            line.ask_if_allowed::<String>("MYID", &[]),
            async { if line.knows_more { others().await } else { None } },
        );
        let Some(place) = place.map_err(not_connected_to_sentinel)? else {
            return Err(unknown(client, name).await);
        };
        let id = id.unwrap_or_else(|| self.address.settings.addr().to_string());
        let mut report = Report::of(id, place, &fields.unwrap_or_default());
        let knows_more = report.sentinels.is_some_and(|all| all > listed);
        if knows_more && !line.knows_more {
            known = others().await;
        }
        line.knows_more = knows_more;
        report.others = known.iter().flatten().filter_map(place_in).collect();
        Ok(report)
    }
}

impl Report {
    /// `fields` is the answer to `SENTINEL MASTER`.
    fn of(id: String, place: Place, fields: &Fields) -> Self {
        let get = |name: &str| fields.get(name).map_or("", String::as_str);
        // Until all replicas follow the new master, the flags are those of the old one.
        let is_down = place_in(fields).as_ref() == Some(&place) && get("flags").contains("s_down");
        Self {
            id,
            place,
            epoch: get("config-epoch").parse().unwrap_or(0),
            is_promoting: PROMOTING.contains(&get("failover-state")),
            is_down,
            replicas: get("num-slaves").parse().ok(),
            sentinels: get("num-other-sentinels").parse().ok().map(|others: usize| others + 1),
            others: Vec::new(),
        }
    }
}

fn place_in(fields: &Fields) -> Option<Place> {
    Some((fields.get("ip")?.clone(), fields.get("port")?.parse().ok()?))
}

/// Returns the error for a sentinel that knows no master of this name.
async fn unknown(client: &MultiplexedConnection, name: &str) -> StoreError {
    match ask::<Vec<Fields>>(client, &["MASTERS"]).await {
        Ok(masters) if masters.is_empty() => {
            StoreError::not_now("the sentinels have not been told of any master yet")
        }
        _ => StoreError::refused(format!("no sentinel reports a master named {name:?}")),
    }
}

async fn ask<T: FromRedisValue>(client: &MultiplexedConnection, words: &[&str]) -> RedisResult<T> {
    redis::cmd("SENTINEL").arg(words).query_async(&mut client.clone()).await
}
