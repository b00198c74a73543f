//! Leases in ZooKeeper, 3.5 or later: on one server or an ensemble, which is a group of servers.
//!
//! This is the lock recipe of ZooKeeper's authors (P. Hunt et al., *ZooKeeper: Wait-free
//! coordination for Internet-scale systems*, USENIX ATC 2010, section 2.4), with remedies for the
//! flaws that its users have found.
//!
//! | path | node |
//! |---|---|
//! | `CHROOT/lockset` | a container: the server removes it when it has been empty for a while |
//! | `CHROOT/lockset/NAME` | a container: the queue of one lock |
//! | `CHROOT/lockset/NAME/ID.WEIGHT-LIMIT.SEQUENCE` | an ephemeral sequential node: one request |
//! | `CHROOT/lockset-slots/NAME/SLOT` | a persistent node: a [recorded slot](crate::Locks::record_slot) |
//! | `CHROOT/lockset-slots/NAME%notes/NOTE` | a persistent node: a [note on the slots](crate::Slots::notes), percent-encoded |
//!
//! - CHROOT is the path in the store's URL. It may be empty.
//! - NAME is the lock's name. Each `/` and `%`, a leading dot, and all bytes other than printable
//!   ASCII are written as `%` and two hexadecimal digits.
//! - ID is the request's id.
//! - WEIGHT is the request's share of the lock, such as its number of permits. The request is
//!   granted if its weight and the weights of all holders add up to at most LIMIT (see [`Mode`]).
//! - SEQUENCE is the server's number for the node.
//!
//! The server removes an ephemeral node when the session that created it ends.
//!
//! A request's node contains what `inspect` shows: the session's timeout, who made the request, and
//! why. The node of a queue contains the beginning of the name of its newest request. A slot's node
//! contains a random id of the call that has recorded it, so that the call recognises its own record
//! after a lost answer.
//!
//! # The queue
//!
//! A request creates its node at the end of the queue. The request holds the lock when the nodes
//! before its own node leave room for it. A *writer* (a request for an exclusive lock) has room
//! when there is no node before its own. A *reader* (a request for a shared lock) has room when
//! there is no writer before it. A request for permits has room when the requests before it leave
//! enough permits. In each case, all earlier requests must have room as well. So no request is
//! overtaken, even if the requests have different limits.
//!
//! The transaction that creates the node also writes to the node of the queue itself. The answer
//! says how many nodes are in the queue. So if the queue already exists and the request is alone in
//! it, the request knows after one round trip that it holds the lock. In the same round trip, the
//! request reads what its predecessor has written there. If the predecessor is a writer and still
//! exists, the request needs to know no more. Otherwise it lists the queue. New nodes are added at
//! the end, so the number of nodes ahead of the request can only fall.
//!
//! A waiter *watches* some of the nodes before its own: it asks the server to report when they
//! change. A reader or a writer watches the nearest writer before it. A writer that has only readers
//! before it watches them all. A request for permits watches a minimal set of nodes that together
//! block it, at most one for each permit, and the node before them.
//!
//! A writer that releases the lock writes to its node and removes it, in one transaction. The write
//! tells the watchers that this node was the first, so they need not list the queue. If a watched
//! node goes in any other way, and other nodes may be left, the waiter lists the queue. If all
//! requests are exclusive, a release notifies only the next holder. So do not write to a request's
//! node by hand.
//!
//! The server numbers the nodes of a queue with 31 bits. When a queue has used up its numbers, no
//! further request joins it. New requests retry until the queue is empty, and then replace that
//! queue with a new queue.
//!
//! # Fences
//!
//! Each grant of a lock has a *fence*, a number that must be greater than the fences of all earlier
//! grants. The fence is the number of the transaction that created the node (its `czxid`). These
//! numbers rise, also across restarts and elections, and grants are in the order of the nodes. The
//! numbers go back only if the ensemble is rebuilt with empty data, or restored from a backup. A
//! resource that remembers the highest fence then refuses new holders until it is reset.
//!
//! # Sessions
//!
//! The locks of a [`ZooKeeper`] value that have the same TTL share a session,
//! [as long as it has room](#how-many-leases-a-store-can-have). The session's timeout is a third
//! longer than the TTL, and at least the server's `minSessionTimeout`.
//! Up to four TTLs at a time get a session each. A further TTL shares a session whose TTL is at most
//! twice as long, or one second, so a dead holder may keep such a lock for that long.
//!
//! The server ends a silent session up to one tick (its unit of time, `tickTime`) after the
//! timeout. If the connection breaks or the server is silent for a few seconds, the client connects
//! again, perhaps to another server. As long as the session lives, its nodes and watches stay. When
//! the session ends, all its locks are lost. The holders of these locks are told at once, and the
//! next attempt creates a new session.
//!
//! A session continues as long as its process runs. So if a lease is not renewed, the process
//! itself removes the node after the TTL. If the process dies, its session ends, which frees its
//! locks.
//!
//! A [`Ticket`](crate::Ticket) passes a lease to another holder. The ticket can be resumed only
//! through the [`ZooKeeper`] value that acquired the lease, because that value has the session.
//!
//! # How many leases a store can have
//!
//! The paths of a session's nodes and watches may have 100 KiB in all. With many more, the client
//! library could not reconnect, and a server could not restart: see `zookeeper/budget.rs`. When a
//! session is full, the store opens another, up to 32 for all TTLs together. Beyond that, a request
//! fails with [`ErrorKind::Denied`].
//!
//! A path counts as the length of `CHROOT/lockset/NAME` plus 71 bytes. A holder needs one path. Any
//! other request needs three, because it may have to watch a writer. So with a NAME of 20 bytes and
//! no CHROOT, a store has room for about 32,000 holders or 10,000 waiters. A waiter behind readers
//! or permits may need more watches. If they do not fit in its session, the waiter keeps its place,
//! and polls about ten times a second.
//!
//! # Costs
//!
//! These bounds hold for one [`ZooKeeper`] value, whatever the number of names, waiters and TTLs:
//!
//! | what | at most |
//! |---|---|
//! | sessions, each with one connection | 32; while no session is full, 10 with the default `maxSessionTimeout` of 40 s, and 22 with any |
//! | threads | 1 of the client library, for the whole process |
//! | while no connection succeeds | 1 more thread and connection, to ask the servers why |
//! | queues of free locks | the 1,000 that it has created last |
//!
//! The server removes these last queues too, in its next round: by default, once a minute.
//!
//! A turn of a writer or a reader costs the same however long the queue is, and so does joining the
//! queue behind a writer. ZooKeeper can only list a queue as a whole. That happens when a request
//! joins behind a reader or at the same moment as another process, when a watched waiter gives up or
//! a holder dies, and in each turn of a semaphore.
//!
//! ZooKeeper cannot page the queues either. So [`list`](crate::Locks::list) first reads the names of
//! all of them in one answer, and keeps those with the prefix until it ends. Each page of 500 locks
//! then takes two round trips.
//!
//! # What may go wrong
//!
//! - *No answer to the creation of a node.* The node may exist or not. Its name contains the
//!   request's id, so the request can find it on the next connection, and then use or remove it.
//!   The search begins with a `sync`, so that a server that lags behind does not hide the node.
//! - *No server accepts the connection.* The servers may be electing a leader. So the request tries
//!   again for almost four seconds, or for three quarters of the TTL if that is shorter. Meanwhile
//!   the store asks the servers why, with the command `srvr`. If a server is not serving, has no
//!   majority or has too many connections, the refusal is temporary, and a caller waits until its
//!   deadline. A port for TLS does not answer `srvr`, so there only the last reason is recognised.
//! - *No answer to the removal of a node.* The removal is repeated. If the node is gone by then,
//!   the first removal has succeeded.
//! - *No connection for the removal.* A waiter that gives up need not wait for a connection: the
//!   node is removed as soon as the client has reconnected, or when the session ends.
//! - *A user removes a request's node by hand.* The holder is told that it has lost the lock, and a
//!   waiter queues again. To keep short requests cheap, the store starts to watch a node only after
//!   half a second. If the node is removed earlier, the store notices the removal when the half
//!   second is over.
//! - *The process is paused.* When the TTL is over by the process's own clock, the process treats
//!   the lease as lost. The session may last a little longer.
//!
//! # Bounds
//!
//! A renewal is sent as a write, because a write succeeds only if a majority of the servers agrees.
//! This write changes nothing, but fails if the node does not exist. A read would not be enough: a
//! server that is cut off from the others could answer the read after the others have ended the
//! session.
//!
//! One server of an ensemble, the leader, decides when a session ends. The other servers, the
//! followers, tell the leader every half tick which sessions they have heard from. If a follower
//! dies, the leader never learns what that follower heard after its last report. That is why the
//! session's timeout is a third longer than the TTL: the client sends a renewal or a ping at least
//! every third of a TTL, so the leader's knowledge is at most that old.
//!
//! One case is not covered. A process is paused, and so sends nothing for more than a third of the
//! TTL. After the pause, it renews its lease, its server dies within half a tick, and the process
//! reaches no other server. The process then overestimates the time that its lease has left, by at
//! most the length of the pause.
//!
//! All servers of an ensemble should have the same `maxSessionTimeout`. If a server allows less
//! than four thirds of the TTL, acquiring a lock fails, and the error names the limit.
//!
//! # Permissions
//!
//! Without a user in the URL, every client that reaches the servers has access to all nodes that
//! Lockset creates. With a user (scheme `digest`), CHROOT and the nodes below it belong to that
//! user alone. So clients that share locks must log in as the same user, and different users need
//! different paths. A client certificate alone does not restrict the nodes.
//!
//! These paths may have a common parent, as `/apps/shop` and `/apps/mail` have. If a user finds such
//! a parent missing, it creates a container with `world:anyone:cr`. Every client may add a child
//! there, and only the server removes one, when that child is an empty container. But below a node
//! that denies some clients `c` or `r`, the new parent belongs to the user, too.
//!
//! A user needs the permission `c` on CHROOT, or on its nearest parent that exists. Alternatively,
//! an administrator creates `CHROOT/lockset` and `CHROOT/lockset-slots`, and grants `cdrw` on them.
//!
//! # Changing the password
//!
//! Nodes belong to a user and a password together. If the password's file changes, the next request
//! or connection adds the new login, and keeps the store's first one. New nodes belong to both.
//!
//! 1. Add the new login to the access control lists (ACLs) of Lockset's nodes. For a URL with the
//!    path `/shop`, these commands of `zkCli.sh` replace each ACL by the two logins. Leave out the
//!    last one if other programs use `/shop`, or if the URL has no path. An error about a missing
//!    node does no harm.
//!
//!    ```text
//!    addauth digest app:OLD
//!    addauth digest app:NEW
//!    setAcl -R /shop/lockset auth::cdrwa
//!    setAcl -R /shop/lockset-slots auth::cdrwa
//!    setAcl /shop auth::cdrwa
//!    ```
//!
//! 2. Replace the file on all machines.
//! 3. Repeat step 1, for the nodes that were created meanwhile. Until then, a program that has started
//!    with the new password and a running one may deny each other locks.
//! 4. When all programs have restarted, repeat step 1 without its first command.

