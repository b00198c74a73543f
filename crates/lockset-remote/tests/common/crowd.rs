//! Tests of the stores that renew in batches and pass leases on.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::Duration;

use lockset_api::{Fence, Name};
use lockset_remote::backend::{Attempt, Mode, Relayed, Renewed, Request};
use lockset_remote::{LeaseStore, Locks, Withdrawn};

use super::store::{BRIEF, granted, request, runtime, until_expired};
use super::{HOUR, LONG};

pub(crate) fn batch_renews_what_is_held(store: &dyn LeaseStore) {
    runtime().block_on(async {
        let names: [&[&str]; 5] = [&["a"], &["released"], &["b", "c"], &["never held"], &["d"]];
        let mut requests = names.map(|names| {
            let names = names.iter().map(|name| Name::new(*name).unwrap()).collect();
            Request::of(names, Mode::Exclusive, LONG).unwrap()
        });
        for nth in [0, 1, 2, 4] {
            granted(store.attempt(&requests[nth], Duration::ZERO).await.unwrap());
        }
        store.release(&requests[1]).await.unwrap();
        requests[0].ttl = LONG + Duration::from_secs(5);
        requests[2].ttl = HOUR;
        requests[4].ttl = LONG / 2;
        let answers = store.renew_many(&requests.each_ref()).await.unwrap();
        let answers: Vec<Renewed> = answers.into_iter().map(Result::unwrap).collect();
        let right = [Renewed::Yes, Renewed::Gone, Renewed::Yes, Renewed::Gone, Renewed::Yes];
        assert_eq!(answers, right);
        for request in [&requests[0], &requests[2], &requests[4]] {
            for name in request.names.iter() {
                let left = store.inspect(name).await.unwrap().holders[0].remaining;
                assert!(left.abs_diff(request.ttl) < Duration::from_secs(4), "{name}: {left:?}");
            }
        }
    });
}

pub(crate) fn batch_renews_no_expired_lease(store: &dyn LeaseStore) {
    let runtime = runtime();
    let brief = request(BRIEF);
    granted(runtime.block_on(store.attempt(&brief, Duration::ZERO)).unwrap());
    until_expired(&runtime, store, &brief);
    let answers = runtime.block_on(store.renew_many(&[&brief])).unwrap();
    assert!(matches!(answers[..], [Ok(Renewed::Gone)]), "{answers:?}");
}

pub(crate) fn lease_is_kept_only_without_waiters(store: &dyn LeaseStore) {
    runtime().block_on(async {
        let relay = store.relay().unwrap();
        let holder = request(LONG);
        let first = Fence::new(granted(store.attempt(&holder, Duration::ZERO).await.unwrap()));
        let Relayed::Kept(top) = relay.pass_on(&holder, first, 1_000_000).await.unwrap() else {
            panic!("the lease is not kept");
        };
        assert!(top.value() >= first.value() + 1_000_000);

        let waiters = [request(LONG), request(LONG)];
        for waiter in &waiters {
            assert!(matches!(store.attempt(waiter, LONG).await.unwrap(), Attempt::Queued { .. }));
        }
        // A late copy must not release the lease of a successor.
        assert_eq!(relay.pass_on(&holder, first, 1).await.unwrap(), Relayed::Outdated);
        let freed = Relayed::Released { withdrawn: Withdrawn::Freed, waiters: 2 };
        assert_eq!(relay.pass_on(&holder, top, 1).await.unwrap(), freed);
        assert!(granted(store.attempt(&waiters[0], LONG).await.unwrap()) > top.value());

        let not_held = Relayed::Released { withdrawn: Withdrawn::NotHeld, waiters: 1 };
        assert_eq!(relay.pass_on(&holder, top, 1).await.unwrap(), not_held);
        assert_eq!(store.renew(&waiters[0]).await.unwrap(), Renewed::Yes);
    });
}

/// Six threads share their `Locks`, and two more have their own for a part of the time. Each thread
/// drops some of its leases and releases the others.
pub(crate) fn threads_take_turns(open: impl Fn() -> Locks) {
    let shared = open();
    let is_held = AtomicBool::new(false);
    let latest = AtomicU64::new(0);
    let work = |locks: Locks, sections: u32| {
        let lock = locks.mutex("hot").unwrap().with_ttl(LONG).unwrap();
        for section in 0..sections {
            let lease = lock.lock_until(super::soon()).expect("a waiter is forgotten");
            // SeqCst: the checks must not rely on the lock for their order.
            assert!(!is_held.swap(true, Ordering::SeqCst), "there are two holders");
            let fence = lease.fence().value();
            assert!(latest.swap(fence, Ordering::SeqCst) < fence, "the fence did not rise");
            // SeqCst: as above.
            is_held.store(false, Ordering::SeqCst);
            if section % 3 != 0 {
                lease.release().unwrap();
            }
        }
    };
    thread::scope(|scope| {
        for thread in 0..8 {
            let (locks, sections) = if thread < 6 { (shared.clone(), 300) } else { (open(), 20) };
            scope.spawn(move || work(locks, sections));
        }
    });
    work(open(), 1);
}
