//! Leases kept as advisory locks of PostgreSQL, 14 or later, with fences.
//!
//! A fence (fencing token) is a number that rises with each grant of a lock, so that a resource can
//! refuse a late write of an earlier holder.
//!
//! Each lease has a session, on a connection of its own. When the session ends, for whatever
//! reason, the server releases the lock. Waiters share a session if they use the same [`Postgres`]
//! value and wait for the same lock. The number of [connections](#connections) is limited.
//!
//! | what | where |
//! |---|---|
//! | the lock | the advisory lock with the name's [`key`], exclusive or shared |
//! | the fence | the row of `lockset.granted` with that key, which also records the latest holder and the time |
//! | the value from which fences continue after a crash, and the TTL | the row of `lockset.reserved` with that key |
//! | a bound on the fences of forgotten locks, and the latest promotion | four rows of `lockset.reserved` with the lowest keys |
//! | the [slots](crate::Locks::record_slot) of a job | rows of `lockset.slots`; the table is created when the first slot is recorded |
//! | holders and waiters | `pg_locks`, and the sessions' `application_name` |
//! | the TTL | the session's `idle_session_timeout` |
//!
//! The schema and the tables are created if they are missing and the user may create them.
//! If the user may not create them, an error says which statements the database's owner has to run.
//!
//! # What can end a lease
//!
//! A lease ends with its session. The session ends
//!
//! - when it has been idle for the TTL. Each renewal is a query in this session, after which the
//!   server counts the idle time anew. So a holder that is paused or cut off loses the lock. By
//!   the holder's own clock, the lease ends before the server ends the session.
//! - **at once when the connection breaks**, when the server restarts, or when an administrator
//!   ends the session. The holder gets a [notice](crate::LossNotice) when its own end of the
//!   connection closes. By then, the next holder may already have the lock. So an unreliable
//!   network can end a lease. As with any lock that can be lost, the fence protects the resource.
//! - in a [failover](#failovers).
//!
//! A lease can be turned into a [ticket](crate::Ticket), and resumed from it later. Only the
//! [`Postgres`] value that acquired the lease can resume it, because that value has the session.
//!
//! # Exchanges
//!
//! Acquiring and releasing a free lock take one round trip each. A request sends its statements
//! together: one tries the lock, one waits for it, and one computes the fence. If another holder has
//! the lock, the waiting statement blocks in the server's own queue, first come, first served. So a
//! hand-over is one round trip, too.
//!
//! If several requests of one [`Postgres`] value wait for the same lock, only the first waits in
//! the server's queue. The others wait in the process, in order of arrival. If the first gives up,
//! the next request inherits its place, provided that both requests have the same TTL and note.
//! Other processes see only the first waiter when they [`inspect`](crate::Locks::inspect) the lock.
//!
//! Every 5 s, a waiter asks on another connection whether it is still in the queue. If the waiter
//! is not in the queue, or if two consecutive checks get no answer, the waiter gives up its place
//! and tries again. But if the server or a pooler has no free session for the check, the waiter
//! keeps its place.
//!
//! The server may refuse requests for a while: during its start or a failover, or because it is
//! read-only, is full, has no free connection, or has locked the tables for maintenance. Then a
//! request is repeated until its deadline. A request that only tries the lock fails.
//!
//! A waiter does not know when during its wait the lock was granted, so it counts the lease from
//! the start of the wait. After a long wait, the lease is renewed before the caller gets it.
//!
//! If the state of a session is in doubt (after an error, a lost answer or a cancelled wait), the
//! session is closed and never used again. The server may not notice that, so the request's next
//! attempt or release also ends the session with `pg_terminate_backend`.
//!
//! # Connections
//!
//! A [`Postgres`] value has at most as many connections as its limit. Set the limit with
//! `connection_limit` in the URL, or with [`Postgres::with_connection_limit`]. By default, it is a
//! quarter of what the server, the database and the role allow: 24 with `max_connections = 100`. If
//! they allow fewer than 32, it is a half, up to 8. With more than three busy processes, set a limit.
//!
//! Each lease takes one connection, and so does each lock that the process waits for. Two
//! connections, or one if the limit is below 16, are left for cancellations, checks, slots and
//! inspections. Further requests wait in the process until their deadline, in order of arrival, and
//! send nothing. A request that only tries the lock fails instead. So the limit must exceed the
//! number of leases that a program needs at once in order to make progress.
//!
//! A session that holds nothing is reused for half a minute. At most 16 such sessions are kept.
//!
//! # Failovers
//!
//! A standby has the primary's tables, but not its advisory locks. So **a failover ends all
//! leases**, and the promoted server grants a lock only once its holder must know that:
//!
//! | the old primary | its holder learns of the loss |
//! |---|---|
//! | is shut down or killed | at once |
//! | hangs or is cut off | when the lease expires |
//! | is made read-only | at the next renewal |
//! | still accepts writes | within about a second, **but only if the URL lists the new primary too** |
//!
//! After its promotion, a server grants no lock for the longest recorded TTL, but at least for 2 s
//! and at most for 10 s. A lock with a longer TTL is not granted until that TTL has passed. This
//! may also delay a free lock, unless its last lease was exclusive and had a TTL of over a minute.
//! If the promoted server crashes within that TTL, its own grants count like the old primary's.
//! The locks of earlier versions of Lockset count with a TTL of 10 s, and their processes do not
//! wait.
//!
//! The time counts from the promotion if the user may see the server's own processes
//! (`pg_read_all_stats`). Otherwise it counts from the latest checkpoint or from the first
//! connection of any client, whichever is earlier.
//!
//! A promotion shows in the timeline. So there is no delay after a restart, after a switch by
//! logical replication or shared storage, or on a server that lacks `pg_walfile_name`. If the
//! server's machine vanishes, TCP tells the holders after 11 s, or within a second of its return.
//!
//! A standby grants nothing. Nor does a server with `default_transaction_read_only = on` in its own
//! settings, even to a superuser. With a single host in the URL, the same default of a database or a
//! role is overridden, because it does not show a switchover.
//!
//! If the URL has several hosts, all are asked at once, and of several primaries the one that was
//! promoted last is used. Further connections begin with that host. `connect_timeout`, by default
//! 3 s, limits each host including the login. While a store has sessions, it keeps one connection to
//! each other host, in addition to its limit, and asks once a second whether that host has been
//! promoted. If so, all sessions on the old primary are closed.
//!
//! # What stays on the server
//!
//! The rows of the 100 free locks that were granted last are kept. A store removes the others at its
//! first release, and whenever it has added 32 rows. So each table has the rows of the locks in use,
//! 104 more, and up to 32 for each store. The rows that earlier versions have left go too, up to
//! 1,000 at a time. If the user owns the tables, the store also vacuums them after every 1,000 rows.
//!
//! A user without the right to `DELETE` removes nothing. An index does not shrink, so after millions
//! of old rows have gone, `VACUUM FULL` frees more space. While any statement runs, such as that of
//! a waiter, the space of removed rows cannot be reused.
//!
//! # Waiters that are gone
//!
//! When a waiter gives up, `LeaseStore::release` cancels the waiter's statement. The call returns
//! only once the waiter's session holds nothing.
//!
//! When a client dies, the server notices within 0.5 s, even while the client waits for a lock
//! (`client_connection_check_interval`). When the client's whole machine vanishes, TCP reports that
//! within 11 s. If the client is granted a lock in the meantime, the server releases the lock as
//! soon as it fails to send the answer, and at the latest after the TTL. So **nothing stays locked
//! for longer than the TTL plus 12 s** after the server last heard from the holder or waiter.
//!
//! # Waiters, indexes and `VACUUM`
//!
//! Neither holders nor waiters lock a table, so they do not block `VACUUM FULL`, `CLUSTER` or
//! `ALTER TABLE`.
//!
//! But each wait is a running statement. `CREATE INDEX CONCURRENTLY` and `REINDEX CONCURRENTLY` wait
//! for all statements that were running when they began. So if a lock's holder builds an index, as
//! in a migration, the holder and a waiter could wait for each other. To prevent that, a waiter
//! leaves the queue when it detects that such a command is blocked. The detection takes up to 5 s.
//! For the next 30 s, the waiters of the process poll the lock ten times a second, and are not
//! served in order. Then they queue again.
//!
//! `VACUUM` cannot remove a dead row as long as a statement is running that began before the row
//! became dead. So a wait lasts for at most ten minutes. After that, the waiter goes to the end of
//! the queue.
//!
//! # Locks in a transaction
//!
//! [`tokio_postgres::Transaction`] implements [`TransactionLocks`](crate::transaction), with locks
//! on names, rows and tables. While a transaction has locked a name, no conflicting lease on that
//! name is granted. With the feature `sqlx-postgres`, a transaction of sqlx has the same locks.
//!
//! # Poolers
//!
//! Some poolers assign each transaction to any free session. Behind such a pooler, a lock could be
//! taken in one session and released in another. So Lockset refuses such a pooler. The first
//! connection detects the pooler with the help of a second connection. Each later statement also
//! checks that it runs in its own session. A pool in session mode works. Such a pool needs a
//! connection to the server for each session.
//!
//! # TLS
//!
//! With the feature `postgres-tls`, the URL's `sslmode` says whether to use TLS, and which servers
//! to trust, as for PostgreSQL's own clients:
//!
//! | `sslmode` | TLS | accepted servers |
//! |---|---|---|
//! | `disable`, or not set | no | any |
//! | `prefer`, `allow` | if the server supports it | any |
//! | `require` | yes | any |
//! | `verify-ca` | yes | those whose certificate is signed by a trusted authority |
//! | `verify-full` | yes | those whose certificate is signed by a trusted authority and matches the host's name: **use this** |
//!
//! `sslrootcert` is the file with the authority's certificate (PEM). If `sslrootcert` is set,
//! `prefer` and `require` check the signature as `verify-ca` does. `verify-full` also works without
//! `sslrootcert`, or with `sslrootcert=system`, and then trusts the system's authorities.
//! `sslrootcert=system` without an `sslmode` means `verify-full`.
//!
//! If neither `sslmode` nor `sslrootcert` is set, PostgreSQL's own client tries TLS (`prefer`), but
//! Lockset does not. So a URL without these parameters behaves the same, whether or not another
//! part of the program enables the feature `postgres-tls`.
//!
//! With `channel_binding=require`, an attacker between client and server cannot use the password.
//! Without that parameter, any accepted server may ask for the plain password.
//!
//! # Fences
//!
//! A fence is the lock's last fence plus one, or the server's clock in microseconds if that is
//! greater. The last fence is in an unlogged table. So most grants do not wait for the disk, but a
//! crash empties the table. For that case, the first grant of each second writes a bound to disk:
//! the time at which that second ends. The grant is answered only after this write. After a crash,
//! fences continue from the bound, and the status reports no fence until the next grant.
//!
//! When the rows of a lock are removed, a bound that all locks share is raised above its fence. A
//! lock without rows continues from that bound, even if the clock has been set back.
//!
//! So the fence rises with every grant. It also rises if a restore or a failover has lost the
//! latest rows, as long as the server's clock is ahead of the last fence. The clock may be behind
//! if it was set back, or for up to two seconds after a crash. The tables `lockset.granted` and
//! `lockset.reserved` belong together: if you change or restore only one of them, fences can go
//! back.

