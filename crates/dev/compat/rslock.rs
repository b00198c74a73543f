//! With plain keys, a quorum of Redis servers excludes rslock, another client of Redlock.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread;
use std::time::Duration;

use testbed::Redis;

/// As a TTL, it outlasts the test. As a time limit, only a failing test reaches it.
const LONG: Duration = Duration::from_secs(60);

/// How many grants a client may be ahead of the other. So the clients compete throughout.
const LEAD: u32 = 10;

#[test]
fn rslock_and_lockset_exclude_each_other() {
    compete(50);
}

#[test]
#[ignore = "slow: cargo xtask prove"]
fn rslock_and_lockset_exclude_each_other_a_thousand_times() {
    compete(1000);
}

fn compete(grants: u32) {
    let servers = [(); 3].map(|()| Redis::start().unwrap());
    let urls = servers.each_ref().map(Redis::url);
    let is_held = AtomicBool::new(false);
    let section = || {
        // Relaxed: each swap reads the latest value, and the flag guards no other data.
        assert!(!is_held.swap(true, Ordering::Relaxed), "both hold the lock");
        // The round trip gives the other client time to get in.
        servers[0].command(&["PING"]).unwrap();
        // Relaxed: as above.
        is_held.swap(false, Ordering::Relaxed);
    };
    let (lockset_was_granted, grants_of_lockset) = channel();
    let (rslock_was_granted, grants_of_rslock) = channel();
    thread::scope(|scope| {
        scope.spawn(|| {
            let locks = lockset::open_server(&format!("redlock:{}?keys=plain", urls.join(",")));
            let lock = locks.unwrap().mutex("job").unwrap().with_ttl(LONG).unwrap();
            let mut last = None;
            take_turns(grants, lockset_was_granted, grants_of_rslock, || {
                let lease = lock.lock().unwrap();
                assert!(Some(lease.fence()) > last, "{} after {last:?}", lease.fence());
                last = Some(lease.fence());
                section();
                lease.release().unwrap();
            });
        });
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let mut other = rslock::LockManager::new(urls.to_vec());
        other.set_retry(u32::MAX, Duration::from_millis(3));
        take_turns(grants, rslock_was_granted, grants_of_lockset, || {
            let lock = runtime.block_on(other.lock("job", LONG)).unwrap();
            section();
            runtime.block_on(other.unlock(&lock));
        });
    });
}

/// Calls `turn` for each grant, but stays at most [`LEAD`] grants ahead of the other client.
fn take_turns(grants: u32, own: Sender<()>, other: Receiver<()>, mut turn: impl FnMut()) {
    for done in 0..grants {
        if done >= LEAD {
            other.recv_timeout(LONG).expect("the other client gets no turn");
        }
        turn();
        // The other client may have finished.
        let _ = own.send(());
    }
}
