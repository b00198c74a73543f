//! Tests three operations of the semaphore under the model checker loom: changing its *limit*,
//! which is the total number of permits; *forgetting* permits, which removes them from the
//! semaphore instead of releasing them; and closing the semaphore.

use std::task::Poll;

use lockset_semaphore::{AcquireError, MAX_PERMITS, Optional, Policy, SemaphoreWith};
use loom::thread;

use crate::{
    acquire, growing, guarded, model_each_policy, poll, poll_and_drop, require_idle, shared, spawn,
};

/// Returns whether the request for `asked` permits was refused because of this `limit`.
fn refused(answer: Result<(), AcquireError>, asked: usize, limit: usize) -> bool {
    match answer {
        Err(AcquireError::TooMany { asked: a, limit: l, .. }) => (a, l) == (asked, limit),
        _ => false,
    }
}

/// The waiter gets a permit that `raise` has added. So the waiter sees what happened before that
/// call.
fn raising_publishes_earlier_changes<P: Policy>(raise: fn(&SemaphoreWith<P>)) {
    let guarded = guarded::<P>(1);
    let held = guarded.semaphore.acquire(1).unwrap();
    let waiter = spawn(&guarded, |other| {
        let _permit = other.semaphore.acquire(1).unwrap();
        other.number()
    });
    guarded.add_one();
    raise(&guarded.semaphore);
    assert_eq!(waiter.join().unwrap(), 1);
    drop(held);
    require_idle(&guarded.semaphore, 2);
}

fn raising_the_limit_publishes_earlier_changes<P: Policy>() {
    raising_publishes_earlier_changes::<P>(|semaphore| assert_eq!(semaphore.set_limit(2), Ok(1)));
}

/// Like [`raising_the_limit_publishes_earlier_changes`], but the other thread calls `try_acquire`.
fn raising_the_limit_publishes_earlier_changes_to_a_try<P: Policy>() {
    let guarded = guarded::<P>(1);
    let held = guarded.semaphore.acquire(1).unwrap();
    let newcomer = spawn(&guarded, |other| {
        if let Some(_permit) = other.semaphore.try_acquire(1).optional().unwrap() {
            assert_eq!(other.number(), 1);
        }
    });
    guarded.add_one();
    assert_eq!(guarded.semaphore.set_limit(2), Ok(1));
    newcomer.join().unwrap();
    drop(held);
    require_idle(&guarded.semaphore, 2);
}

fn raising_serves_all_waiters<P: Policy>() {
    let semaphore = shared::<P>(1);
    let held = semaphore.acquire(1).unwrap();
    let waiters = [acquire(&semaphore, 1), acquire(&semaphore, 1)];
    assert_eq!(semaphore.set_limit(3), Ok(1));
    waiters.into_iter().for_each(|waiter| waiter.join().unwrap().unwrap());
    drop(held);
    require_idle(&semaphore, 3);
}

/// The limit is lowered from two to one while two permits are released one by one. The waiter is
/// served, and one permit is left in the end.
fn lowering_the_limit_loses_no_released_permit<P: Policy>() {
    let semaphore = shared::<P>(2);
    let held = [semaphore.acquire_owned(1).unwrap(), semaphore.acquire_owned(1).unwrap()];
    let waiter = acquire(&semaphore, 1);
    let releaser = thread::spawn(move || drop(held));
    assert_eq!(semaphore.set_limit(1), Ok(2));
    waiter.join().unwrap().unwrap();
    releaser.join().unwrap();
    require_idle(&semaphore, 1);
}

/// The waiter requests two permits. Either the waiter is served before the limit drops to one, or
/// its request fails.
fn lowering_the_limit_serves_or_refuses_a_large_request<P: Policy>() {
    let semaphore = shared::<P>(2);
    let held = semaphore.acquire_owned(1).unwrap();
    let waiter = acquire(&semaphore, 2);
    let releaser = thread::spawn(move || drop(held));
    assert_eq!(semaphore.set_limit(1), Ok(2));
    let answer = waiter.join().unwrap();
    assert!(answer.is_ok() || refused(answer, 2, 1), "{answer:?}");
    releaser.join().unwrap();
    require_idle(&semaphore, 1);
}

