//! Lock orders that must not be reported as possible deadlocks, for the reasons that `Checked`
//! documents. A report is a panic, and fails the test.
//!
//! Most tests take locks in one order, and then in the opposite order. A *gate* is a third lock
//! that is held exclusively during both orders. Some tests also cause a similar cycle that must be
//! reported, and check for the report with `report(...).expect(...)`.

use std::pin::pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc;
use std::task::{Context, Poll, Waker};
use std::thread;
use std::time::Duration;

use lockset_api::{AsyncLock, AsyncPermits, Deadline, Lease, Lock, Permits, block_on};
use lockset_checked::{Checked, CheckedGuard, task};
use lockset_mutex::Mutex;
use lockset_semaphore::Semaphore;
use parking_lot::RwLock;

use crate::{Dir, in_order, mutex, report};

#[test]
fn opposite_orders_behind_a_gate() {
    let gate = mutex();
    let a = mutex();
    let b = mutex();
    drop((gate.lock(), a.lock(), b.lock()));
    drop((gate.lock(), b.lock(), a.lock()));
    // If one of the two orders occurs without the gate, that is enough for a report.
    report(|| in_order(&b, &a)).expect("the cycle should be reported");
}

#[test]
fn only_an_exclusive_lock_is_a_gate() {
    let gate = Checked::new(RwLock::new(0));
    let a = mutex();
    let b = mutex();
    drop((gate.read(), a.lock(), b.lock()));
    report(|| drop((gate.read(), b.lock(), a.lock()))).expect("a read lock should be no gate");
}

/// Each of the three orders occurs behind two gates. Any two orders have a gate in common, but no
/// gate is common to all three.
#[test]
fn a_cycle_of_three_with_pairwise_gates() {
    let [g, h, i, a, b, c] = [(); 6].map(|()| mutex());
    drop((g.lock(), h.lock(), a.lock(), b.lock()));
    drop((g.lock(), i.lock(), b.lock(), c.lock()));
    drop((h.lock(), i.lock(), c.lock(), a.lock()));
}

/// Two of the three orders occur behind the same gate.
#[test]
fn a_cycle_of_three_with_one_gate() {
    let [gate, a, b, c] = [(); 4].map(|()| mutex());
    in_order(&a, &b);
    drop((gate.lock(), b.lock(), c.lock()));
    drop((gate.lock(), c.lock(), a.lock()));
    report(|| in_order(&c, &a)).expect("the cycle without the gate should be reported");
}

#[test]
fn a_request_by_try_lock() {
    let a = mutex();
    let b = mutex();
    in_order(&a, &b);
    let held = b.lock();
    assert!(a.try_lock().is_some());
    assert!(b.try_lock().is_none());
    drop(held);
}

#[test]
fn a_request_with_a_deadline() {
    let a = mutex();
    let b = mutex();
    in_order(&a, &b);
    let held = b.lock();
    let soon = Deadline::after(Duration::from_millis(10));
    assert!(a.lock_until(soon).is_some());
    assert!(b.lock_until(soon).is_none(), "the lock was granted to its own holder");
    drop(held);
}

#[test]
fn a_waiter_that_gave_up() {
    let a = mutex();
    let b = mutex();
    in_order(&b, &a);
    let held = a.lock();
    thread::scope(|scope| {
        scope.spawn(|| {
            assert!(a.lock_until(Deadline::after(Duration::from_millis(5))).is_none());
            drop(b.lock());
        });
    });
    drop(held);
}

#[test]
fn opposite_orders_of_readers() {
    let lock = || Checked::new(RwLock::new(0));
    let a = lock();
    let b = lock();
    drop((a.read(), b.read()));
    drop((b.read(), a.read()));
    drop((a.read(), a.read()));
    // Here only one of the two locks is taken exclusively.
    drop((b.read(), a.lock()));
    report(|| drop((a.lock(), b.lock()))).expect("two exclusive locks should cause a report");
}

#[test]
fn more_permits_than_two_can_use_up() {
    let three = Checked::new(Semaphore::new(3));
    let a = mutex();
    drop((three.acquire(1).unwrap(), a.lock()));
    drop((a.lock(), three.acquire(2).unwrap()));
    drop((three.acquire(1).unwrap(), three.acquire(2).unwrap()));
    drop((three.lock().unwrap(), three.lock().unwrap()));
    report(|| drop((a.lock(), three.acquire(3).unwrap())))
        .expect("this should be reported, because the other order leaves only two permits free");
}

