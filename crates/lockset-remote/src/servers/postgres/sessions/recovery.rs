//! Finds out when a server has last lost its unlogged tables, by a promotion or by a crash. The
//! records of the holders were lost with them, so a lock that has not been granted since is held
//! back for the TTL in `lockset.reserved`.

use std::time::Duration;

use super::reserved::{LAST_SPECIAL, PAUSE, PROMOTED, TENTHS, TIMELINE, value};
use crate::servers::postgres::hold_back::{Age, Cause, Promotion, SHORTEST_PAUSE};
use crate::servers::postgres::hosts::Primary;
use crate::servers::postgres::tables::Tables;
use crate::store::StoreError;

/// After a promotion, no lock is granted for the longest recorded TTL, up to this limit. That
/// covers the leases whose TTLs have not reached the standby. A longer TTL delays only its own
/// lock.
const LONGEST_PAUSE: Duration = Duration::from_secs(10);

pub(super) struct Recovery {
    promotion: Promotion,
    since_crash: Age,
}

impl Recovery {
    pub(super) async fn of(primary: &Primary, tables: &Tables) -> Result<Self, StoreError> {
        let recorded = [TIMELINE, PROMOTED, PAUSE].map(|key| tables.qualify(&value(key)));
        let write = |timeline, promoted: &str| tables.qualify(&record(timeline, promoted));
        let promotion =
            Promotion::of(&primary.link.client, primary.lineage.timeline, recorded, write).await?;
        Ok(Self { promotion, since_crash: primary.facts.since_crash })
    }

    /// Returns a lower bound on the milliseconds since the tables were lost.
    pub(super) fn age(&self) -> i64 {
        self.promotion.age.get().min(self.since_crash.get()).as_millis() as i64
    }

    /// Returns for how many more milliseconds no request with this TTL is granted. The standby may
    /// have missed a lease altogether, which is taken to have the same TTL.
    pub(super) fn pause(&self, ttl: Duration) -> i64 {
        self.promotion.delay(ttl).as_micros().div_ceil(1000) as i64
    }

    pub(super) fn cause(&self, ttl: Duration) -> Cause {
        let is_promotion = self.pause(ttl) > 0 || self.promotion.age.get() < self.since_crash.get();
        if is_promotion { Cause::Promotion } else { Cause::Crash }
    }
}

/// Returns the statement that records a promotion. Each grant in the unlogged table came after it.
fn record(timeline: i64, promoted: &str) -> String {
    let shortest = SHORTEST_PAUSE.as_millis();
    let longest = LONGEST_PAUSE.as_millis();
    format!(
        "INSERT INTO lockset.reserved (key, below) VALUES
            ({TIMELINE}, {timeline}),
            ({PROMOTED}, least({promoted}, (
                SELECT (extract(epoch FROM min(granted)) * 1000000)::bigint
                FROM (SELECT * FROM lockset.granted WHERE name <> '' LIMIT 1000) AS g
            ))),
            ({PAUSE}, (
                SELECT coalesce(max(least(greatest({TENTHS} * 100, {shortest}), {longest})), 0)
                FROM (SELECT * FROM lockset.reserved WHERE key > {LAST_SPECIAL} LIMIT 10000) AS r
            ))
        ON CONFLICT (key) DO UPDATE SET below = excluded.below"
    )
}
