//! Models of the locks that are built on the semaphore: the mutex and the reader-writer lock for
//! tasks, and `Keyed`.

use std::hash::{Hash, Hasher};
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Waker};

use lockset_semaphore::Keyed;
use lockset_semaphore::tasks::{Mutex, MutexGuard, RwLock};
use lockset_sync::explore as model;
use loom::cell::UnsafeCell;
use loom::future::block_on;
use loom::thread;

use crate::{Guarded, spawn};

type Number = UnsafeCell<usize>;

fn add_one(number: &Number) {
    // SAFETY: the caller holds the lock. If the lock does not exclude others, loom fails the model.
    number.with_mut(|number| unsafe { *number += 1 });
}

fn read(number: &Number) -> usize {
    // SAFETY: as in `add_one`.
    number.with(|number| unsafe { *number })
}

/// Polls a future once, and drops it.
fn abandon(future: impl Future) {
    drop(pin!(future).poll(&mut Context::from_waker(Waker::noop())));
}

fn mutex() -> Arc<Mutex<Number>> {
    let mutex = Mutex::new(UnsafeCell::new(0));
    // A wait uses every atomic of the lock before it is shared, as the model checker requires.
    let held = mutex.blocking_lock();
    abandon(mutex.lock());
    drop(held);
    Arc::new(mutex)
}

fn rwlock() -> Arc<RwLock<Number>> {
    let lock = RwLock::new(UnsafeCell::new(0));
    // As in `mutex`, for both semaphores of the lock.
    let held = block_on(lock.upgradable_read());
    abandon(lock.write());
    drop(held);
    let held = lock.blocking_read();
    abandon(lock.write());
    drop(held);
    Arc::new(lock)
}

fn keyed<K: Hash + Eq + Clone>() -> Arc<Guarded<Keyed<K>>> {
    let semaphore = Keyed::new();
    assert!(semaphore.is_empty());
    Arc::new(Guarded { semaphore, number: UnsafeCell::new(0) })
}

#[test]
fn a_mutex_excludes_tasks_and_threads() {
    model(Some(3), || {
        let mutex = mutex();
        let other = spawn(&mutex, |mutex| add_one(&mutex.blocking_lock()));
        add_one(&block_on(Arc::clone(&mutex).lock_owned()));
        other.join().unwrap();
        assert_eq!(read(&mutex.try_lock().unwrap()), 2);
    });
}

#[test]
fn a_mapped_guard_keeps_the_mutex() {
    model(Some(3), || {
        let mutex = mutex();
        let other = spawn(&mutex, |mutex| add_one(&block_on(mutex.lock())));
        add_one(&MutexGuard::map(block_on(mutex.lock()), |number| number));
        other.join().unwrap();
        assert_eq!(read(&mutex.try_lock().unwrap()), 2);
    });
}

#[test]
fn a_cancelled_wait_leaves_the_mutex_free() {
    model(Some(3), || {
        let mutex = mutex();
        let other = spawn(&mutex, |mutex| abandon(mutex.lock()));
        add_one(&block_on(mutex.lock()));
        other.join().unwrap();
        assert_eq!(read(&mutex.try_lock().unwrap()), 1);
    });
}

#[test]
fn a_reader_and_a_writer_exclude_each_other() {
    model(Some(3), || {
        let lock = rwlock();
        let reader = spawn(&lock, |lock| read(&block_on(lock.read())));
        add_one(&block_on(lock.write()));
        reader.join().unwrap();
        assert_eq!(read(&lock.try_write().unwrap()), 1);
    });
}

#[test]
fn an_upgrade_waits_for_the_readers() {
    model(Some(3), || {
        let lock = rwlock();
        let reader = spawn(&lock, |lock| read(&block_on(lock.read())));
        add_one(&block_on(block_on(lock.upgradable_read()).upgrade()));
        reader.join().unwrap();
        assert_eq!(read(&lock.try_write().unwrap()), 1);
    });
}

