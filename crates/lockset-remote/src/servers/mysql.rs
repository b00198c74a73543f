//! Leases in MySQL or MariaDB: a row says who has the lock, and `GET_LOCK` queues the waiters.
//!
//! `GET_LOCK` takes a named lock of the server. It queues waiters better than a table can: when the
//! named lock is released, the next waiter gets it at once. But the named lock belongs to a
//! database session, and ends when the server considers that session ended. After a cut connection,
//! a restart or a failover, another client could get the named lock while the holder still works.
//! So the lease is a row with an expiry time, and `GET_LOCK` only decides whose turn it is to check
//! that row.
//!
//! Each lock that is in use has one row in the table `lockset_lease` of the database in the URL.
//! The table is created if it is missing. A [prefix](Mysql::new) in the URL stands in front of the
//! names of all tables.
//!
//! | column | |
//! |---|---|
//! | `name` | the lock's name |
//! | `fence` | the latest grant's fence, a number that rises with each grant; 0 before the first grant |
//! | `request` | the id of the request that holds the lock, or NULL after the release |
//! | `holder` | who holds the lock or has held it last, and with which TTL |
//! | `note` | for what purpose the lock is held, for people to read |
//! | `granted` | when the lease was granted, by the server's clock (UTC) |
//! | `expires` | when the lease expires unless it is renewed, by the same clock |
//!
//! A job's [slots](crate::Locks::record_slot) (the periods in which the job may run once) are rows
//! of the table `lockset_slot`, which is created when the first slot is recorded. The user needs
//! `SELECT`, `INSERT` and `DELETE` on that table. Each slot has a second row, whose name begins with
//! the byte 1. By that row, a call whose answer was lost recognises its own record. Each
//! [note on the slots](crate::Slots::notes) is a row whose name begins with the byte 2.
//!
//! Each request has its own session. Each of the following steps is one exchange with the server,
//! which sends several statements as one text:
//!
//! - **Acquire**: `GET_LOCK` with a timeout. After `GET_LOCK` has succeeded, an update takes the
//!   row and raises the fence, provided that the row is free. If the lock has no row, an insert
//!   creates it.
//! - **Renew**: an update of the row, if the row still belongs to this request and has not expired.
//!   The update works in any session, so a lease survives its connection and a restart of the
//!   server.
//! - **Release**: an update clears the row, and then `RELEASE_LOCK` lets the next waiter in.
//!
//! # Waiting
//!
//! If several requests of one [`Mysql`] value wait for the same lock, only the first waits in the
//! server's queue. The others wait in the process, in order of arrival. When one of them becomes
//! first, it joins the end of the server's queue. Other processes see only the first waiter when
//! they [`inspect`](crate::Locks::inspect) the lock.
//!
//! A waiter's exchange lasts for the whole wait, but at most ten minutes. After that, the waiter
//! goes to the end of the queue.
//!
//! The waiter's connection may die silently. So after a second, and then once in each TTL, the
//! waiter asks the server on another connection whether the waiter's session is still in the queue.
//! These checks are one to ten seconds apart. If the session is gone, or two checks in a row fail,
//! the waiter gives up its place and tries again. But if the server refuses the check only
//! temporarily, for example because it has no free connection, the waiter keeps its place.
//!
//! A waiter may get the named lock while the row is still taken. This happens if the holder has
//! died, or if the holder has lost its session and still works. Then the waiter keeps the named
//! lock. The waiter checks the row every quarter of a second, and also at the time when the lease
//! expires.
//!
//! The server may refuse requests for a while, for example because it is read-only, full or has no
//! free connection. Then waiters continue to wait, and a release is repeated. A `try_lock` fails,
//! so that its caller learns of the problem.
//!
//! A waiter uses no table while it waits, so it delays neither `ALTER TABLE` nor a dump. But a dump
//! without `--single-transaction` locks the table, as does `FLUSH TABLES WITH READ LOCK`. The server
//! then refuses after a second, in the same way. If that lasts, leases are not renewed, and expire.
//!
//! When a waiter gives up, another session ends the waiter's statement with `KILL QUERY`, which
//! needs no privilege if both sessions belong to the same user. If the waiter got the lock before
//! its statement was ended, the lock is released. The statement itself passes on a turn that comes
//! after the waiter's deadline.
//!
//! If the answer to an attempt is lost or late, the store ends that session with `KILL` before it
//! tries again or releases. So a late statement cannot take the lock after its release.
//!
//! # Sessions
//!
//! Each lease has a connection of its own. A store also needs one connection for each lock that it
//! waits for. A store never has more connections to a server than its limit, idle ones included:
//!
//! - The limit is `connection_limit` in the URL. A limit of one counts as two.
//! - By default, it is a quarter of `max_connections`, or of the user's limit if that is lower: 37
//!   of the usual 151. If that is less than eight, it is a half, but at most eight.
//! - One of the connections, or two from a limit of 16, never holds or waits for a lock. So
//!   renewals, releases and cancellations always get through.
//!
//! At the limit, further requests wait in the process until their deadlines, in order of arrival,
//! and send nothing. A try, or a wait whose deadline passes there, fails with
//! [`ErrorKind::Unavailable`], unless this store holds the lock itself.
//!
//! Callers that each hold one lock and wait for another can use up the limit, and then wait for
//! each other. So if no connection comes free for 20 s, requests for free locks fail in the same
//! way, the newest first, and all within 30 s. Usually a few such errors let the other callers
//! finish. To avoid them, set a limit above the number of locks that the program holds and awaits
//! at once.
//!
//! After a clean release, the connection is kept for a minute for the next attempt. At most 16 such
//! connections are kept. A connection is closed if an answer was lost, if its wait was ended with
//! `KILL QUERY`, or if the server reported an error.
//!
//! # Rows of unused locks
//!
//! A store removes the rows of free locks with its first release, and then with every 32nd release,
//! or with the next one after ten seconds. That needs no further round trip. It keeps the 64 rows
//! that were granted last, and removes up to 936 others at a time. So the table has the rows of
//! the locks in use, at most 65 more, and up to 31 for each store that is running. The rows of
//! expired leases count as free.
//!
//! The row with the empty name has a fence that is at least as great as all removed fences. A new
//! row starts above it. [`inspect`](crate::Locks::inspect) shows no fence for a lock without a row.
//!
//! # Failovers
//!
//! The rows are replicated. So after a failover that loses no data, a lease is still valid on the
//! new primary, and its holder renews it there. A holder that cannot reach the new primary loses its
//! lease before the row expires. This requires that the servers' clocks agree to within 1 % of the
//! TTL. The statements are safe with every `binlog_format`.
//!
//! A server that is read-only grants, renews and releases nothing, even for a user who may write
//! there. Nor does a MariaDB server that replicates from another one; each request checks that,
//! which costs the server more than the lock does. If the primary itself replicates, as in a ring
//! of two, or if every replica is read-only, add `allow_replica=true` to the URL to skip the check.
//! A replica whose replication is stopped looks like a primary, and MySQL does not tell an ordinary
//! user whether it replicates at all. So set `read_only` on every replica.
//!
//! If the URL lists several hosts, the store connects to all of them at once, and uses the one that
//! accepts writes. It searches again when that server is silent, broken or read-only. If a search
//! finds two such servers, the store refuses to use either. Once it has found another primary, also
//! behind the same address, the store uses no connection to the old one.
//!
//! The old primary must become read-only, or stay down. If it comes back and accepts writes, it
//! serves the clients that still know only that server, and these get the same locks as the others.
//!
//! # Holding back
//!
//! A promoted replica may lack the latest grants and renewals. So may a server that has restarted,
//! if `innodb_flush_log_at_trx_commit` is 0 or 2, or if it has a binary log without
//! `sync_binlog=1`. Such a server *holds back* each lock that looks free, until a forgotten lease
//! must have ended:
//!
//! - That lasts for the TTL of the request, or for the TTL in the lock's row if that is longer.
//! - After a restart, the time counts from the server's start, plus up to a second.
//! - After a promotion, it counts from the first attempt or renewal of any lock in the table,
//!   because the server does not tell when it was promoted. So the first try fails even if it comes
//!   much later. The server cannot tell a planned switchover from a failover either.
//! - A holder goes on if its row has survived and has not expired. Once it has renewed its lease,
//!   its release frees the lock at once.
//! - A waiter tries again ten times a second, and waiters are not served in order. A try fails with
//!   [`ErrorKind::Unavailable`], and says how long the lock is held back.
//!
//! The evidence is the server's `server_id` and start time, which the first attempt writes into the
//! row with the empty name. That needs no further round trip. A table without this record counts as
//! new: so does one that only Lockset 0.1.6 has used, and a replica that has missed the record.
//!
//! # What bounds its safety
//!
//! While the holder's session lives, no other request gets the named lock, and so no other request
//! can take the row. After the session has ended, the lease depends on the server's time of day: if
//! that clock is set forward by a TTL, another request gets the lock too early. If the server has
//! lost every record of a lease's TTL, a request with a shorter TTL is held back too briefly. So
//! give all users of a lock the same TTL.
//!
//! A new fence is the lock's last fence plus one, or the server's time in microseconds if that is
//! greater. So the fences rise even if the latest grants were lost, unless the server's clock was
//! set back.
//!
//! If a holder or a waiter fails, the lock stays taken for a limited time:
//!
//! - The holder died or was killed: at most for the lease's TTL.
//! - The holder is paused or cut off, and the server still counts its connection as open: at most
//!   for the TTL, rounded up to whole seconds, plus one second. Then the server ends the session
//!   (`wait_timeout`).
//! - A waiter died: this usually blocks no other request, because the server checks a waiter's
//!   connection every few seconds. But if the waiter's machine vanished silently, the waiter is
//!   still granted the lock in its turn, for its TTL.
//!
//! # Names
//!
//! In the table, names are compared byte by byte. `GET_LOCK` is less exact: MySQL accepts 64
//! characters and ignores their case, while MariaDB accepts 192 bytes and distinguishes case. So
//! the name for `GET_LOCK` is `lockset/DB/NAME` only if that text has at most 64 characters, all of
//! them lower-case ASCII letters, digits or `/_.-:`. Otherwise the name is `lockset#`, followed by
//! the SHA-224 of that text. With a prefix, the text is `PREFIXlockset/DB/NAME`.
//!
//! # Limits
//!
//! A lock has one name, and one holder at a time: `GET_LOCK` has no readers and no permits, and a
//! session that waits for one name cannot wait for another. MySQL cannot be one of the servers of a
//! quorum (`redlock`).
//!
//! Each acquisition, renewal and release ends with a commit, which waits for the server's disk. If
//! several servers accept writes (Galera, group replication), use only one of them, because they
//! share no named locks. If their `server_id`s differ, each change between them counts as a
//! promotion.
//!
//! `inspect` finds the holder in the row, and the waiters in the list of sessions. It sees only its
//! own user's sessions, unless the user has the privilege `PROCESS`. It sorts the waiters by how
//! long they have waited, which MySQL reports in seconds. A page of
//! [`list`](crate::Locks::list) takes two round trips: for 500 rows, and for the list of sessions.
//!
//! The server has to be MySQL 5.7 or MariaDB 10.1, or later. The tests run against MariaDB, because
//! Debian's stable release does not have MySQL. Under a version number of MySQL, MariaDB also runs
//! the waits for MySQL, which last for whole seconds.
//!
//! # Logins
//!
//! The book's page on URLs lists the login methods. If a user has several, the client changes from
//! the server's default method only once.
//!
//! The crate `mysql_async` fails one login in 256 by `ed25519` or `parsec`. So the store repeats a
//! denied login once, and the server counts a wrong password twice. One such login in 65,536 still
//! fails. A store that has logged in before repeats a login only if its server has these methods.
//!
//! If the server denies a password that has worked, the store pauses its logins for a quarter of
//! the TTL, and at most 5 s. It tries a changed password at once.
//!
//! With `parsec`, that failure is a panic, and so is a missing password. Without TLS, the crate may
//! also panic at a password of more than 213 bytes for `caching_sha2_password`. The store catches
//! these panics, but the panic hook still runs, and a program with `panic = "abort"` ends.
//!
//! # Permissions
//!
//! The user needs `SELECT` and `UPDATE` on the table, and `INSERT` for a lock that has no row.
//! Without `DELETE`, everything works, but this user's stores remove no rows. If any user has
//! `DELETE`, all users need `INSERT`, because the row of any free lock may be removed. If no user
//! has `INSERT`, add the row with the empty name and the fence 0, or the server holds back nothing.
//! To create the table, the user needs `CREATE` in the database, once. An error about a missing
//! privilege has the `GRANT` statements for both tables.

