//! Leases in MySQL or MariaDB: a row says who has the lock, and `GET_LOCK` queues the waiters.
//!
//! `GET_LOCK` takes a named lock of the server. It queues waiters better than a table can: when the
//! named lock is released, the next waiter gets it at once. But the named lock belongs to a
//! database session, and ends when the server considers that session ended. After a cut connection,
//! a restart or a failover, another client could get the named lock while the holder still works.
//! So the lease is a row with an expiry time, and `GET_LOCK` only decides whose turn it is to check
//! that row.
//!
//! Each lock has one row, kept forever, in the table `lockset_lease` of the database in the URL.
//! The table is created if it is missing.
//!
//! | column | |
//! |---|---|
//! | `name` | the lock's name |
//! | `fence` | the latest grant's fence, a number that rises with each grant; 0 before the first grant |
//! | `request` | the id of the request that holds the lock, or NULL after the release |
//! | `holder`, `note` | who holds the lock and for what purpose, for people to read |
//! | `granted` | when the lease was granted, by the server's clock (UTC) |
//! | `expires` | when the lease expires unless it is renewed, by the same clock |
//!
//! A job's [slots](crate::Locks::record_slot) (the periods in which the job may run once) are rows
//! of the table `lockset_slot`, which is created when the first slot is recorded. The user needs
//! `SELECT`, `INSERT` and `DELETE` on that table.
//!
//! Each request has its own session. Each of the following steps is one exchange with the server,
//! which sends several statements as one text:
//!
//! - **Acquire**: `GET_LOCK` with a timeout. After `GET_LOCK` has succeeded, an update takes the
//!   row and raises the fence, provided that the row is free. If the lock has no row yet, two more
//!   exchanges create the row and take it.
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
//! The waiter's connection may die silently. So after a second, and then every ten seconds, the
//! waiter asks the server on another connection whether the waiter's session is still in the queue.
//! If two such checks in a row fail, the waiter gives up its place and tries again. But if the
//! server refuses the check only temporarily, for example because it has no free connection, the
//! waiter keeps its place.
//!
//! A waiter may get the named lock while the row is still taken. This happens if the holder has
//! died, or if the holder has lost its session and still works. Then the waiter keeps the named
//! lock. The waiter checks the row every quarter of a second, and also at the time when the lease
//! expires.
//!
//! The server may refuse requests for a while, for example because it is read-only, full or has no
//! free connection. Then waiters continue to wait, and a release is repeated. But a request that has
//! just begun fails, so that its caller learns of the problem.
//!
//! When a waiter gives up, another session ends the waiter's statement with `KILL QUERY`, which
//! needs no privilege if both sessions belong to the same user. If the waiter got the lock before
//! its statement was ended, the lock is released.
//!
//! # Sessions
//!
//! Each lease has a connection of its own. A process also needs one connection for each lock that
//! it waits for. So `max_connections` limits the number of leases and waits. After a clean release,
//! the connection is kept for a minute for the next attempt. At most 16 such connections are kept.
//! A connection is closed if an answer was lost, if its wait was ended with `KILL QUERY`, or if the
//! server reported an error.
//!
//! # What bounds its safety
//!
//! While the holder's session lives, no other request gets the named lock, and so no other request
//! can take the row. After the session has ended, the lease depends on the server's time of day: if
//! that clock is set forward by a TTL, another request gets the lock too early. A failover to a
//! lagging replica may lose the latest grants. With `innodb_flush_log_at_trx_commit` set to 0 or 2,
//! a power cut may lose the grants of the last second.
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
//! - The lease was passed to another process as a [ticket](crate::Ticket), and released there: the
//!   session that acquired the lease keeps the named lock until the server ends that session, as it
//!   does for a paused holder.
//!
//! # Names
//!
//! In the table, names are compared byte by byte. `GET_LOCK` is less exact: MySQL accepts 64
//! characters and ignores their case, while MariaDB accepts 192 bytes and distinguishes case. So
//! the name for `GET_LOCK` is `lockset/DB/NAME` only if that text has at most 64 characters, all of
//! them lower-case ASCII letters, digits or `/_.-:`. Otherwise the name is `lockset#`, followed by
//! the SHA-224 of that text.
//!
//! # Limits
//!
//! A lock has one name, and one holder at a time: `GET_LOCK` has no readers and no permits, and a
//! session that waits for one name cannot wait for another. MySQL cannot be one of the servers of a
//! quorum (`redlock`).
//!
//! Each acquisition, renewal and release ends with a commit, which waits for the server's disk. If
//! several servers accept writes (Galera, group replication), use only one of them, because they
//! share no named locks.
//!
//! `inspect` finds the holder in the row, and the waiters in the list of sessions. It sees only its
//! own user's sessions, unless the user has the privilege `PROCESS`. It sorts the waiters by how
//! long they have waited, which MySQL reports in seconds.
//!
//! The tests run against MariaDB, because Debian's stable release does not have MySQL. In a manual
//! run, the tests also passed against MySQL 9.7, except for the tests that use statements that only
//! MariaDB has.
//!
//! # Permissions
//!
//! The user needs `SELECT` and `UPDATE` on the table, and `INSERT` for a lock that has no row yet.
//! To create the table, the user needs `CREATE` in the database, once.

