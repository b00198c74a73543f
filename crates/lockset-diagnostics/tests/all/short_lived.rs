//! Locks that follow each other at one address do not count as one lock.

use std::pin::pin;
use std::task::{Context, Waker};
use std::thread;

use lockset::diagnostics::Finding;
use lockset::{AsyncMutex, AsyncRwLock, Keyed, Mutex, Optional, RwLock, Semaphore};

use crate::child::alone;
use crate::reports::{BRIEF, GENEROUS, LIMIT, Reports, keep, poll_once};
use crate::{forever, nap};

#[test]
fn short_lived_semaphores_whose_waiters_give_up_are_not_stuck() {
    alone(|| {
        let reports = Reports::after(GENEROUS);
        forever(|| {
            let reply = Semaphore::growing(0);
            assert!(reply.acquire_until(1, (GENEROUS / 50).into()).optional().unwrap().is_none());
        });
        reports.has_no_more();
    });
}

#[test]
fn short_lived_semaphores_that_are_closed_are_not_stuck() {
    alone(|| {
        let reports = Reports::after(GENEROUS);
        forever(|| {
            let latch = Semaphore::growing(0);
            let mut wait = pin!(latch.acquire_async(1));
            let mut context = Context::from_waker(Waker::noop());
            assert!(wait.as_mut().poll(&mut context).is_pending());
            nap(20);
            latch.close();
            assert!(wait.poll(&mut context).is_ready());
        });
        reports.has_no_more();
    });
}

// Not on Windows: the size is that of Linux.
#[cfg(all(target_os = "linux", target_pointer_width = "64"))]
#[test]
fn telling_semaphores_apart_does_not_make_them_larger() {
    assert_eq!(size_of::<Semaphore>(), 88);
}

#[test]
fn other_short_lived_locks_whose_waiters_give_up_are_not_stuck() {
    alone(|| {
        let reports = Reports::after(GENEROUS);
        forever(|| {
            let mutex = Mutex::new(());
            let book = RwLock::new(());
            let log = AsyncMutex::new(());
            let index = AsyncRwLock::new(());
            let users = Keyed::new();
            let _held = (mutex.lock(), book.read(), log.try_lock(), index.try_read());
            let _key = users.lock("ada");
            nap(10);
            assert!(mutex.try_lock_for(BRIEF).is_none());
            assert!(book.try_write_for(BRIEF).is_none());
            poll_once(log.lock());
            poll_once(index.write());
            drop(users.lock_until("ada", BRIEF.into()));
            nap(10);
        });
        reports.has_no_more();
    });
}

#[test]
fn a_semaphore_at_the_address_of_a_stuck_one_has_its_own_report() {
    alone(|| {
        let reports = Reports::after(LIMIT);
        let hang = |reply: &Semaphore| {
            let mut wait = pin!(reply.acquire_async(1));
            assert!(wait.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
            reports.news(|it| matches!(it.finding, Finding::Stuck { .. }));
        };
        let mut reply = Semaphore::growing(0);
        hang(&reply);
        reply = Semaphore::growing(0);
        hang(&reply);
    });
}

#[test]
fn a_lock_at_the_address_of_a_busy_one_has_its_own_report() {
    alone(|| {
        let reports = Reports::after(LIMIT);
        let crowd = |pool: &Semaphore, work: fn(&Semaphore)| {
            thread::scope(|scope| {
                (0..40).for_each(|_| drop(scope.spawn(|| work(pool))));
                reports.news(|it| it.finding == Finding::Busy);
            });
        };
        let mut pool = Semaphore::new(1);
        crowd(&pool, |pool| keep(pool.acquire(1), 40));
        pool = Semaphore::new(1);
        crowd(&pool, |pool| keep(pool.acquire(1), 40));
    });
}
