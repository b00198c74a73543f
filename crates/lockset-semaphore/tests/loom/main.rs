//! Runs the semaphore's production code in *models*. A model is a test under the model checker
//! loom, which explores the interleavings of a few threads. In small models, loom explores all
//! interleavings. In larger models, it explores only those with few preemptions.
//!
//! If loom finds a deadlock, the process aborts, so each model needs a process of its own.
//! `cargo xtask test` runs the small models that way, and `cargo xtask prove` runs all models. To
//! run one model by hand:
//!
//! ```console
//! $ RUSTFLAGS="--cfg lockset_loom" \
//!     cargo test --release -p lockset-semaphore --test loom -- --include-ignored --exact NAME
//! ```
//!
//! This file has the functions that all models share, and the basic models of the production
//! semaphore. These models check that threads and tasks never hold more permits than exist, and
//! that no request waits forever. Each model runs with each of the semaphore's policies. A policy
//! says which requests may overtake a waiter. The list at the end of this file limits the
//! preemptions in each model: `Some(3)` allows three, and `None` allows any number.

#![cfg(lockset_loom)]

mod bell;
mod grace;
mod ladder;
mod limit;
mod locks;
mod queue;

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use lockset_api::{Deadline, Error, ErrorKind, Optional};
use lockset_semaphore::sync::expire_deadlines;
use lockset_semaphore::{Acquire, AcquireError, Policy, SemaphoreWith, UnfairSemaphore};
use loom::cell::UnsafeCell;
use loom::future::block_on;
use loom::thread::{self, JoinHandle};

/// A whole model, to copy: two threads add to a number, each with the only permit. Loom runs the
/// closure once for each interleaving. It fails on a data race, a deadlock or a panic.
#[test]
fn two_threads_add_to_a_number() {
    loom::model(|| {
        let semaphore = Arc::new(lockset_semaphore::Semaphore::new(1));
        let number = loom::sync::Arc::new(UnsafeCell::new(0));
        // The semaphore creates loom's atomics at their first use, which has to precede `spawn`.
        assert_eq!(semaphore.in_use(), 0);

        let other = thread::spawn({
            let semaphore = semaphore.clone();
            let number = number.clone();
            move || {
                let _permit = semaphore.acquire(1).unwrap();
                // SAFETY: this thread has the only permit. If not, loom reports the data race.
                number.with_mut(|number| unsafe { *number += 1 });
            }
        });
        let permit = semaphore.acquire(1).unwrap();
        // SAFETY: as above.
        number.with_mut(|number| unsafe { *number += 1 });
        drop(permit);
        other.join().unwrap();

        // SAFETY: the other thread has ended.
        assert_eq!(number.with(|number| unsafe { *number }), 2);
    });
}

/// A semaphore, and a number that it protects. Loom reports a data race if the semaphore does not
/// put two accesses to the number in order.
struct Guarded<S> {
    semaphore: S,
    number: UnsafeCell<usize>,
}

// SAFETY: in each model, the semaphore decides which thread may access the number, either by
// granting permits or by being closed. If the semaphore does not keep the threads apart, loom fails
// the model.
unsafe impl<S: Sync> Sync for Guarded<S> {}

impl<S> Guarded<S> {
    fn add_one(&self) {
        // SAFETY: as above.
        self.number.with_mut(|number| unsafe { *number += 1 });
    }

    fn number(&self) -> usize {
        // SAFETY: as above.
        self.number.with(|number| unsafe { *number })
    }
}

impl<P: Policy> Guarded<SemaphoreWith<P>> {
    /// Waits for a permit as a thread, and increments the number while it holds the permit.
    fn add_as_thread(&self) {
        let _permit = self.semaphore.acquire(1).unwrap();
        self.add_one();
    }

    /// Like `add_as_thread`, but waits as a task.
    fn add_as_task(&self) {
        let _permit = block_on(self.semaphore.acquire_async(1)).unwrap();
        self.add_one();
    }
}

