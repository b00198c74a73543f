//! The mutexes that a program can be built with.

use std::cell::Cell;
use std::marker::PhantomData;
use std::ops::DerefMut;
use std::sync::PoisonError;
use std::time::{Duration, Instant};

/// A kind of mutex, for data of any type.
pub(crate) trait Kind: 'static {
    type Mutex<T: Send>: Sync;

    fn mutex<T: Send>(data: T) -> Self::Mutex<T>;
    fn lock<T: Send>(mutex: &Self::Mutex<T>) -> impl DerefMut<Target = T>;
}

pub(crate) enum Lockset {}
pub(crate) enum ParkingLot {}
pub(crate) enum Std {}

/// Like `K`, and records each thread's [`longest_wait`]. Reading the clock slows a program down.
pub(crate) struct Timed<K>(PhantomData<K>);

/// Returns the longest time that this thread has needed to lock a [`Timed`] mutex.
pub(crate) fn longest_wait() -> Duration {
    LONGEST_WAIT.get()
}

thread_local! {
    static LONGEST_WAIT: Cell<Duration> = const { Cell::new(Duration::ZERO) };
}

impl Kind for Lockset {
    type Mutex<T: Send> = lockset_mutex::Mutex<T>;

    fn mutex<T: Send>(data: T) -> Self::Mutex<T> {
        lockset_mutex::Mutex::new(data)
    }

    fn lock<T: Send>(mutex: &Self::Mutex<T>) -> impl DerefMut<Target = T> {
        mutex.lock()
    }
}

impl Kind for ParkingLot {
    type Mutex<T: Send> = parking_lot::Mutex<T>;

    fn mutex<T: Send>(data: T) -> Self::Mutex<T> {
        parking_lot::Mutex::new(data)
    }

    fn lock<T: Send>(mutex: &Self::Mutex<T>) -> impl DerefMut<Target = T> {
        mutex.lock()
    }
}

impl Kind for Std {
    type Mutex<T: Send> = std::sync::Mutex<T>;

    fn mutex<T: Send>(data: T) -> Self::Mutex<T> {
        std::sync::Mutex::new(data)
    }

    fn lock<T: Send>(mutex: &Self::Mutex<T>) -> impl DerefMut<Target = T> {
        // A thread that has panicked fails the race when it is joined.
        mutex.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<K: Kind> Kind for Timed<K> {
    type Mutex<T: Send> = K::Mutex<T>;

    fn mutex<T: Send>(data: T) -> Self::Mutex<T> {
        K::mutex(data)
    }

    fn lock<T: Send>(mutex: &Self::Mutex<T>) -> impl DerefMut<Target = T> {
        let asked = Instant::now();
        let guard = K::lock(mutex);
        LONGEST_WAIT.set(LONGEST_WAIT.get().max(asked.elapsed()));
        guard
    }
}
