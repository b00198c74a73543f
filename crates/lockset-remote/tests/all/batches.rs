//! Tests of renewals in batches, and of overload. The server and the time are simulated.
//!
//! # Notes about memory ordering
//!
//! Each test has a single thread, so `Relaxed` is enough.

#![allow(clippy::disallowed_methods, reason = "time is simulated")]

use std::future::pending;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use lockset_api::{End, ErrorKind, Fence, Loss, Optional};
use lockset_remote::backend::{Attempt, Op, Renewed, Request, StoreError};
use lockset_remote::{LeaseStore, Locks, RemoteLease, Withdrawn};
use tokio::runtime::{Builder, Handle};

use crate::simulated::{CERTAIN, TTL, now, pass};

#[test]
fn leases_share_calls() {
    simulate(Duration::ZERO, async |locks, server| {
        let mut leases = Vec::new();
        for number in 0..1000 {
            leases.push(take(&locks, &format!("job-{number}"), TTL).await);
            pass(Duration::from_millis(1)).await;
        }
        pass(TTL * 3).await;
        assert!(leases.iter().all(|lease| !lease.lost().is_lost()));
        let sizes = server.sizes.lock().unwrap();
        assert!(sizes.iter().sum::<usize>() <= 1000 * 10, "leases are renewed too often");
        assert!(sizes.len() < 400, "{} calls", sizes.len());
        assert!(sizes.iter().all(|size| *size <= PER_CALL));
    });
}

#[test]
fn each_lease_gets_its_own_answer() {
    simulate(Duration::ZERO, async |locks, _| {
        let mut leases = Vec::new();
        for name in ["first", "gone", "failing", "last"] {
            leases.push(take(&locks, name, TTL).await);
        }
        pass(TTL * 2).await;
        assert!(!leases[0].lost().is_lost());
        assert_eq!(leases[1].lost().await, End::Lost(Loss::Revoked));
        assert_eq!(leases[2].lost().await, End::Lost(Loss::Expired));
        assert!(!leases[3].lost().is_lost());
    });
}

#[test]
fn lease_that_waits_for_a_call_expires_in_time() {
    simulate(Duration::ZERO, async |locks, server| {
        let began = now();
        let first = take(&locks, "first", TTL).await;
        pass(TTL / 10).await;
        let _others = take_many(&locks, PER_CALL * 100).await;
        server.is_hung.store(true, Ordering::Relaxed);
        assert_eq!(first.lost().await, End::Lost(Loss::Expired));
        let lasted = now() - began;
        assert!(lasted <= CERTAIN + Duration::from_millis(1), "{lasted:?}");
    });
}

#[test]
fn short_lease_does_not_wait_for_hung_calls() {
    simulate(Duration::ZERO, async |locks, server| {
        let _long = take_many(&locks, PER_CALL * 100).await;
        server.is_hung.store(true, Ordering::Relaxed);
        pass(TTL * 2 / 5).await;
        server.is_hung.store(false, Ordering::Relaxed);
        let short = take(&locks, "short", TTL / 50).await;
        pass(TTL).await;
        assert!(!short.lost().is_lost());
    });
}

#[test]
fn overload_refuses_new_leases_and_loses_none() {
    // The server can renew 10,000 leases in one TTL.
    simulate(Duration::from_millis(1), async |locks, _| {
        let mut leases = Vec::new();
        let mut refusals = 0;
        for number in 0..30_000 {
            match locks.mutex(&format!("job-{number}")).unwrap().try_lock_async().await.optional() {
                Ok(lease) => leases.push(lease.unwrap()),
                Err(error) => {
                    assert_eq!(error.kind(), ErrorKind::Unavailable);
                    assert!(error.to_string().contains("hold fewer leases"), "{error}");
                    refusals += 1;
                }
            }
            pass(Duration::from_millis(2)).await;
        }
        pass(TTL * 2).await;
        assert_eq!(leases.iter().filter(|lease| lease.lost().is_lost()).count(), 0);
        assert!(refusals > 0);
        assert!(leases.len() > 4000, "only {} leases", leases.len());

        // A waiter gets its lease as soon as the load has gone.
        let waiter = locks.mutex("later").unwrap().request(lockset_api::Deadline::NEVER);
        drop(leases);
        assert!(waiter.await.optional().unwrap().is_some());
    });
}

