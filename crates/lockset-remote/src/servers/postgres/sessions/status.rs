//! Lists the holders and waiters of a lock, and revokes leases. The lists come from PostgreSQL's
//! system views, and from the records of holders whose sessions have ended.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use lockset_api::{Fence, Name};
use tokio_postgres::Row;
use tokio_postgres::error::SqlState;
use tokio_postgres::types::Type;

use super::connection::Session;
use super::{SessionLeases, records};
use crate::holder;
use crate::request::{Mode, Request, RequestId};
use crate::servers::net::withdrawn;
use crate::servers::pool::Need;
use crate::servers::postgres::error::failed;
use crate::servers::postgres::hold_back::CLOCK;
use crate::servers::postgres::tables::Keys;
use crate::store::{Listed, Page, Party, Status, StoreError, Withdrawn};
use crate::transaction::Strength;

pub(super) async fn inspect(store: &SessionLeases, name: &Name) -> Result<Status, StoreError> {
    if let Some(rows) = parties_without_tables(store, Some(store.key(name)?)).await? {
        let mut status = Status::default();
        return rows.iter().try_for_each(|row| add_party(&mut status, row)).map(|()| status);
    }
    let exchange = |session| inspect_in(store, session, name);
    let mut status = store.in_session(Need::Ordinary, Duration::MAX, exchange).await?;
    status.waiters.extend(store.lines.waiters(name));
    Ok(status)
}

async fn inspect_in(
    store: &SessionLeases,
    session: Arc<Session>,
    name: &Name,
) -> Result<Status, StoreError> {
    let key = [(&store.key(name)? as _, Type::INT8)];
    let client = &session.client;
    let [parties, fence] = [&parties(store), FENCE].map(|sql| session.tables.qualify(sql));
    let (parties, fence) =
        tokio::try_join!(client.query_typed(&parties, &key), client.query_typed(&fence, &key))
            .map_err(failed)?;
    let fence = fence.first().map(|row| row.try_get::<_, i64>(0)).transpose();
    let fence = fence.map_err(StoreError::refused)?;
    let fence = fence.map(|fence| Fence::new(fence.cast_unsigned()));
    let mut status = Status { fence, ..Status::default() };
    for row in &parties {
        add_party(&mut status, row)?;
    }
    store.server.keep(session);
    Ok(status)
}

/// Lists all locks on one page. The server can only read its table of locks as a whole, and that
/// table has a fixed size.
pub(super) async fn list(store: &SessionLeases) -> Result<Page, StoreError> {
    let parties = &store.server.tables.qualify(&parties(store));
    let exchange = |session: Arc<Session>| async move {
        let every_key = [(&None::<i64> as _, Type::INT8)];
        let rows = session.client.query_typed(parties, &every_key).await.map_err(failed)?;
        store.server.keep(session);
        Ok(rows)
    };
    let mut locks = BTreeMap::<Name, Status>::new();
    let rows = match parties_without_tables(store, None).await? {
        Some(rows) => rows,
        None => store.in_session(Need::Ordinary, Duration::MAX, exchange).await?,
    };
    for row in rows {
        let key: i64 = row.try_get("key").map_err(StoreError::refused)?;
        let name: Option<String> = match store.keys {
            Keys::Hashed => row.try_get("name").map_err(StoreError::refused)?,
            Keys::Numbers => Some(key.to_string()),
        };
        // The other advisory locks have no name in this store.
        let name = name.and_then(|name| Name::new(name).ok());
        let Some(name) = name.filter(|name| store.key(name).ok() == Some(key)) else { continue };
        let status = locks.entry(name).or_default();
        let fence: Option<i64> = row.try_get("fence").map_err(StoreError::refused)?;
        status.fence = fence.map(|fence| Fence::new(fence.cast_unsigned()));
        add_party(status, &row)?;
    }
    let listed = |(name, mut status): (Name, Status)| {
        status.waiters.extend(store.lines.waiters(&name));
        Listed::new(name, status)
    };
    Ok(Page::new(locks.into_iter().map(listed).collect(), None))
}

/// Returns the rows of [`SESSIONS`] if the database lacks Lockset's tables, and does not create
/// them. Other programs and transactions hold advisory locks without these tables.
async fn parties_without_tables(
    store: &SessionLeases,
    key: Option<i64>,
) -> Result<Option<Vec<Row>>, StoreError> {
    const NO_GRANTS: &str = "(SELECT 0::bigint AS key, 0::bigint AS fence, ''::text AS name,
        ''::text AS request, ''::text AS who, now() AS granted WHERE false)";

    let server = &store.server;
    if server.pool.has_started() {
        return Ok(None);
    }
    let table = format!("{}granted", server.tables);
    let Some(primary) = server.hosts.primary_without(&table).await? else { return Ok(None) };
    let parties = SESSIONS.replace("lockset.granted", NO_GRANTS);
    let rows = primary.link.client.query_typed(&parties, &[(&key, Type::INT8)]).await;
    rows.map(Some).map_err(failed)
}