mod acquire;
mod config;
mod connection;
mod error;
mod hosts;
mod promotion;
mod requests;
mod reserved;
mod setup;
mod slots;
mod statements;
mod status;
mod sweep;
#[cfg(feature = "postgres-tls")]
mod tls;
mod transaction;
mod transport;
mod wait;

use core::fmt;
use std::sync::Arc;
use std::time::Duration;

use lockset_api::{Error, ErrorKind, Name};

use crate::secrets::Secrets;
use crate::servers::line::Lines;
use crate::store::{
    Attempt, LeaseStore, LossNotice, Op, Renewed, SlotState, Status, Wake, Withdrawn,
};
use crate::{Mode, Request, RequestId};
use connection::Server;
use requests::Requests;
use transport::Transport;

pub use transaction::limit_waits;

/// A store that keeps leases in a PostgreSQL database.
pub struct Postgres {
    label: String,
    #[cfg(feature = "postgres-tls")]
    tls: config::TlsSettings,
    server: Arc<Server>,
    requests: Arc<Requests>,
    lines: Lines,
}

impl Postgres {
    /// Creates a store for the database at `url`, `postgres://USER:PASSWORD@HOST:PORT/DATABASE`.
    /// Only the host is required, and the usual parameters of PostgreSQL's clients may follow.
    /// Parameters that make no difference to a lock, such as `schema`, are ignored. If the URL has
    /// several hosts, the [primary](self#failovers) is used. Nothing is sent yet.
    ///
    /// [TLS](self#tls) is used if the URL asks for it (feature `postgres-tls`).
    ///
    /// # Errors
    ///
    /// [`ErrorKind::Config`] for an invalid URL or invalid certificates; [`ErrorKind::Unsupported`]
    /// for TLS without the feature.
    pub fn new(url: &str) -> Result<Self, Error> {
        let config::Settings { config, tls, connection_limit } = config::parse(url)?;
        Ok(Self {
            label: config::label(&config),
            server: Server::new(config, Transport::new(&tls)?, connection_limit),
            #[cfg(feature = "postgres-tls")]
            tls,
            requests: Arc::default(),
            lines: Lines::default(),
        })
    }

