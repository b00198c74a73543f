//! Failovers from a primary to its replica, with real replication.

use std::fs;
use std::time::Duration;

use lockset_api::{Deadline, ErrorKind, Optional, block_on};
use mysql_async::Row;
use testbed::{MariaDb, eventually};

use super::hold_back::is_held_back;
use super::{ask, rows, server};
use crate::failovers::survives;
use crate::server::{
    BRIEF, LONG, Server as _, granted, job, locks, named, refused, release, soon, until_waiting,
};

/// The server lets a user with the privilege `SUPER` write although it is read-only.
#[test]
fn read_only_server_grants_nothing_to_an_administrator() {
    let server = server();
    let locks = locks(&server.url_of("root"));
    let lock = |name| locks.mutex(name).unwrap().with_ttl(LONG).unwrap();
    let lease = lock("job").lock().unwrap();
    release(lock("old").lock().unwrap());
    locks.record_slot("job", 1).unwrap();
    let holder = locks.inspect("job").unwrap().holders[0].id;
    ask(&server, "SET GLOBAL read_only = 1");
    let checksums = || rows(&server.url(), "CHECKSUM TABLE lockset_lease, lockset_slot").unwrap();
    let before = checksums();
    refused(lock("old").try_lock().optional(), ErrorKind::Unavailable, "read-only");
    refused(lock("new").try_lock().optional(), ErrorKind::Unavailable, "read-only");
    refused(lease.renew(), ErrorKind::Unavailable, "read-only");
    refused(locks.record_slot("job", 2), ErrorKind::Unavailable, "read-only");
    refused(locks.revoke("job", holder), ErrorKind::Unavailable, "read-only");
    refused(lease.release(), ErrorKind::Unavailable, "read-only");
    assert_eq!(locks.inspect("job").unwrap().holders.len(), 1);
    assert_eq!(checksums(), before);
}

#[test]
#[ignore = "slow: cargo xtask prove"]
fn planned_switchover_keeps_lease_and_waiter() {
    let mut pair = Pair::start("ROW");
    let lock = job(&pair.url(), LONG);
    let held = lock.lock().unwrap();
    let waiter = job(&pair.url(), LONG).request(Deadline::NEVER);
    until_waiting(&locks(&pair.url()), "job", 1);
    // This store has an idle connection to the old primary.
    let other = named(&pair.url(), "other", LONG);
    release(other.lock().unwrap());
    pair.switch_over();
    held.renew().unwrap();
    is_held_back(&other);
    assert!(job(&pair.url(), LONG).try_lock().optional().unwrap().is_none());
    let fence = held.fence();
    release(held);
    assert!(granted(waiter).fence() > fence);
}

#[test]
#[ignore = "slow: cargo xtask prove"]
fn lagging_replica_holds_back_a_forgotten_lease() {
    for format in ["ROW", "STATEMENT"] {
        let mut pair = Pair::start(format);
        release(named(&pair.url(), "first", LONG).lock().unwrap());
        pair.catch_up();
        ask(pair.replica(), "STOP SLAVE; RESET SLAVE ALL");
        ask(pair.primary(), "SET GLOBAL rpl_semi_sync_master_enabled = 0");
        let held = job(&pair.primary().url(), BRIEF).lock().unwrap();
        pair.servers[0].kill().unwrap();
        ask(pair.replica(), "SET GLOBAL read_only = 0");
        let next = job(&pair.url(), BRIEF).lock_until(soon()).unwrap();
        assert!(held.lost().is_lost(), "two holders");
        assert!(next.fence() > held.fence());
    }
}

/// The holder's URL names only the old primary, and its user may write to a read-only server.
#[test]
#[ignore = "slow: cargo xtask prove"]
fn holder_on_deposed_server_is_told_first() {
    let mut pair = Pair::start("ROW");
    let held = job(&pair.primary().url_of("root"), BRIEF).lock().unwrap();
    pair.switch_over();
    let next = job(&pair.primary().url(), BRIEF).lock_until(soon()).unwrap();
    assert!(held.lost().is_lost(), "two holders");
    assert!(next.fence() > held.fence());
}

