//! Tests of the engine, the part of the crate that is the same for all servers. The server is
//! simulated, and follows a script that may include faults. Time is simulated too, so times are
//! exact to the millisecond: the clock of the tokio runtime advances only when all tasks wait.

#![allow(clippy::disallowed_methods, reason = "time is simulated")]

use std::collections::VecDeque;
use std::pin::pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

use crate::common::loss_of;
use lockset_api::{Deadline, End, ErrorKind, ErrorReason, Fence, Loss, Name, Optional};
use lockset_remote::backend::{Attempt, Grant, Op, Renewed, Request, StoreError, Wake};
use lockset_remote::{LeaseStore, Locks, RemoteLock, Renewal, RequestId, SlotState, Withdrawn};
use tokio::runtime::{Builder, Handle};

pub(crate) const TTL: Duration = Duration::from_secs(10);
/// How long a lease is certain to last: its TTL minus the allowance for clock drift, which is 1 %
/// of the TTL plus 2 ms.
pub(crate) const CERTAIN: Duration = Duration::from_millis(10_000 - 100 - 2);

#[test]
fn lease_counts_from_request() {
    let delay = Duration::from_secs(2);
    simulate(Scripted { delay, ..Scripted::default() }, |lock, _| async move {
        let began = now();
        let lease = lock.with_renewal(Renewal::Never).lock_async().await.unwrap();
        assert_eq!(lease.remaining(), CERTAIN - delay);
        assert_eq!(lease.lost().await, End::Lost(Loss::Expired));
        // The timer's tick is a millisecond.
        let lasted = now() - began;
        assert!((CERTAIN..=CERTAIN + Duration::from_millis(1)).contains(&lasted), "{lasted:?}");
    });
}

/// Like the previous test, but the caller has no runtime. So the engine uses a thread of its own,
/// and the system's clock.
#[test]
fn lease_counts_from_request_on_own_thread() {
    let delay = Duration::from_millis(300);
    let lock = Locks::new(Scripted { delay, ..Scripted::default() }).mutex("job").unwrap();
    let lease = lock.with_ttl(TTL).unwrap().with_renewal(Renewal::Never).lock().unwrap();
    assert!(lease.remaining() <= CERTAIN - delay, "{:?} left", lease.remaining());
}

#[test]
fn renewal_counts_from_its_request() {
    let delay = TTL / 10;
    let server = Scripted { delay, renewal_delay: delay, ..Scripted::default() };
    simulate(server, |lock, _| async move {
        let lease = lock.lock_async().await.unwrap();
        let began = now();
        while now() < began + TTL * 2 {
            let left = lease.remaining();
            assert!(left <= CERTAIN - delay, "{left:?} left, though a renewal takes {delay:?}");
            assert!(!lease.lost().is_lost());
            pass(Duration::from_millis(5)).await;
        }
    });
}

#[test]
fn attempt_with_lost_answer_is_undone() {
    let (lost_answers, refused_releases) = (Mutex::new(1), Mutex::new(2));
    let server = Scripted { lost_answers, refused_releases, ..Scripted::default() };
    simulate(server, |lock, did| async move {
        assert_eq!(lock.lock_async().await.unwrap_err().kind(), ErrorKind::Unknown);
        pass(TTL).await;
        assert_eq!(what(&did), [Did::Grant, Did::Release]);
    });
}

#[test]
fn failed_release_is_repeated() {
    let server = Scripted { refused_releases: Mutex::new(3), ..Scripted::default() };
    simulate(server, |lock, did| async move {
        let lease = lock.lock_async().await.unwrap();
        let error = lease.release_async().await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Unavailable);
        pass(TTL).await;
        assert_eq!(what(&did), [Did::Grant, Did::Release]);
        drop(lock.lock_async().await.unwrap());
        pass(TTL).await;
        assert_eq!(what(&did)[2..], [Did::Grant, Did::Release]);
    });
}

