//! A mutex has to work wherever std's does: in a global allocator, and across a fork.

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;
use std::thread;
use std::time::Duration;

use lockset_mutex::{
    Bounded, Condvar, Counted, HasCounts, Mutex, MutexWith, Policy, ReadMostlyLock, ReentrantMutex,
    RwLock,
};

use crate::read_mostly::join;

thread_local! {
    static ALLOCATIONS: Cell<u64> = const { Cell::new(0) };
}

struct Counting;

// SAFETY: this forwards to the system's allocator, and counting does not allocate.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        ALLOCATIONS.set(ALLOCATIONS.get() + 1);
        // SAFETY: as the caller promises.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        // SAFETY: as the caller promises.
        unsafe { System.dealloc(pointer, layout) }
    }
}

#[global_allocator]
static ALLOCATOR: Counting = Counting;

/// Returns how often `work` allocates, as the first work of a new thread.
fn allocations_in(work: impl FnOnce() + Send) -> u64 {
    let counted = || {
        let before = ALLOCATIONS.get();
        work();
        ALLOCATIONS.get() - before
    };
    thread::scope(|scope| scope.spawn(counted).join().unwrap())
}

fn until_asleep<P: Policy>(mutex: &MutexWith<Counted<P>, ()>, threads: u64) {
    while mutex.counts().parks < threads {
        thread::yield_now();
    }
}

#[test]
fn no_wait_allocates() {
    const BRIEF: Duration = Duration::from_millis(5);
    assert_eq!(allocations_in(|| drop(std::hint::black_box(Box::new(1)))), 1);

    let mutex = MutexWith::<Counted<Bounded>, ()>::new(());
    thread::scope(|scope| {
        let held = mutex.lock();
        let waiter = scope.spawn(|| allocations_in(|| drop(mutex.lock())));
        until_asleep(&mutex, 1);
        drop(held);
        assert_eq!(waiter.join().unwrap(), 0);
    });

    let reentrant = ReentrantMutex::new(());
    let _held = reentrant.lock();
    assert_eq!(allocations_in(|| assert!(reentrant.try_lock_for(BRIEF).is_none())), 0);

    let lock = RwLock::new(());
    let _held = lock.upgradable_read();
    assert_eq!(allocations_in(|| assert!(lock.try_write_for(BRIEF).is_none())), 0);

    let lock = ReadMostlyLock::new(());
    let wait_for_a_member = || {
        join(&lock);
        let _held = lock.read();
        assert!(lock.try_write_for(BRIEF).is_none());
    };
    assert_eq!(allocations_in(wait_for_a_member), 0);

    let plain = Mutex::new(());
    assert_eq!(allocations_in(|| _ = Condvar::new().wait_for(&mut plain.lock(), BRIEF)), 0);
}

// Not on Windows: it has no fork.
#[cfg(unix)]
mod fork {
    use lockset_mutex::{Asymmetric, Barging, Fifo};

    use super::*;

    /// Returns whether `work` returns `true` in a forked child, within a minute.
    fn in_a_child(work: impl FnOnce() -> bool) -> bool {
        let mut status = 0;
        // SAFETY: the child uses only its copy of the mutex, and ends without any cleanup.
        unsafe {
            let child = libc::fork();
            if child == 0 {
                libc::alarm(60);
                libc::_exit(i32::from(!work()));
            }
            assert_eq!(libc::waitpid(child, &raw mut status, 0), child);
        }
        status == 0
    }

    fn a_child_forgets_its_parents_waiters<P: Policy>() {
        let mutex = MutexWith::<Counted<P>, ()>::new(());
        let ways: [&dyn Fn() -> bool; 3] = [
            &|| mutex.try_lock().is_some(),
            &|| mutex.try_lock_for(Duration::ZERO).is_some(),
            &|| Some(mutex.lock()).is_some(),
        ];
        thread::scope(|scope| {
            let mut held = Some(mutex.lock());
            for _ in 0..3 {
                scope.spawn(|| drop(mutex.lock()));
            }
            until_asleep(&mutex, 3);
            for lock in ways {
                let mut twice = || {
                    held = None;
                    lock() && lock()
                };
                assert!(in_a_child(&mut twice));
                assert!(in_a_child(|| in_a_child(twice)), "in a grandchild");
            }
        });
    }

    /// A thread measures anew whether it may spin, perhaps in the middle of a wait. The test needs
    /// a process of its own, because the measurement also looks at the main thread.
    #[cfg(target_os = "linux")]
    #[test]
    fn a_wait_ends_although_its_thread_gets_more_processors() {
        use rustix::thread::{CpuSet, sched_getaffinity, sched_getcpu, sched_setaffinity};

        assert!(in_a_child(|| {
            let all = sched_getaffinity(None).unwrap();
            let mut one = CpuSet::new();
            one.set(sched_getcpu());
            let mutex = Mutex::new(());
            let _held = mutex.lock();
            [&one, &all].into_iter().cycle().take(12).all(|processors| {
                sched_setaffinity(None, processors).unwrap();
                (0..6_000).all(|_| mutex.try_lock_for(Duration::ZERO).is_none())
            })
        }));
    }

    #[test]
    #[cfg(not(lockset_tsan))]
    fn a_child_can_use_the_other_locks_if_no_thread_was_waiting() {
        fn check<G>(try_lock: impl Fn() -> Option<G>) {
            let held = try_lock().expect("it is free");
            assert!(in_a_child(|| {
                let was_held = try_lock().is_none();
                drop(held);
                was_held && try_lock().is_some()
            }));
        }
        let lock = RwLock::new(());
        check(|| lock.try_write_for(Duration::from_millis(1)));
        let lock = ReadMostlyLock::new(());
        join(&lock);
        check(|| lock.try_write_for(Duration::from_millis(1)));
        let lock = lockset::Semaphore::new(1);
        check(|| lock.acquire_until(1, Duration::from_millis(1).into()).ok());
        let lock = lockset::AsyncMutex::new(());
        check(|| lock.try_lock().ok());
        let lock = lockset::AsyncRwLock::new(());
        check(|| lock.try_write().ok());

        let mutex = Mutex::new(());
        let changed = Condvar::new();
        let mut held = mutex.lock();
        assert!(in_a_child(|| changed.wait_for(&mut held, Duration::from_millis(1)).timed_out()));
    }

    #[test]
    fn a_child_releases_its_own_read_but_not_that_of_its_parents_other_thread() {
        let [own, foreign] = [(); 2].map(|()| ReadMostlyLock::new(()));
        let steps = std::sync::Barrier::new(2);
        thread::scope(|scope| {
            scope.spawn(|| {
                join(&own);
                join(&foreign);
                let _held = foreign.read();
                steps.wait();
                steps.wait();
            });
            steps.wait();
            join(&own);
            let held = own.read();
            let keeps_own = in_a_child(|| own.try_write().is_none());
            let keeps_foreign = in_a_child(|| foreign.try_write().is_none());
            let releases_own = in_a_child(|| {
                drop(held);
                join(&own);
                own.try_write().is_some()
            });
            steps.wait();
            assert!(keeps_own);
            assert!(keeps_foreign);
            assert!(releases_own);
        });
    }

    #[test]
    fn a_child_can_lock_a_mutex_that_was_held_across_the_fork() {
        a_child_forgets_its_parents_waiters::<Bounded>();
        a_child_forgets_its_parents_waiters::<Barging>();
        a_child_forgets_its_parents_waiters::<Fifo>();
        a_child_forgets_its_parents_waiters::<Asymmetric<Bounded>>();
    }
}
