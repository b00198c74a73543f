//! Checks for every lock.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Barrier, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use lockset_api::{Deadline, Lock, Optional};
use lockset_trace::Recorder;

use crate::{Check, Subject};

/// The checks of this group.
#[doc(hidden)]
#[macro_export]
macro_rules! lock {
    ($with:ident, $($args:tt)*) => {
        $crate::$with! { lock [
            excludes_under_contention
            try_lock_tells_held_from_free
            lock_until_gives_up_at_its_deadline_and_not_before
            a_deadline_in_the_past_is_a_try
            a_waiter_is_granted_what_is_released
            abandoned_waiters_leave_no_trace
            a_waiter_that_gives_up_takes_no_wake_up_with_it
            dropping_the_guard_releases
            a_release_succeeds_and_frees_the_lock
            a_panic_releases
        ] $($args)* }
    };
}

/// The checks of this group, as values.
#[must_use]
pub fn checks<S: Subject>() -> [Check<S>; 10] {
    crate::lock!(__values, S)
}

/// The number of contenders.
const THREADS: usize = 4;

/// How long a grant may take if nothing blocks it. A dropped lease is released in the background,
/// which takes a moment. If the lock under test grants leases, they should last longer than `SOON`.
/// Otherwise the checks cannot detect a release that has no effect, because the lease expires in
/// time anyway.
pub(crate) const SOON: Duration = Duration::from_secs(5);

/// The lock has at most one holder at a time: no update is lost, and the recorded history has no
/// overlap.
pub fn excludes_under_contention<S: Subject>(subject: &S) -> Result<(), String> {
    let count = AtomicUsize::new(0);
    let recorder = Recorder::new();
    let start = Barrier::new(THREADS);
    contend(THREADS, |id| {
        let mut actor = recorder.actor(format!("contender {id}"), "lock");
        let lock = subject.open();
        start.wait();
        for _ in 0..S::ROUNDS {
            actor.want();
            let guard = lock.lock().map_err(|error| error.to_string())?;
            actor.got();
            // Relaxed on purpose: only the lock can make sure that this load sees what the previous
            // holder stored. If the lock is broken, updates can be lost.
            let seen = count.load(Ordering::Relaxed);
            thread::yield_now();
            count.store(seen + 1, Ordering::Relaxed);
            actor.released();
            drop(guard);
        }
        Ok(())
    })?;
    no_violation(recorder)?;
    // Relaxed: the threads have been joined.
    let (expected, counted) = (THREADS * S::ROUNDS, count.load(Ordering::Relaxed));
    same("increments that were kept", expected, counted)
}

/// `try_lock` acquires a free lock, and fails while the lock is held through any handle.
pub fn try_lock_tells_held_from_free<S: Subject>(subject: &S) -> Result<(), String> {
    let lock = subject.open();
    let Some(guard) = lock.try_lock().optional().map_err(|error| error.to_string())? else {
        return Err("a free lock was not granted".into());
    };
    ensure(try_elsewhere(subject)?.is_none(), "try_lock let a second holder in")?;
    drop(guard);
    free_soon(&lock)
}

/// `lock_until` gives up at its deadline if the lock is still held, and not earlier.
pub fn lock_until_gives_up_at_its_deadline_and_not_before<S: Subject>(
    subject: &S,
) -> Result<(), String> {
    let lock = subject.open();
    for millis in [1, 10, 60] {
        let guard = lock.lock().map_err(|error| error.to_string())?;
        let deadline = Instant::now() + Duration::from_millis(millis);
        let gave_up_at = gives_up(subject, Deadline::at(deadline), guard)?;
        let early = deadline.saturating_duration_since(gave_up_at);
        if !early.is_zero() {
            return Err(format!("gave up {early:?} before a deadline {millis} ms away"));
        }
    }
    free_soon(&lock)
}

/// With a deadline that has passed, `lock_until` makes one attempt.
pub fn a_deadline_in_the_past_is_a_try<S: Subject>(subject: &S) -> Result<(), String> {
    let past = Deadline::at(Instant::now());
    let lock = subject.open();
    let Some(guard) = lock.lock_until(past).optional().map_err(|error| error.to_string())? else {
        return Err("a free lock was not granted".into());
    };
    gives_up(subject, past, guard)?;
    free_soon(&lock)
}

