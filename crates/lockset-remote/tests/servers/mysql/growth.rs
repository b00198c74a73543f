//! What a store costs the server: rows, connections and statements follow the locks in use.

use std::time::Duration;

use lockset_api::{Deadline, ErrorKind, Optional, block_on};
use lockset_remote::{Locks, Renewal};
use mysql_async::prelude::Queryable as _;
use testbed::{MariaDb, eventually};

use super::{SERVER, ask, counted, counter, rows, server, until_next};
use crate::common::queue::in_line;
use crate::server::{
    LONG, drain, granted, job, locks, named, refused, release, runtime, soon, until_waiting, wired,
};

/// The most rows that one store leaves: 64 that were used last, 31 since its last sweep, and the
/// high-water mark.
const MOST_ROWS: u64 = 96;

#[test]
fn names_are_forgotten() {
    let server = server();
    let locks = locks(&server.url());
    let held = locks.mutex("held").unwrap().with_ttl(LONG).unwrap().lock().unwrap();
    // What an earlier version has left, and what crashed holders have left.
    let fill = "INSERT INTO lockset_lease (name, fence, request, expires) \
                SELECT CONCAT('old/', seq), seq, IF(seq % 2, NULL, 'id'), '2020-01-01' \
                FROM seq_1_to_3000";
    ask(&server, fill);
    use_names(&locks, 200);
    assert!(count(&server) <= MOST_ROWS + 1, "{}", count(&server));
    assert!(locks.inspect("order/190").unwrap().fence.is_some());
    release(held);

    // Each of these stores ends right after its only release.
    for number in 0..40 {
        release(named(&server.url(), &format!("once/{number}"), LONG).lock().unwrap());
    }
    assert!(count(&server) <= MOST_ROWS, "{}", count(&server));

    // As if the clock had been a century ahead until now.
    ask(&server, "UPDATE lockset_lease SET fence = fence + 3155760000000000");
    let lock = locks.mutex("once/39").unwrap();
    let before = lock.lock().unwrap().fence();
    use_names(&locks, 200);
    assert_eq!(locks.inspect("once/39").unwrap().fence, None);
    assert!(lock.lock().unwrap().fence() > before);
    assert!(count(&server) <= MOST_ROWS, "{}", count(&server));
}

#[test]
#[ignore = "slow: cargo xtask prove"]
fn many_names_leave_a_constant() {
    let _turn = crate::server::full_load();
    let server = server();
    use_names(&locks(&server.url()), crate::common::many_names(50_000) as usize);
    assert!(count(&server) <= MOST_ROWS, "{}", count(&server));
}

/// Earlier versions needed `INSERT` only for a lock without a row, and never `DELETE`.
#[test]
fn user_who_may_only_update_keeps_working() {
    ask(&SERVER, "CREATE USER updater; GRANT SELECT, UPDATE ON lockset.* TO updater");
    // A sweep never removes a row that an administrator has added, until its lock is granted.
    ask(&SERVER, "INSERT INTO lockset_lease (name, fence) VALUES ('growth/update', 0)");
    let lock = named(&SERVER.url_of("updater"), "growth/update", LONG);
    let held = lock.lock().unwrap();
    assert!(lock.try_lock().optional().unwrap().is_none());
    release(held);
}

#[test]
fn requests_wait_in_order_at_the_limit() {
    let (proxy, url) = counted();
    let locks = locks(&format!("{url}&connection_limit=3"));
    let lock = |n| locks.mutex(&format!("growth/limit/{n}")).unwrap().with_ttl(LONG).unwrap();
    let first = lock(0).lock().unwrap();
    let second = lock(1).lock().unwrap();
    let before = proxy.traffic();
    let waiters: Vec<_> = (2..30).map(|n| lock(n).request(Deadline::NEVER)).collect();
    refused(lock(30).try_lock().optional(), ErrorKind::Unavailable, "connection_limit");
    let brief = Deadline::after(Duration::from_millis(100));
    refused(lock(31).lock_until(brief).optional(), ErrorKind::Unavailable, "connection_limit");
    assert_eq!(proxy.traffic(), before, "a request without a connection sent something");
    assert_eq!(locks.inspect("growth/limit/0").unwrap().holders.len(), 1);
    release(first);
    waiters.into_iter().map(granted).for_each(release);
    assert!(proxy.traffic().len() <= 3, "{:?}", proxy.traffic());

    // A renewal and a cancellation need new connections while all seats are taken.
    let elsewhere = named(&SERVER.url(), "growth/limit/2", LONG).lock().unwrap();
    let waiter = lock(2).request(Deadline::NEVER);
    until_waiting(&locks, "growth/limit/2", 1);
    proxy.cut();
    second.renew().unwrap();
    drop(waiter);
    until_waiting(&locks, "growth/limit/2", 0);
    release(lock(3).lock_until(soon()).expect("the waiter's seat is free"));
    drop((second, elsewhere));
}

