//! Leases kept by PostgreSQL, 14 or later, as advisory locks or in rows, with fences.
//!
//! A fence (fencing token) is a number that rises with each grant of a lock, so that a resource can
//! refuse a late write of an earlier holder.
//!
//! # Sessions or rows
//!
//! | | in sessions (default) | [in rows](#leases-in-rows) (`?leases=rows`) |
//! |---|---|---|
//! | behind a pooler in transaction mode | refused | works |
//! | connections | one for each lease | a few for any number of leases |
//! | kinds of locks | exclusive and shared | also permits, and several names at once |
//! | a broken connection, a restart, a failover | ends the lease, and the lock is [held back](#holding-back) | the lease stays |
//! | a grant, a renewal and a release | rarely wait for the disk | each wait for the disk |
//! | excludes advisory locks and [locks in a transaction](#locks-in-a-transaction) | yes | no |
//!
//! **Leases in sessions and in rows do not exclude each other.** So all programs that use a lock have
//! to choose the same, and Lockset never switches by itself.
//!
//! # Leases in sessions
//!
//! This section and the following ones, up to [Leases in rows](#leases-in-rows), are about the default.
//!
//! Each lease has a session, on a connection of its own. When the session ends, for whatever
//! reason, the server releases the advisory lock, and the lease is lost. Waiters share a session if
//! they use the same [`Postgres`] value and wait for the same lock. The number of
//! [connections](#connections) is limited.
//!
//! | what | where |
//! |---|---|
//! | the lock | the advisory lock with the name's [`key`], exclusive or shared |
//! | the fence | the row of `lockset.granted` with that key, which also records the latest holder and the time |
//! | the end of each lease | a *record*: a row of `lockset.granted` with an empty name |
//! | the value from which fences continue after a crash, and the TTL | the row of `lockset.reserved` with that key |
//! | a bound on the fences of forgotten locks, and the latest promotion | four rows of `lockset.reserved` with the lowest keys |
//! | the [slots](crate::Locks::record_slot) of a job | two rows of `lockset.slots` for each; the table is created for its first row |
//! | the [notes](crate::Slots::notes) on them | rows of the same table, whose names begin with the byte 2 |
//! | holders and waiters | `pg_locks`, the sessions' `application_name`, and the records |
//! | the TTL | the session's `idle_session_timeout` |
//!
//! The schema and the tables are created if they are missing and the user may create them.
//! If the user may not create them, an error says which statements the database's owner has to run.
//!
//! With `keys=number` in the URL, a lock's name is the key itself, as other programs choose it: the
//! lock `"12345"` excludes another program's `pg_advisory_lock(12345)`. [`list`](crate::Locks::list)
//! then shows their advisory locks, too. Without that parameter, it shows only the locks that have a
//! row with their name.
//!
//! Such a name is a `bigint` in decimal digits, without leading zeros. The 16 lowest numbers are
//! refused. Advisory locks with two numbers are other locks, and have no name here.
//!
//! # What can end a lease
//!
//! A lease ends with its session. The session ends
//!
//! - when it has been idle for the TTL. Each renewal is a query in this session, after which the
//!   server counts the idle time anew. So a holder that is paused or cut off loses the lock. By
//!   the holder's own clock, the lease ends before the server ends the session.
//! - **at once when the connection breaks**, when the server restarts, or when an administrator
//!   ends the session. The holder gets a [notice](crate::backend::LossNotice) when its own end of the
//!   connection closes. So an unreliable network can end a lease. The holder has the rest of the
//!   lease's time to stop, because the lock is [held back](#holding-back).
//! - in a [failover](#failovers).
//!
//! A lease can be turned into a [ticket](crate::Ticket), and resumed from it later. Only the
//! [`Postgres`] value that acquired the lease can resume it, because that value has the session.
//!
//! # Holding back
//!
//! A server that may have forgotten a lease *holds back* its lock until the lease must have ended.
//!
//! | after | the lock is held back |
//! |---|---|
//! | the end of a holder's session without a release: a broken connection, a killed process, `pg_terminate_backend`, an orderly restart | until a TTL after the latest renewal, or until the holder releases or drops its lease, or it is [revoked](crate::Locks::revoke) |
//! | a crash of the server, which empties `lockset.granted` | for its recorded TTL from the start of the recovery, even if it was free |
//! | a [failover](#failovers) | for the request's TTL or the recorded one, from the promotion, even if it was free |
//!
//! The recorded TTL is that of the lock's latest leases, or 10 s once an exclusive lease with a TTL
//! of over a minute has been released. A reader whose session has ended holds back only writers.
//!
//! Waiters keep their order, and the first one asks the server up to ten times a second. A try
//! fails with `Unavailable`, and says why and for how long. So does the first waiter at its
//! deadline. A request that comes behind another store's waiter finds the lock busy. The status
//! shows the lease of an ended session as a holder.
//!
//! A release frees the lock at once. So does the exit of the process, even if it has not dropped
//! the lease, unless the store runs on [a runtime of yours](crate::Locks::on).
//!
//! With `hold_back=off` in the URL, or [`Postgres::without_hold_back`], a store's requests take a
//! lock that is held back, and **the earlier holder may still be working**. Other stores still
//! respect that store's leases. Lockset 0.1.6, other programs and
//! [transactions](#locks-in-a-transaction) use only the advisory lock. They do not wait for the
//! lease of an ended session, and the end of their own sessions holds nothing back.
//!
//! The server's clock counts these times. If it is set forward, they end early.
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
//! `connection_limit` in the URL; a limit of one counts as two. By default, it is a quarter of what
//! the server, the database and the role allow: 24 with `max_connections = 100`. If they allow fewer
//! than 32, it is a half, up to 8. With more than three busy processes, set a limit.
//!
//! Each lease takes one connection, and so does each lock that the process waits for. Two
//! connections, or one if the limit is below 16, are left for cancellations, checks, slots and
//! inspections. Further requests wait in the process until their deadline, in order of arrival, and
//! send nothing. A try, or a wait whose deadline passes there, fails with `Unavailable`, unless
//! this store holds the lock itself. If no connection comes free for 20 s, waits for free
//! locks fail too, the newest first, and all within 30 s. So the limit should exceed the number of
//! leases that a program needs at once in order to make progress.
//!
//! A store's first request needs about 20 round trips, and has 5 s for them. If a round trip takes
//! more than 200 ms, use `leases=rows`, which needs fewer.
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
//! and at most for 10 s. A request with a longer TTL is not granted until that TTL has passed, and
//! neither is a lock with a longer recorded TTL. If the promoted server crashes within that TTL,
//! its own grants count like the old primary's. A standby lacks the record of a TTL if it lags, or
//! if the session that wrote the record was ended while it waited for the standby.
//!
//! The time counts from the promotion if the user may see the server's own processes
//! (`pg_read_all_stats`). Otherwise it counts from the latest checkpoint or from the first
//! connection of any client, whichever is earlier.
//!
//! A promotion shows in the timeline. A switch by shared storage does not, nor does a promotion of
//! a server that lacks `pg_walfile_name` or `pg_current_wal_lsn`, such as Amazon Aurora. These
//! count as a crash at the new server's start. A switch by logical replication goes unnoticed. If
//! the server's machine vanishes, TCP tells the holders after 11 s, or within a second of its
//! return.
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
//! 104 more, and up to 32 for each store. Each of these locks also has a record, or one for each of
//! its concurrent readers. The rows that earlier versions have left go too, up to 1,000 at a time.
//! If the user owns the tables, the store also vacuums them after every 1,000 rows.
//!
//! A user without the right to `DELETE` removes nothing. An index does not shrink, so after millions
//! of old rows have gone, `VACUUM FULL` frees more space. While any statement runs, such as that of
//! a waiter, the space of removed rows cannot be reused.
//!
//! # Waiters that are gone
//!
//! When a waiter gives up, `LeaseStore::release` closes the waiter's connection, and ends its session
//! from another one. The server logs that end. The call returns once the session is gone. If the
//! lock becomes free just before, the session holds it for that moment, and the server may show it
//! as a holder. The store sends no cancel requests, at which some poolers crash. If the user may
//! not use `pg_stat_activity`, `pg_blocking_pids` or `pg_terminate_backend`, the call returns at
//! once, and the session ends like that of a dead client.
//!
//! When a client dies, the server notices within 0.5 s, even while the client waits for a lock
//! (`client_connection_check_interval`). When the client's whole machine vanishes, TCP reports that
//! within 11 s. If the client is granted a lock in the meantime, that lease ends after its TTL at
//! the latest. So **nothing stays locked for longer than the TTL plus 12 s** after the server last
//! heard from the holder or waiter.
//!
//! # Waiters, indexes and `VACUUM`
//!
//! Neither holders nor waiters lock a table, so they do not block `VACUUM FULL`, `CLUSTER` or
//! `ALTER TABLE`. But a renewal and a release write to `lockset.granted`, and fail while another
//! session locks that table. If that lasts for the rest of its TTL, a lease expires.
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
//! connection to the server for each session. Behind any other pooler, keep the
//! [leases in rows](#leases-in-rows).
//!
//! In session mode, PgBouncer's `idle_transaction_timeout` cuts off each longer wait, and the waiter
//! starts again at the end of the queue.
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
//!
//! # Leases in rows
//!
//! With `leases=rows` in the URL, a lease is a row with an expiry by the server's clock. Acquiring,
//! renewing and releasing take one round trip each, and renewals that are due together share it. Each
//! is a single transaction that leaves nothing in its session, so any pooler can carry it. Only
//! [slots](crate::Locks::record_slot) do not work with a pool in statement mode.
//!
//! | table | has a row for |
//! |---|---|
//! | `lockset.leases` | each name of each holder and each waiter |
//! | `lockset.lease_fences` | the latest grant among a group of names, at most 1,024 rows; and three about the latest promotion |
//! | `lockset.lease_voids` | a request whose lost attempt may still arrive, for ten minutes |
//! | `lockset.slots` | each slot, as for leases in sessions |
//!
//! The first connection creates the tables, and functions whose names begin with `lockset.lease_`. A
//! user that does not own them needs `USAGE` on the schema, `EXECUTE` on the functions, and
//! `SELECT`, `INSERT`, `UPDATE` and
//! `DELETE` on the tables. Stores remove the rows of crashed processes along with some of their
//! releases. Autovacuum has to run, as for any table that changes often. A long transaction in the
//! same database, such as that of `pg_dump`, keeps the removed rows. Until it ends, each use of a lock
//! is slower than the one before.
//!
//! **Waiters** of all processes are served in the order of their arrival. On a direct connection, the
//! server notifies them. Behind a pooler, a store polls for all its waiters together, after 5 ms at
//! first and every 100 ms at last. Each waiter also repeats its attempt every 5 s, and loses its place
//! after 20 s without one. An attempt adds up the holders of its names, so its cost grows with the
//! number of readers.
//!
//! **A dead process** costs one turn, however many waiters it has. A waiter has its TTL, but at
//! least 1 s and at most 5 s, to claim its turn. Otherwise all waiters of its store for that name
//! are skipped, and queue again if they live. The next waiter notices that within 2 s. If the
//! database still has the functions of Lockset 0.1.2, each dead waiter gets a turn, for up to 20 s in
//! all. A store updates them when it connects as their owner, if that user may create functions.
//!
//! **Connections.** A store opens up to eight, as it needs them, and fewer if the server allows fewer
//! than 16. `connection_limit` sets another limit. While the store has waiters and no pooler is in
//! between, one of these connections listens. A pool in session mode needs a session for each of them.
//! A wait fails if its deadline passes while earlier attempts take all connections.
//!
//! **Failovers.** Each grant and renewal is committed durably, even if `synchronous_commit` is
//! `off` or `local`. So a lease survives a restart, and a failover as far as its row was
//! replicated. The store finds the primary as described under [Failovers](#failovers).
//!
//! A standby that lags may lack the latest grants and renewals, and cannot tell of which locks. So
//! a promoted server **holds back each request until the request's own TTL has passed** since the
//! promotion, and for at least 2 s. This relies on all users of a lock having the same TTL. Holders
//! whose rows have survived go on renewing. Waiters keep waiting, but may lose their order. A try
//! fails with `Unavailable`. A server that does not show its timeline holds nothing back. With a
//! synchronous standby, no grant is lost, and `hold_back=off` in the URL avoids the delay.
//!
//! **Fences** are the server's clock in microseconds, or one more than the last fence if that is
//! greater. So they continue those of leases in sessions, unless the clock is set back. A status may
//! show no fence for a free lock. If the clock is set forward, leases expire early.
//!
//! # Tables of one's own
//!
//! | parameter | the table `lockset.granted` becomes |
//! |---|---|
//! | `prefix=shop_` | `lockset.shop_granted` |
//! | `lockset_schema=app` | `app.lockset_granted` |
//! | both | `app.shop_lockset_granted` |
//!
//! The same holds for the other tables and the functions. The parameters `schema`, `currentSchema` and
//! `search_path` are about the application's own tables, and are ignored.
//!
//! A prefix has 1 to 30 of the characters `a` to `z`, `0` to `9` and `_`, and no digit first. The name
//! of a schema has 1 to 63 ASCII letters, digits, `_` and `-`, and the case of the letters matters.
//!
//! Stores with different tables have different locks. In a session, the lock `NAME` then has the
//! [`key`] of `SCHEMA.PREFIX:NAME`, such as `app.shop_:job`. Only with `keys=number` is the advisory
//! lock the same whatever the tables are.
//!
//! # Passwords
//!
//! The store takes the first password that it finds:
//!
//! 1. in the URL, or in the file that `password_file` in the URL names;
//! 2. in the variable `PGPASSWORD`;
//! 3. in a password file of `libpq`: the one that `passfile` in the URL or `PGPASSFILE` names, or else
//!    `~/.pgpass` (on Windows, `%APPDATA%\postgresql\pgpass.conf`). Like `psql`, Lockset ignores such
//!    a file if other users have access to it.
//!
//! Each new connection reads that file again, and the files of certificates. If a file is unusable
//! by then, its last value stays.
//!
//! # Settings for `psql`
//!
//! The store also follows the settings of security of `libpq`, wherever its password comes from. A
//! parameter in the URL comes first, then the service that `PGSERVICE` names, and then the variable.
//!
//! | setting | effect |
//! |---|---|
//! | `PGSSLMODE`, `PGSSLROOTCERT`, `PGSSLCERT`, `PGSSLKEY`, `PGCHANNELBINDING`, `PGSSLMINPROTOCOLVERSION` | as the parameter in the URL |
//! | `PGSSLMODE=allow` | no TLS |
//! | `~/.postgresql/postgresql.key` | the default key of `PGSSLCERT` |
//! | `PGREQUIRESSL=1` | `sslmode=require`, unless a mode is set |
//! | `~/.postgresql/root.crt` | the default of `sslrootcert` with `require`, `verify-ca` and `verify-full` |
//! | `PGSSLCRL`, `PGSSLCRLDIR`, `~/.postgresql/root.crl` | refused if the server's certificate is checked |
//! | `PGREQUIREAUTH` | refused, unless it allows SCRAM and `channel_binding` is `require` |
//! | `PGGSSENCMODE=require`, `PGSSLCERTMODE=require`; on a socket, `PGREQUIREPEER` | refused |
//!
//! A missing file in `PGSSLROOTCERT` is an error only with `verify-ca` and `verify-full`.
//!
//! A client certificate has to be named: `~/.postgresql/postgresql.crt` is no default. Other settings,
//! such as `PGHOST`, `PGDATABASE` and a service's `host`, are not read, because they could change
//! which lock a URL means.
//!
//! # TLS
//!
//! With the feature `postgres-tls`, the URL's `sslmode` says whether to use TLS, and which servers
//! to trust, as for PostgreSQL's own clients:
//!
//! | `sslmode` | TLS | accepted servers |
//! |---|---|---|
//! | `disable` | no | any |
//! | `prefer` (the default), `allow` | if the server supports it | any |
//! | `require` | yes | any |
//! | `verify-ca` | yes | those whose certificate is signed by a trusted authority |
//! | `verify-full` | yes | those whose certificate is signed by a trusted authority and matches the host's name: **use this** |
//!
//! `sslrootcert` is the file with the authority's certificate (PEM). If `sslrootcert` is set,
//! `prefer` and `require` check the signature as `verify-ca` does. `verify-full` also works without
//! `sslrootcert`, or with `sslrootcert=system`, and then trusts the system's authorities.
//! `sslrootcert=system` without an `sslmode` means `verify-full`.
//!
//! `sslcert` and `sslkey` are the files with the client's own certificate and its key, which has no
//! passphrase. Certificates need an `sslmode`. All certificates must have version 3 of X.509, even
//! with `sslmode=require`.
//!
//! `ssl_min_protocol_version=TLSv1.3` refuses TLS 1.2. Prisma's `sslaccept=strict` means
//! `verify-full`, unless the mode is `disable`. A Unix socket uses no TLS, whatever the mode.
//!
//! If TLS is only preferred, and the URL names neither a mode nor a certificate, the store falls
//! back to plain text when `pg_hba.conf` refuses the user with TLS. After a failed handshake, it
//! falls back only if it has no password. Without the feature `postgres-tls`, `prefer` means no
//! TLS.
//!
//! With `channel_binding=require`, an attacker between client and server cannot use the password.
//! Without that parameter, any accepted server may ask for the plain password.

