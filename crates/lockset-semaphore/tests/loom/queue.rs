//! Tests the semaphore's queue under the model checker loom: which requests may overtake others
//! under each policy, and what happens when a waiter gives up.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::task::{Context, Poll, Wake, Waker};

use lockset_semaphore::sync::expire_deadlines;
use lockset_semaphore::{
    Acquire, AcquireError, Barging, Bounded, Fifo, Optional, Policy, SemaphoreWith,
};
use lockset_sync::explore as model;
use loom::thread;

use crate::{
    Guarded, acquire, acquire_in_time, guarded, model_each_policy, model_policy, poll,
    poll_and_drop, require_idle, shared, spawn,
};

type Request<'a, P> = Pin<Box<Acquire<&'a SemaphoreWith<P>>>>;

const PENDING: Poll<Result<(), AcquireError>> = Poll::Pending;
const GRANTED: Poll<Result<(), AcquireError>> = Poll::Ready(Ok(()));

/// Puts requests into the empty queue. `requests` says how many permits each asks for.
fn queue<P: Policy, const N: usize>(
    semaphore: &SemaphoreWith<P>,
    requests: [usize; N],
) -> [Request<'_, P>; N] {
    let waiting = queue_behind(semaphore, requests);
    assert_eq!(semaphore.waiting(), N);
    waiting
}

/// Like [`queue`], but behind requests that wait already.
fn queue_behind<P: Policy, const N: usize>(
    semaphore: &SemaphoreWith<P>,
    requests: [usize; N],
) -> [Request<'_, P>; N] {
    let mut waiting = requests.map(|n| Box::pin(semaphore.acquire_async(n)));
    waiting.iter_mut().for_each(|acquire| assert_eq!(poll(acquire), PENDING));
    waiting
}

/// This thread releases the permit, and then requests it again. If the other thread was waiting
/// before the release, this thread must not overtake it, either by `try_acquire` or by a new
/// request in the queue.
fn no_request_overtakes_a_waiter_that_can_be_served<P: Policy>() {
    let guarded = guarded::<P>(1);
    let held = guarded.semaphore.acquire(1).unwrap();
    let other = spawn(&guarded, Guarded::add_as_thread);
    thread::yield_now();
    let is_owed = guarded.semaphore.waiting() > 0;
    drop(held);
    if let Some(_permit) = guarded.semaphore.try_acquire(1).optional().unwrap() {
        assert!(!is_owed || guarded.number() == 1, "a waiter was overtaken");
    }
    let mut newcomer = Box::pin(guarded.semaphore.acquire_async(1));
    let mut context = Context::from_waker(Waker::noop());
    if let Poll::Ready(permit) = newcomer.as_mut().poll(&mut context) {
        assert!(!is_owed || guarded.number() == 1, "a waiter was overtaken");
        drop(permit);
    }
    drop(newcomer);
    other.join().unwrap();
    require_idle(&guarded.semaphore, 1);
}

/// A waker that makes a new request when it is called, and counts the requests that are granted.
struct Newcomer<P: Policy> {
    semaphore: Arc<SemaphoreWith<P>>,
    granted: AtomicUsize,
}

impl<P: Policy> Wake for Newcomer<P> {
    fn wake(self: Arc<Self>) {
        let mut newcomer = Box::pin(self.semaphore.acquire_async(1));
        // Relaxed: the model has only this thread.
        self.granted.fetch_add(usize::from(poll(&mut newcomer).is_ready()), Relaxed);
    }
}

/// Two permits are released for two waiters. While the first waiter is woken, the second has not
/// been served yet. The second waiter's permit is still free, but no newcomer may take it.
fn no_newcomer_comes_between_two_served_waiters<P: Policy>() {
    let semaphore = shared::<P>(2);
    let held = semaphore.acquire(2).unwrap();
    let newcomer = Newcomer { semaphore: Arc::clone(&semaphore), granted: AtomicUsize::new(0) };
    let newcomer = Arc::new(newcomer);
    let waker = Waker::from(Arc::clone(&newcomer));
    let mut first = Box::pin(semaphore.acquire_async(1));
    assert!(first.as_mut().poll(&mut Context::from_waker(&waker)).is_pending());
    let mut second = Box::pin(semaphore.acquire_async(1));
    assert_eq!(poll(&mut second), PENDING);
    drop(held);
    // Relaxed: as above.
    assert_eq!(newcomer.granted.load(Relaxed), 0, "a waiter was overtaken");
    assert_eq!(semaphore.available(), 0);
    assert_eq!(poll(&mut first), GRANTED);
    assert_eq!(poll(&mut second), GRANTED);
    require_idle(&semaphore, 2);
}