#[test]
fn default_limit_leaves_the_application_its_connections() {
    let create =
        "CREATE USER modest WITH MAX_USER_CONNECTIONS 10; GRANT ALL ON lockset.* TO modest";
    ask(&SERVER, create);
    let url = SERVER.url_of("modest");
    let locks = locks(&url);
    let lock = |n| locks.mutex(&format!("growth/share/{n}")).unwrap().with_ttl(LONG).unwrap();
    let mut leases: Vec<_> = (0..4).map(|n| lock(n).lock().unwrap()).collect();
    refused(lock(4).try_lock().optional(), ErrorKind::Unavailable, "5 connections");
    rows(&url, "SELECT 1").unwrap();
    // A lease that has left as a ticket needs no connection here.
    drop(leases.remove(0).into_ticket());
    assert!(lock(4).lock_until(soon()).optional().unwrap().is_some());
}

#[test]
#[ignore = "slow: cargo xtask prove"]
fn forgotten_lease_frees_its_seat() {
    let locks = locks(&format!("{}?connection_limit=2", SERVER.url()));
    let lock = locks.mutex("growth/forgotten").unwrap().with_ttl(Duration::from_secs(2)).unwrap();
    let _expired = lock.with_renewal(Renewal::Never).lock().unwrap();
    assert!(locks.mutex("growth/next").unwrap().lock_until(soon()).optional().unwrap().is_some());
}

#[test]
#[ignore = "slow: cargo xtask prove"]
fn turn_costs_the_same_in_a_long_line() {
    let server = server();
    let statements_per_turn = |count: u64| {
        let locks = locks(&server.url());
        let lock = locks.mutex("job").unwrap().with_ttl(LONG).unwrap();
        let held = lock.lock().unwrap();
        let waiters: Vec<_> = (0..count).map(|_| lock.request(Deadline::NEVER)).collect();
        until_waiting(&locks, "job", waiters.len());
        let before = ask(&server, &counter("Questions"))[0];
        drain(held, waiters);
        (ask(&server, &counter("Questions"))[0] - before) / count
    };
    let [short, long] = [20, 1000].map(statements_per_turn);
    assert!(long <= short + 2, "{short} statements with 20 in line, {long} with 1,000");
}

/// One waiter waits for the named lock, and one has it and checks the row. Maintenance ends all the
/// same. While it locks the table, a caller learns why it cannot have a lock.
#[test]
fn waiters_do_not_block_maintenance() {
    let (server, proxy, url) = wired::<MariaDb>();
    let held = job(&url, LONG).lock().unwrap();
    proxy.cut();
    let next = job(&server.url(), LONG).request(Deadline::NEVER);
    until_next(&server);
    let watched = locks(&server.url());
    let last = in_line(&watched, "job", 0, || job(&server.url(), LONG).request(Deadline::NEVER));
    for statement in [
        "OPTIMIZE TABLE lockset_lease",
        "ALTER TABLE lockset_lease FORCE, ALGORITHM = COPY",
        "FLUSH TABLES WITH READ LOCK",
        "LOCK TABLES lockset_lease READ",
    ] {
        rows(&server.url_of("root"), &format!("SET lock_wait_timeout = 20; {statement}")).unwrap();
    }
    let other = named(&server.url(), "other", LONG);
    let runtime = runtime();
    let mut dump = runtime.block_on(super::library::connect(&server.url_of("root")));
    runtime.block_on(dump.query_drop("FLUSH TABLES WITH READ LOCK")).unwrap();
    refused(other.try_lock().optional(), ErrorKind::Unavailable, "dump");
    let patient = other.request(soon());
    runtime.block_on(dump.disconnect()).unwrap();
    assert!(block_on(patient).optional().unwrap().is_some());
    eventually("the lease is renewed", || held.renew().is_ok());
    drop((next, last));
}

fn use_names(locks: &Locks, count: usize) {
    for number in 0..count {
        release(locks.mutex(&format!("order/{number}")).unwrap().lock().unwrap());
    }
}

fn count(server: &MariaDb) -> u64 {
    ask(server, "SELECT COUNT(*) FROM lockset_lease")[0]
}
