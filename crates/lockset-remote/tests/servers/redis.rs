//! Tests leases that are kept by one Redis server. The tests check the rules that every store of
//! leases must follow, what ends a lease, and which keys stay on the server.

pub(crate) mod access;
mod batch;
mod client;
mod cluster;
mod connection;
mod credentials;
mod crowds;
mod denials;
mod distance;
mod endpoint;
mod fenced;
mod fleet;
mod growth;
mod hold_back;
pub(crate) mod hosted;
mod late;
pub(crate) mod list;
#[cfg(feature = "redis-connection-manager")]
pub(crate) mod manager;
pub(crate) mod plain;
mod prefix;
pub(crate) mod queue;
mod refusals;
mod sentinel;
mod tasks;

use std::fs;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::atomic::{AtomicU32, Ordering};
use std::task::{Context, Waker};
use std::thread;
use std::time::Duration;

use lockset_api::{Deadline, End, ErrorKind, Fence, Loss, Optional};
use lockset_remote::backend::{Attempt, Enrolled, Memory};
use lockset_remote::{LeaseStore as _, Locks, Renewal, redis::Redis};
use testbed::{Proxy, Redis as Server, eventually};
use tokio::time::timeout;

use crate::common::store::{self, BRIEF, granted, request, votes};
use crate::server::{
    LONG, Server as _, drain, job, locks, named, refused, release, runtime, soon, until_waiting,
    wired,
};

store::tests!(open());

#[test]
fn store_can_join_quorum() {
    let (store, _server) = open();
    let runtime = runtime();
    let mut vote = request(LONG);
    vote.floor = Some(Fence::new(1));
    let attempt = || runtime.block_on(store.attempt(&vote, Duration::ZERO)).unwrap();
    let recall = || runtime.block_on(store.recall()).unwrap();
    let memory = |top| Memory::new(Fence::new(top), BRIEF);
    let enroll = |time, top| runtime.block_on(store.enroll(time, memory(top))).unwrap();

    // In a quorum, a majority of several servers has to grant each lock. A server that has not
    // joined the quorum grants nothing, because it may have forgotten earlier grants. The first
    // request to join starts a waiting period, and the server joins only after that period.
    assert_eq!((attempt(), recall()), (Attempt::Stranger, None));
    assert!(matches!(enroll(LONG, 5), Enrolled::In(left) if left <= LONG));
    assert_eq!((attempt(), recall()), (Attempt::Stranger, None));
    assert_eq!(enroll(Duration::ZERO, 5), Enrolled::Yes);
    assert_eq!(recall(), Some(memory(5)));
    // Joining takes effect only once.
    assert_eq!(enroll(Duration::ZERO, 7), Enrolled::Yes);
    assert_eq!(granted(attempt()), 6);
    assert_eq!(recall(), Some(Memory::new(Fence::new(6), LONG)));
    runtime.block_on(store.release(&vote)).unwrap();
    votes(&runtime, &store);
    assert_eq!(recall().unwrap().top, Fence::new(3_000_000_000_000_013));
}

#[test]
fn empty_restart_revokes_lease() {
    let mut server = server();
    let lock = job(&server.url(), Duration::from_secs(12));
    let several = locks(&server.url()).mutex_of_all(&["one", "other"]).unwrap();
    let before_all = several.lock().unwrap().fence();
    let before = lock.lock().unwrap();
    server.restart().unwrap();
    assert!(several.lock().unwrap().fence() > before_all);
    assert_eq!(before.lost().wait(Deadline::NEVER), Some(End::Lost(Loss::Revoked)));
    let after = lock.lock().unwrap();
    assert!(after.fence() > before.fence());
    release(after);
}

/// A router forgets a connection. The connection stays open, but nothing gets through.
#[test]
fn silent_connection_costs_no_lease() {
    let (_server, proxy, url) = wired::<Server>();
    let ttl = Duration::from_secs(8);
    let lock = job(&url, ttl);
    let lease = lock.lock().unwrap();
    proxy.silence();
    // Without a renewal on another connection, the lease would expire meanwhile.
    assert_eq!(lease.lost().wait(Deadline::after(ttl * 5 / 4)), None);
    release(lease);
    assert!(lock.lock().is_ok());
}

/// A router forgets a connection while the connection is idle. The next call notices that, and uses
/// a new connection.
#[test]
fn silent_connection_is_replaced_within_call() {
    let (_server, proxy, url) = wired::<Server>();
    let lock = job(&url, LONG);
    release(lock.lock().unwrap());
    proxy.silence();
    let lease = lock.lock().unwrap();
    proxy.silence();
    lease.renew().unwrap();
    proxy.silence();
    release(lease);
}

