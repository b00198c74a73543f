//! The last user of a lock frees it at once, as the latch of a thread pool does. The previous
//! holder may still be inside its unlock then. A late write changes the memory's next content, and
//! AddressSanitizer also reports a late read.

use std::cell::Cell;
use std::mem::MaybeUninit;
use std::sync::Barrier;
use std::sync::atomic::{AtomicPtr, Ordering::Relaxed};
use std::thread;

use lockset_mutex::{
    Barging, Bounded, Condvar, Counted, Fifo, Mutex, MutexGuardWith, MutexWith, Policy,
    ReentrantMutex, RwLock, Sendable,
};

const USERS: u32 = 4;
const ROUNDS: u32 = 2_000;

/// In each round, all users call `leave` on a new lock. The user for which that returns `true`
/// frees the lock, and allocates as many bytes, which are likely to be the same ones.
fn last_user_frees<L: Sync>(new: fn() -> L, leave: fn(&L) -> bool) {
    let lock = AtomicPtr::new(std::ptr::null_mut());
    let meeting = Barrier::new(USERS as usize);
    let round = || {
        if meeting.wait().is_leader() {
            // Relaxed: the barrier orders the accesses.
            lock.store(Box::into_raw(Box::new(new())), Relaxed);
        }
        meeting.wait();
        // Relaxed: as above.
        let lock = lock.load(Relaxed);
        // SAFETY: the lock is freed only after each user has held it for the last time.
        let reused = leave(unsafe { &*lock }).then(|| {
            // SAFETY: it is the box from above, and this is its last user. It owns nothing.
            drop(unsafe { Box::from_raw(lock.cast::<MaybeUninit<L>>()) });
            vec![u8::MAX; size_of::<L>()]
        });
        meeting.wait();
        reused.is_some_and(|bytes| bytes.iter().any(|byte| *byte != u8::MAX))
    };
    let late_writes: usize = thread::scope(|scope| {
        let user = || (0..ROUNDS).filter(|_| round()).count();
        let users: Vec<_> = (0..USERS).map(|_| scope.spawn(user)).collect();
        users.into_iter().map(|user| user.join().unwrap()).sum()
    });
    assert_eq!(late_writes, 0);
}

/// Returns whether the caller is the last user. It yields first, so that other users have to wait.
fn count_down(users: &mut u32) -> bool {
    thread::yield_now();
    *users -= 1;
    *users == 0
}

fn the_last_user_may_free_a_mutex<P: Policy>() {
    last_user_frees(|| MutexWith::<P, _>::new(USERS), |mutex| count_down(&mut mutex.lock()));
}

fn the_last_user_may_free_a_mutex_after_a_fair_unlock<P: Policy>() {
    let leave = |mutex: &MutexWith<P, _>| {
        let mut users = mutex.lock();
        let is_last = count_down(&mut users);
        MutexGuardWith::<P, _>::unlock_fair(users);
        is_last
    };
    last_user_frees(|| MutexWith::new(USERS), leave);
}

macro_rules! test_each {
    ($($name:ident: $policy:ty),*) => {$(
        mod $name {
            use super::*;

            tests! { $policy;
                the_last_user_may_free_a_mutex the_last_user_may_free_a_mutex_after_a_fair_unlock
            }
        }
    )*};
}

test_each!(bounded: Bounded, barging: Sendable<Barging>, fifo: Counted<Fifo>);

#[test]
fn the_last_user_may_free_a_reentrant_mutex() {
    let leave = |mutex: &ReentrantMutex<Cell<u32>>| {
        let users = mutex.lock();
        let mut left = users.get();
        let is_last = count_down(&mut left);
        mutex.lock().set(left);
        is_last
    };
    last_user_frees(|| ReentrantMutex::new(Cell::new(USERS)), leave);
}

/// The users leave as a writer, a reader and an upgradable reader. The last one has excluded them
/// all.
#[test]
fn the_last_user_may_free_an_rwlock() {
    use lockset_mutex::RwLockWriteGuard as Writer;

    let leave = |lock: &RwLock<u32>| {
        let mut users = lock.write();
        let is_last = count_down(&mut users);
        match *users {
            1 => drop(Writer::downgrade(users)),
            2 => drop(Writer::downgrade_to_upgradable(users)),
            _ => drop(users),
        }
        is_last
    };
    last_user_frees(|| RwLock::new(USERS), leave);
}

#[test]
fn the_last_user_may_free_a_read_mostly_lock() {
    let leave = |lock: &lockset_mutex::ReadMostlyLock<u32>| {
        crate::read_mostly::join(lock);
        count_down(&mut lock.write())
    };
    last_user_frees(|| crate::read_mostly::joined(USERS), leave);
}

/// The first user waits for the others, and is the last to leave.
#[test]
fn a_waiter_may_free_its_condvar_and_its_mutex() {
    let leave = |(users, changed): &(Mutex<u32>, Condvar)| {
        let mut users = users.lock();
        let is_first = *users == USERS;
        count_down(&mut users);
        changed.notify_all();
        changed.wait_while(&mut users, |users| is_first && *users > 0);
        is_first
    };
    last_user_frees(|| (Mutex::new(USERS), Condvar::new()), leave);
}
