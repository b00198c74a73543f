//! Planted hangs. With `LOCKSET_STALL`, stderr has to name exactly the marked lines.

use std::io::{BufRead, BufReader};
use std::pin::pin;
use std::process::Stdio;
use std::sync::{Arc, Barrier};
use std::task::{Context, Waker};
use std::{mem, thread};

use lockset::diagnostics::snapshot;
use lockset::mutex::{Bounded, Cancel, LockUnless, MutexWith, Sendable};
use lockset::{
    AsyncMutex, AsyncRwLock, Condvar, FairMutex, Keyed, Mutex, MutexGuard, Optional, RwLock,
    RwLockUpgradableReadGuard, Semaphore, block_on,
};
use tokio::runtime::Builder;

use crate::child::{marked, named, running};
use crate::{LONG, until, until_waiters};

/// Reads the program's reports until they have all marked lines and `words`. Only if these words
/// speak of a deadlock may a report do so.
fn reports(words: &str, program: impl FnOnce()) {
    let mut command = running(program);
    command.env("LOCKSET_STALL", "500ms").stdout(Stdio::null()).stderr(Stdio::piped());
    let mut child = command.spawn().unwrap();
    let expected = ["holds", "waits"].map(|mark| marked(include_str!("hangs.rs"), mark));
    let mut text = String::new();
    let mut found = Default::default();
    for line in BufReader::new(child.stderr.take().unwrap()).lines() {
        text += &(line.unwrap() + "\n");
        // A slow machine may report the first wait of a cycle before the cycle is closed.
        let report = &text[text.find("deadlock").unwrap_or(0)..];
        found = ["taken at ", "wanted at "].map(|words| named(report, words, file!()));
        if found[1].len() >= expected[1].len() && text.contains(words) {
            break;
        }
    }
    child.kill().unwrap();
    child.wait().unwrap();
    assert_eq!(found, expected, "{text}");
    assert!(text.contains(words), "{text}");
    assert_eq!(text.contains("deadlock"), words.contains("deadlock"), "{text}");
}

static MEETING: Barrier = Barrier::new(2);
static A: Mutex<u8> = Mutex::new(0);
static B: FairMutex<u8> = FairMutex::new(0);
static BOOK: RwLock<u8> = RwLock::new(0);

#[test]
fn opposite_orders() {
    reports("deadlock: 2 threads", || {
        thread::spawn(|| {
            let _a = A.lock(); // holds
            MEETING.wait();
            let _b = B.lock(); // waits
        });
        let _b = B.lock(); // holds
        MEETING.wait();
        let _a = A.lock(); // waits
    });
}

#[test]
fn a_ring_of_five() {
    static FORKS: [Mutex<()>; 5] = [const { Mutex::new(()) }; 5];
    static SEATED: Barrier = Barrier::new(5);
    let dine = |seat: usize| {
        let _left = FORKS[seat].lock(); // holds
        SEATED.wait();
        let _right = FORKS[(seat + 1) % 5].lock(); // waits
    };
    reports("deadlock: 5 threads", || {
        (1..5).for_each(|seat| drop(thread::spawn(move || dine(seat))));
        dine(0);
    });
}

#[test]
fn a_second_lock_beside_a_mapped_guard() {
    reports("deadlock: a thread", || {
        let _part = MutexGuard::map(A.lock(), |all| all); // holds
        let _again = A.lock(); // waits
    });
}

#[test]
fn a_second_read_behind_a_writer() {
    reports("deadlock: 2 threads", || {
        let _first = BOOK.read(); // holds
        thread::spawn(|| drop(BOOK.write())); // waits
        loop {
            drop(BOOK.read()); // waits
        }
    });
}

#[test]
fn a_second_read_behind_an_upgrade() {
    reports("deadlock: 2 threads", || {
        let _first = BOOK.read(); // holds
        thread::spawn(|| drop(RwLockUpgradableReadGuard::upgrade(BOOK.upgradable_read()))); // waits
        loop {
            drop(BOOK.read()); // waits
        }
    });
}

#[test]
fn a_write_by_a_reader() {
    reports("deadlock: a thread", || {
        let _reader = BOOK.read(); // holds
        let _writer = BOOK.write(); // waits
    });
}

#[test]
fn a_cycle_through_both_kinds_of_lock() {
    reports("deadlock: 2 threads", || {
        thread::spawn(|| {
            let _writer = BOOK.write(); // holds
            MEETING.wait();
            let _a = A.lock(); // waits
        });
        let _a = A.try_lock(); // holds
        MEETING.wait();
        let _reader = BOOK.upgradable_read(); // waits
    });
}

