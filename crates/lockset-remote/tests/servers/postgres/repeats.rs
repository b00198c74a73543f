//! Statements whose answers are lost, and sessions that outlive their connections.

use lockset_api::{ErrorKind, Name};
use lockset_remote::backend::{Attempt, Mode};
use lockset_remote::postgres::Postgres;
use lockset_remote::{LeaseStore, SlotState};
use rustix::process::{Pid, Signal, kill_process};
use testbed::Direction;
use tokio::time::{Duration, timeout};

use super::{Server, granted_and_awaited, server};
use crate::server::{LONG, job, locks, refused, request, run, wired};

/// The connection breaks at one point after the other in the server's answers.
#[test]
fn slot_is_new_after_lost_answer() {
    let (_server, proxy, url) = wired::<Server>();
    let store = Postgres::new(&url).unwrap();
    let name = Name::new("job").unwrap();
    run(async {
        store.record_slot(&name, 0).await?;
        for slot in 1.. {
            proxy.cut_once_after((slot - 1) * 12, Direction::Replies);
            assert_eq!(store.record_slot(&name, slot).await?, SlotState::New, "slot {slot}");
            if proxy.is_cut_pending() {
                break;
            }
            assert_eq!(store.record_slot(&name, slot).await?, SlotState::Old, "slot {slot}");
        }
        Ok(())
    });
}

/// After a crash, the server reuses the ids of transactions that left nothing on disk. Bug to
/// avoid: a call that knew its row by that id would take the row of another call for its own.
#[test]
fn slot_of_another_call_is_old_after_a_crash() {
    let mut server = server();
    let store = Postgres::new(&server.url()).unwrap();
    let name = Name::new("job").unwrap();
    let number = |server: &Server, sql: &str| -> Option<u64> {
        server.query(sql).unwrap().first().map(|row| row[0].parse().unwrap())
    };
    run(async {
        store.record_slot(&name, 1).await?;
        let stall_commits = "CREATE FUNCTION stall() RETURNS trigger LANGUAGE plpgsql
                AS 'BEGIN PERFORM pg_sleep(600); RETURN NULL; END';
            CREATE CONSTRAINT TRIGGER stall AFTER INSERT ON lockset.slots INITIALLY DEFERRED
                FOR EACH ROW EXECUTE FUNCTION stall()";
        server.query(stall_commits).unwrap();
        let mut call = store.record_slot(&name, 2);
        let stalled = "SELECT backend_xid FROM pg_stat_activity WHERE wait_event = 'PgSleep'";
        let lost_id = loop {
            timeout(Duration::from_millis(20), &mut call).await.unwrap_err();
            if let Some(id) = number(&server, stalled) {
                break id;
            }
        };
        server.kill().unwrap();
        server.restart().unwrap();
        let next_id = "SELECT pg_snapshot_xmax(pg_current_snapshot())";
        while number(&server, next_id) < Some(lost_id) {
            server.query("SELECT pg_current_xact_id()").unwrap();
        }
        let other_call =
            "DROP TRIGGER stall ON lockset.slots; INSERT INTO lockset.slots VALUES ('job', 2)";
        server.query(other_call).unwrap();
        assert_eq!(call.await?, SlotState::Old);
        Ok(())
    });
}

#[test]
fn receipts_are_removed_with_their_slots() {
    let server = server();
    let locks = locks(&server.url());
    locks.record_slot("job", 1).unwrap();
    locks.record_slot("other", 1).unwrap();
    server.query("INSERT INTO lockset.slots SELECT 'job', generate_series(2, 1000)").unwrap();
    assert_eq!(locks.record_slot("job", 1001).unwrap(), SlotState::New);
    assert_eq!(locks.record_slot("job", 0).unwrap(), SlotState::Old);
    let oldest = server.query("SELECT count(*) FROM lockset.slots WHERE slot <= 1").unwrap();
    assert_eq!(oldest, [["2"]], "only the slot of the other job and its receipt are left");
}

/// Bug to avoid: the slot would be recorded although the caller gets an error.
#[test]
fn refused_slot_is_not_recorded() {
    let server = server();
    let name = Name::new("job").unwrap();
    let owner = Postgres::new(&server.url()).unwrap();
    let worker = Postgres::new(&server.url().replace("postgres@", "worker@")).unwrap();
    run(async {
        owner.record_slot(&name, 1).await?;
        let grants = "CREATE ROLE worker LOGIN; GRANT USAGE ON SCHEMA lockset TO worker;
            GRANT SELECT, INSERT, UPDATE ON ALL TABLES IN SCHEMA lockset TO worker";
        server.query(grants).unwrap();
        worker.record_slot(&name, 2).await.unwrap_err();
        assert_eq!(owner.record_slot(&name, 2).await?, SlotState::New);
        Ok(())
    });
}

/// The release is lost, and the server does not notice that the connection has closed. Bug to
/// avoid: the lock would stay taken for its TTL.
#[test]
fn repeated_release_ends_silent_session() {
    let (server, proxy, url) = wired::<Server>();
    let store = Postgres::new(&url).unwrap();
    let request = request(Mode::Exclusive);
    run(async {
        assert!(matches!(store.attempt(&request, LONG).await?, Attempt::Granted(_)));
        proxy.silence();
        timeout(Duration::from_millis(20), store.release(&request)).await.unwrap_err();
        store.release(&request).await?;
        assert_eq!(granted_and_awaited(&server), (0, 0));
        Ok(())
    });
}

/// Bug to avoid: the closed session would be granted the lock, and hold it back for the TTL.
#[test]
fn attempt_that_arrives_after_its_release_holds_nothing_back() {
    let (server, proxy, url) = wired::<Server>();
    let store = Postgres::new(&url).unwrap();
    let [first, late] = [(); 2].map(|()| request(Mode::Exclusive));
    run(async {
        store.attempt(&first, LONG).await?;
        store.release(&first).await?;
        // The release has also swept, on the same connection.
        store.inspect(&first.names[0]).await?;
        proxy.hold_message(0, Direction::Requests);
        timeout(Duration::from_millis(200), store.attempt(&late, LONG)).await.unwrap_err();
        store.release(&late).await?;
        assert!(proxy.let_go());
        assert_eq!(granted_and_awaited(&server), (0, 0));
        assert_eq!(store.inspect(&first.names[0]).await?.holders, []);
        Ok(())
    });
}

#[test]
#[ignore = "slow: cargo xtask prove"]
fn revocation_fails_while_session_goes_on() {
    let server = server();
    let _lease = job(&server.url(), LONG).lock().unwrap();
    let holder = server.query("SELECT pid FROM pg_locks WHERE locktype = 'advisory'").unwrap();
    let process = Pid::from_raw(holder[0][0].parse().unwrap()).unwrap();
    // A new store has no idle session, so it sends each statement only once.
    let id = locks(&server.url()).inspect("job").unwrap().holders[0].id;
    testbed::stop(process).unwrap();
    let revoked = locks(&server.url()).revoke("job", id);
    kill_process(process, Signal::CONT).unwrap();
    refused(revoked, ErrorKind::Unknown, "has not ended");
}
