//! Tests of leases in etcd. Each request for a lock has a key in etcd, and the key belongs to a
//! session. Several leases can share a session, which the client keeps alive. When the session
//! ends, etcd deletes its keys, so these leases end too. But a lease can also move to another
//! session. (etcd's own API calls a session a lease.)
//!
//! The first tests check that a request owns what it was granted and nothing else, however late its
//! messages arrive.

mod access;
mod cluster;
mod costs;
mod failovers;
mod full;
mod list;
mod neighbours;
mod proxy;
mod queue;

use std::time::{Duration, Instant};

use lockset_api::{Deadline, End, ErrorKind, Loss, Name, Optional, block_on};
use lockset_remote::backend::{Attempt, Renewed, Request, Wake};
use lockset_remote::etcd::etcd_client::{Client, Txn, TxnOp};
use lockset_remote::etcd::{Etcd, while_held};
use lockset_remote::{LeaseStore, Renewal, Withdrawn};
use testbed::{Etcd as Server, eventually};
use tokio::time::timeout;

use crate::common::loss_of;
use crate::common::store::{granted, request};
use crate::server::{
    BRIEF, LONG, behind, brief, drain, held_and_waiting, job, locks, refused, release, run,
    runtime, soon, wired,
};

#[test]
fn request_owns_only_its_grant() {
    let server = server();
    let store = Etcd::new(&server.url()).unwrap();
    run(async {
        let (owner, stranger) = (request(LONG), request(LONG));
        let attempt = async |request: &Request, time_left| store.attempt(request, time_left).await;
        let first = granted(attempt(&owner, Duration::ZERO).await?);
        // The owner repeats its attempt, as it would after a lost answer.
        assert_eq!(granted(attempt(&owner, Duration::ZERO).await?), first);
        assert_eq!(granted(attempt(&owner, LONG).await?), first);
        assert!(matches!(attempt(&stranger, Duration::ZERO).await?, Attempt::Busy { .. }));
        assert_eq!(store.renew(&stranger).await?, Renewed::Gone);
        assert_eq!(store.release(&stranger).await?, Withdrawn::NotHeld);
        assert!(matches!(attempt(&stranger, LONG).await?, Attempt::Queued { .. }));
        assert_eq!(store.renew(&owner).await?, Renewed::Yes);
        assert_eq!(store.release(&owner).await?, Withdrawn::Freed);
        assert_eq!(store.release(&owner).await?, Withdrawn::NotHeld);
        assert_eq!(store.renew(&owner).await?, Renewed::Gone);
        let Wake::Granted(grant) = store.wait(&stranger, 1, LONG).await? else { panic!() };
        assert!(grant.fence.value() > first);
        assert_eq!(granted(attempt(&stranger, LONG).await?), grant.fence.value());
        assert_eq!(store.release(&stranger).await?, Withdrawn::Freed);
        Ok(())
    });
    assert_eq!(keys(&server), 0);
}

/// An abandoned attempt and its release reach a paused server. When the server resumes, it runs
/// both, in either order. In the end, the request must own nothing.
#[test]
fn attempt_run_after_its_release_takes_nothing() {
    let server = server();
    let (far, near) = (Etcd::new(&server.url()).unwrap(), Etcd::new(&server.url()).unwrap());
    run(async {
        // This lease keeps the session alive, so any key that is left behind stays too.
        let other = named_request("other", LONG);
        granted(far.attempt(&other, LONG).await?);
        for _ in 0..20 {
            let late = request(LONG);
            server.pause().unwrap();
            // This wait is too short for the client to give up the silent connection.
            let time_limit = Duration::from_millis(50);
            let answer = timeout(time_limit, far.attempt(&late, LONG)).await;
            assert!(answer.is_err(), "a stopped server answered");
            let release = far.release(&late);
            let (released, resumed) = tokio::join!(release, async { server.resume() });
            resumed.unwrap();
            released?;
            let next = request(LONG);
            let answer = near.attempt(&next, LONG).await?;
            assert!(matches!(answer, Attempt::Granted(_)), "{} still owns the lock", late.id);
            near.release(&next).await?;
            // Lets late answers arrive.
            tokio::task::yield_now().await;
        }
        far.release(&other).await?;
        Ok(())
    });
    assert!(keys(&server) <= 1, "keys remain other than the counter of abandoned attempts");
}

