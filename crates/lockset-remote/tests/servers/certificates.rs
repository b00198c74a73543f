//! Home-made certificates either work, or the error says what to change.

use std::path::Path;
use std::sync::Arc;
use std::{fs, thread};

use lockset_api::{Error, ErrorKind, ErrorReason, Optional};
use lockset_remote::{LeaseStore, Locks};
use lockset_remote::{
    etcd::Etcd, mysql::Mysql, postgres::Postgres, redis::Redis, redlock::Redlock,
};
use testbed::{EtcdTls, MariaDbTls, PostgresTls, RedisTls, Tls};

use crate::fitting::value;
use crate::redis::hosted::take_all_slots;
use crate::server::{LONG, Server, job, named, refused, release, soon};

const ADDRESS: &str = "subjectAltName=IP:127.0.0.1";

#[test]
fn of_redis() {
    let server = RedisTls::start().unwrap();
    let url = server.url() + "?";
    work_or_are_explained(server, &url, Redis::new);
}

#[test]
fn of_postgres() {
    let server = PostgresTls::start().unwrap();
    let url = server.server().url() + "?sslmode=verify-full&";
    work_or_are_explained(server, &url, Postgres::new);
}

#[test]
fn of_mysql() {
    let server = MariaDbTls::start().unwrap();
    let url = server.url() + "&";
    work_or_are_explained(server, &url, Mysql::new);
}

#[test]
fn of_etcd() {
    let server = EtcdTls::start().unwrap();
    let url = server.url() + "?";
    work_or_are_explained(server, &url, Etcd::new);
}

/// A restart of ZooKeeper takes long, so one fault of each side stands for all.
#[cfg(feature = "zookeeper-tls")]
#[test]
fn of_zookeeper() {
    let server = testbed::ZooKeeperTls::start_mutual().unwrap();
    let url = server.url() + "?";
    files_of_client_work_or_are_explained(&server, &url, lockset_remote::zookeeper::ZooKeeper::new);
    for (roots, advice) in
        [(server.client_certificate(), "sslrootcert=FILE"), (server.authority(), "sslcert=FILE")]
    {
        rejected(job(&format!("{url}sslrootcert={}", roots.display()), LONG).lock(), advice);
    }
}

#[test]
fn of_sentinels_clusters_and_quorums() {
    let mut servers = [(); 3].map(|()| {
        let mut server = RedisTls::start().unwrap();
        server.reissue("server", "authority", "").unwrap();
        server.server_mut().restart().unwrap();
        server
    });
    let url = |server: &RedisTls, kind, path| {
        let roots = server.authority();
        format!("rediss{kind}://{}{path}?sslrootcert={}", server.addr(), roots.display())
    };
    for (kind, path) in [("+sentinel", "/main"), ("+cluster", "")] {
        let lock = job(&url(&servers[0], kind, path), LONG);
        rejected(lock.lock(), "version 3");
    }
    let store = |server| Arc::new(Redis::new(&url(server, "", "")).unwrap()) as Arc<dyn LeaseStore>;
    let quorum = Locks::new(Redlock::new(servers.iter().map(store).collect()).unwrap());
    rejected(quorum.mutex("job").unwrap().try_lock().optional(), "version 3");
    // A minority may be mended while the majority is down.
    servers[1..].iter_mut().for_each(|server| server.server_mut().kill().unwrap());
    assert_eq!(quorum.inspect("job").unwrap_err().reason(), None);
}

#[test]
fn cluster_that_lists_addresses_may_have_certificate_for_its_name() {
    let cluster = "--cluster-enabled yes --tls-cluster yes --cluster-announce-ip 127.0.0.1";
    let mut node = RedisTls::start_with(&cluster.split(' ').collect::<Vec<_>>()).unwrap();
    node.reissue("server", "authority", "subjectAltName=DNS:localhost").unwrap();
    node.server_mut().restart().unwrap();
    take_all_slots(node.server());
    let port = node.addr().port();
    let url = format!("rediss+cluster://localhost:{port}?cacert={}", node.authority().display());
    release(job(&url, LONG).try_lock().unwrap());
}

#[test]
fn master_needs_certificate_for_its_address_or_a_host_of_the_url() {
    let mut master = RedisTls::start().unwrap();
    let sentinel = master.start_sentinel().unwrap();
    let port = sentinel.addr().port();
    let roots = master.authority();
    let url = format!("rediss+sentinel://localhost:{port}/main?cacert={}", roots.display());
    let mut lock_with = |names| {
        master.reissue("server", "authority", names).unwrap();
        master.server_mut().restart().unwrap();
        job(&url, LONG).try_lock().optional().map(|lease| release(lease.unwrap()))
    };
    lock_with(ADDRESS).unwrap();
    lock_with("subjectAltName=DNS:localhost").unwrap();
    rejected(lock_with("subjectAltName=DNS:other.example"), "DNS:HOST");
}

