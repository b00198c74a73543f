//! A server may block an account after a few denials. So a call stops at its first rejected login.

use std::net::SocketAddr;

use testbed::{Etcd, MariaDb, Postgres, Proxy, Redis};

use super::PROCESSORS;
use super::common::lockset;

const CALLS: [&str; 7] = [
    "run",
    "run -v",
    "run -w 3",
    "run --wait-for-server",
    "once --every 1h",
    "once --every 1h -v -w 20 --wait-for-server",
    "lead -v",
];

#[test]
fn redis_is_asked_once() {
    let server = Redis::start().unwrap();
    each_call_logs_in(1, "redis://app:wrong@ADDRESS", server.addr());
}

#[test]
fn postgres_is_asked_once() {
    let server = Postgres::start().unwrap();
    for leases in ["", "?leases=rows"] {
        each_call_logs_in(
            1,
            &format!("postgres://stranger:wrong@ADDRESS/postgres{leases}"),
            server.addr(),
        );
    }
}

#[test]
fn etcd_is_asked_once() {
    let server = Etcd::start().unwrap();
    server.require_login("secret").unwrap();
    each_call_logs_in(1, "etcd://root:wrong@ADDRESS", server.addr());
}

/// Before its first session, a store cannot know whether its login method needs a second try.
#[test]
fn mariadb_is_asked_twice_with_a_password() {
    let server = MariaDb::start().unwrap();
    each_call_logs_in(2, "mysql://lockset:wrong@ADDRESS/lockset?ssl-mode=DISABLED", server.addr());
    each_call_logs_in(1, "mysql://lockset@ADDRESS/lockset?ssl-mode=DISABLED", server.addr());
}

fn each_call_logs_in(times: usize, url: &str, server: SocketAddr) {
    let _shared = PROCESSORS.acquire(1).unwrap();
    for call in CALLS {
        let wire = Proxy::start(server).unwrap();
        let lock = url.replace("ADDRESS", &wire.addr().to_string()) + "#job";
        let words: Vec<_> = call.split(' ').chain([&*lock, "true"]).collect();
        let done = lockset(&words);
        assert_eq!(done.status.code(), Some(77), "{call}: {done:?}");
        assert_eq!(wire.traffic().len(), times, "{call} {url}");
    }
}
