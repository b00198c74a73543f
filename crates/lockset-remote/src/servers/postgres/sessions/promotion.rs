//! Finds out when a server was promoted. It does not have its predecessor's advisory locks, so it
//! must not grant a lock until a lease on that lock would have expired.

use std::time::{Duration, Instant};

use tokio_postgres::Client;
use tokio_postgres::types::Type;

use super::reserved::{CLOCK, LAST_SPECIAL, PAUSE, PROMOTED, TENTHS, TIMELINE, value};
use crate::clock::now;
use crate::servers::postgres::error::failed;
use crate::servers::postgres::hosts::PRIMARY_CHECK_INTERVAL;
use crate::servers::postgres::tables::Tables;
use crate::servers::postgres::transport::{number, one};
use crate::store::StoreError;

/// After a promotion, no lock is granted for the longest recorded TTL, within these limits. That
/// covers the leases whose records have not reached the standby. A longer TTL delays only its own
/// lock. The lower limit lets the clients of an old primary notice the promotion.
const SHORTEST_PAUSE: Duration = PRIMARY_CHECK_INTERVAL.saturating_mul(2);
const LONGEST_PAUSE: Duration = Duration::from_secs(10);

/// The latest promotion of a session's server. A server that was never promoted counts as promoted
/// in 1970.
pub(super) struct Promotion {
    /// At least this much time had passed since the promotion at `seen`.
    age: Duration,
    seen: Instant,
    pause: Duration,
}

impl Promotion {
    /// Reads the record of the promotion. The first session on a new timeline writes that record.
    pub(super) async fn of(
        client: &Client,
        tables: &Tables,
        timeline: Option<i64>,
    ) -> Result<Self, StoreError> {
        let mut record = Record::read(client, tables).await?;
        let timeline = timeline.unwrap_or(record.timeline);
        // A negative age means that the clock has been set back.
        if record.timeline != timeline || record.age < 0 {
            Record::write(client, tables, timeline).await?;
            record = Record::read(client, tables).await?;
        }
        let age = Duration::from_micros(record.age.max(0).cast_unsigned());
        Ok(Self { age, seen: now(), pause: Duration::from_millis(record.pause.cast_unsigned()) })
    }

    /// Returns a lower bound on the milliseconds since the promotion.
    pub(super) fn age(&self) -> i64 {
        (self.age + now().saturating_duration_since(self.seen)).as_millis() as i64
    }

    /// Returns an error while the server must grant no lock at all.
    pub(super) fn check(&self) -> Result<(), StoreError> {
        match self.pause.as_millis() as i64 - self.age() {
            ..=0 => Ok(()),
            millis => Err(held_back(millis)),
        }
    }
}

/// Returns the error for a lock that can be granted only in `millis` milliseconds.
pub(super) fn held_back(millis: i64) -> StoreError {
    let seconds = millis.cast_unsigned().div_ceil(1000);
    StoreError::not_now(format!(
        "it has just been promoted, and a lease of the former primary may last for another \
         {seconds} s"
    ))
}

struct Record {
    timeline: i64,
    /// In microseconds.
    age: i64,
    /// In milliseconds.
    pause: i64,
}

impl Record {
    async fn read(client: &Client, tables: &Tables) -> Result<Self, StoreError> {
        let [timeline, promoted, pause] = [TIMELINE, PROMOTED, PAUSE].map(value);
        let read = format!(
            "SELECT coalesce({timeline}, 1), {CLOCK} - coalesce({promoted}, 0), coalesce({pause}, 0)"
        );
        let row = one(client.query_typed(&tables.qualify(&read), &[]).await)?;
        let column = |index: usize| row.try_get(index).map_err(StoreError::refused);
        Ok(Self { timeline: column(0)?, age: column(1)?, pause: column(2)? })
    }

    /// Records the promotion. The server does not tell its time, so this takes the earliest of the
    /// known events that came later:
    ///
    /// - the start of a checkpoint on this timeline, which is rounded down to a second;
    /// - the start of the WAL writer, which a standby lacks, and which only some users may see;
    /// - a grant, because a promotion empties the unlogged table;
    /// - this statement.
    ///
    /// If several sessions do this at once, each of their records is right.
    async fn write(client: &Client, tables: &Tables, timeline: i64) -> Result<(), StoreError> {
        let checkpoint = format!(
            "SELECT (extract(epoch FROM checkpoint_time)::bigint + 1) * 1000000
            FROM pg_control_checkpoint() WHERE timeline_id = {timeline}"
        );
        let checkpoint = number(client, &checkpoint).await?;
        let shortest = SHORTEST_PAUSE.as_millis();
        let longest = LONGEST_PAUSE.as_millis();
        let write = format!(
            "INSERT INTO lockset.reserved (key, below) VALUES
                ({TIMELINE}, {timeline}),
                ({PROMOTED}, least($1, (extract(epoch FROM least(
                    (SELECT min(backend_start) FROM pg_stat_activity
                        WHERE backend_type = 'walwriter'),
                    (SELECT min(granted) FROM (SELECT * FROM lockset.granted LIMIT 1000) AS g),
                    clock_timestamp()
                )) * 1000000)::bigint)),
                ({PAUSE}, (
                    SELECT coalesce(max(least(greatest({TENTHS} * 100, {shortest}), {longest})), 0)
                    FROM (SELECT * FROM lockset.reserved WHERE key > {LAST_SPECIAL} LIMIT 10000) AS r
                ))
            ON CONFLICT (key) DO UPDATE SET below = excluded.below"
        );
        let write = tables.qualify(&write);
        client.query_typed(&write, &[(&checkpoint, Type::INT8)]).await.map(drop).map_err(failed)
    }
}
