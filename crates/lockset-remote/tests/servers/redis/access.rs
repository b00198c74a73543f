//! Who may use a Redis server, and what is refused: permissions, passwords, names and TLS.

use std::collections::BTreeSet;
use std::io::{Read as _, Write as _};
use std::net::TcpListener;
use std::thread;
use std::time::Duration;

use lockset_api::{Deadline, Error, ErrorKind, Optional, block_on};
use lockset_remote::{LeaseStore as _, Locks, redis::Redis};
use testbed::{RedisCluster, eventually};

use super::server;
use crate::common::store::request;
use crate::server::{LONG, Server as _, job, locks, named, refused, release, runtime};

/// The parameters with which a user does without `INFO`.
pub(crate) const WITHOUT_INFO: &str = "?eviction=allow&hold_back=off";

#[test]
#[ignore = "slow: cargo xtask prove"]
fn documented_permissions_are_exact() {
    let server = server();
    let addr = server.addr();
    let rules = documented_rules();
    assert!(rules.len() > 15, "{rules:?}");
    server.add_user("all", "secret", &rules).unwrap();
    use_every_operation(&format!("redis://all:secret@{addr}")).unwrap();

    // Each round first clears the server. So the client has to load the scripts again, and finds no
    // locks that an earlier round left behind. `+cluster|slots` is needed only in a cluster.
    for missing in rules.iter().filter(|rule| **rule != "+cluster|slots") {
        server.command(&["SCRIPT", "FLUSH"]).unwrap();
        server.command(&["FLUSHALL"]).unwrap();
        server.settle().unwrap();
        let rest: Vec<_> = rules.iter().copied().filter(|rule| rule != missing).collect();
        server.add_user("few", "secret", &rest).unwrap();
        let done = use_every_operation(&format!("redis://few:secret@{addr}"));
        let error = done.expect_err(missing);
        assert_eq!(error.kind(), ErrorKind::Denied, "without {missing}: {error:?}");
        let said = format!("{error:?}").to_lowercase();
        let names_it = ["permission", "can't run this command", "can't access"]
            .iter()
            .any(|it| said.contains(it));
        assert!(names_it, "without {missing}: {error:?}");
        assert!(!said.contains("secret"), "{said}");
    }
    let unique: BTreeSet<_> = rules.iter().collect();
    assert_eq!(unique.len(), rules.len());
}

#[test]
fn cluster_needs_one_more_permission() {
    let cluster = RedisCluster::own();
    let rules = documented_rules();
    let [first, ..] = cluster.addrs();
    let use_without = |missing: &str| {
        let rest: Vec<_> = rules.iter().copied().filter(|rule| *rule != missing).collect();
        (0..3).for_each(|node| cluster.node(node).add_user("me", "secret", &rest).unwrap());
        use_every_operation(&format!("redis+cluster://me:secret@{first}"))
    };
    use_without("nothing").unwrap();
    assert_eq!(use_without("+cluster|slots").unwrap_err().kind(), ErrorKind::Denied);
}

#[test]
fn wrong_password_is_denied_and_not_shown() {
    let server = server();
    server.add_user("me", "secret", &documented_rules()).unwrap();
    let url = format!("redis://me:hunter2@{}", server.addr());
    refused(use_every_operation(&url), ErrorKind::Denied, "");
}

#[test]
fn refusals_are_denied_with_reason() {
    let server = server();
    let denied = |url: &str, part: &str| {
        refused(job(url, LONG).lock(), ErrorKind::Denied, part);
    };
    // Another program uses the lock's key.
    server.command(&["SET", "lockset:{job}", "a string"]).unwrap();
    denied(&server.url(), "another program uses the key of this lock");
    server.command(&["DEL", "lockset:{job}"]).unwrap();
    server.command(&["HSET", "lockset:{job}", "field", "no record of a holder"]).unwrap();
    denied(&server.url(), "refused");
    server.command(&["DEL", "lockset:{job}"]).unwrap();
    server.command(&["CONFIG", "SET", "requirepass", "hunter2"]).unwrap();
    denied(&server.url(), "NOAUTH");
    denied(&format!("redis://:wrong@{}", server.addr()), "refused");
}

