//! Tests what each operation costs. With Redis, the tests count commands, and with etcd they count
//! messages; these servers report the numbers themselves. With PostgreSQL and MySQL, a proxy counts
//! the round trips.

use std::collections::HashMap;
use std::time::{Duration, UNIX_EPOCH};

use lockset_api::{Deadline, Optional};
#[cfg(feature = "postgres")]
use lockset_remote::postgres::Postgres;
use lockset_remote::{Acquire, Locks, RemoteLease, RemoteLock, Renewal};
use testbed::{Etcd, MariaDb, Proxy, Redis, RedisMonitor, eventually};
use tokio::runtime::Handle;
use tokio::task::JoinSet;

#[cfg(feature = "redis")]
use crate::redlock::Masters;
use crate::server::{
    LONG, Server, drain, hand_over, job, locks, named, release, runtime, unique, until_quiet,
    until_waiting,
};

#[cfg(feature = "redis")]
#[test]
fn redis_acquire_and_release_are_one_command_each() {
    let server = Redis::own();
    let lock = warm(&locks(&server.url()));
    let mut monitor = server.monitor().unwrap();
    for _ in 0..5 {
        let lease = lock.lock().unwrap();
        let acquire = monitor.commands().unwrap();
        assert_eq!(acquire.len(), 1, "{acquire:?}");
        release(lease);
        let release = monitor.commands().unwrap();
        assert_eq!(release.len(), 1, "{release:?}");
    }
    assert!(lock.try_lock().optional().unwrap().is_some());
    let tried = monitor.commands().unwrap();
    assert!(tried.len() <= 2, "more than an attempt and its release: {tried:?}");
}

#[cfg(feature = "redis")]
#[test]
fn redis_readers_and_permits_are_one_command_each() {
    let server = Redis::own();
    let locks = locks(&server.url());
    let book = locks.rw_lock("book").unwrap().with_ttl(LONG).unwrap();
    let pool = locks.semaphore("pool", 3).unwrap().with_ttl(LONG).unwrap();
    release(book.read().unwrap());
    release(pool.acquire(2).unwrap());
    let mut monitor = server.monitor().unwrap();
    let held = (book.read().unwrap(), book.read().unwrap(), pool.acquire(2).unwrap());
    let sent = monitor.commands().unwrap();
    assert_eq!(sent.len(), 3, "{sent:?}");
    drop(held);
}

#[cfg(feature = "redis")]
#[test]
fn redis_drains_sixteen_waiters_by_seventeen_commands() {
    let server = Redis::own();
    let held = warm(&locks(&server.url())).lock().unwrap();
    let waiting = sixteen_waiters(&server.url());
    let mut monitor = server.monitor().unwrap();
    drain(held, waiting);
    let sent = monitor.commands().unwrap();
    assert!(sent.len() <= 17, "{}: {sent:?}", sent.len());
}

/// Bug to avoid: the client would tell the server at what time of day a lease ends, according to
/// the client's own clock. If that clock were behind, the lease would expire too early, perhaps at
/// once. If the clock were ahead, the lease would last longer than requested.
#[cfg(feature = "redis")]
#[test]
fn redis_is_told_no_time_of_day() {
    let server = Redis::own();
    let locks = locks(&server.url());
    let mut monitor = server.monitor().unwrap();
    let lock = locks.mutex("job").unwrap();
    let held = lock.lock().unwrap();
    // The holder may quote its fence, which the server has taken from its own clock.
    let fence = u128::from(held.fence().value());
    held.renew().unwrap();
    let waiting = lock.request(Deadline::after(LONG));
    until_waiting(&locks, "job", 1);
    drain(held, [waiting]);
    let now = UNIX_EPOCH.elapsed().unwrap();
    let times = [now.as_secs().into(), now.as_millis(), now.as_micros(), now.as_nanos()];
    let sent = monitor.commands().unwrap();
    // The first word is `MONITOR`'s own timestamp.
    let arguments = sent.iter().flat_map(|line| line.split_whitespace().skip(1));
    let numbers = arguments.filter_map(|word| word.trim_matches('"').parse::<u128>().ok());
    // A number counts as a time of day if it is within about three weeks of the current time. Three
    // weeks are about a thousandth of the time since 1970.
    let is_time = |number: u128| times.iter().any(|time| number.abs_diff(*time) < time / 1000);
    let told: Vec<_> = numbers.filter(|number| is_time(*number) && *number != fence).collect();
    assert!(told.is_empty(), "{told:?} in {sent:?}");
}

#[cfg(feature = "etcd")]
#[test]
fn etcd_acquire_is_two_messages_and_release_one() {
    let server = Etcd::own();
    let locks = locks(&server.url());
    let lock = warm(&locks);
    for _ in 0..2 {
        release(lock.lock().unwrap());
    }
    for _ in 0..5 {
        let before = messages(&server, "");
        let lease = lock.lock().unwrap();
        let acquired = messages(&server, "");
        assert_eq!(acquired - before, 2, "expected a transaction and a keep-alive");
        release(lease);
        assert_eq!(messages(&server, "") - acquired, 1, "expected only a transaction");
    }
    let (book, pool) = (locks.rw_lock("book").unwrap(), locks.semaphore("pool", 3).unwrap());
    let before = messages(&server, "Txn");
    let held = (book.read().unwrap(), book.read().unwrap(), pool.acquire(2).unwrap());
    assert_eq!(messages(&server, "Txn") - before, 3);
    drop(held);
}

