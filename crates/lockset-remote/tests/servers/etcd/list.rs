//! Tests the listing of the locks in etcd.

use lockset_remote::backend::Page;
use lockset_remote::etcd::etcd_client::{PutOptions, Txn, TxnOp};

use super::{as_other_program, shared, space};
use crate::common::list::{self, listed};
use crate::fitting::{bytes, listing_is_linear};
use crate::server::{behind, locks};

#[test]
fn locks_and_waiters_are_listed() {
    let (_, url) = space();
    list::held_locks_are_listed(&locks(&url), &locks(&url));
    list::waiters_are_listed(&locks(&url), &locks(&url));
}

#[test]
#[ignore = "slow: cargo xtask prove"]
fn pages_have_each_lock_once() {
    let (_, url) = space();
    list::pages_have_each_lock_once(&locks(&url), &locks(&url));
}

/// The limit of a read cuts the queue of `b`. Keys that belong to no lock are left out.
#[test]
fn long_queue_is_listed_whole() {
    let (prefix, url) = space();
    let queue = (0..Page::SIZE + 9).map(|n| format!("b/{n:032x}/exclusive"));
    let others = ["a/1", "b", "b%/1", "b0/1", "c"].map(String::from);
    plant(&prefix, queue.chain(others));
    let all = listed(&locks(&url), "");
    let all: Vec<_> = all.iter().map(|it| (it.name.as_str(), it.status.waiters.len())).collect();
    assert_eq!(all, [("a", 0), ("b", Page::SIZE + 8), ("b0", 0)]);
}

/// Counts bytes. A test in `etcd/list.rs` of the crate counts the server's steps in its index.
#[test]
fn many_locks_are_listed() {
    let (prefix, _) = space();
    let (proxy, url) = behind(shared());
    let key = |n| format!("many%2F{n}/{n:032x}/exclusive");
    let locks = locks(&format!("{url}?prefix={prefix}"));
    listing_is_linear(&locks, |numbers| plant(&prefix, numbers.map(key)), || bytes(&proxy));
}

/// Creates keys in the queues, with one session for each hundred.
fn plant(prefix: &str, keys: impl Iterator<Item = String>) {
    let keys: Vec<_> = keys.map(|key| format!("{prefix}lockset/lock/{key}")).collect();
    as_other_program(async |mut client| {
        for keys in keys.chunks(100) {
            let session = client.lease_grant(3600, None).await.unwrap().id();
            let options = PutOptions::new().with_lease(session);
            let put = |key: &String| TxnOp::put(&**key, "planter\n\n0", Some(options.clone()));
            let puts: Vec<_> = keys.iter().map(put).collect();
            client.txn(Txn::new().and_then(puts)).await.unwrap();
        }
    });
}
