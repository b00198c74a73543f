//! Tests the queue of a ZooKeeper lock. Each holder and each waiter has a node in the queue. A
//! waiter watches nodes ahead of its own, so that it is notified when those nodes are removed.
//!
//! The "bugs to avoid" are issues of other ZooKeeper clients: kazoo (Python) and Curator (Java).

use std::task::{Context, Poll, Waker};
use std::thread;
use std::time::Duration;

use lockset_api::{Deadline, Optional, block_on};
use lockset_remote::backend::{Attempt, Mode, StoreError, Wake};
use lockset_remote::{LeaseStore, Withdrawn, zookeeper::ZooKeeper};
use testbed::{Proxy, ZooKeeper as Server, eventually};
use tokio::task::yield_now;
use tokio::time::timeout;

use super::{Space, nodes, server, space, watches};
use crate::common::store::granted;
use crate::server::{
    LONG, Server as _, hand_over, job, locks, permits, release, request, run, soon, until_waiting,
};

/// Each request has its own limit on the permits that all holders may have together. The holder has
/// three permits. The first waiter's limit is one, so it has to wait. The next waiter has a higher
/// limit or no limit, so it could hold the lock together with the holder. But it must not overtake
/// the first waiter.
#[test]
fn each_request_keeps_its_limit_and_place() {
    let server = space();
    let store = ZooKeeper::new(&server.url()).unwrap();
    run(async {
        for wide in [permits(1, 10), request(Mode::Shared)] {
            let (holder, narrow) = (permits(3, 3), permits(1, 1));
            let mut fences = vec![granted(store.attempt(&holder, LONG).await?)];
            for waiter in [&narrow, &wide] {
                let attempt = store.attempt(waiter, LONG).await?;
                assert!(matches!(attempt, Attempt::Queued { .. }), "{waiter:?}: {attempt:?}");
            }
            let status = store.inspect(&holder.names[0]).await?;
            assert_eq!((status.holders.len(), status.waiters.len()), (1, 2), "{status:?}");
            // `wide` waits for `holder` and for `narrow`, which are released one after the other.
            let later = async {
                store.release(&holder).await?;
                let wake = store.wait(&narrow, 1, LONG).await?;
                store.release(&narrow).await?;
                Ok::<_, StoreError>(wake)
            };
            let (wide_wake, narrow_wake) = tokio::join!(store.wait(&wide, 1, LONG), later);
            for wake in [narrow_wake?, wide_wake?] {
                let Wake::Granted(grant) = wake else { panic!("{wake:?}") };
                fences.push(grant.fence.value());
            }
            assert!(fences.is_sorted_by(|before, after| before < after), "{fences:?}");
            store.release(&wide).await?;
        }
        Ok(())
    });
}

/// There are enough free permits for the second waiter. It waits only because the first waiter is
/// ahead of it. When the first waiter gives up, the second waiter is granted a permit.
#[test]
fn cancelled_waiter_lets_next_pass() {
    let server = space();
    let store = ZooKeeper::new(&server.url()).unwrap();
    run(async {
        let (holder, narrow, wide) = (permits(3, 3), permits(1, 1), permits(1, 10));
        granted(store.attempt(&holder, LONG).await?);
        assert!(matches!(store.attempt(&narrow, LONG).await?, Attempt::Queued { .. }));
        assert!(matches!(store.attempt(&wide, LONG).await?, Attempt::Queued { .. }));
        let (wake, gone) = tokio::join!(store.wait(&wide, 1, LONG), store.release(&narrow));
        gone?;
        assert!(matches!(wake?, Wake::Granted(_)));
        store.release(&wide).await?;
        store.release(&holder).await?;
        Ok(())
    });
}