mod acquire;
mod budget;
mod config;
mod connection;
mod join;
mod list;
mod parents;
mod probe;
mod queue;
mod rotation;
mod sessions;
mod slots;
mod status;
mod wait;

use core::fmt;
use std::collections::HashSet;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use lockset_api::{Error, ErrorKind, Name};

use crate::mutex::Mutex;
use crate::request::{Mode, Request, RequestId};
use crate::store::{
    Attempt, Cursor, LeaseStore, LossNotice, Op, Page, Renewed, SlotState, Status, StoreError,
    Wake, Withdrawn,
};
use crate::{SlotNotes, Slots};
use acquire::Requests;
use config::Ensemble;
use connection::Transport;
use join::Queues;
use sessions::Sessions;

/// A store that keeps leases in ZooKeeper, on one server or an ensemble.
pub struct ZooKeeper {
    sessions: Sessions,
    /// The path of the parent node of all locks.
    root: String,
    requests: Arc<Requests>,
    queues: Queues,
    /// The waiters for which the lock may have room, but its queue has no sequence number.
    unnumbered: Mutex<HashSet<RequestId>>,
}

impl ZooKeeper {
    /// Creates a store for the ensemble at `zk://USER:PASSWORD@HOST:PORT,HOST:PORT/CHROOT`. Nothing
    /// is sent yet.
    ///
    /// With the scheme `zks`, the client uses TLS (feature `zookeeper-tls`), so the URL must name
    /// the servers' `secureClientPort`. The client trusts the system's root certificates, unless
    /// `with_root_certificates` sets others.
    ///
    /// | parameter | the same as |
    /// |---|---|
    /// | `password_file=FILE`, with `USER@HOST` | [`with_password_file`](Self::with_password_file) |
    /// | `sslrootcert=FILE`, also `ssl-ca` or `cacert` | `with_root_certificates` |
    /// | `sslcert=FILE&sslkey=FILE`, also `ssl-cert` and `ssl-key`, or `cert` and `key` | `with_client_certificate` |
    ///
    /// This call reads the files, and so does each new connection. If a file is unusable by then, its
    /// last value stays.
    ///
    /// Any other parameter is refused, also `prefix`: the path does that job.
    ///
    /// # Errors
    ///
    /// [`ErrorKind::Config`] for an invalid URL or a file that cannot be used.
    /// [`ErrorKind::Unsupported`] for TLS without the feature, or if this process is a forked child
    /// whose parent has used ZooKeeper. A user without a password is refused only when a lock is
    /// created, because `with_password_file` may follow.
    pub fn new(url: &str) -> Result<Self, Error> {
        connection::check_process()?;
        Self::at(config::parse(url)?)
    }

