//! Tests locks in an etcd that others use too: prefixes, and the keys of other programs.

use std::pin::pin;
use std::task::{Context, Waker};
use std::thread;
use std::time::Duration;

use lockset_api::{Deadline, ErrorKind, Optional};
use lockset_remote::etcd::etcd_client::{LockOptions, Txn, TxnOp};
use lockset_remote::etcd::{Etcd, while_held};
use lockset_remote::{LeaseStore as _, Locks, Withdrawn};
use testbed::eventually;

use super::{as_other_program, shared, space};
use crate::common::list::listed;
use crate::fitting::bytes;
use crate::server::{
    LONG, behind, granted, job, locks, refused, release, until_quiet, until_waiting,
};

#[test]
fn prefixes_are_separate_locks() {
    let [(_, url), (_, other)] = [space(), space()];
    let held = job(&url, LONG).lock().unwrap();
    release(job(&other, LONG).try_lock().expect("another lock"));

    let store = Etcd::new(&url).unwrap();
    assert_eq!(store.reopen().unwrap().unwrap().label(), url);
    assert!(Locks::new(store).mutex("job").unwrap().try_lock().optional().unwrap().is_none());

    let odd = Etcd::new("etcd://h?prefix=a%26b%23%2541").unwrap();
    assert_eq!(odd.key_prefix(), "a&b#%41");
    assert_eq!(odd.label(), "etcd://h:2379?prefix=a%26b%23%2541");

    let check = Txn::new().when([while_held(&held)]);
    let is_held = || as_other_program(async |mut it| it.txn(check.clone()).await.unwrap());
    assert!(is_held().succeeded());
    release(held);
    assert!(!is_held().succeeded());
}

#[test]
fn no_parameter_is_ignored() {
    for (query, why) in [
        ("prefix=", "1 to 128 bytes"),
        ("prefix=a&prefix=b", "two different values"),
        ("namespace=a", "`namespace` is unknown"),
    ] {
        refused(Etcd::new(&format!("etcd://h?{query}")), ErrorKind::Config, why);
    }
}

/// The server's service for locks has the same recipe and keys as `etcdctl lock`.
#[test]
fn etcds_own_locks_take_turns_with_ours() {
    let (prefix, url) = space();
    let lock = || {
        as_other_program(async |mut client| {
            let session = client.lease_grant(600, None).await.unwrap().id();
            let options = LockOptions::new().with_lease(session);
            let locked = client.lock(format!("{prefix}lockset/lock/job"), Some(options)).await;
            locked.unwrap().key().to_vec()
        })
    };
    let locks = locks(&url);
    let key = lock();
    let status = listed(&locks, "").remove(0).status;
    assert!(status.holders[0].holder.starts_with("another program"), "{status:?}");
    assert_eq!(locks.inspect("job").unwrap().holders[0].id, status.holders[0].id);
    assert!(job(&url, LONG).try_lock().optional().unwrap().is_none());
    assert!(locks.rw_lock("job").unwrap().try_read().optional().unwrap().is_none());

    let waiting = job(&url, LONG).request(Deadline::NEVER);
    until_waiting(&locks, "job", 1);
    as_other_program(async |mut client| client.unlock(key).await.unwrap());
    let held = granted(waiting);

    thread::scope(|scope| {
        let other = scope.spawn(lock);
        until_waiting(&locks, "job", 1);
        assert!(!other.is_finished());
        release(held);
    });
    let holder = locks.inspect("job").unwrap().holders[0].id;
    assert_eq!(locks.revoke("job", holder).unwrap(), Withdrawn::Freed);
    assert_eq!(locks.revoke("job", holder).unwrap(), Withdrawn::NotHeld);
}

/// Another program's keys need not be UTF-8, and several may have the same revision.
#[test]
fn waiter_waits_for_each_foreign_key() {
    waits_for_keys([0xfe, 0xff]);
    waits_for_keys([0xff, 0xfe]);
}

/// Creates two keys that end with these bytes, and deletes them in this order.
fn waits_for_keys(ends: [u8; 2]) {
    let (prefix, url) = space();
    let keys = ends.map(|end| [prefix.as_bytes(), b"lockset/lock/job/", &[end]].concat());
    let put = Txn::new().and_then(keys.clone().map(|key| TxnOp::put(key, "", None)));
    as_other_program(async |mut client| client.txn(put).await.unwrap());
    let (proxy, proxied) = behind(shared());
    let lock = job(&format!("{proxied}?prefix={prefix}"), LONG);
    let mut waiting = pin!(lock.request(Deadline::NEVER));
    until_waiting(&locks(&url), "job", 2);
    let other = job(&space().1, LONG).lock().unwrap();
    let settle = || {
        let pause = Duration::from_millis(100);
        until_quiet(&other, pause, || bytes(&proxy));
    };
    let mut is_granted = || {
        let mut context = Context::from_waker(Waker::noop());
        waiting.as_mut().poll(&mut context).is_ready()
    };
    for key in keys {
        settle();
        assert!(!is_granted());
        as_other_program(async |mut client| client.delete(key, None).await.unwrap());
    }
    eventually("the waiter has the lock", is_granted);
}
