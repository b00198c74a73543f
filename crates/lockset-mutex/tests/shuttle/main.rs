//! Runs the shipped code with many threads, on random schedules.
//!
//! The model checker loom (`tests/loom`) explores interleavings systematically, but can handle only
//! a few threads. Shuttle runs more threads, but tries only a sample of their schedules. For half
//! of these schedules, shuttle chooses each step at random. The other half come from the algorithm
//! PCT, which preempts threads only a few times and is better at finding rare bugs. Shuttle does
//! not model weak memory orderings. A quarter of the schedules imitate Windows, which may waste a
//! wake-up.
//!
//! `cargo xtask prove` runs all tests of this file, which are called *models*. To run them by hand:
//! `RUSTFLAGS="--cfg lockset_shuttle" cargo test --release -p lockset-mutex --test shuttle`.
//!
//! A failure prints its schedule. To replay only that schedule, set `LOCKSET_SCHEDULE` to it and
//! run only the test that failed.

#![cfg(lockset_shuttle)]

use std::sync::Arc;
use std::time::Instant;

use lock_api::{MutexGuard, RawMutex, RawMutexTimed};
use lockset_mutex::for_each_stage;
use lockset_mutex::ladder::ThreeState;
use lockset_mutex::sync::{ReaderTable, expire_deadlines};
use lockset_mutex::{Condvar, Mutex, ReadMostlyLock, RwLock};
use lockset_sync::explore;
use shuttle::sync::atomic::{AtomicU32, Ordering::SeqCst};
use shuttle::thread::{self, JoinHandle};

const THREADS: u32 = 8;

/// How many random schedules a model runs. It then runs the same number of schedules from PCT.
const SCHEDULES: usize = 10_000;

/// A lock, and the number of threads that hold it. Shuttle switches threads only at operations of
/// its own types, such as the atomic `inside`. So the holder changes `inside`, which lets other
/// threads run. Without that, no schedule would show two holders at once.
struct Room<R> {
    visits: lock_api::Mutex<R, u32>,
    inside: AtomicU32,
}

impl<R: RawMutex + Send + Sync + 'static> Room<R> {
    fn new() -> Arc<Self> {
        let room = Self { visits: lock_api::Mutex::new(0), inside: AtomicU32::new(0) };
        // Uses the lock's atomics before they are shared, as `lockset-sync` requires under a model
        // checker.
        drop(room.visits.lock());
        Arc::new(room)
    }

    /// Checks that the holder is alone, before and after other threads had a chance to run.
    fn visit(&self, visits: &mut u32) {
        // SeqCst: shuttle models no other ordering.
        assert_eq!(self.inside.fetch_add(1, SeqCst), 0, "another thread holds the lock");
        *visits += 1;
        assert_eq!(self.inside.fetch_sub(1, SeqCst), 1, "another thread took the lock");
    }

    fn lock_times(self: &Arc<Self>, times: u32) -> JoinHandle<u32> {
        let room = Arc::clone(self);
        thread::spawn(move || {
            (0..times).for_each(|_| room.visit(&mut room.visits.lock()));
            times
        })
    }

    /// Starts a thread that calls `lock` once, and runs the critical section if it gets the lock.
    fn lock_once(
        self: &Arc<Self>,
        lock: fn(&lock_api::Mutex<R, u32>) -> Option<MutexGuard<'_, R, u32>>,
    ) -> JoinHandle<u32> {
        let room = Arc::clone(self);
        thread::spawn(move || {
            let visits = lock(&room.visits);
            u32::from(visits.map(|mut visits| room.visit(&mut visits)).is_some())
        })
    }

    fn require_visits(&self, threads: Vec<JoinHandle<u32>>) {
        let sum: u32 = threads.into_iter().map(|thread| thread.join().unwrap()).sum();
        assert_eq!(*self.visits.lock(), sum, "visits were lost");
    }
}

/// Each thread locks twice, so it can request the lock again while other threads still sleep. When
/// it unlocks, the mutex must not forget the sleeping threads.
fn eight_threads_exclude_each_other<R: RawMutex + Send + Sync + 'static>() {
    let room = Room::<R>::new();
    room.require_visits((0..THREADS).map(|_| room.lock_times(2)).collect());
}

/// There are so few threads that all waiters can be on their way to sleep at once. A wake-up then
/// finds no sleeper.
fn three_threads_that_lock_often_all_finish<R: RawMutex + Send + Sync + 'static>() {
    let room = Room::<R>::new();
    room.require_visits((0..3).map(|_| room.lock_times(4)).collect());
}

