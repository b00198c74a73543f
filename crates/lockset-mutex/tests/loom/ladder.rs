//! Tests the ladder under the model checker loom. The ladder is a series of mutexes, called stages.
//! Each stage repairs a flaw of the stage before it.
//!
//! A test under loom is called a model. All stages get the same models, most of which are in
//! `main.rs`. Some stages get additional models.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use lock_api::{Mutex, RawMutex};
use lockset_mutex::for_each_stage;
use lockset_mutex::ladder::{self, BoundedBypass, ParkingTable, ThreeState};
use lockset_mutex::sync::expire_deadlines;
use lockset_sync::explore as model;
use loom::thread;

use crate::{
    a_newcomer_beside_a_waiter_is_excluded, a_try_lock_gets_the_lock_or_changes_nothing, count,
    counter, lock_in_time, lock_times, read, three_threads_exclude_each_other,
    two_threads_exclude_each_other, two_threads_that_lock_twice,
};

fn a_try_lock_takes_only_a_free_lock<R: RawMutex>() {
    let lock = Mutex::<R, ()>::new(());
    for _ in 0..2 {
        assert!(!lock.is_locked());
        let first = lock.try_lock();
        assert!(first.is_some());
        assert!(lock.is_locked());
        assert!(lock.try_lock().is_none());
        drop(first);
        let second = lock.lock();
        assert!(lock.is_locked());
        assert!(lock.try_lock().is_none());
        drop(second);
    }
}

macro_rules! model_each {
    ($($name:ident: $Stage:ident),*) => {$(
        mod $name {
            crate::models! { super::ladder::$Stage;
                two_threads_exclude_each_other(None),
                two_threads_that_lock_twice(Some(4)),
                #[ignore = "slow: cargo xtask prove"]
                three_threads_exclude_each_other(Some(3)),
                a_try_lock_gets_the_lock_or_changes_nothing(None),
                a_newcomer_beside_a_waiter_is_excluded(Some(3)),
                a_try_lock_takes_only_a_free_lock(None),
            }
        }
    )*};
}

for_each_stage!(model_each);

/// By default, `BoundedBypass` lets other threads overtake a sleeping waiter after each of the
/// first eight unlocks. The ninth unlock hands the lock to the sleeper. No model has that many
/// unlocks. So these models lower the limit to zero or one, in order to reach the hand-over.
mod bounded_bypass_that_hands_over {
    use super::{BoundedBypass, model};

    crate::models! { BoundedBypass<0>;
        two_threads_exclude_each_other(None),
        three_threads_exclude_each_other(Some(3)),
    }
    crate::models! { BoundedBypass<1>;
        two_threads_that_lock_twice(Some(4)),
    }

    #[test]
    fn three_threads_exclude_each_other_if_every_second_unlock_hands_over() {
        model(Some(3), super::three_threads_exclude_each_other::<BoundedBypass<1>>);
    }
}

/// A waiter with a deadline either gets the lock or times out. In both cases it consumes no wake-up
/// that another waiter needs.
#[test]
fn three_state_timed_wait_leaves_no_trace() {
    model(Some(3), || {
        let counter = counter::<ThreeState>();
        let held = counter.lock();
        let staying = lock_times(&counter, 1);
        let timed = lock_in_time(&counter);
        let clock = thread::spawn(expire_deadlines);
        drop(held);
        staying.join().unwrap();
        let granted = timed.join().unwrap();
        clock.join().unwrap();
        assert_eq!(count(&counter), 1 + usize::from(granted));
    });
}

/// Like [`a_try_lock_takes_only_a_free_lock`], for deadlines. All deadlines have passed, so a
/// caller that has to wait gives up.
#[test]
fn three_state_timed_lock_takes_only_a_free_lock() {
    model(None, || {
        let lock = Mutex::<ThreeState, ()>::new(());
        assert!(!lock.is_locked());
        expire_deadlines();
        let attempts: [&dyn Fn() -> bool; 3] = [
            &|| lock.try_lock_for(Duration::from_secs(1)).is_some(),
            &|| lock.try_lock_until(Instant::now()).is_some(),
            &|| lock.try_lock().is_some(),
        ];
        for try_lock in attempts {
            assert!(try_lock());
            let held = lock.lock();
            assert!(!try_lock());
            drop(held);
        }
        // A free lock is taken even if the timeout is beyond the range of the clock.
        assert!(lock.try_lock_for(Duration::MAX).is_some());
    });
}