#[test]
fn no_writer_gets_in_during_an_upgrade_or_a_downgrade() {
    model(Some(2), || {
        let lock = rwlock();
        let writer = spawn(&lock, |lock| add_one(&block_on(lock.write())));
        let reader = block_on(lock.upgradable_read());
        let before = read(&reader);
        let upgraded = block_on(reader.upgrade());
        add_one(&upgraded);
        assert_eq!(read(&upgraded.downgrade()), before + 1);
        writer.join().unwrap();
        assert_eq!(read(&lock.try_write().unwrap()), 2);
    });
}

/// The upgradable reader leaves only after the plain reader.
#[test]
fn a_writer_behind_an_upgradable_reader_keeps_no_reader_out() {
    model(Some(2), || {
        let lock = rwlock();
        let upgradable = block_on(lock.upgradable_read());
        let writer = spawn(&lock, |lock| add_one(&block_on(lock.write())));
        assert_eq!(read(&block_on(lock.read())), 0);
        drop(upgradable);
        writer.join().unwrap();
        assert_eq!(read(&lock.try_write().unwrap()), 1);
    });
}

#[test]
fn no_reader_passes_a_writer_when_the_writer_ahead_gives_up() {
    model(Some(2), || {
        let lock = rwlock();
        let held = lock.blocking_read();
        let mut writers = [(); 2].map(|()| Box::pin(lock.write()));
        for writer in &mut writers {
            assert!(writer.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
        }
        let reader = spawn(&lock, |lock| lock.try_read().is_ok());
        let [first, second] = writers;
        drop(first);
        assert!(!reader.join().unwrap());
        drop(held);
        add_one(&block_on(second));
    });
}

/// The release serves two readers, one at a time.
#[test]
fn a_reader_gets_in_while_other_readers_are_served() {
    model(Some(2), || {
        let lock = rwlock();
        let writer = lock.blocking_write();
        let first = spawn(&lock, |lock| {
            let _guard = lock.blocking_read();
            read(&lock.try_read().expect("there is no writer"))
        });
        thread::yield_now();
        let mut second = Box::pin(lock.read());
        assert!(second.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
        add_one(&writer);
        drop(writer);
        assert_eq!(read(&block_on(second)), 1);
        assert_eq!(first.join().unwrap(), 1);
        assert!(lock.try_write().is_ok(), "permits got lost");
    });
}

/// A key that has the same hash as every other.
#[derive(Clone, PartialEq, Eq)]
struct Collides(u8);

impl Hash for Collides {
    fn hash<H: Hasher>(&self, _: &mut H) {}
}

/// Both threads first compare their key with another one, while the table is unlocked.
#[test]
fn a_key_that_is_added_during_a_comparison_has_one_holder() {
    model(Some(2), || {
        let shared = keyed();
        let _other_key = shared.semaphore.lock(Collides(0));
        let add_one = |shared: &Guarded<Keyed<Collides>>| {
            let _guard = shared.semaphore.lock(Collides(7));
            shared.add_one();
        };
        let other = spawn(&shared, move |shared| add_one(shared));
        add_one(&shared);
        other.join().unwrap();
        assert_eq!(shared.number(), 2);
    });
}

/// The first thread locks twice, so the key's entry can be removed and created again while the
/// second thread waits or holds the lock.
#[test]
fn a_key_that_comes_and_goes_has_one_holder() {
    model(Some(3), || {
        let shared = keyed();
        let other = spawn(&shared, |shared| {
            let _guard = block_on(shared.semaphore.lock_async(7));
            shared.add_one();
        });
        for _ in 0..2 {
            let _guard = shared.semaphore.lock(7);
            shared.add_one();
        }
        other.join().unwrap();
        assert_eq!(shared.number(), 3);
        assert_eq!(shared.semaphore.len(), 0);
    });
}

#[test]
fn a_waiter_that_gives_up_leaves_no_key_behind() {
    model(Some(3), || {
        let shared = keyed();
        let other = spawn(&shared, |shared| {
            abandon(shared.semaphore.lock_async(7));
            drop(shared.semaphore.try_lock(7));
        });
        drop(shared.semaphore.lock(7));
        other.join().unwrap();
        assert!(shared.semaphore.is_empty());
    });
}
