//! Tests of callers that give up faster than the server answers. The server and the time are
//! simulated.

#![allow(clippy::disallowed_methods, reason = "time is simulated")]

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use lockset_api::{Deadline, Fence};
use lockset_remote::{Attempt, LeaseStore, Locks, Op, Renewed, Request, StoreError, Withdrawn};
use tokio::runtime::{Builder, Handle};
use tokio::sync::{Mutex, Notify};
use tokio::time::timeout;

use crate::simulated::{TTL, now, pass};

#[test]
fn impatient_callers_cost_no_held_lease() {
    simulate(async |locks| {
        let lease = locks.mutex("held").unwrap().with_ttl(TTL).unwrap().lock_async().await.unwrap();
        let until = now() + TTL * 2;
        for number in 0..64 {
            let lock = locks.mutex(&format!("job-{number}")).unwrap();
            tokio::spawn(async move {
                while now() < until {
                    match number % 2 {
                        0 => drop(timeout(COST * 20, lock.lock_async()).await),
                        _ => drop(lock.lock_until_async(Deadline::after(COST * 20)).await),
                    }
                }
            });
        }
        pass(TTL * 2).await;
        assert!(!lease.lost().is_lost());

        pass(TTL / 10).await;
        let began = now();
        let _later = locks.mutex("later").unwrap().lock_async().await.unwrap();
        assert!(now() - began < COST * 5, "the server is still busy");
    });
}

#[test]
fn request_that_is_abandoned_before_it_begins_is_not_sent() {
    simulate(async |locks| {
        let lock = locks.mutex("job").unwrap();
        (0..100).for_each(|_| drop(lock.request(Deadline::NEVER)));
        let began = now();
        let _lease = lock.request(Deadline::NEVER).await.unwrap();
        assert!(now() - began < COST * 5, "the server was busy");
    });
}

#[test]
fn request_goes_on_when_abandoned_requests_are_undone() {
    simulate(async |locks| {
        abandon(&locks, "slow").await;
        let began = now();
        assert!(locks.mutex("later").unwrap().try_lock_async().await.unwrap().is_some());
        let waited = now() - began;
        assert!((SLOW / 2..SLOW * 2).contains(&waited), "{waited:?}");
    });
}

#[test]
fn abandoned_requests_that_hang_delay_others_by_a_second() {
    simulate(async |locks| {
        abandon(&locks, "hung").await;
        let began = now();
        assert!(locks.mutex("later").unwrap().try_lock_async().await.unwrap().is_some());
        assert_eq!((now() - began).as_secs(), 1);
    });
}

#[test]
fn request_that_is_held_back_until_its_deadline_fails() {
    simulate(async |locks| {
        abandon(&locks, "hung").await;
        let error = locks.mutex("free").unwrap().lock_until_async(SLOW.into()).await.unwrap_err();
        assert!(error.to_string().contains("was not tried"), "{error}");
    });
}

#[test]
fn refusal_after_a_lost_answer_is_undone() {
    simulate(async |_| {
        let server = Server::default();
        let released = Arc::clone(&server.released);
        let lock = Locks::on(&Handle::current(), server).mutex("doubtful").unwrap();
        lock.lock_until_async(SLOW.into()).await.unwrap_err();
        released.notified().await;
    });
}

/// How long one exchange keeps the server busy.
const COST: Duration = Duration::from_millis(1);

const SLOW: Duration = Duration::from_millis(100);

fn simulate(test: impl AsyncFnOnce(Locks)) {
    let runtime = Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
    runtime.block_on(async {
        let test = test(Locks::on(&Handle::current(), Server::default()));
        timeout(TTL * 20, test).await.expect("the test hangs");
    });
}

/// Gives up many requests for a lock, after they were sent.
async fn abandon(locks: &Locks, name: &str) {
    let lock = locks.mutex(name).unwrap();
    let requests: Vec<_> = (0..300).map(|_| lock.request(Deadline::NEVER)).collect();
    pass(COST).await;
    drop(requests);
    pass(COST).await;
}

/// Grants every lock, and serves one exchange at a time. Attempts for the locks "slow" and "hung"
/// take long, without keeping the server busy. Those for "doubtful" fail.
#[derive(Default)]
struct Server {
    busy: Mutex<()>,
    released: Arc<Notify>,
}

impl Server {
    fn serve<T: Send + 'static>(&self, answer: T) -> Op<'_, T> {
        Box::pin(async move {
            let _busy = self.busy.lock().await;
            pass(COST).await;
            Ok(answer)
        })
    }
}

impl LeaseStore for Server {
    fn label(&self) -> &str {
        "simulated"
    }

    fn attempt<'a>(&'a self, request: &'a Request, _: Duration) -> Op<'a, Attempt> {
        match request.names[0].as_str() {
            "slow" => Box::pin(async {
                pass(SLOW).await;
                Ok(Attempt::Busy { held: TTL })
            }),
            "doubtful" => {
                Box::pin(async { Err(StoreError::not_now(StoreError::interrupted("lost"))) })
            }
            "hung" => Box::pin(pending()),
            _ => self.serve(Attempt::Granted(Fence::new(1))),
        }
    }

    fn renew<'a>(&'a self, _: &'a Request) -> Op<'a, Renewed> {
        self.serve(Renewed::Yes)
    }

    fn release<'a>(&'a self, _: &'a Request) -> Op<'a, Withdrawn> {
        self.released.notify_one();
        self.serve(Withdrawn::Freed)
    }
}
