//! The order in which waiters are served, within a process and between processes.

use std::path::Path;
use std::pin::pin;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};
use std::{hint, thread};

use lockset_api::{Deadline, Optional, block_on};
use lockset_conformance::alone;
use lockset_file::{FileGuard, FileLock, Mode, Options, UpgradeError};

use crate::{
    Peer, helpers, late, lock_file, meanwhile, new_lock, poll_once, queued, sections, until,
    waiting,
};

#[test]
fn threads_and_tasks_are_served_in_the_order_of_their_arrival() {
    let (_dir, _, lock) = new_lock();
    let order = Mutex::new(Vec::new());
    let guard = lock.lock().expect("locks");
    thread::scope(|scope| {
        for nth in 0..9 {
            let lock = &lock;
            let order = &order;
            scope.spawn(move || {
                let _guard = match nth % 3 {
                    0 => lock.lock().expect("locks"),
                    1 => lock.lock_until(late()).expect("in an hour"),
                    _ => block_on(lock.lock_async()).expect("locks"),
                };
                order.lock().expect("no panic").push(nth);
            });
            until("one more waiter", || waiting(lock) == nth + 1);
        }
        drop(guard);
    });
    assert_eq!(*order.lock().expect("no panic"), [0, 1, 2, 3, 4, 5, 6, 7, 8]);
}

#[test]
fn a_shared_lock_granted_to_a_dropped_future_is_released() {
    let (_dir, _, lock) = new_lock();
    let guard = lock.lock().expect("locks");
    let readers = [queued(lock.read_async()), queued(lock.read_async())];
    drop(guard);
    // Both readers have the lock, although they have not been polled again.
    assert!(format!("{lock:?}").contains("Readers(2)"), "{lock:?}");
    drop(readers);
    assert!(lock.try_lock().optional().expect("no error").is_some());
}

#[test]
fn readers_wait_behind_a_writer_and_are_admitted_together() {
    let (_dir, _, lock) = new_lock();
    let reader = lock.read().expect("locks");
    let writer = queued(lock.lock_async());
    assert!(
        lock.try_read().optional().expect("no error").is_none(),
        "a reader overtook a waiting writer"
    );
    let mut readers: Vec<_> = (0..3).map(|_| queued(lock.read_async())).collect();
    drop(reader);
    // The kernel has granted a shared lock, but the writer needs an exclusive one. A helper thread
    // requests the exclusive lock from the kernel, which may take a moment.
    let granted = block_on(writer).expect("locks");
    assert!(readers.iter_mut().all(|reader| poll_once(reader.as_mut()).is_pending()));
    drop(granted);
    let granted: Vec<_> = readers.into_iter().map(block_on).collect();
    assert!(granted.iter().all(Result::is_ok), "a waiting reader got an error");
    assert!(lock.try_read().optional().expect("no error").is_some());
    assert!(lock.try_lock().optional().expect("no error").is_none());
}

#[test]
fn readers_behind_a_writer_that_gives_up_are_admitted_at_once() {
    let (_dir, _, lock) = new_lock();
    let _held = lock.read().expect("locks");
    let writer = queued(lock.lock_async());
    let mut reader = queued(lock.read_async());
    drop(writer);
    assert!(poll_once(reader.as_mut()).is_ready());
}

/// Another process gets the lock even while four threads of this process take the lock again and
/// again, without a pause.
#[test]
fn another_process_gets_its_turn() {
    for hand_overs in [0, 4096] {
        let (dir, path) = lock_file();
        let marker = dir.path().join("marker");
        let lock = Options::new().hand_overs(hand_overs).open(&path).expect("opens");
        let mut peer = Peer::start(&path, "");
        let contend = || sections(&lock, 10, &marker);
        let order = format!("sections 100 {}", marker.display());
        assert_eq!(meanwhile(4, contend, || peer.ask(&order)), "0", "two holders overlapped");
    }
}