/// The request for three permits fails when the limit is lowered to two. The small request is
/// served, even if it is behind the large one in the queue. The holder keeps its permit until both
/// waiters are done, so if one of them is not woken, loom finds a deadlock.
fn a_refused_waiter_lets_the_next_through<P: Policy>() {
    let semaphore = shared::<P>(3);
    let held = semaphore.acquire(1).unwrap();
    let large = acquire(&semaphore, 3);
    let small = acquire(&semaphore, 1);
    assert_eq!(semaphore.set_limit(2), Ok(3));
    let answer = large.join().unwrap();
    assert!(refused(answer, 3, 2), "{answer:?}");
    small.join().unwrap().unwrap();
    drop(held);
    require_idle(&semaphore, 2);
}

/// A forgotten permit is never released, so no request may wait for it.
fn forgetting_a_permit_refuses_a_request_that_needs_it<P: Policy>() {
    let semaphore = shared::<P>(2);
    let held = semaphore.acquire(1).unwrap();
    let waiter = acquire(&semaphore, 2);
    held.forget();
    let answer = waiter.join().unwrap();
    assert!(refused(answer, 2, 1), "{answer:?}");
    require_idle(&semaphore, 1);
}

/// The first lowering makes the queue index its requests. The index has to follow the requests that
/// join and leave afterwards.
fn a_second_lowering_refuses_the_requests_that_still_wait<P: Policy>() {
    let semaphore = shared::<P>(4);
    let held = semaphore.acquire(4).unwrap();
    let mut waiters = [1, 3, 4, 2].map(|n| Box::pin(semaphore.acquire_async(n)));
    assert!(waiters[..3].iter_mut().all(|waiter| poll(waiter).is_pending()));
    semaphore.set_limit(3).unwrap();
    assert!(poll(&mut waiters[3]).is_pending());
    let [small, leaves, first_refused, joined] = waiters;
    drop(leaves);
    assert_eq!(semaphore.waiting(), 2);
    semaphore.set_limit(1).unwrap();
    assert_eq!(semaphore.waiting(), 1);
    for mut waiter in [first_refused, joined] {
        assert!(matches!(poll(&mut waiter), Poll::Ready(Err(AcquireError::TooMany { .. }))));
    }
    drop((small, held));
    require_idle(&semaphore, 1);
}

/// One permit is forgotten. The other is released, and goes to the waiter.
fn forgetting_one_permit_leaves_the_other<P: Policy>() {
    let semaphore = shared::<P>(2);
    let held = semaphore.acquire_owned(1).unwrap();
    let forgotten = semaphore.acquire(1).unwrap();
    let waiter = acquire(&semaphore, 1);
    let releaser = thread::spawn(move || drop(held));
    forgotten.forget();
    waiter.join().unwrap().unwrap();
    releaser.join().unwrap();
    require_idle(&semaphore, 1);
}

/// The first and the last of three requests fail when the limit is lowered. The request between
/// them continues to wait.
fn all_requests_beyond_the_limit_are_refused<P: Policy>() {
    let semaphore = shared::<P>(3);
    let held = semaphore.acquire(3).unwrap();
    let mut waiting = [3, 1, 2].map(|n| Box::pin(semaphore.acquire_async(n)));
    waiting.iter_mut().for_each(|acquire| assert!(poll(acquire).is_pending()));
    assert_eq!(semaphore.waiting(), 3);
    semaphore.set_limit(1).unwrap();
    assert_eq!(semaphore.waiting(), 1);
    assert_eq!(semaphore.in_use(), 3);
    assert_eq!(semaphore.available(), 0);
    let [first, second, third] = waiting.each_mut().map(poll);
    assert!(matches!(first, Poll::Ready(answer) if refused(answer, 3, 1)), "{first:?}");
    assert!(matches!(third, Poll::Ready(answer) if refused(answer, 2, 1)), "{third:?}");
    assert_eq!(second, Poll::Pending);
    drop(held);
    assert_eq!(poll(&mut waiting[1]), Poll::Ready(Ok(())));
    drop(waiting);
    require_idle(&semaphore, 1);
}

