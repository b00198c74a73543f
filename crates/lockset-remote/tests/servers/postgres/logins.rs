//! Each login method either works, or is refused by its name.

use std::fs;
use std::io::{self, Write};
use std::net::TcpListener;
use std::thread;

use lockset_api::{ErrorKind, Optional};
use testbed::{Postgres, eventually};

use crate::server::{LONG, Server, job, refused, release};

#[test]
fn methods_log_in_or_are_refused_by_name() {
    let mut server = Postgres::own();
    let mut rules = String::from("host all postgres all trust\n");
    for method in ["trust", "password", "md5", "scram-sha-256", "gss"] {
        let hash = if method == "md5" { method } else { "scram-sha-256" };
        let create = format!("CREATE ROLE \"{method}\" LOGIN SUPERUSER PASSWORD 'hunter2'");
        server.query(&format!("SET password_encryption = '{hash}'; {create}")).unwrap();
        rules += &format!("host all {method} all {method}\n");
    }
    fs::write(server.dir().join("data/pg_hba.conf"), rules).unwrap();
    server.restart().unwrap();
    let lock = |user| job(&server.url().replace("postgres@", &format!("{user}:hunter2@")), LONG);
    for method in ["trust", "password", "md5", "scram-sha-256"] {
        release(lock(method).lock().unwrap());
    }
    refused(lock("gss").lock(), ErrorKind::Denied, "`gss`");
    let bound = server.url().replace("postgres@", "scram-sha-256:hunter2@");
    let bound = job(&format!("{bound}?channel_binding=require"), LONG);
    refused(bound.lock(), ErrorKind::Denied, "sslmode=verify-full");
}

/// `sspi` needs Windows, and `oauth` PostgreSQL 18. So a script plays the server's part.
#[test]
fn methods_of_other_servers_are_named() {
    const SSPI: &[u8] = b"R\0\0\0\x08\0\0\0\x09";
    const OAUTH: &[u8] = b"R\0\0\0\x15\0\0\0\x0aOAUTHBEARER\0\0";
    for (user, demand, name) in
        [("app", SSPI, "`sspi`"), ("app", OAUTH, "`oauth`"), ("app:hunter2", OAUTH, "`oauth`")]
    {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url =
            format!("postgres://{user}@{}/app?sslmode=disable", listener.local_addr().unwrap());
        thread::spawn(move || {
            let (mut client, _) = listener.accept()?;
            client.write_all(demand)?;
            io::copy(&mut client, &mut io::sink())
        });
        refused(job(&url, LONG).try_lock().optional(), ErrorKind::Denied, name);
    }
}

#[test]
fn first_connections_leave_no_transaction_open() {
    let server = Postgres::own();
    let lease = job(&server.url(), LONG).lock().unwrap();
    let sessions = "SELECT count(*) FROM pg_stat_activity WHERE backend_type = 'client backend'";
    eventually("only the holder and this query have a session", || {
        server.query(sessions).unwrap() == [["2"]]
    });
    let log = fs::read_to_string(server.dir().join("log")).unwrap();
    assert!(!log.contains("open transaction"), "{log}");
    release(lease);
}
