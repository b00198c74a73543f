//! A session, its connection, and what its errors mean for a lock. A session is how the
//! ZooKeeper servers know that this process is alive.

use core::future::pending;
use std::time::Duration;

use lockset_api::ErrorKind;
use once_cell::race::OnceBox;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout_at};
use zookeeper_client::{
    Acls, CheckWriteError, Client, Connector, Error, EventType, OneshotWatcher, SessionState,
};

use super::budget::Budget;
use super::config::Ensemble;
use super::rotation::{self, Logins};
use crate::clock::now;
use crate::process::{Closing, Process};
#[cfg(feature = "zookeeper-tls")]
use crate::servers::credentials::{self, Secured};
use crate::servers::net::addresses::{HEAD_START, resolve};
use crate::store::{Pauses, StoreError, Withdrawn};
use crate::url::host_of;

/// A session's timeout is a third longer than the TTL of its leases: `TTL + TTL / MARGIN`. The
/// margin is needed because the servers may count the timeout from an earlier message than the
/// client's latest. That earlier message may be up to a third of a TTL older: see "Bounds" in
/// `zookeeper.rs`.
const MARGIN: u32 = 3;

/// How long a busy server may be silent: see [`silence`].
const SILENT: Duration = Duration::from_secs(2);

/// After this time, a silent connection is replaced, whatever the TTL, because a router may have
/// forgotten the connection. An attempt to acquire a lock may take five seconds in total, and needs
/// some of that time to repeat its request on the new connection.
const LONGEST_SILENCE: Duration = Duration::from_secs(3);

/// Each request for a lock has a node in ZooKeeper. After this delay, the client starts to watch
/// that node for its removal. Most requests have ended by then, and so cost no extra message.
const UNWATCHED: Duration = Duration::from_millis(500);

/// The first process that has connected to ZooKeeper.
static CONNECTED: OnceBox<Process> = OnceBox::new();

/// Fails in a forked child whose parent has connected to ZooKeeper. The ZooKeeper client library
/// does all I/O on one thread. The child lacks that thread, and the library would not start
/// another.
pub(super) fn check_process() -> Result<(), lockset_api::Error> {
    if !CONNECTED.get().is_some_and(Process::is_gone) {
        return Ok(());
    }
    let why = "ZooKeeper cannot be used in a forked child if its parent has used it; use it only \
               after the fork, or start the child as a new program";
    Err(lockset_api::Error::new(ErrorKind::Unsupported, why))
}

/// A session with the servers, and its current connection, if it has one.
pub(super) struct Session {
    pub(super) client: Client,
    /// The path in the store's URL.
    pub(super) chroot: String,
    pub(super) acls: Acls<'static>,
    /// The session's timeout: how long the servers keep it without hearing from this process.
    pub(super) lasts: Duration,
    pub(super) budget: Budget,
    logins: Option<Logins>,
    _rotation: JoinSet<()>,
    closing: Closing,
}

impl Drop for Session {
    /// The client now closes the session. If the process ended first, the server would log an error.
    fn drop(&mut self) {
        if self.is_connected() {
            self.closing.begin();
        }
    }
}

/// Returns how long a server may be silent before the client gives up the connection.
///
/// This is a fifth of the session's timeout, so that a lease survives two silent servers in a row.
/// If a fifth is less than 2 s, the limit is 2 s instead, because a busy server may need that long.
/// But the limit never exceeds two fifths of the timeout, and never exceeds [`LONGEST_SILENCE`].
fn silence(session: Duration) -> Duration {
    (session / 5).clamp(SILENT.min(session * 2 / 5), LONGEST_SILENCE)
}

/// Returns the timeout of a session for leases of this TTL.
fn timeout_for(ttl: Duration) -> Duration {
    // The protocol counts in whole milliseconds, so round up.
    ttl + ttl / MARGIN + Duration::from_millis(1)
}

