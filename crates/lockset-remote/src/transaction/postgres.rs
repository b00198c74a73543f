//! The statements and error kinds that all clients of PostgreSQL share.

use core::fmt::Display;
use std::time::Duration;

use lockset_api::{Name, TryError};
use sha2::{Digest, Sha256};

use super::{Dialect, Error, ErrorKind, Strength, Table};

/// Returns the key of a name's advisory lock. The formula is public and must never change.
pub(crate) fn key(name: &Name) -> i64 {
    key_of_text(name.as_str())
}

/// Like [`key`], for a text that may be longer than a name.
pub(crate) fn key_of_text(text: &str) -> i64 {
    let digest: [u8; 32] = Sha256::digest(text).into();
    let [a, b, c, d, e, f, g, h, ..] = digest;
    i64::from_be_bytes([a, b, c, d, e, f, g, h])
}

/// Returns the suffix of the server's functions for locks of this strength.
pub(crate) fn suffix(strength: Strength) -> &'static str {
    match strength {
        Strength::Exclusive => "",
        Strength::Shared => "_shared",
    }
}

/// Returns the statement that waits for an advisory lock. `key` is a number or a placeholder.
pub(crate) fn lock_name(key: impl Display, strength: Strength) -> String {
    format!("SELECT pg_advisory_xact_lock{}({key})", suffix(strength))
}

/// Like [`lock_name`], but the statement does not wait. It returns whether it took the lock.
pub(crate) fn try_lock_name(key: impl Display, strength: Strength) -> String {
    format!("SELECT pg_try_advisory_xact_lock{}({key})", suffix(strength))
}

pub(crate) fn lock_table(table: &Table, strength: Strength) -> Result<String, Error> {
    let mode = match strength {
        Strength::Exclusive => "ACCESS EXCLUSIVE",
        Strength::Shared => "SHARE",
    };
    Ok(format!("LOCK TABLE {} IN {mode} MODE", table.quoted(Dialect::Postgres)?))
}

/// Like [`lock_table`], but the statement fails instead of waiting. It needs a savepoint, because
/// that failure would abort the transaction.
pub(crate) fn try_lock_table(table: &Table, strength: Strength) -> Result<String, Error> {
    Ok(lock_table(table, strength)? + " NOWAIT")
}

/// Converts the error of a statement that locks `table` with `NOWAIT`.
pub(crate) fn busy_or_failed(error: Error, table: &Table) -> TryError<Error> {
    if error.kind() == ErrorKind::NotAvailable {
        return TryError::busy().with_lock(&table.name);
    }
    TryError::Failed(error)
}

/// Returns the statement that limits each later wait of the transaction.
pub(crate) fn limit_waits(limit: Duration) -> String {
    // The value is at least 1 ms, because 0 means no limit. Limits of 25 days or more do not fit
    // into an `i32`, and become 0.
    let millis = i32::try_from(limit.as_millis().max(1)).unwrap_or(0);
    format!("SELECT set_config('lock_timeout', '{millis}', true)")
}

/// Returns the kind of a server's error with this SQLSTATE.
pub(crate) fn kind(state: &str) -> ErrorKind {
    match state {
        "40P01" => ErrorKind::Deadlock,
        "55P03" => ErrorKind::NotAvailable,
        "40001" => ErrorKind::Serialization,
        "57P01" | "57P02" | "57P03" | "57P05" | "25P03" | "25P04" => ErrorKind::Disconnected,
        _ if state.starts_with("08") => ErrorKind::Disconnected,
        _ => ErrorKind::Other,
    }
}
