//! An earlier report hides no later hang, and idle workers do not flood the log.

use std::sync::mpsc;
use std::thread;

use lockset::diagnostics::{Finding, Report, snapshot};
use lockset::{Condvar, Mutex, MutexGuard, Semaphore};

use crate::child::alone;
use crate::reports::{BRIEF, GENEROUS, LIMIT, Reports, keep, requests};
#[cfg(not(windows))]
use crate::stacks::assert_calls;
use crate::stacks::with_stacks;
use crate::{LONG, forever, until, until_waiters};

static JOBS: Mutex<()> = Mutex::new(());
static STATE: Mutex<()> = Mutex::new(());
static CACHE: Mutex<()> = Mutex::new(());

/// A helper that gives all its callers the same line.
fn lock(mutex: &Mutex<()>) -> MutexGuard<'_, ()> {
    mutex.lock()
}

/// Stands for a worker that locks a shared receiver, and gets no job.
fn worker() {
    keep(lock(&JOBS), LONG.as_millis() as u64);
}

/// Starts three workers, and takes their report.
fn idle_pool() -> Reports {
    (0..3).for_each(|_| forever(worker));
    until_waiters(&JOBS, 2);
    let reports = Reports::after(LIMIT);
    reports.next();
    reports
}

/// Starts a thread that holds `outer` and waits for the workers, and one that waits for `outer`.
fn hang_behind_the_pool(outer: &'static Mutex<()>) {
    thread::spawn(|| drop((lock(outer), lock(&JOBS))));
    until(|| outer.is_locked().then_some(()));
    thread::spawn(|| drop(lock(outer)));
}

fn has_waiter_at(report: &Report, line: u32) -> bool {
    let mut waiters = report.cause.iter().chain(&report.behind).flat_map(|lock| &lock.waiters);
    waiters.any(|waiter| waiter.request.location.line() == line)
}

#[test]
fn a_wait_at_a_new_line_behind_an_idle_pool_has_one_report() {
    alone(|| {
        let reports = idle_pool();
        thread::spawn(|| drop(JOBS.lock()));
        reports.news(|it| has_waiter_at(it, line!() - 1));
        reports.has_no_more();
    });
}

#[test]
fn waits_that_time_out_behind_an_idle_pool_have_one_report() {
    alone(|| {
        let reports = idle_pool();
        requests(|| drop(JOBS.try_lock_for(BRIEF)));
        reports.news(|it| has_waiter_at(it, line!() - 1));
        reports.has_no_more();
    });
}

#[test]
fn locks_behind_an_idle_pool_are_reported_although_all_lines_are_the_same() {
    alone(|| {
        let reports = idle_pool();
        hang_behind_the_pool(&STATE);
        reports.news(|it| it.behind.len() == 1);
        hang_behind_the_pool(&CACHE);
        reports.news(|it| it.behind.len() == 2);
        reports.has_no_more();
    });
}

// Not on Windows: the build for Wine is stripped, so all its stacks look the same.
#[cfg(not(windows))]
#[test]
fn a_new_stack_behind_an_idle_pool_is_reported() {
    fn shut_down() {
        drop(lock(&JOBS));
    }
    with_stacks(|| {
        let reports = idle_pool();
        thread::spawn(shut_down);
        assert_calls(&reports.news(|_| true).to_string(), "shut_down");
        forever(worker);
        until_waiters(&JOBS, 4);
        reports.has_no_more();
    });
}

#[test]
fn an_idle_pool_that_grows_has_one_report() {
    alone(|| {
        let reports = idle_pool();
        (0..20).for_each(|_| forever(worker));
        until_waiters(&JOBS, 22);
        reports.has_no_more();
    });
}

#[test]
fn many_reports_of_one_lock_do_not_delay_another_lock_at_its_line() {
    alone(|| {
        let reports = Reports::after(LIMIT);
        let hold = |mutex: &'static Mutex<()>| {
            let held = lock(mutex);
            let waiter = thread::spawn(|| drop(lock(mutex)));
            (held, waiter, until_waiters(mutex, 1).id)
        };
        for _ in 0..5 {
            let (held, waiter, _) = hold(&JOBS);
            reports.news(|it| it.finding != Finding::Busy);
            drop(held);
            waiter.join().unwrap();
        }
        let _idle = hold(&JOBS);
        let (_held, _, state) = hold(&STATE);
        assert_eq!(reports.news(|it| it.finding != Finding::Busy).cause[0].id, state);
    });
}