#[test]
fn order_of_settings_does_not_matter() {
    let ceiling = Renewal::UpTo(Duration::from_secs(5));
    let lock = Locks::new(Scripted::default()).mutex("job").unwrap();
    let one = lock.clone().with_renewal(ceiling).with_ttl(TTL).unwrap();
    let other = lock.with_ttl(TTL).unwrap().with_renewal(ceiling);
    assert_eq!(format!("{one:?}"), format!("{other:?}"));
    assert!(format!("{one:?}").contains("UpTo(5s)"), "{one:?}");
    // A duration that is too long for any clock means no limit, and does not overflow.
    drop(one.with_renewal(Renewal::UpTo(Duration::MAX)).lock().unwrap());
}

#[test]
fn lease_is_renewed_each_third_up_to_ceiling() {
    simulate(Scripted::default(), |lock, did| async move {
        let lock = lock.with_renewal(Renewal::UpTo(TTL * 2));
        let lease = lock.lock_async().await.unwrap();
        assert_eq!(lease.lost().await, End::Lost(Loss::Expired));
        let mut log = did.lock().unwrap().clone();
        log.retain(|(_, did)| *did == Did::Renew);
        let renewals: Vec<_> = log.iter().map(|(at, _)| at.as_millis() / 100).collect();
        assert_eq!(renewals, [33, 66, 100, 133, 166], "renewed at the wrong times");
    });
}

#[test]
fn lease_is_renewed_as_long_as_it_is_held() {
    simulate(Scripted::default(), |lock, _| async move {
        let lease = lock.lock_async().await.unwrap();
        pass(TTL * 1000).await;
        assert!(!lease.lost().is_lost());
        lease.release_async().await.unwrap();
    });
}

/// The future of a request may never be polled again, for example in a `select` whose other branch
/// hangs. Then the lock must not stay taken.
#[test]
fn lease_that_is_not_received_expires() {
    simulate(Scripted::default(), |lock, did| async move {
        let acquire = lock.request(Deadline::NEVER);
        pass(TTL * 3).await;
        assert_eq!(what(&did), [Did::Grant], "must not renew before it is received");
        // The caller comes too late for the first lease, and gets another one.
        let lease = acquire.await.unwrap();
        assert_eq!(lease.remaining(), CERTAIN);
        assert_eq!(what(&did), [Did::Grant, Did::Release, Did::Grant]);
        pass(TTL * 3).await;
        assert!(!lease.lost().is_lost());
    });
}

#[test]
fn lease_that_is_received_late_is_renewed_first() {
    simulate(Scripted::default(), |lock, _| async move {
        let acquire = lock.request(Deadline::NEVER);
        pass(TTL * 9 / 10).await;
        let lease = acquire.await.unwrap();
        assert_eq!(lease.remaining(), CERTAIN);
    });
}

#[test]
fn slow_grant_is_renewed_before_it_arrives() {
    simulate(Scripted { delay: TTL * 2 / 5, ..Scripted::default() }, |lock, did| async move {
        let lease = lock.try_lock_async().await.unwrap();
        assert_eq!(lease.remaining(), CERTAIN);
        assert_eq!(what(&did), [Did::Grant, Did::Renew]);
    });
}

#[test]
fn old_handover_is_renewed_before_it_arrives() {
    let attempts = Mutex::new([Attempt::Queued { held: TTL * 9 / 10 }].into());
    let wakes = Mutex::new([Wake::Granted(Grant::new(Fence::new(7), Instant::now()))].into());
    simulate(Scripted { attempts, wakes, ..Scripted::default() }, |lock, _| async move {
        let lease = lock.lock_async().await.unwrap();
        assert_eq!(lease.fence(), Fence::new(7));
        assert_eq!(lease.remaining(), CERTAIN);
    });
}

#[test]
fn resumed_lease_that_is_not_received_expires() {
    simulate(Scripted::default(), |lock, did| async move {
        let server = Scripted { did: Arc::clone(&did), ..Scripted::default() };
        let locks = Locks::on(&Handle::current(), server);
        let ticket = lock.lock_async().await.unwrap().into_ticket();
        let resumed = locks.resume_async(ticket);
        pass(TTL * 3).await;
        assert_eq!(what(&did), [Did::Grant, Did::Renew], "must not renew before it is received");
        assert_eq!(resumed.await.unwrap_err().kind(), ErrorKind::Lost);
    });
}

