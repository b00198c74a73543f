//! Models of the reader-writer locks: the shipped `RwLock`, and the three stages of the ladder.
//!
//! Of the threads that wait for the shipped lock, the first is the *head*, which reserves the lock.
//! The others wait in a mutex behind it. The *successor* waits for an upgradable reader to leave.

use std::sync::Arc;
use std::time::{Duration, Instant};

use lock_api::{
    RawRwLock as Raw, RwLock, RwLockReadGuard, RwLockUpgradableReadGuard, RwLockWriteGuard,
};
use lockset_mutex::RawRwLock;
use lockset_mutex::sync::expire_deadlines;
use loom::cell::UnsafeCell;
use loom::thread::{self, JoinHandle};

use crate::{add_one, model, read};

type Counter<R = RawRwLock> = RwLock<R, UnsafeCell<usize>>;

fn counter<R: Raw + std::fmt::Debug>() -> Arc<Counter<R>> {
    let counter = Arc::new(Counter::<R>::new(UnsafeCell::new(0)));
    // `lockset-sync` requires under a model checker that each atomic is used before it is shared.
    read_each_atomic(&counter);
    counter
}

fn read_each_atomic<R: Raw + std::fmt::Debug>(counter: &Counter<R>) {
    // SAFETY: the raw lock is only printed.
    assert!(!format!("{:?}", unsafe { counter.raw() }).is_empty());
}

fn spawn<R: Raw + 'static, T: 'static>(
    counter: &Arc<Counter<R>>,
    work: fn(&Counter<R>) -> T,
) -> JoinHandle<T> {
    let counter = Arc::clone(counter);
    thread::spawn(move || work(&counter))
}

/// Checks at the end of a model that the lock is neither held nor reserved, and returns the count.
fn count<R: Raw>(counter: &Counter<R>) -> usize {
    drop(counter.try_read().expect("a free lock should admit a reader"));
    read(&counter.try_write().expect("a free lock should admit a writer"))
}

macro_rules! for_each_lock {
    ($($name:ident: $Lock:ty),*) => {$(
        mod $name {
            use super::*;

            #[test]
            fn a_reader_and_a_writer_exclude_each_other() {
                model(Some(4), || {
                    let counter = counter::<$Lock>();
                    let reader = spawn(&counter, |counter| read(&counter.read()));
                    add_one(&counter.write());
                    reader.join().unwrap();
                    assert_eq!(count(&counter), 1);
                });
            }

            #[test]
            fn a_try_gets_the_lock_or_changes_nothing() {
                model(Some(3), || {
                    let counter = counter::<$Lock>();
                    let other = spawn(&counter, |counter| {
                        counter.try_read().map(|count| read(&count));
                        counter.try_write().map(|count| add_one(&count)).is_some()
                    });
                    add_one(&counter.write());
                    let granted = other.join().unwrap();
                    assert_eq!(count(&counter), 1 + usize::from(granted));
                });
            }

            /// The first reader leaves only after the second, so a mutex would deadlock.
            #[test]
            fn readers_share() {
                model(None, || {
                    let counter = counter::<$Lock>();
                    let first = counter.read();
                    spawn(&counter, |counter| read(&counter.read())).join().unwrap();
                    drop(first);
                    assert_eq!(count(&counter), 0);
                });
            }

            #[test]
            fn three_threads_forget_no_waiter() {
                model(Some(2), || {
                    let counter = counter::<$Lock>();
                    let reader = spawn(&counter, |counter| read(&counter.read()));
                    let writer = spawn(&counter, |counter| add_one(&counter.write()));
                    add_one(&counter.write());
                    reader.join().unwrap();
                    writer.join().unwrap();
                    assert_eq!(count(&counter), 2);
                });
            }
        }
    )*};
}

for_each_lock!(
    shipped: RawRwLock,
    readers_first: lockset_mutex::ladder::ReadersFirst,
    writers_first: lockset_mutex::ladder::WritersFirst,
    in_turn: lockset_mutex::ladder::InTurn
);

/// Without preemptions, the yield returns only when the other thread has fallen asleep.
fn let_the_waiter_fall_asleep() {
    thread::yield_now();
}