impl Session {
    /// Asks for a session that suits leases of this TTL. The server may allow only a shorter one.
    pub(super) async fn begin(
        ensemble: &Ensemble,
        transport: &Transport,
        ttl: Duration,
    ) -> Result<Self, StoreError> {
        let wanted = timeout_for(ttl);
        // During an election, an ensemble rejects all clients, so the client tries again. It does
        // so even if the URL has only one address, because that address may lead to an ensemble.
        let mut connector = Client::connector()
            .with_session_timeout(wanted)
            .with_connection_timeout(silence(wanted));
        let logins = ensemble.login.complete().map_err(StoreError::refused)?.map(Logins::new);
        if let Some(logins) = &logins {
            connector = logins.add_to(connector);
        }
        transport.refresh();
        CONNECTED.get_or_init(|| Box::new(Process::current()));
        let client = transport.connect(connector, &ensemble.hosts, silence(wanted)).await?;
        let acls = if logins.is_some() { Acls::creator_all() } else { Acls::anyone_all() };
        let _rotation = rotation::follow(client.clone(), transport.clone(), logins.clone());
        let lasts = client.session_timeout();
        let chroot = ensemble.chroot.clone();
        let closing = Closing::new();
        let until_end = closing.clone();
        let ended = ended(&client);
        tokio::spawn(async move {
            ended.await;
            drop(until_end);
        });
        Ok(Self {
            lasts,
            client,
            chroot,
            acls,
            budget: Budget::default(),
            logins,
            _rotation,
            closing,
        })
    }

    pub(super) const fn has_login(&self) -> bool {
        self.logins.is_some()
    }

    /// Adds the login of a changed password. A request needs it before it uses or creates nodes,
    /// because restarted programs have only that login.
    pub(super) fn refresh_login(&self) {
        if let Some(logins) = &self.logins {
            logins.refresh(&self.client);
        }
    }

    /// Fails if the session's timeout is too short for leases of this TTL.
    pub(super) fn check_ttl(&self, ttl: Duration) -> Result<(), StoreError> {
        let lasts = self.lasts;
        let wanted = timeout_for(ttl);
        if lasts + Duration::from_millis(1) < wanted {
            let longest = lasts * MARGIN / (MARGIN + 1);
            let why = format!(
                "a lease of {ttl:?} needs a session of {wanted:?}, but the server allows at most {lasts:?}, \
                 its maxSessionTimeout (20 times its tickTime by default): \
                 use a TTL of {longest:?} or less, or raise maxSessionTimeout"
            );
            return Err(StoreError::refused(why));
        }
        Ok(())
    }

    /// Whether the session has ended, which also removes its nodes and watches. A broken connection
    /// does not end a session.
    pub(super) fn is_over(&self) -> bool {
        self.client.state().is_terminated()
    }

    pub(super) fn is_connected(&self) -> bool {
        self.client.state() == SessionState::SyncConnected
    }

    /// Waits until a request's node is gone: the session has ended, or a user has removed the node.
    pub(super) async fn lost(&self, node: &str) {
        let removed = async {
            sleep(UNWATCHED).await;
            loop {
                match self.retried(|| self.client.check_and_watch_stat(node)).await {
                    Ok((Some(_), watcher)) => {
                        if watcher.changed().await.event_type == EventType::NodeDeleted {
                            return;
                        }
                    }
                    Ok((None, _)) => return,
                    // The request's next exchange reports the loss.
                    Err(_) => pending().await,
                }
            }
        };
        tokio::select! {
            () = ended(&self.client) => {}
            () = removed => {}
        }
    }

    /// Waits for a connection. Also returns if the session has ended: the next request then reports
    /// the end of the session.
    pub(super) async fn connected_or_over(&self) {
        let mut states = self.client.state_watcher();
        let mut state = self.client.state();
        while state == SessionState::Disconnected {
            state = states.changed().await;
        }
    }

    /// Removes a lock's queue. Returns `None` if it is not empty.
    pub(super) async fn remove_queue(&self, lock: &str) -> Result<Option<Withdrawn>, Error> {
        match self.remove(lock).await {
            Err(Error::NotEmpty) => Ok(None),
            removed => removed.map(Some),
        }
    }

