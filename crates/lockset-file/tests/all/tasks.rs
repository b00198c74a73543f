//! Tests of waiting tasks. A *helper* thread sleeps in the kernel on their behalf. If thousands of
//! tasks give up, they leave at most one thread for each mode, until the lock is released.
//!
//! The wakers of tasks are foreign code: they may panic, or use the lock whenever they are called
//! or dropped. No waiter gets stuck because of that.

use std::cell::Cell;
use std::fs::File;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, mpsc};
use std::task::{Context, RawWaker, RawWakerVTable, Wake, Waker};
use std::thread;
use std::time::Duration;

use lockset_api::{Deadline, Optional, block_on};
use lockset_conformance::{Check, PATIENCE, alone, run};
use lockset_file::{FileGuard, FileLock, Options};

#[cfg(target_os = "linux")]
use crate::asks_the_kernel;
use crate::{Peer, helpers, late, lock_file, new_lock, poll_once, queued, threads, until, waiting};

struct Panics;

impl Wake for Panics {
    fn wake(self: Arc<Self>) {
        panic!("a waker that panics");
    }
}

/// A waker that counts how often it is called.
#[derive(Default)]
struct Counts(AtomicU32);

impl Wake for Counts {
    fn wake(self: Arc<Self>) {
        // Relaxed: the test reads the count only while no waker is running.
        self.0.fetch_add(1, Ordering::Relaxed);
    }
}

/// Polls a future with this waker. The lock must not be granted yet.
fn poll<T>(future: Pin<&mut impl Future<Output = T>>, waker: impl Into<Waker>) {
    let polled = future.poll(&mut Context::from_waker(&waker.into()));
    assert!(polled.is_pending(), "granted too early");
}

/// Unlike std's `Mutex`, the lock is not poisoned by a panic: other processes use the file as well,
/// and would not learn of the panic.
#[test]
fn a_panic_releases_the_lock() {
    let (_dir, _, lock) = new_lock();
    let panics = |_guard: FileGuard| panic!("inside");
    for _ in 0..2 {
        let writer = lock.try_lock().expect("it is free");
        assert!(catch_unwind(AssertUnwindSafe(|| panics(writer))).is_err());
        let reader = lock.try_read().expect("it is free");
        assert!(catch_unwind(AssertUnwindSafe(|| panics(reader))).is_err());
    }
    assert!(format!("{lock:?}").contains("held: Free, waiting: 0"), "{lock:?}");
}

#[test]
fn a_panicking_waker_does_not_keep_other_tasks_asleep() {
    let (_dir, _, lock) = new_lock();
    let guard = lock.lock().expect("locks");
    let mut tasks = [(); 3].map(|()| Box::pin(lock.read_async()));
    let counts = Arc::new(Counts::default());
    // Two wakers panic. If the second panic came while the first panic unwinds, the process would
    // abort.
    poll(tasks[0].as_mut(), Arc::new(Panics));
    poll(tasks[1].as_mut(), Arc::new(Panics));
    poll(tasks[2].as_mut(), Arc::clone(&counts));
    // This release wakes all three tasks, and then resumes the first panic.
    assert!(catch_unwind(AssertUnwindSafe(|| drop(guard))).is_err(), "no waker was called");
    // Relaxed: everything happens on this thread.
    assert_eq!(counts.0.load(Ordering::Relaxed), 1, "the third task was not woken");
    drop(tasks);
    assert!(lock.try_lock().optional().expect("no error").is_some());
}

thread_local! {
    /// The guard that the waker of [`poll_and_panic`] releases when it is cloned.
    static RELEASED_IN_POLL: Cell<Option<FileGuard>> = const { Cell::new(None) };
}