#[test]
fn no_reader_overtakes_a_waiting_writer() {
    model(Some(0), || {
        let counter = counter::<RawRwLock>();
        let held = counter.read();
        let writer = spawn(&counter, |counter| add_one(&counter.write()));
        let_the_waiter_fall_asleep();
        assert!(counter.try_upgradable_read().is_none());
        drop(held);
        assert_eq!(read(&counter.read()), 1, "the reader overtook the writer");
        writer.join().unwrap();
    });
}

/// The head is a reader, so the writer has reserved nothing yet.
#[test]
fn no_reader_overtakes_a_writer_that_waits_behind_a_reader() {
    let newcomers: [fn(&Counter) -> usize; 3] = [
        |counter| read(&counter.read()),
        |counter| read(&counter.upgradable_read()),
        |counter| counter.try_read().map_or(1, |count| read(&count)),
    ];
    for newcomer in newcomers {
        model(Some(0), move || {
            let counter = counter::<RawRwLock>();
            let held = counter.write();
            let reader = spawn(&counter, |counter| read(&counter.read()));
            let_the_waiter_fall_asleep();
            let writer = spawn(&counter, |counter| add_one(&counter.write()));
            let_the_waiter_fall_asleep();
            drop(held);
            assert_eq!(newcomer(&counter), 1, "the reader overtook the writer");
            assert_eq!(reader.join().unwrap(), 0);
            writer.join().unwrap();
            assert_eq!(count(&counter), 1);
        });
    }
}

/// The head has just left `line`, and the writer behind it is waking up.
#[test]
fn no_reader_overtakes_a_writer_that_is_about_to_become_the_head() {
    model(Some(0), || {
        let counter = counter::<RawRwLock>();
        let held = counter.write();
        // One way for the three threads to line up is enough. All of them would take minutes.
        loom::stop_exploring();
        // With only one waiter ahead of it, the writer would have reserved `line`.
        let first = spawn(&counter, |counter| read(&counter.read()));
        let_the_waiter_fall_asleep();
        let reader = spawn(&counter, |counter| {
            drop(counter.read());
            // Without a deadline, the reader would yield to the writer anyway.
            read(&counter.try_read_for(Duration::from_secs(1)).unwrap())
        });
        let_the_waiter_fall_asleep();
        let writer = spawn(&counter, |counter| add_one(&counter.write()));
        let_the_waiter_fall_asleep();
        // Otherwise loom would let the reader read an old count of the writers.
        read_each_atomic(&counter);
        loom::explore();
        drop(held);
        assert_eq!(reader.join().unwrap(), 1, "the reader overtook the writer");
        first.join().unwrap();
        writer.join().unwrap();
    });
}

#[test]
fn a_writer_that_gives_up_behind_a_reader_keeps_no_reader_out() {
    model(Some(1), || {
        let counter = counter::<RawRwLock>();
        let held = counter.write();
        let reader = spawn(&counter, |counter| read(&counter.read()));
        let_the_waiter_fall_asleep();
        let writer = spawn(&counter, |counter| counter.try_write_until(Instant::now()).is_some());
        let_the_waiter_fall_asleep();
        expire_deadlines();
        assert!(!writer.join().unwrap());
        drop(held);
        assert!(counter.try_read().is_some());
        reader.join().unwrap();
        assert_eq!(count(&counter), 0);
    });
}

#[test]
fn no_writer_overtakes_a_waiting_reader() {
    model(Some(0), || {
        let counter = counter::<RawRwLock>();
        let held = counter.write();
        let reader = spawn(&counter, |counter| read(&counter.read()));
        let_the_waiter_fall_asleep();
        drop(held);
        add_one(&counter.write());
        assert_eq!(reader.join().unwrap(), 0, "the writer overtook the reader");
    });
}

#[test]
fn a_writer_that_gives_up_leaves_no_reservation() {
    model(Some(2), || {
        let counter = counter::<RawRwLock>();
        let held = counter.read();
        let writer = spawn(&counter, |counter| {
            counter.try_write_until(Instant::now()).map(|count| add_one(&count)).is_some()
        });
        expire_deadlines();
        drop(held);
        let granted = writer.join().unwrap();
        assert_eq!(count(&counter), usize::from(granted));
    });
}