/// A Redis that is used as a cache evicts keys when its memory is full, locks included.
#[test]
fn evicting_server_is_refused() {
    let server = server();
    let set = |name, value| server.command(&["CONFIG", "SET", name, value]).unwrap();
    set("maxmemory-policy", "volatile-lru");
    // Without a memory limit, nothing is evicted.
    assert!(job(&server.url(), LONG).lock().is_ok());
    set("maxmemory", "100mb");
    let said = refused(job(&server.url(), LONG).lock(), ErrorKind::Denied, "volatile-lru");
    assert!(said.contains("noeviction") && said.contains("?eviction=allow"), "{said}");
    assert!(job(&format!("{}?eviction=allow", server.url()), LONG).lock().is_ok());
    let allowed = Locks::new(Redis::new(&server.url()).unwrap().allow_eviction());
    assert!(allowed.mutex("job").unwrap().lock().is_ok());

    set("maxmemory-policy", "noeviction");
    assert!(job(&server.url(), LONG).lock().is_ok());
}

/// Without `INFO`, Lockset sees neither eviction nor a restart. Each risk has to be accepted.
#[test]
fn user_without_info_is_refused() {
    let servers = [server(), server(), server()];
    let urls = |query: &str| {
        servers.each_ref().map(|it| format!("redis://me:secret@{}{query}", it.addr()))
    };
    for server in &servers {
        server.add_user("me", "secret", &["~*", "&*", "+@all", "-@dangerous"]).unwrap();
    }
    for query in ["", "?eviction=allow", "?hold_back=off"] {
        for url in [urls(query)[0].clone(), urls(query).join(",")] {
            let said = refused(job(&url, LONG).lock(), ErrorKind::Denied, "+info");
            assert!(said.contains(WITHOUT_INFO), "{said}");
        }
    }
    release(job(&urls(WITHOUT_INFO)[0], LONG).lock().unwrap());
    release(named(&urls(WITHOUT_INFO).join(","), "other", LONG).lock().unwrap());
}

#[test]
fn user_who_loses_info_is_refused() {
    let server = server();
    server.add_user("me", "secret", &["~*", "&*", "+@all"]).unwrap();
    let lock = job(&format!("redis://me:secret@{}", server.addr()), LONG);
    release(lock.lock().unwrap());
    server.command(&["ACL", "SETUSER", "me", "-info"]).unwrap();
    refused(lock.lock(), ErrorKind::Denied, "+info");
}

#[test]
#[ignore = "slow: cargo xtask prove"]
fn open_connection_notices_eviction() {
    let server = server();
    let lease = job(&server.url(), Duration::from_secs(10)).lock().unwrap();
    for (name, value) in [("maxmemory", "100mb"), ("maxmemory-policy", "volatile-lru")] {
        server.command(&["CONFIG", "SET", name, value]).unwrap();
    }
    assert!(lease.lost().wait(Deadline::after(LONG * 2)).is_some());
    refused(lease.release(), ErrorKind::Lost, "volatile-lru");
}

#[test]
fn evicting_cluster_is_refused() {
    let cluster = RedisCluster::own();
    for node in 0..3 {
        for (name, value) in [("maxmemory", "100mb"), ("maxmemory-policy", "allkeys-lru")] {
            cluster.node(node).command(&["CONFIG", "SET", name, value]).unwrap();
        }
    }
    let url = RedisCluster::url_at(&cluster.addrs());
    let error = job(&url, LONG).lock().unwrap_err();
    assert!(error.to_string().contains("allkeys-lru"), "{error}");
    assert!(job(&format!("{url}?eviction=allow"), LONG).lock().is_ok());
}

