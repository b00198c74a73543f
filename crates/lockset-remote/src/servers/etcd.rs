//! Leases in etcd, 3.4 or later: on one server or a cluster.
//!
//! A **session** is an etcd lease that this process keeps alive. If the process dies, the session
//! expires. A **request** for a lock has a key, and the key belongs to a session. When the session
//! ends, etcd deletes the key. A lock's queue consists of the keys of its requests, in the order in
//! which they were created. The first key holds the lock. The next keys hold the lock too, as long
//! as the [`Mode`]s allow that many holders. The recipe is that of etcd's own client for Go
//! (`concurrency.Session` and `Mutex`), with the additions below.
//!
//! | key | value | how many there are |
//! |---|---|---|
//! | `lockset/lock/NAME/ID/MODE` | holder, note, time of first attempt | one key for each request |
//! | `lockset/session/LEASE` | none | one key for each session in which an unanswered attempt was undone |
//!
//! NAME has `%2F` for a slash and `%25` for a percent sign, ID is the request's id, and MODE is
//! `exclusive`, `shared`, or `2-of-5` for permits. LEASE is the session's id. An attempt is a
//! transaction that creates a request's key. If an attempt was undone, the session's key prevents
//! that attempt from taking effect later: see `etcd/acquire.rs`. Both kinds of keys belong to a
//! session, so nothing is left behind. An etcd user needs permission to read and write the keys
//! that begin with `lockset/`, and no others. A [prefix](Etcd::new) stands in front of all
//! keys.
//!
//! Each [recorded slot](crate::Locks::record_slot) of a job has the key `lockset/slot/NAME/SLOT`,
//! which belongs to no session and does not expire. Its value is a random id of the call that has
//! recorded it, so that the call recognises its own record after a lost answer.
//! Each [note on the slots](crate::Slots::notes) has the key `lockset/slot/NAME%notes/NOTE`.
//!
//! # Features
//!
//! | feature | adds | the build needs |
//! |---|---|---|
//! | `etcd` | the store [`Etcd`] | only Rust |
//! | `etcd-tls` | the store, and TLS for it | a C compiler |
//! | `etcd-client` | the store, `while_held`, and the crate `etcd_client` for your own data | `protoc` |
//! | `etcd-client-tls` | all of the above, and TLS for `etcd_client` | a C compiler and `protoc` |
//!
//! Debian has `protoc` and its include files in `protobuf-compiler` and `libprotobuf-dev`.
//!
//! # Beside other programs
//!
//! Any other key in a lock's queue counts as an exclusive request. So Lockset's lock `job` and
//! `etcdctl lock lockset/lock/job` wait for each other, as does `concurrency.NewMutex` with that
//! name. [`inspect`](crate::Locks::inspect) shows such a key as "another program", and
//! [`revoke`](crate::Locks::revoke) deletes it. The other program does not notice that. A key without
//! a session blocks the lock until it is deleted.
//!
//! # etcd needs compaction
//!
//! A free lock has no key. But etcd keeps the history of all changes, two for each use of a lock,
//! until that history is *compacted*. By default, it never is. The database then grows until it
//! reaches its quota (2 GiB by default), and etcd refuses new requests with `database space
//! exceeded`. Lockset does not compact, because that would also delete the history of other
//! programs. It needs no history itself, so start each server with these options:
//!
//! ```text
//! --auto-compaction-mode=periodic --auto-compaction-retention=5m
//! ```
//!
//! If the database is full already, run these commands. `etcdctl endpoint status -w json` shows the
//! current REVISION.
//!
//! ```text
//! etcdctl compact REVISION
//! etcdctl defrag --cluster
//! etcdctl alarm disarm
//! ```
//!
//! # Round trips
//!
//! Acquiring a free lock takes one transaction, and so does releasing it. A keep-alive for the
//! session is sent together with the acquiring transaction, so the two messages share one round
//! trip. The lease's TTL counts from the moment at which the messages are sent.
//!
//! All locks of one [`Etcd`] with the same TTL share a session. Creating the session takes one more
//! exchange. The session expires about a TTL after its last holder or waiter has gone. The first
//! session or keep-alive on a connection takes one more, which tells a server from a proxy. With TLS,
//! the first connection of a store takes one more exchange, which shows that the server accepts it.
//!
//! # Behind etcd's gRPC proxy
//!
//! The URL may name an `etcd grpc-proxy`. That proxy sends keep-alives of its own, twice a second at
//! most, in place of the store's. So a renewal counts only when the server reports enough remaining
//! time. Sessions are two seconds longer there, and a dead holder keeps its lock that much longer.
//! After two seconds without a keep-alive, an attempt or a renewal takes up to half a second.
//!
//! From 3.4.42, 3.5.28 and 3.6.9 on, a server with logins refuses the proxy's keep-alives. The store
//! then refuses to take a lock. Name the servers in the URL instead.
//!
//! # Costs
//!
//! These bounds hold for one [`Etcd`], whatever the number of names, waiters and TTLs:
//!
//! | what | at most |
//! |---|---|
//! | connections | 1, apart from replaced ones whose last exchanges are ending |
//! | streams of watches | 1 on that connection |
//! | sessions, each with a stream of keep-alives | 22 |
//! | threads | none of its own |
//!
//! Up to four TTLs at a time get a session each. A further TTL shares a session whose TTL is at most
//! twice as long, or one second.
//!
//! Joining a queue and taking a turn need the same messages and bytes however long the queue is.
//! The server still scans the queue's keys for each read, because it has no index of their order.
//! There are two exceptions. A reader behind more than 14 other readers reads the whole queue. A
//! waiter that more than 32 holders of permits block reads it too, and is told of every release.
//!
//! A page of [`list`](crate::Locks::list) takes up to three round trips. It reads 500 keys, the rest
//! of the last queue, and the remaining time of the keys' sessions.
//!
//! # Fences
//!
//! Each grant of a lock has a *fence*, a number that must be greater than the fences of earlier
//! grants. The fence is etcd's revision at which the request's key was created. The revision is a
//! number that rises with each change, also across restarts and elections. It goes back only if a
//! cluster is restored from a backup. To prevent that, give `etcdutl snapshot restore` (3.5.10 or
//! later) the options `--bump-revision N --mark-compacted`, where N is greater than the number of
//! changes since the backup.
//!
//! `while_held` (feature `etcd-client`) puts the fence into a transaction of yours. etcd then checks that
//! the lock is still held and writes the data, both in one step. So no pause of the process can come
//! between the check and the write.
//!
//! # Waiting
//!
//! etcd reports to a waiter through a watch, so the waiter does not poll. The waiter needs no
//! keep-alive of its own either: one keep-alive serves all requests of a session. A waiter for the
//! exclusive lock watches the two keys before its own. So a release wakes only the next two
//! waiters: the first gets the lock, and the second reads the keys ahead of it again. `etcd/wait.rs`
//! explains why no waiter misses a release.
//!
//! # What bounds the safety
//!
//! - **The TTL.** It starts anew with each valid keep-alive. A leader that was replaced without
//!   noticing can still answer a keep-alive, but its answer means nothing. So a keep-alive counts
//!   as valid only if another exchange shows that the leader had not been replaced.
//! - **The speed of the server's clock.** The TTL is measured on the leader's machine, by a
//!   monotonic clock, which cannot be set. A new leader starts the TTL of each lease anew.
//! - **The version.** Before 3.4.31 and 3.5.13, a leader that wakes from a pause of more than a TTL
//!   may revoke leases that were renewed elsewhere. The holder then learns of its loss too late.
//! - **The session.** If it ends, its locks are lost, and its waiters go to the end of the queue.
//! - **The key.** If a user deletes a holder's key by hand, the holder loses the lock. A waiter
//!   without its key gets a new place at the end of the queue.
//!
//! etcd reports the deletion of a key, so holders and waiters learn at once that their session or
//! their key is gone. To keep short requests cheap, the store asks for these reports only when a
//! key is half a second to a second old. If a key is lost earlier, the store notices the loss only
//! when it asks for the reports.
//!
//! # How long a dead holder keeps the lock
//!
//! A dead holder keeps the lock for longer than its TTL. The TTL is rounded up to whole seconds.
//! etcd also enforces a minimum TTL of one and a half election timeouts, rounded up to whole
//! seconds. By default, that minimum is 2 s. etcd looks for expired leases twice a second. So a
//! lease with a TTL of 10 s ends after up to 10.5 s, and a lease with a TTL of 300 ms ends after up
//! to 2.5 s. If a leader is elected in that time, the new leader starts the TTL anew, and adds an
//! election timeout (1 s). If the lease shares the session of a longer TTL, that TTL counts.
//!
//! If a process is still running, but has lost a lease or stopped renewing it, the process itself
//! removes the lease's key after the TTL.
//!
//! # Faults
//!
//! The store talks to one server at a time. It changes to the next server if the connection breaks,
//! if the server is silent for a second, or if the server refuses temporarily. A server refuses
//! temporarily if it has too many requests, if it has no leader, or if it is a learner: a server
//! that only copies the data of the others. If the URL names only one server, that server gets a new
//! connection instead. With a TTL below three seconds, an attempt waits for a silent server for only
//! a third of the TTL.
//!
//! While the servers have no leader, each exchange is repeated for up to three seconds. A caller
//! that waits for a lock waits longer, until its deadline.
//!
//! The store can safely repeat an attempt, because the attempt's key contains the request's id. If
//! an attempt is not answered, the server may carry it out at any later time, even after the store
//! has undone it. `etcd/acquire.rs` explains why such an attempt cannot take the lock.
//!
//! If a login has expired, or if it has become invalid because an administrator has changed a user
//! or a role, the store logs in again and repeats the request. A URL with a login also works while the
//! server has its logins turned off, so `etcdctl auth enable` needs no restart of the clients.
//!
//! If the database is full (`database space exceeded`), leases are still renewed and released, and
//! waiters get their turn. New requests fail until an administrator has made room: see
//! [above](#etcd-needs-compaction). etcd may report that error for a write that it has carried out.
//! So the store then reads the request's key or the slot's record, and succeeds if it exists.