mod acquire;
mod config;
mod connection;
mod error;
mod status;
mod transaction;
mod wait;

use core::fmt;
use std::sync::Arc;
use std::time::Duration;

use lockset_api::{Error, ErrorKind, Name};

use crate::servers::line::Lines;
use crate::store::{Attempt, LeaseStore, Op, Renewed, SlotState, Status, Wake, Withdrawn};
use crate::{Mode, Request, RequestId};
use acquire::Requests;
use connection::Server;

/// A store that keeps leases in a database on a MySQL or MariaDB server.
pub struct Mysql {
    label: String,
    server: Arc<Server>,
    requests: Requests,
    lines: Lines,
}

impl Mysql {
    /// Creates a store for the database at `url`: `mysql://USER:PASSWORD@HOST:PORT/DB`, or the same
    /// with `mariadb:`. Nothing is sent yet.
    ///
    /// With the parameter `?require_ssl=true`, connections use TLS (feature `mysql-tls`). Such
    /// connections trust the public certificate authorities that Mozilla trusts, unless
    /// `with_root_certificates` sets other roots. `?ssl-mode=VERIFY_IDENTITY` means the same as
    /// `?require_ssl=true`. The other values of `ssl-mode` that MySQL's own clients accept also
    /// have their usual meaning, so `REQUIRED` trusts any server.
    ///
    /// # Errors
    ///
    /// [`ErrorKind::Config`] for an invalid URL, [`ErrorKind::Unsupported`] for TLS without the
    /// feature.
    pub fn new(url: &str) -> Result<Self, Error> {
        let (opts, label) = config::parse(url)?;
        let server = Arc::new(Server::new(opts));
        Ok(Self { label, server, requests: Requests::default(), lines: Lines::default() })
    }

    /// Sets the root certificates (PEM, one or more) for TLS, in place of the default ones. With
    /// `verify_identity=false` in the URL, the name in the server's certificate is not checked.
    ///
    /// # Errors
    ///
    /// [`ErrorKind::Config`] if the URL does not use TLS, if it turns off the check of certificates
    /// with `verify_ca=false`, or if `roots` contains no valid certificates.
    #[cfg(feature = "mysql-tls")]
    pub fn with_root_certificates(self, roots: &[u8]) -> Result<Self, Error> {
        Ok(Self { server: Arc::new(self.server.trusting(roots)?), ..self })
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

    fn attempt<'a>(&'a self, request: &'a Request, patience: Duration) -> Op<'a, Attempt> {
        let ask = move |patience| acquire::attempt(self, request, patience);
        Box::pin(self.lines.attempt(request, patience, ask))
    }

    fn wait<'a>(&'a self, request: &'a Request, round: u32, held: Duration) -> Op<'a, Wake> {
        Box::pin(self.lines.wait(request, wait::wait(self, request, round, held)))
    }

    fn renew<'a>(&'a self, request: &'a Request) -> Op<'a, Renewed> {
        Box::pin(acquire::renew(self, request))
    }

    fn release<'a>(&'a self, request: &'a Request) -> Op<'a, Withdrawn> {
        Box::pin(acquire::release(self, request))
    }

    fn reopen(&self) -> Result<Option<Arc<dyn LeaseStore>>, Error> {
        let (label, server) = (self.label.clone(), Arc::new(self.server.reopen()));
        let (requests, lines) = Default::default();
        Ok(Some(Arc::new(Self { label, server, requests, lines })))
    }

    fn revoke<'a>(&'a self, name: &'a Name, holder: RequestId) -> Op<'a, Withdrawn> {
        Box::pin(status::revoke(self, name, holder))
    }

    fn record_slot<'a>(&'a self, name: &'a Name, slot: u64) -> Op<'a, SlotState> {
        Box::pin(acquire::record_slot(self, name, slot))
    }

    fn inspect<'a>(&'a self, name: &'a Name) -> Op<'a, Status> {
        Box::pin(status::inspect(self, name))
    }
}
