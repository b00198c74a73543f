//! Tests of leases that PostgreSQL keeps. Each lease belongs to a database session, and ends when
//! that session ends. The tests check what ends a lease, whether its holder is told, and whether
//! the fences rise. A fence is a number that must be higher for each grant than for the previous
//! grant.

mod access;
#[cfg(feature = "postgres-tls")]
mod environment;
mod failover;
mod fenced;
mod fleet;
mod growth;
mod hold_back;
mod library;
mod limit;
mod logins;
mod neighbours;
mod passwords;
mod pooler;
mod queue;
mod repeats;
pub(crate) mod rows;
#[cfg(feature = "sqlx-postgres")]
mod sqlx;
mod transactions;

use std::thread;
use std::time::Duration;

use lockset_api::{Deadline, End, Loss, Optional};
use lockset_remote::Renewal;
use testbed::{Postgres as Server, eventually};

use crate::common::loss_of;
use crate::server::{HOUR, LONG, brief, drain, held_and_waiting, job, locks, release, soon, wired};

#[test]
fn ended_session_is_reported_lost() {
    let server = server();
    // With this TTL, no renewal discovers the loss during the test.
    let lock = job(&server.url(), HOUR);
    let lease = lock.lock().unwrap();
    let terminate = "SELECT pg_terminate_backend(pid) FROM pg_locks WHERE locktype = 'advisory'";
    server.query(terminate).unwrap();
    assert_eq!(lease.lost().wait(soon()), Some(End::Lost(Loss::Revoked)));
    let hasty = job(&without_hold_back(&server.url()), HOUR);
    let next = hasty.lock_until(soon()).expect("the lock should be free");
    assert!(next.fence() > lease.fence());
    assert_eq!(loss_of(lease.release()), Loss::Revoked);
    assert!(
        job(&server.url(), LONG).try_lock().optional().unwrap().is_none(),
        "the stale release freed it"
    );
    release(next);
}

#[test]
fn user_that_acts_as_another_role_revokes_its_own_lease() {
    let server = server();
    let roles = "CREATE ROLE owner; GRANT CREATE ON DATABASE postgres TO owner; \
        CREATE ROLE app LOGIN NOINHERIT IN ROLE owner; ALTER ROLE app SET role owner";
    server.query(roles).unwrap();
    let url = server.url().replace("postgres@", "app@");
    let lease = job(&url, HOUR).lock().unwrap();
    let locks = locks(&url);
    locks.revoke("job", locks.inspect("job").unwrap().holders[0].id).unwrap();
    assert_eq!(lease.lost().wait(soon()), Some(End::Lost(Loss::Revoked)));
    release(locks.mutex("job").unwrap().lock().unwrap());
}

/// The connection stays open, but nothing gets through. The server ends the session after the TTL,
/// and the holder learns of its loss before the session ends.
#[test]
fn silent_holder_loses_lock_after_ttl() {
    let (server, proxy, url) = wired::<Server>();
    let lease = job(&url, Duration::from_secs(5)).lock().unwrap();
    proxy.silence();
    let next = job(&server.url(), LONG).lock_until(soon()).optional().unwrap();
    assert!(next.is_some(), "the silent holder's session was not ended");
    // The holder that was cut off learned of its loss before the next holder got the lock.
    let told = lease.lost().wait(Deadline::after(Duration::ZERO));
    assert_eq!(told, Some(End::Lost(Loss::Expired)));
}

#[test]
fn unrenewed_lease_ends_on_server() {
    let server = server();
    let lease = brief(&job(&server.url(), Duration::from_secs(1)).with_renewal(Renewal::Never));
    eventually("the server has ended the session", || granted_and_awaited(&server) == (0, 0));
    assert_eq!(lease.remaining(), Duration::ZERO);
}

#[test]
fn sessions_are_reused_and_closed() {
    let server = server();
    let locks = locks(&server.url());
    let lock = locks.mutex("job").unwrap();
    for _ in 0..20 {
        release(lock.lock().unwrap());
    }
    // When the client first connects, it briefly opens a second connection, to detect a connection
    // pooler.
    eventually("only the lock's session is left", || sessions(&server) == 1);
    drop((lock, locks));
    eventually("the dropped store has closed its last session", || sessions(&server) == 0);
}

/// Bug to avoid: after a router has forgotten an idle connection, the next call would wait for an
/// answer on that connection, and would fail in the end.
#[test]
fn forgotten_connection_is_replaced() {
    let (_server, proxy, url) = wired::<Server>();
    let locks = locks(&url);
    let lock = locks.mutex("job").unwrap().with_ttl(LONG).unwrap();
    release(lock.lock().unwrap());
    proxy.silence();
    release(lock.lock().expect("a new session should be opened"));
    proxy.silence();
    release(lock.try_lock().expect("the lock should be free"));
    proxy.silence();
    assert_eq!(locks.inspect("job").unwrap().holders, []);
}

/// Fences come from the server's clock. If the clock is behind the last fence, the next fence is
/// the last fence plus one.
#[test]
fn fences_rise_after_clock_goes_back() {
    let server = server();
    let lock = job(&server.url(), LONG);
    release(lock.lock().unwrap());
    // Set the last fence as if the clock had been a century ahead at the last grant.
    let ahead = 4_900_000_000_000_000_u64;
    server
        .query(&format!("UPDATE lockset.granted SET fence = {ahead} WHERE name = 'job'"))
        .unwrap();
    for next in 1..=3 {
        let lease = lock.lock().unwrap();
        assert_eq!(lease.fence().value(), ahead + next);
        release(lease);
    }
}

