//! `OnThread` calls a task's waker on the thread that holds the lock. That waker may misbehave.

use std::pin::Pin;
use std::sync::{Arc, mpsc};
use std::task::{Context, Wake, Waker};
use std::time::Duration;

use lockset_api::{AsyncLock, ByRef, OnThread, block_on};
use lockset_mutex::Mutex;

type Task = Pin<Box<dyn Future<Output = ()> + Send>>;

/// A waker that owns its task, as those of many executors do.
struct Owns(Mutex<Option<Task>>, mpsc::Sender<()>);

impl Wake for Owns {
    fn wake(self: Arc<Self>) {
        drop(self.0.lock().take());
        self.1.send(()).unwrap();
    }
}

#[test]
fn a_waker_may_drop_its_task() {
    static MUTEX: Mutex<()> = Mutex::new(());
    let held = MUTEX.lock();
    let (woken, is_woken) = mpsc::channel();
    let task = Box::pin(async { drop(OnThread::new(ByRef::new(&MUTEX)).lock_async().await) });
    let owner = Arc::new(Owns(Mutex::new(Some(task)), woken));
    let waker = Waker::from(Arc::clone(&owner));
    let mut context = Context::from_waker(&waker);
    assert!(owner.0.lock().as_mut().unwrap().as_mut().poll(&mut context).is_pending());
    drop(held);
    is_woken.recv_timeout(Duration::from_secs(60)).expect("the thread waits for itself");
    drop(MUTEX.lock());
}

struct Panics(mpsc::Sender<()>);

impl Wake for Panics {
    fn wake(self: Arc<Self>) {
        self.0.send(()).unwrap();
        panic!("a bad waker");
    }
}

#[test]
fn a_waker_that_panics_does_not_release_the_lock() {
    static MUTEX: Mutex<()> = Mutex::new(());
    let held = MUTEX.lock();
    let (woken, is_woken) = mpsc::channel();
    let lock = OnThread::new(ByRef::new(&MUTEX));
    let mut wait = Box::pin(lock.lock_async());
    let waker = Waker::from(Arc::new(Panics(woken)));
    assert!(wait.as_mut().poll(&mut Context::from_waker(&waker)).is_pending());
    drop(held);
    is_woken.recv().unwrap();
    let _guard = block_on(wait).unwrap();
    assert!(MUTEX.try_lock_for(Duration::from_millis(500)).is_none());
}
