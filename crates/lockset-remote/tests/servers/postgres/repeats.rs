//! Statements whose answers are lost, and sessions that outlive their connections.

use lockset_api::{ErrorKind, Name};
use lockset_remote::postgres::Postgres;
use lockset_remote::{Attempt, LeaseStore, Mode, SlotState};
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