/// Returns a semaphore with this many permits, together with its number, ready to be shared.
fn guarded<P: Policy>(permits: usize) -> Arc<Guarded<SemaphoreWith<P>>> {
    let semaphore = used(SemaphoreWith::new(permits));
    Arc::new(Guarded { semaphore, number: UnsafeCell::new(0) })
}

/// Like [`guarded`], for models without a number.
fn shared<P: Policy>(permits: usize) -> Arc<SemaphoreWith<P>> {
    Arc::new(used(SemaphoreWith::new(permits)))
}

/// Like [`shared`], but the semaphore accepts requests for more permits than exist.
fn growing<P: Policy>(permits: usize) -> Arc<SemaphoreWith<P>> {
    Arc::new(used(SemaphoreWith::growing(permits)))
}

/// Uses each atomic and mutex of the semaphore once before the semaphore is shared, as the model
/// checker requires.
fn used<P: Policy>(semaphore: SemaphoreWith<P>) -> SemaphoreWith<P> {
    assert_eq!(semaphore.available(), semaphore.limit());
    assert_eq!(semaphore.waiting(), 0);
    semaphore
}

/// Checks at the end of a model that no permit is held or lost, and that no request waits.
fn require_idle<P: Policy>(semaphore: &SemaphoreWith<P>, permits: usize) {
    assert_eq!(semaphore.available(), permits, "permits got lost");
    assert_eq!(semaphore.limit(), permits);
    assert_eq!(semaphore.in_use(), 0, "a permit is held");
    assert_eq!(semaphore.waiting(), 0, "a request waits");
    if !semaphore.is_closed() && permits > 0 {
        let all = semaphore.try_acquire(permits).optional().unwrap();
        assert!(all.is_some(), "free permits cannot be acquired");
    }
}

/// Returns a deadline that passes when the model calls [`expire_deadlines`].
fn deadline() -> Deadline {
    Deadline::after(Duration::from_secs(1))
}

/// Starts a thread that works on `shared`.
fn spawn<T: 'static, R: 'static>(
    shared: &Arc<T>,
    work: impl FnOnce(&T) -> R + 'static,
) -> JoinHandle<R> {
    let shared = Arc::clone(shared);
    thread::spawn(move || work(&shared))
}

/// Starts a thread that acquires `n` permits, and releases them at once.
fn acquire<P: Policy>(
    semaphore: &Arc<SemaphoreWith<P>>,
    n: usize,
) -> JoinHandle<Result<(), AcquireError>> {
    spawn(semaphore, move |semaphore| semaphore.acquire(n).map(drop))
}

/// Like [`acquire`], but gives up when the model calls [`expire_deadlines`], and returns `None`
/// then.
fn acquire_in_time<P: Policy>(
    semaphore: &Arc<SemaphoreWith<P>>,
    n: usize,
) -> JoinHandle<Result<Option<()>, AcquireError>> {
    spawn(semaphore, move |semaphore| {
        Ok(semaphore.acquire_until(n, deadline()).optional()?.map(drop))
    })
}

/// Starts a thread that requests `n` permits, polls the future once, and drops it.
fn poll_and_drop<P: Policy>(semaphore: &Arc<SemaphoreWith<P>>, n: usize) -> JoinHandle<()> {
    spawn(semaphore, move |semaphore| _ = poll(&mut Box::pin(semaphore.acquire_async(n))))
}

/// Polls a request with a waker that does nothing. Granted permits are released at once.
fn poll<P: Policy>(
    acquire: &mut Pin<Box<Acquire<&SemaphoreWith<P>>>>,
) -> Poll<Result<(), AcquireError>> {
    acquire.as_mut().poll(&mut Context::from_waker(Waker::noop())).map_ok(drop)
}

