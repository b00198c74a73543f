//! Tests of a lock's queue, for the Redis store and the SQLite store.

use std::time::Duration;

use lockset_api::{Deadline, ErrorKind, Optional, block_on};
use lockset_remote::{Acquire, Locks, RemoteLease};

use super::{LONG, soon};

/// Defines a test for each function that is named here. `$keeper` creates a server or a file that
/// lives as long as the test, and `$locks` opens the store there.
macro_rules! tests {
    ($keeper:expr, $locks:expr) => {
        $crate::common::queue::tests! { $keeper, $locks;
            waiting_writer_blocks_later_readers
            permits_are_granted_in_order
            several_names_are_granted_all_or_none
            several_names_do_not_deadlock_with_single_ones
            cancelled_waiter_leaves_queue
            many_readers_enter_together
            inspect_lists_holders_and_waiters
        }
    };
    ($keeper:expr, $locks:expr; $($rule:ident)+) => { $(
        #[test]
        fn $rule() {
            let keeper = $keeper;
            $crate::common::queue::$rule(&|| $locks(&keeper));
        }
    )+ };
}
pub(crate) use tests;

/// Opens another instance of a store, as another process would.
pub(crate) type Open<'a> = &'a dyn Fn() -> Locks;

pub(crate) fn waiting_writer_blocks_later_readers(open: Open<'_>) {
    let locks = open();
    let book = locks.rw_lock("book").unwrap();
    let (one, other) = (book.read().unwrap(), book.read().unwrap());
    let writer = in_line(&locks, "book", 0, || book.request(Deadline::NEVER));
    assert!(book.try_read().optional().unwrap().is_none(), "a reader overtook a waiting writer");
    let reader = in_line(&locks, "book", 1, || book.request_shared(Deadline::NEVER));
    let another = in_line(&locks, "book", 2, || book.request_shared(Deadline::NEVER));
    release(one);
    assert_eq!(waiters(&locks, "book"), 3, "the writer must wait for the second reader");
    release(other);
    let written = granted(writer);
    assert_eq!(waiters(&locks, "book"), 2);
    release(written);
    // Both readers are admitted together.
    let (reader, another) = (granted(reader), granted(another));
    assert!(reader.fence() < another.fence());
    assert_eq!(locks.inspect("book").unwrap().holders.len(), 2);
}

pub(crate) fn permits_are_granted_in_order(open: Open<'_>) {
    let locks = open();
    let pool = locks.semaphore("pool", 3).unwrap();
    let held = pool.acquire(2).unwrap();
    let large = in_line(&locks, "pool", 0, || pool.request(3, Deadline::NEVER).unwrap());
    assert!(
        pool.try_acquire(1).optional().unwrap().is_none(),
        "a small request overtook a large one"
    );
    let small = in_line(&locks, "pool", 1, || pool.request(1, Deadline::NEVER).unwrap());
    release(held);
    release(granted(large));
    release(granted(small));
    assert_eq!(pool.acquire(4).unwrap_err().kind(), ErrorKind::Config);
    assert_eq!(pool.acquire(0).unwrap_err().kind(), ErrorKind::Config);
    assert_eq!(locks.semaphore("pool", 0).unwrap_err().kind(), ErrorKind::Config);
}

pub(crate) fn several_names_are_granted_all_or_none(open: Open<'_>) {
    let locks = open();
    let [a, b] = ["a", "b"].map(|name| locks.mutex(name).unwrap());
    let both = locks.mutex_of_all(&["a", "b"]).unwrap();
    let reversed = locks.mutex_of_all(&["b", "a"]).unwrap();

    let held = b.lock().unwrap();
    assert!(both.try_lock().optional().unwrap().is_none());
    release(a.try_lock().expect("the refused request must leave `a` free"));

    // Two requests with the names in opposite orders wait, and do not deadlock.
    let first = in_line(&locks, "a", 0, || both.request(Deadline::NEVER));
    let second = in_line(&locks, "a", 1, || reversed.request(Deadline::NEVER));
    let third = in_line(&locks, "b", 2, || b.request(Deadline::NEVER));
    let ahead = a.try_lock().optional().unwrap();
    assert!(ahead.is_none(), "a free name was granted ahead of the requests that wait for it");
    let before = held.fence();
    release(held);
    let first = granted(first);
    assert!(first.fence() > before);
    assert!(
        a.try_lock().optional().unwrap().is_none() && b.try_lock().optional().unwrap().is_none()
    );
    release(first);
    release(granted(second));
    release(granted(third));
    release(a.lock().unwrap());

    assert_eq!(locks.mutex_of_all(&[]).unwrap_err().kind(), ErrorKind::Config);
    assert_eq!(locks.mutex_of_all(&["a", "a"]).unwrap_err().kind(), ErrorKind::Config);
}

