//! Neither a limit of the store nor a failed request makes a free lock look taken.

use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use lockset_api::ErrorKind::Unavailable;
use lockset_api::{Deadline, Optional, block_on};
use lockset_remote::LeaseStore;
use lockset_remote::backend::{Attempt, Mode, Request};
#[cfg(feature = "mysql")]
use mysql_async::{Conn, prelude::Queryable as _};
use testbed::{Direction, Etcd, EtcdCluster, MariaDb, Postgres, ZooKeeper, eventually};

#[cfg(feature = "postgres")]
use crate::server::kinds::Rows;
use crate::server::{
    HOUR, LONG, Server, behind, drain, granted, job, locks, refused, release, request, run,
    runtime, soon, unique, until_waiting, wired,
};

#[cfg(feature = "postgres")]
#[test]
fn postgres_names_its_limit() {
    let error = limit_is_named(&Postgres::shared_url());
    assert!(error.contains("`leases=rows`"), "{error}");
}

#[cfg(feature = "mysql")]
#[test]
fn mysql_names_its_limit() {
    let error = limit_is_named(&MariaDb::shared_url());
    assert!(!error.contains("leases"), "{error}");
}

#[cfg(feature = "postgres")]
#[test]
#[ignore = "slow: cargo xtask prove"]
fn postgres_ends_a_deadlock_of_its_connections() {
    let error = deadlock_is_ended(&Postgres::shared_url());
    assert!(error.contains("`leases=rows`"), "{error}");
}

#[cfg(feature = "mysql")]
#[test]
#[ignore = "slow: cargo xtask prove"]
fn mysql_ends_a_deadlock_of_its_connections() {
    deadlock_is_ended(&MariaDb::shared_url());
}

#[cfg(feature = "postgres")]
#[test]
#[ignore = "slow: cargo xtask prove"]
fn postgres_fails_only_waits_for_free_locks_at_its_limit() {
    only_waits_for_free_locks_fail(&Postgres::shared_url());
}

#[cfg(feature = "mysql")]
#[test]
#[ignore = "slow: cargo xtask prove"]
fn mysql_fails_only_waits_for_free_locks_at_its_limit() {
    only_waits_for_free_locks_fail(&MariaDb::shared_url());
}

/// A request can reach its deadline while it waits for an earlier call about its lock.
#[cfg(any(feature = "mysql", feature = "postgres"))]
#[test]
fn limit_is_named_before_the_first_attempt() {
    let limited = |url: String| format!("{url}?connection_limit=2");
    let stores: &[&dyn LeaseStore] = &[
        #[cfg(feature = "postgres")]
        &lockset_remote::postgres::Postgres::new(&limited(Postgres::shared_url())).unwrap(),
        #[cfg(feature = "mysql")]
        &lockset_remote::mysql::Mysql::new(&limited(MariaDb::shared_url())).unwrap(),
    ];
    for store in stores {
        run(async {
            let [holder, late] = [unique(), unique()].map(|name| {
                Request::of([name.parse().unwrap()].into(), Mode::Exclusive, LONG).unwrap()
            });
            assert!(store.obstacle(&late).is_none());
            assert!(matches!(store.attempt(&holder, Duration::ZERO).await?, Attempt::Granted(_)));
            assert!(store.obstacle(&late).is_some(), "{}", store.label());
            store.release(&holder).await?;
            Ok(())
        });
    }
}

#[cfg(feature = "postgres")]
#[test]
fn postgres_reader_is_not_blocked_by_own_reader() {
    let locks = locks(&format!("{}?connection_limit=2", Postgres::shared_url()));
    let lock = locks.rw_lock(&unique()).unwrap();
    let _reader = lock.read().unwrap();
    refused(lock.read_until(shortly()).optional(), Unavailable, "connection_limit");
    assert!(lock.lock_until(shortly()).optional().unwrap().is_none());
}

#[cfg(feature = "postgres")]
#[test]
fn rows_name_their_limit() {
    let (proxy, url) = behind(Rows::shared());
    let locks = locks(&format!("{url}&connection_limit=2"));
    let [own, slow, free] = [(); 3].map(|()| locks.mutex(&unique()).unwrap());
    let _held = own.lock().unwrap();
    proxy.delay(Duration::from_secs(2));
    let _seated = slow.request(soon());
    let [for_free, for_own] = [free, own].map(|lock| lock.request(shortly()));
    refused(block_on(for_free).optional(), Unavailable, "connection_limit");
    assert!(block_on(for_own).optional().unwrap().is_none());
    proxy.delay(Duration::ZERO);
}