mod acquire;
mod config;
mod connection;
mod error;
mod hold_back;
mod hosts;
mod login;
mod requests;
mod session;
mod slots;
mod sql;
mod status;
mod sweep;
mod tables;
mod tls;
mod transaction;
mod wait;

use core::fmt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use lockset_api::{Error, ErrorKind, Name};

use crate::request::{Mode, Request, RequestId};
use crate::secrets::Secrets;
use crate::servers::credentials;
use crate::servers::shared_wait::SharedWaits;
use crate::store::{
    Attempt, Cursor, LeaseStore, LossNotice, Op, Page, Renewed, SlotState, Status, StoreError,
    Wake, Withdrawn,
};
use crate::{SlotNotes, Slots};
use config::Config;
use connection::Server;
use hold_back::HoldBack;
use requests::Requests;
use sweep::Sweeps;

/// A store that keeps leases in a database on a MySQL or MariaDB server.
pub struct Mysql {
    label: String,
    server: Arc<Server>,
    requests: Requests,
    lines: SharedWaits,
    sweeps: Sweeps,
}

impl Mysql {
    /// Creates a store for the database at `url`: `mysql://USER:PASSWORD@HOST:PORT/DB`, or the same
    /// with `mariadb:`. Nothing is sent yet.
    ///
    /// The URL may list a primary and its replicas: `HOST:PORT,HOST:PORT`. See
    /// [Failovers](self#failovers), also for the parameter `allow_replica=true`. The parameter
    /// `connection_limit=N` sets how many [connections](self#sessions) the store may have.
    /// `hold_back=off` is the same as [`without_hold_back`](Self::without_hold_back).
    ///
    /// `prefix=TEXT` stands in front of the names of the tables: with `shop_`, the leases are in
    /// `shop_lockset_lease`. A prefix has 1 to 30 of the characters `a` to `z`, `0` to `9` and `_`,
    /// and no digit first. Stores with different prefixes have different locks, which never wait for
    /// each other. [Locks in a transaction](crate::transaction) lock rows of your own tables and use
    /// no store, so no prefix applies to them.
    ///
    /// The default is `ssl-mode=PREFERRED`. With the feature `mysql-tls`, connections then use TLS
    /// if the server offers it, except on a Unix socket. As in MySQL's own clients, they trust any
    /// server, and a failed handshake is an error. Finding out that a server offers no TLS costs a
    /// connection, at most once a minute; the server counts it as aborted. `ssl-mode=DISABLED`
    /// saves that.
    ///
    /// With the parameter `?require_ssl=true`, connections need TLS (feature `mysql-tls`). Such
    /// connections trust the public certificate authorities that Mozilla trusts, unless
    /// `with_root_certificates` sets other roots. `?ssl-mode=VERIFY_IDENTITY` means the same as
    /// `?require_ssl=true`. The other values of `ssl-mode` that MySQL's own clients accept also
    /// have their usual meaning, so `REQUIRED` trusts any server.
    ///
    /// | parameter | the same as |
    /// |---|---|
    /// | `password_file=FILE`, with `USER@HOST` | [`with_password_file`](Self::with_password_file) |
    /// | `ssl-ca=FILE`, also `sslrootcert` or `cacert` | `with_root_certificates` |
    /// | `ssl-cert=FILE&ssl-key=FILE`, also `sslcert` and `sslkey`, or `cert` and `key` | `with_client_certificate` |
    ///
    /// This call reads the files, and so does each new connection. If a file is unusable by then, its
    /// last value stays.
    ///
    /// As in MySQL's own clients, certificates make TLS necessary even with `PREFERRED`. Root
    /// certificates then mean `VERIFY_CA`. A client certificate alone means `REQUIRED`, which
    /// trusts any server.
    ///
    /// # Errors
    ///
    /// [`ErrorKind::Config`] for an invalid URL or a file that cannot be used,
    /// [`ErrorKind::Unsupported`] for TLS without the feature.
    pub fn new(url: &str) -> Result<Self, Error> {
        config::parse(url).map(Self::of)
    }

