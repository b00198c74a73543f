//! `LOCKSET_STACKS` leads from a helper to the program's line, and disturbs no lock.

use std::sync::mpsc;
use std::time::Duration;
use std::{mem, thread};

use lockset::diagnostics::{Finding, Report, on_report, snapshot};
use lockset::{AsyncMutex, Condvar, Mutex, RwLock, Semaphore, block_on};

use crate::child::{alone, running, stderr_of};
use crate::{LONG, forever, nap, until, until_waiters};

/// Runs `program` with stacks, in a process of its own.
pub(crate) fn with_stacks(program: impl FnOnce()) {
    assert_eq!(stderr_of(running(program).env("LOCKSET_STACKS", "1")), "");
}

/// Returns a function that waits for the next report.
pub(crate) fn reports() -> impl Fn() -> Report {
    let (send, reports) = mpsc::channel();
    on_report(Duration::from_millis(100), move |report| drop(send.send(report.clone())));
    move || reports.recv_timeout(LONG).unwrap()
}

/// Checks that the stacks in `text` name `function`, and only frames of the tests.
#[track_caller]
pub(crate) fn assert_calls(text: &str, function: &str) {
    // The build for Wine is stripped.
    if cfg!(windows) && !text.contains("      in ") {
        return assert!(text.contains("debug = \"line-tables-only\""), "{text}");
    }
    let frames: Vec<_> = text.lines().filter_map(|line| line.strip_prefix("      in ")).collect();
    assert!(frames.iter().any(|frame| frame.contains(function)), "{text}");
    assert!(!text.contains("no line tables"), "{text}");
    for frame in frames {
        assert!(frame.replace('\\', "/").contains("tests/all/"), "{frame} in {text}");
    }
}

static BOOK: RwLock<()> = RwLock::new(());

fn edit(with: fn()) {
    let _writer = BOOK.write();
    with();
}

fn edit_twice() {
    edit(|| edit(|| {}));
}

#[test]
fn a_report_with_only_one_line_suggests_stacks() {
    alone(|| {
        thread::spawn(edit_twice);
        let text = reports()().to_string();
        assert!(text.ends_with("LOCKSET_STACKS=1 shows their callers."), "{text}");
        assert!(!text.contains("edit_twice"), "{text}");
    });
}

#[test]
fn a_deadlock_in_a_helper_names_its_caller() {
    with_stacks(|| {
        thread::spawn(edit_twice);
        let text = reports()().to_string();
        assert_calls(&text, "edit_twice");
        assert!(!text.contains("LOCKSET_STACKS"), "{text}");
    });
}

#[test]
fn each_caller_of_a_line_is_named_for_threads_and_tasks() {
    static POOL: Semaphore = Semaphore::new(1);
    static LOG: AsyncMutex<()> = AsyncMutex::new(());
    fn connect() {
        drop(POOL.acquire(1));
    }
    fn import() {
        connect();
    }
    fn export() {
        connect();
    }
    with_stacks(|| {
        let _held = (POOL.acquire(1), LOG.try_lock());
        [import, export, export].into_iter().for_each(|job| drop(thread::spawn(job)));
        until_waiters(&POOL, 3);
        let text = snapshot().to_string();
        assert_calls(&text, "import");
        assert_calls(&text, "export");
        assert!(text.matches("    or\n").count() <= 1, "equal stacks are shown once: {text}");

        let runtime = tokio::runtime::Runtime::new().unwrap();
        runtime.spawn(async { drop(LOG.lock().await) });
        thread::spawn(|| drop(block_on(LOG.lock())));
        until_waiters(&LOG, 2);
        assert_calls(&snapshot().to_string(), "each_caller_of_a_line");
        mem::forget(runtime);
    });
}

#[test]
fn a_waiter_that_has_given_up_keeps_its_stack() {
    static HELD: Mutex<()> = Mutex::new(());
    fn impatient() {
        drop(HELD.try_lock_for(Duration::ZERO));
        nap(10);
    }
    with_stacks(|| {
        let _held = HELD.lock();
        forever(impatient);
        assert_calls(&reports()().to_string(), "impatient");
    });
}

#[test]
fn a_stack_outlasts_many_later_waits() {
    with_stacks(|| {
        thread::spawn(edit_twice);
        until_waiters(&BOOK, 1);
        let mutex = Mutex::new(());
        let held = mutex.lock();
        (0..3_000).for_each(|_| assert!(mutex.try_lock_for(Duration::ZERO).is_none()));
        drop(held);
        assert_calls(&snapshot().to_string(), "edit_twice");
    });
}

#[test]
fn each_line_with_waiters_of_a_condvar_has_its_own_report() {
    static JOBS: Mutex<()> = Mutex::new(());
    static FILLED: Condvar = Condvar::new();
    fn idle_worker() {
        FILLED.wait(&mut JOBS.lock());
    }
    with_stacks(|| {
        let next = reports();
        (0..3).for_each(|_| forever(idle_worker));
        let report = next();
        assert_eq!(report.finding, Finding::Idle);
        assert_calls(&report.to_string(), "idle_worker");
        FILLED.notify_all();
        forever(|| FILLED.wait(&mut JOBS.lock()));
        let line = line!() - 1;
        // On a slow machine, the first workers may be idle for long enough to be reported again.
        until(|| next().idle.iter().any(|it| it.request.location.line() == line).then_some(()));

        // A thread that is stuck on its way back to the mutex still has its stack.
        let _held = JOBS.lock();
        FILLED.notify_all();
        let report = until(|| Some(next()).filter(|it| it.finding != Finding::Idle));
        assert!(matches!(report.finding, Finding::Stuck { .. }), "{report}");
        assert_calls(&report.to_string(), "idle_worker");
    });
}

// Not on Windows: only Linux wakes its sleepers in order.
#[cfg(target_os = "linux")]
#[test]
fn waiters_keep_their_order_while_their_stacks_are_shown() {
    use lockset::FairMutex;

    use crate::until;

    static ORDER: FairMutex<Vec<usize>> = FairMutex::new(Vec::new());
    fn line_up(nth: usize) {
        ORDER.lock().push(nth);
    }
    with_stacks(|| {
        let held = ORDER.lock();
        forever(|| drop(snapshot().to_string()));
        let arrive = |nth| {
            let (send, id) = mpsc::channel();
            let thread = thread::spawn(move || {
                send.send(std::fs::canonicalize("/proc/thread-self").unwrap()).unwrap();
                line_up(nth);
            });
            let status = id.recv().unwrap().join("stat");
            until_waiters(&ORDER, nth + 1);
            until(|| std::fs::read_to_string(&status).unwrap().find(") S "));
            thread
        };
        let threads: Vec<_> = (0..12).map(arrive).collect();
        assert_calls(&reports()().to_string(), "line_up");
        drop(held);
        threads.into_iter().for_each(|thread| thread.join().unwrap());
        assert!(ORDER.lock().is_sorted());
    });
}
