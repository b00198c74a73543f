//! Diagnostics see the readers of a `ReadMostlyLock`, although the lock itself does not count them.

use std::sync::Barrier;
use std::thread;

use lockset::diagnostics::{Deadlock, Mode, snapshot};
use lockset::{Mutex, ReadMostlyLock};

use crate::child::alone;
use crate::{LONG, until, until_waiters};

/// Reads so often that each thread's later reads use the table of readers.
pub(crate) fn join<T>(lock: &ReadMostlyLock<T>) {
    (0..20).for_each(|_| drop(lock.read()));
}

static ROUTES: ReadMostlyLock<()> = ReadMostlyLock::new(());
static MEETING: Barrier = Barrier::new(2);

/// Waits for a deadlock, and returns what its waiters want.
fn wishes_in_a_deadlock() -> Vec<Mode> {
    let Deadlock { locks, .. } = until(|| snapshot().deadlocks.pop());
    let mut wishes: Vec<_> =
        locks.iter().flat_map(|it| &it.waiters).map(|it| it.request.mode).collect();
    wishes.sort_by_key(|mode| *mode == Mode::Shared);
    wishes
}

#[test]
fn a_writer_that_waits_for_a_frequent_reader_is_no_holder() {
    let lock = ReadMostlyLock::new(());
    join(&lock);
    thread::scope(|scope| {
        let reader = lock.read();
        scope.spawn(|| drop(lock.write()));
        let state = until_waiters(&lock, 1);
        drop(reader);
        let held: Vec<_> = state.holders.iter().map(|it| it.request.mode).collect();
        assert_eq!(held, [Mode::Shared]);
        assert_eq!(state.waiters[0].request.mode, Mode::Exclusive);
    });
}

#[test]
fn a_writer_has_one_wait_for_a_plain_reader_and_a_frequent_one() {
    let lock = ReadMostlyLock::new(());
    let plain = lock.read();
    join(&lock);
    let frequent = lock.read();
    thread::scope(|scope| {
        scope.spawn(|| drop(lock.write()));
        let waited = || until_waiters(&lock, 1).waiters[0].waited;
        let mut longest = until(|| Some(waited()).filter(|it| it.as_millis() >= 200));
        drop(plain);
        let mut has_restarted = false;
        while !has_restarted && longest.as_millis() < 400 {
            let now = waited();
            has_restarted = now < longest;
            longest = now;
        }
        drop(frequent);
        assert!(!has_restarted);
    });
}

#[test]
fn a_write_by_a_frequent_reader_is_a_deadlock() {
    alone(|| {
        thread::spawn(|| {
            join(&ROUTES);
            let _reader = ROUTES.read();
            let _writer = ROUTES.write();
        });
        assert_eq!(wishes_in_a_deadlock(), [Mode::Exclusive]);
    });
}

#[test]
fn a_second_frequent_read_behind_a_writer_is_a_deadlock() {
    alone(|| {
        thread::spawn(|| {
            join(&ROUTES);
            let _first = ROUTES.read();
            thread::spawn(|| drop(ROUTES.write()));
            until_waiters(&ROUTES, 1);
            let _second = ROUTES.read();
        });
        assert_eq!(wishes_in_a_deadlock(), [Mode::Exclusive, Mode::Shared]);
    });
}

#[test]
fn a_cycle_through_a_frequent_reader_and_a_mutex_is_a_deadlock() {
    static LOG: Mutex<()> = Mutex::new(());
    alone(|| {
        thread::spawn(|| {
            join(&ROUTES);
            let _reader = ROUTES.read();
            MEETING.wait();
            let _log = LOG.lock();
        });
        thread::spawn(|| {
            let _log = LOG.lock();
            MEETING.wait();
            let _writer = ROUTES.write();
        });
        assert_eq!(wishes_in_a_deadlock(), [Mode::Exclusive; 2]);
    });
}

#[test]
fn a_second_frequent_read_behind_a_writer_with_a_deadline_is_no_deadlock() {
    alone(|| {
        thread::spawn(|| {
            join(&ROUTES);
            let _first = ROUTES.read();
            thread::spawn(|| drop(ROUTES.try_write_for(LONG)));
            until_waiters(&ROUTES, 1);
            let _second = ROUTES.read();
        });
        until_waiters(&ROUTES, 2);
        assert!((0..1_000).all(|_| snapshot().deadlocks.is_empty()));
    });
}