    /// Reads the password from a file, now and for each new connection. It replaces a password in the
    /// URL. Line ends after the password do not count.
    ///
    /// # Errors
    ///
    /// [`ErrorKind::Config`] if the file cannot be read or does not have exactly one line.
    pub fn with_password_file(self, path: impl AsRef<Path>) -> Result<Self, Error> {
        let password = credentials::password_in(path.as_ref())?;
        Ok(Self::of(Config { password: Some(password), ..self.config().clone() }))
    }

    /// Lets this store's requests take a lock that the server would [hold back](self#holding-back),
    /// as `hold_back=off` in the URL does. A lock is then available at once after a failover or a
    /// restart, but may have two holders.
    #[must_use]
    pub fn without_hold_back(self) -> Self {
        Self::of(Config { hold_back: HoldBack::Off, ..self.config().clone() })
    }

    /// Sets the root certificates (PEM, one or more) for TLS, in place of the default ones. If the
    /// URL says nothing about TLS, this means `ssl-mode=VERIFY_CA`.
    ///
    /// # Errors
    ///
    /// [`ErrorKind::Config`] if the URL turns TLS off, if it turns off the check of certificates
    /// with `verify_ca=false`, or if `roots` contains no valid certificates.
    #[cfg(feature = "mysql-tls")]
    pub fn with_root_certificates(self, roots: &[u8]) -> Result<Self, Error> {
        let mut config = self.config().clone();
        config.tls.certificates.set_roots(roots);
        config.secured().map(Self::of)
    }