/// Two requests are released while their client has no connection, so both calls of `release` time
/// out. The session lives on, and would keep the nodes of both requests. So the client has to
/// remove the nodes when it is connected again.
#[test]
fn place_given_up_offline_is_removed() {
    let server = server();
    let proxy = Proxy::start(server.addr()).unwrap();
    let far = ZooKeeper::new(&server.behind(&proxy)).unwrap();
    let near = ZooKeeper::new(&server.url()).unwrap();
    let [holder, waiter, doubtful, other] = [(); 4].map(|()| request(Mode::Exclusive));
    run(async {
        granted(near.attempt(&holder, LONG).await?);
        assert!(matches!(far.attempt(&waiter, LONG).await?, Attempt::Queued { .. }));
        server.pause().unwrap();
        let unanswered = timeout(BRIEF, far.attempt(&doubtful, LONG)).await;
        assert!(unanswered.is_err(), "a stopped server should not answer");
        proxy.sever();
        server.resume().unwrap();
        until_nodes(&server, 3).await;
        for request in [&waiter, &doubtful] {
            let released = timeout(BRIEF, far.release(request)).await;
            assert!(released.is_err(), "the release should time out without a connection");
        }
        proxy.heal();
        until_nodes(&server, 1).await;
        for request in [&waiter, &doubtful] {
            assert_eq!(far.release(request).await?, Withdrawn::NotHeld);
        }
        assert!(matches!(far.attempt(&other, LONG).await?, Attempt::Queued { .. }));
        assert_eq!(near.release(&holder).await?, Withdrawn::Freed);
        assert!(matches!(far.wait(&other, 1, LONG).await?, Wake::Granted(_)));
        assert_eq!(far.release(&other).await?, Withdrawn::Freed);
        Ok(())
    });
}

/// A waiter without permission to watch the node ahead of it gets an error. The waiter does not
/// keep retrying.
#[test]
fn refused_watch_is_an_error() {
    let server = space();
    let open = ZooKeeper::new(&server.url()).unwrap();
    let closed = ZooKeeper::new(&server.url_of("me:hunter2")).unwrap();
    let [ours, theirs, waiter] = [(); 3].map(|()| permits(1, 2));
    run(async {
        granted(open.attempt(&ours, LONG).await?);
        granted(closed.attempt(&theirs, LONG).await?);
        assert!(matches!(open.attempt(&waiter, LONG).await?, Attempt::Queued { .. }));
        let error = open.wait(&waiter, 1, LONG).await.expect_err("the wait should fail");
        assert!(error.to_string().starts_with("the server refused: "), "{error}");
        open.release(&waiter).await?;
        until_nodes(&server, 2).await;
        closed.release(&theirs).await?;
        open.release(&ours).await?;
        Ok(())
    });
}

/// When a waiter's session ends, the waiter loses its place and queues again. If it cannot reach a
/// server at that time, the wait ends with an error, and the caller has to ask again.
#[test]
fn waiter_queues_again_after_its_session() {
    let server = space();
    let proxy = Proxy::start(server.addr()).unwrap();
    let held = job(&server.url(), LONG).lock().unwrap();
    let far = job(&server.behind(&proxy), Duration::from_secs(5));
    let mut waiting = Box::pin(far.request(Deadline::NEVER));
    eventually("the waiter is queued", || nodes(&server) == 2);
    proxy.sever();
    eventually("the server has ended its session", || nodes(&server) == 1);
    proxy.heal();
    eventually("the waiter is queued in a new session", || {
        let news = waiting.as_mut().poll(&mut Context::from_waker(Waker::noop()));
        if matches!(news, Poll::Ready(Err(_))) {
            waiting = Box::pin(far.request(Deadline::NEVER));
        }
        nodes(&server) == 2
    });
    release(held);
    release(block_on(waiting).unwrap());
}

/// The server numbers the nodes of a queue. Since ZooKeeper 3.6, all nodes after the first 2^31 - 1
/// have the same number. Bug to avoid: if two requests had nodes with the same number, neither node
/// would come before the other, so both requests would hold the lock.
#[test]
fn used_up_numbers_make_no_second_holder() {
    let mut server = Server::own();
    let url = server.url();
    let first = job(&url, LONG).lock().unwrap();
    server.kill().unwrap();
    server.set_next_number("/lockset/job", i32::MAX - 1).unwrap();
    server.restart().unwrap();
    // This waiter has the last number.
    let second = job(&url, LONG).request(Deadline::NEVER);
    until_waiting(&locks(&url), "job", 1);
    let third = job(&url, LONG).request(Deadline::NEVER);
    eventually("the holder is connected again", || first.renew().is_ok());
    let third = hand_over(hand_over(first, second), third);
    assert!(job(&url, LONG).try_lock().optional().unwrap().is_none(), "the lock should be busy");
    release(third);
}

/// Bug to avoid (kazoo #170): if the lock became free while a waiter's connection was broken, the
/// waiter would never be told.
#[test]
fn reconnected_waiter_notices_release() {
    let server = server();
    let proxy = Proxy::start(server.addr()).unwrap();
    let held = job(&server.url(), LONG).lock().unwrap();
    let waiting = job(&server.behind(&proxy), LONG).request(soon());
    eventually("the waiter is queued", || watches(&server) == 1);
    proxy.sever();
    release(held);
    eventually("only the waiter is left", || nodes(&server) == 1);
    proxy.heal();
    release(block_on(waiting).expect("the waiter should get the free lock"));
}