/// The server quotes the arguments of a command that it does not know, and cuts them short.
#[test]
fn missing_hello_is_explained_without_password() {
    let server = testbed::Redis::start_with(&["--rename-command", "HELLO", ""]).unwrap();
    let user = "u".repeat(105);
    for login in [":hunter2".to_owned(), format!("{user}:hunter2-and-much-more")] {
        let url = format!("redis://{login}@{}", server.addr());
        let sentinel = format!("redis+sentinel://{}/m?sentinel_password=hunter2", server.addr());
        let cluster = url.replace("redis:", "redis+cluster:");
        for url in [format!("client+{url}"), url, sentinel, cluster] {
            let error = job(&url, LONG).lock().unwrap_err();
            assert!(!format!("{error:?}").contains("hunt"), "{error:?}");
            refused(Err::<(), _>(error), ErrorKind::Denied, "RESP3");
        }
    }
}

#[test]
fn every_password_is_redacted() {
    let client = redis::Client::open("redis://:hunter1@h").unwrap();
    for store in [
        Redis::new("redis://:hunter1@h"),
        Redis::new("redis+unix:///s?password=hunter1"),
        Redis::new("redis+sentinel://h/m?sentinel_password=hunter1"),
        Redis::new("redis+sentinel://:hunter1@h/m"),
        Redis::sentinel(&["redis://g", "redis://:hunter1@h"], "m"),
        Redis::sentinel(&["redis://h"], "redis://:hunter1@m"),
        Redis::new("redis+cluster://:hunter1@g,h"),
        Ok(Redis::from_client(&client)),
    ] {
        let store = store.unwrap();
        let mut text = "no such password: hunter1".to_owned();
        store.redact(&mut text);
        assert!(!text.contains("hunter1"), "{store:?}");
    }
}

#[test]
fn eval_replaces_missing_script_command() {
    let server = testbed::Redis::start_with(&["--rename-command", "SCRIPT", ""]).unwrap();
    use_every_operation(&server.url()).unwrap();
}

/// Such a replica accepts writes, but its master never sees them.
#[test]
fn writable_replica_grants_and_renews_nothing() {
    let server = testbed::Redis::start_with(&["--replica-read-only", "no"]).unwrap();
    server.add_user("me", "secret", &[&documented_rules()[..], &["-info"]].concat()).unwrap();
    let mut urls = vec![server.url(), format!("redis://me:secret@{}{WITHOUT_INFO}", server.addr())];
    if cfg!(feature = "redis-connection-manager") {
        urls.extend(urls.clone().iter().map(|url| format!("manager+{url}")));
    }
    let closed = testbed::ClosedPort::take().unwrap();
    let port = closed.addr().unwrap().port().to_string();
    for url in urls {
        let locks = locks(&url);
        let lock = |name| locks.mutex(name).unwrap().with_ttl(LONG).unwrap();
        let held = lock("job").lock().unwrap();
        server.command(&["REPLICAOF", "127.0.0.1", &port]).unwrap();
        refused(held.renew(), ErrorKind::Unavailable, "replica");
        refused(lock("other").try_lock().optional(), ErrorKind::Unavailable, "replica");
        server.command(&["REPLICAOF", "NO", "ONE"]).unwrap();
        server.settle().unwrap();
        held.release().unwrap();
    }
}

/// The URL has the port of a web server.
#[test]
fn other_kind_of_server_is_refused() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("redis://{}", listener.local_addr().unwrap());
    let web_server = thread::spawn(move || {
        let (mut client, _) = listener.accept().unwrap();
        assert_ne!(client.read(&mut [0; 1024]).unwrap(), 0);
        client.write_all(b"HTTP/1.1 400 Bad Request\r\n\r\n").unwrap();
        client
    });
    let store = Redis::new(&url).unwrap();
    let error = runtime().block_on(store.attempt(&request(LONG), Duration::ZERO)).unwrap_err();
    assert!(error.to_string().starts_with("the server refused"), "{error}");
    drop(web_server.join().unwrap());
}