/// TCP keep-alive probes prevent a router from forgetting the connection.
#[test]
fn idle_connection_is_probed() {
    let server = server();
    let lock = job(&server.url(), LONG);
    release(lock.lock().unwrap());
    assert!(is_probed(server.addr()));
}

/// While a long script runs, the server refuses other clients' commands. This refusal is temporary.
#[test]
fn busy_server_is_unavailable() {
    let server = server();
    let lock = job(&server.url(), LONG);
    drop(lock.lock().unwrap());
    let mut admin = admin(&server);
    let threshold = ["SET", "busy-reply-threshold", "5"];
    redis::cmd("CONFIG").arg(&threshold).exec(&mut admin).unwrap();
    let url = server.url();
    let busy = thread::spawn(move || {
        let mut other = redis::Client::open(url).unwrap().get_connection().unwrap();
        redis::cmd("EVAL").arg("while true do end").arg(0).exec(&mut other)
    });
    eventually("the server is busy", || redis::cmd("PING").exec(&mut admin).is_err());
    assert_eq!(lock.try_lock().optional().unwrap_err().kind(), ErrorKind::Unavailable);
    redis::cmd("SCRIPT").arg("KILL").exec(&mut admin).unwrap();
    assert!(busy.join().unwrap().is_err());
    assert!(lock.lock_until(Deadline::after(LONG)).optional().unwrap().is_some());
}

/// After a failed save, a server refuses all writes until it can save again.
#[test]
fn refused_release_is_repeated() {
    let server = server();
    let lock = job(&server.url(), LONG);
    let lease = lock.lock().unwrap();
    // The server cannot replace this directory with its snapshot file, so saving fails.
    let obstacle = server.dir().join("dump.rdb");
    fs::create_dir_all(obstacle.join("in the way")).unwrap();
    server.command(&["CONFIG", "SET", "save", "3600 1"]).unwrap();
    let save = |status: &str| {
        server.command(&["BGSAVE"]).unwrap();
        eventually("the save has ended", || {
            let said = server.command(&["INFO", "persistence"]).unwrap();
            said.contains(&format!("rdb_last_bgsave_status:{status}"))
        });
    };
    save("err");
    assert_eq!(lease.release().unwrap_err().kind(), ErrorKind::Unavailable);
    fs::remove_dir_all(obstacle).unwrap();
    save("ok");
    release(lock.lock_until(soon()).expect("the release should be repeated"));
}

/// A server that is out of memory refuses to store more. But a lease can be renewed, and a waiter
/// keeps its place, because neither needs additional memory.
#[test]
fn full_server_keeps_leases_and_waiters() {
    let server = server();
    // A waiter repeats its attempt when the holder's lease could have expired, so the TTL is short.
    let lock = job(&server.url(), Duration::from_secs(5));
    let watched = locks(&server.url());
    let held = lock.lock().unwrap();
    let waiting = lock.request(Deadline::NEVER);
    until_waiting(&watched, "job", 1);
    // The time from the start of the wait until the server would forget the waiter. Each repeated
    // attempt extends that time.
    let kept_until = || {
        let waiter = watched.inspect("job").unwrap().waiters[0].clone();
        waiter.since + waiter.remaining
    };
    server.command(&["CONFIG", "SET", "maxmemory", "1"]).unwrap();
    let before = kept_until();
    refused(named(&server.url(), "other", LONG).try_lock().optional(), ErrorKind::Unavailable, "");
    held.renew().unwrap();
    eventually("the waiter has repeated its attempt", || kept_until() > before);
    drain(held, [waiting]);
}

#[test]
fn server_without_free_connection_is_unavailable() {
    let server = server();
    let _last = admin(&server);
    server.command(&["CONFIG", "SET", "maxclients", "1"]).unwrap();
    refused(job(&server.url(), LONG).try_lock().optional(), ErrorKind::Unavailable, "");
}

/// A server may forget its scripts at any time, and does so when it restarts.
#[test]
fn forgotten_scripts_are_reloaded() {
    let server = server();
    let lock = job(&server.url(), LONG);
    let lease = lock.lock().unwrap();
    let forget = || server.command(&["SCRIPT", "FLUSH"]).unwrap();
    forget();
    lease.renew().unwrap();
    forget();
    release(lease);
    forget();
    assert!(lock.lock().is_ok());
}

