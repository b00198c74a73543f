//! Each store takes each usual form of address, with and without TLS.
//!
//! The servers listen on `127.0.0.1`, and a proxy gives each of them a port on `::1`.

use std::net::SocketAddr;

use lockset_api::{ErrorKind, Optional};
use lockset_remote::mysql::Mysql;
use testbed::{
    ClosedPort, Etcd, EtcdTls, MariaDb, MariaDbTls, Postgres, PostgresTls, Proxy, Redis,
    RedisSentinel, RedisTls, Tls,
};

use crate::fitting::value;
use crate::redis::hosted::take_all_slots;
use crate::server::{LONG, Server, job, named, refused, release, unique};

/// What may stand for `HOST` in a URL. `V4` and `V6` are the server's ports.
const ADDRESSES: &[&str] = &[
    "127.0.0.1:V4",
    "localhost:V4",
    "LocalHost:V4",
    "[::1]:V6",
    "[0:0:0:0:0:0:0:1]:V6",
    "[0000::0001]:V6",
    "[::FFFF:127.0.0.1]:V4",
];

/// What may also stand for `HOSTS`.
const LISTS: &[&str] = &["[::1]:V6,localhost:V4", "127.0.0.1:CLOSED,[::1]:V6"];

#[test]
fn of_redis() {
    let server = RedisTls::start().unwrap();
    all_forms_work("redis://HOST", server.server().addr());
    all_forms_work_with_tls("rediss://HOST?", &server);
    let socket = format!("unix://{}/socket", server.server().dir().display());
    are_one_lock(&server.server().url(), &socket);
    for demand in ["ssl=true".into(), format!("sslrootcert={}", value(server.authority()))] {
        let store = lockset_remote::redis::Redis::new(&format!("{socket}?{demand}"));
        refused(store, ErrorKind::Config, "socket");
    }
}

/// The node lists itself by an IPv6 address.
#[test]
fn of_a_redis_cluster() {
    let options = "--cluster-enabled yes --bind 127.0.0.1 ::1 --cluster-announce-ip ::1";
    let options = Vec::from_iter(options.split(' '));
    let node = Redis::start_with(&options).unwrap();
    take_all_slots(&node);
    all_forms_work("redis+cluster://HOSTS", node.addr());
    let node = RedisTls::start_with(&[&options[..], &["--tls-cluster", "yes"]].concat()).unwrap();
    take_all_slots(node.server());
    all_forms_work_with_tls("rediss+cluster://HOSTS?", &node);
}

/// The sentinels name the master by an IPv6 address.
#[test]
fn of_redis_sentinels() {
    let master = RedisTls::start_with(&["--bind", "127.0.0.1", "::1"]).unwrap();
    let sentinel = RedisSentinel::start().unwrap();
    let port = master.server().addr().port().to_string();
    sentinel.command(&["SENTINEL", "MONITOR", "six", "::1", &port, "1"]).unwrap();
    all_forms_work("redis+sentinel://HOSTS/six", sentinel.addr());
    let sentinel = master.start_sentinel().unwrap();
    let port = master.addr().port().to_string();
    sentinel.server().command(&["SENTINEL", "MONITOR", "six", "::1", &port, "1"]).unwrap();
    all_forms_work_with_tls("rediss+sentinel://HOSTS/six?", &sentinel);
}

/// One master is down, so the majority needs the master at `HOST`.
#[test]
fn of_a_quorum() {
    let server = RedisTls::start().unwrap();
    let other = Redis::own();
    let down = ClosedPort::take().unwrap();
    let others = format!("{},redis://{}", other.url(), down.addr().unwrap());
    all_forms_work(&format!("{others},redis://HOST"), server.server().addr());
    all_forms_work_with_tls(&format!("{others},rediss://HOST?"), &server);
}

#[test]
fn of_postgres() {
    let server = PostgresTls::start().unwrap();
    for leases in ["sessions", "rows"] {
        let url = format!("postgres://postgres@HOSTS/postgres?leases={leases}");
        all_forms_work(&url, server.addr());
        all_forms_work_with_tls(&format!("{url}&sslmode=verify-full&"), &server);
    }
}

