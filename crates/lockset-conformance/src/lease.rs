//! Checks for leases: locks that the holder can lose, for example because it does not renew them in
//! time. Each grant comes with a fence, a number that is greater than the fences of all earlier
//! grants.

use std::error::Error as StdError;
use std::thread;
use std::time::Duration;

use lockset_api::{Deadline, End, Error, ErrorKind, Fence, Lease, LeaseLock, Lock, Loss, block_on};

use crate::lock::{SOON, contend, ensure, no_violation, try_elsewhere};
use crate::{Check, LeaseSubject};

/// The checks of this group.
#[doc(hidden)]
#[macro_export]
macro_rules! lease {
    ($with:ident, $($args:tt)*) => {
        $crate::$with! { lease [
            fences_rise
            fences_rise_under_contention
            a_lease_in_hand_is_not_lost
            a_loss_is_told
            a_loss_is_told_before_the_next_holder
            a_stale_release_is_harmless
            generic_code_gets_the_fence
            generic_code_learns_of_a_loss
        ] $($args)* }
    };
}

/// The checks of this group, as values.
#[must_use]
pub fn checks<S: LeaseSubject>() -> [Check<S>; 8] {
    crate::lease!(__values, S)
}

/// The TTL of a lease that should expire. The TTL is short, because checks wait for the expiry. It
/// is still long enough for a client on a busy machine to get the lease within a few tries.
pub(crate) const BRIEF: Duration = Duration::from_millis(600);

/// Each grant has a greater fence than all earlier grants, no matter whether the previous lease
/// ended by a release, a drop or an expiry.
pub fn fences_rise<S: LeaseSubject>(subject: &S) -> Result<(), String> {
    let mut latest: Option<Fence> = None;
    let mut rises = |how: &str, fence: Fence| {
        let before = latest.replace(fence);
        if before.is_some_and(|before| fence <= before) {
            return Err(format!("{how}: fence {fence} came after {}", before.unwrap_or(fence)));
        }
        Ok(())
    };
    let (lock, other) = (subject.open(), subject.open());
    for _ in 0..3 {
        let lease = granted(&lock)?;
        rises("after a release", lease.fence())?;
        released(lease)?;
        let lease = granted(&other)?;
        rises("after a release", lease.fence())?;
        drop(lease);
        let brief = subject.open_brief(BRIEF);
        let lease = granted(&brief)?;
        rises("after a drop", lease.fence())?;
        let _ = lease.lost().wait(Deadline::NEVER);
        let after = granted(&lock)?;
        rises("after an expiry", after.fence())?;
        released(after)?;
    }
    Ok(())
}

/// Fences rise in the order of the grants even if several threads contend for the lock.
pub fn fences_rise_under_contention<S: LeaseSubject>(subject: &S) -> Result<(), String> {
    let recorder = lockset_trace::Recorder::new();
    contend(3, |id| {
        let mut actor = recorder.actor(format!("contender {id}"), "lock");
        let lock = subject.open();
        for _ in 0..S::ROUNDS.min(20) {
            actor.want();
            let lease = granted(&lock)?;
            actor.got_fenced(lease.fence().value());
            actor.released();
            released(lease)?;
        }
        Ok(())
    })?;
    no_violation(recorder)
}

/// Neither a held lease nor a released one is reported as lost.
pub fn a_lease_in_hand_is_not_lost<S: LeaseSubject>(subject: &S) -> Result<(), String> {
    let lock = subject.open();
    let lease = granted(&lock)?;
    let lost = lease.lost();
    ensure(!lost.is_lost(), "a lease was lost as soon as it was granted")?;
    ensure(lease.remaining() > Duration::ZERO, "a held lease has no time left")?;
    released(lease)?;
    ensure(!lost.is_lost(), "a released lease is reported as lost")?;
    match lost.wait(Deadline::after(SOON)) {
        Some(End::Released) => Ok(()),
        other => Err(format!("a wait for the end of a released lease returned {other:?}")),
    }
}

