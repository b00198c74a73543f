//! Tests that are the same for etcd and ZooKeeper. Both servers only keep the requests of a lock in
//! order, and tie them to sessions with one timeout each.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use lockset_api::{Deadline, Name};
use lockset_remote::backend::{Attempt, Mode, Request, Wake};
use lockset_remote::{LeaseStore, Locks, SlotState};
use testbed::{Direction, Proxy};
use tokio::task::JoinSet;

use crate::server::{LONG, Server, behind, job, locks, release, run, unique};

macro_rules! coordinators {
    ($($(#[$only:meta])? $name:ident: $server:ident;)+) => { $(
        $(#[$only])?
        mod $name {
            use lockset_remote::$name::$server as Store;
            use testbed::$server;

            use super::*;

            #[test]
            fn slot_is_new_after_lost_answer() {
                super::slot_is_new_after_lost_answer::<$server>();
            }

            #[test]
            fn turn_of_writer_costs_the_same_in_long_queue() {
                turn_costs_the_same::<$server, _>(Store::new, &[Mode::Exclusive], 200);
            }

            #[test]
            #[ignore = "slow: cargo xtask prove"]
            fn turns_cost_the_same_with_a_thousand_waiters() {
                let _turn = crate::server::full_load();
                for modes in [&[Mode::Exclusive][..], &[Mode::Exclusive, Mode::Shared]] {
                    turn_costs_the_same::<$server, _>(Store::new, modes, 1000);
                }
            }

            #[test]
            #[ignore = "slow: cargo xtask prove"]
            fn short_lease_gets_past_hanging_host() {
                super::short_lease_gets_past_hanging_host::<$server>();
            }

            #[test]
            fn password_is_redacted() {
                let url = <$server as Server>::url_at(&[([127, 0, 0, 1], 1).into()]);
                let store = Store::new(&url.replace("://", "://me:hunter%402@")).unwrap();
                let mut said = "unknown login me:hunter@2".to_owned();
                store.redact(&mut said);
                assert_eq!(said, "unknown login me:***");
            }
        }
    )+ };
}

coordinators! {
    #[cfg(feature = "etcd")]
    etcd: Etcd;
    #[cfg(feature = "zookeeper")]
    zookeeper: ZooKeeper;
}

/// A semaphore in ZooKeeper has no such test: its waiters have to list the queue.
#[cfg(feature = "etcd")]
#[test]
#[ignore = "slow: cargo xtask prove"]
fn turn_of_permit_in_etcd_costs_the_same_with_a_thousand_waiters() {
    let _turn = crate::server::full_load();
    let modes = [Mode::Permits { n: 1, of: 3 }];
    turn_costs_the_same::<testbed::Etcd, _>(lockset_remote::etcd::Etcd::new, &modes, 1000);
}

/// Loses each answer of the call in turn.
fn slot_is_new_after_lost_answer<S: Server>() {
    let (wire, url) = behind(S::shared());
    let client = locks(&url);
    let name = unique();
    assert_eq!(client.record_slot(&name, 0).unwrap(), SlotState::New);
    for slot in 1.. {
        wire.lose_message(slot - 1, Direction::Replies);
        assert_eq!(client.record_slot(&name, slot).unwrap(), SlotState::New, "{slot}");
        let was_lost = wire.let_go();
        assert_eq!(client.record_slot(&name, slot).unwrap(), SlotState::Old, "{slot}");
        if !was_lost {
            break;
        }
    }
}

/// Compares the bytes of a turn with 20 and with `long` requests in the queue.
fn turn_costs_the_same<S: Server, T: LeaseStore>(
    open: fn(&str) -> Result<T, lockset_api::Error>,
    modes: &[Mode],
    long: usize,
) {
    // A list of the queue takes over 50 bytes for each waiter. The waiters' own upkeep takes a few,
    // depending on how long a turn lasts.
    let allowed = 10 * long as u64;
    let [short, long] = [20, long].map(|length| {
        let (wire, url) = behind(S::shared());
        bytes_of_turn(open(&url).unwrap(), &wire, modes, length)
    });
    println!("bytes of a turn with {modes:?}: {short} in a short queue, {long} in a long queue");
    assert!(long < short + allowed, "{short} bytes in a short queue, {long} in a long queue");
}

/// Queues `length` requests with these modes in turn. Then returns the median of the bytes that a
/// release and the next grant take. If all requests are writers, each turn also queues a new one.
fn bytes_of_turn(store: impl LeaseStore, wire: &Proxy, modes: &[Mode], length: usize) -> u64 {
    let store = Arc::new(store);
    let names: Arc<[Name]> = [Name::new(unique()).unwrap()].into();
    let bytes = || wire.traffic().iter().map(|link| link.requests + link.replies).sum::<u64>();
    let mut turns = Vec::new();
    run(async {
        let join = async |mode| {
            let request = Request::of(names.clone(), mode, LONG).unwrap();
            let mut is_granted =
                matches!(store.attempt(&request, LONG).await?, Attempt::Granted(_));
            let store = store.clone();
            Ok(tokio::spawn(async move {
                while !is_granted {
                    is_granted =
                        matches!(store.wait(&request, 1, LONG).await, Ok(Wake::Granted(_)))
                            || matches!(
                                store.attempt(&request, LONG).await,
                                Ok(Attempt::Granted(_))
                            );
                }
                request
            }))
        };
        let mut queue = VecDeque::new();
        for mode in modes.iter().cycle().take(length) {
            queue.push_back(join(*mode).await?);
        }
        // Each round serves every mode once.
        for _ in 0..18 / modes.len() {
            let before = bytes();
            for mode in modes {
                store.release(&queue.pop_front().unwrap().await.unwrap()).await?;
                if modes == [Mode::Exclusive] {
                    queue.push_back(join(*mode).await?);
                }
            }
            turns.push((bytes() - before) / modes.len() as u64);
        }
        Ok(())
    });
    turns.sort_unstable();
    turns[turns.len() / 2]
}

/// One host accepts connections, but never answers. The client begins with a random host.
fn short_lease_gets_past_hanging_host<S: Server>() {
    let hanging = Proxy::with_delay(S::shared().addrs()[0], LONG).unwrap();
    let url = format!("{},{}", S::url_at(&[hanging.addr()]), S::shared().addrs()[0]);
    for _ in 0..8 {
        let lock = job(&url, Duration::from_secs(1));
        drop(lock.lock_until(Deadline::after(LONG)).unwrap());
    }
}

/// Holds one lock for each of 100 different TTLs, from 10 s to 59.5 s, and calls `check`.
pub(crate) fn with_many_ttls(locks: &Locks, check: impl FnOnce()) {
    let hold = |n: u64| {
        let ttl = Duration::from_millis(10_000 + n * 500);
        locks.mutex(&unique()).unwrap().with_ttl(ttl).unwrap().lock().unwrap()
    };
    let leases: Vec<_> = (0..100).map(hold).collect();
    check();
    leases.into_iter().for_each(release);
}

/// Acquires and releases `count` locks with different names, several at a time.
pub(crate) fn use_names_once(locks: &Locks, count: usize) {
    const WORKERS: usize = 20;
    crate::server::runtime().block_on(async {
        let mut workers = JoinSet::new();
        for worker in 0..WORKERS {
            let locks = locks.clone();
            workers.spawn(async move {
                for n in (worker..count).step_by(WORKERS) {
                    let lock = locks.mutex(&format!("payment/{}/{n}", n % 97)).unwrap();
                    lock.lock_async().await.unwrap().release_async().await.unwrap();
                }
            });
        }
        workers.join_all().await;
    });
}