mod acquire;
mod client;
mod config;
mod connection;
mod error;
mod keys;
mod list;
mod loss;
mod messages;
mod proxy;
mod queue;
mod requests;
mod session;
mod slots;
mod status;
mod wait;
mod watch;

use core::fmt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use lockset_api::{Error, ErrorKind, Name};

use crate::request::{Mode, Request, RequestId};
use crate::store::{
    Attempt, Cursor, LeaseStore, LossNotice, Op, Page, Renewed, SlotState, Status, Wake, Withdrawn,
};
use crate::{SlotNotes, Slots};
use config::Config;
use connection::Cluster;
use requests::Inner;

#[cfg(feature = "etcd-client")]
pub use etcd_client;

/// A store that keeps leases in etcd, on one server or a cluster.
pub struct Etcd {
    label: String,
    inner: Arc<Inner>,
}

impl Etcd {
    /// Creates a store for the server or servers at `url`. Nothing is sent yet.
    ///
    /// The URL is `etcd://USER:PASSWORD@HOST:PORT,HOST:PORT`, where only one host is required. In
    /// user and password, special characters are percent-encoded, such as `%40` for `@`. With
    /// `etcds`, the connection uses TLS (feature `etcd-tls`). The client trusts the system's
    /// root certificates, unless `with_root_certificates` sets others. The endpoints of `etcdctl` are
    /// also accepted, after `etcd+`: `etcd+https://HOST:PORT,https://HOST:PORT`.
    ///
    /// | parameter | the same as |
    /// |---|---|
    /// | `password_file=FILE`, with `USER@HOST` | [`with_password_file`](Self::with_password_file) |
    /// | `cacert=FILE`, also `sslrootcert` or `ssl-ca` | `with_root_certificates` |
    /// | `cert=FILE&key=FILE`, also `sslcert` and `sslkey`, or `ssl-cert` and `ssl-key` | `with_client_certificate` |
    ///
    /// This call reads the files, and so does each new connection. If a file is unusable by then, its
    /// last value stays.
    ///
    /// `prefix=TEXT` stands in front of every key: with `/shop/`, the keys begin with
    /// `/shop/lockset/`, and the user needs no permission for other keys. A prefix has 1 to 128 bytes
    /// and no control character. Stores with different prefixes have different locks.
    ///
    /// Any other parameter is refused.
    ///
    /// # Errors
    ///
    /// [`ErrorKind::Config`] for an invalid URL or a file that cannot be used,
    /// [`ErrorKind::Unsupported`] for TLS without the feature, and [`ErrorKind::Other`] if the
    /// system gives no random numbers. A user without a password is refused only when a lock is
    /// created, because `with_password_file` may follow.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// use lockset::remote::etcd::Etcd;
    /// use lockset::Locks;
    ///
    /// let locks = Locks::new(Etcd::new("etcd://127.0.0.1:2379")?);
    /// let lease = locks.mutex("billing/nightly")?.lock()?;
    /// assert!(lease.fence().value() > 0);
    /// lease.release()?;
    /// # Ok::<(), lockset::Error>(())
    /// ```
    pub fn new(url: &str) -> Result<Self, Error> {
        Self::of(config::parse(url)?)
    }