#[test]
fn permits_of_a_growing_semaphore() {
    let some = Checked::new(Semaphore::growing(2));
    let a = mutex();
    drop((some.acquire(1).unwrap(), a.lock()));
    drop((a.lock(), some.acquire(1).unwrap()));
    drop((some.acquire(1).unwrap(), some.acquire(1).unwrap()));
    drop((some.acquire(2).unwrap(), a.lock()));
}

#[test]
fn two_locks_of_one_class() {
    let account = || mutex().class("account without an order");
    let a = account();
    let b = account();
    in_order(&a, &b);
    in_order(&b, &a);
    report(|| in_order(&a, &a)).expect("taking one lock twice should be reported");
}

#[test]
fn new_locks_at_the_addresses_of_dropped_ones() {
    for _ in 0..100 {
        // The allocator probably gives the new locks the addresses of dropped ones. The new locks
        // must not inherit the lock orders that were recorded for the dropped locks.
        let a = Box::new(mutex());
        let b = Box::new(mutex());
        in_order(&*a, &*b);
        drop(a);
        let a = Box::new(mutex());
        in_order(&*b, &*a);
    }
}

#[test]
fn a_guard_that_was_detached_and_sent() {
    let a = mutex();
    let b = Checked::new(Semaphore::new(1));
    in_order(&a, &b);
    let mut sent = b.lock().unwrap();
    CheckedGuard::detach(&mut sent);
    thread::scope(|scope| {
        let (goes, comes) = mpsc::channel::<()>();
        let receiver = scope.spawn(move || {
            comes.recv().unwrap();
            drop(sent);
        });
        // This thread does not hold `b` any more: the other thread releases it.
        drop(a.lock());
        goes.send(()).unwrap();
        drop(b.lock().unwrap());
        receiver.join().unwrap();
    });
}

#[test]
fn a_guard_that_turned_out_to_be_sent() {
    let a = mutex();
    let b = Checked::new(Semaphore::new(1));
    let held = b.lock().unwrap();
    // The graph of lock orders records this order: first `b`, then `a`.
    drop(a.lock());
    thread::scope(|scope| drop(scope.spawn(move || drop(held))));
    // Another thread has dropped the guard, which shows that the guard was sent between threads. So
    // the graph has forgotten that order, and the opposite order is not reported.
    in_order(&a, &b);
    // Later guards of `b` do not count as held by any thread, since these guards may be sent as
    // well.
    let held = b.lock().unwrap();
    drop(a.lock());
    drop(held);
}

#[test]
fn guards_that_are_always_sent() {
    let a = mutex();
    let b = Checked::new(Semaphore::new(1)).guards_are_sent();
    in_order(&a, &b);
    thread::scope(|scope| {
        for _ in 0..3 {
            // Waits for the worker of the previous round.
            let permit = b.lock().unwrap();
            scope.spawn(move || drop(permit));
            drop(a.lock());
        }
    });
}

#[test]
fn futures_outside_of_any_task() {
    let a = Checked::new(Semaphore::new(1));
    let b = Checked::new(Semaphore::new(1));
    let one = async |first: &Checked<Semaphore>, second: &Checked<Semaphore>| {
        let first = first.lock_async().await.unwrap();
        drop((second.lock_async().await.unwrap(), first));
    };
    block_on(one(&a, &b));
    block_on(one(&b, &a));
    let mut context = Context::from_waker(Waker::noop());
    let mut holds = pin!(async {
        let held = a.lock_async().await.unwrap();
        std::future::pending::<()>().await;
        drop(held);
    });
    assert!(holds.as_mut().poll(&mut context).is_pending());
    // The same thread polls both futures. But the lock that the first future holds does not belong
    // to the thread, so the second future's request for that lock is not reported.
    let mut asks = pin!(a.lock_async());
    assert!(asks.as_mut().poll(&mut context).is_pending());
}

