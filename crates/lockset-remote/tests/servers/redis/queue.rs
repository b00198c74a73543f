//! The queue of a Redis lock.

use std::thread;
use std::time::{Duration, Instant};

use lockset_api::{Deadline, Optional};
use lockset_remote::{Locks, Party, Renewal};
use testbed::{Proxy, Redis as Server, eventually};

use super::{admin, figure, server};
use crate::common::queue::{self, granted, in_line, waiters};
use crate::server::{LONG, Server as _, drain, hand_over, locks, release, soon, wired};

queue::tests!(server(), open);

/// The waiter's connection is cut, so the server finds no receiver for the message that would hand
/// over the lock.
#[test]
fn dead_waiter_is_skipped_at_once() {
    let (server, proxy, url) = wired::<Server>();
    let far = locks(&url);
    let locks = locks(&server.url());
    let lock = locks.mutex("job").unwrap();
    let held = lock.lock().unwrap();
    let far = far.mutex("job").unwrap().with_ttl(LONG).unwrap();
    let dead = in_line(&locks, "job", 0, || far.request(Deadline::after(LONG)));
    let next = in_line(&locks, "job", 1, || lock.request(Deadline::NEVER));
    proxy.sever();
    release(held);
    // If the lock had been granted to the dead waiter, the next waiter would get the lock only
    // after a TTL.
    let soon = soon();
    let lease = granted(next);
    assert!(!soon.has_passed(), "the dead waiter was granted the lock first");
    drop(dead);
    release(lease);
}

/// A push is the message by which the server grants a waiter the lock. If the push arrives late,
/// the lease that it grants may have ended already. Then the waiter must ignore the push.
#[test]
fn stale_push_is_ignored() {
    let server = server();
    let locks = locks(&server.url());
    let lock = locks.mutex("job").unwrap();
    let held = lock.lock().unwrap();
    let waiting = in_line(&locks, "job", 0, || lock.request(Deadline::after(LONG)));
    let mut admin = admin(&server);
    let id = locks.inspect("job").unwrap().waiters[0].id.to_string();
    let mut read = redis::cmd("HGET");
    let waiter: String = read.arg("lockset:{job}:waiters").arg(&id).query(&mut admin).unwrap();
    let channel = waiter.split('"').find(|word| word.starts_with("lockset:push:")).unwrap();
    // A push consists of the request's id, the fence, and the server's time in microseconds. The
    // time 1000 is long ago.
    let push = format!("{id} {} 1000", held.fence());
    let heard = redis::cmd("PUBLISH").arg(channel).arg(push).query::<u32>(&mut admin);
    assert_eq!(heard.unwrap(), 1);
    // If the waiter believed the message, it would be granted the lock within this time.
    assert_eq!(held.lost().wait(Deadline::after(Duration::from_millis(200))), None);
    assert_eq!(waiters(&locks, "job"), 1);
    // The waiter has ignored the stale push, and gets the lock only after the release.
    drain(held, [waiting]);
}

/// When a lock is handed over, the new lease's TTL counts from the moment at which the server sent
/// the push, not from the push's arrival.
#[test]
fn handed_over_lease_counts_from_handover() {
    let server = server();
    let one_way = Duration::from_millis(200);
    let proxy = Proxy::with_delay(server.addr(), one_way).unwrap();
    let far = locks(&Server::url_at(&[proxy.addr()]));
    let ttl = Duration::from_secs(20);
    let far = far.mutex("job").unwrap().with_ttl(ttl).unwrap().with_renewal(Renewal::Never);
    let locks = locks(&server.url());
    let held = locks.mutex("job").unwrap().lock().unwrap();
    let waiting = in_line(&locks, "job", 0, || far.request(Deadline::NEVER));
    // A lease that counted from the start of this wait would have clearly less time left.
    let long = Duration::from_secs(5);
    assert_eq!(held.lost().wait(Deadline::after(long)), None);
    let released = Instant::now();
    let lease = hand_over(held, waiting);
    let drift = ttl / 100 + Duration::from_millis(2);
    let left = lease.remaining();
    assert!(left <= ttl - one_way - drift, "{left:?} of {ttl:?}, after {one_way:?} in transit");
    let at_release = left + released.elapsed();
    assert!(
        at_release > ttl - long,
        "{at_release:?}: the TTL wrongly counts from the wait's start"
    );
}

