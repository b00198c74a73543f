//! What the crate reports through `tracing` and `metrics`.

use std::time::Duration;

use lockset_api::{Deadline, Optional};
use lockset_remote::{Locks, Renewal, sqlite::Sqlite};

use crate::common::notes::Notes;

/// Lockset does its work on another thread, so the subscriber of `tracing` and the recorder of
/// `metrics` have to be global. A process can set its global subscriber and its global recorder
/// only once, so all checks are in a single test. It has a process of its own, because the recorder
/// would also get the durations of other tests, which may be simulated days.
#[test]
fn every_step_is_reported() {
    lockset_conformance::alone("telemetry::every_step_is_reported", check_every_step);
}

fn check_every_step() {
    let (spans, metrics) = (Notes::default(), Notes::default());
    tracing::subscriber::set_global_default(spans.clone()).unwrap();
    assert!(metrics::set_global_recorder(metrics.clone()).is_ok());

    let dir = tempfile::tempdir().unwrap();
    let locks = Locks::new(Sqlite::open(dir.path().join("locks.db")).unwrap());
    let lock = locks.mutex("job").unwrap();
    let lease = lock.lock().unwrap();
    assert!(
        lock.lock_until(Deadline::after(Duration::from_millis(5))).optional().unwrap().is_none()
    );
    lease.renew().unwrap();
    let admin = rusqlite::Connection::open(dir.path().join("locks.db")).unwrap();
    let refuse = "BEFORE UPDATE ON lockset_lease BEGIN SELECT RAISE(ABORT, 'not today'); END";
    admin.execute_batch(&format!("CREATE TRIGGER refuse {refuse}")).unwrap();
    lease.renew().unwrap_err();
    admin.execute_batch("DROP TRIGGER refuse").unwrap();
    lease.release().unwrap();
    let brief = lock.with_renewal(Renewal::Never).with_ttl(Duration::from_secs(2)).unwrap();
    let lost = brief.lock().unwrap();
    let _ = lost.lost().wait(Deadline::NEVER);
    lost.release().unwrap_err();

    for told in [
        &["span acquire", "lock=job", "store=\"sqlite:"][..],
        &["span lease", "lock=job", "fence=1"],
        &["event", "what=\"acquire\"", "outcome=\"granted\"", "lock=job"],
        &["event", "what=\"acquire\"", "outcome=\"refused\""],
        &["event", "what=\"renew\"", "outcome=\"renewed\""],
        &["event", "what=\"renew\"", "outcome=\"failed\"", "error=", "not today"],
        &["event", "what=\"end\"", "outcome=\"released\""],
        &["event", "what=\"end\"", "outcome=\"lost\""],
    ] {
        testbed::eventually("it is traced", || spans.has(told));
    }
    for told in [
        &["lockset_acquire_seconds", "outcome = granted", "store = sqlite:"][..],
        &["lockset_acquire_seconds", "outcome = refused"],
        &["lockset_renew_seconds", "outcome = renewed"],
        &["lockset_hold_seconds", "outcome = released"],
        &["lockset_hold_seconds", "outcome = lost"],
        &["lockset_waiting", "+1"],
        &["lockset_waiting", "-1"],
    ] {
        testbed::eventually("it is measured", || metrics.has(told));
    }
    assert!(!metrics.has(&["job"]), "a metric has the name of a lock");
}