/// Like the previous test, but the attempt is sent on an old connection, and reaches the server
/// after the release.
#[test]
fn attempt_arriving_after_its_release_takes_nothing() {
    let ((server, proxy, url), runtime) = (wired::<Server>(), runtime());
    let store = Etcd::new(&url).unwrap();
    let (own, other) = (request(LONG), named_request("other", LONG));
    // This lease keeps the session alive, so any key that is left behind stays too.
    runtime.block_on(store.attempt(&other, LONG)).unwrap();
    proxy.delay(Duration::from_secs(5));
    let mut late = store.attempt(&own, LONG);
    let short = Duration::from_millis(150);
    let silent = async { timeout(short, &mut late).await };
    assert!(runtime.block_on(silent).is_err());
    // This exchange is dropped without an answer, so the client gives up the connection.
    let silent = async { timeout(short, store.inspect(&own.names[0])).await };
    assert!(runtime.block_on(silent).is_err());
    proxy.delay(Duration::ZERO);
    assert_eq!(runtime.block_on(store.release(&own)).unwrap(), Withdrawn::NotHeld);
    let done = transactions(&server);
    eventually("the attempt is done", || transactions(&server) > done);
    let near = Etcd::new(&server.url()).unwrap();
    let next = runtime.block_on(near.attempt(&request(LONG), Duration::ZERO)).unwrap();
    assert!(matches!(next, Attempt::Granted(_)), "the late attempt has taken the lock");
}

/// An attempt arrives so late that its session has been replaced. A second attempt of the same
/// request has already created the request's key in the new session. The late attempt must not move
/// the key to the old session, which is about to end.
#[test]
fn attempt_of_replaced_session_changes_nothing() {
    const TTL: Duration = Duration::from_secs(3);
    // The old session must still exist when the attempt arrives. etcd keeps each session for at
    // least one and a half election timeouts, here 15 s.
    let server = Server::start_with(&["--election-timeout=10000"]).unwrap();
    let runtime = runtime();
    let (proxy, url) = behind(&server);
    let store = Etcd::new(&url).unwrap();
    // `until` blocks this thread until an instant. To do so, it waits for the loss of an unrelated
    // lease. The store's runtime does not run meanwhile, so the store cannot renew its session.
    let clock = job(&server.url(), LONG).lock().unwrap();
    let until = |instant: Instant| {
        let left = instant.saturating_duration_since(Instant::now());
        assert_eq!(clock.lost().wait(Deadline::after(left)), None);
    };

    let began = Instant::now();
    let other = named_request("other", TTL);
    runtime.block_on(store.attempt(&other, LONG)).unwrap();
    runtime.block_on(store.release(&other)).unwrap();
    until(began + TTL / 2);
    // This attempt arrives after the request's next attempt, which replaces the session.
    proxy.delay(TTL * 11 / 10);
    let own = named_request("own", TTL);
    let mut late = store.attempt(&own, LONG);
    let silent = async { timeout(Duration::from_millis(50), &mut late).await };
    assert!(runtime.block_on(silent).is_err());
    // This exchange is dropped without an answer, so the client gives up the connection.
    let inspect = store.inspect(&own.names[0]);
    let silent = async { timeout(Duration::from_millis(150), inspect).await };
    assert!(runtime.block_on(silent).is_err());
    proxy.delay(Duration::ZERO);
    until(began + TTL * 11 / 10);
    let first = granted(runtime.block_on(store.attempt(&own, LONG)).unwrap());
    let session = session_of(&server);
    // Wait for the late attempt, whatever its answer is.
    drop(runtime.block_on(late));
    assert_eq!(
        session_of(&server),
        session,
        "the lease with fence {first} has moved to the old session"
    );
    assert_eq!(runtime.block_on(store.renew(&own)).unwrap(), Renewed::Yes);
    assert_eq!(runtime.block_on(store.release(&own)).unwrap(), Withdrawn::Freed);
}