#[test]
fn of_postgres_in_the_forms_of_libpq() {
    let server = Postgres::shared();
    let ipv6 = Proxy::start_on_ipv6(server.addr()).unwrap();
    let folder = value(server.dir());
    for rest in [
        format!("/postgres?host=::1&port={}", ipv6.addr().port()),
        format!("localhost:{}/postgres?hostaddr=::1", ipv6.addr().port()),
        format!("/postgres?host={folder}&port={}", server.addr().port()),
        format!("{folder}:{}/postgres?sslmode=require", server.addr().port()),
    ] {
        are_one_lock(&server.url(), &format!("postgres://postgres@{rest}"));
    }
}

#[test]
fn of_mysql() {
    let server = MariaDbTls::start().unwrap();
    let url = "mysql://lockset:secret@HOSTS/lockset";
    all_forms_work(url, server.addr());
    all_forms_work(&format!("{url}?ssl-mode=REQUIRED"), server.addr());
    all_forms_work_with_tls(&format!("{url}?ssl-mode=VERIFY_IDENTITY&"), &server);
}

#[test]
fn socket_of_mysql_has_no_tls() {
    let server = MariaDb::shared();
    let url = format!("{}?socket={}", server.url(), value(server.dir().join("socket")));
    are_one_lock(&server.url(), &format!("{url}&ssl-mode=PREFERRED"));
    are_one_lock(&server.url(), &url.replace(&server.addr().to_string(), ""));
    for demand in ["ssl-mode=REQUIRED", "ssl-mode=VERIFY_IDENTITY", "require_ssl=true"] {
        refused(Mysql::new(&format!("{url}&{demand}")), ErrorKind::Config, "`socket`");
    }
}

#[test]
fn error_of_mysql_names_each_address_as_the_url_does() {
    let wire = Proxy::start_on_ipv6(MariaDb::shared().addr()).unwrap();
    let url = format!("mysql://lockset:hunter2@{0},{0}/lockset", wire.addr());
    refused(
        job(&url, LONG).try_lock().optional(),
        ErrorKind::Denied,
        &format!("): {}: ", wire.addr()),
    );
}

#[test]
fn of_etcd() {
    all_forms_work("etcd://HOSTS", Etcd::shared().addr());
    all_forms_work_with_tls("etcds://HOSTS?", &EtcdTls::start().unwrap());
}

#[cfg(feature = "zookeeper")]
#[test]
fn of_zookeeper() {
    let server = testbed::ZooKeeper::own();
    all_forms_work("zk://HOSTS/app", server.addr());
    #[cfg(feature = "zookeeper-tls")]
    all_forms_work_with_tls("zks://HOSTS/app?", &testbed::ZooKeeperTls::start().unwrap());
}

/// `url` ends where a parameter can follow.
fn all_forms_work_with_tls<S>(url: &str, server: &Tls<S>) {
    all_forms_work(&format!("{url}sslrootcert={}", value(server.authority())), server.addr());
}

fn all_forms_work(url: &str, server: SocketAddr) {
    let ipv6 = Proxy::start_on_ipv6(server).expect("the system has the address ::1");
    let closed = ClosedPort::take().unwrap();
    let (mark, lists) = if url.contains("HOSTS") { ("HOSTS", LISTS) } else { ("HOST", &[][..]) };
    let usual = url.replacen(mark, &server.to_string(), 1);
    for form in ADDRESSES.iter().chain(lists) {
        let hosts = form
            .replace("V4", &server.port().to_string())
            .replace("V6", &ipv6.addr().port().to_string())
            .replace("CLOSED", &closed.addr().unwrap().port().to_string());
        are_one_lock(&usual, &url.replacen(mark, &hosts, 1));
    }
}

fn are_one_lock(usual: &str, other: &str) {
    let name = unique();
    let lease = named(other, &name, LONG).lock().unwrap_or_else(|error| panic!("{other}: {error}"));
    assert!(named(usual, &name, LONG).try_lock().optional().unwrap().is_none(), "{other}");
    release(lease);
}