/// Once the lock is free, it is granted to a waiter, whether or not the waiter has a deadline.
pub fn a_waiter_is_granted_what_is_released<S: Subject>(subject: &S) -> Result<(), String> {
    let lock = subject.open();
    for deadline in [Deadline::NEVER, Deadline::after(Duration::from_secs(3600))] {
        let guard = lock.lock().map_err(|error| error.to_string())?;
        thread::scope(|scope| {
            let (asks, asked) = mpsc::channel();
            let waiter = scope.spawn(move || {
                let lock = subject.open();
                let _ = asks.send(());
                lock.lock_until(deadline)
                    .optional()
                    .map(|guard| guard.map(drop))
                    .map_err(|error| error.to_string())
            });
            asked.recv().map_err(|_| "the waiter died")?;
            // Another waiter gives up, and then the guard is dropped. Until then, `waiter` must
            // keep waiting.
            gives_up(subject, Deadline::after(Duration::from_millis(25)), guard)?;
            ensure(join(waiter)?.is_some(), "a waiter gave up long before its deadline")
        })?;
    }
    Ok(())
}

/// Waiters that gave up do not hold the lock afterwards, and do not block others.
pub fn abandoned_waiters_leave_no_trace<S: Subject>(subject: &S) -> Result<(), String> {
    let lock = subject.open();
    let guard = lock.lock().map_err(|error| error.to_string())?;
    thread::scope(|scope| {
        for id in 1..8 {
            let timeout = Duration::from_millis(id * 5);
            scope.spawn(move || until_elsewhere(subject, Deadline::after(timeout)));
        }
        gives_up(subject, Deadline::after(Duration::from_millis(40)), guard)
    })?;
    for _ in 0..3 {
        free_soon(&lock)?;
    }
    Ok(())
}

/// If a waiter gives up at the moment of a release, another waiter is still woken.
pub fn a_waiter_that_gives_up_takes_no_wake_up_with_it<S: Subject>(
    subject: &S,
) -> Result<(), String> {
    let lock = subject.open();
    for round in 0..20 {
        let guard = lock.lock().map_err(|error| error.to_string())?;
        thread::scope(|scope| {
            let patient = scope
                .spawn(move || subject.open().lock().map(drop).map_err(|error| error.to_string()));
            let deadline = Deadline::after(Duration::from_micros(round * 100));
            let hasty = scope.spawn(move || until_elsewhere(subject, deadline));
            // Release as close to the deadline as possible.
            while !deadline.has_passed() {
                thread::yield_now();
            }
            drop(guard);
            // If the wake-up was lost, this hangs until the suite's time limit.
            join(patient)?;
            join(hasty).map(drop)
        })?;
    }
    Ok(())
}

/// Dropping the guard releases the lock.
pub fn dropping_the_guard_releases<S: Subject>(subject: &S) -> Result<(), String> {
    let lock = subject.open();
    for _ in 0..3 {
        drop(lock.lock().map_err(|error| error.to_string())?);
        free_soon(&subject.open())?;
    }
    Ok(())
}

/// [`Lock::release`] succeeds for a lock that is still held, and the lock is free afterwards.
pub fn a_release_succeeds_and_frees_the_lock<S: Subject>(subject: &S) -> Result<(), String> {
    let lock = subject.open();
    let guard = lock.lock().map_err(|error| error.to_string())?;
    S::Lock::release(guard).map_err(|error| format!("releasing a held lock failed: {error}"))?;
    free_soon(&subject.open())
}

/// A panic drops the guard, and so releases the lock.
pub fn a_panic_releases<S: Subject>(subject: &S) -> Result<(), String> {
    let lock = subject.open();
    let caught = catch_unwind(AssertUnwindSafe(|| {
        let _guard = lock.lock().map_err(|error| error.to_string())?;
        // This uses `resume_unwind` instead of `panic!`, because the message of `panic!` would look
        // like a failure in the test's output.
        resume_unwind(Box::new("on purpose"));
        #[expect(unreachable_code, reason = "the closure's type")]
        Ok::<(), String>(())
    }));
    match caught {
        Ok(refused) => refused,
        Err(_) => free_soon(&subject.open()),
    }
}