#[test]
fn locks_of_one_ttl_share_session() {
    let server = server();
    let locks = locks(&server.url());
    let one = locks.mutex("one").unwrap().lock().unwrap();
    let two = locks.mutex("two").unwrap().lock().unwrap();
    assert_eq!(sessions(&server).len(), 1);
    let other = locks.mutex("three").unwrap().with_ttl(LONG).unwrap().lock().unwrap();
    assert_eq!(sessions(&server).len(), 2);
    drop((one, two, other));
}

/// A holder is stuck, and its lease has reached the time limit for renewals. The lease must end,
/// although other leases keep its session alive.
#[test]
fn unrenewed_lease_ends_before_session() {
    let server = server();
    let locks = locks(&server.url());
    let renewed = brief(&locks.mutex("other").unwrap().with_ttl(BRIEF).unwrap());
    let ceiling = Renewal::UpTo(BRIEF);
    let lock = locks.mutex("job").unwrap().with_ttl(BRIEF).unwrap().with_renewal(ceiling);
    let stuck = brief(&lock);
    assert_eq!(sessions(&server).len(), 1);
    let next = job(&server.url(), LONG).lock_until(soon()).optional().unwrap();
    assert!(next.is_some(), "the stuck holder still has the lock");
    assert!(stuck.lost().is_lost());
    assert!(!renewed.lost().is_lost());
    release(renewed);
}

#[test]
fn unused_session_ends() {
    let server = server();
    let lock = job(&server.url(), BRIEF);
    release(lock.lock().unwrap());
    eventually("the session has ended", || sessions(&server).is_empty());
    release(lock.lock().unwrap());
}

#[test]
fn ended_session_loses_every_lease() {
    let server = server();
    let locks = locks(&server.url());
    let lock = |name| locks.mutex(name).unwrap().with_ttl(LONG).unwrap();
    // Without renewals, only a message of the server can report the loss before the TTL is over.
    let hold = |name| lock(name).with_renewal(Renewal::Never).lock().unwrap();
    let leases = ["one", "two", "three"].map(hold);
    end_sessions(&server, sessions(&server));
    for lease in leases {
        assert_eq!(lease.lost().wait(Deadline::NEVER), Some(End::Lost(Loss::Revoked)));
        assert_eq!(loss_of(lease.release()), Loss::Revoked);
    }
    release(lock("one").lock().unwrap());
    assert_eq!(keys(&server), 0);
}

/// When the client locks again, it does not know yet that its session has ended.
#[test]
fn attempt_replaces_ended_session() {
    let server = server();
    let lock = job(&server.url(), LONG);
    release(lock.lock().unwrap());
    end_sessions(&server, sessions(&server));
    release(lock.lock().unwrap());
}

/// With the condition `while_held`, a transaction in etcd succeeds only while the lock is held.
#[test]
fn while_held_guards_transactions() {
    let server = server();
    runtime().block_on(async {
        let lease = job(&server.url(), LONG).lock_async().await.unwrap();
        let mut data = Client::connect([server.addr().to_string()], None).await.unwrap();
        let write = Txn::new().when([while_held(&lease)]).and_then([TxnOp::put("k", "7", None)]);
        assert!(data.txn(write.clone()).await.unwrap().succeeded());
        lease.release_async().await.unwrap();
        assert!(!data.txn(write).await.unwrap().succeeded());
    });
}

/// Bug to avoid: a holder whose key was deleted would never learn that it has lost the lock, or
/// would learn of the loss only at its next renewal. Here, the connection breaks as well, so the
/// client has to watch the key on a new connection.
#[test]
fn deleted_key_is_reported_lost() {
    let (server, proxy, url) = wired::<Server>();
    let lease = job(&url, LONG).with_renewal(Renewal::Never).lock().unwrap();
    eventually("the key is watched", || figure(&server, "etcd_debugging_mvcc_watcher_total ") > 0);
    proxy.cut();
    // All keys that start with "lockset/".
    let all = r#"{"key":"bG9ja3NldC8=","range_end":"bG9ja3NldDA="}"#;
    server.post("/v3/kv/deleterange", all).unwrap();
    assert_eq!(lease.lost().wait(Deadline::NEVER), Some(End::Lost(Loss::Revoked)));
}