    /// Reads the password of the URL's user from a file, now and for each request and connection.
    /// It replaces a password in the URL. Line ends after the password do not count.
    ///
    /// # Errors
    ///
    /// [`ErrorKind::Config`] if the URL has no user, or if the file cannot be read or does not have
    /// exactly one line.
    pub fn with_password_file(self, path: impl AsRef<Path>) -> Result<Self, Error> {
        let mut ensemble = self.sessions.ensemble;
        ensemble.login = ensemble.login.with_password_file(path.as_ref())?;
        Self::at(ensemble)
    }

    /// Sets the root certificates (PEM, one or more) for TLS, in place of the system's.
    ///
    /// # Errors
    ///
    /// [`ErrorKind::Config`] if the URL does not use TLS, or if `roots` does not contain valid
    /// certificates.
    #[cfg(feature = "zookeeper-tls")]
    pub fn with_root_certificates(self, roots: &[u8]) -> Result<Self, Error> {
        let mut ensemble = self.sessions.ensemble;
        ensemble.certificates.set_roots(roots);
        Self::at(ensemble)
    }

    /// Sets this client's certificate and its key (both PEM), for servers that require a client
    /// certificate.
    ///
    /// # Errors
    ///
    /// [`ErrorKind::Config`] if the URL does not use TLS, or if the arguments are not a certificate
    /// and its key.
    #[cfg(feature = "zookeeper-tls")]
    pub fn with_client_certificate(self, certificate: &[u8], key: &[u8]) -> Result<Self, Error> {
        let mut ensemble = self.sessions.ensemble;
        ensemble.certificates.set_identity(certificate, key);
        Self::at(ensemble)
    }

