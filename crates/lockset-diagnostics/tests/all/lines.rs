//! Every way to take a lock records the caller's line, and every way to end a guard removes it.

use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Waker};
use std::time::{Duration, Instant};
use std::{panic, thread};

use lockset::diagnostics::{Holder, LockState, Mode, Request, snapshot};
use lockset::mutex::{Asymmetric, Bounded, Cancel, Fifo, LockUnless, MutexWith, Policy, Sendable};
use lockset::semaphore::{self, SemaphoreWith};
use lockset::{
    AsyncMutex, AsyncRwLock, Blocking, ByRef, Checked, Condvar, Deadline, DynLock, Keyed, Mutex,
    MutexGuard, Optional, ReadMostlyLock, ReentrantMutex, RwLock, RwLockUpgradableReadGuard,
    RwLockWriteGuard, Semaphore, block_on, std_sync, tasks,
};

use crate::child::alone;
use crate::read_mostly::join;
use crate::{LONG, state_of, until, until_waiters};

const NEVER: Deadline = Deadline::NEVER;

/// Returns the one lock that this process uses.
#[track_caller]
fn only_lock() -> LockState {
    let [lock] = snapshot().locks.try_into().unwrap();
    lock
}

#[track_caller]
fn assert_here(request: &Request) {
    assert_eq!(request.location.file(), file!());
    assert_eq!(request.location.line(), panic::Location::caller().line());
}

/// Checks that the guard is recorded at the caller's line, until it is dropped.
#[track_caller]
fn holds<G>(guard: G) {
    let [holder] = only_lock().holders.try_into().unwrap();
    assert_here(&holder.request);
    drop(guard);
    assert_eq!(snapshot().locks.len(), 0);
}

/// Like [`holds`], on a free lock and after a wait behind `block`. Checks that wait, too.
#[track_caller]
fn waits<B, G>(block: impl Fn() -> B + Sync, take: impl Fn() -> G) {
    holds(take());
    let (guard, waiter) = thread::scope(|scope| {
        let blocker = scope.spawn(|| {
            let _held = block();
            until(|| only_lock().waiters.pop())
        });
        until(|| snapshot().locks.pop());
        (take(), blocker.join().unwrap())
    });
    assert_here(&waiter.request);
    holds(guard);
}

fn through_lock<L: lockset::Lock + Send + Sync>(lock: &L) {
    let block = || lock.lock();
    let erased: &dyn DynLock = lock;
    holds(lock.try_lock().optional());
    holds(erased.try_lock().optional());
    waits(block, || lock.lock());
    waits(block, || lock.lock_until(NEVER).optional());
    waits(block, || lock.lock_until(LONG.into()).optional());
    waits(block, || erased.lock());
    waits(block, || erased.lock_until(NEVER).optional());
}

fn through_shared_lock<L: lockset::SharedLock + Send + Sync>(lock: &L) {
    through_lock(lock);
    holds(lock.try_read().optional());
    waits(|| lock.lock(), || lock.read());
    waits(|| lock.lock(), || lock.read_until(LONG.into()).optional());
}

fn through_permits<P: lockset::Permits + Sync>(one: &P) {
    holds(one.try_acquire(1).optional());
    waits(|| one.acquire(1), || one.acquire(1));
    waits(|| one.acquire(1), || one.acquire_until(1, LONG.into()).optional());
}

#[test]
fn mutexes() {
    fn check<P: Policy>()
    where
        MutexWith<P, ()>: Send + Sync,
    {
        let mutex = Arc::new(MutexWith::<P, ()>::new(()));
        let block = || mutex.lock();
        through_lock(&*mutex);
        through_lock(&Checked::new(ByRef::new(&*mutex)));
        waits(block, || mutex.lock_arc());
        waits(block, || mutex.try_lock_for(LONG));
        waits(block, || mutex.try_lock_for(Duration::MAX));
        waits(block, || mutex.lock_unless(&Cancel::new()));
    }
    alone(|| {
        check::<Bounded>();
        check::<Fifo>();
        check::<Asymmetric<Sendable<Bounded>>>();
    });
}

#[test]
fn the_rwlock() {
    alone(|| {
        let lock = Arc::new(RwLock::new(()));
        let checked = Checked::new(RwLock::new(()));
        let block = || lock.write();
        through_shared_lock(&*lock);
        through_shared_lock(&checked);
        holds(lock.try_upgradable_read());
        holds(checked.try_upgradable_read());
        holds(checked.upgradable_read());
        waits(block, || lock.read_arc());
        waits(block, || lock.try_read_for(LONG));
        waits(block, || lock.try_write_for(LONG));
        waits(block, || lock.upgradable_read());
        waits(block, || lock.try_upgradable_read_for(LONG));
        waits(block, || lock.try_upgradable_read_until(Instant::now() + LONG));
        waits(|| lock.upgradable_read(), || lock.write());
        let read = || lock.read();
        waits(read, || RwLockUpgradableReadGuard::upgrade(lock.upgradable_read()));
        waits(read, || RwLockUpgradableReadGuard::try_upgrade_for(lock.upgradable_read(), LONG));
    });
}

