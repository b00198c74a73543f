//! Checks for locks that can be lost. The checks disturb the store: the server or database that
//! keeps the locks.
//!
//! At its end, every check acquires the lock once more. This must succeed soon after the last lease
//! was released or has expired. Otherwise, a fault has left the lock in a state in which it is
//! taken but has no holder.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use lockset_api::{
    Deadline, End, Error, ErrorKind, Fence, Fenced, Lease, LeaseLock, Loss, Optional,
};
use lockset_trace::{Actor, Recorder, Stamp};

use crate::lease::{already_lost, granted, released};
use crate::lock::{SOON, ensure, join, no_violation, try_elsewhere};
use crate::{Check, FaultSubject};

/// The checks of this group.
#[doc(hidden)]
#[macro_export]
macro_rules! faults {
    ($with:ident, $($args:tt)*) => {
        $crate::$with! { faults [
            a_cut_connection_costs_no_lease
            a_short_outage_costs_no_lease
            a_long_outage_costs_the_lease_and_is_told_in_time
            a_release_without_an_answer_is_not_called_one
            a_waiter_waits_through_a_fault
            waiters_that_give_up_in_a_fault_leave_no_trace
            a_restart_takes_no_fence_back
            contenders_never_overlap_whatever_happens
        ] $($args)* }
    };
}

/// The checks of this group, as values.
#[must_use]
pub fn checks<S: FaultSubject>() -> [Check<S>; 8] {
    crate::faults!(__values, S)
}

/// A lease survives when its connection is cut repeatedly. The cuts go on for longer than the TTL,
/// the time for which a lease lasts without a renewal. With some stores, a lease ends when its
/// connection ends. For those stores, this checks instead that the holder is told of the loss.
pub fn a_cut_connection_costs_no_lease<S: FaultSubject>(subject: &S) -> Result<(), String> {
    let lock = subject.open_renewed(TTL);
    let lease = granted(&lock)?;
    for _ in 0..6 {
        subject.cut();
        broken::<S>(&lease, TTL / 4, "a cut connection")?;
    }
    if S::ENDS_WITH_CONNECTION {
        // The store may keep the lock for a holder that has not given its lease up.
        drop(lease);
    } else {
        ensure(try_elsewhere(subject)?.is_none(), "two leases at once")?;
        released(lease)?;
    }
    free_in_time(subject, SOON)
}

/// A lease survives an outage that is shorter than the TTL, whether the store is unreachable or
/// paused. If leases end with their connection, only an outage with a paused store is checked.
pub fn a_short_outage_costs_no_lease<S: FaultSubject>(subject: &S) -> Result<(), String> {
    for (start, end) in outages::<S>().into_iter().skip(usize::from(S::ENDS_WITH_CONNECTION)) {
        let lock = subject.open_renewed(TTL);
        let lease = granted(&lock)?;
        // The store is alternately down and up, for a third of the TTL each time. So some renewals
        // are due during an outage.
        for _ in 0..3 {
            let outage = Outage::begin(subject, start, end);
            lasts(&lease, TTL / 3, "an outage for a third of the TTL")?;
            drop(outage);
            lasts(&lease, TTL / 3, "the end of an outage")?;
        }
        released(lease)?;
        free_in_time(subject, SOON)?;
    }
    Ok(())
}

/// A lease is lost in an outage that is longer than the TTL, whether the store is unreachable or
/// paused. The store cannot report the loss, so the holder's own client must report it. The client
/// must do so by the time the lease expires, because the lock can then be granted to another
/// holder.
pub fn a_long_outage_costs_the_lease_and_is_told_in_time<S: FaultSubject>(
    subject: &S,
) -> Result<(), String> {
    for (start, end) in outages::<S>() {
        let lock = subject.open_renewed(BRIEF);
        let lease = granted(&lock)?;
        let lost = lease.lost();
        let outage = Outage::begin(subject, start, end);
        // No renewal succeeds during the outage, so the lease expires after its TTL, `BRIEF`, at
        // the latest.
        let told = lost.wait(Deadline::after(BRIEF + LATE));
        let expected = match told {
            Some(End::Lost(Loss::Expired)) => true,
            Some(End::Lost(_)) => S::ENDS_WITH_CONNECTION,
            _ => false,
        };
        if !expected {
            return Err(format!("at most {LATE:?} after the expiry, the holder was told {told:?}"));
        }
        ensure(lease.remaining() == Duration::ZERO, "a lost lease has time left")?;
        // Wait until the lease has expired on the server, too. Then no renewal that arrives there
        // late can succeed.
        thread::sleep(BRIEF);
        drop(outage);
        let next_lock = subject.open();
        let Some(next) = next_lock.lease_until(by(BRIEF + SOON)).optional().map_err(text)? else {
            return Err("the lock is not granted after its holder has lost it".into());
        };
        already_lost(lease)?;
        ensure(try_elsewhere(subject)?.is_none(), "a stale release freed the next holder's lock")?;
        released(next)?;
    }
    free_in_time(subject, SOON)
}