/// The sentinel answers, so a caller would wait for a master that is only down.
#[test]
fn waiter_does_not_wait_for_a_master_whose_certificate_is_rejected() {
    let mut master = RedisTls::start().unwrap();
    let sentinel = master.start_sentinel().unwrap();
    master.reissue("server", "authority", "subjectAltName=DNS:other.example").unwrap();
    master.server_mut().restart().unwrap();
    let roots = master.authority();
    let url = format!("rediss+sentinel://{}/main?cacert={}", sentinel.addr(), roots.display());
    let deadline = soon();
    rejected(job(&url, LONG).lock_until(deadline).optional(), "DNS:HOST");
    assert!(!deadline.has_passed());
}

#[test]
fn client_certificate_that_the_server_does_not_trust_has_a_reason() {
    fn is_rejected<S>(server: &Tls<S>, url: &str) {
        let own = server.reissue("client", "client", "basicConstraints=CA:FALSE").unwrap();
        let [roots, own, key] = [server.authority(), own, server.client_key()].map(value);
        let url = format!("{url}sslrootcert={roots}&sslcert={own}&sslkey={key}");
        rejected(job(&url, LONG).lock(), "certificate");
    }
    let redis = RedisTls::start_with(&["--tls-auth-clients", "yes"]).unwrap();
    let postgres = PostgresTls::start().unwrap();
    let mysql = MariaDbTls::start().unwrap();
    let etcd = EtcdTls::start_mutual().unwrap();
    thread::scope(|scope| {
        scope.spawn(|| is_rejected(&redis, &(redis.url() + "?")));
        scope.spawn(|| is_rejected(&postgres, &(postgres.url() + "&")));
        scope.spawn(|| is_rejected(&mysql, &(mysql.url() + "&")));
        scope.spawn(|| is_rejected(&etcd, &(etcd.url() + "?")));
    });
}

fn rejected<T>(answer: Result<T, Error>, advice: &str) {
    let error = answer.map(drop).expect_err(advice);
    assert_eq!(error.reason(), Some(ErrorReason::Certificate), "{error}");
    refused(Err::<(), _>(error), ErrorKind::Unavailable, advice);
}

/// `url` ends where a parameter can follow.
fn work_or_are_explained<S: Server, T>(
    mut server: Tls<S>,
    url: &str,
    open: fn(&str) -> Result<T, Error>,
) {
    files_of_client_work_or_are_explained(&server, url, open);
    let mut lock_with = |signer: &str, extensions: &str| {
        let roots = server.reissue("server", signer, extensions).unwrap();
        let roots = roots.with_file_name(format!("{signer}.crt"));
        server.server_mut().restart().unwrap();
        // After its restart, a server may hold back the locks that it has known.
        named(&format!("{url}sslrootcert={}", roots.display()), "unused", LONG).lock()
    };
    for (signer, extensions, advice) in [
        ("authority", "", "version 3"),
        ("authority", "basicConstraints=CA:FALSE", "subjectAltName=DNS:HOST"),
        ("server", &format!("{ADDRESS}\nbasicConstraints=CA:TRUE"), "CA:FALSE"),
    ] {
        rejected(lock_with(signer, extensions), advice);
    }
    // A self-signed certificate that follows the advice.
    release(lock_with("server", &format!("{ADDRESS}\nbasicConstraints=CA:FALSE")).unwrap());
}

fn files_of_client_work_or_are_explained<S, T>(
    server: &Tls<S>,
    url: &str,
    open: fn(&str) -> Result<T, Error>,
) {
    let url_with = |save: fn(String) -> Vec<u8>| {
        let saved = |path: &Path| {
            let copy = format!("{}.saved", path.display());
            let text = fs::read_to_string(path).unwrap().replace('\n', "\r\n");
            fs::write(&copy, save(format!("\u{feff}{text}"))).unwrap();
            copy
        };
        let roots = saved(&server.authority());
        let certificate = saved(&server.client_certificate());
        let key = saved(&server.client_key());
        format!("{url}sslrootcert={roots}&sslcert={certificate}&sslkey={key}")
    };
    release(job(&url_with(String::into_bytes), LONG).lock().unwrap());
    let wide = url_with(|text| text.encode_utf16().flat_map(u16::to_le_bytes).collect());
    refused(open(&wide), ErrorKind::Config, "UTF-8");
    server.reissue("client", "authority", "").unwrap();
    refused(open(&url_with(String::into_bytes)), ErrorKind::Config, "version 3");
}
