//! Each login method either works, or is refused by its name.

use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::thread;

use lockset_api::{ErrorKind, ErrorReason, Optional};
use testbed::{MariaDb, Proxy};

use super::{ask, server};
use crate::server::{LONG, Server as _, job, locks, refused, release, use_every_operation};

const ED25519: &str = "ed25519 USING PASSWORD('hunter2')";
const SALT: &[u8] = b"\x01P\0eighteen-salt-byte";

#[test]
fn supported_methods_log_in() {
    let server = with_plugins();
    for method in [
        ED25519,
        &format!("unix_socket OR {ED25519}"),
        &format!("mysql_native_password USING PASSWORD('other') OR {ED25519}"),
    ] {
        identify(&server, method);
        use_every_operation(&locks(&server.url_of("app:hunter2")));
        for wrong in ["app", "app:hunter3"] {
            refused(job(&server.url_of(wrong), LONG).lock(), ErrorKind::Denied, "Access denied");
        }
    }
}

/// The password changes while the store runs, and the store's idle session ends.
#[test]
fn password_that_has_worked_is_denied_once() {
    let server = server();
    let wire = Proxy::start(server.addr()).unwrap();
    let lock = job(&(MariaDb::url_at(&[wire.addr()]) + "?ssl-mode=DISABLED"), LONG);
    release(lock.lock().unwrap());
    ask(&server, "ALTER USER lockset IDENTIFIED BY 'changed'");
    for session in
        ask(&server, "SELECT id FROM information_schema.processlist WHERE user = 'lockset'")
    {
        ask(&server, &format!("KILL {session}"));
    }
    let before = wire.traffic().len();
    for _ in 0..3 {
        assert!(lock.try_lock().optional().is_err());
    }
    assert_eq!(lock.try_lock().optional().unwrap_err().reason(), Some(ErrorReason::Login));
    assert_eq!(wire.traffic().len() - before, 1);
}

/// One nonce in 256 ends with a zero, and the client drops that byte.
#[test]
fn nonce_that_ends_with_a_zero_denies_no_login() {
    let server = with_plugins();
    identify(&server, ED25519);
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url =
        format!("mysql://app:hunter2@{}/lockset?ssl-mode=DISABLED", listener.local_addr().unwrap());
    let upstream = server.addr();
    thread::spawn(move || {
        for (nth, client) in listener.incoming().enumerate() {
            // Only the first nonce loses a byte. The others get a zero that the client can drop.
            thread::spawn(move || relay(client?, upstream, if nth == 0 { 31 } else { 32 }));
        }
    });
    release(job(&url, LONG).try_lock().unwrap());
}

#[test]
fn other_methods_are_refused_by_name() {
    let server = with_plugins();
    ask(&server, "SET GLOBAL secure_auth = 0");
    for (method, name) in [
        ("pam", "`pam`"),
        ("unix_socket", "`unix_socket`"),
        ("mysql_old_password USING PASSWORD('hunter2')", "`mysql_old_password`"),
        ("ed25519 USING PASSWORD('other') OR pam", "`pam`"),
    ] {
        identify(&server, method);
        refused(job(&server.url_of("app:hunter2"), LONG).lock(), ErrorKind::Denied, name);
    }
}

/// Debian 12 has no server with these methods, so a script plays the server's part.
#[test]
fn methods_of_other_servers_are_answered_or_named() {
    const DENIED: &[u8] = b"\xff\x15\x04#28000Access denied";
    for (user, method, then, said) in [
        ("app:hunter2", "parsec", &[SALT, DENIED][..], "Access denied"),
        ("app", "parsec", &[SALT], "`parsec`"),
        ("app:hunter2", "sha256_password", &[], "`sha256_password`"),
        ("app:hunter2", "mysql_clear_password", &[], "enable_cleartext_plugin=true"),
    ] {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url =
            format!("mysql://{user}@{}/app?ssl-mode=DISABLED", listener.local_addr().unwrap());
        thread::spawn(move || {
            listener.incoming().for_each(|client| ask_for(method, [1; 32], then, client.unwrap()));
        });
        refused(job(&url, LONG).try_lock().optional(), ErrorKind::Denied, said);
    }
}

#[test]
fn parsec_answers_another_nonce_if_one_ends_with_a_zero() {
    const WAS_ANSWERED: &[u8] = b"\xff\x51\x04#28000The nonce was answered";
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url =
        format!("mysql://app:hunter2@{}/app?ssl-mode=DISABLED", listener.local_addr().unwrap());
    thread::spawn(move || {
        ask_for("parsec", [0; 32], &[SALT], listener.accept().unwrap().0);
        ask_for("parsec", [1; 32], &[SALT, WAS_ANSWERED], listener.accept().unwrap().0);
    });
    refused(job(&url, LONG).try_lock().optional(), ErrorKind::Denied, "The nonce was answered");
}

fn with_plugins() -> MariaDb {
    let server = server();
    ask(&server, "INSTALL SONAME 'auth_ed25519'");
    // Unlike `auth_pam`, this version needs no helper that runs as root.
    ask(&server, "INSTALL SONAME 'auth_pam_v1'");
    server
}

fn identify(server: &MariaDb, method: &str) {
    ask(server, &format!("CREATE OR REPLACE USER app IDENTIFIED VIA {method}"));
    ask(server, "GRANT ALL ON lockset.* TO app");
}

/// Forwards a connection, but replaces the nonce by its first `kept` bytes and a zero.
fn relay(mut client: TcpStream, upstream: SocketAddr, kept: usize) -> io::Result<u64> {
    const SWITCH: &[u8] = b"\xfeclient_ed25519\0";
    let mut server = TcpStream::connect(upstream)?;
    let mut from = client.try_clone()?;
    let mut to = server.try_clone()?;
    thread::spawn(move || io::copy(&mut from, &mut to).and(to.shutdown(Shutdown::Write)));
    for _ in ["greeting", "switch"] {
        let mut header = [0; 4];
        server.read_exact(&mut header)?;
        let mut packet = vec![0; header[0].into()];
        server.read_exact(&mut packet)?;
        if packet.starts_with(SWITCH) {
            packet.truncate(SWITCH.len() + kept);
            packet.push(0);
            header[0] = packet.len().try_into().unwrap();
        }
        client.write_all(&[&header[..], &packet].concat())?;
    }
    io::copy(&mut server, &mut client)
}

/// Greets a client, asks for a login by `method`, and answers its next packets with `then`.
fn ask_for(method: &str, nonce: [u8; 32], then: &[&[u8]], mut client: TcpStream) {
    const GREETING: &[u8] = b"\x0a8.4.0\0\x01\0\0\0scramble\0\xff\xf7\x2d\x02\0\xff\0\x15\
        \0\0\0\0\0\0\0\0\0\0twelve-bytes\0mysql_native_password\0";
    let switch = [b"\xfe", method.as_bytes(), b"\0", &nonce].concat();
    for (packet, number) in [GREETING, &switch].iter().chain(then).zip((0..).step_by(2)) {
        let mut header = [packet.len().try_into().unwrap(), 0, 0, number];
        client.write_all(&[&header, *packet].concat()).unwrap();
        if client.read_exact(&mut header).is_ok() {
            let length = u16::from_le_bytes([header[0], header[1]]);
            client.read_exact(&mut vec![0; length.into()]).unwrap();
        }
    }
}
