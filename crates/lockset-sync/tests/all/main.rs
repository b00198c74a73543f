//! Tests sleeping and waking on the real machine: the tests use the system's futex. On systems
//! without one, or with `--cfg lockset_portable`, they use the portable replacement.
//!
//! The locks also have *models*, which are tests that run under a model checker. The models check
//! that no wake-up is lost. The tests here check that the system behaves as the models assume.

use std::sync::atomic::Ordering::{Acquire, Release};
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use lockset_sync::{Parker, Waited, Word, current, has_passed, park};

/// Returns a deadline that is reached only if the test fails.
fn far() -> Option<Instant> {
    Some(Instant::now() + Duration::from_secs(60))
}

#[test]
fn a_changed_word_prevents_the_sleep() {
    let word = Word::new(1);
    assert_eq!(word.wait(0, None), Waited::Woken);
    // The test checks only that the call returns, because not every system reports what ended the
    // wait.
    let _ = word.wait_among(1, 0, None);
}

#[test]
fn a_sleep_ends_at_its_deadline_and_not_before() {
    let word = Word::new(0);
    let deadline = Instant::now() + Duration::from_millis(5);
    // A sleep may end spuriously.
    while word.wait(0, Some(deadline)) == Waited::Woken {}
    assert!(has_passed(deadline));
    assert_eq!(Parker::new().park(Some(deadline)), Waited::TimedOut);
    park(Some(deadline));
}

#[test]
fn a_wake_up_ends_a_sleep() {
    let word = Word::new(0);
    thread::scope(|scope| {
        let sleeper = scope.spawn(|| {
            // Acquire pairs with the Release below, as it would in a lock that uses the word.
            while word.load(Acquire) == 0 {
                assert_eq!(word.wait(0, far()), Waited::Woken);
            }
        });
        // Release pairs with the Acquire above.
        word.store(1, Release);
        word.wake(1);
        sleeper.join().unwrap();
    });
}

#[test]
fn waking_without_sleepers_returns_false() {
    let word = Word::new(0);
    assert!(!word.wake_among(u32::MAX, 1));
}

#[test]
fn a_changed_word_is_no_timeout_even_after_the_deadline() {
    assert_eq!(Word::new(1).wait(0, Some(Instant::now())), Waited::Woken);
}

#[test]
fn a_thread_with_a_deadline_is_woken_as_a_timed_sleeper() {
    let word = Word::new(0);
    thread::scope(|scope| {
        let sleeper = scope.spawn(|| word.wait(0, far()));
        while !sleeper.is_finished() {
            word.address().wake_timed_sleepers();
            thread::yield_now();
        }
        assert_eq!(sleeper.join().unwrap(), Waited::Woken);
    });
}

#[test]
fn a_park_after_an_unpark_returns_at_once() {
    let parker = Parker::new();
    parker.unpark();
    assert_eq!(parker.park(None), Waited::Woken);
}

#[test]
fn another_thread_can_unpark_a_parker() {
    thread::scope(|scope| {
        let (send, receive) = mpsc::channel();
        scope.spawn(move || {
            let parker: Arc<Parker> = receive.recv().unwrap();
            parker.unpark();
        });
        let parker = Arc::new(Parker::new());
        send.send(Arc::clone(&parker)).unwrap();
        assert_eq!(parker.park(far()), Waited::Woken);
    });
}

#[test]
fn a_parked_thread_is_woken_even_if_the_unpark_comes_first() {
    let me = current();
    let deadline = far();
    me.unpark();
    park(deadline);
    thread::spawn(move || me.unpark());
    park(deadline);
    assert!(!deadline.is_some_and(has_passed));
}

// Not on Windows: the test pins a thread by a system call of Linux.
#[cfg(target_os = "linux")]
#[test]
fn a_pinned_thread_spins_if_the_process_has_other_processors() {
    use rustix::thread::{CpuSet, sched_getaffinity, sched_getcpu, sched_setaffinity};

    let has_others = sched_getaffinity(None).unwrap().count() > 1;
    let pinned = thread::spawn(|| {
        let mut one = CpuSet::new();
        one.set(sched_getcpu());
        sched_setaffinity(None, &one).unwrap();
        lockset_sync::may_spin()
    });
    assert_eq!(pinned.join().unwrap(), has_others);
    assert_eq!(lockset_sync::may_spin(), has_others);
}