/// The server refuses each attempt only after a second, when the request counts as queued.
#[cfg(feature = "mysql")]
#[test]
fn mysql_reports_a_late_refusal() {
    let server = MariaDb::own();
    let lock = job(&server.url(), LONG);
    release(lock.lock().unwrap());
    let runtime = runtime();
    let mut dump = runtime.block_on(Conn::from_url(server.url_of("root"))).unwrap();
    runtime.block_on(dump.query_drop("FLUSH TABLES WITH READ LOCK")).unwrap();
    // The first refusal must arrive before these deadlines, also on a busy machine.
    let waiting = [6500, 7500].map(|ms| lock.request(Duration::from_millis(ms).into()));
    let patient = lock.request(Deadline::NEVER);
    for waiter in waiting {
        refused(block_on(waiter).optional(), Unavailable, "dump");
    }
    runtime.block_on(dump.disconnect()).unwrap();
    release(granted(patient));
}

#[cfg(feature = "etcd")]
#[test]
fn etcd_names_its_limit() {
    let server = Etcd::own();
    let locks = locks(&server.url());
    let lock = || locks.mutex(&unique()).unwrap();
    release(lock().lock().unwrap());
    server.pause().unwrap();
    let burst: Vec<_> = (0..128).map(|_| lock().request(soon())).collect();
    let answer = lock().lock_until(shortly()).optional();
    server.resume().unwrap();
    refused(answer, Unavailable, "128 other attempts");
    burst.into_iter().map(granted).for_each(release);
}

#[cfg(feature = "etcd")]
#[test]
#[ignore = "slow: cargo xtask prove"]
fn etcd_reports_a_refusal_after_a_lost_answer() {
    let mut cluster = EtcdCluster::own();
    let leader = cluster.leader().unwrap();
    let store = lockset_remote::etcd::Etcd::new(&cluster.node(leader).url()).unwrap();
    refusal_is_reported(&store, || {
        for follower in [1, 2] {
            cluster.node_mut((leader + follower) % 3).kill().unwrap();
        }
    });
}

#[cfg(feature = "zookeeper")]
#[test]
#[ignore = "slow: cargo xtask prove"]
fn zookeeper_reports_a_refusal_after_a_lost_answer() {
    let (_server, proxy, url) = wired::<ZooKeeper>();
    let store = lockset_remote::zookeeper::ZooKeeper::new(&url).unwrap();
    refusal_is_reported(&store, || {
        proxy.lose_message(0, Direction::Replies);
        // That is enough for the answer to a probe to begin, but not for a session.
        proxy.cut_after(20, Direction::Replies);
    });
}

#[cfg(feature = "zookeeper")]
#[test]
#[ignore = "slow: cargo xtask prove"]
fn zookeeper_reports_used_up_numbers() {
    let mut server = ZooKeeper::own();
    let lock = locks(&server.url()).rw_lock("job").unwrap().with_ttl(LONG).unwrap();
    let reader = lock.read().unwrap();
    server.kill().unwrap();
    server.set_next_number("/lockset/job", i32::MAX).unwrap();
    server.restart().unwrap();
    eventually("the reader is connected again", || reader.renew().is_ok());
    let patient = lock.request_shared(Deadline::NEVER);
    refused(lock.try_read().optional(), Unavailable, "sequence numbers");
    refused(
        lock.read_until(Duration::from_secs(2).into()).optional(),
        Unavailable,
        "sequence numbers",
    );
    assert!(lock.try_lock().optional().unwrap().is_none());
    drain(reader, [patient]);
}

fn shortly() -> Deadline {
    Deadline::after(Duration::from_millis(100))
}

