//! Tests three things: the adapters between blocking and async locks; locks that are chosen at run
//! time; and the text of [`Error`]. This crate has no locks, so the tests use parking_lot's locks.

mod poison;
mod term;

use std::convert::Infallible;
use std::error::Error as _;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Waker};
use std::time::{Duration, Instant};

use lockset_api::{
    AsyncLock, AsyncSharedLock, Blocking, ByRef, Deadline, DynLock, Error, ErrorKind, Fence, Lock,
    OnThread, Optional, SharedLock, TryError, block_on,
};
use parking_lot::{Condvar, Mutex, MutexGuard, RwLock};

#[test]
fn a_lock_still_works_through_both_adapters() {
    let mutex = Arc::new(Mutex::new(()));
    let lock = Blocking::new(OnThread::new(ByRef::new(Arc::clone(&mutex))));
    let guard = lock.lock().unwrap();
    assert!(mutex.is_locked());
    let deadline = Instant::now() + Duration::from_millis(20);
    assert!(lock.lock_until(Deadline::at(deadline)).optional().unwrap().is_none());
    assert!(Instant::now() >= deadline);
    drop(guard);
    assert!(!mutex.is_locked(), "the drop returned before the lock was free");
    assert!(lock.try_lock().optional().unwrap().is_some());
}

#[test]
fn a_future_that_is_dropped_while_it_waits_does_not_keep_the_lock() {
    let lock = Arc::new(Counted::default());
    let on_thread = OnThread::new(ByRef::new(Arc::clone(&lock)));
    let held = lock.lock().unwrap();
    {
        let mut waiting = pin!(on_thread.lock_async());
        let mut context = Context::from_waker(Waker::noop());
        assert!(waiting.as_mut().poll(&mut context).is_pending());
    }
    drop(held);
    // The thread of `OnThread` still waits for the lock, gets it, and releases it at once. So there
    // are two releases: one by `held`, and one by that thread.
    let mut given = lock.given_back.lock();
    while *given < 2 {
        let late = lock.changed.wait_for(&mut given, Duration::from_secs(30)).timed_out();
        assert!(!late, "granted {} times, given back {given} times", *lock.granted.lock());
    }
}

/// A lock that counts its grants and releases.
#[derive(Default)]
struct Counted {
    mutex: Mutex<()>,
    granted: Mutex<u32>,
    given_back: Mutex<u32>,
    changed: Condvar,
}

struct CountedGuard<'a>(&'a Counted, Option<MutexGuard<'a, ()>>);

impl Drop for CountedGuard<'_> {
    fn drop(&mut self) {
        drop(self.1.take());
        *self.0.given_back.lock() += 1;
        self.0.changed.notify_all();
    }
}

impl Counted {
    fn count<'a>(&'a self, guard: MutexGuard<'a, ()>) -> CountedGuard<'a> {
        *self.granted.lock() += 1;
        CountedGuard(self, Some(guard))
    }
}

impl Lock for Counted {
    type Guard<'a> = CountedGuard<'a>;
    type Error = Infallible;

    fn lock(&self) -> Result<CountedGuard<'_>, Infallible> {
        Ok(self.count(self.mutex.lock()))
    }

    fn try_lock(&self) -> Result<CountedGuard<'_>, TryError<Infallible>> {
        self.mutex.try_lock().map(|guard| self.count(guard)).ok_or_else(TryError::busy)
    }

    fn lock_until(&self, deadline: Deadline) -> Result<CountedGuard<'_>, TryError<Infallible>> {
        Lock::lock_until(&self.mutex, deadline).map(|guard| self.count(guard))
    }

    fn fence<'a>(_: &Self::Guard<'a>) -> Option<Fence>
    where
        Self: 'a,
    {
        None
    }

    fn release<'a>(guard: Self::Guard<'a>) -> Result<(), Infallible>
    where
        Self: 'a,
    {
        drop(guard);
        Ok(())
    }
}

#[test]
fn readers_share_through_the_adapters() {
    let lock = OnThread::new(RwLock::new(()));
    block_on(async {
        let one = lock.read_async().await.unwrap();
        let two = lock.try_read_async().await.expect("readers should share");
        assert!(lock.try_lock_async().await.optional().unwrap().is_none());
        drop((one, two));
        assert!(lock.try_lock_async().await.optional().unwrap().is_some());
    });
    let back = Blocking::new(lock);
    let one = back.read().unwrap();
    assert!(back.try_lock().optional().unwrap().is_none());
    drop(one);
}

#[test]
fn a_boxed_lock_is_a_lock() {
    fn try_twice<L: Lock>(lock: &L) -> (bool, bool) {
        let first = lock.try_lock().optional().unwrap_or(None);
        let second = lock.try_lock().optional().unwrap_or(None);
        (first.is_some(), second.is_some())
    }
    let boxed: Box<dyn DynLock> = Box::new(Mutex::new(5));
    assert_eq!(try_twice(&boxed), (true, false));
    // The boxed lock implements `Lock` itself, so it can be boxed again.
    let twice: Box<dyn DynLock> = Box::new(boxed);
    assert_eq!(try_twice(&twice), (true, false));
}

#[test]
fn an_error_names_the_lock_the_wait_and_the_cause_in_one_line() {
    let error = Error::new(ErrorKind::Unavailable, "the server does not answer")
        .with_lock("jobs")
        .with_waited(Duration::from_millis(1500))
        .with_source(io::Error::other("connection refused"));
    let expected =
        "lock \"jobs\": unavailable: the server does not answer (after 1.5s): connection refused";
    assert_eq!(error.to_string(), expected);
    assert_eq!(format!("{error:?}"), expected);
    assert_eq!(error.kind(), ErrorKind::Unavailable);
    let source = error.source().and_then(|source| source.downcast_ref::<io::Error>());
    assert_eq!(source.map(ToString::to_string).as_deref(), Some("connection refused"));
}

#[test]
fn an_error_names_each_cause_once() {
    let inner = Error::new(ErrorKind::Config, "no root certificates").with_source("no such file");
    let outer = Error::new(ErrorKind::Other, "cannot connect").with_source(inner);
    let expected = "failed: cannot connect: bad configuration: no root certificates: no such file";
    assert_eq!(outer.to_string(), expected);
    let quoted = Error::new(ErrorKind::Other, "it said:\n  no").with_source("no");
    assert_eq!(quoted.to_string(), "failed: it said: no");
    let lines = Error::new(ErrorKind::Denied, "refused").with_source("ERROR: no\nHINT: ask");
    let outer = Error::new(ErrorKind::Other, "cannot connect").with_source(lines);
    let expected = "failed: cannot connect: denied: refused: ERROR: no HINT: ask";
    assert_eq!(outer.to_string(), expected);
}