fn a_try_lock_gets_the_lock_or_changes_nothing<R: RawMutex + Send + Sync + 'static>() {
    let room = Room::<R>::new();
    let tries = |_| room.lock_once(|visits| visits.try_lock());
    let mut threads: Vec<_> = (0..THREADS / 2).map(tries).collect();
    threads.extend((0..THREADS / 2).map(|_| room.lock_times(1)));
    room.require_visits(threads);
}

/// Half of the threads wait with a deadline, which passes when `clock` calls `expire_deadlines`. A
/// thread that gives up must not consume a wake-up that another thread needs.
fn a_waiter_that_gives_up_leaves_no_trace<R>()
where
    R: RawMutexTimed<Instant = Instant> + Send + Sync + 'static,
{
    let room = Room::<R>::new();
    let timed = |_| room.lock_once(|visits| visits.try_lock_until(Instant::now()));
    let clock = thread::spawn(|| {
        expire_deadlines();
        0
    });
    let mut threads: Vec<_> = (0..THREADS / 2).map(timed).collect();
    threads.extend((0..THREADS / 2).map(|_| room.lock_times(2)));
    threads.push(clock);
    room.require_visits(threads);
}

/// Makes a module of tests for the mutex `$Raw`.
macro_rules! models {
    ($name:ident: $Raw:ty, $($model:ident),*) => {
        mod $name {
            #[allow(unused_imports, reason = "no module uses all of them")]
            use lockset_mutex::{Asymmetric, Barging, Bounded, Fifo, RawMutex, ladder};

            $(
                #[test]
                fn $model() {
                    lockset_sync::explore(super::SCHEDULES, super::$model::<$Raw>);
                }
            )*
        }
    };
}

macro_rules! model_each {
    ($($name:ident: $Stage:ident),*) => {$(
        models!(
            $name: ladder::$Stage,
            eight_threads_exclude_each_other,
            a_try_lock_gets_the_lock_or_changes_nothing
        );
    )*};
}

macro_rules! model_policy {
    ($name:ident: $Policy:ty) => {
        models!(
            $name: RawMutex<$Policy>,
            three_threads_that_lock_often_all_finish,
            eight_threads_exclude_each_other,
            a_try_lock_gets_the_lock_or_changes_nothing,
            a_waiter_that_gives_up_leaves_no_trace
        );
    };
}

model_policy!(bounded: Bounded);
model_policy!(barging: Barging);
model_policy!(fifo: Fifo);
model_policy!(asymmetric_policy: Asymmetric<Bounded>);
model_policy!(asymmetric_fifo: Asymmetric<Fifo>);

for_each_stage!(model_each);

#[test]
fn three_state_waiter_that_gives_up_leaves_no_trace() {
    explore(SCHEDULES, a_waiter_that_gives_up_leaves_no_trace::<ThreeState>);
}

/// Half of the threads notify, and the other half wait. Each waiter first waits with a deadline,
/// and then without a deadline.
#[test]
fn each_of_many_waiters_is_notified() {
    explore(SCHEDULES, || {
        let passes = Mutex::new(0);
        let changed = Condvar::new();
        // Uses every atomic before it is shared, as `lockset-sync` requires under a model checker.
        // Printing the condition variable reads its atomics.
        drop(passes.lock());
        let _ = format!("{:?}", changed.raw());
        let gate = Arc::new((passes, changed));
        let start = |role: fn(&Mutex<u32>, &Condvar)| {
            let gate = Arc::clone(&gate);
            thread::spawn(move || role(&gate.0, &gate.1))
        };
        let mut threads = vec![start(|_, _| expire_deadlines())];
        threads.extend((0..THREADS / 2).map(|_| {
            start(|passes, changed| {
                let mut passes = passes.lock();
                changed.wait_until(&mut passes, Instant::now());
                changed.wait_while(&mut passes, |passes| *passes == 0);
                *passes -= 1;
            })
        }));
        threads.extend((0..THREADS / 2).map(|_| {
            start(|passes, changed| {
                *passes.lock() += 1;
                changed.notify_one();
            })
        }));
        threads.into_iter().for_each(|thread| thread.join().unwrap());
        assert_eq!(*gate.0.lock(), 0);
    });
}