/// Fills a store's two seats with a holder and a waiter. Returns the error for a free lock.
fn limit_is_named(url: &str) -> String {
    let other = locks(url);
    let locks = locks(&format!("{url}?connection_limit=3"));
    let [own, foreign, free] = [(); 3].map(|()| locks.mutex(&unique()).unwrap());
    release(free.lock().unwrap());
    let elsewhere = other.mutex(foreign.name().as_str()).unwrap().lock().unwrap();
    let held = own.lock().unwrap();
    let queued = foreign.request(Deadline::NEVER);
    until_waiting(&other, foreign.name().as_str(), 1);

    let deadline = shortly();
    for waiter in [(); 3].map(|()| free.request(deadline)) {
        refused(block_on(waiter).optional(), Unavailable, "connection_limit");
    }
    // Some of these deadlines pass before the first attempt begins.
    for micros in [10, 100] {
        let answer = free.lock_until(Duration::from_micros(micros).into()).optional();
        refused(answer, Unavailable, "connection_limit");
    }
    let patient = free.request(Deadline::NEVER);
    refused(free.lock_until(shortly()).optional(), Unavailable, "connection_limit");
    let error = refused(free.try_lock().optional(), Unavailable, "connection_limit");

    assert!(own.lock_until(shortly()).optional().unwrap().is_none());
    assert!(own.try_lock().optional().unwrap().is_none());
    assert!(foreign.lock_until(shortly()).optional().unwrap().is_none());
    release(held);
    release(granted(patient));
    drain(elsewhere, [queued]);
    error
}

/// Lets 60 callers take two locks each, with 22 seats. Returns one of their errors.
fn deadlock_is_ended(url: &str) -> String {
    const CALLERS: usize = 60;
    const SEATS: usize = 22;
    let locks = locks(&format!("{url}?connection_limit=24"));
    let lock = || locks.mutex(&unique()).unwrap().with_ttl(LONG).unwrap();
    let mut held: Vec<_> = (0..SEATS).map(|_| lock().lock().unwrap()).collect();
    let queued: Vec<_> = (SEATS..CALLERS).map(|_| lock().request(Deadline::NEVER)).collect();
    let firsts = held.drain(..).map(Ok).chain(queued.into_iter().map(Err));
    let (send, ends) = mpsc::channel();
    for (number, first) in firsts.enumerate() {
        let second = lock();
        let send = send.clone();
        thread::spawn(move || {
            let first = first.or_else(block_on).unwrap();
            let second = match number % 3 {
                0 => second.lock(),
                1 => second.lock_until(Deadline::after(HOUR)).map_err(Into::into),
                _ => block_on(second.lock_async()),
            };
            let outcome = second.map(release);
            release(first);
            send.send(outcome).unwrap();
        });
    }
    let outcomes = (0..CALLERS).map(|_| ends.recv_timeout(LONG).expect("a request hangs"));
    let errors = outcomes.filter(Result::is_err);
    let mut errors: Vec<_> =
        errors.map(|it| refused(it, Unavailable, "connection_limit")).collect();
    assert!(errors.len() < CALLERS / 2, "{} have failed", errors.len());
    errors.pop().expect("no caller can finish unless one fails")
}

fn only_waits_for_free_locks_fail(url: &str) {
    let other = locks(url);
    let locks = locks(&format!("{url}?connection_limit=2"));
    let [own, foreign, free] =
        [(); 3].map(|()| locks.mutex(&unique()).unwrap().with_ttl(LONG).unwrap());
    let elsewhere = other.mutex(foreign.name().as_str()).unwrap().with_ttl(LONG).unwrap();
    let elsewhere = elsewhere.lock().unwrap();
    let held = own.lock().unwrap();
    let [for_own, for_foreign] = [own, foreign].map(|lock| lock.request(Deadline::NEVER));
    // In their line, they have no time to fail one after the other.
    for waiter in [(); 8].map(|()| free.request(LONG.into())) {
        refused(block_on(waiter).optional(), Unavailable, "all stay in use");
    }
    // The other waiters have been checked by the end of this wait.
    assert_eq!(held.lost().wait(Deadline::after(Duration::from_secs(6))), None);
    drain(held, [for_own]);
    drain(elsewhere, [for_foreign]);
}

/// After `fail`, the next exchange gets no answer, and the server refuses the later ones for now.
fn refusal_is_reported(store: &dyn LeaseStore, fail: impl FnOnce()) {
    run(async {
        let first = request(Mode::Exclusive);
        assert!(matches!(store.attempt(&first, LONG).await?, Attempt::Granted(_)));
        store.release(&first).await?;
        fail();
        let error = store.attempt(&request(Mode::Exclusive), LONG).await.unwrap_err().to_string();
        let expected = "the server refuses for now: the server did not answer";
        assert!(error.starts_with(expected), "{error}");
        Ok(())
    });
}