    /// Lists the queue. Whichever server answers, the list reflects all changes that were made
    /// before this call.
    pub(super) async fn synced_queue(&self, lock: &str) -> Result<Vec<String>, Error> {
        // Both requests are sent at once, and are answered in this order.
        let synced = self.client.sync(lock);
        let listed = self.client.list_children(lock);
        synced.await?;
        listed.await
    }

    /// Lists the queue as the connected server knows it. That includes all changes that this
    /// session has made or seen.
    pub(super) async fn queue(&self, lock: &str) -> Result<Vec<String>, Error> {
        self.client.list_children(lock).await
    }

    /// Checks that the node exists, with a write that changes nothing: see "Bounds" in
    /// `zookeeper.rs`.
    pub(super) async fn confirm(&self, path: &str) -> Result<(), Error> {
        let checked = self.client.new_check_writer(path, None)?.commit().await;
        checked.map(drop).map_err(|error| match error {
            CheckWriteError::RequestFailed { source }
            | CheckWriteError::CheckFailed { source }
            | CheckWriteError::OperationFailed { source, .. } => source,
        })
    }

    pub(super) async fn zxid(&self, path: &str) -> Result<Option<u64>, Error> {
        let stat = self.client.check_stat(path).await?;
        Ok(stat.and_then(|stat| stat.czxid.try_into().ok()))
    }

    /// Watches for the deletion of a node. This uses a watch on the node's children, which also
    /// fires when the node itself is deleted. The node has no children, so the watch reports
    /// nothing else.
    pub(super) async fn watch(&self, path: &str) -> Result<OneshotWatcher, Error> {
        let (_, _, watcher) = self.client.get_and_watch_children(path).await?;
        Ok(watcher)
    }

    /// Removes a node, and retries whenever the connection breaks.
    ///
    /// A try may remove the node, and the server's answer may then be lost. The next try then finds
    /// no node. That also counts as `Freed`, because no other Lockset client removes the node while
    /// the session lives.
    pub(super) async fn remove(&self, path: &str) -> Result<Withdrawn, Error> {
        self.remove_with(|| self.client.delete(path, None)).await
    }

    /// Like [`remove`](Self::remove), for a node that is the first in its queue. A write in the
    /// same transaction tells the node's watchers that no earlier node is left.
    pub(super) async fn remove_first(&self, path: &str) -> Result<Withdrawn, Error> {
        let write_and_delete = || async {
            let mut writer = self.client.new_multi_writer();
            writer.add_set_data(path, &[], None)?;
            writer.add_delete(path, None)?;
            writer.commit().await.map(drop).map_err(Error::from)
        };
        self.remove_with(write_and_delete).await
    }

    async fn remove_with<F>(&self, delete: impl Fn() -> F) -> Result<Withdrawn, Error>
    where
        F: Future<Output = Result<(), Error>>,
    {
        let mut in_vain = 0;
        loop {
            self.ready_again(in_vain).await;
            match delete().await {
                Ok(()) => return Ok(Withdrawn::Freed),
                Err(Error::NoNode) if in_vain > 0 => return Ok(Withdrawn::Freed),
                Err(Error::NoNode) => return Ok(Withdrawn::NotHeld),
                Err(error) if is_interrupted(&error) && !self.is_over() => in_vain += 1,
                Err(error) => return Err(error),
            }
        }
    }

    /// Repeats an exchange whenever the connection breaks, until there is an answer or the session
    /// has ended.
    pub(super) async fn retried<T, F>(&self, exchange: impl Fn() -> F) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let mut in_vain = 0;
        loop {
            self.ready_again(in_vain).await;
            match exchange().await {
                Err(error) if is_interrupted(&error) && !self.is_over() => in_vain += 1,
                answer => return answer,
            }
        }
    }

    /// Waits for a connection. `in_vain` is the number of failed tries. After a failed try, pauses
    /// first, to avoid a busy loop on a connection whose answers cannot be read.
    async fn ready_again(&self, in_vain: u32) {
        if in_vain > 0 {
            sleep(Pauses::COMMON.pause(in_vain)).await;
        }
        self.connected_or_over().await;
    }
}

