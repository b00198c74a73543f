//! The statements that take and release a lock.
//!
//! The setting `lockset.request` of a session is the id of the request whose lock the session holds.
//! Each statement checks it, for two reasons. The statements of an attempt are sent together, so
//! each has to find out what the earlier ones have done. And a pooler may give one session to two
//! clients, to both of which the server would grant the same lock.
//!
//! PostgreSQL does not guarantee the order of independent steps in a statement, so each step uses
//! data of the previous one.

use tokio_postgres::{Client, Error, Statement};

use super::connection::{KEEP, OPEN_TIMEOUT};
use super::pipeline;
use super::records::{self, FIRST_KEY};
use super::reserved::{FLOOR, TENTHS};
use crate::servers::postgres::hold_back::CLOCK;
use crate::servers::postgres::tables::Tables;
use crate::servers::postgres::transport::send;
use crate::transaction::Strength;
use crate::transaction::postgres::suffix;

/// The prepared statements of a session, for exclusive or for shared locks.
pub(super) struct Statements {
    pub(super) attempt: Statement,
    pub(super) wait: Statement,
    pub(super) count: Statement,
    pub(super) unlock: Statement,
}

impl Statements {
    pub(super) async fn prepare(
        client: &Client,
        tables: &Tables,
        strength: Strength,
    ) -> Result<Self, Error> {
        let suffix = suffix(strength);
        let texts = [attempt(suffix), wait(suffix), count(strength), unlock(suffix)]
            .map(|sql| tables.qualify(&sql));
        pipeline::begin(client, OPEN_TIMEOUT);
        let [attempt, wait, count, unlock] = texts.each_ref().map(|sql| send(client.prepare(sql)));
        let committed = pipeline::commit(client);
        let statements = Self {
            attempt: attempt.await?,
            wait: wait.await?,
            count: count.await?,
            unlock: unlock.await?,
        };
        committed.await.map(|()| statements)
    }
}

/// Renews the lease of the request `$2` on the lock `$1` for `$3` tenths of a second, and returns a
/// row if the request still holds the lock. The statement extends the record, and after any query
/// the server counts the session's idle time anew.
pub(super) fn renew() -> String {
    format!(
        "UPDATE lockset.granted SET fence = {CLOCK} + $3 * 100000
        WHERE {} AND current_setting('lockset.request', true) = $2 RETURNING key",
        records::of_request(),
    )
}

/// Removes the TTL from the row of the lock `$1`, which the request `$2` is about to release. The
/// commit does not wait for the disk: if it is lost, the TTL only stays.
pub(super) const FORGET_TTL: &str = "WITH ours AS MATERIALIZED (
        SELECT set_config('synchronous_commit', 'off', true)
        WHERE current_setting('lockset.request', true) = $2
    )
    UPDATE lockset.reserved SET below = below / 1000000 * 1000000
    WHERE key = $1 AND EXISTS (SELECT FROM ours)";

/// The longest wait in one statement, in milliseconds: ten minutes. After that, the waiter goes to
/// the end of the queue. The wait is limited because, while the statement runs, `VACUUM` cannot
/// remove rows that others delete.
const LONGEST_WAIT: &str = "600000";

/// Takes the lock if it is free, and returns whether it did. Returns NULL if the server is
/// read-only, and no row if the session holds a lock already. In any case, the session has the
/// request's name until the attempt's transaction ends.
///
/// Parameters: `$1` key, `$2` request, `$3` application name, `$4` TTL.
fn attempt(suffix: &str) -> String {
    format!(
        "WITH locked AS MATERIALIZED (
            SELECT CASE WHEN NOT current_setting('transaction_read_only')::bool
                THEN pg_try_advisory_lock{suffix}($1) END AS got
            WHERE coalesce(current_setting('lockset.request', true), '') = ''
        )
        SELECT got, CASE WHEN got THEN set_config('lockset.request', $2, false)
            || set_config('application_name', $3, false)
            || set_config('idle_session_timeout', $4, false)
            ELSE set_config('application_name', $3, true) END
        FROM locked"
    )
}

/// Waits for the lock, unless the attempt has taken it. The parameters are those of the attempt.
///
/// This must not name a table. It would lock the table throughout the wait, `VACUUM FULL` would
/// wait for that lock, and all other requests would queue behind `VACUUM FULL`.
fn wait(suffix: &str) -> String {
    format!(
        "WITH ours AS MATERIALIZED (
            SELECT set_config('lock_timeout', '{LONGEST_WAIT}', true)
                || set_config('application_name', $3, false)
                || set_config('idle_session_timeout', $4, false) AS settings
            WHERE coalesce(current_setting('lockset.request', true), '') = ''
                AND NOT current_setting('transaction_read_only')::bool
        ), locked AS MATERIALIZED (
            SELECT pg_advisory_lock{suffix}($1)::text AS got FROM ours WHERE settings IS NOT NULL
        )
        SELECT set_config('lockset.request', $2, false) FROM locked WHERE got IS NOT NULL"
    )
}

