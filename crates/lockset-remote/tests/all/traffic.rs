//! Tests of the rules of order and of overload. The server and the time are simulated.

#![allow(clippy::disallowed_methods, reason = "time is simulated")]

use std::collections::HashSet;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use lockset_api::{Deadline, Error, Fence, Name, Optional};
use lockset_remote::backend::{Attempt, Limits, Mode, Op, Renewed, Request, StoreError};
use lockset_remote::{LeaseStore, Locks, Withdrawn};
use tokio::runtime::{Builder, Handle};
use tokio::sync::{Mutex, Notify};
use tokio::task::JoinSet;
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
                        _ => {
                            drop(lock.lock_until_async(Deadline::after(COST * 20)).await.optional())
                        }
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
        let _lease = lock.request(Deadline::NEVER).await.optional().unwrap();
        assert!(now() - began < COST * 5, "the server was busy");
    });
}

#[test]
fn request_goes_on_when_abandoned_requests_are_undone() {
    simulate(async |locks| {
        abandon(&locks, "slow").await;
        let began = now();
        assert!(locks.mutex("later").unwrap().try_lock_async().await.optional().unwrap().is_some());
        let waited = now() - began;
        assert!((SLOW / 2..SLOW * 2).contains(&waited), "{waited:?}");
    });
}

#[test]
fn hanging_server_delays_no_lock_of_another() {
    simulate(async |locks| {
        abandon(&locks, "hung").await;
        let began = now();
        assert!(
            locks.mutex("elsewhere").unwrap().try_lock_async().await.optional().unwrap().is_some()
        );
        assert!(now() - began < COST * 5);
    });
}

#[test]
fn hanging_attempts_delay_no_release() {
    simulate(async |locks| {
        let lease = locks.mutex("held").unwrap().lock_async().await.unwrap();
        abandon(&locks, "hung").await;
        let began = now();
        lease.release_async().await.unwrap();
        assert!(now() - began < COST * 5);
    });
}

#[test]
fn burst_of_tries_outlasts_the_time_limit_and_costs_no_lease() {
    simulate(async |locks| {
        let leader = locks.mutex("held").unwrap().lock_async().await.unwrap();
        let mut burst = JoinSet::new();
        for number in 0..10_000 {
            let lock = locks.mutex(&format!("job-{number}")).unwrap();
            burst.spawn(async move { drop(lock.try_lock_async().await.unwrap()) });
        }
        burst.join_all().await;
        assert!(!leader.lost().is_lost());
    });
}

#[test]
fn burst_on_a_silent_server_fails_in_the_usual_time() {
    simulate(async |locks| {
        let began = now();
        let request =
            |number| locks.mutex(&format!("hung/{number}")).unwrap().request(Deadline::NEVER);
        for request in (0..1000).map(request).collect::<Vec<_>>() {
            request.await.unwrap_err();
        }
        assert_eq!((now() - began).as_secs(), 5);
    });
}

#[test]
fn lease_is_renewed_while_its_release_waits_and_new_requests_wait_behind_it() {
    simulate(async |locks| {
        let mut leases = Vec::new();
        for number in 0..1000 {
            leases.push(locks.mutex(&format!("lingers/{number}")).unwrap().lock_async().await);
        }
        let began = now();
        let releases: Vec<_> = leases.into_iter().map(|it| it.unwrap().release_async()).collect();
        let _later = locks.mutex("later").unwrap().lock_async().await.unwrap();
        assert!(now() - began > TTL);
        for release in releases {
            release.await.unwrap();
        }
    });
}

#[test]
fn try_waits_only_for_the_release_of_its_own_lock() {
    simulate(async |locks| {
        let lock = locks.mutex("lingers").unwrap();
        drop(lock.lock_async().await.unwrap());
        let began = now();
        assert!(locks.mutex("other").unwrap().try_lock_async().await.optional().unwrap().is_some());
        assert!(now() - began < COST * 5);
        let both = locks.mutex_of_all(&["other", "lingers"]).unwrap();
        assert!(both.try_lock_async().await.optional().unwrap().is_some());
        assert!(now() - began >= LINGERING);
    });
}

#[test]
fn try_waits_for_one_of_many_waiters() {
    simulate(async |locks| {
        let lock = locks.mutex("slow").unwrap();
        let _waiters = [(); 50].map(|()| lock.request(Deadline::NEVER));
        let began = now();
        assert!(lock.try_lock_async().await.optional().unwrap().is_none());
        assert_eq!(now() - began, SLOW * 2);
    });
}

#[test]
fn hanging_release_fails_a_try_and_only_delays_a_waiter() {
    simulate(async |locks| {
        let lock = locks.mutex("sticks").unwrap();
        drop(lock.lock_async().await.unwrap());
        let began = now();
        let tried = lock.request(Duration::ZERO.into());
        let waiter = lock.request(Deadline::NEVER);
        let error = tried.await.unwrap_err();
        assert!(error.to_string().contains("earlier calls have had no answer"), "{error}");
        assert!(waiter.await.optional().unwrap().is_some());
        assert_eq!((now() - began).as_secs(), 5);
    });
}

