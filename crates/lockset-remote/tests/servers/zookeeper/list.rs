//! Tests the listing of the locks in ZooKeeper.

use std::ops::Range;
use std::sync::LazyLock;

use testbed::{Proxy, ZooKeeper as Server};
use zookeeper_client::{Acls, Client, CreateMode};

use crate::common::list::{self, names};
use crate::fitting::{bytes, listing_is_linear};
use crate::server::{locks, runtime};

/// The shared tests need longer sessions than the usual server allows.
static SERVER: LazyLock<Server> = LazyLock::new(|| {
    Server::start_with("maxSessionTimeout=7200000").unwrap_or_else(|error| panic!("{error}"))
});

#[test]
fn locks_and_waiters_are_listed() {
    let url = format!("{}/few", SERVER.url());
    assert_eq!(names(&locks(&url), ""), [""; 0]);
    list::held_locks_are_listed(&locks(&url), &locks(&url));
    list::waiters_are_listed(&locks(&url), &locks(&url));
}

#[test]
#[ignore = "slow: cargo xtask prove"]
fn pages_have_each_lock_once() {
    let url = format!("{}/paged", SERVER.url());
    list::pages_have_each_lock_once(&locks(&url), &locks(&url));
}

/// At full size, the names exceed the 1 MB that ZooKeeper allows for a request.
#[test]
#[ignore = "slow: cargo xtask prove"]
fn many_locks_are_listed() {
    let _turn = crate::server::full_load();
    let proxy = Proxy::start(SERVER.addr()).unwrap();
    let locks = locks(&format!("zk://{}/many", proxy.addr()));
    listing_is_linear(&locks, |numbers| runtime().block_on(plant(numbers)), || bytes(&proxy));
}

async fn plant(numbers: Range<u32>) {
    let client = Client::connect(&SERVER.addr().to_string()).await.unwrap();
    let options = CreateMode::Persistent.with_acls(Acls::anyone_all());
    client.mkdir("/many/lockset", &options).await.unwrap();
    for numbers in Vec::from_iter(numbers).chunks(250) {
        let mut writer = client.new_multi_writer();
        for n in numbers {
            let queue = format!("/many/lockset/many%2F{n:06}");
            let node = format!("{queue}/{n:032x}.1-1.0000000000");
            writer.add_create(&queue, b"", &options).unwrap();
            writer.add_create(&node, b"1000\nplanter\n", &options).unwrap();
        }
        writer.commit().await.unwrap();
    }
}