/// A release that the store does not answer is never reported as successful. The call returns an
/// error, or says that the lease was lost. The call must not block for much longer than the TTL.
/// The lock is free once the lease has expired.
pub fn a_release_without_an_answer_is_not_called_one<S: FaultSubject>(
    subject: &S,
) -> Result<(), String> {
    for (start, end) in outages::<S>() {
        let lock = subject.open_renewed(TTL);
        let lease = granted(&lock)?;
        let outage = Outage::begin(subject, start, end);
        let asked = Instant::now();
        let answer = lease.release();
        ensure(asked.elapsed() < TTL + SOON, "a release waits for longer than its lease lasts")?;
        match answer {
            Err(error) if is_honest(&error) => {}
            other => return Err(format!("a release without an answer returned {other:?}")),
        }
        drop(outage);
        free_in_time(subject, TTL + SOON)?;
    }
    Ok(())
}

/// A request that waits during a fault is granted the lock in the end, or gets an error that the
/// fault explains.
pub fn a_waiter_waits_through_a_fault<S: FaultSubject>(subject: &S) -> Result<(), String> {
    let lock = subject.open_renewed(TTL);
    let lease = granted(&lock)?;
    thread::scope(|scope| {
        let waiter = scope.spawn(|| {
            let lock = subject.open();
            let answer = lock.lease_until(by(WAIT)).optional().map(|lease| lease.map(released));
            match answer {
                Ok(Some(released)) => released,
                Ok(None) => Err(format!("a waiter with {WAIT:?} was not granted a free lock")),
                Err(error) if is_honest(&error) => Ok(()),
                Err(error) => Err(format!("a waiter got the error {error:?}")),
            }
        });
        let hurt = || -> Result<(), String> {
            subject.cut();
            broken::<S>(&lease, TTL / 4, "a cut connection")?;
            for (start, end) in outages::<S>() {
                let outage = Outage::begin(subject, start, end);
                broken::<S>(&lease, TTL / 4, "a short outage")?;
                drop(outage);
                broken::<S>(&lease, TTL / 4, "a short outage")?;
            }
            Ok(())
        };
        let hurt = hurt();
        drop(lease);
        join(waiter)?;
        hurt
    })?;
    free_in_time(subject, TTL + SOON)
}

/// Waiters whose deadline passes during an outage give up at the deadline, and do not keep the lock
/// if the store grants it to them later.
pub fn waiters_that_give_up_in_a_fault_leave_no_trace<S: FaultSubject>(
    subject: &S,
) -> Result<(), String> {
    for (start, end) in outages::<S>() {
        for timeout in [1, 20, 200].map(Duration::from_millis) {
            let outage = Outage::begin(subject, start, end);
            let lock = subject.open_renewed(BRIEF);
            let asked = Instant::now();
            let answer = lock.lease_until(by(timeout)).optional();
            ensure(asked.elapsed() < timeout + SOON, "a waiter still waits after its deadline")?;
            match answer {
                Ok(None) => {}
                Err(error) if is_honest(&error) => {}
                Ok(Some(_)) => return Err("granted by a store that does not answer".into()),
                Err(error) => return Err(format!("a waiter got the error {error:?}")),
            }
            drop(outage);
        }
        // The store may still grant the requests of these waiters. Such a grant expires after its
        // TTL, `BRIEF`.
        free_in_time(subject, BRIEF + SOON)?;
    }
    Ok(())
}

/// Fences continue to rise after a restart, even if the store has lost its data. A fence is a
/// number that rises with each grant. If a lease is held during the restart, either the lease
/// survives or its holder is told of the loss.
pub fn a_restart_takes_no_fence_back<S: FaultSubject>(subject: &S) -> Result<(), String> {
    let mut latest = None;
    for _ in 0..3 {
        // Fences must rise from grant to grant, and also across a restart.
        for _ in 0..3 {
            let lock = subject.open();
            let lease =
                lock.lease_until(by(TTL + SOON)).optional().map_err(text)?.ok_or("never free")?;
            let (before, fence) = (latest.replace(lease.fence()), lease.fence());
            if before.is_some_and(|before| fence <= before) {
                return Err(format!("fence {fence} came after {before:?}"));
            }
            released(lease)?;
        }
        let lock = subject.open_renewed(TTL);
        let lease = granted(&lock)?;
        latest = Some(lease.fence());
        subject.restart();
        let lost = lease.lost().wait(by(TTL));
        // A store that may have forgotten the lease fails a try until that lease must have ended.
        let taken = try_elsewhere(subject).is_ok_and(|taken| taken.is_some());
        ensure(
            !taken || lost.is_some(),
            "granted to another, and the previous holder is not told",
        )?;
        drop(lease);
    }
    free_in_time(subject, TTL + SOON)
}

