//! Tests the queue of an etcd lock, and the sessions of its waiters. A session is an etcd lease
//! that a client keeps alive. If a waiter's session ends, the waiter loses its place in the queue.

use std::sync::Mutex;
use std::thread;
use std::time::{Duration, Instant};

use lockset_api::{Deadline, Optional, block_on};
use lockset_remote::LeaseStore;
use lockset_remote::backend::{Attempt, Wake};
use lockset_remote::etcd::{Etcd, etcd_client::Client};
use testbed::{Etcd as Server, eventually};
use tokio::time::timeout;

use super::{BRIEF, figure, server, sessions};
use crate::common::store::{granted, request};
use crate::server::{
    LONG, drain, hand_over, held_and_waiting, job, locks, permits, release, run, runtime,
    until_waiting, wired,
};

/// Each request states how many permits the semaphore has in total. The request is granted only if
/// the held permits then stay within that total. Here, the totals differ. The holder has one
/// permit. The first waiter states a total of one, so it has to wait for the holder. The second
/// waiter states a total of three. There would be room for the second waiter, but it must not
/// overtake the first waiter.
#[test]
fn each_request_keeps_its_limit_and_place() {
    let server = server();
    let store = Etcd::new(&server.url()).unwrap();
    run(async {
        let (holder, narrow, wide) = (permits(1, 3), permits(1, 1), permits(1, 3));
        granted(store.attempt(&holder, LONG).await?);
        for waiter in [&narrow, &wide] {
            assert!(matches!(store.attempt(waiter, LONG).await?, Attempt::Queued { .. }));
        }
        store.release(&holder).await?;
        for waiter in [&narrow, &wide] {
            assert!(matches!(store.wait(waiter, 1, LONG).await?, Wake::Granted(_)));
            store.release(waiter).await?;
        }
        Ok(())
    });
}

/// Bug to avoid (python-etcd3 #1107): if a waiter checked the queue and only then started to watch
/// it, the waiter could miss a release between these two steps, and would keep waiting.
#[test]
#[ignore = "slow: cargo xtask prove"]
fn contenders_miss_no_wake_up() {
    let server = server();
    thread::scope(|scope| {
        for _ in 0..4 {
            let lock = job(&server.url(), LONG);
            scope.spawn(move || {
                for _ in 0..100 {
                    release(lock.lock().unwrap());
                }
            });
        }
    });
}

/// Bug to avoid: if a waiter watched for all events since an earlier revision (etcd's count of
/// changes), the lock would change hands only ten times a second. The reason is that etcd serves
/// such watches in a loop that runs at that rate.
#[test]
#[ignore = "slow: cargo xtask prove"]
fn handovers_are_prompt() {
    let server = server();
    let grants = Mutex::new(Vec::new());
    thread::scope(|scope| {
        for _ in 0..2 {
            let (lock, grants) = (job(&server.url(), LONG), &grants);
            scope.spawn(move || {
                for _ in 0..50 {
                    let lease = lock.lock().unwrap();
                    grants.lock().unwrap().push(Instant::now());
                    release(lease);
                }
            });
        }
    });
    let grants = grants.into_inner().unwrap();
    let mut times: Vec<_> = grants.windows(2).map(|pair| pair[1] - pair[0]).collect();
    times.sort();
    // Checks the median, because on a busy machine some hand-overs take longer than 50 ms even
    // without the bug.
    assert!(times[times.len() / 2] < Duration::from_millis(50), "{times:?}");
}

/// A holder releases the lock and queues again, behind its successor. A key marks each place in the
/// queue. Bug to avoid: if keys were named after the client's session, the former holder would
/// queue with the same key. The successor would still wait for that key to be deleted, so each of
/// the two clients would wait for the other.
#[test]
fn previous_holder_can_queue_again() {
    let server = server();
    let locks = locks(&server.url());
    let (one, other) = (job(&server.url(), LONG), job(&server.url(), LONG));
    for _ in 0..20 {
        let held = one.lock().unwrap();
        let waiting = other.request(Deadline::NEVER);
        until_waiting(&locks, "job", 1);
        let again = one.request(Deadline::NEVER);
        release(held);
        release(block_on(waiting).unwrap());
        release(block_on(again).unwrap());
    }
}

/// A router has forgotten the connection. Bug to avoid: the client would keep using the connection
/// until the operating system reports an error, after a quarter of an hour.
#[test]
fn waiter_replaces_silent_connection() {
    waiter_notices_silence(Duration::from_secs(2), LONG / 2);
}

/// Like the previous test, but with a very long TTL. The session's keep-alives are then so rare
/// that the client must detect the silent connection in another way.
#[test]
#[ignore = "slow: cargo xtask prove"]
fn waiter_with_long_ttl_replaces_silent_connection() {
    waiter_notices_silence(60 * LONG, LONG);
}

