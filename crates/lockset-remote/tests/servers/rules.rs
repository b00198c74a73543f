//! Rules that lock libraries have broken, tested on every kind of server. The comment of each test
//! describes the bug to avoid. For most of these bugs, `evidence/bugs-of-others.md` names the
//! affected libraries. The last tests check what happens to the locks when a process ends or forks.

use std::net::TcpListener;
use std::pin::pin;
use std::task::{Context, Waker};
use std::thread;
use std::time::{Duration, Instant};

use lockset_api::{Deadline, End, ErrorKind, Loss, Optional, block_on};
#[cfg(feature = "redis")]
use lockset_remote::redis::Redis;
#[cfg(feature = "zookeeper")]
use lockset_remote::zookeeper::ZooKeeper;
use lockset_remote::{Locks, Renewal, Withdrawn};
use testbed::{ClosedPort, Proxy, eventually};

use crate::common::process::{ended_program_leaves_nothing, in_a_child, program, run};
use crate::common::store;
#[cfg(feature = "redis")]
use crate::redlock::Masters;
use crate::server::{
    LONG, Server, behind, brief, hand_over, locks, named, release, runtime, soon, unique,
    until_quiet, until_waiting,
};

/// Defines a test of each rule for each server.
macro_rules! rules {
    ($($name:ident: $server:ident),+) => { $(
        rules! { $name: $server;
            cancelled_waits_leave_queue
            drop_releases_lock
            failed_renewal_keeps_lock
            forgotten_future_keeps_no_lock
            granted_lease_has_time_left
            lease_counts_from_grant
            stale_release_spares_next_holder
            waiters_do_not_poll
            revocation_ends_only_its_lease
            acquire_reports_dead_server
            cancelled_request_holds_nothing
            ended_program_holds_nothing
            forked_child_can_use_opened_locks
            forked_child_leaves_parents_lease
            notes_on_slots_are_a_set
            #[ignore = "slow: cargo xtask prove"]
            slots_are_recorded_once
        }
    )+ };
    ($name:ident: $server:ident; $($(#[$slow:meta])? $rule:ident)+) => {
        mod $name { $(
            #[test]
            $(#[$slow])?
            fn $rule() {
                super::$rule::<crate::server::kinds::$server>();
            }
        )+ }
    };
}

#[cfg(feature = "etcd")]
rules!(etcd: Etcd);
#[cfg(feature = "mysql")]
rules!(mysql: MariaDb);
#[cfg(feature = "postgres")]
rules!(postgres: Postgres, rows: Rows);
#[cfg(feature = "redis")]
rules!(redis: Redis);
#[cfg(feature = "zookeeper")]
rules!(zookeeper: ZooKeeper);
#[cfg(feature = "mysql")]
rules! { as_mysql: AsMysql;
    cancelled_waits_leave_queue
    cancelled_request_holds_nothing
    ended_program_holds_nothing
}
#[cfg(feature = "redis")]
rules! { plain: Plain; forked_child_leaves_parents_lease }
#[cfg(feature = "redis")]
rules! { quorum: PlainQuorum; forked_child_leaves_parents_lease }
#[cfg(feature = "redis")]
rules! { cluster: RedisCluster; forked_child_leaves_parents_lease }

/// The other stores with readers run all tests of `queue`.
#[cfg(any(feature = "etcd", feature = "postgres", feature = "redis", feature = "zookeeper"))]
#[test]
fn waiting_writer_blocks_later_readers() {
    use crate::server::kinds::{Etcd, Postgres, RedisCluster, ZooKeeper};

    let urls = [
        #[cfg(feature = "etcd")]
        Etcd::shared_url(),
        #[cfg(feature = "postgres")]
        Postgres::shared_url(),
        #[cfg(feature = "redis")]
        RedisCluster::shared_url(),
        #[cfg(feature = "zookeeper")]
        ZooKeeper::shared_url(),
    ];
    for url in urls {
        let name = unique();
        let [early, writer, late] = [(); 3].map(|()| locks(&url).rw_lock(&name).unwrap());
        let reader = early.read().unwrap();
        release(late.try_read().expect("readers share"));
        let waiting = writer.request(Deadline::NEVER);
        until_waiting(&locks(&url), &name, 1);
        assert!(late.try_read().optional().unwrap().is_none(), "{url}");
        release(reader);
        release(block_on(waiting).unwrap());
    }
}

/// Bug to avoid: `lockset unlock` would take a resumed lease for that of the process which put it
/// into a ticket, and free it once that process has ended.
#[test]
#[cfg(target_os = "linux")]
fn resumed_lease_is_not_tied_to_its_first_process() {
    use crate::server::kinds;
    use lockset_remote::holder::{SPACE, detail};

    let folder = tempfile::tempdir().unwrap();
    let sqlite = lockset_remote::sqlite::Sqlite::open(folder.path().join("locks.db")).unwrap();
    let urls: &[String] = &[
        #[cfg(feature = "redis")]
        kinds::Redis::shared_url(),
        #[cfg(feature = "redis")]
        format!("{}?keys=plain", kinds::Redis::shared_url()),
        #[cfg(feature = "mysql")]
        kinds::MariaDb::shared_url(),
        #[cfg(feature = "postgres")]
        kinds::Rows::shared_url(),
        #[cfg(feature = "etcd")]
        kinds::Etcd::shared_url(),
        #[cfg(feature = "redis")]
        kinds::PlainQuorum::shared_url(),
        #[cfg(feature = "redis")]
        kinds::RedisCluster::shared_url(),
    ];
    let pairs = urls.iter().map(|url| (locks(url), locks(url)));
    let sqlite = Locks::new(sqlite);
    for (locks, heir) in pairs.chain([(sqlite.clone(), sqlite)]) {
        let name = unique();
        let holder = || locks.inspect(&name).unwrap().holders.remove(0);
        let lease = locks.mutex(&name).unwrap().with_ttl(LONG).unwrap().lock().unwrap();
        let before = holder();
        assert!(detail(&before.details, SPACE).is_some(), "{locks:?}: {before:?}");
        let resumed = heir.resume(lease.into_ticket()).unwrap();
        let after = holder();
        assert_eq!(detail(&after.details, SPACE), None, "{locks:?}");
        assert_eq!(after.holder, before.holder, "{locks:?}");
        release(resumed);
    }
}

/// Bug to avoid: a cancelled waiter would stay in the queue, or would be granted the lock later and
/// keep it.
fn cancelled_waits_leave_queue<S: Server>() {
    let (url, name) = (S::shared_url(), unique());
    let watched = locks(&url);
    let lock = watched.mutex(&name).unwrap().with_ttl(LONG).unwrap();
    let held = lock.lock().unwrap();
    for _ in 0..3 {
        let waiting: Vec<_> = (0..3).map(|_| lock.request(Deadline::NEVER)).collect();
        until_waiting(&watched, &name, 3);
        drop(waiting);
        until_waiting(&watched, &name, 0);
    }
    release(held);
    release(lock.lock_until(soon()).expect("a cancelled waiter holds the lock"));
}

/// Bug to avoid: a connection would return to its pool still holding the lock, or the task that
/// should release the lock would end too early.
fn drop_releases_lock<S: Server>() {
    let (url, name) = (S::shared_url(), unique());
    let lock = named(&url, &name, LONG);
    let runtime = runtime();
    runtime.block_on(async { drop(lock.lock_async().await.unwrap()) });
    drop(runtime);
    let next = named(&url, &name, LONG).lock_until(soon()).optional().unwrap();
    release(next.expect("the dropped lease still holds the lock"));
}

/// Bug to avoid: one failed renewal would delete the lock, or would count as a loss at once.
fn failed_renewal_keeps_lock<S: Server>() {
    let (wire, url) = behind(S::shared());
    let name = unique();
    let lease = named(&url, &name, Duration::from_secs(12)).lock().unwrap();
    wire.sever();
    let kind = lease.renew().unwrap_err().kind();
    if S::ENDS_WITH_CONNECTION {
        assert_eq!(lease.lost().wait(soon()), Some(End::Lost(Loss::Revoked)));
        return;
    }
    assert!(matches!(kind, ErrorKind::Unavailable | ErrorKind::Unknown), "{kind:?}");
    assert!(!lease.lost().is_lost());
    let direct = named(&S::shared_url(), &name, LONG);
    assert!(direct.try_lock().optional().unwrap().is_none(), "the lock is gone");
    wire.heal();
    eventually("the lease is renewed", || lease.renew().is_ok());
    release(lease);
}

/// Bug to avoid: if a future is granted a lease but is never polled again, the lease would still be
/// renewed, and the lock would stay taken.
fn forgotten_future_keeps_no_lock<S: Server>() {
    let (url, name) = (S::shared_url(), unique());
    let forgotten = named(&url, &name, Duration::from_secs(3)).request(Deadline::NEVER);
    let watched = locks(&url);
    eventually("the lock is granted", || !watched.inspect(&name).unwrap().holders.is_empty());
    let next = named(&url, &name, LONG).lock_until(soon()).optional().unwrap();
    release(next.expect("the forgotten future still holds the lock"));
    drop(forgotten);
}

/// Bug to avoid: the caller would get a lease that has expired on its way from the server.
fn granted_lease_has_time_left<S: Server>() {
    let one_way = Duration::from_millis(60);
    let wire = Proxy::with_delay(S::shared().addrs()[0], one_way).unwrap();
    let lock = named(&S::url_at(&[wire.addr()]), &unique(), one_way);
    match lock.with_renewal(Renewal::Never).lock() {
        Ok(lease) => panic!("granted with {:?} left", lease.remaining()),
        // The time ran out before the answer arrived, or before a connection was made.
        Err(error) => {
            let is_late = matches!(error.kind(), ErrorKind::Unknown | ErrorKind::Unavailable);
            assert!(is_late, "{error:?}");
        }
    }
}

/// Bug to avoid: a lease's time would count from when its waiter began to wait.
fn lease_counts_from_grant<S: Server>() {
    let (url, name) = (S::shared_url(), unique());
    let ttl = Duration::from_secs(6);
    // With the bug, a tenth of the TTL or nothing would be left.
    for wait in [ttl * 9 / 10, ttl * 11 / 10] {
        let held = named(&url, &name, LONG).lock().unwrap();
        let waiting = named(&url, &name, ttl).request(Deadline::NEVER);
        assert_eq!(held.lost().wait(Deadline::after(wait)), None);
        let released = Instant::now();
        let lease = hand_over(held, waiting);
        let at_release = lease.remaining() + released.elapsed();
        assert!(at_release > ttl / 4, "{at_release:?} after {wait:?}");
        release(lease);
    }
}

/// Bug to avoid: all leases of a lock object would have the same id on the server, so the release
/// of an expired lease would also end the object's next lease.
fn stale_release_spares_next_holder<S: Server>() {
    let lock = named(&S::shared_url(), &unique(), Duration::from_secs(3));
    let stale = brief(&lock.clone().with_renewal(Renewal::Never));
    // A clone of the same object takes the lock again once the first lease has expired.
    let next = lock.clone().with_ttl(LONG).unwrap().lock().unwrap();
    assert_eq!(stale.release().unwrap_err().kind(), ErrorKind::Lost);
    assert!(lock.try_lock().optional().unwrap().is_none(), "the stale release freed the lock");
    release(next);
}

/// Bug to avoid: waiters would poll the server. The TTLs here are long, so that renewals cause no
/// traffic for many seconds.
fn waiters_do_not_poll<S: Server>() {
    let (wire, url) = behind(S::shared());
    let name = unique();
    let held = named(&S::shared_url(), &name, LONG).lock().unwrap();
    let watched = locks(&url);
    let lock = watched.mutex(&name).unwrap().with_ttl(LONG).unwrap();
    let waiting: Vec<_> = (0..4).map(|_| lock.request(Deadline::NEVER)).collect();
    until_waiting(&watched, &name, 4);
    // Some traffic is allowed: queued waiters may still have to set up their watches, and with some
    // servers they check their place or the connection every few seconds. So the test passes once
    // there has been no traffic for a second. A waiter that polls would ask ten times in that
    // second.
    until_quiet(&held, Duration::from_secs(1), || wire.traffic());
    drop(waiting);
}

/// Bug to avoid: if an administrator revokes a lease after the lock has passed to a new holder, the
/// new holder would lose the lock.
fn revocation_ends_only_its_lease<S: Server>() {
    let (url, name) = (S::shared_url(), unique());
    let (lock, admin) = (named(&url, &name, LONG), locks(&url));
    let stuck = lock.lock().unwrap();
    let id = admin.inspect(&name).unwrap().holders[0].id;
    assert_eq!(admin.revoke(&name, id).unwrap(), Withdrawn::Freed);
    let next = named(&url, &name, LONG).lock_until(soon()).expect("it should be free");
    assert!(next.fence() > stuck.fence() && stuck.renew().is_err());
    assert_eq!(admin.revoke(&name, id).unwrap(), Withdrawn::NotHeld);
    next.renew().unwrap();
    release(next);
}

/// Bug to avoid: `acquire` would never return if the server is down or silent.
fn acquire_reports_dead_server<S: Server>() {
    let closed = ClosedPort::take().unwrap();
    let lock = named(&S::url_at(&[closed.addr().unwrap()]), "job", LONG);
    let asked = Instant::now();
    assert_eq!(lock.lock().unwrap_err().kind(), ErrorKind::Unavailable);
    assert_eq!(lock.try_lock().optional().unwrap_err().kind(), ErrorKind::Unavailable);
    assert!(asked.elapsed() < LONG / 2, "{:?}", asked.elapsed());
    // The operating system accepts connections to this port, but no program answers.
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = S::url_at(&[silent.local_addr().unwrap()]);
    let lock = named(&url, "job", Duration::from_secs(1));
    let kind = lock.lock().unwrap_err().kind();
    assert!(matches!(kind, ErrorKind::Unavailable | ErrorKind::Unknown), "{kind:?}");
}

/// Bug to avoid: a request that is cancelled in flight would leave the lock taken. The test cancels
/// requests at many different moments.
fn cancelled_request_holds_nothing<S: Server>() {
    let url = S::shared_url();
    let locks = locks(&url);
    // With some servers, all these locks share a session. This lease keeps the session alive, so
    // anything that a cancelled request leaves behind stays on the server.
    let other = locks.mutex(&unique()).unwrap().with_ttl(LONG).unwrap().lock().unwrap();
    let names: Vec<_> = (0..200).map(|_| unique()).collect();
    for (name, micros) in names.iter().zip((0..).step_by(20)) {
        let lock = locks.mutex(name).unwrap().with_ttl(LONG).unwrap();
        let mut attempt = pin!(lock.lock_async());
        let _ = attempt.as_mut().poll(&mut Context::from_waker(Waker::noop()));
        // The first requests are cancelled at once. The last requests are usually cancelled after
        // their answer has arrived.
        let moment = Instant::now() + Duration::from_micros(micros);
        while Instant::now() < moment {
            thread::yield_now();
        }
    }
    let heirs = self::locks(&url);
    for name in &names {
        let next = heirs.mutex(name).unwrap().lock_until(soon()).optional().unwrap();
        release(next.unwrap_or_else(|| panic!("{name} was left locked")));
    }
    release(other);
}

fn notes_on_slots_are_a_set<S: Server>() {
    store::notes_on_slots_are_a_set(&locks(&S::shared_url()), &unique());
}

fn slots_are_recorded_once<S: Server>() {
    store::slots_are_recorded_once(&locks(&S::shared_url()), &unique());
}

/// This function is not a real test. Other tests run this function as a child process.
#[test]
#[ignore = "the entry point of a child process"]
fn entry_point() {
    program(locks, |order, url, name| match order {
        "fork-opened" => fork_opened(url, name),
        "fork-used" => fork_used(url, name),
        #[cfg(feature = "redis")]
        "fork-on-runtime" => fork_on_runtime(url, name),
        "drop-votes" => drop_votes(url, name),
        _ => panic!("unknown order {order:?}"),
    });
}

const STARTED: &str = "rules::entry_point";

/// The network is slow, so the program has to wait for its releases.
fn ended_program_holds_nothing<S: Server>() {
    let wire = Proxy::with_delay(S::shared().addrs()[0], Duration::from_millis(5)).unwrap();
    let (slow, direct) = (S::url_at(&[wire.addr()]), locks(&S::shared_url()));
    ended_program_leaves_nothing(STARTED, &slow, &unique(), &direct);
}

fn forked_child_can_use_opened_locks<S: Server>() {
    run(STARTED, "fork-opened", &S::shared_url(), &unique());
}

fn forked_child_leaves_parents_lease<S: Server>() {
    run(STARTED, "fork-used", &S::shared_url(), &unique());
}

/// Opens a lock and then forks, like a program that reads its settings and then becomes a daemon.
fn fork_opened(url: &str, name: &str) {
    let lock = locks(url).mutex(name).unwrap();
    assert!(in_a_child(|| lock.try_lock().optional().unwrap().is_some()));
}

/// A forked child does not have its parent's leases. But the child can use the lock objects that
/// its parent has opened, except with ZooKeeper.
fn fork_used(url: &str, name: &str) {
    let locks = locks(url);
    let other = locks.mutex(&format!("{name}-2")).unwrap();
    let lock = locks.mutex(name).unwrap().with_ttl(LONG).unwrap();
    let mut lease = Some(lock.lock().unwrap());
    let mut waiting = Some(lock.request(Deadline::NEVER));
    assert!(in_a_child(|| {
        let inherited = lease.take().unwrap();
        assert_eq!(inherited.renew().unwrap_err().kind(), ErrorKind::Unsupported);
        assert_eq!(inherited.release().unwrap_err().kind(), ErrorKind::Unsupported);
        assert!(block_on(waiting.take().unwrap()).is_err());
        #[cfg(feature = "zookeeper")]
        if url.starts_with("zk:") {
            let refused =
                [lock.try_lock().optional().unwrap_err(), ZooKeeper::new(url).unwrap_err()];
            return refused.iter().all(|error| error.kind() == ErrorKind::Unsupported);
        }
        // The parent still holds its lock. The child can take another lock, and so can a
        // grandchild.
        let soon = Deadline::after(Duration::from_millis(100));
        lock.try_lock().optional().unwrap().is_none()
            && lock.lock_until(soon).optional().unwrap().is_none()
            && other.lock().unwrap().release().is_ok()
            && in_a_child(|| other.lock().unwrap().release().is_ok())
            && self::locks(url).mutex(name).unwrap().try_lock().optional().unwrap().is_none()
    }));
    // This child ends without using its copy of the lease.
    assert!(in_a_child(|| true));
    let lease = lease.unwrap();
    lease.renew().expect("the parent should still have its lease and its connection");
    drop(waiting);
    release(lease);
    release(other.lock().unwrap());
}

#[cfg(feature = "redis")]
#[test]
fn forked_child_runs_its_own_runtime() {
    run(STARTED, "fork-on-runtime", &testbed::Redis::shared_url(), &unique());
}

/// These locks do their I/O on the parent's runtime. No thread of a forked child runs that runtime,
/// so the child gets an error.
#[cfg(feature = "redis")]
fn fork_on_runtime(url: &str, name: &str) {
    let runtime = runtime();
    let lock = Locks::on(runtime.handle(), Redis::new(url).unwrap()).mutex(name).unwrap();
    let used = async { lock.lock_async().await.unwrap().release_async().await };
    runtime.block_on(used).unwrap();
    assert!(in_a_child(|| {
        let refused = lock.try_lock().optional().unwrap_err();
        assert_eq!(refused.kind(), ErrorKind::Unsupported, "{refused}");
        let refused = runtime.block_on(lock.try_lock_async()).optional().unwrap_err();
        refused.kind() == ErrorKind::Unsupported
    }));
}

/// In Redlock, each of five servers grants its own lease, called a vote. Here, two servers are so
/// far away that their votes arrive after the program has released the lock.
#[cfg(feature = "redis")]
#[test]
fn ended_program_leaves_no_votes() {
    let masters = Masters::with_delays([Duration::ZERO; 5]);
    // The servers join the quorum.
    release(masters.lock().lock().unwrap());
    let far = masters.behind([0, 0, 0, 20, 20].map(Duration::from_millis));
    run(STARTED, "drop-votes", &far.url(), "job");
    masters.nothing_is_left_on(&[0, 1, 2, 3, 4]);
}

fn drop_votes(urls: &str, name: &str) {
    let locks = locks(urls);
    // The call of `inspect` opens a connection to each server.
    locks.inspect(name).unwrap();
    drop(locks.mutex(name).unwrap().with_ttl(LONG).unwrap().lock().unwrap());
}