fn the_queue_is_first_come_first_served<P: Policy>() {
    let semaphore = shared::<P>(2);
    let held = semaphore.acquire(2).unwrap();
    let mut waiting = queue(&semaphore, [2, 1, 1]);
    drop(held);
    // Both permits were granted to the first waiter, which has not been polled since.
    assert!(
        semaphore.try_acquire(1).optional().unwrap().is_none(),
        "a newcomer overtook the queue"
    );
    assert_eq!(semaphore.waiting(), 2);
    assert_eq!(waiting.each_mut().map(poll), [GRANTED, GRANTED, GRANTED]);
    // `poll` released the permits of each waiter at once, which served the next waiter.
    require_idle(&semaphore, 2);
    let held = semaphore.acquire(2).unwrap();
    let [first, second, third] = &mut queue(&semaphore, [2, 1, 1]);
    drop(held);
    assert_eq!(poll(second), PENDING);
    assert_eq!(poll(third), PENDING);
    assert_eq!(poll(first), GRANTED);
    assert_eq!(poll(third), GRANTED);
    assert_eq!(poll(second), GRANTED);
}

/// One permit is free, but the first waiter requests two, so no other request gets the free permit.
#[test]
fn a_large_request_is_not_passed_by_small_ones() {
    model(None, || {
        let semaphore = shared::<Fifo>(2);
        let held = semaphore.acquire(1).unwrap();
        let [large] = queue(&semaphore, [2]);
        assert!(
            semaphore.try_acquire(1).optional().unwrap().is_none(),
            "a small request overtook a large one"
        );
        let [mut small] = queue_behind(&semaphore, [1]);
        assert_eq!(poll(&mut small), PENDING);
        // Once the large request has left, others get the permit.
        drop(large);
        assert_eq!(poll(&mut small), GRANTED);
        assert!(semaphore.try_acquire(1).optional().unwrap().is_some());
        drop(held);
    });
}

/// The policy `Bounded<1>` lets one request overtake the first waiter. So one small newcomer
/// overtakes the large request, but a second one does not.
#[test]
fn a_bounded_request_is_passed_by_a_newcomer_once() {
    model(None, || {
        let semaphore = shared::<Bounded<1>>(2);
        let held = semaphore.acquire(1).unwrap();
        let [mut large] = queue(&semaphore, [2]);
        let passed = semaphore.acquire(1).unwrap();
        let [mut second] = queue_behind(&semaphore, [1]);
        drop(passed);
        assert_eq!(semaphore.available(), 1);
        assert_eq!(semaphore.waiting(), 2);
        assert_eq!(poll(&mut second), PENDING);
        drop(held);
        assert_eq!(poll(&mut second), PENDING);
        assert_eq!(poll(&mut large), GRANTED);
        assert_eq!(poll(&mut second), GRANTED);
        require_idle(&semaphore, 2);
    });
}

/// Like [`a_bounded_request_is_passed_by_a_newcomer_once`], but the small requests already wait in
/// the queue behind the large request.
#[test]
fn a_bounded_request_is_passed_by_those_behind_it_once() {
    model(None, || {
        let semaphore = shared::<Bounded<1>>(2);
        let mut held = semaphore.acquire(2).unwrap();
        let [mut large, mut second, mut third] = queue(&semaphore, [2, 1, 1]);
        drop(held.split(1));
        assert_eq!(semaphore.available(), 0);
        assert_eq!(semaphore.waiting(), 2);
        // `poll` releases the permit at once.
        assert_eq!(poll(&mut second), GRANTED);
        assert_eq!(poll(&mut third), PENDING);
        assert_eq!(semaphore.available(), 1);
        assert_eq!(semaphore.waiting(), 2);
        drop(held);
        assert_eq!(poll(&mut third), PENDING);
        assert_eq!(poll(&mut large), GRANTED);
        assert_eq!(poll(&mut third), GRANTED);
        require_idle(&semaphore, 2);
    });
}

