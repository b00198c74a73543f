//! What the server keeps and does follows the locks in use: neither the names that were ever used,
//! nor the length of a queue.

use std::time::Duration;

use lockset_api::{Deadline, Name, Optional};
use lockset_remote::backend::{Attempt, Mode, Request};
use lockset_remote::{LeaseStore as _, Locks, redis::Redis};
use testbed::{Redis as Server, RedisCluster, eventually};
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::{admin, figure, keys, server};
use crate::common::queue::granted;
use crate::common::store::request;
use crate::server::{HOUR, LONG, Server as _, drain, locks, release, runtime, until_waiting};

/// How many free locks a single server remembers.
const RECENT: usize = 1000;

/// A fence as from a clock that was a century ahead.
const AHEAD: u64 = 4_900_000_000_000_000;

#[test]
fn names_used_once_leave_a_constant() {
    use_names_once(1500);
}

#[test]
#[ignore = "slow: cargo xtask prove"]
fn many_names_leave_a_constant() {
    let _turn = crate::server::full_load();
    use_names_once(crate::common::many_names(1_000_000) as usize);
}

fn use_names_once(count: usize) {
    let server = server();
    let locks = locks(&server.url());
    // This lock is no longer among the recent ones when it is released.
    let long = locks.mutex("long").unwrap().with_ttl(HOUR).unwrap().lock().unwrap();
    let before = figure(&server, "memory", "used_memory");
    use_once(&locks, "payment/", count);
    release(long);
    let mut admin = admin(&server);
    let keys = keys(&mut admin);
    assert_eq!(keys.len(), RECENT + 1);
    let grown = figure(&server, "memory", "used_memory") - before;
    println!("{count} names leave {} keys and {grown} bytes", keys.len());
    assert!(grown < 1_000_000, "{grown} bytes");
    let left: u64 = redis::cmd("TTL").arg(&keys[RECENT]).query(&mut admin).unwrap();
    assert!(left <= 900, "{} stays for {left} s", keys[RECENT]);
}

#[test]
fn forgotten_lock_keeps_its_fence_rising() {
    let server = server();
    let locks = locks(&server.url());
    server.command(&["HSET", "lockset:{job}", "fence", &AHEAD.to_string()]).unwrap();
    let mut last = AHEAD;
    for names in [&["job"][..], &["job"], &["job", "other"], &["other"]] {
        let lease = locks.mutex_of_all(names).unwrap().lock().unwrap();
        assert!(lease.fence().value() > last, "{} after {last}", lease.fence());
        last = lease.fence().value();
        // The holder dies, and the keys expire.
        drop(lease.into_ticket());
        server.command(&["DEL", "lockset:{job}", "lockset:{other}"]).unwrap();
    }
}

#[test]
fn cluster_keeps_three_keys_for_each_slot() {
    let cluster = RedisCluster::own();
    let locks = Locks::new(Redis::new(&RedisCluster::url_at(&cluster.addrs())).unwrap());
    let key = "lockset:{{pay}/first}";
    let node = cluster.node(cluster.node_of(key).unwrap());
    let keys = || node.command(&["DBSIZE"]).unwrap()[1..].trim().parse::<u32>().unwrap();
    let markers = keys();
    node.command(&["HSET", key, "fence", &AHEAD.to_string()]).unwrap();
    let first = locks.mutex("{pay}/first").unwrap();
    release(first.lock().unwrap());
    use_once(&locks, "{pay}/", 100);
    assert_eq!(keys(), markers + 3);
    assert!(first.lock().unwrap().fence().value() > AHEAD + 1);
    // Some hosted servers have one address, and still divide their keys into slots.
    let behind_one_address = self::locks(&node.url()).mutex("{pay}/other").unwrap();
    assert!(behind_one_address.lock().unwrap().fence().value() > AHEAD + 1);
}