/// The *turn* of a process lasts from the kernel's grant until the lock goes back to the kernel.
/// Running threads may overtake a sleeping waiter, but must not prolong the turn.
// Not on Windows: only Linux lists the waiters of other processes.
#[cfg(target_os = "linux")]
#[test]
fn a_turn_ends_in_time_while_the_first_waiter_sleeps() {
    const SPAN: Duration = Duration::from_millis(10);
    let (_dir, path) = lock_file();
    let lock = Options::new().hand_over_for(SPAN).open(&path).expect("opens");
    let mut peer = Peer::start(&path, "");
    let mut guard = lock.lock().expect("locks");
    peer.send("lock");
    let peer_id = peer.id();
    let status = || lock.status().expect("a readable status");
    until("the other process waits", || status().waiting.iter().any(|one| one.pid == peer_id));
    // After the turn, this process requests the lock on behalf of the sleeping task, and the kernel
    // may grant that request first. In that case, the loop repeats the experiment.
    let began = Instant::now();
    loop {
        assert!(began.elapsed() < Duration::from_secs(30), "the other process gets no turn");
        let sleeper = queued(lock.lock_async());
        drop(guard);
        let turn = Instant::now();
        let awake = lock.try_lock().expect("a running thread should get it");
        while turn.elapsed() < SPAN {
            hint::spin_loop();
        }
        drop(awake);
        until("there is a holder", || !status().holders.is_empty());
        if status().holders[0].pid == peer_id {
            break;
        }
        guard = block_on(sleeper).expect("locks");
    }
    assert_eq!(peer.answer(), "held");
    assert_eq!(peer.ask("release"), "released");
}

#[test]
fn an_upgrade_reports_whether_the_lock_is_still_held() {
    let (_dir, path, lock) = new_lock();
    let mut peer = Peer::start(&path, "");

    assert_eq!(peer.ask("read"), "held");
    let reader = lock.read().expect("locks");
    let outcome = reader.try_upgrade();
    assert!(matches!(outcome, Err(UpgradeError::Lost(_))), "{outcome:?}");
    // The shared lock is really lost. Otherwise that lock would block the exclusive lock that the
    // peer takes below.
    assert_eq!(peer.ask("release"), "released");
    assert_eq!(peer.ask("try"), "held");
    assert_eq!(peer.ask("release"), "released");

    let reader = lock.read().expect("locks");
    let writer = reader.try_upgrade().expect("the lock is free");
    assert_eq!(peer.ask("try_read"), "busy");
    let reader = writer.downgrade().expect("it should still be held");
    assert_eq!(reader.mode(), Mode::Shared);
    assert_eq!(peer.ask("try_read"), "held");
    drop(reader);
    assert_eq!(peer.ask("release"), "released");
    assert!(lock.try_lock().optional().expect("no error").is_some());
}

#[test]
fn a_downgrade_admits_waiting_readers() {
    let (_dir, _, lock) = new_lock();
    let writer = lock.lock().expect("locks");
    let mut reader = queued(lock.read_async());
    let _shared = writer.downgrade().expect("it should still be held");
    assert!(poll_once(reader.as_mut()).is_ready());
}

/// The number of requests for the lock that each peer process makes. Each thread that [`crowd`]
/// starts makes as many requests.
const TIMES: usize = 100;

/// The numbers of readers and of writers in this process that hold the lock.
#[derive(Default)]
struct Inside {
    readers: AtomicUsize,
    writers: AtomicUsize,
}

impl Inside {
    /// Checks that no thread writes while the calling thread holds the guard as a reader. The
    /// function [`sections`] checks exclusion between processes.
    fn read(&self, _guard: &FileGuard) {
        // Relaxed: the lock orders a writer's accesses relative to those of other holders.
        self.readers.fetch_add(1, Ordering::Relaxed);
        assert_eq!(self.writers.load(Ordering::Relaxed), 0, "a writer beside a reader");
        thread::yield_now();
        self.readers.fetch_sub(1, Ordering::Relaxed); // Relaxed: as above.
    }