#[test]
fn overload_lasts_while_calls_get_no_answer() {
    simulate(Duration::from_millis(1), async |locks, server| {
        let try_job = async |number: usize| {
            locks.mutex(&format!("job-{number}")).unwrap().try_lock_async().await.optional()
        };
        let mut leases = Vec::new();
        while let Ok(lease) = try_job(leases.len()).await {
            leases.push(lease);
            pass(Duration::from_millis(2)).await;
        }
        server.is_hung.store(true, Ordering::Relaxed);
        pass(TTL * 2 / 5).await;
        assert!(try_job(leases.len()).await.is_err());
    });
}

const PER_CALL: usize = 50;

fn simulate(cost: Duration, test: impl AsyncFnOnce(Locks, Arc<State>)) {
    let runtime = Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
    runtime.block_on(async {
        let state = Arc::new(State { cost, ..State::default() });
        let test = test(Locks::on(&Handle::current(), Server(Arc::clone(&state))), state);
        tokio::time::timeout(TTL * 20, test).await.expect("the test hangs");
    });
}

async fn take(locks: &Locks, name: &str, ttl: Duration) -> RemoteLease {
    locks.mutex(name).unwrap().with_ttl(ttl).unwrap().lock_async().await.unwrap()
}

async fn take_many(locks: &Locks, count: usize) -> Vec<RemoteLease> {
    let mut leases = Vec::new();
    for number in 0..count {
        leases.push(take(locks, &format!("job-{number}"), TTL).await);
    }
    leases
}

/// Grants every lock, and renews all leases except those named "gone" and "failing".
struct Server(Arc<State>);

#[derive(Default)]
struct State {
    /// How long one renewal keeps the server busy.
    cost: Duration,
    busy: tokio::sync::Mutex<()>,
    /// Whether calls that begin now get no answer.
    is_hung: AtomicBool,
    /// The number of leases in each call.
    sizes: Mutex<Vec<usize>>,
}

impl LeaseStore for Server {
    fn label(&self) -> &str {
        "simulated"
    }

    fn attempt<'a>(&'a self, _: &'a Request, _: Duration) -> Op<'a, Attempt> {
        Box::pin(async { Ok(Attempt::Granted(Fence::new(1))) })
    }

    fn renew<'a>(&'a self, request: &'a Request) -> Op<'a, Renewed> {
        Box::pin(async move { self.renew_many(&[request]).await?.remove(0) })
    }

    fn renew_many<'a>(
        &'a self,
        requests: &'a [&'a Request],
    ) -> Op<'a, Vec<Result<Renewed, StoreError>>> {
        Box::pin(async move {
            self.0.sizes.lock().unwrap().push(requests.len());
            if self.0.is_hung.load(Ordering::Relaxed) {
                pending::<()>().await;
            }
            let _busy = self.0.busy.lock().await;
            pass(self.0.cost * u32::try_from(requests.len()).unwrap()).await;
            let answer = |request: &&Request| match request.names[0].as_str() {
                "gone" => Ok(Renewed::Gone),
                "failing" => Err(StoreError::refused("as its name says")),
                _ => Ok(Renewed::Yes),
            };
            Ok(requests.iter().map(answer).collect())
        })
    }

    fn renewals_per_call(&self) -> usize {
        PER_CALL
    }

    fn release<'a>(&'a self, _: &'a Request) -> Op<'a, Withdrawn> {
        Box::pin(async { Ok(Withdrawn::Freed) })
    }
}
