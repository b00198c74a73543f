//! Tests each way to wait on a condition variable, with intact and with poisoned data.

use std::thread;
use std::time::{Duration, Instant};

use super::poisoning::panic_with;
use super::sync::{Condvar, Mutex, MutexGuard};

const BRIEF: Duration = Duration::from_millis(5);

/// Calls `wait` while another thread changes the data to `true`, ends its section by `unlock`, and
/// notifies. That thread gets the mutex only when this one waits.
fn notified(unlock: fn(MutexGuard<'_, bool>), wait: impl FnOnce(&Condvar, MutexGuard<'_, bool>)) {
    let is_ready = Mutex::new(false);
    let changed = Condvar::new();
    thread::scope(|scope| {
        let guard = is_ready.lock().unwrap();
        scope.spawn(|| {
            let mut guard = is_ready.lock().unwrap();
            *guard = true;
            unlock(guard);
            changed.notify_one();
        });
        wait(&changed, guard);
    });
}

fn unlock(guard: MutexGuard<'_, bool>) {
    drop(guard);
}

fn poison(guard: MutexGuard<'_, bool>) {
    panic_with(|| guard);
}

#[test]
fn a_notification_ends_each_kind_of_wait() {
    notified(unlock, |changed, mut is_ready| {
        while !*is_ready {
            is_ready = changed.wait(is_ready).unwrap();
        }
    });
    notified(unlock, |changed, guard| assert!(*changed.wait_while(guard, |it| !*it).unwrap()));
    for timeout in [Duration::from_secs(3600), Duration::MAX] {
        notified(unlock, |changed, guard| {
            assert!(!changed.wait_timeout(guard, timeout).unwrap().1.timed_out());
        });
        notified(unlock, |changed, guard| {
            let (is_ready, result) = changed.wait_timeout_while(guard, timeout, |it| !*it).unwrap();
            assert!(*is_ready);
            assert!(!result.timed_out());
        });
    }
}

#[test]
fn notify_all_ends_all_waits() {
    static ARRIVED: Mutex<u32> = Mutex::new(0);
    static CHANGED: Condvar = Condvar::new();
    let meet = || {
        let mut arrived = ARRIVED.lock().unwrap();
        *arrived += 1;
        if *arrived == 6 {
            CHANGED.notify_all();
        }
        *CHANGED.wait_while(arrived, |arrived| *arrived < 6).unwrap()
    };
    let threads = [(); 6].map(|()| thread::spawn(meet));
    assert_eq!(threads.map(|thread| thread.join().unwrap()), [6; 6]);
}

/// Any one wait may end spuriously.
#[test]
fn a_wait_without_a_notification_times_out_and_holds_the_mutex_again() {
    let mutex = Mutex::new(());
    let changed = Condvar::default();
    changed.notify_one();
    for timeout in [Duration::ZERO, BRIEF] {
        assert!((0..20).any(|_| {
            let (_guard, result) = changed.wait_timeout(mutex.lock().unwrap(), timeout).unwrap();
            assert!(mutex.try_lock().is_err());
            result.timed_out()
        }));
    }
}

#[test]
fn a_condition_that_stays_true_times_out_after_the_whole_timeout() {
    let mutex = Mutex::new(());
    let start = Instant::now();
    let result = Condvar::new().wait_timeout_while(mutex.lock().unwrap(), BRIEF, |()| true);
    let (_guard, result) = result.unwrap();
    assert!(start.elapsed() >= BRIEF);
    assert!(result.timed_out());
    assert_eq!(result, result.clone());
    assert_eq!(format!("{result:?}"), "WaitTimeoutResult(true)");
}

#[test]
fn a_condition_that_turns_false_is_no_timeout_however_late() {
    let checks = Mutex::new(0);
    let changed = Condvar::new();
    let at_once = changed.wait_timeout_while(checks.lock().unwrap(), Duration::ZERO, |_| false);
    let (guard, result) = at_once.unwrap();
    assert!(!result.timed_out());

    let is_first = |checks: &mut u32| {
        *checks += 1;
        *checks == 1
    };
    let (checks, result) = changed.wait_timeout_while(guard, BRIEF, is_first).unwrap();
    // A thread that was kept from running for the whole timeout checks only once.
    assert_eq!(result.timed_out(), *checks == 1);
}

#[test]
fn each_kind_of_wait_reports_a_panic_that_happened_meanwhile() {
    let timeout = Duration::from_secs(3600);
    notified(poison, |changed, mut guard| {
        let error = loop {
            match changed.wait(guard) {
                Ok(again) => guard = again,
                Err(error) => break error,
            }
            assert!(!*guard, "the poison was missed");
        };
        assert!(*error.into_inner());
    });
    notified(poison, |changed, guard| {
        assert!(*changed.wait_while(guard, |_| true).unwrap_err().into_inner());
    });
    notified(poison, |changed, guard| {
        let error = changed.wait_timeout_while(guard, timeout, |_| true).unwrap_err();
        let (is_ready, result) = error.into_inner();
        assert!(*is_ready);
        assert!(!result.timed_out());
    });
}

#[test]
fn only_a_call_that_waits_reports_an_earlier_panic() {
    let mutex = Mutex::new(());
    let changed = Condvar::new();
    panic_with(|| mutex.lock());
    let guard = mutex.lock().unwrap_err().into_inner();
    let guard = changed.wait_while(guard, |()| false).unwrap();
    let (guard, _) = changed.wait_timeout_while(guard, BRIEF, |()| false).unwrap();
    assert!(changed.wait_timeout(guard, Duration::ZERO).is_err());
}

#[test]
fn a_panic_after_a_wait_poisons_the_mutex() {
    let mutex = Mutex::new(());
    panic_with(|| Condvar::new().wait_timeout(mutex.lock().unwrap(), Duration::ZERO));
    assert!(mutex.is_poisoned());
}

#[test]
#[allow(deprecated, reason = "old programs still call it")]
fn a_wait_in_milliseconds_returns_whether_it_was_notified() {
    notified(unlock, |changed, guard| assert!(changed.wait_timeout_ms(guard, u32::MAX).unwrap().1));

    let mutex = Mutex::new(());
    let changed = Condvar::new();
    panic_with(|| mutex.lock());
    assert!((0..20).any(|_| {
        let guard = mutex.lock().unwrap_err().into_inner();
        !changed.wait_timeout_ms(guard, 1).unwrap_err().into_inner().1
    }));
}

#[test]
fn a_condvar_prints_no_state() {
    assert_eq!(format!("{:?}", Condvar::new()), "Condvar { .. }");
}