    fn at(ensemble: Ensemble) -> Result<Self, Error> {
        let transport = Transport::new(&ensemble)?;
        Ok(Self::of(Sessions::new(ensemble, transport)))
    }

    fn of(sessions: Sessions) -> Self {
        let root = format!("{}/lockset", sessions.ensemble.chroot);
        Self {
            sessions,
            root,
            requests: Arc::default(),
            queues: Queues::default(),
            unnumbered: Mutex::default(),
        }
    }

    /// Boxes an exchange. If it lacks a permission, its error says which ones are needed.
    fn advised<'a, T: Send>(
        &'a self,
        exchange: impl Future<Output = Result<T, StoreError>> + Send + 'a,
    ) -> Op<'a, T> {
        Box::pin(async move {
            match exchange.await {
                Err(error) => Err(Box::pin(parents::advised(self, error)).await),
                answer => answer,
            }
        })
    }

    fn path(&self, name: &Name) -> String {
        format!("{}/{}", self.root, encoded(name))
    }
}

impl fmt::Debug for ZooKeeper {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Omit the ensemble, because it contains the password.
        f.debug_struct("ZooKeeper").field("label", &self.label()).finish_non_exhaustive()
    }
}

impl ZooKeeper {
    /// Returns the node that has the slots of this name.
    fn job(&self, name: &Name) -> String {
        format!("{}-slots/{}", self.root, encoded(name))
    }
}

