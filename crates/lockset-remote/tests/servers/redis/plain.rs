//! Locks that are plain keys, as other programs set them with `SET NAME ID NX PX TTL`.

use std::io;
use std::net::SocketAddr;
use std::process::{Command, Stdio};
use std::sync::LazyLock;
use std::time::Duration;

use lockset_api::{Deadline, End, ErrorKind, Fence, Loss, Optional};
use lockset_remote::backend::{Attempt, Memory};
use lockset_remote::{LeaseStore as _, Locks, Withdrawn, redis::Redis};
use redis::Commands as _;
use testbed::{Direction, Redis as Server, RedisCluster};

use super::{admin, server};
use crate::common::loss_of;
use crate::common::store::{self, BRIEF, granted, request, votes};
use crate::server::{
    LONG, Server as _, behind, hand_over, job, locks, refused, release, runtime, soon,
};

store::tests!(open(); request_owns_only_its_grant expired_lease_is_not_renewed);

#[test]
fn lock_is_the_key_of_its_name() {
    let server = server();
    let mut other = admin(&server);
    let locks = locks(&url(&server));
    let lock = locks.mutex("lock:job").unwrap().with_ttl(LONG).unwrap().with_note("nightly");
    let lease = lock.lock().unwrap();
    let status = locks.inspect("lock:job").unwrap();
    let holder = &status.holders[0];
    assert_eq!(status.fence, Some(lease.fence()));
    assert_eq!(holder.note.as_deref(), Some("nightly"));
    assert!(holder.holder.contains("pid"), "{holder:?}");
    assert_eq!(other.get::<_, String>("lock:job").unwrap(), holder.id.to_string());
    assert!(!other.set_nx::<_, _, bool>("lock:job", "other").unwrap());

    for key in keys(&server).iter().filter(|key| key.contains("job")) {
        other.expire::<_, ()>(key, 10).unwrap();
    }
    lease.renew().unwrap();
    for key in keys(&server).iter().filter(|key| key.contains("job")) {
        assert!(other.ttl::<_, i64>(key).unwrap() > 10, "{key} was not renewed");
    }
    release(self::locks(&url(&server)).resume(lease.into_ticket()).unwrap());
    assert_eq!(keys(&server), ["lockset:plain:fence"]);
}

#[test]
fn foreign_key_is_a_holder_and_stays_as_it_is() {
    let (store, server) = open();
    let locks = locks(&url(&server));
    let runtime = runtime();
    let mut other = admin(&server);
    for (command, expires) in [
        (&["SET", "job", "hunter2", "EX", "600"][..], true),
        (&["SET", "job", "0123456789abcdef0123456789abcdef"], false),
        (&["SET", "job", ""], false),
        (&["HSET", "job", "hunter2", "1"], false),
    ] {
        server.command(command).unwrap();
        let before: Vec<u8> = redis::cmd("DUMP").arg("job").query(&mut other).unwrap();
        assert!(
            locks.mutex("job").unwrap().try_lock().optional().unwrap().is_none(),
            "{command:?}"
        );
        let mut stranger = request(LONG);
        stranger.names = ["job".parse().unwrap()].into();
        assert_eq!(runtime.block_on(store.release(&stranger)).unwrap(), Withdrawn::NotHeld);

        let status = locks.inspect("job").unwrap();
        assert_eq!(status.holders[0].holder, "another program");
        assert_eq!(status.holders[0].remaining < Duration::MAX, expires);
        assert!(!format!("{status:?}").contains("hunter2"));
        refused(locks.revoke("job", status.holders[0].id), ErrorKind::Denied, "another program");
        assert_eq!(redis::cmd("DUMP").arg("job").query::<Vec<u8>>(&mut other).unwrap(), before);

        let waiting = locks.mutex("job").unwrap().request(soon());
        server.command(&["DEL", "job"]).unwrap();
        release(crate::server::granted(waiting));
    }
}

#[test]
fn holder_learns_that_another_program_has_its_key() {
    let server = server();
    let locks = locks(&url(&server));
    let lock = locks.mutex("job").unwrap().with_ttl(LONG).unwrap();
    let revoked = lock.lock().unwrap();
    let id = locks.inspect("job").unwrap().holders[0].id;
    assert_eq!(locks.revoke("job", id).unwrap(), Withdrawn::Freed);
    let lease = lock.lock().unwrap();
    assert!(lease.fence() > revoked.fence());

    server.command(&["SET", "job", "other"]).unwrap();
    assert_eq!(locks.inspect("job").unwrap().holders[0].holder, "another program");
    lease.renew().unwrap_err();
    assert_eq!(lease.lost().wait(Deadline::NEVER), Some(End::Lost(Loss::Revoked)));
    assert_eq!(loss_of(lease.release()), Loss::Revoked);
    assert_eq!(server.command(&["PTTL", "job"]).unwrap(), ":-1\r\n");
}