/// The policy `Bounded<2>` checks only the two waiters right behind the first waiter, and lets at
/// most two requests overtake the first waiter. When the first waiter leaves, the count restarts at
/// zero for the new first waiter.
#[test]
fn a_bounded_request_is_passed_by_the_next_two_waiters_only() {
    model(None, || {
        let semaphore = shared::<Bounded<2>>(4);
        let mut held = semaphore.acquire(4).unwrap();
        let [first, mut second, third, mut fourth, mut fifth] = queue(&semaphore, [4, 3, 2, 1, 1]);
        drop(held.split(1));
        assert_eq!(poll(&mut fourth), PENDING);
        // Once `third` has left, `fourth` is near enough to the front to be checked, and overtakes
        // `first`.
        drop(third);
        assert_eq!(poll(&mut fourth), GRANTED);
        // `poll` released the permit, so `fifth` overtook `first`, too.
        assert_eq!(poll(&mut fifth), GRANTED);
        assert_eq!(semaphore.waiting(), 2);
        let [mut late] = queue_behind(&semaphore, [1]);
        assert_eq!(poll(&mut late), PENDING);
        // After `first` has left, `late` may overtake `second`.
        drop(first);
        assert_eq!(poll(&mut late), GRANTED);
        drop(held);
        assert_eq!(poll(&mut second), GRANTED);
        require_idle(&semaphore, 4);
    });
}

/// Counts how often a task has been woken.
struct Count(AtomicUsize);

impl Wake for Count {
    fn wake(self: Arc<Self>) {
        // Relaxed: the model has only this thread.
        self.0.fetch_add(1, Relaxed);
    }
}

/// Polls with a waker that counts its calls, and returns whether the request was answered.
fn poll_counted<P: Policy>(acquire: &mut Request<'_, P>, count: &Arc<Count>) -> bool {
    let waker = Waker::from(Arc::clone(count));
    acquire.as_mut().poll(&mut Context::from_waker(&waker)).is_ready()
}

