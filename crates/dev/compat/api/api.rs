//! `lockset-api`: code that is generic over locks, and the types that it uses.

use std::cell::Cell;
use std::convert::Infallible;
use std::error::Error as _;
use std::sync::Arc;
use std::time::{Duration, Instant};

use lockset_api::{
    AsyncLock, AsyncPermits, AsyncSharedLock, Blocking, Deadline, DynGuard, DynLease, DynLeaseLock,
    DynLock, End, Error, ErrorKind, Fence, Fenced, Lease, LeaseLock, Lock, Loss, Lost, Name,
    OnThread, OnThreadGuard, Permits, Poison, PoisonGuard, Poisoned, Released, SharedLock,
    StaleFence, Term, block_on,
};

use crate::Result;

pub fn run() -> Result {
    words()?;
    poison()?;
    // Every mutex with timeouts that is built on `lock_api` is a `Lock`.
    exclusive(&lock_api::Mutex::<lockset_mutex::RawMutex<lockset_mutex::Bounded>, u8>::new(7))?;
    own()?;
    Ok(())
}

/// Calls all three methods of any lock.
pub fn exclusive<L: Lock>(lock: &L) -> std::result::Result<(), L::Error> {
    let guard: L::Guard<'_> = lock.lock()?;
    assert!(lock.try_lock()?.is_none());
    assert!(lock.lock_until(Deadline::after(Duration::from_millis(1)))?.is_none());
    drop(guard);
    // Dropping a lease does not wait until the server has released the lock, so the next call
    // may have to wait.
    assert!(lock.lock_until(Deadline::after(Duration::from_secs(9)))?.is_some());
    Ok(())
}

pub fn shared<L: SharedLock>(lock: &L) -> std::result::Result<(), L::Error> {
    let reader: L::SharedGuard<'_> = lock.read()?;
    assert!(lock.try_read()?.is_some() && lock.try_lock()?.is_none());
    assert!(lock.read_until(Deadline::after(Duration::from_secs(9)))?.is_some());
    drop(reader);
    exclusive(lock)
}

/// Calls the methods of `three`, a semaphore with three permits.
pub fn permits<P: Permits>(three: &P) -> std::result::Result<(), P::Error> {
    let two: P::Permit<'_> = three.acquire(2)?;
    assert!(three.try_acquire(2)?.is_none() && three.try_acquire(1)?.is_some());
    assert!(three.acquire_until(2, Deadline::after(Duration::from_millis(1)))?.is_none());
    drop(two);
    Ok(())
}

pub async fn exclusive_async<L: AsyncLock>(lock: &L) -> std::result::Result<(), L::Error> {
    let guard: L::Guard<'_> = lock.lock_async().await?;
    assert!(lock.try_lock_async().await?.is_none());
    let soon = Deadline::after(Duration::from_millis(1));
    assert!(lock.lock_until_async(soon).await?.is_none());
    drop(guard);
    Ok(())
}

pub async fn shared_async<L: AsyncSharedLock>(lock: &L) -> std::result::Result<(), L::Error> {
    let reader: L::SharedGuard<'_> = lock.read_async().await?;
    assert!(lock.try_read_async().await?.is_some());
    assert!(lock.read_until_async(Deadline::NEVER).await?.is_some());
    drop(reader);
    exclusive_async(lock).await
}

/// Calls the methods of `three`, a semaphore with three permits.
pub async fn permits_async<P: AsyncPermits>(three: &P) -> std::result::Result<(), P::Error> {
    let two: P::Permit<'_> = three.acquire_async(2).await?;
    let soon = Deadline::after(Duration::from_millis(1));
    assert!(three.acquire_until_async(2, soon).await?.is_none());
    drop(two);
    Ok(())
}

/// Takes leases, and writes to a resource that checks their fences.
pub fn leases<L: LeaseLock>(lock: &L) -> std::result::Result<(), Error> {
    let account = Fenced::new(5);
    let lease: L::Lease<'_> = lock.lease()?;
    let earlier = lease.fence();
    assert!(lock.try_lease()?.is_none());
    assert!(lock.lease_until(Deadline::after(Duration::from_millis(1)))?.is_none());
    assert!(!lease.remaining().is_zero() && !lease.lost().is_lost());
    assert_eq!(lease.release()?, Released::InTime);

    let lease = lock.lease()?;
    account.write(lease.fence(), |cents| *cents += 100)?;
    let stale: StaleFence = account.write(earlier, |_| ()).expect_err("it is stale");
    assert_eq!((stale.refused, stale.newest), (earlier, lease.fence()));
    assert_eq!(account.read(|cents| *cents), 105);
    match lease.release()? {
        Released::InTime => {}
        Released::AlreadyLost(why) => panic!("{why}"),
        _ => {}
    }
    Ok(())
}