/// Connections break, and the store is unreachable or paused again and again. Even so, there are
/// never two holders, fences rise in the order of the grants, and a late write is detected because
/// its fence is stale.
pub fn contenders_never_overlap_whatever_happens<S: FaultSubject>(
    subject: &S,
) -> Result<(), String> {
    let recorder = Recorder::new();
    let (resource, over) = (Fenced::new(Vec::new()), AtomicBool::new(false));
    staged_rounds(subject, &recorder, &resource)?;
    thread::scope(|scope| {
        let contenders: Vec<_> = (0..CONTENDERS)
            .map(|id| {
                let mut actor = recorder.actor(format!("contender {id}"), "lock");
                let (resource, over) = (&resource, &over);
                scope.spawn(move || {
                    let (lock, overstay) = match id {
                        0 => (subject.open_brief(BRIEF / 2), BRIEF),
                        _ => (subject.open_renewed(BRIEF), Duration::ZERO),
                    };
                    // Relaxed: one round more or less does not matter.
                    while !over.load(Ordering::Relaxed) {
                        round::<S>(&lock, &mut actor, resource, || {
                            thread::sleep(overstay);
                            Ok(())
                        })?;
                    }
                    Ok(())
                })
            })
            .collect();
        hurt(subject);
        // On a busy machine, no contender may have had its turn between the outages.
        let end = by(WAIT);
        while resource.read_unfenced(Vec::is_empty) && !end.has_passed() {
            thread::sleep(WORK);
        }
        // Relaxed: see above.
        over.store(true, Ordering::Relaxed);
        contenders.into_iter().try_for_each(|contender| join(contender))
    })?;
    no_violation(recorder)?;
    let writes = resource.read_unfenced(Vec::clone);
    ensure(writes.is_sorted_by(|a, b| a < b), "accepted writes are out of order")?;
    ensure(!writes.is_empty(), "the lock was never granted")?;
    free_in_time(subject, TTL + SOON)
}

/// The TTL of a lease that should last. The TTL is long, so that a slow machine alone does not
/// cause a loss. Only failed renewals cause a loss.
const TTL: Duration = Duration::from_secs(6);

/// The TTL of a lease that should expire. It is short, because the checks wait for the expiry.
const BRIEF: Duration = Duration::from_millis(600);

/// How much later than expected a holder may learn of a loss, because a busy machine wakes threads
/// late.
const LATE: Duration = Duration::from_secs(2);

/// How long a waiter waits: longer than any outage, but less than the time limit of a check.
const WAIT: Duration = Duration::from_secs(30);

/// The number of contenders. One of them works for longer than its lease lasts.
const CONTENDERS: usize = 3;

/// How often each kind of outage occurs.
const ROUNDS: u32 = 3;

/// How long a contender works while it holds the lock, unless it loses the lock earlier.
const WORK: Duration = Duration::from_millis(20);

/// Stages two meetings, which free contenders would only have by chance: a rival asks for the lock
/// while the holder's lease expires, and after the holder's connection was cut.
fn staged_rounds<S: FaultSubject>(
    subject: &S,
    recorder: &Recorder,
    resource: &Fenced<Vec<Fence>>,
) -> Result<(), String> {
    let (mut holder, mut rival) =
        (recorder.actor("holder", "lock"), recorder.actor("rival", "lock"));
    let mut ask = || round::<S>(&subject.open_renewed(BRIEF), &mut rival, resource, || Ok(()));
    round::<S>(&subject.open_brief(BRIEF / 2), &mut holder, resource, &mut ask)?;
    if S::ENDS_WITH_CONNECTION {
        return Ok(());
    }
    round::<S>(&subject.open_renewed(TTL), &mut holder, resource, || {
        subject.cut();
        ask()
    })
}

/// Repeatedly cuts the connections, and makes the store unreachable or pauses it. Some outages are
/// shorter than a TTL, and some are longer. Between outages, the store works for a while.
fn hurt<S: FaultSubject>(subject: &S) {
    for round in 0..ROUNDS {
        for (start, end) in outages::<S>() {
            thread::sleep(BRIEF / 2);
            subject.cut();
            thread::sleep(BRIEF / 4);
            let outage = Outage::begin(subject, start, end);
            thread::sleep(BRIEF / 2 * (1 + round));
            drop(outage);
        }
    }
    thread::sleep(BRIEF);
}

