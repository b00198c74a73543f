//! A quorum whose votes are plain keys, beside other clients of the Redlock algorithm.

use std::sync::Arc;

use lockset_api::{ErrorKind, Optional};
use lockset_remote::{LeaseStore, redis::Redis, redlock::Redlock};
use testbed::Redis as Server;

use crate::server::{Server as _, locks, refused, release};

#[test]
fn foreign_keys_hold_the_lock_if_they_are_a_majority() {
    let servers = [(); 3].map(|()| Server::own());
    let locks = locks(&url(&servers));
    let lock = locks.mutex("job").unwrap();
    servers[0].command(&["SET", "job", "other"]).unwrap();
    release(lock.lock().unwrap());
    servers[1].command(&["SET", "job", "other"]).unwrap();
    assert!(lock.try_lock().optional().unwrap().is_none());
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
