//! The locks that a program can be built with.

use std::cell::Cell;
use std::marker::PhantomData;
use std::ops::{Deref, DerefMut};
use std::sync::{self, PoisonError};
use std::time::{Duration, Instant};

use lockset_mutex::{RawReadMostlyLock, RawRwLock, lock_api, std_sync};

/// The locks of one library, for data of any type.
pub(crate) trait Kind: 'static {
    type Mutex<T: Send>: Sync;
    type Guard<'a, T: Send + 'a>: DerefMut<Target = T>;
    type RwLock<T: Send + Sync>: Sync;
    type Condvar: Default + Sync;

    fn mutex<T: Send>(data: T) -> Self::Mutex<T>;
    fn lock<T: Send>(mutex: &Self::Mutex<T>) -> Self::Guard<'_, T>;
    fn rwlock<T: Send + Sync>(data: T) -> Self::RwLock<T>;
    fn read<T: Send + Sync>(lock: &Self::RwLock<T>) -> impl Deref<Target = T>;
    fn write<T: Send + Sync>(lock: &Self::RwLock<T>) -> impl DerefMut<Target = T>;
    fn wait_while<'a, T: Send>(
        condvar: &Self::Condvar,
        guard: Self::Guard<'a, T>,
        condition: impl FnMut(&mut T) -> bool,
    ) -> Self::Guard<'a, T>;
    fn notify_one(condvar: &Self::Condvar);
    fn notify_all(condvar: &Self::Condvar);
}

/// Lockset's locks, with `R` as the state of the reader-writer lock.
pub(crate) struct Lockset<R = RawRwLock>(PhantomData<R>);
pub(crate) type ReadMostly = Lockset<RawReadMostlyLock>;
pub(crate) enum ParkingLot {}
pub(crate) enum Std {}
pub(crate) enum StdSync {}
/// std's locks, with crossbeam's `ShardedLock` as the reader-writer lock.
pub(crate) enum Sharded {}

/// Like `K`, and records each thread's [`longest_wait`]. Reading the clock slows a program down.
pub(crate) struct Timed<K>(PhantomData<K>);

/// Returns the longest time that this thread has waited for a [`Timed`] lock or condition.
pub(crate) fn longest_wait() -> Duration {
    LONGEST_WAIT.get()
}

thread_local! {
    static LONGEST_WAIT: Cell<Duration> = const { Cell::new(Duration::ZERO) };
}

impl<R: lock_api::RawRwLock + Sync + 'static> Kind for Lockset<R> {
    type Mutex<T: Send> = lockset_mutex::Mutex<T>;
    type Guard<'a, T: Send + 'a> = lockset_mutex::MutexGuard<'a, T>;
    type RwLock<T: Send + Sync> = lock_api::RwLock<R, T>;
    type Condvar = lockset_mutex::Condvar;

    fn mutex<T: Send>(data: T) -> Self::Mutex<T> {
        lockset_mutex::Mutex::new(data)
    }

    fn lock<T: Send>(mutex: &Self::Mutex<T>) -> Self::Guard<'_, T> {
        mutex.lock()
    }

    fn rwlock<T: Send + Sync>(data: T) -> Self::RwLock<T> {
        lock_api::RwLock::new(data)
    }

    fn read<T: Send + Sync>(lock: &Self::RwLock<T>) -> impl Deref<Target = T> {
        lock.read()
    }

    fn write<T: Send + Sync>(lock: &Self::RwLock<T>) -> impl DerefMut<Target = T> {
        lock.write()
    }

    fn wait_while<'a, T: Send>(
        condvar: &Self::Condvar,
        mut guard: Self::Guard<'a, T>,
        condition: impl FnMut(&mut T) -> bool,
    ) -> Self::Guard<'a, T> {
        condvar.wait_while(&mut guard, condition);
        guard
    }

    fn notify_one(condvar: &Self::Condvar) {
        condvar.notify_one();
    }

    fn notify_all(condvar: &Self::Condvar) {
        condvar.notify_all();
    }
}

impl Kind for ParkingLot {
    type Mutex<T: Send> = parking_lot::Mutex<T>;
    type Guard<'a, T: Send + 'a> = parking_lot::MutexGuard<'a, T>;
    type RwLock<T: Send + Sync> = parking_lot::RwLock<T>;
    type Condvar = parking_lot::Condvar;

    fn mutex<T: Send>(data: T) -> Self::Mutex<T> {
        parking_lot::Mutex::new(data)
    }

