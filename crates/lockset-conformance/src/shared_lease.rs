//! Checks for shared locks whose guards are leases. A holder can lose its lease.

use lockset_api::{Deadline, End, Error, Fence, Lease, LeaseLock, Loss, Optional, SharedLock};

use crate::lease::{BRIEF, already_lost, granted, in_time, released, tells_of_a_loss};
use crate::lock::{SOON, ensure, free_soon, try_elsewhere};
use crate::{Check, LeaseSubject};

/// The checks of this group.
#[doc(hidden)]
#[macro_export]
macro_rules! shared_lease {
    ($with:ident, $($args:tt)*) => {
        $crate::$with! { shared_lease [
            fences_rise_between_readers_and_writers
            a_reader_whose_time_is_over_does_not_end_another
            a_lost_reader_is_told_before_the_next_writer
            a_stale_release_of_a_reader_is_harmless
            a_generic_reader_learns_of_a_loss
        ] $($args)* }
    };
}

/// The checks of this group, as values.
#[must_use]
pub fn checks<S: LeaseSubject<Lock: SharedLeaseLock>>() -> [Check<S>; 5] {
    crate::shared_lease!(__values, S)
}

/// A [`SharedLock`] whose guards are leases. This trait is implemented for all such locks.
pub trait SharedLeaseLock: SharedLock + LeaseLock {
    /// A reader's guard, as a lease.
    type Share<'a>: Lease<Error = Error>
    where
        Self: 'a;

    /// Like [`SharedLock::read`], but returns a lease.
    ///
    /// # Errors
    ///
    /// As [`SharedLock::read`].
    fn share(&self) -> Result<Self::Share<'_>, Error>;
}

impl<L> SharedLeaseLock for L
where
    L: SharedLock + LeaseLock + lockset_api::Lock<Error = Error> + 'static,
    for<'a> L::SharedGuard<'a>: Lease<Error = Error>,
{
    type Share<'a> = L::SharedGuard<'a>;

    fn share(&self) -> Result<Self::Share<'_>, Error> {
        self.read()
    }
}

/// Checks that a reader's valid lease blocks a writer. The server may keep an expired lease for a
/// moment. The writer waits for longer than that, so only a valid lease can block the writer until
/// its deadline.
fn lets_nobody_in<S: LeaseSubject>(subject: &S) -> Result<(), String> {
    let writer = subject.open();
    let granted = writer.lease_until(Deadline::after(BRIEF / 2)).optional();
    let granted = granted.map_err(|error| error.to_string())?;
    ensure(granted.is_none(), "a writer was admitted beside a reader")
}

/// Fences rise from readers to the next writer, and from a writer to the next readers. A fence is
/// the number by which storage detects late writes. The fences of readers that hold the lock
/// together are not compared.
pub fn fences_rise_between_readers_and_writers<S: LeaseSubject<Lock: SharedLeaseLock>>(
    subject: &S,
) -> Result<(), String> {
    let (one, other) = (subject.open(), subject.open());
    let mut latest: Option<Fence> = None;
    let mut rises = |who: &str, fences: &[Fence]| {
        let before = latest;
        latest = before.max(fences.iter().copied().max());
        match fences.iter().find(|fence| before.is_some_and(|before| **fence <= before)) {
            Some(fence) => Err(format!("a {who}'s fence {fence} came after {before:?}")),
            None => Ok(()),
        }
    };
    for _ in 0..3 {
        let readers = [share(&one)?, share(&other)?];
        rises("reader", &readers.each_ref().map(Lease::fence))?;
        readers.into_iter().try_for_each(released)?;
        let writer = granted(&one)?;
        rises("writer", &[writer.fence()])?;
        released(writer)?;
    }
    Ok(())
}

/// Each reader's lease expires at its own time. The leases of the other readers continue to block
/// writers.
pub fn a_reader_whose_time_is_over_does_not_end_another<S: LeaseSubject<Lock: SharedLeaseLock>>(
    subject: &S,
) -> Result<(), String> {
    let (long, brief) = (subject.open(), subject.open_brief(BRIEF));
    // In the first round, the long lease begins first. In the second round, the brief lease begins
    // first. A faulty lock might keep a single expiry time for all readers. The two rounds detect
    // that fault, no matter which lease sets the time.
    for over_is_later in [true, false] {
        let before = over_is_later.then(|| share(&long)).transpose()?;
        let over = share(&brief)?;
        let after = (!over_is_later).then(|| share(&long)).transpose()?;
        expires(&over)?;
        lets_nobody_in(subject)?;
        before.into_iter().chain(after).try_for_each(released)?;
        free_soon(&long)?;
        drop(over);
    }
    Ok(())
}

/// Each reader's lease reports its loss before a writer is granted the lock.
pub fn a_lost_reader_is_told_before_the_next_writer<S: LeaseSubject<Lock: SharedLeaseLock>>(
    subject: &S,
) -> Result<(), String> {
    for _ in 0..3 {
        let (one, other) = (subject.open_brief(BRIEF), subject.open_brief(BRIEF));
        let readers = [share(&one)?, share(&other)?];
        let next = subject.open();
        let writer = granted(&next)?;
        let told = readers.iter().all(|reader| reader.lost().is_lost());
        ensure(told, "a writer was admitted beside a reader that was not told of its loss")?;
        released(writer)?;
    }
    Ok(())
}

/// Releasing a reader's lost lease has no effect on the current holders.
pub fn a_stale_release_of_a_reader_is_harmless<S: LeaseSubject<Lock: SharedLeaseLock>>(
    subject: &S,
) -> Result<(), String> {
    let brief = subject.open_brief(BRIEF);
    let stale = share(&brief)?;
    let next = subject.open();
    let writer = granted(&next)?;
    already_lost(stale)?;
    ensure(try_elsewhere(subject)?.is_none(), "a stale release released a writer's lock")?;
    released(writer)?;
    let stale = share(&brief)?;
    let reader = share(&next)?;
    expires(&stale)?;
    lets_nobody_in(subject)?;
    already_lost(stale)?;
    ensure(try_elsewhere(subject)?.is_none(), "a stale release released another reader's lock")?;
    released(reader)
}

/// [`SharedLock::release_shared`] fails with the kind `Lost` if a writer has had the lock.
pub fn a_generic_reader_learns_of_a_loss<S: LeaseSubject<Lock: SharedLeaseLock>>(
    subject: &S,
) -> Result<(), String> {
    let lock = subject.open_brief(BRIEF);
    let stale = in_time(|| lock.read())?;
    released(granted(&subject.open())?)?;
    tells_of_a_loss(S::Lock::release_shared(stale))
}

fn share<L: SharedLeaseLock>(lock: &L) -> Result<L::Share<'_>, String> {
    in_time(|| lock.share())
}

/// Waits until an unrenewed lease has expired.
pub(crate) fn expires(lease: &impl Lease) -> Result<(), String> {
    match lease.lost().wait(Deadline::after(BRIEF + SOON)) {
        Some(End::Lost(Loss::Expired)) => Ok(()),
        other => Err(format!("an expired lease reported {other:?}")),
    }
}