/// Acquires the lock, works, writes to the resource, releases the lock, and records all of this.
/// `meanwhile` runs between the work and the write, and may take longer than the lease lasts.
fn round<S: FaultSubject>(
    lock: &S::Lock,
    actor: &mut Actor,
    resource: &Fenced<Vec<Fence>>,
    meanwhile: impl FnOnce() -> Result<(), String>,
) -> Result<(), String> {
    actor.want();
    let lease = match lock.lease_until(by(BRIEF)).optional() {
        Ok(Some(lease)) => lease,
        Ok(None) => {
            actor.gave_up();
            return Ok(());
        }
        Err(error) if is_honest(&error) => {
            actor.gave_up();
            // Try again, but not in a tight loop.
            thread::sleep(WORK);
            return Ok(());
        }
        Err(error) => return Err(format!("a contender got the error {error:?}")),
    };
    let fence = lease.fence();
    actor.got_fenced(fence.value());
    // The lease lasts at least until this instant, even if no renewal succeeds. If a lease ends
    // with its connection, the lock is known to be held only at the moment of the grant.
    let certain = match S::ENDS_WITH_CONNECTION {
        true => Stamp::now(),
        false => Stamp::now() + lease.remaining(),
    };
    let lost = lease.lost();
    let _ = lost.wait(by(WORK));
    meanwhile()?;
    let since = Stamp::now();
    match resource.write(fence, |writes| writes.push(fence)) {
        Ok(()) => actor.wrote(since, Some(fence.value())),
        Err(_) => actor.refused(Some(fence.value())),
    }
    // Another contender may get the lock as soon as this lease ends. So the recorded end of this
    // hold must be an instant at which the lock was certainly held. If the lease is not lost yet,
    // `now` is such an instant, because it is read before `is_lost` is called. If the lease is
    // lost, the lock was certainly held only until `certain`.
    let now = Stamp::now();
    actor.expired_at(if lost.is_lost() { certain.min(now) } else { now });
    // The release may get no answer. Another check covers that case.
    drop(lease.release());
    Ok(())
}

/// Starts or ends an outage.
type Switch<S> = fn(&S);

/// Returns the two kinds of outage, each with the functions that start and end it. A client notices
/// that the store is unreachable, but a paused store looks like a slow one.
fn outages<S: FaultSubject>() -> [(Switch<S>, Switch<S>); 2] {
    [(S::sever, S::heal), (S::pause, S::resume)]
}

/// An outage, which ends when this guard is dropped.
struct Outage<'a, S>(&'a S, Switch<S>);

impl<'a, S> Outage<'a, S> {
    fn begin(subject: &'a S, start: Switch<S>, end: Switch<S>) -> Self {
        start(subject);
        Self(subject, end)
    }
}

impl<S> Drop for Outage<'_, S> {
    fn drop(&mut self) {
        (self.1)(self.0);
    }
}

/// Fails if the lease is lost within `time`.
fn lasts(lease: &impl Lease, time: Duration, what: &str) -> Result<(), String> {
    match lease.lost().wait(Deadline::after(time)) {
        None => Ok(()),
        Some(end) => Err(format!("{what} ended a lease: {end:?}")),
    }
}

/// Checks a lease after its connection was broken. The lease must not be lost within `time`. If
/// leases end with their connection, the holder must be told of the loss instead.
fn broken<S: FaultSubject>(lease: &impl Lease, time: Duration, what: &str) -> Result<(), String> {
    if !S::ENDS_WITH_CONNECTION {
        return lasts(lease, time, what);
    }
    match lease.lost().wait(by(LATE)) {
        Some(End::Lost(_)) => Ok(()),
        other => Err(format!("{what} ended a lease, and its holder was told {other:?}")),
    }
}

/// Fails unless the lock is granted within `time`. After a fault, this includes the time to connect
/// again.
fn free_in_time<S: FaultSubject>(subject: &S, time: Duration) -> Result<(), String> {
    let lock = subject.open();
    match lock.lease_until(by(time)).optional().map_err(text)? {
        Some(lease) => released(lease),
        None => Err(format!("the lock is still taken after {time:?}, without a holder")),
    }
}

/// Returns whether a fault explains the error: the store did not answer, or the lease was lost.
fn is_honest(error: &Error) -> bool {
    matches!(error.kind(), ErrorKind::Unavailable | ErrorKind::Unknown | ErrorKind::Lost)
}

fn by(time: Duration) -> Deadline {
    Deadline::after(time)
}

fn text(error: Error) -> String {
    format!("{error:?}")
}