    /// Sets how many [connections](self#connections) this store may have, as `connection_limit` in
    /// the URL does. A limit below two counts as two.
    #[must_use]
    pub fn with_connection_limit(self, limit: usize) -> Self {
        Self { server: self.server.reopen(Some(limit)), ..self }
    }

    /// Sets the root certificates (PEM, one or more) for TLS, in place of the system's.
    ///
    /// `sslrootcert` in the URL does the same with a file. A URL with `sslmode=verify-ca` must have
    /// `sslrootcert`, even if you call this method. The name in the server's certificate is checked
    /// only with `sslmode=verify-full`.
    ///
    /// # Errors
    ///
    /// [`ErrorKind::Config`] if the URL does not use TLS, or if `roots` contains no valid
    /// certificates.
    #[cfg(feature = "postgres-tls")]
    pub fn with_root_certificates(self, roots: &[u8]) -> Result<Self, Error> {
        let roots = config::Roots::Given(roots.to_owned());
        let tls = config::TlsSettings { roots, ..self.tls }.checked()?;
        let limit = self.server.pool.wanted();
        let server = Server::new(self.server.config.clone(), Transport::new(&tls)?, limit);
        Ok(Self { tls, server, ..self })
    }
}

impl fmt::Debug for Postgres {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Postgres").field("label", &self.label).finish_non_exhaustive()
    }
}

