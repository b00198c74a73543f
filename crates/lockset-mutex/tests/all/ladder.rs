//! Tests the ladder on real threads. The ladder (`src/ladder.rs`) is a series of mutexes, called
//! stages, each of which repairs a flaw of the one before it.

mod polled;

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc;
use std::{mem, panic, thread};

use lock_api::{Mutex, RawMutex};
use lockset_mutex::for_each_stage;
use lockset_mutex::ladder::{self, BoundedBypass};

const THREADS: usize = 4;
/// How often each thread locks. On a machine with fewer processors than threads, more rounds would
/// be slow: some stages hand the lock to the next spinning waiter, even if that thread has to wait
/// for a processor. Rare interleavings are found by the models in `tests/loom`.
const ROUNDS: usize = 50;

fn four_threads_exclude_each_other<R: RawMutex + Sync>() {
    let inside = AtomicUsize::new(0);
    let counter = Mutex::<R, usize>::new(0);
    thread::scope(|scope| {
        for _ in 0..THREADS {
            scope.spawn(|| {
                for _ in 0..ROUNDS {
                    let mut guard = counter.lock();
                    // Relaxed: the check needs no order between `inside` and other variables.
                    assert_eq!(inside.fetch_add(1, Ordering::Relaxed), 0);
                    *guard += 1;
                    inside.fetch_sub(1, Ordering::Relaxed);
                }
            });
        }
    });
    assert_eq!(*counter.lock(), THREADS * ROUNDS);
}

fn try_lock_takes_only_a_free_lock<R: RawMutex + Sync>() {
    let lock = Mutex::<R, ()>::new(());
    assert!(!lock.is_locked());
    let guard = lock.try_lock().expect("a free lock was refused");
    assert!(lock.is_locked());
    assert!(lock.try_lock().is_none());
    assert!(thread::scope(|scope| scope.spawn(|| lock.try_lock().is_none()).join().unwrap()));
    drop(guard);
    assert!(!lock.is_locked());
    assert!(lock.try_lock().is_some());
}

fn a_waiter_gets_the_lock_after_its_release<R: RawMutex + Sync>() {
    let lock = Mutex::<R, _>::new(0);
    thread::scope(|scope| {
        let mut guard = lock.lock();
        let (started, starts) = mpsc::channel();
        let lock = &lock;
        let waiter = scope.spawn(move || {
            started.send(()).unwrap();
            *lock.lock()
        });
        starts.recv().unwrap();
        *guard = 1;
        drop(guard);
        assert_eq!(waiter.join().unwrap(), 1);
    });
}

fn a_panic_releases_the_lock<R: RawMutex>() {
    let lock = Mutex::<R, ()>::new(());
    let caught = panic::catch_unwind(panic::AssertUnwindSafe(|| {
        let _guard = lock.lock();
        panic::resume_unwind(Box::new("on purpose"));
    }));
    assert!(caught.is_err());
    assert!(lock.try_lock().is_some());
}

/// Checks that locks can be released in any order. Also checks that a lock stays locked if its
/// guard is forgotten and the lock is then moved.
fn locks_may_be_released_in_any_order<R: RawMutex>() {
    let locks: [Mutex<R, ()>; 5] = std::array::from_fn(|_| Mutex::new(()));
    let mut guards: Vec<_> = locks.iter().map(|lock| lock.lock()).collect();
    while !guards.is_empty() {
        drop(guards.remove(guards.len() / 2));
    }
    drop(guards);
    for lock in locks {
        assert!(!lock.is_locked());
        mem::forget(lock.lock());
        let moved = Box::new(lock);
        assert!(moved.is_locked());
    }
}

macro_rules! test_each {
    ($($name:ident: $Stage:ident),*) => {$(
        mod $name {
            type Stage = super::ladder::$Stage;

            tests! { Stage;
                four_threads_exclude_each_other
                try_lock_takes_only_a_free_lock
                a_waiter_gets_the_lock_after_its_release
                a_panic_releases_the_lock
                locks_may_be_released_in_any_order
            }

            /// The table in the stage's module documentation states the type's size in bytes.
            #[cfg(target_pointer_width = "64")]
            #[test]
            fn the_size_is_as_documented() {
                let page = include_str!(concat!("../../src/ladder/", stringify!($name), ".rs"));
                let row = page.lines().find_map(|line| line.strip_prefix("//! | size | "));
                let bytes = row.and_then(|row| row.split(' ').next()).map(str::parse);
                assert_eq!(bytes, Some(Ok(size_of::<Stage>())));
            }
        }
    )*};
}

for_each_stage!(test_each);

#[test]
fn a_sleeper_is_overtaken_at_most_as_often_as_allowed() {
    const BYPASSES: u32 = 3;
    let lock = Mutex::<BoundedBypass<BYPASSES>, _>::new(None);
    // SAFETY: this only reads whether a thread sleeps.
    let has_sleepers = || unsafe { lock.raw() }.has_sleepers();
    thread::scope(|scope| {
        let held = lock.lock();
        scope.spawn(|| *lock.lock() = Some("the sleeper"));
        while !has_sleepers() {
            thread::yield_now();
        }
        drop(held);
        let mut overtaken = 0;
        while lock.lock().is_none() {
            overtaken += 1;
        }
        assert!(overtaken <= BYPASSES, "overtaken {overtaken} times, more than {BYPASSES}");
    });
}
