//! A process with many waiters is killed or frozen. That costs the next waiter one turn.

use std::io::{BufRead, BufReader, stdin};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};
use std::{env, thread};

use lockset_api::{Deadline, Error, ErrorKind};
use lockset_remote::sqlite::Sqlite;
use lockset_remote::{Acquire, Locks, Renewal};
use rusqlite::Connection;
use rustix::process::{Pid, Signal, kill_process};

use crate::common::queue::in_line;
use crate::server::kinds::{Etcd, MariaDb, Postgres, Redis, RedisCluster, ZooKeeper};
#[cfg(feature = "postgres")]
use crate::server::kinds::{PooledRows, Rows};
use crate::server::{
    BRIEF, LONG, Server, drain, granted, locks, release, soon, unique, until_waiting,
    use_every_operation, warm,
};

/// The TTL of the waiters that die, and so the length of their turn. No test holds a lease with
/// this TTL, because a busy machine may not renew it in time.
const TURN: Duration = Duration::from_secs(2);
const WAITERS: usize = 20;

/// One turn, the time to notice its end, and a margin. Every store keeps a place for longer.
const LONGEST_STALL: Duration = Duration::from_secs(7);

/// Less than the time after which a waiter repeats its attempt unasked.
const LONGEST_RETURN: Duration = Duration::from_secs(3);

/// The environment variable with the task of an [`instance_entry_point`]: `KIND NAME URL`.
const ORDER: &str = "LOCKSET_WAITERS";

