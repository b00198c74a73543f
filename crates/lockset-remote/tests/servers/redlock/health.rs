//! A master that fails is reported, and is not dialled for each call.

use std::time::Instant;

use lockset_remote::{Locks, Optional, RemoteLease, SlotState};
use testbed::eventually;

use super::Masters;
use crate::server::{HOUR, LONG, job, locks, release};

#[test]
fn failing_masters_are_not_dialled_for_each_call() {
    let masters = Masters::enrolled(HOUR);
    let lock = job(&masters.url().replacen("://", "://app:hunter2@", 1), LONG);
    let began = Instant::now();
    (0..200).for_each(|_| release(lock.lock().unwrap()));
    let logins = masters.wires[0].traffic().len() as u128;
    assert!(logins <= 100 + began.elapsed().as_millis() / 50, "{logins} in {:?}", began.elapsed());

    masters.server(0).add_user("app", "hunter2", &["~*", "&*", "+@all"]).unwrap();
    let lease = lock.lock().unwrap();
    eventually("the master votes again", || {
        lease.renew().unwrap();
        masters.entries(0) == 1
    });
    release(lease);
}

#[test]
fn failing_masters_are_not_dialled_for_each_slot() {
    let masters = Masters::enrolled(HOUR);
    let locks = locks(&masters.url().replacen("://", "://app:hunter2@", 1));
    let began = Instant::now();
    (0..200).for_each(|slot| assert_eq!(locks.record_slot("job", slot).unwrap(), SlotState::New));
    let logins = masters.wires[0].traffic().len() as u128;
    assert!(logins <= 50 + began.elapsed().as_millis() / 50, "{logins} in {:?}", began.elapsed());
}

#[test]
fn master_that_is_back_replaces_one_that_is_cut_off() {
    returning_master_replaces(|masters| masters.wires[2].sever());
}

#[test]
fn master_that_is_back_replaces_one_that_hangs() {
    returning_master_replaces(|masters| masters.server(2).pause().unwrap());
}

#[test]
fn master_that_is_back_replaces_one_that_has_lost_its_data() {
    returning_master_replaces(|masters| drop(masters.ask(2, &["FLUSHALL"])));
}

/// Two of five masters keep failing. One of them comes back, and at once `fail` takes out a third.
/// Each kind of call is once the first call after that.
fn returning_master_replaces(fail: fn(&Masters)) {
    let calls: [fn(&Locks, RemoteLease); 6] = [
        |locks, _held| release(locks.mutex("free").unwrap().try_lock().unwrap()),
        |locks, _held| {
            assert!(locks.mutex("job").unwrap().try_lock().optional().unwrap().is_none())
        },
        |locks, _held| assert_eq!(locks.inspect("job").unwrap().holders.len(), 1),
        |locks, _held| assert_eq!(locks.record_slot("job", 1).unwrap(), SlotState::New),
        |_, held| held.renew().unwrap(),
        |_, held| release(held),
    ];
    for call in calls {
        let masters = Masters::enrolled(HOUR);
        let locks = masters.locks();
        let held = locks.mutex("job").unwrap().with_ttl(LONG).unwrap().lock().unwrap();
        eventually("all masters have voted", || (0..5).all(|node| masters.entries(node) == 1));
        masters.wires[..2].iter().for_each(testbed::Proxy::sever);
        (0..20).for_each(|_| held.renew().unwrap());
        masters.wires[0].heal();
        fail(&masters);
        call(&locks, held);
    }
}

#[test]
fn first_call_after_an_outage_of_all_masters_succeeds() {
    let masters = Masters::enrolled(HOUR);
    let lock = masters.lock();
    masters.wires.iter().for_each(testbed::Proxy::sever);
    (0..10).for_each(|_| drop(lock.try_lock().optional().unwrap_err()));
    masters.wires.iter().for_each(testbed::Proxy::heal);
    release(lock.lock().unwrap());
}

#[cfg(all(feature = "metrics", feature = "tracing"))]
#[test]
fn each_change_of_a_master_is_reported_once() {
    use crate::common::notes::Notes;

    lockset_conformance::alone("redlock::health::each_change_of_a_master_is_reported_once", || {
        let masters = Masters::enrolled(HOUR);
        let notes = Notes::default();
        tracing::subscriber::set_global_default(notes.clone()).unwrap();
        assert!(metrics::set_global_recorder(notes.clone()).is_ok());
        let lock = job(&masters.url().replacen("://", "://app:hunter2@", 1), LONG);
        let count_reports = |node: usize, event: &str, gauge: &str| {
            let server = format!("redis://{}", masters.wires[node].addr());
            let event = ["what=\"server\"", &format!("server=\"{server}\""), event];
            eventually(&event.join(" "), || {
                release(lock.lock().unwrap());
                notes.has(&event)
            });
            (0..20).for_each(|_| release(lock.lock().unwrap()));
            assert!(notes.has(&["lockset_server_up", &format!("server = {server}]"), gauge]));
            notes.count(&event)
        };
        let is_reported = |node, event, gauge| {
            assert_eq!(count_reports(node, event, gauge), 1, "{node}: {event}");
        };
        is_reported(0, "outcome=\"down\"", " =0");
        masters.server(0).add_user("app", "hunter2", &["~*", "&*", "+@all"]).unwrap();
        is_reported(0, "outcome=\"up\"", " =1");
        masters.ask(1, &["CONFIG", "SET", "maxmemory", "1"]);
        let fence = masters.counter(1);
        let reports = count_reports(1, "maxmemory", " =0");
        // A full server lets a script go on after its first write. So it does vote if an attempt
        // follows a release in one batch.
        assert!(reports == 1 || masters.counter(1) > fence, "{reports} reports without a vote");
        masters.ask(1, &["CONFIG", "SET", "maxmemory", "0"]);
        count_reports(1, "outcome=\"up\"", " =1");
        masters.server(2).restart().unwrap();
        is_reported(2, "outcome=\"down\"", " =0");
        masters.server(3).pause().unwrap();
        is_reported(3, "outcome=\"down\"", " =0");
        assert!(!notes.has(&["hunter2"]));
    });
}
