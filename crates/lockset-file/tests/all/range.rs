//! Locks on ranges of bytes. Threads and tasks wait for ranges that other processes hold, and some
//! of these waiters give up. A *helper* thread sleeps in the kernel on behalf of a task, or on
//! behalf of a thread that has a deadline.

// Not on Windows: only Linux has locks of ranges.
#![cfg(target_os = "linux")]

use std::ops::Bound;
use std::path::Path;
use std::time::Duration;
use std::{fs, thread};

use lockset_api::{Deadline, ErrorKind, Optional, block_on};
use lockset_conformance::alone;
use lockset_file::{FileLock, Mode, RangeGuard, RangeLock};

use crate::{Peer, helpers, late, lock_file, queued, until};

#[test]
fn only_overlapping_ranges_exclude_each_other() {
    let (_dir, path) = lock_file();
    let file = RangeLock::open(&path).expect("opens");
    let held = file.lock(10..20, Mode::Exclusive).expect("locks");
    let is_free = |range: std::ops::Range<u64>| {
        file.try_lock(range, Mode::Exclusive).optional().expect("no error").is_some()
    };
    assert!(is_free(0..10));
    assert!(is_free(20..30));
    assert!(!is_free(0..11));
    assert!(!is_free(19..20));
    assert!(!is_free(12..13));
    assert!(!is_free(0..100));
    assert!(file.try_lock(.., Mode::Shared).optional().expect("no error").is_none());
    assert!(file.try_lock(..=9, Mode::Shared).optional().expect("no error").is_some());
    drop(held);
    assert!(is_free(0..100));
    let shared = file.lock(.., Mode::Shared).expect("locks");
    assert!(file.try_lock(5.., Mode::Shared).optional().expect("no error").is_some());
    assert!(!is_free(1_000_000..1_000_001));
    drop(shared);
}

/// Holders of the same range share a descriptor. Holders of different ranges do not.
#[test]
fn readers_share_bytes_until_the_last_one_unlocks_them() {
    let (_dir, path) = lock_file();
    let file = RangeLock::open(&path).expect("opens");
    let readers = [0..10, 0..10, 5..15].map(|range| file.lock(range, Mode::Shared).expect("locks"));
    let is_free = |range: std::ops::Range<u64>| {
        file.try_lock(range, Mode::Exclusive).optional().expect("no error").is_some()
    };
    let [first, second, overlapping] = readers;
    drop(first);
    assert!(!is_free(0..10));
    assert!(!is_free(0..1));
    assert!(!is_free(14..15));
    assert!(is_free(15..16));
    drop(second);
    assert!(is_free(0..5));
    assert!(!is_free(0..10));
    drop(overlapping);
    assert!(is_free(0..10));
}

/// Many programs save a file by writing a new file and renaming it to the old name.
#[test]
fn a_range_follows_its_path_after_the_file_was_replaced() {
    let (dir, path) = lock_file();
    let region = RangeLock::open(&path).expect("opens").range(10..20).expect("a range");
    fs::write(dir.path().join("new"), "new").expect("writes");
    fs::rename(dir.path().join("new"), &path).expect("renames");
    let guard = region.lock().expect("locks");
    let mut peer = Peer::start(&path, "");
    assert_eq!(peer.ask("try_range 10 20"), "busy", "the range should be locked in the new file");
    drop(guard);
    assert_eq!(peer.ask("try_range 10 20"), "held");
}

#[test]
fn debug_output_shows_the_range() {
    let (_dir, path) = lock_file();
    let region = RangeLock::open(&path).expect("opens").range(10..=19).expect("a range");
    let guard = region.lock().expect("locks");
    assert_eq!(region.path(), path.as_path());
    assert_eq!(guard.mode(), Mode::Exclusive);
    for shown in [format!("{region:?}"), format!("{guard:?}")] {
        assert!(shown.contains("start: 10, length: 10"), "{shown}");
    }
}

#[test]
fn an_impossible_range_is_refused() {
    let (_dir, path) = lock_file();
    let file = RangeLock::open(&path).expect("opens");
    let kind = |range: (Bound<u64>, Bound<u64>)| {
        file.try_lock(range, Mode::Exclusive)
            .optional()
            .expect_err("the range is impossible")
            .kind()
    };
    use Bound::{Excluded, Included, Unbounded};
    let ranges = [
        (Included(5), Excluded(5)),
        (Included(5), Excluded(4)),
        (Included(u64::MAX), Unbounded),
        (Unbounded, Included(u64::MAX)),
        (Excluded(u64::MAX), Unbounded),
        (Included(1 << 62), Excluded(1 << 63)),
    ];
    for range in ranges {
        assert_eq!(kind(range), ErrorKind::Config, "{range:?}");
    }
}

#[test]
fn file_locks_and_ranges_do_not_exclude_each_other() {
    let (_dir, path) = lock_file();
    let _whole = FileLock::open(&path).expect("opens").lock().expect("locks");
    let ranges = RangeLock::open(&path).expect("opens");
    assert!(ranges.try_lock(.., Mode::Exclusive).optional().expect("no error").is_some());
}