#[test]
#[ignore = "slow: cargo xtask prove"]
fn lease_survives_hung_primary() {
    let mut pair = Pair::start("ROW");
    let held = job(&pair.url(), LONG).lock().unwrap();
    pair.primary().pause().unwrap();
    pair.promote();
    held.renew().unwrap();
    // A new client gets past the first host.
    assert!(job(&pair.url(), LONG).try_lock().optional().unwrap().is_none());
    release(held);
    release(job(&pair.url(), LONG).try_lock().expect("it is free"));
    // The old primary comes back, and does not know that it was replaced.
    pair.replica().resume().unwrap();
    eventually("both servers answer", || {
        let tried = job(&pair.url(), LONG).try_lock().optional();
        tried.is_err_and(|error| error.to_string().contains("both accept writes"))
    });
}

/// In turn, the primary is switched over, is killed, and hangs.
#[test]
#[ignore = "slow: cargo xtask prove"]
fn workers_survive_ten_failovers() {
    let mut pair = Pair::start("ROW");
    let seen = survives(&pair.url(), BRIEF, 10, |round| {
        let old = pair.primary;
        match round % 3 {
            0 => return pair.switch_over(),
            1 => pair.servers[old].kill().unwrap(),
            _ => pair.servers[old].pause().unwrap(),
        }
        let start = pair.promote();
        release(named(&pair.url(), "probe", BRIEF).lock_until(soon()).unwrap());
        pair.servers[old].restart().unwrap();
        pair.follow(&start);
    });
    println!("{seen:?}");
}

#[test]
#[ignore = "slow: cargo xtask prove"]
fn writable_replica_grants_nothing() {
    let pair = Pair::start("ROW");
    ask(pair.replica(), "SET GLOBAL read_only = 0");
    let url = pair.replica().url();
    refused(job(&url, LONG).try_lock().optional(), ErrorKind::Unavailable, "replica");
    release(job(&pair.url(), LONG).lock().unwrap());
    pair.catch_up();
    release(job(&format!("{url}?allow_replica=true&hold_back=off"), LONG).lock().unwrap());
}

/// Bug to avoid: the waiter would rely on the role that the server had before the wait.
#[test]
#[ignore = "slow: cargo xtask prove"]
fn server_that_becomes_a_replica_grants_nothing_to_a_waiter() {
    let pair = Pair::start("ROW");
    let server = pair.replica();
    ask(server, "STOP SLAVE; SET GLOBAL read_only = 0");
    let held = job(&server.url(), LONG).lock().unwrap();
    let waiting = job(&server.url(), LONG).request(Deadline::after(Duration::from_secs(6)));
    until_waiting(&locks(&server.url()), "job", 1);
    ask(server, "UPDATE lockset_lease SET request = NULL; START SLAVE");
    eventually("it replicates", || {
        status(server, "SLAVE").get::<String, _>("Slave_IO_Running").unwrap() == "Yes"
    });
    // The refusal ends the holder's session, so it is the waiter's turn.
    refused(held.release(), ErrorKind::Unavailable, "replica");
    refused(block_on(waiting).optional(), ErrorKind::Unavailable, "replica");
    let grants = rows(&server.url(), "SELECT 1 FROM lockset_lease WHERE request IS NOT NULL");
    assert_eq!(grants.unwrap().len(), 0);
}

/// A replica that runs the primary's statements has to arrive at the same rows. With the isolation
/// level `READ COMMITTED`, the server refuses to log statements.
#[test]
#[ignore = "slow: cargo xtask prove"]
fn statements_are_safe_to_replicate() {
    for format in ["STATEMENT", "MIXED"] {
        let pair = Pair::start(format);
        ask(pair.primary(), "SET GLOBAL tx_isolation = 'READ-COMMITTED'");
        let locks = locks(&pair.primary().url());
        let held = locks.mutex("job").unwrap().with_ttl(LONG).unwrap().lock().unwrap();
        held.renew().unwrap();
        locks.record_slot("job", 0).unwrap();
        // With these, each further slot removes an old one.
        let slots: Vec<_> = (1..1000).map(|slot| format!("('job', {slot})")).collect();
        let insert = format!("INSERT INTO lockset_slot VALUES {}", slots.join(", "));
        ask(pair.primary(), &format!("SET SESSION tx_isolation = 'REPEATABLE-READ'; {insert}"));
        for number in 1000..1100 {
            release(locks.mutex(&format!("order/{number}")).unwrap().lock().unwrap());
            locks.record_slot("job", number).unwrap();
        }
        pair.catch_up();
        for table in ["lockset_lease", "lockset_slot"] {
            let all = |server: &MariaDb| rows(&server.url(), &format!("SELECT * FROM {table}"));
            assert_eq!(all(pair.replica()).unwrap(), all(pair.primary()).unwrap());
        }
        let log = fs::read_to_string(pair.primary().dir().join("data/errors.err")).unwrap();
        assert!(!log.contains("Unsafe statement"), "{log}");
    }
}

