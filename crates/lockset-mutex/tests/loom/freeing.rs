//! Models in which a thread frees a lock as soon as it has held it, as POSIX allows. The previous
//! holder may still be inside its unlock then, so its release has to be its last access.

use std::fmt::Debug;
use std::sync::Arc;
use std::time::Instant;

use lock_api::{MutexGuard, RawRwLock as _, RawRwLockUpgrade as _};
use lockset_mutex::sync::expire_deadlines;
use lockset_mutex::{
    Barging, Bounded, Condvar, Counted, Fifo, Mutex, MutexWith, Policy, RawRwLock, ReentrantMutex,
    RwLock,
};
use lockset_sync::Freeable;
use loom::thread;

use crate::model;

/// Shares a lock whose raw lock is `raw`. Printing uses every atomic, as `explore` requires.
fn share<L, R: Debug>(lock: L, raw: fn(&L) -> &R) -> Arc<Freeable<L>> {
    assert!(!format!("{:?}", raw(&lock)).is_empty());
    Arc::new(Freeable::new(lock))
}

/// Calls `leave` in each of `users` threads. It returns how many users are left, and the last one
/// frees the lock.
fn last_user_frees<L: 'static>(lock: &Arc<Freeable<L>>, users: u32, leave: fn(&L) -> u32) {
    let user = move |lock: &Freeable<L>| {
        if leave(lock) == 0 {
            lock.free();
        }
    };
    let spawn = |_| {
        let lock = Arc::clone(lock);
        thread::spawn(move || user(&lock))
    };
    let others: Vec<_> = (1..users).map(spawn).collect();
    user(lock);
    others.into_iter().for_each(|other| other.join().unwrap());
}

/// The first of three users lets the others line up.
fn count_down(users: &mut u32) -> u32 {
    if *users == 3 {
        thread::yield_now();
    }
    *users -= 1;
    *users
}

fn mutex<P: Policy, T>(value: T) -> Arc<Freeable<MutexWith<P, T>>> {
    // SAFETY: the raw lock is only printed.
    share(MutexWith::new(value), |mutex| unsafe { mutex.raw() })
}

fn the_next_holder_may_free_a_mutex<P: Policy>() {
    last_user_frees(&mutex::<P, _>(2), 2, |mutex| count_down(&mut mutex.lock()));
}

/// The second holder wakes the third.
fn a_former_sleeper_may_free_a_mutex<P: Policy>() {
    last_user_frees(&mutex::<P, _>(3), 3, |mutex| {
        let mut users = mutex.lock();
        count_down(&mut users)
    });
}

fn the_next_holder_may_free_a_mutex_after_a_fair_unlock<P: Policy>() {
    last_user_frees(&mutex::<P, _>(3), 3, |mutex| {
        let mut users = mutex.lock();
        let left = count_down(&mut users);
        MutexGuard::unlock_fair(users);
        left
    });
}

macro_rules! model_policies {
    ($($name:ident: $Policy:ty),*) => {$(
        mod $name {
            use super::*;

            crate::models! { $Policy;
                the_next_holder_may_free_a_mutex(Some(4)),
                a_former_sleeper_may_free_a_mutex(Some(1)),
                the_next_holder_may_free_a_mutex_after_a_fair_unlock(Some(1)),
            }
        }
    )*};
}

model_policies!(bounded: Bounded, barging: Barging, fifo: Counted<Fifo>);

#[test]
fn the_next_holder_may_free_a_reentrant_mutex() {
    model(Some(3), || {
        let mutex = ReentrantMutex::new(std::cell::RefCell::new(2));
        // SAFETY: the raw lock is only printed.
        last_user_frees(&share(mutex, |mutex| unsafe { mutex.raw() }), 2, |mutex| {
            let _outer = mutex.lock();
            count_down(&mut mutex.lock().borrow_mut())
        });
    });
}

/// Locks an `RwLock` by `lock`, and frees it in another thread, once that thread has had a write
/// lock. Meanwhile, this thread calls `unlock`.
fn a_writer_frees<G: 'static>(lock: fn(&RawRwLock) -> G, unlock: unsafe fn(&RawRwLock, G)) {
    model(Some(3), move || {
        // SAFETY: the raw lock is only printed.
        let shared = share(RwLock::new(()), |lock| unsafe { lock.raw() });
        // SAFETY: the raw lock is locked once, and unlocked once.
        let raw = unsafe { shared.raw() };
        let guard = lock(raw);
        let writer = thread::spawn({
            let shared = Arc::clone(&shared);
            move || {
                drop(shared.write());
                shared.free();
            }
        });
        thread::yield_now();
        // SAFETY: `unlock` belongs to `lock`, which has returned this guard.
        unsafe { unlock(raw, guard) };
        writer.join().unwrap();
    });
}

#[test]
fn the_next_holder_may_free_an_rwlock_after_a_reader() {
    a_writer_frees(RawRwLock::lock_shared, RawRwLock::unlock_shared);
}

#[test]
fn the_next_holder_may_free_an_rwlock_after_a_writer() {
    a_writer_frees(RawRwLock::lock_exclusive, RawRwLock::unlock_exclusive);
}

#[test]
fn the_next_holder_may_free_an_rwlock_after_an_upgradable_reader() {
    a_writer_frees(RawRwLock::lock_upgradable, RawRwLock::unlock_upgradable);
}

/// A thread pool's latch: the waiter frees the mutex and the condition variable.
#[test]
fn a_waiter_may_free_its_condvar_and_its_mutex() {
    model(Some(3), || {
        let latch = share((Mutex::new(false), Condvar::new()), |latch| latch.1.raw());
        drop(latch.0.lock());
        let worker = thread::spawn({
            let latch = Arc::clone(&latch);
            move || {
                let mut is_set = latch.0.lock();
                *is_set = true;
                latch.1.notify_all();
            }
        });
        latch.1.wait_while(&mut latch.0.lock(), |is_set| !*is_set);
        latch.free();
        worker.join().unwrap();
    });
}

/// The waiters are still inside their waits when the condition variable is freed.
fn a_notifier_frees<const WAITERS: usize>(
    wait: fn(&Condvar, &mut lockset_mutex::MutexGuard<'_, bool>),
) {
    model(Some(1), move || {
        let changed = share(Condvar::new(), Condvar::raw);
        let is_freed = Arc::new(Mutex::new(false));
        drop(is_freed.lock());
        let waiters = [(); WAITERS].map(|()| {
            let changed = Arc::clone(&changed);
            let is_freed = Arc::clone(&is_freed);
            thread::spawn(move || {
                let mut is_freed = is_freed.lock();
                if !*is_freed {
                    wait(&changed, &mut is_freed);
                }
            })
        });
        thread::yield_now();
        expire_deadlines();
        *is_freed.lock() = true;
        changed.notify_all();
        changed.free();
        waiters.into_iter().for_each(|waiter| waiter.join().unwrap());
    });
}

#[test]
fn notified_waiters_leave_the_condvar_alone() {
    a_notifier_frees::<2>(|changed, guard| changed.wait(guard));
}

#[test]
fn a_waiter_that_times_out_leaves_the_condvar_alone() {
    a_notifier_frees::<1>(|changed, guard| _ = changed.wait_until(guard, Instant::now()));
}
