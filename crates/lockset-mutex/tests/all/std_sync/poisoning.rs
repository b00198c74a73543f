//! Tests when a lock is poisoned, and what each method returns then.

use std::panic::{UnwindSafe, catch_unwind, resume_unwind};
use std::sync::TryLockError;
use std::{fmt, thread};

use super::sync::{Mutex, RwLock, RwLockWriteGuard};

/// Panics, without a message, while the result of `make` is alive.
pub(super) fn panic_with<T>(make: impl FnOnce() -> T + UnwindSafe) {
    let result = catch_unwind(|| {
        let _alive = make();
        resume_unwind(Box::new(()))
    });
    assert!(result.is_err());
}

/// Calls its function when it is dropped.
struct OnDrop<F: FnOnce()>(Option<F>);

impl<F: FnOnce()> Drop for OnDrop<F> {
    fn drop(&mut self) {
        self.0.take().unwrap()();
    }
}

fn poisoned<G>(result: Result<G, TryLockError<G>>) -> G {
    match result {
        Err(TryLockError::Poisoned(error)) => error.into_inner(),
        _ => panic!("the try has reported no poison"),
    }
}

#[test]
fn each_method_of_a_poisoned_mutex_returns_its_result_in_an_error() {
    let mut mutex = Mutex::new(1);
    assert!(!mutex.is_poisoned());
    panic_with(|| mutex.lock());
    assert!(mutex.is_poisoned());

    *mutex.lock().unwrap_err().into_inner() += 1;
    let guard = poisoned(mutex.try_lock());
    assert!(mutex.is_poisoned(), "the question must not wait for the lock");
    assert!(matches!(mutex.try_lock(), Err(TryLockError::WouldBlock)));
    drop(guard);
    assert_eq!(format!("{mutex:?}"), "Mutex { data: 2, poisoned: true, .. }");
    *mutex.get_mut().unwrap_err().into_inner() += 1;
    assert_eq!(mutex.into_inner().unwrap_err().into_inner(), 3);
}

#[test]
fn each_method_of_a_poisoned_rwlock_returns_its_result_in_an_error() {
    let mut lock = RwLock::new(1);
    assert!(!lock.is_poisoned());
    panic_with(|| lock.write());
    assert!(lock.is_poisoned());

    *lock.write().unwrap_err().into_inner() += 1;
    *poisoned(lock.try_write()) += 1;
    assert_eq!(*lock.read().unwrap_err().into_inner(), 3);
    let reader = poisoned(lock.try_read());
    assert!(matches!(lock.try_write(), Err(TryLockError::WouldBlock)));
    drop(reader);
    assert_eq!(format!("{lock:?}"), "RwLock { data: 3, poisoned: true, .. }");
    *lock.get_mut().unwrap_err().into_inner() += 1;
    assert_eq!(lock.into_inner().unwrap_err().into_inner(), 4);
}

#[test]
fn the_guard_of_a_try_poisons_too() {
    let mutex = Mutex::new(());
    let lock = RwLock::new(());
    panic_with(|| (mutex.try_lock(), lock.try_write()));
    assert!(mutex.is_poisoned());
    assert!(lock.is_poisoned());
}

#[test]
fn a_holder_can_clear_the_poison_and_a_later_panic_sets_it_again() {
    let mutex = Mutex::new(());
    let lock = RwLock::new(());
    panic_with(|| (mutex.lock(), lock.write()));
    let guards = (mutex.lock().unwrap_err(), lock.write().unwrap_err());
    mutex.clear_poison();
    lock.clear_poison();
    assert!(!mutex.is_poisoned());
    assert!(!lock.is_poisoned());

    panic_with(|| guards);
    assert!(mutex.is_poisoned());
    assert!(lock.is_poisoned());
}

#[test]
fn a_reader_poisons_nothing() {
    let lock = RwLock::new(());
    panic_with(|| (lock.read(), lock.try_read()));
    panic_with(|| RwLockWriteGuard::downgrade(lock.write().unwrap()));
    assert!(lock.try_write().is_ok());
}

#[test]
fn a_downgrade_keeps_the_poison() {
    let lock = RwLock::new(());
    panic_with(|| lock.write());
    drop(RwLockWriteGuard::downgrade(lock.write().unwrap_err().into_inner()));
    assert!(lock.is_poisoned());
}

#[test]
fn a_downgrade_during_a_panic_poisons_nothing() {
    let lock = RwLock::new(());
    let writer = lock.write().unwrap();
    panic_with(|| OnDrop(Some(|| drop(RwLockWriteGuard::downgrade(writer)))));
    assert!(lock.try_write().is_ok());
}

#[test]
fn a_destructor_that_locks_during_a_panic_poisons_nothing() {
    let mutex = Mutex::new(0);
    let lock = RwLock::new(0);
    panic_with(|| {
        OnDrop(Some(|| {
            *mutex.lock().unwrap() += 1;
            *lock.write().unwrap() += 1;
        }))
    });
    assert_eq!(*mutex.lock().unwrap(), 1);
    assert_eq!(*lock.read().unwrap(), 1);
}

#[test]
fn a_panic_that_is_caught_under_the_lock_poisons_nothing() {
    let mutex = Mutex::new(());
    let guard = mutex.lock();
    panic_with(|| ());
    drop(guard);
    assert!(!mutex.is_poisoned());
}

#[test]
fn a_panic_while_printing_poisons_only_a_mutex() {
    struct Unprintable;

    impl fmt::Debug for Unprintable {
        fn fmt(&self, _: &mut fmt::Formatter<'_>) -> fmt::Result {
            resume_unwind(Box::new(()))
        }
    }

    let mutex = Mutex::new(Unprintable);
    let lock = RwLock::new(Unprintable);
    assert!(catch_unwind(|| format!("{mutex:?}")).is_err());
    assert!(catch_unwind(|| format!("{lock:?}")).is_err());
    assert!(mutex.is_poisoned());
    assert!(!lock.is_poisoned());
}

/// The holder has to set the flag before it unlocks, and the waiter has to read it afterwards.
#[test]
fn a_thread_that_waits_during_the_panic_sees_the_poison() {
    for _ in 0..200 {
        let mutex = Mutex::new(());
        let lock = RwLock::new(());
        thread::scope(|scope| {
            let guards = (mutex.lock(), lock.write());
            let waiters = [
                scope.spawn(|| mutex.lock().is_err()),
                scope.spawn(|| lock.read().is_err()),
                scope.spawn(|| lock.write().is_err()),
            ];
            panic_with(|| guards);
            assert_eq!(waiters.map(|waiter| waiter.join().unwrap()), [true; 3]);
        });
    }
}
