//! A quorum whose votes are plain keys, beside other clients of the Redlock algorithm.

use std::sync::Arc;
use std::thread;
use std::time::Duration;

use lockset_api::ErrorKind;
use lockset_remote::{LeaseStore, redis::Redis, redlock::Redlock};
use testbed::Redis as Server;

use crate::redis::plain::{assert_no_overlap, take_turns, take_turns_as_lockset};
use crate::server::{LONG, Server as _, locks, refused, release, runtime};

#[test]
fn rslock_and_lockset_exclude_each_other() {
    compete_with_rslock(50);
}

#[test]
#[ignore = "slow: cargo xtask prove"]
fn rslock_and_lockset_exclude_each_other_a_thousand_times() {
    compete_with_rslock(1000);
}

fn compete_with_rslock(grants: u32) {
    let servers = [(); 3].map(|()| Server::own());
    thread::scope(|scope| {
        scope.spawn(|| take_turns_as_lockset(&servers[0], &url(&servers), grants));
        let runtime = runtime();
        let mut other = rslock::LockManager::new(servers.iter().map(Server::url).collect());
        other.set_retry(u32::MAX, Duration::from_millis(3));
        take_turns(&servers[0], ["other", "lockset"], grants, |inside| {
            let lock = runtime.block_on(other.lock("job", LONG)).unwrap();
            inside();
            runtime.block_on(other.unlock(&lock));
        });
    });
    assert_no_overlap(&servers[0]);
}

#[test]
fn foreign_keys_hold_the_lock_if_they_are_a_majority() {
    let servers = [(); 3].map(|()| Server::own());
    let locks = locks(&url(&servers));
    let lock = locks.mutex("job").unwrap();
    servers[0].command(&["SET", "job", "other"]).unwrap();
    release(lock.lock().unwrap());
    servers[1].command(&["SET", "job", "other"]).unwrap();
    assert!(lock.try_lock().unwrap().is_none());
    let holder = locks.inspect("job").unwrap().holders.remove(0);
    assert_eq!(holder.holder, "another program");
    refused(locks.revoke("job", holder.id), ErrorKind::Denied, "another program");
}

#[test]
fn servers_must_agree_on_their_keys() {
    for last in ["?keys=plain", "?prefix=a", "?keys=plain&prefix=a"] {
        let urls = ["redis://a?prefix=b", "redis://b?prefix=b", &format!("redis://c{last}")];
        let stores = urls.map(|url| Arc::new(Redis::new(url).unwrap()) as Arc<dyn LeaseStore>);
        refused(Redlock::new(stores.into()), ErrorKind::Config, "the same `keys` and `prefix`");
    }
}

fn url(servers: &[Server; 3]) -> String {
    servers.each_ref().map(|server| server.url() + "?keys=plain").join(",")
}
