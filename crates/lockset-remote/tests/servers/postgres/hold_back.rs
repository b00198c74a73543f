//! A server that may have forgotten a lease grants its lock to no other holder until the lease must
//! have ended.

use std::process::{self, Command};
use std::time::{Duration, Instant};
use std::{env, mem};

use lockset_api::{Deadline, ErrorKind, ErrorReason, Optional};
use lockset_remote::postgres::Postgres;
use lockset_remote::{Locks, RemoteLease, RemoteLock, Withdrawn};
use rustix::process::{Pid, Signal, kill_process};
use testbed::{PgBouncer, eventually};

use super::failover::pair;
use super::{Server, granted_and_awaited, server, without_hold_back};
use crate::server::{
    HOUR, LONG, brief, drain, granted, job, locks, named, refused, release, soon, until_some,
    until_waiting, wired,
};

/// A TTL whose end a test waits for.
const SHORT: Duration = Duration::from_secs(2);

#[test]
fn waiter_in_the_queue_outlasts_the_renewed_lease_of_a_cut_holder() {
    let (server, proxy, url) = wired::<Server>();
    let lease = brief(&job(&url, SHORT));
    let waiting = job(&server.url(), HOUR).request(Deadline::NEVER);
    until_waiting(&locks(&server.url()), "job", 1);
    // Only a renewal can have promised the time after this wait.
    let _ = lease.lost().wait(Deadline::after(SHORT / 2));
    let promised = end_of(&lease);
    proxy.sever();
    let next = granted(waiting);
    assert!(Instant::now() >= promised, "two holders");
    assert!(next.fence() > lease.fence());
}

#[test]
fn lock_is_held_back_until_its_holder_releases() {
    let server = server();
    let locks = locks(&server.url());
    let lease = job(&server.url(), HOUR).with_note("the first").lock().unwrap();
    end_holders(&server);
    let lock = job(&server.url(), LONG);
    let error = lock.try_lock().optional().unwrap_err();
    assert_eq!(error.reason(), Some(ErrorReason::Temporary));
    let said = refused(Err::<(), _>(error), ErrorKind::Unavailable, "without a release");
    assert!(said.contains("another 3"), "{said}");
    let timed_out = lock.lock_until(Deadline::after(Duration::from_millis(500))).optional();
    refused(timed_out, ErrorKind::Unavailable, "");
    release(named(&server.url(), "other", LONG).try_lock().unwrap());

    eventually("no session has the lock", || granted_and_awaited(&server) == (0, 0));
    let waiting = [0, 1].map(|ahead| {
        let waiting = job(&server.url(), LONG).request(Deadline::NEVER);
        until_waiting(&locks, "job", ahead + 1);
        waiting
    });
    let status = locks.inspect("job").unwrap();
    let [holder] = &status.holders[..] else { panic!("{status:?}") };
    assert_eq!(holder.note.as_deref(), Some("the first"));
    assert!(holder.remaining > HOUR / 2, "{holder:?}");
    assert_eq!(locks.list("").count(), 1);

    assert_eq!(lease.release().unwrap_err().kind(), ErrorKind::Lost);
    let [first, second] = waiting;
    drain(granted(first), [second]);
}

#[test]
fn waiter_says_at_its_deadline_why_the_lock_is_held_back() {
    let server = server();
    let _lease = job(&server.url(), HOUR).lock().unwrap();
    end_holders(&server);
    let lock = job(&server.url(), LONG);
    // On a busy machine, the deadline may come before the first answer.
    eventually("a wait names the cause", || {
        let timed_out = lock.lock_until(Deadline::after(Duration::from_millis(300))).optional();
        timed_out.is_err_and(|error| error.to_string().contains("without a release"))
    });
}

/// The user has only the rights that version 0.1.1 asked for.
#[test]
fn cut_reader_holds_back_writers_only() {
    let server = server();
    release(job(&server.url(), LONG).lock().unwrap());
    let grants = "CREATE ROLE worker LOGIN; GRANT USAGE ON SCHEMA lockset TO worker;
        GRANT SELECT, INSERT, UPDATE ON lockset.granted, lockset.reserved TO worker";
    server.query(grants).unwrap();
    let url = server.url().replace("postgres@", "worker@");
    let book = locks(&url).rw_lock("job").unwrap().with_ttl(HOUR).unwrap();
    let cut = book.read().unwrap();
    end_holders(&server);
    for _ in 0..10 {
        [book.read().unwrap(), book.read().unwrap()].into_iter().for_each(release);
    }
    let rows = server.query("SELECT count(*) FROM lockset.granted").unwrap();
    assert_eq!(rows, [["4"]], "the lock has one row, and one for each concurrent reader");
    is_held_back(&job(&url, LONG), "without a release");
    drop(cut);
    let _writer = book.lock_until(soon()).unwrap();
    end_holders(&server);
    refused(book.try_read().optional(), ErrorKind::Unavailable, "without a release");
}

