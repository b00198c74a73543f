//! The error of a store with several servers names each server that has failed. A rejected login is
//! not hidden by a server that is down.

use lockset_api::{ErrorKind, ErrorReason, Optional};
use testbed::ClosedPort;

use crate::server::{LONG, Server, job, refused};

#[cfg(feature = "redis")]
#[test]
fn of_sentinels_and_clusters() {
    let server = testbed::Redis::own();
    server.command(&["CONFIG", "SET", "requirepass", "hunter2"]).unwrap();
    for url in ["redis+cluster://:hunter3@HOSTS", "redis+sentinel://HOSTS/main"] {
        are_named(url, &server);
    }
}

#[cfg(feature = "postgres")]
#[test]
fn of_postgres() {
    are_named("postgres://unknown@HOSTS/postgres", testbed::Postgres::shared());
}

#[cfg(feature = "mysql")]
#[test]
fn of_mysql() {
    are_named("mysql://lockset:hunter3@HOSTS/lockset", testbed::MariaDb::shared());
}

#[cfg(feature = "etcd")]
#[test]
fn of_etcd() {
    let server = testbed::Etcd::own();
    server.require_login("hunter2").unwrap();
    are_named("etcd://root:hunter3@HOSTS", &server);
}

#[cfg(feature = "redis")]
#[test]
fn listed_address_is_named_with_its_lister() {
    let closed = ClosedPort::take().unwrap();
    let listed = closed.addr().unwrap();
    let port = listed.port().to_string();
    let options = ["--cluster-enabled", "yes", "--cluster-announce-port", &port];
    let node = testbed::Redis::start_with(&options).unwrap();
    crate::redis::hosted::take_all_slots(&node);
    let sentinel = testbed::RedisSentinel::start().unwrap();
    sentinel.command(&["SENTINEL", "MONITOR", "lost", "127.0.0.1", &port, "1"]).unwrap();
    for (url, advice) in [
        (format!("redis+cluster://{}", node.addr()), "cluster-announce-ip"),
        (format!("redis+sentinel://{}/lost", sentinel.addr()), "replica-announce-ip"),
    ] {
        let said = refused(job(&url, LONG).try_lock().optional(), ErrorKind::Unavailable, advice);
        assert!(said.contains(&listed.to_string()), "{said}");
    }
}

/// `url` has `HOSTS` in place of its servers, and a login that `server` rejects.
fn are_named(url: &str, server: &impl Server) {
    let closed = [(); 2].map(|()| ClosedPort::take().unwrap());
    let [one, other] = closed.each_ref().map(|port| port.addr().unwrap());
    let rejecting = server.addrs()[0];
    for (hosts, failed, reason) in [
        ([one, other], &[one, other][..], None),
        ([one, rejecting], &[rejecting], Some(ErrorReason::Login)),
        ([rejecting, one], &[rejecting], Some(ErrorReason::Login)),
    ] {
        let hosts = format!("{},{}", hosts[0], hosts[1]);
        let error = job(&url.replace("HOSTS", &hosts), LONG).try_lock().optional().unwrap_err();
        assert_eq!(error.reason(), reason, "{error}");
        let beside_url = error.to_string().replace(&hosts, "");
        assert!(failed.iter().all(|host| beside_url.contains(&host.to_string())), "{error}");
    }
}
