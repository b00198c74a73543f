//! The queue of a PostgreSQL lock, and what waiters leave behind on the server.

use std::fs;
use std::thread;
use std::time::Duration;

use lockset_api::{Deadline, ErrorKind, Optional, block_on};
use lockset_remote::Party;
use testbed::{PgBouncer, eventually};
use tokio_postgres::NoTls;

use super::{AWAITING, Server, client, granted_and_awaited, server, sessions};
use crate::common::queue::in_line;
use crate::server::{
    LONG, drain, granted, held_and_waiting, job, locks, refused, release, runtime, soon, wired,
};

/// Bug to avoid: a transaction that began before the wait could still write the fence.
#[test]
fn server_that_has_become_read_only_grants_nothing_to_a_waiter() {
    let server = server();
    // With this TTL, the waiter would get its lease without a renewal.
    let waiter = job(&server.url(), crate::server::HOUR);
    let (held, _waiting) = held_and_waiting(&server.url(), &waiter);
    server.make_read_only().unwrap();
    let fence = held.fence().value().to_string();
    release(held);
    eventually("the waiter has let go", || granted_and_awaited(&server) == (0, 0));
    let latest = server.query("SELECT fence FROM lockset.granted WHERE name = 'job'").unwrap();
    assert_eq!(latest, [[fence]]);
}

#[test]
fn cancelled_wait_ends_its_session() {
    let server = server();
    let lease = job(&server.url(), LONG).lock().unwrap();
    let other = job(&server.url(), LONG);
    for _ in 0..3 {
        let waiting = other.request(Deadline::NEVER);
        eventually("the waiter is queued", || granted_and_awaited(&server) == (1, 1));
        let process = &server.query(AWAITING).unwrap()[0][0];
        drop(waiting);
        let ended = format!("SELECT count(*) FROM pg_stat_activity WHERE pid = {process}");
        eventually("its session has ended", || server.query(&ended).unwrap() == [["0"]]);
    }
    release(lease);
}

/// A waiter opens a second session, to ask whether it is still in the queue. The server has reached
/// its limit of sessions, and refuses the second session. Bug to avoid: the waiter would conclude
/// that it has lost its place, and would queue again at the end.
#[test]
#[ignore = "slow: cargo xtask prove"]
fn waiter_keeps_place_without_free_sessions() {
    let server = Server::start_with(&["max_connections=10"]).unwrap();
    let lease = job(&server.url(), LONG).lock().unwrap();
    let waiting = job(&server.url(), LONG).request(Deadline::NEVER);
    eventually("the waiter is queued", || granted_and_awaited(&server) == (1, 1));
    runtime().block_on(async {
        let client = client(&server.url()).await;
        let mut others = Vec::new();
        while let Ok((other, wire)) = tokio_postgres::connect(&server.url(), NoTls).await {
            tokio::spawn(wire);
            others.push(other);
        }
        let awaiting = async || {
            let row = client.query_one(AWAITING, &[]).await.unwrap();
            (row.get::<_, String>(0), row.get::<_, String>(1))
        };
        let before = awaiting().await;
        let full = "too many clients already";
        let refused = said(&server, full);
        assert!(refused > 0);
        eventually("a check fails", || said(&server, full) > refused);
        assert_eq!(lease.lost().wait(Deadline::after(NEXT_CHECK)), None);
        assert_eq!(awaiting().await, before, "the waiter must keep its place");
        lease.release_async().await.unwrap();
        let next = waiting.await.unwrap();
        next.release_async().await.unwrap();
        drop(others);
    });
}

/// Bug to avoid: if each waiter of a process had a session of its own, the server would have no
/// session left for the application.
#[test]
fn waiters_of_one_store_share_session() {
    let server = server();
    let locks = locks(&server.url());
    let lock = locks.mutex("job").unwrap().with_ttl(LONG).unwrap();
    let held = lock.lock().unwrap();
    let acquire = |place| in_line(&locks, "job", place, || lock.request(soon()));
    let waiting: Vec<_> = (0..20).map(acquire).collect();
    assert_eq!(granted_and_awaited(&server), (1, 1));
    // The holder, the first waiter and `inspect` use one session each. A check of the waiter's
    // place may use a fourth session.
    assert!(sessions(&server) <= 4, "{}", sessions(&server));
    drain(held, waiting);
}

