//! Removes the rows of locks that are no longer in use.

use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::time::{sleep, timeout};
use tokio_postgres::Client;
use tokio_postgres::types::Type;

use super::connection::{SIDE_TIMEOUT, Server, Session};
use super::reserved::{FLOOR, LAST_SPECIAL, TENTHS, value};
use super::{pipeline, records};
use crate::mutex::Mutex;
use crate::process::spawn_unfinished;
use crate::servers::pool::Need;
use crate::servers::postgres::hold_back::CLOCK;
use crate::servers::postgres::tables::Tables;
use crate::servers::postgres::transport::{Pending, one, send};
use crate::store::StoreError;

/// How many free locks keep their rows, so that their status shows a fence, and their next grant
/// need not wait for the disk.
const KEPT: i64 = 100;

/// A store sweeps at its first release, and whenever it has added this many rows.
const EVERY: u32 = 32;

/// How many rows of each table a sweep looks at. That takes a few milliseconds.
const BATCH: i64 = 1000;

/// The pause between two sweeps of a long table.
const PAUSE: Duration = Duration::from_millis(100);

/// A store vacuums the tables whenever it has removed this many rows. Autovacuum comes only once a
/// minute, and a table hardly shrinks once it has grown.
const VACUUM_EVERY: i64 = 1000;

const VACUUM_TIMEOUT: Duration = Duration::from_secs(30);

/// Decides when a store sweeps.
#[derive(Default)]
pub(super) struct Sweeper(Mutex<Counts>);

#[derive(Default)]
struct Counts {
    /// How many more rows may be added before the next sweep.
    until_sweep: u32,
    /// The rows that were removed since the last vacuum.
    removed: i64,
}

impl Sweeper {
    pub(super) fn row_added(&self) {
        let mut counts = self.0.lock();
        counts.until_sweep = counts.until_sweep.saturating_sub(1);
    }

    /// Returns whether a sweep is due. The caller then has to make it.
    pub(super) fn take_turn(&self) -> bool {
        let mut counts = self.0.lock();
        let is_due = counts.until_sweep == 0;
        if is_due {
            counts.until_sweep = EVERY;
        }
        is_due
    }
}

/// What a session's user may do with the tables.
pub(super) struct Rights {
    pub(super) may_delete: bool,
    may_vacuum: bool,
}

impl Rights {
    pub(super) async fn ask(client: &Client, tables: &Tables) -> Result<Self, StoreError> {
        const RIGHTS: &str = "SELECT bool_and(has_table_privilege(oid, 'DELETE')),
                bool_and(pg_has_role(relowner, 'USAGE'))
            FROM pg_class WHERE oid IN ('lockset.granted'::regclass, 'lockset.reserved'::regclass)";
        let row = one(client.query_typed(&tables.qualify(RIGHTS), &[]).await)?;
        let column = |index: usize| row.try_get(index).map_err(StoreError::refused);
        Ok(Self { may_delete: column(0)?, may_vacuum: column(1)? })
    }
}

/// Sweeps, and ends the pipeline of a release. So the sweep takes no round trip of its own.
pub(super) fn and_commit(server: &Arc<Server>, session: &Arc<Session>) {
    let swept = sweep(Arc::clone(session));
    let session = Arc::clone(session);
    let committed =
        send(async move { timeout(SIDE_TIMEOUT, pipeline::commit(&session.client)).await });
    // Neither an exit nor the store's drop may close the connection before the commit.
    let server = Arc::clone(server);
    spawn_unfinished(async move {
        let count = swept.await;
        drop(committed.await);
        let server = Arc::downgrade(&server);
        tokio::spawn(async move { go_on(&server, count?).await });
    });
}

/// Does what is left after a sweep has removed `count` rows: more sweeps if the tables are long, and
/// a vacuum. Requests come first, so this needs a free seat. After a failure, a later release
/// continues the work.
async fn go_on(server: &Weak<Server>, mut count: i64) -> Option<()> {
    let mut removed = count;
    while count >= BATCH - KEPT {
        sleep(PAUSE).await;
        let server = server.upgrade()?;
        let Some(_seat) = server.pool.free_seat() else { continue };
        let (session, _) = server.session(Need::Ordinary).await.ok()?;
        count = sweep(Arc::clone(&session)).await?;
        removed += count;
        server.keep(session);
    }
    let server = server.upgrade()?;
    server.sweeper.0.lock().removed += removed;
    if server.sweeper.0.lock().removed < VACUUM_EVERY {
        return None;
    }
    let _seat = server.pool.free_seat()?;
    server.sweeper.0.lock().removed = 0;
    let (session, _) = server.session(Need::Ordinary).await.ok()?;
    if session.rights.may_vacuum {
        let vacuum =
            server.tables.qualify("VACUUM (SKIP_LOCKED) lockset.granted, lockset.reserved");
        timeout(VACUUM_TIMEOUT, session.client.batch_execute(&vacuum)).await.ok()?.ok()?;
    }
    server.keep(session);
    Some(())
}

