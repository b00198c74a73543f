//! Each test takes locks in a cyclic order, which could deadlock. The cycle must be reported before
//! a thread or task starts to wait. The cycles involve every kind of lock, and both threads and
//! tasks. The last test sets a hook with `on_cycle`, and checks what the hook receives.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::{Arc, Barrier, PoisonError};
use std::thread;

use lockset_api::{
    AsyncLock, AsyncPermits, Blocking, ByRef, Deadline, Lock, OnThread, Optional, Permits, block_on,
};
use lockset_checked::{Checked, CheckedGuard, Cycle, on_cycle, panic_with, task};
use lockset_conformance::alone;
use lockset_mutex::Mutex;
use lockset_semaphore::Semaphore;
use parking_lot::RwLock;

use crate::{Dir, in_order, mutex, report};

/// Takes two locks in one order and then in the other, and returns the report.
#[track_caller]
fn both_orders<A: Lock, B: Lock>(a: &A, b: &B) -> String {
    in_order(a, b);
    report(|| in_order(b, a)).expect("a cycle")
}

#[test]
fn a_mutex_and_a_file_lock_in_one_run() {
    let dir = Dir::new();
    let a = mutex().named("accounts");
    let b = Checked::new(dir.file("journal")).named("journal");
    let found = both_orders(&a, &b);
    assert!(found.starts_with("locks taken in a cycle: thread `"), "{found}");
    let both = ["requested `accounts` at ", "while it held `journal`, acquired at "];
    let before = ["requested `journal` at ", "while it held `accounts`, acquired at "];
    both.iter().chain(&before).for_each(|part| assert!(found.contains(part), "{part}: {found}"));
}

/// Each thread holds one lock and requests the other one. Without the report, the threads would
/// deadlock.
#[test]
fn two_threads_in_a_real_deadlock() {
    let dir = Dir::new();
    let a = mutex();
    let b = Checked::new(dir.file("lock"));
    let half_way = Barrier::new(2);
    let reports = thread::scope(|scope| {
        let one = scope.spawn(|| {
            report(|| {
                let _a = a.lock();
                half_way.wait();
                drop(b.lock().unwrap());
            })
        });
        let other = scope.spawn(|| {
            report(|| {
                let _b = b.lock().unwrap();
                half_way.wait();
                drop(a.lock());
            })
        });
        [one.join().unwrap(), other.join().unwrap()]
    });
    assert_eq!(reports.iter().flatten().count(), 1, "{reports:?}");
}

#[test]
fn a_lock_requested_by_its_own_holder() {
    let dir = Dir::new();
    let mutex = mutex();
    let file = Checked::new(dir.file("lock"));
    let found = report(|| in_order(&mutex, &mutex)).expect("a lock held twice");
    assert!(found.starts_with("a lock requested by its own holder: thread `"), "{found}");
    report(|| in_order(&file, &file)).expect("a lock held twice");
    // After the reports, neither lock is still held.
    assert!(mutex.try_lock().is_some());
    assert!(file.try_lock().optional().unwrap().is_some());
}

#[test]
fn a_reader_that_writes_and_a_writer_that_reads() {
    let lock = Checked::new(RwLock::new(0));
    report(|| drop((lock.read(), lock.lock()))).expect("an upgrade");
    report(|| drop((lock.lock(), lock.read()))).expect("a downgrade");
}

#[test]
fn a_cycle_of_three() {
    let a = mutex();
    let b = mutex();
    let c = mutex();
    in_order(&a, &b);
    in_order(&b, &c);
    let found = report(|| in_order(&c, &a)).expect("a cycle");
    assert_eq!(found.matches("while it held").count(), 3, "{found}");
    assert_eq!(found.matches("before that").count(), 2, "{found}");
}

#[test]
fn the_same_cycle_again() {
    let a = mutex();
    let b = mutex();
    in_order(&a, &b);
    for _ in 0..3 {
        report(|| in_order(&b, &a)).expect("a cycle");
        in_order(&a, &b);
    }
}

#[test]
fn a_lock_taken_by_try_lock_counts_as_held() {
    let a = mutex();
    let b = mutex();
    drop((a.try_lock(), b.lock()));
    let past = Deadline::after(std::time::Duration::from_secs(60));
    report(|| drop((b.lock_until(past), a.lock()))).expect("a cycle");
}

#[test]
fn a_wait_until_never_is_a_wait() {
    let a = mutex();
    let b = mutex();
    in_order(&a, &b);
    report(|| drop((b.lock(), a.lock_until(Deadline::NEVER)))).expect("a cycle");
}