/// A call that has to load its script takes three round trips, and a new connection only two. So
/// the client must not mistake such a call for a silent connection, and run the script twice.
#[test]
fn loading_a_script_is_no_silence() {
    let server = server();
    let proxy = Proxy::with_delay(server.addr(), Duration::from_millis(250)).unwrap();
    let lease = job(&Server::url_at(&[proxy.addr()]), LONG).lock().unwrap();
    server.command(&["SCRIPT", "FLUSH"]).unwrap();
    release(lease);
}

#[test]
fn keys_expire_and_fences_rise() {
    let server = server();
    let mut admin = admin(&server);
    let lock = job(&server.url(), LONG);
    let lease = lock.lock().unwrap();
    let waiting = lock.request(Deadline::after(LONG));
    let names = ["lockset:{job}", "lockset:{job}:queue", "lockset:{job}:waiters"];
    let keys = || keys(&mut self::admin(&server)).into_iter().filter(|key| key != "lockset:recent");
    eventually("the waiter is queued", || keys().eq(names));
    for key in names {
        let left: i64 = redis::cmd("PTTL").arg(key).query(&mut admin).unwrap();
        assert!(left > 0, "{key} stays for ever");
    }
    drop(waiting);
    eventually("the queue is gone", || keys().eq([names[0]]));
    release(lease);
    // A fence is a number that rises with each grant. It comes from the server's clock. If the
    // clock is behind the last fence, the next fence is the last fence plus one. Here, the last
    // fence is a century ahead.
    let ahead = 4_900_000_000_000_000_u64;
    redis::cmd("HSET").arg("lockset:{job}").arg("fence").arg(ahead).exec(&mut admin).unwrap();
    assert_eq!(lock.lock().unwrap().fence().value(), ahead + 1);
}

/// Cancels requests at many different moments, while the caller's own runtime does the work.
#[test]
fn cancelled_request_holds_nothing_on_callers_runtime() {
    let server = server();
    let url = server.url();
    let runtime = runtime();
    let locks = Locks::on(runtime.handle(), Redis::new(&url).unwrap());
    runtime.block_on(async {
        for i in 0..1000 {
            let lock = locks.mutex(&i.to_string()).unwrap().with_ttl(LONG).unwrap();
            let mut attempt = pin!(lock.lock_async());
            let mut context = Context::from_waker(Waker::noop());
            // Each request is cancelled after 1 to 40 polls. So some requests are cancelled at
            // once, and others only after the answer has arrived.
            for _ in 0..=i % 40 {
                if attempt.as_mut().poll(&mut context).is_ready() {
                    break;
                }
                tokio::task::yield_now().await;
            }
        }
        for i in 0..1000 {
            let lock = locks.mutex(&i.to_string()).unwrap();
            let granted = lock.lock_until_async(soon()).await.optional().unwrap();
            assert!(granted.is_some(), "{i} was left locked");
        }
    });
}

/// A single thread renews all leases. The test uses its own thread for the renewals. If they ran on
/// Lockset's shared background thread, the many renewals would delay the other tests.
#[test]
#[ignore = "slow: cargo xtask prove"]
fn thousands_of_leases_are_renewed_in_time() {
    let _turn = crate::server::full_load();
    let (server, runtime) = (server(), runtime());
    let locks = Locks::on(runtime.handle(), Redis::new(&server.url()).unwrap());
    let ttl = Duration::from_secs(9);
    let lock = |nth: u32| locks.mutex(&nth.to_string()).unwrap().with_ttl(ttl).unwrap();
    let waiting: Vec<_> = (0..2000).map(|nth| lock(nth).request(Deadline::NEVER)).collect();
    let granted = |one| runtime.block_on(one);
    let leases: Vec<_> = waiting.into_iter().map(|one| granted(one).unwrap()).collect();
    runtime.block_on(async { timeout(ttl * 2, leases[0].lost()).await.unwrap_err() });
    assert_eq!(leases.iter().filter(|lease| lease.lost().is_lost()).count(), 0);
}

/// Bug to avoid: the renewals would continue after the release, and would renew the next lease.
#[test]
fn release_ends_renewals() {
    let server = server();
    // This lease only measures time, and sends no renewals.
    let clock = named(&server.url(), "clock", LONG).with_renewal(Renewal::Never).lock().unwrap();
    let ttl = Duration::from_secs(4);
    let lock = job(&server.url(), ttl);
    for part in 0..5 {
        let lease = lock.lock().unwrap();
        // The first renewal is due after about this time.
        let renewal = ttl / 3 + Duration::from_millis(2 * part) - Duration::from_millis(5);
        assert_eq!(clock.lost().wait(Deadline::after(renewal)), None);
        release(lease);
    }
    let commands = || figure(&server, "stats", "total_commands_processed");
    let before = commands();
    assert_eq!(clock.lost().wait(Deadline::after(ttl)), None);
    // The server has processed only one more command: the INFO that read the count.
    assert_eq!(commands() - before, 1);
}