/// Producers mix both kinds of notification. Where the schedule imitates Windows, a waiter that
/// `notify_all` has woken may consume the wake-up of a later `notify_one`.
#[test]
fn a_queue_that_mixes_notifications_is_emptied() {
    const ROUNDS: u32 = 2;
    explore(SCHEDULES, || {
        let queue = Arc::new((Mutex::new(0), Condvar::new()));
        // As in the model above.
        drop(queue.0.lock());
        let _ = format!("{:?}", queue.1.raw());
        let start = |step: fn(&Mutex<u32>, &Condvar)| {
            let queue = Arc::clone(&queue);
            thread::spawn(move || (0..ROUNDS).for_each(|_| step(&queue.0, &queue.1)))
        };
        let consume = |items: &Mutex<u32>, changed: &Condvar| {
            let mut items = items.lock();
            changed.wait_while(&mut items, |items| *items == 0);
            *items -= 1;
        };
        let threads = [
            start(consume),
            start(consume),
            start(consume),
            start(|items, changed| {
                *items.lock() += 1;
                changed.notify_all();
            }),
            start(|items, changed| {
                for _ in 0..2 {
                    *items.lock() += 1;
                    changed.notify_one();
                }
            }),
        ];
        threads.into_iter().for_each(|thread| thread.join().unwrap());
        assert_eq!(*queue.0.lock(), 0);
    });
}

/// The upgradable reader enters as a plain reader. Before it is promoted, a writer may become the
/// head, and a reader may line up behind that writer. The upgradable reader leaves only after that
/// reader.
#[test]
fn a_new_upgradable_reader_lets_a_reader_pass_the_head() {
    explore(10 * SCHEDULES, || {
        let lock = Arc::new(RwLock::new(0));
        // Uses every atomic before it is shared, as `lockset-sync` requires under a model checker.
        // SAFETY: the raw lock is only printed.
        let _ = format!("{:?}", unsafe { lock.raw() });
        // The writer and the second upgradable reader both wait for this guard, in that order.
        let held = lock.upgradable_read();
        let writer = thread::spawn({
            let lock = Arc::clone(&lock);
            move || *lock.write() += 1
        });
        thread::yield_now();
        let (has_read, until_read) = shuttle::sync::mpsc::channel();
        let upgradable = thread::spawn({
            let lock = Arc::clone(&lock);
            move || {
                let _upgradable = lock.upgradable_read();
                until_read.recv().unwrap();
            }
        });
        thread::yield_now();
        drop(held);
        let reader = thread::spawn({
            let lock = Arc::clone(&lock);
            move || {
                drop(lock.read());
                has_read.send(()).unwrap();
            }
        });
        [upgradable, writer, reader].into_iter().for_each(|thread| thread.join().unwrap());
        assert_eq!(*lock.read(), 1);
    });
}

/// Readers share two rows, and line up behind writers, of which one may give up.
#[test]
fn a_crowd_reads_and_writes_a_read_mostly_lock() {
    /// What a writer adds to the number of threads inside.
    const WRITER: u32 = 100;

    fn visit<G>(guard: G, inside: &AtomicU32, weight: u32) {
        // SeqCst, both: shuttle models no other ordering.
        let others = inside.fetch_add(weight, SeqCst);
        assert!(others == 0 || others + weight < WRITER, "a writer is not alone");
        inside.fetch_sub(weight, SeqCst);
        drop(guard);
    }

    explore(SCHEDULES, || {
        let table = ReaderTable::create();
        let shared = Arc::new((ReadMostlyLock::new(()), AtomicU32::new(0)));
        // Uses every atomic before it is shared, as `lockset-sync` requires under a model checker.
        // SAFETY: the raw lock is only printed.
        let _ = format!("{:?}", unsafe { shared.0.raw() });
        let start = |nth: u32| {
            let shared = Arc::clone(&shared);
            thread::spawn(move || {
                let (lock, inside) = &*shared;
                table.take_row(nth as usize);
                (0..3).for_each(|_| visit(lock.read(), inside, 1));
                match nth % 4 {
                    0 => _ = lock.try_read_until(Instant::now()).map(|it| visit(it, inside, 1)),
                    1 => {
                        _ = lock.try_write_until(Instant::now()).map(|it| visit(it, inside, WRITER))
                    }
                    _ => visit(lock.write(), inside, WRITER),
                }
                visit(lock.read(), inside, 1);
            })
        };
        let threads: Vec<_> = (0..THREADS).map(start).collect();
        thread::yield_now();
        expire_deadlines();
        threads.into_iter().for_each(|thread| thread.join().unwrap());
        assert!(shared.0.try_write().is_some());
    });
}
