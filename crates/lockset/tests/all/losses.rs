//! Tests that a holder gets its fence and learns of a loss, whatever wraps its lease.

use std::error::Error as _;
use std::future::pending;
use std::time::Duration;

use lockset::recipes::{Claims, Election, JobState};
use lockset::{
    AsyncLock, AsyncPermits, AsyncSharedLock, Blocking, ByRef, Checked, DynLeaseLock, DynLock,
    Error, ErrorKind, FileLock, Lock, Locks, Loss, Mutex, OnThread, Opened, Permits, SharedLock,
    block_on,
};

const LONG: Duration = Duration::from_secs(600);
const NAME: &str = "jobs/7";

#[test]
fn generic_code_gets_the_fence_and_learns_of_a_loss() {
    fn check<L: Lock<Error = Error>>(locks: &Locks, lock: L) {
        L::release(lock.lock().unwrap()).unwrap();
        let guard = lock.lock().unwrap();
        assert_eq!(L::fence(&guard), locks.inspect(NAME).unwrap().fence);
        revoke(locks);
        assert_lost(L::release(guard));
    }
    /// `Blocking` calls the async methods.
    fn check_async(locks: &Locks, lock: impl AsyncLock<Error = Error>) {
        check(locks, Blocking::new(lock));
    }
    let locks = &locks();
    let lock = || locks.mutex(NAME).unwrap();
    check(locks, lock());
    check(locks, locks.rw_lock(NAME).unwrap());
    check(locks, Opened::Lease(lock()));
    check(locks, Checked::new(lock()));
    check(locks, ByRef::new(&lock()));
    check(locks, Opened::Lease(lock()).into_lock());
    check(locks, &lock() as &dyn DynLock);
    check(locks, Box::new(lock()) as Box<dyn DynLeaseLock>);
    check_async(locks, lock());
    check_async(locks, locks.rw_lock(NAME).unwrap());
    check_async(locks, Opened::Lease(lock()));
    check_async(locks, Checked::new(lock()));
    check_async(locks, ByRef::new(Box::new(lock())));
    check_async(locks, OnThread::new(lock()));
}

#[test]
fn generic_readers_learn_of_a_loss() {
    fn check<L: SharedLock<Error = Error>>(locks: &Locks, lock: L) {
        L::release_shared(lock.read().unwrap()).unwrap();
        let guard = lock.read().unwrap();
        revoke(locks);
        assert_lost(L::release_shared(guard));
    }
    fn check_async(locks: &Locks, lock: impl AsyncSharedLock<Error = Error>) {
        check(locks, Blocking::new(lock));
    }
    let locks = &locks();
    let lock = || locks.rw_lock(NAME).unwrap();
    check(locks, Checked::new(ByRef::new(&lock())));
    check_async(locks, Checked::new(&lock()));
    check_async(locks, OnThread::new(lock()));
}

#[test]
fn generic_holders_of_permits_learn_of_a_loss() {
    fn check<P: Permits<Error = Error>>(locks: &Locks, semaphore: P) {
        P::release_permits(semaphore.acquire(2).unwrap()).unwrap();
        let permits = semaphore.acquire(2).unwrap();
        revoke(locks);
        assert_lost(P::release_permits(permits));
    }
    fn check_async(locks: &Locks, semaphore: impl AsyncPermits<Error = Error>) {
        check(locks, Blocking::new(semaphore));
    }
    let locks = &locks();
    let semaphore = locks.semaphore(NAME, 3).unwrap();
    check(locks, Checked::new(ByRef::new(&semaphore)));
    check_async(locks, Checked::new(&semaphore));
}

#[test]
fn a_lock_that_cannot_be_lost_has_no_fence_and_is_free_after_its_release() {
    fn check<L: Lock>(lock: L) {
        let guard = lock.lock().unwrap();
        assert_eq!(L::fence(&guard), None);
        L::release(guard).unwrap();
        assert!(lock.try_lock().is_ok());
    }
    let dir = tempfile::tempdir().unwrap();
    let file = || FileLock::open(dir.path().join("lock")).unwrap();
    check(Mutex::new(()));
    check(file());
    check(Blocking::new(Opened::File(file())));
    check(Blocking::new(OnThread::new(Mutex::new(()))));
}

#[test]
fn a_claim_and_a_leader_learn_of_a_loss() -> Result<(), Error> {
    let locks = locks();
    let claims = Claims::new(&locks, "jobs");
    let claim = claims.claim(["7"], |_, _| Ok::<_, Error>(JobState::Open))?.expect("it is free");
    revoke(&locks);
    assert_lost(claim.release());

    let leadership = Election::new(locks.mutex(NAME)?).campaign()?;
    revoke(&locks);
    assert_lost(leadership.resign());
    Ok(())
}

#[test]
fn the_guard_of_an_opened_lease_tells_of_a_loss() -> Result<(), Error> {
    let locks = locks();
    let lock = Opened::Lease(locks.mutex(NAME)?);
    let guard = lock.clone().lock()?;
    assert!(lock.try_lock().is_err(), "a clone should name the same lock");
    let notice = guard.lost().expect("a lease has a notice");
    assert!(!notice.is_lost());

    revoke(&locks);
    let lockset::OpenedGuard::Lease(lease) = &guard else { panic!("it is a lease") };
    assert!(lease.renew().is_err());
    assert!(notice.is_lost());
    assert_lost(block_on(guard.run(pending())));
    assert_lost(guard.release());
    Ok(())
}

#[test]
fn the_guard_of_an_opened_file_runs_its_work() -> Result<(), Error> {
    let dir = tempfile::tempdir().unwrap();
    let guard = Opened::File(FileLock::open(dir.path().join("lock"))?).with_ttl(LONG)?.lock()?;
    assert!(guard.lost().is_none());
    assert_eq!(block_on(guard.run(async { 7 }))?, 7);
    Ok(())
}

#[test]
fn a_ttl_comes_from_the_locks_unless_the_lock_has_its_own() -> Result<(), Error> {
    let locks = locks();
    let half = LONG / 2;
    assert!(locks.mutex("a")?.lock()?.remaining() > half);
    assert!(locks.rw_lock("b")?.read()?.remaining() > half);
    assert!(locks.semaphore("c", 1)?.acquire(1)?.remaining() > half);

    let lock = Opened::Lease(locks.mutex("d")?).with_ttl(half)?.into_lease_lock()?;
    assert!(lock.lock()?.remaining() < half);
    assert_eq!(locks.with_ttl(Duration::ZERO).unwrap_err().kind(), ErrorKind::Config);
    Ok(())
}

fn locks() -> Locks {
    Locks::in_memory().with_ttl(LONG).unwrap()
}

fn revoke(locks: &Locks) {
    locks.revoke(NAME, locks.inspect(NAME).unwrap().holders[0].id).unwrap();
}

#[track_caller]
fn assert_lost(result: Result<(), Error>) {
    let error = result.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Lost);
    assert!(error.to_string().contains(NAME), "{error}");
    assert_eq!(error.source().and_then(|loss| loss.downcast_ref()), Some(&Loss::Revoked));
}