#[test]
fn fence_rises_although_free_locks_leave_no_key() {
    let server = server();
    let locks = locks(&url(&server));
    // A fence as from a clock that was a century ahead.
    let ahead = 4_900_000_000_000_000_u64;
    server.command(&["SET", "lockset:plain:fence", &ahead.to_string()]).unwrap();
    for n in 1..=100 {
        let lease = locks.mutex(&format!("job/{}", n % 50)).unwrap().lock().unwrap();
        assert_eq!(lease.fence().value(), ahead + n);
        release(lease);
    }
    assert_eq!(keys(&server), ["lockset:plain:fence"]);
}

#[test]
fn repeated_attempt_gets_the_same_fence() {
    let (store, _server) = open();
    let runtime = runtime();
    let request = request(LONG);
    let attempt = || granted(runtime.block_on(store.attempt(&request, LONG)).unwrap());
    assert_eq!(attempt(), attempt());
}

#[test]
fn late_attempt_takes_nothing_after_release() {
    let server = Plain::<1>::own();
    let (proxy, url) = behind(&server);
    let lock = job(&url, LONG);
    release(lock.lock().unwrap());
    proxy.hold_message(0, Direction::Requests);
    release(lock.lock().unwrap());
    assert!(proxy.let_go());
    assert_eq!(lock.locks().inspect("job").unwrap().holders, []);
}

#[test]
fn server_can_vote_in_a_quorum() {
    let (store, _server) = open();
    let runtime = runtime();
    let mut vote = request(LONG);
    vote.floor = Some(Fence::new(1));
    assert_eq!(runtime.block_on(store.attempt(&vote, LONG)).unwrap(), Attempt::Stranger);
    runtime.block_on(store.enroll(Duration::ZERO, Memory::new(Fence::new(5), BRIEF))).unwrap();
    votes(&runtime, &store);
    assert_eq!(runtime.block_on(store.recall()).unwrap().unwrap().longest, LONG);
}

#[test]
fn locks_that_one_key_cannot_be_are_refused() {
    let locks = locks("redis://127.0.0.1:1?keys=plain");
    refused(locks.rw_lock("job"), ErrorKind::Unsupported, "keys=plain");
    refused(locks.semaphore("job", 2), ErrorKind::Unsupported, "keys=plain");
    refused(locks.mutex_of_all(&["a", "b"]), ErrorKind::Unsupported, "keys=plain");
    for name in ["lockset:job", "lockset:{job}", "shop:lockset:recent"] {
        refused(locks.mutex(name), ErrorKind::InvalidName, "keys=plain");
    }
    let split = self::locks("redis://127.0.0.1:1?keys=plain&prefix=lockset:");
    refused(split.mutex("member"), ErrorKind::InvalidName, "keys=plain");
    assert_eq!(split.label(), "redis://127.0.0.1:1?keys=plain&prefix=lockset:");
}

#[test]
fn names_with_braces_work_in_a_cluster_or_are_refused() {
    let cluster = RedisCluster::own();
    let locks =
        Locks::new(Redis::new(&RedisCluster::url_at(&cluster.addrs())).unwrap().with_plain_keys());
    for name in ["job", "{a}", "{a}/1", "a{b}c", "{", "a}{b}", "ü{ß}", "a}:{b}:holder"] {
        let lock = locks.mutex(name).unwrap();
        let held = lock.lock().unwrap();
        held.renew().unwrap();
        let node = cluster.node(cluster.node_of(name).unwrap());
        assert_eq!(node.command(&["EXISTS", name]).unwrap(), ":1\r\n", "{name}");
        assert_eq!(crate::common::list::names(&locks, ""), [name]);
        locks.record_slot(name, 1).unwrap();
        release(hand_over(held, lock.request(soon())));
    }
    for name in ["a}b", "{}", "{}{x}"] {
        refused(locks.mutex(name), ErrorKind::InvalidName, "{orders}/1");
    }
    for node in 0..3 {
        let errors = cluster.node(node).command(&["INFO", "errorstats"]).unwrap();
        assert!(!errors.contains("MOVED"), "{errors}");
    }
}

#[test]
fn release_wakes_the_waiters_of_redisson_if_it_may() {
    let server = server();
    let mut listener = admin(&server);
    let mut listener = listener.as_pubsub();
    listener.set_read_timeout(Some(LONG)).unwrap();
    for (name, channel) in [("job", "{job}"), ("{a}/1", "{a}/1")] {
        listener.subscribe(format!("redisson_lock__channel:{channel}")).unwrap();
        release(locks(&url(&server)).mutex(name).unwrap().lock().unwrap());
        assert_eq!(listener.get_message().unwrap().get_payload_bytes(), b"0");
    }
    server.add_user("me", "secret", &["~*", "resetchannels", "&lockset:*", "+@all"]).unwrap();
    release(job(&format!("redis://me:secret@{}?keys=plain", server.addr()), LONG).lock().unwrap());
}

