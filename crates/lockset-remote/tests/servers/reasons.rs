//! A refusal is temporary or final for the right reason, also if it comes from a proxy.

use std::io::{self, Write};
use std::net::{SocketAddr, TcpListener};
use std::thread;

use lockset_api::ErrorReason::{self, Login, Temporary};
use lockset_api::{Error, ErrorKind, Optional};

use crate::server::{LONG, Server as _, job, locks, soon};

#[cfg(feature = "redis")]
#[test]
fn of_redis() {
    let server = testbed::Redis::own();
    server.add_user("app", "permission", &["+@all", "&*"]).unwrap();
    server.command(&["CONFIG", "SET", "requirepass", "hunter2"]).unwrap();
    let addr = server.addr();
    has(&format!("redis://{addr}"), Some(Login));
    has(&format!("redis://:password@{addr}"), Some(Login));
    has(&format!("redis://:hunter2@{addr}/99"), None);
    assert!(has(&format!("redis://app:permission@{addr}"), None).contains("permission"));
    for (said, reason) in [
        ("no upstream host", Some(Temporary)),
        ("ERR max number of clients reached", Some(Temporary)),
        ("ERR invalid password", Some(Login)),
        ("ERR unknown command 'HELLO'", None),
        ("DENIED Redis is running in protected mode", None),
    ] {
        // The client may send further commands before it reads the first answer.
        has(&format!("redis://{}", answering(format!("-{said}\r\n").repeat(3).into())), reason);
    }
}

#[cfg(feature = "redis")]
#[test]
fn of_a_fenced_hash() {
    let server = testbed::Redis::own();
    let set = || {
        let mut connection = redis::Client::open(server.url()).unwrap().get_connection().unwrap();
        let hash = lockset_remote::fenced::FencedHash::new("data");
        hash.set(&mut connection, lockset_api::Fence::new(1), "value").unwrap_err()
    };
    server.command(&["CONFIG", "SET", "maxmemory", "1"]).unwrap();
    check(&set(), Some(Temporary));
    server.command(&["CONFIG", "SET", "requirepass", "hunter2"]).unwrap();
    check(&set(), Some(Login));
}

/// The relay changes each script on its way, so the server never has the one that is called.
#[cfg(feature = "redis")]
#[test]
fn script_that_is_lost_again_is_no_final_refusal() {
    use crate::rewriting::{relay, replace};
    let server = testbed::Redis::own();
    let addr = relay(server.addr(), |message| replace(message, "\nlocal ", "\nlocal\t"));
    assert!(has(&format!("redis://{addr}"), Some(Temporary)).contains("script"));
}

#[cfg(feature = "postgres")]
#[test]
fn of_pgbouncer() {
    use testbed::PgBouncer;
    let server = testbed::Postgres::shared();
    let pooler = PgBouncer::start(server, "session").unwrap();
    let url = pooler.url();
    has(&url.replace("postgres@", "unknown@"), Some(Login));
    has(&format!("{url}?options=-c%20work_mem%3D5MB"), None);
    // PgBouncer lets the next clients of this database wait.
    check(&job(&format!("{url}_unknown"), LONG).lock_until(soon()).optional().unwrap_err(), None);
}

/// Scripts play the poolers that Debian lacks, and the settings of PgBouncer that the testbed lacks.
#[cfg(feature = "postgres")]
#[test]
fn of_other_poolers() {
    let turned_away = |state, said, reason| {
        let fields = format!("SFATAL\0C{state}\0M{said}\0\0");
        let length = u32::try_from(fields.len() + 4).unwrap().to_be_bytes();
        let addr = answering([b"E", &length[..], fields.as_bytes()].concat());
        has(&format!("postgres://app:password@{addr}/app?sslmode=disable"), reason)
    };
    for (state, said, reason) in [
        ("08P01", "SASL authentication failed", Some(Login)),
        ("28P01", "password authentication failed for user \"app\"", Some(Login)),
        ("XX000", "Tenant or user not found", Some(Login)),
        ("08P01", "no such database: app", None),
        ("3D000", "database \"app\" does not exist", None),
        ("08P01", "no more connections allowed (max_client_conn)", Some(Temporary)),
        ("XX000", "(EMAXCONNSESSION) max clients reached in session mode", Some(Temporary)),
        ("57000", "pgpool is not accepting any new connections", Some(Temporary)),
    ] {
        turned_away(state, said, reason);
    }
    assert!(turned_away("08P01", "SSL required", None).contains("sslmode=verify-full"));
}

