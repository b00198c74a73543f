//! A program that ends well leaves no line in its server's log.

use std::path::Path;
use std::time::Duration;
use std::{fs, mem, thread};

use lockset_api::{Deadline, Optional};
use testbed::eventually;

use crate::common::process::{program, run};
use crate::server::{LONG, Server, granted, job, locks, release, until_waiting};

/// In this order, each of them meets missing tables.
const ORDERS: [&str; 6] = ["look", "lock", "look", "slot", "lock-and-drop", "slot"];

#[cfg(feature = "postgres-tls")]
#[test]
fn postgres_logs_nothing() {
    let tls = testbed::PostgresTls::start().unwrap();
    let server = tls.server();
    server.query("CREATE ROLE app LOGIN").unwrap();
    for (leases, mode) in [("sessions", "require"), ("rows", "require"), ("sessions", "disable")] {
        let database = format!("{leases}_{mode}");
        server.query(&format!("CREATE DATABASE {database} OWNER app")).unwrap();
        let url =
            format!("postgres://app@{}/{database}?leases={leases}&sslmode={mode}", tls.addr());
        let count = |what| server.query(&format!("SELECT {what} WHERE datname = '{database}'"));
        leaves_no_line(&url, server.dir(), || count("1 FROM pg_stat_activity").unwrap().is_empty());
        assert_eq!(count("sessions_abandoned FROM pg_stat_database").unwrap(), [["0"]], "{url}");
    }
}

#[cfg(feature = "mysql")]
#[test]
fn mariadb_logs_nothing() {
    let server = testbed::MariaDb::own();
    let sessions = "SELECT 1 FROM information_schema.processlist WHERE user = 'lockset'";
    let url = format!("{}?ssl-mode=DISABLED", server.url());
    leaves_no_line(&url, server.dir(), || crate::mysql::ask(&server, sessions).is_empty());
}

/// The server logs an error for a session that is not closed. It also does so if it reads the end of
/// a closed session's connection before it closes that itself, so the log cannot be checked.
#[cfg(feature = "zookeeper")]
#[test]
fn zookeeper_keeps_no_session() {
    let server = testbed::ZooKeeper::own();
    for order in ["look", "lock", "slot"] {
        run("logs::program_entry_point", order, &server.url(), "job");
        assert!(server.ask("mntr").unwrap().contains("zk_global_sessions\t0"), "{order}");
    }
}

/// `is_unused` returns whether the server has no session of the programs.
fn leaves_no_line(url: &str, dir: &Path, is_unused: impl Fn() -> bool) {
    let log = || fs::read_to_string(dir.join("log")).unwrap();
    let before = log().len();
    let check = |order| {
        eventually("all sessions have ended", &is_unused);
        // PostgreSQL makes its checkpoints by itself, and the testbed probes MariaDB without a login.
        let is_ours =
            |line: &&str| !line.contains("checkpoint") && !line.contains("unauthenticated");
        let log = log();
        let lines: Vec<_> = log[before..].lines().filter(is_ours).collect();
        assert_eq!(lines, [""; 0], "after `{order}` at {url}");
    };
    let start = |order| run("logs::program_entry_point", order, url, "job");
    for order in ORDERS {
        start(order);
        check(order);
    }
    let held = job(url, LONG).lock().unwrap();
    start("try");
    thread::scope(|scope| {
        scope.spawn(|| start("wait-for-turn"));
        until_waiting(&locks(url), "job", 1);
        release(held);
    });
    check("wait-for-turn");
}

#[test]
#[ignore = "the entry point of a child process"]
fn program_entry_point() {
    program(locks, |order, url, name| {
        let locks = locks(url);
        let lock = locks.mutex(name).unwrap().with_ttl(Duration::from_secs(30)).unwrap();
        match order {
            "look" => {
                locks.inspect(name).unwrap();
                assert_eq!(locks.list("").count(), 0);
                locks.slots(name).unwrap();
            }
            "slot" => drop(locks.record_slot(name, 1).unwrap()),
            "lock" => release(lock.lock().unwrap()),
            "lock-and-drop" => return drop(lock.lock().unwrap()),
            "try" => assert!(lock.try_lock().optional().unwrap().is_none()),
            _ => release(granted(lock.request(Deadline::after(LONG)))),
        }
        // As in a static, or at a call of `exit`.
        mem::forget((lock, locks));
    });
}