/// Bug to avoid: when the first waiter of a process gives up, the process would lose its place in
/// the server's queue. If all its waiters had short deadlines, none of them would ever get the
/// lock.
#[test]
fn next_waiter_inherits_place() {
    let server = server();
    let held = job(&server.url(), LONG).lock().unwrap();
    let locks = locks(&server.url());
    let lock = locks.mutex("job").unwrap().with_ttl(LONG).unwrap();
    let first = in_line(&locks, "job", 0, || lock.request(Deadline::NEVER));
    let second = in_line(&locks, "job", 1, || lock.request(soon()));
    let other = job(&server.url(), LONG).request(Deadline::NEVER);
    eventually("another process is queued", || granted_and_awaited(&server) == (1, 2));
    drop(first);
    eventually("the first has left", || locks.inspect("job").unwrap().waiters.len() == 2);
    release(held);
    let lease = block_on(second).expect("the second waiter must inherit the place");
    lease.renew().unwrap();
    assert!(lock.try_lock().optional().unwrap().is_none());
    release(lease);
    release(granted(other));
}

#[test]
fn readers_of_one_store_enter_together() {
    let server = server();
    let writer = locks(&server.url()).rw_lock("job").unwrap().lock().unwrap();
    let locks = locks(&server.url());
    let book = locks.rw_lock("job").unwrap();
    let reader = |place| in_line(&locks, "job", place, || book.request_shared(soon()));
    let readers: Vec<_> = (0..3).map(reader).collect();
    let next = in_line(&locks, "job", 3, || book.request(soon()));
    release(writer);
    let readers: Vec<_> = readers.into_iter().map(granted).collect();
    readers.into_iter().for_each(release);
    release(granted(next));
}

/// A migration holds the lock and runs `CREATE INDEX CONCURRENTLY`, which waits for
/// all running statements to end. One of those statements is waiting for the lock. Bug to avoid:
/// that statement and the migration would wait for each other forever.
#[test]
fn index_is_built_beside_waiter() {
    let server = server();
    server.query("CREATE TABLE data AS SELECT 1 AS id").unwrap();
    let held = job(&server.url(), LONG).lock().unwrap();
    let waiting = [1, 2].map(|waiters| {
        let waiting = job(&server.url(), LONG).request(Deadline::NEVER);
        eventually("the waiter is queued", || granted_and_awaited(&server) == (1, waiters));
        waiting
    });
    runtime().block_on(async {
        let client = client(&server.url()).await;
        client.batch_execute("SET statement_timeout = '30s'").await.unwrap();
        client.batch_execute("CREATE INDEX CONCURRENTLY ON data (id)").await.unwrap();
    });
    release(held);
    // The waiters poll now, so either may be first.
    thread::scope(|scope| {
        for waiting in waiting {
            scope.spawn(|| release(granted(waiting)));
        }
    });
}

/// Bug to avoid: the waiting statement would have a lock on Lockset's tables. Maintenance would wait
/// for that lock, and all other requests would queue behind the maintenance.
#[test]
fn maintenance_passes_waiter() {
    let server = server();
    let (held, waiting) = held_and_waiting(&server.url(), &job(&server.url(), LONG));
    let before = server.query(AWAITING).unwrap();
    for command in [
        "VACUUM FULL lockset.granted, lockset.reserved",
        "CLUSTER lockset.granted USING granted_pkey",
        "REINDEX SCHEMA lockset",
        "ALTER TABLE lockset.reserved OWNER TO postgres",
    ] {
        server.query(command).expect(command);
    }
    assert_eq!(server.query(AWAITING).unwrap(), before, "the waiter must keep its place");
    drain(held, [waiting]);
}

/// While maintenance has locked Lockset's tables, renewals fail but lose no lease, and new
/// requests wait.
#[test]
#[ignore = "slow: cargo xtask prove"]
fn requests_outlast_maintenance() {
    let server = server();
    let lock = job(&server.url(), LONG);
    let held = lock.lock().unwrap();
    let runtime = runtime();
    let client = runtime.block_on(client(&server.url()));
    let begin = "BEGIN; LOCK TABLE lockset.granted, lockset.reserved";
    runtime.block_on(client.batch_execute(begin)).unwrap();
    refused(held.renew(), ErrorKind::Unavailable, "maintenance");
    let other = lock.locks().mutex("other").unwrap();
    refused(other.try_lock().optional(), ErrorKind::Unavailable, "maintenance");
    let waiting = other.request(Deadline::NEVER);
    eventually("four statements have timed out", || said(&server, "due to lock timeout") > 3);
    runtime.block_on(client.batch_execute("COMMIT")).unwrap();
    held.renew().unwrap();
    [held, granted(waiting)].into_iter().for_each(release);
}

/// A waiter asks whether it is still in the queue, but gets no answer, because the
/// connection pooler has no session left. Bug to avoid: the waiter would conclude that it has lost
/// its place.
#[test]
#[ignore = "slow: cargo xtask prove"]
fn waiter_keeps_place_in_small_pool() {
    let server = server();
    let pooler = PgBouncer::start_with(&server, "session", &["default_pool_size=2"]);
    let pooler = pooler.unwrap_or_else(|error| panic!("{error}"));
    let (held, waiting) = held_and_waiting(&server.url(), &job(&pooler.url(), LONG));
    runtime().block_on(async {
        let other = client(&pooler.url()).await;
        other.batch_execute("SELECT").await.unwrap();
        let before = server.query(AWAITING).unwrap();
        // Long enough for the waiter to check its place three times.
        assert_eq!(held.lost().wait(Deadline::after(Duration::from_secs(25))), None);
        assert_eq!(server.query(AWAITING).unwrap(), before, "the waiter must keep its place");
        drop(other);
    });
    drain(held, [waiting]);
}

