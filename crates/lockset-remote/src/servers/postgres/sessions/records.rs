//! The records of the holders, which outlast their sessions.
//!
//! The server frees an advisory lock as soon as its connection ends, but the holder may rely on its
//! lease for the rest of the TTL. So each grant and each renewal records when the lease ends, and a
//! release ends the record. A request that gets the advisory lock beside a conflicting record is
//! held back until that record has ended.
//!
//! A record is a row of `lockset.granted`, because a new table or column would need rights that the
//! users of existing databases do not have:
//!
//! | column | in a record |
//! |---|---|
//! | `key` | 32 bits from the lock's key, and 32 random bits; so the index finds a lock's records |
//! | `fence` | the end of the lease, in microseconds of the server's clock; 0 after a release |
//! | `before` | the lock's key |
//! | `name` | empty, unlike that of any lock |
//! | `request` | the [`mode`], a space, and the request's id |
//! | `who`, `granted` | as in the row of a lock |
//!
//! A grant reuses an ended record of its lock, so a user needs no right to `DELETE`. Lockset 0.1.6
//! neither writes nor reads records. Its sweeps leave a record until it has ended, because they
//! skip a fence that is ahead of the clock.

use tokio_postgres::Client;
use tokio_postgres::types::Type;

use crate::RequestId;
use crate::servers::postgres::error::{ReadOnly, failed};
use crate::servers::postgres::hold_back::CLOCK;
use crate::servers::postgres::tables::Tables;
use crate::store::StoreError;
use crate::transaction::Strength;

/// SQL for the lowest key of a record of the lock `$1`. The constant keeps the records away from
/// the small keys that users choose with `keys=number`.
pub(super) const FIRST_KEY: &str = "((($1::bigint >> 32) # $1::bigint # 1819239275) << 32)";

/// Returns the condition for the records of the lock `$1`.
pub(super) fn of_lock() -> String {
    format!("key BETWEEN {FIRST_KEY} AND ({FIRST_KEY} | 4294967295) AND before = $1 AND name = ''")
}

/// Returns the condition for the record of the request `$2` on the lock `$1`.
pub(super) fn of_request() -> String {
    format!("{} AND split_part(request, ' ', 2) = $2::text", of_lock())
}

/// Returns the condition for a row that is the record of a lease that has not ended.
pub(super) fn lasts() -> String {
    format!("name = '' AND fence > {CLOCK}")
}

pub(super) const fn mode(strength: Strength) -> &'static str {
    match strength {
        Strength::Exclusive => "alone",
        Strength::Shared => "shared",
    }
}

/// Returns the statement that ends the record of the request `$2` on the lock `$1`. A sweep removes
/// the rows with the earliest grants first.
pub(super) fn end_sql() -> String {
    let condition = of_request();
    format!("UPDATE lockset.granted SET fence = 0, granted = 'epoch' WHERE {condition}")
}

/// Ends the record of a request, and returns whether its lease still lasted. If the server does not
/// allow that, the record ends by itself.
pub(super) async fn end(
    client: &Client,
    tables: &Tables,
    key: i64,
    id: RequestId,
) -> Result<bool, StoreError> {
    let end = tables.qualify(&format!("{} AND {} RETURNING key", end_sql(), lasts()));
    let id = id.to_string();
    match client.query_typed(&end, &[(&key, Type::INT8), (&id, Type::TEXT)]).await.map_err(failed) {
        Ok(rows) => Ok(!rows.is_empty()),
        Err(error) if error.is_refusal() || ReadOnly::is_cause_of(&error) => Ok(false),
        Err(error) => Err(error),
    }
}
