//! Finds out that the server may have forgotten leases, and for how long it holds back a lock.
//!
//! Everything is in the columns that every release stores, because the users of existing tables may
//! lack the right to alter them. The row with the empty name is the *marker*:
//!
//! | column | |
//! |---|---|
//! | `holder` | the `server_id` of the server that has last granted or renewed a lease |
//! | `note` | the second in which that server had started, when it wrote the marker |
//! | `granted` | when that server found another server's marker; NULL if it found none |
//!
//! A replica cannot have the `server_id` of its primary, so another id shows a promotion. No server
//! tells when it was promoted, so the first attempt or renewal afterwards counts as that time.
//!
//! A lock's row has the TTL of its latest lease, as the last detail of `holder`. That also gives
//! the time of its latest grant or renewal. If that is later than the promotion or restart, the row
//! is up to date, and its lock is not held back.

use std::sync::Arc;
use std::time::Duration;

use super::sql::CLOCK;
use super::tables::Tables;
use crate::holder::{MARK, detail, with_detail};
use crate::request::Request;
use crate::store::StoreError;

/// Whether a store's requests wait for leases that the server may have forgotten.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum HoldBack {
    On,
    Off,
}

/// Reads the second of the server's start, once in each session. `UUID_SHORT` contains it, and
/// MySQL shows it in no other expression that every user may read.
pub(super) const READ_START: &str = "SET @lockset_started = (UUID_SHORT() >> 24) & 4294967295";

/// Reads the server's id, which may change during a session. A binary log of statements records a
/// user variable, but not a variable of the server.
pub(super) const READ_ID: &str = "SET @lockset_server = @@global.server_id";

/// The user variable with the microseconds for which the lock is held back.
pub(super) const HELD_BACK: &str = "@lockset_held_back";

/// The key of the TTL in milliseconds, among the details of a holder.
const TTL: &str = "ttl_ms";

/// Whether the server confirms commits that are not on its disk yet. After a crash, it also rolls
/// back the commits that its binary log lacks.
const MAY_LOSE_COMMITS: &str =
    "(@@innodb_flush_log_at_trx_commit IN (0, 2) OR @@log_bin AND @@sync_binlog <> 1)";

/// Returns the statement that records a promotion. It also does that if the clock has been set back
/// behind the record, which would otherwise hold back all locks for that long.
pub(super) fn note_promotion(Tables { leases, .. }: &Tables) -> String {
    format!(
        "UPDATE {leases} SET granted = IF(holder IS NULL, NULL, UTC_TIMESTAMP(6)), \
         holder = @lockset_server, note = @lockset_started WHERE name = '' \
         AND (NOT (holder <=> @lockset_server) OR granted > UTC_TIMESTAMP(6) + INTERVAL 2 SECOND)"
    )
}

/// Returns the statement that adds the marker if `is_missing` is true.
pub(super) fn add_marker(Tables { leases, .. }: &Tables, is_missing: &str) -> String {
    format!(
        "INSERT INTO {leases} (name, fence, holder, note) \
         SELECT '', 0, @lockset_server, @lockset_started FROM DUAL WHERE {is_missing}"
    )
}

/// Returns the value for [`HELD_BACK`], as an aggregate of the marker and the lock's row.
pub(super) fn time_left(ttl: Duration) -> String {
    let micros = |column| format!("TIMESTAMPDIFF(MICROSECOND, '1970-01-01', {column})");
    let promoted = micros("granted");
    let expires = micros("expires");
    // The start is rounded down to a second. One in the future means that the clock was set back.
    let restarted = format!(
        "IF(note <> @lockset_started AND {MAY_LOSE_COMMITS} \
         AND @lockset_started * 1000000 <= {CLOCK}, (@lockset_started + 1) * 1000000, 0)"
    );
    let since = format!(
        "COALESCE(MAX(IF(name = '', GREATEST(COALESCE({promoted}, 0), {restarted}), 0)), 0)"
    );
    let recorded = format!(
        "IF(holder LIKE '%{MARK}%{TTL}=%]', \
         SUBSTRING_INDEX(SUBSTRING_INDEX(holder, '=', -1), ']', 1) * 1000, NULL)"
    );
    let ttl = ttl.as_micros();
    format!(
        "CAST(IF(MAX({expires} - {recorded}) >= {since}, 0, \
         GREATEST(0, {since} + GREATEST({ttl}, COALESCE(MAX({recorded}), 0)) - {CLOCK})) AS SIGNED)"
    )
}

/// Returns the holder's text with the request's TTL.
pub(super) fn holder_with_ttl(request: &Request) -> Arc<str> {
    with_detail(&request.holder, TTL, request.ttl.as_millis() as u64)
}

/// Removes from the details what [`holder_with_ttl`] has added.
pub(super) fn remove_ttl(details: &mut String) {
    if detail(details, TTL).is_some() {
        details.truncate(details.rfind(',').unwrap_or(0));
    }
}

/// Returns the error for a lock that is held back for `time`.
pub(super) fn error(time: Duration) -> StoreError {
    let seconds = time.as_micros().div_ceil(1_000_000);
    StoreError::not_now(format!(
        "it has been promoted or restarted, and a lease that it has forgotten may last for another \
         {seconds} s; wait for the lock, or risk a second holder with `hold_back=off` in the URL"
    ))
}
