//! Tests the condition variable on real threads, with each policy of the mutex.

use std::collections::VecDeque;
use std::sync::{Barrier, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use lockset_mutex::{Condvar, CondvarWith, Mutex, MutexWith, Policy};

/// A queue with room for only two items, so that producers and consumers often have to wait.
struct Queue<P: Policy> {
    items: MutexWith<P, VecDeque<u64>>,
    filled: CondvarWith<P>,
    emptied: CondvarWith<P>,
}

impl<P: Policy> Queue<P> {
    const ROOM: usize = 2;

    const fn new() -> Self {
        Self {
            items: MutexWith::new(VecDeque::new()),
            filled: CondvarWith::new(),
            emptied: CondvarWith::new(),
        }
    }

    fn push(&self, item: u64) {
        let mut items = self.items.lock();
        self.emptied.wait_while(&mut items, |items| items.len() == Self::ROOM);
        items.push_back(item);
        drop(items);
        self.filled.notify_one();
    }

    /// Unlike `push`, waits with a timeout (too long to expire), and notifies while it holds the
    /// mutex.
    fn pop(&self) -> u64 {
        let mut items = self.items.lock();
        self.filled.wait_while_for(&mut items, |items| items.is_empty(), Duration::from_secs(3600));
        self.emptied.notify_one();
        items.pop_front().expect("the queue must have an item after the wait")
    }
}

fn every_item_arrives_once<P: Policy>() {
    const ITEMS: u64 = 2_000;
    let queue = Queue::<P>::new();
    let popped = thread::scope(|scope| {
        for producer in 0..2 {
            let queue = &queue;
            scope.spawn(move || (0..ITEMS).for_each(|item| queue.push(2 * item + producer)));
        }
        let consume = || (0..ITEMS).map(|_| queue.pop()).collect::<Vec<_>>();
        let consumers = [scope.spawn(consume), scope.spawn(consume)];
        consumers.map(|consumer| consumer.join().unwrap())
    });
    let mut all = popped.concat();
    all.sort_unstable();
    assert_eq!(all, (0..2 * ITEMS).collect::<Vec<_>>());
}

/// In each round, every thread waits until all eight have arrived.
fn all_threads_meet_in_each_round<P: Policy>() {
    const THREADS: usize = 8;
    const ROUNDS: usize = 50;
    let arrived = MutexWith::<P, _>::new(0);
    let all_here = CondvarWith::<P>::new();
    thread::scope(|scope| {
        for _ in 0..THREADS {
            scope.spawn(|| {
                for round in 1..=ROUNDS {
                    let mut arrived = arrived.lock();
                    *arrived += 1;
                    if *arrived == THREADS * round {
                        all_here.notify_all();
                    }
                    all_here.wait_while(&mut arrived, |arrived| *arrived < THREADS * round);
                }
            });
        }
    });
    assert_eq!(*arrived.lock(), THREADS * ROUNDS);
}

macro_rules! test_each {
    ($($name:ident: $policy:ty),* $(,)?) => {$(
        mod $name {
            use lockset_mutex::*;

            tests! { $policy; every_item_arrives_once all_threads_meet_in_each_round }
        }
    )*};
}

test_each! {
    bounded: Bounded,
    barging: Barging,
    fifo: Fifo,
    sendable: Sendable<Bounded>,
    asymmetric: Asymmetric<Bounded>,
    counted: Counted<Fifo>,
}

#[test]
fn a_condvar_takes_8_bytes_and_can_be_static() {
    static CONDVAR: Condvar = Condvar::new();
    assert_eq!(size_of_val(&CONDVAR), 8);
}

#[test]
fn a_notification_without_waiters_is_not_remembered() {
    let mutex = Mutex::new(());
    let condvar = Condvar::new();
    condvar.notify_one();
    condvar.notify_all();
    let mut guard = mutex.lock();
    let waited = condvar.wait_while_until(&mut guard, |()| true, Instant::now());
    assert!(waited.timed_out());
    assert!(mutex.is_locked(), "the wait has not locked the mutex again");
}

#[test]
fn no_wait_times_out_before_its_deadline() {
    let mutex = Mutex::new(());
    let condvar = Condvar::new();
    let mut guard = mutex.lock();
    let deadline = Instant::now() + Duration::from_millis(3);
    while !condvar.wait_until(&mut guard, deadline).timed_out() {}
    assert!(Instant::now() >= deadline);
}

/// Each wait has a deadline of its own, and any one of them may end spuriously.
#[test]
fn a_waiter_that_sleeps_until_its_deadline_reports_a_timeout() {
    let mutex = Mutex::new(());
    let condvar = Condvar::new();
    let times_out = |_| condvar.wait_for(&mut mutex.lock(), Duration::from_millis(20)).timed_out();
    assert!((0..20).any(times_out));
}

#[test]
fn a_waiter_that_is_notified_in_time_has_not_timed_out() {
    let mutex = Mutex::new(false);
    let condvar = Condvar::new();
    thread::scope(|scope| {
        let (is_waiting, waiting) = mpsc::channel();
        let waiter = scope.spawn({
            let mutex = &mutex;
            let condvar = &condvar;
            move || {
                let mut is_done = mutex.lock();
                is_waiting.send(()).unwrap();
                condvar.wait_while_for(&mut is_done, |is_done| !*is_done, Duration::from_secs(3600))
            }
        });
        // The waiter holds the mutex when it sends this message, and unlocks it only by waiting. So
        // the `lock` below succeeds only once the waiter waits.
        waiting.recv().unwrap();
        *mutex.lock() = true;
        condvar.notify_one();
        assert!(!waiter.join().unwrap().timed_out());
    });
}

/// A waiter that gives up must not consume a notification that another waiter needs. Each
/// notification announces a *pass*, which one waiter consumes. The two threads with timeouts
/// consume no passes, so they forward each notification that they receive.
#[test]
fn timeouts_do_not_consume_notifications() {
    const PASSES: u64 = 2_000;
    let passes = Mutex::new(0);
    let changed = Condvar::new();
    thread::scope(|scope| {
        for _ in 0..2 {
            scope.spawn(|| {
                for _ in 0..PASSES {
                    let mut passes = passes.lock();
                    let waited = changed.wait_for(&mut passes, Duration::from_micros(20));
                    drop(passes);
                    if !waited.timed_out() {
                        changed.notify_one();
                    }
                }
            });
        }
        scope.spawn(|| {
            for _ in 0..PASSES {
                let mut passes = passes.lock();
                changed.wait_while(&mut passes, |passes| *passes == 0);
                *passes -= 1;
            }
        });
        for _ in 0..PASSES {
            *passes.lock() += 1;
            changed.notify_one();
        }
    });
    assert_eq!(*passes.lock(), 0);
}

/// In each round, two producers give four consumers one item each. Wine 8 may waste the wake-up of
/// a `notify_one` on a consumer that `notify_all` has woken.
#[test]
fn a_queue_may_mix_both_kinds_of_notification() {
    let items = Mutex::new(0);
    let changed = Condvar::new();
    let end_of_round = Barrier::new(6);
    let produce = |round: u32| {
        if round.count_ones().is_multiple_of(2) {
            *items.lock() += 2;
            changed.notify_all();
        } else {
            for _ in 0..2 {
                *items.lock() += 1;
                changed.notify_one();
            }
        }
    };
    let consume = || {
        let mut items = items.lock();
        changed.wait_while(&mut items, |items| *items == 0);
        *items -= 1;
    };
    let repeat = |step: &dyn Fn(u32)| {
        for round in 0..2_000 {
            step(round);
            end_of_round.wait();
        }
    };
    thread::scope(|scope| {
        scope.spawn(|| repeat(&produce));
        scope.spawn(|| repeat(&|round| produce(round + 1)));
        for _ in 0..4 {
            scope.spawn(|| repeat(&|_| consume()));
        }
    });
    assert_eq!(*items.lock(), 0);
}

#[test]
fn waiters_may_use_different_mutexes() {
    let mutexes = [Mutex::new(false), Mutex::new(false)];
    let condvar = Condvar::new();
    thread::scope(|scope| {
        for mutex in &mutexes {
            let condvar = &condvar;
            scope.spawn(move || condvar.wait_while(&mut mutex.lock(), |is_done| !*is_done));
        }
        mutexes.iter().for_each(|mutex| *mutex.lock() = true);
        condvar.notify_all();
    });
}
