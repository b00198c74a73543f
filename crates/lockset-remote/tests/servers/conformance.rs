//! Runs the conformance suites against every kind of server. There are suites for locks, for locks
//! between processes, for leases, and for server faults. If a server has shared locks or permits,
//! the suites for those features run as well.

mod minority;

use std::sync::{LazyLock, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use lockset_conformance::{
    FaultSubject, LeaseSubject, PermitsLeaseSubject, PermitsSubject, QueueSubject, Subject,
    Watched, process, suite,
};
use lockset_remote::{Locks, RemoteLock, RemoteRwLock, RemoteSemaphore, Renewal};
use testbed::{
    Etcd, EtcdCluster, MariaDb, Postgres, Proxy, Redis, RedisCluster, ZooKeeper, ZooKeeperCluster,
};

use crate::common::{Kept, LONG, Store, TTL, Tasks, WatchedTasks, slow};
#[cfg(feature = "postgres")]
use crate::postgres::rows::{PooledRows, Rows};
#[cfg(feature = "redis")]
use crate::redis::plain::Plain;
use crate::server::{Server, job, locks, unique};

/// Keeps the suites of a server only in a build with its feature.
macro_rules! only_with {
    ($feature:literal: $($suite:item)+) => { $(#[cfg(feature = $feature)] $suite)+ };
}

only_with! { "etcd":
    suite!(etcd: key::<Etcd>() => lock, process, lease, fifo);
    suite!(etcd_shared: book::<Etcd>() => shared, shared_lease);
    suite!(etcd_permits: pool::<Etcd>() => permits, permits_lease);
    suite!(etcd_hurt: Hurt::new(Etcd::own()) => faults);
}

only_with! { "mysql":
    suite!(mysql: key::<MariaDb>() => lock, process, lease, fifo);
    suite!(mysql_hurt: Hurt::new(MariaDb::own()) => faults);
}

only_with! { "postgres":
    suite!(postgres: key::<Postgres>() => lock, process, lease, fifo);
    suite!(rows: key::<PooledRows>() => lock, process, lease, fifo);
    suite!(postgres_shared: book::<Postgres>() => shared, shared_lease);
    suite!(rows_shared: book::<PooledRows>() => shared, shared_lease);
    suite!(rows_permits: pool::<PooledRows>() => permits, permits_lease);
    suite!(postgres_hurt: Hurt::new(Postgres::own()) => faults);
}

only_with! { "redis":
    suite!(redis: key::<Redis>() => lock, process, lease, fifo);
    suite!(redlock: quorum() => lock, process, lease);
    suite!(redis_shared: book::<Redis>() => shared, shared_lease);
    suite!(redis_permits: pool::<Redis>() => permits, permits_lease);
    // This server loses its data when it is killed.
    suite!(redis_hurt: Hurt::new(Redis::own()) => faults);
}

only_with! { "zookeeper":
    suite!(zookeeper: key::<ZooKeeper>() => lock, process, lease, fifo);
    suite!(zookeeper_shared: book::<ZooKeeper>() => shared, shared_lease);
    suite!(zookeeper_permits: pool::<ZooKeeper>() => permits, permits_lease);
    suite!(zookeeper_hurt: Hurt::new(ZooKeeper::own()) => faults);
}

/// Runs more combinations of the locks and suites above, and also tests clusters. All these tests
/// are slow.
mod also {
    use super::*;

    /// Clusters of three servers.
    macro_rules! clusters {
        ($($name:ident: $server:ident),+) => { $(
            mod $name {
                use super::*;

                slow!(alone: key::<$server>() => lock, process, lease, fifo);
                slow!(shared: book::<$server>() => shared, shared_lease);
                slow!(permits: pool::<$server>() => permits, permits_lease);
            }
        )+ };
    }

    /// Stores that are made from the user's own client or connection manager.
    macro_rules! own {
        ($name:ident: $prefix:literal) => {
            mod $name {
                use super::*;

                fn key() -> Key {
                    Key { url: [$prefix, &Redis::shared_url()].concat(), name: unique() }
                }

                slow!(alone: Kept(key()) => lock, process, lease, fifo);
                slow!(shared: Book(key()) => shared, shared_lease);
                slow!(permits: Pool(key().url) => permits, permits_lease);
                slow!(hurt: Hurt { prefix: $prefix, ..Hurt::new(Redis::own()) } => faults);
            }
        };
    }

    only_with! { "etcd":
        slow!(etcd_writer: book::<Etcd>() => lock, lease);
        clusters!(three_etcd: EtcdCluster);
        slow!(three_etcd_hurt: Hurt::new(EtcdCluster::own()) => faults);
    }

    only_with! { "postgres":
        slow!(postgres_writer: book::<Postgres>() => lock, lease);
        slow!(rows_writer: book::<Rows>() => lock, lease);
        // Without a pooler, waiters are notified.
        slow!(notified_rows: key::<Rows>() => lock, process, lease, fifo);
        slow!(notified_rows_shared: book::<Rows>() => shared, shared_lease);
        slow!(notified_rows_permits: pool::<Rows>() => permits, permits_lease);
        slow!(notified_rows_hurt: Hurt::new(Rows::own()) => faults);
        slow!(pooled_rows_hurt: Hurt::new(PooledRows::own()) => faults);
    }

    only_with! { "redis":
        slow!(redis_writer: book::<Redis>() => lock, lease);
        // The wrappers for tasks and for deadlock detection know no server, so one is enough.
        slow!(redis_tasks: Tasks(key::<Redis>()) => lock);
        slow!(redis_watched: Watched::new(key::<Redis>()) => lock, process, lease);
        slow!(redis_watched_tasks: WatchedTasks(key::<Redis>()) => lock);
        clusters!(three_redis: RedisCluster);
        own!(redis_client: "client+");
        #[cfg(feature = "redis-connection-manager")]
        own!(redis_manager: "manager+");
        slow!(redis_plain: key::<Plain<1>>() => lock, process, lease);
        slow!(redis_plain_hurt: Hurt::new(Plain::<1>::own()) => faults);
        slow!(redlock_plain: key::<Plain<3>>() => lock, process, lease);
        slow!(redlock_plain_hurt: Hurt::new(Plain::<3>::own()) => faults);
        // This server keeps acknowledged writes when it is killed.
        slow!(durable_redis_hurt: Hurt::new(Redis::start_durable().unwrap()) => faults);
    }

    only_with! { "zookeeper":
        slow!(zookeeper_writer: book::<ZooKeeper>() => lock, lease);
        clusters!(three_zookeeper: ZooKeeperCluster);
    }
}

/// Runs as the second process in the tests of locks between processes. It connects to any kind of
/// server: the lock's address specifies the kind.
#[test]
#[ignore = "the entry point of a child process"]
fn peer_entry_point() {
    process::serve::<Kept<Key>>();
}

/// A lock with a name of its own.
struct Key {
    url: String,
    name: String,
}

fn key<S: Server>() -> Kept<Key> {
    Kept(Key { url: S::shared_url(), name: unique() })
}

/// Returns a lock that must be granted by a majority of five servers. All tests share these
/// servers.
#[cfg(feature = "redis")]
fn quorum() -> Kept<Key> {
    static MASTERS: LazyLock<[Redis; 5]> = LazyLock::new(|| [(); 5].map(|()| Redis::own()));
    let urls: Vec<_> = MASTERS.iter().map(Redis::url).collect();
    Kept(Key { url: urls.join(","), name: unique() })
}

impl Store for Key {
    const PEER: &'static str = "conformance::peer_entry_point";

    fn address(&self) -> String {
        format!("{}#{}", self.url, self.name)
    }

    fn locks(url: &str) -> Locks {
        locks(url)
    }
}

impl QueueSubject for Kept<Key> {
    fn waiting(&self) -> usize {
        locks(&self.0.url).inspect(&self.0.name).expect("the server tells").waiters.len()
    }
}

/// A read-write lock with a name of its own.
struct Book(Key);

fn book<S: Server>() -> Book {
    Book(key::<S>().0)
}

impl Subject for Book {
    type Lock = RemoteRwLock;
    const ROUNDS: usize = 10;

    fn open(&self) -> RemoteRwLock {
        let lock = locks(&self.0.url).rw_lock(&self.0.name);
        lock.and_then(|lock| lock.with_ttl(LONG)).expect("a lock")
    }
}

impl LeaseSubject for Book {
    fn open_brief(&self, ttl: Duration) -> RemoteRwLock {
        self.open().with_renewal(Renewal::Never).with_ttl(ttl).expect("a TTL")
    }
}

/// The semaphores at a URL, each with a name of its own.
struct Pool(String);

fn pool<S: Server>() -> Pool {
    Pool(S::shared_url())
}

impl PermitsSubject for Pool {
    type Permits = RemoteSemaphore;
    const ROUNDS: usize = 20;

    fn with_permits(&self, permits: usize) -> RemoteSemaphore {
        self.long_and_brief(permits, TTL).0
    }
}

impl PermitsLeaseSubject for Pool {
    fn long_and_brief(&self, permits: usize, ttl: Duration) -> (RemoteSemaphore, RemoteSemaphore) {
        let name = unique();
        let open = || locks(&self.0).semaphore(&name, permits).expect("a semaphore");
        let long = open().with_ttl(LONG).expect("a TTL");
        (long, open().with_renewal(Renewal::Never).with_ttl(ttl).expect("a TTL"))
    }
}

/// A server or a cluster that runs behind proxies, so that the checks can inject faults. Each check
/// starts new servers and proxies.
struct Hurt<V> {
    victim: Mutex<V>,
    wires: Vec<Proxy>,
    /// What comes before the server's URL: see [`locks`].
    prefix: &'static str,
}

impl<V: Server> Hurt<V> {
    fn new(victim: V) -> Self {
        let wire = |addr| Proxy::start(addr).expect("a port");
        let wires = victim.addrs().into_iter().map(wire).collect();
        Self { victim: Mutex::new(victim), wires, prefix: "" }
    }

    fn victim(&self) -> MutexGuard<'_, V> {
        self.victim.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<V: Server> Subject for Hurt<V> {
    type Lock = RemoteLock;
    const ROUNDS: usize = 10;

    fn open(&self) -> RemoteLock {
        self.open_renewed(TTL)
    }
}

impl<V: Server> LeaseSubject for Hurt<V> {
    fn open_brief(&self, ttl: Duration) -> RemoteLock {
        self.open_renewed(ttl).with_renewal(Renewal::Never)
    }
}

impl<V: Server> FaultSubject for Hurt<V> {
    const ENDS_WITH_CONNECTION: bool = V::ENDS_WITH_CONNECTION;

    fn open_renewed(&self, ttl: Duration) -> RemoteLock {
        let addrs: Vec<_> = self.wires.iter().map(Proxy::addr).collect();
        job(&[self.prefix, &V::url_at(&addrs)].concat(), ttl)
    }

    fn cut(&self) {
        self.wires.iter().for_each(Proxy::cut);
    }

    fn sever(&self) {
        self.wires.iter().for_each(Proxy::sever);
    }

    fn heal(&self) {
        self.wires.iter().for_each(Proxy::heal);
    }

    fn pause(&self) {
        self.victim().pause().expect("the server is there");
    }

    fn resume(&self) {
        self.victim().resume().expect("the server is there");
    }

    fn restart(&self) {
        self.victim().restart().unwrap_or_else(|error| panic!("{error}"));
    }
}
