//! `lockset-semaphore`.

use std::sync::Arc;
use std::time::Duration;

use lockset_semaphore::{
    Acquire, AcquireError, Barging, Bounded, Deadline, Fifo, Handle, LimitError, MAX_PERMITS,
    Permit, Policy, Semaphore, SemaphoreWith, ladder, policy,
};

use crate::Result;
use crate::api::{exclusive, exclusive_async, permits, permits_async};

static GATEWAY: Semaphore = Semaphore::new(3);

pub fn run() -> Result {
    with::<Fifo>()?;
    with::<Bounded>()?;
    with::<Bounded<4>>()?;
    with::<policy::Barging>()?;
    permits(&GATEWAY)?;
    lockset_api::block_on(permits_async(&GATEWAY))?;
    exclusive(&SemaphoreWith::<Barging>::new(1))?;
    lockset_api::block_on(exclusive_async(&Semaphore::new(1)))?;
    limits()?;
    stages();
    Ok(())
}

/// Works with every policy.
fn with<P: Policy>() -> Result {
    let three = Arc::new(SemaphoreWith::<P>::new(3));
    let mut all: Permit<&SemaphoreWith<P>> = three.acquire(3)?;
    let one = all.split(1).ok_or("there are three")?;
    assert_eq!((all.count(), one.semaphore().in_use(), three.available()), (2, 3, 0));
    all.merge(one).map_err(|_| "they are of one semaphore")?;
    assert!(three.try_acquire(1)?.is_none() && three.try_acquire_owned(1)?.is_none());
    let soon = Deadline::after(Duration::from_millis(1));
    assert!(
        three.acquire_until(1, soon)?.is_none() && three.acquire_owned_until(1, soon)?.is_none()
    );
    drop(all);

    let owned: Permit<Arc<SemaphoreWith<P>>> = three.acquire_owned(1)?;
    is_of(&owned, &three);
    let borrowed: Acquire<&SemaphoreWith<P>> = three.acquire_async(1);
    let (borrowed, other) =
        lockset_api::block_on(async { (borrowed.await, three.acquire_owned_async(1).await) });
    assert_eq!((borrowed?.count(), other?.count()), (1, 1));

    three.close();
    assert!(three.is_closed() && matches!(three.acquire(1), Err(AcquireError::Closed)));
    Ok(())
}

fn is_of<S: Handle>(permit: &Permit<S>, semaphore: &SemaphoreWith<S::Policy>) {
    assert!(std::ptr::eq(permit.semaphore(), semaphore));
}

fn limits() -> Result {
    let semaphore = Semaphore::new(3);
    assert_eq!((semaphore.set_limit(5)?, semaphore.limit(), semaphore.waiting()), (3, 5, 0));
    semaphore.add_permits(1)?;
    assert_eq!((semaphore.forget_permits(2), semaphore.available()), (2, 4));
    semaphore.acquire(1)?.forget();
    assert_eq!(semaphore.limit(), 3);
    let refused: LimitError = semaphore.set_limit(MAX_PERMITS + 1).expect_err("it is too many");
    assert_eq!(refused.asked, MAX_PERMITS + 1);
    assert!(matches!(semaphore.acquire(4), Err(AcquireError::TooMany { .. })));
    assert!(Semaphore::growing(0).try_acquire(1)?.is_none());
    let error: lockset_api::Error = AcquireError::Closed.into();
    assert_eq!(error.kind(), lockset_api::ErrorKind::Closed);
    Ok(())
}

/// Uses the semaphores of `ladder`, which are simple ones to learn from.
fn stages() {
    use ladder::{AsyncSemaphore, Calls, Held, QueuedSemaphore, RawSemaphore, TimedSemaphore};

    fn stage<S: RawSemaphore>() {
        let semaphore = S::new(3);
        let held: Held<'_, S> = semaphore.acquire(2);
        assert_eq!((held.count(), semaphore.available()), (2, 1));
        assert!(semaphore.try_acquire(2).is_none());
        drop(held);
        std::mem::forget(semaphore.acquire(1));
        semaphore.release(1);
        std::mem::forget(semaphore.acquire(1));
        drop(Held::new(&semaphore, 1));
        assert_eq!(semaphore.available(), 3);
    }

    macro_rules! each {
        ($($name:ident: $Stage:ident),*) => { $(stage::<ladder::$name::$Stage>();)* };
    }
    lockset_semaphore::for_each_stage!(each);

    let calls = Calls::of_this_thread();
    let last = ladder::Wakers::new(1);
    assert_eq!(last.waiting(), 0);
    assert!(last.acquire_until(1, Deadline::NEVER).is_some());
    let acquire: ladder::wakers::Acquire<'_> = last.acquire_async(1);
    drop(lockset_api::block_on(acquire));
    assert_eq!(calls.sleeps(), 0, "nobody had to wait");
    assert!(calls.wakes() < 100);
}