/// Bug to avoid (kazoo #429): clients that call `try_lock` at the same time would all fail to get
/// the free lock. Each call has a node in the queue for a moment, so the clients would see each
/// other there.
#[test]
fn one_of_concurrent_tries_succeeds() {
    let server = space();
    let locks: Vec<_> = (0..4).map(|_| job(&server.url(), LONG)).collect();
    for _ in 0..20 {
        let granted = thread::scope(|scope| {
            let tried: Vec<_> = locks
                .iter()
                .map(|lock| scope.spawn(|| lock.try_lock().optional().unwrap()))
                .collect();
            tried.into_iter().filter_map(|one| one.join().unwrap()).collect::<Vec<_>>()
        });
        assert_eq!(granted.len(), 1, "exactly one of four concurrent tries should succeed");
        granted.into_iter().for_each(release);
    }
}

/// Bug to avoid (Curator #243): each release would wake all waiters, though only one of them can
/// have the lock.
///
/// Here each waiter watches only the node right ahead of its own, so a release wakes one waiter.
#[test]
fn release_wakes_few_waiters() {
    let server = server();
    // Each call of `job` opens its own session, as a separate process would.
    let job = || job(&server.url(), LONG);
    let mut lease = job().lock().unwrap();
    let waiting: Vec<_> = (1..=5)
        .map(|count| {
            let waiting = job().request(Deadline::NEVER);
            eventually("one more waiter is queued", || watches(&server) == count);
            waiting
        })
        .collect();
    for (left, waiting) in (0..5).rev().zip(waiting) {
        lease = hand_over(lease, waiting);
        eventually("the others watch as before", || watches(&server) == left);
    }
    release(lease);
}

/// A release writes to the holder's node as it removes the node, which tells the next waiter that no
/// earlier node is left. A write by hand to a waiter's node must not have that meaning.
#[test]
fn written_node_makes_no_second_holder() {
    let server = space();
    let store = ZooKeeper::new(&server.url()).unwrap();
    let [holder, leaving, last] = [(); 3].map(|()| request(Mode::Exclusive));
    run(async {
        granted(store.attempt(&holder, LONG).await?);
        store.attempt(&leaving, LONG).await?;
        store.attempt(&last, LONG).await?;
        let mut waiting = store.wait(&last, 1, LONG);
        assert!(timeout(BRIEF, &mut waiting).await.is_err());
        let user = zookeeper_client::Client::connect(&server.addr().to_string()).await.unwrap();
        let line = format!("{}/lockset/pool", server.chroot);
        let nodes = user.list_children(&line).await.unwrap();
        let node = nodes.iter().find(|node| node.starts_with(&leaving.id.to_string())).unwrap();
        user.set_data(&format!("{line}/{node}"), b"x", None).await.unwrap();
        // The answers on a connection are in order. So after two exchanges, the waiter has heard of
        // the write, and has seen that the node still exists.
        for _ in 0..2 {
            tokio::select! {
                wake = &mut waiting => panic!("{wake:?}"),
                status = store.inspect(&last.names[0]) => status?,
            };
        }
        store.release(&leaving).await?;
        assert!(timeout(BRIEF, &mut waiting).await.is_err(), "granted beside the holder");
        store.release(&holder).await?;
        assert!(matches!(waiting.await?, Wake::Granted(_)));
        store.release(&last).await?;
        Ok(())
    });
}

/// A waiter that gives up must remove its watches. Otherwise the watches would stay until the
/// waiter's session ends.
#[test]
fn cancelled_waits_leave_no_watch() {
    let server = server();
    let lock = job(&server.url(), LONG);
    let lease = lock.lock().unwrap();
    for _ in 0..5 {
        let soon = Deadline::after(Duration::from_millis(50));
        assert!(lock.lock_until(soon).optional().unwrap().is_none());
    }
    eventually("nothing is watched", || watches(&server) == 0);
    eventually("all that gave up have left the queue", || nodes(&server) == 1);
    release(lease);
}

/// How long a test waits for a call that gets no answer, because the server is paused or cut off.
const BRIEF: Duration = Duration::from_millis(100);

/// Waits until the queue has `count` nodes. Yields meanwhile, so that the runtime can run the
/// client's background tasks.
async fn until_nodes(server: &Space, count: usize) {
    let nodes = || nodes(server);
    let reached = timeout(LONG, async {
        while nodes() != count {
            yield_now().await;
        }
    });
    assert!(reached.await.is_ok(), "{} are queued, not {count}", nodes());
}
