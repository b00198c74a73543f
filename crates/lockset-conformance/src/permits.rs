//! Checks for semaphores: locks with a number of permits.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Barrier;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use lockset_api::{Deadline, Optional, Permits};

use crate::lock::{SOON, contend, ensure, join, same};
use crate::{Check, PermitsSubject};

/// Passes the names of the checks for semaphores to the macro `$with`.
#[doc(hidden)]
#[macro_export]
macro_rules! permits {
    ($with:ident, $($args:tt)*) => {
        $crate::$with! { permits [
            no_more_than_there_are
            all_or_none
            a_wait_gives_up_at_its_deadline_and_not_before
            abandoned_waiters_lose_no_permit
            a_panic_gives_permits_back
        ] $($args)* }
    };
}

/// Returns the checks for semaphores, as values.
#[must_use]
pub fn checks<S: PermitsSubject>() -> [Check<S>; 5] {
    crate::permits!(__values, S)
}

/// The number of held permits never exceeds the semaphore's total, and every contender gets the
/// permits that it requests.
pub fn no_more_than_there_are<S: PermitsSubject>(subject: &S) -> Result<(), String> {
    const PERMITS: usize = 3;
    const THREADS: usize = 8;
    let permits = subject.with_permits(PERMITS);
    let (inside, peak) = (AtomicUsize::new(0), AtomicUsize::new(0));
    let start = Barrier::new(THREADS);
    contend(THREADS, |id| {
        // Half of the contenders take two permits at once.
        let n = 1 + id % 2;
        start.wait();
        for _ in 0..S::ROUNDS {
            let permit = permits.acquire(n).map_err(|error| error.to_string())?;
            // Relaxed, here and below: each operation is atomic, and the order between the two
            // counters does not matter.
            let now = inside.fetch_add(n, Ordering::Relaxed) + n;
            peak.fetch_max(now, Ordering::Relaxed);
            thread::yield_now();
            // Relaxed: see above.
            inside.fetch_sub(n, Ordering::Relaxed);
            drop(permit);
        }
        Ok(())
    })?;
    // Relaxed: the threads have been joined.
    let peak = peak.load(Ordering::Relaxed);
    ensure(peak <= PERMITS, &format!("{peak} of {PERMITS} permits were held at once"))?;
    free(&permits, PERMITS)
}

/// Several permits are taken together or not at all.
pub fn all_or_none<S: PermitsSubject>(subject: &S) -> Result<(), String> {
    let permits = subject.with_permits(3);
    let one = permits.acquire(1).map_err(|error| error.to_string())?;
    let three = permits.try_acquire(3).optional().map_err(|error| error.to_string())?;
    ensure(three.is_none(), "three permits were granted while two were free")?;
    let two = permits.try_acquire(2).optional().map_err(|error| error.to_string())?;
    ensure(two.is_some(), "a refused request kept permits")?;
    drop((one, two));
    free(&permits, 3)
}

/// A waiter gives up at its deadline, and not earlier.
pub fn a_wait_gives_up_at_its_deadline_and_not_before<S: PermitsSubject>(
    subject: &S,
) -> Result<(), String> {
    let permits = subject.with_permits(2);
    let held = permits.acquire(1).map_err(|error| error.to_string())?;
    let deadline = Instant::now() + Duration::from_millis(30);
    let granted = permits.acquire_until(2, Deadline::at(deadline)).optional();
    let granted = granted.map_err(|error| error.to_string())?;
    ensure(granted.is_none(), "two permits were granted while one was free")?;
    ensure(Instant::now() >= deadline, "a waiter gave up before its deadline")?;
    drop(held);
    free(&permits, 2)
}

/// If a waiter gives up just as a permit is granted to it, the permit is not lost: the next waiter
/// gets it.
pub fn abandoned_waiters_lose_no_permit<S: PermitsSubject>(subject: &S) -> Result<(), String> {
    let permits = subject.with_permits(2);
    for round in 0..S::ROUNDS as u32 / 2 {
        // One permit is free. The `hasty` waiter requests two permits, and may reserve the free
        // permit before it gives up.
        let held = permits.acquire(1).map_err(|error| error.to_string())?;
        let deadline = Instant::now() + round * Duration::from_micros(20);
        thread::scope(|scope| {
            let hasty = scope.spawn(|| {
                let granted = permits.acquire_until(2, Deadline::at(deadline)).optional();
                granted.map(|granted| granted.is_some()).map_err(|error| error.to_string())
            });
            let patient =
                scope.spawn(|| permits.acquire(1).map(drop).map_err(|error| error.to_string()));
            if round % 2 == 0 {
                // Release the permit when the hasty waiter has certainly given up.
                let granted = join(hasty)?;
                ensure(!granted, "two permits were granted while one was free")?;
                drop(held);
            } else {
                // Release the permit just after the deadline, a bit later in each round.
                let returns = deadline + round * Duration::from_micros(2);
                while Instant::now() < returns {
                    thread::yield_now();
                }
                drop(held);
                join(hasty)?;
            }
            join(patient)
        })?;
    }
    free(&permits, 2)
}

/// Permits that are dropped during a panic are released as usual.
pub fn a_panic_gives_permits_back<S: PermitsSubject>(subject: &S) -> Result<(), String> {
    let permits = subject.with_permits(2);
    let caught = catch_unwind(AssertUnwindSafe(|| {
        let _permit = permits.acquire(2).map_err(|error| error.to_string())?;
        resume_unwind(Box::new("on purpose"));
        #[expect(unreachable_code, reason = "the closure's type")]
        Ok::<(), String>(())
    }));
    caught.unwrap_or(Ok(()))?;
    free(&permits, 2)
}

/// Checks that `all` permits can be acquired soon, and that no further permit is available.
fn free<P: Permits>(permits: &P, all: usize) -> Result<(), String> {
    let granted = permits.acquire_until(all, Deadline::after(SOON)).optional();
    let granted = granted.map_err(|error| error.to_string())?;
    ensure(granted.is_some(), "a permit was lost: not all can be acquired")?;
    let more = permits.try_acquire(1).optional().map_err(|error| error.to_string())?;
    same("permits beyond the limit", 0, usize::from(more.is_some()))
}
