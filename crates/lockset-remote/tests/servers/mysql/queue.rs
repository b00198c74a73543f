//! The queue of a MySQL lock: waiters whose connection breaks, and a server that refuses new
//! connections for a while.

use std::time::Duration;

use lockset_api::{Deadline, ErrorKind, Name, Optional, block_on};
use lockset_remote::backend::{Attempt, Request, Wake};
use lockset_remote::{LeaseStore as _, Locks, Renewal, mysql::Mysql};
use mysql_async::{Conn, Opts, prelude::Queryable};
use testbed::{MariaDb, Proxy, eventually};

use super::{SERVER, ask, counter, server, until_next, until_waiting};
use crate::common::queue::in_line;
use crate::server::{
    HOUR, LONG, Server as _, behind, drain, held_and_waiting, job, locks, named, release, runtime,
    soon, wired,
};

/// Bug to avoid: a waiter opens a second connection, to ask whether it is still in the queue. The
/// server has reached its limit of connections, and refuses the second connection. The waiter would
/// wrongly conclude that it has lost its place.
#[test]
#[ignore = "slow: cargo xtask prove"]
fn waiter_keeps_place_without_free_sessions() {
    let server = server();
    let held = job(&server.url(), LONG).lock().unwrap();
    let waiter = job(&server.url(), LONG).request(Deadline::NEVER);
    eventually("the waiter is queued", || waiting(&server).len() == 1);
    let runtime = runtime();
    let connect = async |url: &str| Conn::new(Opts::from_url(url).unwrap()).await;
    let mut root = runtime.block_on(connect(&server.url_of("root"))).unwrap();
    let mut numbers = |text: &str| runtime.block_on(root.query::<u64, _>(text)).unwrap();
    let before = numbers(WAITING);
    // The lowest limit that the server accepts.
    numbers("SET GLOBAL max_connections = 10");
    let mut others = Vec::new();
    while let Ok(other) = runtime.block_on(connect(&server.url())) {
        others.push(other);
    }
    let mut attempts = || numbers(&counter("Connections"))[0];
    let until_now = attempts();
    eventually("a check fails", || attempts() > until_now);
    assert_eq!(held.lost().wait(Deadline::after(NEXT_CHECK)), None);
    assert_eq!(numbers(WAITING), before, "the waiter has lost its place");
    drain(held, [waiter]);
    runtime.block_on(async { drop(others) });
}

/// Bug to avoid: each waiter of a process would have a session of its own, and the server would
/// have no session left for the application.
#[test]
fn waiters_of_one_store_share_session() {
    let server = server();
    let locks = locks(&server.url());
    let lock = locks.mutex("job").unwrap().with_ttl(LONG).unwrap();
    let held = lock.lock().unwrap();
    let acquire = |place| in_line(&locks, "job", place, || lock.request(soon()));
    let waiters: Vec<_> = (0..20).map(acquire).collect();
    assert_eq!(waiting(&server).len(), 1);
    drain(held, waiters);
}

#[test]
#[ignore = "slow: cargo xtask prove"]
fn waiter_keeps_place_after_failed_check() {
    let server = server();
    let (held, waiter) = held_and_waiting(&server.url(), &job(&server.url(), LONG));
    let before = waiting(&server);
    let denied = || ask(&server, &counter("Access_denied_errors"))[0];
    let until_now = denied();
    ask(&server, "SET PASSWORD FOR lockset = PASSWORD('another')");
    eventually("a check fails", || denied() > until_now);
    ask(&server, "SET PASSWORD FOR lockset = PASSWORD('secret')");
    assert_eq!(held.lost().wait(Deadline::after(NEXT_CHECK)), None);
    assert_eq!(waiting(&server), before, "the waiter has lost its place");
    drain(held, [waiter]);
}

/// Bug to avoid: a server is read-only for a while before a planned failover. Its waiters would
/// give up, and a refused release would leave the lock taken.
#[test]
fn waiter_outlasts_read_only_time() {
    let server = server();
    let held = named(&server.url(), "job", LONG).lock().unwrap();
    // After other kinds of errors, the waiter would give up once this short TTL is over.
    let waiter = named(&server.url(), "job", Duration::from_secs(1)).request(Deadline::NEVER);
    let watched = locks(&server.url());
    eventually("the waiter is queued", || is_settled(&watched, "job"));
    let runtime = runtime();
    let root = Conn::new(Opts::from_url(&server.url_of("root")).unwrap());
    let mut root = runtime.block_on(root).unwrap();
    runtime.block_on(root.query_drop("SET GLOBAL read_only = 1")).unwrap();
    assert_eq!(held.release().unwrap_err().kind(), ErrorKind::Unavailable);
    let mut connections =
        || runtime.block_on(root.query::<u64, _>(counter("Connections"))).unwrap()[0];
    let before = connections();
    // Each refused attempt ends its session. The waiter tries 20 times a second.
    eventually("it was refused for two seconds", || connections() > before + 40);
    runtime.block_on(root.query_drop("SET GLOBAL read_only = 0")).unwrap();
    assert!(block_on(waiter).optional().unwrap().is_some());
}

