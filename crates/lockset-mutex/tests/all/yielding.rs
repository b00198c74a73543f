//! A try and an unlock never yield the processor, however many threads wait.

// Not on Windows: the test counts the calls of a function of the C library.
#![cfg(target_os = "linux")]

use std::cell::Cell;
use std::hint::spin_loop;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread;
use std::time::{Duration, Instant};

use lockset_api::Lock;
use lockset_checked::Checked;
use lockset_mutex::{
    Asymmetric, Barging, Bounded, Counted, Fifo, Mutex, MutexWith, ReentrantMutex, RwLock,
    Sendable, std_sync,
};

thread_local! {
    static YIELDS: Cell<u32> = const { Cell::new(0) };
}

/// Replaces the C library's function in this program, and counts its calls.
// SAFETY: it has the signature and the effect of the function that it replaces.
#[unsafe(no_mangle)]
extern "C" fn sched_yield() -> libc::c_int {
    YIELDS.set(YIELDS.get() + 1);
    // SAFETY: the system call has no arguments.
    unsafe { libc::syscall(libc::SYS_sched_yield) as libc::c_int }
}

fn yields_in(work: impl FnOnce()) -> u32 {
    let before = YIELDS.get();
    work();
    YIELDS.get() - before
}

/// Lets a crowd of threads take a lock in turn by `lock`, and by `try_lock`. Only `lock` may yield.
#[track_caller]
fn check<G, H>(lock: impl Fn() -> G + Sync, try_lock: impl Fn() -> Option<H> + Sync) {
    let work = || {
        let start = Instant::now();
        while start.elapsed() < Duration::from_micros(2) {
            spin_loop();
        }
    };
    let has_yielded = AtomicBool::new(false);
    thread::scope(|scope| {
        let held = lock();
        for _ in 0..12 {
            scope.spawn(|| {
                for _ in 0..500 {
                    let guard = lock();
                    work();
                    let yields = yields_in(|| {
                        drop(guard);
                        drop(try_lock());
                    });
                    // Relaxed: the end of the scope orders it.
                    has_yielded.fetch_or(yields > 0, Relaxed);
                }
            });
        }
        drop(held);
    });
    assert!(!has_yielded.into_inner());
}

#[track_caller]
fn check_lock(lock: impl Lock + Sync) {
    check(|| lock.lock().unwrap(), || lock.try_lock().ok());
}

#[test]
fn a_yield_is_counted() {
    assert_eq!(yields_in(thread::yield_now), 1);
}

#[test]
fn no_try_or_unlock_of_a_mutex_yields() {
    check_lock(Mutex::new(()));
    check_lock(MutexWith::<Barging, _>::new(()));
    check_lock(MutexWith::<Fifo, _>::new(()));
    check_lock(MutexWith::<Asymmetric<Bounded>, _>::new(()));
    check_lock(MutexWith::<Asymmetric<Fifo>, _>::new(()));
    check_lock(MutexWith::<Counted<Sendable<Bounded>>, _>::new(()));
    check_lock(Checked::new(Mutex::new(())));

    let mutex = Mutex::new(());
    check(|| mutex.lock(), || mutex.try_lock_for(Duration::from_micros(20)));
    let mutex = ReentrantMutex::new(());
    check(|| mutex.lock(), || mutex.try_lock());
    let mutex = std_sync::Mutex::new(());
    check(|| mutex.lock(), || mutex.try_lock().ok());
}

#[test]
fn no_try_or_unlock_of_an_rwlock_yields() {
    let lock = RwLock::new(());
    check(|| lock.write(), || lock.try_read());
    check(|| lock.write(), || lock.try_read_for(Duration::from_micros(20)));
    check(|| lock.upgradable_read(), || lock.try_write_for(Duration::from_micros(20)));
}

#[test]
fn no_try_or_unlock_of_a_read_mostly_lock_yields() {
    let lock = crate::read_mostly::joined(());
    check(|| lock.write(), || lock.try_read());
    check(|| lock.write(), || lock.try_read_for(Duration::from_micros(20)));
    check(|| lock.read(), || lock.try_write());
    check(|| lock.read(), || lock.try_write_for(Duration::from_micros(20)));
}

#[test]
#[cfg(not(lockset_tsan))]
fn no_try_or_unlock_of_the_other_locks_yields() {
    check_lock(lockset::Semaphore::new(1));
    check_lock(lockset::UnfairSemaphore::new(1));

    let mutex = lock_api::Mutex::<lockset_mutex::ladder::YieldAndPark, _>::new(());
    check(|| mutex.lock(), || mutex.try_lock());
    let mutex = lockset::AsyncMutex::new(());
    check(|| mutex.blocking_lock(), || mutex.try_lock().ok());
    let lock = lockset::AsyncRwLock::new(());
    check(|| lock.blocking_write(), || lock.try_read().ok());
    let keys = lockset::Keyed::new();
    check(|| keys.lock(7), || keys.try_lock(7));
}