/// Returns a future that resolves when the session has ended. It does not keep the session open.
fn ended(client: &Client) -> impl Future<Output = ()> + use<> {
    let mut states = client.state_watcher();
    let mut state = client.state();
    async move {
        while !state.is_terminated() {
            state = states.changed().await;
        }
    }
}

#[derive(Clone)]
pub(super) enum Transport {
    Plain,
    #[cfg(feature = "zookeeper-tls")]
    Tls {
        files: Secured<zookeeper_client::TlsCerts>,
        /// What the clients of all sessions use for their next connection.
        in_use: zookeeper_client::TlsDynamicCerts,
    },
    /// TLS was requested, but no root certificates are available.
    #[cfg(feature = "zookeeper-tls")]
    NoRoots(String),
}

impl Transport {
    /// Returns the transport for a URL. By default, TLS trusts the system's root certificates.
    #[cfg(feature = "zookeeper-tls")]
    pub(super) fn new(ensemble: &Ensemble) -> Result<Self, lockset_api::Error> {
        use super::config::tls;

        ensemble.check_certificates()?;
        if !ensemble.is_tls {
            return Ok(Self::Plain);
        }
        tls::check_names(&ensemble.hosts)?;
        let usual = match ensemble.certificates.roots.is_none().then(tls::system_roots).transpose()
        {
            Ok(usual) => usual.unwrap_or_default(),
            Err(error) => return Ok(Self::NoRoots(format!("{error:?}"))),
        };
        let files = ensemble.certificates.secure(move |all| tls::settings(all, &usual))?;
        Ok(Self::Tls { in_use: zookeeper_client::TlsDynamicCerts::new(files.current()), files })
    }

    #[cfg(not(feature = "zookeeper-tls"))]
    pub(super) fn new(ensemble: &Ensemble) -> Result<Self, lockset_api::Error> {
        ensemble.check_certificates()?;
        Ok(Self::Plain)
    }

    /// Reads the files of the certificates again.
    pub(super) fn refresh(&self) {
        #[cfg(feature = "zookeeper-tls")]
        if let Self::Tls { files, in_use } = self {
            in_use.update(files.current());
        }
    }

    /// `silence` is how long the client waits for one server.
    async fn connect(
        &self,
        connector: Connector,
        hosts: &str,
        silence: Duration,
    ) -> Result<Client, StoreError> {
        match self {
            Self::Plain => connect_to_any(connector, hosts, silence).await.map_err(not_connected),
            #[cfg(feature = "zookeeper-tls")]
            Self::Tls { in_use, .. } => {
                // The client would check the certificate against an address, so it gets the names.
                let options = zookeeper_client::TlsOptions::new().with_certs(in_use.clone());
                let connecting = connector.with_tls(options).secure_connect(hosts);
                connecting.await.map_err(not_connected)
            }
            #[cfg(feature = "zookeeper-tls")]
            Self::NoRoots(why) => Err(StoreError::refused(why.clone())),
        }
    }

    /// Resolves if the servers and the client do not accept each other's certificates.
    #[cfg_attr(not(feature = "zookeeper-tls"), expect(unused_variables, reason = "only for TLS"))]
    pub(super) async fn rejection(&self, hosts: &str) -> StoreError {
        #[cfg(feature = "zookeeper-tls")]
        if let Self::Tls { files, .. } = self
            && let Some(error) = rejected_by(hosts, &files.certificates()).await
        {
            return error;
        }
        pending().await
    }

    /// Returns the message for servers that could not be reached. The client does not report why.
    pub(super) fn no_answer(&self) -> String {
        match self {
            Self::Plain => {
                "no server answers in time; if the servers want TLS, write zks:// in the URL"
                    .to_owned()
            }
            #[cfg(feature = "zookeeper-tls")]
            Self::Tls { .. } | Self::NoRoots(_) => format!(
                "no server answers in time with TLS and a trusted certificate; to trust a private \
                 authority, add `sslrootcert=FILE` to the URL; if the servers want a client \
                 certificate, add `sslcert=FILE&sslkey=FILE`, from an authority that they trust; {}",
                credentials::DEMANDS,
            ),
        }
    }
}