#[test]
fn early_renewal_faults_cost_no_lease() {
    let renewals = Mutex::new([Err(()), Err(()), Err(()), Ok(Renewed::Yes)].into());
    simulate(Scripted { renewals, ..Scripted::default() }, |lock, did| async move {
        let lease = lock.lock_async().await.unwrap();
        pass(TTL).await;
        assert!(!lease.lost().is_lost());
        let log = did.lock().unwrap().clone();
        let failed = log.iter().filter(|(_, did)| *did == Did::RenewFailed).count();
        assert_eq!(failed, 3, "{log:?}");
        assert!(!log.iter().any(|(_, did)| *did == Did::Release), "a fault released the lock");
        lease.release_async().await.unwrap();
    });
}

#[test]
fn slow_renewals_cost_no_lease() {
    simulate(Scripted { renewal_delay: TTL / 5, ..Scripted::default() }, |lock, _| async move {
        let lease = lock.lock_async().await.unwrap();
        pass(TTL * 5).await;
        assert!(!lease.lost().is_lost());
    });
}

#[test]
fn renewals_are_tried_until_deadline() {
    let renewals = Mutex::new(std::iter::repeat_n(Err(()), 1000).collect());
    simulate(Scripted { renewals, ..Scripted::default() }, |lock, did| async move {
        let began = now();
        let lease = lock.lock_async().await.unwrap();
        assert_eq!(lease.lost().await, End::Lost(Loss::Expired));
        let lasted = now() - began;
        assert!(lasted >= CERTAIN && lasted < TTL, "the loss was reported after {lasted:?}");
        let last = did.lock().unwrap().last().copied().unwrap();
        assert!(last.0 > TTL * 9 / 10, "given up early: {last:?}");
        assert_eq!(loss_of(lease.release_async().await), Loss::Expired);
    });
}

/// With a safety margin, the holder treats its lease as lost earlier, by the length of the margin.
/// The margin also applies to renewed leases.
#[test]
fn margin_ends_lease_earlier() {
    let margin = TTL / 4;
    let certain = CERTAIN - margin;
    for renewals in 0..3_u32 {
        let answers = (0..1000).map(|i| if i < renewals { Ok(Renewed::Yes) } else { Err(()) });
        let script = Scripted { renewals: Mutex::new(answers.collect()), ..Scripted::default() };
        simulate(script, |lock, _| async move {
            let lock = lock.with_margin(margin).unwrap();
            let began = now();
            let lease = lock.lock_async().await.unwrap();
            assert_eq!(lease.remaining(), certain);
            assert_eq!(lease.lost().await, End::Lost(Loss::Expired));
            let (lasted, renewed) = (now() - began, TTL / 3 * renewals);
            let late = lasted.checked_sub(certain + renewed).expect("it ended early");
            assert!(late <= Duration::from_millis(10), "{lasted:?}");
        });
    }
}

#[test]
fn margin_is_at_most_third_of_ttl() {
    simulate(Scripted::default(), |lock, _| async move {
        let most = TTL / 3;
        let lock = lock.with_margin(most).unwrap();
        for refused in [
            lock.clone().with_margin(most + Duration::from_nanos(1)).unwrap_err(),
            lock.with_ttl(TTL - Duration::from_millis(1)).unwrap_err(),
        ] {
            assert_eq!(refused.kind(), ErrorKind::Config);
            assert!(refused.to_string().contains("a third of the TTL"), "{refused}");
        }
    });
}

#[test]
fn revoked_lease_is_lost_at_once() {
    let renewals = Mutex::new([Ok(Renewed::Gone)].into());
    simulate(Scripted { renewals, ..Scripted::default() }, |lock, _| async move {
        let began = now();
        let lease = lock.lock_async().await.unwrap();
        assert_eq!(lease.lost().await, End::Lost(Loss::Revoked));
        assert!(now() - began < TTL / 2);
        assert_eq!(lease.renew_async().await.unwrap_err().kind(), ErrorKind::Lost);
    });
}

