//! The variables and calls that turn reports on, with good and bad values.

use std::sync::mpsc;
use std::time::Duration;
use std::{env, fs, panic, thread};

use lockset::diagnostics::{Finding, on_report, profile};
use lockset::{Condvar, Mutex};

use crate::child::{alone, running, stderr_of};
use crate::{LONG, state_of};

#[test]
fn a_bad_limit_gives_one_message() {
    let mut command = running(|| drop(Mutex::new(()).lock()));
    for bad in ["5", "soon", "0s", "-1s", "99999999999999999999999s", "5s\n\u{1b}[31m"] {
        let said = stderr_of(command.env("LOCKSET_STALL", bad));
        assert!(said.starts_with(&format!("lockset: LOCKSET_STALL={bad:?} is ignored")), "{said}");
        assert_eq!(said.lines().count(), 1, "{said}");
    }
    for good in ["", "5s", "1.5s", "250ms", "2m", " 5s\r"] {
        assert_eq!(stderr_of(command.env("LOCKSET_STALL", good)), "");
    }
}

#[test]
fn a_bad_value_for_stacks_gives_one_message() {
    let mut command = running(|| drop(Mutex::new(()).lock()));
    let said = stderr_of(command.env("LOCKSET_STACKS", "yes\n"));
    assert_eq!(said, "lockset: LOCKSET_STACKS=\"yes\\n\" is ignored: write 1 or 0\n");
    for good in ["", "0", "1"] {
        assert_eq!(stderr_of(command.env("LOCKSET_STACKS", good)), "");
    }
}

#[test]
fn each_process_can_have_a_profile_of_its_own() {
    let mut command = running(|| eprint!("{}", std::process::id()));
    let folder = tempfile::tempdir().unwrap();
    let id = stderr_of(command.current_dir(&folder).env("LOCKSET_PROFILE", "é%%p-%p%"));
    assert!(folder.path().join(format!("é%{id}-{id}%")).exists());
    assert!(folder.path().join(format!("é%{id}-{id}%.folded")).exists());
}

#[test]
fn an_unwritable_path_gives_one_message() {
    let mut command = running(|| drop(Mutex::new(()).lock()));
    let folder = tempfile::tempdir().unwrap();
    for bad in [folder.path(), &folder.path().join("missing/locks")] {
        let said = stderr_of(command.env("LOCKSET_PROFILE", bad));
        assert!(said.starts_with(&format!("lockset: cannot write the profile {bad:?}")), "{said}");
        assert_eq!(said.lines().count(), 1, "{said}");
    }
    assert_eq!(fs::read_dir(&folder).unwrap().count(), 0);
}

// Not on Windows: `process::exit` runs no exit handlers there.
#[cfg(unix)]
#[test]
fn the_exit_writes_the_profile() {
    let mut command = running(|| fs::remove_file("locks").unwrap());
    let folder = tempfile::tempdir().unwrap();
    stderr_of(command.current_dir(&folder).env("LOCKSET_PROFILE", "locks"));
    assert!(folder.path().join("locks").exists());
}

#[test]
fn the_guard_writes_the_profile_where_it_began() {
    alone(|| {
        let folder = tempfile::tempdir().unwrap();
        env::set_current_dir(&folder).unwrap();
        let guard = profile("locks");
        fs::remove_file("locks").unwrap();
        env::set_current_dir("..").unwrap();
        drop(guard);
        let table = fs::read_to_string(folder.path().join("locks")).unwrap();
        assert!(table.contains("sample"), "{table}");
        assert_eq!(fs::read_dir(&folder).unwrap().count(), 2);
    });
}

#[test]
fn a_handler_that_panics_gets_reports_until_it_is_replaced() {
    static HELD: Mutex<()> = Mutex::new(());
    const LIMIT: Duration = Duration::from_millis(30);
    alone(|| {
        thread::spawn(|| Condvar::new().wait_while(&mut Mutex::new(()).lock(), |()| true));
        let (send, reports) = mpsc::channel();
        on_report(LIMIT, move |report| {
            send.send(report.clone()).unwrap();
            panic::resume_unwind(Box::new(()));
        });
        let _held = HELD.lock();
        for name in ["deadlocked", "stuck"] {
            let is_deadlock = name == "deadlocked";
            let hang = move || {
                let own = Mutex::new(());
                let _own = own.lock();
                let _never = if is_deadlock { own.lock() } else { HELD.lock() };
            };
            thread::Builder::new().name(name.into()).spawn(hang).unwrap();
            let report = reports.recv_timeout(LONG).unwrap();
            let [waiter] = &report.cause[0].waiters[..] else { panic!("{report}") };
            assert_eq!(waiter.request.thread.name.as_deref(), Some(name));
            assert!(waiter.waited >= LIMIT);
            assert_eq!(report.finding == Finding::Deadlock, is_deadlock);
        }
        on_report(LONG, |_| {});
        assert!(reports.recv().is_err(), "the first handler is dropped");
    });
}

/// If a check took the time twice, a pause in between could make a short wait look like a hang.
#[test]
fn all_times_of_a_report_end_at_one_moment() {
    static HELD: Mutex<()> = Mutex::new(());
    alone(|| {
        let _held = HELD.lock();
        thread::spawn(|| drop(HELD.lock()));
        let held_before_the_wait = || {
            let (send, reports) = mpsc::channel();
            on_report(Duration::from_millis(10), move |report| drop(send.send(report.clone())));
            let report = reports.recv_timeout(LONG).unwrap();
            let Finding::Stuck { unchanged, .. } = report.finding else { panic!("{report}") };
            unchanged.abs_diff(report.cause[0].waiters[0].waited)
        };
        let first = held_before_the_wait();
        assert_eq!(held_before_the_wait(), first);
    });
}

#[test]
fn the_name_of_a_thread_stays_text() {
    let name = format!("a\n\u{1b}[2J\u{202e}\"{}", "€".repeat(100));
    let report = || {
        let mutex = Mutex::new(());
        let _held = mutex.lock();
        state_of(&mutex).unwrap().to_string()
    };
    let text = thread::Builder::new().name(name).spawn(report).unwrap().join().unwrap();
    assert!(text.contains(r#""a\n\u{1b}[2J\u{202e}\"€€"#), "{text}");
    assert!(text.ends_with("€\""), "{text}");
}

// Not on Windows: the test reads /proc.
#[cfg(target_os = "linux")]
#[test]
fn a_thread_starts_only_if_it_is_asked_for_and_takes_no_signals() {
    let mut command = running(|| {
        let mutex = Mutex::new(());
        let _held = (mutex.lock(), mutex.try_lock_for(Duration::ZERO), state_of(&mutex));
        let threads = || fs::read_dir("/proc/self/task").unwrap();
        eprint!("{}", threads().count());
        let read = |it: fs::DirEntry| fs::read_to_string(it.path().join("status"));
        let ours = || threads().flatten().flat_map(read).find(|it| it.contains("Name:\tlockset-"));
        if env::var_os("LOCKSET_STALL").is_none() {
            assert_eq!(ours(), None);
        } else {
            let status = crate::until(ours);
            let blocked = status.lines().find_map(|line| line.strip_prefix("SigBlk:\t")).unwrap();
            assert_ne!(u64::from_str_radix(blocked, 16).unwrap() & 1 << (libc::SIGTERM - 1), 0);
        }
    });
    // The number depends on the build: ThreadSanitizer has a thread of its own.
    let without: u32 = stderr_of(&mut command).parse().unwrap();
    assert_eq!(stderr_of(command.env("LOCKSET_STALL", "1m")), (without + 1).to_string());
}