/// Bug to avoid: a reader with a short TTL would let the key expire under a reader with a long TTL.
#[test]
fn key_outlasts_its_longest_lease() {
    let server = server();
    let book = locks(&server.url()).rw_lock("book").unwrap();
    let long = book.clone().with_ttl(HOUR).unwrap().read().unwrap();
    let short = book.read().unwrap();
    short.renew().unwrap();
    let left: u64 = redis::cmd("TTL").arg("lockset:{book}").query(&mut admin(&server)).unwrap();
    assert!(left > HOUR.as_secs(), "{left} s");
    drop((long, short));
}

/// Without the zero, no store forgets the lock, be it of this version or of 0.1.6.
#[test]
fn stored_fence_begins_with_zero() {
    let server = server();
    let lease = locks(&server.url()).mutex("job").unwrap().lock().unwrap();
    let stored = server.command(&["HGET", "lockset:{job}", "fence"]).unwrap();
    assert_eq!(stored.lines().nth(1).unwrap(), format!("0{}", lease.fence()));
}

#[test]
fn turn_costs_the_same_among_many_holders() {
    let server = server();
    let store = Redis::new(&server.url()).unwrap();
    let runtime = runtime();
    let permit = Mode::Permits { n: 1, of: 21 };
    let take = || {
        let request = Request::of([Name::new("pool").unwrap()].into(), permit, HOUR).unwrap();
        let answer = runtime.block_on(store.attempt(&request, Duration::ZERO)).unwrap();
        matches!(answer, Attempt::Granted(_)).then_some(request)
    };
    (0..20).for_each(|_| drop(take().unwrap()));
    // `HGETALL` is the only command whose cost grows with the holders.
    let before = calls(&server, "hgetall");
    for _ in 0..10 {
        let last = take().unwrap();
        assert!(take().is_none(), "one permit too many");
        runtime.block_on(store.release(&last)).unwrap();
    }
    assert_eq!(calls(&server, "hgetall"), before);
}

/// The stored sum of the holders still counts the lease.
#[test]
fn deleted_lease_frees_a_permit() {
    let server = server();
    let locks = locks(&server.url());
    let pool = locks.semaphore("pool", 20).unwrap().with_ttl(LONG).unwrap();
    let held: Vec<_> = (0..20).map(|_| pool.acquire(1).unwrap()).collect();
    let holders = locks.inspect("pool").unwrap().holders;
    assert_eq!(holders.len(), 20);
    server.command(&["HDEL", "lockset:{pool}", &holders[0].id.to_string()]).unwrap();
    let last = pool.try_acquire(1).unwrap();
    assert!(pool.try_acquire(1).optional().unwrap().is_none());
    drop((held, last));
}

#[test]
fn one_waiter_of_a_store_watches_the_holder() {
    let server = server();
    let store = Redis::new(&server.url()).unwrap();
    let runtime = runtime();
    let locks = locks(&server.url());
    // The waiters look again whenever this lease could have expired.
    let holder = request(Duration::from_secs(2));
    runtime.block_on(store.attempt(&holder, Duration::ZERO)).unwrap();
    let lock = locks.mutex("job").unwrap().with_ttl(LONG).unwrap();
    let waiting: Vec<_> = (0..50).map(|_| lock.request(Deadline::NEVER)).collect();
    let renew = || runtime.block_on(store.renew(&holder)).unwrap();
    eventually("all waiters are queued", || {
        renew();
        locks.inspect("job").unwrap().waiters.len() == 50
    });
    // A repeated attempt moves the end of the waiter's place, as it is stored in its record.
    let records = || {
        let mut all = redis::cmd("HVALS");
        all.arg("lockset:{job}:waiters").query::<Vec<String>>(&mut admin(&server)).unwrap()
    };
    let first = records();
    for _ in 0..2 {
        let before = records();
        eventually("a waiter has repeated its attempt", || {
            renew();
            records() != before
        });
    }
    let repeated = records().iter().filter(|record| !first.contains(record)).count();
    assert_eq!(repeated, 1);
    // The holder dies.
    waiting.into_iter().map(granted).for_each(release);
}