/// Locks chosen at run time.
pub fn dynamic(
    lock: &(dyn DynLock + 'static),
    lease_lock: &(dyn DynLeaseLock + 'static),
) -> std::result::Result<(), Error> {
    let guard: DynGuard<'_> = lock.dyn_lock()?;
    assert!(lock.dyn_try_lock()?.is_none());
    drop(guard);
    assert!(lock.dyn_lock_until(Deadline::NEVER)?.is_some());
    // A reference to a lock is a lock.
    exclusive(&lock)?;

    let lease: DynLease<'_> = lease_lock.dyn_lease()?;
    assert!(lease_lock.dyn_try_lease()?.is_none() && lease.fence() > Fence::new(0));
    assert!(!lease.remaining().is_zero() && !lease.lost().is_lost());
    assert_eq!(lease.release()?, Released::InTime);
    assert!(lease_lock.dyn_lease_until(Deadline::NEVER)?.is_some());
    Ok(())
}

fn words() -> Result {
    let now = Instant::now();
    assert_eq!(Deadline::at(now).instant(), Some(now));
    assert!(Deadline::at(now).has_passed() && Deadline::NEVER.remaining().is_none());

    let (old, new) = (Fence::new(33), Fence::new(34));
    assert!(old < new && new.value() == 34 && new.to_string() == "34");
    let stale: Error = StaleFence::new(old, new).into();
    assert_eq!(stale.kind(), ErrorKind::Lost);
    assert!(stale.source().is_some_and(|source| source.is::<StaleFence>()));

    assert_eq!(Name::new("billing/nightly")?.as_str(), "billing/nightly");
    let refused = Name::new("x".repeat(Name::MAX_LEN + 1)).expect_err("it is too long");
    assert_eq!(refused.kind(), ErrorKind::InvalidName);

    let error = Error::new(ErrorKind::Unavailable, "no answer").with_lock("nightly");
    let error = error.with_waited(Duration::from_secs(1)).with_source("a cable");
    assert_eq!(error.waited(), Some(Duration::from_secs(1)));
    assert!(format!("{error}").contains("nightly") && format!("{error:?}").contains("a cable"));
    for kind in [
        ErrorKind::Unavailable,
        ErrorKind::Unknown,
        ErrorKind::Lost,
        ErrorKind::Denied,
        ErrorKind::InvalidName,
        ErrorKind::Unsupported,
        ErrorKind::Closed,
        ErrorKind::Config,
        ErrorKind::Other,
    ] {
        assert_eq!(Error::new(kind, "").kind(), kind);
    }
    reasons();

    let term = Term::until(now + Duration::from_secs(60));
    assert!(term.ended().is_none() && !term.remaining().is_zero() && term.deadline() > now);
    term.extend(now + Duration::from_secs(90)).expect("it has not ended");
    let lost: Lost = term.lost();
    assert!(!lost.is_lost() && lost.wait(Deadline::after(Duration::ZERO)).is_none());
    assert_eq!(term.end(End::Lost(Loss::Revoked)), End::Lost(Loss::Revoked));
    assert!(lost.is_lost() && block_on(lost.clone()) == End::Lost(Loss::Revoked));
    let over = Term::until_by(Instant::now, now);
    assert_eq!(over.extend(now), Err(End::Lost(Loss::Expired)));
    assert_eq!(Term::until(now + Duration::from_secs(9)).end(End::Released), End::Released);
    Ok(())
}

fn poison() -> Result {
    let mut data = Poison::new(5);
    let mut inside: PoisonGuard<'_, i32> = data.enter().expect("nobody has panicked");
    *inside += 1;
    drop(inside);
    let panicked = std::thread::scope(|scope| {
        let worker = scope.spawn(|| {
            let _inside = data.enter();
            std::panic::resume_unwind(Box::new("half way"));
        });
        worker.join().is_err()
    });
    assert!(panicked && data.is_poisoned());
    let poisoned: Poisoned<PoisonGuard<'_, i32>> = data.enter().expect_err("it is poisoned");
    drop(poisoned.clear());
    data.clear();
    assert_eq!(data.into_inner().map_err(Poisoned::into_inner), Ok(6));
    assert!(!Poison::from(1).is_poisoned());
    Ok(())
}

/// A user's own lock for one thread, and the adapters between blocking and async locks.
fn own() -> Result {
    #[derive(Default)]
    struct Flag(Cell<bool>);

    struct Raised<'a>(&'a Flag);

    impl Drop for Raised<'_> {
        fn drop(&mut self) {
            self.0.0.set(false);
        }
    }

    impl Lock for Flag {
        type Guard<'a> = Raised<'a>;
        type Error = Infallible;

        fn lock(&self) -> std::result::Result<Raised<'_>, Infallible> {
            Ok(self.try_lock()?.expect("there is one thread"))
        }

        fn try_lock(&self) -> std::result::Result<Option<Raised<'_>>, Infallible> {
            Ok((!self.0.replace(true)).then(|| Raised(self)))
        }

        fn lock_until(&self, _: Deadline) -> std::result::Result<Option<Raised<'_>>, Infallible> {
            self.try_lock()
        }
    }

    exclusive(&Flag::default())?;
    exclusive(&Box::new(Flag::default()))?;

    let on_thread = OnThread::new(lockset_mutex::Mutex::new(()));
    let guard: OnThreadGuard = block_on(on_thread.lock_async())?;
    drop(guard);
    exclusive(&Blocking::new(on_thread))?;
    permits(&Blocking::new(Arc::new(lockset_semaphore::Semaphore::new(3))))?;
    Ok(())
}

/// Since 0.1.6.
fn reasons() {
    use lockset::ErrorReason;

    assert_eq!(Error::new(ErrorKind::Config, "").reason(), None);
    for (kind, reason) in [
        (ErrorKind::Unavailable, ErrorReason::Timeout),
        (ErrorKind::Unavailable, ErrorReason::Temporary),
        (ErrorKind::Denied, lockset_api::ErrorReason::Login),
    ] {
        assert_eq!(Error::new(kind, "").with_reason(reason).reason(), Some(reason));
    }
}
