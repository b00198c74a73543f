//! Tests the locks that are built on the semaphore: the module `tasks`, and `Keyed`.

use std::fmt::Debug;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::{Pin, pin};
use std::sync::{Arc, mpsc};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use lockset_api::{Blocking, ByRef, Deadline, Lock, block_on};
use lockset_conformance::{Subject, suite};
use lockset_semaphore::Keyed;
use lockset_semaphore::tasks::{
    MappedMutexGuard, Mutex, MutexGuard, OwnedMutexGuard, OwnedRwLockReadGuard, RwLock,
    RwLockReadGuard, RwLockWriteGuard, Semaphore, TryAcquireError,
};

struct Shared<L>(Arc<L>);

impl<L: Lock + Send + Sync + 'static> Subject for Shared<L> {
    type Lock = ByRef<Arc<L>>;

    fn open(&self) -> Self::Lock {
        ByRef::new(Arc::clone(&self.0))
    }
}

suite!(mutex: Shared(Arc::new(Blocking::new(Mutex::new(())))) => lock);
suite!(rwlock: Shared(Arc::new(Blocking::new(RwLock::new(())))) => lock, shared);
suite!(keyed: Shared(Arc::new(Keyed::new().key("ada"))) => lock);
suite!(keyed_for_tasks: Shared(Arc::new(Blocking::new(Keyed::new().key("ada")))) => lock);

fn poll<F: Future>(future: Pin<&mut F>) -> Option<F::Output> {
    match future.poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(output) => Some(output),
        Poll::Pending => None,
    }
}

fn soon() -> Deadline {
    Deadline::after(Duration::from_millis(2))
}

#[test]
fn a_mutex_serves_tasks_in_order_and_skips_a_cancelled_task() {
    let mutex = Mutex::new(());
    let held = mutex.blocking_lock();
    let [mut first, mut second, mut third] = [(); 3].map(|()| Box::pin(mutex.lock()));
    for waiter in [&mut first, &mut second, &mut third] {
        assert!(poll(waiter.as_mut()).is_none());
    }
    drop(held);
    assert!(mutex.try_lock().is_err(), "a newcomer overtook the queue");
    drop(first);
    assert!(poll(third.as_mut()).is_none());
    drop(poll(second.as_mut()).expect("the second task should inherit the grant"));
    assert!(poll(third.as_mut()).is_some());
}

#[test]
fn the_waiters_of_a_key_are_served_in_order() {
    let keys = Keyed::new();
    let held = keys.lock("ada");
    let [mut first, mut second] = [(); 2].map(|()| Box::pin(keys.lock_async("ada")));
    assert!(poll(first.as_mut()).is_none());
    assert!(poll(second.as_mut()).is_none());
    drop(held);
    assert!(keys.try_lock("ada").is_none(), "a newcomer overtook the queue");
    assert!(poll(second.as_mut()).is_none());
    drop(poll(first.as_mut()).expect("it came first"));
    assert!(poll(second.as_mut()).is_some());
}

#[test]
fn readers_and_writers_are_served_in_order() {
    let lock = RwLock::new(());
    let held = lock.blocking_read();
    let mut writers = [(); 3].map(|()| Box::pin(lock.write()));
    assert!(writers.iter_mut().all(|writer| poll(writer.as_mut()).is_none()));
    let mut reader = pin!(lock.read());
    assert!(poll(reader.as_mut()).is_none(), "a reader overtook the writers");
    let mut last = pin!(lock.write());
    assert!(poll(last.as_mut()).is_none());

    let [gives_up, second, third] = writers;
    drop(gives_up);
    assert!(poll(reader.as_mut()).is_none(), "a reader took the place of the writer that gave up");
    drop(held);
    for mut writer in [second, third] {
        drop(poll(writer.as_mut()).expect("the writers should follow each other"));
    }
    assert!(poll(last.as_mut()).is_none(), "a writer overtook the reader");
    drop(poll(reader).expect("the reader should be next"));
    assert!(poll(last).is_some());
}

#[test]
fn writers_behind_an_upgradable_reader_let_readers_in_and_stay_together() {
    let lock = RwLock::new(());
    let upgradable = block_on(lock.upgradable_read());
    let mut writers = [(); 2].map(|()| Box::pin(lock.write()));
    assert!(writers.iter_mut().all(|writer| poll(writer.as_mut()).is_none()));
    let held = lock.try_read().expect("only an upgradable reader holds the lock");
    drop(upgradable);
    assert!(writers.iter_mut().all(|writer| poll(writer.as_mut()).is_none()));
    let mut reader = pin!(lock.read());
    assert!(poll(reader.as_mut()).is_none());
    drop(held);
    assert!(writers.iter_mut().all(|writer| poll(writer.as_mut()).is_some()));
}

