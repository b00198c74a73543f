//! Checks of listings and credentials that the tests of etcd, MySQL and ZooKeeper share.

use std::fs;
use std::ops::Range;
use std::path::Path;
use std::time::Instant;

use lockset_api::Name;
use lockset_remote::{LeaseStore, Locks, SlotState, Withdrawn, url::encode};
use tempfile::NamedTempFile;
use testbed::Proxy;

use crate::common::list::names;
use crate::common::many_names;
use crate::server::use_every_operation;

/// Checks that listing ten times as many locks costs about ten times as much. `plant` adds held
/// locks with these numbers, whose names begin with `many/`. `cost` returns a running total.
pub(crate) fn listing_is_linear(locks: &Locks, plant: impl Fn(Range<u32>), cost: impl Fn() -> u64) {
    let all = many_names(100_000);
    let [few, many] = [0..all / 10, all / 10..all].map(|numbers| {
        let count = numbers.end;
        plant(numbers);
        let before = cost();
        let began = Instant::now();
        assert_eq!(locks.list("many/").map(Result::unwrap).count(), count as usize);
        let took = began.elapsed();
        let cost = cost() - before;
        println!("{count} locks: {took:?}, at a cost of {cost}");
        cost
    });
    assert!(many <= few * 12, "{few}, and then {many}");
}

/// Returns how many bytes have passed a proxy.
pub(crate) fn bytes(proxy: &Proxy) -> u64 {
    proxy.traffic().iter().map(|traffic| traffic.requests + traffic.replies).sum()
}

/// Like [`use_every_operation`], and also lists, revokes and records slots.
pub(crate) fn use_and_administer(locks: &Locks) {
    use_every_operation(locks);
    assert_eq!(locks.record_slot("job", 7).unwrap(), SlotState::New);
    assert_eq!(locks.record_slot("job", 7).unwrap(), SlotState::Old);
    let _stuck = locks.mutex("stuck").unwrap().lock().unwrap();
    assert_eq!(names(locks, "stuck"), ["stuck"]);
    let holder = locks.inspect("stuck").unwrap().holders[0].id;
    assert_eq!(locks.revoke("stuck", holder).unwrap(), Withdrawn::Freed);
}

/// Returns a file with the password `hunter2`, as `echo` writes it.
pub(crate) fn password_file() -> NamedTempFile {
    let file = NamedTempFile::new().unwrap();
    fs::write(&file, "hunter2\n").unwrap();
    file
}

/// Returns a path as the value of a parameter.
pub(crate) fn value(path: impl AsRef<Path>) -> String {
    encode(path.as_ref().to_str().unwrap())
}

/// Checks that the store that a forked child would get logs in, and hides the password `hunter2`.
pub(crate) fn child_logs_in(store: &dyn LeaseStore) {
    let child = store.reopen().unwrap().unwrap();
    assert_eq!(child.label(), store.label());
    crate::server::run(async { child.inspect(&Name::new("job").unwrap()).await.map(drop) });
    let mut said = "no hunter2 here".to_owned();
    child.redact(&mut said);
    assert_eq!(said, "no *** here");
}