#[test]
fn lease_that_has_expired_holds_nothing_back() {
    let server = server();
    let _lease = brief(&job(&server.url(), SHORT / 2));
    end_holders(&server);
    server.query("SELECT pg_sleep(1)").unwrap();
    release(job(&server.url(), HOUR).try_lock().unwrap());
}

#[test]
fn revocation_frees_a_lock_that_is_held_back() {
    let server = server();
    let locks = locks(&server.url());
    let _lease = job(&server.url(), HOUR).lock().unwrap();
    end_holders(&server);
    let holder = locks.inspect("job").unwrap().holders[0].id;
    assert_eq!(locks.revoke("job", holder).unwrap(), Withdrawn::Freed);
    assert_eq!(locks.revoke("job", holder).unwrap(), Withdrawn::NotHeld);
    release(job(&server.url(), LONG).try_lock().unwrap());
}

#[test]
fn sweep_keeps_a_lock_that_is_held_back() {
    let server = server();
    let _lease = job(&server.url(), HOUR).lock().unwrap();
    end_holders(&server);
    let fill = "INSERT INTO lockset.granted
        SELECT n, n, NULL, n, '', '', now() FROM generate_series(1, 200) AS n";
    server.query(fill).unwrap();
    release(named(&server.url(), "other", LONG).lock().unwrap());
    let swept = "SELECT count(*) < 200 FROM lockset.granted";
    eventually("the store has swept", || server.query(swept).unwrap() == [["t"]]);
    is_held_back(&job(&server.url(), LONG), "without a release");
    assert_eq!(locks(&server.url()).list("job").count(), 1);
}

#[test]
fn store_may_choose_availability() {
    let server = server();
    let _first = job(&server.url(), HOUR).lock().unwrap();
    end_holders(&server);
    release(job(&without_hold_back(&server.url()), LONG).try_lock().unwrap());
    let store = Postgres::new(&server.url()).unwrap().without_hold_back();
    let hasty = Locks::new(store);
    release(hasty.mutex("job").unwrap().try_lock().unwrap());
    assert_eq!(hasty.label(), locks(&server.url()).label());

    // The other stores still respect the leases of such a store.
    let _second = hasty.mutex("other").unwrap().with_ttl(HOUR).unwrap().lock().unwrap();
    end_holders(&server);
    is_held_back(&named(&format!("{}?hold_back=on", server.url()), "other", LONG), "release");
    refused(Postgres::new("postgres://db?hold_back=no"), ErrorKind::Config, "`hold_back=off`");
}

#[test]
fn exit_frees_the_lock_and_death_does_not() {
    let server = server();
    let run = |end| {
        let mut child = Command::new(env::current_exe().unwrap());
        child.args(["--exact", "postgres::hold_back::holder_entry_point", "--ignored"]);
        let status = child.env(HOLDER, format!("{end} {}", server.url())).output().unwrap().status;
        eventually("its session has ended", || granted_and_awaited(&server) == (0, 0));
        status.code()
    };
    let lock = job(&server.url(), LONG);
    for end in ["drop", "exit"] {
        // An exit waits for half a second at most, which a busy machine may exceed.
        eventually("the lock is free after an exit", || {
            server.query("DROP SCHEMA IF EXISTS lockset CASCADE").unwrap();
            assert_eq!(run(end), Some(7));
            job(&server.url(), LONG).try_lock().map(release).is_ok()
        });
    }
    assert_eq!(run("kill"), None);
    is_held_back(&lock, "without a release");
}

/// The variable with the way to end and the URL for [`holder_entry_point`].
const HOLDER: &str = "LOCKSET_HOLDER";

#[test]
#[ignore = "the entry point of a child process"]
fn holder_entry_point() {
    let Ok(task) = env::var(HOLDER) else { return };
    let (end, url) = task.split_once(' ').unwrap();
    let lease = job(url, HOUR).lock().unwrap();
    match end {
        "drop" => drop(lease),
        "kill" => kill_process(rustix::process::getpid(), Signal::KILL).unwrap(),
        _ => mem::forget(lease),
    }
    process::exit(7);
}

#[test]
fn restart_keeps_the_records_of_holders() {
    let mut server = server();
    release(named(&server.url(), "free", HOUR).lock().unwrap());
    let _lease = job(&server.url(), HOUR).lock().unwrap();
    server.shut_down().unwrap();
    server.restart().unwrap();
    is_held_back(&job(&server.url(), LONG), "without a release");
    release(named(&server.url(), "free", LONG).try_lock().unwrap());
}