/// A request for several names is first in the queue of a free name. The holder of its other name
/// then asks for the free name.
pub(crate) fn several_names_do_not_deadlock_with_single_ones(open: Open<'_>) {
    let locks = open();
    let both = locks.mutex_of_all(&["a", "b"]).unwrap();
    for [one, other] in [["a", "b"], ["b", "a"]] {
        let first = locks.mutex(one).unwrap().lock().unwrap();
        let waiting = in_line(&locks, other, 0, || both.request(Deadline::NEVER));
        let behind = in_line(&locks, other, 1, || both.request(Deadline::NEVER));
        let second = locks.mutex(other).unwrap().lock_until(soon()).optional().unwrap();
        release(second.expect("each waits for the other"));
        release(first);
        release(granted(waiting));
        release(granted(behind));
    }
}

/// A waiter that gives up leaves the queue, and the waiters behind it move up.
pub(crate) fn cancelled_waiter_leaves_queue(open: Open<'_>) {
    let locks = open();
    let lock = locks.mutex("job").unwrap();
    let held = lock.lock().unwrap();
    let timed = in_line(&locks, "job", 0, || lock.request(Deadline::after(LONG)));
    let next = in_line(&locks, "job", 1, || lock.request(Deadline::NEVER));
    drop(timed);
    testbed::eventually("the waiter has left the queue", || waiters(&locks, "job") == 1);
    let brief = Deadline::after(Duration::from_millis(30));
    assert!(lock.lock_until(brief).optional().unwrap().is_none());
    testbed::eventually("only the next waiter is left", || waiters(&locks, "job") == 1);
    release(held);
    release(granted(next));
}

pub(crate) fn many_readers_enter_together(open: Open<'_>) {
    const READERS: usize = 40;
    let locks = open();
    let book = locks.rw_lock("book").unwrap().with_ttl(LONG).unwrap();
    let writer = book.lock().unwrap();
    let queue = |before| in_line(&locks, "book", before, || book.request_shared(Deadline::NEVER));
    let readers: Vec<_> = (0..READERS).map(queue).collect();
    release(writer);
    // The release itself has admitted all of them.
    assert_eq!(locks.inspect("book").unwrap().holders.len(), READERS);
    readers.into_iter().map(granted).for_each(release);
}

pub(crate) fn inspect_lists_holders_and_waiters(open: Open<'_>) {
    let locks = open();
    let lock = locks.mutex("job").unwrap().with_note("nightly run");
    assert_eq!(locks.inspect("job").unwrap().holders, []);
    let held = lock.lock().unwrap();
    let waiting = in_line(&locks, "job", 0, || lock.request(Deadline::after(LONG)));
    let status = locks.inspect("job").unwrap();
    assert_eq!(status.fence, Some(held.fence()));
    let ([holder], [waiter]) = (&status.holders[..], &status.waiters[..]) else {
        panic!("{status:?}")
    };
    assert_ne!(holder.id, waiter.id);
    for party in [holder, waiter] {
        let me = format!("(pid {})", std::process::id());
        assert!(party.holder.contains(&me), "{party:?}");
        assert_eq!(party.note.as_deref(), Some("nightly run"));
        assert!(party.since < LONG && party.remaining <= LONG, "{party:?}");
        assert!(party.remaining > Duration::ZERO, "{party:?}");
    }
    drop(waiting);
    testbed::eventually("the waiter has left the queue", || waiters(&locks, "job") == 0);
    release(held);
    let pool = locks.semaphore("pool", 3).unwrap();
    let two = pool.acquire(2).unwrap();
    assert_eq!(locks.inspect("pool").unwrap().holders[0].weight, 2);
    release(two);
    let after = locks.inspect("job").unwrap();
    assert_eq!((after.holders, after.fence), (vec![], status.fence));
}

/// Starts to wait, and returns once the request is queued behind `before` others.
pub(crate) fn in_line(
    locks: &Locks,
    name: &str,
    before: usize,
    wait: impl FnOnce() -> Acquire,
) -> Acquire {
    let waiting = wait();
    testbed::eventually("the waiter is queued", || waiters(locks, name) == before + 1);
    waiting
}

pub(crate) fn waiters(locks: &Locks, name: &str) -> usize {
    locks.inspect(name).unwrap().waiters.len()
}

pub(crate) fn granted(waiting: Acquire) -> RemoteLease {
    block_on(waiting).expect("the waiter must get the lock")
}

pub(crate) fn release(lease: RemoteLease) {
    lease.release().unwrap();
}