    /// Sets this client's certificate and its key (both PEM), for a user who must have one
    /// (`REQUIRE X509`). If the URL says nothing about TLS and there are no root certificates, this
    /// means `ssl-mode=REQUIRED`, which trusts any server.
    ///
    /// # Errors
    ///
    /// [`ErrorKind::Config`] if the URL turns TLS off, or if the arguments are not a certificate and
    /// its key.
    #[cfg(feature = "mysql-tls")]
    pub fn with_client_certificate(self, certificate: &[u8], key: &[u8]) -> Result<Self, Error> {
        let mut config = self.config().clone();
        config.tls.certificates.set_identity(certificate, key);
        config.secured().map(Self::of)
    }

    fn of(config: Config) -> Self {
        Self {
            label: config.label(),
            server: Arc::new(Server::new(config)),
            requests: Requests::default(),
            lines: SharedWaits::default(),
            sweeps: Sweeps::default(),
        }
    }

    fn config(&self) -> &Config {
        &self.server.hosts.config
    }
}

impl fmt::Debug for Mysql {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Omit `server`, because that field contains the password.
        f.debug_struct("Mysql").field("label", &self.label).finish_non_exhaustive()
    }
}

impl LeaseStore for Mysql {
    fn label(&self) -> &str {
        &self.label
    }

