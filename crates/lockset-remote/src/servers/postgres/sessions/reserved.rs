//! The contents of `lockset.reserved`: all that has to survive a crash or a failover.
//!
//! Everything is in the two columns that every release stores. A new table or column would need
//! rights that the users of existing databases do not have.
//!
//! The row of a lock has the lock's key. Its `below` is a whole second in microseconds, which all
//! fences of the lock are less than, plus the TTL of its latest leases in tenths of a second. The
//! longest TTL, a day, is less than a million tenths. A stored row may have a whole second
//! alone, which stands for the default TTL.
//!
//! The rows with the lowest keys are about the whole database. A name has one of these keys with a
//! probability of 2^-60.

use std::time::Duration;

/// The row with the bound on the fences of all locks whose rows have been removed.
pub(super) const FLOOR: i64 = i64::MIN + 1;
/// The row with the timeline that the next two rows are about. No row stands for the first one.
pub(super) const TIMELINE: i64 = i64::MIN + 2;
/// The row with a time at or after the promotion, in microseconds of the promoted server's clock.
pub(super) const PROMOTED: i64 = i64::MIN + 3;
/// The row with the milliseconds after the promotion in which no lock at all is granted.
pub(super) const PAUSE: i64 = i64::MIN + 4;
/// The rows of locks have greater keys than this.
pub(in crate::servers::postgres) const LAST_SPECIAL: i64 = i64::MIN + 15;

/// SQL for the TTL in the row `r`, in tenths of a second.
pub(super) const TENTHS: &str = "coalesce(nullif(r.below % 1000000, 0), 100)";

/// Returns a TTL in tenths of a second, rounded up.
pub(super) fn tenths(ttl: Duration) -> i64 {
    ttl.as_millis().div_ceil(100).clamp(1, 999_999) as i64
}

/// Returns SQL for the value in the row with this key, or NULL.
pub(super) fn value(key: i64) -> String {
    format!("(SELECT below FROM lockset.reserved WHERE key = {key})")
}