#[test]
#[ignore = "slow: cargo xtask prove"]
fn waiter_keeps_place_after_failed_check() {
    let server = server();
    server.query("CREATE ROLE worker LOGIN SUPERUSER").unwrap();
    let url = server.url().replace("postgres@", "worker@");
    let (lease, waiting) = held_and_waiting(&server.url(), &job(&url, LONG));
    let before = server.query(AWAITING).unwrap();
    server.query("ALTER ROLE worker NOLOGIN").unwrap();
    eventually("a check fails", || said(&server, "is not permitted to log in") > 0);
    server.query("ALTER ROLE worker LOGIN").unwrap();
    assert_eq!(lease.lost().wait(Deadline::after(NEXT_CHECK)), None);
    assert_eq!(server.query(AWAITING).unwrap(), before, "the waiter must keep its place");
    drain(lease, [waiting]);
}

/// The waiter's client is cut off, so it cannot ask the server to cancel the wait. The server has
/// to notice by itself that the client is gone.
#[test]
fn dead_waiter_leaves_queue() {
    let (server, proxy, url) = wired::<Server>();
    let (lease, waiting) = held_and_waiting(&server.url(), &job(&url, LONG));
    proxy.sever();
    eventually("the waiter has left the queue", || granted_and_awaited(&server) == (1, 0));
    drop(waiting);
    release(lease);
}

#[test]
fn inspect_lists_holders_and_waiters() {
    let server = server();
    let locks = locks(&server.url());
    let lock = |note: &str| locks.mutex("job").unwrap().with_note(note);
    let lease = lock("the nightly run, of Zoë").lock().unwrap();
    let waiting = ["one", "two", "three"].map(|note| {
        let waiting = lock(note).request(Deadline::NEVER);
        eventually("the waiter is queued", || {
            locks.inspect("job").unwrap().waiters.iter().any(|waiter| shown(waiter) == note)
        });
        waiting
    });
    let status = locks.inspect("job").unwrap();
    assert_eq!(status.fence, Some(lease.fence()));
    let [holder] = &status.holders[..] else { panic!("{status:?}") };
    assert_eq!(holder.note.as_deref(), Some("the nightly run, of Zoë"));
    assert!(holder.holder.contains(&format!("(pid {})", std::process::id())), "{holder:?}");
    assert!(holder.remaining > Duration::ZERO && holder.since < LONG, "{holder:?}");
    let order: Vec<_> = status.waiters.iter().map(shown).collect();
    assert_eq!(order, ["one", "two", "three"]);
    drop((waiting, lease));
}

/// The documentation says how to compute the key of a name's advisory lock, so that other programs
/// can take the same lock.
#[test]
fn documented_key_takes_lock() {
    let server = server();
    let text = include_str!("../../../src/servers/postgres.rs");
    let sql = text.lines().find_map(|line| line.strip_prefix("/// SELECT ")).unwrap();
    let key = server.query(&format!("SELECT {}", sql.replace("NAME", "jöb"))).unwrap();
    runtime().block_on(async {
        let client = client(&server.url()).await;
        client.batch_execute("SET application_name = 'by hand'").await.unwrap();
        client.batch_execute(&format!("SELECT pg_advisory_lock({})", key[0][0])).await.unwrap();
        let lock = locks(&server.url()).mutex("jöb").unwrap();
        let waiting = lock.request(Deadline::after(Duration::from_millis(200)));
        assert!(waiting.await.optional().unwrap().is_none());
        let status = locks(&server.url()).inspect_async("jöb").await.unwrap();
        assert!(status.holders[0].holder.starts_with("by hand (server process "), "{status:?}");
        client.batch_execute("SELECT pg_advisory_unlock_all()").await.unwrap();
        assert!(lock.request(soon()).await.optional().unwrap().is_some());
    });
}

/// Returns the waiter's note. The server records only one text for a waiter, so `inspect` may
/// report the note in the field `holder`.
fn shown(waiter: &Party) -> &str {
    waiter.note.as_deref().unwrap_or(&waiter.holder)
}

/// How often the server's log contains this message.
pub(super) fn said(server: &Server, what: &str) -> usize {
    fs::read_to_string(server.dir().join("log")).unwrap().matches(what).count()
}

/// If a waiter's check of its place in the queue fails, the waiter checks again after two seconds.
/// This duration is longer than that pause.
const NEXT_CHECK: Duration = Duration::from_secs(5);