#[test]
fn two_tasks_of_one_thread() {
    let a = Checked::new(Semaphore::new(1));
    let b = Checked::new(Semaphore::new(1));
    in_order(&b, &a);
    let mut context = Context::from_waker(Waker::noop());
    let mut holds = Box::pin(task(async {
        let held = a.lock_async().await.unwrap();
        std::future::pending::<()>().await;
        drop(held);
    }));
    assert!(holds.as_mut().poll(&mut context).is_pending());
    // Another task requests `b` while the first task holds `a`.
    block_on(task(async { drop(b.acquire_async(1).await.unwrap()) }));
    let mut asks = Box::pin(task(async { drop(a.lock_async().await.unwrap()) }));
    assert!(asks.as_mut().poll(&mut context).is_pending());
    // A cancelled task releases its locks itself, so its guard does not count as sent to another
    // task.
    drop(holds);
    assert!(matches!(asks.as_mut().poll(&mut context), Poll::Ready(())));
    let wrong = async {
        let held = a.lock_async().await.unwrap();
        drop((b.lock_async().await.unwrap(), held));
    };
    report(|| block_on(task(wrong))).expect("the cycle should be reported: no guard was sent");
}

#[test]
fn a_request_that_was_dropped() {
    let a = Checked::new(Semaphore::new(1));
    let b = mutex();
    in_order(&b, &a);
    let held = a.lock().unwrap();
    block_on(task(async {
        let mut context = Context::from_waker(Waker::noop());
        let mut asks = Box::pin(a.lock_async());
        assert!(asks.as_mut().poll(&mut context).is_pending());
        drop(asks);
    }));
    drop(held);
    block_on(task(async { drop(b.lock()) }));
}

#[test]
fn a_lease_that_was_released() {
    let dir = Dir::new();
    let lease = Checked::new(dir.lease("job"));
    let a = mutex();
    in_order(&a, &lease);
    let held = lease.lock().unwrap();
    held.release().unwrap();
    drop(a.lock());
    // A guard that was taken out of its wrapper does not count as held either.
    let bare = CheckedGuard::into_inner(lease.lock().unwrap());
    drop(a.lock());
    drop(bare);
}

#[test]
fn a_lock_that_a_panic_released() {
    let a = mutex();
    let b = mutex();
    in_order(&a, &b);
    let panicked = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
        let _held = b.lock();
        std::panic::resume_unwind(Box::new("on purpose"));
    }));
    assert!(panicked.is_err());
    drop(a.lock());
}

const LOCKS: usize = 8;
const THREADS: u64 = 4;
const ROUNDS: usize = 500;

/// Takes the locks with these numbers, one after the other, and holds them all at once.
fn take(locks: &[Checked<Mutex<i32>>], chosen: &[usize]) {
    if let [first, rest @ ..] = chosen {
        let mut guard = locks[*first].lock();
        *guard += 1;
        take(locks, rest);
    }
}

/// Runs several threads, and returns how many of their rounds were reported. Each round chooses 2
/// to 4 random locks, lets `arrange` change the list, and takes the locks in the order of the list.
fn random_reports(arrange: impl Fn(&mut Vec<usize>) + Sync) -> usize {
    let locks: Vec<_> = (0..LOCKS).map(|_| mutex()).collect();
    let reports = AtomicUsize::new(0);
    thread::scope(|scope| {
        for seed in 1..=THREADS {
            let locks = &locks;
            let reports = &reports;
            let arrange = &arrange;
            scope.spawn(move || {
                let mut random = fastrand::Rng::with_seed(seed);
                for _ in 0..ROUNDS {
                    let mut chosen: Vec<usize> = (0..LOCKS).collect();
                    random.shuffle(&mut chosen);
                    chosen.truncate(random.usize(2..=4));
                    arrange(&mut chosen);
                    if report(|| take(locks, &chosen)).is_some() {
                        // Relaxed: the count is read after all threads have ended.
                        reports.fetch_add(1, Ordering::Relaxed);
                    }
                }
            });
        }
    });
    let free = locks.iter().all(|lock| lock.try_lock().is_some());
    assert!(free, "a lock is still held");
    // Relaxed: see above.
    reports.load(Ordering::Relaxed)
}

#[test]
fn random_locks_in_a_fixed_order() {
    assert_eq!(random_reports(|chosen| chosen.sort_unstable()), 0);
}

#[test]
fn random_orders_behind_one_gate() {
    // Lock 0 is the gate: each round takes it first.
    let behind_the_gate = |chosen: &mut Vec<usize>| {
        chosen.retain(|lock| *lock != 0);
        chosen.insert(0, 0);
    };
    assert_eq!(random_reports(behind_the_gate), 0);
}

/// This shows that the two tests above would notice reports.
#[test]
fn random_orders_without_a_gate_are_reported() {
    // If the cycles were not reported, the four threads would soon deadlock.
    assert!(random_reports(|_| {}) > 0);
}