/// The head gives up while a reader waits in the mutex behind it.
#[test]
fn a_writer_that_gives_up_strands_no_reader() {
    model(Some(2), || {
        let counter = counter::<RawRwLock>();
        let held = counter.read();
        let writer = spawn(&counter, |counter| counter.try_write_until(Instant::now()).is_some());
        let reader = spawn(&counter, |counter| read(&counter.read()));
        expire_deadlines();
        assert!(!writer.join().unwrap());
        reader.join().unwrap();
        drop(held);
        assert_eq!(count(&counter), 0);
    });
}

#[test]
#[ignore = "slow: cargo xtask prove"]
fn a_reader_a_writer_and_an_upgrade_exclude_each_other() {
    model(Some(3), || {
        let counter = counter::<RawRwLock>();
        let reader = spawn(&counter, |counter| read(&counter.read()));
        let writer = spawn(&counter, |counter| add_one(&counter.write()));
        add_one(&RwLockUpgradableReadGuard::upgrade(counter.upgradable_read()));
        reader.join().unwrap();
        writer.join().unwrap();
        assert_eq!(count(&counter), 2);
    });
}

#[test]
fn an_upgrade_waits_for_the_readers() {
    model(Some(3), || {
        let counter = counter::<RawRwLock>();
        let reader = spawn(&counter, |counter| read(&counter.read()));
        add_one(&RwLockUpgradableReadGuard::upgrade(counter.upgradable_read()));
        reader.join().unwrap();
        assert_eq!(count(&counter), 1);
    });
}

#[test]
fn no_writer_gets_in_during_an_upgrade_or_a_downgrade() {
    model(Some(3), || {
        let counter = counter::<RawRwLock>();
        let writer = spawn(&counter, |counter| add_one(&counter.write()));
        let reader = counter.upgradable_read();
        let before = read(&reader);
        let upgraded = RwLockUpgradableReadGuard::upgrade(reader);
        add_one(&upgraded);
        assert_eq!(read(&RwLockWriteGuard::downgrade(upgraded)), before + 1);
        writer.join().unwrap();
        assert_eq!(count(&counter), 2);
    });
}

#[test]
fn two_upgradable_readers_take_turns() {
    model(Some(3), || {
        let counter = counter::<RawRwLock>();
        let upgrade = |counter: &Counter| counter.upgradable_read().with_upgraded(|c| add_one(c));
        let other = spawn(&counter, upgrade);
        upgrade(&counter);
        other.join().unwrap();
        assert_eq!(count(&counter), 2);
    });
}

/// The downgraded holder leaves only after the reader, which the downgrade has to wake.
#[test]
fn a_downgrade_lets_a_waiting_reader_in() {
    model(Some(3), || {
        let counter = counter::<RawRwLock>();
        let writer = counter.write();
        let reader = spawn(&counter, |counter| read(&counter.read()));
        add_one(&writer);
        let _downgraded = RwLockWriteGuard::downgrade(writer);
        assert_eq!(reader.join().unwrap(), 1);
    });
}

/// The upgrade cannot succeed, because its own thread reads. The other reader has to get in while
/// both guards are still held.
#[test]
fn an_upgrade_that_gives_up_lets_a_waiting_reader_in() {
    model(Some(2), || {
        let counter = counter::<RawRwLock>();
        let _reader = counter.read();
        let upgradable = counter.upgradable_read();
        let other = spawn(&counter, |counter| read(&counter.read()));
        let clock = thread::spawn(expire_deadlines);
        let upgraded = RwLockUpgradableReadGuard::try_upgrade_until(upgradable, Instant::now());
        assert!(upgraded.is_err());
        other.join().unwrap();
        clock.join().unwrap();
    });
}

/// The other thread may begin to wait while there is a writer. Its wait must not block the plain
/// read after that writer has become an upgradable reader.
#[test]
fn a_waiting_upgradable_reader_does_not_hold_up_plain_readers() {
    model(Some(3), || {
        let counter = counter::<RawRwLock>();
        let writer = counter.write();
        let other = spawn(&counter, |counter| read(&counter.upgradable_read()));
        add_one(&writer);
        let upgradable = RwLockWriteGuard::downgrade_to_upgradable(writer);
        drop(counter.read());
        drop(upgradable);
        assert_eq!(other.join().unwrap(), 1);
        assert_eq!(count(&counter), 1);
    });
}