/// Defines a test for each entry `name(bound)`. The test runs the model `name`, a generic function
/// of the surrounding module, with the type `$Type`. `bound` limits the number of preemptions that
/// loom tries.
macro_rules! models {
    ($Type:ty; $($(#[$slow:meta])* $model:ident($bound:expr)),* $(,)?) => {$(
        #[test]
        $(#[$slow])*
        fn $model() {
            lockset_sync::explore($bound, super::$model::<$Type>);
        }
    )*};
}
pub(crate) use models;

/// Makes a module of tests for one policy.
macro_rules! model_policy {
    ($name:ident: $Policy:ty, $($models:tt)*) => {
        mod $name {
            #[allow(unused_imports, reason = "each module uses only one of them")]
            use lockset_semaphore::{Barging, Bounded, Fifo, Turns};

            $crate::models! { $Policy; $($models)* }
        }
    };
}
pub(crate) use model_policy;

/// Makes a module of tests for each policy.
macro_rules! model_each_policy {
    ($($models:tt)*) => {
        $crate::model_policy!(turns: Turns, $($models)*);
        $crate::model_policy!(fifo: Fifo, $($models)*);
        $crate::model_policy!(bounded: Bounded<1>, $($models)*);
        $crate::model_policy!(barging: Barging, $($models)*);
    };
}
pub(crate) use model_each_policy;

/// Runs all functions in `ways` at once. Each function increments the number. The first function
/// runs on this thread, and each of the others runs on a thread of its own.
fn exclude_each_other<P: Policy, const N: usize>(ways: [fn(&Guarded<SemaphoreWith<P>>); N]) {
    let guarded = guarded::<P>(1);
    let others: Vec<_> = ways[1..].iter().map(|way| spawn(&guarded, *way)).collect();
    ways[0](&guarded);
    others.into_iter().for_each(|other| other.join().unwrap());
    assert_eq!(guarded.number(), N);
    require_idle(&guarded.semaphore, 1);
}

fn two_threads_exclude_each_other<P: Policy>() {
    exclude_each_other::<P, 2>([Guarded::add_as_thread; 2]);
}

fn three_threads_exclude_each_other<P: Policy>() {
    exclude_each_other::<P, 3>([Guarded::add_as_thread; 3]);
}

fn a_thread_and_a_task_exclude_each_other<P: Policy>() {
    exclude_each_other::<P, 2>([Guarded::add_as_task, Guarded::add_as_thread]);
}

fn two_tasks_exclude_each_other<P: Policy>() {
    exclude_each_other::<P, 2>([Guarded::add_as_task; 2]);
}

fn a_thread_and_two_tasks_exclude_each_other<P: Policy>() {
    let task = Guarded::add_as_task;
    let thread = Guarded::add_as_thread;
    exclude_each_other::<P, 3>([task, task, thread]);
}

fn two_threads_exclude_each_other_twice<P: Policy>() {
    let guarded = guarded::<P>(1);
    let add_two = |guarded: &Guarded<SemaphoreWith<P>>| {
        guarded.add_as_thread();
        guarded.add_as_thread();
    };
    let other = spawn(&guarded, add_two);
    add_two(&guarded);
    other.join().unwrap();
    assert_eq!(guarded.number(), 4);
    require_idle(&guarded.semaphore, 1);
}

fn a_try_gets_the_permit_or_leaves_it<P: Policy>() {
    let guarded = guarded::<P>(1);
    let other = spawn(&guarded, Guarded::add_as_thread);
    let mut expected = 1;
    if let Some(_permit) = guarded.semaphore.try_acquire(1).optional().unwrap() {
        guarded.add_one();
        expected += 1;
    }
    other.join().unwrap();
    assert_eq!(guarded.number(), expected);
    require_idle(&guarded.semaphore, 1);
}

/// One thread holds the permit, one waits, and a newcomer calls `try_acquire`. The newcomer does
/// not use the queue. So the newcomer synchronizes with the other threads only through the
/// semaphore's atomic word, which counts the free permits.
fn a_newcomer_and_a_waiter_exclude_each_other<P: Policy>() {
    let guarded = guarded::<P>(1);
    let waiter = spawn(&guarded, Guarded::add_as_thread);
    let newcomer = spawn(&guarded, |guarded| {
        let permit = guarded.semaphore.try_acquire(1).optional().unwrap();
        permit.as_ref().map(|_| guarded.add_one()).is_some()
    });
    guarded.add_as_thread();
    waiter.join().unwrap();
    let granted = newcomer.join().unwrap();
    assert_eq!(guarded.number(), 2 + usize::from(granted));
    require_idle(&guarded.semaphore, 1);
}

fn many_permits_are_granted_together<P: Policy>() {
    let semaphore = shared::<P>(2);
    let others = [acquire(&semaphore, 1), acquire(&semaphore, 2)];
    drop(semaphore.acquire(2).unwrap());
    others.into_iter().for_each(|other| other.join().unwrap().unwrap());
    require_idle(&semaphore, 2);
}

/// One page for each of two writers. The holder of both permits may access both pages.
struct Pages([UnsafeCell<usize>; 2]);

// SAFETY: a page is accessed only by its writer and by the holder of both permits. If the semaphore
// does not keep these threads apart, loom fails the model.
unsafe impl Sync for Pages {}

impl Pages {
    fn sum(&self) -> usize {
        // SAFETY: as above.
        self.0.iter().map(|page| page.with(|number| unsafe { *number })).sum()
    }
}

/// The waiter needs both permits, which two threads release. It has to see what happened before
/// each of the two releases, and not only before the release that served it.
fn both_releases_reach_a_waiter_of_two<P: Policy>() {
    let semaphore = shared::<P>(2);
    let pages = Arc::new(Pages([UnsafeCell::new(0), UnsafeCell::new(0)]));
    let permits = [0, 1].map(|page| (semaphore.acquire_owned(1).unwrap(), page));
    let writers = permits.map(|(permit, page)| {
        spawn(&pages, move |Pages(pages)| {
            // SAFETY: as above.
            pages[page].with_mut(|number| unsafe { *number += 1 });
            drop(permit);
        })
    });
    {
        let _both = semaphore.acquire(2).unwrap();
        assert_eq!(pages.sum(), 2);
    }
    writers.into_iter().for_each(|writer| writer.join().unwrap());
    require_idle(&semaphore, 2);
}

/// An acquisition sees what happened before every earlier release, even a release of other permits.
/// The reason is that every change of the semaphore's atomic word is a read-modify-write, which
/// continues the release sequences of earlier releases.
fn an_acquisition_sees_every_earlier_release<P: Policy>() {
    let guarded = guarded::<P>(2);
    let held = guarded.semaphore.acquire(1).unwrap();
    let reader = spawn(&guarded, |other| {
        let permit = other.semaphore.try_acquire(1).optional().unwrap();
        // One of the two permits was always free. But if this thread gets both, the main thread
        // must have released the permit that it held.
        let second = other.semaphore.try_acquire(1).optional().unwrap();
        if permit.is_some() && second.is_some() {
            assert_eq!(other.number(), 1);
        }
    });
    guarded.add_one();
    drop(held);
    reader.join().unwrap();
    require_idle(&guarded.semaphore, 2);
}

// The next models have tasks in the queue, or *owned* permits, which keep their semaphore alive.

/// A task is polled again with another waker. The grant has to call the new waker.
fn a_grant_wakes_the_newest_waker<P: Policy>() {
    let guarded = guarded::<P>(1);
    let held = guarded.semaphore.acquire(1).unwrap();
    let task = spawn(&guarded, |other| {
        let mut acquire = Box::pin(other.semaphore.acquire_async(1));
        // `poll` uses a waker that does nothing. `block_on` then polls with another waker.
        if poll(&mut acquire).is_pending() {
            let _permit = block_on(acquire).unwrap();
            assert_eq!(other.number(), 1);
        }
    });
    guarded.add_one();
    drop(held);
    task.join().unwrap();
    require_idle(&guarded.semaphore, 1);
}

/// Acquires owned permits with each of the methods. Splits the permits into two parts, which two
/// other threads release.
fn owned_permits_can_be_released_by_other_threads<P: Policy>() {
    let semaphore = shared::<P>(3);
    let mut permits = semaphore.acquire_owned(1).unwrap();
    permits.merge(semaphore.try_acquire_owned(1).unwrap()).unwrap();
    permits.merge(block_on(semaphore.acquire_owned_async(1)).unwrap()).unwrap();
    let two = permits.split(2).unwrap();
    assert_eq!(permits.count(), 1);
    assert_eq!(two.count(), 2);
    assert!(permits.split(2).is_none());
    assert_eq!(permits.count(), 1);
    assert!(
        semaphore.try_acquire_owned(1).optional().unwrap().is_none(),
        "all permits should be held"
    );
    let others = [permits, two].map(|permits| thread::spawn(move || drop(permits)));
    drop(semaphore.acquire_owned(3).unwrap());
    others.into_iter().for_each(|other| other.join().unwrap());
    drop(semaphore.acquire_owned_until(1, deadline()).unwrap());
    require_idle(&semaphore, 3);
}

fn a_waiter_may_be_the_last_owner<P: Policy>() {
    let semaphore = shared::<P>(1);
    let held = semaphore.acquire_owned(1).unwrap();
    let waiter = thread::spawn(move || drop(block_on(semaphore.acquire_owned_async(1))));
    drop(held);
    waiter.join().unwrap();
}

fn permits_of_two_semaphores_are_not_merged<P: Policy>() {
    let one = shared::<P>(1);
    let other = shared::<P>(1);
    let mut permit = one.acquire(1).unwrap();
    let refused = permit.merge(other.acquire(1).unwrap()).unwrap_err();
    assert_eq!(permit.count(), 1);
    assert_eq!(refused.count(), 1);
    assert_eq!(other.available(), 0);
    assert!(std::ptr::eq(permit.semaphore(), &*one), "the permit should belong to `one`");
    assert!(std::ptr::eq(refused.semaphore(), &*other), "`refused` should belong to `other`");
    drop((permit, refused));
    require_idle(&one, 1);
    require_idle(&other, 1);
}

/// The methods of `lockset_api`'s traits give the same answers as the semaphore's own methods, both
/// for one permit and for several permits.
fn the_traits_behave_like_the_methods<P: Policy>() {
    // Imported only here, so that all other models call the semaphore's own methods.
    use lockset_api::{Admission, AsyncLock, AsyncPermits, Lock, Permits};

    let semaphore = &*shared::<P>(2);
    assert_eq!(Permits::admission_rules(semaphore), Admission::Permits(2));
    assert_eq!(AsyncPermits::admission_rules(semaphore), Admission::Permits(2));
    assert_eq!(Lock::admission_rules(semaphore), Admission::Permits(2));
    assert_eq!(AsyncLock::admission_rules(semaphore), Admission::Permits(2));
    let two = Permits::acquire(semaphore, 2).unwrap();
    assert_eq!(Permits::acquire(semaphore, 0).unwrap().count(), 0);
    assert_eq!(two.count(), 2);
    assert_eq!(semaphore.available(), 0);
    assert!(Permits::try_acquire(semaphore, 1).optional().unwrap().is_none());
    assert!(Lock::try_lock(semaphore).optional().unwrap().is_none());
    assert!(block_on(AsyncLock::try_lock_async(semaphore)).optional().unwrap().is_none());
    drop(two);
    let two = Permits::try_acquire(semaphore, 2).unwrap();
    assert_eq!(two.count(), 2);
    assert_eq!(semaphore.available(), 0);
    drop(two);
    let two = Permits::acquire_until(semaphore, 2, deadline()).unwrap();
    assert_eq!(two.count(), 2);
    assert_eq!(semaphore.available(), 0);
    drop(two);
    let two = block_on(AsyncPermits::acquire_async(semaphore, 2)).unwrap();
    assert_eq!(two.count(), 2);
    assert_eq!(semaphore.available(), 0);
    drop(two);
    let one = Lock::lock(semaphore).unwrap();
    let other = Lock::try_lock(semaphore).unwrap();
    assert_eq!(one.count(), 1);
    assert_eq!(other.count(), 1);
    assert_eq!(semaphore.available(), 0);
    drop((one, other));
    let one = Lock::lock_until(semaphore, deadline()).unwrap();
    let other = block_on(AsyncLock::lock_async(semaphore)).unwrap();
    assert_eq!(one.count(), 1);
    assert_eq!(other.count(), 1);
    assert_eq!(semaphore.available(), 0);
    drop(one);
    let one = block_on(AsyncLock::try_lock_async(semaphore)).unwrap();
    assert_eq!(one.count(), 1);
    assert_eq!(semaphore.available(), 0);
    expire_deadlines();
    assert!(Permits::acquire_until(semaphore, 1, deadline()).optional().unwrap().is_none());
    assert!(Lock::lock_until(semaphore, deadline()).optional().unwrap().is_none());
}

/// Each way to release through a trait returns the permits. A permit has no fencing token.
fn the_traits_release_permits<P: Policy>() {
    use lockset_api::{AsyncLock, AsyncPermits, Lock, Permits};

    let semaphore = &*shared::<P>(2);
    SemaphoreWith::<P>::release_permits(semaphore.acquire(2).unwrap()).unwrap();
    assert_eq!(semaphore.available(), 2);
    block_on(SemaphoreWith::<P>::release_permits_async(semaphore.acquire(2).unwrap())).unwrap();
    assert_eq!(semaphore.available(), 2);
    let one = semaphore.acquire(1).unwrap();
    let other = semaphore.acquire(1).unwrap();
    assert_eq!(<SemaphoreWith<P> as Lock>::fence(&one), None);
    assert_eq!(<SemaphoreWith<P> as AsyncLock>::fence(&other), None);
    SemaphoreWith::<P>::release(one).unwrap();
    assert_eq!(semaphore.available(), 1);
    block_on(SemaphoreWith::<P>::release_async(other)).unwrap();
    require_idle(semaphore, 2);
}

/// A request with a timeout takes free permits. If they are held, a thread gives up at its timeout.
/// A task's timer runs on the real clock, so no task waits here.
fn a_request_with_a_timeout_takes_free_permits<P: Policy>() {
    let semaphore = shared::<P>(6);
    let timeout = Duration::from_secs(1);
    let one = semaphore.try_acquire_for(1, timeout).unwrap();
    let two = semaphore.try_acquire_owned_for(2, timeout).unwrap();
    let three = block_on(semaphore.try_acquire_for_async(3, timeout)).unwrap();
    assert_eq!([one.count(), two.count(), three.count()], [1, 2, 3]);
    expire_deadlines();
    assert!(semaphore.try_acquire_for(1, timeout).optional().unwrap().is_none());
    assert!(semaphore.try_acquire_owned_for(1, timeout).optional().unwrap().is_none());
    drop((one, two, three));
    require_idle(&semaphore, 6);
}

/// Printing shows the current values, and does not block.
fn every_type_can_be_printed<P: Policy>() {
    let semaphore = shared::<P>(3);
    let two = semaphore.acquire(2).unwrap();
    assert_eq!(format!("{two:?}"), "Permit { count: 2, .. }");
    let waiting = semaphore.acquire_async(3);
    assert_eq!(format!("{waiting:?}"), "Acquire { wants: 3, .. }");
    let said = "Semaphore { limit: 3, available: 1, is_closed: false, .. }";
    assert_eq!(format!("{semaphore:?}"), said);
    let error = semaphore.acquire(4).unwrap_err();
    assert_eq!(error.to_string(), "4 permits requested, but the semaphore has 3 in total");
    assert_eq!(Error::from(error).kind(), ErrorKind::Config);
    let empty = shared::<P>(0);
    assert!(empty.acquire(1).unwrap_err().to_string().ends_with("create it with `growing`"));
    assert!(empty.acquire(usize::MAX).unwrap_err().to_string().ends_with("has 0 in total"));
    let error = semaphore.set_limit(usize::MAX).unwrap_err();
    assert!(error.to_string().starts_with("a limit of 18446744073709551615 permits is too high"));
    drop((two, waiting));
    semaphore.close();
    let error = semaphore.acquire(1).unwrap_err();
    assert_eq!(error.to_string(), "the semaphore is closed");
    assert_eq!(Error::from(error).kind(), ErrorKind::Closed);
    assert!(std::io::Error::from(error).to_string().contains("the semaphore is closed"));
}

/// A task and a thread wait for one permit each. One release serves both.
fn one_release_serves_a_task_and_a_thread<P: Policy>() {
    let semaphore = shared::<P>(2);
    let held = semaphore.acquire_owned(2).unwrap();
    let thread = acquire(&semaphore, 1);
    let releaser = thread::spawn(move || drop(held));
    drop(block_on(semaphore.acquire_async(1)).unwrap());
    thread.join().unwrap().unwrap();
    releaser.join().unwrap();
    require_idle(&semaphore, 2);
}

/// The task was woken to take its permits itself. While it tries, they become unavailable for good.
/// No further wake-up will come, so that poll has to end the wait.
#[test]
fn a_woken_task_learns_that_it_cannot_be_served() {
    let changes: [fn(&UnfairSemaphore); 2] =
        [UnfairSemaphore::close, |semaphore| _ = semaphore.set_limit(0)];
    for change in changes {
        lockset_sync::explore(Some(3), move || {
            let semaphore = shared(1);
            let held = semaphore.acquire(1).unwrap();
            let mut task = Box::pin(semaphore.acquire_async(1));
            assert!(poll(&mut task).is_pending());
            drop(held);
            let _newcomer = semaphore.acquire(1).unwrap();
            let changer = spawn(&semaphore, change);
            assert!(block_on(task).is_err());
            changer.join().unwrap();
        });
    }
}

model_each_policy! {
    two_threads_exclude_each_other(None),
    #[ignore = "slow: cargo xtask prove"]
    three_threads_exclude_each_other(Some(3)),
    a_try_gets_the_permit_or_leaves_it(None),
    a_newcomer_and_a_waiter_exclude_each_other(Some(3)),
    #[ignore = "slow: cargo xtask prove"]
    many_permits_are_granted_together(Some(3)),
    both_releases_reach_a_waiter_of_two(Some(3)),
    an_acquisition_sees_every_earlier_release(None),
    a_thread_and_a_task_exclude_each_other(None),
    two_tasks_exclude_each_other(None),
    // A task adds more interleavings than a thread. With three preemptions, this model would take
    // half a minute for each policy.
    #[ignore = "slow: cargo xtask prove"]
    a_thread_and_two_tasks_exclude_each_other(Some(2)),
    a_grant_wakes_the_newest_waker(None),
    owned_permits_can_be_released_by_other_threads(Some(3)),
    a_waiter_may_be_the_last_owner(None),
    permits_of_two_semaphores_are_not_merged(None),
    the_traits_behave_like_the_methods(None),
    the_traits_release_permits(None),
    a_request_with_a_timeout_takes_free_permits(None),
    every_type_can_be_printed(None),
    // This model is also limited to two preemptions, because its task adds many interleavings.
    #[ignore = "slow: cargo xtask prove"]
    one_release_serves_a_task_and_a_thread(Some(2)),
}

model_policy!(
    fifo_twice: Fifo,
    #[ignore = "slow: cargo xtask prove"]
    two_threads_exclude_each_other_twice(None)
);
// All requests here are for one permit, so `Bounded` behaves like `Fifo`. The test above explores
// all interleavings of this model for `Fifo`.
model_policy!(bounded_twice: Bounded<1>, two_threads_exclude_each_other_twice(Some(4)));
// With `Barging`, exploring all interleavings would take more than a minute, because a woken waiter
// may find no permit and go back to sleep.
model_policy!(barging_twice: Barging, two_threads_exclude_each_other_twice(Some(4)));
// The same goes for `Turns`.
model_policy!(turns_twice: Turns, two_threads_exclude_each_other_twice(Some(4)));