#[test]
fn permits_and_a_mutex() {
    let slots = Checked::new(Semaphore::new(3)).permits(3);
    let a = mutex();
    drop((a.lock(), slots.acquire(2).unwrap()));
    let held = slots.acquire(2).unwrap();
    report(|| drop(a.lock())).expect("two of three permits exclude a request for two");
    drop(held);
    let slots = Checked::new(Semaphore::new(3)).permits(3);
    let held = slots.acquire(2).unwrap();
    report(|| drop(slots.acquire(2))).expect("waiting for its own permits should be reported");
    drop(held);
}

#[test]
fn two_locks_of_any_kind() {
    let dir = Dir::new();
    let a = mutex();
    both_orders(&Checked::new(Semaphore::new(1)), &a);
    both_orders(&a, &Checked::new(Blocking::new(OnThread::new(Mutex::new(())))));
    both_orders(&Checked::new(dir.lease("job")), &Checked::new(dir.file("lock")));
}

#[test]
fn leases_and_permits_of_tasks() {
    let dir = Dir::new();
    let lease = Checked::new(dir.lease("job"));
    let slot = Checked::new(Semaphore::new(1)).permits(1);
    block_on(task(async {
        let lease = lease.lock_async().await.unwrap();
        drop((slot.acquire_async(1).await.unwrap(), lease));
    }));
    let found = report(|| {
        block_on(task(async {
            let slot = slot.acquire_async(1).await.unwrap();
            drop((lease.lock_async().await.unwrap(), slot));
        }));
    });
    let found = found.expect("a cycle");
    assert!(found.contains("the task created at"), "{found}");
}

/// Two threads poll the task, one after the other. On the second thread, the task still holds the
/// lock that it acquired on the first thread.
#[test]
fn a_task_that_moves_between_threads() {
    let a = Checked::new(Semaphore::new(1));
    let b = Checked::new(Semaphore::new(1));
    in_order(&b, &a);
    let a = Arc::new(a);
    let b = Arc::new(b);
    let moved_a = Arc::clone(&a);
    let moved_b = Arc::clone(&b);
    let mut moved = Box::pin(task(async move {
        let held = moved_a.lock_async().await.unwrap();
        let mut first = true;
        std::future::poll_fn(|_| {
            if std::mem::take(&mut first) { std::task::Poll::Pending } else { ().into() }
        })
        .await;
        drop((moved_b.lock_async().await.unwrap(), held));
    }));
    let mut context = std::task::Context::from_waker(std::task::Waker::noop());
    assert!(moved.as_mut().poll(&mut context).is_pending());
    let found = thread::spawn(move || report(|| block_on(moved))).join().unwrap();
    found.expect("a cycle");
}

/// A blocking method stops the thread, so the check covers the locks that the thread holds, as well
/// as the locks of the task.
#[test]
fn a_blocking_method_inside_a_task() {
    let outer = mutex();
    let inner = mutex();
    in_order(&inner, &outer);
    let held = outer.lock();
    let found = report(|| block_on(task(async { drop(inner.lock()) })));
    drop(held);
    found.expect("a cycle through the thread's own mutex");
}

#[test]
fn readers_where_writers_go_first() {
    let lock = || Checked::new(RwLock::new(0)).writers_first();
    let a = lock();
    let b = lock();
    drop((a.read(), b.read()));
    report(|| drop((b.read(), a.read()))).expect("a writer may wait in between");
    report(|| drop((a.read(), a.read()))).expect("a writer may wait in between");
}

#[test]
fn the_order_of_a_class() {
    let account = || mutex().class("account in the tests");
    let audit = mutex();
    in_order(&account(), &audit);
    // This account is new, and was never locked together with the audit.
    let found = report(|| in_order(&audit, &account())).expect("a cycle");
    assert!(found.contains("a lock of class `account in the tests`"), "{found}");
}

#[test]
fn two_handles_on_one_lock() {
    let dir = Dir::new();
    let one = Checked::new(dir.file("lock"));
    let other = one.again(dir.file("lock"));
    report(|| in_order(&one, &other)).expect("a lock held twice");
    let clone = one.clone();
    report(|| in_order(&clone, &other)).expect("a lock held twice");
}

#[test]
fn an_order_after_a_guard_was_adopted() {
    let a = mutex();
    let b = Checked::new(Semaphore::new(1));
    in_order(&a, &b);
    let mut sent = b.lock().unwrap();
    thread::scope(|scope| {
        let receiver = scope.spawn(|| {
            CheckedGuard::adopt(&mut sent);
            report(|| drop(a.lock())).expect("a cycle");
            drop(sent);
        });
        receiver.join().unwrap();
    });
    // The checker ignores locks whose guards change threads. This guard was adopted by the thread
    // that dropped it, so the lock is still checked.
    report(|| in_order(&b, &a)).expect("a cycle");
}

