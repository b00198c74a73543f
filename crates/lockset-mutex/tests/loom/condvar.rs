//! Tests the shipped condition variable together with the shipped mutex. The tests run under loom,
//! a model checker that explores the interleavings of a few threads. Each such test is called a
//! model.
//!
//! In each model, if a thread waits without a deadline, its condition eventually becomes true. So a
//! lost notification shows up as a deadlock.
//!
//! The mutex has many interleavings of its own, so most models limit the preemptions: `Some(3)`
//! allows three preemptions, and `None` allows any number.
//!
//! Loom has no clock. When a model calls `expire_deadlines`, all deadlines expire, regardless of
//! their instants.

use std::sync::Arc;
use std::time::{Duration, Instant};

use lockset_mutex::sync::{expire_deadlines, imitate_windows};
use lockset_mutex::{Bounded, Condvar, CondvarWith, Counted, HasCounts, Mutex, MutexWith};
use lockset_sync::explore as model;
use loom::thread::{self, JoinHandle};

/// A counter of passes, and a condition variable for threads that wait for a pass. Each pass lets
/// one thread through the gate.
struct Gate {
    passes: Mutex<usize>,
    changed: Condvar,
}

impl Gate {
    fn new() -> Arc<Self> {
        let gate = Self { passes: Mutex::new(0), changed: Condvar::new() };
        // Uses every atomic before it is shared, as `lockset-sync` requires under a model checker.
        // Printing the condition variable reads its atomics.
        assert!(!gate.passes.is_locked());
        drop(gate.passes.lock());
        let _ = format!("{:?}", gate.changed.raw());
        Arc::new(gate)
    }

    /// Waits for a pass, and consumes it.
    fn pass(&self) {
        let mut passes = self.passes.lock();
        self.changed.wait_while(&mut passes, |passes| *passes == 0);
        *passes -= 1;
    }

    fn start(self: &Arc<Self>, role: impl FnOnce(&Self) + 'static) -> JoinHandle<()> {
        let gate = Arc::clone(self);
        thread::spawn(move || role(&gate))
    }

    fn add_one(&self) {
        *self.passes.lock() += 1;
        self.changed.notify_one();
    }
}

#[test]
#[ignore = "slow: cargo xtask prove"]
fn no_notification_is_lost_between_unlocking_and_sleeping() {
    model(None, || {
        let gate = Gate::new();
        let waiter = gate.start(Gate::pass);
        gate.add_one();
        waiter.join().unwrap();
    });
}

#[test]
fn a_notification_with_the_mutex_locked_wakes_a_waiter() {
    model(Some(5), || {
        let gate = Gate::new();
        let waiter = gate.start(Gate::pass);
        let mut passes = gate.passes.lock();
        *passes += 1;
        gate.changed.notify_one();
        drop(passes);
        waiter.join().unwrap();
    });
}

/// Here `passes` counts the turns: one thread has its turn when the count is even, and the other
/// thread when the count is odd.
#[test]
#[ignore = "slow: cargo xtask prove"]
fn threads_take_turns() {
    const TURNS: usize = 2;
    fn play(gate: &Gate, mine: usize) {
        for turn in 0..TURNS {
            let mut passes = gate.passes.lock();
            gate.changed.wait_while(&mut passes, |passes| *passes != 2 * turn + mine);
            *passes += 1;
            drop(passes);
            gate.changed.notify_one();
        }
    }
    model(Some(3), || {
        let gate = Gate::new();
        let other = gate.start(|gate| play(gate, 1));
        play(&gate, 0);
        other.join().unwrap();
        assert_eq!(*gate.passes.lock(), 2 * TURNS);
    });
}

/// The first notification may find no waiter. The second notification must still wake the waiter
/// that has arrived since.
#[test]
#[ignore = "slow: cargo xtask prove"]
fn a_notification_without_waiters_does_not_suppress_the_next() {
    model(Some(5), || {
        let gate = Gate::new();
        let waiter = gate.start(Gate::pass);
        gate.changed.notify_one();
        gate.add_one();
        waiter.join().unwrap();
    });
}

#[test]
#[ignore = "slow: cargo xtask prove"]
fn a_waiter_is_notified_each_time_it_waits() {
    model(Some(3), || {
        let gate = Gate::new();
        let waiter = gate.start(|gate| {
            gate.pass();
            gate.pass();
        });
        gate.add_one();
        gate.add_one();
        waiter.join().unwrap();
    });
}

/// One thread notifies twice in a row. The second notification must not be skipped as a repetition
/// of the first.
#[test]
#[ignore = "slow: cargo xtask prove"]
fn each_of_two_waiters_is_notified() {
    model(Some(2), || {
        let gate = Gate::new();
        let waiters = [gate.start(Gate::pass), gate.start(Gate::pass)];
        *gate.passes.lock() += 2;
        gate.changed.notify_one();
        gate.changed.notify_one();
        waiters.into_iter().for_each(|waiter| waiter.join().unwrap());
    });
}