    /// Reads the password of the URL's user from a file, now and for each new connection. It
    /// replaces a password in the URL. Line ends after the password do not count.
    ///
    /// # Errors
    ///
    /// As [`new`](Self::new); also [`ErrorKind::Config`] if the URL has no user, or if the file
    /// cannot be read or does not have exactly one line.
    pub fn with_password_file(self, path: impl AsRef<Path>) -> Result<Self, Error> {
        let login = self.config().login.with_password_file(path.as_ref())?;
        Self::of(Config { login, ..self.config().clone() })
    }

    /// Sets the root certificates (PEM, one or more) for TLS, in place of the system's.
    ///
    /// # Errors
    ///
    /// As [`new`](Self::new); also [`ErrorKind::Config`] if the URL does not use TLS, or if `roots`
    /// does not contain valid certificates.
    #[cfg(feature = "etcd-tls")]
    pub fn with_root_certificates(self, roots: &[u8]) -> Result<Self, Error> {
        let mut config = self.config().clone();
        config.certificates.set_roots(roots);
        Self::of(config)
    }

    /// Sets this client's certificate and its key (both PEM), for servers that require a client
    /// certificate.
    ///
    /// # Errors
    ///
    /// As [`new`](Self::new); also [`ErrorKind::Config`] if the URL does not use TLS, or if the
    /// arguments are not a certificate and its key.
    #[cfg(feature = "etcd-tls")]
    pub fn with_client_certificate(self, certificate: &[u8], key: &[u8]) -> Result<Self, Error> {
        let mut config = self.config().clone();
        config.certificates.set_identity(certificate, key);
        Self::of(config)
    }

