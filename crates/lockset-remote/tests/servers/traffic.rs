//! The engine's rules of order and of overload, on every store.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use lockset_api::{Deadline, Optional};
use lockset_remote::backend::{Attempt, Limits, Op, Renewed, Request, Wake};
#[cfg(feature = "etcd")]
use lockset_remote::etcd::Etcd;
#[cfg(feature = "mysql")]
use lockset_remote::mysql::Mysql;
#[cfg(feature = "postgres")]
use lockset_remote::postgres::Postgres;
#[cfg(feature = "zookeeper")]
use lockset_remote::zookeeper::ZooKeeper;
use lockset_remote::{LeaseStore, Locks, Withdrawn, in_memory::InMemory, sqlite::Sqlite};
#[cfg(feature = "redis")]
use lockset_remote::{redis::Redis, redlock::Redlock};
use tokio::runtime::Builder;
use tokio::sync::RwLock;
use tokio::task::JoinSet;

use crate::server::{BRIEF, LONG, Server, kinds, release, runtime, soon, unique};

/// `$server` lives as long as a test, and `$open` opens a store for it.
macro_rules! stores {
    ($($(#[$only:meta])? $name:ident: $server:expr, $open:expr;)+) => { $(
        $(#[$only])?
        mod $name {
            use super::*;

            #[test]
            fn calls_keep_their_order() {
                super::calls_keep_their_order(&$server, $open);
            }

            #[test]
            fn burst_is_bounded_and_costs_no_lease() {
                super::burst_is_bounded_and_costs_no_lease(&$server, $open);
            }
        }
    )+ };
}

stores! {
    #[cfg(feature = "redis")]
    cluster: kinds::RedisCluster::shared_url(), |url| Redis::new(url).unwrap();
    #[cfg(feature = "etcd")]
    etcd: kinds::Etcd::shared_url(), |url| Etcd::new(url).unwrap();
    in_memory: (), |()| InMemory::new();
    #[cfg(feature = "mysql")]
    mysql: kinds::MariaDb::own(), |server| Mysql::new(&server.url()).unwrap();
    #[cfg(feature = "redis")]
    plain: kinds::Redis::shared_url(), |url| Redis::new(url).unwrap().with_plain_keys();
    #[cfg(feature = "postgres")]
    postgres: kinds::Postgres::own(), |server| Postgres::new(&server.url()).unwrap();
    #[cfg(feature = "redis")]
    quorum: [(); 3].map(|()| kinds::Redis::own()), quorum;
    #[cfg(feature = "redis")]
    redis: kinds::Redis::own(), |server| Redis::new(&server.url()).unwrap();
    #[cfg(feature = "postgres")]
    rows: kinds::Rows::shared_url(), |url| Postgres::new(url).unwrap();
    #[cfg(feature = "redis")]
    sentinel: kinds::RedisSentinel::start().unwrap(), |it| {
        Redis::new(&format!("redis+sentinel://{}/{}", it.addr(), it.master_name())).unwrap()
    };
    sqlite: tempfile::tempdir().unwrap(), |dir| Sqlite::open(dir.path().join("locks.db")).unwrap();
    #[cfg(feature = "zookeeper")]
    zookeeper: kinds::ZooKeeper::shared_url(), |url| ZooKeeper::new(url).unwrap();
}

#[cfg(feature = "redis")]
#[test]
fn hanging_master_delays_no_lock_of_another() {
    let cluster = kinds::RedisCluster::own();
    let runtime = runtime();
    let url = kinds::RedisCluster::url_at(&cluster.addrs());
    let locks = Locks::on(runtime.handle(), Redis::new(&url).unwrap());
    let node_of = |tag| cluster.node_of(&format!("lockset:{{{{{tag}}}}}")).unwrap();
    let healthy = (1..).find(|tag| node_of(*tag) != node_of(0)).unwrap();
    let hanging = cluster.node(node_of(0));
    let lock = |tag, number| locks.mutex(&format!("{{{tag}}}/{number}")).unwrap();
    runtime.block_on(async {
        lock(0, 0).lock_async().await.unwrap().release_async().await.unwrap();
        hanging.pause().unwrap();
        let _stuck: Vec<_> = (0..1000).map(|number| lock(0, number).request(soon())).collect();
        assert!(lock(healthy, 0).try_lock_async().await.optional().unwrap().is_some());
        let error =
            lock(0, 1000).request(Duration::from_millis(50).into()).await.optional().unwrap_err();
        assert!(error.to_string().contains("was not tried"), "{error}");
    });
}

/// The server may grant the lock first, and then cancel the statement that releases it.
#[cfg(feature = "postgres")]
#[test]
fn late_cancellation_leaves_no_lock_on_postgres() {
    let server = kinds::Postgres::own();
    let lock = Locks::new(Postgres::new(&server.url()).unwrap()).mutex("job").unwrap();
    for round in 0..500 {
        let _held = lock.try_lock().expect("a waiter that has gone holds the lock");
        let waiter = lock.request(Deadline::NEVER);
        assert!(lock.try_lock().optional().unwrap().is_none());
        drop(waiter);
        // Moves the release across the moment of the cancellation.
        let release_at = Instant::now() + Duration::from_micros(round % 20 * 100);
        while Instant::now() < release_at {
            thread::yield_now();
        }
    }
}

fn calls_keep_their_order<T, S: LeaseStore>(server: &T, open: impl Fn(&T) -> S) {
    let name = unique();
    let both = [(); 2].map(|()| Locks::new(open(server)).mutex(&name).unwrap());
    for job in 0..20 {
        drop(both[job / 2 % 2].try_lock().expect("the try overtook the release"));
    }
    release(both[0].lock().unwrap());
    runtime().block_on(in_order(both[0].locks()));
    for runtime in [runtime(), Builder::new_multi_thread().enable_all().build().unwrap()] {
        runtime.block_on(in_order(&Locks::on(runtime.handle(), open(server))));
    }
}

async fn in_order(locks: &Locks) {
    let lock = locks.mutex(&unique()).unwrap().with_ttl(LONG).unwrap();
    let take = async |what| lock.try_lock_async().await.expect(what);
    for _ in 0..10 {
        drop(take("the try overtook a withdrawal").await);
        let unpolled = take("the try overtook a drop").await.release_async();
        let held = take("the try overtook a release").await;
        unpolled.await.unwrap();
        let waiter = lock.request(Deadline::NEVER);
        assert!(lock.try_lock_async().await.optional().unwrap().is_none());
        drop(held);
        drop(waiter);
    }
    let mut held = take("the try overtook a withdrawal").await;
    // These stores do not promise to serve their waiters in order.
    let is_ordered = !["keys=plain", "redlock"].iter().any(|it| locks.label().contains(it));
    if is_ordered {
        let waiters = [(); 12].map(|()| lock.request(soon()));
        assert!(lock.try_lock_async().await.optional().unwrap().is_none());
        for waiter in waiters {
            drop(held);
            held = waiter.await.expect("a later waiter has the lock");
        }
    }
    held.release_async().await.unwrap();
}

/// Lower than the stores' own limits. Without optimization and beside other tests, a call takes
/// dozens of times as long as in a program.
const AT_ONCE: usize = 8;

/// The burst runs on the test's own thread, where it delays no other test's renewals.
fn burst_is_bounded_and_costs_no_lease<T, S: LeaseStore>(server: &T, open: impl Fn(&T) -> S) {
    let store = open(server);
    let servers = if store.label().contains("cluster") { 3 } else { 1 };
    // Each server has this many first attempts, later attempts and releases.
    let bound = AT_ONCE * 3 * servers;
    let peak = Arc::new(AtomicUsize::new(0));
    let runtime = runtime();
    let pause = Arc::new(RwLock::new(()));
    let store = Counted {
        store,
        pause: Arc::clone(&pause),
        under_way: AtomicUsize::new(0),
        peak: Arc::clone(&peak),
    };
    let locks = Locks::on(runtime.handle(), store);
    let lock = |ttl| locks.mutex(&unique()).unwrap().with_ttl(ttl).unwrap();
    runtime.block_on(async {
        let leader = lock(BRIEF).lock_async().await.unwrap();
        let paused = pause.write().await;
        let mut burst = JoinSet::new();
        for _ in 0..bound + 200 {
            let request = lock(LONG).request(Deadline::NEVER);
            burst.spawn(async { request.await.unwrap().release_async().await });
        }
        let error =
            lock(LONG).request(Duration::from_millis(200).into()).await.optional().unwrap_err();
        assert!(error.to_string().contains("was not tried"), "{error}");
        leader.renew_async().await.unwrap();
        drop(paused);
        for released in burst.join_all().await {
            released.unwrap();
        }
        leader.release_async().await.unwrap();
    });
    // Relaxed: one thread.
    let peak = peak.load(Ordering::Relaxed);
    assert!(peak <= bound, "{peak} calls were under way");
}

#[cfg(feature = "redis")]
fn quorum(masters: &[kinds::Redis; 3]) -> Redlock {
    let store = |it: &kinds::Redis| Arc::new(Redis::new(&it.url()).unwrap()) as Arc<dyn LeaseStore>;
    Redlock::new(masters.iter().map(store).collect()).unwrap()
}

/// Counts the attempts and releases that are under way.
struct Counted<S> {
    store: S,
    /// Locked by the test, so that even the fastest store falls behind.
    pause: Arc<RwLock<()>>,
    under_way: AtomicUsize,
    peak: Arc<AtomicUsize>,
}

impl<S: LeaseStore> Counted<S> {
    fn count<'a, T: 'a>(&'a self, call: Op<'a, T>) -> Op<'a, T> {
        Box::pin(async move {
            // Relaxed: one thread.
            let before = self.under_way.fetch_add(1, Ordering::Relaxed);
            self.peak.fetch_max(before + 1, Ordering::Relaxed);
            drop(self.pause.read().await);
            let answer = call.await;
            // Relaxed: one thread.
            self.under_way.fetch_sub(1, Ordering::Relaxed);
            answer
        })
    }
}

impl<S: LeaseStore> LeaseStore for Counted<S> {
    fn label(&self) -> &str {
        self.store.label()
    }

    fn attempt<'a>(&'a self, request: &'a Request, time_left: Duration) -> Op<'a, Attempt> {
        self.count(self.store.attempt(request, time_left))
    }

    fn wait<'a>(&'a self, request: &'a Request, round: u32, held: Duration) -> Op<'a, Wake> {
        self.store.wait(request, round, held)
    }

    fn renew<'a>(&'a self, request: &'a Request) -> Op<'a, Renewed> {
        self.store.renew(request)
    }

    fn release<'a>(&'a self, request: &'a Request) -> Op<'a, Withdrawn> {
        self.count(self.store.release(request))
    }

    fn limits(&self) -> Option<&dyn Limits> {
        Some(self)
    }
}

impl<S: LeaseStore> Limits for Counted<S> {
    fn server_of(&self, request: &Request) -> u64 {
        self.store.limits().map_or(0, |limits| limits.server_of(request))
    }

    fn calls_at_once(&self) -> usize {
        self.store.limits().map_or(AT_ONCE, Limits::calls_at_once).min(AT_ONCE)
    }
}