#[test]
#[ignore = "slow: cargo xtask prove"]
fn two_threads_notify_one_waiter() {
    model(Some(1), || {
        let gate = Gate::new();
        let notifiers = [gate.start(Gate::add_one), gate.start(Gate::add_one)];
        let mut passes = gate.passes.lock();
        gate.changed.wait_while(&mut passes, |passes| *passes < 2);
        drop(passes);
        notifiers.into_iter().for_each(|notifier| notifier.join().unwrap());
    });
}

#[test]
#[ignore = "slow: cargo xtask prove"]
fn all_waiters_are_notified_at_once() {
    model(Some(2), || {
        let gate = Gate::new();
        let waiters = [gate.start(Gate::pass), gate.start(Gate::pass)];
        *gate.passes.lock() += 2;
        gate.changed.notify_all();
        waiters.into_iter().for_each(|waiter| waiter.join().unwrap());
    });
}

/// The notifier still uses the data when the waiter wakes up.
#[test]
fn a_woken_waiter_waits_for_the_mutex() {
    model(Some(3), || {
        let gate = Gate::new();
        let waiter = gate.start(Gate::pass);
        thread::yield_now();
        let mut passes = gate.passes.lock();
        *passes += 1;
        gate.changed.notify_all();
        thread::yield_now();
        assert_eq!(*passes, 1, "the waiter has passed while the mutex was locked");
        drop(passes);
        waiter.join().unwrap();
    });
}

/// `notify_all` wakes one sleeper, which wakes the other. The notifier waits next, for a
/// notification that comes only when both have passed.
#[test]
fn notify_all_wakes_all_earlier_waiters_and_no_later_one() {
    model(Some(1), || {
        let gate = Gate::new();
        let pass = |gate: &Gate| {
            let mut passes = gate.passes.lock();
            gate.changed.wait_while(&mut passes, |passes| *passes == 0);
            *passes -= 1;
            if *passes == 0 {
                gate.changed.notify_one();
            }
        };
        let waiters = [gate.start(pass), gate.start(pass)];
        thread::yield_now();
        let mut passes = gate.passes.lock();
        *passes += 2;
        gate.changed.notify_all();
        gate.changed.wait(&mut passes);
        assert_eq!(*passes, 0, "the notifier was woken by its own notification");
        drop(passes);
        waiters.into_iter().for_each(|waiter| waiter.join().unwrap());
    });
}

/// The deadlines pass after the notification, but perhaps before any waiter has run again.
#[test]
fn no_waiter_times_out_after_notify_all() {
    model(Some(1), || {
        let gate = Gate::new();
        let untimed = gate.start(Gate::pass);
        let timed = gate.start(|gate| {
            let mut passes = gate.passes.lock();
            if *passes == 0 {
                let waited = gate.changed.wait_until(&mut passes, Instant::now());
                assert!(!waited.timed_out(), "the waiter was notified in time");
            }
        });
        thread::yield_now();
        *gate.passes.lock() += 2;
        gate.changed.notify_all();
        expire_deadlines();
        untimed.join().unwrap();
        timed.join().unwrap();
    });
}

/// The waiter with a deadline may leave at any step of `notify_all`.
#[test]
#[ignore = "slow: cargo xtask prove"]
fn a_waiter_that_gives_up_strands_no_moved_sleeper() {
    model(Some(2), || {
        let gate = Gate::new();
        let timed = gate.start(|gate| {
            gate.changed.wait_until(&mut gate.passes.lock(), Instant::now());
        });
        thread::yield_now();
        let staying = gate.start(Gate::pass);
        thread::yield_now();
        *gate.passes.lock() += 1;
        expire_deadlines();
        gate.changed.notify_all();
        timed.join().unwrap();
        staying.join().unwrap();
    });
}

#[test]
fn a_timed_wait_ends_at_its_deadline() {
    model(None, || {
        let gate = Gate::new();
        let clock = thread::spawn(expire_deadlines);
        let mut passes = gate.passes.lock();
        let deadline = Instant::now();
        let waited = gate.changed.wait_while_until(&mut passes, |passes| *passes == 0, deadline);
        assert!(waited.timed_out(), "the wait reported no timeout");
        let timeout = Duration::from_secs(1);
        let waited = gate.changed.wait_while_for(&mut passes, |passes| *passes == 0, timeout);
        assert!(waited.timed_out(), "the wait for a duration reported no timeout");
        drop(passes);
        clock.join().unwrap();
    });
}