#[test]
fn an_order_that_was_forgotten_and_learnt_again() {
    let a = mutex();
    let b = Checked::new(Semaphore::new(1));
    let mut sent = b.lock().unwrap();
    drop(a.lock());
    // Another thread adopts `sent`. It is unknown when the guard was sent: perhaps before this
    // thread locked `a`. So the checker forgets the order of `b` and `a`.
    thread::scope(|scope| {
        scope.spawn(move || {
            CheckedGuard::adopt(&mut sent);
            drop(sent);
        });
    });
    in_order(&b, &a);
    report(|| in_order(&a, &b)).expect("a cycle");
}

/// The report names the location of the call, even if the lock is behind a pointer.
#[test]
fn behind_pointers() {
    let a = ByRef::new(Arc::new(mutex()));
    let b = ByRef::new(Arc::new(mutex()));
    drop((Lock::lock(&a).unwrap(), Lock::lock(&b).unwrap()));
    let found = report(|| drop((Lock::lock(&b).unwrap(), Lock::lock(&a).unwrap())));
    let found = found.expect("a cycle");
    assert!(!found.contains("by_ref.rs"), "no location should be inside lockset-api: {found}");
}

static RECEIVED: std::sync::Mutex<Vec<Cycle>> = std::sync::Mutex::new(Vec::new());

/// Returns the cycles that the hook has received since the last call of this function.
fn received() -> Vec<Cycle> {
    std::mem::take(&mut *RECEIVED.lock().unwrap_or_else(PoisonError::into_inner))
}

/// This test runs in its own process, because the hook is global.
#[test]
fn a_hook_receives_the_cycle_instead_of_a_panic() {
    alone("reported::a_hook_receives_the_cycle_instead_of_a_panic", || {
        on_cycle(|cycle| {
            RECEIVED.lock().unwrap_or_else(PoisonError::into_inner).push(cycle.clone());
        });

        let first = line!() + 1;
        let a = mutex();
        let b = mutex().named("b");
        let held = a.lock();
        drop(b.lock());
        drop(held);
        let held = b.lock();
        drop(a.lock()); // This calls the hook. Then the thread continues, and gets the lock.
        drop(held);

        let cycles = received();
        let [cycle] = cycles.as_slice() else { panic!("{cycles:?}") };
        let [now, before] = cycle.steps() else { panic!("{cycle}") };
        assert!(now.holder.contains("a_hook_receives_the_cycle"), "{}", now.holder);
        assert_eq!(&*now.held, "`b`");
        assert_eq!(now.wanted, before.held);
        assert!(now.wanted.contains(&format!("created at {}:{first}:", file!())), "{}", now.wanted);
        let sites = [before.held_at, before.wanted_at, now.held_at, now.wanted_at];
        assert_eq!(sites.map(|site| site.line() - first), [2, 3, 5, 6]);
        assert!(sites.iter().all(|site| site.file() == file!()), "{sites:?}");

        // The same order is not reported again, not even for another thread.
        in_order(&b, &a);
        thread::scope(|scope| drop(scope.spawn(|| in_order(&b, &a))));
        assert_eq!(received().len(), 0);

        // The locations are those of the calls, even if the locks are behind pointers.
        let a = ByRef::new(Arc::new(mutex()));
        let b = ByRef::new(Box::new(mutex()));
        drop((Lock::lock(&a), Lock::lock(&b)));
        let line = line!() + 1;
        drop((Lock::lock(&b), Lock::lock(&a)));
        let cycles = received();
        let steps = cycles[0].steps();
        assert!(steps.iter().all(|step| step.wanted_at.file() == file!()), "{steps:?}");
        assert_eq!(steps[0].held_at.line(), line);
        assert_eq!(steps[0].wanted_at.line(), line);

        // If a thread is already panicking, a cycle does not make it panic again. A second panic
        // would abort the process.
        on_cycle(panic_with);
        let a = mutex();
        let b = mutex();
        in_order(&a, &b);
        struct InOrder<'a>(&'a Checked<Mutex<i32>>, &'a Checked<Mutex<i32>>);
        impl Drop for InOrder<'_> {
            fn drop(&mut self) {
                in_order(self.0, self.1);
            }
        }
        let panicked = catch_unwind(AssertUnwindSafe(|| {
            let _in_order = InOrder(&b, &a);
            resume_unwind(Box::new("on purpose"));
        }));
        assert_eq!(panicked.unwrap_err().downcast_ref::<&str>(), Some(&"on purpose"));
        // With the default hook, a cycle is a panic.
        let a = mutex();
        let b = mutex();
        both_orders(&a, &b);
    });
}