fn waiter_notices_silence(ttl: Duration, within: Duration) {
    let (server, proxy, url) = wired::<Server>();
    let held = job(&server.url(), LONG).lock().unwrap();
    let waiting = job(&url, ttl).request(Deadline::after(within));
    until_waiting(&locks(&server.url()), "job", 1);
    proxy.silence();
    release(held);
    assert!(
        block_on(waiting).optional().unwrap().is_some(),
        "the waiter should reconnect and get the lock"
    );
}

#[test]
#[ignore = "slow: cargo xtask prove"]
fn waiting_keeps_session_alive() {
    let server = server();
    let (held, waiting) = held_and_waiting(&server.url(), &job(&server.url(), BRIEF));
    let before = sessions(&server);
    // Without keep-alives, the server would end the session during this wait.
    assert_eq!(held.lost().wait(Deadline::after(BRIEF * 2)), None);
    assert_eq!(sessions(&server), before);
    let released = Instant::now();
    let lease = hand_over(held, waiting);
    let at_release = lease.remaining() + released.elapsed();
    assert!(at_release > BRIEF / 4, "{at_release:?} left");
    release(lease);
}

/// Bug to avoid (etcd #11456): a waiter would be told that it holds the lock although its own
/// session has ended.
///
/// The session ends here because the test does not run the runtime that sends the session's
/// keep-alives. The same happens in a stopped process.
#[test]
#[ignore = "slow: cargo xtask prove"]
fn waiter_without_session_is_granted_nothing() {
    let server = server();
    let held = job(&server.url(), LONG).lock().unwrap();
    let runtime = runtime();
    let store = Etcd::new(&server.url()).unwrap();
    let request = request(BRIEF);
    let attempt = runtime.block_on(store.attempt(&request, LONG)).unwrap();
    assert!(matches!(attempt, Attempt::Queued { .. }));
    let mut waiting = store.wait(&request, 1, LONG);
    let told = runtime.block_on(async { timeout(BRIEF, &mut waiting).await });
    assert!(told.is_err(), "the wait should time out, but returned {told:?}");

    let locks = locks(&server.url());
    until_waiting(&locks, "job", 0);
    release(held);
    let next = locks.mutex("job").unwrap().lock().unwrap();
    assert_eq!(runtime.block_on(waiting).unwrap(), Wake::Retry);
    // The waiter queues again, at the end.
    let attempt = runtime.block_on(store.attempt(&request, LONG)).unwrap();
    assert!(matches!(attempt, Attempt::Queued { .. }));
    release(next);
    let Wake::Granted(grant) = runtime.block_on(store.wait(&request, 1, LONG)).unwrap() else {
        panic!("the first in the queue was not granted the lock");
    };
    assert!(grant.since.elapsed() < BRIEF);
    runtime.block_on(store.release(&request)).unwrap();
}

/// Bug to avoid (etcd #19597): if a waiter's session ended while another client held the lock, the
/// waiter would not notice until the lock was released.
#[test]
fn waiter_notices_ended_session() {
    let server = server();
    let locks = locks(&server.url());
    let held = job(&server.url(), LONG).lock().unwrap();
    let of_holder = sessions(&server);
    let waiting = job(&server.url(), BRIEF).request(Deadline::NEVER);
    until_waiting(&locks, "job", 1);
    let of_waiter = || {
        let all = sessions(&server);
        all.into_iter().find(|id| !of_holder.contains(id))
    };
    let before = of_waiter().expect("a session");
    server.post("/v3/lease/revoke", &format!(r#"{{"ID":"{before}"}}"#)).unwrap();
    eventually("the waiter has another session", || of_waiter().is_some_and(|now| now != before));
    until_waiting(&locks, "job", 1);
    drain(held, [waiting]);
}

/// A user deletes a waiter's key. Bug to avoid: the waiter would be granted the lock without a key,
/// so other clients could get the lock as well.
#[test]
fn waiter_without_key_queues_again() {
    let server = server();
    let locks = locks(&server.url());
    let (held, waiting) = held_and_waiting(&server.url(), &job(&server.url(), LONG));
    eventually("both keys are watched, and the holder's also by the waiter", || {
        figure(&server, "etcd_debugging_mvcc_watcher_total ") == 3
    });
    let waiter = locks.inspect("job").unwrap().waiters[0].id;
    runtime().block_on(async {
        let mut user = Client::connect([server.addr().to_string()], None).await.unwrap();
        let key = format!("lockset/lock/job/{waiter}/exclusive");
        assert_eq!(user.delete(key, None).await.unwrap().deleted(), 1);
    });
    until_waiting(&locks, "job", 1);
    drain(held, [waiting]);
}
