//! Helpers for the tests on all kinds of servers: they start and share servers, connect to them,
//! and cause faults.

use std::io;
use std::mem;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use lockset_api::{Deadline, Error, ErrorKind, Name, block_on};
use lockset_remote::backend::{Mode, Request, StoreError};
use lockset_remote::sqlite::Sqlite;
use lockset_remote::{Acquire, LeaseStore, Locks, RemoteLease, RemoteLock};
#[cfg(feature = "redis")]
use lockset_remote::{redis::Redis, redlock::Redlock};
use testbed::Proxy;

pub(crate) use crate::common::queue::{granted, release};
pub(crate) use crate::common::store::runtime;
pub(crate) use crate::common::{HOUR, LONG, soon};

/// The types that implement [`Server`].
pub(crate) mod kinds {
    pub(crate) use testbed::*;

    #[cfg(feature = "mysql")]
    pub(crate) use crate::mysql::whole_seconds::AsMysql;
    #[cfg(feature = "postgres")]
    pub(crate) use crate::postgres::rows::{PooledRows, Rows};
    #[cfg(feature = "redis")]
    pub(crate) use crate::redis::plain::Plain;

    #[cfg(feature = "redis")]
    pub(crate) type PlainQuorum = Plain<3>;
}

/// A TTL that is short enough for a test to wait until a lease expires, and long enough for the
/// lease to be renewed in time on a busy machine.
pub(crate) const BRIEF: Duration = Duration::from_secs(5);

/// Waits until no other test has this guard. Tests with thousands of names or requests take turns,
/// because together they would keep their servers from answering in time.
pub(crate) fn full_load() -> MutexGuard<'static, ()> {
    static TURN: Mutex<()> = Mutex::new(());
    TURN.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A real server or cluster, which the package `testbed` starts.
pub(crate) trait Server: Sized + Send + Sync + 'static {
    /// Whether a lease ends with its connection.
    const ENDS_WITH_CONNECTION: bool = false;

    /// A server for one test, so that the test may cause faults, change settings or count commands.
    fn own() -> Self;
    /// The server for all other tests, each of which uses its own locks.
    fn shared() -> &'static Self;
    fn addrs(&self) -> Vec<SocketAddr>;
    /// The URL for a client that reaches the server at these addresses.
    fn url_at(addrs: &[SocketAddr]) -> String;
    fn pause(&self) -> io::Result<()>;
    fn resume(&self) -> io::Result<()>;
    fn restart(&mut self) -> Result<(), testbed::Error>;

    /// The URL of the shared server.
    fn shared_url() -> String {
        Self::url_at(&Self::shared().addrs())
    }
}

/// Starts a shared server. Also acquires and releases one lock there, because a server's first
/// client has to set the server up, for example by creating a table. That setup is then complete
/// before any test begins.
pub(crate) fn warm<S: Server>() -> S {
    let server = S::own();
    release(named(&S::url_at(&server.addrs()), "first", LONG).lock().unwrap());
    server
}