/// A leaked future leaves its node in the queue. AddressSanitizer checks that the node stays valid.
#[test]
fn leaked_guards_and_futures_only_keep_the_lock() {
    let mut mutex = Mutex::new(String::from("ada"));
    let held = mutex.blocking_lock();
    let mut leaked = Box::pin(mutex.lock());
    assert!(poll(leaked.as_mut()).is_none());
    std::mem::forget((leaked, held));
    mutex.get_mut().push('m');
    let moved = Box::new(mutex);
    assert!(poll(pin!(moved.lock())).is_none());
    assert_eq!(moved.into_inner(), "adam");
}

#[test]
fn a_cancelled_writer_or_upgrade_lets_readers_in_again() {
    let lock = RwLock::new(());
    let _held = lock.blocking_read();
    assert!(block_on(lock.write_until(soon())).is_none());
    let mut upgrade = Box::pin(block_on(lock.upgradable_read()).upgrade());
    assert!(poll(upgrade.as_mut()).is_none());
    assert!(lock.try_read().is_err());
    drop(upgrade);
    assert!(block_on(lock.read_until(soon())).is_some());
    assert!(poll(pin!(lock.upgradable_read())).is_some());
}

#[test]
fn a_lock_with_one_reader_can_be_upgraded_and_downgraded() {
    let lock = RwLock::with_max_readers(0, 1);
    let mut writer = block_on(block_on(lock.upgradable_read()).upgrade());
    *writer += 1;
    let reader = writer.downgrade();
    assert_eq!(*reader, 1);
    assert!(lock.try_read().is_err());
    drop(reader);
    assert!(lock.try_write().is_ok());
}

#[test]
fn mapped_guards_keep_their_lock_until_they_are_dropped() {
    let mutex = Arc::new(Mutex::new((1, Some(2))));
    let whole = MutexGuard::try_map(mutex.blocking_lock(), |_| None::<&mut u8>).unwrap_err();
    let part = MutexGuard::map(whole, |pair| &mut pair.1);
    let mut part = MappedMutexGuard::try_map(part, Option::as_mut).unwrap();
    *part += 1;
    assert!(block_on(mutex.lock_until(soon())).is_none());
    assert_eq!(format!("{mutex:?}"), "Mutex { data: <locked> }");
    drop(part);
    assert_eq!(format!("{mutex:?}"), "Mutex { data: (1, Some(3)) }");
    // The guard has the last reference to the mutex.
    assert_eq!(*OwnedMutexGuard::map(mutex.blocking_lock_owned(), |pair| &mut pair.0), 1);

    let lock = Arc::new(RwLock::new((1, 2)));
    let writer = RwLockWriteGuard::try_downgrade_map(lock.blocking_write(), |_| None::<&u8>);
    assert!(lock.try_read().is_err());
    let second = RwLockWriteGuard::downgrade_map(writer.unwrap_err(), |pair| &pair.1);
    let first = RwLockReadGuard::map(lock.try_read().unwrap(), |pair| &pair.0);
    assert_eq!(*first, 1);
    assert_eq!(*second, 2);
    assert!(lock.try_write().is_err());
    drop((first, second));
    let owned = block_on(Arc::clone(&lock).write_owned()).downgrade();
    let owned = OwnedRwLockReadGuard::map(owned, |pair| &pair.1);
    assert!(Arc::clone(&lock).try_write_owned().is_err());
    assert_eq!(*owned, 2);
    drop(owned);
    assert!(lock.try_write_owned().is_ok());
}

/// This must also compile for data with a lifetime in their type, such as a trait object.
#[test]
fn spawned_tasks_hold_guards_across_an_await() {
    type Data = Box<dyn Debug + Send + Sync>;
    let mutex = Mutex::<Data>::new(Box::new(1));
    let lock = RwLock::<Data>::new(Box::new(2));
    let shared = Arc::new((mutex, lock));
    let keyed = Keyed::<&str>::new();
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).build().unwrap();
    let task = |_| {
        let shared = Arc::clone(&shared);
        let keyed = keyed.clone();
        runtime.spawn(async move {
            let _key = keyed.lock_until_async("ada", Deadline::NEVER).await;
            let one = shared.0.lock_until(Deadline::NEVER).await.unwrap();
            let two = shared.1.upgradable_read().await.upgrade().await;
            tokio::task::yield_now().await;
            let two = two.downgrade();
            tokio::task::yield_now().await;
            format!("{one:?}{two:?}")
        })
    };
    for task in (0..50).map(task).collect::<Vec<_>>() {
        assert_eq!(runtime.block_on(task).unwrap(), "12");
    }
    assert!(keyed.is_empty());
}

#[test]
fn keys_are_independent_and_leave_nothing_behind() {
    let locks = Keyed::new();
    let ada = locks.lock("ada".to_owned());
    assert_eq!(locks.try_lock("bob".to_owned()).unwrap().key(), "bob");
    assert!(locks.lock_until("ada".to_owned(), soon()).is_none());
    assert!(block_on(locks.lock_until_async("ada".to_owned(), soon())).is_none());
    let mut waiter = Box::pin(locks.lock_async("ada".to_owned()));
    assert!(poll(waiter.as_mut()).is_none());
    drop(ada);
    assert_eq!(locks.len(), 1);
    assert!(locks.try_lock("ada".to_owned()).is_none());
    drop(waiter);
    assert!(locks.is_empty());
}