/// If more permits are held than the limit allows, the excess is a debt. Released permits first pay
/// off the debt, and only later releases make permits free. Forgotten permits also pay off the
/// debt.
fn a_debt_is_paid_before_waiters_are_served<P: Policy>() {
    let semaphore = shared::<P>(4);
    let mut held = semaphore.acquire(4).unwrap();
    assert_eq!(semaphore.set_limit(2), Ok(4));
    let mut waiter = Box::pin(semaphore.acquire_async(1));
    for in_use in [3, 2] {
        drop(held.split(1));
        assert_eq!(semaphore.in_use(), in_use);
        assert_eq!(semaphore.available(), 0);
        assert_eq!(poll(&mut waiter), Poll::Pending);
    }
    drop(held.split(1));
    assert_eq!(poll(&mut waiter), Poll::Ready(Ok(())));
    drop(waiter);
    assert_eq!(semaphore.in_use(), 1);
    assert_eq!(semaphore.available(), 1);
    // Hold one permit more than the limit allows, and forget two. One of them pays the debt, and
    // the other lowers the limit.
    held.merge(semaphore.acquire(1).unwrap()).unwrap();
    semaphore.set_limit(3).unwrap();
    held.merge(semaphore.acquire(1).unwrap()).unwrap();
    semaphore.set_limit(2).unwrap();
    held.split(2).unwrap().forget();
    assert_eq!(semaphore.limit(), 1);
    assert_eq!(semaphore.in_use(), 1);
    assert_eq!(semaphore.available(), 0);
    assert!(
        semaphore.try_acquire(1).optional().unwrap().is_none(),
        "a held permit was granted again"
    );
    drop(held);
    require_idle(&semaphore, 1);
}

/// One of three permits is free, and another thread releases the other two. `forget_permits`
/// removes only free permits, so it removes either one permit or all three.
fn forgetting_removes_only_free_permits<P: Policy>() {
    let semaphore = shared::<P>(3);
    let held = semaphore.acquire_owned(2).unwrap();
    let releaser = thread::spawn(move || drop(held));
    let forgotten = semaphore.forget_permits(3);
    releaser.join().unwrap();
    assert!([1, 3].contains(&forgotten), "{forgotten} permits were forgotten");
    require_idle(&semaphore, 3 - forgotten);
    assert_eq!(semaphore.forget_permits(1), usize::from(forgotten == 1));
}

/// A waiting request fails if `forget_permits` leaves fewer permits than the request needs.
fn forgotten_permits_fail_waiting_requests<P: Policy>() {
    let semaphore = shared::<P>(3);
    let held = semaphore.acquire(2).unwrap();
    let waiter = acquire(&semaphore, 3);
    assert_eq!(semaphore.forget_permits(1), 1);
    let answer = waiter.join().unwrap();
    assert!(refused(answer, 3, 2), "{answer:?}");
    drop(held);
    require_idle(&semaphore, 2);
}

fn adding_permits_publishes_earlier_changes<P: Policy>() {
    raising_publishes_earlier_changes::<P>(|semaphore| semaphore.add_permits(1).unwrap());
    let semaphore = shared::<P>(2);
    let asked = semaphore.add_permits(MAX_PERMITS - 1).unwrap_err().asked;
    assert_eq!(asked, MAX_PERMITS + 1);
    assert_eq!(semaphore.limit(), 2);
    semaphore.add_permits(MAX_PERMITS - 2).unwrap();
    assert_eq!(semaphore.available(), MAX_PERMITS);
}

/// In a growing semaphore, a request may ask for more permits than exist. The request waits until
/// there are enough, even if the limit is lowered meanwhile.
fn a_growing_semaphore_waits_for_more_permits<P: Policy>() {
    let semaphore = growing::<P>(0);
    assert!(semaphore.try_acquire(2).optional().unwrap().is_none());
    let waiter = acquire(&semaphore, 2);
    semaphore.add_permits(1).unwrap();
    semaphore.add_permits(1).unwrap();
    waiter.join().unwrap().unwrap();
    semaphore.set_limit(1).unwrap();
    let mut request = Box::pin(semaphore.acquire_async(2));
    assert_eq!(poll(&mut request), Poll::Pending);
    semaphore.set_limit(0).unwrap();
    assert_eq!(poll(&mut request), Poll::Pending);
    drop(request);
    require_idle(&semaphore, 0);
}