/// Before a notification tries to wake a thread, it changes the word on which the waiters sleep. So
/// if the word is unchanged, no notification has tried to wake a thread.
#[test]
fn a_notification_without_waiters_changes_nothing() {
    model(None, || {
        let gate = Gate::new();
        let before = format!("{:?}", gate.changed.raw());
        gate.changed.notify_one();
        gate.changed.notify_all();
        assert_eq!(format!("{:?}", gate.changed.raw()), before);
    });
}

#[test]
#[ignore = "slow: cargo xtask prove"]
fn a_waiter_that_gives_up_consumes_no_notification() {
    model(Some(1), || {
        let gate = Gate::new();
        let staying = gate.start(Gate::pass);
        let notifier = gate.start(|gate| {
            *gate.passes.lock() += 1;
            expire_deadlines();
            gate.changed.notify_one();
        });
        let mut passes = gate.passes.lock();
        let waited = gate.changed.wait_until(&mut passes, Instant::now());
        drop(passes);
        if !waited.timed_out() {
            // This wait may have consumed the wake-up that the other waiter needs.
            gate.changed.notify_one();
        }
        staying.join().unwrap();
        notifier.join().unwrap();
    });
}

/// A waiter may give up just before a notification wakes it. If it waits again, the next
/// notification must wake it.
#[test]
fn a_waiter_that_gave_up_is_notified_when_it_waits_again() {
    model(Some(3), || {
        let gate = Gate::new();
        let waiter = gate.start(|gate| {
            let mut passes = gate.passes.lock();
            gate.changed.wait_until(&mut passes, Instant::now());
            gate.changed.wait_while(&mut passes, |passes| *passes == 0);
        });
        let clock = thread::spawn(expire_deadlines);
        gate.changed.notify_one();
        gate.add_one();
        waiter.join().unwrap();
        clock.join().unwrap();
    });
}

/// The first waiter stays in the system's list for a moment after `notify_all`. So the system may
/// waste the wake-up of `notify_one` on it, while the second waiter sleeps.
#[test]
#[ignore = "slow: cargo xtask prove"]
fn a_wasted_wake_up_does_not_suppress_the_next_notification() {
    model(Some(1), || {
        imitate_windows();
        let gate = Gate::new();
        let first = gate.start(Gate::pass);
        thread::yield_now();
        gate.changed.notify_all();
        let second = gate.start(Gate::pass);
        thread::yield_now();
        gate.changed.notify_one();
        *gate.passes.lock() += 2;
        gate.changed.notify_all();
        first.join().unwrap();
        second.join().unwrap();
    });
}

/// Like a [`Gate`], with a mutex that counts how often its waiters sleep.
type CountedGate = (MutexWith<Counted<Bounded>, usize>, CondvarWith<Counted<Bounded>>);

/// Creates a gate, and starts a thread that waits there for a pass, and consumes it.
fn counted_gate() -> (Arc<CountedGate>, JoinHandle<()>) {
    let gate = Arc::new(CountedGate::default());
    // As in `Gate::new`.
    drop(gate.0.lock());
    let _ = format!("{:?}", gate.1.raw());
    let shared = Arc::clone(&gate);
    let waiter = thread::spawn(move || {
        let (passes, changed) = &*shared;
        let mut passes = passes.lock();
        changed.wait_while(&mut passes, |passes| *passes == 0);
        *passes -= 1;
    });
    thread::yield_now();
    (gate, waiter)
}

/// The notifier locks again and again, and the waiter runs only while the mutex is held, as on a
/// single processor. The notifier has one more section, and then it is the waiter's turn.
#[test]
fn a_notified_waiter_lets_the_notifier_go_on_but_does_not_starve() {
    model(Some(0), || {
        let (gate, waiter) = counted_gate();
        let (mutex, changed) = &*gate;
        let mut passes = mutex.lock();
        *passes += 1;
        changed.notify_one();
        thread::yield_now();
        drop(passes);

        let passes = mutex.lock();
        assert_eq!(*passes, 1, "the waiter has reserved the mutex before its first sleep");
        thread::yield_now();
        drop(passes);

        assert_eq!(*mutex.lock(), 0, "the waiter was overtaken again");
        waiter.join().unwrap();
    });
}

/// Whatever the schedule, the waiter has reserved the mutex before it sleeps for the second time.
#[test]
fn no_thread_overtakes_a_notified_waiter_that_sleeps_again() {
    model(Some(3), || {
        let (gate, waiter) = counted_gate();
        let (mutex, changed) = &*gate;
        let mut passes = mutex.lock();
        let earlier_sleeps = mutex.counts().parks;
        *passes += 1;
        changed.notify_one();
        thread::yield_now();
        drop(passes);
        if let Some(passes) = mutex.try_lock() {
            thread::yield_now();
            let is_owed = mutex.counts().parks - earlier_sleeps >= 2;
            drop(passes);
            if let Some(passes) = mutex.try_lock() {
                assert!(!is_owed || *passes == 0, "the waiter was overtaken");
            }
        }
        waiter.join().unwrap();
    });
}
