//! Many threads, tasks and simulated processes use the shipped file lock, on random schedules.
//!
//! The model checker loom explores interleavings systematically, but can handle only a few threads.
//! Shuttle runs eight or more threads, but tries only a sample of their schedules. Half of the
//! schedules are random. The other half are chosen by the algorithm PCT, which is better at finding
//! rare bugs. Shuttle does not model memory orderings.
//!
//! `cargo xtask prove` runs these tests. To run them by hand, use:
//! `RUSTFLAGS="--cfg lockset_shuttle" cargo test --release -p lockset-file --test shuttle`.
//!
//! A failed test prints its schedule. To replay that schedule, put it into `LOCKSET_SCHEDULE` and
//! run only the failed test.

#![cfg(lockset_shuttle)]

use std::path::{Path, PathBuf};
use std::sync::{Arc, LazyLock};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use lockset_api::{Deadline, Optional};
use lockset_file::sync::{Outsider, expire_deadlines, join_helpers};
use lockset_file::{FileLock, Mode, Options, UpgradeError};
use lockset_sync::explore;
use shuttle::future::block_on;
use shuttle::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use shuttle::thread::{self, JoinHandle};
use tempfile::TempDir;

/// Each model runs on this many random schedules, and on the same number of schedules that PCT
/// chooses.
const SCHEDULES: usize = 5_000;

/// The directory in which each test has its own lock file.
static DIR: LazyLock<TempDir> = LazyLock::new(|| tempfile::tempdir().expect("a directory"));

/// A lock, and the number of its holders in each mode. Each holder changes these numbers with
/// shuttle's atomic operations, so that shuttle can switch threads inside the critical section.
struct Room {
    lock: FileLock,
    readers: AtomicUsize,
    writers: AtomicUsize,
}

impl Room {
    /// Creates a `Room` with a lock file of its own. The lock may go to the next waiter of this
    /// process at most `hand_overs` times in a row before other processes get a turn.
    fn new(name: &str, hand_overs: u32) -> Arc<Self> {
        let path: PathBuf = Path::new(DIR.path()).join(name);
        let lock = Options::new().hand_overs(hand_overs).open(path).expect("opens");
        // The first use of a lock creates static variables of the model. The checker requires these
        // variables to be created before threads share them.
        drop(lock.try_lock().expect("it is new"));
        Arc::new(Self { lock, readers: AtomicUsize::new(0), writers: AtomicUsize::new(0) })
    }

    /// Checks that this holder is alone. The holder keeps the lock until `_held` is dropped.
    fn write<G>(&self, _held: &G) {
        // SeqCst: shuttle models no other ordering.
        assert_eq!(self.writers.fetch_add(1, SeqCst), 0, "two writers");
        assert_eq!(self.readers.load(SeqCst), 0, "a reader beside a writer");
        self.writers.fetch_sub(1, SeqCst);
    }

    fn read<G>(&self, _held: &G) {
        self.readers.fetch_add(1, SeqCst); // SeqCst: as above.
        assert_eq!(self.writers.load(SeqCst), 0, "a writer beside a reader");
        self.readers.fetch_sub(1, SeqCst);
    }

    fn start(self: &Arc<Self>, work: impl Fn(&Self) + Send + 'static) -> JoinHandle<()> {
        let room = Arc::clone(self);
        thread::spawn(move || work(&room))
    }

    /// Starts four waiters that never give up: a writer and a reader, each as a thread and a task.
    fn start_endless(self: &Arc<Self>) -> [JoinHandle<()>; 4] {
        [
            self.start(|room| room.write(&room.lock.lock().expect("locks"))),
            self.start(|room| room.write(&block_on(room.lock.lock_async()).expect("locks"))),
            self.start(|room| room.read(&room.lock.read().expect("locks"))),
            self.start(|room| room.read(&block_on(room.lock.read_async()).expect("locks"))),
        ]
    }

    /// Starts four waiters that may give up: a writer and a reader, each as a thread and a task.
    fn start_giving_up(self: &Arc<Self>) -> [JoinHandle<()>; 4] {
        let late = || Deadline::after(Duration::from_secs(1));
        [
            self.start(move |room| {
                let granted = room.lock.lock_until(late()).optional().expect("locks");
                granted.iter().for_each(|guard| room.write(guard));
            }),
            self.start(move |room| {
                let granted = room.lock.read_until(late()).optional().expect("locks");
                granted.iter().for_each(|guard| room.read(guard));
            }),
            self.start(|room| {
                if let Poll::Ready(guard) = poll_twice(room.lock.lock_async()) {
                    room.write(&guard.expect("locks"));
                }
            }),
            self.start(|room| {
                if let Poll::Ready(guard) = poll_twice(room.lock.read_async()) {
                    room.read(&guard.expect("locks"));
                }
            }),
        ]
    }