mod config;
mod environment;
mod error;
mod hold_back;
mod hosts;
mod password;
mod rows;
mod server_checks;
mod sessions;
mod slots;
mod tables;
#[cfg(feature = "postgres-tls")]
mod tls;
mod transaction;
mod transport;

use core::fmt;
use std::error::Error as _;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use lockset_api::{Error, Name};

use crate::request::{Mode, Request, RequestId};
use crate::secrets::Secrets;
use crate::servers::credentials::password_in;
use crate::store::{
    Attempt, Cursor, LeaseStore, Limits, LossNotice, Op, Page, Passed, Renewed, SlotState, Status,
    StoreError, Wake, Withdrawn,
};
use crate::{SlotNotes, Slots};
use config::{Leases, Settings};
use error::Forbidden;
use rows::RowLeases;
use sessions::SessionLeases;

pub use transaction::limit_waits;

/// A store that keeps leases in a PostgreSQL database.
pub struct Postgres {
    label: String,
    settings: Settings,
    leases: Box<dyn LeaseStore>,
}

impl Postgres {
    /// Creates a store for the database at `url`, `postgres://USER:PASSWORD@HOST:PORT/DATABASE`.
    /// Only the host is required, and the usual parameters of PostgreSQL's clients may follow.
    /// Parameters that make no difference to a lock, such as the application's `schema`, are
    /// ignored. If the URL has several hosts, the [primary](self#failovers) is used. Nothing is sent
    /// yet.
    ///
    /// | parameter | meaning |
    /// |---|---|
    /// | `leases=rows` | keeps the [leases in rows](self#leases-in-rows) |
    /// | `keys=number` | takes each name for the [number of an advisory lock](self#leases-in-sessions); not with `leases=rows` |
    /// | `prefix=TEXT`, `lockset_schema=NAME` | [tables of one's own](self#tables-of-ones-own) |
    /// | `connection_limit=N` | the most [connections](self#connections) of this store |
    /// | `hold_back=off` | as [`without_hold_back`](Self::without_hold_back) |
    ///
    /// With the feature `postgres-tls`, [TLS](self#tls) is used if the server offers it, unless the
    /// URL or the [settings for `psql`](self#settings-for-psql) say otherwise. If the URL has no
    /// password, the store [looks for one](self#passwords) as `psql` does.
    ///
    /// # Errors
    ///
    /// [`Config`](lockset_api::ErrorKind::Config) for an invalid URL or invalid certificates;
    /// [`Unsupported`](lockset_api::ErrorKind::Unsupported) for TLS without the feature.
    pub fn new(url: &str) -> Result<Self, Error> {
        config::parse(url).map(Self::of)
    }

