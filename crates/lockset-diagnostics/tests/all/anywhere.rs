//! Recording works wherever a lock does: in an allocator, in destructors, deeply nested, after a fork.

use std::alloc::{GlobalAlloc, Layout, System};
use std::backtrace::Backtrace;
use std::cell::RefCell;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;
use std::{mem, thread};

use lockset::diagnostics::snapshot;
use lockset::mutex::{Bounded, MutexWith, Sendable};
use lockset::{Condvar, Mutex, MutexGuard, Optional, Semaphore};

use crate::child::{alone, running, stderr_of};
use crate::stacks::{assert_calls, reports, with_stacks};
use crate::{state_of, until, until_waiters};

/// Takes [`HEAP`] for each call, once a test has set the flag.
struct Locking(AtomicBool);

static HEAP: Mutex<()> = Mutex::new(());

#[global_allocator]
static ALLOCATOR: Locking = Locking(AtomicBool::new(false));

impl Locking {
    fn lock(&self) -> Option<MutexGuard<'static, ()>> {
        // Relaxed: the flag carries no data.
        self.0.load(Relaxed).then(|| HEAP.lock())
    }
}

// SAFETY: this forwards to the system's allocator.
unsafe impl GlobalAlloc for Locking {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        let _held = self.lock();
        // SAFETY: as the caller promises.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        let _held = self.lock();
        // SAFETY: as the caller promises.
        unsafe { System.dealloc(pointer, layout) }
    }
}

#[test]
fn the_global_allocator_locks() {
    let mut command = running(|| {
        // Relaxed: the flag carries no data.
        ALLOCATOR.0.store(true, Relaxed);
        let work = || (0..50).for_each(|_| assert_eq!(snapshot().deadlocks.len(), 0));
        for _ in 0..20 {
            let threads =
                ["a", "b", "c"].map(|it| thread::Builder::new().name(it.into()).spawn(work));
            threads.into_iter().for_each(|thread| thread.unwrap().join().unwrap());
        }
        assert_eq!(snapshot().unrecorded, 0);
    });
    let folder = tempfile::tempdir().unwrap();
    command.env("LOCKSET_STALL", "1m").env("LOCKSET_PROFILE", folder.path().join("locks"));
    assert_eq!(stderr_of(&mut command), "");
}

#[test]
fn stacks_work_while_the_global_allocator_locks() {
    static OTHER: Mutex<()> = Mutex::new(());
    fn hang_at_last() {
        let _twice = (OTHER.lock(), OTHER.lock());
    }
    with_stacks(|| {
        // Relaxed: the flag carries no data.
        ALLOCATOR.0.store(true, Relaxed);
        let wait = || drop((OTHER.try_lock(), OTHER.try_lock_for(Duration::ZERO)));
        // The allocator did not lock at the start, so this capture is the first to notice it.
        wait();
        let work = move || {
            for _ in 0..100 {
                // This allocates under std's lock for stacks.
                drop(Backtrace::force_capture());
                wait();
                // The program takes the allocator's lock, and waits.
                let _heap = HEAP.lock();
                wait();
            }
        };
        [work; 4].map(thread::spawn).into_iter().for_each(|thread| thread.join().unwrap());
        thread::spawn(hang_at_last);
        assert_calls(&reports()().to_string(), "hang_at_last");
    });
}

#[test]
fn a_stack_of_16_kib_suffices() {
    static WANTED: Mutex<()> = Mutex::new(());
    let mut command = running(|| {
        let work = || {
            let mutex = Mutex::new(());
            let pool = Semaphore::new(1);
            let mut held = (mutex.lock(), pool.acquire(1));
            assert!(mutex.try_lock_for(Duration::from_millis(1)).is_none());
            assert!(
                pool.acquire_until(1, Duration::from_millis(1).into())
                    .optional()
                    .unwrap()
                    .is_none()
            );
            Condvar::new().wait_for(&mut held.0, Duration::from_millis(1));
            assert!(snapshot().to_string().contains("1 waiter"));
        };
        let _held = WANTED.lock();
        thread::spawn(|| drop(WANTED.lock()));
        until_waiters(&WANTED, 1);
        thread::Builder::new().stack_size(16 << 10).spawn(work).unwrap().join().unwrap();
    });
    for stacks in ["0", "1"] {
        assert_eq!(stderr_of(command.env("LOCKSET_STACKS", stacks)), "");
    }
}