/// A request for more permits than the limit is refused, however many permits are free.
fn more_than_the_limit_is_refused_at_once<P: Policy>() {
    let semaphore = shared::<P>(2);
    let held = semaphore.acquire(1).unwrap();
    assert!(refused(semaphore.acquire(3).map(drop), 3, 2));
    assert!(refused(semaphore.try_acquire(3).optional().map(drop), 3, 2));
    let mut waiter = Box::pin(semaphore.acquire_async(3));
    assert!(matches!(poll(&mut waiter), Poll::Ready(answer) if refused(answer, 3, 2)));
    assert!(
        semaphore.try_acquire(2).optional().unwrap().is_none(),
        "a held permit was granted again"
    );
    drop(held);
    assert_eq!(MAX_PERMITS, usize::MAX >> 3, "three bits: two flags and the sign");
    let most = SemaphoreWith::<P>::new(MAX_PERMITS);
    assert_eq!(most.set_limit(MAX_PERMITS + 1).unwrap_err().asked, MAX_PERMITS + 1);
    assert_eq!(most.limit(), MAX_PERMITS);
    assert_eq!(most.available(), MAX_PERMITS);
    assert_eq!(most.set_limit(MAX_PERMITS), Ok(MAX_PERMITS));
    let all = most.acquire(MAX_PERMITS).unwrap();
    assert_eq!(most.set_limit(0), Ok(MAX_PERMITS));
    assert_eq!(most.in_use(), MAX_PERMITS);
    drop(all);
    assert_eq!(most.available(), 0);
    assert_eq!(most.in_use(), 0);
}

// The next models close the semaphore. All waiters then fail, but permits that were granted earlier
// stay valid.

fn closing_wakes_a_waiter<P: Policy>() {
    let semaphore = shared::<P>(1);
    let held = semaphore.acquire(1).unwrap();
    let waiter = acquire(&semaphore, 1);
    semaphore.close();
    assert_eq!(waiter.join().unwrap(), Err(AcquireError::Closed));
    drop(held);
    require_idle(&semaphore, 1);
}

fn closing_wakes_all_waiters<P: Policy>() {
    let semaphore = shared::<P>(1);
    let held = semaphore.acquire(1).unwrap();
    let waiters = [acquire(&semaphore, 1), acquire(&semaphore, 1)];
    semaphore.close();
    for waiter in waiters {
        assert_eq!(waiter.join().unwrap(), Err(AcquireError::Closed));
    }
    drop(held);
    require_idle(&semaphore, 1);
}

/// A permit is free. A new request either gets the permit or finds the semaphore closed. In the
/// second case, the request sees what happened before the closing.
fn closing_publishes_earlier_changes<P: Policy>() {
    let guarded = guarded::<P>(1);
    let newcomer = spawn(&guarded, |other| match other.semaphore.acquire(1) {
        Ok(permit) => drop(permit),
        Err(error) => {
            assert_eq!(error, AcquireError::Closed);
            assert_eq!(other.number(), 1);
        }
    });
    guarded.add_one();
    guarded.semaphore.close();
    newcomer.join().unwrap();
    assert_eq!(guarded.semaphore.acquire(1).unwrap_err(), AcquireError::Closed);
    require_idle(&guarded.semaphore, 1);
}

/// Like [`closing_publishes_earlier_changes`], for a request that cannot be granted. If the request
/// waits in the queue, it learns of the closing from its own queue node, not from the semaphore's
/// atomic word.
fn a_waiter_sees_what_came_before_the_closing<P: Policy>() {
    let guarded = guarded::<P>(0);
    // Add one permit and hold it. So the limit allows the request below, but no permit is free for
    // it.
    guarded.semaphore.set_limit(1).unwrap();
    let held = guarded.semaphore.acquire(1).unwrap();
    let waiter = spawn(&guarded, |other| {
        assert_eq!(other.semaphore.acquire(1).unwrap_err(), AcquireError::Closed);
        other.number()
    });
    guarded.add_one();
    guarded.semaphore.close();
    assert_eq!(waiter.join().unwrap(), 1);
    drop(held);
}

fn a_closed_semaphore_shows_what_came_before<P: Policy>() {
    let guarded = guarded::<P>(1);
    let looker = spawn(&guarded, |other| {
        if other.semaphore.is_closed() {
            assert_eq!(other.number(), 1);
        }
    });
    guarded.add_one();
    guarded.semaphore.close();
    looker.join().unwrap();
}

/// One thread releases a permit while another closes the semaphore. The waiter gets either the
/// permit or the error.
fn closing_beside_a_grant_answers_a_waiter_once<P: Policy>() {
    let semaphore = shared::<P>(1);
    let held = semaphore.acquire_owned(1).unwrap();
    let waiter = acquire(&semaphore, 1);
    let releaser = thread::spawn(move || drop(held));
    semaphore.close();
    let answer = waiter.join().unwrap();
    assert!(matches!(answer, Ok(()) | Err(AcquireError::Closed)), "{answer:?}");
    releaser.join().unwrap();
    require_idle(&semaphore, 1);
}

