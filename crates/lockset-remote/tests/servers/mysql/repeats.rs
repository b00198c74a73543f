//! Statements that arrive late, and answers that are lost.

use std::thread;
use std::time::Duration;

use lockset_remote::{Optional, SlotState};
use mysql_async::prelude::Queryable;
use testbed::{Direction, MariaDb, eventually};

use super::{SERVER, ask, runtime, server};
use crate::server::{LONG, behind, job, locks, release, wired};

#[test]
fn repeated_slot_finds_its_own_record() {
    let (proxy, url) = behind(*SERVER);
    let locks = locks(&url);
    assert_eq!(locks.record_slot("repeats/slot", 1).unwrap(), SlotState::New);
    for state in [SlotState::New, SlotState::Old] {
        proxy.cut_once_after(0, Direction::Replies);
        assert_eq!(locks.record_slot("repeats/slot", 2).unwrap(), state);
        assert!(!proxy.is_cut_pending());
    }
}

/// Bug to avoid: the slot is recorded, the removal of old slots fails, and the job never runs.
#[test]
fn refused_slot_is_not_recorded() {
    let owner = locks(&SERVER.url());
    owner.record_slot("repeats/refused", 1).unwrap();
    ask(&SERVER, "CREATE USER adder; GRANT SELECT, INSERT ON lockset.* TO adder");
    locks(&SERVER.url_of("adder")).record_slot("repeats/refused", 2).unwrap_err();
    assert_eq!(owner.record_slot("repeats/refused", 2).unwrap(), SlotState::New);
}

/// Bug to avoid: the slot is recorded, a later statement is refused, and the repeated call takes the
/// record for that of another call.
#[test]
fn slot_is_reported_although_its_table_is_locked_after_the_insert() {
    let server = server();
    let locks = locks(&server.url());
    locks.record_slot("job", 1).unwrap();
    let gate = "CREATE TRIGGER gate AFTER INSERT ON lockset_slot FOR EACH ROW \
                SET @passed = GET_LOCK('gate', 60)";
    ask(&server, gate);
    let is_in_state = |state: &str| {
        let found =
            format!("SELECT id FROM information_schema.processlist WHERE state = '{state}'");
        !ask(&server, &found).is_empty()
    };
    let runtime = runtime();
    let mut keeper = runtime.block_on(super::library::connect(&server.url_of("root")));
    let mut dump = runtime.block_on(super::library::connect(&server.url_of("root")));
    runtime.block_on(keeper.query_drop("DO GET_LOCK('gate', 0)")).unwrap();
    thread::scope(|scope| {
        let recording = scope.spawn(|| locks.record_slot("job", 2));
        eventually("the insert waits", || is_in_state("User lock"));
        scope
            .spawn(|| runtime.block_on(dump.query_drop("LOCK TABLES lockset_slot WRITE")).unwrap());
        eventually("the dump waits", || is_in_state("Waiting for table metadata lock"));
        runtime.block_on(keeper.query_drop("DO RELEASE_LOCK('gate')")).unwrap();
        assert_eq!(recording.join().unwrap().unwrap(), SlotState::New);
    });
}

/// An attempt is late, and is repeated on a new connection. The first copy arrives after the release.
#[test]
#[ignore = "slow: cargo xtask prove"]
fn late_attempt_does_not_take_the_lock() {
    let (server, proxy, url) = wired::<MariaDb>();
    let lock = job(&url, LONG);
    release(lock.lock().unwrap());
    let sessions =
        || ask(&server, "SELECT id FROM information_schema.processlist WHERE user = 'lockset'");
    let first = sessions()[0];
    let sent = || proxy.traffic().iter().map(|traffic| traffic.round_trips).sum::<u64>();
    let before = sent();
    proxy.delay(Duration::from_secs(5));
    thread::scope(|scope| {
        scope.spawn(|| release(lock.try_lock().expect("it is free")));
        eventually("the attempt is on its way", || sent() > before);
        proxy.delay(Duration::ZERO);
    });
    eventually("the first session has ended", || !sessions().contains(&first));
    assert!(job(&server.url(), LONG).try_lock().optional().unwrap().is_some());
}