/// Without `GET`, the store cannot tell whose the key is. That must not look like a lost lease.
#[test]
fn missing_command_is_no_foreign_key() {
    let server = server();
    server.add_user("me", "secret", &["~*", "&*", "+@all", "-get"]).unwrap();
    let lock = job(&format!("redis://me:secret@{}?keys=plain", server.addr()), LONG);
    refused(lock.try_lock().optional(), ErrorKind::Denied, "+get");
}

#[test]
#[cfg_attr(not(feature = "_system-tests"), ignore = "needs Python")]
fn redis_py_and_lockset_exclude_each_other() {
    compete_with_redis_py(50);
}

#[test]
#[ignore = "slow: cargo xtask prove"]
fn redis_py_and_lockset_exclude_each_other_a_thousand_times() {
    compete_with_redis_py(1000);
}

fn compete_with_redis_py(grants: u32) {
    // The server counts the holders at each moment, and has a list of each client's grants.
    let script = "
import redis, sys
server = redis.Redis.from_url(sys.argv[1])
for turn in range(int(sys.argv[2])):
    assert turn < int(sys.argv[3]) or server.blpop('lockset', 60), 'Lockset gets no turn'
    with server.lock('job', timeout=60, sleep=0.001):
        if server.incr('inside') != 1:
            server.incr('overlaps')
        server.rpush('other', turn)
        server.decr('inside')
";
    // Debian's package works only with Debian's Python, which need not be first in the search path.
    let has_it = |program: &&str| {
        let import = Command::new(program).args(["-c", "import redis"]).output();
        import.is_ok_and(|import| import.status.success())
    };
    let python = ["python3", "/usr/bin/python3"].into_iter().find(has_it);
    let python = python.expect("redis-py is missing: apt-get install python3-redis");
    let server = server();
    let mut other = Command::new(python)
        .args(["-c", script, &server.url(), &grants.to_string(), &LEAD.to_string()])
        .stdin(Stdio::null())
        .spawn()
        .unwrap();
    let lock = job(&url(&server), LONG);
    let mut judge = admin(&server);
    let mut last = None;
    for turn in 0..grants {
        if turn >= LEAD {
            let popped: Option<(String, u32)> = judge.blpop("other", LONG.as_secs_f64()).unwrap();
            assert!(popped.is_some(), "redis-py gets no turn");
        }
        let lease = lock.lock().unwrap();
        assert!(Some(lease.fence()) > last, "{} after {last:?}", lease.fence());
        last = Some(lease.fence());
        assert_eq!(judge.incr::<_, _, u32>("inside", 1).unwrap(), 1, "both hold the lock");
        judge.rpush::<_, _, ()>("lockset", turn).unwrap();
        judge.decr::<_, _, ()>("inside", 1).unwrap();
        release(lease);
    }
    assert!(other.wait().unwrap().success());
    assert_eq!(judge.get::<_, Option<u32>>("overlaps").unwrap(), None);
}

/// How many grants a client may be ahead of the other. So the clients compete throughout.
const LEAD: u32 = 10;

/// `N` servers with plain keys and a prefix, for the tests of all servers. Several are a quorum.
pub(crate) struct Plain<const N: usize = 1>([Server; N]);

macro_rules! plain {
    ($($count:literal)+) => { $(
        impl crate::server::Server for Plain<$count> {
            fn own() -> Self {
                Self([(); $count].map(|()| server()))
            }

            fn shared() -> &'static Self {
                static SHARED: LazyLock<Plain<$count>> = LazyLock::new(crate::server::warm);
                &SHARED
            }

            fn addrs(&self) -> Vec<SocketAddr> {
                self.0.iter().map(Server::addr).collect()
            }

            fn url_at(addrs: &[SocketAddr]) -> String {
                let url = |addr| format!("redis://{addr}?keys=plain&prefix=app:");
                addrs.iter().map(url).collect::<Vec<_>>().join(",")
            }

            fn pause(&self) -> io::Result<()> {
                self.0.iter().try_for_each(Server::pause)
            }

            fn resume(&self) -> io::Result<()> {
                self.0.iter().try_for_each(Server::resume)
            }

            fn restart(&mut self) -> Result<(), testbed::Error> {
                self.0.iter_mut().try_for_each(Server::restart)
            }
        }
    )+ };
}
plain!(1 3);

fn url(server: &Server) -> String {
    format!("{}?keys=plain", server.url())
}

fn open() -> (Redis, Server) {
    let server = server();
    (Redis::new(&server.url()).unwrap().with_plain_keys(), server)
}

/// Returns all keys of the server.
pub(crate) fn keys(server: &Server) -> Vec<String> {
    let mut keys: Vec<String> = admin(server).keys("*").unwrap();
    keys.retain(|key| !key.ends_with("lockset:server"));
    keys
}
