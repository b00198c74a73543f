//! Tests stores that use the user's own connection manager, whose waiters poll.

use std::error::Error;
use std::future::pending;
use std::sync::LazyLock;
use std::thread;
use std::time::Duration;

use lockset_api::{Deadline, ErrorKind, block_on};
use lockset_remote::backend::Attempt;
use lockset_remote::{LeaseStore as _, Locks, redis::Redis};
use redis::Client;
use redis::aio::{ConnectionManager, ConnectionManagerConfig};
use testbed::{Direction, eventually};
use tokio::runtime::Handle;
use tokio::time::timeout;

use super::server;
use crate::common::store::request;
use crate::server::{
    LONG, drain, granted, held_and_waiting, job, locks, refused, release, runtime, until_waiting,
    wired,
};

#[test]
fn polling_and_notified_waiters_share_one_queue() {
    let server = server();
    let (url, managed) = (server.url(), format!("manager+{}", server.url()));
    let held = job(&managed, LONG).lock().unwrap();
    let waiting = [&managed, &url, &managed, &url].into_iter().enumerate().map(|(ahead, url)| {
        let waiting = job(url, LONG).request(Deadline::NEVER);
        until_waiting(&locks(url), "job", ahead + 1);
        waiting
    });
    drain(held, waiting.collect::<Vec<_>>());
}

/// The holder relies on its whole TTL, so the server has to keep the lease for that long.
#[test]
fn polling_waiter_gets_its_whole_ttl() {
    let server = server();
    let waiter = job(&format!("manager+{}", server.url()), LONG * 10);
    let (held, waiting) = held_and_waiting(&server.url(), &waiter);
    release(held);
    let _lease = granted(waiting);
    assert!(locks(&server.url()).inspect("job").unwrap().holders[0].remaining > LONG * 9);
}

#[test]
fn dead_waiter_does_not_get_its_whole_ttl() {
    let server = server();
    let (store, holder, dead) = (store(&server.url()), request(LONG), request(LONG * 10));
    runtime().block_on(async {
        store.attempt(&holder, Duration::ZERO).await.unwrap();
        assert!(matches!(store.attempt(&dead, LONG).await.unwrap(), Attempt::Queued { .. }));
        store.release(&holder).await.unwrap();
        let holders = store.inspect(&dead.names[0]).await.unwrap().holders;
        assert!(holders.iter().all(|it| it.remaining < Duration::from_secs(11)), "{holders:?}");
    });
}

#[test]
fn broken_connection_goes_unnoticed() {
    let (_server, proxy, url) = wired::<testbed::Redis>();
    let lease = job(&format!("manager+{url}"), LONG).lock().unwrap();
    proxy.cut();
    lease.renew().unwrap();
    release(lease);
}

/// The manager may move to another server right after it has loaded a script. To the store, that
/// looks like this flush.
#[test]
fn script_is_loaded_into_the_next_server() {
    let (server, proxy, url) = wired::<testbed::Redis>();
    let locks = locks(&format!("manager+{url}"));
    locks.inspect("job").unwrap();
    server.command(&["SCRIPT", "FLUSH"]).unwrap();
    proxy.hold_message(1, Direction::Replies);
    let call = thread::spawn(move || locks.inspect("job"));
    eventually("the script is loaded", || {
        server.command(&["INFO", "memory"]).unwrap().contains("number_of_cached_scripts:1")
    });
    server.command(&["SCRIPT", "FLUSH"]).unwrap();
    // If the proxy has not read the answer yet, it forwards that answer after the flush, too.
    let _ = proxy.let_go();
    call.join().unwrap().unwrap();
}

#[test]
fn what_is_unsafe_is_refused() {
    let server = server();
    for (name, value) in [("maxmemory", "100mb"), ("maxmemory-policy", "allkeys-lru")] {
        server.command(&["CONFIG", "SET", name, value]).unwrap();
    }
    let lock = |store: Redis| Locks::new(store).mutex("job").unwrap().lock();
    refused(lock(store(&server.url())), ErrorKind::Denied, "allow_eviction");
    assert!(lock(store(&server.url()).allow_eviction()).is_ok());
    refused(store(&server.url()).reopen(), ErrorKind::Unsupported, "forked child");
}

#[test]
fn example_of_the_book_works() {
    let server = server();
    runtime().block_on(bill(&manager(&server.url()))).unwrap();
}

async fn bill(manager: &ConnectionManager) -> Result<(), Box<dyn Error>> {
    let locks = Locks::new(Redis::from_connection_manager(manager.clone()));
    let nightly = locks.mutex("billing/nightly")?;
    let lease = nightly.lock_async().await?;
    println!("billing with fence {}", lease.fence());
    Ok(())
}

pub(crate) fn store(url: &str) -> Redis {
    match url.strip_suffix(super::access::WITHOUT_INFO) {
        Some(url) => store(url).allow_eviction().without_hold_back(),
        None => Redis::from_connection_manager(manager(url)),
    }
}

/// Returns a manager that runs on another thread's runtime, as in a service. It has no
/// timeouts, because the default ones are too short for a busy machine.
fn manager(url: &str) -> ConnectionManager {
    static SERVICE: LazyLock<Handle> = LazyLock::new(|| {
        let runtime = runtime();
        let handle = runtime.handle().clone();
        thread::spawn(move || runtime.block_on(pending::<()>()));
        handle
    });
    let config = ConnectionManagerConfig::new()
        .set_connection_timeout(None)
        .set_response_timeout(None)
        .set_max_delay(Duration::from_millis(100));
    let client = Client::open(url).unwrap();
    let connecting = SERVICE.spawn(async {
        let mut manager = ConnectionManager::new_lazy_with_config(client, config).unwrap();
        // Some checks open a store during an outage. The manager then connects when it is used.
        let ping = redis::cmd("PING");
        drop(timeout(Duration::from_millis(500), ping.exec_async(&mut manager)).await);
        manager
    });
    block_on(connecting).unwrap()
}