#[cfg(feature = "etcd")]
#[test]
fn etcd_waiters_need_two_messages_each() {
    let server = Etcd::own();
    let held = job(&server.url(), HOUR).lock().unwrap();
    let waiting = sixteen_waiters(&server.url());
    let before = until_quiet(&held, Duration::from_secs(2), || messages(&server, ""));
    drain(held, waiting);
    // The first release is one message. Each waiter sends two messages: it reads the queue before
    // its turn, and later releases the lock.
    let sent = messages(&server, "") - before;
    assert!(sent <= 2 * 16 + 1, "{sent}");
}

#[cfg(feature = "mysql")]
#[test]
fn mysql_acquire_and_release_are_one_round_trip_each() {
    let (proxy, url) = far_away::<MariaDb>();
    let lock = named(&format!("{url}?ssl-mode=DISABLED"), &unique(), LONG);
    // The first acquire connects.
    release(lock.lock().unwrap());
    for _ in 0..5 {
        let before = round_trips(&proxy);
        let lease = lock.lock().unwrap();
        assert_eq!(round_trips(&proxy) - before, 1, "an acquire");
        release(lease);
        assert_eq!(round_trips(&proxy) - before, 2, "a release");
    }
    assert_eq!(proxy.traffic().len(), 1, "the client opened another connection");
}

#[cfg(feature = "mysql")]
#[test]
fn mysql_handover_is_one_round_trip() {
    let (proxy, url) = far_away::<MariaDb>();
    let (name, watched) = (unique(), locks(&MariaDb::shared_url()));
    let (one, other) = (named(&url, &name, LONG), named(&url, &name, LONG));
    for _ in 0..5 {
        let held = one.lock().unwrap();
        let waiting = other.request(Deadline::NEVER);
        until_waiting(&watched, &name, 1);
        let before = round_trips(&proxy);
        let next = hand_over(held, waiting);
        assert_eq!(round_trips(&proxy) - before, 1);
        release(next);
    }
}

#[cfg(feature = "postgres")]
#[test]
fn postgres_pair_is_two_round_trips_and_handover_one() {
    let (proxy, url) = far_away::<testbed::Postgres>();
    let name = unique();
    runtime().block_on(async {
        let (one, other) = (prepared(&url, &name).await, prepared(&url, &name).await);
        let direct = Postgres::new(&testbed::Postgres::shared_url()).unwrap();
        let direct = Locks::on(&Handle::current(), direct);
        for _ in 0..5 {
            let before = round_trips(&proxy);
            let held = one.lock_async().await.unwrap();
            assert_eq!(round_trips(&proxy) - before, 1, "an acquire");
            let waiting = other.request(Deadline::NEVER);
            let waiter = tokio::spawn(async move { waiting.await.unwrap() });
            while direct.inspect_async(&name).await.unwrap().waiters.is_empty() {}
            let before = round_trips(&proxy);
            release_async(held).await;
            let next = waiter.await.unwrap();
            assert_eq!(round_trips(&proxy) - before, 1, "a hand-over");
            release_async(next).await;
            assert_eq!(round_trips(&proxy) - before, 2, "a release");
        }
    });
}

/// An acquire and its release take two round trips together, no matter how many clients contend.
#[cfg(feature = "postgres")]
#[test]
#[ignore = "slow: cargo xtask prove"]
fn postgres_contended_pair_is_two_round_trips() {
    const ROUNDS: u32 = 4;

    let (proxy, url) = far_away::<testbed::Postgres>();
    let name = unique();
    runtime().block_on(async {
        for contenders in [2, 8, 32] {
            let mut locks = Vec::new();
            for _ in 0..contenders {
                locks.push(prepared(&url, &name).await);
            }
            // By now, the first sessions may have been idle for so long that they are replaced.
            for lock in &locks {
                release_async(lock.lock_async().await.unwrap()).await;
            }
            let before = round_trips(&proxy);
            let mut tasks = JoinSet::new();
            for lock in locks {
                tasks.spawn(async move {
                    for _ in 0..ROUNDS {
                        release_async(lock.lock_async().await.unwrap()).await;
                    }
                    lock
                });
            }
            // The locks stay, because the proxy would also count the goodbye of each session.
            let _locks = tasks.join_all().await;
            let each = (round_trips(&proxy) - before) as f64 / f64::from(ROUNDS * contenders);
            assert_eq!(each, 2.0, "{contenders} contenders");
        }
    });
}