#[cfg(feature = "mysql")]
#[test]
fn of_mysql_and_its_proxies() {
    let server = testbed::MariaDb::shared();
    has(&server.url_of("lockset:password"), Some(Login));
    has(&format!("{}_unknown", server.url()), None);
    for (code, said, reason) in [
        (2003_u16, "Can't connect to remote MySQL server", Some(Temporary)),
        (9001, "Max connect timeout reached while reaching hostgroup 0", Some(Temporary)),
        (1815, "Internal error: Session creation failed", Some(Temporary)),
        (1130, "Host is not allowed to connect to this server", Some(Login)),
        (1129, "Host is blocked because of many connection errors", None),
        (3159, "Connections using insecure transport are prohibited", None),
    ] {
        let packet = [b"\xff", &code.to_le_bytes()[..], said.as_bytes()].concat();
        let length = u32::try_from(packet.len()).unwrap().to_le_bytes();
        has(&format!("mysql://app@{}/app", answering([&length, &*packet].concat())), reason);
    }
}

#[cfg(feature = "etcd")]
#[test]
fn of_etcd() {
    let server = testbed::Etcd::own();
    server.require_login("hunter2").unwrap();
    has(&server.url(), Some(Login));
    has(&server.url().replace("://", "://root:password@"), Some(Login));
}

#[cfg(feature = "redis")]
#[test]
fn word_that_a_server_quotes_is_removed() {
    let addr = answering(b"-ERR what is sesame for\r\n".repeat(3));
    let error = locks(&format!("redis://:sesame@{addr}")).inspect("job").unwrap_err();
    assert!(error.to_string().contains("what is *** for"), "{error}");
}

/// Checks the error of each kind of call that does not outlast it, and returns the text of the first.
/// Some passwords here are words of these texts, which would give them away by a gap.
fn has(url: &str, reason: Option<ErrorReason>) -> String {
    let lock = job(url, LONG);
    let locks = lock.locks();
    if reason == Some(Temporary) {
        let error = lock.try_lock().optional().unwrap_err();
        check(&error, reason);
        return error.to_string();
    }
    let error = lock.lock_until(soon()).optional().unwrap_err();
    check(&error, reason);
    check(&locks.inspect("job").unwrap_err(), reason);
    check(&locks.record_slot("job", 1).unwrap_err(), reason);
    error.to_string()
}

fn check(error: &Error, reason: Option<ErrorReason>) {
    let kind = if reason == Some(Temporary) { ErrorKind::Unavailable } else { ErrorKind::Denied };
    assert_eq!(error.kind(), kind, "{error}");
    assert_eq!(error.reason(), reason, "{error}");
    assert!(!error.to_string().contains("***"), "{error}");
}

/// Starts a server that sends `answer` to each client.
fn answering(answer: Vec<u8>) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let addr = listener.local_addr().unwrap();
    thread::spawn(move || {
        for mut client in listener.incoming().flatten() {
            let answer = answer.clone();
            thread::spawn(move || {
                // Only in MySQL's protocol does the server speak first.
                if answer.get(4) != Some(&0xff) {
                    client.peek(&mut [0])?;
                }
                client.write_all(&answer)?;
                // Closing with unread data would reset the connection, and lose the answer.
                io::copy(&mut client, &mut io::sink())
            });
        }
    });
    addr
}
