//! What both kinds of lease need in order to hold a lock back: the time since the server may have
//! forgotten a lease, and the error that explains the delay.

use std::time::{Duration, Instant};

use tokio_postgres::Client;

use super::error::failed;
use super::hosts::PRIMARY_CHECK_INTERVAL;
use super::transport::{number, one};
use crate::clock::now;
use crate::store::StoreError;

/// After a promotion, a lock is held back for at least this long, so that the clients of an old
/// primary can notice the promotion.
pub(super) const SHORTEST_PAUSE: Duration = PRIMARY_CHECK_INTERVAL.saturating_mul(2);

/// SQL for the server's clock, in microseconds.
pub(super) const CLOCK: &str = "(extract(epoch FROM clock_timestamp()) * 1000000)::bigint";

/// A lock that cannot be granted yet, because a lease on it may still last.
#[derive(Clone, Copy)]
pub(super) struct HeldBack {
    cause: Cause,
    until: Instant,
}

#[derive(Clone, Copy)]
pub(super) enum Cause {
    Connection,
    Crash,
    Promotion,
}

impl HeldBack {
    /// Returns `None` if no time is left.
    pub(super) fn new(cause: Cause, left: Duration) -> Option<Self> {
        (!left.is_zero()).then(|| Self { cause, until: now() + left })
    }

    pub(super) fn left(self) -> Duration {
        self.until.saturating_duration_since(now())
    }

    pub(super) fn error(self) -> StoreError {
        let why = match self.cause {
            Cause::Connection => "a holder's connection has ended without a release, and its lease",
            Cause::Crash => "the server has just recovered from a crash, and an earlier lease",
            Cause::Promotion => {
                "the server has just been promoted, and a lease of the former primary"
            }
        };
        let seconds = self.left().as_millis().div_ceil(1000).max(1);
        StoreError::not_now(format!(
            "the lock is held back: {why} may last for another {seconds} s; wait for the lock, or \
             accept a second holder with hold_back=off in the URL"
        ))
    }
}

/// A lower bound on the time since an event on the server.
#[derive(Clone, Copy)]
pub(super) struct Age {
    at_least: Duration,
    seen: Instant,
}

impl Age {
    /// `micros` is the age that the server has just told.
    pub(super) fn new(micros: i64) -> Self {
        Self { at_least: Duration::from_micros(micros.max(0).cast_unsigned()), seen: now() }
    }

    pub(super) fn get(self) -> Duration {
        self.at_least + now().saturating_duration_since(self.seen)
    }
}

/// The latest promotion of a server. A server that was never promoted counts as promoted in 1970.
pub(super) struct Promotion {
    pub(super) age: Age,
    /// For how long after the promotion no lock at all is granted.
    pub(super) pause: Duration,
}

impl Promotion {
    /// Reads the record of the promotion. The first connection on a new timeline writes that
    /// record.
    ///
    /// `recorded` has SQL for the three values of the record, or for NULL: the timeline, the time
    /// of the promotion in microseconds, and the pause in milliseconds. `write` gets the timeline
    /// and SQL for that time, and returns the statements that store the record. If several
    /// connections write at once, each of their records is right.
    pub(super) async fn of(
        client: &Client,
        timeline: Option<i64>,
        recorded: [String; 3],
        write: impl FnOnce(i64, &str) -> String,
    ) -> Result<Self, StoreError> {
        let mut record = Record::read(client, &recorded).await?;
        let timeline = timeline.unwrap_or(record.timeline);
        // A negative age means that the clock has been set back.
        if record.timeline != timeline || record.age < 0 {
            let promoted = time_of_promotion(client, timeline).await?;
            client.batch_execute(&write(timeline, &promoted)).await.map_err(failed)?;
            record = Record::read(client, &recorded).await?;
        }
        let pause = Duration::from_millis(record.pause.cast_unsigned());
        Ok(Self { age: Age::new(record.age), pause })
    }

    /// Returns for how much longer a lock with this TTL is held back.
    pub(super) fn delay(&self, ttl: Duration) -> Duration {
        ttl.max(self.pause).saturating_sub(self.age.get())
    }
}

struct Record {
    timeline: i64,
    /// In microseconds.
    age: i64,
    /// In milliseconds.
    pause: i64,
}

impl Record {
    async fn read(client: &Client, recorded: &[String; 3]) -> Result<Self, StoreError> {
        let [timeline, promoted, pause] = recorded;
        let read = format!(
            "SELECT coalesce({timeline}, 1), {CLOCK} - coalesce({promoted}, 0),
                coalesce({pause}, 0)"
        );
        let row = one(client.query_typed(&read, &[]).await)?;
        let column = |index: usize| row.try_get(index).map_err(StoreError::refused);
        Ok(Self { timeline: column(0)?, age: column(1)?, pause: column(2)? })
    }
}

/// Returns SQL for a time at or after the promotion, in microseconds. The server does not tell that
/// time, so this takes the earliest of the known events that came later:
///
/// - the start of a checkpoint on this timeline, which is rounded down to a second;
/// - the start of the server, if it has replayed no log since;
/// - the start of the WAL writer, which a standby lacks, and which only some users may see;
/// - the statement itself.
async fn time_of_promotion(client: &Client, timeline: i64) -> Result<String, StoreError> {
    let restricted = format!(
        "SELECT (extract(epoch FROM least(
            (SELECT checkpoint_time + interval '1 second'
                FROM pg_control_checkpoint() WHERE timeline_id = {timeline}),
            (SELECT pg_postmaster_start_time() WHERE pg_last_wal_replay_lsn() IS NULL)
        )) * 1000000)::bigint"
    );
    let known = number(client, &restricted).await?.unwrap_or(i64::MAX);
    Ok(format!(
        "least({known}, {CLOCK}, (
            SELECT (extract(epoch FROM min(backend_start)) * 1000000)::bigint
            FROM pg_stat_activity WHERE backend_type = 'walwriter'
        ))"
    ))
}