/// The message that grants a waiter the lock may arrive after the lease has expired. The waiter
/// then releases the lock and tries again.
#[test]
fn late_handover_is_released_and_retried() {
    let attempts = Mutex::new([Attempt::Queued { held: TTL * 3 }].into());
    // The lease counts from this instant, and the wait takes three TTLs. So the lease has expired
    // when the wait ends.
    let late = Wake::Granted(Grant::new(Fence::new(7), Instant::now()));
    let wakes = Mutex::new([late].into());
    let renewals = Mutex::new([Ok(Renewed::Gone)].into());
    simulate(
        Scripted { attempts, wakes, renewals, ..Scripted::default() },
        |lock, did| async move {
            let lease = lock.lock_async().await.unwrap();
            assert_eq!(lease.fence(), Fence::new(1), "the caller must not get the expired lease");
            assert_eq!(what(&did), [Did::Renew, Did::Release, Did::Grant]);
        },
    );
}

/// A server may refuse temporarily, for example while it is out of memory. A waiter must keep
/// trying, for longer than it would after other kinds of faults.
#[test]
fn waiter_stays_while_server_refuses_for_now() {
    let faults = Mutex::new(vec![Fault::NotNow; 100]);
    let attempts = Mutex::new([Attempt::Queued { held: TTL }].into());
    simulate(Scripted { attempts, faults, ..Scripted::default() }, |lock, did| async move {
        let began = now();
        let lease = lock.lock_async().await.unwrap();
        assert!(now() - began > TTL * 3, "the server refused for {:?} only", now() - began);
        assert_eq!(what(&did), [Did::Grant]);
        drop(lease);
    });
}

#[test]
fn waiter_survives_silent_attempt() {
    let faults = Mutex::new(vec![Fault::Silence]);
    let attempts = Mutex::new([Attempt::Queued { held: TTL }].into());
    simulate(Scripted { attempts, faults, ..Scripted::default() }, |lock, _| async move {
        drop(lock.lock_async().await.unwrap());
    });
}

#[test]
fn waiter_outlasts_an_outage() {
    let faults = Mutex::new(vec![Fault::Outage; 10_000]);
    let attempts = Mutex::new([Attempt::Queued { held: TTL }].into());
    simulate(Scripted { attempts, faults, ..Scripted::default() }, |lock, _| async move {
        let began = now();
        drop(lock.lock_async().await.unwrap());
        assert!(now() - began > TTL * 360, "the outage lasted for {:?} only", now() - began);
    });
}

/// A server whose answers are lost may grant each attempt. The waiter must not keep that lease.
#[test]
fn waiter_without_answers_starts_over() {
    let faults = Mutex::new(vec![Fault::Silence; 2]);
    let attempts = Mutex::new([Attempt::Queued { held: TTL }].into());
    simulate(Scripted { attempts, faults, ..Scripted::default() }, |lock, did| async move {
        let _lease = lock.lock_async().await.unwrap();
        assert_eq!(what(&did), [Did::Release, Did::Grant]);
    });
}

#[test]
fn newcomer_waits_while_server_refuses_for_now() {
    let faults = Mutex::new(vec![Fault::NotNow; 1000]);
    simulate(Scripted { faults, ..Scripted::default() }, |lock, _| async move {
        assert!(
            lock.lock_until_async(Deadline::after(TTL * 100)).await.optional().unwrap().is_some()
        );
    });
}

#[test]
fn newcomer_learns_that_server_refuses_for_now() {
    let minute = Duration::from_secs(60);
    for (timeout, lasts) in
        [(Some(Duration::ZERO), Duration::ZERO), (Some(TTL), TTL), (None, minute)]
    {
        let faults = Mutex::new(vec![Fault::NotNow; 1000]);
        simulate(Scripted { faults, ..Scripted::default() }, |lock, did| async move {
            let began = now();
            let deadline = timeout.map_or(Deadline::NEVER, Deadline::after);
            let error = lock.lock_until_async(deadline).await.optional().unwrap_err();
            assert_eq!((now() - began).as_secs(), lasts.as_secs());
            assert_eq!(error.kind(), ErrorKind::Unavailable);
            assert!(error.to_string().contains("scripted refuses for now"), "{error}");
            pass(TTL).await;
            assert_eq!(what(&did), [], "a request that changed nothing must not be undone");
        });
    }
}