/// Computes and stores the next fence, if the request has the lock: see "Fences" in `postgres.rs`.
/// Also writes the lease's record. Returns the fence, and whether the lock had no row.
///
/// If the lock is held back, nothing is written. `forgotten` is then the milliseconds for which a
/// lease from before a promotion or a crash may last, and `unreleased` those of a conflicting
/// record.
///
/// Parameters: `$1` key, `$2` request, `$3` name, `$4` holder and note, `$5` TTL in tenths of a
/// second, `$6` milliseconds since the promotion or the crash, `$7` milliseconds for which no
/// request with this TTL is granted, `$8` whether to hold back.
///
/// A lock that has a row in `lockset.granted` has been granted since the promotion or the crash,
/// which has emptied that table. A reader must not shorten the recorded TTL, because other readers
/// may still hold the lock.
///
/// All statements lock the rows in the same order. Otherwise two readers that get the lock at once
/// could deadlock. `ON CONFLICT` updates the latest committed row, even if that row is newer than
/// the statement's snapshot.
fn count(strength: Strength) -> String {
    let (ttl, conflicts) = match strength {
        Strength::Exclusive => ("$5".to_owned(), "true".to_owned()),
        Strength::Shared => (
            format!("greatest($5, {TENTHS})"),
            format!("starts_with(request, '{}')", records::mode(Strength::Exclusive)),
        ),
    };
    let of_lock = records::of_lock();
    let mode = records::mode(strength);
    format!(
        "WITH ours AS MATERIALIZED (
            SELECT greatest(CASE WHEN $8::bool THEN $7::bigint END, (
                SELECT {TENTHS} * 100 - $6::bigint FROM lockset.reserved AS r
                WHERE $8 AND key = $1::bigint AND {TENTHS} * 100 > $6::bigint
                    AND NOT EXISTS (SELECT FROM lockset.granted WHERE key = $1::bigint)
            ), 0) AS forgotten, greatest((
                SELECT (fence - {CLOCK} + 999) / 1000 FROM lockset.granted
                WHERE $8 AND {of_lock} AND fence > 0 AND {conflicts} ORDER BY fence DESC LIMIT 1
            ), 0) AS unreleased, clock_timestamp() AS now
            WHERE current_setting('lockset.request', true) = $2::text
        ), counted AS (
            INSERT INTO lockset.granted AS g (key, fence, before, name, request, who, granted)
            SELECT $1, greatest((extract(epoch FROM now) * 1000000)::bigint,
                    (SELECT max(below) FROM lockset.reserved WHERE key IN ($1, {FLOOR}))),
                NULL, $3::text, $2, $4::text, now
            FROM ours WHERE forgotten = 0 AND unreleased = 0
            ON CONFLICT (key) DO UPDATE SET before = g.fence,
                fence = greatest(g.fence + 1,
                    (extract(epoch FROM excluded.granted) * 1000000)::bigint),
                name = excluded.name, request = excluded.request, who = excluded.who,
                granted = excluded.granted
            RETURNING fence, before
        ), reserved AS (
            INSERT INTO lockset.reserved AS r (key, below)
            SELECT $1, (fence / 1000000 + 1) * 1000000 + $5::bigint FROM counted
            WHERE before IS NULL OR (
                SELECT r.below / 1000000 > fence / 1000000 AND {TENTHS} >= $5
                FROM lockset.reserved AS r WHERE key = $1
            ) IS NOT true
            ON CONFLICT (key) DO UPDATE
                SET below = greatest(r.below, excluded.below) / 1000000 * 1000000 + {ttl}
        ), recorded AS (
            INSERT INTO lockset.granted (key, fence, before, name, request, who, granted)
            SELECT coalesce((
                    SELECT key FROM lockset.granted WHERE {of_lock} AND fence < {CLOCK}
                    LIMIT 1 FOR UPDATE SKIP LOCKED
                ), {FIRST_KEY} | (random() * 4294967295)::bigint),
                {CLOCK} + $5 * 100000, $1, '', '{mode} ' || $2, $4, clock_timestamp()
            FROM counted
            ON CONFLICT (key) DO UPDATE SET fence = excluded.fence, request = excluded.request,
                who = excluded.who, granted = excluded.granted
        )
        SELECT fence, before IS NULL AS is_new, forgotten, unreleased
        FROM ours LEFT JOIN counted ON true"
    )
}

/// Releases the lock `$1` if the request `$2` still holds it, and returns whether it did.
///
/// The lock passes from the session to the transaction. So it is free only after the commit, and
/// the next holder finds the record ended.
fn unlock(suffix: &str) -> String {
    let end_record = records::end_sql();
    format!(
        "WITH passed AS MATERIALIZED (
            SELECT pg_try_advisory_xact_lock{suffix}($1) AS got
            WHERE current_setting('lockset.request', true) = $2::text
        ), ours AS MATERIALIZED (
            SELECT pg_advisory_unlock{suffix}($1) AS held FROM passed WHERE got IS NOT NULL
        ), ended AS ({end_record})
        SELECT held, set_config('lockset.request', '', false),
            set_config('application_name', 'lockset ' || current_setting('lockset.session'), false),
            set_config('idle_session_timeout', '{KEEP}', false)
        FROM ours"
    )
}
