//! The locks that are stored in every kind of store, and how a later version must treat them.

use std::thread::sleep;
use std::time::Duration;

use lockset::remote::Acquire;
use lockset::{Deadline, Locks, Optional};

use crate::Result;

/// A free lock that was held [`GRANTS`] times.
pub(crate) const FREE: &str = "billing/nightly";
pub(crate) const GRANTS: u64 = 7;
/// The latest fence of [`FREE`], in stores that compute fences from the time. There, the next fence
/// is the time in microseconds, or the latest fence plus one if that is greater.
///
/// `AHEAD` is a time in the year 2096, as if a clock had been wrong. So the next fence is greater
/// than `AHEAD` only if the store computes it from `AHEAD`.
pub(crate) const AHEAD: u64 = 4_000_000_000_000_007;
/// A lock that a process of the earlier version still holds. [`READ`] is held by a reader, and two
/// of the three permits of [`GATEWAY`] are taken.
pub(crate) const HELD: &str = "held";
pub(crate) const READ: &str = "read";
pub(crate) const GATEWAY: &str = "gateway";

pub(crate) const NOTE: &str = "the nightly run";
/// The longest TTL that a lease can have.
pub(crate) const DAY: Duration = Duration::from_secs(24 * 60 * 60);
/// How long a check waits for a free lock. This only guards against hanging.
const PATIENCE: Duration = Duration::from_secs(20);

/// The modes that a store supports. Each variant adds a mode to the one above it.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Can {
    Exclude,
    AndShare,
    AndCount,
}

/// Takes these locks, and releases only [`FREE`]. Returns the latest fence of [`FREE`] and the
/// ticket of [`HELD`].
pub(crate) fn fill(locks: &Locks, can: Can, ttl: Duration) -> Result<(u64, String)> {
    let mut last = 0;
    for _ in 0..GRANTS {
        let lease = locks.mutex(FREE)?.lock()?;
        last = lease.fence().value();
        lease.release()?;
    }
    // A lease that became a ticket stays held when the ticket is dropped.
    if can != Can::Exclude {
        drop(locks.rw_lock(READ)?.with_ttl(ttl)?.read()?.into_ticket());
    }
    if can == Can::AndCount {
        drop(locks.semaphore(GATEWAY, 3)?.with_ttl(ttl)?.acquire(2)?.into_ticket());
    }
    let held = locks.mutex(HELD)?.with_ttl(ttl)?.with_note(NOTE).lock()?;
    Ok((last, held.into_ticket().to_string()))
}

/// Adds a waiter for [`HELD`]. It waits until the returned value is dropped.
pub(crate) fn wait_in_line(locks: &Locks) -> Result<Acquire> {
    let lock = locks.mutex(HELD)?.with_ttl(Duration::from_secs(1))?;
    let waits = lock.request(Deadline::NEVER);
    while locks.inspect(HELD)?.waiters.is_empty() {
        sleep(Duration::from_millis(5));
    }
    Ok(waits)
}

/// Checks that the next fence of a free lock is greater than `last`.
pub(crate) fn goes_on_from(locks: &Locks, name: &str, last: u64) -> Result {
    let lease = locks.mutex(name)?.lock_until(Deadline::after(PATIENCE)).optional()?;
    let lease = lease.unwrap_or_else(|| panic!("{name} is free, but was not granted"));
    let fence = lease.fence().value();
    assert!(fence > last, "the fence of {name} is {fence}, and {last} was given out before");
    lease.release()?;
    Ok(())
}

/// Checks that the held locks are still held.
pub(crate) fn are_held(locks: &Locks, can: Can) -> Result {
    assert!(locks.mutex(HELD)?.try_lock().optional()?.is_none(), "{HELD} is held twice");
    if can != Can::Exclude {
        let lock = locks.rw_lock(READ)?;
        assert!(
            lock.try_lock().optional()?.is_none(),
            "a writer ignored a reader of the earlier version"
        );
        assert!(
            lock.try_read().optional()?.is_some(),
            "readers of two versions exclude each other"
        );
    }
    if can == Can::AndCount {
        let gateway = locks.semaphore(GATEWAY, 3)?;
        assert!(gateway.try_acquire(2).optional()?.is_none(), "4 of 3 permits are out");
        assert!(gateway.try_acquire(1).optional()?.is_some(), "the third permit was not granted");
    }
    Ok(())
}

/// Checks that the status of [`HELD`] names the holder and this number of waiters.
pub(crate) fn is_told(locks: &Locks, waiters: usize) -> Result {
    let status = locks.inspect(HELD)?;
    let notes: Vec<_> = status.holders.iter().map(|holder| holder.note.as_deref()).collect();
    assert_eq!(notes, [Some(NOTE)], "{status:?}");
    assert_eq!(status.waiters.len(), waiters, "{status:?}");
    Ok(())
}

/// Checks that the stored ticket resumes the lease, and that the lock is free after its release.
pub(crate) fn is_resumed(locks: &Locks, ticket: &str) -> Result {
    let lease = locks.resume(ticket.parse()?)?;
    let fence = lease.fence().value();
    lease.release()?;
    goes_on_from(locks, HELD, fence)
}