fn closing_beside_a_dropped_future_loses_no_permit<P: Policy>() {
    let semaphore = shared::<P>(1);
    let held = semaphore.acquire(1).unwrap();
    let task = poll_and_drop(&semaphore, 1);
    semaphore.close();
    task.join().unwrap();
    drop(held);
    require_idle(&semaphore, 1);
}

/// A permit that was granted before the closing stays valid, even if the waiter has not picked it
/// up yet. The policy `Barging` is different, because it grants nothing to waiters. It wakes the
/// first waiter, which then has to take the permit itself. This test closes the semaphore before
/// the waiter takes the permit, so with `Barging` the waiter fails.
fn permits_granted_before_closing_stay_valid<P: Policy>() {
    let semaphore = shared::<P>(1);
    let held = semaphore.acquire(1).unwrap();
    let mut waiting = [0; 2].map(|_| Box::pin(semaphore.acquire_async(1)));
    waiting.iter_mut().for_each(|acquire| assert!(poll(acquire).is_pending()));
    drop(held);
    let was_granted = semaphore.available() == 0;
    semaphore.close();
    let closed = Poll::Ready(Err(AcquireError::Closed));
    let first = if was_granted { Poll::Ready(Ok(())) } else { closed };
    assert_eq!(waiting.each_mut().map(poll), [first, closed]);
    require_idle(&semaphore, 1);
    assert!(semaphore.is_closed());
}

/// Forgetting permits and setting a new limit do not reopen the semaphore.
fn what_is_closed_stays_closed<P: Policy>() {
    let semaphore = shared::<P>(3);
    let held = semaphore.acquire_owned(1).unwrap();
    let mut debt = semaphore.acquire(2).unwrap();
    let other = thread::spawn(move || held.forget());
    semaphore.close();
    other.join().unwrap();
    assert!(semaphore.is_closed(), "`forget` reopened the semaphore");
    // The limit is lowered below the number of held permits, and a release pays off that debt. Then
    // the last permit is forgotten, and the original limit is set again.
    semaphore.set_limit(1).unwrap();
    assert!(debt.split(1).is_some());
    assert!(semaphore.is_closed());
    debt.forget();
    semaphore.set_limit(3).unwrap();
    assert!(semaphore.is_closed(), "a new limit reopened the semaphore");
    assert_eq!(semaphore.try_acquire(1).optional().unwrap_err(), AcquireError::Closed);
}

model_each_policy! {
    raising_the_limit_publishes_earlier_changes(None),
    raising_the_limit_publishes_earlier_changes_to_a_try(None),
    #[ignore = "slow: cargo xtask prove"]
    raising_serves_all_waiters(Some(3)),
    #[ignore = "slow: cargo xtask prove"]
    lowering_the_limit_loses_no_released_permit(Some(3)),
    lowering_the_limit_serves_or_refuses_a_large_request(Some(3)),
    a_refused_waiter_lets_the_next_through(Some(3)),
    forgetting_a_permit_refuses_a_request_that_needs_it(None),
    #[ignore = "slow: cargo xtask prove"]
    forgetting_one_permit_leaves_the_other(Some(3)),
    forgetting_removes_only_free_permits(None),
    forgotten_permits_fail_waiting_requests(None),
    adding_permits_publishes_earlier_changes(None),
    a_growing_semaphore_waits_for_more_permits(None),
    all_requests_beyond_the_limit_are_refused(None),
    a_second_lowering_refuses_the_requests_that_still_wait(None),
    a_debt_is_paid_before_waiters_are_served(None),
    more_than_the_limit_is_refused_at_once(None),
    closing_wakes_a_waiter(None),
    closing_wakes_all_waiters(Some(3)),
    closing_publishes_earlier_changes(None),
    a_waiter_sees_what_came_before_the_closing(None),
    a_closed_semaphore_shows_what_came_before(None),
    closing_beside_a_grant_answers_a_waiter_once(Some(3)),
    closing_beside_a_dropped_future_loses_no_permit(None),
    permits_granted_before_closing_stay_valid(None),
    what_is_closed_stays_closed(None),
}
