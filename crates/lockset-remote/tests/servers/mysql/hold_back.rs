//! A server that may have forgotten a lease holds back its lock.
//!
//! Most tests stage the loss on a single server, and then give it another `server_id`.
//! `failover.rs` has a replica that really lags.

use std::time::{Duration, Instant};

use lockset_api::ErrorKind::Unavailable;
use lockset_api::{Deadline, Error, ErrorReason, Optional};
use lockset_remote::mysql::Mysql;
use lockset_remote::{Locks, RemoteLock, Renewal};
use testbed::{MariaDb, eventually};

use super::{ask, rows, server};
use crate::server::{BRIEF, HOUR, LONG, behind, drain, job, locks, named, refused};
use crate::server::{release, soon, until_waiting};

#[test]
fn forgotten_lease_ends_before_the_next_grant() {
    let server = server();
    // The TTL of another lock must not count.
    release(named(&server.url(), "other", HOUR).lock().unwrap());
    let forgotten = job(&server.url(), BRIEF).with_renewal(Renewal::Never).lock().unwrap();
    ask(&server, "DELETE FROM lockset_lease WHERE name = 'job'");
    let promoted = Instant::now();
    promote(&server);
    let waiters = [(); 2].map(|()| job(&server.url(), BRIEF)).map(|lock| {
        std::thread::spawn(move || {
            let lease = lock.lock_until(soon()).unwrap();
            (promoted.elapsed(), lease.fence())
        })
    });
    for waiter in waiters {
        let (waited, fence) = waiter.join().unwrap();
        assert!(waited >= BRIEF, "{waited:?}");
        assert!(fence > forgotten.fence());
    }
}

#[test]
fn requests_learn_why_and_for_how_long() {
    let server = server();
    release(job(&server.url(), HOUR).lock().unwrap());
    promote(&server);
    // The lock's row has the longer TTL.
    let said = is_held_back(&job(&server.url(), BRIEF));
    assert!(said.contains("another 3600 s") || said.contains("another 35"), "{said}");

    let (proxy, far) = behind(&server);
    proxy.delay(Duration::from_millis(40));
    for url in [server.url(), far] {
        let lock = job(&url, LONG);
        let patient = lock.request(Deadline::NEVER);
        eventually("a deadline passes after the server's answer", || {
            let answer = lock.lock_until(Duration::from_millis(300).into()).optional();
            assert!(!matches!(answer, Ok(Some(_))));
            answer.is_err_and(|error| error.to_string().contains("promoted"))
        });
        // The waiter does not keep the lock from a store that chooses availability.
        let eager = job(&format!("{}?hold_back=off", server.url()), LONG);
        release(eager.lock_until(soon()).unwrap());
        drop(patient);
    }
}

#[test]
fn choice_of_one_store_does_not_bind_another() {
    let server = server();
    release(job(&server.url(), LONG).lock().unwrap());
    promote(&server);
    let eager = Locks::new(Mysql::new(&server.url()).unwrap().without_hold_back());
    release(eager.mutex("job").unwrap().try_lock().unwrap());
    is_held_back(&job(&format!("{}?hold_back=on", server.url()), LONG));
}

#[test]
fn survivor_goes_on_and_its_release_frees_the_lock() {
    let server = server();
    let held = job(&server.url(), HOUR).lock().unwrap();
    let stale = named(&server.url(), "stale", HOUR).lock().unwrap();
    promote(&server);
    held.renew().unwrap();
    assert!(job(&server.url(), HOUR).try_lock().optional().unwrap().is_none());
    let waiter = job(&server.url(), HOUR).request(soon());
    until_waiting(&locks(&server.url()), "job", 1);
    drain(held, [waiter]);
    release(job(&server.url(), HOUR).try_lock().unwrap());

    // The former primary may have had a later holder, so the end of this lease proves nothing.
    let locks = locks(&server.url());
    locks.revoke("stale", locks.inspect("stale").unwrap().holders[0].id).unwrap();
    is_held_back(&named(&server.url(), "stale", LONG));
    drop(stale);
}

#[test]
fn restart_counts_if_commits_may_be_lost() {
    let mut server = server();
    release(job(&server.url(), HOUR).lock().unwrap());
    // The server reports its start in seconds.
    eventually("a second has passed", || uptime(&server) > 0);
    server.restart().unwrap();
    release(named(&server.url(), "durable", HOUR).try_lock().unwrap());
    ask(&server, "SET GLOBAL innodb_flush_log_at_trx_commit = 2");
    is_held_back(&job(&server.url(), HOUR));
    // A new table has forgotten nothing.
    release(job(&format!("{}?prefix=new_", server.url()), HOUR).try_lock().unwrap());
}

/// An administrator, or a sweep of Lockset 0.1.6, has added the row with the empty name.
#[test]
fn user_who_may_only_update_notices_a_promotion() {
    let server = server();
    release(job(&server.url(), LONG).lock().unwrap());
    ask(&server, "CREATE USER updater; GRANT SELECT, UPDATE ON lockset.* TO updater");
    ask(&server, "UPDATE lockset_lease SET holder = NULL, note = NULL");
    let lock = || job(&server.url_of("updater"), LONG);
    release(lock().try_lock().unwrap());
    promote(&server);
    is_held_back(&lock());
}

#[test]
fn clock_that_is_set_back_prolongs_nothing() {
    let server = server();
    release(job(&server.url(), BRIEF).lock().unwrap());
    ask(&server, "UPDATE lockset_lease SET granted = '2096-10-02' WHERE name = ''");
    let said = is_held_back(&named(&server.url(), "other", LONG));
    assert!(said.contains("another 60 s") || said.contains("another 5"), "{said}");
}

/// Returns the error of a try.
#[track_caller]
pub(super) fn is_held_back(lock: &RemoteLock) -> String {
    let tried = lock.try_lock().optional();
    assert_eq!(tried.as_ref().err().and_then(Error::reason), Some(ErrorReason::Temporary));
    refused(tried, Unavailable, "promoted or restarted")
}

/// Makes the server look like a promoted replica, which has none of the clients' sessions.
fn promote(server: &MariaDb) {
    ask(server, "SET GLOBAL server_id = 77");
    let sessions = "SELECT id FROM information_schema.processlist \
                    WHERE user IN ('lockset', 'updater')";
    for session in ask(server, sessions) {
        // The session may have ended meanwhile.
        drop(rows(&server.url_of("root"), &format!("KILL {session}")));
    }
    eventually("the sessions have ended", || ask(server, sessions).is_empty());
}

fn uptime(server: &MariaDb) -> u64 {
    rows(&server.url(), "SHOW GLOBAL STATUS LIKE 'Uptime'").unwrap()[0].get(1).unwrap()
}