#[test]
fn requests_are_sent_together_only_if_the_lock_has_room_for_them() {
    simulate(async |locks| {
        let book = locks.rw_lock("far/book").unwrap();
        let pool = locks.semaphore("far/pool", 4).unwrap();
        let round_trips = async |request: &dyn Fn() -> lockset_remote::Acquire| {
            let began = now();
            for request in [(); 8].map(|()| request()) {
                drop(request.await.unwrap());
            }
            (now() - began).as_millis() / SLOW.as_millis()
        };
        assert_eq!(round_trips(&|| book.request_shared(Deadline::NEVER)).await, 1);
        assert_eq!(round_trips(&|| pool.request(1, Deadline::NEVER).unwrap()).await, 2);
        assert_eq!(round_trips(&|| book.request(Deadline::NEVER)).await, 8);
    });
}

#[test]
fn request_that_is_held_back_until_its_deadline_fails() {
    simulate(async |locks| {
        abandon(&locks, "hung").await;
        let error = locks
            .mutex("free")
            .unwrap()
            .lock_until_async(SLOW.into())
            .await
            .optional()
            .unwrap_err();
        assert!(error.to_string().contains("was not tried"), "{error}");
    });
}

#[test]
fn refusal_after_a_lost_answer_is_undone() {
    simulate(async |_| {
        let server = Server::default();
        let released = Arc::clone(&server.released);
        let lock = Locks::on(&Handle::current(), server).mutex("doubtful").unwrap();
        lock.lock_until_async(SLOW.into()).await.optional().unwrap_err();
        released.notified().await;
    });
}

/// A store frees what it keeps for a request only in `release`.
#[test]
fn silent_store_gets_each_release() {
    const LEASES: usize = 1000;
    simulate(async |_| {
        let server = Server::default();
        let names = Arc::clone(&server.released_names);
        let locks = Locks::on(&Handle::current(), server);
        let mut leases = Vec::new();
        for number in 0..LEASES {
            let lock = locks.mutex(&format!("sticks/{number}")).unwrap().with_ttl(TTL).unwrap();
            leases.push(lock.lock_async().await.unwrap());
        }
        drop(leases);
        pass(TTL * 18).await;
        assert_eq!(names.lock().await.len(), LEASES);
    });
}

/// How long one exchange keeps the server busy.
const COST: Duration = Duration::from_millis(1);

const SLOW: Duration = Duration::from_millis(100);

const LINGERING: Duration = Duration::from_secs(3);

fn simulate(test: impl AsyncFnOnce(Locks)) {
    let runtime = Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
    runtime.block_on(async {
        let test = test(Locks::on(&Handle::current(), Server::default()));
        timeout(TTL * 20, test).await.expect("the test hangs");
    });
}

/// Gives up more requests for locks of this kind than the server gets at once.
async fn abandon(locks: &Locks, kind: &str) {
    let lock = |number| locks.mutex(&format!("{kind}/{number}")).unwrap();
    let requests: Vec<_> = (0..300).map(|number| lock(number).request(Deadline::NEVER)).collect();
    pass(COST).await;
    drop(requests);
    pass(COST).await;
}

/// Grants every lock, and serves one exchange at a time. Calls for some [kinds](kind) of locks fail,
/// or take long without keeping the server busy.
#[derive(Default)]
struct Server {
    busy: Mutex<()>,
    released: Arc<Notify>,
    released_names: Arc<Mutex<HashSet<Name>>>,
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
        match kind(request) {
            "far" => Box::pin(async {
                pass(SLOW).await;
                Ok(Attempt::Granted(Fence::new(1)))
            }),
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

    fn release<'a>(&'a self, request: &'a Request) -> Op<'a, Withdrawn> {
        self.released.notify_one();
        self.released_names.try_lock().unwrap().insert(request.names[0].clone());
        match kind(request) {
            "lingers" => Box::pin(async {
                pass(LINGERING).await;
                Ok(Withdrawn::Freed)
            }),
            "hung" | "sticks" => Box::pin(pending()),
            _ => self.serve(Withdrawn::Freed),
        }
    }

    fn check(&self, _: &[Name], _: Mode) -> Result<(), Error> {
        Ok(())
    }

    fn limits(&self) -> Option<&dyn Limits> {
        Some(self)
    }
}

impl Limits for Server {
    fn server_of(&self, request: &Request) -> u64 {
        (kind(request) == "elsewhere").into()
    }
}

/// Returns the lock's name up to its first slash.
fn kind(request: &Request) -> &str {
    request.names[0].as_str().split('/').next().unwrap()
}