macro_rules! servers {
    ($($(#[$only:meta])? $server:ident at $url:literal $(, $constant:ident)?;)+) => { $(
        $(#[$only])?
        impl Server for testbed::$server {
            $(const $constant: bool = true;)?

            fn own() -> Self {
                Self::start().unwrap_or_else(|error| panic!("{error}"))
            }

            fn shared() -> &'static Self {
                static SHARED: LazyLock<testbed::$server> = LazyLock::new(warm);
                &SHARED
            }

            fn addrs(&self) -> Vec<SocketAddr> {
                vec![self.addr()]
            }

            fn url_at(addrs: &[SocketAddr]) -> String {
                format!($url, addrs[0])
            }

            fn pause(&self) -> io::Result<()> {
                self.pause()
            }

            fn resume(&self) -> io::Result<()> {
                self.resume()
            }

            fn restart(&mut self) -> Result<(), testbed::Error> {
                self.restart()
            }
        }
    )+ };
}

servers! {
    #[cfg(feature = "etcd")]
    Etcd at "etcd://{}";
    #[cfg(feature = "mysql")]
    MariaDb at "mysql://lockset:secret@{}/lockset";
    #[cfg(feature = "postgres")]
    Postgres at "postgres://postgres@{}/postgres", ENDS_WITH_CONNECTION;
    #[cfg(feature = "redis")]
    Redis at "redis://{}";
    #[cfg(feature = "zookeeper")]
    ZooKeeper at "zk://{}";
}

/// Implements [`Server`] for clusters of three servers. The servers of a cluster pause together.
/// They restart one after the other, as in an upgrade.
macro_rules! clusters {
    ($($(#[$only:meta])? $cluster:ident at $scheme:literal;)+) => { $(
        $(#[$only])?
        impl Server for testbed::$cluster {
            fn own() -> Self {
                Self::start().unwrap_or_else(|error| panic!("{error}"))
            }

            fn shared() -> &'static Self {
                static SHARED: LazyLock<testbed::$cluster> = LazyLock::new(warm);
                &SHARED
            }

            fn addrs(&self) -> Vec<SocketAddr> {
                self.addrs().into()
            }

            fn url_at(addrs: &[SocketAddr]) -> String {
                let hosts: Vec<_> = addrs.iter().map(ToString::to_string).collect();
                format!("{}://{}", $scheme, hosts.join(","))
            }

            fn pause(&self) -> io::Result<()> {
                (0..3).try_for_each(|n| self.node(n).pause())
            }

            fn resume(&self) -> io::Result<()> {
                (0..3).try_for_each(|n| self.node(n).resume())
            }

            fn restart(&mut self) -> Result<(), testbed::Error> {
                (0..3).try_for_each(|n| self.node_mut(n).restart())
            }
        }
    )+ };
}

clusters! {
    #[cfg(feature = "etcd")]
    EtcdCluster at "etcd";
    #[cfg(feature = "redis")]
    RedisCluster at "redis+cluster";
    #[cfg(feature = "zookeeper")]
    ZooKeeperCluster at "zk";
}

/// The locks at `url`, with connections and sessions of their own, as in another process. Several
/// URLs of Redis servers, separated by commas, are a quorum. With `client+` or `manager+` before
/// the URL of a Redis server, the store is made from a client or a connection manager.
pub(crate) fn locks(url: &str) -> Locks {
    match url.split(':').next() {
        #[cfg(feature = "etcd")]
        Some("etcd" | "etcds") => Locks::new(lockset_remote::etcd::Etcd::new(url).unwrap()),
        Some("sqlite") => Locks::new(Sqlite::open(url.trim_start_matches("sqlite:")).unwrap()),
        #[cfg(feature = "mysql")]
        Some("mysql") => Locks::new(lockset_remote::mysql::Mysql::new(url).unwrap()),
        #[cfg(feature = "postgres")]
        Some("postgres") => Locks::new(lockset_remote::postgres::Postgres::new(url).unwrap()),
        #[cfg(feature = "zookeeper")]
        Some("zk" | "zks") => Locks::new(lockset_remote::zookeeper::ZooKeeper::new(url).unwrap()),
        #[cfg(feature = "redis")]
        Some("client+redis") => {
            let client = redis::Client::open(url.trim_start_matches("client+")).unwrap();
            Locks::new(Redis::from_client(&client))
        }
        #[cfg(feature = "redis-connection-manager")]
        Some("manager+redis") => {
            Locks::new(crate::redis::manager::store(url.trim_start_matches("manager+")))
        }
        #[cfg(feature = "redis")]
        _ if url.contains(",redis://") => {
            let store = |url| Arc::new(Redis::new(url).unwrap()) as Arc<dyn LeaseStore>;
            Locks::new(Redlock::new(url.split(',').map(store).collect()).unwrap())
        }
        #[cfg(feature = "redis")]
        _ => Locks::new(Redis::new(url).unwrap()),
        #[cfg(not(feature = "redis"))]
        _ => panic!("this build has no store for {url}"),
    }
}

pub(crate) fn named(url: &str, name: &str, ttl: Duration) -> RemoteLock {
    locks(url).mutex(name).unwrap().with_ttl(ttl).unwrap()
}

/// The lock `job`. Tests that share a server must use other names, unless each has its own part of
/// the server.
pub(crate) fn job(url: &str, ttl: Duration) -> RemoteLock {
    named(url, "job", ttl)
}

/// Releases all leases at once, and waits until the server has confirmed each release.
pub(crate) fn release_all(leases: Vec<RemoteLease>) {
    let releases: Vec<_> = leases.into_iter().map(RemoteLease::release_async).collect();
    releases.into_iter().for_each(|it| block_on(it).unwrap());
}

/// A unique lock name. It contains a slash, which has a special meaning to some servers.
pub(crate) fn unique() -> String {
    static NEXT: AtomicU64 = AtomicU64::new(0);
    // Relaxed: the numbers only have to be unique.
    format!("jobs/{}", NEXT.fetch_add(1, Ordering::Relaxed))
}

/// A proxy to a server, and the URL for clients of the proxy.
pub(crate) fn behind<S: Server>(server: &S) -> (Proxy, String) {
    let wire = Proxy::start(server.addrs()[0]).unwrap();
    let url = S::url_at(&[wire.addr()]);
    (wire, url)
}

/// A server for one test, a proxy to it, and the URL for clients of the proxy.
pub(crate) fn wired<S: Server>() -> (S, Proxy, String) {
    let server = S::own();
    let (wire, url) = behind(&server);
    (server, wire, url)
}

/// Acquires the lock `job`, and queues `waiter` for it.
pub(crate) fn held_and_waiting(url: &str, waiter: &RemoteLock) -> (RemoteLease, Acquire) {
    let held = job(url, LONG).lock().unwrap();
    let waiting = waiter.request(Deadline::NEVER);
    until_waiting(&locks(url), "job", 1);
    (held, waiting)
}

/// Releases `held`, and returns the lease of the next waiter, which must have a greater fence
/// (fencing token).
pub(crate) fn hand_over(held: RemoteLease, waiting: Acquire) -> RemoteLease {
    let fence = held.fence();
    release(held);
    let next = granted(waiting);
    assert!(next.fence() > fence, "{} after {fence}", next.fence());
    next
}

/// Releases `held`, and then the lease of each waiter in turn. If the lock is granted in any other
/// order, this function blocks or fails.
pub(crate) fn drain(held: RemoteLease, waiting: impl IntoIterator<Item = Acquire>) {
    release(waiting.into_iter().fold(held, hand_over));
}

/// Checks that a client is refused with this kind of error. The error's text must contain `part`,
/// and must not contain any of the passwords that the tests use. Returns the text.
#[track_caller]
pub(crate) fn refused<T>(answer: Result<T, Error>, kind: ErrorKind, part: &str) -> String {
    let error = answer.map(drop).expect_err(part);
    let said = error.to_string();
    assert_eq!(error.kind(), kind, "{said}");
    assert!(said.contains(part), "no {part:?} in: {said}");
    assert!(!said.contains("hunter") && !said.contains("secret"), "{said}");
    said
}

/// Uses every operation of the lock `job`. No other client may use that lock meanwhile.
pub(crate) fn use_every_operation(locks: &Locks) {
    let lock = locks.mutex("job").unwrap();
    let held = lock.lock().unwrap();
    held.renew().unwrap();
    assert_eq!(locks.inspect("job").unwrap().waiters, []);
    let waiting = lock.request(Deadline::NEVER);
    until_waiting(locks, "job", 1);
    // With some servers, dropping the wait needs a second connection, to cancel the waiting
    // statement.
    drop(waiting);
    until_waiting(locks, "job", 0);
    let waiting = lock.request(Deadline::NEVER);
    until_waiting(locks, "job", 1);
    drain(held, [waiting]);
}

/// Runs a test of a store.
pub(crate) fn run(test: impl Future<Output = Result<(), StoreError>>) {
    runtime().block_on(test).unwrap();
}

/// Waits until `get` returns a value.
#[track_caller]
pub(crate) fn until_some<T>(what: &str, mut get: impl FnMut() -> Option<T>) -> T {
    let mut got = None;
    testbed::eventually(what, || {
        got = get();
        got.is_some()
    });
    got.unwrap()
}

pub(crate) fn until_waiting(locks: &Locks, name: &str, count: usize) {
    testbed::eventually("all waiters are queued", || {
        locks.inspect(name).is_ok_and(|status| status.waiters.len() == count)
    });
}

/// Waits until `traffic` stays the same for `time`, and returns that value. Fails if `held` is lost
/// meanwhile.
pub(crate) fn until_quiet<T: PartialEq>(
    held: &RemoteLease,
    time: Duration,
    traffic: impl Fn() -> T,
) -> T {
    let mut before = traffic();
    testbed::eventually("nothing is sent for a while", || {
        assert_eq!(held.lost().wait(Deadline::after(time)), None);
        mem::replace(&mut before, traffic()) == before
    });
    before
}

/// Acquires a lease that is so short that a test can wait until it expires. On a busy machine, the
/// lease may end before the server's answer arrives. `lock` then returns an error, and this
/// function calls it again.
pub(crate) fn brief(lock: &RemoteLock) -> RemoteLease {
    let end = Instant::now() + LONG;
    loop {
        match lock.lock() {
            Ok(lease) => return lease,
            Err(error) => {
                let is_late = matches!(error.kind(), ErrorKind::Unknown | ErrorKind::Unavailable);
                assert!(is_late && Instant::now() < end, "{error:?}");
            }
        }
    }
}

/// A request for the lock `pool`.
pub(crate) fn request(mode: Mode) -> Request {
    Request::of(Arc::new([Name::new("pool").unwrap()]), mode, LONG).unwrap()
}

pub(crate) fn permits(n: u32, of: u32) -> Request {
    request(Mode::Permits { n, of })
}