    fn of(config: Config) -> Result<Self, Error> {
        Ok(Self { label: config.to_string(), inner: Arc::new(Inner::new(Cluster::new(config)?)) })
    }

    fn config(&self) -> &Config {
        &self.inner.cluster.config
    }
}

/// Returns a condition that is true while the lock is held, for use in your own transaction.
///
/// etcd checks the condition and writes your data in one step. This is the strongest way to use a
/// lock in etcd, because no pause or delay can come between the check and the write. The data must
/// be in the same etcd. For a lease that is kept elsewhere, the condition is never true. The
/// condition reads the lease's key, including the store's [prefix](Etcd::new).
///
/// # Examples
///
/// ```no_run
/// use etcd_client::{Client, Txn, TxnOp};
/// use lockset::remote::etcd::{Etcd, etcd_client, while_held};
/// use lockset::Locks;
///
/// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
/// let locks = Locks::new(Etcd::new("etcd://127.0.0.1:2379")?);
/// let lease = locks.mutex("billing")?.lock_async().await?;
/// let mut data = Client::connect(["127.0.0.1:2379"], None).await?;
///
/// let write = Txn::new().when([while_held(&lease)]).and_then([TxnOp::put("total", "7", None)]);
/// assert!(data.txn(write.clone()).await?.succeeded());
///
/// lease.release_async().await?;
/// assert!(!data.txn(write).await?.succeeded());
/// # Ok(())
/// # }
/// ```
#[cfg(feature = "etcd-client")]
#[must_use]
pub fn while_held(lease: &crate::RemoteLease) -> etcd_client::Compare {
    let created = lease.fence().value().cast_signed();
    let key = keys::Keys { prefix: lease.key_prefix() }.request(lease.request());
    etcd_client::Compare::create_revision(key, etcd_client::CompareOp::Equal, created)
}