    /// Reads the password from a file, now and for each new connection, as `password_file` in the URL
    /// does. It replaces any other password.
    ///
    /// # Errors
    ///
    /// [`Config`](lockset_api::ErrorKind::Config) if the file cannot be read, or does not have one
    /// line.
    pub fn with_password_file(mut self, path: impl AsRef<Path>) -> Result<Self, Error> {
        self.settings.passwords = password::Passwords::One(password_in(path.as_ref())?);
        Ok(Self::of(self.settings))
    }

    /// Lets this store's requests take a lock that is [held back](self#holding-back), as
    /// `hold_back=off` in the URL does. A lock is then available at once after a broken connection,
    /// a crash or a failover, but **the earlier holder may still be working**.
    #[must_use]
    pub fn without_hold_back(self) -> Self {
        Self::of(Settings { holds_back: false, ..self.settings })
    }

    /// Sets the root certificates (PEM, one or more) for TLS, in place of the system's.
    ///
    /// `sslrootcert` in the URL does the same with a file. A URL with `sslmode=verify-ca` must have
    /// `sslrootcert`, even if you call this method. The name in the server's certificate is checked
    /// only with `sslmode=verify-full`.
    ///
    /// # Errors
    ///
    /// [`Config`](lockset_api::ErrorKind::Config) if the URL does not ask for TLS, or if `roots`
    /// contains no valid certificates.
    #[cfg(feature = "postgres-tls")]
    pub fn with_root_certificates(self, roots: &[u8]) -> Result<Self, Error> {
        let mut tls = self.settings.tls.clone();
        tls.certificates.set_roots(roots);
        tls.roots = config::Roots::Given;
        self.settings.with_tls(tls).map(Self::of)
    }

