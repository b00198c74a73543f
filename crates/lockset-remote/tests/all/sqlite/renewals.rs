//! Tests of renewals in batches.

use std::task::{Context, Waker};
use std::time::Duration;

use lockset_api::Name;
use lockset_remote::LeaseStore as _;
use lockset_remote::backend::Renewed::{Gone, Yes};
use lockset_remote::backend::{Mode, Renewed, Request};
use lockset_remote::sqlite::Sqlite;

use super::{admin, answer, open};
use crate::common::HOUR;
use crate::common::store::{granted, runtime};

#[test]
fn each_lease_of_a_batch_gets_its_own_answer() {
    let (store, file) = open();
    assert!(store.renewals_per_call() > 1);
    assert_eq!(renew(&store, &[]), []);
    let long = hold(&store, &["z"], HOUR * 4);
    let expired = hold(&store, &["b"], HOUR);
    let both = hold(&store, &["y", "c"], HOUR);
    let left_out = hold(&store, &["d"], HOUR);
    let stranger = request(&["d"], HOUR);
    let age = "UPDATE lockset_lease SET ends = iif(name = 'b', 1, ends - ttl / 2)";
    admin(&file).execute(age, []).unwrap();

    let answers = renew(&store, &[&long, &expired, &both, &stranger, &long]);
    assert_eq!(answers, [Yes, Gone, Yes, Gone, Yes]);
    assert!(remaining(&store, &long.names[0]) > HOUR * 3);
    for name in &*both.names {
        assert!(remaining(&store, name) > HOUR * 3 / 4);
        assert!(remaining(&store, name) <= HOUR);
    }
    assert!(remaining(&store, &left_out.names[0]) <= HOUR / 2);
    assert_eq!(answer(store.inspect(&expired.names[0])).holders, []);
}

#[test]
fn lease_that_has_lost_one_name_renews_no_other() {
    for lost in 0..2 {
        let (store, file) = open();
        let both = hold(&store, &["a", "b"], HOUR);
        admin(&file).execute("UPDATE lockset_lease SET ends = ends - ttl / 2", []).unwrap();
        answer(store.revoke(&both.names[lost], both.id));
        assert_eq!(renew(&store, &[&both]), [Gone]);
        assert!(remaining(&store, &both.names[1 - lost]) <= HOUR / 2);
    }
}

// Not on Windows: an open database cannot be deleted.
#[cfg(unix)]
#[test]
fn batch_fails_in_a_deleted_file() {
    let (store, file) = open();
    let held = hold(&store, &["a"], HOUR);
    std::fs::remove_file(file.path()).unwrap();
    let error = runtime().block_on(store.renew_many(&[&held])).unwrap_err();
    assert!(error.to_string().contains("deleted or replaced"), "{error}");
}

/// A request that has been granted its lock shows that its attempt ran before the renewal.
#[test]
fn renewal_overtakes_a_crowd_of_attempts() {
    let (store, file) = open();
    let crowd: Vec<_> = (0..10).map(|at| request(&[&format!("job/{at}")], HOUR)).collect();
    let batch: Vec<_> = crowd.iter().collect();
    let mut context = Context::from_waker(Waker::noop());
    let admin = admin(&file);
    admin.execute_batch("BEGIN IMMEDIATE").unwrap();
    // The first poll sends an exchange to the store's thread.
    let mut attempts: Vec<_> = crowd.iter().map(|one| store.attempt(one, HOUR)).collect();
    for attempt in &mut attempts {
        assert!(attempt.as_mut().poll(&mut context).is_pending());
    }
    let mut renewal = store.renew_many(&batch);
    assert!(renewal.as_mut().poll(&mut context).is_pending());
    admin.execute_batch("ROLLBACK").unwrap();
    let answers = answer(renewal);
    let before = answers.iter().filter(|answer| matches!(answer, Ok(Yes))).count();
    assert!(before <= 1, "the renewal has waited for {before} attempts");
}

fn request(names: &[&str], ttl: Duration) -> Request {
    let names = names.iter().map(|name| Name::new(*name).unwrap()).collect();
    Request::of(names, Mode::Exclusive, ttl).unwrap()
}

fn hold(store: &Sqlite, names: &[&str], ttl: Duration) -> Request {
    let request = request(names, ttl);
    granted(answer(store.attempt(&request, Duration::ZERO)));
    request
}

fn renew(store: &Sqlite, requests: &[&Request]) -> Vec<Renewed> {
    answer(store.renew_many(requests)).into_iter().map(Result::unwrap).collect()
}

fn remaining(store: &Sqlite, name: &Name) -> Duration {
    answer(store.inspect(name)).holders[0].remaining
}