/// Like [`queue`], with wakers that count their calls.
fn queue_counted<P: Policy, const N: usize>(
    semaphore: &SemaphoreWith<P>,
    requests: [usize; N],
) -> ([Request<'_, P>; N], [Arc<Count>; N]) {
    let mut waiting = requests.map(|n| Box::pin(semaphore.acquire_async(n)));
    let counts = [(); N].map(|()| Arc::new(Count(AtomicUsize::new(0))));
    for (acquire, count) in waiting.iter_mut().zip(&counts) {
        assert!(!poll_counted(acquire, count));
    }
    (waiting, counts)
}

fn woken<const N: usize>(counts: &[Arc<Count>; N]) -> [usize; N] {
    // Relaxed: as above.
    counts.each_ref().map(|count| count.0.load(Relaxed))
}

/// With the policy `Barging`, a release grants no permits. It *calls* a waiter, that is, wakes it
/// to take free permits itself. Here the first waiter is called, finds its permit taken by a
/// newcomer, and is called again.
#[test]
fn a_barging_waiter_is_called_again_if_a_newcomer_is_faster() {
    model(None, || {
        let semaphore = shared::<Barging>(1);
        let held = semaphore.acquire(1).unwrap();
        let ([mut first], counts) = queue_counted(&semaphore, [1]);
        drop(held);
        assert_eq!(woken(&counts), [1]);
        assert_eq!(semaphore.available(), 1);
        let newcomer = semaphore.try_acquire(1).expect("the newcomer was refused");
        assert!(!poll_counted(&mut first, &counts[0]));
        assert_eq!(woken(&counts), [1]);
        assert_eq!(semaphore.waiting(), 1);
        drop(newcomer);
        assert_eq!(woken(&counts), [2]);
        // A second release does not call a waiter that is awake already.
        drop(semaphore.acquire(1).unwrap());
        assert_eq!(woken(&counts), [2]);
        assert!(poll_counted(&mut first, &counts[0]));
        require_idle(&semaphore, 1);
    });
}

/// Two permits are released for two waiters. Only the first is called. It takes its permit, and
/// calls the second.
#[test]
fn one_barging_waiter_is_called_at_a_time() {
    model(None, || {
        let semaphore = shared::<Barging>(3);
        let held = semaphore.acquire(2).unwrap();
        let other = semaphore.acquire(1).unwrap();
        let (mut waiting, counts) = queue_counted(&semaphore, [1, 1]);
        drop(held);
        assert_eq!(woken(&counts), [1, 0]);
        drop(other);
        assert_eq!(woken(&counts), [1, 0]);
        assert_eq!(semaphore.available(), 3);
        assert!(poll_counted(&mut waiting[0], &counts[0]));
        assert_eq!(woken(&counts), [1, 1]);
        assert!(poll_counted(&mut waiting[1], &counts[1]));
        require_idle(&semaphore, 3);
    });
}

/// The first waiter is called for two permits, but a newcomer takes one of them. While the first
/// waiter is awake, no other waiter is called for the remaining permit, even if another operation
/// serves the queue.
#[test]
fn no_waiter_is_called_while_another_is_awake() {
    model(None, || {
        let semaphore = shared::<Barging>(2);
        let held = semaphore.acquire(2).unwrap();
        let (mut waiting, counts) = queue_counted(&semaphore, [2, 1]);
        drop(held);
        let newcomer = semaphore.acquire(1).expect("the newcomer was refused");
        semaphore.set_limit(2).unwrap();
        assert_eq!(woken(&counts), [1, 0]);
        // The first waiter goes back to sleep, and the other is called.
        assert!(!poll_counted(&mut waiting[0], &counts[0]));
        assert_eq!(woken(&counts), [1, 1]);
        assert!(poll_counted(&mut waiting[1], &counts[1]));
        drop(newcomer);
        assert!(poll_counted(&mut waiting[0], &counts[0]));
        require_idle(&semaphore, 2);
    });
}

/// The first waiter is called and leaves. The second is called and fails, because the limit is
/// lowered. The third is served.
#[test]
fn a_called_waiter_that_leaves_passes_the_call_on() {
    model(None, || {
        let semaphore = shared::<Barging>(2);
        let held = semaphore.acquire(2).unwrap();
        let ([first, mut second, mut third], counts) = queue_counted(&semaphore, [2, 2, 1]);
        drop(held);
        assert_eq!(woken(&counts), [1, 0, 0]);
        drop(first);
        assert_eq!(woken(&counts), [1, 1, 0]);
        semaphore.set_limit(1).unwrap();
        assert_eq!(woken(&counts), [1, 1, 1]);
        assert!(matches!(poll(&mut second), Poll::Ready(Err(_))));
        assert_eq!(poll(&mut third), GRANTED);
        require_idle(&semaphore, 1);
    });
}

/// Newcomers may take free permits. A release calls the first waiter for which enough permits are
/// free.
#[test]
fn a_barging_queue_calls_the_first_waiter_that_can_be_served() {
    model(None, || {
        let semaphore = shared::<Barging>(2);
        let mut held = semaphore.acquire(2).unwrap();
        let [mut large, mut small, mut last] = queue(&semaphore, [2, 1, 1]);
        drop(held.split(1));
        drop(semaphore.acquire(1).expect("the newcomer was refused"));
        assert_eq!(poll(&mut large), PENDING);
        assert_eq!(poll(&mut last), PENDING);
        assert_eq!(poll(&mut small), GRANTED);
        // `poll` released the permit of the small request, and the last waiter was called for it.
        // Only one waiter is called at a time. So the large request is called only after the last
        // waiter has been served, although two permits are free.
        drop(held);
        assert_eq!(poll(&mut large), PENDING);
        assert_eq!(poll(&mut last), GRANTED);
        assert_eq!(poll(&mut large), GRANTED);
        require_idle(&semaphore, 2);
    });
}

/// A release checks only the first seventeen waiters, so that it holds the queue's lock only
/// briefly, even if the queue is long.
#[test]
fn a_barging_queue_checks_only_its_first_seventeen_waiters() {
    model(None, || {
        let semaphore = shared::<Barging>(2);
        let mut held = semaphore.acquire(2).unwrap();
        let mut large: Vec<_> = queue(&semaphore, [2; 17]).into();
        let [mut small] = queue_behind(&semaphore, [1]);
        drop(held.split(1));
        assert_eq!(poll(&mut small), PENDING);
        drop(large.pop());
        assert_eq!(poll(&mut small), GRANTED);
        drop(large);
        drop(held);
        require_idle(&semaphore, 2);
    });
}

model_policy!(
    turns_order: Turns,
    no_request_overtakes_a_waiter_that_can_be_served(Some(3)),
    no_newcomer_comes_between_two_served_waiters(None),
    the_queue_is_first_come_first_served(None),
);
model_policy!(
    fifo_order: Fifo,
    no_request_overtakes_a_waiter_that_can_be_served(Some(3)),
    no_newcomer_comes_between_two_served_waiters(None),
    the_queue_is_first_come_first_served(None),
);
model_policy!(
    bounded_order: Bounded<1>,
    no_request_overtakes_a_waiter_that_can_be_served(Some(3)),
    no_newcomer_comes_between_two_served_waiters(None),
    the_queue_is_first_come_first_served(None),
);

// The next models are about waiters that give up, at their deadline or because their future is
// dropped. Such a waiter must pass on every permit and wake-up that another waiter needs.

fn a_grant_at_the_deadline_is_not_lost<P: Policy>() {
    let semaphore = shared::<P>(1);
    let held = semaphore.acquire(1).unwrap();
    let waiter = acquire_in_time(&semaphore, 1);
    let clock = thread::spawn(expire_deadlines);
    drop(held);
    waiter.join().unwrap().unwrap();
    clock.join().unwrap();
    require_idle(&semaphore, 1);
}

/// No permit is released before the waiter has given up. If the waiter kept sleeping after its
/// deadline, loom would find a deadlock.
fn a_waiter_gives_up_at_its_deadline<P: Policy>() {
    let semaphore = shared::<P>(1);
    let held = semaphore.acquire(1).unwrap();
    let waiter = acquire_in_time(&semaphore, 1);
    expire_deadlines();
    assert_eq!(waiter.join().unwrap(), Ok(None));
    drop(held);
    require_idle(&semaphore, 1);
}

/// The permit is released while one waiter gives up. The other waiter gets the permit.
fn a_waiter_that_gives_up_takes_no_wake_up_with_it<P: Policy>() {
    let semaphore = shared::<P>(1);
    let held = semaphore.acquire(1).unwrap();
    let timed = acquire_in_time(&semaphore, 1);
    let staying = acquire(&semaphore, 1);
    expire_deadlines();
    drop(held);
    staying.join().unwrap().unwrap();
    timed.join().unwrap().unwrap();
    require_idle(&semaphore, 1);
}

fn a_grant_to_a_dropped_future_is_not_lost<P: Policy>() {
    let semaphore = shared::<P>(1);
    let held = semaphore.acquire(1).unwrap();
    let task = poll_and_drop(&semaphore, 1);
    drop(held);
    task.join().unwrap();
    require_idle(&semaphore, 1);
}

fn a_dropped_future_takes_no_wake_up_with_it<P: Policy>() {
    let semaphore = shared::<P>(1);
    let held = semaphore.acquire(1).unwrap();
    let task = poll_and_drop(&semaphore, 1);
    let staying = acquire(&semaphore, 1);
    drop(held);
    staying.join().unwrap().unwrap();
    task.join().unwrap();
    require_idle(&semaphore, 1);
}

/// One permit is free, but the large request needs two. When the large request gives up, it has to
/// serve the small one behind it, because no later release will serve the small request.
fn a_dropped_future_serves_those_behind_it<P: Policy>() {
    let semaphore = shared::<P>(2);
    let held = semaphore.acquire(1).unwrap();
    let large = poll_and_drop(&semaphore, 2);
    let small = acquire(&semaphore, 1);
    small.join().unwrap().unwrap();
    large.join().unwrap();
    drop(held);
    require_idle(&semaphore, 2);
}

/// Like [`a_dropped_future_serves_those_behind_it`], for a thread with a deadline.
fn a_timed_out_waiter_lets_the_next_through<P: Policy>() {
    let semaphore = shared::<P>(2);
    let held = semaphore.acquire(1).unwrap();
    let large = acquire_in_time(&semaphore, 2);
    let small = acquire(&semaphore, 1);
    expire_deadlines();
    small.join().unwrap().unwrap();
    assert_eq!(large.join().unwrap(), Ok(None));
    drop(held);
    require_idle(&semaphore, 2);
}

/// One permit is released for three waiters. The first two waiters leave the queue, in either
/// order, without taking the permit. The third waiter gets the permit.
fn permits_skip_waiters_that_have_left<P: Policy>() {
    for first in [0, 1] {
        let semaphore = shared::<P>(1);
        let held = semaphore.acquire(1).unwrap();
        let mut waiting = [0; 3].map(|_| Some(Box::pin(semaphore.acquire_async(1))));
        for acquire in waiting.iter_mut().flatten() {
            assert_eq!(poll(acquire), Poll::Pending);
        }
        drop(held);
        waiting[first] = None;
        waiting[1 - first] = None;
        let [.., Some(last)] = &mut waiting else { unreachable!("the last has not left") };
        assert_eq!(poll(last), Poll::Ready(Ok(())));
        drop(waiting);
        require_idle(&semaphore, 1);
    }
}

/// Dropping a future that was never polled, or that was served at once, changes nothing.
fn a_future_that_was_not_polled_has_no_place<P: Policy>() {
    let semaphore = shared::<P>(1);
    drop(semaphore.acquire_async(1));
    let mut answered = Box::pin(semaphore.acquire_async(1));
    assert_eq!(poll(&mut answered), Poll::Ready(Ok(())));
    drop(answered);
    require_idle(&semaphore, 1);
}

struct Panics;

impl Wake for Panics {
    fn wake(self: Arc<Self>) {
        panic!("on purpose");
    }
}

/// Two permits are released for two waiters, and the first one's waker panics. The second waiter is
/// served anyway, without any further operation.
fn a_waker_that_panics_strands_no_waiter<P: Policy>() {
    let semaphore = shared::<P>(2);
    let held = semaphore.acquire(2).unwrap();
    let mut first = Box::pin(semaphore.acquire_async(1));
    let waker = Waker::from(Arc::new(Panics));
    assert!(first.as_mut().poll(&mut Context::from_waker(&waker)).is_pending());
    let mut second = Box::pin(semaphore.acquire_async(1));
    assert_eq!(poll(&mut second), Poll::Pending);
    assert!(catch_unwind(AssertUnwindSafe(|| drop(held))).is_err());
    assert_eq!(semaphore.waiting(), 0, "the second waiter was not served");
    assert_eq!(poll(&mut first), GRANTED);
    assert_eq!(poll(&mut second), GRANTED);
    require_idle(&semaphore, 2);
}

/// One release serves more waiters than fit into a batch, and a waker in the first batch panics.
#[test]
fn a_waker_that_panics_in_a_batch_leaves_no_waiter_asleep() {
    model(None, || {
        let semaphore = shared::<Fifo>(40);
        let held = semaphore.acquire(40).unwrap();
        let (mut waiting, counts) = queue_counted(&semaphore, [1; 40]);
        let waker = Waker::from(Arc::new(Panics));
        assert!(waiting[2].as_mut().poll(&mut Context::from_waker(&waker)).is_pending());
        assert!(catch_unwind(AssertUnwindSafe(|| drop(held))).is_err());
        assert_eq!(woken(&counts), std::array::from_fn(|nth| usize::from(nth != 2)));
        assert_eq!(waiting.each_mut().map(poll), [GRANTED; 40]);
        require_idle(&semaphore, 40);
    });
}

/// The permit becomes free only after the closing, while the try looks for spare permits.
#[test]
fn a_try_takes_no_spare_permit_of_a_closed_semaphore() {
    model(None, || {
        let semaphore = shared::<Fifo>(1);
        let held = semaphore.acquire(1).unwrap();
        let trier = spawn(&semaphore, |semaphore| semaphore.try_acquire(1).is_ok());
        semaphore.close();
        drop(held);
        assert!(!trier.join().unwrap());
    });
}

// `Barging` is not tested here, because its releases wake only one waiter. That waiter wakes the
// next one when it takes its permits or gives up.
model_policy!(turns_panics: Turns, a_waker_that_panics_strands_no_waiter(None));
model_policy!(fifo_panics: Fifo, a_waker_that_panics_strands_no_waiter(None));
model_policy!(bounded_panics: Bounded<1>, a_waker_that_panics_strands_no_waiter(None));

model_each_policy! {
    a_grant_at_the_deadline_is_not_lost(Some(3)),
    a_waiter_gives_up_at_its_deadline(None),
    #[ignore = "slow: cargo xtask prove"]
    a_waiter_that_gives_up_takes_no_wake_up_with_it(Some(3)),
    a_grant_to_a_dropped_future_is_not_lost(None),
    a_dropped_future_takes_no_wake_up_with_it(Some(3)),
    a_dropped_future_serves_those_behind_it(Some(3)),
    a_timed_out_waiter_lets_the_next_through(Some(3)),
    permits_skip_waiters_that_have_left(None),
    a_future_that_was_not_polled_has_no_place(None),
}