#[test]
fn a_semaphore_with_tokios_methods_grows_and_closes() {
    let semaphore = Arc::new(Semaphore::new(1));
    let mut three = pin!(Arc::clone(&semaphore).acquire_many_owned(3));
    assert!(poll(three.as_mut()).is_none());
    semaphore.add_permits(2);
    let mut three = poll(three).unwrap().unwrap();
    assert_eq!(semaphore.try_acquire().err(), Some(TryAcquireError::NoPermits));
    three.split(1).unwrap().forget();
    assert_eq!(three.num_permits(), 2);
    drop(three);
    let mut both = semaphore.blocking_acquire().unwrap();
    both.merge(semaphore.try_acquire().unwrap());
    assert_eq!(both.num_permits(), 2);
    assert_eq!(semaphore.available_permits(), 0);
    semaphore.close();
    assert_eq!(semaphore.try_acquire().err(), Some(TryAcquireError::Closed));
    assert!(block_on(semaphore.acquire()).is_err());
}

/// A waker that calls a function.
struct Calls<F>(F);

impl<F: Fn()> Wake for Calls<F> {
    fn wake(self: Arc<Self>) {
        self.0();
    }
}

fn wait_with(future: Pin<&mut impl Future>, wake: impl Fn() + Send + Sync + 'static) {
    let waker = Waker::from(Arc::new(Calls(wake)));
    assert!(future.poll(&mut Context::from_waker(&waker)).is_pending());
}

/// The first reader runs while the release has yet to serve the second.
#[test]
fn readers_that_are_being_served_keep_no_reader_out() {
    static LOCK: RwLock<()> = RwLock::new(());
    let writer = LOCK.blocking_write();
    let (tried, results) = mpsc::channel();
    let mut first = pin!(LOCK.read());
    wait_with(first.as_mut(), move || {
        tried.send([LOCK.try_read().is_ok(), poll(pin!(LOCK.read())).is_some()]).unwrap();
    });
    let mut second = pin!(LOCK.read());
    assert!(poll(second.as_mut()).is_none());
    drop(writer);
    assert_eq!(results.try_recv(), Ok([true, true]));
    assert!(poll(second).is_some());
}

#[test]
fn a_waker_that_panics_leaks_no_guard() {
    /// Calls `step`, in which the waker of `waiter` panics.
    fn panics(waiter: impl Future, step: impl FnOnce()) {
        let mut waiter = pin!(waiter);
        wait_with(waiter.as_mut(), || panic!("a bad waker"));
        catch_unwind(AssertUnwindSafe(step)).unwrap_err();
    }
    let lock = RwLock::new(());

    let writer = lock.blocking_write();
    panics(lock.read(), || drop(writer.downgrade()));
    let upgradable = block_on(lock.upgradable_read());
    panics(lock.write(), || drop(upgradable.downgrade()));
    let upgradable = block_on(lock.upgradable_read());
    panics(lock.write(), || drop(block_on(upgradable.upgrade())));

    let reader = lock.blocking_read();
    let mut writer = Box::pin(lock.write());
    assert!(poll(writer.as_mut()).is_none());
    panics(lock.upgradable_read(), || {
        drop(reader);
        drop(block_on(writer));
    });
    assert!(lock.try_write().is_ok());
}

#[test]
fn a_wait_with_a_deadline_takes_a_free_lock() {
    let keys = Keyed::new();
    let _guard = block_on(keys.lock_until_async("ada", Deadline::NEVER)).unwrap();
    assert!(!keys.is_empty());
    assert!(block_on(RwLock::new(()).write_until(Deadline::NEVER)).is_some());
}

#[test]
fn a_semaphore_reports_its_permits_and_its_closing() {
    let semaphore = Semaphore::new(5);
    assert_eq!(semaphore.forget_permits(2), 2);
    assert_eq!(semaphore.available_permits(), 3);
    assert!(!semaphore.is_closed());
    semaphore.close();
    assert!(semaphore.is_closed());
    assert!(semaphore.try_acquire().unwrap_err().to_string().contains("closed"));
}

#[test]
fn locks_and_guards_print_what_they_hold() {
    let keys = Keyed::new();
    let guard = keys.lock(7);
    assert_eq!(format!("{keys:?}"), "Keyed { keys: 1, .. }");
    assert_eq!(format!("{guard:?}"), "KeyedGuard { key: 7, .. }");
    let lock = RwLock::new(7);
    assert!(format!("{lock:?}").contains('7'));
    let reader = block_on(lock.upgradable_read());
    assert_eq!(format!("{reader:?}"), "7");
    assert!(lock.try_write().unwrap_err().to_string().contains("held"));
}
