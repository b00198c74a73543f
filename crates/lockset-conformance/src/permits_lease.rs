//! Checks for semaphores whose permits are leases, which the holder can lose.

use lockset_api::{Deadline, Error, Lease, Optional, Permits, TryError};

use crate::lease::{BRIEF, already_lost, in_time, released, tells_of_a_loss};
use crate::lock::{SOON, ensure};
use crate::shared_lease::expires;
use crate::{Check, PermitsLeaseSubject};

/// The checks of this group.
#[doc(hidden)]
#[macro_export]
macro_rules! permits_lease {
    ($with:ident, $($args:tt)*) => {
        $crate::$with! { permits_lease [
            lost_permits_come_back_and_their_holder_is_told_first
            permits_have_a_time_each
            a_stale_release_makes_no_permit
            generic_code_learns_of_lost_permits
        ] $($args)* }
    };
}

/// The checks of this group, as values.
#[must_use]
pub fn checks<S: PermitsLeaseSubject<Permits: LeasePermits>>() -> [Check<S>; 4] {
    crate::permits_lease!(__values, S)
}

/// A semaphore whose permits are leases. The trait is implemented for every such [`Permits`].
pub trait LeasePermits: Permits {
    /// The permits of one request, as a lease.
    type Lease<'a>: Lease<Error = Error>
    where
        Self: 'a;

    /// Like [`Permits::acquire_until`], but returns a lease.
    ///
    /// # Errors
    ///
    /// As [`Permits::acquire_until`].
    fn lease_until(&self, n: usize, deadline: Deadline) -> Result<Self::Lease<'_>, TryError>;
}

impl<P> LeasePermits for P
where
    P: Permits<Error = Error> + 'static,
    for<'a> P::Permit<'a>: Lease<Error = Error>,
{
    type Lease<'a> = P::Permit<'a>;

    fn lease_until(&self, n: usize, deadline: Deadline) -> Result<Self::Lease<'_>, TryError> {
        self.acquire_until(n, deadline)
    }
}

const PERMITS: usize = 3;

/// Expired permits can be acquired again, but only after the previous holder's lease reports the
/// loss.
pub fn lost_permits_come_back_and_their_holder_is_told_first<S>(subject: &S) -> Result<(), String>
where
    S: PermitsLeaseSubject<Permits: LeasePermits>,
{
    let (long, brief) = subject.long_and_brief(PERMITS, BRIEF);
    for _ in 0..3 {
        let lost = [granted(&brief, 2)?, granted(&brief, 1)?];
        let next = granted(&long, PERMITS)?;
        let told = lost.iter().all(|lease| lease.lost().is_lost());
        ensure(told, "permits were granted to another, and their previous holder is not told")?;
        released(next)?;
    }
    Ok(())
}

/// Each lease of permits expires after its own TTL, and its expiry does not end the other leases.
pub fn permits_have_a_time_each<S>(subject: &S) -> Result<(), String>
where
    S: PermitsLeaseSubject<Permits: LeasePermits>,
{
    let (long, brief) = subject.long_and_brief(PERMITS, BRIEF);
    let before = granted(&long, 1)?;
    let over = granted(&brief, 1)?;
    let after = granted(&long, 1)?;
    expires(&over)?;
    // This waits until the expired permit is free on the server as well.
    let again = granted(&long, 1)?;
    ensure(at_once(&long, 1)?.is_none(), "permits that are held were granted again")?;
    released(again)?;
    released(before)?;
    released(after)
}

/// Releasing permits whose lease was lost does not add permits to the semaphore.
pub fn a_stale_release_makes_no_permit<S>(subject: &S) -> Result<(), String>
where
    S: PermitsLeaseSubject<Permits: LeasePermits>,
{
    let (long, brief) = subject.long_and_brief(PERMITS, BRIEF);
    let stale = granted(&brief, 2)?;
    let next = granted(&long, PERMITS)?;
    already_lost(stale)?;
    ensure(at_once(&long, 1)?.is_none(), "a stale release created a permit")?;
    released(next)?;
    released(
        granted(&long, PERMITS).map_err(|why| format!("a stale release lost a permit: {why}"))?,
    )
}

/// [`Permits::release_permits`] fails with the kind `Lost` if another holder has had the permits.
pub fn generic_code_learns_of_lost_permits<S>(subject: &S) -> Result<(), String>
where
    S: PermitsLeaseSubject<Permits: LeasePermits>,
{
    let (long, brief) = subject.long_and_brief(PERMITS, BRIEF);
    let stale = in_time(|| brief.acquire(1))?;
    released(granted(&long, PERMITS)?)?;
    tells_of_a_loss(S::Permits::release_permits(stale))
}

fn granted<P: LeasePermits>(permits: &P, n: usize) -> Result<P::Lease<'_>, String> {
    let end = Deadline::after(BRIEF + SOON);
    let lease = in_time(|| permits.lease_until(n, end).optional())?;
    lease.ok_or_else(|| format!("{n} free permits were not granted"))
}

/// Tries to acquire permits. Waits briefly, because an earlier request that gave up may still be in
/// the server's queue.
fn at_once<P: LeasePermits>(permits: &P, n: usize) -> Result<Option<P::Lease<'_>>, String> {
    let end = Deadline::after(BRIEF / 4);
    permits.lease_until(n, end).optional().map_err(|error| format!("{error:?}"))
}
