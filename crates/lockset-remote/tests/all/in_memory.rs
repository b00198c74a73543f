//! Tests of the store without a server: the conformance suites, the rules of all stores, and
//! simulated time.

use std::time::Duration;

use lockset_api::{Deadline, End, Error, ErrorKind, Loss, Optional};
use lockset_conformance::{
    LeaseSubject, PermitsLeaseSubject, PermitsSubject, QueueSubject, Subject, suite,
};
use lockset_remote::backend::{Attempt, LeaseStore, Op, Renewed, Request};
use lockset_remote::in_memory::InMemory;
use lockset_remote::{Locks, RemoteRwLock, RemoteSemaphore, Renewal, Withdrawn};
use tokio::runtime::Handle;
use tokio::task::JoinSet;

use crate::common::loss_of;

use crate::common::{LONG, list, queue, store};
use crate::simulated::{CERTAIN, TTL, now, pass};

suite!(book: Shared(Locks::in_memory()) => lock, shared, lease, shared_lease, fifo);
suite!(pool: Shared(Locks::in_memory()) => permits, permits_lease);
store::tests!((InMemory::new(), ()));
queue::tests!(Locks::in_memory(), Locks::clone);

const DAY: Duration = Duration::from_secs(24 * 60 * 60);

#[test]
fn notes_on_slots_are_a_set() {
    store::notes_on_slots_are_a_set(&Locks::in_memory(), "job");
}

#[test]
fn slots_are_recorded_once() {
    store::slots_are_recorded_once(&Locks::in_memory(), "job");
}

#[test]
fn locks_are_listed() {
    let locks = Locks::in_memory();
    list::held_locks_are_listed(&locks, &locks);
    list::waiters_are_listed(&locks, &locks);
    list::pages_have_each_lock_once(&locks, &locks);
    let refused = locks.list("two\nlines").next().unwrap().unwrap_err();
    assert_eq!(refused.kind(), ErrorKind::InvalidName);
}

#[tokio::test(start_paused = true)]
async fn tasks_list_locks() -> Result<(), Error> {
    let locks = Locks::in_memory();
    let _held = locks.mutex("job")?.lock_async().await?;
    let mut listing = locks.list("");
    assert_eq!(listing.next_async().await.unwrap()?.name.as_str(), "job");
    assert!(listing.next_async().await.is_none());
    Ok(())
}

/// A third party's store that has only the required methods.
struct Least(InMemory);

impl LeaseStore for Least {
    fn label(&self) -> &str {
        "least"
    }

    fn attempt<'a>(&'a self, _: &'a Request, _: Duration) -> Op<'a, Attempt> {
        panic!("nothing may be sent to this store")
    }

    fn renew<'a>(&'a self, request: &'a Request) -> Op<'a, Renewed> {
        self.0.renew(request)
    }

    fn release<'a>(&'a self, request: &'a Request) -> Op<'a, Withdrawn> {
        self.0.release(request)
    }
}

#[test]
fn store_without_listing_says_so() {
    let mut listing = Locks::new(Least(InMemory::new())).list("");
    let refused = listing.next().unwrap().unwrap_err();
    assert_eq!(refused.kind(), ErrorKind::Denied);
    assert!(refused.to_string().contains("cannot list its locks"), "{refused}");
    assert!(listing.next().is_none(), "a loop that skips errors would never end");
}

#[test]
fn refusals_of_production_are_copied() {
    let locks = Locks::in_memory_like(&Locks::new(Least(InMemory::new())));
    let refused = [
        locks.rw_lock("book").map(drop),
        locks.semaphore("pool", 2).map(drop),
        locks.mutex_of_all(&["a", "b"]).map(drop),
    ];
    assert_eq!(refused.map(|it| it.unwrap_err().kind()), [ErrorKind::Unsupported; 3]);
    queue::release(locks.mutex("job").unwrap().lock().unwrap());
}

/// Only a paused runtime does the work itself, so only there are the blocking methods refused.
#[tokio::test]
async fn running_clock_allows_blocking_calls() {
    let lease = Locks::in_memory().mutex("job").unwrap().lock().unwrap();
    lease.release().unwrap();
    tokio::time::pause();
    let refused = Locks::in_memory().mutex("job").unwrap().lock().unwrap_err();
    assert_eq!(refused.kind(), ErrorKind::Config);
}