/// Bug to avoid: the waiter that watches the holder would get the lock, and no other would take over.
#[test]
fn next_waiter_watches_the_next_holder() {
    let server = server();
    let store = Redis::new(&server.url()).unwrap();
    let [first, second, third] = [500, 500, 60_000].map(|ttl| request(Duration::from_millis(ttl)));
    // No lease is renewed or released.
    let take = async |request| {
        while let Attempt::Queued { held } = store.attempt(request, LONG).await.unwrap() {
            store.wait(request, 1, held).await.unwrap();
        }
    };
    runtime().block_on(async {
        take(&first).await;
        let both = async { tokio::join!(take(&second), take(&third)) };
        timeout(Duration::from_secs(9), both).await.expect("the expiry was noticed late");
    });
}

/// The waiters that make no attempts keep their places for longer than an attempt would keep them.
#[test]
#[ignore = "slow: cargo xtask prove"]
fn waiters_keep_their_order_without_attempts() {
    let server = server();
    let locks = locks(&server.url());
    let held = locks.mutex("job").unwrap().lock().unwrap();
    // A hundredth of the wait is longer than this TTL.
    let brief = locks.mutex("job").unwrap().with_ttl(Duration::from_millis(300)).unwrap();
    let waiting: Vec<_> = (0..10).map(|_| brief.request(Deadline::NEVER)).collect();
    until_waiting(&locks, "job", 10);
    assert_eq!(held.lost().wait(Deadline::after(Duration::from_secs(35))), None);
    assert_eq!(locks.inspect("job").unwrap().waiters.len(), 10);
    drain(held, waiting);
}

#[test]
fn waiting_for_many_names_is_linear() {
    wait_for_names(500);
}

#[test]
#[ignore = "slow: cargo xtask prove"]
fn waiting_for_most_names_is_linear() {
    let _turn = crate::server::full_load();
    wait_for_names(10_000);
}

/// Two requests for the same names wait for one of these names.
fn wait_for_names(count: u64) {
    let server = server();
    let locks = locks(&server.url());
    let names: Vec<_> = (0..count).map(|n| format!("account/{n:08}")).collect();
    let names: Vec<_> = names.iter().map(String::as_str).collect();
    let last = names[names.len() - 1];
    let all = locks.mutex_of_all(&names).unwrap().with_ttl(LONG).unwrap();
    let held = locks.mutex(last).unwrap().with_ttl(LONG).unwrap().lock().unwrap();
    let before = figure(&server, "memory", "used_memory");
    let waiting = [1, 2].map(|place| {
        let waiting = all.request(Deadline::NEVER);
        until_waiting(&locks, last, place);
        waiting
    });
    let each = (figure(&server, "memory", "used_memory") - before) / count;
    assert!(each < 4000, "{each} bytes for each name");
    drain(held, waiting);
    let commands = figure(&server, "stats", "total_commands_processed") / count;
    println!("for each of {count} names: {each} bytes, {commands} commands");
    assert!(commands < 200, "{commands} commands for each name");
    assert!(keys(&mut admin(&server)).len() <= RECENT + 1);
}

/// Takes and releases `count` locks with different names, 32 at a time.
fn use_once(locks: &Locks, prefix: &'static str, count: usize) {
    runtime().block_on(async {
        let mut workers = JoinSet::new();
        for worker in 0..32 {
            let locks = locks.clone();
            workers.spawn(async move {
                for n in (worker..count).step_by(32) {
                    let lock = locks.mutex(&format!("{prefix}{n:08}")).unwrap();
                    lock.lock_async().await.unwrap().release_async().await.unwrap();
                }
            });
        }
        workers.join_all().await;
    });
}

/// Returns how often the server has run a command, also inside scripts.
fn calls(server: &Server, command: &str) -> u64 {
    let said = server.command(&["INFO", "commandstats"]).unwrap();
    let (_, rest) = said.split_once(&format!("cmdstat_{command}:calls=")).unwrap();
    rest.split(',').next().unwrap().parse().unwrap()
}