#[test]
fn newcomer_learns_at_once_that_server_is_missing() {
    let faults = Mutex::new(vec![Fault::Outage]);
    simulate(Scripted { faults, ..Scripted::default() }, |lock, _| async move {
        assert_eq!(lock.lock_async().await.unwrap_err().kind(), ErrorKind::Unavailable);
    });
}

/// If the call gave up, a late answer would use up the slot, and no machine would run its job.
#[test]
fn slot_outlasts_refusals_and_a_late_answer() {
    simulate(Scripted::default(), |_, _| async move {
        let faults = Mutex::new(vec![Fault::NotNow; 3]);
        let server = Scripted { faults, delay: Duration::from_secs(7), ..Scripted::default() };
        let locks = Locks::on(&Handle::current(), server);
        assert_eq!(locks.record_slot_async("job", 1).await.unwrap(), SlotState::New);
    });
}

#[test]
fn unanswered_slot_may_be_recorded() {
    simulate(Scripted::default(), |_, _| async move {
        let locks =
            Locks::on(&Handle::current(), Scripted { delay: TTL * 9, ..Scripted::default() });
        let error = locks.record_slot_async("job", 1).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Unknown);
        assert!(error.to_string().contains("may count as used"), "{error}");
    });
}

#[test]
fn lasting_refusal_ends_wait_without_secret() {
    let faults = Mutex::new(vec![Fault::Echo; 1000]);
    let attempts = Mutex::new([Attempt::Queued { held: TTL }].into());
    simulate(Scripted { attempts, faults, ..Scripted::default() }, |lock, _| async move {
        let error = lock.lock_async().await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Denied);
        assert_eq!(error.reason(), Some(ErrorReason::Login));
        assert!(error.to_string().ends_with("unknown: AUTH ***"), "{error}");
    });
}

/// The runtime's clock, not the system's clock, decides whether a deadline has passed.
#[test]
fn passed_deadline_allows_one_attempt() {
    let delay = Duration::from_millis(10);
    simulate(Scripted { delay, ..Scripted::default() }, |lock, _| async move {
        // The runtime's clock is ahead of the system's from here on.
        pass(TTL).await;
        let lease = lock.request(Deadline::at(now())).await.optional().unwrap();
        assert!(lease.is_some(), "the call must wait for the server's answer");
    });
}

#[test]
fn timed_out_waiter_leaves_queue() {
    let held = Duration::from_secs(30);
    let attempts = Mutex::new([Attempt::Queued { held }].into());
    simulate(Scripted { attempts, ..Scripted::default() }, |lock, did| async move {
        let deadline = now() + Duration::from_secs(5);
        assert!(lock.request(Deadline::at(deadline)).await.optional().unwrap().is_none());
        assert!(now() >= deadline);
        pass(Duration::from_millis(10)).await;
        assert_eq!(did.lock().unwrap().last().unwrap().1, Did::Release);
    });
}

#[test]
fn lost_lease_drops_its_work() {
    simulate(Scripted::default(), |lock, _| async move {
        let lease = lock.with_renewal(Renewal::Never).lock_async().await.unwrap();
        let told = Arc::new(Mutex::new(None));
        let tell = Arc::clone(&told);
        lease.on_lost(move |loss| *tell.lock().unwrap() = Some(loss));
        let quick = lease.run(async { 1 }).await;
        let slow = lease.run(pass(TTL * 2)).await;
        assert_eq!(quick.unwrap(), 1);
        assert_eq!(loss_of(slow.map(drop)), Loss::Expired);
        pass(Duration::from_millis(1)).await;
        assert_eq!(*told.lock().unwrap(), Some(Loss::Expired));
    });
}