#[test]
fn a_stuck_lock_behind_a_reported_busy_one_is_reported() {
    static TOKENS: Semaphore = Semaphore::new(1);
    fn take() {
        keep(TOKENS.acquire(1), 100);
    }
    alone(|| {
        let reports = Reports::after(GENEROUS);
        // The queue takes 10 s, so a holder that joins it stays for that long. Two checks have to
        // see this holder, and the pause before each of them can last for 2 s.
        (0..100).for_each(|_| forever(take));
        reports.news(|it| it.finding == Finding::Busy);
        thread::spawn(|| {
            let _state = STATE.lock();
            take();
        });
        until(|| STATE.is_locked().then_some(()));
        thread::spawn(|| drop(STATE.lock()));
        reports.news(|it| has_waiter_at(it, line!() - 1));
    });
}

#[test]
fn a_deadlock_is_reported_after_its_lock_was_called_stuck() {
    alone(|| {
        let reports = Reports::after(LIMIT);
        let (send, signal) = mpsc::channel();
        thread::spawn(move || {
            let _state = lock(&STATE);
            signal.recv().unwrap();
            drop(lock(&CACHE));
        });
        until(|| STATE.is_locked().then_some(()));
        thread::spawn(|| drop((lock(&CACHE), lock(&STATE))));
        reports.news(|it| matches!(it.finding, Finding::Stuck { .. }));
        send.send(()).unwrap();
        assert_eq!(reports.next().finding, Finding::Deadlock);
    });
}

static CHANGED: [Condvar; 2] = [const { Condvar::new() }; 2];

// Not on Windows: the build for Wine is stripped, so all its stacks look the same.
#[cfg(not(windows))]
#[test]
fn each_caller_of_a_helper_has_its_own_report_of_a_condvar() {
    fn idle_worker() {
        CHANGED[0].wait(&mut lock(&JOBS));
    }
    fn shut_down() {
        CHANGED[1].wait(&mut lock(&JOBS));
    }
    with_stacks(|| {
        let reports = Reports::after(LIMIT);
        forever(idle_worker);
        assert_calls(&reports.next().to_string(), "idle_worker");
        forever(shut_down);
        assert_calls(&reports.news(|_| true).to_string(), "shut_down");
        reports.has_no_more();
    });
}

#[test]
fn a_condvar_of_another_mutex_is_reported_although_the_stack_is_the_same() {
    with_stacks(|| {
        let reports = Reports::after(LIMIT);
        for (mutex, changed) in [&JOBS, &STATE].into_iter().zip(&CHANGED) {
            forever(|| changed.wait(&mut lock(mutex)));
            assert_eq!(reports.news(|_| true).idle.len(), 1);
        }
        reports.has_no_more();
    });
}

#[test]
fn a_later_wait_is_reported_although_its_stack_and_its_mutex_are_the_same() {
    with_stacks(|| {
        let reports = Reports::after(LIMIT);
        forever(|| CHANGED[0].wait(&mut lock(&JOBS)));
        reports.next();
        CHANGED[0].notify_one();
        assert!(reports.news(|_| true).idle[0].waited >= 2 * LIMIT);
        reports.has_no_more();
    });
}

/// Starts a worker that waits on a `Condvar` of its own. All such workers have the same stack.
fn start_idle_worker() {
    forever(|| Condvar::new().wait(&mut Mutex::new(()).lock()));
}

#[test]
fn idle_workers_with_a_condvar_each_have_one_report() {
    with_stacks(|| {
        (0..8).for_each(|_| start_idle_worker());
        // A worker that has started late is not yet due for a report.
        let are_due = || snapshot().idle.iter().filter(|it| it.waited >= LIMIT).count() == 8;
        until(|| are_due().then_some(()));
        let reports = Reports::after(LIMIT);
        assert_eq!(reports.next().idle.len(), 8);
        reports.has_no_more();
    });
}

#[test]
fn a_further_idle_worker_is_reported_alone_after_twice_the_limit() {
    with_stacks(|| {
        let reports = Reports::after(LIMIT);
        start_idle_worker();
        reports.next();
        start_idle_worker();
        let report = reports.next();
        assert_eq!(report.idle.len(), 1, "{report}");
        assert!(report.idle[0].waited >= 2 * LIMIT, "{report}");
        reports.has_no_more();
    });
}