/// A crash may undo the latest updates. Even so, no fence may be granted twice.
#[test]
fn fences_rise_after_crash() {
    let mut server = server();
    let lock = job(&without_hold_back(&server.url()), LONG);
    release(lock.lock().unwrap());
    // Fences are times in microseconds. Here, the last fence is set to a time a century from now.
    // That time is two microseconds before the end of a second. So the next grants cross into a new
    // second. The fences of each second must be reserved on disk before they are used.
    let ahead = 4_900_000_000_000_000_u64;
    let mut last = ahead - 2;
    server.query(&format!("UPDATE lockset.granted SET fence = {last} WHERE name = 'job'")).unwrap();
    for _ in 0..3 {
        for _ in 0..3 {
            let lease = lock.lock().unwrap();
            assert!(lease.fence().value() > last, "{} after {last}", lease.fence());
            last = lease.fence().value();
            release(lease);
        }
        server.restart().unwrap();
    }
    assert!(last < ahead + 4_000_000, "{last}: a crash skipped more than the fences of one second");
}

#[test]
fn fences_are_reserved_before_use() {
    let server = server();
    let lock = job(&server.url(), LONG);
    let mut seconds = Vec::new();
    while seconds.len() < 3 {
        let lease = lock.lock().unwrap();
        let fence = lease.fence().value();
        let below = server.query("SELECT below FROM lockset.reserved").unwrap();
        assert!(fence < below[0][0].parse().unwrap(), "{fence}, {below:?}");
        seconds.push(fence / 1_000_000);
        seconds.dedup();
        release(lease);
    }
}

#[test]
fn most_grants_wait_for_no_disk() {
    const TIMES: u64 = 200;
    // By default, the server also syncs five times a second in the background. No grant waits for
    // those syncs, but on a slow machine they would make up most of the count.
    let server = Server::start_with(&["wal_writer_delay=10s"]).unwrap();
    // How often the server has synced its log to disk. The count may not include a session's syncs
    // until that session ends. PostgreSQL 18 has moved the count to another view.
    let synced = || {
        let since_18 = |_| server.query("SELECT sum(fsyncs) FROM pg_stat_io WHERE object = 'wal'");
        let rows = server.query("SELECT wal_sync FROM pg_stat_wal").or_else(since_18);
        rows.unwrap()[0][0].parse::<u64>()
    };
    let locks = locks(&server.url());
    let lock = locks.mutex("job").unwrap();
    let before = synced().unwrap();
    for _ in 0..TIMES {
        release(lock.lock().unwrap());
    }
    drop((lock, locks));
    eventually("the client's sessions have ended", || sessions(&server) == 0);
    let synced = synced().unwrap() - before;
    assert!((1..TIMES / 2).contains(&synced), "{synced} syncs");
}

#[test]
fn concurrent_first_users_create_tables_once() {
    let server = server();
    thread::scope(|scope| {
        for number in 0..8 {
            let url = server.url();
            scope.spawn(move || {
                let lock = locks(&url).mutex(&format!("job-{number}")).unwrap();
                release(lock.lock().unwrap());
            });
        }
    });
}

/// The database has defaults that would break a lock, if Lockset's sessions used them.
#[test]
fn server_settings_do_not_break_locks() {
    let server = server();
    for setting in [
        "default_transaction_isolation = 'serializable'",
        "statement_timeout = 200",
        "lock_timeout = 200",
        "synchronous_commit = off",
        "idle_session_timeout = 500",
        // Must come last, as it forbids further changes.
        "default_transaction_read_only = on",
    ] {
        server.query(&format!("ALTER DATABASE postgres SET {setting}")).unwrap();
    }
    let (lease, waiting) = held_and_waiting(&server.url(), &job(&server.url(), LONG));
    let before = server.query(AWAITING).unwrap();
    assert_eq!(lease.lost().wait(Deadline::after(Duration::from_secs(1))), None);
    assert_eq!(server.query(AWAITING).unwrap(), before, "the waiter lost its place");
    drain(lease, [waiting]);
}

fn server() -> Server {
    crate::server::Server::own()
}

fn without_hold_back(url: &str) -> String {
    format!("{url}{}hold_back=off", if url.contains('?') { '&' } else { '?' })
}

/// How many advisory locks are granted, and how many are waited for.
fn granted_and_awaited(server: &Server) -> (u32, u32) {
    let count = "SELECT count(*) FILTER (WHERE granted), count(*) FILTER (WHERE NOT granted)
        FROM pg_locks WHERE locktype = 'advisory'";
    let rows = server.query(count).unwrap();
    (rows[0][0].parse().unwrap(), rows[0][1].parse().unwrap())
}

/// The query for each waiter's server process, and for the time at which its wait began.
const AWAITING: &str = "SELECT pid::text, waitstart::text FROM pg_locks
    WHERE locktype = 'advisory' AND NOT granted";

/// How many sessions there are, not counting the session that runs this query.
fn sessions(server: &Server) -> u32 {
    let count = "SELECT count(*) FROM pg_stat_activity
        WHERE backend_type = 'client backend' AND pid <> pg_backend_pid()";
    server.query(count).unwrap()[0][0].parse().unwrap()
}

/// Connects a `tokio_postgres` client, and starts the task that drives its connection.
async fn client(url: &str) -> tokio_postgres::Client {
    let (client, connection) = tokio_postgres::connect(url, tokio_postgres::NoTls).await.unwrap();
    tokio::spawn(connection);
    client
}