/// Bug to avoid: after a router has forgotten an idle connection, the next request would be lost,
/// and would fail after several seconds.
#[test]
fn silent_connection_is_replaced_within_call() {
    let (_server, proxy, url) = wired::<Server>();
    let lock = job(&url, LONG);
    let lease = lock.lock().unwrap();
    proxy.silence();
    lease.renew().unwrap();
    proxy.silence();
    release(lease);
    proxy.silence();
    release(lock.lock().unwrap());
}

/// When etcd's database is full, etcd refuses new keys until an administrator has made room.
/// Holders and waiters keep their keys.
#[test]
fn full_database_costs_no_lease_and_no_place() {
    let server = Server::start_with(&["--quota-backend-bytes=262144"]).unwrap();
    let lock = job(&server.url(), LONG);
    let (held, waiting) = held_and_waiting(&server.url(), &lock);
    let filler = format!(r#"{{"key":"YQ==","value":"{}"}}"#, "A".repeat(40_000));
    let alarms = || server.post("/v3/maintenance/alarm", r#"{"action":"GET"}"#).unwrap();
    eventually("the database is full", || {
        server.post("/v3/kv/put", &filler).is_err() && alarms().contains("NOSPACE")
    });
    held.renew().unwrap();
    let said =
        refused(lock.try_lock().optional(), ErrorKind::Unavailable, "database space exceeded");
    for advice in ["etcdctl compact", "defrag", "alarm disarm", "--auto-compaction-retention"] {
        assert!(said.contains(advice), "{said}");
    }
    drain(held, [waiting]);
}

/// Bug to avoid, from the Python library tooz: each attempt on a taken lock would create a needless
/// session, which would remain until its TTL is over.
#[test]
fn tries_share_session() {
    let server = server();
    let held = job(&server.url(), LONG).lock().unwrap();
    let lock = job(&server.url(), LONG);
    for _ in 0..10 {
        assert!(lock.try_lock().optional().unwrap().is_none());
        assert!(
            lock.lock_until(Deadline::after(Duration::from_millis(100)))
                .optional()
                .unwrap()
                .is_none()
        );
    }
    assert_eq!(sessions(&server).len(), 2, "the tries do not share a session");
    release(held);
}

/// A ticket hands a lease over to another process. Bug to avoid: the lease would still end with the
/// session of the first process.
#[test]
#[ignore = "slow: cargo xtask prove"]
fn resumed_lease_survives_first_session() {
    let server = server();
    let first = job(&server.url(), BRIEF).lock().unwrap();
    let fence = first.fence();
    let second = locks(&server.url()).resume(first.into_ticket()).unwrap();
    assert_eq!(second.fence(), fence);
    // This wait lasts until after the first session has ended.
    assert_eq!(second.lost().wait(Deadline::after(BRIEF * 2)), None);
    assert!(job(&server.url(), LONG).try_lock().optional().unwrap().is_none());
    release(second);
}

/// Bug to avoid: after a failed attempt to resume a ticket, its lease would count as lost.
#[test]
fn ticket_survives_failed_resume() {
    ticket_is_resumed_later(false);
}

/// Like the previous test, but the session that should have taken over the lease has ended
/// meanwhile.
#[test]
fn ticket_resumes_after_session_ended() {
    ticket_is_resumed_later(true);
}

#[expect(clippy::fn_params_excessive_bools, reason = "not a public function")]
fn ticket_is_resumed_later(session_ends: bool) {
    let (server, proxy, url) = wired::<Server>();
    let heirs = locks(&url);
    // Acquiring this lease gives the client a session, and a connection that the proxy can cut.
    let other = heirs.mutex("other").unwrap().with_ttl(LONG).unwrap().lock().unwrap();
    let of_heirs = sessions(&server);
    let ticket = job(&server.url(), LONG).lock().unwrap().into_ticket();
    proxy.sever();
    for _ in 0..2 {
        let kind = heirs.resume(ticket.clone()).unwrap_err().kind();
        assert!(matches!(kind, ErrorKind::Unavailable | ErrorKind::Unknown), "{kind:?}");
    }
    if session_ends {
        end_sessions(&server, of_heirs);
    }
    proxy.heal();
    let lease = heirs.resume(ticket).unwrap();
    lease.renew().unwrap();
    release(lease);
    if !session_ends {
        release(other);
    }
}

/// A lease may return to a process that held it before. Bug to avoid: that process would count the
/// lease as lost, because the lease's key belongs to the other process's session.
#[test]
fn ticket_can_return() {
    let server = server();
    let (one, other) = (locks(&server.url()), locks(&server.url()));
    let mut lease = one.mutex("job").unwrap().with_ttl(LONG).unwrap().lock().unwrap();
    for _ in 0..3 {
        lease = other.resume(lease.into_ticket()).unwrap();
        lease = one.resume(lease.into_ticket()).unwrap();
    }
    lease.renew().unwrap();
    release(lease);
}

fn server() -> Server {
    crate::server::Server::own()
}

/// Returns a prefix that no other test uses, and the URL of the shared server with that prefix.
fn space() -> (String, String) {
    let prefix = format!("/{}/", crate::server::unique());
    let url = format!("{}?prefix={prefix}", shared().url());
    (prefix, url)
}

fn shared() -> &'static Server {
    crate::server::Server::shared()
}

/// Runs `work` with a plain client of the shared server, as another program would.
fn as_other_program<T>(work: impl AsyncFnOnce(Client) -> T) -> T {
    let address = shared().addr().to_string();
    runtime().block_on(async { work(Client::connect([address], None).await.unwrap()).await })
}

fn named_request(name: &str, ttl: Duration) -> Request {
    Request::new(Name::new(name).unwrap(), ttl).unwrap()
}

/// How many keys there are in the whole store.
fn keys(server: &Server) -> usize {
    let all = r#"{"key":"AA==","range_end":"AA==","count_only":true}"#;
    let answer = server.post("/v3/kv/range", all).unwrap();
    let count = answer.split_once(r#""count":""#).and_then(|(_, rest)| rest.split('"').next());
    count.map_or(0, |count| count.parse().unwrap())
}

fn sessions(server: &Server) -> Vec<String> {
    let answer = server.post("/v3/lease/leases", "{}").unwrap();
    let ids = answer.split(r#""ID":""#).skip(1);
    ids.filter_map(|rest| rest.split('"').next()).map(str::to_owned).collect()
}

fn end_sessions(server: &Server, ids: Vec<String>) {
    for id in ids {
        server.post("/v3/lease/revoke", &format!(r#"{{"ID":"{id}"}}"#)).unwrap();
    }
}

/// One of a server's metrics.
fn figure(server: &Server, name: &str) -> u64 {
    let said = server.metrics().unwrap();
    let line = said.lines().find_map(|line| line.strip_prefix(name));
    line.map_or(0, |figure| figure.trim().parse().unwrap())
}

/// How many transactions the server has answered.
fn transactions(server: &Server) -> u64 {
    let answered = r#"grpc_server_handled_total{grpc_code="OK",grpc_method="Txn""#;
    figure(server, &format!(r#"{answered},grpc_service="etcdserverpb.KV",grpc_type="unary"}} "#))
}

/// The session of the key for the lock `own`.
fn session_of(server: &Server) -> String {
    let own = r#"{"key":"bG9ja3NldC9sb2NrL293bi8=","range_end":"bG9ja3NldC9sb2NrL293bjA="}"#;
    let answer = server.post("/v3/kv/range", own).unwrap();
    let id = answer.split_once(r#""lease":""#).and_then(|(_, rest)| rest.split('"').next());
    id.unwrap_or_else(|| panic!("no key: {answer}")).to_owned()
}

/// Bug to avoid: a release fails because its answer is lost or late, although it has freed the lock.
#[test]
fn repeated_release_succeeds() {
    let (server, wire, url) = wired::<Server>();
    let (lease, direct) = (job(&url, LONG).lock().unwrap(), locks(&server.url()));
    wire.delay(Duration::from_millis(700));
    let release = lease.release_async();
    eventually("the key is deleted", || direct.inspect("job").unwrap().holders.is_empty());
    wire.silence();
    wire.delay(Duration::ZERO);
    block_on(release).unwrap();
}