/// Bug to avoid: if the lock object stored a single TTL, each acquisition would change that TTL.
/// All earlier leases would then be renewed with the new TTL.
#[test]
fn each_lease_has_its_own_ttl() {
    let server = server();
    let book = locks(&server.url()).rw_lock("book").unwrap();
    let with = |ttl| book.clone().with_ttl(ttl).unwrap().read().unwrap();
    let (long, short) = (with(LONG), with(LONG / 4));
    long.renew().unwrap();
    short.renew().unwrap();
    let holders = locks(&server.url()).inspect("book").unwrap().holders;
    let mut left: Vec<_> = holders.iter().map(|holder| holder.remaining).collect();
    left.sort_unstable();
    assert!(left[0] <= LONG / 4 && left[1] > LONG / 4, "{left:?}");
    drop((long, short));
}

/// Bug to avoid: if one command checked the lock and another command took it, a reader and a writer
/// could both find the lock free.
#[test]
fn readers_and_writers_never_overlap() {
    // SeqCst: readers and writers have separate counters, and each side must see the other's.
    const ORDER: Ordering = Ordering::SeqCst;
    let server = server();
    let (readers, writers) = (AtomicU32::new(0), AtomicU32::new(0));
    thread::scope(|scope| {
        for id in 0..8 {
            let (url, readers, writers) = (server.url(), &readers, &writers);
            scope.spawn(move || {
                let book = locks(&url).rw_lock("book").unwrap();
                for _ in 0..40 {
                    if id < 2 {
                        let _lease = book.lock().unwrap();
                        assert_eq!(writers.fetch_add(1, ORDER), 0, "two writers");
                        assert_eq!(readers.load(ORDER), 0, "a reader inside");
                        writers.fetch_sub(1, ORDER);
                    } else {
                        let _lease = book.read().unwrap();
                        readers.fetch_add(1, ORDER);
                        assert_eq!(writers.load(ORDER), 0, "a writer inside");
                        readers.fetch_sub(1, ORDER);
                    }
                }
            });
        }
    });
}

/// Bug to avoid: the renewals of one reader would also extend the leases of crashed readers. The
/// crashed readers would then keep all writers out.
#[test]
fn crashed_reader_expires_alone() {
    let (server, proxy, url) = wired::<Server>();
    let book = locks(&server.url()).rw_lock("book").unwrap().with_ttl(LONG).unwrap();
    let crashed = locks(&url).rw_lock("book").unwrap().with_ttl(Duration::from_secs(3)).unwrap();
    let (alive, dead) = (book.read().unwrap(), crashed.read().unwrap());
    proxy.sever();
    assert_eq!(dead.lost().wait(Deadline::NEVER), Some(End::Lost(Loss::Expired)));
    alive.renew().unwrap();
    release(alive);
    assert!(
        book.lock_until(soon()).optional().unwrap().is_some(),
        "the crashed reader's lease should end"
    );
}

fn server() -> Server {
    crate::server::Server::own()
}

fn open() -> (Redis, Server) {
    let server = server();
    (Redis::new(&server.url()).unwrap(), server)
}

/// A connection to read and change the server's data and settings directly.
fn admin(server: &Server) -> redis::Connection {
    redis::Client::open(server.url()).unwrap().get_connection().unwrap()
}

/// Returns Lockset's keys, except the server's marker and its copies.
fn keys(admin: &mut redis::Connection) -> Vec<String> {
    let mut keys: Vec<String> = redis::cmd("KEYS").arg("lockset:*").query(admin).unwrap();
    keys.retain(|key| !key.ends_with(":server"));
    keys.sort();
    keys
}

/// Whether the system probes an idle connection of this process to the server (TCP keep-alive).
fn is_probed(server: SocketAddr) -> bool {
    // Each line is a connection. Its third word is the address of the other end. The sixth word
    // begins with 02 while a probe is scheduled.
    let port = format!(":{:04X}", server.port());
    let connections = fs::read_to_string("/proc/self/net/tcp").unwrap();
    connections.lines().any(|line| {
        let words: Vec<_> = line.split_whitespace().collect();
        words[2].ends_with(&port) && words[5].starts_with("02:")
    })
}

/// A number from one section of the server's INFO.
fn figure(server: &Server, section: &str, name: &str) -> u64 {
    let said = server.command(&["INFO", section]).unwrap();
    let figure = said.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
    figure.unwrap().trim().parse().unwrap()
}