/// Runs `contender` on `threads` threads, and passes each thread's number to it.
pub(crate) fn contend(
    threads: usize,
    contender: impl Fn(usize) -> Result<(), String> + Sync,
) -> Result<(), String> {
    thread::scope(|scope| {
        let contender = &contender;
        let running: Vec<_> = (0..threads).map(|id| scope.spawn(move || contender(id))).collect();
        running.into_iter().try_for_each(join)
    })
}

/// Fails if the recorded history has two holders at a time, or another violation.
pub(crate) fn no_violation(recorder: Recorder) -> Result<(), String> {
    let violations = recorder.finish().check(1).violations;
    match violations.first() {
        Some(first) => Err(format!("{} violations, the first: {first}", violations.len())),
        None => Ok(()),
    }
}

/// Tries to acquire the lock on another thread, with a new handle.
pub(crate) fn try_elsewhere<S: Subject>(subject: &S) -> Result<Option<()>, String> {
    elsewhere(|| {
        let lock = subject.open();
        lock.try_lock().optional().map(|guard| guard.map(drop)).map_err(|error| error.to_string())
    })
}

/// Checks that a waiter gives up at `deadline` while `guard` holds the lock, and drops the guard
/// after that deadline. Returns the time at which the waiter gave up.
fn gives_up<S: Subject>(
    subject: &S,
    deadline: Deadline,
    guard: <S::Lock as Lock>::Guard<'_>,
) -> Result<Instant, String> {
    thread::scope(|scope| {
        let (gives_up, gave_up) = mpsc::channel();
        scope.spawn(move || {
            let granted = until_elsewhere(subject, deadline);
            let _ = gives_up.send(granted.map(|granted| (granted, Instant::now())));
        });
        let answer = gave_up.recv_timeout(deadline.remaining().unwrap_or_default() + SOON);
        // A waiter that gives up early must not shorten the time for which others have to wait.
        thread::sleep(deadline.remaining().unwrap_or_default());
        // If the waiter has ignored the deadline, dropping the guard lets it get the lock, so that
        // the scope can end.
        drop(guard);
        match answer {
            Ok(Ok((None, at))) => Ok(at),
            Ok(Ok((Some(()), _))) => Err("granted a lock that is held".into()),
            Ok(Err(error)) => Err(error),
            Err(_) => Err(format!("still waiting {SOON:?} after the deadline")),
        }
    })
}

/// Waits for the lock until `deadline`, with a new handle.
fn until_elsewhere<S: Subject>(subject: &S, deadline: Deadline) -> Result<Option<()>, String> {
    let lock = subject.open();
    lock.lock_until(deadline)
        .optional()
        .map(|guard| guard.map(drop))
        .map_err(|error| error.to_string())
}

/// Runs `work` on another thread, because some locks behave differently when the calling thread
/// already holds them.
fn elsewhere<T: Send>(work: impl FnOnce() -> Result<T, String> + Send) -> Result<T, String> {
    thread::scope(|scope| join(scope.spawn(work)))
}

pub(crate) fn join<T>(
    thread: thread::ScopedJoinHandle<'_, Result<T, String>>,
) -> Result<T, String> {
    thread.join().unwrap_or_else(|_| Err("a contender panicked".into()))
}

/// Fails unless the lock is granted soon.
pub(crate) fn free_soon<L: Lock>(lock: &L) -> Result<(), String> {
    let granted =
        lock.lock_until(Deadline::after(SOON)).optional().map_err(|error| error.to_string())?;
    ensure(granted.is_some(), "the lock is still taken after its release")
}

#[expect(clippy::fn_params_excessive_bools, reason = "not a public function")]
pub(crate) fn ensure(kept: bool, otherwise: &str) -> Result<(), String> {
    if kept { Ok(()) } else { Err(otherwise.into()) }
}

pub(crate) fn same(what: &str, expected: usize, seen: usize) -> Result<(), String> {
    if seen == expected { Ok(()) } else { Err(format!("{what}: {seen} instead of {expected}")) }
}
