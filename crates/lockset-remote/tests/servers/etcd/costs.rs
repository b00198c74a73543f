//! Tests that what a store costs etcd is bounded, whatever the number of names, waiters and TTLs.

use std::thread;
use std::time::Duration;

use lockset_api::Deadline;
use lockset_remote::backend::{Attempt, Mode};
use lockset_remote::{LeaseStore, etcd::Etcd};
use testbed::eventually;

use super::{figure, keys, server, sessions};
use crate::coordinators::{use_names_once, with_many_ttls};
use crate::server::{LONG, drain, job, locks, release, request, run, until_waiting};

#[test]
fn many_ttls_share_few_sessions() {
    let server = server();
    with_many_ttls(&locks(&server.url()), || {
        let sessions = sessions(&server).len();
        assert!(sessions <= 7, "{sessions} sessions");
    });
}

#[test]
fn waiters_share_one_stream() {
    let server = server();
    let lock = job(&server.url(), LONG);
    let watched = locks(&server.url());
    let held = lock.lock().unwrap();
    let queue = |place| {
        let waiting = lock.request(Deadline::NEVER);
        until_waiting(&watched, "job", place);
        waiting
    };
    let waiting: Vec<_> = (1..=40).map(queue).collect();
    eventually("all watch", || figure(&server, "etcd_debugging_mvcc_watcher_total ") >= 79);
    assert_eq!(figure(&server, "etcd_debugging_mvcc_watch_stream_total "), 1);
    drain(held, waiting);
    eventually("the stream has ended", || {
        figure(&server, "etcd_debugging_mvcc_watch_stream_total ") == 0
    });
}

/// A stream that stays open must not collect the watches of waiters that have gone.
#[test]
fn spent_watches_are_cancelled() {
    let server = server();
    let lock = job(&server.url(), LONG);
    let watchers = || figure(&server, "etcd_debugging_mvcc_watcher_total ");
    let watched = locks(&server.url());
    let held = lock.lock().unwrap();
    eventually("the holder's key is watched", || watchers() == 1);
    for _ in 0..70 {
        let waiting = lock.request(Deadline::NEVER);
        until_waiting(&watched, "job", 1);
        drop(waiting);
        until_waiting(&watched, "job", 0);
    }
    eventually("few watches are left", || watchers() <= 33);
    release(held);
}

/// A waiter that many holders block watches the whole queue.
#[test]
fn any_of_many_holders_makes_room() {
    let server = server();
    let locks = locks(&server.url());
    let pool = locks.semaphore("pool", 40).unwrap().with_ttl(LONG).unwrap();
    let mut held: Vec<_> = (0..40).map(|_| pool.acquire(1).unwrap()).collect();
    thread::scope(|scope| {
        let waiter = scope.spawn(|| pool.acquire(1).unwrap());
        until_waiting(&locks, "pool", 1);
        release(held.remove(7));
        release(waiter.join().unwrap());
    });
}

/// A reader first reads only the newest keys, so it must not miss a writer before them.
#[test]
fn reader_sees_writer_behind_many_readers() {
    let server = server();
    let store = Etcd::new(&server.url()).unwrap();
    run(async {
        let writer = request(Mode::Exclusive);
        store.attempt(&writer, LONG).await?;
        for _ in 0..40 {
            let attempt = store.attempt(&request(Mode::Shared), LONG).await?;
            assert!(matches!(attempt, Attempt::Queued { .. }), "{attempt:?}");
        }
        store.release(&writer).await?;
        for time_left in [LONG, Duration::ZERO] {
            let attempt = store.attempt(&request(Mode::Shared), time_left).await?;
            assert!(matches!(attempt, Attempt::Granted(_)), "{attempt:?}");
        }
        Ok(())
    });
}

#[test]
#[ignore = "slow: cargo xtask prove"]
fn names_used_once_leave_nothing() {
    let server = server();
    let locks = locks(&server.url());
    use_names_once(&locks, crate::common::many_names(50_000) as usize);
    eventually("the session has ended", || sessions(&server).is_empty());
    assert_eq!(keys(&server), 0);
}