#[test]
fn crash_holds_each_lock_back_for_its_own_ttl() {
    let mut server = server();
    let _long = named(&server.url(), "long", HOUR).lock().unwrap();
    let lease = brief(&job(&server.url(), SHORT));
    let promised = end_of(&lease);
    server.restart().unwrap();
    release(named(&server.url(), "new", HOUR).try_lock().unwrap());
    release(job(&server.url(), HOUR).lock_until(soon()).unwrap());
    assert!(Instant::now() >= promised, "two holders");
    is_held_back(&named(&server.url(), "long", LONG), "crash");
}

/// If one of its processes is killed, the server recovers without a new start.
#[test]
fn crash_of_one_process_holds_locks_back() {
    let server = server();
    server.query("SELECT pg_sleep(2)").unwrap();
    let lease = brief(&job(&server.url(), SHORT));
    let holder = server.query("SELECT pid FROM pg_locks WHERE locktype = 'advisory'").unwrap();
    let promised = end_of(&lease);
    kill_process(Pid::from_raw(holder[0][0].parse().unwrap()).unwrap(), Signal::KILL).unwrap();
    let is_empty = || server.query("TABLE lockset.granted").is_ok_and(|rows| rows.is_empty());
    eventually("the server has recovered", is_empty);
    release(job(&server.url(), LONG).lock_until(soon()).unwrap());
    assert!(Instant::now() >= promised, "two holders");
}

#[test]
fn session_outlasts_a_grant_that_the_standby_lacks() {
    let (old, new) = lagging_pair();
    let _lease = job(&old.url(), HOUR).lock().unwrap();
    old.pause().unwrap();
    new.promote().unwrap();
    release(named(&new.url(), "other", SHORT).lock_until(soon()).unwrap());
    is_held_back(&job(&new.url(), HOUR), "promoted");
}

#[test]
fn rows_outlast_a_grant_that_the_standby_lacks() {
    let (old, new) = lagging_pair();
    let lease = brief(&job(&in_rows(&old.url()), SHORT * 2));
    let promised = end_of(&lease);
    old.pause().unwrap();
    new.promote().unwrap();
    let url = in_rows(&new.url());
    let long = named(&url, "long", HOUR);
    is_held_back(&long, "promoted");
    let _waiting = long.request(Deadline::NEVER);
    release(named(&without_hold_back(&url), "other", HOUR).try_lock().unwrap());
    release(job(&url, SHORT * 2).lock_until(soon()).unwrap());
    assert!(Instant::now() >= promised, "two holders");
    // The time counts from the promotion, for a new store too.
    new.query("CHECKPOINT").unwrap();
    release(job(&url, SHORT * 2).try_lock().unwrap());
    let timed_out = long.lock_until(Deadline::after(Duration::from_millis(300))).optional();
    refused(timed_out, ErrorKind::Unavailable, "promoted");
}

/// The client keeps its connection to the pooler, which then leads to the promoted standby.
#[test]
fn rows_notice_a_promotion_behind_a_pooler() {
    let (mut old, new) = lagging_pair();
    let pooler = PgBouncer::start(&old, "transaction").unwrap();
    let lock = job(&in_rows(&pooler.url()), HOUR);
    let _lease = lock.lock().unwrap();
    old.kill().unwrap();
    new.promote().unwrap();
    pooler.lead_to(&new).unwrap();
    until_some("the promoted server answers", || {
        let said = lock.try_lock().optional().expect_err("two holders").to_string();
        said.contains("promoted").then_some(())
    });
    assert_eq!(new.query("SELECT count(*) FROM lockset.leases").unwrap(), [["0"]]);
}

/// Returns a primary, and a standby that has the tables for rows but gets nothing further.
fn lagging_pair() -> (Server, Server) {
    let (old, new, _) = pair();
    release(job(&in_rows(&old.url()), LONG).lock().unwrap());
    new.catch_up(&old).unwrap();
    new.query("ALTER SYSTEM SET primary_conninfo = ''").unwrap();
    new.query("SELECT pg_reload_conf()").unwrap();
    let receivers = "SELECT pid FROM pg_stat_wal_receiver";
    eventually("the standby is cut off", || new.query(receivers).unwrap().is_empty());
    (old, new)
}

fn in_rows(url: &str) -> String {
    format!("{url}?leases=rows")
}

/// Returns the instant until which the holder may rely on its lease.
fn end_of(lease: &RemoteLease) -> Instant {
    Instant::now() + lease.remaining()
}

fn end_holders(server: &Server) {
    let end = "SELECT pg_terminate_backend(pid) FROM pg_locks WHERE locktype = 'advisory'";
    server.query(end).unwrap();
    eventually("the sessions have ended", || granted_and_awaited(server) == (0, 0));
}

#[track_caller]
fn is_held_back(lock: &RemoteLock, cause: &str) {
    refused(lock.try_lock().optional(), ErrorKind::Unavailable, cause);
}