#[test]
fn the_read_mostly_lock() {
    alone(|| {
        let lock = Arc::new(ReadMostlyLock::new(()));
        let read_often = || {
            join(&lock);
            lock.read()
        };
        through_shared_lock(&*lock);
        join(&lock);
        through_shared_lock(&*lock);
        join(&lock);
        holds(lock.read());
        holds(lock.try_read());
        holds(lock.try_read_for(LONG));
        holds(lock.try_read_until(Instant::now() + LONG));
        holds(lockset::ReadMostlyWriteGuard::downgrade(lock.write()));
        waits(|| lock.write(), || lock.try_read_for(LONG));
        waits(read_often, || lock.write());
        waits(read_often, || lock.try_write_for(LONG));
    });
}

#[test]
fn the_locks_with_the_signatures_of_std() {
    alone(|| {
        let mutex = std_sync::Mutex::new(());
        let changed = std_sync::Condvar::new();
        holds(mutex.try_lock());
        waits(|| mutex.lock(), || mutex.lock());
        holds(changed.wait_timeout(mutex.lock().unwrap(), Duration::ZERO));

        let lock = std_sync::RwLock::new(());
        holds(lock.try_read());
        holds(lock.try_write());
        holds(std_sync::RwLockWriteGuard::downgrade(lock.write().unwrap()));
        waits(|| lock.write(), || lock.read());
        waits(|| lock.read(), || lock.write());
    });
}

#[test]
fn semaphores() {
    fn check<P: semaphore::Policy>() {
        let one = Arc::new(SemaphoreWith::<P>::new(1));
        let block = || one.acquire(1);
        through_lock(&*one);
        through_lock(&Blocking::new(&*one));
        through_permits(&Checked::new(ByRef::new(&*one)));
        through_permits(&Blocking::new(&*one));
        holds(one.try_acquire_owned(1).optional());
        waits(block, || one.acquire_owned(1));
        waits(block, || one.acquire_owned_until(1, NEVER).optional());
        waits(block, || block_on(one.acquire_owned_async(1)));
    }
    alone(|| {
        check::<semaphore::Turns>();
        check::<semaphore::Fifo>();
        check::<semaphore::Barging>();
    });
}

#[test]
fn the_semaphore_of_tasks() {
    alone(|| {
        let one = Arc::new(tasks::Semaphore::new(1));
        let block = || one.try_acquire();
        through_permits(&Blocking::new(&*one));
        holds(one.try_acquire());
        holds(one.clone().try_acquire_many_owned(1));
        waits(block, || block_on(one.acquire()));
        waits(block, || block_on(one.clone().acquire_owned()));
        waits(block, || one.blocking_acquire());
        waits(block, || one.clone().blocking_acquire_many_owned(1));
    });
}

#[test]
fn the_mutex_of_tasks() {
    alone(|| {
        let mutex = Arc::new(AsyncMutex::new(()));
        let block = || mutex.try_lock();
        through_lock(&Blocking::new(Checked::new(ByRef::new(&*mutex))));
        holds(mutex.clone().try_lock_owned());
        holds(tasks::MutexGuard::map(mutex.try_lock().unwrap(), |all| all));
        waits(block, || block_on(mutex.lock()));
        waits(block, || block_on(mutex.lock_until(LONG.into())));
        waits(block, || block_on(mutex.clone().lock_owned()));
        waits(block, || mutex.blocking_lock());
        waits(block, || mutex.clone().blocking_lock_owned());
    });
}

#[test]
fn the_rwlock_of_tasks() {
    alone(|| {
        let lock = Arc::new(AsyncRwLock::new(()));
        let block = || lock.try_write();
        through_shared_lock(&Blocking::new(&*lock));
        holds(lock.try_read());
        holds(lock.clone().try_read_owned());
        holds(lock.clone().try_write_owned());
        holds(block_on(Checked::new(AsyncRwLock::new(())).upgradable_read_async()));
        waits(block, || block_on(lock.read()));
        waits(block, || block_on(lock.read_until(NEVER)));
        waits(block, || block_on(lock.clone().read_owned()));
        waits(block, || block_on(lock.write_until(NEVER)));
        waits(block, || block_on(lock.clone().write_owned()));
        waits(block, || block_on(lock.upgradable_read()));
        waits(block, || lock.blocking_read());
        waits(block, || lock.blocking_write());
        waits(block, || lock.clone().blocking_read_owned());
        waits(block, || lock.clone().blocking_write_owned());
        waits(|| block_on(lock.upgradable_read()), || block_on(lock.write()));
        waits(|| lock.try_read(), || block_on(block_on(lock.upgradable_read()).upgrade()));
    });
}

#[test]
fn keys() {
    alone(|| {
        let keys = Keyed::new();
        through_lock(&keys.key(7));
        through_lock(&Blocking::new(keys.key(7)));
        waits(|| keys.lock(7), || block_on(keys.lock_async(7)));
        waits(|| keys.lock(7), || block_on(keys.lock_until_async(7, NEVER)));
    });
}