/// `Mcs` needs a heap node for each acquisition. The thread keeps the node for its next
/// acquisition, so the tokens that two acquisitions return must contain the same node address.
/// Otherwise, each acquisition would leak a node.
#[test]
fn mcs_reuses_its_node() {
    model(None, || {
        let lock = ladder::Mcs::INIT;
        let nodes = [(), ()].map(|()| {
            let token = lock.lock();
            let node = format!("{token:?}");
            // SAFETY: the token is that of the acquisition just made.
            unsafe { lock.unlock(token) };
            node
        });
        assert_eq!(nodes[0], nodes[1]);
    });
}

// `ParkingTable` and `BoundedBypass` keep the sleepers of all locks in one table. So an unlock has
// to find a sleeper of its own lock. `BoundedBypass` also limits how often a sleeper is overtaken.

/// Each of two locks has one sleeper, and both sleepers are in the same list of the table. The
/// model unlocks one lock and waits for that lock's sleeper. If the unlock wakes the other sleeper
/// instead, the model deadlocks.
fn an_unlock_wakes_a_sleeper_of_the_same_lock<R: RawMutex + 'static>() {
    let stays_locked = counter::<R>();
    let gets_unlocked = counter::<R>();
    let held = stays_locked.lock();
    let released = gets_unlocked.lock();
    let staying = lock_times(&stays_locked, 1);
    let served = lock_times(&gets_unlocked, 1);
    // Gives both waiters enough turns to fall asleep.
    (0..3).for_each(|_| thread::yield_now());
    drop(released);
    served.join().unwrap();
    assert_eq!(read(&held), 0, "the waiter took a held lock");
    drop(held);
    staying.join().unwrap();
}

/// One thread sleeps, and another thread overtakes the sleeper as often as the lock allows.
fn a_sleeper_is_overtaken_up_to_this_often<const BYPASSES: u32>() {
    // The maximum of `overtaken` over all schedules. This value outlives each schedule, so it
    // cannot be stored in one of loom's atomics.
    let worst = Arc::new(AtomicU32::new(0));
    let seen = Arc::clone(&worst);
    model(Some(2), move || {
        let counter = counter::<BoundedBypass<BYPASSES>>();
        // SAFETY: this only reads whether a thread sleeps.
        let has_sleepers = || unsafe { counter.raw() }.has_sleepers();
        let held = counter.lock();
        let sleeper = lock_times(&counter, 1);
        // Gives the other thread enough turns to fall asleep.
        (0..2).for_each(|_| thread::yield_now());
        let is_asleep = has_sleepers();
        drop(held);
        let mut overtaken = 0;
        while overtaken <= BYPASSES && read(&counter.lock()) == 0 {
            overtaken += 1;
        }
        if is_asleep {
            assert!(overtaken <= BYPASSES, "{overtaken} times, but {BYPASSES} are allowed");
            // Relaxed: the schedules of a model run one after the other.
            seen.fetch_max(overtaken, Ordering::Relaxed);
        }
        sleeper.join().unwrap();
        assert!(!has_sleepers(), "a sleeper is left");
    });
    // Relaxed: as above.
    assert_eq!(worst.load(Ordering::Relaxed), BYPASSES, "no schedule reached the limit");
}

#[test]
fn parking_table_wakes_a_sleeper_of_the_same_lock() {
    model(Some(2), an_unlock_wakes_a_sleeper_of_the_same_lock::<ParkingTable>);
}

#[test]
fn bounded_bypass_wakes_a_sleeper_of_the_same_lock() {
    model(Some(2), an_unlock_wakes_a_sleeper_of_the_same_lock::<BoundedBypass>);
}

#[test]
fn bounded_bypass_0_allows_no_overtaking() {
    a_sleeper_is_overtaken_up_to_this_often::<0>();
}

#[test]
fn bounded_bypass_2_allows_overtaking_twice() {
    a_sleeper_is_overtaken_up_to_this_often::<2>();
}