/// On the caller's runtime, the task that waits for the lock also does the engine's work. The
/// server's answer wakes this task once. The engine then passes the lease to the same task, and
/// this hand-over must not cause a second wake-up.
#[test]
fn grant_wakes_waiter_once() {
    #[derive(Default)]
    struct Wakes(AtomicUsize);
    impl std::task::Wake for Wakes {
        fn wake(self: Arc<Self>) {
            // Relaxed: the counter guards no other data.
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }
    let delay = Duration::from_millis(10);
    simulate(Scripted { delay, ..Scripted::default() }, async |lock, _| {
        let wakes = Arc::new(Wakes::default());
        let waker = Waker::from(Arc::clone(&wakes));
        let mut context = Context::from_waker(&waker);
        let mut acquire = pin!(lock.lock_async());
        assert!(acquire.as_mut().poll(&mut context).is_pending());
        pass(delay * 2).await;
        let Poll::Ready(lease) = acquire.as_mut().poll(&mut context) else { panic!("not granted") };
        // Relaxed: as above.
        assert_eq!(wakes.0.load(Ordering::Relaxed), 1);
        lease.unwrap().release_async().await.unwrap();
    });
}

#[test]
fn lease_can_be_renewed_by_hand() {
    simulate(Scripted::default(), |lock, _| async move {
        let lease = lock.with_renewal(Renewal::Never).lock_async().await.unwrap();
        for _ in 0..5 {
            pass(TTL / 2).await;
            lease.renew_async().await.unwrap();
            assert_eq!(lease.remaining(), CERTAIN);
        }
        assert_eq!(lease.lost().await, End::Lost(Loss::Expired));
    });
}

#[test]
fn resumed_ticket_keeps_fence() {
    simulate(Scripted::default(), |lock, did| async move {
        let server = Scripted { did: Arc::clone(&did), ..Scripted::default() };
        let locks = Locks::on(&Handle::current(), server);
        let lease = lock.lock_async().await.unwrap();
        let fence = lease.fence();
        let text = lease.into_ticket().to_string();
        pass(TTL / 2).await;
        let resumed = locks.resume_async(text.parse().unwrap()).await.unwrap();
        assert_eq!((resumed.fence(), resumed.name().as_str()), (fence, "job"));
        assert_eq!(resumed.remaining(), CERTAIN);
        assert_eq!(what(&did), [Did::Grant, Did::Renew], "expected one grant and one renewal");
        for broken in ["", "lockset-lease-1", "lockset-lease-2 a b c d", &text[..text.len() - 4]] {
            let error = broken.parse::<lockset_remote::Ticket>().unwrap_err();
            assert_eq!(error.kind(), ErrorKind::Config, "{broken:?}");
        }
    });
}

/// A store that does not override `check` supports only exclusive locks on a single name. All other
/// locks are refused before any request is sent.
#[test]
fn unsupported_locks_are_refused() {
    let locks = Locks::new(Scripted::default());
    let kinds = [
        locks.rw_lock("job").unwrap_err().kind(),
        locks.semaphore("job", 3).unwrap_err().kind(),
        locks.mutex_of_all(&["a", "b"]).unwrap_err().kind(),
    ];
    assert_eq!(kinds, [ErrorKind::Unsupported; 3]);
    assert_eq!(locks.inspect("job").unwrap_err().kind(), ErrorKind::Denied);
}

/// Runs a test on a lock that `server` keeps, in simulated time.
fn simulate<F: Future<Output = ()>>(server: Scripted, test: impl FnOnce(RemoteLock, Log) -> F) {
    let runtime = Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
    runtime.block_on(async {
        let server = Scripted { started: Some(now()), ..server };
        let did = Arc::clone(&server.did);
        let lock = Locks::on(&Handle::current(), server).mutex("job").unwrap();
        test(lock.with_ttl(TTL).unwrap(), did).await;
    });
}

/// Returns the events without their times.
fn what(did: &Log) -> Vec<Did> {
    did.lock().unwrap().iter().map(|(_, did)| *did).collect()
}

pub(crate) fn now() -> Instant {
    tokio::time::Instant::now().into_std()
}

/// Lets simulated time pass.
pub(crate) async fn pass(time: Duration) {
    tokio::time::sleep_until(tokio::time::Instant::now() + time).await;
}

/// A server that answers as the script says. After the end of the script, every request succeeds.
#[derive(Default)]
struct Scripted {
    attempts: Mutex<VecDeque<Attempt>>,
    /// The faults that occur in later attempts, once `attempts` is empty.
    faults: Mutex<Vec<Fault>>,
    /// How many attempts the server grants without its answer reaching the client.
    lost_answers: Mutex<u32>,
    /// How many releases the server refuses with a temporary error.
    refused_releases: Mutex<u32>,
    wakes: Mutex<VecDeque<Wake>>,
    renewals: Mutex<VecDeque<Result<Renewed, ()>>>,
    released: Mutex<Vec<RequestId>>,
    did: Log,
    /// How long attempts take.
    delay: Duration,
    renewal_delay: Duration,
    /// When the test began. The times in the log count from then. `None` outside of simulated time.
    started: Option<Instant>,
}

impl Scripted {
    fn note(&self, did: Did) {
        let at = self.started.map_or(Duration::ZERO, |started| now() - started);
        self.did.lock().unwrap().push((at, did));
    }
}

impl LeaseStore for Scripted {
    fn label(&self) -> &str {
        "scripted"
    }

    fn redact(&self, text: &mut String) {
        *text = text.replace("hunter2", "***");
    }

    fn attempt<'a>(&'a self, request: &'a Request, _: Duration) -> Op<'a, Attempt> {
        Box::pin(async {
            assert!(!self.released.lock().unwrap().contains(&request.id), "a released id is used");
            pass(self.delay).await;
            let next = self.attempts.lock().unwrap().pop_front();
            let fault = next.is_none().then(|| self.faults.lock().unwrap().pop()).flatten();
            match fault {
                Some(Fault::NotNow) => return Err(StoreError::not_now("as the script says")),
                Some(Fault::Outage) => return Err(StoreError::unreachable("as the script says")),
                Some(Fault::Echo) => {
                    return Err(StoreError::rejected_login("unknown: AUTH hunter2"));
                }
                Some(Fault::Silence) => std::future::pending::<()>().await,
                None => {}
            }
            let answer = next.unwrap_or(Attempt::Granted(Fence::new(1)));
            if matches!(answer, Attempt::Granted(_)) {
                self.note(Did::Grant);
            }
            if spend(&self.lost_answers) {
                return Err(StoreError::interrupted("the answer was lost"));
            }
            Ok(answer)
        })
    }

    fn wait<'a>(&'a self, _: &'a Request, _: u32, held: Duration) -> Op<'a, Wake> {
        Box::pin(async move {
            pass(held).await;
            Ok(self.wakes.lock().unwrap().pop_front().unwrap_or(Wake::Retry))
        })
    }

    fn renew<'a>(&'a self, _: &'a Request) -> Op<'a, Renewed> {
        Box::pin(async {
            pass(self.renewal_delay).await;
            let answer = self.renewals.lock().unwrap().pop_front().unwrap_or(Ok(Renewed::Yes));
            self.note(if answer.is_ok() { Did::Renew } else { Did::RenewFailed });
            answer.map_err(|()| StoreError::unreachable("as the script says"))
        })
    }

    fn record_slot<'a>(&'a self, _: &'a Name, _: u64) -> Op<'a, SlotState> {
        Box::pin(async {
            if self.faults.lock().unwrap().pop().is_some() {
                return Err(StoreError::not_now("as the script says"));
            }
            pass(self.delay).await;
            Ok(SlotState::New)
        })
    }

    fn release<'a>(&'a self, request: &'a Request) -> Op<'a, Withdrawn> {
        Box::pin(async {
            self.released.lock().unwrap().push(request.id);
            if spend(&self.refused_releases) {
                return Err(StoreError::not_now("as the script says"));
            }
            self.note(Did::Release);
            Ok(Withdrawn::Freed)
        })
    }
}

#[derive(Clone, Copy, Debug)]
enum Fault {
    /// The server refuses with a temporary error.
    NotNow,
    /// The server cannot be reached.
    Outage,
    /// The server refuses for good, and quotes the password.
    Echo,
    /// The server does not answer.
    Silence,
}

/// What a server has done, and when.
type Log = Arc<Mutex<Vec<(Duration, Did)>>>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Did {
    Grant,
    Renew,
    RenewFailed,
    Release,
}

/// Decrements `left`. Returns false if it was already zero.
fn spend(left: &Mutex<u32>) -> bool {
    let mut left = left.lock().unwrap();
    let is_left = *left > 0;
    *left = left.saturating_sub(1);
    is_left
}