/// Returns a very short deadline, so that a test has time for hundreds of waits that time out.
fn at_once() -> Deadline {
    Deadline::after(Duration::from_micros(200))
}

#[test]
fn waiters_for_ranges_are_served_or_give_up() {
    alone("range::waiters_for_ranges_are_served_or_give_up", || {
        let (_dir, path) = lock_file();
        a_waiter_that_gives_up_leaves_no_lock(&path);
        all_kinds_of_waiters_are_served(&path);
        one_range_does_not_wait_for_another(&path);
        ten_thousand_abandoned_ranges_leave_one_helper(&path);
        the_killed_holders_range_is_free(&path);
    });
}

fn a_waiter_that_gives_up_leaves_no_lock(path: &Path) {
    let mut peer = Peer::holding(path, "lock_range 0 10");
    let file = RangeLock::open(path).expect("opens");
    for mode in [Mode::Exclusive, Mode::Shared] {
        assert!(file.lock_until(5..15, mode, at_once()).optional().expect("no error").is_none());
        assert!(
            block_on(file.lock_until_async(5..15, mode, at_once()))
                .optional()
                .expect("no error")
                .is_none()
        );
    }
    drop(queued(file.lock_async(9..20, Mode::Exclusive)));
    // Each of the two ranges has one helper, and one earlier helper may not have ended yet.
    assert!(helpers() <= 3, "more than three helpers for two ranges: {}", helpers());
    assert_eq!(peer.ask("release"), "released");
    until("the helpers end", || helpers() == 0);
    assert_eq!(peer.ask("try_range 0 100"), "held");
    assert!(file.try_lock(50.., Mode::Shared).optional().expect("no error").is_none());
}

fn all_kinds_of_waiters_are_served(path: &Path) {
    let mut peer = Peer::holding(path, "lock_range 0 10");
    let file = RangeLock::open(path).expect("opens");
    let served = |guard: Option<RangeGuard>| drop(guard.expect("should be granted within an hour"));
    thread::scope(|scope| {
        scope.spawn(|| drop(file.lock(0..4, Mode::Exclusive).expect("locks")));
        scope.spawn(|| {
            served(file.lock_until(0..4, Mode::Exclusive, late()).optional().expect("locks"))
        });
        scope.spawn(|| drop(block_on(file.lock_async(0..4, Mode::Exclusive)).expect("locks")));
        scope.spawn(|| {
            served(
                block_on(file.lock_until_async(0..4, Mode::Shared, late()))
                    .optional()
                    .expect("locks"),
            );
        });
        scope.spawn(|| drop(block_on(file.lock_async(2..8, Mode::Shared)).expect("locks")));
        until("there is a waiter", || helpers() > 0);
        assert_eq!(peer.ask("release"), "released");
    });
    until("the helpers end", || helpers() == 0);
    assert!(file.try_lock(.., Mode::Exclusive).optional().expect("no error").is_some());
}

/// The helper of the first range still sleeps in the kernel, although its waiter gave up.
fn one_range_does_not_wait_for_another(path: &Path) {
    let mut one = Peer::holding(path, "lock_range 0 10");
    let mut other = Peer::holding(path, "lock_range 10 20");
    let file = RangeLock::open(path).expect("opens");
    assert!(
        file.lock_until(0..10, Mode::Exclusive, at_once()).optional().expect("no error").is_none()
    );
    let second = queued(file.lock_async(10..20, Mode::Exclusive));
    assert_eq!(other.ask("release"), "released");
    drop(block_on(second).expect("locks"));
    assert_eq!(one.ask("release"), "released");
    until("the helpers end", || helpers() == 0);
}

fn ten_thousand_abandoned_ranges_leave_one_helper(path: &Path) {
    let mut peer = Peer::holding(path, "lock_range 0 1");
    let page = RangeLock::open(path).expect("opens").range(..4096).expect("a range");
    (0..10_000).for_each(|_| drop(queued(page.lock_async())));
    for _ in 0..100 {
        assert!(page.lock_until(at_once()).optional().expect("no error").is_none());
    }
    assert!(helpers() <= 1, "{} helpers", helpers());
    assert_eq!(peer.ask("release"), "released");
    until("the helper ends", || helpers() == 0);
    assert_eq!(peer.ask("try_range 0 1"), "held");
    assert_eq!(peer.ask("release"), "released");
    assert!(page.try_lock().optional().expect("no error").is_some());
}

fn the_killed_holders_range_is_free(path: &Path) {
    let mut peer = Peer::holding(path, "lock_range 0 10");
    let file = RangeLock::open(path).expect("opens");
    let task = queued(file.lock_async(.., Mode::Exclusive));
    peer.kill();
    drop(block_on(task).expect("locks"));
    until("the helper ends", || helpers() == 0);
}