/// Returns the error of `hosts` if a certificate is rejected, and no handshake succeeds.
#[cfg(feature = "zookeeper-tls")]
async fn rejected_by(hosts: &str, certificates: &credentials::Certificates) -> Option<StoreError> {
    const ADVICE: &str =
        "add `sslcert=FILE&sslkey=FILE` to the URL, from an authority that the servers trust";
    let mut errors = Vec::new();
    for host in hosts.split(',') {
        let error = crate::servers::handshake::failure(host, certificates.clone()).await?;
        let said = error.to_string();
        let error = match credentials::rejected_certificate(&error, "`sslrootcert=FILE`") {
            Some(rejected) => rejected,
            None if credentials::is_client_rejected(&said) => {
                credentials::failed_handshake(&said, ADVICE)
            }
            None => StoreError::unreachable(error),
        };
        errors.push(error.at(host));
    }
    Some(StoreError::of_many(&errors, 1)).filter(StoreError::is_final)
}

/// Connects, and gives each address of a name the rank of a host.
///
/// The client keeps its list of hosts for the whole session, and tries them in random order. The
/// names stay in that list, so that the session can follow a change of their addresses. But a name
/// may stall like its first address, so a second try goes without the names that have several.
async fn connect_to_any(
    connector: Connector,
    hosts: &str,
    silence: Duration,
) -> Result<Client, Error> {
    let head_start = HEAD_START.min(silence / 8);
    let until = now() + head_start;
    let lookups: Vec<_> = hosts.split(',').map(|host| (host, resolve(host_of(host)))).collect();
    let mut addresses = Vec::new();
    let mut names = Vec::new();
    for (host, lookup) in lookups {
        match (timeout_at(until.into(), lookup).await, host.rsplit_once(':')) {
            (Ok(Ok(ips)), Some((_, port))) if ips.len() > 1 => {
                addresses.extend(ips.iter().map(|ip| format!("[{ip}]:{port}")));
                names.push(host);
            }
            _ => addresses.push(host.to_owned()),
        }
    }
    if names.is_empty() {
        return connector.connect(hosts).await;
    }
    let addresses = addresses.join(",");
    let all = format!("{addresses},{}", names.join(","));
    let second = connector.clone();
    let second = async {
        sleep(head_start).await;
        second.connect(&addresses).await
    };
    tokio::select! {
        connected = connector.connect(&all) => connected,
        connected = second => connected,
    }
}

/// Converts the error of a request that was sent on a connected session.
pub(super) fn failed(error: Error) -> StoreError {
    match error {
        // The session has ended, so any node that the request created is gone. So the result is the
        // same as if the request had not reached the server.
        Error::SessionExpired | Error::ClientClosed | Error::NoHosts | Error::Timeout => {
            StoreError::unreachable(error)
        }
        // The server is overloaded or cut off from the others, or a quota is used up.
        Error::Throttled | Error::NotReadOnly | Error::QuotaExceeded => StoreError::not_now(error),
        Error::AuthFailed => StoreError::rejected_login(error),
        _ if is_interrupted(&error) => StoreError::interrupted(error),
        _ => StoreError::refused(error),
    }
}

/// Converts the error of an attempt to create a session.
fn not_connected(error: Error) -> StoreError {
    match error {
        Error::AuthFailed => StoreError::rejected_login(error),
        Error::BadArguments(_) => StoreError::refused(error),
        _ => StoreError::unreachable(error),
    }
}

/// Whether the server may have acted on the request, but its answer was lost or cannot be read.
pub(super) fn is_interrupted(error: &Error) -> bool {
    matches!(
        error,
        Error::ConnectionLoss
            | Error::SessionMoved
            | Error::Custom(_)
            | Error::UnexpectedError(_)
            | Error::UnmarshalError { .. }
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lease_survives_two_tries_at_a_silent_server() {
        for seconds in 6..600 {
            let ttl = Duration::from_secs(seconds);
            assert!(silence(ttl + ttl / MARGIN) * 2 < ttl * 3 / 4, "{ttl:?}");
        }
    }
}