#[test]
fn destructors_of_thread_locals_lock_and_unlock() {
    static KEPT: Mutex<()> = Mutex::new(());
    static WANTED: Mutex<()> = Mutex::new(());
    static POOL: Semaphore = Semaphore::new(1);
    struct Last(RefCell<Option<MutexGuard<'static, ()>>>);
    impl Drop for Last {
        fn drop(&mut self) {
            self.0.take();
            let _permit = POOL.acquire(1);
            let _wanted = WANTED.lock();
        }
    }
    thread_local!(static LAST: Last = const { Last(RefCell::new(None)) });

    // The thread-local is created before the thread's first lock, or after it.
    let orders: [fn(); 2] = [|| LAST.with(|_| ()), || drop(KEPT.lock())];
    for first in orders {
        let held = WANTED.lock();
        let thread = thread::spawn(move || {
            first();
            LAST.with(|last| drop(last.0.replace(Some(KEPT.lock()))));
        });
        until_waiters(&WANTED, 1);
        assert!(state_of(&KEPT).is_none());
        assert!(state_of(&POOL).is_some());
        drop(held);
        thread.join().unwrap();
        assert!(state_of(&WANTED).is_none());
        assert!(state_of(&POOL).is_none());
    }
}

#[test]
fn guards_that_find_no_room_are_counted() {
    alone(|| {
        let bound = [const { Mutex::new(()) }; 1_000];
        let mut guards: Vec<_> = bound.iter().map(|mutex| mutex.lock()).collect();
        assert_eq!(snapshot().locks.len(), 64);
        assert!(snapshot().to_string().ends_with("may be missing here: 936"));
        fastrand::Rng::with_seed(7).shuffle(&mut guards);
        drop(guards);

        let sendable = [const { MutexWith::<Sendable<Bounded>, ()>::new(()) }; 10_000];
        let guards: Vec<_> = sendable.iter().map(|mutex| mutex.lock()).collect();
        assert_eq!(snapshot().locks.len() as u64 + snapshot().unrecorded, 10_936);
        drop(guards);
        assert_eq!(snapshot().locks.len(), 0);
    });
}

#[test]
fn a_leaked_guard_of_an_earlier_lock_makes_no_deadlock_beside_the_real_holder() {
    alone(|| {
        let mut mutex = Mutex::new(());
        mem::forget(mutex.lock());
        mutex = Mutex::new(());
        thread::scope(|scope| {
            scope.spawn(|| {
                let _held = mutex.lock();
                until_waiters(&mutex, 1);
                assert_eq!(snapshot().deadlocks.len(), 0);
            });
            until(|| mutex.is_locked().then_some(()));
            drop(mutex.lock());
        });
        assert!(state_of(&mutex).is_none());
    });
}

// Not on Windows: it has no fork.
#[cfg(unix)]
#[test]
fn a_forked_child_forgets_its_parents_waiters_and_profile() {
    static HELD: Mutex<()> = Mutex::new(());
    alone(|| {
        let folder = tempfile::tempdir().unwrap();
        let profile = lockset::diagnostics::profile(folder.path().join("locks"));
        let held = HELD.lock();
        // The child keeps the records of a thread that holds a lock.
        thread::spawn(|| drop((Mutex::new(()).lock(), HELD.lock())));
        until_waiters(&HELD, 1);
        // Most forks are in the middle of a snapshot.
        thread::spawn(|| while snapshot().deadlocks.is_empty() {});
        for _ in 0..30 {
            let mut status = 0;
            // SAFETY: the child uses only locks and the allocator, and ends without any cleanup.
            unsafe {
                let child = libc::fork();
                if child == 0 {
                    libc::alarm(60);
                    let was_held = state_of(&HELD).is_some();
                    drop((held, profile));
                    drop(HELD.lock());
                    libc::_exit(i32::from(!was_held || state_of(&HELD).is_some()));
                }
                assert_eq!(libc::waitpid(child, &raw mut status, 0), child);
            }
            assert_eq!(status, 0);
        }
    });
}