/// The upgradable reader leaves only after the plain reader.
#[test]
fn a_writer_behind_an_upgradable_reader_keeps_no_reader_out() {
    model(Some(2), || {
        let counter = counter::<RawRwLock>();
        let upgradable = counter.upgradable_read();
        let writer = spawn(&counter, |counter| add_one(&counter.write()));
        assert_eq!(spawn(&counter, |counter| read(&counter.read())).join().unwrap(), 0);
        drop(upgradable);
        writer.join().unwrap();
        assert_eq!(count(&counter), 1);
    });
}

/// The reader may already wait behind the head, which then has to resign.
#[test]
fn a_downgrade_to_an_upgradable_reader_lets_a_reader_pass_the_head() {
    model(Some(1), || {
        let counter = counter::<RawRwLock>();
        let held = counter.write();
        let writer = spawn(&counter, |counter| add_one(&counter.write()));
        let reader = spawn(&counter, |counter| read(&counter.read()));
        let_the_waiter_fall_asleep();
        let upgradable = RwLockWriteGuard::downgrade_to_upgradable(held);
        assert!(counter.try_read().is_some());
        assert_eq!(reader.join().unwrap(), 0);
        drop(upgradable);
        writer.join().unwrap();
        assert_eq!(count(&counter), 1);
    });
}

#[test]
fn no_newcomer_overtakes_the_successor() {
    model(Some(0), || {
        let counter = counter::<RawRwLock>();
        let held = counter.upgradable_read();
        let successor = spawn(&counter, |counter| read(&counter.upgradable_read()));
        let_the_waiter_fall_asleep();
        drop(held);
        add_one(&counter.write());
        assert_eq!(successor.join().unwrap(), 0, "the writer overtook the successor");
    });
}

/// The writer may lose its turn twice, and then waits in every way that it has.
#[test]
fn a_writer_gets_in_between_upgradable_readers() {
    model(Some(3), || {
        let counter = counter::<RawRwLock>();
        let first = counter.upgradable_read();
        let writer = spawn(&counter, |counter| add_one(&counter.write()));
        let_the_waiter_fall_asleep();
        drop(first);
        read(&counter.upgradable_read());
        writer.join().unwrap();
        assert_eq!(count(&counter), 1);
    });
}

#[test]
fn a_successor_that_gives_up_leaves_no_reservation() {
    model(Some(2), || {
        let counter = counter::<RawRwLock>();
        let held = counter.upgradable_read();
        let writer = spawn(&counter, |counter| {
            counter.try_write_until(Instant::now()).map(|count| add_one(&count)).is_some()
        });
        expire_deadlines();
        drop(held);
        let granted = writer.join().unwrap();
        assert_eq!(count(&counter), usize::from(granted));
    });
}

#[test]
fn a_waiting_reader_keeps_no_reader_out() {
    model(Some(3), || {
        let counter = counter::<RawRwLock>();
        let writer = counter.write();
        let reader = spawn(&counter, |counter| read(&counter.read()));
        let_the_waiter_fall_asleep();
        let _downgraded = RwLockWriteGuard::downgrade(writer);
        assert!(counter.try_read().is_some());
        assert!(counter.try_upgradable_read().is_some());
        reader.join().unwrap();
    });
}

#[test]
fn no_reader_overtakes_a_waiting_upgrade() {
    model(Some(0), || {
        let counter = counter::<RawRwLock>();
        let held = counter.read();
        let upgrade =
            spawn(&counter, |counter| counter.upgradable_read().with_upgraded(|c| add_one(c)));
        let_the_waiter_fall_asleep();
        drop(held);
        assert_eq!(read(&counter.read()), 1, "the reader overtook the upgrade");
        upgrade.join().unwrap();
    });
}

/// The upgrading reader and the head both sleep on the lock's word.
#[test]
fn a_second_sleeper_does_not_hide_the_first() {
    model(Some(1), || {
        let counter = counter::<RawRwLock>();
        let held = counter.read();
        let upgrade =
            spawn(&counter, |counter| counter.upgradable_read().with_upgraded(|c| add_one(c)));
        let_the_waiter_fall_asleep();
        let reader = spawn(&counter, |counter| read(&counter.read()));
        let_the_waiter_fall_asleep();
        drop(held);
        upgrade.join().unwrap();
        reader.join().unwrap();
        assert_eq!(count(&counter), 1);
    });
}

