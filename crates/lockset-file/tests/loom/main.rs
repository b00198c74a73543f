//! Runs the shipped code under the model checker loom, which explores the interleavings of a few
//! threads. In small models, loom explores every interleaving. In larger models, it explores only
//! the interleavings with few preemptions.
//!
//! If loom finds a deadlock, the process aborts, so each model needs a process of its own.
//! `cargo xtask test` runs the small models that way, and `cargo xtask prove` runs all models. To
//! run one model by hand:
//!
//! ```console
//! $ RUSTFLAGS="--cfg lockset_loom" \
//!     cargo test --release -p lockset-file --test loom -- --include-ignored --exact NAME
//! ```

#![cfg(lockset_loom)]

mod exclusion;
mod giving_up;

use std::sync::Arc;
use std::task::{Context, Waker};
use std::time::Duration;

use lockset_api::{Deadline, Optional};
use lockset_file::sync::{Outsider, join_helpers};
use lockset_file::{FileLock, Mode, Options};
use loom::cell::UnsafeCell;
use loom::thread::{self, JoinHandle};

/// A lock, and a number that it protects. Loom reports a data race if the lock does not put two
/// accesses in order. A model may also simulate other processes, each as an `Outsider`. These
/// processes access the number, too, as if the number were the content of the file.
struct Guarded {
    lock: FileLock,
    number: UnsafeCell<usize>,
}

// SAFETY: each model accesses the number only with the lock held, or after all threads that use the
// number have ended. If a bug in the lock lets two accesses race, loom fails the model.
unsafe impl Sync for Guarded {}
// SAFETY: as above.
unsafe impl Send for Guarded {}

impl Guarded {
    fn add_one(&self) {
        // SAFETY: as above.
        self.number.with_mut(|number| unsafe { *number += 1 });
    }

    fn lock_and_add(&self) {
        let _guard = self.lock.lock().expect("locks");
        self.add_one();
    }

    fn number(&self) -> usize {
        // SAFETY: as above.
        self.number.with(|number| unsafe { *number })
    }
}

/// Explores a model with a lock on a new file. If `preemptions` is a number, schedules with more
/// preemptions are left out.
///
/// At the end of a model, this function waits until the *helper* has ended. The helper is the
/// thread that sleeps in the kernel on behalf of waiters that may give up. The function then checks
/// that the lock is free, and that no waiter is left.
fn model(
    preemptions: Option<usize>,
    options: Options,
    model: impl Fn(Arc<Guarded>) + Send + Sync + 'static,
) {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let path = dir.path().join("lock");
    lockset_sync::explore(preemptions, move || {
        let lock = options.clone().open(&path).expect("opens");
        // The first use of a lock creates static variables of the model. Loom requires these
        // variables to be created before threads share them.
        drop(lock.try_lock().expect("it is new"));
        let guarded = Arc::new(Guarded { lock, number: UnsafeCell::new(0) });
        model(Arc::clone(&guarded));
        join_helpers();
        let shown = format!("{:?}", guarded.lock);
        assert!(shown.contains("held: Free, waiting: 0"), "{shown}");
        assert!(Outsider::try_lock(Mode::Exclusive).is_some(), "the file is still locked");
    });
}

/// Returns a deadline. The model, not the clock, decides when the deadline has passed.
fn deadline() -> Deadline {
    Deadline::after(Duration::from_secs(1))
}

fn start<T: 'static>(
    guarded: &Arc<Guarded>,
    work: impl FnOnce(&Guarded) -> T + Send + 'static,
) -> JoinHandle<T> {
    let guarded = Arc::clone(guarded);
    thread::spawn(move || work(&guarded))
}

/// Starts a thread that locks without a deadline, `times` times.
fn endless(guarded: &Arc<Guarded>, times: usize) -> JoinHandle<()> {
    start(guarded, move |guarded| (0..times).for_each(|_| guarded.lock_and_add()))
}

/// Starts a thread that locks with a deadline. The thread returns whether it got the lock.
fn timed(guarded: &Arc<Guarded>) -> JoinHandle<bool> {
    start(guarded, |guarded| {
        let guard = guarded.lock.lock_until(deadline()).optional().expect("locks");
        guard.as_ref().map(|_| guarded.add_one()).is_some()
    })
}

/// Starts a thread that runs a task, which locks once.
fn task(guarded: &Arc<Guarded>) -> JoinHandle<()> {
    start(guarded, |guarded| {
        let _guard = loom::future::block_on(guarded.lock.lock_async()).expect("locks");
        guarded.add_one();
    })
}

/// Starts a thread that polls a lock request once and then drops the request. The thread returns
/// whether the request got the lock.
fn dropped(guarded: &Arc<Guarded>) -> JoinHandle<bool> {
    start(guarded, |guarded| {
        let polled = Box::pin(guarded.lock.lock_async())
            .as_mut()
            .poll(&mut Context::from_waker(Waker::noop()));
        polled.map(|guard| guard.map(|_guard| guarded.add_one()).expect("locks")).is_ready()
    })
}

/// Acts as another process that has locked the file: increments the number, and unlocks the file.
fn visit(guarded: &Guarded, _process: Outsider) {
    guarded.add_one();
}