/// Polls a request with a waker whose clones panic when they are dropped.
fn poll_and_panic(request: impl Future) {
    fn raw(data: *const ()) -> RawWaker {
        drop(RELEASED_IN_POLL.take());
        RawWaker::new(data, &CALLS)
    }
    static CALLS: RawWakerVTable = RawWakerVTable::new(raw, |_| {}, |_| {}, |_| panic!("drop"));

    // SAFETY: none of the waker's functions reads its data.
    let waker = std::mem::ManuallyDrop::new(unsafe { Waker::new(std::ptr::null(), &CALLS) });
    let polled = catch_unwind(AssertUnwindSafe(|| {
        drop(pin!(request).poll(&mut Context::from_waker(&waker)));
    }));
    assert!(polled.is_err(), "the request dropped no waker");
}

#[test]
fn a_waker_that_panics_when_dropped_does_not_keep_the_lock() {
    let (_dir, _, lock) = new_lock();
    poll_and_panic(lock.lock_async());
    assert!(lock.try_lock().optional().expect("no error").is_some());
}

/// The grant wakes the earlier waker, so the waiter still has the new one when it takes the lock.
#[test]
fn a_waker_that_outlasts_the_grant_does_not_keep_the_lock() {
    let (_dir, _, lock) = new_lock();
    RELEASED_IN_POLL.set(Some(lock.lock().expect("locks")));
    poll_and_panic(queued(lock.lock_async()));
    assert!(lock.try_lock().optional().expect("no error").is_some());
}

/// The helper still asks the kernel for an exclusive lock, which it does not get.
// Not on Windows: it reads `/proc`.
#[cfg(target_os = "linux")]
#[test]
fn a_reader_after_a_departed_writer_is_woken_by_a_downgrade() {
    let (_dir, path, lock) = new_lock();
    let other = File::open(&path).expect("opens");
    other.lock().expect("locks");
    let writer = queued(lock.lock_async());
    until("the helper waits in the kernel", || asks_the_kernel(&path));
    drop(writer);
    let mut reader = pin!(lock.read_async());
    let wakes = Arc::new(Counts::default());
    poll(reader.as_mut(), Arc::clone(&wakes));
    other.lock_shared().expect("locks");
    // Relaxed: the count guards no data.
    until("the reader is woken", || wakes.0.load(Ordering::Relaxed) > 0);
    assert!(poll_once(reader).is_ready());
}

/// The helper calls wakers, too. It must survive their panics, to serve later waiters.
#[test]
fn a_panicking_waker_does_not_end_the_helper() {
    let check = Check::new("a_panicking_waker_does_not_end_the_helper", |()| {
        let (_dir, path, lock) = new_lock();
        let mut peer = Peer::holding(&path, "lock");
        let mut task = Box::pin(lock.lock_async());
        poll(task.as_mut(), Arc::new(Panics));
        assert_eq!(peer.ask("release"), "released");
        // The task is not polled meanwhile, because that would replace its waker.
        until("the helper has the lock for the task", || {
            format!("{lock:?}").contains("held: Writer")
        });
        drop(block_on(task).expect("locks"));
        // The next waiter needs the helper again.
        assert_eq!(peer.ask("lock"), "held");
        thread::scope(|scope| {
            let waiter =
                scope.spawn(|| lock.lock_until(late()).optional().expect("no error").is_some());
            until("it waits", || waiting(&lock) == 1);
            assert_eq!(peer.ask("release"), "released");
            assert!(waiter.join().expect("no error"));
        });
        Ok(())
    });
    // If the panic had ended the helper, the second waiter would hang.
    run(check, (), PATIENCE).expect("it ends in time");
}

/// The timer is the thread that wakes tasks at their deadlines.
#[test]
fn a_panicking_waker_does_not_end_the_timer() {
    let check = Check::new("a_panicking_waker_does_not_end_the_timer", |()| {
        let (_dir, _, lock) = new_lock();
        let _guard = lock.lock().expect("locks");
        let within = |time| lock.lock_until_async(Deadline::after(Duration::from_millis(time)));
        let mut first = Box::pin(within(500));
        poll(first.as_mut(), Arc::new(Panics));
        assert!(block_on(within(600)).optional().expect("no error").is_none());
        drop(first);
        Ok(())
    });
    // If the panic had ended the timer, the second task would hang.
    run(check, (), PATIENCE).expect("it ends in time");
}