#[test]
fn a_cycle_that_a_condvar_closes() {
    static CHANGED: Condvar = Condvar::new();
    reports("deadlock: 2 threads", || {
        let _b = B.lock(); // holds
        let mut a = A.lock(); // waits
        thread::spawn(|| {
            let _a = until(|| A.try_lock()); // holds
            CHANGED.notify_one();
            let _b = B.lock(); // waits
        });
        CHANGED.wait_while(&mut a, |_| true);
    });
}

// Not on Windows: a report needs std's lock of stderr there.
#[cfg(unix)]
#[test]
fn a_deadlock_of_a_thread_that_has_locked_stderr() {
    reports("deadlock: a thread", || {
        let _stderr = std::io::stderr().lock();
        let _a = A.lock(); // holds
        let _again = A.lock(); // waits
    });
}

#[test]
fn a_holder_that_is_idle_on_a_condvar() {
    reports("now waiting on a Condvar", || {
        thread::spawn(|| {
            let _b = B.lock(); // holds
            let mut a = A.lock();
            MEETING.wait();
            Condvar::new().wait_while(&mut a, |_| true);
        });
        MEETING.wait();
        until(|| snapshot().to_string().find("Condvar"));
        let _b = B.lock(); // waits
    });
}

#[test]
fn a_guard_that_an_ended_thread_has_leaked() {
    reports("has ended", || {
        thread::spawn(|| mem::forget(A.lock())).join().unwrap(); // holds
        let _a = A.lock(); // waits
    });
}

#[test]
fn a_second_read_behind_a_writer_with_a_deadline() {
    reports("stall", || {
        let _first = BOOK.read(); // holds
        thread::spawn(|| drop(BOOK.try_write_for(LONG))); // waits
        loop {
            drop(BOOK.read()); // waits
        }
    });
}

#[test]
fn second_locks_that_can_end() {
    reports("stall", || {
        thread::spawn(|| {
            let _b = B.lock(); // holds
            let _again = B.try_lock_for(LONG); // waits
        });
        let _a = A.lock(); // holds
        let _again = A.lock_unless(&Cancel::new()); // waits
    });
}

#[test]
fn a_guard_that_was_sent_away() {
    static BATON: MutexWith<Sendable<Bounded>, ()> = MutexWith::new(());
    reports("stall", || {
        let guard = BATON.lock(); // holds
        thread::spawn(move || (MEETING.wait(), guard));
        let _again = BATON.lock(); // waits
    });
}

#[test]
fn a_pool_without_a_free_permit() {
    reports("(2 permits)", || {
        let pool = Semaphore::new(3);
        let returned = pool.acquire(1);
        let _two = pool.acquire(2); // holds
        drop(returned);
        let _one = pool.try_acquire(1).optional(); // holds
        let _more = pool.acquire(1); // waits
    });
}

#[test]
fn keys_in_opposite_orders() {
    reports("now waiting at", || {
        let users = Keyed::new();
        let same = users.clone();
        thread::spawn(move || {
            let _ada = same.lock("ada"); // holds
            MEETING.wait();
            let _bob = same.lock("bob"); // waits
        });
        let _bob = users.lock("bob"); // holds
        MEETING.wait();
        let _ada = users.lock("ada"); // waits
    });
}

#[test]
fn tasks_in_opposite_orders() {
    static LOG: AsyncMutex<()> = AsyncMutex::new(());
    static INDEX: AsyncRwLock<()> = AsyncRwLock::new(());
    reports("now waiting at", || {
        Builder::new_multi_thread().build().unwrap().block_on(async {
            let _log = LOG.lock().await; // holds
            tokio::spawn(async {
                let _index = INDEX.read().await; // holds
                let _log = LOG.lock().await; // waits
            });
            until_waiters(&LOG, 1);
            let _index = INDEX.write().await; // waits
        });
    });
}

#[test]
fn a_blocked_runtime() {
    reports("by task", || {
        Builder::new_current_thread().build().unwrap().block_on(async {
            let log = Arc::new(AsyncMutex::new(()));
            let _held = Arc::clone(&log).lock_owned().await; // holds
            tokio::spawn(Arc::clone(&log).lock_owned()); // waits
            tokio::task::yield_now().await;
            MEETING.wait();
        });
    });
}

#[test]
fn a_granted_future_that_is_not_polled() {
    reports("has not been polled", || {
        let log = AsyncMutex::new(());
        let first = log.try_lock();
        let mut forgotten = pin!(log.lock()); // holds
        assert!(forgotten.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
        drop(first);
        let _next = block_on(log.lock()); // waits
    });
}