/// Ends the session of a holder, waits for up to 1.5 s until the server has released that session's
/// locks, and ends the holder's record.
pub(super) async fn revoke(
    store: &SessionLeases,
    name: &Name,
    holder: RequestId,
) -> Result<Withdrawn, StoreError> {
    // A single statement both finds and ends the session. Between two statements, the session could
    // begin to serve another request. For a session of the same user, it leaves the role as which
    // the user acts: see `END_SESSIONS`.
    let parties = store.server.tables.qualify(SESSIONS);
    let end = format!(
        "SELECT pg_terminate_backend(CASE
            WHEN pid NOT IN (SELECT pid FROM pg_stat_activity WHERE usename = session_user) THEN pid
            WHEN set_config('role', 'none', true) IS NOT NULL THEN pid END, 1500)
         FROM ({parties}) AS parties
         WHERE granted AND (starts_with(application, $2) OR lpad(to_hex(pid), 32, '0') = $2)"
    );
    let key = store.key(name)?;
    let parameters = [(&key as _, Type::INT8), (&holder.to_string() as _, Type::TEXT)];
    let mut tries = 0;
    let exchange = |session: Arc<Session>| {
        tries += 1;
        async {
            let ended = session.client.query_typed(&end, &parameters).await;
            let ended = ended.map_err(|error| match error.code() {
                Some(&SqlState::INSUFFICIENT_PRIVILEGE) => StoreError::refused(error),
                _ => failed(error),
            })?;
            if ended.iter().any(|row| row.try_get(0).ok() != Some(true)) {
                return Err(StoreError::interrupted(
                    "the holder's session was told to end, but has not ended yet; inspect the lock",
                ));
            }
            let has_lasted = records::end(&session.client, &session.tables, key, holder).await?;
            store.server.keep(session);
            Ok(has_lasted || !ended.is_empty())
        }
    };
    let was_held = store.in_session(Need::Ordinary, Duration::MAX, exchange).await?;
    withdrawn(was_held, tries > 1)
}

/// Returns a query like [`SESSIONS`] that also has the leases that hold a lock back. A session that
/// has the advisory lock beside such a lease, but no grant, is a waiter.
fn parties(store: &SessionLeases) -> String {
    if !store.holds_back {
        return SESSIONS.to_owned();
    }
    let lasts = records::lasts();
    let alone = records::mode(Strength::Exclusive);
    format!(
        "WITH sessions AS MATERIALIZED (
            SELECT *, row_number() OVER () AS place FROM ({SESSIONS}) AS sessions
        ), records AS MATERIALIZED (
            SELECT before AS key, split_part(request, ' ', 2) AS id, who, granted,
                starts_with(request, '{alone}') AS alone, (fence - {CLOCK}) / 1000 AS remaining
            FROM lockset.granted WHERE {lasts} AND (before = $1 OR $1 IS NULL)
        ), unreleased AS MATERIALIZED (
            SELECT * FROM records AS r
            WHERE id NOT IN (SELECT left(application, 32) FROM sessions WHERE granted)
        )
        SELECT pid, alone, granted AND NOT (
                who IS NULL AND application ~ '^[0-9a-f]{{32}} '
                AND left(application, 32) NOT IN (SELECT id FROM records)
                AND key IN (SELECT key FROM unreleased AS u WHERE u.alone OR s.alone)
            ) AS granted, application, key, name, fence, who, since, silent, place
        FROM sessions AS s
        UNION ALL
        SELECT NULL, alone, true, id || ' ' || greatest(remaining, 0), key, g.name, g.fence, u.who,
            extract(epoch FROM clock_timestamp() - u.granted)::float8, 0, 0
        FROM unreleased AS u LEFT JOIN lockset.granted AS g USING (key)
        ORDER BY place"
    )
}