/// The helper may sleep in the kernel for hours on behalf of a waiter that has left. It must not
/// keep that waiter's waker.
// Not on Windows: it reads `/proc`.
#[cfg(target_os = "linux")]
#[test]
fn a_departed_waiters_waker_is_dropped_at_once() {
    let (_dir, path, lock) = new_lock();
    let mut peer = Peer::holding(&path, "lock");
    let counts = Arc::new(Counts::default());
    {
        let mut task = pin!(lock.lock_async());
        poll(task.as_mut(), Arc::clone(&counts));
        until("the helper is in the kernel", || asks_the_kernel(&path));
    }
    assert_eq!(Arc::strong_count(&counts), 1, "the waker must have been dropped");
    assert_eq!(peer.ask("release"), "released");
}

static CALLED: AtomicU32 = AtomicU32::new(0);

/// A waker that tries to lock when it is called, and again when it is dropped.
struct Nosy(FileLock);

impl Nosy {
    fn use_the_lock(&self) {
        // The lock may be held or free at that moment.
        drop(self.0.try_lock().optional().unwrap());
        // Relaxed: only one thread counts.
        CALLED.fetch_add(1, Ordering::Relaxed);
    }
}

impl Wake for Nosy {
    fn wake(self: Arc<Self>) {
        self.use_the_lock();
    }
}

impl Drop for Nosy {
    fn drop(&mut self) {
        self.use_the_lock();
    }
}

/// If the lock called a waker while the lock's internal mutex was locked, the waker would hang, and
/// the check would time out.
#[test]
fn wakers_may_use_the_lock() {
    let check = Check::new("wakers_may_use_the_lock", |()| {
        let (_dir, path) = lock_file();
        // After the default of a millisecond, the lock would go back to the kernel, and the second
        // task would have to wait for the helper.
        let lock = Options::new().hand_over_for(PATIENCE).open(path).unwrap();
        let nosy = || Arc::new(Nosy(lock.clone()));
        let held = lock.lock().unwrap();
        let mut second = Box::pin(lock.lock_async());
        {
            let mut first = pin!(lock.lock_async());
            poll(first.as_mut(), nosy());
            // The second poll replaces the first waker, and drops it.
            poll(first.as_mut(), nosy());
            poll(second.as_mut(), nosy());
            // This wakes the first task. But that task does not take the lock: it is dropped at the
            // end of this block, which wakes the second task.
            drop(held);
        }
        assert!(poll_once(second.as_mut()).is_ready());
        drop(second);
        // Relaxed: everything happens on this thread. Three wakers were dropped, and two of them
        // had also been called.
        assert!(CALLED.load(Ordering::Relaxed) >= 5, "the wakers were not called");
        assert!(lock.try_lock().optional().unwrap().is_some());
        Ok(())
    });
    run(check, (), PATIENCE).unwrap();
}

// Not on Windows: it reads `/proc`.
#[cfg(target_os = "linux")]
#[test]
fn ten_thousand_abandoned_waits_leave_one_helper_and_then_none() {
    alone("tasks::ten_thousand_abandoned_waits_leave_one_helper_and_then_none", || {
        const TIMES: usize = 10_000;
        let (_dir, path, lock) = new_lock();
        let mut peer = Peer::holding(&path, "lock");

        (0..TIMES).for_each(|_| drop(queued(lock.lock_async())));
        for _ in 0..TIMES / 10 {
            let soon = Deadline::after(Duration::from_micros(100));
            assert!(lock.lock_until(soon).optional().expect("no error").is_none());
        }
        assert!(helpers() <= 1, "{} helpers", helpers());
        (0..TIMES).for_each(|_| drop(queued(lock.read_async())));
        assert!(helpers() <= 2, "{} helpers, with the one for readers", helpers());
        assert_eq!(waiting(&lock), 0, "a waiter is still in the queue");

        // Only helpers still wait in the kernel, so they are granted the lock, and release it.
        assert_eq!(peer.ask("release"), "released");
        until("the helper ends", || helpers() == 0);
        assert!(lock.status().expect("a readable status").holders.is_empty());
        assert_eq!(peer.ask("try"), "held");
        assert_eq!(peer.ask("release"), "released");
        assert!(lock.try_lock().optional().expect("no error").is_some());

        // Later waiters are served, although earlier waiters gave up.
        assert_eq!(peer.ask("read"), "held");
        drop(poll_once(pin!(lock.lock_async())));
        drop(block_on(lock.read_async()).expect("other readers do not matter"));
        assert_eq!(peer.ask("release"), "released");
        drop(block_on(lock.lock_async()).expect("locks"));
        until("the helper ends", || helpers() == 0);

        // The helper also ends if the last waiter is a thread without a deadline, which needs no
        // helper.
        assert_eq!(peer.ask("lock"), "held");
        let task = queued(lock.lock_async());
        thread::scope(|scope| {
            let thread = scope.spawn(|| drop(lock.lock().expect("locks")));
            until("both wait", || waiting(&lock) == 2);
            assert_eq!(peer.ask("release"), "released");
            drop(block_on(task).expect("locks"));
            thread.join().expect("it is served");
        });
        until("the helper ends", || helpers() == 0);
    });
}