    fn check(&self, names: &[Name], mode: Mode) -> Result<(), Error> {
        let refuse = |why| Err(Error::new(ErrorKind::Unsupported, why));
        match (names, mode) {
            ([_], Mode::Exclusive) => Ok(()),
            (_, Mode::Exclusive) => refuse(
                "a lock in MySQL has only one name: a session can wait for one GET_LOCK at a time",
            ),
            (_, Mode::Shared) => refuse("MySQL's GET_LOCK cannot be shared by readers"),
            (_, Mode::Permits { .. }) => refuse("MySQL's GET_LOCK does not count permits"),
        }
    }

    fn attempt<'a>(&'a self, request: &'a Request, time_left: Duration) -> Op<'a, Attempt> {
        let ask = move |time_left| acquire::attempt(self, request, time_left);
        Box::pin(self.lines.attempt(request, time_left, ask))
    }

    fn wait<'a>(&'a self, request: &'a Request, round: u32, held: Duration) -> Op<'a, Wake> {
        let on_server = wait::wait(self, request, round, held);
        Box::pin(self.lines.wait(request, self.server.pool.wait(self, request, on_server)))
    }

    fn obstacle(&self, request: &Request) -> Option<StoreError> {
        self.lines.obstacle(&self.server.pool, request)
    }

    fn watch(&self, request: &Request, notice: LossNotice) {
        self.server.pool.holdings.add(request, &notice);
    }

    fn renew<'a>(&'a self, request: &'a Request) -> Op<'a, Renewed> {
        Box::pin(acquire::renew(self, request))
    }

    fn resume<'a>(&'a self, request: &'a Request) -> Op<'a, Renewed> {
        Box::pin(acquire::resume(self, request))
    }

    fn release<'a>(&'a self, request: &'a Request) -> Op<'a, Withdrawn> {
        Box::pin(acquire::release(self, request))
    }

    fn detach(&self, request: &Request) {
        // The lease is in its row. Its session would only keep `GET_LOCK` from the next holder.
        self.requests.remove(request.id);
    }

    fn redact(&self, text: &mut String) {
        Secrets::new(self.config().password.iter().flat_map(credentials::Password::recent))
            .redact(text);
    }

    fn reopen(&self) -> Result<Option<Arc<dyn LeaseStore>>, Error> {
        Ok(Some(Arc::new(Self::of(self.config().clone()))))
    }

    fn revoke<'a>(&'a self, name: &'a Name, holder: RequestId) -> Op<'a, Withdrawn> {
        Box::pin(status::revoke(self, name, holder))
    }

    fn record_slot<'a>(&'a self, name: &'a Name, slot: u64) -> Op<'a, SlotState> {
        Box::pin(slots::record(self, name, slot))
    }

    fn slots<'a>(&'a self, name: &'a Name) -> Op<'a, Slots> {
        Box::pin(slots::read(self, name))
    }

    fn note_slots<'a>(&'a self, name: &'a Name, notes: &'a SlotNotes) -> Op<'a, ()> {
        Box::pin(slots::note(self, name, notes))
    }

    fn inspect<'a>(&'a self, name: &'a Name) -> Op<'a, Status> {
        Box::pin(status::inspect(self, name))
    }

    fn list<'a>(&'a self, prefix: &'a str, cursor: Option<&'a Cursor>) -> Op<'a, Page> {
        Box::pin(status::list(self, prefix, cursor))
    }
}