    fn lock<T: Send>(mutex: &Self::Mutex<T>) -> Self::Guard<'_, T> {
        mutex.lock()
    }

    fn rwlock<T: Send + Sync>(data: T) -> Self::RwLock<T> {
        parking_lot::RwLock::new(data)
    }

    fn read<T: Send + Sync>(lock: &Self::RwLock<T>) -> impl Deref<Target = T> {
        lock.read()
    }

    fn write<T: Send + Sync>(lock: &Self::RwLock<T>) -> impl DerefMut<Target = T> {
        lock.write()
    }

    fn wait_while<'a, T: Send>(
        condvar: &Self::Condvar,
        mut guard: Self::Guard<'a, T>,
        condition: impl FnMut(&mut T) -> bool,
    ) -> Self::Guard<'a, T> {
        condvar.wait_while(&mut guard, condition);
        guard
    }

    fn notify_one(condvar: &Self::Condvar) {
        condvar.notify_one();
    }

    fn notify_all(condvar: &Self::Condvar) {
        condvar.notify_all();
    }
}

/// Implements [`Kind`] with the module `$sync`, which has the signatures of `std::sync`. Poison is
/// ignored: a thread that has panicked fails the race when it is joined.
macro_rules! kind_like_std {
    ($Kind:ident, $sync:ident) => {
        impl Kind for $Kind {
            type Mutex<T: Send> = $sync::Mutex<T>;
            type Guard<'a, T: Send + 'a> = $sync::MutexGuard<'a, T>;
            type RwLock<T: Send + Sync> = $sync::RwLock<T>;
            type Condvar = $sync::Condvar;

            fn mutex<T: Send>(data: T) -> Self::Mutex<T> {
                $sync::Mutex::new(data)
            }

            fn lock<T: Send>(mutex: &Self::Mutex<T>) -> Self::Guard<'_, T> {
                mutex.lock().unwrap_or_else(PoisonError::into_inner)
            }

            fn rwlock<T: Send + Sync>(data: T) -> Self::RwLock<T> {
                $sync::RwLock::new(data)
            }

            fn read<T: Send + Sync>(lock: &Self::RwLock<T>) -> impl Deref<Target = T> {
                lock.read().unwrap_or_else(PoisonError::into_inner)
            }

            fn write<T: Send + Sync>(lock: &Self::RwLock<T>) -> impl DerefMut<Target = T> {
                lock.write().unwrap_or_else(PoisonError::into_inner)
            }

            fn wait_while<'a, T: Send>(
                condvar: &Self::Condvar,
                guard: Self::Guard<'a, T>,
                condition: impl FnMut(&mut T) -> bool,
            ) -> Self::Guard<'a, T> {
                condvar.wait_while(guard, condition).unwrap_or_else(PoisonError::into_inner)
            }

            fn notify_one(condvar: &Self::Condvar) {
                condvar.notify_one();
            }

            fn notify_all(condvar: &Self::Condvar) {
                condvar.notify_all();
            }
        }
    };
}

kind_like_std!(Std, sync);
kind_like_std!(StdSync, std_sync);
kind_like_std!(Sharded, sharded);

mod sharded {
    pub(super) use std::sync::{Condvar, Mutex, MutexGuard};

    pub(super) use crossbeam_utils::sync::ShardedLock as RwLock;
}

impl<K: Kind> Kind for Timed<K> {
    type Mutex<T: Send> = K::Mutex<T>;
    type Guard<'a, T: Send + 'a> = K::Guard<'a, T>;
    type RwLock<T: Send + Sync> = K::RwLock<T>;
    type Condvar = K::Condvar;

    fn mutex<T: Send>(data: T) -> Self::Mutex<T> {
        K::mutex(data)
    }

    fn lock<T: Send>(mutex: &Self::Mutex<T>) -> Self::Guard<'_, T> {
        timed(|| K::lock(mutex))
    }

    fn rwlock<T: Send + Sync>(data: T) -> Self::RwLock<T> {
        K::rwlock(data)
    }

    fn read<T: Send + Sync>(lock: &Self::RwLock<T>) -> impl Deref<Target = T> {
        timed(|| K::read(lock))
    }

    fn write<T: Send + Sync>(lock: &Self::RwLock<T>) -> impl DerefMut<Target = T> {
        timed(|| K::write(lock))
    }

    fn wait_while<'a, T: Send>(
        condvar: &Self::Condvar,
        guard: Self::Guard<'a, T>,
        condition: impl FnMut(&mut T) -> bool,
    ) -> Self::Guard<'a, T> {
        timed(|| K::wait_while(condvar, guard, condition))
    }

    fn notify_one(condvar: &Self::Condvar) {
        K::notify_one(condvar);
    }

    fn notify_all(condvar: &Self::Condvar) {
        K::notify_all(condvar);
    }
}

fn timed<G>(wait: impl FnOnce() -> G) -> G {
    let asked = Instant::now();
    let guard = wait();
    LONGEST_WAIT.set(LONGEST_WAIT.get().max(asked.elapsed()));
    guard
}
