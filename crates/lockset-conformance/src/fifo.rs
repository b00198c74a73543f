//! Checks for locks that serve their waiters in the order of arrival.

use std::sync::{Mutex, PoisonError};
use std::thread::{self, ScopedJoinHandle};
use std::time::{Duration, Instant};

use lockset_api::{Deadline, Lock, Optional};

use crate::lock::{SOON, ensure, join};
use crate::{Check, QueueSubject};

/// The checks of this group.
#[doc(hidden)]
#[macro_export]
macro_rules! fifo {
    ($with:ident, $($args:tt)*) => {
        $crate::$with! { fifo [
            waiters_are_served_in_the_order_of_arrival
            whoever_gives_up_leaves_the_queue_to_the_others
        ] $($args)* }
    };
}

/// The checks of this group, as values.
#[must_use]
pub fn checks<S: QueueSubject>() -> [Check<S>; 2] {
    crate::fifo!(__values, S)
}

const WAITERS: usize = 6;

/// How long a check sleeps between two polls of the queue. Each poll may need a round trip to a
/// server.
const LOOK: Duration = Duration::from_millis(1);

/// The lock is granted to its waiters in the order in which they arrived.
pub fn waiters_are_served_in_the_order_of_arrival<S: QueueSubject>(
    subject: &S,
) -> Result<(), String> {
    served(subject, &[Deadline::NEVER; WAITERS])
}

/// Waiters that give up do not block the queue, and the others keep their order.
pub fn whoever_gives_up_leaves_the_queue_to_the_others<S: QueueSubject>(
    subject: &S,
) -> Result<(), String> {
    // On most machines, all waiters arrive before this deadline. If some arrive later, the check
    // can still pass, but proves less.
    let brief = Deadline::after(Duration::from_millis(500));
    let mut deadlines = [Deadline::NEVER; WAITERS];
    // The first waiter, the last waiter, and two adjacent waiters in the middle give up.
    for hasty in [0, 2, 3, WAITERS - 1] {
        deadlines[hasty] = brief;
    }
    served(subject, &deadlines)
}

/// Starts waiters one after another, and waits until the waiters with a deadline have given up. The
/// other waiters must then be served in order.
fn served<S: QueueSubject>(subject: &S, deadlines: &[Deadline]) -> Result<(), String> {
    let order = Mutex::new(Vec::new());
    let stays = |n: &usize| deadlines[*n].instant().is_none();
    let staying: Vec<_> = (0..deadlines.len()).filter(stays).collect();
    let lock = subject.open();
    let guard = lock.lock().map_err(|error| error.to_string())?;
    thread::scope(|scope| {
        let mut waiters = Vec::new();
        let mut queue = || -> Result<(), String> {
            for (n, deadline) in deadlines.iter().enumerate() {
                let order = &order;
                waiters.push(scope.spawn(move || {
                    let lock = subject.open();
                    let granted =
                        lock.lock_until(*deadline).optional().map_err(|error| error.to_string())?;
                    if granted.is_some() {
                        order.lock().unwrap_or_else(PoisonError::into_inner).push(n);
                    }
                    Ok(())
                }));
                until(subject, |waiting| waiting >= unfinished(&waiters))?;
            }
            // A waiter that arrives after its deadline still tries the lock, so the lock must stay
            // held until that waiter has returned.
            until(subject, |waiting| waiting == staying.len() && waiting == unfinished(&waiters))
        };
        let queued = queue();
        drop(guard);
        waiters.into_iter().try_for_each(join)?;
        queued
    })?;
    let order = order.into_inner().unwrap_or_else(PoisonError::into_inner);
    ensure(order == staying, &format!("served in the order {order:?} instead of {staying:?}"))
}

fn unfinished<T>(waiters: &[ScopedJoinHandle<'_, T>]) -> usize {
    waiters.iter().filter(|waiter| !waiter.is_finished()).count()
}

/// Polls the queue until `arrived` returns true for the number of waiters.
fn until<S: QueueSubject>(subject: &S, arrived: impl Fn(usize) -> bool) -> Result<(), String> {
    let end = Instant::now() + SOON;
    loop {
        let waiting = subject.waiting();
        if arrived(waiting) {
            return Ok(());
        }
        if Instant::now() > end {
            return Err(format!("the lock reports a wrong number of waiters: {waiting}"));
        }
        thread::sleep(LOOK);
    }
}