impl LeaseStore for ZooKeeper {
    fn label(&self) -> &str {
        &self.sessions.ensemble.label
    }

    fn redact(&self, text: &mut String) {
        self.sessions.ensemble.login.secrets().redact(text);
    }

    fn check(&self, names: &[Name], _: Mode) -> Result<(), Error> {
        self.sessions.ensemble.login.complete()?;
        match names {
            [_] => Ok(()),
            _ => Err(Error::new(ErrorKind::Unsupported, "a lock in ZooKeeper has only one name")),
        }
    }

    fn attempt<'a>(&'a self, request: &'a Request, time_left: Duration) -> Op<'a, Attempt> {
        self.advised(acquire::attempt(self, request, time_left))
    }

    fn wait<'a>(&'a self, request: &'a Request, round: u32, held: Duration) -> Op<'a, Wake> {
        self.advised(wait::wait(self, request, round, held))
    }

    fn obstacle(&self, request: &Request) -> Option<StoreError> {
        self.unnumbered.lock().contains(&request.id).then(acquire::no_numbers)
    }

    fn renew<'a>(&'a self, request: &'a Request) -> Op<'a, Renewed> {
        self.advised(acquire::renew(self, request))
    }

    fn release<'a>(&'a self, request: &'a Request) -> Op<'a, Withdrawn> {
        self.unnumbered.lock().remove(&request.id);
        self.advised(self.requests.withdraw(request.id))
    }

    fn watch(&self, request: &Request, notice: LossNotice) {
        self.requests.watch(request.id, notice);
    }

    fn reopen(&self) -> Result<Option<Arc<dyn LeaseStore>>, Error> {
        connection::check_process()?;
        Ok(Some(Arc::new(Self::of(self.sessions.reopen()))))
    }

    fn revoke<'a>(&'a self, name: &'a Name, holder: RequestId) -> Op<'a, Withdrawn> {
        self.advised(status::revoke(self, name, holder))
    }

    fn record_slot<'a>(&'a self, name: &'a Name, slot: u64) -> Op<'a, SlotState> {
        self.advised(async move { slots::record(self, &self.job(name), slot).await })
    }

    fn slots<'a>(&'a self, name: &'a Name) -> Op<'a, Slots> {
        self.advised(async move { slots::read(self, &self.job(name)).await })
    }

    fn note_slots<'a>(&'a self, name: &'a Name, notes: &'a SlotNotes) -> Op<'a, ()> {
        self.advised(async move { slots::note(self, &self.job(name), notes).await })
    }

    fn inspect<'a>(&'a self, name: &'a Name) -> Op<'a, Status> {
        self.advised(status::inspect(self, name))
    }

    fn list<'a>(&'a self, prefix: &'a str, cursor: Option<&'a Cursor>) -> Op<'a, Page> {
        self.advised(list::list(self, prefix, cursor))
    }
}

/// Encodes a lock's name as the NAME of a path, as described at the top of this file.
fn encoded(name: &Name) -> String {
    let mut encoded = String::with_capacity(name.as_str().len());
    for (at, byte) in name.as_str().bytes().enumerate() {
        match byte {
            // ZooKeeper refuses nodes with the names `.` and `..`.
            b'.' if at == 0 => encoded.push_str("%2E"),
            b' '..=b'~' if !matches!(byte, b'/' | b'%') => encoded.push(char::from(byte)),
            _ => encoded.push_str(&format!("%{byte:02X}")),
        }
    }
    encoded
}
