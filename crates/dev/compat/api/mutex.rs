//! `lockset-mutex`.

use std::sync::Arc;
use std::time::Duration;

use lockset_mutex::{
    ArcMutexGuard, Asymmetric, Barging, Bounded, Cancel, Condvar, CondvarWith, Counted, Counts,
    Fifo, HasCounts, LockUnless, MappedMutexGuard, Mutex, MutexGuard, MutexGuardWith, MutexWith,
    Poison, Policy, RawCondvar, RawMutex, Sendable, ladder,
};

use crate::Result;
use crate::api::exclusive;

static BALANCE: Mutex<i64> = Mutex::new(100);

pub fn run() -> Result {
    std::thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| *BALANCE.lock() += 10);
        }
    });
    assert_eq!(*BALANCE.lock(), 140);

    with::<Bounded>()?;
    with::<Barging>()?;
    with::<Fifo>()?;
    with::<Sendable<Bounded>>()?;
    with::<Asymmetric<Bounded>>()?;
    with::<Counted<Fifo>>()?;
    guards();
    waits();
    stages();
    Ok(())
}

/// Works with every policy.
fn with<P: Policy>() -> Result {
    let mutex = MutexWith::<P, _>::new(1);
    let mut guard: MutexGuardWith<'_, P, i32> = mutex.lock();
    *guard += 1;
    MutexGuardWith::<P, _>::unlock_fair(guard);
    assert!(mutex.try_lock_for(Duration::from_millis(1)).is_some() && !mutex.is_locked());
    exclusive(&mutex)?;
    assert_eq!(mutex.into_inner(), 2);
    Ok(())
}

fn guards() {
    let pair = Mutex::new((1, 2));
    let guard: MutexGuard<'_, (u8, u8)> = pair.lock();
    let second: MappedMutexGuard<'_, u8> = MutexGuard::map(guard, |pair| &mut pair.1);
    assert_eq!(*second, 2);
    drop(second);
    let owned: ArcMutexGuard<_> = Arc::new(Mutex::new(Poison::new(3))).lock_arc();
    assert!(!owned.is_poisoned());
    let raw: lock_api::Mutex<RawMutex<Bounded>, u8> = Mutex::new(1);
    assert_eq!(*raw.lock(), 1);
}

fn waits() {
    let (queue, filled) = (Mutex::new(vec![]), Condvar::new());
    std::thread::scope(|scope| {
        let consumer = scope.spawn(|| {
            let mut queue = queue.lock();
            filled.wait_while(&mut queue, |queue| queue.is_empty());
            queue.pop()
        });
        queue.lock().push(7);
        filled.notify_one();
        assert_eq!(consumer.join().ok(), Some(Some(7)));
    });
    let fifo: CondvarWith<Fifo> = lock_api::Condvar::<RawCondvar<Fifo>>::new();
    fifo.notify_all();

    let (mutex, cancel) = (MutexWith::<Counted<Bounded>, _>::new(()), Cancel::new());
    cancel.cancel();
    let guard = mutex.lock_unless(&cancel).expect("it is free");
    assert!(cancel.is_cancelled() && mutex.lock_unless(&cancel).is_none());
    drop(guard);
    let Counts { waits, spins, parks, longest_wait, .. } = mutex.counts();
    assert!(waits + spins + parks < 1000 && longest_wait < Duration::from_secs(9));
    assert!(!Cancel::default().is_cancelled());
}

/// Uses the mutexes of `ladder`, which are simple ones to learn from.
fn stages() {
    macro_rules! lock {
        ($($name:ident: $Stage:ident),*) => {$(
            let mutex = lock_api::Mutex::<ladder::$name::$Stage, _>::new(1);
            *mutex.lock() += 1;
            assert_eq!(mutex.into_inner(), 2);
        )*};
    }
    lockset_mutex::for_each_stage!(lock);
    let token: <ladder::Mcs as lock_api::RawMutex>::Guard = {
        use lock_api::RawMutex as _;
        ladder::Mcs::INIT.lock()
    };
    let _: &ladder::mcs::Token = &token;
    // The mutex was a temporary value, so there is nothing left to unlock.
    std::mem::forget(token);
    let bounded = lock_api::Mutex::<ladder::BoundedBypass<4>, _>::new(());
    // SAFETY: the raw mutex is neither locked nor unlocked through this reference.
    assert!(!unsafe { bounded.raw() }.has_sleepers());
}