    /// Sets the certificate that this client shows, and its key (both PEM). `sslcert` and `sslkey` in
    /// the URL do the same with files.
    ///
    /// # Errors
    ///
    /// [`Config`](lockset_api::ErrorKind::Config) if the URL does not ask for TLS, or if the key
    /// does not belong to the certificate.
    #[cfg(feature = "postgres-tls")]
    pub fn with_client_certificate(self, certificate: &[u8], key: &[u8]) -> Result<Self, Error> {
        let mut tls = self.settings.tls.clone();
        tls.certificates.set_identity(certificate, key);
        self.settings.with_tls(tls).map(Self::of)
    }

    fn of(settings: Settings) -> Self {
        let leases: Box<dyn LeaseStore> = match settings.leases {
            Leases::Sessions => Box::new(SessionLeases::new(&settings)),
            Leases::Rows => Box::new(RowLeases::new(&settings)),
        };
        Self { label: settings.label(), settings, leases }
    }

    /// If `exchange` fails for lack of a permission, adds the statements that grant it.
    fn advised<'a, T: 'a>(&'a self, exchange: Op<'a, T>) -> Op<'a, T> {
        Box::pin(async move { exchange.await.map_err(|error| self.advise(error)) })
    }

    fn advise(&self, error: StoreError) -> StoreError {
        let Some(why) = error.source().and_then(|cause| cause.downcast_ref::<Forbidden>()) else {
            return error;
        };
        let Settings { config, tables, leases, .. } = &self.settings;
        let quoted = |user: &str| format!("\"{}\"", user.replace('"', "\"\""));
        let user = config.get_user().map_or_else(|| "the user".to_owned(), quoted);
        let grants = match (why, leases) {
            (Forbidden::Slots(_), _) => {
                format!("GRANT SELECT, INSERT, DELETE ON {tables}slots TO {user}")
            }
            (Forbidden::Leases(_), Leases::Sessions) => sessions::grants(tables, &user),
            (Forbidden::Leases(_), Leases::Rows) => rows::grants(tables, &user),
        };
        let schema = tables.schema();
        StoreError::refused(format!("{why} GRANT USAGE ON SCHEMA {schema} TO {user}; {grants}"))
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
        Secrets::new(self.settings.passwords.recent()).redact(text);
    }

    fn check(&self, names: &[Name], mode: Mode) -> Result<(), Error> {
        self.leases.check(names, mode)
    }

    fn attempt<'a>(&'a self, request: &'a Request, time_left: Duration) -> Op<'a, Attempt> {
        self.advised(self.leases.attempt(request, time_left))
    }

    fn wait<'a>(&'a self, request: &'a Request, round: u32, held: Duration) -> Op<'a, Wake> {
        self.advised(self.leases.wait(request, round, held))
    }

    fn let_pass<'a>(&'a self, request: &'a Request) -> Op<'a, Passed> {
        self.advised(self.leases.let_pass(request))
    }

    fn obstacle(&self, request: &Request) -> Option<StoreError> {
        self.leases.obstacle(request)
    }

    fn renew<'a>(&'a self, request: &'a Request) -> Op<'a, Renewed> {
        self.advised(self.leases.renew(request))
    }

    fn renew_many<'a>(
        &'a self,
        requests: &'a [&'a Request],
    ) -> Op<'a, Vec<Result<Renewed, StoreError>>> {
        self.advised(self.leases.renew_many(requests))
    }

    fn renewals_per_call(&self) -> usize {
        self.leases.renewals_per_call()
    }

    fn limits(&self) -> Option<&dyn Limits> {
        self.leases.limits()
    }

    fn resume<'a>(&'a self, request: &'a Request) -> Op<'a, Renewed> {
        self.advised(self.leases.resume(request))
    }

    fn release<'a>(&'a self, request: &'a Request) -> Op<'a, Withdrawn> {
        self.advised(self.leases.release(request))
    }

    fn watch(&self, request: &Request, notice: LossNotice) {
        self.leases.watch(request, notice);
    }

    fn reopen(&self) -> Result<Option<Arc<dyn LeaseStore>>, Error> {
        Ok(Some(Arc::new(Self::of(self.settings.clone()))))
    }

    fn inspect<'a>(&'a self, name: &'a Name) -> Op<'a, Status> {
        self.advised(self.leases.inspect(name))
    }

    fn list<'a>(&'a self, prefix: &'a str, cursor: Option<&'a Cursor>) -> Op<'a, Page> {
        self.advised(self.leases.list(prefix, cursor))
    }

    fn revoke<'a>(&'a self, name: &'a Name, holder: RequestId) -> Op<'a, Withdrawn> {
        self.advised(self.leases.revoke(name, holder))
    }

    fn record_slot<'a>(&'a self, name: &'a Name, slot: u64) -> Op<'a, SlotState> {
        self.advised(self.leases.record_slot(name, slot))
    }

    fn slots<'a>(&'a self, name: &'a Name) -> Op<'a, Slots> {
        self.advised(self.leases.slots(name))
    }

    fn note_slots<'a>(&'a self, name: &'a Name, notes: &'a SlotNotes) -> Op<'a, ()> {
        self.advised(self.leases.note_slots(name, notes))
    }
}

/// Returns the key of a name's advisory lock: the first eight bytes of its SHA-256, as a big-endian
/// signed integer.
///
/// The formula will never change, so other programs can take the same lock. It holds for leases in
/// sessions with the [default tables](self#tables-of-ones-own). In SQL, where `NAME` is the name:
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