/// A primary and its replica. Replication is semi-synchronous, so a failover loses no data.
struct Pair {
    servers: [MariaDb; 2],
    primary: usize,
}

impl Pair {
    fn start(format: &str) -> Self {
        let servers = std::thread::scope(|scope| {
            let start = |id| scope.spawn(move || MariaDb::start_for_replication(id, format));
            [1, 2].map(start).map(|started| started.join().unwrap().unwrap())
        });
        let pair = Self { servers, primary: 0 };
        let start = pair.position();
        ask(pair.primary(), "SET GLOBAL read_only = 0");
        pair.follow(&start);
        pair
    }

    fn url(&self) -> String {
        let [one, other] = self.servers.each_ref().map(|server| server.addrs()[0]);
        format!("mysql://lockset:secret@{one},{other}/lockset")
    }

    fn primary(&self) -> &MariaDb {
        &self.servers[self.primary]
    }

    fn replica(&self) -> &MariaDb {
        &self.servers[1 - self.primary]
    }

    /// A planned switchover. The old primary keeps running, and becomes the replica.
    fn switch_over(&mut self) {
        ask(self.primary(), "SET GLOBAL read_only = 1");
        self.catch_up();
        let start = self.promote();
        self.follow(&start);
    }

    /// Makes the replica the primary, once it has applied all that it has received. Returns the
    /// position at which its own writes begin.
    fn promote(&mut self) -> Position {
        ask(self.replica(), "STOP SLAVE IO_THREAD");
        eventually("the replica has applied its log", || {
            let state = status(self.replica(), "SLAVE").get::<String, _>("Slave_SQL_Running_State");
            state.unwrap().contains("has read all relay log")
        });
        ask(self.replica(), "STOP SLAVE; RESET SLAVE ALL");
        self.primary = 1 - self.primary;
        let start = self.position();
        ask(self.primary(), "SET GLOBAL read_only = 0");
        start
    }

    /// Starts the replication, and waits until each commit waits for the replica.
    fn follow(&self, Position { file, offset }: &Position) {
        let port = self.primary().addr().port();
        let change = format!(
            "CHANGE MASTER TO master_host = '127.0.0.1', master_port = {port}, \
             master_user = 'root', master_use_gtid = no, master_log_file = '{file}', \
             master_log_pos = {offset}; START SLAVE"
        );
        ask(self.replica(), &change);
        eventually("replication is semi-synchronous", || {
            // The primary finds out at a write that the replica has caught up.
            ask(self.primary(), "CREATE DATABASE IF NOT EXISTS lockset");
            let state = "SELECT COUNT(*) FROM information_schema.global_status \
                         WHERE (variable_name, variable_value) IN \
                         (('rpl_semi_sync_master_status', 'ON'), \
                         ('rpl_semi_sync_master_clients', '1'))";
            ask(self.primary(), state) == [2]
        });
    }

    fn catch_up(&self) {
        let Position { file, offset } = self.position();
        let wait = format!("SELECT MASTER_POS_WAIT('{file}', {offset}, 30) >= 0 IS TRUE");
        assert_eq!(ask(self.replica(), &wait), [1], "{:?}", status(self.replica(), "SLAVE"));
    }

    fn position(&self) -> Position {
        let status = status(self.primary(), "MASTER");
        Position { file: status.get(0).unwrap(), offset: status.get(1).unwrap() }
    }
}

/// A position in a server's binary log.
struct Position {
    file: String,
    offset: u64,
}

fn status(server: &MariaDb, role: &str) -> Row {
    rows(&server.url_of("root"), &format!("SHOW {role} STATUS")).unwrap().remove(0)
}