#[test]
fn name_that_splits_keys_is_refused() {
    refused(locks("redis://127.0.0.1:1").mutex("}x"), ErrorKind::InvalidName, "");
    refused(Redis::new("http://127.0.0.1"), ErrorKind::Config, "");
}

#[test]
fn unix_socket_has_the_same_locks() {
    let server = server();
    let held = job(&server.url(), LONG).lock().unwrap();
    let by_socket = job(&format!("redis+unix://{}/socket", server.dir().display()), LONG);
    assert!(by_socket.try_lock().optional().unwrap().is_none());
    drop(held);
    assert!(by_socket.lock().is_ok());
}

#[cfg(feature = "redis-tls")]
mod tls {
    use std::fs;

    use testbed::RedisTls;

    use super::*;

    fn server() -> RedisTls {
        RedisTls::start().unwrap_or_else(|error| panic!("{error}"))
    }

    #[test]
    fn only_given_roots_are_trusted() {
        let [server, stranger] = [server(), server()];
        let trusting = |of: &RedisTls| {
            let roots = fs::read(of.authority()).unwrap();
            let store = Redis::new(&server.url()).unwrap();
            Locks::new(store.with_root_certificates(&roots).unwrap())
        };
        crate::server::use_every_operation(&trusting(&server));
        let strange = trusting(&stranger).mutex("job").unwrap();
        refused(strange.lock(), ErrorKind::Unavailable, "ertificate");
        // The system's root certificates do not include the test server's root certificate.
        refused(job(&server.url(), LONG).lock(), ErrorKind::Unavailable, "");
    }

    #[test]
    fn bad_roots_and_plain_servers_are_refused() {
        let server = server();
        let roots = fs::read(server.authority()).unwrap();
        let damaged = b"-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n";
        for (url, roots) in
            [(server.server().url(), &roots[..]), (server.url(), b""), (server.url(), damaged)]
        {
            let store = Redis::new(&url).unwrap().with_root_certificates(roots);
            refused(store, ErrorKind::Config, "");
        }
        let plain = job(&format!("redis://{}", server.addr()), LONG);
        let error = plain.lock().map(drop).unwrap_err();
        assert!(error.to_string().contains("rediss://"), "{error}");
    }
}

#[cfg(not(feature = "redis-tls"))]
#[test]
fn missing_tls_names_its_feature() {
    refused(Redis::new("rediss://host"), ErrorKind::Unsupported, "`redis-tls`");
}

/// The permissions in the documentation of Lockset's Redis module: all words in backticks that
/// begin with `~`, `&` or `+`.
pub(super) fn documented_rules() -> Vec<&'static str> {
    let text = include_str!("../../../src/servers/redis/manual.md");
    let (_, text) = text.split_once("# Permissions").unwrap();
    let (text, _) = text.split_once("In special cases").unwrap();
    let quoted = text.split('`').skip(1).step_by(2);
    let words = quoted.flat_map(str::split_whitespace);
    words.filter(|word| word.starts_with(['~', '&', '+'])).collect()
}

fn use_every_operation(url: &str) -> Result<(), Error> {
    let locks = Locks::new(Redis::new(url)?);
    // A missing permission may keep the server from notifying the waiter. The waiter then tries
    // again only when the lease could have expired. So the TTL is short.
    let lock = locks.mutex("job")?.with_ttl(Duration::from_secs(5))?;
    let held = lock.lock()?;
    held.renew()?;
    let waiting = lock.request(Deadline::after(LONG));
    let waiting = thread::spawn(|| block_on(waiting));
    let mut waits = Ok(0);
    eventually("the waiter is queued or refused", || {
        waits = locks.inspect("job").map(|status| status.waiters.len());
        !matches!(waits, Ok(0)) || waiting.is_finished()
    });
    waits?;
    let released = held.release();
    let next = waiting.join().unwrap().optional()?.expect("the waiter did not get the lock");
    let both = locks.mutex_of_all(&["{a}1", "{a}2"])?.lock()?;
    released.and(next.release()).and(both.release())
}