/// When a lease has expired, `is_lost` returns true. Threads and tasks that wait for the loss are
/// woken.
pub fn a_loss_is_told<S: LeaseSubject>(subject: &S) -> Result<(), String> {
    let lock = subject.open_brief(BRIEF);
    let lease = granted(&lock)?;
    let (thread, task) = (lease.lost(), lease.lost());
    let told = thread::scope(|scope| {
        let thread = scope.spawn(move || thread.wait(Deadline::after(BRIEF + SOON)));
        let task = scope.spawn(move || block_on(task));
        (thread.join().ok().flatten(), task.join().ok())
    });
    let expired = Some(End::Lost(Loss::Expired));
    if told != (expired, expired) {
        return Err(format!("an expired lease reported {told:?}"));
    }
    ensure(lease.lost().is_lost(), "an expired lease does not say that it is lost")?;
    ensure(lease.remaining() == Duration::ZERO, "a lost lease has time left")?;
    already_lost(lease)
}

/// A lease reports its loss before the lock is granted to the next holder.
pub fn a_loss_is_told_before_the_next_holder<S: LeaseSubject>(subject: &S) -> Result<(), String> {
    for _ in 0..3 {
        let lock = subject.open_brief(BRIEF);
        let lease = granted(&lock)?;
        let next_lock = subject.open();
        let next = granted(&next_lock)?;
        ensure(lease.lost().is_lost(), "granted to another, and the previous holder is not told")?;
        released(next)?;
    }
    Ok(())
}

/// Releasing a lost lease has no effect on the current holder.
pub fn a_stale_release_is_harmless<S: LeaseSubject>(subject: &S) -> Result<(), String> {
    let lock = subject.open_brief(BRIEF);
    let stale = granted(&lock)?;
    let next_lock = subject.open();
    let next = granted(&next_lock)?;
    already_lost(stale)?;
    ensure(try_elsewhere(subject)?.is_none(), "a stale release released the next holder's lock")?;
    released(next)
}

/// [`Lock::fence`] returns the lease's fence, which lies between those of its neighbours.
pub fn generic_code_gets_the_fence<S: LeaseSubject>(subject: &S) -> Result<(), String> {
    let lock = subject.open();
    let before = granted(&lock)?.fence();
    let fence = S::Lock::fence(&in_time(|| lock.lock())?).ok_or("`Lock::fence` returned `None`")?;
    let after = granted(&lock)?.fence();
    ensure(before < fence, "`Lock::fence` is not above the previous holder's fence")?;
    ensure(fence < after, "`Lock::fence` is not below the next holder's fence")
}

/// [`Lock::release`] fails with the kind `Lost` if another holder has had the lock.
pub fn generic_code_learns_of_a_loss<S: LeaseSubject>(subject: &S) -> Result<(), String> {
    let lock = subject.open_brief(BRIEF);
    let stale = in_time(|| lock.lock())?;
    released(granted(&subject.open())?)?;
    tells_of_a_loss(S::Lock::release(stale))
}

/// Acquires a lease. Waits while the lock is held, and asks again if the answer came too late.
pub(crate) fn granted<L: LeaseLock>(lock: &L) -> Result<L::Lease<'_>, String> {
    in_time(|| lock.lease())
}

/// Makes a request, and repeats it if the answer came too late. On a busy machine, a short lease
/// may expire before the answer arrives. The lock then returns an error.
pub(crate) fn in_time<T, E: StdError + 'static>(
    request: impl Fn() -> Result<T, E>,
) -> Result<T, String> {
    let deadline = Deadline::after(SOON * 4);
    loop {
        match request() {
            Err(error) if is_late(&error) && !deadline.has_passed() => {}
            answer => return answer.map_err(|error| format!("{error:?}")),
        }
    }
}

fn is_late(error: &(dyn StdError + 'static)) -> bool {
    matches!(kind_of(error), Some(ErrorKind::Unknown | ErrorKind::Unavailable))
}

/// Returns the kind of a lock's error, whose type the traits leave open.
fn kind_of(error: &(dyn StdError + 'static)) -> Option<ErrorKind> {
    error.downcast_ref().map(Error::kind)
}

pub(crate) fn released(lease: impl Lease<Error = Error>) -> Result<(), String> {
    lease.release().map_err(|error| format!("releasing a held lease failed: {error}"))
}

pub(crate) fn already_lost(lease: impl Lease<Error = Error>) -> Result<(), String> {
    tells_of_a_loss(lease.release())
}

/// Checks the result of releasing a lost lease.
pub(crate) fn tells_of_a_loss(released: Result<(), impl StdError + 'static>) -> Result<(), String> {
    let Err(error) = released else { return Err("releasing a lost lease succeeded".into()) };
    match kind_of(&error) {
        Some(ErrorKind::Lost) => Ok(()),
        _ => Err(format!("releasing a lost lease failed, but not with the kind `Lost`: {error}")),
    }
}
