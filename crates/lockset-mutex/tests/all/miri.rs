//! Tests that are small enough for Miri, and use no call that it lacks. The nightly workflow runs
//! them there.

use std::thread;
use std::time::Duration;

use lockset_mutex::{
    Asymmetric, Barging, Bounded, Condvar, Fifo, Mutex, MutexWith, Policy, RwLock,
};

const THREADS: u32 = 3;
const MOMENT: Duration = Duration::from_millis(10);

fn in_threads(work: impl Fn() + Sync) {
    thread::scope(|scope| {
        for _ in 0..THREADS {
            scope.spawn(&work);
        }
    });
}

/// Adds one, and lets other threads run between the read and the write.
fn add_one(count: &mut u32) {
    let seen = *count;
    thread::yield_now();
    *count = seen + 1;
}

#[test]
fn waiters_of_a_mutex_time_out_or_take_turns() {
    fn with<P: Policy>() {
        let count = MutexWith::<P, _>::new(0);
        let guard = count.lock();
        in_threads(|| assert!(count.try_lock_for(MOMENT).is_none()));
        drop(guard);
        in_threads(|| add_one(&mut count.lock()));
        assert_eq!(count.into_inner(), THREADS);
    }
    with::<Bounded>();
    with::<Barging>();
    with::<Fifo>();
    with::<Asymmetric<Bounded>>();
}

#[test]
fn writers_time_out_or_take_turns_with_readers() {
    let count = RwLock::new(0);
    let reader = count.read();
    in_threads(|| assert!(count.try_write_for(MOMENT).is_none()));
    drop(reader);
    in_threads(|| {
        add_one(&mut count.write());
        assert_ne!(*count.read(), 0);
    });
    assert_eq!(count.into_inner(), THREADS);
}

#[test]
fn threads_meet_at_a_condition_variable() {
    let arrived = Mutex::new(0);
    let changed = Condvar::new();
    in_threads(|| {
        let mut arrived = arrived.lock();
        *arrived += 1;
        changed.notify_all();
        changed.wait_while(&mut arrived, |arrived| *arrived < THREADS);
        assert_eq!(*arrived, THREADS);
    });
}