/// When a waiter reconnects, it ends its statement on the old connection. Otherwise the waiter
/// would be in the queue twice.
#[test]
fn reconnected_waiter_has_one_place() {
    let (proxy, url) = behind(*SERVER);
    let direct = named(&SERVER.url(), "sessions/cut", LONG);
    let held = direct.lock().unwrap();
    let waiting = named(&url, "sessions/cut", LONG).request(Deadline::NEVER);
    let direct_locks = locks(&SERVER.url());
    let settled = || is_settled(&direct_locks, "sessions/cut");
    for _ in 0..3 {
        eventually("one waiter is queued", settled);
        let before = proxy.traffic().len();
        proxy.cut();
        eventually("the waiter has reconnected", || proxy.traffic().len() > before);
    }
    eventually("one waiter is queued", settled);
    drain(held, [waiting]);
    assert!(direct.try_lock().optional().unwrap().is_some());
}

/// Bug to avoid: when an attempt does not reach the server, the client would forget the sessions of
/// earlier attempts. The statements of these sessions would still be in the queue, so the next
/// attempt would give the waiter a second place.
#[test]
fn lost_attempt_leaves_no_second_place() {
    let name = "waiters/forgotten";
    let held = named(&SERVER.url(), name, LONG).lock().unwrap();
    let (inner, _) = behind(*SERVER);
    let proxy = Proxy::start(inner.addr()).unwrap();
    let store = Mysql::new(&MariaDb::url_at(&[proxy.addr()])).unwrap();
    let request = Request::new(Name::new(name).unwrap(), LONG).unwrap();
    let queued = async || {
        let attempt = store.attempt(&request, LONG).await.unwrap();
        assert!(matches!(attempt, Attempt::Queued { .. }), "{attempt:?}");
        tokio::task::spawn_blocking(move || until_waiting(name, 1)).await.unwrap();
    };
    runtime().block_on(async {
        queued().await;
        // The inner proxy holds back the end of the connection. Otherwise the server would notice
        // that end after some seconds, and end the old statement by itself.
        inner.delay(HOUR);
        proxy.sever();
        assert_eq!(store.wait(&request, 1, LONG).await.unwrap(), Wake::Retry);
        for _ in 0..2 {
            let error = store.attempt(&request, LONG).await.unwrap_err();
            // The earlier attempt may still get the lock. So the error must not say that the server
            // was never asked.
            assert!(error.to_string().starts_with("the server did not answer"), "{error}");
        }
        inner.delay(Duration::ZERO);
        proxy.heal();
        queued().await;
        store.release(&request).await.unwrap();
    });
    until_waiting(name, 0);
    release(held);
    assert!(named(&SERVER.url(), name, LONG).try_lock().optional().unwrap().is_some());
}

/// The first waiter in the queue regularly reads the lease's row in the database, to check whether
/// the lease has ended. Between two checks, the waiter must not lock this row, because the holder's
/// renewals update it.
#[test]
fn next_waiter_does_not_block_renewals() {
    let (server, proxy, url) = wired::<MariaDb>();
    let lease = named(&url, "job", LONG).with_renewal(Renewal::Never).lock().unwrap();
    proxy.cut();
    let waiter = named(&server.url(), "job", LONG).request(Deadline::NEVER);
    until_next(&server);
    let row_locks = || ask(&server, &counter("Innodb_row_lock_waits"))[0];
    eventually("the lease is renewed", || lease.renew().is_ok());
    let before = row_locks();
    for _ in 0..50 {
        lease.renew().unwrap();
    }
    // A few renewals may coincide with the waiter's own checks.
    let waits = row_locks() - before;
    assert!(waits <= 10, "{waits} of 50 renewals waited for the row");
    drop(waiter);
    release(lease);
}

/// The server itself ends a wait at its deadline. So the client needs no second session to cancel
/// the wait, and can reuse the session that waited.
#[test]
fn timed_out_waits_need_no_connection() {
    let (proxy, url) = super::counted();
    let held = named(&SERVER.url(), "sessions/timed", LONG).lock().unwrap();
    let lock = named(&url, "sessions/timed", LONG);
    for _ in 0..5 {
        let soon = Deadline::after(Duration::from_millis(50));
        assert!(lock.lock_until(soon).optional().unwrap().is_none());
        until_waiting("sessions/timed", 0);
    }
    assert!(proxy.traffic().len() <= 2, "{:?}", proxy.traffic());
    drop(held);
}

/// If a waiter fails to check its place in the queue, it checks again after five seconds.
/// `NEXT_CHECK` is longer than these five seconds. After two failures in a row, the waiter gives up
/// its place.
const NEXT_CHECK: Duration = Duration::from_secs(8);

/// The query for the ids of the sessions that wait for a named lock.
const WAITING: &str = "SELECT id FROM information_schema.processlist WHERE state = 'User lock'";

fn waiting(server: &MariaDb) -> Vec<u64> {
    ask(server, WAITING)
}

/// Returns whether the lock has exactly one waiter, and that waiter has finished its first attempt.
/// A fault during the first attempt would give the caller an error.
fn is_settled(locks: &Locks, name: &str) -> bool {
    match &locks.inspect(name).unwrap().waiters[..] {
        [one] => one.since > Duration::from_secs(1),
        _ => false,
    }
}