    fn write(&self, _guard: &FileGuard) {
        // Relaxed: as above.
        assert_eq!(self.writers.fetch_add(1, Ordering::Relaxed), 0, "two writers");
        assert_eq!(self.readers.load(Ordering::Relaxed), 0, "a reader beside a writer");
        thread::yield_now();
        self.writers.fetch_sub(1, Ordering::Relaxed); // Relaxed: as above.
    }
}

/// Runs all kinds of waiters at once, in several processes. Some of the waiters may give up at any
/// moment. All other waiters are served, holders exclude each other, and no waiter or helper thread
/// is left.
#[test]
fn a_crowd_of_all_kinds_of_waiters_is_served() {
    alone("order::a_crowd_of_all_kinds_of_waiters_is_served", || {
        for hand_overs in [0, 3, 4096] {
            let (dir, path) = lock_file();
            let marker = dir.path().join("marker");
            let lock = Options::new().hand_overs(hand_overs).open(&path).expect("opens");
            let mut peers = [Peer::start(&path, "strict"), Peer::start(&path, "")];
            for peer in &mut peers {
                peer.send(&format!("sections {TIMES} {}", marker.display()));
            }
            crowd(&lock, &marker);
            for peer in &mut peers {
                assert_eq!(peer.answer(), "0", "two holders overlapped");
            }
            #[cfg(target_os = "linux")]
            until("the helper ends", || helpers() == 0);
            assert_eq!(waiting(&lock), 0);
            assert!(lock.try_lock().optional().expect("no error").is_some());
        }
    });
}

fn crowd(lock: &FileLock, marker: &Path) {
    let inside = Inside::default();
    let many = |work: &dyn Fn(usize)| (0..TIMES).for_each(work);
    thread::scope(|scope| {
        scope.spawn(|| assert_eq!(sections(lock, TIMES, marker), 0, "two holders overlapped"));
        scope.spawn(|| many(&|_| inside.write(&lock.lock().expect("locks"))));
        scope.spawn(|| many(&|_| inside.write(&block_on(lock.lock_async()).expect("locks"))));
        scope.spawn(|| many(&|_| inside.read(&lock.read().expect("locks"))));
        scope.spawn(|| {
            many(&|nth| {
                let soon = Deadline::after(Duration::from_micros(nth as u64 % 200));
                let granted = lock.lock_until(soon).optional().expect("no error");
                granted.iter().for_each(|guard| inside.write(guard));
            });
        });
        scope.spawn(|| {
            many(&|nth| {
                let soon = Deadline::after(Duration::from_micros(nth as u64 % 300));
                let granted = block_on(lock.read_until_async(soon)).optional().expect("no error");
                granted.iter().for_each(|guard| inside.read(guard));
            });
        });
        scope.spawn(|| many(&|_| change(lock, &inside)));
        // These futures are polled once and dropped, whatever the result is.
        for nth in 0..2 * TIMES {
            if nth % 2 == 0 {
                let _ = poll_once(pin!(lock.lock_async()));
            } else {
                let _ = poll_once(pin!(lock.read_async()));
            }
        }
    });
}

/// Takes a shared lock. If the lock can be upgraded without waiting, upgrades it and then
/// downgrades it again.
fn change(lock: &FileLock, inside: &Inside) {
    let reader = lock.read().expect("locks");
    match reader.try_upgrade() {
        Ok(writer) => {
            inside.write(&writer);
            writer
                .downgrade()
                .optional()
                .expect("no error")
                .iter()
                .for_each(|reader| inside.read(reader));
        }
        Err(UpgradeError::Shared(reader)) => inside.read(&reader),
        Err(error) => assert!(matches!(error, UpgradeError::Lost(_)), "{error}"),
    }
}