/// Sends one sweep. Its answer is the number of locks whose rows it has removed, or `None` if it has
/// failed.
fn sweep(session: Arc<Session>) -> Pending<'static, Option<i64>> {
    send(async move {
        let sql = session.tables.qualify(&sweep_sql());
        let parameters = [(&session.recovery.age() as _, Type::INT8)];
        let rows = timeout(SIDE_TIMEOUT, session.client.query_typed(&sql, &parameters)).await;
        one(rows.ok()?).ok()?.try_get(0).ok()
    })
}

/// Removes rows of free locks, and raises the floor above their fences. `$1` is the time since the
/// promotion or the crash, in milliseconds. A record that has ended counts as a free lock.
///
/// The statement takes no advisory lock, which would make a free lock look taken. It skips a row
/// that a grant has changed meanwhile. A grant that comes later finds either the lock's row in
/// `lockset.reserved` or the raised floor, because both change in one transaction.
///
/// A fence that is ahead of the clock stays, as in the sweeps of Lockset 0.1.6, so that it does not
/// raise the floor of all locks. But if the floor itself is ahead, the clock has been set back, and
/// all new fences are ahead.
///
/// `orphans` are the locks that have not been granted since a crash or a promotion. Their rows stay
/// while an earlier lease may last.
fn sweep_sql() -> String {
    let floor = value(FLOOR);
    let highest = i64::MAX;
    let lasts = records::lasts();
    format!(
        "WITH bound AS MATERIALIZED (
            SELECT CASE WHEN {floor} > {CLOCK} THEN {highest} ELSE {CLOCK} END AS fence
        ), free AS MATERIALIZED (
            SELECT key, fence, granted FROM lockset.granted
            WHERE fence < (SELECT fence FROM bound) AND key NOT IN (
                SELECT classid::bigint << 32 | objid::bigint FROM pg_locks
                WHERE locktype = 'advisory' AND objsubid = 1
                UNION ALL SELECT unnest(ARRAY[key, before]) FROM lockset.granted WHERE {lasts}
            )
            ORDER BY key LIMIT {BATCH}
        ), old AS MATERIALIZED (
            SELECT g.key, g.fence + 1 AS below FROM lockset.granted AS g
            JOIN (SELECT key, fence FROM free ORDER BY granted DESC OFFSET {KEPT}) AS seen
                ON g.key = seen.key AND g.fence = seen.fence
            FOR UPDATE OF g SKIP LOCKED
        ), orphans AS MATERIALIZED (
            SELECT r.key, r.below FROM lockset.reserved AS r
            JOIN (
                SELECT key, below FROM lockset.reserved WHERE key > {LAST_SPECIAL}
                ORDER BY key LIMIT 2 * {BATCH}
            ) AS seen ON r.key = seen.key AND r.below = seen.below
            WHERE r.below < (SELECT fence FROM bound) AND {TENTHS} * 100 <= $1
                AND NOT EXISTS (SELECT FROM lockset.granted AS g WHERE g.key = seen.key)
            FOR UPDATE OF r SKIP LOCKED
        ), unused AS MATERIALIZED (
            SELECT * FROM old UNION ALL SELECT * FROM orphans
        ), from_granted AS (
            DELETE FROM lockset.granted WHERE key = ANY (ARRAY(SELECT key FROM old))
        ), from_reserved AS (
            DELETE FROM lockset.reserved WHERE key = ANY (ARRAY(SELECT key FROM unused)) RETURNING 1
        ), raised AS (
            INSERT INTO lockset.reserved AS r (key, below)
            SELECT {FLOOR}, max(below) FROM unused
            HAVING count(*) > 0 AND (SELECT count(*) FROM from_reserved) >= 0
            ON CONFLICT (key) DO UPDATE SET below = greatest(r.below, excluded.below)
        )
        SELECT count(*), set_config('synchronous_commit', 'off', true) FROM unused"
    )
}
