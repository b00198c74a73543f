//! A host's name has two addresses, and the server at the first is of no use.
//!
//! Each client is a child process with an `/etc/hosts` of its own. The name is `localhost`, because
//! the servers' certificates have that name, and neither of the addresses.

use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::os::fd::AsRawFd;
use std::process::Command;
use std::{env, fs};

use tempfile::NamedTempFile;
use testbed::Proxy;

use crate::fitting::value;
use crate::server::{LONG, Server, named, release};

const FIRST: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 2);
const SECOND: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 3);

#[cfg(feature = "etcd-tls")]
#[test]
#[cfg_attr(not(feature = "_namespace-tests"), ignore = "needs namespaces")]
fn etcd_is_found() {
    let server = testbed::EtcdTls::start().unwrap();
    is_found(&format!("etcds://HOST?cacert={}", value(server.authority())), server.addr());
    // The first server accepts the connection, and hangs.
    let hung = testbed::Etcd::own();
    hung.pause().unwrap();
    is_found_beside("etcd://HOST", hung.addr(), testbed::Etcd::shared().addr());
}

#[cfg(feature = "mysql-tls")]
#[test]
#[cfg_attr(not(feature = "_namespace-tests"), ignore = "needs namespaces")]
fn mysql_is_found() {
    let server = testbed::MariaDbTls::start().unwrap();
    let url = "mysql://lockset:secret@HOST/lockset";
    let roots = value(server.authority());
    is_found(&format!("{url}?ssl-mode=VERIFY_IDENTITY&ssl-ca={roots}"), server.addr());
    crate::mysql::ask(server.server(), "SET GLOBAL read_only = 1");
    is_found_beside(url, server.addr(), testbed::MariaDb::shared().addr());
}

#[cfg(feature = "postgres-tls")]
#[test]
#[cfg_attr(not(feature = "_namespace-tests"), ignore = "needs namespaces")]
fn postgres_is_found() {
    let server = testbed::PostgresTls::start().unwrap();
    let url = "postgres://postgres@HOST/postgres";
    let roots = value(server.authority());
    is_found(&format!("{url}?sslmode=verify-full&sslrootcert={roots}"), server.addr());
    server.server().make_read_only().unwrap();
    is_found_beside(url, server.addr(), testbed::Postgres::shared().addr());
}

#[cfg(feature = "zookeeper")]
#[test]
#[cfg_attr(not(feature = "_namespace-tests"), ignore = "needs namespaces")]
fn zookeeper_is_found() {
    is_found("zk://HOST", testbed::ZooKeeper::shared().addr());
}

/// The first address refuses, and then drops packets. In the end, the second one refuses.
fn is_found(url: &str, server: SocketAddr) {
    let (_reserved, port) = reserve_port();
    let second = Proxy::start_at((SECOND, port).into(), server).unwrap();
    assert_eq!(try_lock(url, port), Ok(()));
    let _off = switched_off((FIRST, port).into());
    assert_eq!(try_lock(url, port), Ok(()));
    drop(second);
    let said = try_lock(url, port).unwrap_err();
    for ip in [FIRST, SECOND] {
        assert!(said.contains(&ip.to_string()), "{said}");
    }
}

fn is_found_beside(url: &str, useless: SocketAddr, server: SocketAddr) {
    let (_reserved, port) = reserve_port();
    let _first = Proxy::start_at((FIRST, port).into(), useless).unwrap();
    let _second = Proxy::start_at((SECOND, port).into(), server).unwrap();
    assert_eq!(try_lock(url, port), Ok(()));
}

fn reserve_port() -> (TcpListener, u16) {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let port = listener.local_addr().unwrap().port();
    (listener, port)
}

/// The kernel drops further handshakes while a listener's queue is full.
fn switched_off(address: SocketAddr) -> (TcpListener, TcpStream) {
    let listener = TcpListener::bind(address).unwrap();
    // SAFETY: the descriptor is open, and the call only shortens its queue.
    assert_eq!(unsafe { libc::listen(listener.as_raw_fd(), 0) }, 0);
    (listener, TcpStream::connect(address).unwrap())
}

/// Returns the client's output if its try has failed.
fn try_lock(url: &str, port: u16) -> Result<(), String> {
    let hosts = NamedTempFile::new().unwrap();
    fs::write(&hosts, format!("{FIRST} localhost\n{SECOND} localhost\n")).unwrap();
    let done = Command::new("unshare")
        .args(["--map-root-user", "--mount", "sh", "-c"])
        .arg(r#"mount --bind "$0" /etc/hosts && exec "$@""#)
        .args([hosts.path(), &env::current_exe().unwrap()])
        .args(["--exact", "names::client_entry_point", "--ignored", "--nocapture"])
        .env("RESOLV_MULTI", "on")
        .env(URL, url.replace("HOST", &format!("localhost:{port}")))
        .output()
        .unwrap();
    done.status.success().then_some(()).ok_or(String::from_utf8_lossy(&done.stderr).into())
}

const URL: &str = "LOCKSET_URL_WITH_NAME";

#[test]
#[ignore = "the entry point of a child process"]
fn client_entry_point() {
    let Ok(url) = env::var(URL) else { return };
    release(named(&url, "by-name", LONG).try_lock().unwrap());
}