/// A quorum keeps its lock on five servers. A lease that one of them grants is a *vote*, and three
/// votes are enough to hold the lock. If two servers are further away, their votes arrive only
/// after the release was sent. Each vote is still released exactly once.
#[cfg(feature = "redis")]
#[test]
#[ignore = "slow: cargo xtask prove"]
fn quorum_pair_is_ten_commands() {
    /// How often the test acquires and releases the lock. The number is so large that late votes
    /// arrive while the loop is still running.
    const PAIRS: usize = 60;
    const ALL: [usize; 5] = [0, 1, 2, 3, 4];

    let (near, far) = (Duration::ZERO, Duration::from_millis(5));
    for delays in [[near; 5], [near, far, near, near, far]] {
        let masters = Masters::with_delays(delays);
        let lock = masters.lock();
        // After this first acquire and release, every server is connected and has loaded the
        // scripts.
        let lease = lock.lock().unwrap();
        eventually("all have voted", || ALL.iter().all(|&node| masters.entries(node) == 1));
        release(lease);
        masters.nothing_is_left_on(&ALL);
        let watch = |node| masters.server(node).monitor().unwrap();
        let mut monitors: Vec<RedisMonitor> = ALL.into_iter().map(watch).collect();
        for _ in 0..PAIRS {
            release(lock.lock().unwrap());
        }
        for (node, monitor) in monitors.iter_mut().enumerate() {
            let mut mentions = HashMap::new();
            eventually("the last vote has come and is released", || {
                count_ids(monitor, &mut mentions);
                mentions.len() == PAIRS && masters.entries(node) == 0
            });
            // The last release may have come after the commands were read.
            count_ids(monitor, &mut mentions);
            assert!(mentions.values().all(|count| *count == 2), "to {node}: {mentions:#?}");
        }
    }
}

/// Counts how often the latest script calls name each request. Several requests may share a call.
fn count_ids(monitor: &mut RedisMonitor, mentions: &mut HashMap<String, usize>) {
    let is_id = |word: &&str| word.len() == 32 && word.bytes().all(|byte| byte.is_ascii_hexdigit());
    for call in monitor.commands().unwrap().iter().filter(|line| line.contains("\"EVALSHA\"")) {
        for id in call.split('"').filter(is_id) {
            *mentions.entry(id.to_owned()).or_default() += 1;
        }
    }
}

/// The lock `job`, after a first use: the client is connected, and Redis has loaded the scripts.
/// The TTL is so long that no lease is renewed during a test.
fn warm(locks: &Locks) -> RemoteLock {
    let lock = locks.mutex("job").unwrap().with_ttl(LONG).unwrap();
    release(lock.lock().unwrap());
    lock
}

/// A TTL so long that no renewal is due during a test. A grant is renewed once a quarter of its TTL
/// has passed.
const HOUR: Duration = Duration::from_secs(3600);

/// Queues 16 waiters for the lock `job`. Each has its own connection, like a separate process.
fn sixteen_waiters(url: &str) -> Vec<Acquire> {
    let watched = locks(url);
    let queue = |place| {
        let waiting = job(url, HOUR).with_renewal(Renewal::Never).request(Deadline::NEVER);
        until_waiting(&watched, "job", place);
        waiting
    };
    (1..=16).map(queue).collect()
}

/// How many messages the server has received for the methods whose names begin with `method`.
fn messages(server: &Etcd, method: &str) -> u64 {
    let (metrics, method) = (server.metrics().unwrap(), format!("grpc_method=\"{method}"));
    let received = metrics.lines().filter(|line| line.starts_with("grpc_server_msg_received"));
    let meant = received.filter(|line| line.contains(&method));
    let counts = meant.filter_map(|line| line.rsplit_once(' '));
    counts.map(|(_, count)| count.parse::<f64>().unwrap() as u64).sum()
}

/// The proxy's delay in each direction. It is far longer than the time between two messages that a
/// client sends together, even on a busy machine. So the proxy counts such messages as one round
/// trip.
const ONE_WAY: Duration = Duration::from_millis(30);

/// A proxy that delays the traffic of the shared server by [`ONE_WAY`], and the URL with which
/// clients connect through that proxy.
fn far_away<S: Server>() -> (Proxy, String) {
    let proxy = Proxy::with_delay(S::shared().addrs()[0], ONE_WAY).unwrap();
    let url = S::url_at(&[proxy.addr()]);
    (proxy, url)
}

/// The round trips of all connections so far.
fn round_trips(proxy: &Proxy) -> u64 {
    proxy.traffic().iter().map(|connection| connection.round_trips).sum()
}

/// A lock after a first use: its session exists, and has prepared its statements.
#[cfg(feature = "postgres")]
async fn prepared(url: &str, name: &str) -> RemoteLock {
    let locks = Locks::on(&Handle::current(), Postgres::new(url).unwrap());
    // The TTL is so long that no lease is renewed during the test.
    let lock = locks.mutex(name).unwrap().with_ttl(10 * LONG).unwrap();
    release_async(lock.lock_async().await.unwrap()).await;
    lock
}

async fn release_async(lease: RemoteLease) {
    lease.release_async().await.unwrap();
}