impl LeaseStore for Postgres {
    fn label(&self) -> &str {
        &self.label
    }

    fn redact(&self, text: &mut String) {
        Secrets::new(self.server.config.get_password().map(String::from_utf8_lossy)).redact(text);
    }

    fn check(&self, names: &[Name], mode: Mode) -> Result<(), Error> {
        let refuse = |why| Err(Error::new(ErrorKind::Unsupported, why));
        match (names, mode) {
            ([_], Mode::Exclusive | Mode::Shared) => Ok(()),
            (_, Mode::Permits { .. }) => refuse(
                "PostgreSQL has no semaphore: a session cannot wait in a queue for any one of \
                 several advisory locks",
            ),
            _ => refuse("PostgreSQL cannot take several advisory locks in one step"),
        }
    }

    fn attempt<'a>(&'a self, request: &'a Request, patience: Duration) -> Op<'a, Attempt> {
        let ask = move |patience| acquire::attempt(self, request, patience);
        Box::pin(self.lines.attempt(request, patience, ask))
    }

    fn wait<'a>(&'a self, request: &'a Request, round: u32, held: Duration) -> Op<'a, Wake> {
        let on_server = wait::wait(self, request, round, held);
        Box::pin(self.lines.wait(request, self.server.pool.wait(request, on_server)))
    }

    fn renew<'a>(&'a self, request: &'a Request) -> Op<'a, Renewed> {
        Box::pin(acquire::renew(self, request))
    }

    fn release<'a>(&'a self, request: &'a Request) -> Op<'a, Withdrawn> {
        Box::pin(acquire::release(self, request))
    }

    fn watch(&self, request: &Request, notice: LossNotice) {
        match self.requests.held(request.id) {
            Some(session) => session.watch(notice),
            None => notice.tell(),
        }
    }

    fn reopen(&self) -> Result<Option<Arc<dyn LeaseStore>>, Error> {
        Ok(Some(Arc::new(Self {
            label: self.label.clone(),
            #[cfg(feature = "postgres-tls")]
            tls: self.tls.clone(),
            server: self.server.reopen(self.server.pool.wanted()),
            requests: Arc::default(),
            lines: Lines::default(),
        })))
    }

    fn revoke<'a>(&'a self, name: &'a Name, holder: RequestId) -> Op<'a, Withdrawn> {
        Box::pin(status::revoke(self, name, holder))
    }

    fn record_slot<'a>(&'a self, name: &'a Name, slot: u64) -> Op<'a, SlotState> {
        Box::pin(slots::record_slot(self, name, slot))
    }

    fn inspect<'a>(&'a self, name: &'a Name) -> Op<'a, Status> {
        Box::pin(status::inspect(self, name))
    }
}

/// Returns the key of a name's advisory lock: the first eight bytes of its SHA-256, as a big-endian
/// signed integer.
///
/// The formula will never change, so other programs can take the same lock. In SQL, where `NAME` is
/// the name:
///
/// ```sql
/// SELECT ('x' || left(encode(sha256(convert_to('NAME', 'UTF8')), 'hex'), 16))::bit(64)::bigint
/// ```
///
/// Two names with the same key are one lock: their requests exclude each other unnecessarily, and
/// their fences still rise. A program that needs both names at once waits for itself. Among a
/// million names, the probability of such a collision is one in 37 million.
///
/// ```
/// use lockset::Name;
///
/// let name = Name::new("billing/nightly")?;
/// assert_eq!(lockset::remote::postgres::key(&name), 3_769_427_055_700_847_408);
/// # Ok::<(), lockset::Error>(())
/// ```
#[must_use]
pub fn key(name: &Name) -> i64 {
    crate::transaction::postgres::key(name)
}