impl fmt::Debug for Etcd {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Omit `inner`, because that field contains the password.
        f.debug_struct("Etcd").field("label", &self.label).finish_non_exhaustive()
    }
}

impl LeaseStore for Etcd {
    fn label(&self) -> &str {
        &self.label
    }

    fn redact(&self, text: &mut String) {
        self.config().login.secrets().redact(text);
    }

    fn check(&self, names: &[Name], _: Mode) -> Result<(), Error> {
        self.config().login.complete()?;
        match names {
            [_] => Ok(()),
            _ => Err(Error::new(ErrorKind::Unsupported, "a lock in etcd has only one name")),
        }
    }

    fn attempt<'a>(&'a self, request: &'a Request, time_left: Duration) -> Op<'a, Attempt> {
        Box::pin(acquire::attempt(&self.inner, request, time_left))
    }

    fn wait<'a>(&'a self, request: &'a Request, round: u32, _: Duration) -> Op<'a, Wake> {
        Box::pin(wait::wait(&self.inner, request, round))
    }

    fn renew<'a>(&'a self, request: &'a Request) -> Op<'a, Renewed> {
        Box::pin(acquire::renew(&self.inner, request))
    }

    fn release<'a>(&'a self, request: &'a Request) -> Op<'a, Withdrawn> {
        Box::pin(acquire::release(&self.inner, request))
    }

    fn watch(&self, request: &Request, notice: LossNotice) {
        let Some(claim) = self.inner.requests.of(request.id) else { return notice.tell() };
        tokio::spawn(async move {
            tokio::select! {
                () = claim.gone.wait() => {}
                () = claim.session.lost.wait() => {}
            }
            notice.tell();
        });
    }

    fn reopen(&self) -> Result<Option<Arc<dyn LeaseStore>>, Error> {
        let inner = Arc::new(Inner::new(self.inner.cluster.reopen()?));
        Ok(Some(Arc::new(Self { label: self.label.clone(), inner })))
    }

    fn revoke<'a>(&'a self, name: &'a Name, holder: RequestId) -> Op<'a, Withdrawn> {
        Box::pin(status::revoke(&self.inner, name, holder))
    }

    fn record_slot<'a>(&'a self, name: &'a Name, slot: u64) -> Op<'a, SlotState> {
        Box::pin(slots::record(&self.inner, name, slot))
    }

    fn slots<'a>(&'a self, name: &'a Name) -> Op<'a, Slots> {
        Box::pin(slots::read(&self.inner, name))
    }

    fn note_slots<'a>(&'a self, name: &'a Name, notes: &'a SlotNotes) -> Op<'a, ()> {
        Box::pin(slots::note(&self.inner, name, notes))
    }

    fn inspect<'a>(&'a self, name: &'a Name) -> Op<'a, Status> {
        Box::pin(status::inspect(&self.inner, name))
    }

    fn list<'a>(&'a self, prefix: &'a str, cursor: Option<&'a Cursor>) -> Op<'a, Page> {
        Box::pin(list::list(&self.inner, prefix, cursor))
    }

    fn key_prefix(&self) -> &str {
        &self.config().prefix
    }
}