/// The sessions that hold or wait for the advisory lock `$1`, or for any if that is NULL. The waiters
/// are in the order of arrival.
///
/// `silent` is the time since the session's latest statement. A holder sends nothing but renewals,
/// so for a holder this is the time since the grant or the latest renewal.
const SESSIONS: &str = "SELECT l.pid, l.mode = 'ExclusiveLock' AS alone, l.granted,
        coalesce(a.application_name, '') AS application, k.key, g.name, g.fence, f.who,
        extract(epoch FROM now.at - coalesce(f.granted, l.waitstart, a.state_change))::float8
            AS since,
        extract(epoch FROM now.at - a.state_change)::float8 AS silent
    FROM (SELECT clock_timestamp() AS at) AS now
    JOIN pg_locks l ON true
    CROSS JOIN LATERAL (SELECT l.classid::bigint << 32 | l.objid::bigint AS key) AS k
    LEFT JOIN pg_stat_activity a USING (pid)
    LEFT JOIN lockset.granted g ON g.key = k.key
    LEFT JOIN lockset.granted f
        ON f.key = k.key AND l.granted AND starts_with(a.application_name, f.request)
    WHERE l.locktype = 'advisory' AND l.objsubid = 1
        AND l.database = (SELECT oid FROM pg_database WHERE datname = current_database())
        AND (k.key = $1 OR $1 IS NULL)
    ORDER BY l.granted DESC, l.waitstart";

const FENCE: &str = "SELECT fence FROM lockset.granted WHERE key = $1";

fn add_party(status: &mut Status, row: &Row) -> Result<(), StoreError> {
    let (party, granted) = party(row).map_err(StoreError::refused)?;
    let side = if granted { &mut status.holders } else { &mut status.waiters };
    side.push(party);
    Ok(())
}

fn party(row: &Row) -> Result<(Party, bool), tokio_postgres::Error> {
    let granted: bool = row.try_get("granted")?;
    let application: &str = row.try_get("application")?;
    let process: Option<i32> = row.try_get("pid")?;
    let mode = if row.try_get("alone")? { Mode::Exclusive } else { Mode::Shared };
    let seconds = |name| -> Result<_, tokio_postgres::Error> {
        let seconds: Option<f64> = row.try_get(name)?;
        Ok(Duration::try_from_secs_f64(seconds.unwrap_or_default()).unwrap_or_default())
    };
    let since = seconds("since")?;
    let silent = seconds("silent")?;
    let mut words = application.splitn(3, ' ');
    let ours = (|| {
        let id: RequestId = words.next()?.parse().ok()?;
        let ttl: u64 = words.next()?.parse().ok()?;
        Some((id, Duration::from_millis(ttl), words.next().unwrap_or_default()))
    })();
    let Some((id, ttl, who)) = ours else {
        // A session that uses the advisory lock without a lease: another program, or a transaction
        // that has locked the name.
        let who = match process {
            Some(process) => format!("{application} (server process {process})"),
            None => "a prepared transaction".to_owned(),
        };
        let id = RequestId::of_process(process.unwrap_or(0));
        return Ok((Party::new(id, who, mode.weight(), since, Duration::MAX), granted));
    };
    let remaining = if granted { ttl.saturating_sub(silent) } else { Duration::MAX };
    // The application name may be truncated. The table `lockset.granted` has the holder's full name
    // and the note, but only for the latest grant.
    let row_who: Option<&str> = row.try_get("who")?;
    let who = who.strip_suffix(NO_DETAILS).unwrap_or(who);
    let (holder, note) = row_who.and_then(|who| who.split_once('\n')).unwrap_or((who, ""));
    let note = (!note.is_empty()).then(|| note.to_owned());
    let party = Party::new(id, holder.to_owned(), mode.weight(), since, remaining);
    Ok((party.with_note(note), granted))
}

/// Lockset 0.1.6 appends this to an application name, in place of the details of a holder's text.
const NO_DETAILS: &str = " in ?";

/// Returns the application name of a request's session: the request's id, its TTL, and its note. A
/// request without a note has its holder's name there instead. The server accepts only ASCII, and
/// limits the length.
pub(super) fn application(request: &Request) -> String {
    /// The longest application name that the server accepts.
    const LONGEST: usize = 63;

    let start = format!("{} {} ", request.id, request.ttl.as_millis());
    let room = LONGEST - start.len();
    let who = match (&request.note, holder::split(&request.holder)) {
        (Some(note), _) => note.to_string(),
        // The details do not fit.
        (None, (readable, Some(_))) if readable.len() <= room => readable.to_owned(),
        (None, (readable, Some(_))) => readable.chars().take(room - 1).chain(['~']).collect(),
        (None, (own, None)) => own.to_owned(),
    };
    let who = who.chars().map(|c| if c.is_ascii_graphic() || c == ' ' { c } else { '?' });
    start.chars().chain(who).take(LONGEST).collect()
}