/// Defines the tests of a store. `$place` is its URL, and a value that has to outlive the test.
macro_rules! stores {
    ($($(#[$attribute:meta])* $store:ident: $place:expr;)+) => { $(
        #[test]
        $(#[$attribute])*
        fn $store() {
            let (url, _keeper) = $place;
            check(&url);
        }
    )+ };
}

stores! {
    #[cfg(feature = "redis")]
    redis: own::<Redis>();
    #[cfg(feature = "postgres")]
    rows: own::<Rows>();
    sqlite: file();
    #[cfg(feature = "postgres")]
    #[ignore = "slow: cargo xtask prove"]
    pooled_rows: own::<PooledRows>();
    #[cfg(feature = "redis")]
    #[ignore = "slow: cargo xtask prove"]
    redis_cluster: own::<RedisCluster>();
    #[cfg(feature = "redis-connection-manager")]
    #[ignore = "slow: cargo xtask prove"]
    redis_manager: (format!("manager+{}", Redis::shared_url()), ());
    #[cfg(feature = "redis")]
    #[ignore = "slow: cargo xtask prove"]
    redlock: quorum();
    #[cfg(feature = "postgres")]
    #[ignore = "slow: cargo xtask prove"]
    postgres: own::<Postgres>();
    #[cfg(feature = "mysql")]
    #[ignore = "slow: cargo xtask prove"]
    mysql: own::<MariaDb>();
    #[cfg(feature = "etcd")]
    #[ignore = "slow: cargo xtask prove"]
    etcd: own::<Etcd>();
    #[cfg(feature = "zookeeper")]
    #[ignore = "slow: cargo xtask prove"]
    zookeeper: own::<ZooKeeper>();
}

#[test]
fn living_waiters_keep_their_places_when_a_lease_expires() {
    let (path, _folder) = file();
    let urls = [
        #[cfg(feature = "redis")]
        Redis::shared_url(),
        #[cfg(feature = "postgres")]
        Rows::shared_url(),
        path,
    ];
    thread::scope(|scope| {
        for url in urls {
            scope.spawn(move || {
                let name = unique();
                let [one, other] = [(); 2].map(|()| open(&url));
                let queue = |locks: &Locks, ahead, ttl| {
                    let lock = locks.mutex(&name).unwrap().with_renewal(Renewal::Never);
                    let lock = lock.with_ttl(ttl).unwrap();
                    in_line(locks, &name, ahead, || lock.request(soon()))
                };
                let held = other.mutex(&name).unwrap().with_ttl(LONG).unwrap().lock().unwrap();
                let expiring = queue(&one, 0, BRIEF);
                let next = queue(&one, 1, LONG);
                let rest = [queue(&one, 2, LONG), queue(&other, 3, LONG)];
                release(held);
                // No process renews or releases the lease in a ticket.
                let _ticket = granted(expiring).into_ticket();
                drain(granted(next), rest);
            });
        }
    });
}

#[cfg(feature = "postgres")]
#[test]
fn functions_of_earlier_release_work_until_their_owner_updates_them() {
    let server = Postgres::own();
    let dump = include_str!("../../../dev/compat/data/0.1.2/postgres-rows.sql");
    let guest = "CREATE USER guest; GRANT USAGE ON SCHEMA lockset TO guest;
        GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA lockset TO guest";
    server.query(&format!("{dump}{guest}")).unwrap();
    let of_owner = Rows::url_at(&server.addrs());
    let of_guest = of_owner.replace("postgres@", "guest@");
    use_every_operation(&locks(&of_guest));
    use_every_operation(&locks(&of_owner));
    costs_one_turn(&of_guest, "mutex", Signal::KILL);
}

/// The child process. It queues its waiters, and ends when its input is closed.
#[test]
#[ignore = "the entry point of a child process"]
fn instance_entry_point() {
    let Ok(order) = env::var(ORDER) else { return };
    let [kind, name, url] = order.splitn(3, ' ').collect::<Vec<_>>()[..] else { panic!("{order}") };
    let locks = open(url);
    let queue = |number| request(&locks, kind, name, number, TURN).unwrap();
    let _waiters: Vec<_> = (0..WAITERS).map(queue).collect();
    until_waiting(&locks, name, WAITERS);
    println!("queued");
    stdin().lines().for_each(drop);
}

/// The kinds take turns. Together, they would open about a hundred sessions of PostgreSQL at once,
/// and the test would measure the delay that this causes.
fn check(url: &str) {
    thread::scope(|scope| {
        for signal in [Signal::KILL, Signal::STOP] {
            scope.spawn(move || {
                for kind in ["mutex", "readers", "permits", "names"] {
                    costs_one_turn(url, kind, signal);
                }
            });
        }
    });
}

fn costs_one_turn(url: &str, kind: &str, signal: Signal) {
    let locks = open(url);
    // The braces keep several names on one node of a cluster.
    let name = format!("{{stock}}/{}", unique());
    let held = match request(&locks, kind, &name, 0, LONG) {
        Err(error) if kind != "mutex" && error.kind() == ErrorKind::Unsupported => return,
        waiting => granted(waiting.unwrap()),
    };
    let instance = Instance::start(url, kind, &name);
    let waiters = || locks.inspect(&name).unwrap().waiters.len();
    let is_queue_on_server = waiters() == WAITERS;
    if signal == Signal::STOP {
        instance.freeze(url)
    } else {
        instance.signal(signal)
    }
    release(held);

    let released = Instant::now();
    let next = granted(request(&locks, kind, &name, 0, LONG).unwrap());
    let stall = released.elapsed();
    println!("{url}, {kind}, {signal:?}: {stall:.1?}");
    assert!(stall < LONGEST_STALL, "{kind}, {signal:?}: the lock was unused for {stall:?}");

    if signal == Signal::STOP && is_queue_on_server {
        instance.signal(Signal::CONT);
        let continued = Instant::now();
        until_waiting(&locks, &name, WAITERS);
        let absence = continued.elapsed();
        println!("{url}, {kind}, queued again: {absence:.1?}");
        assert!(absence < LONGEST_RETURN, "{kind}: the waiters were away for {absence:?}");
    }
    release(next);
}

/// Starts the request with this number. Requests with adjacent numbers exclude each other, and
/// number 0 excludes all.
fn request(
    locks: &Locks,
    kind: &str,
    name: &str,
    number: usize,
    ttl: Duration,
) -> Result<Acquire, Error> {
    let deadline = Deadline::after(LONG);
    Ok(match kind {
        "readers" if number % 2 == 1 => {
            locks.rw_lock(name)?.with_ttl(ttl)?.request_shared(deadline)
        }
        "readers" => locks.rw_lock(name)?.with_ttl(ttl)?.request(deadline),
        "permits" => locks.semaphore(name, 3)?.with_ttl(ttl)?.request(2, deadline)?,
        "names" => {
            let other = format!("{{stock}}/{number}/{name}");
            locks.mutex_of_all(&[&other, name])?.with_ttl(ttl)?.request(deadline)
        }
        _ => locks.mutex(name)?.with_ttl(ttl)?.request(deadline),
    })
}

/// A process that runs [`instance_entry_point`]. Dropping this value kills it.
struct Instance(Child);

impl Instance {
    /// Returns when all waiters are queued.
    fn start(url: &str, kind: &str, name: &str) -> Self {
        let child = Command::new(env::current_exe().unwrap())
            .args(["--exact", "dead_waiters::instance_entry_point", "--ignored", "--nocapture"])
            .env(ORDER, format!("{kind} {name} {url}"))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn();
        let mut instance = Self(child.unwrap());
        let mut lines = BufReader::new(instance.0.stdout.as_mut().unwrap()).lines();
        assert!(lines.any(|line| line.unwrap().ends_with("queued")), "the instance has ended");
        instance
    }

    /// Returns when all threads have stopped. SQLite has one writer at a time, so a process that
    /// is frozen in a transaction would block the whole database. This prevents that.
    fn freeze(&self, url: &str) {
        let _only_writer = is_path(url).then(|| {
            let connection = Connection::open(url).unwrap();
            connection.execute_batch("BEGIN IMMEDIATE").unwrap();
            connection
        });
        testbed::stop(Pid::from_child(&self.0)).unwrap();
    }

    fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.0), signal).unwrap();
    }
}

impl Drop for Instance {
    fn drop(&mut self) {
        drop(self.0.kill());
        drop(self.0.wait());
    }
}

/// Opens the store at a URL, or the SQLite database at a path.
fn open(url: &str) -> Locks {
    if is_path(url) { Locks::new(Sqlite::open(url).unwrap()) } else { locks(url) }
}

fn is_path(url: &str) -> bool {
    !url.contains("://")
}

/// The processes of one test have so many connections that they need a server of their own.
fn own<S: Server>() -> (String, S) {
    let server = warm::<S>();
    (S::url_at(&server.addrs()), server)
}

fn file() -> (String, tempfile::TempDir) {
    let folder = tempfile::tempdir().unwrap();
    (folder.path().join("locks.db").display().to_string(), folder)
}

#[cfg(feature = "redis")]
fn quorum() -> (String, [Redis; 3]) {
    let masters = [(); 3].map(|()| Redis::own());
    (masters.each_ref().map(Redis::url).join(","), masters)
}