/// The server's message about the grant is lost with the connection, so the waiter repeats its
/// attempt. The waiter must not rely on the lease for longer than the server keeps it.
#[test]
fn late_grant_is_not_counted_from_repeated_attempt() {
    let (server, proxy, url) = wired::<Server>();
    let far = locks(&url);
    let far = far.mutex("job").unwrap().with_ttl(LONG).unwrap().with_renewal(Renewal::Never);
    let locks = locks(&server.url());
    let held = locks.mutex("job").unwrap().lock().unwrap();
    let waiting = in_line(&locks, "job", 0, || far.request(Deadline::NEVER));
    let left = || locks.inspect("job").unwrap().holders[0].remaining;
    // The connection still looks open to the server, so the server hands the lock over to the
    // waiter.
    proxy.silence();
    release(held);
    eventually("two seconds have passed", || left() < LONG - Duration::from_secs(2));
    proxy.cut();
    let lease = granted(waiting);
    let (here, there) = (lease.remaining(), left());
    assert!(here <= there, "{here:?} left for the holder, and {there:?} on the server");
}

/// A waiter whose connection breaks may miss the message that grants it the lock, but keeps its
/// place in the queue.
#[test]
fn reconnected_waiter_keeps_place() {
    let (server, proxy, url) = wired::<Server>();
    let far = locks(&url);
    let locks = locks(&server.url());
    let lock = locks.mutex("job").unwrap();
    let held = lock.lock().unwrap();
    let first = in_line(&locks, "job", 0, || far.mutex("job").unwrap().request(Deadline::NEVER));
    let second = in_line(&locks, "job", 1, || lock.request(Deadline::NEVER));
    let place = || locks.inspect("job").unwrap().waiters[0].clone();
    let before = place();
    // The time from the start of the wait until the server would forget the waiter. Each repeated
    // attempt extends this time.
    let kept_until = |party: &Party| party.since + party.remaining;
    proxy.cut();
    eventually("the waiter has repeated its attempt", || {
        kept_until(&place()) > kept_until(&before)
    });
    assert_eq!(place().id, before.id, "it has lost its place");
    drain(held, [first, second]);
}

/// The server restarts and loses its data while clients wait. The clients queue again, in any
/// order.
#[test]
fn waiters_survive_restart() {
    let mut server = server();
    let locks = locks(&server.url());
    let lock = locks.mutex("job").unwrap();
    let held = lock.lock().unwrap();
    let waiting: Vec<_> = (0..4)
        .map(|place| in_line(&locks, "job", place, || lock.request(Deadline::NEVER)))
        .collect();
    server.restart().unwrap();
    // The server has lost the holder's lease, so the waiters get the lock without a release.
    thread::scope(|scope| {
        for waiting in waiting {
            scope.spawn(|| release(granted(waiting)));
        }
    });
    assert_eq!(held.release().unwrap_err().kind(), lockset_api::ErrorKind::Lost);
}

/// Bug to avoid: each waiter would have a subscription on a connection of its own. In the end, the
/// holder would have no connection left with which to release the lock.
#[test]
fn waiters_share_connection() {
    let server = server();
    let locks = locks(&server.url());
    let lock = locks.mutex("job").unwrap().with_ttl(LONG).unwrap();
    let held = lock.lock().unwrap();
    let waiting: Vec<_> = (0..200).map(|_| lock.request(Deadline::NEVER)).collect();
    eventually("all waiters are queued", || waiters(&locks, "job") == 200);
    let clients = figure(&server, "clients", "connected_clients");
    assert!(clients <= 4, "{clients} connections");
    release(held);
    waiting.into_iter().map(granted).for_each(release);
}

/// A caller holds one name and asks for the next, behind a request that waits for both.
#[test]
fn waiter_passes_request_for_several_names() {
    let server = server();
    ordered_locks_get_through(&locks(&server.url()));
}

pub(crate) fn ordered_locks_get_through(locks: &Locks) {
    let first = locks.mutex("a").unwrap().lock().unwrap();
    let both = locks.mutex_of_all(&["a", "b"]).unwrap();
    let waiting = in_line(locks, "b", 0, || both.request(Deadline::NEVER));
    let second = locks.mutex("b").unwrap().lock_until(soon()).optional().unwrap();
    release(second.expect("each request waits for the other"));
    drain(first, [waiting]);
}

fn open(server: &Server) -> Locks {
    locks(&server.url())
}