#[test]
fn a_head_that_resigns_leaves_no_reservation() {
    model(Some(1), || {
        let counter = counter::<RawRwLock>();
        let held = counter.write();
        let writer = spawn(&counter, |counter| add_one(&counter.write()));
        let_the_waiter_fall_asleep();
        let upgradable = RwLockWriteGuard::downgrade_to_upgradable(held);
        let_the_waiter_fall_asleep();
        drop(upgradable);
        writer.join().unwrap();
        assert_eq!(count(&counter), 1);
    });
}

#[test]
fn no_upgrade_overtakes_a_waiting_reader() {
    model(Some(0), || {
        let counter = counter::<RawRwLock>();
        let writer = counter.write();
        let reader = spawn(&counter, |counter| read(&counter.read()));
        let_the_waiter_fall_asleep();
        let upgradable = RwLockWriteGuard::downgrade_to_upgradable(writer);
        add_one(&RwLockUpgradableReadGuard::upgrade(upgradable));
        assert_eq!(reader.join().unwrap(), 0, "the upgrade overtook the reader");
    });
}

#[test]
fn a_reader_that_gives_up_lets_an_upgrade_begin() {
    model(Some(2), || {
        let counter = counter::<RawRwLock>();
        let writer = counter.write();
        let reader = spawn(&counter, |counter| counter.try_read_until(Instant::now()).is_some());
        expire_deadlines();
        let upgradable = RwLockWriteGuard::downgrade_to_upgradable(writer);
        add_one(&RwLockUpgradableReadGuard::upgrade(upgradable));
        reader.join().unwrap();
        assert_eq!(count(&counter), 1);
    });
}

/// Returns whether a reader, an upgradable reader and a writer would be admitted. All ways to ask
/// have to agree, once the deadlines have expired.
fn admitted(lock: &Counter) -> [bool; 3] {
    let now = Instant::now();
    let time = Duration::from_secs(1);
    let reads = lock.try_read().is_some();
    assert_eq!(lock.try_read_for(time).is_some(), reads);
    assert_eq!(lock.try_read_until(now).is_some(), reads);
    let reads_upgradable = lock.try_upgradable_read().is_some();
    assert_eq!(lock.try_upgradable_read_for(time).is_some(), reads_upgradable);
    assert_eq!(lock.try_upgradable_read_until(now).is_some(), reads_upgradable);
    let writes = lock.try_write().is_some();
    assert_eq!(lock.try_write_for(time).is_some(), writes);
    assert_eq!(lock.try_write_until(now).is_some(), writes);
    assert_eq!(lock.is_locked(), !writes);
    assert_eq!(lock.is_locked_exclusive(), !reads);
    [reads, reads_upgradable, writes]
}

#[test]
fn every_method_respects_the_holders() {
    model(None, || {
        let lock = counter::<RawRwLock>();
        expire_deadlines();
        let reader = lock.read();
        assert_eq!(admitted(&lock), [true, true, false]);
        let upgradable =
            RwLockUpgradableReadGuard::try_upgrade(lock.upgradable_read()).unwrap_err();
        let upgraded = RwLockUpgradableReadGuard::try_upgrade_for(upgradable, Duration::ZERO);
        let upgradable = upgraded.unwrap_err();
        RwLockReadGuard::unlock_fair(reader);
        assert_eq!(admitted(&lock), [true, false, false]);
        let writer = RwLockUpgradableReadGuard::try_upgrade(upgradable).unwrap();
        assert_eq!(admitted(&lock), [false; 3]);
        RwLockWriteGuard::unlock_fair(writer);
        RwLockUpgradableReadGuard::unlock_fair(lock.upgradable_read());
        let reader = RwLockUpgradableReadGuard::downgrade(lock.upgradable_read());
        assert_eq!(admitted(&lock), [true, true, false]);
        drop(reader);
        assert_eq!(admitted(&lock), [true; 3]);
    });
}