    /// Starts two threads that act as other processes: one writes, one reads.
    fn processes(self: &Arc<Self>) -> [JoinHandle<()>; 2] {
        [
            self.start(|room| room.write(&Outsider::lock(Mode::Exclusive))),
            self.start(|room| room.read(&Outsider::lock(Mode::Shared))),
        ]
    }

    /// Waits until `threads` and the *helper* have ended. Then checks that the lock is free, and
    /// that no waiter is left. The helper is the thread that sleeps in the kernel on behalf of
    /// waiters that may give up.
    fn require_idle(&self, threads: impl IntoIterator<Item = JoinHandle<()>>) {
        threads.into_iter().for_each(|thread| thread.join().unwrap());
        join_helpers();
        let shown = format!("{:?}", self.lock);
        assert!(shown.contains("held: Free, waiting: 0"), "{shown}");
        assert!(Outsider::try_lock(Mode::Exclusive).is_some(), "the file is still locked");
    }
}

/// Polls a future at most twice, and drops it.
fn poll_twice<T>(future: impl Future<Output = T>) -> Poll<T> {
    let mut future = Box::pin(future);
    let polled = future.as_mut().poll(&mut Context::from_waker(Waker::noop()));
    if polled.is_ready() {
        return polled;
    }
    thread::yield_now();
    future.as_mut().poll(&mut Context::from_waker(Waker::noop()))
}

#[test]
fn threads_tasks_and_processes_exclude_each_other() {
    explore(SCHEDULES, || {
        let room = Room::new("exclude", 4096);
        let workers = [room.start_endless(), room.start_endless()].into_iter().flatten();
        room.require_idle(workers.chain(room.processes()).collect::<Vec<_>>());
    });
}

#[test]
fn holders_exclude_each_other_without_hand_overs() {
    explore(SCHEDULES, || {
        let room = Room::new("strict", 0);
        let workers = [room.start_endless(), room.start_endless()].into_iter().flatten();
        room.require_idle(workers.chain(room.processes()).collect::<Vec<_>>());
    });
}

#[test]
fn waiters_that_give_up_leave_nothing_behind() {
    explore(SCHEDULES, || {
        let room = Room::new("give-up", 1);
        let clock = [thread::spawn(expire_deadlines)];
        let workers = room.start_endless().into_iter().chain(room.start_giving_up()).chain(clock);
        room.require_idle(workers.chain(room.processes()).collect::<Vec<_>>());
    });
}

/// On some schedules, all waiters give up while another process still has the file locked. Nothing
/// can interrupt the helper then. The helper ends only after the kernel has granted it the lock.
#[test]
fn the_helper_ends_after_all_waiters_gave_up() {
    explore(SCHEDULES, || {
        let room = Room::new("abandoned", 1);
        let process = Outsider::lock(Mode::Exclusive);
        let workers = [room.start_giving_up(), room.start_giving_up()].into_iter().flatten();
        let workers: Vec<_> = workers.chain([thread::spawn(expire_deadlines)]).collect();
        drop(process);
        room.require_idle(workers);
    });
}

#[test]
fn writers_stay_alone_while_modes_change() {
    explore(SCHEDULES, || {
        let room = Room::new("modes", 1);
        let change = |room: &Room| {
            let reader = room.lock.read().expect("locks");
            match reader.try_upgrade() {
                Ok(writer) => {
                    room.write(&writer);
                    writer
                        .downgrade()
                        .optional()
                        .expect("asks")
                        .iter()
                        .for_each(|reader| room.read(reader));
                }
                Err(UpgradeError::Shared(reader)) => room.read(&reader),
                Err(error) => assert!(matches!(error, UpgradeError::Lost(_)), "{error}"),
            }
        };
        let workers =
            [room.start(change), room.start(change)].into_iter().chain(room.start_endless());
        room.require_idle(workers.chain(room.processes()).collect::<Vec<_>>());
    });
}