/// The usual way to add a deadline to `flock` is to wait in another thread, and to abandon that
/// thread.
// Not on Windows: it reads `/proc`.
#[cfg(target_os = "linux")]
#[test]
fn a_naive_timeout_leaves_a_thread_for_each_wait() {
    alone("tasks::a_naive_timeout_leaves_a_thread_for_each_wait", || {
        const TIMES: usize = 50;
        let (_dir, path) = lock_file();
        let mut peer = Peer::holding(&path, "lock");
        for _ in 0..TIMES {
            let file = File::open(&path).expect("opens");
            let (granted, answer) = mpsc::channel();
            let name = String::from("naive");
            let waiter = thread::Builder::new().name(name).spawn(move || granted.send(file.lock()));
            waiter.expect("one more thread");
            answer.recv_timeout(Duration::from_micros(100)).expect_err("the peer has it");
        }
        // A thread sets its name only after it has started, so the count may take a moment to rise.
        until("each wait has left a thread", || threads("naive") == TIMES);
        assert_eq!(peer.ask("release"), "released");
        until("they end", || threads("naive") == 0);
    });
}

fn runtime() -> tokio::runtime::Runtime {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).build();
    runtime.expect("a runtime")
}

#[test]
fn dropping_a_runtime_does_not_wait_for_the_lock() {
    let (_dir, path, lock) = new_lock();
    let mut peer = Peer::holding(&path, "lock");
    let runtime = runtime();
    for _ in 0..3 {
        let lock = lock.clone();
        runtime.spawn(async move { drop(lock.lock_async().await) });
    }
    let timed = lock.clone();
    runtime.spawn(async move {
        drop(timed.lock_until_async(late()).await.optional());
    });
    until("four tasks wait", || waiting(&lock) == 4);
    // The peer holds the lock until it is told to release it, below. If this drop waited for the
    // lock, the test would hang.
    drop(runtime);
    assert_eq!(waiting(&lock), 0);
    assert_eq!(peer.ask("release"), "released");
    drop(lock.lock().expect("locks"));
}

/// Most other crates for file locks let a thread of the async runtime wait in the kernel, where the
/// thread cannot be interrupted.
// Not on Windows: it reads `/proc`.
#[cfg(target_os = "linux")]
#[test]
fn a_naive_wait_outlives_its_runtime() {
    let (_dir, path) = lock_file();
    let mut peer = Peer::holding(&path, "lock");
    let runtime = runtime();
    let file = File::open(&path).expect("opens");
    runtime.spawn_blocking(move || file.lock());
    let waits = || asks_the_kernel(&path);
    until("it waits", waits);
    // Without a timeout, the shutdown would wait until the peer releases the lock.
    runtime.shutdown_timeout(Duration::from_millis(50));
    // The thread continues to wait, and takes the lock in the end.
    until("it still waits", waits);
    assert_eq!(peer.ask("release"), "released");
    until("it is granted the lock", || !waits());
}