#[tokio::test(start_paused = true)]
async fn lease_is_renewed_for_a_simulated_day() -> Result<(), Error> {
    let lock = Locks::in_memory().mutex("job")?;
    let lease = lock.lock_async().await?;
    lease.run(pass(DAY)).await?;
    assert!(lock.try_lock_async().await.optional()?.is_none());
    lease.release_async().await?;
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn lease_without_renewal_expires_in_simulated_time() -> Result<(), Error> {
    let lock = Locks::in_memory().mutex("job")?.with_renewal(Renewal::Never);
    pass(DAY).await;
    let (began, lease) = (now(), lock.lock_async().await?);
    let next = lock.request(Deadline::NEVER);
    assert_eq!(loss_of(lease.run(pass(DAY)).await), Loss::Expired);
    assert_eq!(now() - began, CERTAIN);
    let next = next.await.optional()?.unwrap();
    assert_eq!(now() - began, TTL);
    assert!(next.fence() > lease.fence());
    assert_eq!(next.lost().await, End::Lost(Loss::Expired));
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn deadlines_pass_in_simulated_time() -> Result<(), Error> {
    for locks in [Locks::in_memory(), Locks::on(&Handle::current(), InMemory::new())] {
        let lock = locks.mutex("job")?;
        // The runtime's clock is far ahead of the system's from here on.
        pass(DAY).await;
        let _held = lock.lock_async().await?;
        let began = now();
        assert!(lock.lock_until_async(Deadline::after(LONG)).await.optional()?.is_none());
        assert_eq!(now() - began, LONG);
        assert!(lock.lock_until_async(Deadline::at(now() + LONG)).await.optional()?.is_none());
        assert!(lock.lock_until_async(Deadline::after(Duration::ZERO)).await.optional()?.is_none());
        assert_eq!(now() - began, 2 * LONG);
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn dropped_lease_is_released_before_the_next_attempt() -> Result<(), Error> {
    let lock = Locks::in_memory().mutex("job")?;
    drop(lock.lock_async().await?);
    assert!(lock.try_lock_async().await.optional()?.is_some());
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn revoked_holder_is_told_at_once() -> Result<(), Error> {
    let locks = Locks::in_memory();
    let began = now();
    let both = locks.mutex_of_all(&["a", "b"])?.lock_async().await?;
    let next = locks.mutex("b")?.request(Deadline::NEVER);
    let holder = locks.inspect_async("a").await?.holders[0].id;
    assert_eq!(locks.revoke_async("c", holder).await?, Withdrawn::NotHeld);
    assert_eq!(locks.revoke_async("a", holder).await?, Withdrawn::Freed);
    assert_eq!(both.lost().await, End::Lost(Loss::Revoked));
    assert!(next.await.optional()?.is_some());
    assert_eq!(now(), began);
    Ok(())
}

/// The second waiter first waits for a long lease, and then for a short one.
#[tokio::test(start_paused = true)]
async fn waiter_follows_the_expiry_of_a_new_holder() -> Result<(), Error> {
    let lock = Locks::in_memory().mutex("job")?.with_renewal(Renewal::Never);
    let long = lock.clone().with_ttl(DAY)?.lock_async().await?;
    let _short = lock.request(Deadline::NEVER);
    let last = lock.request(Deadline::NEVER);
    let began = now();
    long.release_async().await?;
    assert!(last.await.optional()?.is_some());
    assert_eq!(now() - began, TTL);
    Ok(())
}

/// The holders of two names take turns without a gap, so both names are never free by chance.
#[tokio::test(start_paused = true)]
async fn several_names_do_not_starve() -> Result<(), Error> {
    let locks = Locks::in_memory();
    for name in ["a", "a", "b", "b"] {
        let lock = locks.mutex(name)?;
        tokio::spawn(async move {
            while let Ok(_lease) = lock.lock_async().await {
                pass(LONG).await;
            }
        });
        pass(LONG / 4).await;
    }
    let both = locks.mutex_of_all(&["a", "b"])?;
    assert!(both.lock_until_async(Deadline::after(LONG * 20)).await.optional()?.is_some());
    Ok(())
}

/// Callers take one name, three names at once, or three names one by one. The last two kinds keep
/// getting in each other's way.
#[tokio::test(start_paused = true)]
async fn several_names_keep_moving_beside_single_ones() -> Result<(), Error> {
    const NAMES: [&str; 8] = ["a", "b", "c", "d", "e", "f", "g", "h"];
    let locks = Locks::in_memory();
    let end = now() + LONG;
    let mut callers = JoinSet::new();
    for caller in 0..16 {
        let locks = locks.clone();
        callers.spawn(async move {
            let mut longest = Duration::ZERO;
            let mut turn = caller * 7;
            while now() < end {
                turn += 1;
                let mut names = [0, 1 + turn % 3, 4 + turn % 4].map(|n| NAMES[(turn * 5 + n) % 8]);
                names.sort_unstable();
                let began = now();
                let mut leases = Vec::new();
                if (turn / 2 + caller) % 3 == 0 {
                    leases.push(locks.mutex_of_all(&names)?.lock_async().await?);
                } else {
                    for name in &names[..1 + turn % 2 * 2] {
                        leases.push(locks.mutex(name)?.lock_async().await?);
                    }
                }
                longest = longest.max(now() - began);
                pass(Duration::from_millis(5 + turn as u64 % 11)).await;
            }
            Ok::<_, Error>((turn - caller * 7, longest))
        });
    }
    for caller in callers.join_all().await {
        let (turns, longest) = caller?;
        println!("{turns} turns, the longest wait {longest:?}");
        assert!(turns > 50, "{turns} turns");
        assert!(longest < LONG / 6, "a wait of {longest:?}");
    }
    Ok(())
}

#[test]
fn too_many_names_are_refused() {
    let names: Vec<_> = (0..=10_000).map(|number| number.to_string()).collect();
    let names: Vec<_> = names.iter().map(String::as_str).collect();
    let locks = Locks::in_memory();
    let refused = locks.mutex_of_all(&names).unwrap_err();
    assert_eq!(refused.kind(), ErrorKind::Config);
    assert!(refused.to_string().contains("at most 10000 names, not 10001"), "{refused}");
    let most = locks.mutex_of_all(&names[1..]).unwrap();
    assert!(format!("{most:?}").contains("7 and 8 and 9992 more"), "{most:?}");
    let held = most.lock().unwrap();
    let waiting = queue::in_line(&locks, "1", 0, || most.request(Deadline::NEVER));
    queue::release(held);
    queue::release(queue::granted(waiting));
}

#[tokio::test(start_paused = true)]
async fn ticket_is_resumed_until_it_expires() -> Result<(), Error> {
    let locks = Locks::in_memory();
    let ticket = locks.mutex("job")?.lock_async().await?.into_ticket();
    let ticket = locks.resume_async(ticket).await?.into_ticket();
    pass(TTL).await;
    assert_eq!(locks.resume_async(ticket).await.unwrap_err().kind(), ErrorKind::Lost);
    Ok(())
}

struct Shared(Locks);

impl Subject for Shared {
    type Lock = RemoteRwLock;
    const ROUNDS: usize = 10;

    fn open(&self) -> RemoteRwLock {
        self.0.rw_lock("job").expect("a lock")
    }
}

impl LeaseSubject for Shared {
    fn open_brief(&self, ttl: Duration) -> RemoteRwLock {
        self.open().with_renewal(Renewal::Never).with_ttl(ttl).expect("a TTL")
    }
}

impl QueueSubject for Shared {
    fn waiting(&self) -> usize {
        queue::waiters(&self.0, "job")
    }
}

impl PermitsSubject for Shared {
    type Permits = RemoteSemaphore;
    const ROUNDS: usize = 20;

    fn with_permits(&self, permits: usize) -> RemoteSemaphore {
        self.0.semaphore("pool", permits).expect("a semaphore")
    }
}

impl PermitsLeaseSubject for Shared {
    fn long_and_brief(&self, permits: usize, ttl: Duration) -> (RemoteSemaphore, RemoteSemaphore) {
        let long = self.with_permits(permits);
        (long.clone(), long.with_renewal(Renewal::Never).with_ttl(ttl).expect("a TTL"))
    }
}