fn holders<L>(lock: &L) -> Vec<Holder> {
    state_of(lock).map(|state| state.holders).unwrap_or_default()
}

fn modes<L>(lock: &L) -> Vec<Mode> {
    holders(lock).iter().map(|holder| holder.request.mode).collect()
}

#[test]
fn upgrades_and_downgrades_change_the_mode() {
    let lock = RwLock::new(());
    let writer = RwLockUpgradableReadGuard::try_upgrade(lock.upgradable_read()).unwrap();
    assert_eq!(modes(&lock), [Mode::Exclusive]);
    let upgradable = RwLockWriteGuard::downgrade_to_upgradable(writer);
    drop(lock.read());
    assert_eq!(modes(&lock), [Mode::Upgradable]);
    let reader = RwLockUpgradableReadGuard::downgrade(upgradable);
    assert_eq!(modes(&lock), [Mode::Shared]);
    drop(reader);
    let _reader = RwLockWriteGuard::downgrade(lock.write());
    assert_eq!(modes(&lock), [Mode::Shared]);

    let lock = AsyncRwLock::new(());
    let writer = block_on(block_on(lock.upgradable_read()).upgrade());
    assert_eq!(modes(&lock), [Mode::Exclusive]);
    let _readers = (writer.downgrade(), block_on(lock.upgradable_read()).downgrade());
    assert_eq!(modes(&lock), [Mode::Shared; 2]);
}

#[test]
fn the_records_add_up_to_the_permits_in_use() {
    let mut random = fastrand::Rng::with_seed(7);
    let pool = Semaphore::new(10_000);
    let mut held = Vec::new();
    for _ in 0..600 {
        held.push(pool.acquire(random.usize(..4)).unwrap());
        let mut chosen = held.swap_remove(random.usize(..held.len()));
        match (random.u8(..6), held.last_mut()) {
            (0, Some(last)) => last.merge(chosen).unwrap(),
            (1, _) => chosen.forget(),
            (2, _) => thread::scope(|scope| drop(scope.spawn(move || drop(chosen)))),
            _ => held.extend(chosen.split(random.usize(..3)).into_iter().chain([chosen])),
        }
        let recorded = holders(&pool);
        assert_eq!(recorded.len(), held.iter().filter(|permit| permit.count() > 0).count());
        assert_eq!(recorded.iter().flat_map(|it| it.request.permits).sum::<usize>(), pool.in_use());
    }
}

#[test]
fn a_guard_outlives_its_thread_and_is_dropped_on_another() {
    let mutex = MutexWith::<Sendable<Bounded>, ()>::new(());
    let guard = thread::scope(|scope| scope.spawn(|| mutex.lock()).join().unwrap());
    assert!(holders(&mutex)[0].may_have_moved);
    drop(guard);
    assert!(state_of(&mutex).is_none());
}

#[test]
fn a_guard_keeps_its_line_across_a_condvar() {
    let mutex = Mutex::new(());
    let mut guard = mutex.lock();
    Condvar::new().wait_for(&mut guard, Duration::ZERO);
    assert_eq!(holders(&mutex)[0].request.location.line(), line!() - 2);
    MutexGuard::unlock_fair(guard);
    assert!(state_of(&mutex).is_none());
}

#[test]
fn a_waiter_that_gives_up_or_fails_leaves_no_record() {
    let mutex = Mutex::new(());
    let _held = mutex.lock();
    assert!(mutex.try_lock_for(Duration::from_millis(1)).is_none());
    assert_eq!(state_of(&mutex).unwrap().waiters.len(), 0);

    let empty = Semaphore::growing(0);
    let mut context = Context::from_waker(Waker::noop());
    let mut stays = pin!(empty.acquire_async(1));
    assert!(stays.as_mut().poll(&mut context).is_pending());
    assert!(pin!(empty.acquire_async(1)).poll(&mut context).is_pending());
    assert_eq!(state_of(&empty).unwrap().waiters.len(), 1);
    empty.close();
    assert!(stays.poll(&mut context).is_ready());
    assert!(state_of(&empty).is_none());
}

#[test]
fn a_crowd_of_waiters_takes_one_line_of_text() {
    let mutex = AsyncMutex::new(());
    let _held = mutex.try_lock();
    let mut crowd: Vec<_> = (0..1_000).map(|_| Box::pin(mutex.lock())).collect();
    for waiter in &mut crowd {
        assert!(waiter.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
    }
    let text = until_waiters(&mutex, 1_000).to_string();
    assert_eq!(text.lines().count(), 3, "{text}");
    assert!(text.contains("and 999 more"), "{text}");
}

/// If this fails with a newer `lock_api`, the docs have one limit less.
#[test]
fn a_reentrant_mutex_is_recorded_without_its_line() {
    let mutex = ReentrantMutex::new(());
    let _twice = (mutex.lock(), mutex.lock());
    let text = state_of(&mutex).unwrap().to_string();
    assert!(text.contains("taken at an unknown line (ReentrantMutex) by thread"), "{text}");
}
